/* job_pace.c: how many jobs work at once on a node, and how fast. See job.h. */
#include "control/runner/job_impl.h"

#include "base/budget.h"

#define MEMORY_PER_TURN_BYTES (768 * MiB)	/* of which a backup takes about a quarter */
#define SILENT_NS	      (800 * NS_PER_MS) /* other jobs go ahead after that */
#define STALL_NS	      (15 * NS_PER_S)	/* longer than a fail-over */

/* ---- turns ---- */

void job_service_fit(struct jobs *js, uint64_t memory_bytes)
{
	js->turns_max = (uint32_t)u64_max(1, u64_min(JOBS_RUNNING_MAX, memory_bytes / MEMORY_PER_TURN_BYTES));
}

static bool is_same_line(const struct job *a, const struct job *b)
{
	return uuid_equal(&a->volume_id, &b->volume_id) && strcmp(a->kind, b->kind) == 0 &&
	       strcmp(a->target, b->target) == 0;
}

/* A target that does not answer gets one turn only, so that it cannot hold up the jobs of other targets. */
static bool may_have_turn(const struct jobs *js, const struct job_run *run)
{
	const struct job_run *other;
	bool is_older = true,
	     is_troubled = *run->job.target && strcmp(js->troubled_target, run->job.target) == 0;
	list_for_each (other, &js->runs, link) {
		is_older &= other != run;
		if (other != run && (is_older || other->has_turn) && is_same_line(&other->job, &run->job))
			return false;
		if (other->has_turn && is_troubled && other->turn_class == run->turn_class &&
		    strcmp(other->job.target, run->job.target) == 0)
			return false;
	}
	return true;
}

/* What a backup or a restore uses, since they fit their buffers in the same way. */
static uint64_t turn_bytes(void)
{
	return budget_fit(MEMORY_PER_TURN_BYTES / 4, 4);
}

static void turn_give(struct job_run *run)
{
	budget_take(BUDGET_JOBS, turn_bytes());
	run->wants_turn = false;
	run->has_turn = true;
	run->jobs->turns_held[run->turn_class]++;
	waitq_wake_all(&run->changed);
}

static void turns_grant_among(struct jobs *js, bool has_stalled)
{
	struct job_run *run;
	list_for_each (run, &js->runs, link) {
		const uint32_t held = js->turns_held[run->turn_class];
		if (!run->wants_turn || run->has_stalled != has_stalled || held >= js->turns_max ||
		    !may_have_turn(js, run))
			continue;
		/* One job always runs, so that clients cannot keep a node from its backups. The end of a turn is what wakes the others. */
		if ((js->turns_held[TURN_ORDINARY] || js->turns_held[TURN_ROUTINE] ||
		     js->turns_held[TURN_BRIEF]) &&
		    !budget_has_room(turn_bytes()))
			return;
		turn_give(run);
	}
}

/* Jobs whose volumes hang again and again would otherwise take every turn, because they are the oldest. */
static void turns_grant(struct jobs *js)
{
	turns_grant_among(js, false);
	turns_grant_among(js, true);
}

static int turn_take(struct job_run *run, enum turn_class class, struct node_why *why)
{
	if (!run->has_turn && !run->is_stalled)
		run->turn_class = class;
	if (!run->is_stalled)
		run->turn_done_bytes = run->job.done_bytes;
	run->wants_turn = !run->has_turn;
	turns_grant(run->jobs);
	if (!run->has_turn && run->job.state == JOB_RUNNING)
		job_state_set(run, JOB_QUEUED);
	while (!run->has_turn && !run->stop)
		waitq_wait(&run->changed);
	run->wants_turn = false;
	if (run->job.state == JOB_QUEUED)
		job_state_set(run, JOB_RUNNING);
	return job_check(run, why);
}

int job_turn(struct job_run *run, struct node_why *why)
{
	return turn_take(run, run->kind->is_routine ? TURN_ROUTINE : TURN_ORDINARY, why);
}

int job_turn_brief(struct job_run *run, struct node_why *why)
{
	return turn_take(run, TURN_BRIEF, why);
}

void job_turn_end(struct job_run *run)
{
	run->jobs->turns_held[run->turn_class] -= run->has_turn;
	budget_return(BUDGET_JOBS, run->has_turn ? turn_bytes() : 0);
	run->has_turn = false;
	turns_grant(run->jobs);
}

static bool is_silent_for(const struct job_run *run, uint64_t ns)
{
	return run->volume_calls && rt_now_ns(node_rt(run->jobs->node)) >= run->volume_silent_ns + ns;
}

bool jobs_volume_is_silent(struct jobs *js, const struct uuid *id)
{
	const struct job_run *run = jobs_run_find(js, id);
	return run && is_silent_for(run, SILENT_NS);
}

void job_volume_enter(struct job_run *run)
{
	if (!run->volume_calls++)
		run->volume_silent_ns = rt_now_ns(node_rt(run->jobs->node));
}

int job_volume_leave(struct job_run *run, struct node_why *why)
{
	assert(run->volume_calls > 0);
	/* After a short silence it goes on beside the job that got its turn, which may take hours. */
	if (run->is_stalled && !run->has_turn && !is_silent_for(run, STALL_NS) &&
	    run->jobs->turns_held[run->turn_class] < 2 * run->jobs->turns_max &&
	    (run->stalled_bytes || budget_has_room(turn_bytes())) && may_have_turn(run->jobs, run))
		turn_give(run);
	run->volume_calls--;
	run->volume_silent_ns = rt_now_ns(node_rt(run->jobs->node));
	int err = run->is_stalled ? job_turn(run, why) : 0;
	run->is_stalled = false;
	budget_return(BUDGET_JOBS, run->stalled_bytes);
	run->stalled_bytes = 0;
	return err;
}

/* A stalled job keeps its buffers, so beyond as many as there are turns, those that have filled some give way only while memory lasts. */
uint64_t job_stall_check(struct job_run *run)
{
	const struct job_run *other;
	uint32_t holders = 0;
	if ((run->has_turn || run->is_stalled) && !run->wants_turn && is_silent_for(run, STALL_NS)) {
		job_state_set(run, JOB_WAITING);
		why_set(&run->job.why, OXE_NOTREADY, "its volume has not completed a read for 15 s");
		why_hint(&run->job.why, "see 'oxbow volume why %.*s'", (int)strcspn(run->job.subject, "@"),
			 run->job.subject);
		run->has_stalled = true;
	}
	if (!run->has_turn || !run->volume_calls)
		return SILENT_NS;
	if (!is_silent_for(run, SILENT_NS))
		return run->volume_silent_ns + SILENT_NS - rt_now_ns(node_rt(run->jobs->node));
	list_for_each (other, &run->jobs->runs, link)
		holders += other->stalled_bytes != 0;
	const bool has_buffers = run->job.done_bytes != run->turn_done_bytes;
	if (has_buffers && holders >= run->jobs->turns_max && !budget_has_room(turn_bytes()))
		return SILENT_NS;
	run->is_stalled = true;
	if (has_buffers && !run->stalled_bytes) {
		run->stalled_bytes = turn_bytes();
		budget_take(BUDGET_JOBS, run->stalled_bytes);
	}
	job_turn_end(run);
	return SILENT_NS;
}

/* ---- speed ---- */

int job_pace(struct job_run *run, uint64_t bytes, struct node_why *why)
{
	struct jobs *js = run->jobs;
	while (bytes && !run->stop &&
	       (rate_limit_wait(&run->limit, run->job.limit_bytes_per_s, &run->changed) ||
		rate_limit_wait(&js->limit, node_job_rate(js->node), &run->changed)))
		continue;
	if (bytes && !run->stop)
		run->limit = js->limit = (struct rate_limit){rt_now_ns(node_rt(js->node)), bytes};
	return job_check(run, why);
}
