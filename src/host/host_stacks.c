/* host_stacks.c: see host_stacks.h. */
#include "host/host_stacks.h"

#include "base/array.h"
#include "host/host_pages.h"
#include "rt/rt_platform.h"

#include <pthread.h>
#include <stdio.h>
#include <sys/mman.h>

#ifndef MADV_GUARD_INSTALL
#define MADV_GUARD_INSTALL 102
#endif

#define SLAB_STACKS	  32
#define GAP_MIN_BYTES	  (16 * KiB) /* larger than any stack frame, so that none reaches across it */
#define MAP_COUNT_DEFAULT 65530

struct addresses {
	char **at;
	size_t count, capacity;
};

struct slab {
	const char *start, *end;
};

static struct {
	pthread_mutex_t lock;
	struct addresses free[2][2]; /* by [is big][is unguarded] */
	struct slab *unguarded;
	size_t unguarded_count;
	uint64_t mappings, mappings_max; /* that protected gaps have cost, and may */
} stacks = {.lock = PTHREAD_MUTEX_INITIALIZER};

static size_t gap_bytes(void)
{
	return u64_max(GAP_MIN_BYTES, host_page_bytes());
}

static void addresses_push(struct addresses *a, char *address)
{
	ARRAY_MAKE_SPACE(a->at, a->count, a->capacity);
	a->at[a->count++] = address;
}

static uint64_t max_map_count(void)
{
	char text[32];
	FILE *file = fopen("/proc/sys/vm/max_map_count", "re");
	uint64_t count = file && fgets(text, sizeof(text), file) ? strtoull(text, NULL, 10) : 0;
	if (file)
		fclose(file);
	return count ? count : MAP_COUNT_DEFAULT;
}

static bool gaps_mark(char *start, size_t stride_bytes)
{
	for (size_t i = 0; i < SLAB_STACKS; i++)
		if (madvise(start + i * stride_bytes, gap_bytes(), MADV_GUARD_INSTALL))
			return false;
	return true;
}

static bool gaps_protect(char *start, size_t stride_bytes)
{
	if (!stacks.mappings_max)
		stacks.mappings_max = max_map_count() / 2;
	if (stacks.mappings + 2 * (uint64_t)SLAB_STACKS > stacks.mappings_max)
		return false;
	stacks.mappings += 2 * (uint64_t)SLAB_STACKS;
	for (size_t i = 0; i < SLAB_STACKS; i++)
		if (mprotect(start + i * stride_bytes, gap_bytes(), PROT_NONE))
			return false;
	return true;
}

static char *slab_map(void *at, size_t slab_bytes)
{
	int flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE | MAP_STACK | (at ? MAP_FIXED : 0);
	char *start = mmap(at, slab_bytes, PROT_READ | PROT_WRITE, flags, -1, 0);
	if (start == MAP_FAILED)
		return NULL;
	madvise(start, slab_bytes, MADV_NOHUGEPAGE); /* most of a stack is never touched */
	return start;
}

static void slab_add(size_t size_bytes)
{
	size_t stride_bytes = gap_bytes() + size_bytes, slab_bytes = SLAB_STACKS * stride_bytes;
	char *start = slab_map(NULL, slab_bytes);
	if (!start)
		return;
	bool is_unguarded = !gaps_mark(start, stride_bytes) && !gaps_protect(start, stride_bytes);
	if (is_unguarded) {
		/* Some gaps may have been guarded before a call failed, and checking those would fault. */
		if (!slab_map(start, slab_bytes))
			return;
		stacks.unguarded =
			mem_realloc(stacks.unguarded, (stacks.unguarded_count + 1) * sizeof(struct slab));
		stacks.unguarded[stacks.unguarded_count++] = (struct slab){start, start + slab_bytes};
	}
	for (size_t i = 0; i < SLAB_STACKS; i++)
		addresses_push(&stacks.free[size_bytes == RT_BIG_STACK_BYTES][is_unguarded],
			       start + i * stride_bytes + gap_bytes());
}

static bool is_in_unguarded_slab(const char *low)
{
	for (size_t i = 0; i < stacks.unguarded_count; i++)
		if (low >= stacks.unguarded[i].start && low < stacks.unguarded[i].end)
			return true;
	return false;
}

void *host_stack_new(size_t size_bytes)
{
	assert(size_bytes == RT_STACK_BYTES || size_bytes == RT_BIG_STACK_BYTES);
	pthread_mutex_lock(&stacks.lock);
	struct addresses *both = stacks.free[size_bytes == RT_BIG_STACK_BYTES];
	if (!both[0].count && !both[1].count)
		slab_add(size_bytes);
	struct addresses *from = both[0].count ? &both[0] : &both[1];
	void *low = from->count ? from->at[--from->count] : NULL;
	pthread_mutex_unlock(&stacks.lock);
	return low;
}

void host_stack_free(void *low, size_t size_bytes)
{
	host_pages_release(low, size_bytes);
	pthread_mutex_lock(&stacks.lock);
	addresses_push(&stacks.free[size_bytes == RT_BIG_STACK_BYTES][is_in_unguarded_slab(low)], low);
	pthread_mutex_unlock(&stacks.lock);
}

size_t host_stack_unguarded_bytes(const void *low)
{
	pthread_mutex_lock(&stacks.lock);
	bool is_unguarded = is_in_unguarded_slab(low);
	pthread_mutex_unlock(&stacks.lock);
	return is_unguarded ? gap_bytes() : 0;
}
