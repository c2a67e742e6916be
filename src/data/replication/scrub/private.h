/* private.h: what the files of scrub/ share. */
#ifndef OXBOW_DATA_REPLICATION_SCRUB_PRIVATE_H
#define OXBOW_DATA_REPLICATION_SCRUB_PRIVATE_H

#include "data/replication/scrub/scrub.h"
#include "data/replication/scrub_order.h"

/* Of the present scrub, or the last. */
struct scrubs_private {
	struct scrubs pub;
	struct scrub_options options;
	struct mirror_scrub_status status;
	bool is_whole;	 /* it leaves nothing out */
	uint64_t losses; /* repair->losses when it began */
};

struct replica_scrub {
	struct uuid odd_id; /* the lowest snapshot that it cannot read, or has wrong; nil: none */
	bool is_right;	    /* wherever replicas were compared */
};

enum scrub_stage { SCRUB_WAITING, SCRUB_COMPARING, SCRUB_REBUILDING };

/* It belongs to its fiber. */
struct scrub {
	struct mirror *m;
	enum scrub_stage stage;
	struct scrubs_private *all;
	struct scrub_order order;
	/* Where something is still wrong. Shared blocks are read again there, because they are wrong in each layer. */
	struct replica_regions wrong;
	unsigned region_shift;
	bool has_unreader;	/* a replica is to be rebuilt that merely cannot read */
	uint64_t rebuild_bytes; /* wrong in snapshots, on replicas that are to be rebuilt */
	/* The last finding, for as long as it goes on; and its place in the status, or NULL. */
	struct mirror_finding finding, *slot;

	/* The turn. */
	const struct uuid *layer_id; /* NULL: the head */
	uint64_t stride_bytes;	     /* how far the next batch looks */
	uint64_t windows_end_bytes;  /* no batch begins before */

	uint32_t extra_runs; /* that a batch may have under way, beyond one */

	/* The window. */
	uint64_t offset_bytes, len_bytes;
	bool is_deleted; /* a replica has deleted the layer already */
	uint32_t asked;
	uint64_t sessions; /* of those */
	struct scrub_answer {
		struct scrub *s;
		struct mirror_replica *replica;
		struct rt_group *group;
		int err;
		struct block_hash hashes[WINDOW_BLOCKS];
		bool unread[WINDOW_BLOCKS];
	} answers[VIEW_REPLICAS_MAX];
	bool accepted[WINDOW_BLOCKS]; /* copying such a block to the others is no repair */
	uint8_t *data;		      /* one block */
};

static inline uint32_t scrub_region_of(const struct scrub *s, uint64_t offset_bytes)
{
	return (uint32_t)u64_min(offset_bytes >> s->region_shift, REPLICA_REGIONS - 1);
}

static inline bool scrub_goes_on(const struct scrub *s)
{
	return s->all->pub.is_wanted && !mirror_over(s->m);
}

/* ---- batch.c ---- */

/* From outside the gate. Returns how many bytes from the turn's offset on are equal, and adds what it has read to *read_bytes.
 * 0: the next window is for scrub_window. Suspends. */
uint64_t scrub_batch(struct scrub *s, const struct scrub_turn *turn, uint64_t *read_bytes);

/* ---- window.c ---- */

/* Compares and repairs it, from outside the gate. Suspends. False: a replica did not answer, so it is to be repeated. */
bool scrub_window(struct scrub *s);
/* Logs the last finding. */
void finding_end(struct scrub *s);
void replicas_not_right(struct mirror *m, uint32_t set);
/* Only `asked` were compared somewhere, so the others are not known to be right. Nor is one that was compared with nobody. */
void replicas_unasked_note(struct mirror *m, uint32_t asked);

#endif
