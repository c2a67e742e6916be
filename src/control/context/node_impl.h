/*
 * node_impl.h: what the files of this room share:
 *
 *     node.c         lifecycle, readiness        node_find.c    what a reference means             node_meta.c     the metastore
 *     node_state.c   the list of pools           node_volume.c, node_snapshot.c, node_job.c        node_nodes.c    the nodes that share it
 *     node_pool.c    pool actions                               what is asked of what is in pools  node_mirror.c   keepers of mirrored volumes
 *     node_keeper.c  keepers of pools            node_mirrored.c, mirrored_*.c, node_salvage.c     node_reap.c     copies that are none any more
 *                                                               what is asked of mirrored volumes  node_orphan.c   copies that nothing names
 *     node_watch.c   what is only looked at      node_limits.c  how much a volume may do
 *     node_attached.c  volumes whose clients are about to come back
 *     node_clients.c   who has what open now
 *     node_attachments.c  what hosts are to have as disks
 *     node_alive.c   that it lives, and who leads node_paths.c   volumes of other nodes, for the NVMe target
 *
 * A pool may be closed by its keeper while a call into it is suspended. So every call enters and leaves: `users` counts those
 * inside, and whoever closes first changes the state, so that nobody enters any more, and then waits for users to be 0.
 */
#ifndef OXBOW_CONTROL_NODE_NODE_IMPL_H
#define OXBOW_CONTROL_NODE_NODE_IMPL_H

#include "base/htab.h"
#include "control/record/facts.h"
#include "control/pool/keeper.h"
#include "control/node/node.h"
#include "control/cluster/node_identity.h"
#include "control/record/record.h"
#include "control/record/views.h"
#include "data/replica/way.h"

struct node_pool {
	struct list link;
	struct node *node;
	struct uuid id;
	char name[POOL_NAME_MAX + 1], path[NODE_PATH_MAX];

	struct pool_identity identity;
	struct keeper keeper;
	bool leaving; /* being exported, or the node stops: the keeper ends, and frees nothing */
	bool poked;
	bool closing; /* nobody may enter */
	bool keeper_running;
	bool has_limits;      /* those of its volumes were read since it was opened */
	struct waitq changed; /* for the keeper: poked, leaving; for closers: users, keeper_running */

	struct pool *pool;	   /* NULL unless open */
	struct replica_door *door; /* for copies in it; NULL unless open, and while it is being closed */
	struct rt_disk *disk;
	uint32_t users;
	uint64_t open_ns, opens, attempts;

	bool has_condition; /* why it is not open */
	struct node_condition condition;
	uint64_t
		damage_since_wall_ns; /* open, and part of its metadata is lost; 0: as far as is known it is whole */
};

static inline bool pool_is_open(const struct node_pool *p)
{
	return p->pool && !p->closing;
}

/* Of a volume's keeper: a copy to be added, or given up (mirrored_place.c). */
struct mirrored_errand {
	bool is_add;
	struct uuid pool_id;
};

/* A mirrored volume whose home is this node, or was a moment ago. */
struct mirrored {
	struct list link;
	struct hnode by_id;
	struct node *node;
	struct uuid id;
	char name[POOL_NAME_MAX + 1]; /* under which it is served */
	struct mirror *mirror;	      /* NULL: no engine runs here */
	bool was_served;	      /* by any engine since the daemon started */
	bool is_poked;
	struct fmutex lock; /* the keeper's step, or a verb that stops the engine */
	struct waitq changed;
	uint32_t users;				/* verbs that hold it */
	uint32_t clones_begun, deletions_begun; /* of its snapshots: one excludes the other */
	uint32_t failures;
	uint64_t retry_ns; /* not before */
	uint64_t
		hand_over_until_ns; /* the home before has until then to let go; 0: there is none, or it was not looked at yet */
	uint64_t waits_since_wall_ns; /* 0: it serves */
	bool has_condition;
	struct node_condition condition;
	struct engine_notes notes;
	uint64_t kept_revision; /* of the record that its copies keep; and whether they keep the notes */
	bool are_notes_kept;
	struct engine_limits limits; /* that its engine has */
	struct mirrored_errand errand;
	bool is_on_errand;
	int errand_err; /* of the last one */
	uint32_t errand_failures;
	uint64_t errand_retry_ns,
		errand_seen;	 /* not before, unless something has changed since (facts.changes) */
	struct list start_link;	 /* in line for a place to start (mirrored_start.c); */
	uint64_t start_until_ns; /* it has one until then, at most; 0: it has none */
};

#define NODE_META_WHY 256

struct node_meta {
	struct meta *client; /* NULL: away */
	struct meta_watch *watch;
	uint32_t users;
	bool must_close, leaving, is_known; /* known: the facts are those of some moment */
	struct facts facts;
	uint64_t revision, opens; /* of the facts; how often it was opened */
	uint32_t failures;	  /* in a row */
	struct waitq changed, facts_changed, register_kick;
	uint64_t register_kicks;
	char why[NODE_META_WHY];	/* what was wrong last; "" nothing */
	uint64_t lease, lease_until_ns; /* node_alive.c; 0: none */
	bool is_silent;			/* the lease ran out, and the last try for one failed */
};

/* Of node_watch.c: what is found in a walk, to be looked at after it. The ids are the caller's to free. */
struct id_list {
	struct uuid *ids;
	size_t count, room;
};
void id_push(struct id_list *l, const struct uuid *id);

/* node_attached.c */
struct node_attached {
	struct id_list before; /* volumes that had clients when the daemon was killed, not opened since */
	uint64_t until_ns;     /* they are kept for those clients until then */
	uint64_t changes;      /* how often anything was opened or closed */
	struct waitq changed;
};

/* What the host of this node is to have as disks, and has (node_attachments.c). */
struct node_attachments {
	struct list told;
	struct htab by_id;
	uint64_t revision; /* of the metastore, when what is wanted changed last; 0: not known yet */
	uint32_t asking;   /* hosts that wait for another one now */
	uint64_t heard_ns; /* when one asked last */
};

/* node_lease_table.c */
struct node_leases {
	struct list served;
	struct htab by_id;
	struct fmutex changing, saving;
	bool is_restarting;
};

struct node_hold {
	struct list link;
	char name[32];
	struct node_condition condition;
};

/* Where pools were before they moved: when disks change places, the hint of one is the place of another, and is forgotten as
 * soon as that one is found. At the bound the oldest goes. */
#define NODE_PLACES_MAX 64

struct node {
	struct node_options options;
	struct uuid id;
	char name[FACT_TEXT_MAX];
	struct node_identity identity;
	struct node_meta meta;
	struct node_attached attached;
	struct node_attachments attachments;
	struct node_leases leases;
	struct views views;
	struct ways ways;
	struct list mirrored; /* of struct mirrored */
	struct list start_line;
	uint32_t starts; /* of engines, under way */
	struct htab mirrored_by_id;
	struct waitq reap_changed;
	uint64_t reap_kicks;
	uint32_t reap_failures;	  /* in a row */
	uint64_t published_kicks; /* register_kicks, when orphans were published last */
	char *places[NODE_PLACES_MAX];
	size_t place_count;
	struct list pools;     /* of node_pool, in the order of the list file */
	struct list holds;     /* of node_hold */
	struct list questions; /* to other nodes, under way (node_elsewhere.c) */
	struct waitq question_ended;
	struct fmutex membership; /* create, import, export, and writing the list */
	struct fmutex access;	  /* changing who may connect: lists are read, changed and written whole */
	struct fmutex search;	  /* looking for a pool on all disks */
	struct waitq ready_changed;
	struct rt_group keepers;
	uint64_t background_bytes_per_s;
	bool list_is_known; /* the list file was read, or there is none: it may be written */
	struct node_address addresses[NODE_ADDRESSES_MAX];
	size_t address_count;
	struct ublk_server *ublk;     /* NULL: none */
	struct nvmf_server *nvmf;     /* NULL: none */
	const struct nbd_server *nbd; /* NULL: none */
	uint64_t number_opens;	      /* how often the metastore had been opened when it was claimed */
	uint32_t number;     /* of this node among those that share the metastore; 0: not known yet */
	bool has_no_number;  /* all are taken */
	bool paths_changed;  /* something on record of volumes, since the frontends were told */
	uint64_t paths_hash; /* of the addresses of other nodes, as they were told */
};

/* ---- why (node_why.c) ------------------------------------------------------------------------------------------------ */

/* why_set and why_hint are in record.h. */
/* As why_set: "<what>: <sentence of err>". */
int why_failed(struct node_why *why, int err, const char *format, ...) OX_PRINTF(3, 4);
/* The same of a file on the host, where no space is not the pool's. */
int why_file_failed(struct node_why *why, int err, const char *format, ...) OX_PRINTF(3, 4);

/* ---- node.c ---------------------------------------------------------------------------------------------------------- */

void node_ready_check(struct node *n);	   /* something changed: wake who waits for readiness */
void node_volumes_changed(struct node *n); /* tell the platform */
struct node_pool *node_pool_new(struct node *n, const struct uuid *id, const char *name, const char *path);
void node_pool_free(struct node_pool *p);
void condition_set(struct node_pool *p, const char *reason, const char *message, const char *hint);
void condition_clear(struct node_pool *p);
/* Look whether metadata of the open pool is lost (S9), and remember since when. It serves all the same. */
void damage_look(struct node_pool *p, const struct pool_stats *stats);
void damage_condition(const struct node_pool *p, const struct pool_stats *stats, struct node_condition *out);

/* ---- node_state.c ---------------------------------------------------------------------------------------------------- */

/* Fills n->pools (not started) and the settings. */
int node_state_load(struct node *n, struct node_why *why);
int node_state_save(struct node *n, struct node_why *why);
/* For when only checkpoint numbers have changed. The list keeps its generation, so the metastore is not written. */
int node_state_save_checkpoints(struct node *n, struct node_why *why);
void place_remember(struct node *n, const char *path);
/* The pool is somewhere else than its hint says. Not saved yet. */
void pool_path_set(struct node_pool *p, const char *path);

/* ---- node_attached.c ------------------------------------------------------------------------------------------------- */

void node_attached_start(struct node *n);
void node_attached_stop(struct node *n); /* its fiber ends by itself (n->keepers) */
/* OXE_BUSY: some host is to have it as a disk; or a client had it when the daemon was killed, and may be about to come back. Does not
 * suspend. */
OX_CHECKED int attached_check(struct node *n, const struct uuid *volume_id, const char *name,
			      struct node_why *why);

/* ---- node_attachments.c ---------------------------------------------------------------------------------------------- */

void attachments_init(struct node *n);
void attachments_free(struct node *n);
/* What is wanted may be another set from this revision on. Does not suspend. */
void attachments_hear(struct node *n, uint64_t revision);
/* OXE_BUSY: some host is to have it. Does not suspend. */
OX_CHECKED int attachment_wanted_check(const struct node *n, const struct uuid *volume_id, const char *name,
				       struct node_why *why);

/* ---- node_lease.c, node_lease_table.c -------------------------------------------------------------------------------- */

void leases_init(struct node *n);
void leases_start(struct node *n); /* before any pool is opened */
void leases_free(struct node *n);
/* The watch has brought this entry; everything was listed again. Do not suspend. */
void leases_hear(struct node *n, const struct meta_entry *e);
void leases_hear_anew(struct node *n);
/* OXE_BUSY: a host holds it and cannot be displaced. Does not suspend. */
OX_CHECKED int lease_held_check(struct node *n, const struct uuid *volume_id, const char *name,
				struct node_why *why);
/* A local volume was deleted. */
void lease_forget_local(struct node *n, const struct uuid *volume_id);

/* ---- node_keeper.c --------------------------------------------------------------------------------------------------- */

void keeper_start(struct node_pool *p);
/* Publishes an open pool: engines, background rate, state. */
void pool_opened(struct node_pool *p, struct rt_disk *disk, struct pool *pool, uint64_t open_ns);
/* Ends the keeper and closes the pool. OXE_BUSY, and nothing happened, if clients hold it. */
int pool_retire(struct node_pool *p);

/* ---- node_meta.c ----------------------------------------------------------------------------------------------------- */

void node_meta_init(struct node *n);
/* Every known pool has had its first attempt at opening. */
bool pools_are_tried(const struct node *n);
void node_meta_start(struct node *n);
void node_meta_stop(struct node *n); /* the fibers end by themselves (n->keepers) */
/* The client, held until left; NULL: there is none now. `ctx` is the node. */
struct meta *node_meta_enter(void *ctx);
void node_meta_leave(void *ctx, int err);
/* Says why there is none. OXE_NOTREADY. */
int node_meta_away(struct node *n, struct node_why *why);
/* meta_commit_settled; when it returns 0 the facts have it. `what` begins the sentence of a failure. */
OX_CHECKED int node_meta_commit(struct node *n, const struct meta_txn *txn, const char *what,
				struct node_why *why);
/* One key, which was of this revision. Frees the value; NULL deletes. */
OX_CHECKED int node_meta_put(struct node *n, const char *key, char *value, uint64_t revision,
			     const char *what, struct node_why *why);
void node_register_kick(struct node *n); /* a pool was opened, or an address stands */
void pool_unregister(struct node *n, const struct uuid *pool_id);
/* Of an open pool: some that are in it alone, or may be in the part of its list that is lost. */
bool pool_has_volumes(const struct node_pool *p);
/* The store is closed and opened again, wherever it is then. */
void node_meta_reopen(struct node *n);
/* What nodes prove to each other for copies; NULL: nothing. */
const char *node_cluster_secret(const struct node *n);
/* Are other nodes asked through TLS? Its key follows from the secret. */
bool node_cluster_tls(const struct node *n);
/* What is on record now, and not what was heard last; the latter if the metastore cannot be asked. `room` is to be cleared after use. Suspends. */
const struct facts *node_facts_now(struct node *n, struct facts *room);
/* OXE_BUSY: a mirrored volume has a copy in it (node_pool.c). */
OX_CHECKED int pool_copies_check(const struct facts *f, const struct uuid *pool_id, const char *name,
				 struct node_why *why);
/* Its record, if that names another node; and whether the node that a record names lives and has it open (node_nodes.c). */
const struct fact_pool *pool_of_another(const struct node *n, const struct facts *facts,
					const struct uuid *pool_id);
bool pool_is_served(const struct node *n, const struct fact_pool *f);
/* A client of etcd stays open while no member answers: only the lease tells. */
bool node_meta_answers(const struct node *n);
/* That node and its pools are on record no more. OXE_BUSY: a volume has its home or a copy there, or is to be attached there (node_forget.c). */
OX_CHECKED int node_records_forget(struct node *n, const struct uuid *id, struct node_why *why);

/* ---- node_alive.c ----------------------------------------------------------------------------------------------------- */

void node_alive_start(struct node *n);

/* ---- node_mirror.c ---------------------------------------------------------------------------------------------------- */

void mirrored_init(struct node *n);
/* The facts changed: keepers look, and those that are missing start. Does not suspend. */
void mirrored_look(struct node *n);
/* One record did: if that is the affair of one volume's keeper, or of none, it is done here. Else false: mirrored_look(). Does not suspend. */
bool mirrored_hear(struct node *n, const char *key);
struct mirrored *mirrored_find(const struct node *n, const struct uuid *id);
/* Its engine ends, with v->lock held. By force its clients are sent away, and come back to whoever serves then; else OXE_BUSY while
 * there are any. */
int mirrored_engine_stop(struct mirrored *v, bool by_force);
void mirrored_poke(struct mirrored *v);
/* The volume's notes are other ones: its copies are told. Does not suspend. */
void mirrored_notes_changed(struct mirrored *v);

/* ---- node_mirrored.c, mirrored_*.c: as node.h has them, of mirrored volumes ---------------------------------------------------------------- */

/* By name or uuid; NULL: there is none. Does not suspend. */
const struct fact_volume *mirrored_by_ref(const struct node *n, const char *ref);
/* Is it "VOLUME@SNAPSHOT" of one, or the uuid of a snapshot? */
bool mirrored_has_snapshot(const struct node *n, const char *ref);
OX_CHECKED int mirrored_get(struct node *n, const struct uuid *id, struct node_volume *out,
			    struct node_why *why);
OX_CHECKED int mirrored_rename(struct node *n, const struct uuid *id, const char *name, struct node_why *why);
OX_CHECKED int mirrored_grow(struct node *n, const struct uuid *id, uint64_t size_bytes,
			     struct node_why *why);
OX_CHECKED int mirrored_delete(struct node *n, const struct uuid *id, struct node_why *why);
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
OX_CHECKED int node_note_set(struct node *n, const struct uuid *volume_id, enum pool_note_kind kind,
			     const void *data, uint32_t len_bytes);

/* ---- node_nodes.c -------------------------------------------------------------------------------------------------------- */

/* By name or uuid. OXE_NOENT, OXE_INVAL: several are called so. */
OX_CHECKED int node_resolve(const struct node *n, const char *ref, struct uuid *id, struct node_why *why);

/* OXE_INVAL, and `why` says how they are written. */
OX_CHECKED int node_tags_check(const char *tags, struct node_why *why);

/* ---- node_limits.c ------------------------------------------------------------------------------------------------------- */

/* Of the volumes in a pool that was opened. Suspends. */
void pool_limits_load(struct node_pool *p);

/* ---- node_paths.c -------------------------------------------------------------------------------------------------------- */

/* This node, which is on record, has a number. */
OX_CHECKED int node_number_claim(struct node *n);
/* The watch has brought this; all was listed anew. Do not suspend. */
void paths_hear(struct node *n, const struct meta_entry *e);
void paths_hear_anew(struct node *n);
/* The facts are those of a moment again: tell the frontends if that changes anything for them. Does not suspend. */
void paths_tell(struct node *n);

/* ---- node_orphan.c ---- */

/* The pool is open, and has copies that nothing on record names. False: it has none. Does not suspend. */
bool orphans_condition(const struct node_pool *p, struct node_condition *out);

/* The volumes they are of, to be free()d; NULL: none. The pool is open. Does not suspend. */
struct uuid *orphans_collect(const struct node_pool *p, size_t *count);

/* ---- node_rebuild.c ------------------------------------------------------------------------------------------------------ */

/* What copies in pools here keep that nothing on record names is put there, for whoever makes records anew. Suspends. */
OX_CHECKED int orphans_publish(struct node *n);

/* ---- node_reap.c --------------------------------------------------------------------------------------------------------- */

void reaper_start(struct node *n);
void reaper_kick(struct node *n);

/* ---- node_volume.c: is it a name and a size that a volume can have? --------------------------------------------------------- */

OX_CHECKED int volume_spec_check(const struct volume_spec *spec, struct node_why *why);
OX_CHECKED int volume_name_check(const char *name, struct node_why *why);

/* ---- node_find.c, node_ublk.c ------------------------------------------------------------------------------------------ */

/* The id of a volume or snapshot. */
int export_id_find(struct node *n, const char *ref, struct uuid *id, struct node_why *why);
void ublk_grown(struct node *n, const struct uuid *id);

/* ---- node_pool.c ----------------------------------------------------------------------------------------------------- */

struct node_pool *pool_by_id(const struct node *n, const struct uuid *id);
struct node_pool *pool_by_ref(const struct node *n, const char *ref, int *err, struct node_why *why);
/* Enter an open pool, or say why not. */
int pool_enter(struct node_pool *p, struct node_why *why);
/* Leave it, with what the call returned: OXE_FAILED wakes the keeper. Returns err. */
int pool_leave(struct node_pool *p, int err);

#endif
