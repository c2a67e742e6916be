/*
 * mirror_owed.c: which acknowledged writes a replica that lost power is still owed (V11). tests/model/power.pml has the model.
 *
 * It has every flushed write, and a cached one matters only while its client runs. Such clients are on the primary's machine. So each in-sync replica
 * stores for which boot of which machine it caches writes, if any, before the first of them. It is owed nothing if it cached none, or if that machine
 * has started again. It may still differ from the others, but a flush need not wait for its resync, and the volume can go on with it alone.
 *
 * No write is cached while an in-sync replica waits for that resync. So the order of whole marks still tells the best source.
 */
#include "data/mirror/mirror_impl.h"

#define OWED_EXTENTS_MAX NARROW(65536u, 8u)

static bool cache_equal(const struct view_cache *a, const struct view_cache *b)
{
	return a->is_known == b->is_known && uuid_equal(&a->pool_id, &b->pool_id) &&
	       uuid_equal(&a->boot_id, &b->boot_id);
}

/* ---- what the replicas store ---- */

void mirror_cache_renew(struct mirror *m)
{
	const struct view_replica *holder = view_find(&m->view, &m->cache.pool_id);
	assert(!m->serves && m->inside == 0);
	if (!holder || holder->role != VIEW_MEMBER)
		m->cache = (struct view_cache){.is_known = true};
}

struct view_cache mirror_cache_for(const struct copy *c)
{
	if (mirror_copy_entry(c)->role != VIEW_MEMBER)
		return (struct view_cache){0};
	return !c->m->cache.is_known || (c->lost_cache && c->owed) ? c->cache : c->m->cache;
}

bool mirror_cache_is_told(const struct copy *c)
{
	const struct view_cache wanted = mirror_cache_for(c);
	return cache_equal(&c->cache_told, &wanted);
}

bool mirror_cache_allow(struct copy *local)
{
	struct mirror *m = local->m;
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if (m->view.replicas[i].role == VIEW_MEMBER && m->copies[i]->lost_cache)
			return false;
	if (!m->cache.is_known)
		return true;
	if (uuid_is_nil(&m->cache.pool_id)) /* it is stored with the mark that follows this write */
		m->cache = (struct view_cache){true, local->pool_id, local->state.boot_id};
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if (m->view.replicas[i].role == VIEW_MEMBER &&
		    !cache_equal(&m->copies[i]->cache_told, &m->cache))
			return false;
	return true;
}

/* ---- after a power loss ---- */

void mirror_owed_note(struct copy *c)
{
	struct mirror *m = c->m;
	const struct extent_list *recent = &m->recent.list;
	m->awaits_machines = true;
	if (m->has_served && m->cached_writes_flushed == m->cached_writes)
		return;
	if (!m->has_served || m->recent.gaps || m->owed.count + recent->count > OWED_EXTENTS_MAX)
		c->owed = OWED_UNKNOWN;
	if (c->owed == OWED_UNKNOWN)
		return;
	c->owed = OWED_EXTENTS;
	for (uint32_t i = 0; i < recent->count; i++)
		extent_list_add(&m->owed, recent->extents[i].begin_bytes,
				recent->extents[i].end_bytes - recent->extents[i].begin_bytes);
}

void mirror_owed_opened(struct copy *c)
{
	if (!c->lost_cache)
		c->owed = OWED_NOTHING;
}

void mirror_owed_paid(struct mirror *m, bool is_durable)
{
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if (m->copies[i]->owed == OWED_EXTENTS)
			m->copies[i]->owed = is_durable ? OWED_NOTHING : OWED_UNKNOWN;
	free(m->owed.extents);
	m->owed = (struct extent_list){0};
	mirror_kick(m);
}

void mirror_power_wait_review(struct mirror *m)
{
	m->awaits_machines &= (mirror_copies_members(m) & ~mirror_copies_open(m)) != 0;
}

void mirror_owed_review(struct mirror *m)
{
	mirror_power_wait_review(m);
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		struct copy *c = m->copies[i];
		bool has_no_client = uuid_is_nil(&c->cache.pool_id);
		for (uint32_t k = 0; k < m->view.replica_count; k++)
			has_no_client |=
				uuid_equal(&m->copies[k]->pool_id, &c->cache.pool_id) &&
				m->copies[k]->session == MIRROR_OPEN &&
				replica_machine_has_rebooted(&c->cache.boot_id, &m->copies[k]->state.boot_id);
		if (c->cache.is_known && has_no_client)
			c->owed = OWED_NOTHING;
	}
}

bool mirror_copy_is_owed_block(const struct copy *c, uint64_t offset_bytes)
{
	const struct extent_list *list = &c->m->owed;
	for (uint32_t i = 0; c->owed == OWED_EXTENTS && i < list->count; i++)
		if (list->extents[i].begin_bytes <= offset_bytes && offset_bytes < list->extents[i].end_bytes)
			return true;
	return c->owed == OWED_UNKNOWN;
}

/* Machines that lost power together start one after the other. Those that are left out need a rebuild, and cannot help to decide a torn block (V19). */
uint64_t mirror_power_wait_until_ns(const struct mirror *m)
{
	const uint32_t members = mirror_copies_members(m);
	const bool has_majority = copies_are_majority(members & mirror_copies_open(m), members);
	if (!m->awaits_machines || !(members & ~mirror_copies_open(m)))
		return 0;
	return m->answered_since_ns + (has_majority ? m->times.majority_ns : m->times.dormant_ns);
}

bool mirror_copy_is_incomplete(const struct copy *c)
{
	const bool awaits_others =
		!c->only_shares_doubt && rt_now_ns(c->m->rt) < mirror_power_wait_until_ns(c->m);
	return mirror_copy_may_lack(c) && (!c->state.exists || c->owed || awaits_others);
}
