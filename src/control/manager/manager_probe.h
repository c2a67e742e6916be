/*
 * manager_probe.h: a second opinion on nodes whose heartbeat has ended. The leader connects to each of them, and so does
 * each node that could take over one of their volumes.
 *
 * A heartbeat also ends when the node or the metastore is merely busy. Such a node still answers, and keeps its volumes for the whole fail-over time.
 *
 * A machine may take etcd's leader with it. Heartbeats then start anew after the election, and end seconds later than usual. So when the metastore
 * answers again after a delay, the primaries are probed at once, and the result is there when a heartbeat ends. Not before: if the whole network
 * was down, every probe of that time has failed.
 */
#ifndef OXBOW_CONTROL_MANAGER_MANAGER_PROBE_H
#define OXBOW_CONTROL_MANAGER_MANAGER_PROBE_H

#include "control/manager/manager_plan.h"
#include "rt/rt.h"

struct node;

struct probes {
	struct node *node;
	struct list running; /* at most one for each node */
	struct rt_group *fibers;
};

/* Each probe is counted in `fibers`, and ends when its node is back, or nobody wants its result. */
void probes_init(struct probes *p, struct node *n, struct rt_group *fibers);
/* Starts the fiber that probes after the metastore was late. It is counted in `fibers`, and ends when the node stops. */
void probes_start(struct probes *p);
/* The latest result for a node without a heartbeat. The leader, or a node that `could_take_over`, starts probing it. Does not suspend. */
enum probe_result probes_result(struct probes *p, const struct uuid *node_id, bool could_take_over);

#endif
