/*
 * mirrored_start.c: engines start sixty-four at a time. When a node comes back it has hundreds to start: all at once, each would wait for all the others,
 * and the first would serve little sooner than the last.
 *
 *     take      a place is free                        the engine may start
 *               none is                                its keeper waits in line, and is woken when it is its turn
 *     hurry     a client waits for the volume          it goes before the others, and a few more places are open to it
 *     review    the engine serves, or ended            the place goes to the next in line
 *               it waits for a replica that is away    the same after START_NS: it is in nobody's way
 *               it is only slow                        the same after SLOW_NS. More starts would make a busy node slower still, until
 *                                                      connections time out and replicas are marked failed
 */
#include "control/volume/mirrored/mirrored.h"

#include "control/context/node_impl.h"

#define STARTS_MAX   64u
#define AWAITED_MORE 16u
#define START_NS     (100 * NS_PER_MS)
#define SLOW_NS	     (2 * NS_PER_S)

/* Whose turn it is looks by itself. If it has nothing to start any more, the others look again in a second anyway (node_mirror.c, LOOK_NS). */
static void place_pass_on(struct node *n)
{
	struct mirrored *next = list_pop(&n->mirrors->awaited_line, struct mirrored, start_link);
	assert(n->mirrors->starts > 0);
	if (--n->mirrors->starts < STARTS_MAX && !next)
		next = list_pop(&n->mirrors->start_line, struct mirrored, start_link);
	if (next)
		mirrored_poke(next);
}

bool mirrored_start_take(struct mirrored *v)
{
	struct node *n = v->node;
	assert(!v->start_until_ns); /* the step reviews first */
	if (n->mirrors->starts >= STARTS_MAX + (v->is_awaited ? AWAITED_MORE : 0)) {
		if (!list_linked(&v->start_link))
			list_add_tail(v->is_awaited ? &n->mirrors->awaited_line : &n->mirrors->start_line,
				      &v->start_link);
		return false;
	}
	list_del(&v->start_link);
	v->is_awaited = false;
	n->mirrors->starts++;
	v->start_ns = rt_now_ns(n->options.rt);
	v->start_until_ns = v->start_ns + START_NS;
	return true;
}

void mirrored_start_hurry(struct node *n, const struct uuid *id)
{
	struct mirrored *v = mirrored_find(n, id);
	if (!v || v->mirror || v->is_awaited)
		return;
	v->is_awaited = true;
	list_del(&v->start_link);
	mirrored_poke(v);
}

/* The metastore has yet to answer, or replicas that are not known to be away. */
static bool is_only_slow(const struct mirrored *v)
{
	struct mirror_status s;
	mirror_status(v->mirror, &s);
	for (const struct mirror_copy_status *c = s.copies; c < s.copies + s.copy_count; c++) {
		const struct fact_pool *pool = facts_pool(&v->node->meta->facts, &c->pool_id);
		if (c->session != MIRROR_OPEN &&
		    (c->last_err || c->role == VIEW_ABSENT || !pool || !pool_is_served(v->node, pool)))
			return false;
	}
	return true;
}

void mirrored_start_review(struct mirrored *v, bool is_over)
{
	uint64_t now_ns = rt_now_ns(v->node->options.rt);
	if (!v->start_until_ns || (!is_over && now_ns < v->start_until_ns))
		return;
	if (!is_over && now_ns < v->start_ns + SLOW_NS && is_only_slow(v)) {
		v->start_until_ns = now_ns + START_NS;
		return;
	}
	v->start_until_ns = 0;
	place_pass_on(v->node);
}

void mirrored_start_forget(struct mirrored *v)
{
	list_del(&v->start_link);
	mirrored_start_review(v, true);
}
