/*
 * backup_check.c: compares a target with what this cluster has stored there. Each backup does that for its volume, before and after it sends.
 * The "check" job does it for the volumes that no backup has checked lately. It needs no checkpoint, because each volume's record has its time.
 * It also renews the locks of an immutable target.
 */
#include "control/backup/backup_impl.h"

#include "backup/repo/repo_immutable.h"
#include "base/log.h"

#include <stdio.h>

#define ERRORS_IN_A_ROW_MAX 3  /* more mean that the target is at fault */
#define DAMAGE_TRIES	    3u /* few, because a promotion must not wait for the target */
#define DAMAGE_RETRY_NS	    (2 * NS_PER_S)
#define LOOK_REST_NS	    (60 * NS_PER_S)
#define RENEW_RETRY_NS	    (300 * NS_PER_S)
#define RETRY_NS	    (3600 * NS_PER_S) /* after a job that has left a check undone */

int volume_backups_check(struct open_target *t, const struct uuid *volume_id, struct repo_check *check,
			 struct repo_verified *found, struct node_why *why)
{
	struct objects_why said = {""};
	struct node *n = t->backups->node;
	const bool was_noted = damage_is_noted(target_document(t->backups, t->public.name), volume_id);
	check->suspect =
		image_range_span(check->suspect, last_suspect(last_document(n, volume_id, t->public.name)));
	check->suspect = image_range_span(check->suspect, damage_unrecorded(t, volume_id));
	control_rate_set(&t->control, t->run, n);
	int err = repo_check(t->public.target, volume_id, check, &t->control, found, &said);
	t->control.rate_bytes_per_s = 0;
	if (err) {
		err = target_failed(t, err == OXE_DIFFERS ? OXE_NOTREADY : err, &said, why);
		last_check_failed(t->backups, t->run, t->public.name, volume_id, why);
		return err;
	}
	if (!was_noted && *found->first_damage.text)
		LOG_ERROR("backup.damaged",
			  "a check found damaged backups; the volume's next backup sends those parts again",
			  F_UUID("volume", volume_id), F_STR("target", t->public.name),
			  F_U64("damaged_count", found->damaged_count),
			  F_STR("cause", found->first_damage.text));
	err = damage_note(t, volume_id, found, check->suspect, why);
	return err ? err : last_suspect_clear(t, volume_id, check->suspect, why);
}

static int damage_check_try(struct open_target *t, const struct image *image, struct node_why *why)
{
	const struct uuid *volume_id = &image->info.volume_id;
	struct repo_check check = {.suspect = image->damage_seen};
	struct repo_verified found = {0};
	int err = last_suspect_add(t, volume_id, check.suspect, why);
	if (err != OXE_NOENT) {
		if (volume_backups_check(t, volume_id, &check, &found, why) == 0) {
			(void)!last_recount(t, volume_id, &found.backups, &check.inventory, why);
			err = 0;
		}
	} else if (target_writable_check(t->backups, t->public.name, why) == 0) {
		/* The cluster that makes these backups reads it in the target. No check of this one would take it out of the status again. */
		err = repo_check(t->public.target, volume_id, &check, &t->control, &found,
				 &(struct objects_why){""});
	} else {
		err = 0;
	}
	backup_list_free(&found.backups);
	return err;
}

bool backup_damage_check(struct backup_target *target, const struct image *image)
{
	struct open_target *t = container_of(target, struct open_target, public);
	struct node_why why;
	assert(t->run);
	if (!image->damage_seen.len_bytes || target->target->format != TARGET_OXBOW)
		return true;
	/* The job's own result names the damage, whatever becomes of this. */
	for (unsigned tries = 1; damage_check_try(t, image, &why) != 0; tries++)
		if (tries == DAMAGE_TRIES || job_sleep(t->run, DAMAGE_RETRY_NS, &why) != 0)
			return false;
	return true;
}

/* If there has been no check, the first one is given time from the daemon's start. */
bool backup_check_is_overdue(const struct backups *b, const struct backup_last *last, int64_t clock_ahead_s)
{
	return last->usable_wall_ns &&
	       node_wall_distance_ns(b->node, u64_or(last->checked_wall_ns, b->started_wall_ns) -
						      (uint64_t)clock_ahead_s * NS_PER_S) >
		       BACKUP_CHECK_OVERDUE_NS;
}

static uint64_t check_due_ns(const struct node *n, const struct document *last, uint64_t age_ns)
{
	const uint64_t checked_ns = document_u64(last->value, "checked_wall_ns");
	if (!document_u64(last->value, "good_count"))
		return UINT64_MAX;
	return last_check_has_failed(last) || node_wall_distance_ns(n, checked_ns) > age_ns
		       ? 0
		       : checked_ns + age_ns;
}

/* The volumes with backups in that target whose last check is older, or has failed. To be free()d. */
static struct id_list unchecked_find(const struct node *n, const char *target, uint64_t age_ns)
{
	struct id_list due = {0};
	document_for_each(d, node_facts(n), DOCUMENT_LAST_BACKUP)
	{
		const struct uuid volume_id = document_uuid(d->value, "volume");
		if (document_is(d->value, "target", target) &&
		    check_due_ns(n, d, age_ns) <= rt_wall_ns(node_rt(n)))
			id_push(&due, &volume_id);
	}
	return due;
}

/* 0: this cluster locks nothing there. */
static uint64_t lock_period_ns(const struct document *target)
{
	return !target || js_true(js_get(target->value, "is_read_only"))
		       ? 0
		       : document_u64(target->value, "immutable_s") * NS_PER_S;
}

/* The wall time from which its locks have less than `ns` left. */
static uint64_t locks_short_ns(const struct document *target, uint64_t ns)
{
	return lock_period_ns(target) ? u64_max(document_u64(target->value, "locked_until_wall_ns"), ns) - ns
				      : UINT64_MAX;
}

/* When the period was set or raised, until a renewal has covered all that was written with the former one; else 0. */
static uint64_t raised_wall_ns(const struct document *target)
{
	return lock_period_ns(target) ? document_u64(target->value, "raised_wall_ns") : 0;
}

/* A job locks for the period that the target had when the job opened it. */
static bool has_earlier_writer(const struct node *n, const struct document *target)
{
	document_for_each(d, node_facts(n), DOCUMENT_JOB)
	{
		const char *kind = document_text(d->value, "kind");
		if ((strcmp(kind, "backup") == 0 || strcmp(kind, "collect") == 0) &&
		    document_is(d->value, "target", target->name) &&
		    !document_u64(d->value, "ended_wall_ns") &&
		    document_u64(d->value, "created_wall_ns") <= raised_wall_ns(target))
			return true;
	}
	return false;
}

bool backup_locks_are_overdue(const struct node *n, const struct document *target)
{
	return raised_wall_ns(target) ||
	       locks_short_ns(target, lock_period_ns(target)) < rt_wall_ns(node_rt(n));
}

static uint64_t renewal_due_ns(const struct node *n, const struct document *target)
{
	return raised_wall_ns(target) && !has_earlier_writer(n, target)
		       ? 0
		       : locks_short_ns(target, repo_lock_due_ns(lock_period_ns(target)));
}

static bool locks_are_due(const struct node *n, const char *target)
{
	return renewal_due_ns(n, document_find(node_facts(n), DOCUMENT_TARGET, target)) <=
	       rt_wall_ns(node_rt(n));
}

static int locks_renew(struct open_target *t, struct node_why *why)
{
	struct node *n = t->backups->node;
	const char *name = t->public.name;
	const struct document *d = target_document(t->backups, name);
	const uint64_t period_ns = lock_period_ns(d), raised_ns = raised_wall_ns(d);
	const bool covers_all = raised_ns && !has_earlier_writer(n, d);
	const uint64_t until_ns = rt_wall_ns(node_rt(n)) + repo_lock_full_ns(period_ns);
	struct objects_why said = {""};
	uint64_t freed_bytes;
	int err = repo_locks_renew(t->public.target, period_ns, until_ns, &freed_bytes, &said);
	if (err)
		return target_failed(t, err == OXE_DIFFERS ? OXE_NOTREADY : err, &said, why);
	LOG_INFO("target.locks_renewed", "the locks of the target's backups were renewed",
		 F_STR("target", name), F_U64("freed_bytes", freed_bytes));
	d = target_document(t->backups, name);
	if (lock_period_ns(d) != period_ns || raised_wall_ns(d) != raised_ns) /* changed meanwhile */
		return 0;
	struct js *record = js_copy(d->value);
	js_set_u64(record, "locked_until_wall_ns", until_ns);
	if (covers_all)
		js_set_u64(record, "raised_wall_ns", 0);
	err = document_put(n, DOCUMENT_TARGET, name, record, d->revision, why);
	return err == OXE_DIFFERS ? OXE_NOTREADY : err;
}

static void checks_request(struct duty *duty, const struct uuid *unused)
{
	struct backups *b = duty->ctx;
	struct node *n = b->node;
	struct job job = {.kind = "check"};
	(void)unused;
	for (const char *next; node_leads(n) && (next = backup_target_next(b, job.target)) != NULL;) {
		snprintf(job.target, sizeof(job.target), "%s", next);
		struct id_list due = unchecked_find(n, job.target, BACKUP_CHECK_EVERY_NS);
		const bool renews = locks_are_due(n, job.target);
		const uint64_t target_revision = target_document(b, job.target)->revision;
		bool is_due = due.count > 0 || renews, is_urgent = renews, created;
		for (size_t i = 0; i < due.count; i++)
			is_urgent |= last_check_has_failed(last_document(n, &due.ids[i], job.target));
		free(due.ids);
		document_for_each(d, is_due ? node_facts(n) : NULL, DOCUMENT_JOB)
		{
			uint64_t ended_ns = document_u64(d->value, "ended_wall_ns");
			/* A job that has failed may fail again, unless the target's settings were changed since. */
			const bool may_succeed = document_is(d->value, "state", job_state_name(JOB_DONE)) ||
						 d->revision < target_revision;
			if (document_is(d->value, "kind", job.kind) &&
			    document_is(d->value, "target", job.target))
				is_due &= ended_ns && ((is_urgent && may_succeed) ||
						       node_wall_distance_ns(n, ended_ns) >
							       (renews ? RENEW_RETRY_NS : RETRY_NS));
		}
		if (!is_due)
			continue;
		struct node_why why;
		job.id = rt_random_uuid(node_rt(n));
		job.spec = js_object();
		snprintf(job.subject, sizeof(job.subject), "target %s", job.target);
		(void)!jobs_submit(b->jobs, &job, &created, &why); /* it is still due at the next look */
		js_free(job.spec);
	}
}

static void checks_find(struct duty *duty)
{
	const struct node *n = duty->node;
	const struct facts *facts = node_leads(n) ? node_facts(n) : NULL;
	uint64_t first_ns = UINT64_MAX;
	document_for_each(d, facts, DOCUMENT_LAST_BACKUP) first_ns =
		u64_min(first_ns, check_due_ns(n, d, BACKUP_CHECK_EVERY_NS));
	document_for_each(d, facts, DOCUMENT_TARGET) first_ns = u64_min(first_ns, renewal_due_ns(n, d));
	if (first_ns <= rt_wall_ns(node_rt(n)))
		duty_offer(duty, NULL, 0);
	else
		duty_due_at(duty, first_ns);
}

void checks_start(struct backups *b)
{
	b->checking =
		(struct duty){"backup-checks",
			      b,
			      checks_find,
			      checks_request,
			      .news = NEWS_PLACEMENT | NEWS_OF(DOCUMENT_LAST_BACKUP) | NEWS_OF(DOCUMENT_JOB),
			      .urgent_news = NEWS_OF(DOCUMENT_TARGET),
			      .rest_ns = LOOK_REST_NS};
	duty_start(b->node, &b->checking);
}

int check_job_run(void *backups, struct job_run *run, struct node_why *why)
{
	struct backups *b = backups;
	const char *target = job_of(run)->target;
	struct open_target *t = NULL;
	struct node_why first_why;
	int first_err = 0, err = job_turn(run, why);
	if (!err && (err = target_open_for_job(b, run, &t, why)) == OXE_NOENT)
		return 0; /* the target was removed */
	if (!err && locks_are_due(b->node, target)) {
		job_turn_end(run); /* it needs little memory, and may take hours */
		first_err = locks_renew(t, &first_why);
		err = job_turn(run, why);
	}
	/* Also those that will be due soon, so that volumes share a job. */
	struct id_list due = unchecked_find(b->node, target, BACKUP_CHECK_EVERY_NS / 2);
	/* One volume's fault must not hold up the others, also if several such volumes are neighbours. */
	const size_t first = due.count ? rt_random_u64(node_rt(b->node)) % due.count : 0;
	for (size_t i = 0, errors_in_a_row = 0; !err && i < due.count; i++) {
		const struct uuid *id = &due.ids[(first + i) % due.count];
		const struct document *last = last_document(b->node, id, target);
		struct repo_check check = {.inventory = inventory_of(last ? last->value : NULL)};
		struct repo_verified found = {0};
		err = volume_backups_check(t, id, &check, &found, why);
		if (!err)
			err = last_recount(t, id, &found.backups, &check.inventory, why);
		backup_list_free(&found.backups);
		errors_in_a_row = err && err != OXE_CORRUPT && err != OXE_VERSION ? errors_in_a_row + 1 : 0;
		if (err && err != OXE_CANCELLED && errors_in_a_row < ERRORS_IN_A_ROW_MAX) {
			first_why = first_err ? first_why : *why;
			first_err = first_err ? first_err : err;
			err = 0;
		}
		for (size_t left = i + 1; errors_in_a_row == ERRORS_IN_A_ROW_MAX && left < due.count; left++)
			last_check_failed(b, run, target, &due.ids[(first + left) % due.count], why);
		/* Many volumes take long, and backups must not wait for all of them. */
		job_turn_end(run);
		if (!err)
			err = job_turn(run, why);
	}
	free(due.ids);
	target_leave(t);
	if (!err && first_err)
		*why = first_why;
	return err ? err : first_err;
}
