/* inplace_unsettled.c: see inplace_unsettled.h for the rules. */
#include "data/store/format3/inplace_unsettled.h"

#include "base/prng.h"
#include "data/store/flush.h"

#define FLUSH_BLOCKS	  8192u	 /* first touches: after so many there is a flush, whoever asks for it */
#define UNSETTLED_MAX	  24576u /* blocks; then first touches wait: a recovery has to verify them (S5) */
#define UNSETTLED_BUCKETS 4096u

struct unsettled {
	struct unsettled *hash_next;
	struct list link; /* by age of the last change */
	uint64_t layer;
	uint32_t index;
	uint16_t mask;
	uint64_t seq;	       /* the newest record about it */
	uint64_t flushes_seen; /* flushes begun when the first of its blocks was complete */
	struct sector_hashes hashes;
};

struct unsettled_table {
	struct flush *flush;
	struct unsettled *buckets[UNSETTLED_BUCKETS];
	struct list unsettled;
	uint32_t unsettled_blocks;
	uint32_t unflushed_blocks; /* of them, at least: since the last flush began */
	uint32_t ahead;
	struct waitq ahead_left;
	uint64_t moved_seq;
};

struct unsettled_table *unsettled_new(struct flush *f)
{
	struct unsettled_table *t = mem_zalloc(sizeof(*t));
	t->flush = f;
	list_init(&t->unsettled);
	waitq_init(&t->ahead_left);
	return t;
}

void unsettled_free(struct unsettled_table *t)
{
	unsettled_forget(t, UINT64_MAX);
	free(t);
}

static struct unsettled **bucket(struct unsettled_table *t, uint64_t layer, uint32_t index)
{
	return &t->buckets[hash_u64(layer << 32 ^ index) % UNSETTLED_BUCKETS];
}

static struct unsettled *unsettled_find(struct unsettled_table *t, uint64_t layer, uint32_t index)
{
	struct unsettled *u = *bucket(t, layer, index);
	while (u && !(u->layer == layer && u->index == index))
		u = u->hash_next;
	return u;
}

static void unsettled_remove(struct unsettled_table *t, struct unsettled *u)
{
	struct unsettled **link = bucket(t, u->layer, u->index);
	while (*link != u)
		link = &(*link)->hash_next;
	*link = u->hash_next;
	list_del(&u->link);
	t->unsettled_blocks -= (unsigned)__builtin_popcount(u->mask);
	free(u);
}

void unsettled_add(struct unsettled_table *t, uint64_t layer, uint32_t index, uint16_t mask, uint64_t seq,
		   const struct sector_hashes *hashes)
{
	struct unsettled *u = unsettled_find(t, layer, index);
	if (list_empty(&t->unsettled))
		flush_settle_later(t->flush);
	if (u && u->seq <= flush_settled_seq(t->flush)) {
		unsettled_remove(t, u);
		u = NULL;
	}
	if (!u) {
		u = mem_zalloc(sizeof(*u));
		*u = (struct unsettled){.hash_next = *bucket(t, layer, index),
					.layer = layer,
					.index = index,
					.flushes_seen = flush_count(t->flush)};
		*bucket(t, layer, index) = u;
		list_init(&u->link);
	} else {
		list_del(&u->link);
	}
	list_add_tail(&t->unsettled, &u->link);
	t->unsettled_blocks += (unsigned)__builtin_popcount(mask & (uint16_t)~u->mask);
	u->mask |= mask;
	u->seq = u64_max(u->seq, seq);
	for (unsigned block = 0; block < BLOCKS_PER_CLUSTER; block++) {
		if (mask >> block & 1)
			memcpy(u->hashes.of[block], hashes->of[block], sizeof(u->hashes.of[block]));
	}
	t->unflushed_blocks += (unsigned)__builtin_popcount(mask);
	if (t->unflushed_blocks >= FLUSH_BLOCKS)
		flush_wake(t->flush);
}

const uint32_t *unsettled_hashes(struct unsettled_table *t, uint64_t layer, uint32_t index, unsigned block)
{
	const struct unsettled *u = unsettled_find(t, layer, index);
	assert(u && (u->mask >> block & 1));
	return u->hashes.of[block];
}

uint16_t unsettled_get(struct unsettled_table *t, uint64_t layer, uint32_t index, uint16_t mask,
		       uint64_t *seq)
{
	if (list_empty(&t->unsettled))
		return 0;
	struct unsettled *u = unsettled_find(t, layer, index);
	if (!u || u->seq <= flush_settled_seq(t->flush))
		return 0;
	*seq = u->seq;
	return u->mask & mask;
}

bool unsettled_ahead_enter(struct unsettled_table *t, uint64_t layer, uint32_t index)
{
	struct unsettled *u = unsettled_find(t, layer, index);
	if (flush_is_running(t->flush) || !u || u->flushes_seen != flush_count(t->flush))
		return false;
	t->ahead++;
	return true;
}

void unsettled_ahead_leave(struct unsettled_table *t)
{
	assert(t->ahead > 0);
	if (--t->ahead == 0)
		waitq_wake_all(&t->ahead_left);
}

void unsettled_moved(struct unsettled_table *t, uint64_t seq)
{
	t->moved_seq = u64_max(t->moved_seq, seq);
}

bool unsettled_moves_are_durable(const struct unsettled_table *t)
{
	return t->moved_seq <= flush_durable_seq(t->flush);
}

/* ---- for flush.c ---- */

void unsettled_flush_begin(struct unsettled_table *t)
{
	while (t->ahead > 0)
		waitq_wait(&t->ahead_left);
	t->unflushed_blocks = 0;
}

void unsettled_forget(struct unsettled_table *t, uint64_t settled_seq)
{
	struct unsettled *u, *next;
	list_for_each_safe (u, next, &t->unsettled, link) {
		if (u->seq > settled_seq)
			break;
		unsettled_remove(t, u);
	}
}

bool unsettled_exist(const struct pool *pool)
{
	return !list_empty(&pool->unsettled->unsettled);
}

bool unsettled_needs_flush(const struct unsettled_table *t)
{
	return t->unflushed_blocks >= FLUSH_BLOCKS;
}

bool unsettled_is_full(const struct unsettled_table *t)
{
	return t->unsettled_blocks >= UNSETTLED_MAX;
}

int unsettled_promise(struct pool *pool, uint64_t seq)
{
	return pool->checksums ? flush_settle(pool->flush, seq) : 0;
}
