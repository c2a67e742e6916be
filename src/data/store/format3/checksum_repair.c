/* checksum_repair.c: in format 3, damaged blocks are repaired or accepted where they lie. See pool_checksums.h. */
#include "base/crc32c.h"
#include "data/store/block_checksum.h"
#include "data/store/format3/checksum_impl.h"
#include "data/store/flush.h"
#include "data/store/format3/inplace.h"
#include "data/store/pool_checksums.h"
#include "data/store/vol.h"

static bool sum_is_known(uint32_t sum)
{
	return sum != CHECKSUM_UNKNOWN && sum != CHECKSUM_INTERRUPTED;
}

/* The checksum changes only once the data is durable, so the region does not become dirty: after a torn repair the block still does not match. */
static int block_rewrite(struct checksums *cs, uint32_t cluster, unsigned block, const uint8_t *data,
			 bool is_verified, bool is_shared, uint8_t *buffer, bool *had_hash)
{
	const uint64_t number = (uint64_t)cluster * CHECKSUM_BLOCKS + block;
	struct rt_disk *disk = cs->pool->disk;
	struct checksum_page *p = checksum_page_get(cs, cluster / CHECKSUM_PAGE_CLUSTERS);
	checksum_blocks_lock(p, cluster, block_mask(block, block));
	uint32_t expected = checksum_block_evidence(p, cluster, block), offered, found = CHECKSUM_UNKNOWN;
	checksums_compute(data, 1, &offered);
	/* A placeholder may have its checksum from a pool that stores hashes. */
	*had_hash = sum_is_known(expected) && expected == checksum_hash(data);
	if (*had_hash)
		expected = offered;
	if (rt_disk_read(disk, buffer, POOL_BLOCK_BYTES, number * POOL_BLOCK_BYTES) == 0)
		checksums_compute(buffer, 1, &found);
	const bool is_there = found == offered && memcmp(buffer, data, POOL_BLOCK_BYTES) == 0;
	const enum block_state state = checksum_block_state(p, cluster, block, found);
	const bool is_unproven = expected == CHECKSUM_UNKNOWN || state == BLOCK_UNVERIFIED;
	const bool is_readable = found != CHECKSUM_UNKNOWN && state == BLOCK_RIGHT;
	const bool is_replaced =
		is_verified && !is_readable && (is_unproven || !sum_is_known(expected) || is_there);
	/* Before C8, as in what release 0.2.0 left, even a flushed block may be newer than its checksum. */
	if (is_unproven && p->index >= cs->summed_pages)
		expected = CHECKSUM_UNKNOWN;
	int err = 0;
	/* C10: the caller's replicas may agree on damage that one of them has accepted. */
	const bool is_vouched_for = !is_shared && ((is_unproven && is_there) || is_replaced);
	/* C9: a placeholder replaces another, or bytes that accept-damage would not keep. A sector that cannot be read may yet recover. */
	const bool stays_lost =
		checksum_is_placeholder(offered) && offered != expected && sum_is_known(expected) &&
		(found == offered || (found != CHECKSUM_UNKNOWN && state == BLOCK_DAMAGED && !is_shared &&
				      !checksum_is_one_flipped_bit(found ^ expected)));
	if (is_readable ? !is_there : offered != expected && !is_vouched_for && !stays_lost) {
		err = sum_is_known(expected) ? OXE_DIFFERS : OXE_UNSUPPORTED;
	} else if (!is_there) {
		memcpy(buffer, data, POOL_BLOCK_BYTES);
		err = rt_disk_write(disk, buffer, POOL_BLOCK_BYTES, number * POOL_BLOCK_BYTES, RT_IO_FUA);
	}
	if (!err && !stays_lost &&
	    (found != checksum_page_sum(p, cluster, block) || found != expected || is_replaced)) {
		checksum_page_set(p, cluster, block, offered);
		checksum_journal_bypass(cs);
	}
	for (unsigned i = 0; !err && i < CHECKSUM_ERRORS_REMEMBERED; i++)
		if (cs->error_blocks[i] == number)
			cs->error_blocks[i] = 0; /* if it goes bad again, that is another error */
	checksum_blocks_unlock(p, cluster, block_mask(block, block));
	checksum_page_unpin(p);
	return err;
}

/* ---- accepting what the disk holds ---- */

/* The highest layer of the handle's chain that another volume's replica reads too. NULL: there is none. */
static struct layer *shared_layer_find(const struct vol *vol)
{
	struct layer *top = vol->volume ? vol->volume->head : vol->layer;
	const struct volume *own = top->volume;
	for (struct layer *l = top; l;
	     l = l->parent) /* each other layer adds no reader to the one above it */
		if ((l == top || l->child_count > 1 || l->volume != own) &&
		    layer_serves_other_replica(l, own))
			return l;
	return NULL;
}

static struct layer *shared_top(void *vol)
{
	return shared_layer_find(vol) ?: vol_top(vol);
}

bool checksum_block_is_shared(const struct vol *vol, uint64_t offset_bytes, uint32_t cluster)
{
	const struct cut c = cut_at(offset_bytes, POOL_BLOCK_BYTES);
	struct resolved r;
	if (!shared_layer_find(vol))
		return false;
	return resolve_blocks(vol->pool, shared_top, (void *)(uintptr_t)vol, c.index, c.mask, &r) != 0 ||
	       (r.part_count && r.clusters[0] == cluster);
}

/* C11. Reads a locked block. OXE_DIFFERS: its bytes may be another volume's, so `buffer` has zeroes instead; or it has the candidate that they carry. */
static int own_bytes_read(const struct checksum_page *p, uint32_t cluster, unsigned block, uint8_t *buffer)
{
	uint32_t found;
	int err = rt_disk_read(p->cs->pool->disk, buffer, POOL_BLOCK_BYTES,
			       (uint64_t)cluster * POOL_CLUSTER_BYTES + block * POOL_BLOCK_BYTES);
	if (err)
		return err;
	checksums_compute(buffer, 1, &found);
	const uint32_t expected = checksum_page_sum(p, cluster, block);
	if (checksum_is_placeholder(found)) { /* C9 */
		if (!placeholder_has_candidate(buffer) || !sum_is_known(expected))
			return OXE_IO;
		placeholder_unpack(buffer, expected);
		return OXE_DIFFERS;
	}
	if (checksum_block_state(p, cluster, block, found) != BLOCK_DAMAGED || expected == CHECKSUM_UNKNOWN ||
	    checksum_is_one_flipped_bit(found ^ expected) || bytes_are_zero(buffer, POOL_BLOCK_BYTES))
		return 0;
	memset(buffer, 0, POOL_BLOCK_BYTES);
	return OXE_DIFFERS;
}

/* Gives what the block is to read as, and puts that on the disk unless it is shared. The region does not become dirty for this, or a power cut
 * could leave the foreign bytes unverified. */
static int block_sanitize(struct pool *pool, uint32_t cluster, unsigned block, bool is_shared,
			  uint8_t *buffer)
{
	struct checksum_page *p = checksum_page_get(pool->checksums, cluster / CHECKSUM_PAGE_CLUSTERS);
	checksum_blocks_lock(p, cluster, block_mask(block, block));
	int err = own_bytes_read(p, cluster, block, buffer);
	if (err == OXE_DIFFERS)
		err = is_shared ? 0
				: rt_disk_write(pool->disk, buffer, POOL_BLOCK_BYTES,
						(uint64_t)cluster * POOL_CLUSTER_BYTES +
							block * POOL_BLOCK_BYTES,
						RT_IO_FUA);
	checksum_blocks_unlock(p, cluster, block_mask(block, block));
	checksum_page_unpin(p);
	return err;
}

/* To the table this is a write of what the disk holds already. */
static int block_accept(struct pool *pool, uint32_t cluster, unsigned block, uint8_t *buffer)
{
	struct checksum_write w = {0};
	int err = block_sanitize(pool, cluster, block, false, buffer);
	if (!err)
		err = checksum_write_prepare(pool, &w, cluster, block_mask(block, block));
	if (!err) /* again: a client may have written it, or the disk has lost the zeroes too */
		err = own_bytes_read(w.page, cluster, block, buffer);
	if (!err)
		checksum_write_begin(pool, &w, buffer);
	checksum_write_end(pool, &w, err);
	return err == OXE_DIFFERS ? OXE_IO : err;
}

/* C10. Inside the volume's gate. OXE_EXISTS: the head has the block by now. */
static int block_copy_to_head(struct vol *vol, const struct cut *c, const uint8_t *data)
{
	uint8_t *cluster = io_alloc(POOL_CLUSTER_BYTES);
	uint64_t seq;
	if (!cluster)
		return OXE_NOMEM;
	memcpy(cluster + c->offset_bytes, data, POOL_BLOCK_BYTES);
	int err = layer_define(vol->pool, vol->volume->head, c->index, c->mask, cluster, NULL, &seq);
	free(cluster);
	return err;
}

/* ---- either ---- */

int inplace_block_repair(struct vol *vol, const uint8_t *data, uint64_t offset_bytes, bool is_verified,
			 uint8_t *buffer)
{
	struct pool *pool = vol->pool;

	const struct cut c = cut_at(offset_bytes, POOL_BLOCK_BYTES);
	const unsigned block = c.offset_bytes / POOL_BLOCK_BYTES;
	const bool may_write = !data && vol->volume;
	bool is_shared = false, had_hash = false;
	struct resolved r;

	uint32_t ticket = space_read_enter(pool->space);
	int err = resolve_blocks(pool, vol_top, vol, c.index, c.mask, &r);
	if (!err && r.lost)
		err = OXE_IO;
	else if (!err && !r.part_count)
		err = !data || bytes_are_zero(data, POOL_BLOCK_BYTES) ? 0 : OXE_DIFFERS;
	else if (!err && r.clusters[0] / CHECKSUM_PAGE_CLUSTERS >= pool->checksums->page_count)
		err = OXE_UNSUPPORTED;
	else if (!err && data)
		err = block_rewrite(pool->checksums, r.clusters[0], block, data, is_verified,
				    checksum_block_is_shared(vol, offset_bytes, r.clusters[0]), buffer,
				    &had_hash);
	else if (!err && (is_shared = checksum_block_is_shared(vol, offset_bytes, r.clusters[0])))
		err = may_write ? block_sanitize(pool, r.clusters[0], block, true, buffer) : OXE_IO;
	else if (!err)
		err = block_accept(pool, r.clusters[0], block, buffer);
	space_read_leave(pool->space, ticket);
	if (!err && is_shared)
		err = block_copy_to_head(vol, &c, buffer);
	/* Reads verify only CRCs, so the repair is durable only with the new checksum. */
	return !err && had_hash ? pool_checksums_settle(pool) : err;
}

/* ---- passing checksums from one pool to another ---- */

uint32_t inplace_stored_sum(struct vol *vol, uint64_t offset_bytes)
{
	static const uint8_t zeroes[POOL_BLOCK_BYTES];
	struct pool *pool = vol->pool;
	const struct cut c = cut_at(offset_bytes, POOL_BLOCK_BYTES);
	struct resolved r;
	uint32_t sum = CHECKSUM_UNKNOWN, ticket = space_read_enter(pool->space);
	const bool is_mapped = resolve_blocks(pool, vol_top, vol, c.index, c.mask, &r) == 0 && !r.lost;
	if (is_mapped && !r.part_count) {
		checksums_compute(zeroes, 1, &sum);
	} else if (is_mapped && r.clusters[0] / CHECKSUM_PAGE_CLUSTERS < pool->checksums->summed_pages) {
		struct checksum_page *p =
			checksum_page_get(pool->checksums, r.clusters[0] / CHECKSUM_PAGE_CLUSTERS);
		sum = checksum_block_evidence(p, r.clusters[0], c.offset_bytes / POOL_BLOCK_BYTES);
		checksum_page_unpin(p);
	}
	space_read_leave(pool->space, ticket);
	return sum_is_known(sum) ? sum : 0;
}

/* The blocks are lost, durably. Each is defined as a flatten defines a damaged block, so a crash before it is settled leaves it lost. */
static int placeholders_define(struct vol *vol, const uint32_t *sums, uint64_t offset_bytes,
			       uint64_t len_bytes)
{
	struct pool *pool = vol->pool;
	uint8_t *cluster = io_alloc(POOL_CLUSTER_BYTES);
	uint64_t last_seq = 0;
	int err = cluster ? 0 : OXE_NOMEM;
	for (uint64_t at = 0; !err && at < len_bytes; at += POOL_BLOCK_BYTES, sums++) {
		const struct cut c = cut_at(offset_bytes + at, POOL_BLOCK_BYTES);
		struct checksum_write copy = {.damaged = c.mask, .is_placeholder = true};
		uint64_t seq;
		if (!sum_is_known(*sums) || checksum_is_placeholder(*sums))
			continue;
		copy.sums[c.offset_bytes / POOL_BLOCK_BYTES] = *sums;
		memcpy(cluster + c.offset_bytes, checksum_placeholder, POOL_BLOCK_BYTES);
		err = layer_define(pool, vol->volume->head, c.index, c.mask, cluster, &copy, &seq);
		err = err == OXE_EXISTS ? 0 : err; /* it was written meanwhile */
		last_seq = u64_max(last_seq, seq);
	}
	free(cluster);
	return err || !last_seq ? err : flush_settle(pool->flush, last_seq);
}

int inplace_lose_with_checksums(struct vol *vol, const uint32_t *sums, uint64_t offset_bytes,
				uint64_t len_bytes)
{
	struct pool *pool = vol->pool;
	const struct checksums *cs = pool->checksums;
	/* Flushed first, or a torn placeholder could lie in a block that a power cut makes data again. */
	int err = vol_lose(vol, offset_bytes, len_bytes);
	if (!err)
		err = vol_flush(vol);
	if (!err && !is_converted(pool) && cs->stored_summed_pages < cs->summed_pages)
		err = pool_checksums_settle(pool);
	if (err)
		return err;
	group_add(&vol->calls, 1);
	/* The head is not sealed meanwhile. Nor does the pool grow beyond its table, where a placeholder would read as data. */
	fmutex_lock(&pool->control);
	err = is_converted(pool) ||
			      (uint64_t)cs->stored_summed_pages * CHECKSUM_PAGE_CLUSTERS < pool->cluster_count
		      ? OXE_UNSUPPORTED
		      : placeholders_define(vol, sums, offset_bytes, len_bytes);
	fmutex_unlock(&pool->control);
	group_done(&vol->calls);
	return err;
}

/* ---- finding damage ---- */

/* Reads only the blocks that would be unverified if they did not match. `sums` is for the first block of the cut. */
static int cut_unverified(struct vol *vol, const struct cut *c, uint8_t *buffer, uint32_t *sums)
{
	struct pool *pool = vol->pool;
	struct resolved r;
	const uint32_t ticket = space_read_enter(pool->space);
	if (resolve_scan(pool, vol_top, vol, c->index, c->mask, &r) != 0)
		r.part_count = 0;
	for (unsigned part = 0; part < r.part_count; part++) {
		const uint32_t cluster = r.clusters[part];
		if (cluster / CHECKSUM_PAGE_CLUSTERS >= pool->checksums->page_count)
			continue;
		struct checksum_page *p =
			checksum_page_get(pool->checksums, cluster / CHECKSUM_PAGE_CLUSTERS);
		checksum_blocks_lock(p, cluster, r.masks[part]);
		for (unsigned left = r.masks[part]; left; left &= left - 1) {
			const unsigned block = (unsigned)__builtin_ctz(left);
			uint32_t found;
			if (!checksum_block_is_in_doubt(p, cluster, block) ||
			    checksum_evidence_read(pool, buffer,
						   (uint64_t)cluster * POOL_CLUSTER_BYTES +
							   block * POOL_BLOCK_BYTES) != 0)
				continue;
			checksums_compute(buffer, 1, &found);
			if (checksum_block_state(p, cluster, block, found) == BLOCK_UNVERIFIED)
				sums[block - c->offset_bytes / POOL_BLOCK_BYTES] = found;
		}
		checksum_blocks_unlock(p, cluster, r.masks[part]);
		checksum_page_unpin(p);
	}
	space_read_leave(pool->space, ticket);
	return pool->failed ? OXE_FAILED : 0;
}

int inplace_raw_read(struct vol *vol, uint8_t *data, uint64_t offset_bytes)
{
	const struct cut c = cut_at(offset_bytes, POOL_BLOCK_BYTES);
	struct resolved r;
	int err = resolve_blocks(vol->pool, vol_top, vol, c.index, c.mask, &r);
	if (err || !r.part_count)
		return err ?: OXE_IO;
	return checksum_evidence_read(vol->pool, data,
				      (uint64_t)r.clusters[0] * POOL_CLUSTER_BYTES + c.offset_bytes);
}

void vol_refuse_unverified(struct vol *vol, bool refuses)
{
	vol->refuses_unverified = refuses;
}

int vol_unverified(struct vol *vol, uint64_t offset_bytes, uint64_t len_bytes, uint32_t *sums)
{
	int err = vol_check_blocks(vol, offset_bytes, len_bytes, false);
	if (err)
		return err;
	memset(sums, 0, len_bytes / POOL_BLOCK_BYTES * sizeof(*sums));
	uint8_t *buffer = page_image_alloc();
	group_add(&vol->calls, 1);
	for (uint64_t at = 0; !err && vol->pool->checksums && !is_converted(vol->pool) && at < len_bytes;) {
		const struct cut c = cut_at(offset_bytes + at, len_bytes - at);
		err = cut_unverified(vol, &c, buffer, &sums[at / POOL_BLOCK_BYTES]);
		at += c.len_bytes;
	}
	group_done(&vol->calls);
	free(buffer);
	return err;
}
