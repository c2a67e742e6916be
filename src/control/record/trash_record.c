/* trash_record.c: see trash_record.h. */
#include "control/record/trash_record.h"

#include "control/record/labels.h"

const struct fact_node *trash_older_node(const struct facts *facts)
{
	const struct fact_node *node;
	list_for_each (node, &facts->nodes, link)
		if (!release_has(node->release, FEATURE_TRASH))
			return node;
	return NULL;
}

uint32_t trash_keep_s(const struct facts *facts)
{
	return trash_older_node(facts) ? 0 : facts->settings.trash_s;
}

struct js *trash_note_begin(const char *name, const struct uuid *volume_id, const struct disposal *how,
			    bool is_incomplete)
{
	struct js *note = js_object();
	js_set_u64(note, "format", FACT_FORMAT);
	js_set_text(note, "name", name);
	js_set_uuid(note, "volume", volume_id);
	js_set_bool(note, "is_revert", !uuid_is_nil(&how->reverted_id));
	js_set_bool(note, "is_incomplete", is_incomplete);
	return note;
}

char *trash_note_end(const struct node *n, struct js *note)
{
	const struct uuid volume_id = document_uuid(note, "volume");
	(void)labels_keep(note, labels_of(n, &volume_id), POOL_NOTE_BYTES_MAX);
	char *text = js_print(note, false);
	js_free(note);
	return text;
}
