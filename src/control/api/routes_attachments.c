/*
 * routes_attachments.c: volumes that hosts are to have as disks, and have (node_attachments.h).
 *
 *     /v1/attachments         for people: what is wanted anywhere, and what there is, told by each node of its own host
 *     /v1/host/attachments    for the host of this node, which does it: `oxbow attachment keep`
 */
#include "control/api/health/watch.h"

#include <stdio.h>

static struct js *show_attachment(const struct node_attachment *a)
{
	struct js *o = js_object(), *conditions = js_array();
	js_set_text(o, "volume", a->volume);
	js_set_uuid(o, "volume_id", &a->volume_id);
	js_set_text(o, "node", a->node_name);
	js_set_uuid(o, "node_id", &a->node_id);
	js_set_bool(o, "is_wanted", a->is_wanted);
	js_set_bool(o, "is_exclusive", a->is_exclusive);
	js_set_bool(o, "is_told", a->is_told);
	js_set_bool(o, "is_attached", a->told.is_attached);
	js_set_text(o, "by", a->told.by);
	js_set_text(o, "device", a->told.device);
	js_set_text(o, "link", a->told.link);
	js_set_text(o, "owners", a->told.owners);
	if (a->has_condition)
		js_push(conditions, show_condition("", &a->condition));
	js_set(o, "conditions", conditions);
	return o;
}

/* ---- for people ---------------------------------------------------------------------------------------------------------------- */

/* What another node says of its host is better than what is on record for it; `others` NULL: only those of this node. */
static struct js *attachments_here(struct call *c, const struct elsewhere *others)
{
	struct js *list = js_array();
	struct node_attachment_id *ids;
	struct node_attachment a;
	size_t count = node_attachment_ids(c->api->node, &ids);
	for (size_t i = 0; i < count; i++) {
		if (!node_attachment_get(c->api->node, &ids[i], &a))
			continue;
		if (a.is_here || (others && !elsewhere_answer(others, &a.node_id)))
			js_push(list, show_attachment(&a));
		turn_take(&c->shown, 1);
	}
	free(ids);
	return list;
}

void attachments_find(struct api *api, const struct uuid *node_id, struct findings *all)
{
	struct node_attachment_id *ids;
	struct node_attachment a;
	unsigned shown = 0, found = 0;
	size_t count = node_attachment_ids(api->node, &ids);
	for (size_t i = 0; i < count && found < WATCH_FINDINGS_MAX - 1; i++) {
		if (node_attachment_get(api->node, &ids[i], &a) && a.has_condition &&
		    uuid_equal(&a.node_id, node_id)) {
			struct js *one = show_attachment(&a);
			attachment_findings(all, one);
			js_free(one);
			found++;
		}
		turn_take(&shown, 1);
	}
	free(ids);
}

/* By any of its names. A volume that is gone may still be wanted, so it is not looked up. */
static bool is_called(const struct js *attachment, const char *ref)
{
	const char *name = js_text(js_get(attachment, "volume")),
		   *id = js_text(js_get(attachment, "volume_id"));
	const char *slash = name ? strchr(name, '/') : NULL;
	return name && id &&
	       (strcmp(name, ref) == 0 || strcmp(id, ref) == 0 || (slash && strcmp(slash + 1, ref) == 0));
}

/* Takes `all`. */
static struct js *attachments_called(struct js *all, const char *ref)
{
	struct js *some = js_array();
	for (size_t i = 0; i < js_length(all); i++) {
		if (is_called(js_at(all, i), ref))
			js_push_also(some, js_at(all, i));
	}
	js_free(all);
	return some;
}

int attachments_list(struct call *c)
{
	char here[NODE_NAME_SIZE];
	struct elsewhere *others = elsewhere_all(c->api->node, here);
	elsewhere_get(c, others, "/v1/attachments");
	struct js *list = attachments_here(c, c->request->is_passed_on ? NULL : others);
	for (uint32_t i = 0; i < others->count; i++)
		js_push_all(list, js_get(others->of[i].answer, "attachments"));
	elsewhere_free(others);
	char id[UUID_TEXT_LEN + 1];
	const struct fact_volume *claimed = replicated_by_claim(c->api->node, arg_text(c, "volume"));
	if (arg_is_set(c, "volume"))
		list = attachments_called(list,
					  claimed ? uuid_format(&claimed->id, id) : arg_text(c, "volume"));
	result_list(c, "attachments", list);
	return 0;
}

int attachment_put(struct call *c)
{
	struct node_attachment a;
	bool created;
	int err = node_attachment_want(c->api->node, param(c, 0), param(c, 1), arg_bool(c, "exclusive"),
				       &created, &a, &c->why);
	if (!err)
		result_created(c, created, show_attachment(&a));
	return err;
}

int attachment_delete(struct call *c)
{
	return result_none(c, node_attachment_unwant(c->api->node, param(c, 0), param(c, 1), &c->why));
}

/* ---- for the host ---------------------------------------------------------------------------------------------------------------- */

int host_attachments_get(struct call *c)
{
	uint64_t now = 0;
	int err = node_attachment_wait(c->api->node, arg_number(c, "after", 0), arg_deadline_ns(c), &now,
				       &c->why);
	if (err)
		return err;
	result_list(c, "attachments", attachments_here(c, NULL));
	js_set_u64(c->result, "revision", now);
	return 0;
}

static int attachment_id(struct call *c, struct uuid *id)
{
	if (uuid_parse(param(c, 0), id) == 0)
		return 0;
	c->why = (struct node_why){"the volume must be specified by its UUID", ""};
	return OXE_INVAL;
}

int host_attachment_put(struct call *c)
{
	struct uuid id;
	struct node_attachment_told told = {.is_attached = arg_bool(c, "is_attached")};
	const struct {
		const char *name;
		char *to;
		size_t size;
	} texts[] = {
		{"name", told.volume, sizeof(told.volume)},   {"by", told.by, sizeof(told.by)},
		{"device", told.device, sizeof(told.device)}, {"link", told.link, sizeof(told.link)},
		{"owners", told.owners, sizeof(told.owners)}, {"message", told.message, sizeof(told.message)},
		{"hint", told.hint, sizeof(told.hint)}};
	int err = attachment_id(c, &id);
	if (err)
		return err;
	for (size_t i = 0; i < ARRAY_COUNT(texts); i++) /* for people: what is too long is cut */
		snprintf(texts[i].to, texts[i].size, "%s", arg_text(c, texts[i].name));
	node_attachment_tell(c->api->node, &id, &told, arg_bool(c, "is_new"));
	return result_none(c, 0);
}

int host_attachment_delete(struct call *c)
{
	struct uuid id;
	int err = attachment_id(c, &id);
	if (!err)
		node_attachment_forget(c->api->node, &id, arg_bool(c, "is_new"));
	return result_none(c, err);
}
