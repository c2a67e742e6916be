/* transfer.c: see transfer.h. */
#include "control/restore/transfer.h"

#include "base/log.h"
#include "control/record/quorum.h"
#include "control/restore/restore_impl.h"
#include "control/runner/paced_io.h"

#include <stdio.h>

#define WAIT_NS	     (8 * NS_PER_S) /* of a request, for its job */
#define WAIT_STEP_NS (10 * NS_PER_MS)

static int range_check(uint64_t offset_bytes, uint64_t len_bytes, uint64_t size_bytes, struct node_why *why)
{
	if (!u64_is_aligned(offset_bytes | len_bytes, POOL_BLOCK_BYTES) || len_bytes == 0 ||
	    len_bytes > TRANSFER_PIECE_MAX_BYTES)
		return why_set(why, OXE_INVAL,
			       "the offset and length must be multiples of 4096, and the length from 4 KiB "
			       "to 1 MiB");
	if (offset_bytes > size_bytes || len_bytes > size_bytes - offset_bytes)
		return why_set(why, OXE_RANGE, "%llu bytes at offset %llu go beyond the size of %llu bytes",
			       (unsigned long long)len_bytes, (unsigned long long)offset_bytes,
			       (unsigned long long)size_bytes);
	return 0;
}

/* ---- import ---- */

static int import_failed(const struct volume_io *io, int err, struct node_why *why)
{
	err = err ? restore_volume_failed(io, err, why) : 0;
	if (err == OXE_NOSPC)
		why_hint(why, "free some space or grow the pool; see 'oxbow pool list'");
	return err;
}

int import_begin(struct restores *r, const struct restore_volume *volume, bool restarts,
		 enum import_state *state, struct node_why *why)
{
	struct volume_io io;
	if (incomplete_name_is(volume->spec.name))
		return why_set(why, OXE_INVAL, "names that start with \"%s\" are reserved",
			       INCOMPLETE_PREFIX);
	fmutex_lock(&r->lock);
	int err = restore_earlier_volume_open(r, volume, &io, why);
	*state = err == OXE_NOENT		     ? IMPORT_CREATED
		 : !err && !volume_io_is_marked(&io) ? IMPORT_FINISHED
						     : IMPORT_UNFINISHED;
	if (*state == IMPORT_CREATED)
		err = restore_volume_create(r, volume, INCOMPLETE_IMPORT, NULL, &io, why);
	const bool is_ours = !err && (*state == IMPORT_FINISHED || io.marker.kind == INCOMPLETE_IMPORT) &&
			     uuid_equal(&io.id, &volume->spec.id);
	if (is_ours && restarts &&
	    *state == IMPORT_UNFINISHED) /* the marker is a snapshot of the empty volume */
		err = import_failed(&io, volume_io_revert(&io, &io.marker.snapshot_id), why);
	fmutex_unlock(&r->lock);
	if (err || is_ours)
		return err;
	why_set(why, OXE_EXISTS, "a volume named \"%s\" already exists%s", io.name,
		io.marker.kind == INCOMPLETE_IMPORT ? ", and its import has not finished" : "");
	why_hint(why, "choose another name, or delete it: oxbow volume delete %s", io.name);
	return OXE_EXISTS;
}

static int import_open(struct restores *r, const struct uuid *volume_id, struct volume_io *io,
		       struct node_why *why)
{
	int err = volume_io_open(r->node, volume_id, io, why);
	if (err || io->marker.kind == INCOMPLETE_IMPORT)
		return err;
	return why_set(why, OXE_BUSY, "volume \"%s\" is not being imported", io->name);
}

int import_write(struct restores *r, const struct uuid *volume_id, const void *data, uint64_t offset_bytes,
		 uint64_t len_bytes, struct node_why *why)
{
	struct volume_io io;
	int err = import_open(r, volume_id, &io, why);
	if (!err)
		err = range_check(offset_bytes, len_bytes, io.size_bytes, why);
	if (err)
		return err;
	err = paced_write(&io, data, offset_bytes, len_bytes, true);
	return import_failed(&io, err ? err : volume_io_flush(&io), why);
}

static void image_hash_set(struct volume_requests *r, const void *hash)
{
	r->image_hash = *(const uint32_t *)hash;
}

int import_commit(struct restores *r, const struct uuid *volume_id, uint32_t image_hash, struct node_why *why)
{
	struct volume_requests requests;
	struct volume_io io;
	int err = import_open(r, volume_id, &io, why);
	const bool is_complete = err == OXE_BUSY && !volume_io_is_marked(&io);
	if (err && !is_complete)
		return err;
	node_volume_requests(r->node, volume_id, &requests);
	if (is_complete && image_hash && requests.image_hash && image_hash != requests.image_hash) {
		why_set(why, OXE_EXISTS,
			"this id belongs to volume \"%s\", which was imported from another image", io.name);
		why_hint(why, "use another name and id");
		why->reason = "OtherSettings";
		return OXE_EXISTS;
	}
	if (is_complete)
		return 0;
	/* The commit itself needs no metastore. */
	if (image_hash != requests.image_hash && (node_meta_is_usable(r->node) || !node_facts(r->node) ||
						  !facts_volume(node_facts(r->node), volume_id)))
		err = node_volume_requests_edit(r->node, volume_id, image_hash_set, &image_hash, why);
	if (!err)
		err = import_failed(&io, volume_io_complete(&io), why);
	if (!err)
		LOG_INFO("volume.imported", "volume imported", F_UUID("volume", &io.id),
			 F_STR("volume_name", io.name));
	return err;
}

int import_abort(struct restores *r, const struct uuid *volume_id, struct node_why *why)
{
	char id[UUID_TEXT_LEN + 1];
	struct volume_io io;
	int err = import_open(r, volume_id, &io, why);
	return err ? err : node_volume_delete(r->node, uuid_format(volume_id, id), why);
}

/* ---- export ---- */

struct export_snapshot {
	struct uuid id;
	char name[POOL_NAME_MAX + 1];
	char ref[2 * (UUID_TEXT_LEN + 1)]; /* VOLUME@SNAPSHOT by ids */
};

static struct export_snapshot snapshot_of(const struct job *job)
{
	char volume[UUID_TEXT_LEN + 1], snapshot[UUID_TEXT_LEN + 1];
	struct export_snapshot s;
	restore_job_snapshot(&job->id, "export", &s.id, s.name);
	if (js_get(job->checkpoint, "snapshot_id"))
		s.id = document_uuid(job->checkpoint, "snapshot_id");
	snprintf(s.ref, sizeof(s.ref), "%s@%s", uuid_format(&job->volume_id, volume),
		 uuid_format(&s.id, snapshot));
	return s;
}

/* Only until the checkpoint: from then on the client reads, and a second snapshot would give it a mixture of two. */
static int snapshot_take(struct restores *r, struct job_run *run, struct node_why *why)
{
	char id[UUID_TEXT_LEN + 1];
	struct node_snapshot snapshot;
	uint64_t pause_ns;
	bool created;
	if (job_of(run)->checkpoint)
		return job_checkpoint_confirm(run, why);
	const struct export_snapshot s = snapshot_of(job_of(run));
	const int err = node_snapshot_create(r->node, uuid_format(&job_of(run)->volume_id, id), &s.id, s.name,
					     &created, &pause_ns, &snapshot, why);
	if (err)
		return err;
	struct js *checkpoint = js_object();
	js_set_text(checkpoint, "snapshot", s.name);
	js_set_uuid(checkpoint, "snapshot_id", &s.id);
	return job_checkpoint(run, checkpoint, why);
}

int export_run(void *restores, struct job_run *run, struct node_why *why)
{
	struct restores *r = restores;
	struct rt *rt = node_rt(r->node);
	uint64_t heard_ns = rt_now_ns(rt), last_report = 0;
	int err = snapshot_take(r, run, why);
	while (!err && !js_get(job_of(run)->spec, "end")) {
		const struct js *report = js_get(job_of(run)->spec, "report");
		/* Reports come through the metastore, so its outage is not the client's. */
		if (document_u64(report, "number") != last_report || !node_meta_is_usable(r->node))
			heard_ns = rt_now_ns(rt);
		last_report = document_u64(report, "number");
		job_progress(run, document_u64(report, "done_bytes"), document_u64(report, "total_bytes"));
		if (rt_now_ns(rt) - heard_ns > EXPORT_IDLE_S * NS_PER_S)
			return why_set(why, OXE_IO, "'oxbow volume export' has not been heard from for %u s",
				       EXPORT_IDLE_S);
		err = job_sleep(run, NS_PER_S, why);
	}
	return err;
}

int export_finish(void *restores, struct job_run *run, struct node_why *why)
{
	struct restores *r = restores;
	const struct export_snapshot s = snapshot_of(job_of(run));
	const int err = node_snapshot_delete(r->node, s.ref, why);
	return err == OXE_NOENT ? 0 : err == OXE_BUSY ? OXE_NOTREADY : err; /* a read may have it open */
}

static int export_find(struct restores *r, const struct uuid *id, struct job *out, struct node_why *why)
{
	*out = (struct job){0};
	int err = jobs_get(r->jobs, id, out, why);
	return err || strcmp(out->kind, "export") == 0
		       ? err
		       : why_set(why, OXE_NOENT, "this id belongs to a %s job", out->kind);
}

static int export_submit(struct restores *r, const struct restore_wanted *wanted, struct node_why *why)
{
	struct job job = {.id = *wanted->job_id, .kind = "export"};
	struct volume_ref v;
	struct volume_io io;
	bool created;
	int err = volume_resolve(r->node, wanted->volume_ref, &v, why);
	if (!err)
		err = volume_io_open(r->node, &v.id, &io, why);
	if (!err)
		err = volume_complete_check(r->node, &io.id, io.name, "export", why);
	if (err)
		return err;
	job.volume_id = io.id;
	job.spec = js_object();
	snprintf(job.subject, sizeof(job.subject), "%s", io.name);
	restore_request_store(r, wanted, &job);
	err = jobs_submit(r->jobs, &job, &created, why);
	job_clear(&job);
	return err;
}

static int export_waits(struct restores *r, const struct job *job, struct node_why *why)
{
	char id[UUID_TEXT_LEN + 1];
	struct node_volume *v = mem_alloc(sizeof(*v));
	const struct node_condition *c = &v->mirror.condition;
	const bool is_down = node_volume_get(r->node, uuid_format(&job->volume_id, id), v, why) == 0 &&
			     v->is_mirrored && !v->mirror.serves && v->mirror.has_condition &&
			     strcmp(c->reason, "VolumeWaits") == 0;
	why_set(why, OXE_NOTREADY, "the snapshot of volume \"%s\" is not taken yet%s%.380s", job->subject,
		is_down ? ", because it " : "", is_down ? c->message : "");
	if (is_down)
		why_hint(why, "see 'oxbow volume why %s'", job->subject);
	free(v);
	return OXE_NOTREADY;
}

int export_begin(struct restores *r, const struct uuid *id, const char *volume_ref, struct node_snapshot *out,
		 struct node_why *why)
{
	const struct restore_wanted wanted = {.job_id = id, .kind = "export", .volume_ref = volume_ref};
	struct job job = {0};
	int err = document_find_id(node_facts(r->node), DOCUMENT_JOB, id)
			  ? restore_repeat_find(r, &wanted, &job, why)
			  : export_submit(r, &wanted, why);
	for (uint64_t until_ns = rt_now_ns(node_rt(r->node)) + WAIT_NS; !err; fiber_sleep(WAIT_STEP_NS)) {
		job_clear(&job);
		err = export_find(r, id, &job, why);
		if (!err && job.state >= JOB_ENDING) {
			*why = job.why;
			err = job.error && job.error != OXE_CANCELLED
				      ? job.error
				      : why_set(why, OXE_BUSY, "the export has ended");
		} else if (!err && job.checkpoint) {
			break;
		} else if (!err && rt_now_ns(node_rt(r->node)) > until_ns) {
			err = export_waits(r, &job, why);
		}
	}
	const struct export_snapshot s = snapshot_of(&job);
	if (!err)
		err = node_snapshot_get(r->node, s.ref, out, why);
	job_clear(&job);
	return err;
}

int export_report(struct restores *r, const struct uuid *id, uint64_t done_bytes, uint64_t total_bytes,
		  struct node_why *why)
{
	struct job job;
	int err = export_find(r, id, &job, why);
	if (!err) {
		struct js *report = js_object();
		js_set_u64(report, "number", document_u64(js_get(job.spec, "report"), "number") + 1);
		js_set_u64(report, "done_bytes", done_bytes);
		js_set_u64(report, "total_bytes", total_bytes);
		err = jobs_spec_set(r->jobs, id, "report", report, why);
	}
	job_clear(&job);
	return err;
}

int export_end(struct restores *r, const struct uuid *id, struct node_why *why)
{
	struct job job;
	int err = export_find(r, id, &job, why);
	job_clear(&job);
	if (!err)
		err = jobs_spec_set(r->jobs, id, "end", js_object(), why);
	if (err && err != OXE_BUSY)
		return err;
	err = jobs_wait(r->jobs, id, rt_now_ns(node_rt(r->node)) + WAIT_NS, &job, why);
	if (!err && !job_has_ended(&job))
		err = why_set(why, OXE_NOTREADY, "the export's snapshot is not deleted yet");
	job_clear(&job);
	return err;
}

int export_read(struct restores *r, const char *snapshot_ref, void *data, uint64_t offset_bytes,
		uint64_t len_bytes, struct node_why *why)
{
	struct node_snapshot s;
	struct volume_io io;
	int err = node_snapshot_get(r->node, snapshot_ref, &s, why);
	if (!err)
		err = snapshot_marker_check(s.volume_name, s.info.name, why);
	if (!err)
		err = range_check(offset_bytes, len_bytes, s.info.size_bytes, why);
	if (!err)
		err = volume_io_open(r->node, &s.info.volume_id, &io, why);
	if (err)
		return err;
	err = paced_read(&io, &s.info.id, data, offset_bytes, len_bytes);
	if (job_error_is_temporary(err))
		return restore_volume_failed(&io, err, why);
	return why_failed(why, err, "cannot read bytes %llu to %llu of %s@%s",
			  (unsigned long long)offset_bytes,
			  (unsigned long long)(offset_bytes + len_bytes - 1), s.volume_name, s.info.name);
}
