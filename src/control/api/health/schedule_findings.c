/* schedule_findings.c: backups that are late, failed or old, and schedules that do not do their work. See census.h. */
#include "control/api/health/census.h"
#include "control/api/health/machine.h"
#include "control/api/routes_schedules.h"

#include <stdio.h>

#define LATE_MAX_S (6 * 3600) /* as in the alert OxbowBackupOverdue */

struct search {
	const struct survey *survey;
	struct api *api;
	struct findings *all;
	struct scheduled_volume *volumes; /* sorted by id */
	size_t count;
	struct protection {
		uint64_t backup_wall_ns;	    /* of its newest usable backup */
		bool is_scheduled;		    /* by a schedule of backups that runs */
		char paused[SCHEDULE_NAME_MAX + 1]; /* one that would back it up; or "" */
	} * of;					    /* each volume */
	char first_run[SCHEDULE_NAME_MAX +
		       32]; /* the command that gives a scheduled volume its first backup; or "" */
	unsigned shown;
};

static uint64_t age_ns(const struct search *s, uint64_t wall_ns)
{
	return s->all->wall_ns - u64_min(wall_ns, s->all->wall_ns);
}

static bool last_backup_look(void *ctx, const struct backup_last *last)
{
	struct search *s = ctx;
	const struct scheduled_volume *v =
		bsearch(&last->volume_id, s->volumes, s->count, sizeof(*v), scheduled_volume_compare);
	if (!v)
		return true;
	struct protection *p = &s->of[v - s->volumes];
	p->backup_wall_ns = u64_max(p->backup_wall_ns, last->usable_wall_ns);
	if (last->failed_wall_ns > last->good_wall_ns &&
	    document_find(node_facts(s->api->node), DOCUMENT_TARGET, last->target))
		FIND(s->all, "BackupFailed", last->failed_wall_ns, .volume = v->name, .name = last->target,
		     .detail = last->error);
	return true;
}

static void schedule_look(void *ctx, const struct schedule *schedule)
{
	struct search *s = ctx;
	struct schedule_clock clock = {0};
	char age[AGE_TEXT_SIZE], target[POOL_NAME_MAX + 8];
	bool covers_any = false;
	snprintf(target, sizeof(target), "target/%s", schedule->target);
	const bool has_bad_target = finding_of_cause(s->all, target);
	schedule_clock_set(&clock, schedule, schedule_now_s(s->api->node));
	for (size_t i = 0; i < s->count; i++) {
		struct schedule_status status;
		turn_take(&s->shown, 1);
		if (!schedule_status_get(s->api->schedules, schedule, &clock, &s->volumes[i], &status))
			continue;
		covers_any = true;
		if (schedule->action != SCHEDULE_BACKUP)
			continue;
		if (schedule->is_paused) {
			memcpy(s->of[i].paused, schedule->name, sizeof(s->of[i].paused));
			continue;
		}
		if (target_writable_check(s->api->backups, schedule->target, &(struct node_why){0}) != 0)
			continue; /* the schedule is failing, and says why */
		s->of[i].is_scheduled = true;
		if (!s->of[i].backup_wall_ns)
			snprintf(s->first_run, sizeof(s->first_run), "oxbow schedule run %s", schedule->name);
		/* It is late when the next one is due as well, also by the clock of the node that makes it. */
		const int64_t due_s = schedule_due_s(schedule, &clock, &status);
		const int64_t offset_s = machine_clock_offset_s(s->survey, &s->volumes[i].node_id);
		const int64_t now_s = clock.now_s + (offset_s < 0 ? offset_s : 0);
		if (now_s >= due_s + LATE_MAX_S ||
		    (now_s > due_s && now_s >= cron_next(&schedule->cron, &schedule->zone, due_s)))
			FIND(s->all, "BackupOverdue", (uint64_t)due_s * NS_PER_S,
			     .volume = s->volumes[i].name, .name = schedule->name,
			     .amount = age_format(age_ns(s, (uint64_t)due_s * NS_PER_S), age),
			     .cause = status.health == SCHEDULE_FAILING || has_bad_target ? target : NULL);
	}
	if (!schedule->is_paused)
		return;
	const uint64_t paused_ns = (uint64_t)schedule->since_s * NS_PER_S;
	const size_t before = js_length(s->all->list);
	if (covers_any)
		FIND(s->all, "ScheduleStaysPaused", paused_ns, .name = schedule->name,
		     .amount = age_format(age_ns(s, paused_ns), age));
	if (js_length(s->all->list) == before)
		FIND(s->all, "SchedulePaused", paused_ns, .name = schedule->name);
}

static void name_taker_look(void *all, const struct schedule *schedule, const struct scheduled_volume *v)
{
	FIND(all, "ScheduleMissesVolume", .volume = v->name, .name = schedule->name);
}

void schedule_findings(const struct survey *survey, struct findings *all)
{
	struct api *api = survey->api;
	const struct facts *facts = node_facts(api->node);
	struct search s = {survey, api, all};
	char age[AGE_TEXT_SIZE], cause[SCHEDULE_NAME_MAX + 16];
	if (!document_count(facts, DOCUMENT_SCHEDULE) && !document_count(facts, DOCUMENT_LAST_BACKUP))
		return;
	s.volumes = scheduled_volumes(api->node, false, &s.count);
	s.of = mem_zalloc((s.count + 1) * sizeof(*s.of));
	qsort(s.volumes, s.count, sizeof(*s.volumes), scheduled_volume_compare);
	schedule_name_takers_walk(api->node, NULL, name_taker_look, all);
	backup_last_walk(api->node, last_backup_look, &s);
	schedules_walk(api, schedule_look, &s);
	for (size_t i = 0; i < s.count; i++) {
		turn_take(&s.shown, 1);
		snprintf(cause, sizeof(cause), "schedule/%s", s.of[i].paused);
		if (!s.of[i].is_scheduled && !s.of[i].backup_wall_ns)
			*s.first_run = '\0'; /* a schedule is still missing */
		if (!s.of[i].is_scheduled)
			FIND(all, "BackupOld", s.of[i].backup_wall_ns, .volume = s.volumes[i].name,
			     .amount = age_format(age_ns(&s, s.of[i].backup_wall_ns), age),
			     .cause = *s.of[i].paused ? cause : NULL);
	}
	if (*s.first_run)
		findings_advise(all, "NoBackup", "A schedule will make the first one. To make it now",
				s.first_run);
	free(s.of);
	free(s.volumes);
}
