/*
 * meta_log_format.h: the bytes of the head, the log and a snapshot, and what the log does to a client's state. Pure.
 *
 *   errors   OXE_CORRUPT; OXE_VERSION for a head of a later format
 */
#ifndef OXBOW_CONTROL_META_META_LOG_FORMAT_H
#define OXBOW_CONTROL_META_META_LOG_FORMAT_H

#include "base/text.h"
#include "control/meta/log/meta_log.h"
#include "control/meta/meta_state.h"

#define LOG_PART_MAX_BYTES (256 * KiB)
#define LOG_PARTS_MAX	   2048

/* ---- the head ---- */

struct log_part {
	uint64_t id, epoch;
	uint32_t len_bytes, crc;
};

/* A position is an offset in the whole log since the store was created. A log CRC is that of all bytes before a position. */
struct log_head {
	uint64_t store_id;
	uint64_t nonce; /* new with every swap */
	uint64_t epoch; /* the number of snapshots taken */
	uint64_t start; /* position of the first segment, or of the tail */
	uint64_t snapshot_position;
	uint32_t snapshot_log_crc, end_log_crc;
	uint32_t snapshot_count, part_count;
	struct log_part *parts; /* the snapshot's, then the log's segments */
	struct text tail;
};

void log_head_encode(const struct log_head *head, struct text *out);
OX_CHECKED int log_head_decode(const void *data, size_t len_bytes, struct log_head *out);
void log_head_free(struct log_head *head);
void log_head_add(struct log_head *head, const struct log_part *part);
uint64_t log_head_end(const struct log_head *head);

struct log_object log_part_object(uint64_t store_id, const struct log_part *part);
bool log_part_name_parse(const char *name, uint64_t *store_id, struct log_part *part);
struct log_object log_lease_object(uint64_t incarnation);
bool log_lease_name_parse(const char *name, uint64_t *incarnation);

/* ---- commands: each has a random tag, by which its writer recognises it ---- */

void log_encode_txn(struct text *out, uint64_t tag, const struct meta_txn *txn);
/* Does nothing if there is a lease with this id. Otherwise the tag becomes the lease's incarnation. */
void log_encode_grant(struct text *out, uint64_t tag, uint64_t lease, uint32_t ttl_s);
/* Does nothing to another incarnation. */
void log_encode_revoke(struct text *out, uint64_t tag, uint64_t incarnation);

/* ---- the state ---- */

struct log_lease {
	uint64_t id, incarnation;
	uint32_t ttl_s;
};

struct log_state {
	struct meta_state keys;
	struct log_lease *leases; /* oldest first */
	size_t lease_count;
};

void log_state_init(struct log_state *s, uint64_t keep_revisions);
void log_state_free(struct log_state *s);
const struct log_lease *log_state_lease(const struct log_state *s, uint64_t id);

/* Applies whole commands, and tells `done` what each came to. After an error the state can only be freed. */
OX_CHECKED int log_state_apply(struct log_state *s, const void *data, size_t len_bytes,
			       void (*done)(void *ctx, uint64_t tag, int result), void *ctx);
void log_snapshot_encode(struct log_state *s, struct text *out);
/* Into a new state. After an error it can only be freed. */
OX_CHECKED int log_snapshot_decode(struct log_state *s, const void *data, size_t len_bytes);

#endif
