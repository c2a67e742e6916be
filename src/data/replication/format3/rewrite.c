/*
 * rewrite.c: bounds how often a block is overwritten between two flushes, so that the replicas can decide it after
 * a power cut (V19).
 *
 * Each replica comes back with the flushed version of a block or with any later one, and only the flushed one is sure
 * to have a checksum. If a block has fewer unflushed versions than the volume has in-sync replicas, then one of them
 * has the flushed version, or two have the same. So a write that would exceed that number waits for a flush.
 *
 * The counts are in a hash table of clusters, with open addressing. A count may be too high, which costs a flush,
 * but never too low.
 */
#include "base/prng.h"
#include "data/replication/format3/private.h"

#define SLOTS_MIN    16u
#define CLUSTERS_MAX NARROW(16384u, 8u) /* with more, a write waits for a flush too. That takes up to 1 MiB */

struct rewrite_slot {
	uint64_t write; /* marks->cached_writes after the last write there; 0: never used */
	uint32_t cluster;
	uint16_t once, twice; /* blocks with at least so many unflushed versions */
};

static bool slot_is_live(const struct mirror *m, const struct rewrite_slot *s)
{
	return s->write > u64_max(m->marks->cached_writes_flushed, m->format3_state->rewrites.flushed);
}

/* That cluster's, or the unused one that it would get. */
static struct rewrite_slot *slot_find(const struct rewrites *t, uint32_t cluster)
{
	assert(t->used < t->capacity && !(t->capacity & (t->capacity - 1)));
	for (uint64_t i = hash_u64(cluster);; i++) {
		struct rewrite_slot *s = &t->slots[i & (t->capacity - 1)];
		if (!s->write || s->cluster == cluster)
			return s;
	}
}

static uint16_t blocks_in(uint64_t cluster, uint64_t offset_bytes, uint64_t len_bytes)
{
	const uint64_t base_bytes = cluster * POOL_CLUSTER_BYTES;
	const uint64_t first = (u64_max(offset_bytes, base_bytes) - base_bytes) / POOL_BLOCK_BYTES;
	const uint64_t end = u64_div_up(u64_min(offset_bytes + len_bytes - base_bytes, POOL_CLUSTER_BYTES),
					POOL_BLOCK_BYTES);
	return (uint16_t)((1u << end) - (1u << first));
}

/* Drops what was flushed, and leaves the table at most half full after `more` clusters. */
static void table_rebuild(struct mirror *m, uint64_t more)
{
	struct rewrites *t = &m->format3_state->rewrites;
	const struct rewrites old = *t;
	uint64_t count = more;
	for (uint32_t i = 0; i < old.capacity; i++)
		count += slot_is_live(m, &old.slots[i]);
	t->used = 0;
	t->capacity = count ? SLOTS_MIN : 0;
	while (t->capacity < 3 * count)
		t->capacity *= 2;
	t->slots = count ? mem_zalloc(t->capacity * sizeof(*t->slots)) : NULL;
	for (uint32_t i = 0; i < old.capacity; i++) {
		if (!slot_is_live(m, &old.slots[i]))
			continue;
		*slot_find(t, old.slots[i].cluster) = old.slots[i];
		t->used++;
	}
	free(old.slots);
}

void rewrites_prune(struct mirror *m)
{
	table_rebuild(m, 0);
}

int rewrite_prepare(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct rewrites *t = &m->format3_state->rewrites;
	if (!t->used)
		return 0;
	const bool has_third = copies_size(m->set->in_sync) >= 3;
	bool needs_flush = t->used >= CLUSTERS_MAX;
	for (uint64_t cluster = offset_bytes / POOL_CLUSTER_BYTES;
	     !needs_flush && cluster * POOL_CLUSTER_BYTES < offset_bytes + len_bytes; cluster++) {
		const struct rewrite_slot *s = slot_find(t, (uint32_t)cluster);
		needs_flush = slot_is_live(m, s) &&
			      (has_third ? s->twice : s->once) & blocks_in(cluster, offset_bytes, len_bytes);
	}
	if (!needs_flush)
		return 0;

	/* Not mirror_flush, which waits for resyncs. Those wait for the caller's blocks. */
	const uint64_t cached_writes = m->marks->cached_writes;
	const int err = request_flush(m);
	if (!err && cached_writes > t->flushed) {
		t->flushed = cached_writes;
		rewrites_prune(m);
	}
	return err;
}

void rewrite_note(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct rewrites *t = &m->format3_state->rewrites;
	/* With lists no block is ever torn. A rebuilding replica counts: it may be in sync before the next flush. */
	if (m->changes->has_lists ||
	    at_most_one(m->set->active & (m->options.expects_checksums ? UINT32_MAX : replicas_verifying(m))))
		return;
	const uint64_t first = offset_bytes / POOL_CLUSTER_BYTES;
	const uint64_t count = u64_div_up(offset_bytes + len_bytes, POOL_CLUSTER_BYTES) - first;
	if (2 * (t->used + count) > t->capacity)
		table_rebuild(m, count);
	for (uint64_t cluster = first; cluster < first + count; cluster++) {
		struct rewrite_slot *s = slot_find(t, (uint32_t)cluster);
		const uint16_t blocks = blocks_in(cluster, offset_bytes, len_bytes);
		t->used += !s->write;
		if (!slot_is_live(m, s))
			*s = (struct rewrite_slot){.cluster = (uint32_t)cluster};
		s->write = m->marks->cached_writes;
		s->twice |= s->once & blocks;
		s->once |= blocks;
		assert(slot_is_live(m, s));
	}
}
