/* longhorn_test.c: what the command line cannot show of the reader: differences, requests, huge lists, and deletion meanwhile.
 * tests/backup/longhorn_test.py has the variants of the format. */
#include "backup/longhorn/longhorn_impl.h"
#include "backup/objects/objects_memory.h"
#include "base/hex.h"
#include "base/test.h"
#include "doubles/engine_testrt.h"

#include <stdio.h>

#define BLOCK (2 * MiB)

static struct objects_memory *memory;
static struct objects *store;
static struct target *target;
static struct objects_why why;
static char hashes[4][65]; /* of a block filled with 0, 1, 2 or 3 */

static const char *name_of(const char *rest)
{
	static char name[256];
	uint8_t hash[LONGHORN_HASH_BYTES];
	longhorn_hash("vol", 3, hash);
	snprintf(name, sizeof(name), "s3://b/backupstore/volumes/%02x/%02x/vol/%s", hash[0], hash[1], rest);
	return name;
}

static const char *block_name(unsigned fill)
{
	char rest[128];
	snprintf(rest, sizeof(rest), "blocks/%.2s/%.2s/%.64s.blk", hashes[fill], hashes[fill] + 2,
		 hashes[fill]);
	return name_of(rest);
}

/* `layout` has a character for each block: its fill, or '.' if it is not listed. */
static void backup_write(const char *name, unsigned minute, const char *layout)
{
	struct text list = {0}, cfg = {0};
	size_t count = 0;
	for (size_t i = 0; layout[i]; i++)
		if (layout[i] != '.')
			text_printf(&list, "%s{\"Offset\":%zu,\"BlockChecksum\":\"%s\"}", count++ ? "," : "",
				    i * BLOCK, hashes[layout[i] - '0']);
	text_printf(&cfg,
		    "{\"SnapshotName\":\"s\",\"SnapshotCreatedAt\":\"2025-01-01T00:%02u:00Z\","
		    "\"CreatedTime\":\"2025-01-01T01:00:00Z\",\"Size\":\"%zu\",\"Blocks\":[",
		    minute, count * BLOCK);
	text_add(&cfg, text_get(&list));
	text_add(&cfg, "]}");
	char rest[64];
	snprintf(rest, sizeof(rest), "backups/backup_%s.cfg", name);
	objects_memory_set(memory, name_of(rest), cfg.data, cfg.len_bytes);
	int length = snprintf(rest, sizeof(rest), "{\"Size\":\"%zu\"}", strlen(layout) * BLOCK);
	objects_memory_set(memory, name_of("volume.cfg"), rest, (size_t)length);
	text_free(&list);
	text_free(&cfg);
}

static void body_run(void *arg)
{
	uint8_t *block = mem_alloc(BLOCK), hash[LONGHORN_HASH_BYTES];
	for (unsigned fill = 0; fill < ARRAY_COUNT(hashes); fill++) {
		longhorn_hash(memset(block, (int)fill, BLOCK), BLOCK, hash);
		hex_encode(hash, sizeof(hash), hashes[fill]);
		if (fill > 0)
			objects_memory_set(memory, block_name(fill), block, BLOCK);
	}
	free(block);
	CHECK_OK(objects_open(objects_memory_factory(memory), rt_current(),
			      &(struct objects_location){.url = "s3://b"}, &store, &why));
	CHECK_OK(target_open(store, &(struct target_options){.may_create = true}, &target, &why));
	CHECK_EQ(target->format, TARGET_LONGHORN);
	(*(void (**)(void))arg)();
	CHECK_EQ(objects_stats(store)->puts + objects_stats(store)->deletes, 0);
	target_close(target);
	objects_close(store);
}

static void run(void (*body)(void))
{
	struct rt *rt = testrt_new(1, false);
	memory = objects_memory_new(1);
	objects_memory_faults(memory)->latency_max_ns = NS_PER_MS;
	fiber_spawn(rt, "test", body_run, (void *)&body);
	testrt_run(rt);
	objects_memory_free(memory);
	testrt_free(rt);
}

static struct image *image_get(const char *reference)
{
	struct image *image;
	if (target_image_find(target, reference, &image, &why))
		test_fail(__FILE__, __LINE__, "%s", why.text);
	return image;
}

/* One range at a time, to try going on from the last. */
static void check_diff(struct image *image, struct image *other, const char *wanted)
{
	char got[32] = "";
	uint64_t size_bytes = image->info.size_bytes;
	memset(got, '.', size_bytes / BLOCK);
	struct image_range range = {0};
	for (size_t count = 1; count > 0;) {
		uint64_t at = range.offset_bytes + range.len_bytes;
		CHECK_OK(image_diff(image, other, at, size_bytes - at, &range, 1, &count, &why));
		memset(got + range.offset_bytes / BLOCK, 'x', range.len_bytes / BLOCK);
	}
	CHECK_STR(got, wanted);
}

static void differences(void)
{
	backup_write("zz", 1, "11.2.0.1");
	struct image *old = image_get("vol");
	backup_write("aa", 2, "12.0.....3");
	struct image *newest = image_get("vol");
	CHECK_STR(newest->info.name, "aa");
	uint64_t requests = objects_memory_requests(memory);
	check_diff(old, NULL, "xx.x...x");
	check_diff(newest, old, ".x.x...x.x");
	check_diff(old, newest, ".x.x...x");

	uint8_t *data = mem_zalloc(4 * BLOCK);
	bool same[4];
	memset(data, 1, 2 * BLOCK);
	data[4 * BLOCK - 1] = 1;
	CHECK_OK(image_matches(newest, data, 0, 4 * BLOCK, same, &why));
	CHECK(same[0] && !same[1] && same[2] && !same[3]);
	CHECK_OK(image_read(newest, data, 2 * BLOCK, 4 * BLOCK, NULL, &why));
	CHECK_EQ(objects_memory_requests(memory), requests);
	free(data);

	/* A name that is used again must not pass for the backup that a standby has applied. */
	struct image *again;
	backup_write("zz", 3, "3333333333");
	CHECK_ERR(target_image_open(target, &old->info.volume_id, &old->info.id, &again, &why), OXE_NOENT);
	image_close(old);
	image_close(newest);
}

TEST(differences_holes_and_zero_blocks_cost_no_request)
{
	run(differences);
}

static int small_read(void *image, size_t index, struct objects_why *cause)
{
	uint8_t data[4096];
	int err = image_read(image, data, BLOCK + index * sizeof(data), sizeof(data), NULL, cause);
	CHECK(!err && data[0] == 2 && data[sizeof(data) - 1] == 2);
	return err;
}

static void damage(void)
{
	backup_write("b1", 1, "123313");
	struct image *image = image_get("vol@b1");
	uint64_t requests = objects_memory_requests(memory);
	CHECK_OK(parallel_run(64, 32, small_read, image, &why));
	CHECK_EQ(objects_memory_requests(memory), requests + 1);

	uint8_t *data = mem_zalloc(6 * BLOCK);
	struct image_range damaged;
	for (enum objects_damage kind = OBJECTS_FLIP_BIT; kind <= OBJECTS_REMOVE; kind++) {
		CHECK(objects_memory_damage(memory, block_name(3), kind));
		CHECK_ERR(image_read(image, data, 7, 6 * BLOCK - 7, &damaged, &why), OXE_CORRUPT);
		CHECK(damaged.offset_bytes == 2 * BLOCK && damaged.len_bytes == 2 * BLOCK && data[0] == 1 &&
		      data[2 * BLOCK - 8] == 2);
	}
	objects_memory_faults(memory)->is_down = true;
	CHECK_ERR(image_read(image, data, 2 * BLOCK, 512, NULL, &why), OXE_NOTREADY);
	objects_memory_faults(memory)->is_down = false;
	CHECK(objects_memory_damage(memory, name_of("backups/backup_b1.cfg"), OBJECTS_REMOVE));
	CHECK_ERR(image_read(image, data, 2 * BLOCK, 512, NULL, &why), OXE_NOENT);
	CHECK(strstr(why.text, "deleted"));
	free(data);
	image_close(image);
}

TEST(small_reads_share_a_request_and_damage_differs_from_deletion_and_outage)
{
	run(damage);
}

static void huge(void)
{
	enum { COUNT = 280000 }; /* more than is kept in memory */
	char *layout = mem_zalloc(COUNT + 1);
	for (size_t i = 0; i < COUNT; i++)
		layout[i] = (char)('1' + i % 3);
	layout[COUNT - 2] = '.';
	backup_write("b1", 1, layout);

	struct backup_list list;
	CHECK_OK(target_list(target, NULL, &list, &why));
	CHECK(list.count == 1 && list.backups[0].data_bytes == (COUNT - 1) * BLOCK);
	CHECK(objects_stats(store)->received_bytes < 16 * KiB);
	backup_list_free(&list);

	struct image *image = image_get("vol");
	struct image_range ranges[3];
	size_t count;
	uint64_t requests = objects_memory_requests(memory);
	CHECK_OK(image_extents(image, 0, image->info.size_bytes, ranges, 3, &count, &why));
	CHECK(count == 2 && ranges[0].len_bytes == (COUNT - 2) * BLOCK && ranges[1].len_bytes == BLOCK);
	CHECK(objects_memory_requests(memory) > requests);
	uint8_t byte;
	for (size_t i = 1; i < COUNT; i += 4095) {
		CHECK_OK(image_read(image, &byte, i * BLOCK + 9, 1, NULL, &why));
		CHECK_EQ(byte, layout[i] - '0');
	}
	layout[0] = '3';
	backup_write("b1", 1, layout);
	CHECK_ERR(image_read(image, &byte, 0, 1, NULL, &why), OXE_NOTREADY);
	image_close(image);
	free(layout);
}

TEST(a_huge_list_is_paged_and_is_not_read_for_a_listing)
{
	run(huge);
}
