/*
 * resync.h: makes the active replicas equal in the unsettled regions (V6): after an engine crashed, after a replica
 * lost power, after a write that only some took, and after a read that one could not answer.
 *
 * One fiber does that in the background, and locks one window at a time. A request in such a region does it for its
 * own blocks first, each time. One of a region's size or more waits for its regions, which then go first.
 *
 *     IDLE  <--->  REPAYING     the writes that a replica is owed, because flushes wait for those
 *           <--->  COMPARING    the unsettled regions
 *           <--->  RESTORING    none is left, and each replica is told that it lacks nothing any more
 *
 * All replicas are asked for hashes at once, and data moves only where they differ (window.c). A request in a
 * region where a write has just failed waits for that region too. A majority overrules the
 * source. What differed is written to every replica, first where it is
 * right already, so that a rebuild may take layers from different sources. Holes are compared too.
 *
 * A rebuilding replica gets the blocks that differed, those that its new head has wrong, and those that only
 * others have changed since its join layer. The rebuild brings the rest. It gets whole windows if the
 * rebuild left an unreadable block to the resync, or if a source has left since the
 * last layer was copied.
 *
 * Snapshots, growth, reverts, changes of replicas and the scrub of the head wait for the resync's end. No
 * replica becomes in sync before, and none starts its rebuild unless writes wait for it (V23). Waiting for
 * the resync is back-pressure while its steps take under 500 ms (V12). The time of slower steps counts
 * against the replicas until prompt ones have taken as long.
 *
 * Full pools (V24). Pools that fill together each refuse another part of a write. One rule makes them equal
 * again: a replica that has no space for a block keeps its version, and the others take that. window.c says
 * why that is right, and needs no space.
 *
 *   - The block may first take half of the clusters that a pool keeps for maps.
 *   - If the heads were sealed while they differed, the resync waits for the merge of that layer.
 *   - If the replica cannot read its version either, the block is marked lost there, until a read or a scrub
 *     finds space to repair it.
 *   - A replica that may lack an acknowledged write cannot keep its version, and is marked failed. It has
 *     lost power and is owed a cached write, or its bitmap shows that it may have been rolled back.
 *   - After a crash, a write that never reached a replica looks like a last commit that has
 *     rotted there. If the pool's reserve is used up, marking that replica failed would cost up to two of
 *     three replicas at every power cut in full pools. So the block goes back, and block.reverted reports it
 *     (V19).
 *
 * Invariants: no block of an unsettled region is read or written for a client before it is equal. A source has every
 * acknowledged write there, or as many as any. What differed is flushed before a client sees it (V11). A power loss
 * during a region's comparison begins that again.
 */
#ifndef OXBOW_DATA_REPLICATION_RESYNC_H
#define OXBOW_DATA_REPLICATION_RESYNC_H

#include "data/replication/rebuild/rebuild.h"

enum resync_stage { RESYNC_IDLE, RESYNC_REPAYING, RESYNC_COMPARING, RESYNC_RESTORING };

struct resync {
	enum resync_stage stage;
	bool is_queued; /* behind other volumes, which ends when somebody waits for the engine */
};

void resync_init(struct mirror *m);
void resync_fiber(void *arg);
/* A replica has lost power, so its progress counts from nothing again. */
void resync_restart(struct mirror *m);

/* The rest suspends. Locks the blocks that a range touches, and makes them equal. They stay so until they are
 * unlocked, or trust->generation changes. */
void resync_blocks_lock(struct mirror *m, struct range *range, uint64_t offset_bytes, uint64_t len_bytes,
			bool changes);
/* As reading_run or reading_data, of the head: nothing that is unsettled, or just being written. */
OX_CHECKED int resync_head_read(struct mirror *m, const struct replica_call *call);
/* A call_layer_extents, of a snapshot or of the head. */
OX_CHECKED int resync_extents_read(struct mirror *m, const struct replica_call *call);
/* For a moment, as a request that waits for the resync. */
void resync_await(struct mirror *m, uint64_t until_ns);
/* V24, inside the gate: undoes a write that this in-sync replica has refused for space. The replicas were equal
 * there before it. False: they may still differ. */
bool resync_undo(struct mirror_replica *refuser, uint64_t offset_bytes, uint64_t len_bytes);

#endif
