/* volume_cipher_test.c: which requests go to workers, and that they store and read the same bytes there. */
#include "base/test.h"
#include "data/export/volume_cipher.h"
#include "doubles/engine_testrt.h"
#include "rt/rt_platform.h"

#define CLIENTS	   (CIPHER_OFFLOADED_MAX + 4)
#define SLOT_BYTES (2 * CIPHER_OFFLOAD_BYTES)
#define LEAD_BYTES CIPHER_SECTOR_BYTES /* so that requests begin and end inside a block */
#define SIZE_BYTES (CLIENTS * SLOT_BYTES)

static struct volume_cipher *cipher;
static uint8_t plain[SIZE_BYTES], disk[SIZE_BYTES], back[SIZE_BYTES];
static uint64_t request_bytes;
static unsigned offloads;

/* Slower than the disk, so that the workers' places fill up. */
static void offload(struct rt *rt, void (*fn)(void *arg), void *arg)
{
	(void)rt;
	offloads++;
	fiber_sleep(NS_PER_S);
	fn(arg);
}

static int store(void *ctx, const void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	(void)ctx;
	fiber_sleep(NS_PER_MS);
	memcpy(disk + offset_bytes, data, len_bytes);
	return 0;
}

static int load(void *ctx, void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	(void)ctx;
	fiber_sleep(NS_PER_MS);
	memcpy(data, disk + offset_bytes, len_bytes);
	return 0;
}

static void writer(void *from)
{
	CHECK_OK(volume_cipher_write(cipher, from, (uint64_t)((uint8_t *)from - plain), request_bytes, store,
				     NULL));
}

static void reader(void *to)
{
	CHECK_OK(volume_cipher_read(cipher, to, (uint64_t)((uint8_t *)to - back), request_bytes, load, NULL));
}

/* One request in each slot. Returns how many went to a worker. */
static unsigned clients_run(struct rt *rt, void (*client)(void *buffer), uint8_t *buffer, bool together)
{
	offloads = 0;
	for (unsigned i = 0; i < CLIENTS; i++) {
		fiber_spawn(rt, "client", client, buffer + i * SLOT_BYTES + LEAD_BYTES);
		if (!together)
			testrt_run(rt);
	}
	testrt_run(rt);
	return offloads;
}

static void compare(uint64_t len_bytes, unsigned expected_offloads)
{
	static uint8_t stored_alone[SIZE_BYTES];
	static const char master[MASTER_KEY_BYTES] =
		"\xf0\xf1\xf2\xf3\xf4\xf5\xf6\xf7\xf8\xf9\xfa\xfb\xfc\xfd\xfe\xff\x80\x81\x82\x83\x84\x85\x86"
		"\x87\x88\x89\x8a\x8b\x8c\x8d\x8e";
	struct keyring ring = {0};
	struct rt *rt = testrt_new(1, false);
	struct rt_ops ops = *rt->ops;
	ops.offload_request = offload;
	rt->ops = &ops;
	CHECK(!keyring_parse(&ring, "k", master, sizeof(master)));
	const struct volume_key key = volume_key_generate(rt, &ring.keys[0]);
	CHECK_OK(volume_cipher_new(rt, &ring, &key, &cipher));
	request_bytes = len_bytes;
	for (size_t i = 0; i < SIZE_BYTES; i++)
		plain[i] = i % SLOT_BYTES - LEAD_BYTES < len_bytes ? (uint8_t)(i % 251) : 0;

	memset(disk, 0, SIZE_BYTES);
	CHECK_EQ(clients_run(rt, writer, plain, false), 0);
	CHECK(memcmp(disk, plain, SIZE_BYTES) != 0);
	memcpy(stored_alone, disk, SIZE_BYTES);
	memset(disk, 0, SIZE_BYTES);
	CHECK_EQ(clients_run(rt, writer, plain, true), expected_offloads);
	CHECK(memcmp(disk, stored_alone, SIZE_BYTES) == 0);

	for (int together = 0; together <= 1; together++) {
		memset(back, 0, SIZE_BYTES);
		CHECK_EQ(clients_run(rt, reader, back, together), together ? expected_offloads : 0);
		CHECK(memcmp(back, plain, SIZE_BYTES) == 0);
	}
	volume_cipher_put(cipher);
	testrt_free(rt);
}

TEST(large_requests_in_company_go_to_workers_up_to_the_bound_and_give_the_same_bytes)
{
	compare(CIPHER_OFFLOAD_BYTES, CIPHER_OFFLOADED_MAX);
}

TEST(small_requests_stay_on_the_reactor)
{
	compare(CIPHER_OFFLOAD_BYTES - CIPHER_SECTOR_BYTES, 0);
}
