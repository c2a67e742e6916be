/* interrupted_test.c: blocks that an import has marked as interrupted (V19). */
#include "base/log.h"
#include "doubles/mirror_world.h"

#define OLD	0xa7 /* block 0, as writes_two_marked() leaves it */
#define NEW	0xb1 /* and on: what was being written over it */
#define READERS 40u

static unsigned warnings;

static void warning_count(void *ctx, const struct log_event *event)
{
	const struct world *w = ctx;
	if (strcmp(event->event, "block.unverified") != 0)
		return;
	for (uint32_t i = 0; warnings == 0 && i < PLACES; i++)
		CHECK_EQ(w->places[i].calls[REPLACE], 0); /* or a crash could leave it unreported */
	warnings++;
}

/* So many of its sectors were overwritten with `value`. Valid until the next call. */
static const uint8_t *torn(int value, unsigned sectors)
{
	static uint8_t data[BLOCK];
	return memset(memset(data, OLD, BLOCK), value, sectors * 512);
}

static void is_interrupted(struct world *w, uint32_t index, const uint8_t *data)
{
	block_plant(w, index, VOLUME_ID, 0, data, CHECKSUM_INTERRUPTED);
}

/* No resync is due, so whatever meets the block first decides it. */
static void volume_rests(struct world *w)
{
	warnings = 0;
	log_sink_set(warning_count, w, LOG_LEVEL_WARN);
	writes_two_marked(w);
	lists_are_trimmed(w);
}

static void each_has_another_version(struct world *w)
{
	for (uint32_t i = 0; i < w->copies; i++)
		is_interrupted(w, i, torn(NEW + (int)i, 3));
}

/* From its pool, without the engine's help. */
static int replica_read(struct world *w, uint32_t index, unsigned id, uint8_t *data)
{
	const struct uuid vol_id = an_id(id);
	struct vol *vol;
	CHECK_OK(vol_open(w->places[index].pool, &vol_id, &vol));
	const int err = vol_read(vol, data, 0, BLOCK);
	vol_close(vol);
	return err;
}

static bool members_have(struct world *w, unsigned id, const uint8_t *wanted)
{
	uint8_t data[BLOCK];
	for (uint32_t i = 0; i < PLACES; i++) {
		const struct view_replica *r = view_find(&w->view, &w->places[i].pool_id);
		if (r && r->role == VIEW_MEMBER &&
		    (replica_read(w, i, id, data) != 0 || memcmp(data, wanted, BLOCK) != 0))
			return false;
	}
	return true;
}

static bool volume_has(struct world *w, const uint8_t *wanted)
{
	uint8_t data[BLOCK];
	return mirror_read(w->m, data, 0, BLOCK) == 0 && memcmp(data, wanted, BLOCK) == 0 &&
	       members_have(w, VOLUME_ID, wanted);
}

/* After each_has_another_version(). */
static void one_version_has_won(struct world *w, unsigned id)
{
	uint8_t data[BLOCK];
	CHECK_OK(replica_read(w, 0, id, data));
	CHECK(data[0] >= NEW && data[0] < NEW + w->copies && members_have(w, id, torn(data[0], 3)));
	CHECK(warnings > 0 && all_are_members(w));
	CHECK(mirror_lost_blocks(w->m) != LOST_BLOCKS_FOUND);
}

/* ---- which version ---- */

MIRROR_TEST(2, a_replica_that_verifies_a_block_wins_over_one_where_it_is_interrupted)
{
	uint8_t data[BLOCK];
	volume_rests(w);
	is_interrupted(w, 0, torn(NEW, 3));
	CHECK_ERR(replica_read(w, 0, VOLUME_ID, data), OXE_IO);
	CHECK(volume_has(w, torn(OLD, 0)));
	CHECK_EQ(warnings, 0);
}

MIRROR_TEST(3, an_interrupted_block_that_is_equal_everywhere_is_accepted_without_a_warning)
{
	volume_rests(w);
	for (uint32_t i = 0; i < w->copies; i++)
		is_interrupted(w, i, torn(NEW, 8));
	CHECK(volume_has(w, torn(NEW, 8)));
	CHECK_EQ(warnings, 0);
}

/* A replica that kept its mark could decide otherwise once the others are gone. */
MIRROR_TEST(3, one_version_of_an_interrupted_block_wins_everywhere_and_for_good)
{
	volume_rests(w);
	each_has_another_version(w);
	CHECK_OK(read_err(w, 0));
	CHECK_EQ(warnings, 1);
	one_version_has_won(w, VOLUME_ID);
	power_goes(w, 0, 0);
	serves(w);
	one_version_has_won(w, VOLUME_ID);
}

MIRROR_TEST(3, two_disks_outvote_the_third_in_each_sector_of_an_interrupted_block)
{
	volume_rests(w);
	is_interrupted(w, 0, torn(NEW, 1));
	is_interrupted(w, 1, torn(NEW, 7));
	is_interrupted(w, 2, torn(NEW, 4));
	CHECK(volume_has(w, torn(NEW, 4)));
	CHECK_EQ(warnings, 0);
}

MIRROR_TEST(2, the_only_in_sync_replica_decides_its_interrupted_block_with_a_warning)
{
	volume_rests(w);
	goes_away(w, 1);
	is_interrupted(w, 0, torn(NEW, 3));
	CHECK(volume_has(w, torn(NEW, 3)));
	CHECK_EQ(warnings, 1);
}

/* It is connected, but cannot begin its rebuild. */
static void second_is_offline(struct world *w)
{
	w->places[1].answer[SEAL] = w->places[1].answer[EXTENTS] = w->places[1].answer[SUMS] = OXE_BUSY;
	w->places[1].answer[FILL] = OXE_BUSY;
	w->places[1].away = false;
	while (copy_status(w, 1).session != MIRROR_OPEN)
		fiber_sleep(NS_PER_MS);
}

MIRROR_TEST(2, an_offline_replica_supplies_an_interrupted_block_that_its_layers_prove)
{
	volume_rests(w);
	snapshot(w, LAYER, "s");
	goes_away(w, 1);
	is_interrupted(w, 0, torn(NEW, 3));
	second_is_offline(w);
	CHECK(volume_has(w, torn(OLD, 0)));
	CHECK(warnings == 0 && w->view.replicas[1].role != VIEW_MEMBER);
}

MIRROR_TEST(2, an_offline_replica_does_not_pass_an_older_version_off_as_an_interrupted_block)
{
	volume_rests(w);
	snapshot(w, LAYER, "s");
	goes_away(w, 1);
	writes(w, 0, BLOCK, NEW);
	is_interrupted(w, 0, NULL);
	second_is_offline(w);
	CHECK(volume_has(w, torn(NEW, 8)));
}

MIRROR_TEST(2, an_interrupted_block_is_not_accepted_in_place_of_one_that_is_damaged)
{
	uint8_t data[BLOCK];
	volume_rests(w);
	is_interrupted(w, 0, torn(NEW, 8));
	disk_rots(w, 1, OLD);
	CHECK_ERR(read_err(w, 0), OXE_IO);
	CHECK_ERR(replica_read(w, 0, VOLUME_ID, data), OXE_IO);
	CHECK_EQ(warnings, 0);
	writes(w, 0, BLOCK, NEW);
	CHECK(volume_has(w, torn(NEW, 8)));
}

static void checksum_of_the_second_verifies_the_first(struct world *w,
						      void (*hurt)(struct sim_disk *, uint64_t))
{
	volume_rests(w);
	is_interrupted(w, 0, NULL);
	disk_is_hurt(w, 1, OLD, hurt);
	CHECK(reads_as(w, 0, BLOCK, OLD));
	scrubs(w);
	CHECK(volume_has(w, torn(OLD, 0)));
	CHECK_EQ(warnings, 0);
}

MIRROR_TEST(2, the_hash_of_a_damaged_block_verifies_an_interrupted_one)
{
	checksum_of_the_second_verifies_the_first(w, bit_flips);
}

CRC_TEST(2, the_crc_of_a_damaged_block_verifies_an_interrupted_one)
{
	checksum_of_the_second_verifies_the_first(w, bit_flips);
}

MIRROR_TEST(2, the_checksum_of_an_unreadable_sector_verifies_an_interrupted_block)
{
	checksum_of_the_second_verifies_the_first(w, block_is_lost);
}

MIRROR_TEST(2, accepted_damage_does_not_keep_the_bytes_of_an_interrupted_block_that_a_checksum_refutes)
{
	volume_rests(w);
	is_interrupted(w, 0, torn(NEW, 8));
	disk_is_hurt(w, 1, OLD, block_is_lost);
	mirror_scrub_start_with(w->m, &(struct scrub_options){.accepts_damage = true});
	waits_for(w, scrub_is_over);
	CHECK(scrubbed.accepted_bytes == BLOCK && volume_has(w, torn(0, 8)));
}

/* ---- who meets it ---- */

MIRROR_TEST(2, a_read_of_a_snapshot_decides_its_interrupted_block)
{
	volume_rests(w);
	each_has_another_version(w);
	snapshot(w, LAYER, "s");
	writes(w, 0, BLOCK, 3);
	CHECK(!snapshot_reads_as(w, LAYER, 0, OLD));
	one_version_has_won(w, LAYER);
	CHECK(volume_has(w, torn(3, 8)));
}

MIRROR_TEST(2, a_write_of_a_whole_interrupted_block_decides_nothing)
{
	volume_rests(w);
	each_has_another_version(w);
	writes(w, 0, BLOCK, 3);
	CHECK(volume_has(w, torn(3, 8)) && warnings == 0);
}

MIRROR_TEST(3, a_write_of_part_of_an_interrupted_block_leaves_the_replicas_equal)
{
	volume_rests(w);
	each_has_another_version(w);
	writes(w, BLOCK - 512, 512, OLD);
	one_version_has_won(w, VOLUME_ID);
}

static void first_block_is_listed(struct world *w)
{
	for (uint32_t i = 0; i < w->copies; i++)
		copy_diverges(w, i, 0, OLD);
}

MIRROR_TEST(3, a_resync_decides_an_interrupted_block)
{
	volume_rests(w);
	first_block_is_listed(w);
	each_has_another_version(w);
	mirror_again(w);
	waits_for(w, nothing_is_unsettled);
	one_version_has_won(w, VOLUME_ID);
}

/* As it is at the first start after an import. */
BITMAP_TEST(3, a_resync_decides_an_interrupted_block_under_the_intents_of_a_power_cut)
{
	volume_rests(w);
	each_has_another_version(w);
	power_goes(w, SIZE_MAX, SIZE_MAX);
	waits_for(w, nobody_may_lack);
	one_version_has_won(w, VOLUME_ID);
}

MIRROR_TEST(2, a_rebuild_decides_an_interrupted_block)
{
	volume_rests(w);
	each_has_another_version(w);
	(void)added_within_ns(w);
	one_version_has_won(w, VOLUME_ID);
}

MIRROR_TEST(2, a_rebuild_leaves_an_interrupted_block_to_the_resync_that_is_still_to_come)
{
	struct range held;
	volume_rests(w);
	first_block_is_listed(w);
	each_has_another_version(w);
	power_goes_and_third_is_filled_before_the_resync(w, &held);
	gate_range_unlock(w->m, &held);
	waits_for(w, all_are_members);
	one_version_has_won(w, VOLUME_ID);
}

MIRROR_TEST(3, a_scrub_decides_an_interrupted_block_and_blames_no_replica)
{
	volume_rests(w);
	each_has_another_version(w);
	scrubs(w);
	CHECK(scrubbed.finding_count == 0 && scrubbed.left_bytes == 0);
	one_version_has_won(w, VOLUME_ID);
}

static void reads_later(void *arg)
{
	struct world *w = the_world;
	uint8_t data[BLOCK];
	fiber_sleep((uintptr_t)arg * 50 * NS_PER_US);
	CHECK_OK(mirror_read(w->m, data, 0, BLOCK));
	while (w->alone < (uintptr_t)arg)
		fiber_sleep(NS_PER_MS);
	CHECK(members_have(w, VOLUME_ID, data));
	w->alone++;
}

static bool all_have_read(struct world *w)
{
	return w->alone == READERS;
}

static void readers_meet(struct world *w)
{
	volume_rests(w);
	each_has_another_version(w);
	for (uintptr_t i = 0; i < READERS; i++)
		fiber_spawn_big(rt_current(), "reader", reads_later, (void *)i);
	waits_for(w, all_have_read);
	CHECK(rescue_for_all(w->m, nullptr, 0)); /* as for one that failed to read it just before */
	one_version_has_won(w, VOLUME_ID);
}

MIRROR_TEST(1, reads_succeed_while_another_has_their_interrupted_block_decided)
{
	readers_meet(w);
}

MIRROR_TEST(3, readers_that_meet_at_an_interrupted_block_get_one_version)
{
	readers_meet(w);
}

MIRROR_TEST(1, a_replica_that_goes_away_while_its_block_is_decided_is_asked_again)
{
	volume_rests(w);
	each_has_another_version(w);
	w->places[0].answer[REPLACE] = OXE_CLOSED;
	fiber_spawn_big(rt_current(), "reader", reads_later, nullptr);
	fiber_sleep(200 * NS_PER_MS);
	CHECK(w->places[0].away && !w->alone);
	w->places[0].answer[REPLACE] = w->places[0].away = false;
	waits_for(w, one_alone_is_done);
}

MIRROR_TEST(2, an_interrupted_block_is_decided_in_full_pools)
{
	volume_rests(w);
	each_has_another_version(w);
	for (uint32_t i = 0; i < w->copies; i++)
		pool_fills_up(w, i, 0);
	CHECK_OK(read_err(w, 0));
	one_version_has_won(w, VOLUME_ID);
}

/* ---- replacements ---- */

MIRROR_TEST(2, a_scrub_replaces_interrupted_blocks_of_a_snapshot_from_the_replica_that_verifies_each)
{
	snapshot_of_two_marked(w);
	block_plant(w, 0, LAYER, 0, torn(NEW, 3), CHECKSUM_INTERRUPTED);
	block_plant(w, 1, LAYER, 5 * BLOCK, torn(NEW, 3), CHECKSUM_INTERRUPTED);
	const uint64_t epoch = w->view.epoch;
	scrubs(w);
	CHECK(scrubbed.repaired_bytes == 2 * BLOCK && scrubbed.left_bytes == 0);
	CHECK_EQ(w->view.epoch, epoch);
	power_goes(w, 0, 0);
	serves(w);
	CHECK(copy_snapshot_reads_as(w, 0, LAYER, 0, OLD) &&
	      copy_snapshot_reads_as(w, 1, LAYER, 5 * BLOCK, 0xa8));
}

MIRROR_TEST(2, a_read_of_a_clone_replaces_a_shared_block_that_is_interrupted)
{
	snapshot_of_two_marked(w);
	becomes_a_clone(w, 2);
	waits_for(w, all_are_members);
	block_plant(w, 0, LAYER, 0, torn(NEW, 3), CHECKSUM_INTERRUPTED);
	CHECK(reads_as(w, 0, BLOCK, OLD));
	CHECK(copy_snapshot_reads_as(w, 0, LAYER, 0, OLD) && copy_reads_as(w, 0, 0, 3));
}

/* The first replica has lost a write, so its head still shows the snapshot's block. */
BITMAP_TEST(2, a_newer_write_does_not_replace_the_snapshot_block_of_a_replica_that_lost_it)
{
	struct range range;
	writes_two_marked(w);
	snapshot(w, LAYER, "one");
	is_interrupted(w, 0, torn(NEW, 3));
	writes(w, 9 * BLOCK, BLOCK, 2); /* the region has an intent */
	resync_blocks_lock(w->m, &range, 0, BLOCK, false);
	copy_changes(w, 1, 0, NEW);
	w->places[0].lost_power = w->places[0].was_lost = true;
	w->places[0].losses++;
	session_reopen(w->m->set->replicas[0]);
	fiber_sleep(NS_PER_S);
	CHECK(replicas_lacking(w->m));
	CHECK_OK(mirror_gate_enter(w->m));
	CHECK_EQ(repair_verified(w->m, 1, NULL, torn(NEW, 8), 0, BLOCK), 0);
	mirror_gate_leave(w->m);
	gate_range_unlock(w->m, &range);
	scrubs(w);
	CHECK(copy_snapshot_reads_as(w, 0, LAYER, 0, OLD) && copy_reads_as(w, 0, 0, NEW));
}

MIRROR_TEST(2, a_returning_replica_does_not_replace_a_block_that_has_lost_its_checksum)
{
	writes(w, 0, BLOCK, OLD);
	w->places[1].away = true;
	writes(w, 0, BLOCK, NEW);
	waits_for(w, one_is_out);
	block_plant(w, 0, VOLUME_ID, 0, torn(NEW, 7), 0);
	comes_back(w, 1);
	CHECK_ERR(read_err(w, 0), OXE_IO);
}

/* The first disk has lost a write, so it holds what the second has. */
MIRROR_TEST(2, a_stale_replica_does_not_confirm_what_a_lost_write_has_left)
{
	volume_rests(w);
	goes_away(w, 1);
	writes(w, 0, BLOCK, NEW);
	is_interrupted(w, 0, torn(OLD, 0));
	comes_back(w, 1);
	waits_for(w, all_are_members);
	CHECK_EQ(warnings, 1);
}
