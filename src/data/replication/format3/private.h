/* private.h: what the files of format3/ share. format3_ops.h describes the functions. */
#ifndef OXBOW_DATA_REPLICATION_FORMAT3_PRIVATE_H
#define OXBOW_DATA_REPLICATION_FORMAT3_PRIVATE_H

#include "data/replication/format3/format3.h"
#include "data/replication/repair/repair.h"

struct format3 {
	struct bitmap {
		struct replica_regions wanted; /* writes wait for these */
		uint64_t failures;	       /* how often they could not be stored, */
		int err;		       /* and why, the last time */
		/* The updates since the bitmap last had a rest, or idle regions were last cleared. */
		struct burst {
			uint64_t until_ns;
			uint32_t updates;
			struct replica_regions *missed; /* what writes waited for; NULL: there is no burst */
		} burst;
	} bitmap;
	struct rewrites {
		struct rewrite_slot *slots;
		uint32_t capacity, used;
		uint64_t flushed; /* as marks->cached_writes_flushed, by its own flushes */
	} rewrites;
	uint64_t undecided_end_bytes; /* of the block that was last logged so, which every try meets again */
};

/* A replica has these from the first open at which it reports any. */
struct doubts {
	bool is_untold;	   /* it says that it has doubts, and has not been told otherwise */
	bool needs_search; /* of these regions: */
	struct replica_regions regions;
};

static inline bool replica_has_doubts(const struct mirror_replica *r)
{
	return r->doubts && r->doubts->needs_search;
}

int bitmap_wait(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes);
bool bitmap_is_wanted(const struct mirror *m);
void bitmap_update(struct mirror *m);
void bitmap_reset(struct mirror *m, bool is_renumbered);
int rewrite_prepare(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes);
void rewrite_note(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes);
void rewrites_prune(struct mirror *m);
bool unverified_prove(struct mirror *m, struct wanted_block *w);
bool unverified_accept(struct mirror *m, struct wanted_block *w);

#endif
