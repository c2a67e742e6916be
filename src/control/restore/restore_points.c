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
