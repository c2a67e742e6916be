/* check.c: the invariants of the whole state. */
#include "data/replication/loop/loop.h"

static void replica_check(const struct mirror_replica *r)
{
	const struct mirror *m = r->m;
	const struct view_replica *e = replica_entry(r);
	const struct rebuild *rebuild = r->rebuild;
	assert(uuid_equal(&e->pool_id, &r->pool_id) && (r->holders > 0 || mirror_over(m)));
	assert(replica_is_in_sync(r) == (e->role == VIEW_MEMBER) &&
	       replica_is_active(r) == (e->role != VIEW_ABSENT));

	/* Its session. */
	assert(!session_is_open(r) || r->session->was_opened);					  /* V4 */
	assert(r->session->stage != MIRROR_STALE || replica_is_active(r));			  /* V14 */
	assert(!(set_inherited_drops(m) & r->bit) || !session_is_open(r) || replica_is_empty(r)); /* V22 */
	if (replica_is_in_sync(r) && session_is_open(r) && r->session->state.exists && m->gate->is_open)
		assert(!r->marks->is_known || r->marks->mark >= m->marks->floor); /* V14 */

	/* Its rebuild (V8). */
	assert((e->role == VIEW_JOINING) == (rebuild && rebuild->stage != REBUILD_ENDED));
	if (rebuild && rebuild->stage != REBUILD_COPIED)
		assert(rebuild->has_copier == (rebuild->stage != REBUILD_QUEUED));
	if (e->role == VIEW_JOINING && rebuild->defers_seal)
		assert(m->set->view.seal_count > 0 && uuid_equal(&m->set->view.seals[0], &e->join_id));
	assert(!e->is_reserved || (e->role == VIEW_ABSENT && m->set->is_below_minimum)); /* V23 */
}

void mirror_check(const struct mirror *m)
{
	const struct set *s = m->set;
	const struct marks *marks = m->marks;
	assert(s->all == (s->is_claimed ? (1u << s->view.replica_count) - 1 : 0) &&
	       !(s->in_sync & ~s->active));
	assert(!s->is_claimed ||
	       (s->in_sync && uuid_equal(&s->view.engine_id, &m->options.engine_id))); /* V3 */
	assert(!(s->dropped & s->active) && !(s->dropped_in_sync & ~s->dropped));      /* V22 */
	assert(!s->dropped ||
	       (set_is_recording(m) && copies_are_majority(s->in_sync, s->in_sync | s->dropped_in_sync)));
	if (m->gate->is_open && !mirror_over(m)) {
		assert(s->is_claimed && s->snapshots_are_known && !set_notes_are_needed(m));
		assert(m->layers->seals_are_done && !view_is_reverting(&s->view)); /* V2 */
		assert(!m->changes->must_gather);				   /* V6 */
	}
	assert(m->gate->has_served || m->gate->inside == 0);
	assert(m->gate->has_served || m->resync->stage == RESYNC_IDLE);
	assert(marks->changes_flushed <= marks->changes_marked && marks->changes_marked <= marks->changes);
	assert(marks->changes_marked == marks->changes || marks->is_marking || mirror_over(m)); /* V14 */
	assert(marks->cached_writes_flushed <= marks->cached_writes &&
	       m->trust->cache_losses_told <= m->trust->cache_losses);
	for_each_replica (r, m, s->all)
		replica_check(r);
}
