/*
 * cow_legacy.c: the entries that a converted pool still has in format 3. Their checksums are in the old table, which no longer changes.
 *
 * A cluster is in a layer's old map or in its new one, never in both. The first record about it moves it, and makes its unused blocks holes.
 */
#include "base/crc32c.h"
#include "data/store/format3/checksum_format.h"
#include "data/store/format3/format3.h"
#include "data/store/cow/cow_impl.h"

struct sums_page {
	uint32_t index, references;
	struct checksum_page_disk *image;
};

void sums_page_release(struct sums_page *p)
{
	if (!p || --p->references)
		return;
	free(p->image);
	free(p);
}

/* A record would store the loss of its checksums, so a read error that may pass is waited out. */
static bool sums_read(struct pool *pool, struct checksum_page_disk *d, uint32_t index)
{
	uint64_t nonce;
	const uint64_t offset_bytes = checksum_slot_offset(pool, index + 1, &nonce);
	for (unsigned tries = 0; checksum_evidence_read(pool, d, offset_bytes) != 0; tries++) {
		if (tries == READ_TRIES)
			return false;
		fiber_sleep(READ_WAIT_NS);
	}
	return le64_get(d->nonce) == nonce &&
	       (le32_get(d->index) == index ||
		le32_get(d->crc) != crc32c_around(d, sizeof(*d), offsetof(struct checksum_page_disk, crc)));
}

/* C7: a damaged page is used all the same. One that cannot be read, or belongs elsewhere, has lost its checksums. */
struct sums_page *sums_page_load(struct pool *pool, uint32_t index)
{
	struct sums_page *p = mem_alloc(sizeof(*p)), **slot = &pool->cow->sums_pages[index % COW_SUMS_PAGES];
	*p = (struct sums_page){.index = index, .references = 1, .image = (void *)page_image_alloc()};
	if (index + 1 >= table_clusters(&pool->table) * PAGES_PER_CLUSTER ||
	    !sums_read(pool, p->image, index)) {
		memset(p->image, 0, sizeof(*p->image));
		(void)!pool_disk_check(pool); /* a disk that is away must not cost them all */
	}
	sums_page_release(*slot);
	*slot = p;
	p->references++;
	return p;
}

static int sums_find(struct fetch *f, uint32_t cluster, struct cow_entry *out)
{
	const uint32_t index = cluster / CHECKSUM_PAGE_CLUSTERS;
	const struct sums_page *p = f->pool->cow->sums_pages[index % COW_SUMS_PAGES];
	for (size_t i = 0; !p || p->index != index; p = f->items[i++].sums)
		if (i == f->count) {
			f->wanted = (struct fetched){.is_sums = true, .index = index};
			return COW_AGAIN;
		}
	FOR_EACH_BLOCK (b, entry_data(out))
		out->sum[b] = le32_get(p->image->sums[cluster % CHECKSUM_PAGE_CLUSTERS][b]);
	return 0;
}

int legacy_find(struct fetch *f, struct layer *l, uint32_t index, uint32_t *end, struct cow_entry *out)
{
	struct tree *t = &l->map;
	struct page *p = NULL;
	if ((!t->root.page && list_empty(&t->pages)) ||
	    index / PAGE_FANOUT >= tree_leaf_capacity(t->root.height))
		return 0;
	for (unsigned level = t->root.height; level-- > 0;) {
		const uint64_t span = tree_leaf_capacity(level + 2);
		*end = (uint32_t)u64_min(*end, (index / span + 1) * span);
		if (p && !page_has_child(p, index / span))
			return 0;
		int err = fetch_page(f, t, level, index / span, false, &p);
		if (err)
			return err;
	}
	assert(p); /* a tree without height has no capacity */
	const struct map_entry *e = map_entry_view(p, index);
	uint32_t count = 1;
	while (!e->cluster && index + count < *end && memcmp(e, e + count, sizeof(*e)) == 0)
		count++;
	*end = index + count;
	*out = (struct cow_entry){
		.defined = e->defined, .zero = e->zero, .lost = e->lost, .is_legacy = e->defined != 0};
	FOR_EACH_BLOCK (b, entry_data(out))
		out->address[b] = (uint64_t)e->cluster * COW_BLOCKS + b;
	return e->cluster && !f->skips_sums ? sums_find(f, e->cluster, out) : 0;
}

void legacy_remove(struct layer *l, uint32_t index, uint32_t end, uint64_t seq)
{
	struct map_entry *e =
		(struct map_entry *)page_edit(page_peek(&l->map, 0, index / PAGE_FANOUT, NULL)) +
		index % PAGE_FANOUT;
	const uint16_t data = e->defined & (uint16_t)~e->zero;
	if (data && data != UINT16_MAX)
		holes_add(l->map.pool, e->cluster, (uint16_t)~data, seq, true);
	layer_count_clusters(l, -(data != 0));
	layer_count_blocks(l, mask_count(data));
	memset(e, 0, (end - index) * sizeof(*e));
}

int legacy_forget(struct fetch *f, struct layer *l, uint32_t index, uint32_t *end)
{
	struct cow_entry old = {0};
	int err = l->map.lost ? 0 : legacy_find(f, l, index, end, &old);
	if (err || !old.is_legacy)
		return err;
	struct map_entry *entries = page_edit(page_peek(&l->map, 0, index / PAGE_FANOUT, NULL));
	memset(entries + index % PAGE_FANOUT, 0, (*end - index) * sizeof(*entries));
	layer_count_clusters(l, -(entry_data(&old) != 0));
	layer_count_blocks(l, mask_count(entry_data(&old)));
	return 0;
}

int legacy_census_add(struct pool *pool, struct census *c)
{
	const struct table *t = &pool->table;
	struct layer *l;
	for (const struct table_run *r = t->runs; r < t->runs + t->run_count; r++)
		memset(c->used + r->first, 0xff, r->count * sizeof(*c->used));
	list_for_each (l, catalog_layers(pool->catalog), age) {
		struct page *p;
		int err;
		for (uint64_t leaf = 0; (err = page_next_leaf(&l->map, &leaf, &p)) == 0; leaf++) {
			for (uint32_t i = 0; i < PAGE_FANOUT; i++)
				c->used[map_entry_view(p, i)->cluster] = UINT16_MAX;
			page_unpin(p);
		}
		if (err != OXE_NOENT)
			return err;
	}
	return 0;
}
