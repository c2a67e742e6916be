/* cow_pool.c: what a pool keeps in memory for format 4. */
#include "data/store/cow/cow_impl.h"
#include "data/store/pool_checksums.h"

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
	for (size_t i = 0; i < COW_SUMS_PAGES; i++)
		sums_page_release(cow->sums_pages[i]);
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

bool pool_is_cow(const struct pool *pool)
{
	RT_CLAIM(pool->rt);
	return pool->is_cow;
}

int cow_checksums_enable(struct pool *pool)
{
	if (pool->features & SUPER_VERIFIES)
		return 0;
	pool->features |= SUPER_VERIFIES;
	int err = checkpoint_wait(pool);
	return err ?: checkpoint_wait(pool); /* either superblock says so */
}

void cow_checksum_stats(const struct pool *pool, struct pool_checksum_stats *out)
{
	out->has_lost_writes = pool->has_lost_writes;
	if (!cow_verifies(pool))
		return;
	out->is_enabled = out->survives_kill = out->is_complete = true;
	out->errors += pool->cow->errors;
}
