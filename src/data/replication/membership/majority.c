/* majority.c: going on without the metastore (V22). membership.h has the rule. */
#include "data/replication/membership/private.h"

#define PATIENCE_DOUBLINGS 5u

bool majority_applies(const struct mirror *m)
{
	return m->gate->has_served &&
	       (m->set->view.has_majority_rule || m->set->policy.has_majority_rule || set_is_recording(m));
}

/* ---- recording in the background ---- */

/* It reads first: the metastore may have a swap whose answer was lost, or have gone back in time (V14). Writing even the same set
 * ends every doubt. */
static int record_try(struct mirror *m, struct view *view)
{
	const struct set *s = m->set;
	struct view_store *store = m->options.views;
	uint64_t revision;
	const int err = store->get(store, &m->options.volume_id, view, &revision);
	if (err)
		return err;
	const uint64_t stored_epoch = view->epoch;
	if (stored_epoch < s->view.epoch)
		view_restored_log(m, stored_epoch);
	else if (!uuid_equal(&view->engine_id, &m->options.engine_id))
		gate_fence(m, "the metastore");
	if (mirror_over(m) || !witnesses_ask(m, witnesses_choose(m, s->dropped_in_sync)))
		return OXE_NOTREADY;
	*view = s->view;
	if (s->dropped || stored_epoch > view->epoch) {
		view->epoch = u64_max(stored_epoch, view->epoch) + 1;
		view->progress = (struct view_progress){.floor = m->marks->floor};
	}
	m->membership->recorded_dropped = s->dropped;
	return store->swap(store, view, revision, &m->membership->recorded_revision);
}

static void record_fiber(void *arg)
{
	struct mirror *m = arg;
	struct view *view = mem_alloc(sizeof(*view));
	for (uint32_t tries = 0; !mirror_over(m) && record_try(m, view) != 0; tries++)
		mirror_rest(m, mirror_now_ns(m) + mirror_backoff_ns(m, tries));
	if (mirror_over(m))
		free(view);
	else
		m->membership->recorded = view;
	mirror_kick(m);
	group_done(&m->fibers);
}

static void record_begin(struct mirror *m)
{
	assert(m->gate->has_served && m->set->stage != SET_IN_DOUBT);
	if (set_is_recording(m))
		return;
	set_recording_move(m, RECORDING_BACKGROUND);
	m->membership->salvage_epoch = 0; /* a swap that was begun is not sent */
	mirror_spawn(m, "mirror-majority", record_fiber, m);
}

void majority_ask(struct mirror *m)
{
	struct membership *all = m->membership;
	if (m->set->stage != SET_KNOWN) { /* the metastore has something else, and the fiber finds out what */
		record_begin(m);
		set_move(m, SET_KNOWN);
		return;
	}
	if (!all->recorded) {
		mirror_pause(m, mirror_now_ns(m) + m->times.grace_ns / 4);
		return;
	}
	const bool is_current = all->recorded_dropped == m->set->dropped;
	if (is_current && all->recorded->epoch != m->set->view.epoch)
		mirror_gate_hold(m);
	struct view *view = all->recorded;
	all->recorded = NULL;
	set_recording_move(m, RECORDING_NONE);
	if (is_current && m->set->dropped)
		LOG_INFO("replica_set.recorded", "the metastore has the smaller in-sync set", F_VOLUME(m),
			 F_U64("epoch", view->epoch));
	if (is_current) {
		set_drop(m, 0);
		view_install(m, view, all->recorded_revision);
	} else {
		record_begin(m);
	}
	free(view);
}

void majority_drop(struct mirror *m, struct view *next, uint32_t leaving)
{
	assert(majority_may_drop(m, leaving) && !set_notes_are_needed(m) &&
	       next->epoch == m->set->view.epoch); /* V22 */
	assert(gate_is_held(m) && marks_are_kept(m));
	set_drop(m, leaving);
	record_begin(m);
	view_install(m, next, m->set->revision);
	layers_disagree(m, false);
	assert(!m->layers->seals_are_done); /* so the notes are stored before the gate opens */
	LOG_INFO("replica_set.reduced",
		 "removing failed or unreachable replicas from the in-sync set, by majority", F_VOLUME(m),
		 F_UUID("engine", &m->options.engine_id), F_EPOCH(m),
		 F_U64("members", view_count(next, VIEW_MEMBER)),
		 F_U64("joining", view_count(next, VIEW_JOINING)));
	free(next);
}

/* ---- calls that the loop can give up ---- */

/* Freed by its fiber if it was given up, and else by its caller. */
struct metastore_call {
	struct mirror *m;
	struct view view;
	uint64_t revision;
	bool is_swap, is_done, is_given_up;
	int err;
};

static void call_fiber(void *arg)
{
	struct metastore_call *call = arg;
	struct mirror *m = call->m;
	struct view_store *store = m->options.views;
	while (m->set->is_storing_floor && !call->is_given_up)
		mirror_pause(m, UINT64_MAX);
	if (!call->is_given_up)
		call->err = call->is_swap
				    ? store->swap(store, &call->view, m->set->revision, &call->revision)
				    : store->get(store, &m->options.volume_id, &call->view, &call->revision);
	call->is_done = true;
	if (call->is_given_up)
		free(call);
	mirror_kick(m);
	group_done(&m->fibers);
}

int majority_call(struct mirror *m, bool is_swap, struct view *view, uint64_t *revision)
{
	uint32_t *timeouts = &m->membership->timeouts;
	if (set_is_recording(m))
		return OXE_NOTREADY;
	struct metastore_call *call = mem_alloc(sizeof(*call));
	*call = (struct metastore_call){.m = m, .is_swap = is_swap};
	if (is_swap)
		call->view = *view;
	set_recording_move(m, RECORDING_CALL);
	mirror_spawn(m, "mirror-store", call_fiber, call);

	/* The patience grows, so that a metastore that is only slow gets its changes made in the end. */
	const uint64_t patience_ns = m->times.metastore_ns, began_ns = mirror_now_ns(m);
	const uint64_t until_ns = began_ns + (patience_ns << u64_min(*timeouts, PATIENCE_DOUBLINGS));
	while (!call->is_done && (mirror_now_ns(m) < until_ns || !gate_is_awaited(m)))
		mirror_pause(m, mirror_now_ns(m) + patience_ns / 4);
	set_recording_move(m, RECORDING_NONE);
	mirror_kick(m);

	const bool has_succeeded = call->is_done && !call->err;
	if (has_succeeded) {
		*view = call->view;
		*revision = call->revision;
		*timeouts = is_swap && mirror_now_ns(m) < began_ns + patience_ns ? 0 : *timeouts;
	} else {
		*timeouts += !call->is_done;
		record_begin(m);
	}
	call->is_given_up = !call->is_done;
	if (call->is_done)
		free(call);
	return has_succeeded ? 0 : OXE_NOTREADY;
}
