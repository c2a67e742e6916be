/*
 * changes.h: where the replicas may differ (V6), and whose version counts there. tests/model/recent.pml is the model.
 *
 *     region       one of at most REPLICA_REGIONS equal parts of the volume
 *     pin          a change, from before it locks its blocks until it has ended
 *     active       a region that is being written, or was lately. It is cleared when it has been idle for a
 *                  while and every replica was flushed
 *     unsettled    a region in which the active replicas may differ now. resync/ works these off
 *     departure    where an offline replica may differ from the layer that the others sealed when it left
 *
 * After a crash, the replicas must be able to say where they may differ. Each lists its changes in
 * its journal, at no cost. While one active replica has no space to begin a list, they all store the active regions
 * instead, before those are written: that is the write-intent bitmap. An imported pool brings one too. Either is reported as a replica's `intents`.
 *
 * The lists. Any two active replicas differ only where the list of one has an entry.
 *
 *     1  The engine *cuts* the lists. It drops what lies before a cut once those changes have ended, all replicas were
 *        flushed, and no resync is due. One call trims up to the last cut and makes the next, so a list holds about a
 *        second of writes.
 *     2  A replica cannot list what it has lost. So it stores a flag before it caches a write, and until all have
 *        that flag, writes are written through. It goes after 5 s without a write.
 *     3  A new engine *gathers* the lists, and resyncs only those blocks. So does a running one when a replica has
 *        lost power or rejected a write. Wherever a list is missing, the regions are compared whole.
 *     4  When a replica leaves, the others keep their lists with the layer that they seal, for its return.
 *
 * A commit takes one flush, so recovery rejects a block that rots before its flush mark is durable. Another
 * replica's version then has to win (V19):
 *
 *     5  The engine numbers each write whose blocks are equal on all replicas. So an entry proves that the replica had
 *        every earlier write of its blocks. Recovery lists each block that it leaves at an earlier version.
 *     6  For such a block, a source gives way to a replica that got further, or to an equally good one that has
 *        rejected nothing. It also gives way to a later entry of a replica that is owed nothing.
 *     7  No write is cached while a list has a rejection.
 *
 * The limits of the lists:
 *
 *   - Beyond 23,040 entries, and in a full pool, the oldest entries are kept by region. So the progress mark
 *     that a cut waits for comes early after 8,192 changes.
 *   - A replica that lost power while it had the flag of rule 2 may lack writes anywhere.
 *   - In a region where a request has failed, the resync compares all blocks, and not only the listed ones.
 *   - An entry that is kept by region has no number. In rule 6 its replica wins over every rejection, unless
 *     it has a rejection itself or is owed a write of that block. If the winner cannot read the block, the
 *     next replica is asked.
 *   - A flush of changes without a number waits for their flush mark too. Those are the changes of resyncs
 *     and rebuilds, writes that are repeated after a power loss, and all writes under the bitmap.
 *
 * A replica's return (departure.c). By rule 4, a returning replica is compared in its own list and in those
 * that the others have kept, under any primary. They keep none while a block that a replica could not read
 * awaits its resync. The regions in the recorded set stand in then. They also do for a third offline replica,
 * beside a full pool, and if the primary changes during the comparison.
 *
 * The primary also has up to 65,536 extents in memory: those written since the last mark
 * that all replicas stored. A replica that returns with that mark as its floor is compared only there. That
 * does not hold if the extents overflowed, if a resync or a change of replicas followed the mark, or under
 * another primary.
 *
 * Invariants: a region is not cleared while it is pinned or unsettled, nor while a replica is reserved (V23).
 * Nothing is read or resynced while must_gather is set.
 */
#ifndef OXBOW_DATA_REPLICATION_CHANGES_H
#define OXBOW_DATA_REPLICATION_CHANGES_H

#include "data/replication/marks/marks.h"

struct changes {
	uint64_t
		size_bytes; /* of the volume, which decides that of a region. 0 until a replica has said it */
	struct replica_regions active, used; /* the second: since regions were last cleared */
	struct replica_regions unsettled;
	bool is_marked_again; /* the region that is being compared, since changes_compare_begin */
	bool has_lists;	      /* every active replica keeps one, and no bitmap */
	bool must_gather, has_rejections;
	uint64_t written_bytes, trimmed_bytes; /* by clients, so far */
	uint64_t written_ns;		       /* when their last write succeeded; 0: none has */
};

struct replica_changes {
	struct departure {
		struct uuid seal_id; /* nil: it is not known */
		uint64_t mark;	/* it holds only for a replica that has stored this floor, or a later one */
		bool is_listed; /* it is from the lists, and also holds for the internal layers below */
		struct extent_list list; /* sorted and disjoint */
	} departure;
	bool is_adopted; /* the intents that it had under an earlier engine are among the unsettled regions */
	/* Since its rebuild began, the layers that it had were found equal, when set->departures had that value. */
	bool is_compared;
	uint64_t compared_departures;
};

void changes_init(struct mirror *m);
void changes_free(struct mirror *m);
/* Clears idle regions, cuts the lists, and updates the bitmap. */
void changes_fiber(void *arg);

/* ---- regions ---- */

static inline uint64_t volume_size(const struct mirror *m)
{
	return m->changes->size_bytes;
}

static inline unsigned region_shift(const struct mirror *m)
{
	return replica_region_shift(volume_size(m));
}

/* A revert can shrink the volume under requests that wait. What lies beyond its end is in the last region. */
static inline uint32_t region_of(const struct mirror *m, uint64_t offset_bytes)
{
	return (uint32_t)u64_min(offset_bytes >> region_shift(m), REPLICA_REGIONS - 1);
}

static inline bool has_unsettled(const struct mirror *m)
{
	return !regions_empty(&m->changes->unsettled);
}

static inline bool region_is_unsettled(const struct mirror *m, uint32_t region)
{
	return regions_has(&m->changes->unsettled, region);
}

/* Does the range touch an unsettled region? */
static inline bool range_has_unsettled_region(const struct mirror *m, uint64_t offset_bytes,
					      uint64_t len_bytes)
{
	return regions_any(&m->changes->unsettled, region_of(m, offset_bytes),
			   region_of(m, offset_bytes + len_bytes - 1));
}

/* All regions in which a replica may differ from the others now. */
struct replica_regions changes_regions_at_risk(const struct mirror *m);
/* As mirror_status.intent_count. */
uint32_t changes_intent_count(const struct mirror *m);
/* `renumbers`: the regions have another size now. None may be active then. */
void changes_resize(struct mirror *m, uint64_t size_bytes, bool renumbers);
/* In a hold. Flushes the replicas and clears all regions. Suspends. False: not all of them answered, and some
 * may have cleared theirs if *are_cleared_in_part. */
bool changes_clear(struct mirror *m, bool *are_cleared_in_part);
/* In a hold: all heads are empty, on a snapshot of that size. */
void changes_reverted(struct mirror *m, uint64_t size_bytes);
/* A replica may store regions that are not active. They are sent again after a delay, unless a clearing will. */
void changes_regions_resend(struct mirror *m, uint64_t delay_ns);
/* Have they all been cleared since the present drain began? */
bool changes_are_drained(const struct mirror *m);

/* ---- one change ---- */

/* On the requester's stack. */
struct pin {
	struct list link;
	uint64_t offset_bytes, len_bytes;
	uint32_t first, last;
	bool precedes_cut;
	uint64_t number, generation; /* rule 5; and trust->generation at that time */
};

void changes_pin(struct mirror *m, struct pin *pin, uint64_t offset_bytes, uint64_t len_bytes);
void changes_unpin(struct mirror *m, struct pin *pin);
/* Once its blocks are locked, and equal on all replicas. */
void changes_number(struct mirror *m, struct pin *pin);
/* May it begin? If not, it waits for the bitmap, outside the gate. That fails if a replica has no space even for the bitmap. */
bool changes_are_covered(const struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes);
OX_CHECKED int changes_cover(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes);
/* Inside the gate, before each round of its request. True: it must be written through. */
bool changes_prepare(struct mirror *m, struct pin *pin, struct request *q, bool may_be_cached);
/* What goes among its flags. */
unsigned changes_tag(const struct mirror *m, const struct pin *pin);
/* It has succeeded. */
void changes_count(struct mirror *m, uint64_t len_bytes, bool is_trim);
/* The engine itself has written to a head. */
void changes_own_write(struct mirror *m);

/* ---- unsettled regions ---- */

/* The replicas may differ there, and are to be made equal to `source`, or with NULL to any. */
void unsettled_mark(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes,
		    const struct mirror_replica *source);
/* The same for a range that one replica could not read, which no list names. */
void unsettled_mark_damage(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes);
/* The same for the region that is being compared. True: it had that source already. */
bool unsettled_prefer(struct mirror *m, uint32_t region, const struct mirror_replica *source);
/* The same wherever these replicas may lack writes. */
void unsettled_mark_lacking(struct mirror *m, uint32_t set);
/* The replica that was named for a region, as a set; 0: none was. */
uint32_t unsettled_source(const struct mirror *m, uint32_t region);
/* The first part of the range that waits for the resync. It is empty, and at the range's end, if there is none. */
struct block_range unsettled_next(const struct mirror *m, uint64_t begin_bytes, uint64_t end_bytes);
/* The resync begins to compare these regions; and has made one equal. */
void changes_compare_begin(struct mirror *m, uint32_t first, uint32_t count);
void changes_region_settled(struct mirror *m, uint32_t region);

/* ---- whose version counts ---- */

/* The in-sync replicas that lack nothing in a region, as far as is known. */
uint32_t sources_whole(const struct mirror *m, uint32_t region);
/* For when each may lack writes: the best one other than `except`. NULL: there is none, or it does not answer. */
struct mirror_replica *source_best(const struct mirror *m, uint32_t except);
/* Whom to ask for a block, once `tried` could not read it. 0: nobody, or that one does not answer. */
uint32_t sources_next(const struct mirror *m, uint64_t offset_bytes, uint32_t tried);
/* All that are asked before a block is given up. */
uint32_t sources_all(const struct mirror *m, uint64_t offset_bytes);
/* Rule 6: whose version of a block counts, where the other rules choose `source`, and `except` cannot read it.
 * NULL: the lists do not tell the replicas apart. */
struct mirror_replica *source_newest(struct mirror_replica *source, uint64_t offset_bytes, uint32_t except);
bool sources_may_be_ranked(const struct mirror *m);

/* ---- before the gate opens. All suspend. False: not all replicas answered ---- */

/* Takes over what earlier engines left, and gathers the lists if `may_gather`. *regions is for changes_agree. */
bool changes_adopt(struct mirror *m, bool may_gather, struct replica_regions *regions);
/* Decides between lists and the bitmap, and has every replica keep that. */
bool changes_agree(struct mirror *m, const struct replica_regions *regions);
/* Rule 4, before that layer is sealed. */
bool changes_lists_keep(struct mirror *m, const struct uuid *seal_id);

/* ---- replicas that leave and return ---- */

void changes_opened(struct mirror_replica *r, bool is_news);
void changes_role_changed(struct mirror_replica *r, enum view_role before);
/* In a hold: an in-sync replica is about to leave. Fills in the regions that its entry is to record. */
void departure_note(struct mirror_replica *r, struct view_replica *entry);
void departure_forget(struct mirror_replica *r);
/* Rule 4, before a rebuild changes the old head. Suspends. True: it has just read the lists of that replica
 * and of all in-sync ones. */
bool departure_fetch(struct mirror_replica *r);
/* While that layer is copied: how many bytes from the offset on are known to be equal; and how much of a piece
 * has to be compared, from its start. */
uint64_t departure_skip(const struct mirror_replica *r, const struct uuid *layer_id, uint64_t offset_bytes,
			uint64_t end_bytes);
uint64_t departure_span(const struct mirror_replica *r, const struct uuid *layer_id, uint64_t offset_bytes,
			uint64_t len_bytes);
/* May the block have been written as it left? */
bool replica_may_have_missed(const struct mirror_replica *r, uint64_t offset_bytes);
void changes_layers_compared(struct mirror_replica *r, bool are_equal, uint64_t departures);

#endif
