/*
 * offline.c: what is done for an offline replica before it can join. Its own fiber does all of it.
 *
 * Nothing repairs a page of metadata in place, and a replica with such damage can be neither copied to nor compared.
 * So it is deleted and created again, but only when nobody can need it: the set believes nothing of what it has, a
 * complete replica answers, and the in-sync ones can say where each block of the volume and of its snapshots is.
 */
#include "data/replication/rebuild/private.h"

#define PIECE_BYTES (256 * MiB) /* of the maps, in one call, which holds up writes there */
#define EXTENTS_MAX 128u

int rebuild_replica_create(struct mirror_replica *r)
{
	struct mirror *m = r->m;
	const struct mirror_options *o = &m->options;
	struct rebuild_history *h = history_of(r);
	/* The set that is known here may be out of date, and nobody would remove the replica again. */
	bool is_wanted;
	if (view_store_has_copy(o->views, &o->volume_id, &r->pool_id, &is_wanted) || !is_wanted ||
	    !volume_size(m))
		return OXE_NOTREADY;
	struct volume_spec spec = {
		.id = o->volume_id, .size_bytes = volume_size(m), .lba_bytes = m->sessions->lba_bytes};
	uuid_format(&spec.id, spec.name);
	/* After damage it shares nothing, because what it shared may be what was damaged. */
	const bool shares = !h->is_damaged && !uuid_is_nil(&o->origin_layer_id);
	int err = shares ? session_send(r, call_clone(&spec, &o->origin_layer_id)) : OXE_NOENT;
	const bool creates = err && !call_is_lost(err);
	if (creates)
		err = session_send(r, call_create(&spec));
	h->is_new = !err;
	h->is_empty = creates && !err;
	h->is_damaged &= err != 0;
	return err;
}

/* ---- blocks that only it may have (V20) ---- */

/* Without a seal it may have missed a revert, and have a lost block only in a snapshot. Once it has joined, a user
 * may delete that. */
static bool may_hide_lost_blocks(const struct mirror_replica *r)
{
	return r->m->repair->lost_blocks == LOST_BLOCKS_FOUND && r->session->state.exists &&
	       uuid_is_nil(&replica_entry(r)->seal_id);
}

/* Or it left in the middle of a rebuild, and the next one discards the writes that it took meanwhile. */
static bool rescue_is_due(const struct mirror_replica *r)
{
	return !r->history->is_rescued && r->bit && !replica_is_active(r) &&
	       (r->session->state.is_joining || may_hide_lost_blocks(r));
}

bool rebuild_has_chores(const struct mirror_replica *r)
{
	return r->history->holds_space || rescue_is_due(r);
}

/* ---- damaged metadata ---- */

static int replica_erase(struct mirror_replica *r)
{
	assert(!replica_is_active(r) && replicas_complete(r->m)); /* V9, V10 */
	const int err = session_erase(r);
	if (!err)
		history_of(r)->suspect_id = (struct uuid){0};
	return err;
}

static bool replacement_is_due(const struct mirror_replica *r)
{
	const struct mirror *m = r->m;
	const bool is_offline = r->bit && !replica_is_active(r) && session_is_open(r);
	const bool is_worthless =
		r->history->is_damaged && !r->marks->is_ahead && uuid_is_nil(&replica_entry(r)->seal_id);
	const bool is_calm =
		m->gate->is_open && set_is_recorded(m) && !m->set->has_reserved && replicas_complete(m);
	return is_offline && is_worthless && is_calm && mirror_now_ns(m) >= r->history->not_before_ns;
}

/* Can the in-sync replicas read the maps of a snapshot, or (NULL) the head? */
static int maps_check(struct mirror *m, const struct uuid *layer_id, uint64_t size_bytes,
		      extents_fn *extents_ask)
{
	struct vol_extent extents[EXTENTS_MAX];
	for (uint64_t at = 0; at < size_bytes;) {
		size_t count = 0;
		const int err = extents_ask(m, call_layer_extents(layer_id, NULL, at,
								  u64_min(PIECE_BYTES, size_bytes - at),
								  extents, EXTENTS_MAX, &count));
		if (err || count == 0)
			return err ?: OXE_PROTO;
		at = extents[count - 1].offset_bytes + extents[count - 1].len_bytes;
	}
	return 0;
}

static void damaged_replace(struct mirror_replica *r, extents_fn *extents_ask)
{
	struct mirror *m = r->m;
	int err = maps_check(m, NULL, volume_size(m), extents_ask);
	/* The latest first, so that none is passed over if one is deleted meanwhile. */
	for (size_t i = m->set->snapshot_count; !err && i-- > 0;) {
		if (i >= m->set->snapshot_count)
			continue;
		const struct replica_layer layer = m->set->snapshots[i];
		err = maps_check(m, &layer.id, layer.size_bytes, extents_ask);
		err = err == OXE_NOENT ? 0 : err;
	}
	/* Two replicas may be damaged in two places, so the others first get from it what they cannot read. */
	if (!err && !(replacement_is_due(r) && verify_all(r) && replacement_is_due(r)))
		return;
	history_of(r)->is_needed = err != 0;
	err = err ?: replica_erase(r);
	if (mirror_over(m))
		return;
	if (err)
		rebuild_back_off(r, OXE_CORRUPT);
	LOG_WARN("replica.damaged",
		 r->history->is_needed
			 ? "a replica is damaged, but is kept because the in-sync replicas cannot read "
			   "all data"
		 : err ? "a replica is damaged and could not be deleted from its pool"
		       : "deleted a damaged replica from its pool; it will be rebuilt",
		 F_VOLUME(m), F_POOL(r), F_ERR(err));
}

/* ---- the space of a failed rebuild ---- */

static bool release_is_due(const struct mirror_replica *r)
{
	const bool is_offline = r->bit && !replica_is_active(r) && !r->rebuild;
	return r->history->holds_space && is_offline && set_is_recorded(r->m) && !rescue_is_due(r);
}

static void space_release(struct mirror_replica *r)
{
	struct mirror *m = r->m;
	const struct rebuild_history *h = r->history;
	/* A replica with a new head is incomplete, so not even a salvage can use it (V9). */
	const bool is_incomplete = r->session->state.is_joining && !r->marks->is_ahead;
	const bool did_not_fit = h->is_new && !h->is_empty && !h->gave_way;
	if (is_incomplete && did_not_fit && replicas_complete(m)) {
		const int err = replica_erase(r);
		LOG_WARN("replica.did_not_fit", "deleting a new replica that did not fit into its pool",
			 F_VOLUME(m), F_POOL(r), F_ERR(err));
	} else if (
		is_incomplete) { /* beginning another new head discards the last, as the next rebuild would */
		const struct uuid join_id = rt_random_uuid(m->rt);
		if (!call_is_lost(session_call(r, call_join_begin(&join_id, volume_size(m)))))
			session_join_note(r, r->session->state.is_joining, &join_id);
	}
	for_each_replica (other, m, m->set->all) /* the next attempt then copies no block twice */
		history_of(other)->must_let_go |= entry_keeps_layers(replica_entry(other));
	history_of(r)->holds_space = false;
	mirror_kick(m);
}

bool rebuild_chore(struct mirror_replica *r, extents_fn *extents_ask)
{
	if (rescue_is_due(r) && !r->history->is_damaged && r->m->gate->is_open) {
		const bool is_rescued = may_hide_lost_blocks(r) ? verify_all(r) : verify_new_writes(r);
		history_of(r)->is_rescued = is_rescued;
		mirror_kick(r->m);
	} else if (replacement_is_due(r)) {
		damaged_replace(r, extents_ask);
	} else if (release_is_due(r)) {
		space_release(r);
	} else {
		return false;
	}
	return true;
}
