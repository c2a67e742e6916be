/* cow_replay.c: W1 in recovery. The writes past the flush mark are verified first, so the replay never has to take one back.
 * The pages that it will need are loaded meanwhile, many at once. */
#include "base/array.h"
#include "base/block_hash.h"
#include "base/log.h"
#include "base/prng.h"
#include "base/u32map.h"
#include "data/store/cow/cow_impl.h"
#include "data/store/cow/cow_recent.h"

#define VERIFY_FIBERS 32u
#define REPORTS_MAX   32u

struct verdict {
	struct record_blocks_set *record;
	uint16_t rejected;
	struct uuid volume_id; /* for the log; nil: there is nothing to report */
};

struct written_cluster {
	struct layer *layer;
	uint32_t index;
};

struct verdicts {
	struct pool *pool;
	uint64_t mark;
	struct verdict *items; /* in the order of the journal */
	size_t count, capacity;
	size_t verified, replayed;
	struct written_cluster *wanted; /* one for each leaf */
	size_t wanted_count, wanted_capacity;
	struct u32map wanted_leaves;
	struct rejections rejections;
	struct rt_group verifiers;
	int err;
};

void verdicts_free(struct cow *cow)
{
	struct verdicts *v = cow->verdicts;
	if (!v)
		return;
	for (size_t i = 0; i < v->count; i++)
		free(v->items[i].record);
	rejections_free(&v->rejections);
	free(v->items);
	free(v->wanted);
	u32map_free(&v->wanted_leaves);
	free(v);
	cow->verdicts = NULL;
}

static bool needs_proof(const struct verdicts *v, uint64_t seq, const struct record_head *record)
{
	return seq > v->mark && record->type == RECORD_BLOCKS_SET && cow_record_is_sane(record) &&
	       ((const struct record_range *)record)->flags & SET_HAS_HASHES;
}

static void prefetch_add(struct verdicts *v, const struct record_range *r)
{
	struct layer *l = catalog_layer(v->pool->catalog, number_get(r->layer));
	const uint32_t key =
		(uint32_t)(hash_u64(number_get(r->layer) << 32 ^ r->index / LEAF_CLUSTERS) >> 33);
	if (!l || v->wanted_count == v->pool->dirty_limit || u32map_get(&v->wanted_leaves, key, NULL))
		return;
	u32map_put(&v->wanted_leaves, key, 0);
	ARRAY_MAKE_SPACE(v->wanted, v->wanted_count, v->wanted_capacity);
	v->wanted[v->wanted_count++] = (struct written_cluster){l, r->index};
}

/* The replay meets any error again. */
static void prefetch(struct pool *pool, struct written_cluster c)
{
	struct fetch f = {.pool = pool, .skips_sums = true};
	int err;
	do {
		struct cow_entry e;
		err = map_find(&f, c.layer, c.index, &(uint32_t){c.index + 1}, &e);
		if (!err && entry_data(&e))
			err = holes_prepare(
				&f, (uint32_t)(e.address[__builtin_ctz(entry_data(&e))] / COW_BLOCKS));
	} while (fetch_again(&f, &err));
	fetch_end(&f);
}

static int collect(void *ctx, uint64_t seq, const struct record_head *record)
{
	struct verdicts *v = ctx;
	if (record->type == RECORD_BLOCKS_SET && cow_record_is_sane(record))
		prefetch_add(v, (const void *)record);
	if (!needs_proof(v, seq, record))
		return 0;
	ARRAY_MAKE_SPACE(v->items, v->count, v->capacity);
	v->items[v->count++] = (struct verdict){
		.record = memcpy(mem_alloc(sizeof(struct record_blocks_set)), record, record->len_bytes)};
	return 0;
}

/* A block that cannot be read is not proven to be absent. It stays, and reading it is an error; but a copy gives way to its source. */
static int verify(struct pool *pool, struct verdict *v, uint8_t *buffer)
{
	const struct written_block *written = v->record->blocks;
	struct cow_entry e;
	record_set_entry(v->record, &e);
	FOR_EACH_BLOCK (b, entry_data(&e))
		if (e.address[b] >= rt_disk_info(pool->disk)->size_bytes / POOL_BLOCK_BYTES)
			return OXE_CORRUPT;
	const bool has_all = entry_io(pool, RT_IO_READ, &e, entry_data(&e), buffer) == 0;
	FOR_EACH_BLOCK (b, entry_data(&e)) {
		uint8_t *data = buffer + (size_t)b * POOL_BLOCK_BYTES;
		const uint8_t *wanted = written++->hash;
		int err = has_all ? 0 : checksum_evidence_read(pool, data, e.address[b] * POOL_BLOCK_BYTES);
		if (err == OXE_IO && v->record->range.flags & SET_IS_COPY)
			v->rejected |= (uint16_t)(1u << b);
		if (err == OXE_IO)
			continue;
		if (err)
			return err;
		const struct block_hash hash = block_hash(0, data, POOL_BLOCK_BYTES);
		if (memcmp(&hash, wanted, sizeof(written->hash)) != 0)
			v->rejected |= (uint16_t)(1u << b);
	}
	return 0;
}

static void verifier_main(void *arg)
{
	struct verdicts *v = arg;
	uint8_t *buffer = io_alloc(POOL_CLUSTER_BYTES);
	while (!v->err && v->verified < v->count) {
		int err = buffer ? verify(v->pool, &v->items[v->verified++], buffer) : OXE_NOMEM;
		v->err = v->err ?: err;
	}
	free(buffer);
	while (!v->err && v->wanted_count)
		prefetch(v->pool, v->wanted[--v->wanted_count]);
	group_done(&v->verifiers);
}

int cow_writes_verify(struct pool *pool, const struct journal_position *from,
		      const struct journal_position *to)
{
	struct verdicts *v = pool->cow->verdicts = mem_zalloc(sizeof(*v));
	struct journal_position at = *from;
	v->pool = pool;
	v->mark = to->settled_seq;
	v->err = journal_scan(pool, pool->journal_blocks, &at, to->last_seq, collect, v);
	group_init(&v->verifiers);
	for (size_t i = 0; i < u64_min(v->count + v->wanted_count, VERIFY_FIBERS); i++) {
		group_add(&v->verifiers, 1);
		fiber_spawn(pool->rt, "verify", verifier_main, v);
	}
	group_wait(&v->verifiers);
	return v->err;
}

/* The volume whose client made this change. NULL: it is none of a client's. */
static struct volume *volume_changed(struct pool *pool, const struct record_blocks_set *r)
{
	if (r->range.head.type != RECORD_BLOCKS_SET || (r->range.flags & SET_IS_COPY))
		return NULL;
	const struct layer *l = catalog_layer(pool->catalog, number_get(r->range.layer));
	if (l && l->sealed && l->child_count == 1) /* see layer_for_change */
		l = list_first(&l->children, struct layer, sibling);
	return l ? l->volume : NULL;
}

int cow_replay(struct pool *pool, uint64_t seq, const struct record_head *record)
{
	struct verdicts *all = pool->cow->verdicts;
	if (!all)
		return OXE_CORRUPT;
	struct volume *volume = seq > all->mark ? volume_changed(pool, (const void *)record) : NULL;
	uint16_t rejected = 0;
	if (needs_proof(all, seq, record)) {
		if (all->replayed == all->count)
			return OXE_CORRUPT;
		struct verdict *v = &all->items[all->replayed++];
		rejected = v->rejected;
		if (rejected && volume)
			v->volume_id = volume->id;
	}
	const int err =
		volume ? rejections_follow(&all->rejections, volume, (const void *)record, rejected) : 0;
	return err ?: change_replay(pool, record, rejected);
}

int cow_replay_end(struct pool *pool)
{
	const struct verdicts *all = pool->cow->verdicts;
	for (size_t i = 0, reports = 0; all && i < all->count; i++) {
		const struct verdict *v = &all->items[i];
		pool->recovery_blocks_verified += mask_count(v->record->defined);
		pool->recovery_blocks_rejected += mask_count(v->rejected);
		/* The earliest are the likeliest to have been flushed. `pool.opened` counts them all. */
		if (!uuid_is_nil(&v->volume_id) && reports++ < REPORTS_MAX)
			LOG_WARN("block.reverted",
				 "a write from just before a crash is not whole on the disk, so its blocks "
				 "keep the version before",
				 F_UUID("volume", &v->volume_id), F_UUID("pool", &pool->ident.id),
				 F_U64("offset", ((uint64_t)v->record->range.index * COW_BLOCKS +
						  (unsigned)__builtin_ctz(v->rejected)) *
							 POOL_BLOCK_BYTES),
				 F_U64("blocks", mask_count(v->rejected)));
	}
	const int err = all && !pool->options.read_only ? rejections_list(&all->rejections, pool) : 0;
	verdicts_free(pool->cow);
	return err;
}
