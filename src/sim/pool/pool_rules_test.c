/* pool_rules_test.c: a short story for each rule that random seeds seldom test. Most are told again with the rule's planted bug. */
#include "sim/mutant.h"
#include "sim/pool/pool_cow_test.h"

#define DISK_BYTES  (256 * MiB)
#define CACHE_BYTES (4 * MiB)

static bool went_well; /* says the story */

/* `after_power_cut` may be NULL. */
static bool goes_well(const char *path, void (*story)(void), void (*after_power_cut)(void), unsigned mutant)
{
	mutant_active = mutant;
	went_well = false;
	world_begin(path, DISK_BYTES);
	*sim_disk_faults(w.disk) = (struct sim_disk_faults){.latency_min_ns = 100 * NS_PER_US,
							    .latency_max_ns = 100 * NS_PER_US};
	live(story, after_power_cut ? POWER_CUT : CLOSE);
	if (after_power_cut)
		live(after_power_cut, CLOSE);
	world_end();
	mutant_active = 0;
	return went_well;
}

static void tell_twice(void (*story)(void), void (*after_power_cut)(void), unsigned mutant)
{
	CHECK(goes_well(DEVICE, story, after_power_cut, 0));
	CHECK(!goes_well(DEVICE, story, after_power_cut, mutant));
}

/* Nothing is cached afterwards. Returns what the close did. */
static int reopen(void)
{
	struct rt_disk *disk;
	vol_close(w.vol);
	const int err = pool_close(w.pool);
	sim_disk_faults(w.disk)->write_error_one_in = 0;
	sim_disk_faults(w.disk)->space_bytes = 0;
	CHECK_OK(rt_disk_open(rt_current(), w.path, 0, 0, &disk));
	CHECK_OK(pool_open(disk, &(struct pool_options){.cache_bytes = CACHE_BYTES}, &w.pool));
	CHECK_OK(vol_open(w.pool, ID(VOLUME), &w.vol));
	return err;
}

static alignas(RT_IO_ALIGN) uint8_t buffer[64 * BLOCK];

static bool reads_zeroes(uint64_t block)
{
	return vol_read(w.vol, buffer, block * BLOCK, BLOCK) == 0 && bytes_are_zero(buffer, BLOCK);
}

/* ---- notes ---- */

static void note_is_set(void)
{
	CHECK_OK(vol_note_set(w.vol, POOL_NOTE_LIMITS, "note", 4));
}

static void note_is_there(void)
{
	uint32_t len_bytes;
	went_well = vol_note_get(w.vol, POOL_NOTE_LIMITS, buffer, &len_bytes) == 0 && len_bytes == 4 &&
		    memcmp(buffer, "note", 4) == 0;
}

TEST(a_note_that_was_set_through_a_handle_survives_a_power_cut)
{
	tell_twice(note_is_set, note_is_there, 78);
}

/* ---- snapshots and merges ---- */

static void two_snapshots_share_a_block(void)
{
	struct snapshot_usage usage;
	CHECK_OK(blocks_write(0, 1, 0));
	snapshot_take(0);
	CHECK_OK(blocks_write(1, 1, 0));
	snapshot_take(1);
	CHECK_OK(blocks_write(0, 2, 0));
	CHECK_OK(snapshot_usage(w.pool, ID(SNAPSHOT + 1), &usage));
	went_well = usage.exclusive_bytes == BLOCK && usage.shared_bytes == BLOCK;
}

TEST(a_block_that_an_older_snapshot_reads_is_not_exclusive)
{
	tell_twice(two_snapshots_share_a_block, nullptr, 53);
}

static void lost_block_is_merged(void)
{
	CHECK_OK(vol_lose(w.vol, 0, BLOCK));
	snapshot_take(0);
	CHECK_OK(blocks_write(1, 8, 0)); /* the smaller map moves */
	CHECK_OK(snapshot_delete(w.pool, ID(SNAPSHOT)));
	CHECK_OK(pool_jobs_wait(w.pool));
	went_well = block_read(0) == OXE_IO;
}

TEST(a_lost_block_stays_lost_in_a_merge)
{
	tell_twice(lost_block_is_merged, nullptr, 85);
}

/* The volume's first block has data, and is zeroed in a fresh volume that is then grafted upon it. */
static void zero_is_grafted(bool is_merged)
{
	struct volume_info info;
	struct vol *fresh;
	CHECK_OK(blocks_write(0, 1, 0));
	snapshot_take(0);
	CHECK_OK(volume_create_fresh(w.pool, &(struct volume_spec){*ID(OTHER), "~fresh", 2 * TiB}));
	CHECK_OK(vol_open(w.pool, ID(OTHER), &fresh));
	CHECK_OK(vol_zero(fresh, 0, BLOCK, 0));
	if (is_merged) {
		CHECK_OK(layer_seal(w.pool, ID(OTHER), ID(SNAPSHOT + 1), "~layer", 0, nullptr));
		CHECK_OK(snapshot_delete(w.pool, ID(SNAPSHOT + 1)));
		CHECK_OK(pool_jobs_wait(w.pool));
	}
	vol_close(fresh);
	vol_close(w.vol);
	CHECK_OK(volume_get_any(w.pool, ID(OTHER), &info));
	CHECK_OK(volume_graft(w.pool, ID(VOLUME), ID(OTHER), &info.head_id));
	CHECK_OK(vol_open(w.pool, ID(VOLUME), &w.vol));
	went_well = reads_zeroes(0);
}

static void zero_is_grafted_at_once(void)
{
	zero_is_grafted(false);
}

static void zero_is_merged_and_grafted(void)
{
	zero_is_grafted(true);
}

TEST(a_zero_in_a_fresh_volume_hides_what_it_is_grafted_upon)
{
	tell_twice(zero_is_grafted_at_once, nullptr, 75);
}

TEST(a_merge_in_a_fresh_volume_keeps_its_zeroes)
{
	tell_twice(zero_is_merged_and_grafted, nullptr, 76);
}

/* The snapshot has more blocks, so the head's entries move down, in several steps. */
static void trim_meets_a_merge(void)
{
	constexpr uint64_t entries = 1000;
	CHECK_OK(blocks_write(0, 2 * entries, 0));
	snapshot_take(0);
	for (uint64_t i = 0; i < entries; i++)
		CHECK_OK(blocks_write(i * MIB_BLOCKS, 1, 0));
	pool_set_background_rate(w.pool, 64 * KiB);
	CHECK_OK(snapshot_delete(w.pool, ID(SNAPSHOT)));
	while (!w.vol->volume->head->merged_end) {
		CHECK(pool_has_jobs(w.pool));
		fiber_sleep(NS_PER_MS);
	}
	CHECK(w.vol->volume->head->merged_end < (entries - 1) * MIB_BLOCKS / COW_BLOCKS);
	blocks_trim(0, entries * MIB_BLOCKS);
	pool_set_background_rate(w.pool, 0);
	CHECK_OK(pool_jobs_wait(w.pool));
	went_well = true;
	for (uint64_t i = 0; i < entries; i++)
		went_well &= reads_zeroes(i * MIB_BLOCKS);
}

TEST(a_trim_takes_effect_on_both_sides_of_a_merge_under_way)
{
	tell_twice(trim_meets_a_merge, nullptr, 2708);
}

/* ---- damaged map pages (S9) ---- */

/* Where the one leaf of the volume's map lies, which is not cached. */
static uint64_t leaf_make(void)
{
	const struct page_header_disk *h = (const void *)buffer;
	CHECK_OK(blocks_write(0, 1, 0));
	checkpoints_write();
	CHECK_OK(reopen());
	for (uint64_t at = 0;; at += PAGE_BYTES) {
		CHECK(at < DISK_BYTES);
		sim_disk_peek(w.disk, buffer, PAGE_BYTES, at);
		if (h->kind == PAGE_BLOCKS && h->level == 0 && le64_get(h->page) == at / PAGE_BYTES &&
		    memcmp(h->pool_id, ID(POOL), sizeof(h->pool_id)) == 0)
			return at;
	}
}

/* The page is whole, and differs from the right one in this member of its header alone. */
static void leaf_is_replaced(size_t member_offset)
{
	struct page_header_disk *h = (void *)buffer;
	const uint64_t at = leaf_make();
	sim_disk_peek(w.disk, buffer, PAGE_BYTES, at);
	buffer[member_offset] ^= 1;
	h->crc = le32_of(0);
	h->crc = le32_of(crc32c(0, buffer, PAGE_BYTES));
	sim_disk_poke(w.disk, buffer, PAGE_BYTES, at);
	went_well = block_read(0) == OXE_CORRUPT;
}

static void leaf_is_misdirected(void)
{
	leaf_is_replaced(offsetof(struct page_header_disk, page));
}

static void leaf_is_of_another_layer(void)
{
	leaf_is_replaced(offsetof(struct page_header_disk, owner));
}

TEST(a_page_that_was_written_for_another_address_is_not_believed)
{
	tell_twice(leaf_is_misdirected, nullptr, 58);
}

TEST(a_page_of_another_layer_is_not_believed)
{
	tell_twice(leaf_is_of_another_layer, nullptr, 59);
}

static void disk_recovers(void *)
{
	fiber_sleep(100 * NS_PER_MS);
	sim_disk_faults(w.disk)->read_error_one_in = 0;
	group_done(&w.clients);
}

/* A lookup that took the page for absent would load it again, for as long as the disk fails. */
static void leaf_is_unreadable(void)
{
	leaf_make();
	sim_disk_faults(w.disk)->read_error_one_in = 1;
	client_start(disk_recovers, 0);
	went_well = block_read(0) == OXE_IO;
}

TEST(a_read_under_an_unreadable_page_fails)
{
	tell_twice(leaf_is_unreadable, nullptr, 61);
}

/* The loads are those of a walk that began before the pool failed. They evict the pages that were never written. */
static void checkpoint_fails_under_requests(void)
{
	constexpr unsigned changed = 16; /* a write that fails may still store some */
	static struct vol *vols[3 * CACHE_BYTES / PAGE_BYTES / 2]; /* each has a page of its own */
	for (unsigned i = 0; i < ARRAY_COUNT(vols); i++) {
		struct volume_spec spec = {.id = {{1, (uint8_t)(i >> 8), (uint8_t)i}}, .size_bytes = MiB};
		snprintf(spec.name, sizeof(spec.name), "v%u", i);
		CHECK_OK(volume_create(w.pool, &spec));
		CHECK_OK(vol_open(w.pool, &spec.id, &vols[i]));
		CHECK_OK(vol_lose(vols[i], 0, BLOCK));
	}
	checkpoints_write();
	for (unsigned i = 0; i < changed; i++)
		CHECK_OK(vol_lose(vols[i], BLOCK, BLOCK));
	sim_disk_faults(w.disk)->write_error_one_in = 1;
	CHECK_ERR(pool_checkpoint(w.pool), OXE_FAILED);

	for (unsigned i = changed; i < changed + ARRAY_COUNT(vols); i++) {
		struct vol *vol = vols[i % ARRAY_COUNT(vols)];
		struct page *leaf;
		const int err = page_get(vol->volume->head->blocks, 0, 0, false, &leaf);
		if (err)
			CHECK_ERR(err, OXE_FAILED);
		else
			page_unpin(leaf);
		vol_close(vol);
	}
	(void)reopen();
}

TEST(a_failed_pool_does_not_call_its_unwritten_pages_corrupt)
{
	tell(checkpoint_fails_under_requests, DEVICE, DISK_BYTES);
}

/* ---- unreadable data ---- */

/* The simulator's failed read leaves the right bytes in the second half of its buffer, so no checksum tells. */
static void last_block_goes_bad(void)
{
	CHECK_OK(blocks_write(0, 2, 0));
	sim_disk_make_unreadable(w.disk, place_of(1), BLOCK);
	went_well = vol_read_exactly(w.vol, buffer, 0, 2 * BLOCK) == OXE_IO;
}

TEST(a_read_that_the_disk_fails_is_an_error_whatever_its_buffer_holds)
{
	tell_twice(last_block_goes_bad, nullptr, 64);
}

/* A checksum cannot tell: the buffer still has the right bytes, as a scrub's may. */
static void sector_of_a_span_goes_bad(void)
{
	constexpr uint64_t count = sizeof(buffer) / BLOCK;
	CHECK_OK(blocks_write(0, count, 0));
	for (uint64_t block = 0; block < count; block += 2)
		CHECK_OK(blocks_write(block, 1, 0));
	CHECK_OK(vol_read_exactly(w.vol, buffer, 0, sizeof(buffer)));
	sim_disk_make_unreadable(w.disk, place_of(1), BLOCK);
	went_well = vol_read_exactly(w.vol, buffer, 0, sizeof(buffer)) == OXE_IO;
}

TEST(a_read_of_scattered_blocks_fails_if_one_of_them_is_unreadable)
{
	tell_twice(sector_of_a_span_goes_bad, nullptr, 2714);
}

/* ---- a sparse file whose file system fills up (S8) ---- */

#define CLIENTS	     64u
#define LEAF_ENTRIES 256u /* about, of those without data */

static uint64_t entries_made, entries_wanted;

static void entries_make(void *)
{
	while (entries_made < entries_wanted)
		CHECK_OK(vol_lose(w.vol, 2 * entries_made++ * POOL_CLUSTER_BYTES, BLOCK));
	group_done(&w.clients);
}

/* Each lost block has an entry of its own in the map, and takes no space for data. Many clients share a journal block. */
static void leaves_dirty(uint64_t count)
{
	entries_made = 0;
	entries_wanted = count * LEAF_ENTRIES;
	for (unsigned i = 0; i < CLIENTS; i++)
		client_start(entries_make, 0);
	group_wait(&w.clients);
}

/* Right after the start, one write for the larder takes long, and changes go on. Then another program takes all space. */
static void file_system_fills_up(void)
{
	struct sim_disk_faults *faults = sim_disk_faults(w.disk);
	faults->stall_one_in = 1;
	faults->stall_ns = 10 * NS_PER_S;
	fiber_sleep(NS_PER_MS);
	faults->stall_one_in = 0;
	leaves_dirty(64);
	sim_disk_faults(w.disk)->space_bytes = 1;
	went_well = pool_checkpoint(w.pool) == 0;
	(void)reopen();
}

TEST(no_change_overtakes_the_larder_that_its_checkpoint_needs)
{
	CHECK(goes_well(SPARSE_FILE, file_system_fills_up, nullptr, 0));
	CHECK(!goes_well(SPARSE_FILE, file_system_fills_up, nullptr, 83));
}
