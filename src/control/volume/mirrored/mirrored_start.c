/*
 * mirrored_start.c: engines start sixty-four at a time. When a node comes back it has hundreds to start: all at once, each would wait for all the others,
 * and the first would serve little sooner than the last.
 *
 *     take      a place is free                        the engine may start
 *               none is                                its keeper waits in line, and is woken when it is its turn
 *     review    the engine serves, ended, or START_NS  the place goes to the next in line. Who waits for a copy that is away is in nobody's way
 *               are over
 */
#include "control/volume/mirrored/mirrored.h"

#include "control/context/node_impl.h"

#define STARTS_MAX 64u
#define START_NS   (100 * NS_PER_MS)

/* Whose turn it is looks by itself. If it has nothing to start any more, the others look again in a second anyway (node_mirror.c, LOOK_NS). */
static void place_pass_on(struct node *n)
{
	struct mirrored *next = list_pop(&n->mirrors->start_line, struct mirrored, start_link);
	n->mirrors->starts--;
	if (next)
		mirrored_poke(next);
}

bool mirrored_start_take(struct mirrored *v)
{
	struct node *n = v->node;
	assert(!v->start_until_ns); /* the step reviews first */
	list_del(&v->start_link);
	if (n->mirrors->starts == STARTS_MAX) {
		list_add_tail(&n->mirrors->start_line, &v->start_link);
		return false;
	}
	n->mirrors->starts++;
	v->start_until_ns = rt_now_ns(n->options.rt) + START_NS;
	return true;
}

void mirrored_start_review(struct mirrored *v, bool is_over)
{
	if (!v->start_until_ns || (!is_over && rt_now_ns(v->node->options.rt) < v->start_until_ns))
		return;
	v->start_until_ns = 0;
	place_pass_on(v->node);
}

void mirrored_start_forget(struct mirrored *v)
{
	list_del(&v->start_link);
	mirrored_start_review(v, true);
}
