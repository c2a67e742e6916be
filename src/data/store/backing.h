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

/* UINT64_MAX: the file system sets no limit, or cannot be asked. */
struct backing_space {
	uint64_t supply_bytes; /* that the file may take now */
	uint64_t room_bytes;   /* the supply, and the free clusters that the file holds */
	uint64_t spare_bytes;  /* that the file may take for upkeep: they leave the file system a quarter */
	/* S11: for the file system to have a fifth free, if the file can give space back; and what is too little to matter to it. */
	uint64_t lacking_bytes, negligible_bytes;
	uint64_t surplus_bytes;	  /* that the file may take before anything is lacking */
	uint64_t allocated_bytes; /* to the file */
};
struct backing_space backing_space(const struct pool *pool); /* Costs two system calls. */
/* Does the pool have free space, which its file system lacks or has just refused? */
bool backing_is_full(const struct pool *pool, const struct pool_stats *stats);

#endif
