/* retention.h: which of a schedule's snapshots or backups of one volume are kept. Pure. */
#ifndef OXBOW_CONTROL_SCHEDULE_RETENTION_H
#define OXBOW_CONTROL_SCHEDULE_RETENTION_H

#include "control/schedule/cron.h"

#define KEEP_COUNT_MAX 10000u

enum keep_rule {
	KEEP_LAST,
	KEEP_HOURLY,
	KEEP_DAILY,
	KEEP_WEEKLY,
	KEEP_MONTHLY,
	KEEP_YEARLY,
	KEEP_WITHIN_S,
	KEEP_RULES
};
const char *keep_rule_name(enum keep_rule rule); /* "keep_last" ... "keep_within_s" */

/* A count, or seconds; 0: the rule is off. Without any rule everything is kept. */
struct retention {
	uint64_t keep[KEEP_RULES];
};
bool retention_keeps_all(const struct retention *r);

struct retained {
	struct uuid id;
	int64_t slot_s; /* the run that made it */
	bool is_damaged;
	bool is_kept;
};

/*
 * Sorts the items, newest first, and sets is_kept of each that some rule keeps. slot_s is the run that has just ended.
 *
 * A rule by period keeps the newest item of each of the last N hours, days ... that have one, in local time. Age is counted back from the newest
 * item, without the time in which runs were missed, so neither an outage nor a wrong clock expires anything. The newest undamaged item is always
 * kept. Items that are dated after slot_s use up no count. Damaged ones are counted apart, so they neither push out good ones nor pile up.
 */
void retention_apply(const struct retention *r, const struct cron *c, const struct zone *z, int64_t slot_s,
		     struct retained *items, size_t count);

#endif
