/* private.h: what the files of marks/ share. */
#ifndef OXBOW_DATA_REPLICATION_MARKS_PRIVATE_H
#define OXBOW_DATA_REPLICATION_MARKS_PRIVATE_H

#include "data/replication/marks/marks.h"

enum flatten { FLATTEN_NOT_ASKED, FLATTEN_START, FLATTEN_STOP };

struct marks_private {
	struct marks pub;
	uint64_t next_ns;	  /* no mark before, unless somebody waits for it */
	uint64_t floor_cached_ns; /* when the floor went to the replicas without a flush; 0: it had one */
	uint64_t wait_budget_ns, record_budget_ns;
	/* The mark whose first round a request has carried; 0: none. It counts while the other two still hold. */
	struct {
		uint64_t mark, changes, holds;
	} carried;
	bool is_in_round; /* a request carries a mark, or the marking fiber is at one; never both */
	bool is_awaited, is_recording;
	uint32_t dropped;	 /* the set's, when it last changed */
	struct view_cache cache; /* what the in-sync replicas are to store; not known: each keeps its own */

	enum flatten flatten;
	struct kept_note {
		uint8_t *bytes;
		uint32_t len_bytes;
		uint64_t version; /* 0: nothing is to be kept */
	} notes[POOL_NOTE_REPLICA];
};

struct replica_marks_private {
	struct replica_marks pub;
	uint32_t dropped;	      /* as it has stored that for this engine */
	struct view_cache cache;      /* as it has stored it */
	struct view_cache cache_told; /* the same, or what it has refused while it had stored none */
	/* What it was told in this session. */
	uint64_t versions[POOL_NOTE_REPLICA], epoch;
	enum flatten flatten;
};

static inline struct marks_private *marks_of(const struct mirror *m)
{
	return (struct marks_private *)m->marks;
}

static inline struct replica_marks_private *replica_marks_of(const struct mirror_replica *r)
{
	return (struct replica_marks_private *)r->marks;
}

/* ---- stored.c ---- */

/* Of the in-sync replicas. Nobody can know of a floor above it. UINT64_MAX: none is known. */
uint64_t lowest_mark(const struct mirror *m);
/* In a hold, once the replicas have been flushed. */
void cache_renew(struct mirror *m);
bool cache_is_told(const struct mirror_replica *r);
/* Does the set name the layer of each stored bookmark? */
bool bookmarks_are_recorded(const struct mirror *m);

#endif
