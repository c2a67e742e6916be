/*
 * replica.h: one copy of a volume, as the engine sees it, wherever it lies: a call away or behind a network. Its verbs are in call.h.
 *
 *     replica            a volume in a pool, of the same id in each pool that has a copy; so a pool's id names it
 *       head             takes every write of the engine that holds it
 *       layers           sealed, under the same ids in every copy
 *     session            what an open gives: the right to read and write, until somebody opens it anew
 *
 * The fence (V4). A replica remembers, durably, the highest epoch it was opened with and by whom. An open of an older epoch, or of
 * the same one by somebody else, is OXE_FENCED. An open that succeeds ends every session before it: when it returns, nothing
 * that those sent can still be carried out, and whatever they send is OXE_FENCED.
 *
 * Joining (V8). A replica that is not up to date gets a second, empty head beside its old chain, on which every new write lands
 * from its first moment, while the chain below is filled layer by layer. Then one record puts the new head upon it:
 *
 *     before            joining                                  after
 *     head              new head        <- writes                head   (was the new head)
 *      |                                                          |
 *     layers            head            <- fill                  join layer, sealed by the last fill
 *                        |                                        |
 *                       layers                                   layers
 *
 * Reads of a joining replica's new head are never asked for (OXE_INVAL): what is below it is not there yet. For the same reason only
 * whole blocks of POOL_BLOCK_BYTES are written and zeroed in it (OXE_ALIGN): what a part of one leaves of the rest is not known.
 *
 * Intents (V6). One bit a region, durable before anything in the region is written. Which regions there are follows from the
 * volume's size (replica_region_shift). A copy that begins to join keeps the intents it was left with beside those that are set from
 * then on: only filling makes the regions good. They are out of the set once fill_seal has returned and the set is set again. A copy
 * whose size changes keeps its intents, in regions of the new size.
 *
 * Power (V3). A copy remembers, durably, the boot of its machine. Opened on another one it may lack what was acknowledged and not
 * flushed: that can be where it has an intent, and those regions it calls may_lack from then on, to every engine, until one says that
 * they have been made good. While it may lack something there it keeps the intent.
 *
 * Lists (V6). A replica lists its changes itself (recent.h), from the first list_cut until the next intents_set. It reports
 * the list's regions as its intents, so any primary can take over. A change with a tag takes one flush, and if it rots before its flush mark is
 * durable, the list says so (V19). For any other change, a flush waits for that mark too.
 *
 * Clones. A copy may begin on a layer of another volume in its pool, and then reads what that holds until it writes itself, as a clone does
 * (pool.h). That is this copy's own affair: what lies below is none of its layers, one may be such and another not, and each may stop being one.
 *
 *   who owns memory   the maker of a replica frees it; answers are the caller's
 *   which reactor     one; every call suspends unless it says otherwise. Calls of one session may overlap, and then take effect in
 *                     any order
 *   errors            OXE_FENCED: somebody newer has the volume, and this session never comes back.
 *                     OXE_INDOUBT: the copy cannot be asked, and the call may or may not have been carried out; OXE_CLOSED,
 *                     OXE_NOTREADY: it cannot be asked and it certainly was not. After any of the three the session is over:
 *                     open it anew, which is when what is in doubt has either happened or never will.
 *                     Others are the copy's own answer, as in data/store/pool.h
 *   what is durable   open, intents_set, made_good, seal and all other verbs that change what is there: all of it, when they return 0. Data as
 *                     in pool.h: after flush, or with VOL_FUA
 */
#ifndef OXBOW_DATA_REPLICA_REPLICA_H
#define OXBOW_DATA_REPLICA_REPLICA_H

#include "base/liveness.h"
#include "base/block_hash.h"
#include "base/narrow.h"
#include "data/store/pool.h"
#include "data/store/recent.h"

#define REPLICA_TAG_SHIFT	 8u /* where the flags of a write or zero have its tag (recent.h) */
#define REPLICA_TAG_FLAGS	 (RECENT_TAG_MASK << REPLICA_TAG_SHIFT)
#define REPLICA_LIST_PIECE	 4096u /* entries in one answer */
#define REPLICA_LAYERS_MAX	 4096u /* of one chain */
#define REPLICA_REGIONS		 16384u
#define REPLICA_REGION_SHIFT_MIN 20u   /* 1 MiB */
#define REPLICA_CHECKSUM_BYTES	 4096u /* what one checksum is of */

/* How long the fastest clock has to say so that on the slowest a lease is over. Each may run a tenth off: 1.1 / 0.9 is less than five quarters. */
static inline uint64_t replica_lease_wait_ns(uint64_t lease_ns)
{
	return lease_ns + lease_ns / 4;
}

/* A pool that failed and was reopened has lost its cache, but not its machine's clients. Its boot id changes only in so many first bytes. */
#define REPLICA_BOOT_OWN_BYTES 8u

static inline bool replica_machine_has_rebooted(const struct uuid *before, const struct uuid *now)
{
	return !uuid_is_nil(before) && !uuid_is_nil(now) &&
	       memcmp(before->b + REPLICA_BOOT_OWN_BYTES, now->b + REPLICA_BOOT_OWN_BYTES,
		      sizeof(now->b) - REPLICA_BOOT_OWN_BYTES) != 0;
}

/* The note in which an engine keeps its keepsake. A replica has no limits of its own: they are its volume's. */
#define REPLICA_KEEPSAKE_NOTE POOL_NOTE_LIMITS

#define REPLICA_KEEP_CACHED 0x100u /* the note need not be durable before the next flush */
#define REPLICA_KEEP_FLUSH  0x200u /* it is a flush of the replica too, and one device flush serves both */
#define REPLICA_KEEP_FLAGS  (REPLICA_KEEP_CACHED | REPLICA_KEEP_FLUSH)

/* Which regions. Bit n is [n << shift, (n + 1) << shift). */
struct replica_regions {
	uint8_t bits[REPLICA_REGIONS / 8];
};

static inline unsigned replica_region_shift(uint64_t size_bytes)
{
	unsigned shift = REPLICA_REGION_SHIFT_MIN;
	while ((uint64_t)NARROW(REPLICA_REGIONS, 9u) << shift < size_bytes)
		shift++;
	return shift;
}

#define REPLICA_CUT_CACHES 1u /* writes may be cached: after a power loss it may lack something anywhere */
#define REPLICA_CUT_FLUSH  2u /* the call is durable, and a flush of the replica */

/* It crosses the wire as it is. */
struct replica_cut {
	le64 floor, number; /* as for vol_recent_cut */
	le32 flags;
	uint8_t reserved[12];
	struct replica_regions regions; /* with which a new list begins, in place of the replica's intents */
};

/* A sealed layer of a chain. Names of layers that no user named start with '~' (pool.h). */
struct replica_layer {
	struct uuid id;
	char name[POOL_NAME_MAX + 1];
	uint64_t size_bytes;
	uint64_t created_wall_ns; /* when it was sealed, by the engine's clock; 0: the copy did not say */
};

/* What a copy says of itself when it is opened, and when asked. */
struct replica_state {
	uint64_t epoch_before; /* the epoch it was opened with the time before */
	struct uuid boot_id;   /* of its machine, now */
	uint64_t size_bytes;   /* of the head that takes the writes */
	/* V5: so long after this answer, on any clock, every read lease that it granted to earlier sessions is over. 0: it does not say. */
	uint64_t lease_wait_ns;
	uint32_t lba_bytes;
	bool exists;	 /* there is such a volume in the pool */
	bool is_joining; /* it has a new head, begun for the join layer join_id */
	bool fill_begun; /* its old head is no longer what it was when it was left behind; until join_end, also across join_begin */
	struct uuid join_id;
	struct replica_regions intents;
	struct replica_regions may_lack; /* some of the intents: what was acknowledged there may be gone */
	/* And its machine was off since the epoch before this one: what that acknowledged in the end may be gone, too. */
	bool lacks_the_last;
	bool has_list;
	bool has_rejections; /* its list has */
	/* Its REPLICA_KEEPSAKE_NOTE, 0 bytes if it has none. Not known if the note cannot be read. */
	bool keepsake_is_known;
	uint32_t keepsake_bytes;
	uint8_t keepsake[POOL_NOTE_BYTES_MAX];
	/* All that an open says if it fails: the replica's machine refused or closed the connection, so the network is not at fault. */
	bool is_refused;
};

/* Can a replica's pool take new data? The numbers cross the wire. */
enum replica_space {
	REPLICA_HAS_SPACE,
	REPLICA_POOL_FULL,
	REPLICA_FILE_SYSTEM_FULL, /* the pool has free space, but the file system under its file has none */
	REPLICA_POOL_STAYS_FULL	  /* and no merge or deletion is under way */
};

struct replica; /* a copy, and how to reach it */

struct replica_call;

struct replica_ops {
	/* Carries out any verb of call.h. Callers use replica_run. */
	int (*call)(struct replica *r, const struct replica_call *call);
	/* Ends the session as if the connection had broken: calls in flight return soon. Does not suspend; a timer may call it. NULL: it cannot. */
	void (*abort)(struct replica *r);
	/* Ends the session and frees. No call is under way. */
	void (*close)(struct replica *r);
};

struct replica {
	const struct replica_ops *ops;
	struct uuid pool_id, volume_id;
	bool is_local; /* reading costs no network */

	/* Who has the replica may set it: the session may be over, though nobody has asked; ping tells. Called on its reactor, any number of times; it
	 * neither suspends nor calls the replica. Not every way to a copy can tell. */
	void (*on_lost)(void *ctx);
	void *on_lost_ctx;
	/* When whoever has this copy answered anything last, about whichever of its copies, by the reactor's clock. NULL: that is not known. Valid
	 * until the next open or close. */
	const uint64_t *peer_heard_ns;
	/* How many of its copies are known here, that one among them. NULL: the same. */
	const uint32_t *peer_copies;
};

static inline void replica_tell_lost(const struct replica *r)
{
	if (r->on_lost)
		r->on_lost(r->on_lost_ctx);
}

/* ---- replica_local.c: a copy in a pool of this process ---------------------------------------------------------------------------- */

/* What all sessions of one process's copies share: which session of each volume is the last. One a pool, made when the pool is opened.
 * While any replica has a session, its pool is in use: pool_close is OXE_BUSY. Close the replicas, free the door, close the pool.
 *
 * A pool that has failed ends the session of whoever asks it next: what was to change something is OXE_INDOUBT, the rest OXE_CLOSED. It is
 * opened again by opening the pool again, with a door and replicas of its own.
 *
 * An open remembers its epoch in the pool, with the volume. Where there is no volume yet it is remembered for as long as a replica of
 * it is left; create writes it down. A death in the middle of create leaves an empty volume that may be opened by any epoch. */
struct replica_door;
struct replica_door *replica_door_new(struct pool *pool, const struct uuid *boot_id);
/* Its pool's: where its replicas are made, called and closed. */
struct rt *replica_door_reactor(const struct replica_door *door);
/* No replica may be left. */
void replica_door_free(struct replica_door *door);
/* What is in the pool of a copy that is none any more goes, a new head that it had begun included. OXE_BUSY while it has a session. 0 if
 * there is none. Suspends. */
OX_CHECKED int replica_local_delete(struct replica_door *door, const struct uuid *volume_id);
/* Does not suspend. Not opened yet. */
struct replica *replica_local_new(struct replica_door *door, const struct uuid *volume_id);

#endif
