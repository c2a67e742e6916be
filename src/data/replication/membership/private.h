/* private.h: what the files of membership/ share. */
#ifndef OXBOW_DATA_REPLICATION_MEMBERSHIP_PRIVATE_H
#define OXBOW_DATA_REPLICATION_MEMBERSHIP_PRIVATE_H

#include "data/replication/membership/membership.h"

/* A join and a departure leave two layers, and none is merged until every rebuild has ended. The last few are for when writes
 * wait. */
#define JOINS_MEANWHILE_USUAL 24u
#define JOINS_MEANWHILE_MAX   40u
static_assert(2 * JOINS_MEANWHILE_MAX < REPLICA_LAYERS_MAX - MIRROR_SNAPSHOTS_MAX,
	      "the layers fit in a chain");

struct membership {
	/* The last swap. */
	struct view sent;
	uint64_t sent_revision;				 /* in place of which it was sent */
	uint64_t salvage_epoch;				 /* its epoch, if it is a salvage */
	enum mirror_removal removals[VIEW_REPLICAS_MAX]; /* why replicas leave in it */

	/* What the fiber of the majority rule has stored, for the loop. NULL: nothing yet. */
	struct view *recorded;
	uint64_t recorded_revision;
	uint32_t recorded_dropped;
	uint32_t timeouts; /* of calls to the metastore, since the last change that it made in time */

	uint32_t joins_meanwhile; /* that began during another rebuild, since there was none */
	bool was_lacking;	  /* the minimum, as last logged */
	uint64_t returned_ns;	  /* since when a reserved replica answers; 0: none does */

	uint32_t reverts_asked;	       /* calls of mirror_revert that have not returned */
	struct uuid revert_refused_id; /* the new head of a revert that no replica would make, */
	int revert_err;		       /* and why */
};

/* ---- replica.c ---- */

/* Starts its fiber. */
struct mirror_replica *replica_start(struct mirror *m, const struct uuid *pool_id);

/* ---- install.c ---- */

/* What the metastore has now, for certain. Suspends only if the engine is over. */
void view_install(struct mirror *m, const struct view *view, uint64_t revision);
void view_restored_log(const struct mirror *m, uint64_t stored_epoch);

/* ---- majority.c ---- */

/* Is a metastore that does not answer left to the background, and not waited for? */
bool majority_applies(const struct mirror *m);
/* As view_store's get, or with `is_swap` its swap in place of the set's revision. If that fails, or keeps a client waiting, the
 * result is OXE_NOTREADY, and the set is recorded again in the background. That undoes a swap that was made after all. Suspends. */
OX_CHECKED int majority_call(struct mirror *m, bool is_swap, struct view *view, uint64_t *revision);
/* In place of step_ask. Suspends. */
void majority_ask(struct mirror *m);
/* In a hold: goes on with `next`, in which these replicas are offline, and frees it. */
void majority_drop(struct mirror *m, struct view *next, uint32_t leaving);

/* ---- swap.c. All but the first suspend ---- */

/* A copy of the view to edit. swap_end stores and frees it. An error: it is not the set, or nobody knows. */
struct view *swap_begin(struct mirror *m, bool has_new_epoch);
int swap_end(struct mirror *m, struct view *next, const char *event, const char *what);
/* Does the metastore answer, and name no later engine? */
bool metastore_confirms(struct mirror *m);
/* V14: just before a swap in which these replicas leave. False: it must not be made now. */
bool witnesses_allow(struct mirror *m, uint32_t leaving);

/* ---- orders.c ---- */

/* Suspends until the loop has carried it out, or the engine is over. */
OX_CHECKED int order_submit(struct mirror *m, struct order *o);

/* NULL: nobody asks for one. */
static inline struct order *salvage_order(const struct mirror *m)
{
	struct order *o;
	list_for_each (o, &m->gate->orders, link)
		if (o->kind == ORDER_SALVAGE)
			return o;
	return NULL;
}

#endif
