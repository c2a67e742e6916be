/*
 * recent.h: a volume's recent list: where it was changed since its owner last trimmed the list (V6).
 *
 * An entry goes into the journal before its change, and what survives of a journal is a prefix. So no change is visible without its entry, and
 * nothing waits for one. The list is bounded, and may name more than was changed, never less: what does not fit is kept by region, and a
 * damaged page stands for the whole volume.
 *
 * All functions suspend, run on the pool's reactor, and may overlap on one handle. Only one handle of a volume may use them.
 * OXE_NOENT: the volume has no such list.
 */
#ifndef OXBOW_DATA_STORE_RECENT_H
#define OXBOW_DATA_STORE_RECENT_H

#include "base/bytes.h"
#include "data/store/pool.h"

#define RECENT_ENTRIES_MAX 32768u
#define RECENT_TAG_BITS	   22u /* the low bits of a change's number, from which the list infers the rest */
#define RECENT_TAG_MASK	   ((1u << RECENT_TAG_BITS) - 1)
#define RECENT_NUMBER_END  (UINT64_C(1) << 62)
#define RECENT_BLOCK_BITS  35u
static_assert((uint64_t)POOL_BLOCK_BYTES << RECENT_BLOCK_BITS == VOLUME_SIZE_MAX, "every block has a number");

/* On disk and on the wire. */
struct recent_entry {
	le64 range; /* the first block, and in the high bits how many. None: the entry is the floor, which holds for all blocks */
	/* The blocks have had every change whose number, doubled, is below this, unless a later entry says otherwise. It is 2n + 1 for change n,
	 * which may not have arrived itself, and 2n if recovery has rejected that change. */
	le64 rank;
};

#define RECENT_UNNUMBERED                                                                                    \
	1u /* as a rank: it says nothing. 0 is a rejected change whose number is not known */

static inline uint64_t recent_begin_bytes(const struct recent_entry *e)
{
	return le64_get(e->range) % (UINT64_C(1) << RECENT_BLOCK_BITS) * POOL_BLOCK_BYTES;
}

static inline uint64_t recent_len_bytes(const struct recent_entry *e)
{
	return (le64_get(e->range) >> RECENT_BLOCK_BITS) * POOL_BLOCK_BYTES;
}

static inline bool recent_covers(const struct recent_entry *e, uint64_t offset_bytes)
{
	return offset_bytes >= recent_begin_bytes(e) &&
	       offset_bytes - recent_begin_bytes(e) < recent_len_bytes(e);
}

static inline bool recent_is_rejection(const struct recent_entry *e)
{
	return recent_len_bytes(e) && le64_get(e->rank) % 2 == 0;
}

/* Oldest first. Its holder frees `entries`. */
struct recent_list {
	struct recent_entry *entries;
	size_t count, capacity;
};

/* Makes a list, unless there is one. It begins with the regions that are set among `region_count` bits. OXE_NOSPC. */
OX_CHECKED int vol_recent_begin(struct vol *vol, const uint8_t *regions, uint32_t region_count,
				unsigned shift);
/* Removes it, and with `kept_too` its kept copies. 0 if there is none. Durable when it returns. */
OX_CHECKED int vol_recent_end(struct vol *vol, bool kept_too);

/* Before a change; with a length of 0 it only asks. `tag` 0: the change has no number. *flag is that of the last cut. It needs no free space. */
OX_CHECKED int vol_recent_add(struct vol *vol, uint64_t offset_bytes, uint64_t len_bytes, uint32_t tag,
			      bool *flag);
/* If the last cut had the number `floor`, drops the entries before it. Then makes a new cut, and stores the owner's flag. */
OX_CHECKED int vol_recent_cut(struct vol *vol, uint64_t floor, uint64_t number, bool flag, bool is_durable);

/* Keeps a copy of the list's ranges for a layer that is about to be sealed. It keeps two at most, and none in a full pool; that is no error. */
OX_CHECKED int vol_recent_keep(struct vol *vol, const struct uuid *layer_id);
/* Frees the copies whose layers are gone. */
OX_CHECKED int vol_recent_prune(struct vol *vol);

/* The list, or the copy that was kept for that layer. `out` is empty after an error. */
OX_CHECKED int vol_recent_read(struct vol *vol, const struct uuid *layer_id, struct recent_list *out);

/* Every change so far is durable, and no recovery will reject it. */
OX_CHECKED int vol_settle(struct vol *vol);

#endif
