/* assess_nodes.c: the health of pools and nodes. See assess.h. */
#include "control/api/health/assess.h"

#include "control/volume/master_keys.h"
#include "control/record/node_bounds.h"
#include "control/scrub/scrub.h"

static void summary_set(struct js *o, struct health_summary summary)
{
	js_set_text(o, "health", health_name(summary.health));
	js_set_text(o, "health_message", summary.message);
}

/* `pool` is as show_pool_bare() has it, on this node or another. */
static void reported_pool_assess(const struct node *n, const struct uuid *node, struct js *pool)
{
	char name[NODE_NAME_SIZE];
	const struct js *space = js_get(pool, "space"), *damage = js_get(pool, "damage");
	js_set_text(pool, "node", node_call(n, node, name));
	js_set_uuid(pool, "node_id", node);
	summary_set(pool,
		    health_of_pool(&(struct pool_health_facts){
			    .contact = CONTACT_RESPONDS,
			    .is_open = member_is(pool, "state", "open"),
			    .disk_is_stalled = member_u64(pool, "disk_stalled_ms") >= HEALTH_DISK_STALL_MS,
			    .disk_is_failing = js_true(js_get(pool, "disk_is_failing")),
			    .has_many_errors = js_true(js_get(js_get(pool, "checksums"), "is_failing")),
			    .lost_volumes = js_true(js_get(damage, "is_list_damaged")),
			    .lost_pages = member_u64(damage, "metadata_pages_lost") > 0,
			    .file_system_is_full = js_true(js_get(space, "is_file_system_full")),
			    .is_full = pool_space_is_full(member_u64(space, "total_bytes"),
							  member_u64(space, "free_bytes"),
							  member_u64(space, "reserve_bytes"))}));
}

struct js *show_pool(const struct api *api, const struct node_pool_info *info)
{
	struct js *pool = show_pool_bare(info);
	scrub_pool_show(api->scrubs, info, pool);
	reported_pool_assess(api->node, node_id(api->node), pool);
	return pool;
}

/* All that is known of a pool whose node gave no report. */
static struct js *pool_from_record(const struct survey *s, const struct node_pool_record *p)
{
	enum contact contact = survey_contact(s, &p->node_id);
	bool is_known = contact == CONTACT_RESPONDS || contact == CONTACT_HEARTBEAT;
	struct js *o = js_object();
	js_set_uuid(o, "id", &p->id);
	js_set_text(o, "name", p->name);
	js_set_text(o, "path", "");
	js_set_text(o, "state", !is_known ? "unknown" : p->is_open ? "open" : "waiting");
	js_set(o, "conditions", js_array());
	js_set_u64(o, "opens", 0);
	js_set_u64(o, "attempts", 0);
	js_set_text(o, "node", p->node_name);
	js_set_uuid(o, "node_id", &p->node_id);
	summary_set(o, health_of_pool(&(struct pool_health_facts){
			       .contact = contact,
			       .is_open = survey_pool_is_open(s, &p->id),
			       .has_many_errors =
				       fact_pool_is_failing(facts_pool(node_facts(s->api->node), &p->id)),
			       .lost_volumes = p->is_damaged,
			       .is_full = facts_pool(node_facts(s->api->node), &p->id)->is_full}));
	return o;
}

struct pool_list {
	const struct survey *s;
	struct js *list;
};

static bool own_pool_push(void *ctx, const struct node_pool_info *info)
{
	struct pool_list *l = ctx;
	js_push(l->list, show_pool(l->s->api, info));
	return true;
}

static bool record_join(void *ctx, const struct node_pool_record *p)
{
	struct pool_list *l = ctx;
	struct js *pool = NULL, *record = show_pool_record(p);
	for (size_t i = 0; i < js_length(l->list) && !pool; i++) {
		struct js *one = js_at(l->list, i);
		if (member_is(one, "id", member_text(record, "id")) &&
		    member_is(one, "node_id", member_text(record, "node_id")))
			pool = one;
	}
	if (!pool) {
		pool = pool_from_record(l->s, p);
		js_push(l->list, pool);
	}
	js_set_text(record, "health", member_text(pool, "health"));
	js_set_text(record, "health_message", member_text(pool, "health_message"));
	/* A node that dies cannot record that its pools are closed. */
	if (member_is(pool, "health", health_name(HEALTH_UNAVAILABLE)) &&
	    !member_u64(pool, "disk_stalled_ms"))
		js_set_bool(record, "is_open", false);
	js_set(pool, "record", record);
	return true;
}

struct js *pools_assess(const struct survey *s, bool all)
{
	struct pool_list l = {s, js_array()};
	node_pool_walk(s->api->node, own_pool_push, &l);
	if (!all)
		return l.list;
	for (uint32_t i = 0; i < s->nodes->count; i++) {
		const struct js *pools = js_get(s->nodes->of[i].answer, "pools");
		for (size_t k = 0; k < js_length(pools); k++) {
			if (!js_is_object(js_at(pools, k)))
				continue;
			reported_pool_assess(s->api->node, &s->nodes->of[i].id, js_at(pools, k));
			js_push_also(l.list, js_at(pools, k));
		}
	}
	node_pool_record_walk(s->api->node, record_join, &l);
	return l.list;
}

void node_assess(const struct survey *s, const struct js *pools, struct js *node)
{
	struct uuid id = member_uuid(node, "id");
	const struct js *report = elsewhere_answer(s->nodes, &id);
	struct node_health_facts f = {.contact = survey_contact(s, &id)};
	if (uuid_equal(&id, node_id(s->api->node))) {
		f.lacks_metastore = !s->metastore_reachable;
		f.is_not_ready = !node_is_ready(s->api->node);
	} else if (js_get(report, "is_ready")) {
		f.lacks_metastore = !js_true(js_get(report, "has_metastore"));
		f.is_not_ready = !js_true(js_get(report, "is_ready"));
	}
	for (size_t i = 0; i < js_length(pools); i++)
		f.has_unhealthy_pool |= member_is(js_at(pools, i), "node_id", member_text(node, "id")) &&
					!member_is(js_at(pools, i), "health", health_name(HEALTH_HEALTHY));
	const char *limit = uuid_equal(&id, node_id(s->api->node)) ? api_limit_reached(s->api)
								   : member_text(report, "limit_reached");
	if (!*limit && f.contact == CONTACT_UNREACHABLE && node_is_alive(s->api->node, &id) &&
	    bounds_connections_exceeded(node_facts(s->api->node), &id))
		limit = "connections";
	f.lacks_address = js_true(js_get(node, "lacks_address"));
	f.refuses_connections = *limit;
	js_set_text(node, "limit_reached", limit);
	struct js *delays = uuid_equal(&id, node_id(s->api->node)) ? api_delays(s->api, NULL) : js_array();
	js_push_all(delays, js_get(report, "delays"));
	js_set(node, "delays", delays);
	js_set_text(node, "master_key_error",
		    uuid_equal(&id, node_id(s->api->node))
			    ? master_keys_error(s->api->node)
			    : member_text(js_get(report, "master_keys"), "error"));
	summary_set(node, health_of_node(&f));
	js_set_time(node, "unreachable_since",
		    f.contact == CONTACT_UNREACHABLE ? survey_unreachable_since(s, &id) : 0);
}
