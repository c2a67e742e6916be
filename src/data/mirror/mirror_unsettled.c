/*
 * mirror_unsettled.c: the set of regions in which the replicas may differ (V6), and who waits for it to shrink.
 *
 * mirror_resync.c works the set off. Whatever adds to it behind a comparison's back tells that comparison, by is_marked_again for one region
 * and by lacks_seen for all.
 */
#include "data/mirror/mirror_impl.h"

/* ---- it grows ---- */

static uint8_t source_of(const struct copy *from)
{
	return from ? (uint8_t)(__builtin_ctz(mirror_copy_bit(from)) + 1) : 0;
}

static void region_mark(struct mirror *m, uint32_t region, const struct copy *from)
{
	regions_add(&m->unsettled, region);
	mirror_narrowing_exempt(m, region);
	m->resync.is_marked_again |=
		region >= m->resync.region && region - m->resync.region < m->resync.region_count;
	if (!m->settle_from && from)
		m->settle_from = mem_zalloc(REPLICA_REGIONS);
	if (m->settle_from)
		m->settle_from[region] = source_of(from);
}

void mirror_settle_mark(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes, const struct copy *from)
{
	uint32_t last = region_last(m, offset_bytes, len_bytes);
	for (uint32_t r = region_of(m, offset_bytes); r <= last; r++)
		region_mark(m, r, from);
	mirror_kick(m);
}

bool mirror_unsettled_prefer(struct mirror *m, uint32_t region, const struct copy *from)
{
	if (m->settle_from && m->settle_from[region] == source_of(from))
		return true;
	region_mark(m, region, from);
	return false;
}

/* The replica counts in regions of its own size. Until a member has said the volume's, nothing can be marked: see size_follow. */
void mirror_settle_lacking(struct mirror *m, const struct copy *c)
{
	unsigned shift = replica_region_shift(c->state.size_bytes);
	regions_for_each (theirs, &c->state.may_lack) {
		uint64_t begin = (uint64_t)theirs << shift;
		uint64_t end = u64_min(begin + ((uint64_t)1 << shift), m->size_bytes);
		for (uint32_t r = region_of(m, begin); begin < end && r <= region_of(m, end - 1); r++)
			regions_add(&m->unsettled, r);
	}
	mirror_kick(m);
}

void mirror_unsettled_adopt(struct mirror *m)
{
	uint32_t in_view = mirror_copies_in_view(m);
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		struct copy *c = m->copies[i];
		if (!(in_view >> i & 1) || c->is_adopted)
			continue;
		c->is_adopted = true;
		if (replica_region_shift(c->state.size_bytes) == replica_region_shift(m->size_bytes))
			regions_or(&m->unsettled, &c->state.intents);
	}
}

void mirror_unsettled_role_changed(struct copy *c, enum view_role before, enum view_role now)
{
	if (now == VIEW_JOINING)
		c->is_adopted = true;
	else if (now == VIEW_MEMBER && before == VIEW_ABSENT)
		c->is_adopted = false;
}

void mirror_comparisons_void(struct mirror *m)
{
	m->lacks_seen++;
}

/* ---- it shrinks ---- */

void mirror_unsettled_narrow(struct mirror *m, const struct replica_regions *exempt,
			     const struct replica_regions *narrowed)
{
	regions_for_each (region, &m->unsettled)
		if (!regions_has(exempt, region))
			regions_remove(&m->unsettled, region);
	regions_or(&m->unsettled, narrowed);
	mirror_comparisons_void(m);
}

void mirror_unsettled_take_run(struct mirror *m, uint32_t first, uint32_t count)
{
	assert(count > 0 && first + count <= REPLICA_REGIONS);
	m->resync.region = first;
	m->resync.region_count = count;
	m->resync.is_marked_again = false;
}

uint32_t mirror_unsettled_take(struct mirror *m)
{
	const bool is_awaited = m->resync.first_is_awaited && regions_has(&m->unsettled, m->resync.first);
	mirror_unsettled_take_run(m, is_awaited ? m->resync.first : regions_next(&m->unsettled, 0), 1);
	m->resync.first_is_awaited = false;
	return m->resync.region;
}

void mirror_unsettled_remove(struct mirror *m, uint32_t region)
{
	regions_remove(&m->unsettled, region);
	if (m->settle_from)
		m->settle_from[region] = 0;
}

void mirror_unsettled_clear(struct mirror *m)
{
	memset(&m->unsettled, 0, sizeof(m->unsettled));
	mirror_narrowing_end(m);
	free(m->settle_from);
	m->settle_from = NULL;
	const uint32_t in_view = mirror_copies_in_view(m);
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		m->copies[i]->is_adopted |= in_view >> i & 1;
}

/* ---- who waits ---- */

void mirror_resync_await_begin(struct mirror *m)
{
	m->resync.waiters++;
}

void mirror_resync_await_end(struct mirror *m)
{
	assert(m->resync.waiters > 0);
	m->resync.waiters--;
}

/* The settling fiber looks by itself for as long as there is anything unsettled: waking it from here would wake everybody else who waits. */
void mirror_settle_wait(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes)
{
	uint32_t first = region_of(m, offset_bytes), last = region_last(m, offset_bytes, len_bytes);
	while (regions_any(&m->unsettled, first, last) && !mirror_over(m)) {
		m->resync.first = regions_next(&m->unsettled, first);
		m->resync.first_is_awaited = true;
		mirror_resync_await_begin(m);
		waitq_wait(&m->changed);
		mirror_resync_await_end(m);
	}
}
