/*
 * keeper_plan.h: what a volume's keeper does next, and when it looks again. A pure function, asked again after whatever has happened.
 *
 * The steps are listed in the order of their urgency, and the first that is due is taken. One that finds nothing to do after all passes the turn
 * to those after it. A new duty needs its rule in keeper_plan.c, and its function in keeper.c. The time of the next look follows from the rules.
 */
#ifndef OXBOW_CONTROL_VOLUME_REPLICATED_KEEPER_KEEPER_PLAN_H
#define OXBOW_CONTROL_VOLUME_REPLICATED_KEEPER_KEEPER_PLAN_H

#include "control/record/facts.h"

enum keeper_step {
	/* The volume is leaving this node, or its engine must go. */
	KEEPER_AWAIT_SET, /* the engine has to store its replica set again, which a restored metastore lacks */
	KEEPER_HAND_OVER, /* let requests end, so that the next primary has nothing to compare */
	KEEPER_STOP,
	KEEPER_END,
	KEEPER_RESTART, /* a replica knows of later decisions than the engine */
	KEEPER_SET_LIMITS,
	KEEPER_STOP_FENCED,

	KEEPER_AWAIT_RETRY, /* a step has failed */

	/* It cannot be served yet. */
	KEEPER_ERASE,
	KEEPER_CREATE,
	KEEPER_ADOPT,
	KEEPER_AWAIT_RECORD, /* which still names this node, although another has fenced it */
	KEEPER_STORE_DECISIONS,
	KEEPER_SEEK_KEY,
	KEEPER_AWAIT_PREVIOUS, /* primary, for a moment */
	KEEPER_REFUSE,	       /* the node is the primary of as many volumes as it can be */
	KEEPER_START,

	/* The record and the engine disagree. */
	KEEPER_STORE_KEY,
	KEEPER_FORGET_PREVIOUS, /* it did not let go, and is fenced */
	KEEPER_RENAME,
	KEEPER_STORE_SIZE,
	KEEPER_STORE_MARKER,
	KEEPER_KEEP_NOTES,
	KEEPER_CONFIRM_NOTES,

	/* Reviews, which find out for themselves whether there is anything to do. They need no look of their own. */
	KEEPER_REVIEW_LINKS,
	KEEPER_REVIEW_LOSS,
	KEEPER_REVIEW_USAGE,
	KEEPER_REVIEW_PLACES,
};

struct keeper_facts {
	uint64_t now_ns, retry_ns;
	enum fact_state state;
	bool is_primary;  /* by the record, and this node is not leaving the cluster */
	bool is_previous; /* it was, and has not let go */
	bool has_engine, has_later_set, has_refusal, has_later_decisions;
	bool has_previous; /* the record names a primary that has not let go */

	/* Without an engine. */
	bool is_replaced, lacks_key, is_at_limit;
	bool may_previous_let_go;   /* it is another node, which runs */
	uint64_t previous_until_ns; /* 0: it has not been waited for yet */

	/* With one. */
	bool was_fenced, has_served;
	bool has_other_limits, has_other_key, has_other_name, has_other_size, has_other_marker;
	bool are_notes_kept, are_notes_unconfirmed;
	uint64_t notes_numbered_ns;
	bool is_usage_pending; /* a pool refuses writes, or the usage could not be stored */
	uint64_t errand_retry_ns;
	bool is_settled; /* it is healthy and where it should be, and the metastore answers */

	uint64_t parts_next_ns; /* when a part wants a look; UINT64_MAX: none does */
};

struct keeper_decision {
	enum keeper_step step; /* of a wait, that is its cause */
	uint64_t
		until_ns; /* ask again then at the latest, unless the step changes the facts. UINT64_MAX: only after news */
};

/* `first`: the steps before it have passed the turn. */
struct keeper_decision keeper_plan(const struct keeper_facts *f, enum keeper_step first);

#endif
