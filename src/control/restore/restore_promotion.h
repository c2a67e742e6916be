/*
 * restore_promotion.h: asks the plan (backup/recovery_plan.h) what standbys get, and stores its rows in their jobs.
 *
 *   which reactor     the node's; calls suspend and need a big stack unless they say otherwise
 */
#ifndef OXBOW_CONTROL_RESTORE_RESTORE_PROMOTION_H
#define OXBOW_CONTROL_RESTORE_RESTORE_PROMOTION_H

#include "control/restore/restore.h"
#include "control/restore/restore_stage.h"

struct promotion_request {
	const char *at;	    /* "": the newest data; or a backup's name or id, or a time */
	bool is_alone;	    /* the members of a group need not match (F4) */
	bool accepts_loss;  /* otherwise only what was handed over will do (F2) */
	uint64_t oldest_ms; /* but not that of writes up to this time */
	bool is_offline;    /* the target is known not to answer, and is left to the jobs */
};

struct promotion_row {
	struct uuid volume_id;
	enum recovery_refusal refusal;
	int error; /* of that, or of a request that cannot be planned */
	struct node_why why;
	bool is_source_deleted;
	struct promotion promotion;
	struct js *shown; /* as GET /v1/volumes/{volume}/promotion has it, for js_free */
};

/* Fills the rows, whose volume_id is set, from one plan. For volumes that have a standby's job, it works on any node. */
void promotions_plan(struct restores *r, const struct promotion_request *request, struct promotion_row *rows,
		     size_t count);
/* Stores a row in that job, or gives the job of a promotion that it repeats. Else the row's error. */
OX_CHECKED int promotion_begin(struct restores *r, const struct promotion_row *row, struct job *out,
			       struct node_why *why);
/* Its last job has taken it over, or can no longer do anything else. */
bool promotion_is_decided(struct restores *r, const struct uuid *volume_id);
/* These two do not suspend. */
bool promotion_has_job(struct restores *r, const struct uuid *volume_id);
/* Refuses a volume that is neither a standby nor to be taken back, unless the request repeats its last promotion. Its primary knows the last two. */
OX_CHECKED int promotion_check(struct restores *r, const struct uuid *volume_id, const char *name,
			       const struct promotion_request *request, bool is_standby, bool is_taken_over,
			       struct node_why *why);

/* These two take any volume, on its primary: also a standby that has stopped, and a volume that another cluster has taken over. Its job is a
 * backup then. OXE_INVAL: it is neither. */
OX_CHECKED int restore_promote(struct restores *r, const char *volume_ref,
			       const struct promotion_request *request, struct job *out,
			       struct node_why *why);
OX_CHECKED int restore_promotion_plan(struct restores *r, const char *volume_ref,
				      const struct promotion_request *request, struct js **out,
				      struct node_why *why);

/* ---- for a standby's job ---- */

/* What it has found out while it was seeking. */
struct promotion_limits {
	char bound[BACKUP_NAME_SIZE]; /* the instant that it has to match, or "" */
	bool only_holds;	      /* it can fetch or store nothing more */
	bool is_offline;	      /* in and out: the target does not answer */
	struct promotion_unreadable {
		struct uuid backup_id;
		uint64_t point_ms;
	} unreadable[4];
	size_t unreadable_count;
};

/* Its row, planned again. The instant is "" unless its group has to match it. `missed` is set unless it has a message already. */
OX_CHECKED int promotion_choose(struct restores *r, struct job_run *run, const char *target,
				const struct uuid *source_id, const struct promotion *asked,
				struct promotion_limits *limits, struct recovery_content *out,
				struct node_why *missed, struct node_why *why);
/* These two do not suspend. */
struct promotion promotion_of(const struct job *job);
/* 0: that is no time. */
uint64_t promotion_at_ms(const char *at);

#endif
