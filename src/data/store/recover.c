/*
 * recover.c: the one start path (S5).
 *
 *     superblock      the newest whole one; or the one before, if only that has all of its metadata (S9)
 *     space, catalog  as of its checkpoint
 *     scan            how far the journal goes, and the newest flush mark in it
 *     replay          every record: prepare and apply, exactly as the live pool did
 *     verify          writes past the mark count only if their data matches: cow/cow_replay.c, migrate/first_writes.c
 *     start           journal, flusher, checkpointer; make the verdict durable; jobs
 *
 * Being interrupted anywhere and starting again gives the same result: until the verdict is durable nothing is written that
 * the next recovery could take for something else, and after it the records in question are not looked at again.
 */
#include "base/log.h"
#include "data/store/cow/cow.h"
#include "data/store/discard.h"
#include "data/store/flush.h"
#include "data/store/journal.h"
#include "data/store/super.h"
#include "data/store/metapage.h"
#include "data/store/migrate/migrate.h"
#include "data/store/store.h"

struct recovery {
	struct pool *pool;
	uint64_t mark; /* records of blocks up to here need no proof */
};

/* ---- replay -------------------------------------------------------------------------------------------------------------------- */

static int replay(void *ctx, uint64_t seq, const struct record_head *record)
{
	struct recovery *r = ctx;
	struct pool *pool = r->pool;
	struct pins pins;
	int err = record_check(record);
	if (!err && record_is_cow(record)) {
		err = cow_replay(pool, seq, record);
	} else if (!err && record_is_old(record)) {
		err = old_record_replay(pool, record, seq > r->mark);
	} else if (!err) {
		err = record_prepare(pool, record, &pins) ?: record_apply(pool, seq, record);
		pins_release(&pins);
	}
	pool->recovery_records += !err;
	if (err)
		LOG_ERROR("pool.replay_failed", "a journal record contradicts the checkpoint",
			  F_UUID("pool", &pool->ident.id), F_U64("block", seq), F_U64("type", record->type),
			  F_ERR(err));
	return err;
}

/* ---- all of it ------------------------------------------------------------------------------------------------------------------ */

static void adopt(struct pool *pool, const struct super *s)
{
	pool->ident.id = s->pool_id;
	memcpy(pool->ident.name, s->name, sizeof(pool->ident.name));
	pool->ident.generation = s->generation;
	pool->ident.format_version = s->version;
	pool->created_wall_ns = s->created_wall_ns;
	pool->cluster_count = s->cluster_count;
	pool->ident.size_bytes = s->cluster_count * POOL_CLUSTER_BYTES;
	pool->journal_blocks = s->journal_blocks;
	pool->features = s->features;
	pool->table = s->table;
	pool->first_cluster =
		JOURNAL_FIRST_CLUSTER + s->journal_blocks * JOURNAL_BLOCK_BYTES / POOL_CLUSTER_BYTES;
	pool_size_limits(pool);
}

int pool_load(struct pool *pool, const struct super *s)
{
	adopt(pool, s);
	int err = metapages_load(pool->metapages, s->usage_page, s->usage_pages);
	if (!err)
		err = space_load(pool->space, s->bitmap);
	if (!err)
		err = cow_load(pool, s->holes);
	return err ? err : catalog_load(pool->catalog, s->catalog, s->next_number);
}

static int replay_journal(struct recovery *r, const struct super *s, struct journal_position *at)
{
	struct pool *pool = r->pool;
	struct journal_position start = {
		.last_seq = s->replay_seq - 1, .chain = s->replay_chain, .settled_seq = s->replay_seq - 1};
	*at = start;
	int err = journal_scan(pool, s->journal_blocks, at, UINT64_MAX, NULL, NULL);
	r->mark = at->settled_seq;
	if (!err && s->version == POOL_FORMAT)
		err = cow_writes_verify(pool, &start, at);
	pool->replaying = true;
	if (!err)
		err = journal_scan(pool, s->journal_blocks, &start, at->last_seq, replay, r);
	pool->replaying = false;
	return err || !pool->records_lost ? err : catalog_disown_lost(pool->catalog);
}

static uint64_t features_wanted(const struct pool *pool)
{
	return SUPER_VERIFIES | (pool->options.stores_crcs ? 0 : SUPER_HAS_HASHES);
}

/* Would opening it make it unreadable for the release that wrote it? A pool of generation 1 has just been formatted. */
static bool needs_import(const struct pool *pool, const struct super *s)
{
	return s->version != POOL_FORMAT || (s->generation > 1 && (features_wanted(pool) & ~s->features));
}

/* From here on nobody may look at those records again. With nothing rejected
 * a durable flush mark says that they need no proof. With something rejected only a checkpoint can, and a second one, so that
 * the fallback superblock does not need them either. The first of the two says that it overrules: should we die between them, the
 * next start rejects nothing, but a mark of its would vouch for what was rejected if the newest superblock were lost after. */
static int make_verdict_durable(struct pool *pool, const struct super *s, const struct journal_position *at)
{
	/* In the same way, both superblocks have a format or a feature before any record needs it. */
	const uint64_t features = features_wanted(pool);
	const bool overrules = pool->recovery_blocks_rejected > 0 || (s->features & features) != features;
	pool->features |= features;
	if (!overrules && !s->overrules)
		return flush_settle(pool->flush, at->last_seq);
	pool->overruling = overrules;
	int err = checkpoint_wait(pool);
	pool->overruling = false;
	return err || !overrules ? err : checkpoint_wait(pool);
}

static int start(struct recovery *r, const struct journal_position *at, const struct super *s,
		 uint64_t vouched_seq)
{
	struct pool *pool = r->pool;
	if (pool->options.read_only)
		return 0;
	int err = space_rebuild_lost(pool->space);
	if (!err)
		err = holes_rebuild_lost(pool);
	pool->recovering = false;
	if (err)
		return err;
	journal_start(pool->journal, *at);
	/* Only what both superblocks vouch for is certainly durable: a mark that was read may still be in the device's cache. */
	flush_start(pool->flush, vouched_seq);
	checkpoint_start(pool->checkpoint, s->replay_seq);
	err = make_verdict_durable(pool, s, at);
	if (err)
		return err;
	if (s->version != POOL_FORMAT)
		LOG_INFO("pool.converting",
			 "imported the pool from an older format; its maps are rewritten in the background",
			 F_UUID("pool", &pool->ident.id), F_U64("version", s->version));
	checkpoint_larder_start(pool->checkpoint);
	cow_start(pool);
	jobs_start(pool->jobs);
	discard_start(pool->discard);
	return 0;
}

/* The state as of one superblock and the journal after it. Nothing is written. */
static int fold(struct recovery *r, const struct super *s, struct journal_position *at)
{
	struct pool *pool = r->pool;
	pool_state_reset(pool);
	int err = journal_new(pool, s->journal_blocks, &pool->journal);
	if (!err)
		err = pool_load(pool, s);
	if (!err)
		import_open(pool, s);
	return err ? err : replay_journal(r, s, at);
}

static bool is_damaged(const struct pool *pool, int err)
{
	return err == OXE_CORRUPT || err == OXE_IO || pool->pages_lost > pool->pages_disowned ||
	       pool->records_lost || pool->contradictions || (!err && catalog_is_damaged(pool->catalog));
}

/* S9: the checkpoint has damaged metadata. What it replaced is still there, and the journal since then too: if that is whole,
 * nothing is lost. The newest superblock goes, so that no later checkpoint of its number is taken for it. */
static int fold_either(struct recovery *r, struct super *newest, struct super *older,
		       struct journal_position *at)
{
	struct pool *pool = r->pool;
	int err = fold(r, newest, at);
	if (!older->generation || !is_damaged(pool, err))
		return err;
	int older_err = fold(r, older, at);
	if (older_err || is_damaged(pool, 0) || at->last_seq + 1 < newest->replay_seq)
		return fold(r, newest, at);
	LOG_WARN("pool.fell_back",
		 "the latest checkpoint has damaged metadata; recovering from the previous one",
		 F_UUID("pool", &pool->ident.id), F_U64("generation", newest->generation));
	err = pool->options.read_only ? 0 : super_wipe(pool->disk, newest->generation);
	*newest = *older;
	older->generation = 0;
	return err;
}

/* The superblock that cannot be read may be the newest. If it came back after the next checkpoint has begun to write over its pages,
 * it would be believed. */
static int unreadable_super_wipe(struct pool *pool, const struct super *readable)
{
	if (pool->options.read_only)
		return 0;
	LOG_WARN("pool.super_unreadable", "one of the two superblocks is unreadable; rewriting it",
		 F_UUID("pool", &pool->ident.id), F_U64("generation", readable->generation));
	return super_wipe(pool->disk, readable->generation + 1);
}

/* Not before it is known which checkpoint it is: of one that was given up for the one before nothing is lost. */
static void damage_log(const struct pool *pool)
{
	catalog_damage_log(pool->catalog);
	if (pool->records_lost)
		LOG_ERROR("pool.records_lost", "some journal records refer to lost metadata",
			  F_UUID("pool", &pool->ident.id), F_U64("records", pool->records_lost));
}

static int recover_with(struct recovery *r, struct super *newest, struct super *older, bool unreadable)
{
	struct journal_position at;
	int err = fold_either(r, newest, older, &at);
	if (!err) {
		damage_log(r->pool);
		err = cow_replay_end(r->pool) ?: import_replay_end(r->pool);
	}
	if (!err)
		cow_journal_end_open(r->pool, at.last_seq);
	if (!err && unreadable)
		err = unreadable_super_wipe(r->pool, newest);
	if (err)
		return err;
	at.tail_seq = older->generation ? older->replay_seq : newest->replay_seq;
	/* Everything before the newest superblock is settled by it. Should it be lost, the journal must
	 * say so to the one before: a mark is due. */
	if (at.settled_seq < newest->replay_seq)
		at.settled_seq = at.tail_seq - 1;
	return start(r, &at, newest, at.tail_seq - 1);
}

int pool_recover(struct pool *pool)
{
	struct recovery r = {.pool = pool};
	struct super newest, older;
	uint64_t begin_ns = rt_now_exact_ns(pool->rt);
	bool unreadable;
	int err = super_read(pool->disk, &newest, &older, &unreadable);
	if (!err && needs_import(pool, &newest) && !pool->options.may_import && !pool->options.read_only)
		err = OXE_NOTREADY;
	pool->recovering = true;
	if (!err)
		err = recover_with(&r, &newest, &older, unreadable);
	pool->recovering = false;
	pool->recovery_ns = rt_now_exact_ns(pool->rt) - begin_ns;
	return err;
}
