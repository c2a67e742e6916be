/*
 * salvage.c: the volume goes on with one replica, because a person said so (V9).
 *
 * It takes one swap. Every other replica is then offline, and nothing is believed of what it has: it may have sealed a layer of the
 * same id with other content. The set's seals go for the same reason, and so does a revert in which this replica had no part.
 *
 * Nobody here can know whether the silent replicas serve somebody. An engine that has only them, and cannot reach the metastore, is
 * not fenced by this. Whoever asks for a salvage vouches that they are off.
 */
#include "data/replication/membership/private.h"

static bool is_alone(const struct mirror_replica *r)
{
	const struct set *s = r->m->set;
	return s->in_sync == r->bit && s->active == r->bit && session_is_open(r) &&
	       !s->view.progress.restored_epoch;
}

/* If so, it is empty only because the volume was. */
static bool was_in_sync(const struct mirror_replica *r)
{
	const struct replica_state *state = &r->session->state;
	struct keepsake *k = mem_alloc(sizeof(*k));
	const struct view_replica *own = keepsake_decode(state->keepsake, state->keepsake_bytes, k) == 0
						 ? view_find(&k->view, &r->pool_id)
						 : NULL;
	const bool was = own && own->role == VIEW_MEMBER;
	free(k);
	return was;
}

/* Was it created, and never given anything? */
static bool holds_nothing(struct mirror_replica *r)
{
	struct replica_layer layer;
	struct vol_extent extents[2];
	size_t count = 0;
	return session_call(r, call_layers(&layer, 1, &count, NULL)) == 0 && count == 0 &&
	       session_call(r, call_layer_extents(NULL, NULL, 0, r->session->state.size_bytes, extents, 2,
						  &count)) == 0 &&
	       count == 1 && (extents[0].flags & VOL_EXTENT_HOLE);
}

static int salvage_prepare(struct mirror_replica *r)
{
	struct mirror_facts facts;
	membership_facts(r->m, &facts);
	int err = mirror_salvage_check(&facts);
	if (!err && !replica_is_active(r) && !was_in_sync(r) && holds_nothing(r))
		err = OXE_NOENT;
	if (!err && replica_entry(r)->role == VIEW_JOINING)
		err = rebuild_attach_if_whole(r);
	return err ?: session_is_open(r) || r->session->stage == MIRROR_STALE ? 0 : OXE_NOTREADY;
}

static void salvage_swap(struct mirror_replica *r)
{
	struct mirror *m = r->m;
	const struct replica_state *state = &r->session->state;
	const enum view_role role = replica_entry(r)->role;
	struct view *next = swap_begin(m, true);
	m->membership->salvage_epoch = next->epoch;
	next->progress.floor = 0;
	next->seal_count = 0;
	memset(next->seals, 0, sizeof(next->seals));
	if (role != VIEW_MEMBER && view_is_reverting(next))
		next->revert_layer_id = next->revert_head_id = (struct uuid){0};
	for_each_replica (other, m, ~r->bit) {
		next->must_wait |= lease_replica_leaves(other, true);
		next->replicas[replica_index(other)].is_reserved = false;
		view_replica_unknown(&next->replicas[replica_index(other)]);
	}
	next->replicas[replica_index(r)] = (struct view_replica){.pool_id = r->pool_id, .role = VIEW_MEMBER};
	const int err = swap_end(m, next, "replica_set.salvaged",
				 "the salvaged replica is now the only in-sync replica");
	LOG_WARN("volume.salvaged",
		 "the volume was salvaged from one replica on request; newer writes on other replicas are "
		 "discarded",
		 F_VOLUME(m), F_POOL(r), F_STR("was", view_role_name(role)),
		 F_U64("epoch_before", state->epoch_before), F_EPOCH(m),
		 F_U64("regions_in_doubt", regions_count(&state->intents)),
		 F_U64("region_bytes", (uint64_t)1 << replica_region_shift(state->size_bytes)), F_ERR(err));
}

/* The order stands until the replica is alone, so the plan repeats a swap that has failed. */
void step_salvage(struct mirror *m, uint32_t chosen)
{
	int err = chosen ? 0 : OXE_NOENT;
	if (chosen && !is_alone(replica_first(m, chosen))) {
		mirror_gate_hold(m);
		err = salvage_prepare(replica_first(m, chosen));
		if (!err) {
			salvage_swap(replica_first(m, chosen));
			return;
		}
	}
	struct order *o = salvage_order(m);
	if (o)
		gate_order_end(o, err);
	if (o && o->stops_engine) /* the plan has not opened the gate while the order stood */
		gate_fence(m, NULL);
	mirror_kick(m);
}

int mirror_salvage(struct mirror *m, const struct uuid *pool_id)
{
	return order_submit(m, &(struct order){.kind = ORDER_SALVAGE, .id = pool_id});
}

int mirror_salvage_and_stop(struct mirror *m, const struct uuid *pool_id)
{
	return order_submit(m, &(struct order){.kind = ORDER_SALVAGE, .id = pool_id, .stops_engine = true});
}

int mirror_salvage_look(const struct mirror *m, const struct uuid *pool_id, struct mirror_loss *out)
{
	RT_CLAIM(m->rt);
	const struct mirror_replica *r = replica_in_pool(m, pool_id);
	struct mirror_facts f;
	*out = (struct mirror_loss){.role = VIEW_ABSENT};
	if (!r)
		return m->set->is_claimed ? OXE_NOENT : OXE_NOTREADY;
	membership_facts(m, &f);
	f.salvage = r->bit;
	const struct replica_state *state = &r->session->state;
	*out = (struct mirror_loss){.role = replica_entry(r)->role,
				    .epoch_before = state->epoch_before,
				    .region_count = regions_count(&state->intents),
				    .region_bytes = (uint64_t)1 << replica_region_shift(state->size_bytes),
				    .floor_epoch = floor_is_mark(m->marks->floor) ? m->marks->floor >> 32 : 0,
				    .members_hash = view_members_hash(&m->set->view),
				    .is_stale = r->session->stage == MIRROR_STALE || r->marks->is_ahead ||
						m->set->view.progress.restored_epoch || f.unheard,
				    .is_alone = is_alone(r)};
	return out->is_alone ? 0 : mirror_salvage_check(&f);
}
