/* budget.c: see budget.h. */
#include "base/budget.h"

#include <stdatomic.h>

#define MARGIN_MAX_BYTES (512 * MiB)
/* Sizes are fitted to no smaller limit, so that each still holds the largest thing that must go into it. */
#define FIT_MIN_BYTES (128 * MiB)

/* One cache line, which every request reads, and which is written only when memory is allocated or freed. */
static _Alignas(64) struct {
	_Atomic uint64_t limit_bytes, used_bytes[BUDGET_USES];
} budget = {.limit_bytes = BUDGET_UNLIMITED};

void budget_limit_set(uint64_t limit_bytes)
{
	assert(limit_bytes > 0 && limit_bytes <= BUDGET_UNLIMITED);
	budget.limit_bytes = limit_bytes;
}

uint64_t budget_limit_bytes(void)
{
	return budget.limit_bytes;
}

static uint64_t margin_bytes(void)
{
	return u64_min(budget.limit_bytes / 4, MARGIN_MAX_BYTES);
}

uint64_t budget_usable_bytes(void)
{
	return budget.limit_bytes - margin_bytes();
}

uint64_t budget_fit(uint64_t usual_bytes, unsigned parts)
{
	uint64_t bytes = usual_bytes;
	while (bytes > u64_max(budget.limit_bytes, FIT_MIN_BYTES) / parts)
		bytes /= 2;
	return bytes;
}

void budget_take(enum budget_use use, uint64_t bytes)
{
	assert(use < BUDGET_OTHER);
	budget.used_bytes[use] += bytes;
}

void budget_return(enum budget_use use, uint64_t bytes)
{
	assert(use < BUDGET_OTHER && budget.used_bytes[use] >= bytes);
	budget.used_bytes[use] -= bytes;
}

static uint64_t sum_bytes(enum budget_use first, enum budget_use end)
{
	uint64_t bytes = 0;
	for (enum budget_use use = first; use < end; use++)
		bytes += atomic_load_explicit(&budget.used_bytes[use], memory_order_relaxed);
	return bytes;
}

/* Jobs, restores and replies are counted before they touch their memory. So a measurement gives only a range, and the last value moves into it. */
void budget_measured(uint64_t resident_bytes)
{
	uint64_t most = resident_bytes - u64_min(sum_bytes(BUDGET_CACHES, BUDGET_JOBS), resident_bytes);
	uint64_t least = most - u64_min(sum_bytes(BUDGET_JOBS, BUDGET_OTHER), most);
	budget.used_bytes[BUDGET_OTHER] = u64_min(u64_max(budget.used_bytes[BUDGET_OTHER], least), most);
}

uint64_t budget_used_by(enum budget_use use)
{
	return budget.used_bytes[use];
}

uint64_t budget_used_bytes(void)
{
	return sum_bytes(BUDGET_CACHES, BUDGET_USES);
}

bool budget_is_tight(void)
{
	return budget_used_bytes() + margin_bytes() / 2 > budget_usable_bytes();
}

bool budget_is_short(void)
{
	return budget_used_bytes() > budget_usable_bytes();
}

bool budget_is_full(void)
{
	return budget_used_by(BUDGET_OTHER) + margin_bytes() / 4 > budget_usable_bytes();
}

bool budget_has_room(uint64_t bytes)
{
	return sum_bytes(BUDGET_PAYLOADS, BUDGET_USES) + bytes <= budget_usable_bytes();
}

bool budget_can_spare(uint64_t bytes)
{
	return sum_bytes(BUDGET_PAYLOADS, BUDGET_USES) + bytes <= budget_usable_bytes() + margin_bytes() / 2;
}
