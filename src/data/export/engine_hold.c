/* engine_hold.c: see engine_hold.h. */
#include "data/export/engine_hold.h"

#include "data/export/engine_internal.h"

#define LONG_HOLD_NS NS_PER_S /* the mirror's own waits leave time for a shorter one */

struct engine_hold {
	struct list link;
	struct engines *set;
	struct rt *rt; /* of its volume */
	struct uuid volume_id;
	const struct pool *pool; /* of a local volume; only compared */
	uint64_t number;	 /* in the order of starting; 0: not started */
	uint64_t until_ns;
	bool is_broken;
	struct waitq ended;
};

int engine_hold_new(struct engines *set, const struct uuid *volume_id, uint64_t deadline_ns,
		    struct engine_hold **out)
{
	struct engine_target target;
	int err = engine_resolve_volume(set, volume_id, &target);
	/* Until a mirror serves, its predecessor on another node may still accept writes (V3). */
	if (!err && target.mirror) {
		target.mirror->users++;
		err = mirror_wait(target.mirror->mirror, deadline_ns);
		target.mirror->users--;
	}
	if (err)
		return err;
	struct engine_hold *h = mem_zalloc(sizeof(*h));
	*h = (struct engine_hold){.set = set,
				  .rt = engine_target_reactor(&target),
				  .volume_id = *volume_id,
				  .pool = target.pool};
	waitq_init(&h->ended);
	RT_CLAIM(h->rt);
	list_add_tail(&set->holds[rt_index(h->rt)], &h->link);
	*out = h;
	return 0;
}

void engine_hold_start(struct engine_hold *h)
{
	RT_CLAIM(h->rt);
	assert(h->number == 0);
	h->number = ++h->set->holds_started;
	h->until_ns = rt_now_ns(h->set->rt) + ENGINE_HOLD_NS;
}

bool engine_hold_is_intact(const struct engine_hold *h)
{
	RT_CLAIM(h->rt);
	return h->number && !h->is_broken;
}

void engine_hold_end(struct engine_hold *h)
{
	RT_CLAIM(h->rt);
	h->is_broken = true;
	waitq_wake_all(&h->ended);
}

void engine_hold_free(struct engine_hold *h)
{
	if (!h)
		return;
	RT_CLAIM(h->rt);
	engine_hold_end(h);
	list_del(&h->link);
	free(h);
}

void engine_holds_break(struct engines *set, const struct pool *pool, const struct uuid *volume_id)
{
	struct engine_hold *h;
	for (unsigned i = 0; i < rt_reactor_count(set->rt); i++)
		list_for_each (h, &set->holds[i], link)
			if (pool ? h->pool == pool : uuid_equal(&h->volume_id, volume_id))
				engine_hold_end(h);
}

static bool stops(const struct engine_hold *h, const struct engine *e, uint64_t latest)
{
	return uuid_equal(&h->volume_id, &e->target.volume_id) && engine_hold_is_intact(h) &&
	       h->number <= latest;
}

void engine_holds_pass(struct engine *e)
{
	struct engines *set = e->set;
	struct engine_hold *h;
	uint64_t latest = set->holds_started;
	const uint64_t began_ns = rt_now_ns(set->rt);
	for (;;) {
		struct engine_hold *last = NULL;
		list_for_each (h, &set->holds[rt_index(e->rt)], link)
			if (stops(h, e, latest) && (!last || h->until_ns > last->until_ns))
				last = h;
		if (!last || last->until_ns <= rt_now_ns(set->rt))
			break;
		waitq_wait_until(&last->ended, last->until_ns);
	}
	if (e->target.mirror && rt_now_ns(set->rt) >= began_ns + LONG_HOLD_NS)
		mirror_client_waited(e->target.mirror->mirror, began_ns);
	list_for_each (h, &set->holds[rt_index(e->rt)], link)
		if (stops(h, e, latest))
			h->is_broken = true;
}
