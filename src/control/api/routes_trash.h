/* routes_trash.h: the trash of all nodes (volume/trash.h). */
#ifndef OXBOW_CONTROL_API_ROUTES_TRASH_H
#define OXBOW_CONTROL_API_ROUTES_TRASH_H

#include "control/api/route.h"

int trash_get(struct call *c);
int trash_undelete_post(struct call *c);
int trash_delete(struct call *c);

#endif
