/*
 * cow_journal_end.c: how far the journal was written, in memory that outlives the process.
 *
 * On the disk, a damaged or lost end looks like one that was never written. After a reboot the replicas expect that; after a kill, this tells them (V11).
 */
#include "base/log.h"
#include "data/store/cow/cow_impl.h"
#include "rt/rt_scratch.h"

struct journal_end {
	struct uuid pool_id;
	uint64_t
		seq; /* UINT64_MAX once writes were lost: some replicas may not be opened before the next kill */
};

void cow_journal_end_open(struct pool *pool, uint64_t seq)
{
	size_t len_bytes = PAGE_BYTES;
	struct journal_end *end = !pool->options.read_only ? rt_scratch_attach(pool->disk, &len_bytes) : NULL;
	if (end && len_bytes != PAGE_BYTES) { /* what format 3 kept there */
		rt_scratch_remove(pool->disk);
		len_bytes = PAGE_BYTES;
		end = rt_scratch_attach(pool->disk, &len_bytes);
	}
	if (!end || len_bytes != PAGE_BYTES)
		return;
	if (uuid_equal(&end->pool_id, &pool->ident.id) && end->seq > seq) {
		pool->has_lost_writes = true;
		LOG_ERROR("pool.journal_short",
			  "the end of the journal is damaged or was rolled back: its writes may be lost, as "
			  "in a power cut",
			  F_UUID("pool", &pool->ident.id), F_U64("block", seq + 1));
	}
	*end = (struct journal_end){pool->ident.id, pool->has_lost_writes ? UINT64_MAX : seq};
	pool->cow->journal_end = end;
}

void cow_journal_written(struct pool *pool, uint64_t seq)
{
	if (pool->cow->journal_end && !pool->has_lost_writes)
		pool->cow->journal_end->seq = seq;
}

void cow_journal_end_close(struct pool *pool)
{
	/* After a start that failed, no replica has heard of the loss. */
	if (pool->cow->journal_end && !(pool->failed && pool->has_lost_writes))
		rt_scratch_remove(pool->disk);
	pool->cow->journal_end = NULL;
}
