/* scheduler.c: finds the runs that are due on this node. Each schedule is a duty of the runner. */
#include "control/schedule/schedule_impl.h"

#include "base/log.h"
#include "control/volume/volume_io.h"

#define REST_NS	      NS_PER_S /* between two scans that no slot or user has asked for */
#define STUCK_POLL_NS (5 * NS_PER_S)
#define ORPHAN_AGE_S  (7 * S_PER_DAY) /* a volume may be unknown only because its pool is closed */

struct active_schedule {
	struct list link;
	struct duty duty;
	struct schedule schedule;
	int64_t awaited_s, reached_s; /* the next slot, and the last one that was awaited and came */
	bool is_deleted;	      /* it is freed when its workers have ended */
};

struct schedules *schedules_new(struct backups *backups, struct scrubs *scrubs, struct groups *groups)
{
	struct schedules *ss = mem_zalloc(sizeof(*ss));
	ss->node = backups_node(backups);
	ss->backups = backups;
	ss->scrubs = scrubs;
	ss->groups = groups;
	list_init(&ss->active);
	for (size_t i = 0; i < SCHEDULE_ACTIONS; i++)
		ss->free_workers[i] = SCHEDULE_WORKERS_MAX;
	return ss;
}

void schedules_free(struct schedules *ss)
{
	struct active_schedule *a, *next;
	list_for_each_safe (a, next, &ss->active, link)
		free(a);
	free(ss);
}

void schedules_zones_set(struct schedules *ss, zone_read_fn *read)
{
	ss->zone_read = read;
}

struct schedules_stats schedules_stats(const struct schedules *ss)
{
	return ss->stats;
}

static void volume_run(struct duty *d, const struct uuid *volume_id)
{
	struct schedules *ss = d->ctx;
	struct schedule *s = mem_alloc(sizeof(*s));
	*s = container_of(d, struct active_schedule, duty)->schedule;
	ss->stats.workers_peak = (uint32_t)u64_max(ss->stats.workers_peak, ++ss->stats.workers);
	schedule_volume_run(ss, s, volume_id, container_of(d, struct active_schedule, duty)->reached_s);
	ss->stats.workers--;
	free(s);
}

static uint64_t wall_ns_of(int64_t s)
{
	return u64_min((uint64_t)s, UINT64_MAX / NS_PER_S) * NS_PER_S;
}

/* Interrupted runs come first, then the volumes that have waited longest: so none starves if a round takes longer than the period.
 * Unavailable ones come last, because each holds a worker until its silence is noticed. */
static void runs_find(struct duty *d)
{
	struct schedules *ss = d->ctx;
	struct active_schedule *a = container_of(d, struct active_schedule, duty);
	const struct schedule *s = &a->schedule;
	struct schedule_clock clock = {0};
	struct schedule_run run;
	size_t count;
	if (a->is_deleted)
		return;
	const bool waits_for_target =
		s->action == SCHEDULE_BACKUP &&
		target_writable_check(ss->backups, s->target, &(struct node_why){0}) != 0;
	schedule_clock_set(&clock, s, schedule_now_s(d->node));
	if (clock.latest_s == a->awaited_s && clock.now_s < clock.latest_s + S_PER_MINUTE)
		a->reached_s = clock.latest_s;
	else if (clock.latest_s != a->reached_s)
		a->reached_s = 0;
	a->awaited_s = clock.next_s;
	clock.reached_s = a->reached_s;
	if (clock.next_s > clock.now_s && !s->is_paused)
		duty_due_at(d, wall_ns_of(clock.next_s));
	struct scheduled_volume *volumes = scheduled_volumes(d->node, true, &count);
	for (const struct scheduled_volume *v = volumes; count--; v++) {
		int64_t selected_ms = schedule_selected_ms(d->node, s, v);
		if (selected_ms < 0)
			continue;
		schedule_run_load(d->node, s, &v->id, &run);
		enum run_due due = schedule_run_due(s, &clock, selected_ms, &run);
		/* A run that a person asked for fails instead. */
		if (waits_for_target && due != DUE_RESUME && !schedule_request_is_open(s, selected_ms, &run))
			continue;
		if (schedule_run_is_stuck(ss, s, &v->id, &run))
			duty_due_in(d, STUCK_POLL_NS);
		else if (due != DUE_NOTHING)
			duty_offer(d, &v->id,
				   volume_io_is_unavailable(d->node, &v->id) ? INT64_MAX
				   : due == DUE_RESUME			     ? -1
									     : run.ended_s);
		else if (run.state == RUN_RETRYING && !s->is_paused && run.retry_s > clock.now_s)
			duty_due_at(d, wall_ns_of(run.retry_s));
	}
	free(volumes);
	ss->stats.scans++;
}

/* Gives each schedule a duty that has its present record. */
static void schedules_follow(struct duty *following)
{
	struct schedules *ss = following->ctx;
	struct active_schedule *a, *next;
	struct schedule *s = mem_alloc(sizeof(*s));
	list_for_each (a, &ss->active, link)
		a->is_deleted = true;
	document_for_each(d, node_facts(ss->node), DOCUMENT_SCHEDULE)
	{
		struct active_schedule *found = NULL;
		if (schedule_decode(d->name, d->value, d->revision, s) != 0) {
			LOG_ERROR("schedule.record_refused",
				  "ignoring a schedule whose record cannot be read",
				  F_STR("schedule", d->name));
			continue;
		}
		list_for_each (a, &ss->active, link)
			if (uuid_equal(&a->schedule.id, &s->id))
				found = a;
		if (!found) {
			found = mem_zalloc(sizeof(*found));
			found->duty =
				(struct duty){"schedule-run",
					      ss,
					      runs_find,
					      volume_run,
					      .news = NEWS_PLACEMENT | NEWS_OF(DOCUMENT_LABELS) |
						      NEWS_OF(DOCUMENT_TARGET) | NEWS_OF(DOCUMENT_RESTORE),
					      .rest_ns = REST_NS};
			list_add_tail(&ss->active, &found->link);
			duty_start(ss->node, &found->duty);
		}
		if (found->schedule.revision != s->revision)
			duty_due_at(&found->duty, 0);
		found->schedule = *s;
		found->is_deleted = false;
		found->duty.parallel = s->parallel;
		found->duty.shared_workers = &ss->free_workers[s->action];
	}
	free(s);
	list_for_each_safe (a, next, &ss->active, link) {
		if (a->is_deleted && duty_end(&a->duty)) {
			list_del(&a->link);
			free(a);
		} else if (a->is_deleted) {
			duty_due_in(following, REST_NS);
		}
	}
}

static uint64_t run_record_expiry(struct node *n, const struct document *run)
{
	struct uuid volume_id;
	if (!node_leads(n) || strlen(run->name) != SCHEDULE_RUN_NAME_SIZE - 1 ||
	    uuid_parse(run->name + UUID_TEXT_LEN + 1, &volume_id) != 0)
		return OWNED_KEEP;
	document_for_each(d, node_facts(n), DOCUMENT_SCHEDULE)
	{
		if (strncmp(document_text(d->value, "id"), run->name, UUID_TEXT_LEN) == 0)
			return job_volume_exists(n, &volume_id)
				       ? OWNED_KEEP
				       : owned_expiry(n,
						      wall_ns_of((int64_t)document_u64(run->value, "slot")),
						      ORPHAN_AGE_S * NS_PER_S);
	}
	return 0;
}

void schedules_start(struct schedules *ss)
{
	ss->following =
		(struct duty){"schedules", ss, schedules_follow, .urgent_news = NEWS_OF(DOCUMENT_SCHEDULE)};
	ss->run_records = (struct owned_records){DOCUMENT_SCHEDULE_RUN, run_record_expiry};
	duty_start(ss->node, &ss->following);
	schedule_points_start(ss);
	schedule_point_tidy_start(ss);
	owned_records_start(ss->node, &ss->run_records, NEWS_OF(DOCUMENT_SCHEDULE));
}
