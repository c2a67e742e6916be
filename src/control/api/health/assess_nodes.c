/* assess_nodes.c: the health of pools and nodes. See assess.h. */
#include "control/api/health/assess.h"
#include "control/api/health/exposure.h"
#include "control/api/health/machine.h"
#include "control/api/routes_balance.h"

#include "control/volume/master_keys.h"
#include "control/peer/reach.h"
#include "control/record/node_bounds.h"
#include "control/scrub/scrub.h"

static void summary_set(struct js *o, struct health_summary summary)
{
	js_set_text(o, "health", health_name(summary.health));
	js_set_text(o, "health_message", summary.message);
}

static void pool_health_set(const struct node *n, const struct pool_report *report, struct js *pool)
{
	char name[NODE_NAME_SIZE];
	js_set_text(pool, "node", node_call(n, &report->node_id, name));
	js_set_uuid(pool, "node_id", &report->node_id);
	summary_set(pool, health_of_pool(&report->facts));
}

struct js *show_pool(const struct api *api, const struct node_pool_info *info)
{
	const struct pool_report report = pool_report_of(api->node, info);
	struct js *pool = show_pool_bare(info);
	scrub_pool_show(api->scrubs, info, pool);
	show_pool_provisioned(api, &info->id, pool);
	pool_health_set(api->node, &report, pool);
	return pool;
}

/* All that is known of a pool whose node gave no report. */
static struct js *pool_from_record(const struct node_pool_record *p, enum contact contact)
{
	bool is_known = contact == CONTACT_RESPONDS || contact == CONTACT_HEARTBEAT;
	struct js *o = js_object();
	js_set_uuid(o, "id", &p->id);
	js_set_text(o, "name", p->name);
	js_set_text(o, "path", "");
	js_set_text(o, "state", !is_known ? "unknown" : p->is_open ? "open" : "waiting");
	js_set(o, "conditions", js_array());
	if (contact == CONTACT_RESPONDS && !p->is_open) {
		struct node_condition unlisted;
		pool_unlisted_explain(&p->id, &unlisted);
		js_push(js_get(o, "conditions"), show_condition(p->name, &unlisted));
	}
	js_set_u64(o, "opens", 0);
	js_set_u64(o, "attempts", 0);
	return o;
}

struct js *show_record_assessed(const struct pool_verdict *pool)
{
	assert(pool->has_record);
	struct js *record = show_pool_record(&pool->record);
	summary_set(record, pool->summary);
	/* A node that dies cannot record that its pools are closed. */
	if (pool->summary.health == HEALTH_UNAVAILABLE && !pool->report.disk_stalled_ms)
		js_set_bool(record, "is_open", false);
	return record;
}

struct js *show_pools_assessed(const struct survey *s, const struct pool_verdicts *pools)
{
	struct js *list = js_array();
	for (size_t i = 0; i < pools->count; i++) {
		const struct pool_verdict *p = &pools->of[i];
		struct js *pool = p->is_own	    ? show_pool(s->api, &p->own)
				  : p->report.shown ? js_copy(p->report.shown)
						    : pool_from_record(&p->record, p->report.facts.contact);
		if (!p->is_own) {
			show_pool_provisioned(s->api, &p->report.id, pool);
			pool_health_set(s->api->node, &p->report, pool);
		}
		if (!js_get(pool, "disk")) /* its node is away */
			js_set(pool, "disk", show_disk(&(struct disk_health){0}));
		if (p->has_record)
			js_set(pool, "record", show_record_assessed(p));
		js_push(list, pool);
	}
	return list;
}

struct pool_list {
	const struct survey *s;
	struct pool_verdicts pools;
};

static struct pool_verdict *verdict_add(struct pool_verdicts *pools, struct pool_report report)
{
	pools->of = mem_realloc(pools->of, (pools->count + 1) * sizeof(*pools->of));
	pools->of[pools->count] =
		(struct pool_verdict){.report = report, .summary = health_of_pool(&report.facts)};
	return &pools->of[pools->count++];
}

static bool own_pool_push(void *ctx, const struct node_pool_info *info)
{
	struct pool_list *l = ctx;
	struct pool_verdict *pool = verdict_add(&l->pools, pool_report_of(l->s->api->node, info));
	pool->is_own = true;
	pool->own = *info;
	return true;
}

static bool record_join(void *ctx, const struct node_pool_record *p)
{
	struct pool_list *l = ctx;
	struct pool_verdict *pool = NULL;
	for (size_t i = 0; i < l->pools.count && !pool; i++) {
		const struct pool_report *one = &l->pools.of[i].report;
		if (uuid_equal(&one->id, &p->id) && uuid_equal(&one->node_id, &p->node_id))
			pool = &l->pools.of[i];
	}
	if (!pool) {
		const struct fact_pool *fact = facts_pool(node_facts(l->s->api->node), &p->id);
		struct pool_report report = {.id = p->id,
					     .node_id = p->node_id,
					     .facts = {.contact = survey_contact(l->s, &p->node_id),
						       .is_open = survey_pool_is_open(l->s, &p->id),
						       .has_many_errors = fact_pool_is_failing(fact),
						       .lost_volumes = p->is_damaged,
						       .file_system_is_full = fact->is_file_system_full,
						       .is_full = fact->is_full}};
		memcpy(report.name, p->name, sizeof(report.name));
		pool = verdict_add(&l->pools, report);
	}
	pool->has_record = true;
	pool->record = *p;
	return true;
}

struct pool_verdicts pools_assess(const struct survey *s, bool all)
{
	struct pool_list l = {s};
	node_pool_walk(s->api->node, own_pool_push, &l);
	if (!all)
		return l.pools;
	for (size_t i = 0; i < s->pool_count; i++)
		verdict_add(&l.pools, s->pools[i]);
	node_pool_record_walk(s->api->node, record_join, &l);
	return l.pools;
}

/* The metastore is not given up for some seconds after that. */
static bool etcd_lacks_majority(const struct node *n)
{
	struct node_cluster cluster = {0};
	size_t answering = 0;
	node_cluster_look(n, &cluster);
	for (size_t i = 0; i < cluster.member_count; i++)
		answering += cluster.members[i].answers;
	return cluster.member_count && 2 * answering <= cluster.member_count;
}

enum health node_assess(const struct survey *s, const struct pool_verdicts *pools,
			const struct node_info *node, struct js *shown)
{
	const struct node *n = s->api->node;
	const struct node_report report = survey_node(s, &node->id);
	struct node_health_facts f = {.contact = survey_contact(s, &node->id),
				      .lacks_metastore = report.lacks_metastore,
				      .is_not_ready = report.is_not_ready,
				      .lacks_address = node->lacks_address};
	for (size_t i = 0; i < pools->count; i++)
		f.has_unhealthy_pool |= uuid_equal(&pools->of[i].report.node_id, &node->id) &&
					pools->of[i].summary.health != HEALTH_HEALTHY;
	const char *limit = report.limit_reached;
	if (!*limit && f.contact == CONTACT_UNREACHABLE && node_is_alive(n, &node->id) &&
	    bounds_connections_exceeded(node_facts(n), &node->id))
		limit = "connections";
	f.is_cut_off = reach_is_cut_off(n, &node->id);
	f.drops_large_frames = reach_drops_large_frames(reach_reports(n), &node->id);
	f.refuses_connections = *limit;
	f.keeps_restarting = node_facts(n) && facts_keeps_restarting(node_facts(n), &node->id);
	const struct health_summary summary = health_of_node(&f);
	if (shown) {
		js_set(shown, "warnings", machine_warnings(s, &node->id));
		js_set_bool(shown, "keeps_restarting", f.keeps_restarting);
		js_set(shown, "machine", machine_show(s, &node->id));
		struct js *delays = node->is_this ? api_delays(s->api, NULL) : js_array();
		js_push_all(delays, report.delays);
		if (node->leads && f.contact == CONTACT_UNREACHABLE && etcd_lacks_majority(n))
			js_set_bool(shown, "leads", false);
		js_set_text(shown, "limit_reached", limit);
		js_set_bool(shown, "is_cut_off", f.is_cut_off);
		js_set(shown, "delays", delays);
		struct js *certificates = node->is_this ? show_certificates(n) : js_array();
		js_push_all(certificates, js_get(elsewhere_answer(s->nodes, &node->id), "certificates"));
		js_set(shown, "certificates", certificates);
		js_set(shown, "exposures", exposures_of(s, &node->id));
		js_set_text(shown, "master_key_error", report.master_key_error);
		summary_set(shown, summary);
		js_set_time(shown, "unreachable_since",
			    f.contact == CONTACT_UNREACHABLE ? survey_unreachable_since(s, &node->id) : 0);
	}
	return summary.health;
}

struct node_list {
	const struct survey *s;
	const struct pool_verdicts *pools;
	struct js *list;
};

/* From what the pools say now. Their records follow only large changes, and stand in for a pool that says nothing. */
static uint64_t node_used_bytes(const struct node_list *l, const struct uuid *id)
{
	const struct facts *facts = node_facts(l->s->api->node);
	uint64_t used_bytes = 0;
	for (size_t i = 0; facts && i < l->pools->count; i++) {
		const struct pool_verdict *p = &l->pools->of[i];
		const struct fact_pool *record = p->has_record ? facts_pool(facts, &p->record.id) : NULL;
		if (!record || !uuid_equal(&record->node_id, id))
			continue;
		const struct js *space = js_get(p->report.shown, "space");
		uint64_t size_bytes = record->size_bytes,
			 unused_bytes = record->free_bytes + record->unbacked_bytes;
		if (p->is_own && p->own.has_stats) {
			size_bytes = p->own.stats.total_bytes;
			unused_bytes = p->own.stats.free_bytes + p->own.stats.unbacked_bytes;
		} else if (js_is_object(space)) {
			size_bytes = document_u64(space, "total_bytes");
			unused_bytes =
				document_u64(space, "free_bytes") + document_u64(space, "unbacked_bytes");
		}
		used_bytes += size_bytes - u64_min(unused_bytes, size_bytes);
	}
	return used_bytes;
}

static bool node_push(void *ctx, const struct node_info *i)
{
	struct node_list *l = ctx;
	struct js *shown = show_node(i);
	show_node_space(l->s->api, &i->id, shown);
	if (js_get(shown, "size_bytes"))
		js_set_u64(shown, "used_bytes", node_used_bytes(l, &i->id));
	node_assess(l->s, l->pools, i, shown);
	js_push(l->list, shown);
	return true;
}

struct js *nodes_assess(const struct survey *s, const struct pool_verdicts *pools)
{
	struct node_list l = {s, pools, js_array()};
	node_walk(s->api->node, node_push, &l);
	return l.list;
}
