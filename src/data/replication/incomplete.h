/*
 * incomplete.h: the marker of a volume whose content is being replaced, and is not to be served (V16).
 *
 * The marker is a snapshot with a reserved name. It is taken before the first write, renamed as the work proceeds, and deleted after the last
 * flush. So it is replicated, fenced and rolled back together with the data that it describes, and needs no metastore.
 *
 *     oxbow.incomplete.K.SOURCE.DONE     K: a letter for the kind. SOURCE: 32 hex digits. DONE: MiB, in hex
 *
 * Any other name with that prefix is a marker too, of a kind that this version does not know.
 *
 * A standby's SOURCE is the backup's id with the backup's time XORed in, because a deleted backup's id can be
 * used again. A plain id is understood too.
 */
#ifndef OXBOW_DATA_MIRROR_INCOMPLETE_H
#define OXBOW_DATA_MIRROR_INCOMPLETE_H

#include "data/replication/mirror.h"

#define INCOMPLETE_PREFIX     "oxbow.incomplete."
#define INCOMPLETE_STEP_BYTES MiB /* the unit of done_bytes */

enum incomplete_kind {
	INCOMPLETE_UNKNOWN,
	INCOMPLETE_RESTORE,
	INCOMPLETE_STANDBY,
	INCOMPLETE_REVERT,
	INCOMPLETE_INSTANT,
	INCOMPLETE_INSTANT_CLEANUP, /* its second pass (data/export/engine_instant.h) */
	INCOMPLETE_IMPORT,
	INCOMPLETE_KINDS
};
const char *incomplete_kind_name(enum incomplete_kind kind); /* "unknown", "restore" ... */

/* Such a volume is served all the same (V17). */
static inline bool incomplete_is_instant(enum incomplete_kind kind)
{
	return kind == INCOMPLETE_INSTANT || kind == INCOMPLETE_INSTANT_CLEANUP;
}

struct incomplete {
	enum incomplete_kind kind;
	struct uuid source_id;	 /* the backup or snapshot that is being written; nil: none */
	uint64_t done_bytes;	 /* below this offset the volume durably equals the source */
	struct uuid snapshot_id; /* of the marker itself; not part of its name */
};

static inline bool incomplete_name_is(const char *name)
{
	return strncmp(name, INCOMPLETE_PREFIX, strlen(INCOMPLETE_PREFIX)) == 0;
}
/* done_bytes is rounded down. */
void incomplete_encode(const struct incomplete *marker, char name[POOL_NAME_MAX + 1]);
/* False: that snapshot is no marker, and `out` is unchanged. */
bool incomplete_decode(const char *name, const struct uuid *snapshot_id, struct incomplete *out);

#define STANDBY_SNAPSHOT_PREFIX "oxbow.standby."

/* A standby's snapshot of a restore point. It is listed, so that it can be cloned, but is replaced too often for events. */
static inline bool standby_point_name_is(const char *name)
{
	return strncmp(name, STANDBY_SNAPSHOT_PREFIX, strlen(STANDBY_SNAPSHOT_PREFIX)) == 0 &&
	       strchr("pq", name[strlen(name) - 1]);
}

/* ---- what replacing the content of a replicated volume needs of its engine ---- */

/* False until it has served. O(1). Does not suspend. */
bool mirror_is_incomplete(const struct mirror *m);
/* Differs between engines, and after a salvage. While it stays the same, no acknowledged write is lost without a failed flush. Does not suspend. */
uint64_t mirror_history(const struct mirror *m);
/* A flag of mirror_write, for blocks that hold flushed data of somebody else. The write is durable on one in-sync replica before the others get
 * it, so a power cut cannot tear a block on all of them (V19). */
#define MIRROR_WRITE_STAGGERED (1u << 30)
/* As vol_lose, on every replica. */
OX_CHECKED int mirror_lose(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes);
/* As vol_repair, for one block of the head that no in-sync replica can read: `data` is taken only if a stored checksum proves it (V20).
 * With `needs_hash` a CRC is no proof. OXE_DIFFERS: no replica took it. */
OX_CHECKED int mirror_block_offer(struct mirror *m, const void *data, uint64_t offset_bytes, bool needs_hash);

#endif
