/* host_buffers.c: see host_buffers.h. Buffer pools keep what they get here, so these calls are rare and may search. */
#include "host/host_buffers.h"

#include "rt/rt_platform.h"

#include <pthread.h>
#include <sys/mman.h>

#define SLAB_BYTES (2 * MiB)
#define UNIT_BYTES RT_LARGE_BUFFER_MIN
#define SLAB_UNITS (SLAB_BYTES / UNIT_BYTES)

static_assert(SLAB_UNITS < 64 && RT_LARGE_BUFFER_MAX <= SLAB_BYTES, "a slab's units fit a mask");

struct slab {
	struct slab *next;
	uint8_t *bytes;
	uint64_t used; /* a bit for each unit */
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct slab *slabs; /* oldest first, so that the newest empty soonest */

static uint64_t units_mask(size_t size_bytes, size_t first_unit)
{
	return ((1ull << size_bytes / UNIT_BYTES) - 1) << first_unit;
}

/* A huge page needs an address that is aligned to its size, which mmap() does not promise. */
static struct slab *slab_new(void)
{
	uint8_t *low = mmap(NULL, 2 * SLAB_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	if (low == MAP_FAILED)
		mem_exhausted("payload buffers");
	size_t before_bytes = u64_align_up((uintptr_t)low, SLAB_BYTES) - (uintptr_t)low;
	struct slab *s = mem_zalloc(sizeof(*s));
	s->bytes = low + before_bytes;
	if (before_bytes)
		munmap(low, before_bytes);
	munmap(s->bytes + SLAB_BYTES, SLAB_BYTES - before_bytes);
	madvise(s->bytes, SLAB_BYTES, MADV_HUGEPAGE); /* only advice */
	return s;
}

static void *slab_take(struct slab *s, size_t size_bytes)
{
	for (size_t unit = 0; unit < SLAB_UNITS; unit += size_bytes / UNIT_BYTES) {
		if (!(s->used & units_mask(size_bytes, unit))) {
			s->used |= units_mask(size_bytes, unit);
			return s->bytes + unit * UNIT_BYTES;
		}
	}
	return NULL;
}

void *host_buffer_new(size_t size_bytes)
{
	assert(size_bytes >= RT_LARGE_BUFFER_MIN && size_bytes <= RT_LARGE_BUFFER_MAX);
	void *buffer = NULL;
	pthread_mutex_lock(&lock);
	for (struct slab **link = &slabs; !buffer; link = &(*link)->next) {
		if (!*link)
			*link = slab_new();
		buffer = slab_take(*link, size_bytes);
	}
	pthread_mutex_unlock(&lock);
	return buffer;
}

void host_buffer_free(void *buffer, size_t size_bytes)
{
	uintptr_t low = u64_align_down((uintptr_t)buffer, SLAB_BYTES);
	uint64_t mask = units_mask(size_bytes, ((uintptr_t)buffer - low) / UNIT_BYTES);
	pthread_mutex_lock(&lock);
	struct slab **link = &slabs;
	while ((uintptr_t)(*link)->bytes != low)
		link = &(*link)->next;
	struct slab *s = *link;
	assert((s->used & mask) == mask);
	s->used &= ~mask;
	bool is_empty = !s->used;
	if (is_empty)
		*link = s->next;
	pthread_mutex_unlock(&lock);
	if (is_empty) {
		munmap(s->bytes, SLAB_BYTES);
		free(s);
	}
}
