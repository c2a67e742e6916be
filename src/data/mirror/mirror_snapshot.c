/*
 * mirror_snapshot.c: snapshots of a mirrored volume: the list of them, their names, reading them, and going back to one.
 *
 * Names are changed, and the volume goes back, as orders: one at a time, with the gate held, so a start finds one of them half done at most.
 *
 *     a name     half changed is made one by mirror_layers_agree(); a copy that was away hears of it when it is filled
 *     a revert   the view says so first; then, inside the same hold, each member drops the system's layers above the snapshot, and its head;
 *                then the view says that it is done. In between nothing is written or sealed, and a member that has gone back already
 *                knows it by the id of its head: so whoever finds such a view does all of it again, and nothing is done twice.
 *                If no member will, and none has, the view is put back, and the asker told
 *
 * A snapshot that has younger ones stays: their layers would be in no chain any more, and no copy could be filled with them.
 */
#include "base/array.h"
#include "base/log.h"
#include "data/mirror/incomplete.h"
#include "data/mirror/mirror_changes.h"
#include "data/mirror/mirror_impl.h"

/* ---- the list -------------------------------------------------------------------------------------------------------------- */

struct replica_layer *mirror_snapshot_find(const struct mirror *m, const struct uuid *id)
{
	size_t i = mirror_layer_index(m->snapshots, m->snapshot_count, id);
	return i < m->snapshot_count ? &m->snapshots[i] : NULL;
}

static bool name_is_taken(const struct mirror *m, const char *name)
{
	for (size_t i = 0; i < m->snapshot_count; i++)
		if (strcmp(m->snapshots[i].name, name) == 0)
			return true;
	return false;
}

void mirror_snapshot_note(struct mirror *m, const struct uuid *id, const char *name, uint64_t size_bytes,
			  uint64_t created_wall_ns)
{
	if (mirror_snapshot_find(m, id))
		return;
	ARRAY_MAKE_SPACE(m->snapshots, m->snapshot_count, m->snapshot_room);
	struct replica_layer *l = &m->snapshots[m->snapshot_count++];
	*l = (struct replica_layer){.id = *id, .size_bytes = size_bytes, .created_wall_ns = created_wall_ns};
	strncpy(l->name, name, POOL_NAME_MAX);
	m->marker_count += incomplete_name_is(name);
}

static void mirror_snapshot_forget(struct mirror *m, const struct uuid *id)
{
	struct replica_layer *l = mirror_snapshot_find(m, id);
	if (!l)
		return;
	m->marker_count -= incomplete_name_is(l->name);
	size_t after = m->snapshot_count - (size_t)(l - m->snapshots) - 1;
	memmove(l, l + 1, after * sizeof(*l));
	m->snapshot_count--;
}

void mirror_snapshots_forget(struct mirror *m)
{
	m->snapshot_count = m->marker_count = 0;
}

void mirror_names_changed(struct mirror *m)
{
	m->renames++;
}

bool mirror_is_incomplete(const struct mirror *m)
{
	RT_CLAIM(m->rt);
	return m->marker_count > 0;
}

uint64_t mirror_history(const struct mirror *m)
{
	RT_CLAIM(m->rt);
	return uuid_hash(&m->options.engine_id) + m->salvages;
}

bool mirror_snapshots_are_known(const struct mirror *m)
{
	RT_CLAIM(m->rt);
	return m->snapshots_are_known;
}

bool mirror_has_snapshot(const struct mirror *m, struct incarnation snapshot)
{
	RT_CLAIM(m->rt);
	const struct replica_layer *found = mirror_snapshot_find(m, &snapshot.id);
	return found && incarnation_equal(INCARNATION_OF(found), snapshot);
}

void mirror_snapshot_walk(const struct mirror *m, bool (*fn)(void *ctx, const struct replica_layer *layer),
			  void *ctx)
{
	struct replica_layer *copies; /* so that the engine's reactor does not wait for `fn` */
	size_t count;
	{
		RT_CLAIM(m->rt);
		count = m->snapshot_count;
		if (!count)
			return;
		copies = memcpy(mem_alloc(count * sizeof(*copies)), m->snapshots, count * sizeof(*copies));
	}
	for (size_t i = 0; i < count && fn(ctx, &copies[i]); i++)
		;
	free(copies);
}

/* V20: a replica without a seal may have missed a revert. Then a merge would drop blocks of today's volume that its own later layers hide, and
 * they may be the only good ones. So its rebuild deletes the layer, after it has verified the volume (strays_delete). */
int mirror_copy_layer_delete(struct copy *c, struct request *q)
{
	struct replica *r = c->replica;
	const struct view_replica *e = mirror_copy_entry(c);
	if (q->name)
		return mirror_copy_layer_hold(c, q);
	if (e->role == VIEW_JOINING && uuid_is_nil(&e->seal_id) && !c->bookmark.is_rescued &&
	    !c->rebuild.is_new && !c->is_rescued && !c->has_chain) {
		struct replica_layer *layers = mem_alloc(REPLICA_LAYERS_MAX * sizeof(*layers));
		size_t count = 0, old_count = 0;
		int err = replica_run(r, call_layers(layers, REPLICA_LAYERS_MAX, &count, &old_count));
		const size_t at = err ? old_count : mirror_layer_index(layers, old_count, q->layer_id);
		const bool is_old_snapshot = at < old_count && !layer_may_differ(&layers[at]);
		free(layers);
		if (err)
			return err;
		if (is_old_snapshot && !c->has_chain) {
			c->m->renames++; /* the rebuild does not end before it has listed the layers again */
			q->is_left_to_rebuild = true;
			return 0;
		}
	}
	const int err = replica_run(r, call_layer_delete(q->layer_id));
	if (c->is_filling) /* the id is free, so the rebuild must not delete it by its old list */
		c->m->renames++;
	/* Calls take effect in any order, so the rebuild's own deletion could still hit a new snapshot with that id. */
	const bool is_pending = !uuid_is_nil(&c->stray_id) && uuid_equal(&c->stray_id, q->layer_id);
	return !err && is_pending ? OXE_BUSY : err;
}

/* A copy that is just read from there has to finish first. */
int mirror_layer_delete(struct mirror *m, const struct uuid *layer_id)
{
	RT_VISIT(m->rt);
	struct client_wait wait;
	int err = mirror_call_begin(m, &wait);
	if (err)
		return err;
	m->deletions++;
	for (uint32_t tries = 0;; tries++) {
		struct request q = {.kind = REQUEST_LAYER_DELETE, .layer_id = layer_id};
		err = tries == 0 && mirror_snapshot_hold(m, layer_id) ? 0 : mirror_request_run(m, &q);
		if (!err && q.is_left_to_rebuild) {
			q = (struct request){.kind = REQUEST_LAYER_DELETE, .layer_id = layer_id};
			err = mirror_request_run(m, &q);
		}
		if (!err) {
			mirror_snapshot_forget(m, layer_id);
			mirror_progress_mark(m);
		}
		if (err != OXE_BUSY)
			break;
		mirror_pause(m, rt_now_ns(m->rt) + mirror_backoff_ns(m, tries));
	}
	m->deletions--;
	return mirror_call_end(m, &wait, err);
}

/* ---- reading --------------------------------------------------------------------------------------------------------------- */

int mirror_layer_ask(struct replica *r, struct reading *reading)
{
	return replica_run(r, call_layer_read(reading->layer_id, reading->data, reading->offset_bytes,
					      reading->len_bytes));
}

int mirror_layer_read(struct mirror *m, const struct uuid *layer_id, void *data, uint64_t offset_bytes,
		      uint64_t len_bytes)
{
	RT_VISIT(m->rt);
	struct reading r = {.ask = mirror_layer_ask,
			    .layer_id = layer_id,
			    .data = data,
			    .offset_bytes = offset_bytes,
			    .len_bytes = len_bytes};
	struct client_wait wait;
	int err = mirror_call_begin(m, &wait);
	if (err)
		return err;
	return mirror_call_end(m, &wait, len_bytes > 0 ? mirror_reading_data(m, &r) : 0);
}

static int usage_ask(struct replica *r, struct reading *reading)
{
	return replica_run(r, call_layer_usage(reading->layer_id, reading->usage));
}

int mirror_layer_usage(struct mirror *m, const struct uuid *layer_id, struct snapshot_usage *out)
{
	RT_VISIT(m->rt);
	struct reading r = {.ask = usage_ask, .layer_id = layer_id, .usage = out};
	struct client_wait wait;
	int err = mirror_call_begin(m, &wait);
	if (err)
		return err;
	list_del(&wait.link); /* it takes long on a replica that is well */
	list_init(&wait.link);
	return mirror_call_end(m, &wait, mirror_reading_run(m, &r));
}

static int skip_ask(struct replica *r, struct reading *reading)
{
	return replica_run(r, call_unchanged_skip(reading->layer_id, reading->since_id, reading->offset_bytes,
						  reading->data));
}

int mirror_unchanged_skip(struct mirror *m, const struct uuid *layer_id, const struct uuid *since_id,
			  uint64_t *offset_bytes)
{
	RT_VISIT(m->rt);
	struct reading r = {.ask = skip_ask,
			    .layer_id = layer_id,
			    .since_id = since_id,
			    .offset_bytes = *offset_bytes,
			    .data = offset_bytes};
	struct client_wait wait;
	int err = mirror_call_begin(m, &wait);
	return err ? err : mirror_call_end(m, &wait, mirror_reading_run(m, &r));
}

static int extents_ask(struct replica *r, struct reading *reading)
{
	return replica_run(r, call_layer_extents(reading->layer_id, reading->since_id, reading->offset_bytes,
						 reading->len_bytes, reading->extents, reading->max,
						 reading->count));
}

/* Of the head no more than is settled, and nothing that is just being written. */
static int extents_of_head(struct mirror *m, struct reading *r)
{
	uint64_t end_bytes;
	if (!u64_add_checked(r->offset_bytes, r->len_bytes, &end_bytes) || end_bytes > m->size_bytes)
		return OXE_RANGE;
	return mirror_reading_head(m, r);
}

int mirror_extents_now(struct mirror *m, const struct uuid *layer_id, const struct uuid *since_id,
		       uint64_t offset_bytes, uint64_t len_bytes, struct vol_extent *extents, size_t max,
		       size_t *count)
{
	struct reading r = {.ask = extents_ask,
			    .layer_id = layer_id,
			    .since_id = since_id,
			    .offset_bytes = offset_bytes,
			    .len_bytes = len_bytes,
			    .extents = extents,
			    .max = max,
			    .count = count};
	return layer_id ? mirror_reading_run(m, &r) : extents_of_head(m, &r);
}

int mirror_extents(struct mirror *m, const struct uuid *layer_id, const struct uuid *since_id,
		   uint64_t offset_bytes, uint64_t len_bytes, struct vol_extent *extents, size_t max,
		   size_t *count)
{
	RT_VISIT(m->rt);
	struct client_wait wait;
	int err = mirror_call_begin(m, &wait);
	if (err)
		return err;
	*count = 0;
	if (len_bytes > 0)
		err = mirror_extents_now(m, layer_id, since_id, offset_bytes, len_bytes, extents, max, count);
	return mirror_call_end(m, &wait, err);
}

/* ---- names ----------------------------------------------------------------------------------------------------------------- */

/* A copy that joins may have neither the layer yet nor room for the name: its filling sees to that. One that is filled has both. */
static bool joining_renamed(struct mirror *m, const struct order *o)
{
	uint32_t joining = mirror_copies_in_view(m) & ~mirror_copies_members(m);
	struct request q = {.kind = REQUEST_RENAME, .layer_id = o->id, .name = o->name, .pending = joining};
	mirror_request_ask(m, &q, joining);
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if ((q.refused >> i & 1) && m->copies[i]->has_chain)
			mirror_copy_fail(m->copies[i], q.err, "the replica could not rename a layer");
	return !q.pending;
}

int mirror_order_rename(struct mirror *m, struct order *o)
{
	struct replica_layer *l = mirror_snapshot_find(m, o->id);
	struct request q = {.kind = REQUEST_RENAME,
			    .layer_id = o->id,
			    .name = o->name,
			    .pending = mirror_copies_members(m)};
	if (!l || uuid_equal(&m->hold.id, o->id))
		return OXE_NOENT;
	if (strcmp(l->name, o->name) != 0 && name_is_taken(m, o->name))
		return OXE_EXISTS;
	m->renames++;
	mirror_request_ask(m, &q, q.pending);
	if (q.refused && !q.done)
		return q.err;
	if (!mirror_all_answered(m, &q, mirror_copies_members(m)) || !joining_renamed(m, o))
		return ORDER_AGAIN;
	assert(incomplete_name_is(l->name) == incomplete_name_is(o->name));
	memset(l->name, 0, sizeof(l->name));
	strncpy(l->name, o->name, POOL_NAME_MAX);
	return 0;
}

int mirror_layer_rename(struct mirror *m, const struct uuid *layer_id, const char *name)
{
	RT_VISIT(m->rt);
	struct order o = {.kind = ORDER_RENAME, .id = layer_id, .name = name};
	int err = pool_name_check(name);
	return err ? err : mirror_order_give(m, &o);
}

/* ---- going back ------------------------------------------------------------------------------------------------------------ */

/* A revert to a marker takes back a restore or revert that did not finish (V21). */
static bool is_undo(struct mirror *m, const struct uuid *layer_id)
{
	const struct replica_layer *l = mirror_snapshot_find(m, layer_id);
	return l && incomplete_name_is(l->name);
}

static int revert_promise(struct mirror *m, const struct order *o)
{
	struct view *next = mirror_change_begin(m, true);
	next->revert_layer_id = *o->id;
	next->revert_head_id = *o->head_id;
	for (uint32_t i = 0; i < next->replica_count; i++)
		if (next->replicas[i].role != VIEW_MEMBER)
			view_replica_unknown(&next->replicas[i]);
	(void)mirror_change_end(m, next, "view.reverting",
				is_undo(m, o->id) ? "undoing an unfinished restore or revert"
						  : "reverting the volume to a snapshot");
	return ORDER_AGAIN;
}

int mirror_order_revert(struct mirror *m, struct order *o)
{
	struct replica_layer *l = mirror_snapshot_find(m, o->id);
	if (mirror_was_reverted(m, o->head_id))
		return 0; /* the plan has had it done before it came to an order */
	if (uuid_equal(&m->revert_refused_id, o->head_id)) {
		m->revert_refused_id = (struct uuid){0};
		return m->revert_err;
	}
	if (!l)
		return OXE_NOENT;
	if (l != &m->snapshots[m->snapshot_count - 1])
		return OXE_BUSY;
	return revert_promise(m, o);
}

int mirror_copy_revert(struct replica *r, struct request *q)
{
	struct replica_layer *layers = mem_zalloc(REPLICA_LAYERS_MAX * sizeof(*layers));
	size_t count = 0;
	int err = replica_run(r, call_layers(layers, REPLICA_LAYERS_MAX, &count, NULL));
	size_t at = err ? 0 : mirror_layer_index(layers, count, q->layer_id);
	if (!err && at == count)
		err = OXE_NOENT;
	for (size_t i = at + 1; !err && i < count; i++)
		if (pool_name_is_system(layers[i].name))
			err = replica_run(r, call_layer_delete(&layers[i].id));
	if (!err)
		err = replica_run(r, call_revert(q->layer_id, q->head_id));
	if (!err)
		q->len_bytes = layers[at].size_bytes;
	free(layers);
	return err;
}

/* No copy would, and none has: it never was. */
static void revert_give_up(struct mirror *m, int err)
{
	struct view *next = mirror_change_begin(m, true);
	m->revert_refused_id = m->view.revert_head_id;
	m->revert_err = err;
	next->revert_layer_id = next->revert_head_id = (struct uuid){0};
	(void)mirror_change_end(m, next, "view.revert_refused", "revert cancelled: every replica refused it");
}

/* All heads are the snapshot: nothing differs, and what was noted of the head before is of no use. */
static void revert_done(struct mirror *m, uint64_t size_bytes)
{
	mirror_size_set(m, size_bytes);
	mirror_intents_none(m);
	mirror_intents_regions_anew(m);
	mirror_unsettled_clear(m);
	mirror_layers_agreement_set(m, false);
	mirror_agreement_end(m);
	struct view *next = mirror_change_begin(m, true);
	next->revert_layer_id = (struct uuid){0};
	(void)mirror_change_end(m, next, "view.reverted",
				is_undo(m, &m->view.revert_layer_id)
					? "discarded the writes of an unfinished restore or revert"
					: "volume reverted to the snapshot");
}

void mirror_step_revert(struct mirror *m)
{
	struct request q = {.kind = REQUEST_REVERT,
			    .layer_id = &m->view.revert_layer_id,
			    .head_id = &m->view.revert_head_id};
	mirror_gate_hold(m);
	q.pending = mirror_copies_in_view(m);
	mirror_request_ask(m, &q, q.pending);
	if (q.pending || q.err == OXE_BUSY)
		mirror_retry_later(m);
	else if (q.refused && !q.done)
		revert_give_up(m, q.err);
	else if (mirror_all_answered(m, &q, mirror_copies_in_view(m)))
		revert_done(m, q.len_bytes);
}

bool mirror_was_reverted(const struct mirror *m, const struct uuid *head_id)
{
	RT_CLAIM(m->rt);
	return uuid_equal(&m->view.revert_head_id, head_id);
}

bool mirror_last_revert(const struct mirror *m, struct uuid *head_id)
{
	RT_CLAIM(m->rt);
	*head_id = m->view.revert_head_id;
	return !m->reverts_asked;
}

int mirror_revert(struct mirror *m, const struct uuid *layer_id, const struct uuid *head_id,
		  uint64_t *pause_ns)
{
	if (uuid_is_nil(layer_id) || uuid_is_nil(head_id))
		return OXE_INVAL;
	{
		RT_CLAIM(m->rt); /* before the caller, which has found no client, first suspends */
		m->reverts_asked++;
	}
	RT_VISIT(m->rt);
	struct order o = {.kind = ORDER_REVERT, .id = layer_id, .head_id = head_id};
	int err = mirror_order_give(m, &o);
	m->reverts_asked--;
	if (pause_ns)
		*pause_ns = o.pause_ns;
	return err;
}
