/*
 * node_mirror.c: one fiber a mirrored volume whose home is this node, which makes what is match what is on record (facts.h):
 *
 *     on record                          here                        to do
 *     creating, home here                                            make the copies, and record that it is live
 *     adopting, home here                                            take it over from its pool (mirrored_adopt.c), and the same
 *     live, home here                    later decisions             record them (mirrored_decisions.c)
 *                                        no engine                   start one, and serve it
 *                                        fenced                      stop it; after a pause start another
 *                                        under another name          rename it
 *                                        smaller, and never reverted grow it: a salvage was cut short
 *                                        of another size             record that: the copies know, and a growth or revert was cut short
 *                                        without its master key      look for it, or for a node that has it (mirrored_key.c)
 *                                        with other limits           set them
 *                                        copies elsewhere than placed  add or give up one (mirrored_place.c)
 *     the same, and the home before          no engine                   wait for that one to let go, for HAND_OVER_NS if it is alive
 *     has not let go
 *     another's home, and we have not let go an engine                   let requests end, so that nothing is left to be compared; let go; stop it
 *     deleting, home here                an engine                   stop it
 *                                        none                        take every record of it away, but for the copies to be reaped
 *     nothing, or another's home         an engine                   stop it
 *                                        none                        the fiber ends
 *
 * Asked again after whatever happened, and after a crash: nothing is remembered between steps but the engine itself.
 */
#include "control/volume/mirrored/mirrored.h"

#include "base/log.h"
#include "base/prng.h"
#include "control/context/node_impl.h"
#include "control/peer/reach.h"
#include "control/record/document.h"
#include "control/record/labels.h"
#include "control/record/planned_stop.h"
#include "control/record/quorum.h"
#include "data/export/engine_route.h"

#include <stdarg.h>
#include <stdio.h>

#define LOOK_NS	       NS_PER_S	       /* while something is still to be done */
#define LOOK_REST_NS   (60 * NS_PER_S) /* nothing is, but time alone may change that */
#define RETRY_MIN_NS   (50 * NS_PER_MS)
#define RETRY_MAX_NS   (5 * NS_PER_S)
#define CONFIRM_MIN_NS (2 * NS_PER_MS)
#define EVICT_NS       (20 * NS_PER_MS)
#define HAND_OVER_NS   NS_PER_S
#define AFTER_RESTORE_NS                                                                                     \
	(600 * NS_PER_S) /* within which a volume gets a primary, once a node with its replica is back */
#define TURNS_MAX	 64u
#define ENGINES_SKEW_MAX 8u

/* ---- names for people -------------------------------------------------------------------------------------------------- */

/* "fast", or "slow on node b". */
static const char *pool_call(const struct node *n, const struct uuid *pool_id, char *text, size_t size_bytes)
{
	char id[UUID_TEXT_LEN + 1];
	const struct node_pool *here = pool_by_id(n, pool_id);
	const struct fact_pool *p = facts_pool(&n->meta->facts, pool_id);
	const struct fact_node *node = p ? facts_node(&n->meta->facts, &p->node_id) : NULL;
	if (here)
		snprintf(text, size_bytes, "%s", here->name);
	else if (p && !uuid_equal(&p->node_id, &n->id))
		snprintf(text, size_bytes, "%s on node %s", p->name, node ? node->name : "unknown");
	else
		snprintf(text, size_bytes, "%s", p ? p->name : uuid_format(pool_id, id));
	return text;
}

/* ---- the engine's notes ------------------------------------------------------------------------------------------------- */

static struct node *node_of(struct engine_notes *notes)
{
	return container_of(notes, struct mirrored, notes)->node;
}

static int notes_set(struct engine_notes *notes, const struct uuid *volume_id, enum pool_note_kind kind,
		     const void *data, uint32_t len_bytes)
{
	return node_note_set(node_of(notes), volume_id, kind, data, len_bytes);
}

static int notes_get(struct engine_notes *notes, const struct uuid *volume_id, enum pool_note_kind kind,
		     void *data, uint32_t *len_bytes)
{
	return mirrored_host_note_get(node_of(notes), volume_id, kind, data, len_bytes);
}

/* ---- the engine's calls of the metastore -------------------------------------------------------------------------------- */

/* Counted here, because an engine that is being closed can no longer be asked what it waits for. */
static struct meta *view_call_begin(void *keeper)
{
	struct mirrored *v = keeper;
	struct meta *m = node_meta_enter(v->node);
	v->view_calls += m != NULL;
	return m;
}

static void view_call_end(void *keeper, int err)
{
	struct mirrored *v = keeper;
	assert(v->view_calls > 0);
	v->view_calls--;
	node_meta_leave(v->node, err);
}

/* ---- conditions --------------------------------------------------------------------------------------------------------------- */

OX_PRINTF(4, 5)
static void condition(struct mirrored *v, const char *reason, const char *hint, const char *format, ...)
{
	va_list args;
	struct node_condition *c = &v->condition;
	bool is_new = !v->has_condition || strcmp(c->reason, reason) != 0;
	va_start(args, format);
	vsnprintf(c->message, sizeof(c->message), format, args);
	va_end(args);
	snprintf(c->hint, sizeof(c->hint), "%s", hint);
	c->reason = reason;
	v->has_condition = true;
	if (!is_new)
		return;
	c->since_wall_ns = rt_wall_ns(v->node->options.rt);
	LOG_WARN("volume.condition", c->message, F_UUID("volume", &v->id), F_STR("volume_name", v->name),
		 F_STR("reason", reason));
}

static void retry_later(struct mirrored *v)
{
	struct rt *rt = v->node->options.rt;
	v->retry_ns = rt_now_ns(rt) + rt_backoff_ns(rt, RETRY_MIN_NS, RETRY_MAX_NS, v->failures++);
}

static void condition_clear(struct mirrored *v)
{
	if (v->has_condition)
		LOG_INFO("volume.condition_cleared", "the volume's problem is resolved",
			 F_UUID("volume", &v->id), F_STR("volume_name", v->name),
			 F_STR("reason", v->condition.reason));
	v->has_condition = false;
}

static void went_well(struct mirrored *v)
{
	condition_clear(v);
	v->failures = 0;
	v->retry_ns = 0;
}

/* ---- creating ------------------------------------------------------------------------------------------------------------------- */

static int copies_make(struct mirrored *v, const struct fact_volume *f, struct view *view, uint64_t revision,
		       uint32_t *failed)
{
	uint32_t made = 0;
	int last_err = 0;
	for (uint32_t i = 0; i < view->replica_count; i++) {
		if (view->replicas[i].role != VIEW_MEMBER)
			continue;
		int err = mirrored_copy_make(v, f, &view->replicas[i].pool_id);
		if (!err) {
			made |= 1u << i;
			continue;
		}
		*failed = i;
		last_err = err;
		if (!v->may_start_degraded || err == OXE_FENCED)
			return err;
	}
	const bool has_minimum = (uint32_t)__builtin_popcount(made) >= u64_max(f->wish.min_in_sync, 1);
	return last_err && has_minimum ? mirrored_leave_to_engine(v, view, revision, made) : last_err;
}

static int copies_make_or_tell(struct mirrored *v, const struct fact_volume *f, struct view *view,
			       uint64_t revision)
{
	char pool[POOL_NAME_MAX + NODE_NAME_SIZE + 16], hint[POOL_NAME_MAX + 80];
	uint32_t failed = 0;
	int err = uuid_is_nil(&f->origin_layer_id) && uuid_is_nil(&f->undeleted_from)
			  ? copies_make(v, f, view, revision, &failed)
			  : mirrored_clone_make(v, f, view, revision, &failed);
	snprintf(hint, sizeof(hint), "Oxbow keeps retrying; to cancel, run 'oxbow volume delete %s'",
		 f->name);
	if (!err || err == OXE_DIFFERS)
		return err;
	const struct fact_pool *p = facts_pool(&v->node->meta->facts, &view->replicas[failed].pool_id);
	const struct fact_node *node = p ? facts_node(&v->node->meta->facts, &p->node_id) : NULL;
	condition(v, "CopyNotMade", hint, "cannot create a replica in pool %s: %s",
		  pool_call(v->node, &view->replicas[failed].pool_id, pool, sizeof(pool)),
		  p && p->is_stalled ? "its disk completes no requests"
		  : node && node_lacks_address(v->node, node)
			  ? "other nodes cannot reach its address; start its oxbowd with --advertise IP"
			  : err_text(err));
	return err;
}

/* A view above the first is an engine's: the copies were all made then. An undeleted volume goes on from its old epoch. */
static void step_create(struct mirrored *v, const struct fact_volume *known)
{
	struct fact_volume f = *known; /* the table may change while we wait */
	struct view *view = mem_zalloc(sizeof(*view));
	struct view_store *views = &v->node->meta->views.store;
	struct node_why why;
	uint64_t revision;
	int err = views->get(views, &v->id, view, &revision);
	if (!err &&
	    (uuid_is_nil(&f.undeleted_from) ? view->epoch <= CREATE_EPOCH : uuid_is_nil(&view->engine_id)))
		err = copies_make_or_tell(v, &f, view, revision);
	if (err == OXE_FENCED) /* V14: an engine has had them, and the metastore went back to before that */
		err = 0;
	f.state = FACT_LIVE;
	if (!err)
		err = node_volume_record_swap(v->node, &f, &why);
	if (!err) {
		went_well(v);
		LOG_INFO("volume.replicas_made", "the volume's creation is complete",
			 F_UUID("volume", &v->id), F_STR("volume_name", f.name),
			 F_U64("copies", view->replica_count));
	} else if (err != OXE_DIFFERS) {
		retry_later(v);
	}
	free(view);
}

/* ---- the engine -------------------------------------------------------------------------------------------------------------------- */

/* Copies keep what is on record, for the day on which that is lost (node_rebuild.c). */
bool mirrored_record_keep(struct mirrored *v, const struct fact_volume *f)
{
	struct lease lease;
	v->node->signals->lease_get(v->node, &v->id, &lease);
	const uint64_t labels = labels_revision(v->node, &v->id);
	struct fact_volume decided = *f;
	mirrored_decisions_apply(v, &decided);
	const struct notes_version *notes = &v->decided.latest.notes;
	if (v->kept_revision == f->revision && v->kept_lease_serial == lease.serial &&
	    v->kept_labels_revision == labels && v->kept_notes_serial == notes->serial)
		return true;
	if (!mirrored_key_is_recorded(v, f))
		return false;
	char *value = kept_record_encode(v->node, &decided, &lease, notes);
	mirror_keep(v->mirror, KEEPSAKE_NOTE, value, (uint32_t)strlen(value));
	v->kept_revision = f->revision;
	v->kept_lease_serial = lease.serial;
	v->kept_labels_revision = labels;
	v->kept_notes_serial = notes->serial;
	free(value);
	return true;
}

/* Beside clients that have waited for it. Else beside its local replica's pool, where calls cost least, unless that reactor has many more engines than another.
 * Elsewhere each call of that replica wakes two threads, and the pool's reactor still has most of the work. */
static struct rt *engine_reactor_choose(const struct mirrored *v, const struct fact_volume *f)
{
	const struct node *n = v->node;
	const uint32_t *engines = n->mirrors->engines_on,
		       skew_max = n->options.engines_skew_max ?: ENGINES_SKEW_MAX;
	const struct fact_view *view = facts_view(&n->meta->facts, &v->id);
	struct rt *pinned = engines_pinned_reactor(n->options.engines, &v->id);
	if (pinned && f->state != FACT_ADOPTING)
		return pinned;
	struct rt *emptiest = rt_least_loaded(n->options.rt, engines);
	for (uint32_t i = 0; view && i < view->count; i++) {
		const struct node_pool *p = pool_by_id(n, &view->pools[i]);
		/* The clients of a volume that is being adopted are on its pool's reactor already. */
		if (p && (f->state == FACT_ADOPTING ||
			  engines[rt_index(p->rt)] < engines[rt_index(emptiest)] + skew_max))
			return p->rt;
	}
	return emptiest;
}

int mirrored_engine_new(struct mirrored *v, const struct fact_volume *f, struct engine_mirror_options *out)
{
	struct node *n = v->node;
	v->rt = engine_reactor_choose(v, f);
	struct mirror_options options = {.volume_id = v->id,
					 .views = &v->views.store,
					 .queues = n->mirrors->queues[rt_index(v->rt)],
					 .windows = &n->mirrors->windows[rt_index(v->rt)],
					 .origin_layer_id = f->origin_layer_id,
					 .flatten = f->is_flat,
					 .estimates_fills = true,
					 .grace_ns = n->options.copy_grace_ns,
					 .skips_grace_if_refused = !n->options.copy_grace_ns,
					 .ping_timeout_ns = n->options.copy_timeout_ns,
					 .fill_bytes_per_s = n->pools->background_bytes_per_s};
	options.follows_hand_over = uuid_is_nil(&f->leaving_id) && f->home_ns > n->meta->read_ns;
	options.may_follow_a_restore = rt_now_ns(n->options.rt) < n->meta->read_ns + AFTER_RESTORE_NS;
	options.policy = v->policy = mirrored_policy(n, f);
	mirrored_callbacks_set(v, &options);
	memcpy(v->name, f->name, sizeof(v->name));
	mirrored_key_take(v, f);
	*out = (struct engine_mirror_options){
		.name = v->name, .first_pool = f->first_pool, .notes = &v->notes, .key = f->key};
	return mirror_new(v->rt, &options, &out->mirror);
}

int mirrored_engine_keep(struct mirrored *v, const struct fact_volume *f, struct mirror *m, int err)
{
	struct node *n = v->node;
	if (err && m)
		mirror_close(m);
	if (err)
		return err;
	const struct fact_view *view = facts_view(&n->meta->facts, &v->id);
	v->had_engine = view && view->epoch > CREATE_EPOCH;
	v->mirror = m;
	v->was_fenced = v->was_incomplete = v->has_tried_regrowth = false;
	mirrored_testimony_forget(v);
	n->mirrors->engine_count++;
	n->mirrors->engines_on[rt_index(v->rt)]++;
	v->hand_over_until_ns = 0;
	v->started_ns = rt_now_ns(n->options.rt);
	v->kept_revision = 0;
	v->are_notes_kept = false;
	mirrored_record_keep(v, f);
	v->limits = (struct engine_limits){0}; /* the next step sets them */
	v->waits_since_wall_ns = rt_wall_ns(n->options.rt);
	LOG_INFO("volume.engine_started", "this node is now the volume's primary", F_UUID("volume", &v->id),
		 F_STR("volume_name", v->name), F_U64("reactor", rt_index(v->rt)));
	node_volumes_changed(n);
	return 0;
}

static void step_start(struct mirrored *v, const struct fact_volume *f)
{
	struct engine_mirror_options served;
	int err = mirrored_engine_new(v, f, &served);
	if (!err)
		err = engines_add_mirror(v->node->options.engines, &served);
	if (!err)
		condition_clear(v); /* it would hide what the engine waits for */
	if (mirrored_engine_keep(v, f, served.mirror, err) == 0)
		return;
	condition(v, "NotServed", "", "the volume cannot be served: %s", err_text(err));
	retry_later(v);
}

/* A node can be the primary of more than its bound after a fail-over, or a start with less memory. Those wait, so that the others are served. */
static bool is_beyond_bound(struct mirrored *v)
{
	const struct node *n = v->node;
	char hint[POOL_NAME_MAX + 120];
	if (!n->options.volumes_max || n->mirrors->engine_count < n->options.volumes_max)
		return false;
	snprintf(hint, sizeof(hint),
		 "give its oxbowd more memory, or move the volume: oxbow volume move %s --to NODE", v->name);
	condition(v, "NotServed", hint,
		  "node %s has reached its limit on volumes: it can be the primary of %u", n->name,
		  n->options.volumes_max);
	retry_later(v);
	return true;
}

static void step_key_seek(struct mirrored *v, const struct fact_volume *f)
{
	char id[MASTER_KEY_ID_TEXT_SIZE];
	master_key_id_format(f->key.master_id, id);
	int err = mirrored_key_seek(v, f);
	if (err == OXE_NOKEY)
		condition(v, "MasterKeyMissing", "give that key to its oxbowd; see 'oxbow key list'",
			  "is unavailable: it is encrypted, and node %s lacks its master key, %s",
			  v->node->name, id);
	if (err)
		retry_later(v);
	else
		mirrored_poke(v);
}

static void step_adopt(struct mirrored *v, const struct fact_volume *f)
{
	struct node_why why;
	if (mirrored_adopt_step(v, f, &why) == 0)
		return;
	condition(v, "NotAdopted", "Oxbow retries automatically", "the volume is not replicated yet: %s",
		  why.message);
	retry_later(v);
}

int mirrored_engine_stop(struct mirrored *v, bool by_force)
{
	struct node *n = v->node;
	int err = 0;
	if (!v->mirror)
		return 0;
	v->is_stopping = by_force;
	if (by_force)
		mirror_stop(v->mirror);
	while ((err = engines_remove_mirror(n->options.engines, &v->id)) == OXE_BUSY && by_force) {
		engines_evict(n->options.engines, &v->id);
		if (n->options.platform.volume_evict)
			n->options.platform.volume_evict(n->options.platform.ctx, &v->id);
		fiber_sleep(EVICT_NS);
	}
	v->is_stopping = !err;
	if (err)
		return err;
	mirrored_verify_end(v);
	struct mirror *m = v->mirror;
	v->mirror = NULL;
	n->mirrors->engine_count--;
	n->mirrors->engines_on[rt_index(v->rt)]--;
	mirror_close(m);
	v->is_stopping = false;
	LOG_INFO("volume.engine_stopped", "this node stopped serving the volume", F_UUID("volume", &v->id),
		 F_STR("volume_name", v->name));
	node_volumes_changed(n);
	return 0;
}

static void step_fenced(struct mirrored *v)
{
	v->was_fenced = true;
	(void)mirrored_engine_stop(v, true);
	v->waits_since_wall_ns = rt_wall_ns(v->node->options.rt);
	retry_later(v); /* and look who has it now */
}

/* ---- from home to home ------------------------------------------------------------------------------------------------------------- */

static int edit_left(struct fact_volume *f, const void *arg, struct node_why *why)
{
	(void)why;
	if (uuid_equal(&f->leaving_id, arg))
		f->leaving_id = (struct uuid){0};
	return 0;
}

static int let_go(struct mirrored *v, const struct uuid *node_id)
{
	struct node_why why;
	struct uuid id = *node_id; /* the table may change while we wait */
	v->is_letting_go = true;
	const int err = mirrored_record_edit(v->node, &v->id, edit_left, &id, &why);
	v->is_letting_go = false;
	return err;
}

/* The next home waits for that, but not for long. What has not ended then is compared there. */
static void step_hand_over(struct mirrored *v)
{
	struct node *n = v->node;
	uint64_t begin_ns = rt_now_exact_ns(n->options.rt);
	int err = v->mirror ? mirror_drain(v->mirror, begin_ns + HAND_OVER_NS / 2) : 0;
	uint64_t drained_ns = rt_now_exact_ns(n->options.rt);
	if (v->mirror)
		mirror_stop(v->mirror);
	if (let_go(v, &n->id))
		retry_later(v);
	if (v->mirror)
		LOG_INFO("volume.handed_over", "handed the volume over to its new primary",
			 F_UUID("volume", &v->id), F_STR("volume_name", v->name),
			 F_U64("drained_us", (drained_ns - begin_ns) / 1000), F_ERR(err));
	(void)mirrored_engine_stop(v, true);
}

/* An engine that is not waited for is fenced: that is as safe, and leaves more to be compared. */
static bool must_wait(struct mirrored *v, const struct fact_volume *f)
{
	uint64_t now_ns = rt_now_ns(v->node->options.rt);
	if (uuid_is_nil(&f->leaving_id) || uuid_equal(&f->leaving_id, &v->node->id) ||
	    !node_is_alive(v->node, &f->leaving_id) || reach_is_dead(v->node, &f->leaving_id))
		return false;
	if (!v->hand_over_until_ns)
		v->hand_over_until_ns = now_ns + HAND_OVER_NS;
	return now_ns < v->hand_over_until_ns;
}

static void step_rename(struct mirrored *v, const struct fact_volume *f)
{
	char name[POOL_NAME_MAX + 1];
	memcpy(name, f->name, sizeof(name));
	int err = engines_rename_mirror(v->node->options.engines, &v->id, name);
	if (err) {
		char id[UUID_TEXT_LEN + 1], hint[100];
		snprintf(hint, sizeof(hint), "choose another name: oxbow volume rename %s NEW",
			 uuid_format(&v->id, id));
		condition(v, "NotServed", hint, "the volume cannot be served under its new name \"%s\": %s",
			  name, err_text(err));
		retry_later(v);
		return;
	}
	memcpy(v->name, name, sizeof(v->name));
	went_well(v);
	node_volumes_changed(v->node);
}

static void step_limit(struct mirrored *v, const struct fact_volume *f)
{
	if (engines_limit_set(v->node->options.engines, &v->id, &f->limits) == 0)
		v->limits = f->limits;
}

static void policy_follow(struct mirrored *v, const struct fact_volume *f)
{
	const struct mirror_policy policy = mirrored_policy(v->node, f);
	if (policy.has_majority_rule == v->policy.has_majority_rule &&
	    policy.min_in_sync == v->policy.min_in_sync && policy.replicas == v->policy.replicas)
		return;
	v->policy = policy;
	mirror_policy_set(v->mirror, policy);
}

static bool has_limits(const struct mirrored *v, const struct fact_volume *f)
{
	static_assert(sizeof(v->limits) == 7 * sizeof(uint64_t), "nothing between its members");
	return memcmp(&v->limits, &f->limits, sizeof(v->limits)) == 0;
}

static bool has_size(const struct mirrored *v, const struct fact_volume *f)
{
	struct mirror_status s;
	mirror_status(v->mirror, &s);
	return !s.serves || (s.size_bytes == f->size_bytes && !f->growing_to_bytes);
}

/* Only a revert makes a volume smaller on purpose, and none has since the size was recorded. */
static bool has_missed_growth(const struct mirrored *v, const struct fact_volume *f)
{
	struct uuid head_id;
	return mirror_size_bytes(v->mirror) < f->size_bytes && mirror_last_revert(v->mirror, &head_id) &&
	       (uuid_is_nil(&head_id) || uuid_equal(&head_id, &f->size_revert_id));
}

static void step_size(struct mirrored *v, const struct fact_volume *f)
{
	struct node_why why;
	if (!v->has_tried_regrowth && has_missed_growth(v, f)) {
		v->has_tried_regrowth = true;
		mirrored_regrowth_begin(v);
	} else if (mirrored_size_record(v, &why)) {
		retry_later(v);
	}
}

static void step_incomplete(struct mirrored *v)
{
	struct node_why why;
	if (mirrored_incomplete_record(v, &why))
		retry_later(v);
}

/* From then on the volume is gone, and each copy is on record as nobody's. */
static void step_erase(struct mirrored *v, const struct fact_volume *f)
{
	char name[POOL_NAME_MAX + 1];
	memcpy(name, f->name, sizeof(name));
	if (mirrored_erase(v->node, f) == 0)
		LOG_INFO("volume.deleted", "replicated volume deleted; its replicas are being removed",
			 F_UUID("volume", &v->id), F_STR("volume_name", name));
	else
		retry_later(v);
	reaper_kick(v->node);
}

/* ---- the fiber -------------------------------------------------------------------------------------------------------------------------- */

static void serving_note(struct mirrored *v, const struct mirror_status *s)
{
	if (s->waits && !v->waits_since_wall_ns)
		v->waits_since_wall_ns = rt_wall_ns(v->node->options.rt);
	if (!s->waits)
		v->waits_since_wall_ns = 0;
	if (v->was_incomplete != mirror_is_incomplete(v->mirror)) {
		v->was_incomplete = !v->was_incomplete;
		node_volumes_changed(
			v->node); /* an engine finds its marker only once it has opened a replica */
	}
	if (!s->serves && !s->is_dormant)
		return;
	if (!v->was_served) {
		v->was_served = true;
		node_volumes_changed(v->node);
		node_ready_check(v->node);
	}
	if (v->failures || v->has_condition)
		went_well(v);
}

/* What changes while they are read is read again. Then the next step is due, which nobody else would wake us for. */
static void notes_keep(struct mirrored *v)
{
	v->are_notes_kept = true;
	if (mirrored_notes_keep(v) == 0)
		mirrored_poke(v);
	else
		v->are_notes_kept = false;
}

/* The step that follows a success is due at once. */
static void step_end(struct mirrored *v, int err)
{
	if (err)
		retry_later(v);
	else
		mirrored_poke(v);
}

/* No engine runs until the metastore has answered, and 'volume why' says so. */
static void step_decisions(struct mirrored *v, const struct fact_volume *f)
{
	v->view_calls++;
	const int err = mirrored_decisions_step(v, f);
	v->view_calls--;
	step_end(v, err);
}

/* A restore has undone the fail-over that made this node the primary. The next primary must not start from the set of before (views_rewrite). */
static bool has_set_to_rewrite(const struct mirrored *v)
{
	struct mirror_status s;
	const struct fact_view *view = facts_view(&v->node->meta->facts, &v->id);
	if (!v->mirror || !view || v->node->meta->leaving)
		return false;
	mirror_status(v->mirror, &s);
	return !s.was_fenced && s.copy_count && view->epoch < s.epoch;
}

/* False: nothing is left to be kept. With v->lock. */
static bool step(struct mirrored *v)
{
	struct node *n = v->node;
	const struct fact_volume *f = facts_volume(&n->meta->facts, &v->id);
	bool is_ours = f && uuid_equal(&f->home_id, &n->id) && !n->meta->leaving;
	bool is_wanted = is_ours && f->state != FACT_DELETING;
	if (!is_wanted)
		mirrored_start_review(v, true);
	if (f && !is_ours && has_set_to_rewrite(v))
		return true;
	if (f && !is_ours && uuid_equal(&f->leaving_id, &n->id) && !n->meta->leaving) {
		step_hand_over(v);
		return true;
	}
	if (v->mirror && !is_wanted) {
		(void)mirrored_engine_stop(v, true);
		return true;
	}
	if (!is_ours)
		return false;
	if (mirrored_decisions_take_refusal(v) || v->later_lease) {
		mirrored_lease_learn(v);
		(void)mirrored_engine_stop(v, true);
		mirrored_poke(v);
		return true;
	}
	struct mirror_status s = {0};
	if (v->mirror)
		mirror_status(v->mirror, &s);
	/* After a metastore restore, the former primary may put its set back when this one has claimed the restored set. */
	const struct fact_view *view = s.waits ? facts_view(&n->meta->facts, &v->id) : NULL;
	if (view && view->epoch > s.epoch)
		mirror_stored_epoch_seen(v->mirror, view->epoch);
	if (v->mirror && f->state != FACT_ADOPTING) {
		serving_note(v, &s);
		policy_follow(v, f);
		mirrored_suspects_review(v, f, &s);
		mirrored_verify_review(v, f, &s);
		mirrored_record_keep(v, f);
	}
	mirrored_start_review(v, !v->mirror || s.serves || s.was_fenced);
	if (v->mirror && !has_limits(v, f))
		step_limit(v, f);
	if (!s.was_fenced && rt_now_ns(n->options.rt) < v->retry_ns)
		return true;
	if (s.was_fenced)
		step_fenced(v);
	else if (f->state == FACT_DELETING)
		step_erase(v, f);
	else if (f->state == FACT_CREATING)
		step_create(v, f);
	else if (f->state == FACT_ADOPTING)
		step_adopt(v, f);
	else if (mirrored_decisions_are_due(v, f))
		step_decisions(v, f);
	else if (!v->mirror && mirrored_key_is_missing(n, f))
		step_key_seek(v, f);
	else if (!v->mirror && (must_wait(v, f) || is_beyond_bound(v) || !mirrored_start_take(v)))
		return true;
	else if (!v->mirror)
		step_start(v, f);
	else if (mirrored_key_step_is_due(v, f))
		step_end(v, mirrored_key_step(v, f));
	else if (!uuid_is_nil(&f->leaving_id))
		(void)!let_go(v, &f->leaving_id); /* it did not, and is fenced */
	else if (strcmp(v->name, f->name) != 0)
		step_rename(v, f);
	else if (s.serves && (s.size_bytes != f->size_bytes || f->growing_to_bytes) &&
		 v->users == 0) /* else who changed it is about to say so */
		step_size(v, f);
	else if (!mirrored_incomplete_is_recorded(v, f))
		step_incomplete(v);
	else if (!v->are_notes_kept && s.has_served) /* V25: until then a replica may know later ones */
		notes_keep(v);
	else if (mirrored_notes_are_unconfirmed(v) && node_meta_is_usable(n) && mirror_notes_hurry(v->mirror))
		step_end(v, mirrored_notes_confirm(v));
	else if (!mirrored_cut_off_step(v, f, &s) && !mirrored_loss_record(v) &&
		 !mirrored_usage_record(v, f, &s)) {
		mirrored_place(v, f, &s);
		mirrored_differing_record(v, f, &s);
	}
	return true;
}

static bool is_at_rest(const struct mirrored *v)
{
	const struct fact_volume *f = facts_volume(&v->node->meta->facts, &v->id);
	return v->mirror && f && f->state == FACT_LIVE && strcmp(v->name, f->name) == 0;
}

/* The volume is healthy and where it should be, and its last step put nothing off. Only news can give its keeper work. */
static bool is_settled(const struct mirrored *v, const struct fact_volume *f)
{
	struct mirror_status s;
	mirror_status(v->mirror, &s);
	for (const struct mirror_copy_status *c = s.copies; c < s.copies + s.copy_count; c++)
		if (c->role != VIEW_MEMBER || c->session != MIRROR_OPEN ||
		    (f->wish.replicas && !fact_is_placed(f, &c->pool_id)))
			return false;
	return s.serves && !s.waits && !s.suspects && s.copy_count >= f->placed_count && !v->failures &&
	       !v->later_lease && v->verify.state == VERIFY_NONE && node_meta_answers(v->node) &&
	       node_meta_is_usable(v->node);
}

static bool has_served(const struct mirrored *v)
{
	struct mirror_status s;
	mirror_status(v->mirror, &s);
	return s.has_served;
}

/* Its engine tells of whatever it is waited for (engine_changed). */
static uint64_t look_next_ns(const struct mirrored *v, uint64_t now_ns)
{
	const struct fact_volume *f = facts_volume(&v->node->meta->facts, &v->id);
	if (!is_at_rest(v))
		return v->retry_ns > now_ns ? v->retry_ns : now_ns + LOOK_NS;
	RT_CLAIM(v->rt);		       /* one for the calls below */
	if (mirrored_notes_are_unconfirmed(v)) /* the engine does not tell when the replicas have them */
		return now_ns + u64_min(LOOK_NS, CONFIRM_MIN_NS + (now_ns - v->decided.numbered_ns) / 2);
	bool is_done = uuid_is_nil(&f->leaving_id) && has_limits(v, f) && has_size(v, f) &&
		       (v->are_notes_kept || !has_served(v)) && !mirrored_notes_are_behind(v->node, &v->id) &&
		       mirrored_incomplete_is_recorded(v, f) && mirrored_key_is_recorded(v, f);
	if (!is_done || !uuid_is_nil(&f->full_pool_id) || v->usage_retry_ns > now_ns)
		return now_ns + LOOK_NS;
	if (v->errand_retry_ns > now_ns)
		return v->errand_retry_ns;
	return is_settled(v, f) ? UINT64_MAX : now_ns + LOOK_REST_NS;
}

static void rest(struct mirrored *v)
{
	uint64_t now_ns = rt_now_ns(v->node->options.rt), until_ns = look_next_ns(v, now_ns);
	if (v->hand_over_until_ns > now_ns)
		until_ns = u64_min(until_ns, v->hand_over_until_ns);
	until_ns = u64_min(until_ns, mirrored_verify_next_ns(v, now_ns));
	if (v->start_until_ns)
		until_ns = u64_min(until_ns, v->start_until_ns);
	if (!v->is_poked && until_ns == UINT64_MAX)
		waitq_wait(&v->changed);
	else if (!v->is_poked)
		waitq_wait_until(&v->changed, until_ns);
	v->is_poked = false;
}

static void mirrored_free(struct mirrored *v)
{
	while (v->users > 0)
		waitq_wait(&v->changed);
	mirrored_start_forget(v);
	list_del(&v->suspecting);
	list_del(&v->link);
	htab_remove(&v->node->mirrors->by_id, &v->by_id);
	free(v->later_lease);
	mirrored_decisions_free(v);
	free(v);
}

static void mirrored_meet(struct node *n, const struct fact_volume *f);

static void keeper_main(void *arg)
{
	struct mirrored *v = arg;
	struct node *n = v->node;
	for (;;) {
		fmutex_lock(&v->lock);
		n->mirrors->steps++;
		bool goes_on = step(v);
		fmutex_unlock(&v->lock);
		if (!goes_on)
			break;
		rest(v);
	}
	const struct uuid id = v->id;
	mirrored_free(v);
	node_ready_check(n);
	const struct fact_volume *f = facts_volume(&n->meta->facts, &id);
	if (f) /* it may have come back while this one went */
		mirrored_meet(n, f);
	reaper_kick(n);
	group_done(&n->keepers);
}

/* ---- all of them --------------------------------------------------------------------------------------------------------------------------- */

struct mirrored *mirrored_find(const struct node *n, const struct uuid *id)
{
	for (struct hnode *h = htab_first(&n->mirrors->by_id, uuid_hash(id)); h; h = htab_next(h)) {
		struct mirrored *v = container_of(h, struct mirrored, by_id);
		if (uuid_equal(&v->id, id))
			return v;
	}
	return NULL;
}

void mirrored_poke(struct mirrored *v)
{
	v->is_poked = true;
	waitq_wake_all(&v->changed);
}

void mirrored_retry_now(struct mirrored *v)
{
	v->failures = 0;
	v->retry_ns = 0;
	mirrored_poke(v);
}

void mirrored_notes_changed(struct mirrored *v)
{
	v->are_notes_kept = false;
	mirrored_poke(v);
}

static void mirrored_begin(struct node *n, const struct fact_volume *f)
{
	struct mirrored *v = mem_zalloc(sizeof(*v));
	v->node = n;
	v->id = f->id;
	v->notes = (struct engine_notes){.set = notes_set, .get = notes_get};
	memcpy(v->name, f->name, sizeof(v->name));
	views_init(&v->views, view_call_begin, view_call_end, v);
	fmutex_init(&v->lock);
	waitq_init(&v->changed);
	list_init(&v->start_link);
	list_init(&v->suspecting);
	list_add_tail(&n->mirrors->list, &v->link);
	htab_insert(&n->mirrors->by_id, &v->by_id, uuid_hash(&v->id));
	group_add(&n->keepers, 1);
	fiber_spawn(n->options.rt, "mirrored", keeper_main, v);
}

static void mirrored_meet(struct node *n, const struct fact_volume *f)
{
	bool is_ours = uuid_equal(&f->home_id, &n->id) || uuid_equal(&f->leaving_id, &n->id);
	if (is_ours && !n->meta->leaving && !mirrored_find(n, &f->id))
		mirrored_begin(n, f);
}

static void keepers_poke(struct node *n)
{
	struct mirrored *v;
	list_for_each (v, &n->mirrors->list, link)
		mirrored_poke(v);
}

static void changed_keepers_poke(struct node *n, uint64_t since)
{
	const struct fact_volume *first = facts_volume_changed(&n->meta->facts, since);
	const struct list *end = &n->meta->facts.volumes;
	for (const struct list *l = first ? &first->link : end; l != end; l = l->next) {
		struct mirrored *v = mirrored_find(n, &list_entry(l, struct fact_volume, link)->id);
		if (v)
			mirrored_poke(v);
	}
}

/* After a restore, a successor would otherwise start from a set that names stale replicas as in sync. */
static void views_rewrite(struct node *n)
{
	struct mirrored *v;
	list_for_each (v, &n->mirrors->list, link) {
		const struct fact_view *view = facts_view(&n->meta->facts, &v->id);
		if (view && v->mirror && !n->meta->leaving)
			mirror_stored_epoch_seen(v->mirror, view->epoch);
	}
}

void mirrored_look(struct node *n)
{
	const struct fact_volume *f;
	n->mirrors->changes_seen = n->meta->facts.changes;
	struct mirrored *v;
	mirrored_pools_publish(n);
	list_for_each (v, &n->mirrors->list, link)
		mirrored_publish(v);
	keepers_poke(n);
	views_rewrite(n);
	list_for_each (f, &n->meta->facts.volumes, link)
		mirrored_meet(n, f);
	reaper_kick(n);
}

/* A volume's usage, quorum rule and master key also depend on writes, on where the metastore runs, and on other nodes' records. */
void mirrored_review(struct node *n)
{
	const uint64_t now_ns = rt_now_ns(n->options.rt);
	const struct node_pool *p;
	struct node_cluster cluster;
	struct pool_stats stats;
	if (now_ns < n->mirrors->review_due_ns || !node_meta_answers(n))
		return;
	n->mirrors->review_due_ns = now_ns + LOOK_REST_NS;
	uint64_t hash = 2 * n->meta->revision +
			quorum_metastore_is_at_risk(&n->meta->facts,
						    node_cluster_look(n, &cluster) ? &cluster : NULL);
	list_for_each (p, &n->pools->list, link) {
		if (!pool_is_open(p))
			continue;
		pool_stats(p->pool, &stats);
		hash = hash_u64(hash) + stats.free_bytes + stats.unbacked_bytes;
	}
	if (hash != n->mirrors->review_hash)
		keepers_poke(n);
	n->mirrors->review_hash = hash;
}

void mirrored_hear(struct node *n, const char *key)
{
	struct uuid id;
	enum fact_scope scope = fact_scope(key, &id);
	uint64_t seen = n->mirrors->changes_seen;
	n->mirrors->changes_seen = n->meta->facts.changes;
	const bool is_scrub = strncmp(key, "scrub/", 6) == 0 && uuid_parse(key + 6, &id) == 0;
	struct mirrored *v = is_scrub || scope == FACT_OF_VOLUME ? mirrored_find(n, &id) : NULL;
	if (v)
		mirrored_publish(v);
	if (strncmp(key, "labels/", 7) == 0 && uuid_parse(key + 7, &id) == 0 && (v = mirrored_find(n, &id)))
		mirrored_poke(v); /* its replicas keep them */
	if (scope == FACT_OF_NOBODY)
		return;
	mirrored_pools_publish(n);
	if (scope == FACT_OF_ALL) {
		/* A pool's node records the usage of its volumes when the pool's free space changes. */
		if (strncmp(key, "pool/", 5) == 0 && uuid_parse(key + 5, &id) == 0 && pool_by_id(n, &id))
			keepers_poke(n);
		else
			changed_keepers_poke(n, seen);
		reaper_kick(n);
		return;
	}
	const struct fact_volume *f = facts_volume(&n->meta->facts, &id);
	if (v)
		mirrored_poke(v);
	else if (f)
		mirrored_meet(n, f);
	reaper_kick(n);
}

void mirrored_init(struct node *n)
{
	n->mirrors = mem_zalloc(sizeof(*n->mirrors));
	list_init(&n->mirrors->list);
	list_init(&n->mirrors->start_line);
	list_init(&n->mirrors->awaited_line);
	list_init(&n->mirrors->suspecting);
	for (unsigned i = 0; i < RT_REACTORS_MAX; i++)
		list_init(&n->mirrors->windows[i]);
	uint32_t turns = (uint32_t)rt_share(n->options.rt, u64_or(n->options.turns_max, TURNS_MAX), 1);
	for (unsigned i = 0; i < rt_reactor_count(n->options.rt); i++)
		mirror_queues_init(n->mirrors->queues[i], turns);
}

void mirrored_fini(struct node *n)
{
	htab_free(&n->mirrors->by_id);
	free(n->mirrors->pools[0]);
	free(n->mirrors);
}
