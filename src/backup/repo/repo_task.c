/* repo_task.c: the progress, rate limit and cancellation of a long call. */
#include "backup/repo/repo_impl.h"

void task_init(struct task *task, struct repo_control *control)
{
	*task = (struct task){.control = control ? control : &task->unwatched,
			      .limit.begin_ns = rt_now_ns(rt_current())};
	task->control->progress = (struct repo_progress){0};
}

int task_pace(struct task *task, uint64_t read_bytes, struct objects_why *why)
{
	struct repo_control *control = task->control;
	control->progress.read_bytes += read_bytes;
	task->limit.bytes += read_bytes;
	while (!control->is_cancelled && rate_limit_wait(&task->limit, control->rate_bytes_per_s, NULL))
		continue;
	task->limit = (struct rate_limit){.begin_ns = rt_now_ns(rt_current())};
	return control->is_cancelled ? objects_fail(why, OXE_CANCELLED, "Cancelled.") : 0;
}

void task_advance(struct task *task, uint64_t done_bytes, uint64_t sent_bytes)
{
	struct repo_progress *progress = &task->control->progress;
	progress->done_bytes = u64_min(progress->done_bytes + done_bytes, progress->total_bytes);
	progress->sent_bytes += sent_bytes;
	if (task->control->on_progress)
		task->control->on_progress(task->control);
}

void task_finish(struct task *task)
{
	task_advance(task, task->control->progress.total_bytes, 0);
}
