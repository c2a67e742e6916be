/* cow_fetch.c: loads the pages that a try lacks. See cow_impl.h. */
#include "base/array.h"
#include "data/store/cow/cow_impl.h"
#include "data/store/migrate/migrate.h"

int fetch_want(struct fetch *f, struct tree *t, unsigned level, uint64_t index, bool creates)
{
	for (size_t i = 0; i < f->count; i++) {
		const struct fetched *item = &f->items[i];
		if (item->err && item->tree == t && item->level == level && item->index == index)
			return item->err;
	}
	f->wanted = (struct fetched){.tree = t, .level = level, .index = index, .creates = creates};
	return COW_AGAIN;
}

int fetch_page(struct fetch *f, struct tree *t, unsigned level, uint64_t index, bool creates,
	       struct page **out)
{
	*out = page_peek(t, level, index, NULL);
	return *out ? 0 : fetch_want(f, t, level, index, creates);
}

static int load(struct pool *pool, struct fetched *item)
{
	struct tree *t = item->tree;
	if (t->kind == PAGE_BITMAP)
		return space_bitmap_pin(
			pool->space,
			(uint32_t)u64_max(item->index * BITMAP_BITS_PER_PAGE, pool->first_cluster),
			&item->page);
	if (t->kind == PAGE_HOLES)
		return holes_leaf_pin(pool, item->index, &item->page);

	int err = item->creates ? tree_raise(t, (item->index + 1) * tree_leaf_capacity(item->level + 1)) : 0;
	if (!err)
		err = page_get(t, item->level, item->index, item->creates, &item->page);
	if (err == OXE_CORRUPT && pool->replaying && !item->is_optional)
		return map_page_disown(t, item->level, item->index) ?: err;
	return err == OXE_NOENT ? 0 : err; /* it was empty, and is gone */
}

bool fetch_again(struct fetch *f, int *err)
{
	if (*err != COW_AGAIN)
		return false;
	if (f->awaited) {
		waitq_wait(f->awaited);
		f->awaited = NULL;
	} else if (f->wanted.tree || f->wanted.is_sums) {
		struct fetched item = f->wanted;
		f->wanted = (struct fetched){0};
		if (item.tree) {
			item.tree->fetches++;
			item.err = load(f->pool, &item);
		} else {
			item.err = old_checksums_load(f, &item);
		}
		ARRAY_MAKE_SPACE(f->items, f->count, f->capacity);
		f->items[f->count++] = item;
	}
	if (f->pool->failed) /* its maps may say what no record on disk does */
		*err = OXE_FAILED;
	return !f->pool->failed;
}

void fetch_end(struct fetch *f)
{
	for (size_t i = 0; i < f->count; i++) {
		if (f->items[i].page)
			page_unpin(f->items[i].page);
		free(f->items[i].sums);
		if (f->items[i].tree && --f->items[i].tree->fetches == 0)
			waitq_wake_all(&f->pool->cow->fetch_ended);
	}
	free(f->items);
	*f = (struct fetch){.pool = f->pool};
}
