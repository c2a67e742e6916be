/*
 * rebuild.h: how an offline replica gets back in sync (V8), and the layers that are kept for that.
 *
 *     join layer     the in-sync replicas seal their heads as this layer when the rebuild begins. The rebuilding
 *                    replica then takes all writes in a *new head*, while the layers below are copied into its old one
 *     copier         the fiber that does that. It belongs to one session, and the next goes on at the *bookmark*
 *     attach         one record puts the new head upon the copied layers. Then a swap makes the replica in sync
 *     kept layer     an internal layer that tells what an offline replica has missed
 *     held layer     a deleted snapshot that a bookmark still rests on
 *     deferred seal  beside a full pool the join layer is not sealed, but copied from the heads (layers/layers.h)
 *
 *                 its turn has come              every layer is copied
 *     QUEUED  ----------------------->  COPYING  --------------------->  COPIED
 *       |  ^--------------------------    | ^                              |
 *       |      its session has ended      v |  it joins again              |
 *       +------------------------------> ENDED <---------------------------+
 *                  it has another role, and its copier has yet to notice
 *
 * What is copied. Layers go from the lowest up, to two replicas of a volume at a time. Ranges that no replica
 * has touched, or that are holes in all, are skipped. A replica with checksums is the preferred source. While
 * a scrub has left differences, the rebuild follows the majority, and marks a block lost if there is none. A
 * clone starts on its origin's snapshot in each pool that has that. Sharing is each pool's own business, so
 * clones are compared and rebuilt by what they read.
 *
 * Layers that both sides have are compared first (compare.c). A snapshot's id can be used again, so a
 * snapshot with another time or size is replaced. If an id comes back while a rebuilding replica still has
 * the older snapshot, that rebuild begins again. A lost block is marked only on the replicas that lack it, so
 * above an internal layer the rebuild looks at what any in-sync replica has changed. If one of those leaves,
 * or the primary changes, the rebuild compares its internal layers again before it seals another on top.
 *
 * Scattered changes are copied 512 KiB at a time, and only the maps of the layer
 * itself are read (scatter.c). Above an internal layer, that needs the same attempt to have copied all of
 * that layer from the same source. Otherwise the rebuild walks the maps of all layers, to compare holes.
 *
 * Resuming. Up to twice a second a rebuild stores a bookmark, by the rules in bookmark.c. The bookmark's
 * layer and the one below it are not merged, and are held if they are deleted snapshots. Nothing is held
 * while a pool is full. A new snapshot with a held layer's id releases
 * that layer. Two steps keep a held layer's space from growing with the length of the rebuild:
 *
 *   - Catching up (rule 5 of bookmark.c). If another rebuild needs the held layer, this waits until a pool is
 *     low, and then only the furthest rebuild keeps its place.
 *   - Joining again. Once retention reaches the join layer, there is no snapshot to catch up with. If an
 *     earlier attempt under this primary ran out of space, the replica then leaves with its bookmark, and
 *     joins above the newest snapshot. It must have gained a 32nd of the volume since the last time.
 *
 * The layers that are kept or held for an offline replica are merged after a day, once clients have written
 * the volume's size, or when a pool runs low (kept.c).
 *
 * The last good copy (V20). The volume and its snapshots are verified on the in-sync replicas, and repaired
 * from another replica, before that replica
 *
 *   - is deleted for damaged metadata (offline.c), or rebuilt from one of its lower layers;
 *   - joins while blocks are lost, or deletes a snapshot before its rebuild is complete, if it may have
 *     missed a revert;
 *   - starts an interrupted rebuild again, which discards the writes that it took meanwhile. Only those are
 *     verified.
 *
 * If a replica with damaged metadata is the last complete one, it stays until the others have what it can
 * read.
 *
 * Backing off. A failed rebuild waits for up to 4 s if its replica was unreachable, and up to 3 minutes if
 * that refused. Each join adds layers that cannot be merged during another replica's rebuild. So an engine
 * allows 24 joins meanwhile, or 40 if writes wait (V23), and the next join waits for the end of that rebuild.
 *
 * A rebuild stops when its own pool is full, and already before the last 2 % (at most 64 MiB) of a pool that
 * has other volumes. It starts again as soon as a pool has more space, and otherwise backs off. After three
 * attempts in a full pool, it also waits until clients have not written for 10 s. Writes that wait for it
 * (V23) fail meanwhile. A half-built replica that does not fit keeps its space if its primary restarts.
 *
 * Invariants: a replica has a rebuild exactly while its role is rebuilding or a copier runs for it. It is read
 * only for a rescue (V20). An interrupted rebuild never leaves it less useful than before: before it loses a layer
 * that nobody has compared, the in-sync replicas get from it what they cannot read. They merge no internal layer
 * during a rebuild, but for held ones. A failed rebuild backs off, so it cannot loop.
 *
 * Recovery gives way when a pool runs out of space:
 *
 *     it holds                                     and gives that back                by
 *     kept layers, on the in-sync replicas         if their pool is low or refuses    merging them. The offline replica
 *                                                  a write                            is then compared in full
 *     the layers that a rebuild copies from        if their pool fills up or refuses  stopping the rebuild, which keeps
 *                                                  a write                            what it has copied
 *     the new head of a stopped rebuild            always                             discarding it
 *     a new replica that did not fit               always                             deleting it
 */
#ifndef OXBOW_DATA_REPLICATION_REBUILD_H
#define OXBOW_DATA_REPLICATION_REBUILD_H

#include "data/replication/repair/repair.h"

enum rebuild_stage { REBUILD_QUEUED, REBUILD_COPYING, REBUILD_COPIED, REBUILD_ENDED };

struct rebuild {
	enum rebuild_stage stage;
	bool has_copier;
	bool is_attached;   /* or may be */
	bool awaits_resync; /* it has left a block to a resync, which writes only to this attempt's new head */
	struct uuid stray_id; /* the layer that its copier is deleting; nil: none */

	bool defers_seal;
	bool needs_seal;	 /* it met a block that it cannot simply copy from the head */
	bool has_sealed_head;	 /* its join layer is made from the others' heads */
	bool has_internal_layer; /* its source has one, which would be merged but for the rebuild */

	/* When it began. */
	bool source_was_full;
	uint64_t generation, written_bytes;
};

/* What outlasts an attempt. */
struct rebuild_history {
	uint32_t failures; /* in a row */
	uint64_t not_before_ns;
	int refused_err; /* what it said when it last failed, and since when it is like that; 0: it was in sync since */
	uint64_t refused_since_wall_ns;

	bool is_new;	 /* this engine created it, and it has never been in sync */
	bool is_empty;	 /* and nothing was copied to it, nor does it share a clone's origin */
	bool is_damaged; /* its own metadata is, so it is deleted and created again */
	bool is_needed;	 /* damaged, and kept: the others cannot read all there is */
	bool is_rescued; /* since its role last changed, the others were given what only it can read */
	struct uuid
		suspect_id; /* this layer differs from the others', and is copied again with all above. Nil: none */

	bool gave_way;		 /* the last attempt was stopped for the sake of another replica's pool */
	bool holds_space;	 /* that an attempt took before it failed for lack of space */
	bool lacked_space;	 /* any attempt since it was last in sync */
	uint64_t free_bytes;	 /* of all pools that the last attempt involved, when that began */
	bool rejoins;		 /* it leaves only to get a newer join layer, */
	uint64_t rejoined_bytes; /* and last did so at this offset */

	uint64_t offline_since_ns, offline_since_bytes; /* the second of changes->written_bytes */
	bool must_let_go;				/* no more layers are to be kept for it */
	struct uuid left_join_id; /* of its last rebuild that this engine saw interrupted */

	/* For progress reports: by the last or present attempt, by earlier ones, and an estimate of the rest. */
	uint64_t copied_bytes, compared_bytes, resumed_bytes, left_bytes;
};

struct rebuilds {
	struct uuid holding_id;	   /* the snapshot that is being made a held layer; nil: none */
	uint64_t merging_until_ns; /* the layers that were deleted may take space until then */
};

void rebuilds_init(struct mirror *m);
void rebuilds_free(struct mirror *m);
/* Merges the internal layers that nobody needs any more. */
void rebuilds_merge_fiber(void *arg);

/* ---- starting and ending ---- */

/* Starts copiers for the rebuilds that are queued, if the engine has its turn. Gives the turn up if there are none. */
void rebuilds_start(struct mirror *m);
void rebuilds_turn_end(struct mirror *m);
/* How urgent a rebuild of the volume is now. */
enum pacer_work rebuild_work(const struct mirror *m);
/* Does it wait for work of its own fiber before it can join? And the time before which it must not. */
bool rebuild_has_chores(const struct mirror_replica *r);
uint64_t rebuild_not_before_ns(const struct mirror_replica *r);
/* The rebuilding replica whose join layer the others have not sealed. NULL: there is none. */
struct mirror_replica *rebuild_deferring(const struct mirror *m);
/* They are about to seal it after all. False: that replica has made its own version of the layer, and has failed. */
bool rebuild_deferral_end(struct mirror_replica *r);
/* Has an in-sync replica copied again from this layer on. False: it is the last, and stays. */
bool rebuild_from_layer(struct mirror_replica *r, const struct uuid *layer_id, const char *why);

/* In a hold. All suspend. False: the replica has failed, or has not answered. */
bool rebuild_head_begin(struct mirror_replica *r);
bool rebuild_head_check(struct mirror_replica *r);
bool rebuild_attach(struct mirror_replica *r);
/* The same for a salvage, which cannot know if all layers are there. OXE_BUSY: they are not. */
OX_CHECKED int rebuild_attach_if_whole(struct mirror_replica *r);
bool replica_has_layer(struct mirror_replica *r, const struct uuid *id, bool *has);

/* Creates it in a pool that lacks the volume. By the replica's own fiber, like the next, and both suspend. */
OX_CHECKED int rebuild_replica_create(struct mirror_replica *r);
/* Does one chore that is due, and returns false if there is none. The in-sync replicas' maps are read by `extents_ask`,
 * because in the head that may take a resync. */
typedef int extents_fn(struct mirror *m, const struct replica_call *call);
bool rebuild_chore(struct mirror_replica *r, extents_fn *extents_ask);

/* ---- events ---- */

void rebuild_replica_init(struct mirror_replica *r);
void rebuild_replica_removed(struct mirror_replica *r);
/* Its entry in a copy of the view becomes offline. True: nothing may be believed of its head. */
bool rebuild_entry_leave(struct mirror_replica *r, struct view_replica *entry);
/* `is_planned`: it has left for a planned stop. `was_full`: a write has failed lately in an in-sync replica's pool. */
void rebuild_role_changed(struct mirror_replica *r, enum view_role before, bool is_planned, bool was_full);
/* It has left, and is not to join before that time. */
void rebuild_delay(struct mirror_replica *r, uint64_t until_ns);
void rebuilds_set_changed(struct mirror *m);
void rebuild_status(const struct mirror_replica *r, struct mirror_copy_status *out);

/* ---- layers ---- */

/* A request that deletes a layer. Set q.send to deletion_send, and layer_id. */
struct deletion {
	struct request q;
	const struct uuid *layer_id;
	/* A rebuilding replica keeps the layer for now. Its copier may have seen the others before they deleted it, so
	 * the request has to be made once more. */
	bool is_left_to_rebuild;
};

/* These suspend. */
int deletion_send(struct mirror_replica *r, struct request *q);
/* In a hold, once. A copier lists the layers again afterwards. */
void layer_rename_ask(struct mirror *m, struct request *q, uint32_t set);
/* As replica_layers, but at first with room for only `few`. *layers is reallocated. */
OX_CHECKED int layers_list(struct mirror_replica *r, size_t few, struct replica_layer **layers, size_t *count,
			   size_t *filled_count);
/* In place of a snapshot's deletion, from outside the gate. False: it is to be deleted as usual. */
bool layer_hold(struct mirror *m, const struct uuid *id);
/* In a hold, before a new snapshot takes this id. 0, ORDER_AGAIN, or a replica's error. */
OX_CHECKED int layer_hold_release(struct mirror *m, const struct uuid *id);

/* Does the set name this internal layer? */
bool layer_is_needed(const struct mirror *m, const struct uuid *id);

static inline bool entry_keeps_layers(const struct view_replica *e)
{
	return e->role == VIEW_ABSENT && (!uuid_is_nil(&e->seal_id) || e->bookmark.series);
}

/* ---- space ---- */

/* Has recovery give back what it holds. False: there is nothing that it could give now. */
bool rebuilds_give_way(struct mirror *m, bool may_stop_rebuilds);
/* Is a look for unneeded layers still to come? */
bool rebuilds_will_merge(const struct mirror *m);
/* Do all these replicas say that no merge will give them space? Suspends. */
bool replicas_stay_full(struct mirror *m, uint32_t set);
/* V23: has every replica that could be rebuilt run out of space? */
bool rebuilds_lack_space(const struct mirror *m);

#endif
