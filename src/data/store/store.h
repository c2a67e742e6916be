/*
 * store.h: the pool from inside: what the files of this room share. Everything outside uses pool.h.
 *
 *     pool.c        format, identify, open, close, grow, stats         vol.c         open handles; reads
 *     recover.c     superblock -> replay -> verify -> ready            vol_write.c   writes and zeroes, up to cow/
 *     checkpoint.c  freeze, write, superblock                          volume.c      create, clone, snapshot, revert, delete ...
 *     record.c      the fold: what each record makes true              job.c         background work: merge, flatten and drop
 *     catalog.c     volumes and layers in memory and in pages          check.c       everything reachable against what is marked
 *     journal.c     the ring                                           flush.c       shared flushes, the flush mark
 *     space.c       clusters                                           discard.c     free clusters go back to the device
 *     cache.c       metadata pages in memory                           metapage.c    metadata pages on disk
 *
 * Data and maps are in cow/. What only an imported pool has is in migrate/.
 *
 * The state of a pool is the fold of its records over its last checkpoint. A live operation does:
 *
 *     prepare   bring in every page the record will touch, take locks, reserve journal room      may suspend, may fail
 *     commit    append the record and apply it to memory, in one breath                          never suspends, never fails
 *     wait      for the journal block (and the data) to be written; then others may see it
 *
 * and recovery does prepare and apply for each record it reads. There is no other way to change metadata.
 */
#ifndef OXBOW_DATA_STORE_STORE_H
#define OXBOW_DATA_STORE_STORE_H

#include "base/htab.h"
#include "data/store/cache.h"
#include "data/store/catalog.h"
#include "data/store/journal_format.h"
#include "data/store/pool.h"
#include "data/store/space.h"
#include "data/store/table_runs.h"

struct journal;
struct flush;
struct checkpoint;
struct jobs;
struct discard;
struct import;
struct metapages;
struct super;

/* The top of a chain of layers. A walk asks again after it suspends, since a snapshot may change it. */
typedef struct layer *resolve_top_fn(void *ctx);

struct pool {
	struct rt *rt;
	struct rt_disk *disk;
	struct pool_options options;
	struct pool_ident ident; /* generation: of the newest durable superblock */
	uint64_t created_wall_ns, cluster_count, first_cluster, journal_blocks;
	uint64_t features;    /* of the next superblock */
	uint64_t dirty_limit; /* pages that may be dirty before writers wait for a checkpoint */
	bool failed, closing;
	bool has_lost_writes; /* see pool_checksum_stats */
	uint64_t
		disk_full_ns; /* when the file system below last refused a write for lack of space; 0: it has space */
	uint64_t
		margin_refused_ns; /* when a write was last refused to leave that file system its margin; 0: never */
	bool is_cramped; /* there is no space under the pool's file for more metadata (checkpoint.c) */
	bool recovering; /* nothing has been written yet: pages that cannot be read are given up (metapage.c) */
	bool replaying; /* recovery folds the journal: what a record is about may be lost (record.c) */
	uint32_t open_handles;
	/* The pool whose checkpoint this one is (pool_look); NULL: it is a pool of its own. */
	struct pool *looks_at;
	uint64_t pin;	       /* of that one's metadata pages */
	struct rt_group looks; /* those that look at this one */

	struct cache *cache;
	struct space *space;
	struct metapages *metapages;
	struct journal *journal;
	struct flush *flush;
	struct catalog *catalog;
	struct checkpoint *checkpoint;
	struct jobs *jobs;
	bool may_have_flattens; /* if not, the jobs need not look through all volumes after each deletion */
	struct discard *discard;
	uint64_t
		chain_changes; /* of sealed layers and the shapes of chains: what was remembered before may be wrong */
	struct readahead *readahead;
	struct cow *cow;
	struct table table;    /* of the next superblock */
	struct import *import; /* NULL: it had no old maps when it was opened */
	struct fmutex control; /* one control operation at a time */
	struct pool_trash {
		uint32_t entry_count, snapshot_count;
		uint64_t held_bytes, counts;
		bool is_counted;  /* held_bytes and snapshot_count are up to date */
		bool had_entries; /* at the last count */
		bool is_evicting; /* the jobs may still be freeing a deleted entry */
		bool is_awaited;  /* a write has had to wait for that, so other jobs give way */
	} trash;
	uint64_t points_awaited_until_ns; /* see vol_write.c */

	uint64_t recovery_ns, recovery_records, recovery_blocks_verified, recovery_blocks_rejected;
	uint32_t
		pages_lost; /* metadata pages that were needed and could not be believed, beside those of maps */
	uint32_t pages_disowned; /* of these, known to be lost when the checkpoint was written */
	bool has_met_damaged_map;
	uint64_t *given_up; /* pages that could not be read */
	size_t given_up_count;
	bool has_waited;	 /* for a page to become readable */
	bool overruling;	 /* the superblock before leads to records that recovery rejected */
	uint64_t records_lost;	 /* replayed about something lost */
	uint64_t contradictions; /* pool_contradicted */
	uint64_t check_pages_read, check_pages_total; /* of the check under way; 0: there is none */
	/* The log has that it cannot be believed: whoever needs the page asks for it again and again. */
	uint64_t told_page;
};

/* What cannot be read is asked for again, so often. */
#define READ_TRIES   5u
#define READ_WAIT_NS (200 * NS_PER_MS)

/* Memory for device requests: payload, or as much as something counts. NULL: the caller returns OXE_NOMEM and has changed nothing, or
 * does without. A single page is page_image_alloc, small things are mem_alloc: these stop the process (base.h). */
static inline void *io_alloc(size_t len_bytes)
{
	return aligned_alloc(RT_IO_ALIGN, len_bytes);
}

/* A device error that leaves memory ahead of the disk: stop acknowledging, wake everybody. Logged here, once. */
void pool_fail(struct pool *pool, int err, const char *why);

/* S9: something is given back that is free already: pages that are each believed disagree. It stays free, and the pool goes on; the first time is
 * logged, checks tell of it, and nothing is discarded any more. `what` is "cluster" or "page". */
void pool_contradicted(struct pool *pool, const char *what, uint64_t number);

/* Metadata in memory as before anything was read: for recovery, which may have to begin again. */
void pool_state_reset(struct pool *pool);

/* Is it a file or a thin device, which may have less space than it has bytes? */
static inline bool disk_is_thin(const struct rt_disk *disk)
{
	const struct rt_disk_info *info = rt_disk_info(disk);
	return info->is_block_device ? info->is_thin_device : !info->is_memory;
}

static inline bool pool_is_thin(const struct pool *pool)
{
	return disk_is_thin(pool->disk);
}

/* May a layer have entries in its old map (migrate/migrate.h)? */
static inline bool pool_is_importing(const struct pool *pool)
{
	return pool->features & SUPER_HAS_OLD_MAPS;
}

/* A user's name or a system's. */
static inline int pool_any_name_check(const char *name)
{
	return pool_name_is_system(name) ? pool_system_name_check(name) : pool_name_check(name);
}

/* Limits that follow from the pool's size. */
void pool_size_limits(struct pool *pool);

/* ---- record.c: the fold ---- */

/* Pages pinned so that applying a record cannot need I/O. */
struct pins {
	struct page *pages[2 + PAGE_ENTRIES];
	uint32_t count;
};
void pins_release(struct pins *pins);
/* Load and pin what applying `record` to the state as it is now will touch. Suspends. */
OX_CHECKED int record_prepare(struct pool *pool, const struct record_head *record, struct pins *pins);
/* Make it true in memory. OXE_CORRUPT if it contradicts the state: only recovery may see that. Does not suspend.
 *
 * S9: recovery may meet records about what is lost, a layer or volume of a damaged catalog or a map page that cannot be believed.
 * They change what can be changed. A cluster they give to someone is in use from then on, and one they give back stays so: what is
 * lost may own it. What could not be noted is disowned, lest it be believed later without this record. */
OX_CHECKED int record_apply(struct pool *pool, uint64_t seq, const struct record_head *record);
/* Is the record long enough for its type, and its numbers sane? For bytes from disk (record_check.c). */
OX_CHECKED int record_check(const struct record_head *record);
/* Append and apply: the commit of a live operation. Needs a journal reservation; returns the journal block. */
uint64_t record_commit(struct pool *pool, const struct record_head *record);

/* A record on its way, for operations that look once more between what suspends and the commit: a record says what is so when it
 * commits, and volumes are opened, renamed or gone while an operation waits for room. */
struct record_try {
	struct pins pins;
	uint32_t reserved_records, reserved_blocks;
};
/* Reserve and prepare. What prepare does not look at (record.c) may be put into the record later. Suspends. */
OX_CHECKED int record_begin(struct pool *pool, const struct record_head *record, struct record_try *t);
/* As record_end, but waits for nothing, so that another record can follow at once. */
uint64_t record_finish(struct pool *pool, const struct record_head *record, struct record_try *t);
/* Instead of the end. Does not suspend. */
void record_give_up(struct pool *pool, struct record_try *t);
/* Commits in one breath with the caller, then waits until it is written; with `durable` also flushed. Suspends. */
OX_CHECKED int record_end(struct pool *pool, const struct record_head *record, struct record_try *t,
			  bool durable);
/* Begin and end. For operations of which nothing can change meanwhile. Suspends. */
OX_CHECKED int record_do(struct pool *pool, const struct record_head *record, bool durable);

static inline uint64_t number_get(struct number_disk n)
{
	return (uint64_t)n.high << 32 | n.low;
}

static inline struct number_disk number_of(uint64_t n)
{
	return (struct number_disk){.low = (uint32_t)n, .high = (uint32_t)(n >> 32)};
}

/* ---- checkpoint.c ---- */

struct checkpoint *checkpoint_new(struct pool *pool);
void checkpoint_free(struct checkpoint *c);
void checkpoint_start(struct checkpoint *c, uint64_t replay_seq);
/* Once what recovery found is durable: until then a cluster that it took for free may be needed by the next one. Does not suspend. */
void checkpoint_larder_start(struct checkpoint *c);
void checkpoint_stop(struct checkpoint *c); /* waits for a running one to end. Suspends. */
void checkpoint_ask(struct pool *pool);
void checkpoint_ask_spread(struct pool *pool); /* its writes take their time, unless somebody waits */
/* Called after each commit: asks when the journal or the dirty pages call for it. Does not suspend. */
void checkpoint_poll(struct pool *pool);
/* Are there pages for what is dirty, and a little more? Only a cramped pool has to ask, and one that is being imported. */
bool checkpoint_is_affordable(const struct pool *pool);
/* The same with so many more. */
bool checkpoint_affords(const struct pool *pool, uint64_t more_pages);
/* Wait while too many pages are dirty, or the larder lags behind them. Suspends. */
OX_CHECKED int checkpoint_throttle(struct pool *pool);
OX_CHECKED int checkpoint_wait(struct pool *pool); /* one that starts from now on. Suspends. */
void checkpoint_fail(struct checkpoint *c);
uint64_t checkpoint_count(const struct checkpoint *c);
/* After checkpoint_wait. Does not suspend. */
const struct super *checkpoint_newest(const struct checkpoint *c);

/* ---- vol.c ---- */
/* A resolve_top_fn for a chain whose top stands still: ctx is the layer. */
struct layer *resolve_from(void *ctx);

/* ---- pool_checksums.c ---- */
/* Of `count` consecutive blocks. */
void checksums_compute(const uint8_t *data, unsigned count, uint32_t *sums);
/* C11, for the difference of two checksums. */
bool checksum_is_one_flipped_bit(uint32_t difference);
/* C10. Is the layer, or one that stands on it, of a replica other than `own`? Does not suspend. */
bool layer_serves_other_replica(const struct layer *root, const struct volume *own);
/* Reads 4 KiB, and tries again at once: a passing error would keep a write that never arrived. Suspends. */
OX_CHECKED int checksum_evidence_read(struct pool *pool, void *data, uint64_t offset_bytes);
/* ---- check.c ---- */
/* A cluster, or some pages of a metadata cluster, or some blocks of another. Does not suspend. */
typedef void garbage_fn(void *ctx, uint32_t cluster, uint16_t pages);
/* Everything that a checkpoint made now has marked, and that is reachable from nowhere. OXE_CORRUPT: it may be, for there are problems:
 * nothing is to be done about it. Suspends. */
OX_CHECKED int garbage_walk(struct pool *pool, garbage_fn *fn, void *ctx);
/* Give back metadata pages that no tree names, unless a page that cannot be read may. For recovery: nothing else may run. Suspends. */
OX_CHECKED int stray_pages_free(struct pool *pool);

/* ---- recover.c ---- */
OX_CHECKED int pool_recover(struct pool *pool);
/* What this superblock says, and no record after it. Suspends. */
OX_CHECKED int pool_load(struct pool *pool, const struct super *s);

/* ---- pool.c ---- */
/* The pool as of a checkpoint made now, as another one that is only read: for check.c. It is worth nothing once pool_look_holds says no, which it
 * does when the pool has failed, is being closed, or needs the space. Suspends. */
OX_CHECKED int pool_look(struct pool *pool, struct pool **out);
bool pool_look_holds(const struct pool *look);
void pool_look_end(struct pool *look);
/* With pool->control. Holds the jobs and the writers of all volumes, and suspends until those under way have ended. */
void pool_writers_pause(struct pool *pool);
void pool_writers_resume(struct pool *pool);

/* ---- job.c ---- */
struct jobs *jobs_new(struct pool *pool);
void jobs_free(struct jobs *j);
void jobs_start(struct jobs *j);
void jobs_stop(struct jobs *j);
/* A layer lost its name or a child, or a volume began flattening: there may be work. Does not suspend. */
void jobs_kick(struct jobs *j);
/* Hold the worker between steps, for check; counted. jobs_pause suspends until the step under way has ended. */
void jobs_pause(struct jobs *j);
void jobs_resume(struct jobs *j);

#endif
