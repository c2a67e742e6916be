/* cow_read.c: reading blocks, and verifying them (S10). Nobody writes a block that is being read, so a mismatch is damage. */
#include "base/log.h"
#include "data/store/cow/cow_impl.h"
#include "data/store/flush.h"
#include "data/store/placeholder.h"

#define READ_BLOCKS 256u /* that are looked up and read together */

void entry_io_add(struct pool *pool, struct io_batch *b, enum rt_io_op op, const struct cow_entry *e,
		  uint16_t mask, const uint8_t *data)
{
	FOR_EACH_BLOCK (block, entry_data(e) & mask) {
		const uint8_t *at = data + (size_t)(block - (unsigned)__builtin_ctz(mask)) * POOL_BLOCK_BYTES;
		io_batch_add(b, pool->disk, op, (void *)(uintptr_t)at, e->address[block] * POOL_BLOCK_BYTES,
			     POOL_BLOCK_BYTES, 0);
	}
}

int entry_io(struct pool *pool, enum rt_io_op op, const struct cow_entry *e, uint16_t mask,
	     uint8_t *cluster_data)
{
	struct batch_io ios[COW_BLOCKS];
	struct io_batch b;
	if (!mask)
		return 0;
	io_batch_init(&b, ios, COW_BLOCKS);
	entry_io_add(pool, &b, op, e, mask, cluster_data + (size_t)__builtin_ctz(mask) * POOL_BLOCK_BYTES);
	return io_batch_run(&b);
}

/* A damaged block is read several times before it is repaired, and a bad disk has thousands. */
static void damage_note(struct pool *pool, uint64_t address)
{
	struct cow *cow = pool->cow;
	for (unsigned i = 0; i < COW_ERRORS_REMEMBERED; i++)
		if (cow->error_addresses[i] == address)
			return;
	cow->error_addresses[cow->errors++ % COW_ERRORS_REMEMBERED] = address;
	if (cow->errors > 1 && rt_now_ns(pool->rt) - cow->error_logged_ns < NS_PER_S)
		return;
	cow->error_logged_ns = rt_now_ns(pool->rt);
	LOG_ERROR("pool.checksum_error", "the disk returned data that does not match its checksum",
		  F_UUID("pool", &pool->ident.id), F_STR("path", rt_disk_info(pool->disk)->path),
		  F_U64("disk_offset", address * POOL_BLOCK_BYTES), F_U64("errors", cow->errors));
}

/* V19: a local volume has no other copy that could know better. Repeated reads of a block mostly report it once. */
static bool interrupted_is_served(struct vol *vol, const struct lookup *q, unsigned block)
{
	struct cow *cow = vol->pool->cow;
	const struct volume *v = vol_top(vol)->volume;
	if (!v || pool_name_is_system(v->name))
		return false;
	vol->has_met_interrupted = true;
	for (unsigned i = 0; i < COW_ERRORS_REMEMBERED; i++)
		if (cow->accepted_addresses[i] == q->found.address[block])
			return true;
	cow->accepted_addresses[cow->accepted_blocks++ % COW_ERRORS_REMEMBERED] = q->found.address[block];
	LOG_WARN("block.unverified",
		 "accepted a block that does not match its checksum, because a crash before the upgrade may "
		 "have interrupted its write",
		 F_UUID("volume", &vol->info.id), F_UUID("pool", &vol->pool->ident.id),
		 F_U64("offset", ((uint64_t)q->index * COW_BLOCKS + block) * POOL_BLOCK_BYTES),
		 F_U64("bytes", POOL_BLOCK_BYTES), F_U64("blocks", 1));
	return true;
}

/* `data` has the blocks of the lookup. One that does not match is read again, since the fault may have been on the way. */
static int verify(struct vol *vol, const struct lookup *q, uint8_t *data)
{
	struct pool *pool = vol->pool;
	const unsigned first = (unsigned)__builtin_ctz(q->mask);
	const bool expects_hashes = pool->cow->expects_hashes;
	uint32_t crcs[COW_BLOCKS];
	if (!entry_data(&q->found))
		return 0;
	if (!expects_hashes)
		checksums_compute(data, mask_count(q->mask), crcs + first);
	FOR_EACH_BLOCK (b, entry_data(&q->found)) {
		uint8_t *block = data + (size_t)(b - first) * POOL_BLOCK_BYTES;
		if (q->found.sum[b] == (expects_hashes ? checksum_hash(block) : crcs[b]))
			continue;
		if (q->found.sum[b] == (expects_hashes ? checksum_crc(block) : checksum_hash(block))) {
			pool->cow->expects_hashes = !expects_hashes;
			continue;
		}
		if (checksum_is_placeholder(checksum_crc(block)))
			return OXE_IO;
		if (q->found.sum[b] == CHECKSUM_INTERRUPTED) {
			if (!interrupted_is_served(vol, q, b))
				return OXE_IO;
			continue;
		}
		int err = rt_disk_read(pool->disk, block, POOL_BLOCK_BYTES,
				       q->found.address[b] * POOL_BLOCK_BYTES);
		if (err)
			return err;
		if (!checksum_matches(q->found.sum[b], block)) {
			damage_note(pool, q->found.address[b]);
			flush_damage_found(pool->flush);
			return OXE_IO;
		}
	}
	return 0;
}

struct blocks_read {
	const struct lookup *lookups;
	size_t clusters;
	const uint8_t *data;
	bool expects_hashes;
};

/* What a helper can tell without the pool's state. Everything else is for verify(). */
static bool blocks_match(const void *ctx)
{
	const struct blocks_read *r = ctx;
	const uint8_t *data = r->data;
	bool is_hash = r->expects_hashes;
	for (const struct lookup *q = r->lookups; q < r->lookups + r->clusters; q++) {
		const unsigned first = (unsigned)__builtin_ctz(q->mask);
		FOR_EACH_BLOCK (b, entry_data(&q->found)) {
			const uint8_t *block = data + (size_t)(b - first) * POOL_BLOCK_BYTES;
			if (q->found.sum[b] == (is_hash ? checksum_hash(block) : checksum_crc(block)))
				continue;
			is_hash = !is_hash;
			if (q->found.sum[b] != (is_hash ? checksum_hash(block) : checksum_crc(block)))
				return false;
		}
		data += (size_t)mask_count(q->mask) * POOL_BLOCK_BYTES;
	}
	return true;
}

static int read_some(struct vol *vol, uint8_t *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct pool *pool = vol->pool;
	const size_t blocks = len_bytes / POOL_BLOCK_BYTES;
	const size_t clusters = u64_div_up(offset_bytes % POOL_CLUSTER_BYTES + len_bytes, POOL_CLUSTER_BYTES);
	struct lookup *lookups = mem_alloc(clusters * sizeof(*lookups) + blocks * sizeof(struct batch_io));
	struct io_batch batch;
	int err = 0;
	io_batch_init(&batch, (void *)(lookups + clusters), (uint32_t)blocks);
	const uint32_t ticket = space_read_enter(pool->space);
	for (size_t i = 0, done = 0; !err && i < clusters; i++) {
		const struct cut c = cut_at(offset_bytes + done, len_bytes - done);
		struct lookup *q = &lookups[i];
		*q = (struct lookup){.top = vol_top, .ctx = vol, .index = c.index, .mask = c.mask};
		err = lookup_run(pool, q) ?: q->found.lost ? OXE_IO : 0;
		FOR_EACH_BLOCK (b, c.mask & (uint16_t)~entry_data(&q->found))
			memset(data + done + ((size_t)b * POOL_BLOCK_BYTES - c.offset_bytes), 0,
			       POOL_BLOCK_BYTES);
		entry_io_add(pool, &batch, RT_IO_READ, &q->found, c.mask, data + done);
		done += c.len_bytes;
	}
	pool->cow->defrag.is_disk_wanted = true;
	const struct blocks_read read = {lookups, clusters, data, pool->cow->expects_hashes};
	const bool is_verified = !err && scattered_read_helped(pool, &batch, len_bytes, blocks_match, &read);
	if (!err && !is_verified)
		err = scattered_read(pool, &batch);
	for (size_t i = 0; !err && !is_verified && i < clusters; i++) {
		err = verify(vol, &lookups[i], data);
		data += (size_t)mask_count(lookups[i].mask) * POOL_BLOCK_BYTES;
	}
	space_read_leave(pool->space, ticket);
	free(lookups);
	return err;
}

int vol_read_stored(struct vol *vol, uint8_t *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	const uint64_t step_bytes = (uint64_t)READ_BLOCKS * POOL_BLOCK_BYTES;
	int err = 0;
	assert(u64_is_aligned(offset_bytes | len_bytes, POOL_BLOCK_BYTES));
	for (uint64_t done = 0; !err && done < len_bytes; done += step_bytes)
		err = read_some(vol, data + done, offset_bytes + done, u64_min(len_bytes - done, step_bytes));
	return err;
}
