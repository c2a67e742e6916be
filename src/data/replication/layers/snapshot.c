/* snapshot.c: snapshots taken, renamed, deleted and reverted to, and growth, on every active replica. */
#include "data/replication/layers/private.h"
#include "data/store/point_layer.h"

void layers_disagree(struct mirror *m, bool chains_too)
{
	layers_of(m)->are_agreed = false;
	layers_of(m)->chains_are_equal &= !chains_too;
}

int answer_confirm(struct mirror *m, int err)
{
	struct request flush = {call_flush()};
	request_once(m, &flush, m->set->in_sync);
	return flush.pending ? ORDER_AGAIN : err;
}

/* The in-sync replicas go first, and what none of them does nobody begins: they might be unable to follow a rebuilding one. Nor
 * is that asked if a replica has lost power meanwhile, because it may lack what it would seal. */
static void in_sync_first_ask(struct mirror *m, struct request *q)
{
	const uint64_t generation = m->trust->generation;
	q->pending = m->set->active;
	request_ask(m, q, m->set->in_sync);
	if (q->done && generation == m->trust->generation)
		request_ask(m, q, replicas_rebuilding(m));
}

/* ---- taking one ---- */

/* V24: then it is given up, and the next agreement deletes it on the others. */
static bool lacks_space(const struct mirror *m, const struct request *seal)
{
	return seal->err == OXE_NOSPC && (seal->refused & m->set->in_sync);
}

int layers_snapshot(struct mirror *m, struct order *o)
{
	if (!o->has_begun) /* the time tells it from an earlier try that a replica has left with */
		o->created_wall_ns = rt_wall_ns(m->rt);
	/* A rebuilding replica may not have been given it yet, and would seal its new head under that id. */
	if (snapshot_by_id(m, o->id))
		return answer_confirm(m, 0);
	if (m->set->snapshot_count - m->set->point_count >= MIRROR_SNAPSHOTS_MAX &&
	    (!point_snapshot_name_is(o->name) || m->set->point_count >= 2))
		return OXE_TOOBIG;
	const int err = o->has_begun ? 0 : layer_hold_release(m, o->id);
	if (err == ORDER_AGAIN)
		step_back_off(m);
	if (err)
		return err;

	struct request q = {call_seal(m->set->view.epoch, o->id, o->name, o->created_wall_ns)};
	layers_disagree(m, true);
	in_sync_first_ask(m, &q);
	if (lacks_space(m, &q)) {
		o->has_begun = false;
		return OXE_NOSPC;
	}
	o->has_begun |= q.done != 0;
	if (q.refused && !q.done)
		return q.err;
	if (!request_is_done(m, &q, m->set->active))
		return ORDER_AGAIN;
	layers_of(m)->chains_are_equal = true;
	snapshot_add(m, o->id, o->name, volume_size(m), o->created_wall_ns);
	return 0;
}

/* Some replicas had made it when another was lost. What is written next is in it nowhere, so all that are left make it before the
 * gate opens, and before anything is sealed upon it. */
static bool snapshot_end(struct mirror *m, struct order *o)
{
	/* Those that have lost power since, and have not made it, would make another one. They are rebuilt instead. */
	const uint64_t generation = m->trust->generation;
	uint32_t lacking = 0;
	for_each_replica (r, m, m->set->active) {
		bool has = true;
		const bool may_lack = replica_may_lack(r) ||
				      (m->changes->has_rejections && r->session->state.has_rejections);
		if (may_lack && !replica_has_layer(r, o->id, &has))
			return false;
		lacking |= has ? 0 : r->bit;
	}
	if (generation != m->trust->generation)
		return false;

	/* If there is nobody else, or removing them may need the metastore (V22), it is dropped and begun again. A replica that has
	 * left with it lacks the seal below the new one, so its rebuild replaces it. */
	if (lacking) {
		const bool may_need_metastore = set_is_recording(m) || ((lacking & majority_voters(m)) &&
									!majority_may_drop(m, lacking));
		o->has_begun = lacking != m->set->active && !may_need_metastore;
		for_each_replica (r, m, o->has_begun ? lacking : 0)
			replica_fail(r, OXE_DIFFERS,
				     "the replica's machine was down while a snapshot was taken");
		return !o->has_begun;
	}
	struct request q = {call_seal(m->set->view.epoch, o->id, o->name, o->created_wall_ns)};
	request_once(m, &q, m->set->active);
	o->has_begun = !lacks_space(m, &q) && !request_is_done(m, &q, m->set->active);
	return !o->has_begun;
}

bool begun_snapshot_end(struct mirror *m)
{
	struct order *o = gate_order_first(m);
	if (!o || !o->has_begun)
		return true;
	o->is_running = true;
	const bool is_done = snapshot_end(m, o);
	o->is_running = false;
	mirror_kick(m);
	return is_done;
}

/* ---- renaming and deleting ---- */

int layers_rename(struct mirror *m, const struct order *o)
{
	const struct replica_layer *layer = snapshot_by_id(m, o->id);
	if (!layer || uuid_equal(&m->rebuilds->holding_id, o->id))
		return OXE_NOENT;
	for (const struct replica_layer *other = m->set->snapshots;
	     other < m->set->snapshots + m->set->snapshot_count; other++)
		if (other != layer && strcmp(other->name, o->name) == 0)
			return OXE_EXISTS;
	struct request q = {call_layer_rename(o->id, o->name)}, rest = q;
	layer_rename_ask(m, &q, m->set->in_sync);
	if (q.refused && !q.done)
		return q.err;
	if (!request_is_done(m, &q, m->set->in_sync))
		return ORDER_AGAIN;
	/* A rebuilding replica may have neither the layer yet nor room for the name. Its copier sees to that, unless it has ended. */
	request_once(m, &rest, replicas_rebuilding(m));
	for_each_replica (r, m, rest.refused)
		if (r->rebuild->stage == REBUILD_COPIED)
			replica_fail(r, rest.err, "the replica could not rename a layer");
	if (rest.pending)
		return ORDER_AGAIN;
	snapshot_name_change(m, o->id, o->name);
	return 0;
}

static int layer_delete_everywhere(struct mirror *m, const struct uuid *layer_id)
{
	struct deletion first = {{.send = deletion_send}, layer_id}, second = first;
	const int err = request_run(m, &first.q);
	return err || !first.is_left_to_rebuild ? err : request_run(m, &second.q);
}

int mirror_layer_delete(struct mirror *m, const struct uuid *layer_id)
{
	RT_VISIT(m->rt);
	struct client_wait wait;
	int err = client_request_begin(m, &wait);
	if (err)
		return err;
	err = layer_hold(m, layer_id) ? 0 : layer_delete_everywhere(m, layer_id);
	for (uint32_t tries = 0; err == OXE_BUSY; tries++) { /* a replica is being read there */
		mirror_back_off(m, tries);
		err = layer_delete_everywhere(m, layer_id);
	}
	if (!err) {
		snapshot_remove(m, layer_id);
		marks_change_wait(m);
	}
	return client_request_end(m, &wait, err);
}

/* ---- growing ---- */

/* Once one replica has grown, the volume is larger, and all that are left become so before the gate opens. */
int layers_grow(struct mirror *m, const struct order *o)
{
	struct request q = {call_grow(o->size_bytes)};
	const bool renumbers = replica_region_shift(o->size_bytes) != region_shift(m);
	bool are_cleared_in_part = false;
	if (o->size_bytes <= volume_size(m))
		return o->size_bytes == volume_size(m) ? 0 : OXE_INVAL;
	if (renumbers && !changes_clear(m, &are_cleared_in_part)) {
		if (are_cleared_in_part) /* V6: they need their regions back before the next write */
			layers_disagree(m, false);
		return ORDER_AGAIN;
	}
	in_sync_first_ask(m, &q);
	if (!q.done)
		return q.refused ? q.err : ORDER_AGAIN;
	const bool is_done = request_is_done(m, &q, m->set->active);
	if (!is_done)
		layers_disagree(m, false);
	changes_resize(m, o->size_bytes, renumbers);
	return is_done ? 0 : ORDER_AGAIN;
}

/* ---- reverting ---- */

struct revert {
	struct request q;
	uint64_t size_bytes; /* of the snapshot */
};

/* It drops the internal layers above the snapshot, and its head. One that has done so knows it by the id of its head. */
static int revert_send(struct mirror_replica *r, struct request *q)
{
	struct replica_layer *layers;
	size_t count;
	int err = replica_layers(r, &layers, &count, NULL);
	const size_t at = err ? 0 : layer_index(layers, count, q->call->id);
	if (!err && at == count)
		err = OXE_NOENT;
	for (size_t i = at + 1; !err && i < count; i++)
		if (pool_name_is_system(layers[i].name))
			err = session_call(r, call_layer_delete(&layers[i].id));
	err = err ?: session_call(r, q->call);
	if (!err)
		container_of(q, struct revert, q)->size_bytes = layers[at].size_bytes;
	free(layers);
	return err;
}

int layers_revert(struct mirror *m)
{
	const struct view *view = &m->set->view;
	struct revert revert = {{call_revert(&view->revert_layer_id, &view->revert_head_id), revert_send}};
	const struct request *q = &revert.q;
	request_once(m, &revert.q, m->set->active);
	if (q->pending || q->err == OXE_BUSY) {
		step_back_off(m);
		return ORDER_AGAIN;
	}
	if (q->refused && !q->done)
		return q->err;
	if (!request_is_done(m, q, m->set->active))
		return ORDER_AGAIN;
	changes_reverted(m, revert.size_bytes);
	layers_disagree(m, true);
	return 0;
}
