/*
 * replica_local.c: a copy in a pool of this process: the verbs of call.h upon those of pool.h. How they are fenced is told in
 * replica_copy.h, what a joining copy does in replica_join.c.
 */
#include "base/crc32c.h"
#include "data/replica/replica_copy.h"
#include "data/store/held_layer.h"
#include "data/store/pool_checksums.h"
#include "data/store/vol_changes.h"

#define PIECE_BYTES  (256 * KiB) /* read and summed at a time: some 20 us of the reactor */
#define EXTENTS	     16u
#define SUMS_A_YIELD 65536u

static int local_ping(struct replica *r, const struct replica_call *call)
{
	struct local *l = local_of(r);
	int err = call_enter(l);
	/* A primary takes OXE_NOENT for an answer too. */
	if (!err || err == OXE_NOENT)
		copy_lease_grant(l->copy, call->number);
	return err ? err : call_leave(l, copy_has_failed(l->copy) ? OXE_FAILED : 0, false);
}

/* ---- data ------------------------------------------------------------------------------------------------------------------ */

static int local_read(struct replica *r, const struct replica_call *call)
{
	struct local *l = local_of(r);
	struct copy *c = l->copy;
	int err = call_enter(l);
	if (err)
		return err;
	err = c->fresh ? OXE_INVAL : vol_read(c->vol, call->out, call->offset_bytes, call->len_bytes);
	return call_leave(l, err, false);
}

/* What a part of a block leaves of the rest is not known where nothing lies below yet. */
static int joins_whole_blocks(const struct copy *c, uint64_t offset_bytes, uint64_t len_bytes)
{
	return c->fresh && !u64_is_aligned(offset_bytes | len_bytes, POOL_BLOCK_BYTES) ? OXE_ALIGN : 0;
}

static int local_write(struct replica *r, const struct replica_call *call)
{
	struct local *l = local_of(r);
	int err = call_enter(l);
	if (err)
		return err;
	err = joins_whole_blocks(l->copy, call->offset_bytes, call->len_bytes);
	if (!err && l->copy->fresh &&
	    copy_would_crowd(l->copy, l->copy->fresh, call->offset_bytes, call->len_bytes))
		err = OXE_NOSPC;
	struct copy_change change;
	err = err ?: copy_change_begin(l->copy, &change, call->offset_bytes, call->len_bytes, call->flags);
	if (err)
		return call_leave(l, err, true);
	err = vol_write(copy_top(l->copy), call->in, call->offset_bytes, call->len_bytes,
			(call->flags & ~REPLICA_TAG_FLAGS) | (change.is_resync ? VOL_USE_RESERVE : 0));
	err = copy_change_end(l->copy, &change, err);
	return call_leave(l, err, true);
}

static int local_zero(struct replica *r, const struct replica_call *call)
{
	struct local *l = local_of(r);
	int err = call_enter(l);
	if (err)
		return err;
	err = joins_whole_blocks(l->copy, call->offset_bytes, call->len_bytes);
	struct copy_change change;
	err = err ?: copy_change_begin(l->copy, &change, call->offset_bytes, call->len_bytes, call->flags);
	if (err)
		return call_leave(l, err, true);
	err = vol_zero(copy_top(l->copy), call->offset_bytes, call->len_bytes,
		       call->flags & ~REPLICA_TAG_FLAGS);
	err = copy_change_end(l->copy, &change, err);
	return call_leave(l, err, true);
}

static int local_trim(struct replica *r, const struct replica_call *call)
{
	struct local *l = local_of(r);
	int err = call_enter(l);
	if (err)
		return err;
	struct copy_change change; /* it has no data that recovery could reject, so it needs no end */
	err = copy_change_begin(l->copy, &change, call->offset_bytes, call->len_bytes, 0);
	if (!err)
		err = vol_trim(copy_top(l->copy), call->offset_bytes, call->len_bytes);
	return call_leave(l, err, true);
}

/* With checksums or without. */
static int local_lose(struct replica *r, const struct replica_call *call)
{
	struct local *l = local_of(r);
	int err = call->flags ? fill_enter(l) : call_enter(l);
	if (err)
		return err;
	struct vol *vol = call->flags ? l->copy->vol : copy_top(l->copy);
	struct copy_change change = {0};
	err = call->flags ? 0 : copy_change_begin(l->copy, &change, call->offset_bytes, call->len_bytes, 0);
	if (!err)
		err = call->in ? vol_lose_with_checksums(vol, call->in, call->offset_bytes, call->len_bytes)
			       : vol_lose(vol, call->offset_bytes, call->len_bytes);
	l->copy->fills.changes += call->flags != 0;
	return call_leave(l, copy_change_end(l->copy, &change, err), true);
}

static int local_flush(struct replica *r, const struct replica_call *call)
{
	(void)call;
	struct local *l = local_of(r);
	int err = call_enter(l);
	return err ? err
		   : call_leave(l, vol_flush(copy_top(l->copy)) ?: copy_settle(l->copy, &l->copy->unnumbered),
				true);
}

static int local_intents_set(struct replica *r, const struct replica_call *call)
{
	const struct replica_regions *regions = call->in;
	struct local *l = local_of(r);
	struct copy *c = l->copy;
	int err = call_enter(l);
	if (err)
		return err;
	c->note.intents = *regions;
	if (c->fresh)
		regions_or(&c->note.intents, &c->left);
	regions_or(&c->note.intents, &c->note.may_lack);
	return call_leave(l, copy_note_store(c) ?: copy_list_end(c), true);
}

static int local_made_good(struct replica *r, const struct replica_call *call)
{
	struct local *l = local_of(r);
	int err = call_enter(l);
	if (err)
		return err;
	if (call->len_bytes)
		copy_lacks_end_below(l->copy, call->len_bytes);
	else
		copy_lacks_end(l->copy);
	return call_leave(l, copy_note_store(l->copy), true);
}

/* With the old head, which stays the volume when the new one is put upon it. */
static int local_keep(struct replica *r, const struct replica_call *call)
{
	struct local *l = local_of(r);
	int err = call_enter(l);
	if (err)
		return err;
	err = l->copy->fresh ? copy_settle(l->copy, &l->copy->fills) : 0; /* the note may have a bookmark */
	if (err)
		return call_leave(l, err, true);
	const unsigned note = call->flags & ~REPLICA_KEEP_FLAGS;
	if (note >= POOL_NOTE_REPLICA)
		err = OXE_INVAL;
	else if (call->flags & REPLICA_KEEP_FLAGS)
		err = vol_note_write(l->copy->vol, note, call->in, (uint32_t)call->len_bytes);
	else
		err = vol_note_set(l->copy->vol, note, call->in, (uint32_t)call->len_bytes);
	if (!err && (call->flags & REPLICA_KEEP_FLUSH))
		err = vol_flush(copy_top(l->copy));
	if (!err && !(call->flags & REPLICA_KEEP_CACHED))
		err = copy_settle(l->copy, &l->copy->unnumbered);
	return call_leave(l, err, true);
}

/* ---- layers ---------------------------------------------------------------------------------------------------------------- */

static int seal(struct copy *c, uint64_t epoch, const struct uuid *layer_id, const char *name,
		uint64_t created_wall_ns)
{
	int err = 0;
	if (epoch > c->note.epoch) {
		c->note.epoch = epoch;
		err = copy_note_store(c);
	}
	if (err)
		return err;
	if (copy_has_layer(c, layer_id, true)) {
		/* V8: one in the old chain is an earlier snapshot with that id. The rebuild deletes it, and the replica would have neither. */
		struct snapshot_info info;
		const bool is_earlier = c->fresh && !pool_name_is_system(name) &&
					layer_get_any(c->pool, layer_id, &info) == 0 &&
					!uuid_equal(&info.volume_id, &c->fresh_id);
		/* A deleted snapshot that a rebuild holds still has its id. */
		const bool is_held =
			layer_get_any(c->pool, layer_id, &info) == 0 && layer_name_is_held(info.name);
		return is_earlier || is_held ? OXE_EXISTS : 0;
	}
	/* Data first. Or a power cut could leave the layer without all of it, and nobody settles what is sealed (V8). */
	err = vol_flush(copy_top(c));
	err = err ?: vol_settle(c->vol);
	return err ? err : layer_seal(c->pool, copy_top_id(c), layer_id, name, created_wall_ns, NULL);
}

static int local_seal(struct replica *r, const struct replica_call *call)
{
	struct local *l = local_of(r);
	int err = control_enter(l);
	return err ? err
		   : control_leave(l,
				   seal(l->copy, call->number, call->id, call->name, call->created_wall_ns),
				   true);
}

/* 0: it is a layer of this copy; OXE_NOENT; OXE_INVAL: another volume's. */
static int own_layer(const struct copy *c, const struct uuid *layer_id)
{
	struct snapshot_info info;
	int err = layer_get_any(c->pool, layer_id, &info);
	bool own = !err && (uuid_equal(&info.volume_id, &c->volume_id) ||
			    (c->fresh && uuid_equal(&info.volume_id, &c->fresh_id)));
	return err ? err : own ? 0 : OXE_INVAL;
}

static int layer_delete(struct copy *c, const struct uuid *layer_id)
{
	int err = own_layer(c, layer_id);
	if (err)
		return err == OXE_NOENT ? 0 : err;
	if (c->fresh && uuid_equal(layer_id, &c->note.join_id))
		return OXE_BUSY; /* the new head will stand on it */
	return snapshot_delete(c->pool, layer_id) ?: vol_recent_prune(c->vol);
}

static int local_layer_delete(struct replica *r, const struct replica_call *call)
{
	struct local *l = local_of(r);
	int err = control_enter(l);
	return err ? err : control_leave(l, layer_delete(l->copy, call->id), true);
}

static int local_layer_rename(struct replica *r, const struct replica_call *call)
{
	struct local *l = local_of(r);
	int err = control_enter(l);
	if (err)
		return err;
	err = own_layer(l->copy, call->id);
	if (!err)
		err = layer_rename(l->copy->pool, call->id, call->name);
	return control_leave(l, err, true);
}

/* The store wants the volume closed. */
static int revert(struct copy *c, const struct uuid *layer_id, const struct uuid *head_id)
{
	vol_close(c->vol);
	c->vol = NULL;
	int err = volume_revert(c->pool, &c->volume_id, layer_id, head_id);
	int again = vol_open(c->pool, &c->volume_id, &c->vol);
	if (!again)
		copy_follow_size(c);
	return again ? OXE_FAILED : err;
}

static int local_revert(struct replica *r, const struct replica_call *call)
{
	struct local *l = local_of(r);
	struct copy *c = l->copy;
	int err = control_enter(l);
	if (err)
		return err;
	if (c->fresh)
		return control_leave(l, OXE_BUSY, true);
	copy_hold(c);
	err = revert(c, call->id, call->other_id);
	copy_release(c);
	return control_leave(l, err, true);
}

/* What is being filled is left alone: it is filled with what it would copy. */
static int local_flatten(struct replica *r, const struct replica_call *call)
{
	struct local *l = local_of(r);
	int err = control_enter(l);
	if (err)
		return err;
	err = l->copy->fresh && call->flags ? OXE_BUSY
					    : volume_flatten(l->copy->pool, &l->copy->volume_id, call->flags);
	return control_leave(l, err, true);
}

static int local_grow(struct replica *r, const struct replica_call *call)
{
	struct local *l = local_of(r);
	int err = control_enter(l);
	if (err)
		return err;
	err = volume_grow(l->copy->pool, copy_top_id(l->copy), call->len_bytes);
	if (!err)
		copy_follow_size(l->copy);
	return control_leave(l, err, true);
}

struct layer_list {
	struct replica_layer *layers;
	size_t max, count;
	bool full;
};

static bool layer_add(void *ctx, const struct layer_info *info)
{
	struct layer_list *list = ctx;
	if (info->is_origins)
		return true;
	list->full = list->count == list->max;
	if (list->full)
		return false;
	struct replica_layer *l = &list->layers[list->count++];
	*l = (struct replica_layer){
		.id = info->id, .size_bytes = info->size_bytes, .created_wall_ns = info->created_wall_ns};
	memcpy(l->name, info->name, sizeof(l->name));
	return true;
}

static int layers(struct copy *c, struct layer_list *list, size_t *filled_count)
{
	int err = volume_chain(c->pool, &c->volume_id, layer_add, list);
	if (filled_count)
		*filled_count = list->count;
	if (!err && c->fresh)
		err = volume_chain(c->pool, &c->fresh_id, layer_add, list);
	return err ? err : list->full ? OXE_TOOBIG : 0;
}

static int local_layers(struct replica *r, const struct replica_call *call)
{
	struct local *l = local_of(r);
	struct layer_list list = {.layers = call->out, .max = call->max};
	int err = call_enter(l);
	if (err)
		return err;
	err = layers(l->copy, &list, call->filled_count);
	*call->count = list.count;
	return call_leave(l, err, false);
}

/* ---- reading layers -------------------------------------------------------------------------------------------------------- */

static int layer_open(struct copy *c, const struct uuid *layer_id, struct vol **out)
{
	if (!layer_id) {
		*out = c->vol;
		return 0;
	}
	if (c->fresh && uuid_equal(layer_id, &c->volume_id)) {
		*out = c->fresh;
		return 0;
	}
	return copy_has_layer(c, layer_id, false) ? vol_open(c->pool, layer_id, out) : OXE_NOENT;
}

/* NULL: the head, or the one that is filled. layer_leave ends it. */
static int layer_enter(struct local *l, const struct uuid *layer_id, struct vol **out)
{
	int err = call_enter(l);
	if (err)
		return err;
	err = layer_open(l->copy, layer_id, out);
	return err ? call_leave(l, err, false) : 0;
}

static int layer_leave(struct local *l, struct vol *vol, int err)
{
	if (vol != l->copy->vol && vol != l->copy->fresh)
		vol_close(vol);
	return call_leave(l, err, false);
}

static int local_layer_read(struct replica *r, const struct replica_call *call)
{
	struct local *l = local_of(r);
	struct vol *vol;
	int err = layer_enter(l, call->id, &vol);
	if (err)
		return err;
	/* A sealed layer is opened for this call alone, so whatever it read ahead would be dropped. */
	const bool is_exact =
		call->id &&
		u64_is_aligned((uintptr_t)call->out | call->offset_bytes | call->len_bytes, POOL_BLOCK_BYTES);
	return layer_leave(l, vol,
			   (is_exact ? vol_read_exactly : vol_read)(vol, call->out, call->offset_bytes,
								    call->len_bytes));
}

static int local_repair(struct replica *r, const struct replica_call *call)
{
	struct local *l = local_of(r);
	struct vol *vol;
	int err = layer_enter(l, call->id, &vol);
	return err ? err
		   : layer_leave(l, vol, vol_repair(vol, call->in, call->offset_bytes, call->len_bytes));
}

static int local_unverified(struct replica *r, const struct replica_call *call)
{
	struct local *l = local_of(r);
	struct vol *vol;
	int err = layer_enter(l, call->id, &vol);
	return err ? err
		   : layer_leave(l, vol,
				 vol_interrupted(vol, call->offset_bytes, call->len_bytes, call->out));
}

static int local_raw_read(struct replica *r, const struct replica_call *call)
{
	struct local *l = local_of(r);
	struct vol *vol;
	int err = layer_enter(l, call->id, &vol);
	return err ? err : layer_leave(l, vol, vol_raw_read(vol, call->out, call->offset_bytes));
}

static int local_replace(struct replica *r, const struct replica_call *call)
{
	struct local *l = local_of(r);
	struct vol *vol;
	int err = layer_enter(l, call->id, &vol);
	return err ? err
		   : layer_leave(l, vol, vol_replace(vol, call->in, call->offset_bytes, call->len_bytes));
}

static int local_stored_checksums(struct replica *r, const struct replica_call *call)
{
	struct local *l = local_of(r);
	struct vol *vol;
	int err = layer_enter(l, call->id, &vol);
	return err ? err
		   : layer_leave(l, vol,
				 vol_stored_checksums(vol, call->offset_bytes, call->len_bytes, call->out));
}

static int local_layer_extents(struct replica *r, const struct replica_call *call)
{
	struct local *l = local_of(r);
	struct vol *vol;
	int err = layer_enter(l, call->id, &vol);
	if (err)
		return err;
	if (vol == l->copy->fresh && call->other_id && uuid_equal(call->other_id, &l->copy->note.join_id))
		err = copy_fresh_extents(l->copy, call->offset_bytes, call->len_bytes, call->out, call->max,
					 call->count);
	else
		err = vol_extents(vol, call->other_id, call->offset_bytes, call->len_bytes, call->out,
				  call->max, call->count);
	return layer_leave(l, vol, err);
}

static int local_layer_changes(struct replica *r, const struct replica_call *call)
{
	struct local *l = local_of(r);
	struct vol *vol;
	int err = layer_enter(l, call->id, &vol);
	if (err)
		return err;
	err = vol_changes(vol, call->other_id, call->offset_bytes, call->len_bytes, call->out, call->max,
			  call->count);
	return layer_leave(l, vol, err);
}

static int local_unchanged_skip(struct replica *r, const struct replica_call *call)
{
	uint64_t *next_bytes = call->out;
	struct local *l = local_of(r);
	struct vol *vol;
	int err = layer_enter(l, call->id, &vol);
	*next_bytes = call->offset_bytes;
	return err ? err : layer_leave(l, vol, vol_unchanged_skip(vol, call->other_id, next_bytes));
}

static int local_space(struct replica *r, const struct replica_call *call)
{
	enum replica_space *out = call->out;
	struct local *l = local_of(r);
	struct pool_stats s;
	int err = call_enter(l);
	if (err)
		return err;
	pool_stats(l->copy->pool, &s);
	if (pool_space_is_full(s.total_bytes, s.free_bytes + s.unbacked_bytes, s.reserve_bytes))
		*out = pool_has_jobs(l->copy->pool) ? REPLICA_POOL_FULL : REPLICA_POOL_STAYS_FULL;
	else
		*out = s.disk_is_full ? REPLICA_FILE_SYSTEM_FULL : REPLICA_HAS_SPACE;
	return call_leave(l, 0, false);
}

static int local_layer_usage(struct replica *r, const struct replica_call *call)
{
	struct local *l = local_of(r);
	int err = call_enter(l);
	if (err)
		return err;
	err = copy_has_layer(l->copy, call->id, true) ? snapshot_usage(l->copy->pool, call->id, call->out)
						      : OXE_NOENT;
	return call_leave(l, err, false);
}

/* Where the next block's sum goes: to `hashes`, or else to `crcs`. */
struct sums {
	uint32_t *crcs;
	struct block_hash *hashes;
	uint64_t seed;
};

/* For `count` blocks that all hold these bytes. */
static void sums_add(struct sums *s, const uint8_t *block, uint64_t count)
{
	const struct block_hash hash =
		s->hashes ? block_hash(s->seed, block, REPLICA_CHECKSUM_BYTES) : (struct block_hash){0};
	const uint32_t crc = s->hashes ? 0 : crc32c(0, block, REPLICA_CHECKSUM_BYTES);
	for (uint64_t i = 0; i < count; i++) {
		if (s->hashes)
			*s->hashes++ = hash;
		else
			*s->crcs++ = crc;
		if (i % SUMS_A_YIELD == SUMS_A_YIELD - 1)
			fiber_yield();
	}
}

static int sum_data(struct vol *vol, uint8_t *buffer, uint64_t offset_bytes, uint64_t len_bytes,
		    struct sums *sums)
{
	int err = 0;
	while (!err && len_bytes > 0) {
		uint64_t piece = u64_min(len_bytes, PIECE_BYTES);
		err = vol_read_exactly(vol, buffer, offset_bytes, piece);
		for (uint64_t at = 0; !err && at < piece; at += REPLICA_CHECKSUM_BYTES)
			sums_add(sums, buffer + at, 1);
		offset_bytes += piece;
		len_bytes -= piece;
	}
	return err;
}

/* What is known to read as zeroes is not read. */
static int sum_some(struct vol *vol, uint8_t *buffer, uint64_t *offset_bytes, uint64_t end_bytes,
		    struct sums *sums)
{
	static const uint8_t zeroes[REPLICA_CHECKSUM_BYTES];
	struct vol_extent extents[EXTENTS];
	uint64_t first_bytes = *offset_bytes;
	size_t count;
	int err = vol_extents(vol, NULL, first_bytes, end_bytes - first_bytes, extents, EXTENTS, &count);
	if (err == OXE_IO || err == OXE_CORRUPT) {
		/* A layer cannot say what it has, but those above it may have all that is asked for: reading tells. */
		*offset_bytes = end_bytes;
		return sum_data(vol, buffer, first_bytes, end_bytes - first_bytes, sums);
	}
	for (size_t i = 0; !err && i < count; i++) {
		const struct vol_extent *e = &extents[i];
		if (e->flags & (VOL_EXTENT_HOLE | VOL_EXTENT_ZERO))
			sums_add(sums, zeroes, e->len_bytes / REPLICA_CHECKSUM_BYTES);
		else
			err = sum_data(vol, buffer, e->offset_bytes, e->len_bytes, sums);
		*offset_bytes = e->offset_bytes + e->len_bytes;
	}
	return err;
}

static int sum_all(struct local *l, const struct uuid *layer_id, uint64_t offset_bytes, uint64_t len_bytes,
		   struct sums sums)
{
	struct vol *vol;
	static_assert(REPLICA_CHECKSUM_BYTES == POOL_BLOCK_BYTES, "extents begin and end where sums do");
	if (!u64_is_aligned(offset_bytes | len_bytes, REPLICA_CHECKSUM_BYTES))
		return OXE_ALIGN;
	int err = layer_enter(l, layer_id, &vol);
	if (err)
		return err;
	uint8_t *buffer =
		aligned_alloc(RT_IO_ALIGN, u64_align_up(u64_min(len_bytes ?: 1, PIECE_BYTES), RT_IO_ALIGN));
	const uint64_t end_bytes = offset_bytes + len_bytes;
	err = !buffer ? OXE_NOMEM : end_bytes < offset_bytes ? OXE_RANGE : 0;
	while (!err && offset_bytes < end_bytes)
		err = sum_some(vol, buffer, &offset_bytes, end_bytes, &sums);
	free(buffer);
	return layer_leave(l, vol, err);
}

static int local_layer_checksums(struct replica *r, const struct replica_call *call)
{
	return sum_all(local_of(r), call->id, call->offset_bytes, call->len_bytes,
		       (struct sums){.crcs = call->out});
}

static int local_layer_hashes(struct replica *r, const struct replica_call *call)
{
	return sum_all(local_of(r), call->id, call->offset_bytes, call->len_bytes,
		       (struct sums){.hashes = call->out, .seed = call->number});
}

static int (*const handlers[VERBS])(struct replica *r, const struct replica_call *call) = {
	[VERB_OPEN] = local_open,
	[VERB_PING] = local_ping,
	[VERB_CREATE] = local_create,
	[VERB_CLONE] = local_create,
	[VERB_FLATTEN] = local_flatten,
	[VERB_ERASE] = local_erase,
	[VERB_READ] = local_read,
	[VERB_WRITE] = local_write,
	[VERB_ZERO] = local_zero,
	[VERB_TRIM] = local_trim,
	[VERB_FLUSH] = local_flush,
	[VERB_LOSE] = local_lose,
	[VERB_INTENTS_SET] = local_intents_set,
	[VERB_MADE_GOOD] = local_made_good,
	[VERB_LIST_CUT] = local_list_cut,
	[VERB_LIST_KEEP] = local_list_keep,
	[VERB_LIST_READ] = local_list_read,
	[VERB_KEEP] = local_keep,
	[VERB_SEAL] = local_seal,
	[VERB_LAYER_DELETE] = local_layer_delete,
	[VERB_LAYER_RENAME] = local_layer_rename,
	[VERB_REVERT] = local_revert,
	[VERB_GROW] = local_grow,
	[VERB_LAYERS] = local_layers,
	[VERB_LAYER_READ] = local_layer_read,
	[VERB_LAYER_EXTENTS] = local_layer_extents,
	[VERB_LAYER_CHANGES] = local_layer_changes,
	[VERB_UNCHANGED_SKIP] = local_unchanged_skip,
	[VERB_LAYER_CHECKSUMS] = local_layer_checksums,
	[VERB_LAYER_HASHES] = local_layer_hashes,
	[VERB_REPAIR] = local_repair,
	[VERB_UNVERIFIED] = local_unverified,
	[VERB_RAW_READ] = local_raw_read,
	[VERB_REPLACE] = local_replace,
	[VERB_STORED_CHECKSUMS] = local_stored_checksums,
	[VERB_LOSE_WITH_CHECKSUMS] = local_lose,
	[VERB_SPACE] = local_space,
	[VERB_LAYER_USAGE] = local_layer_usage,
	[VERB_JOIN_BEGIN] = local_join_begin,
	[VERB_FILL] = local_fill,
	[VERB_FILL_GROW] = local_fill_grow,
	[VERB_FILL_SEAL] = local_fill_seal,
	[VERB_JOIN_END] = local_join_end,
};

static int local_call(struct replica *r, const struct replica_call *call)
{
	return handlers[call->verb](r, call);
}

const struct replica_ops replica_local_ops = {.call = local_call, .close = local_close};
