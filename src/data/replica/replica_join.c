/* replica_join.c: the verbs of a copy that joins. See replica.h for what is where, replica_copy.h for how they are fenced. */
#include "data/replica/replica_copy.h"
#include "data/store/vol_changes.h"

#include <stdio.h>

static int fresh_create(struct copy *c, uint64_t size_bytes)
{
	char text[UUID_TEXT_LEN + 1];
	struct volume_spec spec = {
		.id = c->fresh_id, .size_bytes = size_bytes, .lba_bytes = vol_info(c->vol)->lba_bytes};
	snprintf(spec.name, sizeof(spec.name), "~join-%s", uuid_format(&c->volume_id, text));
	int err = volume_create_fresh(c->pool, &spec);
	if (!err)
		err = vol_open(c->pool, &c->fresh_id, &c->fresh);
	if (!err)
		copy_follow_size(c);
	return err;
}

/* What was there for another join goes first: whenever this is cut short, the copy is not joining. Its intents stay; whatever it may
 * lack, it is no member, and is compared with one before it is. */
static int join_anew(struct copy *c, const struct uuid *join_id, uint64_t size_bytes)
{
	if (c->fresh)
		vol_close(c->fresh);
	c->fresh = NULL;
	int err = volume_delete(c->pool, &c->fresh_id);
	if (err)
		return err;
	copy_lacks_end(c);
	c->left = c->note.intents;
	c->note.join_id = *join_id;
	c->note.join_ending_id = (struct uuid){0};
	err = copy_note_store(c);
	return err ? err : fresh_create(c, size_bytes);
}

int local_join_begin(struct replica *r, const struct replica_call *call)
{
	const struct uuid *join_id = call->id;
	struct local *l = local_of(r);
	struct copy *c = l->copy;
	if (uuid_is_nil(join_id))
		return OXE_INVAL;
	int err = control_enter(l);
	if (err)
		return err;
	if (!c->fresh || !uuid_equal(&c->note.join_id, join_id)) {
		copy_hold(c);
		err = join_anew(c, join_id, call->len_bytes);
		copy_release(c);
	}
	return control_leave(l, err, true);
}

int copy_fresh_extents(struct copy *c, uint64_t offset_bytes, uint64_t len_bytes, struct vol_extent *extents,
		       size_t max_extents, size_t *extent_count)
{
	const uint64_t end_bytes = offset_bytes + u64_min(len_bytes, MiB);
	const uint64_t size_bytes = vol_info(c->fresh)->size_bytes;
	if (offset_bytes > size_bytes || len_bytes > size_bytes - offset_bytes)
		return OXE_RANGE;
	int err = u64_is_aligned(offset_bytes | len_bytes, POOL_BLOCK_BYTES) ? 0 : OXE_ALIGN;
	size_t count = 0;
	uint16_t defined = 0;
	for (uint64_t at = offset_bytes; !err && at < end_bytes; at += POOL_BLOCK_BYTES) {
		const unsigned block = at % POOL_CLUSTER_BYTES / POOL_BLOCK_BYTES;
		if (at == offset_bytes || block == 0)
			err = vol_defined_blocks(c->fresh, (uint32_t)(at / POOL_CLUSTER_BYTES), &defined);
		if (err)
			break;
		const unsigned flags = defined >> block & 1 ? VOL_EXTENT_CHANGED : 0;
		if (count && extents[count - 1].flags == flags)
			extents[count - 1].len_bytes += POOL_BLOCK_BYTES;
		else if (count < max_extents)
			extents[count++] = (struct vol_extent){at, POOL_BLOCK_BYTES, flags};
		else
			break;
	}
	*extent_count = count;
	return err;
}

/* Before the old head changes for the first time. */
static int fill_begin(struct copy *c)
{
	if (!c->fresh)
		return OXE_INVAL;
	if (c->fill_begun_durable)
		return 0;
	c->note.fill_begun = true;
	int err = copy_note_store(c);
	c->fill_begun_durable = c->fill_begun_durable || !err;
	return err;
}

int fill_enter(struct local *l)
{
	int err = call_enter(l);
	if (err)
		return err;
	err = fill_begin(l->copy);
	return err ? call_leave(l, err, true) : 0;
}

bool copy_would_crowd(const struct copy *c, struct vol *vol, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct pool_stats stats;
	struct vol_extent extents[2];
	size_t count = 0;
	pool_stats(c->pool, &stats);
	if (stats.volume_count < 2 || !pool_space_is_full(stats.total_bytes - stats.unbacked_bytes,
							  stats.free_bytes, stats.reserve_bytes))
		return false;
	int err = vol_extents(vol, NULL, offset_bytes, len_bytes, extents, ARRAY_COUNT(extents), &count);
	return !err && (count > 1 || (extents[0].flags & VOL_EXTENT_HOLE));
}

int local_fill(struct replica *r, const struct replica_call *call)
{
	struct local *l = local_of(r);
	int err = fill_enter(l);
	if (err)
		return err;
	if (call->in && copy_would_crowd(l->copy, l->copy->vol, call->offset_bytes, call->len_bytes))
		return call_leave(l, OXE_NOSPC, true);
	/* The same data may take a little more space here than in a pool of the same size that was written by clients. */
	err = call->in
		      ? vol_write(l->copy->vol, call->in, call->offset_bytes, call->len_bytes, VOL_IS_REBUILD)
		      : vol_zero(l->copy->vol, call->offset_bytes, call->len_bytes, 0);
	l->copy->fills.changes++;
	return call_leave(l, err, true);
}

int local_fill_grow(struct replica *r, const struct replica_call *call)
{
	struct local *l = local_of(r);
	struct copy *c = l->copy;
	int err = control_enter(l);
	if (err)
		return err;
	err = fill_begin(c);
	if (!err && vol_info(c->vol)->size_bytes < call->len_bytes)
		err = volume_grow(c->pool, &c->volume_id, call->len_bytes);
	else if (!err)
		err = volume_shrink(c->pool, &c->volume_id, call->len_bytes);
	return control_leave(l, err, true);
}

/* Data first: a layer that is there is whole. */
static int fill_seal(struct copy *c, const struct uuid *layer_id, const char *name, uint64_t created_wall_ns)
{
	if (!c->fresh)
		return OXE_INVAL;
	int err = vol_flush(c->vol);
	err = err ?: vol_settle(c->vol);
	if (!err)
		err = layer_seal(c->pool, &c->volume_id, layer_id, name, created_wall_ns, NULL);
	if (!err)
		c->left = (struct replica_regions){{0}};
	return err ?: vol_recent_end(c->vol, true);
}

int local_fill_seal(struct replica *r, const struct replica_call *call)
{
	struct local *l = local_of(r);
	int err = control_enter(l);
	if (err)
		return err;
	if (!copy_has_layer(l->copy, call->id, true))
		err = fill_seal(l->copy, call->id, call->name, call->created_wall_ns);
	return control_leave(l, err, true);
}

static bool layer_note(void *ctx, const struct layer_info *layer)
{
	*(struct layer_info *)ctx = *layer;
	return true;
}

static int graft(struct copy *c, const struct uuid *head_id)
{
	copy_unload(c);
	int err = volume_graft(c->pool, &c->volume_id, &c->fresh_id, head_id);
	int again = vol_open(c->pool, &c->volume_id, &c->vol);
	if (!again && err)
		again = vol_open(c->pool, &c->fresh_id, &c->fresh);
	if (!again)
		copy_follow_size(c);
	return again ? OXE_FAILED : err;
}

/* The note says first which head will mean that the chains are one: there is no moment at which a start could not tell. */
static int join_end(struct copy *c)
{
	struct layer_info newest = {0};
	struct volume_info fresh;
	int err = volume_chain(c->pool, &c->volume_id, layer_note, &newest);
	if (!err)
		err = uuid_equal(&newest.id, &c->note.join_id) ? volume_get_any(c->pool, &c->fresh_id, &fresh)
							       : OXE_INVAL;
	/* The new head's list goes with the graft. The caller has flushed the other replicas, so theirs name all that it does. */
	err = err ?: vol_settle(c->vol) ?: vol_recent_end(c->vol, true);
	if (err)
		return err;
	c->note.join_ending_id = fresh.head_id;
	err = copy_note_store(c);
	if (!err)
		err = graft(c, &fresh.head_id);
	if (err)
		return err;
	c->note.join_id = c->note.join_ending_id = (struct uuid){0};
	c->note.fill_begun = c->fill_begun_durable = false;
	return copy_note_store(c);
}

int local_join_end(struct replica *r, const struct replica_call *call)
{
	(void)call;
	struct local *l = local_of(r);
	struct copy *c = l->copy;
	int err = control_enter(l);
	if (err)
		return err;
	if (c->fresh) {
		copy_hold(c);
		err = join_end(c);
		copy_release(c);
	} else if (c->note_written < c->note_wanted) { /* the last step failed */
		err = copy_note_store(c);
	}
	return control_leave(l, err, true);
}
