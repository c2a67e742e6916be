/*
 * layers.h: keeps the active replicas' layers and sizes the same: seals, snapshots, names, growth and reverts (V3, V8).
 *
 *     seal        the set names layers as which all active replicas seal their heads before the next write. A rebuilding
 *                 replica begins its new head upon one instead
 *     agreement   after any change, and before the gate opens, all have the same layers, size and regions, and store the set
 *
 * A snapshot was acknowledged when every active replica had sealed it, and its deletion when every one had deleted it. So a
 * snapshot that only some have is one of which nobody was told, and it is deleted everywhere.
 *
 * The deferred seal. After a seal every overwrite needs new space, which a full pool does not have. So beside such a pool
 * the in-sync replicas do not seal for a rebuild: its join layer is copied from their heads, while those are written. That is
 * right, because a block either has not changed since the rebuild began, or is in the new head, which hides the join layer.
 * It holds only while
 *
 *     nothing else is sealed     a later layer of the replica would show what was written after it
 *     no replica loses power     the join layer could keep a write that all others have lost
 *     the same engine serves     a successor knows neither
 *
 * The set names the seal all along. So any of these makes the replicas seal after all, in a successor of any release too, and
 * the rebuild goes on by comparing what it has copied. Otherwise the swap that admits or removes the replica drops the seal. A
 * second rebuild waits for the first, unless the volume is below its minimum.
 *
 * The running primary also makes the seal before a snapshot, growth, a revert or another change of replicas,
 * and when it cannot read a block or the replicas differ. A rebuild from kept layers defers nothing. Before
 * the replica is admitted, all replicas are flushed, so that the copied layer holds nothing that a power loss
 * could take from the others. If the rebuild fails before the replica has made that layer, no seal is added,
 * and the next attempt compares in full. So beside a full pool, a fail-over, a power loss, growth or a lost
 * node during a rebuild can make overwrites wait or fail.
 *
 * A snapshot for which an in-sync replica has no space fails, and is deleted on the others (V24). A full pool
 * still admits the seals that a change of replicas needs.
 *
 * A revert names its layer and the new head's id in the set first, so a successor can tell which replicas
 * have done it. That id is the request's, XORed with a digest of the snapshot, so a repeat that names another
 * snapshot is refused. Only the latest snapshot qualifies, because the layers of a newer one would be in no
 * chain and could not be rebuilt. To reach an older one, control/restore writes the difference into the head,
 * behind a marker (V16).
 *
 * Invariants: the gate opens only when the seals are done and the replicas agree. All this happens in a hold, and any of it
 * may be done twice. Replicas never shrink, except by a revert.
 */
#ifndef OXBOW_DATA_REPLICATION_LAYERS_H
#define OXBOW_DATA_REPLICATION_LAYERS_H

#include "data/replication/io/io.h"
#include "data/replication/stall/stall.h"

struct layers {
	bool seals_are_done; /* all that the set names, but for a deferred one */
	bool are_agreed;
	bool chains_are_equal; /* the costly part of the agreement */
};

void layers_init(struct mirror *m);
/* Is a seal deferred, and may it stay so? */
bool seal_may_wait(const struct mirror *m);

/* ---- events ---- */

void layers_set_changed(struct mirror *m, const struct view *before);
/* The replicas have to agree again; with `chains_too`, also on their layers. */
void layers_disagree(struct mirror *m, bool chains_too);
/* An in-sync replica has that size. If it has grown and its answer was lost, the others follow. */
void layers_size_seen(struct mirror *m, uint64_t size_bytes);

/* ---- steps of the loop. They hold the gate, and suspend ---- */

void layers_seal(struct mirror *m);
/* True: the gate may open. */
bool layers_agree(struct mirror *m);

/* ---- in a hold. All suspend ---- */

/* 0, an error for the order's requester, or ORDER_AGAIN. */
OX_CHECKED int layers_snapshot(struct mirror *m, struct order *o);
OX_CHECKED int layers_grow(struct mirror *m, const struct order *o);
OX_CHECKED int layers_rename(struct mirror *m, const struct order *o);
/* The revert that the set names. An error: every replica has refused it. */
OX_CHECKED int layers_revert(struct mirror *m);
/* An answer from memory holds only if this engine has not been replaced, which the replicas would say. Returns `err`, or
 * ORDER_AGAIN. */
OX_CHECKED int answer_confirm(struct mirror *m, int err);

#endif
