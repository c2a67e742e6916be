/*
 * sim_heap.c: see sim_heap.h. It stands in for malloc and its family in oxbow-sim.
 *
 *     small    from one region, by size: four sizes for each power of two. A freed block is the next one of its size
 *     large    a mapping each, on a list. What has to be zeroes is large early: most of them nobody ever touches, and the kernel has them
 */
#include "sim_heap.h"

#include "base/base.h"

#include <errno.h>
#include <malloc.h>
#include <openssl/crypto.h>
#include <sys/mman.h>

#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
#define HEAP_IS_ANOTHERS 1
#elif defined(__has_feature)
#if __has_feature(address_sanitizer) || __has_feature(thread_sanitizer) || __has_feature(memory_sanitizer)
#define HEAP_IS_ANOTHERS 1
#endif
#endif

#ifdef HEAP_IS_ANOTHERS

void sim_heap_keep(void)
{
}

void sim_heap_forget(void)
{
}

#else

#define REGION_BYTES (64 * GiB) /* of addresses */
#define LARGE_BYTES  (64 * MiB) /* and more */
#define ZEROES_BYTES (1 * MiB)	/* the same, of what has to be zeroes */
#define UNIT_BYTES   16u
#define SIZES	     84u

/* Before what the caller gets. */
struct head {
	uint32_t size;	     /* which; SIZES: large */
	uint32_t skip_bytes; /* from the start of the block to here */
	uint64_t len_bytes;  /* that the caller may use */
};
static_assert(sizeof(struct head) == UNIT_BYTES, "what follows it is aligned");

struct idle {
	struct idle *next;
};

/* Before the head of a large one. */
struct mapping {
	struct mapping *next, **at; /* what points to it */
	uint64_t len_bytes;
	uint64_t unused;
};

static struct {
	uint8_t *start, *at, *kept;
	uint8_t *touched; /* from here on all is zeroes */
	struct idle *idle[SIZES];
	struct mapping *mappings, *kept_mappings;
} heap;

/* ---- blocks --------------------------------------------------------------------------------------------------------------- */

/* Sizes are 1 to 8 units, then 10 12 14 16, 20 24 28 32, and so on. */
static uint32_t size_of(uint64_t bytes)
{
	uint64_t last = (bytes - 1) / UNIT_BYTES;
	uint32_t shift = last < 8 ? 0 : 61 - (uint32_t)__builtin_clzll(last);
	return shift * 4 + (uint32_t)(last >> shift);
}

static uint64_t size_bytes(uint32_t size)
{
	uint32_t shift = size < 8 ? 0 : size / 4 - 1;
	return (uint64_t)(size - shift * 4 + 1) << shift << 4;
}

static void region_make(void)
{
	void *start = mmap(NULL, REGION_BYTES, PROT_READ | PROT_WRITE,
			   MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
	if (start == MAP_FAILED)
		abort();
	madvise(start, REGION_BYTES, MADV_HUGEPAGE); /* where there are any, it is touched in fewer steps */
	heap.start = heap.at = heap.kept = heap.touched = start;
}

static void *small_take(uint32_t size, bool *is_zero)
{
	struct idle *idle = heap.idle[size];
	*is_zero = false;
	if (idle) {
		heap.idle[size] = idle->next;
		return idle;
	}
	if (!heap.start)
		region_make();
	uint8_t *block = heap.at;
	heap.at += size_bytes(size);
	*is_zero = block >= heap.touched;
	heap.touched = heap.at > heap.touched ? heap.at : heap.touched;
	return heap.at <= heap.start + REGION_BYTES ? block : NULL;
}

static void mapping_add(struct mapping **list, struct mapping *m)
{
	m->at = list;
	m->next = *list;
	if (m->next)
		m->next->at = &m->next;
	*list = m;
}

static void *large_take(uint64_t bytes)
{
	struct mapping *m =
		mmap(NULL, bytes + sizeof(*m), PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	if (m == MAP_FAILED)
		return NULL;
	madvise(m, bytes + sizeof(*m), MADV_HUGEPAGE);
	m->len_bytes = bytes + sizeof(*m);
	mapping_add(&heap.mappings, m);
	return m + 1;
}

static void large_free(void *block)
{
	struct mapping *m = (struct mapping *)block - 1;
	*m->at = m->next;
	if (m->next)
		m->next->at = m->at;
	munmap(m, m->len_bytes);
}

/* ---- what malloc promises ------------------------------------------------------------------------------------------------------ */

static void *take(uint64_t bytes, uint64_t align, uint64_t large_bytes, bool *is_zero)
{
	uint64_t all = bytes + sizeof(struct head) + (align > UNIT_BYTES ? align : 0);
	uint32_t size = all < large_bytes ? size_of(all) : SIZES;
	*is_zero = true;
	if (bytes > REGION_BYTES)
		return NULL;
	uint8_t *block = size == SIZES ? large_take(all) : small_take(size, is_zero);
	if (!block)
		return NULL;
	uint64_t room_bytes = size == SIZES ? all : size_bytes(size);
	uint64_t skip_bytes = u64_align_up((uint64_t)block + sizeof(struct head), align) - (uint64_t)block;
	struct head *head = (struct head *)(block + skip_bytes) - 1;
	*head = (struct head){.size = size,
			      .skip_bytes = (uint32_t)(skip_bytes - sizeof(*head)),
			      .len_bytes = room_bytes - skip_bytes};
	return head + 1;
}

void *malloc(size_t bytes)
{
	bool is_zero;
	return take(bytes, UNIT_BYTES, LARGE_BYTES, &is_zero);
}

void free(void *p)
{
	if (!p)
		return;
	struct head *head = (struct head *)p - 1;
	uint32_t size = head->size;
	void *block = (uint8_t *)head - head->skip_bytes;
	if (size == SIZES) {
		large_free(block);
		return;
	}
	*(struct idle *)block = (struct idle){heap.idle[size]};
	heap.idle[size] = block;
}

void *calloc(size_t count, size_t bytes)
{
	bool is_zero;
	uint64_t all;
	if (!u64_mul_checked(count, bytes, &all))
		return NULL;
	void *p = take(all, UNIT_BYTES, ZEROES_BYTES, &is_zero);
	return p && !is_zero ? memset(p, 0, all) : p;
}

void *realloc(void *p, size_t bytes)
{
	uint64_t had = p ? ((struct head *)p)[-1].len_bytes : 0;
	if (had >= bytes && had / 2 <= bytes + UNIT_BYTES)
		return p;
	void *next = malloc(bytes);
	if (next && p)
		memcpy(next, p, u64_min(had, bytes));
	if (next)
		free(p);
	return next;
}

void *aligned_alloc(size_t align, size_t bytes)
{
	bool is_zero;
	return take(bytes, align, LARGE_BYTES, &is_zero);
}

void *memalign(size_t align, size_t bytes)
{
	return aligned_alloc(align, bytes);
}

int posix_memalign(void **out, size_t align, size_t bytes)
{
	*out = aligned_alloc(align, bytes);
	return *out ? 0 : ENOMEM;
}

size_t malloc_usable_size(void *p)
{
	return p ? ((struct head *)p)[-1].len_bytes : 0;
}

/* ---- OpenSSL caches what a seed has used, so it gets the heap of libc ---- */

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp,readability-identifier-naming): glibc's names for its own allocator */
void *__libc_realloc(void *p, size_t bytes);
void __libc_free(void *p);
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp,readability-identifier-naming) */

static void *crypto_realloc(void *p, size_t bytes, const char *file, int line)
{
	(void)file;
	(void)line;
	return __libc_realloc(p, bytes);
}

static void *crypto_malloc(size_t bytes, const char *file, int line)
{
	return crypto_realloc(NULL, bytes, file, line);
}

static void crypto_free(void *p, const char *file, int line)
{
	(void)file;
	(void)line;
	__libc_free(p);
}

/* ---- a seed's life -------------------------------------------------------------------------------------------------------------- */

void sim_heap_keep(void)
{
	if (!CRYPTO_set_mem_functions(crypto_malloc, crypto_realloc, crypto_free))
		abort();
	while (heap.mappings) {
		struct mapping *m = heap.mappings;
		heap.mappings = m->next;
		mapping_add(&heap.kept_mappings, m);
	}
	heap.kept = heap.at;
	memset(heap.idle, 0, sizeof(heap.idle));
}

void sim_heap_forget(void)
{
	heap.at = heap.kept;
	memset(heap.idle, 0, sizeof(heap.idle));
	while (heap.mappings)
		large_free(heap.mappings + 1);
}

#endif
