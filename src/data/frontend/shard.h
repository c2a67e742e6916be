/*
 * shard.h: the part of a frontend's memory and request budget that belongs to one reactor, so that reactors share no accounts.
 *
 * A connection begins on the control reactor, and is handed to its volume's once the volume is known.
 */
#ifndef OXBOW_DATA_FRONTEND_SHARD_H
#define OXBOW_DATA_FRONTEND_SHARD_H

#include "base/budget.h"
#include "rt/reactors.h"

struct shard_counts {
	uint64_t requests, errors, lingers, requests_delayed, payloads_delayed; /* ever */
	uint64_t lent_bytes;							/* of `payloads` */
	uint32_t requests_running;
};

struct shard {
	_Alignas(RT_CACHE_LINE_BYTES) struct rt *rt;
	struct rt_bufpool *payloads;
	uint64_t budget_bytes;
	uint64_t extra_bytes; /* allocated beyond `payloads` */
	uint32_t requests_max;
	struct waitq memory;	 /* until some is returned */
	struct list connections; /* that may hold its memory */
	struct shard_counts counts;
};

struct shard_budget {
	uint64_t bytes, least_bytes; /* of the node; and what one reactor cannot work without */
	uint32_t
		reserve_parts; /* not 0: `payloads` holds that fraction more, for whom the frontend prefers */
	uint32_t requests;
};

/* Buffers come in powers of two, from one page on. Accounts are kept in what they really take. */
static inline uint64_t shard_buffer_bytes(uint64_t need_bytes)
{
	uint64_t pages = u64_div_up(need_bytes, RT_IO_ALIGN);
	return pages <= 1 ? RT_IO_ALIGN : (uint64_t)RT_IO_ALIGN << (64 - __builtin_clzll(pages - 1));
}

/* Must a connection that holds `held_bytes` wait for its own requests, before it takes `bytes` more? Small requests keep some depth. */
static inline bool shard_memory_is_short(uint64_t held_bytes, uint64_t bytes)
{
	return held_bytes > 0 && held_bytes + bytes > 64 * KiB && budget_is_short();
}

/* One for each reactor of the node, by index. */
struct shard *shards_new(struct rt *rt, const struct shard_budget *budget);
void shards_free(struct shard *shards);
struct shard_counts shards_count(const struct shard *shards);
/* What the data reactors may lend together. */
uint64_t shards_budget_bytes(const struct shard *shards);

#endif
