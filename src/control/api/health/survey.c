/* survey.c: see survey.h. */
#include "control/api/health/survey.h"

#define CONNECT_NS (2 * NS_PER_S)

static const struct api_caller caller = {API_READ, "a health check"};

const char *member_text(const struct js *object, const char *key)
{
	const char *text = js_text(js_get(object, key));
	return text ? text : "";
}

bool member_is(const struct js *object, const char *key, const char *text)
{
	return strcmp(member_text(object, key), text) == 0;
}

uint64_t member_u64(const struct js *object, const char *key)
{
	uint64_t number;
	return js_u64(js_get(object, key), &number) ? number : 0;
}

uint64_t member_time(const struct js *object, const char *key)
{
	uint64_t wall_ns;
	return js_time(js_get(object, key), &wall_ns) ? wall_ns : 0;
}

struct uuid member_uuid(const struct js *object, const char *key)
{
	struct uuid id;
	return uuid_parse(member_text(object, key), &id) == 0 ? id : (struct uuid){0};
}

/* ---- asking ---- */

struct survey survey_new(struct api *api)
{
	return (struct survey){.api = api,
			       .nodes = mem_zalloc(sizeof(struct elsewhere)),
			       .metastore_reachable = node_meta_is_usable(api->node)};
}

void survey_free(struct survey *s)
{
	elsewhere_free(s->nodes);
	free(s->accounts);
}

void survey_limit(struct survey *s, uint64_t within_ns)
{
	s->nodes->deadline_ns = rt_now_ns(node_rt(s->api->node)) + within_ns;
}

void survey_include(struct survey *s, const struct uuid *id)
{
	if (!uuid_equal(id, node_id(s->api->node)))
		elsewhere_put(s->nodes, id);
}

/* Nodes without a heartbeat too: one that has only lost the metastore still serves. */
void survey_include_all(struct survey *s)
{
	const struct facts *facts = node_facts(s->api->node);
	const struct fact_node *node;
	if (!facts)
		return;
	list_for_each (node, &facts->nodes, link)
		survey_include(s, &node->id);
}

static void fetch(struct survey *s, const char *target)
{
	/* Without the metastore the records may name the wrong primary. */
	if (!s->metastore_reachable)
		survey_include_all(s);
	elsewhere_fetch(s->api, &caller, s->nodes, target, CONNECT_NS);
	s->metastore_reachable = node_meta_is_usable(s->api->node);
}

static int by_volume_id(const void *a, const void *b)
{
	const struct account *x = a, *y = b;
	return memcmp(&x->volume_id, &y->volume_id, sizeof(x->volume_id));
}

static void accounts_index(struct survey *s)
{
	size_t most = 1;
	assert(!s->accounts);
	for (uint32_t i = 0; i < s->nodes->count; i++)
		most += js_length(js_get(s->nodes->of[i].answer, "volumes"));
	s->accounts = mem_alloc(most * sizeof(*s->accounts));
	for (uint32_t i = 0; i < s->nodes->count; i++) {
		const struct elsewhere_node *node = &s->nodes->of[i];
		const struct js *volumes = js_get(node->answer, "volumes");
		s->any_responded |= node->status != 0;
		for (size_t k = 0; k < js_length(volumes); k++) {
			struct js *volume = js_at(volumes, k), *mirror = js_get(volume, "mirror");
			struct uuid id = member_uuid(volume, "id"),
				    primary_id = member_uuid(mirror, "home_id");
			if (!uuid_is_nil(&id) &&
			    (!js_is_object(mirror) || uuid_equal(&primary_id, &node->id)))
				s->accounts[s->account_count++] = (struct account){id, node->id, volume};
		}
	}
	qsort(s->accounts, s->account_count, sizeof(*s->accounts), by_volume_id);
}

void survey_ask(struct survey *s, enum report_detail detail)
{
	static const char *const targets[] = {[REPORT_NO_VOLUMES] = "/v1/health/report?volumes=none",
					      [REPORT_BRIEF] = "/v1/health/report?volumes=brief",
					      [REPORT_FULL] = "/v1/health/report?volumes=full"};
	fetch(s, targets[detail]);
	if (detail != REPORT_NO_VOLUMES)
		fetch(s, "/v1/volumes"); /* only the nodes that responded without a report */
	accounts_index(s);
}

void survey_ask_for(struct survey *s, const struct uuid *volume_ids, size_t count)
{
	char id[UUID_TEXT_LEN + 1];
	struct text target = {0};
	assert(count >= 1 && count <= FIELD_IDS_MAX);
	text_add(&target, "/v1/health/report?volumes=full&ids=");
	for (size_t i = 0; i < count; i++)
		text_printf(&target, "%s%s", i ? "," : "", uuid_format(&volume_ids[i], id));
	fetch(s, text_get(&target));
	text_free(&target);
	fetch(s, "/v1/volumes"); /* only the nodes that responded without a report */
	accounts_index(s);
}

void survey_ask_about(struct survey *s, const char *collection, const char *ref)
{
	struct text target = {0};
	text_add(&target, collection);
	for (const unsigned char *p = (const unsigned char *)ref; *p; p++) {
		if ((*p >= '0' && *p <= '9') || (*p >= 'a' && *p <= 'z') || *p == '-')
			text_add_bytes(&target, p, 1);
		else
			text_printf(&target, "%%%02X", *p);
	}
	fetch(s, text_get(&target));
	text_free(&target);
	for (struct elsewhere_node *node = s->nodes->of; node < s->nodes->of + s->nodes->count; node++) {
		if (!node->answer && node->status != 404)
			continue;
		struct js *list = js_array();
		if (node->answer)
			js_push(list, node->answer);
		node->answer = js_object();
		js_set(node->answer, "volumes", list);
	}
	accounts_index(s);
}

void survey_add_pools(struct survey *s, uint64_t deadline_ns)
{
	struct survey reports = survey_new(s->api);
	reports.nodes->deadline_ns = deadline_ns;
	for (uint32_t i = 0; i < s->nodes->count; i++)
		if (s->nodes->of[i].answer)
			survey_include(&reports, &s->nodes->of[i].id);
	elsewhere_fetch(s->api, &caller, reports.nodes, "/v1/health/report?volumes=none", CONNECT_NS);
	for (uint32_t i = 0; i < s->nodes->count; i++) {
		struct js *pools = js_get(elsewhere_answer(reports.nodes, &s->nodes->of[i].id), "pools");
		if (pools)
			js_set_also(s->nodes->of[i].answer, "pools", pools);
	}
	survey_free(&reports);
}

/* ---- what it found ---- */

enum contact survey_contact(const struct survey *s, const struct uuid *id)
{
	const struct elsewhere_node *node = elsewhere_find(s->nodes, id);
	return health_contact(&(struct contact_facts){.responded = uuid_equal(id, node_id(s->api->node)) ||
								   (node && node->status),
						      .failed = node && node->is_unreachable,
						      .has_heartbeat = node_is_alive(s->api->node, id),
						      .metastore_reachable = s->metastore_reachable,
						      .any_other_responded = s->any_responded});
}

uint64_t survey_unreachable_since(const struct survey *s, const struct uuid *id)
{
	struct rt *rt = node_rt(s->api->node);
	const struct facts *facts = node_facts(s->api->node);
	uint64_t silent_ns, since_ns = elsewhere_unreachable_since(s->api, id);
	if (facts && facts_is_silent(facts, id, &silent_ns))
		since_ns = u64_min(since_ns, silent_ns);
	return since_ns == UINT64_MAX ? 0 : rt_wall_ns(rt) - (u64_max(rt_now_ns(rt), since_ns) - since_ns);
}

/* NULL if its node did not report it. */
static const struct js *pool_report(const struct survey *s, const struct fact_pool *record)
{
	const struct js *reported = js_get(elsewhere_answer(s->nodes, &record->node_id), "pools");
	for (size_t i = 0; i < js_length(reported); i++) {
		struct uuid id = member_uuid(js_at(reported, i), "id");
		if (uuid_equal(&id, &record->id))
			return js_at(reported, i);
	}
	return NULL;
}

bool survey_pool_is_open(const struct survey *s, const struct uuid *pool_id)
{
	const struct node *n = s->api->node;
	const struct node_pool *own = pool_by_id(n, pool_id);
	const struct fact_pool *record = node_facts(n) ? facts_pool(node_facts(n), pool_id) : NULL;
	if (own && pool_is_open(own))
		return true;
	if (!record || uuid_equal(&record->node_id, node_id(n)))
		return false;
	const struct js *report = pool_report(s, record);
	return report ? member_is(report, "state", "open") : record->is_open;
}

bool survey_disk_is_stalled(const struct survey *s, const struct uuid *pool_id)
{
	const struct node *n = s->api->node;
	const struct fact_pool *record = node_facts(n) ? facts_pool(node_facts(n), pool_id) : NULL;
	struct pool_stats stats;
	if (node_pool_stats(n, pool_id, &stats))
		return stats.disk_stalled_ns / NS_PER_MS >= HEALTH_DISK_STALL_MS;
	return record && member_u64(pool_report(s, record), "disk_stalled_ms") >= HEALTH_DISK_STALL_MS;
}

struct pool_trouble survey_pool_trouble(const struct survey *s, const struct uuid *pool_id)
{
	const struct node *n = s->api->node;
	const struct fact_pool *record = node_facts(n) ? facts_pool(node_facts(n), pool_id) : NULL;
	struct pool_stats stats;
	if (node_pool_stats(n, pool_id, &stats)) {
		return (struct pool_trouble){
			stats.disk_is_failing,
			pool_space_is_full(stats.total_bytes, stats.free_bytes, stats.reserve_bytes)};
	}
	const struct js *report = record ? pool_report(s, record) : NULL, *space = js_get(report, "space");
	return (struct pool_trouble){js_true(js_get(report, "disk_is_failing")),
				     space && pool_space_is_full(member_u64(space, "total_bytes"),
								 member_u64(space, "free_bytes"),
								 member_u64(space, "reserve_bytes"))};
}

const struct account *survey_account(const struct survey *s, const struct uuid *volume_id)
{
	const struct account key = {.volume_id = *volume_id};
	const struct account *found =
		s->account_count ? bsearch(&key, s->accounts, s->account_count, sizeof(key), by_volume_id)
				 : NULL;
	while (found && found > s->accounts && uuid_equal(&found[-1].volume_id, volume_id))
		found--;
	return found;
}
