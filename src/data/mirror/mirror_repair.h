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
/* The same for a repair. Blocks that differ under one CRC are not damaged: they are versions that a release up to 0.3.0 took for equal, and most
 * replicas may have the older one. Then only the layers can tell. Inside the gate; suspends. */
uint32_t mirror_ballot_decide(struct mirror *m, const struct ballot *b, const struct uuid *layer_id,
			      uint64_t offset_bytes);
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
/* Gives a block up that no replica can read, at a user's word. True: this one can read it now. Inside the gate. */
bool mirror_damage_accept(struct copy *c, const struct uuid *layer_id, uint64_t offset_bytes);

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

/* A block that none of the in-sync replicas `damaged` can read. The caller gives the first three fields, zeroes the rest, and stays inside the gate. */
struct wanted_block {
	const struct uuid *layer_id; /* NULL: the head */
	uint64_t offset_bytes;
	uint32_t damaged;
	uint32_t unverified; /* of those, where it is unverified */
	uint32_t written;    /* of those, where a write may have been under way */
	uint32_t
		may_be_newer; /* where the disk may hold an acknowledged write that is newer than the stored checksum */
	uint64_t sessions; /* of `damaged`, in which all this was found */
	uint32_t found[VIEW_REPLICAS_MAX],
		stored[VIEW_REPLICAS_MAX];	  /* as replica_unverified and replica_stored_checksums say */
	uint32_t raw_asked, raw_read, raw_failed; /* a replica of 0.3.0 is asked, and is neither */
	uint8_t raw[VIEW_REPLICAS_MAX][POOL_BLOCK_BYTES];
	bool is_last_resort;	   /* the bytes of a single disk would be accepted otherwise */
	bool may_hurry;		   /* a slow offline replica may be left for later */
	bool is_damaged_elsewhere; /* on an in-sync replica that lost power, and no write explains that */
	uint32_t sum;		   /* see mirror_wanted_sum */
	/* The first version that was found to match the stored checksum without a proof. */
	struct copy *candidate_from; /* NULL: none */
	uint8_t candidate[POOL_BLOCK_BYTES];
};

/* The steps of mirror_rescue, in this order. True: one of w->damaged can read the block now. */
bool mirror_unverified_prove(struct mirror *m, struct wanted_block *w);
bool mirror_stale_offer(struct copy *c, struct wanted_block *w);
bool mirror_unverified_accept(struct mirror *m, struct wanted_block *w);
/* Into w->raw. Each disk is asked once, because a bad sector can take it seconds. */
void mirror_raw_read(struct mirror *m, struct wanted_block *w, uint32_t set);

/* mirror_candidate.c. The checksum that w->damaged have stored; 0: none is known. */
uint32_t mirror_wanted_sum(struct mirror *m, struct wanted_block *w);
/* Into w->candidate, if it matches: that data; or what the replica's raw bytes carry if they are a placeholder, which changes them. */
void mirror_candidate_offer(struct copy *from, struct wanted_block *w, const uint8_t *data);
void mirror_candidate_unpack(struct copy *c, struct wanted_block *w, const struct uuid *layer_id,
			     uint8_t *raw);
/* The last step of a rescue that has failed. */
void mirror_candidate_keep(struct mirror *m, struct wanted_block *w);
/* Puts the block's candidate, if it has one, into the replica's placeholder. 0, or what the replica says. */
int mirror_candidate_store(struct copy *c, const struct uuid *layer_id, uint64_t offset_bytes, uint32_t sum);
/* The in-sync replicas on which accept-damage would restore a candidate. Inside the gate. */
uint32_t mirror_candidate_keepers(struct mirror *m, const struct uuid *layer_id, uint64_t offset_bytes);

/* Has a layer or (NULL) the head changed the block since that layer? True after an error. OXE_CLOSED: the replica does not answer. */
int mirror_block_is_changed(struct copy *c, const struct uuid *layer_id, const struct uuid *since_id,
			    uint64_t offset_bytes, bool *is_changed);
/* Neither suspends. Had it marked the block's region when it was opened? May the block have been written as it left the in-sync set? */
bool mirror_copy_has_intent(const struct copy *c, uint64_t offset_bytes);
bool mirror_copy_may_have_missed(const struct copy *c, uint64_t offset_bytes);

#endif
