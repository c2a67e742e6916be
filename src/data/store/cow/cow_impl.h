/*
 * cow_impl.h: what the files of cow/ and migrate/ share.
 *
 * Maps and free space are only used by *tries*, which never suspend. A try that lacks a page, or must wait, says so in a `struct fetch` and
 * returns COW_AGAIN. Its caller runs the fetch, and tries again from the start. So nothing that a try has seen can be out of date.
 *
 * Whoever needs several of these takes them in this order: room in the journal, a range lock, free blocks, a read ticket.
 */
#ifndef OXBOW_DATA_STORE_COW_COW_IMPL_H
#define OXBOW_DATA_STORE_COW_COW_IMPL_H

#include "data/store/block_checksum.h"
#include "data/store/cow/cow.h"
#include "data/store/cow/cow_leaf.h"
#include "data/store/journal.h"
#include "data/store/vol.h"

#define COW_AGAIN	      1
#define COW_ERRORS_REMEMBERED 64u

/* A *run* is what a layer has of one MiB of its volume. On a disk that seeks slowly, the defragmenter keeps each in one piece. */
#define RUN_CLUSTERS 16u

struct defrag {
	uint64_t due_ns;	  /* 0: nothing has changed since the last pass */
	uint64_t asked, answered; /* calls of pool_defragment */
	uint8_t *hot;
	uint64_t hot_bytes, aged_ns;
	uint64_t copied_bytes;
	uint64_t resumes_ns; /* it leaves a disk that seeks slowly to others until then, */
	bool is_disk_wanted; /* if they have read or written since its last run */
	bool is_running;
};

struct cow {
	struct holes *holes;
	struct allocator *allocator;
	struct filters *filters;
	struct shortcut *shortcuts; /* NULL until a chain is long */
	struct verdicts *verdicts;  /* during recovery */
	struct defrag defrag;
	struct rt_bufpool *span_buffers; /* cow_scatter.c */
	struct journal_end *journal_end; /* in scratch memory; NULL: there is none */
	bool is_paused;
	bool expects_hashes; /* the block that was verified last had one */
	uint32_t ungated;    /* changes under way that cow_pause waits for */
	struct waitq fetch_ended, pause_changed;
	uint64_t errors, error_addresses[COW_ERRORS_REMEMBERED], error_logged_ns;
	uint64_t accepted_blocks,
		accepted_addresses[COW_ERRORS_REMEMBERED]; /* the same for interrupted blocks */
};

/* Of the kind that new data gets. */
static inline uint32_t cow_checksum(const struct pool *pool, const uint8_t *block)
{
	return pool->features & SUPER_HAS_HASHES ? checksum_hash(block) : checksum_crc(block);
}

/* Around such a change. The first suspends. */
void ungated_enter(struct pool *pool);
void ungated_leave(struct pool *pool);

/* ---- cow_fetch.c ---- */

struct fetched {
	struct tree *tree;
	uint64_t index;
	unsigned level;
	bool creates;
	bool is_optional;  /* the change can do without it, so it misses no record */
	struct page *page; /* pinned */
	bool is_sums; /* instead, it is the checksums of these blocks of cluster `index`, for an old map */
	uint16_t blocks;
	struct old_checksums *sums;
	int err;
};

/* It keeps what it has loaded until it ends, so the smallest cache lets a try succeed. Begin with only `pool` set. */
struct fetch {
	struct pool *pool;
	bool skips_sums;	/* the caller needs no checksums */
	bool leaves_unreadable; /* it wants OXE_IO, rather than old checksums that count as lost */
	struct fetched wanted;
	struct waitq *awaited;
	struct fetched *items;
	size_t count, capacity;
};

/* A try. The page is not pinned. */
OX_CHECKED int fetch_page(struct fetch *f, struct tree *t, unsigned level, uint64_t index, bool creates,
			  struct page **out);
/* For a page that is needed whether or not it is resident: COW_AGAIN, or the error that loading it gave. */
OX_CHECKED int fetch_want(struct fetch *f, struct tree *t, unsigned level, uint64_t index, bool creates);
/* With the result of a try. True: it has loaded or awaited something, so try again. Suspends. */
bool fetch_again(struct fetch *f, int *err);
void fetch_end(struct fetch *f);

/* ---- cow_map.c: tries on one layer ---- */

struct map_place {
	struct page *leaf; /* NULL: the map has nothing there */
	uint64_t first;	   /* the leaf's number, or that at which the gap begins */
};
/* Where cluster `index` is. Lowers *end to where another leaf may begin; if this one is damaged, to the end of the damage at most. */
OX_CHECKED int map_leaf(struct fetch *f, struct tree *t, uint32_t index, uint32_t *end,
			struct map_place *out);
/* Lowers *end to the end of the clusters that are like *out. */
OX_CHECKED int map_find(struct fetch *f, struct layer *l, uint32_t index, uint32_t *end,
			struct cow_entry *out);
/* The leaf for `index`, with room for a change. OXE_NOSPC if that takes a new page and `may_grow` is false. */
OX_CHECKED int map_leaf_prepare(struct fetch *f, struct layer *l, uint32_t index, bool may_grow,
				struct page **leaf);
/* S9: a record could not be applied under this page, so nothing there must be believed again. Suspends. */
OX_CHECKED int map_page_disown(struct tree *t, unsigned level, uint64_t index);

/* ---- cow_defrag.c. None suspends ---- */

void defrag_expect(struct pool *pool);
void defrag_written(struct pool *pool, const struct volume *v, uint32_t index);
/* That cluster of the layer has changed, and has data. */
void defrag_changed(struct layer *l, uint32_t index, bool is_copy);
/* The child has got the layer's map. */
void defrag_inherit(struct layer *child, struct layer *l);

/* ---- cow_filter.c. None suspends ---- */

struct filters *filters_new(struct pool *pool);
void filters_free(struct filters *fs);
/* As map_find for a sealed layer, but if it defines nothing of the mask, only out->defined is right. That mostly needs no page. */
OX_CHECKED int filtered_find(struct fetch *f, struct layer *l, uint32_t index, uint16_t mask, uint32_t *end,
			     struct cow_entry *out);

/* ---- cow_lookup.c ---- */

/* Blocks of a head that a client is changing. Locks are granted in the order of their requests. */
struct range_lock {
	struct list link;
	uint64_t first, end;
	bool is_changing; /* W4: the map is ahead of the disk, so readers wait */
	struct waitq readers, writers;
};
void range_lock(struct layer *l, struct range_lock *lock, uint64_t first_block,
		uint64_t end_block); /* Suspends. */
void range_unlock(struct range_lock *lock);
/* A try. Waits for a change of these blocks, and lowers *end to the next cluster with one. */
OX_CHECKED int range_await(struct fetch *f, struct layer *l, uint32_t index, uint16_t mask, uint32_t *end);

/* The layer that takes a change of this cluster of `l`: its parent, where a merge has moved its entries down. */
static inline struct layer *layer_for_change(struct layer *l, uint32_t index)
{
	return index < l->merged_end ? l->parent : l;
}

struct lookup {
	resolve_top_fn *top;
	void *ctx;
	const struct layer *since; /* may be NULL */
	bool stops_at_since, is_of_top_alone, skips_sums;
	uint32_t index;
	uint16_t mask;
	uint32_t limit; /* for `end`; 0: one cluster is of interest */

	struct cow_entry found;
	uint32_t end;	     /* of the clusters with the same result */
	uint16_t changed;    /* found above `since` */
	struct layer *owner; /* the lowest that had something; valid until anything suspends */
};
OX_CHECKED int lookup_try(struct fetch *f, struct lookup *q);
OX_CHECKED int lookup_run(struct pool *pool, struct lookup *q); /* Suspends. */

/* ---- cow_holes.c ---- */

/* A *hole* is a free block in a cluster that the bitmap has as used. An *empty* cluster has only holes. */
struct hole_counts {
	int64_t blocks, empty_clusters;
	int64_t usable_blocks, usable_clusters; /* of those: not in quarantine, and not taken */
};

struct holes *holes_new(struct pool *pool);
void holes_free(struct holes *h);
const struct hole_counts *holes_counts(const struct pool *pool);
/* *out is NULL if the leaf is lost. Suspends. */
OX_CHECKED int holes_leaf_pin(struct pool *pool, uint64_t leaf, struct page **out);
/* A try for the pages of a cluster, which the next four need. None of them suspends. */
OX_CHECKED int holes_prepare(struct fetch *f, uint32_t cluster);
/* Also with no block, for a cluster that is free in the bitmap: it is then empty. */
void holes_use(struct pool *pool, uint32_t cluster, uint16_t mask);
/* W2. With `keeps_cluster` an empty cluster stays used in the bitmap. */
void holes_add(struct pool *pool, uint32_t cluster, uint16_t mask, uint64_t seq, bool keeps_cluster);
/* Frees an empty, usable cluster in the bitmap. False: its page there is lost. */
bool holes_cluster_return(struct pool *pool, uint32_t cluster);
/* Usable holes become a writer's, until holes_use or holes_release. */
void holes_take(struct pool *pool, uint32_t cluster, uint16_t mask);
/* None if the leaf is not resident. */
uint16_t holes_usable(struct pool *pool, uint32_t cluster);
/* Next fit: moves *cluster to one with usable holes, or with nothing else, and leaves its leaf resident. OXE_NOENT. Suspends. */
OX_CHECKED int holes_find(struct pool *pool, bool wants_empty, uint32_t *cluster);

/* ---- cow_near.c ---- */

/* The disk is divided into zones, so that a long read finds the overwritten blocks of each together. */
#define ZONE_CLUSTERS 8u
#define ZONE_BLOCKS   ((uint64_t)ZONE_CLUSTERS * COW_BLOCKS)

struct zone_share {
	uint32_t zone;
	unsigned blocks;
};
/* The zone that has most of an entry's data. */
struct zone_share entry_zone(const struct cow_entry *e);
/* How many clusters of the disk have some of it. */
unsigned entry_cluster_count(const struct cow_entry *e);

struct hole_run {
	uint32_t cluster;
	uint16_t mask; /* 0: there is none */
};
/* The cluster's first `count` usable holes in a row. */
struct hole_run holes_run(struct pool *pool, uint32_t cluster, unsigned count);
/* Such a run: in the cluster with the most of the entry's data that has one; in its zone, but not in an empty cluster. */
struct hole_run holes_beside(struct pool *pool, const struct cow_entry *e, unsigned count);
struct hole_run holes_in_zone(struct pool *pool, const struct cow_entry *e, unsigned count);

/* ---- cow_scatter.c ---- */

/* As io_batch_run, for reads. Suspends. */
OX_CHECKED int scattered_read(struct pool *pool, struct io_batch *b);
/* The same by a helper, which then asks `is_intact` too (H1 in rt/helpers.h). False: there is none, or something is wrong, and the batch is as it was. */
bool scattered_read_helped(struct pool *pool, struct io_batch *b, uint64_t len_bytes,
			   bool (*is_intact)(const void *ctx), const void *ctx);

/* ---- cow_alloc.c ---- */

struct cluster_set {
	uint64_t cluster_count;
	uint8_t bits[];
};

static inline bool cluster_is_in(const struct cluster_set *set, uint32_t cluster)
{
	return cluster < set->cluster_count && set->bits[cluster / 8] >> cluster % 8 & 1;
}

/* Blocks of one logical cluster that need places. */
struct placement {
	uint16_t mask;
	uint64_t home;	       /* where block 0 would lie if they lay beside their neighbours; 0: unknown */
	struct cow_entry near; /* what the volume has in that cluster, as far as it is known */
	uint64_t stream;       /* alloc_stream_number() */
	bool begins_zone;      /* it is the first of a zone's worth of new data in a row */
	const struct cluster_set *avoided;
	uint16_t taken;
	bool is_unbacked; /* they are a cluster of a sparse file that has no space until it is written */
	struct cow_entry entry; /* gets the addresses */
};

enum {
	ALLOC_GROWS = 1,  /* it frees less than it takes, so the reserve is not for it */
	ALLOC_BACKED = 2, /* only blocks that are known to have space under them */
	/* For the defragmenter, which no write waits for: only the home if there is one, else only holes outside `avoided` if that is set, else only a
 * whole cluster. */
	ALLOC_IDLE = 4,
	ALLOC_GUESSED = 8,  /* ALLOC_GROWS is only assumed, because its leaf is not loaded yet */
	ALLOC_RESERVE = 16, /* VOL_USE_RESERVE */
	ALLOC_REBUILD = 32, /* VOL_IS_REBUILD */
};

struct allocator *allocator_new(struct pool *pool);
void allocator_free(struct allocator *a);
/* The same for the clusters of each 512 KiB of a volume. */
uint64_t alloc_stream_number(const struct volume *v, uint64_t index);
/* The most clusters that one call may ask for. */
uint32_t alloc_clusters_max(const struct pool *pool);
/* Empty ones, and free ones that data may have. */
uint64_t alloc_whole_clusters(const struct pool *pool, uint64_t free_max);
/* Is there so much space that a write need not know whether it grows? */
bool alloc_is_easy(const struct pool *pool);
/* Should a cluster stay in the reserve if so many more free blocks make it empty? */
bool alloc_keeps_cluster(const struct pool *pool, unsigned freed_blocks, bool is_overwritten);
/* All or nothing. OXE_NOSPC. Suspends. */
OX_CHECKED int alloc_take(struct pool *pool, struct placement *places, size_t count, unsigned flags);
/* Is there so much space that no write will miss a run? */
bool alloc_spares_runs(const struct pool *pool);
/* For the defragmenter: places the blocks in a row, in this order. It waits for no reader, so the caller may hold a ticket. OXE_NOSPC. Suspends. */
OX_CHECKED int alloc_run_take(struct pool *pool, struct placement *places[static RUN_CLUSTERS]);
/* In place of alloc_end, if writing them has failed: a sparse file may have no space under their clusters (W5). Suspends. */
void alloc_run_return(struct pool *pool, struct placement *places[static RUN_CLUSTERS]);
/* A record has used these blocks, and the others go back. Harmless if it has none. */
void alloc_end(struct pool *pool, struct placement *p, uint16_t used);

/* ---- cow_change.c: the fold ---- */

/* With room for so many records, which are appended one at a time. Suspends. */
OX_CHECKED int change_begin(struct pool *pool, uint32_t records, struct journal_room *room);
/* Returns what is left of it. */
void change_end(struct pool *pool, struct journal_room *room);
/* For one cluster, and without a layer yet. `data` has the mask's first block, and the others at their distances from it; NULL: no hashes. */
void record_set_init(struct record_blocks_set *r, uint32_t index, uint16_t mask, const struct cow_entry *e,
		     const uint8_t *data);
void record_set_entry(const struct record_blocks_set *r, struct cow_entry *out);
/* A try that commits a SET or a MOVE for as much of its range as it can, and lowers its end to that. Sets *seq if anything has changed.
 * With OXE_NOSPC nothing has, and the end is that of what was refused. */
OX_CHECKED int change_try(struct fetch *f, struct record_range *r, bool may_grow, struct journal_room *room,
			  uint64_t *seq);
/* Any other record. Suspends only for pages. */
OX_CHECKED int change_commit(struct pool *pool, const struct record_head *record, struct journal_room *room);
/* For recovery: all of a record, but for the blocks `left_out`. Suspends. */
OX_CHECKED int change_replay(struct pool *pool, const struct record_head *record, uint16_t left_out);

/* ---- cow_replay.c ---- */

void verdicts_free(struct cow *cow);

/* ---- cow_read.c ---- */

/* Adds the requests for blocks of an entry. `data` is as for record_set_init. */
void entry_io_add(struct pool *pool, struct io_batch *b, enum rt_io_op op, const struct cow_entry *e,
		  uint16_t mask, const uint8_t *data);
/* Runs them, and verifies nothing. `cluster_data` has block 0. Suspends. */
OX_CHECKED int entry_io(struct pool *pool, enum rt_io_op op, const struct cow_entry *e, uint16_t mask,
			uint8_t *cluster_data);

/* ---- cow_copy.c ---- */

/* Gives blocks new places without a lock: the data is written first, and counts only for blocks that have not changed meanwhile. */
struct block_copy {
	struct pool *pool;
	struct lookup source;
	struct placement place; /* its entry has the source's checksums, which may be changed */
	uint8_t *data;		/* a cluster, for the caller to fill */
	struct journal_room room;
	uint32_t ticket;
	bool has_ticket;
	bool stays; /* the blocks keep their places and their bytes, and only get other checksums */
};
/* Takes places for source.mask, and then looks the source up. Needs block_copy_end also if it fails. Suspends. */
OX_CHECKED int block_copy_begin(struct block_copy *c, unsigned alloc_flags);
/* Reads blocks of the source, and returns those that match their checksums. Their copies get the pool's kind of checksum. Suspends. */
uint16_t block_copy_read(struct block_copy *c, uint16_t mask);
/* Stores the blocks of *mask in `into`, or if that is NULL in the layer that has them. *mask becomes those that counted. It does not wait for the
 * journal. Suspends. */
OX_CHECKED int block_copy_commit(struct block_copy *c, struct layer *into, uint16_t *mask);
void block_copy_end(struct block_copy *c);
/* Copies a run of a layer to one place, in the same way. A damaged block stays for the scrub. OXE_NOSPC: there is no such place. Suspends. */
OX_CHECKED int run_copy(struct pool *pool, struct layer *l, uint32_t run, uint64_t *copied_bytes);

#endif
