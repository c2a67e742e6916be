/* primary_plan.c: see primary_plan.h. */
#include "control/primaries/primary_plan.h"

#define COOL_DOWN_NS (30 * NS_PER_S)
#define STRIKES_MAX  6u

/* NULL: it has not moved, or so long ago that the record has forgotten it. */
static const struct fact_deed *last_move(const struct fact_volume *v)
{
	for (uint32_t i = v->deed_count; i-- > 0;)
		if (fact_deed_moves_primary(v->deeds[i].kind))
			return &v->deeds[i];
	return NULL;
}

/* 0: an operator caused the move, so it is no sign of flapping. A fault that shows only on a primary counts most. */
static uint32_t strikes_of(enum fact_deed_kind kind)
{
	switch (kind) {
	case DEED_HOME_RESTARTING:
	case DEED_HOME_CUT_OFF:
	case DEED_HOME_NO_NETWORK:
	case DEED_HOME_STRANDED:
	case DEED_HOME_LACKS_KEY:
		return 3;
	case DEED_HOME_SILENT:
	case DEED_HOME_CLIENT:
	case DEED_HOME_SPREAD:
	case DEED_HOME_PINNED:
		return 1;
	default:
		return 0;
	}
}

/* Each strike since the last move that an operator caused makes it four times as long: 30 s, 2 min, 8 min, and up to 8.5 hours. */
uint64_t primary_cool_down_ns(const struct fact_volume *v)
{
	const struct fact_deed *last = last_move(v);
	uint64_t later_ns = last ? last->wall_ns : 0;
	uint32_t strikes = 0;
	for (uint32_t i = v->deed_count; last && i-- > 0;) {
		const struct fact_deed *d = &v->deeds[i];
		if (!fact_deed_moves_primary(d->kind))
			continue;
		if (!strikes_of(d->kind) || later_ns - u64_min(later_ns, d->wall_ns) > PRIMARY_MEMORY_NS)
			break;
		later_ns = d->wall_ns;
		strikes += strikes_of(d->kind);
	}
	return strikes ? COOL_DOWN_NS << 2 * (u64_min(strikes, STRIKES_MAX) - 1) : PRIMARY_STABLE_NS;
}

static bool was_forced(const struct fact_deed *move)
{
	return move && move->kind != DEED_HOME_ASKED && move->kind != DEED_HOME_CLIENT &&
	       move->kind != DEED_HOME_SPREAD && move->kind != DEED_HOME_PINNED;
}

bool primary_plan(const struct primary_facts *f, struct fact_deed *out)
{
	const struct fact_volume *v = f->volume;
	const struct fact_deed *last = last_move(v);
	assert(f->candidate_count <= VIEW_REPLICAS_MAX);
	assert((f->clients == CLIENTS_ON_ONE_NODE) == !uuid_is_nil(&f->client_node_id));
	if (f->clients == CLIENTS_OTHER || f->now_ns < f->clients_since_ns + PRIMARY_CLIENTS_NS)
		return false;

	/* The move was dated by another node's clock. This node's own count is right too, but starts again with its daemon. */
	const uint64_t seen_ns = f->now_ns - u64_min(f->now_ns, v->home_ns);
	const uint64_t dated_ns = last ? f->wall_ns - u64_min(f->wall_ns, last->wall_ns) : 0;
	if (seen_ns < PRIMARY_STABLE_NS || u64_max(seen_ns, dated_ns) < primary_cool_down_ns(v))
		return false;

	const bool is_pinned = !uuid_is_nil(&f->pinned_id), has_clients = f->clients != CLIENTS_NONE;
	const struct primary_candidate *best = NULL;
	for (const struct primary_candidate *c = f->candidates; c < f->candidates + f->candidate_count; c++) {
		assert(!uuid_equal(&c->node_id, &v->home_id));
		if ((is_pinned && !uuid_equal(&c->node_id, &f->pinned_id)) ||
		    (has_clients && !uuid_equal(&c->node_id, &f->client_node_id)))
			continue;
		if (!best || c->primaries < best->primaries)
			best = c;
	}
	if (!best)
		return false;
	*out = (struct fact_deed){.wall_ns = f->wall_ns, .id = best->node_id, .from_id = v->home_id};
	out->kind = is_pinned ? DEED_HOME_PINNED : has_clients ? DEED_HOME_CLIENT : DEED_HOME_SPREAD;
	return out->kind != DEED_HOME_SPREAD || (was_forced(last) && f->are_all_stable &&
						 !f->replicas_differ && best->primaries + 2 <= f->primaries);
}
