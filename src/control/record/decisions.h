/*
 * decisions.h: what a volume's records say against hosts and replicas, in a form that only grows (V25). Pure.
 *
 * Replicas keep it with the volume's record. Of two versions the merge is the later one, so a metastore that went back in time is recognised and
 * corrected (replicated/parts/decided.h). A lease has its own order (lease.h).
 *
 * The access list and the reservation are too large for that record, and any node may change them. So the primary numbers each state
 * of the two that it sees. That *version* is in the metastore under note/VOLUME/3, which is deleted with the volume.
 */
#ifndef OXBOW_CONTROL_RECORD_DECISIONS_H
#define OXBOW_CONTROL_RECORD_DECISIONS_H

#include "control/js.h"
#include "data/replication/record/keepsake.h"

#define NOTES_VERSIONED	   KEEPSAKE_NOTE /* the kinds below this one */
#define NOTES_VERSION_KIND POOL_NOTE_REPLICA

/* All zero: the volume has never had a note. */
struct notes_version {
	uint64_t serial;
	uint64_t digests[NOTES_VERSIONED];
	bool is_kept; /* by every in-sync replica; only in the metastore */
};

/* 0 for no note. */
uint64_t note_digest(const void *note, size_t len_bytes);
struct js *notes_version_encode(const struct notes_version *version);
/* What is missing or wrong is 0. */
struct notes_version notes_version_decode(const struct js *object);

/* The in-sync replicas that a salvage went on without. All zero: there was none, or they are not known. */
struct overruled {
	uint64_t epoch;	  /* that each of them has stored, so any later primary of theirs has a higher one */
	uint64_t members; /* overruled_members */
};

uint64_t overruled_members(uint64_t members_hash);
/* Does a replica that keeps this set hold nothing but what the salvage gave up? */
bool overruled_covers(const struct overruled *o, const struct view *kept);
void overruled_encode(const struct overruled *o, struct js *record);
struct overruled overruled_decode(const struct js *record);

struct decisions {
	uint64_t created_wall_ns; /* of the volume: an id can be used again */
	uint64_t replaced_wall_ns;
	struct overruled overruled;
	struct notes_version notes;
};

struct fact_volume;

/* `notes` may be NULL. */
struct decisions decisions_of(const struct fact_volume *f, const struct notes_version *notes);
struct decisions decisions_of_keepsake(const struct keepsake *kept);
/* True: `other` knew more. Those of a later volume replace all, and those of an earlier one count for nothing. */
bool decisions_merge(struct decisions *d, const struct decisions *other);
/* Gives the record what it lacks of them. False: nothing. */
bool decisions_apply(const struct decisions *d, struct fact_volume *f);

#endif
