/* install.c: the engine takes a set as its own, and every part hears of it. */
#include "data/replication/membership/private.h"

void swaps_init(struct mirror *m)
{
	m->membership = part_new(&m->parts, sizeof(*m->membership));
}

void swaps_free(struct mirror *m)
{
	free(m->membership->recorded);
}

static void role_changed(struct mirror_replica *r, enum view_role before)
{
	struct mirror *m = r->m;
	const enum view_role role = replica_entry(r)->role;
	const enum mirror_removal removal = m->membership->removals[replica_index(r)];
	const bool is_planned = removal == REMOVAL_PLANNED;
	if (role == VIEW_ABSENT)
		LOG_AT(is_planned ? LOG_LEVEL_INFO : LOG_LEVEL_WARN, "replica.offline",
		       is_planned ? "replica taken offline for a planned stop of its node"
				  : "replica marked failed",
		       F_VOLUME(m), F_POOL(r), F_EPOCH(m), F_ERR(r->session->last_err),
		       F_STR("role", view_role_name(before)), F_STR("cause", mirror_removal_name(removal)));
	marks_role_changed(r);
	changes_role_changed(r, before);
	rebuild_role_changed(r, before, is_planned, io_has_met_full_pool(m, m->set->in_sync));
	stall_role_changed(r, is_planned);
	/* These two come last, because the others ask why it left. */
	trust_role_changed(r, role);
	if (role == VIEW_ABSENT)
		session_left(r, r->history->holds_space || r->history->rejoins);
	if (role == VIEW_MEMBER) {
		session_admitted(r);
		io_admitted(r);
	}
	if (role == VIEW_MEMBER && before == VIEW_ABSENT) /* a salvage */
		layers_disagree(m, true);
}

/* The event: every part hears of it here. */
static void set_changed(struct mirror *m, const struct view *view, uint64_t revision)
{
	struct mirror_replica *replicas[VIEW_REPLICAS_MAX], *removed[VIEW_REPLICAS_MAX];
	struct view *before = memcpy(mem_alloc(sizeof(*before)), &m->set->view, sizeof(*before));
	const bool is_claim = !m->set->is_claimed, was_below_minimum = m->set->is_below_minimum;
	const bool is_salvage = m->membership->salvage_epoch == view->epoch;
	uint32_t staying = 0, removed_count = 0;
	if (is_salvage)
		m->membership->salvage_epoch = 0;
	for (uint32_t i = 0; i < view->replica_count; i++) {
		replicas[i] = replica_in_pool(m, &view->replicas[i].pool_id)
				      ?: replica_start(m, &view->replicas[i].pool_id);
		staying |= replicas[i]->bit;
	}
	for_each_replica (r, m, ~staying)
		removed[removed_count++] = r;

	set_install(m, view, revision, replicas, is_salvage);
	layers_set_changed(m, before);
	marks_set_changed(m, is_claim, is_salvage);
	for_each_replica (r, m, is_salvage ? m->set->all : 0)
		rollback_salvaged(r);
	for_each_replica (r, m, is_claim ? 0 : m->set->all) {
		const struct view_replica *old = view_find(before, &r->pool_id);
		if (old && old->role != replica_entry(r)->role)
			role_changed(r, old->role);
	}
	free(before);
	rebuilds_set_changed(m);
	trust_set_changed(m);
	if (was_below_minimum && !m->set->is_below_minimum)
		gate_waits_restart(m);
	for (uint32_t i = 0; i < removed_count; i++) {
		departure_forget(removed[i]);
		rebuild_replica_removed(removed[i]);
		session_removed(removed[i]);
	}
	/* Last, so that the status at each removal's event still tells when that was decided. */
	set_metastore_wait(m, false);
}

void view_restored_log(const struct mirror *m, uint64_t stored_epoch)
{
	LOG_WARN("replica_set.restored",
		 "the metastore has an older replica set than the primary; rewriting it", F_VOLUME(m),
		 F_EPOCH(m), F_U64("stored_epoch", stored_epoch));
}

void view_install(struct mirror *m, const struct view *view, uint64_t revision)
{
	const bool is_own = uuid_equal(&view->engine_id, &m->options.engine_id);
	if (m->set->is_claimed && view->epoch < m->set->view.epoch) {
		/* V14: epochs only grow, so the metastore went back in time. The next step puts this engine's set back. */
		view_restored_log(m, view->epoch);
		m->membership->sent = m->set->view;
		m->membership->sent_revision = revision;
		set_move(m, SET_IN_DOUBT);
	} else if (m->set->is_claimed && !is_own) {
		gate_fence(m, "the metastore");
	} else {
		if (is_own)
			set_changed(m, view, revision);
		else
			set_install(m, view, revision, NULL, false);
		mirror_kick(m);
	}
}
