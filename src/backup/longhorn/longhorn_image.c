/* longhorn_image.c: one Longhorn backup as a disk: its listed blocks, and elsewhere its backing image or zeroes. */
#include "backup/longhorn/longhorn_impl.h"

#include "base/bytes.h"
#include "rt/bulk.h"

#include <inttypes.h>
#include <stdio.h>
#include <strings.h>

#define READ_FIBERS	8
#define STEPS_PER_YIELD 4096

struct longhorn_image {
	struct image image;
	struct longhorn_blocks *blocks;

	uint64_t backing_bytes; /* of the disk that the backing image covers; 0: there is none */
	char backing_identity[2 * BACKUP_NAME_SIZE + 8];
	struct target_backing_image backing_file;
	struct longhorn_blocks *backing_blocks; /* NULL if the caller gave the file */
	struct qcow2 *qcow2;			/* NULL if the file is raw */
};

static struct longhorn_image *image_of(struct image *image)
{
	return container_of(image, struct longhorn_image, image);
}

static bool is_damage(int err)
{
	return err == OXE_CORRUPT || err == LONGHORN_ABSENT;
}

/* ---- the backing image ---- */

static int backing_file_read(void *ctx, void *data, uint64_t offset_bytes, uint64_t len_bytes,
			     struct objects_why *why)
{
	struct longhorn_blocks *blocks = ctx;
	int err = 0;
	for (uint64_t done = 0, part_bytes; !err && done < len_bytes; done += part_bytes) {
		uint64_t at = offset_bytes + done;
		struct longhorn_block block;
		part_bytes = u64_min(len_bytes - done, LONGHORN_BLOCK_BYTES - at % LONGHORN_BLOCK_BYTES);
		err = longhorn_blocks_find(blocks, at, &block, why);
		if (!err && block.offset_bytes <= at)
			err = longhorn_block_read(blocks, &block, (uint8_t *)data + done, at, part_bytes,
						  why);
		else
			memset((uint8_t *)data + done, 0, part_bytes);
	}
	return err;
}

static int backing_read(struct longhorn_image *l, uint8_t *data, uint64_t offset_bytes, uint64_t len_bytes,
			struct objects_why *why)
{
	uint64_t covered_bytes =
		offset_bytes < l->backing_bytes ? u64_min(len_bytes, l->backing_bytes - offset_bytes) : 0;
	memset(data + covered_bytes, 0, len_bytes - covered_bytes);
	if (covered_bytes == 0)
		return 0;
	return l->qcow2 ? qcow2_read(l->qcow2, data, offset_bytes, covered_bytes, why)
			: l->backing_file.read(l->backing_file.ctx, data, offset_bytes, covered_bytes, why);
}

static int backing_has_data(struct longhorn_image *l, uint64_t offset_bytes, uint64_t end_bytes,
			    bool *has_data, struct objects_why *why)
{
	end_bytes = u64_min(end_bytes, l->backing_bytes);
	*has_data = !l->backing_blocks;
	int err = 0;
	if (l->qcow2)
		err = qcow2_has_data(l->qcow2, offset_bytes, end_bytes - offset_bytes, has_data, why);
	for (uint64_t at = offset_bytes; !l->qcow2 && !err && !*has_data && at < end_bytes;
	     at += LONGHORN_BLOCK_BYTES) {
		struct longhorn_block block;
		err = longhorn_blocks_find(l->backing_blocks, at, &block, why);
		*has_data =
			block.offset_bytes < end_bytes && !longhorn_block_is_zero(l->backing_blocks, &block);
	}
	*has_data |= is_damage(err);
	return is_damage(err) ? 0 : err;
}

static int backing_file_open(struct longhorn_image *l, const struct longhorn_target *target,
			     const struct longhorn_cfg *volume, struct objects_why *why)
{
	if (target->backing_image) {
		char checksum[sizeof(volume->checksum)];
		l->backing_file = *target->backing_image;
		int err = volume->checksum[0] ? longhorn_file_checksum(&l->backing_file, checksum, why) : 0;
		if (!err && volume->checksum[0] && strcasecmp(checksum, volume->checksum) != 0)
			return objects_fail(
				why, OXE_INVAL,
				"the file given is another one: its SHA-512 begins with %.16s, not %.16s",
				checksum, volume->checksum);
		return err;
	}
	if (!longhorn_name_is_valid(volume->backing_image))
		return objects_fail(why, OXE_CORRUPT, "that is not a valid name");

	char key[OBJECTS_KEY_MAX], prefix[OBJECTS_KEY_MAX];
	snprintf(key, sizeof(key), "%sbacking-images/backing-images/%s/backing-image.cfg", target->root,
		 volume->backing_image);
	snprintf(prefix, sizeof(prefix), "%sbacking-images/blocks/", target->root);
	struct longhorn_cfg cfg = {0};
	int err =
		longhorn_blocks_open(target->target.store, key, prefix, true, &cfg, &l->backing_blocks, why);
	if (err && err != OXE_NOENT)
		return err;
	const char *problem = err		   ? "it is not in the target"
			      : !cfg.has_completed ? "its backup in the target is unfinished"
			      : volume->checksum[0] && strcasecmp(cfg.checksum, volume->checksum) != 0
				      ? "the target has a different image of that name"
				      : NULL;
	if (problem)
		return objects_fail(why, OXE_INVAL,
				    "%s. Back the image up in Longhorn, or give its file to 'oxbow backup "
				    "export --backing-image FILE'",
				    problem);
	if (cfg.block_bytes != LONGHORN_BLOCK_BYTES || cfg.size_bytes == 0)
		return objects_fail(why, OXE_CORRUPT, "%s has no valid size", key);
	l->backing_file = (struct target_backing_image){cfg.size_bytes, backing_file_read, l->backing_blocks};
	return 0;
}

static int backing_open(struct longhorn_image *l, const struct longhorn_target *target,
			const struct longhorn_volume *volume, struct objects_why *why)
{
	struct objects_why cause = {0};
	int err = backing_file_open(l, target, &volume->cfg, &cause);
	if (!err)
		err = qcow2_open(&l->backing_file, &l->qcow2, &cause);
	if (err) {
		size_t length = strlen(cause.text);
		return objects_fail(
			why, is_damage(err) ? OXE_CORRUPT : err,
			"Volume %s needs Longhorn's backing image %s, but %s%s", volume->name,
			volume->cfg.backing_image, cause.text,
			err == OXE_UNSUPPORTED
				? ". In Longhorn, make a new backing image by exporting the volume, or copy "
				  "its data to a volume without one, and back that up."
			: length && cause.text[length - 1] == '.' ? ""
								  : ".");
	}
	l->backing_bytes =
		u64_min(l->qcow2 ? qcow2_size(l->qcow2) : l->backing_file.size_bytes, volume->cfg.size_bytes);
	snprintf(l->backing_identity, sizeof(l->backing_identity), "%s %s", volume->cfg.backing_image,
		 volume->cfg.checksum);
	return 0;
}

/* ---- reading ---- */

struct reading {
	struct longhorn_image *l;
	uint8_t *data;
	uint64_t offset_bytes, end_bytes;
	bool *is_damaged; /* for each block */
	size_t first_damaged;
	struct objects_why cause; /* of that one */
	bool may_return;
};

/* The part of the read that lies in its index-th block. */
static struct image_range part_of(const struct reading *r, size_t index)
{
	uint64_t block_bytes = r->l->image.chunk_bytes,
		 start = u64_align_down(r->offset_bytes, block_bytes) + index * block_bytes;
	uint64_t first = u64_max(start, r->offset_bytes);
	return (struct image_range){first, u64_min(start + block_bytes, r->end_bytes) - first};
}

static int part_read(void *ctx, size_t index, struct objects_why *why)
{
	struct reading *r = ctx;
	struct image_range part = part_of(r, index);
	uint8_t *data = r->data + (part.offset_bytes - r->offset_bytes);
	struct longhorn_block block;
	int err = longhorn_blocks_find(r->l->blocks, part.offset_bytes, &block, why);
	if (!err && block.offset_bytes <= part.offset_bytes)
		err = longhorn_block_read(r->l->blocks, &block, data, part.offset_bytes, part.len_bytes, why);
	else if (!err)
		err = backing_read(r->l, data, part.offset_bytes, part.len_bytes, why);
	if (!is_damage(err))
		return err;
	r->may_return |= err == LONGHORN_ABSENT;
	r->is_damaged[index] = true;
	if (index < r->first_damaged) {
		r->first_damaged = index;
		r->cause = *why;
	}
	return 0;
}

static int longhorn_read(struct image *image, void *data, uint64_t offset_bytes, uint64_t len_bytes,
			 struct image_range *damaged, struct objects_why *why)
{
	size_t count = u64_div_up(offset_bytes % image->chunk_bytes + len_bytes, image->chunk_bytes);
	struct reading r = {image_of(image),
			    data,
			    offset_bytes,
			    offset_bytes + len_bytes,
			    mem_zalloc(count * sizeof(bool)),
			    count};
	int err = parallel_run(count, READ_FIBERS, part_read, &r, why);
	if (!err && r.first_damaged < count) {
		*damaged = part_of(&r, r.first_damaged);
		damaged->may_return = r.may_return;
		for (size_t i = r.first_damaged + 1; i < count && r.is_damaged[i]; i++)
			damaged->len_bytes += part_of(&r, i).len_bytes;
		err = objects_fail(why, OXE_CORRUPT,
				   "backup %s@%s is damaged in bytes %" PRIu64 " to %" PRIu64 ": %s",
				   image->info.volume_name, image->info.name, damaged->offset_bytes,
				   damaged->offset_bytes + damaged->len_bytes - 1, r.cause.text);
	}
	free(r.is_damaged);
	return err;
}

/* ---- comparing ---- */

struct content {
	enum { CONTENT_ZERO, CONTENT_BLOCK, CONTENT_BACKING } kind;
	uint64_t end_bytes; /* it stays the same up to here */
	struct longhorn_block block;
};

/* `l` may be NULL, for a disk of zeroes. */
static int content_at(struct longhorn_image *l, uint64_t offset_bytes, struct content *out,
		      struct objects_why *why)
{
	*out = (struct content){.kind = CONTENT_ZERO, .end_bytes = UINT64_MAX};
	if (!l || offset_bytes >= l->image.info.size_bytes)
		return 0;
	int err = longhorn_blocks_find(l->blocks, offset_bytes, &out->block, why);
	if (err)
		return err;
	uint64_t start = u64_align_down(offset_bytes, l->image.chunk_bytes);
	out->end_bytes = u64_min(start + l->image.chunk_bytes, l->image.info.size_bytes);
	if (out->block.offset_bytes == start) {
		out->kind = longhorn_block_is_zero(l->blocks, &out->block) ? CONTENT_ZERO : CONTENT_BLOCK;
	} else if (start < l->backing_bytes) {
		bool has_data;
		err = backing_has_data(l, start, out->end_bytes, &has_data, why);
		out->kind = has_data ? CONTENT_BACKING : CONTENT_ZERO;
	} else {
		out->end_bytes = out->block.offset_bytes;
	}
	return err;
}

static int longhorn_diff(struct image *image, struct image *other, uint64_t offset_bytes, uint64_t len_bytes,
			 struct image_range *ranges, size_t max, size_t *count, struct objects_why *why)
{
	assert(image);
	uint64_t end_bytes = offset_bytes + len_bytes;
	for (uint64_t at = offset_bytes, steps = 1; at < end_bytes; steps++) {
		struct content mine, theirs;
		int err = content_at(image_of(image), at, &mine, why);
		if (!err)
			err = content_at(other ? image_of(other) : NULL, at, &theirs, why);
		if (err)
			return err;
		bool is_same = mine.kind == theirs.kind;
		if (is_same && mine.kind == CONTENT_BLOCK)
			is_same = mine.block.offset_bytes == theirs.block.offset_bytes &&
				  memcmp(mine.block.hash, theirs.block.hash, LONGHORN_HASH_BYTES) == 0;
		else if (is_same && mine.kind == CONTENT_BACKING)
			is_same = other && strcmp(image_of(image)->backing_identity,
						  image_of(other)->backing_identity) == 0;
		uint64_t next = u64_min(u64_min(mine.end_bytes, theirs.end_bytes), end_bytes);
		if (!is_same && !image_ranges_add(ranges, max, count, at, next - at))
			break;
		at = next;
		if (steps % STEPS_PER_YIELD == 0)
			fiber_yield();
	}
	return 0;
}

struct matching {
	const uint8_t *data;
	size_t len_bytes;
	const struct content *content;
	bool is_same;
};

static void chunk_match(void *arg)
{
	struct matching *m = arg;
	uint8_t hash[LONGHORN_HASH_BYTES];
	if (m->content->kind == CONTENT_ZERO) {
		m->is_same = bytes_are_zero(m->data, m->len_bytes);
	} else if (m->content->kind == CONTENT_BLOCK) {
		longhorn_hash(m->data, m->len_bytes, hash);
		m->is_same = memcmp(hash, m->content->block.hash, sizeof(hash)) == 0;
	}
}

static int longhorn_matches(struct image *image, const void *data, uint64_t offset_bytes, uint64_t len_bytes,
			    bool *same, struct objects_why *why)
{
	for (uint64_t done = 0; done < len_bytes; done += image->chunk_bytes) {
		struct content content;
		int err = content_at(image_of(image), offset_bytes + done, &content, why);
		if (err)
			return err;
		struct matching m = {(const uint8_t *)data + done,
				     u64_min(image->chunk_bytes, len_bytes - done), &content, false};
		rt_offload_bulk(chunk_match, &m);
		same[done / image->chunk_bytes] = m.is_same;
	}
	return 0;
}

/* ---- opening ---- */

static uint64_t longhorn_cached_bytes(const struct image *image)
{
	const struct longhorn_image *l = (const struct longhorn_image *)image;
	return longhorn_blocks_cached_bytes(l->blocks) + longhorn_blocks_cached_bytes(l->backing_blocks);
}

static void longhorn_cache_drop(struct image *image)
{
	longhorn_blocks_cache_drop(image_of(image)->blocks);
	longhorn_blocks_cache_drop(image_of(image)->backing_blocks);
}

static void longhorn_close(struct image *image)
{
	struct longhorn_image *l = image_of(image);
	qcow2_close(l->qcow2);
	longhorn_blocks_close(l->backing_blocks);
	longhorn_blocks_close(l->blocks);
	free(l);
}

static int image_load(struct longhorn_image *l, struct longhorn_target *target,
		      struct longhorn_volume *volume, const char *name, struct objects_why *why)
{
	char key[OBJECTS_KEY_MAX], prefix[OBJECTS_KEY_MAX];
	snprintf(key, sizeof(key), "%sbackups/backup_%s.cfg", volume->prefix, name);
	snprintf(prefix, sizeof(prefix), "%sblocks/", volume->prefix);
	struct longhorn_cfg cfg;
	int err = longhorn_blocks_open(target->target.store, key, prefix, false, &cfg, &l->blocks, why);
	if (err)
		return err;
	if (cfg.is_single_file)
		return objects_fail(why, OXE_UNSUPPORTED,
				    "Longhorn's backup %s@%s holds a single file, not a disk.", volume->name,
				    name);
	if (!cfg.has_created)
		return objects_fail(
			why, OXE_BUSY,
			"Longhorn's backup %s@%s is unfinished: it is still running, or it failed.",
			volume->name, name);
	/* After the backup, because Longhorn writes the new size of a grown volume last. */
	err = longhorn_volume_read(target->target.store, volume, why);
	if (err)
		return err;
	if (longhorn_blocks_last(l->blocks) >= volume->cfg.size_bytes)
		return objects_fail(why, OXE_CORRUPT,
				    "Longhorn's backup %s@%s has a block at offset %" PRIu64
				    ", but volume.cfg gives the volume only %" PRIu64 " bytes.",
				    volume->name, name, longhorn_blocks_last(l->blocks),
				    volume->cfg.size_bytes);
	l->image.chunk_bytes = (uint32_t)cfg.block_bytes;
	longhorn_info_fill(volume, name, &cfg, &l->image.info);
	err = volume->cfg.backing_image[0] ? backing_open(l, target, volume, why) : 0;
	if (err)
		return err;

	/* Damage to the first block is for its reader to report. */
	char magic[6];
	err = image_read(&l->image, magic, 0, sizeof(magic), NULL, why);
	cfg.is_encrypted |= !err && memcmp(magic, "LUKS\xba\xbe", sizeof(magic)) == 0;
	longhorn_info_fill(volume, name, &cfg, &l->image.info);
	return err == OXE_CORRUPT ? 0 : err;
}

int longhorn_image_open(struct longhorn_target *target, struct longhorn_volume *volume, const char *name,
			struct image **out, struct objects_why *why)
{
	static const struct image_ops ops = {longhorn_read,  longhorn_diff,	    longhorn_matches,
					     longhorn_close, longhorn_cached_bytes, longhorn_cache_drop};
	struct longhorn_image *l = mem_zalloc(sizeof(*l));
	l->image.ops = &ops;
	int err = image_load(l, target, volume, name, why);
	if (err)
		longhorn_close(&l->image);
	else
		*out = &l->image;
	return err;
}
