/* manager_probe.c: see manager_probe.h. */
#include "control/manager/manager_probe.h"

#include "base/liveness.h"
#include "base/log.h"
#include "control/access/access.h"
#include "control/cluster/cluster.h"
#include "control/peer/peer.h"
#include "control/record/record.h"

#define INTERVAL_NS (500 * NS_PER_MS)

struct probe {
	struct list link;
	struct probes *probes;
	struct uuid node_id;
	enum probe_result result, logged;
	uint64_t wanted_until_ns; /* while the node has no heartbeat */
	uint64_t early_until_ns;  /* while it has one, and does not answer */
};

static bool is_wanted(const struct probe *probe)
{
	struct node *n = probe->probes->node;
	uint64_t now_ns = rt_now_ns(node_rt(n));
	if (node_is_stopping(n))
		return false;
	return (now_ns < probe->early_until_ns && probe->result != PROBE_ANSWERED) ||
	       (now_ns < probe->wanted_until_ns && !node_is_alive(n, &probe->node_id));
}

static void result_log(struct probe *probe)
{
	const struct node *n = probe->probes->node;
	if (probe->result == probe->logged || node_is_alive(n, &probe->node_id))
		return;
	probe->logged = probe->result;
	const char *name = node_call(n, &probe->node_id, (char[NODE_NAME_SIZE]){0});
	if (probe->result == PROBE_ANSWERED)
		LOG_WARN("node.heartbeat_late",
			 "a node misses its heartbeats but is reachable, so its volumes do not fail over yet",
			 F_UUID("node", &probe->node_id), F_STR("node_name", name));
	else if (probe->result != PROBE_PENDING)
		LOG_WARN("node.probe_unanswered",
			 "a node misses its heartbeats and is unreachable, so its volumes can fail over",
			 F_UUID("node", &probe->node_id), F_STR("node_name", name),
			 F_STR("probe", probe->result == PROBE_REFUSED ? "refused" : "unanswered"));
}

static void probe_main(void *arg)
{
	struct probe *probe = arg;
	struct probes *p = probe->probes;
	struct rt *rt = node_rt(p->node);
	while (is_wanted(probe)) {
		uint64_t began_ns = rt_now_exact_ns(rt);
		int err = node_probe(p->node, &probe->node_id, NODE_PROBE_NS, false);
		uint64_t took_ns = rt_now_exact_ns(rt) - began_ns;
		enum probe_result result = PROBE_ANSWERED;
		if (err == OXE_CLOSED && took_ns < NODE_PROBE_NS)
			result = PROBE_REFUSED;
		else if (err) /* a timeout proves nothing if this node was the one that stood still */
			result = took_ns > NODE_PROBE_NS + INTERVAL_NS ? PROBE_PENDING : PROBE_UNANSWERED;
		if (node_is_alive(p->node, &probe->node_id) && !node_has_lease(p->node))
			result = PROBE_PENDING; /* this node may be the one that is cut off */
		if (result == PROBE_UNANSWERED && detours_reach_nobody(p->node))
			result = PROBE_PENDING; /* the same */
		probe->result = result;
		result_log(probe);
		fiber_sleep(INTERVAL_NS);
	}
	list_del(&probe->link);
	free(probe);
	group_done(p->fibers);
}

static struct probe *probe_find(const struct probes *p, const struct uuid *node_id)
{
	struct probe *probe;
	list_for_each (probe, &p->running, link)
		if (uuid_equal(&probe->node_id, node_id))
			return probe;
	return NULL;
}

/* It runs once the caller suspends, so the caller has time to say how long it is wanted. */
static struct probe *probe_new(struct probes *p, const struct uuid *node_id)
{
	struct probe *probe = mem_alloc(sizeof(*probe));
	*probe = (struct probe){
		.probes = p, .node_id = *node_id, .result = PROBE_PENDING, .logged = PROBE_PENDING};
	list_add_tail(&p->running, &probe->link);
	group_add(p->fibers, 1);
	fiber_spawn(node_rt(p->node), "manager.probe", probe_main, probe);
	return probe;
}

/* A node that answers is asked at most once in HEARTBEAT_END_NS, however long the metastore stays late. */
static void early_main(void *arg)
{
	struct probes *p = arg;
	uint64_t next_round_ns = 0;
	while (node_late_renewal_wait(p->node)) {
		const struct facts *facts = node_facts(p->node);
		const struct fact_node *node;
		uint64_t now_ns = rt_now_ns(node_rt(p->node));
		bool is_round = now_ns >= next_round_ns;
		if (!facts)
			continue;
		if (is_round)
			next_round_ns = now_ns + HEARTBEAT_END_NS;
		list_for_each (node, &facts->nodes, link) {
			const struct fact_load *load = facts_load(facts, &node->id);
			struct probe *probe = probe_find(p, &node->id);
			if (!probe && is_round && load && load->homes &&
			    !uuid_equal(&node->id, node_id(p->node)))
				probe = probe_new(p, &node->id);
			if (probe)
				probe->early_until_ns = now_ns + HEARTBEAT_END_NS;
		}
	}
	group_done(p->fibers);
}

void probes_init(struct probes *p, struct node *n, struct rt_group *fibers)
{
	*p = (struct probes){.node = n, .fibers = fibers};
	list_init(&p->running);
}

void probes_start(struct probes *p)
{
	group_add(p->fibers, 1);
	fiber_spawn(node_rt(p->node), "manager.early", early_main, p);
}

enum probe_result probes_result(struct probes *p, const struct uuid *node_id, bool could_take_over)
{
	struct probe *probe = probe_find(p, node_id);
	if (!probe && ((!node_leads(p->node) && !could_take_over) || node_is_stopping(p->node)))
		return PROBE_PENDING;
	if (!probe)
		probe = probe_new(p, node_id);
	probe->wanted_until_ns = rt_now_ns(node_rt(p->node)) + 2 * NODE_PROBE_NS;
	result_log(probe);
	return probe->result;
}
