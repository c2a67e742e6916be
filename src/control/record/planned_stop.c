/* planned_stop.c: see planned_stop.h. */
#include "control/record/planned_stop.h"

bool facts_is_about_to_stop(const struct facts *facts, const struct uuid *node_id)
{
	const struct fact_node *node = facts_node(facts, node_id);
	const struct fact_sign *sign = facts_sign(facts, node_id);
	return node && (node->is_restarting || node->duty == DUTY_MAINTENANCE) && node->stopping_lease &&
	       sign && sign->is_there && sign->lease == node->stopping_lease;
}

static bool keeps_running(const struct facts *facts, const struct uuid *node_id)
{
	uint64_t silent_ns;
	return !facts_is_silent(facts, node_id, &silent_ns) && !facts_is_about_to_stop(facts, node_id);
}

bool facts_replica_should_leave(const struct facts *facts, const struct fact_volume *volume,
				const struct uuid *pool_id)
{
	const struct fact_view *view = facts_view(facts, &volume->id);
	const struct fact_node *primary = facts_node(facts, &volume->home_id);
	if (!view || volume->state != FACT_LIVE || !primary || !keeps_running(facts, &primary->id))
		return false;
	uint32_t staying = 0;
	bool is_announced = false;
	for (uint32_t i = 0; i < view->count; i++) {
		const struct fact_pool *pool = facts_pool(facts, &view->pools[i]);
		if (!pool || view->roles[i] == VIEW_ABSENT)
			continue;
		if (uuid_equal(&pool->id, pool_id))
			is_announced = facts_is_about_to_stop(facts, &pool->node_id);
		else if (view->roles[i] == VIEW_MEMBER && pool->is_open)
			staying += keeps_running(facts, &pool->node_id);
	}
	return is_announced && mirror_plan_are_enough(staying, view->count, volume->wish.min_in_sync);
}
