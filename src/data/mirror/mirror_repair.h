/*
 * mirror_repair.h: deciding which replicas have the right data, and repairing a damaged block where it lies (V10). Private to the mirror.
 */
#ifndef OXBOW_DATA_MIRROR_MIRROR_REPAIR_H
#define OXBOW_DATA_MIRROR_MIRROR_REPAIR_H

#include "data/mirror/mirror_impl.h"

/* What the replicas hold in one block. Sets have a bit for each replica. */
struct ballot {
	uint32_t voters, readers; /* that were asked; of these, that can read it */
	uint32_t verifiers;	  /* whose pools have checksums */
	struct block_hash hashes[VIEW_REPLICAS_MAX];
};

/* The replicas that are right: all readers if they agree, or else more than half of the voters. Replicas without checksums never outvote one
 * that has them. 0: nobody knows. Does not suspend. */
uint32_t ballot_winners(const struct ballot *b);
uint32_t mirror_copies_verifying(const struct mirror *m);

struct vote {
	const struct uuid *layer_id;	  /* NULL: the head */
	uint64_t offset_bytes, len_bytes; /* at most a window */
	uint8_t *data;			  /* as one replica has it; blocks that are outvoted are replaced */
	bool has_changed;
	bool is_undecided[WINDOW_BLOCKS]; /* the replicas differ, and nobody knows which is right */
};
/* Compares the in-sync replicas of `voters`. False: one did not answer, or changed its answer. Suspends, and may be called outside the gate. */
bool mirror_vote(struct mirror *m, uint32_t voters, struct vote *v);

/* Offers whole blocks to the in-sync replicas of `set`, which take them only if they match their own checksums. With NULL, they accept what their
 * disks hold. Returns those that can read the range now. Inside the gate. */
uint32_t mirror_repair(struct mirror *m, uint32_t set, const struct uuid *layer_id, const void *data,
		       uint64_t offset_bytes, uint64_t len_bytes);

/* As mirror_repair, for data that was read from an in-sync replica; in the head, with the range locked since that read. If the other in-sync
 * replicas have stored the checksums of this data, it also replaces blocks whose own checksums are unusable. */
uint32_t mirror_repair_verified(struct mirror *m, uint32_t set, const struct uuid *layer_id, const void *data,
				uint64_t offset_bytes, uint64_t len_bytes);
/* Does an in-sync replica wait for its resync after a power cut? Does not suspend. */
bool mirror_members_may_lack(const struct mirror *m);

/* For each block, the checksum that the in-sync replicas of `set` have stored; 0 if none has one, or they disagree. False: one did not answer, or
 * is no longer in sync. Suspends, and may be called outside the gate. */
bool mirror_stored_checksums(struct mirror *m, uint32_t set, const struct uuid *layer_id,
			     uint64_t offset_bytes, uint64_t len_bytes, uint32_t *sums);
/* As the verb `lose`, but the replica keeps the checksums where it can: they prove the block if another replica returns with it (V20). */
int mirror_copy_lose(struct copy *c, const uint32_t *sums, uint64_t offset_bytes, uint64_t len_bytes,
		     bool is_fill);

enum decision {
	DECISION_OPEN,	   /* other replicas may be asked for the block */
	DECISION_READABLE, /* it was unverified, and is accepted */
	DECISION_ERROR,	   /* what they have may be older than an acknowledged write */
};

/* Inside the gate. None of the in-sync replicas `voters` can read this block of a layer or (NULL) the head.
 * `is_last`: the other replicas have been asked for it in vain. `sums` receives what replica_unverified says, by replica. */
enum decision mirror_unverified_decide(struct mirror *m, uint32_t voters, const struct uuid *layer_id,
				       uint64_t offset_bytes, bool is_last, uint32_t sums[VIEW_REPLICAS_MAX]);

#endif
