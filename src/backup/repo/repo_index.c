/* repo_index.c: a bounded cache of index nodes, which reads ahead where that costs no further request. */
#include "backup/repo/repo_impl.h"

#include "base/prng.h"

#define CACHE_NODES	 (budget_fit(16 * MiB, 64) / (16 * KiB)) /* 128 to 1,024 */
#define READ_AHEAD_NODES 64

struct cached_node {
	struct hnode by_place;
	struct list by_use;
	struct entry entry;
	unsigned level;
	struct index_node node;
};

static uint64_t place_hash(const struct entry *e)
{
	return hash_u64(e->pack.writer ^ ((uint64_t)e->pack.number << 32 | e->offset_bytes));
}

static struct cached_node *cache_find(const struct index_cache *cache, const struct entry *e, unsigned level)
{
	for (struct hnode *n = htab_first(&cache->by_place, place_hash(e)); n; n = htab_next(n)) {
		struct cached_node *cached = container_of(n, struct cached_node, by_place);
		if (cached->level == level && entry_same_blob(&cached->entry, e))
			return cached;
	}
	return NULL;
}

static void cache_shrink(struct index_cache *cache, size_t count)
{
	while (cache->by_place.count > count) {
		struct cached_node *oldest = list_pop(&cache->by_use, struct cached_node, by_use);
		htab_remove(&cache->by_place, &oldest->by_place);
		free(oldest);
	}
}

void index_cache_init(struct index_cache *cache, const struct repo_volume *volume)
{
	*cache = (struct index_cache){.volume = volume};
	list_init(&cache->by_use);
}

void index_cache_drop(struct index_cache *cache)
{
	cache_shrink(cache, 0);
}

void index_cache_free(struct index_cache *cache)
{
	cache_shrink(cache, 0);
	htab_free(&cache->by_place);
}

int index_node_get(struct index_cache *cache, const struct entry *entries, size_t count, unsigned level,
		   struct index_node *out, struct objects_why *why)
{
	if (entry_is_hole(entries)) {
		memset(out, 0, sizeof(*out));
		return 0;
	}
	struct cached_node *cached = cache_find(cache, entries, level);
	if (cached) {
		list_del(&cached->by_use);
		list_add_tail(&cache->by_use, &cached->by_use);
		*out = cached->node;
		return 0;
	}

	struct blob_read *reads = mem_alloc(READ_AHEAD_NODES * sizeof(*reads));
	size_t read_count = 0;
	uint64_t end_bytes = entries->offset_bytes;
	for (const struct entry *e = entries; e < entries + count && read_count < READ_AHEAD_NODES; e++) {
		if (pack_id_compare(&e->pack, &entries->pack) != 0 || e->offset_bytes < end_bytes ||
		    e->offset_bytes > end_bytes + BLOB_GAP_BYTES || cache_find(cache, e, level))
			continue;
		cached = mem_alloc(sizeof(*cached));
		cached->entry = *e;
		cached->level = level;
		reads[read_count++] = (struct blob_read){.entry = *e, .out = &cached->node};
		end_bytes = (uint64_t)e->offset_bytes + e->len_bytes;
	}
	assert(read_count);
	int fetch_err = blobs_read(cache->volume, level, reads, read_count, why), err = fetch_err;
	cache->fault = reads->fault;
	if (!err && reads->fault)
		err = blob_fault_describe(cache->volume, &reads->entry.pack, reads->fault, why);
	if (!err)
		*out = *(struct index_node *)reads->out;

	for (size_t i = 0; i < read_count; i++) {
		cached = container_of(reads[i].out, struct cached_node, node);
		if (fetch_err || reads[i].fault || cache_find(cache, &cached->entry, level)) {
			free(cached);
			continue;
		}
		htab_insert(&cache->by_place, &cached->by_place, place_hash(&cached->entry));
		list_add_tail(&cache->by_use, &cached->by_use);
	}
	cache_shrink(cache, CACHE_NODES);
	free(reads);
	return err;
}
