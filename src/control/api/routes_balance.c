/* routes_balance.c: see routes_balance.h. */
#include "control/api/routes_balance.h"

#include "control/manager/manager_balance.h"
#include "control/record/record.h"

int rebalance_get(struct call *c)
{
	if (!node_facts(c->api->node))
		return node_meta_away(c->api->node, &c->why);
	c->result = manager_rebalance_show(c->api->manager);
	return 0;
}

static int request_set(struct call *c, bool is_requested)
{
	if (!node_facts(c->api->node))
		return node_meta_away(c->api->node, &c->why);
	struct rebalance_settings s = rebalance_settings_load(c->api->node);
	s.is_requested = is_requested;
	int err = rebalance_settings_store(c->api->node, &s, &c->why);
	return err ? err : rebalance_get(c);
}

int rebalance_post(struct call *c)
{
	return request_set(c, true);
}

int rebalance_delete(struct call *c)
{
	return request_set(c, false);
}

int rebalance_setting_patch(struct call *c)
{
	if (!arg_is_set(c, "rebalance"))
		return 0;
	struct rebalance_settings s = rebalance_settings_load(c->api->node);
	s.is_off = !arg_bool(c, "rebalance");
	s.is_requested &= !s.is_off;
	return rebalance_settings_store(c->api->node, &s, &c->why);
}

void show_pool_provisioned(const struct api *api, const struct uuid *pool_id, struct js *shown)
{
	struct provisioning p;
	if (!manager_provisioning(api->manager, pool_id, &p))
		return;
	js_set_u64(shown, "provisioned_bytes", p.provisioned_bytes);
	js_set_u64(shown, "provisionable_bytes", p.left_bytes);
	js_set_u64(shown, "provision_limit_bytes", p.limit_bytes);
}

void show_node_space(const struct api *api, const struct uuid *id, struct js *shown)
{
	const struct facts *facts = node_facts(api->node);
	const struct fact_pool *pool;
	uint64_t size_bytes = 0, provisioned_bytes = 0;
	if (!facts)
		return;
	list_for_each (pool, &facts->pools, link) {
		struct provisioning p;
		if (!uuid_equal(&pool->node_id, id) || !manager_provisioning(api->manager, &pool->id, &p))
			continue;
		size_bytes += fact_pool_capacity_bytes(pool);
		provisioned_bytes += p.provisioned_bytes;
	}
	js_set_u64(shown, "size_bytes", size_bytes);
	js_set_u64(shown, "provisioned_bytes", provisioned_bytes);
}
