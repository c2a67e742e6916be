/*
 * schedule_record.h: the metastore's records of schedules, and the pure decision whether a run is due.
 *
 *     schedule/NAME                   struct schedule
 *     schedule-run/SCHEDULE/VOLUME    struct schedule_run, by their ids
 *
 * A run is named by its slot: the time at which it was due, in seconds since 1970.
 */
#ifndef OXBOW_CONTROL_SCHEDULE_SCHEDULE_RECORD_H
#define OXBOW_CONTROL_SCHEDULE_SCHEDULE_RECORD_H

#include "control/record/document.h"
#include "control/record/labels.h"
#include "control/schedule/retention.h"

#define SCHEDULE_NAME_MAX	  46u /* leaves space for the time in the name of a snapshot */
#define SCHEDULE_VOLUMES_MAX	  100u
#define SCHEDULE_VOLUME_NAME_SIZE (2 * POOL_NAME_MAX + 2) /* POOL/NAME of a local one */
#define SCHEDULE_PARALLEL_MAX	  16u
#define SCHEDULE_EVERY_MAX_S	  3600u
#define SCHEDULE_SPANS_MAX	  8u
/* Clocks that differ by less are taken to be about right. */
#define SCHEDULE_SKEW_S S_PER_HOUR

enum schedule_action { SCHEDULE_SNAPSHOT, SCHEDULE_BACKUP, SCHEDULE_SCRUB, SCHEDULE_ACTIONS };
const char *schedule_action_name(enum schedule_action action); /* "snapshot" ... */
OX_CHECKED bool schedule_action_parse(const char *name, enum schedule_action *out);

/* It is large: keep it off small stacks. */
struct schedule {
	struct uuid id;
	uint64_t revision;
	char name[SCHEDULE_NAME_MAX + 1];
	char owner[POOL_NAME_MAX + 1]; /* the program that maintains it, such as "chart"; or "" */
	enum schedule_action action;
	char target[POOL_NAME_MAX + 1]; /* of backups; else "" */
	struct cron cron;
	struct zone zone;
	struct retention retention;
	uint32_t parallel;	 /* volumes at a time, on each node */
	uint32_t verify_percent; /* of the backups' data that each run reads, */
	bool verifies_daily;	 /* or each day */
	uint64_t bytes_per_s;
	uint64_t every_s, keep_points_s; /* of restore points; 0: it makes none */
	struct request_digest made;
	bool is_paused;
	bool is_group; /* all its volumes are taken at one instant */
	int64_t created_s;
	int64_t since_s;   /* it was created or resumed, or got other times: no earlier slot is made up for */
	int64_t request_s; /* the slot of the last run that was asked for; 0: none */
	int64_t request_ms; /* it is for the volumes that were covered by then */

	/* It covers these volumes, and those with the label schedule/NAME. */
	bool selects_all;
	char selector[LABEL_SELECTOR_SIZE]; /* "": none */
	int64_t selector_since_ms;	    /* of these two */
	uint32_t volume_count;
	struct schedule_volume {
		struct uuid id;
		int64_t since_ms;
		/* When it was listed, and before it was last renamed or deleted. "": not known. */
		char name[SCHEDULE_VOLUME_NAME_SIZE], later_name[SCHEDULE_VOLUME_NAME_SIZE];
	} volumes[SCHEDULE_VOLUMES_MAX];
};

struct js *schedule_encode(const struct schedule *s);
/* OXE_CORRUPT. */
OX_CHECKED int schedule_decode(const char *name, const struct js *value, uint64_t revision,
			       struct schedule *out);

enum run_state { RUN_NONE, RUN_RUNNING, RUN_RETRYING, RUN_SUCCEEDED, RUN_FAILED, RUN_STATES };

/* A schedule's progress on one volume. Zeroed memory: it has never run there. */
struct schedule_run {
	uint64_t revision;
	enum run_state state;
	int64_t slot_s;
	uint32_t attempt;	  /* at this slot, from 0 */
	int64_t ended_s, retry_s; /* of the last attempt, and when the next is due */
	int64_t request_s;	  /* the last of the schedule's that was begun */
	int64_t good_slot_s;	  /* 0: none has succeeded */
	uint32_t errors_in_a_row;
	bool is_failing;
	uint64_t failure_count;
	char message[480]; /* why the last attempt failed, or what retention could not delete after it */

	/*
	 * The slots that were begun, as sorted spans of consecutive ones. The latest slot alone would not do: one run under a clock that is
	 * a year ahead would then stop the schedule for a year.
	 */
	uint32_t laps; /* how often a clock that was set back has begun to pass them again */
	uint32_t span_count;
	struct run_span {
		int64_t first_s, last_s;
	} spans[SCHEDULE_SPANS_MAX + 1];
};

#define SCHEDULE_RUN_NAME_SIZE (2 * UUID_TEXT_LEN + 2)
char *schedule_run_name(const struct uuid *schedule_id, const struct uuid *volume_id,
			char out[SCHEDULE_RUN_NAME_SIZE]);
struct js *schedule_run_encode(const struct schedule_run *run);
/* What cannot be read counts as never run, and is replaced by the next run. */
void schedule_run_decode(const struct js *value, uint64_t revision, struct schedule_run *out);

/* ---- what is due ---- */

struct schedule_clock {
	int64_t now_s;
	int64_t latest_s, next_s; /* the schedule's slots around it */
	int64_t reached_s; /* the caller's: a slot that it saw the clock run up to, rather than jump to; or 0 */
};
/* Zeroed memory is a valid start; so it must be again when the schedule has changed. Returns whether latest_s has changed. */
bool schedule_clock_set(struct schedule_clock *clock, const struct schedule *s, int64_t now_s);

enum run_due { DUE_NOTHING, DUE_RESUME, DUE_RETRY, DUE_SLOT, DUE_REQUEST };
bool schedule_slot_was_begun(const struct schedule_run *run, int64_t slot_s);
/* Has the volume yet to begin the run that was last asked for? */
bool schedule_request_is_open(const struct schedule *s, int64_t selected_ms, const struct schedule_run *run);
/* selected_ms: since when the schedule covers the volume. Of several missed slots only the latest is due. */
enum run_due schedule_run_due(const struct schedule *s, const struct schedule_clock *clock,
			      int64_t selected_ms, const struct schedule_run *run);
/* Makes it the record of the run that is due. */
void schedule_run_begin(const struct schedule *s, const struct schedule_clock *clock, enum run_due due,
			struct schedule_run *run);

/* ---- what a run makes ---- */

/* "nightly-20260131T020000Z". Returns `out`. */
char *schedule_item_name(const struct schedule *s, int64_t slot_s, char out[POOL_NAME_MAX + 1]);
/* The slot in such a name; 0: it has another form. */
int64_t schedule_item_slot(const char *name);
/* Every node derives the same id, so a run that is repeated makes nothing twice. */
struct uuid schedule_item_id(const struct schedule *s, const struct uuid *volume_id, int64_t slot_s,
			     uint32_t attempt);
/* Did some schedule, which may be gone, make the snapshot that has this id, under this name? */
bool schedule_item_is_scheduled(const struct uuid *id, const char *name);

#endif
