/*
 * mirror_majority.c: the majority rule (V22). tests/model/majority.pml is its model.
 *
 * An engine that has served may *drop* replicas without the store of views, as long as a majority of the recorded members stay:
 *
 *     1. The replicas are absent in m->view, for good. The epoch stays, because only the store hands out epochs.
 *     2. Every replica that stays stores a *note*: its keepsake has the recorded view, and who was dropped from it. Then requests go on.
 *     3. A fiber records m->view under a new epoch, as soon as it can. Until then nothing else is asked of the store.
 *
 * A new engine does nothing while the members that it has not heard are a majority. So it has read a note of every drop that led to an
 * acknowledgement, and has fenced a replica that any further one would need. It removes those replicas through the store before it serves, and until
 * then repeats the notes in what it writes. The notes of the latest epoch are therefore complete.
 */
#include "base/log.h"
#include "data/mirror/mirror_impl.h"

#define PATIENCE_DOUBLINGS 5u

/* ---- taking over ---- */

uint32_t mirror_majority_inherited(const struct mirror *m)
{
	uint32_t dropped = 0;
	uint64_t latest = 0;
	if (m->majority.knows_set)
		return 0;
	const uint32_t members = mirror_copies_members(m), in_view = mirror_copies_in_view(m);
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		latest = u64_max(latest, m->copies[i]->note.epoch);
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		const struct copy *c = m->copies[i];
		if ((members >> i & 1) && (c->note.epoch == latest || !c->note.is_read))
			dropped |= c->note.dropped;
	}
	return dropped & in_view;
}

/* A member that is empty, or went back in time, has forgotten its notes. */
uint32_t mirror_majority_unheard(const struct mirror *m)
{
	if (m->majority.knows_set || !m->view.has_majority_rule)
		return 0;
	const uint32_t members = mirror_copies_members(m), dropped = mirror_majority_inherited(m);
	uint32_t unheard = members;
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if (m->copies[i]->note.is_read &&
		    (m->copies[i]->session != MIRROR_STALE || (dropped >> i & 1)))
			unheard &= ~(1u << i);
	/* Neither of two members can have been dropped. */
	return copies_size(members) > 2 && copies_are_majority(unheard, members) ? unheard : 0;
}

void mirror_majority_hear(struct copy *c, const struct view *kept)
{
	struct mirror *m = c->m;
	if (m->majority.knows_set || mirror_copy_entry(c)->role != VIEW_MEMBER)
		return;
	if (mirror_majority_unheard(m)) /* V5: until now an earlier engine could renew its lease */
		mirror_lease_wait_anew(m);
	if (!kept) { /* it may be the only one to know of a rebuilding replica's drop */
		if (m->view.has_majority_rule && !c->note.is_read)
			c->note.dropped = mirror_copies_in_view(m) & ~mirror_copies_members(m);
		return;
	}
	if (kept->epoch < c->note.epoch)
		return;
	if (kept->epoch > c->note.epoch)
		c->note.dropped = 0;
	c->note.is_read = true;
	c->note.epoch = kept->epoch;
	for (uint32_t i = 0; i < kept->replica_count; i++) {
		const struct view_replica *e = view_find(&m->view, &kept->replicas[i].pool_id);
		if (e && (kept->dropped >> i & 1))
			c->note.dropped |= 1u << (e - m->view.replicas);
	}
}

void mirror_majority_stored(struct copy *c, uint32_t dropped)
{
	c->note.stored = dropped;
}

void mirror_majority_set_is_known(struct mirror *m)
{
	m->majority.knows_set = true;
}

uint32_t mirror_majority_voters(const struct mirror *m)
{
	if (!m->view.has_majority_rule || !m->has_served || m->minimum.has_reserved ||
	    view_is_reverting(&m->view) || m->view.progress.restored_epoch)
		return 0;
	return mirror_copies_members(m) | m->majority.dropped_members;
}

/* ---- recording in the background ---- */

/* Reads first: the store may have a swap whose answer was lost, or have gone back in time (V14). Writing even the same view ends every doubt. */
static int record_once(struct mirror *m, struct view *view)
{
	struct mirror_majority *j = &m->majority;
	struct view_store *store = m->options.views;
	uint64_t revision;
	int err = store->get(store, &m->options.volume_id, view, &revision);
	if (err)
		return err;
	const uint64_t stored_epoch = view->epoch;
	if (stored_epoch < m->view.epoch)
		LOG_WARN("view.restored",
			 "the metastore has an older replica set than the primary; rewriting it",
			 F_UUID("volume", &m->options.volume_id), F_U64("epoch", m->view.epoch),
			 F_U64("stored_epoch", stored_epoch));
	else if (!uuid_equal(&view->engine_id, &m->options.engine_id))
		mirror_fenced(m, "the metastore");
	if (mirror_over(m) || !mirror_witnesses_allow(m, j->dropped_members))
		return OXE_NOTREADY;
	*view = m->view;
	if (j->dropped || stored_epoch > view->epoch) {
		view->epoch = u64_max(stored_epoch, view->epoch) + 1;
		view->progress = (struct view_progress){.floor = m->progress.floor};
	}
	j->recorded_dropped = j->dropped;
	return store->swap(store, view, revision, &j->recorded_revision);
}

static void record_fiber(void *arg)
{
	struct mirror *m = arg;
	struct view *view = mem_alloc(sizeof(*view));
	for (uint32_t tries = 0; !mirror_over(m) && record_once(m, view) != 0; tries++)
		mirror_rest(m, rt_now_ns(m->rt) + mirror_backoff_ns(m, tries));
	if (mirror_over(m))
		free(view);
	else
		m->majority.recorded = view;
	mirror_kick(m);
	group_done(&m->fibers);
}

static void record_begin(struct mirror *m)
{
	assert(m->has_served && !m->swap_in_doubt);
	if (m->majority.is_recording)
		return;
	m->majority.is_recording = true;
	m->majority.recording_since_ns = rt_now_ns(m->rt);
	mirror_swap_put_off(m);
	group_add(&m->fibers, 1);
	fiber_spawn(m->rt, "mirror-majority", record_fiber, m);
}

void mirror_majority_ask(struct mirror *m)
{
	struct mirror_majority *j = &m->majority;
	if (!m->view_is_known) { /* the store has something else, and the fiber finds out what */
		mirror_view_insist(m);
		record_begin(m);
		return;
	}
	if (!j->recorded) {
		mirror_pause(m, rt_now_ns(m->rt) + m->times.grace_ns / 4);
		return;
	}
	const bool is_current = j->recorded_dropped == j->dropped;
	if (is_current && j->recorded->epoch != m->view.epoch)
		mirror_gate_hold(m);
	struct view *view = j->recorded;
	j->recorded = NULL;
	j->is_recording = false;
	if (is_current && j->dropped)
		LOG_INFO("view.recorded", "the metastore has the smaller in-sync set",
			 F_UUID("volume", &m->options.volume_id), F_U64("epoch", view->epoch));
	if (is_current) {
		j->dropped = j->dropped_members = 0;
		mirror_view_install(m, view, j->recorded_revision);
	} else {
		record_begin(m);
	}
	free(view);
}

/* ---- dropping ---- */

void mirror_majority_drop(struct mirror *m, struct view *next, uint32_t leaving)
{
	struct mirror_majority *j = &m->majority;
	const uint32_t members = mirror_copies_members(m);
	assert(m->view.has_majority_rule && j->knows_set && next->epoch == m->view.epoch);
	assert(copies_are_majority(members & ~leaving, members | j->dropped_members)); /* V22 */
	assert(!m->serves && m->inside == 0 && m->kept[KEEPSAKE_NOTE].version);
	j->dropped |= leaving;
	j->dropped_members |= leaving & members;
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		m->copies[i]->note.stored = 0;
	record_begin(m);
	mirror_view_install(m, next, m->revision);
	mirror_agreement_end(m);
	assert(!m->seals_done); /* so mirror_majority_store comes before the gate opens */
	LOG_INFO("view.removed", "removing failed or unreachable replicas from the in-sync set, by majority",
		 F_UUID("volume", &m->options.volume_id), F_UUID("engine", &m->options.engine_id),
		 F_U64("epoch", next->epoch), F_U64("members", view_count(next, VIEW_MEMBER)),
		 F_U64("joining", view_count(next, VIEW_JOINING)));
	free(next);
}

void mirror_majority_note(const struct mirror *m, struct view *view)
{
	view->dropped = (uint8_t)(m->majority.dropped | mirror_majority_inherited(m));
	for (uint32_t i = 0; i < view->replica_count; i++)
		if (m->majority.dropped_members >> i & 1)
			view->replicas[i] = (struct view_replica){.pool_id = view->replicas[i].pool_id,
								  .role = VIEW_MEMBER};
}

/* A replica may refuse, for lack of space say. Requests then wait for the store, as they do without the rule. */
bool mirror_majority_store(struct mirror *m)
{
	struct request q = {.kind = REQUEST_MARK};
	if (!m->majority.dropped)
		return true;
	if (!mirror_hold_ask(m, &q, mirror_copies_members(m)))
		return false;
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		if (m->view.replicas[i].role == VIEW_MEMBER &&
		    m->copies[i]->note.stored != m->majority.dropped) {
			mirror_store_asked(m);
			return false;
		}
	}
	return true;
}

/* ---- calls that the life fiber can give up ---- */

/* Freed by its fiber if it was given up, else by its caller. */
struct store_call {
	struct mirror *m;
	struct view view;
	uint64_t revision;
	bool is_swap, is_done, is_given_up;
	int err;
};

static void call_fiber(void *arg)
{
	struct store_call *call = arg;
	struct mirror *m = call->m;
	struct view_store *store = m->options.views;
	while (m->is_swapping_floor && !call->is_given_up)
		mirror_pause(m, UINT64_MAX); /* it would make a swap fail */
	if (!call->is_given_up)
		call->err = call->is_swap
				    ? store->swap(store, &call->view, m->revision, &call->revision)
				    : store->get(store, &m->options.volume_id, &call->view, &call->revision);
	call->is_done = true;
	if (call->is_given_up)
		free(call);
	mirror_kick(m);
	group_done(&m->fibers);
}

bool mirror_majority_applies(const struct mirror *m)
{
	return m->has_served &&
	       (m->view.has_majority_rule || m->options.policy.has_majority_rule || m->majority.is_recording);
}

int mirror_majority_call(struct mirror *m, bool is_swap, struct view *view, uint64_t *revision)
{
	struct mirror_majority *j = &m->majority;
	if (j->is_recording)
		return OXE_NOTREADY;
	struct store_call *call = mem_alloc(sizeof(*call));
	*call = (struct store_call){.m = m, .is_swap = is_swap};
	if (is_swap)
		call->view = *view;
	j->is_calling = true;
	group_add(&m->fibers, 1);
	fiber_spawn(m->rt, "mirror-store", call_fiber, call);

	/* The patience grows, so that a store that is only slow gets its changes made in the end. */
	const uint64_t patience_ns = m->times.metastore_ns, began_ns = rt_now_ns(m->rt);
	const uint64_t until_ns = began_ns + (patience_ns << u64_min(j->timeouts, PATIENCE_DOUBLINGS));
	while (!call->is_done && (rt_now_ns(m->rt) < until_ns || !mirror_is_awaited(m)))
		mirror_pause(m, rt_now_ns(m->rt) + patience_ns / 4);
	j->is_calling = false;
	mirror_kick(m);

	const bool has_succeeded = call->is_done && !call->err;
	if (has_succeeded) {
		*view = call->view;
		*revision = call->revision;
		j->timeouts = is_swap && rt_now_ns(m->rt) < began_ns + patience_ns ? 0 : j->timeouts;
	} else {
		j->timeouts += !call->is_done;
		record_begin(m);
	}
	call->is_given_up = !call->is_done;
	if (call->is_done)
		free(call);
	return has_succeeded ? 0 : OXE_NOTREADY;
}
