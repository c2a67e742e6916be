/* checksum_accept.c: finds the unverified blocks that volumes use, and accepts a local volume's, without reading other data. See pool_checksums.h. */
#include "base/array.h"
#include "base/text.h"
#include "data/store/format3/checksum_impl.h"
#include "data/store/format3/inplace.h"
#include "data/store/pool_checksums.h"
#include "data/store/vol.h"
#include "rt/pacer.h"

/* The blocks of a cluster for which a mismatch would be unverified (C5). */
static uint16_t blocks_in_doubt(struct checksums *cs, uint32_t cluster)
{
	const uint32_t index = cluster / CHECKSUM_PAGE_CLUSTERS;
	uint16_t mask = 0;
	if (index >= cs->page_count)
		return 0;
	if (regions_have(&cs->suspect, region_of_page(cs, index)))
		return UINT16_MAX;
	struct checksum_page *p = checksum_page_get(cs, index);
	for (unsigned block = 0; block < CHECKSUM_BLOCKS; block++)
		if (checksum_block_is_in_doubt(p, cluster, block))
			mask |= block_mask(block, block);
	checksum_page_unpin(p);
	return mask;
}

/* `entries` is a copy of one leaf, whose clusters the caller keeps from being reused. */
static void leaf_accept(const struct vol *vol, const struct map_entry *entries, uint64_t first_index)
{
	struct pool *pool = vol->pool;
	uint8_t *data = page_image_alloc();
	for (uint32_t i = 0; i < PAGE_FANOUT; i++)
		if (entries[i].cluster)
			checksum_prefetch(pool, (uint64_t)entries[i].cluster * POOL_CLUSTER_BYTES,
					  POOL_CLUSTER_BYTES);
	for (uint32_t i = 0; i < PAGE_FANOUT; i++) {
		const struct map_entry *e = &entries[i];
		unsigned left =
			e->cluster ? e->defined & ~e->zero & blocks_in_doubt(pool->checksums, e->cluster) : 0;
		for (; left; left &= left - 1) {
			const uint64_t inside_bytes = (uint64_t)__builtin_ctz(left) * POOL_BLOCK_BYTES;
			const uint64_t place_bytes = (uint64_t)e->cluster * POOL_CLUSTER_BYTES + inside_bytes;
			const struct checksum_reader reader = {
				vol, data, (first_index + i) * POOL_CLUSTER_BYTES + inside_bytes};
			if (checksum_evidence_read(pool, data, place_bytes) == 0)
				(void)!checksum_verify(pool, place_bytes, data, POOL_BLOCK_BYTES, &reader);
		}
	}
	free(data);
}

/* The layer's next leaf. False: there is none, its page cannot be read, or the layer was merged away or converted meanwhile. */
static bool layer_accept_step(const struct vol *vol, uint64_t number, uint64_t *leaf_index)
{
	struct pool *pool = vol->pool;
	struct layer *l = catalog_layer(pool->catalog, number);
	struct page *leaf;
	if (!l || is_converted(pool) || layer_serves_other_replica(l, vol->volume) ||
	    page_next_leaf(&l->map, leaf_index, &leaf) != 0)
		return false;
	struct map_entry *entries = mem_alloc(PAGE_FANOUT * sizeof(*entries));
	const uint32_t ticket = space_read_enter(pool->space);
	memcpy(entries, map_entry_view(leaf, 0), PAGE_FANOUT * sizeof(*entries));
	page_unpin(leaf);
	leaf_accept(vol, entries, (*leaf_index)++ * PAGE_FANOUT);
	space_read_leave(pool->space, ticket);
	free(entries);
	return true;
}

/* The lowest number above `after` of a layer that the volume owns or stands on, or UINT64_MAX. Merges move blocks only to higher numbers. */
static uint64_t layer_next(struct volume *v, uint64_t after)
{
	uint64_t next = UINT64_MAX;
	struct layer *l;
	list_for_each (l, &v->layers, in_volume)
		if (l->number > after)
			next = u64_min(next, l->number);
	for (l = v->head; l && l->number > after; l = l->parent)
		next = u64_min(next, l->number);
	return next;
}

int volume_unverified_accept(struct pool *pool, const struct uuid *volume_id)
{
	RT_VISIT(pool->rt);
	const struct volume *v = catalog_volume_by_id(pool->catalog, volume_id);
	struct vol *vol;
	if (!pool->checksums || (v && pool_name_is_system(v->name)))
		return 0;
	/* It is open only under the lock, so that a revert or a deletion waits for one leaf and is not refused. */
	for (uint64_t number = 0, leaf_index = 0; number != UINT64_MAX; fiber_yield()) {
		fmutex_lock(&pool->control);
		const int err = vol_open(pool, volume_id, &vol);
		if (!err) {
			assert(vol->volume);
			if (!number || pool->failed || !layer_accept_step(vol, number, &leaf_index)) {
				number = layer_next(vol->volume, number);
				leaf_index = 0;
			}
			vol_close(vol);
		}
		fmutex_unlock(&pool->control);
		if (err)
			return err;
	}
	/* Also for what earlier reads have accepted. */
	return pool->checksums && pool->checksums->accepted_blocks ? pool_checksums_settle(pool) : 0;
}

/* ---- which volumes have any ---- */

/* The scan cannot tell: it also judges the unused blocks of a cluster, whose old checksums mean nothing. A map that cannot be read may use any. */
static bool layer_uses_unverified(struct checksums *cs, uint64_t number, const struct checksum_regions *where)
{
	struct map_entry *entries = mem_alloc(PAGE_FANOUT * sizeof(*entries));
	bool uses = false;
	for (uint64_t leaf_index = 0; !uses && !cs->is_stopping && !cs->pool->failed; leaf_index++) {
		struct page *leaf;
		jobs_pause(cs->pool->jobs); /* or the layer could be removed while its page is read */
		struct layer *l = catalog_layer(cs->pool->catalog, number);
		const int err = l ? page_next_leaf(&l->map, &leaf_index, &leaf) : OXE_NOENT;
		jobs_resume(cs->pool->jobs);
		if (err) {
			uses = err != OXE_NOENT;
			break;
		}
		memcpy(entries, map_entry_view(leaf, 0), PAGE_FANOUT * sizeof(*entries));
		page_unpin(leaf);
		for (const struct map_entry *e = entries; !uses && e < entries + PAGE_FANOUT; e++)
			uses = e->cluster &&
			       regions_have(where, region_of_page(cs, e->cluster / CHECKSUM_PAGE_CLUSTERS)) &&
			       (e->defined & ~e->zero & blocks_in_doubt(cs, e->cluster));
		fiber_yield();
		pacer_yield(PACER_JOB, POOL_BLOCK_BYTES);
	}
	free(entries);
	return uses;
}

/* Its volume, and the clones that stand on it. */
static void owners_add(struct checksums *cs, const struct layer *layer)
{
	const struct volume *v;
	list_for_each (v, catalog_volumes(cs->pool->catalog), age) {
		bool is_owner = layer->volume == v;
		for (const struct layer *l = v->head; l && !is_owner; l = l->parent)
			is_owner = l == layer;
		for (size_t i = 0; is_owner && i < cs->owner_count; i++)
			is_owner = !uuid_equal(&cs->owners[i], &v->id);
		if (!is_owner || v->flags & VOLUME_FRESH)
			continue;
		ARRAY_MAKE_SPACE(cs->owners, cs->owner_count, cs->owner_capacity);
		cs->owners[cs->owner_count++] = v->id;
	}
}

/* The oldest layers first, because merges move blocks to newer ones. */
void checksum_owners_find(struct checksums *cs)
{
	uint64_t *numbers = NULL;
	size_t count = 0, capacity = 0;
	const struct layer *l;
	list_for_each (l, catalog_layers(cs->pool->catalog), age) {
		ARRAY_MAKE_SPACE(numbers, count, capacity);
		numbers[count++] = l->number;
	}
	for (size_t i = 0; i < count; i++) {
		l = layer_uses_unverified(cs, numbers[i], &cs->unowned)
			    ? catalog_layer(cs->pool->catalog, numbers[i])
			    : NULL;
		if (l)
			owners_add(cs, l);
	}
	free(numbers);
	cs->unowned = (struct checksum_regions){0};
}

/* ---- before a conversion ---- */

uint64_t checksum_doubts(const struct pool *pool)
{
	return pool->checksums->unverified_blocks + pool->checksums->failed_writes;
}

/* The table is read in its own order, and maps only if it has any doubt. */
static struct checksum_regions regions_in_doubt(struct checksums *cs, const bool *is_cancelled)
{
	struct checksum_regions found = {0};
	for (uint32_t index = 0; index < cs->page_count && !*is_cancelled && !cs->pool->failed; index++) {
		struct checksum_page *p = checksum_page_get(cs, index);
		bool has_doubt = checksum_page_has_marks(p);
		for (unsigned i = 0; i < CHECKSUM_PAGE_CLUSTERS * CHECKSUM_BLOCKS; i++)
			has_doubt |= checksum_page_sum(p, i / CHECKSUM_BLOCKS, i % CHECKSUM_BLOCKS) ==
				     CHECKSUM_INTERRUPTED;
		checksum_page_unpin(p);
		if (has_doubt)
			regions_put(&found, region_of_page(cs, index), true);
		fiber_yield();
		pacer_yield(PACER_JOB, POOL_BLOCK_BYTES);
	}
	return found;
}

static bool volume_id_add(void *ids, const struct volume_info *v)
{
	text_add_bytes(ids, &v->id, sizeof(v->id));
	return true;
}

int checksum_doubts_resolve(struct pool *pool, const bool *is_cancelled)
{
	struct checksums *cs = pool->checksums;
	struct text ids = {0};
	const struct layer *l;
	int err = 0;
	jobs_pause(pool->jobs); /* so that no layer goes, and no block moves */
	const struct checksum_regions where = regions_in_doubt(cs, is_cancelled);
	const bool has_any = !*is_cancelled && !regions_are_none(&where);
	if (has_any)
		volume_walk(pool, volume_id_add, &ids);
	for (size_t i = 0; i < ids.len_bytes / sizeof(struct uuid); i++)
		(void)!volume_unverified_accept(pool, (const struct uuid *)ids.data +
							      i); /* what it leaves is found next */
	text_free(&ids);
	list_for_each (l, catalog_layers(pool->catalog), age)
		if (!err && has_any && !layer_is_unread(l) && layer_uses_unverified(cs, l->number, &where))
			err = OXE_DIFFERS;
	jobs_resume(pool->jobs);
	return *is_cancelled ? OXE_SHUTDOWN : err;
}

bool pool_unverified_volume(const struct pool *pool, size_t index, struct uuid *volume_id)
{
	RT_CLAIM(pool->rt);
	const struct checksums *cs = pool->checksums;
	if (!cs || index >= cs->owner_count)
		return false;
	*volume_id = cs->owners[index];
	return true;
}
