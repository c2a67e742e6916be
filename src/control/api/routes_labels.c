/* routes_labels.c: see routes_labels.h. */
#include "control/api/routes_labels.h"

#include "control/record/labels.h"
#include "control/record/trash_record.h"

struct js *show_labels(const struct node *n, const struct uuid *volume_id)
{
	const struct js *labels = labels_of(n, volume_id);
	return labels ? js_copy(labels) : node_facts(n) ? js_object() : js_null();
}

int volume_labels_patch(struct call *c)
{
	struct node_volume v;
	int err = node_volume_get(c->api->node, param(c, 0), &v, &c->why);
	if (!err)
		err = labels_change(c->api->node, &v.info.id, c->labels, &c->why);
	if (err)
		return err;
	c->result = show_volume(c->api, &v);
	const struct fact_node *older = trash_older_node(node_facts(c->api->node));
	if (older && js_text(js_get(c->labels, LABEL_PROTECTED)))
		result_warn(c, "node %s ignores the protection until it is upgraded", older->name);
	const char *value = js_text(js_get(c->labels, LABEL_PROTECTED));
	if (value && strcmp(value, "true") != 0 && strcmp(value, "false") != 0)
		result_warn(c,
			    "%s is protected from deletion: every value but \"false\" protects it. To end "
			    "that: oxbow volume unprotect %s",
			    v.info.name, v.info.name);
	return 0;
}
