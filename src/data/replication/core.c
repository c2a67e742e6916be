/* core.c: see core.h. */
#include "data/replication/core.h"

#define BACKOFF_FACTOR_MAX 20

void *part_new(struct parts *parts, size_t bytes)
{
	assert(parts->count < ARRAY_COUNT(parts->blocks));
	return parts->blocks[parts->count++] = mem_zalloc(bytes);
}

void parts_free(struct parts *parts)
{
	while (parts->count)
		free(parts->blocks[--parts->count]);
}

void mirror_pause(struct mirror *m, uint64_t until_ns)
{
	if (until_ns == UINT64_MAX)
		waitq_wait(&m->changed);
	else
		waitq_wait_until(&m->changed, until_ns);
}

uint64_t mirror_backoff_ns(struct mirror *m, uint32_t tries)
{
	return rt_backoff_ns(m->rt, m->options.retry_ns, m->options.retry_ns * BACKOFF_FACTOR_MAX, tries);
}

void mirror_back_off(struct mirror *m, uint32_t tries)
{
	mirror_pause(m, mirror_now_ns(m) + mirror_backoff_ns(m, tries));
}

void mirror_spawn(struct mirror *m, const char *name, void (*fn)(void *arg), void *arg)
{
	group_add(&m->fibers, 1);
	fiber_spawn(m->rt, name, fn, arg);
}

void mirror_watch(struct mirror *m)
{
	if (unlikely(!m->sample_timer.heap_index))
		timer_arm(m->rt, &m->sample_timer, mirror_now_ns(m) + m->times.sample_ns);
}

void mirror_status_changed(const struct mirror *m)
{
	if (m->options.changed)
		m->options.changed(m->options.ctx, &m->options.volume_id);
}

struct mirror_pool_space replica_pool_space(const struct mirror_replica *r)
{
	const struct mirror_options *o = &r->m->options;
	struct mirror_pool_space space = {.free_bytes = UINT64_MAX};
	if (o->pool_space)
		o->pool_space(o->ctx, &r->pool_id, &space);
	return space;
}
