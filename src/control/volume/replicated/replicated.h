/*
 * replicated.h: the commands of replicated volumes. The folder has four layers, and each calls only those before it:
 *
 *     record/    what the metastore has of a volume
 *     parts/     one concern each of a volume whose primary is this node, with its own state
 *     keeper/    the fiber that makes what runs here match the record, by a pure plan
 *     here       what people and programs ask
 *
 * A command changes the record, and the keeper follows, here or on another node. What needs the engine is asked of the primary alone: any other
 * node says who that is. And no command waits long for an engine that does not serve: it says what that waits for.
 *
 * Commands run on the control reactor, and suspend unless they say otherwise. Facts are good until the caller suspends.
 */
#ifndef OXBOW_CONTROL_VOLUME_REPLICATED_REPLICATED_H
#define OXBOW_CONTROL_VOLUME_REPLICATED_REPLICATED_H

#include "control/volume/replicated/keeper/keeper.h"
#include "control/volume/replicated/parts/admissions.h"
#include "control/volume/replicated/parts/data_key.h"
#include "control/volume/replicated/parts/decided.h"
#include "control/volume/replicated/parts/errands.h"
#include "control/volume/replicated/parts/usage.h"
#include "control/volume/replicated/parts/verify.h"

extern const struct volume_ops replicated_volume_ops;

/* ---- what only these volumes can be asked ---- */

/* A replicated volume with a replica in each of these pools, "POOL,POOL...", of this node or others; this node is its primary. `wish` nullptr: they
 * are placed by hand from then on, too. Returns when it serves; OXE_NOTREADY: it is on record, and does not serve yet. */
OX_CHECKED int node_volume_create_mirrored(struct node *n, const char *pools, const struct volume_wish *wish,
					   const struct volume_spec *spec, bool *created,
					   struct node_volume *out, struct node_why *why);
/* The same, but the record is stored only if `fence` holds too (nullptr: none). If it does not, that is OXE_EXISTS with why->is_conflict. */
OX_CHECKED int node_volume_create_fenced(struct node *n, const char *pools, const struct volume_wish *wish,
					 const struct volume_spec *spec, const struct meta_compare *fence,
					 bool *created, struct node_volume *out, struct node_why *why);
/* What a pool has under the id of a volume that is about to be created. */
enum pool_probe {
	PROBE_SILENT,
	PROBE_NOTHING,
	PROBE_LOCAL_VOLUME,
	PROBE_UNCERTAIN /* a replica that the metastore does not know */
};
/* Stores nothing. */
enum pool_probe replicated_pool_probe(struct node *n, const struct uuid *pool_id,
				      const struct uuid *volume_id);
/* Deletes a new volume if one of its replicas could not be created, and then says so in `why`. That deletes whatever its pools have under its id, so
 * each must have been probed as PROBE_NOTHING. */
void replicated_create_cancel(struct node *n, const struct uuid *id, struct node_why *why);
/* Instead: starts it without the replicas that cannot be created, which are rebuilt later. OXE_NOTREADY: it still waits. */
OX_CHECKED int replicated_create_degraded(struct node *n, const struct uuid *id, struct node_volume *out,
					  struct node_why *why);
/* One less than a volume can have, so that each can be moved. */
#define VOLUME_REPLICAS_MAX (VIEW_REPLICAS_MAX - 1)
/* OXE_INVAL: it cannot be wanted. Does not suspend. */
OX_CHECKED int node_wish_check(const struct volume_wish *wish, struct node_why *why);
/* Can a volume with this many replicas change from the minimum and quorum of `was` to those of `wish`? */
OX_CHECKED int node_quorum_check(const struct volume_wish *was, const struct volume_wish *wish,
				 uint32_t replicas, struct node_why *why);
/* wish_minimum_follow, with the replicas that the records show. A local volume has one. Does not suspend. */
void node_minimum_follow(const struct node *n, const struct uuid *volume_id, struct volume_wish *wish);
/* What an engine that takes this step waits for, unless more is known. */
enum volume_wait volume_wait_of_step(enum mirror_todo todo);
/* What is wanted of a replicated volume's replicas (wish.h). The manager follows, and looks at where they are now first. A local
 * volume that is to have replicas, or is given one, is converted under its clients. */
OX_CHECKED int node_volume_wish(struct node *n, const char *ref, struct volume_wish *out,
				struct node_why *why);
OX_CHECKED int node_volume_wish_set(struct node *n, const char *ref, const struct volume_wish *wish,
				    struct node_volume *out, struct node_why *why);
/* Adds a replica, which is rebuilt in the background; removes one. 0 if it is so. OXE_BUSY: it is the last in-sync one. */
OX_CHECKED int node_copy_add(struct node *n, const char *ref, const char *pool_ref, struct node_volume *out,
			     struct node_why *why);
OX_CHECKED int node_copy_forget(struct node *n, const char *ref, const char *pool_ref,
				struct node_volume *out, struct node_why *why);
/* node_copy_forget waits until the other replicas are verified (parts/verify.h). OXE_NOTREADY: that takes longer, and goes on; ask again.
 * OXE_BUSY: they could not be repaired. This one does not wait. */
OX_CHECKED int node_copy_forget_unverified(struct node *n, const char *ref, const char *pool_ref,
					   struct node_volume *out, struct node_why *why);
/* Records its Kubernetes claim ("": none), and takes that from the volume that had it before. */
OX_CHECKED int node_volume_claim_set(struct node *n, const char *ref, const char *claim,
				     struct node_volume *out, struct node_why *why);
/* Before an answer from the primary's memory, which may not know yet that the volume has moved. It fails, as a change would, only if a replica
 * has a newer primary, or this one has stopped. */
OX_CHECKED int node_volume_primary_check(struct node *n, const char *ref, struct node_why *why);
/* Another node is its primary from now on: an engine starts there, and the one before is fenced. `pins`: it is neither to follow its
 * clients from there nor to be spread. An earlier pin ends either way. */
OX_CHECKED int node_volume_move(struct node *n, const char *ref, const char *node_ref, bool pins,
				struct node_volume *out, struct node_why *why);
/* 0 also if it is not pinned. */
OX_CHECKED int node_volume_unpin(struct node *n, const char *ref, struct node_volume *out,
				 struct node_why *why);
struct salvage_request {
	const char *pool_ref;
	bool accept_loss;
	/* Keeps out the hosts that would reconnect by themselves, or refuses the salvage. Called before anything has changed. Suspends. */
	int (*hosts_fence)(void *ctx, const struct uuid *volume_id, const char *name);
	void *ctx;
};
/* V9: go on with the replica in that pool alone, whatever others that never return may have. Without accept_loss nothing is done: OXE_BUSY,
 * and `why` says what would be lost. Refused as mirror_salvage has it. 0: it is salvaged, and serves or is about to. */
OX_CHECKED int node_volume_salvage(struct node *n, const char *ref, const struct salvage_request *request,
				   struct node_volume *out, struct node_why *why);

/* Converts a local volume of this node, with that wish, and returns when it serves. OXE_BUSY: its snapshots are in the way; OXE_EXISTS: its
 * name is. OXE_NOTREADY: it may be on record, and then goes on by itself. */
OX_CHECKED int replicated_adopt(struct node *n, const char *ref, const struct volume_wish *wish,
				struct uuid *id, struct node_why *why);

/* ---- enter.c ---- */

/* Says what a volume of this node waits for. OXE_NOTREADY. */
int replicated_waits(struct node *n, const struct fact_volume *f, struct node_why *why);
/* Its engine runs here and serves: it may have paused for a change a moment ago. Release it again. OXE_NOTREADY, OXE_NOENT. */
OX_CHECKED int replicated_engine_enter(struct node *n, const struct uuid *id, const struct replicated **out,
				       struct node_why *why);
/* Until it serves; or until its replicas were refused, which waiting may not mend. */
OX_CHECKED int replicated_serve_wait(struct node *n, const struct uuid *id, struct node_why *why);
/* On the primary: waits until it knows the replicas' lease, and they have its own. Does nothing for a local volume. OXE_NOTREADY. */
OX_CHECKED int replicated_lease_wait(struct node *n, const struct uuid *id, struct node_why *why);
/* For a change that has to wait for the end of a resync, and cannot be cancelled then. OXE_NOTREADY: that is more than so long away. Does not suspend. */
static constexpr uint64_t REPLICATED_RESYNC_PATIENCE_S = 300;
OX_CHECKED int replicated_resync_check(struct node *n, const struct uuid *id, uint64_t patience_s,
				       const char *verb, struct node_why *why);

/* ---- show.c: none suspends ---- */

OX_CHECKED int replicated_get(struct node *n, const struct uuid *id, struct node_volume *out,
			      struct node_why *why);
void replicated_info_fill(struct node *n, const struct fact_volume *f, struct node_volume *out);
/* The same from a status that was fetched a moment ago. */
void replicated_describe(struct node *n, const struct fact_volume *f, const struct volume_status *status,
			 struct node_volume *out);
/* Why it does not serve. */
void replicated_condition(const struct replicated *v, struct node_condition *out);

/* ---- as volume.h has them ---- */

/* Is it "VOLUME@SNAPSHOT" of one, or the uuid of a snapshot? */
bool replicated_has_snapshot(const struct node *n, const char *ref);
OX_CHECKED int replicated_rename(struct node *n, const struct uuid *id, const char *name,
				 struct node_why *why);
OX_CHECKED int replicated_grow(struct node *n, const struct uuid *id, uint64_t size_bytes,
			       struct node_why *why);
/* What refuses a deletion, apart from hosts that use the volume. *has_begun: it is on record as deleted. Does not suspend. */
OX_CHECKED int replicated_delete_check(struct node *n, const struct uuid *id, bool *has_begun,
				       struct node_why *why);
OX_CHECKED int replicated_delete(struct node *n, const struct uuid *id, const struct disposal *how,
				 struct node_why *why);
/* Waits, briefly, until the pools that are online have carried out the deletion of a volume with this id. */
void replicated_reaps_wait(struct node *n, const struct uuid *id);
/* Did its last revert have this id? Does not suspend. */
bool replicated_revert_is_repeat(const struct node *n, const struct uuid *id, const struct uuid *head_id);
OX_CHECKED int replicated_revert(struct node *n, const struct uuid *volume_id, const char *snapshot,
				 const struct uuid *head_id, struct node_why *why);
/* The snapshot, and the engine of its volume entered. */
OX_CHECKED int replicated_snapshot_enter(struct node *n, const char *ref, const struct replicated **v,
					 struct replica_layer *layer, struct node_why *why);
OX_CHECKED int replicated_snapshot_create(struct node *n, const struct uuid *volume_id, const struct uuid *id,
					  const char *name, bool *created, uint64_t *pause_ns,
					  struct node_snapshot *out, struct node_why *why);
OX_CHECKED int replicated_snapshot_get(struct node *n, const char *ref, struct node_snapshot *out,
				       struct node_why *why);
OX_CHECKED int replicated_snapshot_rename(struct node *n, const char *ref, const char *name,
					  struct node_snapshot *out, struct node_why *why);
OX_CHECKED int replicated_snapshot_delete(struct node *n, const char *ref, struct node_why *why);
OX_CHECKED int replicated_snapshot_walk(struct node *n, const struct uuid *volume_id,
					bool (*fn)(void *ctx, const struct node_snapshot *s), void *ctx,
					struct node_why *why);
OX_CHECKED int replicated_extents(struct node *n, const char *ref, const char *since, uint64_t offset_bytes,
				  uint64_t len_bytes, struct vol_extent *extents, size_t max_extents,
				  size_t *extent_count, uint64_t *end_bytes, struct node_why *why);
OX_CHECKED int replicated_snapshot_usage(struct node *n, const char *ref, struct node_snapshot *out,
					 struct snapshot_usage *usage, struct node_why *why);
OX_CHECKED int replicated_clone(struct node *n, const char *snapshot_ref, const struct volume_spec *spec,
				bool full_copy, bool *created, struct node_volume *out, struct node_why *why);
OX_CHECKED int replicated_flatten(struct node *n, const struct uuid *id, bool start, struct node_why *why);
/* OXE_BUSY: a clone is being made of it, or, with a layer, of this snapshot. Does not suspend. */
OX_CHECKED int replicated_clones_check(const struct node *n, const struct uuid *volume_id,
				       const struct uuid *layer_id, const char *name, struct node_why *why);
OX_CHECKED int replicated_export_id(struct node *n, const char *ref, struct uuid *id, struct node_why *why);

#endif
