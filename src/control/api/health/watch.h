/*
 * watch.h: the findings (conditions/conditions.h) that only this node can make, because they need its counters or its memory of them.
 * Its health report carries them to whichever node is asked.
 */
#ifndef OXBOW_CONTROL_API_HEALTH_WATCH_H
#define OXBOW_CONTROL_API_HEALTH_WATCH_H

#include "control/api/route.h"
#include "control/conditions/conditions.h"

/* Adds those of the last look, at most WATCH_FINDINGS_MAX, and those of this node's attachments. Suspends. */
#define WATCH_FINDINGS_MAX 64u
void watch_findings(struct api *api, struct findings *all);

/* ---- routes_attachments.c ---- */

/* Of the attachments on one node, by what this node knows. At most WATCH_FINDINGS_MAX. Suspends. */
void attachments_find(struct api *api, const struct uuid *node_id, struct findings *all);

/* ---- routes_writers.c ---- */

/* Of the volumes that this node serves. Does not suspend. */
void writers_find(struct api *api, struct findings *all);

/* ---- crashes.c ---- */

struct crashes;
/* Reads the list from the data directory, and adds this start to it unless the last stop was orderly. Suspends. */
struct crashes *crashes_load(const struct api_files *files, uint64_t wall_ns);
void crashes_note_stop(struct crashes *c); /* suspends */
void crashes_find(const struct crashes *c, const char *node, struct findings *all);

#endif
