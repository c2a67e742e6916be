/* mirror_lists.h: the replicas' recent lists. mirror_lists.c keeps them short, and mirror_gather.c uses them. Private to the mirror. */
#ifndef OXBOW_DATA_MIRROR_MIRROR_LISTS_H
#define OXBOW_DATA_MIRROR_MIRROR_LISTS_H

#include "data/mirror/mirror_recent.h"
#include "data/replica/replica.h"

struct request;

struct mirror_lists {
	bool is_on;	 /* every replica in the view keeps one, and is sent no intents */
	uint64_t number; /* the last that a change or a cut was given */

	bool wants_flag, has_flag; /* REPLICA_CUT_CACHES; the second: durably, on all */
	bool has_rejections;	   /* a list may */
	bool has_grown;		   /* since the cut */
	bool has_own_writes;	   /* that no flush may have followed */
	bool is_busy;		   /* they are not known to be durably empty, and without the flag */
	uint64_t changed_ns, retry_ns;
	struct {
		uint64_t number; /* 0: there is nothing to trim */
		uint64_t made_ns;
		uint64_t changes; /* progress.changes, once all that began before it have ended */
	} cut;

	bool must_gather;	 /* before anything is read or resynced */
	struct narrowing *found; /* NULL: the resync compares whole regions */
};

/* ---- mirror_lists.c. Only the last three suspend ---- */

/* It has just been opened, or salvaged. */
void mirror_lists_hear(struct copy *c, bool is_news);
/* The lists have been read, and one of them had this number. */
void mirror_lists_gathered(struct mirror *m);
void mirror_lists_number_seen(struct mirror *m, uint64_t number);
/* A change that began before the cut has ended. */
void mirror_lists_cut_delay(struct mirror *m);
/* For a client's change whose blocks are locked and equal on all replicas. */
void mirror_lists_number(struct mirror *m, struct request *q);
/* Inside the gate, each time before the replicas are asked for that change. True: it must be written through. */
bool mirror_lists_prepare(struct mirror *m, struct request *q, bool may_be_cached);
/* What goes among its flags. */
unsigned mirror_lists_tag(const struct mirror *m, const struct request *q);
/* The engine itself has written to a head. */
void mirror_lists_written(struct mirror *m);
/* When mirror_lists_step has work; UINT64_MAX: not before a kick. */
uint64_t mirror_lists_due_ns(const struct mirror *m);
/* By the intents fiber. */
void mirror_lists_step(struct mirror *m);
OX_CHECKED int mirror_lists_drain(struct mirror *m);
/* In a hold: decides whether lists are kept, and if so flushes the replicas. False: not all of them answered. */
bool mirror_lists_agree(struct mirror *m);

/* ---- mirror_gather.c. Only the first three suspend ---- */

/* In a hold: narrows the resync to the lists, if that is due. False: not all of them answered. */
bool mirror_lists_gather(struct mirror *m);
/* In a hold, before that layer is sealed. False: the same. */
bool mirror_lists_keep(struct mirror *m, const struct uuid *seal_id);
/* By a rebuild, before it changes the replica's old head. True: it has just read the lists of that replica and of all members. */
bool mirror_departure_fetch(struct copy *c);

/* The resync has ended. */
void mirror_narrowing_end(struct mirror *m);
/* The replicas may differ anywhere in this region, whatever their lists say. */
void mirror_narrowing_exempt(struct mirror *m, uint32_t region);
/* The resync is also to repair a block that a replica could not read, which no list names. */
void mirror_narrowing_damage_note(struct mirror *m);
/* The first part of the range that waits for the resync. It is empty, and lies at the range's end, if there is none. */
struct recent_extent mirror_unsettled_next(const struct mirror *m, uint64_t begin_bytes, uint64_t end_bytes);
/* V19: whose version of a block counts, where the other rules choose `source`, and the members `except` cannot read it.
 * NULL: the lists do not tell the members apart. */
struct copy *mirror_newest_source(struct copy *source, uint64_t offset_bytes, uint32_t except);

#endif
