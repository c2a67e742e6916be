/*
 * scrub_record.h: what the metastore keeps of scrubs. Times are milliseconds since 1970; 0 is never.
 *
 *     scrub/VOLUME              the result of its last scrub, and how far the present one has got. Written by the node that serves the volume
 *     scrub-settings/cluster    set by people
 *
 * Only scrub_record_store suspends.
 */
#ifndef OXBOW_CONTROL_SCRUB_SCRUB_RECORD_H
#define OXBOW_CONTROL_SCRUB_SCRUB_RECORD_H

#include "control/record/document.h"
#include "data/replication/mirror.h"

#define SCRUB_DAY_S	     UINT64_C(86400)
#define SCRUB_DURATION_MAX_S (3650 * SCRUB_DAY_S)

struct scrub_settings {
	uint64_t revision;
	uint64_t interval_s;  /* 0: no scrub starts by itself, except for a pool's import */
	uint64_t bytes_per_s; /* of those that do; 0: no limit */
};

/* `value` NULL: the defaults. */
struct scrub_settings scrub_settings_decode(const struct js *value);
struct js *scrub_settings_encode(const struct scrub_settings *s);
struct scrub_settings scrub_settings_load(const struct node *n);

struct scrub_range {
	char snapshot[POOL_NAME_MAX + 1]; /* "": the volume itself */
	uint64_t offset_bytes, len_bytes;
	bool is_unreadable; /* on every replica; else the replicas differ */
};

/* A block that several snapshots share counts once for each. */
struct scrub_result {
	uint64_t repaired_bytes, accepted_bytes, unreadable_bytes, differing_bytes;
	uint64_t
		absent_bytes; /* of the unreadable ones, at least so many are only marked as lost, and cannot be accepted */
	uint64_t request_ms; /* the latest request of a pool that it answers (struct fact_pool) */
	uint64_t replicas;   /* a hash of the pools that it compared */
	bool is_partial;     /* a replica was out of sync, and so was not read */
	uint32_t range_count;
	struct scrub_range ranges[MIRROR_FINDINGS_MAX]; /* the first that are unreadable or differ */
};

struct scrub_progress {
	bool is_running;
	bool is_by_hand;	 /* a person asked for it */
	uint64_t position_bytes; /* as in struct scrub_order */
	uint64_t bytes_per_s, done_bytes, total_bytes;
	uint64_t repaired_bytes, request_ms; /* so far, and as in the result */
};

struct scrub_record {
	uint64_t finished_ms, cancelled_ms;
	bool has_lost_blocks; /* the primary's to set and clear (replicated/parts/verify.h) */
	bool wants_scrub; /* to bring `last` up to date: set when that changes, and cleared by the end of a scrub that began later */
	struct scrub_result last;
	struct scrub_progress progress;
};

/* Whatever is missing or malformed reads as zero, so a bad record costs one more scrub. */
void scrub_record_decode(const struct js *value, struct scrub_record *out);
struct js *scrub_record_encode(const struct scrub_record *r);
/* The record of a deleted volume with this id reads as none. */
void scrub_record_load(struct node *n, const struct uuid *volume_id, struct scrub_record *out);
/* Replaces what scrub_record_load has just read. Suspends; errors are those of document_put. */
OX_CHECKED int scrub_record_store(struct node *n, const struct uuid *volume_id, const struct scrub_record *r,
				  struct node_why *why);
/* "clean", "repaired", "differs" or "damaged"; NULL: it was never scrubbed. */
const char *scrub_result_name(const struct scrub_record *r);
struct js *scrub_ranges_encode(const struct scrub_result *r);

/* What decides when a volume is scrubbed. */
struct scrub_subject {
	uint64_t created_ms;
	uint64_t request_ms; /* the latest request since then, of its pools */
	bool is_out_of_sync; /* a replica is, so a scrub would not answer the request */
	uint64_t replicas;   /* as in struct scrub_result */
};

enum scrub_reason { SCRUB_NOT_DUE, SCRUB_INTERRUPTED, SCRUB_REQUESTED, SCRUB_PERIODIC };

/* Why it is due now, if it is. *due_ms is when it is or was; 0: never. */
enum scrub_reason scrub_due(const struct scrub_settings *s, const struct scrub_subject *v,
			    const struct scrub_record *r, uint64_t now_ms, uint64_t *due_ms);

#endif
