/*
 * labels.h: the labels of local and replicated volumes, and selectors over them.
 *
 *     labels/VOLUME    {"format", "labels": {KEY: VALUE}, "since": {KEY: milliseconds since 1970}}
 *
 * Each replica keeps a copy with its volume's record, as "labels" and "labels_left_out".
 *
 * A selector is a list of conditions that must all hold: "tier=db", "tier!=db", "tier" (it has that key) and "!tier".
 */
#ifndef OXBOW_CONTROL_RECORD_LABELS_H
#define OXBOW_CONTROL_RECORD_LABELS_H

#include "control/js.h"
#include "control/record/record.h"

#define LABELS_MAX	    32u /* of one volume */
#define LABEL_KEY_MAX	    127u
#define LABEL_VALUE_MAX	    63u
#define LABEL_SELECTOR_SIZE 320

/* A snapshot cap (volume/snapshot_cap.h) is made of labels, so that replicas, backups and StorageClasses carry it. */
#define LABEL_CAP_COUNT "snapshot-cap/count"
#define LABEL_CAP_SIZE	"snapshot-cap/size"
/* With any value but "false", the volume cannot be deleted. A label for the same reason. */
#define LABEL_PROTECTED "deletion/protected"
/* With any value but "false", several hosts may write to the volume at once. */
#define LABEL_SHARED "writers/shared"
/* Its value if an upgrade has found several hosts writing, until a person sets another. */
#define LABEL_SHARED_UNCONFIRMED "unconfirmed"
/* `labels` may be NULL. */
bool labels_declare_shared(const struct js *labels);
/* The value of one of these. 0: it is missing or invalid. `labels` may be NULL. */
uint64_t label_number(const struct js *labels, const char *key);

/* An object of strings, valid until the caller suspends; NULL: it has none. Does not suspend. */
const struct js *labels_of(const struct node *n, const struct uuid *volume_id);
/* When that label got its present value; 0: the volume lacks it. Does not suspend. */
uint64_t label_since_ms(const struct node *n, const struct uuid *volume_id, const char *key);

/* `changes` is an object: a string sets a label, and null removes it. OXE_INVAL. Does not suspend. */
OX_CHECKED int labels_check(const struct js *changes, struct node_why *why);
/* Checks and applies them; other labels stay. Suspends. */
OX_CHECKED int labels_change(struct node *n, const struct uuid *volume_id, const struct js *changes,
			     struct node_why *why);
/* 0: the table has every label that the metastore holds for the volume. OXE_NOTREADY otherwise, as a conflict if it is only behind. Suspends. */
OX_CHECKED int labels_confirm(struct node *n, const struct uuid *volume_id, struct node_why *why);
/* For a deleted volume. Best effort: a record that stays selects nothing. Suspends. */
void labels_forget(struct node *n, const struct uuid *volume_id);

/* Of the labels' record; 0: there is none. Does not suspend. */
uint64_t labels_revision(const struct node *n, const struct uuid *volume_id);
/* Adds `labels` (may be NULL) to the record that replicas keep, as far as its text stays within `max_bytes`. Those that put the volume under
 * a schedule come first. Returns how many were left out, which the record says too. Pure. */
size_t labels_keep(struct js *record, const struct js *labels, size_t max_bytes);
/* Stores the labels of such a record again, before its volume is recovered. Invalid ones are dropped. Suspends. */
OX_CHECKED int labels_recover(struct node *n, const struct uuid *volume_id, const struct js *record,
			      struct node_why *why);

/* Checks a selector as people type it, and writes the form that the functions below take. OXE_INVAL. */
OX_CHECKED int label_selector_parse(const char *text, char out[LABEL_SELECTOR_SIZE], struct node_why *why);
/* `labels` may be NULL. The empty selector matches everything. */
bool label_selector_matches(const char *selector, const struct js *labels);
/* When the last of the volume's labels that the selector names was set. Does not suspend. */
uint64_t label_selector_since_ms(const struct node *n, const struct uuid *volume_id, const char *selector);

#endif
