/*
 * reach.h: finds out whose fault it is when one node with a heartbeat cannot reach another.
 *
 * A node that has trouble with another *asks* about it in its report (reach_report.h). The *referees*, the first few nodes by id, then probe that one and
 * report too. The node that asks also probes the referees, to learn whether it reaches anybody. Reports go through the metastore, because the storage
 * network is what is in doubt. A healthy cluster has none.
 *
 * Nobody may need to connect to a primary, so each node also tries the port of the next node by id every 2 s. Every third time it
 * sends large frames, as all other probes do: a link that drops those passes heartbeats and no data, and counts as down.
 *
 * A port that refuses connections means a dead daemon, or a firewall. The report says so, and a daemon that reads this of itself *denies* its death in
 * its own. If the port still refuses 0.8 s later, and there is no denial, the daemon counts as *dead*. That is no proof, and only ends waits that
 * safety does not need. A daemon that systemd restarts is back sooner. A node whose link drops large frames must deny its death likewise: the metastore
 * may take its heartbeat and tell it nothing, and then it cannot hand its volumes over. For the same reason, a denial lapses unless it is repeated.
 *
 * All of it runs on the control reactor, and no function suspends.
 */
#ifndef OXBOW_CONTROL_PEER_REACH_H
#define OXBOW_CONTROL_PEER_REACH_H

#include "control/peer/reach_report.h"

struct node;

void reach_init(struct node *n);
void reach_free(struct node *n);
/* `review` is called when the results below may have changed, and at least every 2 s. It must not suspend. */
void reach_start(struct node *n, void (*review)(struct node *n));

/* This node has trouble with that one. The question stands for some seconds, and for as long as its own probes fail. */
void reach_ask(struct node *n, const struct uuid *node_id);
/* A connection from this volume's primary has ended, so its node is probed at once. For replica_server_watch_primaries. */
void reach_primary_lost(void *node, const struct uuid *volume_id);
/* Has that node a heartbeat, although its daemon is dead? Never if either of the two was given --fail-over. */
bool reach_is_dead(struct node *n, const struct uuid *node_id);
/* Changes whenever the set of those nodes does; 0: it is empty. */
uint64_t reach_dead_hash(struct node *n);
/* Those of nodes with a heartbeat; without the metastore, only this node's. The pointer is valid as long as the node. */
const struct reach_reports *reach_reports(const struct node *n);
/* Does it still run, and do the reports call it cut off? Its own report tells it from a node that has just died. */
bool reach_is_cut_off(const struct node *n, const struct uuid *node_id);

/* What this node knows of its own network. */
struct reach_self {
	enum reach_verdict verdict;
	uint64_t verdict_ns;	/* for how long it has been that */
	uint32_t failing_count; /* of its own probes */
	bool reaches_nobody;	/* it probes several nodes, and none has answered, however late */
	bool is_in_doubt;   /* it is blamed, was so a moment ago, or has asked and has reached nobody yet */
	bool lacks_reports; /* now or a moment ago, it had no metastore, or its own report was missing there */
};
struct reach_self reach_self(const struct node *n);

#endif
