/*
 * group_round.c: one step of a group snapshot, sent to all its nodes at once.
 *
 * An order for this node can wait for a disk without limit, so each runs in a fiber that may outlive the round.
 */
#include "control/group/group_impl.h"

#include "data/export/engine_hold.h"

#include <stdio.h>

static const uint64_t step_timeouts_ns[GROUP_STEPS] = {
	[GROUP_PREPARE] = 15 * NS_PER_S,  [GROUP_HOLD] = ENGINE_HOLD_NS,   [GROUP_SEAL] = 15 * NS_PER_S,
	[GROUP_RELEASE] = ENGINE_HOLD_NS, [GROUP_DISCARD] = 15 * NS_PER_S,
};

struct round {
	struct groups *groups;
	uint32_t count, pending;
	bool is_awaited;
	struct waitq answered;
	int err; /* the first */
	struct node_why why;
	struct delivery {
		struct round *round;
		struct uuid node_id;
		struct group_order order;
		bool is_answered;
	} deliveries[GROUP_MEMBERS_MAX];
};

static void delivery_main(void *arg)
{
	struct delivery *d = arg;
	struct round *r = d->round;
	struct groups *gs = r->groups;
	struct node_why why = {0};
	int err = uuid_equal(&d->node_id, node_id(gs->node))
			  ? group_order_run(gs, &d->order, &why)
			  : gs->transport.send(gs->transport.ctx, &d->node_id, &d->order,
					       step_timeouts_ns[d->order.step], &why);
	d->is_answered = true;
	if (err && !r->err) {
		r->err = err;
		r->why = why;
		r->why.elsewhere_id = (struct uuid){0}; /* the request as a whole is not for another node */
	}
	waitq_wake_all(&r->answered);
	if (--r->pending == 0 && !r->is_awaited)
		free(r);
}

static bool has_node(const struct round *r, const struct uuid *id)
{
	for (uint32_t i = 0; i < r->count; i++)
		if (uuid_equal(&r->deliveries[i].node_id, id))
			return true;
	return false;
}

int group_round(struct groups *gs, const struct fact_group *g, enum group_step step, struct node_why *why)
{
	struct rt *rt = node_rt(gs->node);
	struct round *r = mem_zalloc(sizeof(*r));
	r->groups = gs;
	r->is_awaited = true;
	waitq_init(&r->answered);
	for (uint32_t i = 0; i < g->count; i++) {
		struct delivery d = {r, g->members[i].node_id, {.step = step, .attempt = g->attempt}, false};
		memcpy(d.order.name, g->name, sizeof(d.order.name));
		if (step == GROUP_SEAL && point_snapshot_name_is(g->name))
			point_snapshot_name(point_wall_ms(g->created_wall_ns), d.order.name);
		if (step == GROUP_DISCARD)
			d.order.volume_id = g->members[i].volume_id;
		if (step == GROUP_DISCARD ? group_member_node(gs->node, &g->members[i], &d.node_id)
					  : !has_node(r, &d.node_id))
			r->deliveries[r->count++] = d;
	}
	r->pending = r->count;
	for (uint32_t i = 0; i < r->count; i++)
		fiber_spawn_big(rt, "group-order", delivery_main, &r->deliveries[i]);

	/* Other nodes hold writes until they hear of a failed hold, so that does not wait for the rest. */
	uint64_t deadline_ns = rt_now_ns(rt) + step_timeouts_ns[step];
	while (r->pending && !(r->err && step == GROUP_HOLD) && waitq_wait_until(&r->answered, deadline_ns))
		continue;
	int err = r->err;
	if (err)
		*why = r->why;
	for (uint32_t i = 0; !err && i < r->count; i++) {
		char node[NODE_NAME_SIZE];
		if (r->deliveries[i].is_answered)
			continue;
		err = why_set(why, OXE_NOTREADY, "node %s did not finish the \"%s\" step within %llu s",
			      node_call(gs->node, &r->deliveries[i].node_id, node), group_step_name(step),
			      (unsigned long long)(step_timeouts_ns[step] / NS_PER_S));
		why_hint(why, "check 'oxbow status', then try again");
	}
	r->is_awaited = false;
	if (!r->pending)
		free(r);
	return err;
}
