/*
 * restore_show.c: what the API says about a volume whose content is incomplete.
 *
 *     state       its job
 *     queued      waits for a turn
 *     running     copies
 *     waiting     met an error that may pass, or is a standby's whose source was replaced; "message" says which
 *     following   is a standby's, and has applied the latest backup or restore point that it saw
 *     stopped     failed, was cancelled, or is gone. The volume stays closed until that is undone (V21), or a user acts
 */
#include "control/restore/restore_impl.h"

#include "base/text.h"
#include "control/restore/restore_standby.h"
#include "control/restore/restore_status.h"
#include "data/export/engine_instant.h"

#define CHECK_GRACE_S	60u  /* for a listing of the target */
#define BEAT_SILENCE_S	180u /* longer than a restart of the source */
#define POINT_SILENCE_S 660u /* without heartbeats: two of an idle volume's points, and a minute */
#define POINT_GAP_MAX_S 3600u

static const char *state_of(const struct job *job, bool is_standby)
{
	if (uuid_is_nil(&job->id) || job_has_ended(job) || (job->state == JOB_ENDING && job->error))
		return "stopped";
	if (job->state == JOB_WAITING)
		return "waiting";
	if (is_standby && strcmp(job->kind, "demote") != 0 && js_text(js_get(job->checkpoint, "backup_id")) &&
	    !js_text(js_get(job->checkpoint, "applying")))
		return "following";
	return job->state == JOB_QUEUED ? "queued" : "running";
}

/* By this site's clock, for data with that time. */
static uint64_t lag_begin_ns(const struct job *job, uint64_t data_wall_ns)
{
	return u64_or(document_u64(job->checkpoint, "lag_begin_ms") * NS_PER_MS, data_wall_ns);
}

/* What to add to that now. Its checkpoint is not stored for each heartbeat, and may be by another clock. */
static int64_t lag_begin_shift_ms(struct restores *r, const struct job *job)
{
	struct standby_status status;
	standby_status_decode(job->checkpoint, &status);
	const struct uuid source_id = document_uuid(job->spec, "source_volume_id");
	const struct point_position at = {status.point_id, .place = status.point_place};
	const uint64_t until_ms = point_beat_heard(r->backups, job->target, &source_id, &at).until_ms;
	const int64_t loss_ms = standby_clock_loss_ms(r, job->target, &status);
	return (int64_t)(until_ms - u64_min(until_ms, status.data_ms)) - (loss_ms > 0 ? loss_ms : 0);
}

/* If its backups do not say when the next is overdue, the source's schedule may leave out a long weekend. NULL, or a text to be free()d. */
static char *source_silence(const struct job *job, uint64_t now_wall_ns)
{
	const uint64_t day_s = 86400, gap_s = document_u64(job->checkpoint, "schedule_gap_s");
	const uint64_t overdue_s = document_u64(job->checkpoint, "overdue_s");
	uint64_t created_wall_ns, checked_wall_ns;
	const bool is_at_point = !js_true(js_get(job->checkpoint, "points_have_ended")) &&
				 js_time(js_get(job->checkpoint, "point"), &created_wall_ns);
	if ((!is_at_point && !js_time(js_get(job->checkpoint, "backup_created"), &created_wall_ns)) ||
	    !js_time(js_get(job->checkpoint, "checked"), &checked_wall_ns))
		return NULL;
	created_wall_ns = is_at_point ? lag_begin_ns(job, created_wall_ns) : created_wall_ns;
	const unsigned long long age_s = (u64_max(now_wall_ns, created_wall_ns) - created_wall_ns) / NS_PER_S;
	const uint64_t silence_s =
		u64_max(js_true(js_get(job->checkpoint, "has_heartbeat")) ? BEAT_SILENCE_S : POINT_SILENCE_S,
			3 * u64_min(document_u64(job->checkpoint, "point_gap_ms") / 1000, POINT_GAP_MAX_S));
	const bool has_stopped = is_at_point ? checked_wall_ns > created_wall_ns + silence_s * NS_PER_S
				 : overdue_s ? checked_wall_ns / NS_PER_S > overdue_s
					     : gap_s && age_s > 4 * day_s && age_s / 3 > gap_s;
	if (!has_stopped)
		return NULL;
	const uint64_t unit_s = age_s >= 2 * day_s ? day_s : age_s >= 7200 ? 3600 : 60;
	return mem_printf("%s is %llu %s old",
			  is_at_point ? "its last restore point"
				      : "its source's scheduled backups have stopped: the last one",
			  age_s / unit_s,
			  unit_s == day_s  ? "days"
			  : unit_s == 3600 ? "hours"
					   : "minutes");
}

/* A standby may take one interval to apply a backup, and may miss one look at its target. NULL, or a text to be free()d. */
static char *standby_behind(const struct job *job, uint64_t now_wall_ns)
{
	const uint64_t interval_s = u64_or(document_u64(job->spec, "interval_s"), STANDBY_INTERVAL_S);
	const char *applying = js_text(js_get(job->checkpoint, "applying"));
	uint64_t since_wall_ns;
	if (!js_time(js_get(job->checkpoint, applying ? "applying_since" : "checked"), &since_wall_ns))
		since_wall_ns = job->created_wall_ns;
	const unsigned long long passed_s = (u64_max(now_wall_ns, since_wall_ns) - since_wall_ns) / NS_PER_S;
	if (uuid_is_nil(&job->id) || passed_s <= (applying ? interval_s : 2 * interval_s + CHECK_GRACE_S))
		return source_silence(job, now_wall_ns);
	return applying
		       ? mem_printf("after %llu s it has not finished applying backup %s", passed_s, applying)
		       : mem_printf("it has not checked its target for %llu s", passed_s);
}

static struct js *standby_show(struct rt *rt, const struct job *job, const struct restore_status *status)
{
	static const char *const members[] = {"backup",	 "backup_id",	   "backup_created", "applying",
					      "checked", "active_cluster", "point"};
	struct js *o = js_object();
	const uint64_t created_wall_ns = status->backup_wall_ns;
	for (size_t i = 0; i < ARRAY_COUNT(members); i++)
		js_set_text(o, members[i], js_text(js_get(job->checkpoint, members[i])));
	js_set_bool(o, "keeps_id", js_true(js_get(job->spec, "keep_id")));
	js_set_bool(o, "is_demoting", strcmp(job->kind, "demote") == 0);
	js_set_bool(o, "is_handed_over", *document_text(job->checkpoint, "handed_over_id"));
	js_set_bool(o, "is_source_gone", *document_text(js_get(job->spec, "source_now"), "fate"));
	js_set_text(o, "behind", *status->behind ? status->behind : NULL);
	js_set(o, "lag_s", js_null());
	if (created_wall_ns)
		js_set_u64(o, "lag_s",
			   (u64_max(rt_wall_ns(rt), created_wall_ns) -
			    u64_min(rt_wall_ns(rt), created_wall_ns)) /
				   NS_PER_S);
	return o;
}

/* Why the job is not working. */
static const char *message_of(const struct job *job, const char *state)
{
	if (strcmp(state, "queued") == 0)
		return "it is queued behind other jobs of its node";
	if (strcmp(state, "waiting") == 0)
		return job->why.message;
	if (strcmp(state, "stopped") != 0)
		return "";
	if (job->error == OXE_CANCELLED)
		return "its job was cancelled";
	return job->error ? job->why.message : "it was interrupted, and has no job";
}

static void hint_add(struct text *out, const char *kind, const struct job *job, const char *name)
{
	const char *backup = document_text(job->spec, "backup"),
		   *snapshot = document_text(job->spec, "snapshot");
	const char *safety = document_text(job->spec, "safety_snapshot"),
		   *target = *job->target ? job->target : "TARGET";
	if (incomplete_name_is(name))
		text_printf(out, "repeat the command that was creating it, or delete it");
	else if (strcmp(job->kind, "demote") == 0)
		text_printf(out, "to go on: oxbow volume demote %s; to use it: oxbow volume promote %s", name,
			    name);
	else if (strcmp(kind, "standby") == 0)
		text_printf(out,
			    "to follow again: oxbow backup restore %s %s --standby --target %s; to use it: "
			    "oxbow volume promote %s",
			    *backup ? backup : "VOLUME", name, target, name);
	else if (strcmp(kind, "revert") == 0)
		text_printf(out, "to resume: oxbow volume revert %s@%s", name,
			    *snapshot ? snapshot : "SNAPSHOT");
	else if (strcmp(kind, "instant") == 0)
		text_printf(out, "to resume: oxbow backup restore %s %s --instant --target %s",
			    *backup ? backup : "VOLUME@NAME", name, target);
	else if (strcmp(kind, "import") == 0)
		text_printf(out, "unless 'oxbow volume import' is still running, delete the volume");
	else if (job->error == OXE_CORRUPT && restore_job_point_ms(job))
		text_printf(out, "restore an earlier time with --into %s; see 'oxbow backup list %.*s'", name,
			    (int)strcspn(backup, "@"), backup);
	else if (restore_job_point_ms(job))
		text_printf(out, "to resume: oxbow backup restore %.*s --into %s --target %s --at %s",
			    (int)strcspn(backup, "@"), backup, name, target,
			    document_text(job->spec, "point"));
	else if (job->error == OXE_CORRUPT)
		text_printf(
			out,
			"restore another backup with --into %s, or all that can be read of this one: oxbow "
			"backup restore %s --into %s --target %s --skip-damaged",
			name, backup, name, target);
	else
		text_printf(out, "to resume: oxbow backup restore %s --into %s --target %s%s",
			    *backup ? backup : "VOLUME@NAME", name, target,
			    js_true(js_get(job->spec, "skip_damaged")) ? " --skip-damaged" : "");
	if (*safety)
		text_printf(out, "; to undo: oxbow volume revert %s@%s", name, safety);
}

/* Unless it returns NULL, the caller clears the job too. */
static struct restore_status *status_get(struct restores *r, const struct node_volume *v, struct job *job)
{
	if (!r)
		return NULL;
	const struct uuid *volume_id = &v->info.id;
	const char *name = v->info.name;
	const struct facts *facts = node_facts(r->node);
	const struct fact_volume *record = facts ? facts_volume(facts, volume_id) : NULL;
	const struct incomplete marker = v->snapshots.marker;
	struct text hint = {0};
	bool has_marker = !uuid_is_nil(&marker.snapshot_id);
	if (!has_marker && !(record && record->is_incomplete) && !incomplete_name_is(name))
		return NULL;
	/* A finished job belongs to an earlier restore. */
	if (restore_job_find(r, volume_id, job) && job->state == JOB_DONE)
		job_clear(job);
	const char *kind = has_marker				       ? incomplete_kind_name(marker.kind)
			   : strcmp(job->kind, "instant-restore") == 0 ? "instant"
			   : *job->kind				       ? job->kind
								       : "unknown";
	bool is_standby = strcmp(kind, "standby") == 0;
	const char *state = state_of(job, is_standby);
	const char *successor_id = document_text(job->checkpoint, "successor_id");
	char *replaced = NULL;
	if (strcmp(state, "following") == 0 && *successor_id) {
		state = "waiting";
		replaced = mem_printf(STANDBY_REPLACED_FORMAT, successor_id);
		text_printf(&hint,
			    "follow that one with 'oxbow backup restore %s NAME --standby --target %s', and "
			    "delete or promote %s",
			    successor_id, job->target, name);
		const char *source = document_text(job->checkpoint, "source_name");
		if (*source && !document_is(job->spec, "backup", source))
			text_printf(
				&hint,
				". Its own source is now named %s. To stay with that, cancel the standby's "
				"job and run 'oxbow backup restore %s %s --standby --target %s'",
				source, document_text(job->spec, "source_volume_id"), name, job->target);
	} else if (strcmp(state, "stopped") == 0 && volume_io_can_undo(&marker)) {
		text_printf(&hint, "%s gets its previous content back by itself, usually within a minute",
			    name);
	} else if (strcmp(state, "stopped") == 0) {
		hint_add(&hint, kind, job, name);
	} else if (strcmp(state, "waiting") == 0) {
		text_add(&hint, job->why.hint);
	}

	struct instant_status instant;
	(void)engines_instant_status(node_engines(r->node), volume_id, &instant);
	char *behind = is_standby ? standby_behind(job, rt_wall_ns(node_rt(r->node))) : NULL;
	const char *message = strcmp(kind, "import") == 0 ? "" : message_of(job, state);
	struct restore_status *status = mem_alloc(sizeof(*status));
	*status = (struct restore_status){.kind = mem_strdup(kind),
					  .state = mem_strdup(state),
					  .target = mem_strdup(job->target),
					  .message = replaced ? replaced : mem_strdup(message),
					  .hint = mem_strdup(text_get(&hint)),
					  .waiting_requests = instant.waiting_count,
					  .waiting_ms = instant.waiting_ns / NS_PER_MS,
					  .is_standby = is_standby,
					  .behind = behind ? behind : mem_strdup("")};
	const char *time = js_text(js_get(job->checkpoint, "point")) ? "point" : "backup_created";
	if (!is_standby || !js_time(js_get(job->checkpoint, time), &status->backup_wall_ns))
		status->backup_wall_ns = 0;
	else
		status->backup_wall_ns = lag_begin_ns(job, status->backup_wall_ns) +
					 (uint64_t)lag_begin_shift_ms(r, job) * NS_PER_MS;
	text_free(&hint);
	return status;
}

struct restore_status *restore_status_get(struct restores *r, const struct node_volume *v)
{
	struct job job;
	struct restore_status *status = status_get(r, v, &job);
	if (status)
		job_clear(&job);
	return status;
}

void restore_status_free(struct restore_status *status)
{
	if (!status)
		return;
	free(status->kind);
	free(status->state);
	free(status->target);
	free(status->message);
	free(status->hint);
	free(status->behind);
	free(status);
}

struct js *restore_show(struct restores *r, const struct node_volume *v)
{
	struct job job;
	struct restore_status *status = status_get(r, v, &job);
	if (!status)
		return js_null();
	struct js *o = js_object();
	js_set_text(o, "kind", status->kind);
	js_set_text(o, "state", status->state);
	js_set_uuid(o, "job_id", &job.id);
	js_set_text(o, "source",
		    js_text(js_get(job.spec, js_get(job.spec, "snapshot") ? "snapshot" : "backup")));
	js_set_text(o, "target", *job.target ? job.target : NULL);
	js_set_u64(o, "done_bytes", job.done_bytes);
	js_set_u64(o, "total_bytes", job.total_bytes);
	js_set_text(o, "message", status->message);
	js_set_text(o, "hint", status->hint);
	js_set_u64(o, "waiting_requests", status->waiting_requests);
	js_set_u64(o, "waiting_ms", status->waiting_ms);
	js_set(o, "standby", status->is_standby ? standby_show(node_rt(r->node), &job, status) : js_null());
	restore_status_free(status);
	job_clear(&job);
	return o;
}
