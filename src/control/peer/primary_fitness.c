/* primary_fitness.c: see primary_fitness.h. */
#include "control/peer/primary_fitness.h"

#include "base/liveness.h"
#include "control/context/node_impl.h"
#include "control/peer/reach.h"
#include "control/record/host_paths.h"
#include "control/record/key_record.h"
#include "control/record/planned_stop.h"
#include "control/record/quorum.h"

bool replicas_are_enough(uint32_t reached, uint32_t in_sync, uint32_t minimum, bool has_majority_rule)
{
	return reached >= u64_max(minimum, 1) && (!has_majority_rule || 2 * reached >= in_sync);
}

/* Only for its own links: where the volume lacks replicas anyway, that is no reason against this node. */
static bool lacks_replicas(const struct fitness_evidence *e, const struct fact_volume *volume,
			   const struct uuid *node_id)
{
	const struct fact_view *view =
		e->reach && e->reach->count > 1 ? facts_view(e->facts, &volume->id) : NULL;
	uint32_t in_sync = 0, reached = 0;
	for (uint32_t i = 0; view && i < view->count; i++) {
		const struct fact_pool *pool = facts_pool(e->facts, &view->pools[i]);
		in_sync += view->roles[i] == VIEW_MEMBER;
		reached += view->roles[i] == VIEW_MEMBER &&
			   (!pool || reach_link(e->reach, node_id, &pool->node_id) != REACH_DOWN);
	}
	return reached < in_sync && replicas_are_enough(in_sync, in_sync, volume->wish.min_in_sync, false) &&
	       !replicas_are_enough(reached, in_sync, volume->wish.min_in_sync, view->has_majority_rule);
}

uint32_t primary_obstacles(const struct fitness_evidence *e, const struct fact_volume *volume,
			   const struct uuid *node_id)
{
	const struct fact_node *node = facts_node(e->facts, node_id);
	const struct fact_sign *sign = facts_sign(e->facts, node_id);
	const enum reach_verdict verdict = e->reach ? reach_verdict(e->reach, node_id) : REACH_NOT_BLAMED;
	uint64_t silent_ns;
	uint32_t set = 0;
	if (!node)
		return UNFIT_OFFLINE;
	if (node->duty != DUTY_SERVES)
		set |= node->duty == DUTY_DRAINING || node->duty == DUTY_MAINTENANCE ? UNFIT_LEAVING
										     : UNFIT_CORDONED;
	if (node->volumes_max && e->primaries >= node->volumes_max)
		set |= UNFIT_AT_LIMIT;
	if (node->is_restarting && facts_is_about_to_stop(e->facts, node_id))
		set |= UNFIT_STOPPING;
	if (verdict)
		set |= verdict == REACH_CUT_OFF ? UNFIT_CUT_OFF : UNFIT_IMPAIRED;
	if (facts_keeps_restarting(e->facts, node_id))
		set |= UNFIT_RESTARTS | (sign && sign->starts >= e->starts_max ? UNFIT_CRASH_LOOP : 0);
	if (e->is_dead)
		set |= UNFIT_DEAD;
	if (!uuid_equal(node_id, &e->self_id) && facts_is_silent(e->facts, node_id, &silent_ns))
		set |= UNFIT_OFFLINE;
	if (volume && host_path_is_missing(e->facts, volume, node_id))
		set |= UNFIT_NO_PATH;
	if (volume && lacks_replicas(e, volume, node_id))
		set |= UNFIT_NO_REPLICAS;
	if (volume && fact_node_lacks_key(node, &volume->key))
		set |= UNFIT_NO_KEY;
	return set;
}

uint32_t primary_refusals(enum primary_move move, uint32_t obstacles)
{
	enum {
		GONE = UNFIT_OFFLINE | UNFIT_DEAD,
		UNABLE = GONE | UNFIT_NO_KEY,
		UNWILLING = UNFIT_AT_LIMIT | UNFIT_LEAVING | UNFIT_STOPPING
	};
	static const uint32_t refused[] = {
		[MOVE_FAIL_OVER] = GONE,
		[MOVE_ESCAPE] = UNABLE | UNFIT_RESTARTS,
		[MOVE_HAND_OVER] = UNABLE | UNFIT_RESTARTS | UNFIT_AT_LIMIT | UNFIT_NO_REPLICAS,
		[MOVE_FOR_KEY] = UNABLE | UNFIT_RESTARTS | UNFIT_AT_LIMIT | UNFIT_CUT_OFF,
		[MOVE_ASKED] = UNABLE | UNWILLING | UNFIT_CRASH_LOOP | UNFIT_CUT_OFF | UNFIT_NO_REPLICAS,
		[MOVE_RESCUE] = UNABLE | UNWILLING,
		[MOVE_PLANNED] = ~(uint32_t)UNFIT_NO_PATH,
		[MOVE_OPTIONAL] = ~0u};
	return obstacles & refused[move];
}

uint64_t primary_return_ns(const struct fact_volume *volume, const struct uuid *node_id)
{
	uint32_t in_a_row = 0;
	bool has_lost_it = false;
	for (uint32_t i = volume->deed_count; i-- > 0; in_a_row++) {
		const struct fact_deed *d = &volume->deeds[i];
		if (d->kind != DEED_HOME_CUT_OFF && d->kind != DEED_HOME_NO_NETWORK &&
		    d->kind != DEED_HOME_STRANDED)
			break;
		has_lost_it |= d->kind != DEED_HOME_NO_NETWORK && uuid_equal(&d->from_id, node_id);
	}
	return has_lost_it ? volume->home_ns + (PRIMARY_RETURN_NS << (in_a_row - 1)) : 0;
}

uint32_t node_starts_max(const struct node *n)
{
	if (node_fails_over_early(n))
		return FACT_RESTARTING_STARTS;
	/* A daemon is restarted at most about twice a second. */
	return FACT_RESTARTING_STARTS +
	       2 * ((uint32_t)(node_silence_ns(n) / NS_PER_S) + node_heartbeat_ttl_s(n));
}

uint32_t node_obstacles(struct node *n, const struct fact_volume *volume, const struct uuid *node_id)
{
	const struct fact_load *load = facts_load(&n->meta->facts, node_id);
	const struct fitness_evidence evidence = {.facts = &n->meta->facts,
						  .reach = reach_reports(n),
						  .self_id = n->id,
						  .starts_max = node_starts_max(n),
						  .is_dead = reach_is_dead(n, node_id),
						  .primaries = load ? load->homes : 0};
	return primary_obstacles(&evidence, volume, node_id);
}
