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
 * A primary that cannot serve for its links says in its report that it is *stuck*, since it may be unable to connect to anybody (access/detours/detours.h).
 *
 * There are four referees. Large frames have 16 KiB, and a link counts as down once they are lost twice just
 * after prompt small ones. A node also probes a primary as soon as a channel from it ends. A denial is
 * repeated every 2 s, and lapses after 8 s.
 *
 * A dead daemon's volumes fail over and it is replaced as leader, although its heartbeat lasts. The read
 * lease is still waited out. No daemon counts as dead with --fail-over, after an
 * announced stop, or from a volume's fourth recent fail-over.
 *
 * What a primary does about a silent or late replica (replicated/parts/suspects.h):
 *
 *   - If no node can connect to the primary, or it can connect to none and they reach each other, it is *cut
 *     off*. It hands its volumes over after 3 s, or after --fail-over, even to a node whose probes are late.
 *     If its link drops large frames, it waits only 1 s. Its successor does not wait for its replica.
 *   - If it lacks a majority or its minimum, and cannot connect to a replica whose node may connect to it, it
 *     hands the volume to that node at once. Even if that one is cut off, it keeps the volume for the pause
 *     below, or until another node reaches enough replicas without it.
 *   - If all its probes fail or are late, and those of other nodes are not, it hands a volume over once a
 *     request has waited for 4.5 s. Some probes get through a lossy link. So if that verdict ended less
 *     than 5 s ago, it still hands over, once a request has waited for 6 s.
 *   - If another node reaches the replica, that stays in sync while no request, scrub, resync or rebuild
 *     needs it. If a hand-over may follow, a request waits up to 7 s for that, or 9 s once the primary is cut
 *     off. No removal begins once the metastore names the new primary.
 *   - If the primary reaches no node, and the metastore does not answer or has not shown its report for 1 s,
 *     it sends no removal until a request has waited for 7 s. The removal could arrive when the network is
 *     back.
 *   - If nobody has reported on the replica yet, and the primary reaches none of the two or more nodes that
 *     it probes, the replica stays in sync until a request has waited for 4.5 s, or as above if a hand-over
 *     may follow.
 *   - For a replica that was admitted while the request waited, these times count from its admission, as long
 *     as a hand-over may follow, or the primary reaches none of those nodes and nobody has reported on it.
 *   - If nobody reaches the replica, or there is no answer, the primary removes it at the usual time.
 *
 * A volume that is being written from the primary's own machine is not handed over, because that client would
 * need the storage network to follow. Without a minimum it goes on with its own replica alone, as it does in
 * a cluster of two nodes.
 *
 * A volume that has not served since returns to a node that gave it up only after 8 s, doubling each time,
 * unless it needs several replicas and its primary is now cut off. A node that is draining or in maintenance
 * takes over if no other can, and the manager does not send the volume back for 15 s.
 *
 * All of it runs on the control reactor, and only node_connect_try suspends.
 */
#ifndef OXBOW_CONTROL_PEER_REACH_H
#define OXBOW_CONTROL_PEER_REACH_H

#include "control/peer/reach_report.h"

struct fact_node;
struct node;

void reach_init(struct node *n);
void reach_free(struct node *n);
/* `review` is called when the results below may have changed, and at least every 2 s. It must not suspend. */
void reach_start(struct node *n, void (*review)(struct node *n));

/* Opens a TCP connection to a node that has an address. The kernel accepts it however busy the daemon is, so only a fault of the network, or a dead
 * daemon, gives REACH_DOWN. REACH_UNKNOWN: this node stood still meanwhile. `is_refused` may be NULL. */
enum reach_link node_connect_try(struct node *n, const struct fact_node *f, bool *is_refused);

/* This node has trouble with that one. The question stands for some seconds, and for as long as its own probes fail. */
void reach_ask(struct node *n, const struct uuid *node_id);
/* For its report, which other nodes read even if it can connect to none. */
void reach_stuck_set(struct node *n, bool is_stuck);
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
	bool was_blamed;	/* now, or a moment ago */
	uint32_t failing_count; /* of its own probes */
	bool reaches_nobody;	/* it probes several nodes, and none has answered, however late */
	bool is_in_doubt;   /* it is blamed, was so a moment ago, or has asked and has reached nobody yet */
	bool lacks_reports; /* now or a moment ago, it had no metastore, or its own report was missing there */
};
struct reach_self reach_self(const struct node *n);

#endif
