/*
 * view.h: which copies of a volume are in sync: one record, changed by compare-and-swap alone (design idea 3, V1-V3).
 *
 *     epoch      only grows: every change of the record by an engine that matters to others is a higher one
 *     engine     who has the volume; nil: nobody ever had
 *     replicas   every copy the volume is known to have, in no order that means anything, each in one of three roles:
 *
 *                              join: the change, then a new head on it
 *                    ABSENT ------------------------------------------> JOINING
 *                      ^  ^                                                |  |
 *                      |  +------------------------------------------------+  | the chain below its head is whole
 *                      |            lost, or failed: the change, then         v
 *                      +------------------------------------------------- MEMBER
 *                                   the others seal their heads
 *
 *     MEMBER     has every acknowledged write, and is read
 *     JOINING    gets every write, and is not read: what is below its head is being copied
 *     ABSENT     gets nothing. seal_id is the layer that the others sealed when it left, so that its head and that layer
 *                differ in the regions `missed` alone; nil: nobody knows, and all that it has is compared, layers that both have included
 *
 * A change that moves a copy names a layer in `seals`. No write is accepted under such a view until the members have sealed
 * their heads as these layers, in their order, and a joining copy has begun its new head upon the one named join_id. Whoever
 * finds such a record, after a crash, does it before anything else; doing it again is no harm.
 *
 * `revert_layer_id`: the members are going back to that layer, and some may have and others not. Nothing is read, written or sealed until
 * all have, and the view says so by forgetting it. Copies that are not members cannot follow: who was joining begins anew, and what an
 * absent one has is compared whole. `revert_head_id` stays: the same revert asked for again is one that was done.
 *
 * `must_wait`: a copy was put out by an engine that could not fence it, and an older engine may have a lease to read from it
 * (V5). Taken back once the lease has run out.
 *
 * `has_majority_rule`: a majority of the members may have gone on without the others, and only their keepsakes say so (V22, membership/membership.h).
 *
 * `is_reserved`: the engine works without this member, but acknowledges nothing meanwhile, so to everybody else it is one still (V23,
 * membership/membership.h).
 *
 * In bytes: little-endian, a version and a CRC-32C in front, checked like anything from outside (view_format.h).
 */
#ifndef OXBOW_DATA_ENGINE_VIEW_H
#define OXBOW_DATA_ENGINE_VIEW_H

#include "data/replica/regions.h"

#define VIEW_REPLICAS_MAX 8u
#define VIEW_SEALS_MAX	  8u
#define VIEW_BYTES_MAX	  (32 * KiB)

static_assert(VIEW_SEALS_MAX >= VIEW_REPLICAS_MAX, "see mirror_plan.h");

enum view_role { VIEW_MEMBER = 1, VIEW_JOINING, VIEW_ABSENT };
const char *view_role_name(enum view_role role); /* "member", "joining", "absent" */

#define BOOKMARK_UNIT_BYTES (64 * KiB)

/* How far a rebuild has got (rebuild/bookmark.c). All zero: there is none. */
struct bookmark {
	uint32_t series; /* the epoch of the replica's first one */
	uint32_t layer_stamp;
	struct uuid layer_id;
	uint64_t offset_bytes; /* a multiple of BOOKMARK_UNIT_BYTES */
	bool is_in_head; /* the replica has not sealed that layer yet, and the offset holds for its old head too */
	bool is_rescued; /* V20: the replica has no block that the members need */
};

bool bookmark_equal(const struct bookmark *a, const struct bookmark *b);

struct view_replica {
	struct uuid pool_id;
	enum view_role role;
	bool is_reserved;	       /* ABSENT */
	struct uuid seal_id;	       /* JOINING, ABSENT */
	struct uuid join_id;	       /* JOINING */
	uint32_t missed_shift;	       /* a region of `missed` is 1 << missed_shift bytes */
	struct replica_regions missed; /* JOINING, ABSENT, with a seal_id */
	struct bookmark bookmark;      /* JOINING, ABSENT */
};

/* For whom a replica may hold writes that are not flushed (V11, trust/trust.h). */
struct view_cache {
	bool is_known;		      /* a set may not say */
	struct uuid pool_id, boot_id; /* the clients on that pool's machine, in that boot; nil: nobody */
};

/* Progress marks (V14, marks/marks.h). All zero in a view that was stored without them. */
struct view_progress {
	uint64_t floor; /* every member and joining replica has durably held this mark, or a later one */
	/* Not 0: the store of views was found to have gone back in time, and the replica list is as of this epoch. It is not trusted until every member
	 * has answered and none knows a later one. */
	uint64_t restored_epoch;
	union {
		/* In the store of views. Not 0: every view since this epoch has had the same members. Claims alone count the epoch up. */
		uint64_t members_epoch;
		uint64_t mark; /* in a keepsake: the last that this replica was given */
	};
	uint64_t whole_mark; /* only in a keepsake: the last mark at which it had every acknowledged write */
	struct view_cache cache; /* only in a keepsake */
};

struct view {
	struct uuid volume_id, engine_id;
	uint64_t epoch;
	bool must_wait, has_majority_rule;
	uint8_t dropped; /* only in a keepsake: replicas, by bit, that were dropped without the store of views */
	uint32_t seal_count, replica_count;
	struct uuid seals[VIEW_SEALS_MAX];
	struct uuid revert_layer_id; /* nil: no revert is under way */
	struct uuid
		revert_head_id; /* what the new head is called, of this one or of the last; nil: there never was one */
	struct view_progress progress;
	struct view_replica replicas[VIEW_REPLICAS_MAX];
};

/* OXE_INVAL: two of one pool, no member, a joining one without join_id, or beside a revert, a seal twice, a count beyond its maximum ... */
OX_CHECKED int view_check(const struct view *v);
/* VIEW_BYTES_MAX bytes are enough. Returns how many. */
size_t view_encode(const struct view *v, uint8_t *bytes);
/* OXE_CORRUPT, OXE_VERSION. */
OX_CHECKED int view_decode(const uint8_t *bytes, size_t len_bytes, struct view *out);

uint32_t view_count(const struct view *v, enum view_role role);
/* The same for views with the same members, in whatever order. */
uint64_t view_members_hash(const struct view *v);
/* It is absent, and nothing is believed of what it has. */
void view_replica_unknown(struct view_replica *r);
/* NULL: it is none of them. */
struct view_replica *view_find(struct view *v, const struct uuid *pool_id);

/* Reserved replicas, by bit. */
uint32_t view_reserved(const struct view *v);
/* Makes it what it means to another engine: reserved replicas are members, and lack the layers that were sealed meanwhile. */
void view_reserved_restore(struct view *v);
/* Makes a keepsake's view fit for the store of views: dropped replicas are absent. */
void view_dropped_remove(struct view *v);

static inline bool view_is_reverting(const struct view *v)
{
	return !uuid_is_nil(&v->revert_layer_id);
}

static inline bool view_role_is_in(enum view_role role)
{
	return role == VIEW_MEMBER || role == VIEW_JOINING;
}

/* Where views are kept. The control path provides it; data/ knows no metastore. Calls suspend. */
struct view_store {
	/* *revision names what was read. OXE_NOENT; OXE_NOTREADY: it cannot be asked now. */
	int (*get)(struct view_store *s, const struct uuid *volume_id, struct view *out, uint64_t *revision);
	/* In place of what `revision` names. OXE_DIFFERS: something else is there. OXE_NOTREADY: nothing was done. OXE_INDOUBT: it
	 * may have been done, or be done at any time from now on; the same call again settles it. */
	int (*swap)(struct view_store *s, const struct view *v, uint64_t revision, uint64_t *new_revision);
};

/* Has the view that is kept there now a copy in that pool? No, if there is no view. OXE_NOTREADY. */
OX_CHECKED int view_store_has_copy(struct view_store *s, const struct uuid *volume_id,
				   const struct uuid *pool_id, bool *yes);

#endif
