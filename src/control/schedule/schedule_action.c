/* schedule_action.c: one run of a schedule on one volume: the claim, the snapshot, backup or scrub, retention, and the result. */
#include "control/schedule/schedule_impl.h"

#include "base/log.h"
#include "base/size.h"
#include "control/backup/point_sender.h"
#include "control/record/volume_document.h"
#include "control/scrub/scrub.h"
#include "control/volume/snapshot_cap.h"

#include <stdio.h>

#define POLL_NS		  NS_PER_S
#define STUCK_NS	  (30 * NS_PER_S) /* the age from which a backup that waits gives way */
#define OVERDUE_MIN_S	  (10 * S_PER_MINUTE)
#define RETRY_TEMPORARY_S 2 /* the first wait; it doubles with each attempt */
#define RETRY_OTHER_S	  S_PER_MINUTE
#define RETRY_MAX_S	  S_PER_HOUR
#define ERRORS_TOLERATED                                                                                     \
	3u /* temporary ones in a row, as in a fail-over, before the schedule counts as failing */

struct attempt {
	struct schedules *ss;
	struct node *node;
	const struct schedule *s;
	struct scheduled_volume volume;
	char volume_ref[UUID_TEXT_LEN + 1], item_name[POOL_NAME_MAX + 1];
	struct schedule_run run;
	struct node_why why;
	char group_snapshot[UUID_TEXT_LEN + 1]; /* the volume's, in the slot's group */
	uint32_t group_size;
	bool is_final;	  /* another attempt would not help */
	bool is_partial;  /* it has failed, and saved what could be read */
	bool has_expired; /* retention has deleted a backup, or may have */
	bool is_left;	  /* to be resumed */

	struct retained *items; /* what the schedule has made of this volume */
	size_t item_count;
	struct backup_entry *backups; /* all of the volume's */
	size_t backup_count;
};

static struct incarnation volume_of(const struct scheduled_volume *v)
{
	return incarnation_of_ms(v->id, (uint64_t)v->created_ms);
}

/* False once the run is another node's, or nobody's. Its result is then not stored here. */
static bool is_ours(struct attempt *a)
{
	char name[SCHEDULE_RUN_NAME_SIZE];
	const struct facts *facts = node_facts(a->node);
	const struct document *schedule = document_find(facts, DOCUMENT_SCHEDULE, a->s->name);
	const struct document *run = document_find(facts, DOCUMENT_SCHEDULE_RUN,
						   schedule_run_name(&a->s->id, &a->volume.id, name));
	struct scheduled_volume now;
	return !node_is_stopping(a->node) && schedule && run && run->revision == a->run.revision &&
	       scheduled_volume_here(a->node, &a->volume.id, &now) &&
	       incarnation_equal(volume_of(&now), volume_of(&a->volume));
}

static int run_store(struct attempt *a)
{
	char name[SCHEDULE_RUN_NAME_SIZE];
	struct node_why why;
	return document_put(a->node, DOCUMENT_SCHEDULE_RUN, schedule_run_name(&a->s->id, &a->volume.id, name),
			    volume_document_stamp(schedule_run_encode(&a->run), volume_of(&a->volume)),
			    a->run.revision, &why);
}

static void item_add(struct attempt *a, const struct uuid *id, int64_t slot_s, bool is_damaged)
{
	if (a->item_count % 64 == 0)
		a->items = mem_realloc(a->items, (a->item_count + 64) * sizeof(*a->items));
	a->items[a->item_count++] = (struct retained){.id = *id, .slot_s = slot_s, .is_damaged = is_damaged};
}

/* ---- snapshots ---- */

static int group_take(struct attempt *a)
{
	struct uuid id;
	int err =
		schedule_group_take(a->ss, a->s, a->run.slot_s, &a->volume.id, &id, &a->group_size, &a->why);
	a->is_final = err == OXE_RANGE;
	if (err)
		return err;
	uuid_format(&id, a->group_snapshot);
	a->is_final = uuid_is_nil(&id);
	return a->is_final ? why_set(&a->why, OXE_NOENT, "group snapshot %s was taken without this volume",
				     a->item_name)
			   : 0;
}

static int snapshot_take(struct attempt *a)
{
	if (a->s->is_group)
		return group_take(a);
	const struct uuid id = schedule_item_id(a->s, &a->volume.id, a->run.slot_s, 0);
	struct node_snapshot snapshot;
	uint64_t pause_ns;
	bool created;
	struct snapshot_permit permit = {0};
	int err = snapshot_permit_take(a->node, a->volume_ref, &id, a->item_name, &permit, &a->why);
	if (!err)
		err = node_snapshot_create(a->node, a->volume_ref, &id, a->item_name, &created, &pause_ns,
					   &snapshot, &a->why);
	snapshot_permit_return(a->node, &permit);
	return err;
}

/* Both the id and the name must be the schedule's, so renaming a snapshot keeps it. */
static bool snapshot_collect(void *ctx, const struct node_snapshot *snapshot)
{
	struct attempt *a = ctx;
	char name[POOL_NAME_MAX + 1];
	int64_t slot_s = schedule_item_slot(snapshot->info.name);
	if (!slot_s || strcmp(snapshot->info.name, schedule_item_name(a->s, slot_s, name)) != 0)
		return true;
	struct uuid id = schedule_item_id(a->s, &a->volume.id, slot_s, 0);
	if (uuid_equal(&id, &snapshot->info.id))
		item_add(a, &id, slot_s, false);
	return true;
}

/* ---- backups ---- */

char *schedule_origin(const struct schedule *s, char out[BACKUP_ORIGIN_SIZE])
{
	char id[UUID_TEXT_LEN + 1];
	snprintf(out, BACKUP_ORIGIN_SIZE, BACKUP_ORIGIN_SCHEDULE "%s", uuid_format(&s->id, id));
	return out;
}

static int backups_collect(struct attempt *a)
{
	char origin[BACKUP_ORIGIN_SIZE];
	struct backup_entry *entries;
	size_t count;
	int err = backup_list(a->ss->backups, a->s->target, a->volume_ref, &entries, &count, &a->why);
	free(a->backups);
	a->backups = entries;
	a->backup_count = count;
	schedule_origin(a->s, origin);
	for (size_t i = 0; !err && i < count; i++) {
		const struct backup_entry *e = &a->backups[i];
		if (uuid_equal(&e->volume_id, &a->volume.id) && strcmp(e->origin, origin) == 0 &&
		    schedule_item_slot(e->name))
			item_add(a, &e->id, schedule_item_slot(e->name), e->is_damaged);
	}
	return err;
}

static const struct backup_entry *backup_of(const struct attempt *a, const struct retained *item)
{
	const struct backup_entry *e = a->backups;
	while (!uuid_equal(&e->id, &item->id))
		e++;
	return e;
}

/* A job that failed may have committed its backup first. A damaged one is deleted, because the next attempt needs its name. */
static bool backup_exists(struct attempt *a)
{
	char id[UUID_TEXT_LEN + 1], ref[2 * UUID_TEXT_LEN + 2];
	bool exists = false;
	int err = backups_collect(a);
	for (size_t i = 0; !err && !exists && i < a->item_count; i++) {
		const struct retained *item = &a->items[i];
		if (item->slot_s == a->run.slot_s)
			err = backup_is_own(a->ss->backups, &a->volume.id, &item->id,
					    &backup_of(a, item)->content_id, a->s->target, &exists, &a->why);
		if (exists && item->is_damaged) {
			exists = false;
			snprintf(ref, sizeof(ref), "%s@%s", a->volume_ref, uuid_format(&item->id, id));
			err = backup_delete(a->ss->backups, a->s->target, ref, &a->why);
		}
	}
	a->item_count = 0;
	return exists;
}

bool schedule_run_is_stuck(struct schedules *ss, const struct schedule *s, const struct uuid *volume_id,
			   const struct schedule_run *run)
{
	struct jobs *jobs = backups_jobs(ss->backups);
	struct job job = {0}, oldest = {0};
	struct node_why why;
	if (s->action != SCHEDULE_BACKUP || run->state != RUN_RUNNING)
		return false;
	const struct uuid id = schedule_item_id(s, volume_id, run->slot_s, run->attempt);
	const bool is_open = jobs_get(jobs, &id, &job, &why) == 0 && !job_has_ended(&job);
	const bool is_old = is_open && node_wall_distance_ns(ss->node, job.created_wall_ns) >= STUCK_NS;
	/* A volume's backups run in order. Taking the snapshot and cleaning up both wait for the volume. */
	const struct job *first =
		is_open && job.state == JOB_QUEUED && jobs_of_volume(jobs, volume_id, "backup", &oldest)
			? &oldest
			: &job;
	/* One volume's fault says nothing about the next, so that one goes ahead at once. A target's would stop it too. */
	const bool awaits_volume = is_open && (jobs_volume_is_silent(jobs, &first->id) ||
					       (first->state == JOB_WAITING && !first->checkpoint));
	const bool is_stuck =
		awaits_volume ||
		(is_old && (first->state == JOB_WAITING || first->state == JOB_ENDING || !first->checkpoint));
	job_clear(&oldest);
	job_clear(&job);
	return is_stuck;
}

/* The next run may be late until the one after it is due, but by a day at most. */
static uint64_t overdue_s(const struct attempt *a)
{
	const int64_t next_s = cron_next(&a->s->cron, &a->s->zone, schedule_now_s(a->node));
	const uint64_t period_s = (uint64_t)(cron_next(&a->s->cron, &a->s->zone, next_s) - next_s);
	return a->s->is_paused ? 0 : (uint64_t)next_s + u64_max(u64_min(period_s, S_PER_DAY), OVERDUE_MIN_S);
}

static int backup_make(struct attempt *a)
{
	char origin[BACKUP_ORIGIN_SIZE];
	struct backup_request request = {
		.id = schedule_item_id(a->s, &a->volume.id, a->run.slot_s, a->run.attempt),
		.volume = a->volume_ref,
		.name = a->item_name,
		.target = a->s->target,
		.origin = schedule_origin(a->s, origin),
		.snapshot = a->s->is_group ? a->group_snapshot : NULL,
		.drops_snapshot = a->s->is_group, /* the group's is the next backup's base */
		.overdue_s = overdue_s(a),
		.returns_at_once = true,
		.skips_damage = a->run.attempt > 0, /* a read error may pass */
		.verify_percent = a->s->verify_percent,
		.verify_day = a->s->verifies_daily ? (uint64_t)a->run.slot_s / S_PER_DAY : 0,
		.limit_bytes_per_s = a->s->bytes_per_s};
	bool created, has_ended = false,
		      has_job = document_find_id(node_facts(a->node), DOCUMENT_JOB, &request.id);
	if (!has_job && a->run.attempt && backup_exists(a))
		return 0;
	int err = !has_job && a->s->is_group ? group_take(a) : 0;
	if (err)
		return err;
	request.group_size = a->group_size;
	err = has_job ? 0 : backup_create(a->ss->backups, &request, &created, &a->why);
	/* After an unknown outcome the job may exist, and the next attempt would have another id. */
	while (err == OXE_INDOUBT && is_ours(a)) {
		fiber_sleep(POLL_NS);
		err = backup_create(a->ss->backups, &request, &created, &a->why);
	}
	while (!err && !has_ended && !a->is_left && is_ours(a)) {
		struct job job = {0};
		err = jobs_wait(backups_jobs(a->ss->backups), &request.id,
				rt_now_ns(node_rt(a->node)) + POLL_NS / 10, &job, &a->why);
		has_ended = !err && job_has_ended(&job);
		if (has_ended && job.state != JOB_DONE) {
			err = job.error ? job.error : OXE_IO;
			a->why = job.why;
			a->is_final = job.state == JOB_CANCELLED;
			if (a->is_final)
				why_set(&a->why, err, "the backup was cancelled");
			else if (!request.skips_damage && job.why.reason &&
				 strcmp(job.why.reason, "VolumeUnreadable") == 0)
				why_set(&a->why, err,
					"%.200s; the automatic retry saves the rest, as --skip-damaged does",
					job.why.message);
		} else if (has_ended && document_u64(job.checkpoint, "damaged_bytes")) {
			char size[SIZE_TEXT_MAX];
			a->is_final = a->is_partial = true;
			err = why_set(
				&a->why, OXE_CORRUPT,
				"backup %s lacks %s that the volume could not read; see 'oxbow volume why'",
				a->item_name,
				size_format(document_u64(job.checkpoint, "damaged_bytes"), size));
		} else if (!err && !has_ended) {
			a->is_left = schedule_run_is_stuck(a->ss, a->s, &a->volume.id, &a->run);
		}
		job_clear(&job);
	}
	return err || has_ended ? err : OXE_FENCED;
}

/* ---- scrubs ---- */

static int scrub_run(struct attempt *a)
{
	struct node_volume v;
	const struct node_scrub_info *scrub = &v.mirror.scrub;
	uint64_t runs_before;
	int err = scrub_start(a->ss->scrubs, a->volume_ref,
			      &(struct scrub_options){.bytes_per_s = a->s->bytes_per_s}, &runs_before, &v,
			      &a->why);
	if (err)
		return err;
	while (!err && scrub->is_running && scrub->runs_done == runs_before && is_ours(a)) {
		fiber_sleep(POLL_NS / 4);
		err = node_volume_get(a->node, a->volume_ref, &v, &a->why);
	}
	if (err)
		return err;
	if (scrub->runs_done <= runs_before) {
		a->is_final = !scrub->is_running && scrub->todo_bytes; /* a new engine has no numbers */
		return a->is_final ? why_set(&a->why, OXE_CANCELLED, "the scrub was stopped before its end")
				   : why_set(&a->why, OXE_NOTREADY, "the volume restarted during the scrub");
	}
	a->is_final = true;
	if (scrub->differed_bytes > scrub->repaired_bytes)
		return why_set(&a->why, OXE_DIFFERS,
			       "its replicas differ in %llu bytes, of which %llu were repaired",
			       (unsigned long long)scrub->differed_bytes,
			       (unsigned long long)scrub->repaired_bytes);
	return 0;
}

/* ---- the run ---- */

static int backup_expire_one(struct attempt *a, const char *ref, struct node_why *why)
{
	a->has_expired = true;
	return backup_expire(a->ss->backups, a->s->target, ref, why);
}

/* The backups of demotions and promotions belong to no schedule. They go once they are older than all that this one keeps. */
static void moves_expire(struct attempt *a)
{
	char id[UUID_TEXT_LEN + 1], ref[2 * UUID_TEXT_LEN + 2];
	const struct backup_entry *first_kept = NULL;
	struct node_why why;
	for (const struct retained *item = a->items; item < a->items + a->item_count; item++)
		if (item->is_kept && (!first_kept || backup_of(a, item) < first_kept))
			first_kept = backup_of(a, item);
	for (const struct backup_entry *e = a->backups; first_kept && e < first_kept && is_ours(a); e++) {
		snprintf(ref, sizeof(ref), "%s@%s", a->volume_ref, uuid_format(&e->id, id));
		if (e->is_of_move && !e->is_base && backup_unused_check(a->ss->backups, e, &why) == 0)
			(void)!backup_expire_one(a, ref, &why); /* or after the next run */
	}
}

/* Deletes what has expired. What cannot be deleted is named in the run's message, and tried again after the next run. */
static void retention_run(struct attempt *a, bool is_full)
{
	char id[UUID_TEXT_LEN + 1], name[POOL_NAME_MAX + 1], ref[2 * UUID_TEXT_LEN + 2];
	bool is_backup = a->s->action == SCHEDULE_BACKUP;
	struct backup_last last;
	int err = is_backup ? backups_collect(a)
			    : node_snapshot_walk(a->node, a->volume_ref, snapshot_collect, a, &a->why);
	/* The other cluster's backups would count, and push this one's out. */
	if (!err && is_backup && backup_last_get(a->node, &a->volume.id, a->s->target, &last) &&
	    *last.foreign_name)
		err = why_set(&a->why, OXE_BUSY, "another cluster has made backup %s of this volume",
			      last.foreign_name);
	if (err) {
		snprintf(a->run.message, sizeof(a->run.message), "retention was not applied: %.440s",
			 a->why.message);
		return;
	}
	/* A long run must not delete by rules that were changed meanwhile. */
	const struct document *d = document_find(node_facts(a->node), DOCUMENT_SCHEDULE, a->s->name);
	struct schedule *now = mem_alloc(sizeof(*now));
	if (d && schedule_decode(d->name, d->value, d->revision, now) == 0 && uuid_equal(&now->id, &a->s->id))
		retention_apply(&now->retention, &now->cron, &now->zone, a->run.slot_s, a->items,
				a->item_count);
	else
		a->item_count = 0;
	if (is_backup && a->item_count)
		point_bases_mark(a->ss->backups, a->s->target, now->keep_points_s, a->backups,
				 a->backup_count);
	free(now);

	for (size_t i = a->item_count; i-- > 0 && !job_error_is_temporary(err);) {
		if (a->items[i].is_kept || (is_backup && backup_of(a, &a->items[i])->is_base) || !is_ours(a))
			continue;
		schedule_item_name(a->s, a->items[i].slot_s, name);
		snprintf(ref, sizeof(ref), "%s@%s", a->volume_ref, uuid_format(&a->items[i].id, id));
		if (is_backup)
			node_facts_catch_up(a->node);
		err = is_backup
			      ? backup_unused_check(a->ss->backups, backup_of(a, &a->items[i]), &a->why)
			      : backup_source_check(a->ss->backups, &a->volume.id, &a->items[i].id, &a->why);
		if (!err)
			err = is_backup ? backup_expire_one(a, ref, &a->why)
					: node_snapshot_delete(a->node, ref, &a->why);
		if (err && err != OXE_NOENT)
			snprintf(a->run.message, sizeof(a->run.message),
				 "%s has expired and was not deleted: %.370s", name, a->why.message);
	}
	if (is_backup && !job_error_is_temporary(err))
		moves_expire(a);
	const char *slash = strchr(a->volume.name, '/');
	if (a->has_expired &&
	    backup_collect_soon(a->ss->backups, a->s->target, &a->volume.id,
				slash ? slash + 1 : a->volume.name, is_full, &a->why) != 0 &&
	    !*a->run.message)
		snprintf(a->run.message, sizeof(a->run.message),
			 "the space of expired backups is not freed yet: %.400s", a->why.message);
}

static void result_store(struct attempt *a, int err)
{
	struct schedule_run *run = &a->run;
	bool is_temporary = job_error_is_temporary(err) && !a->is_final;
	run->ended_s = schedule_now_s(a->node);
	run->state = !err ? RUN_SUCCEEDED : a->is_final ? RUN_FAILED : RUN_RETRYING;
	run->errors_in_a_row = err ? run->errors_in_a_row + 1 : 0;
	run->is_failing =
		err && (run->is_failing || !is_temporary || run->errors_in_a_row > ERRORS_TOLERATED);
	run->failure_count += run->is_failing;
	uint64_t wait_s = (uint64_t)(is_temporary ? RETRY_TEMPORARY_S : RETRY_OTHER_S)
			  << u64_min(run->attempt, 20);
	run->retry_s = run->state == RUN_RETRYING ? run->ended_s + (int64_t)u64_min(wait_s, RETRY_MAX_S) : 0;
	if (err)
		snprintf(run->message, sizeof(run->message), "%s", a->why.message);
	else
		run->good_slot_s = run->slot_s;
	if (run_store(a) != 0)
		return;
	if (run->is_failing)
		LOG_WARN("schedule.run_failed", run->message, F_STR("schedule", a->s->name),
			 F_UUID("volume", &a->volume.id), F_STR("volume_name", a->volume.name), F_ERR(err));
	else if (!err && *run->message)
		LOG_WARN("schedule.retention_failed", run->message, F_STR("schedule", a->s->name),
			 F_UUID("volume", &a->volume.id), F_STR("volume_name", a->volume.name));
}

/* False: nothing is due, or the claim was lost. */
static bool run_claim(struct attempt *a, const struct uuid *volume_id, int64_t reached_s)
{
	struct schedule_clock clock = {.reached_s = reached_s};
	if (!scheduled_volume_here(a->node, volume_id, &a->volume))
		return false;
	int64_t selected_ms = schedule_selected_ms(a->node, a->s, &a->volume);
	schedule_clock_set(&clock, a->s, schedule_now_s(a->node));
	schedule_run_load(a->node, a->s, volume_id, &a->run);
	enum run_due due =
		selected_ms < 0 ? DUE_NOTHING : schedule_run_due(a->s, &clock, selected_ms, &a->run);
	if (due == DUE_NOTHING || due == DUE_RESUME)
		return due == DUE_RESUME;
	schedule_run_begin(a->s, &clock, due, &a->run);
	if (run_store(a) != 0)
		return false;
	schedule_run_load(a->node, a->s, volume_id, &a->run);
	return a->run.state == RUN_RUNNING;
}

void schedule_volume_run(struct schedules *ss, const struct schedule *s, const struct uuid *volume_id,
			 int64_t reached_s)
{
	static int (*const actions[SCHEDULE_ACTIONS])(struct attempt *) = {snapshot_take, backup_make,
									   scrub_run};
	struct attempt a = {.ss = ss, .node = ss->node, .s = s};
	if (!run_claim(&a, volume_id, reached_s) || !is_ours(&a))
		return;
	uuid_format(volume_id, a.volume_ref);
	schedule_item_name(s, a.run.slot_s, a.item_name);
	a.run.message[0] = '\0';
	int err = actions[s->action](&a);
	const struct node_why failure = a.why;
	/* Else a schedule that has reached a limit would never make room, even after its rules were tightened. */
	const bool is_full = err == OXE_NOSPC || err == OXE_TOOBIG;
	if ((!err || a.is_partial || is_full) && !retention_keeps_all(&s->retention))
		retention_run(&a, is_full);
	a.why = failure;
	if (!a.is_left && is_ours(&a))
		result_store(&a, err);
	if (s->is_group && !a.is_left && (!err || is_full || s->action == SCHEDULE_BACKUP))
		schedule_groups_prune(ss, s, a.run.slot_s);
	free(a.backups);
	free(a.items);
}
