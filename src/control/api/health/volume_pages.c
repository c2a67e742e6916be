/*
 * volume_pages.c: GET /v1/volumes with search, ids, health, sort, offset or limit: one page of the cluster's volumes.
 *
 * Volumes are chosen and ordered by this node's copy of the metastore's records, and by the shared census where health matters. Only those on the
 * page are then described, by their primaries. So a page costs little more with thousands of volumes than with ten.
 */
#include "control/api/health/census.h"
#include "control/backup/backup_protection.h"
#include "control/record/labels.h"
#include "control/api/health/volume_entries.h"

#include <stdio.h>
#include <strings.h>

#define PAGE_DEFAULT 50u
#define WORDS_MAX    8u

enum sort_key { SORT_NAME, SORT_SIZE, SORT_NODE, SORT_HEALTH, SORT_PROTECTION, SORT_KEYS };
static const char *const sort_names[SORT_KEYS] = {"name", "size", "node", "health", "protection"};

struct query {
	char text[REF_TEXT_MAX], selector[LABEL_SELECTOR_SIZE];
	const char *words[WORDS_MAX];
	size_t word_count;
	const struct id_list *ids; /* empty: any */
	enum health health;	   /* HEALTH_COUNT: any */
	enum sort_key sort;
	bool is_descending, needs_census;
};

struct row {
	const struct volume_entry *volume;
	const char *node; /* NULL unless it is the key */
	uint64_t rank;	  /* the first key */
	struct backup_protection backup;
};

/* Bits of the rank by protection. A backup counts for more than replicas do, and among volumes with one, the oldest backup comes first. */
enum { HAS_REPLICAS = 1, HAS_BACKUP = 2, IS_AVAILABLE = 4 };

static enum health health_named(const char *name)
{
	enum health health = 0;
	while (health < HEALTH_COUNT && strcasecmp(name, health_name(health)) != 0)
		health++;
	return health;
}

static int query_parse(struct call *c, struct query *q)
{
	const char *sort = arg_is_set(c, "sort") ? arg_text(c, "sort") : "name";
	*q = (struct query){
		.ids = &c->ids, .health = health_named(arg_text(c, "health")), .is_descending = *sort == '-'};
	while (q->sort < SORT_KEYS && strcasecmp(sort + q->is_descending, sort_names[q->sort]) != 0)
		q->sort++;
	if (q->sort == SORT_KEYS)
		return why_set(&c->why, OXE_INVAL,
			       "\"sort\" must be name, size, node, health or protection, with - before it "
			       "for the reverse order");
	if (arg_is_set(c, "health") && q->health == HEALTH_COUNT)
		return why_set(
			&c->why, OXE_INVAL,
			"\"health\" must be healthy, rebuilding, degraded, unavailable, faulted or unknown");
	if (arg_number(c, "limit", 0) > FIELD_IDS_MAX)
		return why_set(&c->why, OXE_INVAL, "\"limit\" must be between 1 and %u", FIELD_IDS_MAX);
	if (arg_is_set(c, "pool"))
		return why_set(&c->why, OXE_INVAL,
			       "\"pool\" cannot be combined with search, ids, health, sort, offset or limit");
	q->needs_census = q->health != HEALTH_COUNT || q->sort == SORT_HEALTH || q->sort == SORT_PROTECTION;
	memcpy(q->text, arg_text(c, "search"), sizeof(q->text));
	for (char *word = q->text; *(word += strspn(word, " \t\r\n"));) {
		if (q->word_count == WORDS_MAX)
			return why_set(&c->why, OXE_INVAL, "\"search\" can have %u words", WORDS_MAX);
		char *end = word + strcspn(word, " \t\r\n");
		q->words[q->word_count++] = word;
		if (*end)
			*end++ = '\0';
		q->needs_census |= health_named(word) != HEALTH_COUNT;
		word = end;
	}
	return arg_is_set(c, "selector") ? label_selector_parse(arg_text(c, "selector"), q->selector, &c->why)
					 : 0;
}

/* ---- choosing and ordering ---- */

struct label_search {
	const char *word;
	bool is_found;
};

static bool label_search(void *ctx, const char *key, struct js *value)
{
	struct label_search *s = ctx;
	char pair[LABEL_KEY_MAX + LABEL_VALUE_MAX + 2];
	snprintf(pair, sizeof(pair), "%s=%s", key, js_text(value) ? js_text(value) : "");
	s->is_found = strcasestr(pair, s->word) != NULL;
	return !s->is_found;
}

static bool word_matches(const struct node *n, const struct row *r, const char *claim, enum health health,
			 const char *word)
{
	struct label_search labels = {word};
	struct uuid id;
	if (strcasestr(r->volume->name, word) || strcasestr(claim, word) || strcasestr(r->node, word) ||
	    (health != HEALTH_COUNT && strcasecmp(word, health_name(health)) == 0))
		return true;
	if (uuid_parse(word, &id) == 0)
		return uuid_equal(&id, &r->volume->id);
	if (labels_of(n, &r->volume->id))
		js_walk(labels_of(n, &r->volume->id), label_search, &labels);
	return labels.is_found;
}

static bool is_among(const struct id_list *list, const struct uuid *id)
{
	for (size_t i = 0; i < list->count; i++)
		if (uuid_equal(&list->ids[i], id))
			return true;
	return false;
}

static uint32_t in_sync_count(const struct facts *facts, const struct uuid *volume_id)
{
	const struct fact_view *view = facts_view(facts, volume_id);
	uint32_t count = 0;
	for (uint32_t i = 0; view && i < view->count; i++)
		count += view->roles[i] == VIEW_MEMBER;
	return count;
}

/* Returns how many of `all` the query matches. Does not suspend. */
static size_t rows_choose(const struct api *api, const struct query *q, const struct census_cache *census,
			  const struct volume_entry *all, size_t count, struct row *rows)
{
	const struct node *n = api->node;
	const struct facts *facts = node_facts(n);
	size_t chosen = 0;
	for (const struct volume_entry *v = all; v < all + count; v++) {
		const struct fact_volume *record =
			facts && q->word_count ? facts_volume(facts, &v->id) : NULL;
		const struct fact_node *primary = facts ? facts_node(facts, &v->node_id) : NULL;
		enum health health = census ? census_health(census, &v->id) : HEALTH_COUNT;
		struct row r = {.volume = v, .node = primary ? primary->name : ""};
		bool matches = (q->health == HEALTH_COUNT || q->health == health) &&
			       (!*q->selector || label_selector_matches(q->selector, labels_of(n, &v->id)));
		for (size_t i = 0; matches && i < q->word_count; i++)
			matches = word_matches(n, &r, record ? record->claim : "", health, q->words[i]);
		if (!matches || (q->ids->count && !is_among(q->ids, &v->id)))
			continue;
		if (q->sort != SORT_NODE)
			r.node = NULL;
		if (q->sort == SORT_PROTECTION)
			r.backup = backup_protection_of(api->backups, &v->id);
		if (q->sort == SORT_SIZE)
			r.rank = v->size_bytes;
		else if (q->sort == SORT_HEALTH)
			r.rank = HEALTH_COUNT - health;
		else if (q->sort == SORT_PROTECTION)
			r.rank =
				(facts && in_sync_count(facts, &v->id) > 1 ? HAS_REPLICAS : 0) |
				(r.backup.wall_ns ? HAS_BACKUP : 0) |
				(health == HEALTH_UNAVAILABLE || health == HEALTH_FAULTED ? 0 : IS_AVAILABLE);
		rows[chosen++] = r;
	}
	return chosen;
}

static int by_keys(const void *a, const void *b)
{
	const struct row *x = a, *y = b;
	if (x->rank != y->rank)
		return x->rank < y->rank ? -1 : 1;
	if (x->backup.wall_ns != y->backup.wall_ns)
		return x->backup.wall_ns < y->backup.wall_ns ? -1 : 1;
	int order = x->node ? strcmp(x->node, y->node) : 0;
	order = order ? order : strcasecmp(x->volume->name, y->volume->name);
	return order ? order : memcmp(&x->volume->id, &y->volume->id, sizeof(struct uuid));
}

/* ---- describing ---- */

struct page {
	size_t count;
	struct uuid ids[FIELD_IDS_MAX];
	struct backup_protection backups[FIELD_IDS_MAX];
	struct js *volumes[FIELD_IDS_MAX]; /* NULL: it was deleted meanwhile */
};

static void page_describe(struct call *c, struct page *page)
{
	struct survey s = survey_new(c->api);
	struct node_volume *v = mem_zalloc(sizeof(*v));
	survey_limit(&s, SURVEY_PROMPT_NS);
	if (page->count && !c->request->is_passed_on) {
		survey_include_all(&s);
		survey_ask_for(&s, page->ids, page->count);
	}
	for (size_t i = 0; i < page->count; i++) {
		char id[UUID_TEXT_LEN + 1];
		struct node_why gone;
		struct volume_verdict verdict;
		if (node_volume_get(c->api->node, uuid_format(&page->ids[i], id), v, &gone) == 0)
			page->volumes[i] = show_volume_assessed(c, &s, v, true, &verdict);
		else
			page->volumes[i] = other_volume_by_id(&s, &page->ids[i]);
		turn_take(&c->shown, 1);
	}
	free(v);
	struct js *shown = js_array();
	for (size_t i = 0; i < page->count; i++)
		if (page->volumes[i])
			js_push_also(shown, page->volumes[i]);
	volumes_usage_complete(c, &s, shown);
	js_free(shown);
	survey_free(&s);
}

static struct js *show_failing_targets(struct backups *b)
{
	struct js *list = js_array();
	for (const char *name = backup_target_next(b, ""); name; name = backup_target_next(b, name)) {
		const struct node_why *why = backup_target_failure(b, name);
		if (!why)
			continue;
		struct js *o = js_object();
		js_set_text(o, "name", name);
		js_set_text(o, "message", why->message);
		js_set_text(o, "hint", why->hint);
		js_push(list, o);
	}
	return list;
}

bool volumes_are_paged(const struct call *c)
{
	return arg_is_set(c, "ids") || arg_is_set(c, "search") || arg_is_set(c, "health") ||
	       arg_is_set(c, "sort") || arg_is_set(c, "offset") || arg_is_set(c, "limit");
}

/* A replica takes writes before its node has heard of the volume, so a node that asks for its usage can know more than this one. */
static void records_catch_up(const struct call *c)
{
	const struct facts *facts = node_facts(c->api->node);
	bool is_behind = false;
	for (size_t i = 0; facts && i < c->ids.count; i++)
		is_behind |= !facts_view(facts, &c->ids.ids[i]);
	if (is_behind)
		node_facts_catch_up(c->api->node);
}

int volumes_page(struct call *c)
{
	struct node *n = c->api->node;
	struct query q;
	size_t count;
	int err = query_parse(c, &q);
	if (err)
		return err;
	if (c->request->is_passed_on)
		records_catch_up(c);
	if (q.sort == SORT_PROTECTION)
		backup_targets_check(c->api->backups);
	const struct census_cache *census =
		q.needs_census && !c->request->is_passed_on ? census_recent(c) : NULL;
	if (!node_facts(n) && (*q.selector || q.sort == SORT_PROTECTION))
		return node_meta_away(n, &c->why);

	struct volume_entry *all = volume_entries(n, &count);
	struct row *rows = mem_alloc((count + 1) * sizeof(*rows));
	const size_t chosen = rows_choose(c->api, &q, census, all, count, rows);
	qsort(rows, chosen, sizeof(struct row), by_keys);
	size_t unprotected = 0;
	for (size_t i = 0; i < chosen; i++)
		unprotected += !(rows[i].rank & (HAS_REPLICAS | HAS_BACKUP));
	struct page *page = mem_zalloc(sizeof(*page));
	for (uint64_t i = arg_number(c, "offset", 0);
	     i < chosen && page->count < arg_number(c, "limit", PAGE_DEFAULT); i++) {
		const struct row *r = &rows[q.is_descending ? chosen - 1 - i : i];
		page->backups[page->count] = r->backup;
		page->ids[page->count++] = r->volume->id;
	}
	free(rows);
	free(all);

	page_describe(c, page);
	struct js *volumes = js_array();
	for (size_t i = 0; i < page->count; i++) {
		if (page->volumes[i] && q.sort == SORT_PROTECTION) {
			js_set_time(page->volumes[i], "last_backup", page->backups[i].wall_ns);
			js_set_bool(page->volumes[i], "has_damaged_backup", page->backups[i].is_damaged);
			js_set_bool(page->volumes[i], "has_unreadable_backup",
				    page->backups[i].is_unreadable);
		}
		if (page->volumes[i])
			js_push(volumes, page->volumes[i]);
	}
	free(page);
	struct survey unasked = survey_new(c->api);
	result_list(c, "volumes", volumes);
	js_set_u64(c->result, "total", chosen);
	if (q.sort == SORT_PROTECTION) {
		js_set_u64(c->result, "unprotected", unprotected);
		js_set(c->result, "failing_targets", show_failing_targets(c->api->backups));
	}
	js_set(c->result, "left_out", other_volumes_left_out(&unasked));
	survey_free(&unasked);
	return 0;
}
