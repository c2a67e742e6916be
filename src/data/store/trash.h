/* trash.h: the trash (pool_trash.h) as the rest of the store sees it. */
#ifndef OXBOW_DATA_STORE_TRASH_H
#define OXBOW_DATA_STORE_TRASH_H

#include "data/store/discard.h"
#include "data/store/pool_trash.h"
#include "data/store/store.h"

static inline bool layer_is_trashed(const struct layer *l)
{
	return l->volume && pool_name_is_trash(l->volume->name);
}

static inline bool layer_has_live_reader(const struct layer *l)
{
	return (l->named || !l->sealed) && !layer_is_trashed(l);
}

/* Without what only the trash needs, as of the last trash_count. */
static inline uint64_t layer_live_bytes(const struct layer *l)
{
	return l->is_trash_only ? 0 : layer_bytes(l) - u64_min(layer_bytes(l), l->pinned_bytes);
}

/* For an entry that is made now. */
void trash_name(const struct pool *pool, const struct trash_spec *spec, char name[POOL_NAME_MAX + 1]);
/* As pool_stats, but the trash counts as used (pool.c). */
void pool_stats_with_trash(const struct pool *pool, struct pool_stats *out);
/* Takes the trash out of such figures. */
void trash_discount(const struct pool *pool, struct pool_stats *stats);
/* Brings up to date what the layers and volumes say about the trash. Reads no map. */
void trash_count(const struct pool *pool);
/* What the volume's own layers take, without what only the trash needs. */
uint64_t volume_live_bytes(const struct volume *v);
/* In one breath with an entry's deletion: its space goes on counting as free, and writes may wait for it. */
void trash_entry_going(struct pool *pool, struct volume *v);
/* Is such an entry still being freed? */
bool trash_is_evicting(const struct pool *pool);

/* For a call that needs space:  t = trash_retry_begin(pool); do err = ...; while (trash_retry(pool, &t, err)); */
struct trash_retry {
	bool may_help, had_room;
	uint64_t hurries;
};
static inline struct trash_retry trash_retry_begin(const struct pool *pool)
{
	return (struct trash_retry){.may_help = pool->trash.entry_count || pool->trash.is_evicting ||
						discard_is_hurrying(pool->discard),
				    .hurries = discard_hurry_count(pool->discard)};
}
/* After OXE_NOSPC, waits for space that is on its way back, or gives up some of the trash. Neither within a volume's gate, nor with pool->control. Suspends. */
bool trash_retry(struct pool *pool, struct trash_retry *t, int err);

#endif
