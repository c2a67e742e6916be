/*
 * replica.h: one copy of a volume, as the engine sees it, wherever it lies: a call away or behind a network.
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
 * Lists (V6). In a pool of format 4 a replica can list its changes itself (recent.h), from the first list_cut until the next intents_set. It reports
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

#define REPLICA_WRITE_ALONE	 128u /* among the flags of a write: no other replica gets it */
#define REPLICA_TAG_SHIFT	 8u   /* where the flags of a write or zero have its tag (recent.h) */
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
	bool was_off;	 /* and has lost no checksum since, so its unverified blocks are from a power cut */
	bool has_doubts; /* a crash may have left unverified blocks in it, and no made_good has followed */
	bool has_checksums; /* all data in its pool has had a checksum */
	bool can_list, has_list;
	bool has_rejections; /* its list has */
	/* Its REPLICA_KEEPSAKE_NOTE, 0 bytes if it has none. Not known if the note cannot be read, or the replica's node runs release 0.1.0. */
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
	REPLICA_POOL_STAYS_FULL /* and no merge or deletion is under way. To 0.4.0 this is REPLICA_POOL_FULL */
};

struct replica; /* a copy, and how to reach it */

struct replica_ops {
	/* Open, and thereby fence. The same engine may open again under the same epoch. With `exists` false everything but create and
	 * close is OXE_NOENT. With epoch 0 and a nil engine it only reports its state: no session begins or ends, and nothing is stored. Release 0.1.0
	 * answers that with OXE_FENCED. */
	int (*open)(struct replica *r, uint64_t epoch, const struct uuid *engine_id,
		    struct replica_state *out);
	/* Is the session alive? Answered by the copy itself, so that an answer proves that at the time of asking nobody newer had it. The
	 * caller may rely on that for lease_ns, at most REPLICA_LEASE_NS, and the next open says what is left of that time. */
	int (*ping)(struct replica *r, uint64_t lease_ns);
	/* An empty copy, where there is none. 0 if there is one of the same facts. The name is what the volume is called in that pool, and
	 * may be a system's (pool.h). */
	int (*create)(struct replica *r, const struct volume_spec *spec);
	/* The same, upon a sealed layer of another volume in that pool: O(1), copies nothing. OXE_NOENT: there is none of this id with a name.
	 * OXE_UNSUPPORTED: the other node runs an older program. */
	int (*clone)(struct replica *r, const struct volume_spec *spec, const struct uuid *layer_id);
	/* Begin, or stop, to copy what it reads of another volume's layers, in the background and across restarts, until it needs none. 0 if it
	 * needs none, or is at it. OXE_BUSY: it is joining. OXE_UNSUPPORTED as above. */
	int (*flatten)(struct replica *r, bool start);
	/* For a copy whose own metadata is damaged: all there is of the volume in that pool is deleted, a new head that it had begun included. The
	 * session goes on as where there is no volume; create is next. 0 if there is none. OXE_CORRUPT: the pool's own list is damaged, nothing could be made
	 * in place of it, and it is left. OXE_UNSUPPORTED as above. */
	int (*erase)(struct replica *r);

	int (*read)(struct replica *r, void *data, uint64_t offset_bytes, uint64_t len_bytes);
	int (*write)(struct replica *r, const void *data, uint64_t offset_bytes, uint64_t len_bytes,
		     unsigned vol_flags);
	int (*zero)(struct replica *r, uint64_t offset_bytes, uint64_t len_bytes, unsigned vol_flags);
	int (*trim)(struct replica *r, uint64_t offset_bytes, uint64_t len_bytes);
	int (*flush)(struct replica *r);
	/* What was there nobody can say any more: whole blocks become an error to whoever reads them, until they are written (vol_lose). With
	 * `is_fill` in the old head of a joining copy, as fill; else in the head that takes the writes. OXE_UNSUPPORTED as above. */
	int (*lose)(struct replica *r, uint64_t offset_bytes, uint64_t len_bytes, bool is_fill);
	/* The set becomes this one. Of calls under way at once the one made last decides, and they share one write: that costs a record in
	 * the journal (96 bytes and 2 for each region set, at most 3,072) and a device flush, which it shares with all others that
	 * wait for one. It waits for no control operation. A full pool has room for it. */
	int (*intents_set)(struct replica *r, const struct replica_regions *regions);
	/* Where it may lack something, as this session's open said, it has been made equal to a copy that does not, or to one that is as good
	 * as any. What it was given need not be flushed: the intents are still there. Costs and waits like intents_set. */
	int (*made_good)(struct replica *r);

	/* Only for a replica whose state says can_list. The first makes a list if there is none, or returns OXE_NOSPC. */
	int (*list_cut)(struct replica *r, const struct replica_cut *cut);
	/* As vol_recent_keep; the seal makes it durable. It does nothing without a list, or once the layer is sealed. */
	int (*list_keep)(struct replica *r, const struct uuid *layer_id);
	/* Up to REPLICA_LIST_PIECE entries from the `first` on: of its list, or of the one kept for a layer. A joining replica has instead the list with
	 * which it left, until the first fill. OXE_NOENT: there is none. */
	int (*list_read)(struct replica *r, const struct uuid *layer_id, uint64_t first,
			 struct recent_entry *entries, size_t *count);

	/* Keep these bytes with the copy, in place of those of the kind before; 0 bytes: none. For who comes when all records of the volume are lost: they
	 * are found as the notes of the volume in the pool, of any kind but POOL_NOTE_REPLICA. OXE_UNSUPPORTED as above: it keeps nothing.
	 * `kind` is an enum pool_note_kind, with at most one REPLICA_KEEP_ flag. */
	int (*keep)(struct replica *r, unsigned kind, const void *data, uint32_t len_bytes);

	/* Seal the head as a layer (S6); from then on the copy's epoch is at least `epoch`. A joining replica seals its new head. 0 if the chain
	 * has the layer. The caller has no write under way. created_wall_ns: what the layer says of its age, the same in every copy; 0: now. An
	 * older program takes its own time. A layer that is there after a power cut has all that was written before it.
	 * OXE_EXISTS: it is joining, and its old chain has a snapshot with that id. */
	int (*seal)(struct replica *r, uint64_t epoch, const struct uuid *layer_id, const char *name,
		    uint64_t created_wall_ns);
	/* The layer is merged into the one above, in the background. 0 if there is none. OXE_BUSY while it is being read, or if it is the join
	 * layer of a joining copy; OXE_INVAL if it is another volume's, as for rename. */
	int (*layer_delete)(struct replica *r, const struct uuid *layer_id);
	int (*layer_rename)(struct replica *r, const struct uuid *layer_id, const char *name);
	/* Go on from a layer; the new head is called head_id. OXE_BUSY on a joining replica. The caller has nothing under way. */
	int (*revert)(struct replica *r, const struct uuid *layer_id, const struct uuid *head_id);
	int (*grow)(struct replica *r, uint64_t size_bytes); /* the head that takes the writes */

	/* The sealed layers of the chain, the root first; of a joining replica those below its new head and those of the chain that is
	 * being filled, in `filled_count` (NULL: not wanted): the first filled_count of them. At most REPLICA_LAYERS_MAX. OXE_TOOBIG if there are more than max. */
	int (*layers)(struct replica *r, struct replica_layer *layers, size_t max, size_t *count,
		      size_t *filled_count);
	/* Of a sealed layer, or with NULL of the head (of a joining replica: the one that is filled). The volume's own id stands for the new head of a
	 * joining replica, in which what was not written reads as zeroes; up to release 0.2.0 that is OXE_NOENT. */
	int (*layer_read)(struct replica *r, const struct uuid *layer_id, void *data, uint64_t offset_bytes,
			  uint64_t len_bytes);
	int (*layer_extents)(struct replica *r, const struct uuid *layer_id, const struct uuid *since_id,
			     uint64_t offset_bytes, uint64_t len_bytes, struct vol_extent *extents,
			     size_t max_extents, size_t *extent_count);
	/* As vol_changes. Only for a replica whose state has can_list. */
	int (*layer_changes)(struct replica *r, const struct uuid *layer_id, const struct uuid *since_id,
			     uint64_t offset_bytes, uint64_t len_bytes, struct vol_extent *extents,
			     size_t max_extents, size_t *extent_count);
	/* As vol_unchanged_skip, from offset_bytes to *next_bytes. Optional: NULL skips nothing. */
	int (*unchanged_skip)(struct replica *r, const struct uuid *layer_id, const struct uuid *since_id,
			      uint64_t offset_bytes, uint64_t *next_bytes);
	/* CRC-32C of every REPLICA_CHECKSUM_BYTES of the range, both multiples of it (the last may be shorter, at the volume's end). */
	int (*layer_checksums)(struct replica *r, const struct uuid *layer_id, uint64_t offset_bytes,
			       uint64_t len_bytes, uint32_t *crcs);
	/* The same with block_hash, which alone tells whether two replicas hold the same. Optional, like repair. */
	int (*layer_hashes)(struct replica *r, const struct uuid *layer_id, uint64_t seed,
			    uint64_t offset_bytes, uint64_t len_bytes, struct block_hash *hashes);

	/* As vol_repair, of a layer or (NULL) the head. Optional: NULL is OXE_UNSUPPORTED, as from an older program. */
	int (*repair)(struct replica *r, const struct uuid *layer_id, const void *data, uint64_t offset_bytes,
		      uint64_t len_bytes);

	/* As vol_unverified, which the replica's reads refuse. Optional, like repair. */
	int (*unverified)(struct replica *r, const struct uuid *layer_id, uint64_t offset_bytes,
			  uint64_t len_bytes, uint32_t *sums);
	/* As vol_raw_read. Optional, like repair. */
	int (*raw_read)(struct replica *r, const struct uuid *layer_id, void *data, uint64_t offset_bytes);

	/* As vol_replace, vol_stored_checksums and vol_lose_with_checksums; the last takes 4 KiB to 32 MiB, and `is_fill` as lose does. Optional, like
	 * repair. A replacement changes the block for every layer and clone that shares it, so it is only for verified data (mirror_repair_verified). */
	int (*replace)(struct replica *r, const struct uuid *layer_id, const void *data,
		       uint64_t offset_bytes, uint64_t len_bytes);
	int (*stored_checksums)(struct replica *r, const struct uuid *layer_id, uint64_t offset_bytes,
				uint64_t len_bytes, uint32_t *sums);
	int (*lose_with_checksums)(struct replica *r, const uint32_t *sums, uint64_t offset_bytes,
				   uint64_t len_bytes, bool is_fill);

	/* Answered from memory. Optional, like repair. */
	int (*space)(struct replica *r, enum replica_space *out);

	/* What the layer takes in this copy's pool. Takes time in proportion to what is allocated (pool.h). OXE_UNSUPPORTED as above. */
	int (*layer_usage)(struct replica *r, const struct uuid *layer_id, struct snapshot_usage *out);

	/* Joining. begin: a new, empty head of this size beside the chain, for the join layer `join_id`; 0 if it is so already, and a new head
	 * begun for another is thrown away first. From then on read..flush, seal and intents_set mean the new head. */
	int (*join_begin)(struct replica *r, const struct uuid *join_id, uint64_t size_bytes);
	/* Into the old head. With data == NULL zeroes. */
	int (*fill)(struct replica *r, const void *data, uint64_t offset_bytes, uint64_t len_bytes);
	/* The old head becomes this large. Of a larger one the rest is zeroed: should the volume grow again, it is zeroes. No layer may stand on
	 * a larger one: join_end is OXE_INVAL then. The caller fills nothing beyond meanwhile. */
	int (*fill_grow)(struct replica *r, uint64_t size_bytes);
	/* What was filled is flushed, and the old head sealed as this layer, as by seal. 0 if the old chain has it. */
	int (*fill_seal)(struct replica *r, const struct uuid *layer_id, const char *name,
			 uint64_t created_wall_ns);
	/* The new head goes upon the chain, whose newest layer is the join layer (else OXE_INVAL, as if anything has been filled since). The
	 * caller has no write under way. 0 if it has been done, or the copy is not joining. OXE_EXISTS if a layer of each chain has the same name:
	 * rename or delete the old one first. */
	int (*join_end)(struct replica *r);

	/* Ends the session as if the connection had broken: calls in flight return soon. Does not suspend; a timer may call it. NULL: it cannot. */
	void (*abort)(struct replica *r);
	/* Ends the session and frees. No call is under way. */
	void (*close)(struct replica *r);
};

struct replica {
	const struct replica_ops *ops;
	struct uuid pool_id, volume_id;
	bool is_local; /* reading costs no network */
	/* Who has a local replica may set it, for a primary that cannot decide about unverified blocks: reads accept them. */
	bool accepts_unverified;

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

static inline int replica_repair(struct replica *r, const struct uuid *layer_id, const void *data,
				 uint64_t offset_bytes, uint64_t len_bytes)
{
	return r->ops->repair ? r->ops->repair(r, layer_id, data, offset_bytes, len_bytes) : OXE_UNSUPPORTED;
}

static inline int replica_layer_hashes(struct replica *r, const struct uuid *layer_id, uint64_t seed,
				       uint64_t offset_bytes, uint64_t len_bytes, struct block_hash *hashes)
{
	return r->ops->layer_hashes ? r->ops->layer_hashes(r, layer_id, seed, offset_bytes, len_bytes, hashes)
				    : OXE_UNSUPPORTED;
}

static inline int replica_space(struct replica *r, enum replica_space *out)
{
	return r->ops->space ? r->ops->space(r, out) : OXE_UNSUPPORTED;
}

static inline int replica_raw_read(struct replica *r, const struct uuid *layer_id, void *data,
				   uint64_t offset_bytes)
{
	return r->ops->raw_read ? r->ops->raw_read(r, layer_id, data, offset_bytes) : OXE_UNSUPPORTED;
}

static inline int replica_unverified(struct replica *r, const struct uuid *layer_id, uint64_t offset_bytes,
				     uint64_t len_bytes, uint32_t *sums)
{
	return r->ops->unverified ? r->ops->unverified(r, layer_id, offset_bytes, len_bytes, sums)
				  : OXE_UNSUPPORTED;
}

static inline int replica_replace(struct replica *r, const struct uuid *layer_id, const void *data,
				  uint64_t offset_bytes, uint64_t len_bytes)
{
	return r->ops->replace ? r->ops->replace(r, layer_id, data, offset_bytes, len_bytes)
			       : OXE_UNSUPPORTED;
}

static inline int replica_stored_checksums(struct replica *r, const struct uuid *layer_id,
					   uint64_t offset_bytes, uint64_t len_bytes, uint32_t *sums)
{
	return r->ops->stored_checksums ? r->ops->stored_checksums(r, layer_id, offset_bytes, len_bytes, sums)
					: OXE_UNSUPPORTED;
}

static inline int replica_lose_with_checksums(struct replica *r, const uint32_t *sums, uint64_t offset_bytes,
					      uint64_t len_bytes, bool is_fill)
{
	return r->ops->lose_with_checksums
		       ? r->ops->lose_with_checksums(r, sums, offset_bytes, len_bytes, is_fill)
		       : OXE_UNSUPPORTED;
}

static inline int replica_unchanged_skip(struct replica *r, const struct uuid *layer_id,
					 const struct uuid *since_id, uint64_t offset_bytes,
					 uint64_t *next_bytes)
{
	*next_bytes = offset_bytes;
	return r->ops->unchanged_skip
		       ? r->ops->unchanged_skip(r, layer_id, since_id, offset_bytes, next_bytes)
		       : 0;
}

#endif
