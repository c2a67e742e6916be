/*
 * backing.h: how much of a sparse pool file's free space its file system can supply.
 *
 * The pool takes no new cluster for data out of the file system's last twentieth, or its last GiB if that is less: the system needs those for logs
 * and the metastore. Metadata may use that margin, so that deletes and trims keep working (S8). Nothing here suspends.
 */
#ifndef OXBOW_DATA_STORE_BACKING_H
#define OXBOW_DATA_STORE_BACKING_H

#include "data/store/pool.h"

#define BACKING_AHEAD_BYTES (64 * MiB) /* are asked of the file system in one go, before writers get there */

/* What the pool can still store for all that the file system says; UINT64_MAX: it sets no limit, or cannot be asked. Costs two system calls. */
uint64_t backing_room_bytes(const struct pool *pool);
/* Does the pool have free space, which its file system lacks or has just refused? */
bool backing_is_full(const struct pool *pool, const struct pool_stats *stats);

#endif
