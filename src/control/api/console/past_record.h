/*
 * past_record.h: the three lists in which the cluster remembers its past. Pure functions; times are seconds of the wall clock.
 *
 *     problems    [{"id", "changed_s", "name", "cause", "severity", "message", "began_s", "ended_s", "times", "stopped_count"}]
 *     messages    [{"id", "changed_s", "channel", "title", "error"}]
 *     samples     [[enum sample_field ...]]
 *
 * All are oldest first. A problem that lasts has "ended_s" 0. The lists come from the metastore, so any JSON, and NULL, is accepted.
 *
 *   who owns memory   arguments are never changed. Results are for js_free()
 */
#ifndef OXBOW_CONTROL_API_CONSOLE_PAST_RECORD_H
#define OXBOW_CONTROL_API_CONSOLE_PAST_RECORD_H

#include "control/js.h"

#define PAST_ENTRIES_MAX    120u
#define PAST_LIST_MAX_BYTES (40 * KiB)
#define PAST_SAMPLES_MAX    250u   /* 2 years */
#define PAST_SAMPLE_S	    10800u /* for a week. Then one a day for 90 days, then one a week */
#define PAST_RETURN_S	    1800u  /* a problem that is back within this time is the same one */

/* `list` with `changes`, which replace older entries with their id. The oldest entries that have ended make way. */
struct js *past_merge(const struct js *list, const struct js *changes);

/* These return changes, often none. `conditions` is as in GET /v1/health/cluster. */
struct js *past_problems_observe(const struct js *problems, const struct js *conditions, uint64_t now_s);
/* The node could not use the metastore from began_s until now. */
struct js *past_problems_outage(const struct js *problems, const char *node, const char *fault,
				uint64_t began_s, uint64_t now_s);
/* `error` "": it was delivered. A retry that fails in the same way is no change. */
struct js *past_messages_add(const struct js *messages, const char *channel, const char *title,
			     const char *error, uint64_t now_ns);

enum sample_field {
	SAMPLE_TIME_S,
	SAMPLE_REPLICAS,
	SAMPLE_TOTAL_BYTES, /* usable with that many replicas */
	SAMPLE_FREE_BYTES,
	SAMPLE_IO_S, /* how much of the time since the sample before is in the following sums */
	SAMPLE_READ_OPS,
	SAMPLE_WRITE_OPS,
	SAMPLE_READ_BYTES,
	SAMPLE_WRITE_BYTES,
	SAMPLE_READ_US,
	SAMPLE_WRITE_US,
	SAMPLE_FIELDS
};

struct sample {
	uint64_t of[SAMPLE_FIELDS];
};

/* The names of the fields in the API. */
extern const char *const sample_field_names[SAMPLE_FIELDS];

struct sample past_sample_at(const struct js *samples, size_t index);
/* Is there no sample within `within_s` of now? */
bool past_sample_is_due(const struct js *samples, uint64_t now_s, uint64_t within_s);
/* `samples` with one more. Those that share a day or a week become one, with the later one's capacity and the sum of their I/O. */
struct js *past_samples_add(const struct js *samples, const struct sample *sample);

struct forecast {
	uint64_t window_s;	       /* over which growth was measured; 0: too short to tell */
	uint64_t growth_bytes_per_day; /* 0: it does not grow */
	uint64_t full_in_s;	       /* if it grows */
};

/* From the last 30 days, up to `now`. A step at which the total changes, as when a pool is added or offline, does not count. */
struct forecast past_forecast(const struct js *samples, const struct sample *now);

#endif
