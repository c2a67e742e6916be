/* pool_import_test.c: importing the pools of pool_stories.h, also beside crashes, damage and a lack of space (I1 to I4). */
#include "base/log.h"
#include "base/test.h"
#include "data/store/cow/cow_impl.h"
#include "data/store/migrate/format_3.h"
#include "data/store/pool_checksums.h"
#include "data/store/pool_trash.h"
#include "data/store/pool_upkeep.h"
#include "data/store/super_format.h"
#include "sim/machine.h"
#include "sim/mutant.h"
#include "sim/pool/pool_stories.h"
#include "sim/pool/pool_value.h"

#define DEVICE	      "/dev/sda"
#define SPARSE_FILE   "/var/pool"
#define BLOCK	      ((uint64_t)POOL_BLOCK_BYTES)
#define BLOCK_SECTORS (BLOCK / VALUE_BYTES)
#define ID(n)	      (&(struct uuid){{0x0b, (uint8_t)(n)}})
#define MOMENTS_MAX   200u

enum object { VOLUME = 2, OLDER, YOUNGER, REPLICA, OTHER, CLONE, BIG, BIG_SNAPSHOT, FILLER, NEW, OBJECTS };
enum { FAR_BLOCK = 5120, BLOCKS = 16384 };
enum : uint8_t { LATER = 10, UNREADABLE = 255 }; /* tags */

static struct world {
	struct machine m;
	const char *path;
	struct sim_disk *disk;
	struct pool *pool;
	uint8_t tags[OBJECTS][BLOCKS];
	uint64_t victim_bytes; /* on the disk */
	uint64_t filled_blocks;
	unsigned reports; /* of block.unverified */
	void (*life)(void);
	struct sim_frozen *left; /* by the last life */
} w;

static _Alignas(RT_IO_ALIGN) uint8_t data[BLOCK];
static bool bug_is_seen;

/* What a planted bug may break. */
#define EXPECT(condition)                                                                                    \
	do {                                                                                                 \
		if (mutant_active)                                                                           \
			bug_is_seen |= !(condition);                                                         \
		else                                                                                         \
			CHECK(condition);                                                                    \
	} while (0)

static void it_needs(void (*test)(void), unsigned mutant)
{
	mutant_active = mutant;
	bug_is_seen = false;
	test();
	mutant_active = 0;
	CHECK(bug_is_seen);
}

/* ---- lives ---- */

static void report_count(void *, const struct log_event *event)
{
	w.reports += strcmp(event->event, "block.unverified") == 0;
}

static void tags_set(enum object o, uint64_t first, uint64_t count, uint8_t tag)
{
	memset(&w.tags[o][first], tag, count);
}

static void tags_begin(enum story story)
{
	tags_set(OLDER, 0, 256, 1);
	tags_set(OLDER, FAR_BLOCK, 16, 1);
	memcpy(w.tags[YOUNGER], w.tags[OLDER], BLOCKS);
	for (uint64_t block = 3; block < 128; block += COW_BLOCKS)
		tags_set(YOUNGER, block, 2, 2);
	tags_set(YOUNGER, 240, 16, 0);
	memcpy(w.tags[VOLUME], w.tags[YOUNGER], BLOCKS);
	tags_set(VOLUME, 160, 32, 3);
	tags_set(REPLICA, 0, 64, 4);
	tags_set(OTHER, 0, 1536, 5);
	for (uint64_t block = 1536; story == STORY_SPARSE && block < 3136; block += COW_BLOCKS)
		w.tags[OTHER][block] = 5;
	memcpy(w.tags[CLONE], w.tags[OLDER], BLOCKS);
	tags_set(BIG_SNAPSHOT, 0, 3072, 6);
	tags_set(BIG, 0, 512, 6);
	tags_set(BIG, 512, 3072, 7);
	tags_set(FILLER, 0, 1024, 8); /* at least */
	if (story == STORY_CRASHED) {
		w.tags[VOLUME][160] = w.tags[VOLUME][161] = w.tags[VOLUME][300] = w.tags[REPLICA][1] = 9;
		w.tags[VOLUME][162] = w.tags[REPLICA][0] = UNREADABLE;
	}
}

static void world_begin_at(enum story story, const char *path)
{
	const struct sim_frozen *stored = story_disk(story);
	w = (struct world){.m = machine_begin(1), .path = path};
	w.disk = sim_disk_fork_kill(w.m.node, w.path, stored);
	tags_begin(story);
	log_sink_set(report_count, nullptr, LOG_LEVEL_WARN);
}

static void world_begin(enum story story)
{
	world_begin_at(story, story == STORY_SPARSE ? SPARSE_FILE : DEVICE);
}

static int pool_open_with(struct pool_options options)
{
	struct rt_disk *disk;
	CHECK_OK(rt_disk_open(rt_current(), w.path, 0, 0, &disk));
	return pool_open(disk, &options, &w.pool);
}

enum ending { CLOSE, KILL };

/* No entry moves by itself before jobs_run. */
static void life_main(void *ending)
{
	CHECK_OK(pool_open_with((struct pool_options){.may_import = true}));
	jobs_pause(w.pool->jobs);
	w.life();
	w.left = *(enum ending *)ending == KILL ? sim_disk_freeze(w.disk) : nullptr;
	CHECK(!pool_has_failed(w.pool));
	CHECK_OK(pool_close(w.pool));
}

static void live(void (*life)(void), enum ending ending)
{
	w.life = life;
	machine_run(&w.m, life_main, &ending);
	if (!w.left)
		return;
	machine_end(&w.m);
	w.m = machine_begin(1);
	w.disk = sim_disk_fork_kill(w.m.node, w.path, w.left);
	sim_frozen_free(w.left);
}

static void last_life(void (*life)(void))
{
	live(life, CLOSE);
	machine_end(&w.m);
}

/* ---- blocks ---- */

/* What is read without an error must be right. */
static int block_read_from(struct vol *vol, uint64_t block, uint8_t tag)
{
	const int err = vol_read_exactly(vol, data, block * BLOCK, BLOCK);
	for (uint64_t i = 0; !err && i < BLOCK_SECTORS; i++)
		EXPECT(value_is(data + i * VALUE_BYTES, block * BLOCK_SECTORS + i, tag));
	return err;
}

static struct vol *vol_of(enum object o)
{
	struct vol *vol;
	CHECK_OK(vol_open(w.pool, ID(o), &vol));
	return vol;
}

static int block_read(enum object o, uint64_t block)
{
	struct vol *vol = vol_of(o);
	const int err = block_read_from(vol, block, w.tags[o][block]);
	vol_close(vol);
	return err;
}

static int block_write(enum object o, uint64_t block)
{
	struct vol *vol = vol_of(o);
	value_fill(data, block * BLOCK_SECTORS, BLOCK_SECTORS, LATER);
	const int err = vol_write(vol, data, block * BLOCK, BLOCK, 0);
	w.tags[o][block] = err ? w.tags[o][block] : LATER;
	vol_close(vol);
	return err;
}

static int block_mend(enum object o, uint64_t block, uint8_t tag, typeof(vol_repair) *mend)
{
	struct vol *vol = vol_of(o);
	value_fill(data, block * BLOCK_SECTORS, BLOCK_SECTORS, tag);
	const int err = mend(vol, data, block * BLOCK, BLOCK);
	w.tags[o][block] = err ? w.tags[o][block] : tag;
	vol_close(vol);
	return err;
}

/* Where it lies on the disk, in bytes. */
static uint64_t place_of(uint64_t block, uint8_t tag)
{
	for (uint64_t at = 0;; at += BLOCK) {
		sim_disk_peek(w.disk, data, VALUE_BYTES, at);
		if (value_is(data, block * BLOCK_SECTORS, tag))
			return at;
	}
}

static void page_rot(uint64_t offset_bytes)
{
	sim_disk_flip_bit(w.disk, offset_bytes + 2000, 3);
}

/* Blocks that have data, and the zeroes of the first clusters. Returns how many cannot be read, although their tags say so. */
static unsigned all_read(void)
{
	unsigned errors = 0;
	for (enum object o = VOLUME; o < OBJECTS; o++) {
		struct vol *vol;
		if (vol_open(w.pool, ID(o), &vol) != 0)
			continue;
		for (uint64_t block = 0; block < BLOCKS; block++) {
			const uint8_t tag = w.tags[o][block];
			if (tag || block < 320)
				errors += block_read_from(vol, block, tag) != 0 && tag != UNREADABLE;
		}
		vol_close(vol);
	}
	return errors;
}

static void new_volume_fill(void)
{
	int err = 0;
	CHECK_OK(volume_create(w.pool, &(struct volume_spec){*ID(NEW), "n", BLOCKS * BLOCK}));
	for (w.filled_blocks = 0; !err; w.filled_blocks++)
		err = block_write(NEW, w.filled_blocks);
	CHECK_ERR(err, OXE_NOSPC);
}

/* ---- the pool ---- */

static int jobs_run(void)
{
	jobs_resume(w.pool->jobs);
	const int err = pool_jobs_wait(w.pool);
	jobs_pause(w.pool->jobs);
	return err;
}

static struct pool_import_stats import(void)
{
	struct pool_import_stats stats;
	pool_import_stats(w.pool, &stats);
	return stats;
}

static struct pool_stats stats(void)
{
	struct pool_stats s;
	pool_stats(w.pool, &s);
	return s;
}

/* So often that the superblock before needs the same pages. */
static void checkpoints_write(void)
{
	for (unsigned i = 0; i < 3; i++)
		CHECK_OK(pool_checkpoint(w.pool));
}

static struct layer *layer_of(enum object o)
{
	struct vol *vol = vol_of(o);
	struct layer *l = vol_top(vol);
	vol_close(vol);
	return l;
}

static void problem_fail(void *, const struct pool_problem *p)
{
	if (!mutant_active)
		test_fail(__FILE__, __LINE__, "%s", p->text);
	bug_is_seen = true;
}

static void all_is_right(void)
{
	struct pool_check_result result;
	EXPECT(all_read() == 0);
	CHECK_OK(pool_check(w.pool, problem_fail, nullptr, &result));
}

static void import_ends_well(void)
{
	const struct layer *l;
	CHECK_OK(jobs_run());
	CHECK(!import().is_unfinished && !w.pool->table.run_count);
	list_for_each (l, catalog_layers(w.pool->catalog), age)
		CHECK(!l->map.root.page && !l->cluster_count);
	all_is_right();
}

static void all_is_right_before_and_after(void)
{
	EXPECT(all_read() == 0);
	import_ends_well();
}

/* ---- the switch (I1) ---- */

static void look_without_importing(void *)
{
	CHECK_ERR(pool_open_with((struct pool_options){}), OXE_NOTREADY);
	CHECK_OK(pool_open_with((struct pool_options){.read_only = true, .may_import = true}));
	all_is_right();
	CHECK_OK(pool_close(w.pool));
}

TEST(an_open_that_is_read_only_or_may_not_import_writes_nothing)
{
	for (enum story story = STORY_CLOSED; story <= STORY_CONVERTING; story++) {
		world_begin(story);
		machine_run(&w.m, look_without_importing, nullptr);
		CHECK_EQ(sim_disk_counts(w.disk)->writes + sim_disk_counts(w.disk)->discards, 0);
		machine_end(&w.m);
	}
}

static void import_and_measure(void)
{
	CHECK(import().was_begun && import().left_bytes > 7 * MiB);
	import_ends_well();
	CHECK(sim_disk_counts(w.disk)->written_bytes < MiB / 2);
	CHECK_EQ(stats().data_bytes, (256 + 16 + 16 + 32 + 64 + 1536) * BLOCK);
}

static void nothing_is_left_to_import(void)
{
	CHECK(!import().was_begun);
	new_volume_fill();
	all_is_right();
}

static void import_and_fill(void)
{
	world_begin(STORY_CLOSED);
	live(mutant_active ? import_ends_well : import_and_measure, CLOSE);
	if (bug_is_seen)
		machine_end(&w.m);
	else
		last_life(nothing_is_left_to_import);
}

TEST(an_import_moves_no_data_and_frees_what_snapshots_wasted)
{
	bug_is_seen = false;
	import_and_fill();
	it_needs(import_and_fill, IMPORT_MUTANT_FREES_USED_BLOCKS);
}

static uint64_t super_at(bool is_newest, struct super_disk *out)
{
	struct super_disk s[2];
	for (unsigned slot = 0; slot < 2; slot++)
		sim_disk_peek(w.disk, &s[slot], sizeof(s[slot]), (uint64_t)slot * SUPER_SLOT_BYTES);
	const unsigned slot = (le64_get(s[1].generation) > le64_get(s[0].generation)) == is_newest;
	*out = s[slot];
	return (uint64_t)slot * SUPER_SLOT_BYTES;
}

static void one_block_write(void)
{
	CHECK_OK(block_write(VOLUME, 0));
}

static void newest_superblock_lose(void)
{
	struct super_disk s;
	world_begin(STORY_CRASHED);
	live(one_block_write, KILL);
	super_at(false, &s);
	EXPECT(le32_get(s.version) == POOL_FORMAT); /* or 0.5.0 would fall back to it */
	if (!mutant_active)
		page_rot(super_at(true, &s));
	last_life(all_is_right_before_and_after);
}

TEST(both_superblocks_have_the_new_format_before_the_first_write)
{
	newest_superblock_lose();
	it_needs(newest_superblock_lose, IMPORT_MUTANT_ONE_SUPERBLOCK);
}

static struct {
	struct sim_frozen *frozen[MOMENTS_MAX];
	unsigned count;
} moments;

static void moment_keep(void *, struct sim_disk *disk)
{
	CHECK(moments.count < MOMENTS_MAX);
	moments.frozen[moments.count++] = sim_disk_freeze(disk);
}

static void import_only(void)
{
	CHECK_OK(jobs_run());
}

/* Of the unflushed writes none stays, or all but one, or a random part, also torn. */
static void power_cuts_try(const struct sim_frozen *frozen)
{
	const size_t count = sim_frozen_unflushed(frozen);
	uint8_t *fates = mem_zalloc(count + 1);
	for (size_t trial = 0; trial < (count ? 3 : 1); trial++) {
		w.m = machine_begin(moments.count * 3 + trial);
		const size_t lost = prng_below(sim_prng(w.m.sim), count + 1);
		for (size_t i = 0; trial && i < count; i++)
			fates[i] = trial == 2  ? (uint8_t)prng_below(sim_prng(w.m.sim), SIM_TORN + 1)
				   : i == lost ? SIM_LOST
					       : SIM_KEPT;
		w.disk = sim_disk_fork_power_cut(w.m.node, w.path, frozen, fates);
		last_life(all_is_right_before_and_after);
	}
	free(fates);
}

TEST(a_power_cut_at_any_write_of_an_import_loses_nothing_and_leaks_nothing)
{
	static const enum story stories[] = {STORY_CRASHED, STORY_UNSUMMED, STORY_CONVERTING};
	for (size_t i = 0; i < ARRAY_COUNT(stories); i++) {
		world_begin(stories[i]);
		sim_disk_faults(w.disk)->torn_bytes = BLOCK;
		sim_disk_watch(w.disk, moment_keep, nullptr);
		last_life(import_only);
		CHECK(moments.count > 10);
		while (moments.count) {
			if (--moments.count % test_sweep_step() == 0)
				power_cuts_try(moments.frozen[moments.count]);
			sim_frozen_free(moments.frozen[moments.count]);
		}
	}
}

/* ---- checksums (I2) ---- */

static void crashed_pool_import(void)
{
	world_begin(STORY_CRASHED);
	live(all_is_right_before_and_after, CLOSE);
	last_life(all_is_right);
}

TEST(a_crash_in_format_3_costs_no_flushed_write_and_shows_no_write_that_never_arrived)
{
	crashed_pool_import();
	it_needs(crashed_pool_import, IMPORT_MUTANT_TRUSTS_FIRST_WRITE);
	it_needs(crashed_pool_import, IMPORT_MUTANT_DOUBT_KEEPS_CHECKSUM);
	it_needs(crashed_pool_import, IMPORT_MUTANT_IGNORES_CHECKSUM_JOURNAL);
	it_needs(crashed_pool_import, IMPORT_MUTANT_REPLICA_READS_INTERRUPTED);
	it_needs(crashed_pool_import, IMPORT_MUTANT_DAMAGE_IS_INTERRUPTED);
}

static void block_77_is_damaged_until_repaired(void)
{
	w.tags[OTHER][77] = UNREADABLE;
	EXPECT(block_read(OTHER, 77) == OXE_IO);
	import_ends_well();
	EXPECT(block_mend(OTHER, 77, LATER, vol_repair) == OXE_DIFFERS);
	EXPECT(block_mend(OTHER, 77, 5, vol_repair) == 0);
	all_is_right();
	EXPECT(w.reports == 0);
}

static void closed_pool_rot(void)
{
	world_begin(STORY_CLOSED);
	page_rot(place_of(77, 5));
	last_life(block_77_is_damaged_until_repaired);
}

TEST(damage_from_before_an_import_is_still_found_and_repaired)
{
	closed_pool_rot();
	it_needs(closed_pool_rot, IMPORT_MUTANT_DAMAGE_IS_INTERRUPTED);
}

TEST(a_pool_that_never_had_checksums_finds_damage_after_its_import)
{
	world_begin(STORY_UNSUMMED);
	live(all_is_right_before_and_after, CLOSE);
	page_rot(place_of(77, 5));
	last_life(block_77_is_damaged_until_repaired);
}

static void scrub(enum object o)
{
	struct pool_verify step = {};
	do {
		step = (struct pool_verify){.offset_bytes = step.offset_bytes + step.len_bytes};
		CHECK_OK(pool_verify_step(w.pool, ID(o), &step));
	} while (step.len_bytes);
}

static bool is_interrupted(enum object o, uint64_t block)
{
	struct vol *vol = vol_of(o);
	uint32_t sum;
	CHECK_OK(vol_interrupted(vol, block * BLOCK, BLOCK, &sum));
	vol_close(vol);
	return sum;
}

static bool moves_first;

static void interrupted_blocks_read_and_scrub(void)
{
	if (moves_first)
		CHECK_OK(jobs_run());
	CHECK(is_interrupted(VOLUME, 160) && is_interrupted(REPLICA, 0));
	CHECK_EQ(all_read(), 0);
	CHECK_EQ(w.reports, 1);
	CHECK_ERR(block_read(REPLICA, 0), OXE_IO);
	scrub(VOLUME); /* block 162, which is damaged, is in the same step */
	scrub(REPLICA);
	CHECK(!is_interrupted(VOLUME, 160) && is_interrupted(REPLICA, 0));
}

static void scrubbed_block_has_a_checksum(void)
{
	CHECK_OK(block_read(VOLUME, 160));
	page_rot(place_of(160, 9));
	w.tags[VOLUME][160] = UNREADABLE;
	CHECK_ERR(block_read(VOLUME, 160), OXE_IO);
	CHECK_ERR(block_read(REPLICA, 0), OXE_IO);
	CHECK_EQ(w.reports, 1);
	import_ends_well();
}

TEST(an_interrupted_block_is_reported_until_a_scrub_in_a_local_volume_and_is_an_error_in_a_replica)
{
	for (unsigned i = 0; i < 2; i++) {
		moves_first = i;
		world_begin(STORY_CRASHED);
		live(interrupted_blocks_read_and_scrub, KILL);
		last_life(scrubbed_block_has_a_checksum);
	}
}

static enum { AS_IT_LIES, CONFIRMED, REPLACED } decision;

static void replica_block_decide(void)
{
	CHECK_ERR(block_mend(REPLICA, 0, 4, vol_repair), OXE_UNSUPPORTED);
	if (decision == AS_IT_LIES) {
		struct vol *vol = vol_of(REPLICA);
		CHECK_OK(vol_repair(vol, nullptr, 0, BLOCK));
		vol_close(vol);
		w.tags[REPLICA][0] = 9;
	} else {
		CHECK_OK(decision == CONFIRMED ? block_mend(REPLICA, 0, 9, vol_repair)
					       : block_mend(REPLICA, 0, 4, vol_replace));
	}
	CHECK_ERR(block_mend(REPLICA, 0, LATER, vol_replace), OXE_DIFFERS);
}

TEST(an_interrupted_block_of_a_replica_is_accepted_as_it_lies_or_confirmed_or_replaced)
{
	for (decision = AS_IT_LIES; decision <= REPLACED; decision++) {
		world_begin(STORY_CRASHED);
		live(replica_block_decide, KILL);
		last_life(all_is_right_before_and_after);
	}
}

static void merge_and_flatten(void)
{
	CHECK_OK(snapshot_create(w.pool, ID(VOLUME), ID(OBJECTS), "u", nullptr));
	CHECK_OK(volume_clone(w.pool, &(struct volume_spec){*ID(NEW), "n"}, ID(OBJECTS), true));
	memcpy(w.tags[NEW], w.tags[VOLUME], BLOCKS);
	CHECK_OK(snapshot_delete(w.pool, ID(OBJECTS)));
	CHECK_OK(snapshot_delete(w.pool, ID(YOUNGER)));
	jobs_resume(w.pool->jobs);
	CHECK_OK(pool_jobs_wait(w.pool) ?: pool_defragment(w.pool));
	CHECK(is_interrupted(VOLUME, 160) && is_interrupted(NEW, 160));
}

TEST(an_interrupted_block_stays_readable_and_reported_whatever_builds_on_it)
{
	world_begin(STORY_CRASHED);
	live(merge_and_flatten, KILL);
	last_life(all_is_right_before_and_after);
}

static void shared_block_takes_only_its_own_data(void)
{
	w.tags[OLDER][9] = w.tags[YOUNGER][9] = w.tags[VOLUME][9] = w.tags[CLONE][9] = UNREADABLE;
	all_is_right_before_and_after();
	EXPECT(block_mend(CLONE, 9, LATER, vol_replace) == OXE_DIFFERS);
	EXPECT(block_mend(CLONE, 9, 1, vol_repair) == 0);
}

static void shared_block_rot(void)
{
	world_begin(STORY_CRASHED);
	page_rot(place_of(9, 1));
	last_life(shared_block_takes_only_its_own_data);
}

TEST(a_doubted_block_that_another_replica_shares_keeps_its_checksum)
{
	shared_block_rot();
	it_needs(shared_block_rot, IMPORT_MUTANT_FORGETS_SHARING);
}

/* ---- a full pool (I3) ---- */

static enum { BY_SNAPSHOT, BY_VOLUME, BY_TRIM, BY_TRASH, BY_GROWTH, WAYS_OUT } way_out;

static void full_pool_serves(void)
{
	CHECK_ERR(jobs_run(), OXE_NOSPC);
	CHECK(import().is_unfinished && import().err == OXE_NOSPC);
	CHECK_ERR(block_write(VOLUME, 1000), OXE_NOSPC);
	for (uint64_t block = 0; block < 1536; block += COW_BLOCKS) {
		const int err = block_write(OTHER, block);
		CHECK(!err || err == OXE_NOSPC);
	}
	all_is_right();
}

static void space_make(void)
{
	if (way_out == BY_SNAPSHOT)
		CHECK_OK(snapshot_delete(w.pool, ID(BIG_SNAPSHOT)));
	if (way_out == BY_VOLUME)
		CHECK_OK(volume_delete(w.pool, ID(FILLER)));
	if (way_out == BY_TRASH)
		CHECK_OK(volume_trash(
			w.pool, ID(FILLER),
			&(struct trash_spec){.id = *ID(OBJECTS), .keep_s = 86400, .note = "{}"}));
	if (way_out == BY_GROWTH) {
		sim_disk_enlarge(w.disk, 80 * MiB);
		CHECK_OK(pool_grow(w.pool));
	}
	if (way_out == BY_TRIM) {
		struct vol *vol = vol_of(FILLER);
		CHECK_OK(vol_trim(vol, 0, BLOCKS * BLOCK));
		tags_set(FILLER, 0, BLOCKS, 0);
		vol_close(vol);
	}
	jobs_resume(w.pool->jobs);
	fiber_sleep(120 * NS_PER_S); /* nobody asks for the job again */
	jobs_pause(w.pool->jobs);
	CHECK(!import().is_unfinished);
	CHECK_OK(block_write(VOLUME, 1000));
}

TEST(a_full_pool_serves_reads_and_finishes_its_import_once_something_is_deleted)
{
	for (way_out = 0; way_out < WAYS_OUT; way_out++) {
		world_begin(STORY_FULL);
		live(full_pool_serves, KILL);
		live(space_make, KILL);
		last_life(import_ends_well);
	}
}

/* The merge frees nothing, and may take pages that the import may not. */
static void full_pool_rests(void)
{
	const uint64_t layer_count = stats().layer_count;
	CHECK_OK(snapshot_delete(w.pool, ID(YOUNGER)));
	jobs_resume(w.pool->jobs);
	fiber_sleep(600 * NS_PER_S);
	const uint64_t writes = sim_disk_counts(w.disk)->writes;
	fiber_sleep(1800 * NS_PER_S);
	CHECK_EQ(sim_disk_counts(w.disk)->writes, writes);
	CHECK_EQ(stats().layer_count, layer_count - 1);
	CHECK(import().is_unfinished);
	all_is_right();
}

TEST(a_full_pool_merges_a_small_snapshot_and_then_writes_nothing_until_there_is_space)
{
	for (unsigned is_file = 0; is_file < 2; is_file++) {
		world_begin_at(STORY_FULL, is_file ? SPARSE_FILE : DEVICE);
		live(full_pool_rests, KILL);
		way_out = BY_SNAPSHOT;
		live(space_make, KILL);
		last_life(import_ends_well);
	}
}

static void file_system_is_full_and_then_not(void)
{
	CHECK_ERR(jobs_run(), OXE_NOSPC);
	all_is_right();
	sim_disk_faults(w.disk)->space_bytes = 0;
	fiber_sleep(60 * NS_PER_S); /* until the job is tried again */
	import_ends_well();
	fiber_sleep(2 * NS_PER_S);
	for (uint32_t cluster = 0; cluster < w.pool->cluster_count; cluster++)
		FOR_EACH_BLOCK (b, holes_usable(w.pool, cluster))
			CHECK(sim_disk_was_written(w.disk, ((uint64_t)cluster * COW_BLOCKS + b) * BLOCK));
	sim_disk_faults(w.disk)->space_bytes = 1;
	sim_disk_faults(w.disk)->file_system_is_low = true;
	for (uint64_t block = 0; block < 1536; block++)
		CHECK_OK(block_write(OTHER, block * 5 % 1536));
	all_is_right();
}

TEST(an_import_waits_for_space_in_the_file_system_and_overwrites_go_on_when_that_fills_again)
{
	world_begin(STORY_SPARSE);
	sim_disk_faults(w.disk)->space_bytes = 1;
	last_life(file_system_is_full_and_then_not);
}

/* ---- damage (I4) ---- */

static uint64_t table_bytes; /* where its header is */

/* The victim is the page that has the checksum of block 1,000 of OTHER. */
static void table_find(void)
{
	table_bytes = (uint64_t)w.pool->table.runs[0].first * POOL_CLUSTER_BYTES;
	w.victim_bytes = table_bytes + (1 + place_of(1000, 5) / POOL_CLUSTER_BYTES / CHECKSUM_PAGE_CLUSTERS) *
					       CHECKSUM_SLOT_BYTES;
}

static void table_find_main(void *)
{
	CHECK_OK(pool_open_with((struct pool_options){.read_only = true}));
	table_find();
	CHECK_OK(pool_close(w.pool));
}

static void world_begin_with_table(void)
{
	world_begin(STORY_CLOSED);
	machine_run(&w.m, table_find_main, nullptr);
}

static void victim_heal(void *)
{
	uint8_t page[BLOCK];
	sim_disk_peek(w.disk, page, BLOCK, w.victim_bytes);
	sim_disk_poke(w.disk, page, BLOCK, w.victim_bytes);
}

TEST(an_import_waits_out_a_read_error_in_the_old_checksum_table)
{
	world_begin_with_table();
	sim_disk_make_unreadable(w.disk, w.victim_bytes, BLOCK);
	sim_at(w.m.sim, sim_now_ns(w.m.sim) + 500 * NS_PER_MS, victim_heal, nullptr);
	last_life(import_ends_well);
}

static void unreadable_page_waits(void)
{
	EXPECT(jobs_run() == OXE_IO);
	const unsigned errors = all_read();
	EXPECT(errors > 0 && errors <= CHECKSUM_PAGE_CLUSTERS * COW_BLOCKS);
	EXPECT(import().left_bytes == errors * BLOCK);
	victim_heal(nullptr);
	fiber_sleep(60 * NS_PER_S);
	if (!bug_is_seen)
		import_ends_well();
}

static void table_page_is_unreadable(void)
{
	world_begin_with_table();
	sim_disk_make_unreadable(w.disk, w.victim_bytes, BLOCK);
	last_life(unreadable_page_waits);
}

TEST(an_unreadable_page_of_the_old_table_costs_only_its_clusters_and_only_until_it_heals)
{
	bug_is_seen = false;
	table_page_is_unreadable();
	it_needs(table_page_is_unreadable, IMPORT_MUTANT_FREES_NEEDED_TABLE);
}

static unsigned checksums_lost;

static void block_1000_is_damaged(void)
{
	w.tags[OTHER][1000] = UNREADABLE;
	CHECK_EQ(all_read(), checksums_lost);
	CHECK_OK(jobs_run());
	CHECK_EQ(all_read(), checksums_lost);
	CHECK_OK(block_mend(OTHER, 1000, 5, vol_repair));
}

TEST(a_flipped_bit_in_the_old_table_costs_one_block_at_most_and_makes_no_damage_readable)
{
	static const uint64_t places[] = {0, offsetof(struct checksum_page_disk, index), 17, 4000};
	for (size_t i = 0; i < ARRAY_COUNT(places) + 2; i++) {
		world_begin_with_table();
		const bool is_in_page = i < ARRAY_COUNT(places);
		sim_disk_flip_bit(w.disk, is_in_page ? w.victim_bytes + places[i] : table_bytes + i % 2 * 40,
				  1);
		checksums_lost = is_in_page && places[i] >= offsetof(struct checksum_page_disk, sums);
		page_rot(place_of(1000, 5));
		last_life(block_1000_is_damaged);
	}
}

static void lost_checksums_come_from_another_replica(void)
{
	const unsigned errors = all_read();
	CHECK(errors > 0 && errors <= CHECKSUM_PAGE_CLUSTERS * COW_BLOCKS);
	CHECK_OK(jobs_run());
	CHECK_EQ(all_read(), errors);
	CHECK_ERR(block_mend(OTHER, 1000, 5, vol_repair), OXE_UNSUPPORTED);
	CHECK_OK(block_mend(OTHER, 1000, 5, vol_replace));
	for (uint64_t block = 0; block < 1536; block++)
		if (block_read(OTHER, block) != 0)
			CHECK_OK(block_mend(OTHER, block, 5, vol_repair));
	all_is_right();
}

TEST(blocks_whose_checksums_are_lost_are_errors_until_another_replica_confirms_them)
{
	world_begin_with_table();
	sim_disk_poke(w.disk, (uint8_t[BLOCK]){}, BLOCK, w.victim_bytes);
	page_rot(place_of(1000, 5));
	last_life(lost_checksums_come_from_another_replica);
}

static void replica_block_is_not_summed(void)
{
	w.tags[REPLICA][7] = UNREADABLE;
	CHECK_ERR(block_read(REPLICA, 7), OXE_IO);
	CHECK_OK(jobs_run());
	CHECK_ERR(block_read(REPLICA, 7), OXE_IO);
}

TEST(data_is_not_summed_as_it_is_when_the_start_of_the_table_is_lost)
{
	world_begin_with_table();
	sim_disk_poke(w.disk, (uint8_t[POOL_CLUSTER_BYTES]){}, POOL_CLUSTER_BYTES, table_bytes);
	page_rot(place_of(7, 4));
	last_life(replica_block_is_not_summed);
}

/* The victim is the leaf with the far blocks of OLDER. */
static void old_leaf_find(void)
{
	CHECK_OK(block_read(OLDER, FAR_BLOCK));
	w.victim_bytes =
		page_peek(&layer_of(OLDER)->map, 0, FAR_BLOCK / COW_BLOCKS / PAGE_FANOUT, nullptr)->address *
		BLOCK;
}

static void import_waits_for_the_deletion(void)
{
	CHECK(jobs_run() != 0);
	CHECK(import().is_unfinished && import().left_bytes == POOL_CLUSTER_BYTES);
	CHECK_EQ(all_read(), 3 * COW_BLOCKS); /* in the volume and its snapshots */
	CHECK_OK(block_write(VOLUME, FAR_BLOCK));
	CHECK_OK(block_read(VOLUME, FAR_BLOCK));
	CHECK_OK(volume_delete(w.pool, ID(VOLUME)));
	import_ends_well();
}

TEST(a_damaged_or_unreadable_leaf_of_an_old_map_costs_only_its_range_until_its_volume_is_deleted)
{
	for (unsigned is_unreadable = 0; is_unreadable < 2; is_unreadable++) {
		world_begin(STORY_CLOSED);
		live(old_leaf_find, CLOSE);
		if (is_unreadable)
			sim_disk_make_unreadable(w.disk, w.victim_bytes, BLOCK);
		else
			page_rot(w.victim_bytes);
		last_life(import_waits_for_the_deletion);
	}
}

static void holes_store(void)
{
	CHECK_OK(block_write(OTHER, 0));
	checkpoints_write();
	w.victim_bytes = holes_tree(w.pool)->root.page * BLOCK;
}

static void import_and_use_all_holes(void)
{
	new_volume_fill();
	CHECK_OK(volume_delete(w.pool, ID(NEW)));
	import_ends_well();
}

TEST(a_lost_page_of_holes_is_made_anew_during_an_import)
{
	world_begin(STORY_CLOSED);
	live(holes_store, CLOSE);
	page_rot(w.victim_bytes);
	last_life(import_and_use_all_holes);
}

/* OTHER frees blocks that its old map named, and a new volume takes them. */
static void old_blocks_reuse(void)
{
	CHECK_OK(block_write(OTHER, 0));
	checkpoints_write();
	w.victim_bytes = layer_of(OTHER)->blocks->root.page * BLOCK;
	struct vol *vol = vol_of(OTHER);
	CHECK_OK(vol_trim(vol, 0, 1536 * BLOCK));
	const uint64_t generation = pool_generation(w.pool);
	vol_close(vol);
	CHECK_OK(volume_create(w.pool, &(struct volume_spec){*ID(NEW), "n", BLOCKS * BLOCK}));
	uint8_t *blocks = mem_alloc_aligned(RT_IO_ALIGN, 64 * BLOCK);
	vol = vol_of(NEW);
	for (uint64_t block = 0;; block += 64) {
		value_fill(blocks, block * BLOCK_SECTORS, 64 * BLOCK_SECTORS, LATER);
		if (vol_write(vol, blocks, block * BLOCK, 64 * BLOCK, 0) != 0)
			break;
		tags_set(NEW, block, 64, LATER);
	}
	vol_close(vol);
	free(blocks);
	CHECK_EQ(pool_generation(w.pool), generation); /* all of that is replayed */
}

static void other_delete(void)
{
	CHECK_OK(volume_delete(w.pool, ID(OTHER)));
	import_ends_well();
}

TEST(an_old_map_that_missed_records_beside_a_lost_new_one_frees_no_block_of_another_volume)
{
	world_begin(STORY_CLOSED);
	live(old_blocks_reuse, KILL);
	page_rot(w.victim_bytes);
	last_life(other_delete);
}

static void zeroes_merge(void)
{
	const uint64_t layer_count = stats().layer_count;
	CHECK_OK(block_read(YOUNGER, 240));
	w.victim_bytes = page_peek(&layer_of(YOUNGER)->map, 0, 0, nullptr)->address * BLOCK;
	CHECK_OK(block_write(VOLUME, 241));
	CHECK_OK(snapshot_delete(w.pool, ID(YOUNGER)));
	jobs_resume(w.pool->jobs);
	while (stats().layer_count == layer_count)
		fiber_sleep(NS_PER_US);
	jobs_pause(w.pool->jobs);
	CHECK_OK(block_write(VOLUME, 242)); /* it waits for the journal */
}

static void zeroes_are_lost(void)
{
	CHECK(block_read(VOLUME, 240) != 0);
	CHECK_OK(block_read(VOLUME, 241));
	CHECK_OK(block_read(VOLUME, 160));
}

TEST(a_lost_old_map_of_zeroes_does_not_uncover_the_data_below)
{
	world_begin(STORY_CLOSED);
	live(zeroes_merge, KILL);
	page_rot(w.victim_bytes);
	last_life(zeroes_are_lost);
}
