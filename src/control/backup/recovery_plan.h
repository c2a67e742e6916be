/*
 * recovery_plan.h: chooses the content of each volume of a restore or a promotion. It is one pure function of a request and the facts.
 *
 * A preview, a promotion's job, 'oxbow backup restore --all' and a Kubernetes claim all ask it, and differ only in the facts that they have.
 * recovery_read.h gets those from a target.
 *
 * The volumes whose newest whole run is the same are a group. They get the newest instant that all of them have, or are refused (F4).
 * Each volume's own list says which of two contents is newer (P7).
 */
#ifndef OXBOW_CONTROL_BACKUP_RECOVERY_PLAN_H
#define OXBOW_CONTROL_BACKUP_RECOVERY_PLAN_H

#include "backup/backup_info.h"
#include "backup/objects/objects.h"

#define RECOVERY_RUNS_MAX 4u /* of a volume, among which its group's instant is sought */

/* A state that a volume has had: a backup, or a restore point on it. */
struct recovery_content {
	/* What all members of a group call it: the run's name, the origin of a move's backup, or "point-MS". "": it is this volume's alone. */
	char instant[BACKUP_NAME_SIZE];
	char backup[BACKUP_NAME_SIZE];
	struct uuid backup_id;
	uint64_t created_ms, finished_ms, data_bytes; /* of that backup */
	uint64_t point_ms;			      /* 0: the backup alone */
	uint64_t until_ms;	     /* the volume is known to have been unchanged until then; or 0 */
	uint64_t changed_ms;	     /* of the last point up to that one which changed anything, or 0 */
	uint64_t origin, group_size; /* of a run: a hash of what made it, and of how many volumes; else 0 */
	uint64_t site;		     /* a number for the cluster that made that run; 0: unknown */
	/* To compare it with what a standby holds. The sequence is 0 unless its data is newer than that of all lower ones. */
	uint64_t sequence, place;
	bool is_listed; /* the target can give it. With neither this nor is_held, it only shows who is in a group */
	bool is_held;	     /* the volume's standby has it as a snapshot */
	struct uuid held_id; /* in that snapshot's name; nil: it is the latest one */
	bool is_damaged, is_by_hand;
	bool is_handed_over; /* it has all acknowledged writes (F2) */
};

static inline uint64_t recovery_content_ms(const struct recovery_content *c)
{
	return u64_or(c->point_ms, c->created_ms);
}

enum recovery_refusal {
	RECOVERY_OK,
	RECOVERY_NO_CONTENT, /* nothing has that name, or is from that time or before */
	RECOVERY_NO_WINDOW,  /* it has restore points, and none for that time */
	RECOVERY_IN_DOUBT,   /* a clock was changed around that time */
	RECOVERY_CUT,	     /* the newest data is beyond a lost point */
	RECOVERY_DAMAGED,
	/* These three are its group's, and do not hold for the volume alone. */
	RECOVERY_NO_COMMON_INSTANT,
	RECOVERY_BOUND,	     /* another member has been given an instant that this one would not get */
	RECOVERY_NEWER_DATA, /* the group's instant would give up more than a person expects */
	RECOVERY_LOSS_NOT_ACCEPTED,
};

struct recovery_volume {
	struct uuid id; /* in the target */
	char name[BACKUP_NAME_SIZE];
	struct recovery_content
		*contents; /* newest first, and none that is later than the request's time or backup */
	size_t count;
	enum recovery_refusal refusal; /* of the request's time, by its points */
	struct objects_why cause;      /* in words */
	uint64_t origin;	       /* of its group's first run, while that is unfinished; else 0 */
	uint64_t created_ms;	/* by its cluster's inventory, if it has always been that cluster's; or 0 */
	uint64_t listed_origin; /* of the group in which that inventory lists it; or 0 */
	bool is_deleted;	/* says that inventory */
	bool has_moved;		/* it was taken over after its last run */
	bool is_alone;		/* it is in no group, whatever its backups say */
	bool is_bystander;	/* it counts towards a whole run, but gets nothing and holds nobody back */
	/* The instant that another member of its group has been given, and that member; or "". */
	char bound[BACKUP_NAME_SIZE], bound_by[BACKUP_NAME_SIZE];
};

enum recovery_verb { RECOVERY_RESTORE, RECOVERY_PROMOTE };

struct recovery_request {
	enum recovery_verb verb;
	uint64_t at_ms;	    /* 0: the newest data, or `backup` */
	bool is_limit;	    /* that time need not be in a window: any earlier data will do */
	const char *backup; /* a name, an id or an instant; may be nullptr */
	/* For a promotion, which otherwise takes only what was handed over. */
	bool accepts_loss;
	uint64_t oldest_ms; /* but not that of writes up to this time */
};

struct recovery_row {
	enum recovery_refusal refusal;
	/* After a refusal, what it would get without that cause, or nullptr. */
	const struct recovery_content *content;
	const struct recovery_content *passed; /* newer data that it gives up for its group, or nullptr */
	const struct recovery_volume *lacker;  /* the member that lacks its newest instant, or nullptr */
	size_t first;			       /* the lowest index in its group, or its own */
	bool is_of_group;
	bool has_left; /* its last run was one of several volumes, which have gone on without it */
};

/* One row for each volume, which points into them. */
void recovery_plan(const struct recovery_request *request, const struct recovery_volume *volumes,
		   size_t count, struct recovery_row *rows);

/* Does that word of a request mean this content? */
bool recovery_content_is(const struct recovery_content *c, const char *word);
/* The volume's content of that instant, or nullptr. */
struct recovery_content *recovery_content_find(const struct recovery_volume *v, const char *instant);
/* Its newest run, or nullptr. */
const struct recovery_content *recovery_run_newest(const struct recovery_volume *v);
/* Inserts a copy before v->contents[index]. */
void recovery_content_insert(struct recovery_volume *v, size_t index, const struct recovery_content *c);
void recovery_point_name(uint64_t wall_ms, char instant[BACKUP_NAME_SIZE]);
/* 0: that is no point's. */
uint64_t recovery_point_ms(const char *instant);
/* For programs: "NoRestorePoint" ... */
const char *recovery_reason(enum recovery_refusal refusal);

#endif
