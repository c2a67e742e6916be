/*
 * schedule.h: snapshots, backups and scrubs at the times of a cron expression.
 *
 * No node coordinates. Each runs every schedule on the volumes that it serves, and keeps one record for each pair (schedule_record.h):
 *
 *     claim the slot, by compare-and-swap  ->  act  ->  apply retention  ->  store the result
 *
 * A slot is claimed once. Whichever node serves the volume next resumes a claim that has no result, and what a run makes has an id that follows
 * from the slot. So a crash at any step neither doubles nor skips a run.
 *
 *     schedule_change.c    creating, changing and deleting
 *     schedule_volumes.c   which volumes a schedule covers, and how it is doing on each
 *     schedule_names.c     volumes that have taken the name of one that a schedule lists
 *     scheduler.c          finding what is due
 *     schedule_action.c    one run on one volume
 *     schedule_points.c    restore points between the backups
 *     schedule_group.c     the group snapshots that the runs of a slot share
 *
 *   which reactor     the node's; calls suspend and need a big stack unless they say otherwise
 */
#ifndef OXBOW_CONTROL_SCHEDULE_SCHEDULE_H
#define OXBOW_CONTROL_SCHEDULE_SCHEDULE_H

#include "control/backup/backup.h"
#include "control/schedule/schedule_record.h"

#define SCHEDULES_MAX	      256u /* in a cluster */
#define SCHEDULE_WORKERS_MAX  32u  /* of one action on one node, for all schedules together */
#define SCHEDULE_LABEL_PREFIX "schedule/"

struct schedules;

/* These do not suspend. Runs end when the node stops. Without a zone reader, the only zone that can be chosen here is UTC. */
struct groups;
struct scrubs;
struct schedules *schedules_new(struct backups *backups, struct scrubs *scrubs, struct groups *groups);
void schedules_zones_set(struct schedules *ss, zone_read_fn *read);
void schedules_start(struct schedules *ss);
void schedules_free(struct schedules *ss); /* nothing may be under way */

struct schedules_stats {
	uint32_t workers, workers_peak;
	uint64_t scans; /* of this node's volumes, for one schedule */
};
struct schedules_stats schedules_stats(const struct schedules *ss);

/* ---- schedule_change.c ---- */

/* What is NULL stays as it is, or has its default in a new schedule. */
struct schedule_spec {
	const char *cron, *time_zone, *action, *target, *selector, *owner;
	bool waits_for_target;	  /* a target that is read-only for now will do */
	const struct js *volumes; /* an array of references, which may be empty */
	const uint64_t *selects_all, *is_paused, *is_group, *parallel, *verify_percent, *verifies_daily,
		*bytes_per_s, *every_s, *keep_points_s, *keep[KEEP_RULES];
};

enum schedule_mode {
	SCHEDULE_CREATE,  /* OXE_EXISTS, unless the schedule of that name has this id */
	SCHEDULE_UPDATE,  /* OXE_NOENT */
	SCHEDULE_REPLACE, /* creates it, or resets what the spec leaves out, except for a pause */
};
/* `id` is for a new schedule. */
OX_CHECKED int schedule_put(struct schedules *ss, const char *name, const struct uuid *id,
			    enum schedule_mode mode, const struct schedule_spec *spec, enum creation *how,
			    struct schedule *out, struct node_why *why);
/* By name or id. OXE_NOENT. */
OX_CHECKED int schedule_get(struct schedules *ss, const char *ref, struct schedule *out,
			    struct node_why *why);
/* What it has made stays. An id that names none counts as deleted. */
OX_CHECKED int schedule_delete(struct schedules *ss, const char *ref, struct node_why *why);
/* Asks for one run now, also of a paused schedule, unless one was asked for in the last rest_s. out->request_s is its slot. */
OX_CHECKED int schedule_request(struct schedules *ss, const char *ref, int64_t rest_s, struct schedule *out,
				struct node_why *why);
/* Does this node's zone data give other times than the rules that the schedule has stored? */
bool schedule_zone_is_outdated(struct schedules *ss, const struct schedule *s);
/* The names of all schedules, sorted, for js_free(). Does not suspend. */
struct js *schedule_names(const struct node *n);

/* ---- schedule_restored.c ---- */

/* A volume that was restored from a backup of another. */
struct schedule_heir {
	struct uuid id, original_id;
	bool has_its_name;
	const char *schedules; /* NAME,NAME: those that named the original at the time of the backup */
};
/* It replaces an original that is gone. Otherwise it joins the schedules only if it has the original's name, so a rehearsal changes nothing.
 * Repeating it is harmless. */
OX_CHECKED int schedules_inherit(struct schedules *ss, const struct schedule_heir *heir,
				 struct node_why *why);

/* ---- schedule_volumes.c. None suspends ---- */

struct scheduled_volume {
	struct uuid id;
	struct uuid node_id; /* that serves it */
	char name[SCHEDULE_VOLUME_NAME_SIZE];
	int64_t created_ms;
	bool is_replicated, is_encrypted;
	bool is_served; /* false: its pool is not open */
};
/* The cluster's volumes, or with `only_here` those that this node serves; to be free()d. */
struct scheduled_volume *scheduled_volumes(struct node *n, bool only_here, size_t *count);
/* False: this node does not serve it, or no schedule applies to it. */
bool scheduled_volume_here(struct node *n, const struct uuid *id, struct scheduled_volume *out);
/* By id, for qsort() and bsearch(). An id alone is a key. */
int scheduled_volume_compare(const void *a, const void *b);
/* Finds an encrypted volume that the schedule would back up to a target without a passphrase. `only_listed`: of those that it names. */
bool schedule_finds_refused_volume(struct node *n, const struct schedule *s, bool only_listed,
				   struct scheduled_volume *out);
/* Since when the schedule covers the volume; -1: it does not. */
int64_t schedule_selected_ms(const struct node *n, const struct schedule *s,
			     const struct scheduled_volume *v);

enum schedule_health {
	SCHEDULE_NEW,	 /* it has not run on the volume yet */
	SCHEDULE_OK,	 /* its last run succeeded */
	SCHEDULE_QUEUED, /* a run is due */
	SCHEDULE_RUNNING,
	SCHEDULE_FAILING, /* its last run failed, or the one that is due cannot go on */
	SCHEDULE_HEALTHS
};
const char *schedule_health_name(enum schedule_health health); /* "new" ... */

struct schedule_status {
	enum schedule_health health;
	struct schedule_run run; /* `message` also says why it cannot go on */
	int64_t selected_ms;
	bool has_request; /* the run that was asked for is yet to end or fail */
};
/* False: the schedule does not cover the volume. */
bool schedule_status_get(struct schedules *ss, const struct schedule *s, const struct schedule_clock *clock,
			 const struct scheduled_volume *v, struct schedule_status *out);
/* The first slot after the last good run on that volume. */
int64_t schedule_due_s(const struct schedule *s, const struct schedule_clock *clock,
		       const struct schedule_status *status);
/* For a schedule that covers no volume: how many it has named or run on, if all of them are gone; else 0. *one is one of them. */
uint64_t schedule_lost_volumes(struct node *n, const struct schedule *s, struct uuid *one);
int64_t schedule_now_s(const struct node *n);

/* ---- schedule_point_share.c ---- */

/* The schedule that makes the volume's restore points, with the interval and the time to keep them that serve all which share them. False: none
 * does. `clash` may be NULL, and is set only if another schedule goes without. Does not suspend. */
bool schedule_points_of(struct node *n, const struct scheduled_volume *v, struct schedule *out,
			struct node_why *clash);

/* ---- schedule_names.c ---- */

/* Before a volume is renamed or deleted: the schedules that list it store its name. Without the metastore they do not. */
void schedules_name_keep(struct node *n, const char *volume_ref);
/*
 * Calls `fn` for each schedule, paused ones too, and each volume that it does not cover although that has a name which a listed volume has lost.
 * `only`: of this volume, or NULL for all. The label schedule/NAME mends it; listing the schedule's volumes again makes it forget the name.
 * Does not suspend, nor may `fn`.
 */
void schedule_name_takers_walk(struct node *n, const struct scheduled_volume *only,
			       void (*fn)(void *ctx, const struct schedule *s,
					  const struct scheduled_volume *v),
			       void *ctx);

#endif
