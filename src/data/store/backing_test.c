/* backing_test.c: what a pool file leaves its file system. The file is real; the size of the file system, and what others take of it, are the test's. */
#include "base/prng.h"
#include "base/test.h"
#include "data/store/pool_upkeep.h"
#include "data/store/trash.h"
#include "host/host.h"
#include "rt/rt_space.h"

#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#define TOTAL_BYTES  (800 * MiB)
#define MARGIN_BYTES (TOTAL_BYTES / 20)
#define POOL_BYTES   (512 * MiB)
#define SLACK_BYTES  (2 * MiB) /* for metadata, which may use the margin */
#define ID(n)	     (&(struct uuid){{0x0b, (uint8_t)(n), [6] = 0x40, [8] = 0x80}})

static struct {
	struct pool_options options;
	uint64_t pool_bytes;
	struct rt_disk *disk;
	int fd; /* of the same file */
	struct pool *pool;
	uint64_t others_bytes, least_bytes; /* that were ever available since others came */
	void (*story)(void);
} w;

bool __real_rt_disk_space(struct rt_disk *disk, struct rt_disk_space *out);
bool __wrap_rt_disk_space(struct rt_disk *disk, struct rt_disk_space *out);
bool __wrap_rt_disk_space(struct rt_disk *disk, struct rt_disk_space *out)
{
	CHECK(__real_rt_disk_space(disk, out));
	out->total_bytes = TOTAL_BYTES;
	out->available_bytes = TOTAL_BYTES - u64_min(TOTAL_BYTES, w.others_bytes + out->allocated_bytes);
	w.least_bytes = u64_min(w.least_bytes, out->available_bytes);
	return true;
}

/* The host does this on another thread. If it came after others_leave, it would take what the test has counted as available. */
void __wrap_rt_disk_expect(struct rt_disk *disk, uint64_t len_bytes, uint64_t offset_bytes);
void __wrap_rt_disk_expect(struct rt_disk *disk, uint64_t len_bytes, uint64_t offset_bytes)
{
	CHECK(disk == w.disk);
	(void)fallocate(w.fd, FALLOC_FL_KEEP_SIZE, (off_t)offset_bytes, (off_t)len_bytes);
}

static uint64_t available_bytes(void)
{
	struct rt_disk_space space;
	CHECK(__wrap_rt_disk_space(w.disk, &space));
	return space.available_bytes;
}

static void others_leave(uint64_t bytes)
{
	w.others_bytes += available_bytes() - bytes;
	w.least_bytes = bytes;
}

static void test_main(void *path)
{
	CHECK_OK(rt_disk_open(rt_current(), path, RT_DISK_CREATE, w.pool_bytes, &w.disk));
	w.fd = open(path, O_WRONLY | O_CLOEXEC);
	CHECK(w.fd >= 0 && unlink(path) == 0);
	CHECK_OK(pool_format(w.disk, &(struct pool_format_spec){*ID(0), "p", 4 * MiB}, true));
	CHECK_OK(pool_open(w.disk, &w.options, &w.pool));
	w.story();
	CHECK_OK(pool_close(w.pool));
	close(w.fd);
	host_rt_stop(rt_current());
}

/* Nothing is discarded unless it is hurried. */
static void tell(void (*story)(void), uint64_t pool_bytes, bool no_discard)
{
	char *path = mem_printf("%s/oxbow-backing.%d", getenv("TMPDIR") ?: "/tmp", (int)getpid());
	struct rt *rt = host_rt_new(&(struct host_options){0});
	w = (typeof(w)){
		.options = {.cache_bytes = 4 * MiB, .no_discard = no_discard, .discard_after_ms = 3600000},
		.pool_bytes = pool_bytes,
		.story = story};
	fiber_spawn(rt, "test", test_main, path);
	host_rt_run(rt);
	host_rt_free(rt);
	free(path);
}

static struct vol *volume_new(unsigned number)
{
	struct volume_spec spec = {.id = *ID(number), .size_bytes = GiB};
	struct vol *vol;
	snprintf(spec.name, sizeof(spec.name), "v%u", number);
	CHECK_OK(volume_create(w.pool, &spec));
	CHECK_OK(vol_open(w.pool, &spec.id, &vol));
	return vol;
}

static _Alignas(RT_IO_ALIGN) uint8_t data[MiB] = {1};

/* Returns how much the pool took. */
static uint64_t fill(struct vol *vol, uint64_t len_bytes)
{
	uint64_t at = 0;
	int err = 0;
	while (at + MiB <= len_bytes && (err = vol_write(vol, data, at, MiB, 0)) == 0)
		at += MiB;
	CHECK(!err || err == OXE_NOSPC);
	return at;
}

/* ---- the margin ---- */

static void offer_is_good(uint64_t least_bytes)
{
	struct vol *vol = volume_new(9);
	struct pool_stats s;
	pool_stats(w.pool, &s);
	const uint64_t offered_bytes = s.free_bytes - u64_min(s.free_bytes, s.reserve_bytes);
	CHECK(offered_bytes >= least_bytes && !s.disk_is_full);
	CHECK(fill(vol, GiB) + SLACK_BYTES >= offered_bytes);
	CHECK(u64_min(available_bytes(), w.least_bytes) + SLACK_BYTES >= MARGIN_BYTES);
	pool_stats(w.pool, &s);
	CHECK(s.disk_is_full && s.free_bytes < s.reserve_bytes + SLACK_BYTES);
	vol_close(vol);
}

static void write_after_trim(uint64_t len_bytes)
{
	struct vol *vol = volume_new(1);
	CHECK_EQ(fill(vol, len_bytes), len_bytes);
	CHECK_OK(pool_checkpoint(w.pool));
	others_leave(MARGIN_BYTES + 4 * MiB);
	CHECK_OK(vol_trim(vol, 0, len_bytes));
	vol_close(vol);
	offer_is_good(16 * MiB);
}

static void write_after_small_trim(void)
{
	write_after_trim(32 * MiB);
}

static void write_after_large_trim(void)
{
	write_after_trim(160 * MiB);
}

TEST(trimmed_space_is_offered_at_once_and_written_without_the_margin)
{
	tell(write_after_small_trim, POOL_BYTES, false);
	tell(write_after_large_trim, POOL_BYTES, false);
}

TEST(a_file_without_discards_reuses_its_own_space_and_keeps_the_margin)
{
	tell(write_after_large_trim, POOL_BYTES, true);
}

#define CHURNERS 6u

static struct rt_group churners;

static void churner_main(void *vol)
{
	for (uint64_t round = 0; round < 12; round++) {
		const uint64_t step_bytes = round % 3 ? 256 * KiB : 16 * KiB;
		for (uint64_t at = 0; at < 2 * MiB; at += step_bytes)
			CHECK_OK(vol_write(vol, data, at, step_bytes, 0));
		CHECK_OK(vol_trim(vol, 0, 2 * MiB));
	}
	vol_close(vol);
	group_done(&churners);
}

static void churn_at_the_margin(void)
{
	struct vol *vol = volume_new(1);
	CHECK_EQ(fill(vol, MiB), MiB);
	vol_close(vol);
	CHECK_OK(pool_checkpoint(w.pool));
	others_leave(MARGIN_BYTES + 32 * MiB);
	group_init(&churners);
	group_add(&churners, CHURNERS);
	for (unsigned i = 0; i < CHURNERS; i++)
		fiber_spawn(rt_current(), "churner", churner_main, volume_new(2 + i));
	group_wait(&churners);
	CHECK(w.least_bytes + SLACK_BYTES >= MARGIN_BYTES);
}

TEST(clients_that_write_and_trim_at_the_margin_are_never_refused)
{
	tell(churn_at_the_margin, POOL_BYTES, false);
}

static void write_to_many_volumes(void)
{
	struct vol *vols[24];
	others_leave(MARGIN_BYTES + 160 * MiB);
	for (unsigned i = 0; i < ARRAY_COUNT(vols); i++) {
		vols[i] = volume_new(1 + i);
		CHECK_EQ(fill(vols[i], 4 * MiB), 4 * MiB);
	}
	for (uint64_t at = 4 * MiB; at < 16 * MiB; at += 256 * KiB)
		for (unsigned i = 0; i < ARRAY_COUNT(vols); i++) {
			const int err = vol_write(vols[i], data, at, 256 * KiB, 0);
			CHECK(!err || err == OXE_NOSPC);
		}
	CHECK(available_bytes() + SLACK_BYTES >= MARGIN_BYTES &&
	      available_bytes() <= MARGIN_BYTES + SLACK_BYTES);
	for (unsigned i = 0; i < ARRAY_COUNT(vols); i++)
		vol_close(vols[i]);
}

TEST(what_is_set_aside_for_many_volumes_is_not_taken_from_the_margin)
{
	tell(write_to_many_volumes, POOL_BYTES, false);
}

static void write_beside_forgotten_space(void)
{
	CHECK_OK(rt_disk_allocate(w.disk, 160 * MiB, POOL_BYTES - 160 * MiB));
	struct vol *vol = volume_new(1);
	CHECK_EQ(fill(vol, MiB), MiB);
	vol_close(vol);
	CHECK_OK(pool_checkpoint(w.pool));
	others_leave(MARGIN_BYTES);
	offer_is_good(16 * MiB);
}

TEST(free_space_that_the_file_holds_since_a_crash_is_written_without_the_margin)
{
	tell(write_beside_forgotten_space, POOL_BYTES, false);
}

/* ---- the trash ---- */

static void trash_settle(void)
{
	do {
		pool_trash_tend(w.pool);
		CHECK_OK(pool_jobs_wait(w.pool));
		while (discard_is_hurrying(w.pool->discard))
			fiber_sleep(NS_PER_MS);
	} while (pool_trash_is_due(w.pool));
}

static uint64_t trash_limit_bytes(void)
{
	struct pool_stats s;
	pool_stats(w.pool, &s);
	return s.trash_limit_bytes;
}

static void trash_beside_others(void)
{
	enum { EMPTY = 1, OLDEST, MIDDLE, LATEST, TINY, ENTRY = 10 };
	const bool gives_back = !w.options.no_discard;
	others_leave(TOTAL_BYTES / 5 + 64 * MiB);
	for (unsigned v = EMPTY; v <= TINY; v++) {
		struct vol *vol = volume_new(v);
		if (v == TINY)
			CHECK_OK(vol_write(vol, data, 0, 64 * KiB, 0));
		else if (v != EMPTY)
			CHECK_EQ(fill(vol, 16 * MiB), 16 * MiB);
		fiber_sleep(NS_PER_MS); /* entries are ordered by the millisecond */
		vol_close(vol);
		CHECK_OK(volume_trash(w.pool, ID(v), &(struct trash_spec){*ID(ENTRY + v), 3600, "note"}));
	}
	CHECK_OK(pool_checkpoint(w.pool));
	others_leave(TOTAL_BYTES / 5 - 8 * MiB);
	CHECK_EQ(trash_limit_bytes(), UINT64_MAX);
	trash_settle();
	CHECK_EQ(available_bytes() >= TOTAL_BYTES / 5, gives_back);
	CHECK_EQ(pool_trash_has(w.pool, ID(ENTRY + OLDEST)), !gives_back);
	CHECK(pool_trash_has(w.pool, ID(ENTRY + MIDDLE)) && pool_trash_has(w.pool, ID(ENTRY + LATEST)));

	others_leave(TOTAL_BYTES / 8);
	CHECK_EQ(trash_limit_bytes(), gives_back ? TOTAL_BYTES / 1000 : UINT64_MAX);
	trash_settle();
	CHECK_EQ(pool_trash_has(w.pool, ID(ENTRY + LATEST)), !gives_back);
	CHECK(pool_trash_has(w.pool, ID(ENTRY + EMPTY)) && pool_trash_has(w.pool, ID(ENTRY + TINY)));
}

TEST(the_trash_leaves_a_file_system_a_fifth_and_gives_up_only_what_helps)
{
	tell(trash_beside_others, POOL_BYTES, false);
	tell(trash_beside_others, POOL_BYTES, true);
}

/* ---- defragmenting ---- */

static void defragment_in_a_short_file_system(void)
{
	const uint64_t len_bytes = 24 * MiB, left_bytes = TOTAL_BYTES / 8;
	struct vol *vol = volume_new(1);
	struct prng rng;
	prng_seed(&rng, 1);
	others_leave(left_bytes + len_bytes);
	CHECK_EQ(fill(vol, len_bytes), len_bytes);
	for (uint64_t i = 0; i < 2 * len_bytes / POOL_BLOCK_BYTES; i++)
		CHECK_OK(vol_write(vol, data,
				   prng_below(&rng, len_bytes / POOL_BLOCK_BYTES) * POOL_BLOCK_BYTES,
				   POOL_BLOCK_BYTES, i % 256 ? 0 : VOL_FUA));
	CHECK_OK(pool_checkpoint(w.pool));
	others_leave(left_bytes);
	CHECK_OK(pool_defragment(w.pool));
	CHECK(u64_min(available_bytes(), w.least_bytes) + SLACK_BYTES >= left_bytes);
	CHECK(pool_defragment_stats(w.pool).copied_bytes >= len_bytes / 2);
	vol_close(vol);
}

TEST(a_file_is_defragmented_without_growing_if_its_file_system_is_short_of_space)
{
	tell(defragment_in_a_short_file_system, 96 * MiB, false);
}
