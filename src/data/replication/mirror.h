/*
 * mirror.h: a volume on several copies, provably the same on each, served by one engine at a time (V1-V12).
 *
 *     struct mirror *m;
 *     mirror_new(rt, &(struct mirror_options){.volume_id = ..., .views = ..., .replica_new = ...}, &m);
 *     mirror_wait(m, deadline_ns)               until it serves
 *     mirror_read(m, ...), mirror_write(m, ...)
 *     mirror_close(m);
 *
 * The folders beside this file are the parts of the engine. docs/internals/replication.md has the map, and core.h what they share.
 *
 * What a caller sees. A request waits while the engine cannot answer it: while a copy's grace lasts, while the view changes, while nobody
 * answers at all (V9). It never fails for such a reason. An error is the volume's own: OXE_NOSPC, OXE_RANGE, OXE_ALIGN, OXE_IO or
 * OXE_CORRUPT when the last copy has it. OXE_FENCED: another engine has the volume, and what was asked may or may not have happened: the
 * caller's clients must be dropped, and may come back to whoever serves now. OXE_SHUTDOWN: mirror_close was called.
 *
 * What is durable: as in pool.h, on every member. Unless an in-sync replica on the engine's own machine holds it, every write is
 * durable when it is acknowledged (V11).
 *
 *   who owns memory   options are copied; `views` and what `ctx` points to stay until mirror_close has returned
 *   which reactor     that of `rt`, which calls claim or visit (rt/reactors.h); every call suspends unless it says otherwise
 *   bounds            MIRROR_REQUESTS_MAX requests inside; the next waits. Regions with intents: intents_max, beyond which idle ones
 *                     are forgotten sooner
 */
#ifndef OXBOW_DATA_ENGINE_MIRROR_H
#define OXBOW_DATA_ENGINE_MIRROR_H

#include "base/incarnation.h"
#include "data/replication/record/keepsake.h"
#include "data/replication/plan/mirror_plan.h"
#include "data/replication/record/view.h"

#define MIRROR_SNAPSHOTS_MAX 4000u /* the rest of REPLICA_LAYERS_MAX is for copies that leave and join */
#define MIRROR_REQUESTS_MAX  1024u

struct mirror;

/* A pool's free space, as last reported. */
struct mirror_pool_space {
	uint64_t free_bytes;
	bool is_low, is_full;
	bool file_system_is_full; /* that is why it is full */
};

/* The engines of one reactor take turns at work that thousands of them may have at once. What a client waits for never queues. */
enum {
	MIRROR_QUEUE_CHANGES /* of the in-sync set */,
	MIRROR_QUEUE_REBUILDS,
	MIRROR_QUEUE_RESYNCS,
	MIRROR_QUEUE_MOVES, /* this and the next take the place of REBUILDS, by urgency */
	MIRROR_QUEUE_CRITICAL,
	MIRROR_QUEUES
};
struct mirror_queue {
	uint32_t running, max;
	struct list waiting;
};
void mirror_queues_init(struct mirror_queue queues[MIRROR_QUEUES], uint32_t max);

/* When the in-sync set may shrink, and how large it should be. */
struct mirror_policy {
	bool has_majority_rule; /* V22. It holds once the engine has recorded it, and needs keepsakes (mirror_keep) */
	uint32_t min_in_sync; /* V23; 0 is the same as 1 */
	uint32_t replicas;    /* with fewer in sync it is degraded; 0: all that it has */
};

struct mirror_options { /* 0 means the default in brackets */
	struct uuid volume_id;
	struct uuid engine_id; /* [random] of this run of it: never used twice */
	struct view_store *views;
	struct mirror_policy policy; /* until mirror_policy_set */
	/* A copy, not opened yet. NULL: nobody knows where that pool is, now. Does not suspend. */
	struct replica *(*replica_new)(void *ctx, const struct uuid *pool_id, const struct uuid *volume_id);
	void *ctx;
	/* Whoever shows or keeps the volume may want to look at mirror_status again: it serves, or no longer does, or a copy came, went, or has
	 * another role. Does not suspend. [nobody] */
	void (*changed)(void *ctx, const struct uuid *volume_id);
	/* May it take the volume from whoever has it in the view of that revision? If not it asks again later. Safety does not hang on this: it spares an
	 * engine that serves well. May suspend. [it may] */
	bool (*may_claim)(void *ctx, const struct uuid *volume_id, uint64_t revision);
	/* Leaves `out` alone if nothing is known. Does not suspend. [only a refused write shows that a pool is full] */
	void (*pool_space)(void *ctx, const struct uuid *pool_id, struct mirror_pool_space *out);
	/* May the recovery of another volume hold space in this pool, which it is about to give back? Does not suspend. [no] */
	bool (*others_recover_in)(void *ctx, const struct uuid *pool_id, const struct uuid *volume_id);
	/* Was this pool's node shut down on request, and has not started again? Does not suspend. [no] */
	bool (*is_shut_down)(void *ctx, const struct uuid *pool_id);
	/* Did a scrub by an earlier engine leave differences between the replicas? Does not suspend. [no] */
	bool (*is_known_to_differ)(void *ctx, const struct uuid *volume_id);
	struct mirror_queue *queues; /* [no limits] MIRROR_QUEUES of them */
	struct list *windows;	     /* [its own] those of the reactor's engines (mirror_window.h) */
	/* For replicas that a restored store of views does not name (V14): all pools, to be free()d; and whether a keepsake is of this volume, and not of
	 * an earlier one with its id. Both or neither; they may suspend. [none is looked for] */
	size_t (*pools_list)(void *ctx, struct uuid **out);
	bool (*is_own_keepsake)(void *ctx, const struct keepsake *kept);
	/* Is shown each in-sync replica's keepsake before the engine first serves, unless it has the engine's own record. False stops the engine, and
	 * the keepsake stays as it is (V18). May suspend. [it goes on] */
	bool (*accepts_keepsake)(void *ctx, const struct uuid *pool_id, const struct keepsake *kept);
	/* Does the record in `later` tell of a salvage that gave up all that a replica with the set `kept` has (V25)? May suspend. [no] */
	bool (*has_overruled)(void *ctx, const struct keepsake *later, const struct view *kept);
	/* Is this pool open on a node that runs? Its replica is then heard before the engine first serves. Does not suspend. [no] */
	bool (*is_online)(void *ctx, const struct uuid *pool_id);
	bool follows_hand_over;	   /* the previous primary has let go since the last possible restore */
	bool may_follow_a_restore; /* of the store of views: it may be the first engine since one */
	/* Of a clone: the other volume's snapshot that it began as. A copy that is made begins on it, too, if it is in that pool, and shares what it
	 * holds; else it is filled with all there is. [nil] */
	struct uuid origin_layer_id;
	bool estimates_fills; /* for progress reports; it costs a pass over the source's extents */
	bool flatten;	      /* as mirror_flatten(m, true) */
	uint64_t grace_ns;    /* [2 s] how long a silent copy is waited for */
	/* A write does not wait for a replica whose node refuses connections, if the volume can do without it (mirror_plan.h). */
	bool skips_grace_if_refused;
	/* [3 s, and never less] of the replicas' transport. A replica that is behind the others holds a request up for this plus grace_ns, as a dead one does. */
	uint64_t ping_timeout_ns;
	uint64_t
		lease_ns; /* [REPLICA_LEASE_NS, and never more] the same in every engine of the volume (session/session.h) */
	uint64_t retry_ns; /* [50 ms] first pause before something is tried again; doubles to 20 times that */
	uint64_t intent_idle_ns; /* [5 s] an untouched region keeps its intent at least so long */
	uint64_t
		mark_interval_ns; /* [500 ms] a progress mark follows every change at most so much later (V14) */
	uint32_t intents_max;	  /* [1024] */
	uint64_t fill_bytes_per_s; /* [no limit] of each joining copy, until mirror_fill_limit */
	/* For a copy that is away layers are kept, so that little moves when it is back: for so long [1 day], or until clients have written so
	 * much [as the volume is large] since it left, as far as this engine knows. Then it is compared whole. */
	uint64_t absent_max_ns, absent_max_bytes;
	uint32_t fills_max; /* [2] joining copies filled at once; the next wait */
};

/* Starts; does not suspend. OXE_INVAL. */
OX_CHECKED int mirror_new(struct rt *rt, const struct mirror_options *options, struct mirror **out);
/* 0: it serves, and a member answers. OXE_TIMEOUT, OXE_FENCED, OXE_SHUTDOWN. */
OX_CHECKED int mirror_wait(struct mirror *m, uint64_t deadline_ns);
/* Somebody waits for it to serve without calling mirror_wait: a dormant engine goes on. Does not suspend. */
void mirror_wake(struct mirror *m);
/* What the cluster says of the replicas' nodes (mirror_verdict.h). Those of which it says nothing are left out. */
struct mirror_testimony {
	uint64_t spare_wait_ns;	     /* for which a request waits for a replica that is vouched for */
	uint64_t admission_spare_ns; /* or so long after its admission, however old the request is */
	uint32_t count;
	uint32_t is_doubted; /* this node's own network is; as wide as `count`, so that there is no padding */
	struct uuid pool_ids[VIEW_REPLICAS_MAX];
	struct node_testimony of[VIEW_REPLICAS_MAX];
};
/* In place of the last. Does not suspend. */
void mirror_testify(struct mirror *m, const struct mirror_testimony *testimony);
/* A request that is about to arrive has waited elsewhere since then. That counts towards its 10 s (Progress). Does not suspend. */
void mirror_client_waited(struct mirror *m, uint64_t since_ns);
/* For an engine that another is to follow: requests that still come wait, those inside end, and then no region has an intent any more, so
 * that the next engine has nothing to compare. Then mirror_stop. OXE_TIMEOUT: not all of that; the next engine finds what is left. OXE_FENCED,
 * OXE_SHUTDOWN. */
OX_CHECKED int mirror_drain(struct mirror *m, uint64_t deadline_ns);
/* Nothing is served any more: requests inside, and all that still come, get OXE_SHUTDOWN. mirror_close is still due. Does not suspend. */
void mirror_stop(struct mirror *m);
/* Stops it, lets what is under way end as far as it can without waiting for anybody, and frees. */
void mirror_close(struct mirror *m);

/* Any range inside the volume, in logical blocks; `data` of any alignment must not change until the call returns. */
OX_CHECKED int mirror_read(struct mirror *m, void *data, uint64_t offset_bytes, uint64_t len_bytes);
OX_CHECKED int mirror_write(struct mirror *m, const void *data, uint64_t offset_bytes, uint64_t len_bytes,
			    unsigned vol_flags);
OX_CHECKED int mirror_zero(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes, unsigned vol_flags);
OX_CHECKED int mirror_trim(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes);
OX_CHECKED int mirror_flush(struct mirror *m);

/* Done on every copy in the view when they return 0, and on others before they join. Idempotent as in pool.h. An error other than
 * OXE_FENCED and OXE_SHUTDOWN is every member's answer. pause_ns: how long requests were held (may be NULL).
 * OXE_TOOBIG: it has MIRROR_SNAPSHOTS_MAX snapshots. */
OX_CHECKED int mirror_snapshot(struct mirror *m, const struct uuid *layer_id, const char *name,
			       uint64_t *pause_ns);
OX_CHECKED int mirror_layer_delete(struct mirror *m, const struct uuid *layer_id);
OX_CHECKED int mirror_grow(struct mirror *m, uint64_t size_bytes);
/* Of a snapshot; done as above. OXE_EXISTS: another has the name. OXE_NOENT, OXE_INVAL. */
OX_CHECKED int mirror_layer_rename(struct mirror *m, const struct uuid *layer_id, const char *name);
/* Throw away what was written since the youngest snapshot, and go on from it: the volume takes its size, too. What copies have that are not
 * members is thrown away with it: those that were joining begin anew, and absent ones are compared whole. The caller chooses head_id, new
 * for each revert: asked again with that of the last one it is done, 0. OXE_BUSY: there are younger snapshots, to be deleted first.
 * OXE_NOENT. A write that waited beyond the new end is OXE_RANGE. */
OX_CHECKED int mirror_revert(struct mirror *m, const struct uuid *layer_id, const struct uuid *head_id,
			     uint64_t *pause_ns);
/* Is that of the last one? Does not suspend. */
bool mirror_was_reverted(const struct mirror *m, const struct uuid *head_id);
/* The head_id of the last revert; nil: there never was one. False: one is under way. Does not suspend. */
bool mirror_last_revert(const struct mirror *m, struct uuid *head_id);
/* Snapshots named by a user, the oldest first, as they are once it serves; calls above change the list before they return. Does not suspend;
 * `fn` neither, and returns false to stop. Not those of the volume that this one was cloned from. */
void mirror_snapshot_walk(const struct mirror *m, bool (*fn)(void *ctx, const struct replica_layer *layer),
			  void *ctx);
/* Is this one among them, and not only another with its id? Does not suspend. */
bool mirror_has_snapshot(const struct mirror *m, struct incarnation snapshot);
/* Copies have said which there are; from then on that is known, also while it does not serve. Does not suspend. */
bool mirror_snapshots_are_known(const struct mirror *m);
/* Only once they are known. Pings the connected in-sync replicas, and waits for them until the deadline.
 * True: this engine is fenced or stopped, so that list may be out of date. */
bool mirror_is_deposed(struct mirror *m, uint64_t deadline_ns);
/* Of a snapshot, as mirror_read: from a member, under the lease, and from another if that one cannot. OXE_NOENT. */
OX_CHECKED int mirror_layer_read(struct mirror *m, const struct uuid *layer_id, void *data,
				 uint64_t offset_bytes, uint64_t len_bytes);
/* What a snapshot takes, in the pool of one member, the nearest: pools may share differently. Takes long, see pool.h. OXE_NOENT. */
OX_CHECKED int mirror_layer_usage(struct mirror *m, const struct uuid *layer_id, struct snapshot_usage *out);
/* A clone's copies begin, or stop, to copy what they share, each in its pool, until they need nothing of another volume. Wanted from then on, also of
 * copies that become members later; the next engine has to be told. Does not suspend. */
void mirror_flatten(struct mirror *m, bool start);
/* What copies are to keep of the volume's records, for the day on which those are lost: as their notes of that kind, but for KEEPSAKE_NOTE, which is a
 * keepsake with these bytes as its record (keepsake.h). Never POOL_NOTE_REPLICA. Copied; each copy is told when it answers. Does not suspend. */
void mirror_keep(struct mirror *m, enum pool_note_kind kind, const void *data, uint32_t len_bytes);
/* Has the engine served, and has every in-sync replica been given that record? If not, it is hurried. Does not suspend. */
bool mirror_record_hurry(struct mirror *m);
/* The same for all notes, but the caller does not count as a client: no replica is removed for its sake. */
bool mirror_notes_hurry(struct mirror *m);
/* As vol_extents, of a snapshot, or with NULL of the volume as it is. Copies need not agree in what they call changed: one that was
 * filled knows of no write that changed nothing. */
OX_CHECKED int mirror_extents(struct mirror *m, const struct uuid *layer_id, const struct uuid *since_id,
			      uint64_t offset_bytes, uint64_t len_bytes, struct vol_extent *extents,
			      size_t max, size_t *count);
/* One more copy, made where there is none; it joins when it answers. 0 if it is one already. OXE_NOSPC: VIEW_REPLICAS_MAX. */
OX_CHECKED int mirror_copy_add(struct mirror *m, const struct uuid *pool_id);
/* One copy less. OXE_BUSY if it is the last member, or needed for min_in_sync or `members_min`. What it holds stays where it is.
 * 0 if there is none. */
OX_CHECKED int mirror_copy_forget(struct mirror *m, const struct uuid *pool_id, uint32_t members_min);
/* Does not suspend. */
void mirror_policy_set(struct mirror *m, struct mirror_policy policy);
/* Each joining copy is given at most so many bytes a second (0: no limit), from now on, also where that is under way. Does not suspend. */
void mirror_fill_limit(struct mirror *m, uint64_t bytes_per_s);

/* V9: the copy becomes the only member, whatever others may have that it has not; they are absent, and compared whole should they return. A
 * person's word, who knows that those that do not answer never will, and serve nobody: they are not fenced. 0 also if it is the only one already.
 * OXE_EXISTS: there is no need, members that answer have all there is. OXE_NOTREADY: it does not answer. OXE_BUSY: it was being filled, and has
 * no moment's content. OXE_NOENT: it is no copy, or there is nothing in it. Waits until those that are silent have been so for their
 * grace, and while the store of views is away. */
OX_CHECKED int mirror_salvage(struct mirror *m, const struct uuid *pool_id);
/* V9: the same, and whatever the result, the engine ends as a fenced one before it serves again. So the requests that wait in it, which were meant
 * for the lost data, fail without reaching the salvaged replica. */
OX_CHECKED int mirror_salvage_and_stop(struct mirror *m, const struct uuid *pool_id);
struct mirror_loss {
	enum view_role role;   /* a MEMBER lacks at most what was not flushed; others all since they left */
	uint64_t epoch_before; /* under which it was opened before this engine's */
	uint32_t region_count; /* MEMBER: where something may be missing */
	uint64_t region_bytes;
	uint64_t floor_epoch,
		members_hash; /* every in-sync replica has stored that epoch; 0: none is known */
	bool is_stale;	      /* it went back in time, or may have: what it lacks is not known (V14) */
	bool is_alone;	      /* it is the only one already, and answers */
};
/* What would be lost, as far as this is known now; or why not, as above. Does not suspend. */
OX_CHECKED int mirror_salvage_look(const struct mirror *m, const struct uuid *pool_id,
				   struct mirror_loss *out);

/* ---- for people, and for the manager. None suspends ------------------------------------------------------------------- */

struct mirror_copy_status {
	/* Out of the view: why it was marked failed, and how long its next try is put off. In the view: it has kept a request waiting for
	 * blocked_ns, beyond that limit; or else it is slow, and took that long for a write or flush that another replica did in fastest_ns. */
	enum mirror_trouble trouble;
	uint64_t rejoin_in_ns, blocked_ns, took_ns, fastest_ns;
	bool is_saturated;    /* requests queue for its link or disk, which completes them steadily */
	uint64_t call_age_ns; /* of its oldest call in flight, or of a slower one that has just ended */
	struct uuid pool_id;
	enum view_role role;
	enum mirror_session session;
	bool may_lack;	     /* its machine was off, and it has not been made good (V3) */
	bool is_incomplete;  /* and the volume cannot go on with it alone */
	bool is_reserved;    /* absent, and in the recorded set all the same (V23) */
	bool was_dropped;    /* in the recorded set, though a majority went on without it (V22) */
	bool is_empty;	     /* it answers, and its pool does not have the volume */
	bool is_ahead;	     /* it is out of the view, and has writes that the members do not know of (V14) */
	struct uuid boot_id; /* of its machine, when it was opened last */
	int last_err;	     /* what it, or the way to it, said last; 0: nothing bad */
	uint64_t filled_bytes,
		compared_bytes; /* by the last or present filling: moved, and found equal or not */
	/* Of it: moved, and to be moved in all. The total is an estimate (rebuild/estimate.c); without one it is what has moved. */
	uint64_t fill_done_bytes, fill_todo_bytes;
	uint32_t joins_failed; /* in a row */
	uint64_t
		full_ns; /* when a client's write last failed because its pool is full, to the second; 0: never */
	/* What it said when it was put out although it answers, and since when it is like that; 0: it has been a member since. OXE_CORRUPT: its
	 * own metadata is damaged, and it is deleted there and made anew, if that can be. */
	int refused_err;
	uint64_t refused_since_wall_ns;
	bool gave_way; /* its OXE_NOSPC is that of the in-sync replicas' pools, for which its rebuild was stopped */
	bool is_needed; /* damaged, and kept: the members cannot read all there is, and it may have that */
};

/* All zero while there is no resync, and in its first second. */
struct mirror_resync_status {
	uint64_t done_bytes, total_bytes;
	uint64_t left_s;     /* at its speed so far; 0: not known */
	bool holds_requests; /* and it is advancing */
};
/* Does not suspend, and claims the reactor only during a resync. */
struct mirror_resync_status mirror_resync_status(const struct mirror *m);

struct mirror_status {
	bool serves, was_fenced; /* serves: requests are let in */
	bool waits; /* they are not; or they are, and members are away that it cannot go on without (V9) */
	/* Nobody uses it, so it keeps an unreachable replica in the set: it is spared, its node was shut down, or other volumes have their turn. It serves as soon as
	 * it is asked to. */
	bool is_dormant;
	bool needs_store_to_wake; /* it is dormant, and only the store of views can remove that replica */
	bool has_served;
	bool lacks_majority; /* it has not heard enough members to know the in-sync set (V22) */
	bool lacks_minimum;  /* too few members answer for a write (V23) */
	bool swap_in_doubt;  /* of a change that it cannot go on without */
	enum mirror_todo doing;
	enum mirror_wait wait; /* why, if that is MIRROR_WAIT */
	uint32_t awaited;      /* copies it waits for, by bit */
	/* A request has waited for cut_off_ns, and no in-sync replica works from here. These remote ones, by bit, may work on their own nodes. */
	uint32_t cut_off_from;
	uint64_t cut_off_ns;
	uint32_t
		suspects; /* remote in-sync replicas, by bit, that are silent or late and may soon be removed */
	uint64_t metastore_wait_ns; /* for how long it has tried in vain to read or change the view */
	uint64_t waited_ns;	    /* by the oldest request, or a client that cannot connect */
	uint64_t connect_wait_ns;   /* of a client that cannot connect yet, with no allowance for the start */
	uint64_t epoch, size_bytes;
	uint64_t progress; /* V14: a replica in the view whose mark is lower has gone back in time */
	bool is_marked;	   /* no change was made since the last mark */
	bool view_was_restored; /* the store of views went back in time, and not every member has been heard since */
	uint32_t lba_bytes;
	uint32_t intent_count; /* regions that the copies have noted: after a crash those are compared */
	struct mirror_resync_status resync;
	uint64_t
		power_wait_ns; /* so much longer it waits for machines to start, and then goes on without them; 0: not so */
	uint32_t unsettled_count, copy_count, held_requests;
	uint64_t holds, hold_ns_max; /* how often requests were held, and for how long at most */
	struct mirror_copy_status copies[VIEW_REPLICAS_MAX];
};
void mirror_status(const struct mirror *m, struct mirror_status *out);
/* The store of views was just read, and had this epoch. If it went back in time, the engine writes its view again (V14).
 * An engine that waits also reads a later view, which fences it. Does not suspend. */
void mirror_stored_epoch_seen(struct mirror *m, uint64_t epoch);

/* Of the same, what is asked for with every request. Sizes are 0 until a copy has said them. */
struct rt *mirror_reactor(const struct mirror *m);
const struct uuid *mirror_volume_id(const struct mirror *m);
uint64_t mirror_size_bytes(const struct mirror *m);
uint32_t mirror_lba_bytes(const struct mirror *m);

/* ---- members compared in the background ------------------------------------------------------------------------------------ */

#define MIRROR_FINDINGS_MAX 16u

/* Members differ there. */
struct mirror_finding {
	struct uuid layer_id;		  /* nil: the volume as it is */
	uint64_t offset_bytes, len_bytes; /* in whole REPLICA_CHECKSUM_BYTES */
	bool is_unreadable; /* it is not that they say something else: one of them could not read it */
	bool is_lost;	    /* nor could any other */
	bool is_repaired;   /* of a snapshot: copies are filled anew for it, from the end of the run on, */
	bool is_rewritten;  /* unless the block could be repaired where it lies */
	uint32_t
		pool_count; /* who was not what more than half were; all members, if nobody knows who is right */
	struct uuid pool_ids[VIEW_REPLICAS_MAX];
};

struct scrub_options {
	uint64_t bytes_per_s; /* 0: no limit */
	uint64_t from_bytes;  /* the position of the run that this one resumes */
	bool accepts_damage;  /* a block that fails its checksum on every replica is taken as it is */
};

/* Of the present run, or the last. */
struct mirror_scrub_status {
	bool is_running;
	uint64_t run_number; /* differs from that of every other run of this engine */
	uint64_t runs_done;  /* to their end, since the engine started */
	uint64_t done_bytes, todo_bytes;
	uint64_t differed_bytes,
		repaired_bytes; /* in snapshots not before the copies that are filled anew are members again */
	uint64_t left_bytes;	/* of those that differed: no repair was made, or is under way */
	uint64_t lost_bytes;	/* of those left: no member can read them */
	bool may_be_accepted;	/* not all of those are only marked as lost (vol_lose) */
	uint64_t accepted_bytes; /* see scrub_options */
	uint64_t position_bytes; /* all before it is right on every replica, in every snapshot */
	uint32_t finding_count;	 /* the first ones, and those that are left before others; all are logged */
	struct mirror_finding findings[MIRROR_FINDINGS_MAX];
};

/* Compare all members once, snapshots and the volume as it is, at most so many bytes a second (0: no limit), yielding to clients. What differs
 * in the volume is repaired where more than half agree, or where some cannot read it and all others agree; a copy that is wrong in a snapshot,
 * or cannot read it and has no checksum to be repaired by, is then put out and filled anew from there, if another was right everywhere; where nobody
 * knows who is right it is reported and left. A single member is read through. While a run is under way only its limit is changed. None suspends. */
void mirror_scrub_start(struct mirror *m, uint64_t bytes_per_s);
void mirror_scrub_start_with(struct mirror *m, const struct scrub_options *options);
void mirror_scrub_stop(struct mirror *m);
void mirror_scrub_status(const struct mirror *m, struct mirror_scrub_status *out);

#endif
