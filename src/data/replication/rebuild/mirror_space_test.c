/* mirror_space_test.c: a full pool costs no replica, and holds no request for good (V24). */
#include "data/replication/io/io.h"
#include "doubles/mirror_world.h"

#define OLD	  1
#define NEW	  2
#define FILLER_ID 99u

/* Afterwards it has no space for a single block that is written with these flags. */
static void pool_fills_for(struct world *w, uint32_t index, unsigned flags)
{
	static const _Alignas(BLOCK) uint8_t data[CHUNK] = {9};
	struct volume_spec spec = {.id = an_id(FILLER_ID), .name = "filler", .size_bytes = 2 * DISK_BYTES};
	struct vol *vol;
	CHECK_OK(volume_create(w->places[index].pool, &spec));
	CHECK_OK(vol_open(w->places[index].pool, &spec.id, &vol));
	uint64_t at = 0;
	while (vol_write(vol, data, at, CHUNK, flags) == 0)
		at += CHUNK;
	while (vol_write(vol, data, at, BLOCK, flags) == 0)
		at += BLOCK;
	vol_close(vol);
}

static void pool_fills(struct world *w, uint32_t index)
{
	pool_fills_for(w, index, VOL_USE_RESERVE);
}

static void pools_fill(struct world *w)
{
	for (uint32_t i = 0; i < w->copies; i++)
		pool_fills(w, i);
}

static void pool_empties(struct world *w, uint32_t index)
{
	const struct uuid id = an_id(FILLER_ID);
	CHECK_OK(volume_delete(w->places[index].pool, &id));
}

static int write_try(struct world *w, uint64_t offset_bytes, uint64_t len_bytes, int value)
{
	uint8_t *data = memset(mem_alloc_aligned(BLOCK, len_bytes), value, len_bytes);
	const int err = mirror_write(w->m, data, offset_bytes, len_bytes, 0);
	free(data);
	return err;
}

static bool members_read_as(struct world *w, uint64_t offset_bytes, int value)
{
	bool all = reads_as(w, offset_bytes, BLOCK, value);
	for (uint32_t i = 0; i < w->copies; i++)
		all &= w->view.replicas[i].role != VIEW_MEMBER || copy_reads_as(w, i, offset_bytes, value);
	return all;
}

/* Every overwrite of the first MiB then needs space. The write behind it gives its region an intent. */
static void has_a_snapshot(struct world *w)
{
	mirror_policy_set(w->m, (struct mirror_policy){.min_in_sync = 2});
	writes(w, 0, MiB, OLD);
	snapshot(w, LAYER, "before");
	writes(w, 3 * CHUNK, BLOCK, OLD);
}

MIRROR_TEST(3, a_write_that_one_pool_refuses_is_undone_on_the_others_before_it_fails)
{
	struct mirror_status status;
	has_a_snapshot(w);
	pool_fills(w, 1);
	const uint64_t sums = w->places[0].calls[SUMS] + w->places[0].calls[READ];
	CHECK_ERR(write_try(w, 0, 2 * CHUNK, NEW), OXE_NOSPC);
	mirror_status(w->m, &status);
	CHECK_EQ(status.unsettled_count, 0);
	CHECK(w->places[0].calls[SUMS] + w->places[0].calls[READ] - sums <= 2);
	for (uint32_t i = 0; i < w->copies; i++)
		CHECK(copy_reads_as(w, i, 0, OLD) && copy_reads_as(w, i, CHUNK, OLD));
	CHECK(all_are_members(w));
	writes(w, 3 * CHUNK, BLOCK, NEW);
	CHECK_OK(mirror_trim(w->m, 3 * CHUNK, CHUNK));
	pool_empties(w, 1);
	writes(w, 0, 2 * CHUNK, NEW);
}

MIRROR_TEST(3, an_undone_write_does_not_return_after_a_power_cut)
{
	has_a_snapshot(w);
	pool_fills(w, 1);
	uint8_t *data = memset(mem_alloc_aligned(BLOCK, CHUNK), NEW, CHUNK);
	CHECK_ERR(mirror_write(w->m, data, 0, CHUNK, VOL_FUA), OXE_NOSPC);
	free(data);
	power_goes(w, 0, 0);
	for (uint32_t i = 0; i < w->copies; i++)
		CHECK(copy_reads_as(w, i, 0, OLD));
}

/* No replica can be made equal to any other: each block goes its own way. */
MIRROR_TEST(3, full_pools_that_each_took_another_part_of_a_write_agree_after_a_fail_over)
{
	has_a_snapshot(w);
	for (uint32_t i = 0; i < w->copies; i++)
		copy_diverges(w, i, i * CHUNK, NEW);
	pools_fill(w);
	mirror_again(w);
	waits_for(w, nobody_may_lack);
	CHECK(all_are_members(w));
	for (uint32_t i = 0; i < w->copies; i++)
		CHECK(members_read_as(w, i * CHUNK, OLD));
}

/* They seal their heads while they differ, so even going back needs space. */
MIRROR_TEST(3, full_pools_agree_after_a_fail_over_in_which_a_replica_left)
{
	has_a_snapshot(w);
	copy_diverges(w, 0, 0, NEW);
	copy_diverges(w, 1, CHUNK, NEW);
	pools_fill(w);
	w->places[2].away = true;
	mirror_again(w);
	CHECK(members_read_as(w, 0, OLD) && members_read_as(w, CHUNK, OLD));
	CHECK_EQ(view_count(&w->view, VIEW_MEMBER), 2);
	writes(w, 3 * CHUNK, BLOCK, NEW);
}

MIRROR_TEST(3, a_full_pool_that_lacks_an_acknowledged_write_does_not_take_it_from_the_others)
{
	second_is_local(w);
	has_a_snapshot(w);
	caching_begins(w);
	writes(w, 0, BLOCK, NEW);
	mirror_close(w->m);
	loses_power(w, 0, 0, OLD);
	w->places[0].answer[WRITE] = w->places[0].answer[FILL] = OXE_NOSPC;
	w->places[0].away = false;
	mirror_up(w);
	waits_for(w, one_is_out);
	CHECK(members_read_as(w, 0, NEW));
}

MIRROR_TEST(3, a_resync_takes_space_that_clients_cannot_have)
{
	has_a_snapshot(w);
	copy_diverges(w, 0, 0, NEW);
	copy_diverges(w, 1, 0, NEW);
	pool_fills_for(w, 2, 0);
	CHECK_ERR(write_try(w, CHUNK, BLOCK, NEW), OXE_NOSPC);
	mirror_again(w);
	waits_for(w, nobody_may_lack);
	CHECK(all_are_members(w) && members_read_as(w, 0, NEW));
}

static void full_pool_is_outvoted(struct world *w, void (*hurt)(struct sim_disk *, uint64_t))
{
	mirror_policy_set(w->m, (struct mirror_policy){.min_in_sync = 2});
	writes(w, 0, BLOCK, OLD);
	snapshot(w, LAYER, "before");
	writes(w, CHUNK, BLOCK, NEW);
	pool_fills(w, 0);
	disk_is_hurt(w, 0, OLD, hurt);
	mirror_again(w);
	CHECK(reads_as(w, 0, BLOCK, OLD));
	CHECK(copy_reads_as(w, 1, 0, OLD) && copy_reads_as(w, 2, 0, OLD));
}

MIRROR_TEST(3, a_full_pool_whose_block_has_rotted_does_not_outvote_the_others)
{
	full_pool_is_outvoted(w, bit_flips);
}

static void block_is_zeroed(struct sim_disk *disk, uint64_t at)
{
	for (unsigned i = 0; i < BLOCK; i++)
		sim_disk_flip_bit(disk, at + i, __builtin_ctz(OLD));
}

MIRROR_TEST(3, nor_does_one_whose_block_has_turned_to_zeroes)
{
	full_pool_is_outvoted(w, block_is_zeroed);
}

MIRROR_TEST(3, but_one_that_a_write_never_reached_keeps_its_replica)
{
	writes(w, 0, BLOCK, OLD);
	copy_diverges(w, 0, CHUNK, NEW);
	copy_diverges(w, 1, CHUNK, NEW);
	pool_fills(w, 2);
	mirror_again(w);
	CHECK(members_read_as(w, CHUNK, 0) && all_are_members(w));
}

/* Only a bitmap shows that. */
BITMAP_TEST(2, a_full_pool_that_went_back_one_flush_does_not_take_that_commit_from_the_other)
{
	static struct image image;
	image_take(w, 0, &image);
	w->places[0].away = w->places[1].away = true;
	power_goes(w, 0, 0);
	mirror_close(w->m);
	w->view.progress.floor = 0; /* the view is no witness */
	image_restore(w, 0, &image);
	w->places[0].answer[WRITE] = w->places[0].answer[FILL] = OXE_NOSPC;
	w->places[0].away = w->places[1].away = false;
	mirror_up(w);
	CHECK(members_read_as(w, 0, 2));
}

static void first_loses_power_during_the_undo(void *arg)
{
	struct world *w = arg;
	fiber_sleep(w->places[2].sums_ns / 4);
	loses_power(w, 0, 0, OLD);
	while (copy_status(w, 0).session == MIRROR_OPEN)
		fiber_sleep(NS_PER_MS);
	w->places[0].answer[WRITE] = 0;
	w->places[0].away = false;
}

MIRROR_TEST(3, a_write_is_not_undone_from_a_replica_that_has_lost_its_cache_meanwhile)
{
	second_is_local(w);
	writes(w, 0, BLOCK, OLD);
	caching_begins(w);
	writes(w, 0, BLOCK, NEW);
	w->places[0].answer[WRITE] = OXE_NOSPC;
	w->places[2].sums_ns = 2 * NS_PER_S;
	fiber_spawn(rt_current(), "power", first_loses_power_during_the_undo, w);
	CHECK_ERR(write_try(w, 0, BLOCK, NEW + 1), OXE_NOSPC);
	w->places[2].sums_ns = 0;
	while (w->places[0].answer[WRITE])
		fiber_sleep(NS_PER_MS);
	waits_for(w, nobody_may_lack);
	const int value = reads_as(w, 0, BLOCK, NEW) ? NEW : NEW + 1;
	CHECK(members_read_as(w, 0, value));
}

/* The merge of a volume of this size could take an hour. */
MIRROR_TEST(3, a_resync_does_not_wait_for_a_merge_that_has_ended)
{
	second_is_local(w);
	has_a_snapshot(w);
	goes_away(w, 2);
	comes_back(w, 2);
	waits_for(w, none_is_left);
	caching_begins(w);
	writes(w, 0, BLOCK, NEW);
	loses_power(w, 0, 0, OLD);
	while (copy_status(w, 0).session == MIRROR_OPEN)
		fiber_sleep(NS_PER_MS);
	w->places[0].answer[WRITE] = w->places[0].answer[FILL] = OXE_NOSPC;
	w->places[0].told_space = REPLICA_POOL_STAYS_FULL;
	w->places[0].away = false;
	const uint64_t began_ns = rt_now_ns(rt_current());
	waits_for(w, one_is_out);
	CHECK(rt_now_ns(rt_current()) - began_ns < 3 * NS_PER_S && members_read_as(w, 0, NEW));
}

MIRROR_TEST(3, a_full_pool_that_cannot_read_a_block_keeps_its_replica)
{
	has_a_snapshot(w);
	writes(w, MiB, BLOCK, NEW);
	snapshot(w, LAYER + 1, "after");
	pool_fills(w, 0);
	disk_is_hurt(w, 0, NEW, block_is_lost);
	CHECK(reads_as(w, MiB, 512, NEW)); /* a read of the whole block would repair it in place */
	waits_for(w, nobody_may_lack);
	CHECK(all_are_members(w) && copy_status(w, 0).joins_failed == 0 && reads_as(w, MiB, BLOCK, NEW));
}

MIRROR_TEST(3, a_snapshot_that_one_pool_refuses_fails_and_is_dropped_on_the_others)
{
	const struct uuid id = an_id(LAYER);
	struct snapshot_info info;
	writes(w, 0, BLOCK, OLD);
	w->places[1].answer[SEAL] = OXE_NOSPC;
	CHECK_ERR(mirror_snapshot(w->m, &id, "refused", NULL), OXE_NOSPC);
	writes(w, 0, BLOCK, NEW);
	CHECK(all_are_members(w) && copy_status(w, 1).joins_failed == 0 && !*snapshots(w));
	for (uint32_t i = 0; i < w->copies; i++)
		CHECK_ERR(layer_get_any(w->places[i].pool, &id, &info), OXE_NOENT);
	w->places[1].answer[SEAL] = 0;
	snapshot(w, LAYER, "refused");
	CHECK(snapshot_reads_as(w, LAYER, 0, NEW));
}

static bool has_failed_often(struct world *w)
{
	return copy_status(w, 1).joins_failed >= 9 && w->view.replicas[1].role == VIEW_ABSENT;
}

MIRROR_TEST(1, below_the_minimum_writes_fail_while_no_rebuild_has_space_and_go_on_once_one_has)
{
	writes(w, 0, VOLUME_BYTES, OLD);
	pool_fills(w, 1);
	w->places[1].space = (struct mirror_pool_space){.free_bytes = 1, .is_full = true};
	CHECK_OK(mirror_copy_add(w->m, &w->places[1].pool_id));
	mirror_policy_set(w->m, (struct mirror_policy){.min_in_sync = 2});
	CHECK_ERR(write_try(w, 0, BLOCK, NEW), OXE_NOSPC);
	CHECK(reads_as(w, 0, BLOCK, OLD));

	waits_for(w, has_failed_often); /* its next attempt is far away by now */
	const uint64_t began_ns = rt_now_ns(rt_current());
	pool_empties(w, 1);
	w->places[1].space = (struct mirror_pool_space){.free_bytes = DISK_BYTES / 2};
	waits_for(w, all_are_members);
	CHECK(rt_now_ns(rt_current()) - began_ns < 5 * NS_PER_S);
	writes(w, 0, BLOCK, NEW);
}

MIRROR_TEST(3, overwrites_go_on_when_a_replica_leaves_pools_that_have_long_been_full)
{
	writes(w, 0, MiB, OLD);
	pools_fill(w);
	for (uint32_t i = 0; i < w->copies; i++)
		w->places[i].space =
			(struct mirror_pool_space){.free_bytes = 1, .is_low = true, .is_full = true};
	CHECK_ERR(write_try(w, 2 * MiB, CHUNK, NEW), OXE_NOSPC);
	w->places[0].next_delete_ns = NS_PER_S;
	goes_away(w, 2);
	while (entry_keeps_layers(&w->view.replicas[2]))
		fiber_sleep(NS_PER_MS);
	writes(w, 0, MiB, NEW);
}

/* Its client may have been connecting, or had it queued, for as long as the removal took. */
MIRROR_TEST(3, a_write_that_comes_just_after_a_removal_waits_for_space_only_for_the_rest_of_the_bound)
{
	writes(w, 0, MiB, OLD);
	pools_fill(w);
	for (uint32_t i = 0; i < w->copies; i++)
		w->places[i].space =
			(struct mirror_pool_space){.free_bytes = 1, .is_low = true, .is_full = true};
	w->places[0].next_delete_ns = 30 * NS_PER_S;
	goes_away(w, 2);
	const uint64_t began_ns = rt_now_ns(rt_current());
	CHECK_ERR(write_try(w, 2 * MiB, CHUNK, NEW), OXE_NOSPC);
	const uint64_t took_ns = rt_now_ns(rt_current()) - began_ns;
	CHECK(took_ns >= NS_PER_S && w->m->times.stall_ns + took_ns < PROGRESS_NS);
	waits_for(w, none_is_left);
}

static uint64_t hang_after_ns; /* UINT64_MAX: when the write is given up, and is being undone */

static void hang_main(void *world)
{
	struct world *w = world;
	if (hang_after_ns < UINT64_MAX)
		fiber_sleep(hang_after_ns);
	while (hang_after_ns == UINT64_MAX && !io_has_met_full_pool(w->m, w->m->set->all))
		fiber_sleep(10 * NS_PER_US);
	w->places[1].hangs = true;
}

static bool space_is_promised(void *, const struct uuid *, const struct uuid *)
{
	return true;
}

static void hang_during_a_wait_for_space(struct world *w)
{
	has_a_snapshot(w);
	pool_fills(w, 0);
	w->m->options.others_recover_in = space_is_promised;
	w->swap_ns = NS_PER_S;
	const uint64_t began_ns = rt_now_ns(rt_current());
	fiber_spawn(rt_current(), "hang", hang_main, w);
	CHECK_ERR(write_try(w, 0, CHUNK, NEW), OXE_NOSPC);
	/* Where no stall is found, it takes a ping's timeout to notice a replica that is lost at the last moment. */
	CHECK(rt_now_ns(rt_current()) - began_ns + !w->places[1].hangs * w->m->times.timeout_ns <
	      PROGRESS_NS);
	fiber_sleep(PROGRESS_NS);
	w->places[1].hangs = false;
	pool_empties(w, 0);
	waits_for(w, all_are_members);
	CHECK(members_read_as(w, 0, OLD));
}

TEST(a_replica_that_hangs_at_any_moment_of_a_wait_for_space_keeps_the_write_within_the_bound)
{
	for (hang_after_ns = 0; hang_after_ns <= SPACE_WAIT_NS + NS_PER_S; hang_after_ns += NS_PER_S / 2)
		world_run(3, hang_during_a_wait_for_space);
	hang_after_ns = UINT64_MAX;
	world_run(3, hang_during_a_wait_for_space);
}

/* No layer is merged until the metastore has the set (V22), and writes to the same blocks would wait one after another. */
MIRROR_TEST(3, after_a_trim_refused_writes_do_not_each_wait_for_a_merge_that_needs_the_metastore)
{
	w->skips_grace_if_refused = true; /* and the majority rule */
	marks_begin(w);
	writes(w, 0, MiB, OLD);
	fiber_sleep(60 * NS_PER_S); /* the floor is recorded */
	CHECK_OK(mirror_trim(w->m, 0, CHUNK));
	w->swaps_are_in_doubt = w->places[2].away = true;
	writes(w, CHUNK, BLOCK, OLD);
	fiber_sleep(10 * NS_PER_S);
	CHECK(set_is_recording(w->m));
	pools_fill(w);
	CHECK_ERR(write_try(w, 2 * MiB, CHUNK, NEW), OXE_NOSPC);

	const uint64_t calls = w->places[0].calls[WRITE];
	CHECK_ERR(write_try(w, 2 * MiB, CHUNK, NEW), OXE_NOSPC);
	CHECK_EQ(w->places[0].calls[WRITE], calls + 1);
	w->swaps_are_in_doubt = false;
}

static void metadata_fills(struct world *w, uint32_t index)
{
	static const uint8_t note[100] = {1};
	struct volume_spec spec = {.size_bytes = MiB};
	struct vol *vol;
	for (unsigned n = 1000;; n++) {
		spec.id = an_id(n);
		snprintf(spec.name, sizeof(spec.name), "small%u", n);
		if (volume_create(w->places[index].pool, &spec) != 0)
			return;
		CHECK_OK(vol_open(w->places[index].pool, &spec.id, &vol));
		for (unsigned kind = 0; kind < POOL_NOTE_KINDS; kind++)
			(void)!vol_note_set(vol, kind, note, sizeof(note));
		vol_close(vol);
	}
}

MIRROR_TEST(3, pools_that_refuse_a_snapshot_for_space_still_seal_when_a_replica_leaves)
{
	const struct uuid id = an_id(LAYER);
	writes(w, 0, MiB, OLD);
	pools_fill(w);
	metadata_fills(w, 0);
	metadata_fills(w, 1);
	CHECK_ERR(mirror_snapshot(w->m, &id, "refused", NULL), OXE_NOSPC);
	goes_away(w, 2);
	writes(w, 0, MiB, NEW);
	CHECK(view_count(&w->view, VIEW_MEMBER) == 2 && members_read_as(w, 0, NEW));
}

static bool third_has_failed_thrice(struct world *w)
{
	writes(w, 0, CHUNK, NEW);
	return copy_status(w, 2).joins_failed >= 3 && one_is_out(w);
}

MIRROR_TEST(3, a_replica_in_a_full_pool_is_not_rebuilt_again_and_again_while_clients_write)
{
	writes(w, 0, VOLUME_BYTES, OLD);
	goes_away(w, 2);
	pool_fills(w, 2);
	w->places[2].space = (struct mirror_pool_space){.free_bytes = 1, .is_low = true, .is_full = true};
	w->places[2].sums_ns = 100 * NS_PER_MS;
	w->places[2].away = false;
	waits_for(w, third_has_failed_thrice);
	for (int second = 0; second < 600; second++, fiber_sleep(NS_PER_S))
		writes(w, 0, CHUNK, NEW);
	CHECK_EQ(copy_status(w, 2).joins_failed, 3);
	waits_for(w, all_are_members); /* the writes have paused */
	CHECK(copy_reads_as(w, 2, 0, NEW));
}

MIRROR_TEST(1, rebuilds_beside_a_full_pool_take_turns_so_that_overwrites_need_no_space)
{
	writes(w, 0, VOLUME_BYTES, OLD);
	pool_fills(w, 0);
	w->places[0].space = (struct mirror_pool_space){.free_bytes = 1, .is_low = true, .is_full = true};
	mirror_fill_limit(w->m, VOLUME_BYTES / 60);
	w->places[1].away = w->places[2].away = true;
	CHECK_OK(mirror_copy_add(w->m, &w->places[1].pool_id));
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	w->places[1].away = w->places[2].away = false;
	while (!view_count(&w->view, VIEW_JOINING) || copy_status(w, 1).session != MIRROR_OPEN ||
	       copy_status(w, 2).session != MIRROR_OPEN)
		fiber_sleep(NS_PER_MS);
	for (int second = 0; second < 5; second++, fiber_sleep(NS_PER_S))
		writes(w, 0, BLOCK, NEW);
	CHECK_EQ(view_count(&w->view, VIEW_JOINING), 1);
	mirror_fill_limit(w->m, 0);
	waits_for(w, all_are_members);
	CHECK_EQ(w->places[0].calls[SEAL], 0);
	CHECK(copy_reads_as(w, 1, 0, NEW) && copy_reads_as(w, 2, 0, NEW) && copy_reads_as(w, 2, BLOCK, OLD));
}

MIRROR_TEST(1, a_rebuild_gives_way_to_writes_once_a_trim_has_freed_what_it_holds)
{
	writes(w, 0, VOLUME_BYTES / 2, OLD);
	pool_fills(w, 0);
	mirror_fill_limit(w->m, VOLUME_BYTES / 600);
	CHECK_ERR(write_try(w, VOLUME_BYTES - CHUNK, CHUNK, NEW), OXE_NOSPC);
	w->places[1].away = w->places[2].away = true;
	CHECK_OK(mirror_copy_add(w->m, &w->places[1].pool_id));
	w->places[1].away = false;
	while (!view_count(&w->view, VIEW_JOINING))
		fiber_sleep(NS_PER_MS);
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id)); /* which ends the deferral of the seal */
	CHECK_ERR(write_try(w, VOLUME_BYTES - CHUNK, CHUNK, NEW), OXE_NOSPC);
	CHECK(system_layers(w, 0) > 0 && copy_status(w, 1).joins_failed == 0);
	CHECK_OK(mirror_trim(w->m, 0, VOLUME_BYTES / 2));
	writes(w, VOLUME_BYTES - CHUNK, CHUNK, NEW);
}
