/* repo_blob.c: fetches many blobs with few ranged requests, and checks each on a worker thread (B8). */
#include "backup/repo/repo_impl.h"

#define RANGE_BYTES_MAX	   (image_bulk_bytes() + BLOB_GAP_BYTES)
#define FETCHING_BYTES_MAX (4 * RANGE_BYTES_MAX)
#define FETCHING_COUNT_MAX 64u
#define URGENT_BYTES_MAX   MiB
#define FETCH_WIDTH	   16
#define DECODE_SLICE	   32 /* blobs for one turn of a worker */
#define READ_ATTEMPTS	   3  /* before a blob counts as damaged, and not as garbled on its way */

/* Neighbouring blobs of one pack. */
struct range {
	struct blob_read **reads;
	size_t count;
};

struct fetch {
	const struct repo_volume *volume;
	unsigned level;
	struct range *ranges;
	uint64_t len_bytes; /* of all blobs, as decoded */
};

struct decode_work {
	const struct fetch *fetch;
	struct range slice;
	uint8_t *data;
	uint32_t data_offset_bytes;
};

static uint64_t blob_end(const struct blob_read *read)
{
	return (uint64_t)read->entry.offset_bytes + read->entry.len_bytes;
}

static bool blob_decode(struct cipher *cipher, struct compressor *compressor, unsigned level, uint8_t *blob,
			struct blob_read *read, uint8_t *scratch)
{
	size_t len = read->entry.len_bytes - SEAL_TAG_BYTES, got;
	struct entry found = {.chunks = 1};
	if (!cipher_open(cipher, read->entry.offset_bytes, blob, len))
		return false;
	if (read->stored)
		memcpy(read->stored, blob, len);
	if (level == LEVEL_CHUNK) {
		void *out = read->out ? read->out : scratch;
		if (!blob_expand(compressor, blob, len, out, REPO_CHUNK_BYTES, &got) ||
		    got != REPO_CHUNK_BYTES)
			return false;
		cipher_hash(cipher, out, REPO_CHUNK_BYTES, found.hash);
	} else {
		if (!blob_expand(compressor, blob, len, scratch, NODE_BYTES_MAX, &got) ||
		    !node_decode(scratch, got, level, read->out))
			return false;
		node_summarise(cipher, read->out, level, &found);
	}
	return found.chunks == read->entry.chunks && !memcmp(found.hash, read->entry.hash, HASH_BYTES);
}

static void slice_decode(void *arg)
{
	const struct decode_work *work = arg;
	const struct repo_volume *volume = work->fetch->volume;
	struct cipher *cipher = cipher_new(&volume->repo->keys);
	struct compressor compressor = {0};
	uint8_t *scratch = mem_alloc(REPO_CHUNK_BYTES);
	pack_key_select(cipher, &volume->id, &work->slice.reads[0]->entry.pack);
	for (size_t i = 0; i < work->slice.count; i++) {
		struct blob_read *read = work->slice.reads[i];
		uint8_t *blob = work->data + (read->entry.offset_bytes - work->data_offset_bytes);
		bool ok = blob_decode(cipher, &compressor, work->fetch->level, blob, read, scratch);
		read->fault = ok ? BLOB_SOUND : BLOB_WRONG;
	}
	free(scratch);
	compressor_free(&compressor);
	cipher_free(cipher);
}

static int range_fetch(const struct fetch *fetch, struct range range, const char *key,
		       struct objects_why *why)
{
	struct repo *repo = fetch->volume->repo;
	struct decode_work work = {.fetch = fetch, .data_offset_bytes = range.reads[0]->entry.offset_bytes};
	size_t len_bytes = blob_end(range.reads[range.count - 1]) - work.data_offset_bytes;
	while (repo->fetching_bytes + len_bytes > FETCHING_BYTES_MAX ||
	       repo->fetching_count == FETCHING_COUNT_MAX)
		waitq_wait(&repo->fetching_changed);
	repo->fetching_bytes += len_bytes;
	repo->fetching_count++;
	work.data = mem_alloc(len_bytes);

	int err =
		objects_get_range(repo->target.store, key, work.data, len_bytes, work.data_offset_bytes, why);
	for (size_t i = 0; !err && i < range.count; i += DECODE_SLICE) {
		work.slice = (struct range){range.reads + i, u64_min(DECODE_SLICE, range.count - i)};
		/* A client may be waiting for a small read, so that does not queue behind a backup. */
		if (fetch->len_bytes <= URGENT_BYTES_MAX)
			rt_offload(slice_decode, &work);
		else
			rt_offload_bulk(slice_decode, &work);
	}
	(len_bytes <= URGENT_BYTES_MAX ? free : bulk_free)(work.data);
	repo->fetching_bytes -= len_bytes;
	repo->fetching_count--;
	waitq_wake_all(&repo->fetching_changed);
	return err;
}

static int range_read(void *ctx, size_t index, struct objects_why *why)
{
	const struct fetch *fetch = ctx;
	struct range range = fetch->ranges[index];
	char key[OBJECTS_KEY_MAX];
	pack_key(fetch->volume, &range.reads[0]->entry.pack, key);
	for (int attempt = 0; range.count && attempt < READ_ATTEMPTS; attempt++) {
		uint64_t size_bytes = UINT64_MAX;
		int err = pack_is_of_lost_chunks(&range.reads[0]->entry.pack)
				  ? OXE_NOENT
				  : range_fetch(fetch, range, key, why);
		if (err == OXE_RANGE)
			err = objects_stat(fetch->volume->repo->target.store, key, &size_bytes, why);
		if (err && err != OXE_NOENT)
			return err;

		/* Only what may be sound after all is tried again. */
		size_t kept = 0;
		for (size_t i = 0; i < range.count; i++) {
			struct blob_read *read = range.reads[i];
			if (err)
				read->fault = BLOB_PACK_MISSING;
			else if (blob_end(read) > size_bytes)
				read->fault = BLOB_PACK_SHORT;
			else if (read->fault)
				range.reads[kept++] = read;
		}
		range.count = kept;
	}
	return 0;
}

static int by_place(const void *left, const void *right)
{
	const struct blob_read *a = *(struct blob_read *const *)left, *b = *(struct blob_read *const *)right;
	int order = pack_id_compare(&a->entry.pack, &b->entry.pack);
	return order ? order
		     : (a->entry.offset_bytes > b->entry.offset_bytes) -
			       (a->entry.offset_bytes < b->entry.offset_bytes);
}

/* Blobs are decrypted in place, so those of one range must not overlap. */
static bool range_takes(const struct range *range, const struct blob_read *read)
{
	const struct blob_read *first = range->reads[0], *last = range->reads[range->count - 1];
	return !pack_id_compare(&first->entry.pack, &read->entry.pack) &&
	       read->entry.offset_bytes >= blob_end(last) &&
	       read->entry.offset_bytes <= blob_end(last) + BLOB_GAP_BYTES &&
	       blob_end(read) - first->entry.offset_bytes <= RANGE_BYTES_MAX;
}

int blobs_read(const struct repo_volume *volume, unsigned level, struct blob_read *reads, size_t count,
	       struct objects_why *why)
{
	if (!count)
		return 0;
	struct blob_read **sorted = mem_alloc(count * sizeof(struct blob_read *));
	for (size_t i = 0; i < count; i++) {
		assert(!entry_is_hole(&reads[i].entry) && (level == LEVEL_CHUNK || reads[i].out));
		reads[i].fault = BLOB_WRONG;
		sorted[i] = &reads[i];
	}
	qsort(sorted, count, sizeof(struct blob_read *), by_place);

	struct fetch fetch = {
		.volume = volume, .level = level, .ranges = mem_alloc(count * sizeof(struct range))};
	size_t range_count = 0;
	fetch.len_bytes = count * (level == LEVEL_CHUNK ? REPO_CHUNK_BYTES : NODE_BYTES_MAX);
	for (size_t i = 0; i < count; i++) {
		if (range_count && range_takes(&fetch.ranges[range_count - 1], sorted[i]))
			fetch.ranges[range_count - 1].count++;
		else
			fetch.ranges[range_count++] = (struct range){&sorted[i], 1};
	}
	int err = parallel_run(range_count, FETCH_WIDTH, range_read, &fetch, why);
	free(fetch.ranges);
	free(sorted);
	return err;
}

int blob_fault_describe(const struct repo_volume *volume, const struct pack_id *pack, enum blob_fault fault,
			struct objects_why *why)
{
	static const char *const texts[] = {[BLOB_PACK_MISSING] = "is missing",
					    [BLOB_PACK_SHORT] = "is truncated",
					    [BLOB_WRONG] = "fails its checksum"};
	char key[OBJECTS_KEY_MAX];
	assert(fault != BLOB_SOUND);
	if (pack_is_of_lost_chunks(pack))
		return objects_fail(why, OXE_CORRUPT,
				    "Part of the volume could not be read when it was backed up.");
	return objects_fail(why, OXE_CORRUPT, "Pack %s of %s %s.", pack_key(volume, pack, key),
			    objects_url(volume->repo->target.store), texts[fault]);
}
