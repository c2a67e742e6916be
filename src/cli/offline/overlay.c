/* overlay.c: see overlay.h. */
#include "cli/offline/overlay.h"

#include <search.h>

#define SECTOR_BYTES 512

struct sector {
	uint64_t offset_bytes; /* first, so that an offset alone serves as a key */
	uint8_t data[SECTOR_BYTES];
};

static int offset_compare(const void *one, const void *other)
{
	const uint64_t a = *(const uint64_t *)one, b = *(const uint64_t *)other;
	return (a > b) - (a < b);
}

static struct sector *sector_find(const struct overlay *o, uint64_t offset_bytes)
{
	struct sector **node = tfind(&offset_bytes, &o->sectors, offset_compare);
	return node ? *node : NULL;
}

bool overlay_write(struct overlay *o, const void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	assert(u64_is_aligned(offset_bytes | len_bytes, SECTOR_BYTES));
	for (uint64_t done = 0; done < len_bytes; done += SECTOR_BYTES) {
		struct sector *s = sector_find(o, offset_bytes + done);
		if (!s) {
			if (o->held_bytes >= OVERLAY_MAX_BYTES)
				return false;
			s = mem_alloc(sizeof(*s));
			s->offset_bytes = offset_bytes + done;
			if (!tsearch(s, &o->sectors, offset_compare))
				mem_exhausted("the overlay");
			o->held_bytes += SECTOR_BYTES;
		}
		if (data)
			memcpy(s->data, (const uint8_t *)data + done, SECTOR_BYTES);
		else
			memset(s->data, 0, SECTOR_BYTES);
	}
	return true;
}

void overlay_apply(const struct overlay *o, void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	assert(u64_is_aligned(offset_bytes | len_bytes, SECTOR_BYTES));
	for (uint64_t done = 0; o->held_bytes && done < len_bytes; done += SECTOR_BYTES) {
		const struct sector *s = sector_find(o, offset_bytes + done);
		if (s)
			memcpy((uint8_t *)data + done, s->data, SECTOR_BYTES);
	}
}
