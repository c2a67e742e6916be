/* routes_trash.h: the trash of all nodes (volume/trash.h). */
#ifndef OXBOW_CONTROL_API_ROUTES_TRASH_H
#define OXBOW_CONTROL_API_ROUTES_TRASH_H

#include "control/api/route.h"
#include "control/restore/restore.h"

int trash_get(struct call *c);
int trash_undelete_post(struct call *c);
int trash_delete(struct call *c);

/* For the call, which may name the entry. If only other nodes have that, one of them becomes the primary, and gets the call. */
undo_entry_fn undo_entry_find;
/* Before a deletion or a revert, on the node that serves the volume. OXE_NOSPC if the trash would not keep what is discarded; 0 with the
 * argument "purge". Suspends. */
OX_CHECKED int trash_space_check(struct call *c, const struct node_volume *v, bool is_revert);

#endif
