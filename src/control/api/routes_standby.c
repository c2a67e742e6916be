/* routes_standby.c: see routes_standby.h. */
#include "control/api/routes_standby.h"

#include "control/api/standby_follower.h"
#include "control/restore/restore_plan.h"

struct js *show_target_standby(const struct node *n, const char *target)
{
	const struct document *d = follower_record(n, target);
	if (!d)
		return js_null();
	const struct js *options = js_get(d->value, "options");
	struct js *o = js_object(), *notes = js_array();
	js_push_all(notes, js_get(d->value, "notes"));
	js_set_text(o, "owner", js_text(js_get(d->value, "owner")));
	js_set_u64(o, "interval_s", u64_or(document_u64(options, "interval_s"), STANDBY_INTERVAL_S));
	js_set(o, "options", options ? js_copy(options) : js_object());
	js_set_text(o, "node_id", js_text(js_get(d->value, "node")));
	js_set(o, "notes", notes);
	return o;
}

static int path_resolve(struct call *c, char name[POOL_NAME_MAX + 1])
{
	if (node_facts_catch_up(c->api->node) != 0)
		return node_meta_away(c->api->node, &c->why);
	return backup_target_resolve(c->api->backups, param(c, 0), name, &c->why);
}

int restore_options_check(struct call *c)
{
	const uint64_t interval_s = arg_number(c, "interval_s", STANDBY_INTERVAL_S);
	if (!interval_s || interval_s > STANDBY_INTERVAL_MAX_S)
		return why_set(&c->why, OXE_INVAL, "the interval must be between 1 and %u seconds",
			       STANDBY_INTERVAL_MAX_S);
	if (arg_is_set(c, "pool") && (arg_number(c, "replicas", 0) || arg_bool(c, "automatic_replicas")))
		return why_set(&c->why, OXE_INVAL, "a volume takes either one pool or a replica count");
	if (arg_number(c, "replicas", 0) > VOLUME_REPLICAS_MAX ||
	    arg_number(c, "min_in_sync", 1) > u64_or(arg_number(c, "replicas", 0), VOLUME_REPLICAS_MAX))
		return why_set(&c->why, OXE_INVAL,
			       "a volume has at most %u replicas, and no higher minimum than replicas",
			       VOLUME_REPLICAS_MAX);
	const int err = wish_take(c, &(struct volume_wish){0});
	return err || !arg_is_set(c, "pool")
		       ? err
		       : node_pool_resolve(c->api->node, arg_text(c, "pool"), &(struct uuid){0}, &c->why);
}

int target_standby_put(struct call *c)
{
	struct node *n = c->api->node;
	char name[POOL_NAME_MAX + 1];
	int err = restore_options_check(c) ?: path_resolve(c, name);
	if (err || (err = plan_standby_check(n, name, &c->why)) != 0)
		return err;

	const struct document *target = document_find(node_facts(n), DOCUMENT_TARGET, name),
			      *d = document_find(node_facts(n), DOCUMENT_STANDBY, name);
	const struct uuid request = rt_random_uuid(node_rt(n));
	struct js *record = follower_record(n, name) ? js_copy(d->value) : js_object();
	struct js *options = c->tidy_body ? js_load(c->tidy_body, strlen(c->tidy_body)) : js_object();
	js_unset(options, "owner");
	js_unset(record, "done_set");
	js_set(record, "options", options);
	js_set_u64(record, "target_created_wall_ns", document_u64(target->value, "created_wall_ns"));
	js_set_uuid(record, "request", &request);
	js_set_uuid(record, "node", node_id(n));
	js_set_text(record, "owner", arg_text_or_null(c, "owner"));
	js_set_bool(record, "takes_settings", c->request->caller->role == API_ADMIN);
	err = document_put(n, DOCUMENT_STANDBY, name, record, d ? d->revision : 0, &c->why);
	if (!err && !follower_record(n, name))
		err = why_set(&c->why, OXE_NOTREADY, "backup target %s was changed just now", name);
	if (!err)
		c->result = show_target_standby(n, name);
	return err;
}

int target_standby_refresh(struct call *c)
{
	char name[POOL_NAME_MAX + 1];
	const int err = path_resolve(c, name);
	if (!err)
		c->result = follower_look(c->api->follower, name, false, NULL);
	return err;
}

int target_standby_delete(struct call *c)
{
	char name[POOL_NAME_MAX + 1];
	int err = path_resolve(c, name);
	const struct document *d =
		err ? NULL : document_find(node_facts(c->api->node), DOCUMENT_STANDBY, name);
	if (d)
		err = document_put(c->api->node, DOCUMENT_STANDBY, name, NULL, d->revision, &c->why);
	return result_none(c, err);
}
