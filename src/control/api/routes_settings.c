/* routes_settings.c: settings that hold for the whole cluster. They are one record in the metastore. */
#include "control/api/route.h"
#include "control/record/record.h"

int settings_get(struct call *c)
{
	const struct facts *facts = node_facts(c->api->node);
	const struct fact_node *node;
	uint64_t node_count = 0;
	if (!facts)
		return node_meta_away(c->api->node, &c->why);
	list_for_each (node, &facts->nodes, link)
		node_count++;
	c->result = js_object();
	js_set_u64(c->result, "default_replicas", facts->settings.default_replicas);
	js_set_u64(c->result, "node_count", node_count);
	return 0;
}

int settings_patch(struct call *c)
{
	const struct facts *facts = node_facts(c->api->node);
	if (!facts)
		return node_meta_away(c->api->node, &c->why);
	struct fact_settings next = facts->settings;
	uint64_t replicas = arg_number(c, "default_replicas", next.default_replicas);
	if (replicas > VOLUME_REPLICAS_MAX)
		return why_set(&c->why, OXE_INVAL, "the default replica count must be 0 to %u, not %llu",
			       VOLUME_REPLICAS_MAX, (unsigned long long)replicas);
	next.default_replicas = (uint32_t)replicas;
	int err = node_meta_put(c->api->node, "settings", fact_settings_value(&next), next.revision,
				"the cluster settings", &c->why);
	if (!err)
		err = settings_get(c);
	struct node_why why;
	if (!err && replicas &&
	    manager_placement_check(c->api->manager, &(struct volume_wish){.replicas = next.default_replicas},
				    node_id(c->api->node), 0, &why) != 0) {
		struct js *warnings = js_array();
		js_push_text(warnings, why.message);
		js_set(c->result, "warnings", warnings);
	}
	return err;
}
