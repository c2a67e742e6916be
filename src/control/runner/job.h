/*
 * job.h: durable jobs: long work on a volume or a backup target that survives a crash and follows the volume's primary.
 *
 * A job is the record job/ID. The volume's primary runs it; a job without a volume runs on the node that submitted it. If that node is dead
 * and the job has no other place, the leader takes it. A node claims a job by compare-and-swap, and a node that lost it cannot save any more.
 *
 *     queued <--> running <--> waiting
 *        +-----------+------------+----> ending --> done | failed | cancelled
 *
 * A kind's `run` is called again after every crash, change of primary and temporary error, so it must be idempotent, and it resumes from
 * its last checkpoint. The outcome is stored before `finish` cleans up. The records of ended jobs are kept for a day, the newest
 * JOBS_ENDED_MAX of them, and for as long as job_is_resumable holds. One with "keeps_failure" in its spec that did not succeed is kept while
 * its volume exists, unless there are JOBS_ACTIVE_MAX such. Each job logs the events KIND.started, KIND.waiting, and KIND.done, KIND.failed or KIND.cancelled.
 *
 *   which reactor     the node's; calls suspend and need a big stack unless they say otherwise
 */
#ifndef OXBOW_CONTROL_RUNNER_JOB_H
#define OXBOW_CONTROL_RUNNER_JOB_H

#include "control/runner/owned.h"

#define JOBS_ACTIVE_MAX 10000u /* in a cluster */
#define JOBS_ENDED_MAX	500u
#define JOBS_RUNNING_MAX                                                                                     \
	2u /* turns on one node for routine jobs, and as many for brief work and for the rest */
#define JOB_CHECKPOINT_MAX_BYTES (32 * KiB)
#define JOB_KIND_SIZE		 24
#define JOB_WORDS_SIZE		 (JOB_KIND_SIZE + 4)
#define JOB_SUBJECT_SIZE	 (2 * POOL_NAME_MAX + 2)

enum job_state { JOB_QUEUED, JOB_RUNNING, JOB_WAITING, JOB_ENDING, JOB_DONE, JOB_FAILED, JOB_CANCELLED };
const char *job_state_name(enum job_state state); /* "queued" ... */
/* For sentences, before the job's subject: "verification of" for "verify". A standby's subject is the standby itself, so it has no "of". */
const char *job_kind_words(const char *kind, char out[JOB_WORDS_SIZE]);

/* A copy of a job's record, to be released with job_clear. Zeroed memory is an empty one. */
struct job {
	/* Set by whoever submits it. */
	struct uuid id;
	char kind[JOB_KIND_SIZE];
	struct uuid volume_id;		/* nil: it has none */
	char subject[JOB_SUBJECT_SIZE]; /* for people: "db@monday" */
	char target[POOL_NAME_MAX +
		    1]; /* the backup target that it uses, which cannot be removed meanwhile; or "" */
	uint64_t limit_bytes_per_s; /* 0: none */
	struct js *spec;	    /* the kind's arguments, an object. Shown in the API, so no secrets */

	struct js *
		checkpoint; /* the kind's, an object; NULL until it saves one. Once done, shown as "result" */
	enum job_state state;
	uint64_t done_bytes, total_bytes;
	uint64_t created_wall_ns, ended_wall_ns, revision;
	struct uuid node_id, claim; /* the node that ran it last, and that claim */
	bool is_cancel_requested;
	int error;	     /* from `ending` on: 0, OXE_CANCELLED, or why it failed */
	struct node_why why; /* why it failed, or what it waits for */
};
void job_clear(struct job *job);

/* Its volume, and not a later one with that id. The time is "volume_created_ms" in the spec. Without it, the id decides. */
struct incarnation job_volume(const struct job *job);
struct incarnation job_document_volume(const struct document *job);

static inline bool job_has_ended(const struct job *job)
{
	return job->state >= JOB_DONE;
}

struct jobs;
struct job_run; /* a job while this node works on it */

struct job_kind {
	const char *name;
	void *ctx;
	/* Returns 0 when the work is complete. After an error for which job_error_is_temporary holds, the job waits with `why` as its reason,
	 * and is run again with back-off. Any other error fails it. */
	int (*run)(void *ctx, struct job_run *run, struct node_why *why);
	/* Optional. Cleans up after any outcome (job_of(run)->error), also if `run` was never called or the volume is gone. It is repeated
	 * after a temporary error or a crash. */
	int (*finish)(void *ctx, struct job_run *run, struct node_why *why);
	bool is_routine; /* such jobs have turns of their own, so that a restore never waits behind backups */
};
/* OXE_NOTREADY, TIMEOUT, CLOSED, INDOUBT, FENCED, SHUTDOWN and FAILED. */
bool job_error_is_temporary(int err);

/* None of these suspends. Kinds are added, and copied, before job_service_start. A node leaves jobs of a kind that it does not know alone. */
struct jobs *job_service_new(struct node *n);
void jobs_kind_add(struct jobs *js, const struct job_kind *kind);
/* Gives fewer turns if the process has little memory. */
void job_service_fit(struct jobs *js, uint64_t memory_bytes);
void job_service_start(struct jobs *js);
void job_service_free(struct jobs *js); /* nothing may be under way */

/* ---- for whoever wants work done, on any node ---- */

/* Stores the first part of `job`, which stays the caller's. If a job has its id, nothing changes: *created is false, and the result is that of
 * job_request_check. */
OX_CHECKED int jobs_submit(struct jobs *js, const struct job *job, bool *created, struct node_why *why);
/* OXE_EXISTS unless `asked` repeats the request whose digest is in the spec of `earlier`. `like` has
 * the request's kind, and its target and subject unless they are not known; the subject stands in for a missing digest. Does not suspend. */
OX_CHECKED int job_request_check(const struct job *earlier, const struct job *like,
				 const struct request_match *asked, struct node_why *why);
/* Progress is current on the node that runs the job, and a few seconds old elsewhere. OXE_NOENT, OXE_NOTREADY. Does not suspend. */
OX_CHECKED int jobs_get(struct jobs *js, const struct uuid *id, struct job *out, struct node_why *why);
/* As jobs_get, once the job has ended or the deadline has passed. */
OX_CHECKED int jobs_wait(struct jobs *js, const struct uuid *id, uint64_t deadline_ns, struct job *out,
			 struct node_why *why);
/* Ended ones too. Does not suspend, nor may fn, which returns false to stop. */
void jobs_walk(struct jobs *js, bool (*fn)(void *ctx, const struct job *job), void *ctx);
/* Requests it; the job may still complete. OXE_BUSY: it has completed or failed. */
OX_CHECKED int jobs_cancel(struct jobs *js, const struct uuid *id, struct node_why *why);
OX_CHECKED int jobs_throttle(struct jobs *js, const struct uuid *id, uint64_t bytes_per_s,
			     struct node_why *why);
/* Sets one member of its spec, and takes `value`. The running job sees it in job_of, and job_sleep returns early. OXE_BUSY: it has ended. */
OX_CHECKED int jobs_spec_set(struct jobs *js, const struct uuid *id, const char *member, struct js *value,
			     struct node_why *why);
/* The same, with OXE_BUSY unless that holds for the very record which it changes. */
OX_CHECKED int jobs_spec_set_if(struct jobs *js, const struct uuid *id,
				bool (*is_possible)(const struct job *job), const char *member,
				struct js *value, struct node_why *why);
/* The volume's oldest job of that kind (NULL: any) that has not ended, or else its latest. False: it has none. Does not suspend. */
bool jobs_of_volume(struct jobs *js, const struct uuid *volume_id, const char *kind, struct job *out);
/* Does it run on this node, and has its volume answered none of its calls (job_volume_enter) for about a second? Does not suspend. */
bool jobs_volume_is_silent(struct jobs *js, const struct uuid *id);
/* Has this job failed or been cancelled while it filled a new volume from a backup, and has no later one taken over? Does not suspend. */
bool job_is_resumable(struct node *n, const struct document *job);
/* The node that is to run the job; nil: none can now. Does not suspend. */
struct uuid job_place(struct node *n, const struct job *job, bool *is_volume_gone);
/* The same for other work on a volume, which that node did last. */
struct uuid job_place_of(struct node *n, struct incarnation volume, const struct uuid *last_node_id,
			 bool *is_volume_gone);

/* ---- for a kind's `run` and `finish` ---- */

/* Valid until they return; it is kept current, so its JSON values last until the caller suspends. Does not suspend. */
const struct job *job_of(const struct job_run *run);
/* Waits for one of the node's JOBS_RUNNING_MAX turns, which is held until `run` returns. Jobs of one kind, volume and target get theirs one at
 * a time, oldest first. Call it before the bulk of the work and of its memory; work that clients wait for omits it. Errors as job_check. */
OX_CHECKED int job_turn(struct job_run *run, struct node_why *why);
/* The same for work of seconds, which has turns of its own, so that it does not wait for work of hours. */
OX_CHECKED int job_turn_brief(struct job_run *run, struct node_why *why);
/* Non-zero once the work must stop, and is then to be returned: OXE_CANCELLED; OXE_FENCED, it is another node's now; OXE_SHUTDOWN;
 * OXE_NOENT, its volume was deleted. Does not suspend. */
OX_CHECKED int job_check(struct job_run *run, struct node_why *why);
/* `fn` is called when job_check begins to fail, to abort calls in flight; it must not suspend. NULL removes it. Does not suspend. */
void job_on_stop(struct job_run *run, void (*fn)(void *ctx), void *ctx);
/* Call before each piece of I/O. Waits as long as the job's limit and the node's (node_job_rate) require. Errors as job_check. */
OX_CHECKED int job_pace(struct job_run *run, uint64_t bytes, struct node_why *why);
/* Returns early when job_check fails, with its error, or when the spec or the limit changes. */
OX_CHECKED int job_sleep(struct job_run *run, uint64_t ns, struct node_why *why);
/* Around a call to the job's volume, from any number of fibers. While such calls hang, other jobs get its turn, and after 15 s it is waiting.
 * job_volume_leave then takes a turn again, and waits for it unless the silence was short; errors as job_check. job_volume_enter does not suspend. */
void job_volume_enter(struct job_run *run);
OX_CHECKED int job_volume_leave(struct job_run *run, struct node_why *why);
/* Gives the turn back early, for a job that has nothing to do for a while. Does not suspend. */
void job_turn_end(struct job_run *run);
/* For a `run` that retries by itself: shows the job as waiting, with this reason, until the next job_progress. Does not suspend. */
void job_waiting(struct job_run *run, const struct node_why *why);
/* Stops this run as if another node had taken the job. It is then claimed and run again. Does not suspend. */
void job_restart(struct job_run *run);
/* Stored in the background every few seconds. Does not suspend. */
void job_progress(struct job_run *run, uint64_t done_bytes, uint64_t total_bytes);
/* Stores a checkpoint durably, with the progress, and takes ownership of it. OXE_FENCED, OXE_NOTREADY, OXE_INDOUBT. */
OX_CHECKED int job_checkpoint(struct job_run *run, struct js *checkpoint, struct node_why *why);
/* job_of also shows a checkpoint whose storing failed. This stores it if so. */
OX_CHECKED int job_checkpoint_confirm(struct job_run *run, struct node_why *why);
/* A last checkpoint that is stored with the outcome, just before `run` returns 0. Takes ownership of it. Does not suspend. */
void job_result(struct job_run *run, struct js *result);

#endif
