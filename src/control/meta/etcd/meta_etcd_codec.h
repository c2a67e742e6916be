/*
 * meta_etcd_codec.h: what is asked of etcd and what it answers, as the JSON of its gateway. Pure: no I/O.
 *
 * Keys and values travel as base64, 64-bit numbers as strings, and what is zero, false or empty is left out. Our keys lie under a prefix of
 * their own, the `space`, which is put before them here and taken off again. What comes from a server is data: it is checked to be what
 * meta.h allows, and OXE_PROTO if it is not.
 *
 *   who owns memory   requests are returned to be free()d; a list that was filled belongs to the caller, and is empty after an error
 */
#ifndef OXBOW_CONTROL_META_META_ETCD_CODEC_H
#define OXBOW_CONTROL_META_META_ETCD_CODEC_H

#include "control/meta/meta.h"
#include "control/meta/meta_fault.h"

struct meta_query;

#define ETCD_WORDS_SIZE 160

/* ---- requests ---------------------------------------------------------------------------------------------------------- */

/* The keys of a query that come after `after`, at most `limit` of them. */
char *etcd_range_text(const char *space, const struct meta_query *query, const char *after, uint64_t revision,
		      uint32_t limit);
/* The most recently written keys with that prefix, as of a revision. */
char *etcd_newest_text(const char *space, const char *prefix, uint64_t revision);
char *etcd_txn_text(const char *space, const struct meta_txn *txn);
char *etcd_watch_text(const char *space, const char *prefix, uint64_t from_revision);
char *etcd_compact_text(uint64_t revision);
char *etcd_lease_text(uint64_t lease, uint32_t ttl_s); /* ttl_s 0: left out */

/* ---- answers ------------------------------------------------------------------------------------------------------------- */

/* Adds to the list. Its revision becomes that of the store at that moment, its `more` whether there is more than the limit let through. */
OX_CHECKED int etcd_range_read(const char *space, const char *text, size_t len_bytes, struct meta_list *out);
/* OXE_DIFFERS: a compare does not hold. */
OX_CHECKED int etcd_txn_read(const char *text, size_t len_bytes, uint64_t *revision);
/* *ttl_s is 0 if there is no such lease. Of grant, keepalive and timetolive. */
OX_CHECKED int etcd_lease_read(const char *text, size_t len_bytes, uint32_t *ttl_s);
/* Of anything that succeeded and says no more. */
OX_CHECKED int etcd_done_read(const char *text, size_t len_bytes);
/* The answer to etcd_newest_text as a checksum of those keys, their values and revisions, and the number of all keys. */
OX_CHECKED int etcd_newest_read(const char *space, const char *text, size_t len_bytes, uint32_t *crc);
/* A member's own state, and the alarm that etcd has raised, if any. OXE_NOTREADY: it knows no leader. */
OX_CHECKED int etcd_status_read(const char *text, size_t len_bytes, bool *is_leader,
				enum meta_fault_kind *alarm);

/* A refusal: what it says in words, and the code meta.h has for it. OXE_INDOUBT: it does not say that nothing was done or will be.
 * `status` is that of HTTP. *fault: the lasting cause that it names, if any. */
int etcd_refusal_read(long status, const char *text, size_t len_bytes, char words[ETCD_WORDS_SIZE],
		      enum meta_fault_kind *fault);

struct etcd_news { /* one line of a watch */
	struct meta_list changes;
	bool is_part; /* changes of the last revision may follow in the next line */
	bool is_over; /* nothing follows: etcd ended the watch */
	bool is_compacted;
};
OX_CHECKED int etcd_news_read(const char *space, const char *text, size_t len_bytes, struct etcd_news *out);

#endif
