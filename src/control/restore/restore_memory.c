/* restore_memory.c: see restore_memory.h. */
#include "control/restore/restore_memory.h"

#include "base/budget.h"
#include "control/backup/backup.h"

#define STOP_CHECK_NS NS_PER_S

void restore_memory_init(struct restore_memory *m)
{
	*m = (struct restore_memory){.calls_max_bytes = UINT64_MAX, .caches_max_bytes = UINT64_MAX};
	list_init(&m->calls);
	list_init(&m->readers);
}

void restore_memory_fit(struct restore_memory *m, uint64_t memory_bytes)
{
	m->calls_max_bytes = memory_bytes / 16;
	m->caches_max_bytes = memory_bytes / 8;
}

/* ---- calls ---- */

static void calls_admit(struct restore_memory *m)
{
	const char *targets[BACKUP_TARGETS_MAX];
	size_t target_count = 0;
	bool is_full = false;
	struct restore_call *call;
	list_for_each (call, &m->calls, link) {
		const char *target = job_of(call->reader->run)->target;
		bool is_first = target_count < ARRAY_COUNT(targets);
		for (size_t i = 0; is_first && i < target_count; i++)
			is_first = strcmp(targets[i], target) != 0;
		if (is_first)
			targets[target_count++] = target;
		if (call->is_running)
			continue;
		is_full |= m->call_bytes + call->bytes > m->calls_max_bytes || !budget_has_room(call->bytes);
		if (is_full && !is_first)
			continue;
		call->is_running = true;
		m->call_bytes += call->bytes;
		budget_take(BUDGET_RESTORES, call->bytes);
		waitq_wake_all(&call->changed);
	}
}

int restore_call_begin(struct restore_reader *r, uint64_t bytes, struct restore_call *call)
{
	struct node_why ignored;
	*call = (struct restore_call){.reader = r, .bytes = bytes};
	waitq_init(&call->changed);
	list_add_tail(&r->memory->calls, &call->link);
	calls_admit(r->memory);
	r->memory->calls_delayed += !call->is_running;
	while (!call->is_running) {
		if (r->is_closing || job_check(r->run, &ignored))
			return OXE_CANCELLED;
		(void)waitq_wait_until(&call->changed, rt_now_ns(rt_current()) + STOP_CHECK_NS);
	}
	return 0;
}

void restore_call_end(struct restore_call *call)
{
	struct restore_memory *m = call->reader->memory;
	assert(!call->is_running || m->call_bytes >= call->bytes);
	m->call_bytes -= call->is_running ? call->bytes : 0;
	budget_return(BUDGET_RESTORES, call->is_running ? call->bytes : 0);
	list_del(&call->link);
	calls_admit(m);
}

void restore_reader_closing(struct restore_reader *r)
{
	struct restore_call *call;
	r->is_closing = true;
	list_for_each (call, &r->memory->calls, link)
		if (call->reader == r)
			waitq_wake_all(&call->changed);
}

/* ---- caches ---- */

static void reader_forget(struct restore_reader *r)
{
	assert(r->memory->cached_bytes >= r->cached_bytes);
	if (r->cached_bytes)
		list_del(&r->link);
	r->memory->cached_bytes -= r->cached_bytes;
	budget_return(BUDGET_RESTORES, r->cached_bytes);
	r->cached_bytes = 0;
}

void restore_reader_used(struct restore_reader *r, struct image *image)
{
	struct restore_memory *m = r->memory;
	reader_forget(r);
	r->image = image;
	r->cached_bytes = image_cached_bytes(image);
	m->cached_bytes += r->cached_bytes;
	budget_take(BUDGET_RESTORES, r->cached_bytes);
	/* What a call in flight holds stays, and is counted when that call ends. */
	while ((m->cached_bytes > m->caches_max_bytes || budget_is_short()) && !list_empty(&m->readers)) {
		struct restore_reader *oldest = container_of(m->readers.next, struct restore_reader, link);
		image_cache_drop(oldest->image);
		reader_forget(oldest);
		m->caches_emptied++;
	}
	if (r->cached_bytes)
		list_add_tail(&m->readers, &r->link);
}

void restore_reader_closed(struct restore_reader *r)
{
	reader_forget(r);
	r->is_closing = false;
}
