/*
 * routes.c: the table of routes, and the functions of those about the daemon, pools, nodes and block devices; the others are in the
 * routes_*.c. A function takes decoded arguments (route.h), asks the node, and shows what came of it; it holds no policy of its own.
 */
#include "control/api/object_ids.h"
#include "control/api/route.h"
#include "control/scrub/scrub.h"
#include "control/api/console/routes_console.h"
#include "control/api/routes_backups.h"
#include "control/api/routes_balance.h"
#include "control/api/routes_caps.h"
#include "control/api/routes_freezes.h"
#include "control/api/routes_groups.h"
#include "control/api/routes_mounts.h"
#include "control/api/routes_readers.h"
#include "control/api/routes_restore.h"
#include "control/api/routes_transfer.h"
#include "control/api/routes_keys.h"
#include "control/api/routes_labels.h"
#include "control/api/routes_schedules.h"
#include "control/api/routes_standby.h"
#include "control/api/routes_share.h"
#include "control/api/routes_trash.h"
#include "control/api/routes_usage.h"
#include "control/api/notify/notify.h"
#include "control/api/sso/sso.h"
#include "control/record/pool_ref.h"
#include "control/record/record.h"

#include <stdarg.h>
#include <stdio.h>

void result_created(struct call *c, bool created, struct js *value)
{
	c->status = created ? 201 : 200;
	c->result = value;
}

int result_none(struct call *c, int err)
{
	c->status = 204;
	return err;
}

void result_list(struct call *c, const char *name, struct js *list)
{
	c->result = js_object();
	js_set(c->result, name, list);
}

void result_warn(struct call *c, const char *format, ...)
{
	char *text;
	va_list args;
	va_start(args, format);
	if (vasprintf(&text, format, args) < 0)
		mem_exhausted("a warning");
	va_end(args);
	if (!js_get(c->result, "warnings"))
		js_set(c->result, "warnings", js_array());
	js_push_text(js_get(c->result, "warnings"), text);
	free(text);
}

/* ---- the daemon ------------------------------------------------------------------------------------------------------ */

static int version_get(struct call *c)
{
	c->result = js_object();
	js_set_text(c->result, "version", OXBOW_VERSION);
	js_set_text(c->result, "api", "v1");
	return 0;
}

static int openapi_get(struct call *c)
{
	c->content_type = "application/json";
	text_add(&c->text, api_openapi);
	return 0;
}

/* That it answers at all is the news: the reactor runs. */
static int health_get(struct call *c)
{
	c->result = js_object();
	js_set_text(c->result, "status", "ok");
	return 0;
}

static void push_reason(void *ctx, const char *pool_name, const struct node_condition *condition)
{
	js_push(ctx, show_condition(pool_name, condition));
}

static int ready_get(struct call *c)
{
	struct js *reasons = js_array();
	bool ready = node_ready_wait(c->api->node, arg_deadline_ns(c));
	node_reasons_walk(c->api->node, push_reason, reasons);
	c->status = ready ? 200 : 503;
	c->result = js_object();
	js_set_bool(c->result, "ready", ready);
	js_set(c->result, "reasons", reasons);
	return 0;
}

static int stats_get(struct call *c)
{
	struct js *process = show_process(c->api->node);
	uint64_t up_ns = rt_now_ns(node_rt(c->api->node)) - c->api->started_ns;
	c->result = js_object();
	js_set_time(c->result, "started", c->api->started_wall_ns);
	js_set_u64(c->result, "uptime_ms", up_ns / NS_PER_MS);
	js_set_u64(c->result, "first_event_id",
		   events_last_id(c->api->events) + 1 - events_count(c->api->events));
	struct node_meta_info meta;
	js_set_bool(c->result, "metastore_is_away", node_meta_look(c->api->node, &meta) && !meta.answers);
	js_set(c->result, "metastore_fault", show_metastore_fault(c->api->node));
	js_set(c->result, "certificates", show_certificates(c->api->node));
	js_set(c->result, "process", process);
	js_set(c->result, "exports", show_engine_stats(c->api, &c->shown));
	return 0;
}

static int metrics_get(struct call *c)
{
	const struct object_counts counts = api_object_counts(c->api);
	if (call_memory_take(c, (8 * counts.served + counts.replicated + counts.local) * KiB))
		return OXE_NOMEM;
	c->content_type = "text/plain; version=0.0.4; charset=utf-8";
	metrics_print(c->api, &c->text);
	return 0;
}

/* ---- pools ----------------------------------------------------------------------------------------------------------- */

/* 0: the argument "node" names this one, or is not given. */
static int node_route(struct call *c)
{
	struct uuid id;
	int err = node_argument(c, &id);
	return err || uuid_equal(&id, node_id(c->api->node)) ? err : call_forward(c, &id);
}

/* 0: the pool in the path is this node's, or nobody's. Each node names its own pools, and a script written for one node must not change another
 * node's. So a bare name reaches another node only if `may_be_bare`. */
static int pool_route(struct call *c, bool may_be_bare)
{
	const struct facts *facts = node_facts(c->api->node);
	const struct fact_pool *pool, *found = NULL;
	const char *ref = param(c, 0);
	char qualified[POOL_REF_SIZE];
	struct node_why why;
	struct uuid id;
	unsigned count = 0;
	int err;
	if (!facts || c->request->is_passed_on || pool_by_ref(c->api->node, ref, &err, &why) ||
	    err != OXE_NOENT)
		return 0;
	list_for_each (pool, &facts->pools, link) {
		if (!facts_pool_matches(facts, &pool->id, ref))
			continue;
		if (uuid_equal(&pool->node_id, node_id(c->api->node)))
			return 0;
		found = pool;
		count++;
	}
	if (!found)
		return 0;
	if (count == 1 && (may_be_bare || strchr(ref, '/') || uuid_parse(ref, &id) == 0))
		return call_forward(c, &found->node_id);
	c->why = why;
	if (count > 1)
		why_set(&c->why, OXE_NOENT,
			"this node has no pool \"%.80s\", and %u other pools have that name", ref, count);
	why_hint(&c->why, "name it with its node, as in %s", facts_pool_ref(facts, &found->id, qualified));
	return OXE_NOENT;
}

static int pools_create(struct call *c)
{
	struct node_pool_spec spec = {.size_bytes = arg_number(c, "size_bytes", 0)};
	struct node_pool_info pool;
	bool created;
	if (arg_is_set(c, "id"))
		spec.id = arg(c, "id")->uuid;
	memcpy(spec.name, arg_text(c, "name"), sizeof(spec.name));
	memcpy(spec.path, arg_text(c, "path"), sizeof(spec.path));
	memcpy(spec.force, arg_text(c, "force"), sizeof(spec.force));
	int err = node_route(c);
	if (!err)
		err = node_pool_create(c->api->node, &spec, &created, &pool, &c->why);
	if (!err)
		result_created(c, created, show_pool(c->api, &pool));
	return err;
}

static int pools_import(struct call *c)
{
	struct node_pool_info pool;
	bool created;
	int err = node_route(c);
	if (!err)
		err = node_pool_import(c->api->node, arg_text(c, "path"), &created, &pool, &c->why);
	if (!err)
		result_created(c, created, show_pool(c->api, &pool));
	return err;
}

static int pool_show(struct call *c)
{
	struct node_pool_info pool;
	int err = arg_bool(c, "all") ? pool_route(c, true) : 0;
	if (!err)
		err = node_pool_get(c->api->node, param(c, 0), &pool, &c->why);
	if (!err)
		c->result = show_pool(c->api, &pool);
	return err;
}

static int pool_usage_get(struct call *c)
{
	int err = pool_route(c, true);
	return err ? err : pool_usage_show(c);
}

static int pool_export_post(struct call *c)
{
	int err = pool_route(c, false);
	return result_none(c, err ? err : node_pool_export(c->api->node, param(c, 0), &c->why));
}

static int pool_grow_post(struct call *c)
{
	struct node_pool_info pool;
	uint64_t size_bytes = arg_number(c, "size_bytes", 0);
	int err = pool_route(c, false);
	if (!err)
		err = node_pool_grow(c->api->node, param(c, 0), size_bytes, &pool, &c->why);
	if (!err)
		c->result = show_pool(c->api, &pool);
	return err;
}

static int pool_measure_post(struct call *c)
{
	struct node_pool_info pool;
	int err = pool_route(c, false);
	if (!err)
		err = node_pool_measure(c->api->node, param(c, 0), &pool, &c->why);
	if (err)
		return err;
	c->result = js_object();
	js_set_u64(c->result, "slow_seek_us", pool.slow_seek_ns / NS_PER_US);
	return 0;
}

#define PROBLEMS_SHOWN_MAX 1000

static void push_problem(void *ctx, const struct pool_problem *problem)
{
	static const char *const kinds[] = {"page", "owned_twice", "leaked", "unmarked", "chain", "count"};
	if (js_length(ctx) == PROBLEMS_SHOWN_MAX)
		return;
	struct js *o = js_object();
	js_set_text(o, "kind", kinds[problem->kind]);
	js_set_text(o, "text", problem->text);
	js_push(ctx, o);
}

static int pool_check_post(struct call *c)
{
	struct pool_check_result r;
	struct js *problems = js_array();
	int err = pool_route(c, true);
	if (!err)
		err = node_pool_check(c->api->node, param(c, 0), push_problem, problems, &r, &c->why);
	if (err) {
		js_free(problems);
		return err;
	}
	c->result = js_object();
	js_set_u64(c->result, "problem_count", r.problem_count);
	js_set_u64(c->result, "pages_read", r.pages_read);
	js_set_u64(c->result, "clusters_reachable", r.clusters_reachable);
	js_set_u64(c->result, "layers", r.layers);
	js_set(c->result, "problems", problems);
	return 0;
}

/* ---- nodes ----------------------------------------------------------------------------------------------------------- */

static void push_rebuilt(void *ctx, const struct node_rebuilt *v)
{
	js_push(ctx, show_rebuilt(v));
}

static int metastore_rebuild_post(struct call *c)
{
	struct js *list = js_array();
	unsigned flags = NODE_REBUILD_ASKED | (arg_bool(c, "accept") ? NODE_REBUILD_ACCEPT : 0) |
			 (arg_bool(c, "incomplete") ? NODE_REBUILD_INCOMPLETE : 0);
	int err = node_rebuild(c->api->node, flags, push_rebuilt, list, &c->why);
	if (err)
		js_free(list);
	else
		result_list(c, "volumes", list);
	return err;
}

/* ---- block devices --------------------------------------------------------------------------------------------------- */

/* The call is made for its entry in the audit trail. */
static int record_only(struct call *c)
{
	return result_none(c, 0);
}

static bool push_ublk(void *ctx, const struct ublk_info *a)
{
	js_push(ctx, show_ublk(a));
	return true;
}

static int ublk_list(struct call *c)
{
	struct js *list = js_array();
	node_ublk_walk(c->api->node, push_ublk, list);
	result_list(c, "devices", list);
	return 0;
}

static int ublk_attach(struct call *c)
{
	struct ublk_info a;
	bool created;
	int err = node_ublk_attach(c->api->node, arg_text(c, "volume"), &arg(c, "token")->uuid,
				   arg_bool(c, "is_nbd"), &created, &a, &c->why);
	if (!err)
		result_created(c, created, show_ublk(&a));
	return err;
}

static int ublk_show(struct call *c)
{
	struct ublk_info a;
	int err = node_ublk_get(c->api->node, param(c, 0), &a, &c->why);
	if (!err)
		c->result = show_ublk(&a);
	return err;
}

static int ublk_detach(struct call *c)
{
	return result_none(c, node_ublk_detach(c->api->node, param(c, 0), arg_bool(c, "force"), &c->why));
}

/* ---- the table ------------------------------------------------------------------------------------------------------- */

#define WAIT                                                                                                 \
	{                                                                                                    \
		"wait", FIELD_WAIT, false                                                                    \
	}
#define ID                                                                                                   \
	{                                                                                                    \
		"id", FIELD_UUID, false                                                                      \
	}
#define ALL                                                                                                  \
	{                                                                                                    \
		"all", FIELD_BOOL, false                                                                     \
	}
#define ANY_NODE .reaches_other_nodes = true, .query = {ALL}
#define NAME                                                                                                 \
	{                                                                                                    \
		"name", FIELD_NAME, true                                                                     \
	}
#define SIZE                                                                                                 \
	{                                                                                                    \
		"size_bytes", FIELD_BYTES, false                                                             \
	}
/* limit_members, control/node/limits.c */
#define LIMITS                                                                                               \
	{"iops", FIELD_BYTES, false}, {"read_iops", FIELD_BYTES, false}, {"write_iops", FIELD_BYTES, false}, \
		{"bytes_per_s", FIELD_BYTES, false}, {"read_bytes_per_s", FIELD_BYTES, false},               \
		{"write_bytes_per_s", FIELD_BYTES, false},                                                   \
	{                                                                                                    \
		"burst_ms", FIELD_BYTES, false                                                               \
	}

/* Four fields. */
#define SCHEDULE                                                                                             \
	{"time_zone", FIELD_TEXT, false}, {"target", FIELD_TEXT, false}, {"volumes", FIELD_REFS, false},     \
		{"selector", FIELD_TEXT, false}, {"all_volumes", FIELD_BOOL, false},                         \
		{"keep_last", FIELD_BYTES, false}, {"keep_hourly", FIELD_BYTES, false},                      \
		{"keep_daily", FIELD_BYTES, false}, {"keep_weekly", FIELD_BYTES, false},                     \
		{"keep_monthly", FIELD_BYTES, false}, {"keep_yearly", FIELD_BYTES, false},                   \
		{"keep_within_s", FIELD_BYTES, false}, {"is_group", FIELD_BOOL, false},                      \
		{"parallel", FIELD_COUNT, false}, {"limit_bytes_per_s", FIELD_BYTES, false},                 \
		{"verify_percent", FIELD_BYTES, false}, {"verifies_daily", FIELD_BOOL, false},               \
		{"every_s", FIELD_BYTES, false}, {"keep_points_s", FIELD_BYTES, false},                      \
	{                                                                                                    \
		"is_paused", FIELD_BOOL, false                                                               \
	}
#define QUORUM                                                                                               \
	{"min_in_sync", FIELD_BYTES, false}, {"automatic_minimum", FIELD_BOOL, false},                       \
		{"automatic_replicas", FIELD_BOOL, false},                                                   \
	{                                                                                                    \
		"quorum", FIELD_REF, false                                                                   \
	}
#define WISH                                                                                                 \
	{"replicas", FIELD_BYTES, false}, {"spread", FIELD_REF, false}, {"locality", FIELD_REF, false},      \
	{                                                                                                    \
		"tags", FIELD_TEXT, false                                                                    \
	}

/* clang-format off */
const struct route api_routes[] = {
	{"GET",    "/v1/version", version_get, API_READ, .statuses = "200"},
	{"GET",    "/v1/openapi.json", openapi_get, API_READ, .statuses = "200"},
	{"GET",    "/v1/health", health_get, API_READ, .statuses = "200"},
	{"GET",    "/v1/health/cluster", health_cluster_get, API_READ, .query = {{"cached", FIELD_BOOL, false}}, .statuses = "200"},
	{"GET",    "/v1/health/report", health_report_get, API_READ, .query = {{"volumes", FIELD_REF, false}, {"ids", FIELD_IDS, false}, {"fields", FIELD_REF, false}}, .statuses = "200"},
	{"GET",    "/v1/ready", ready_get, API_READ, .query = {WAIT}, .statuses = "200 503"},
	{"GET",    "/v1/stats", stats_get, API_READ, .statuses = "200"},
	{"GET",    "/metrics", metrics_get, API_READ, .statuses = "200"},
	{"GET",    "/v1/events", events_get, API_READ,
	 .query = {{"after", FIELD_BYTES, false}, {"limit", FIELD_COUNT, false}, WAIT, {"about", FIELD_REF, false},
		   {"last", FIELD_COUNT, false}, {"node", FIELD_REF, false}, ALL, {"cursor", FIELD_CURSOR, false}}, .statuses = "200 404"},
	{"GET",    "/v1/audit", audit_get, API_READ,
	 .query = {{"about", FIELD_REF, false}, {"ids", FIELD_IDS, false}, {"who", FIELD_REF, false}, {"since_s", FIELD_BYTES, false},
		   {"before", FIELD_BYTES, false}, {"limit", FIELD_COUNT, false}}, .statuses = "200"},
	{"POST",   "/v1/audit-copies", audit_copies_post, API_ADMIN, .is_report = true, .body = {{"copy", FIELD_OBJECT, true}}, .statuses = "200 403"},
	{"GET",    "/v1/history", history_get, API_READ, .query = {{"volume", FIELD_UUID, false}, {"since_s", FIELD_BYTES, false}}, .statuses = "200"},
	{"GET",    "/v1/history/cluster", cluster_history_get, API_READ, .statuses = "200"},
	{"GET",    "/v1/support", support_get, API_READ, .statuses = "200"},
	{"GET",    "/v1/events/stream", events_stream_get, API_READ,
	 .query = {{"after", FIELD_BYTES, false}, {"about", FIELD_REF, false}, {"node", FIELD_REF, false}, ALL, {"cursor", FIELD_CURSOR, false}},
	 .statuses = "200"},

	{"GET",    "/v1/pools", pools_list, API_READ, .lists = LISTS_RECORDS_WITH_ALL, .query = {ALL}, .statuses = "200"},
	{"POST",   "/v1/pools", pools_create, API_ADMIN, .creates = true,
	 .body = {NAME, {"path", FIELD_PATH, true}, ID, SIZE, {"force", FIELD_PATH, false}, {"node", FIELD_REF, false}},
	 .statuses = "200 201 403 404 409 507"},
	{"POST",   "/v1/pools/import", pools_import, API_ADMIN, .creates = true, .body = {{"path", FIELD_PATH, true}, {"node", FIELD_REF, false}},
	 .statuses = "200 201 403 404 409 507"},
	{"GET",    "/v1/pools/{pool}", pool_show, API_READ, .query = {ALL}, .statuses = "200 404"},
	{"GET",    "/v1/pools/{pool}/usage", pool_usage_get, API_READ, .statuses = "200 404"},
	{"POST",   "/v1/pools/{pool}/export", pool_export_post, API_ADMIN, .statuses = "204 404 409 507"},
	{"POST",   "/v1/pools/{pool}/grow", pool_grow_post, API_ADMIN, .body = {SIZE}, .statuses = "200 404 507"},
	{"POST",   "/v1/pools/{pool}/check", pool_check_post, API_OPERATE, .statuses = "200 404"},
	{"POST",   "/v1/pools/{pool}/measure", pool_measure_post, API_OPERATE, .statuses = "200 404"},

	{"GET",    "/v1/volumes", volumes_list, API_READ, .lists = LISTS_RECORDS, .query = {{"pool", FIELD_REF, false}, {"home", FIELD_BOOL, false}, {"selector", FIELD_REF, false}, ALL,
		{"search", FIELD_TEXT, false}, {"ids", FIELD_IDS, false}, {"health", FIELD_REF, false}, {"sort", FIELD_REF, false}, {"offset", FIELD_BYTES, false}, {"limit", FIELD_COUNT, false},
		{"fields", FIELD_REF, false}},
	 .statuses = "200 404"},
	{"POST",   "/v1/volumes", volumes_create, API_OPERATE, .creates = true, .query = {ALL, {"cancel_if_stuck", FIELD_BOOL, false}},
	 .body = {NAME, {"size_bytes", FIELD_BYTES, true}, ID, {"pool", FIELD_REF, false},
		  {"block_size_bytes", FIELD_BLOCK_SIZE, false}, {"copies", FIELD_REF, false}, WISH, QUORUM, LIMITS,
		  {"allow_degraded", FIELD_BOOL, false}, {"node", FIELD_REF, false}, {"labels", FIELD_LABELS, false}, ENCRYPTION_FIELDS},
	 .statuses = "200 201 404 409 507"},
	{"GET",    "/v1/volumes/{volume}", volume_show, API_READ, .query = {{"home", FIELD_BOOL, false}, ALL}, .statuses = "200 404"},
	{"PUT",    "/v1/volumes/{volume}/limits", volume_limits_put, API_OPERATE, ANY_NODE, .body = {LIMITS}, .statuses = "200 404 507"},
	{"PATCH",  "/v1/volumes/{volume}", volume_patch, API_OPERATE, ANY_NODE, .body = {{"name", FIELD_NAME, false}, SIZE},
	 .statuses = "200 404 409 507"},
	{"PATCH",  "/v1/volumes/{volume}/wish", volume_wish_patch, API_OPERATE, ANY_NODE, .body = {WISH, QUORUM, {"suspend_minimum", FIELD_BOOL, false}}, .statuses = "200 404"},
	{"PATCH",  "/v1/volumes/{volume}/labels", volume_labels_patch, API_OPERATE, ANY_NODE, .body = {{"labels", FIELD_LABELS, true}}, .statuses = "200 404"},
	{"PUT",    "/v1/volumes/{volume}/claim", volume_claim_put, API_OPERATE, .body = {{"claim", FIELD_TEXT, true}}, .statuses = "200 404"},
	{"GET",    "/v1/volumes/{volume}/why", volume_why_get, API_READ, .query = {ALL}, .statuses = "200 404"},
	{"DELETE", "/v1/volumes/{volume}", volume_delete_call, API_OPERATE, .needs_no_clients = true, .deletes_by_id = true, .reaches_other_nodes = true, .query = {ALL, {"purge", FIELD_BOOL, false}, {"force", FIELD_BOOL, false}},
	 .statuses = "204 404 409 507"},
	{"GET",    "/v1/trash", trash_get, API_READ, .query = {{"volume", FIELD_REF, false}}, .statuses = "200"},
	{"POST",   "/v1/trash/{entry}/undelete", trash_undelete_post, API_OPERATE, .creates = true, .body = {{"name", FIELD_NAME, false}},
	 .statuses = "200 404 409 507"},
	{"DELETE", "/v1/trash/{entry}", trash_delete, API_OPERATE, .statuses = "204 404"},
	{"POST",   "/v1/volumes/{volume}/flatten", volume_flatten_post, API_OPERATE, ANY_NODE, .statuses = "200 404"},
	{"DELETE", "/v1/volumes/{volume}/flatten", volume_flatten_delete, API_OPERATE, ANY_NODE, .statuses = "200 404"},
	{"POST",   "/v1/volumes/{volume}/revert", volume_revert_post, API_OPERATE, .needs_no_clients = true, .reaches_other_nodes = true, .query = {ALL, {"purge", FIELD_BOOL, false}},
	 .body = {{"snapshot", FIELD_REF, true}, {"head_id", FIELD_UUID, false}},
	 .statuses = "200 202 404 409"},
	{"POST",   "/v1/volumes/{volume}/undo-revert", volume_undo_revert_post, API_OPERATE, .needs_no_clients = true, .reaches_other_nodes = true, .query = {ALL, {"purge", FIELD_BOOL, false}},
	 .body = {{"entry_id", FIELD_UUID, false}, {"head_id", FIELD_UUID, false}},
	 .statuses = "200 202 404 409"},
	{"GET",    "/v1/volumes/{volume}/extents", extents_get, API_READ, .reaches_other_nodes = true,
	 .query = {{"since", FIELD_REF, false}, {"offset_bytes", FIELD_BYTES, false},
		   {"length_bytes", FIELD_BYTES, false}, {"limit", FIELD_COUNT, false}, ALL},
	 .statuses = "200 404"},
	{"PUT",    "/v1/volumes/{volume}/copies/{pool}", volume_copy_put, API_OPERATE, ANY_NODE, .statuses = "200 404 409 507"},
	{"DELETE", "/v1/volumes/{volume}/copies/{pool}", volume_copy_delete, API_OPERATE, .query = {{"force", FIELD_BOOL, false}},
	 .statuses = "200 404 409"},
	{"POST",   "/v1/volumes/{volume}/copies/{pool}/move", volume_copy_move_post, API_OPERATE, .body = {{"to", FIELD_REF, false}},
	 .statuses = "200 404 507"},
	{"POST",   "/v1/volumes/{volume}/scrub", volume_scrub_post, API_OPERATE, ANY_NODE, .body = {{"bytes_per_s", FIELD_BYTES, false}},
	 .statuses = "200 404"},
	{"DELETE", "/v1/volumes/{volume}/scrub", volume_scrub_delete, API_OPERATE, ANY_NODE, .statuses = "200 404"},
	{"POST",   "/v1/volumes/{volume}/accept-damage", volume_accept_damage_post, API_ADMIN, ANY_NODE, .statuses = "200 404 409"},
	{"POST",   "/v1/volumes/{volume}/salvage", volume_salvage_post, API_ADMIN,
	 .body = {{"pool", FIELD_REF, true}, {"accept_loss", FIELD_BOOL, false}, {"force", FIELD_BOOL, false}}, .statuses = "200 404 409"},
	{"POST",   "/v1/volumes/{volume}/move", volume_move_post, API_OPERATE, .body = {{"node", FIELD_REF, true}, {"pin", FIELD_BOOL, false}},
	 .statuses = "200 404 409"},
	{"DELETE", "/v1/volumes/{volume}/pin", volume_pin_delete, API_OPERATE, .statuses = "200 404"},
	{"GET",    "/v1/volumes/{volume}/hosts", volume_hosts_list, API_READ, ANY_NODE, .statuses = "200 404"},
	{"DELETE", "/v1/volumes/{volume}/hosts", volume_hosts_delete, API_ADMIN,
	 .reaches_other_nodes = true, .query = {{"to_anyone", FIELD_BOOL, false}, ALL}, .statuses = "204 404 409"},
	{"PUT",    "/v1/volumes/{volume}/hosts/{host}", volume_host_put, API_ADMIN, ANY_NODE, .takes_no_body = true,
	 .body = {{"secret", FIELD_REF, false}, {"controller_secret", FIELD_REF, false}, {"tls_key", FIELD_REF, false},
		  {"name_only", FIELD_BOOL, false}},
	 .statuses = "200 201 404 507"},
	{"DELETE", "/v1/volumes/{volume}/hosts/{host}", volume_host_delete, API_ADMIN,
	 .reaches_other_nodes = true, .query = {{"to_anyone", FIELD_BOOL, false}, {"if_listed", FIELD_BOOL, false}, ALL},
	 .statuses = "204 404 409"},
	{"GET",    "/v1/volumes/{volume}/lease", volume_lease_get, API_READ, ANY_NODE, .statuses = "200 404"},
	{"GET",    "/v1/volumes/{volume}/writers", volume_writers_get, API_READ, ANY_NODE, .statuses = "200 404"},
	{"POST",   "/v1/volumes/{volume}/lease", volume_lease_post, API_OPERATE,
	 .body = {{"node", FIELD_REF, false}, {"claim", FIELD_UUID, false}, {"token", FIELD_UUID, false}, {"host", FIELD_TEXT, false},
		  {"shared", FIELD_BOOL, false}, {"assign", FIELD_BOOL, false}, {"until_reboot", FIELD_BOOL, false},
		  {"read_only", FIELD_BOOL, false}, {"incoming", FIELD_BOOL, false}, {"force", FIELD_BOOL, false}},
	 .statuses = "200 404 409"},
	{"POST",   "/v1/volumes/{volume}/lease/release", volume_lease_release_post, API_OPERATE,
	 .body = {{"claim", FIELD_UUID, false}, {"node", FIELD_REF, false}, {"only_cut_off", FIELD_BOOL, false}}, .statuses = "204 404"},
	{"DELETE", "/v1/volumes/{volume}/lease", volume_lease_delete, API_OPERATE,
	 .reaches_other_nodes = true, .query = {{"node", FIELD_REF, false}, {"keep_share", FIELD_BOOL, false}, ALL}, .statuses = "204 404"},
	{"GET",    "/v1/volumes/{volume}/share", volume_share_get, API_ADMIN, .statuses = "200 404"},
	{"PUT",    "/v1/volumes/{volume}/share/{node}", volume_share_put, API_ADMIN,
	 .body = {{"readmit", FIELD_BOOL, false}, {"address", FIELD_TEXT, false}, {"file_system_bytes", FIELD_BYTES, false}}, .statuses = "204 404 409"},
	{"DELETE", "/v1/volumes/{volume}/share/{node}", volume_share_delete, API_ADMIN, .statuses = "204 404"},
	{"GET",    "/v1/volumes/{volume}/reservation", volume_reservation_get, API_READ, ANY_NODE, .statuses = "200 404"},
	{"DELETE", "/v1/volumes/{volume}/reservation", volume_reservation_delete, API_ADMIN, ANY_NODE, .statuses = "204 404"},
	{"GET",    "/v1/volumes/{volume}/snapshots", volume_snapshots_list, API_READ, ANY_NODE, .statuses = "200 404"},
	{"POST",   "/v1/volumes/{volume}/snapshots", volume_snapshots_create, API_OPERATE, .creates = true, ANY_NODE, .body = {NAME, ID},
	 .statuses = "200 201 404 409 507"},
	{"PATCH",  "/v1/volumes/{volume}/snapshot-cap", snapshot_cap_patch, API_OPERATE, ANY_NODE,
	 .body = {{"max_count", FIELD_BYTES, false}, {"max_bytes", FIELD_BYTES, false}}, .statuses = "200 404"},
	{"GET",    "/v1/volumes/{volume}/snapshot-space", snapshot_range_get, API_READ, .reaches_other_nodes = true,
	 .query = {{"first", FIELD_REF, true}, {"last", FIELD_REF, true}, {"offset_bytes", FIELD_BYTES, false}, ALL}, .statuses = "200 404"},

	{"GET",    "/v1/snapshot-space", snapshot_space_list, API_READ, .query = {{"volumes", FIELD_IDS, true}}, .statuses = "200"},
	{"GET",    "/v1/snapshots", snapshots_list, API_READ, .lists = LISTS_RECORDS, .query = {{"home", FIELD_BOOL, false}, {"name", FIELD_NAME, false}}, .statuses = "200"},
	{"GET",    "/v1/snapshots/{snapshot}", snapshot_show, API_READ, ANY_NODE, .statuses = "200 404"},
	{"PATCH",  "/v1/snapshots/{snapshot}", snapshot_patch, API_OPERATE, ANY_NODE, .body = {NAME}, .statuses = "200 404 409"},
	{"DELETE", "/v1/snapshots/{snapshot}", snapshot_delete_call, API_OPERATE, .needs_no_clients = true, .deletes_by_id = true, .reaches_other_nodes = true, .query = {ALL, {"force", FIELD_BOOL, false}},
	 .statuses = "204 404 409"},
	{"GET",    "/v1/snapshots/{snapshot}/usage", snapshot_usage_get, API_READ, ANY_NODE, .statuses = "200 404"},
	{"POST",   "/v1/snapshots/{snapshot}/clone", snapshot_clone, API_OPERATE, .creates = true, ANY_NODE,
	 .body = {NAME, ID, SIZE, {"full_copy", FIELD_BOOL, false}}, .statuses = "200 201 404 409 507"},

	{"GET",    "/v1/ids/{object_id}", object_id_get, API_OPERATE, .statuses = "200 404"},

	{"GET",    "/v1/snapshot-groups", groups_list, API_READ, .statuses = "200"},
	{"POST",   "/v1/snapshot-groups", groups_create, API_OPERATE, .creates = true, .body = {NAME, {"volumes", FIELD_REFS, true}, ID},
	 .statuses = "200 201 404 409 507"},
	{"GET",    "/v1/snapshot-groups/{group}", group_show, API_READ, .statuses = "200 404"},
	{"DELETE", "/v1/snapshot-groups/{group}", group_delete_call, API_OPERATE, .query = {{"keep_snapshots", FIELD_BOOL, false}, {"force", FIELD_BOOL, false}}, .statuses = "204 404 409"},
	{"POST",   "/v1/snapshot-group-orders", group_order_post, API_OPERATE, .is_report = true,
	 .body = {{"step", FIELD_REF, true}, NAME, {"attempt", FIELD_UUID, true}, {"volume", FIELD_UUID, false}},
	 .statuses = "204 403"},

	{"GET",    "/v1/schedules", schedules_list, API_READ, .statuses = "200"},
	{"POST",   "/v1/schedules", schedules_create, API_OPERATE,
	 .body = {NAME, ID, {"cron", FIELD_TEXT, true}, {"action", FIELD_TEXT, true}, SCHEDULE, {"wait_for_target", FIELD_BOOL, false}}, .statuses = "200 201 404 409"},
	{"GET",    "/v1/schedules/{schedule}", schedule_show, API_READ, .query = {{"brief", FIELD_BOOL, false}}, .statuses = "200 404"},
	{"PUT",    "/v1/schedules/{schedule}", schedule_replace, API_OPERATE,
	 .body = {{"owner", FIELD_NAME, false}, {"cron", FIELD_TEXT, true}, {"action", FIELD_TEXT, true}, SCHEDULE}, .statuses = "200 201 404"},
	{"PATCH",  "/v1/schedules/{schedule}", schedule_patch, API_OPERATE,
	 .body = {{"clear_volumes", FIELD_BOOL, false}, {"cron", FIELD_TEXT, false}, {"action", FIELD_TEXT, false}, SCHEDULE}, .statuses = "200 404"},
	{"DELETE", "/v1/schedules/{schedule}", schedule_delete_call, API_OPERATE, .statuses = "204 404"},
	{"POST",   "/v1/schedules/{schedule}/run", schedule_run_post, API_OPERATE, .statuses = "200 404"},

	{"POST",   "/v1/volumes/{volume}/trim", volume_trim_post, API_OPERATE, ANY_NODE, .statuses = "200 404 409"},
	{"GET",    "/v1/volumes/{volume}/trim", volume_trim_get, API_READ, .reaches_other_nodes = true, .query = {WAIT, ALL}, .statuses = "200 404 409"},
	{"GET",    "/v1/host/mounts", host_mounts_get, API_OPERATE, .query = {{"after", FIELD_BYTES, false}, WAIT}, .statuses = "200"},
	{"PUT",    "/v1/host/mounts/{volume}", host_mount_put, API_ADMIN,
	 .body = {{"is_broken", FIELD_BOOL, true}, {"pods", FIELD_REFS, false}}, .statuses = "204 404"},
	{"POST",   "/v1/host/trims", host_trim_post, API_OPERATE, .is_report = true,
	 .body = {{"serial", FIELD_BYTES, true}, {"freed_bytes", FIELD_BYTES, false}, {"failure", FIELD_TEXT, false}}, .statuses = "204"},

	{"GET",    "/v1/readers", readers_list, API_OPERATE, .statuses = "200"},
	{"PUT",    "/v1/readers/{reader}", reader_put, API_OPERATE, .is_report = true,
	 .body = {{"volume_id", FIELD_UUID, true}, {"image_id", FIELD_UUID, true}, {"target", FIELD_REF, false}, {"reference", FIELD_TEXT, true},
		  {"host", FIELD_TEXT, true}, {"place", FIELD_TEXT, true}},
	 .statuses = "204"},
	{"DELETE", "/v1/readers/{reader}", reader_delete, API_OPERATE, .is_report = true, .statuses = "204"},

	{"PUT",    "/v1/freezes/{freeze}", freeze_put, API_OPERATE, .body = {{"volumes", FIELD_REFS, true}}, .statuses = "200"},
	{"DELETE", "/v1/freezes/{freeze}", freeze_delete, API_OPERATE, .is_report = true, .statuses = "204"},
	{"GET",    "/v1/host/freezes", host_freezes_get, API_OPERATE, .query = {{"after", FIELD_BYTES, false}, WAIT}, .statuses = "200"},
	{"POST",   "/v1/host/freezes", host_freeze_post, API_OPERATE, .is_report = true,
	 .body = {{"serial", FIELD_BYTES, true}, {"state", FIELD_REF, true}, {"message", FIELD_TEXT, false}}, .statuses = "204"},

	{"GET",    "/v1/clients", clients_list, API_READ, .lists = LISTS_RECORDS, .query = {{"volume", FIELD_REF, false}}, .statuses = "200 404"},

	{"GET",    "/v1/attachments", attachments_list, API_READ, .lists = LISTS_RECORDS, .query = {{"volume", FIELD_REF, false}}, .statuses = "200"},
	{"PUT",    "/v1/attachments/{volume}/{node}", attachment_put, API_OPERATE, .takes_no_body = true, .body = {{"exclusive", FIELD_BOOL, false}},
	 .statuses = "200 201 404 409"},
	{"DELETE", "/v1/attachments/{volume}/{node}", attachment_delete, API_OPERATE, .statuses = "204 404"},
	{"GET",    "/v1/host/paths", host_paths_get, API_READ, .query = {{"volume", FIELD_UUID, false}}, .statuses = "200"},
	{"GET",    "/v1/host/attachments", host_attachments_get, API_READ, .query = {{"after", FIELD_BYTES, false}, WAIT}, .statuses = "200"},
	{"PUT",    "/v1/host/attachments/{volume}", host_attachment_put, API_OPERATE, .is_report = true,
	 .body = {{"is_attached", FIELD_BOOL, true}, {"is_new", FIELD_BOOL, false}, {"name", FIELD_TEXT, true}, {"by", FIELD_TEXT, false},
		  {"device", FIELD_TEXT, false}, {"link", FIELD_TEXT, false}, {"owners", FIELD_TEXT, false},
		  {"message", FIELD_TEXT, false}, {"hint", FIELD_TEXT, false}},
	 .statuses = "204"},
	{"DELETE", "/v1/host/attachments/{volume}", host_attachment_delete, API_OPERATE, .is_report = true,
	 .query = {{"is_new", FIELD_BOOL, false}}, .statuses = "204"},
	{"POST",   "/v1/volumes/{volume}/attached", record_only, API_OPERATE, .body = {{"by", FIELD_REF, false}, {"owner", FIELD_REF, false}}, .statuses = "204"},
	{"POST",   "/v1/volumes/{volume}/detached", record_only, API_OPERATE, .body = {{"by", FIELD_REF, false}, {"owner", FIELD_REF, false}}, .statuses = "204"},

	{"GET",    "/v1/ublk", ublk_list, API_READ, .statuses = "200"},
	{"POST",   "/v1/ublk", ublk_attach, API_OPERATE, .body = {{"volume", FIELD_REF, true}, {"token", FIELD_UUID, false}, {"is_nbd", FIELD_BOOL, false}},
	 .statuses = "200 201 403 404 409 507"},
	{"GET",    "/v1/ublk/{volume}", ublk_show, API_READ, .statuses = "200 404"},
	{"POST",   "/v1/ublk/{volume}/detach", ublk_detach, API_OPERATE, .body = {{"force", FIELD_BOOL, false}},
	 .statuses = "204 404 409 507"},

	{"GET",    "/v1/nvme", nvme_get, API_READ, .query = {{"volume", FIELD_REF, false}}, .statuses = "200 404"},

	{"GET",    "/v1/nodes", nodes_list, API_READ, .lists = LISTS_RECORDS, .statuses = "200"},
	{"PATCH",  "/v1/nodes/{node}", node_patch, API_ADMIN,
	 .body = {{"duty", FIELD_REF, false}, {"zone", FIELD_TEXT, false}, {"is_outdated", FIELD_BOOL, false}, {"is_lost", FIELD_BOOL, false}},
	 .statuses = "200 404 409"},
	{"DELETE", "/v1/nodes/{node}", node_delete, API_ADMIN, .statuses = "204 404 409"},
	{"GET",    "/v1/nodes/{node}/what-if", node_what_if_get, API_READ, .query = {{"limit", FIELD_COUNT, false}}, .statuses = "200 404"},
	{"GET",    "/v1/reboot-check", reboot_check_get, API_READ, .query = {{"node", FIELD_REF, false}, {"down", FIELD_IDS, false}}, .statuses = "200 404"},
	{"GET",    "/v1/placement", placement_get, API_READ, .query = {SIZE, WISH, {"node", FIELD_REF, false}}, .statuses = "204 404 507"},
	{"GET",    "/v1/capacity", capacity_get, API_READ, .query = {WISH, {"node", FIELD_REF, false}}, .statuses = "200 404"},
	{"GET",    "/v1/pool-records", pool_records_list, API_READ, .lists = LISTS_RECORDS, .statuses = "200"},
	{"PATCH",  "/v1/pool-records/{pool}", pool_wish_patch, API_ADMIN,
	 .body = {{"tags", FIELD_TEXT, false}, {"is_evacuating", FIELD_BOOL, false}}, .statuses = "200 404"},
	{"DELETE", "/v1/pool-records/{pool}/errors", pool_errors_delete, API_ADMIN, .statuses = "204 404"},
	{"GET",    "/v1/cluster", cluster_get, API_READ, .statuses = "200"},
	{"PUT",    "/v1/cluster", cluster_put, API_ADMIN,
		.body = {{"ticket", FIELD_TICKET, true}, {"create", FIELD_BOOL}, {"address", FIELD_REF, false}}, .statuses = "200 404 409"},
	{"POST",   "/v1/cluster", cluster_post, API_ADMIN, .body = {{"name", FIELD_REF, false}, {"address", FIELD_REF, false}}, .statuses = "200 409"},
	{"POST",   "/v1/cluster/recover", cluster_recover_post, API_ADMIN, .body = {{"address", FIELD_REF, false}}, .statuses = "200 404 409"},
	{"POST",   "/v1/cluster/readdress", cluster_readdress_post, API_ADMIN,
		.body = {{"addresses", FIELD_REFS, true}, {"address", FIELD_REF, false}}, .statuses = "200 409"},
	{"POST",   "/v1/cluster/survey", cluster_survey_post, API_ADMIN, .is_report = true,
		.body = {{"address", FIELD_REF, true}, {"ports", FIELD_REF, false}, {"peers", FIELD_REFS, false}}, .statuses = "200 409"},
	{"POST",   "/v1/cluster/rotate-secret", cluster_rotate_post, API_ADMIN, .statuses = "204 409"},
	{"DELETE", "/v1/cluster", cluster_delete, API_ADMIN, .statuses = "204 404 409"},
	{"GET",    "/v1/cluster/settings", settings_get, API_READ, .statuses = "200"},
	{"PATCH",  "/v1/cluster/settings", settings_patch, API_ADMIN,
	 .body = {{"automatic_replicas", FIELD_BOOL, false},
		  {"default_replicas", FIELD_BYTES, false}, {"scrub_interval_s", FIELD_BYTES, false}, {"scrub_bytes_per_s", FIELD_BYTES, false},
		  {"rebalance", FIELD_BOOL, false}, {"trash_s", FIELD_BYTES, false},
		  {"background_share_percent", FIELD_BYTES, false}, {"rebuilds_max", FIELD_BYTES, false},
		  {"is_restored", FIELD_BOOL, false}}, .statuses = "200"},
	{"GET",    "/v1/cluster/rebalance", rebalance_get, API_READ, .statuses = "200"},
	{"POST",   "/v1/cluster/rebalance", rebalance_post, API_ADMIN, .statuses = "200"},
	{"DELETE", "/v1/cluster/rebalance", rebalance_delete, API_ADMIN, .statuses = "200"},
	{"GET",    "/v1/cluster/ticket", cluster_ticket_get, API_ADMIN, .returns_credentials = true, .statuses = "200 404"},

	{"GET",    "/v1/master-keys", master_keys_get, API_READ, .statuses = "200"},
	{"POST",   "/v1/master-keys/rotate", master_keys_rotate_post, API_ADMIN, .query = {{"wait", FIELD_WAIT, false}}, .statuses = "200 409"},

	{"POST",   "/v1/metastore/rebuild", metastore_rebuild_post, API_ADMIN, .body = {{"accept", FIELD_BOOL, false}, {"incomplete", FIELD_BOOL, false}},
	 .statuses = "200"},

	{"GET",    "/v1/tokens", tokens_list, API_ADMIN, .lists = LISTS_RECORDS, .statuses = "200"},
	{"PUT",    "/v1/tokens/{token}", token_put, API_ADMIN,
	 .body = {{"role", FIELD_REF, true}, {"expires_s", FIELD_BYTES, false}, {"volumes", FIELD_REFS, false}}, .statuses = "200 201 404 409 507"},
	{"DELETE", "/v1/tokens/{token}", token_delete, API_ADMIN, .query = {ALL}, .statuses = "200 204 404 507"},
	{"POST",   "/v1/token-changes", token_changes_post, API_ADMIN, .is_report = true, .body = {{"changes", FIELD_OBJECT, true}}, .statuses = "200 403"},
	{"POST",   "/v1/login-links", login_links_create, API_ADMIN, .body = {{"role", FIELD_REF, false}}, .statuses = "201"},
	{"GET",    "/v1/session", session_get, API_READ, .statuses = "200"},
	{"POST",   "/v1/session", session_create, API_ADMIN, .also_permits = caller_has_login_link, .statuses = "201"},
	{"DELETE", "/v1/session", session_delete, API_ADMIN, .also_permits = caller_has_session, .statuses = "204"},

#define CHANNEL_SETTINGS {"kind", FIELD_TEXT, false}, {"from", FIELD_TEXT, false}, {"to", FIELD_TEXT, false}, {"user", FIELD_TEXT, false}, \
	{"password", FIELD_LONG_TEXT, false}, {"ca", FIELD_LONG_TEXT, false}, {"delay_s", FIELD_BYTES, false}, {"owner", FIELD_TEXT, false}, \
	{"urgent_only", FIELD_BOOL, false}, {"console_url", FIELD_TEXT, false}
	{"GET",    "/v1/channels", channels_list, API_READ, .statuses = "200"},
	{"GET",    "/v1/channels/{channel}", channel_show, API_READ, .statuses = "200 404"},
	{"PUT",    "/v1/channels/{channel}", channel_put, API_ADMIN,
	 .body = {{"url", FIELD_LONG_TEXT, true}, CHANNEL_SETTINGS, {"replace", FIELD_BOOL, false}}, .statuses = "200 201 409"},
	{"PATCH",  "/v1/channels/{channel}", channel_patch, API_ADMIN,
	 .body = {{"url", FIELD_LONG_TEXT, false}, CHANNEL_SETTINGS, {"silence_s", FIELD_BYTES, false}}, .statuses = "200 404 409"},
	{"DELETE", "/v1/channels/{channel}", channel_delete, API_ADMIN, .statuses = "204 404"},
	{"POST",   "/v1/channels/{channel}/test", channel_test_post, API_ADMIN, .statuses = "204 404 409"},

	{"GET",    "/v1/sso", sso_get, API_ADMIN, .statuses = "200"},
	{"PATCH",  "/v1/sso", sso_patch, API_ADMIN,
	 .body = {{"issuer", FIELD_REF, false}, {"client_id", FIELD_REF, false}, {"client_secret", FIELD_LONG_TEXT, false}, {"ca", FIELD_LONG_TEXT, false},
		  {"audience", FIELD_TEXT, false}, {"groups_claim", FIELD_TEXT, false}, {"scopes", FIELD_TEXT, false}, {"roles", FIELD_OBJECT, false}}, .statuses = "200"},
	{"DELETE", "/v1/sso", sso_delete, API_ADMIN, .statuses = "204"},
#define PUBLIC API_NOBODY, .is_public = true, .is_report = true
	{"GET",    "/v1/sso/login", sso_login_get, PUBLIC, .statuses = "200"},
	{"POST",   "/v1/sso/login", sso_login_post, PUBLIC, .body = {{"redirect_uri", FIELD_REF, true}}, .statuses = "200 404"},
	{"POST",   "/v1/sso/session", sso_session_post, PUBLIC,
	 .body = {{"code", FIELD_LONG_TEXT, true}, {"state", FIELD_REF, true}, {"verifier", FIELD_REF, true}, {"redirect_uri", FIELD_REF, true},
		  {"iss", FIELD_REF, false}}, .statuses = "201 403 404"},

#define TARGET {"target", FIELD_REF, false}
#define RATE_LIMIT {"limit_bytes_per_s", FIELD_BYTES, false}
#define TARGET_SETTINGS {"endpoint", FIELD_TEXT, false}, {"region", FIELD_TEXT, false}, {"addressing", FIELD_TEXT, false}, {"profile", FIELD_TEXT, false}, \
	{"ca", FIELD_LONG_TEXT, false}, {"proxy", FIELD_LONG_TEXT, false}, {"credentials", FIELD_LONG_TEXT, false}, {"passphrase", FIELD_LONG_TEXT, false}, \
	{"is_read_only", FIELD_BOOL, false}, {"timeout_s", FIELD_BYTES, false}, {"is_single_writer", FIELD_BOOL, false}, {"take_over", FIELD_BOOL, false}, \
	{"immutable_s", FIELD_BYTES, false}
	{"GET",    "/v1/targets", targets_list, API_READ, .statuses = "200"},
	{"POST",   "/v1/targets", targets_create, API_ADMIN, .body = {NAME, ID, {"url", FIELD_LONG_TEXT, true}, TARGET_SETTINGS, {"force", FIELD_BOOL, false},
							      {"recover", FIELD_BOOL, false}, {"encrypt", FIELD_BOOL, false}},
	 .statuses = "200 201 409 507"},
	{"GET",    "/v1/targets/{target}", target_show, API_READ, .statuses = "200 404"},
	{"PATCH",  "/v1/targets/{target}", target_patch, API_ADMIN, .body = {{"url", FIELD_LONG_TEXT, false}, TARGET_SETTINGS, {"new_passphrase", FIELD_LONG_TEXT, false}},
	 .statuses = "200 404 409"},
	{"DELETE", "/v1/targets/{target}", target_delete, API_ADMIN, .statuses = "204 404 409"},
	{"POST",   "/v1/targets/{target}/check", target_check_post, API_OPERATE, .is_report = true, .statuses = "200 404"},
	{"PUT",    "/v1/targets/{target}/standby", target_standby_put, API_OPERATE,
	 .body = {{"owner", FIELD_NAME, false}, {"interval_s", FIELD_BYTES, false}, {"pool", FIELD_REF, false}, WISH, QUORUM, ENCRYPTION_FIELDS, RATE_LIMIT},
	 .statuses = "200 404 409"},
	{"POST",   "/v1/targets/{target}/standby/refresh", target_standby_refresh, API_OPERATE, .statuses = "200 404"},
	{"DELETE", "/v1/targets/{target}/standby", target_standby_delete, API_OPERATE, .statuses = "204 404"},
	{"GET",    "/v1/targets/{target}/claim-source", target_claim_source_get, API_READ,
	 .query = {{"claim", FIELD_TEXT, true}, {"before_s", FIELD_BYTES, false}, {"request_id", FIELD_UUID, false},
		   {"standby", FIELD_BOOL, false}, {"except", FIELD_TEXT, false}}, .statuses = "200 404 409"},
	{"GET",    "/v1/targets/{target}/claim-backup", target_claim_backup_get, API_READ,
	 .query = {{"claim", FIELD_TEXT, true}, {"except_volume", FIELD_UUID, false}}, .statuses = "200 404"},
	{"POST",   "/v1/volumes/{volume}/backups", volume_backups_create, API_OPERATE, ANY_NODE,
	 .body = {NAME, ID, TARGET, {"snapshot", FIELD_REF, false}, {"origin", FIELD_TEXT, false}, {"keep_snapshot", FIELD_BOOL, false},
		  {"skip_damaged", FIELD_BOOL, false}, RATE_LIMIT},
	 .statuses = "200 201 404 409 507"},
	{"GET",    "/v1/claim-recovery", claim_recovery_get, API_READ, .query = {{"claim", FIELD_TEXT, true}}, .statuses = "204 409"},
	{"GET",    "/v1/restore-plan", restore_plan_get, API_READ, .query = {TARGET, {"standby", FIELD_BOOL, false}, {"at", FIELD_TEXT, false}, {"accept_loss", FIELD_BOOL, false}}, .statuses = "200 404 409"},
	{"POST",   "/v1/restore-plan", restore_plan_post, API_OPERATE,
	 .body = {TARGET, {"standby", FIELD_BOOL, false}, {"at", FIELD_TEXT, false}, {"accept_loss", FIELD_BOOL, false}, {"keep_id", FIELD_BOOL, false},
		  {"interval_s", FIELD_BYTES, false}, {"pool", FIELD_REF, false}, WISH, QUORUM, ENCRYPTION_FIELDS, RATE_LIMIT}, .statuses = "200 404 409"},
	{"GET",    "/v1/backups", backups_list, API_READ, .query = {TARGET, {"volume", FIELD_REF, false}}, .statuses = "200 404"},
	{"GET",    "/v1/backups/{backup}", backup_show, API_READ, .query = {TARGET, {"at", FIELD_TEXT, false}, {"with_group", FIELD_BOOL, false}}, .statuses = "200 404"},
	{"GET",    "/v1/backups/{backup}/extents", backup_extents_get, API_OPERATE,
	 .query = {TARGET, {"created", FIELD_TEXT, false}, {"offset_bytes", FIELD_BYTES, false}, {"limit", FIELD_COUNT, false}}, .statuses = "200 404 409"},
	{"GET",    "/v1/backups/{backup}/data", backup_data_get, API_OPERATE, .returns_data = true,
	 .query = {TARGET, {"created", FIELD_TEXT, false}, {"offset_bytes", FIELD_BYTES, true}, {"length_bytes", FIELD_BYTES, true}}, .statuses = "200 404 409"},
	{"DELETE", "/v1/backups/{backup}", backup_delete_call, API_OPERATE, .query = {TARGET, {"force", FIELD_BOOL, false}}, .statuses = "204 404 409"},
#define RESTORE {"job_id", FIELD_UUID, false}, TARGET, {"at", FIELD_TEXT, false}, {"skip_damaged", FIELD_BOOL, false}, RATE_LIMIT
	{"POST",   "/v1/backups/{backup}/restore", backup_restore_post, API_OPERATE, .creates = true,
	 .body = {NAME, ID, SIZE, {"pool", FIELD_REF, false}, {"copies", FIELD_REF, false}, WISH, QUORUM, {"allow_degraded", FIELD_BOOL, false},
		  {"node", FIELD_REF, false}, RESTORE, {"standby", FIELD_BOOL, false}, {"instant", FIELD_BOOL, false}, {"interval_s", FIELD_BYTES, false}, ENCRYPTION_FIELDS,
		  {"content_only", FIELD_BOOL, false}, {"keep_id", FIELD_BOOL, false}},
	 .statuses = "200 201 404 409 507"},
	{"POST",   "/v1/volumes/{volume}/restore", volume_restore_post, API_OPERATE, .needs_no_clients = true, ANY_NODE, .body = {{"backup", FIELD_REF, true}, RESTORE},
	 .statuses = "200 201 404 409 507"},
	{"POST",   "/v1/volumes/{volume}/promote", volume_promote_post, API_OPERATE, ANY_NODE, .body = {{"at", FIELD_REF, false}, {"alone", FIELD_BOOL, false}, {"accept_loss", FIELD_BOOL, false},
		  {"accept_loss_after", FIELD_REF, false}}, .statuses = "200 404 409"},
	{"POST",   "/v1/recoveries", recoveries_post, API_OPERATE,
	 .body = {{"verb", FIELD_REF, true}, {"volumes", FIELD_REFS, false, .is_long = true}, {"all_volumes", FIELD_BOOL, false}, TARGET, {"at", FIELD_REF, false},
		  {"alone", FIELD_BOOL, false}, {"accept_loss", FIELD_BOOL, false}, {"accept_loss_after", FIELD_REF, false}, {"allow_partial", FIELD_BOOL, false},
		  {"offline", FIELD_BOOL, false}, {"dry_run", FIELD_BOOL, false}}, .statuses = "200 409"},
	{"GET",    "/v1/volumes/{volume}/promotion", volume_promotion_get, API_READ, .reaches_other_nodes = true,
	 .query = {ALL, {"at", FIELD_REF, false}, {"offline", FIELD_BOOL, false}, {"alone", FIELD_BOOL, false}}, .statuses = "200 404"},
	{"POST",   "/v1/volumes/{volume}/demote", volume_demote_post, API_OPERATE, .needs_no_clients = true, ANY_NODE,
	 .body = {TARGET, {"dry_run", FIELD_BOOL, false}}, .statuses = "200 204 404 409"},
	{"POST",   "/v1/backup-verifications", backup_verifications_create, API_OPERATE,
	 .body = {ID, TARGET, {"backup", FIELD_REF, false}, {"quick", FIELD_BOOL, false}, RATE_LIMIT}, .statuses = "200 201 404 409 507"},

	{"POST",   "/v1/imports", imports_create, API_OPERATE, .creates = true,
	 .body = {NAME, ID, {"size_bytes", FIELD_BYTES, true}, {"block_size_bytes", FIELD_BLOCK_SIZE, false}, {"pool", FIELD_REF, false},
		  {"copies", FIELD_REF, false}, WISH, QUORUM, {"allow_degraded", FIELD_BOOL, false}, {"node", FIELD_REF, false}, ENCRYPTION_FIELDS,
		  {"labels", FIELD_LABELS, false}, {"restart", FIELD_BOOL, false}},
	 .statuses = "200 201 404 409 507"},
	{"PUT",    "/v1/imports/{import_id}/data", import_data_put, API_OPERATE, .query = {{"offset_bytes", FIELD_BYTES, true}}, .takes_bytes = true,
	 .is_report = true, .statuses = "204 404 409 507"},
	{"POST",   "/v1/imports/{import_id}/commit", import_commit_post, API_OPERATE, .body = {{"image_hash", FIELD_BYTES, false}},
	 .statuses = "200 404 409"},
	{"DELETE", "/v1/imports/{import_id}", import_delete, API_OPERATE, .statuses = "204 404 409"},
	{"POST",   "/v1/exports", exports_create, API_OPERATE, .body = {ID, {"volume", FIELD_REF, true}, {"node", FIELD_REF, false}}, .statuses = "200 404 409"},
	{"PATCH",  "/v1/exports/{export_id}", export_patch, API_OPERATE, .body = {{"done_bytes", FIELD_BYTES, false}, {"total_bytes", FIELD_BYTES, false}},
	 .is_report = true, .statuses = "204 404 409"},
	{"DELETE", "/v1/exports/{export_id}", export_delete, API_OPERATE, .statuses = "204 404"},
	{"GET",    "/v1/snapshots/{snapshot}/data", snapshot_data_get, API_OPERATE, .returns_data = true,
	 .query = {{"offset_bytes", FIELD_BYTES, true}, {"length_bytes", FIELD_BYTES, true}, {"node", FIELD_REF, false}}, .statuses = "200 404 409"},

	{"GET",    "/v1/jobs", jobs_list, API_READ, .lists = LISTS_RECORDS, .query = {{"ended", FIELD_BOOL, false}, {"due", FIELD_BOOL, false}, ALL}, .statuses = "200"},
	{"PUT",    "/v1/jobs/rate", jobs_rate_put, API_OPERATE, .query = {ALL}, .body = {{"bytes_per_s", FIELD_BYTES, true}, {"node", FIELD_REF, false}},
	 .statuses = "200 507"},
	{"GET",    "/v1/jobs/{job}", job_show, API_READ, .query = {WAIT, ALL}, .statuses = "200 404"},
	{"PATCH",  "/v1/jobs/{job}", job_patch, API_OPERATE, .body = {{"limit_bytes_per_s", FIELD_BYTES, true}}, .statuses = "200 404 409"},
	{"DELETE", "/v1/jobs/{job}", job_delete, API_OPERATE, .statuses = "204 404 409"},
};
/* clang-format on */

const size_t api_route_count = ARRAY_COUNT(api_routes);
