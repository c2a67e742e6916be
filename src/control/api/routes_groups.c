/* routes_groups.c: /v1/snapshot-groups (control/group), and the orders that a coordinator sends to other nodes through their API. */
#include "control/api/routes_groups.h"

#include "control/api/routes_readers.h"
#include "control/record/document.h"
#include "control/record/record.h"
#include "control/schedule/schedule_record.h"
#include "control/volume/point_snapshot.h"

#include <stdio.h>

/* ---- for users ---- */

static struct js *show_group(struct node *n, const struct fact_group *g)
{
	char text[NODE_NAME_SIZE];
	struct js *o = js_object(), *snapshots = js_array();
	js_set_uuid(o, "id", &g->id);
	js_set_text(o, "name", g->name);
	js_set_text(o, "state", group_state_name(g->state));
	js_set_time(o, "created", g->created_wall_ns);
	for (uint32_t i = 0; i < g->count; i++) {
		const struct uuid id = group_snapshot_id(g, i);
		struct js *s = js_object();
		js_set_uuid(s, "id", &id);
		js_set_uuid(s, "volume_id", &g->members[i].volume_id);
		js_set_text(s, "volume", *group_volume_name(n, &g->members[i].volume_id, text) ? text : NULL);
		js_push(snapshots, s);
	}
	js_set(o, "snapshots", snapshots);
	return o;
}

int groups_list(struct call *c)
{
	struct node *n = c->api->node;
	struct id_list attempts = {0};
	const struct fact_group *g;
	node_facts_catch_up(n);
	if (!node_facts(n))
		return node_meta_away(n, &c->why);
	list_for_each (g, &node_facts(n)->groups, link)
		if (!point_snapshot_name_is(g->name))
			id_push(&attempts, &g->attempt);
	struct js *list = js_array();
	for (size_t i = 0; i < attempts.count; i++) { /* by id, since the records may change between turns */
		g = node_facts(n) ? facts_group(node_facts(n), &attempts.ids[i]) : NULL;
		if (!g)
			continue;
		js_push(list, show_group(n, g));
		turn_take(&c->shown, g->count);
	}
	free(attempts.ids);
	result_list(c, "groups", list);
	return 0;
}

int groups_create(struct call *c)
{
	const char *volumes[FIELD_REFS_MAX];
	struct group_spec spec = {arg_uuid_or_new(c, "id"), arg_text(c, "name"), volumes, 0};
	struct group_outcome outcome;
	for (; spec.count < js_length(c->refs); spec.count++)
		volumes[spec.count] = js_text(js_at(c->refs, spec.count));
	int err = group_create(c->api->groups, &spec, &outcome, &c->why);
	c->why.elsewhere_id = (struct uuid){0}; /* any node coordinates */
	if (err)
		return err;
	result_created(c, outcome.is_new, show_group(c->api->node, &outcome.group));
	js_set_u64(c->result, "pause_us", outcome.pause_ns / NS_PER_US);
	return 0;
}

int group_show(struct call *c)
{
	struct fact_group g;
	int err = group_get(c->api->groups, param(c, 0), &g, &c->why);
	if (!err)
		c->result = show_group(c->api->node, &g);
	return err;
}

int group_delete_call(struct call *c)
{
	struct fact_group g;
	if (!arg_bool(c, "keep_snapshots") &&
	    group_get(c->api->groups, param(c, 0), &g, &(struct node_why){0}) == 0) {
		struct uuid ids[GROUP_MEMBERS_MAX];
		for (uint32_t i = 0; i < g.count; i++)
			ids[i] = group_snapshot_id(&g, i);
		const int err = readers_refuse(c, "image_id", ids, g.count, "");
		if (err)
			return err;
	}
	return result_none(c, (arg_bool(c, "keep_snapshots") ? group_dissolve : group_delete)(
				      c->api->groups, param(c, 0), &c->why));
}

/* ---- snapshots that are members ---- */

static const struct fact_group *group_of(const struct node *n, const struct uuid *snapshot_id)
{
	return node_facts(n) ? facts_group_of_snapshot(node_facts(n), snapshot_id) : NULL;
}

struct js *show_group_of(const struct node *n, const struct uuid *snapshot_id)
{
	const struct fact_group *g = group_of(n, snapshot_id);
	if (!g)
		return js_null();
	struct js *o = js_object();
	js_set_uuid(o, "id", &g->id);
	js_set_text(o, "name", g->name);
	js_set_text(o, "state", group_state_name(g->state));
	if (schedule_item_is_scheduled(&g->id, g->name))
		js_set_bool(o, "is_scheduled", true);
	return o;
}

int group_member_refuse(struct call *c, const char *snapshot_ref)
{
	struct node_snapshot s;
	struct node_why why;
	if (!node_facts(c->api->node) || list_empty(&node_facts(c->api->node)->groups) ||
	    node_snapshot_get(c->api->node, snapshot_ref, &s, &why) != 0)
		return 0;
	if (group_of(c->api->node, &s.info.id))
		node_facts_catch_up(c->api->node); /* another node may just have dissolved it */
	const struct fact_group *g = group_of(c->api->node, &s.info.id);
	if (!g || g->state == GROUP_DELETING)
		return 0;
	why_set(&c->why, OXE_BUSY, "snapshot %s@%s is part of group snapshot \"%s\"", s.volume_name,
		s.info.name, g->name);
	why_hint(&c->why, "delete the whole group with 'oxbow snapshot delete-group %s'", g->name);
	return OXE_BUSY;
}

/* ---- between nodes ---- */

int group_order_post(struct call *c)
{
	struct group_order order = {.attempt = arg(c, "attempt")->uuid, .volume_id = arg(c, "volume")->uuid};
	if (!c->request->is_passed_on) {
		why_set(&c->why, OXE_PERM, "only the nodes of a cluster send these orders to each other");
		why_hint(&c->why, "use POST /v1/snapshot-groups");
		return OXE_PERM;
	}
	while (order.step < GROUP_STEPS && strcmp(group_step_name(order.step), arg_text(c, "step")) != 0)
		order.step++;
	if (order.step == GROUP_STEPS)
		return why_set(&c->why, OXE_INVAL, "unknown step \"%.60s\"", arg_text(c, "step"));
	memcpy(order.name, arg_text(c, "name"), sizeof(order.name));
	return result_none(c, group_order_run(c->api->groups, &order, &c->why));
}

static int error_named(const char *name)
{
	for (int err = OX_ERR_BASE + 1; name && err < OX_ERR_END; err++)
		if (strcmp(name, err_name(err)) == 0)
			return err;
	return OXE_NOTREADY;
}

int group_order_send(void *api, const struct uuid *node_id, const struct group_order *order,
		     uint64_t timeout_ns, struct node_why *why)
{
	struct js *body = js_object(), *answer;
	js_set_text(body, "step", group_step_name(order->step));
	js_set_text(body, "name", order->name);
	js_set_uuid(body, "attempt", &order->attempt);
	js_set_uuid(body, "volume", &order->volume_id);
	int status = elsewhere_send(api, node_id, "POST", "/v1/snapshot-group-orders", body, timeout_ns,
				    &answer, why);
	if (!status)
		return OXE_NOTREADY;
	const char *message = js_text(js_get(answer, "message")), *hint = js_text(js_get(answer, "hint"));
	int err = status == 204 ? 0 : error_named(js_text(js_get(answer, "error")));
	if (err) {
		why_set(why, err, "%s", message ? message : err_text(err));
		why_hint(why, "%s", hint ? hint : "");
	}
	js_free(answer);
	return err;
}
