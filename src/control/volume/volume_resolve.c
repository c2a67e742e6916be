/* volume_resolve.c: the one place that decides whether a reference means a local or a replicated volume. */
#include "control/volume/volume.h"

#include "control/context/node_impl.h"

#include <stdio.h>

int volume_resolve(struct node *n, const char *text, struct volume_ref *out, struct node_why *why)
{
	*out = (struct volume_ref){.ops = &replicated_volume_ops, .node = n, .text = text};
	int err = replicated_find_ref(n, text, &out->id, why);
	if (!err) {
		memcpy(out->name, facts_volume(&n->meta->facts, &out->id)->name, sizeof(out->name));
		snprintf(out->full_name, sizeof(out->full_name), "%s", out->name);
	}
	if (err != OXE_NOENT)
		return err;

	out->ops = &local_volume_ops;
	err = find_volume(n, text, &out->local, why);
	if (err == OXE_NOENT && strchr(text, '@') && replicated_has_snapshot(n, text)) {
		why_set(why, err, "\"%.160s\" names a snapshot, not a volume", text);
		why_hint(why, "see 'oxbow snapshot --help'");
	}
	if (err)
		return err;
	out->id = out->local.volume.id;
	memcpy(out->name, out->local.volume.name, sizeof(out->name));
	snprintf(out->full_name, sizeof(out->full_name), "%s/%s", out->local.p->name, out->name);
	return 0;
}

int snapshot_resolve(struct node *n, const char *text, struct volume_ref *out, struct node_why *why)
{
	*out = (struct volume_ref){.ops = &replicated_volume_ops, .node = n, .text = text};
	if (replicated_has_snapshot(n, text))
		return 0;
	out->ops = &local_volume_ops;
	int err = find_snapshot(n, text, &out->local, why);
	const struct fact_volume *volume = err == OXE_NOENT ? replicated_by_ref(n, text) : NULL;
	if (volume) {
		why_set(why, err, "\"%s\" is a volume, not a snapshot", text);
		why_hint(why, "use VOLUME@SNAPSHOT; see 'oxbow snapshot list %s'", volume->name);
	}
	return err;
}

int export_resolve(struct node *n, const char *text, struct volume_ref *out, struct node_why *why)
{
	*out = (struct volume_ref){.ops = &replicated_volume_ops, .node = n, .text = text};
	if (replicated_by_ref(n, text) || replicated_has_snapshot(n, text))
		return 0;
	out->ops = &local_volume_ops;
	return find_any(n, text, &out->local, why);
}
