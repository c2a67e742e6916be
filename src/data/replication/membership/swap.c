/* swap.c: the set is read from the metastore, and changed there (V2, V3). */
#include "data/replication/membership/private.h"

/* ---- before replicas leave ---- */

/* A fail-over and a restore that this misses must both come after it. */
bool metastore_confirms(struct mirror *m)
{
	struct view_store *store = m->options.views;
	struct view *stored = mem_alloc(sizeof(*stored));
	const bool is_in_doubt = m->set->stage == SET_IN_DOUBT;
	uint64_t revision;
	set_metastore_wait(m, true);
	const int err = majority_applies(m) && !is_in_doubt
				? majority_call(m, false, stored, &revision)
				: store->get(store, &m->options.volume_id, stored, &revision);
	if (!err && !is_in_doubt)
		set_metastore_wait(m, false);
	if (!err && stored->epoch >= m->set->view.epoch &&
	    !uuid_equal(&stored->engine_id, &m->options.engine_id))
		gate_fence(m, "the metastore");
	free(stored);
	return !err && !mirror_over(m);
}

bool witnesses_allow(struct mirror *m, uint32_t leaving)
{
	const struct witnesses w = witnesses_choose(m, leaving);
	return (!w.to_ask || set_is_recording(m) || metastore_confirms(m)) && witnesses_ask(m, w);
}

/* ---- reading ---- */

static int view_read(struct mirror *m)
{
	struct view *view = mem_zalloc(sizeof(*view));
	uint64_t revision;
	const int err = m->options.views->get(m->options.views, &m->options.volume_id, view, &revision);
	if (!err)
		view_install(m, view, revision);
	free(view);
	return err;
}

static int swap_send(struct mirror *m)
{
	struct membership *all = m->membership;
	uint64_t revision = 0;
	const int err = m->options.views->swap(m->options.views, &all->sent, all->sent_revision, &revision);
	if (!err)
		view_install(m, &all->sent, revision);
	return err;
}

/* Either it was made, or it is now, or something else is there. */
static int swap_repeat(struct mirror *m)
{
	uint32_t leaving = 0;
	for_each_replica (r, m, m->set->all) {
		const struct view_replica *next = view_find(&m->membership->sent, &r->pool_id);
		leaving |= next && next->role == VIEW_MEMBER ? 0 : r->bit;
	}
	const int err = witnesses_allow(m, leaving) ? swap_send(m) : OXE_NOTREADY;
	return err == OXE_DIFFERS ? view_read(m) : err;
}

void step_ask(struct mirror *m)
{
	const bool is_in_doubt = m->set->stage == SET_IN_DOUBT;
	set_metastore_wait(m, true);
	if (set_is_recording(m) || (majority_applies(m) && !is_in_doubt))
		majority_ask(m);
	else if (is_in_doubt ? swap_repeat(m) : view_read(m))
		step_back_off(m);
}

void mirror_stored_epoch_seen(struct mirror *m, uint64_t epoch)
{
	RT_CLAIM(m->rt);
	/* An engine usually hears of a later set from its replicas. They may all be unreachable, or no part of that set. */
	const bool is_overtaken =
		epoch > m->set->view.epoch && m->step->todo == MIRROR_WAIT && !m->gate->is_open;
	if (!m->set->is_claimed || (epoch >= m->set->view.epoch && !is_overtaken))
		return;
	if (m->set->stage == SET_KNOWN)
		set_move(m, SET_UNREAD);
	mirror_kick(m);
}

/* ---- changing ---- */

/* The changes that are legal. */
static void swap_check(const struct mirror *m, const struct view *next)
{
	struct view *view = (struct view *)&m->set->view;
	bool is_same = next->replica_count == view->replica_count;
	assert(view_check(next) == 0 && uuid_equal(&next->engine_id, &m->options.engine_id));	      /* V3 */
	assert(next->epoch == view->epoch + 1 || (next->epoch == view->epoch && m->set->is_claimed)); /* V3 */
	for (const struct view_replica *now = next->replicas; now < next->replicas + next->replica_count;
	     now++) {
		const struct view_replica *old = view_find(view, &now->pool_id);
		const enum view_role before = old ? old->role : VIEW_ABSENT;
		is_same &= old && before == now->role;
		if (m->membership->salvage_epoch == next->epoch)
			continue;
		const bool drops_seal = before == VIEW_JOINING && rebuild_deferring(m) && !next->seal_count;
		assert(now->role != VIEW_MEMBER || before != VIEW_ABSENT);  /* V8, V9 */
		assert(now->role != VIEW_JOINING || before != VIEW_MEMBER); /* V8 */
		assert(view_role_is_in(now->role) == view_role_is_in(before) || view_is_reverting(next) ||
		       drops_seal || next->seal_count == view->seal_count + 1); /* V2, V8 */
	}
	assert(is_same || (next->epoch > view->epoch && m->set->is_claimed && gate_is_held(m))); /* V2, V3 */
}

/* V22: can the engine go on with its set, whether or not the metastore has `next`? It can if that only tidies, adds a replica or
 * starts a rebuild, because a successor would do the same. */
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

static int swap_make(struct mirror *m, struct view *next)
{
	struct membership *all = m->membership;
	set_metastore_wait(m, true);
	if (majority_applies(
		    m)) { /* a swap that would have to be waited for is sent only to a metastore that has just answered */
		const bool is_swap = is_optional(&m->set->view, next) && !all->salvage_epoch;
		uint64_t revision = 0;
		all->sent = *next;
		const int err = majority_call(m, is_swap, &all->sent, &revision);
		if (!err && is_swap)
			view_install(m, next, revision);
		if (err || is_swap)
			return err;
	}
	while (m->set->is_storing_floor)
		mirror_pause(m, UINT64_MAX);
	all->sent = *next;
	all->sent_revision = m->set->revision;
	set_move(m, SET_IN_DOUBT);
	const int err = swap_send(m);
	if (err == OXE_NOTREADY || err == OXE_DIFFERS)
		set_move(m, err == OXE_NOTREADY ? SET_KNOWN : SET_UNREAD);
	if (err == OXE_NOTREADY)
		step_back_off(m);
	return err;
}

struct view *swap_begin(struct mirror *m, bool has_new_epoch)
{
	struct view *next = memcpy(mem_alloc(sizeof(*next)), &m->set->view, sizeof(*next));
	next->epoch += has_new_epoch;
	if (m->set->is_claimed) { /* from then on the set changes only after every in-sync replica was heard, or by a salvage */
		next->progress = (struct view_progress){0};
		marks_view_update(m, next);
	}
	m->membership->salvage_epoch = 0;
	for (uint32_t i = 0; i < VIEW_REPLICAS_MAX; i++)
		m->membership->removals[i] = REMOVAL_SALVAGE;
	return next;
}

int swap_end(struct mirror *m, struct view *next, const char *event, const char *what)
{
	const uint32_t in_sync = view_count(next, VIEW_MEMBER);
	for (uint32_t i = 0; in_sync >= m->set->policy.min_in_sync && i < next->replica_count; i++)
		next->replicas[i].is_reserved = false; /* V23 */
	swap_check(m, next);
	const int err = swap_make(m, next);
	LOG_INFO(event, what, F_VOLUME(m), F_UUID("engine", &m->options.engine_id),
		 F_U64("epoch", next->epoch), F_U64("members", in_sync),
		 F_U64("joining", view_count(next, VIEW_JOINING)), F_ERR(err));
	free(next);
	return err;
}
