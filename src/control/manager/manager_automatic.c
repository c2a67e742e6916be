/*
 * manager_automatic.c: volumes whose replica count follows the nodes (record/wish.h), and the defaults that a new cluster begins with.
 *
 * The count rises only together with a replica's placement, so a node without space leaves no volume degraded. It falls only for a drain that has
 * nowhere to go, as when a cluster of two has had a third node for a replacement. No failure lowers the count or the minimum.
 */
#include "control/manager/manager_impl.h"

#include "base/log.h"
#include "control/pool/pools.h"
#include "control/record/document.h"
#include "control/record/quorum.h"
#include "control/record/trash_record.h"

uint32_t manager_automatic_minimum(const struct facts *facts, uint32_t replicas)
{
	return replicas >= AUTOMATIC_REPLICAS_MAX && !quorum_old_node(facts) ? AUTOMATIC_MINIMUM : 0;
}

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

bool manager_automatic_wish(const struct picture *p, const struct fact_volume *f,
			    const struct manager_facts *facts, const struct manager_step *step,
			    struct volume_wish *out)
{
	uint32_t sound = 0, drained = 0;
	if (!f->wish.automatic_from || f->state != FACT_LIVE || step->todo == MANAGER_HOME)
		return false;
	for (const struct managed_copy *c = facts->copies; c < facts->copies + facts->copy_count; c++) {
		const struct fact_node *node = facts_node(p->facts, &c->node_id);
		const bool is_sound = c->is_placed && c->role == COPY_MEMBER && c->lives;
		const bool is_drained = node && node->duty == DUTY_DRAINING;
		sound += is_sound && !is_drained;
		drained += is_sound && is_drained;
	}
	struct placement_tally tally;
	*out = f->wish;
	if (drained && sound < out->replicas && sound >= out->automatic_from &&
	    manager_automatic_replicas(p->facts) == sound) {
		out->replicas = sound;
		if (out->has_automatic_minimum)
			out->min_in_sync = manager_automatic_minimum(p->facts, sound);
		return out->min_in_sync <= sound;
	}
	if (step->todo != MANAGER_REST || sound < out->replicas)
		return false;
	if (out->replicas < AUTOMATIC_REPLICAS_MAX) {
		out->replicas++;
		return picture_place(p, f, facts, NULL, &tally) != NULL;
	}
	out->min_in_sync = manager_automatic_minimum(p->facts, out->replicas);
	return out->has_automatic_minimum && out->min_in_sync > f->wish.min_in_sync;
}

/* ---- a new cluster ---- */

void manager_safe_defaults_set(struct fact_settings *settings)
{
	settings->default_replicas =
		settings->default_replicas < AUTOMATIC_REPLICAS_MAX ? 0 : settings->default_replicas;
	settings->has_automatic_replicas = !settings->default_replicas;
	settings->trash_s = settings->trash_s ? settings->trash_s : TRASH_DEFAULT_S;
}

bool manager_has_safe_defaults(const struct fact_settings *settings)
{
	return settings->trash_s &&
	       (settings->has_automatic_replicas || settings->default_replicas >= AUTOMATIC_REPLICAS_MAX);
}

int manager_new_cluster_begin(struct manager *m, struct node_why *why)
{
	const struct facts *facts = node_facts(m->node);
	if (!facts)
		return node_meta_away(m->node, why);
	/* Only where no older release has run do pools get format 4 without a record that says so. */
	if (facts->settings.revision || document_count(facts, DOCUMENT_POOL_FORMAT) ||
	    cluster_pool_format(m->node) == 3)
		return 0;
	struct fact_settings settings = {0};
	manager_safe_defaults_set(&settings);
	const int err = node_meta_put(m->node, "settings", fact_settings_value(&settings), 0,
				      "the cluster settings", why);
	if (!err)
		LOG_INFO("cluster.safe_defaults", "this cluster is new, so it begins with the safe defaults");
	return err == OXE_DIFFERS ? 0 : err;
}
