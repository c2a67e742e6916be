/*
 * mirrored.h: replicated volumes: their keepers, and what can be asked of them.
 *
 *     node_mirrored.c       finding, entering, leaving, the record
 *     mirrored_ops.c        the table of operations
 *     mirrored_show.c       what is shown
 *     mirrored_create.c     create                      mirrored_clone.c   clones of their snapshots
 *     mirrored_adopt.c      a volume of one pool becomes one
 *     mirrored_change.c     rename, grow, delete, move
 *     mirrored_copies.c     copies added and given up, compared
 *     mirrored_place.c      the same, as the manager has placed them
 *     mirrored_space.c      how full its pools are, and how much it holds
 *     mirrored_wish.c       what is wanted of its copies
 *     mirrored_key.c        the data key of an encrypted one
 *     mirrored_notes.c      notes, for whoever serves
 *     mirrored_decisions.c  what a restored metastore must not undo
 *     mirrored_snapshot.c   snapshots, extents, ids
 *     mirrored_erase.c      the record of a deleted one, for its keeper (node_mirror.c)
 *     mirrored_start.c      how many engines start at once, for the same
 *
 * Facts (const struct fact_volume *) are good until the caller suspends.
 */
#ifndef OXBOW_CONTROL_VOLUME_MIRRORED_MIRRORED_H
#define OXBOW_CONTROL_VOLUME_MIRRORED_MIRRORED_H

#include "base/htab.h"
#include "control/record/views.h"
#include "control/volume/local/local.h"

extern const struct volume_ops mirrored_volume_ops;

/* ---- what people ask of these volumes alone ------------------------------------------------------------ */

/* A mirrored volume with a copy in each of these pools, "POOL,POOL...", of this node or others; this node is its home. `wish` NULL: they
 * are placed by hand from then on, too. Returns when it serves; OXE_NOTREADY: it is on record, and does not serve yet. */
OX_CHECKED int node_volume_create_mirrored(struct node *n, const char *pools, const struct volume_wish *wish,
					   const struct volume_spec *spec, bool *created,
					   struct node_volume *out, struct node_why *why);
/* The same, but the record is stored only if `fence` holds too (NULL: none). If it does not, that is OXE_EXISTS with why->is_conflict. */
OX_CHECKED int node_volume_create_fenced(struct node *n, const char *pools, const struct volume_wish *wish,
					 const struct volume_spec *spec, const struct meta_compare *fence,
					 bool *created, struct node_volume *out, struct node_why *why);
/* What a pool has under the id of a volume that is about to be created. */
enum pool_probe {
	PROBE_SILENT,
	PROBE_NOTHING,
	PROBE_LOCAL_VOLUME,
	PROBE_UNCERTAIN /* a replica that the metastore does not know */
};
/* Stores nothing. */
enum pool_probe mirrored_pool_probe(struct node *n, const struct uuid *pool_id, const struct uuid *volume_id);
/* Deletes a new volume if one of its replicas could not be created, and then says so in `why`. That deletes whatever its pools have under its id, so
 * each must have been probed as PROBE_NOTHING. */
void mirrored_create_cancel(struct node *n, const struct uuid *id, struct node_why *why);
/* Instead: starts it without the replicas that cannot be created, which are rebuilt later. OXE_NOTREADY: it still waits. */
OX_CHECKED int mirrored_create_degraded(struct node *n, const struct uuid *id, struct node_volume *out,
					struct node_why *why);
/* One less than a volume can have, so that each can be moved. */
#define VOLUME_REPLICAS_MAX (VIEW_REPLICAS_MAX - 1)
/* OXE_INVAL: it cannot be wanted. Does not suspend. */
OX_CHECKED int node_wish_check(const struct volume_wish *wish, struct node_why *why);
/* Can a volume with this many replicas change from the minimum and quorum of `was` to those of `wish`? */
OX_CHECKED int node_quorum_check(const struct volume_wish *was, const struct volume_wish *wish,
				 uint32_t replicas, struct node_why *why);
/* wish_minimum_follow, with the replicas that the records show. A local volume has one. Does not suspend. */
void node_minimum_follow(const struct node *n, const struct uuid *volume_id, struct volume_wish *wish);
/* What an engine that takes this step waits for, unless more is known. */
enum volume_wait volume_wait_of_step(enum mirror_todo todo);
/* It could go on with a lower minimum of in-sync replicas, or rebuild another. */
bool mirrored_lacks_only_minimum(const struct mirror_status *s);
/* What its engine is to be told now. Does not suspend. */
struct mirror_policy mirrored_policy(const struct node *n, const struct fact_volume *f);
/* What is wanted of a mirrored volume's copies (wish.h). The manager follows, and looks at where they are now first. A volume of one
 * pool that is to have replicas, or is given a copy, becomes a mirrored one under its clients (mirrored_adopt.c). */
OX_CHECKED int node_volume_wish(struct node *n, const char *ref, struct volume_wish *out,
				struct node_why *why);
OX_CHECKED int node_volume_wish_set(struct node *n, const char *ref, const struct volume_wish *wish,
				    struct node_volume *out, struct node_why *why);
/* One copy more, filled in the background; one less. 0 if it is so. OXE_BUSY: the last member is not forgotten. */
OX_CHECKED int node_copy_add(struct node *n, const char *ref, const char *pool_ref, struct node_volume *out,
			     struct node_why *why);
OX_CHECKED int node_copy_forget(struct node *n, const char *ref, const char *pool_ref,
				struct node_volume *out, struct node_why *why);
/* node_copy_forget waits until the other replicas are verified (mirrored_verify.c). OXE_NOTREADY: that takes longer, and goes on; ask again.
 * OXE_BUSY: they could not be repaired. This one does not wait. */
OX_CHECKED int node_copy_forget_unverified(struct node *n, const char *ref, const char *pool_ref,
					   struct node_volume *out, struct node_why *why);
/* Records its Kubernetes claim ("": none), and takes that from the volume that had it before. */
OX_CHECKED int node_volume_claim_set(struct node *n, const char *ref, const char *claim,
				     struct node_volume *out, struct node_why *why);
/* Before an answer from the primary's memory, which may not know yet that the volume has moved. It fails, as a change would, only if a replica
 * has a newer primary, or this one has stopped. */
OX_CHECKED int node_volume_primary_check(struct node *n, const char *ref, struct node_why *why);
/* Another node is its home from now on: an engine starts there, and the one before is fenced. `pins`: it is neither to follow its
 * clients from there nor to be spread. An earlier pin ends either way. */
OX_CHECKED int node_volume_move(struct node *n, const char *ref, const char *node_ref, bool pins,
				struct node_volume *out, struct node_why *why);
/* 0 also if it is not pinned. */
OX_CHECKED int node_volume_unpin(struct node *n, const char *ref, struct node_volume *out,
				 struct node_why *why);
struct salvage_request {
	const char *pool_ref;
	bool accept_loss;
	/* Keeps out the hosts that would reconnect by themselves, or refuses the salvage. Called before anything has changed. Suspends. */
	int (*hosts_fence)(void *ctx, const struct uuid *volume_id, const char *name);
	void *ctx;
};
/* V9: go on with the copy in that pool alone, whatever other members that never return may have. Without accept_loss nothing is done: OXE_BUSY,
 * and `why` says what would be lost. Refused as mirror_salvage has it. 0: it is salvaged, and serves or is about to. */
OX_CHECKED int node_volume_salvage(struct node *n, const char *ref, const struct salvage_request *request,
				   struct node_volume *out, struct node_why *why);
/* For what only the home of a mirrored volume knows: OXE_NOTREADY, and `why` says who that is. Does not suspend. */
OX_CHECKED int node_volume_is_elsewhere(struct node *n, const struct node_volume *v, struct node_why *why);

/* ---- state --------------------------------------------------------------------------------------------- */

/* Of a volume's keeper: a copy to be added, or given up (mirrored_place.c). */
struct mirrored_errand {
	bool is_add;
	bool is_new; /* the volume has no replica there yet */
	/* For a removal: the engine counts again, because a replica may fail meanwhile. */
	uint32_t members_min;
	struct uuid pool_id;
};

/* What is known of the replicas that stay when an in-sync one is to leave (mirrored_verify.c). It ends with the engine. */
struct mirrored_verify {
	enum { VERIFY_NONE, VERIFY_REBUILT, VERIFY_QUEUED, VERIFY_SCRUBBING, VERIFY_SCRUBBED } state;
	struct uuid leaving_id;		  /* nil: none waits */
	bool is_requested;		  /* by a user, so the volume's record does not show it */
	bool has_turn;			  /* it counts in node_mirrors.verifying */
	uint64_t run_number, runs_before; /* as in struct mirror_scrub_status */
	uint64_t began_ns, ended_ns;
	uint64_t running_ns; /* when it was last seen reading, which may be long before ended_ns */
	uint64_t read_bytes; /* by the rebuild, until then */
	uint64_t valid_ns;   /* of the next result, if the last was needed too late; else 0 */
	uint32_t pool_count;
	struct uuid pool_ids[VIEW_REPLICAS_MAX]; /* of the replicas that were verified */
};

/* The data key that an engine was started with, and of which volume: an id can be used again. */
struct mirrored_key {
	struct volume_key key;
	uint64_t created_wall_ns;
	uint64_t replaced_master_id; /* under which replicas may still keep it; 0: none */
	bool needs_new_engine;	     /* the engine has another key, and was stopped before it served */
};

/* What the keeper knows to be decided, which may be more than the metastore does (mirrored_decisions.c). */
struct mirrored_decided {
	struct decisions latest;
	struct uuid notes_pool_id; /* whose replica last showed a later version of the notes; else nil */
	struct held_note {
		void *bytes;
		uint32_t len_bytes;
	} held[NOTES_VERSIONED]; /* as the replicas were given them last */
	uint64_t numbered_ns;	 /* when the keeper last gave the notes a version */
	bool needs_new_engine;	 /* a replica knew more, and the engine was stopped before it served */
};

/* A mirrored volume whose home is this node, or was a moment ago. */
struct mirrored {
	struct list link;
	struct hnode by_id;
	struct node *node;
	struct uuid id;
	char name[POOL_NAME_MAX + 1]; /* under which it is served */
	struct mirror *mirror;	      /* NULL: no engine runs here */
	struct rt *rt;		      /* of that engine, or of the last; NULL: there never was one */
	_Atomic bool is_known_to_differ, is_recovering, is_change_posted; /* mirrored_callbacks.c */
	bool has_no_replicas; /* the last search for its data key found none, and every recorded pool answered */
	bool was_served;      /* by any engine since the daemon started */
	bool had_engine;      /* somewhere, before the present one */
	bool is_stopping;     /* its engine takes no more requests, and those under way have not ended */
	bool was_fenced;      /* its last engine, and no other has started yet */
	bool has_tried_regrowth;    /* with this engine */
	struct {		    /* the last NVMe host without a lease that waited here to connect */
		uint64_t waited_ns; /* 0: none has */
		char peer[64];
	} unleased_host;
	bool is_poked;
	bool has_reviewer;	     /* a fiber is about to review the suspects in the keeper's place */
	bool was_incomplete;	     /* by its engine, at the last step */
	struct mirror_policy policy; /* as its engine was told last */
	struct fmutex lock;	     /* the keeper's step, or a verb that stops the engine */
	struct waitq changed;
	uint32_t users;				/* verbs that hold it */
	uint32_t clones_begun, deletions_begun; /* of its snapshots: one excludes the other */
	uint32_t failures;
	uint64_t retry_ns; /* not before */
	uint64_t
		hand_over_until_ns; /* the home before has until then to let go; 0: there is none, or it was not looked at yet */
	uint64_t started_ns;	      /* of its engine */
	uint64_t waits_since_wall_ns; /* 0: it serves */
	bool has_condition;
	struct node_condition condition;
	struct engine_notes notes;
	struct views views;  /* its engine's */
	uint32_t view_calls; /* under way in the metastore */
	struct {
		uint32_t waiting;	       /* for the metastore, now */
		uint64_t since_ns, refused_ns; /* 0: the last one was not held up */
	} admissions;			       /* of hosts that connect */
	uint64_t kept_revision; /* of the record that its copies keep; and whether they keep the notes */
	bool are_notes_kept;
	uint64_t kept_lease_serial; /* of the lease in that record */
	uint64_t kept_labels_revision, kept_notes_serial;
	struct mirrored_decided decided;
	struct lease *later_lease;   /* that a replica has, and this node is yet to enforce; else NULL */
	uint64_t usage_retry_ns;     /* its usage is not recorded before */
	struct engine_limits limits; /* that its engine has */
	struct mirrored_key key;
	struct mirrored_verify verify;
	struct mirror_testimony testimony; /* as its engine was last told */
	struct list suspecting;		   /* on node_mirrors.suspecting */
	struct mirrored_errand errand;
	bool is_on_errand;
	int errand_err; /* of the last one */
	uint32_t errand_failures;
	uint64_t errand_retry_ns,
		errand_seen;	 /* not before, unless something has changed since (facts.changes) */
	bool may_start_degraded; /* see mirrored_create_degraded */
	bool is_awaited;	 /* by a client or a command, while it has no engine */
	bool is_letting_go; /* it waits for the metastore to record the end of a hand-over, and may be the primary again by now */
	struct list start_link; /* in line for a place to start (mirrored_start.c); */
	uint64_t start_ns,
		start_until_ns; /* it has had one since then, which is reviewed then; 0: it has none */
};

struct node_mirrors {
	struct published_pools *pools[RT_REACTORS_MAX]; /* each reactor's pointer to the same table */
	struct list list;				/* of struct mirrored */
	struct htab by_id;
	struct list start_line, awaited_line;
	uint32_t starts;    /* of engines, under way */
	uint32_t verifying; /* scrubs that a removal waits for */
	uint32_t engine_count;
	struct mirror_queue queues[RT_REACTORS_MAX][MIRROR_QUEUES]; /* by reactor */
	struct list windows[RT_REACTORS_MAX];
	struct list suspecting;		   /* volumes whose engines have suspects */
	uint64_t blame_hash, blame_due_ns; /* see mirrored_blame_review */
	uint32_t engines_on[RT_REACTORS_MAX];
	uint64_t review_hash, review_due_ns; /* see mirrored_review */
	uint64_t steps;			     /* of all keepers */
	uint64_t changes_seen;		     /* facts.changes, when keepers were last told */
};

/* ---- node_mirror.c ---------------------------------------------------------------------------------------------------- */

void mirrored_init(struct node *n);
void mirrored_fini(struct node *n);
/* The facts changed: keepers look, and those that are missing start. Does not suspend. */
void mirrored_look(struct node *n);
/* One record did, and was just applied: the keepers that it concerns look. Other nodes' volumes are not walked. Does not suspend. */
void mirrored_hear(struct node *n, const char *key);
/* Called every few seconds: keepers look if something has changed that names no volume. Does not suspend. */
void mirrored_review(struct node *n);
struct mirrored *mirrored_find(const struct node *n, const struct uuid *id);
/* Its engine ends, with v->lock held. By force its clients are sent away, and come back to whoever serves then; else OXE_BUSY while
 * there are any. */
int mirrored_engine_stop(struct mirrored *v, bool by_force);
void mirrored_poke(struct mirrored *v);
/* The keeper forgets its failures, and takes its next step at once. Does not suspend. */
void mirrored_retry_now(struct mirrored *v);
/* Gives its engine the record that replicas are to keep. False: its key has to be recorded first. Does not suspend. */
bool mirrored_record_keep(struct mirrored *v, const struct fact_volume *f);
/* The volume's notes are other ones: its copies are told. Does not suspend. */
void mirrored_notes_changed(struct mirrored *v);

/* ---- node_mirrored.c, mirrored_*.c: as volume.h has them, of mirrored volumes ---------------------------------------------------------------- */

/* Says what a volume of this node waits for. OXE_NOTREADY. */
int mirrored_waits(struct node *n, const struct fact_volume *f, struct node_why *why);
/* By name, uuid or claim; NULL: there is none. Does not suspend. */
const struct fact_volume *mirrored_by_ref(const struct node *n, const char *ref);
/* By NAMESPACE/CLAIM alone. */
const struct fact_volume *mirrored_by_claim(const struct node *n, const char *ref);
/* A mirrored volume. OXE_NOENT: it is none, and `why` says nothing; OXE_INVAL: a pool has another of the name. */
OX_CHECKED int mirrored_find_ref(struct node *n, const char *ref, struct uuid *id, struct node_why *why);
/* Is it "VOLUME@SNAPSHOT" of one, or the uuid of a snapshot? */
bool mirrored_has_snapshot(const struct node *n, const char *ref);
OX_CHECKED int mirrored_get(struct node *n, const struct uuid *id, struct node_volume *out,
			    struct node_why *why);
OX_CHECKED int mirrored_rename(struct node *n, const struct uuid *id, const char *name, struct node_why *why);
OX_CHECKED int mirrored_grow(struct node *n, const struct uuid *id, uint64_t size_bytes,
			     struct node_why *why);
/* What refuses a deletion, apart from hosts that use the volume. *has_begun: it is on record as deleted. Does not suspend. */
OX_CHECKED int mirrored_delete_check(struct node *n, const struct uuid *id, bool *has_begun,
				     struct node_why *why);
OX_CHECKED int mirrored_delete(struct node *n, const struct uuid *id, const struct disposal *how,
			       struct node_why *why);
/* Waits, briefly, until the pools that are online have carried out the deletion of a volume with this id. */
void mirrored_reaps_wait(struct node *n, const struct uuid *id);
/* Did its last revert have this id? Does not suspend. */
bool mirrored_revert_is_repeat(const struct node *n, const struct uuid *id, const struct uuid *head_id);
OX_CHECKED int mirrored_revert(struct node *n, const struct uuid *volume_id, const char *snapshot,
			       const struct uuid *head_id, struct node_why *why);
OX_CHECKED int mirrored_snapshot_create(struct node *n, const struct uuid *volume_id, const struct uuid *id,
					const char *name, bool *created, uint64_t *pause_ns,
					struct node_snapshot *out, struct node_why *why);
OX_CHECKED int mirrored_snapshot_get(struct node *n, const char *ref, struct node_snapshot *out,
				     struct node_why *why);
OX_CHECKED int mirrored_snapshot_rename(struct node *n, const char *ref, const char *name,
					struct node_snapshot *out, struct node_why *why);
OX_CHECKED int mirrored_snapshot_delete(struct node *n, const char *ref, struct node_why *why);
OX_CHECKED int mirrored_snapshot_walk(struct node *n, const struct uuid *volume_id,
				      bool (*fn)(void *ctx, const struct node_snapshot *s), void *ctx,
				      struct node_why *why);
OX_CHECKED int mirrored_extents(struct node *n, const char *ref, const char *since, uint64_t offset_bytes,
				uint64_t len_bytes, struct vol_extent *extents, size_t max_extents,
				size_t *extent_count, uint64_t *end_bytes, struct node_why *why);
OX_CHECKED int mirrored_snapshot_usage(struct node *n, const char *ref, struct node_snapshot *out,
				       struct snapshot_usage *usage, struct node_why *why);
OX_CHECKED int mirrored_clone(struct node *n, const char *snapshot_ref, const struct volume_spec *spec,
			      bool full_copy, bool *created, struct node_volume *out, struct node_why *why);
OX_CHECKED int mirrored_flatten(struct node *n, const struct uuid *id, bool start, struct node_why *why);
/* OXE_BUSY: a clone is being made of it, or, with a layer, of this snapshot. Does not suspend. */
OX_CHECKED int mirrored_clones_check(const struct node *n, const struct uuid *volume_id,
				     const struct uuid *layer_id, const char *name, struct node_why *why);
OX_CHECKED int mirrored_export_id(struct node *n, const char *ref, struct uuid *id, struct node_why *why);
/* Why it does not serve. Does not suspend. */
void mirrored_condition(const struct mirrored *v, struct node_condition *out);

/* ---- mirrored_notes.c ---------------------------------------------------------------------------------------------------- */

/* A mirrored volume's notes: as pool_note_get and pool_note_set; OXE_NOTREADY, OXE_DIFFERS. */
OX_CHECKED int node_note_get(struct node *n, const struct uuid *volume_id, enum pool_note_kind kind,
			     void *data, uint32_t *len_bytes);
/* The same for a host that connects. What keeps it out shows in the volume's health. */
OX_CHECKED int mirrored_host_note_get(struct node *n, const struct uuid *volume_id, enum pool_note_kind kind,
				      void *data, uint32_t *len_bytes);
/* A host was kept out for lack of something else from the metastore. */
void mirrored_host_refused(struct node *n, const struct uuid *volume_id);
bool mirrored_hosts_wait(const struct mirrored *v);
OX_CHECKED int node_note_set(struct node *n, const struct uuid *volume_id, enum pool_note_kind kind,
			     const void *data, uint32_t len_bytes);

/* ---- node_mirrored.c ---------------------------------------------------------------------------------------------------- */

/* Why a reference that names no mirrored volume cannot be meant: there is no such volume, or it is one of one pool (OXE_INVAL). */
OX_CHECKED int mirrored_missing(struct node *n, const char *ref, struct node_why *why);
/* Where its home is. OXE_NOTREADY. */
OX_CHECKED int mirrored_elsewhere(struct node *n, const struct fact_volume *f, struct node_why *why);
/* Its engine runs here and serves: it may have paused for a change a moment ago. Leave it again. OXE_NOTREADY, OXE_NOENT. */
OX_CHECKED int mirrored_engine_enter(struct node *n, const struct uuid *id, struct mirrored **out,
				     struct node_why *why);
/* Keeps `v` until mirrored_engine_leave, whether it serves or not. Does not suspend. */
void mirrored_hold(struct mirrored *v);
/* Returns err. */
int mirrored_engine_leave(struct mirrored *v, int err);
/* What the engine answered to `what` ("grow"), as a sentence; it may have been fenced, or stopped, in the middle of it. Returns err, or
 * OXE_NOTREADY for a fenced one. */
OX_CHECKED int mirrored_engine_said(struct node_why *why, int err, const char *name, const char *what);
/* Until it serves; or until its copies were refused, which waiting may not mend. */
OX_CHECKED int mirrored_serve_wait(struct node *n, const struct uuid *id, struct node_why *why);

/* Change the record as `edit` says, from whatever it is now. `edit` returns 0, or why not, having filled `why`. */
OX_CHECKED int mirrored_record_edit(struct node *n, const struct uuid *id,
				    int (*edit)(struct fact_volume *f, const void *arg, struct node_why *why),
				    const void *arg, struct node_why *why);

/* ---- mirrored_change.c ------------------------------------------------------------------------------------------------- */

/* Records that it is about to grow to that size, if `fence` holds; else OXE_DIFFERS. The reservation lasts until the size is recorded, or no verb
 * holds the volume any more (mirrored_engine_enter). */
OX_CHECKED int mirrored_growth_reserve(struct node *n, const struct fact_volume *f, uint64_t size_bytes,
				       const struct meta_compare *fence, struct node_why *why);
/* The size that its engine knows is put on record, and clients are told. */
OX_CHECKED int mirrored_size_record(struct mirrored *v, struct node_why *why);
/* Stores in its record whether it has a marker (V16), unless that says so already. Other nodes show it. */
OX_CHECKED int mirrored_incomplete_record(struct mirrored *v, struct node_why *why);
bool mirrored_incomplete_is_recorded(const struct mirrored *v, const struct fact_volume *f);

/* ---- node_salvage.c ---------------------------------------------------------------------------------------------------- */

/* Grows the volume to its recorded size once it serves, in a fiber that holds it until then. Does not suspend. */
void mirrored_regrowth_begin(struct mirrored *v);

/* ---- mirrored_snapshot.c ----------------------------------------------------------------------------------------------- */

/* The snapshot, and the engine of its volume entered. */
OX_CHECKED int mirrored_snapshot_enter(struct node *n, const char *ref, struct mirrored **v,
				       struct replica_layer *layer, struct node_why *why);

/* ---- mirrored_clone.c -------------------------------------------------------------------------------------------------- */

/* Replicas of a new volume that are not in `made`, by bit, are absent from the beginning: its engine makes them, however long that takes. */
OX_CHECKED int mirrored_leave_to_engine(struct mirrored *v, struct view *view, uint64_t revision,
					uint32_t made);
/* The members' copies of a clone that is being created, and the view without those that cannot be made. 0, or why not yet: *failed is one copy's index. */
OX_CHECKED int mirrored_clone_make(struct mirrored *v, const struct fact_volume *f, struct view *view,
				   uint64_t revision, uint32_t *failed);
/* Does not suspend. */
void mirrored_clone_describe(const struct node *n, const struct fact_volume *f, struct volume_info *out);

/* ---- mirrored_make.c --------------------------------------------------------------------------------------------------- */

#define CREATE_EPOCH 1u /* of the first view: an engine's is higher */

/* One copy of a volume that is being created; of a clone on its origin's layer. OXE_TIMEOUT: the pool's disk is stalled. */
OX_CHECKED int mirrored_copy_make(struct mirrored *v, const struct fact_volume *f,
				  const struct uuid *pool_id);

/* ---- node_mirror.c ----------------------------------------------------------------------------------------------------- */

/* An engine starts in two halves, between which it is given to the engines' room as *out says. The second takes what came of all that, and returns
 * it: a mirror that is not served is closed. With v->lock. */
OX_CHECKED int mirrored_engine_new(struct mirrored *v, const struct fact_volume *f,
				   struct engine_mirror_options *out);
OX_CHECKED int mirrored_engine_keep(struct mirrored *v, const struct fact_volume *f, struct mirror *m,
				    int err);

/* ---- mirrored_adopt.c -------------------------------------------------------------------------------------------------- */

/* A volume of a pool here is a mirrored one with that wish, and serves, when this returns 0. OXE_BUSY: its snapshots are in the way; OXE_EXISTS: its
 * name is. OXE_NOTREADY: it may be on record, and then goes on by itself. */
OX_CHECKED int mirrored_adopt(struct node *n, const char *ref, const struct volume_wish *wish,
			      struct uuid *id, struct node_why *why);
/* Of one that is on record as adopting: all that is left to do, with v->lock; and the pool that it lies in, to be left again. */
OX_CHECKED int mirrored_adopt_step(struct mirrored *v, const struct fact_volume *known, struct node_why *why);
OX_CHECKED int mirrored_adopted_pool_enter(struct node *n, const struct uuid *volume_id,
					   struct node_pool **out, struct node_why *why);

/* ---- mirrored_show.c ------------------------------------------------------------------------------------------------- */

/* Does not suspend. */
void mirrored_info_fill(struct node *n, const struct fact_volume *f, struct node_volume *out);
/* The same from a status that was fetched a moment ago. */
void mirrored_describe(struct node *n, const struct fact_volume *f, const struct volume_status *status,
		       struct node_volume *out);
/* An open pool of this node that has a member of it; NULL: none has. */
const struct pool *mirrored_member_here(const struct node *n, const struct uuid *volume_id);

/* ---- mirrored_create.c ----------------------------------------------------------------------------------------------- */

/* No mirrored volume is called so, and none in a pool that is open here, unless it has that id (NULL: none). OXE_EXISTS. */
OX_CHECKED int mirrored_name_is_free(struct node *n, const char *name, const struct uuid *except_id,
				     struct node_why *why);
/* Of deletions that are not over nothing is made anew under the same id. OXE_BUSY. */
OX_CHECKED int mirrored_reaps_are_over(struct node *n, const struct uuid *id, struct node_why *why);
/* A creation has found the record `f` under its id, which the API had not seen. OXE_EXISTS unless the same request has made it. */
OX_CHECKED int mirrored_rival_check(const struct fact_volume *f, const struct volume_spec *spec,
				    struct node_why *why);
/* Volume, name and first view: all of it or nothing; of a clone only while its origin's record is this one (NULL: none). OXE_DIFFERS: one of them is
 * there, or the origin was changed. */
OX_CHECKED int mirrored_record_create(struct node *n, const struct fact_volume *f, const struct view *view,
				      const struct fact_volume *origin, struct node_why *why);
/* Marks a volume that is still being created for deletion. False: it is past that, or its record could not be changed. */
bool mirrored_record_cancel(struct node *n, const struct uuid *id);

/* ---- mirrored_copies.c --------------------------------------------------------------------------------------------- */

/* Of a volume whose engine runs here, and does not end meanwhile. As node_copy_add and node_copy_forget. */
OX_CHECKED int mirrored_copy_add(struct mirrored *v, const struct uuid *pool_id, struct node_why *why);
/* `members_min`: as for mirror_copy_forget. `out`, unless NULL, gets the volume as it is at the moment of the removal. */
OX_CHECKED int mirrored_copy_forget(struct mirrored *v, const struct uuid *pool_id, uint32_t members_min,
				    struct node_volume *out, struct node_why *why);

/* ---- mirrored_verify.c. For a volume whose engine runs here; none suspends unless it says so ------------------------- */

/* May the replica in that pool be removed? OXE_NOTREADY: the others are being verified from now on; ask again. OXE_BUSY: they could not be repaired. */
OX_CHECKED int mirrored_verify_removal(struct mirrored *v, const struct mirror_status *s,
				       const struct uuid *pool_id);
/* The same, for a user who waits. */
OX_CHECKED int mirrored_verify_request(struct mirrored *v, const struct mirror_status *s,
				       const struct uuid *pool_id);
/* A replica that the volume did not have was just added in that pool. */
void mirrored_verify_by_rebuild(struct mirrored *v, const struct uuid *pool_id);
/* Takes the scrub's result, and forgets what is too old or no longer wanted. Due whenever something has changed, and at mirrored_verify_next_ns. */
void mirrored_verify_review(struct mirrored *v, const struct fact_volume *f, const struct mirror_status *s);
uint64_t mirrored_verify_next_ns(const struct mirrored *v, uint64_t now_ns);
void mirrored_verify_end(struct mirrored *v);
/* Did this finished scrub of so many in-sync replicas leave the one in that pool with everything that any of them can read? */
bool mirrored_scrub_verifies(const struct mirror_scrub_status *scrub, const struct uuid *pool_id,
			     uint32_t members);
/* Tells a new engine of lost blocks, and stores what the engine knows of them. True: it has suspended. */
bool mirrored_loss_record(struct mirrored *v);
/* A replica that is not in sync and may have lost blocks, so that the manager may remove none. NULL: there is none. */
const struct mirror_copy_status *mirrored_loss_awaits(const struct mirrored *v,
						      const struct mirror_status *s);
/* False: no removal waits for that. */
bool mirrored_loss_describe(const struct mirrored *v, struct node_condition *out);
/* Sets is_needed in `s` for the replicas that stay only because the replicas differ. Returns one of them, or NULL. */
const struct mirror_copy_status *mirrored_differing_keep(const struct mirrored *v,
							 const struct fact_volume *f,
							 struct mirror_status *s);
/* Stores whether there is one, if no stored scrub shows the difference: the manager's rebalancing would wait for that removal. Suspends. */
void mirrored_differing_record(struct mirrored *v, const struct fact_volume *f,
			       const struct mirror_status *engine);
/* False: no removal waits for that. */
bool mirrored_differing_describe(const struct mirrored *v, const struct mirror_status *engine,
				 struct node_condition *out);
/* False: no removal waits. */
bool mirrored_verify_describe(const struct mirrored *v, struct node_condition *out);

/* ---- mirrored_space.c ------------------------------------------------------------------------------------------------ */

/* Has this in-sync replica refused a client's write for lack of space in the last seconds? */
bool mirrored_has_just_refused(const struct node *n, const struct mirror_copy_status *c);
/* Should the keeper look again, because the record disagrees about a client on this node? Does not suspend. */
bool mirrored_client_record_is_behind(const struct mirrored *v, bool has_near_client);
/* Updates used_bytes and full_pool_id in the record. False: there was no need, and it did not suspend. */
bool mirrored_usage_record(struct mirrored *v, const struct fact_volume *f, const struct mirror_status *s);

/* ---- mirrored_callbacks.c: for struct mirror_options ------------------------------------------------------------------- */

size_t mirrored_pools_list(void *keeper, struct uuid **out);
void mirrored_callbacks_set(struct mirrored *v, struct mirror_options *o);
/* After a change of the records: makes what engines may ask about the pools, or about this volume, known to the data reactors. */
void mirrored_pools_publish(struct node *n);
void mirrored_publish(struct mirrored *v);

/* ---- mirrored_key.c. The steps need v->lock, and only they suspend ---------------------------------------------------- */

/* No engine can start here. The step returns 0 if it has changed the record; OXE_NOKEY if it can do nothing. */
bool mirrored_key_is_missing(const struct node *n, const struct fact_volume *f);
OX_CHECKED int mirrored_key_seek(struct mirrored *v, const struct fact_volume *f);
/* For an engine that is about to start with that record. */
void mirrored_key_take(struct mirrored *v, const struct fact_volume *f);
/* With an engine. */
bool mirrored_key_is_recorded(const struct mirrored *v, const struct fact_volume *f);
bool mirrored_key_step_is_due(const struct mirrored *v, const struct fact_volume *f);
/* The master key that a rotation has replaced in the volume's record, but not yet in all in-sync replicas; or 0. After a metastore restore, they
 * have the only copy of the data key (V18). */
uint64_t mirrored_key_left_behind(struct mirrored *v);
OX_CHECKED int mirrored_key_step(struct mirrored *v, const struct fact_volume *f);
/* For struct mirror_options. */
bool mirrored_accepts_keepsake(void *node, const struct keepsake *kept);

/* ---- mirrored_cut_off.c ---------------------------------------------------------------------------------------------- */

/* Names another primary if this one is cut off from its replicas. False: there was no need or no way, and it did not suspend. */
bool mirrored_cut_off_step(struct mirrored *v, const struct fact_volume *f, const struct mirror_status *s);
/* Pokes the keeper. If that is busy, the suspects are reviewed without it: it may wait for the metastore for longer than their grace lasts.
 * Does not suspend. */
void mirrored_suspects_poke(struct mirrored *v);
/* Asks other nodes about the engine's suspects, and tells it what the cluster says of its replicas. Does not suspend. */
void mirrored_suspects_review(struct mirrored *v, const struct fact_volume *f, const struct mirror_status *s);
/* A new engine has been told nothing. */
void mirrored_testimony_forget(struct mirrored *v);
/* For reach_start: wakes the keepers that news of the network concerns. */
void mirrored_blame_review(struct node *n);

/* ---- mirrored_place.c ------------------------------------------------------------------------------------------------ */

/* NULL: it has none there. */
const struct mirror_copy_status *mirrored_copy_in(const struct mirror_status *s, const struct uuid *pool_id);
/* The table of that file; pure. False: every copy is where it should be, or has to stay a while. */
bool mirrored_errand_find(const struct fact_volume *f, const struct mirror_status *s,
			  struct mirrored_errand *out);
/* Begins the next step, if one is due, by which the copies of a volume with a wish come to be where its record places them. With v->lock, and an
 * engine. Does not suspend. */
void mirrored_place(struct mirrored *v, const struct fact_volume *f, const struct mirror_status *s);
/* From the one to the other, no errand begins; none may be under way. These three do not suspend. */
void mirrored_errand_begin(struct mirrored *v);
void mirrored_errand_end(struct mirrored *v);
void mirrored_errand_put_off(struct mirrored *v, uint64_t for_ns);

/* ---- mirrored_notes.c ---------------------------------------------------------------------------------------------- */

/* A volume's notes in the metastore, read at one moment. */
struct volume_notes {
	struct volume_note {
		uint32_t len_bytes; /* 0: there is none */
		uint8_t bytes[POOL_NOTE_BYTES_MAX];
	} of[NOTES_VERSIONED];
	struct notes_version version;
	uint64_t revisions[POOL_NOTE_KINDS];
	bool is_changed[NOTES_VERSIONED]; /* by the caller */
};
/* OXE_NOTREADY. */
OX_CHECKED int volume_notes_read(struct node *n, const struct uuid *volume_id, struct volume_notes **out);
/* Stores the changed ones and that version, if all is still as it was read and this node is the primary. OXE_DIFFERS, OXE_NOTREADY. */
OX_CHECKED int volume_notes_write(struct node *n, const struct uuid *volume_id,
				  const struct volume_notes *notes, const struct notes_version *version);
void volume_notes_free(struct volume_notes *notes);
/* As note_replace in volume_ops.h. */
OX_CHECKED int mirrored_note_replace(const struct volume_ref *v, enum pool_note_kind kind, const void *was,
				     uint32_t was_bytes, const void *data, uint32_t len_bytes);
/* As node_note_set, into the metastore and nowhere else. */
OX_CHECKED int mirrored_note_put(struct node *n, const struct uuid *volume_id, enum pool_note_kind kind,
				 const void *data, uint32_t len_bytes);

/* ---- mirrored_decisions.c. The steps need v->lock, and only they and the wait suspend ------------------------------ */

/* Gives a copy of the volume's record what the keeper knows better. */
void mirrored_decisions_apply(struct mirrored *v, struct fact_volume *f);
/* As accepts_keepsake of struct mirror_options. If it refuses, the keeper has a step to take. */
bool mirrored_decisions_accept(const struct node *n, const struct uuid *pool_id, const struct keepsake *kept);
/* Has it refused one since the last call? Then the engine has to be replaced. */
bool mirrored_decisions_take_refusal(struct mirrored *v);
/* The metastore lacks some, and no engine starts before the step has succeeded. */
bool mirrored_decisions_are_due(struct mirrored *v, const struct fact_volume *f);
OX_CHECKED int mirrored_decisions_step(struct mirrored *v, const struct fact_volume *f);
void mirrored_decisions_free(struct mirrored *v);
/* A step: corrects the metastore's notes or gives them a version, and has the replicas keep them. */
OX_CHECKED int mirrored_notes_keep(struct mirrored *v);
/* The metastore does not say yet that the replicas keep them; and the step that records it, once they do. */
bool mirrored_notes_are_unconfirmed(const struct mirrored *v);
OX_CHECKED int mirrored_notes_confirm(struct mirrored *v);
/* Does this node know later notes than the metastore? */
bool mirrored_notes_are_behind(const struct node *n, const struct uuid *id);
/* Replaces a note that was read from a restored metastore with the later one. OXE_NOTREADY: that takes a step. */
OX_CHECKED int mirrored_note_correct(const struct mirrored *v, struct volume_notes *stored,
				     enum pool_note_kind kind);
bool mirrored_hosts_are_undecided(const struct mirrored *v);
/* On any node: waits until the in-sync replicas keep the present access list, but only for some seconds, and not for a primary that is offline.
 * False: they are not known to keep it. */
OX_CHECKED bool mirrored_hosts_kept_wait(struct node *n, struct uuid id);

/* ---- mirrored_erase.c ------------------------------------------------------------------------------------------------ */

/* Take the record of a deleted volume away; its copies are then on record to be reaped. Of one that was not adopted after all
 * the pool's volume stays. OXE_DIFFERS, OXE_NOTREADY: again later. */
OX_CHECKED int mirrored_erase(struct node *n, const struct fact_volume *known);

/* ---- mirrored_start.c: of v's keeper; none suspends ---------------------------------------------------------------------- */

/* May its engine start now? If not its keeper is woken when it may. */
bool mirrored_start_take(struct mirrored *v);
/* Somebody waits for this volume, so it starts before those that nobody waits for. Harmless if it has an engine, or no keeper. */
void mirrored_start_hurry(struct node *n, const struct uuid *id);
/* The next one may, once this one has started, as far as it will: `is_over`. */
void mirrored_start_review(struct mirrored *v, bool is_over);
/* The keeper ends. */
void mirrored_start_forget(struct mirrored *v);

/* ---- mirrored_lease.c ---- */

/* As accepts_keepsake of struct mirror_options. If it refuses, the keeper has a step to take. */
bool mirrored_lease_accepts(const struct node *n, const struct keepsake *kept);
void mirrored_lease_learn(struct mirrored *v);
/* On the primary: waits until it knows the replicas' lease, and they have its own. Does nothing for a local volume. OXE_NOTREADY. */
OX_CHECKED int mirrored_lease_wait(struct node *n, const struct uuid *id, struct node_why *why);

/* For a change that has to wait for the end of a resync, and cannot be cancelled then. OXE_NOTREADY: that is more than so long away. Does not suspend. */
#define MIRRORED_RESYNC_PATIENCE_S 300u
OX_CHECKED int mirrored_resync_check(struct node *n, const struct uuid *id, uint64_t patience_s,
				     const char *verb, struct node_why *why);

#endif
