/*
 * mirror_world.h: a mirror over three replicas in pools of one simulated machine. Each can be offline, refuse, or be unable to read, when a
 * test says so. Whole clusters under a seed are in src/sim/cluster/cluster_run.c; here each story is told once, by name.
 */
#ifndef OXBOW_TESTS_DOUBLES_MIRROR_WORLD_H
#define OXBOW_TESTS_DOUBLES_MIRROR_WORLD_H

#include "base/prng.h"
#include "base/test.h"
#include "data/replication/incomplete.h"
#include "data/replication/changes/private.h"
#include "data/replication/rebuild/private.h"
#include "data/replication/resync/resync.h"
#include "data/replica/call.h"
#include "data/store/block_checksum.h"
#include "data/store/pool_checksums.h"
#include "data/store/pool_upkeep.h"
#include "sim/sim.h"
#include "sim/sim_own_crc.h"
#include "rt/pacer.h"

#include <stdio.h>

#define PLACES	     3u
#define DISK_BYTES   (96 * MiB)
#define VOLUME_BYTES (4 * MiB)
#define BLOCK	     4096u
#define CHUNK	     (64 * KiB)

enum verb {
	OPEN,
	PING,
	READ,
	WRITE,
	TRIM,
	FLUSH,
	INTENTS,
	LIST_CUT,
	SEAL,
	DELETE,
	GROW,
	RENAME,
	REVERT,
	LAYERS,
	LAYER_READ,
	SUMS,
	EXTENTS,
	CHANGES,
	FILL,
	ERASE,
	KEEP,
	STORED_SUMS,
	REPAIR,
	REPLACE,
	CREATE,
	TOLD_VERBS
};

struct place {
	struct replica *replica;    /* made last */
	const struct replica *only; /* the one way to it that works; NULL: each does */
	struct pool *pool;
	struct replica_door *door;
	struct uuid pool_id;
	struct mirror_pool_space space; /* as reported; nothing is, without free bytes */
	enum replica_space told_space;	/* what it answers instead of REPLICA_HAS_SPACE */
	bool away;			/* since it was told so, or to answer OXE_CLOSED */
	bool refuses;			/* and nothing listens on its node */
	uint64_t bad_end;		/* it cannot read the byte before; 0: it can read all */
	bool lost_power;		/* its machine did: it may lack what it has intents for */
	bool was_lost;			/* the same, and nobody has opened it since */
	uint64_t lost_epoch;
	unsigned losses;
	bool is_blank;		/* it answers as a disk without the volume does */
	bool is_stuck;		/* it answers, but no write, until it is away */
	bool hangs;		/* it answers nothing meanwhile */
	bool is_unheard;	/* when it is told to grow or to seal next it does, and the answer is lost */
	bool is_damaged;	/* nothing can be filled into what it has, until that is erased */
	bool holds_extents;	/* a question about its extents waits meanwhile */
	bool garbles_reads;	/* of the head; its checksums are right */
	int answer[TOLD_VERBS]; /* instead of its own; 0: its own */
	uint64_t calls[TOLD_VERBS];
	const int *read_errors;	  /* of its next reads, up to a 0 */
	uint64_t cached_changes;  /* writes, zeroes and trims without VOL_FUA */
	bool stays_up;		  /* in a power cut only its daemon is killed, and loses its log */
	bool only_its_disk_fails; /* in a power cut, so its machine's clients go on */
	bool tells_little; /* its open reports neither its keepsake nor the leases that it has granted */
	uint64_t asked_ns; /* when it was asked last whether it is there */
	struct replica_regions noted; /* the intents it was told last */
	uint64_t open_ns, seal_ns;    /* how long it takes to be opened, and to seal */
	uint64_t sums_ns;	      /* how long it takes to sum a window */
	uint64_t layers_ns;	      /* and to list its layers */
	uint64_t layer_read_ns;
	bool sums_half_at_once; /* sums_ns is for every other call, as over a lossy link */
	uint64_t next_delete_ns;
	uint64_t heard_ns; /* when it answered about others; 0: that is not known */
};

struct world {
	struct sim *sim;
	struct sim_node *node;
	struct place places[PLACES + 1]; /* a test that needs the last one brings it up and down */
	struct view_store store;
	struct view view;
	uint64_t revision, swap_ns;			    /* how long a swap takes */
	bool swaps_are_in_doubt;			    /* and not done */
	uint32_t copies;				    /* in the first view */
	uint64_t grace_ns, absent_max_ns, absent_max_bytes; /* the same */
	uint64_t flushes_at_swap; /* of the first place, when the view was changed last */
	struct mirror *m;
	unsigned volume, origin_layer; /* of the next mirror; 0: VOLUME_ID, none */
	bool reads_have_a_lease;       /* it is checked when a copy is asked for one */
	bool checks_first_intent;      /* a replica must have it when it gets a write */
	unsigned told;		       /* that something about it has changed */
	unsigned alone;		       /* fibers of a test's own that have ended */
	unsigned power_cuts;	       /* each place has another disk, and another boot, after each */
	unsigned claims_refused;
	bool refuses_claims, estimates_fills, skips_grace_if_refused;
	struct mirror_queue *queues; /* of the next mirror */
	bool has_keepsakes;	     /* the next mirror keeps them, and so gives progress marks */
	bool power_cut_tears;
	struct prng rng; /* for KEPT_BY_CHANCE */
	void (*body)(struct world *w);
	bool done;
};

extern struct world *the_world;
extern unsigned crc_places;	 /* by bit: their pools store CRCs, as in data that was imported */
extern unsigned listless_places; /* by bit: they have no space for a recent list, so the bitmap is used */
extern bool all_are_far;	 /* but the second, of the copies that are made now */
extern const struct replica_ops *real_ops;

struct uuid an_id(unsigned n);
#define VOLUME_ID 2u
#define LAYER	  200u /* and on */
#define HEAD	  300u /* and on */

struct replica *copy_find(void *ctx, const struct uuid *pool_id, const struct uuid *volume_id);
void disk_path(uint32_t index, char path[20]);
struct uuid place_boot_id(const struct world *w, uint32_t index);
void place_up(struct world *w, uint32_t index);
void mirror_up(struct world *w);
void serves(struct world *w);
void mirror_again(struct world *w);
void place_down(struct world *w, uint32_t index);
void world_run(uint32_t copies, void (*body)(struct world *w));
#define MIRROR_TEST(copies, name)                                                                            \
	static void name##_body(struct world *w);                                                            \
	TEST(name)                                                                                           \
	{                                                                                                    \
		world_run(copies, name##_body);                                                              \
	}                                                                                                    \
	static void name##_body(struct world *w)

#define PLACES_TEST(copies, which, places, name)                                                             \
	static void name##_body(struct world *w);                                                            \
	TEST(name)                                                                                           \
	{                                                                                                    \
		(which) = places;                                                                            \
		world_run(copies, name##_body);                                                              \
		(which) = 0;                                                                                 \
	}                                                                                                    \
	static void name##_body(struct world *w)

#define CRC_TEST(copies, name) PLACES_TEST(copies, crc_places, ~0u, name)
/* With recent lists, and then with the bitmap. */
#define BOTH_WAYS_TEST(copies, name)                                                                         \
	static void name##_body(struct world *w);                                                            \
	TEST(name)                                                                                           \
	{                                                                                                    \
		world_run(copies, name##_body);                                                              \
		listless_places = ~0u;                                                                       \
		world_run(copies, name##_body);                                                              \
		listless_places = 0;                                                                         \
	}                                                                                                    \
	static void name##_body(struct world *w)
#define BITMAP_TEST(copies, name) PLACES_TEST(copies, listless_places, ~0u, name)

void writes(struct world *w, uint64_t offset_bytes, uint64_t len_bytes, int value);
bool all_are(const uint8_t *data, uint64_t len_bytes, int value);
bool reads_as(struct world *w, uint64_t offset_bytes, uint64_t len_bytes, int value);
bool snapshot_reads_as(struct world *w, unsigned layer, uint64_t offset_bytes, int value);
void snapshot(struct world *w, unsigned layer, const char *name);
/* For as long as the first place cannot read its layers. */
void second_joins(struct world *w);

/* What the copy itself has; its session ends, and the mirror opens it anew. */
bool copy_reads_as(struct world *w, uint32_t index, uint64_t offset_bytes, int value);

/* Behind the mirror's back. */
void copy_changes(struct world *w, uint32_t index, uint64_t offset_bytes, int value);

/* As a write of the mirror's that only this replica got, or lost: its recent list names the block, if it keeps one. */
void copy_diverges(struct world *w, uint32_t index, uint64_t offset_bytes, int value);

const char *snapshots(struct world *w);
void waits_for(struct world *w, bool (*is_so)(struct world *w));
bool writes_are_cached(struct world *w);
/* With recent lists, the first changes after a rest are written through. */
void caching_begins(struct world *w);

/* Until then they name the latest writes, although a mark has followed those. */
void lists_are_trimmed(struct world *w);

bool all_are_members(struct world *w);
bool one_is_out(struct world *w);
void goes_away(struct world *w, uint32_t index);
#define KEPT_BY_CHANCE (SIZE_MAX - 1)
#define KEPT_JOURNAL   (SIZE_MAX - 2) /* all records, and none of their data */

void disks_freeze(struct world *w, struct sim_frozen *frozen[PLACES]);
/* Everywhere, in the engine's machine, too. So many unflushed writes are kept by the first disk, and by the others. */
void power_went(struct world *w, struct sim_frozen *frozen[PLACES], size_t first_kept, size_t others_kept);

void power_goes(struct world *w, size_t first_kept, size_t others_kept);
/* Its machine goes off, and what was written there since is gone: it is what it was before. */
void loses_power(struct world *w, uint32_t index, uint64_t offset_bytes, int value);

bool nobody_may_lack(struct world *w);
void comes_back(struct world *w, uint32_t index);
void write_alone(void *arg);
void flush_alone(void *arg);
bool one_alone_is_done(struct world *w);
void write_cut_short(void *arg);
#define ALWAYS_NS (3600 * NS_PER_S)

void back_in_a_second(void *arg);
/* The same layer in each copy, whatever is in it. */
void seals_there(struct world *w, uint32_t index);

int salvage(struct world *w, uint32_t index);
/* What a copy's own snapshot has. */
bool snapshot_is(struct world *w, uint32_t index, unsigned layer, int value);

void second_is_back_without_its_last_write(void *arg);
void snapshot_alone(void *arg);
bool both_alone_are_done(struct world *w);
bool layer_reads_as(struct world *w, uint32_t index, unsigned layer, int value);
int goes_back(struct world *w, unsigned layer, unsigned head);
bool view_goes_back(struct world *w);
void revert_alone(void *arg);
extern struct mirror_scrub_status scrubbed;

bool scrub_is_over(struct world *w);
void scrubs(struct world *w);
void bit_flips(struct sim_disk *disk, uint64_t at);
void block_is_lost(struct sim_disk *disk, uint64_t at);
/* Wherever on the disk a block of this value lies. */
void disk_is_hurt(struct world *w, uint32_t index, int value,
		  void (*hurt)(struct sim_disk *disk, uint64_t at));

void disk_rots(struct world *w, uint32_t index, int value);
/* The block of that volume or layer keeps its place, and gets these bytes (NULL: its own) and this checksum, as an import may leave it. */
void block_plant(struct world *w, uint32_t index, unsigned id, uint64_t offset_bytes, const uint8_t *data,
		 uint32_t sum);
/* As in a pool that had no checksums until it was imported: a bit of the block is wrong, and its checksum matches. */
void rots_unnoticed(struct world *w, uint32_t index, unsigned id, uint64_t offset_bytes);
bool copy_snapshot_reads_as(struct world *w, uint32_t index, unsigned layer, uint64_t offset_bytes,
			    int value);
/* Blocks 0 and 5 have values of their own, to be found on a disk by. */
void writes_two_marked(struct world *w);

/* They are in the snapshot alone. */
void snapshot_of_two_marked(struct world *w);

uint64_t added_within_ns(struct world *w);
void disks_become_slow(struct world *w);
uint32_t system_layers(struct world *w, uint32_t index);
bool none_is_left(struct world *w);
void mirror_with_limits(struct world *w, uint64_t max_ns, uint64_t max_bytes);
#define CLONE_ID 90u

/* The mirror is from now on that of a clone: members share with the volume's copy in their pool, and one more copy is to be made in each other pool. */
void becomes_a_clone(struct world *w, uint32_t members);

struct mirror_copy_status copy_status(struct world *w, uint32_t index);
/* A member, when it is written to. */
void calls_itself_damaged(struct world *w, uint32_t index);

uint64_t data_bytes(struct world *w, uint32_t index);
void overwrites_all(struct world *w, int value);
void snapshot_is_tried(void *arg);
void nothing_differs(struct world *w);
void marks_begin(struct world *w);
/* Only the second place is on the engine's machine from now on. */
void second_is_local(struct world *w);

/* What a replica's disk holds, as far as these tests change it: its first block, its keepsake, and its own note. */
struct image {
	int value;
	uint8_t notes[2][POOL_NOTE_BYTES_MAX];
	uint32_t note_bytes[2];
};
void is_written(struct world *w, int value);
void image_notes_take(struct world *w, uint32_t index, struct image *out);
/* Of a volume that reads 1, and then reads 2. */
void image_take(struct world *w, uint32_t index, struct image *out);

/* The replica is away afterwards. */
void image_restore(struct world *w, uint32_t index, const struct image *image);

void is_resynced(struct world *w, uint32_t index, int value);
void write_and_count(void *arg);
/* How long mirror_again takes. */
uint64_t again_ns(struct world *w);

#define THIN_BYTES     (64 * GiB)
#define FAR_BYTES      (41 * GiB + 5 * BLOCK)
#define THIN_CALLS_MAX 1000u /* a layer has 262,144 windows */
void thin_make(struct world *w);
/* Reads, sums and questions about extents, of all places. */
uint64_t looks(const struct world *w);

extern bool writers_are_paced;
extern uint64_t writes_done;
void writers_begin(struct world *w);
void writers_end(void);

/* Another volume takes all but this much of the pool. */
void pool_fills_up(struct world *w, uint32_t index, uint64_t left_bytes);
int read_err(struct world *w, uint64_t offset_bytes);
bool nothing_is_unsettled(struct world *w);
void both_have_it(struct world *w, int value);

#define SLOW_SUMS_NS                                                                                         \
	(450 * NS_PER_MS) /* a resync of the whole volume then takes longer than a request may wait */

/* With the second place on the engine's machine. The last write is to the last block. */
void all_is_written(struct world *w, unsigned vol_flags);
uint64_t device_flushes(const struct world *w, uint32_t index);
/* The resync waits until the caller unlocks `held`. */
void power_goes_and_third_is_filled_before_the_resync(struct world *w, struct range *held);

#endif
