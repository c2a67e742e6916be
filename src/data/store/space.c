/*
 * space.c: see space.h for the picture.
 *
 * `blocked` holds the clusters whose bit is 0 but which may not be handed out: those in windows, in quarantine, and held.
 * Quarantine is a FIFO by journal block; behind it stand two generations of readers: a batch that became durable in read
 * generation g is usable when no reader of generation g or earlier is left.
 */
#include "data/store/space.h"

#include "base/array.h"
#include "base/log.h"
#include "base/u32map.h"
#include "data/store/backing.h"
#include "data/store/cow/cow.h"
#include "data/store/discard.h"
#include "data/store/flush.h"
#include "data/store/journal.h"
#include "data/store/metapage.h"
#include "data/store/migrate/migrate.h"
#include "data/store/store.h"

#define WINDOW_MAX     64u
#define AHEAD_CLUSTERS (BACKING_AHEAD_BYTES / POOL_CLUSTER_BYTES)

struct freed {
	uint32_t cluster;
	uint16_t mask; /* of blocks */
	uint64_t seq;
};

struct freed_queue { /* a ring-less FIFO: taken from `first`, compacted when empty */
	struct freed *items;
	size_t first, count, capacity;
};

struct freed_list {
	struct freed *items;
	size_t count, capacity;
};

struct space {
	struct pool *pool;
	struct tree bitmap;
	uint32_t *free_in_leaf; /* 0 bits that belong to clusters anyone may own */
	bool *lost;		/* by leaf: the page cannot be believed */
	bool *counted; /* by leaf: free_in_leaf is of its own bits, not what the page above remembers */
	uint64_t leaf_count, free_bits, cursor;
	uint64_t reserve_clusters;
	uint64_t ahead_from, ahead_to; /* told to the disk as about to be written */

	struct u32map blocked;
	uint64_t held; /* while they are discarded */
	struct list windows;
	struct freed_queue quarantine; /* waiting for their record */
	struct freed_list draining[2]; /* waiting for readers, by read generation & 1 */
	uint32_t readers[2];
	uint32_t waiting[2]; /* fibers in space_readers_wait, in the same way */
	uint64_t read_generation;
	struct waitq drained;
};

static void freed_list_add(struct freed_list *l, struct freed value)
{
	ARRAY_MAKE_SPACE(l->items, l->count, l->capacity);
	l->items[l->count++] = value;
}

/* ---- making and loading ------------------------------------------------------------------------------------------- */

uint64_t space_bitmap_leaves(uint64_t cluster_count)
{
	return u64_div_up(cluster_count, BITMAP_BITS_PER_PAGE);
}

/* Clusters of a leaf that can be owned: not the superblocks, the journal, or beyond the end. */
static uint32_t leaf_span(const struct space *s, uint64_t leaf, uint64_t *first)
{
	uint64_t low = u64_max(leaf * BITMAP_BITS_PER_PAGE, s->pool->first_cluster);
	uint64_t high = u64_min((leaf + 1) * BITMAP_BITS_PER_PAGE, s->pool->cluster_count);
	*first = low;
	return high > low ? (uint32_t)(high - low) : 0;
}

static void size_to_pool(struct space *s)
{
	uint64_t first, old_count = s->leaf_count;
	s->leaf_count = space_bitmap_leaves(s->pool->cluster_count);
	s->free_in_leaf = mem_realloc(s->free_in_leaf, s->leaf_count * sizeof(*s->free_in_leaf));
	s->lost = mem_realloc(s->lost, s->leaf_count * sizeof(*s->lost));
	s->counted = mem_realloc(s->counted, s->leaf_count * sizeof(*s->counted));
	for (uint64_t i = old_count; i < s->leaf_count; i++) {
		s->free_in_leaf[i] = leaf_span(s, i, &first);
		s->lost[i] = s->counted[i] = false;
	}
	/* Two thirds of it are taken already where there is a larder (checkpoint.c). */
	uint64_t parts = pool_is_thin(s->pool) ? 1 : 3;
	s->reserve_clusters = 2 + parts * (s->pool->dirty_limit + 64) / PAGES_PER_CLUSTER;
}

struct space *space_new(struct pool *pool)
{
	struct space *s = mem_zalloc(sizeof(*s));
	s->pool = pool;
	s->cursor = pool->first_cluster;
	list_init(&s->windows);
	waitq_init(&s->drained);
	tree_init(&s->bitmap, pool, PAGE_BITMAP, 0, (struct root){0});
	return s;
}

void space_free(struct space *s)
{
	free(s->draining[0].items);
	free(s->draining[1].items);
	free(s->quarantine.items);
	free(s->free_in_leaf);
	free(s->lost);
	free(s->counted);
	u32map_free(&s->blocked);
	free(s);
}

uint32_t space_leaf_count(const struct space *s, uint64_t leaf, const struct page *p)
{
	const le64 *words = page_view(p);
	uint64_t first;
	uint32_t span = leaf_span(s, leaf, &first), used = 0;
	for (uint64_t bit = first % BITMAP_BITS_PER_PAGE, end = bit + span, step; bit < end; bit += step) {
		uint64_t word = le64_get(words[bit / 64]) >> bit % 64;
		step = u64_min(64 - bit % 64, end - bit);
		used += (unsigned)__builtin_popcountll(word << (64 - step));
	}
	return span - used;
}

/* What is given back below it is not noted, so it must not be believed again. */
static void leaf_lose(struct space *s, uint64_t leaf)
{
	if (s->lost[leaf])
		return;
	s->lost[leaf] = true;
	s->free_bits -= u64_min(s->free_bits, s->free_in_leaf[leaf]);
	s->free_in_leaf[leaf] = 0;
	s->pool->pages_lost++;
	LOG_ERROR("pool.bitmap_page_lost",
		  "part of the free-space bitmap is lost: that part of the pool is not allocated from until "
		  "the next start",
		  F_UUID("pool", &s->pool->ident.id), F_U64("first_cluster", leaf * BITMAP_BITS_PER_PAGE));
}

static int leaf_disown(struct space *s, uint64_t leaf)
{
	leaf_lose(s, leaf);
	return page_disown(&s->bitmap, leaf);
}

/* The bits are the truth. Written again, the leaf tells the page above. */
static void leaf_count_again(struct space *s, uint64_t leaf, struct page *p)
{
	uint32_t free_bits = space_leaf_count(s, leaf, p);
	s->counted[leaf] = true;
	if (free_bits == s->free_in_leaf[leaf])
		return;
	s->free_bits = s->free_bits - s->free_in_leaf[leaf] + free_bits;
	s->free_in_leaf[leaf] = free_bits;
	page_edit(p);
}

/* Pinned; NULL if it is lost, which may turn out only now: a start reads no leaves. */
static int leaf_pin(struct space *s, uint64_t leaf, struct page **out)
{
	*out = NULL;
	if (s->lost[leaf])
		return 0;
	int err = page_get(&s->bitmap, 0, leaf, true, out);
	if (!err && !s->counted[leaf])
		leaf_count_again(s, leaf, *out);
	if (err != OXE_CORRUPT)
		return err;
	*out = NULL;
	return leaf_disown(s, leaf);
}

int space_leaf_renew(struct space *s, uint64_t leaf)
{
	struct page *p;
	int err = leaf_pin(s, leaf, &p);
	if (!err && p) {
		page_edit(p);
		page_unpin(p);
	}
	return err;
}

static int load_single_leaf(struct space *s)
{
	struct page *p;
	int err = page_get(&s->bitmap, 0, 0, true, &p);
	if (err)
		return err == OXE_CORRUPT ? leaf_disown(s, 0) : err;
	s->free_in_leaf[0] = space_leaf_count(s, 0, p);
	page_unpin(p);
	return 0;
}

static void leaf_count_take(struct space *s, uint64_t leaf, const struct inner_entry *e)
{
	if (e->page && e->generation == 0) {
		leaf_lose(s, leaf);
		s->pool->pages_disowned++;
	} else if (e->page && e->aux <= s->free_in_leaf[leaf]) {
		s->free_in_leaf[leaf] = e->aux;
	}
}

/* The level above the leaves remembers how much is free below each: one page for 496 GiB of pool. */
static int load_leaf_counts(struct space *s)
{
	for (uint64_t leaf = 0; leaf < s->leaf_count; leaf += PAGE_FANOUT) {
		struct page *p;
		int err = page_get(&s->bitmap, 1, leaf / PAGE_FANOUT, true, &p);
		for (uint64_t i = 0; err == OXE_CORRUPT && i < PAGE_FANOUT && leaf + i < s->leaf_count; i++)
			leaf_lose(s, leaf + i);
		if (err == OXE_CORRUPT) {
			err = leaf_disown(s, leaf);
			if (err)
				return err;
			continue;
		}
		if (err)
			return err;
		const struct inner_entry *e = page_view(p);
		for (uint64_t i = 0; i < PAGE_FANOUT && leaf + i < s->leaf_count; i++)
			leaf_count_take(s, leaf + i, &e[i]);
		page_unpin(p);
	}
	return 0;
}

int space_load(struct space *s, struct root bitmap)
{
	size_to_pool(s);
	tree_init(&s->bitmap, s->pool, PAGE_BITMAP, 0, bitmap);
	int err = tree_raise(&s->bitmap, s->leaf_count);
	if (!err)
		err = s->leaf_count == 1 ? load_single_leaf(s) : load_leaf_counts(s);
	for (uint64_t i = 0; !err && i < s->leaf_count; i++)
		s->free_bits += s->free_in_leaf[i];
	return err;
}

struct root space_bitmap_root(const struct space *s)
{
	return s->bitmap.root;
}

int space_grow_prepare(struct space *s, uint64_t cluster_count, struct page **last)
{
	*last = NULL;
	int err = leaf_pin(s, s->leaf_count - 1, last);
	return err ? err : tree_raise(&s->bitmap, space_bitmap_leaves(cluster_count));
}

/* The pool's cluster_count is already the new one. No bit of the last leaf changes, but the page above has to learn how many count now. */
void space_grow(struct space *s, uint64_t old_cluster_count)
{
	uint64_t last = s->leaf_count - 1;
	uint64_t in_last =
		u64_min(s->pool->cluster_count, s->leaf_count * BITMAP_BITS_PER_PAGE) - old_cluster_count;
	if (!s->lost[last]) {
		s->free_in_leaf[last] += (uint32_t)in_last;
		page_edit(page_peek(&s->bitmap, 0, last, NULL));
	}
	s->free_bits += s->pool->cluster_count - old_cluster_count - (s->lost[last] ? in_last : 0);
	size_to_pool(s);
}

/* ---- making lost pages again -------------------------------------------------------------------------------------------- */

static void bit_set(void *bits, uint32_t cluster)
{
	((uint8_t *)bits)[cluster / 8] |= (uint8_t)(1u << cluster % 8);
}

static void bits_of_usage(void *bits, const struct usage_entry *e)
{
	bit_set(bits, e->cluster);
}

/* A bit for each cluster that has an owner. OXE_CORRUPT: not all owners are known. */
static int owners_collect(struct space *s, uint8_t *bits)
{
	if (catalog_is_damaged(s->pool->catalog) || s->pool->records_lost)
		return OXE_CORRUPT;
	metapages_walk(s->pool->metapages, bits_of_usage, bits);
	return old_clusters_walk(s->pool, bit_set, bits) ?: cow_owners_collect(s->pool, bits);
}

static int leaf_rebuild(struct space *s, uint64_t leaf, const uint8_t *bits)
{
	struct page *p;
	int err = page_drop_lost(&s->bitmap, leaf);
	if (!err)
		err = page_get(&s->bitmap, 0, leaf, true, &p);
	if (err)
		return err;
	uint64_t first = leaf * BITMAP_BITS_PER_PAGE;
	uint64_t count = u64_min(s->pool->cluster_count - first, BITMAP_BITS_PER_PAGE);
	memcpy(page_edit(p), bits + first / 8, u64_div_up(count, 8));
	s->lost[leaf] = false;
	s->free_in_leaf[leaf] = space_leaf_count(s, leaf, p);
	s->free_bits += s->free_in_leaf[leaf];
	s->pool->pages_lost--;
	page_unpin(p);
	return 0;
}

static bool any_lost(const struct space *s)
{
	for (uint64_t leaf = 0; leaf < s->leaf_count; leaf++) {
		if (s->lost[leaf])
			return true;
	}
	return false;
}

int space_rebuild_lost(struct space *s)
{
	if (!any_lost(s))
		return 0;
	uint8_t *bits = calloc(1, s->pool->cluster_count / 8 + 1);
	if (!bits)
		return OXE_NOMEM;
	int err = owners_collect(s, bits);
	for (uint64_t leaf = 0; !err && leaf < s->leaf_count; leaf++)
		err = s->lost[leaf] ? leaf_rebuild(s, leaf, bits) : 0;
	if (!err && s->leaf_count > 1) /* the old leaves, if it was a page above them */
		err = stray_pages_free(s->pool);
	LOG_WARN("pool.bitmap_rebuilt", "rebuilt the free-space bitmap from the layer maps",
		 F_UUID("pool", &s->pool->ident.id), F_ERR(err));
	free(bits);
	return err == OXE_CORRUPT ? 0 : err;
}

/* ---- readers and quarantine ------------------------------------------------------------------------------------------ */

static void release_drained(struct space *s)
{
	unsigned old = (s->read_generation + 1) & 1;
	while (s->readers[old] == 0) {
		struct freed_list *l = &s->draining[old];
		bool younger_wait = s->draining[old ^ 1].count + s->waiting[old ^ 1] > 0;
		for (size_t i = 0; i < l->count; i++)
			holes_release(s->pool, l->items[i].cluster, l->items[i].mask);
		if (l->count + s->waiting[old] > 0)
			waitq_wake_all(&s->drained);
		l->count = 0;
		s->waiting[old] = 0;
		if (!younger_wait)
			return;
		s->read_generation++; /* new readers count on the other side; what waited there drains next */
		old ^= 1;
	}
}

uint32_t space_read_enter(struct space *s)
{
	uint32_t side = s->read_generation & 1;
	s->readers[side]++;
	return side;
}

void space_read_leave(struct space *s, uint32_t side)
{
	assert(s->readers[side] > 0);
	if (--s->readers[side] == 0)
		release_drained(s);
}

void space_readers_wait(struct space *s)
{
	uint64_t mine = s->read_generation; /* the readers there are now are of this one or the one before */
	s->waiting[mine & 1]++;
	release_drained(s);
	while (s->read_generation == mine || (s->read_generation == mine + 1 && s->readers[mine & 1] > 0))
		waitq_wait(&s->drained);
}

void space_durable(struct space *s, uint64_t seq)
{
	struct freed_queue *q = &s->quarantine;
	bool moved = false;
	for (; q->count > 0 && q->items[q->first].seq <= seq; q->first++, q->count--, moved = true)
		freed_list_add(&s->draining[s->read_generation & 1], q->items[q->first]);
	if (q->count == 0)
		q->first = 0;
	if (moved)
		release_drained(s);
}

static void freed_queue_add(struct freed_queue *q, struct freed freed)
{
	if (q->first + q->count == q->capacity) {
		if (q->count > 0)
			memmove(q->items, q->items + q->first, q->count * sizeof(*q->items));
		q->first = 0;
		if (q->count * 2 >= q->capacity) {
			q->capacity = q->capacity ? q->capacity * 2 : 64;
			q->items = mem_realloc(q->items, q->capacity * sizeof(*q->items));
		}
	}
	q->items[q->first + q->count++] = freed;
}

void space_quarantine_blocks(struct space *s, uint32_t cluster, uint16_t mask, uint64_t seq)
{
	freed_queue_add(&s->quarantine, (struct freed){cluster, mask, seq});
}

void space_quarantine_cancel(struct space *s, uint64_t address)
{
	const uint16_t bit = (uint16_t)(1u << address % COW_BLOCKS);
	for (size_t i = s->quarantine.count; i-- > 0;) {
		struct freed *freed = &s->quarantine.items[s->quarantine.first + i];
		if (freed->cluster == address / COW_BLOCKS && (freed->mask & bit)) {
			freed->mask ^= bit;
			return;
		}
	}
}

static void draining_wait(struct space *s)
{
	if (s->draining[0].count + s->draining[1].count > 0)
		space_readers_wait(s);
}

void space_drain(struct space *s)
{
	draining_wait(s);
	while (s->held > 0)
		waitq_wait(&s->drained);
}

bool space_has_quarantine(const struct space *s)
{
	return s->quarantine.count + s->draining[0].count + s->draining[1].count > 0;
}

/* ---- clusters -------------------------------------------------------------------------------------------------------- */

static uint64_t usable(const struct space *s, uint64_t keep)
{
	uint64_t taken = s->blocked.count + keep;
	return s->free_bits > taken ? s->free_bits - taken : 0;
}

uint64_t space_usable_clusters(const struct space *s)
{
	return usable(s, 0);
}

int space_bitmap_pin(struct space *s, uint32_t cluster, struct page **out)
{
	*out = NULL;
	if (cluster < s->pool->first_cluster || cluster >= s->pool->cluster_count)
		return OXE_CORRUPT;
	return leaf_pin(s, cluster / BITMAP_BITS_PER_PAGE, out);
}

bool space_bitmap_is_ready(struct space *s, uint32_t cluster)
{
	const uint64_t leaf = cluster / BITMAP_BITS_PER_PAGE;
	return s->lost[leaf] || (s->counted[leaf] && page_peek(&s->bitmap, 0, leaf, NULL));
}

static int mark(struct space *s, uint32_t cluster, bool used)
{
	if (cluster < s->pool->first_cluster || cluster >= s->pool->cluster_count)
		return OXE_CORRUPT;
	uint64_t leaf = cluster / BITMAP_BITS_PER_PAGE, bit = cluster % BITMAP_BITS_PER_PAGE;
	if (s->lost[leaf])
		return 0;
	struct page *p = page_peek(&s->bitmap, 0, leaf, NULL);
	assert(p); /* the caller pinned it: space_bitmap_pin, or a window */
	const uint8_t *bits = page_view(p);
	if ((bits[bit / 8] >> bit % 8 & 1) == used)
		return OXE_CORRUPT;
	uint8_t *edit = page_edit(p);
	edit[bit / 8] ^= (uint8_t)(1u << bit % 8);
	s->free_in_leaf[leaf] += used ? -1u : 1u;
	s->free_bits += used ? -(uint64_t)1 : 1;
	return 0;
}

int space_mark_used(struct space *s, uint32_t cluster)
{
	int err = mark(s, cluster, true);
	if (!err)
		u32map_remove(&s->blocked, cluster); /* it left its window */
	return err;
}

/* False: no bit was cleared. */
static bool unmark(struct space *s, uint32_t cluster)
{
	int err = mark(s, cluster, false);
	if (err)
		pool_contradicted(s->pool, "cluster", cluster);
	return !err && !s->lost[cluster / BITMAP_BITS_PER_PAGE];
}

int space_claim(struct space *s, uint32_t cluster)
{
	if (cluster < s->pool->first_cluster || cluster >= s->pool->cluster_count)
		return OXE_CORRUPT;
	const struct page *leaf = page_peek(&s->bitmap, 0, cluster / BITMAP_BITS_PER_PAGE, NULL);
	return leaf && space_is_owned(leaf, cluster) ? 0 : space_mark_used(s, cluster);
}

static bool cluster_is_free(const struct space *s, const uint8_t *bits, uint64_t cluster)
{
	uint64_t bit = cluster % BITMAP_BITS_PER_PAGE;
	return !(bits[bit / 8] >> bit % 8 & 1) && !u32map_get(&s->blocked, (uint32_t)cluster, NULL);
}

/* The first run of up to `want` free clusters in [from, to), all under one page. Length 0: none. */
static uint32_t find_run(const struct space *s, const struct page *p, uint64_t from, uint64_t to,
			 uint32_t want, uint64_t *start)
{
	const uint8_t *bits = page_view(p);
	uint32_t length = 0;
	for (uint64_t c = from; c < to && length < want; c++) {
		if (length == 0 && c % 8 == 0 && bits[c % BITMAP_BITS_PER_PAGE / 8] == 0xff) {
			c += 7;
			continue;
		}
		if (cluster_is_free(s, bits, c)) {
			if (length++ == 0)
				*start = c;
		} else if (length > 0) {
			break;
		}
	}
	return length;
}

/* Search one leaf, from `from` on. A pinned page and a run, or length 0 and no pin. */
static int search_leaf(struct space *s, uint64_t leaf, uint64_t from, uint32_t want, struct page **page,
		       uint64_t *start, uint32_t *length)
{
	uint64_t first;
	uint64_t to = leaf_span(s, leaf, &first);
	to += first;
	*length = 0;
	if (s->free_in_leaf[leaf] == 0)
		return 0;
	int err = leaf_pin(s, leaf, page);
	if (err || !*page)
		return err;
	*length = find_run(s, *page, u64_max(first, from), to, want, start);
	if (*length == 0)
		page_unpin(*page);
	return 0;
}

/* Next fit over the whole pool. A leaf that cannot be read is passed over: it costs its own clusters, not the pool (S9). */
static int find_clusters(struct space *s, uint32_t want, struct page **page, uint64_t *start,
			 uint32_t *length)
{
	uint64_t first_leaf = s->cursor / BITMAP_BITS_PER_PAGE;
	int err = 0;
	for (uint64_t i = 0; i <= s->leaf_count; i++) {
		uint64_t leaf = (first_leaf + i) % s->leaf_count;
		int leaf_err = search_leaf(s, leaf, i == 0 ? s->cursor : 0, want, page, start, length);
		err = leaf_err ? leaf_err : err;
		if (!leaf_err && *length > 0) {
			s->cursor = *start + *length;
			if (s->cursor >= s->pool->cluster_count)
				s->cursor = s->pool->first_cluster;
			return 0;
		}
	}
	return err ? err : OXE_NOSPC;
}

static void windows_take_back(struct space *s)
{
	while (!list_empty(&s->windows))
		space_window_release(s, list_first(&s->windows, struct space_window, link));
}

/* Takes other writers' windows back before it says that the pool is full. */
static int make_usable(struct space *s)
{
	if (!checkpoint_is_affordable(s->pool))
		return OXE_NOSPC;
	if (usable(s, s->reserve_clusters) == 0)
		windows_take_back(s);
	return usable(s, s->reserve_clusters) ? 0 : OXE_NOSPC;
}

/* Writers move through the pool in one direction: tell the disk where they will be next, before they are there. */
static void expect_ahead(struct space *s, uint64_t start)
{
	bool is_inside = start >= s->ahead_from && start < s->ahead_to;
	if (is_inside && s->ahead_to - start > AHEAD_CLUSTERS / 2)
		return;
	uint64_t from = is_inside ? s->ahead_to : start;
	s->ahead_from = start;
	s->ahead_to = u64_min(from + AHEAD_CLUSTERS, s->pool->cluster_count);
	if (s->ahead_to > from)
		rt_disk_expect(s->pool->disk, (s->ahead_to - from) * POOL_CLUSTER_BYTES,
			       from * POOL_CLUSTER_BYTES);
}

int space_window_fill(struct space *s, struct space_window *w)
{
	struct page *page;
	uint64_t start;
	uint32_t length;
	while (w->next == w->end) {
		int err = make_usable(s);
		if (err)
			return err;
		w->want = (uint32_t)u64_min(w->want ? w->want * 2 : 1, WINDOW_MAX);
		uint32_t want = (uint32_t)u64_min(w->want, u64_div_up(usable(s, s->reserve_clusters), 8));
		const struct backing_space below = backing_space(s->pool);
		const uint64_t backed = (below.supply_bytes ?: below.room_bytes) / POOL_CLUSTER_BYTES;
		if (!backed) {
			s->pool->margin_refused_ns = rt_now_ns(s->pool->rt);
			return OXE_NOSPC;
		}
		if (backed < s->blocked.count) /* windows have no space under them yet */
			windows_take_back(s);
		/* The only room is in free clusters that the file holds, and the next free one may be another. So they go back to the file system
		 * while the writer waits (trash_retry). A file without discards has grown from its start, so there they are the first. */
		if (!below.supply_bytes && discard_reclaim(s->pool->discard))
			return OXE_NOSPC;
		if (!below.supply_bytes)
			s->cursor = s->pool->first_cluster;
		want = (uint32_t)u64_min(want, (backed + 7) / 8);
		err = find_clusters(s, want, &page, &start, &length);
		if (err)
			return err;
		if (w->next != w->end || usable(s, s->reserve_clusters) < length) { /* somebody was faster */
			page_unpin(page);
			continue;
		}
		if (!below.supply_bytes && start * POOL_CLUSTER_BYTES >= below.allocated_bytes) {
			page_unpin(page);
			return OXE_NOSPC;
		}
		if (below.supply_bytes >= 4 * BACKING_AHEAD_BYTES)
			expect_ahead(s, start);
		w->next = (uint32_t)start;
		w->end = w->next + length;
		w->bitmap = page; /* keeps the pin */
		for (uint32_t c = w->next; c < w->end; c++)
			u32map_put(&s->blocked, c, 0);
		list_add_tail(&s->windows, &w->link);
	}
	return 0;
}

static void window_empty(struct space_window *w)
{
	list_del(&w->link);
	page_unpin(w->bitmap);
	w->next = w->end = 0;
	w->bitmap = NULL;
}

/* The caller pins the bitmap page again if it suspends before the record is applied. */
uint32_t space_window_take(struct space_window *w)
{
	assert(w->next < w->end);
	uint32_t cluster = w->next++;
	if (w->next == w->end)
		window_empty(w);
	return cluster;
}

void space_window_release(struct space *s, struct space_window *w)
{
	if (w->next == w->end)
		return;
	for (uint32_t c = w->next; c < w->end; c++)
		u32map_remove(&s->blocked, c);
	window_empty(w);
	w->want = 0;
}

int space_row_take(struct space *s, uint32_t count, uint64_t *cursor, uint32_t *first)
{
	const uint64_t first_leaf = *cursor / BITMAP_BITS_PER_PAGE;
	for (uint64_t i = 0; i <= s->leaf_count; i++, fiber_yield()) {
		uint64_t start = i ? 0 : *cursor;
		for (uint32_t length = 1; length; start += length) {
			struct page *page;
			int err = search_leaf(s, (first_leaf + i) % s->leaf_count, start, count, &page,
					      &start, &length);
			if (err)
				return err;
			if (length)
				page_unpin(page);
			if (length < count)
				continue;
			if (usable(s, s->reserve_clusters) < count)
				return OXE_NOSPC;
			for (uint32_t c = 0; c < count; c++)
				u32map_put(&s->blocked, (uint32_t)start + c, 0);
			*first = (uint32_t)start;
			*cursor = (start + count) % s->pool->cluster_count;
			return 0;
		}
	}
	return OXE_NOSPC;
}

void space_untake(struct space *s, uint32_t cluster)
{
	u32map_remove(&s->blocked, cluster);
}

/* In a sparse file it has no space until it is written, and a checkpoint must not find out that there is none. */
static int cluster_back(struct pool *pool, uint32_t cluster)
{
	if (!pool_is_thin(pool))
		return 0;
	uint8_t *zeroes = io_alloc(POOL_CLUSTER_BYTES);
	if (!zeroes)
		return OXE_NOMEM;
	memset(zeroes, 0, POOL_CLUSTER_BYTES);
	int err = rt_disk_write(pool->disk, zeroes, POOL_CLUSTER_BYTES,
				(uint64_t)cluster * POOL_CLUSTER_BYTES, 0);
	free(zeroes);
	return err;
}

/* The next best place, no reserve. Windows are taken back and quarantine is hurried along before giving up. */
int space_cluster_take(struct space *s, uint32_t *cluster)
{
	struct page *page;
	uint64_t start;
	uint32_t length;
	if (usable(s, 0) == 0)
		windows_take_back(s);
	int err = find_clusters(s, 1, &page, &start, &length);
	if (err == OXE_NOSPC && space_has_quarantine(s)) {
		err = flush_wait(s->pool->flush);
		if (!err)
			err = find_clusters(s, 1, &page, &start, &length);
	}
	while (err == OXE_NOSPC && s->held > 0) {
		waitq_wait(&s->drained);
		err = find_clusters(s, 1, &page, &start, &length);
	}
	if (err)
		return err;
	u32map_put(&s->blocked, (uint32_t)start, 0);
	err = cluster_back(s->pool, (uint32_t)start);
	u32map_remove(&s->blocked, (uint32_t)start);
	if (!err && mark(s, (uint32_t)start, true))
		assert(false); /* it was free, and its page is pinned */
	page_unpin(page);
	*cluster = (uint32_t)start;
	return err;
}

bool space_cluster_cool(struct space *s, uint32_t cluster)
{
	bool is_free = unmark(s, cluster);
	if (is_free)
		u32map_put(&s->blocked, cluster, 0);
	return is_free;
}

void space_cluster_usable(struct space *s, uint32_t cluster)
{
	u32map_remove(&s->blocked, cluster);
	discard_add(s->pool->discard, cluster);
}

/* What is held will be there when it is needed. */
static int admit_above(const struct space *s, uint64_t kept_clusters)
{
	const uint64_t for_overwrites =
		s->pool->cluster_count * MAP_GROWTH_PERMILLE / 1000 / PAGES_PER_CLUSTER;
	bool has_room = s->free_bits + s->held > s->blocked.count + kept_clusters + for_overwrites;
	return has_room && checkpoint_is_affordable(s->pool) ? 0 : OXE_NOSPC;
}

int space_admit_metadata(const struct space *s)
{
	return admit_above(s, s->reserve_clusters / 2);
}

int space_admit_internal_layer(const struct space *s)
{
	return admit_above(s, s->reserve_clusters / 4);
}

int space_admit_metadata_wait(struct space *s)
{
	const struct freed_queue *q = &s->quarantine;
	struct pool *pool = s->pool;
	int err = space_admit_metadata(s);
	if (!err || !space_has_quarantine(s))
		return err;
	err = q->count ? flush_settle_changes(pool->flush) : 0;
	if (err)
		return err;
	draining_wait(s);
	return space_admit_metadata(s);
}

/* ---- discards -------------------------------------------------------------------------------------------------------- */

bool space_is_owned(const struct page *leaf, uint64_t cluster)
{
	const uint8_t *bits = page_view(leaf);
	uint64_t bit = cluster % BITMAP_BITS_PER_PAGE;
	return bits[bit / 8] >> bit % 8 & 1;
}

bool space_is_free(const struct space *s, const struct page *leaf, uint64_t cluster)
{
	return cluster >= s->pool->first_cluster && cluster < s->pool->cluster_count &&
	       cluster_is_free(s, page_view(leaf), cluster);
}

/* A sparse file gets the space back that it took ahead for the next writers: they have to tell it again. */
void space_hold(struct space *s, uint32_t from, uint32_t to)
{
	for (uint32_t c = from; c < to; c++)
		u32map_put(&s->blocked, c, 0);
	s->held += to - from;
	if (from < s->ahead_to && to > s->ahead_from)
		s->ahead_to = u64_max(s->ahead_from, from);
}

void space_unhold(struct space *s, uint32_t from, uint32_t to)
{
	for (uint32_t c = from; c < to; c++)
		u32map_remove(&s->blocked, c);
	s->held -= to - from;
	waitq_wake_all(&s->drained);
}

uint32_t space_leaf_free(const struct space *s, uint64_t leaf)
{
	return s->free_in_leaf[leaf];
}

struct tree *space_bitmap(struct space *s)
{
	return &s->bitmap;
}

void space_numbers(const struct space *s, struct space_numbers *out)
{
	*out = (struct space_numbers){
		.free_clusters = s->free_bits,
		.usable_clusters = usable(s, s->reserve_clusters),
		.metadata_clusters = metapages_clusters(s->pool->metapages),
		.reserve_clusters = s->reserve_clusters,
	};
}
