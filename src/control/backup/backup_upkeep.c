/* backup_upkeep.c: the jobs that look after a target's content: "verify" and "collect". See backup.h. */
#include "control/backup/backup_history.h"
#include "control/backup/backup_impl.h"
#include "control/backup/backup_term.h"

#include "backup/parallel.h"
#include "backup/repo/repo_point.h"
#include "base/log.h"
#include "base/uuid_derive.h"

#include <stdio.h>

#define COLLECT_DELAY_NS  NS_PER_S /* so that a series of deletions shares one collection */
#define DAMAGED_NAMES_MAX 100u
#define TIDY_WIDTH	  4u
#define TIDY_REST_NS	  (600 * NS_PER_S)

/* Turns the progress of one call into the job's, and passes the job's rate limit on. */
struct stage {
	struct job_run *run;
	struct node *node;
	uint64_t before_bytes, own_bytes, all_bytes; /* all 0: the call is the whole job */
};

void control_rate_set(struct repo_control *control, const struct job_run *run, struct node *n)
{
	uint64_t limit = job_of(run)->limit_bytes_per_s, node_limit = node_job_rate(n);
	control->rate_bytes_per_s =
		limit && node_limit ? u64_min(limit, node_limit) : u64_max(limit, node_limit);
}

static void stage_progress(struct repo_control *control)
{
	const struct stage *s = control->ctx;
	const struct repo_progress *p = &control->progress;
	control_rate_set(control, s->run, s->node);
	if (!s->all_bytes)
		job_progress(s->run, p->done_bytes, p->total_bytes);
	else if (p->total_bytes)
		job_progress(s->run,
			     s->before_bytes +
				     (uint64_t)((unsigned __int128)s->own_bytes *
						u64_min(p->done_bytes, p->total_bytes) / p->total_bytes),
			     s->all_bytes);
}

static void stage_begin(struct open_target *t, struct stage *s)
{
	t->control.on_progress = stage_progress;
	t->control.ctx = s;
	t->control.progress = (struct repo_progress){0};
	stage_progress(&t->control);
}

/* ---- verify. Spec: volume ("": all), backup (an id, or null), is_quick. It goes through the volumes by id, with a checkpoint after each ---- */

static struct uuid volume_id_of(struct open_target *t, const char *ref)
{
	char volume[BACKUP_CLAIM_SIZE];
	snprintf(volume, sizeof(volume), "%.*s", (int)strcspn(ref, "@"), ref);
	struct uuid id;
	return uuid_parse(volume, &id) ? volume_id_here(t->backups->node, volume) : id;
}

void backup_absence_check(struct backup_target *t, const char *ref)
{
	const struct uuid id = volume_id_of(container_of(t, struct open_target, public), ref);
	(void)backup_newer_has_vanished(t, &id, 0);
}

/* `ref` is VOLUME, VOLUME@NAME, or "" for all. */
static void lookup_failed(struct open_target *t, const char *ref, const struct node_why *why)
{
	const struct uuid id = volume_id_of(t, ref);
	last_check_failed(t->backups, t->run, t->public.name, *ref ? &id : NULL, why);
}

/* What the target lists of that volume, or one entry for each if it is "". A volume of which this cluster has stored backups there has an entry
 * even if the target has lost them all. */
static int verify_list(struct open_target *t, const char *volume, struct backup_list *out,
		       struct node_why *why)
{
	struct node *n = t->backups->node;
	struct objects_why said = {""};
	int err = *volume ? catalog_list(t, volume, out, why)
			  : target_failed(t, target_list_volumes(t->public.target, out, &said), &said, why);
	if (err)
		lookup_failed(t, volume, why);
	const struct uuid only_id = volume_id_here(n, volume);
	document_for_each(d, err ? NULL : node_facts(n), DOCUMENT_LAST_BACKUP)
	{
		const struct backup_info entry = {.volume_id = document_uuid(d->value, "volume")};
		if (!err && document_is(d->value, "target", t->public.name) &&
		    document_u64(d->value, "good_count") &&
		    (!*volume || uuid_equal(&entry.volume_id, &only_id)))
			err = target_failed(t, backup_list_add(out, &entry, &said), &said, why);
	}
	return err;
}

int backup_verify(struct backups *b, const struct uuid *id, const char *target, const char *ref,
		  bool is_quick, uint64_t limit_bytes_per_s, bool *created, struct node_why *why)
{
	struct job job = {.id = *id, .kind = "verify", .limit_bytes_per_s = limit_bytes_per_s};
	struct backup_info info = {0};
	struct backup_list list = {0};
	struct open_target *t;
	char volume_id[UUID_TEXT_LEN + 1];
	*created = false;
	int err = target_visit_to_check(b, target, &t, why);
	if (err)
		return err;
	memcpy(job.target, t->public.name, sizeof(job.target));
	if (t->public.target->format == TARGET_LONGHORN) {
		err = why_set(why, OXE_UNSUPPORTED,
			      "target %s holds Longhorn's backups, which Oxbow cannot verify", job.target);
		why_hint(why, "a restore or an export checks every block against its hash");
	} else if (strchr(ref, '@')) {
		err = catalog_find(t, ref, &info, why);
		if (err && err != OXE_NOENT && err != OXE_INVAL)
			lookup_failed(t, ref, why);
		if (!err && !info.is_complete)
			err = why_set(why, OXE_BUSY, "backup %.200s is not complete", ref);
	} else if (*ref && (err = verify_list(t, ref, &list, why)) == 0 && !list.count) {
		err = why_set(why, OXE_NOENT, "target %s has no backup of volume \"%.100s\"", job.target,
			      ref);
		why_hint(why, "see 'oxbow backup list --target %s'", job.target);
	}
	backup_list_free(&list);
	target_leave(t);
	if (err)
		return err;
	snprintf(job.subject, sizeof(job.subject), "%s%.100s", *ref ? "" : "target ",
		 *ref ? ref : job.target);
	job.spec = js_object();
	js_set_text(job.spec, "volume",
		    uuid_is_nil(&info.id) ? ref : uuid_format(&info.volume_id, volume_id));
	js_set_uuid(job.spec, "backup", &info.id);
	js_set_u64(job.spec, "backup_created_ms", incarnation_ms(INCARNATION_OF(&info)));
	js_set_bool(job.spec, "is_quick", is_quick);
	struct request_match asked = REQUEST_EMPTY;
	request_number(&asked, REQUEST_IDENTITY, "quick", is_quick, false, is_quick);
	request_text(&asked, REQUEST_IDENTITY, "volume", uuid_is_nil(&info.id) ? ref : "one backup", NULL,
		     NULL);
	request_origin(&asked, REQUEST_SOURCE, INCARNATION_OF(&info), (struct incarnation){0});
	request_digest_set(job.spec, &asked.digest);
	err = jobs_submit(b->jobs, &job, created, why);
	job_clear(&job);
	return err;
}

/* The listed volume with the lowest id above `after`, and the stage that it makes. False: there is none. */
static bool volume_next(const struct backup_list *list, const struct uuid *after, struct uuid *next,
			struct stage *stage)
{
	*next = (struct uuid){0};
	for (size_t i = 0; i < list->count; i++) {
		const struct uuid *id = &list->backups[i].volume_id;
		if (memcmp(id, after, sizeof(*id)) > 0 &&
		    (uuid_is_nil(next) || memcmp(id, next, sizeof(*id)) < 0))
			*next = *id;
	}
	stage->before_bytes = stage->own_bytes = stage->all_bytes = 0;
	for (size_t i = 0; i < list->count; i++) {
		int order = memcmp(&list->backups[i].volume_id, next, sizeof(*next));
		stage->before_bytes += order < 0 ? list->backups[i].stored_bytes : 0;
		stage->own_bytes += order == 0 ? list->backups[i].stored_bytes : 0;
		stage->all_bytes += list->backups[i].stored_bytes;
	}
	return !uuid_is_nil(next);
}

/* The job's checkpoint with one more volume's findings. */
static struct js *findings_add(const struct node *n, const struct job *job, const struct uuid *volume_id,
			       const struct repo_verified *found, uint64_t damaged_points)
{
	const struct js *before = job->checkpoint;
	struct js *o = js_object(), *names = js_array();
	js_push_all(names, js_get(before, "damaged"));
	for (size_t i = 0; i < found->backups.count; i++) {
		const struct backup_info *info = &found->backups.backups[i];
		char name[2 * BACKUP_NAME_SIZE];
		if (!info->damaged_bytes)
			continue;
		snprintf(name, sizeof(name), "%.64s@%.64s", info->volume_name, info->name);
		if (js_length(names) == DAMAGED_NAMES_MAX)
			break;
		js_push_text(names, name);
		LOG_ERROR("backup.damaged",
			  "a backup is damaged; the volume's next backup sends those parts again",
			  F_STR("backup_name", name), F_STR("target", job->target),
			  F_U64("damaged_bytes", info->damaged_bytes),
			  F_STR("cause", found->first_damage.text));
	}
	const char *cause = document_text(before, "first_damage");
	js_set_text(o, "first_damage", *cause ? cause : found->first_damage.text);
	js_set_uuid(o, "last_volume", volume_id);
	js_set_u64(o, "backup_count", document_u64(before, "backup_count") + found->backups.count);
	js_set_u64(o, "damaged_count", document_u64(before, "damaged_count") + found->damaged_count);
	js_set(o, "damaged", names);
	js_set_u64(o, "damaged_point_count", document_u64(before, "damaged_point_count") + damaged_points);
	struct backup_last last;
	const bool is_missing = backup_last_get(n, volume_id, job->target, &last) && last.missing_wall_ns;
	js_set_u64(o, "missing_count", document_u64(before, "missing_count") + is_missing);
	return o;
}

static int points_verify(struct open_target *t, const struct uuid *volume_id, struct repo_verified *found,
			 bool is_deep, uint64_t *damaged_count, struct node_why *why)
{
	struct objects_why said = {""}, first = {""};
	struct point_position at;
	size_t i = 0;
	while (i < found->backups.count && !backup_point_position(&found->backups.backups[i], &at))
		i++;
	if (i == found->backups.count)
		return 0;
	uint64_t good_ms = 0;
	const struct backup_info *latest = &found->backups.backups[found->backups.count - 1];
	int err = is_deep ? repo_points_verify(t->public.target, volume_id, at.wall_ms, &t->control,
					       damaged_count, &first, &said)
			  : 0;
	/* A new chain has points before its backup is complete. */
	if (!err && (backup_point_position(latest, &at) || latest->damaged_bytes))
		err = repo_points_cut(t->public.target, &found->backups, &good_ms, &said);
	if (good_ms && !*damaged_count) {
		*damaged_count = 1;
		(void)objects_fail(
			&first, OXE_CORRUPT,
			"A restore point of %s is missing or damaged, so none after %s can be restored.",
			latest->volume_name, js_time_format(good_ms * NS_PER_MS, (char[JS_TIME_MAX]){0}));
	}
	if (!*found->first_damage.text)
		found->first_damage = first;
	return target_failed(t, err, &said, why);
}

int verify_job_run(void *backups, struct job_run *run, struct node_why *why)
{
	struct backups *b = backups;
	const struct job *job = job_of(run);
	const struct uuid backup_id = document_uuid(job->spec, "backup");
	bool is_deep = !js_true(js_get(job->spec, "is_quick"));
	char volume[BACKUP_CLAIM_SIZE];
	struct open_target *t = NULL;
	struct backup_list list = {0};
	struct stage stage = {run, b->node};
	struct uuid last = document_uuid(job->checkpoint, "last_volume"), next;
	snprintf(volume, sizeof(volume), "%s", document_text(job->spec, "volume"));
	int err = job_turn(run, why);
	if (!err)
		err = target_open_for_job(b, run, &t, why);
	if (!err)
		err = verify_list(t, volume, &list, why);
	for (; !err && volume_next(&list, &last, &next, &stage); last = next) {
		struct repo_verified found = {0};
		struct objects_why said = {""};
		struct repo_check check = {.percent = is_deep ? 100 : 0};
		if (uuid_is_nil(&backup_id))
			check.suspect =
				image_range_span(last_suspect(last_document(b->node, &next, job->target)),
						 damage_unrecorded(t, &next));
		stage_begin(t, &stage);
		err = uuid_is_nil(&backup_id)
			      ? repo_check(t->public.target, &next, &check, &t->control, &found, &said)
			      : repo_verify(t->public.target, &next, &backup_id, is_deep, &t->control, &found,
					    &said);
		err = target_failed(t, err, &said, why);
		if (err && (err != OXE_NOENT || uuid_is_nil(&backup_id))) /* else that backup was deleted */
			last_check_failed(b, run, job->target, &next, why);
		uint64_t damaged_points = 0;
		if (!err && uuid_is_nil(&backup_id))
			err = points_verify(t, &next, &found, is_deep, &damaged_points, why);
		/* One good backup says nothing about the volume's others. */
		if (!err)
			err = uuid_is_nil(&backup_id) || found.damaged_count
				      ? damage_note(t, &next, &found, check.suspect, why)
				      : damage_recount(t, &next, why);
		if (!err && uuid_is_nil(&backup_id))
			err = last_suspect_clear(t, &next, check.suspect, why);
		if (!err)
			err = last_recount(t, &next, &found.backups,
					   uuid_is_nil(&backup_id) ? &check.inventory : NULL, why);
		if (!err)
			err = job_checkpoint(run, findings_add(b->node, job, &next, &found, damaged_points),
					     why);
		backup_list_free(&found.backups);
	}
	if (!err && list.unreadable_count)
		err = why_set(why, OXE_CORRUPT,
			      "the records of %zu volumes in target %s cannot be read: %.300s",
			      list.unreadable_count, job->target, list.unreadable_why.text);
	if (!err && !*volume)
		err = damage_forget_unlisted(t, &list, why);
	backup_list_free(&list);
	target_leave(t);
	return err;
}

/* ---- collect. Spec: volume, abandoned. It stores a checkpoint before it reads the target, so until then it covers later deletions too ---- */

int collect_request(struct backups *b, const char *target, const struct uuid *volume_id,
		    const char *volume_name, const struct uuid *abandoned_id, struct node_why *why)
{
	struct node *n = b->node;
	/* Asking again for an abandoned backup is the same job. */
	struct job job = {.id = abandoned_id ? uuid_derive(abandoned_id) : rt_random_uuid(node_rt(n)),
			  .kind = "collect"};
	bool created;
	node_facts_catch_up(n);
	document_for_each(d, abandoned_id ? NULL : node_facts(n), DOCUMENT_JOB)
	{
		const struct uuid its_volume = document_uuid(js_get(d->value, "spec"), "volume");
		if (document_is(d->value, "kind", job.kind) && uuid_equal(&its_volume, volume_id) &&
		    document_is(d->value, "target", target) && !js_get(d->value, "checkpoint") &&
		    !document_u64(d->value, "ended_wall_ns") &&
		    !js_true(js_get(d->value, "is_cancel_requested")))
			return 0;
	}
	snprintf(job.subject, sizeof(job.subject), "%.64s", volume_name);
	snprintf(job.target, sizeof(job.target), "%s", target);
	job.spec = js_object();
	js_set_uuid(job.spec, "volume", volume_id);
	if (abandoned_id)
		js_set_uuid(job.spec, "abandoned", abandoned_id);
	int err = jobs_submit(b->jobs, &job, &created, why);
	job_clear(&job);
	return err;
}

int abandoned_delete(struct open_target *t, const struct uuid *volume_id, const struct uuid *id,
		     struct objects_why *said)
{
	struct backup_list list = {0};
	const struct term term = term_held(t->backups->node, volume_id);
	int err = target_list(t->public.target, volume_id, &list, said);
	for (size_t i = 0; !err && i < list.count; i++)
		if (uuid_equal(&list.backups[i].id, id) && !list.backups[i].is_complete)
			err = repo_delete(t->public.target, volume_id, &term, id, 1, said);
	backup_list_free(&list);
	return err == OXE_REVOKED ? 0 : err; /* a later backup has overtaken it, so it is collected */
}

int collect_job_run(void *backups, struct job_run *run, struct node_why *why)
{
	struct backups *b = backups;
	const struct job *job = job_of(run);
	const struct uuid volume_id = document_uuid(job->spec, "volume");
	const struct uuid abandoned_id = document_uuid(job->spec, "abandoned");
	struct open_target *t = NULL;
	struct stage stage = {run, b->node};
	struct repo_collected collected = {0};
	struct objects_why said = {""};
	int err = job_sleep(run, COLLECT_DELAY_NS, why);
	if (!err)
		err = job_turn(run, why);
	if (!err && (err = target_open_for_job(b, run, &t, why)) == OXE_NOENT)
		return 0; /* the target was removed */
	if (!err)
		err = job_checkpoint(run, js_object(), why);
	if (!err)
		err = damage_recount(t, &volume_id, why);
	if (!err)
		err = last_recount(t, &volume_id, NULL, NULL, why);
	if (!err) {
		if (!uuid_is_nil(&abandoned_id))
			err = abandoned_delete(t, &volume_id, &abandoned_id, &said);
		stage_begin(t, &stage);
		if (!err)
			err = repo_collect(t->public.target, &volume_id, &t->control, &collected, &said);
		if (!err && !collected.kept_bytes)
			err = repo_empty_mark(t->public.target, &volume_id, &said);
		err = target_failed(t, err == OXE_DIFFERS ? OXE_NOTREADY : err, &said, why);
	}
	if (!err)
		err = points_collect(t, &volume_id, why);
	target_leave(t);
	if (err)
		return err;
	struct js *result = js_object();
	js_set_u64(result, "freed_bytes",
		   collected.deleted_bytes - u64_min(collected.deleted_bytes, collected.written_bytes));
	js_set_u64(result, "kept_bytes", collected.kept_bytes);
	job_result(run, result);
	return 0;
}

/* ---- volumes that have no backups left, and no mark that says so. Each new leader goes through each target once ---- */

struct tidying {
	struct open_target *t;
	struct uuid *ids;
};

static int volume_tidy(void *ctx, size_t index, struct objects_why *said)
{
	const struct tidying *tidying = ctx;
	const struct uuid *id = &tidying->ids[index];
	struct node *n = tidying->t->backups->node;
	struct backup_last last;
	if (node_is_stopping(n))
		return OXE_SHUTDOWN;
	if (history_is_standby(n, id) ||
	    (backup_last_get(n, id, tidying->t->public.name, &last) && last.usable_wall_ns))
		return 0;
	const int err = repo_empty_mark(tidying->t->public.target, id, said);
	return err == OXE_CORRUPT || err == OXE_VERSION ? 0 : err; /* listings report that */
}

static void targets_tidy(struct duty *duty, const struct uuid *unused)
{
	struct backups *b = duty->ctx;
	char target[POOL_NAME_MAX + 1] = "";
	struct js *untidy = js_object();
	(void)unused;
	for (const char *next; !node_is_stopping(b->node) && (next = backup_target_next(b, target));) {
		struct tidying tidying = {0};
		struct objects_why said = {""};
		struct node_why why;
		size_t count;
		snprintf(target, sizeof(target), "%s", next);
		if ((b->untidy && !js_get(b->untidy, target)) || target_writable_check(b, target, &why) != 0)
			continue;
		if (target_visit(b, target, 0, &tidying.t, &why) != 0 ||
		    repo_named_list(tidying.t->public.target, &tidying.ids, &count, &said) != 0 ||
		    parallel_run(count, TIDY_WIDTH, volume_tidy, &tidying, &said) != 0)
			js_set_bool(untidy, target, true);
		target_leave(tidying.t);
		free(tidying.ids);
	}
	js_free(b->untidy);
	b->untidy = untidy;
}

static void untidy_find(struct duty *duty)
{
	const struct backups *b = duty->ctx;
	if ((b->untidy && !js_length(b->untidy)) || !node_leads(b->node) || !node_facts(b->node))
		return;
	duty->rest_ns = TIDY_REST_NS;
	duty_offer(duty, NULL, 0);
}

void tidying_start(struct backups *b)
{
	b->tidying = (struct duty){"target-tidying", b, untidy_find, targets_tidy, .news = NEWS_PLACEMENT};
	duty_start(b->node, &b->tidying);
}
