/*
 * volume_ops.h: what local and replicated volumes have in common: how they are shown, and the table of operations that
 * each kind fills in. control/volume resolves a reference to one of the tables, and verbs call through it.
 */
#ifndef OXBOW_CONTROL_VOLUME_COMMON_VOLUME_OPS_H
#define OXBOW_CONTROL_VOLUME_COMMON_VOLUME_OPS_H

#include "control/health/health.h"
#include "control/pool/pools.h"
#include "data/replication/incomplete.h"
#include "data/replication/mirror.h"
#include "data/store/pool_usage.h"

/* One copy of a mirrored volume. */
struct node_copy_info {
	struct uuid pool_id;
	char pool_name[POOL_NAME_MAX + 1], node_name[NODE_NAME_SIZE]; /* "": not known */
	const char *role,
		*session; /* "member" ...; "open", "lost", "never", or "" where its engine is not. Static */
	int last_err;
	char why[200];		     /* what is wrong with it, in words; "" nothing */
	uint64_t lost_since_wall_ns; /* 0: it answers */
	uint64_t filled_bytes, compared_bytes;
	uint64_t fill_done_bytes, fill_todo_bytes; /* as in struct mirror_copy_status */
	uint32_t joins_failed;			   /* in a row */
	/* It answers, and cannot be used: last_err says why; 0: it is not so. is_needed as in struct mirror_copy_status. */
	uint64_t refused_since_wall_ns;
	bool is_needed;
	enum rebuild_pause pause;
	const char *trouble;	 /* "slow", "hung", "flapping" or ""; `why` then has it in words. Static */
	bool blocks_requests;	 /* and a request has waited too long for it */
	bool is_full;		 /* it has just refused a client's write for lack of space */
	bool is_empty;		 /* it answers, and its pool does not have the volume */
	bool is_stale, is_ahead; /* V14: it went back in time; it has writes that the members lack */
};

/* Members compared with each other: the present run, or the last. */
struct node_scrub_info {
	bool is_running;
	uint64_t runs_done; /* to their end, since its engine started */
	uint64_t done_bytes, todo_bytes, differed_bytes, repaired_bytes, lost_bytes;
};

struct node_mirror_info {
	struct uuid home_id;
	char home_name[NODE_NAME_SIZE];
	const char *state,
		*doing; /* "creating", "live" ...; what its engine does next, "" elsewhere. Static */
	enum volume_wait wait;
	bool is_here, serves, knows_snapshots, knows_usage;
	bool has_majority_rule; /* as recorded */
	struct volume_wish wish;
	uint64_t epoch;
	struct mirror_resync_status resync;
	uint64_t power_wait_s; /* as in struct mirror_status */
	uint32_t intent_count, unsettled_count, held_requests, copy_count;
	uint32_t failures; /* of its keeper, in a row */
	uint64_t holds;	   /* how often requests had to wait because it did not serve */
	struct node_copy_info copies[VIEW_REPLICAS_MAX];
	struct node_scrub_info scrub; /* zero where its engine is not */
	bool has_condition;	      /* it does not serve, or a copy is away */
	struct node_condition condition;
};

struct volume_snapshots {
	uint32_t count;
	uint64_t newest_wall_ns;
	struct incomplete marker; /* V16; its snapshot_id is nil if there is none */
};

struct node_volume {
	struct volume_info info;
	struct volume_space space; /* known where info.own_bytes is */
	struct uuid pool_id;	   /* nil for a mirrored one */
	char pool_name[POOL_NAME_MAX + 1];
	struct engine_limits limits;
	struct volume_snapshots snapshots; /* known only to the node that serves it, as is the next */
	uint64_t waited_ns;		   /* by its clients */
	bool is_mirrored;
	struct node_mirror_info mirror;
};

/* Those of a mirrored volume are known to its home alone, once it has served it; else info.snapshot_count is 0 and says nothing. */
static inline bool node_volume_has_snapshot_count(const struct node_volume *v)
{
	return !v->is_mirrored || v->mirror.knows_snapshots;
}

/* What a mirrored volume uses is known where a member of it is: in that one's pool. Else info.own_bytes and head_bytes are 0 and say nothing. */
static inline bool node_volume_has_usage(const struct node_volume *v)
{
	return !v->is_mirrored || v->mirror.knows_usage;
}

struct node_snapshot {
	struct snapshot_info info;
	bool lacks_usage; /* as of a volume: info.own_bytes, child_count and parent_id say nothing */
	struct uuid pool_id;
	char pool_name[POOL_NAME_MAX + 1], volume_name[POOL_NAME_MAX + 1];
};

/* ---- a resolved reference ------------------------------------------------------------------------------ */

/* A volume or snapshot in an open pool of this node. */
struct found {
	struct node_pool *p;
	struct volume_info volume;
	struct snapshot_info snapshot;
	bool is_snapshot;
};

/* Valid until the caller suspends: call one operation on it at once. */
struct volume_ref {
	const struct volume_ops *ops;
	struct node *node;
	const char *text; /* as the user gave it; stays the caller's */
	/* Of a volume. A reference that may be a snapshot's leaves them unset: only the primary knows a replicated one. */
	struct uuid id;
	char name[POOL_NAME_MAX + 1];
	char full_name[NODE_NAME_SIZE]; /* "POOL/VOLUME" of a local one */
	struct found local;		/* for the local table alone */
};

struct volume_ops {
	bool is_cluster_wide; /* hosts reach it through any node */

	/* Of a volume. As node_volume_* and node_snapshot_* in volume.h, whose callers have checked names and sizes. */
	int (*get)(const struct volume_ref *v, struct node_volume *out, struct node_why *why);
	int (*change)(const struct volume_ref *v, const char *name, uint64_t size_bytes,
		      struct node_volume *out, struct node_why *why);
	int (*limit)(const struct volume_ref *v, const struct engine_limits *limits, struct node_why *why);
	int (*flatten)(const struct volume_ref *v, bool start, struct node_volume *out, struct node_why *why);
	int (*revert)(const struct volume_ref *v, const char *snapshot, const struct uuid *head_id,
		      struct node_volume *out, struct node_why *why);
	int (*snapshot_create)(const struct volume_ref *v, const struct uuid *id, const char *name,
			       bool *created, uint64_t *pause_ns, struct node_snapshot *out,
			       struct node_why *why);
	int (*snapshot_walk)(const struct volume_ref *v, bool (*fn)(void *ctx, const struct node_snapshot *s),
			     void *ctx, struct node_why *why);
	/* What refuses a deletion, apart from hosts that use the volume. *has_begun: an earlier call is past that. Does not suspend. */
	int (*delete_check)(const struct volume_ref *v, bool *has_begun, struct node_why *why);
	int (*destroy)(const struct volume_ref *v, const struct disposal *how, struct node_why *why);

	/* Of a snapshot. */
	int (*snapshot_get)(const struct volume_ref *v, struct node_snapshot *out, struct node_why *why);
	int (*snapshot_rename)(const struct volume_ref *v, const char *name, struct node_snapshot *out,
			       struct node_why *why);
	int (*snapshot_delete)(const struct volume_ref *v, struct node_why *why);
	int (*snapshot_usage)(const struct volume_ref *v, struct node_snapshot *out,
			      struct snapshot_usage *usage, struct node_why *why);
	int (*clone)(const struct volume_ref *v, const struct volume_spec *spec, bool full_copy,
		     bool *created, struct node_volume *out, struct node_why *why);

	/* Of either. */
	int (*export_id)(const struct volume_ref *v, struct uuid *id, struct node_why *why);
	int (*extents)(const struct volume_ref *v, const char *since, uint64_t offset_bytes,
		       uint64_t len_bytes, struct vol_extent *extents, size_t max_extents,
		       size_t *extent_count, uint64_t *end_bytes, struct node_why *why);

	/* The notes of a volume, as pool_note_get and pool_note_set. Between enter and leave, `v` stays valid across suspensions. */
	int (*notes_enter)(const struct volume_ref *v, struct node_why *why);
	int (*notes_leave)(const struct volume_ref *v, int err); /* returns err */
	int (*note_get)(const struct volume_ref *v, enum pool_note_kind kind, void *data,
			uint32_t *len_bytes);
	int (*note_set)(const struct volume_ref *v, enum pool_note_kind kind, const void *data,
			uint32_t len_bytes);
	/* As note_set, but OXE_DIFFERS unless the note still holds `was`. NULL where only this node changes notes. */
	int (*note_replace)(const struct volume_ref *v, enum pool_note_kind kind, const void *was,
			    uint32_t was_bytes, const void *data, uint32_t len_bytes);
};

/* ---- volume_check.c: is it a name, a size or a revert that a volume can have? ------------------------------------------------ */

OX_CHECKED int volume_spec_check(const struct volume_spec *spec, struct node_why *why);
OX_CHECKED int volume_name_check(const char *name, struct node_why *why);
OX_CHECKED int volume_size_check(uint64_t size_bytes, struct node_why *why);

/* A revert, for request_is_repeat. `found` NULL: `snapshot` names none now. `own` is as for request_origin. */
struct request_match revert_request(const char *snapshot, const struct incarnation *found,
				    struct incarnation own);
/* OXE_EXISTS: its id is that of another. */
OX_CHECKED int revert_refuse(const char *volume_name, struct node_why *why);

/* ---- volume_incomplete.c (V16). None suspends ---------------------------------------------------------------------------------- */

/* OXE_BUSY: "cannot ACTION volume NAME", because its content is being replaced. */
OX_CHECKED int volume_complete_check(struct node *n, const struct uuid *volume_id, const char *name,
				     const char *action, struct node_why *why);
/* The same for attaching it, which an instant restore allows. Only its primary refuses. */
OX_CHECKED int volume_attach_check(struct node *n, const struct uuid *volume_id, const char *name,
				   struct node_why *why);
/* OXE_BUSY: that snapshot is the marker of this. */
OX_CHECKED int snapshot_marker_check(const char *volume_name, const char *snapshot_name,
				     struct node_why *why);
/* OXE_BUSY: the volume is being reverted to that snapshot. */
OX_CHECKED int snapshot_source_check(struct node *n, const struct uuid *volume_id, const char *volume_name,
				     const struct uuid *snapshot_id, struct node_why *why);
/* As volume_name_check, and it is not reserved for markers. */
OX_CHECKED int snapshot_name_check(const char *name, struct node_why *why);

#endif
