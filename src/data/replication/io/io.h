/*
 * io.h: what clients ask for: reads, writes, zeroes, trims and flushes. mirror.h has those calls.
 *
 *     a write    pins its regions, locks its blocks and has them made equal, waits for the bitmap if there is one,
 *                and goes to every active replica (V1, V6, V7)
 *     a read     locks its blocks and has them made equal, and asks one in-sync replica under the lease; another if
 *                that one cannot read them (V5, V10)
 *     a flush    waits until no in-sync replica is owed a write, and goes to every active replica (V11)
 *
 * A rebuilding replica's new head has nothing below it, so it gets whole blocks: a write that begins or ends inside one
 * is *widened* with data from an in-sync replica. So is one that a replica refuses because it cannot read the rest of
 * the block (V20).
 *
 * A write that a full pool refuses stays in flight while recovery gives space back (rebuild/), and is repeated. If that
 * does not help, it is undone (V24), and the client gets OXE_NOSPC. Later writes get that at once. Without trims they
 * stop no rebuild, which may be what moves the replica away.
 *
 * That wait lasts up to 6.5 s, and ends sooner if the pool says that no merge is under way. The undone blocks
 * are flushed, and their region needs no resync. Each further stop of a rebuild takes twice as many trims.
 *
 * Reads go to a replica on this node, or else to the least busy one. While the local disk is their limit,
 * other replicas take a share (request/request.c). Every change is written through while
 * this node has no usable in-sync replica, or while any in-sync replica may lack writes (V11). So are
 * *commits*: while at least two of three writes are followed by a flush and a replica is remote, writes are
 * made durable at once. A flush after durable writes asks no remote replica, so a commit takes one round
 * trip.
 *
 * Before a move, the old primary drains its requests and clears its regions, so that the new one has nothing
 * to compare. The same precedes a planned removal, so that the replica's return copies only what it missed
 * (drain.c).
 *
 * Invariants: a write stays in a volatile cache only while an in-sync replica on this machine holds it (V11). No write
 * begins below the minimum, and nothing is answered while a replica is reserved (V23). After a write that failed, the
 * replicas are equal there, or its regions are unsettled.
 */
#ifndef OXBOW_DATA_REPLICATION_IO_H
#define OXBOW_DATA_REPLICATION_IO_H

#include "data/replication/resync/resync.h"

struct replica_io {
	uint64_t full_ns; /* as in mirror_copy_status */
};

void io_init(struct mirror *m);

/* From now on somebody waits for the engine, until wait->link is deleted. */
void client_wait_begin(struct mirror *m, struct client_wait *wait);
/* Around any request of a client. Both suspend. After an error from the first, the second is not called. */
OX_CHECKED int client_request_begin(struct mirror *m, struct client_wait *wait);
int client_request_end(struct mirror *m, struct client_wait *wait, int err);

/* Before a planned removal: lets requests end and clears the regions, so that the replica returns cheaply. Suspends for
 * a moment at most. If it drains, the gate is closed afterwards. */
void io_drain_briefly(struct mirror *m);

/* Has a write failed lately because the pool of one of these replicas was full? */
bool io_has_met_full_pool(const struct mirror *m, uint32_t set);
/* It is in sync now. */
void io_admitted(struct mirror_replica *r);

#endif
