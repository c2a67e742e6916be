/*
 * view_format.h: a view in bytes: a head, then a replica each, then what each missed, for those that missed anything.
 *
 *     head | revert | replica 0 | replica 1 ... | regions of the first with `has_missed` | of the second ...
 *
 * `revert` is there if its flag is set. Version 1 knew no revert; a view that has none is still written as one of that version.
 *
 * Version 3 is written only for a view with the majority rule, or with a reserved or dropped replica.
 *
 * With VIEW_FLAG_PROGRESS the last two seal slots hold a view_progress_disk.
 * A view that needs those slots for seals is written without marks.
 *
 * With VIEW_FLAG_BOOKMARKS the free slots between the seals and those two hold a view_bookmark_disk in each pair.
 * A bookmark that finds no slots is left out.
 *
 * With VIEW_FLAG_CACHE the view has no seals or bookmarks, and the first two slots hold the pool id and the boot id of a view_cache.
 */
#ifndef OXBOW_DATA_ENGINE_VIEW_FORMAT_H
#define OXBOW_DATA_ENGINE_VIEW_FORMAT_H

#include "base/bytes.h"
#include "data/replication/record/view.h"

#define VIEW_MAGIC	    0x5642584fu /* "OXBV" */
#define VIEW_VERSION	    3u
#define VIEW_VERSION_REVERT 2u
#define VIEW_VERSION_FIRST  1u

enum {
	VIEW_FLAG_MUST_WAIT = 1,
	VIEW_FLAG_REVERT = 2 /* version 2 */,
	VIEW_FLAG_PROGRESS = 4,
	VIEW_FLAG_MAJORITY = 8 /* version 3 */,
	VIEW_FLAG_BOOKMARKS = 16,
	VIEW_FLAG_CACHE = 32
};
enum { VIEW_REPLICA_RESERVED = 1, VIEW_REPLICA_DROPPED = 2 };

struct view_head_disk {
	le32 crc; /* CRC-32C of all bytes, with this field zero */
	le32 magic;
	le32 version;
	le32 flags;
	uint8_t volume_id[16];
	uint8_t engine_id[16];
	le64 epoch;
	le32 seal_count;
	le32 replica_count;
	uint8_t seals[VIEW_SEALS_MAX][16]; /* unused ones zero */
};
static_assert(sizeof(struct view_head_disk) == 64 + 16 * VIEW_SEALS_MAX, "layout");

#define VIEW_PROGRESS_SLOT (VIEW_SEALS_MAX - 2)

struct view_progress_disk {
	le64 floor, restored_epoch, mark, whole_mark;
};
static_assert(sizeof(struct view_progress_disk) == 16 * (VIEW_SEALS_MAX - VIEW_PROGRESS_SLOT), "layout");
#define VIEW_PROGRESS_OFFSET (offsetof(struct view_head_disk, seals) + (size_t)16 * VIEW_PROGRESS_SLOT)

enum { VIEW_BOOKMARK_IN_HEAD = 1, VIEW_BOOKMARK_RESCUED = 2 };

struct view_bookmark_disk {
	uint8_t layer_id[16];
	le32 series; /* zero: these slots are unused */
	le32 layer_stamp;
	le32 offset;	 /* in BOOKMARK_UNIT_BYTES */
	uint8_t replica; /* its index */
	uint8_t flags;
	uint8_t pad[2]; /* zero */
};
static_assert(sizeof(struct view_bookmark_disk) == 32, "layout");
static_assert(VOLUME_SIZE_MAX / BOOKMARK_UNIT_BYTES <= UINT32_MAX, "every offset fits");

struct view_revert_disk {
	uint8_t layer_id[16]; /* zero: none is under way */
	uint8_t head_id[16];
};
static_assert(sizeof(struct view_revert_disk) == 32, "layout");

struct view_replica_disk {
	uint8_t pool_id[16];
	uint8_t seal_id[16];
	uint8_t join_id[16];
	le32 role;
	uint8_t missed_shift;
	uint8_t has_missed; /* 0 or 1 */
	uint8_t flags;	    /* version 3 */
	uint8_t pad;	    /* zero */
};
static_assert(sizeof(struct view_replica_disk) == 56, "layout");
static_assert(sizeof(struct view_head_disk) + sizeof(struct view_revert_disk) +
			      VIEW_REPLICAS_MAX * (sizeof(struct view_replica_disk) + REPLICA_REGIONS / 8) <=
		      VIEW_BYTES_MAX,
	      "the largest view fits");

#endif
