/*
 * checksum_log.c: the checksums that are not yet in the table, kept where a kill does not take them (C3, C4).
 *
 * The log is a ring in scratch memory. A process can die between any two stores, so an entry is complete before `head` includes it. It is read
 * only on the machine that wrote it, so it is in that machine's byte order.
 */
#include "data/store/format3/checksum_impl.h"

#include "base/budget.h"
#include "base/crc32c.h"
#include "base/log.h"
#include "data/store/super_format.h"
#include "rt/rt_scratch.h"

#include <stdatomic.h>

#define LOG_MAGIC   0x314c5343574f4258ull /* a new layout gets another */
#define ENTRIES_MIN NARROW(1024u, 32u)
#define ENTRIES_MAX NARROW(262144u, 32u)

#define IN_FLIGHT 0x100u

struct log_entry {
	uint32_t cluster;
	uint32_t block; /* plus IN_FLIGHT until the write has ended */
	uint32_t sum;
};

struct checksum_log {
	uint64_t magic, session;
	uint64_t
		sequence; /* of a header that was written: an image of the disk from before then is not this log's */
	uint64_t tail, head;
	struct checksum_regions untrusted;
	struct log_entry entries
		[]; /* and behind them, unless release 0.2.0 made it, the last journal block that was written */
};

static struct log_entry *entry_at(const struct checksums *cs, uint64_t position)
{
	return &cs->log->entries[position & (cs->log_capacity - 1)];
}

static uint64_t power_of_two_below(uint64_t n)
{
	return 1ull << (63 - __builtin_clzll(n));
}

static bool log_continues_header(const struct checksums *cs)
{
	const struct checksum_log *log = cs->log;
	if (log->magic != LOG_MAGIC || log->session != cs->session || log->sequence > cs->sequence ||
	    log->head - log->tail > cs->log_capacity)
		return false;
	for (uint64_t at = log->tail; at != log->head; at++)
		if (entry_at(cs, at)->cluster / CHECKSUM_PAGE_CLUSTERS >= cs->page_count ||
		    (entry_at(cs, at)->block & ~IN_FLIGHT) >= CHECKSUM_BLOCKS)
			return false;
	return true;
}

static void entry_end(struct log_entry *e, uint32_t sum)
{
	e->sum = sum;
	atomic_signal_fence(memory_order_seq_cst);
	e->block &= ~IN_FLIGHT;
}

/* The process died during this write, so the block holds the old data, the new, or some of each. */
static void entry_decide(const struct checksum_page *p, struct log_entry *e)
{
	const unsigned block = e->block & ~IN_FLIGHT;
	const uint32_t old = checksum_page_sum(p, e->cluster, block);
	uint8_t *data = page_image_alloc();
	uint32_t found = CHECKSUM_INTERRUPTED;
	if (checksum_evidence_read(p->cs->pool, data,
				   ((uint64_t)e->cluster * CHECKSUM_BLOCKS + block) * POOL_BLOCK_BYTES) == 0)
		checksums_compute(data, 1, &found);
	free(data);
	if (found == e->sum || found == old)
		entry_end(e, found);
	else if (checksum_block_is_marked(p, e->cluster, block, CHECKSUM_MARK_DAMAGED))
		entry_end(e, old);
	else
		entry_end(e, CHECKSUM_INTERRUPTED);
	if (e->sum == CHECKSUM_INTERRUPTED && old != CHECKSUM_UNKNOWN)
		checksum_unverified_count(p);
}

/* Pages are asked for well ahead, or a start after random writes would read thousands of them one by one. */
void checksum_log_replay(struct checksums *cs)
{
	const struct checksum_log *log = cs->log;
	for (uint64_t at = log->tail, ahead = at; at != log->head; at++) {
		for (; ahead != log->head && cs->loads.pending < NARROW(128u, 2u); ahead++)
			(void)checksum_page_pin(cs, entry_at(cs, ahead)->cluster / CHECKSUM_PAGE_CLUSTERS);
		struct log_entry *e = entry_at(cs, at);
		struct checksum_page *p = checksum_page_get(cs, e->cluster / CHECKSUM_PAGE_CLUSTERS);
		/* Where writes are missing from the log, an entry may be older than what a flush has stored. */
		const bool is_trusted = !regions_have(&log->untrusted, region_of_page(cs, p->index));
		if (is_trusted && e->block & IN_FLIGHT)
			entry_decide(p, e);
		if (is_trusted &&
		    checksum_page_sum(p, e->cluster, e->block) != e->sum) /* else it keeps a later mark */
			checksum_page_set(p, e->cluster, e->block, e->sum);
		checksum_page_unpin(p);
		if (ahead == at)
			ahead++;
		else
			checksum_page_unpin(p);
	}
}

/*
 * An unverified block outlives restarts, so the header remembers what last lost checksums. After a power cut, a block may go back to what its old
 * checksum describes (V20). After a kill it may not, because it may hold an acknowledged write. The header has this boot before any data is written (C1).
 */
static void boot_note(struct checksums *cs, const struct checksum_regions *lost)
{
	const struct uuid *id = &cs->pool->options.boot_id;
	const uint32_t before = cs->boot & ~CHECKSUM_AFTER_POWER_CUT;
	const uint32_t now = uuid_is_nil(id) ? 0 : crc32c(0, id, sizeof(*id)) & ~CHECKSUM_AFTER_POWER_CUT;
	const bool is_after_power_cut =
		regions_are_none(lost) ? cs->boot & CHECKSUM_AFTER_POWER_CUT : before && now && before != now;
	cs->boot = now | (is_after_power_cut ? CHECKSUM_AFTER_POWER_CUT : 0);
}

void checksum_log_open(struct checksums *cs, bool has_header, uint64_t journal_seq)
{
	struct pool *pool = cs->pool;
	const uint64_t most =
		budget_fit(ENTRIES_MAX * sizeof(struct log_entry), 256) / sizeof(struct log_entry);
	uint64_t entries = power_of_two_below(u64_min(u64_max(pool->cluster_count, ENTRIES_MIN), most));
	const size_t wanted_bytes = sizeof(*cs->log) + entries * sizeof(struct log_entry) + sizeof(uint64_t);
	size_t len_bytes = wanted_bytes;
	cs->log = pool->options.read_only ? NULL : rt_scratch_attach(pool->disk, &len_bytes);
	if (cs->log && len_bytes < sizeof(*cs->log) + ENTRIES_MIN * sizeof(struct log_entry)) {
		rt_scratch_remove(pool->disk); /* not a log: a pool of format 4 was on this disk before */
		len_bytes = wanted_bytes;
		cs->log = rt_scratch_attach(pool->disk, &len_bytes);
	}
	cs->log_is_scratch = cs->log != NULL;
	if (!cs->log) {
		len_bytes = wanted_bytes;
		cs->log = mem_zalloc(len_bytes);
	}
	struct checksum_log *log = cs->log;
	cs->log_capacity = power_of_two_below((len_bytes - sizeof(*log)) / sizeof(struct log_entry));
	const size_t used_bytes = sizeof(*log) + cs->log_capacity * sizeof(struct log_entry);
	if (len_bytes >= used_bytes + sizeof(uint64_t))
		cs->log_journal_seq = (uint64_t *)(void *)((uint8_t *)log + used_bytes);

	const bool continues = has_header && log_continues_header(cs);
	/* A loss is remembered for as long as the log is, since some replicas may not be opened before the next kill. */
	const uint64_t lost = uuid_hash(&pool->ident.id) | NUMBER_END;
	pool->has_lost_writes = cs->log_journal_seq && (*cs->log_journal_seq == lost ||
							(continues && *cs->log_journal_seq > journal_seq));
	if (pool->has_lost_writes)
		LOG_ERROR("pool.journal_short",
			  "the end of the journal is damaged or was rolled back: writes that were not "
			  "flushed may be lost, as in a power cut",
			  F_UUID("pool", &pool->ident.id), F_U64("block", journal_seq + 1));
	if (continues && !pool->has_lost_writes) {
		boot_note(cs, &log->untrusted);
		cs->suspect = regions_union(&cs->suspect, &log->untrusted);
		cs->distrust_position = log->head;
		return;
	}
	boot_note(cs, &cs->dirty);
	/* The header names the new session from its next write on, which precedes any write of data (C1). */
	cs->suspect = regions_union(&cs->suspect, &cs->dirty);
	cs->session = rt_random_u64(pool->rt);
	checksum_log_void(cs);
	*log = (struct checksum_log){.session = cs->session};
	if (cs->log_journal_seq)
		*cs->log_journal_seq = pool->has_lost_writes ? lost : journal_seq;
	atomic_signal_fence(memory_order_seq_cst);
	log->magic = LOG_MAGIC;
}

void checksum_log_close(struct checksums *cs)
{
	/* After a start that failed, no replica has heard of the loss. */
	const bool keeps = cs->pool->failed && cs->pool->has_lost_writes;
	if (!cs->log_is_scratch)
		free(cs->log);
	else if (!keeps)
		rt_scratch_remove(cs->pool->disk);
}

void checksum_log_void(struct checksums *cs)
{
	cs->log->magic = 0;
	atomic_signal_fence(memory_order_seq_cst);
}

void checksums_journal_written(struct pool *pool, uint64_t seq)
{
	if (pool->checksums && pool->checksums->log_journal_seq && !pool->has_lost_writes)
		*pool->checksums->log_journal_seq = seq;
}

void checksum_log_header_written(struct checksums *cs)
{
	cs->log->sequence = cs->sequence;
}

void checksum_log_distrust(struct checksums *cs, uint32_t region)
{
	regions_put(&cs->log->untrusted, region, true);
	cs->distrusts++;
	cs->distrust_position = cs->log->head;
}

void checksum_log_begin(struct checksums *cs, struct checksum_write *w)
{
	struct checksum_log *log = cs->log;
	uint64_t at = log->head;
	w->is_logged = at - log->tail + CHECKSUM_BLOCKS <= cs->log_capacity;
	if (!w->is_logged) { /* waiting for space could deadlock with those who wait for this write */
		checksum_log_distrust(cs, region_of_page(cs, w->page->index));
		cs->unlogged_writes++;
		return;
	}
	w->log_position = at;
	list_add_tail(&cs->logged_writes, &w->link);
	for (unsigned left = w->mask; left; left &= left - 1) {
		const uint32_t block = (uint32_t)__builtin_ctz(left);
		*entry_at(cs, at++) = (struct log_entry){w->cluster, block | IN_FLIGHT, w->sums[block]};
	}
	atomic_signal_fence(memory_order_seq_cst);
	log->head = at;
}

void checksum_log_end(struct checksums *cs, struct checksum_write *w)
{
	if (!w->is_logged) {
		cs->unlogged_writes--;
		return;
	}
	list_del(&w->link);
	uint64_t at = w->log_position;
	for (unsigned left = w->mask; left; left &= left - 1)
		entry_end(entry_at(cs, at++), w->sums[__builtin_ctz(left)]);
}

struct checksum_log_cut checksum_log_cut(const struct checksums *cs)
{
	const struct list *writes = &cs->logged_writes;
	return (struct checksum_log_cut){
		.position = list_empty(writes)
				    ? cs->log->head
				    : list_first(writes, struct checksum_write, link)->log_position,
		.distrusts = cs->distrusts,
		.has_unlogged_writes = cs->unlogged_writes > 0};
}

/* Only what a cut would release counts, so that one slow write does not cause a sync at each of the others. */
bool checksum_log_is_filling(const struct checksums *cs)
{
	return checksum_log_cut(cs).position - cs->log->tail >= cs->log_capacity / 2;
}

void checksum_log_release(struct checksums *cs, const struct checksum_log_cut *cut)
{
	cs->log->tail = cut->position;
	/* An entry from before an unlogged write of the same block would be replayed over its checksum. */
	if (cs->distrusts != cut->distrusts || cut->has_unlogged_writes ||
	    cut->position < cs->distrust_position)
		return;
	for (size_t i = 0; i < sizeof(cs->suspect.bits); i++)
		cs->log->untrusted.bits[i] &= cs->suspect.bits[i] | cs->summed.bits[i];
}
