/*
 * mirror_rescue.c: blocks that no in-sync replica can read, taken from a replica that is not in sync (V20).
 *
 * Such a replica may hold any version of a block, and each matches its own checksums. mirror_stale.c says what proves that it has the latest.
 *
 *     a read, a resync, a rebuild or a scrub is about to give a block up      mirror_rescue
 *     a replica is about to lose layers that nobody has compared with         mirror_rescue_all, mirror_rescue_before_join
 */
#include "base/crc32c.h"
#include "base/log.h"
#include "data/mirror/incomplete.h"
#include "data/mirror/mirror_repair.h"
#include "data/mirror/mirror_skip.h"

#define STRIDE_BYTES	    (4 * GiB)	/* of a replica's map, asked about in one call */
#define SHARED_STRIDE_BYTES (256 * MiB) /* the same, inside the gate */

/* ---- one block ---- */

bool mirror_rescue(struct mirror *m, uint32_t damaged, const struct uuid *layer_id, uint64_t offset_bytes,
		   bool blocks_others)
{
	assert(m->inside > 0 && u64_is_aligned(offset_bytes, POOL_BLOCK_BYTES));
	assert(!(damaged & ~mirror_copies_members(m))); /* V20: only their checksums prove anything */
	struct wanted_block *w = mem_zalloc(sizeof(*w));
	w->layer_id = layer_id;
	w->offset_bytes = offset_bytes;
	w->damaged = damaged;
	bool is_rescued = mirror_unverified_prove(m, w);
	/* An unverified block is decided now and for good, so that waits for every replica (V19). */
	w->may_hurry = blocks_others && !w->unverified;
	for (uint32_t i = 0; !is_rescued && i < m->view.replica_count; i++) {
		is_rescued = !(damaged >> i & 1) && mirror_stale_offer(m->copies[i], w);
		if (is_rescued)
			LOG_INFO("block.rescued",
				 "repaired a block that no in-sync replica could read, from another replica",
				 F_UUID("volume", &m->options.volume_id),
				 F_UUID("pool", &m->copies[i]->pool_id), F_U64("offset", offset_bytes));
	}
	is_rescued = is_rescued || mirror_unverified_accept(m, w);
	if (!is_rescued)
		mirror_candidate_keep(m, w);
	free(w);
	return is_rescued;
}

uint64_t mirror_sessions_sum(const struct mirror *m, uint32_t set)
{
	uint64_t sum = 0;
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		sum += set >> i & 1 ? m->copies[i]->session_number : 0;
	return sum;
}

bool mirror_sessions_have_lasted(const struct mirror *m, uint32_t set, uint64_t sum)
{
	return !(set & ~mirror_copies_open(m)) && sum == mirror_sessions_sum(m, set);
}

bool mirror_rescue_for_members(struct mirror *m, const struct uuid *layer_id, uint64_t offset_bytes)
{
	for (uint32_t tries = 0; mirror_gate_enter(m) == 0; tries++) {
		/* In a region that waits for its resync, the checksum of a replica that lost power may be that of an older write. */
		uint32_t damaged =
			layer_id ? mirror_copies_members(m) : mirror_settle_all_sources(m, offset_bytes);
		uint64_t sessions = mirror_sessions_sum(m, damaged);
		bool is_rescued = mirror_rescue(m, damaged, layer_id, offset_bytes, false);
		bool all_answered = mirror_sessions_have_lasted(m, damaged, sessions);
		mirror_gate_leave(m);
		if (is_rescued || all_answered) /* V12: unreachable is not lost */
			return is_rescued;
		mirror_pause(m, rt_now_ns(m->rt) + mirror_backoff_ns(m, tries));
	}
	return false;
}

int mirror_block_offer(struct mirror *m, const void *data, uint64_t offset_bytes)
{
	RT_VISIT(m->rt);
	struct client_wait wait;
	struct range range;
	assert(data && u64_is_aligned(offset_bytes, POOL_BLOCK_BYTES));
	int err = mirror_call_begin(m, &wait);
	if (err)
		return err;
	if (offset_bytes >= m->size_bytes)
		return mirror_call_end(m, &wait, OXE_RANGE);
	mirror_blocks_lock(m, &range, offset_bytes, POOL_BLOCK_BYTES, false);
	err = mirror_gate_enter(m);
	if (!err) {
		struct wanted_block *w = mem_zalloc(sizeof(*w));
		w->offset_bytes = offset_bytes;
		w->damaged = mirror_settle_sources(m, offset_bytes);
		const bool is_readable = mirror_unverified_prove(m, w);
		/* A repair would take equal bytes as confirming an unverified block. But a lost write leaves them too. */
		uint32_t set = w->damaged & ~w->may_be_newer;
		const uint32_t crc = crc32c(0, data, POOL_BLOCK_BYTES);
		for (uint32_t i = 0; i < VIEW_REPLICAS_MAX; i++)
			set &= ~((uint32_t)(w->found[i] == crc) << i);
		if (is_readable || !mirror_repair(m, set, NULL, data, offset_bytes, POOL_BLOCK_BYTES))
			err = OXE_DIFFERS;
		free(w);
		mirror_gate_leave(m);
	}
	mirror_range_unlock(&m->ranges, &range);
	return mirror_call_end(m, &wait, err);
}

/* ---- all that a replica is about to lose ---- */

static int sums_ask(struct replica *r, struct reading *reading)
{
	uint32_t crcs[WINDOW_BLOCKS];
	return replica_run(
		r, call_layer_checksums(reading->layer_id, reading->offset_bytes, reading->len_bytes, crcs));
}

/* Can an in-sync replica that has every write there read the range? It takes no lock, because a write that waits for space may be waiting for us. */
static int range_verify(struct mirror *m, const struct uuid *layer_id, uint64_t offset_bytes,
			uint64_t len_bytes)
{
	struct reading r = {
		.ask = sums_ask, .layer_id = layer_id, .offset_bytes = offset_bytes, .len_bytes = len_bytes};
	if (!layer_id)
		r.could_not = mirror_copies_members(m) & ~mirror_settle_all_sources(m, offset_bytes);
	return mirror_reading_run(m, &r);
}

/* False: the snapshot is being deleted, and the replica that was asked has done so already. */
static bool window_rescue(struct mirror *m, const struct uuid *layer_id, uint64_t offset_bytes,
			  uint64_t len_bytes)
{
	pacer_piece_begin();
	int err = range_verify(m, layer_id, offset_bytes, len_bytes);
	if (mirror_is_unreadable(err))
		for (uint64_t at = offset_bytes; err != OXE_NOENT && at < offset_bytes + len_bytes;
		     at += POOL_BLOCK_BYTES) {
			err = range_verify(m, layer_id, at, POOL_BLOCK_BYTES);
			if (mirror_is_unreadable(err))
				(void)mirror_rescue_for_members(m, layer_id, at);
		}
	pacer_piece_end();
	pacer_yield(mirror_rebuild_work(m), len_bytes);
	return !layer_id || err != OXE_NOENT;
}

/* How many bytes from there on the replica's new head stores nothing in. It is smaller than the volume if that has grown since.
 * With 0, *stored_bytes is how many it does store. */
static uint64_t new_head_skip(struct copy *c, uint64_t offset_bytes, uint64_t left_bytes,
			      uint64_t *stored_bytes)
{
	struct vol_extent extent;
	size_t count = 0;
	const uint64_t session = c->session_number;
	uint64_t len_bytes = u64_min(left_bytes, STRIDE_BYTES);
	int err = OXE_RANGE;
	for (; err == OXE_RANGE && len_bytes > 0; len_bytes = u64_align_down(len_bytes / 2, POOL_BLOCK_BYTES))
		err = replica_run(c->replica, call_layer_extents(&c->m->options.volume_id, NULL, offset_bytes,
								 len_bytes, &extent, 1, &count));
	/* Up to release 0.2.0 a replica cannot be asked for its new head, and has nothing to offer. */
	if (!mirror_copy_answered(c, session, err) || err == OXE_RANGE || err == OXE_NOENT)
		return left_bytes;
	if (err || count == 0)
		return u64_min(left_bytes, STRIDE_BYTES);
	*stored_bytes = extent.len_bytes;
	return extent.flags & (VOL_EXTENT_HOLE | VOL_EXTENT_ZERO) ? extent.len_bytes : 0;
}

/* How many bytes from there on every member shares between two snapshots. With 0, *wanted_bytes may shrink to those that one does not. */
static uint64_t shared_skip(struct mirror *m, const struct replica_layer *layer,
			    const struct replica_layer *above, uint64_t offset_bytes, uint64_t *wanted_bytes)
{
	if (mirror_gate_enter(m) != 0)
		return 0;
	const bool exists = mirror_has_snapshot(m, INCARNATION_OF(above));
	uint64_t len_bytes = exists ? u64_min(layer->size_bytes - offset_bytes, SHARED_STRIDE_BYTES) : 0;
	for (uint32_t set = mirror_copies_members(m); set && len_bytes; set &= set - 1) {
		struct copy *c = m->copies[__builtin_ctz(set)];
		const uint64_t session = c->session_number;
		struct vol_extent extent;
		size_t count = 0;
		if (c->session == MIRROR_OPEN) {
			const int err = replica_run(c->replica,
						    call_layer_extents(&above->id, &layer->id, offset_bytes,
								       len_bytes, &extent, 1, &count));
			count = mirror_copy_answered(c, session, err) && !err ? count : 0;
		}
		len_bytes = count && !(extent.flags & VOL_EXTENT_CHANGED) ? extent.len_bytes : 0;
		if (count && !len_bytes)
			*wanted_bytes = u64_min(*wanted_bytes, extent.len_bytes);
	}
	mirror_gate_leave(m);
	return len_bytes;
}

/* A snapshot or (NULL) the head: where it differs from the verified snapshots below and above (each may be NULL), and with `only_new` only where
 * the replica has new writes. OXE_NOENT: the snapshot was deleted meanwhile. OXE_CLOSED: the replica stopped answering. */
static int layer_rescue(struct copy *c, const struct replica_layer *layer, const struct uuid *below_id,
			const struct replica_layer *above, bool only_new)
{
	struct mirror *m = c->m;
	const struct uuid *layer_id = layer ? &layer->id : NULL;
	const uint64_t session = c->session_number;
	struct skip skip = {.end_bytes = layer ? layer->size_bytes : m->size_bytes};
	for (uint64_t at = 0, len_bytes;; at += len_bytes) {
		if (c->is_forgotten || c->session != MIRROR_OPEN || c->session_number != session ||
		    mirror_over(m))
			return OXE_CLOSED;
		if (!layer) /* a revert may make it smaller */
			skip.end_bytes = u64_min(skip.end_bytes, m->size_bytes);
		if (layer && !mirror_snapshot_find(m, layer_id))
			return OXE_NOENT;
		if (at >= skip.end_bytes)
			return 0;
		/* Without every member nothing can be skipped, nor repaired in all of them. Each returns, or is marked failed. */
		len_bytes = 0;
		if (mirror_copies_members(m) & ~mirror_copies_open(m)) {
			mirror_pause(m, rt_now_ns(m->rt) + m->options.retry_ns);
			continue;
		}
		uint64_t wanted_bytes = skip.end_bytes - at;
		len_bytes = only_new ? new_head_skip(c, at, skip.end_bytes - at, &wanted_bytes) : 0;
		if (!only_new && mirror_gate_enter(m) == 0) {
			skip.since_id = below_id && mirror_snapshot_find(m, below_id) ? below_id : NULL;
			len_bytes = mirror_skip_members(&skip, m, layer_id, at);
			mirror_gate_leave(m);
		}
		if (len_bytes == 0 && above)
			len_bytes = shared_skip(m, layer, above, at, &wanted_bytes);
		if (len_bytes > 0)
			continue;
		len_bytes = u64_min(WINDOW_BYTES - at % WINDOW_BYTES, wanted_bytes);
		if (!window_rescue(m, layer_id, at, len_bytes))
			return OXE_NOENT;
	}
}

/* For a walk that suspends: retention keeps moving the mirror's own list. The caller frees it. */
static struct replica_layer *snapshots_copy(const struct mirror *m)
{
	struct replica_layer *layers = mem_alloc((m->snapshot_count + 1) * sizeof(*layers));
	for (size_t i = 0; i < m->snapshot_count; i++)
		layers[i] = m->snapshots[i];
	return layers;
}

/* Each layer is verified where it differs from a snapshot that was verified in full. The newest is first, because retention would delete the
 * oldest before it is read to its end. Snapshots that were taken meanwhile follow the head, because they keep what has been overwritten in it. */
bool mirror_rescue_all(struct copy *c)
{
	struct mirror *m = c->m;
	assert(!(mirror_copies_members(m) & mirror_copy_bit(c)));
	const size_t old_count = m->snapshot_count;
	struct replica_layer *layers = snapshots_copy(m);
	const struct replica_layer *above = NULL;
	struct uuid below_id = {{0}};
	size_t count = old_count;
	int err = 0;
	for (size_t i = old_count; err != OXE_CLOSED && i-- > 0;) {
		err = layer_rescue(c, &layers[i], NULL, above, false);
		if (!err && !above)
			below_id = layers[i].id;
		if (!err)
			above = &layers[i];
	}
	if (err != OXE_CLOSED)
		err = layer_rescue(c, NULL, &below_id, NULL, false);
	layers = mem_realloc(layers, (count + m->snapshot_count + 1) * sizeof(*layers));
	for (size_t i = 0; i < m->snapshot_count; i++)
		if (mirror_layer_index(layers, old_count, &m->snapshots[i].id) >= old_count)
			layers[count++] = m->snapshots[i];
	for (size_t i = old_count; err != OXE_CLOSED && i < count; i++) {
		err = layer_rescue(c, &layers[i], &below_id, NULL, false);
		if (!err)
			below_id = layers[i].id;
	}
	free(layers);
	return err != OXE_CLOSED;
}

/* Without a seal it may have missed a revert, and have a lost block only in a snapshot. Once it has joined, a user may delete that. */
static bool may_hide_lost_blocks(const struct copy *c)
{
	return c->m->lost_blocks == LOST_BLOCKS_FOUND && c->state.exists &&
	       uuid_is_nil(&mirror_copy_entry(c)->seal_id);
}

bool mirror_rescue_is_due(const struct copy *c)
{
	return !c->is_rescued && !c->is_forgotten && (c->state.is_joining || may_hide_lost_blocks(c)) &&
	       mirror_copy_entry(c)->role == VIEW_ABSENT;
}

static bool new_writes_rescue(struct copy *c)
{
	struct mirror *m = c->m;
	struct replica *r = c->replica;
	struct replica_layer *layers = mem_alloc(REPLICA_LAYERS_MAX * sizeof(*layers));
	size_t count = 0, filled_count = 0;
	const uint64_t session = c->session_number;
	int err = replica_run(r, call_layers(layers, REPLICA_LAYERS_MAX, &count, &filled_count));
	bool goes_on = mirror_copy_answered(c, session, err) &&
		       (err || layer_rescue(c, NULL, NULL, NULL, true) == 0);
	size_t chain_count = 0;
	struct replica_layer *chain = goes_on ? mirror_layers_list(m, &chain_count) : NULL;
	const size_t join = mirror_layer_index(chain, chain_count, &c->state.join_id),
		     earlier_count = join < chain_count ? join : 0;
	struct replica_layer *snapshots = snapshots_copy(m), *above = NULL;
	/* The snapshots since the rebuild began: those that it took part in, and those that it missed when it left. */
	for (size_t i = m->snapshot_count; goes_on && !err && i-- > 0;) {
		struct replica_layer *layer = &snapshots[i];
		if (mirror_layer_index(layers, filled_count, &layer->id) < filled_count ||
		    mirror_layer_index(chain, earlier_count, &layer->id) < earlier_count)
			break;
		const int result = layer_rescue(c, layer, NULL, above, true);
		goes_on = result != OXE_CLOSED;
		if (!result)
			above = layer;
	}
	free(snapshots);
	free(chain);
	free(layers);
	return goes_on;
}

void mirror_rescued_set(struct copy *c, bool is_rescued)
{
	c->is_rescued = is_rescued;
}

void mirror_rescue_before_join(struct copy *c)
{
	c->is_rescued = may_hide_lost_blocks(c) ? mirror_rescue_all(c) : new_writes_rescue(c);
	mirror_kick(c->m);
}
