/* placement.c: see placement.h. */
#include "control/manager/placement.h"

static bool is_same_node(const struct placement_pool *a, const struct placement_pool *b)
{
	return uuid_equal(&a->node_id, &b->node_id);
}

static bool is_same_zone(const struct placement_pool *a, const struct placement_pool *b)
{
	return is_same_node(a, b) || (*a->zone && strcmp(a->zone, b->zone) == 0);
}

bool placement_is_near(enum wish_spread spread, const struct placement_pool *a,
		       const struct placement_pool *b)
{
	return uuid_equal(&a->id, &b->id) || (spread == SPREAD_NODE && is_same_node(a, b)) ||
	       (spread == SPREAD_ZONE && is_same_zone(a, b));
}

static bool is_among(const struct uuid *ids, uint32_t count, const struct uuid *id)
{
	for (uint32_t i = 0; i < count; i++) {
		if (uuid_equal(&ids[i], id))
			return true;
	}
	return false;
}

static bool is_near_a_copy(const struct placement_pool *p, const struct placement_need *need)
{
	for (uint32_t i = 0; i < need->copy_count; i++) {
		if (placement_is_near(need->wish->spread, p, need->copies[i]))
			return true;
	}
	return is_among(need->held, need->held_count, &p->id);
}

/* What is there already counts, too, if more is written than was promised: volumes of one pool are known to nobody else. */
static uint64_t room_bytes(const struct placement_pool *p, const struct placement_need *need)
{
	uint64_t most = (p->size_bytes + p->unbacked_bytes) / 100 * need->overcommit_percent;
	uint64_t taken = u64_max(p->promised_bytes, p->size_bytes - u64_min(p->free_bytes, p->size_bytes));
	return taken < most && p->free_bytes >= p->size_bytes / PLACEMENT_FULL_PARTS ? most - taken : 0;
}

static bool has_origin(const struct placement_pool *p, const struct placement_need *need)
{
	return is_among(need->origin_pools, need->origin_pool_count, &p->id);
}

static bool fits(const struct placement_pool *p, const struct placement_need *need)
{
	bool shares = has_origin(p, need);
	uint64_t data_bytes = need->used_bytes + (shares ? 0 : need->origin_bytes);
	uint64_t spare_bytes = need->is_optional ? p->size_bytes / 8 : u64_min(p->size_bytes / 50, 64 * MiB);
	if (data_bytes && p->free_bytes < p->incoming_bytes + data_bytes + spare_bytes)
		return false;
	return shares ? p->free_bytes >= p->size_bytes / PLACEMENT_FULL_PARTS
		      : room_bytes(p, need) >= need->size_bytes;
}

/* Counts why not. */
static bool may_take(const struct placement_pool *p, const struct placement_need *need,
		     struct placement_tally *tally)
{
	bool is_limited = p->is_limited && !uuid_equal(&p->node_id, &need->primary_id);
	uint32_t *const why_not = p->is_away				   ? &tally->away
				  : p->is_closed			   ? &tally->closed
				  : !tags_cover(p->tags, need->wish->tags) ? &tally->untagged
				  : is_near_a_copy(p, need)		   ? &tally->near
				  : is_limited				   ? &tally->limited
				  : !fits(p, need)			   ? &tally->full
									   : NULL;
	if (why_not)
		++*why_not;
	if (why_not == &tally->full) {
		struct placement_need thin = *need;
		thin.size_bytes = 0;
		tally->overcommitted +=
			p->free_bytes >= p->size_bytes / PLACEMENT_FULL_PARTS && fits(p, &thin);
	}
	if (why_not == &tally->closed)
		tally->closed_for[p->closure]++;
	return !why_not;
}

unsigned placement_crowd(const struct placement_pool *p, const struct placement_need *need)
{
	unsigned zone = 0, node = 0;
	for (uint32_t i = 0; i < need->copy_count; i++) {
		zone += is_same_zone(p, need->copies[i]);
		node += is_same_node(p, need->copies[i]);
	}
	return zone * 256 + node;
}

static uint64_t backed_room_bytes(const struct placement_pool *p, const struct placement_need *need)
{
	const uint64_t room = room_bytes(p, need);
	return room - u64_min(room, p->unbacked_bytes / 100 * need->overcommit_percent);
}

static bool is_better(const struct placement_pool *a, const struct placement_pool *b,
		      const struct placement_need *need)
{
	unsigned crowd_a = placement_crowd(a, need), crowd_b = placement_crowd(b, need);
	bool shunned_a = is_among(need->shunned, need->shunned_count, &a->id),
	     shunned_b = is_among(need->shunned, need->shunned_count, &b->id);
	uint64_t room_a = room_bytes(a, need), room_b = room_bytes(b, need);
	if (crowd_a != crowd_b)
		return crowd_a < crowd_b;
	if (a->is_outdated != b->is_outdated)
		return b->is_outdated;
	if (has_origin(a, need) != has_origin(b, need))
		return has_origin(a, need);
	if (shunned_a != shunned_b)
		return shunned_b;
	if ((a->usable_bytes >= need->size_bytes) != (b->usable_bytes >= need->size_bytes))
		return a->usable_bytes >= need->size_bytes;
	if (backed_room_bytes(a, need) != backed_room_bytes(b, need))
		return backed_room_bytes(a, need) > backed_room_bytes(b, need);
	if (room_a != room_b)
		return room_a > room_b;
	return memcmp(&a->id, &b->id, sizeof(a->id)) < 0;
}

const struct placement_pool *placement_pick(const struct placement_pool *pools, size_t count,
					    const struct placement_need *need, struct placement_tally *tally)
{
	struct placement_tally ignored;
	const struct placement_pool *best = NULL;
	if (!tally)
		tally = &ignored;
	*tally = (struct placement_tally){0};
	for (size_t i = 0; i < count; i++) {
		const struct placement_pool *p = &pools[i];
		if (need->only_node_id && !uuid_equal(&p->node_id, need->only_node_id))
			continue;
		tally->pools++;
		if (may_take(p, need, tally) && (!best || is_better(p, best, need)))
			best = p;
	}
	return best;
}
