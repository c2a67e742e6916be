/* space.c: recovery gives way when a pool runs out of space. rebuild.h has the table. */
#include "data/replication/rebuild/private.h"

#define RECORD_LAG_NS	   (5 * NS_PER_S) /* until a pool's record says that it is full */
#define MERGE_LAG_NS	   (200 * NS_PER_MS)
#define WRITE_PAUSE_NS	   (10 * NS_PER_S)
#define TRIES_IN_FULL_POOL 3u

bool sources_have_a_full_pool(const struct mirror *m)
{
	for_each_replica (r, m, m->set->in_sync)
		if (replica_pool_space(r).is_full)
			return true;
	return false;
}

bool sources_have_a_low_pool(const struct mirror *m)
{
	for_each_replica (r, m, m->set->in_sync)
		if (replica_pool_space(r).is_low)
			return true;
	return false;
}

/* In the pools of that replica and of its sources, as far as it is known. */
uint64_t rebuild_free_bytes(const struct mirror_replica *r)
{
	uint64_t sum_bytes = 0;
	for_each_replica (other, r->m, r->m->set->in_sync | r->bit) {
		const uint64_t free_bytes = replica_pool_space(other).free_bytes;
		sum_bytes += free_bytes == UINT64_MAX ? 0 : free_bytes;
	}
	return sum_bytes;
}

/* Without writes, the layers cost nothing. But an earlier primary may have written, so a full pool takes no chances. */
bool space_is_short(const struct mirror_replica *offline)
{
	const struct mirror *m = offline->m;
	const bool has_written = m->changes->written_bytes > offline->history->offline_since_bytes;
	const bool is_due_back = offline->history->rejoins && session_is_open(offline);
	return sources_have_a_full_pool(m) || (has_written && !is_due_back && sources_have_a_low_pool(m));
}

static bool holds_layers(const struct rebuild *rebuild)
{
	return !rebuild->defers_seal || rebuild->has_internal_layer;
}

static void rebuild_stop(struct mirror_replica *r)
{
	if (r->trust->failed)
		return;
	history_of(r)->gave_way = true;
	replica_fail(r, OXE_NOSPC, "the rebuild was stopped to free space for the in-sync replicas");
}

bool rebuilds_give_way(struct mirror *m, bool may_stop_rebuilds)
{
	const struct mirror_replica *deferring = rebuild_deferring(m);
	const bool metastore_is_away =
		set_is_recording(m) && mirror_now_ns(m) >= m->set->recording_since_ns + m->times.grace_ns;
	bool any = false;
	if (deferring && !holds_layers(deferring->rebuild))
		return false;
	if (!may_stop_rebuilds && (replicas_rebuilding(m) || metastore_is_away))
		return false; /* no layer is merged during a rebuild, or until the metastore has the set (V22) */
	for_each_replica (r, m, ~m->set->in_sync) {
		if (replica_is_active(r))
			rebuild_stop(r);
		else if (entry_keeps_layers(replica_entry(r)))
			history_of(r)->must_let_go = true;
		else
			continue;
		any = true;
	}
	if (any)
		mirror_kick(m);
	return any;
}

bool rebuilds_will_merge(const struct mirror *m)
{
	return rebuilds_of(m)->merged_epoch != m->set->view.epoch && !rebuild_deferring(m);
}

bool replicas_stay_full(struct mirror *m, uint32_t set)
{
	enum replica_space space;
	for_each_replica (r, m, set)
		if (!replica_space_ask(r, &space) || space != REPLICA_POOL_STAYS_FULL)
			return false;
	return true;
}

bool rebuilds_lack_space(const struct mirror *m)
{
	const uint32_t others = replicas_open(m) & ~m->set->in_sync;
	for_each_replica (r, m, others)
		if (replica_is_active(r) || r->history->refused_err != OXE_NOSPC)
			return false;
	return others && !m->set->has_reserved;
}

void rebuild_space_check(struct mirror_replica *r)
{
	const struct rebuild *rebuild = r->rebuild;
	const bool has_written = r->m->changes->written_bytes > rebuild->written_bytes;
	/* The estimate is exact only for a replica that has nothing yet. */
	if (r->history->is_empty && r->history->left_bytes > replica_pool_space(r).free_bytes)
		replica_fail(r, OXE_NOSPC, "the replica's pool has too little free space for the rebuild");
	else if (has_written && !rebuild->source_was_full && holds_layers(rebuild) &&
		 sources_have_a_full_pool(r->m))
		rebuild_stop(r);
}

/* Nothing tells the engine when a pool has more space, or when writes pause, so it looks every second. */
uint64_t rebuild_not_before_ns(const struct mirror_replica *r)
{
	const struct mirror *m = r->m;
	const struct rebuild_history *h = r->history;
	const uint64_t look_ns = mirror_now_ns(m) + NS_PER_S, written_ns = m->changes->written_ns;
	uint64_t until_ns = h->not_before_ns;

	/* A rebuild that lacked space starts again as soon as there is more than when it began, which cannot loop.
	 * Otherwise it backs off. In a full pool it also waits for a pause in the writes, which all take new space there. */
	if (h->refused_err == OXE_NOSPC && h->lacked_space) {
		if (h->failures >= TRIES_IN_FULL_POOL && replica_pool_space(r).is_full && written_ns)
			until_ns = u64_max(until_ns, written_ns + WRITE_PAUSE_NS);
		until_ns = rebuild_free_bytes(r) > h->free_bytes ? 0 : u64_min(until_ns, look_ns);
	}
	/* Nothing is merged during a rebuild, so beside a full pool the layers that a departure has left go first. */
	for_each_replica (offline, m, rebuilds_will_merge(m) ? ~m->set->active : 0)
		if (sources_have_a_full_pool(m))
			until_ns = u64_max(until_ns, offline->history->offline_since_ns + MERGE_LAG_NS);

	/* It waits for space in its file system, because a rebuild that fails for space gives up its kept layers. */
	if (replica_is_active(r) || !replicas_can_spare_one(m, m->set->in_sync))
		return until_ns;
	if (replica_pool_space(r).file_system_is_full)
		return u64_max(until_ns, look_ns);
	const uint64_t full_ns = r->requests->file_system_full_ns;
	return u64_max(until_ns, full_ns ? full_ns + RECORD_LAG_NS : 0);
}
