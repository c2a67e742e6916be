/*
 * kept.c: internal layers, which are merged when no replica needs them any more.
 *
 *     the set's seals               until all active replicas have sealed them
 *     a join layer                  until its replica is in sync
 *     an offline replica's seal     until that is back; at most for absent_max_ns, or absent_max_bytes of writes, or until
 *                                   a pool needs the space. The set then lets go of it, and a return is compared in full
 *     an interrupted rebuild's join layer, and the two layers at its bookmark: like a seal
 *
 * What else is known of a replica's differences is in the set, so merging a layer too early costs time, and no data.
 *
 * Held layers. The oldest snapshot holds nearly all the data. Once it is merged, nothing says where the next one
 * differed from it, so a rebuild would compare everything again. So while a bookmark rests on a snapshot, its deletion
 * only renames it. If a crash leaves that name on only some replicas, it wins (layers/chains.c).
 */
#include "data/replication/rebuild/private.h"
#include "data/replication/incomplete.h"
#include "data/store/point_layer.h"

#include <stdio.h>

#define LOOK_AGAIN_NS	  NS_PER_S
#define LAYERS_FEW	  32u /* every volume that starts is looked at, and a whole list has 400 KiB */
#define HELD_MAX	  8u  /* they fit in a chain beside the layers of replicas that leave and join */
#define MERGE_BYTES_PER_S (256 * MiB) /* a slow merge, which bounds the wait for its space */

int layers_list(struct mirror_replica *r, size_t few, struct replica_layer **layers, size_t *count,
		size_t *filled_count)
{
	int err = OXE_TOOBIG;
	for (size_t max = few; err == OXE_TOOBIG && max; max = max == few ? REPLICA_LAYERS_MAX : 0) {
		*layers = mem_realloc(*layers, max * sizeof(**layers));
		err = session_call(r, call_layers(*layers, max, count, filled_count));
	}
	for (size_t i = 0; !err && i < *count; i++)
		rebuilds_of(r->m)->may_have_held |= layer_name_is_held((*layers)[i].name);
	return err;
}

struct replica_layer *chain_list(struct mirror *m, size_t *count)
{
	struct replica_layer *layers = mem_alloc(REPLICA_LAYERS_MAX * sizeof(*layers));
	if (reading_call(m, call_layers(layers, REPLICA_LAYERS_MAX, count, NULL)))
		*count = 0;
	return layers;
}

/* ---- who needs a layer ---- */

bool layer_is_needed(const struct mirror *m, const struct uuid *id)
{
	for (uint32_t i = 0; i < m->set->view.seal_count; i++)
		if (uuid_equal(&m->set->view.seals[i], id))
			return true;
	for_each_replica (r, m, m->set->all) {
		const struct view_replica *e = replica_entry(r);
		if (uuid_equal(&e->seal_id, id) || uuid_equal(&e->join_id, id) ||
		    (e->bookmark.series && uuid_equal(&r->history->left_join_id, id)))
			return true;
	}
	return false;
}

static const struct bookmark *bookmark_of(const struct mirror_replica *r)
{
	const struct view_replica *e = replica_entry(r);
	return e->role == VIEW_JOINING && r->session->was_opened ? &r->marks->bookmark : &e->bookmark;
}

/* Is a bookmark in this layer of a chain, or in the next? */
static bool is_bookmarked(const struct mirror *m, const struct replica_layer *layers, size_t count,
			  size_t index)
{
	for_each_replica (r, m, m->set->all)
		for (size_t i = index; i < u64_min(index + 2, count); i++)
			if (uuid_equal(&bookmark_of(r)->layer_id, &layers[i].id))
				return true;
	return false;
}

/* Once a pool is low, only the rebuild that is furthest keeps its place, so that one of them ends. */
bool held_layer_is_shared(const struct mirror_replica *r, const struct replica_layer *layer)
{
	bool is_shared = false, is_behind = false;
	for_each_replica (other, r->m, ~r->bit) {
		const struct bookmark *b = bookmark_of(other);
		const bool is_above = uuid_equal(&b->layer_id, &layer[1].id);
		if (!is_above && !uuid_equal(&b->layer_id, &layer->id))
			continue;
		is_shared = true;
		is_behind |= other->rebuild && other->rebuild->has_copier &&
			     (is_above || b->offset_bytes > r->marks->bookmark.offset_bytes);
	}
	return sources_have_a_low_pool(r->m) ? is_behind : is_shared;
}

/* ---- deleting and renaming beside a rebuild ---- */

static bool lacks_layers(const struct mirror_replica *r)
{
	return replica_entry(r)->role == VIEW_JOINING && r->rebuild->stage != REBUILD_COPIED;
}

/* V20: a replica without a seal may have missed a revert. Then a merge would drop blocks of today's volume that its
 * own later layers hide, and they may be the only good ones. So its copier deletes the layer, after it has verified the
 * volume. */
int deletion_send(struct mirror_replica *r, struct request *q)
{
	struct deletion *d = container_of(q, struct deletion, q);
	struct rebuilds_private *all = rebuilds_of(r->m);
	const bool is_rescued = r->marks->bookmark.is_rescued || r->history->is_new || r->history->is_rescued;
	if (lacks_layers(r) && uuid_is_nil(&replica_entry(r)->seal_id) && !is_rescued) {
		struct replica_layer *layers;
		size_t count, old_count = 0;
		const int err = replica_layers(r, &layers, &count, &old_count);
		const size_t at = err ? old_count : layer_index(layers, old_count, d->layer_id);
		const bool is_left = at < old_count && !layer_may_differ(&layers[at]) && lacks_layers(r);
		free(layers);
		all->renames += is_left; /* the rebuild does not end before it has listed the layers again */
		d->is_left_to_rebuild |= is_left;
		if (err || is_left)
			return err;
	}
	const int err = session_call(r, call_layer_delete(d->layer_id));
	if (!r->rebuild || !r->rebuild->has_copier)
		return err;
	all->renames++; /* the id is free, so the copier must not delete it by its old list */
	/* Calls take effect in any order, so the copier's own deletion could still hit a new snapshot with that id. */
	const bool is_pending = !uuid_is_nil(d->layer_id) && uuid_equal(&r->rebuild->stray_id, d->layer_id);
	return !err && is_pending ? OXE_BUSY : err;
}

void layer_rename_ask(struct mirror *m, struct request *q, uint32_t set)
{
	rebuilds_of(m)->renames++;
	request_once(m, q, set);
}

/* ---- merging ---- */

static int merge_prepare(struct mirror *m, struct request *q)
{
	const struct uuid *id = container_of(q, struct deletion, q)->layer_id;
	/* A new snapshot may have taken the id of a held layer since that was listed. */
	const bool may_be_reused = snapshot_by_id(m, id) || (!q->is_unfinished && gate_order_first(m));
	if (rebuilds_of(m)->may_have_held && may_be_reused)
		return OXE_BUSY;
	return !set_is_recorded(m) || layer_is_needed(m, id) ? OXE_BUSY : 0;
}

bool layer_merge(struct mirror *m, const struct uuid *id)
{
	struct deletion d = {{.send = deletion_send, .prepare = merge_prepare}, id};
	const int err = request_run(m, &d.q);
	if (err && err != OXE_BUSY && err != OXE_FENCED && err != OXE_SHUTDOWN)
		LOG_INFO("layer.kept", "cannot delete an unused layer yet", F_VOLUME(m), F_UUID("layer", id),
			 F_ERR(err));
	if (!err)
		rebuilds_of(m)->pub.merging_until_ns =
			mirror_now_ns(m) + SPACE_WAIT_NS + volume_size(m) / MERGE_BYTES_PER_S * NS_PER_S;
	return !err;
}

static bool may_merge(const struct mirror *m)
{
	return m->gate->is_open && set_is_recorded(m) && m->set->view.seal_count == 0 &&
	       !replicas_rebuilding(m);
}

/* Every in-sync replica is asked, because a crash may have left a layer in only some. False: something is left. */
static bool unneeded_layers_merge(struct mirror *m)
{
	struct replica_layer *layers = NULL;
	bool is_done = true;
	for (uint32_t index = 0; is_done && index < m->set->view.replica_count; index++) {
		size_t count = 0, unneeded = 0;
		is_done = mirror_gate_enter(m) == 0;
		if (!is_done)
			break;
		if (m->set->in_sync >> index & 1)
			is_done =
				layers_list(m->set->replicas[index], LAYERS_FEW, &layers, &count, NULL) == 0;
		for (size_t i = 0; is_done && i < count; i++)
			if (pool_name_is_system(layers[i].name) && !layer_is_needed(m, &layers[i].id) &&
			    !is_bookmarked(m, layers, count, i))
				layers[unneeded++] = layers[i];
		mirror_gate_leave(m);
		for (size_t i = 0; is_done && i < unneeded; i++)
			is_done = may_merge(m) && layer_merge(m, &layers[i].id);
	}
	free(layers);
	return is_done;
}

static bool has_kept_too_long(const struct mirror_replica *r)
{
	const struct mirror *m = r->m;
	const struct rebuild_history *h = r->history;
	const bool is_long_gone = mirror_now_ns(m) - h->offline_since_ns >= m->options.absent_max_ns ||
				  m->changes->written_bytes - h->offline_since_bytes >=
					  u64_or(m->options.absent_max_bytes, volume_size(m));
	/* V20: the seal may be all that proves this replica's version of a lost block. */
	return h->is_damaged || (is_long_gone && m->repair->lost_blocks != LOST_BLOCKS_FOUND) ||
	       space_is_short(r);
}

void rebuilds_merge_fiber(void *arg)
{
	struct mirror *m = arg;
	struct rebuilds_private *all = rebuilds_of(m);
	while (!mirror_over(m)) {
		const uint64_t epoch = m->set->view.epoch, holds = all->holds;
		uint32_t keeping = 0;
		for_each_replica (r, m, ~m->set->active)
			keeping |= entry_keeps_layers(replica_entry(r)) ? r->bit : 0;
		if (!may_merge(m) || (all->merged_epoch == epoch && !keeping)) {
			mirror_pause(m, UINT64_MAX);
			continue;
		}
		for_each_replica (r, m, keeping) {
			if (!r->history->must_let_go && has_kept_too_long(r)) {
				history_of(r)->must_let_go = true;
				mirror_kick(m);
			}
		}
		if (all->merged_epoch != epoch && unneeded_layers_merge(m) && holds == all->holds)
			all->merged_epoch = epoch;
		else if (!mirror_over(m))
			mirror_pause(m, mirror_now_ns(m) + LOOK_AGAIN_NS);
	}
	group_done(&m->fibers);
}

/* ---- held layers ---- */

static int hold_send(struct mirror_replica *r, struct request *q)
{
	struct rebuilds_private *all = rebuilds_of(r->m);
	const int err = session_call(r, q->call);
	all->renames++;
	all->hold_is_refused |= err == OXE_NOENT && replica_is_in_sync(r);
	return err == OXE_NOENT ? 0 : err;
}

bool layer_hold(struct mirror *m, const struct uuid *id)
{
	struct rebuilds_private *all = rebuilds_of(m);
	bool has_bookmark = false;
	while (!uuid_is_nil(&all->pub.holding_id) && !mirror_over(m))
		mirror_pause(m, UINT64_MAX);
	for_each_replica (r, m, m->set->all)
		has_bookmark |= bookmark_of(r)->series != 0;
	/* In a full pool the space matters more than the rebuild's time. */
	if (mirror_over(m) || !has_bookmark || sources_have_a_full_pool(m))
		return false;
	all->pub.holding_id = *id;
	all->hold_is_refused = false;

	size_t count, held_count = 0;
	struct replica_layer *layers = chain_list(m, &count);
	const size_t at = layer_index(layers, count, id);
	for (size_t i = 0; i < count; i++)
		held_count += i != at && layer_name_is_held(layers[i].name);
	const bool is_snapshot =
		at < count && !layer_may_differ(&layers[at]) && !incomplete_name_is(layers[at].name);
	bool holds = is_snapshot && held_count < HELD_MAX && is_bookmarked(m, layers, count, at);
	const bool is_hidden = at < count && point_snapshot_name_is(layers[at].name);
	free(layers);

	char name[POOL_NAME_MAX + 1], text[UUID_TEXT_LEN + 1];
	snprintf(name, sizeof(name), HELD_LAYER_PREFIX "%s", uuid_format(id, text));
	all->may_have_held |= holds;
	/* Twice: a copier may have taken the old name from a replica that the first request had yet to reach. */
	for (unsigned i = 0; holds && i < 2; i++)
		holds = request_run(m, &(struct request){call_layer_rename(id, name), hold_send}) == 0 &&
			!all->hold_is_refused;
	if (holds && !is_hidden)
		LOG_INFO("layer.held", "a deleted snapshot keeps its space until the rebuild has copied it",
			 F_VOLUME(m), F_UUID("layer", id));
	all->pub.holding_id = (struct uuid){0};
	all->holds++;
	all->merged_epoch = 0; /* the rebuild may have ended meanwhile */
	mirror_kick(m);
	return holds;
}

bool held_layers_merge(struct mirror *m)
{
	size_t count;
	bool any = false;
	if (!rebuilds_of(m)->may_have_held)
		return false;
	struct replica_layer *layers = chain_list(m, &count);
	for (size_t i = 0; i < count; i++) {
		if (!layer_name_is_held(layers[i].name) ||
		    (is_bookmarked(m, layers, count, i) && !sources_have_a_full_pool(m)))
			continue;
		(void)layer_merge(m, &layers[i].id);
		any = true;
	}
	free(layers);
	return any;
}

int layer_hold_release(struct mirror *m, const struct uuid *id)
{
	struct deletion d = {{.send = deletion_send}, id};
	assert(gate_is_held(m) && !snapshot_by_id(m, id));
	if (rebuilds_of(m)->may_have_held)
		request_once(m, &d.q, m->set->active);
	return d.q.pending || d.q.err == OXE_BUSY ? ORDER_AGAIN : d.q.err;
}
