/* extent_list.h: a growing list of ranges of a volume, in whole blocks. The owner frees `extents`. */
#ifndef OXBOW_DATA_REPLICATION_EXTENT_LIST_H
#define OXBOW_DATA_REPLICATION_EXTENT_LIST_H

#include <stdint.h>

struct block_range {
	uint64_t begin_bytes, end_bytes;
};

struct extent_list {
	struct block_range *extents;
	uint32_t count, capacity;
};

void extent_list_add(struct extent_list *list, uint64_t offset_bytes, uint64_t len_bytes);
void extent_list_append(struct extent_list *list, const struct extent_list *more);
/* Makes it sorted and disjoint. */
void extent_list_merge(struct extent_list *list);
/* In such a list, the index of the first extent that ends after the offset. */
uint32_t extent_list_find(const struct extent_list *list, uint64_t offset_bytes);

#endif
