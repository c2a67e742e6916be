/* restored_cluster.c: see restored_cluster.h. */
#include "control/api/restored_cluster.h"

#include "control/api/notify/notify.h"
#include "control/record/background.h"
#include "control/record/settings.h"
#include "control/record/trash_record.h"
#include "control/scrub/scrub_record.h"

#include <stdio.h>

#define VALUE_SIZE 32

static const struct setting {
	const char *option, *number, *flag;   /* its fields; either may be NULL */
	const char *unit, *if_set, *if_clear; /* the option's value: the flag's word, or else the number */
} settings[] = {
	{"default-replicas", "default_replicas", "automatic_replicas", "", "auto", NULL},
	{"scrub-every", "scrub_interval_s", NULL, "s"},
	{"scrub-limit", "scrub_bytes_per_s", NULL, "B"},
	{"rebalance", NULL, "rebalance", "", "on", "off"},
	{"background-share", "background_share_percent", NULL, "%"},
	{"max-rebuilds", "rebuilds_max", NULL, ""},
	{"trash-for", "trash_s", NULL, "s"},
};

static const char *value_of(const struct setting *s, const struct js *fields, char out[VALUE_SIZE])
{
	const char *word = !s->flag ? NULL : js_true(js_get(fields, s->flag)) ? s->if_set : s->if_clear;
	if (word)
		return word;
	/* In the largest unit that is exact, because values are compared and typed in this form. */
	static const struct {
		const char *base, *name;
		uint64_t size;
	} units[] = {{"s", "d", 86400}, {"s", "h", 3600}, {"s", "m", 60},
		     {"B", "G", GiB},	{"B", "M", MiB},  {"B", "K", KiB}};
	uint64_t number = document_u64(fields, s->number);
	const char *unit = s->unit;
	for (size_t i = 0; number && i < ARRAY_COUNT(units); i++) {
		if (strcmp(unit, units[i].base) == 0 && number % units[i].size == 0) {
			number /= units[i].size;
			unit = units[i].name;
		}
	}
	snprintf(out, VALUE_SIZE, "%llu%s", (unsigned long long)number, unit);
	return out;
}

static bool values_agree(const struct setting *s, const struct js *a, const struct js *b)
{
	return strcmp(value_of(s, a, (char[VALUE_SIZE]){0}), value_of(s, b, (char[VALUE_SIZE]){0})) == 0;
}

static void fields_copy(const struct setting *s, const struct js *from, struct js *to)
{
	if (s->number)
		js_set_u64(to, s->number, document_u64(from, s->number));
	if (s->flag)
		js_set_bool(to, s->flag, js_true(js_get(from, s->flag)));
}

/* "": nobody has chosen it. */
static const char *origin_of(const struct api *api, const struct setting *s, const struct js *now)
{
	const struct document *d =
		document_find(node_facts(api->node), DOCUMENT_BACKGROUND, SETTINGS_ORIGIN_NAME);
	if (d && *document_text(d->value, s->option))
		return document_text(d->value, s->option);
	const struct scrub_settings scrubs = scrub_settings_decode(NULL);
	const struct background_settings background = background_settings_load(NULL);
	struct js *defaults = scrub_settings_encode(&scrubs);
	background_settings_encode(&background, defaults);
	js_set_bool(defaults, "rebalance", true);
	const struct fact_settings *stored = &node_facts(api->node)->settings;
	js_set_bool(defaults, "automatic_replicas",
		    stored->is_local_chosen || js_true(js_get(now, "automatic_replicas")));
	js_set_u64(defaults, "trash_s", TRASH_DEFAULT_S);
	const bool is_default = values_agree(s, now, defaults);
	js_free(defaults);
	return is_default ? "" : "person";
}

int settings_origin_note(struct call *c)
{
	const struct document *d =
		document_find(node_facts(c->api->node), DOCUMENT_BACKGROUND, SETTINGS_ORIGIN_NAME);
	struct js *origins = d ? js_copy(d->value) : js_object();
	for (const struct setting *s = settings; s < settings + ARRAY_COUNT(settings); s++)
		if ((s->number && arg_is_set(c, s->number)) || (s->flag && arg_is_set(c, s->flag)))
			js_set_text(origins, s->option, arg_bool(c, "is_restored") ? "restore" : "person");
	if (d ? !js_equal(origins, d->value) : js_length(origins) != 0)
		return document_put(c->api->node, DOCUMENT_BACKGROUND, SETTINGS_ORIGIN_NAME, origins,
				    d ? d->revision : 0, &c->why);
	js_free(origins);
	return 0;
}

/* ---- into a backup ---- */

/* A removed channel leaves a record. */
static bool is_present(const struct document *d)
{
	return d && (d->kind != DOCUMENT_CHANNEL || channel_exists(d->value));
}

/* Sorted, so that every node makes the same text. */
static struct js *names_of(const struct node *n, enum document_kind kind)
{
	struct js *names = js_array();
	for (const char *last = "", *next;; last = next) {
		next = NULL;
		document_for_each(d, node_facts(n), kind)
		{
			if (is_present(d) && strcmp(d->name, last) > 0 &&
			    (!next || strcmp(d->name, next) < 0))
				next = d->name;
		}
		if (!next)
			return names;
		js_push_text(names, next);
	}
}

/* Not their names: each change of the text leaves another object in the target. */
static bool has_tokens(const struct api *api)
{
	for (const struct token *t = api->tokens.list; t < api->tokens.list + api->tokens.count; t++)
		if (!t->is_link && !t->is_revoked && !t->parent_id &&
		    strncmp(t->name, SESSION_PREFIX, strlen(SESSION_PREFIX)) != 0)
			return true;
	return false;
}

struct js *cluster_describe(void *ctx)
{
	const struct api *api = ctx;
	struct js *o = js_object(), *now = show_settings(api), *chosen = js_object();
	for (const struct setting *s = settings; s < settings + ARRAY_COUNT(settings); s++)
		if (*origin_of(api, s, now))
			fields_copy(s, now, chosen);
	js_free(now);
	js_set(o, "settings", chosen);
	js_set(o, "channels", names_of(api->node, DOCUMENT_CHANNEL));
	js_set(o, "targets", names_of(api->node, DOCUMENT_TARGET));
	js_set_bool(o, "has_tokens", has_tokens(api));
	js_set_bool(o, "has_sso", document_count(node_facts(api->node), DOCUMENT_SSO) != 0);
	return o;
}

/* ---- out of one ---- */

static struct js *setting_plan(const struct api *api, const struct setting *s, const struct js *saved,
			       const struct js *now)
{
	struct js *step = js_object(), *request = js_object();
	const char *value = value_of(s, saved, (char[VALUE_SIZE]){0});
	struct node_why why;
	fields_copy(s, saved, request);
	js_set_bool(request, "is_restored", true);
	const struct volume_wish wish = {
		.replicas =
			(uint32_t)u64_min(document_u64(request, "default_replicas"), VOLUME_REPLICAS_MAX)};
	const bool exists = values_agree(s, saved, now);
	const char *obstacle = exists					       ? NULL
			       : strcmp(origin_of(api, s, now), "person") == 0 ? "it was set in this cluster"
			       : wish.replicas && manager_placement_check(api->manager, &wish,
									  node_id(api->node), 0, &why) != 0
				       ? "this cluster cannot place so many replicas"
				       : NULL;
	char *note = obstacle
			     ? mem_printf("%s, and stays %s; to change it: oxbow cluster set --%s %s",
					  obstacle, value_of(s, now, (char[VALUE_SIZE]){0}), s->option, value)
			     : NULL;
	js_set_text(step, "name", s->option);
	js_set_text(step, "value", value);
	js_set_text(step, "action", exists ? "exists" : obstacle ? "skip" : "restore");
	js_set_text(step, "note", note ? note : "");
	js_set(step, "request", request);
	free(note);
	return step;
}

static void lacked_add(struct js *list, const char *kind, const char *name, const char *command)
{
	struct js *o = js_object();
	js_set_text(o, "kind", kind);
	js_set_text(o, "name", name);
	js_set_text(o, "command", command);
	js_push(list, o);
}

static void lacked_names_add(const struct node *n, const struct js *names, enum document_kind kind,
			     struct js *list)
{
	const bool is_target = kind == DOCUMENT_TARGET;
	/* This cluster may have its own names for the targets. */
	const size_t own_count = is_target ? document_count(node_facts(n), kind) : 0;
	for (size_t i = 0; i < js_length(names) && js_length(names) > own_count; i++) {
		const char *name = js_text(js_at(names, i));
		if (!name || pool_name_check(name) != 0 ||
		    is_present(document_find(node_facts(n), kind, name)))
			continue;
		char *command = mem_printf("oxbow %s add %s URL", is_target ? "target" : "notify", name);
		lacked_add(list, is_target ? "backup target" : "notification channel", name, command);
		free(command);
	}
}

void cluster_plan(const struct api *api, struct js *plan)
{
	const struct js *cluster = js_get(plan, "cluster"), *saved = js_get(cluster, "settings");
	struct js *steps = js_array(), *lacked = js_array(), *now = show_settings(api);
	for (const struct setting *s = settings; s < settings + ARRAY_COUNT(settings); s++)
		if (js_get(saved, s->number ? s->number : s->flag))
			js_push(steps, setting_plan(api, s, saved, now));
	js_free(now);
	lacked_names_add(api->node, js_get(cluster, "channels"), DOCUMENT_CHANNEL, lacked);
	lacked_names_add(api->node, js_get(cluster, "targets"), DOCUMENT_TARGET, lacked);
	if (js_true(js_get(cluster, "has_tokens")))
		lacked_add(lacked, "tokens", NULL, "oxbow token create NAME --role ROLE");
	if (js_true(js_get(cluster, "has_sso")) && !document_count(node_facts(api->node), DOCUMENT_SSO))
		lacked_add(lacked, "single sign-on", NULL, "oxbow sso set");
	js_set(plan, "settings", steps);
	js_set(plan, "not_restored", lacked);
	if (cluster)
		js_set_bool(plan, "has_settings", js_is_object(cluster));
	else
		js_set(plan, "has_settings", js_null());
	js_unset(plan, "cluster");
}
