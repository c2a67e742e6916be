/* image.c: checks the arguments of image.h's calls, and passes them to the format. */
#include "backup/image.h"

#include <inttypes.h>

static int range_check(const struct image *image, uint64_t offset_bytes, uint64_t len_bytes,
		       struct objects_why *why)
{
	uint64_t size_bytes = image->info.size_bytes;
	if (offset_bytes <= size_bytes && len_bytes <= size_bytes - offset_bytes)
		return 0;
	return objects_fail(why, OXE_RANGE,
			    "Backup %s@%s has %" PRIu64 " bytes: cannot read %" PRIu64 " at offset %" PRIu64
			    ".",
			    image->info.volume_name, image->info.name, size_bytes, len_bytes, offset_bytes);
}

struct image_range image_range_span(struct image_range a, struct image_range b)
{
	if (!a.len_bytes || !b.len_bytes)
		return a.len_bytes ? a : b;
	const uint64_t offset_bytes = u64_min(a.offset_bytes, b.offset_bytes);
	const uint64_t end_bytes = u64_max(a.offset_bytes + a.len_bytes, b.offset_bytes + b.len_bytes);
	return (struct image_range){offset_bytes, end_bytes - offset_bytes, a.may_return && b.may_return};
}

int image_read(struct image *image, void *data, uint64_t offset_bytes, uint64_t len_bytes,
	       struct image_range *damaged, struct objects_why *why)
{
	struct image_range found = {0};
	int err = range_check(image, offset_bytes, len_bytes, why);
	if (err || !len_bytes)
		return err;
	err = image->ops->read(image, data, offset_bytes, len_bytes, &found, why);
	if (err != OXE_CORRUPT || !found.len_bytes)
		return err;
	if (damaged)
		*damaged = found;
	image->damage_seen = image_range_span(image->damage_seen, found);
	return err;
}

int image_read_parts(struct image *image, const struct image_part *parts, size_t count,
		     struct objects_why *why)
{
	struct image_part *whole = mem_alloc((count + 1) * sizeof(*whole));
	size_t whole_count = 0;
	int err = 0;
	for (const struct image_part *p = parts; !err && p < parts + count; p++) {
		err = range_check(image, p->offset_bytes, p->len_bytes, why);
		if (err || !p->len_bytes)
			continue;
		if (image->ops->read_parts &&
		    u64_is_aligned(p->offset_bytes | p->len_bytes, image->chunk_bytes))
			whole[whole_count++] = *p;
		else
			err = image_read(image, p->data, p->offset_bytes, p->len_bytes, NULL, why);
	}
	if (!err && whole_count)
		err = image->ops->read_parts(image, whole, whole_count, why);
	free(whole);
	return err;
}

int image_extents(struct image *image, uint64_t offset_bytes, uint64_t len_bytes, struct image_range *ranges,
		  size_t max, size_t *count, struct objects_why *why)
{
	return image_diff(image, NULL, offset_bytes, len_bytes, ranges, max, count, why);
}

int image_diff(struct image *image, struct image *other, uint64_t offset_bytes, uint64_t len_bytes,
	       struct image_range *ranges, size_t max, size_t *count, struct objects_why *why)
{
	assert(max > 0);
	*count = 0;
	if (other &&
	    (other->ops != image->ops || !uuid_equal(&other->info.volume_id, &image->info.volume_id)))
		return objects_fail(why, OXE_INVAL, "Backups %s@%s and %s@%s are of different volumes.",
				    image->info.volume_name, image->info.name, other->info.volume_name,
				    other->info.name);
	int err = range_check(image, offset_bytes, len_bytes, why);
	if (err || !len_bytes)
		return err;
	return image->ops->diff(image, other, offset_bytes, len_bytes, ranges, max, count, why);
}

int image_matches(struct image *image, const void *data, uint64_t offset_bytes, uint64_t len_bytes,
		  bool *same, struct objects_why *why)
{
	int err = range_check(image, offset_bytes, len_bytes, why);
	if (err || !len_bytes)
		return err;
	assert(u64_is_aligned(offset_bytes, image->chunk_bytes));
	assert(u64_is_aligned(len_bytes, image->chunk_bytes) ||
	       offset_bytes + len_bytes == image->info.size_bytes);
	return image->ops->matches(image, data, offset_bytes, len_bytes, same, why);
}

uint64_t image_cached_bytes(const struct image *image)
{
	return image->ops->cached_bytes(image);
}

void image_cache_drop(struct image *image)
{
	image->ops->cache_drop(image);
}

void image_close(struct image *image)
{
	if (image)
		image->ops->close(image);
}

bool image_ranges_add(struct image_range *ranges, size_t max, size_t *count, uint64_t offset_bytes,
		      uint64_t len_bytes)
{
	size_t last = *count - 1;
	if (*count && ranges[last].offset_bytes + ranges[last].len_bytes == offset_bytes)
		ranges[last].len_bytes += len_bytes;
	else if (*count < max)
		ranges[(*count)++] = (struct image_range){offset_bytes, len_bytes};
	else
		return false;
	return true;
}
