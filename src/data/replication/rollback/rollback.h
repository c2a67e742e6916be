/*
 * rollback.h: notices a replica, or the metastore, that went back in time (V14). marks/ writes the evidence.
 *
 *     seen when a replica is opened                                   means                   then
 *     it is active, and its mark is below a floor or what it took     it went back            it is stale: removed and compared
 *                                                                                             whole, or waited for
 *     an in-sync replica's floor is above another's mark              that one went back      the same
 *     it is offline, and its mark is below that at which it left      it went back            it is compared whole when it joins
 *     it is offline, and its floor is above that mark                 all others went back    all are stale, until a salvage
 *     its mark is above all that this serving engine gave out         the engine went back    the engine ends
 *     it stores a later set, or refuses the epoch, and the            the metastore went      the metastore gets that set and
 *     metastore knows of no newer engine                              back                    epoch, and the engine ends
 *     it stores other replicas or another revert, of an epoch that    the same                the same
 *     only claims used
 *     it is offline and stores a later set, while every in-sync one   the same                the same
 *     is deleted or below the recorded floor, or has not served since
 *     it is offline and stores a salvage, and every in-sync one       the same                the same
 *     still stores the set that was given up (V25)
 *     the set does not name it, and it is later than an in-sync       either side may be      it is listed as offline, and all
 *     replica that is not provably old                                right                   others are stale
 *
 * After such a repair, the next engine waits for every in-sync replica.
 *
 * A restored metastore accepts the changes of an engine that was deposed, and names replicas that were deleted. So replicas are
 * also asked outside their sessions, as *witnesses*: one that is about to be removed and has not been heard for long, and every
 * other pool once an in-sync replica is gone from its own, or stale.
 *
 * A replica that a new engine cannot hear may have been salvaged, and replaced since (V25). So the pools that are online are
 * asked before the first change. An ordinary fail-over is spared that: only in-sync replicas are silent, and the node has
 * followed the metastore for long. So is a hand-over by a primary that has served.
 *
 * A replica that is about to be removed is asked once more if it has not been heard for 6 s, after the
 * primary has read the set. A replica that the set does not name gives the metastore its set if every in-sync
 * replica is deleted or below the recorded floor, or if every one that is left still stores an earlier set of
 * the same engine. Otherwise a person chooses.
 *
 * After a metastore restore, a running primary writes its set again, even if the restored record names
 * another primary. A new primary knows a forgotten set by its epoch. Primaries that end before they reach a
 * replica use those epochs up, so the record also says since which epoch its in-sync replicas are the same.
 *
 * An offline replica that stores a forgotten set is *ahead* of the others, unless that set provably never
 * served: it is the only forgotten one, another of its replicas never stored it, and the offline replica has
 * no higher mark. Its set is taken if an in-sync replica still stores the restored set, and one engine made
 * both sets, because then no other engine has served with that replica in sync. Its replicas that the
 * restored set lists must answer first, because a deleted one proves a still later set.
 *
 * docs/recovery.md lists the rollbacks that cannot be detected. A local volume has no other replica as a
 * witness, so its node's data directory saves each pool's checkpoint number, at most once a minute.
 *
 * Invariants: a stale replica is never read. An open in-sync replica's mark is not below the floor. Only an engine that is over
 * repairs the metastore.
 *
 * Everything may suspend, unless it says otherwise.
 */
#ifndef OXBOW_DATA_REPLICATION_ROLLBACK_H
#define OXBOW_DATA_REPLICATION_ROLLBACK_H

#include "data/replication/changes/changes.h"

/* None of these suspends. The last: it is judged again after a salvage. */
void rollback_init(struct mirror *m);
void rollback_replica_init(struct mirror_replica *r);
void rollback_salvaged(struct mirror_replica *r);

/* It has answered an open under that epoch. False: it is not to be used, because it is stale or the engine is over. */
bool rollback_check(struct mirror_replica *r, const struct replica_state *state, uint64_t epoch);
/* It has refused an open with OXE_FENCED, and the engine is over. */
void rollback_fenced(struct mirror_replica *r);

/* For a swap in which replicas leave the set. */
struct witnesses {
	uint32_t to_ask;    /* not heard for so long that another engine may have served */
	bool has_forgotten; /* one cannot say whether a later set had other replicas */
};

/* Does not suspend. */
struct witnesses witnesses_choose(const struct mirror *m, uint32_t leaving);
/* Just before that swap. If there is anybody to ask, the metastore must have confirmed this engine first. False: the swap must
 * not be made now. */
bool witnesses_ask(struct mirror *m, struct witnesses w);
/* Before a step that changes a replica, or opens the gate. True: it has asked other pools, so the step must be chosen again. */
bool rollback_search_first(struct mirror *m);
/* Before each step of the loop. Returns when to call it again at the latest. */
uint64_t rollback_review(struct mirror *m);

#endif
