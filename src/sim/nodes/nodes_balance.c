/*
 * nodes_balance.c: a node that joins late, and rebalancing among the faults. Every seed checks at its end that the moves stop.
 */
#include "sim/nodes/nodes_private.h"

#define MOVE_WAIT_NS (60 * NS_PER_S)
#define DOWN_NS	     (10 * NS_PER_S) /* after which a leader must know that a node is down */

static struct {
	bool has_joined, is_ending;
	uint32_t moves;
	uint32_t moves_left; /* once is_ending */
	const char *wrong;
} balance;

static void reset(bool is_drawn)
{
	(void)is_drawn;
	memset(&balance, 0, sizeof(balance));
}

static void order(struct volume *v)
{
	static const enum fault_kind kinds[] = {FAULT_KILL, FAULT_POWER_LOSS, FAULT_SHUTDOWN, FAULT_PAUSE,
						FAULT_ISOLATION};
	(void)v;
	if (!balance.has_joined && !run.is_calm) {
		balance.has_joined = true;
		LOG_INFO("world.join", "a new node joins");
		struct machine *m = world_machine_add();
		fault_links_cut();
		fault_tears_set(m);
	}
	if (world_chance(2) == 0)
		api(NULL, "PATCH",
		    world_chance(2) ? "{\"background_share_percent\":0,\"rebuilds_max\":1}"
				    : "{\"background_share_percent\":100,\"rebuilds_max\":2}",
		    "/v1/cluster/settings");
	if (world_chance(4) == 0) {
		api(NULL, "PATCH", world_chance(2) ? "{\"rebalance\":false}" : "{\"rebalance\":true}",
		    "/v1/cluster/settings");
		return;
	}
	api(NULL, "POST", "{}", "/v1/cluster/rebalance");
	/* Moves begin only in a quiet cluster and are short, so the other faults would seldom meet one. */
	const uint32_t moves = balance.moves;
	for (uint64_t until_ns = now_ns() + MOVE_WAIT_NS; balance.moves == moves; fiber_sleep(10 * NS_PER_MS))
		if (now_ns() > until_ns)
			return;
	fiber_sleep(world_chance(100 * NS_PER_MS));
	fault_begin(machine_random(), kinds[world_chance(ARRAY_COUNT(kinds))], fault_duration_ns());
}

static void last_order(void)
{
	order(NULL);
}

const struct feature feature_balance = {
	.name = "balance", .reset = reset, .order = order, .last_order = last_order};

/* The new node may have failed before anybody heard of it. */
static bool is_recorded(const struct machine *m)
{
	const struct fact_node *node;
	list_for_each (node, &records()->nodes, link)
		if (strcmp(node->name, m->name) == 0)
			return true;
	return false;
}

void balance_logged(const struct log_event *event)
{
	if (strcmp(event->event, "volume.placed") != 0 || strncmp(event->message, "rebalancing", 11) != 0)
		return;
	balance.moves++;
	if (balance.is_ending && balance.moves_left-- == 0)
		balance.wrong = "more replicas have moved since the faults stopped than there are volumes";
	machines_for_each (m) {
		const struct fault *f = fault_of(m);
		const bool is_off = !m->rt && (f->kind == FAULT_KILL || f->kind == FAULT_POWER_LOSS);
		if (is_off && !run.was_restored &&
		    now_ns() > u64_max(f->since_ns, run.metastore_since_ns) + DOWN_NS && is_recorded(m))
			balance.wrong = "a replica was moved while a node was down";
	}
}

const char *balance_goes_on(void)
{
	const struct fact_volume *record;
	struct js *reply;
	if (balance.wrong)
		nodes_fail("rebalancing: %s", balance.wrong);
	if (!balance.is_ending) {
		list_for_each (record, &records()->volumes, link)
			balance.moves_left++;
		balance.is_ending = true;
		api_insist("POST", "{}", "/v1/cluster/rebalance");
	}
	const char *text = NULL;
	if (api(&reply, "GET", NULL, "/v1/cluster/rebalance") != 200 ||
	    js_true(js_get(reply, "is_requested")))
		text = complaint("rebalancing has not ended: %s", json_text(reply, "waits_for"));
	js_free(reply);
	/* What the seed deletes from here on may unbalance the pools again. */
	if (!text)
		api_insist("PATCH", "{\"rebalance\":false}", "/v1/cluster/settings");
	return text;
}
