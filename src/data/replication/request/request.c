/* request.c: one call to all active replicas, or to one in-sync replica. See request.h. */
#include "data/replication/request/request.h"

#include "rt/read_loan.h"

#define SPACE_RETRY_MAX_NS (200 * NS_PER_MS)

struct requests_private {
	struct requests pub;
	uint64_t piece_ns; /* how long the last piece of a rebuild or a scrub took */
};

static struct requests_private *own(const struct mirror *m)
{
	return (struct requests_private *)m->requests;
}

void requests_init(struct mirror *m)
{
	m->requests = part_new(&m->parts, sizeof(struct requests_private));
}

/* ---- all at once ---- */

/* One replica's. */
struct share {
	struct request *q;
	struct mirror_replica *replica;
	struct rt_group *group;
	uint64_t done_ns; /* 0: it has not succeeded */
};

static void share_run(void *arg)
{
	struct share *s = arg;
	struct request *q = s->q;
	struct mirror_replica *r = s->replica;
	const uint64_t asked_ns = mirror_now_ns(r->m);
	const int err = q->send ? q->send(r, q) : session_call(r, q->call);
	if (likely(!err)) {
		q->pending &= ~r->bit;
		q->done |= r->bit;
		s->done_ns = mirror_now_ns(r->m);
		if (q->call && q->call->verb == VERB_FLUSH)
			session_witness_note(r, asked_ns);
	} else if (!call_is_lost(err)) {
		q->err = q->refused ? q->err : err;
		q->refused_by = q->refused ? q->refused_by : r->bit;
		q->pending &= ~r->bit;
		q->refused |= r->bit;
	}
	group_done(s->group);
}

void request_ask(struct mirror *m, struct request *q, uint32_t set)
{
	struct share shares[VIEW_REPLICAS_MAX];
	struct rt_group group;
	uint32_t count = 0;
	for_each_replica (r, m, set & q->pending)
		if (session_is_open(r))
			shares[count++] = (struct share){.q = q, .replica = r, .group = &group};
	assert(m->gate->inside > 0 || !m->gate->is_open); /* V2: the set stays as it is meanwhile */
	assert(!(set & q->pending & ~m->set->active));	  /* V1 */
	group_init(&group);
	group_add(&group, count);

	/* This fiber takes a remote replica, if there is one, so that its call leaves first. */
	const uint64_t begin_ns = mirror_now_ns(m);
	uint32_t mine = 0;
	while (mine + 1 < count && shares[mine].replica->session->is_local)
		mine++;
	for (uint32_t i = 0; i < count; i++)
		if (i != mine)
			fiber_spawn(m->rt, "mirror-part", share_run, &shares[i]);
	if (count > 0)
		share_run(&shares[mine]);
	group_wait(&group);
	if (!q->call || (q->call->verb != VERB_WRITE && q->call->verb != VERB_FLUSH))
		return;

	/* All got the same call at the same time, so their times can be compared. */
	uint64_t first_ns = UINT64_MAX;
	for (uint32_t i = 0; i < count; i++)
		first_ns = shares[i].done_ns ? u64_min(first_ns, shares[i].done_ns) : first_ns;
	for (uint32_t i = 0; i < count; i++)
		if (shares[i].done_ns)
			session_time_compare(shares[i].replica, shares[i].done_ns - begin_ns,
					     first_ns - begin_ns);
}

void request_once(struct mirror *m, struct request *q, uint32_t set)
{
	q->pending = set;
	request_ask(m, q, set);
}

bool request_is_done(struct mirror *m, const struct request *q, uint32_t set)
{
	for_each_replica (r, m, q->refused)
		replica_fail(r, q->err, "the replica could not apply a pending snapshot, resize or revert");
	return !q->refused && (q->done & set) == set;
}

bool request_require(struct mirror *m, struct request *q, uint32_t set)
{
	request_once(m, q, set);
	return request_is_done(m, q, set);
}

bool request_require_call(struct mirror *m, const struct replica_call *call, uint32_t set)
{
	return request_require(m, &(struct request){.call = call}, set);
}

/* ---- a full file system under a pool ---- */

bool replica_space_ask(struct mirror_replica *r, enum replica_space *out)
{
	const int err = session_call(r, call_space(out));
	if (err)
		*out = replica_pool_space(r).is_full ? REPLICA_POOL_FULL : REPLICA_HAS_SPACE;
	return !call_is_lost(err);
}

bool replicas_can_spare_one(const struct mirror *m, uint32_t staying)
{
	staying &= m->set->in_sync & replicas_open(m) & ~replicas_failed(m);
	return copies_size(staying) >= u64_max(2, m->set->policy.min_in_sync);
}

/* The request waits until the replica is offline, or asks it again. */
static void refusal_withdraw(struct request *q, uint32_t bit)
{
	q->refused &= ~bit;
	q->refused_by = q->refused & -q->refused;
	q->pending |= bit;
	q->lacks_space |= bit;
	if (!q->refused)
		q->err = 0;
}

/* A full file system is one node's fault, such as a log that grew, and the other pools are not about to fill up
 * too. So that replica fails, if two others have space. */
static void full_file_systems_fail(struct mirror *m, struct request *q)
{
	uint32_t staying = q->done & m->set->in_sync;
	enum replica_space space;
	if (!replicas_can_spare_one(m, staying))
		return;
	for_each_replica (r, m, q->refused) {
		if (r->trust->failed || !replica_space_ask(r, &space))
			refusal_withdraw(q, r->bit);
		else if (space != REPLICA_FILE_SYSTEM_FULL)
			return;
	}
	for_each_replica (r, m, q->refused ? staying : 0)
		if (!replica_space_ask(r, &space) || space != REPLICA_HAS_SPACE)
			staying &= ~r->bit;
	/* Another request may have failed one of those meanwhile. */
	for_each_replica (r, m, replicas_can_spare_one(m, staying) ? q->refused : 0) {
		if (!replica_fail(r, OXE_NOSPC, "the file system that holds the replica's pool is full"))
			continue;
		((struct replica_requests *)r->requests)->file_system_full_ns = mirror_now_ns(m);
		refusal_withdraw(q, r->bit);
	}
}

/* ---- until all have it ---- */

static bool can_go_on(const struct mirror *m, const struct request *q)
{
	return mirror_over(m) || (q->pending & (~m->set->active | (replicas_open(m) & ~replicas_failed(m))));
}

int request_enter(struct mirror *m, struct request *q)
{
	if (likely(!q->has_begun))
		return mirror_gate_enter(m);
	if (!q->is_unfinished) {
		q->is_unfinished = true;
		own(m)->pub.unfinished++;
		for_each_replica (r, m, q->pending)
			if (r->session->is_refused) /* a dead replica now loses its grace */
				mirror_kick(m);
	}
	if (q->lacks_space & q->pending)
		mirror_rest(m, mirror_now_ns(m) + rt_backoff_ns(m->rt, SPACE_RETRY_MAX_NS / 16,
								SPACE_RETRY_MAX_NS, q->space_tries++));
	while (!can_go_on(m, q))
		mirror_pause(m, UINT64_MAX);
	return mirror_gate_enter(m);
}

void request_round_begin(struct mirror *m, struct request *q)
{
	if (!q->has_begun || q->salvages != m->set->salvages) { /* nothing was done where it counts now */
		q->pending = m->set->active;
		q->done = q->refused = 0;
		q->err = 0;
		q->salvages = m->set->salvages;
		q->generation = m->trust->generation;
	}
	q->has_begun = true;
	q->pending &= m->set->active;
}

void request_judge(struct mirror *m, struct request *q)
{
	const bool is_callers_mistake =
		q->err == OXE_RANGE || q->err == OXE_ALIGN || q->err == OXE_BUSY || q->err == OXE_INVAL;
	if (unlikely(q->err) && (q->done & m->set->active) && !is_callers_mistake) {
		for_each_replica (r, m, q->refused & ~(q->err == OXE_NOSPC ? m->set->in_sync : 0)) {
			if (!replica_fail(r, q->err, "the replica failed a request that the others accepted"))
				continue;
			q->refused &= ~r->bit;
			q->pending |= r->bit;
		}
		q->err = q->refused ? q->err : 0;
	}
	if (unlikely(q->err == OXE_NOSPC))
		full_file_systems_fail(m, q);
	q->lacks_space &= q->pending;
}

/* V3: a replica that has done it and then lost power does it again. It may be the only one that had. */
void request_round_end(struct mirror *m, struct request *q)
{
	if (likely(q->generation == m->trust->generation))
		return;
	q->generation = m->trust->generation;
	for_each_replica (r, m, q->done) {
		if (!replica_may_lack(r))
			continue;
		q->done &= ~r->bit;
		q->pending |= r->bit;
	}
}

int request_end(struct mirror *m, struct request *q, int err)
{
	assert(err || q->err || !(m->set->active & ~q->done)); /* V1 */
	if (err && q->lacks_space && !q->refused) { /* the replicas differ, and the caller has to know */
		q->refused = q->lacks_space;
		q->refused_by = q->refused & -q->refused;
	}
	if (q->is_unfinished) {
		assert(m->requests->unfinished > 0);
		own(m)->pub.unfinished--;
		mirror_kick(m);
	}
	return err ?: q->err;
}

int request_run(struct mirror *m, struct request *q)
{
	int err = 0;
	while (request_goes_on(q, err) && !(err = request_enter(m, q))) {
		err = q->prepare ? q->prepare(m, q) : 0;
		if (!err) {
			request_round_begin(m, q);
			request_ask(m, q, q->pending);
			request_judge(m, q);
			request_round_end(m, q);
		}
		mirror_gate_leave(m);
	}
	return request_end(m, q, err);
}

int request_flush(struct mirror *m)
{
	return request_run(m, &(struct request){.call = call_flush()});
}

/* ---- one in-sync replica ---- */

/* A remote read costs three times the CPU time. So a read leaves only if the local disk is the limit, and another replica promises half
 * the wait. That one must be beyond all doubt, although an in-sync replica that may lack writes is equal where it is read (V3, V6). */
static struct mirror_replica *replica_for_client(const struct mirror *m, const struct reading *reading)
{
	struct mirror_replica *best = replica_to_read(m, reading->could_not, true);
	if (!best || !best->session->is_local || likely(!session_limits_reads(best)) ||
	    reading->call->verb != VERB_READ)
		return best;
	uint64_t least_ns = session_read_wait_ns(best, reading->call) / 2;
	for_each_replica (r, m, m->set->in_sync & ~reading->could_not) {
		if (r->session->is_local || !session_is_open(r) || replica_may_lack(r) || r->trust->failed ||
		    replica_is_stopping(r))
			continue;
		const uint64_t wait_ns = session_read_wait_ns(r, reading->call);
		if (wait_ns < least_ns) {
			least_ns = wait_ns;
			best = r;
		}
	}
	return best;
}

void reading_try(struct mirror *m, struct reading *reading)
{
	struct mirror_replica *r;
	assert(m->gate->inside > 0);
	while (!m->gate->is_fenced && lease_lasts(m) && (r = replica_for_client(m, reading))) {
		if (unlikely(rt_read_loan_is_spoiled(m->rt, reading->call->out))) {
			reading->err = OXE_CANCELLED; /* its owner reads again, into another buffer */
			reading->is_done = true;
			return;
		}
		/* What is read before the lease ends was the newest then. */
		const int err = session_read(r, reading->call);
		if (err && call_is_lost(err))
			continue;
		reading->err = err;
		reading->is_done = !is_unreadable(err);
		if (reading->is_done)
			return;
		reading->could_not |= r->bit;
	}
	reading->is_done = reading->could_not && !(m->set->in_sync & ~reading->could_not);
}

bool block_may_be_read_yet(struct mirror_replica *r, const struct uuid *layer_id, uint64_t offset_bytes,
			   uint64_t len_bytes, int err)
{
	struct vol_extent extent = {0};
	size_t count = 0;
	if (err != OXE_IO)
		return false;
	err = session_call(r,
			   call_layer_extents(layer_id, NULL, offset_bytes, len_bytes, &extent, 1, &count));
	return err || count == 0 || !(extent.flags & VOL_EXTENT_LOST);
}

int replica_layers(struct mirror_replica *r, struct replica_layer **layers, size_t *count,
		   size_t *filled_count)
{
	*layers = mem_alloc(REPLICA_LAYERS_MAX * sizeof(**layers));
	*count = 0;
	return session_call(r, call_layers(*layers, REPLICA_LAYERS_MAX, count, filled_count));
}

/* ---- the pace of background work ---- */

uint64_t piece_bytes(const struct mirror *m, enum pacer_work work, uint64_t offset_bytes, uint64_t end_bytes)
{
	const uint64_t bytes = u64_min(WINDOW_BYTES - offset_bytes % WINDOW_BYTES, end_bytes - offset_bytes);
	/* On a slow disk or link, small pieces would not reach the pacer's floor. */
	const bool is_slow = own(m)->piece_ns > PACER_PIECE_BYTES * NS_PER_S / PACER_FLOOR_BYTES_PER_S;
	return is_slow || pacer_allows_full_speed(work) ? bytes : pacer_piece_bytes(bytes);
}

void piece_timed(struct mirror *m, uint64_t began_ns)
{
	own(m)->piece_ns = mirror_now_ns(m) - began_ns;
}
