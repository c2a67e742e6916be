/*
 * mirror_space.c: recovery gives way when a pool runs out of space.
 *
 *     recovery holds                              given back when                           by
 *     on in-sync replicas, the layers kept        their pool is low, or refuses a write     merging them; the offline replica is
 *     for an offline one                                                                    compared in full when it returns
 *     on in-sync replicas, the layers that a      their pool fills up, or refuses a write   stopping the rebuild, which keeps what it has
 *     rebuild copies from                                                                   copied and is retried later
 *     on the target of a stopped rebuild, the     always                                    discarding that layer
 *     layer for new writes
 *     on a new replica that did not fit           always                                    deleting it
 *
 * A rebuild that begins beside a pool that is low, or that has had to give way, holds no such layer: it defers its seal (mirror_seal.c).
 *
 * A refused write stays in flight meanwhile and is repeated, as it is for a replica that lost its connection. If that does not help, the pool
 * is really full: the write is undone (V24), the client gets OXE_NOSPC, later writes get it at once, and without trims they stop no rebuild,
 * which may be what moves the replica away.
 *
 * A full file system under a pool file is different. It is one node's fault, such as a log that grew, and the other pools are not about to fill up
 * too. So that replica is marked failed, if two others have space, and is not rebuilt until its file system has some again.
 */
#include "base/liveness.h"
#include "base/log.h"
#include "data/mirror/mirror_impl.h"

#define WAIT_MIN_NS	   NS_PER_S
#define RETRY_MAX_NS	   (200 * NS_PER_MS)
#define KNOWN_FULL_NS	   (60 * NS_PER_S) /* after a client's write failed there */
#define RECORD_LAG_NS	   (5 * NS_PER_S)  /* until a pool's record says that it is full */
#define OTHERS_LAG_NS	   (2 * NS_PER_S) /* from then until other volumes have begun to merge their kept layers */
#define WRITE_PAUSE_NS	   (10 * NS_PER_S)
#define TRIES_IN_FULL_POOL 3u
#define MERGE_BYTES_PER_S  (256 * MiB) /* 0.4.0 and older do not say when a merge ends, so assume a slow one */

static struct mirror_pool_space space_of(const struct copy *c)
{
	const struct mirror_options *o = &c->m->options;
	struct mirror_pool_space space = {.free_bytes = UINT64_MAX};
	if (o->pool_space)
		o->pool_space(o->ctx, &c->pool_id, &space);
	return space;
}

static bool has_written_since_absence(const struct copy *c)
{
	return c->m->written_bytes > c->absent_since_bytes;
}

bool mirror_space_is_short(const struct copy *offline)
{
	const struct mirror *m = offline->m;
	const bool is_due_back = offline->rebuild.rejoins && offline->session == MIRROR_OPEN;
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		if (m->view.replicas[i].role != VIEW_MEMBER)
			continue;
		/* Without writes, the layers cost nothing. But an earlier primary may have written, so a full pool takes no chances. */
		struct mirror_pool_space space = space_of(m->copies[i]);
		if (space.is_full || (space.is_low && has_written_since_absence(offline) && !is_due_back))
			return true;
	}
	return false;
}

void mirror_space_merge_began(struct mirror *m)
{
	m->merging_until_ns = rt_now_ns(m->rt) + SPACE_WAIT_NS + m->size_bytes / MERGE_BYTES_PER_S * NS_PER_S;
}

static bool rebuild_holds_layers(const struct copy *c)
{
	return !c->rebuild.defers_seal || c->rebuild.has_internal_layer;
}

static void rebuild_stop(struct copy *c)
{
	if (c->failed)
		return;
	c->rebuild.gave_way = true;
	mirror_copy_fail(c, OXE_NOSPC, "the rebuild was stopped to free space for the in-sync replicas");
}

/* ---- writes that a pool refuses ---- */

static bool is_known_full(const struct copy *c)
{
	return c->full_ns && rt_now_ns(c->m->rt) - c->full_ns < KNOWN_FULL_NS;
}

/* Returns false if this volume's recovery holds nothing that could be given back now. */
static bool give_back(struct mirror *m, bool may_stop_rebuilds)
{
	bool any = false;
	const struct copy *deferring = mirror_seal_deferred_for(m);
	if (deferring && !rebuild_holds_layers(deferring))
		return false;
	const bool store_is_away = m->majority.is_recording &&
				   rt_now_ns(m->rt) >= m->majority.recording_since_ns + m->times.grace_ns;
	if (!may_stop_rebuilds && (view_count(&m->view, VIEW_JOINING) || store_is_away))
		return false; /* no layer is merged during a rebuild, or until the store has the view (V22) */
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		const struct view_replica *e = &m->view.replicas[i];
		if (e->role == VIEW_JOINING)
			rebuild_stop(m->copies[i]);
		else if (mirror_holds_layers(e))
			mirror_layers_give_up(m->copies[i]);
		else
			continue;
		any = true;
	}
	if (any)
		mirror_kick(m);
	return any;
}

static bool will_clean(const struct mirror *m)
{
	return m->cleaned_epoch != m->view.epoch && !mirror_seal_deferred_for(m);
}

/* A client that was connecting, or had queued its request, until a replica was given up just now has waited for that too. */
static uint64_t client_waited_ns(const struct mirror *m)
{
	const uint64_t now_ns = rt_now_ns(m->rt);
	uint64_t waited_ns = mirror_waited_ns(m);
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		const struct copy *c = m->copies[i];
		if (m->view.replicas[i].role == VIEW_ABSENT &&
		    (c->lost_ns[0] || c->removal == REMOVAL_TIMEOUT) &&
		    now_ns - c->absent_since_ns < RETRY_MAX_NS)
			waited_ns = u64_max(waited_ns, m->times.stall_ns);
	}
	return waited_ns;
}

/* The replica itself is asked, because its record lags, and the metastore may lie on the same full disk. False: its session has ended. */
static bool space_ask(struct copy *c, enum replica_space *out)
{
	const uint64_t session = c->session_number;
	if (c->session != MIRROR_OPEN)
		return false;
	const int err = replica_run(c->replica, call_space(out));
	if (err) /* releases up to 0.3.0 do not say */
		*out = space_of(c).is_full ? REPLICA_POOL_FULL : REPLICA_HAS_SPACE;
	return mirror_copy_answered(c, session, err == OXE_UNSUPPORTED ? 0 : err);
}

static bool all_stay_full(struct mirror *m, uint32_t set)
{
	enum replica_space space = REPLICA_POOL_STAYS_FULL;
	for (; set && space == REPLICA_POOL_STAYS_FULL; set &= set - 1)
		if (!space_ask(m->copies[__builtin_ctz(set)], &space))
			return false;
	return space == REPLICA_POOL_STAYS_FULL;
}

bool mirror_space_give_back(struct mirror *m, uint32_t refusers)
{
	return give_back(m, true) || will_clean(m) ||
	       (rt_now_ns(m->rt) < m->merging_until_ns && !all_stay_full(m, refusers));
}

/* Other volumes with an offline replica give their kept layers back once the pool's record says that it is full. */
static bool others_will_merge(const struct mirror *m, struct request *q, uint32_t set)
{
	const struct mirror_options *o = &m->options;
	const uint64_t now_ns = rt_now_ns(m->rt);
	for (; set && o->others_recover_in; set &= set - 1) {
		const struct copy *c = m->copies[__builtin_ctz(set)];
		if (o->others_recover_in(o->ctx, &c->pool_id, &o->volume_id) &&
		    (!q->others_until_ns || !space_of(c).is_full))
			q->others_until_ns = now_ns + OTHERS_LAG_NS;
	}
	return now_ns < q->others_until_ns;
}

bool mirror_space_may_return(struct mirror *m, struct request *q)
{
	const struct mirror_options *o = &m->options;
	uint32_t refused = q->refused & mirror_copies_members(m);
	uint64_t now_ns = rt_now_ns(m->rt);
	bool is_change = q->kind == REQUEST_WRITE || q->kind == REQUEST_ZERO || q->kind == REQUEST_TRIM;
	if (q->err != OXE_NOSPC || !is_change || !refused)
		return false;

	bool was_full = false;
	for (uint32_t set = refused; set; set &= set - 1)
		was_full |= is_known_full(m->copies[__builtin_ctz(set)]);
	/* What trims have freed may lie in a layer that a rebuild holds. Each stop for that takes twice the trims, so the rebuild still ends. */
	const bool was_trimmed = m->trimmed_bytes > m->trimmed_due_bytes;
	const bool gives_back = give_back(m, !was_full || was_trimmed);
	if (gives_back && was_full && was_trimmed && view_count(&m->view, VIEW_JOINING))
		m->trimmed_due_bytes = m->trimmed_bytes + (MiB << u64_min(m->trim_stops++, 32));
	for (uint32_t i = 0; gives_back && i < m->view.replica_count; i++)
		if (refused >> i & 1)
			m->copies[i]->full_ns = 0;
	/* A seal makes overwrites need space, however long the pool has been full. */
	const bool may_wait =
		gives_back || !was_full ||
		(m->awaited_in_vain_epoch != m->view.epoch && !view_count(&m->view, VIEW_JOINING));
	const bool merge_is_due =
		gives_back || will_clean(m) || (!was_full && others_will_merge(m, q, refused));
	/* Progress: what the client has waited for already, such as a stalled replica, counts. */
	if (!q->space_until_ns && may_wait && (merge_is_due || now_ns < m->merging_until_ns))
		q->space_until_ns =
			now_ns + SPACE_WAIT_NS - u64_min(client_waited_ns(m), SPACE_WAIT_NS - WAIT_MIN_NS);
	if (now_ns < q->space_until_ns) {
		if (!merge_is_due && all_stay_full(m, refused))
			q->space_until_ns = now_ns; /* one more try, since a merge may just have ended */
		return true;
	}

	if (q->space_until_ns)
		m->awaited_in_vain_epoch = m->view.epoch;
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		struct copy *c = m->copies[i];
		if (!(refused >> i & 1))
			continue;
		if (!is_known_full(c))
			LOG_WARN("copy.full", "writes fail because a replica's pool is full",
				 F_UUID("volume", &o->volume_id), F_UUID("pool", &c->pool_id));
		if (!c->full_ns || now_ns - c->full_ns >= NS_PER_S) {
			c->full_ns = now_ns;
			mirror_status_changed(m);
		}
	}
	return false;
}

void mirror_space_wait(struct mirror *m, struct request *q)
{
	uint64_t pause_ns = rt_backoff_ns(m->rt, RETRY_MAX_NS / 16, RETRY_MAX_NS, q->space_tries++);
	mirror_rest(m, rt_now_ns(m->rt) + pause_ns);
}

/* ---- a full file system under a pool ---- */

static bool are_enough(const struct mirror *m, uint32_t staying)
{
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if (m->copies[i]->failed)
			staying &= ~(1u << i);
	return copies_size(staying & mirror_copies_members(m) & mirror_copies_open(m)) >=
	       u64_max(2, m->options.policy.min_in_sync);
}

/* The request waits until the replica has left the in-sync set, or asks it again. */
static void refusal_withdraw(struct request *q, uint32_t bit)
{
	q->refused &= ~bit;
	q->refused_by = q->refused & -q->refused;
	q->pending |= bit;
	q->lacks_space |= bit;
	if (!q->refused)
		q->err = 0;
}

void mirror_space_fail_over(struct mirror *m, struct request *q)
{
	assert(m->inside > 0 && q->err == OXE_NOSPC);
	uint32_t staying = q->done & mirror_copies_members(m);
	enum replica_space space;
	if (!are_enough(m, staying))
		return;
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		if (!(q->refused >> i & 1))
			continue;
		if (m->copies[i]->failed || !space_ask(m->copies[i], &space))
			refusal_withdraw(q, 1u << i);
		else if (space != REPLICA_FILE_SYSTEM_FULL)
			return;
	}
	for (uint32_t i = 0; q->refused && i < m->view.replica_count; i++)
		if ((staying >> i & 1) && (!space_ask(m->copies[i], &space) || space != REPLICA_HAS_SPACE))
			staying &= ~(1u << i);
	/* Another request may have marked one of those failed meanwhile. */
	for (uint32_t i = 0; are_enough(m, staying) && i < m->view.replica_count; i++) {
		struct copy *c = m->copies[i];
		if ((q->refused >> i & 1) &&
		    mirror_copy_fail(c, OXE_NOSPC, "the file system that holds the replica's pool is full")) {
			c->file_system_full_ns = rt_now_ns(m->rt);
			refusal_withdraw(q, 1u << i);
		}
	}
}

/* A rebuild that fails for space gives up the layers that were kept for the replica, so the next one would compare the whole volume. */
static uint64_t file_system_wait_until_ns(const struct copy *c)
{
	const struct mirror *m = c->m;
	if (mirror_copy_entry(c)->role != VIEW_ABSENT || !are_enough(m, mirror_copies_members(m)))
		return 0;
	if (space_of(c).file_system_is_full) /* nothing tells the engine when that ends, so it looks */
		return rt_now_ns(m->rt) + NS_PER_S;
	return c->file_system_full_ns ? c->file_system_full_ns + RECORD_LAG_NS : 0;
}

/* ---- rebuilds ---- */

static bool any_source_is_full(const struct mirror *m)
{
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if (m->view.replicas[i].role == VIEW_MEMBER && space_of(m->copies[i]).is_full)
			return true;
	return false;
}

/* In the pools of that replica and of its sources, as far as it is known. */
static uint64_t rebuild_free_bytes(const struct copy *c)
{
	const struct mirror *m = c->m;
	uint64_t sum_bytes = 0;
	for (uint32_t set = mirror_copies_members(m) | mirror_copy_bit(c); set; set &= set - 1) {
		const uint64_t free_bytes = space_of(m->copies[__builtin_ctz(set)]).free_bytes;
		sum_bytes += free_bytes == UINT64_MAX ? 0 : free_bytes;
	}
	return sum_bytes;
}

/* A rebuild that lacked space starts again as soon as there is more than when it began, which cannot loop. Without that it backs off, and in a full
 * pool it also waits for a pause in the writes, since each of them takes new space there. Nothing tells the engine of either, so it looks. */
uint64_t mirror_space_join_not_before_ns(const struct copy *c)
{
	const struct mirror *m = c->m;
	const uint64_t now_ns = rt_now_ns(m->rt);
	uint64_t until_ns = c->join_not_before_ns;
	if (c->refused_err == OXE_NOSPC && c->rebuild.lacked_space) {
		if (c->joins_failed >= TRIES_IN_FULL_POOL && space_of(c).is_full && m->written_ns)
			until_ns = u64_max(until_ns, m->written_ns + WRITE_PAUSE_NS);
		if (rebuild_free_bytes(c) > c->rebuild.free_bytes)
			until_ns = 0;
		until_ns = u64_min(until_ns, now_ns + NS_PER_S);
	}
	/* Nothing is merged during a rebuild, so beside a full pool the layers that a departure has left go first. */
	const bool cleans_first = will_clean(m);
	for (uint32_t i = 0; cleans_first && i < m->view.replica_count; i++)
		if (m->view.replicas[i].role == VIEW_ABSENT && any_source_is_full(m))
			until_ns = u64_max(until_ns, m->copies[i]->absent_since_ns + RETRY_MAX_NS);
	return u64_max(until_ns, file_system_wait_until_ns(c));
}

bool mirror_space_blocks_minimum(const struct mirror *m)
{
	bool any = false;
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		const struct copy *c = m->copies[i];
		if (m->view.replicas[i].role == VIEW_MEMBER || c->session != MIRROR_OPEN)
			continue;
		if (m->view.replicas[i].role == VIEW_JOINING || c->refused_err != OXE_NOSPC)
			return false;
		any = true;
	}
	return any && !m->minimum.has_reserved;
}

static void rebuild_begin(struct copy *c)
{
	const struct mirror *m = c->m;
	bool is_tight = c->rebuild.gave_way;
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		const struct mirror_pool_space space = space_of(m->copies[i]);
		is_tight |= m->view.replicas[i].role == VIEW_MEMBER &&
			    (space.is_low || space.is_full || is_known_full(m->copies[i]));
	}
	mirror_seal_rebuild_begin(c, is_tight);
	c->rebuild.gave_way = false;
	c->rebuild.source_was_full = any_source_is_full(c->m);
	c->rebuild.written_bytes = c->m->written_bytes;
	c->rebuild.free_bytes = rebuild_free_bytes(c);
}

void mirror_space_role_changed(struct copy *c, enum view_role before, enum view_role now)
{
	if (now == VIEW_JOINING) {
		rebuild_begin(c);
	} else if (now == VIEW_ABSENT) {
		c->rebuild.holds_space =
			before == VIEW_JOINING && c->failed == OXE_NOSPC && !c->rebuild.rejoins;
		c->rebuild.lacked_space |= c->rebuild.holds_space;
	} else {
		c->rebuild.holds_space = c->rebuild.lacked_space = false;
		c->full_ns = 0;
		c->m->trim_stops = 0;
		c->m->trimmed_due_bytes = c->m->trimmed_bytes;
	}
}

void mirror_space_rebuild_check(struct copy *c)
{
	const struct mirror *m = c->m;
	/* The estimate is exact only for a replica that has nothing yet. */
	if (c->rebuild.is_empty && c->fill_left_bytes > space_of(c).free_bytes)
		mirror_copy_fail(c, OXE_NOSPC,
				 "the replica's pool has too little free space for the rebuild");
	else if (m->written_bytes > c->rebuild.written_bytes && !c->rebuild.source_was_full &&
		 rebuild_holds_layers(c) && any_source_is_full(m))
		rebuild_stop(c);
}

bool mirror_space_release_is_due(const struct copy *c)
{
	const struct mirror *m = c->m;
	return c->rebuild.holds_space && !c->is_filling && !c->is_forgotten && c->session == MIRROR_OPEN &&
	       mirror_view_is_recorded(m) && mirror_copy_entry(c)->role == VIEW_ABSENT &&
	       !mirror_rescue_is_due(c);
}

void mirror_space_release(struct copy *c)
{
	struct mirror *m = c->m;
	uint64_t session = c->session_number;
	/* A replica with a layer for new writes is incomplete, so not even a salvage can use it (V9). */
	bool is_incomplete = c->state.is_joining && !c->is_ahead;
	if (is_incomplete && c->rebuild.is_new && !c->rebuild.is_empty && !c->rebuild.gave_way &&
	    mirror_members_with_all(m)) {
		int err = mirror_copy_erase(c);
		LOG_WARN("copy.did_not_fit", "deleting a new replica that did not fit into its pool",
			 F_UUID("volume", &m->options.volume_id), F_UUID("pool", &c->pool_id), F_ERR(err));
	} else if (is_incomplete) {
		/* Beginning another join discards the layer of the last one, as the next rebuild would. */
		struct uuid join_id = rt_random_uuid(m->rt);
		int err = replica_run(c->replica, call_join_begin(&join_id, m->size_bytes));
		if (mirror_copy_answered(c, session, err))
			mirror_copy_join_set(c, c->state.is_joining, &join_id);
	}
	/* The next attempt then copies no block twice. */
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if (mirror_holds_layers(&m->view.replicas[i]))
			mirror_layers_give_up(m->copies[i]);
	c->rebuild.holds_space = false;
	mirror_kick(m);
}
