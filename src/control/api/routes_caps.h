/* routes_caps.h: snapshot caps (snapshot_cap.h) in the API and in the cluster's health. */
#ifndef OXBOW_CONTROL_API_ROUTES_CAPS_H
#define OXBOW_CONTROL_API_ROUTES_CAPS_H

#include "control/api/route.h"

int snapshot_cap_patch(struct call *c);
/* null if the volume has none. */
struct js *show_snapshot_cap(const struct node *n, const struct uuid *volume_id);
/* Sets "at_snapshot_cap" and its count in `report`: for the volumes whose space this node reports, and from the reports of
 * `others`, which may be NULL. Returns the count. Suspends. */
uint64_t snapshot_caps_report(struct node *n, const struct elsewhere *others, struct js *report);

#endif
