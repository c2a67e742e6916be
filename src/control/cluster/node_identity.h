/*
 * node_identity.h: what keeps cloned machines and restored data directories from passing for the node they were copied from.
 *
 *     node_identity.c        one daemon at a time is a node; any other takes a new node id
 *     node_identity_list.c   pools that an older pools.json does not list
 *
 * Included by cluster.h. Everything runs on the node's reactor and suspends unless it says otherwise.
 */
#ifndef OXBOW_CONTROL_NODE_NODE_IDENTITY_H
#define OXBOW_CONTROL_NODE_NODE_IDENTITY_H

#include "control/record/facts.h"
#include "control/cluster/identity_record.h"

struct node_identity {
	struct uuid instance_id, displaced_id; /* as in struct identity_record */
	uint64_t revision; /* of the identity record as it was last seen; 0: there is none */
	uint64_t written_list_generation;
	uint64_t heartbeat_lease; /* under which this daemon last put alive/NODE */

	bool owns_record;   /* the identity record names this instance */
	bool is_counted;    /* `registrations` includes this start */
	bool is_challenged; /* there may be challenges to answer */
	bool must_yield;    /* another daemon is the node now */
};

/* ---- node_identity.c ------------------------------------------------------------------------------------------------- */

/* Decides whether this daemon is the node that its data directory names, and changes n->id if it is not. Called with the
 * metastore's records before anything acts on them. Waits only while another daemon may be alive under the same id. */
OX_CHECKED int identity_admit(struct node *n, struct meta *m, const struct facts *facts);
/* The registrar's first step: writes the identity record and answers challenges. Nothing else may be registered after an error. */
OX_CHECKED int identity_register(struct node *n);
/* True: the key is an identity record or a challenge, and concerns nothing else. Does not suspend. */
bool identity_hear(struct node *n, const struct meta_entry *entry);
/* May this daemon write the node's records? Does not suspend. */
bool identity_is_held(const struct node *n);
/* Deletes the identity record of a node that is removed. */
OX_CHECKED int identity_forget(struct node *n, const struct uuid *node_id, struct node_why *why);

/* ---- node_identity_list.c -------------------------------------------------------------------------------------------- */

/* Adds the pools that `record` and `facts` give this node and pools.json is too old to list. */
void pool_list_catch_up(struct node *n, const struct identity_record *record, const struct facts *facts);
/* If the data directory was copied or restored: says so, and looks in the background for pools that nothing lists. */
void data_dir_review_start(struct node *n);

/* ---- node_alive.c -------------------------------------------------------------------------------------- */

/* Is the lease of this daemon's heartbeat certain to be alive? Does not suspend. */
bool node_has_lease(const struct node *n);
void node_alive_start(struct node *n);
/* The metastore still has the heartbeat that a daemon of another release has left here. The registrar is woken when that is replaced. */
bool node_heartbeat_is_of_another_release(const struct node *n);

#endif
