/*
 * mirror_lists_test.c: the rules of recent lists (changes.h).
 *
 * Crashes are real: each pool recovers from an image of its disk. The tests look at the replicas and at the mirror's interface, not at its state.
 * Built with the bugs of tests/planted/lists.patch, the last test requires each of them to fail the test of its rule.
 */
#include "doubles/mirror_world.h"
#include "doubles/replica_restart.h"
#include "sim/mutant.h"

#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#define ALL	   7u /* replicas, by bit */
#define OLD	   1  /* what the volume holds at first */
#define NEW	   0xb2
#define NEWER	   0xb3
#define UNREADABLE (-1)
#define SCRATCH	   (VOLUME_BYTES - BLOCK) /* for changes that only keep the volume busy */
#define LIST_MAX   23040u

static struct machine {
	struct sim_disk *disk;
	struct sim_frozen *image; /* what its next crash leaves, if that is not the disk as it is then */
	uint8_t boots;
} machines[PLACES];
static unsigned disks_made;
static uint64_t last_number; /* of the changes that a test sends in the primary's place */
static bool write_may_fail;
static uint32_t one, other; /* see ROTATING_TEST */

/* ---- looking ---- */

static struct vol *volume_open(struct world *w, uint32_t index)
{
	struct vol *vol;
	CHECK_OK(vol_open(w->places[index].pool, &w->view.volume_id, &vol));
	return vol;
}

static int value_on(struct world *w, uint32_t index, uint64_t offset_bytes)
{
	uint8_t data[BLOCK];
	struct vol *vol = volume_open(w, index);
	const int err = vol_read(vol, data, offset_bytes, BLOCK);
	vol_close(vol);
	CHECK(err == OXE_IO || (!err && all_are(data, BLOCK, data[0])));
	return err ? UNREADABLE : data[0];
}

struct listing {
	bool exists, has_flag;
	size_t count;
	uint64_t len_bytes, rank; /* of the block's latest entry; 0 bytes: it has none */
};

static struct listing listing_of(struct world *w, uint32_t index, uint64_t offset_bytes)
{
	struct recent_list list;
	struct vol *vol = volume_open(w, index);
	struct listing l = {.exists = vol_recent_read(vol, NULL, &list) == 0};
	CHECK_ERR(vol_recent_add(vol, 0, 0, 0, &l.has_flag), l.exists ? 0 : OXE_NOENT);
	vol_close(vol);
	l.count = list.count;
	for (const struct recent_entry *e = list.entries; l.count && e < list.entries + l.count; e++) {
		if (recent_covers(e, offset_bytes)) {
			l.len_bytes = recent_len_bytes(e);
			l.rank = le64_get(e->rank);
		}
	}
	free(list.entries);
	return l;
}

/* Looks every simulated millisecond, so that the test goes on at the very moment. */
#define UNTIL(condition)                                                                                     \
	do {                                                                                                 \
		for (unsigned waited_ms = 0; !(condition); waited_ms++) {                                    \
			if (waited_ms == 60000)                                                              \
				test_fail(__FILE__, __LINE__, "never: %s", #condition);                      \
			fiber_sleep(NS_PER_MS);                                                              \
		}                                                                                            \
	} while (0)

static bool is_at_rest(struct world *w)
{
	struct mirror_status status;
	mirror_status(w->m, &status);
	return status.serves && status.unsettled_count == 0 && status.intent_count == 0;
}

/* After the resync. `wanted` is NULL where any version will do. */
static void replicas_check(struct world *w, uint64_t offset_bytes, const int *wanted, int line)
{
	serves(w);
	waits_for(w, nobody_may_lack);
	const int value = wanted ? *wanted : value_on(w, 0, offset_bytes);
	for (uint32_t i = 0; i < w->copies; i++)
		if (value_on(w, i, offset_bytes) != value)
			test_fail(__FILE__, line, "wrong data: replica %u has %#x, not %#x", i,
				  (unsigned)value_on(w, i, offset_bytes), (unsigned)value);
	CHECK(reads_as(w, offset_bytes, BLOCK, value));
}

#define ALL_HAVE(w, offset_bytes, value) replicas_check(w, offset_bytes, &(int){value}, __LINE__)
#define ALL_AGREE(w, offset_bytes)	 replicas_check(w, offset_bytes, NULL, __LINE__)

/* ---- changes ---- */

static const void *block_of(int value)
{
	static _Alignas(BLOCK) uint8_t blocks[256][BLOCK];
	return memset(blocks[value], value, BLOCK);
}

static void commits(struct world *w, uint64_t offset_bytes, int value)
{
	CHECK_OK(mirror_write(w->m, block_of(value), offset_bytes, BLOCK, VOL_FUA));
}

static unsigned next_number(void)
{
	return (unsigned)++last_number << REPLICA_TAG_SHIFT;
}

/* A write of the primary's that reaches only this replica. */
static void one_gets(struct world *w, uint32_t index, uint64_t offset_bytes, int value, unsigned flags)
{
	CHECK_OK(real_ops->call(w->places[index].replica,
				call_write(block_of(value), offset_bytes, BLOCK, flags)));
}

/* Returns the number of the new cut. The flag stays as it is. */
static uint64_t one_cuts(struct world *w, uint32_t index, uint64_t floor)
{
	const unsigned flag = listing_of(w, index, 0).has_flag ? REPLICA_CUT_CACHES : 0;
	const struct replica_cut cut = {.floor = le64_of(floor),
					.number = le64_of(++last_number),
					.flags = le32_of(flag | REPLICA_CUT_FLUSH)};
	CHECK_OK(real_ops->call(w->places[index].replica, call_list_cut(&cut)));
	return last_number;
}

static void list_grows(struct world *w, uint32_t index, uint32_t count)
{
	while (count-- > 0)
		CHECK_OK(real_ops->call(w->places[index].replica, call_trim(SCRATCH, BLOCK)));
	CHECK_OK(real_ops->call(w->places[index].replica, call_flush()));
}

static void held_write_main(void *arg)
{
	struct world *w = arg;
	const int err = mirror_write(w->m, block_of(NEW), 0, BLOCK, 0);
	CHECK(!err || (write_may_fail && err == OXE_SHUTDOWN));
	w->alone++;
}

/* A client writes NEW to the first block. Only the other replicas have it, for as long as this one `is_stuck`. */
static void write_is_held_by(struct world *w, uint32_t index)
{
	w->places[index].is_stuck = true;
	fiber_spawn_big(rt_current(), "write", held_write_main, w);
	for (uint32_t i = 0; i < w->copies; i++)
		UNTIL(i == index || value_on(w, i, 0) == NEW);
}

static void held_write_ends(struct world *w, uint32_t index)
{
	w->places[index].is_stuck = false;
	UNTIL(w->alone == 1);
}

/* Returns whether it was only cached. A trim has no number, so only the flag tells of its loss. */
static bool trims(struct world *w, uint64_t offset_bytes)
{
	const uint64_t before = w->places[0].cached_changes;
	CHECK_OK(mirror_trim(w->m, offset_bytes, BLOCK));
	return w->places[0].cached_changes > before;
}

static void caching_starts(struct world *w)
{
	UNTIL(trims(w, SCRATCH));
}

static void stays_busy(struct world *w, uint64_t for_ns)
{
	for (uint64_t ns = 0; ns < for_ns; ns += 10 * NS_PER_MS) {
		trims(w, SCRATCH);
		fiber_sleep(10 * NS_PER_MS);
	}
}

/* The next resync takes seconds to get past the first half of the volume, in which this replica lists blocks that do not differ. */
static void resync_becomes_long(struct world *w, uint32_t index)
{
	for (uint64_t at = BLOCK; at < VOLUME_BYTES / 2; at += 128 * KiB)
		one_gets(w, index, at, OLD, 0);
	w->places[index].sums_ns = 400 * NS_PER_MS;
}

/* ---- faults ---- */

/* Flips a bit of the one block on that disk which holds `value`. */
static void rots(uint32_t index, int value)
{
	uint8_t found[BLOCK] = {0};
	uint64_t at = 0;
	while (!all_are(found, BLOCK, value)) {
		CHECK((at += BLOCK) < DISK_BYTES);
		sim_disk_peek(machines[index].disk, found, BLOCK, at);
	}
	sim_disk_flip_bit(machines[index].disk, at, 0);
}

/* Its next crash finds no trace of what follows. Damage to the end of its journal does that even to a commit. */
static void journal_ends_here(uint32_t index)
{
	machines[index].image = sim_disk_freeze(machines[index].disk);
}

enum fate {
	RUNS,
	KILLED,
	LOSES_CACHE, /* in a power cut */
};

static void replica_recovers(struct world *w, uint32_t index, enum fate fate)
{
	struct machine *m = &machines[index];
	struct place *p = &w->places[index];
	struct uuid boot_id = place_boot_id(w, index);
	const size_t count = sim_frozen_unflushed(m->image);
	uint8_t *fates = memset(mem_alloc(count + 1), SIM_LOST, count);
	struct rt_disk *disk;
	struct pool *pool;
	char path[20];
	snprintf(path, sizeof(path), "/dev/image%u", disks_made++);
	m->disk = fate == KILLED ? sim_disk_fork_kill(w->node, path, m->image)
				 : sim_disk_fork_power_cut(w->node, path, m->image, fates);
	free(fates);
	sim_frozen_free(m->image);
	m->image = NULL;
	m->boots += fate != KILLED;
	boot_id.b[14] = m->boots;
	CHECK_OK(rt_disk_open(rt_current(), path, 0, 0, &disk));
	CHECK_OK(pool_open(disk, NULL, &pool));
	struct replica_door *door = replica_door_new(pool, &boot_id);
	if (w->m)
		replica_restart(p->replica, door);
	place_down(w, index);
	p->pool = pool;
	p->door = door;
}

/* A write that a replica holds never gets there. */
static void primary_ends(struct world *w)
{
	write_may_fail = true;
	for (uint32_t i = 0; i < PLACES; i++)
		w->places[i].away |= w->places[i].is_stuck;
	mirror_close(w->m);
	w->m = NULL;
	for (struct place *p = w->places; p < w->places + PLACES; p++) {
		UNTIL(!p->is_stuck || w->alone == 1);
		p->away &= !p->is_stuck;
		p->is_stuck = false;
	}
}

static void primary_changes(struct world *w)
{
	primary_ends(w);
	mirror_up(w);
	serves(w);
}

static void images_take(const enum fate fates[PLACES])
{
	for (uint32_t i = 0; i < PLACES; i++)
		if (fates[i] != RUNS && !machines[i].image)
			journal_ends_here(i);
}

/* Of the primary, and of the replicas as given. The next primary has not looked at them when this returns. */
#define CRASH(w, ...) crash(w, (enum fate[PLACES]){__VA_ARGS__})
static void crash(struct world *w, const enum fate fates[PLACES])
{
	images_take(fates);
	primary_ends(w);
	for (uint32_t i = 0; i < PLACES; i++)
		if (fates[i] != RUNS)
			replica_recovers(w, i, fates[i]);
}

/* Returns when the running primary has opened it again. */
static void replica_crashes(struct world *w, uint32_t index, enum fate fate)
{
	journal_ends_here(index);
	replica_recovers(w, index, fate);
	const uint64_t opens = w->places[index].calls[OPEN];
	UNTIL(w->places[index].calls[OPEN] > opens && copy_status(w, index).session == MIRROR_OPEN);
}

/* ---- the world ---- */

/* The clients are on the second replica's machine. The volume is at rest, and the primary stores no progress marks until marks_begin(). */
static void world_begin(struct world *w)
{
	char path[20];
	for (uint32_t i = 0; i < PLACES; i++) {
		disk_path(i, path);
		machines[i] = (struct machine){.disk = sim_disk_find(w->node, path)};
	}
	last_number = 100000; /* above the primary's own */
	write_may_fail = false;
	writes(w, 0, VOLUME_BYTES, OLD);
	waits_for(w, is_at_rest);
}

/* `listing` has a bit for each pool that has space for a list. */
#define WORLD_TEST(copies, listing, rounds, name)                                                            \
	static void name##_body(struct world *w);                                                            \
	static void name##_main(struct world *w)                                                             \
	{                                                                                                    \
		world_begin(w);                                                                              \
		name##_body(w);                                                                              \
	}                                                                                                    \
	TEST(name)                                                                                           \
	{                                                                                                    \
		listless_places = ALL & ~(listing);                                                          \
		all_are_far = true;                                                                          \
		for (one = 0; one < (rounds); one++) {                                                       \
			other = (one + 1) % (copies);                                                        \
			world_run(copies, name##_main);                                                      \
		}                                                                                            \
	}                                                                                                    \
	static void name##_body(struct world *w)

#define MIXED_TEST(copies, listing, name) WORLD_TEST(copies, listing, 1, name)
#define LIST_TEST(copies, name)		  WORLD_TEST(copies, ALL, 1, name)
/* With each replica as `one` in turn, so that it does not matter which of them the resync prefers as its source. */
#define ROTATING_TEST(copies, name) WORLD_TEST(copies, ALL, copies, name)

/* ---- entries, and when lists are used ---- */

LIST_TEST(2, every_kind_of_change_that_reaches_one_replica_is_resynced)
{
	struct replica *r = w->places[1].replica;
	one_gets(w, 1, 0, NEW, next_number());
	CHECK_OK(real_ops->call(r, call_zero(2 * BLOCK, BLOCK, next_number())));
	CHECK_OK(real_ops->call(r, call_trim(4 * BLOCK, BLOCK)));
	CHECK_OK(real_ops->call(r, call_lose(6 * BLOCK, BLOCK, false)));
	primary_changes(w);
	for (uint64_t at = 0; at <= 6 * BLOCK; at += 2 * BLOCK)
		ALL_AGREE(w, at);
}

LIST_TEST(2, no_change_survives_a_power_cut_without_its_entry)
{
	one_gets(w, 1, 0, NEW, next_number() | VOL_FUA);
	CRASH(w, LOSES_CACHE, LOSES_CACHE);
	CHECK_EQ(value_on(w, 1, 0), NEW);
	mirror_up(w);
	ALL_AGREE(w, 0);
}

MIXED_TEST(2, 1, intents_are_used_while_an_in_sync_replica_cannot_keep_a_list)
{
	write_is_held_by(w, 0);
	primary_changes(w);
	ALL_AGREE(w, 0);
}

MIXED_TEST(2, 3, intents_are_used_while_a_rebuilding_replica_cannot_keep_a_list)
{
	w->places[0].answer[LAYER_READ] = w->places[1].answer[LAYER_READ] = OXE_BUSY;
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	UNTIL(w->places[0].calls[LAYER_READ] + w->places[1].calls[LAYER_READ] > 0);
	w->checks_first_intent = true;
	commits(w, 0, NEW);
	CHECK_EQ(view_count(&w->view, VIEW_JOINING), 1);
}

LIST_TEST(2, a_new_list_begins_with_the_intents_that_it_replaces)
{
	struct replica_regions intents = {{0}};
	regions_add_range(&intents, replica_region_shift(VOLUME_BYTES), 0, VOLUME_BYTES);
	for (uint32_t i = 0; i < w->copies; i++)
		CHECK_OK(real_ops->call(w->places[i].replica, call_intents_set(&intents)));
	one_gets(w, 1, 3 * MiB, NEW, 0);
	w->places[1].sums_ns = 400 * NS_PER_MS;
	primary_changes(w);
	CHECK(listing_of(w, 1, 0).exists && value_on(w, 0, 3 * MiB) != value_on(w, 1, 3 * MiB));
	primary_changes(w);
	ALL_AGREE(w, 3 * MiB);
}

LIST_TEST(2, a_replica_reports_its_list_as_intents)
{
	struct replica_state *state = mem_alloc(sizeof(*state));
	struct replica *r = replica_local_new(w->places[1].door, &w->view.volume_id);
	one_gets(w, 1, 2 * MiB, NEW, next_number());
	CHECK_OK(replica_run(r, call_open(0, &(struct uuid){{0}}, state)));
	CHECK_EQ(regions_count(&state->intents), 1);
	CHECK(regions_has(&state->intents, 2 * MiB >> replica_region_shift(VOLUME_BYTES)));
	r->ops->close(r);
	free(state);
}

MIXED_TEST(2, 1, lists_begin_when_the_last_pool_has_space_for_one)
{
	w->places[1].answer[LIST_CUT] = 0;
	replica_crashes(w, 1, KILLED);
	stays_busy(w, 5 * NS_PER_S);
	CHECK(listing_of(w, 0, 0).exists && listing_of(w, 1, 0).exists);
}

/* ---- cuts ---- */

LIST_TEST(2, an_entry_stays_while_its_write_is_in_flight)
{
	marks_begin(w);
	caching_starts(w);
	write_is_held_by(w, 0);
	stays_busy(w, 2 * NS_PER_S);
	primary_changes(w);
	ALL_AGREE(w, 0);
}

/* Its flushes are slow, so a cut that does not wait for one overtakes it. */
static void first_loses_power_when_the_entry_goes(struct world *w)
{
	struct sim_disk_faults *faults = sim_disk_faults(machines[0].disk);
	const uint64_t flush_ns = faults->flush_ns;
	faults->flush_ns = 1500 * NS_PER_MS;
	UNTIL(listing_of(w, 1, 0).len_bytes == 0);
	faults->flush_ns = flush_ns;
	CRASH(w, LOSES_CACHE, KILLED);
	mirror_up(w);
	ALL_HAVE(w, 0, NEW);
}

LIST_TEST(2, an_entry_stays_until_a_progress_mark_has_flushed_all_replicas)
{
	marks_begin(w);
	caching_starts(w);
	writes(w, 0, BLOCK, NEW);
	first_loses_power_when_the_entry_goes(w);
}

LIST_TEST(2, without_progress_marks_an_entry_stays_until_a_flush)
{
	caching_starts(w);
	writes(w, 0, BLOCK, NEW);
	first_loses_power_when_the_entry_goes(w);
}

LIST_TEST(2, a_mark_from_before_a_write_has_ended_does_not_drop_its_entry)
{
	marks_begin(w);
	caching_starts(w);
	write_is_held_by(w, 0);
	stays_busy(w, 2 * NS_PER_S);
	held_write_ends(w, 0);
	first_loses_power_when_the_entry_goes(w);
}

LIST_TEST(2, no_entry_is_dropped_while_a_resync_is_due)
{
	resync_becomes_long(w, 1);
	one_gets(w, 1, 3 * MiB, NEW, next_number());
	primary_changes(w);
	stays_busy(w, 3 * NS_PER_S);
	CHECK_EQ(value_on(w, 0, 3 * MiB), OLD);
	primary_changes(w);
	ALL_AGREE(w, 3 * MiB);
}

LIST_TEST(2, entries_after_the_cut_stay)
{
	const uint64_t cut = one_cuts(w, 1, 0);
	one_gets(w, 1, 0, NEW, next_number());
	one_cuts(w, 1, cut);
	primary_changes(w);
	ALL_AGREE(w, 0);
}

/* The answer to the second cut is lost, so the primary names the first again. */
LIST_TEST(2, a_replica_drops_nothing_for_a_cut_that_is_not_its_last)
{
	const uint64_t cut = one_cuts(w, 1, 0);
	one_gets(w, 1, 0, NEW, next_number());
	one_cuts(w, 1, 0);
	one_cuts(w, 1, cut);
	primary_changes(w);
	ALL_AGREE(w, 0);
}

LIST_TEST(2, a_list_holds_about_a_second_of_writes)
{
	marks_begin(w);
	for (int second = 0; second < 5; second++) {
		stays_busy(w, NS_PER_S); /* 100 changes */
		CHECK(listing_of(w, 0, 0).count <= 150);
	}
}

/* ---- lists that overflow ---- */

LIST_TEST(2, entries_that_do_not_fit_are_kept_by_region_and_outlast_the_cut_before_them)
{
	const uint64_t cut = one_cuts(w, 1, 0);
	one_gets(w, 1, 0, NEW, next_number());
	list_grows(w, 1, LIST_MAX);
	CHECK(listing_of(w, 1, 0).len_bytes != BLOCK);
	one_cuts(w, 1, cut);
	primary_changes(w);
	ALL_AGREE(w, 0);
}

/* Until it has no space even for a page of a list. */
static void pool_fills(struct world *w, uint32_t index)
{
	struct pool *pool = w->places[index].pool;
	struct volume_spec spec = {
		.id = an_id(CLONE_ID), .name = "filler", .size_bytes = TiB, .lba_bytes = 512};
	struct vol *vol;
	CHECK_OK(volume_create(pool, &spec));
	CHECK_OK(vol_open(pool, &spec.id, &vol));
	static _Alignas(BLOCK) uint8_t data[CHUNK];
	uint64_t at = 0;
	while (vol_write(vol, memset(data, 9, CHUNK), at, CHUNK, 0) == 0)
		at += CHUNK;
	vol_close(vol);
	for (unsigned n = 1000;; n++) {
		spec.id = an_id(n);
		snprintf(spec.name, sizeof(spec.name), "filler%u", n);
		if (volume_create(pool, &spec) != 0 || vol_open(pool, &spec.id, &vol) != 0)
			break;
		for (unsigned kind = 0; kind < POOL_NOTE_KINDS; kind++)
			(void)!vol_note_set(vol, kind, data, 100);
		vol_close(vol);
	}
}

LIST_TEST(2, a_full_pool_lists_a_change_by_region)
{
	pool_fills(w, 1);
	one_gets(w, 1, 0, NEW, next_number());
	CHECK(listing_of(w, 1, 0).len_bytes != BLOCK);
	primary_changes(w);
	ALL_AGREE(w, 0);
}

LIST_TEST(2, the_mark_comes_early_for_a_fast_writer)
{
	for (uint32_t i = 0; i < w->copies; i++) {
		struct sim_disk_faults *f = sim_disk_faults(machines[i].disk);
		f->latency_min_ns = f->latency_max_ns = f->flush_ns = NS_PER_US;
	}
	marks_begin(w);
	caching_starts(w);
	for (uint32_t i = 0; i < 2 * LIST_MAX; i++) {
		writes(w, 0, BLOCK, NEW);
		CHECK(i % 2048 || listing_of(w, 0, 0).len_bytes == BLOCK);
	}
}

/* ---- the flag ---- */

/* They would outvote the clients' replica, unless they know that they may lack something. */
static void the_others_lose_power(struct world *w)
{
	CRASH(w, LOSES_CACHE, KILLED, LOSES_CACHE);
	mirror_up(w);
}

LIST_TEST(3, replicas_that_cached_writes_may_lack_them_anywhere_after_a_power_cut)
{
	caching_starts(w);
	CHECK(trims(w, 0));
	the_others_lose_power(w);
	ALL_HAVE(w, 0, 0);
}

LIST_TEST(3, changes_are_written_through_until_all_replicas_have_the_flag)
{
	w->places[0].answer[LIST_CUT] = w->places[2].answer[LIST_CUT] = OXE_BUSY;
	trims(w, SCRATCH);
	UNTIL(listing_of(w, 1, 0).has_flag);
	stays_busy(w, 50 * NS_PER_MS);
	trims(w, 0);
	w->places[0].answer[LIST_CUT] = w->places[2].answer[LIST_CUT] = 0;
	the_others_lose_power(w);
	ALL_HAVE(w, 0, 0);
}

/* The first cut fails, so that no change that is written through flushes the flag by chance. */
LIST_TEST(3, the_flag_is_durable_before_a_change_is_cached)
{
	for (uint32_t i = 0; i < PLACES; i++)
		w->places[i].answer[LIST_CUT] = OXE_BUSY;
	trims(w, SCRATCH);
	stays_busy(w, 50 * NS_PER_MS);
	for (uint32_t i = 0; i < PLACES; i++)
		w->places[i].answer[LIST_CUT] = 0;
	UNTIL(listing_of(w, 0, 0).has_flag);
	fiber_sleep(10 * NS_PER_MS);
	CHECK(trims(w, 0));
	the_others_lose_power(w);
	ALL_HAVE(w, 0, 0);
}

LIST_TEST(2, the_flag_goes_when_the_volume_is_idle)
{
	marks_begin(w);
	caching_starts(w);
	UNTIL(!listing_of(w, 0, 0).has_flag);
	waits_for(w, is_at_rest);
	replica_crashes(w, 0, LOSES_CACHE);
	CHECK(!copy_status(w, 0).may_lack);
}

/* ---- uniting the lists ---- */

LIST_TEST(3, a_new_primary_resyncs_the_blocks_of_every_list)
{
	for (uint32_t i = 0; i < PLACES; i++)
		one_gets(w, i, 2 * i * BLOCK, NEW, next_number());
	primary_changes(w);
	for (uint32_t i = 0; i < PLACES; i++)
		ALL_AGREE(w, 2 * i * BLOCK);
}

LIST_TEST(2, a_new_primary_reads_a_long_list_to_its_end)
{
	list_grows(w, 1, REPLICA_LIST_PIECE);
	one_gets(w, 1, 0, NEW, next_number());
	primary_changes(w);
	ALL_AGREE(w, 0);
}

LIST_TEST(2, a_running_primary_resyncs_only_the_listed_blocks_of_a_replica_that_lost_power)
{
	caching_starts(w);
	writes(w, 0, BLOCK, NEW);
	const uint64_t before = sim_disk_counts(machines[1].disk)->read_bytes;
	replica_crashes(w, 0, LOSES_CACHE);
	ALL_HAVE(w, 0, NEW);
	CHECK(sim_disk_counts(machines[1].disk)->read_bytes - before < WINDOW_BYTES);
}

LIST_TEST(2, a_running_primary_resyncs_a_commit_that_a_killed_replica_has_rejected)
{
	commits(w, 0, NEW);
	rots(0, NEW);
	replica_crashes(w, 0, KILLED);
	ALL_HAVE(w, 0, NEW);
}

/* The one that has it was opened before it had a list. */
ROTATING_TEST(3, a_running_primary_keeps_a_commit_that_a_killed_majority_has_rejected)
{
	const uint32_t third = (other + 1) % w->copies;
	commits(w, 0, NEW);
	rots(other, NEW);
	rots(third, NEW);
	journal_ends_here(other);
	journal_ends_here(third);
	w->places[other].answer[OPEN] = w->places[third].answer[OPEN] = OXE_BUSY;
	replica_recovers(w, other, KILLED);
	replica_recovers(w, third, KILLED);
	w->places[other].answer[OPEN] = w->places[third].answer[OPEN] = 0;
	UNTIL(value_on(w, other, 0) == NEW && value_on(w, third, 0) == NEW);
	ALL_HAVE(w, 0, NEW);
}

/* ---- a replica that leaves ---- */

/* No primary remembers what was written before it left. */
static void third_leaves_and_the_primary_changes(struct world *w)
{
	goes_away(w, 2);
	w->places[2].is_stuck = false;
	primary_changes(w);
}

LIST_TEST(3, a_replica_that_returns_is_compared_in_the_kept_lists_and_in_its_own)
{
	one_gets(w, 2, 0, NEW, next_number());
	one_gets(w, 0, MiB, NEW, next_number());
	w->places[2].away = true;
	primary_changes(w);
	third_leaves_and_the_primary_changes(w);
	waits_for(w, is_at_rest);
	comes_back(w, 2);
	ALL_HAVE(w, 0, OLD);
	ALL_AGREE(w, MiB);
	CHECK(copy_status(w, 2).compared_bytes < WINDOW_BYTES);
}

/* The members' layers have a write that the replica has missed, and nothing is written over it later. */
static void third_misses_a_write(struct world *w)
{
	caching_starts(w);
	journal_ends_here(2);
	writes(w, 0, BLOCK, NEW);
	w->places[2].away = true;
	third_leaves_and_the_primary_changes(w);
	waits_for(w, is_at_rest);
	primary_ends(w);
	replica_recovers(w, 2, KILLED);
	CHECK_EQ(value_on(w, 2, 0), OLD);
	mirror_up(w);
}

LIST_TEST(3, a_replica_that_returns_gets_what_only_the_kept_lists_name)
{
	third_misses_a_write(w);
	comes_back(w, 2);
	ALL_HAVE(w, 0, NEW);
}

/* As for a third offline replica: lists for two other layers take both places. */
LIST_TEST(3, the_recorded_regions_stand_in_for_a_list_that_could_not_be_kept)
{
	for (unsigned layer = LAYER; layer < LAYER + 2; layer++) {
		const struct uuid id = an_id(layer);
		for (uint32_t i = 0; i < PLACES; i++)
			CHECK_OK(real_ops->call(w->places[i].replica, call_list_keep(&id)));
		snapshot(w, layer, layer == LAYER ? "one" : "two");
	}
	third_misses_a_write(w);
	comes_back(w, 2);
	ALL_HAVE(w, 0, NEW);
}

LIST_TEST(3, the_recorded_regions_stand_in_if_the_primary_changes_during_the_comparison)
{
	resync_becomes_long(w, 2);
	one_gets(w, 2, 3 * MiB, NEW, next_number());
	w->places[2].away = true;
	third_leaves_and_the_primary_changes(w);
	w->places[2].away = false;
	const uint64_t sums = w->places[2].calls[SUMS];
	UNTIL(w->places[2].calls[SUMS] > sums + 1);
	CHECK_EQ(value_on(w, 2, 3 * MiB), NEW);
	primary_changes(w);
	w->places[2].sums_ns = 0;
	comes_back(w, 2);
	ALL_HAVE(w, 3 * MiB, OLD);
}

LIST_TEST(2, no_list_is_kept_while_an_unreadable_block_awaits_its_resync)
{
	commits(w, 0, NEW);
	waits_for(w, is_at_rest);
	disk_is_hurt(w, 1, NEW, block_is_lost);
	CHECK(reads_as(w, 0, 512, NEW)); /* a read of the whole block would repair it at once */
	goes_away(w, 1);
	CHECK_EQ(value_on(w, 1, 0), UNREADABLE);
	comes_back(w, 1);
	ALL_HAVE(w, 0, NEW);
}

/* ---- numbers (V19) ---- */

ROTATING_TEST(2, a_commit_wins_over_a_replica_that_has_no_trace_of_it)
{
	journal_ends_here(one);
	commits(w, 0, NEW);
	CRASH(w, KILLED, KILLED);
	CHECK_EQ(value_on(w, one, 0), OLD);
	mirror_up(w);
	ALL_HAVE(w, 0, NEW);
}

ROTATING_TEST(2, a_new_primary_numbers_its_writes_above_all_entries)
{
	one_gets(w, one, 0, NEW, next_number());
	primary_changes(w);
	ALL_HAVE(w, 0, NEW);
	CHECK_OK(mirror_flush(w->m));
	journal_ends_here(one);
	commits(w, 0, NEWER);
	CRASH(w, KILLED, KILLED);
	mirror_up(w);
	ALL_HAVE(w, 0, NEWER);
}

/* The replica may have lost earlier writes of the block. */
LIST_TEST(2, a_write_that_is_repeated_after_a_power_loss_has_no_number)
{
	caching_starts(w);
	write_is_held_by(w, 1);
	replica_crashes(w, 0, LOSES_CACHE);
	held_write_ends(w, 1);
	CHECK_EQ(listing_of(w, 0, 0).rank, RECENT_UNNUMBERED);
	ALL_HAVE(w, 0, NEW);
}

/* ---- rejections (V19) ---- */

ROTATING_TEST(3, a_commit_survives_a_power_cut_at_which_it_rots_on_a_majority)
{
	commits(w, 0, NEW);
	rots(one, NEW);
	rots(other, NEW);
	CRASH(w, LOSES_CACHE, LOSES_CACHE, LOSES_CACHE);
	CHECK(value_on(w, one, 0) == OLD && value_on(w, other, 0) == OLD);
	mirror_up(w);
	ALL_HAVE(w, 0, NEW);
}

/* Where its flush mark is durable, the same rot is damage. */
ROTATING_TEST(3, a_commit_survives_if_one_replica_rejects_it_and_another_cannot_read_it)
{
	for (other = 0; other < w->copies; other++) {
		const int value = NEW + (int)other;
		if (other == one)
			continue;
		commits(w, 0, value);
		rots(one, value);
		journal_ends_here(one);
		struct vol *vol = volume_open(w, other);
		CHECK_OK(vol_settle(vol));
		vol_close(vol);
		rots(other, value);
		CRASH(w, LOSES_CACHE, LOSES_CACHE, LOSES_CACHE);
		CHECK(value_on(w, one, 0) != value && value_on(w, other, 0) == UNREADABLE);
		mirror_up(w);
		ALL_HAVE(w, 0, value);
	}
}

static void two_versions_share_a_flush(struct world *w)
{
	caching_starts(w);
	writes(w, 0, BLOCK, NEW);
	writes(w, 0, BLOCK, NEWER);
	CHECK_OK(mirror_flush(w->m));
}

ROTATING_TEST(2, of_two_replicas_that_reject_writes_the_one_that_got_further_wins)
{
	two_versions_share_a_flush(w);
	rots(one, NEW);
	rots(one, NEWER);
	rots(other, NEWER);
	CRASH(w, LOSES_CACHE, LOSES_CACHE);
	CHECK(value_on(w, one, 0) == OLD && value_on(w, other, 0) == NEW);
	mirror_up(w);
	ALL_HAVE(w, 0, NEW);
}

ROTATING_TEST(2, a_block_is_not_listed_as_rejected_if_a_later_write_is_intact)
{
	two_versions_share_a_flush(w);
	rots(one, NEW);
	rots(other, NEWER);
	CRASH(w, LOSES_CACHE, LOSES_CACHE);
	mirror_up(w);
	ALL_HAVE(w, 0, NEWER);
}

/* ---- whose version wins (V19) ---- */

/* The full pool keeps its entry only by region, so it cannot show how far it got. */
ROTATING_TEST(2, a_source_with_a_rejection_gives_way_to_a_replica_without_one)
{
	pool_fills(w, other);
	commits(w, 0, NEW);
	rots(one, NEW);
	CRASH(w, KILLED, KILLED);
	CHECK(value_on(w, one, 0) == OLD && listing_of(w, other, 0).rank == RECENT_UNNUMBERED);
	mirror_up(w);
	ALL_HAVE(w, 0, NEW);
}

/* It has cached nothing, so it is owed nothing. */
ROTATING_TEST(2, a_source_with_a_rejection_gives_way_to_a_full_pool_that_lost_power)
{
	enum fate fates[PLACES] = {RUNS};
	fates[one] = KILLED;
	fates[other] = LOSES_CACHE;
	marks_begin(w);
	pool_fills(w, other);
	for (int i = 0; i < 30;
	     i++) /* until commits no longer carry progress marks, with which the flush mark rides */
		commits(w, SCRATCH, OLD);
	commits(w, 0, NEW);
	rots(one, NEW);
	crash(w, fates);
	CHECK(value_on(w, one, 0) == OLD && listing_of(w, other, 0).rank == RECENT_UNNUMBERED);
	mirror_up(w);
	ALL_HAVE(w, 0, NEW);
}

/* The clients' machine has started again, so its replica is owed nothing. */
LIST_TEST(2, a_source_with_a_rejection_does_not_give_way_to_a_worse_one)
{
	marks_begin(w);
	caching_starts(w);
	writes(w, 0, BLOCK, NEW);
	one_gets(w, 0, 0, NEWER, next_number());
	rots(0, NEWER);
	CRASH(w, KILLED, LOSES_CACHE);
	CHECK(value_on(w, 0, 0) == NEW && value_on(w, 1, 0) == OLD);
	mirror_up(w);
	ALL_HAVE(w, 0, NEW);
}

/* The second keeps its entries for the block only by region, so the first seems to have got further. */
LIST_TEST(2, a_later_entry_does_not_win_if_its_replica_is_owed_writes)
{
	caching_starts(w);
	commits(w, 0, NEW);
	writes(w, 0, BLOCK, NEWER);
	w->places[0].answer[LIST_CUT] = w->places[1].answer[LIST_CUT] = OXE_BUSY;
	journal_ends_here(0);
	list_grows(w, 1, LIST_MAX);
	w->places[0].answer[LIST_CUT] = w->places[1].answer[LIST_CUT] = 0;
	CRASH(w, LOSES_CACHE, KILLED);
	CHECK_EQ(value_on(w, 0, 0), NEW);
	mirror_up(w);
	ALL_HAVE(w, 0, NEWER);
}

/* The cut reaches only the first, which then loses power: it is no source by the other rules. */
LIST_TEST(2, a_replica_that_has_dropped_an_entry_still_counts_as_having_that_write)
{
	caching_starts(w);
	commits(w, 0, NEW);
	rots(1, NEW);
	journal_ends_here(1);
	one_cuts(w, 0, one_cuts(w, 0, 0));
	CRASH(w, LOSES_CACHE, KILLED);
	CHECK(value_on(w, 1, 0) == OLD && listing_of(w, 0, 0).len_bytes == 0);
	mirror_up(w);
	ALL_HAVE(w, 0, NEW);
}

/* ---- changes without a number (V19) ---- */

/* No list would let another replica's version win, so rot must show as damage, and not as the version before. */
static void rot_is_damage(struct world *w, uint32_t index, int value)
{
	enum fate fates[PLACES] = {RUNS};
	fates[index] = LOSES_CACHE;
	rots(index, value);
	crash(w, fates);
	CHECK_EQ(value_on(w, index, 0), UNREADABLE);
	mirror_up(w);
	serves(w);
}

LIST_TEST(2, what_a_resync_has_flushed_is_never_rejected)
{
	one_gets(w, 0, 0, NEW, next_number());
	primary_changes(w);
	CHECK(reads_as(w, 0, BLOCK, NEW));
	rot_is_damage(w, 1, NEW);
}

LIST_TEST(2, what_a_progress_mark_has_flushed_without_a_number_is_never_rejected)
{
	caching_starts(w);
	one_gets(w, 1, 0, NEW, 0);
	CHECK_OK(real_ops->call(w->places[1].replica, call_keep(KEEPSAKE_NOTE, "mark", 4)));
	rot_is_damage(w, 1, NEW);
}

LIST_TEST(1, what_a_rebuild_has_copied_before_a_bookmark_is_never_rejected)
{
	second_joins(w);
	CHECK_OK(real_ops->call(w->places[1].replica, call_fill(block_of(NEW), 0, BLOCK)));
	CHECK_OK(real_ops->call(w->places[1].replica, call_keep(KEEPSAKE_NOTE, "mark", 4)));
	rot_is_damage(w, 1, NEW);
}

WORLD_TEST(2, 0, 2, a_commit_under_intents_is_never_rejected)
{
	commits(w, 0, NEW);
	rots(one, NEW);
	CRASH(w, LOSES_CACHE, LOSES_CACHE);
	mirror_up(w);
	ALL_HAVE(w, 0, NEW);
}

/* Otherwise the old rejection would make the second give way to the first, which has lost the trim. */
LIST_TEST(2, no_change_is_cached_while_a_list_has_a_rejection)
{
	commits(w, 0, NEW);
	rots(1, NEW);
	CRASH(w, KILLED, KILLED);
	mirror_up(w);
	ALL_HAVE(w, 0, NEW);
	trims(w, 0);
	CRASH(w, LOSES_CACHE, KILLED);
	mirror_up(w);
	ALL_HAVE(w, 0, 0);
}

/* ---- planted bugs ---- */

#ifdef OXBOW_MUTANTS
static const struct bug {
	unsigned number;
	const char *text;
	void (*test)(void);
} bugs[] = {
	{4100, "a write has no entry", every_kind_of_change_that_reaches_one_replica_is_resynced},
	{4101, "a zeroing has no entry", every_kind_of_change_that_reaches_one_replica_is_resynced},
	{4102, "a trim has no entry", every_kind_of_change_that_reaches_one_replica_is_resynced},
	{4103, "a block that is marked lost has no entry",
	 every_kind_of_change_that_reaches_one_replica_is_resynced},
	{4104, "the entry follows its write", no_change_survives_a_power_cut_without_its_entry},
	{4105, "lists are used although an in-sync replica keeps none",
	 intents_are_used_while_an_in_sync_replica_cannot_keep_a_list},
	{4106, "lists are used although a rebuilding replica keeps none",
	 intents_are_used_while_a_rebuilding_replica_cannot_keep_a_list},
	{4107, "a list that replaces intents begins empty",
	 a_new_list_begins_with_the_intents_that_it_replaces},
	{4108, "a list is not reported as intents", a_replica_reports_its_list_as_intents},
	{4110, "the primary does not decide again when a replica has space for a list",
	 lists_begin_when_the_last_pool_has_space_for_one},
	{4111, "a cut does not wait for writes in flight", an_entry_stays_while_its_write_is_in_flight},
	{4112, "a cut does not wait for a progress mark",
	 an_entry_stays_until_a_progress_mark_has_flushed_all_replicas},
	{4113, "without marks, a cut does not flush", without_progress_marks_an_entry_stays_until_a_flush},
	{4114, "a mark counts although a write ended after it",
	 a_mark_from_before_a_write_has_ended_does_not_drop_its_entry},
	{4115, "lists are cut during a resync", no_entry_is_dropped_while_a_resync_is_due},
	{4116, "entries after the cut are dropped too", entries_after_the_cut_stay},
	{4117, "entries are dropped up to another cut than the one named",
	 a_replica_drops_nothing_for_a_cut_that_is_not_its_last},
	{4118, "a busy volume's lists are never cut", a_list_holds_about_a_second_of_writes},
	{4120, "entries that do not fit are forgotten",
	 entries_that_do_not_fit_are_kept_by_region_and_outlast_the_cut_before_them},
	{4121, "regions are dropped one cut early",
	 entries_that_do_not_fit_are_kept_by_region_and_outlast_the_cut_before_them},
	{4122, "a full pool lists nothing", a_full_pool_lists_a_change_by_region},
	{4123, "the mark does not come early", the_mark_comes_early_for_a_fast_writer},
	{4130, "after a power loss only listed regions may lack writes",
	 replicas_that_cached_writes_may_lack_them_anywhere_after_a_power_cut},
	{4131, "writes are cached without the flag",
	 changes_are_written_through_until_all_replicas_have_the_flag},
	{4132, "one replica's flag is taken for all",
	 changes_are_written_through_until_all_replicas_have_the_flag},
	{4133, "the flag is not flushed", the_flag_is_durable_before_a_change_is_cached},
	{4134, "the flag stays", the_flag_goes_when_the_volume_is_idle},
	{4140, "only the first replica's list is read", a_new_primary_resyncs_the_blocks_of_every_list},
	{4141, "only the first piece of a list is read", a_new_primary_reads_a_long_list_to_its_end},
	{4142, "a running primary reads no lists after a power loss",
	 a_running_primary_resyncs_only_the_listed_blocks_of_a_replica_that_lost_power},
	{4143, "a running primary reads no lists after a rejection",
	 a_running_primary_resyncs_a_commit_that_a_killed_replica_has_rejected},
	{4144, "a new primary reads no lists", a_commit_survives_a_power_cut_at_which_it_rots_on_a_majority},
	{4150, "no list is kept when a replica leaves",
	 a_replica_that_returns_is_compared_in_the_kept_lists_and_in_its_own},
	{4151, "a returning replica's own list is ignored",
	 a_replica_that_returns_is_compared_in_the_kept_lists_and_in_its_own},
	{4152, "the kept lists are ignored", a_replica_that_returns_gets_what_only_the_kept_lists_name},
	{4153, "lists are kept although an unreadable block awaits its resync",
	 no_list_is_kept_while_an_unreadable_block_awaits_its_resync},
	{4154, "a list that was kept for another layer is used",
	 the_recorded_regions_stand_in_for_a_list_that_could_not_be_kept},
	{4155, "a list that was not kept counts as empty",
	 the_recorded_regions_stand_in_for_a_list_that_could_not_be_kept},
	{4156, "under lists, no regions are recorded for a replica that leaves",
	 the_recorded_regions_stand_in_for_a_list_that_could_not_be_kept},
	{4157, "a replica's own list counts as empty once its comparison has begun",
	 the_recorded_regions_stand_in_if_the_primary_changes_during_the_comparison},
	{4160, "writes get no number", a_commit_wins_over_a_replica_that_has_no_trace_of_it},
	{4161, "a new primary counts from the start", a_new_primary_numbers_its_writes_above_all_entries},
	{4162, "a write keeps its number after a power loss",
	 a_write_that_is_repeated_after_a_power_loss_has_no_number},
	{4170, "recovery lists no rejection", a_commit_survives_a_power_cut_at_which_it_rots_on_a_majority},
	{4171, "a rejection has the number of the last write that is lacking",
	 of_two_replicas_that_reject_writes_the_one_that_got_further_wins},
	{4172, "a rejection stays after an intact write",
	 a_block_is_not_listed_as_rejected_if_a_later_write_is_intact},
	{4180, "the source never gives way", a_commit_survives_a_power_cut_at_which_it_rots_on_a_majority},
	{4181, "it does not give way to a replica that got further",
	 of_two_replicas_that_reject_writes_the_one_that_got_further_wins},
	{4182, "it does not give way to a replica that has rejected nothing",
	 a_source_with_a_rejection_gives_way_to_a_replica_without_one},
	{4183, "it gives way to a replica that alone may lack writes",
	 a_source_with_a_rejection_does_not_give_way_to_a_worse_one},
	{4184, "it does not give way to a later entry", a_commit_wins_over_a_replica_that_has_no_trace_of_it},
	{4185, "it gives way to a replica that is owed writes",
	 a_later_entry_does_not_win_if_its_replica_is_owed_writes},
	{4186, "a cut leaves no floor in place of the entries",
	 a_replica_that_has_dropped_an_entry_still_counts_as_having_that_write},
	{4187, "a rejection wins over a good source that keeps its entry by region",
	 a_source_with_a_rejection_gives_way_to_a_replica_without_one},
	{4188, "it wins over such a replica if that has lost power",
	 a_source_with_a_rejection_gives_way_to_a_full_pool_that_lost_power},
	{4189, "a newest version that cannot be read is not looked for elsewhere",
	 a_commit_survives_if_one_replica_rejects_it_and_another_cannot_read_it},
	{4190, "a flush does not wait for the flush mark of a resync's writes",
	 what_a_resync_has_flushed_is_never_rejected},
	{4191, "a progress mark does not wait for it",
	 what_a_progress_mark_has_flushed_without_a_number_is_never_rejected},
	{4192, "a bookmark does not wait for that of a rebuild's writes",
	 what_a_rebuild_has_copied_before_a_bookmark_is_never_rejected},
	{4193, "a commit under intents does not wait for its flush mark",
	 a_commit_under_intents_is_never_rejected},
	{4195, "changes are cached beside a rejection", no_change_is_cached_while_a_list_has_a_rejection},
};

/* In a child, since a failed check ends its process. Only such a check counts, not a crash. */
static bool is_caught(const struct bug *bug)
{
	char line[400], found[400] = "missed\n";
	int ends[2], status;
	CHECK_EQ(pipe(ends), 0);
	const pid_t pid = fork();
	CHECK(pid >= 0);
	if (pid == 0) {
		setrlimit(RLIMIT_CORE, &(struct rlimit){0});
		dup2(ends[1], STDERR_FILENO);
		dup2(ends[1], STDOUT_FILENO);
		mutant_active = bug->number;
		bug->test();
		_exit(0);
	}
	close(ends[1]);
	FILE *said = fdopen(ends[0], "r");
	bool has_failed = false;
	while (fgets(line, sizeof(line), said))
		has_failed |= strncmp(line, "FAILED ", 7) == 0 && fgets(found, sizeof(found), said);
	fclose(said);
	CHECK_EQ(waitpid(pid, &status, 0), pid);
	printf("   %u %s: %s", bug->number, bug->text, found);
	return has_failed;
}

TEST(each_planted_bug_fails_the_test_of_its_rule)
{
	unsigned missed = 0;
	for (const struct bug *bug = bugs; bug < bugs + ARRAY_COUNT(bugs); bug++)
		missed += !is_caught(bug);
	CHECK_EQ(missed, 0);
}
#endif
