/*
 * mirrored_change.c: a mirrored volume is renamed, grown, deleted, moved to another home. That is a change of its record, by compare-and-swap,
 * which the keepers then follow (node_mirror.c), here and at the home. What may be refused comes before the record: the engine makes the copies
 * larger, and ends for a volume that is to go, which it does not while a client has it open.
 */
#include "control/volume/mirrored/mirrored.h"

#include "base/liveness.h"
#include "base/log.h"
#include "base/size.h"
#include "control/context/node_impl.h"
#include "control/peer/peer.h"
#include "control/peer/primary_fitness.h"
#include "control/peer/reach.h"
#include "control/pool/successor.h"
#include "control/record/node_bounds.h"
#include "data/export/engine_incomplete.h"
#include "data/export/engine_waits.h"
#include "data/replication/incomplete.h"

#include <stdio.h>

#define SIGN_WAIT_NS	  (3 * NS_PER_S)
#define DEATH_WAIT_NS	  (5 * NS_PER_S) /* longer than a heartbeat lasts */
#define REAP_WAIT_NS	  (5 * NS_PER_S)
#define GONE_WAIT_NS	  (15 * NS_PER_S) /* for which a call waits for a deleted volume to be off the record */
#define ABANDONED_WAIT_NS NS_PER_S	  /* before that, the engine may still stop in good order */

/* At which revision this key is on record; 0: it is not. */
static int key_revision(struct node *n, const char *key, uint64_t *revision, struct node_why *why)
{
	struct meta_list found;
	struct meta *m = node_meta_enter(n);
	if (!m)
		return node_meta_away(n, why);
	int err = meta_get(m, key, &found);
	node_meta_leave(n, err);
	if (err)
		return why_failed(why, err, "cannot read the metastore");
	*revision = found.count ? found.entries[0].mod_revision : 0;
	meta_list_free(&found);
	return 0;
}

#define RENAME_TRIES 5u

/* Its record and both names, in one transaction. */
static int rename_record(struct node *n, const struct fact_volume *f, const char *name, struct node_why *why)
{
	char keys[3][FACT_KEY_SIZE];
	struct fact_volume next = *f; /* the table may change while we wait */
	uint64_t old_name_revision = 0;
	fact_key(keys[0], "volume", &next.id);
	fact_name_key(keys[1], name);
	fact_name_key(keys[2], next.name);
	if (!incomplete_name_is(next.name))
		former_name_add(&next.requests, NULL, next.name);
	snprintf(next.name, sizeof(next.name), "%s", name);
	int err = key_revision(n, keys[2], &old_name_revision, why);
	if (err)
		return err;
	char *volume = fact_volume_value(&next), *value = fact_name_value(&next.id);
	const struct meta_compare compares[] = {{.key = keys[0], .mod_revision = next.revision},
						{.key = keys[1]},
						{.key = keys[2], .mod_revision = old_name_revision}};
	const struct meta_write writes[] = {
		{.key = keys[0], .value = volume, .value_len_bytes = strlen(volume)},
		{.key = keys[1], .value = value, .value_len_bytes = strlen(value)},
		{.key = keys[2], .is_delete = true}};
	const struct meta_txn txn = {
		.compares = compares, .compare_count = 3, .writes = writes, .write_count = 3};
	err = node_meta_commit(n, &txn, "the volume's name", why);
	free(volume);
	free(value);
	return err;
}

int mirrored_rename(struct node *n, const struct uuid *id, const char *name, struct node_why *why)
{
	int err = OXE_DIFFERS;
	bool is_new = false;
	/* The manager and the primary change the same record, as after a move. */
	for (unsigned i = 0; err == OXE_DIFFERS && i < RENAME_TRIES; i++) {
		if (i)
			node_facts_catch_up(n);
		const struct fact_volume *f = facts_volume(&n->meta->facts, id);
		if (!f)
			return why_set(why, OXE_NOENT, "the volume was just deleted");
		if (strcmp(f->name, name) == 0)
			return 0;
		if (!uuid_equal(&f->home_id, &n->id))
			return mirrored_elsewhere(n, f, why);
		is_new = incomplete_name_is(f->name);
		err = mirrored_name_is_free(n, name, NULL, why);
		if (!err)
			err = rename_record(n, f, name, why);
	}
	if (!err)
		LOG_INFO("volume.changed", is_new ? "the new volume got its name" : "volume renamed",
			 F_UUID("volume", id), F_STR("volume_name", name));
	return err;
}

int mirrored_growth_reserve(struct node *n, const struct fact_volume *f, uint64_t size_bytes,
			    const struct meta_compare *fence, struct node_why *why)
{
	char key[FACT_KEY_SIZE];
	struct fact_volume next = *f;
	next.growing_to_bytes = size_bytes;
	fact_key(key, "volume", &next.id);
	char *value = fact_volume_value(&next);
	const struct meta_compare compares[] = {{.key = key, .mod_revision = next.revision}, *fence};
	const struct meta_write write = {.key = key, .value = value, .value_len_bytes = strlen(value)};
	const struct meta_txn txn = {
		.compares = compares, .compare_count = 2, .writes = &write, .write_count = 1};
	const int err = node_meta_commit(n, &txn, "a volume", why);
	free(value);
	return err;
}

/* Another home, or another engine, says it itself. */
static int edit_size(struct fact_volume *f, const void *arg, struct node_why *why)
{
	const struct mirrored *v = arg;
	(void)why;
	if (!v->mirror || !mirror_size_bytes(v->mirror) || !uuid_equal(&f->home_id, &v->node->id))
		return 0;
	struct uuid head_id;
	f->size_bytes = mirror_size_bytes(v->mirror);
	if (f->size_bytes >= f->growing_to_bytes || !v->users)
		f->growing_to_bytes = 0;
	if (mirror_last_revert(v->mirror, &head_id))
		f->size_revert_id = head_id;
	return 0;
}

int mirrored_size_record(struct mirrored *v, struct node_why *why)
{
	int err = mirrored_record_edit(v->node, &v->id, edit_size, v, why);
	node_volumes_changed(v->node);
	node_volume_grown(v->node, &v->id);
	return err;
}

bool mirrored_incomplete_is_recorded(const struct mirrored *v, const struct fact_volume *f)
{
	return !v->mirror || !mirror_snapshots_are_known(v->mirror) ||
	       !uuid_equal(&f->home_id, &v->node->id) || f->is_incomplete == mirror_is_incomplete(v->mirror);
}

static int edit_incomplete(struct fact_volume *f, const void *arg, struct node_why *why)
{
	const struct mirrored *v = arg;
	struct incomplete marker;
	(void)why;
	if (mirrored_incomplete_is_recorded(v, f))
		return 0;
	f->is_incomplete = !f->is_incomplete;
	/* The clients of an instant restore stay. */
	if (engines_incomplete_get(v->node->options.engines, &v->id, &marker) &&
	    !incomplete_is_instant(marker.kind))
		f->replaced_wall_ns = u64_max(f->replaced_wall_ns + 1, rt_wall_ns(v->node->options.rt));
	return 0;
}

int mirrored_incomplete_record(struct mirrored *v, struct node_why *why)
{
	const struct fact_volume *f = facts_volume(&v->node->meta->facts, &v->id);
	if (f && mirrored_incomplete_is_recorded(v, f))
		return 0;
	int err = mirrored_record_edit(v->node, &v->id, edit_incomplete, v, why);
	return err == OXE_DIFFERS ? OXE_NOTREADY : err;
}

int mirrored_resync_check(struct node *n, const struct uuid *id, uint64_t patience_s, const char *verb,
			  struct node_why *why)
{
	const struct mirrored *v = mirrored_find(n, id);
	const uint64_t left_s = v && v->mirror ? mirror_resync_status(v->mirror).left_s : 0;
	if (!v || left_s <= patience_s)
		return 0;
	why_set(why, OXE_NOTREADY, "cannot %s \"%s\" until its resync ends, in about %llu min", verb, v->name,
		(unsigned long long)u64_div_up(left_s, 60));
	why_hint(why, "'oxbow job list' shows its progress");
	return OXE_NOTREADY;
}

int mirrored_grow(struct node *n, const struct uuid *id, uint64_t size_bytes, struct node_why *why)
{
	const struct fact_volume *f = facts_volume(&n->meta->facts, id);
	struct mirrored *v;
	if (size_bytes < f->size_bytes)
		return why_set(why, OXE_INVAL, "volumes cannot shrink: \"%s\" is %s", f->name,
			       size_format(f->size_bytes, (char[SIZE_TEXT_MAX]){0}));
	int err = mirrored_engine_enter(n, id, &v, why);
	if (err)
		return err;
	err = volume_complete_check(n, &v->id, v->name, "grow", why);
	if (!err)
		err = mirrored_resync_check(n, id, MIRRORED_RESYNC_PATIENCE_S, "grow", why);
	if (!err)
		err = mirrored_engine_said(why, mirror_grow(v->mirror, size_bytes), v->name, "grow");
	if (!err)
		err = mirrored_size_record(v, why);
	if (!err)
		LOG_INFO("volume.changed", "volume grown", F_UUID("volume", id),
			 F_STR("volume_name", v->name), F_U64("size_bytes", size_bytes));
	return mirrored_engine_leave(v, err);
}

static int edit_deleting(struct fact_volume *f, const void *arg, struct node_why *why)
{
	(void)why;
	if (f->state == FACT_LIVE || (f->state == FACT_CREATING && !uuid_is_nil(&f->undeleted_from)))
		f->disposal = *(const struct disposal *)arg;
	f->state = FACT_DELETING;
	return 0;
}

/* A request keeps its volume open after its client has gone, and may wait for replicas that never return. */
static bool is_held_only_by_requests(const struct mirrored *v)
{
	const struct engines *engines = v->node->options.engines;
	return v->mirror && engines_are_abandoned(engines, &v->id) &&
	       engines_waited_ns(engines, &v->id) >= ABANDONED_WAIT_NS;
}

/* The engine goes first: who still holds the volume is in the way. If the record then cannot be changed the keeper starts another. */
static int engine_give_up(struct node *n, const struct uuid *id, const struct disposal *how,
			  struct node_why *why)
{
	struct mirrored *v = mirrored_find(n, id);
	if (!v)
		return 0;
	mirrored_hold(v);
	fmutex_lock(&v->lock);
	const bool by_force = is_held_only_by_requests(v);
	/* One that is being adopted may have clients, and no engine yet. */
	int err = !by_force && engines_is_open(n->options.engines, id) ? OXE_BUSY
								       : mirrored_engine_stop(v, by_force);
	if (err)
		why_failed(why, err, "cannot delete volume \"%s\"", v->name);
	else
		err = mirrored_record_edit(n, id, edit_deleting, how, why);
	if (err == OXE_NOENT) /* it was asked for before, and the keeper has just finished that */
		err = 0;
	fmutex_unlock(&v->lock);
	mirrored_poke(v);
	return mirrored_engine_leave(v, err);
}

int mirrored_delete_check(struct node *n, const struct uuid *id, bool *has_begun, struct node_why *why)
{
	const struct fact_volume *f = facts_volume(&n->meta->facts, id);
	*has_begun = f->state == FACT_DELETING;
	int err = mirrored_clones_check(n, id, NULL, f->name, why);
	if (!err && !uuid_equal(&f->home_id, &n->id))
		err = mirrored_elsewhere(n, f, why);
	/* Its pool may still have it as a local volume, which the reaper would keep. */
	const struct fact_view *view = facts_view(&n->meta->facts, id);
	const struct node_pool *pool = view ? pool_by_id(n, &view->pools[0]) : NULL;
	if (!err && f->state == FACT_ADOPTING && pool && pool_is_open(pool)) {
		err = why_set(why, OXE_BUSY, "volume \"%s\" is being converted to a replicated one", f->name);
		why_hint(why, "try again in a few seconds");
	}
	return err;
}

static bool is_being_reaped(const struct node *n, const struct uuid *id)
{
	const struct fact_pool *pool;
	list_for_each (pool, &n->meta->facts.pools, link)
		if (facts_reap(&n->meta->facts, &pool->id, id) && pool_is_served(n, pool) &&
		    !pool->is_stalled)
			return true;
	return false;
}

void mirrored_reaps_wait(struct node *n, const struct uuid *id)
{
	const uint64_t deadline_ns = rt_now_ns(n->options.rt) + REAP_WAIT_NS;
	while (!facts_volume(&n->meta->facts, id) && is_being_reaped(n, id) &&
	       rt_now_ns(n->options.rt) < node_meta_deadline_ns(n, deadline_ns))
		(void)waitq_wait_until(&n->meta->facts_changed, node_meta_deadline_ns(n, deadline_ns));
}

int mirrored_delete(struct node *n, const struct uuid *id, const struct disposal *how, struct node_why *why)
{
	struct uuid volume_id = *id;
	int err = engine_give_up(n, &volume_id, how, why);
	uint64_t deadline_ns = rt_now_ns(n->options.rt) + GONE_WAIT_NS;
	while (!err && facts_volume(&n->meta->facts, &volume_id)) {
		if (!waitq_wait_until(&n->meta->facts_changed, node_meta_deadline_ns(n, deadline_ns)) &&
		    node_meta_deadline_ns(n, deadline_ns) <= rt_now_ns(n->options.rt)) {
			err = why_set(why, OXE_NOTREADY,
				      "the volume is marked for deletion, but is not deleted yet");
			why_hint(why, "deletion continues in the background; see 'oxbow volume list'");
		}
	}
	node_volumes_changed(n);
	return err;
}

struct move {
	struct fact_deed deed;
	struct uuid pinned_id;
};

static int edit_pin(struct fact_volume *f, const void *node_id, struct node_why *why)
{
	(void)why;
	f->pinned_home_id = *(const struct uuid *)node_id;
	return 0;
}

static int edit_home(struct fact_volume *f, const void *arg, struct node_why *why)
{
	const struct move *move = arg;
	const struct fact_deed *deed = &move->deed;
	f->pinned_home_id = move->pinned_id;
	if (uuid_equal(&f->home_id, &deed->id))
		return 0;
	if (f->state != FACT_LIVE)
		return why_set(why, OXE_BUSY, "volume \"%s\" is still %s", f->name,
			       fact_state_name(f->state));
	fact_deed_add(f, deed);
	fact_home_set(f, &deed->id);
	return 0;
}

/* Refuses a node from which the volume would move on, after a pause for nothing. Suspends while that may be over in a moment. */
static int home_check(struct node *n, const struct uuid *volume_id, const struct uuid *id, const char *name,
		      struct node_why *why)
{
	const uint32_t lasting = UNFIT_NO_KEY | UNFIT_LEAVING | UNFIT_AT_LIMIT;
	const uint64_t began_ns = rt_now_ns(n->options.rt);
	const struct fact_volume *f;
	uint32_t refusals = 0;
	/* A node that has just died still has its heartbeat. If it does not answer, that is given time to end. */
	f = facts_volume(&n->meta->facts, volume_id);
	const bool is_in_doubt =
		f && !uuid_equal(id, &n->id) && node_is_alive(n, id) &&
		!(node_obstacles(n, f, &f->home_id) & (UNFIT_OFFLINE | UNFIT_DEAD | UNFIT_CUT_OFF));
	const int probe_err = is_in_doubt ? node_probe(n, id, REACH_TIMEOUT_NS, false) : 0;
	if (probe_err)
		reach_ask(n, id);
	while ((f = facts_volume(&n->meta->facts, volume_id))) {
		const bool is_rescue = node_obstacles(n, f, &f->home_id) & (UNFIT_OFFLINE | UNFIT_CUT_OFF);
		refusals = primary_refusals(is_rescue ? MOVE_RESCUE : MOVE_ASKED, node_obstacles(n, f, id));
		/* A daemon that has started again before it served is about to prove steady, or to be in a crash loop. */
		const struct fact_sign *sign = facts_sign(&n->meta->facts, id);
		const bool may_loop = !is_rescue && !refusals && sign && sign->is_there && sign->starts > 1;
		refusals |= may_loop ? UNFIT_CRASH_LOOP : 0;
		const uint64_t wait_ns = SIGN_WAIT_NS + (may_loop ? NODE_STEADY_NS : 0);
		const bool may_be_dead =
			probe_err && !refusals && rt_now_ns(n->options.rt) < began_ns + DEATH_WAIT_NS;
		if (!may_be_dead &&
		    (!(refusals & ~lasting) || rt_now_ns(n->options.rt) >= began_ns + wait_ns))
			break;
		waitq_wait_until(&n->meta->facts_changed, rt_now_ns(n->options.rt) + REACH_HURRY_NS);
	}
	if (!f || !refusals)
		return 0;
	if (refusals & UNFIT_NO_KEY) {
		why_set(why, OXE_NOKEY, "node %s lacks the master key of volume \"%s\"", name, f->name);
		why_hint(why, "'oxbow key list' shows which nodes have it");
		return OXE_NOKEY;
	}
	if (refusals & (UNFIT_OFFLINE | UNFIT_DEAD | UNFIT_STOPPING)) {
		why_set(why, OXE_BUSY, "node %s is offline", name);
		why_hint(why, "'oxbow node list' shows which nodes are online");
	} else if (refusals & UNFIT_CRASH_LOOP) {
		why_set(why, OXE_BUSY, "the daemon of node %s keeps restarting", name);
		why_hint(why, "try again when it has run for %u s; 'journalctl -u oxbowd' there shows why",
			 (unsigned)(NODE_STEADY_NS / NS_PER_S));
	} else if (refusals & UNFIT_CUT_OFF) {
		why_set(why, OXE_BUSY, "node %s is cut off from the storage network", name);
		why_hint(why, "check its link, firewall and MTU; 'oxbow node list' shows its address");
	} else if (refusals & UNFIT_LEAVING) {
		why_set(why, OXE_BUSY, "node %s is %s", name,
			facts_node(&n->meta->facts, id)->duty == DUTY_DRAINING ? "being drained"
									       : "in maintenance");
		why_hint(why, "choose another node, or run 'oxbow node uncordon %s'", name);
	} else {
		return bounds_primary_check(&n->meta->facts, id, why);
	}
	return OXE_BUSY;
}

int node_volume_move(struct node *n, const char *ref, const char *node_ref, bool pins,
		     struct node_volume *out, struct node_why *why)
{
	struct uuid home;
	const struct fact_volume *f = mirrored_by_ref(n, ref);
	if (!f)
		return mirrored_missing(n, ref, why);
	struct uuid id = f->id;
	int err = node_resolve(n, node_ref, &home, why);
	const struct fact_deed deed = {.wall_ns = rt_wall_ns(n->options.rt),
				       .kind = DEED_HOME_ASKED,
				       .id = home,
				       .from_id = f->home_id};
	bool is_another = !err && !uuid_equal(&home, &f->home_id);
	if (is_another) {
		successor_prepare(n, id, home);
		err = home_check(n, &id, &home, node_ref, why);
	}
	f = facts_volume(&n->meta->facts, &id); /* the check may have waited */
	if (!f)
		return mirrored_missing(n, ref, why);
	/* A move away from a node that is down is a fail-over, which this limit must not hold up. */
	if (!err && is_another && node_is_alive(n, &f->home_id))
		err = bounds_move_check(&n->meta->facts, f, &home, why);
	struct move move = {.deed = deed};
	if (pins && !err)
		move.pinned_id = home;
	if (!err && (is_another || !uuid_equal(&f->pinned_home_id, &move.pinned_id)))
		err = mirrored_record_edit(n, &id, edit_home, &move, why);
	if (!err)
		LOG_INFO("volume.moved", "the volume's primary was moved", F_UUID("volume", &id),
			 F_UUID("node", &home));
	return err ? err : mirrored_get(n, &id, out, why);
}

int node_volume_unpin(struct node *n, const char *ref, struct node_volume *out, struct node_why *why)
{
	node_facts_catch_up(n); /* another node may just have pinned it */
	const struct fact_volume *f = mirrored_by_ref(n, ref);
	if (!f)
		return mirrored_missing(n, ref, why);
	const struct uuid id = f->id;
	if (uuid_is_nil(&f->pinned_home_id))
		return mirrored_get(n, &id, out, why);
	int err = mirrored_record_edit(n, &id, edit_pin, &(struct uuid){0}, why);
	if (!err)
		LOG_INFO("volume.changed", "the volume's primary is no longer pinned", F_UUID("volume", &id));
	return err ? err : mirrored_get(n, &id, out, why);
}
