/*
 * pools.h: the pools of this node: the list of them (pools.json), the fibers that keep them open, what people ask of them,
 * and the way to a replica in any pool of the cluster.
 *
 * A pool may be closed by its keeper while a call into it is suspended. So every call enters and leaves: `users` counts those
 * inside, and whoever closes first changes the state, so that nobody enters any more, and then waits for users to be 0.
 */
#ifndef OXBOW_CONTROL_POOL_POOLS_H
#define OXBOW_CONTROL_POOL_POOLS_H

#include "control/pool/keeper.h"
#include "control/pool/reap_order.h"
#include "control/record/record.h"
#include "data/replication/record/keepsake.h"
#include "data/replica/way.h"
#include "data/store/pool_cache.h"
#include "data/store/pool_checksums.h"

/* ---- pools --------------------------------------------------------------------------------------------------------- */

enum node_pool_state { NODE_POOL_RECOVERING, NODE_POOL_OPEN, NODE_POOL_WAITING, NODE_POOL_CLOSING };
const char *node_pool_state_name(enum node_pool_state state); /* "recovering" ... */

#define POOL_FILE_DELETED "PoolFileDeleted" /* the reason of a condition */

/* What a pool's disk says of itself. Zeroed memory: nothing is wrong, or nothing is known. */
struct disk_health {
	char device[48], model[64], serial[64];
	bool is_failing, is_hot, has_wear;
	uint64_t wear_percent;	      /* of its rated endurance */
	uint64_t errors;	      /* in all its life */
	uint64_t temperature_celsius; /* 0: not known */
	char hot_device[48];	      /* if the heat is that of another of the pool's disks; else "" */
};
#define DISK_WORN_PERCENT 90u

struct node_pool_info {
	struct uuid id;
	char name[POOL_NAME_MAX + 1], path[NODE_PATH_MAX];
	enum node_pool_state state;
	bool has_condition,
		has_stats; /* stats only while open. A condition may stand while it is open: damage (S9) */
	struct node_condition condition;
	struct node_condition file_deleted; /* beside any other; reason NULL: it was not */
	struct node_condition disk_warning; /* beside any other; reason NULL: there is none */
	struct node_condition disk_heat;    /* beside any other; reason NULL: it is not hot */
	struct disk_health disk;	    /* as last seen, also if the pool has closed since */
	struct pool_stats stats;
	struct pool_checksum_stats checksums;
	uint64_t open_ns;      /* how long opening took the last time; 0: never opened */
	uint64_t opens;	       /* how often it was opened since the daemon started */
	uint64_t attempts;     /* how often that was tried */
	uint32_t failures;     /* in a row; 0: it opened, and stayed open */
	bool is_block_device;  /* known while it is open */
	uint64_t slow_seek_ns; /* as in struct node_platform. Only node_pool_measure sets it */
};

struct node_pool_spec {
	struct uuid id; /* nil: chosen here */
	char name[POOL_NAME_MAX + 1], path[NODE_PATH_MAX];
	uint64_t size_bytes;	   /* of a file to be made; 0: what is there is taken as it is */
	char force[NODE_PATH_MAX]; /* the path again: overwrite what is there. Else "" */
};

/* A new pool on a disk or file. What holds anything is refused (OXE_OCCUPIED) unless forced by name. */
OX_CHECKED int node_pool_create(struct node *n, const struct node_pool_spec *spec, bool *created,
				struct node_pool_info *out, struct node_why *why);
/* Make a pool known that is already on `path`. For one that is known and not open: try there, now. */
OX_CHECKED int node_pool_import(struct node *n, const char *path, bool *created, struct node_pool_info *out,
				struct node_why *why);
/* Create, or import what is there: for the pool a daemon is given at start. Holds back readiness until done. */
OX_CHECKED int node_pool_ensure(struct node *n, const char *path, uint64_t size_bytes, const char *name,
				struct node_why *why);
/* Close it and forget it: the disk can go elsewhere. OXE_BUSY while clients hold its volumes. */
OX_CHECKED int node_pool_export(struct node *n, const char *ref, struct node_why *why);
/* Take over new space. `size_bytes` 0: as much as the disk now has; else a file is first extended to it. */
OX_CHECKED int node_pool_grow(struct node *n, const char *ref, uint64_t size_bytes,
			      struct node_pool_info *out, struct node_why *why);
OX_CHECKED int node_pool_check(struct node *n, const char *ref,
			       void (*fn)(void *ctx, const struct pool_problem *p), void *ctx,
			       struct pool_check_result *out, struct node_why *why);
/* node_pool_get, after timing some reads of its disk. */
OX_CHECKED int node_pool_measure(struct node *n, const char *ref, struct node_pool_info *out,
				 struct node_why *why);
/* Do not suspend. */
OX_CHECKED int node_pool_get(const struct node *n, const char *ref, struct node_pool_info *out,
			     struct node_why *why);
/* False unless the pool is open on this node. */
/* One copy, made since `after_ns`, serves all the volumes of a list. */
bool node_pool_stats(const struct node *n, const struct uuid *pool_id, uint64_t after_ns,
		     struct pool_stats *out);
/* Harmless if the pool is gone. Does not suspend. */
void node_pool_disk_health_set(struct node *n, const struct uuid *pool_id, const struct disk_health *health);
/* When memory is tight: has the pools' caches give some back. Does not suspend. */
void node_caches_shrink(struct node *n);
void node_pool_walk(const struct node *n, bool (*fn)(void *ctx, const struct node_pool_info *p), void *ctx);

/* A pool of any node, by name, NODE/POOL or uuid; a bare name means this node's pool if it has one. OXE_NOENT, OXE_INVAL: several are called
 * so. Suspends. */
OX_CHECKED int node_pool_resolve(struct node *n, const char *ref, struct uuid *id, struct node_why *why);
/* The same, but pools with a replica of the volume come first; with `prefers_local`, after this node's own. */
OX_CHECKED int node_replica_resolve(struct node *n, const struct uuid *volume_id, const char *ref,
				    bool prefers_local, struct uuid *id, struct node_why *why);
/* The door of an open pool, for copies of engines elsewhere; NULL: it is not open, or about to be closed. `ctx` is the node. Does not
 * suspend. */
struct replica_door *node_door_find(void *ctx, const struct uuid *pool_id);
/* For replica_server_set_reactors. */
struct rt *node_pool_reactor_find(void *ctx, const struct uuid *pool_id);

/* ---- state --------------------------------------------------------------------------------------------- */

/* Why an open pool serves no replicas. Its local volumes are served as ever. */
enum pool_hold {
	POOL_HOLD_NONE,
	POOL_HOLD_DUPLICATE, /* another node has a pool with this id */
	POOL_HOLD_OLD_METASTORE /* its replicas belong to a cluster, and this node uses a file from before it joined */
};

struct pool_identity {
	enum pool_hold hold; /* in force: the pool has no door */
	bool is_duplicate;   /* known to be a copy. In pools.json, until a person imports the pool */
	bool is_checked;     /* `is_ahead` is up to date */
	bool is_ahead;	     /* of the metastore: POOL_HOLD_OLD_METASTORE */
	bool has_failed;     /* since the daemon started */
	bool is_named;	     /* a person has just said where it is */
	char link
		[NODE_PATH_MAX]; /* that followed its disk when it was last opened by a kernel name. In pools.json */
	struct uuid boot_id;	    /* that its door was opened with */
	uint64_t generation;	    /* of its superblock, at least. In pools.json */
	uint64_t generation_due_ns; /* when a later one may be saved */
	size_t orphans_logged; /* replicas that the metastore does not know, when they were last counted */
	uint64_t contested_since_ns; /* another living node has had it open since then; 0: none has */
};

struct node_pool {
	struct list link;
	struct pool_stats stats; /* for node_pool_stats, as of stats_ns */
	uint64_t stats_ns;
	struct node *node;
	struct rt *rt; /* that it is opened on, always */
	struct uuid id;
	char name[POOL_NAME_MAX + 1], path[NODE_PATH_MAX];
	struct request_digest request; /* that made it, if that came to this node */

	struct pool_identity identity;
	struct keeper keeper;
	bool leaving; /* being exported, or the node stops: the keeper ends, and frees nothing */
	bool poked;
	bool closing; /* nobody may enter */
	bool keeper_running;
	bool is_tending_trash;
	bool has_limits;      /* those of its volumes were read since it was opened */
	struct waitq changed; /* for the keeper: poked, leaving; for closers: users, keeper_running */

	struct pool *pool;	   /* NULL unless open */
	struct replica_door *door; /* for copies in it; NULL unless open, and while it is being closed */
	uint32_t door_users;	   /* that delete a replica through it, which is no handle */
	bool is_shut_down;	   /* the daemon is about to exit: the pool gets no door again */
	bool is_write_through;	   /* its disk had no volatile cache when it was opened */
	struct rt_disk *disk;
	uint32_t users;
	uint32_t point_calls, point_stops; /* see point_calls_stop */
	struct waitq points_changed;
	uint64_t open_ns, opens, attempts;
	struct orphan_stamp {
		uint64_t opens, volume_changes, revision, fact_changes;
	} no_orphans;			/* when the last search found none */
	uint64_t orphans_counted_opens; /* `opens`, when orphans_logged was set */

	bool has_condition; /* why it is not open */
	struct node_condition condition;
	struct node_condition file_deleted; /* while it is open; reason NULL: it was not */
	struct disk_health disk_health;
	uint64_t disk_health_wall_ns; /* when its warning last changed */
	uint64_t disk_hot_wall_ns;    /* when it became hot */
	uint64_t
		damage_since_wall_ns; /* open, and part of its metadata is lost; 0: as far as is known it is whole */
};

static inline bool pool_is_open(const struct node_pool *p)
{
	return p->pool && !p->closing;
}

/* Where pools were before they moved: when disks change places, the hint of one is the place of another, and is forgotten as
 * soon as that one is found. At the bound the oldest goes. */
#define NODE_PLACES_MAX 64

struct node_pools {
	struct list list;	  /* of node_pool, in the order of the list file */
	bool list_is_known;	  /* the list file was read, or there is none: it may be written */
	struct fmutex membership; /* create, import, export, and writing the list */
	struct fmutex search;	  /* looking for a pool on all disks */
	struct fmutex notes_lock; /* changing a volume's notes: they are read, changed and written whole */
	struct cache_reserve cache_reserve;
	struct ways ways[RT_REACTORS_MAX]; /* by reactor */
	uint32_t reap_failures;		   /* in a row */
	uint64_t published_kicks;	   /* register_kicks, when orphans were published last */
	bool has_suspected_orphans;	   /* so they are to be counted again */

	/* In pools.json. */
	char *places[NODE_PLACES_MAX];
	size_t place_count;
	uint64_t background_bytes_per_s;
	uint64_t registrations;	  /* daemon starts that have registered in a shared metastore */
	uint64_t list_generation; /* saves of the file */
	struct uuid former_id;	  /* the node id that this machine was cloned with; nil: none */
	bool is_upgrade_checked; /* the start check has passed under this release, so pools may be imported */

	uint64_t loaded_list_generation;
	bool must_save_checkpoints;
	bool must_save; /* pools.json lacks a change of a struct pool_identity */
	struct fmutex review_lock;
};

/* ---- pool_table.c -------------------------------------------------------------------------------------- */

void pools_init(struct node *n);
void pools_free(struct node *n);
/* The data reactor with the fewest pools. */
struct rt *pool_reactor_choose(const struct node *n);
struct node_pool *node_pool_new(struct node *n, const struct uuid *id, const char *name, const char *path);
void node_pool_free(struct node_pool *p);
void pool_condition_set(struct node_pool *p, const char *reason, const char *message, const char *hint);
void pool_condition_clear(struct node_pool *p);
/* Look whether metadata of the open pool is lost (S9), and remember since when. It serves all the same. */
void damage_look(struct node_pool *p, const struct pool_stats *stats);
void damage_condition(const struct node_pool *p, const struct pool_stats *stats, struct node_condition *out);
/* Leaves `out` alone if the disk has reported nothing that needs attention. */
void disk_condition(const struct node_pool *p, struct node_condition *out);
void disk_heat_condition(const struct node_pool *p, struct node_condition *out);
/* Every known pool has had its first attempt at opening. */
bool pools_are_tried(const struct node *n);
/* Of an open pool: some that are in it alone, or may be in the part of its list that is lost. */
bool pool_has_volumes(const struct node_pool *p);
void pool_unregister(struct node *n, const struct uuid *pool_id);

/* ---- node_pool.c ----------------------------------------------------------------------------------------------------- */

struct node_pool *pool_by_id(const struct node *n, const struct uuid *id);
struct node_pool *pool_by_ref(const struct node *n, const char *ref, int *err, struct node_why *why);
/* Of a pool that the metastore has on a node whose own list lacks it. */
void pool_unlisted_explain(const struct uuid *pool_id, struct node_condition *out);
/* Enter an open pool, or say why not. */
int pool_enter(struct node_pool *p, struct node_why *why);
/* It is open, and its disk has completed none of its waiting requests for some seconds. */
bool pool_is_stalled(const struct node_pool *p);
/* pool_enter() for a change, which is refused if it would only wait for a stalled disk. */
int pool_enter_to_change(struct node_pool *p, struct node_why *why);
/* Leave it, with what the call returned: OXE_FAILED wakes the keeper. Returns err. */
int pool_leave(struct node_pool *p, int err);
/* OXE_BUSY: a mirrored volume has a copy in it. */
OX_CHECKED int pool_copies_check(const struct facts *f, const struct uuid *pool_id, bool is_online,
				 struct node_why *why);

/* ---- node_state.c ---------------------------------------------------------------------------------------------------- */

/* Fills the list of pools (not started) and the settings. */
int node_state_load(struct node *n, struct node_why *why);
int node_state_save(struct node *n, struct node_why *why);
/* For when only checkpoint numbers have changed. The list keeps its generation, so the metastore is not written. */
int node_state_save_checkpoints(struct node *n, struct node_why *why);
/* Before node_state_load: is there a list, and has the start check yet to pass on it? Then n->id is set. */
bool node_state_is_unchecked(struct node *n);
/* The start check has passed. Does not suspend. */
void pools_upgrade_allow(struct node *n);
/* For struct pool_options. Does not suspend. */
bool pools_may_import(const struct node *n);
/* Explains the OXE_NOTREADY of pool_open, and returns it. */
int pool_import_waits(const char *path, struct node_why *why);
/* The pool is somewhere else than its hint says. Not saved yet. */
void pool_path_set(struct node_pool *p, const char *path);
/* Does pools.json list it? Does not suspend. */
bool pool_is_remembered(const struct node_pool *p);

/* ---- node_keeper.c --------------------------------------------------------------------------------------------------- */

void keeper_start(struct node_pool *p);
/* Suspends. */
struct node_disk pool_disk_look(const struct node *n, const char *path);
/* Publishes an open pool: engines, background rate, state. */
/* Measured before each open, while the pool keeps the disk idle. Suspends. */
bool pool_disk_seeks_slowly(const struct node *n, const char *path);
void pool_opened(struct node_pool *p, struct rt_disk *disk, struct pool *pool, uint64_t open_ns);
/* Ends the keeper and closes the pool. OXE_BUSY, and nothing happened, if clients hold it. */
int pool_retire(struct node_pool *p);
/* Closes all replica handles on the pool, if it has a door. Blocks until their requests finish. */
void pool_door_shut(struct node_pool *p);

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
/* A volume's record as its replicas keep it: with its lease, and the cluster that it belongs to. To be free()d. Does not suspend. */
char *kept_record_encode(const struct node *n, const struct fact_volume *volume, const struct lease *lease,
			 const struct notes_version *notes);
/* What the replica in an open pool keeps. OXE_NOENT, OXE_CORRUPT, OXE_VERSION, and the pool's errors. */
OX_CHECKED int keepsake_read(struct pool *pool, const struct uuid *volume_id, struct keepsake *out);

/* ---- pool_limits.c ------------------------------------------------------------------------------------------------------- */

/* Of the volumes in a pool that was opened. Suspends. */
void pool_limits_load(struct node_pool *p);
/* Of one volume; the pool is entered. OXE_NOENT: it has none. */
int pool_volume_limits_load(struct node_pool *p, const struct uuid *id);

/* ---- node_orphan.c ---- */

/* The pool is open, and has copies that nothing on record names. False: it has none, or only new ones, whose records may be on their
 * way. Does not suspend. */
bool orphans_condition(struct node_pool *p, struct node_condition *out);

/* What copies in pools here keep that nothing on record names is put there, for whoever makes records anew. Suspends. */
OX_CHECKED int orphans_publish(struct node *n);
/* Until that has been done for what the open pools hold now. False: the deadline came first. */
bool orphans_published_wait(struct node *n, uint64_t deadline_ns);
/* The key under which one note of such a copy is published. */
#define FOUND_PREFIX "found/"
void found_key(char key[FACT_KEY_SIZE], const struct uuid *pool_id, const struct uuid *volume_id,
	       unsigned kind);

/* ---- node_reap.c --------------------------------------------------------------------------------------------------------- */

void reaper_start(struct node *n);

/* ---- pool_ways.c --------------------------------------------------------------------------------------- */

void pool_ways_init(struct node *n);
/* A replica to be used on that reactor, or on the control reactor. */
struct replica *pool_way_new(struct node *n, struct rt *rt, const struct uuid *pool_id,
			     const struct uuid *volume_id);

#endif
