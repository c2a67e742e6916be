/* routes_labels.c: see routes_labels.h. */
#include "control/api/routes_labels.h"

#include "control/record/document.h"
#include "control/record/labels.h"

struct js *show_labels(const struct node *n, const struct uuid *volume_id)
{
	const struct js *labels = labels_of(n, volume_id);
	return labels ? js_copy(labels) : node_facts(n) ? js_object() : js_null();
}

/* A program that replaces all labels removes those that it does not know. */
static int protection_kept_check(struct call *c, const struct node_volume *v)
{
	const struct js *change = js_get(c->labels, LABEL_PROTECTED);
	const bool ends = (change && js_is_null(change)) || document_is(c->labels, LABEL_PROTECTED, "false");
	if (!ends || js_length(c->labels) == 1)
		return 0;
	node_facts_catch_up(c->api->node);
	const char *value = js_text(js_get(labels_of(c->api->node, &v->info.id), LABEL_PROTECTED));
	if (!value || strcmp(value, "false") == 0)
		return 0;
	why_set(&c->why, OXE_BUSY, "these labels would also end the protection of \"%s\" from deletion",
		v->info.name);
	why_hint(&c->why, "keep the label " LABEL_PROTECTED ", or first run: oxbow volume unprotect %s",
		 v->info.name);
	c->why.reason = "VolumeProtected";
	return OXE_BUSY;
}

int volume_labels_patch(struct call *c)
{
	struct node_volume v;
	int err = node_volume_get(c->api->node, param(c, 0), &v, &c->why);
	if (!err)
		err = protection_kept_check(c, &v);
	if (!err)
		err = labels_change(c->api->node, &v.info.id, c->labels, &c->why);
	if (err)
		return err;
	c->result = show_volume(c->api, &v);
	const char *value = js_text(js_get(c->labels, LABEL_PROTECTED));
	if (value && strcmp(value, "true") != 0 && strcmp(value, "false") != 0)
		result_warn(c,
			    "%s is protected from deletion: every value but \"false\" protects it. To end "
			    "that: oxbow volume unprotect %s",
			    v.info.name, v.info.name);
	return 0;
}
