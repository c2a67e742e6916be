/* engine.c: starts and stops a volume's engine, and gives it the record that its replicas keep. */
#include "control/volume/replicated/keeper/private.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "control/record/labels.h"
#include "control/volume/replicated/parts/data_key.h"
#include "control/volume/replicated/parts/decided.h"
#include "control/volume/replicated/parts/suspects.h"
#include "control/volume/replicated/parts/verify.h"
#include "data/export/engine_route.h"

static constexpr uint64_t EVICT_NS = 20 * NS_PER_MS;
static constexpr uint64_t AFTER_RESTORE_NS =
	600 * NS_PER_S; /* within which a volume gets a primary, once a node with its replica is back */
static constexpr uint32_t ENGINES_SKEW_MAX = 8;

/* Replicas keep what is on record, for the day on which that is lost (node_rebuild.c). */
bool replicated_record_keep(const struct replicated *v, const struct fact_volume *f)
{
	struct running *r = keeper_of(v)->running;
	struct lease lease;
	v->node->signals->lease_get(v->node, &v->id, &lease);
	const uint64_t labels = labels_revision(v->node, &v->id);
	struct fact_volume decided = *f;
	decided_apply(v, &decided);
	const struct notes_version *notes = &decided_latest(v)->notes;
	if (r->kept_revision == f->revision && r->kept_lease_serial == lease.serial &&
	    r->kept_labels_revision == labels && r->kept_notes_serial == notes->serial)
		return true;
	if (!data_key_is_recorded(v, f))
		return false;
	char *value = kept_record_encode(v->node, &decided, &lease, notes);
	mirror_keep(v->mirror, KEEPSAKE_NOTE, value, (uint32_t)strlen(value));
	r->kept_revision = f->revision;
	r->kept_lease_serial = lease.serial;
	r->kept_labels_revision = labels;
	r->kept_notes_serial = notes->serial;
	free(value);
	return true;
}

uint64_t replicated_key_left_behind(const struct replicated *v)
{
	const struct fact_volume *f = facts_volume(&v->node->meta->facts, &v->id);
	const uint64_t master_id = data_key_replaced_master(v);
	if (!master_id || !v->mirror || !f || f->key.master_id == master_id)
		return 0;
	if (replicated_record_keep(v, f) && mirror_record_hurry(v->mirror))
		data_key_replaced_master_forget(v);
	return data_key_replaced_master(v);
}

/* Beside clients that have waited for it. Else beside its local replica's pool, where calls cost least, unless that reactor has many more engines than another.
 * Elsewhere each call of that replica wakes two threads, and the pool's reactor still has most of the work. */
static struct rt *engine_reactor_choose(const struct replicated *v, const struct fact_volume *f)
{
	const struct node *n = v->node;
	const uint32_t *engines = n->replicated->engines_on,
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

int keeper_engine_new(struct volume_keeper *k, const struct fact_volume *f, struct engine_mirror_options *out)
{
	struct replicated *v = &k->v;
	struct node *n = v->node;
	v->rt = engine_reactor_choose(v, f);
	struct mirror_options options = {.volume_id = v->id,
					 .views = &k->views.store,
					 .queues = n->replicated->queues[rt_index(v->rt)],
					 .windows = &n->replicated->windows[rt_index(v->rt)],
					 .origin_layer_id = f->origin_layer_id,
					 .flatten = f->is_flat,
					 .estimates_fills = true,
					 .grace_ns = n->options.copy_grace_ns,
					 .skips_grace_if_refused = !n->options.copy_grace_ns,
					 .ping_timeout_ns = n->options.copy_timeout_ns,
					 .fill_bytes_per_s = n->pools->background_bytes_per_s};
	options.follows_hand_over = uuid_is_nil(&f->leaving_id) && f->home_ns > n->meta->read_ns;
	options.may_follow_a_restore = rt_now_ns(n->options.rt) < n->meta->read_ns + AFTER_RESTORE_NS;
	options.policy = v->policy = replicated_policy(n, f);
	keeper_callbacks_set(k, &options);
	memcpy(v->name, f->name, sizeof(v->name));
	data_key_take(v, f);
	*out = (struct engine_mirror_options){
		.name = v->name, .first_pool = f->first_pool, .notes = &k->notes, .key = f->key};
	return mirror_new(v->rt, &options, &out->mirror);
}

int keeper_engine_keep(struct volume_keeper *k, const struct fact_volume *f, struct mirror *m, int err)
{
	struct replicated *v = &k->v;
	struct node *n = v->node;
	if (err && m)
		mirror_close(m);
	if (err)
		return err;
	const struct fact_view *view = facts_view(&n->meta->facts, &v->id);
	k->running = mem_zalloc(sizeof(*k->running));
	k->running->shown = (struct replicated_engine){.started_ns = rt_now_ns(n->options.rt),
						       .follows_another = view && view->epoch > CREATE_EPOCH,
						       .verify = verify_new(&n->replicated->verifying),
						       .suspects = suspects_new()};
	v->engine = &k->running->shown;
	v->mirror = m;
	k->was_fenced = false;
	k->previous_until_ns = 0;
	n->replicated->engine_count++;
	n->replicated->engines_on[rt_index(v->rt)]++;
	replicated_record_keep(v, f);
	v->waits_since_wall_ns = rt_wall_ns(n->options.rt);
	LOG_INFO("volume.engine_started", "this node is now the volume's primary", F_UUID("volume", &v->id),
		 F_STR("volume_name", v->name), F_U64("reactor", rt_index(v->rt)));
	node_volumes_changed(n);
	return 0;
}

int replicated_engine_stop(const struct replicated *v, bool by_force)
{
	struct volume_keeper *k = keeper_of(v);
	struct node *n = v->node;
	int err = 0;
	if (!v->mirror)
		return 0;
	k->is_stopping = by_force;
	if (by_force)
		mirror_stop(v->mirror);
	while ((err = engines_remove_mirror(n->options.engines, &v->id)) == OXE_BUSY && by_force) {
		engines_evict(n->options.engines, &v->id);
		if (n->options.platform.volume_evict)
			n->options.platform.volume_evict(n->options.platform.ctx, &v->id);
		fiber_sleep(EVICT_NS);
	}
	k->is_stopping = !err;
	if (err)
		return err;
	verify_end(v);
	struct mirror *m = v->mirror;
	free(v->engine->verify);
	free(v->engine->suspects);
	free(k->running);
	k->running = nullptr;
	k->v.engine = nullptr;
	k->v.mirror = nullptr;
	n->replicated->engine_count--;
	n->replicated->engines_on[rt_index(v->rt)]--;
	mirror_close(m);
	k->is_stopping = false;
	LOG_INFO("volume.engine_stopped", "this node stopped serving the volume", F_UUID("volume", &v->id),
		 F_STR("volume_name", v->name));
	node_volumes_changed(n);
	return 0;
}

void replicated_lock(const struct replicated *v)
{
	assert(v->users);
	fmutex_lock(&keeper_of(v)->lock);
}

void replicated_unlock(const struct replicated *v)
{
	fmutex_unlock(&keeper_of(v)->lock);
}

bool replicated_is_locked(const struct replicated *v)
{
	return keeper_of(v)->lock.holder;
}
