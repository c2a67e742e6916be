/*
 * set.h: the replica set as this engine knows it, and the snapshots that its in-sync replicas have.
 *
 *     in sync       has every acknowledged write, and is read (VIEW_MEMBER)
 *     rebuilding    gets every new write, and is not read (VIEW_JOINING)
 *     offline       gets nothing (VIEW_ABSENT)
 *     active        in sync or rebuilding
 *     dropped       offline by the majority rule, though the metastore still lists it as active (V22)
 *     reserved      offline for this engine and in sync for any other, because the minimum needs it (V23)
 *
 * record/view.h has the stored form. membership/ decides every change; this part only holds the result.
 *
 *                 read                   a swap is sent
 *     UNREAD  ---------->  KNOWN  ------------------------>  IN_DOUBT
 *        ^  <------------    ^  <------------------------       |
 *        |  another is stored     it was made, or refused       |
 *        +------------------------------------------------------+  another is stored
 *
 * Invariants: once the engine has claimed the set, it has one replica for each entry. The entries and their
 * roles change only while the gate is held (V2). Nothing is sealed or changed while the set is not KNOWN.
 */
#ifndef OXBOW_DATA_REPLICATION_SET_H
#define OXBOW_DATA_REPLICATION_SET_H

#include "data/replication/core.h"
#include "data/store/held_layer.h"

enum set_stage { SET_UNREAD, SET_KNOWN, SET_IN_DOUBT };

/* Under the majority rule the engine does not wait long for the metastore (V22). */
enum set_recording {
	RECORDING_NONE,
	RECORDING_CALL,	      /* the loop has a call under way, which it may give up */
	RECORDING_BACKGROUND, /* the metastore may lack the set, and a fiber stores it */
};

struct set {
	enum set_stage stage;
	struct view view;
	uint64_t revision;
	bool is_claimed;	       /* the view is this engine's (V3) */
	uint32_t all, active, in_sync; /* `all` is empty until it is claimed */
	struct mirror_replica *replicas[VIEW_REPLICAS_MAX];
	uint64_t installs;   /* of this engine's views */
	uint64_t departures; /* how often a replica ceased to be in sync */
	uint64_t salvages;

	struct mirror_policy policy;
	bool is_below_minimum, has_reserved;

	enum set_recording recording;
	uint64_t recording_since_ns;
	uint32_t dropped, dropped_in_sync; /* by this engine */
	bool is_storing_floor;		   /* any other swap would fail meanwhile */
	uint64_t metastore_wait_since_ns;  /* it has been asked in vain since then; 0: it answers */

	struct replica_layer *snapshots; /* the oldest first */
	size_t snapshot_count;
	size_t marker_count; /* of those (V16) */
	size_t point_count;  /* of those: the hidden ones (point_layer.h) */
	bool snapshots_are_known;
};

/* ---- the replicas ---- */

static inline struct mirror_replica *replica_next(const struct set *s, struct mirror_replica *const **cursor,
						  uint32_t set)
{
	const uint32_t later = (set & s->all) >> (*cursor - s->replicas);
	*cursor += later ? __builtin_ctz(later) + 1 : 0;
	return later ? (*cursor)[-1] : NULL;
}

/* `bits` is evaluated again for each replica. The body may suspend inside the gate or a hold. Elsewhere it must
 * hold `r` to do so, and replicas may be skipped. */
#define for_each_replica(r, m, bits)                                                                         \
	for (struct mirror_replica *const *r##_cursor = (m)->set->replicas, *(r);                            \
	     ((r) = replica_next((m)->set, &r##_cursor, bits));)

/* The set must not be empty. */
static inline struct mirror_replica *replica_first(const struct mirror *m, uint32_t set)
{
	return m->set->replicas[__builtin_ctz(set)];
}

static inline uint32_t replica_index(const struct mirror_replica *r)
{
	return (uint32_t)__builtin_ctz(r->bit);
}

/* A replica that was removed counts as offline, with nothing known of its data. */
static inline const struct view_replica *replica_entry(const struct mirror_replica *r)
{
	static const struct view_replica removed = {.role = VIEW_ABSENT};
	return r->bit ? &r->m->set->view.replicas[replica_index(r)] : &removed;
}

static inline bool replica_is_in_sync(const struct mirror_replica *r)
{
	return r->bit & r->m->set->in_sync;
}

static inline bool replica_is_active(const struct mirror_replica *r)
{
	return r->bit & r->m->set->active;
}

static inline uint32_t replicas_rebuilding(const struct mirror *m)
{
	return m->set->active & ~m->set->in_sync;
}

/* NULL: the set has none in that pool, or is not claimed. */
struct mirror_replica *replica_in_pool(const struct mirror *m, const struct uuid *pool_id);

/* The metastore has this set, and no swap is on its way. Only then may data go that another set would need. */
static inline bool set_is_recorded(const struct mirror *m)
{
	return m->set->stage == SET_KNOWN && m->set->recording == RECORDING_NONE;
}

static inline bool set_is_recording(const struct mirror *m)
{
	return m->set->recording == RECORDING_BACKGROUND;
}

/* ---- changes ---- */

void set_init(struct mirror *m);
void set_free(struct mirror *m);
void set_move(struct mirror *m, enum set_stage stage);
void set_recording_move(struct mirror *m, enum set_recording recording);
/* Begins, or goes on with, the wait for the metastore; or ends it. */
void set_metastore_wait(struct mirror *m, bool is_waiting);
/* What the metastore has for certain. `replicas` are in the view's order, or NULL if it is another engine's. */
void set_install(struct mirror *m, const struct view *view, uint64_t revision,
		 struct mirror_replica *const *replicas, bool is_salvage);
void set_policy_change(struct mirror *m, struct mirror_policy policy);
/* Stores a view that differs only in its floor and its bookmarks. Suspends, and any fiber may call it. */
void set_floor_store(struct mirror *m, const struct view *next);

/* ---- the notes of the majority rule (V22). membership.h has the rule ---- */

/* These replicas leave without the metastore. With 0, it has recorded all that did. */
void set_drop(struct mirror *m, uint32_t leaving);
/* An in-sync replica has answered an open. `kept` is NULL if it cannot say which view it keeps. */
void set_note_hear(const struct mirror_replica *r, const struct view *kept);
/* The in-sync replicas whose notes were not read. None, once the notes are no longer needed. */
uint32_t set_notes_unread(const struct mirror *m);
/* The metastore has all that earlier engines dropped. */
void set_notes_end(struct mirror *m);
bool set_notes_are_needed(const struct mirror *m);
/* The active replicas that an earlier engine is known to have dropped. */
uint32_t set_inherited_drops(const struct mirror *m);
/* Turns a copy of the view into what replicas keep: the recorded set, and who was dropped from it. */
void set_note_write(const struct mirror *m, struct view *view);

/* ---- snapshots ---- */

/* `count`: it is not in the list. */
static inline size_t layer_index(const struct replica_layer *layers, size_t count, const struct uuid *id)
{
	size_t i = 0;
	while (i < count && !uuid_equal(&layers[i].id, id))
		i++;
	return i;
}

/* In-sync replicas may have sealed an internal layer while they differed. A snapshot is the same on all. */
static inline bool layer_may_differ(const struct replica_layer *layer)
{
	return pool_name_is_system(layer->name) && !layer_name_is_held(layer->name);
}

/* The name of an internal layer: '~' and the first 12 digits of its id. */
void layer_name_of(const struct uuid *id, char name[POOL_NAME_MAX + 1]);
/* Valid until the fiber suspends. NULL: there is none. */
const struct replica_layer *snapshot_by_id(const struct mirror *m, const struct uuid *id);
/* Nil: there is none. */
struct uuid snapshot_latest_id(const struct mirror *m);
/* The list is empty, and about to be filled with what the replicas have. */
void snapshots_reset(struct mirror *m);
void snapshot_add(struct mirror *m, const struct uuid *id, const char *name, uint64_t size_bytes,
		  uint64_t created_wall_ns);
void snapshot_remove(struct mirror *m, const struct uuid *id);
void snapshot_name_change(struct mirror *m, const struct uuid *id, const char *name);

#endif
