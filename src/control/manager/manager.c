/* manager.c: the fiber that looks when something changed (manager_look.c), and changes the records that the plan says. See manager.h. */
#include "control/manager/manager_impl.h"

#include "base/liveness.h"
#include "base/log.h"
#include "control/pool/successor.h"
#include "control/record/background.h"

#define OVERCOMMIT     200u
#define ORDERS_AT_ONCE 16u
#define REST_PER_LOOK  9		 /* at most a tenth of the time is spent looking, */
#define URGENT_REST_NS (200 * NS_PER_MS) /* unless a longer rest would delay a fail-over */

void manager_stats(const struct manager *m, struct manager_stats *out)
{
	*out = m->stats;
}

/* ---- acting --------------------------------------------------------------------------------------------------------------------- */

static const char *const said[] = {
	[DEED_HOME_SILENT] = "failover: the primary missed heartbeats, so another node took over",
	[DEED_HOME_RESTARTING] = "failover: the primary kept restarting, so another node took over",
	[DEED_HOME_DRAINED] = "the primary moved to another node because its node is being drained",
	[DEED_HOME_MAINTENANCE] = "the primary moved to another node because its node is in maintenance",
	[DEED_COPY_MISSING] = "adding a replica to reach the replica count",
	[DEED_COPY_MOVED] = "adding a replica to replace one that is lost or must move",
	[DEED_COPY_LOCAL] = "adding a replica on the primary for data locality",
	[DEED_COPY_FULL] = "moving a replica out of a full pool",
	[DEED_COPY_BALANCED] = "rebalancing: moving a replica to an emptier pool",
	[DEED_COPY_SURPLUS] =
		"decided to remove a surplus replica once the others are known to have all its data",
};

static void order_log(const struct order *o)
{
	bool is_home = o->todo == MANAGER_HOME;
	if (o->todo == MANAGER_REST) {
		LOG_INFO("volume.policy_changed",
			 "the replica count or the minimum of in-sync replicas was adjusted automatically",
			 F_UUID("volume", &o->next.id), F_STR("volume_name", o->next.name),
			 F_U64("replicas", o->next.wish.replicas),
			 F_U64("min_in_sync", u64_max(o->next.wish.min_in_sync, 1)));
		return;
	}
	LOG_INFO(is_home ? "volume.primary_changed" : "volume.placed",
		 o->is_for_dead ? "failover: the primary's daemon is not running or not answering, so "
				  "another node took over"
				: said[o->deed.kind],
		 F_UUID("volume", &o->next.id), F_STR("volume_name", o->next.name),
		 F_UUID(is_home ? "node" : "pool", &o->deed.id), F_UUID("from", &o->deed.from_id),
		 F_U64("recent_fail_overs", o->next.homes_lost));
}

/* False: the successor has become unfit meanwhile. */
static bool order_prepare(struct manager *m, const struct order *o)
{
	if (o->todo != MANAGER_HOME ||
	    (o->deed.kind != DEED_HOME_DRAINED && o->deed.kind != DEED_HOME_MAINTENANCE))
		return true;
	const uint32_t before = node_obstacles(m->node, NULL, &o->deed.id);
	successor_prepare(m->node, o->next.id, o->deed.id);
	return !primary_refusals(MOVE_PLANNED, node_obstacles(m->node, NULL, &o->deed.id) & ~before);
}

static void order_run(struct manager *m, struct order *o)
{
	struct node_why why;
	if (o->todo != MANAGER_REST)
		fact_deed_add(&o->next, &o->deed);
	if (!order_prepare(m, o) || node_volume_record_swap(m->node, &o->next, &why) != 0) {
		manager_refused(m, &o->next.id);
		return;
	}
	manager_taken(m, &o->next.id);
	m->stats.changes++;
	order_log(o);
}

static void orders_main(void *arg)
{
	struct manager *m = arg;
	while (m->order_next < m->order_count && !node_is_stopping(m->node))
		order_run(m, &m->orders[m->order_next++]);
	group_done(&m->fibers);
}

static int order_compare(const void *a, const void *b)
{
	const struct order *x = a, *y = b;
	if (x->rank != y->rank)
		return x->rank > y->rank ? -1 : 1;
	return (x->number > y->number) - (x->number < y->number);
}

/* All of them, several at a time. */
static void orders_run(struct manager *m)
{
	if (m->order_count > 1)
		qsort(m->orders, m->order_count, sizeof(*m->orders), order_compare);
	uint32_t count = (uint32_t)u64_min(m->order_count, ORDERS_AT_ONCE);
	group_add(&m->fibers, count);
	for (uint32_t i = 0; i < count; i++)
		fiber_spawn(node_rt(m->node), "manager.order", orders_main, m);
	group_wait(&m->fibers);
}

static void manager_main(void *arg)
{
	struct manager *m = arg;
	struct rt *rt = node_rt(m->node);
	while (!node_is_stopping(m->node)) {
		uint64_t revision = node_facts_revision(m->node), began_ns = rt_now_exact_ns(rt);
		uint64_t until_ns = manager_look(m);
		uint64_t rest_ns = (rt_now_exact_ns(rt) - began_ns) * REST_PER_LOOK;
		orders_run(m);
		manager_rebalance_end(m);
		if (m->awaits_fail_over)
			rest_ns = u64_min(rest_ns, URGENT_REST_NS);
		if (rest_ns > NS_PER_MS)
			fiber_sleep(rest_ns);
		const struct reach_reports *reports = reach_reports(m->node);
		for (size_t i = 0; i < reports->count; i++)
			if (reports->of[i].denies_death) /* no record changes when that lapses */
				until_ns = u64_min(until_ns, rt_now_ns(rt) + REACH_PROBE_NS);
		node_facts_wait(m->node, revision, u64_min(until_ns, m->next_ns));
	}
	group_done(&m->main);
}

/* ---- begin and end ------------------------------------------------------------------------------------------------------------ */

struct manager *manager_new(const struct manager_options *o)
{
	struct manager *m = mem_zalloc(sizeof(*m));
	m->node = o->node;
	m->options = (struct picture_options){
		.reach = reach_reports(o->node),
		.node = o->node,
		.fail_over_ns = node_silence_ns(o->node),
		.replace_ns = o->replace_ns ? o->replace_ns : NODE_REPLACE_NS,
		.overcommit_percent = o->overcommit_percent ? o->overcommit_percent : OVERCOMMIT,
		.fills_max = background_settings_load(NULL).rebuilds_max};
	placement_lock_init(&m->lock, m->node);
	list_init(&m->managed);
	for (enum danger d = 0; d < DANGERS; d++) {
		list_init(&m->queues[d]);
		list_init(&m->candidates[d]);
	}
	m->next_ns = UINT64_MAX;
	group_init(&m->fibers);
	group_init(&m->main);
	probes_init(&m->probes, m->node, &m->main);
	m->options.starts_max = node_starts_max(m->node);
	if (node_fails_over_early(m->node))
		m->options.probes = &m->probes;
	return m;
}

void manager_start(struct manager *m)
{
	m->options.probes_count_from_ns = rt_now_ns(node_rt(m->node)) + NODE_START_NS;
	group_add(&m->main, 1);
	fiber_spawn(node_rt(m->node), "manager", manager_main, m);
	if (m->options.probes)
		probes_start(m->options.probes);
}

void manager_free(struct manager *m)
{
	assert(!m->main.pending);
	managed_free_all(m);
	free(m->orders);
	free(m);
}
