/*
 * image.h: one backup as a read-only disk, whatever format stores it. target.h opens one.
 *
 *   threading   an image belongs to its target's reactor. Any number of fibers may call at once. Every call that returns an error code suspends
 *   memory      bounded at any size: the index is fetched as needed and cached
 *   errors      `why` may be NULL. Besides those of objects.h, which say nothing about the backup:
 *
 *     OXE_CORRUPT   stored data is missing or fails its hash. `why` names the range
 *     OXE_NOENT     the backup was deleted meanwhile
 *     OXE_RANGE     the range goes beyond the image
 */
#ifndef OXBOW_BACKUP_IMAGE_H
#define OXBOW_BACKUP_IMAGE_H

#include "backup/backup_info.h"
#include "backup/objects/objects.h"
#include "base/budget.h"

/* Bulk transfers are fastest and take fewest requests with reads of this size, IMAGE_BULK_READS at a time. */
#define IMAGE_BULK_BYTES (16 * MiB)
#define IMAGE_BULK_READS 3

/* That size, as far as the memory of the process allows. */
static inline uint64_t image_bulk_bytes(void)
{
	return budget_fit(IMAGE_BULK_BYTES, 64);
}

struct image_range {
	uint64_t offset_bytes, len_bytes;
	bool may_return; /* of image_read's damage: an object that the read needs is absent or short, and may still be on its way */
};

/* The smallest range that holds both. Either may be empty. */
struct image_range image_range_span(struct image_range a, struct image_range b);

struct image {
	const struct image_ops *ops;
	struct backup_info info; /* size_bytes, block_bytes, id, created_wall_ns, ... */
	uint32_t chunk_bytes; /* the unit of hashing, extents and damage: a power of two, 64 KiB to 16 MiB */
	/* Spans all damage that reads have met. may_return only if that holds for all of it. */
	struct image_range damage_seen;
};

/* Any range within the image, checked against the hashes. Holes read as zeroes and cost no data request.
 * On OXE_CORRUPT, *damaged (may be NULL) is the first damaged run of the range, and the bytes before it are valid.
 * To continue past damage, read on from its end. */
OX_CHECKED int image_read(struct image *image, void *data, uint64_t offset_bytes, uint64_t len_bytes,
			  struct image_range *damaged, struct objects_why *why);

struct image_part {
	void *data;
	uint64_t offset_bytes, len_bytes;
};

/* Reads several ranges, with one request for those that are stored side by side. It needs memory for a list of all their chunks.
 * OXE_CORRUPT says only that image_read has to read them one by one, and tell whether any is damaged. */
OX_CHECKED int image_read_parts(struct image *image, const struct image_part *parts, size_t count,
				struct objects_why *why);

/* The parts of [offset, offset + len) that may hold data, ascending, with neighbours joined; the rest reads as zeroes. If *count is `max`,
 * ask again from the end of the last. The cost follows the data, not the length. A range whose index is damaged counts as data. */
OX_CHECKED int image_extents(struct image *image, uint64_t offset_bytes, uint64_t len_bytes,
			     struct image_range *ranges, size_t max, size_t *count, struct objects_why *why);

/* The same for the parts that may differ from `other`, including those that are holes in `image`. Beyond its size, `other` counts as zeroes.
 * It fetches no data. OXE_INVAL unless both are backups of one volume, opened from one target handle. */
OX_CHECKED int image_diff(struct image *image, struct image *other, uint64_t offset_bytes, uint64_t len_bytes,
			  struct image_range *ranges, size_t max, size_t *count, struct objects_why *why);

/* Sets same[i] if the i-th chunk of `data` equals the image's, judged by hash: it fetches no data. False where the index cannot tell.
 * The range begins at a multiple of chunk_bytes, and ends at one or at the image's end. */
OX_CHECKED int image_matches(struct image *image, const void *data, uint64_t offset_bytes, uint64_t len_bytes,
			     bool *same, struct objects_why *why);

/* What it keeps only to save requests, which is some tens of MiB at most. Dropping that is safe while calls are in flight. Neither suspends. */
uint64_t image_cached_bytes(const struct image *image);
void image_cache_drop(struct image *image);

/* No call may be in flight. NULL is harmless. Does not suspend. */
void image_close(struct image *image);

/* ---- for formats ---- */

/* Ranges have been checked and are not empty. `damaged` is not NULL. */
struct image_ops {
	int (*read)(struct image *image, void *data, uint64_t offset_bytes, uint64_t len_bytes,
		    struct image_range *damaged, struct objects_why *why);
	/* image_diff, or image_extents if `other` is NULL. *count is 0 at the start. */
	int (*diff)(struct image *image, struct image *other, uint64_t offset_bytes, uint64_t len_bytes,
		    struct image_range *ranges, size_t max, size_t *count, struct objects_why *why);
	int (*matches)(struct image *image, const void *data, uint64_t offset_bytes, uint64_t len_bytes,
		       bool *same, struct objects_why *why);
	void (*close)(struct image *image);
	uint64_t (*cached_bytes)(const struct image *image);
	void (*cache_drop)(struct image *image);
	/* Optional. It gets only parts of whole chunks. */
	int (*read_parts)(struct image *image, const struct image_part *parts, size_t count,
			  struct objects_why *why);
};

/* Appends a range, or joins it to the last. False if there is no space for it. */
bool image_ranges_add(struct image_range *ranges, size_t max, size_t *count, uint64_t offset_bytes,
		      uint64_t len_bytes);

#endif
