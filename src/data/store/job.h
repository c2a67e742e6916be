/*
 * job.h: the background worker from inside: what job.c (which job, when) and the steps of the jobs share.
 */
#ifndef OXBOW_DATA_STORE_JOB_H
#define OXBOW_DATA_STORE_JOB_H

#include "data/store/store.h"
#include "rt/pacer.h"

struct jobs {
	struct pool *pool;
	bool started, stopping, stopped, kicked, idle, stepping;
	uint32_t paused;
	int logged_err;	    /* said already; 0 once nothing is stuck */
	int stuck_err;	    /* of a job that could not go on in the last pass */
	bool may_heal;	    /* one of these may go on by itself later */
	bool swept_in_vain; /* there is damage that has nothing to do with what is swept */
	uint64_t number;    /* of the layer or volume being worked on; 0: none */
	uint64_t done_clusters, total_clusters;
	struct rate_limit step; /* the last one */
	struct waitq work, changed;
};

/* May the next step begin? Waits for the rate and for whoever paused us. False: stop. */
bool jobs_step_begin(struct jobs *j);
/* What follows changes nothing, or takes long: others need not wait for it. Does not suspend. */
void jobs_step_end(struct jobs *j);
/* A step copied so much: the next one waits for the rate. Does not suspend. */
void jobs_spend(struct jobs *j, uint64_t bytes);
/* Is it to be dropped or merged? */
bool layer_may_be_reaped(const struct layer *l);

/* Give back what a layer that nobody reads counts and cannot name; then it counts none, for good. OXE_CORRUPT: there is more damage, and it
 * stays. Suspends. */
OX_CHECKED int sweep(struct jobs *j, uint64_t layer_number);
/* At a start, before any layer is removed: a crash may have come between a sweep's two superblocks. Suspends. */
OX_CHECKED int sweep_resume(struct pool *pool);
/* The last of a pool's space is for clients. */
bool pool_is_full(const struct pool *pool);
/* Copy everything that a volume sees of others' layers into its own, then let go of them. OXE_SHUTDOWN if stopped. */
OX_CHECKED int flatten(struct jobs *j, uint64_t volume_number);

#endif
