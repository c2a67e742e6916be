/* qcow2_cut.c: see qcow2_cut.h. The layout is in QEMU's docs/interop/qcow2. */
#include "backup/longhorn/qcow2_cut.h"

#include "backup/longhorn/longhorn_impl.h"
#include "base/bytes.h"

#define V2_HEADER_BYTES 72u
#define V3_HEADER_BYTES 104u
#define SECTOR_BYTES	512u
#define SUBCLUSTERS	32u

#define ENTRY_OFFSET	 UINT64_C(0x00fffffffffffe00)
#define ENTRY_ZERO	 UINT64_C(1)
#define ENTRY_COMPRESSED (UINT64_C(1) << 62)

enum { FEATURE_COMPRESSION_TYPE = 8, FEATURE_SUBCLUSTERS = 16 };

struct header {
	be32 magic, version;
	be64 backing_file_offset;
	be32 backing_file_bytes, cluster_bits;
	be64 size_bytes;
	be32 crypt_method, l1_count;
	be64 l1_offset, refcount_offset;
	be32 refcount_clusters, snapshot_count;
	be64 snapshots_offset, incompatible_features, other_features[2];
	be32 refcount_order, header_bytes;
	uint8_t compression, padding[7];
};
static_assert(offsetof(struct header, compression) == V3_HEADER_BYTES, "as in the file");

struct snapshot {
	be64 l1_offset;
	be32 l1_count;
	be16 id_bytes, name_bytes;
	be32 times[4], vm_state_bytes, extra_bytes;
};
static_assert(sizeof(struct snapshot) == 40, "as in the file");

struct walk {
	const struct qcow2_file *file;
	uint64_t disk_bytes, cluster_bytes;
	unsigned cluster_bits;
	bool is_zstd, has_subclusters;
	be64 *table; /* one cluster */
};

static bool is_inside(const struct walk *w, uint64_t offset_bytes, uint64_t len_bytes)
{
	return offset_bytes <= w->file->size_bytes && len_bytes <= w->file->size_bytes - offset_bytes;
}

static bool read_inside(const struct walk *w, void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	if (is_inside(w, offset_bytes, len_bytes))
		w->file->read(w->file->ctx, data, offset_bytes, len_bytes);
	return is_inside(w, offset_bytes, len_bytes);
}

/* Its length is given in sectors, and a whole file may end inside the last of them. */
static bool compressed_is_whole(const struct walk *w, uint64_t entry)
{
	const unsigned offset_bits = 62 - (w->cluster_bits - 8);
	const uint64_t offset_bytes = entry & ((UINT64_C(1) << offset_bits) - 1);
	const uint64_t sectors = 1 + ((entry & (ENTRY_COMPRESSED - 1)) >> offset_bits);
	if (is_inside(w, offset_bytes, sectors * SECTOR_BYTES - offset_bytes % SECTOR_BYTES))
		return true;
	if (offset_bytes >= w->file->size_bytes)
		return false;
	const uint64_t in_bytes = w->file->size_bytes - offset_bytes;
	uint8_t *in = mem_alloc(in_bytes), *out = mem_alloc(w->cluster_bytes);
	bool is_whole = read_inside(w, in, offset_bytes, in_bytes) &&
			qcow2_cluster_decode(w->is_zstd, in, in_bytes, out, w->cluster_bytes);
	free(in);
	free(out);
	return is_whole;
}

static bool cluster_is_whole(const struct walk *w, const be64 *words, uint64_t disk_offset_bytes)
{
	const uint64_t entry = be64_get(words[0]);
	if (entry & ENTRY_COMPRESSED)
		return compressed_is_whole(w, entry);
	if (!(entry & ENTRY_OFFSET) || (entry & ENTRY_ZERO))
		return true;
	uint64_t len_bytes = w->cluster_bytes;
	if (w->has_subclusters) { /* a bit for each that is stored */
		len_bytes = 0;
		for (uint32_t stored = (uint32_t)be64_get(words[1]); stored; stored >>= 1)
			len_bytes += w->cluster_bytes / SUBCLUSTERS;
	}
	if (disk_offset_bytes < w->disk_bytes) /* the disk may end inside its last cluster */
		len_bytes = u64_min(len_bytes, w->disk_bytes - disk_offset_bytes);
	return !len_bytes || is_inside(w, entry & ENTRY_OFFSET, len_bytes);
}

/* The disk, or a snapshot of it. */
static bool disk_is_whole(const struct walk *w, uint64_t l1_offset_bytes, uint64_t l1_count)
{
	const uint64_t entry_words = w->has_subclusters ? 2 : 1,
		       l2_count = w->cluster_bytes / sizeof(be64) / entry_words;
	for (uint64_t i = 0; i < l1_count; i++) {
		be64 entry;
		if (!read_inside(w, &entry, l1_offset_bytes + i * sizeof(entry), sizeof(entry)))
			return false;
		const uint64_t l2_offset_bytes = be64_get(entry) & ENTRY_OFFSET;
		if (l2_offset_bytes && !read_inside(w, w->table, l2_offset_bytes, w->cluster_bytes))
			return false;
		for (uint64_t k = 0; l2_offset_bytes && k < l2_count; k++)
			if (!cluster_is_whole(w, w->table + k * entry_words,
					      (i * l2_count + k) << w->cluster_bits))
				return false;
	}
	return true;
}

static bool refcounts_are_whole(const struct walk *w, uint64_t offset_bytes, uint64_t cluster_count)
{
	for (uint64_t i = 0; i < cluster_count; i++) {
		if (!read_inside(w, w->table, offset_bytes + i * w->cluster_bytes, w->cluster_bytes))
			return false;
		for (uint64_t k = 0; k < w->cluster_bytes / sizeof(be64); k++)
			if (!is_inside(w, u64_align_down(be64_get(w->table[k]), SECTOR_BYTES),
				       w->cluster_bytes))
				return false;
	}
	return true;
}

static bool snapshots_are_whole(const struct walk *w, uint64_t offset_bytes, uint64_t count)
{
	for (uint64_t i = 0; i < count; i++) {
		struct snapshot s;
		if (!read_inside(w, &s, offset_bytes, sizeof(s)))
			return false;
		const uint64_t len_bytes =
			sizeof(s) + be32_get(s.extra_bytes) + be16_get(s.id_bytes) + be16_get(s.name_bytes);
		if (!is_inside(w, offset_bytes, len_bytes) ||
		    !disk_is_whole(w, be64_get(s.l1_offset), be32_get(s.l1_count)))
			return false;
		offset_bytes += u64_align_up(len_bytes, sizeof(be64));
	}
	return true;
}

bool qcow2_is_cut_off(const struct qcow2_file *file)
{
	struct walk w = {.file = file};
	struct header h = {0};
	if (file->size_bytes < V2_HEADER_BYTES)
		return true;
	file->read(file->ctx, &h, 0, u64_min(sizeof(h), file->size_bytes));
	const uint64_t features = be32_get(h.version) >= 3 ? be64_get(h.incompatible_features) : 0;
	w.cluster_bits = be32_get(h.cluster_bits);
	if (w.cluster_bits < 9 || w.cluster_bits > 21)
		return false;
	w.cluster_bytes = UINT64_C(1) << w.cluster_bits;
	w.disk_bytes = be64_get(h.size_bytes);
	w.is_zstd = (features & FEATURE_COMPRESSION_TYPE) && h.compression == 1;
	w.has_subclusters = features & FEATURE_SUBCLUSTERS;
	w.table = mem_alloc(w.cluster_bytes);
	bool is_whole = refcounts_are_whole(&w, be64_get(h.refcount_offset), be32_get(h.refcount_clusters)) &&
			disk_is_whole(&w, be64_get(h.l1_offset), be32_get(h.l1_count)) &&
			snapshots_are_whole(&w, be64_get(h.snapshots_offset), be32_get(h.snapshot_count));
	free(w.table);
	return !is_whole;
}
