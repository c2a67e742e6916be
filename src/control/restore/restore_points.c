/* restore_points.c: replays restore points into a volume that has a marker. */
#include "control/restore/restore_impl.h"

#include "backup/parallel.h"
#include "base/uuid_derive.h"
#include "control/runner/paced_io.h"

#define WRITES_AT_ONCE 16u
#define CHECKPOINT_NS  (2 * NS_PER_S)

struct replay {
	struct job_run *run;
	struct volume_io *io;
	const struct restore_points *points;
	const struct point_part *part;
	size_t taken_bytes; /* of its data */
	struct node_why *why;
	bool has_said_why; /* the failure is not the target's */
};

/* parallel_run() begins the ranges in order. */
static int range_write(void *ctx, size_t index, struct objects_why *unused)
{
	struct replay *r = ctx;
	const struct point_range *range = &r->part->ranges[index];
	const size_t at = r->taken_bytes;
	(void)unused;
	if (range->is_zero)
		return volume_io_zero(r->io, range->offset_bytes, range->len_bytes);
	r->taken_bytes += range->len_bytes;
	return paced_write(r->io, r->part->data + at, range->offset_bytes, range->len_bytes, true);
}

static int part_apply(void *ctx, const struct point_part *part, struct objects_why *unused)
{
	struct replay *r = ctx;
	(void)unused;
	int err = job_pace(r->run, part->data_bytes, r->why);
	if (!err) {
		r->part = part;
		r->taken_bytes = 0;
		if (volume_size_check(part->step.size_bytes, r->why))
			err = OXE_INVAL;
		else if (part->step.size_bytes > r->io->size_bytes)
			err = volume_io_grow(r->io, part->step.size_bytes);
		if (!err)
			err = parallel_run(part->count, WRITES_AT_ONCE, range_write, r, NULL);
		if (err)
			err = restore_volume_failed(r->io, err, r->why);
	}
	r->has_said_why = err != 0;
	return err;
}

static int point_reached(void *ctx, const struct point_position *at, struct objects_why *unused)
{
	struct replay *r = ctx;
	(void)unused;
	const int err = r->points->reached ? r->points->reached(r->points->ctx, at, r->why) : 0;
	r->has_said_why = err != 0;
	return err;
}

static void progress_copy(struct repo_control *control)
{
	const struct replay *r = control->ctx;
	job_progress(r->run, r->points->earlier_bytes + control->progress.done_bytes,
		     r->points->earlier_bytes + control->progress.total_bytes);
}

int restore_points_apply(struct job_run *run, struct volume_io *io, const struct restore_points *points,
			 struct point_position *at, bool *is_source_at_fault, struct node_why *why)
{
	struct replay r = {run, io, points, .why = why};
	struct repo_control control = {.on_progress = progress_copy, .ctx = &r};
	struct objects_why cause = {""};
	const int err = repo_points_replay(
		points->target, &points->source_id, points->chain, at,
		&(struct point_sink){part_apply, point_reached, &r, points->marks_damage}, &control, &cause);
	if (is_source_at_fault)
		*is_source_at_fault = err && !r.has_said_why;
	return r.has_said_why ? err : restore_target_failed(run, err, &cause, why);
}

uint64_t restore_job_point_ms(const struct job *job)
{
	uint64_t wall_ns;
	return js_time(js_get(job->spec, "point"), &wall_ns) ? wall_ns / NS_PER_MS : 0;
}

/*
 * While a job replays, the marker names that job, because the volume equals its backup nowhere. The marker's position is then one step for the
 * backup, and one for each point with changes that is durable. A salvage sets it to 0, like any other.
 */
struct uuid restore_job_replay_id(const struct job *job)
{
	const struct uuid snapshot_id = uuid_derive(&job->id); /* that is its safety snapshot's */
	return uuid_derive(&snapshot_id);
}

struct finishing {
	struct volume_io *io;
	struct uuid content_id;
	uint64_t steps, checkpoint_ns;
};

static int position_store(void *ctx, const struct point_position *at, struct node_why *why)
{
	struct finishing *f = ctx;
	struct rt *rt = node_rt(f->io->node);
	f->steps += !uuid_equal(&f->content_id, &at->content_id);
	f->content_id = at->content_id;
	if (rt_now_ns(rt) < f->checkpoint_ns)
		return 0;
	const int err = volume_io_checkpoint(f->io, f->steps * INCOMPLETE_STEP_BYTES);
	f->checkpoint_ns = rt_now_ns(rt) + CHECKPOINT_NS;
	return err ? restore_volume_failed(f->io, err, why) : 0;
}

/* *at becomes the last point that can be reached, if that is not the job's. */
static int chain_find(const struct job *job, struct target *target, const struct backup_info *backup,
		      struct point_list *chain, struct point_position *at, struct objects_why *cause)
{
	if (!backup_point_position(backup, at))
		return objects_fail(cause, OXE_NOENT, "backup %s@%s is damaged", backup->volume_name,
				    backup->name);
	const int err =
		repo_points_follow(target, &backup->volume_id, at, restore_job_point_ms(job), chain, cause);
	const struct point end = point_chain_end(at, chain);
	if (err || end.to_tag >> POINT_TAG_SHIFT == document_u64(job->spec, "point_tag"))
		return err;
	at->wall_ms = end.wall_ms;
	return objects_fail(cause, OXE_CORRUPT, "The next one is missing or damaged.");
}

/* Advances *at to the marker's position. */
static int position_resume(const struct volume_io *io, struct restore_points *points,
			   struct point_position *at, struct objects_why *cause)
{
	struct point_step reached = {.to_id = at->content_id, .wall_ms = at->wall_ms, .place = at->place};
	size_t count = 0;
	for (uint64_t steps = 1;
	     steps < io->marker.done_bytes / INCOMPLETE_STEP_BYTES && count < points->chain->count; count++) {
		steps += !point_is_empty(&points->chain->points[count]);
		points->earlier_bytes += points->chain->points[count].stored_bytes;
	}
	const int err = repo_points_outcome(points->target, &points->source_id, points->chain, count,
					    &reached, cause);
	*at = (struct point_position){reached.to_id, reached.wall_ms, reached.place};
	return err;
}

int restore_points_finish(struct job_run *run, struct volume_io *io, struct target *target,
			  const struct backup_info *backup, struct node_why *why)
{
	const struct job *job = job_of(run);
	const struct uuid replay_id = restore_job_replay_id(job);
	struct point_list chain = {0};
	struct restore_points points = {target,
					backup->volume_id,
					&chain,
					position_store,
					.earlier_bytes = backup->data_bytes,
					.marks_damage = backup_target_takes_marks(io->node, job->target)};
	struct objects_why cause = {""};
	struct point_position at;
	bool is_source_at_fault = false;
	if (!document_u64(job->spec, "point_count"))
		return 0;
	int err = volume_io_mark(io, INCOMPLETE_RESTORE, &replay_id, why);
	if (!err && !io->marker.done_bytes && (err = volume_io_checkpoint(io, INCOMPLETE_STEP_BYTES)) != 0)
		err = restore_volume_failed(io, err, why);
	if (!err) {
		err = chain_find(job_of(run), target, backup, &chain, &at, &cause);
		if (!err)
			err = position_resume(io, &points, &at, &cause);
		err = restore_target_failed(run, err, &cause, why);
		is_source_at_fault = err != 0;
	}
	if (!err) {
		points.ctx =
			&(struct finishing){io, at.content_id, io->marker.done_bytes / INCOMPLETE_STEP_BYTES};
		err = restore_points_apply(run, io, &points, &at, &is_source_at_fault, why);
	}
	point_list_free(&chain);
	if (err == OXE_CORRUPT && is_source_at_fault) {
		char time[JS_TIME_MAX];
		const struct node_why damage = *why;
		why_set(why, err, "the last good restore point is of %s; %.400s",
			js_time_format(at.wall_ms * NS_PER_MS, time), damage.message);
		why_hint(why, "oxbow backup restore %.64s --into %s --target %s --at %s", backup->volume_name,
			 io->name, job_of(run)->target, time);
	}
	return err;
}
