/* oxbowd_seek_test.c: which disks count as slow. pread() and the clock are replaced at link time, so that a read takes what the test says. */
#include "base/test.h"
#include "daemon/oxbowd_disks.h"

#include <time.h>
#include <unistd.h>

#define FILE_BYTES (4 * MiB)
#define SSD_US	   100
#define HDD_US	   8000

static uint64_t now_us, read_count, first_us;
static uint64_t again_us = SSD_US; /* for the block that was read last, which is not counted */
static off_t last_at;
static const uint64_t *cycle_us;
static size_t cycle_count;

ssize_t __wrap_pread64(int fd, void *data, size_t len_bytes, off_t at);
int __wrap_clock_gettime(clockid_t clock, struct timespec *out);

ssize_t __wrap_pread64(int fd, void *data, size_t len_bytes, off_t at)
{
	(void)data;
	CHECK(lseek(fd, at, SEEK_DATA) == at);
	if (read_count && at == last_at) {
		now_us += again_us;
		return (ssize_t)len_bytes;
	}
	last_at = at;
	now_us += read_count ? cycle_us[read_count % cycle_count] : first_us;
	read_count++;
	return (ssize_t)len_bytes;
}

int __wrap_clock_gettime(clockid_t clock, struct timespec *out)
{
	(void)clock;
	*out = (struct timespec){(time_t)(now_us / 1000000), (long)(now_us % 1000000 * 1000)};
	return 0;
}

/* Of a file that begins with data. After the first read, the times repeat. */
static uint64_t verdict_us(size_t data_bytes, uint64_t first, const uint64_t *cycle, size_t count)
{
	char path[] = "/var/tmp/oxbow-XXXXXX", *data = mem_zalloc(FILE_BYTES);
	const int fd = mkstemp(path);
	CHECK(fd >= 0 && write(fd, data, data_bytes) == (ssize_t)data_bytes &&
	      ftruncate(fd, FILE_BYTES) == 0);
	read_count = 0;
	first_us = first;
	cycle_us = cycle;
	cycle_count = count;
	const uint64_t seek_ns = path_slow_seek_ns(path, 1);
	unlink(path);
	close(fd);
	free(data);
	return seek_ns / NS_PER_US;
}

#define VERDICT_US(data_bytes, first, ...)                                                                   \
	verdict_us(data_bytes, first, (const uint64_t[]){__VA_ARGS__},                                       \
		   sizeof((uint64_t[]){__VA_ARGS__}) / sizeof(uint64_t))

TEST(an_ssd_is_not_slow_even_if_it_stalls_and_costs_few_reads)
{
	CHECK_EQ(VERDICT_US(FILE_BYTES, SSD_US, SSD_US), 0);
	CHECK_EQ(read_count, 6);
	CHECK_EQ(VERDICT_US(FILE_BYTES, 2000, 2000), 0);
	CHECK_EQ(VERDICT_US(FILE_BYTES, SSD_US, SSD_US, 100000), 0);
	CHECK_EQ(VERDICT_US(FILE_BYTES, SSD_US, SSD_US, 5000000), 0);
}

TEST(a_hard_disk_is_slow_also_if_it_was_asleep_or_has_some_reads_in_its_cache)
{
	CHECK_EQ(VERDICT_US(FILE_BYTES, HDD_US, HDD_US), HDD_US);
	CHECK_EQ(VERDICT_US(FILE_BYTES, 10000000, HDD_US), HDD_US);
	CHECK_EQ(VERDICT_US(FILE_BYTES, HDD_US, 0, HDD_US, HDD_US, HDD_US), HDD_US * 3 / 4);
}

TEST(an_ssd_that_answers_everything_late_is_busy_and_does_not_seek)
{
	again_us = HDD_US / 2;
	CHECK_EQ(VERDICT_US(FILE_BYTES, HDD_US, HDD_US), 0);
	again_us = SSD_US;
}

TEST(a_very_slow_disk_is_not_read_for_long)
{
	CHECK_EQ(VERDICT_US(FILE_BYTES, 500000, 500000), 500000);
	CHECK_EQ(read_count, 5);
}

TEST(holes_are_not_timed)
{
	CHECK_EQ(VERDICT_US(FILE_BYTES / 8, HDD_US, HDD_US), HDD_US);
	CHECK_EQ(VERDICT_US(0, HDD_US, HDD_US), 0);
	CHECK_EQ(read_count, 0);
}
