/*
 * manager_plan.h: what the manager does next for one volume: a pure function of what was asked and what is. No I/O, no clock, no memory of its own.
 *
 * Level-triggered, like mirror_plan.h: it is asked again after whatever happened, and answers from the facts alone. One thing at a time: while a copy
 * is on its way nothing else is begun.
 *
 *     facts, in this order                                              -> to do
 *     it is being created or deleted                                    -> REST
 *     its home gives no sign of life, and no living node has a member     -> WAIT   HOME_ALONE: for that home, or its pools
 *                                     not yet for fail_over_ns            -> WAIT   HOME_SILENT
 *                                     for longer, or a probe is unanswered -> HOME   a living node with a member; epochs fence the old one (V3, V5)
 *     its primary's daemon is dead, and another node has a member         -> HOME   HOME_DEAD
 *     its primary keeps restarting, and another node has a member         -> HOME   HOME_RESTARTING
 *     its home is to be left alone, and another node has a member         -> HOME   HOME_DRAINED
 *     its copies are placed by hand                                     -> REST   BY_HAND, if one of them is to leave its pool
 *     a copy is on its way                                              -> WAIT   FILLING
 *     a copy is wanted on the home, none is, and a pool there may take it -> ADD    LOCAL
 *     there are more than wanted, and without the one that is least       -> DROP   SURPLUS
 *     useful as many members as wanted answer
 *     fewer copies than wanted will stay where they are                 -> ADD    MISSING, or MOVED: in place of one that will not
 *     else                                                              -> REST   NOT_LOCAL, if that is wanted strictly
 *
 * How long a silent home is waited for doubles with each home that was lost lately: nodes that are only so busy that they give no sign of life
 * must not be made busier by volumes that are handed to and fro. A primary whose probe times out is only given 3 s more, from the fourth
 * on, which keeps the fail-over within the Progress bound.
 * One that refuses connections is not busy but dead, and is never waited for once its heartbeat has ended. The first three do not wait for that
 * either (peer/reach.h). A volume that has left three crash loops lately may be their cause,
 * so each further primary gets twice as many starts.
 *
 * A copy will stay unless its pool is evacuated or damaged, its node drained, it lacks a tag, it is too near one that stays, or it has been
 * absent for replace_ns or its node was declared lost. Until then an absent one is waited for, which costs least; on a node in maintenance, without a limit.
 * The one that is given up is never needed: as many as wanted are
 * members without it, or it is long gone and the view is full. When filling is all that is left to be done, and enough is being filled in the cluster, it waits: QUEUED;
 * and when no member is there to fill it from: NO_SOURCE.
 */
#ifndef OXBOW_CONTROL_MANAGER_MANAGER_PLAN_H
#define OXBOW_CONTROL_MANAGER_MANAGER_PLAN_H

#include "control/peer/primary_fitness.h"

#define MANAGER_COPIES_MAX (2 * VIEW_REPLICAS_MAX)

enum managed_role { COPY_NOT_YET, COPY_JOINING, COPY_MEMBER, COPY_ABSENT }; /* not yet: it is in no view */

/* One that is placed, or in the view. */
struct managed_copy {
	struct uuid pool_id, node_id;
	enum managed_role role;
	bool is_kept_offline; /* a member on a dead node, which a minimum of in-sync replicas keeps in the set */
	uint64_t since_ns;    /* as in struct fact_view */
	bool is_placed;
	bool lives;	     /* its pool is open on a node that lives */
	bool must_go;	     /* from where it is */
	bool shares_domain;  /* with another placed replica, whether or not either will stay */
	uint32_t obstacles;  /* of its node, to being the primary (primary_fitness.h) */
	bool is_lost;	     /* its node was declared lost, or it was never made and its pool has left */
	bool in_maintenance; /* its node is */
	uint32_t zone_mates; /* other replicas that stay in its zone */
	uint32_t homes;	     /* that its node has */
	uint64_t room_bytes; /* where it is */
};

/* Of a node without a heartbeat (manager_probe.h). */
enum probe_result { PROBE_NONE, PROBE_PENDING, PROBE_ANSWERED, PROBE_UNANSWERED, PROBE_REFUSED };

struct manager_facts {
	uint64_t now_ns, fail_over_ns, replace_ns;
	enum fact_state state;
	struct uuid home_id;
	bool home_lives, home_must_go;
	bool home_may_stay;  /* although it must go: its daemon only restarts */
	bool home_has_hosts; /* outside the cluster, and each of them has a path to it */
	bool home_is_dead;   /* although its heartbeat lasts */
	/* The former primary, if it could use no replica and handed over; and until when a drain does not send the volume back there. */
	struct uuid cut_off_id;
	uint64_t cut_off_until_ns;
	uint64_t home_silent_ns; /* since then, if it does not live */
	enum probe_result home_probe;
	uint64_t
		probes_count_from_ns; /* before, other nodes may be starting, or moving to etcd, with this one */
	uint32_t homes_lost;	      /* in a row, and not long ago */
	uint32_t home_starts,
		starts_max;   /* of a primary that keeps restarting, else 0; and at how many it is replaced */
	uint32_t crash_loops; /* that it was moved out of lately */
	uint32_t wanted;      /* 0: by hand */
	enum wish_locality locality;
	bool home_may_take; /* a pool there could take a copy; asked only if one is wanted there */
	bool may_fill;	    /* not enough is being filled in the cluster */
	uint32_t copy_count;
	struct managed_copy copies[MANAGER_COPIES_MAX];
};

enum manager_todo { MANAGER_REST, MANAGER_WAIT, MANAGER_HOME, MANAGER_ADD, MANAGER_DROP };

enum manager_cause {
	CAUSE_NONE,
	CAUSE_HOME_ALONE,
	CAUSE_HOME_SILENT,
	CAUSE_HOME_DEAD,
	CAUSE_HOME_RESTARTING,
	CAUSE_HOME_DRAINED,
	CAUSE_HOST_LACKS_PATH,
	CAUSE_BY_HAND,
	CAUSE_FILLING,
	CAUSE_QUEUED,
	CAUSE_NO_SOURCE,
	CAUSE_MISSING,
	CAUSE_MOVED,
	CAUSE_LOCAL,
	CAUSE_SURPLUS,
	CAUSE_NOT_LOCAL
};

struct manager_step {
	enum manager_todo todo;
	enum manager_cause cause;
	uint32_t copy; /* HOME: on whose node; DROP: which; MOVED: in whose place; BY_HAND, FILLING: which */
	uint64_t
		until_ns; /* ask again then at the latest; UINT64_MAX: when something of its own happens, or to a node or pool */
	uint64_t fail_over_at_ns; /* of HOME_SILENT: unless the probe's result changes */
	bool wants_room;	  /* ask again, too, when there is more room in a pool */
};

struct manager_step manager_plan(const struct manager_facts *f);
/* An in-sync replica in an open pool of that node, if it is not the primary; else NULL. */
const struct managed_copy *manager_member_on(const struct manager_facts *f, const struct uuid *node_id);
/* Will it stay where it is? */
bool manager_copy_stays(const struct manager_facts *f, const struct managed_copy *c);
/* Is one wanted on the home, and this is there to stay? And: is one wanted, and none is? */
bool manager_copy_is_local(const struct manager_facts *f, const struct managed_copy *c);
bool manager_lacks_local(const struct manager_facts *f);

#endif
