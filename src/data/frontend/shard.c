/* shard.c: see shard.h. */
#include "data/frontend/shard.h"

#define REQUESTS_LEAST 256

struct shard *shards_new(struct rt *rt, const struct shard_budget *budget)
{
	unsigned count = rt_reactor_count(rt);
	struct shard *shards = mem_alloc_aligned(RT_CACHE_LINE_BYTES, count * sizeof(*shards));
	uint64_t bytes = rt_share(rt, budget->bytes, budget->least_bytes);
	uint64_t reserve_bytes = budget->reserve_parts ? bytes / budget->reserve_parts : 0;
	for (unsigned i = 0; i < count; i++) {
		shards[i] = (struct shard){
			.rt = rt_reactor(rt, i),
			.payloads = rt_bufpool_new(rt_reactor(rt, i), bytes + reserve_bytes),
			.budget_bytes = bytes,
			.requests_max = (uint32_t)rt_share(rt, budget->requests, REQUESTS_LEAST)};
		waitq_init(&shards[i].memory);
		list_init(&shards[i].connections);
	}
	return shards;
}

void shards_free(struct shard *shards)
{
	for (unsigned i = 0; i < rt_reactor_count(shards->rt); i++)
		rt_bufpool_free(shards[i].payloads);
	free(shards);
}

struct shard_counts shards_count(const struct shard *shards)
{
	struct shard_counts sum = {0};
	for (unsigned i = 0; i < rt_reactor_count(shards->rt); i++) {
		RT_CLAIM(shards[i].rt);
		const struct shard_counts *c = &shards[i].counts;
		sum.requests += c->requests;
		sum.errors += c->errors;
		sum.lingers += c->lingers;
		sum.requests_delayed += c->requests_delayed;
		sum.payloads_delayed += c->payloads_delayed;
		sum.lent_bytes += c->lent_bytes;
		sum.requests_running += c->requests_running;
	}
	return sum;
}

uint64_t shards_budget_bytes(const struct shard *shards)
{
	return shards->budget_bytes * rt_data_count(shards->rt);
}
