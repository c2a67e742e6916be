/* meters.c: see meters.h. The last byte of each allocation names the process that made it. */
#include "meters.h"

#include "rt/rt_internal.h"
#include "sim/nodes/nodes_world.h"

#include <errno.h>
#include <malloc.h>

#define STARTS_MAX 8u
#define FIBERS_MAX 64u
#define NOBODY	   0

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp,readability-identifier-naming): names that glibc and the linker give */
void *__libc_malloc(size_t bytes);
void *__libc_calloc(size_t count, size_t bytes);
void *__libc_realloc(void *block, size_t bytes);
void *__libc_memalign(size_t align, size_t bytes);
void __libc_free(void *block);
struct sim_page *__real_sim_page_new(void);
struct sim_page *__wrap_sim_page_new(void);
void __real_disk_op_submit(struct rt_io *io);
void __wrap_disk_op_submit(struct rt_io *io);
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp,readability-identifier-naming) */

/* ---- the heap ---- */

static uint64_t held_bytes[UINT8_MAX + 1];

static uint8_t owner_of(const struct machine *m)
{
	const uint64_t owner = (uint64_t)(m - w.machines) * STARTS_MAX + m->starts;
	assert(m->starts < STARTS_MAX && owner <= UINT8_MAX);
	return (uint8_t)owner;
}

static void *own(uint8_t *block)
{
	const struct rt *rt = rt_current();
	uint8_t owner = NOBODY;
	if (!block)
		return NULL;
	machines_for_each (m)
		if (rt && m->rt == rt->control)
			owner = owner_of(m);
	const size_t bytes = malloc_usable_size(block);
	block[bytes - 1] = owner;
	held_bytes[owner] += bytes;
	return block;
}

void meters_heap_disown(void *block)
{
	if (!block)
		return;
	const size_t bytes = malloc_usable_size(block);
	uint8_t *owner = (uint8_t *)block + bytes - 1;
	held_bytes[*owner] -= bytes;
	*owner = NOBODY;
}

uint64_t meters_heap_bytes(void)
{
	uint64_t bytes = 0;
	machines_for_each (m)
		if (m->rt)
			bytes = u64_max(bytes, held_bytes[owner_of(m)]);
	return bytes;
}

/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name): glibc's are reserved */
void *malloc(size_t bytes)
{
	return own(__libc_malloc(bytes + 1));
}

void *calloc(size_t count, size_t bytes)
{
	return own(__libc_calloc(1, count * bytes + 1));
}

void *realloc(void *block, size_t bytes)
{
	meters_heap_disown(block);
	return own(__libc_realloc(block, bytes + 1));
}

void *aligned_alloc(size_t align, size_t bytes)
{
	return own(__libc_memalign(align, bytes + 1));
}

int posix_memalign(void **out, size_t align, size_t bytes)
{
	*out = aligned_alloc(align, bytes);
	return *out ? 0 : ENOMEM;
}

void free(void *block)
{
	meters_heap_disown(block);
	__libc_free(block);
}
/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */

struct sim_page *__wrap_sim_page_new(void)
{
	struct sim_page *page = __real_sim_page_new();
	meters_heap_disown(page);
	return page;
}

/* ---- the disks ---- */

static struct traffic {
	const char *fiber;
	uint64_t read_bytes, written_bytes;
} traffic[FIBERS_MAX + 1];

void __wrap_disk_op_submit(struct rt_io *io)
{
	const char *name = fiber_current() ? fiber_current()->name : "none";
	struct traffic *t = traffic;
	while (t->fiber && strcmp(t->fiber, name) != 0)
		t++;
	assert(t < traffic + FIBERS_MAX);
	t->fiber = name;
	t->read_bytes += io->op == RT_IO_READ ? io->len_bytes : 0;
	t->written_bytes += io->op == RT_IO_WRITE ? io->len_bytes : 0;
	__real_disk_op_submit(io);
}

struct js *meters_fibers_take(void)
{
	struct js *both = js_object(), *read = js_object(), *written = js_object();
	for (const struct traffic *t = traffic; t->fiber; t++) {
		if (t->read_bytes)
			js_set_u64(read, t->fiber, t->read_bytes);
		if (t->written_bytes)
			js_set_u64(written, t->fiber, t->written_bytes);
	}
	memset(traffic, 0, sizeof(traffic));
	js_set(both, "read", read);
	js_set(both, "written", written);
	return both;
}
