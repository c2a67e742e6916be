/* nodes_clocks.c: wall clocks jump, by seconds or by decades, on one machine or on all. Every other check must hold all the same. */
#include "sim/nodes/nodes_private.h"

#include "sim/sim_wall.h"

#define DAY_S INT64_C(86400)

static int64_t offsets_s[WORLD_MACHINES_MAX]; /* from the right time */

static void clocks_reset(bool is_drawn)
{
	(void)is_drawn;
	memset(offsets_s, 0, sizeof(offsets_s));
}

static void clock_set(struct machine *m, int64_t offset_s)
{
	LOG_INFO("world.clock", offset_s < 0 ? "behind" : "ahead", F_STR("node", m->name),
		 F_U64("s", (uint64_t)llabs(offset_s)));
	offsets_s[m - w.machines] = offset_s;
	sim_node_set_wall(m->sim_node, rt_wall_ns(sim_node_rt(w.host)) + (uint64_t)offset_s * NS_PER_S);
}

static void clocks_order(struct volume *v)
{
	static const int64_t jumps_s[] = {0, 90, 9 * 3600, 40 * DAY_S, 50 * 365 * DAY_S};
	const int64_t offset_s = jumps_s[world_chance(ARRAY_COUNT(jumps_s))] * (world_chance(2) ? 1 : -1);
	const struct machine *only = world_chance(3) ? machine_random() : NULL;
	(void)v;
	machines_for_each (m)
		if (!only || m == only)
			clock_set(m, offset_s);
}

static void clocks_last_order(void)
{
	const bool are_corrected = world_chance(2);
	machines_for_each (m)
		if (are_corrected)
			clock_set(m, 0);
}

static const char *clocks_verify(void)
{
	struct js *reply;
	const struct machine *first = NULL;
	bool differ = false, is_told = false;
	machines_for_each (m) {
		first = first ?: m;
		differ |= offsets_s[m - w.machines] != offsets_s[first - w.machines];
	}
	api(&reply, "GET", NULL, "/v1/health/cluster");
	const struct js *nodes = js_get(reply, "nodes");
	for (size_t i = 0; i < js_length(nodes); i++)
		is_told |= js_length(js_get(js_at(nodes, i), "warnings")) > 0;
	is_told &= js_true(js_get(reply, "needs_attention"));
	js_free(reply);
	if (differ == is_told)
		return NULL;
	return complaint("the clocks %s, and the status says otherwise", differ ? "differ" : "agree");
}

const struct feature feature_clocks = {.name = "clocks",
				       .reset = clocks_reset,
				       .order = clocks_order,
				       .last_order = clocks_last_order,
				       .verify = clocks_verify};
