/* trash_record.c: see trash_record.h. */
#include "control/record/trash_record.h"

#include "base/text.h"
#include "control/record/group_record.h"
#include "control/record/labels.h"
#include "control/record/settings.h"

#define MARK_LEN 8 /* of a snapshot's id, as text */

uint32_t trash_keep_s(const struct facts *facts)
{
	if (settings_defaults_apply(facts))
		return settings_trash_s(facts);
	return facts->settings.trash_s;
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

/* In the space that the labels have left. */
static void group_snapshots_note(const struct facts *facts, const struct uuid *volume_id, struct js *note)
{
	char id[UUID_TEXT_LEN + 1], *printed = js_print(note, false);
	const size_t used_bytes = strlen(printed) + sizeof(", \"group_snapshots\": \"\"");
	const struct fact_group *g;
	struct text marks = {0};
	list_for_each (g, &facts->groups, link) {
		for (uint32_t i = 0; i < g->count; i++) {
			const struct uuid snapshot_id = group_snapshot_id(g, i);
			if (uuid_equal(&g->members[i].volume_id, volume_id) &&
			    used_bytes + marks.len_bytes + MARK_LEN < POOL_NOTE_BYTES_MAX)
				text_printf(&marks, "%.*s ", MARK_LEN, uuid_format(&snapshot_id, id));
		}
	}
	if (marks.len_bytes)
		js_set_text(note, "group_snapshots", text_get(&marks));
	text_free(&marks);
	free(printed);
}

bool trash_note_has_group_snapshot(const struct js *note, const struct uuid *snapshot_id)
{
	char id[UUID_TEXT_LEN + 1];
	uuid_format(snapshot_id, id);
	id[MARK_LEN] = '\0';
	return strstr(document_text(note, "group_snapshots"), id) != NULL;
}

char *trash_note_end(const struct node *n, struct js *note)
{
	const struct uuid volume_id = document_uuid(note, "volume");
	(void)labels_keep(note, labels_of(n, &volume_id), POOL_NOTE_BYTES_MAX);
	if (node_facts(n))
		group_snapshots_note(node_facts(n), &volume_id, note);
	char *text = js_print(note, false);
	js_free(note);
	return text;
}
