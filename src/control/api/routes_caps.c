/* routes_caps.c: see routes_caps.h. */
#include "control/api/routes_caps.h"

#include "control/record/document.h"
#include "control/record/labels.h"
#include "control/volume/snapshot_cap.h"

#define LISTED_MAX 20u

struct js *show_snapshot_cap(const struct node *n, const struct uuid *volume_id)
{
	const struct snapshot_cap cap = snapshot_cap_of(n, volume_id);
	if (!cap.max_count && !cap.max_bytes)
		return js_null();
	struct js *o = js_object();
	js_set_u64(o, "max_count", cap.max_count);
	js_set_u64(o, "max_bytes", cap.max_bytes);
	return o;
}

/* People read labels, so a size gets the largest of `units` that keeps it exact. */
static void change_add(struct call *c, const char *field, const char *label, const char *units,
		       struct js *changes)
{
	if (!arg_is_set(c, field))
		return;
	uint64_t number = arg_number(c, field, 0);
	const char *unit = "";
	for (; *units && number % KiB == 0; number /= KiB)
		unit = units++;
	char *text = mem_printf("%llu%.1s", (unsigned long long)number, unit);
	js_set_text(changes, label, number ? text : NULL);
	free(text);
}

int snapshot_cap_patch(struct call *c)
{
	struct node *n = c->api->node;
	struct node_volume v;
	int err = node_volume_get(n, param(c, 0), &v, &c->why);
	/* The primary enforces the cap, so it must know it before the reply. */
	if (!err && v.is_mirrored && !v.mirror.is_here)
		err = node_volume_is_elsewhere(n, &v, &c->why);
	if (err)
		return err;
	struct js *changes = js_object();
	change_add(c, "max_count", LABEL_CAP_COUNT, "", changes);
	change_add(c, "max_bytes", LABEL_CAP_SIZE, "KMGT", changes);
	err = labels_change(n, &v.info.id, changes, &c->why);
	js_free(changes);
	if (err)
		return err;
	c->result = show_volume(c->api, &v);
	return 0;
}

struct reached {
	const struct node *node;
	struct js *list;
	uint64_t count;
};

static void reached_add(void *ctx, const struct node_volume *v)
{
	struct reached *r = ctx;
	struct node_why why;
	char *name = mem_printf("%s%s%s", v->pool_name, v->is_mirrored ? "" : "/", v->info.name);
	int err = snapshot_cap_check(snapshot_cap_of(r->node, &v->info.id), name, v->space.snapshot_count,
				     v->space.delta_bytes, &why);
	free(name);
	if (!err || r->count++ >= LISTED_MAX)
		return;
	struct js *o = js_object();
	js_set_uuid(o, "id", &v->info.id);
	js_set_text(o, "message", why.message);
	js_set_text(o, "hint", why.hint);
	js_push(r->list, o);
}

uint64_t snapshot_caps_report(struct node *n, const struct elsewhere *others, struct js *report)
{
	struct reached r = {n, js_array()};
	struct id_list capped = {0};
	document_for_each(d, node_facts(n), DOCUMENT_LABELS)
	{
		const struct js *labels = js_get(d->value, "labels");
		struct uuid id;
		if ((!js_get(labels, LABEL_CAP_COUNT) && !js_get(labels, LABEL_CAP_SIZE)) ||
		    uuid_parse(d->name, &id) != 0)
			continue;
		/* The walk passes over the local volumes of other nodes. */
		const struct uuid source =
			facts_volume(node_facts(n), &id) ? volume_space_node(n, &id) : *node_id(n);
		if (uuid_equal(&source, node_id(n)))
			id_push(&capped, &id);
	}
	if (capped.count)
		node_volumes_walk(n, capped.ids, capped.count, reached_add, &r);
	free(capped.ids);
	for (uint32_t i = 0; others && i < others->count; i++) {
		const struct js *told = js_get(others->of[i].answer, "at_snapshot_cap");
		r.count += document_u64(others->of[i].answer, "at_snapshot_cap_count");
		for (size_t k = 0; js_is_array(told) && k < js_length(told) && js_length(r.list) < LISTED_MAX;
		     k++)
			js_push(r.list, js_copy(js_at(told, k)));
	}
	js_set(report, "at_snapshot_cap", r.list);
	js_set_u64(report, "at_snapshot_cap_count", r.count);
	return r.count;
}
