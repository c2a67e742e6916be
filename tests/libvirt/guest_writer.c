/*
 * guest_writer.c: the load inside the guest of tests/libvirt. It verifies what it writes, past the guest's cache.
 *
 *     guest_writer DEVICE OFFSET FILE
 *
 * Round N fills block N % BLOCKS with the number N, first on the device and then in the file, and reads another block of each. So the newest
 * round tells what every block must hold, and the device is at most one round ahead of the file. It resumes from what it finds, and prints
 * "round N" once N is durable. A fault prints "FAULT: ..." and ends it.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { BLOCKS = 32, BLOCK_BYTES = 4096, WORDS = BLOCK_BYTES / 8, ROUNDS_PER_FLUSH = 8, REST_US = 50000 };

struct area {
	const char *path;
	off_t offset_bytes;
	int fd;
	uint64_t newest;
};

static _Alignas(BLOCK_BYTES) uint64_t words[WORDS];

static void check(int is_good, const struct area *a, const char *what)
{
	if (is_good)
		return;
	printf("FAULT: %s: %s after round %llu (%s)\n", a->path, what, (unsigned long long)a->newest,
	       strerror(errno));
	exit(1);
}

static uint64_t block_read(const struct area *a, uint64_t block)
{
	off_t at = a->offset_bytes + (off_t)block * BLOCK_BYTES;
	check(pread(a->fd, words, BLOCK_BYTES, at) == BLOCK_BYTES, a, "I/O error in a read");
	check(memcmp(words, words + 1, BLOCK_BYTES - 8) == 0, a, "wrong data");
	return words[0];
}

static void block_verify(const struct area *a, uint64_t block)
{
	uint64_t expected = a->newest < block ? 0 : a->newest - (a->newest - block) % BLOCKS;
	check(block_read(a, block) == expected, a, "wrong data");
}

static void round_write(struct area *a, uint64_t round)
{
	for (int i = 0; i < WORDS; i++)
		words[i] = round;
	off_t at = a->offset_bytes + (off_t)(round % BLOCKS) * BLOCK_BYTES;
	check(pwrite(a->fd, words, BLOCK_BYTES, at) == BLOCK_BYTES, a, "I/O error in a write");
	a->newest = round;
}

int main(int argc, char **argv)
{
	if (argc != 4)
		return 2;
	struct area areas[2] = {{.path = argv[1], .offset_bytes = strtol(argv[2], NULL, 10)},
				{.path = argv[3]}};
	setlinebuf(stdout);
	for (struct area *a = areas; a < areas + 2; a++) {
		a->fd = open(a->path, O_RDWR | O_DIRECT);
		check(a->fd >= 0, a, "cannot open it");
		for (uint64_t block = 0; block < BLOCKS; block++) {
			uint64_t round = block_read(a, block);
			a->newest = round > a->newest ? round : a->newest;
		}
		for (uint64_t block = 0; block < BLOCKS; block++)
			block_verify(a, block);
	}
	uint64_t first = areas[0].newest < areas[1].newest ? areas[0].newest : areas[1].newest;
	printf("resumed %llu\n", (unsigned long long)first);

	for (uint64_t round = first + 1;; round++) {
		for (struct area *a = areas; a < areas + 2; a++) {
			if (round > a->newest)
				round_write(a, round);
			block_verify(a, (round + BLOCKS / 2) % BLOCKS);
			check(round % ROUNDS_PER_FLUSH || fdatasync(a->fd) == 0, a, "I/O error in a flush");
		}
		if (round % ROUNDS_PER_FLUSH == 0)
			printf("round %llu\n", (unsigned long long)round);
		usleep(REST_US);
	}
}
