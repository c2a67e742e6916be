/*
 * nodes_progress.c: the Progress invariant, as a remote client sees it.
 *
 * A volume is *servable* while the metastore works and one in-sync replica does: its machine has no fault, and reaches the primary or the metastore. No
 * request may go unanswered for PROGRESS_NS of that time. If the volume has to fail over, the bound holds for that, and then again for the new primary.
 * However often the primary changes or restarts, no request waits for more than TOTAL_NS of that time in all.
 * The majority rule and a minimum change how many replicas that takes, and whether it takes the metastore (nodes_quorum.c).
 * In a partial partition, the rule of nodes_links.c applies instead.
 */
#include "control/context/node_impl.h"
#include "control/volume/replicated/replicated.h"
#include "sim/nodes/nodes_private.h"

#include "data/nvme/host/nvme_host.h"

#define TOTAL_NS (2 * PROGRESS_NS)

bool machine_is_sound(const struct machine *m)
{
	const struct fault *f = fault_of(m);
	bool is_fine = f->kind == FAULT_NONE || f->kind == FAULT_CUT || f->kind == FAULT_FULL_POOL;
	/* A fault that is shorter than a tick must be seen too. */
	return is_fine && now_ns() >= f->sound_since_ns + TICK_NS;
}

static bool has_metastore(const struct machine *m)
{
	return !m->is_cut_from_metastore && now_ns() >= fault_of(m)->metastore_since_ns;
}

/* It has no heartbeat and does not answer, or keeps restarting, so the manager must replace it. */
static bool is_dead(const struct machine *m)
{
	enum fault_kind kind = fault_of(m)->kind;
	return !m->rt || kind == FAULT_CRASH_LOOP || kind == FAULT_PAUSE || kind == FAULT_ISOLATION;
}

/* V3: a replica that lost its cache is not known to hold every write. That is believed only of a machine that did.
 * V14: a restored metastore may name a replica that has been deleted. */
static bool may_lack_writes(const struct volume *v, const struct mirror_status *s, const struct uuid *pool_id,
			    const struct machine *m)
{
	uint64_t lost_ns = fault_of(m)->cache_lost_ns;
	for (const struct mirror_copy_status *c = s->copies; c < s->copies + s->copy_count; c++) {
		if (!uuid_equal(&c->pool_id, pool_id))
			continue;
		/* A primary that has never reached it cannot tell, and nobody has resynced it since. */
		bool is_unseen = c->session == MIRROR_NEVER && lost_ns && v->served_ns < lost_ns + NOTICE_NS;
		return (c->may_lack && lost_ns) || is_unseen || (c->is_empty && run.was_restored);
	}
	/* No engine has asked it, for example because only an offline replica has the data key. */
	struct volume_info info;
	if (!run.was_restored || !m->is_ready || list_empty(&m->node->pools->list))
		return false;
	const struct node_pool *own = list_first(&m->node->pools->list, struct node_pool, link);
	return own->pool && volume_get_any(own->pool, &v->id, &info) == OXE_NOENT;
}

static void served_note(struct volume *v)
{
	struct mirror_status s;
	const struct machine *primary = primary_of(v);
	bool is_whole = primary && engine_status(primary, &v->id, &s) && s.serves;
	for (uint32_t i = 0; is_whole && i < s.copy_count; i++)
		is_whole = s.copies[i].role != VIEW_MEMBER ||
			   (s.copies[i].session == MIRROR_OPEN && !s.copies[i].may_lack);
	if (is_whole)
		v->served_ns = now_ns();
}

/* V14: a restored metastore may list as in sync a replica that the primary has removed since, and that lacks acknowledged writes. */
static bool was_removed_since(const struct fact_view *view, const struct mirror_status *s,
			      const struct uuid *pool_id)
{
	const struct mirror_copy_status *own = replica_status_in(s, pool_id);
	if (own && own->was_dropped) /* V22: so may one that has not heard of it yet */
		return true;
	if (!run.was_restored || !s->copy_count || s->epoch <= view->epoch)
		return false;
	for (const struct mirror_copy_status *c = s->copies; c < s->copies + s->copy_count; c++)
		if (uuid_equal(&c->pool_id, pool_id))
			return c->role != VIEW_MEMBER;
	return true;
}

/* V12: back-pressure. That is believed only of a pool that the busy writer is writing to, or that is being filled over a slow link. */
static bool is_behind_backlog(const struct mirror_status *s)
{
	for (const struct mirror_copy_status *c = s->copies; c < s->copies + s->copy_count; c++) {
		const struct machine *m = machine_of_pool(&c->pool_id);
		const bool is_filled_slowly =
			pools_are_being_filled() && m && fault_of(m)->kind == FAULT_SLOW_LINK;
		if (c->is_saturated && (bulk_writes_to(&c->pool_id) || is_filled_slowly))
			return true;
	}
	return false;
}

/* V6: so is a resync that keeps up its least speed, which the engine does not count as a wait. That is believed only of a slow disk that is being filled. */
static bool is_behind_slow_resync(const struct mirror_status *s)
{
	if (!s->unsettled_count || s->waited_ns >= DEFAULT_STALL_NS || !pools_are_being_filled())
		return false;
	for (const struct mirror_copy_status *c = s->copies; c < s->copies + s->copy_count; c++) {
		const struct machine *m = machine_of_pool(&c->pool_id);
		if (c->role == VIEW_MEMBER && m && fault_of(m)->kind == FAULT_SLOW_DISK)
			return true;
	}
	return false;
}

bool progress_is_excused(const struct mirror_status *s)
{
	return is_behind_backlog(s) || is_behind_slow_resync(s) || s->view_was_restored ||
	       (s->unsettled_count && run.is_rate_limited); /* V14, V6 */
}

bool replica_is_usable(const struct volume *v, const struct fact_view *view, const struct mirror_status *s,
		       uint32_t index)
{
	const struct uuid *pool_id = &view->pools[index];
	return !was_removed_since(view, s, pool_id) &&
	       !may_lack_writes(v, s, pool_id, machine_of_pool(pool_id));
}

static bool is_servable(const struct volume *v, const struct machine *primary)
{
	struct mirror_status s = {0};
	const struct facts *f = records();
	if (!f)
		return false;
	const struct fact_volume *record = facts_volume(f, &v->id);
	const struct fact_view *view = facts_view(f, &v->id);
	const bool metastore_works =
		now_ns() >= run.metastore_since_ns && (v->is_failing_over || has_metastore(primary));
	if (!record && v->was_replicated) /* a restore lost its record, and a person has to rebuild that */
		return false;
	if (!record || !view || record->state != FACT_LIVE)
		return metastore_works && machine_is_sound(primary) && has_metastore(primary);
	if (!v->is_failing_over) {
		if (!primary->rt || fault_of(primary)->kind == FAULT_SHUTDOWN)
			return false;
		engine_status(primary, &v->id, &s);
		const struct replicated *own = replicated_find(primary->node, &v->id);
		const bool keeps_hosts_out = run.was_restored && own && decided_hosts_conflict(own); /* V25 */
		if (progress_is_excused(&s) || (keeps_hosts_out && !s.waited_ns))
			return false;
	}
	if (!metastore_works && !s.waited_ns) /* a host that connects needs it to be admitted */
		return false;
	for (uint32_t i = 0; i < view->count; i++) {
		const struct machine *m = machine_of_pool(&view->pools[i]);
		if (view->roles[i] != VIEW_MEMBER || !m || !machine_is_sound(m) ||
		    was_removed_since(view, &s, &view->pools[i]))
			continue;
		bool must_take_over = v->is_failing_over || link_is_impaired(primary, m);
		if ((!must_take_over || (metastore_works && has_metastore(m))) &&
		    !may_lack_writes(v, &s, &view->pools[i], m) &&
		    quorum_is_met(v, must_take_over ? m : primary, &s, metastore_works))
			return true;
	}
	return false;
}

/* For a tick in which the volume is servable. */
static void total_check(struct volume *v)
{
	for (struct client *c = v->clients; c < v->clients + CLIENTS; c++) {
		if (!c->began_ns || c->unadmitted_ns == now_ns())
			continue;
		c->servable_ns = c->counted_ns == c->waiting_ns ? c->servable_ns + TICK_NS : 0;
		c->counted_ns = c->waiting_ns;
		if (c->servable_ns > TOTAL_NS)
			nodes_fail("Progress: a request to %s has waited for %llu s in all while an in-sync "
				   "replica works",
				   v->name, (unsigned long long)(TOTAL_NS / NS_PER_S));
	}
}

void progress_check(struct volume *v)
{
	uint64_t waiting_ns = UINT64_MAX;
	served_note(v);
	for (struct client *c = v->clients; c < v->clients + CLIENTS; c++) {
		/* Only the metastore knows that a host is still allowed. Its wait must not be added to another client's request. */
		if (c->path.nvme && !nvme_host_info(c->path.nvme)->size_bytes &&
		    (now_ns() < run.metastore_since_ns || !has_metastore(c->path.m)))
			c->unadmitted_ns = now_ns();
		if (c->began_ns && !v->awaits_lease)
			waiting_ns = u64_min(waiting_ns, u64_max(c->waiting_ns, c->unadmitted_ns));
	}
	const struct machine *primary = waiting_ns == UINT64_MAX ? NULL : primary_of(v);
	bool is_same = primary && primary == v->primary && is_dead(primary) == v->is_failing_over &&
		       (v->is_failing_over || primary->starts == v->primary_starts);
	v->primary = primary;
	v->primary_starts = primary ? primary->starts : 0;
	v->is_failing_over = primary && is_dead(primary);
	const bool can_serve = primary && !links_are_broken() && is_servable(v, primary);
	if (can_serve)
		total_check(v);
	if (!is_same || !can_serve) {
		v->servable_since_ns = now_ns();
		return;
	}
	if (now_ns() <= u64_max(waiting_ns, v->servable_since_ns) + PROGRESS_NS)
		return;
	struct mirror_status s;
	const bool has_engine = engine_status(primary, &v->id, &s);
	if (v->is_failing_over)
		nodes_fail("Progress: %s has not failed over from node %s (%s) after 10 s", v->name,
			   primary->name, fault_name(fault_of(primary)->kind));
	nodes_fail("Progress: a request to %s on node %s has waited for 10 s while an in-sync replica works "
		   "(next step: %s %s)",
		   v->name, primary->name, has_engine ? mirror_todo_name(s.doing) : "no engine",
		   has_engine ? mirror_wait_name(s.wait) : "");
}
