/* cow_pool.c: what a pool keeps in memory for its data and maps. */
#include "data/store/cow/cow_impl.h"
#include "data/store/pool_checksums.h"
#include "data/store/pool_upkeep.h"

#define SPAN_BUFFERS_BYTES (32 * MiB)

struct cow *cow_new(struct pool *pool)
{
	struct cow *cow = mem_zalloc(sizeof(*cow));
	cow->holes = holes_new(pool);
	cow->allocator = allocator_new(pool);
	cow->filters = filters_new(pool);
	cow->span_buffers = rt_bufpool_new(pool->rt, SPAN_BUFFERS_BYTES);
	waitq_init(&cow->fetch_ended);
	waitq_init(&cow->pause_changed);
	return cow;
}

void cow_free(struct cow *cow)
{
	free(cow->defrag.hot);
	free(cow->shortcuts);
	rt_bufpool_free(cow->span_buffers);
	verdicts_free(cow);
	filters_free(cow->filters);
	allocator_free(cow->allocator);
	holes_free(cow->holes);
	free(cow);
}

void ungated_enter(struct pool *pool)
{
	while (pool->cow->is_paused)
		waitq_wait(&pool->cow->pause_changed);
	pool->cow->ungated++;
}

void ungated_leave(struct pool *pool)
{
	pool->cow->ungated--;
	waitq_wake_all(&pool->cow->pause_changed);
}

void cow_pause(struct pool *pool)
{
	pool->cow->is_paused = true;
	while (pool->cow->ungated)
		waitq_wait(&pool->cow->pause_changed);
}

void cow_resume(struct pool *pool)
{
	pool->cow->is_paused = false;
	waitq_wake_all(&pool->cow->pause_changed);
}

void pool_checksum_stats(const struct pool *pool, struct pool_checksum_stats *out)
{
	RT_CLAIM(pool->rt);
	*out = (struct pool_checksum_stats){.has_lost_writes = pool->has_lost_writes,
					    .errors = pool->cow->errors,
					    .accepted_blocks = pool->cow->accepted_blocks};
}

struct pool_defragment_stats pool_defragment_stats(const struct pool *pool)
{
	RT_CLAIM(pool->rt);
	return (struct pool_defragment_stats){pool->cow->defrag.is_running, pool->cow->defrag.copied_bytes};
}
