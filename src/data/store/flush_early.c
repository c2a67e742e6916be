/* flush_early.c: see flush_early.h. */
#include "data/store/flush_early.h"

#include "data/store/flush.h"
#include "data/store/journal.h"
#include "data/store/vol.h"

/* A wrong guess can make a request wait for two flushes, so at most one in this many may be wrong. */
#define STREAK_MIN NARROW(16u, 1u)

static void flush_run_early(void *arg)
{
	struct vol *vol = arg;
	/* A failure fails the pool, and the request is told so. */
	(void)!flush_promise(vol->pool->flush, vol->early.number);
	group_done(&vol->calls);
}

void flush_early_written(struct vol *vol)
{
	struct flush_early *e = &vol->early;
	const struct volume *v = vol->volume;
	if (e->streak < STREAK_MIN || v->changes != e->flushed_changes + 1 || v->writers > 0)
		return;
	e->number = flush_next(vol->pool->flush);
	e->changes = v->changes;
	e->journal_seq = journal_written_seq(vol->pool->journal);
	group_add(&vol->calls, 1);
	fiber_spawn(vol->pool->rt, "flush-early", flush_run_early, vol);
}

uint64_t flush_early_take(struct vol *vol)
{
	struct flush_early *e = &vol->early;
	uint64_t changes = vol->volume->changes;
	bool covers = e->number && e->changes == changes &&
		      e->journal_seq == journal_written_seq(vol->pool->journal);
	uint64_t number = covers ? e->number : flush_next(vol->pool->flush);
	const bool was_right = changes == e->flushed_changes + 1 && (covers || !e->number);
	e->streak = was_right ? (uint32_t)u64_min(e->streak + 1, STREAK_MIN) : 0;
	e->flushed_changes = changes;
	e->number = 0;
	return number;
}
