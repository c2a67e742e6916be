/* pool_checksum_test.c: what data checksums find (S10), when they find it, and that they never raise a false alarm. */
#include "base/test.h"
#include "data/store/flush.h"
#include "data/store/journal.h"
#include "data/store/pool_checksums.h"
#include "data/store/store.h"
#include "data/store/super_format.h"
#include "sim/mutant.h"
#include "sim/pool/pool_value.h"
#include "sim/sim.h"

#define DISK	       "/dev/sda"
#define DISK_BYTES     (32 * MiB)
#define VOLUME_BYTES   (8 * MiB)
#define BLOCK	       ((uint64_t)POOL_BLOCK_BYTES)
#define CLUSTER_BLOCKS (POOL_CLUSTER_BYTES / BLOCK)
#define LIMIT_NS       (3600 * NS_PER_S)

static const struct uuid volume_id = {{0x0b, 0x10, 1, 0, 0, 0, 0x40, 0, 0x80}};
static const struct uuid snapshot_id = {{0x0b, 0x10, 2, 0, 0, 0, 0x40, 0, 0x80}};

static struct world {
	struct sim *sim;
	struct sim_node *node;
	struct sim_disk *disk;
	struct pool *pool;
	struct vol *vol;
	void (*story)(void);
	bool is_done, stores_crcs;
	struct rt_group clients;
	uint32_t errors;
	uint64_t versions;
} w;

/* ---- blocks that say which they are ---- */

static void block_fill(uint8_t *data, uint64_t block, uint64_t version)
{
	for (uint64_t at = 0; at < BLOCK; at += 16) {
		const uint64_t words[2] = {block + 0x51, version};
		memcpy(data + at, words, sizeof(words));
	}
}

static int block_write(uint64_t block, uint64_t version)
{
	uint8_t *data = mem_alloc_aligned(RT_IO_ALIGN, BLOCK);
	block_fill(data, block, version);
	int err = vol_write(w.vol, data, block * BLOCK, BLOCK, 0);
	free(data);
	return err;
}

/* What is read without an error must be right. */
static int block_read_from(struct vol *vol, uint64_t block, uint64_t version)
{
	static _Alignas(RT_IO_ALIGN) uint8_t found[BLOCK], expected[BLOCK];
	int err = vol_read(vol, found, block * BLOCK, BLOCK);
	block_fill(expected, block, version);
	CHECK(err || memcmp(found, expected, BLOCK) == 0);
	return err;
}

static int block_read(uint64_t block, uint64_t version)
{
	return block_read_from(w.vol, block, version);
}

static uint64_t place_of(uint64_t block, uint64_t version)
{
	const uint64_t wanted[2] = {block + 0x51, version};
	for (uint64_t at = 0;; at += BLOCK) {
		uint64_t found[2];
		sim_disk_peek(w.disk, found, sizeof(found), at);
		if (memcmp(found, wanted, sizeof(found)) == 0)
			return at;
	}
}

static void block_rot(uint64_t block, uint64_t version)
{
	sim_disk_flip_bit(w.disk, place_of(block, version) + 3000, 5);
}

static struct pool_checksum_stats stats(void)
{
	struct pool_checksum_stats s;
	pool_checksum_stats(w.pool, &s);
	return s;
}

/* ---- lives of a process ---- */

static void life_main(void *arg)
{
	const struct pool_format_spec format = {.id = {{0x0b, 0x10}}, .name = "p"};
	const struct volume_spec volume = {.id = volume_id, .name = "v", .size_bytes = VOLUME_BYTES};
	struct rt_disk *disk;
	(void)arg;
	CHECK_OK(rt_disk_open(rt_current(), DISK, 0, 0, &disk));
	CHECK_OK(pool_format(disk, &format, false));
	CHECK_OK(pool_open(disk, &(struct pool_options){.stores_crcs = w.stores_crcs}, &w.pool));
	CHECK_OK(volume_create(w.pool, &volume));
	CHECK_OK(vol_open(w.pool, &volume_id, &w.vol));
	w.story();
	w.is_done = true;
}

static void world_new(uint64_t seed)
{
	if (w.sim)
		sim_free(w.sim);
	w = (struct world){.sim = sim_new(seed)};
	w.node = sim_node_new(w.sim, "a");
	w.disk = sim_disk_new(w.node, DISK, DISK_BYTES, 512);
	sim_shuffle(w.sim, true);
}

static void live(void (*story)(void), void (*end)(struct sim_node *node))
{
	w.story = story;
	w.is_done = false;
	fiber_spawn_big(sim_node_start(w.node), "life", life_main, NULL);
	CHECK_EQ(sim_run(w.sim, &w.is_done, sim_now_ns(w.sim) + LIMIT_NS), SIM_DONE);
	end(w.node);
}

/* Blocks 0 to 39 have version 2, written over version 1, and flushed. */
static void overwrite_some(void)
{
	for (uint64_t version = 1; version <= 2; version++) {
		for (uint64_t block = 0; block < 40; block++)
			CHECK_OK(block_write(block, version));
		CHECK_OK(vol_flush(w.vol));
	}
}

static void only_block_7_is_damaged(void)
{
	for (uint64_t block = 0; block < 40; block++)
		CHECK_EQ(block_read(block, 2), block == 7 ? OXE_IO : 0);
	CHECK_EQ(stats().errors, 1);
}

/* ---- what is found ---- */

static void rot_story(void)
{
	static _Alignas(RT_IO_ALIGN) uint8_t data[VOLUME_BYTES];
	overwrite_some();
	block_rot(7, 2);
	only_block_7_is_damaged();
	CHECK_EQ(vol_read(w.vol, data, 0, VOLUME_BYTES), OXE_IO);
	CHECK_EQ(vol_read(w.vol, data, 7 * BLOCK - 512, 1024), OXE_IO);
	CHECK_EQ(vol_write(w.vol, data, 7 * BLOCK, 512, 0),
		 OXE_IO); /* or the rest would get a valid checksum */
	CHECK_EQ(block_read(7, 2), OXE_IO);
	CHECK_OK(block_write(7, 3));
	CHECK_OK(block_read(7, 3));
}

TEST(a_flipped_bit_is_an_error_for_that_block_until_it_is_written)
{
	world_new(1);
	live(rot_story, sim_node_kill);
}

static void wrong_place_story(void)
{
	static uint8_t data[BLOCK];
	overwrite_some();
	block_fill(data, 7, 1);
	sim_disk_poke(w.disk, data, BLOCK, place_of(7, 2));
	only_block_7_is_damaged();
	block_fill(data, 8, 2);
	sim_disk_poke(w.disk, data, BLOCK, place_of(30, 2));
	CHECK_EQ(block_read(30, 2), OXE_IO);
}

TEST(lost_and_misdirected_writes_are_found)
{
	world_new(1);
	live(wrong_place_story, sim_node_kill);
}

static void merge_story(void)
{
	struct vol *snapshot;
	overwrite_some();
	CHECK_OK(snapshot_create(w.pool, &volume_id, &snapshot_id, "s", NULL));
	block_rot(7, 2);
	CHECK_OK(vol_open(w.pool, &snapshot_id, &snapshot));
	CHECK_EQ(block_read_from(snapshot, 7, 2), OXE_IO);
	vol_close(snapshot);
	for (uint64_t block = 0; block < 16; block++) /* so block 7 is the smaller side, which is copied */
		if (block != 7)
			CHECK_OK(block_write(block, 2));
	CHECK_OK(snapshot_delete(w.pool, &snapshot_id));
	CHECK_OK(pool_jobs_wait(w.pool));
	only_block_7_is_damaged();
}

/* Neither side can be copied without its damage. */
static void merge_both_story(void)
{
	static uint8_t data[BLOCK];
	overwrite_some();
	CHECK_OK(snapshot_create(w.pool, &volume_id, &snapshot_id, "s", NULL));
	CHECK_OK(block_write(8, 3));
	block_rot(7, 2);
	block_rot(8, 3);
	CHECK_OK(snapshot_delete(w.pool, &snapshot_id));
	CHECK_OK(pool_jobs_wait(w.pool));
	for (uint64_t block = 7; block <= 8; block++) {
		CHECK_EQ(block_read(block, block - 5), OXE_IO);
		block_fill(data, block, block - 5);
		CHECK_OK(vol_repair(w.vol, data, block * BLOCK, BLOCK));
		CHECK_OK(block_read(block, block - 5));
	}
}

TEST(a_merge_carries_damage_along_so_that_it_can_still_be_repaired)
{
	world_new(1);
	live(merge_both_story, sim_node_kill);
}

TEST(a_merge_gives_damaged_data_no_valid_checksum)
{
	world_new(1);
	live(merge_story, sim_node_kill);
}

static void flatten_story(void)
{
	const struct volume_spec clone = {.id = {{0x0b, 0x10, 3, 0, 0, 0, 0x40, 0, 0x80}}, .name = "c"};
	struct vol *vol;
	overwrite_some();
	CHECK_OK(snapshot_create(w.pool, &volume_id, &snapshot_id, "s", NULL));
	block_rot(7, 2);
	CHECK_OK(volume_clone(w.pool, &clone, &snapshot_id, true));
	fiber_sleep(10 * NS_PER_S);
	CHECK_OK(vol_open(w.pool, &clone.id, &vol));
	CHECK_EQ(block_read_from(vol, 7, 2), OXE_IO);
	CHECK_OK(block_read_from(vol, 8, 2));
	static uint8_t data[BLOCK];
	struct volume_info info;
	CHECK_OK(volume_get(w.pool, &clone.id, &info));
	CHECK(!info.is_clone);
	block_fill(data, 7, 2);
	CHECK_OK(vol_repair(vol, data, 7 * BLOCK, BLOCK));
	CHECK_OK(block_read_from(vol, 7, 2));
}

TEST(a_flatten_gives_damaged_data_no_valid_checksum)
{
	world_new(1);
	live(flatten_story, sim_node_kill);
}

static void repair_story(void)
{
	static uint8_t data[BLOCK];
	struct vol *snapshot;
	overwrite_some();
	CHECK_OK(snapshot_create(w.pool, &volume_id, &snapshot_id, "s", NULL));
	CHECK_OK(vol_open(w.pool, &snapshot_id, &snapshot));
	block_rot(7, 2);
	block_fill(data, 7, 1);
	w.errors += vol_repair(snapshot, data, 7 * BLOCK, BLOCK) != OXE_DIFFERS;
	if (w.errors)
		return;
	block_fill(data, 7, 2);
	CHECK_OK(vol_repair(snapshot, data, 7 * BLOCK, BLOCK));
	CHECK_OK(block_read_from(snapshot, 7, 2));
	CHECK_OK(block_read(7, 2));
}

TEST(a_repair_takes_only_the_data_that_was_written)
{
	for (unsigned is_planted = 0; is_planted < 2; is_planted++) {
		mutant_active = is_planted ? CHECKSUM_MUTANT_REPAIR_UNCHECKED : 0;
		world_new(1);
		live(repair_story, sim_node_kill);
		CHECK_EQ(w.errors, is_planted);
	}
	mutant_active = 0;
}

/* ---- across crashes ---- */

static void nothing(void)
{
}

TEST(a_kill_leaves_nothing_unprotected)
{
	world_new(1);
	live(overwrite_some, sim_node_kill);
	live(nothing, sim_node_kill);
	block_rot(7, 2);
	live(only_block_7_is_damaged, sim_node_kill);
}

static void overwrite_and_rest(void)
{
	overwrite_some();
	fiber_sleep(8 * NS_PER_S);
}

static void overwrite_and_settle(void)
{
	overwrite_some();
	/* V19: rot before the flush mark passes for an interrupted write. */
	CHECK_OK(flush_settle_changes(w.pool->flush));
}

static void block_7_read(void)
{
	static _Alignas(RT_IO_ALIGN) uint8_t data[BLOCK];
	w.errors = vol_read(w.vol, data, 7 * BLOCK, BLOCK) == OXE_IO;
}

TEST(a_settled_block_that_rots_is_an_error_after_a_power_cut_and_not_the_version_before)
{
	for (unsigned is_planted = 0; is_planted < 2; is_planted++) {
		mutant_active = is_planted ? 26 : 0;
		world_new(1);
		live(overwrite_and_settle, sim_node_power_cut);
		block_rot(7, 2);
		live(block_7_read, sim_node_kill);
		CHECK_EQ(w.errors, !is_planted);
	}
	mutant_active = 0;
}

static void overwrite_and_shut_down(void)
{
	overwrite_some();
	CHECK_OK(block_write(100, 1)); /* not flushed */
	CHECK_OK(pool_shutdown(w.pool));
}

static void nothing_is_in_doubt(void)
{
	CHECK_EQ(w.pool->recovery_records, 0);
	CHECK_EQ(block_read(100, 1), OXE_IO);
}

TEST(a_shutdown_leaves_nothing_to_replay_and_nothing_suspect)
{
	world_new(1);
	live(overwrite_and_shut_down, sim_node_power_cut);
	block_rot(100, 1);
	live(nothing_is_in_doubt, sim_node_kill);
}

TEST(a_power_cut_leaves_nothing_suspect_after_eight_seconds_without_a_write)
{
	world_new(1);
	live(overwrite_and_rest, sim_node_power_cut);
	block_rot(7, 2);
	live(only_block_7_is_damaged, sim_node_kill);
}

static void damage_then_write(void)
{
	overwrite_some();
	block_rot(7, 2);
	CHECK_EQ(block_read(7, 2), OXE_IO);
	CHECK_OK(vol_flush(w.vol));
}

TEST(known_damage_stays_an_error_after_a_power_cut)
{
	world_new(1);
	live(damage_then_write, sim_node_power_cut);
	live(only_block_7_is_damaged, sim_node_kill);
}

#define ALL_BLOCKS (VOLUME_BYTES / BLOCK)

/* Without a flush, and then with many. */
static void many_overwrites_story(void)
{
	for (uint64_t version = 1; version <= w.versions; version++)
		for (uint64_t block = 0; block < ALL_BLOCKS; block++) {
			CHECK_OK(block_write(block, version));
			if (version > 5 && block % 100 == 0)
				CHECK_OK(vol_flush(w.vol));
		}
	CHECK_OK(vol_flush(w.vol));
}

static void all_are_verified(void)
{
	for (uint64_t block = 0; block < ALL_BLOCKS; block++)
		CHECK_OK(block_read(block, w.versions));
}

TEST(flushed_data_is_readable_after_a_power_cut_however_much_was_written)
{
	for (uint64_t versions = 5; versions <= 13; versions += 4) {
		world_new(versions);
		w.versions = versions;
		live(many_overwrites_story, sim_node_power_cut);
		live(all_are_verified, sim_node_kill);
	}
}

static void version_2_is_verified(void)
{
	sim_disk_faults(w.disk)->fail_read_nth = 0;
	for (uint64_t block = 0; block < 40; block++)
		CHECK_OK(block_read(block, 2));
}

TEST(one_read_that_fails_at_a_start_after_a_power_cut_costs_no_flushed_block)
{
	for (uint32_t nth = 1; nth <= 60; nth++) {
		world_new(1);
		live(overwrite_some, sim_node_power_cut);
		sim_disk_faults(w.disk)->fail_read_nth = nth;
		live(version_2_is_verified, sim_node_kill);
	}
}

static void write_once(void)
{
	for (uint64_t block = 0; block < 40; block++)
		CHECK_OK(block_write(block, 2));
}

static void all_blocks_are_readable(void)
{
	static _Alignas(RT_IO_ALIGN) uint8_t found[40 * BLOCK];
	sim_disk_faults(w.disk)->fail_read_nth = 0;
	CHECK_OK(vol_read(w.vol, found, 0, sizeof(found)));
}

TEST(one_read_that_fails_at_a_start_after_a_power_cut_keeps_no_first_write_that_never_arrived)
{
	for (uint32_t trial = 0; trial < 240; trial++) {
		world_new(trial);
		live(write_once, sim_node_power_cut);
		sim_disk_faults(w.disk)->fail_read_nth = 1 + trial % 60;
		live(all_blocks_are_readable, sim_node_kill);
	}
}

static uint64_t own_crc_flag;

static void own_crc_write(void *arg)
{
	static _Alignas(RT_IO_ALIGN) uint8_t data[POOL_CLUSTER_BYTES];
	(void)arg;
	for (uint64_t i = 0;; i++) { /* each cluster twice */
		const uint64_t at = i / 2 * sizeof(data);
		value_fill(data, at / VALUE_BYTES, sizeof(data) / VALUE_BYTES,
			   value_tag(1, i) | own_crc_flag);
		CHECK_OK(vol_write(w.vol, data, at, sizeof(data), 0));
		w.versions = i + 1;
	}
}

static void own_crc_story(void)
{
	fiber_spawn_big(rt_current(), "writer", own_crc_write, NULL);
	while (w.versions < 4)
		fiber_sleep(NS_PER_US);
	fiber_sleep(prng_below(sim_prng(w.sim), 100 * NS_PER_US));
}

static void foreign_sectors_count(void)
{
	static _Alignas(RT_IO_ALIGN) uint8_t data[MiB];
	CHECK_OK(vol_read(w.vol, data, 0, sizeof(data)));
	for (uint64_t at = 0; at < sizeof(data); at += VALUE_BYTES)
		w.errors += value_tag_of(data + at) == (value_tag(2, 1) | own_crc_flag);
}

static bool stale_block_shows(unsigned mutant, void (*crash)(struct sim_node *node))
{
	uint8_t stale[BLOCK];
	mutant_active = mutant;
	w.errors = 0;
	for (uint64_t seed = 1; seed <= 40 && !w.errors; seed++) {
		world_new(seed);
		w.stores_crcs = true;
		own_crc_flag = seed % 2 ? VALUE_SECTOR_CRC : VALUE_BLOCK_CRC;
		value_fill(stale, 0, BLOCK / VALUE_BYTES, value_tag(2, 1) | own_crc_flag);
		live(nothing, sim_node_kill);
		for (uint64_t at = 0; at < DISK_BYTES / 4; at += BLOCK)
			if (!sim_disk_was_written(w.disk, at))
				sim_disk_poke(w.disk, stale, BLOCK, at);
		sim_disk_faults(w.disk)->torn_bytes = VALUE_BYTES;
		live(own_crc_story, crash);
		live(foreign_sectors_count, sim_node_kill);
	}
	mutant_active = 0;
	return w.errors > 0;
}

TEST(a_stale_block_with_the_same_crc_does_not_pass_for_a_first_write)
{
	CHECK(!stale_block_shows(0, sim_node_power_cut));
	CHECK(!stale_block_shows(0, sim_node_kill));
}

TEST(a_stale_block_is_seen_when_recovery_trusts_its_crc)
{
	CHECK(stale_block_shows(2702, sim_node_power_cut));
}

static void write_and_damage_the_journal(void)
{
	write_once();
	const uint64_t slot = journal_written_seq(w.pool->journal) % w.pool->journal_blocks;
	sim_disk_flip_bit(w.disk, JOURNAL_FIRST_CLUSTER * POOL_CLUSTER_BYTES + slot * BLOCK + 70, 1);
}

static void loss_note(void)
{
	w.errors = stats().has_lost_writes;
}

TEST(a_start_after_a_kill_notices_a_damaged_end_of_the_journal)
{
	for (unsigned is_damaged = 0; is_damaged < 2; is_damaged++) {
		world_new(1);
		live(is_damaged ? write_and_damage_the_journal : write_once, sim_node_kill);
		live(nothing, sim_node_kill);
		live(loss_note, sim_node_kill);
		CHECK_EQ(w.errors, is_damaged);
	}
}

static void failing_start_main(void *arg)
{
	struct rt_disk *disk;
	(void)arg;
	CHECK_OK(rt_disk_open(rt_current(), DISK, 0, 0, &disk));
	sim_disk_faults(w.disk)->flush_error_one_in = 1;
	CHECK(pool_open(disk, NULL, &w.pool) != 0);
	sim_disk_faults(w.disk)->flush_error_one_in = 0;
	w.is_done = true;
}

TEST(a_start_that_fails_does_not_forget_a_damaged_end_of_the_journal)
{
	world_new(1);
	live(write_and_damage_the_journal, sim_node_kill);
	w.is_done = false;
	fiber_spawn_big(sim_node_start(w.node), "life", failing_start_main, NULL);
	CHECK_EQ(sim_run(w.sim, &w.is_done, sim_now_ns(w.sim) + LIMIT_NS), SIM_DONE);
	sim_node_kill(w.node);
	live(loss_note, sim_node_kill);
	CHECK(w.errors);
}

static void overwrite_story(void)
{
	CHECK_EQ(block_read(7, 2), OXE_IO);
	CHECK_OK(block_write(7, 3));
	CHECK_OK(vol_flush(w.vol));
	CHECK_OK(block_write(7, 4));
}

static void block_7_is_readable(void)
{
	static _Alignas(RT_IO_ALIGN) uint8_t data[BLOCK];
	CHECK_OK(vol_read(w.vol, data, 7 * BLOCK, BLOCK));
}

TEST(a_damaged_block_that_was_overwritten_is_like_any_other)
{
	for (uint64_t seed = 1; seed <= 8; seed++) {
		world_new(seed);
		live(overwrite_and_settle, sim_node_kill);
		block_rot(7, 2);
		live(overwrite_story, sim_node_power_cut);
		live(block_7_is_readable, sim_node_kill);
	}
}

static void replace_story(void)
{
	static uint8_t data[BLOCK];
	overwrite_and_settle();
	block_fill(data, 7, 1);
	CHECK_EQ(vol_replace(w.vol, data, 7 * BLOCK, BLOCK), OXE_DIFFERS);
	block_rot(7, 2);
	CHECK_EQ(vol_replace(w.vol, data, 7 * BLOCK, BLOCK), OXE_DIFFERS);
	block_fill(data, 7, 2);
	CHECK_OK(vol_replace(w.vol, data, 7 * BLOCK, BLOCK));
}

static void block_7_is_verified(void)
{
	CHECK_OK(block_read(7, 2));
}

TEST(verified_data_does_not_replace_a_block_whose_checksum_proves_another)
{
	world_new(1);
	live(replace_story, sim_node_power_cut);
	live(block_7_is_verified, sim_node_kill);
}

/* ---- accepted damage (C11) ---- */

static const struct volume_spec replica = {.id = {{0x0b, 0x10, 3, 0, 0, 0, 0x40, 0, 0x80}}, .name = "c"};
static bool damage_is_shared;

/* Block 7 holds foreign bytes, and block 8 some of them. Blocks 9 and 10 have their first and their last bit flipped. */
static void damage_accept_story(void)
{
	static uint8_t foreign[BLOCK];
	overwrite_and_settle();
	if (damage_is_shared) {
		CHECK_OK(snapshot_create(w.pool, &volume_id, &snapshot_id, "s", NULL));
		CHECK_OK(volume_clone(w.pool, &replica, &snapshot_id, false));
		CHECK_OK(volume_rename_any(w.pool, &replica.id, "~replica"));
	}
	block_fill(foreign, 1000, 1);
	sim_disk_poke(w.disk, foreign, BLOCK, place_of(7, 2));
	sim_disk_poke(w.disk, foreign, 512, place_of(8, 2) + 1024);
	sim_disk_flip_bit(w.disk, place_of(10, 2) + BLOCK - 1, 7);
	sim_disk_flip_bit(w.disk, place_of(9, 2), 0);
	struct pool_verify step = {.accepts_damage = true};
	CHECK_OK(pool_verify_step(w.pool, &volume_id, &step));
	CHECK(step.accepted_bytes == 4 * BLOCK && !step.damaged);
	CHECK_OK(vol_flush(w.vol));
}

static void accepted_damage_read(void)
{
	static _Alignas(RT_IO_ALIGN) uint8_t found[4 * BLOCK], flipped[2 * BLOCK];
	CHECK_OK(vol_read(w.vol, found, 7 * BLOCK, sizeof(found)));
	w.errors = !bytes_are_zero(found, 2 * BLOCK);
	block_fill(flipped, 9, 2);
	block_fill(flipped + BLOCK, 10, 2);
	flipped[0] ^= 1;
	flipped[2 * BLOCK - 1] ^= 0x80;
	CHECK(memcmp(found + 2 * BLOCK, flipped, sizeof(flipped)) == 0);
}

TEST(accepted_damage_reads_as_zeroes_unless_one_flipped_bit_explains_it)
{
	for (unsigned i = 0; i < 8; i++) {
		mutant_active = i / 4 ? CHECKSUM_MUTANT_ACCEPTS_ANY_BYTES : 0;
		damage_is_shared = i % 2;
		world_new(1);
		w.stores_crcs = i / 2 % 2;
		live(damage_accept_story, sim_node_power_cut);
		live(accepted_damage_read, sim_node_kill);
		CHECK_EQ(w.errors, i / 4);
	}
	mutant_active = 0;
}

/* ---- placeholders (C9) ---- */

#define LOST_BLOCKS (20 * CLUSTER_BLOCKS)

static void versions_3_are_lost(void *arg)
{
	static uint8_t data[BLOCK];
	static uint32_t sums[LOST_BLOCKS];
	for (uint64_t block = 0; block < LOST_BLOCKS; block += 8) {
		block_fill(data, block, 3);
		checksums_compute(data, 1, &sums[block]);
	}
	CHECK_OK(vol_lose_with_checksums(w.vol, sums, 0, LOST_BLOCKS * BLOCK));
	*(bool *)arg = true;
}

static uint64_t lose_for_ns;
static bool lose_has_ended;

static void lose_story(void)
{
	overwrite_some();
	lose_has_ended = false;
	fiber_spawn_big(rt_current(), "lose", versions_3_are_lost, &lose_has_ended);
	for (uint64_t until_ns = rt_now_ns(rt_current()) + lose_for_ns;
	     !lose_has_ended && rt_now_ns(rt_current()) < until_ns;)
		fiber_sleep(10 * NS_PER_US);
}

static void placeholders_story(void)
{
	static uint8_t data[BLOCK];
	for (uint64_t block = 0; block < LOST_BLOCKS; block++) {
		uint32_t sum;
		/* What it was before is the only data that it may be. */
		if (!lose_has_ended && vol_read(w.vol, data, block * BLOCK, BLOCK) == 0) {
			CHECK(block < 40 ? block_read(block, 2) == 0 : bytes_are_zero(data, BLOCK));
			continue;
		}
		CHECK_EQ(block_read(block, 3), OXE_IO);
		CHECK_EQ(vol_repair(w.vol, NULL, block * BLOCK, BLOCK), OXE_IO);
		CHECK_OK(vol_stored_checksums(w.vol, block * BLOCK, BLOCK, &sum));
		CHECK(!lose_has_ended || (sum != 0) == (block % 8 == 0));
		block_fill(data, block, 2);
		CHECK_EQ(vol_repair(w.vol, data, block * BLOCK, BLOCK), sum ? OXE_DIFFERS : OXE_IO);
		block_fill(data, block, 3);
		CHECK_EQ(vol_repair(w.vol, data, block * BLOCK, BLOCK), sum ? 0 : OXE_IO);
		CHECK_EQ(block_read(block, 3), sum ? 0 : OXE_IO);
	}
	CHECK_EQ(stats().errors + stats().accepted_blocks, 0);
}

TEST(a_placeholder_is_never_data_or_a_disk_error_and_takes_its_repair_whenever_a_crash_comes)
{
	uint64_t seed = 0;
	lose_has_ended = false;
	for (lose_for_ns = 50 * NS_PER_US; !lose_has_ended; lose_for_ns += lose_for_ns / 4) {
		for (unsigned i = 0; i < 4; i++) {
			world_new(++seed);
			live(lose_story, i ? sim_node_power_cut : sim_node_kill);
			live(placeholders_story, sim_node_kill);
		}
	}
}

/* ---- no false alarm ---- */

/* Reads and writes of any sectors of three blocks, all at once. */
static void client_main(void *arg)
{
	struct prng *rng = sim_prng(w.sim);
	uint8_t *data = mem_alloc_aligned(RT_IO_ALIGN, 3 * BLOCK);
	(void)arg;
	for (unsigned i = 0; i < 60; i++) {
		uint64_t unit = prng_one_in(rng, 4) ? 512 : BLOCK, units = 3 * BLOCK / unit;
		uint64_t first = prng_below(rng, units), count = 1 + prng_below(rng, units - first);
		uint64_t offset_bytes = 15 * BLOCK + first * unit; /* across two clusters */
		prng_fill(rng, data, count * unit);
		w.errors += (prng_one_in(rng, 2) ? vol_write(w.vol, data, offset_bytes, count * unit, 0)
						 : vol_read(w.vol, data, offset_bytes, count * unit)) != 0;
	}
	free(data);
	group_done(&w.clients);
}

static void overlap_story(void)
{
	overwrite_some();
	group_init(&w.clients);
	group_add(&w.clients, 8);
	for (unsigned i = 0; i < 8; i++)
		fiber_spawn(rt_current(), "client", client_main, NULL);
	group_wait(&w.clients);
}

TEST(overlapping_reads_and_writes_raise_no_alarm)
{
	for (uint64_t seed = 1; seed <= 10; seed++) {
		world_new(seed);
		live(overlap_story, sim_node_kill);
		CHECK_EQ(w.errors, 0);
	}
}

/* The same bytes stand for a write that the disk refuses whole. */
static void refused_overwrite_story(void)
{
	overwrite_some();
	sim_disk_faults(w.disk)->fail_write_nth = 1;
	CHECK_ERR(block_write(39, 2), OXE_IO);
	CHECK_OK(block_read(39, 2));
	block_rot(39, 2);
	CHECK_ERR(block_read(39, 2), OXE_IO);
}

TEST(a_block_that_a_failed_write_has_left_alone_is_still_verified)
{
	world_new(1);
	live(refused_overwrite_story, sim_node_kill);
}

static void failed_overwrite_and_flush(void)
{
	overwrite_some();
	sim_disk_faults(w.disk)->fail_write_nth = 1;
	CHECK_ERR(block_write(39, 2), OXE_IO);
	CHECK_OK(vol_flush(w.vol));
}

TEST(a_block_that_a_failed_write_has_left_alone_is_verified_after_a_crash)
{
	for (unsigned is_kill = 0; is_kill < 2; is_kill++) {
		world_new(1);
		live(failed_overwrite_and_flush, is_kill ? sim_node_kill : sim_node_power_cut);
		live(version_2_is_verified, sim_node_kill);
	}
}
