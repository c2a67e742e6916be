/*
 * format_ops.h: what differs between the pool formats, as one table. The rest of the store calls
 * pool->format, and does not ask which format that is.
 *
 * Both formats keep S3 to S11, and share the journal, the catalog, the page cache and checkpoints.
 *
 *   Format 4 (cow/) never overwrites a live block. Each write has a record with its checksums, so a crash
 *   leaves a block old or new, and a mismatch is always damage. A freed block is reused once the record that
 *   freed it is settled (W1 to W5 in cow/cow.h).
 *
 *   Format 3 (format3/) records only the first write of a block, and then overwrites it in place (S2). A
 *   crash can tear such a block, and its checksum is stored later, so a mismatch may only be unverified (C1
 *   to C11 in format3/checksum.h). A freed cluster is reused once the record that freed it is durable.
 *
 * pool->format is chosen when the pool is opened, and changes at most once, from 3 to 4, in pool_convert.
 * That holds writers and jobs, and waits for reads of data. Walks of the maps go on, and may then miss what
 * has moved to the new maps. So their callers ask again if pool->format has changed meanwhile.
 *
 * Every operation runs on the pool's reactor, and may suspend unless it says otherwise.
 */
#ifndef OXBOW_DATA_STORE_FORMAT_OPS_H
#define OXBOW_DATA_STORE_FORMAT_OPS_H

#include "data/store/pool.h"

struct extent_list;
struct flush;
struct jobs;
struct layer;
struct layer_masks;

/* The top of a chain of layers. A walk asks again after it suspends, since a snapshot may change it. */
typedef struct layer *resolve_top_fn(void *ctx);

/* Free space that new data cannot have, beyond the reserve of space.h. */
struct format_reserve {
	uint64_t blocks;
	uint64_t backed_blocks;	 /* of these, with the file system's space under them (W5) */
	uint64_t unbacked_pages; /* metadata pages that are yet to take that file system's space */
};

struct format_ops {
	uint32_t version;	  /* as in the superblock */
	uint32_t unit_bytes;	  /* in which data takes space */
	uint32_t read_unit_bytes; /* the least that can be read in a pool without checksums */
	uint32_t growth_permille; /* map pages that overwrites may add, for 1,000 clusters of data */
	uint32_t note_leaves;	  /* of a volume. Those beyond NOTE_KINDS hold its recent list */
	uint32_t dirty_eighths;	  /* of the limit of dirty pages, at which a checkpoint is due */
	/* How many a leaf of a map usually describes. It is no constant in a narrow build. Does not suspend. */
	uint32_t (*leaf_clusters)(void);

	/* Data, as the vol_ calls of these names, which have checked the range. Writers are inside the gate. */
	int (*read)(struct vol *vol, uint8_t *data, uint64_t offset_bytes, uint64_t len_bytes);
	int (*write)(struct vol *vol, const uint8_t *data, uint64_t offset_bytes, uint64_t len_bytes,
		     unsigned flags);
	int (*zero)(struct vol *vol, uint64_t offset_bytes, uint64_t len_bytes, bool is_lost);
	/* OXE_UNSUPPORTED also if the pool is converted meanwhile. */
	int (*lose_with_checksums)(struct vol *vol, const uint32_t *sums, uint64_t offset_bytes,
				   uint64_t len_bytes);
	/* Of one block. `buffer` is an aligned block to work in. A stored sum of 0 means that there is none. */
	int (*raw_read)(struct vol *vol, uint8_t *data, uint64_t offset_bytes);
	int (*repair)(struct vol *vol, const uint8_t *data, uint64_t offset_bytes, bool is_verified,
		      uint8_t *buffer);
	uint32_t (*stored_sum)(struct vol *vol, uint64_t offset_bytes);

	/* Walks of a chain, which a conversion may overtake. chain_next is one try of resolve_next; 1: try again. */
	int (*extents)(struct vol *vol, const struct layer *since, uint64_t offset_bytes, uint64_t len_bytes,
		       struct extent_list *list);
	int (*defined_blocks)(struct vol *vol, uint32_t index, uint16_t *mask);
	int (*chain_next)(struct pool *pool, resolve_top_fn *top, void *ctx, const struct layer *stop,
			  uint32_t *index);
	/* The map of one layer, which must stay meanwhile. See layer_masks.h; layer_next counts in clusters. */
	int (*layer_next)(struct layer *l, bool with_zeroes, uint32_t *index);
	int (*layer_masks)(struct layer *l, uint64_t window, struct layer_masks *out);

	/* Merges or drops a nameless layer, and removes it. */
	int (*reap)(struct jobs *j, uint64_t number);
	/* Copies into the layer what it reads from below in cluster *index, and advances that. `buffer` is an
	 * aligned cluster to work in. */
	int (*flatten_step)(struct jobs *j, struct layer *l, uint32_t *index, uint8_t *buffer);
	int (*defragment)(struct pool *pool);

	/* When records are settled, and freed space is reused: see flush.h. The first three do not suspend. */
	void (*changed)(struct flush *f, uint64_t seq); /* that record changes a volume's data or its place */
	bool (*has_unsettled)(const struct pool *pool);
	uint64_t (*reusable_seq)(const struct flush *f); /* what was freed up to this record is reusable */
	int (*reusable_wait)(struct pool *pool, uint64_t seq); /* for record `seq`; 0: for what is written */
	int (*promise)(struct pool *pool, uint64_t seq);       /* after a client's flush has covered `seq` */
	int (*settle)(struct flush *f, uint64_t seq);
	int (*settle_due)(struct flush *f, bool is_asked); /* for the background settler */
	/* Settles the changes that recovery could still leave out, such as repairs and a flatten's copies. */
	int (*copies_settle)(struct pool *pool);

	/* The pool. */
	void (*replayed)(struct pool *pool, uint64_t seq); /* in recovery, up to that block. Writes nothing */
	void (*start)(struct pool *pool);	    /* once what recovery found is durable; may be NULL */
	int (*checksums_enable)(struct pool *pool); /* with pool->control */
	int (*before_sweep)(struct pool *pool);	    /* before a sweep frees what it has found */
	int (*after_move)(struct pool *pool);	    /* after a RECORD_VOLUME_MOVE */
	void (*checkpoint_due)(struct pool *pool);  /* asks for one. Does not suspend */
	struct format_reserve (*reserve)(const struct pool *pool); /* Does not suspend. */
};

extern const struct format_ops cow_ops, format3_ops;

/* For an operation that a format does not need. */
static inline int format_nothing(struct pool *pool)
{
	(void)pool;
	return 0;
}

#endif
