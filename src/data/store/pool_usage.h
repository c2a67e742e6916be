/*
 * pool_usage.h: what holds a pool's space (accounts.c), and what deleting snapshots would free (frees.c).
 *
 * All figures are allocated space, as in pool_stats. Volumes may be replicas.
 * Threading is as in pool.h.
 */
#ifndef OXBOW_DATA_STORE_POOL_USAGE_H
#define OXBOW_DATA_STORE_POOL_USAGE_H

#include "data/store/pool.h"

/* ---- from the catalog alone ---- */

/* Every layer counts towards exactly one of these. */
enum space_use {
	SPACE_HEAD,
	SPACE_SNAPSHOTS,
	SPACE_RECOVERY, /* internal layers, for a replica that is offline or rebuilding */
	SPACE_CLONES,	/* deleted, and kept because several layers stand on it */
	SPACE_DELETING, /* deleted, and not yet merged or dropped */
	SPACE_USES
};

struct space_account {
	struct uuid volume_id;	      /* nil: all deleted volumes together */
	char name[POOL_NAME_MAX + 1]; /* may be a system's */
	uint64_t bytes[SPACE_USES];
};
/* One for each volume, and a last one for deleted volumes. To be free()d. Suspends. */
struct space_account *pool_accounts(const struct pool *pool, size_t *count);

struct volume_space {
	uint32_t snapshot_count;
	uint64_t delta_bytes;	       /* in the layers after its oldest snapshot, with the head */
	uint64_t deleted_origin_bytes; /* in the layers of deleted volumes that it stands on */
};
/* Zeroes if there is no such volume. Does not suspend. */
struct volume_space volume_space(const struct pool *pool, const struct uuid *volume_id);
/* Oldest first, in the same order on every replica. To be free()d. Does not suspend. */
struct uuid *volume_snapshot_ids(const struct pool *pool, const struct uuid *volume_id, size_t *count);

/* ---- from the maps. Each call reads a bounded part of them, and suspends. OXE_NOENT: no such snapshot. OXE_CORRUPT, OXE_IO ---- */

#define FREES_END UINT64_MAX

/* Adds to *bytes what deleting all these snapshots would free in the next part of their volume. Begin with *offset_bytes 0, and
 * repeat until it is FREES_END. */
OX_CHECKED int snapshots_frees_step(struct pool *pool, const struct uuid *ids, size_t count,
				    uint64_t *offset_bytes, uint64_t *bytes);

struct snapshot_frees {
	enum { FREES_UNKNOWN, FREES_ESTIMATED, FREES_EXACT } state;
	uint64_t bytes;
};
/* The same for one snapshot, whose progress and result the pool remembers while they hold. Each call improves the answer, and
 * repeated calls reach FREES_EXACT even while the volume is written. */
OX_CHECKED int snapshot_frees_step(struct pool *pool, const struct uuid *id, struct snapshot_frees *out);

#endif
