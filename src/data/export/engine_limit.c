/* engine_limit.c: the sums of a volume's limits, and who waits for them. See engine_limit.h. */
#include "data/export/engine_internal.h"

#define STEP_NS	      (200 * NS_PER_US) /* timers are not set closer: what became due meanwhile passes together */
#define LEN_MAX_BYTES (4 * GiB)		/* of one request, in these sums */

/* ---- the sums ------------------------------------------------------------------------------------------------------------ */

static uint64_t bucket_take(struct limit_bucket *b, uint64_t per_s, uint64_t saved_ns, uint64_t amount,
			    uint64_t now_ns)
{
	if (!per_s)
		return 0;
	uint64_t sum = amount * NS_PER_S + b->rest, taken_ns = sum / per_s;
	b->rest = sum % per_s;
	b->due_ns = u64_max(b->due_ns, now_ns > saved_ns ? now_ns - saved_ns : 0) + taken_ns;
	b->due_ns = u64_min(b->due_ns, now_ns + LIMIT_HOLD_MAX_NS);
	return taken_ns;
}

uint64_t limit_due_ns(const struct limit_state *s, enum engine_way way)
{
	uint64_t both_ns = u64_max(s->requests[ENGINE_BOTH].due_ns, s->bytes[ENGINE_BOTH].due_ns);
	uint64_t way_ns = u64_max(s->requests[way].due_ns, s->bytes[way].due_ns);
	return u64_max(both_ns, way_ns);
}

uint64_t limit_take(struct limit_state *s, enum engine_way way, uint64_t len_bytes, uint64_t now_ns)
{
	const struct engine_limits *l = &s->limits;
	uint64_t saved_ns = u64_max(l->burst_ms * NS_PER_MS, LIMIT_SAVED_MIN_NS), most_ns = 0;
	const enum engine_way ways[] = {ENGINE_BOTH, way};
	len_bytes = u64_min(len_bytes, LEN_MAX_BYTES);
	for (unsigned i = 0; i < ARRAY_COUNT(ways); i++) {
		enum engine_way w = ways[i];
		uint64_t requests_ns = bucket_take(&s->requests[w], l->iops[w], saved_ns, 1, now_ns);
		uint64_t bytes_ns = bucket_take(&s->bytes[w], l->bytes_per_s[w], saved_ns, len_bytes, now_ns);
		most_ns = u64_max(most_ns, u64_max(requests_ns, bytes_ns));
	}
	return most_ns;
}

bool engine_limits_any(const struct engine_limits *l)
{
	uint64_t any = 0;
	for (unsigned w = 0; w < ENGINE_WAYS; w++)
		any |= l->iops[w] | l->bytes_per_s[w];
	return any != 0;
}

/* ---- waiting ------------------------------------------------------------------------------------------------------------- */

struct engine_limit {
	struct list link;
	struct rt *rt;
	struct engine_target target;
	struct limit_state state;
	struct list flows; /* in which somebody waits */
	uint64_t had_ns;   /* by the flow served last, before that */
	struct rt_timer timer;
};

struct waiter {
	struct list link;
	uint64_t len_bytes, give_up_ns; /* it passes then, whatever is owed */
	struct fiber *fiber;		/* once it is parked */
	bool passes;
};

static struct waiter *first_of(const struct limit_flow *flow)
{
	return list_first(&flow->waiters, struct waiter, link);
}

static uint64_t flow_due_ns(const struct engine_limit *l, const struct limit_flow *flow)
{
	return u64_min(limit_due_ns(&l->state, flow->way), first_of(flow)->give_up_ns);
}

/* Of those that may pass now, the one that has had least. */
static struct limit_flow *flow_next(const struct engine_limit *l, uint64_t now_ns)
{
	struct limit_flow *flow, *best = NULL;
	list_for_each (flow, &l->flows, link) {
		if (flow_due_ns(l, flow) <= now_ns && (!best || flow->had_ns < best->had_ns))
			best = flow;
	}
	return best;
}

static void flow_serve(struct engine_limit *l, struct limit_flow *flow, uint64_t now_ns)
{
	struct waiter *w = first_of(flow);
	l->had_ns = flow->had_ns;
	flow->had_ns += limit_take(&l->state, flow->way, w->len_bytes, now_ns);
	list_del(&w->link);
	if (list_empty(&flow->waiters))
		list_del(&flow->link);
	w->passes = true;
	if (w->fiber)
		fiber_ready(w->fiber);
}

/* Whoever may passes, and the timer is set for the next. Does not suspend. */
static void limit_run(struct engine_limit *l)
{
	uint64_t now_ns = rt_now_ns(l->rt), next_ns = UINT64_MAX;
	struct limit_flow *flow;
	while ((flow = flow_next(l, now_ns)))
		flow_serve(l, flow, now_ns);
	list_for_each (flow, &l->flows, link)
		next_ns = u64_min(next_ns, flow_due_ns(l, flow));
	if (next_ns == UINT64_MAX)
		timer_cancel(l->rt, &l->timer);
	else
		timer_arm(l->rt, &l->timer, u64_max(next_ns, now_ns + STEP_NS));
}

static void on_timer(struct rt_timer *timer)
{
	limit_run(container_of(timer, struct engine_limit, timer));
}

void engine_limit_flow_init(struct limit_flow *flow, enum engine_way way)
{
	list_init(&flow->waiters);
	flow->way = way;
}

static void flow_join(struct engine_limit *l, struct limit_flow *flow, struct waiter *w)
{
	if (list_empty(&flow->waiters)) {
		list_add_tail(&l->flows, &flow->link);
		flow->had_ns = u64_max(flow->had_ns, l->had_ns); /* nobody saves up turns */
	}
	list_add_tail(&flow->waiters, &w->link);
}

/* Who has not to wait joins for a moment all the same, so that the turns are kept. The limit may be gone when it returns. */
void engine_limit_wait(struct engine *e, struct limit_flow *flow, uint64_t len_bytes)
{
	uint64_t since_ns = rt_now_ns(e->rt);
	struct waiter w = {.len_bytes = len_bytes, .give_up_ns = since_ns + LIMIT_HOLD_MAX_NS};
	flow_join(e->limit, flow, &w);
	limit_run(e->limit);
	if (w.passes)
		return;
	w.fiber = fiber_current();
	e->stats->held++;
	fiber_park();
	e->stats->held--;
	hist_add(&e->stats->held_ns, rt_now_ns(e->rt) - since_ns);
}

/* ---- which there are ----------------------------------------------------------------------------------------------------- */

static bool is_of(const struct engine_limit *l, const struct engine_target *t)
{
	return l->target.pool == t->pool && l->target.mirror == t->mirror &&
	       uuid_equal(&l->target.volume_id, &t->volume_id);
}

struct engine_limit *engine_limit_find(const struct engines *set, const struct engine_target *target)
{
	struct engine_limit *l;
	list_for_each (l, &set->limits, link)
		if (is_of(l, target))
			return l;
	return NULL;
}

/* All who have the volume, or a snapshot of it, open get what is set for it now. */
static void limit_hand_out(struct engines *set)
{
	struct engine *e;
	list_for_each (e, &set->open, link) {
		struct engine_limit *l = engine_limit_find(set, &e->target);
		if (l != e->limit) {
			RT_CLAIM(e->rt);
			e->limit = l;
		}
	}
}

static void limit_free(struct engine_limit *l)
{
	RT_CLAIM(l->rt);
	assert(list_empty(&l->flows));
	timer_cancel(l->rt, &l->timer);
	list_del(&l->link);
	free(l);
}

/* Those of volumes that were deleted, which nobody has open. */
static void forget_the_gone(struct engines *set)
{
	struct engine_limit *l, *tmp;
	if (set->is_adopting) /* a volume that becomes replicated seems gone for a moment */
		return;
	list_for_each_safe (l, tmp, &set->limits, link) {
		if (engine_target_exists(&l->target) || engines_is_open(set, &l->target.id))
			continue;
		RT_CLAIM(l->rt);
		if (list_empty(&l->flows))
			limit_free(l);
	}
}

static struct engine_limit *limit_new(struct engines *set, const struct engine_target *target)
{
	forget_the_gone(set);
	struct engine_limit *l = mem_zalloc(sizeof(*l));
	l->rt = engine_target_reactor(target);
	l->target = *target;
	list_init(&l->flows);
	timer_init(&l->timer, on_timer);
	list_add_tail(&set->limits, &l->link);
	limit_hand_out(set);
	return l;
}

/* What was owed or saved up under other limits is forgotten. */
int engines_limit_set(struct engines *set, const struct uuid *volume_id, const struct engine_limits *limits)
{
	struct engine_target target;
	int err = engine_resolve_volume(set, volume_id, &target);
	if (err)
		return err;
	struct engine_limit *l = engine_limit_find(set, &target);
	if (!l && !engine_limits_any(limits))
		return 0;
	if (!l)
		l = limit_new(set, &target);
	RT_CLAIM(l->rt);
	l->state = (struct limit_state){.limits = *limits};
	limit_run(l);
	if (!engine_limits_any(limits)) {
		limit_free(l);
		limit_hand_out(set);
	}
	return 0;
}

void engines_limit_get(const struct engines *set, const struct uuid *volume_id, struct engine_limits *out)
{
	const struct engine_limit *l;
	*out = (struct engine_limits){0};
	list_for_each (l, &set->limits, link)
		if (uuid_equal(&l->target.volume_id, volume_id))
			*out = l->state.limits;
}

void engine_limits_forget(struct engines *set, const struct pool *pool, const struct engine_mirror *mirror)
{
	struct engine_limit *l, *tmp;
	list_for_each_safe (l, tmp, &set->limits, link)
		if (l->target.pool == pool && l->target.mirror == mirror)
			limit_free(l);
}

void engine_limits_adopt(struct engines *set, const struct pool *pool, struct engine_mirror *m)
{
	struct engine_limit *l;
	list_for_each (l, &set->limits, link)
		engine_target_adopt(&l->target, pool, m);
}

void engine_limits_free(struct engines *set)
{
	while (!list_empty(&set->limits))
		limit_free(list_first(&set->limits, struct engine_limit, link));
}
