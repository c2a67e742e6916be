/*
 * manager_automatic.c: replica counts that follow the nodes, and minimums that follow the count (record/wish.h).
 *
 * The count rises only together with a replica's placement, so a node without space leaves no volume degraded. It falls only for a drain that has
 * nowhere to go, as when a cluster of two has had a third node for a replacement. No failure lowers the count or the minimum.
 */
#include "control/manager/manager_impl.h"

#include "control/record/settings.h"

/* Nodes with a pool that are not being drained. */
uint32_t manager_automatic_replicas(const struct facts *facts)
{
	const struct fact_node *node;
	const struct fact_pool *pool;
	uint32_t count = 0;
	list_for_each (node, &facts->nodes, link) {
		bool has_pool = false;
		list_for_each (pool, &facts->pools, link)
			has_pool |= uuid_equal(&pool->node_id, &node->id);
		count += has_pool && node->duty != DUTY_DRAINING;
		if (count == AUTOMATIC_REPLICAS_MAX)
			break;
	}
	return count;
}

uint32_t manager_automatic_domains(const struct manager *m, const struct volume_wish *wish, uint32_t most)
{
	const struct placement_pool *apart[VIEW_REPLICAS_MAX];
	struct picture p;
	uint32_t count = 0;
	assert(most <= ARRAY_COUNT(apart));
	manager_picture_make(m, &p);
	for (const struct placement_pool *pool = p.pools; pool < p.pools + p.pool_count && count < most;
	     pool++) {
		const struct fact_node *node = facts_node(p.facts, &pool->node_id);
		bool counts = node && !node->is_lost && node->duty != DUTY_DRAINING &&
			      !facts_pool(p.facts, &pool->id)->is_evacuating &&
			      tags_cover(pool->tags, wish->tags);
		for (uint32_t i = 0; i < count; i++)
			counts &= !placement_is_near(wish->spread, pool, apart[i]);
		if (counts)
			apart[count++] = pool;
	}
	picture_free(&p);
	return count;
}

bool manager_automatic_wish(const struct picture *p, const struct fact_volume *f,
			    const struct manager_facts *facts, const struct manager_step *step,
			    struct volume_wish *out)
{
	uint32_t in_sync = 0, sound = 0, drained = 0;
	if (f->state != FACT_LIVE || step->todo == MANAGER_HOME)
		return false;
	for (const struct managed_copy *c = facts->copies; c < facts->copies + facts->copy_count; c++) {
		if (c->role != COPY_MEMBER || !c->lives)
			continue;
		const struct fact_node *node = facts_node(p->facts, &c->node_id);
		const bool is_drained = node && node->duty == DUTY_DRAINING;
		in_sync += !node || !node->is_restarting;
		sound += c->is_placed && !is_drained;
		drained += c->is_placed && is_drained;
	}
	struct placement_tally tally;
	*out = f->wish;
	if (out->automatic_from && drained && sound < out->replicas && sound >= out->automatic_from &&
	    manager_automatic_replicas(p->facts) == sound) {
		out->replicas = sound;
		wish_minimum_follow(out, 0, in_sync);
		return out->min_in_sync <= sound;
	}
	const bool is_whole = out->automatic_from && step->todo == MANAGER_REST && sound >= out->replicas;
	if (is_whole && out->replicas < AUTOMATIC_REPLICAS_MAX) {
		out->replicas++;
		wish_minimum_follow(out, 0, in_sync);
		return picture_place(p, f, facts, NULL, &tally) != NULL;
	}
	wish_minimum_follow(out, facts->copy_count, in_sync);
	/* A leader of 0.5.0 raises only the minimum of a whole automatic count, and the other nodes must not expect more of it. */
	return out->min_in_sync > u64_max(f->wish.min_in_sync, 1) &&
	       (is_whole || settings_defaults_apply(p->facts));
}
