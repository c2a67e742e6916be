/*
 * mirror_impl.h: what the files of the mirror share. Private to this directory.
 *
 *     mirror_plan.c    what is next (pure)                        mirror_copy.c     a copy: opened, asked, lost, failed
 *     mirror.c         the life: facts gathered, steps taken      mirror_request.c  a request on every copy in the view
 *     mirror_change.c  steps that change the view                 mirror_io.c       read, write, zero, trim, flush
 *     mirror_seal.c    what copies do before the next write       mirror_order.c    snapshots, growth, a copy more or less
 *     mirror_intent.c  intents                                    mirror_settle.c   regions made equal after a crash
 *     mirror_fill.c    layers copied to a joining copy            mirror_layers.c   which layers there are
 *     mirror_scrub.c   members compared
 *     mirror_janitor.c layers nobody needs merged away            mirror_salvage.c  gone on with one copy, as a person said
 *     mirror_range.c   overlap                                    mirror_snapshot.c snapshots: the list, names, reading, going back
 *     mirror_compare.c layers that a joining copy has already     mirror_tell.c     what copies are told besides
 *     mirror_progress.c progress marks written                    mirror_rollback.c what went back in time, told by them
 *     mirror_anew.c    a damaged copy made anew                   mirror_skip.c     what nobody has written, passed over
 *     mirror_space.c   recovery gives way on a full pool           mirror_witness.c  replicas asked for a later engine
 *     mirror_calls.c   calls in flight, and their abort           mirror_stall.c    replicas that hold requests up
 *     mirror_repair.c  majorities, and repair in place            mirror_turn.c     queues that the engines share
 *     mirror_majority.c going on without the store of views       mirror_minimum.c  the minimum of in-sync replicas
 *     mirror_window.c  bytes in flight to a pool                  mirror_waits.c    how long clients have waited
 *     mirror_verdict.c the judge of a replica (pure)              mirror_evidence.c what it is told
 *     mirror_rescue.c  blocks from replicas that are not in sync  mirror_announced.c replicas whose nodes are about to stop
 *     mirror_unverified.c  blocks that match no checksum after a crash
 *     mirror_doubt.c   the search for such blocks                 mirror_stale.c    what proves a stale replica's block
 *     mirror_candidate.c  versions of lost blocks that nothing proves
 *     mirror_resync.c  the resync in the background               mirror_owed.c     what a replica that lost power is owed
 *     mirror_bookmark.c  where a rebuild resumes                  mirror_hold.c     deleted snapshots that a rebuild still copies
 *     mirror_recent.c  what was written since the last progress mark
 *     mirror_lists.c   the replicas' own lists of that            mirror_gather.c   what those lists say
 *     mirror_lease.c   the read lease                             mirror_hash.c     hashes by which replicas are compared
 *     mirror_join.c    the stages of a rebuilding replica         mirror_drain.c    requests ended and intents cleared
 *     mirror_unsettled.c  the regions in which replicas may differ
 *
 * Each field of `struct mirror` and `struct copy` is written by one of these files, which tests/check_writers.py checks.
 *
 * The gate. Whatever touches copies on behalf of somebody passes it, and is inside for as long as calls of copies are under way, never while
 * it waits for a copy to come back. Closing it and waiting for those inside makes all copies stand still: that is a hold.
 */
#ifndef OXBOW_DATA_ENGINE_MIRROR_IMPL_H
#define OXBOW_DATA_ENGINE_MIRROR_IMPL_H

#include "data/mirror/mirror.h"
#include "data/mirror/mirror_calls.h"
#include "data/mirror/mirror_lists.h"
#include "data/mirror/mirror_lost.h"
#include "data/mirror/mirror_range.h"
#include "data/mirror/mirror_recent.h"
#include "data/store/held_layer.h"
#include "rt/pacer.h"

#define WINDOW_BYTES  (256 * KiB) /* of copying and comparing */
#define WINDOW_BLOCKS (WINDOW_BYTES / REPLICA_CHECKSUM_BYTES)

/* What a disk cannot read so often, with pauses between, it will not: about a second, from the first failure on. */
#define MIRROR_READ_TRIES 5u

struct mirror;

enum mirror_flatten { MIRROR_FLATTEN_NOT_ASKED, MIRROR_FLATTEN_START, MIRROR_FLATTEN_STOP };

/* What mirror_stall.c knows of a replica. */
struct copy_stall {
	uint32_t behind; /* a bit for each sample, the latest lowest */
	uint64_t
		until_ns; /* not 0: it is stalled, and is not opened before it has left the view, or before this time */
	enum mirror_trouble trouble; /* why it stalled or left */
	uint32_t stalls,
		departures; /* how often it left the view, with trouble and without, since it was last in sync for long */
	uint64_t admitted_ns;
	bool is_slow;
	uint32_t slow_votes;
	uint64_t slow_at_ns, took_ns, fastest_ns; /* of its last slow request */
};

/* A request of a client or an operator, while it lasts. On the asker's stack. */
struct client_wait {
	struct list link;
	uint64_t since_ns;
};

struct copy {
	struct mirror *m;
	struct uuid pool_id;
	struct replica *replica; /* NULL: nobody knows where it is */
	struct calls *calls;	 /* the same object */
	struct copy_stall stall;
	enum mirror_session session;
	uint64_t session_number, silent_since_ns;
	uint64_t lost_ns[3];	 /* when its last three sessions ended, the latest first */
	uint64_t lost_since_ns;	 /* the first of the latest losses that followed each other closely */
	uint64_t late_ping_ns;	 /* when a ping last came back as late as after a lost packet; 0: never */
	uint64_t heard_ns;	 /* when the last question that it answered was asked (V5) */
	uint64_t lease_until_ns; /* of the leases that it has granted (V5) */
	bool ask_now;		 /* its way says that it may be lost */
	bool open_now;		 /* without the pause between tries */
	bool is_awaited;	 /* it is being opened, and has not said no */
	bool is_dead;		 /* its node refused the last open */
	bool has_answered;	 /* something in this session, after it was opened */
	struct replica_state state;
	uint64_t lost_nth; /* its machine was off: 0 before this engine's time, else in this order */
	bool was_opened;
	bool lost_cache; /* mirror_copy_may_lack(), kept for the write path */
	bool only_shares_doubt; /* it may lack something only because it is a mark behind one that lost power (V14) */
	struct replica_regions doubted; /* where it may be an image from before the last commit (V14) */
	bool is_adopted;		/* its intents of before are among the unsettled ones */
	int failed;			/* it answers this, and cannot be used */
	int last_err;
	enum mirror_removal removal; /* why it is leaving the view, if it is */

	/* V11. `owed` counts only with lost_cache. */
	enum { OWED_NOTHING, OWED_EXTENTS /* those of m->owed */, OWED_UNKNOWN } owed;
	struct view_cache cache;      /* as it has stored it */
	struct view_cache cache_told; /* the same, or what it has refused while it had stored none */

	/* V19: the regions that are still to be searched for unverified blocks. Empty unless has_doubts. */
	bool has_doubts;
	struct replica_regions doubts;

	/* V14: its progress marks (view.h), as it reported or accepted them last. */
	bool mark_is_known;
	uint64_t mark, whole_mark;
	uint64_t opened_epoch;	      /* under which this engine opened it last */
	uint64_t stale_mark;	      /* with which it was found STALE */
	uint64_t asked_as_witness_ns; /* see mirror_witnesses_allow */
	bool is_ahead;		      /* it is no member, and has writes that the members do not know of */

	/* V22: what its keepsake said when it was opened, and the dropped replicas that it has stored for this engine. */
	struct {
		bool is_read;
		uint64_t epoch;
		uint32_t dropped, stored;
	} note;

	/* Joining. */
	bool is_filling, has_chain, was_grafted;
	uint32_t joins_failed;
	uint64_t join_not_before_ns, filled_bytes, compared_bytes, fill_left_bytes;
	uint64_t fill_resumed_bytes; /* that earlier attempts have copied, while this one runs */
	struct bookmark bookmark, bookmark_stored; /* the latest, and the one in its keepsake */
	struct uuid left_join_id; /* the join layer of its last rebuild that this engine saw interrupted */
	/* What it said when it was put out although it answers, and since when it is like that; 0: it has been a member since. */
	int refused_err;
	uint64_t refused_since_wall_ns;
	bool is_damaged; /* its own metadata is: it does not join before it has been made anew (mirror_anew.c) */
	bool is_needed;	 /* damaged, and kept: the members cannot read all there is, and it may have that */
	bool is_rescued; /* V20: since its role last changed, the members were given what only it can read */

	struct departure departure;

	uint64_t absent_since_ns, absent_since_bytes; /* of written_bytes */
	bool must_let_go;			      /* no layers are to be kept for it any more */
	uint64_t file_system_full_ns;		      /* when it was last marked failed for that; 0: never */
	uint64_t full_ns;			      /* see mirror_copy_status */
	struct {
		bool is_new;	   /* this engine created it, and it has never been in sync */
		bool is_empty;	   /* and nothing was copied to it, nor does it share a clone's origin */
		bool gave_way;	   /* the last rebuild was stopped for the sake of another replica's pool */
		bool holds_space;  /* that a rebuild took before it failed for lack of space */
		bool lacked_space; /* any attempt since it was last in sync */
		bool rejoins;	   /* it leaves only to get a newer join layer (mirror_bookmark.c), */
		uint64_t rejoined_bytes; /* and last did so at this offset */
		bool source_was_full;	 /* when the rebuild began, */
		uint64_t written_bytes;	 /* the mirror's count at that time, */
		uint64_t free_bytes;	 /* and the free space of all pools that it involves */
		bool awaits_resync; /* it has left a block to a resync, which writes only to this attempt's new head */
				    /* Of a rebuild that puts the seal off (mirror_seal.c). */
		bool defers_seal;
		bool needs_seal;	 /* it met a block that it cannot simply copy from the head */
		bool has_sealed_head;	 /* its join layer is made from the members' heads */
		bool has_internal_layer; /* a member has one, which would be merged but for the rebuild */
		uint64_t lacks_seen;	 /* of the mirror, when it began */
	} rebuild;
	/* This snapshot, and what is above it, is not what the others have: it is filled anew from there. Nil: none is known. */
	struct uuid suspect_id;
	struct uuid stray_id; /* the layer that its rebuild is deleting; nil: none */
	/* Of the present scrub: the lowest snapshot that it cannot read, or has wrong (nil: none); and whether it was right wherever members were
	 * compared. */
	struct uuid odd_id;
	bool is_whole;
	enum mirror_flatten flatten_told; /* in this session, as a member */
	uint64_t kept
		[POOL_NOTE_REPLICA]; /* in this session: which version of what the mirror wants kept it was told, */
	uint64_t kept_epoch;	     /* and of which view */
	bool is_compared; /* since it joined: what it has below its new head is what a member has */
	uint64_t compared_departures; /* m->departures at that time */

	bool is_forgotten; /* no longer in the view: its fiber ends and frees it */
	uint32_t reads;	   /* of clients, under way */
	uint32_t users;	   /* fibers that hold a pointer to it beyond a view change */
};

enum order_kind {
	ORDER_SNAPSHOT,
	ORDER_GROW,
	ORDER_ADD,
	ORDER_FORGET,
	ORDER_RENAME,
	ORDER_REVERT,
	ORDER_SALVAGE, /* its own step */
};

#define ORDER_AGAIN 1 /* when everybody answers */

/* Something asked of the life. On the asker's stack. */
struct order {
	struct list link;
	enum order_kind kind;
	bool has_begun;	      /* SNAPSHOT: some copies have it, and not all in the view */
	bool stops_engine;    /* SALVAGE: whatever its result */
	uint32_t members_min; /* FORGET: how many must stay */
	const struct uuid *id, *head_id;
	const char *name;
	uint64_t size_bytes, created_wall_ns;
	uint64_t pause_ns;
	int result;
	bool is_done;
};

/* What others were told to look at. */
struct mirror_told {
	bool serves, was_fenced;
	uint8_t roles[VIEW_REPLICAS_MAX], sessions[VIEW_REPLICAS_MAX];
	uint16_t sessions_ended; /* one may end, and the next begin, within a step */
};

/* An engine's place in one of options.queues. */
struct turn {
	struct mirror *m;
	struct mirror_queue *queue; /* NULL: there is no limit */
	struct list link;
	bool is_held;
	uint64_t progress_ns;
	struct rt_timer timer;
};

struct mirror {
	struct rt *rt;
	struct mirror_options options;
	struct replica_times times;
	struct mirror_told told;
	uint16_t sessions_ended;
	struct rt_group fibers;
	struct waitq changed; /* of anything somebody may wait for: sessions, the view, the gate, orders */
	bool closing;
	bool draining, drained; /* no request begins; and none has an intent left */
	bool is_handing_over;	/* it drains for good */

	/* The view, as far as it is known. */
	struct view view;
	uint64_t revision;
	bool view_is_known, claimed, was_fenced;
	struct view swap_view; /* whose outcome is not known, */
	bool swap_in_doubt;
	uint64_t swap_revision; /* in place of this one */
	uint64_t salvage_epoch; /* of the swap that is under way, if that is a salvage */
	bool is_swapping_floor; /* beside the life fiber */
	uint32_t retries;	/* in a row */
	bool seals_done;
	bool layers_agreed; /* all copies in the view have the same layers, as far as nobody is at it */
	bool agreed;	    /* since the last change all copies in the view have the same size and intents */
	uint64_t first_open_ns;		 /* 0: no member has been opened */
	struct {			 /* what is known of earlier engines' read leases (mirror_lease.c) */
		uint64_t end_ns;	 /* of those that the members which were opened had granted */
		struct uuid unfenced_id; /* the one member that was removed without an open; nil: none */
		bool is_unknown;
	} earlier_leases;
	uint64_t answered_since_ns; /* when a member was opened while no other was */
	struct mirror_step step;    /* the present one */
	uint64_t size_bytes;
	uint32_t lba_bytes;

	struct copy *copies[VIEW_REPLICAS_MAX]; /* as in the view */

	uint64_t salvages;	  /* how often it has gone on from one copy, as that copy was */
	uint32_t deletions;	  /* of snapshots, under way */
	uint64_t departures;	  /* how often a replica ceased to be in sync */
	uint32_t joins_meanwhile; /* that began while another replica was joining, since none was */
	uint64_t lacks_seen;	  /* how often a copy was opened that may lack something */
	uint64_t losses;	  /* how often one whose machine had been off meanwhile */

	/* The gate. */
	bool serves; /* it is open */
	bool has_served;
	uint32_t inside, unfinished, requests;
	uint64_t called_ns; /* when a client last asked for anything */
	uint32_t waiting;   /* to become one of these requests */
	uint64_t hold_since_ns, holds, hold_ns_max;
	struct waitq gate, room, left;

	uint64_t asking_since_ns; /* for a read or change of the view that has not succeeded yet; 0: none */

	struct list waits; /* struct client_wait, the oldest first */
	uint64_t
		wanted_since_ns; /* a client has been trying to connect, and the volume has not served since; 0: none */
	uint64_t connect_began_ns, connect_ended_ns;		   /* the last such wait */
	uint64_t record_awaited_since_ns, record_awaited_until_ns; /* by a caller of mirror_record_hurry */
	struct rt_timer stall_timer;
	struct rt_timer stop_timer; /* from mirror_stop on */
	bool is_sampling;	    /* it is armed */
	bool has_new_stall;	    /* a replica has stalled since the present step was planned */
	uint32_t cut_off_samples;   /* a bit for each, the latest lowest */
	uint32_t cut_off_from;	    /* see mirror_status */

	uint64_t
		join_deferred_ns; /* when a join first gave way to a request since a role last changed; 0: none did */

	uint64_t piece_ns; /* how long the last window of a rebuild or a scrub took */

	struct mirror_testimony testimony;
	uint32_t suspects, were_spared; /* by bit, at the last sample */
	struct {
		bool was_used;	   /* by a client, since a replica was last announced */
		uint64_t retry_ns; /* until then those that answer stay: the store of views did not */
	} announced;

	uint64_t awake_until_ns; /* after mirror_wake */
	bool resync_is_queued;
	struct turn turns[MIRROR_TURNS];

	struct list orders;
	uint32_t orders_put_off;      /* that wait outside the list */
	const struct order *at_order; /* which the life is carrying out; NULL: none */
	struct ranges ranges;

	/* What users named, oldest first, as all members have it. */
	struct replica_layer *snapshots;
	size_t snapshot_count, snapshot_room;
	size_t marker_count; /* of those (incomplete.h) */
	bool snapshots_are_known;
	uint64_t renames;	       /* how often names may have changed, or an id become free */
	uint32_t reverts_asked;	       /* calls of mirror_revert that have not returned */
	struct uuid revert_refused_id; /* the new head of a revert that no copy would make, */
	int revert_err;		       /* and why */

	struct {
		struct uuid id;	 /* the snapshot that is being made a held layer; nil: none */
		bool is_refused; /* a replica cannot hold it */
		bool may_exist;	 /* this engine has made or seen such a layer */
		uint64_t count;	 /* of attempts */
	} hold;

	/* Intents: `active` is durable on every copy in the view, unless they keep lists. */
	struct replica_regions active, wanted, used, used_before;
	struct replica_regions forgetting; /* no longer active, and still noted on the copies */
	struct replica_regions noting;	   /* some copies may have noted them already, and all are to */
	uint32_t *pins; /* by region: writes under way, or about to be; NULL until there is one */
	struct list pinned;
	uint64_t changes_before;   /* progress.changes when `used` was emptied last */
	uint64_t intents_failures; /* how often they could not be noted, */
	int intents_err;	   /* and why, the last time */
	struct waitq intents_changed;
	uint64_t intents_resend_ns; /* when mirror_intents_resend is due; 0: never */

	/* Regions in which members may differ, and the copy they are made equal to: index + 1, or 0 for any. NULL: any. */
	struct replica_regions unsettled;
	uint8_t *settle_from;
	struct {
		uint32_t first;		       /* the region that is taken next, */
		bool first_is_awaited;	       /* if somebody waits for one */
		uint32_t region, region_count; /* that are being compared, */
		bool is_marked_again;	       /* and whether that has to begin anew */
		uint32_t waiters;	       /* requests that need more than a window of it */
		uint64_t advanced_ns; /* when it last took a prompt step while something waited for it */
		uint64_t
			slow_ns; /* that awaited steps took which were not prompt, less the time of later prompt ones */
		uint64_t excused_ns;	   /* waits until then were back-pressure */
		_Atomic uint64_t began_ns; /* 0: there is none */
		uint64_t done_regions, region_done_bytes;
	} resync;
	struct view_cache cache; /* what the in-sync replicas are to store; not known: each keeps its own */
	struct extent_list owed;
	bool awaits_machines; /* not all in-sync replicas have answered since the start, or since one lost power */

	struct {
		bool wanted;
		uint64_t runs; /* that were begun */
		struct scrub_options options;
		struct mirror_scrub_status status;
		bool rules_out_loss; /* this run leaves nothing out, and no loss was found since it began */
	} scrub;
	enum lost_blocks lost_blocks;
	struct {
		struct candidate *ring; /* mirror_candidate.c */
		uint64_t noted;
	} candidates;
	uint64_t unverified_accepted; /* blocks */
	uint64_t undecided_end_bytes; /* of the block that was last logged so, which every try meets again */
	enum mirror_flatten flatten;  /* what a person wants */
	struct mirror_kept {
		uint8_t *bytes;
		uint32_t len_bytes;
		uint64_t version; /* 0: nothing is to be kept */
	} kept[POOL_NOTE_REPLICA];
	/* V11: writes acknowledged from a volatile cache, counted, and how many of them were flushed since; how often every cache that held some was lost,
	 * and how many of those losses a flush has reported. */
	uint64_t cached_writes, cached_writes_flushed, cache_losses, cache_losses_told;
	uint64_t flushed_stamp; /* see mirror_flush; 0: this engine has not answered one */
	uint32_t commit_score;	/* see write_is_commit */
	struct mirror_rewrites {
		struct rewrite_slot *slots;
		uint32_t capacity, used;
		uint64_t flushed; /* as cached_writes_flushed, by its own flushes */
	} rewrites;
	struct mirror_recent recent;
	struct mirror_lists lists;
	uint64_t written_bytes; /* of clients, so far */
	uint64_t written_ns;	/* when their last write succeeded; 0: none has */
	uint64_t trimmed_bytes,
		trimmed_due_bytes;	/* so far, and beyond which a full pool stops a rebuild again */
	uint32_t trim_stops;		/* of rebuilds, since the last one has ended well */
	uint64_t awaited_in_vain_epoch; /* in which a write last waited for space, and got none */
	uint64_t cleaned_epoch;		/* in which the janitor last found no layer left to delete */
	uint64_t merging_until_ns;	/* the layers that it deleted may take space until then */

	/* V14. */
	struct mirror_progress {
		uint64_t floor;			  /* as in view.h; the view's own may be behind */
		uint64_t last;			  /* the highest mark that was given out or seen */
		uint64_t changes, changes_marked; /* counted; and how many of them the last mark follows */
		uint64_t changes_flushed;	  /* the same, of a mark that every replica has stored */
		uint64_t next_ns;		  /* no mark before, unless somebody waits for it */
		uint64_t
			floor_cached_ns; /* when the floor went to the replicas without a flush; 0: it had one */
		uint64_t wait_budget_ns, record_budget_ns;
		uint64_t repair_epoch; /* that it gave a restored store, on the word of a member; else 0 */
		uint64_t claim_epoch;  /* this engine's first */
		uint64_t claim_floor;  /* which the store of views had then */
		uint64_t members_epoch, claim_members; /* likewise; the second is a view_members_hash */
		struct {
			uint64_t mark; /* whose first round a client's request has carried; 0: none */
			uint64_t changes,
				holds; /* it stands for that round only while these are the engine's */
		} carried;
		bool is_in_round; /* a request carries a mark, or the marking fiber is at one; never both */
		bool is_awaited, is_marking, is_recording;
	} progress;
	struct {
		uint64_t search_ns;   /* of the next search for replicas that the view does not name */
		uint64_t searched_ns; /* the end of the last one before a removal; 0: there was none */
		uint32_t searches;
	} witnesses;

	/* V22. Sets are by bit; no replica is added or forgotten while one of them is in use. */
	struct mirror_majority {
		bool knows_set;			   /* what earlier engines have dropped is recorded */
		uint32_t dropped, dropped_members; /* by this engine, and not recorded yet */
		bool is_recording; /* the store of views may not have m->view, and a fiber sees to that */
		uint64_t recording_since_ns;
		bool is_calling;       /* the life fiber is in mirror_majority_call */
		struct view *recorded; /* its result, for the life fiber; NULL: none yet */
		uint64_t recorded_revision;
		uint32_t recorded_dropped;
		uint32_t timeouts; /* of calls to the store, since the last change that it made in time */
	} majority;
	/* V23. */
	struct {
		bool is_unmet, has_reserved; /* kept for the I/O path */
		bool was_lacking;	     /* as last logged */
		uint64_t returned_ns;	     /* since when a reserved replica answers; 0: none does */
	} minimum;

	struct rt_bufpool *buffers;
};

/* ---- mirror.c ---- */

/* What whoever still waits is told, OXE_FENCED or OXE_SHUTDOWN; 0 while this engine goes on. */
static inline int mirror_over(const struct mirror *m)
{
	return m->was_fenced ? OXE_FENCED : m->closing ? OXE_SHUTDOWN : 0;
}

/* The store of views has m->view, and no swap is on its way. Only then may data go that another view would need. */
static inline bool mirror_view_is_recorded(const struct mirror *m)
{
	return m->view_is_known && !m->majority.is_recording && !m->majority.is_calling;
}

/* Something happened: whoever waits looks again. Does not suspend; a timer may call it. */
void mirror_kick(struct mirror *m);
/* Tells whoever keeps the volume that its status has changed. Does not suspend. */
void mirror_status_changed(const struct mirror *m);
/* Wait until something happens, or the time comes. */
void mirror_pause(struct mirror *m, uint64_t until_ns);
/* Until then, whatever happens; but for the end of the mirror. */
void mirror_rest(struct mirror *m, uint64_t until_ns);
/* Somebody newer has the volume: nothing more is served. Logged here, once, unless `by` is NULL: it makes way by itself. Does not suspend. */
void mirror_fenced(struct mirror *m, const char *by);
uint64_t mirror_backoff_ns(struct mirror *m, uint32_t tries);
/* The same before a copy joins again, which holds everybody up each time. One that `refused`, though it answers, doubles on to minutes. */
uint64_t mirror_join_backoff_ns(struct mirror *m, uint32_t tries, bool refused);
/* Does a client or an operator wait for it? */
bool mirror_is_awaited(const struct mirror *m);
/* Nor does a resync or a scrub need its replicas. */
bool mirror_is_idle(const struct mirror *m);
void mirror_facts_gather(const struct mirror *m, struct mirror_facts *f);

/* ---- the gate, mirror_request.c ---- */

/* Suspends until it is open. OXE_FENCED, OXE_SHUTDOWN. */
OX_CHECKED int mirror_gate_enter(struct mirror *m);
void mirror_gate_leave(struct mirror *m);
/* Close it, and wait for those inside. Idempotent. */
void mirror_gate_hold(struct mirror *m);
/* The same, without waiting for those inside. Does not suspend. */
void mirror_gate_close(struct mirror *m);
void mirror_gate_open(struct mirror *m);
/* For good, once the mirror is over: whoever waits finds that out. Does not suspend. */
void mirror_gate_end(struct mirror *m);

/* ---- requests, mirror_request.c ---- */

enum request_kind {
	REQUEST_WRITE,
	REQUEST_ZERO,
	REQUEST_TRIM,
	REQUEST_FLUSH,
	REQUEST_INTENTS,
	REQUEST_LAYER_DELETE,
	REQUEST_SEAL,
	REQUEST_GROW,
	REQUEST_RENAME,
	REQUEST_REVERT,
	REQUEST_MARK, /* writes the keepsake */
	REQUEST_LIST_CUT,
	REQUEST_LIST_KEEP,
};

/* One call that every copy in the view is to carry out. */
#define REQUEST_ZERO_LOSES (1u << 31) /* among a REQUEST_ZERO's flags: the range becomes lost instead */

struct request {
	enum request_kind kind;
	unsigned flags;
	const void *data;
	uint64_t offset_bytes, len_bytes; /* GROW: len_bytes is the size; REVERT: becomes it */
	const struct replica_regions *regions;
	const struct uuid *layer_id, *head_id;
	const char *name;
	uint64_t epoch, created_wall_ns;
	uint64_t number, numbered_lacks; /* see mirror_lists_number; and lacks_seen at that time */
	uint64_t mark,
		whole_mark; /* MARK, or the mark that a write or flush carries; 0: each replica's stays what it is */
	bool may_carry, has_carried; /* see mirror_progress_carry */
	bool is_cached;		     /* MARK: it only raises the floor, which may wait for the next flush */
	/* Called inside the gate before the copies are, each time; may suspend, and change what is asked. Returns 0; OXE_BUSY: outside the gate something
	 * has to happen first, see `outside`; or another error, which ends it. */
	int (*inside)(struct mirror *m, struct request *q);
	int (*outside)(struct mirror *m, struct request *q);
	/* Called inside the gate when all have answered, and the answer is OXE_NOSPC. May be NULL. */
	void (*undo)(struct mirror *m, struct request *q);

	uint32_t pending, done, refused; /* copies by bit: not asked or not answered, did it, said no */
	bool has_begun;
	uint64_t lacks_seen, salvages_seen; /* of the mirror, when it was asked */
	int err;			    /* what the first that said no said */
	uint32_t refused_by;		    /* which one that was */
	uint32_t lacks_space, space_tries;  /* replicas that refused it for now, and are asked again */
	uint64_t space_until_ns;	    /* for so long; 0: none did */
	uint64_t others_until_ns;	    /* of that, for other volumes to begin a merge */
	/* A write of part of a block; a replica could not read the rest of that block, and is to get all of it. */
	bool is_partial, must_widen;
	bool is_staggered; /* MIRROR_WRITE_STAGGERED */
	/* LAYER_DELETE: a rebuilding replica keeps the layer for now. Its rebuild may have seen the others before they deleted it, so ask once more. */
	bool is_left_to_rebuild;
};

/* Until every copy that is in the view has it. 0, or a copy's own error. */
OX_CHECKED int mirror_request_run(struct mirror *m, struct request *q);
/* The same once, inside a hold, on the copies of `set`; leaves in q->pending those that did not answer. */
void mirror_request_ask(struct mirror *m, struct request *q, uint32_t set);

/* It has that, and cannot say what it is: another may (V10). */
static inline bool mirror_is_unreadable(int err)
{
	return err == OXE_IO || err == OXE_CORRUPT;
}

/* `err` is what the copy said of this one block, in a layer or (NULL) in the volume as it is. May another try do better? Not if a page of metadata
 * is gone, or if the block is on record as lost. */
bool mirror_may_read_yet(struct copy *c, const struct uuid *layer_id, uint64_t offset_bytes,
			 uint64_t len_bytes, int err);

/* ---- mirror_hash.c ---- */

/* Of one block, to be compared with the replicas'. Does not suspend. */
struct block_hash mirror_hash(const struct mirror *m, const void *block);
/* Of the blocks of at most a window, in a layer or (NULL) the head. 0, or what the replica says. */
int mirror_hashes(struct copy *c, const struct uuid *layer_id, uint64_t offset_bytes, uint64_t len_bytes,
		  struct block_hash *hashes);
/* The same, but one bad sector says nothing of the blocks beside it: `unread` has those that the replica cannot read. Both have room for
 * WINDOW_BLOCKS. */
int mirror_sums(struct copy *c, const struct uuid *layer_id, uint64_t offset_bytes, uint64_t len_bytes,
		struct block_hash *hashes, bool *unread);

/* Blocks to be written or given up together: how many are set in a row from the next that is, from `*first` on. 0: none is. */
static inline uint64_t mirror_run_next(const bool *set, uint64_t count, uint64_t *first)
{
	while (*first < count && !set[*first])
		++*first;
	uint64_t end = *first;
	while (end < count && set[end])
		end++;
	return end - *first;
}

/* Where the layer is in the list; `count`: it is not there. */
static inline size_t mirror_layer_index(const struct replica_layer *layers, size_t count,
					const struct uuid *id)
{
	size_t i = 0;
	while (i < count && !uuid_equal(&layers[i].id, id))
		i++;
	return i;
}

/* Nobody to differ from. */
static inline bool copies_at_most_one(uint32_t set)
{
	return (set & (set - 1)) == 0;
}

uint32_t mirror_copies_in_view(const struct mirror *m);
uint32_t mirror_copies_members(const struct mirror *m);
uint32_t mirror_copies_open(const struct mirror *m);

/* ---- mirror_copy.c ---- */

/* Make m->copies be those of m->view. Suspends only if the mirror is over. */
void mirror_copies_follow_view(struct mirror *m);
/* Of a call that began in that session. An answer counts only while that lasts, and is otherwise OXE_INDOUBT. */
int mirror_copy_judge(struct copy *c, uint64_t session_number, int err);
/* Is that result the replica's own word? */
bool mirror_copy_answered(struct copy *c, uint64_t session_number, int err);
/* It was stale, and is to be judged anew at once. Does not suspend. */
void mirror_copy_open_again(struct copy *c);
/* None of these suspends. It is not used until it has been opened again; that is tried without the usual pause. */
void mirror_copy_session_end(struct copy *c, enum mirror_session session);
void mirror_copy_open_soon(struct copy *c);
/* For the status: what it has said of itself, unless that is 0. */
void mirror_copy_error_note(struct copy *c, int err);
/* It has failed, and is needed all the same. */
void mirror_copy_forgive(struct copy *c);
/* It has left the view; it has become a member; whatever a power loss took from it no longer matters. */
void mirror_copy_left(struct copy *c, bool has_failed_to_join);
void mirror_copy_admitted(struct copy *c);
void mirror_copy_lacks_nothing(struct copy *c);
/* c->state follows what the replica was told since it was opened. Without `join_id`, that stays. */
void mirror_copy_join_set(struct copy *c, bool is_joining, const struct uuid *join_id);
void mirror_copy_doubts_set(struct copy *c, bool has_doubts);
/* Of a stale replica, for a salvage. */
void mirror_copy_state_keep(struct copy *c, const struct replica_state *state);
/* Sets suspect_id, or (NULL) clears it. */
void mirror_copy_suspect(struct copy *c, const struct uuid *layer_id);
/* It is no longer empty. */
void mirror_copy_fill_began(struct copy *c);
/* No other member that answers has everything (V3). */
bool mirror_copy_is_the_last(const struct copy *c);
/* It cannot be used. False: it has to be, for it is the last. Does not suspend. */
bool mirror_copy_fail(struct copy *c, int err, const char *why);
/* It has not become a member, and waits before it tries again: longer each time. `err`: what it said of itself; 0: it was lost. */
void mirror_copy_join_later(struct copy *c, int err);
/* Members that answer and have everything, by bit. */
uint32_t mirror_members_with_all(const struct mirror *m);
/* It may lack something (V3), or has nothing. */
bool mirror_copy_may_lack(const struct copy *c);
void mirror_copy_release(struct copy *c);
/* By clients, now or a moment ago: then the lease is kept up, and a copy that falls silent is noticed soon. */
bool mirror_is_used(const struct mirror *m);
struct copy *mirror_copy_hold(struct copy *c);
/* Around a read that a client waits for. */
static inline void mirror_copy_read_begin(struct copy *c)
{
	c->reads++;
}
static inline void mirror_copy_read_end(struct copy *c)
{
	c->reads--;
}
/* It answers, and its pool does not have the volume. */
static inline bool mirror_copy_is_empty(const struct copy *c)
{
	return c->session == MIRROR_OPEN && !c->state.exists;
}

struct view_replica *mirror_copy_entry(const struct copy *c);
/* A member that answers, the nearest; `except` by bit. NULL: none. */
struct copy *mirror_copy_to_read(struct mirror *m, uint32_t except);
/* The same for a client's question: of equally near ones that with the fewest under way. */
struct copy *mirror_copy_to_ask(struct mirror *m, uint32_t except);
uint32_t mirror_copy_bit(const struct copy *c);

/* ---- mirror_owed.c: nothing suspends ---- */

/* In a hold, once the replicas have been flushed. */
void mirror_cache_renew(struct mirror *m);
/* What its next keepsake says, and whether it has had that. */
struct view_cache mirror_cache_for(const struct copy *c);
bool mirror_cache_is_told(const struct copy *c);
/* May a write stay in the caches, for a client on the machine of that in-sync replica? If not, a later one may. */
bool mirror_cache_allow(struct copy *local);
/* An in-sync replica is opened for the first time, or after a power loss. And after each open: who is owed nothing after all? */
void mirror_owed_note(struct copy *c);
void mirror_owed_review(struct mirror *m);
/* Any replica is being opened, and lost_cache is still that of its last session. */
void mirror_owed_opened(struct copy *c);
/* The resync has made the extents of m->owed equal. */
void mirror_owed_paid(struct mirror *m, bool is_durable);
/* Ends the wait for the machines if all have answered. */
void mirror_power_wait_review(struct mirror *m);
bool mirror_copy_is_owed_block(const struct copy *c, uint64_t offset_bytes);
/* The volume cannot go on with it alone (V3): it may lack a write that matters, or the others are awaited until that time. */
bool mirror_copy_is_incomplete(const struct copy *c);
uint64_t mirror_power_wait_until_ns(const struct mirror *m);

/* ---- mirror_stall.c: nothing suspends ---- */

void mirror_stall_init(struct mirror *m);
/* Something is in flight: replicas are sampled until nothing is. */
void mirror_stall_watch(struct mirror *m);
/* The next step was chosen in the knowledge of every stall so far. */
void mirror_stall_planned(struct mirror *m);
/* A replica is ready to join. Returns 0 if it may, or else when to ask again. */
uint64_t mirror_stall_defer_join(struct mirror *m);
/* It has left the view, and may not join again for the time returned; it has become a member. */
uint64_t mirror_stall_left(struct copy *c);
void mirror_stall_admitted(struct copy *c);
/* It took so long for a request that another replica did in fastest_ns. */
void mirror_stall_compare(struct copy *c, uint64_t took_ns, uint64_t fastest_ns);
/* Adds to a status that has its role. */
void mirror_stall_status(const struct copy *c, struct mirror_copy_status *out);

/* ---- mirror_waits.c: nothing suspends ---- */

/* How long a client may have waited by now, including a wait to connect that has just ended. Time behind a backlog does not count. */
uint64_t mirror_waited_ns(const struct mirror *m);
/* The part of that which may be this replica's doing. */
uint64_t mirror_copy_waited_ns(const struct copy *c);
/* Begin and end the wait of the clients that cannot connect. */
void mirror_wait_to_connect(struct mirror *m);
void mirror_wait_connected(struct mirror *m);
/* While this is repeated, it counts as a request that waits: the first write of an incoming host waits so for its lease (V13). */
void mirror_wait_for_record(struct mirror *m);
/* Begin, or go on with, and end the wait for the store of views. */
void mirror_store_asked(struct mirror *m);
void mirror_store_answered(struct mirror *m);
void mirror_wait_begin(struct mirror *m, struct client_wait *w);
static inline int mirror_wait_end(struct client_wait *w, int err)
{
	list_del(&w->link);
	return err;
}

/* ---- mirror_evidence.c: nothing suspends ---- */

struct replica_verdict mirror_copy_verdict(const struct copy *c);
/* As in struct replica_evidence. */
uint64_t mirror_copy_call_age_ns(const struct copy *c);
uint64_t mirror_copy_fallback_age_ns(const struct copy *c);
bool mirror_copy_is_announced(const struct copy *c);
bool mirror_copy_is_shut_down(const struct copy *c);

/* ---- mirror_lease.c: V5. None suspends ---- */

/* May it read now? */
bool mirror_lease_lasts(const struct mirror *m);
/* What the next ping asks of this replica. */
uint64_t mirror_lease_wanted_ns(const struct copy *c);
/* This replica has answered an open. Before it counts as opened. */
void mirror_lease_hear(const struct copy *c, const struct replica_state *state);
/* This member is about to be removed without having been opened. */
void mirror_lease_unfenced(const struct copy *c);
/* The wait begins when the first member is opened, or begins again; and it is the longest if an unknown replica may have granted a lease. */
void mirror_lease_member_opened(struct mirror *m);
void mirror_lease_wait_anew(struct mirror *m);
void mirror_lease_doubt(struct mirror *m);
/* When the wait that the view asks for is over. */
uint64_t mirror_lease_wait_until_ns(const struct mirror *m);

/* ---- mirror_announced.c ---- */

/* Other replicas than these, by bit, are announced now. Does not suspend. */
void mirror_announced_changed(struct mirror *m, uint32_t before);
/* A client's request has arrived while the step ends_on_request or is_dormant. Does not suspend. */
void mirror_announced_use(struct mirror *m);
/* Before the gate is held for these replicas' removal. False: they all work, and clients are not to wait for a store of views that is away. */
bool mirror_announced_prepare(struct mirror *m, uint32_t leaving);

/* ---- mirror_drain.c ---- */

/* Before a planned removal. It gives up after a moment, and closes the gate. */
void mirror_drain_briefly(struct mirror *m);
/* The intents fiber has tried. Does not suspend. */
void mirror_drain_intents_cleared(struct mirror *m, bool are_cleared);

/* ---- mirror_rescue.c (V20) ---- */

/* Inside the gate. None of the in-sync replicas `damaged` can read this block of a layer or (NULL) the head. True: another replica had it, and
 * one of them can now. `blocks_others`: requests for other blocks wait for the caller, and whoever reads this one will try again. Never for a scrub:
 * a replica may be removed on its word. */
bool mirror_rescue(struct mirror *m, uint32_t damaged, const struct uuid *layer_id, uint64_t offset_bytes,
		   bool blocks_others);
/* The same for all in-sync replicas, from outside the gate. */
bool mirror_rescue_for_members(struct mirror *m, const struct uuid *layer_id, uint64_t offset_bytes);
/* Before this replica's layers are deleted: verifies the volume and its snapshots, and rescues what is damaged. Outside the gate. False: the
 * replica stopped answering, or the mirror is over. */
OX_CHECKED bool mirror_rescue_all(struct copy *c);
/* It left in the middle of a rebuild, and the next one discards the writes that it took meanwhile. Or it may have blocks that are known to be
 * lost. Does not suspend. */
bool mirror_rescue_is_due(const struct copy *c);
/* As mirror_rescue_all, but in the first case for those writes alone. By the replica's own fiber. */
void mirror_rescue_before_join(struct copy *c);
/* Does not suspend. */
void mirror_rescued_set(struct copy *c, bool is_rescued);

/* Grows whenever one of these replicas is opened again. Does not suspend. */
uint64_t mirror_sessions_sum(const struct mirror *m, uint32_t set);
/* Is each of them still open, in the session that it had when `sum` was taken? Does not suspend. */
bool mirror_sessions_have_lasted(const struct mirror *m, uint32_t set, uint64_t sum);

/* ---- mirror_doubt.c (V19). Only the search suspends ---- */

/* It has just been opened. */
void mirror_doubts_note(struct copy *c);
/* The resync has read this region on every replica. */
void mirror_doubts_region_read(struct mirror *m, uint32_t region);
/* An in-sync replica that is still to be searched, or NULL. */
struct copy *mirror_copy_in_doubt(const struct mirror *m);
/* The same, unless its search is better left for later. */
struct copy *mirror_copy_to_search(const struct mirror *m);
bool mirror_doubts_hold_flush(const struct mirror *m);
/* By the resync's fiber, outside the gate. It gives way when a region needs a resync. */
void mirror_doubts_search(struct copy *c);

/* ---- mirror_rewrite.c ---- */

/* Before a write, with its blocks locked and outside the gate: flushes if one of them has too many unflushed versions. */
OX_CHECKED int mirror_rewrite_prepare(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes);
/* Once cached_writes counts the write, and before its blocks are unlocked. Does not suspend. */
void mirror_rewrite_note(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes);
/* Frees what flushes have made obsolete. Does not suspend. */
void mirror_rewrites_prune(struct mirror *m);

/* ---- mirror_anew.c ---- */

/* It is damaged, nobody needs what it has, and its turn to try has come. Does not suspend. */
bool mirror_anew_is_due(const struct copy *c);
/* By its own fiber. Then it is not open, and to be opened; or it was not to be deleted, and is tried again later. */
void mirror_make_anew(struct copy *c);
/* Deletes an offline replica's data and ends its session. An in-sync replica must have every write. */
int mirror_copy_erase(struct copy *c);

/* ---- mirror_seal.c: the deferred seal. Only mirror_seal_forgo suspends ---- */

/* V24: has a member refused this snapshot for space? Then it is given up, and mirror_layers_agree deletes it on the others. Does not suspend. */
bool mirror_snapshot_lacks_space(const struct mirror *m, const struct request *seal);
/* Decides whether this rebuild defers its seal. */
void mirror_seal_rebuild_begin(struct copy *c, bool space_is_tight);
/* The rebuilding replica whose join layer the members have not sealed. NULL: there is none. */
struct copy *mirror_seal_deferred_for(const struct mirror *m);
/* Is there one, and may it stay so? */
bool mirror_seal_may_wait(const struct mirror *m);
/* With the gate held, before that replica is admitted. False: not now, or not without the seal. */
bool mirror_seal_forgo(struct mirror *m);

/* ---- mirror_space.c. Only mirror_space_fail_over, _may_return, _wait and _release suspend ---- */

/* Do the in-sync replicas' pools need the space of the layers kept for this one? */
bool mirror_space_is_short(const struct copy *offline);
void mirror_space_merge_began(struct mirror *m);
/* Inside the gate, after in-sync replicas refused a request for space. Marks them failed if the volume is to go on without them. */
void mirror_space_fail_over(struct mirror *m, struct request *q);
/* Has recovery give back what it holds. True: space is on its way back to the pools of these replicas. */
bool mirror_space_give_back(struct mirror *m, uint32_t refusers);
/* Do writes wait for a rebuild (V23), and has every replica that could be rebuilt run out of space? */
bool mirror_space_blocks_minimum(const struct mirror *m);
/* Before this time no rebuild of the replica begins. */
uint64_t mirror_space_join_not_before_ns(const struct copy *c);
/* Inside the gate, after the replicas answered. True: the request was refused for space that is on its way back, and is to be repeated. */
bool mirror_space_may_return(struct mirror *m, struct request *q);
/* Outside the gate, before it is repeated. */
void mirror_space_wait(struct mirror *m, struct request *q);
/* Before each piece of a rebuild. Fails the replica if it will not fit, or if the rebuild has filled a source's pool. */
void mirror_space_rebuild_check(struct copy *c);
/* Frees what a failed rebuild took. By the replica's own fiber; the replica does not rejoin meanwhile. */
bool mirror_space_release_is_due(const struct copy *c);
void mirror_space_release(struct copy *c);

/* ---- mirror_change.c, mirror_seal.c, mirror_order.c: steps. Each returns when it is done or has failed; what is next is for the plan ---- */

void mirror_step_ask(struct mirror *m);
void mirror_step_claim(struct mirror *m);
void mirror_step_put_out(struct mirror *m, uint32_t copies);
void mirror_step_seal(struct mirror *m);
void mirror_seals_follow_view(struct mirror *m, const struct view *before);
void mirror_step_revert(struct mirror *m);
void mirror_step_tidy(struct mirror *m);
bool mirror_has_layers_to_join(const struct mirror *m);
void mirror_step_join(struct mirror *m, uint32_t copies);
void mirror_step_admit(struct mirror *m, uint32_t copies);
void mirror_step_order(struct mirror *m);
/* A copy of the view to edit; end swaps and frees it. */
struct view *mirror_change_begin(struct mirror *m, bool new_epoch);
struct view *mirror_change_begin_salvage(struct mirror *m);
int mirror_change_end(struct mirror *m, struct view *next, const char *event, const char *what);
void mirror_retry_later(struct mirror *m);
/* What the store of views has now, for certain. */
void mirror_view_install(struct mirror *m, const struct view *v, uint64_t revision);
/* Records the floor and the bookmarks, from any fiber. */
void mirror_floor_swap(struct mirror *m);
/* V22. Neither suspends. The change that was begun is not sent; and m->view counts although the store of views has another. */
void mirror_swap_put_off(struct mirror *m);
void mirror_view_insist(struct mirror *m);
/* Inside a hold: all of `set` did it. Those that refused have failed. */
bool mirror_all_answered(struct mirror *m, const struct request *q, uint32_t set);
/* Asks them, and says the same. */
bool mirror_hold_ask(struct mirror *m, struct request *q, uint32_t set);
/* What a layer is called that nobody named: '~' and the first 12 digits of its id. */
void mirror_seal_name(const struct uuid *id, char name[POOL_NAME_MAX + 1]);
/* Until the life has done it, or is over. */
int mirror_order_give(struct mirror *m, struct order *o);
/* In between, its caller does not return, whatever becomes of the mirror. Neither suspends. */
void mirror_order_pin(struct mirror *m, const struct order *o);
void mirror_order_unpin(struct mirror *m);
/* Before the first request, and after each change: size and intents. False: not yet. */
bool mirror_copies_agree(struct mirror *m);
/* That has to be done again before the next request; it includes their layers unless those are known to be equal. Neither suspends. */
void mirror_agreement_end(struct mirror *m);
void mirror_layers_agreement_set(struct mirror *m, bool are_equal);
/* The size that they are to agree on. The caller sees to the regions, whose size follows from it. */
void mirror_size_set(struct mirror *m, uint64_t size_bytes);

/* ---- a replica's role has changed: each part follows with its own fields. None suspends ---- */

void mirror_bookmark_role_changed(struct copy *c, enum view_role now);
void mirror_fill_role_changed(struct copy *c, enum view_role now);
void mirror_join_role_changed(struct copy *c, enum view_role now);
void mirror_space_role_changed(struct copy *c, enum view_role before, enum view_role now);
void mirror_stall_role_changed(struct mirror *m);
void mirror_unsettled_role_changed(struct copy *c, enum view_role before, enum view_role now);
void mirror_anew_admitted(struct copy *c);
void mirror_tell_admitted(struct copy *c);

/* ---- mirror_majority.c (V22) ---- */

/* These do not suspend. A replica has answered an open; `kept` is NULL if it cannot say which view it keeps. */
void mirror_majority_hear(struct copy *c, const struct view *kept);
/* Its keepsake now names these replicas as dropped. */
void mirror_majority_stored(struct copy *c, uint32_t dropped);
/* Whom earlier engines have dropped is recorded. */
void mirror_majority_set_is_known(struct mirror *m);
/* As in mirror_facts. */
uint32_t mirror_majority_unheard(const struct mirror *m);
uint32_t mirror_majority_inherited(const struct mirror *m);
uint32_t mirror_majority_voters(const struct mirror *m);
/* Turns a copy of m->view into what replicas keep. */
void mirror_majority_note(const struct mirror *m, struct view *view);
/* Inside a hold: goes on with `next`, in which these replicas are absent, and frees it. */
void mirror_majority_drop(struct mirror *m, struct view *next, uint32_t leaving);
/* Does it leave a store of views that does not answer to the background, instead of waiting for it? */
bool mirror_majority_applies(const struct mirror *m);

/* The rest is for the life fiber. Inside a hold: have all replicas in the view stored who was dropped? */
bool mirror_majority_store(struct mirror *m);
/* As view_store's get, and with `is_swap` its swap in place of m->revision. If that fails, or keeps a client waiting, the result is OXE_NOTREADY, and
 * m->view is recorded again in the background. That undoes a swap that was made after all. */
int mirror_majority_call(struct mirror *m, bool is_swap, struct view *view, uint64_t *revision);
/* In place of MIRROR_ASK. */
void mirror_majority_ask(struct mirror *m);

/* ---- mirror_minimum.c (V23). Only mirror_minimum_wait suspends ---- */

/* After a change of the view or the policy. */
void mirror_minimum_follow(struct mirror *m);
/* Until a write, or else any other answer, may be given. OXE_FENCED, OXE_SHUTDOWN; for a write OXE_NOSPC, if no rebuild has space. */
OX_CHECKED int mirror_minimum_wait(struct mirror *m, bool is_write);
/* As in mirror_status. */
bool mirror_minimum_is_lacking(const struct mirror *m);
/* By the life fiber. Returns when to call it again at the latest. */
uint64_t mirror_minimum_review(struct mirror *m);
/* The plan would wait for this replica however long it is silent (V22, V23). */
bool mirror_copy_is_indispensable(const struct copy *c);

/* ---- mirror_salvage.c ---- */

/* NULL: nobody asks for it. Does not suspend. */
const struct order *mirror_salvage_ordered(const struct mirror *m);
void mirror_step_salvage(struct mirror *m, uint32_t copies);

/* ---- mirror_layers.c ---- */

/* Inside a hold. False: not all of them answered. */
bool mirror_layers_agree(struct mirror *m);

/* ---- mirror_snapshot.c ---- */

int mirror_order_rename(struct mirror *m, struct order *o);
int mirror_order_revert(struct mirror *m, struct order *o);
/* One more, if it is not known yet. Does not suspend. */
void mirror_snapshot_note(struct mirror *m, const struct uuid *id, const char *name, uint64_t size_bytes,
			  uint64_t created_wall_ns);
struct replica_layer *mirror_snapshot_find(const struct mirror *m, const struct uuid *id);
/* Neither suspends. The list is about to be made anew; a layer may have another name, or an id may be free. */
void mirror_snapshots_forget(struct mirror *m);
void mirror_names_changed(struct mirror *m);
/* A copy's own part of REQUEST_REVERT. */
int mirror_copy_revert(struct replica *r, struct request *q);
/* A replica's own part of REQUEST_LAYER_DELETE. */
int mirror_copy_layer_delete(struct copy *c, struct request *q);

/* ---- mirror_io.c ---- */

/* A question that one member answers: of the head, or of a layer. */
struct reading {
	int (*ask)(struct replica *r, struct reading *reading);
	void *data;
	uint64_t offset_bytes, len_bytes;
	const struct uuid *layer_id, *since_id;
	struct vol_extent *extents;
	size_t max, *count;
	struct snapshot_usage *usage;
	uint32_t could_not; /* copies by bit, that have it and cannot read it */
	int err;
	bool is_done;
};
/* Outside the gate, until a member has answered. */
OX_CHECKED int mirror_reading_run(struct mirror *m, struct reading *r);
/* The same of data, which members may have to put together, block by block. */
OX_CHECKED int mirror_reading_data(struct mirror *m, struct reading *r);
/* An `ask` that reads the data of a layer or (NULL) the head. */
int mirror_layer_ask(struct replica *r, struct reading *reading);
/* Either, of the head: nothing that is not settled, or just being written. */
OX_CHECKED int mirror_reading_head(struct mirror *m, struct reading *r);
/* mirror_extents for the mirror's own work, which must not queue behind the clients that wait for it. */
OX_CHECKED int mirror_extents_now(struct mirror *m, const struct uuid *layer_id, const struct uuid *since_id,
				  uint64_t offset_bytes, uint64_t len_bytes, struct vol_extent *extents,
				  size_t max, size_t *count);
/* Of a request of a client: room is waited for, and given back. */
OX_CHECKED int mirror_call_begin(struct mirror *m, struct client_wait *wait);
int mirror_call_end(struct mirror *m, struct client_wait *wait, int err);
/* The same for an order, which waits for no room. Neither suspends. */
void mirror_requests_enter(struct mirror *m);
void mirror_requests_leave(struct mirror *m);
/* Every replica was flushed after m->cached_writes had that value. Does not suspend. */
void mirror_cached_writes_flushed(struct mirror *m, uint64_t cached_writes);
/* The blocks touched, nobody else in them that changes something (or at all, with `changes`), and all of it settled: until `lacks_seen` changes. */
void mirror_blocks_lock(struct mirror *m, struct range *r, uint64_t offset_bytes, uint64_t len_bytes,
			bool changes);

/* ---- mirror_intent.c ---- */

void mirror_intents_fiber(void *arg);
/* May writes to the range begin? Inside the gate. */
bool mirror_intents_cover(const struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes);
/* V6: each of its regions is pinned, and noted on every replica if there are several. */
void mirror_intents_assert(const struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes);
/* Ask for them, and wait. OXE_FENCED, OXE_SHUTDOWN. */
OX_CHECKED int mirror_intents_get(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes);
struct intent_pin {
	struct list link;
	uint64_t offset_bytes, len_bytes;
	uint32_t first, last;
	bool precedes_cut; /* mirror_lists.c */
};
void mirror_intents_pin(struct mirror *m, struct intent_pin *pin, uint64_t offset_bytes, uint64_t len_bytes);
void mirror_intents_unpin(struct mirror *m, struct intent_pin *pin);
/* Inside a hold: none is active any more. */
void mirror_intents_none(struct mirror *m);
/* Neither suspends. The regions are active: of a change that the replicas' lists will have; and, inside a hold, all unsettled ones. */
void mirror_intents_listed(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes);
void mirror_intents_take_unsettled(struct mirror *m);
/* A replica may store intents that are not active. Sends the bitmap again after `delay_ns`, unless clearing an active region will. Does not suspend. */
void mirror_intents_resend(struct mirror *m, uint64_t delay_ns);
/* Inside a hold, with none active: the volume's size says of another size what a region is. */
void mirror_intents_regions_anew(struct mirror *m);
/* A volume that goes back to a smaller snapshot shrinks under the requests that wait: what lies beyond its end is in the last. */
static inline uint32_t region_of(const struct mirror *m, uint64_t offset_bytes)
{
	return (uint32_t)u64_min(offset_bytes >> replica_region_shift(m->size_bytes), REPLICA_REGIONS - 1);
}
/* The one that the range ends in; its length is not 0. */
static inline uint32_t region_last(const struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes)
{
	return region_of(m, offset_bytes + len_bytes - 1);
}
/* All regions in which a copy may differ from the others, now. */
struct replica_regions mirror_regions_at_risk(const struct mirror *m);

/* ---- mirror_unsettled.c. Only mirror_settle_wait suspends ---- */

/* Members may differ there: make them equal to `from` (NULL: to any). */
void mirror_settle_mark(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes, const struct copy *from);
/* The same for the region that is being compared. True: it is marked so already. */
bool mirror_unsettled_prefer(struct mirror *m, uint32_t region, const struct copy *from);
/* It may lack something: wherever that is, it is made equal to one that does not, if there is any. */
void mirror_settle_lacking(struct mirror *m, const struct copy *c);
/* Of the engine before: where its writes may have reached some and not others (V6). */
void mirror_unsettled_adopt(struct mirror *m);
/* What was found equal so far may not be. */
void mirror_comparisons_void(struct mirror *m);
/* Of the present regions only those in `exempt` stay, and `narrowed` are added. */
void mirror_unsettled_narrow(struct mirror *m, const struct replica_regions *exempt,
			     const struct replica_regions *narrowed);
/* The region to compare next. There must be one. It is removed if it was not marked again meanwhile. */
uint32_t mirror_unsettled_take(struct mirror *m);
/* The same for several regions that follow one another. */
void mirror_unsettled_take_run(struct mirror *m, uint32_t first, uint32_t count);
void mirror_unsettled_remove(struct mirror *m, uint32_t region);
/* After a revert, when all heads are empty. */
void mirror_unsettled_clear(struct mirror *m);
/* Around a request's wait for more than a window of the resync. */
void mirror_resync_await_begin(struct mirror *m);
void mirror_resync_await_end(struct mirror *m);
/* Suspends while any of it is not settled. */
void mirror_settle_wait(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes);

/* ---- mirror_settle.c ---- */

void mirror_settle_fiber(void *arg);
/* The members, as bits, that have what was acknowledged there, or as much as any. 0: the one that has does not answer. Does not suspend. */
uint32_t mirror_settle_sources(struct mirror *m, uint64_t offset_bytes);
/* Every member that the resync asks before it gives a block up. Does not suspend. */
uint32_t mirror_settle_all_sources(struct mirror *m, uint64_t offset_bytes);
/* Whom the resync asks for a block that the members `tried` cannot read. 0: nobody, or that one does not answer. Does not suspend. */
uint32_t mirror_settle_next_sources(struct mirror *m, uint64_t offset_bytes, uint32_t tried);
/* Makes whole blocks equal on all replicas, durably, unless m->lacks_seen changes meanwhile. The caller has locked them for a change. */
void mirror_settle_blocks(struct mirror *m, uint64_t begin_bytes, uint64_t end_bytes);
/* V24: the same, once and inside the gate, for a write that this member has refused for space. The members were equal there before it.
 * False: they may still differ. */
bool mirror_settle_undo(struct copy *refuser, uint64_t offset_bytes, uint64_t len_bytes);
/* A step of the resync that began then has ended. */
void mirror_resync_stepped(struct mirror *m, uint64_t began_ns);
/* Its progress counts from nothing again. */
void mirror_resync_restart(struct mirror *m);

/* ---- mirror_turn.c. None suspends ---- */

void mirror_turns_init(struct mirror *m);
/* False: it is queued, and the engine is kicked when its turn has come. */
bool mirror_turn_take(struct turn *t);
/* The same for the turn to rebuild, which queues only behind volumes that are equally endangered. */
bool mirror_rebuild_turn_take(struct mirror *m);
/* How urgent a rebuild of the volume is now. */
enum pacer_work mirror_rebuild_work(const struct mirror *m);
/* The work has made progress. */
void mirror_turn_renew(struct turn *t);
/* Passes the turn on, or leaves the queue. Idempotent. */
void mirror_turn_end(struct turn *t);

/* ---- mirror_join.c. False: the replica has failed, or has not answered ---- */

bool mirror_join_begin(struct copy *c, const struct uuid *join_id);
/* Does not suspend. */
void mirror_join_chain_copied(struct copy *c);
/* Puts its join layer upon its chain. */
bool mirror_join_end(struct copy *c);
/* The same for a salvage, which cannot know if the chain is whole. OXE_BUSY: it is not. */
int mirror_join_end_if_whole(struct copy *c);
/* In a hold, for any replica. */
bool mirror_join_is_sound(struct copy *c);
bool mirror_copy_has_layer(struct copy *c, const struct uuid *id, bool *has);

/* ---- mirror_fill.c ---- */

/* Start filling the joining copies that answer and are not being filled. Does not suspend. */
void mirror_fill_start(struct mirror *m);

/* ---- mirror_bookmark.c. None suspends ---- */

/* It has just been opened. */
void mirror_bookmark_load(struct copy *c);
/* Its keepsake has that one now. */
void mirror_bookmark_stored(struct copy *c, const struct bookmark *bookmark);
/* Does the view name the layer of each stored bookmark? */
bool mirror_bookmarks_are_recorded(const struct mirror *m);
/* Puts the stored bookmarks into a copy of m->view. */
void mirror_bookmarks_record(const struct mirror *m, struct view *next);

/* ---- mirror_hold.c ---- */

/* Members may have sealed it while they differed. A snapshot, even a deleted one, is the same on all. */
static inline bool layer_may_differ(const struct replica_layer *layer)
{
	return pool_name_is_system(layer->name) && !layer_name_is_held(layer->name);
}
/* The bookmark of `c` is in this layer, which has another after it in its list. Must it stay for another replica's rebuild? Does not suspend. */
bool mirror_hold_is_shared(const struct copy *c, const struct replica_layer *layer);
/* A member's chain, from outside the gate; empty if it is not known. The caller frees it. */
struct replica_layer *mirror_layers_list(struct mirror *m, size_t *count);
/* Is a bookmark in this layer of a member's chain, or in the next? Does not suspend. */
bool mirror_layer_is_bookmarked(const struct mirror *m, const struct replica_layer *layers, size_t count,
				size_t index);
/* In place of a snapshot's deletion. False: it is to be deleted as usual. */
bool mirror_snapshot_hold(struct mirror *m, const struct uuid *id);
/* A replica has a held layer. Does not suspend. */
void mirror_hold_seen(struct mirror *m);
/* A replica's own part of that: a REQUEST_LAYER_DELETE with a name. */
int mirror_copy_layer_hold(struct copy *c, const struct request *q);
/* By a rebuild, outside the gate: merges the held layers that it has passed, or all if a pool is full. True: the layers may have changed. */
bool mirror_holds_give_way(struct mirror *m);
/* In an order, before a new snapshot takes this id. 0, ORDER_AGAIN, or a replica's error. */
int mirror_hold_release(struct mirror *m, const struct uuid *id);

/* ---- mirror_tell.c ---- */

void mirror_tell_fiber(void *arg);
/* Neither suspends. It has to be told everything again; it has taken that version of the record with a mark. */
void mirror_tell_opened(struct copy *c);
void mirror_tell_keepsake_written(struct copy *c, uint64_t version);

/* ---- mirror_progress.c ---- */

/* What is learnt from the view, and from a replica's keepsake. None suspends. */
void mirror_progress_follow_view(struct mirror *m, bool is_salvage);
void mirror_progress_mark_seen(struct mirror *m, uint64_t mark);
void mirror_progress_floor_seen(struct mirror *m, uint64_t floor);
void mirror_progress_hear(struct copy *c, uint64_t mark, const struct view_progress *kept);
/* If a mark is due, it does not wait for its interval. Does not suspend. */
void mirror_progress_hurry(struct mirror *m);
/* The content of the replicas, or of their keepsakes, has changed: a mark follows soon. Does not suspend. */
void mirror_progress_changed(struct mirror *m);
/* Waits until a mark follows every change so far. Outside the gate. */
void mirror_progress_wait(struct mirror *m);
/* The same before a client's flush or durable write is answered, but only within their budget. */
void mirror_progress_promise(struct mirror *m, const struct request *q);
/* mirror_progress_changed and mirror_progress_wait, for a change to the snapshots or the size. */
void mirror_progress_mark(struct mirror *m);
/* A client has changed the data, and its flush may be about to carry the mark: mirror_progress_changed, with a moment's delay. */
void mirror_progress_written(struct mirror *m);
/* Around the first time that the replicas are asked for a client's flush or durable write. If q->mark is set in between, each replica stores that
 * mark with the request's own device flush, and the request then owes a mirror_progress_promise. Neither suspends. */
void mirror_progress_carry(struct mirror *m, struct request *q);
void mirror_progress_carried(struct mirror *m, struct request *q);
/* A replica's own part of REQUEST_MARK. For a request that carries a mark, it stands for the flush. */
int mirror_progress_write(struct copy *c, const struct request *q);
/* Inside a hold: all in the view keep it (keepsake.h). False: not all of them answered. */
bool mirror_keep_view(struct mirror *m);
/* Inside a hold, before others leave the view: those of `set` that have every write say so durably. False: not all of them answered. */
bool mirror_progress_note_whole(struct mirror *m, uint32_t set);
/* The floor has risen: the store of views hears of it in the background. Does not suspend. */
void mirror_progress_record(struct mirror *m);
/* Every mark of that epoch is above this, and every mark of an earlier one below. */
static inline uint64_t mirror_epoch_mark(uint64_t epoch)
{
	return epoch << 32;
}

/* ---- mirror_rollback.c ---- */

/* It has just answered an open under that epoch. False: it is not to be used, for it is stale, or this engine is over. Suspends only in the second case. */
bool mirror_rollback_check(struct copy *c, const struct replica_state *state, uint64_t epoch);
/* After a salvage it is judged anew. Does not suspend. */
void mirror_rollback_salvaged(struct copy *c);
/* It refused the open with OXE_FENCED, and this engine is over. If the store of views knows of no newer one, the store is brought up to date. */
void mirror_rollback_fenced(struct copy *c);
/* A member has reported its state outside a session. If it knows of a later engine, this one is over. */
void mirror_rollback_witness(struct copy *c, const struct replica_state *state);
/* It is deleted, or older than the store of views knew it to be before this engine began. So it holds no write that a later replica lacks. */
bool mirror_copy_is_outdated(const struct copy *c);
/* If a replica that is ahead keeps a later view, and the members have nothing that it lacks, the store gets that view, and this engine is over. */
void mirror_rollback_follow_ahead(struct mirror *m, bool all_are_outdated);
/* A pool that the view does not name has a replica that keeps this view. If it is later than all that the view names, this engine is over. */
void mirror_rollback_unlisted(struct mirror *m, const struct uuid *pool_id, const struct view *kept);
/* The id of the layer that is sealed when members leave. It carries the mark at which they do. */
struct uuid mirror_departure_id(struct mirror *m);
/* Of the members: each has at least the floor below it, and nobody can know of a floor above it. UINT64_MAX: none is known. */
uint64_t mirror_lowest_mark(const struct mirror *m);
/* It is absent, and older than it was when it left: what the view says that it missed is not all. */
bool mirror_copy_went_back(const struct copy *c);

/* ---- mirror_witness.c: by the life fiber, but for the first ---- */

/* At that time it knew of no later engine (V14). Does not suspend. */
void mirror_witness_heard(struct copy *c, uint64_t asked_ns);
/* Does the store of views answer, and name no later engine? */
bool mirror_store_confirms(struct mirror *m);
/* Just before a swap in which these replicas, by bit, leave the view. False: it must not be made now. */
bool mirror_witnesses_allow(struct mirror *m, uint32_t leaving);
/* If all members are outdated, looks for a later replica. Returns when to call it again at the latest. */
uint64_t mirror_witnesses_review(struct mirror *m);

/* ---- mirror_janitor.c ---- */

void mirror_janitor_fiber(void *arg);
/* Merges an internal layer. False: a copy reads it, or it is needed after all. */
bool mirror_layer_drop(struct mirror *m, const struct uuid *id);
/* Does the view name this internal layer? Does not suspend. */
bool mirror_layer_is_needed(const struct mirror *m, const struct uuid *id);
static inline bool mirror_holds_layers(const struct view_replica *e)
{
	return e->role == VIEW_ABSENT && (!uuid_is_nil(&e->seal_id) || e->bookmark.series);
}
/* Stops keeping layers for these offline replicas. */
void mirror_step_let_go(struct mirror *m, uint32_t copies);
/* It is absent from now on, as far as this engine knows. */
void mirror_absence_begin(struct copy *c);
/* Asks for mirror_step_let_go. */
void mirror_layers_give_up(struct copy *c);
/* A layer may have become unneeded without a change of the view. */
void mirror_janitor_look_again(struct mirror *m);

#endif
