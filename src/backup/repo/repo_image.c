/* repo_image.c: a backup as an image: reads, extents and differences, by its index. */
#include "backup/repo/repo_impl.h"

#include "base/bytes.h"

#include <inttypes.h>

#define WINDOW_CHUNKS 512 /* fetched together */

struct repo_image {
	struct image image;
	struct repo_volume volume;
	struct entry root; /* changes when a collection moves the backup's blobs */
	struct index_cache cache;
};

static struct repo_image *image_of(struct image *image)
{
	return container_of(image, struct repo_image, image);
}

/* After a blob proved unreadable: *has_moved tells whether to try again with a new root (B6). */
static int root_refresh(struct repo_image *im, const struct entry *used_root, bool *has_moved,
			struct objects_why *why)
{
	struct volume_state state = {0};
	struct objects_why cause;
	*has_moved = !entry_same_blob(used_root, &im->root);
	if (*has_moved)
		return 0;
	int err = log_load(&im->volume, &state, &cause);
	if (!err)
		err = repo_identity_check(im->volume.repo, &cause);
	const struct backup_record *backup = err ? NULL : state_find(&state, &im->image.info.id);
	if (err)
		objects_fail(why, err, "%s", cause.text);
	else if (!backup || backup->info.sequence != im->image.info.sequence ||
		 !incarnation_equal(INCARNATION_OF(&backup->info), INCARNATION_OF(&im->image.info)))
		err = objects_fail(why, OXE_NOENT, "Backup %s@%s was deleted while it was being read.",
				   im->image.info.volume_name, im->image.info.name);
	else if (backup->info.is_complete)
		im->root = backup->root;
	*has_moved = !entry_same_blob(used_root, &im->root);
	volume_state_free(&state);
	return err == OXE_CORRUPT ? OXE_IO : err; /* a damaged log says nothing about the range */
}

/* ---- looking up chunks ---- */

struct lookup {
	uint64_t first, count; /* chunks */
	struct entry entries[WINDOW_CHUNKS];
	bool is_unknown[WINDOW_CHUNKS]; /* a node above it is damaged */
	bool has_unknown, may_return;
	struct objects_why unknown_why; /* of the first */
	struct index_node path[LEVEL_ROOT];
};

static bool fault_may_pass(enum blob_fault fault)
{
	return fault == BLOB_PACK_MISSING || fault == BLOB_PACK_SHORT;
}

static int lookup_descend(struct repo_image *im, struct lookup *l, const struct entry *entries, size_t count,
			  unsigned level, uint64_t node_first, struct objects_why *why)
{
	struct index_node *node = &l->path[level - 1];
	struct objects_why cause;
	uint64_t first = u64_max(l->first, node_first), span = level_span(level - 1);
	uint64_t end = u64_min(l->first + l->count, node_first + level_span(level));
	if (entry_is_hole(entries))
		return 0;
	int err = index_node_get(&im->cache, entries, count, level, node, &cause);
	if (err == OXE_CORRUPT) {
		memset(&l->is_unknown[first - l->first], true, end - first);
		if (!l->has_unknown)
			l->unknown_why = cause;
		l->has_unknown = true;
		l->may_return |= fault_may_pass(im->cache.fault);
		return 0;
	}
	if (err)
		return objects_fail(why, err, "%s", cause.text);
	for (uint64_t slot = (first - node_first) / span; !err && node_first + slot * span < end; slot++) {
		if (level == LEVEL_LEAF)
			l->entries[node_first + slot - l->first] = node->entries[slot];
		else
			err = lookup_descend(im, l, &node->entries[slot], NODE_SLOTS - slot, level - 1,
					     node_first + slot * span, why);
	}
	return err;
}

/* The chunks from `offset` on, up to the end of its window or to end_bytes. */
static int lookup_run(struct repo_image *im, struct lookup *l, const struct entry *root,
		      uint64_t offset_bytes, uint64_t end_bytes, struct objects_why *why)
{
	l->first = offset_bytes / REPO_CHUNK_BYTES;
	l->count = u64_min(u64_div_up(end_bytes, REPO_CHUNK_BYTES) - l->first, WINDOW_CHUNKS);
	l->has_unknown = l->may_return = false;
	memset(l->entries, 0, l->count * sizeof(l->entries[0]));
	memset(l->is_unknown, false, l->count);
	return lookup_descend(im, l, root, 1, LEVEL_ROOT, 0, why);
}

/* ---- reading ---- */

/* Reads the part of the range that `l` covers, and sets is_unknown for damaged chunks too. */
static int window_read(struct repo_image *im, struct lookup *l, uint8_t *data, uint64_t offset_bytes,
		       uint64_t end_bytes, struct objects_why *why)
{
	struct blob_read *reads = mem_alloc(l->count * sizeof(*reads)), *read = reads;
	uint8_t *edges = mem_alloc(
		2 * (size_t)REPO_CHUNK_BYTES); /* for a first and last chunk that are wanted in part */
	for (size_t i = 0; i < l->count; i++) {
		uint64_t at = (l->first + i) * REPO_CHUNK_BYTES;
		bool is_whole = at >= offset_bytes && at + REPO_CHUNK_BYTES <= end_bytes;
		if (!entry_is_hole(&l->entries[i]))
			*read++ = (struct blob_read){.entry = l->entries[i],
						     .out = is_whole ? data + (at - offset_bytes)
								     : edges + (i ? REPO_CHUNK_BYTES : 0)};
	}
	const bool is_sparse = (l->count - (size_t)(read - reads)) * REPO_CHUNK_BYTES > MiB;
	if (is_sparse)
		bulk_copy(data, NULL,
			  u64_min((l->first + l->count) * REPO_CHUNK_BYTES, end_bytes) - offset_bytes);
	int err = blobs_read(&im->volume, LEVEL_CHUNK, reads, (size_t)(read - reads), why);

	bool has_damage = false;
	read = reads;
	for (size_t i = 0; !err && i < l->count; i++) {
		uint64_t at = (l->first + i) * REPO_CHUNK_BYTES, from = u64_max(at, offset_bytes);
		uint64_t len = u64_min(at + REPO_CHUNK_BYTES, end_bytes) - from;
		const struct blob_read *own = entry_is_hole(&l->entries[i]) ? NULL : read++;
		if (!own) {
			if (!is_sparse)
				memset(data + (from - offset_bytes), 0, len);
		} else if (own->fault) {
			if (!has_damage)
				blob_fault_describe(&im->volume, &own->entry.pack, own->fault,
						    &l->unknown_why);
			l->has_unknown = l->is_unknown[i] = true;
			l->may_return |=
				fault_may_pass(own->fault) && !pack_is_of_lost_chunks(&own->entry.pack);
		} else if (len < REPO_CHUNK_BYTES) {
			memcpy(data + (from - offset_bytes), (uint8_t *)own->out + (from - at), len);
		}
		has_damage |= l->is_unknown[i];
	}
	free(edges);
	free(reads);
	return err;
}

static int damage_report(const struct repo_image *im, const struct lookup *l, uint64_t offset_bytes,
			 uint64_t end_bytes, struct image_range *damaged, struct objects_why *why)
{
	size_t first = 0;
	while (!l->is_unknown[first])
		first++;
	size_t end = first;
	while (end < l->count && l->is_unknown[end])
		end++;
	damaged->offset_bytes = u64_max((l->first + first) * REPO_CHUNK_BYTES, offset_bytes);
	damaged->len_bytes = u64_min((l->first + end) * REPO_CHUNK_BYTES, end_bytes) - damaged->offset_bytes;
	damaged->may_return = l->may_return;
	return objects_fail(why, OXE_CORRUPT,
			    "backup %s@%s is damaged in bytes %" PRIu64 " to %" PRIu64 ". %s",
			    im->image.info.volume_name, im->image.info.name, damaged->offset_bytes,
			    damaged->offset_bytes + damaged->len_bytes - 1, l->unknown_why.text);
}

static int repo_image_read(struct image *image, void *data, uint64_t offset_bytes, uint64_t len_bytes,
			   struct image_range *damaged, struct objects_why *why)
{
	struct repo_image *im = image_of(image);
	struct lookup *l = mem_alloc(sizeof(*l));
	uint64_t end_bytes = offset_bytes + len_bytes;
	int err = 0;
	for (uint64_t at = offset_bytes; !err && at < end_bytes;) {
		struct entry root = im->root;
		bool has_moved = false;
		err = lookup_run(im, l, &root, at, end_bytes, why);
		if (!err)
			err = window_read(im, l, (uint8_t *)data + (at - offset_bytes), at, end_bytes, why);
		if (!err && l->has_unknown)
			err = root_refresh(im, &root, &has_moved, why);
		if (err || has_moved)
			continue;
		if (l->has_unknown)
			err = damage_report(im, l, at, end_bytes, damaged, why);
		at = (l->first + l->count) * REPO_CHUNK_BYTES;
	}
	free(l);
	return err;
}

static int repo_image_read_parts(struct image *image, const struct image_part *parts, size_t count,
				 struct objects_why *why)
{
	struct repo_image *im = image_of(image);
	const struct entry root = im->root;
	size_t chunk_count = 0, read_count = 0;
	for (size_t i = 0; i < count; i++)
		chunk_count += parts[i].len_bytes / REPO_CHUNK_BYTES;
	struct blob_read *reads = mem_alloc(chunk_count * sizeof(*reads));
	struct lookup *l = mem_alloc(sizeof(*l));
	int err = 0;
	for (const struct image_part *p = parts; !err && p < parts + count; p++) {
		for (uint64_t done = 0; !err && done < p->len_bytes;) {
			err = lookup_run(im, l, &root, p->offset_bytes + done, p->offset_bytes + p->len_bytes,
					 why);
			if (!err && l->has_unknown)
				err = objects_fail(why, OXE_CORRUPT, "%s", l->unknown_why.text);
			for (size_t i = 0; !err && i < l->count; i++, done += REPO_CHUNK_BYTES) {
				uint8_t *out = (uint8_t *)p->data + done;
				if (entry_is_hole(&l->entries[i]))
					memset(out, 0, REPO_CHUNK_BYTES);
				else
					reads[read_count++] =
						(struct blob_read){.entry = l->entries[i], .out = out};
			}
		}
	}
	free(l);
	if (!err)
		err = blobs_read(&im->volume, LEVEL_CHUNK, reads, read_count, why);
	for (size_t i = 0; !err && i < read_count; i++)
		if (reads[i].fault)
			err = blob_fault_describe(&im->volume, &reads[i].entry.pack, reads[i].fault, why);
	free(reads);
	return err;
}

/* ---- comparing with local data ---- */

struct match_work {
	const struct repo_keys *keys;
	const struct lookup *lookup;
	const uint8_t *data;
	uint64_t len_bytes;
	bool *same;
};

static void window_match(void *arg)
{
	const struct match_work *w = arg;
	struct cipher *cipher = cipher_new(w->keys);
	uint8_t *padded = mem_zalloc(REPO_CHUNK_BYTES), hash[HASH_BYTES];
	for (size_t i = 0; i < w->lookup->count; i++) {
		const struct entry *e = &w->lookup->entries[i];
		const uint8_t *chunk = w->data + i * REPO_CHUNK_BYTES;
		if (w->len_bytes < (i + 1) * REPO_CHUNK_BYTES)
			chunk = memcpy(padded, chunk, w->len_bytes - i * REPO_CHUNK_BYTES);
		if (entry_is_hole(e)) {
			w->same[i] = !w->lookup->is_unknown[i] && bytes_are_zero(chunk, REPO_CHUNK_BYTES);
			continue;
		}
		cipher_hash(cipher, chunk, REPO_CHUNK_BYTES, hash);
		w->same[i] = !memcmp(hash, e->hash, HASH_BYTES);
	}
	free(padded);
	cipher_free(cipher);
}

static int repo_image_matches(struct image *image, const void *data, uint64_t offset_bytes,
			      uint64_t len_bytes, bool *same, struct objects_why *why)
{
	struct repo_image *im = image_of(image);
	struct lookup *l = mem_alloc(sizeof(*l));
	int err = 0;
	for (uint64_t done = 0; !err && done < len_bytes;) {
		struct entry root = im->root;
		bool has_moved = false;
		err = lookup_run(im, l, &root, offset_bytes + done, offset_bytes + len_bytes, why);
		if (!err && l->has_unknown)
			err = root_refresh(im, &root, &has_moved, why);
		if (err || has_moved)
			continue;
		rt_offload_bulk(window_match,
				&(struct match_work){&im->volume.repo->keys, l, (const uint8_t *)data + done,
						     len_bytes - done, same + done / REPO_CHUNK_BYTES});
		done += l->count * REPO_CHUNK_BYTES;
	}
	free(l);
	return err;
}

/* ---- extents and differences ---- */

struct diff {
	struct repo_image *images[2]; /* the second may be NULL: all holes */
	uint64_t offset_bytes, end_bytes;
	struct image_range *ranges;
	size_t max, *count;
	bool is_full, has_damage[2];
	struct index_node path[LEVEL_ROOT][2];
};

static int diff_descend(struct diff *d, const struct entry *const entries[2], size_t count, unsigned level,
			uint64_t first_chunk, struct objects_why *why)
{
	uint64_t from = u64_max(d->offset_bytes, first_chunk * REPO_CHUNK_BYTES);
	uint64_t end = u64_min(d->end_bytes, (first_chunk + level_span(level)) * REPO_CHUNK_BYTES);
	if (from >= end || entry_same_content(entries[0], entries[1]))
		return 0;

	/* A full subtree differs from a hole everywhere, so a dense image's extents need none of its leaves. */
	bool differs_wholly = level == LEVEL_CHUNK ||
			      (entry_is_hole(entries[0]) && entries[1]->chunks == level_span(level)) ||
			      (entry_is_hole(entries[1]) && entries[0]->chunks == level_span(level));
	for (size_t side = 0; side < 2 && !differs_wholly; side++) {
		int err = index_node_get(&d->images[0]->cache, entries[side], count, level,
					 &d->path[level - 1][side], why);
		if (err && err != OXE_CORRUPT)
			return err;
		differs_wholly = err;
		d->has_damage[side] |= differs_wholly;
	}
	if (differs_wholly) {
		d->is_full = !image_ranges_add(d->ranges, d->max, d->count, from, end - from);
		return 0;
	}
	int err = 0;
	for (size_t slot = 0; !err && !d->is_full && slot < NODE_SLOTS; slot++) {
		const struct entry *children[2] = {&d->path[level - 1][0].entries[slot],
						   &d->path[level - 1][1].entries[slot]};
		err = diff_descend(d, children, NODE_SLOTS - slot, level - 1,
				   first_chunk + slot * level_span(level - 1), why);
	}
	return err;
}

static int repo_image_diff(struct image *image, struct image *other, uint64_t offset_bytes,
			   uint64_t len_bytes, struct image_range *ranges, size_t max, size_t *count,
			   struct objects_why *why)
{
	struct diff *d = mem_alloc(sizeof(*d));
	d->images[0] = image_of(image);
	d->images[1] = other ? image_of(other) : NULL;
	d->offset_bytes = offset_bytes;
	d->end_bytes = offset_bytes + len_bytes;
	d->ranges = ranges;
	d->max = max;
	d->count = count;
	int err = 0;
	for (bool has_moved = true; !err && has_moved;) {
		struct entry roots[2] = {d->images[0]->root};
		if (other)
			roots[1] = d->images[1]->root;
		*count = 0;
		has_moved = d->is_full = d->has_damage[0] = d->has_damage[1] = false;
		err = diff_descend(d, (const struct entry *[]){&roots[0], &roots[1]}, 1, LEVEL_ROOT, 0, why);
		for (size_t side = 0; !err && !has_moved && side < 2; side++)
			if (d->has_damage[side])
				err = root_refresh(d->images[side], &roots[side], &has_moved, why);
	}
	free(d);
	return err;
}

/* ---- opening ---- */

static void repo_image_close(struct image *image)
{
	index_cache_free(&image_of(image)->cache);
	free(image_of(image));
}

static uint64_t repo_image_cached_bytes(const struct image *image)
{
	return ((const struct repo_image *)image)->cache.by_place.count * sizeof(struct index_node);
}

static void repo_image_cache_drop(struct image *image)
{
	index_cache_drop(&image_of(image)->cache);
}

static const struct image_ops repo_image_ops = {.read = repo_image_read,
						.read_parts = repo_image_read_parts,
						.diff = repo_image_diff,
						.matches = repo_image_matches,
						.close = repo_image_close,
						.cached_bytes = repo_image_cached_bytes,
						.cache_drop = repo_image_cache_drop};

int repo_image_open(struct target *target, const struct uuid *volume_id, const struct uuid *backup_id,
		    struct image **out, struct objects_why *why)
{
	struct repo_volume volume = {.repo = container_of(target, struct repo, target), .id = *volume_id};
	struct volume_state state = {0};
	char id[UUID_TEXT_LEN + 1];
	int err = log_load(&volume, &state, why);
	const struct backup_record *backup = err ? NULL : state_find(&state, backup_id);
	if (!err && !backup) {
		err = repo_identity_check(volume.repo, why);
		if (!err)
			err = objects_fail(why, OXE_NOENT,
					   "Backup %s is not in %s. It may have been deleted.",
					   uuid_format(backup_id, id), objects_url(target->store));
	} else if (backup && !backup->info.is_complete) {
		err = objects_fail(why, OXE_BUSY, "Backup %s@%s is unfinished, so it cannot be read.",
				   backup->info.volume_name, backup->info.name);
	} else if (backup) {
		struct repo_image *im = mem_alloc(sizeof(*im));
		im->image = (struct image){
			.ops = &repo_image_ops, .info = backup->info, .chunk_bytes = REPO_CHUNK_BYTES};
		im->volume = volume;
		im->root = backup->root;
		index_cache_init(&im->cache, &im->volume);
		*out = &im->image;
	}
	volume_state_free(&state);
	return err;
}
