/*
 * job_impl.h: what the files of the job mechanism share.
 *
 *     job_record.c   the record, and what users do with it on any node
 *     job_run.c      which node runs a job, and its life there
 *     job_pace.c     turns and rate limits
 */
#ifndef OXBOW_CONTROL_RUNNER_JOB_IMPL_H
#define OXBOW_CONTROL_RUNNER_JOB_IMPL_H

#include "control/runner/job.h"
#include "rt/pacer.h"

#define JOB_KINDS_MAX 12u

enum turn_class { TURN_ORDINARY, TURN_ROUTINE, TURN_BRIEF, TURN_CLASSES };

struct jobs {
	struct node *node;
	struct job_kind kinds[JOB_KINDS_MAX];
	size_t kind_count;
	bool is_started;
	struct duty watching, pruning;
	/* Records up to aged_revision have been known here for a minute, or for a day. Those up to noted_revision have been since noted_ns. */
	struct job_ageing {
		uint64_t aged_revision, noted_revision, noted_ns;
	} minute, day;
	struct list runs; /* oldest job first */
	struct htab runs_by_id;

	uint32_t turns_max, turns_held[TURN_CLASSES];
	char troubled_target[POOL_NAME_MAX + 1]; /* the last that made a job wait */
	struct rate_limit limit;		 /* the node's */
};

struct job_run {
	struct list link;
	struct hnode by_id;
	struct jobs *jobs;
	const struct job_kind *kind;
	struct job job;
	struct uuid claim;
	bool is_claimed;

	int stop; /* what job_check returns */
	void (*on_stop)(void *ctx);
	void *on_stop_ctx;
	struct waitq changed; /* stop, spec, limit or turn */
	uint64_t edits;	      /* of spec and limit */

	bool wants_turn, has_turn;
	enum turn_class turn_class;
	uint32_t volume_calls;	   /* in flight */
	uint64_t volume_silent_ns; /* since when none of them has ended */
	bool is_stalled;	   /* it has lost its turn to that silence */
	bool has_stalled;	   /* ever, on this node */
	uint64_t turn_done_bytes;  /* its progress when it got its turn */
	uint64_t stalled_bytes;	   /* of the memory budget, for the buffers that it keeps without a turn */
	struct rate_limit limit;

	struct fmutex saving;
	struct rt_group savers;
	bool is_dirty, is_checkpoint_unsaved;
	uint64_t save_due_ns;
};

/* ---- job_record.c ---- */

struct js *job_encode(const struct job *job);
/* False: the record is not understood, and `out` is empty. */
bool job_decode(const struct document *d, struct job *out);
/* In place of the record of job->revision. */
OX_CHECKED int job_store(struct node *n, const struct job *job, struct node_why *why);
/* Without decoding the rest. A state that is not understood counts as JOB_DONE. */
enum job_state job_document_state(const struct document *d);
const struct job_kind *jobs_kind_find(const struct jobs *js, const char *name);

/* ---- job_run.c. None suspends ---- */

struct job_run *jobs_run_find(const struct jobs *js, const struct uuid *id);
/* Starts, updates or stops this node's work on the job, as its record now says. */
void jobs_reconsider(struct jobs *js, const struct uuid *id);
void job_state_set(struct job_run *run, enum job_state state);

/* ---- job_pace.c ---- */

/* Takes the turn from a job whose volume has hung. Returns the time until it must be called again. Does not suspend. */
uint64_t job_stall_check(struct job_run *run);

#endif
