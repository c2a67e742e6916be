/*
 * other_volumes.c: local volumes of other nodes, and of pools that are not open: listing them, and finding the one that a reference means.
 *
 * Names of local volumes and of pools are each node's own, and a script written for one node must not change another node's data. So
 * a request looks beyond its node only with all=true, and only if nothing on its node matches. Even then a bare name is for reading only,
 * and POOL/NAME means this node's pool if it has one of that name.
 */
#include "control/api/health/assess.h"

#include <stdio.h>

/* Its node has listed what is in it, so the inventory adds nothing. */
static bool pool_was_listed(const struct survey *s, const struct fact_pool *pool)
{
	return survey_node(s, &pool->node_id).lists_volumes && survey_pool_is_open(s, &pool->id);
}

/* To be free()d. */
static struct node_volume *volume_from_inventory(const struct fact_local *entry, const struct fact_pool *pool)
{
	struct node_volume *v = mem_zalloc(sizeof(*v));
	v->info = (struct volume_info){.id = entry->volume_id,
				       .size_bytes = entry->size_bytes,
				       .lba_bytes = entry->lba_bytes,
				       .key.master_id = entry->master_key_id,
				       .created_wall_ns = entry->created_wall_ns,
				       .is_damaged = pool->is_damaged};
	v->pool_id = pool->id;
	memcpy(v->info.name, entry->name, sizeof(v->info.name));
	memcpy(v->pool_name, pool->name, sizeof(v->pool_name));
	return v;
}

static void inventory_report(const struct survey *s, const struct fact_local *entry,
			     const struct fact_pool *pool, struct volume_report *out)
{
	struct node_volume *v = volume_from_inventory(entry, pool);
	volume_report_fill(s->api, v, out); /* of a local volume, it borrows nothing */
	out->node_id = pool->node_id;
	free(v);
}

struct js *other_volume_show(const struct survey *s, const struct volume_report *volume)
{
	static const char *const not_known[] = {"own_bytes", "head_bytes", "snapshot_count"};
	if (volume->shown)
		return js_copy(volume->shown);
	const struct facts *facts = node_facts(s->api->node);
	const struct fact_local *entry = facts ? facts_local(facts, &volume->pool_id, &volume->id) : NULL;
	const struct fact_pool *pool = entry ? facts_pool(facts, &volume->pool_id) : NULL;
	if (!pool)
		return NULL;
	struct node_volume *v = volume_from_inventory(entry, pool);
	struct js *o = show_volume_bare(s->api, v, s->selection);
	free(v);
	for (size_t i = 0; i < ARRAY_COUNT(not_known); i++)
		js_set(o, not_known[i], js_null());
	js_set(o, "uris", js_array());
	return o;
}

/* NULL: a better source has it, or it is gone. An open pool that has lost part of its list has lost the volumes that it does not list. */
static const struct fact_pool *pool_of_unlisted(const struct survey *s, const struct fact_local *entry)
{
	const struct facts *facts = node_facts(s->api->node);
	const struct fact_pool *pool = facts_pool(facts, &entry->pool_id);
	if (!pool || facts_volume(facts, &entry->volume_id) || survey_account(s, &entry->volume_id))
		return NULL;
	if (pool_was_listed(s, pool) && (!pool->is_damaged || inventory_is_here(s->api->node, entry)))
		return NULL;
	return pool;
}

/* Of the inventory only those with this name or id, unless that is NULL. */
static void walk(const struct survey *s, const char *name_or_id, volume_report_fn *fn, void *ctx)
{
	const struct facts *facts = node_facts(s->api->node);
	const struct fact_local *entry;
	struct id_list ids = {0};
	struct uuid id;
	unsigned shown = 0;
	if (!facts)
		return;
	bool is_id = name_or_id && uuid_parse(name_or_id, &id) == 0;
	for (size_t i = 0; i < s->account_count; i++) {
		const struct volume_report *a = &s->accounts[i];
		if (a->is_replicated || facts_volume(facts, &a->id))
			continue;
		fn(ctx, a);
		turn_take(&shown, 1);
	}
	list_for_each (entry, &facts->locals, link) {
		bool is_meant = !name_or_id || strcmp(entry->name, name_or_id) == 0 ||
				(is_id && uuid_equal(&entry->volume_id, &id));
		if (is_meant && pool_of_unlisted(s, entry)) {
			id_push(&ids, &entry->pool_id);
			id_push(&ids, &entry->volume_id);
		}
	}
	for (size_t i = 0; i < ids.count; i += 2) { /* by id, since the records may change between turns */
		entry = facts_local(facts, &ids.ids[i], &ids.ids[i + 1]);
		const struct fact_pool *pool = entry ? pool_of_unlisted(s, entry) : NULL;
		if (pool) {
			struct volume_report volume;
			inventory_report(s, entry, pool, &volume);
			fn(ctx, &volume);
			volume_report_clear(&volume);
		}
		turn_take(&shown, 1);
	}
	free(ids.ids);
}

void other_volumes_walk(const struct survey *s, volume_report_fn *fn, void *ctx)
{
	walk(s, NULL, fn, ctx);
}

struct js *other_volume_by_id(const struct survey *s, const struct uuid *id)
{
	const struct facts *facts = node_facts(s->api->node);
	const struct volume_report *account = survey_account(s, id);
	const struct fact_pool *pool;
	if (account) {
		account = volume_as_served(s, account);
		struct js *shown = other_volume_show(s, account);
		volume_assess(s, account, shown);
		return shown;
	}
	if (!facts)
		return NULL;
	list_for_each (pool, &facts->pools, link) {
		const struct fact_local *entry = facts_local(facts, &pool->id, id);
		if (!entry || !pool_of_unlisted(s, entry))
			continue;
		struct volume_report volume;
		inventory_report(s, entry, pool, &volume);
		struct js *shown = other_volume_show(s, &volume);
		volume_assess(s, &volume, shown);
		volume_report_clear(&volume);
		return shown;
	}
	return NULL;
}

struct js *other_volumes_left_out(const struct survey *s)
{
	const struct facts *facts = node_facts(s->api->node);
	const struct fact_pool *pool;
	const struct fact_local *entry;
	char node[NODE_NAME_SIZE], name[NODE_NAME_SIZE + POOL_NAME_MAX + 1];
	struct js *names = js_array();
	if (!facts)
		return names;
	list_for_each (pool, &facts->pools, link) {
		bool is_missing = pool->has_volumes && !pool_was_listed(s, pool);
		if (!is_missing)
			continue;
		list_for_each (entry, &facts->locals, link)
			is_missing &= !uuid_equal(&entry->pool_id, &pool->id);
		snprintf(name, sizeof(name), "%s/%s", node_call(s->api->node, &pool->node_id, node),
			 pool->name);
		if (is_missing)
			js_push_text(names, name);
	}
	return names;
}

struct all_walk {
	struct api *api;
	volume_report_fn *fn;
	void *ctx;
};

static void own_volume_visit(void *ctx, const struct node_volume *v)
{
	const struct all_walk *w = ctx;
	struct volume_report volume;
	volume_report_fill(w->api, v, &volume);
	w->fn(w->ctx, &volume);
	volume_report_clear(&volume);
}

void all_volumes_walk(const struct survey *s, volume_report_fn *fn, void *ctx)
{
	struct node_why why;
	unsigned shown = 0;
	int err = volumes_in_turns(s->api, "", &shown, own_volume_visit, &(struct all_walk){s->api, fn, ctx},
				   &why);
	assert(!err); /* no pool was named */
	other_volumes_walk(s, fn, ctx);
}

/* ---- by reference ---- */

struct matches {
	char pool[REF_TEXT_MAX];    /* "": any */
	const struct uuid *node_id; /* NULL: any */
	struct volume_report *of;   /* to be free()d. They own nothing */
	size_t count;
};

static void match_push(void *ctx, const struct volume_report *volume)
{
	struct matches *m = ctx;
	char pool_id[UUID_TEXT_LEN + 1];
	if (m->node_id && !uuid_equal(&volume->node_id, m->node_id))
		return;
	if (*m->pool && strcmp(volume->pool, m->pool) != 0 &&
	    strcmp(uuid_format(&volume->pool_id, pool_id), m->pool) != 0)
		return;
	m->of = mem_realloc(m->of, (m->count + 1) * sizeof(*m->of));
	m->of[m->count] = *volume;
	/* The survey's accounts last as long as it does, but a report from the inventory ends with this call. */
	m->of[m->count++].restore = volume->shown ? volume->restore : NULL;
}

/* What `ref` may mean, by what the survey has found and by the inventory. */
static struct matches matches_of(const struct survey *s, const char *ref, const struct uuid *only_node_id)
{
	struct matches m = {.node_id = only_node_id};
	char name[REF_TEXT_MAX];
	const char *slash = strchr(ref, '/'), *rest = slash ? slash + 1 : ref;
	snprintf(m.pool, sizeof(m.pool), "%.*s", slash ? (int)(slash - ref) : 0, ref);
	snprintf(name, sizeof(name), "%.*s", (int)strcspn(rest, "@"), rest);
	walk(s, name, match_push, &m);
	return m;
}

static bool names_own_pool(const struct node *n, const char *ref)
{
	char pool[REF_TEXT_MAX];
	struct node_why why;
	int err;
	snprintf(pool, sizeof(pool), "%.*s", (int)strcspn(ref, "/"), ref);
	return strchr(ref, '/') && pool_by_ref(n, pool, &err, &why);
}

static bool is_bare_name(const char *ref)
{
	char volume[REF_TEXT_MAX];
	struct uuid id;
	snprintf(volume, sizeof(volume), "%.*s", (int)strcspn(ref, "@"), ref);
	return !strchr(ref, '/') && uuid_parse(volume, &id) != 0;
}

static int find(struct call *c, struct survey *s, const char *collection, const char *ref,
		struct volume_report *out)
{
	char node[NODE_NAME_SIZE], id[UUID_TEXT_LEN + 1];
	bool is_own = names_own_pool(c->api->node, ref);
	if (!is_own) {
		survey_include_all(s);
		survey_ask_about(s, collection, ref);
	}
	struct matches found = matches_of(s, ref, is_own ? node_id(c->api->node) : NULL);
	const struct volume_report *first = found.of;
	int err = found.count == 1 ? 0 : first ? OXE_INVAL : OXE_NOENT;
	if (!err)
		*out = *first;
	if (err == OXE_INVAL) {
		why_set(&c->why, err, "\"%.100s\" is ambiguous: %zu pools have a local volume of that name",
			ref, found.count);
		why_hint(&c->why, "use POOL/NAME or the id, such as %.36s for the one on %.100s",
			 uuid_format(&first->id, id), node_call(c->api->node, &first->node_id, node));
	}
	free(found.of);
	return err;
}

int other_volume_find(struct call *c, struct survey *s, const char *ref, struct volume_report *out)
{
	return strchr(ref, '@') ? OXE_NOENT : find(c, s, "/v1/volumes/", ref, out);
}

/* Also if the reference is malformed or ambiguous here: the route says so. */
static bool is_known_here(struct call *c, bool is_snapshot)
{
	struct node_why why = {0};
	union {
		struct node_volume volume;
		struct node_snapshot snapshot;
	} *found = mem_zalloc(sizeof(*found));
	int err = is_snapshot ? node_snapshot_get(c->api->node, param(c, 0), &found->snapshot, &why)
			      : node_volume_get(c->api->node, param(c, 0), &found->volume, &why);
	free(found);
	return !err || err == OXE_INVAL || !uuid_is_nil(&why.elsewhere_id);
}

int other_volume_route(struct call *c)
{
	const char *ref = param(c, 0);
	bool is_snapshot = strstr(c->route->path, "/{snapshot}") ||
			   (strstr(c->route->path, "/extents") && strchr(ref, '@'));
	char node[NODE_NAME_SIZE];
	struct volume_report found;
	if (!arg_bool(c, "all") || c->request->is_passed_on || is_known_here(c, is_snapshot) ||
	    (is_bare_name(ref) && strcmp(c->route->method, "GET") != 0))
		return 0;
	struct survey s = survey_new(c->api);
	int err = find(c, &s, is_snapshot ? "/v1/snapshots/" : "/v1/volumes/", ref, &found);
	if (!err) {
		struct uuid owner = found.node_id;
		if (!uuid_equal(&owner, node_id(c->api->node))) {
			err = why_set(&c->why, OXE_NOTREADY,
				      "\"%.100s\" is unavailable: its node, %s, is unreachable", ref,
				      node_call(c->api->node, &owner, node));
			why_hint(&c->why, "'oxbow node list' shows the health of each node");
			if (survey_contact(&s, &owner) == CONTACT_RESPONDS)
				c->why.elsewhere_id = owner;
		}
	}
	survey_free(&s);
	return err == OXE_NOENT ? 0 : err;
}

/* `ref` is VOLUME, perhaps with POOL/ before it and @SNAPSHOT after it. */
static bool has_volume_here(struct call *c, const char *ref)
{
	char volume_ref[REF_TEXT_MAX];
	struct node_why why = {0};
	struct node_volume *volume = mem_zalloc(sizeof(*volume));
	snprintf(volume_ref, sizeof(volume_ref), "%.*s", (int)strcspn(ref, "@"), ref);
	int err = node_volume_get(c->api->node, volume_ref, volume, &why);
	free(volume);
	return err != OXE_NOENT;
}

bool other_volume_may_exist(struct call *c)
{
	const char *ref = param(c, 0);
	return !names_own_pool(c->api->node, ref) && !has_volume_here(c, ref) && !is_known_here(c, true) &&
	       node_facts_may_lack_records(c->api->node);
}

int other_volume_explain(struct call *c)
{
	char node[NODE_NAME_SIZE], id[UUID_TEXT_LEN + 1], qualified[2 * POOL_NAME_MAX + 2];
	const char *ref = param(c, 0);
	bool is_snapshot = strstr(c->route->path, "/{snapshot}");
	if (!(is_snapshot || strstr(c->route->path, "/{volume}")) || c->request->is_passed_on ||
	    has_volume_here(c, ref))
		return OXE_NOENT;
	int err = OXE_NOENT;
	struct survey s = survey_new(c->api);
	struct matches found = matches_of(&s, ref, NULL);
	const struct volume_report *volume = found.of;
	if (volume) {
		const char *snapshot = ref + strcspn(ref, "@");
		snprintf(qualified, sizeof(qualified), "%s/%s", volume->pool, volume->name);
		bool use_id = found.count > 1 || names_own_pool(c->api->node, qualified);
		const char *reaching = use_id ? uuid_format(&volume->id, id) : qualified;
		bool is_unqualified = is_bare_name(ref) || names_own_pool(c->api->node, ref);
		node_call(c->api->node, &volume->node_id, node);
		if (is_snapshot && !is_unqualified && c->route->reaches_other_nodes && arg_bool(c, "all")) {
			/* Its node was asked, and has no such snapshot. */
			why_set(&c->why, OXE_NOENT, "\"%.200s\" is not a snapshot on node %.100s", ref, node);
			why_hint(&c->why, "use VOLUME@SNAPSHOT; see 'oxbow snapshot list %s'", reaching);
		} else {
			why_set(&c->why, OXE_NOENT, "%s is a local volume of node %.100s, not of this node",
				volume->name, node);
			c->why.reason = "LocalVolumeElsewhere";
			if (is_unqualified)
				why_hint(&c->why, "run this command there, or call it %s%.64s", reaching,
					 snapshot);
			else
				why_hint(&c->why, "run this command on %.100s", node);
		}
	} else if (!node_meta_is_usable(c->api->node) && other_volume_may_exist(c)) {
		c->why.reason = "MetastoreAway";
		why_hint(&c->why, "this node cannot read the metastore, so it does not know the newest "
				  "volumes; ask another node");
		if (c->route->creates) /* it may be the repeat of a request that another node has carried out */
			err = OXE_NOTREADY;
	}
	free(found.of);
	survey_free(&s);
	return err;
}

void namesakes_warn(struct call *c, bool ask)
{
	char node[NODE_NAME_SIZE];
	const char *name = document_text(c->result, "name");
	struct survey s = survey_new(c->api);
	if (ask && !c->request->is_passed_on) {
		survey_include_all(&s);
		survey_ask_about(&s, "/v1/volumes/", name);
	}
	struct matches found = matches_of(&s, name, NULL);
	struct js *warnings = js_array();
	for (size_t i = 0; i < found.count; i++) {
		const struct volume_report *other = &found.of[i];
		struct uuid owner = other->node_id;
		struct text warning = {0};
		if (uuid_equal(&owner, node_id(c->api->node)))
			continue;
		text_printf(&warning, "node %s already has a different volume named %s, in pool %s",
			    node_call(c->api->node, &other->node_id, node), name, other->pool);
		js_push_text(warnings, text_get(&warning));
		text_free(&warning);
	}
	if (js_length(warnings))
		js_set_also(c->result, "warnings", warnings);
	js_free(warnings);
	free(found.of);
	survey_free(&s);
}
