/* routes_health.c: the routes that show health: of the cluster, and of its volumes, pools and nodes. */
#include "control/api/health/assess.h"
#include "control/api/health/census.h"
#include "control/api/health/exposure.h"
#include "control/api/health/machine.h"
#include "control/api/health/watch.h"
#include "control/api/routes_balance.h"
#include "control/api/routes_caps.h"
#include "control/api/routes_keys.h"
#include "control/record/document.h"
#include "control/record/labels.h"
#include "control/scrub/scrub.h"

#include <stdio.h>

/* From the start of a diagnosis. They leave `why` time for the events, within SURVEY_PROMPT_NS. */
#define VOLUME_REPLY_NS (3000 * NS_PER_MS)
#define POOLS_REPLY_NS	(3750 * NS_PER_MS)
#define USAGE_REPLY_NS	NS_PER_S

/* A node that is asked by another asks nobody itself. */
static struct survey survey_of_all(struct call *c, enum report_detail detail)
{
	struct survey s = survey_new(c->api);
	if (detail == REPORT_FULL)
		s.selection = arg_text_or_null(c, "fields");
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
	bool is_full, is_brief; /* neither: only the exceptions */
	const char
		*selection; /* of a plain volume in a full report, beyond what a brief one has; NULL: all */
	uint64_t plain_hash;
};

static void report_push(void *ctx, const struct node_volume *v)
{
	struct report *r = ctx;
	struct volume_report volume;
	if (v->is_mirrored && !v->mirror.is_here)
		return;
	volume_report_fill(r->c->api, v, &volume);
	if ((r->is_full && !r->selection) || !volume_report_is_plain(&volume)) {
		js_push(r->volumes, show_volume_to(r->c, v, NULL));
	} else if (r->is_full) {
		struct js *shown = volume_report_show(&volume),
			  *selected = show_volume_to(r->c, v, r->selection);
		selection_copy(r->selection, selected, shown);
		selection_copy("open_count,own_bytes", selected, shown); /* the node that asks goes by them */
		js_push(r->volumes, shown);
		js_free(selected);
	} else if (r->is_brief) {
		js_push(r->volumes, volume_report_show(&volume));
	} else {
		r->plain_hash ^= volume_report_hash(&volume);
	}
	volume_report_clear(&volume);
}

static struct js *show_pools(const struct survey *s, bool all)
{
	struct pool_verdicts pools = pools_assess(s, all);
	struct js *list = show_pools_assessed(s, &pools);
	free(pools.of);
	return list;
}

int health_report_get(struct call *c)
{
	const char *detail = arg_is_set(c, "volumes") ? arg_text(c, "volumes") : "brief";
	char name[NODE_NAME_SIZE];
	struct report r = {
		.c = c, .is_full = strcmp(detail, "full") == 0, .is_brief = strcmp(detail, "brief") == 0};
	if (!r.is_full && !r.is_brief && strcmp(detail, "exceptions") != 0 && strcmp(detail, "none") != 0)
		return why_set(&c->why, OXE_INVAL,
			       "\"volumes\" must be one of none, exceptions, brief, full");
	if (!selection_has(arg_text_or_null(c, "fields"),
			   "mirror")) /* a brief report has its own form of that */
		r.selection = arg_text(c, "fields");
	const struct object_counts counts = api_object_counts(c->api);
	if (r.is_full && !arg_is_set(c, "ids") &&
	    call_memory_take(c, counts.local * SHOWN_LOCAL_BYTES + counts.served * SHOWN_REPLICATED_BYTES))
		return OXE_NOMEM;
	struct survey s = survey_new(c->api);
	c->result = js_object();
	js_set_text(c->result, "node", node_call(c->api->node, node_id(c->api->node), name));
	js_set_bool(c->result, "is_ready", node_is_ready(c->api->node));
	js_set_bool(c->result, "has_metastore", s.metastore_reachable);
	js_set_text(c->result, "limit_reached", api_limit_reached(c->api));
	js_set(c->result, "delays", api_delays(c->api, NULL));
	js_set(c->result, "pools", show_pools(&s, false));
	js_set_text(c->result, "version", OXBOW_VERSION);
	js_set(c->result, "metastore_members", show_metastore_members(c->api->node));
	js_set(c->result, "exposures", exposures_own(c->api));
	js_set(c->result, "master_keys", master_keys_report(c->api->node));
	js_set(c->result, "certificates", show_certificates(c->api->node));
	machine_report(c->api->node, c->result);
	survey_free(&s);
	if (strcmp(detail, "none") == 0)
		return 0;
	if (!r.is_full && !arg_is_set(c, "ids")) {
		struct findings own = {js_array(), rt_wall_ns(node_rt(c->api->node))};
		snapshot_caps_report(c->api->node, NULL, c->result);
		watch_findings(c->api, &own);
		js_set(c->result, "findings", own.list);
	}
	r.volumes = js_array();
	js_set(c->result, "volumes", r.volumes);
	int err =
		arg_is_set(c, "ids") ? 0 : volumes_in_turns(c->api, "", &c->shown, report_push, &r, &c->why);
	node_volumes_walk(c->api->node, c->ids.ids, c->ids.count, report_push, &r);
	c->api->volumes_reported += js_length(r.volumes);
	if (!r.is_full && !r.is_brief)
		js_set_u64(c->result, "plain_hash", r.plain_hash);
	return err;
}

/* ---- usage ---- */

/* The node to ask for the usage that `shown` lacks. NULL: it lacks none, or no in-sync replica is within reach. */
static const struct uuid *usage_source(const struct survey *s, const struct js *shown)
{
	const struct facts *facts = node_facts(s->api->node);
	const struct uuid id = document_uuid(shown, "id");
	const struct fact_view *view =
		facts && js_is_null(js_get(shown, "own_bytes")) ? facts_view(facts, &id) : NULL;
	for (uint32_t i = 0; view && i < view->count; i++) {
		const struct fact_pool *pool = facts_pool(facts, &view->pools[i]);
		if (!pool || view->roles[i] != VIEW_MEMBER || !survey_pool_is_open(s, &pool->id))
			continue;
		const enum contact contact = survey_contact(s, &pool->node_id);
		if (contact == CONTACT_RESPONDS || contact == CONTACT_HEARTBEAT)
			return &pool->node_id;
	}
	return NULL;
}

static void usage_take(struct js *shown, const struct js *told)
{
	for (size_t i = 0; i < js_length(told); i++) {
		const struct js *v = js_at(told, i);
		if (!document_is(v, "id", document_text(shown, "id")) || js_is_null(js_get(v, "own_bytes")))
			continue;
		static const char *const fields[] = {"own_bytes", "head_bytes", "snapshot_delta_bytes",
						     "deleted_origin_bytes"};
		for (size_t k = 0; k < ARRAY_COUNT(fields); k++)
			if (js_get(v, fields[k]))
				js_set_u64(shown, fields[k], document_u64(v, fields[k]));
	}
}

void volumes_usage_complete(struct call *c, const struct survey *s, const struct js *volumes)
{
	struct rt *rt = node_rt(c->api->node);
	const uint64_t until_ns = u64_min(rt_now_ns(rt) + USAGE_REPLY_NS, s->begun_ns + SURVEY_PROMPT_NS);
	for (size_t next = 0; next < js_length(volumes) && rt_now_ns(rt) < until_ns;) {
		struct js *lacking[FIELD_IDS_MAX];
		size_t count = 0;
		struct elsewhere *nodes = mem_zalloc(sizeof(*nodes));
		struct text target = {0};
		text_printf(&target, "/v1/volumes?limit=%u&ids=", FIELD_IDS_MAX);
		for (; next < js_length(volumes) && count < FIELD_IDS_MAX; next++) {
			struct js *shown = js_at(volumes, next);
			const struct uuid *source = usage_source(s, shown);
			if (!source)
				continue;
			elsewhere_put(nodes, source);
			text_printf(&target, "%s%s", count ? "," : "", document_text(shown, "id"));
			lacking[count++] = shown;
		}
		nodes->deadline_ns = until_ns;
		elsewhere_get(c, nodes, text_get(&target));
		for (uint32_t i = 0; i < nodes->count; i++)
			for (size_t k = 0; k < count; k++)
				usage_take(lacking[k], js_get(nodes->of[i].answer, "volumes"));
		text_free(&target);
		elsewhere_free(nodes);
	}
}

/* ---- one volume ---- */

struct js *show_volume(struct api *api, const struct node_volume *v)
{
	char id[UUID_TEXT_LEN + 1];
	struct volume_report volume;
	struct js *shown = show_volume_bare(api, v, NULL);
	struct survey s = survey_new(api);
	volume_report_fill(api, v, &volume);
	if (v->is_mirrored && !v->mirror.is_here) {
		survey_include(&s, &v->mirror.home_id);
		survey_ask_about(&s, "/v1/volumes/", uuid_format(&v->info.id, id));
	}
	volume_assess(&s, &volume, shown);
	volume_report_clear(&volume);
	survey_free(&s);
	return shown;
}

struct js *show_volume_assessed(const struct call *c, const struct survey *s, const struct node_volume *v,
				bool prefer_primary, struct volume_verdict *verdict)
{
	struct volume_report own;
	volume_report_fill(c->api, v, &own);
	const struct volume_report *told = prefer_primary ? volume_by_primary(s, &own) : NULL;
	assert(!told || told->shown);
	struct js *shown = told ? js_copy(told->shown) : show_volume_to(c, v, s->selection);
	*verdict = volume_assess(s, told ? told : &own, shown);
	volume_report_clear(&own);
	return shown;
}

/* Finds the volume in the path among those that this node knows, and asks its primary. */
static int volume_look_up(struct call *c, struct survey *s, struct node_volume *v)
{
	char id[UUID_TEXT_LEN + 1];
	int err = node_volume_get(c->api->node, param(c, 0), v, &c->why);
	if (err || !v->is_mirrored || c->request->is_passed_on)
		return err;
	survey_include(s, &v->mirror.home_id);
	if (s->nodes->count)
		survey_ask_about(s, "/v1/volumes/", uuid_format(&v->info.id, id));
	return 0;
}

/* Each replica of a clone copies by itself, and only its own node knows whether it is done. `s` has asked all nodes about the volume. */
static void flattening_complete(const struct survey *s, const struct volume_info *own, struct js *shown)
{
	const struct facts *facts = node_facts(s->api->node);
	const struct fact_volume *record = facts ? facts_volume(facts, &own->id) : NULL;
	const struct fact_view *view = record && record->is_flat ? facts_view(facts, &own->id) : NULL;
	for (uint32_t i = 0; view && i < view->count; i++) {
		const struct fact_pool *pool = facts_pool(facts, &view->pools[i]);
		if (!pool || view->roles[i] == VIEW_ABSENT)
			continue;
		const struct js *told =
			js_at(js_get(elsewhere_answer(s->nodes, &pool->node_id), "volumes"), 0);
		const bool is_own = uuid_equal(&pool->node_id, node_id(s->api->node));
		if (is_own ? !own->is_flattening : !js_true(js_get(told, "is_flattening")))
			continue;
		js_set_bool(shown, "is_clone", true);
		js_set_uuid(shown, "origin_id", &record->origin_layer_id);
		js_set_bool(shown, "is_flattening", true);
	}
}

int volume_diagnose(struct call *c, struct survey *s, struct uuid *id, struct js **out)
{
	struct node_volume v;
	struct volume_report other;
	struct volume_verdict verdict;
	/* Only a replica's own node knows at once that its disk fails or its pool is full. */
	const uint64_t pools_deadline_ns = rt_now_ns(node_rt(c->api->node)) + POOLS_REPLY_NS;
	survey_limit(s, VOLUME_REPLY_NS);
	survey_include_all(s);
	int err = volume_look_up(c, s, &v);
	if (!err) {
		survey_add_pools(s, pools_deadline_ns);
		*id = v.info.id;
		*out = show_volume_assessed(c, s, &v, true, &verdict);
		flattening_complete(s, &v.info, *out);
		return 0;
	}
	if (err == OXE_INVAL || !arg_bool(c, "all") || c->request->is_passed_on)
		return err;
	int err_elsewhere = other_volume_find(c, s, param(c, 0), &other);
	if (err_elsewhere)
		return err_elsewhere == OXE_NOENT ? err : err_elsewhere;
	survey_add_pools(s, pools_deadline_ns);
	*id = other.id;
	*out = other_volume_show(s, &other);
	volume_assess(s, &other, *out);
	return *out ? 0 : err;
}

int volume_show(struct call *c)
{
	struct node_volume v;
	struct volume_verdict verdict;
	struct uuid id;
	struct survey s = survey_new(c->api);
	bool all = arg_bool(c, "all"), home = arg_bool(c, "home");
	int err = all ? volume_diagnose(c, &s, &id, &c->result) : volume_look_up(c, &s, &v);
	if (!err && !all)
		c->result = show_volume_assessed(c, &s, &v, home, &verdict);
	/* home=true promises the primary's own view. */
	if (!err && home && !all && !verdict.is_from_peer &&
	    node_volume_get(c->api->node, param(c, 0), &v, &c->why) == 0 && v.is_mirrored &&
	    !v.mirror.is_here)
		err = node_volume_is_elsewhere(c->api->node, &v, &c->why);
	if (!err && (all || home)) {
		struct js *one = js_array();
		js_push_also(one, c->result);
		volumes_usage_complete(c, &s, one);
		js_free(one);
	}
	survey_free(&s);
	return err;
}

/* ---- lists ---- */

struct volume_list {
	struct call *c;
	struct survey s;
	struct js *list;
	bool prefer_primary;
	struct uuid pool_id; /* nil: any */
	char selector[LABEL_SELECTOR_SIZE];
};

/* Takes `shown`. */
static void list_offer(struct volume_list *l, const struct uuid *id, const struct volume_verdict *verdict,
		       struct js *shown)
{
	bool is_in_pool = uuid_is_nil(&l->pool_id);
	for (size_t i = 0; i < ARRAY_COUNT(verdict->pool_ids); i++)
		is_in_pool |= uuid_equal(&verdict->pool_ids[i], &l->pool_id);
	if (is_in_pool && label_selector_matches(l->selector, labels_of(l->c->api->node, id)))
		js_push(l->list, shown);
	else
		js_free(shown);
}

static void own_push(void *ctx, const struct node_volume *v)
{
	struct volume_list *l = ctx;
	struct volume_verdict verdict;
	/* With "home", another node asks only for what this one serves. */
	if (l->c->request->is_passed_on && arg_bool(l->c, "home") && !(v->is_mirrored && v->mirror.is_here))
		return;
	struct js *shown = show_volume_assessed(l->c, &l->s, v, l->prefer_primary, &verdict);
	list_offer(l, &v->info.id, &verdict, shown);
}

static void other_push(void *ctx, const struct volume_report *volume)
{
	struct volume_list *l = ctx;
	struct js *shown = other_volume_show(&l->s, volume);
	const struct volume_verdict verdict = volume_assess(&l->s, volume, shown);
	l->c->shown++;
	if (shown)
		list_offer(l, &volume->id, &verdict, shown);
}

static int primaries_ask(struct volume_list *l)
{
	struct uuid *ids;
	size_t count;
	int err = node_volume_ids(l->c->api->node, arg_text(l->c, "pool"), &ids, &count, &l->c->why);
	if (err)
		return err;
	const struct facts *facts = node_facts(l->c->api->node);
	for (size_t i = 0; facts && i < count; i++) {
		const struct fact_volume *record = facts_volume(facts, &ids[i]);
		if (record)
			survey_include(&l->s, &record->home_id);
	}
	free(ids);
	if (l->s.nodes->count)
		survey_ask(&l->s, l->prefer_primary ? REPORT_FULL : REPORT_BRIEF);
	return 0;
}

static int volumes_gather(struct call *c)
{
	bool may_ask = !c->request->is_passed_on, all = arg_bool(c, "all") && may_ask;
	struct volume_list l = {.c = c, .prefer_primary = all || arg_bool(c, "home")};
	if (arg_is_set(c, "selector") && !node_facts(c->api->node))
		return node_meta_away(c->api->node, &c->why);
	if (arg_is_set(c, "selector") && label_selector_parse(arg_text(c, "selector"), l.selector, &c->why))
		return OXE_INVAL;
	if (all && arg_is_set(c, "pool")) {
		int err = node_pool_resolve(c->api->node, arg_text(c, "pool"), &l.pool_id, &c->why);
		if (err)
			return err;
	}
	const struct object_counts counts = api_object_counts(c->api);
	const uint64_t replicated = !may_ask && arg_bool(c, "home") ? counts.served : counts.replicated;
	if (call_memory_take(c, counts.local * SHOWN_LOCAL_BYTES + replicated * SHOWN_REPLICATED_BYTES))
		return OXE_NOMEM;
	/* Asking brings this node's records up to date, so a volume that is just becoming a replicated one is in one of the two walks. */
	l.s = all ? survey_of_all(c, REPORT_FULL) : survey_new(c->api);
	l.s.selection = arg_text_or_null(c, "fields");
	l.list = js_array();
	int err = !all && may_ask ? primaries_ask(&l) : 0;
	if (!err)
		err = volumes_in_turns(c->api, all ? "" : arg_text(c, "pool"), &c->shown, own_push, &l,
				       &c->why);
	if (all)
		other_volumes_walk(&l.s, other_push, &l);
	if (!err && l.prefer_primary)
		volumes_usage_complete(c, &l.s, l.list);
	result_list(c, "volumes", l.list);
	if (all)
		js_set(c->result, "left_out", other_volumes_left_out(&l.s));
	survey_free(&l.s);
	return err;
}

int volumes_list(struct call *c)
{
	const int err = volumes_are_paged(c) ? volumes_page(c) : volumes_gather(c);
	if (err || !arg_is_set(c, "fields"))
		return err;
	const char *selection = arg_text(c, "fields");
	const struct js *volumes = js_get(c->result, "volumes");
	struct js *selected = js_array();
	for (size_t i = 0; i < js_length(volumes); i++) {
		struct js *volume = js_object();
		selection_copy(selection, js_at(volumes, i), volume);
		js_push(selected, volume);
		turn_take(&c->shown, 1);
	}
	js_set(c->result, "volumes", selected);
	return 0;
}

int pools_list(struct call *c)
{
	bool all = arg_bool(c, "all");
	struct survey s = all ? survey_of_all(c, REPORT_NO_VOLUMES) : survey_new(c->api);
	result_list(c, "pools", show_pools(&s, all));
	survey_free(&s);
	return 0;
}

static struct js *show_record_provisioned(const struct api *api, const struct pool_verdict *pool)
{
	struct js *record = show_record_assessed(pool);
	show_pool_provisioned(api, &pool->record.id, record);
	return record;
}

int pool_records_list(struct call *c)
{
	struct survey s = survey_of_all(c, REPORT_NO_VOLUMES);
	struct pool_verdicts pools = pools_assess(&s, true);
	struct js *records = js_array();
	for (size_t i = 0; i < pools.count; i++)
		if (pools.of[i].has_record)
			js_push(records, show_record_provisioned(c->api, &pools.of[i]));
	result_list(c, "pools", records);
	free(pools.of);
	survey_free(&s);
	return 0;
}

int nodes_list(struct call *c)
{
	struct survey s = survey_of_all(c, REPORT_NO_VOLUMES);
	struct pool_verdicts pools = pools_assess(&s, true);
	result_list(c, "nodes", nodes_assess(&s, &pools));
	free(pools.of);
	survey_free(&s);
	return 0;
}

/* ---- the cluster ---- */

struct js *census_take(struct call *c, struct census_cache *entries_to)
{
	struct survey s = survey_of_all(c, REPORT_BRIEF);
	struct js *health = census_of(&s, entries_to);
	survey_free(&s);
	return health;
}

int health_cluster_get(struct call *c)
{
	bool may_be_cached = arg_bool(c, "cached") && !c->request->is_passed_on;
	c->result = may_be_cached ? js_copy(census_recent(c)->result) : census_take(c, NULL);
	if (may_be_cached)
		js_set_u64(c->result, "revision", node_facts_revision(c->api->node));
	return 0;
}
