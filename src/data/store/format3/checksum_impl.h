/*
 * checksum_impl.h: what the files behind checksum.h share.
 *
 *     checksum_io.c      reads and writes of data                checksum_cache.c   the table's pages in memory
 *     checksum_log.c     the log in scratch memory               checksum_sync.c    the header, and writing pages back
 *     checksum_scan.c    comparing data that is on the disk       checksum_table.c   the table's space; opening and closing
 *     checksum_repair.c  finding and repairing damaged blocks    checksum_journal.c what a flush stores
 *     checksum_state.c   whether a block is right, unverified or damaged
 *     checksum_accept.c  accepting all unverified blocks of a local volume
 */
#ifndef OXBOW_DATA_STORE_CHECKSUM_IMPL_H
#define OXBOW_DATA_STORE_CHECKSUM_IMPL_H

#include "data/store/placeholder.h"
#include "data/store/cache_quota.h"
#include "data/store/format3/checksum.h"

#define CHECKSUM_ERRORS_REMEMBERED 64u

struct checksum_page {
	struct hnode node;
	struct checksums *cs;
	struct list link; /* dirty: in cs->dirty_pages. Clean and not pinned: in cs->idle_pages */
	uint32_t index, pins;
	bool is_loading, is_dirty;
	bool is_unread; /* the disk returned an error, so it has no checksums until a later read succeeds */
	bool is_unwritten,
		is_reserving; /* the disk has no such page, and perhaps no space under it; that is being made */
	bool has_waited;      /* for that */
	bool has_leftovers;   /* its place on the disk still holds other data */
	uint16_t locked[CHECKSUM_PAGE_CLUSTERS];
	struct waitq changed; /* it is loaded, or blocks were unlocked */
	struct rt_io io;
	struct checksum_page_disk *image;
};

struct checksum_region {
	uint32_t writers;    /* prepared */
	uint32_t writes;     /* that have ended; it only has to change */
	uint64_t written_ns; /* when the last one did */
};

/* The journal's entries of one generation. needed <= count, and stored <= count. */
struct checksum_batch {
	struct checksum_sector_disk *sectors;
	uint32_t count, stored; /* in memory; on the disk */
	uint32_t needed;	/* up to the last one whose write has ended */
	bool is_incomplete;	/* it has overflowed, or could not be written: a flush needs the pages */
};

/* Unverified blocks of one volume or snapshot that were accepted, and are not logged yet. */
struct checksum_report {
	struct uuid volume_id;
	uint64_t begin_bytes, end_bytes, blocks;
};

/* The checksums that unverified blocks of one page had, where no mark was free to keep them in the page (C5). They last as long as the process. */
struct checksum_evidence {
	struct list link;
	uint32_t page_index;
	uint32_t sums[CHECKSUM_PAGE_CLUSTERS][CHECKSUM_BLOCKS];
};

struct checksums {
	struct pool *pool;
	uint32_t page_count; /* that are in use: blocks beyond them have no checksums */
	uint32_t summed_pages,
		stored_summed_pages; /* as in checksum_header_disk; the second is for the header */
	uint32_t region_pages;
	uint64_t session, sequence;
	struct fmutex header_lock, sync_lock;
	struct checksum_regions dirty;
	struct checksum_regions durable; /* of these, the header on disk has for certain */
	struct checksum_regions suspect;
	struct checksum_regions summed; /* no longer suspect, but their pages are not flushed yet */
	struct checksum_region regions[CHECKSUM_REGIONS];
	uint64_t writes, failed_writes;

	struct htab pages;
	struct list idle_pages, dirty_pages; /* the least recently used first */
	struct cache_quota quota;
	struct checksum_page_disk *spare_image; /* of the last evicted page: aligned memory is slow to get */
	uint32_t dirty_max; /* it borrows nothing, because a start after a kill reads every dirty page */
	uint32_t dirty_count;
	struct waitq pages_written;

	struct checksum_log *log;
	uint64_t log_capacity;	   /* a power of two */
	uint64_t *log_journal_seq; /* in the log; NULL: it has no space for that */
	bool log_is_scratch;
	struct list logged_writes;
	uint32_t unlogged_writes; /* in flight */
	uint64_t distrusts,
		distrust_position; /* how often a region became untrusted; the log's head at the last time */

	/* A batch may be written only if the header has its generation or the one before: it takes the place of the one before that. */
	uint64_t generation, header_generation;
	struct checksum_batch batches[2]; /* by generation % 2 */
	struct fmutex journal_lock;

	struct waitq sync_work, scan_work;
	bool was_interrupted; /* regions were suspect when the pool was opened */
	bool is_open;	      /* recovery is over, and the pool may be written */
	bool has_recovered; /* blocks that recovery is about to settle, so its flush must store their checksums (C8) */
	bool sync_sleeps, is_stopping;
	bool has_news; /* a page has changed without a write of data, so no dirty region will cause its sync */
	uint64_t scan_not_before_ns;
	bool scan_is_void;	       /* a page could not be written since the region under way was begun */
	struct rt_group fibers, loads; /* flushes count among the fibers */

	struct list evidence;
	uint32_t evidence_count;

	struct checksum_regions unowned; /* have unverified blocks whose volumes are not known yet */
	struct uuid *owners;		 /* see pool_unverified_volume */
	size_t owner_count, owner_capacity;

	struct checksum_report report;
	uint32_t boot; /* as in the header */
	uint64_t errors, unverified_blocks, accepted_blocks, misses;
	uint64_t error_blocks[CHECKSUM_ERRORS_REMEMBERED], error_logged_ns;
};

static inline bool regions_have(const struct checksum_regions *r, uint32_t region)
{
	return r->bits[region / 8] >> region % 8 & 1;
}

static inline void regions_put(struct checksum_regions *r, uint32_t region, bool is_in)
{
	r->bits[region / 8] = (uint8_t)((r->bits[region / 8] & ~(1u << region % 8)) | is_in << region % 8);
}

static inline bool regions_are_none(const struct checksum_regions *r)
{
	return bytes_are_zero(r->bits, sizeof(r->bits));
}

static inline struct checksum_regions regions_union(const struct checksum_regions *a,
						    const struct checksum_regions *b)
{
	struct checksum_regions both;
	for (size_t i = 0; i < sizeof(both.bits); i++)
		both.bits[i] = a->bits[i] | b->bits[i];
	return both;
}

static inline uint32_t region_of_page(const struct checksums *cs, uint32_t page_index)
{
	return page_index / cs->region_pages % CHECKSUM_REGIONS;
}

static inline void checksum_unverified_count(const struct checksum_page *p)
{
	p->cs->unverified_blocks++;
	regions_put(&p->cs->unowned, region_of_page(p->cs, p->index), true);
}

static inline uint32_t checksum_page_sum(const struct checksum_page *p, uint32_t cluster, unsigned block)
{
	return le32_get(p->image->sums[cluster % CHECKSUM_PAGE_CLUSTERS][block]);
}

/* ---- checksum_state.c ---- */

enum block_state { BLOCK_RIGHT, BLOCK_UNVERIFIED, BLOCK_DAMAGED };

/* Of a block whose data has the checksum `found`. Only RIGHT is certain unless the block is locked. None of these suspends. */
enum block_state checksum_block_state(const struct checksum_page *p, uint32_t cluster, unsigned block,
				      uint32_t found);
/* Could a crash or a failed write explain a mismatch there? */
bool checksum_block_is_in_doubt(const struct checksum_page *p, uint32_t cluster, unsigned block);
bool checksum_block_is_marked(const struct checksum_page *p, uint32_t cluster, unsigned block,
			      enum checksum_mark_kind kind);
/* False: the page has no space for another mark. */
bool checksum_block_mark(struct checksum_page *p, uint32_t cluster, unsigned block,
			 enum checksum_mark_kind kind);
/* Without the sync that makes the mark durable: for a caller that tells the journal about the block itself. */
bool checksum_block_mark_in_page(struct checksum_page *p, uint32_t cluster, unsigned block,
				 enum checksum_mark_kind kind);
bool checksum_page_has_marks(const struct checksum_page *p);
void checksum_block_unmark(struct checksum_page *p, uint32_t cluster, unsigned block);
/* The block's checksum, or if that is CHECKSUM_INTERRUPTED, the one that was kept for it. */
uint32_t checksum_block_evidence(const struct checksum_page *p, uint32_t cluster, unsigned block);
/* Of a block that has just become CHECKSUM_INTERRUPTED. With that as `sum`, what was kept for it is forgotten. */
void checksum_evidence_keep(struct checksum_page *p, uint32_t cluster, unsigned block, uint32_t sum);

/* ---- checksum_io.c ---- */

/* Logs the unverified blocks that were accepted since the last time. Does not suspend. */
void checksum_report_log(struct checksums *cs);

/* ---- checksum_repair.c ---- */

/* C10. Does another volume's replica read the handle's block, which lies in that cluster? True also if the map cannot tell. Suspends. */
bool checksum_block_is_shared(const struct vol *vol, uint64_t offset_bytes, uint32_t cluster);

/* ---- checksum_cache.c ---- */

void checksum_pages_init(struct checksums *cs);
/* Pinned, and perhaps still loading. Does not suspend. */
struct checksum_page *checksum_page_pin(struct checksums *cs, uint32_t index);
/* Pinned and loaded; one that cannot be read has only unknown checksums. Suspends. */
struct checksum_page *checksum_page_get(struct checksums *cs, uint32_t index);
/* Makes a pinned page as checksum_page_get returns it. Suspends. */
void checksum_page_wait(struct checksum_page *p);
void checksum_page_unpin(struct checksum_page *p);
/* Of a pinned page. The block loses its mark. Neither suspends. */
void checksum_page_set(struct checksum_page *p, uint32_t cluster, unsigned block, uint32_t sum);
void checksum_page_dirty(struct checksum_page *p);
void checksum_blocks_lock(struct checksum_page *p, uint32_t cluster, uint16_t mask); /* Suspends. */
void checksum_blocks_unlock(struct checksum_page *p, uint32_t cluster, uint16_t mask);
/* Before the first write of data under a pinned page: a full file system or thin disk must refuse that, and not the page later on. Suspends. */
OX_CHECKED int checksum_page_reserve(struct checksum_page *p);
/* Waits while too many pages are dirty. OXE_FAILED. */
OX_CHECKED int checksum_pages_throttle(struct checksums *cs);
/* Writes every page that is dirty now. An error fails the pool; without space under it, the page's region becomes suspect. Suspends. */
void checksum_pages_write(struct checksums *cs);
void checksum_pages_free(struct checksums *cs);

/* ---- checksum_log.c ---- */

/* Attaches the log, or a new one if it does not continue the header that was read, and decides which regions are suspect (C4). */
void checksum_log_open(struct checksums *cs, bool has_header, uint64_t journal_seq);
void checksum_log_replay(struct checksums *cs); /* Suspends. */
void checksum_log_close(struct checksums *cs);
/* None of these suspends. */
void checksum_log_begin(struct checksums *cs, struct checksum_write *w);
void checksum_log_end(struct checksums *cs, struct checksum_write *w);
void checksum_log_distrust(struct checksums *cs, uint32_t region);
void checksum_log_header_written(struct checksums *cs);
void checksum_log_void(struct checksums *cs);
bool checksum_log_is_filling(const struct checksums *cs);
/* Around checksum_pages_write: what the pages had at the cut leaves the log. */
struct checksum_log_cut {
	uint64_t position, distrusts;
	bool has_unlogged_writes;
};
struct checksum_log_cut checksum_log_cut(const struct checksums *cs);
void checksum_log_release(struct checksums *cs, const struct checksum_log_cut *cut);

/* ---- checksum_journal.c ---- */

/* Replays what the journal has for suspect regions, and starts a new generation. Suspends. */
void checksum_journal_open(struct checksums *cs);
void checksum_journal_close(struct checksums *cs);
/* None of these suspends. */
void checksum_journal_begin(struct checksums *cs, struct checksum_write *w);
void checksum_journal_end(struct checksums *cs, struct checksum_write *w, int err);
/* A page has changed in a way that no batch records, so the next flush must store it. */
void checksum_journal_bypass(struct checksums *cs);
bool checksum_journal_is_filling(const struct checksums *cs);
/* Before checksum_pages_write: once those pages are flushed, the header may have the generation that this returns. */
uint64_t checksum_journal_cut(struct checksums *cs);

/* ---- checksum_sync.c ---- */

/* For a new table, before a checkpoint lists it. Without a header, a crash would leave the existing data unverified. Suspends. */
void checksum_header_create(struct pool *pool);
/* False: there is no valid one, and every region is suspect. Suspends. */
bool checksum_header_read(struct checksums *cs);
/* Makes the regions as small as the pool's size allows. Only while none is dirty or suspect. */
void checksum_regions_fit(struct checksums *cs);
/* C1. Suspends. */
OX_CHECKED int checksum_region_dirty(struct checksums *cs, uint32_t region);
#define CHECKSUM_IDLE_NS NARROW(5 * NS_PER_S, 2 * NS_PER_S)
/* With sync_lock. Makes the pages durable, and clears the bits of regions that have had no write for idle_ns (C2). Suspends. */
OX_CHECKED int checksum_sync(struct checksums *cs, uint64_t idle_ns);
void checksum_sync_fiber(void *arg);
/* Something has changed. Does not suspend. */
void checksum_sync_poll(struct checksums *cs);

/* ---- checksum_scan.c ---- */

void checksum_scan_fiber(void *arg);
/* Empties `unowned`. It reads the maps, and no data. */
void checksum_owners_find(struct checksums *cs);

#endif
