/*
 * restore_plan.h: what it takes to bring back all that a target holds. It changes nothing: a client carries the plan out with ordinary
 * requests, and the next plan leaves out what is done.
 */
#ifndef OXBOW_CONTROL_RESTORE_RESTORE_PLAN_H
#define OXBOW_CONTROL_RESTORE_RESTORE_PLAN_H

#include "control/restore/restore.h"

/* *out is the reply to GET /v1/restore-plan, for js_free. `target` "": the only one. Suspends, and needs a big stack. */
OX_CHECKED int restore_plan(struct restores *r, const char *target, struct js **out, struct node_why *why);

#endif
