/*
 * qcow2.c: the disk inside a qcow2 file, read in place (QEMU's docs/interop/qcow2). Most of Longhorn's backing images are such files, and converting
 * one first would take a scratch file on whichever node restores, and make an instant restore wait for it.
 */
#include "backup/longhorn/longhorn_impl.h"

#include "rt/bulk.h"

#define HEADER_BYTES   112
#define L1_ENTRIES_MAX (1U << 20)
#define L2_BATCH       256 /* entries read at once */

#define ENTRY_OFFSET	 UINT64_C(0x00fffffffffffe00)
#define ENTRY_ZERO	 UINT64_C(1)
#define ENTRY_COMPRESSED (UINT64_C(1) << 62)

enum { FEATURE_DIRTY = 1, FEATURE_COMPRESSION_TYPE = 8 }; /* dirty concerns only reference counts */

struct qcow2 {
	struct target_backing_image file;
	uint64_t size_bytes, cluster_bytes;
	unsigned cluster_bits;
	bool is_zstd;
	uint8_t *l1;
};

static uint64_t big_endian(const uint8_t *bytes, size_t len_bytes)
{
	uint64_t value = 0;
	for (size_t i = 0; i < len_bytes; i++)
		value = value << 8 | bytes[i];
	return value;
}

static int file_read(const struct qcow2 *q, void *data, uint64_t offset_bytes, uint64_t len_bytes,
		     struct objects_why *why)
{
	if (offset_bytes >= q->file.size_bytes || len_bytes > q->file.size_bytes - offset_bytes)
		return objects_fail(why, OXE_CORRUPT, "the qcow2 file is cut short");
	return q->file.read(q->file.ctx, data, offset_bytes, len_bytes, why);
}

int qcow2_open(const struct target_backing_image *file, struct qcow2 **out, struct objects_why *why)
{
	uint8_t header[HEADER_BYTES] = {0};
	*out = NULL;
	int err = file->size_bytes
			  ? file->read(file->ctx, header, 0, u64_min(sizeof(header), file->size_bytes), why)
			  : 0;
	if (err || memcmp(header, "QFI\xfb", 4) != 0)
		return err;
	uint64_t version = big_endian(header + 4, 4), bits = big_endian(header + 20, 4),
		 size_bytes = big_endian(header + 24, 8);
	uint64_t features = version == 3 ? big_endian(header + 72, 8) : 0;
	uint8_t compression = features & FEATURE_COMPRESSION_TYPE ? header[104] : 0;
	const char *unsupported = version != 2 && version != 3 ? "a version other than 2 or 3"
				  : big_endian(header + 8, 8)  ? "a backing file of its own"
				  : big_endian(header + 32, 4) ? "qcow2's own encryption"
				  : compression > 1	       ? "an unknown compression"
				  : features & ~(uint64_t)(FEATURE_DIRTY | FEATURE_COMPRESSION_TYPE)
					  ? "subclusters, an external data file, or a mark of corruption"
					  : NULL;
	if (unsupported)
		return objects_fail(why, OXE_UNSUPPORTED, "it is a qcow2 file with %s", unsupported);
	if (bits < 9 || bits > 21 || size_bytes == 0 || size_bytes > LONGHORN_SIZE_MAX)
		return objects_fail(why, OXE_CORRUPT, "its qcow2 header is not valid");
	uint64_t l1_count = u64_div_up(size_bytes, UINT64_C(1) << (2 * bits - 3));
	if (l1_count > big_endian(header + 36, 4) || l1_count > L1_ENTRIES_MAX)
		return objects_fail(why, OXE_CORRUPT, "its qcow2 header is not valid");

	struct qcow2 *q = mem_alloc(sizeof(*q));
	*q = (struct qcow2){*file,	    size_bytes,	      UINT64_C(1) << bits,
			    (unsigned)bits, compression == 1, mem_alloc(8 * l1_count)};
	err = file_read(q, q->l1, big_endian(header + 40, 8), 8 * l1_count, why);
	if (err)
		qcow2_close(q);
	else
		*out = q;
	return err;
}

void qcow2_close(struct qcow2 *q)
{
	if (q)
		free(q->l1);
	free(q);
}

uint64_t qcow2_size(const struct qcow2 *q)
{
	return q->size_bytes;
}

/* The entries of the clusters from the one at offset_bytes on: at least one, and none from end_bytes on. Those that read as zeroes are 0. */
static int entries_read(const struct qcow2 *q, uint64_t offset_bytes, uint64_t end_bytes,
			uint64_t entries[L2_BATCH], size_t *count, struct objects_why *why)
{
	assert(offset_bytes < end_bytes && end_bytes <= q->size_bytes);
	uint64_t cluster = offset_bytes >> q->cluster_bits, table_entries = q->cluster_bytes / 8,
		 index = cluster % table_entries;
	*count = u64_min(u64_min(L2_BATCH, table_entries - index),
			 u64_div_up(end_bytes, q->cluster_bytes) - cluster);
	memset(entries, 0, L2_BATCH * sizeof(entries[0]));
	uint64_t table = big_endian(q->l1 + 8 * (cluster / table_entries), 8) & ENTRY_OFFSET;
	int err = table ? file_read(q, entries, table + 8 * index, 8 * *count, why) : 0;
	for (size_t i = 0; i < *count; i++) {
		uint64_t entry = big_endian((const uint8_t *)&entries[i], 8);
		entries[i] = entry & ENTRY_COMPRESSED ? entry : entry & ENTRY_ZERO ? 0 : entry & ENTRY_OFFSET;
	}
	return err;
}

struct inflating {
	const struct qcow2 *q;
	uint8_t *in, *out;
	size_t in_bytes;
	bool is_good;
};

static void cluster_inflate(void *arg)
{
	struct inflating *i = arg;
	i->is_good = qcow2_cluster_decode(i->q->is_zstd, i->in, i->in_bytes, i->out, i->q->cluster_bytes);
}

static int compressed_read(const struct qcow2 *q, uint64_t entry, void *data, uint64_t skip_bytes,
			   uint64_t len_bytes, struct objects_why *why)
{
	unsigned offset_bits = 62 - (q->cluster_bits - 8);
	uint64_t offset_bytes = entry & ((UINT64_C(1) << offset_bits) - 1);
	uint64_t sectors = 1 + ((entry & (ENTRY_COMPRESSED - 1)) >> offset_bits);
	struct inflating i = {
		.q = q, .in_bytes = sectors * 512 - offset_bytes % 512, .out = mem_alloc(q->cluster_bytes)};
	if (offset_bytes < q->file.size_bytes) /* the file may end inside the last sector */
		i.in_bytes = u64_min(i.in_bytes, q->file.size_bytes - offset_bytes);
	i.in = mem_alloc(i.in_bytes);
	int err = file_read(q, i.in, offset_bytes, i.in_bytes, why);
	if (!err)
		rt_offload_bulk(cluster_inflate, &i);
	if (!err && !i.is_good)
		err = objects_fail(why, OXE_CORRUPT, "a compressed cluster of the qcow2 file is not valid");
	if (!err)
		memcpy(data, i.out + skip_bytes, len_bytes);
	free(i.in);
	free(i.out);
	return err;
}

int qcow2_read(struct qcow2 *q, void *data, uint64_t offset_bytes, uint64_t len_bytes,
	       struct objects_why *why)
{
	uint64_t entries[L2_BATCH], end_bytes = offset_bytes + len_bytes;
	int err = 0;
	for (uint64_t at = offset_bytes; !err && at < end_bytes;) {
		size_t count;
		err = entries_read(q, at, end_bytes, entries, &count, why);
		for (size_t i = 0, run; !err && i < count; i += run) {
			bool is_plain = entries[i] && !(entries[i] & ENTRY_COMPRESSED);
			for (run = 1; is_plain && i + run < count &&
				      entries[i + run] == entries[i] + run * q->cluster_bytes;)
				run++;
			uint64_t skip_bytes = at % q->cluster_bytes,
				 part_bytes = u64_min(run * q->cluster_bytes - skip_bytes, end_bytes - at);
			uint8_t *part = (uint8_t *)data + (at - offset_bytes);
			if (is_plain)
				err = file_read(q, part, entries[i] + skip_bytes, part_bytes, why);
			else if (entries[i])
				err = compressed_read(q, entries[i], part, skip_bytes, part_bytes, why);
			else
				memset(part, 0, part_bytes);
			at += part_bytes;
		}
	}
	return err;
}

int qcow2_has_data(struct qcow2 *q, uint64_t offset_bytes, uint64_t len_bytes, bool *has_data,
		   struct objects_why *why)
{
	uint64_t entries[L2_BATCH];
	int err = 0;
	*has_data = false;
	for (uint64_t at = u64_align_down(offset_bytes, q->cluster_bytes);
	     !err && !*has_data && at < offset_bytes + len_bytes;) {
		size_t count;
		err = entries_read(q, at, offset_bytes + len_bytes, entries, &count, why);
		for (size_t i = 0; i < count; i++)
			*has_data |= entries[i] != 0;
		at += count * q->cluster_bytes;
	}
	return err;
}
