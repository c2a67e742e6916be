/* volume.h: what people ask of volumes, snapshots and jobs, whichever kind the volume is. */
#ifndef OXBOW_CONTROL_VOLUME_VOLUME_H
#define OXBOW_CONTROL_VOLUME_VOLUME_H

#include "control/volume/replicated/replicated.h"
#include "data/export/engine_traffic.h"

/* ---- references ---------------------------------------------------------------------------------------- */

/* A volume; a snapshot; either. Errors as find_any (local.h). None suspends. */
OX_CHECKED int volume_resolve(struct node *n, const char *text, struct volume_ref *out, struct node_why *why);
OX_CHECKED int snapshot_resolve(struct node *n, const char *text, struct volume_ref *out,
				struct node_why *why);
OX_CHECKED int export_resolve(struct node *n, const char *text, struct volume_ref *out, struct node_why *why);

/* ---- volumes ------------------------------------------------------------------------------------------------------- */

/* `pool_ref` "": the only known pool. */
OX_CHECKED int node_volume_create(struct node *n, const char *pool_ref, const struct volume_spec *spec,
				  bool *created, struct node_volume *out, struct node_why *why);
OX_CHECKED int node_volume_clone(struct node *n, const char *snapshot_ref, const struct volume_spec *spec,
				 bool full_copy, bool *created, struct node_volume *out,
				 struct node_why *why);
OX_CHECKED int node_volume_get(struct node *n, const char *ref, struct node_volume *out,
			       struct node_why *why);
/* Rename (unless `name` is NULL) and grow (unless size_bytes is 0), in this order. */
OX_CHECKED int node_volume_change(struct node *n, const char *ref, const char *name, uint64_t size_bytes,
				  struct node_volume *out, struct node_why *why);
/* What it may be asked for a second, in place of what was set before; kept, and in force when it returns, on another node soon after. */
OX_CHECKED int node_volume_limit(struct node *n, const char *ref, const struct engine_limits *limits,
				 struct node_volume *out, struct node_why *why);
/* Whether that would accept them. */
OX_CHECKED int node_limits_check(const struct engine_limits *l, struct node_why *why);
OX_CHECKED int node_volume_flatten(struct node *n, const char *ref, bool start, struct node_volume *out,
				   struct node_why *why);
/* As vol_extents, of a volume or snapshot. `since` "": none; else a snapshot's name, uuid or reference. A len_bytes of
 * UINT64_MAX means to the end; *end_bytes is where the description ends. */
OX_CHECKED int node_extents(struct node *n, const char *ref, const char *since, uint64_t offset_bytes,
			    uint64_t len_bytes, struct vol_extent *extents, size_t max_extents,
			    size_t *extent_count, uint64_t *end_bytes, struct node_why *why);
/* What serves the volumes of this node. */
struct engines *node_engines(const struct node *n);
/* The id of a volume or snapshot. */
int export_id_find(struct node *n, const char *ref, struct uuid *id, struct node_why *why);
/* By which NVMe hosts know a volume, and a snapshot. */
void node_volume_nqn(const struct uuid *volume_id, char nqn[NODE_NQN_SIZE]);
void node_snapshot_nqn(const struct uuid *snapshot_id, char nqn[NODE_NQN_SIZE]);

/* ---- snapshots ----------------------------------------------------------------------------------------------------- */

OX_CHECKED int node_snapshot_create(struct node *n, const char *volume_ref, const struct uuid *id,
				    const char *name, bool *created, uint64_t *pause_ns,
				    struct node_snapshot *out, struct node_why *why);
OX_CHECKED int node_snapshot_get(struct node *n, const char *ref, struct node_snapshot *out,
				 struct node_why *why);
OX_CHECKED int node_snapshot_rename(struct node *n, const char *ref, const char *name,
				    struct node_snapshot *out, struct node_why *why);
/* As node_volume_delete. */
OX_CHECKED int node_snapshot_delete(struct node *n, const char *ref, struct node_why *why);
OX_CHECKED int node_snapshot_usage(struct node *n, const char *ref, struct node_snapshot *out,
				   struct snapshot_usage *usage, struct node_why *why);
/* Of one volume. OXE_NOTREADY: it is mirrored, and another node serves it, or none. Suspends only where the count is not known; fn may not. */
OX_CHECKED int node_snapshot_walk(struct node *n, const char *volume_ref,
				  bool (*fn)(void *ctx, const struct node_snapshot *s), void *ctx,
				  struct node_why *why);

/* ---- for repeated requests (volume_requests.c) ----------------------------------------------------------------------- */

/* Empty for a volume that this node does not know. Suspends. */
void node_volume_requests(struct node *n, const struct uuid *id, struct volume_requests *out);
/* A local volume's change is lost if its pool cannot store it. Suspends. */
OX_CHECKED int node_volume_requests_edit(struct node *n, const struct uuid *id,
					 void (*edit)(struct volume_requests *r, const void *arg),
					 const void *arg, struct node_why *why);
/* Volumes, their snapshots and their heads share one set of ids in a pool. */
struct id_holder {
	enum id_kind { ID_FREE, ID_VOLUME, ID_SNAPSHOT, ID_HEAD } kind;
	struct uuid volume_id;
};
/* By the volumes' records and this node's pools. Only `with_heads` does it walk their volumes. Does not suspend. */
struct id_holder node_id_holder(struct node *n, const struct uuid *id, bool with_heads);
/* The volume of this node whose head comes from the revert with this id. May be nil unless it was renamed. Does not suspend. */
struct uuid node_revert_volume(struct node *n, const struct uuid *head_id);
/* Each adds a reference to `r`, and what it names now. `own` is as for request_origin. */
void request_volume(struct request_match *r, struct node *n, const char *ref, struct incarnation own);
/* Unless `volume_id` is NULL, `ref` may leave the volume out. Returns what node_snapshot_get does. Suspends. */
OX_CHECKED int request_snapshot(struct request_match *r, struct node *n, const struct uuid *volume_id,
				const char *ref, struct incarnation own, struct node_snapshot *out,
				struct node_why *why);
/* After such an error: it is gone, or its primary is, so no other node can say more. */
bool snapshot_is_out_of_reach(const struct node *n, int err, const struct node_why *why);

/* ---- jobs ---------------------------------------------------------------------------------------------------------- */

/* Of a pool that is open here (struct pool_job), or a copy that is being filled, wherever it is, by the engine of its volume, which is here. */
struct node_job {
	struct uuid id;	  /* the layer's or volume's; of a fill, made of those of volume and pool */
	const char *kind; /* "merge", "drop", "flatten", "fill", "resync" */
	char subject[2 * POOL_NAME_MAX + 2]; /* volume or layer, for people */
	uint64_t done_bytes, total_bytes;
	bool is_cancellable;
	bool is_automatic;     /* a scrub that no person asked for */
	int blocked_err;       /* as in struct pool_job */
	struct uuid volume_id; /* of a fill or a resync */
	uint64_t left_s;       /* of a resync; 0: not known */
	struct uuid pool_id;
	char pool_name[POOL_NAME_MAX + 1];
};

/* Does not suspend, nor may fn. */
void node_job_walk(struct node *n, bool (*fn)(void *ctx, const struct node_job *j), void *ctx);
/* Does not suspend. OXE_NOENT: there is none (any more). */
OX_CHECKED int node_job_get(struct node *n, const struct uuid *id, struct node_job *out,
			    struct node_why *why);
/* Of one that there was: "done" or "cancelled"; "running" if another node goes on with it. */
const char *node_job_end(struct node *n, const struct node_job *job);
OX_CHECKED int node_job_cancel(struct node *n, const struct uuid *id, struct node_why *why);
/* The limit on background copying, in each pool and into each copy that is filled from here; remembered over restarts; 0: none. */
uint64_t node_job_rate(const struct node *n);
OX_CHECKED int node_job_rate_set(struct node *n, uint64_t bytes_per_s, struct node_why *why);

/* ---- for who watches (node_watch.c). None suspends, nor may fn ------------------------------------------------------- */

/* Who looks at thousands of things does it in pieces, and lets others have their turn between. `pool_ref` "": of every
 * pool. Ids, to be free()d unless it fails. */
OX_CHECKED int node_volume_ids(const struct node *n, const char *pool_ref, struct uuid **out, size_t *count,
			       struct node_why *why);
/* As engines_stats_go_on. */
bool node_exports_go_on(struct node *n, uint64_t *place,
			bool (*fn)(void *ctx, const char *name, const struct engine_stats *s), void *ctx);
void node_traffic_collect(struct node *n, engine_traffic_fn *fn, void *ctx);
/* Those of these volumes that still exist, without claiming a reactor (volume_status.h). Suspends, and so may `fn`. */
void node_volumes_walk(struct node *n, const struct uuid *ids, size_t count,
		       void (*fn)(void *ctx, const struct node_volume *v), void *ctx);

#endif
