/* cow_fuzz.c: any bytes as a leaf or a record of a map. What is accepted must stay so when it is used. pool_fuzz.c replays such records. */
#include "data/store/cow/cow_impl.h"

static bool leaf_is_sane(const struct leaf_disk *leaf)
{
	return !leaf_fault(leaf, 0, 0, UINT64_MAX);
}

static void record_use(struct leaf_disk *leaf, const struct record_blocks_set *r)
{
	struct cow_entry e, found;
	while (!leaf_has_room(leaf)) {
		const uint32_t point = leaf_split_point(leaf, r->range.index) * LEAF_CLUSTERS;
		(r->range.index < point ? leaf_cut_from : leaf_cut_before)(leaf, point);
	}
	record_set_entry(r, &e);
	leaf_set(leaf, r->range.index, r->range.end, &e);
	if (!leaf_is_sane(leaf) || leaf_find(leaf, r->range.index, &found) < r->range.end ||
	    found.defined != e.defined || found.zero != e.zero || found.lost != e.lost)
		abort();
	FOR_EACH_BLOCK (b, entry_data(&e))
		if (found.address[b] != e.address[b] || found.sum[b] != e.sum[b])
			abort();
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size_bytes);

/* A leaf, as far as it is used, and then records. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size_bytes)
{
	struct leaf_disk leaf = {0};
	struct record_head head;
	memcpy(&leaf, data, u64_min(size_bytes, sizeof(leaf.used_bytes)));
	size_t at = u64_min(u64_min(size_bytes, sizeof(leaf)),
			    sizeof(leaf.used_bytes) + le16_get(leaf.used_bytes));
	memcpy(&leaf, data, at);
	if (!leaf_is_sane(&leaf))
		return 0;
	for (; size_bytes - at >= sizeof(head); at += head.len_bytes) {
		memcpy(&head, data + at, sizeof(head));
		if (head.len_bytes < sizeof(head) || head.len_bytes > size_bytes - at)
			break;
		void *record = memcpy(mem_alloc(head.len_bytes), data + at,
				      head.len_bytes); /* so that ASan sees its end */
		if (cow_record_is_sane(record) && head.type == RECORD_BLOCKS_SET)
			record_use(&leaf, record);
		free(record);
	}
	return 0;
}
