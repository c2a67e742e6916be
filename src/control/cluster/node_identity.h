/*
 * node_identity.h: what keeps cloned machines and restored data directories from passing for the node they were copied from.
 *
 *     node_identity.c        one daemon at a time is a node; any other takes a new node id
 *     node_identity_pools.c  a pool that is a copy of another node's, or is ahead of this metastore, serves no replicas
 *     node_identity_list.c   pools that an older pools.json does not list
 *
 * Included by node_impl.h. Everything runs on the node's reactor and suspends unless it says otherwise.
 */
#ifndef OXBOW_CONTROL_NODE_NODE_IDENTITY_H
#define OXBOW_CONTROL_NODE_NODE_IDENTITY_H

#include "control/record/facts.h"
#include "control/cluster/identity_record.h"
#include "data/mirror/keepsake.h"

struct node_pool;

/* The field of an event that 'oxbow status' repeats until the daemon restarts. */
#define F_NOTICE F_STR("kind", "status-notice")

struct node_identity {
	/* In pools.json. */
	uint64_t registrations;	  /* daemon starts that have registered in a shared metastore */
	uint64_t list_generation; /* saves of the file */
	struct uuid former_id;	  /* the node id that this machine was cloned with; nil: none */

	uint64_t loaded_list_generation;
	struct uuid instance_id, displaced_id; /* as in struct identity_record */
	uint64_t revision; /* of the identity record as it was last seen; 0: there is none */
	uint64_t written_list_generation;
	uint64_t heartbeat_lease; /* under which this daemon last put alive/NODE */

	bool is_admitted;   /* this daemon may act as the node in the metastore that is open */
	bool owns_record;   /* the identity record names this instance */
	bool is_counted;    /* `registrations` includes this start */
	bool is_challenged; /* there may be challenges to answer */
	bool must_save_checkpoints;
	bool must_save;	 /* pools.json lacks a change of a struct pool_identity */
	bool must_yield; /* another daemon is the node now */
	struct fmutex review_lock;
};

/* Why an open pool serves no replicas. Its local volumes are served as ever. */
enum pool_hold {
	POOL_HOLD_NONE,
	POOL_HOLD_DUPLICATE, /* another node has a pool with this id */
	POOL_HOLD_OLD_METASTORE /* its replicas belong to a cluster, and this node uses a file from before it joined */
};

struct pool_identity {
	enum pool_hold hold;	    /* in force: the pool has no door */
	bool is_duplicate;	    /* known to be a copy. In pools.json, until a person imports the pool */
	bool is_checked;	    /* `is_ahead` is up to date */
	bool is_ahead;		    /* of the metastore: POOL_HOLD_OLD_METASTORE */
	bool has_failed;	    /* since the daemon started */
	struct uuid boot_id;	    /* that its door was opened with */
	uint64_t generation;	    /* of its superblock, at least. In pools.json */
	uint64_t generation_due_ns; /* when a later one may be saved */
	size_t orphans_logged; /* replicas that the metastore does not know, when they were last counted */
	uint64_t contested_since_ns; /* another living node has had it open since then; 0: none has */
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

/* ---- node_identity_pools.c ------------------------------------------------------------------------------------------- */

/* Puts on hold, or releases, each open pool as the metastore's records require. */
void pools_review(struct node *n);
/* Would pools_review() change anything? Does not suspend. */
bool pools_need_review(const struct node *n);
/* Before a recovered pool is published: looks whether its replicas are ahead of the metastore. */
void pool_metastore_check(struct node_pool *p, struct pool *pool);
/* Gives a pool that was just opened its door, or puts it on hold. Does not suspend. */
void pool_door_open(struct node_pool *p);
/* Of a pool that was just opened: is the disk older than it was when it was last open here? Does not suspend. */
void pool_rollback_check(struct node_pool *p);
/* A person says that this is the real pool, which no other node has open. With n->membership. */
OX_CHECKED int pool_hold_override(struct node_pool *p, struct node_why *why);
/* A volume's record as its replicas keep it: with the cluster that it belongs to. To be free()d. Does not suspend. */
char *kept_record_encode(const struct node *n, const struct fact_volume *volume);
/* What the replica in an open pool keeps. OXE_NOENT, OXE_CORRUPT, OXE_VERSION, and the pool's errors. */
OX_CHECKED int keepsake_read(struct pool *pool, const struct uuid *volume_id, struct keepsake *out);

/* ---- in node_keeper.c, node_state.c and node_alive.c ------------------------------------------------------------------ */

/* Closes all replica handles on the pool, if it has a door. Blocks until their requests finish. */
void pool_door_shut(struct node_pool *p);
/* Does pools.json list it? Does not suspend. */
bool pool_is_remembered(const struct node_pool *p);
/* Is the lease of this daemon's heartbeat certain to be alive? Does not suspend. */
bool node_has_lease(const struct node *n);

/* ---- node_identity_list.c -------------------------------------------------------------------------------------------- */

/* Adds the pools that `record` and `facts` give this node and pools.json is too old to list. */
void pool_list_catch_up(struct node *n, const struct identity_record *record, const struct facts *facts);
/* If the data directory was copied or restored: says so, and looks in the background for pools that nothing lists. */
void data_dir_review_start(struct node *n);

#endif
