/* restore_job.c: the jobs that copy once, from a backup or from a snapshot, and what they share with a standby's. */
#include "control/restore/restore_impl.h"

#include "base/log.h"

#define DAMAGED_SHOWN_MAX 100u
#define CANCEL_WAIT_NS	  (5 * NS_PER_S)
#define CLOCKS_DIFFER_NS  (2 * NS_PER_S) /* of two clusters */

/* ---- the target ---- */

struct incarnation restore_job_backup(const struct job *job)
{
	return incarnation_of_ms(document_uuid(job->spec, "backup_id"),
				 document_u64(job->spec, "backup_created_ms"));
}

int restore_backup_pin(struct restores *r, struct job_run *run, const struct backup_info *backup,
		       struct node_why *why)
{
	return jobs_spec_set(r->jobs, &job_of(run)->id, "backup_created_ms",
			     js_number(incarnation_ms(INCARNATION_OF(backup))), why);
}

static bool has_other_name(const struct backup_info *backup, const struct job *job)
{
	const char *at = strrchr(document_text(job->spec, "backup"), '@');
	return at && strcmp(at + 1, backup->name) != 0;
}

/* Without the backup's time, beyond its id and its name the clocks are all the evidence: only a complete backup can be restored. */
static bool was_finished_after(const struct backup_info *backup, uint64_t wall_ns)
{
	return backup->finished_wall_ns > wall_ns + CLOCKS_DIFFER_NS;
}

bool restore_backup_is_another(const struct volume_io *io, const struct backup_info *backup)
{
	const enum marker_date date = volume_io_date_compare(io, INCARNATION_OF(backup));
	/* An instant restore creates its volume, and cannot start again. */
	if (date == MARKER_DATE_UNKNOWN && incomplete_is_instant(io->marker.kind))
		return was_finished_after(backup, io->created_wall_ns);
	return date == MARKER_DATE_OTHER;
}

int restore_image_open(struct job_run *run, const struct volume_io *io, struct target *target,
		       struct image **out, struct objects_why *cause)
{
	const struct job *job = job_of(run);
	const struct incarnation backup = restore_job_backup(job);
	const struct uuid volume_id = document_uuid(job->spec, "source_volume_id");
	int err = target_image_open(target, &volume_id, &backup.id, out, cause);
	if (err)
		return err;
	const struct backup_info *found = &(*out)->info;
	if (backup.created_wall_ns ? incarnation_equal(backup, INCARNATION_OF(found))
				   : !has_other_name(found, job) && !restore_backup_is_another(io, found) &&
					     !was_finished_after(found, job->created_wall_ns))
		return 0;
	image_close(*out);
	*out = NULL;
	*cause = (struct objects_why){"the backup was deleted, and another one has its id"};
	return OXE_NOENT;
}

int restore_target_failed(struct job_run *run, int err, const struct objects_why *cause, struct node_why *why)
{
	int stopped = err ? job_check(run, why) : 0;
	if (!err || stopped)
		return stopped;
	why_set(why, err, "cannot read from target \"%s\": %.380s", job_of(run)->target, cause->text);
	why->hint[0] = '\0';
	if (err != OXE_NOENT && err != OXE_CORRUPT)
		why_hint(why, "'oxbow target check %s' tests it from every node", job_of(run)->target);
	return err;
}

/* ---- the volume ---- */

int restore_volume_failed(const struct volume_io *io, int err, struct node_why *why)
{
	if (err == OXE_NOKEY)
		return why_failed(why, err, "cannot use volume \"%s\"", io->name);
	if (job_error_is_temporary(err))
		return why_set(why, OXE_NOTREADY,
			       "volume \"%s\" was interrupted by a change of its primary or its pool",
			       io->name);
	why_failed(why, err, "cannot write to volume \"%s\"", io->name);
	why->advises_repeat = err == OXE_NOSPC;
	if (why->advises_repeat)
		why_hint(why,
			 "free some space or grow the pool ('oxbow pool list'), then repeat the command");
	return err;
}

int restore_volume_open(struct restores *r, struct job_run *run, enum incomplete_kind kind,
			const struct uuid *source_id, struct volume_io *io, struct node_why *why)
{
	int err = volume_io_open(r->node, &job_of(run)->volume_id, io, why);
	if (err)
		return err;
	if (volume_io_is_marked(io)
		    ? io->marker.kind == kind && (!source_id || uuid_equal(&io->marker.source_id, source_id))
		    : js_true(js_get(job_of(run)->checkpoint, "is_copied")))
		return 0;
	why_set(why, OXE_DIFFERS,
		"volume \"%s\" is no longer waiting for this job: it was salvaged, or the metastore was "
		"restored",
		io->name);
	why_hint(why, "see 'oxbow volume why %s'", io->name);
	return OXE_DIFFERS;
}

int restore_volume_complete(struct job_run *run, struct volume_io *io, struct js *result,
			    struct node_why *why)
{
	/* By this a later run knows why the marker is gone. */
	js_set_bool(result, "is_copied", true);
	int err = job_checkpoint(run, result, why);
	if (err)
		return err;
	err = volume_io_complete(io);
	return err ? restore_volume_failed(io, err, why) : 0;
}

void restore_delete_prepare(struct restores *r, const char *volume_ref)
{
	struct volume_ref v;
	struct node_why why;
	struct job job;
	if (volume_resolve(r->node, volume_ref, &v, &why) || v.ops->is_cluster_wide ||
	    !restore_job_find(r, &v.id, &job))
		return;
	const struct uuid id = job.id;
	bool is_writing = !job_has_ended(&job) &&
			  (strcmp(job.kind, "restore") == 0 || js_text(js_get(job.checkpoint, "applying")));
	job_clear(&job);
	if (is_writing && jobs_cancel(r->jobs, &id, &why) == 0 &&
	    jobs_wait(r->jobs, &id, rt_now_ns(node_rt(r->node)) + CANCEL_WAIT_NS, &job, &why) == 0)
		job_clear(&job);
}

/* ---- restore ---- */

/* Read from the volume, so that it includes what earlier runs skipped. */
int restore_damage_report(const struct volume_io *io, struct js *result, struct node_why *why)
{
	struct vol_extent extents[256];
	struct js *ranges = js_array();
	uint64_t lost_bytes = 0;
	int err = 0;
	for (uint64_t at = 0; !err && at < io->size_bytes;) {
		size_t count;
		err = volume_io_extents(io, NULL, NULL, at, u64_min(io->size_bytes - at, 16 * GiB), extents,
					ARRAY_COUNT(extents), &count);
		for (const struct vol_extent *e = extents; !err && e < extents + count; e++) {
			at = e->offset_bytes + e->len_bytes;
			if (!(e->flags & VOL_EXTENT_LOST))
				continue;
			lost_bytes += e->len_bytes;
			if (js_length(ranges) == DAMAGED_SHOWN_MAX)
				continue;
			struct js *range = js_object();
			js_set_u64(range, "offset_bytes", e->offset_bytes);
			js_set_u64(range, "length_bytes", e->len_bytes);
			js_push(ranges, range);
		}
	}
	js_set_u64(result, "damaged_bytes", lost_bytes);
	js_set(result, "damaged", ranges);
	if (!err && lost_bytes)
		LOG_WARN("restore.damaged",
			 "part of the backup or snapshot is damaged, and reads as an error until it is "
			 "written",
			 F_UUID("volume", &io->id), F_STR("volume_name", io->name),
			 F_U64("damaged_bytes", lost_bytes));
	return err ? restore_volume_failed(io, err, why) : 0;
}

/* Lets clients in, or says what follows from the failure. */
static int copy_end(struct job_run *run, struct volume_io *io, int err, struct node_why *why)
{
	struct js *result = js_object();
	if (!err && uuid_is_nil(&io->entry_id)) /* an undo loses no block, and must not read all maps */
		err = restore_damage_report(io, result, why);
	if (!err)
		return restore_volume_complete(run, io, result, why);
	js_free(result);
	const struct node_why cause = *why; /* its hint comes last, where a long one is cut */
	if (!job_error_is_temporary(err) && volume_io_can_undo(&io->marker))
		why_hint(why, "%s keeps its previous content%s%s%s", io->name, *cause.hint ? "; " : "",
			 cause.hint, cause.advises_repeat ? " (not with the same --id)" : "");
	return err;
}

/* For a job without its backup's time, whose position may be of a deleted backup with the same id. Starting again fetches only what differs. */
static int undated_restart(struct restores *r, struct job_run *run, struct volume_io *io,
			   const struct backup_info *backup, struct node_why *why)
{
	const bool is_proven = volume_io_date_compare(io, INCARNATION_OF(backup)) == MARKER_DATE_SAME;
	const int err = io->marker.done_bytes && !is_proven ? volume_io_checkpoint(io, 0) : 0;
	return err ? restore_volume_failed(io, err, why) : restore_backup_pin(r, run, backup, why);
}

int restore_run(void *restores, struct job_run *run, struct node_why *why)
{
	struct restores *r = restores;
	const struct js *spec = job_of(run)->spec;
	const struct incarnation backup = restore_job_backup(job_of(run));
	struct restore_source source = {.skips_damage = js_true(js_get(spec, "skip_damaged")),
					.later_bytes = document_u64(spec, "point_bytes")};
	const struct uuid replay_id = restore_job_replay_id(job_of(run));
	struct backup_target *target = NULL;
	struct objects_why cause;
	struct volume_io io;
	int err = job_turn(run, why);
	if (!err)
		err = restore_volume_open(r, run, INCOMPLETE_RESTORE, &backup.id, &io, why);
	const bool was_replaying = err == OXE_DIFFERS && restore_job_point_ms(job_of(run));
	if (was_replaying)
		err = restore_volume_open(r, run, INCOMPLETE_RESTORE, &replay_id, &io, why);
	if (!err && was_replaying && volume_io_is_marked(&io) && !io.marker.done_bytes)
		err = volume_io_mark(&io, INCOMPLETE_RESTORE, &backup.id, why);
	if (err || !volume_io_is_marked(&io))
		return err;

	err = backup_target_open(r->backups, job_of(run)->target, run, &target, why);
	if (!err)
		err = restore_target_failed(
			run, restore_image_open(run, &io, target->target, &source.image, &cause), &cause,
			why);
	if (!err && !backup.created_wall_ns)
		err = undated_restart(r, run, &io, &source.image->info, why);
	if (!err && uuid_equal(&io.marker.source_id, &backup.id))
		err = restore_copy(run, &io, &source, NULL, why);
	if (!err)
		err = restore_points_finish(run, &io, target->target, &source.image->info, why);
	if (source.image)
		backup_damage_check(target, source.image);
	image_close(source.image);
	backup_target_close(target);
	return copy_end(run, &io, err, why);
}

/* ---- revert ---- */

static int entry_copy(struct job_run *run, struct volume_io *io, struct restore_source *source,
		      struct node_why *why)
{
	char id[UUID_TEXT_LEN + 1];
	io->entry_id = source->snapshot_id;
	source->snapshot_bytes = document_u64(job_of(run)->spec, "entry_bytes");
	const int err = restore_copy(run, io, source, NULL, why);
	if (err == OXE_NOENT) {
		why_set(why, err,
			"the previous content of \"%s\" has left the trash, or its new primary does not have "
			"that",
			io->name);
		why_hint(why, "repeat the command");
		why->advises_repeat = true;
	} else if (err == OXE_NOSPC || err == OXE_IO) {
		if (err == OXE_NOSPC)
			why_set(why, err,
				"the pools of \"%s\" have too little space for both its present and its "
				"previous content",
				io->name);
		why_hint(why,
			 "to get the other as a new volume, which copies nothing: oxbow trash restore %s NEW",
			 uuid_format(&io->entry_id, id));
		why->advises_repeat = false;
	}
	return err;
}

static int revert_copy(struct restores *r, struct job_run *run, struct node_why *why)
{
	struct restore_source source = {.snapshot_id = document_uuid(job_of(run)->spec, "snapshot_id")};
	char id[UUID_TEXT_LEN + 1];
	struct node_snapshot snapshot;
	struct volume_io io;
	int err = restore_volume_open(r, run, INCOMPLETE_REVERT, &source.snapshot_id, &io, why);
	if (err || !volume_io_is_marked(&io))
		return err;
	char *ref = mem_printf("%s@%s", uuid_format(&io.id, (char[UUID_TEXT_LEN + 1]){0}),
			       uuid_format(&source.snapshot_id, id));
	const bool is_undo = js_get(job_of(run)->spec, "entry_bytes");
	err = is_undo ? entry_copy(run, &io, &source, why) : node_snapshot_get(r->node, ref, &snapshot, why);
	free(ref);
	if (!err && !is_undo) {
		source.snapshot_bytes = snapshot.info.size_bytes;
		err = restore_copy(run, &io, &source, NULL, why);
	}
	err = copy_end(run, &io, err, why);
	if (!err)
		LOG_INFO("volume.reverted",
			 is_undo ? "the volume's revert was undone" : "volume reverted to a snapshot",
			 F_UUID("volume", &io.id), F_STR("volume_name", io.name),
			 F_UUID("snapshot", &source.snapshot_id), F_UUID("head", &job_of(run)->id));
	return err;
}

/* Only a revert that has happened becomes the latest, so an undo that fails can be tried again. */
int revert_run(void *restores, struct job_run *run, struct node_why *why)
{
	struct restores *r = restores;
	const int err = revert_copy(r, run, why);
	const struct latest_revert change = {document_uuid(job_of(run)->spec, "earlier_entry"),
					     document_uuid(job_of(run)->spec, "kept_entry")};
	return err ? err : latest_revert_set(r->node, &job_of(run)->volume_id, change, why);
}
