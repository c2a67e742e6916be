/*
 * mirror_change.c: the steps that change the view (V2, V3).
 *
 * A change is a copy of the view, edited, and swapped for the one that was read. When nobody knows whether that happened, the view is not
 * known: nothing is acknowledged, sealed or changed until it is (V2).
 */
#include "base/log.h"
#include "data/mirror/mirror_impl.h"

/* ---- reading and swapping ------------------------------------------------------------------------------------------------- */

void mirror_retry_later(struct mirror *m)
{
	if (m->has_new_stall)
		return; /* an overdue request waits for that replica's removal */
	mirror_pause(m, rt_now_ns(m->rt) + mirror_backoff_ns(m, m->retries++));
}

/* A copy is out of the view. A joining one that goes has failed to join, and waits longer each time (no loop without progress). */
static void copy_left(struct mirror *m, struct copy *c, enum view_role role_before)
{
	const bool is_planned = c->removal == REMOVAL_PLANNED;
	LOG_AT(is_planned ? LOG_LEVEL_INFO : LOG_LEVEL_WARN, "copy.out",
	       is_planned ? "replica taken offline for a planned stop of its node" : "replica marked failed",
	       F_UUID("volume", &m->options.volume_id), F_UUID("pool", &c->pool_id),
	       F_U64("epoch", m->view.epoch), F_ERR(c->last_err), F_STR("role", view_role_name(role_before)),
	       F_STR("cause", mirror_removal_name(c->removal)));
	if (c->rebuild.rejoins)
		c->left_join_id = (struct uuid){0};
	mirror_copy_left(c, role_before == VIEW_JOINING && !is_planned);
	c->removal = REMOVAL_SALVAGE;
	mirror_absence_begin(c);
}

/* Salvaged (V9) it may be the first member that answers, and was never in the view: nothing was asked of it, or known from it. */
static void member_became(struct mirror *m, struct copy *c, enum view_role before)
{
	unsigned shift = replica_region_shift(m->size_bytes);
	if (before == VIEW_ABSENT || !m->size_bytes) /* one that joined was given the volume's */
		mirror_size_set(m, u64_max(m->size_bytes, c->state.size_bytes));
	if (shift != replica_region_shift(m->size_bytes))
		mirror_intents_regions_anew(m);
	mirror_lease_member_opened(m);
	if (before != VIEW_ABSENT)
		return;
	mirror_layers_agreement_set(m, false);
	mirror_settle_lacking(m, c);
	mirror_lists_hear(c, true);
}

static void role_changed(struct mirror *m, struct copy *c, enum view_role before, enum view_role now)
{
	mirror_rescued_set(c, false);
	mirror_bookmark_role_changed(c, now);
	mirror_fill_role_changed(c, now);
	mirror_join_role_changed(c, now);
	mirror_space_role_changed(c, before, now);
	mirror_stall_role_changed(m);
	mirror_unsettled_role_changed(c, before, now);
	if (now == VIEW_ABSENT)
		copy_left(m, c, before);
	if (now == VIEW_JOINING) {
		mirror_copy_join_set(c, false, NULL);
		mirror_copy_lacks_nothing(c); /* of what it had */
	}
	if (now == VIEW_MEMBER) {
		member_became(m, c, before);
		mirror_anew_admitted(c);
		mirror_copy_admitted(c);
		mirror_stall_admitted(c);
		mirror_tell_admitted(c);
		mirror_departure_forget(c);
	}
}

static void roles_compare(struct mirror *m, struct view *before)
{
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		const struct view_replica *now = &m->view.replicas[i],
					  *old = view_find(before, &now->pool_id);
		if (old && old->role != now->role)
			role_changed(m, m->copies[i], old->role, now->role);
	}
	for (uint32_t i = 0; i < before->replica_count; i++) {
		const struct view_replica *old = &before->replicas[i],
					  *now = view_find(&m->view, &old->pool_id);
		m->departures += old->role == VIEW_MEMBER && (!now || now->role != VIEW_MEMBER);
	}
}

/* Who is left is all there is: what it refuses is for the client to hear. */
static void last_one_forgiven(struct mirror *m)
{
	uint32_t members = mirror_copies_members(m);
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if (members == 1u << i)
			mirror_copy_forgive(m->copies[i]);
}

/* It is, or has just become, ours. */
static void view_follow(struct mirror *m, struct view *before)
{
	mirror_seals_follow_view(m, before);
	if (m->view.epoch != before->epoch)
		mirror_agreement_end(m);
	mirror_copies_follow_view(m);
	const bool is_salvage = m->salvage_epoch == m->view.epoch;
	if (is_salvage) {
		m->salvages++;
		m->salvage_epoch = 0;
	}
	mirror_progress_follow_view(m, is_salvage);
	if (m->claimed)
		roles_compare(m, before);
	if (m->claimed && m->view.epoch != before->epoch)
		mirror_majority_set_is_known(m);
	mirror_minimum_follow(m);
	m->claimed = true;
	m->retries = 0;
	mirror_store_answered(m);
	last_one_forgiven(m);
}

/* What is there now, for certain. Of another engine's nothing is kept once this one had its own: its copies are not those in there. */
void mirror_view_install(struct mirror *m, const struct view *v, uint64_t revision)
{
	bool is_ours = uuid_equal(&v->engine_id, &m->options.engine_id);
	if (m->claimed && v->epoch < m->view.epoch) {
		/* V14: epochs only grow, so the store went back in time. The next step puts this engine's view back. */
		LOG_WARN("view.restored",
			 "the metastore has an older replica set than the primary; rewriting it",
			 F_UUID("volume", &m->options.volume_id), F_U64("epoch", m->view.epoch),
			 F_U64("stored_epoch", v->epoch));
		m->swap_view = m->view;
		m->swap_revision = revision;
		m->swap_in_doubt = true;
		m->view_is_known = false;
		return;
	}
	if (m->claimed && !is_ours) {
		mirror_fenced(m, "the metastore");
		return;
	}
	struct view *before = mem_zalloc(sizeof(*before));
	*before = m->view;
	m->view = *v;
	m->revision = revision;
	m->view_is_known = true;
	m->swap_in_doubt = false;
	if (is_ours)
		view_follow(m, before);
	else
		view_reserved_restore(&m->view);
	free(before);
	mirror_kick(m);
}

static int view_read(struct mirror *m)
{
	uint64_t revision;
	struct view *v = mem_zalloc(sizeof(*v));
	int err = m->options.views->get(m->options.views, &m->options.volume_id, v, &revision);
	if (!err)
		mirror_view_install(m, v, revision);
	free(v);
	return err;
}

/* The changes of a view that are legal. */
static void change_assert(struct mirror *m, const struct view *next)
{
	assert(view_check(next) == 0);
	assert(uuid_equal(&next->engine_id, &m->options.engine_id));				  /* V3 */
	assert(next->epoch == m->view.epoch + 1 || (next->epoch == m->view.epoch && m->claimed)); /* V3 */
	bool is_salvage = m->salvage_epoch == next->epoch;
	bool is_same = next->replica_count == m->view.replica_count;
	for (uint32_t i = 0; i < next->replica_count; i++) {
		const struct view_replica *now = &next->replicas[i],
					  *old = view_find(&m->view, &now->pool_id);
		enum view_role before = old ? old->role : VIEW_ABSENT;
		is_same &= old && before == now->role;
		if (is_salvage)
			continue;
		assert(now->role != VIEW_MEMBER ||
		       before != VIEW_ABSENT); /* V8, V9: only by joining, or a salvage */
		assert(now->role != VIEW_JOINING || before != VIEW_MEMBER); /* V8 */
		const bool forgoes_seal =
			before == VIEW_JOINING && mirror_seal_deferred_for(m) && !next->seal_count;
		if (view_role_is_in(now->role) != view_role_is_in(before) && !view_is_reverting(next) &&
		    !forgoes_seal)
			assert(next->seal_count ==
			       m->view.seal_count + 1); /* V2, V8: the heads are sealed first */
	}
	assert(is_same || (next->epoch > m->view.epoch && m->claimed)); /* V2, V3 */
	assert(is_same || (!m->serves && m->inside == 0)); /* V2: nothing is acknowledged meanwhile */
}

/* V22: can the engine go on with its view, whether or not the store has `next`? It can if that only tidies, adds a replica or starts a rebuild:
 * a successor would do the same. */
static bool is_optional(const struct view *view, struct view *next)
{
	for (const struct view_replica *old = view->replicas; old < view->replicas + view->replica_count;
	     old++) {
		const struct view_replica *now = view_find(next, &old->pool_id);
		if (!now || old->is_reserved || (now->role != old->role && now->role != VIEW_JOINING))
			return false;
	}
	return next->has_majority_rule == view->has_majority_rule && !view_is_reverting(view) &&
	       !view_is_reverting(next);
}

/* 0: it is the view now. Else it is not, or (view_is_known false) nobody knows. */
static int view_swap(struct mirror *m, const struct view *next)
{
	uint64_t revision = 0;
	change_assert(m, next);
	mirror_store_asked(m);
	if (mirror_majority_applies(m)) {
		/* A swap that would have to be waited for is sent only to a store that has just answered. */
		m->swap_view = *next;
		const bool is_swap = is_optional(&m->view, &m->swap_view) && !m->salvage_epoch;
		int err = mirror_majority_call(m, is_swap, &m->swap_view, &revision);
		if (!err && is_swap)
			mirror_view_install(m, next, revision);
		if (err || is_swap)
			return err;
	}
	while (m->is_swapping_floor)
		mirror_pause(m, UINT64_MAX); /* it would make this swap fail */
	m->swap_view = *next;
	m->swap_revision = m->revision;
	m->view_is_known = false;
	m->swap_in_doubt = true;
	int err = m->options.views->swap(m->options.views, &m->swap_view, m->swap_revision, &revision);
	if (!err) {
		mirror_view_install(m, &m->swap_view, revision);
	} else if (err == OXE_NOTREADY || err == OXE_DIFFERS) {
		m->view_is_known = err == OXE_NOTREADY;
		m->swap_in_doubt = false;
	}
	if (err == OXE_NOTREADY)
		mirror_retry_later(m);
	return err;
}

/* The same swap again: either it was done, or it is now, or something else is there. */
static int swap_again(struct mirror *m)
{
	uint64_t revision = 0;
	uint32_t leaving = 0;
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		const struct view_replica *next = view_find(&m->swap_view, &m->view.replicas[i].pool_id);
		leaving |= (uint32_t)(!next || next->role != VIEW_MEMBER) << i;
	}
	if (!mirror_witnesses_allow(m, leaving))
		return OXE_NOTREADY;
	int err = m->options.views->swap(m->options.views, &m->swap_view, m->swap_revision, &revision);
	if (!err)
		mirror_view_install(m, &m->swap_view, revision);
	else if (err == OXE_DIFFERS)
		err = view_read(m);
	return err;
}

void mirror_stored_epoch_seen(struct mirror *m, uint64_t epoch)
{
	RT_CLAIM(m->rt);
	/* An engine usually hears of a later view from its replicas. They may all be unreachable, or no part of that view. */
	const bool is_overtaken = epoch > m->view.epoch && m->step.todo == MIRROR_WAIT && !m->serves;
	if (!m->claimed || (epoch >= m->view.epoch && !is_overtaken))
		return;
	m->view_is_known = false;
	mirror_kick(m);
}

void mirror_step_ask(struct mirror *m)
{
	mirror_store_asked(m);
	if (m->majority.is_recording || (mirror_majority_applies(m) && !m->swap_in_doubt)) {
		mirror_majority_ask(m);
		return;
	}
	int err = m->swap_in_doubt ? swap_again(m) : view_read(m);
	if (err)
		mirror_retry_later(m);
}

/* This swap changes nothing that anybody waits for, so it is made beside the life fiber, and an unknown outcome holds nobody up. Should it be
 * done later, the life's next swap finds another revision, reads the view, and tries again. */
void mirror_floor_swap(struct mirror *m)
{
	uint64_t revision = m->revision, new_revision = 0;
	struct view *next = mem_alloc(sizeof(*next));
	*next = m->view;
	next->progress.floor = m->progress.floor;
	mirror_bookmarks_record(m, next);
	m->is_swapping_floor = true;
	int err = m->options.views->swap(m->options.views, next, revision, &new_revision);
	m->is_swapping_floor = false;
	bool is_current = m->view_is_known && m->revision == revision;
	if (is_current && !err) {
		m->revision = new_revision;
		m->view.progress.floor = next->progress.floor;
		for (uint32_t i = 0; i < m->view.replica_count; i++)
			if (m->view.replicas[i].role == VIEW_JOINING)
				m->view.replicas[i].bookmark = next->replicas[i].bookmark;
	} else if (is_current && err == OXE_DIFFERS) {
		m->view_is_known = false;
	}
	mirror_kick(m);
	free(next);
}

void mirror_swap_put_off(struct mirror *m)
{
	m->salvage_epoch = 0;
}

void mirror_view_insist(struct mirror *m)
{
	m->view_is_known = true;
}

/* ---- changes ------------------------------------------------------------------------------------------------------------------ */

struct view *mirror_change_begin(struct mirror *m, bool new_epoch)
{
	struct view *next = mem_zalloc(sizeof(*next));
	*next = m->view;
	next->epoch += new_epoch;
	/* Once claimed, the view changes only after every member was heard (mirror_plan.h), or by a salvage. */
	if (m->claimed)
		next->progress = (struct view_progress){.floor = m->progress.floor};
	if (m->claimed)
		mirror_bookmarks_record(m, next);
	m->salvage_epoch = 0;
	return next;
}

struct view *mirror_change_begin_salvage(struct mirror *m)
{
	struct view *next = mirror_change_begin(m, true);
	m->salvage_epoch = next->epoch;
	return next;
}

int mirror_change_end(struct mirror *m, struct view *next, const char *event, const char *what)
{
	if (view_count(next, VIEW_MEMBER) >= m->options.policy.min_in_sync) /* V23 */
		for (uint32_t i = 0; i < next->replica_count; i++)
			next->replicas[i].is_reserved = false;
	int err = view_swap(m, next);
	LOG_INFO(event, what, F_UUID("volume", &m->options.volume_id),
		 F_UUID("engine", &m->options.engine_id), F_U64("epoch", next->epoch),
		 F_U64("members", view_count(next, VIEW_MEMBER)),
		 F_U64("joining", view_count(next, VIEW_JOINING)), F_ERR(err));
	free(next);
	return err;
}

void mirror_step_claim(struct mirror *m)
{
	const struct mirror_options *o = &m->options;
	if (o->may_claim && (!o->may_claim(o->ctx, &o->volume_id, m->revision) || mirror_over(m))) {
		m->view_is_known = false;
		mirror_retry_later(m);
		return;
	}
	struct view *next = mirror_change_begin(m, true);
	next->engine_id = m->options.engine_id;
	next->progress.members_epoch = u64_or(m->view.progress.members_epoch, m->view.epoch);
	if (m->view.epoch == 1) /* a new volume needs no second swap for it */
		next->has_majority_rule = o->policy.has_majority_rule;
	(void)mirror_change_end(m, next, "engine.claimed",
				"this node is taking over as the volume's primary");
}

static struct uuid seal_add(struct view *next, struct uuid id)
{
	assert(next->seal_count < VIEW_SEALS_MAX); /* mirror_plan.h */
	next->seals[next->seal_count++] = id;
	return id;
}

/* It is as the seal says, but for what was being written. Of one that was joining nothing new is known: its old chain is as before,
 * unless the new head may have been put upon it. */
static void entry_put_out(struct mirror *m, const struct mirror_facts *facts, struct view *next,
			  uint32_t index, const struct uuid *seal_id)
{
	struct view_replica *e = &next->replicas[index];
	struct copy *c = m->copies[index];
	bool was_member = e->role == VIEW_MEMBER;
	assert(view_role_is_in(e->role));
	const bool was_dropped = mirror_majority_inherited(m) >> index & 1;
	const struct replica_verdict *verdict = &facts->copies[index].verdict;
	c->removal = mirror_plan_removal(facts, index);
	assert(c->failed || c->session == MIRROR_STALE || was_dropped || verdict->is_planned ||
	       verdict->kind == VERDICT_DEAD || facts->now_ns >= verdict->until_ns); /* V12 */
	if (was_member && !c->was_opened) {
		mirror_lease_unfenced(c);
		next->must_wait = true;
	}
	e->role = VIEW_ABSENT;
	c->left_join_id = e->join_id;
	memset(&e->join_id, 0, sizeof(e->join_id));
	bool is_anew = !uuid_is_nil(&c->suspect_id) || c->failed == OXE_CORRUPT || c->failed == OXE_DIFFERS ||
		       c->session == MIRROR_STALE || was_dropped;
	if (view_is_reverting(next) || is_anew) {
		/* It may have gone back, or not; or it is to be filled from further below, or whole: nothing is known of its head. */
		view_replica_unknown(e);
	} else if (was_member) {
		e->seal_id = *seal_id;
		e->missed_shift = replica_region_shift(m->size_bytes);
		e->missed = mirror_regions_at_risk(m);
		/* V19: a new engine has yet to take over the intents of its predecessor. */
		for (uint32_t i = 0; i < m->view.replica_count; i++) {
			const struct copy *other = m->copies[i];
			if (m->view.replicas[i].role == VIEW_MEMBER && !other->is_adopted &&
			    replica_region_shift(other->state.size_bytes) == e->missed_shift)
				regions_or(&e->missed, &other->state.intents);
		}
		mirror_departure_note(c, seal_id);
	} else if (c->was_grafted) {
		view_replica_unknown(e);
	}
}

/* V11: until now those that go had what was not flushed, too. Afterwards nobody asks them any more. */
static bool flush_those_left(struct mirror *m, uint32_t copies)
{
	struct request flush = {.kind = REQUEST_FLUSH};
	uint32_t left = mirror_copies_members(m) & mirror_copies_open(m) & ~copies;
	return mirror_hold_ask(m, &flush, left) && mirror_progress_note_whole(m, left);
}

/* The requests inside took their time to end, and the one that was to stay may have been lost meanwhile. */
static bool are_still_to_go(const struct mirror *m, uint32_t copies, struct mirror_facts *facts)
{
	mirror_facts_gather(m, facts);
	struct mirror_step step = mirror_plan(facts);
	return step.todo == MIRROR_PUT_OUT && step.copies == copies;
}

/* Does only a replica leave whose seal is deferred, and that has not made that layer? Then nothing refers to the seal (mirror_seal.c). */
static bool ends_deferring_rebuild(const struct mirror *m, uint32_t copies)
{
	const struct copy *c = mirror_seal_deferred_for(m);
	return c && copies == mirror_copy_bit(c) && (c->failed || c->session != MIRROR_OPEN) &&
	       !c->rebuild.has_sealed_head && !c->was_grafted && mirror_seal_may_wait(m);
}

void mirror_step_put_out(struct mirror *m, uint32_t copies)
{
	struct mirror_facts facts;
	if (!mirror_announced_prepare(m, copies))
		return;
	mirror_gate_hold(m);
	if (!are_still_to_go(m, copies, &facts))
		return;
	/* V22: a majority that stores the smaller set is witness enough that no later engine has served. */
	const bool drops = mirror_plan_may_drop(&facts, copies);
	const uint32_t to_ask = drops ? 0 : copies;
	/* V14: before those left are given this engine's keepsake, and again in case their flush took long. */
	if (!mirror_witnesses_allow(m, to_ask) || !flush_those_left(m, copies) ||
	    !mirror_witnesses_allow(m, to_ask)) {
		mirror_retry_later(m);
		return;
	}
	if (!are_still_to_go(m, copies, &facts) || drops != mirror_plan_may_drop(&facts, copies))
		return; /* V14: one that answered meanwhile may have shown that those left are stale */
	uint32_t members = mirror_copies_members(m), with_all = mirror_members_with_all(m);
	assert(members & mirror_copies_open(m) & ~copies); /* V9, V12: a member that answers is left, */
	assert(!with_all || (with_all & ~copies));	   /* V3: and one with every write, if there is any */
	/* One that misses a revert is not in sync, so it cannot be reserved. */
	const uint32_t needed = view_is_reverting(&m->view) ? 0 : mirror_plan_needed(&facts, copies);
	/* V3, V23: if those with every write were lost next, one that may lack some would count as whole, and as the reserved replica's equal. */
	const uint32_t lacking = members & mirror_copies_open(m) & ~copies & ~with_all;
	for (uint32_t i = 0; needed && i < m->view.replica_count; i++)
		if ((lacking >> i & 1) && !m->copies[i]->failed &&
		    mirror_copy_fail(
			    m->copies[i], OXE_DIFFERS,
			    "the replica's machine was down, and another fell silent before the resync"))
			return; /* the plan removes it as well */
	struct view *next = mirror_change_begin(m, !drops);
	struct uuid seal_id = {0};
	if (!drops && ends_deferring_rebuild(m, copies))
		next->seals[--next->seal_count] = seal_id;
	else
		seal_id = seal_add(next, mirror_departure_id(m));
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		if (copies >> i & 1)
			entry_put_out(m, &facts, next, i, &seal_id);
		next->replicas[i].is_reserved |= needed >> i & 1;
	}
	if (drops)
		mirror_majority_drop(m, next, copies);
	else
		(void)mirror_change_end(
			m, next, "view.removed",
			needed ? "rebuilding without unreachable replicas; they stay in the in-sync set "
				 "while the minimum needs them"
			       : "removing failed, unreachable or stopping replicas from the in-sync set");
}

/* Under a new epoch, so that the replicas keep it too. */
static void policy_record(struct mirror *m)
{
	mirror_gate_hold(m);
	struct view *next = mirror_change_begin(m, true);
	next->has_majority_rule = m->options.policy.has_majority_rule;
	(void)mirror_change_end(m, next, "view.rule",
				next->has_majority_rule
					? "a majority of the in-sync replicas can go on without the metastore"
					: "removing a replica from the in-sync set needs the metastore");
}

void mirror_step_tidy(struct mirror *m)
{
	assert(!mirror_seal_deferred_for(m)); /* V8: a successor must find that seal */
	if (!m->view.seal_count && !m->view.must_wait && !m->view.progress.restored_epoch) {
		policy_record(m);
		return;
	}
	struct view *next = mirror_change_begin(m, false);
	next->seal_count = 0;
	memset(next->seals, 0, sizeof(next->seals));
	next->must_wait = false;
	(void)mirror_change_end(m, next, "view.settled",
				"all active replicas have sealed their current layer");
}

/* V8. What it missed, and what it wrote when it was last written to, are where its old head may differ from the seal. */
static void entry_join(struct view_replica *e, const struct copy *c, const struct uuid *join_id)
{
	const struct bookmark bookmark = e->bookmark; /* the replica's own goes back in time with it */
	if (replica_region_shift(c->state.size_bytes) != e->missed_shift || mirror_copy_went_back(c))
		view_replica_unknown(e);
	e->bookmark = bookmark;
	if (!uuid_is_nil(&e->seal_id))
		regions_or(&e->missed, &c->state.intents);
	e->role = VIEW_JOINING;
	e->join_id = *join_id;
}

/* A join and a departure leave two layers, and none is merged until every rebuild has ended. The last few are for when writes wait. */
#define JOINS_MEANWHILE_USUAL 24u
#define JOINS_MEANWHILE_MAX   40u
static_assert(2 * JOINS_MEANWHILE_MAX < REPLICA_LAYERS_MAX - MIRROR_SNAPSHOTS_MAX,
	      "the layers fit in a chain");

bool mirror_has_layers_to_join(const struct mirror *m)
{
	return !view_count(&m->view, VIEW_JOINING) ||
	       m->joins_meanwhile < (m->minimum.is_unmet ? JOINS_MEANWHILE_MAX : JOINS_MEANWHILE_USUAL);
}

void mirror_step_join(struct mirror *m, uint32_t copies)
{
	uint32_t i = (uint32_t)__builtin_ctz(copies);
	mirror_gate_hold(m);
	if (m->unfinished || m->copies[i]->session != MIRROR_OPEN || m->copies[i]->is_ahead ||
	    mirror_stall_defer_join(m))
		return;
	m->joins_meanwhile = view_count(&m->view, VIEW_JOINING) ? m->joins_meanwhile + 1 : 0;
	if (m->joins_meanwhile == JOINS_MEANWHILE_USUAL)
		LOG_WARN("copy.joins_limited",
			 "a replica keeps leaving during the rebuild of another; if it leaves again, it "
			 "waits for the end of that",
			 F_UUID("volume", &m->options.volume_id), F_UUID("pool", &m->copies[i]->pool_id));
	struct view *next = mirror_change_begin(m, true);
	struct uuid join_id = seal_add(next, rt_random_uuid(m->rt));
	entry_join(&next->replicas[i], m->copies[i], &join_id);
	(void)mirror_change_end(m, next, "view.joining",
				"rebuild started: the replica now receives all writes");
}

void mirror_step_admit(struct mirror *m, uint32_t copies)
{
	uint32_t i = (uint32_t)__builtin_ctz(copies);
	struct copy *c = m->copies[i];
	mirror_gate_hold(m);
	if (m->unfinished || c->session != MIRROR_OPEN || !regions_empty(&m->unsettled) ||
	    mirror_copy_may_lack(c))
		return;
	assert(m->view.replicas[i].role == VIEW_JOINING && c->has_chain); /* V8 */
	if (c->mark < m->progress.floor) { /* as a member it would be taken for stale (V14) */
		mirror_copy_fail(c, OXE_NOSPC, "cannot store the replica's progress mark");
		return;
	}
	uint64_t session = c->session_number;
	const bool forgoes_seal = mirror_seal_deferred_for(m) == c;
	if (forgoes_seal && (!mirror_seal_forgo(m) || session != c->session_number))
		return;
	/* V6: its list goes with the graft, so no other replica may lose an entry from now on. */
	if (m->lists.is_on &&
	    (!mirror_hold_ask(m, &(struct request){.kind = REQUEST_FLUSH}, mirror_copies_in_view(m)) ||
	     m->lists.must_gather || session != c->session_number))
		return;
	if (m->lists.is_on)
		mirror_agreement_end(m);
	if (!mirror_join_end(c))
		return;
	/* No member has this layer, and the next rebuild would have to compare the whole volume. After an error the janitor merges it. */
	if (forgoes_seal &&
	    !mirror_copy_answered(c, session, replica_run(c->replica, call_layer_delete(&m->view.seals[0]))))
		return;
	struct view *next = mirror_change_begin(m, true);
	struct view_replica *e = &next->replicas[i];
	*e = (struct view_replica){.pool_id = e->pool_id, .role = VIEW_MEMBER};
	if (forgoes_seal)
		next->seals[--next->seal_count] = (struct uuid){0};
	(void)mirror_change_end(m, next, "view.admitted", "rebuild finished: the replica is in sync");
}
