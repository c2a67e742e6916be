/*
 * scrub_impl.h: what the files behind scrub.h share.
 *
 *     scrub_run.c     one scrub, from its start to its stored result      scrubber.c      which volume is due
 *     scrub_local.c   reading a local volume through                      scrub_pools.c   checksum errors, and imports
 */
#ifndef OXBOW_CONTROL_SCRUB_SCRUB_IMPL_H
#define OXBOW_CONTROL_SCRUB_SCRUB_IMPL_H

#include "control/runner/owned.h"
#include "control/scrub/scrub.h"

/* One of this node's pools. */
struct scrub_pool {
	struct list link;
	struct uuid id;
	uint64_t opens, errors_recorded; /* of the errors since that opening, how many its record has */
	bool has_asked_for_import;	 /* for a scrub, since that opening */
	uint64_t requested_ns; /* when its errors last asked for a scrub; 0: not since the daemon started */
};

struct scrubs {
	struct node *node;
	struct list runs, pools;
	struct duty scrubbing, tending;
	struct owned_records records;
	uint64_t started_ns;
};

struct scrub_run {
	struct list link;
	struct scrubs *ss;
	struct uuid volume_id;
	struct uuid pool_id;  /* of a local volume; else nil */
	uint64_t history;     /* of the engine, or how often the pool was opened */
	uint64_t runs_before; /* that the engine had finished */
	uint64_t begins;      /* a scrub may begin again while the result of the last is being stored */
	bool is_automatic, is_cancelled, has_ended, accepts_damage;
	bool is_outdated; /* damage was repaired since it began, so another scrub has to follow */
	uint64_t stored_ns, advanced_ns;
	struct scrub_progress progress;
	struct scrub_result result;
};

static inline uint64_t scrub_now_ms(const struct node *n)
{
	return rt_wall_ns(node_rt(n)) / NS_PER_MS;
}

/* ---- scrub_run.c ---- */

struct scrub_run *scrub_run_find(const struct scrubs *ss, const struct uuid *volume_id);
/* Starts or resumes it without waiting. False: it is not served here now. Does not suspend. */
bool scrub_run_automatic(struct scrubs *ss, const struct uuid *volume_id, uint64_t bytes_per_s);
/* Stores the progress, if that is due. Suspends. */
void scrub_run_checkpoint(struct scrub_run *run);
/* False: this node does not serve the volume. Does not suspend. */
bool scrub_subject_here(struct node *n, const struct uuid *volume_id, struct scrub_subject *out);

/* ---- scrub_local.c ---- */

/* 0: it got to the end. */
OX_CHECKED int scrub_local(struct scrub_run *run);

/* ---- scrub_pools.c ---- */

/* Suspends. */
void scrub_pools_tend(struct scrubs *ss, const struct scrub_settings *settings);

#endif
