/* first_writes.c: in format 3, only the first write of a block has a record. Blocks whose last DEFINE lies past the flush mark are verified after
 * the replay, and taken back if their data does not match. */
#include "base/array.h"
#include "base/crc32c.h"
#include "base/prng.h"
#include "data/store/migrate/import.h"

#define VERIFY_FIBERS 32u

#define WHOLE_BLOCK SECTORS_PER_BLOCK

struct candidate {
	uint8_t block;
	uint8_t sector; /* WHOLE_BLOCK: of the block */
	uint8_t proof;	/* enum define_proof */
	uint32_t sum;	/* a hash with PROOF_HASH, else a CRC */
};

/* A cluster with blocks that recovery does not believe yet. */
struct tentative {
	struct hnode node;
	struct list link;
	uint64_t layer;
	uint32_t index;
	uint16_t mask; /* blocks in doubt */
	uint16_t zero; /* of these, zero if they turn out not to be; the others become undefined */
	uint16_t lost; /* of the zero ones, lost */
	uint16_t rejected;
	uint32_t count, capacity;
	struct candidate *candidates;
};

struct first_writes {
	struct pool *pool;
	struct htab table;
	struct list all;
	struct list unverified;
	struct rt_group verifiers;
	int err;
};

/* ---- doubt --------------------------------------------------------------------------------------------------------------------- */

static struct tentative *tentative_find(struct first_writes *r, uint64_t layer, uint32_t index)
{
	uint64_t hash = hash_u64(layer << 32 ^ index);
	for (struct hnode *n = htab_first(&r->table, hash); n; n = htab_next(n)) {
		struct tentative *t = container_of(n, struct tentative, node);
		if (t->layer == layer && t->index == index)
			return t;
	}
	return NULL;
}

static struct tentative *tentative_get(struct first_writes *r, uint64_t layer, uint32_t index)
{
	struct tentative *t = tentative_find(r, layer, index);
	if (t)
		return t;
	t = mem_zalloc(sizeof(*t));
	t->layer = layer;
	t->index = index;
	list_add_tail(&r->all, &t->link);
	htab_insert(&r->table, &t->node, hash_u64(layer << 32 ^ index));
	return t;
}

static void tentative_free(struct first_writes *r, struct tentative *t)
{
	htab_remove(&r->table, &t->node);
	list_del(&t->link);
	free(t->candidates);
	free(t);
}

static void candidate_add(struct tentative *t, unsigned block, unsigned sector, enum define_proof proof,
			  uint32_t sum)
{
	ARRAY_MAKE_SPACE(t->candidates, t->count, t->capacity);
	t->candidates[t->count++] = (struct candidate){(uint8_t)block, (uint8_t)sector, (uint8_t)proof, sum};
}

static void candidates_drop(struct tentative *t, uint16_t mask)
{
	uint32_t kept = 0;
	for (uint32_t i = 0; i < t->count; i++) {
		if (!(mask >> t->candidates[i].block & 1))
			t->candidates[kept++] = t->candidates[i];
	}
	t->count = kept;
	t->mask &= (uint16_t)~mask;
}

static void doubt_over(struct tentative *t, unsigned block, enum define_proof proof,
		       const struct over_block *over)
{
	const enum define_proof of_sectors = proof == PROOF_CRC ? PROOF_CRC : PROOF_HASH;
	candidate_add(t, block, WHOLE_BLOCK, proof, over->crc);
	for (unsigned i = 0; i < SECTORS_PER_BLOCK; i++) {
		candidate_add(t, block, i, of_sectors, over->old_sums[i]);
		candidate_add(t, block, i, of_sectors, over->new_sums[i]);
	}
}

/* Before a DEFINE past the mark is applied. Blocks that hold proven data stay proven: at worst they hold the older content. */
static void doubt_define(struct first_writes *r, const struct record_define *d)
{
	const struct over_block *over = d->head.type == RECORD_DEFINE_OVER ? (const void *)d->crc : NULL;
	struct layer *l = catalog_layer(r->pool->catalog, number_get(d->layer));
	struct page *leaf = page_peek(&l->map, 0, d->index / PAGE_FANOUT, NULL);
	if (!leaf)
		return; /* lost: nobody reads it */
	const struct map_entry *e = map_entry_view(leaf, d->index);
	struct tentative *t = tentative_get(r, l->number, d->index);
	uint16_t proven = e->defined & (uint16_t)~e->zero & (uint16_t)~t->mask;
	const uint32_t *crc = d->crc;
	for (unsigned block = 0; block < COW_BLOCKS; block++) {
		uint16_t bit = (uint16_t)(1u << block);
		if (!(d->mask & bit))
			continue;
		if (!(proven & bit)) {
			if (!(t->mask & bit)) {
				t->zero = (uint16_t)((t->zero & ~bit) | (e->zero & bit));
				t->lost = (uint16_t)((t->lost & ~bit) | (e->lost & bit));
			}
			t->mask |= bit;
			if (over)
				doubt_over(t, block, d->proof, over);
			else
				candidate_add(t, block, WHOLE_BLOCK, d->proof, *crc);
		}
		over = over ? over + 1 : NULL;
		crc++;
	}
}

static void doubt_none(struct first_writes *r, uint64_t layer, uint32_t index, uint32_t count, uint16_t mask)
{
	for (uint32_t i = 0; r->table.count > 0 && i < count; i++) {
		struct tentative *t = tentative_find(r, layer, index + i);
		if (t)
			candidates_drop(t, mask);
	}
}

/* Records after which earlier doubts about the blocks do not matter. */
static void doubt_settled_by(struct first_writes *r, const struct record_head *head)
{
	const struct record_reject *reject = (const void *)head;
	const struct record_zero *zero = (const void *)head;
	const struct record_drop *drop = (const void *)head;
	const struct record_merge *merge = (const void *)head;
	if (head->type == RECORD_REJECT)
		doubt_none(r, number_get(reject->layer), reject->index, 1, reject->undefined | reject->zero);
	else if (head->type == RECORD_ZERO)
		doubt_none(r, number_get(zero->layer), zero->index, zero->count, zero->mask);
	else if (head->type == RECORD_DROP)
		doubt_none(r, number_get(drop->layer), drop->index, drop->count, UINT16_MAX);
	else if (head->type == RECORD_MERGE) {
		doubt_none(r, number_get(merge->layer), merge->index, 1, UINT16_MAX);
		doubt_none(r, number_get(merge->child), merge->index, 1, UINT16_MAX);
	}
}

void first_writes_follow(struct first_writes *r, const struct record_head *record, bool is_past_mark)
{
	if (is_past_mark && (record->type == RECORD_DEFINE || record->type == RECORD_DEFINE_OVER))
		doubt_define(r, (const void *)record);
	else
		doubt_settled_by(r, record);
}

/* ---- verify -------------------------------------------------------------------------------------------------------------------- */

static bool is_candidate(const struct tentative *t, unsigned block, unsigned sector, enum define_proof proof,
			 uint32_t sum)
{
	for (uint32_t i = 0; i < t->count; i++) {
		const struct candidate *c = &t->candidates[i];
		if (c->block == block && c->sector == sector && c->proof == proof && c->sum == sum)
			return true;
	}
	return false;
}

/* Of a sector's bytes, or for a block, of its sectors' hashes. */
static uint32_t hash_of(const void *data, size_t len_bytes)
{
	return (uint32_t)le64_get(block_hash(0, data, len_bytes).low);
}

/* Is it one of the contents the records tell of, or after a device error two of them, sector by sector? */
static bool matches(const struct tentative *t, unsigned block, const uint8_t *data)
{
	const uint32_t crc = crc32c(0, data, POOL_BLOCK_BYTES);
	uint32_t hashes[SECTORS_PER_BLOCK], crcs[SECTORS_PER_BLOCK];
	if (is_candidate(t, block, WHOLE_BLOCK, PROOF_CRC, crc))
		return true;
	for (size_t i = 0; i < SECTORS_PER_BLOCK; i++)
		hashes[i] = hash_of(data + i * SECTOR_BYTES, SECTOR_BYTES);
	if (is_candidate(t, block, WHOLE_BLOCK, PROOF_CRC_AND_HASH, crc) &&
	    is_candidate(t, block, WHOLE_BLOCK, PROOF_HASH, hash_of(hashes, sizeof(hashes))))
		return true;
	crc32c_each(data, SECTOR_BYTES, SECTORS_PER_BLOCK, crcs);
	for (unsigned i = 0; i < SECTORS_PER_BLOCK; i++) {
		if (!is_candidate(t, block, i, PROOF_HASH, hashes[i]) &&
		    !is_candidate(t, block, i, PROOF_CRC, crcs[i]))
			return false;
	}
	return true;
}

/* A block that cannot be read is not proven to be absent: it stays, and reading it is an error (V10 in miniature). */
static int verify_block(struct first_writes *r, struct tentative *t, unsigned block, uint32_t cluster,
			uint8_t *buffer)
{
	uint64_t offset_bytes = (uint64_t)cluster * POOL_CLUSTER_BYTES + block * POOL_BLOCK_BYTES;
	int err = checksum_evidence_read(r->pool, buffer, offset_bytes);
	r->pool->recovery_blocks_verified++;
	if (!err && matches(t, block, buffer))
		old_table_learn(r->pool->import->table, cluster, block, checksum_crc(buffer));
	else if (!err)
		t->rejected |= (uint16_t)(1u << block);
	return err == OXE_IO ? 0 : err;
}

static int verify_cluster(struct first_writes *r, struct tentative *t, uint8_t *buffer)
{
	struct layer *l = catalog_layer(r->pool->catalog, t->layer);
	struct page *leaf;
	if (!l || !t->mask)
		return 0;
	int err = page_get(&l->map, 0, t->index / PAGE_FANOUT, false, &leaf);
	if (err)
		return err;
	uint32_t cluster = map_entry_view(leaf, t->index)->cluster;
	page_unpin(leaf);
	for (unsigned block = 0; !err && block < COW_BLOCKS; block++) {
		if (t->mask >> block & 1)
			err = verify_block(r, t, block, cluster, buffer);
	}
	return err;
}

static void verifier(void *arg)
{
	struct first_writes *r = arg;
	uint8_t *buffer = page_image_alloc();
	struct tentative *t;
	while (!r->err && (t = list_pop(&r->unverified, struct tentative, link))) {
		int err = verify_cluster(r, t, buffer);
		r->err = r->err ? r->err : err;
		list_add_tail(&r->all, &t->link);
	}
	free(buffer);
	group_done(&r->verifiers);
}

/* No record says what is taken back: the checkpoints of the switch do. */
int first_writes_verify(struct first_writes *r)
{
	struct tentative *t;
	list_splice_tail(&r->unverified, &r->all);
	group_init(&r->verifiers);
	group_add(&r->verifiers, VERIFY_FIBERS);
	for (unsigned i = 0; i < VERIFY_FIBERS; i++)
		fiber_spawn(r->pool->rt, "verify", verifier, r);
	group_wait(&r->verifiers);
	list_splice_tail(&r->all, &r->unverified);
	list_for_each (t, &r->all, link) {
		const struct record_reject record = {
			.head = {.type = RECORD_REJECT, .len_bytes = sizeof(record)},
			.layer = number_of(t->layer),
			.index = t->index,
			.undefined = t->rejected & (uint16_t)(~t->zero | t->lost),
			.zero = t->rejected & t->zero};
		if (!r->err && t->rejected)
			r->err = old_record_replay(r->pool, &record.head, false);
		r->pool->recovery_blocks_rejected += mask_count(t->rejected);
	}
	return r->err;
}

struct first_writes *first_writes_new(struct pool *pool)
{
	struct first_writes *r = mem_zalloc(sizeof(*r));
	r->pool = pool;
	list_init(&r->all);
	list_init(&r->unverified);
	return r;
}

void first_writes_free(struct first_writes *r)
{
	while (!list_empty(&r->all))
		tentative_free(r, list_first(&r->all, struct tentative, link));
	htab_free(&r->table);
	free(r);
}
