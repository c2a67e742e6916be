/* primary_fitness.c: see primary_fitness.h. */
#include "control/peer/primary_fitness.h"

#include "control/context/node_impl.h"
#include "control/peer/reach.h"
#include "control/record/host_paths.h"
#include "control/record/key_record.h"
#include "control/record/planned_stop.h"
#include "control/record/quorum.h"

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
		[MOVE_HAND_OVER] = UNABLE | UNFIT_RESTARTS | UNFIT_AT_LIMIT,
		[MOVE_FOR_KEY] = UNABLE | UNFIT_RESTARTS | UNFIT_AT_LIMIT | UNFIT_CUT_OFF,
		[MOVE_ASKED] = UNABLE | UNWILLING | UNFIT_CRASH_LOOP | UNFIT_CUT_OFF,
		[MOVE_RESCUE] = UNABLE | UNWILLING,
		[MOVE_PLANNED] = ~(uint32_t)UNFIT_NO_PATH,
		[MOVE_OPTIONAL] = ~0u};
	return obstacles & refused[move];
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
