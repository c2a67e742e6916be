/*
 * orders.c: what is asked of an engine and needs it to stand still: a snapshot, a revert, growth, a replica more or less.
 *
 * The first order is carried out when the plan says so, in a hold, with the replicas equal. One that not all replicas have
 * answered stays first, and is run again when they have, or are offline. So a new engine finds at most one half done.
 *
 * A revert is recorded in the set first. Then each replica makes it, and then the set says that it is done. In between nothing is
 * written or sealed, and whoever finds such a set does all of it again. If no replica will, and none has, it is cancelled.
 */
#include "data/replication/membership/private.h"
#include "data/replication/incomplete.h"
#include "data/store/point_layer.h"

/* ---- replicas ---- */

static int replica_add(struct mirror *m, const struct order *o)
{
	if (replica_in_pool(m, o->id))
		return 0;
	if (m->set->view.replica_count == VIEW_REPLICAS_MAX)
		return OXE_NOSPC;
	struct view *next = swap_begin(m, true);
	next->replicas[next->replica_count++] = (struct view_replica){.pool_id = *o->id, .role = VIEW_ABSENT};
	return swap_end(m, next, "replica_set.replica_added", "replica added") ? ORDER_AGAIN : 0;
}

/* An in-sync replica goes only when those that stay have just been flushed. One of them may have died unnoticed. */
static int replica_remove(struct mirror *m, const struct order *o)
{
	const struct mirror_replica *r = replica_in_pool(m, o->id);
	if (!r)
		return 0;
	const uint32_t staying = m->set->in_sync & ~r->bit, index = replica_index(r);
	const uint64_t needed = u64_max(o->in_sync_min, u64_max(m->set->policy.min_in_sync, 1));
	if (replica_entry(r)->is_reserved || (replica_is_in_sync(r) && copies_size(staying) < needed))
		return OXE_BUSY;
	if (replica_is_in_sync(r) &&
	    !(request_require_call(m, call_flush(), staying) && marks_whole_store(m, staying) &&
	      witnesses_allow(m, r->bit) && !has_unsettled(m))) {
		step_back_off(m);
		return ORDER_AGAIN;
	}
	struct view *next = swap_begin(m, true);
	memmove(&next->replicas[index], &next->replicas[index + 1],
		(--next->replica_count - index) * sizeof(next->replicas[0]));
	memset(&next->replicas[next->replica_count], 0, sizeof(next->replicas[0]));
	return swap_end(m, next, "replica_set.replica_removed", "replica removed") ? ORDER_AGAIN : 0;
}

/* ---- reverts ---- */

/* V21: a revert to a marker takes back a restore or a revert that did not finish. */
static bool is_undo(const struct mirror *m, const struct uuid *layer_id)
{
	const struct replica_layer *layer = snapshot_by_id(m, layer_id);
	return layer && incomplete_name_is(layer->name);
}

static int revert_record(struct mirror *m, const struct order *o)
{
	struct membership *all = m->membership;
	const struct replica_layer *layer = snapshot_by_id(m, o->id);
	if (mirror_was_reverted(m, o->head_id))
		return 0; /* the plan has had it done before it came to an order */
	if (uuid_equal(&all->revert_refused_id, o->head_id)) {
		all->revert_refused_id = (struct uuid){0};
		return all->revert_err;
	}
	/* Later snapshots would be in no chain any more, and no replica could be rebuilt with them. */
	if (!layer || layer != &m->set->snapshots[m->set->snapshot_count - 1])
		return layer ? OXE_BUSY : OXE_NOENT;
	struct view *next = swap_begin(m, true);
	next->revert_layer_id = *o->id;
	next->revert_head_id = *o->head_id;
	for_each_replica (r, m, ~m->set->in_sync)
		view_replica_unknown(&next->replicas[replica_index(r)]);
	(void)swap_end(m, next, "replica_set.reverting",
		       is_undo(m, o->id) ? "undoing an unfinished restore or revert"
					 : "reverting the volume to a snapshot");
	return ORDER_AGAIN;
}

void step_revert(struct mirror *m)
{
	mirror_gate_hold(m);
	const int err = layers_revert(m);
	if (err == ORDER_AGAIN)
		return;
	struct view *next = swap_begin(m, true);
	next->revert_layer_id = (struct uuid){0};
	if (!err) {
		(void)swap_end(m, next, "replica_set.reverted",
			       is_undo(m, &m->set->view.revert_layer_id)
				       ? "discarded the writes of an unfinished restore or revert"
				       : "volume reverted to the snapshot");
		return;
	}
	m->membership->revert_refused_id = next->revert_head_id;
	m->membership->revert_err = err;
	next->revert_head_id = (struct uuid){0};
	(void)swap_end(m, next, "replica_set.revert_refused", "revert cancelled: every replica refused it");
}

bool mirror_was_reverted(const struct mirror *m, const struct uuid *head_id)
{
	RT_CLAIM(m->rt);
	return uuid_equal(&m->set->view.revert_head_id, head_id);
}

bool mirror_last_revert(const struct mirror *m, struct uuid *head_id)
{
	RT_CLAIM(m->rt);
	*head_id = m->set->view.revert_head_id;
	return !m->membership->reverts_asked;
}

/* ---- any order ---- */

static bool changes_content(const struct order *o)
{
	return o->kind == ORDER_SNAPSHOT || o->kind == ORDER_GROW || o->kind == ORDER_RENAME ||
	       o->kind == ORDER_REVERT;
}

/* It needs equal replicas, and a reserved one may differ (V23). Or it needs the metastore, which the engine is doing without (V22). */
static bool is_put_off(const struct mirror *m, const struct order *o)
{
	if (changes_content(o) && m->set->has_reserved)
		return true;
	return set_is_recording(m) &&
	       (o->kind == ORDER_REVERT || o->kind == ORDER_ADD || o->kind == ORDER_REMOVE);
}

static int order_run(struct mirror *m, struct order *o)
{
	switch (o->kind) {
	case ORDER_SNAPSHOT:
		return layers_snapshot(m, o);
	case ORDER_GROW:
		return layers_grow(m, o);
	case ORDER_RENAME:
		return layers_rename(m, o);
	case ORDER_REVERT:
		return revert_record(m, o);
	case ORDER_ADD:
		return replica_add(m, o);
	case ORDER_REMOVE:
		return replica_remove(m, o);
	case ORDER_SALVAGE: /* it has a step of its own */
		break;
	}
	return OXE_INVAL;
}

void step_order(struct mirror *m)
{
	struct order *o = gate_order_first(m);
	const uint64_t begin_ns = rt_now_exact_ns(m->rt);
	mirror_gate_hold(m);
	/* V1: every replica must have the same writes, or they would seal what differs. */
	if (gate_order_first(m) != o || m->requests->unfinished || m->changes->must_gather ||
	    has_unsettled(m))
		return;
	o->is_running = true;
	int err = is_put_off(m, o) ? ORDER_LATER : order_run(m, o);
	if (err && err != ORDER_AGAIN)
		err = answer_confirm(m, err);
	o->is_running = false;
	mirror_kick(m);
	if (o->is_done) /* by mirror_stop */
		return;
	o->pause_ns += rt_now_exact_ns(m->rt) - begin_ns;
	if (err != ORDER_AGAIN)
		gate_order_end(o, err);
}

int order_submit(struct mirror *m, struct order *o)
{
	RT_VISIT(m->rt);
	int err = ORDER_LATER;
	while (err == ORDER_LATER && !(err = mirror_over(m))) {
		struct client_wait wait;
		client_wait_begin(m, &wait);
		gate_order_wait(m, o);
		err = changes_content(o) && m->set->has_reserved ? gate_reserved_wait(m) ?: o->result
								 : o->result;
		if (changes_content(o) && !err)
			marks_change_wait(m);
		list_del(&wait.link); /* no replica is to blame for what follows */
		if (err == ORDER_LATER) {
			gate_order_put_off(m, true);
			while (is_put_off(m, o) && !mirror_over(m))
				mirror_pause(m, UINT64_MAX);
			gate_order_put_off(m, false);
		}
		gate_request_end(m);
	}
	return err;
}

int mirror_snapshot(struct mirror *m, const struct uuid *layer_id, const char *name, uint64_t *pause_ns)
{
	RT_VISIT(m->rt);
	struct order o = {.kind = ORDER_SNAPSHOT, .id = layer_id, .name = name};
	const int err = order_submit(m, &o);
	if (pause_ns)
		*pause_ns = o.pause_ns;
	return err;
}

/* Deletes the latest snapshot, if nothing but hidden ones follow that layer. False: it has not. */
static bool later_point_delete(struct mirror *m, const struct uuid *layer_id)
{
	const struct set *s = m->set;
	const size_t first = layer_index(s->snapshots, s->snapshot_count, layer_id) + 1;
	const struct uuid latest_id = snapshot_latest_id(m);
	for (size_t i = first; i < s->snapshot_count; i++)
		if (!point_snapshot_name_is(s->snapshots[i].name))
			return false;
	return first < s->snapshot_count && mirror_layer_delete(m, &latest_id) == 0;
}

int mirror_revert(struct mirror *m, const struct uuid *layer_id, const struct uuid *head_id,
		  uint64_t *pause_ns)
{
	if (uuid_is_nil(layer_id) || uuid_is_nil(head_id))
		return OXE_INVAL;
	{
		RT_CLAIM(m->rt); /* before the caller, which has found no client, first suspends */
		m->membership->reverts_asked++;
	}
	RT_VISIT(m->rt);
	struct order o;
	int err;
	do {
		o = (struct order){.kind = ORDER_REVERT, .id = layer_id, .head_id = head_id};
		err = order_submit(m, &o);
	} while (err == OXE_BUSY && later_point_delete(m, layer_id));
	m->membership->reverts_asked--;
	if (pause_ns)
		*pause_ns = o.pause_ns;
	return err;
}

int mirror_layer_rename(struct mirror *m, const struct uuid *layer_id, const char *name)
{
	RT_VISIT(m->rt);
	return pool_name_check(name)
		       ?: order_submit(m,
				       &(struct order){.kind = ORDER_RENAME, .id = layer_id, .name = name});
}

int mirror_grow(struct mirror *m, uint64_t size_bytes)
{
	return order_submit(m, &(struct order){.kind = ORDER_GROW, .size_bytes = size_bytes});
}

int mirror_copy_add(struct mirror *m, const struct uuid *pool_id)
{
	return order_submit(m, &(struct order){.kind = ORDER_ADD, .id = pool_id});
}

int mirror_copy_forget(struct mirror *m, const struct uuid *pool_id, uint32_t members_min)
{
	return order_submit(m,
			    &(struct order){.kind = ORDER_REMOVE, .id = pool_id, .in_sync_min = members_min});
}
