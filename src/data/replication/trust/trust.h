/*
 * trust.h: which replicas hold every acknowledged write, and so which ones the volume can do without.
 * tests/model/power.pml is the model.
 *
 *     may lack      its machine was off, so unflushed writes may be gone in the regions `may_lack` (V3)
 *     owed          of those, the writes that still matter: their clients may still run (V11)
 *     incomplete    the volume cannot go on with it alone: it is owed something, is empty, or machines
 *                   that lost power with it may yet start
 *     complete      in sync, open, and not incomplete
 *     failed        it answers and cannot be used. The plan removes it from the set
 *
 * A replica that lost power has every flushed write. A cached write matters only while its client runs, and
 * such clients are on the primary's machine (marks/stored.c). So after an open:
 *
 *     the replica lost power, and                                         it is owed
 *     it cached nothing, or its clients' machine has started again        NOTHING
 *     this engine has kept running                                        the EXTENTS since the last mark
 *     otherwise                                                           UNKNOWN: all of may_lack
 *
 * One that is owed nothing may still differ from the others, but no flush waits for its resync. No write is
 * cached while an in-sync replica waits for a resync, so the order of whole marks tells the best source.
 *
 * Power loss. An acknowledged write that was not flushed is on every in-sync replica, but not certainly on
 * any disk. A replica that is opened under another boot id durably adds its intents to may_lack before it
 * answers (data/replica/replica.h). Then:
 *
 *   - Reads and comparisons in flight are repeated, and so are the requests that were not answered yet.
 *   - If all reachable replicas are owed writes and others are unreachable, the volume waits.
 *   - If all reachable replicas lost power, the others get time to start: 16 s if the primary has a majority
 *     of the set, and else 2 minutes.
 *   - If all in-sync replicas may lack writes, each region gets one source: a replica that lacks nothing
 *     there, else the one that was last flushed while it had every write, else the one that lost power first
 *     (changes/sources.c).
 *   - A flush is answered only when no in-sync replica is owed anything. The owed extents are resynced first.
 *   - may_lack is cleared durably once all its regions are resynced. A replica without a list that is owed
 *     nothing also drops the resynced regions every 5 s, but for the last, so that a new primary goes on.
 *
 * Before the first cached write, each in-sync replica stores the pool and the boot id of the clients'
 * machine. Until then, writes are written through. Replicas that have stored nothing about
 * that are owed UNKNOWN. A flush thus does not cover the cached writes of a client whose machine has lost
 * power since, unless they were read afterwards.
 *
 * A replica flushes before it seals. A new engine flushes every replica before it serves.
 *
 * A pool that failed and was reopened counts as having lost power. If no replica kept its cache and writes
 * were unflushed, the next flush fails (volume.cache_lost). Only the process that saw the pool fail knows
 * this. A replica that was closed on SIGTERM counts as having stayed up, unless it was not opened since a
 * real power loss (data/replica/replica_shutdown.h).
 *
 * Invariants: the last complete replica never fails; its errors go to the client (V12). A replica is neither
 * read nor a resync's source where it may lack writes, while an in-sync one exists that does not (V3).
 */
#ifndef OXBOW_DATA_REPLICATION_TRUST_H
#define OXBOW_DATA_REPLICATION_TRUST_H

#include "data/replication/session/session.h"
#include "data/replication/trust/extent_list.h"

enum owed { OWED_NOTHING, OWED_EXTENTS, OWED_UNKNOWN };

struct replica_trust {
	int failed; /* the error; 0: it has not */
	struct replica_regions may_lack;
	bool has_lost_cache; /* replica_may_lack(), kept for the write path */
	enum owed owed;	     /* counts only with has_lost_cache */
	uint64_t lost_nth;   /* its machine was off: 0 before this engine's time, else in this order */
	/* V14: where it may be an image from before the last commit; and whether it may lack writes only for that. */
	struct replica_regions doubted;
	bool is_only_doubted;
};

struct trust {
	/* Grows whenever replicas that were found equal may differ after all. Work that suspends compares it. */
	uint64_t generation;
	struct extent_list owed;
	/* V11: how often every cache with unflushed writes was lost, and how many of those a flush has reported. */
	uint64_t cache_losses, cache_losses_told;
};

void trust_init(struct mirror *m);

/* ---- questions ---- */

/* Also true if it is empty. */
bool replica_may_lack(const struct mirror_replica *r);
bool replica_is_incomplete(const struct mirror_replica *r);
bool replica_is_owed_block(const struct mirror_replica *r, uint64_t offset_bytes);
/* No other usable in-sync replica is as complete. */
bool replica_is_the_last(const struct mirror_replica *r);
uint32_t replicas_complete(const struct mirror *m);
uint32_t replicas_failed(const struct mirror *m);
/* The open in-sync replicas that wait for their resync after a power loss. */
uint32_t replicas_lacking(const struct mirror *m);
/* Until then, machines that lost power get time to start. 0: none is awaited. */
uint64_t trust_power_wait_until_ns(const struct mirror *m);
/* An open in-sync replica, other than `except`. NULL: there is none. For a client it is the nearest with the
 * fewest reads under way; as a source for other replicas, one with checksums goes first. */
struct mirror_replica *replica_to_read(const struct mirror *m, uint32_t except, bool is_for_client);

/* V22: the in-sync replicas that were not heard yet, if they are a majority that may have gone on alone. */
uint32_t majority_unheard(const struct mirror *m);
/* The recorded in-sync replicas, if a majority of them may go on without the metastore; else 0. */
uint32_t majority_voters(const struct mirror *m);
bool majority_may_drop(const struct mirror *m, uint32_t leaving);

/* ---- failures ---- */

/* False: it is the last, and has to stay. */
bool replica_fail(struct mirror_replica *r, int err, const char *why);
/* Makes a call, and fails the replica if that refuses it. True: it is done. Suspends. */
bool replica_require(struct mirror_replica *r, const struct replica_call *call, const char *why);

/* ---- events ---- */

struct trust_opening {
	bool is_first;			  /* this engine had not opened it */
	bool was_off;			  /* or it has another boot id now */
	bool has_unflushed;		  /* some acknowledged writes are only cached */
	const struct extent_list *recent; /* all that was written since the last mark; NULL: not known */
	uint32_t without_clients;	  /* replicas that have cached nothing for a client that still runs */
};

/* Returns true if what it may lack is news. */
bool trust_opened(struct mirror_replica *r, const struct trust_opening *o);
/* After that news. True: it is active and may lack writes, so it needs a resync. */
bool trust_lack_report(struct mirror_replica *r);
/* V14: `r` is a progress mark behind `other`, and this engine has not served yet. */
void trust_doubt_share(struct mirror_replica *r, const struct mirror_replica *other);
/* Its open has shown that it is stale. */
void trust_stale(struct mirror_replica *r);
void trust_role_changed(struct mirror_replica *r, enum view_role role);
void trust_set_changed(struct mirror *m);
void trust_gate_opened(struct mirror *m);
void trust_comparisons_void(struct mirror *m);
/* The resync has made the extents of `owed` equal. */
void trust_owed_paid(struct mirror *m, bool is_durable);
/* Whatever a power loss took from it no longer matters. */
void trust_restore(struct mirror_replica *r);
/* For a flush that began when cache_losses_told had that value. OXE_IO: writes that it covers are lost. */
OX_CHECKED int trust_flush_result(struct mirror *m, uint64_t losses_told);

#endif
