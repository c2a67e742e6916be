/*
 * oxbowd_seek.c: tells a disk that seeks slowly by timing reads at random places. Virtual disks report `rotational` falsely, in both ways.
 *
 * A hole in a file or in a thin volume is read without the disk, so the drives under the path are timed too.
 *
 * An SSD answers late too while it or the processors are busy. So each block is read twice: only a seek makes the first read much slower
 * than the second, which comes from the drive's cache.
 */
#include "daemon/oxbowd_disks.h"

#include "host/host_clock.h"

#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#define SLOW_NS	     (2500 * NS_PER_US) /* hard disks take 4 ms and more; SSDs, also in clouds, 2 ms and less */
#define SEEK_FACTOR  4			/* of the first read to the second */
#define READS	     16
#define READS_MIN    4 /* for a verdict, if time or data run out */
#define PLACES_MAX   1024
#define PATIENCE_NS  (2 * NS_PER_S)
#define GOLDEN_RATIO 0x9e3779b97f4a7c15ull /* of 2^64: each step lands far from the places before it */

struct timing {
	char path[NODE_PATH_MAX];
	uint64_t place, seek_ns;
};

/* UINT64_MAX: it has failed. */
static uint64_t read_time(int fd, off_t at)
{
	_Alignas(RT_IO_ALIGN) uint8_t block[RT_IO_ALIGN];
	const uint64_t start_ns = host_clock_ns(CLOCK_MONOTONIC);
	if (pread(fd, block, sizeof(block), at) != sizeof(block))
		return UINT64_MAX;
	return host_clock_ns(CLOCK_MONOTONIC) - start_ns;
}

/* The mean time of a read, if three in four seek; else 0. So one stall of a busy SSD does not count. */
static uint64_t reads_time(int fd, bool is_file, uint64_t place)
{
	const off_t size_bytes = lseek(fd, 0, SEEK_END);
	const uint64_t blocks = size_bytes > 0 ? (uint64_t)size_bytes / RT_IO_ALIGN : 0;
	uint64_t total_ns = 0, count = 0, fast_count = 0;
	bool is_awake = false;
	for (unsigned i = 0;
	     i < PLACES_MAX && count < READS && fast_count <= READS / 4 && total_ns < PATIENCE_NS; i++) {
		place += GOLDEN_RATIO;
		const off_t at = (off_t)((place >> 32) * (unsigned __int128)blocks >> 32) * RT_IO_ALIGN;
		if (is_file && lseek(fd, at, SEEK_DATA) != at)
			continue;
		const uint64_t took_ns = read_time(fd, at);
		if (took_ns == UINT64_MAX)
			return 0;
		if (is_awake) { /* the first read may spin the disk up */
			total_ns += took_ns;
			count++;
			fast_count += took_ns < SLOW_NS || read_time(fd, at) > took_ns / SEEK_FACTOR;
		}
		is_awake = true;
	}
	return count >= READS_MIN && fast_count <= count / 4 ? total_ns / count : 0;
}

uint64_t path_slow_seek_ns(const char *path, uint64_t place)
{
	struct stat st;
	if (stat(path, &st) != 0 || !(S_ISREG(st.st_mode) || S_ISBLK(st.st_mode)))
		return 0;
	const int fd = open(path, O_RDONLY | O_DIRECT | O_CLOEXEC);
	if (fd < 0)
		return 0;
	const uint64_t seek_ns = reads_time(fd, S_ISREG(st.st_mode), place);
	close(fd);
	return seek_ns;
}

static void timing_work(void *arg)
{
	struct timing *t = arg;
	struct drive drives[DRIVES_MAX];
	const size_t count = drives_under(t->path, drives);
	t->seek_ns = path_slow_seek_ns(t->path, t->place);
	for (size_t i = 0; i < count && !t->seek_ns; i++) {
		char *device = mem_printf("/dev/%s", drives[i].name);
		t->seek_ns = path_slow_seek_ns(device, t->place);
		free(device);
	}
}

uint64_t disk_slow_seek_ns(const char *path)
{
	struct timing t = {.place = rt_random_u64(rt_current())}; /* what was read last time may be cached */
	snprintf(t.path, sizeof(t.path), "%s", path);
	if (*path == '/')
		rt_offload(timing_work, &t);
	return t.seek_ns;
}
