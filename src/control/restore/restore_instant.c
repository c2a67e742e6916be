/*
 * restore_instant.c: the job of an instant restore. It gives the volume's data path the backup to read from (data/export/engine_instant.h, V17),
 * and fetches the rest when it has a turn.
 *
 * Clients depend on it, so it does not fail: whatever goes wrong, it says what it waits for and tries again soon.
 * Data that fails its hash is lost. Data that is absent may be on its way, so that is lost only once a user has set the spec's skip_damaged.
 * The same holds for a whole backup that was deleted.
 */
#include "control/restore/restore_impl.h"

#include "base/log.h"
#include "data/export/engine_instant.h"

#define WATCH_NS	  (100 * NS_PER_MS)
#define RETRY_NS	  NS_PER_S
#define STUCK_RETRY_NS	  (5 * NS_PER_S)
#define WINDOW_MAX_BYTES  (8 * MiB)
#define CLIENT_READ_BYTES MiB	     /* at most; a longer read is the fetch's, which has a turn */
#define OPENING_BYTES	  (16 * MiB) /* for Longhorn's list of blocks */

struct instant_job {
	struct restores *r;
	struct job_run *run;
	struct volume_io io;
	struct engine *engine;
	struct backup_target *target;
	struct image *image;
	struct restore_reader reader;
	struct instant_fetch fetch;
	struct node_why source_why; /* of the last call of the backup that failed */
	struct node_why absent_why; /* of the last read whose data was absent */
	struct image_range absent;  /* that data, until it is read again or the pass ends */
	uint64_t source_failures;
	struct image_range damage_seen; /* by the image that was open before */
	uint64_t checked_bytes;		/* of the backup's damage, so that retries do not check it again */
	bool is_backup_gone; /* at the last opening. Once it is declared lost, it is a source without an image */
	bool has_logged_damage, is_over;
	struct waitq ended;
	struct rt_group watcher;
};

static void progress_note(struct instant_job *j)
{
	struct instant_status status;
	if (engines_instant_status(node_engines(j->r->node), &j->io.id, &status))
		job_progress(j->run, status.done_bytes, status.size_bytes);
}

/* The volume may have been renamed since the job opened it. */
static const char *volume_name_now(const struct instant_job *j, struct volume_ref *v)
{
	char id[UUID_TEXT_LEN + 1];
	struct node_why ignored;
	return volume_resolve(j->r->node, uuid_format(&j->io.id, id), v, &ignored) == 0 ? v->name
											: j->io.name;
}

/* ---- the backup ---- */

static int source_answer(struct instant_job *j, int err, const struct objects_why *cause)
{
	if (!err || err == OXE_CORRUPT || err == OXE_CANCELLED)
		return err;
	j->source_failures++;
	(void)restore_target_failed(j->run, err, cause, &j->source_why);
	job_waiting(j->run, &j->source_why);
	return err == OXE_BUSY ? OXE_NOTREADY : err;
}

static int source_absent(struct instant_job *j, const struct objects_why *cause)
{
	const struct job *job = job_of(j->run);
	struct volume_ref v;
	why_set(&j->absent_why, OXE_BUSY, "%.470s", cause->text);
	why_hint(&j->absent_why,
		 "put it back, or declare it lost: oxbow backup restore %s %s --instant --skip-damaged "
		 "--target %s",
		 document_text(job->spec, "backup"), volume_name_now(j, &v), job->target);
	job_waiting(j->run, &j->absent_why);
	return OXE_BUSY;
}

/* The volume may be larger than the backup. */
static uint64_t inside_bytes(const struct instant_job *j, uint64_t offset_bytes, uint64_t len_bytes)
{
	return u64_min(len_bytes, u64_max(j->image->info.size_bytes, offset_bytes) - offset_bytes);
}

static int source_read(void *ctx, void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct instant_job *j = ctx;
	struct objects_why cause = {""};
	struct image_range damaged = {0};
	if (!j->image)
		return OXE_CORRUPT;
	uint64_t bytes = inside_bytes(j, offset_bytes, len_bytes);
	memset((uint8_t *)data + bytes, 0, len_bytes - bytes);
	if (!bytes)
		return 0;
	/* A buffer and its scratch space; whole chunks, as stored and as decoded. */
	const uint64_t needed_bytes =
		len_bytes > CLIENT_READ_BYTES
			? 0
			: 2 * (len_bytes + u64_align_up(len_bytes, j->image->chunk_bytes));
	struct restore_call call;
	int err = needed_bytes ? restore_call_begin(&j->reader, needed_bytes, &call) : 0;
	if (!err)
		err = image_read(j->image, data, offset_bytes, bytes, &damaged, &cause);
	restore_reader_used(&j->reader, j->image);
	if (needed_bytes)
		restore_call_end(&call);
	if (err == OXE_CORRUPT && damaged.may_return &&
	    !js_true(js_get(job_of(j->run)->spec, "skip_damaged"))) {
		j->absent = damaged;
		return source_absent(j, &cause);
	}
	if (!err && j->absent.offset_bytes - offset_bytes < bytes)
		j->absent.len_bytes = 0;
	return source_answer(j, err, &cause);
}

static int source_data_find(void *ctx, uint64_t offset_bytes, uint64_t len_bytes, uint64_t *run_offset_bytes,
			    uint64_t *run_bytes)
{
	struct instant_job *j = ctx;
	struct objects_why cause = {""};
	struct image_range run = {0};
	size_t count = 0;
	int err = 0;
	if (!j->image) { /* nothing says any more where its holes were */
		*run_offset_bytes = u64_align_down(offset_bytes, POOL_BLOCK_BYTES);
		*run_bytes = u64_align_up(offset_bytes + len_bytes, POOL_BLOCK_BYTES) - *run_offset_bytes;
		return 0;
	}
	/* In growing spans, because a run's end is found by reading its index, and it may be terabytes away. */
	uint64_t end_bytes = offset_bytes + inside_bytes(j, offset_bytes, len_bytes);
	for (uint64_t at = offset_bytes, span = WINDOW_MAX_BYTES; !err && !count && at < end_bytes;
	     at += span, span *= 2)
		err = image_extents(j->image, at, u64_min(span, end_bytes - at), &run, 1, &count, &cause);
	restore_reader_used(&j->reader, j->image);
	*run_offset_bytes = u64_align_down(run.offset_bytes, POOL_BLOCK_BYTES);
	*run_bytes =
		count ? u64_align_up(run.offset_bytes + run.len_bytes, POOL_BLOCK_BYTES) - *run_offset_bytes
		      : 0;
	return source_answer(j, err == OXE_CORRUPT ? OXE_IO : err, &cause);
}

static int source_open(struct instant_job *j, struct node_why *why)
{
	struct objects_why cause = {""};
	j->is_backup_gone = false;
	int err = backup_target_open(j->r->backups, job_of(j->run)->target, j->run, &j->target, why);
	if (err)
		return err;
	struct restore_call call;
	err = restore_call_begin(&j->reader, OPENING_BYTES, &call);
	if (!err)
		err = restore_image_open(j->run, &j->io, j->target->target, &j->image, &cause);
	j->is_backup_gone = err == OXE_NOENT;
	if (!err) {
		restore_reader_used(&j->reader, j->image);
		/* The target's error may have kept that damage from being recorded, and the fetch is past it. */
		j->image->damage_seen = j->damage_seen;
		j->checked_bytes = 0;
	}
	restore_call_end(&call);
	if (j->is_backup_gone) {
		(void)source_absent(j, &cause);
		*why = j->absent_why;
		return err;
	}
	/* Clients wait, and the clocks still tell without it, so a failure does not count. */
	if (!err && !restore_job_backup(job_of(j->run)).created_wall_ns && node_meta_is_usable(j->r->node))
		(void)!restore_backup_pin(j->r, j->run, &j->image->info, why);
	return restore_target_failed(j->run, err, &cause, why);
}

static void source_close(struct instant_job *j)
{
	if (j->target)
		objects_cancel(j->target->target->store);
	restore_reader_closing(&j->reader);
	engine_instant_source_set(j->engine, NULL);
	restore_reader_closed(&j->reader);
	if (j->image && !j->image->damage_seen.may_return)
		j->damage_seen = j->image->damage_seen;
	image_close(j->image);
	backup_target_close(j->target);
	j->image = NULL;
	j->target = NULL;
}

/* ---- the fetch ---- */

/* Under a limit, about a second's worth at a time. */
static void window_choose(struct instant_job *j)
{
	uint64_t limit = u64_min(u64_or(job_of(j->run)->limit_bytes_per_s, UINT64_MAX),
				 u64_or(node_job_rate(j->r->node), UINT64_MAX));
	j->fetch.window_bytes = u64_min(WINDOW_MAX_BYTES, image_bulk_bytes());
	while (j->fetch.window_bytes > u64_max(limit, POOL_CLUSTER_BYTES))
		j->fetch.window_bytes /= 2;
}

static int fetch_pace(void *ctx, uint64_t bytes)
{
	struct instant_job *j = ctx;
	struct node_why why;
	window_choose(j);
	return job_pace(j->run, bytes, &why);
}

/* A window below the absent data may end just after that was found, and must not show the job as running again. */
static void fetch_advanced(void *ctx)
{
	struct instant_job *j = ctx;
	if (!j->absent.len_bytes)
		progress_note(j);
}

static void fetch_damaged(void *ctx, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct instant_job *j = ctx;
	if (j->has_logged_damage)
		return;
	j->has_logged_damage = true;
	LOG_WARN("restore.damaged",
		 "part of the backup is damaged, and reads as an error until it is written",
		 F_UUID("volume", &j->io.id), F_STR("volume_name", j->io.name),
		 F_U64("offset_bytes", offset_bytes), F_U64("damaged_bytes", len_bytes));
}

/* One try. After an error of the target it is opened again next time, with the settings that it has then. */
static int fetch_try(struct instant_job *j, const struct instant_source *source, struct node_why *why)
{
	int err = 0;
	/* The second pass can end without the backup, but may repair a block from it. */
	if (!j->image && (engine_instant_needs_source(j->engine) || j->fetch.is_unreadable)) {
		err = source_open(j, why);
		const bool is_lost =
			j->is_backup_gone && js_true(js_get(job_of(j->run)->spec, "skip_damaged"));
		if (err)
			source_close(j);
		if (!err || is_lost)
			engine_instant_source_set(j->engine, source);
		else if (engine_instant_needs_source(j->engine))
			return err == OXE_CORRUPT ? OXE_IO : err;
	}
	err = job_turn(j->run, why);
	if (err)
		return err;
	uint64_t source_failures = j->source_failures;
	window_choose(j);
	j->absent.len_bytes = 0;
	j->fetch.loses_partial_blocks = js_true(js_get(job_of(j->run)->spec, "loses_partial_blocks"));
	err = engine_instant_fetch(j->engine, &j->fetch);
	if (j->image && !j->image->damage_seen.may_return &&
	    j->image->damage_seen.len_bytes > j->checked_bytes) {
		const uint64_t seen_bytes =
			j->image->damage_seen.len_bytes; /* clients may meet more meanwhile */
		if (backup_damage_check(j->target, j->image))
			j->checked_bytes = seen_bytes;
	}
	job_turn_end(j->run);
	if (err == OXE_CORRUPT && j->fetch.is_unreadable) {
		struct volume_ref v;
		why_set(why, err,
			"the volume cannot read its bytes %llu to %llu, and the backup cannot replace them, "
			"because a client may have written them",
			(unsigned long long)j->fetch.stuck_offset_bytes,
			(unsigned long long)(j->fetch.stuck_offset_bytes + POOL_BLOCK_BYTES - 1));
		why_hint(why,
			 "write, zero or trim those 4096 bytes, or accept their loss: oxbow volume "
			 "accept-damage %s",
			 volume_name_now(j, &v));
		if (j->source_failures != source_failures)
			source_close(j);
	} else if (err == OXE_CORRUPT) {
		struct volume_ref v;
		why_set(why, err,
			"the backup is damaged in bytes %llu to %llu, and the volume has only some of them",
			(unsigned long long)j->fetch.stuck_offset_bytes,
			(unsigned long long)(j->fetch.stuck_offset_bytes + POOL_BLOCK_BYTES - 1));
		why_hint(why,
			 "write, zero or trim those 4096 bytes, or declare all such blocks lost: oxbow "
			 "backup restore %s %s --instant --skip-damaged --target %s",
			 document_text(job_of(j->run)->spec, "backup"), volume_name_now(j, &v),
			 job_of(j->run)->target);
	} else if (err == OXE_BUSY) {
		*why = j->absent_why;
	} else if (err && j->source_failures != source_failures) {
		*why = j->source_why;
		source_close(j);
	} else if (err) {
		(void)restore_volume_failed(&j->io, err, why);
		if (err == OXE_NOSPC)
			why_hint(why, "free some space or grow the pool; see 'oxbow pool list'");
	}
	return err;
}

/* Whoever stops or deletes the volume waits for the job's handle, so calls of the target and waits for a turn are cut short. */
static void watch_main(void *arg)
{
	struct instant_job *j = arg;
	while (!j->is_over && engine_instant_check(j->engine) == 0)
		waitq_wait_until(&j->ended, rt_now_ns(node_rt(j->r->node)) + WATCH_NS);
	if (!j->is_over)
		job_restart(j->run);
	group_done(&j->watcher);
}

static int fetch_until_done(struct instant_job *j, struct node_why *why)
{
	const struct instant_source source = {.ctx = j, .read = source_read, .data_find = source_data_find};
	int err;
	j->fetch = (struct instant_fetch){
		.ctx = j, .pace = fetch_pace, .advanced = fetch_advanced, .damaged = fetch_damaged};
	waitq_init(&j->ended);
	group_init(&j->watcher);
	group_add(&j->watcher, 1);
	fiber_spawn(node_rt(j->r->node), "instant-watch", watch_main, j);
	progress_note(j);
	while ((err = fetch_try(j, &source, why)) != 0 && job_check(j->run, why) == 0) {
		job_waiting(j->run, why);
		if (job_sleep(j->run, err == OXE_CORRUPT || err == OXE_BUSY ? STUCK_RETRY_NS : RETRY_NS, why))
			break;
	}
	j->is_over = true;
	waitq_wake_all(&j->ended);
	group_wait(&j->watcher);
	source_close(j);
	return err;
}

/* ---- the job ---- */

/* Waits until the volume is served here. Without a marker it leaves j->engine NULL: an earlier run has finished. */
static int volume_take(struct instant_job *j, struct node_why *why)
{
	struct node *n = j->r->node;
	const struct uuid backup_id = document_uuid(job_of(j->run)->spec, "backup_id");
	for (;;) {
		int err = volume_io_open(n, &job_of(j->run)->volume_id, &j->io, why);
		if (!err && !volume_io_is_marked(&j->io))
			return 0;
		if (!err && !(incomplete_is_instant(j->io.marker.kind) &&
			      uuid_equal(&j->io.marker.source_id, &backup_id)))
			return why_set(why, OXE_DIFFERS,
				       "volume \"%s\" is no longer being restored from this backup",
				       j->io.name);
		if (!err && engine_instant_open(node_engines(n), &j->io.id, rt_now_ns(node_rt(n)) + RETRY_NS,
						&j->engine) == 0)
			return 0;
		if (err)
			job_waiting(j->run, why);
		err = job_sleep(j->run, WATCH_NS, why);
		if (err)
			return err;
	}
}

int restore_instant_run(void *restores, struct job_run *run, struct node_why *why)
{
	struct instant_job *j = mem_zalloc(sizeof(*j));
	j->r = restores;
	j->run = run;
	j->reader = (struct restore_reader){.memory = &j->r->memory, .run = run};
	int err = volume_take(j, why);
	if (!err && j->engine) {
		err = fetch_until_done(j, why);
		engine_close(j->engine);
		node_volumes_changed(j->r->node);
	}
	/* Opening it also corrects the volume's record. */
	if (!err)
		err = volume_io_open(j->r->node, &job_of(run)->volume_id, &j->io, why);
	if (!err) {
		struct js *result = js_object();
		err = restore_damage_report(&j->io, result, why);
		job_result(run, result);
	}
	free(j);
	return err;
}
