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

int layer_masks_get(struct layer *l, uint64_t window, struct layer_masks *out)
{
	struct page *leaf;
	if (l->map.pool->is_cow)
		return cow_layer_masks(l, (uint32_t)window * PAGE_FANOUT, PAGE_FANOUT, out->defined,
				       out->data);
	int err = page_get(&l->map, 0, window, false, &leaf);
	for (unsigned i = 0; i < PAGE_FANOUT; i++) {
		const struct map_entry e = err ? (struct map_entry){0} : *map_entry_view(leaf, i);
		out->defined[i] = e.defined;
		out->data[i] = e.defined & (uint16_t)~e.zero;
	}
	if (!err)
		page_unpin(leaf);
	return err == OXE_NOENT ? 0 : err;
}

static struct layer *layer_itself(void *l)
{
	return l;
}

int layer_window_next(struct layer *l, bool with_zeroes, uint64_t *window)
{
	if (*window > VOLUME_SIZE_MAX / POOL_CLUSTER_BYTES / PAGE_FANOUT)
		return OXE_NOENT;
	uint32_t at = (uint32_t)*window * PAGE_FANOUT, count;
	int err = !l->map.pool->is_cow ? layer_next_run(l, &at, 1, &count)
		  : with_zeroes	       ? cow_next(l->map.pool, layer_itself, l, l->parent, &at)
				       : cow_layer_next(l, &at);
	*window = at / PAGE_FANOUT;
	return err;
}
