/* survey.c: see survey.h. */
#include "control/api/health/survey.h"

#include "control/peer/reach.h"

#define CONNECT_NS    (2 * NS_PER_S)
#define SECOND_ASK_NS NS_PER_S

static const struct api_caller caller = {API_READ, "a health check"};

/* ---- asking ---- */

struct survey survey_new(struct api *api)
{
	return (struct survey){.api = api,
			       .limit_reached = api_limit_reached(api),
			       .begun_ns = rt_now_exact_ns(node_rt(api->node)),
			       .nodes = mem_zalloc(sizeof(struct elsewhere)),
			       .metastore_reachable = node_meta_is_usable(api->node)};
}

static void accounts_truncate(struct survey *s, size_t count)
{
	while (s->account_count > count)
		volume_report_clear(&s->accounts[--s->account_count]);
}

void survey_free(struct survey *s)
{
	accounts_truncate(s, 0);
	elsewhere_free(s->nodes);
	free(s->pools);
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

static int by_id(const void *a, const void *b)
{
	static_assert(offsetof(struct volume_report, id) == 0, "an id is a key");
	return memcmp(a, b, sizeof(struct uuid));
}

static void accounts_sort(struct survey *s, size_t first)
{
	if (s->account_count > first)
		qsort(s->accounts + first, s->account_count - first, sizeof(*s->accounts), by_id);
}

static struct volume_report *account_add(struct survey *s)
{
	if (s->account_count == s->account_capacity) {
		s->account_capacity = 2 * s->account_capacity + 1;
		s->accounts = mem_realloc(s->accounts, s->account_capacity * sizeof(*s->accounts));
	}
	return &s->accounts[s->account_count++];
}

static void volumes_decode(struct survey *s, const struct elsewhere_node *node)
{
	const struct js *volumes = js_get(node->answer, "volumes");
	for (size_t i = 0; i < js_length(volumes); i++) {
		struct volume_report *r = account_add(s);
		volume_report_decode(js_at(volumes, i), &node->id, r);
		if (uuid_is_nil(&r->id) || !uuid_equal(&r->node_id, &node->id))
			accounts_truncate(s, s->account_count - 1);
	}
}

static void pools_decode(struct survey *s, const struct elsewhere_node *node)
{
	const struct js *pools = js_get(node->answer, "pools");
	s->pools = mem_realloc(s->pools, (s->pool_count + js_length(pools) + 1) * sizeof(*s->pools));
	for (size_t i = 0; i < js_length(pools); i++)
		if (js_is_object(js_at(pools, i)))
			s->pools[s->pool_count++] = pool_report_decode(js_at(pools, i), &node->id);
}

/* Adds what the records give a node beyond its exceptions, which are the accounts from `first` on. Returns the hash of what it added. */
static uint64_t plain_volumes_add(struct survey *s, const struct facts *facts, const struct uuid *node,
				  size_t first)
{
	const size_t listed = s->account_count - first;
	const struct fact_volume *record;
	const struct fact_local *entry;
	uint64_t hash = 0;
	accounts_sort(s, first);
	list_for_each (record, &facts->volumes, link) {
		const struct fact_view *view =
			uuid_equal(&record->home_id, node) ? facts_view(facts, &record->id) : NULL;
		if (view && !(listed &&
			      bsearch(&record->id, s->accounts + first, listed, sizeof(*s->accounts), by_id)))
			volume_report_of_record(record, view, account_add(s));
	}
	list_for_each (entry, &facts->locals, link) {
		const struct fact_pool *pool = facts_pool(facts, &entry->pool_id);
		if (pool && uuid_equal(&pool->node_id, node) && survey_pool_is_open(s, &pool->id) &&
		    !(listed &&
		      bsearch(&entry->volume_id, s->accounts + first, listed, sizeof(*s->accounts), by_id)))
			volume_report_of_inventory(entry, pool, account_add(s));
	}
	for (size_t i = first + listed; i < s->account_count; i++)
		hash ^= volume_report_hash(&s->accounts[i]);
	return hash;
}

/* Decodes the replies that have a hash, and drops those that the records do not bear out, so that their nodes are asked again. */
static void exceptions_decode(struct survey *s)
{
	const struct facts *facts = node_facts(s->api->node);
	for (struct elsewhere_node *node = s->nodes->of; node < s->nodes->of + s->nodes->count; node++) {
		const size_t accounts_before = s->account_count, pools_before = s->pool_count;
		if (!js_get(node->answer, "plain_hash"))
			continue;
		pools_decode(s, node);
		volumes_decode(s, node);
		if (facts && plain_volumes_add(s, facts, &node->id, accounts_before) ==
				     document_u64(node->answer, "plain_hash"))
			continue;
		accounts_truncate(s, accounts_before);
		s->pool_count = pools_before;
		js_free(node->answer);
		node->answer = NULL;
	}
}

/* Decodes all other replies. */
static void accounts_index(struct survey *s)
{
	for (struct elsewhere_node *node = s->nodes->of; node < s->nodes->of + s->nodes->count; node++) {
		s->any_responded |= node->status != 0;
		if (js_get(node->answer, "plain_hash"))
			continue;
		pools_decode(s, node);
		volumes_decode(s, node);
	}
	accounts_sort(s, 0);
}

/* Gives the nodes that know selections a target of their own. */
static void selection_ask(struct survey *s, const char *target)
{
	for (struct elsewhere_node *node = s->nodes->of; node < s->nodes->of + s->nodes->count; node++) {
		if (!facts_node_has(node_facts(s->api->node), &node->id, FEATURE_SELECTED_FIELDS))
			continue;
		struct text own = {0};
		text_add(&own, target);
		query_add(&own, "&fields=", s->selection);
		node->target = own.data;
	}
}

void survey_ask(struct survey *s, enum report_detail detail)
{
	static const char *const targets[] = {[REPORT_NO_VOLUMES] = "/v1/health/report?volumes=none",
					      [REPORT_BRIEF] = "/v1/health/report?volumes=brief",
					      [REPORT_FULL] = "/v1/health/report?volumes=full"};
	assert(!s->accounts);
	if (detail == REPORT_BRIEF) {
		/* A node that hangs must leave time to ask the others again. */
		const uint64_t deadline_ns = s->nodes->deadline_ns;
		s->nodes->deadline_ns -= deadline_ns ? SECOND_ASK_NS : 0;
		fetch(s, "/v1/health/report?volumes=exceptions");
		s->nodes->deadline_ns = deadline_ns;
		exceptions_decode(s);
	}
	if (detail == REPORT_FULL && s->selection)
		selection_ask(s, targets[detail]);
	fetch(s, targets[detail]);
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
	accounts_index(s);
}

void survey_ask_about(struct survey *s, const char *collection, const char *ref)
{
	struct text target = {0};
	query_add(&target, collection, ref);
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
		if (!pools)
			continue;
		js_set_also(s->nodes->of[i].answer, "pools", pools);
		pools_decode(s, &s->nodes->of[i]);
	}
	survey_free(&reports);
}

/* ---- what it found ---- */

struct node_report survey_node(const struct survey *s, const struct uuid *id)
{
	if (!uuid_equal(id, node_id(s->api->node)))
		return node_report_decode(elsewhere_answer(s->nodes, id));
	return (struct node_report){.lacks_metastore = !s->metastore_reachable,
				    .is_not_ready = !node_is_ready(s->api->node),
				    .lists_volumes = true,
				    .limit_reached = s->limit_reached,
				    .master_key_error = master_keys_error(s->api->node)};
}

static bool is_reached_by_others(const struct node *n, const struct uuid *id)
{
	const struct reach_reports *reports = reach_reports(n);
	return detours_reach(n, id) || (reach_link(reports, node_id(n), id) == REACH_DOWN &&
					reach_best(reports, id, node_id(n)) == REACH_GOOD);
}

enum contact survey_contact(const struct survey *s, const struct uuid *id)
{
	const struct elsewhere_node *node = elsewhere_find(s->nodes, id);
	return health_contact(&(struct contact_facts){
		.responded = uuid_equal(id, node_id(s->api->node)) || (node && node->status),
		.failed = node && node->is_unreachable,
		.has_heartbeat = node_is_alive(s->api->node, id),
		.metastore_reachable = s->metastore_reachable,
		.asker_is_cut_off = reach_self(s->api->node).verdict == REACH_CUT_OFF ||
				    (node && node->is_unreachable && is_reached_by_others(s->api->node, id)),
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
static const struct pool_report *pool_report(const struct survey *s, const struct fact_pool *record)
{
	for (size_t i = 0; i < s->pool_count; i++)
		if (uuid_equal(&s->pools[i].id, &record->id) &&
		    uuid_equal(&s->pools[i].node_id, &record->node_id))
			return &s->pools[i];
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
	const struct pool_report *report = pool_report(s, record);
	return report ? report->facts.is_open : record->is_open;
}

bool survey_disk_is_stalled(const struct survey *s, const struct uuid *pool_id)
{
	const struct node *n = s->api->node;
	const struct fact_pool *record = node_facts(n) ? facts_pool(node_facts(n), pool_id) : NULL;
	struct pool_stats stats;
	if (node_pool_stats(n, pool_id, s->begun_ns, &stats))
		return stats.disk_stalled_ns / NS_PER_MS >= HEALTH_DISK_STALL_MS;
	const struct pool_report *report = record ? pool_report(s, record) : NULL;
	return report && report->facts.disk_is_stalled;
}

struct pool_trouble survey_pool_trouble(const struct survey *s, const struct uuid *pool_id)
{
	const struct node *n = s->api->node;
	const struct fact_pool *record = node_facts(n) ? facts_pool(node_facts(n), pool_id) : NULL;
	struct pool_stats stats;
	if (node_pool_stats(n, pool_id, s->begun_ns, &stats)) {
		return (struct pool_trouble){stats.disk_is_failing,
					     pool_space_is_full(stats.total_bytes - stats.unbacked_bytes,
								stats.free_bytes, stats.reserve_bytes),
					     pool_by_id(n, pool_id)->file_deleted.reason != NULL};
	}
	const struct pool_report *report = record ? pool_report(s, record) : NULL;
	/* A question about some volumes goes only to their primaries, so the record stands in for other nodes. */
	return (struct pool_trouble){report && report->facts.disk_is_failing, report && report->facts.is_full,
				     report ? report->facts.file_is_deleted
					    : record && record->is_file_deleted};
}

const struct volume_report *survey_account(const struct survey *s, const struct uuid *volume_id)
{
	const struct volume_report *found =
		s->account_count ? bsearch(volume_id, s->accounts, s->account_count, sizeof(*found), by_id)
				 : NULL;
	while (found && found > s->accounts && uuid_equal(&found[-1].id, volume_id))
		found--;
	return found;
}
