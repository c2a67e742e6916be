/*
 * nodes_quorum.c: the majority rule (V22) and the minimum of in-sync replicas (V23), and what they change about Progress.
 *
 * Nothing says where this world's metastore runs, so volumes with three replicas have the rule in every seed. The feature changes both settings, and
 * takes the metastore away together with a machine.
 */
#include "control/volume/replicated/replicated.h"
#include "sim/nodes/nodes_private.h"

static void order(struct volume *v)
{
	static const char *const bodies[] = {
		"{\"min_in_sync\":2}", "{\"automatic_minimum\":true,\"replicas\":3}", "{\"min_in_sync\":1}",
		"{\"quorum\":\"metastore\"}", "{\"quorum\":\"majority\",\"replicas\":3}"};
	if (world_chance(2)) {
		api(NULL, "PATCH", bodies[world_chance(ARRAY_COUNT(bodies))], "/v1/volumes/%s/wish?all=true",
		    v->name);
		return;
	}
	if (run.is_calm)
		return;
	const uint64_t for_ns = fault_duration_ns();
	metastore_outage("metastore outage", for_ns);
	fault_begin(machine_random(), FAULT_POWER_LOSS, for_ns);
	/* A successor then has to learn from the replicas what the metastore never heard. */
	fiber_sleep(world_chance(for_ns + 1));
	if (world_chance(2) && primary_of(v))
		fault_begin(primary_of(v), FAULT_KILL, fault_duration_ns());
}

static void begin(void)
{
	volumes_for_each (v)
		if (v->wanted > 1 && world_chance(3) == 0)
			api_insist("PATCH", "{\"min_in_sync\":2}", "/v1/volumes/%s/wish", v->name);
}

const struct feature feature_quorum = {.name = "quorum", .begin = begin, .order = order};

bool quorum_is_met(const struct volume *v, const struct machine *server, const struct mirror_status *s,
		   bool has_metastore)
{
	const struct fact_view *view = facts_view(records(), &v->id);
	const uint32_t min_in_sync = facts_volume(records(), &v->id)->wish.min_in_sync;
	uint32_t recorded = 0, working = 0, gone = 0, empty = 0;
	for (uint32_t i = 0; i < view->count; i++) {
		const struct machine *m = machine_of_pool(&view->pools[i]);
		const struct mirror_copy_status *c = replica_status_in(s, &view->pools[i]);
		if (c && c->is_reserved) /* requests wait for a whole rebuild */
			return false;
		if (view->roles[i] != VIEW_MEMBER)
			continue;
		recorded++;
		if (!m || !machine_is_sound(m) || link_is_impaired(server, m))
			continue;
		working++;
		gone += c && (c->role != VIEW_MEMBER || c->was_dropped || c->is_empty);
		empty +=
			c &&
			c->is_empty; /* a restored metastore may name a replica that was deleted, which has no vote */
	}
	if (min_in_sync > 1 && working - gone < min_in_sync)
		return false;
	if (!has_metastore)
		return view->has_majority_rule && s->has_served && !s->swap_in_doubt &&
		       s->epoch == view->epoch && 2 * (working - gone) > recorded;
	const bool knows_set = s->has_served && server == primary_of(v);
	return !view->has_majority_rule || knows_set || 2 * (working - empty) >= recorded;
}
