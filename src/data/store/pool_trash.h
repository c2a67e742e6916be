/*
 * pool_trash.h: deleted volumes that a pool keeps for a while (S11).
 *
 * An entry is the volume itself, under a system's name and the entry's id. Its layers' ids change by the same bits as its own, so all of them
 * are free, and all return if the volume gets its old id back. pool_stats counts the space that only entries hold as free, and the pool
 * deletes entries before it refuses anything for lack of space. volume_delete deletes one for good. Threading is as in pool.h.
 */
#ifndef OXBOW_DATA_STORE_POOL_TRASH_H
#define OXBOW_DATA_STORE_POOL_TRASH_H

#include "data/store/pool.h"

#define TRASH_PREFIX	  "~trash-"
#define TRASH_ENTRIES_MAX 4096u			/* in a pool; empty ones go first, then the oldest */
#define TRASH_NOTE	  POOL_NOTE_RESERVATION /* a reservation ends with its volume */

static inline bool pool_name_is_trash(const char *name)
{
	return strncmp(name, TRASH_PREFIX, strlen(TRASH_PREFIX)) == 0;
}

struct trash_spec {
	struct uuid id;
	uint32_t keep_s;
	const char *note;      /* text, stored as TRASH_NOTE */
	struct volume_key key; /* if set, it becomes the volume's */
};

/* As volume_delete, by one record. A pool that is full or damaged deletes the volume for good. */
OX_CHECKED int volume_trash(struct pool *pool, const struct uuid *volume_id, const struct trash_spec *spec);
/* Makes the entry a volume again. The name may be a system's. OXE_NOENT. OXE_EXISTS: the name, the id or a layer's id is taken. */
OX_CHECKED int volume_untrash(struct pool *pool, const struct uuid *entry_id, const struct uuid *id,
			      const char *name);
/* Could it have that id? Does not suspend. */
bool volume_untrash_fits(const struct pool *pool, const struct uuid *entry_id, const struct uuid *id);
/* What becomes of a layer's id when its volume's changes. */
struct uuid layer_id_follow(struct uuid layer_id, const struct uuid *was, const struct uuid *is);

struct trash_entry {
	struct uuid id;
	uint64_t deleted_wall_ns, left_ns;
	uint64_t held_bytes; /* that no volume needs. What several entries hold counts for the latest */
};
/* To be free()d. Does not suspend. */
struct trash_entry *pool_trash_list(struct pool *pool, size_t *count);
bool pool_trash_has(const struct pool *pool, const struct uuid *entry_id); /* Does not suspend. */

/* Can so much be written without an entry having to give way? Does not suspend. */
bool pool_trash_outlasts(struct pool *pool, uint64_t bytes);

/* To be asked about once a second. Does not suspend. */
bool pool_trash_is_due(struct pool *pool);
/* Counts for a bounded time what entries keep in the layers of volumes. Then deletes the entries whose time is over, and the oldest while the
 * pool is nearly full or its file system is short of space. */
void pool_trash_tend(struct pool *pool);

#endif
