/*
 * mirror_seal.c: what the copies have to do between a change of the view and the next write (V3, V8).
 *
 * The view names the layers that are to be sealed. Each copy in it seals them, or begins its join upon one; then all are of one size, and have
 * the same intents. It happens while the gate is held, and any of it may be done twice.
 *
 * The deferred seal. After a seal every overwrite needs new space, which a full pool does not have. So a rebuild beside such a pool begins its
 * join, but the members do not seal: the join layer is copied from their heads, while those are written. That is right, because a block either
 * has not changed since the join began, or is in the replica's new head, which hides the join layer. It holds only while
 *
 *     nothing else is sealed     a later layer of the replica would show what was written after it
 *     no replica loses power     the join layer could keep a write that all members have lost
 *     the same engine serves     a successor knows neither
 *
 * A second rebuild would need a seal, so it waits for the first, unless the volume is below its minimum.
 *
 * The view names the seal all along. So any of these makes the members seal after all, in a successor of any release too, and the rebuild goes on
 * as an ordinary one, by comparing what it has copied. Otherwise the swap that admits the replica drops the seal. So does the swap that
 * removes it when its rebuild fails: it is compared in full at the next attempt, and so needs no layer of the members.
 */
#include "data/mirror/mirror_impl.h"

#include <stdio.h>

void mirror_seal_name(const struct uuid *id, char name[POOL_NAME_MAX + 1])
{
	char text[UUID_TEXT_LEN + 1];
	uuid_format(id, text);
	snprintf(name, POOL_NAME_MAX + 1, "~%.8s%.4s", text, text + 9);
}

/* A joining copy has not to seal what it begins upon. */
static uint32_t joining_upon(const struct mirror *m, const struct uuid *seal_id)
{
	uint32_t set = 0;
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		const struct view_replica *e = &m->view.replicas[i];
		set |= (uint32_t)(e->role == VIEW_JOINING && uuid_equal(&e->join_id, seal_id)) << i;
	}
	return set;
}

bool mirror_all_answered(struct mirror *m, const struct request *q, uint32_t set)
{
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if (q->refused >> i & 1)
			mirror_copy_fail(m->copies[i], q->err,
					 "the replica could not apply a pending snapshot, resize or revert");
	return !q->refused && (q->done & set) == set;
}

bool mirror_hold_ask(struct mirror *m, struct request *q, uint32_t set)
{
	q->pending = set;
	mirror_request_ask(m, q, set);
	return mirror_all_answered(m, q, set);
}

void mirror_seal_rebuild_begin(struct copy *c, bool space_is_tight)
{
	/* A replica for which layers were kept is rebuilt from those, so the members have sealed already. */
	c->rebuild.defers_seal = space_is_tight && uuid_is_nil(&mirror_copy_entry(c)->seal_id) &&
				 view_count(&c->m->view, VIEW_JOINING) == 1;
	c->rebuild.lacks_seen = c->m->lacks_seen;
}

struct copy *mirror_seal_deferred_for(const struct mirror *m)
{
	for (uint32_t i = 0; m->claimed && i < m->view.replica_count; i++)
		if (m->view.replicas[i].role == VIEW_JOINING && m->copies[i]->rebuild.defers_seal)
			return m->copies[i];
	return NULL;
}

/* Whatever else changes the view or the layers finds the members sealed, so that it need not know of this. */
bool mirror_seal_may_wait(const struct mirror *m)
{
	const struct view *v = &m->view;
	const struct copy *c = mirror_seal_deferred_for(m);
	if (!c || c->rebuild.needs_seal || c->rebuild.lacks_seen != m->lacks_seen || v->seal_count != 1 ||
	    !list_empty(&m->orders) || !m->layers_agreed || v->must_wait || v->progress.restored_epoch ||
	    m->minimum.has_reserved || v->has_majority_rule != m->options.policy.has_majority_rule)
		return false;
	for (uint32_t i = 0; i < v->replica_count; i++)
		if (m->copies[i] != c && v->replicas[i].role != VIEW_MEMBER &&
		    (v->replicas[i].role == VIEW_JOINING ||
		     (m->minimum.is_unmet && m->copies[i]->session == MIRROR_OPEN)))
			return false; /* another rebuild, or one that must not wait for its turn */
	assert(uuid_equal(&v->seals[0], &mirror_copy_entry(c)->join_id));
	return true;
}

/* After this flush, whatever the join layer holds is durable on the members, or hidden by something durable. */
bool mirror_seal_forgo(struct mirror *m)
{
	struct request flush = {.kind = REQUEST_FLUSH};
	assert(!m->serves && m->inside == 0);
	return mirror_hold_ask(m, &flush, mirror_copies_in_view(m)) && mirror_seal_may_wait(m);
}

/* The members are about to seal after all. False: the rebuilding replica has made its own version of that layer, and has to begin again. */
static bool deferral_end(struct mirror *m)
{
	struct copy *c = mirror_seal_deferred_for(m);
	if (!c)
		return true;
	m->seals_done = c->rebuild.defers_seal = false;
	if (c->rebuild.has_sealed_head)
		mirror_copy_fail(c, OXE_BUSY, "the volume's layers changed just as the rebuild ended");
	return !c->rebuild.has_sealed_head;
}

static bool seal_one(struct mirror *m, const struct uuid *seal_id)
{
	char name[POOL_NAME_MAX + 1];
	uint32_t joining = joining_upon(m, seal_id);
	struct request q = {.kind = REQUEST_SEAL, .layer_id = seal_id, .name = name, .epoch = m->view.epoch};
	mirror_seal_name(seal_id, name);
	if (!mirror_lists_keep(m, seal_id))
		return false;
	bool done =
		mirror_seal_deferred_for(m) || mirror_hold_ask(m, &q, mirror_copies_in_view(m) & ~joining);
	for (uint32_t i = 0; done && i < m->view.replica_count; i++)
		if (joining >> i & 1)
			done = mirror_join_begin(m->copies[i], seal_id);
	return done;
}

/* After a crash in the middle of growing, some copies are larger: no client was told, and all become so. */
static bool sizes_even(struct mirror *m)
{
	struct request q = {.kind = REQUEST_GROW, .len_bytes = m->size_bytes};
	return mirror_hold_ask(m, &q, mirror_copies_in_view(m));
}

/* Copies whose machines were off after the snapshot was begun, and that have not made it: what they would seal may lack something. */
static bool snapshot_would_lack(struct mirror *m, const struct order *o, uint32_t *set)
{
	uint32_t in_view = mirror_copies_in_view(m);
	uint64_t lacks_seen = m->lacks_seen;
	bool has, answered = true;
	*set = 0;
	for (uint32_t i = 0; answered && i < m->view.replica_count; i++) {
		const bool has_rejections = m->lists.has_rejections && m->copies[i]->state.has_rejections;
		if (!(in_view >> i & 1) || !(has_rejections || mirror_copy_may_lack(m->copies[i])))
			continue;
		answered = mirror_copy_has_layer(m->copies[i], o->id, &has);
		*set |= (uint32_t)!has << i;
	}
	return answered && lacks_seen == m->lacks_seen;
}

bool mirror_snapshot_lacks_space(const struct mirror *m, const struct request *seal)
{
	return seal->err == OXE_NOSPC && (seal->refused & mirror_copies_members(m));
}

/* A snapshot that some copies have made when another was lost: what is written next is in it nowhere, so it is made in all that are left
 * before the gate opens, and before anything is sealed upon it. Who would make another one of it is filled with it instead. Should there be nobody
 * else, it is begun anew when all is settled. */
static bool snapshot_end(struct mirror *m, struct order *o)
{
	uint32_t lacking;
	if (!snapshot_would_lack(m, o, &lacking))
		return false;
	/* V22: removing them may need the store. The snapshot is then dropped everywhere instead. A replica that has left with it
	 * lacks the seal below the new one, so its rebuild replaces it (mirror_fill.c). */
	struct mirror_facts facts;
	mirror_facts_gather(m, &facts);
	const bool may_need_store =
		facts.is_recording || ((lacking & facts.voters) && !mirror_plan_may_drop(&facts, lacking));
	const bool begins_anew = lacking && may_need_store;
	o->has_begun = lacking != mirror_copies_in_view(m) && !begins_anew;
	for (uint32_t i = 0; o->has_begun && i < m->view.replica_count; i++)
		if (lacking >> i & 1)
			mirror_copy_fail(m->copies[i], OXE_DIFFERS,
					 "the replica's machine was down while a snapshot was taken");
	if (lacking)
		return !o->has_begun;
	struct request q = {.kind = REQUEST_SEAL,
			    .layer_id = o->id,
			    .name = o->name,
			    .created_wall_ns = o->created_wall_ns,
			    .epoch = m->view.epoch};
	q.pending = mirror_copies_in_view(m); /* who joins later is filled with it */
	mirror_request_ask(m, &q, q.pending);
	o->has_begun =
		!mirror_snapshot_lacks_space(m, &q) && !mirror_all_answered(m, &q, mirror_copies_in_view(m));
	return !o->has_begun;
}

static bool begun_snapshot_end(struct mirror *m)
{
	struct order *o = list_empty(&m->orders) ? NULL : list_first(&m->orders, struct order, link);
	if (!o || !o->has_begun)
		return true;
	mirror_order_pin(m, o);
	bool done = snapshot_end(m, o);
	mirror_order_unpin(m);
	return done;
}

/* What was done for the seals of the view before counts for this one if it names the same. */
void mirror_seals_follow_view(struct mirror *m, const struct view *before)
{
	const struct view *now = &m->view;
	const bool same = now->seal_count == before->seal_count &&
			  memcmp(now->seals, before->seals, sizeof(now->seals)) == 0;
	m->seals_done = now->seal_count == 0 || (m->seals_done && same);
}

void mirror_step_seal(struct mirror *m)
{
	mirror_gate_hold(m);
	if (!mirror_seal_may_wait(m) && !deferral_end(m))
		return;
	bool done = mirror_majority_store(m) && begun_snapshot_end(m);
	for (uint32_t i = 0; done && i < m->view.seal_count; i++)
		done = seal_one(m, &m->view.seals[i]);
	if (!done) {
		mirror_retry_later(m);
		return;
	}
	m->seals_done = true;
}

void mirror_agreement_end(struct mirror *m)
{
	m->agreed = false;
}

void mirror_layers_agreement_set(struct mirror *m, bool are_equal)
{
	m->layers_agreed = are_equal;
}

void mirror_size_set(struct mirror *m, uint64_t size_bytes)
{
	m->size_bytes = size_bytes;
}

bool mirror_copies_agree(struct mirror *m)
{
	struct replica_regions set;
	struct request q = {.kind = REQUEST_INTENTS, .regions = &set};
	bool sound = true;
	mirror_gate_hold(m);
	for (uint32_t i = 0; sound && i < m->view.replica_count; i++)
		sound = mirror_join_is_sound(m->copies[i]);
	mirror_unsettled_adopt(m);
	sound = sound && mirror_lists_gather(m);
	if (!m->lists.must_gather)
		mirror_intents_take_unsettled(m);
	set = mirror_regions_at_risk(m);
	sound = sound && begun_snapshot_end(m);
	m->layers_agreed = sound && (m->layers_agreed || mirror_layers_agree(m));
	m->agreed = m->layers_agreed && sizes_even(m) && mirror_lists_agree(m) &&
		    mirror_hold_ask(m, &q, mirror_copies_in_view(m)) && mirror_keep_view(m);
	if (!m->agreed)
		mirror_retry_later(m);
	return m->agreed;
}
