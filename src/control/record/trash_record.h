/*
 * trash_record.h: the trash's setting, and the note that each pool keeps with a deleted volume (data/store/pool_trash.h).
 *
 *     {"format", "name", "volume", "is_revert", "is_incomplete", "labels", "labels_left_out", "group_snapshots";
 *      of a replicated volume "record", as in facts.h, and "view", a keepsake without a record in base64}
 *
 * Nothing here suspends.
 */
#ifndef OXBOW_CONTROL_RECORD_TRASH_RECORD_H
#define OXBOW_CONTROL_RECORD_TRASH_RECORD_H

#include "control/record/document.h"

#define TRASH_DEFAULT_S 86400u
#define TRASH_MAX_S	(365 * 86400u)

/* The setting as it is in force; 0: there is no trash. */
uint32_t trash_keep_s(const struct facts *facts);

struct js *trash_note_begin(const char *name, const struct uuid *volume_id, const struct disposal *how,
			    bool is_incomplete);
/* Adds the volume's labels, and frees `note`. To be free()d. */
char *trash_note_end(const struct node *n, struct js *note);
/* Was that snapshot part of a group when its volume was deleted? The note has only the start of each id. */
bool trash_note_has_group_snapshot(const struct js *note, const struct uuid *snapshot_id);

#endif
