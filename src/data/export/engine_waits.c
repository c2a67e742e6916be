/* engine_waits.c: see engine_waits.h. */
#include "data/export/engine_waits.h"

#include "data/export/engine_internal.h"

#include <stdatomic.h>

#define GAP_NS NS_PER_S /* between two requests that still follow each other */

void engine_slow_call_note(struct engine *e, uint64_t begin_ns, uint64_t end_ns)
{
	bool follows = e->slow_until_ns && begin_ns <= e->slow_until_ns + GAP_NS;
	e->slow_since_ns = follows ? u64_min(e->slow_since_ns, begin_ns) : begin_ns;
	e->slow_until_ns = end_ns;
}

void engine_wait_publish(struct engine *e)
{
	uint64_t since_ns = list_empty(&e->calls) ? UINT64_MAX
						  : list_first(&e->calls, struct engine_call, link)->begin_ns;
	if (e->slow_until_ns && since_ns <= e->slow_until_ns + GAP_NS)
		since_ns = u64_min(since_ns, e->slow_since_ns);
	atomic_store_explicit(&e->waiting_since_ns, since_ns, memory_order_relaxed);
}

int engine_arrival_note_get(struct engines *set, const struct engine_target *t, enum pool_note_kind kind,
			    void *data, uint32_t *len_bytes)
{
	struct engine_pool *p;
	struct engine_arrival arrival = {.target = t, .begin_ns = rt_now_ns(set->rt)};
	assert(t->pool && !set->awaited_pool);
	list_add_tail(&set->arrivals, &arrival.link);
	set->awaited_pool = t->pool;
	int err = pool_note_get(t->pool, &t->volume_id, kind, data, len_bytes);
	set->awaited_pool = NULL;
	list_del(&arrival.link);
	list_for_each (p, &set->pools, link) {
		if (p->pool == t->pool && rt_now_ns(set->rt) >= arrival.begin_ns + ENGINE_SLOW_CALL_NS) {
			p->slow_since_ns = arrival.begin_ns;
			p->slow_until_ns = rt_now_ns(set->rt);
		}
	}
	return err;
}

void engine_arrival_continue(struct engine *e)
{
	const struct engine_pool *p;
	list_for_each (p, &e->set->pools, link)
		if (p->pool == e->target.pool && p->slow_until_ns)
			engine_slow_call_note(e, p->slow_since_ns, p->slow_until_ns);
}

uint64_t engines_waited_ns(const struct engines *set, const struct uuid *volume_id)
{
	const struct engine *e;
	const struct engine_arrival *a;
	uint64_t now_ns = rt_now_ns(set->rt), since_ns = now_ns;
	list_for_each (a, &set->arrivals, link)
		if (a->target && set->awaited_pool && a->target->pool == set->awaited_pool &&
		    uuid_equal(&a->target->volume_id, volume_id))
			since_ns = u64_min(since_ns, a->begin_ns);
	list_for_each (e, &set->open, link)
		if (uuid_equal(&e->target.volume_id, volume_id))
			since_ns = u64_min(since_ns, e->waiting_since_ns);
	return now_ns - since_ns;
}
