/* extent_list.c: see extent_list.h. */
#include "data/replication/trust/extent_list.h"

#include "base/array.h"
#include "data/store/pool.h"

void extent_list_add(struct extent_list *list, uint64_t offset_bytes, uint64_t len_bytes)
{
	ARRAY_MAKE_SPACE(list->extents, list->count, list->capacity);
	list->extents[list->count++] =
		(struct block_range){u64_align_down(offset_bytes, POOL_BLOCK_BYTES),
				     u64_align_up(offset_bytes + len_bytes, POOL_BLOCK_BYTES)};
}

void extent_list_append(struct extent_list *list, const struct extent_list *more)
{
	for (uint32_t i = 0; i < more->count; i++)
		extent_list_add(list, more->extents[i].begin_bytes,
				more->extents[i].end_bytes - more->extents[i].begin_bytes);
}

static int by_begin(const void *a, const void *b)
{
	const struct block_range *x = a, *y = b;
	return (x->begin_bytes > y->begin_bytes) - (x->begin_bytes < y->begin_bytes);
}

void extent_list_merge(struct extent_list *list)
{
	uint32_t count = 0;
	if (list->count > 1)
		qsort(list->extents, list->count, sizeof(*list->extents), by_begin);
	for (uint32_t i = 0; i < list->count; i++) {
		struct block_range *last = count ? &list->extents[count - 1] : NULL;
		if (last && list->extents[i].begin_bytes <= last->end_bytes)
			last->end_bytes = u64_max(last->end_bytes, list->extents[i].end_bytes);
		else
			list->extents[count++] = list->extents[i];
	}
	list->count = count;
}

uint32_t extent_list_find(const struct extent_list *list, uint64_t offset_bytes)
{
	uint32_t low = 0, high = list->count;
	while (low < high) {
		const uint32_t middle = low + (high - low) / 2;
		if (list->extents[middle].end_bytes <= offset_bytes)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}
