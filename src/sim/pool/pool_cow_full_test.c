/* pool_cow_full_test.c: overwrites go on in a full pool and in a full file system (W5). */
#include "sim/pool/pool_cow_test.h"

#define CLIENTS 8u

/* Each client has its own part of the volume. */
static void overwriter_main(void *number)
{
	static const uint64_t sizes[] = {1, 1, 1, 2, 5, 16, 40, 100};
	const uint64_t part = w.blocks / CLIENTS;
	for (unsigned i = 0; i < 40; i++) {
		const uint64_t count = u64_min(part, sizes[below(ARRAY_COUNT(sizes))]);
		CHECK_OK(blocks_write((uintptr_t)number * part + below(part - count + 1), count, 0));
	}
	group_done(&w.clients);
}

/* Beside new data, which takes whatever it is given. */
static void overwrite(void)
{
	static uint64_t next = GiB / BLOCK;
	for (unsigned i = 0; i < CLIENTS; i++)
		client_start(overwriter_main, i);
	for (uint64_t count = 1; w.clients.pending; count = count * 4 % 255) {
		const int err = blocks_write(next, count, 0);
		CHECK(!err || err == OXE_NOSPC);
		next += err ? 0 : 64;
		fiber_sleep(NS_PER_MS);
	}
	CHECK_OK(vol_flush(w.vol));
	all_is_right();
}

static void overwrite_in_every_life(void)
{
	live(overwrite, KILL);
	live(overwrite, POWER_CUT);
	live(overwrite, CLOSE);
	live(overwrite, CLOSE);
	world_end();
}

static void fill_up(void)
{
	for (uint64_t step = 64; step; step /= 4)
		fill(KNOWN_BLOCKS, step);
}

static void file_system_fill(void)
{
	sim_disk_faults(w.disk)->space_bytes = 1;
	sim_disk_faults(w.disk)->file_system_is_low = true;
}

TEST(overwrites_go_on_in_a_full_pool_also_after_a_restart)
{
	world_begin(DEVICE, 16 * MiB);
	live(fill_up, KILL);
	overwrite_in_every_life();
}

static void write_a_little(void)
{
	fill(200, 1);
}

TEST(the_reserve_outlives_a_kill_after_which_others_fill_the_file_system)
{
	world_begin(SPARSE_FILE, 64 * MiB);
	live(write_a_little, KILL);
	file_system_fill();
	overwrite_in_every_life();
}

static uint64_t hole_blocks;

static void overwrite_and_rest(void)
{
	fill(4 * MIB_BLOCKS, MIB_BLOCKS);
	CHECK_OK(blocks_write(0, w.blocks, 0));
	const uint64_t kept = cow_hole_blocks(w.pool);
	fiber_sleep(60 * NS_PER_S);
	hole_blocks = cow_hole_blocks(w.pool);
	CHECK(hole_blocks < kept && stats().discarded_bytes);
}

static void holes_are_no_more(void)
{
	CHECK_EQ(cow_hole_blocks(w.pool), hole_blocks);
	all_is_right();
}

TEST(what_went_back_to_the_file_system_is_not_in_the_reserve_after_a_crash)
{
	world_begin(SPARSE_FILE, 64 * MiB);
	live(overwrite_and_rest, POWER_CUT);
	live(holes_are_no_more, CLOSE);
	world_end();
}

static void holes_are_backed(void)
{
	fiber_sleep(2 * NS_PER_S);
	for (uint32_t cluster = 0; cluster < w.pool->cluster_count; cluster++)
		FOR_EACH_BLOCK (b, holes_usable(w.pool, cluster))
			CHECK(sim_disk_was_written(w.disk, ((uint64_t)cluster * COW_BLOCKS + b) * BLOCK));
}

static void fill_with_large_writes(void)
{
	fill(KNOWN_BLOCKS, 80);
	holes_are_backed();
	file_system_fill();
	overwrite();
}

TEST(a_write_that_a_full_pool_refuses_adds_nothing_without_space_to_the_reserve)
{
	tell(fill_with_large_writes, SPARSE_FILE, 16 * MiB);
}

static void large_overwriter_main(void *number)
{
	CHECK_OK(blocks_write((uintptr_t)number * 64, 64, 0));
	group_done(&w.clients);
}

static void overwrite_when_it_fills(void)
{
	fill(4 * MIB_BLOCKS, MIB_BLOCKS);
	sim_disk_faults(w.disk)->space_bytes = 1;
	for (unsigned i = 0; i < 16; i++)
		client_start(large_overwriter_main, i);
	group_wait(&w.clients);
	holes_are_backed();
	overwrite();
}

TEST(large_overwrites_go_on_when_others_fill_the_file_system_without_warning)
{
	tell(overwrite_when_it_fills, SPARSE_FILE, 64 * MiB);
}

static void fill_up_and_overwrite(void)
{
	fill_up();
	overwrite();
}

TEST(overwrites_go_on_in_a_file_system_that_the_pool_has_filled_also_after_a_restart)
{
	world_begin(SPARSE_FILE, 64 * MiB);
	sim_disk_faults(w.disk)->space_bytes = 12 * MiB;
	live(fill_up_and_overwrite, KILL);
	overwrite_in_every_life();
}

/* ---- maps grow as data scatters ---- */

#define SCATTERERS 128u

/* In a pool of terabytes, the pages that are set aside for checkpoints are few beside its maps. */
static void reserves_shrink(void)
{
	w.pool->dirty_limit = 16;
	space_grow(w.pool->space, w.pool->cluster_count); /* by nothing, but it fits the reserve */
	checkpoints_write();
}

static void scatterer_main(void *number)
{
	const uint64_t clusters = w.blocks / COW_BLOCKS;
	for (uint64_t i = (uintptr_t)number; i < clusters; i += SCATTERERS)
		CHECK_OK(blocks_write(i * 100003 % clusters * COW_BLOCKS + 1, 1, 0));
	group_done(&w.clients);
}

static void scatter(void)
{
	for (unsigned i = 0; i < SCATTERERS; i++)
		client_start(scatterer_main, i);
	group_wait(&w.clients);
	CHECK_OK(pool_checkpoint(w.pool));
}

static void scatter_beside_other_metadata(void)
{
	int err = 0;
	reserves_shrink();
	fill_up();
	for (uint64_t at = TiB; !err; at += 2 * POOL_CLUSTER_BYTES)
		err = vol_lose(w.vol, at, BLOCK);
	CHECK_ERR(err, OXE_NOSPC);
	scatter();
}

TEST(other_metadata_leaves_the_maps_of_a_full_pool_space_to_grow)
{
	tell(scatter_beside_other_metadata, DEVICE, 640 * MiB);
}

static void scatter_in_a_full_file_system(void)
{
	reserves_shrink();
	fill(768 * MIB_BLOCKS, MIB_BLOCKS);
	checkpoints_write();
	fiber_sleep(NS_PER_S);
	file_system_fill();
	scatter();
	blocks_trim(0, w.blocks);
}

TEST(maps_have_space_to_grow_in_a_full_file_system)
{
	tell(scatter_in_a_full_file_system, SPARSE_FILE, GiB);
}
