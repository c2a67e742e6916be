/* pool_stories_keep.c: appends the pools of format 3 that pool_stories.h of later releases describes to the file argv[1]. */
#include "base/test.h"
#include "data/store/pool_checksums.h"
#include "data/store/pool_upkeep.h"
#include "data/store/store.h"
#include "sim/machine.h"
#include "sim/pool/pool_forge.h"
#include "sim/pool/pool_keep.h"
#include "sim/pool/pool_value.h"

#define BLOCK ((uint64_t)POOL_BLOCK_BYTES)
#define ID(n) (&(struct uuid){{0x0b, (uint8_t)(n)}})
enum { POOL = 1, VOLUME, OLDER, YOUNGER, REPLICA, OTHER, CLONE, BIG, BIG_SNAPSHOT, FILLER };
enum story { CLOSED, UNSUMMED, CRASHED, FULL, SPARSE, CONVERTING };

static enum story story;
static struct sim_disk *disk;
static struct pool *pool;
static const char *path;
static uint64_t disk_bytes;
static _Alignas(4096) uint8_t data[BLOCK];

void test_fail(const char *file, int line, const char *format, ...)
{
	fprintf(stderr, "%s:%d: %s\n", file, line, format);
	abort();
}

static void keep(const struct sim_disk *d, uint64_t size_bytes, bool is_file)
{
	static struct model none;
	struct text state = {0};
	const uint64_t numbers[] = {0, 0, size_bytes, 4096, 0, is_file};
	for (size_t i = 0; i < ARRAY_COUNT(numbers); i++)
		keep_number(&state, numbers[i]);
	keep_disk(&state, d, size_bytes);
	keep_end(&state, &none);
}

static int put(unsigned id, uint64_t first, uint64_t count, uint64_t tag)
{
	struct vol *vol;
	int err = 0;
	CHECK_OK(vol_open(pool, ID(id), &vol));
	for (uint64_t b = first; !err && b < first + count; b++) {
		value_fill(data, b * 8, 8, tag);
		err = vol_write(vol, data, b * BLOCK, BLOCK, 0);
	}
	vol_close(vol);
	return err;
}

static uint64_t place_of(uint64_t block, uint64_t tag)
{
	for (uint64_t at = 0;; at += BLOCK) {
		sim_disk_peek(disk, data, BLOCK, at);
		if (value_is(data, block * 8, tag))
			return at;
	}
}

static void make(unsigned id, const char *name)
{
	struct volume_spec spec = {.id = *ID(id), .size_bytes = 64 * MiB};
	snprintf(spec.name, sizeof(spec.name), "%s", name);
	CHECK_OK(volume_create_any(pool, &spec));
}

static void story_main(void *arg)
{
	struct rt_disk *d;
	struct vol *vol;
	(void)arg;
	CHECK_OK(rt_disk_open(rt_current(), path, 0, 0, &d));
	CHECK_OK(pool_format(d, &(struct pool_format_spec){*ID(POOL), "p", 4 * MiB, 3}, false));
	CHECK_OK(pool_open(d, NULL, &pool));
	if (story != UNSUMMED)
		CHECK_OK(pool_checksums_enable(pool));
	make(VOLUME, "v");
	make(REPLICA, "~r");
	make(OTHER, "o");
	CHECK_OK(vol_open(pool, ID(VOLUME), &vol));
	CHECK_OK(put(VOLUME, 0, 256, 1) ?: put(VOLUME, 5120, 16, 1));
	CHECK_OK(snapshot_create(pool, ID(VOLUME), ID(OLDER), "s", NULL));
	for (uint64_t b = 3; b < 128; b += 16)
		CHECK_OK(put(VOLUME, b, 2, 2));
	CHECK_OK(vol_trim(vol, 240 * BLOCK, 16 * BLOCK));
	CHECK_OK(snapshot_create(pool, ID(VOLUME), ID(YOUNGER), "t", NULL));
	CHECK_OK(put(VOLUME, 160, 32, 3) ?: put(REPLICA, 0, 64, 4) ?: put(OTHER, 0, 1536, 5));
	if (story == CRASHED)
		CHECK_OK(volume_clone_any(pool, &(struct volume_spec){*ID(CLONE), "~c"}, ID(OLDER), false));
	for (uint64_t b = 1536; story == SPARSE && b < 3136; b += 16)
		CHECK_OK(put(OTHER, b, 1, 5));
	if (story == FULL) {
		make(BIG, "b");
		make(FILLER, "f");
		CHECK_OK(put(BIG, 0, 3072, 6));
		CHECK_OK(snapshot_create(pool, ID(BIG), ID(BIG_SNAPSHOT), "s", NULL));
		CHECK_OK(put(BIG, 512, 3072, 7));
		CHECK_ERR(put(FILLER, 0, 16384, 8), OXE_NOSPC);
		struct vol *filler; /* maps take what data may not */
		CHECK_OK(volume_grow(pool, ID(FILLER), TiB));
		CHECK_OK(vol_open(pool, ID(FILLER), &filler));
		for (uint64_t at = GiB; vol_lose(filler, at, BLOCK) == 0;)
			at += 16 * MiB;
		vol_close(filler);
	}
	fiber_sleep(60 * NS_PER_S);
	for (unsigned i = 0; i < 3; i++)
		CHECK_OK(pool_checkpoint(pool));
	if (story == CRASHED) {
		sim_disk_flip_bit(disk, place_of(162, 3) + 2000, 3);
		CHECK_ERR(vol_read(vol, data, 162 * BLOCK, BLOCK), OXE_IO);
		CHECK_OK(put(VOLUME, 161, 1, 9) ?: put(REPLICA, 1, 1, 9) ?: vol_flush(vol));
		CHECK_OK(put(VOLUME, 160, 1, 9) ?: put(REPLICA, 0, 1, 9));
		CHECK_OK(put(VOLUME, 300, 1, 9) ?: put(VOLUME, 7, 1, 9));
		const uint64_t at = place_of(7, 9);
		value_fill(data, 7 * 8, 8, 99); /* the data of that one never arrived */
		sim_disk_poke(disk, data, BLOCK, at);
	}
	if (story == CONVERTING) {
		jobs_pause(pool->jobs);
		CHECK_OK(pool_convert(pool));
		CHECK_OK(put(VOLUME, 160, 1, 3) ?: put(OTHER, 100, 30, 5) ?: vol_flush(vol));
	}
	const bool is_killed = story == CRASHED || story == CONVERTING;
	if (is_killed)
		keep(disk, disk_bytes, false);
	vol_close(vol);
	CHECK_OK(pool_close(pool));
	if (!is_killed)
		keep(disk, disk_bytes, story == SPARSE);
}

int main(int argc, char **argv)
{
	CHECK(argc == 2);
	keep_path = argv[1];
	for (story = CLOSED; story <= CONVERTING; story++) {
		struct machine m = machine_begin(1);
		path = story == SPARSE ? "/var/pool" : "/dev/sda";
		disk_bytes = story == FULL || story == SPARSE ? 64 * MiB : 24 * MiB;
		disk = sim_disk_new(m.node, path, disk_bytes, 4096);
		machine_run(&m, story_main, NULL);
		machine_end(&m);
	}
	const struct sim_frozen *original = forge_original(forge_new(3));
	struct machine m = machine_begin(1);
	keep(sim_disk_fork_kill(m.node, "/dev/sda", original), 2 * GiB, false);
	return 0;
}
