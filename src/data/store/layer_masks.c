/* layer_masks.c: see layer_masks.h. */
#include "data/store/layer_masks.h"

#include "data/store/cow/cow.h"
#include "data/store/job.h"

void layers_hold(struct pool *pool)
{
	fmutex_lock(&pool->control);
	jobs_pause(pool->jobs);
}

void layers_release(struct pool *pool)
{
	jobs_resume(pool->jobs);
	fmutex_unlock(&pool->control);
	fiber_yield(); /* jobs, and who waits, go on */
}

int layer_window_next(struct layer *l, bool with_zeroes, uint64_t *window)
{
	if (*window > VOLUME_SIZE_MAX / POOL_CLUSTER_BYTES / PAGE_FANOUT)
		return OXE_NOENT;
	uint32_t at = (uint32_t)*window * PAGE_FANOUT;
	int err = cow_layer_next(l, with_zeroes, &at);
	*window = at / PAGE_FANOUT;
	return err;
}
