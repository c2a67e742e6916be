/* private.h: what the files of changes/ share. */
#ifndef OXBOW_DATA_REPLICATION_CHANGES_PRIVATE_H
#define OXBOW_DATA_REPLICATION_CHANGES_PRIVATE_H

#include "data/replication/changes/changes.h"

/* What the gathered lists say. It lasts until the resync ends, and no replica is added or removed meanwhile. */
struct gathered {
	struct replica_regions narrowed; /* in these only the extents are unsettled, */
	struct replica_regions exempt;	 /* except in these */
	bool has_damage;
	struct extent_list extents;
	struct recent_list lists[VIEW_REPLICAS_MAX];
};

struct changes_private {
	struct changes pub;

	struct replica_regions used_before;
	struct replica_regions clearing; /* no longer active, and still stored on the replicas */
	struct replica_regions storing;	 /* some replicas may have stored them already, and all are to */
	uint32_t *pin_counts;		 /* by region; NULL until there is a pin */
	struct list pins;
	uint64_t changes_before; /* marks->changes when `used` was last emptied */
	uint64_t resend_ns;	 /* 0: no resend is due */
	bool wants_cover;	 /* a change waits in changes_cover */
	uint64_t cover_failures; /* how often that could not be stored, */
	int cover_err;		 /* and why, the last time */
	uint64_t drained;	 /* gate->drains, when all was last cleared for one */

	uint8_t *sources; /* by region, as sets; NULL: none was named */
	uint32_t compared_first, compared_count;
	struct gathered *gathered; /* NULL: the resync compares whole regions */

	struct lists {
		uint64_t number;	   /* the last that a change or a cut was given */
		bool wants_flag, has_flag; /* REPLICA_CUT_CACHES; the second: durably, on all */
		bool has_grown;		   /* since the cut */
		bool has_own_writes;	   /* that no flush may have followed */
		bool is_busy;		   /* they are not known to be durably empty, and without the flag */
		uint64_t changed_ns, retry_ns;
		struct {
			uint64_t number; /* 0: there is nothing to trim */
			uint64_t made_ns;
			uint64_t changes; /* marks->changes, once all that began before it have ended */
		} cut;
	} lists;
};
static_assert(VIEW_REPLICAS_MAX <= 8, "a set of replicas fits a byte");

static inline struct changes_private *changes_of(const struct mirror *m)
{
	return (struct changes_private *)m->changes;
}

static inline struct replica_changes *replica_changes_of(const struct mirror_replica *r)
{
	return (struct replica_changes *)r->changes;
}

/* ---- lists.c ---- */

/* When lists_step has work; UINT64_MAX: not before a kick. */
uint64_t lists_due_ns(const struct mirror *m);
/* These suspend. */
int lists_step(struct mirror *m);
int lists_drain(struct mirror *m);
bool lists_agree(struct mirror *m);

/* ---- unsettled.c ---- */

void gathered_free(struct mirror *m);
/* These suspend. The first also adds the list's ranges to `extents`. */
int list_fetch(struct mirror_replica *r, const struct uuid *layer_id, struct recent_list *list,
	       struct extent_list *extents);
bool lists_gather(struct mirror *m);

#endif
