/*
 * stall.h: finds the replicas that hold requests up (Progress, V12). plan/mirror_verdict.h is the judge. This part gives it
 * the evidence, samples its verdicts while anything is in flight, and acts on them.
 *
 *     fallback    another in-sync replica that is connected and has every write
 *     stalled     it was behind a fallback in enough of the samples that an overdue request has waited through. Its calls
 *                 are aborted, and it is not opened for the moment. It then leaves the set like an unreachable one
 *     suspect     a remote replica that may soon be removed. An engine cannot tell a dead replica from a fault of its own
 *                 network, so its owner asks other nodes. The engine never waits for that testimony
 *     cut off     a request has waited that long, and no in-sync replica works. Another node may serve the volume better
 *     announced   its node is about to stop. It gets no grace, and leaves while it still answers, if the plan can spare it
 *
 * Stalls. A request is overdue after --copy-timeout (at least 3 s) plus --copy-grace. Without a waiting
 * request, a call may take twelve times as long. A replica that joins may stall too, so a rebuild is put off,
 * for up to 5 s, while a request has waited for 2.5 s or more. After a stall a replica waits 1.25 s before it
 * rejoins, and after a second one 10 to 20 s, doubling to 3 minutes. From its fourth plain disconnection it
 * waits up to 16 s. A minute in sync resets both counts.
 *
 * Dead replicas. A replica is dead once its session has ended and its node has refused the next connection.
 * It gets no grace if a client's write or flush waits for it, and a majority of all replicas stays and can
 * drop it (V22). Without that majority the removal would depend on the metastore, and a firewall on the
 * primary could cost the volume its only other replica. A replica whose daemon the cluster has found dead
 * (control/peer/reach.h) needs no majority to lose its grace, also under a new primary that a client waits
 * for. A volume that is idle or only read keeps the grace, so a quick restart costs it no resync.
 *
 * Announced stops (control/record/planned_stop.h):
 *
 *   - A replica that still answers leaves at once, if a majority of the replicas and the minimum stay in
 *     sync. So after a shutdown of the whole cluster, any majority of the nodes has an in-sync replica. One
 *     of two leaves with the next request. A replica stays if its removal would need a metastore that does
 *     not answer.
 *   - A replica that has gone leaves like any unreachable one, but without a grace.
 *   - If the volume is idle, and no majority would stay in sync without the replicas whose nodes were shut
 *     down, they stay for up to 2 minutes. The whole cluster may be shutting down.
 *   - An offline replica that still answers rejoins only if the volume has too few others, and never while
 *     its daemon is stopping.
 *
 * Who is cut off. If no in-sync replica works, the primary hands the volume to a live node that has one. A
 * local and a remote replica that both hang count as busy. A primary whose own disk hangs, and that reaches
 * too few others for V22 or V23, hands over to one that it reaches. A primary without an in-sync replica of
 * its own also hands over after 6.5 s if pings are late, which tells a lossy network from busy disks. A ping
 * of 200 ms counts as late for 10 s. control/peer/reach.h says what other nodes' reports change.
 *
 * Invariants: no replica stalls without a fallback (V12). Samples are counted, not timed, so a process that was stopped for a
 * while blames nobody. A replica that keeps leaving waits longer each time before it is rebuilt.
 *
 * Only the last function suspends.
 */
#ifndef OXBOW_DATA_REPLICATION_STALL_H
#define OXBOW_DATA_REPLICATION_STALL_H

#include "data/replication/scrub/scrub.h"

struct stalls {
	uint32_t suspects, cut_off_from; /* as in mirror_status */
	uint64_t
		stop_retry_ns; /* until then announced replicas that answer stay: the metastore did not answer */
};

struct replica_stall {
	uint64_t until_ns;	     /* not 0: it is stalled, until it has left the set or until that time */
	enum mirror_trouble trouble; /* why it stalled, or left */
};

void stalls_init(struct mirror *m);
void stall_replica_init(struct mirror_replica *r);

struct replica_verdict stall_verdict(const struct mirror_replica *r);
/* No client, order, resync or scrub needs its replicas. */
bool mirror_is_idle(const struct mirror *m);
/* Has a request arrived since a replica was last announced? */
bool stalls_were_used(const struct mirror *m);
/* A replica is ready to be rebuilt. Returns 0 if it may, or else when to ask again. */
uint64_t stalls_defer_join(struct mirror *m);
/* Adds to a status that has its role. */
void stall_status(const struct mirror_replica *r, struct mirror_copy_status *out);

/* `is_planned`: it has left for a planned stop. */
void stall_role_changed(struct mirror_replica *r, bool is_planned);
/* The metastore did not answer, so announced replicas stay for now. */
void stalls_stop_put_off(struct mirror *m);
/* The next step was chosen in the knowledge of every stall so far. */
void stalls_planned(struct mirror *m);
/* That step has failed. The loop pauses, longer each time, unless a replica has stalled since. */
void step_back_off(struct mirror *m);

#endif
