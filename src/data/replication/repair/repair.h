/*
 * repair.h: blocks that a replica cannot read, or has wrong (V10, V20).
 *
 *     repair        a pool takes a block in place if it matches the stored checksum. That also works in sealed
 *                   layers, and cannot change what was written
 *     vote          where in-sync replicas differ, more than half of them decide
 *     rescue        no in-sync replica can read the block, so the others are asked (rescue.c)
 *     lost          nobody can supply it. It is an error until it is written, or a replica returns with it
 *     placeholder   what a replica stores for a lost block: fixed bytes, under the checksum that the in-sync
 *                   replicas have stored. So it can still be repaired when those are gone
 *     candidate     a version of a lost block that matches its CRC, but may be old. Placeholders carry it, and
 *                   only a person has it served. There are none where the checksum is a hash
 *
 * If a block's checksum is lost or the block is interrupted, a read or a scrub *replaces* it with data that
 * matches the checksums of the other in-sync replicas. Older snapshots and clones may share the block. So
 * that never happens while a replica may lack writes, in a region that waits for its resync, or in an
 * internal layer. A block that another volume's replica shares changes only to what its own checksum proves,
 * because that volume may have it right elsewhere. Accepted bytes go to the accepting volume's head instead.
 *
 * A rescue begins when a read, a resync, a rebuild or a scrub finds that no in-sync replica can read a block.
 * Every other connected replica offers the block: from its head, from the writes that it took during a
 * rebuild, and from its layers. A replica that is marked failed keeps its data, so it takes part too.
 * rescue.c lists what proves that such a version is the latest. If that version is damaged too, a mixture of
 * the two disks' bytes takes its place (torn_block.h); so does one of the in-sync replicas' own, under a hash. Once a request has waited for 5 s, a resync asks no
 * slow offline replica, unless the block is interrupted. A scrub, a rebuild or a read of the block still does,
 * and waits for it.
 *
 * A rebuild or a resync gives its target a placeholder for each lost block. That reads as an error, and is
 * repaired like any damaged block; once the damaged replica is gone, that takes proof from the layers. A
 * placeholder is no checksum error of the pool, and `accept-damage` leaves it alone unless it carries a
 * candidate. An unreadable block of an internal layer gets one too, but is not lost if it was overwritten
 * before the next snapshot. If its region waits for a resync, the resync decides.
 *
 * The target gets only a mark without a checksum if the sources have no checksum, or if its own pool
 * is too full for a resync. Once the damaged replica
 * is gone, only a shared layer can then prove another replica's version.
 *
 * A candidate is logged as block.unproven. The damaged replicas get a placeholder with it at once, unless
 * their sector is unreadable, shared with another volume, or wrong in just one bit.
 *
 * While blocks are lost and a replica is not in sync, the manager removes no replica, unless the set is full.
 * The layer that was sealed when that replica left stays too, unless a pool needs the space. The primary
 * stores in the scrub record that blocks are lost, just after it finds out. If it crashes in between, the
 * next read or scrub of those blocks finds out again.
 *
 * Invariants: a good block is never overwritten or dropped for a bad one. A replica that may be older is never
 * trusted without proof, and nothing waits for it. A block is not given up for a replica that is only unreachable.
 *
 * Everything suspends, unless it says otherwise. A `layer_id` of NULL is the head.
 */
#ifndef OXBOW_DATA_REPLICATION_REPAIR_H
#define OXBOW_DATA_REPLICATION_REPAIR_H

#include "data/replication/changes/changes.h"
#include "data/replication/mirror_lost.h"

struct repair {
	enum lost_blocks lost_blocks;
	uint64_t losses;	      /* how often blocks were found lost */
	uint64_t interrupted_decided; /* blocks (V19) */
	bool accepts_damage;	      /* a scrub that does so is running */
	bool has_differences;	      /* the present scrub, or the last, has left some */
};

/* None of these suspends. */
void repair_init(struct mirror *m);
void repair_free(struct mirror *m);
void repair_scrub_report(struct mirror *m, bool accepts_damage, bool has_differences);
/* A whole scrub has found no lost block. */
void repair_loss_rule_out(struct mirror *m);

/* ---- reading ---- */

/* From outside the gate, until an in-sync replica has answered. Those that could not read are repaired. */
OX_CHECKED int reading_run(struct mirror *m, struct reading *reading);
OX_CHECKED int reading_call(struct mirror *m, const struct replica_call *call);
/* The same for data, which may have to be put together block by block, or rescued. */
OX_CHECKED int reading_data(struct mirror *m, struct reading *reading);

/* ---- votes ---- */

/* What the replicas hold in one block. */
struct ballot {
	uint32_t voters, readers; /* that were asked; of these, that can read it */
	struct block_hash hashes[VIEW_REPLICAS_MAX];
};

/* Does not suspend. The winners are all readers if they agree, or else more than half of the voters; 0: nobody
 * knows. */
uint32_t ballot_winners(const struct ballot *b);
/* The same for a repair, inside the gate. Blocks that differ under one CRC are not damaged: they are versions that
 * were once taken for equal, and most replicas may have the older one. Then only the layers can tell. */
uint32_t ballot_decide(struct mirror *m, const struct ballot *b, const struct uuid *layer_id,
		       uint64_t offset_bytes);

struct vote {
	const struct uuid *layer_id;
	uint64_t offset_bytes, len_bytes; /* at most a window */
	uint8_t *data;			  /* as one replica has it; blocks that are outvoted are replaced */
	bool has_changed;
	bool is_undecided[WINDOW_BLOCKS]; /* the replicas differ, and nobody knows which is right */
};

/* Inside or outside the gate. False: a voter did not answer, or changed its answer. */
bool vote_run(struct mirror *m, uint32_t set, struct vote *v);

/* ---- repairs. Inside the gate. Each returns the replicas that can read the range now ---- */

/* Offers whole blocks to the in-sync replicas of `set`. With NULL, they accept what their disks hold. */
uint32_t repair_offer(struct mirror *m, uint32_t set, const struct uuid *layer_id, const void *data,
		      uint64_t offset_bytes, uint64_t len_bytes);
/* The same for data from an in-sync replica; in the head, with the range locked since that read. If the others
 * have stored the checksums of this data, it also replaces blocks whose own checksums are unusable. */
uint32_t repair_verified(struct mirror *m, uint32_t set, const struct uuid *layer_id, const void *data,
			 uint64_t offset_bytes, uint64_t len_bytes);
/* Gives up a block that no replica can read, at a user's word. True: this one can read it now. */
bool repair_damage_accept(struct mirror_replica *r, const struct uuid *layer_id, uint64_t offset_bytes);
/* The in-sync replicas on which that would restore a candidate. */
uint32_t repair_candidate_keepers(struct mirror *m, const struct uuid *layer_id, uint64_t offset_bytes);
/* As mirror_block_offer, with the block locked. */
OX_CHECKED int repair_block_offer(struct mirror *m, const void *data, uint64_t offset_bytes, bool needs_hash);

/* ---- lost blocks ---- */

/* For each block, the first checksum that an in-sync replica of `set` has stored; 0 if none has one. Those of the
 * others may be of another kind (block_checksum.h). False: one did not answer, or is no longer in sync. Inside or outside the gate. */
bool stored_checksums_ask(struct mirror *m, uint32_t set, const struct uuid *layer_id, uint64_t offset_bytes,
			  uint64_t len_bytes, uint32_t *sums);
/* Gives the replica placeholders, or else plain marks. `is_fill` is as for call_lose. */
OX_CHECKED int repair_lose(struct mirror_replica *r, const uint32_t *sums, uint64_t offset_bytes,
			   uint64_t len_bytes, bool is_fill);

/* ---- rescues ---- */

/* Inside the gate. None of the in-sync replicas `damaged` can read this block. True: one of them can now.
 * `blocks_others`: requests for other blocks wait for the caller, and whoever reads this one will try again. That is
 * never so for a scrub, on whose word a replica may be removed. */
bool rescue_block(struct mirror *m, uint32_t damaged, const struct uuid *layer_id, uint64_t offset_bytes,
		  bool blocks_others);
/* The same for all in-sync replicas, from outside the gate. */
bool rescue_for_all(struct mirror *m, const struct uuid *layer_id, uint64_t offset_bytes);

#endif
