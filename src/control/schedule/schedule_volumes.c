/* schedule_volumes.c: which volumes a schedule covers, and how it is doing on each. Any node can tell, from its table of facts. */
#include "control/schedule/schedule_impl.h"

#include "control/backup/backup_history.h"
#include "control/csi_names.h"
#include "control/record/volume_document.h"
#include "control/runner/owned.h"
#include "data/export/engine_incomplete.h"

#include <stdio.h>

int64_t schedule_now_s(const struct node *n)
{
	return (int64_t)u64_min(rt_wall_ns(node_rt(n)) / NS_PER_S, TIME_MAX_S);
}

/* The CSI driver gives these names to volumes that Kubernetes has deleted, or has not been given yet. A restore has one too. */
static bool is_hidden(const char *name)
{
	return strncmp(name, CSI_DELETED, strlen(CSI_DELETED)) == 0 ||
	       strncmp(name, CSI_UNFINISHED, strlen(CSI_UNFINISHED)) == 0 || incomplete_name_is(name);
}

static bool replicated_volume_describe(const struct fact_volume *f, struct scheduled_volume *out)
{
	*out = (struct scheduled_volume){.id = f->id,
					 .node_id = f->home_id,
					 .created_ms = (int64_t)(f->created_wall_ns / NS_PER_MS),
					 .is_replicated = true,
					 .is_encrypted = volume_key_is_set(&f->key),
					 .is_served = true};
	snprintf(out->name, sizeof(out->name), "%s", f->name);
	return f->state != FACT_DELETING && !f->is_incomplete && !is_hidden(f->name);
}

bool scheduled_volume_here(struct node *n, const struct uuid *id, struct scheduled_volume *out)
{
	char text[UUID_TEXT_LEN + 1];
	struct volume_ref v;
	struct incomplete marker;
	struct node_why why;
	if (!node_facts(n))
		return false;
	const struct fact_volume *f = facts_volume(node_facts(n), id);
	if (f)
		return uuid_equal(&f->home_id, node_id(n)) && replicated_volume_describe(f, out);
	if (volume_resolve(n, uuid_format(id, text), &v, &why) != 0)
		return false;
	*out = (struct scheduled_volume){.id = *id,
					 .node_id = *node_id(n),
					 .created_ms = (int64_t)(v.local.volume.created_wall_ns / NS_PER_MS),
					 .is_encrypted = volume_key_is_set(&v.local.volume.key),
					 .is_served = true};
	snprintf(out->name, sizeof(out->name), "%s", v.full_name);
	return !is_hidden(v.name) && !engines_incomplete_get(node_engines(n), id, &marker);
}

/* A local volume of another node, or of a pool that is not open. */
static bool listed_describe(struct node *n, const struct fact_local *local, struct scheduled_volume *out)
{
	const struct fact_pool *pool = facts_pool(node_facts(n), &local->pool_id);
	if (!pool || facts_volume(node_facts(n), &local->volume_id) || is_hidden(local->name) ||
	    (uuid_equal(&pool->node_id, node_id(n)) && pool->is_open) ||
	    scheduled_volume_here(n, &local->volume_id, out))
		return false;
	*out = (struct scheduled_volume){.id = local->volume_id,
					 .node_id = pool->node_id,
					 .created_ms = (int64_t)(local->created_wall_ns / NS_PER_MS),
					 .is_encrypted = local->master_key_id != 0,
					 .is_served = pool->is_open};
	snprintf(out->name, sizeof(out->name), "%s/%s", pool->name, local->name);
	return true;
}

int scheduled_volume_compare(const void *a, const void *b)
{
	static_assert(offsetof(struct scheduled_volume, id) == 0, "an id is a key");
	return memcmp(a, b, sizeof(struct uuid));
}

bool scheduled_volume_find(struct node *n, const struct uuid *id, struct scheduled_volume *out)
{
	const struct fact_volume *f = facts_volume(node_facts(n), id);
	const struct fact_pool *pool;
	if (f)
		return replicated_volume_describe(f, out);
	list_for_each (pool, &node_facts(n)->pools, link) {
		const struct fact_local *local = facts_local(node_facts(n), &pool->id, id);
		if (local && listed_describe(n, local, out))
			return true;
	}
	return scheduled_volume_here(n, id, out);
}

struct scheduled_volume *scheduled_volumes(struct node *n, bool only_here, size_t *count)
{
	const struct facts *facts = node_facts(n);
	const struct fact_local *local;
	struct node_why why;
	struct uuid *ids;
	size_t id_count;
	*count = 0;
	if (!facts || node_volume_ids(n, "", &ids, &id_count, &why) != 0)
		return NULL;
	size_t most = id_count + 1;
	if (!only_here)
		list_for_each (local, &facts->locals, link)
			most++;
	struct scheduled_volume *all = mem_alloc(most * sizeof(*all));
	for (size_t i = 0; i < id_count; i++) {
		const struct fact_volume *f = only_here ? NULL : facts_volume(facts, &ids[i]);
		*count += f ? replicated_volume_describe(f, &all[*count])
			    : scheduled_volume_here(n, &ids[i], &all[*count]);
	}
	if (!only_here)
		list_for_each (local, &facts->locals, link)
			*count += listed_describe(n, local, &all[*count]);
	free(ids);
	return all;
}

/* Since when the schedule's list, selector or label has chosen it. UINT64_MAX: none does. */
static uint64_t chosen_ms(const struct node *n, const struct schedule *s, const struct uuid *id)
{
	char key[sizeof(SCHEDULE_LABEL_PREFIX) + SCHEDULE_NAME_MAX] = SCHEDULE_LABEL_PREFIX;
	const struct js *labels = labels_of(n, id);
	uint64_t since_ms = UINT64_MAX;
	for (uint32_t i = 0; i < s->volume_count; i++)
		if (uuid_equal(&s->volumes[i].id, id))
			since_ms = (uint64_t)s->volumes[i].since_ms;
	/* A rehearsal's backups would reach the target that production uses. */
	if ((s->selects_all || (*s->selector && label_selector_matches(s->selector, labels))) &&
	    !history_is_rehearsal(n, id))
		since_ms = u64_min(since_ms, u64_max((uint64_t)s->selector_since_ms,
						     label_selector_since_ms(n, id, s->selector)));
	memcpy(key + strlen(SCHEDULE_LABEL_PREFIX), s->name, sizeof(s->name));
	if (js_get(labels, key))
		since_ms = u64_min(since_ms, label_since_ms(n, id, key));
	return since_ms;
}

int64_t schedule_selected_ms(const struct node *n, const struct schedule *s, const struct scheduled_volume *v)
{
	/* Only its own node sees a local volume's marker. */
	if (!v->is_replicated && (s->action == SCHEDULE_SCRUB || history_is_standby(n, &v->id)))
		return -1;
	/* The slots before a promotion were the other cluster's. Making up for one would take a group with only its first member. */
	const uint64_t since_ms = u64_max(chosen_ms(n, s, &v->id), history_promoted_ms(n, &v->id));
	return since_ms == UINT64_MAX
		       ? -1
		       : (int64_t)u64_min(u64_max(since_ms, (uint64_t)v->created_ms), TIME_MAX_S * MS_PER_S);
}

void schedule_run_load(struct node *n, const struct schedule *s, const struct uuid *volume_id,
		       struct schedule_run *out)
{
	char name[SCHEDULE_RUN_NAME_SIZE];
	const struct document *d = document_find(node_facts(n), DOCUMENT_SCHEDULE_RUN,
						 schedule_run_name(&s->id, volume_id, name));
	*out = (struct schedule_run){0};
	if (d)
		schedule_run_decode(volume_document_value(d, job_volume_find(n, volume_id)), d->revision,
				    out);
	/* A run that a demotion cut off is not taken up after the volume's return: its group is gone, or holds older data. */
	const int64_t promoted_ms =
		(int64_t)u64_min(history_promoted_ms(n, volume_id), TIME_MAX_S * MS_PER_S);
	const bool is_earlier = out->slot_s == s->request_s ? s->request_ms < promoted_ms
							    : out->slot_s < promoted_ms / MS_PER_S;
	if (is_earlier && out->state != RUN_SUCCEEDED &&
	    promoted_ms / MS_PER_S <= schedule_now_s(n) + SCHEDULE_SKEW_S) {
		out->state = RUN_NONE;
		out->is_failing = false;
		out->errors_in_a_row = 0;
		out->message[0] = '\0';
	}
}

int64_t schedule_due_s(const struct schedule *s, const struct schedule_clock *clock,
		       const struct schedule_status *status)
{
	const uint64_t from_s =
		u64_max((uint64_t)status->run.good_slot_s,
			u64_max((uint64_t)(status->selected_ms / MS_PER_S), (uint64_t)s->since_s));
	return cron_next(&s->cron, &s->zone, (int64_t)u64_min(from_s, (uint64_t)clock->now_s));
}

uint64_t schedule_lost_volumes(struct node *n, const struct schedule *s, struct uuid *one)
{
	char id[UUID_TEXT_LEN + 1];
	uint64_t run_count = 0;
	if (!node_facts(n) || s->is_paused)
		return 0;
	for (uint32_t i = 0; i < s->volume_count; i++) {
		*one = s->volumes[i].id;
		if (job_volume_exists(n, one))
			return 0;
	}
	uuid_format(&s->id, id);
	document_for_each(d, s->volume_count ? NULL : node_facts(n), DOCUMENT_SCHEDULE_RUN)
	{
		if (strlen(d->name) != SCHEDULE_RUN_NAME_SIZE - 1 ||
		    strncmp(d->name, id, UUID_TEXT_LEN) != 0 ||
		    uuid_parse(d->name + UUID_TEXT_LEN + 1, one) != 0)
			continue;
		if (job_volume_exists(n, one))
			return 0;
		run_count++;
	}
	document_for_each(d, s->volume_count + run_count ? node_facts(n) : NULL, DOCUMENT_RESTORE)
	{
		struct uuid standby_id;
		if (uuid_parse(d->name, &standby_id) == 0 && history_is_standby(n, &standby_id) &&
		    chosen_ms(n, s, &standby_id) != UINT64_MAX)
			return 0;
	}
	return s->volume_count + run_count;
}

const char *schedule_health_name(enum schedule_health health)
{
	static const char *const names[SCHEDULE_HEALTHS] = {"new", "ok", "queued", "running", "failing"};
	return names[health];
}

/* Whether a run that is due cannot go on, for a reason that its own node does not store. If so, run->message says why. */
static bool is_blocked(struct schedules *ss, const struct schedule *s, const struct scheduled_volume *v,
		       struct schedule_run *run)
{
	char node[NODE_NAME_SIZE];
	const char *trouble = !node_is_alive(ss->node, &v->node_id) ? "is offline"
			      : !v->is_served			    ? "does not have its pool open"
								    : NULL;
	if (trouble) {
		snprintf(run->message, sizeof(run->message), "its node, %s, %s",
			 node_call(ss->node, &v->node_id, node), trouble);
		return true;
	}
	if (s->action != SCHEDULE_BACKUP || run->state != RUN_RUNNING)
		return false;
	struct job job = {0};
	struct node_why why;
	const struct uuid id = schedule_item_id(s, &v->id, run->slot_s, run->attempt);
	bool is_waiting =
		jobs_get(backups_jobs(ss->backups), &id, &job, &why) == 0 && job.state == JOB_WAITING;
	if (is_waiting)
		snprintf(run->message, sizeof(run->message), "%s", job.why.message);
	job_clear(&job);
	return is_waiting;
}

bool schedule_status_get(struct schedules *ss, const struct schedule *s, const struct schedule_clock *clock,
			 const struct scheduled_volume *v, struct schedule_status *out)
{
	struct schedule_run *run = &out->run;
	out->selected_ms = node_facts(ss->node) ? schedule_selected_ms(ss->node, s, v) : -1;
	if (out->selected_ms < 0)
		return false;
	schedule_run_load(ss->node, s, &v->id, run);
	enum run_due due = schedule_run_due(s, clock, out->selected_ms, run);
	bool cannot_go_on = due != DUE_NOTHING && is_blocked(ss, s, v, run);
	bool is_retried = run->state == RUN_RETRYING && !s->is_paused;
	struct node_why why;
	bool is_read_only = s->action == SCHEDULE_BACKUP && !s->is_paused &&
			    target_writable_check(ss->backups, s->target, &why) != 0;
	if (is_read_only)
		snprintf(run->message, sizeof(run->message), "%.200s; %.200s", why.message, why.hint);
	out->health =
		cannot_go_on || is_read_only || run->is_failing || (run->state == RUN_RETRYING && !is_retried)
			? SCHEDULE_FAILING
		: due == DUE_RESUME || is_retried ? SCHEDULE_RUNNING
		: due != DUE_NOTHING		  ? SCHEDULE_QUEUED
		: run->state == RUN_NONE	  ? SCHEDULE_NEW
						  : SCHEDULE_OK;
	bool is_unclaimed = schedule_request_is_open(s, out->selected_ms, run);
	bool is_under_way =
		run->slot_s == s->request_s && (due == DUE_RESUME || (is_retried && !run->is_failing));
	out->has_request = !cannot_go_on && (is_unclaimed || is_under_way);
	return true;
}
