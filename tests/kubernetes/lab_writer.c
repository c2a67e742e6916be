/*
 * lab_writer.c: the workload of the lab's pods. It appends numbered 4 KiB records to files or block devices and verifies them.
 *
 *   writer check PATH...      prints "found COUNT PATH" for each
 *   writer REST_MS PATH...    the same, then appends each record to every path in turn, and rests between records
 *
 * After each record is durable and it and a random older one have been read back, it prints "wrote COUNT MILLISECONDS". All I/O is
 * direct. Any failed call or wrong byte ends it with status 1. A record names the run that wrote it, so a late write by an earlier
 * pod is noticed.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <time.h>
#include <unistd.h>

#define RECORD_BYTES 4096
#define RECORD_WORDS (RECORD_BYTES / 8)
#define PATHS_MAX    8

struct record {
	_Alignas(RECORD_BYTES)
		uint64_t words[RECORD_WORDS]; /* the run, then a function of the run and the index */
};

static void fail(const char *path, uint64_t index, const char *why)
{
	printf("FAILED %s, record %" PRIu64 ": %s\n", path, index, why);
	exit(1);
}

static void record_fill(struct record *record, uint64_t run, uint64_t index)
{
	record->words[0] = run;
	for (uint64_t i = 1; i < RECORD_WORDS; i++)
		record->words[i] = (run + index * RECORD_WORDS + i) * 0x9e3779b97f4a7c15U;
}

/* Returns the run that wrote the record, or 0 if it is blank or past the end. */
static uint64_t record_verify(int fd, const char *path, uint64_t index)
{
	static struct record found, expected;
	ssize_t bytes = pread(fd, &found, RECORD_BYTES, (off_t)(index * RECORD_BYTES));
	if (bytes < 0)
		fail(path, index, strerror(errno));
	if (bytes == 0 || found.words[0] == 0)
		return 0;
	record_fill(&expected, found.words[0], index);
	if (bytes != RECORD_BYTES || memcmp(&found, &expected, RECORD_BYTES) != 0)
		fail(path, index, "wrong contents");
	return found.words[0];
}

static int64_t now_ms(void)
{
	struct timespec now;
	clock_gettime(CLOCK_MONOTONIC, &now);
	return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static void on_term(int number)
{
	(void)number;
	_exit(0);
}

int main(int argc, char **argv)
{
	int path_count = argc - 2, fds[PATHS_MAX];
	char **paths = argv + 2;
	if (path_count < 1 || path_count > PATHS_MAX) {
		fputs("usage: writer check|REST_MS PATH...\n", stderr);
		return 2;
	}
	bool is_check = strcmp(argv[1], "check") == 0;
	setvbuf(stdout, NULL, _IOLBF, 0);
	signal(SIGTERM, on_term); /* process 1 of a container ignores signals that it does not handle */

	uint64_t first = UINT64_MAX;
	for (int p = 0; p < path_count; p++) {
		fds[p] = open(paths[p], O_DIRECT | (is_check ? O_RDONLY : O_RDWR | O_CREAT), 0644);
		if (fds[p] < 0 || (!is_check && fsync(fds[p]) != 0))
			fail(paths[p], 0, strerror(errno));
		uint64_t count = 0;
		while (record_verify(fds[p], paths[p], count))
			count++;
		printf("found %" PRIu64 " %s\n", count, paths[p]);
		first = count < first ? count : first;
	}
	if (is_check)
		return 0;

	uint64_t run;
	if (getrandom(&run, sizeof run, 0) != sizeof run)
		fail("getrandom", 0, strerror(errno));
	run |= 1;
	useconds_t rest_us = (useconds_t)strtoul(argv[1], NULL, 10) * 1000;
	for (uint64_t index = first;; index++) {
		static struct record record;
		record_fill(&record, run, index);
		uint64_t older = (record.words[1] >> 20) % (index + 1);
		int64_t began_ms = now_ms();
		for (int p = 0; p < path_count; p++) {
			errno = ENOSPC; /* what a short write means */
			if (pwrite(fds[p], &record, RECORD_BYTES, (off_t)(index * RECORD_BYTES)) !=
				    RECORD_BYTES ||
			    fdatasync(fds[p]) != 0)
				fail(paths[p], index, strerror(errno));
			if (record_verify(fds[p], paths[p], index) != run)
				fail(paths[p], index, "not what was just written");
			uint64_t writer = record_verify(fds[p], paths[p], older);
			if (!writer || (older >= first && writer != run))
				fail(paths[p], older, writer ? "overwritten by another pod" : "lost");
		}
		printf("wrote %" PRIu64 " %" PRId64 "\n", index + 1, now_ms() - began_ms);
		usleep(rest_us);
	}
}
