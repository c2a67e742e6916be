/* restore_points.c: replays restore points into a volume that has a marker. */
#include "control/restore/restore_impl.h"

#include "backup/parallel.h"
#include "control/runner/paced_io.h"

#define WRITES_AT_ONCE 16u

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
		if (part->step.size_bytes > r->io->size_bytes)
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
	job_progress(control->ctx, control->progress.done_bytes, control->progress.total_bytes);
}

int restore_points_apply(struct job_run *run, struct volume_io *io, const struct restore_points *points,
			 struct point_position *at, bool *is_source_at_fault, struct node_why *why)
{
	struct replay r = {run, io, points, .why = why};
	struct repo_control control = {.on_progress = progress_copy, .ctx = run};
	struct objects_why cause = {""};
	const int err =
		repo_points_replay(points->target, &points->source_id, points->chain, at,
				   &(struct point_sink){part_apply, point_reached, &r}, &control, &cause);
	if (is_source_at_fault)
		*is_source_at_fault = err && !r.has_said_why;
	return r.has_said_why ? err : restore_target_failed(run, err, &cause, why);
}

uint64_t restore_job_point_ms(const struct job *job)
{
	uint64_t wall_ns;
	return js_time(js_get(job->spec, "point"), &wall_ns) ? wall_ns / NS_PER_MS : 0;
}

int restore_points_finish(struct job_run *run, struct volume_io *io, struct target *target,
			  const struct backup_info *backup, struct node_why *why)
{
	const uint64_t point_ms = restore_job_point_ms(job_of(run));
	const uint64_t tag = document_u64(job_of(run)->spec, "point_tag");
	struct point_list chain = {0};
	struct objects_why cause = {""};
	struct point_position at;
	if (!document_u64(job_of(run)->spec, "point_count"))
		return 0;
	int err = backup_point_position(backup, &at)
			  ? repo_points_follow(target, &backup->volume_id, &at, point_ms, &chain, &cause)
			  : 0;
	if (!err && !(chain.count && chain.points[chain.count - 1].to_tag >> POINT_TAG_SHIFT == tag))
		err = objects_fail(&cause, OXE_CORRUPT,
				   "the restore points up to that time are no longer whole");
	err = restore_target_failed(run, err, &cause, why);
	/* The marker's position says that the volume equals the backup up to there, which is about to end. A job that resumes compares it again. */
	if (!err && io->marker.done_bytes && (err = volume_io_checkpoint(io, 0)) != 0)
		err = restore_volume_failed(io, err, why);
	if (!err)
		err = restore_points_apply(
			run, io, &(struct restore_points){target, backup->volume_id, &chain}, &at, NULL, why);
	point_list_free(&chain);
	return err;
}
