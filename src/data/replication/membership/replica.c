/* replica.c: a replica's own fiber. It opens the replica under the set's epoch, pings it, and opens it again for ever. */
#include "data/replication/membership/private.h"

/* V14: see trust_doubt_share. */
static void doubts_share(const struct mirror *m)
{
	const uint32_t set = m->gate->has_served ? 0 : m->set->in_sync & replicas_open(m);
	for_each_replica (r, m, set)
		for_each_replica (other, m, set)
			if (r->marks->is_known && other->marks->is_known &&
			    r->marks->whole_mark < other->marks->whole_mark &&
			    r->session->state.size_bytes == other->session->state.size_bytes)
				trust_doubt_share(r, other);
}

/* The event: every part hears of it here, the lowest first. */
static void replica_opened(struct mirror_replica *r, const struct replica_state *state, uint64_t asked_ns)
{
	struct mirror *m = r->m;
	const struct marks *marks = m->marks;
	struct trust_opening opening = {.is_first = !r->session->was_opened,
					.was_off = !r->session->was_opened ||
						   !uuid_equal(&r->session->state.boot_id, &state->boot_id),
					.has_unflushed = marks->cached_writes_flushed != marks->cached_writes,
					.recent = marks->recent.gaps ? NULL : &marks->recent.list};
	session_opened(r, state, asked_ns);
	opening.without_clients = marks_without_clients(m);
	const bool is_news = trust_opened(r, &opening);
	marks_opened(r);

	if (!state->exists)
		replica_fail(r, OXE_NOENT, "the volume is no longer in that pool");
	if (replica_is_in_sync(r) && state->exists)
		layers_size_seen(m, state->size_bytes);
	else if (
		replica_is_in_sync(
			r)) /* V9: requests wait until it has left, or, if it is the last, until its disk is back */
		mirror_gate_close(m);
	if (is_news && trust_lack_report(r)) {
		resync_restart(m);
		marks_changed(
			m); /* V11: the others are flushed, and say that they had everything after this one */
		unsettled_mark_lacking(m, r->bit);
	}
	doubts_share(m);
	changes_opened(r, is_news);
	LOG_INFO("replica.connected", "replica connected", F_VOLUME(m), F_POOL(r), F_EPOCH(m),
		 F_U64("epoch_before", state->epoch_before));
	mirror_kick(m);
}

/* An offline replica may not be in its pool yet. An active one that is not there has lost everything. */
static int open_or_create(struct mirror_replica *r, uint64_t epoch, struct replica_state *state)
{
	const struct replica_call *open = call_open(epoch, &r->m->options.engine_id, state);
	int err = session_send(r, open);
	if (err || !r->bit || state->exists || replica_is_active(r))
		return err;
	/* V22, V23: no empty replica is made where the metastore names one that is in sync. */
	if (replica_entry(r)->is_reserved || (r->m->set->dropped & r->bit))
		return OXE_NOENT;
	err = rebuild_replica_create(r);
	/* An earlier open of this engine may have arrived late, and ended the session. The next open tells that from a newer engine. */
	return err == OXE_FENCED ? OXE_CLOSED : err ?: session_send(r, open);
}

static void replica_open(struct mirror_replica *r)
{
	struct replica_state *state = mem_zalloc(sizeof(*state));
	const uint64_t asked_ns = mirror_now_ns(r->m), epoch = r->m->set->view.epoch;
	const int err = session_open_begin(r) ?: open_or_create(r, epoch, state);
	/* A removed replica's open can be overtaken by this engine's own, if its pool was added again. */
	if (err == OXE_FENCED && r->bit)
		rollback_fenced(r);
	if (!err && r->bit && rollback_check(r, state, epoch))
		replica_opened(r, state, asked_ns);
	session_open_end(r, err, state, asked_ns);
	free(state);
}

static void replica_fiber(void *arg)
{
	struct mirror_replica *r = arg;
	struct mirror *m = r->m;
	while (r->bit && !mirror_over(m)) {
		if (r->stall->until_ns)
			mirror_pause(m, UINT64_MAX);
		else if (!session_is_open(r))
			replica_open(r);
		else if (!rebuild_chore(r, resync_extents_read))
			session_ping(r);
		session_wait(r);
	}
	replica_release(r);
	group_done(&m->fibers);
}

struct mirror_replica *replica_start(struct mirror *m, const struct uuid *pool_id)
{
	struct mirror_replica *r = mem_alloc(sizeof(*r));
	*r = (struct mirror_replica){.m = m, .pool_id = *pool_id};
	session_init(r);
	r->trust = part_new(&r->parts, sizeof(*r->trust));
	r->requests = part_new(&r->parts, sizeof(*r->requests));
	marks_replica_init(r);
	r->changes = part_new(&r->parts, sizeof(*r->changes));
	rebuild_replica_init(r);
	r->io = part_new(&r->parts, sizeof(*r->io));
	scrub_replica_init(r);
	stall_replica_init(r);
	rollback_replica_init(r);
	mirror_spawn(m, "mirror-copy", replica_fiber, replica_hold(r));
	return r;
}
