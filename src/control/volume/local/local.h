/*
 * local.h: volumes that lie in one pool of this node: what "VOLUME", "POOL/VOLUME@SNAPSHOT" or a uuid means among the open pools.
 *
 * Finding does not suspend and only sees open pools, so what was found can be entered at once. What is not found while some
 * pool is not open is "not ready" rather than "not there": nobody shall recreate a volume because its disk was late.
 */
#ifndef OXBOW_CONTROL_VOLUME_LOCAL_LOCAL_H
#define OXBOW_CONTROL_VOLUME_LOCAL_LOCAL_H

#include "control/volume/common/volume_status.h"

extern const struct volume_ops local_volume_ops;

/* Is it meant by "", its name or its uuid? */
bool pool_matches(const struct node_pool *p, const char *pool_ref);

/* What is in a pool. OXE_NOENT, OXE_NOTREADY, OXE_CORRUPT: it may have been lost; OXE_INVAL: several are called so, or it is the other kind. */
OX_CHECKED int find_any(struct node *n, const char *text, struct found *out, struct node_why *why);
OX_CHECKED int find_volume(struct node *n, const char *text, struct found *out, struct node_why *why);
OX_CHECKED int find_snapshot(struct node *n, const char *text, struct found *out, struct node_why *why);
/* A snapshot named beside a volume: its bare name, uuid, or a whole reference. */
OX_CHECKED int find_snapshot_of(struct node *n, const struct found *volume, const char *text, struct uuid *id,
				struct node_why *why);

/* Found, and its pool entered: leave it with pool_leave, or a reread. */
OX_CHECKED int volume_enter(struct node *n, const char *text, struct found *out, struct node_why *why);
/* It is a uuid that names nothing in any pool, and every pool is open: deleting it has been done already. */
bool ref_is_deleted(struct node *n, const char *text);
/* OXE_EXISTS: a replicated volume has that name. OXE_NOTREADY: this node is in a cluster, and cannot ask the metastore. Suspends. */
OX_CHECKED int not_a_mirrored_name(struct node *n, const char *name, struct node_why *why);

/* What a change left behind, read again, and the pool left. It may be gone again already: then that is the answer. With `err` that is. */
int volume_reread(struct node_pool *p, int err, const struct uuid *id, struct node_volume *out,
		  struct node_why *why);
int snapshot_reread(struct node_pool *p, int err, const struct uuid *id, struct node_snapshot *out,
		    struct node_why *why);
void local_describe(const struct node_pool *p, const struct volume_status *status, struct node_volume *out);
void volume_out(const struct node_pool *p, const struct volume_info *info, struct node_volume *out);
void snapshot_out(const struct node_pool *p, const struct snapshot_info *info, const char *volume_name,
		  struct node_snapshot *out);

/* ---- local_note.c. The pool must be entered. All suspend ---- */

/* With pools->notes_lock. */
OX_CHECKED int local_limits_store(struct node_pool *p, const struct uuid *id,
				  const struct engine_limits *limits);
void local_requests_get(struct node_pool *p, const struct uuid *id, struct volume_requests *out);
/* These two cannot fail the change that they go with, so a full pool or a crash leaves the volume without what they store. */
void local_requests_edit(struct node_pool *p, const struct uuid *id,
			 void (*edit)(struct volume_requests *r, const void *arg), const void *arg);
void local_request_store(struct node_pool *p, const struct volume_spec *spec);

/* ---- local_points.c. With the pool entered ---- */

/* Waits for the calls that restore points have under way in the pool, and lets no more begin. `resume` returns `err`. */
void point_calls_stop(struct node_pool *p);
int point_calls_resume(struct node_pool *p, int err);
/* As volume_revert. It deletes the hidden snapshots that would be left beside the chain. */
OX_CHECKED int local_volume_revert(struct node_pool *p, const struct uuid *volume_id,
				   const struct uuid *snapshot_id, const struct uuid *head_id);

#endif
