/*
 * marks.h: what each replica stores about its volume: the set, the volume's record, and how far it has got.
 *
 *     metadata copy   the note that holds all this (record/keepsake.h). It is written only here, so an older
 *                     one never overtakes a newer one. Storing it flushes the replica
 *     mark            a number that only grows: the epoch in its high half, and a counter in its low half
 *     whole mark      the last mark at which the replica had every acknowledged write
 *     floor           a mark that every active replica has stored
 *     change          anything that the next mark has to follow
 *
 * Marking takes two rounds: every active replica stores the new mark, and then each stores it as the floor. A crash
 * in between leaves replicas with different marks, but none below any floor. So only a replica that went back in
 * time is below one (V14), and rollback/ judges them by that.
 *
 *     after                                   a mark follows
 *     a cached write, zero or trim            within mark_interval_ns
 *     a flush or a durable write              before the reply, within a budget; else as above
 *     a change of the snapshots or the size   before the reply
 *
 * A flush or a durable write with no other request in flight *carries* the first round, so that one device flush
 * serves both. The second is then written without a flush: it survives a kill, and the next commit or a flush after
 * 2 s makes it durable. The floor also goes to the metastore, the only witness if every reachable replica went back.
 *
 * Marks exist because a disk that was restored from an image looks healthy, and writes do not change epochs.
 * A mark costs each replica two journal records and two flushes, hence the budget: a burst of 16 flushes or 8
 * durable writes, and then one a second. The flush after 2 s is left out if the metastore has the floor by
 * then. If a power cut takes that floor, the marks still differ: a replica that is a mark behind another is
 * no resync source where only the other has an intent.
 *
 * The metastore gets the floor with each change of the set, when the volume turns quiet, and once a minute
 * under load. For an offline replica, the id of the layer that was sealed at its departure carries its mark.
 *
 * While no client waits for marks, those of all volumes fall on the same instants, so they share their flushes.
 *
 * Invariants: the floor never falls, except in a salvage. While a replica is reserved, neither marks nor the floor
 * rise (V23). Every active replica stores a set before anything is acknowledged under it.
 */
#ifndef OXBOW_DATA_REPLICATION_MARKS_H
#define OXBOW_DATA_REPLICATION_MARKS_H

#include "data/replication/request/request.h"

struct marks {
	uint64_t floor; /* the set's own may be behind */
	uint64_t last;	/* the highest that was given out or seen */
	bool is_marking;
	/* Changes so far; those that the last mark follows; and those that a floor follows. */
	uint64_t changes, changes_marked, changes_flushed;
	/* V11: writes that were acknowledged from a cache, and how many of them were flushed since. */
	uint64_t cached_writes, cached_writes_flushed;

	/* The extents that were changed since `mark` was chosen, the oldest first: about half a second of writes. */
	struct marks_recent {
		struct extent_list list;
		uint64_t mark;
		uint64_t gaps; /* changes that the list lacks: it was full, or they were a resync's */
	} recent;

	/* What the metastore had when this engine claimed the set, or salvaged it. */
	uint64_t claim_epoch, claim_floor;
	uint64_t in_sync_epoch,
		in_sync_hash;	    /* since which the in-sync replicas were the same, and which those are */
	struct uuid revert_head_id; /* of the last revert, which has not changed since then either */
};

struct replica_marks {
	bool is_known;
	uint64_t mark, whole_mark; /* as it reported or accepted them last */
	bool is_ahead;		   /* it is not in sync, and has writes that those which are lack */
	struct bookmark bookmark,
		bookmark_stored; /* of its rebuild: the latest, and the one that it has stored */
};

void marks_init(struct mirror *m);
void marks_free(struct mirror *m);
void marks_replica_init(struct mirror_replica *r);
/* Tells the replicas their other notes, and whether to flatten. */
void marks_tell_fiber(void *arg);

/* Every mark of that epoch is above this, and every mark of an earlier one below. */
static inline uint64_t epoch_mark(uint64_t epoch)
{
	return epoch << 32;
}

/* A floor at the start of an epoch is no mark: it was raised because a replica is ahead. */
static inline bool floor_is_mark(uint64_t floor)
{
	return (uint32_t)floor != 0;
}

/* False until the owner has given a record (mirror_keep). Until then nothing is stored. */
bool marks_are_kept(const struct mirror *m);
bool marks_record_differs(const struct mirror *m, const struct keepsake *kept);
/* Has every in-sync replica been given the present record? */
bool marks_record_is_stored(const struct mirror *m);

/* ---- after changes ---- */

/* The replicas' content or metadata has changed, so a mark follows soon. */
void marks_changed(struct mirror *m);
/* A client's change has ended, whatever its result. The mark waits a moment for a flush that may carry it. */
void marks_written(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes, bool is_cached);
/* The engine has written to the heads; with a length of 0, in places that are not listed. */
void marks_recent_add(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes);
/* A mark that is due does not wait for its interval. */
void marks_hurry(struct mirror *m);
/* Both suspend, outside the gate, until a mark follows every change so far. The second counts a change first. */
void marks_wait(struct mirror *m);
void marks_change_wait(struct mirror *m);

/* ---- marks that clients' requests carry ---- */

/* q.call is the client's flush or write, and NULL for a mark by itself. */
struct mark_request {
	struct request q;
	uint64_t mark, whole_mark; /* 0: each replica's stays what it is */
	bool may_carry, has_carried;
	bool is_cached; /* it only raises the floor, which may wait for the next flush */
};

/* As request_ask. In the first round it may set q->mark meanwhile. Then the replicas' `send` must end with
 * marks_send, which stands for the flush. Both suspend. */
void marks_carry(struct mirror *m, struct mark_request *q);
int marks_send(struct mirror_replica *r, struct request *request);
/* Before a flush or a durable write is answered: suspends for its mark, if the budget allows. For a flush,
 * `flushed_writes` is what cached_writes was when it began. */
void marks_promise(struct mirror *m, const struct mark_request *q, uint64_t flushed_writes);

/* ---- in a hold. All suspend. False: not all of them answered ---- */

/* Every active replica stores the set. */
bool marks_set_store(struct mirror *m, bool has_resync);
/* Before others leave: those of `set` that have every write say so durably. */
bool marks_whole_store(struct mirror *m, uint32_t set);
/* V22: every in-sync replica stores who was dropped. */
bool marks_drops_store(struct mirror *m);

/* ---- events ---- */

void marks_opened(struct mirror_replica *r);
void marks_set_changed(struct mirror *m, bool is_claim, bool is_salvage);
void marks_role_changed(struct mirror_replica *r);
/* What the judge of an open has learnt (rollback/). */
void marks_seen(struct mirror *m, uint64_t mark);
void marks_floor_seen(struct mirror *m, uint64_t floor);
void marks_ahead_note(struct mirror_replica *r, bool is_ahead, uint64_t mark);
void marks_hear(struct mirror_replica *r, uint64_t mark, const struct view_progress *kept);

/* ---- the mark at which a replica left ---- */

/* An id for the layer that is sealed when replicas leave. It carries their mark. */
struct uuid marks_departure_id(struct mirror *m);
/* False: that is not known. */
bool marks_departure_mark(const struct mirror_replica *r, uint64_t *mark);
/* It is older than it was when it left, so it has missed more than the set says. */
bool replica_went_back(const struct mirror_replica *r);

/* ---- bookmarks (rebuild/bookmark.c) ---- */

/* It is stored with the next mark. NULL: the replica cannot store one, and its series ends. */
void marks_bookmark_set(struct mirror_replica *r, const struct bookmark *bookmark);
/* Puts the floor and the stored bookmarks into a copy of the view. */
void marks_view_update(const struct mirror *m, struct view *next);

/* ---- for whom replicas cache writes (V11) ---- */

/* May a write stay in the caches, for a client on the machine of this in-sync replica? If not, a later one may. */
bool marks_cache_allow(const struct mirror_replica *local);
/* The replicas that have cached nothing for a client that may still run. */
uint32_t marks_without_clients(const struct mirror *m);

#endif
