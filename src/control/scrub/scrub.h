/*
 * scrub.h: scrubs of local and replicated volumes, on request and by themselves; and what follows from them for pools.
 *
 * The node that serves a volume scrubs it, and keeps the position and the result in the metastore (scrub_record.h). So a scrub goes on after a
 * restart or a fail-over, and every node can show it. Of the scrubs that start by themselves, each node runs one at a time.
 *
 * A pool asks for a scrub of all its volumes through its own record: when it has found checksum errors, and when it was imported.
 *
 * Everything runs on the node's reactor. Its fibers end with node_stop.
 */
#ifndef OXBOW_CONTROL_SCRUB_SCRUB_H
#define OXBOW_CONTROL_SCRUB_SCRUB_H

#include "control/scrub/scrub_record.h"
#include "control/volume/volume.h"

struct scrubs;

struct scrubs *scrubs_new(struct node *n);
/* After node_stop. */
void scrubs_free(struct scrubs *ss);
/* From now on scrubs start and resume by themselves, and pools are looked after. Does not suspend. */
void scrubs_start(struct scrubs *ss);

/* Of one that runs already, only the limit changes; or it is OXE_BUSY if damage is to be accepted. OXE_NOTREADY: the volume is unavailable, or
 * another node serves it. A short scrub may have ended by the time of `out`; *runs_before (optional) is the engine's runs_done without it. */
OX_CHECKED int scrub_start(struct scrubs *ss, const char *ref, const struct scrub_options *options,
			   uint64_t *runs_before, struct node_volume *out, struct node_why *why);
/* None starts by itself for a day then. */
OX_CHECKED int scrub_cancel(struct scrubs *ss, const char *ref, struct node_volume *out,
			    struct node_why *why);
/* After damage was repaired in a volume that this node serves: asks for a scrub that begins after now, because one that is running may have
 * met the damage already. Suspends; errors are those of document_put. */
OX_CHECKED int scrub_result_outdate(struct scrubs *ss, const struct uuid *volume_id, struct node_why *why);
/* The "scrub" member of a volume in the API. Does not suspend. */
struct js *scrub_show(const struct scrubs *ss, const struct node_volume *v);

/* The scrubs of this node's volumes as jobs, also those that wait to be resumed. Neither suspends, nor may fn. */
void scrub_job_walk(const struct scrubs *ss, bool (*fn)(void *ctx, const struct node_job *j), void *ctx);
bool scrub_job_get(const struct scrubs *ss, const struct uuid *id, struct node_job *out);
/* As node_job_end. */
const char *scrub_job_end(const struct scrubs *ss, const struct node_job *job);

/* Adds to one of this node's pools in the API: its errors and their condition, and what is left of its import. Does not suspend. */
void scrub_pool_show(const struct scrubs *ss, const struct node_pool_info *info, struct js *pool);
/* Checksum errors since they were last cleared. Does not suspend. */
uint64_t pool_uncleared_errors(const struct node *n, const struct uuid *pool_id);
/* Forgets the checksum errors of a pool on any node, so that it gets replicas again. */
OX_CHECKED int pool_errors_clear(struct node *n, const char *pool_ref, struct node_why *why);

#endif
