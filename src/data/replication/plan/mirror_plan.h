/*
 * mirror_plan.h: what an engine does next: a pure function of what it knows (V1-V5, V9, V12). No I/O, no clock, no memory of its own.
 *
 * Level-triggered: it is asked again after whatever happened, and answers from the facts alone. So nothing is ever in the middle of
 * something that could be forgotten: after a failure, a change of mind elsewhere or a crash the next answer is the next right step.
 *
 *     facts, in this order                                                  -> to do
 *     somebody newer was seen, or has the view                              -> STOP       for ever: this engine is over
 *     the view was never read, or nobody knows what the last swap did       -> ASK
 *     the view is another engine's                                          -> CLAIM      V3: a higher epoch, ours
 *     a person said salvage, and nobody who may have more is just silent    -> SALVAGE    V9: that copy alone; or why not
 *     no member answers                                                     -> WAIT       V9, V12: for whom, the status says
 *     the members that were not heard yet are a majority, under that rule   -> WAIT       V22: they may have gone on by themselves
 *     those that answer may lack something, and there are others            -> WAIT       V3, V9: one of them may have it
 *     the store of views went back in time, and a member does not answer    -> WAIT       V14: it may know a later view
 *     it has never served, and an absent copy is about to answer            -> WAIT       V25: it may have been salvaged
 *     without the silent members there would be fewer than the minimum,
 *     and no other replica can be rebuilt                                   -> WAIT       V23
 *     nobody uses the volume, the silent members' nodes were shut down,
 *     and at most half of the replicas would be left in sync                -> WAIT       dormant: the whole cluster may be shutting down
 *     a copy in the view has failed, is stale, or its verdict's time is
 *     over (sooner if it is dead, holds a client up, and a majority can
 *     drop it or its death is confirmed),
 *     and a member is left without it that has everything                   -> PUT_OUT    V2: before anything it missed is acknowledged
 *     a replica's node is about to stop, and enough others stay in sync,
 *     or it is one of two and the volume is in use                          -> PUT_OUT    V12; it does not join while that holds
 *     a copy in the view does not answer                                    -> WAIT       what needs it stands still, until its grace ends
 *     the view names a revert                                               -> REVERT     all of them, before anything is sealed
 *     the view names seals that we have not seen done                       -> SEAL       on all of them, in order
 *     an older engine may still have a lease                                -> WAIT       V5: until it cannot
 *     we do not serve                                                       -> SERVE
 *     the seals are done, or the wait is over, and the view does not say so -> TIDY
 *     layers kept for an absent copy are to be merged                       -> TIDY       of those copies
 *     a request from before a copy was lost is not finished                 -> WAIT
 *     a joining copy has its chain                                          -> ADMIT      V8
 *     somebody asked for a snapshot, or the like                            -> ORDER
 *     an absent copy answers, and its turn to try has come                  -> JOIN       V8
 *     nothing                                                               -> WAIT
 *
 * While the view is being recorded in the background (V22), nothing else is asked of the store: a step that must be taken becomes ASK, unless it is a
 * PUT_OUT that leaves a majority, and the others are put off.
 *
 * How many seals a view can name: JOIN comes after TIDY, so it adds the first, and each PUT_OUT takes at least one copy out and adds
 * one: VIEW_REPLICAS_MAX at most.
 */
#ifndef OXBOW_DATA_ENGINE_MIRROR_PLAN_H
#define OXBOW_DATA_ENGINE_MIRROR_PLAN_H

#include "data/replication/plan/mirror_verdict.h"

/* A copy, in the order of the view. */
struct mirror_copy_facts {
	enum mirror_session session;
	struct replica_verdict verdict;
	bool failed;	     /* it answers, and can not be used: it refuses writes, or is empty */
	bool may_lack;	     /* what was acknowledged and not flushed: see replica_is_incomplete */
	bool has_chain;	     /* joining: all layers below its new head are there */
	bool is_empty;	     /* it is open, and the volume is not there */
	bool is_partial;     /* its chain was being filled: it is of no moment */
	bool hides_view;     /* it is open, and does not say which view it keeps */
	bool is_replacement; /* absent: it is open, and can join once the engine serves */
	bool may_join;	     /* absent: it is open and nothing speaks against it */
	uint64_t join_not_before_ns;
	uint64_t first_answer_ns; /* absent: until then its first answer is waited for; 0: it is not */
	bool must_let_go;	  /* absent, and the layers kept for it are to be merged */
};

struct mirror_facts {
	uint64_t power_wait_until_ns; /* a copy's may_lack can end then */
	uint64_t now_ns;
	uint64_t look_ns; /* between two looks of a dormant engine */
	struct uuid engine_id;
	bool was_fenced;    /* a copy, or a swap, showed somebody newer */
	bool view_is_known; /* false also while the outcome of a swap is not known */
	const struct view *view;
	bool seals_done;  /* all of view->seals, on everybody who is in it now */
	bool defers_seal; /* its only seal counts as done, and stays in the view (layers/layers.h) */
	bool serves;
	uint64_t wait_until_ns; /* of view->must_wait: 0 if no member has been opened yet */
	bool has_unfinished;	/* requests that some copies have and others may not have */
	bool is_idle;		/* no client, order, resync or scrub waits for it */
	bool has_client;	/* whose request is under way */
	bool was_used;		/* by a client, since a replica was last announced */
	bool has_order;
	bool has_placement_order; /* a replica is to be added or forgotten */
	bool is_doubted;	  /* this node's own network may be at fault */
	bool has_new_policy;	  /* which the view does not reflect yet */
	uint32_t min_in_sync;
	/* V22; sets are by bit. */
	bool is_recording;
	uint32_t voters;  /* the recorded members, if a majority of them may go on by themselves; else 0 */
	uint32_t unheard; /* members that may have done so under an earlier engine */
	uint32_t dropped; /* replicas that they are known to have left behind */
	bool has_salvage;
	uint32_t salvage; /* the copy, by bit; 0: it is none of these */
	struct mirror_copy_facts copies[VIEW_REPLICAS_MAX];
};

enum mirror_todo {
	MIRROR_STOP,
	MIRROR_ASK,
	MIRROR_CLAIM,
	MIRROR_SALVAGE,
	MIRROR_PUT_OUT,
	MIRROR_REVERT,
	MIRROR_SEAL,
	MIRROR_SERVE,
	MIRROR_TIDY,
	MIRROR_ADMIT,
	MIRROR_ORDER,
	MIRROR_JOIN,
	MIRROR_WAIT,
	MIRROR_TODOS
};
const char *mirror_todo_name(enum mirror_todo todo); /* "stop" ... */

/* Why the plan waits. Health shows it as it is. */
enum mirror_wait {
	MIRROR_RESTS,		    /* there is nothing to do, or the step is no wait */
	MIRROR_AWAITS_ANY_MEMBER,   /* V9 */
	MIRROR_AWAITS_DATA,	    /* every member answers, and its pool lacks the volume */
	MIRROR_AWAITS_MAJORITY,	    /* V22 */
	MIRROR_AWAITS_LATER_WRITES, /* V3: a member that may not have lost power */
	MIRROR_AWAITS_CONFIRMATION, /* V14: of the view, by every member */
	MIRROR_AWAITS_MINIMUM,	    /* V23: a silent member that it needs */
	MIRROR_AWAITS_GRACE,	    /* of a silent replica */
	MIRROR_AWAITS_SHUT_DOWN,    /* replicas whose nodes were */
	MIRROR_AWAITS_LEASE,	    /* V5: of an older engine */
	MIRROR_AWAITS_RECORDING,    /* V22: of the view */
	MIRROR_AWAITS_REQUESTS,	    /* that some replicas have and others may not */
	MIRROR_AWAITS_TURN,	    /* of a replica to join, or of the engine to change the view */
	MIRROR_WAITS
};
const char *mirror_wait_name(enum mirror_wait wait);

/* Why a replica leaves the view. */
enum mirror_removal {
	REMOVAL_SALVAGE, /* the only one that the plan does not decide */
	REMOVAL_PLANNED,
	REMOVAL_ERROR,
	REMOVAL_STALE,
	REMOVAL_EARLIER_PRIMARY, /* had dropped it by majority (V22) */
	REMOVAL_REFUSED,
	REMOVAL_TIMEOUT
};
const char *mirror_removal_name(enum mirror_removal removal);

struct mirror_step {
	enum mirror_todo todo;
	uint32_t copies;       /* PUT_OUT: bit i for copy i. SALVAGE, ADMIT, JOIN: one of them */
	enum mirror_wait wait; /* WAIT: why */
	uint32_t awaited;      /* WAIT: copies that keep it from going on */
	uint64_t until_ns;     /* WAIT: ask again then at the latest; UINT64_MAX: when something happens */
	bool is_dormant;       /* WAIT: only for as long as the volume is idle */
	bool ends_on_request;  /* WAIT: a client's request would let an announced replica go */
};

struct mirror_step mirror_plan(const struct mirror_facts *f);
/* Of a replica that the plan puts out. */
enum mirror_removal mirror_plan_removal(const struct mirror_facts *f, uint32_t index);

static inline uint32_t copies_size(uint32_t set)
{
	return (uint32_t)__builtin_popcount(set);
}

static inline bool copies_are_majority(uint32_t set, uint32_t voters)
{
	return 2 * copies_size(set & voters) > copies_size(voters);
}

/* Can a volume with `count` replicas let others go for a planned stop, if so many stay in sync? While they are a majority, it starts again with
 * any majority of its nodes after a shutdown of the whole cluster. */
static inline bool mirror_plan_are_enough(uint32_t staying, uint32_t count, uint32_t min_in_sync)
{
	return staying > count / 2 && staying >= min_in_sync;
}

/* V22: can these replicas leave without the store of views? */
bool mirror_plan_may_drop(const struct mirror_facts *f, uint32_t leaving);
/* V23: which of these replicas must stay in the recorded set? */
uint32_t mirror_plan_needed(const struct mirror_facts *f, uint32_t leaving);

/* V9: may the copy be gone on with alone, if a person says so? 0. OXE_NOENT: there is no such copy, or the volume is not in it. OXE_EXISTS: there
 * is no need, the members that answer have what there is. OXE_NOTREADY: it does not answer. OXE_BUSY: its chain was being filled. */
int mirror_salvage_check(const struct mirror_facts *f);

#endif
