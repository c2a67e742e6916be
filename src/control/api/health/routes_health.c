/* routes_health.c: the routes that show health: of the cluster, and of its volumes, pools and nodes. */
#include "control/api/health/assess.h"
#include "control/api/health/backup_problems.h"
#include "control/api/health/census.h"
#include "control/api/health/exposure.h"
#include "control/api/health/machine.h"
#include "control/api/notify/notify.h"
#include "control/api/routes_balance.h"
#include "control/api/routes_caps.h"
#include "control/api/routes_keys.h"
#include "control/api/routes_schedules.h"
#include "control/backup/backup_protection.h"
#include "control/record/document.h"
#include "control/record/labels.h"
#include "control/scrub/scrub.h"

#include <stdio.h>

#define PROBLEMS_MAX 20 /* volumes of each health in GET /v1/health/cluster */
#define CAUSES_MAX   32
/* From the start of a diagnosis. They leave `why` time for the events, within SURVEY_PROMPT_NS. */
#define VOLUME_REPLY_NS (3000 * NS_PER_MS)
#define POOLS_REPLY_NS	(3750 * NS_PER_MS)
#define USAGE_REPLY_NS	NS_PER_S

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
	bool is_full, is_brief; /* neither: only the exceptions */
	uint64_t plain_hash;
};

static void report_push(void *ctx, const struct node_volume *v)
{
	struct report *r = ctx;
	struct volume_report volume;
	if (v->is_mirrored && !v->mirror.is_here)
		return;
	volume_report_fill(r->c->api, v, &volume);
	if (r->is_full || !volume_report_is_plain(&volume))
		js_push(r->volumes, show_volume_to(r->c, v));
	else if (r->is_brief)
		js_push(r->volumes, volume_report_show(&volume));
	else
		r->plain_hash ^= volume_report_hash(&volume);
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
	if (!r.is_full && !arg_is_set(c, "ids"))
		snapshot_caps_report(c->api->node, NULL, c->result);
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
	struct js *shown = show_volume_bare(api, v);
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
	struct js *shown = told ? js_copy(told->shown) : show_volume_to(c, v);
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

int volumes_list(struct call *c)
{
	if (volumes_are_paged(c))
		return volumes_page(c);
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

struct node_list {
	const struct survey *s;
	const struct pool_verdicts *pools;
	struct js *list;
	bool has_unhealthy, needs_attention;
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
	const struct node_verdict verdict = node_assess(l->s, l->pools, i, shown);
	l->has_unhealthy |= verdict.health != HEALTH_HEALTHY;
	l->needs_attention |= verdict.needs_attention;
	js_push(l->list, shown);
	return true;
}

static struct node_list nodes_assess(const struct survey *s, const struct pool_verdicts *pools)
{
	struct node_list l = {s, pools, js_array()};
	node_walk(s->api->node, node_push, &l);
	return l;
}

int nodes_list(struct call *c)
{
	struct survey s = survey_of_all(c, REPORT_NO_VOLUMES);
	struct pool_verdicts pools = pools_assess(&s, true);
	result_list(c, "nodes", nodes_assess(&s, &pools).list);
	free(pools.of);
	survey_free(&s);
	return 0;
}

/* ---- the cluster ---- */

struct census {
	const struct survey *s;
	uint64_t counts[HEALTH_COUNT], problem_count;
	struct js *problems[HEALTH_COUNT], *causes;
	struct backup_problems backups;
	struct js *imports;
	uint64_t import_count, healthy_import_count;
	const struct api *api;
	uint64_t with_one_replica, without_minimum, without_backup;
	struct census_cache *entries_to; /* or NULL */
	bool needs_attention;
};

/* Counts the volume under the fault that it has in common with others. Returns that one's id; NULL: it has none, or there are too many. */
static const char *cause_add(struct js *causes, const struct volume_report *volume,
			     const struct volume_verdict *verdict)
{
	const struct shared_cause *shared = &verdict->shared;
	const char *health = health_name(verdict->health);
	char id[sizeof(*shared) + 32];
	snprintf(id, sizeof(id), "%s/%s/%s", shared_fault_name(shared->fault), shared->node, shared->pool);
	struct js *cause = document_element(causes, "id", id);
	if (!shared->fault || (!cause && js_length(causes) == CAUSES_MAX))
		return NULL;
	if (!cause) {
		struct health_explanation e;
		health_shared_explain(shared, &e);
		cause = js_object();
		js_set_text(cause, "id", id);
		js_set_text(cause, "reason", shared_fault_name(shared->fault));
		js_set_text(cause, "node", shared->node);
		js_set_text(cause, "pool", shared->pool);
		js_set_text(cause, "message", e.message);
		js_set_text(cause, "advice", e.advice);
		js_set_text(cause, "command", e.command);
		js_set(cause, "volume_counts", js_object());
		js_set(cause, "volumes", js_array());
		js_push(causes, cause);
	}
	struct js *counts = js_get(cause, "volume_counts");
	js_set_u64(cause, "volume_count", document_u64(cause, "volume_count") + 1);
	js_set_u64(counts, health, document_u64(counts, health) + 1);
	if (document_u64(counts, health) <= PROBLEMS_MAX) {
		struct js *entry = js_object();
		js_set_uuid(entry, "id", &volume->id);
		js_set_text(entry, "name", volume->name);
		js_set_text(entry, "health", health);
		js_push(js_get(cause, "volumes"), entry);
	}
	return document_text(cause, "id");
}

/* Only its client knows whether an import goes on, so it is named without needing attention. */
static void import_add(struct census *census, const struct volume_report *volume, enum health health)
{
	const struct restore_status *restore = volume_as_served(census->s, volume)->restore;
	if (!restore || strcmp(restore->kind, "import") != 0)
		return;
	census->healthy_import_count += health == HEALTH_HEALTHY;
	if (census->import_count++ >= PROBLEMS_MAX)
		return;
	struct js *o = js_object();
	char *message = mem_printf("volume %s is incomplete and refuses clients: its import has not finished",
				   volume->name);
	js_set_text(o, "message", message);
	js_set_text(o, "hint", restore->hint);
	js_push(census->imports, o);
	free(message);
}

/* What is unprotected by choice or by neglect. It needs no attention. A standby is itself a copy of a backup. */
static void protection_add(struct census *census, const struct volume_report *volume)
{
	const struct facts *facts = node_facts(census->api->node);
	const struct fact_volume *f = facts ? facts_volume(facts, &volume->id) : NULL;
	const struct restore_status *restore = volume_as_served(census->s, volume)->restore;
	if (!facts || (restore && restore->is_standby))
		return;
	const uint64_t replicas = f ? u64_or(f->wish.replicas, volume->replica_count) : 1;
	census->with_one_replica += replicas == 1;
	census->without_minimum += f && replicas >= AUTOMATIC_REPLICAS_MAX &&
				   f->wish.min_in_sync < AUTOMATIC_MINIMUM && !f->wish.has_automatic_minimum;
	census->without_backup += !backup_protection_of(census->api->backups, &volume->id).wall_ns;
}

static struct js *show_protection(const struct census *census, const struct facts *facts)
{
	struct js *o = js_object();
	js_set_u64(o, "with_one_replica", census->with_one_replica);
	js_set_u64(o, "without_minimum", census->without_minimum);
	js_set_u64(o, "without_backup", census->without_backup);
	js_set_bool(o, "has_safe_defaults", manager_has_safe_defaults(&facts->settings));
	return o;
}

/* From the pools' own reports, which are more recent than their records. */
static struct js *show_capacity(const struct api *api, const struct js *pools)
{
	struct pool_free_space *list = mem_zalloc((js_length(pools) + 1) * sizeof(*list));
	uint64_t free_bytes = 0;
	for (size_t i = 0; i < js_length(pools); i++) {
		const struct js *space = js_get(js_at(pools, i), "space");
		free_bytes += document_u64(space, "free_bytes");
		list[i].id = document_uuid(js_at(pools, i), "id");
		list[i].bytes = pool_usable_bytes(document_u64(space, "free_bytes"),
						  document_u64(space, "reserve_bytes"));
	}
	const struct manager_default_capacity capacity =
		manager_default_capacity(api->manager, list, js_length(pools));
	for (size_t i = 0; i < js_length(pools); i++) {
		const struct js *space = js_get(js_at(pools, i), "space");
		list[i].bytes = pool_usable_bytes(document_u64(space, "total_bytes"),
						  document_u64(space, "reserve_bytes"));
	}
	struct js *o = js_object();
	js_set_u64(o, "usable_bytes",
		   manager_default_capacity(api->manager, list, js_length(pools)).storable_bytes);
	free(list);
	js_set_u64(o, "free_bytes", free_bytes);
	js_set_u64(o, "default_replicas", capacity.replicas);
	js_set_u64(o, "storable_bytes", capacity.storable_bytes);
	if (capacity.replicas)
		js_set_u64(o, "provisionable_bytes", capacity.provisionable_bytes);
	return o;
}

static void census_add(void *ctx, const struct volume_report *volume)
{
	struct census *census = ctx;
	const struct volume_verdict verdict = volume_assess(census->s, volume, NULL);
	census->counts[verdict.health]++;
	if (census->entries_to)
		census_entry_add(census->entries_to, &volume->id, verdict.health);
	backup_problems_add_volume(&census->backups, census->s, volume);
	import_add(census, volume, verdict.health);
	protection_add(census, volume);
	census->needs_attention |= verdict.needs_attention;
	if (verdict.health == HEALTH_HEALTHY && !verdict.needs_attention && !verdict.is_verifying)
		return;
	census->problem_count++;
	const char *cause_id = cause_add(census->causes, volume, &verdict);
	if (js_length(census->problems[verdict.health]) == PROBLEMS_MAX)
		return;
	struct js *problem = js_object();
	js_set_text(problem, "pool", volume->pool);
	js_set_uuid(problem, "id", &volume->id);
	js_set_text(problem, "name", volume->name);
	if (cause_id)
		js_set_text(problem, "cause", cause_id);
	volume_assess(census->s, volume, problem);
	js_push(census->problems[verdict.health], problem);
}

struct js *census_take(struct call *c, struct census_cache *entries_to)
{
	struct node_meta_info meta;
	struct survey s = survey_of_all(c, REPORT_BRIEF);
	struct census census = {.s = &s,
				.api = c->api,
				.entries_to = entries_to,
				.backups.list = js_array(),
				.imports = js_array(),
				.causes = js_array()};
	for (int h = 0; h < HEALTH_COUNT; h++)
		census.problems[h] = js_array();
	all_volumes_walk(&s, census_add, &census);

	struct pool_verdicts pools = pools_assess(&s, true);
	const struct node_list nodes = nodes_assess(&s, &pools);
	struct js *counts = js_object(), *problems = js_array();
	bool lacks_metastore = node_meta_look(c->api->node, &meta) && !meta.answers;
	bool has_fault = lacks_metastore || nodes.has_unhealthy;
	for (size_t i = 0; i < pools.count; i++) {
		has_fault |= pools.of[i].summary.health != HEALTH_HEALTHY;
		census.needs_attention |= pools.of[i].report.has_condition;
	}
	census.needs_attention |= nodes.needs_attention;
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
	struct js *channels = show_failing_channels(c->api);
	census.needs_attention |= js_length(channels) > 0;
	struct js *members = show_metastore_members(c->api->node);
	for (size_t i = 0; i < js_length(members); i++)
		census.needs_attention |= !js_true(js_get(js_at(members, i), "answers"));
	const struct node_managed_etcd *managed = node_managed_etcd(c->api->node);
	census.needs_attention |= managed && managed->lacks_voter();
	struct js *o = js_object();
	js_set_text(o, "health", health_name(worst));
	js_set_bool(o, "needs_attention", has_fault || census.needs_attention);
	js_set_bool(o, "has_metastore", !lacks_metastore);
	js_set(o, "metastore_members", members);
	js_set(o, "volume_counts", counts);
	js_set_u64(o, "problem_count", census.problem_count);
	js_set(o, "problems", problems);
	js_set(o, "causes", census.causes);
	js_set(o, "failing_schedules", schedules);
	js_set(o, "failing_channels", channels);
	js_set_u64(o, "backup_problem_count", census.backups.count);
	js_set(o, "backup_problems", census.backups.list);
	js_set_u64(o, "import_count", census.import_count);
	js_set_u64(o, "healthy_import_count", census.healthy_import_count);
	js_set(o, "imports", census.imports);
	if (node_facts(c->api->node))
		js_set(o, "protection", show_protection(&census, node_facts(c->api->node)));
	js_set_time(o, "backups_checked", census.backups.checked_wall_ns);
	js_set(o, "left_out", other_volumes_left_out(&s));
	js_set(o, "nodes", nodes.list);
	js_set(o, "pools", show_pools_assessed(&s, &pools));
	if (node_facts(c->api->node))
		js_set(o, "capacity", show_capacity(c->api, js_get(o, "pools")));
	js_set_bool(o, "can_convert_pools",
		    !lacks_metastore && pool_conversion_is_suggested(c->api->node, js_get(o, "pools")));
	if (snapshot_caps_report(c->api->node, s.nodes, o))
		js_set_bool(o, "needs_attention", true);
	free(pools.of);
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
