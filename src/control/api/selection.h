/*
 * selection.h: the members of an object that a request names in its query, as in fields=name,status.in_sync.
 *
 * A selection is that text; NULL selects everything. A name that the object lacks selects nothing. Nothing here suspends.
 */
#ifndef OXBOW_CONTROL_API_SELECTION_H
#define OXBOW_CONTROL_API_SELECTION_H

#include "control/js.h"

/* Is that member, such as "status.replicas", selected as a whole or in part? What is not need not be made. */
bool selection_has(const char *selection, const char *path);
/* Sets the selected members of `from` in `to`, which shares their values. `selection` is not NULL. */
void selection_copy(const char *selection, const struct js *from, struct js *to);

#endif
