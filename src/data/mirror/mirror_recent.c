/*
 * mirror_recent.c: the extents written since the last progress mark, which make a replica's return cheap (V6).
 *
 * Storing a mark flushes a replica. So one that leaves the in-sync set differs from the others only in what was written since the last mark that all
 * of them stored, and in the writes under way. That is about half a second of writes, where the write-intent bitmap may cover the whole volume.
 *
 * All of this is in memory, and only narrows what the view says that the replica missed. Whenever it is not known, the view's regions are compared.
 */
#include "data/mirror/mirror_recent.h"

#include "data/mirror/mirror_impl.h"

#define GAP_BYTES_MAX (16 * KiB) /* between two extents that are compared in one call */
#define EXTENTS_MIN   16u
#define EXTENTS_MAX   NARROW(65536u, 8u) /* 1 MiB */

void extent_list_add(struct extent_list *list, uint64_t offset_bytes, uint64_t len_bytes)
{
	if (list->count == list->capacity) {
		list->capacity = (uint32_t)u64_max(2 * (uint64_t)list->capacity, EXTENTS_MIN);
		list->extents = mem_realloc(list->extents, list->capacity * sizeof(*list->extents));
	}
	list->extents[list->count++] =
		(struct recent_extent){u64_align_down(offset_bytes, POOL_BLOCK_BYTES),
				       u64_align_up(offset_bytes + len_bytes, POOL_BLOCK_BYTES)};
}

/* ---- while all are in sync ---- */

void mirror_recent_note(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct mirror_recent *r = &m->recent;
	if (r->list.count < EXTENTS_MAX && m->progress.is_marking &&
	    !copies_at_most_one(mirror_copies_in_view(m)))
		extent_list_add(&r->list, offset_bytes, len_bytes);
	else
		r->gaps++;
}

void mirror_recent_gap(struct mirror *m)
{
	m->recent.gaps++;
}

struct recent_position mirror_recent_position(const struct mirror *m)
{
	return (struct recent_position){m->recent.list.count, m->recent.gaps};
}

void mirror_recent_marked(struct mirror *m, struct recent_position before, uint64_t mark)
{
	struct mirror_recent *r = &m->recent;
	assert(before.count <= r->list.count && before.gaps <= r->gaps && mark <= m->progress.floor);
	r->mark = mark;
	r->gaps -= before.gaps;
	r->list.count -= before.count;
	if (r->list.count > 0) {
		memmove(r->list.extents, r->list.extents + before.count,
			r->list.count * sizeof(*r->list.extents));
	} else {
		free(r->list.extents);
		r->list = (struct extent_list){0};
	}
}

/* ---- a replica that has left ---- */

void mirror_departure_forget(struct copy *c)
{
	free(c->departure.list.extents);
	c->departure = (struct departure){0};
}

void mirror_departure_set(struct copy *c, struct departure departure)
{
	mirror_departure_forget(c);
	c->departure = departure;
}

static int by_begin(const void *a, const void *b)
{
	const struct recent_extent *x = a, *y = b;
	return (x->begin_bytes > y->begin_bytes) - (x->begin_bytes < y->begin_bytes);
}

void extent_list_merge(struct extent_list *list)
{
	if (list->count > 1)
		qsort(list->extents, list->count, sizeof(*list->extents), by_begin);
	uint32_t count = 0;
	for (uint32_t i = 0; i < list->count; i++) {
		struct recent_extent *last = count ? &list->extents[count - 1] : NULL;
		if (last && list->extents[i].begin_bytes <= last->end_bytes)
			last->end_bytes = u64_max(last->end_bytes, list->extents[i].end_bytes);
		else
			list->extents[count++] = list->extents[i];
	}
	list->count = count;
}

void mirror_departure_note(struct copy *c, const struct uuid *seal_id)
{
	const struct mirror *m = c->m;
	const struct mirror_recent *r = &m->recent;
	assert(!m->serves && m->inside == 0);
	mirror_departure_forget(c);
	/* A mark of an earlier epoch is from before a change of replicas, or a revert. */
	if (r->gaps || r->mark < mirror_epoch_mark(m->view.epoch) || !regions_empty(&m->unsettled) ||
	    c->failed || mirror_copy_may_lack(c))
		return;

	struct extent_list list = {0};
	const struct intent_pin *pin;
	for (uint32_t i = 0; i < r->list.count; i++)
		extent_list_add(&list, r->list.extents[i].begin_bytes,
				r->list.extents[i].end_bytes - r->list.extents[i].begin_bytes);
	list_for_each (pin, &m->pinned, link)
		extent_list_add(&list, pin->offset_bytes, pin->len_bytes);
	extent_list_merge(&list);
	c->departure = (struct departure){.seal_id = *seal_id, .mark = r->mark, .list = list};
}

uint32_t extent_list_find(const struct extent_list *list, uint64_t offset_bytes)
{
	uint32_t low = 0, high = list->count;
	while (low < high) {
		const uint32_t middle = low + (high - low) / 2;
		if (list->extents[middle].end_bytes <= offset_bytes)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

uint64_t mirror_departure_skip(const struct copy *c, const struct uuid *layer_id, uint64_t offset_bytes,
			       uint64_t end_bytes)
{
	const struct extent_list *list = &c->departure.list;
	if (!uuid_equal(&c->departure.seal_id, layer_id))
		return 0;
	const uint32_t i = extent_list_find(list, offset_bytes);
	const uint64_t next_bytes = i < list->count ? list->extents[i].begin_bytes : end_bytes;
	return u64_min(u64_max(next_bytes, offset_bytes), end_bytes) - offset_bytes;
}

uint64_t mirror_departure_span(const struct copy *c, const struct uuid *layer_id, uint64_t offset_bytes,
			       uint64_t len_bytes)
{
	const struct extent_list *list = &c->departure.list;
	const uint64_t end_bytes = offset_bytes + len_bytes;
	if (!uuid_equal(&c->departure.seal_id, layer_id))
		return len_bytes;
	for (uint32_t k = extent_list_find(list, offset_bytes);
	     c->departure.is_listed && k + 1 < list->count && list->extents[k].end_bytes < end_bytes; k++)
		if (list->extents[k + 1].begin_bytes - list->extents[k].end_bytes > GAP_BYTES_MAX)
			return list->extents[k].end_bytes - offset_bytes;
	const uint32_t i = extent_list_find(list, end_bytes);
	if (i == 0 || (i < list->count && list->extents[i].begin_bytes < end_bytes))
		return len_bytes;
	return list->extents[i - 1].end_bytes > offset_bytes ? list->extents[i - 1].end_bytes - offset_bytes
							     : len_bytes;
}
