/* routes_targets.c: /v1/targets, and testing a target from every node. */
#include "control/api/routes_backups.h"
#include "control/api/routes_standby.h"
#include "control/api/volume_requests.h"

#include "control/volume/target_secrets.h"

#include <stdio.h>

#define CHECK_ANSWER_NS (20 * NS_PER_S)

/* ---- from every node ---- */

struct node_check {
	struct api *api;
	const char *target;
	struct uuid node_id;
	const char *state; /* "ok", "failed", or "unknown" if the node could not be asked */
	struct node_why why;
	struct rt_group *all;
};

static void check_here(struct node_check *check)
{
	check->state =
		backup_target_probe(check->api->backups, check->target, &check->why) == 0 ? "ok" : "failed";
}

static void check_elsewhere(struct node_check *check)
{
	struct node *n = check->api->node;
	char path[POOL_NAME_MAX + 32];
	struct js *answer = NULL;
	check->state = "unknown";
	snprintf(path, sizeof(path), "/v1/targets/%s/check", check->target);
	if (!node_is_alive(n, &check->node_id)) {
		why_set(&check->why, OXE_NOTREADY, "it is offline");
	} else if (elsewhere_send(check->api, &check->node_id, "POST", path, NULL, CHECK_ANSWER_NS, &answer,
				  &check->why) != 0) {
		const struct js *said = js_at(js_get(answer, "nodes"), 0);
		if (said)
			check->state = strcmp(document_text(said, "state"), "ok") == 0 ? "ok" : "failed";
		why_set(&check->why, OXE_NOTREADY, "%s", document_text(said ? said : answer, "message"));
		why_hint(&check->why, "%s", document_text(said, "hint"));
	}
	js_free(answer);
}

static void check_main(void *arg)
{
	struct node_check *check = arg;
	if (uuid_equal(&check->node_id, node_id(check->api->node)))
		check_here(check);
	else
		check_elsewhere(check);
	group_done(check->all);
}

/* An array of {node, state, message, hint}. A node that is asked by another tests only itself. */
static struct js *nodes_check(struct call *c, const char *target, bool with_this_node)
{
	struct node *n = c->api->node;
	struct id_list nodes = {0};
	const struct fact_node *f;
	struct rt_group all;
	if (with_this_node)
		id_push(&nodes, node_id(n));
	list_for_each (f, &node_facts(n)->nodes, link)
		if (!c->request->is_passed_on && !uuid_equal(&f->id, node_id(n)))
			id_push(&nodes, &f->id);
	struct node_check *checks = mem_zalloc((nodes.count + 1) * sizeof(*checks));
	group_init(&all);
	group_add(&all, (uint32_t)nodes.count);
	for (size_t i = 0; i < nodes.count; i++) {
		checks[i] = (struct node_check){c->api, target, nodes.ids[i], .all = &all};
		fiber_spawn_big(node_rt(n), "target-check", check_main, &checks[i]);
	}
	group_wait(&all);
	struct js *list = js_array();
	for (size_t i = 0; i < nodes.count; i++) {
		char name[NODE_NAME_SIZE];
		struct js *one = js_object();
		bool is_ok = strcmp(checks[i].state, "ok") == 0;
		js_set_text(one, "node", node_call(n, &nodes.ids[i], name));
		js_set_text(one, "state", checks[i].state);
		js_set_text(one, "message", is_ok ? NULL : checks[i].why.message);
		js_set_text(one, "hint", is_ok ? NULL : checks[i].why.hint);
		js_push(list, one);
	}
	free(checks);
	free(nodes.ids);
	return list;
}

static const struct js *failure_find(const struct js *checks)
{
	for (size_t i = 0; i < js_length(checks); i++)
		if (strcmp(document_text(js_at(checks, i), "state"), "failed") == 0)
			return js_at(checks, i);
	return NULL;
}

static struct js *show_target(const struct api *api, const char *name)
{
	struct js *target = backup_target_describe(api->backups, name);
	if (target)
		js_set(target, "standby", show_target_standby(api->node, name));
	return target;
}

static int target_result(struct call *c, const char *name, bool created, const struct js *checks)
{
	struct js *target = show_target(c->api, name), *warnings = js_array();
	for (size_t i = 0; i < js_length(checks); i++) {
		const struct js *check = js_at(checks, i);
		char text[700];
		if (strcmp(document_text(check, "state"), "ok") == 0)
			continue;
		snprintf(text, sizeof(text), "node %s %s: %s", document_text(check, "node"),
			 strcmp(document_text(check, "state"), "failed") == 0 ? "cannot use the target"
									      : "could not test the target",
			 document_text(check, "message"));
		js_push_text(warnings, text);
	}
	const struct document *d = document_find(node_facts(c->api->node), DOCUMENT_TARGET, name);
	struct node_why obstacle;
	if (d && target_secrets_are_exposed(c->api->node, d->value, &obstacle)) {
		char *text = mem_printf("the target's secrets are stored unencrypted, because %s",
					obstacle.message);
		js_push_text(warnings, text);
		free(text);
	}
	if (d && checks && js_true(js_get(d->value, "keeps_deleted")) &&
	    !document_u64(d->value, "immutable_s"))
		js_push_text(warnings, "the bucket keeps old versions, so deleted backups free no space "
				       "unless a lifecycle rule deletes noncurrent versions");
	if (d && target_secret_is_set(d->value, "new_passphrase"))
		js_push_text(warnings, "a change of the passphrase is unfinished: keep both, and repeat "
				       "'oxbow target update --new-passphrase-file'");
	if (target && js_length(warnings))
		js_set_also(target, "warnings", warnings);
	js_free(warnings);
	if (!target)
		return why_set(&c->why, OXE_NOTREADY,
			       "backup target %s was just removed, or this node has not seen it yet", name);
	result_created(c, created, target);
	return 0;
}

static int path_resolve(struct call *c, char name[POOL_NAME_MAX + 1])
{
	node_facts_catch_up(c->api->node);
	return backup_target_resolve(c->api->backups, param(c, 0), name, &c->why);
}

/* ---- routes ---- */

/* What settings point to, if it is not text. */
struct setting_values {
	bool is_read_only;
	uint64_t timeout_s, immutable_s;
};

/* The texts belong to the body that is returned, for js_free. */
static struct js *settings_take(const struct call *c, struct target_settings *s,
				struct setting_values *values)
{
	struct js *body = c->tidy_body ? js_load(c->tidy_body, strlen(c->tidy_body)) : NULL;
	*values = (struct setting_values){arg_bool(c, "is_read_only"), arg_number(c, "timeout_s", 0),
					  arg_number(c, "immutable_s", 0)};
	*s = (struct target_settings){
		.url = js_text(js_get(body, "url")),
		.endpoint = arg_text_or_null(c, "endpoint"),
		.region = arg_text_or_null(c, "region"),
		.addressing = arg_text_or_null(c, "addressing"),
		.profile = arg_text_or_null(c, "profile"),
		.ca = js_text(js_get(body, "ca")),
		.proxy = js_text(js_get(body, "proxy")),
		.credentials = js_text(js_get(body, "credentials")),
		.passphrase = js_text(js_get(body, "passphrase")),
		.new_passphrase = js_text(js_get(body, "new_passphrase")),
		.is_single_writer = arg_bool(c, "is_single_writer"),
		.immutable_s = arg_is_set(c, "immutable_s") ? &values->immutable_s : NULL,
		.takes_over = arg_bool(c, "take_over"),
		.is_read_only = arg_is_set(c, "is_read_only") ? &values->is_read_only : NULL,
		.timeout_s = arg_is_set(c, "timeout_s") ? &values->timeout_s : NULL};
	return body;
}

/* By this a mistyped URL shows. It is left out if the target cannot be listed. */
static void volume_count_set(struct call *c, const char *name)
{
	struct node_why ignored;
	size_t count;
	if (backup_volume_count(c->api->backups, name, &count, &ignored) == 0)
		js_set_u64(c->result, "volume_count", count);
}

int targets_create(struct call *c)
{
	const struct uuid id = arg_uuid_or_new(c, "id");
	const char *name = arg_text(c, "name");
	struct target_settings settings;
	struct setting_values values;
	enum creation how;
	struct js *body = settings_take(c, &settings, &values);
	settings.recovers = arg_bool(c, "recover");
	settings.declines_encryption = arg_is_set(c, "encrypt") && !arg_bool(c, "encrypt");
	int err = backup_target_register(c->api->backups, &id, name, &settings, &how, &c->why);
	js_free(body);
	if (err)
		return err;

	const bool created = how == CREATION_NEW;
	/* The other nodes get the secrets from the metastore, so they can test the target only once it is stored. */
	struct js *checks = nodes_check(c, name, false);
	/* A repeated request must not remove a target that may be in use. Its answer warns instead. */
	const struct js *failure = arg_bool(c, "force") || !created ? NULL : failure_find(checks);
	struct node_why ignored;
	if (failure && backup_target_unregister(c->api->backups, name, &ignored) == 0) {
		err = why_set(&c->why, OXE_INVAL, "not added, because node %.60s cannot use %.390s",
			      document_text(failure, "node"), document_text(failure, "message"));
		why_hint(&c->why,
			 "every node that may become a volume's primary needs the same access; to add "
			 "the target anyway, use --force");
	} else {
		err = target_result(c, name, created, checks);
	}
	js_free(checks);
	if (!err)
		volume_count_set(c, name);
	if (!err && how == CREATION_DIFFERS)
		settings_repeat_warn(c, "target", name);
	return err;
}

int target_patch(struct call *c)
{
	char name[POOL_NAME_MAX + 1];
	struct target_settings settings;
	struct setting_values values;
	int err = path_resolve(c, name);
	if (err)
		return err;
	struct js *body = settings_take(c, &settings, &values);
	err = backup_target_change(c->api->backups, name, &settings, &c->why);
	js_free(body);
	if (err)
		return err;
	struct js *checks = nodes_check(c, name, false);
	err = target_result(c, name, false, checks);
	js_free(checks);
	return err;
}

int target_check_post(struct call *c)
{
	char name[POOL_NAME_MAX + 1];
	int err = path_resolve(c, name);
	if (err)
		return err;
	struct js *checks = nodes_check(c, name, true);
	result_list(c, "nodes", checks);
	js_set_bool(c->result, "is_usable", !failure_find(checks));
	return 0;
}

int targets_list(struct call *c)
{
	struct node *n = c->api->node;
	node_facts_catch_up(n);
	if (!node_facts(n))
		return node_meta_away(n, &c->why);
	struct js *list = js_array();
	for (const char *name = ""; (name = backup_target_next(c->api->backups, name)) != NULL;)
		js_push(list, show_target(c->api, name));
	result_list(c, "targets", list);
	return 0;
}

int target_show(struct call *c)
{
	char name[POOL_NAME_MAX + 1];
	int err = path_resolve(c, name);
	return err ? err : target_result(c, name, false, NULL);
}

int target_delete(struct call *c)
{
	return result_none(c, backup_target_unregister(c->api->backups, param(c, 0), &c->why));
}
