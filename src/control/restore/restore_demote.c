/*
 * restore_demote.c: turns a volume into a standby of its own backups, so that another cluster can have it.
 *
 *     1. a snapshot keeps its content: a backup's, or "diverged-TIME" if another cluster has taken it over
 *     2. the marker closes it, unless it has changed since. Then step 1 is repeated
 *     3. the backup is marked as handed over (F2)
 *     4. the cluster forgets its backups of the volume, and starts the standby's job
 *
 * restore_stage.h has their stages. From step 2 on, the volume itself says how far the work has come, and only a promotion opens it again (F5).
 */
#include "control/restore/restore_impl.h"

#include "base/log.h"
#include "base/uuid_derive.h"
#include "control/backup/backup_history.h"
#include "control/backup/backup_term.h"
#include "control/backup/point_sender.h"

#include <stdio.h>

#define ROUNDS_MAX 4u
#define POLL_NS	   NS_PER_S

struct demotion {
	struct restores *restores;
	struct job_run *run;
	struct volume_io io;
	char target[POOL_NAME_MAX + 1], volume[UUID_TEXT_LEN + 1];
	struct demotion_status status;
};

static int demotion_move(struct demotion *d, enum stage to, struct node_why *why)
{
	return stage_move(d->run, &d->status.stage, to, demotion_status_encode(&d->status), why);
}

static struct incarnation state_backup(const struct demotion_status *status)
{
	return incarnation_of_ms(status->backup_id, status->backup_created_ms);
}

/* Round 0 has the id of the standby's job. */
static struct uuid round_id(const struct uuid *job_id, uint64_t round)
{
	struct uuid id = uuid_derive(job_id);
	while (round--)
		id = uuid_derive(&id);
	return id;
}

/* ---- keeping the content ---- */

static void diverged_name(uint64_t wall_ns, uint64_t round, char name[POOL_NAME_MAX + 1])
{
	char time[JS_TIME_MAX];
	js_time_format(wall_ns + (round - 1) * NS_PER_S, time);
	snprintf(name, POOL_NAME_MAX + 1, "diverged-%.4s%.2s%.2s-%.2s%.2s%.2s", time, time + 5, time + 8,
		 time + 11, time + 14, time + 17);
}

static int diverged_keep(struct demotion *d, uint64_t round, struct uuid *snapshot_id, struct node_why *why)
{
	char name[POOL_NAME_MAX + 1];
	struct node_snapshot snapshot;
	uint64_t pause_ns;
	bool created;
	*snapshot_id = round_id(&job_of(d->run)->id, round);
	diverged_name(job_of(d->run)->created_wall_ns, round, name);
	d->status = (struct demotion_status){d->status.stage, round};
	memcpy(d->status.diverged_snapshot, name, sizeof(name));
	return demotion_move(d, STAGE_KEEPING, why)
		       ?: node_snapshot_create(d->io.node, d->volume, snapshot_id, name, &created, &pause_ns,
					       &snapshot, why);
}

static int backup_keep(struct demotion *d, uint64_t round, struct uuid *snapshot_id, struct node_why *why)
{
	char name[POOL_NAME_MAX + 1];
	struct restores *r = d->restores;
	const struct backup_request request = {.id = round_id(&job_of(d->run)->id, round),
					       .volume = d->volume,
					       .name = name,
					       .target = d->target,
					       .origin = BACKUP_ORIGIN_HAND_OVER};
	struct job job = {0};
	bool created;
	snprintf(name, sizeof(name), BACKUP_ORIGIN_HAND_OVER "-%.8s",
		 uuid_format(&request.id, (char[UUID_TEXT_LEN + 1]){0}));
	int err = backup_create(r->backups, &request, &created, why);
	while (!err && !job_has_ended(&job)) {
		job_clear(&job);
		err = jobs_wait(r->jobs, &request.id, rt_now_ns(node_rt(r->node)) + POLL_NS, &job, why);
		if (!err && job.state == JOB_WAITING)
			job_waiting(d->run, &job.why);
		else if (!err)
			job_progress(d->run, job.done_bytes, job.total_bytes);
		err = err ? err : job_check(d->run, why);
	}
	if (!err && job.error) {
		*why = job.why;
		err = job.error == OXE_CANCELLED ? why_set(why, OXE_BUSY, "its backup was cancelled")
						 : job.error;
	}
	if (!err) {
		*snapshot_id = document_uuid(job.spec, "snapshot");
		d->status = (struct demotion_status){
			STAGE_SENDING, round, .backup_id = request.id,
			.backup_created_ms = document_u64(job.checkpoint, "created_wall_ns") / NS_PER_MS,
			.sent_bytes = document_u64(job.checkpoint, "sent_bytes")};
		memcpy(d->status.backup, name, sizeof(name));
	}
	job_clear(&job);
	return err;
}

/* A standby that the points lead to the backup need not compare all of its volume with that. If this fails, it does. */
static int points_send(struct demotion *d, struct node_why *why)
{
	struct point_sender *sender;
	int err = 0;
	while (!err && (sender = point_sender_to(d->restores->backups, &d->io.id, d->target)) &&
	       sender->is_running)
		err = job_sleep(d->run, POLL_NS / 20, why);
	if (err || !sender)
		return err;
	sender->is_running = true;
	point_sender_step(d->restores->backups, sender);
	sender->is_running = false;
	return 0;
}

/* ---- closing the volume ---- */

static int unused_check(const struct volume_io *io, struct node_why *why)
{
	if (!engines_is_open(node_engines(io->node), &io->id) && !node_lease_has_host(io->node, &io->id))
		return 0;
	why_set(why, OXE_BUSY, "cannot demote volume \"%s\" while it is attached", io->name);
	why_hint(why, "stop and detach its clients first; see 'oxbow volume clients %s'", io->name);
	return OXE_BUSY;
}

/* OXE_DIFFERS if it has changed since that snapshot, or the snapshot is no longer its ancestor. */
static int unchanged_check(const struct demotion *d, const struct uuid *snapshot_id)
{
	char ref[2 * UUID_TEXT_LEN + 2];
	uint64_t changed_bytes = 0;
	struct node_snapshot snapshot;
	snprintf(ref, sizeof(ref), "%s@%s", d->volume,
		 uuid_format(snapshot_id, (char[UUID_TEXT_LEN + 1]){0}));
	int err = node_snapshot_get(d->io.node, ref, &snapshot, &(struct node_why){0});
	if (!err && snapshot.info.size_bytes != d->io.size_bytes)
		err = OXE_DIFFERS;
	if (!err)
		err = volume_io_changes_count(&d->io, snapshot_id, 1, &changed_bytes);
	return err == OXE_NOENT || changed_bytes ? OXE_DIFFERS : err;
}

/* A backup that is ending no longer reads the volume, but is not yet recorded as its last. */
static int backups_ended_check(const struct demotion *d, struct node_why *why)
{
	struct job job;
	int err = backup_source_check(d->restores->backups, &d->io.id, nullptr, why);
	if (err || !jobs_of_volume(d->restores->jobs, &d->io.id, "backup", &job))
		return err;
	if (!job_has_ended(&job))
		err = why_set(why, OXE_BUSY, "backup %s is still ending", job.subject);
	job_clear(&job);
	return err;
}

/* The reservation keeps clients out until the marker does, so a volume with the marker equals the snapshot (F2). OXE_DIFFERS: it does not. */
static int close_unchanged(struct demotion *d, const struct uuid *snapshot_id, struct node_why *why)
{
	struct node *n = d->io.node;
	struct engine_reservation reservation;
	struct backup_last last;
	const struct incarnation backup = state_backup(&d->status);
	int err = volume_io_open(n, &job_of(d->run)->volume_id, &d->io, why);
	if (!err)
		err = unused_check(&d->io, why);
	/* These pass: a client that may come back after a crash, and another backup. */
	if (!err && (attached_check(n, &d->io.id, d->io.name, why) || backups_ended_check(d, why)))
		err = OXE_NOTREADY;
	/* A writer that is away, as after the crash of its site, would come back with caches that do not fit. */
	if (!err && node_lease_is_attached(n, &d->io.id))
		err = node_lease_release(n, &d->io.id, LEASE_REVOKED, nullptr, why)
			      ?: unused_check(&d->io, why);
	if (err)
		return err;
	engines_reserve(node_engines(n), &d->io.id, &reservation);
	err = unchanged_check(d, snapshot_id);
	engines_unreserve(&reservation);
	/* A schedule's backup may have come after it, and a standby takes the latest. */
	if (!err && !uuid_is_nil(&backup.id) &&
	    (backups_ended_check(d, why) != 0 ||
	     (backup_last_get(n, &d->io.id, d->target, &last) && !uuid_equal(&last.backup_id, &backup.id))))
		err = OXE_DIFFERS;
	if (err)
		return err == OXE_DIFFERS ? err : restore_volume_failed(&d->io, err, why);
	const struct uuid source_id = uuid_is_nil(&backup.id) ? backup.id : incarnation_fold(backup);
	return volume_io_mark(&d->io, INCOMPLETE_STANDBY, &source_id, why);
}

static int volume_close(struct demotion *d, struct node_why *why)
{
	for (uint64_t round = u64_or(d->status.round, 1); round <= ROUNDS_MAX; round++) {
		struct uuid snapshot_id;
		d->status.round = round;
		int err = term_is_lost(d->io.node, &d->io.id, NULL) ? OXE_BUSY : demotion_move(d, STAGE_SENDING, why) ?: backup_keep(d, round, &snapshot_id, why);
		if (err == OXE_EXISTS) /* while it waited for a later backup, retention has deleted its own */
			continue;
		if ((!err || err == OXE_BUSY) && term_is_lost(d->io.node, &d->io.id, NULL))
			err = diverged_keep(d, round, &snapshot_id, why);
		else if (!err)
			err = points_send(d, why) ?: demotion_move(d, STAGE_SENDING, why);
		if (err || (err = close_unchanged(d, &snapshot_id, why)) != OXE_DIFFERS)
			return err;
	}
	why_set(why, OXE_BUSY, "volume \"%s\" keeps changing", d->io.name);
	why_hint(why, "stop whatever writes to it, and repeat the command");
	return OXE_BUSY;
}

/* A standby's snapshot must be later than its marker. With it, the volume can be promoted again. */
static int applied_ensure(struct volume_io *io, const struct demotion_status *state,
			  struct standby_snapshot *applied, struct node_why *why)
{
	char name[POOL_NAME_MAX + 1];
	const struct uuid source_id = incarnation_fold(state_backup(state));
	int err = standby_snapshot_find(io->node, &io->id, applied, why);
	if (err || !uuid_is_nil(&applied->id) || uuid_is_nil(&io->marker.source_id) ||
	    !uuid_equal(&io->marker.source_id, &source_id))
		return err;
	standby_snapshot_name(state_backup(state), "h", name);
	err = volume_io_snapshot(io, name);
	return err ? restore_volume_failed(io, err, why)
		   : standby_snapshot_find(io->node, &io->id, applied, why);
}

/* ---- handing it over ---- */

/* Another cluster has taken it over after all, perhaps without its last backup. */
static int applied_diverge(struct demotion *d, const struct standby_snapshot *applied, struct node_why *why)
{
	char name[POOL_NAME_MAX + 1], ref[2 * UUID_TEXT_LEN + 2];
	struct node_snapshot snapshot;
	diverged_name(job_of(d->run)->created_wall_ns, ROUNDS_MAX + 1, name);
	memcpy(d->status.diverged_snapshot, name, sizeof(name));
	snprintf(ref, sizeof(ref), "%s@%s", d->volume,
		 uuid_format(&applied->id, (char[UUID_TEXT_LEN + 1]){0}));
	int err = demotion_move(d, d->status.stage, why);
	if (!err)
		err = volume_io_mark(&d->io, INCOMPLETE_STANDBY, &(struct uuid){0}, why);
	return err ? err : node_snapshot_rename(d->io.node, ref, name, &snapshot, why);
}

static int hand_over(struct demotion *d, struct node_why *why)
{
	struct standby_snapshot applied;
	struct backup_target *t = NULL;
	struct objects_why said = {""};
	int err = applied_ensure(&d->io, &d->status, &applied, why);
	if (err || uuid_is_nil(&applied.id))
		return err;
	if (uuid_is_nil(&d->io.marker.source_id))
		return applied_diverge(d, &applied, why);
	const struct term term = term_held(d->io.node, &d->io.id);
	struct js *record = history_record_edit(d->io.node, &d->io.id);
	js_set_uuid(record, "handed_over", &applied.backup.id);
	js_set_text(record, "diverged", NULL);
	err = history_record_store(d->io.node, &d->io.id, record, why);
	if (!err)
		err = backup_target_open(d->restores->backups, d->target, d->run, &t, why);
	if (!err && (err = repo_hand_over(t->target, &d->io.id, &term, applied.backup, &said)) != 0)
		why_set(why, err, "target %s: %.400s", d->target, said.text);
	backup_target_close(t);
	d->status.is_handed_over = !err;
	if (err && !job_error_is_temporary(err))
		why_hint(why, "repeat the command, or use the volume here again: oxbow volume promote %s",
			 d->io.name);
	return err == OXE_REVOKED ? applied_diverge(d, &applied, why) : err;
}

static int standby_start(struct demotion *d, struct node_why *why)
{
	struct job job = {.id = round_id(&job_of(d->run)->id, 0),
			  .kind = "standby",
			  .volume_id = d->io.id,
			  .spec = js_object()};
	bool created = false;
	memcpy(job.target, d->target, sizeof(job.target));
	snprintf(job.subject, sizeof(job.subject), "%s", d->io.name);
	js_set_text(job.spec, "backup", d->io.name);
	js_set_uuid(job.spec, "source_volume_id", &d->io.id);
	js_set_u64(job.spec, "interval_s", document_u64(job_of(d->run)->spec, "interval_s"));
	js_set_bool(job.spec, "keep_id", true);
	int err = history_note_standby(d->io.node, &job, why);
	if (!err)
		err = jobs_submit(d->restores->jobs, &job, &created, why);
	job_clear(&job);
	if (!err && created)
		LOG_INFO("volume.demoted", "the volume is a standby now", F_UUID("volume", &d->io.id),
			 F_STR("volume_name", d->io.name), F_STR("target", d->target));
	return err;
}

int demote_run(void *restores, struct job_run *run, struct node_why *why)
{
	const struct job *job = job_of(run);
	const struct uuid standby_id = round_id(&job->id, 0);
	const struct js *earlier = job->checkpoint ? job->checkpoint : js_get(job->spec, "resumes");
	struct demotion d = {.restores = restores, .run = run};
	if (document_find_id(node_facts(d.restores->node), DOCUMENT_JOB, &standby_id))
		return 0;
	demotion_status_decode(earlier, &d.status);
	const bool was_closed = d.status.stage == STAGE_CLOSED || d.status.stage == STAGE_FOLLOWING;
	memcpy(d.target, job->target, sizeof(d.target));
	uuid_format(&job->volume_id, d.volume);
	int err = volume_io_open(d.restores->node, &job->volume_id, &d.io, why);
	if (!err && (volume_io_is_marked(&d.io) ? d.io.marker.kind != INCOMPLETE_STANDBY : was_closed))
		err = why_set(why, OXE_DIFFERS,
			      "volume \"%s\" is no longer waiting for this job: it was salvaged, or the "
			      "metastore was restored",
			      d.io.name);
	if (!err && !volume_io_is_marked(&d.io))
		err = volume_close(&d, why);
	if (!err && d.status.stage == STAGE_SERVING) /* a restored metastore has less than the marker says */
		d.status.stage = STAGE_SENDING;
	if (!err && !was_closed)
		err = demotion_move(&d, STAGE_CLOSED, why);
	if (!err)
		err = hand_over(&d, why) ?: demotion_move(&d, STAGE_FOLLOWING, why);
	if (!err)
		err = term_resign(d.restores->backups, &d.io.id, why);
	if (!err)
		err = standby_start(&d, why);
	return err;
}

int demote_finish(void *restores, struct job_run *run, struct node_why *why)
{
	const struct restores *r = restores;
	struct standby_snapshot applied;
	struct volume_io io;
	if (!job_of(run)->error || job_volume_is_gone(r->node, job_volume(job_of(run))))
		return 0;
	struct demotion_status status;
	demotion_status_decode(job_of(run)->checkpoint, &status);
	int err = volume_io_open(r->node, &job_of(run)->volume_id, &io, why);
	if (!err && io.marker.kind == INCOMPLETE_STANDBY)
		err = applied_ensure(&io, &status, &applied, why);
	return err;
}

/* ---- a hand-over that the next term does not go on from (F3) ---- */

bool hand_over_is_passed_over(const struct volume_io *io, const char *term,
			      const struct standby_snapshot *snapshot)
{
	const struct uuid own_id = document_uuid(history_record(io->node, &io->id), "handed_over");
	return (snapshot->is_of_demotion || uuid_equal(&own_id, &snapshot->backup.id)) &&
	       term_parse(term).source != term_source_of(&snapshot->backup.id);
}

static int diverged_note(const struct volume_io *io, const char *name, struct node_why *why)
{
	struct js *record = history_record_edit(io->node, &io->id);
	js_set_text(record, "diverged", name);
	return history_record_store(io->node, &io->id, record, why);
}

int hand_over_keep(const struct volume_io *io, const struct standby_snapshot *passed, struct node_why *why)
{
	char name[POOL_NAME_MAX + 1], ref[UUID_TEXT_LEN + POOL_NAME_MAX + 2], volume[UUID_TEXT_LEN + 1];
	struct node_snapshot snapshot;
	uuid_format(&io->id, volume);
	if (uuid_is_nil(&passed->id)) {
		const char *noted = document_text(history_record(io->node, &io->id), "diverged");
		snprintf(ref, sizeof(ref), "%s@%s", volume, noted);
		return *noted && node_snapshot_get(io->node, ref, &snapshot, why) == OXE_NOENT
			       ? diverged_note(io, NULL, why)
			       : 0;
	}
	uint64_t round = 1;
	do { /* a demotion in the same second may have taken the name */
		diverged_name(passed->backup.created_wall_ns, round, name);
		snprintf(ref, sizeof(ref), "%s@%s", volume, name);
	} while (node_snapshot_get(io->node, ref, &snapshot, why) == 0 && round++ < 2 * ROUNDS_MAX);
	snprintf(ref, sizeof(ref), "%s@%s", volume, uuid_format(&passed->id, (char[UUID_TEXT_LEN + 1]){0}));
	const int err = diverged_note(io, name, why);
	return err ? err : node_snapshot_rename(io->node, ref, name, &snapshot, why);
}

/* ---- the request ---- */

void demotion_target_get(struct restores *r, const struct uuid *volume_id, char out[POOL_NAME_MAX + 1])
{
	struct backup_last last;
	struct term_loss loss;
	size_t count = 0;
	document_for_each(d, node_facts(r->node), DOCUMENT_TARGET)
	{
		if (backup_last_get(r->node, volume_id, d->name, &last) && !count++)
			memcpy(out, last.target, sizeof(last.target));
	}
	if (term_is_lost(r->node, volume_id, &loss))
		memcpy(out, loss.target, sizeof(loss.target));
	else if (count != 1)
		*out = '\0';
}

/* With r->lock. `out` is the volume's last job, if it has one. */
static int demote_locked(struct restores *r, struct job *job, bool is_dry_run, struct job *out,
			 struct node_why *why)
{
	struct volume_io io;
	bool created;
	int err = volume_io_open(r->node, &job->volume_id, &io, why);
	if (err)
		return err;
	const bool is_standby = io.marker.kind == INCOMPLETE_STANDBY;
	if (jobs_of_volume(r->jobs, &io.id, "demote", out) && !job_has_ended(out))
		return 0;
	struct job latest;
	(void)restore_job_find(r, &io.id, &latest);
	const struct uuid standby_id = round_id(&out->id, 0);
	const bool is_repeat = is_standby && uuid_equal(&latest.id, &standby_id),
		   resumes = is_standby && !uuid_is_nil(&out->id) && uuid_equal(&latest.id, &out->id);
	if (resumes) {
		const struct js *state = out->checkpoint ? out->checkpoint : js_get(out->spec, "resumes");
		js_set(job->spec, "resumes", state ? js_copy(state) : js_object());
		memcpy(job->target, out->target, sizeof(job->target));
	}
	js_set_u64(job->spec, "interval_s",
		   u64_or(document_u64(latest.spec, "interval_s"), STANDBY_INTERVAL_S));
	const bool is_ending = !is_standby && !uuid_is_nil(&latest.id) && !job_has_ended(&latest);
	job_clear(&latest);
	if (is_repeat)
		return 0;
	job_clear(out);
	if (is_standby && !resumes)
		return why_set(why, OXE_INVAL, "volume \"%s\" is already a standby", io.name);
	if (!resumes) {
		err = volume_complete_check(r->node, &io.id, io.name, "demote", why);
		if (!err && is_ending)
			err = why_set(why, OXE_NOTREADY, "the last job of volume \"%s\" is still ending",
				      io.name);
		if (!err)
			err = unused_check(&io, why);
		if (!err)
			err = attached_check(r->node, &io.id, io.name, why);
		if (!err)
			err = absent_guest_check(r->node, &io.id, io.name, why);
	}
	if (err || is_dry_run)
		return err;
	snprintf(job->subject, sizeof(job->subject), "%s", io.name);
	err = jobs_submit(r->jobs, job, &created, why);
	return err ? err : jobs_get(r->jobs, &job->id, out, why);
}

int restore_demote(struct restores *r, const char *volume_ref, const char *target, bool is_dry_run,
		   struct job *out, struct node_why *why)
{
	struct job job = {.id = rt_random_uuid(node_rt(r->node)), .kind = "demote"};
	struct volume_ref v;
	*out = (struct job){0};
	int err = volume_resolve(r->node, volume_ref, &v, why);
	if (err)
		return err;
	job.volume_id = v.id;
	job.spec = js_object();
	fmutex_lock(&r->lock);
	err = node_facts_catch_up(r->node) ? node_meta_away(r->node, why) : 0;
	if (!err) {
		char known[POOL_NAME_MAX + 1];
		demotion_target_get(r, &job.volume_id, known);
		err = backup_target_resolve(r->backups, *target ? target : known, job.target, why);
	}
	/* A repeat finds no backups of its own any more, and its job has the target. */
	if (err == OXE_INVAL && volume_complete_check(r->node, &job.volume_id, "", "", &(struct node_why){0}))
		err = 0;
	if (!err)
		err = demote_locked(r, &job, is_dry_run, out, why);
	fmutex_unlock(&r->lock);
	job_clear(&job);
	return err;
}
