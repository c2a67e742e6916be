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

/* ---- lost.c. All but the first suspend ---- */

/* The caller frees it. */
struct wanted_block *wanted_new(uint32_t damaged, const struct uuid *layer_id, uint64_t offset_bytes);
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
