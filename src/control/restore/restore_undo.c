/*
 * restore_undo.c: gives a volume its previous content back when a revert, or a restore into it, cannot finish (V21).
 *
 * The marker is a snapshot from before the first write, so the undo is a revert to the marker, which needs no space and reads no data.
 * A job that failed or was cancelled does that before it ends. A marker can also be without a job: its request was interrupted, or the
 * metastore was restored. The runner looks for those.
 */
#include "control/restore/restore_impl.h"

#include "base/log.h"
#include "control/pool/pools.h"

#define LOOK_NS	  (30 * NS_PER_S)
#define UNDOS_MAX 32u

/* Each step can be repeated. The first takes the position out of the marker, so that no job resumes from it afterwards. */
static int undo(struct volume_io *io, struct node_why *why)
{
	const struct uuid marker_id = io->marker.snapshot_id;
	assert(volume_io_can_undo(&io->marker));
	int err = volume_io_mark(io, io->marker.kind, &(struct uuid){0}, why);
	if (err)
		return err;
	err = volume_io_revert(io, &marker_id);
	if (!err)
		err = volume_io_complete(io);
	if (err)
		return restore_volume_failed(io, err, why);
	assert(!volume_io_is_marked(io)); /* V21 */
	LOG_WARN("restore.undone", "a restore or revert did not finish; the volume has its previous content",
		 F_UUID("volume", &io->id), F_STR("volume_name", io->name));
	return 0;
}

int restore_finish(void *restores, struct job_run *run, struct node_why *why)
{
	struct restores *r = restores;
	const struct job *job = job_of(run);
	const struct uuid source_id =
		document_uuid(job->spec, strcmp(job->kind, "revert") == 0 ? "snapshot_id" : "backup_id");
	const struct uuid replay_id = restore_job_replay_id(job);
	struct volume_io io;
	if (!job->error || job_volume_was_replaced(r->node, job_volume(job)))
		return 0;
	int err = volume_io_open(r->node, &job->volume_id, &io, why);
	if (err)
		return err == OXE_NOENT ? 0 : err;
	bool is_ours = uuid_is_nil(&io.marker.source_id) || uuid_equal(&io.marker.source_id, &source_id) ||
		       uuid_equal(&io.marker.source_id, &replay_id);
	return is_ours && volume_io_can_undo(&io.marker) ? undo(&io, why) : 0;
}

/* ---- markers without a job ---- */

static bool has_job(struct restores *r, const struct uuid *volume_id)
{
	struct job job;
	bool is_active = restore_job_find(r, volume_id, &job) && !job_has_ended(&job);
	job_clear(&job);
	return is_active;
}

/* A replicated volume waits first, because a former primary may still be storing the job. */
static void abandoned_undo(struct duty *d, const struct uuid *volume_id)
{
	struct restores *r = d->ctx;
	struct volume_io io;
	struct node_why why;
	if (volume_io_open(r->node, volume_id, &io, &why) != 0 || uuid_is_nil(&io.pool_id))
		node_facts_wait(r->node, UINT64_MAX, rt_now_ns(node_rt(r->node)) + LOOK_NS);
	if (node_is_stopping(r->node))
		return;
	fmutex_lock(&r->lock);
	node_facts_catch_up(r->node);
	if (node_meta_is_usable(r->node) && volume_io_open(r->node, volume_id, &io, &why) == 0 &&
	    volume_io_can_undo(&io.marker) && !has_job(r, volume_id) && undo(&io, &why))
		LOG_WARN("restore.undo_failed", why.message, F_UUID("volume", volume_id));
	fmutex_unlock(&r->lock);
}

static void jobless_find(struct duty *d)
{
	struct id_list marked = {0};
	volume_io_undoable_list(d->node, &marked);
	for (size_t i = 0; i < marked.count; i++)
		if (!has_job(d->ctx, &marked.ids[i]))
			duty_offer(d, &marked.ids[i], 0);
	free(marked.ids);
	if (!pools_are_tried(d->node)) /* a crash leaves such markers, and their volumes refuse clients */
		duty_due_in(d, NS_PER_S);
}

void restores_start(struct restores *r)
{
	r->undoing = (struct duty){"restore-undo",
				   r,
				   jobless_find,
				   abandoned_undo,
				   .news = NEWS_VOLUMES | NEWS_OF(DOCUMENT_JOB),
				   .rest_ns = LOOK_NS,
				   .parallel = UNDOS_MAX};
	duty_start(r->node, &r->undoing);
	revert_trash_start(r);
}
