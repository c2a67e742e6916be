/* routes_writers.c: the hosts that may write to a volume without a lease (node_lease.h), as a list and as a condition. */
#include "control/api/health/watch.h"
#include "control/record/document.h"
#include "control/record/labels.h"

#define FINDINGS_MAX (WATCH_FINDINGS_MAX / 4)

int volume_writers_get(struct call *c)
{
	struct node *n = c->api->node;
	struct volume_ref v;
	struct node_writers writers;
	if (node_meta_is_usable(n)) /* the label may have been changed through another node */
		node_facts_catch_up(n);
	const int err = volume_resolve(n, param(c, 0), &v, &c->why);
	if (err)
		return err;
	if (!node_writers_get(n, &v.id, &writers))
		return node_facts(n) ? replicated_elsewhere(n, facts_volume(node_facts(n), &v.id), &c->why)
				     : node_meta_away(n, &c->why);
	struct js *list = js_array();
	for (const struct node_writer *w = writers.hosts; w < writers.hosts + writers.count; w++) {
		struct js *o = js_object();
		js_set_text(o, "name", w->name);
		js_set_uuid(o, "node_id", &w->node_id);
		js_set_bool(o, "is_connected", w->is_connected);
		js_set_bool(o, "has_written", w->has_written);
		js_push(list, o);
	}
	result_list(c, "writers", list);
	js_set_bool(c->result, "is_shared", writers.is_shared);
	js_set_bool(c->result, "refuses_second_writer", node_refuses_second_writer(n));
	return 0;
}

static bool is_unconfirmed(const struct node *n, const struct uuid *volume_id)
{
	return document_is(labels_of(n, volume_id), LABEL_SHARED, LABEL_SHARED_UNCONFIRMED);
}

/* Neither NVMe nor NBD lets a client say that it will only read. So it is a warning once two have written, and advice until then. */
static bool finding_make(struct node *n, const struct uuid *volume_id, struct findings *all)
{
	char id[UUID_TEXT_LEN + 1], node[NODE_NAME_SIZE];
	struct volume_ref v;
	struct node_writers writers;
	struct text names = {0};
	uint32_t written = 0;
	const bool is_by_upgrade = is_unconfirmed(n, volume_id);
	if (!node_writers_get(n, volume_id, &writers) || (writers.is_shared && !is_by_upgrade) ||
	    volume_resolve(n, uuid_format(volume_id, id), &v, &(struct node_why){0}))
		return false;
	for (const struct node_writer *w = writers.hosts; w < writers.hosts + writers.count; w++) {
		if (w->is_connected)
			text_printf(&names, "%s%s", names.len_bytes ? ", " : "", w->name);
		written += w->has_written;
	}
	if (is_by_upgrade)
		text_printf(&names, "%sthe upgrade found it shared", names.len_bytes ? "; " : "");
	FIND(all, "SeveralWriters", .node = node_call(n, node_id(n), node), .volume = v.name,
	     .amount = written > 1 ? "write" : "can write", .detail = text_get(&names),
	     .severity = written > 1 || is_by_upgrade ? 0 : SEVERITY_ADVICE);
	text_free(&names);
	return true;
}

void writers_find(struct api *api, struct findings *all)
{
	struct id_list volumes = {0};
	struct uuid id;
	node_volumes_with_several_writers(api->node, &volumes);
	size_t kept = 0;
	for (size_t i = 0; i < volumes.count; i++)
		if (!is_unconfirmed(api->node, &volumes.ids[i]))
			volumes.ids[kept++] = volumes.ids[i];
	volumes.count = kept;
	document_for_each(labels, node_facts(api->node),
			  DOCUMENT_LABELS) if (uuid_parse(labels->name, &id) == 0 &&
					       is_unconfirmed(api->node, &id)) id_push(&volumes, &id);
	for (size_t i = 0, found = 0; i < volumes.count && found < FINDINGS_MAX; i++)
		found += finding_make(api->node, &volumes.ids[i], all);
	free(volumes.ids);
}
