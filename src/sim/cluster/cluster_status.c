/*
 * cluster_status.c: checks what an engine reports about itself.
 *
 * The control plane acts on mirror_status and on the `changed` callback, and people watch the progress of rebuilds and scrubs. A wrong report harms
 * no read, so the history cannot see it. Here it is compared with the store of views, with the volume's shape, and with the previous report.
 */
#include "sim/cluster/cluster_private.h"

/* What the `changed` callback promises to announce. */
static bool is_same_state(const struct mirror_status *a, const struct mirror_status *b)
{
	bool same = a->serves == b->serves && a->copy_count == b->copy_count;
	for (uint32_t i = 0; same && i < a->copy_count; i++)
		same = a->copies[i].role == b->copies[i].role && a->copies[i].session == b->copies[i].session;
	return same;
}

void status_changed(void *ctx, const struct uuid *volume_id)
{
	struct cluster_engine *e = ctx;
	assert(uuid_equal(volume_id, &e->volume->id));
	mirror_status(e->mirror, &e->announced);
}

bool is_a_size_of(const struct cluster_volume *v, uint64_t size_bytes)
{
	bool found = false;
	for (uint32_t i = 0; i < SHAPE_SIZES; i++)
		found |= v->shape.sizes[i] == size_bytes;
	return found;
}

static const char *replica_fault(const struct run *r, const struct cluster_engine *e,
				 const struct mirror_status *s, uint32_t index)
{
	const struct mirror_copy_status *c = &s->copies[index];
	const struct view *view = &e->volume->view;
	if (is_owner(e) && s->epoch == view->epoch && !r->rolls_back &&
	    (s->copy_count != view->replica_count ||
	     (c->role != view->replicas[index].role && !c->was_dropped) ||
	     !uuid_equal(&c->pool_id, &view->replicas[index].pool_id)))
		return "its replicas are not those in the store of views";
	if (c->fill_done_bytes > c->fill_todo_bytes)
		return "a rebuild is more than complete";
	if (c->role == VIEW_MEMBER &&
	    (c->fill_done_bytes != c->filled_bytes || c->fill_todo_bytes != c->filled_bytes))
		return "a finished rebuild's progress is not what it has copied";
	if (!c->refused_err != !c->refused_since_wall_ns)
		return "a refusal has no time, or a time no refusal";
	if (c->role == VIEW_MEMBER && (c->joins_failed || c->refused_err || c->is_needed || c->is_ahead))
		return "an in-sync replica is reported with the troubles of an offline one";
	if (c->session == MIRROR_OPEN && uuid_is_nil(&c->boot_id))
		return "an open replica has no boot id";
	if (c->is_ahead && !r->rolls_back)
		return "a replica is ahead though nothing went back in time";
	return c->may_lack && !r->report->power_cuts && !r->rolls_back && !r->damage_count
		       ? "a replica may lack writes though no machine has lost power"
		       : NULL;
}

static const char *waiting_fault(const struct run *r, const struct cluster_engine *e,
				 const struct mirror_status *s)
{
	uint32_t in_view = 0, members = 0, open = 0, may_lack = 0, empty = 0;
	for (uint32_t i = 0; i < s->copy_count; i++) {
		in_view |= (uint32_t)view_role_is_in(s->copies[i].role) << i;
		members |= (uint32_t)(s->copies[i].role == VIEW_MEMBER) << i;
		open |= (uint32_t)(s->copies[i].session == MIRROR_OPEN) << i;
		may_lack |= (uint32_t)s->copies[i].is_incomplete << i;
		empty |= (uint32_t)s->copies[i].is_empty << i;
	}
	if (s->waits != (!s->serves || ((members & ~open) && !(members & open & ~may_lack))))
		return "whether it waits does not follow from its replicas";
	if (s->held_requests && !s->waits)
		return "it holds requests though it does not wait";
	/* The life fiber has had its turn if the engine waited in the same state at the previous look. A damaged replica is erased unannounced. */
	if (s->doing != MIRROR_WAIT || e->seen.doing != MIRROR_WAIT || !is_same_state(s, &e->seen) ||
	    s->was_fenced || r->damage_count)
		return NULL;
	if (!is_same_state(s, &e->announced))
		return "a change was not announced";
	if (!(members & ~empty)) /* V9: they answer, and it waits for their data */
		open &= ~members;
	if (!s->view_was_restored && ((s->awaited & open) || !s->awaited != !(in_view & ~open)))
		return "it does not name the replicas that it waits for";
	return NULL;
}

static const char *engine_fault(const struct run *r, const struct cluster_engine *e,
				const struct mirror_status *s)
{
	const struct cluster_volume *v = e->volume;
	const struct mirror_status *before = &e->seen;
	if (s->serves && (s->was_fenced || !s->copy_count || s->view_was_restored > r->rolls_back))
		return "it serves, and cannot";
	if (s->serves && (!is_a_size_of(v, s->size_bytes) || s->lba_bytes != v->shape.lba_bytes))
		return "the volume never had that size, or that block size";
	if (s->holds < before->holds || s->hold_ns_max < before->hold_ns_max ||
	    (before->copy_count && s->epoch < before->epoch))
		return "a counter went down";
	if (s->hold_ns_max > 2 * (now_ns(r) - e->begin_ns))
		return "a hold lasted longer than the engine has";
	if (before->serves && s->serves && s->epoch != before->epoch && s->holds == before->holds)
		return "the view changed without a hold";
	if (s->unsettled_count > s->intent_count)
		return "a region awaits its resync without a write intent";
	const char *fault = waiting_fault(r, e, s);
	for (uint32_t i = 0; !fault && i < s->copy_count; i++)
		fault = replica_fault(r, e, s, i);
	return fault;
}

static const char *scrub_fault(const struct run *r, struct cluster_engine *e)
{
	struct mirror_scrub_status s;
	uint64_t found_bytes = 0;
	mirror_scrub_status(e->mirror, &s);
	bool has_finished = s.runs_done > e->scrubs_seen && e->scrubs_begun == s.runs_done && !s.is_running;
	if (s.runs_done < e->scrubs_seen || s.runs_done > e->scrubs_begun)
		return "it miscounts its scrubs";
	e->scrubs_seen = s.runs_done;
	if (s.done_bytes > s.todo_bytes || (has_finished && s.done_bytes != s.todo_bytes))
		return "a scrub's progress is wrong";
	for (uint32_t i = 0; i < s.finding_count; i++) {
		if (s.findings[i].is_unreadable && !may_fail_reads(r))
			return "a scrub found a sound disk unreadable";
		found_bytes += s.findings[i].len_bytes;
	}
	if (s.repaired_bytes > s.differed_bytes ||
	    (s.finding_count < MIRROR_FINDINGS_MAX && found_bytes != s.differed_bytes))
		return "a scrub's totals are not those of its findings";
	return NULL;
}

void status_event_check(struct run *r, const struct log_event *event)
{
	if (strcmp(event->event, "block.undecided") == 0) {
		const struct log_field *offset = event->fields;
		while (strcmp(offset->key, "offset") != 0)
			offset++;
		volumes_for_each (v, r)
			if (uuid_equal(event->fields[0].uuid, &v->id))
				lost_undecided(r, v, offset->u64);
	}
	if (strcmp(event->event, "block.unproven") == 0)
		volumes_for_each (v, r)
			if (uuid_equal(event->fields[0].uuid, &v->id))
				lost_unproven(v, NULL, event->fields[event->field_count - 1].u64);
	if (strcmp(event->event, "replica.failed") == 0 || strcmp(event->event, "replica.stale") == 0)
		volumes_for_each (v, r)
			v->has_failed_replica |= uuid_equal(event->fields[0].uuid, &v->id);
	if (strcmp(event->event, "replica.failed") == 0)
		volumes_for_each (v, r)
			if (uuid_equal(event->fields[0].uuid, &v->id))
				space_failure_check(r, v, event);
	if (event->level < LOG_LEVEL_WARN ||
	    r->clients_stop) /* the inspector opens replicas under an epoch of its own */
		return;
	bool may_lose_notes = r->damage_count || r->was_short_of_space || r->climate == NO_SPACE_BELOW;
	const struct {
		const char *event;
		bool has_cause;
	} troubles[] = {
		{"replica.stale", r->report->rollbacks || may_lose_notes},
		{"replica.ahead", r->report->rollbacks},
		{"replica_set.restored", r->report->rollbacks},
		{"block.lost", may_fail_reads(r)},
		{"scrub.lost", may_fail_reads(r)},
		{"replica.damaged", r->damage_count},
		{"pool.checksum_error", r->decayed_count || r->damage_count || r->report->rollbacks},
		{"replica.note_lost", may_fail_reads(r)},
	};
	for (size_t i = 0; i < ARRAY_COUNT(troubles); i++)
		if (!troubles[i].has_cause && strcmp(event->event, troubles[i].event) == 0)
			cluster_fail(&r->cluster, "a node logged %s, and nothing accounts for that",
				     event->event);
}

uint64_t status_progress(const struct cluster_engine *e)
{
	struct mirror_status s;
	mirror_status(e->mirror, &s);
	return s.progress;
}

/* A replica that cannot store a mark holds the floor back, and a salvage resets it. */
void status_mark_check(struct run *r, struct cluster_engine *e, uint64_t progress)
{
	if (r->climate == FAIR && !r->was_short_of_space && !r->lost_pool_count && !e->is_over &&
	    !was_fenced(e) && status_progress(e) <= progress)
		cluster_fail(&r->cluster,
			     "V14: engine %llu acknowledged a change that no progress mark follows",
			     (unsigned long long)e->number);
}

void status_look(struct run *r, struct cluster_engine *e)
{
	struct mirror_status s;
	if (sim_node_is_paused(e->node->machine)) {
		e->seen.doing = MIRROR_ASK;
		return;
	}
	mirror_status(e->mirror, &s);
	const char *fault = engine_fault(r, e, &s);
	if (!fault)
		fault = scrub_fault(r, e);
	if (fault)
		cluster_fail(&r->cluster, "the status of engine %llu on node %u is wrong: %s",
			     (unsigned long long)e->number, e->node->index, fault);
	e->seen = s;
}
