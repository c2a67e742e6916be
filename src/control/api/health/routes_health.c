/* routes_health.c: the routes that show health: of the cluster, and of its volumes, pools and nodes. */
#include "control/api/health/assess.h"
#include "control/api/health/backup_problems.h"
#include "control/api/health/census.h"
#include "control/api/routes_keys.h"
#include "control/api/routes_schedules.h"
#include "control/record/labels.h"

#define PROBLEMS_MAX 20 /* volumes of each health in GET /v1/health/cluster */
/* From the start of a diagnosis. They leave `why` time for the events, within SURVEY_PROMPT_NS. */
#define VOLUME_REPLY_NS (3000 * NS_PER_MS)
#define POOLS_REPLY_NS	(3750 * NS_PER_MS)

/* A node that is asked by another asks nobody itself. */
static struct survey survey_of_all(struct call *c, enum report_detail detail)
{
	struct survey s = survey_new(c->api);
	if (detail != REPORT_FULL) /* which may be large */
		survey_limit(&s, SURVEY_PROMPT_NS);
	if (!c->request->is_passed_on) {
		survey_include_all(&s);
		survey_ask(&s, detail);
	}
	return s;
}

/* ---- this node's report ---- */

struct report {
	struct call *c;
	struct js *volumes;
	bool is_full;
};

static void report_push(void *ctx, const struct node_volume *v)
{
	const struct report *r = ctx;
	if (!v->is_mirrored || v->mirror.is_here)
		js_push(r->volumes, r->is_full ? show_volume_to(r->c, v) : volume_brief(r->c->api, v));
}

int health_report_get(struct call *c)
{
	const char *detail = arg_is_set(c, "volumes") ? arg_text(c, "volumes") : "brief";
	char name[NODE_NAME_SIZE];
	struct report r = {.c = c, .is_full = strcmp(detail, "full") == 0};
	if (!r.is_full && strcmp(detail, "brief") != 0 && strcmp(detail, "none") != 0)
		return why_set(&c->why, OXE_INVAL, "\"volumes\" must be one of none, brief, full");
	struct survey s = survey_new(c->api);
	c->result = js_object();
	js_set_text(c->result, "node", node_call(c->api->node, node_id(c->api->node), name));
	js_set_bool(c->result, "is_ready", node_is_ready(c->api->node));
	js_set_bool(c->result, "has_metastore", s.metastore_reachable);
	js_set_text(c->result, "limit_reached", api_limit_reached(c->api));
	js_set(c->result, "delays", api_delays(c->api, NULL));
	js_set(c->result, "pools", pools_assess(&s, false));
	js_set(c->result, "master_keys", master_keys_report(c->api->node));
	survey_free(&s);
	if (strcmp(detail, "none") == 0)
		return 0;
	r.volumes = js_array();
	js_set(c->result, "volumes", r.volumes);
	if (!arg_is_set(c, "ids"))
		return volumes_in_turns(c->api, "", &c->shown, report_push, &r, &c->why);
	struct node_volume *v = mem_zalloc(sizeof(*v));
	for (size_t i = 0; i < c->ids.count; i++) {
		char id[UUID_TEXT_LEN + 1];
		struct node_why gone;
		if (node_volume_get(c->api->node, uuid_format(&c->ids.ids[i], id), v, &gone) == 0)
			report_push(&r, v);
		turn_take(c->api, &c->shown, 1);
	}
	free(v);
	return 0;
}

/* ---- one volume ---- */

struct js *show_volume(struct api *api, const struct node_volume *v)
{
	struct js *volume = show_volume_bare(api, v);
	struct survey s = survey_new(api);
	if (v->is_mirrored && !v->mirror.is_here) {
		survey_include(&s, &v->mirror.home_id);
		survey_ask_about(&s, "/v1/volumes/", member_text(volume, "id"));
	}
	volume_assess(&s, volume);
	survey_free(&s);
	return volume;
}

/* With `prefer_primary`, as the primary describes it if that responds. */
static int volume_look_up(struct call *c, struct survey *s, bool prefer_primary, struct js **out)
{
	struct node_volume v;
	bool may_ask = !c->request->is_passed_on;
	int err = node_volume_get(c->api->node, param(c, 0), &v, &c->why);
	if (err && err != OXE_INVAL && arg_bool(c, "all") && may_ask) {
		int err_elsewhere = other_volume_find(c, s, param(c, 0), out);
		if (!err_elsewhere)
			volume_assess(s, *out);
		return err_elsewhere == OXE_NOENT ? err : err_elsewhere;
	}
	if (err)
		return err;
	*out = show_volume_to(c, &v);
	if (v.is_mirrored && may_ask) {
		survey_include(s, &v.mirror.home_id);
		if (s->nodes->count)
			survey_ask_about(s, "/v1/volumes/", member_text(*out, "id"));
	}
	struct js *told = prefer_primary && v.is_mirrored ? volume_by_primary(s, *out) : NULL;
	if (told) {
		js_free(*out);
		*out = js_copy(told);
	}
	volume_assess(s, *out);
	return 0;
}

int volume_diagnose(struct call *c, struct survey *s, struct js **out)
{
	uint64_t began_ns = rt_now_ns(node_rt(c->api->node));
	survey_limit(s, VOLUME_REPLY_NS);
	survey_include_all(s);
	int err = volume_look_up(c, s, true, out);
	if (err)
		return err;
	/* Only a replica's own node knows at once that its disk fails or its pool is full. */
	survey_add_pools(s, began_ns + POOLS_REPLY_NS);
	volume_assess(s, *out);
	return 0;
}

int volume_show(struct call *c)
{
	struct node_volume v;
	struct survey s = survey_new(c->api);
	bool all = arg_bool(c, "all"), home = arg_bool(c, "home");
	int err = all ? volume_diagnose(c, &s, &c->result) : volume_look_up(c, &s, home, &c->result);
	/* home=true promises the primary's own view. */
	if (!err && home && !all && !volume_by_primary(&s, c->result) &&
	    node_volume_get(c->api->node, param(c, 0), &v, &c->why) == 0 && v.is_mirrored &&
	    !v.mirror.is_here)
		err = node_volume_is_elsewhere(c->api->node, &v, &c->why);
	survey_free(&s);
	return err;
}

/* ---- lists ---- */

struct volume_list {
	struct call *c;
	struct survey *s;
	struct js *list;
};

static void own_push(void *ctx, const struct node_volume *v)
{
	struct volume_list *l = ctx;
	/* With "home", another node asks only for what this one serves. */
	if (l->c->request->is_passed_on && arg_bool(l->c, "home") && !(v->is_mirrored && v->mirror.is_here))
		return;
	if (v->is_mirrored)
		survey_include(l->s, &v->mirror.home_id);
	js_push(l->list, show_volume_to(l->c, v));
}

static void other_push(void *ctx, struct js *volume)
{
	js_push_also(ctx, volume);
}

static bool is_in_pool(const struct js *volume, const char *pool_id)
{
	const struct js *replicas = js_get(js_get(volume, "status"), "replicas");
	for (size_t i = 0; i < js_length(replicas); i++)
		if (member_is(js_at(replicas, i), "pool_id", pool_id))
			return true;
	return false;
}

int volumes_list(struct call *c)
{
	if (volumes_are_paged(c))
		return volumes_page(c);
	bool may_ask = !c->request->is_passed_on, all = arg_bool(c, "all") && may_ask;
	bool prefer_primary = all || arg_bool(c, "home");
	char pool_id[UUID_TEXT_LEN + 1] = "", selector[LABEL_SELECTOR_SIZE] = "";
	if (arg_is_set(c, "selector") && !node_facts(c->api->node))
		return node_meta_away(c->api->node, &c->why);
	if (arg_is_set(c, "selector") && label_selector_parse(arg_text(c, "selector"), selector, &c->why))
		return OXE_INVAL;
	if (all && arg_is_set(c, "pool")) {
		struct uuid id;
		int err = node_pool_resolve(c->api->node, arg_text(c, "pool"), &id, &c->why);
		if (err)
			return err;
		uuid_format(&id, pool_id);
	}
	/* Asking brings this node's records up to date, so a volume that is just becoming a replicated one is in one of the two walks. */
	struct survey s = all ? survey_of_all(c, REPORT_FULL) : survey_new(c->api);
	struct volume_list l = {c, &s, js_array()};
	struct js *shown = js_array();
	int err = volumes_in_turns(c->api, all ? "" : arg_text(c, "pool"), &c->shown, own_push, &l, &c->why);
	if (all)
		other_volumes_walk(&s, other_push, l.list);
	else if (!err && may_ask && s.nodes->count)
		survey_ask(&s, prefer_primary ? REPORT_FULL : REPORT_BRIEF);
	for (size_t i = 0; i < js_length(l.list); i++) {
		struct js *volume = js_at(l.list, i),
			  *told = prefer_primary ? volume_by_primary(&s, volume) : NULL;
		volume = told ? told : volume;
		volume_assess(&s, volume);
		if ((!*pool_id || is_in_pool(volume, pool_id)) &&
		    label_selector_matches(selector, js_get(volume, "labels")))
			js_push_also(shown, volume);
		turn_take(c->api, &c->shown, 1);
	}
	result_list(c, "volumes", shown);
	if (all)
		js_set(c->result, "left_out", other_volumes_left_out(&s));
	js_free(l.list);
	survey_free(&s);
	return err;
}

int pools_list(struct call *c)
{
	bool all = arg_bool(c, "all");
	struct survey s = all ? survey_of_all(c, REPORT_NO_VOLUMES) : survey_new(c->api);
	result_list(c, "pools", pools_assess(&s, all));
	survey_free(&s);
	return 0;
}

int pool_records_list(struct call *c)
{
	struct survey s = survey_of_all(c, REPORT_NO_VOLUMES);
	struct js *pools = pools_assess(&s, true), *records = js_array();
	for (size_t i = 0; i < js_length(pools); i++) {
		struct js *record = js_get(js_at(pools, i), "record");
		if (record)
			js_push_also(records, record);
	}
	result_list(c, "pools", records);
	js_free(pools);
	survey_free(&s);
	return 0;
}

static bool node_push(void *ctx, const struct node_info *i)
{
	js_push(ctx, show_node(i));
	return true;
}

static struct js *nodes_assess(const struct survey *s, const struct js *pools)
{
	struct js *nodes = js_array();
	node_walk(s->api->node, node_push, nodes);
	for (size_t i = 0; i < js_length(nodes); i++)
		node_assess(s, pools, js_at(nodes, i));
	return nodes;
}

int nodes_list(struct call *c)
{
	struct survey s = survey_of_all(c, REPORT_NO_VOLUMES);
	struct js *pools = pools_assess(&s, true);
	result_list(c, "nodes", nodes_assess(&s, pools));
	js_free(pools);
	survey_free(&s);
	return 0;
}

/* ---- the cluster ---- */

struct census {
	const struct survey *s;
	uint64_t counts[HEALTH_COUNT], problem_count;
	struct js *problems[HEALTH_COUNT];
	struct backup_problems backups;
	struct census_cache *entries_to; /* or NULL */
	bool needs_attention;
};

static void census_add(void *ctx, struct js *volume)
{
	static const char *const kept[] = {"id", "name", "pool", "node", "health", "status"};
	struct census *census = ctx;
	enum health health = volume_assess(census->s, volume);
	bool needs_attention = js_true(js_get(js_get(volume, "status"), "needs_attention"));
	census->counts[health]++;
	if (census->entries_to) {
		struct uuid id = member_uuid(volume, "id");
		census_entry_add(census->entries_to, &id, health);
	}
	backup_problems_add_volume(&census->backups, census->s, volume);
	census->needs_attention |= needs_attention;
	if (health == HEALTH_HEALTHY && !needs_attention &&
	    !js_true(js_get(js_get(volume, "status"), "is_verifying")))
		return;
	census->problem_count++;
	if (js_length(census->problems[health]) == PROBLEMS_MAX)
		return;
	struct js *problem = js_object();
	js_set_text(problem, "pool", "");
	for (size_t i = 0; i < ARRAY_COUNT(kept); i++)
		if (js_get(volume, kept[i]))
			js_set_also(problem, kept[i], js_get(volume, kept[i]));
	js_push(census->problems[health], problem);
}

static bool any_is_unhealthy(const struct js *list)
{
	for (size_t i = 0; i < js_length(list); i++)
		if (!member_is(js_at(list, i), "health", health_name(HEALTH_HEALTHY)))
			return true;
	return false;
}

struct js *census_take(struct call *c, struct census_cache *entries_to)
{
	struct node_meta_info meta;
	struct survey s = survey_of_all(c, REPORT_BRIEF);
	struct census census = {.s = &s, .entries_to = entries_to, .backups.list = js_array()};
	for (int h = 0; h < HEALTH_COUNT; h++)
		census.problems[h] = js_array();
	all_volumes_walk(&s, census_add, &census);

	struct js *pools = pools_assess(&s, true), *nodes = nodes_assess(&s, pools);
	struct js *counts = js_object(), *problems = js_array();
	bool lacks_metastore = node_meta_look(c->api->node, &meta) && !meta.answers;
	bool has_fault = lacks_metastore || any_is_unhealthy(pools) || any_is_unhealthy(nodes);
	for (size_t i = 0; i < js_length(nodes); i++)
		census.needs_attention |= js_length(js_get(js_at(nodes, i), "delays")) > 0 ||
					  *member_text(js_at(nodes, i), "master_key_error");
	enum health worst = has_fault ? HEALTH_DEGRADED : HEALTH_HEALTHY;
	for (int h = HEALTH_COUNT - 1; h >= 0; h--) {
		if (census.counts[h] && h > (int)worst)
			worst = (enum health)h;
		js_set_u64(counts, health_name((enum health)h), census.counts[h]);
		js_push_all(problems, census.problems[h]);
		js_free(census.problems[h]);
	}
	struct js *schedules = show_failing_schedules(c->api);
	backup_problems_find(&census.backups, c->api);
	census.needs_attention |= js_length(schedules) > 0 || census.backups.count > 0;
	struct js *o = js_object();
	js_set_text(o, "health", health_name(worst));
	js_set_bool(o, "needs_attention", has_fault || census.needs_attention);
	js_set_bool(o, "has_metastore", !lacks_metastore);
	js_set(o, "volume_counts", counts);
	js_set_u64(o, "problem_count", census.problem_count);
	js_set(o, "problems", problems);
	js_set(o, "failing_schedules", schedules);
	js_set_u64(o, "backup_problem_count", census.backups.count);
	js_set(o, "backup_problems", census.backups.list);
	js_set_time(o, "backups_checked", census.backups.checked_wall_ns);
	js_set(o, "left_out", other_volumes_left_out(&s));
	js_set(o, "nodes", nodes);
	js_set(o, "pools", pools);
	survey_free(&s);
	return o;
}

int health_cluster_get(struct call *c)
{
	bool may_be_cached = arg_bool(c, "cached") && !c->request->is_passed_on;
	c->result = may_be_cached ? js_copy(census_recent(c)->result) : census_take(c, NULL);
	if (may_be_cached)
		js_set_u64(c->result, "revision", node_facts_revision(c->api->node));
	return 0;
}
