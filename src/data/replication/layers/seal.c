/* seal.c: what the replicas do between a change of the set and the next write. See layers.h. */
#include "data/replication/layers/private.h"

void layers_init(struct mirror *m)
{
	m->layers = part_new(&m->parts, sizeof(struct layers));
}

/* What was done for the seals of the set before counts for this one if it names the same. */
void layers_set_changed(struct mirror *m, const struct view *before)
{
	struct layers *l = layers_of(m);
	const struct view *now = &m->set->view;
	const bool has_same_seals = now->seal_count == before->seal_count &&
				    memcmp(now->seals, before->seals, sizeof(now->seals)) == 0;
	l->seals_are_done = now->seal_count == 0 || (l->seals_are_done && has_same_seals);
	l->are_agreed &= now->epoch == before->epoch;
}

void layers_size_seen(struct mirror *m, uint64_t size_bytes)
{
	if (size_bytes <= volume_size(m))
		return;
	changes_resize(m, size_bytes, volume_size(m) && replica_region_shift(size_bytes) != region_shift(m));
	layers_disagree(m, false);
	unsettled_mark_lacking(m, m->set->active);
}

/* ---- seals ---- */

/* Whatever else changes the set or the layers finds the replicas sealed, so that it need not know of this. */
bool seal_may_wait(const struct mirror *m)
{
	const struct set *s = m->set;
	const struct mirror_replica *r = rebuild_deferring(m);
	if (!r || r->rebuild->needs_seal || r->rebuild->generation != m->trust->generation)
		return false;
	const bool set_is_calm = s->view.seal_count == 1 && !s->view.must_wait &&
				 !s->view.progress.restored_epoch && !s->has_reserved &&
				 s->view.has_majority_rule == s->policy.has_majority_rule;
	/* Another rebuild, or one that must not wait for its turn. */
	const uint32_t others =
		(s->active | (s->is_below_minimum ? replicas_open(m) : 0)) & ~s->in_sync & ~r->bit;
	const bool may_wait = set_is_calm && !others && !gate_order_first(m) && m->layers->chains_are_equal;
	assert(!may_wait || uuid_equal(&s->view.seals[0], &replica_entry(r)->join_id)); /* V8 */
	return may_wait;
}

static bool seal_make(struct mirror *m, const struct uuid *seal_id)
{
	char name[POOL_NAME_MAX + 1];
	uint32_t joining = 0; /* these begin upon it */
	for_each_replica (r, m, replicas_rebuilding(m))
		joining |= uuid_equal(&replica_entry(r)->join_id, seal_id) ? r->bit : 0;
	layer_name_of(seal_id, name);
	bool is_done = changes_lists_keep(m, seal_id) &&
		       (rebuild_deferring(m) ||
			request_require_call(m, call_seal(m->set->view.epoch, seal_id, name, 0),
					     m->set->active & ~joining));
	for_each_replica (r, m, is_done ? joining : 0)
		is_done = rebuild_head_begin(r);
	return is_done;
}

void layers_seal(struct mirror *m)
{
	mirror_gate_hold(m);
	struct mirror_replica *deferring = seal_may_wait(m) ? NULL : rebuild_deferring(m);
	if (deferring)
		layers_of(m)->seals_are_done = false;
	if (deferring && !rebuild_deferral_end(deferring))
		return;
	bool is_done = marks_drops_store(m) && begun_snapshot_end(m);
	for (uint32_t i = 0; is_done && i < m->set->view.seal_count; i++)
		is_done = seal_make(m, &m->set->view.seals[i]);
	if (is_done)
		layers_of(m)->seals_are_done = true;
	else
		step_back_off(m);
}

/* ---- the agreement ---- */

bool layers_agree(struct mirror *m)
{
	struct layers *l = layers_of(m);
	struct replica_regions regions;
	bool is_sound = true;
	if (l->are_agreed && !m->changes->must_gather)
		return true;
	l->are_agreed = false;
	mirror_gate_hold(m);
	for_each_replica (r, m, is_sound ? replicas_rebuilding(m) : 0)
		is_sound = rebuild_head_check(r);
	is_sound = changes_adopt(m, is_sound, &regions) && begun_snapshot_end(m);
	l->chains_are_equal = is_sound && (l->chains_are_equal || chains_agree(m));
	/* After a crash in the middle of growing, some replicas are larger. No client was told, and all become so. */
	l->are_agreed = l->chains_are_equal &&
			request_require_call(m, call_grow(volume_size(m)), m->set->active) &&
			changes_agree(m, &regions) && marks_set_store(m, has_unsettled(m));
	const bool are_agreed = l->are_agreed;
	if (!are_agreed)
		step_back_off(m);
	return are_agreed && !m->changes->must_gather;
}
