/* engine_instant_impl.h: what the clients' path (engine_instant.c) and the two passes (engine_instant_fetch.c) share. */
#ifndef OXBOW_DATA_EXPORT_ENGINE_INSTANT_IMPL_H
#define OXBOW_DATA_EXPORT_ENGINE_INSTANT_IMPL_H

#include "base/bytes.h"
#include "data/export/engine_incomplete.h"
#include "data/export/engine_instant.h"
#include "data/export/engine_internal.h"
#include "data/replication/mirror_range.h"

#define INSTANT_SECTOR_BYTES 512u
#define INSTANT_PIECE_BYTES  MiB    /* the most that is locked, read or written at once */
#define INSTANT_FILLED_SLOTS 32768u /* 2 GiB of clusters */
#define INSTANT_REGIONS	     65536u

/* One volume's restore, shared by its handles. It lives no longer than they do, so it never outlives the pool or mirror it was read from. */
struct engine_instant {
	uint32_t handle_count;
	struct incomplete marker;
	uint64_t history; /* mirror_history(): a salvage may take the position back */
	uint64_t size_bytes;
	/* The stored positions. The second pass begins when the first has reached the size. */
	uint64_t fetched_bytes, cleaned_bytes;
	uint64_t cursor_bytes; /* of the first pass, for people */
	uint64_t stuck_bytes;  /* as instant_fetch's stuck_offset_bytes after the last try; else the size */
	bool is_done;
	_Alignas(uint64_t) uint8_t tombstone[INSTANT_SECTOR_BYTES];

	/* Clients' changes share a range; whoever reads it in order to rewrite it has it alone. Buffers are taken before a range. */
	struct ranges ranges;
	struct rt_bufpool *write_buffers;

	const struct instant_source *source;
	struct rt_group source_calls;
	uint32_t source_slots_taken;
	struct waitq source_slot_freed, source_changed;
	struct list waiters; /* struct instant_waiter, the oldest first */

	/* A failed flush may mean that writes are gone, and only one caller is told. */
	uint64_t flush_failures;
	int unreported_flush_err;

	/* Hints that only save work. Clusters that a client's read filled durably, each as its number plus 1 in the slot of that number. */
	uint32_t filled[INSTANT_FILLED_SLOTS];
	/* Equal parts of the volume that may hold tombstones. */
	uint8_t tombstone_regions[INSTANT_REGIONS / 8];
	bool are_old_tombstones_noted;
	uint64_t noted_at_flush_failures;
};

/* The volume as it is stored, but decrypted. */
static inline const struct engine_ops *instant_stored(const struct engine *e)
{
	return engine_ops_of(e);
}

/* For a write that changes stored blocks. A local volume accepts a torn block, each of whose sectors reads the same before and after. */
static inline unsigned instant_rewrite_flags(const struct engine *e)
{
	return e->target.mirror ? MIRROR_WRITE_STAGGERED : 0;
}

static inline uint64_t instant_region_bytes(const struct engine_instant *in)
{
	return u64_align_up(u64_div_up(in->size_bytes, INSTANT_REGIONS), INSTANT_PIECE_BYTES);
}

static inline void instant_region_note(struct engine_instant *in, uint64_t offset_bytes)
{
	uint64_t region = offset_bytes / instant_region_bytes(in);
	in->tombstone_regions[region / 8] |= (uint8_t)(1u << region % 8);
}

void instant_lock(struct engine_instant *in, struct range *r, uint64_t offset_bytes, uint64_t len_bytes,
		  bool is_exclusive);
/* Returns whether there were any. */
bool instant_tombstones_to_zeroes(const struct engine_instant *in, uint8_t *data, uint64_t len_bytes);
/* Fills the absent sectors of at most one piece from `backup`; `scratch` is as long. The caller has the range alone. With VOL_FUA the range has
 * no absent sector afterwards, even after a power loss, except where the backup has zeroes. */
OX_CHECKED int instant_fill(struct engine *e, const uint8_t *backup, uint8_t *scratch, uint64_t offset_bytes,
			    uint64_t len_bytes, unsigned vol_flags);

#endif
