/*
 * restore_plan.h: what it takes to bring back all that a target holds. It changes nothing, and the next plan leaves out what is done.
 */
#ifndef OXBOW_CONTROL_RESTORE_RESTORE_PLAN_H
#define OXBOW_CONTROL_RESTORE_RESTORE_PLAN_H

#include "control/restore/restore.h"

struct plan_request {
	const char *target;	    /* "": the only one */
	bool is_standby;	    /* each volume is to be a standby that keeps its id */
	const struct id_list *only; /* it reads no other volume; NULL: all */
	uint64_t at_ms;		    /* a time, or POINT_LATEST; 0 for standbys */
	bool accepts_loss;	    /* a volume may get, or keep, older data than was asked for */
};

/* *out is the reply to GET /v1/restore-plan, for js_free, but has the stored "cluster" of backup_schedules.h in place of the steps for it.
 * Suspends, and needs a big stack. */
OX_CHECKED int restore_plan(struct restores *r, const struct plan_request *request, struct js **out,
			    struct node_why *why);

/* ---- these do not suspend ---- */

/* OXE_UNSUPPORTED: this cluster cannot keep standbys of that registered target's volumes. */
OX_CHECKED int plan_standby_check(struct node *n, const char *target, struct node_why *why);
/* For a volume that shares its name with another. Both forms are short enough for a volume's name. */
const char *plan_suffixed_name(const char *name, const struct uuid *id, bool is_long,
			       char out[BACKUP_NAME_SIZE]);
/* By a volume on any node, other than that one. */
bool plan_name_is_taken(struct node *n, const char *name, const struct uuid *id);

#endif
