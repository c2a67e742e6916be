/*
 * mirror_witness.c: asks replicas outside their sessions whether a later engine had the volume (V14). mirror_rollback.c acts on the answers.
 *
 * After a restore, the store of views accepts the changes of an engine that has been deposed, and names replicas that have been deleted.
 *
 *     an in-sync replica is to be removed, and has not been heard for long    it is asked once more, after the store has confirmed this engine
 *     an in-sync replica is gone from its pool, or was rolled back            every other pool is asked for a later one
 */
#include "data/mirror/mirror_impl.h"

#define ANSWER_NS     NS_PER_S /* a reachable replica answers sooner, because it writes nothing */
#define QUESTIONS_MAX 16u
#define SEARCH_MIN_NS NS_PER_S
#define SEARCH_MAX_NS (30 * NS_PER_S)

/* ---- questions ---- */

struct answer {
	struct uuid pool_id;
	int err;
	struct replica_state state;
};

struct question {
	struct mirror *m;
	struct answer *answer;
	struct rt_group *answered;
	struct calls *calls;
	struct rt_timer deadline;
};

static bool may_abort(void *ctx)
{
	(void)ctx;
	return true;
}

static void question_abort(struct rt_timer *timer)
{
	mirror_calls_abort(container_of(timer, struct question, deadline)->calls);
}

static void question_fiber(void *arg)
{
	struct question *q = arg;
	struct mirror *m = q->m;
	struct replica *r = &q->calls->base;
	timer_init(&q->deadline, question_abort);
	timer_arm(m->rt, &q->deadline, rt_now_ns(m->rt) + ANSWER_NS);
	q->answer->err = replica_run(r, call_open(0, &(struct uuid){0}, &q->answer->state));
	timer_cancel(m->rt, &q->deadline);
	group_done(q->answered);
	r->ops->close(r); /* this can take seconds */
	free(q);
	group_done(&m->fibers);
}

/* Asks their pools at once. False: this process stood still meanwhile, so a missing answer proves nothing. */
static bool answers_get(struct mirror *m, struct answer *answers, size_t count)
{
	uint64_t began_ns = rt_now_ns(m->rt);
	struct rt_group answered;
	group_init(&answered);
	for (struct answer *a = answers; a < answers + count; a++) {
		struct replica *real =
			m->options.replica_new(m->options.ctx, &a->pool_id, &m->options.volume_id);
		a->err = OXE_NOTREADY;
		if (!real)
			continue;
		struct question *q = mem_alloc(sizeof(*q));
		*q = (struct question){.m = m,
				       .answer = a,
				       .answered = &answered,
				       .calls = mirror_calls_new(m->rt, real, NULL, may_abort, NULL)};
		group_add(&answered, 1);
		group_add(&m->fibers, 1);
		fiber_spawn(m->rt, "mirror-witness", question_fiber, q);
	}
	group_wait(&answered);
	return rt_now_ns(m->rt) - began_ns < 2 * ANSWER_NS;
}

/* ---- replicas that the view does not name ---- */

/* False: no result, for the same reason as above. */
static bool unlisted_search(struct mirror *m)
{
	const struct mirror_options *o = &m->options;
	if (!o->pools_list)
		return true;
	struct uuid *pools, latest_pool_id = {0};
	size_t pool_count = o->pools_list(o->ctx, &pools);
	struct answer *answers = mem_alloc(QUESTIONS_MAX * sizeof(*answers));
	struct keepsake *kept = mem_alloc(sizeof(*kept));
	struct view *latest = mem_zalloc(sizeof(*latest));
	bool is_conclusive = true;
	for (size_t next = 0; next < pool_count && !mirror_over(m);) {
		size_t count = 0;
		for (; next < pool_count && count < QUESTIONS_MAX; next++)
			if (!view_find(&m->view, &pools[next]))
				answers[count++].pool_id = pools[next];
		is_conclusive &= answers_get(m, answers, count);
		for (const struct answer *a = answers; a < answers + count; a++) {
			if (a->err ||
			    keepsake_decode(a->state.keepsake, a->state.keepsake_bytes, kept) != 0 ||
			    !uuid_equal(&kept->view.volume_id, &o->volume_id) ||
			    !o->is_own_keepsake(o->ctx, kept))
				continue;
			const struct view_replica *own = view_find(&kept->view, &a->pool_id);
			if (own && own->role == VIEW_MEMBER &&
			    kept->view.progress.mark > latest->progress.mark) {
				*latest = kept->view;
				latest_pool_id = a->pool_id;
			}
		}
	}
	if (latest->progress.mark && !mirror_over(m))
		mirror_rollback_unlisted(m, &latest_pool_id, latest);
	free(latest);
	free(kept);
	free(answers);
	free(pools);
	return is_conclusive;
}

uint64_t mirror_witnesses_review(struct mirror *m)
{
	if (!m->claimed || !m->view_is_known || mirror_over(m))
		return UINT64_MAX;
	bool all_are_outdated = true;
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if (m->view.replicas[i].role == VIEW_MEMBER)
			all_are_outdated &= mirror_copy_is_outdated(m->copies[i]);
	mirror_rollback_follow_ahead(m, all_are_outdated);
	if (!all_are_outdated)
		return UINT64_MAX;
	if (!mirror_over(m) && rt_now_ns(m->rt) >= m->witnesses.search_ns) {
		(void)unlisted_search(m);
		m->witnesses.search_ns = rt_now_ns(m->rt) + rt_backoff_ns(m->rt, SEARCH_MIN_NS, SEARCH_MAX_NS,
									  m->witnesses.searches++);
	}
	return m->witnesses.search_ns;
}

/* ---- in-sync replicas that are to be removed ---- */

/* No other engine can have taken over and served in less time. A replica that hangs under a client's request is removed within it. */
static bool is_recent(const struct mirror *m, uint64_t at_ns)
{
	return rt_now_ns(m->rt) <= at_ns + m->times.take_over_ns;
}

/* A fail-over and a restore that this misses must both come after it. */
bool mirror_store_confirms(struct mirror *m)
{
	uint64_t revision;
	struct view *stored = mem_alloc(sizeof(*stored));
	mirror_store_asked(m);
	int err = mirror_majority_applies(m) && !m->swap_in_doubt
			  ? mirror_majority_call(m, false, stored, &revision)
			  : m->options.views->get(m->options.views, &m->options.volume_id, stored, &revision);
	if (!err && !m->swap_in_doubt)
		mirror_store_answered(m);
	if (!err && stored->epoch >= m->view.epoch && !uuid_equal(&stored->engine_id, &m->options.engine_id))
		mirror_fenced(m, "the metastore");
	free(stored);
	return !err && !mirror_over(m);
}

bool mirror_witnesses_allow(struct mirror *m, uint32_t leaving)
{
	if (!m->claimed)
		return true;
	struct answer *answers = mem_alloc(VIEW_REPLICAS_MAX * sizeof(*answers));
	struct copy *asked[VIEW_REPLICAS_MAX];
	size_t count = 0;
	bool any_has_forgotten = false; /* whether a later view had other replicas */
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		struct copy *c = m->copies[i];
		if (!((leaving & (mirror_copies_members(m) | m->majority.dropped_members)) >> i & 1))
			continue;
		any_has_forgotten |= mirror_copy_is_empty(c) || c->session == MIRROR_STALE;
		if (is_recent(m, u64_max(c->heard_ns, c->asked_as_witness_ns)))
			continue;
		answers[count].pool_id = c->pool_id;
		asked[count++] = c;
	}
	bool is_allowed = !count || m->majority.is_recording /* whose fiber has just read it */ ||
			  mirror_store_confirms(m);
	uint64_t asked_ns = rt_now_ns(m->rt);
	is_allowed = is_allowed && answers_get(m, answers, count);
	for (size_t i = 0; is_allowed && i < count && !mirror_over(m); i++) {
		any_has_forgotten |= !answers[i].err && !answers[i].state.exists;
		if (!answers[i].err)
			mirror_rollback_witness(asked[i], &answers[i].state);
	}
	free(answers);
	/* The search leaves out offline replicas, so their first open gets as long to answer. */
	for (uint32_t i = 0; any_has_forgotten && i < m->view.replica_count; i++) {
		const struct copy *c = m->copies[i];
		is_allowed &= c->session != MIRROR_NEVER || c->last_err ||
			      rt_now_ns(m->rt) >= c->silent_since_ns + ANSWER_NS;
	}
	bool has_searched = m->witnesses.searched_ns && is_recent(m, m->witnesses.searched_ns);
	if (is_allowed && any_has_forgotten && !has_searched && !mirror_over(m)) {
		is_allowed = unlisted_search(m);
		m->witnesses.searched_ns = is_allowed ? rt_now_ns(m->rt) : 0;
	}
	for (size_t i = 0; is_allowed && i < count; i++)
		asked[i]->asked_as_witness_ns = asked_ns;
	return is_allowed && !mirror_over(m);
}

void mirror_witness_heard(struct copy *c, uint64_t asked_ns)
{
	c->asked_as_witness_ns = u64_max(c->asked_as_witness_ns, asked_ns);
}
