/*
 * document.h: metastore records that the table of facts keeps as plain JSON, for the folder that owns them to decode.
 *
 *     KIND/NAME    {"format": 1, ...}
 *
 * NAME is any key text, and may contain slashes. The values come from outside, so the owner checks each field that it reads.
 *
 *   who owns memory   the table. A document and its value are valid until the caller suspends, and are never modified
 */
#ifndef OXBOW_CONTROL_RECORD_DOCUMENT_H
#define OXBOW_CONTROL_RECORD_DOCUMENT_H

#include "control/js.h"
#include "control/record/record.h"

/*    name          key prefix */
#define DOCUMENT_KINDS(X)                                                                                    \
	X(TARGET, "target/")                                                                                 \
	X(JOB, "job/")                                                                                       \
	X(LAST_BACKUP, "last-backup/")                                                                       \
	X(RESTORE, "restore/")                                                                               \
	X(INSTANT, "instant/")                                                                               \
	X(STANDBY, "standby/")                                                                               \
	X(REVERT, "revert/")                                                                                 \
	X(SCHEDULE, "schedule/")                                                                             \
	X(SCHEDULE_RUN, "schedule-run/")                                                                     \
	X(REACH, "reach/")                                                                                   \
	X(HOST_PATHS, "path/")                                                                               \
	X(LABELS, "labels/")                                                                                 \
	X(KEY_ROTATION, "key-rotation/")                                                                     \
	X(ETCD, "etcd/")                                                                                     \
	X(PLACEMENT_LOCK, "placement-lock/")                                                                 \
	X(REBALANCE, "rebalance/")                                                                           \
	X(BACKGROUND, "background/")                                                                         \
	X(SHARE, "share/")                                                                                   \
	X(TOKEN, "token/")                                                                                   \
	X(SSO, "sso/")                                                                                       \
	X(CHANNEL, "channel/")                                                                               \
	X(OUTBOX, "outbox/")                                                                                 \
	X(PAST, "past/")                                                                                     \
	X(BROKEN_MOUNT, "broken-mount/")                                                                     \
	X(SCRUB, "scrub/")                                                                                   \
	X(SCRUB_SETTINGS, "scrub-settings/")

enum document_kind {
#define DOCUMENT_ENUM(name, prefix) DOCUMENT_##name,
	DOCUMENT_KINDS(DOCUMENT_ENUM)
#undef DOCUMENT_ENUM
		DOCUMENT_KIND_COUNT
};

/* How a request to create one has succeeded (V21). */
enum creation {
	CREATION_NEW,
	CREATION_FOUND,
	CREATION_DIFFERS, /* this request made it, and it has other settings by now */
};

struct document {
	struct list link;
	struct hnode by_key;
	enum document_kind kind;
	uint64_t revision;
	uint64_t since_ns; /* when the table got that revision */
	struct js *value;
	char name[]; /* the key without its prefix */
};

/* ---- reading the table. None suspends; `f` may be NULL, as node_facts() is until the metastore has been read ---- */

/* NULL: there is none. */
const struct document *document_find(const struct facts *f, enum document_kind kind, const char *name);
const struct document *document_find_id(const struct facts *f, enum document_kind kind,
					const struct uuid *id);
/* The next one of that kind, in no particular order; `after` NULL: the first. */
const struct document *document_next(const struct facts *f, enum document_kind kind,
				     const struct document *after);
/* NOLINTBEGIN(bugprone-macro-parentheses): `d` is declared here */
#define document_for_each(d, f, kind)                                                                        \
	for (const struct document *d = document_next(f, kind, NULL); d; d = document_next(f, kind, d))
/* NOLINTEND(bugprone-macro-parentheses) */
size_t document_count(const struct facts *f, enum document_kind kind);
/* Differs from its earlier values whenever a document of that kind has come, gone or changed. */
uint64_t document_changes(const struct facts *f, enum document_kind kind);

/* Fields of a value. What is missing or of another type reads as "", 0 or nil. */
const char *document_text(const struct js *value, const char *field);
bool document_is(const struct js *value, const char *field, const char *text);
uint64_t document_u64(const struct js *value, const char *field);
struct uuid document_uuid(const struct js *value, const char *field);
/* The first element of a list whose field has this text. NULL: there is none. */
struct js *document_element(const struct js *list, const char *field, const char *text);

/* ---- writing ---- */

void document_key(char key[FACT_KEY_SIZE], enum document_kind kind, const char *name);
/* For a transaction of several keys: adds "format", frees `value` and returns its text, to be free()d. */
char *document_encode(struct js *value);
/* As node_meta_put: replaces the record of `revision` (0: there must be none). Frees `value`; NULL deletes. Suspends. */
OX_CHECKED int document_put(struct node *n, enum document_kind kind, const char *name, struct js *value,
			    uint64_t revision, struct node_why *why);

/* ---- for facts.c ---- */

bool document_key_is(const char *key);
OX_CHECKED int documents_apply(struct facts *f, const struct meta_entry *e, uint64_t now_ns);
void documents_free(struct facts *f);

#define DOCUMENT_SCRUB_SETTINGS_NAME "cluster"
/* Did the volume's last stored scrub leave blocks that differ between its replicas (scrub/scrub_record.h)? */
bool document_scrub_differs(const struct facts *facts, const struct uuid *volume_id);

#endif
