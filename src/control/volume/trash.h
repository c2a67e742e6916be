/*
 * trash.h: the deleted volumes in this node's pools, and bringing one back.
 *
 * The trash is in the pools alone (data/store/pool_trash.h). A deleted volume has no record, so nothing that goes by the records sees it,
 * and it outlasts the metastore. Each replica that was in sync becomes an entry with the same id and note, so any one of them is enough.
 * All calls suspend unless they say otherwise.
 */
#ifndef OXBOW_CONTROL_VOLUME_TRASH_H
#define OXBOW_CONTROL_VOLUME_TRASH_H

#include "control/record/trash_record.h"
#include "control/volume/volume.h"

/* The reason for refusing what the trash cannot keep. */
#define TRASH_FULL "TrashFull"

/* For a deletion that begins now. Does not suspend. */
struct disposal trash_disposal(struct node *n);
/* OXE_BUSY if the reference names a protected volume. */
OX_CHECKED int volume_protection_check(struct node *n, const char *ref, struct node_why *why);

/* Adds an object to `list` for each entry in each pool. `ref`: only those with this id, or of a volume with this name, id or claim; "": all.
 * Adds the names of pools that cannot be read to `left_out`. */
void trash_list(struct node *n, const char *ref, struct js *list, struct js *left_out);
/* An open pool of this node that has the entry, or NULL. Does not suspend. */
struct node_pool *trash_pool_with(const struct node *n, const struct uuid *entry_id);
/* 0 if it is not here. */
OX_CHECKED int trash_purge(struct node *n, const struct uuid *entry_id, struct node_why *why);

/* The replicated volume that the entry has become, or NULL. Does not suspend. */
const struct fact_volume *trash_undeleted_find(const struct node *n, const struct uuid *entry_id);
/* `name` NULL: under its old name and id, or OXE_EXISTS. Else it gets a new id if the old one is taken. This node becomes the primary.
 * Appends to `strays` the names of its snapshots that were part of a group and are not now. They stay, because a missing record does not
 * prove that anybody deleted the group: it may have been dissolved, or lost with the metastore. */
OX_CHECKED int trash_undelete(struct node *n, const struct uuid *entry_id, const char *name,
			      struct node_volume *out, struct js *strays, struct node_why *why);

/* What a revert makes for a moment (restore/revert_trash.c): a snapshot, and its clone, whose name has the volume's id. No client can open
 * a volume with such a name. */
#define REVERT_SNAPSHOT "oxbow.before-revert"
void revert_clone_name(const struct uuid *volume_id, char name[POOL_NAME_MAX + 1]);
/* The volumes that have either on this node. Neither call suspends. */
void revert_leftovers_list(struct node *n, struct id_list *volume_ids);

#endif
