/*
 * scrub.h: compares the in-sync replicas in the background, by hash: the head, and each snapshot. mirror.h has the calls.
 *
 *                the gate is open               all is compared, or it is stopped
 *     WAITING  ------------------->  COMPARING  -------------------------------->  REBUILDING
 *        +---------------------------------------------------------------------------^
 *
 * REBUILDING lasts until the replicas that it has failed are in sync again. The next scrub may begin before.
 *
 *     a block that differs       in the head                                 in a snapshot
 *     more than half agree       the others get it from one of these         the others are rebuilt from the lowest
 *                                                                            snapshot in which they differ
 *     one cannot read it, and    it is written again (V10). A replica that   it is repaired where it lies. Without
 *     all who can agree          cannot do that either is replaced           checksums as above, but one replica a run
 *     otherwise                  it is reported, and left                    it is reported, and left
 *
 * Internal layers are not compared by themselves, because replicas may have sealed them while they differed. What they hold
 * is seen through the layer above.
 *
 * Invariants: nothing is guessed. What differs in the head is compared again, with writes locked out, before anything is
 * written. A replica that is rebuilt loses all that it had from that layer on. So that is decided when all has been compared,
 * and only if another one was right everywhere.
 */
#ifndef OXBOW_DATA_REPLICATION_SCRUB_H
#define OXBOW_DATA_REPLICATION_SCRUB_H

#include "data/replication/resync/resync.h"

struct scrubs {
	bool is_wanted;
};

void scrubs_init(struct mirror *m);
void scrub_replica_init(struct mirror_replica *r);

#endif
