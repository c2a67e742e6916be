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
 * Only the blocks that a snapshot or the head has changed are read there. All layers advance together, so a
 * scrub's position is one offset (scrub_order.h). control/scrub starts scrubs, and stores their position and
 * result. A scrub that found lost blocks runs again when the set of in-sync replicas changes.
 *
 * Without clients and without a limit, many runs are compared at once (batch.c).
 *
 * Blocks that differ under one CRC are versions that a comparison by CRC took for equal, so no majority decides
 * them. The version that lies above a snapshot wins over one that lies in it, unless a majority is against
 * that, or the volume was ever reverted.
 *
 * Blocks that all replicas have lost do not count against a replica's being right everywhere. If none was
 * right everywhere, scrub.left is logged.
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
