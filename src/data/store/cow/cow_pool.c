/* cow_pool.c: what a pool keeps in memory for format 4. */
#include "data/store/cow/cow_impl.h"
#include "data/store/pool_checksums.h"

struct cow *cow_new(struct pool *pool)
{
	struct cow *cow = mem_zalloc(sizeof(*cow));
	cow->holes = holes_new(pool);
	cow->allocator = allocator_new(pool);
	cow->filters = filters_new(pool);
	waitq_init(&cow->fetch_ended);
	return cow;
}

void cow_free(struct cow *cow)
{
	verdicts_free(cow);
	filters_free(cow->filters);
	allocator_free(cow->allocator);
	holes_free(cow->holes);
	free(cow);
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
	if (!(pool->features & SUPER_VERIFIES))
		return;
	out->is_enabled = out->survives_kill = out->is_complete = true;
	out->errors += pool->cow->errors;
}
