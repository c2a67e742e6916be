/* witness.c: asks replicas outside their sessions whether a later engine has had the volume. */
#include "data/replication/rollback/private.h"

#define PROBES_MAX    16u
#define SEARCH_MIN_NS NS_PER_S
#define SEARCH_MAX_NS (30 * NS_PER_S)

/* Is every in-sync replica deleted, or older than the metastore knew it to be before this engine began? Then none holds a write
 * that a later replica lacks. */
static bool all_are_outdated(const struct mirror *m)
{
	const uint64_t floor = m->marks->claim_floor;
	for_each_replica (r, m, m->set->in_sync) {
		const bool is_below = r->session->stage == MIRROR_STALE && floor_is_mark(floor) &&
				      r->rollback->stale_mark < floor;
		if (!is_below && !replica_is_empty(r))
			return false;
	}
	return true;
}

/* ---- replicas that the set does not name ---- */

/* The same holds if each that is not deleted still stores an earlier view of the engine that made the `later` one. */
static bool all_are_earlier(const struct mirror *m, const struct view *later)
{
	struct keepsake *k = mem_alloc(sizeof(*k));
	bool are_all = !m->gate->has_served && !uuid_is_nil(&later->engine_id);
	for_each_replica (r, m, m->set->in_sync) {
		const bool has_answered = session_is_open(r) || r->session->stage == MIRROR_STALE;
		are_all = are_all &&
			  (replica_is_empty(r) || (has_answered && keepsake_of(m, &r->session->state, k) &&
						   uuid_equal(&k->view.engine_id, &later->engine_id) &&
						   k->view.epoch < later->epoch));
	}
	free(k);
	return are_all;
}

/* If that view has served, such a replica stores it too, and tells of it by itself. */
static bool shares_a_member(const struct mirror *m, struct view *other)
{
	for_each_replica (r, m, m->set->in_sync & replicas_open(m)) {
		const struct view_replica *e = view_find(other, &r->pool_id);
		if (e && e->role == VIEW_MEMBER && r->session->state.exists)
			return true;
	}
	return false;
}

/* False: there is no result, as for sessions_probe. `is_routine`: nothing suggests a rollback, so it does not wait for pools that are down. */
static bool unlisted_search(struct mirror *m, bool is_routine)
{
	const struct mirror_options *o = &m->options;
	if (!o->pools_list)
		return true;
	struct uuid *pools, latest_pool_id = {0};
	const size_t pool_count = o->pools_list(o->ctx, &pools);
	struct probe *probes = mem_alloc(PROBES_MAX * sizeof(*probes));
	struct keepsake *kept = mem_alloc(sizeof(*kept));
	struct view *latest = mem_zalloc(sizeof(*latest));
	bool is_conclusive = true;
	for (size_t next = 0; next < pool_count && !mirror_over(m);) {
		size_t count = 0;
		for (; next < pool_count && count < PROBES_MAX; next++)
			if (!replica_in_pool(m, &pools[next]) &&
			    (!is_routine || o->is_online(o->ctx, &pools[next])))
				probes[count++].pool_id = pools[next];
		is_conclusive &= sessions_probe(m, probes, count);
		for (const struct probe *p = probes; p < probes + count; p++) {
			if (p->err || !p->state.keepsake_bytes || !keepsake_of(m, &p->state, kept) ||
			    !o->is_own_keepsake(o->ctx, kept))
				continue;
			const struct view_replica *own = view_find(&kept->view, &p->pool_id);
			if (own && own->role == VIEW_MEMBER &&
			    !(is_routine && shares_a_member(m, &kept->view)) &&
			    kept->view.progress.mark > latest->progress.mark) {
				*latest = kept->view;
				latest_pool_id = p->pool_id;
			}
		}
	}
	uint64_t known_mark = m->marks->floor;
	for_each_replica (r, m, m->set->all)
		known_mark = u64_max(known_mark, r->marks->mark);
	if (latest->progress.mark > known_mark && !mirror_over(m))
		metastore_restore(m, "a replica's metadata copy", &latest_pool_id, latest, latest->epoch,
				  all_are_outdated(m) || all_are_earlier(m, latest) ? RESTORE_ADOPT
										    : RESTORE_DISPUTE);
	free(latest);
	free(kept);
	free(probes);
	free(pools);
	return is_conclusive;
}

/* The engine that has handed over stored its view on a replica, so it has made the search. Clients are waiting meanwhile. */
static bool predecessor_has_searched(const struct mirror *m)
{
	struct keepsake *k = mem_alloc(sizeof(*k));
	bool has_stored = false;
	for_each_replica (r, m, m->options.follows_hand_over ? m->set->in_sync & replicas_open(m) : 0)
		has_stored |= keepsake_of(m, &r->session->state, k) && k->view.epoch == given_epoch(m);
	free(k);
	return has_stored;
}

bool rollback_search_first(struct mirror *m)
{
	const struct mirror_options *o = &m->options;
	bool is_due = false;
	if (m->gate->has_served || m->rollback->has_searched_first || !o->is_online)
		return false;
	for_each_replica (r, m, m->set->all)
		is_due |= replica_is_empty(r) ||
			  (!session_is_open(r) && (!replica_is_in_sync(r) || o->may_follow_a_restore));
	if (is_due)
		m->rollback->has_searched_first = predecessor_has_searched(m) || unlisted_search(m, true);
	return is_due;
}

/* ---- offline replicas that are ahead ---- */

/* An in-sync replica stores an earlier view of the engine that made the `later` one. So no other engine has served with it since,
 * and it has no write that the later one lacks. But if a replica of the later view has been deleted, there is a still later one. */
static bool has_only_fallen_behind(const struct mirror *m, struct view *later)
{
	struct keepsake *k = mem_alloc(sizeof(*k));
	bool is_behind = false;
	for_each_replica (r, m, is_behind || m->gate->has_served ? 0 : m->set->in_sync)
		is_behind = r->session->stage == MIRROR_STALE && keepsake_of(m, &r->session->state, k) &&
			    !uuid_is_nil(&k->view.engine_id) &&
			    uuid_equal(&k->view.engine_id, &later->engine_id) &&
			    k->view.epoch < later->epoch && k->view.epoch == given_epoch(m);
	free(k);
	for_each_replica (r, m, is_behind ? m->set->all : 0) {
		const struct view_replica *e = view_find(later, &r->pool_id);
		if (e && e->role == VIEW_MEMBER)
			is_behind = (session_is_open(r) || r->session->stage == MIRROR_STALE) &&
				    r->session->state.exists;
	}
	return is_behind;
}

/* V25: a person gave up what the in-sync replicas have, and none of them has served since. */
static bool were_overruled(const struct mirror *m, const struct keepsake *later)
{
	const struct mirror_options *o = &m->options;
	struct keepsake *k = mem_alloc(sizeof(*k));
	bool are_all = o->has_overruled && !m->gate->has_served;
	for_each_replica (r, m, m->set->in_sync)
		are_all = are_all && (replica_is_empty(r) || (r->session->stage == MIRROR_STALE &&
							      keepsake_of(m, &r->session->state, k) &&
							      o->has_overruled(o->ctx, later, &k->view)));
	free(k);
	return are_all;
}

/* If it stores a later view, and the in-sync replicas have nothing that it lacks, the metastore gets that view. */
static void ahead_follow(struct mirror_replica *r, bool are_outdated)
{
	struct mirror *m = r->m;
	struct keepsake *k = mem_alloc(sizeof(*k));
	if (keepsake_of(m, &r->session->state, k) && view_is_forgotten(m, &k->view) &&
	    (k->view.progress.mark >= m->marks->claim_floor || !floor_is_mark(m->marks->claim_floor)) &&
	    (are_outdated || has_only_fallen_behind(m, &k->view) || were_overruled(m, k)))
		metastore_restore(m, "a replica's metadata copy", &r->pool_id, &k->view,
				  r->rollback->opened_epoch, RESTORE_ADOPT);
	free(k);
}

uint64_t rollback_review(struct mirror *m)
{
	struct rollback *all = m->rollback;
	if (!m->set->is_claimed || m->set->stage != SET_KNOWN || mirror_over(m))
		return UINT64_MAX;
	const bool are_outdated = all_are_outdated(m);
	for_each_replica (r, m, mirror_over(m) ? 0 : m->set->all)
		if (r->marks->is_ahead)
			ahead_follow(r, are_outdated);
	if (!are_outdated)
		return UINT64_MAX;
	if (!mirror_over(m) && mirror_now_ns(m) >= all->search_ns) {
		(void)unlisted_search(m, false);
		all->search_ns = mirror_now_ns(m) +
				 rt_backoff_ns(m->rt, SEARCH_MIN_NS, SEARCH_MAX_NS, all->searches++);
	}
	return all->search_ns;
}

/* ---- in-sync replicas that are about to be removed ---- */

/* No other engine can have taken over and served in less time. A replica that hangs under a request is removed within it. */
static bool is_recent(const struct mirror *m, uint64_t at_ns)
{
	return mirror_now_ns(m) <= at_ns + m->times.take_over_ns;
}

struct witnesses witnesses_choose(const struct mirror *m, uint32_t leaving)
{
	struct witnesses w = {0};
	for_each_replica (r, m, leaving & (m->set->in_sync | m->set->dropped_in_sync)) {
		w.has_forgotten |= replica_is_empty(r) || r->session->stage == MIRROR_STALE;
		w.to_ask |= is_recent(m, u64_max(r->session->heard_ns, r->session->witness_ns)) ? 0 : r->bit;
	}
	return w;
}

static void witness_hear(struct mirror *m, const struct probe *p)
{
	struct keepsake *k = mem_alloc(sizeof(*k));
	(void)keepsake_of(m, &p->state, k);
	if (p->state.epoch_before > m->set->view.epoch || view_is_forgotten(m, &k->view))
		metastore_restore(m, "a replica", &p->pool_id, &k->view, p->state.epoch_before,
				  RESTORE_FROM_IN_SYNC);
	free(k);
}

bool witnesses_ask(struct mirror *m, struct witnesses w)
{
	struct rollback *all = m->rollback;
	if (!m->set->is_claimed)
		return true;
	struct probe *probes = mem_alloc(VIEW_REPLICAS_MAX * sizeof(*probes));
	const uint64_t asked_ns = mirror_now_ns(m);
	size_t count = 0;
	for_each_replica (r, m, w.to_ask)
		probes[count++].pool_id = r->pool_id;
	bool is_allowed = sessions_probe(m, probes, count);
	for (const struct probe *p = probes; is_allowed && p < probes + count && !mirror_over(m); p++) {
		w.has_forgotten |= !p->err && !p->state.exists;
		if (!p->err)
			witness_hear(m, p);
	}
	free(probes);

	/* The search leaves out offline replicas, so their first open gets as long to answer. */
	for_each_replica (r, m, w.has_forgotten ? m->set->all : 0)
		is_allowed &= r->session->stage != MIRROR_NEVER || r->session->last_err ||
			      mirror_now_ns(m) >= r->session->silent_since_ns + PROBE_NS;
	if (is_allowed && w.has_forgotten && !(all->searched_ns && is_recent(m, all->searched_ns)) &&
	    !mirror_over(m)) {
		is_allowed = unlisted_search(m, false);
		all->searched_ns = is_allowed ? mirror_now_ns(m) : 0;
	}
	for_each_replica (r, m, is_allowed ? w.to_ask : 0)
		session_witness_note(r, asked_ns);
	return is_allowed && !mirror_over(m);
}
