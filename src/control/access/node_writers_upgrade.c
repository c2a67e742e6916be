/*
 * node_writers_upgrade.c: how a cluster that has admitted a second writer comes under the rule of node_writers.c, and cuts no client off.
 *
 * A node that replaces a daemon without the rule says so in its record (`is_upgrading`), in the same change that names its release. It clears that once
 * its clients have had the time to reconnect. The rule starts when no node is older or says so, and thus at once in a new cluster.
 *
 * From the last node's upgrade until then, each node labels the volumes that it serves to several hosts as shared. All that follows from the records,
 * so it goes on after a crash.
 */
#include "control/access/access.h"

#include "base/log.h"
#include "control/access/node_lease_impl.h"
#include "control/context/node_impl.h"
#include "control/record/labels.h"

#define RETURN_TIMES 3u /* times the fail-over time. Linux reconnects every 10 s by default */
#define LOOK_NS	     (250 * NS_PER_MS)

static bool is_upgrading(const struct facts *facts)
{
	const struct fact_node *node;
	list_for_each (node, &facts->nodes, link)
		if (node->is_upgrading || !release_has(node->release, FEATURE_SAFE_DEFAULTS))
			return true;
	return false;
}

bool node_refuses_second_writer(const struct node *n)
{
	const struct facts *facts = node_facts(n);
	return !facts || facts->settings.refuses_second_writer || !is_upgrading(facts);
}

/* One of two connected hosts may only be reading for a moment, so until `is_last` both must have written. False: a label was not stored. */
static bool shared_volumes_label(struct node *n, bool is_last)
{
	struct id_list volumes = {0};
	struct node_writers writers;
	bool is_done = true;
	struct js *label = js_object();
	js_set_text(label, LABEL_SHARED, LABEL_SHARED_UNCONFIRMED);
	node_volumes_with_several_writers(n, &volumes);
	for (size_t i = 0; i < volumes.count; i++) {
		uint32_t count = 0;
		if (!node_writers_get(n, &volumes.ids[i], &writers) || writers.is_shared)
			continue;
		for (uint32_t w = 0; w < writers.count; w++)
			count += writers.hosts[w].has_written || (is_last && writers.hosts[w].is_connected);
		if (count < 2)
			continue;
		if (labels_change(n, &volumes.ids[i], label, &(struct node_why){0}) == 0)
			LOG_WARN("volume.became_shared",
				 "several hosts write to the volume, so the upgrade has made it shared",
				 F_UUID("volume", &volumes.ids[i]),
				 F_STR("hint", "confirm or undo that with 'oxbow volume set --writers'"));
		else
			is_done = false;
	}
	js_free(label);
	free(volumes.ids);
	return is_done;
}

static void upgrade_main(void *arg)
{
	struct node *n = arg;
	struct node_leases *leases = &n->access->leases;
	const struct facts *facts = &n->meta->facts;
	const uint64_t returned_ns = rt_now_ns(n->options.rt) + RETURN_TIMES * n->options.fail_over_ns;
	while (!n->meta->leaving && is_upgrading(facts)) {
		const bool is_labelled = node_refuses_second_writer(n) ||
					 facts_node_without(facts, FEATURE_SAFE_DEFAULTS) ||
					 shared_volumes_label(n, false);
		if (is_labelled && !leases->have_clients_returned &&
		    rt_now_ns(n->options.rt) >= returned_ns) {
			leases->have_clients_returned = true;
			node_register_kick(n);
		}
		node_facts_wait(n, UINT64_MAX, rt_now_ns(n->options.rt) + LOOK_NS);
	}
	leases->follows_upgrade = false;
	if (!n->meta->leaving && !facts->settings.refuses_second_writer) {
		(void)shared_volumes_label(n, true); /* hosts that are connected stay, also without it */
		LOG_INFO("node.one_writer_enforced", "every node is upgraded, so this node now refuses a "
						     "second writer to a volume that is not shared");
		engines_lease_changed(n->options.engines, NULL);
	}
	group_done(&n->keepers);
}

void writers_upgrade_review(struct node *n)
{
	if (n->access->leases.follows_upgrade || n->meta->leaving || !is_upgrading(&n->meta->facts))
		return;
	n->access->leases.follows_upgrade = true;
	group_add(&n->keepers, 1);
	fiber_spawn_big(n->options.rt, "writers-upgrade", upgrade_main, n);
}
