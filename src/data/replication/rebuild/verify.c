/*
 * verify.c: before a replica loses layers that nobody has compared, the in-sync replicas are read through. What they
 * cannot read is rescued, perhaps from that replica (V20).
 */
#include "data/replication/rebuild/private.h"

#define STRIDE_BYTES	    (4 * GiB)	/* of a replica's map, asked about in one call */
#define SHARED_STRIDE_BYTES (256 * MiB) /* the same, inside the gate */

/* Can an in-sync replica that has every write there read the range? It takes no lock, because a write that waits
 * for space may be waiting for the caller. */
static int range_verify(struct mirror *m, const struct uuid *layer_id, uint64_t offset_bytes,
			uint64_t len_bytes)
{
	uint32_t crcs[WINDOW_BLOCKS];
	struct reading reading = {call_layer_checksums(layer_id, offset_bytes, len_bytes, crcs),
				  layer_id ? 0 : m->set->in_sync & ~sources_all(m, offset_bytes)};
	return reading_run(m, &reading);
}

/* False: the snapshot is being deleted, and the replica that was asked has done so already. */
static bool window_verify(struct mirror *m, const struct uuid *layer_id, uint64_t offset_bytes,
			  uint64_t len_bytes)
{
	pacer_piece_begin();
	int err = range_verify(m, layer_id, offset_bytes, len_bytes);
	const uint64_t end_bytes = offset_bytes + (is_unreadable(err) ? len_bytes : 0);
	for (uint64_t at = offset_bytes; err != OXE_NOENT && at < end_bytes; at += POOL_BLOCK_BYTES) {
		err = range_verify(m, layer_id, at, POOL_BLOCK_BYTES);
		if (is_unreadable(err))
			(void)rescue_for_all(m, layer_id, at);
	}
	pacer_piece_end();
	pacer_yield(rebuild_work(m), len_bytes);
	return !layer_id || err != OXE_NOENT;
}

/* How many bytes from there on the replica's new head stores nothing in. That head is smaller than the volume if
 * this has grown since. With 0, *stored_bytes is how many it does store. */
static uint64_t new_head_skip(struct mirror_replica *r, uint64_t offset_bytes, uint64_t left_bytes,
			      uint64_t *stored_bytes)
{
	struct vol_extent extent;
	size_t count = 0;
	int err = OXE_RANGE;
	for (uint64_t len_bytes = u64_min(left_bytes, STRIDE_BYTES); err == OXE_RANGE && len_bytes > 0;
	     len_bytes = u64_align_down(len_bytes / 2, POOL_BLOCK_BYTES))
		err = session_call(r, call_layer_extents(&r->m->options.volume_id, NULL, offset_bytes,
							 len_bytes, &extent, 1, &count));
	if (call_is_lost(err) || err == OXE_RANGE || err == OXE_NOENT)
		return left_bytes;
	if (err || count == 0)
		return u64_min(left_bytes, STRIDE_BYTES);
	*stored_bytes = extent.len_bytes;
	return extent.flags & (VOL_EXTENT_HOLE | VOL_EXTENT_ZERO) ? extent.len_bytes : 0;
}

/* How many bytes from there on every in-sync replica shares between two snapshots. With 0, *wanted_bytes may shrink
 * to those that one does not. */
static uint64_t shared_skip(struct mirror *m, const struct replica_layer *layer,
			    const struct replica_layer *above, uint64_t offset_bytes, uint64_t *wanted_bytes)
{
	if (mirror_gate_enter(m))
		return 0;
	const bool exists = mirror_has_snapshot(m, INCARNATION_OF(above));
	uint64_t len_bytes = exists ? u64_min(layer->size_bytes - offset_bytes, SHARED_STRIDE_BYTES) : 0;
	for_each_replica (r, m, len_bytes ? m->set->in_sync : 0) {
		struct vol_extent extent;
		size_t count = 0;
		if (session_call(r, call_layer_extents(&above->id, &layer->id, offset_bytes, len_bytes,
						       &extent, 1, &count)))
			count = 0;
		len_bytes = count && !(extent.flags & VOL_EXTENT_CHANGED) ? extent.len_bytes : 0;
		if (count && !len_bytes)
			*wanted_bytes = u64_min(*wanted_bytes, extent.len_bytes);
	}
	mirror_gate_leave(m);
	return len_bytes;
}

/* A snapshot or (NULL) the head: where it differs from the verified snapshots below and above, each of which may be
 * NULL, and with `only_new` only where the replica has new writes. OXE_NOENT: the snapshot was deleted meanwhile.
 * OXE_CLOSED: the replica stopped answering. */
static int layer_verify(struct mirror_replica *r, const struct replica_layer *layer,
			const struct uuid *below_id, const struct replica_layer *above, bool only_new)
{
	struct mirror *m = r->m;
	const struct uuid *layer_id = layer ? &layer->id : NULL;
	const uint64_t session = r->session->number;
	struct skip skip = {.end_bytes = layer ? layer->size_bytes : volume_size(m)};
	for (uint64_t at = 0, len_bytes;; at += len_bytes) {
		if (!r->bit || !session_lasts(r, session) || mirror_over(m))
			return OXE_CLOSED;
		if (!layer) /* a revert may make it smaller */
			skip.end_bytes = u64_min(skip.end_bytes, volume_size(m));
		if (layer && !snapshot_by_id(m, layer_id))
			return OXE_NOENT;
		if (at >= skip.end_bytes)
			return 0;
		/* Without every in-sync replica nothing can be skipped, nor repaired in all. Each returns, or leaves. */
		len_bytes = 0;
		if (m->set->in_sync & ~replicas_open(m)) {
			mirror_pause(m, mirror_now_ns(m) + m->options.retry_ns);
			continue;
		}
		uint64_t wanted_bytes = skip.end_bytes - at;
		if (only_new) {
			len_bytes = new_head_skip(r, at, skip.end_bytes - at, &wanted_bytes);
		} else if (mirror_gate_enter(m) == 0) {
			skip.since_id = below_id && snapshot_by_id(m, below_id) ? below_id : NULL;
			len_bytes = skip_in_sync(&skip, m, layer_id, at);
			mirror_gate_leave(m);
		}
		if (len_bytes == 0 && above)
			len_bytes = shared_skip(m, layer, above, at, &wanted_bytes);
		if (len_bytes > 0)
			continue;
		len_bytes = u64_min(WINDOW_BYTES - at % WINDOW_BYTES, wanted_bytes);
		if (!window_verify(m, layer_id, at, len_bytes))
			return OXE_NOENT;
	}
}

/* For a walk that suspends, because retention keeps moving the engine's own list. The caller frees it. */
static struct replica_layer *snapshots_copy(const struct mirror *m)
{
	struct replica_layer *layers = mem_alloc((m->set->snapshot_count + 1) * sizeof(*layers));
	for (size_t i = 0; i < m->set->snapshot_count; i++)
		layers[i] = m->set->snapshots[i];
	return layers;
}

/* Each layer is verified where it differs from a snapshot that was verified in full. The newest is first, because
 * retention would delete the oldest before it is read to its end. Snapshots that were taken meanwhile follow the
 * head, because they keep what has been overwritten in it. */
bool verify_all(struct mirror_replica *r)
{
	const struct set *s = r->m->set;
	assert(!replica_is_in_sync(r));
	const size_t old_count = s->snapshot_count;
	struct replica_layer *layers = snapshots_copy(r->m);
	const struct replica_layer *above = NULL;
	struct uuid below_id = {{0}};
	size_t count = old_count;
	int err = 0;
	for (size_t i = old_count; err != OXE_CLOSED && i-- > 0;) {
		err = layer_verify(r, &layers[i], NULL, above, false);
		if (!err && !above)
			below_id = layers[i].id;
		if (!err)
			above = &layers[i];
	}
	if (err != OXE_CLOSED)
		err = layer_verify(r, NULL, &below_id, NULL, false);
	layers = mem_realloc(layers, (count + s->snapshot_count + 1) * sizeof(*layers));
	for (size_t i = 0; i < s->snapshot_count; i++)
		if (layer_index(layers, old_count, &s->snapshots[i].id) >= old_count)
			layers[count++] = s->snapshots[i];
	for (size_t i = old_count; err != OXE_CLOSED && i < count; i++) {
		err = layer_verify(r, &layers[i], &below_id, NULL, false);
		if (!err)
			below_id = layers[i].id;
	}
	free(layers);
	return err != OXE_CLOSED;
}

bool verify_new_writes(struct mirror_replica *r)
{
	struct mirror *m = r->m;
	struct replica_layer *layers;
	size_t count, filled_count = 0, chain_count = 0;
	const int err = replica_layers(r, &layers, &count, &filled_count);
	bool goes_on = !call_is_lost(err) && (err || layer_verify(r, NULL, NULL, NULL, true) == 0);
	struct replica_layer *chain = goes_on ? chain_list(m, &chain_count) : NULL;
	const size_t join = layer_index(chain, chain_count, &r->session->state.join_id);
	const size_t earlier_count = join < chain_count ? join : 0;
	struct replica_layer *snapshots = snapshots_copy(m), *above = NULL;
	/* The snapshots since the rebuild began: those that it took part in, and those that it missed when it left. */
	for (size_t i = m->set->snapshot_count; goes_on && !err && i-- > 0;) {
		struct replica_layer *layer = &snapshots[i];
		if (layer_index(layers, filled_count, &layer->id) < filled_count ||
		    layer_index(chain, earlier_count, &layer->id) < earlier_count)
			break;
		const int result = layer_verify(r, layer, NULL, above, true);
		goes_on = result != OXE_CLOSED;
		if (!result)
			above = layer;
	}
	free(snapshots);
	free(chain);
	free(layers);
	return goes_on;
}
