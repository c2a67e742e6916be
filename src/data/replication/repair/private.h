/* private.h: what the files of repair/ share. */
#ifndef OXBOW_DATA_REPLICATION_REPAIR_PRIVATE_H
#define OXBOW_DATA_REPLICATION_REPAIR_PRIVATE_H

#include "data/replication/repair/repair.h"

struct repair_private {
	struct repair pub;
	struct candidate *candidates; /* a ring */
	uint64_t candidate_count;     /* so far */
};

static inline struct repair_private *repair_of(const struct mirror *m)
{
	return (struct repair_private *)m->repair;
}

/* One rescue. */
struct wanted_block {
	const struct uuid *layer_id;
	uint64_t offset_bytes;
	uint32_t damaged;
	uint32_t interrupted;		    /* of those, where the import has marked it so */
	uint32_t stored[VIEW_REPLICAS_MAX]; /* checksums */
	uint32_t raw_asked, raw_read;
	uint8_t raw[VIEW_REPLICAS_MAX][POOL_BLOCK_BYTES];
	bool may_hurry;				     /* a slow offline replica may be left for later */
	bool has_sums;				     /* `stored` is filled in for `damaged` */
	uint32_t sum;				     /* then: the one that they all have; 0: there is none */
	const struct mirror_replica *candidate_from; /* NULL: there is no candidate */
	uint8_t candidate[POOL_BLOCK_BYTES];
};

/* ---- interrupted.c. All suspend ---- */

/* Fills in w->interrupted. False: one did not answer (V12). */
bool interrupted_find(struct mirror *m, struct wanted_block *w);
/* True: one of them can read the block now. The second is the last resort, if these sessions of w->damaged have lasted. */
bool interrupted_replace(struct mirror *m, struct wanted_block *w, const uint8_t *data);
bool interrupted_accept(struct mirror *m, struct wanted_block *w, uint64_t sessions);

/* ---- lost.c. All but the first two suspend ---- */

/* What those of `set` have returned in w->raw, with their checksums. The caller frees it. */
struct torn_block *torn_block_gather(struct mirror *m, const struct wanted_block *w, uint32_t set);
/* The caller frees it. */
struct wanted_block *wanted_new(uint32_t damaged, const struct uuid *layer_id, uint64_t offset_bytes);
/* Into w->raw. Each disk is asked once, because a bad sector can take it seconds. */
void rescue_raw_read(struct mirror *m, struct wanted_block *w, uint32_t set);
/* Fills in w->stored if all of w->damaged answer, and returns w->sum. */
uint32_t wanted_sum(struct mirror *m, struct wanted_block *w);
/* Into w->candidate, if it matches: that data; or what the raw bytes carry if they are a placeholder, which
 * changes them. */
void candidate_offer(const struct mirror_replica *from, struct wanted_block *w, const uint8_t *data);
void candidate_unpack(struct mirror_replica *r, struct wanted_block *w, const struct uuid *layer_id,
		      uint8_t *raw);
/* The last step of a rescue that has failed. */
void candidate_keep(struct mirror *m, struct wanted_block *w);

#endif
