/*
 * replica_wire_test.c: a copy on another node, whole: remote, host, simulated network, target, server, pool on a simulated disk.
 *
 *     contract   the same verbs on a copy in this process and on one behind the network: every answer must be the same
 *     cuts       the connection breaks at every message of every verb: what is in doubt is asked again, and in the end all is the same
 *     fences     what a client of old still sends changes nothing
 *     nonsense   of clients, and of servers
 */
#include "base/bytes.h"
#include "base/crc32c.h"
#include "base/test.h"
#include "data/replica/call.h"
#include "data/replica/service/copy_service.h"
#include "data/export/engine.h"
#include "base/prng.h"
#include "data/replica/channel_peers.h"
#include "data/replica/replica_remote.h"
#include "data/replica/replica_server_impl.h"
#include "data/replica/replica_wire.h"
#include "data/store/pool_checksums.h"
#include "doubles/channel_double.h"
#include "sim/sim.h"

#include <stdarg.h>
#include <stdio.h>

#define DISK	     "/dev/sda"
#define DISK_BYTES   (64 * MiB)
#define VOLUME_BYTES (4 * MiB)
#define ADDRESS	     "tcp:10.0.0.1:4420"
#define STORY_BYTES  (64 * KiB)

/* ---- the world ------------------------------------------------------------------------------------------------------------- */

static struct world {
	struct sim *sim;
	struct sim_node *there, *here;
	struct pool *pool;
	struct replica_door *door;
	struct replica_server *server;
	struct engines *engines;
	struct nvmf_server *nvmf;
	bool pool_is_away; /* as far as the server is told */
	bool is_up, is_done, is_down;
	void (*body)(void);
	struct replica_remote_options options;
	struct channel_peers channels;
	char *story; /* what was answered, line by line */
	size_t told_bytes;
} w;

static bool is_strict; /* without a secret, no other machine */

static struct uuid an_id(unsigned n)
{
	struct uuid id = {{0x0c, (uint8_t)(n >> 8), (uint8_t)n}};
	id.b[6] = 0x40;
	id.b[8] = 0x80;
	return id;
}

#define POOL_ID	  1u
#define VOLUME_ID 2u
#define ENGINE	  100u /* and on */
#define LAYER	  200u /* and on */
#define SECRET	  "DHHC-1:00:ICcuNTxDSlFYX2ZtdHuCiZCXnqWss7rByM/W3eTr8vmMpzdS:"

static struct replica_door *door_find(void *ctx, const struct uuid *pool_id)
{
	(void)ctx;
	return !w.pool_is_away && uuid_equal(pool_id, &pool_ident(w.pool)->id) ? w.door : NULL;
}

static void pool_up(void)
{
	struct pool_format_spec spec = {.id = an_id(POOL_ID), .name = "p"};
	struct uuid boot_id = an_id(3);
	struct rt_disk *disk;
	CHECK_OK(rt_disk_open(rt_current(), DISK, 0, 0, &disk));
	CHECK_OK(pool_format(disk, &spec, false));
	CHECK_OK(pool_open(disk, NULL, &w.pool));
	w.door = replica_door_new(w.pool, &boot_id);
}

static void pool_down(void)
{
	replica_door_free(w.door);
	CHECK_OK(pool_close(w.pool));
}

static void serve(void *arg)
{
	(void)arg;
	pool_up();
	w.engines = engines_new(rt_current());
	w.server = replica_server_new(door_find, NULL);
	struct nvmf_foreign foreign = copy_service(w.server);
	foreign.insecure = !is_strict;
	foreign.secret = w.options.secret;
	foreign.tls_required = w.options.tls;
	w.nvmf = nvmf_server_new(w.engines, &(struct nvmf_options){.foreign = &foreign});
	CHECK_OK(nvmf_server_listen(w.nvmf, "tcp:0.0.0.0:4420", NULL));
	w.is_up = true;
}

static void unserve(void *arg)
{
	(void)arg;
	nvmf_server_close(w.nvmf);
	replica_server_free(w.server);
	engines_free(w.engines);
	pool_down();
	w.is_down = true;
}

static void body(void *arg)
{
	(void)arg;
	w.body();
	w.is_done = true;
}

static void run_body(struct sim_node *node, void (*fn)(void))
{
	w.body = fn;
	w.is_done = false;
	fiber_spawn_big(sim_node_rt(node), "test", body, NULL);
	if (sim_run(w.sim, &w.is_done, sim_now_ns(w.sim) + 3600 * NS_PER_S) != SIM_DONE)
		test_fail(__FILE__, __LINE__, "it never ended");
}

static void world_start(uint64_t seed, const char *secret, bool tls)
{
	free(w.story);
	memset(&w, 0, sizeof(w));
	w.story = mem_zalloc(STORY_BYTES);
	w.sim = sim_new(seed);
	sim_shuffle(w.sim, seed & 1);
	w.there = sim_node_new(w.sim, "there");
	w.here = sim_node_new(w.sim, "here");
	sim_disk_new(w.there, DISK, DISK_BYTES, 512);
	w.options = (struct replica_remote_options){.address = ADDRESS,
						    .pool_id = an_id(POOL_ID),
						    .volume_id = an_id(VOLUME_ID),
						    .host_id = an_id(4),
						    .secret = secret,
						    .tls = tls,
						    .channels = &w.channels};
	channel_peers_init(&w.channels);
	fiber_spawn_big(sim_node_start(w.there), "serve", serve, NULL);
	CHECK_EQ(sim_run(w.sim, &w.is_up, UINT64_MAX), SIM_DONE);
	sim_node_start(w.here);
}

static void world_end(void)
{
	fiber_spawn_big(sim_node_rt(w.there), "unserve", unserve, NULL);
	CHECK_EQ(sim_run(w.sim, &w.is_down, sim_now_ns(w.sim) + 3600 * NS_PER_S), SIM_DONE);
	CHECK_EQ(sim_run(w.sim, NULL, UINT64_MAX), SIM_DONE);
	sim_node_stop(w.here);
	sim_node_stop(w.there);
	sim_free(w.sim);
}

/* ---- small words ----------------------------------------------------------------------------------------------------------- */

static struct replica *remote_new(void)
{
	struct replica *r = replica_remote_new(rt_current(), &w.options);
	CHECK(r != NULL);
	return r;
}

static struct replica *local_new(void)
{
	struct uuid id = an_id(VOLUME_ID);
	return replica_local_new(w.door, &id);
}

static int open_as(struct replica *r, uint64_t epoch, unsigned engine, struct replica_state *state)
{
	struct replica_state unused;
	struct uuid id = an_id(engine);
	return replica_run(r, call_open(epoch, &id, state ? state : &unused));
}

OX_PRINTF(1, 2) static void tell(const char *format, ...)
{
	va_list args;
	va_start(args, format);
	w.told_bytes += (size_t)vsnprintf(w.story + w.told_bytes, STORY_BYTES - w.told_bytes, format, args);
	va_end(args);
	CHECK(w.told_bytes < STORY_BYTES);
}

static void tell_err(const char *what, int err)
{
	tell("%s: %s\n", what, err_name(err));
}
#define TELL(call) tell_err(#call, call)

static uint8_t *room(size_t len_bytes)
{
	uint8_t *data = aligned_alloc(RT_IO_ALIGN, u64_align_up(len_bytes, RT_IO_ALIGN));
	memset(data, 0xee, len_bytes);
	return data;
}

static uint8_t *pattern(size_t len_bytes, uint8_t seed)
{
	uint8_t *data = room(len_bytes), some[512];
	for (size_t i = 0; i < sizeof(some); i++)
		some[i] = (uint8_t)(seed + i);
	for (size_t at = 0; at < len_bytes; at += sizeof(some)) {
		memcpy(data + at, some, u64_min(len_bytes - at, sizeof(some)));
		data[at] = (uint8_t)(at / sizeof(some));
	}
	return data;
}

/* ---- the contract: every verb, well and ill ------------------------------------------------------------------------------------ */

static void tell_state(const char *what, int err, const struct replica_state *s)
{
	tell("%s: %s epoch %llu size %llu lba %u exists %d joining %d begun %d boot %02x%02x join %02x "
	     "intents %08x may lack %08x\n",
	     what, err_name(err), (unsigned long long)s->epoch_before, (unsigned long long)s->size_bytes,
	     s->lba_bytes, s->exists, s->is_joining, s->fill_begun, s->boot_id.b[0], s->boot_id.b[2],
	     s->join_id.b[2], crc32c(0, &s->intents, sizeof(s->intents)),
	     crc32c(0, &s->may_lack, sizeof(s->may_lack)));
}

static void tell_open(struct replica *r, uint64_t epoch, unsigned engine)
{
	struct replica_state s;
	int err = open_as(r, epoch, engine, &s);
	if (err)
		memset(&s, 0, sizeof(s));
	tell_state("open", err, &s);
}

/* Of whatever is read: one for all, for to map so much anew each time took most of the test's. */
static uint8_t *answer_room(size_t len_bytes)
{
	static _Alignas(RT_IO_ALIGN) uint8_t data[2 * VOLUME_BYTES];
	CHECK(len_bytes <= sizeof(data));
	return memset(data, 0xee, len_bytes);
}

static void tell_read(struct replica *r, uint64_t offset_bytes, uint64_t len_bytes)
{
	uint8_t *data = answer_room(len_bytes);
	int err = replica_run(r, call_read(data, offset_bytes, len_bytes));
	tell("read %llu %llu: %s %08x\n", (unsigned long long)offset_bytes, (unsigned long long)len_bytes,
	     err_name(err), err ? 0 : crc32c(0, data, len_bytes));
}

static void tell_layer_read(struct replica *r, unsigned layer, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct uuid id = an_id(layer);
	uint8_t *data = answer_room(len_bytes);
	int err = replica_run(r, call_layer_read(layer ? &id : NULL, data, offset_bytes, len_bytes));
	tell("layer_read %u %llu %llu: %s %08x\n", layer, (unsigned long long)offset_bytes,
	     (unsigned long long)len_bytes, err_name(err), err ? 0 : crc32c(0, data, len_bytes));
}

static int write_pattern(struct replica *r, uint64_t offset_bytes, uint64_t len_bytes, uint8_t seed,
			 unsigned flags)
{
	uint8_t *data = pattern(len_bytes, seed);
	int err = replica_run(r, call_write(data, offset_bytes, len_bytes, flags));
	free(data);
	return err;
}

static int fill_pattern(struct replica *r, uint64_t offset_bytes, uint64_t len_bytes, uint8_t seed)
{
	uint8_t *data = pattern(len_bytes, seed);
	int err = replica_run(r, call_fill(data, offset_bytes, len_bytes));
	free(data);
	return err;
}

static void tell_layers(struct replica *r, size_t max)
{
	struct replica_layer *layers = mem_zalloc(REPLICA_LAYERS_MAX * sizeof(*layers));
	size_t count = 0, filled = 0;
	int err = replica_run(r, call_layers(layers, max, &count, &filled));
	tell("layers %zu: %s", max, err_name(err));
	for (size_t i = 0; !err && i < count; i++)
		tell(" %02x=%s/%llu/%llu%s", layers[i].id.b[2], layers[i].name,
		     (unsigned long long)layers[i].size_bytes, (unsigned long long)layers[i].created_wall_ns,
		     i + 1 == filled ? "|" : "");
	tell("\n");
	free(layers);
}

static void tell_usage(struct replica *r, unsigned layer)
{
	struct uuid id = an_id(layer);
	struct snapshot_usage usage = {0};
	int err = replica_run(r, call_layer_usage(&id, &usage));
	tell("usage %u: %s %llu %llu %llu\n", layer, err_name(err),
	     (unsigned long long)usage.referenced_bytes, (unsigned long long)usage.exclusive_bytes,
	     (unsigned long long)usage.shared_bytes);
}

static void tell_extents(struct replica *r, unsigned layer, unsigned since, uint64_t offset_bytes,
			 uint64_t len_bytes, size_t max)
{
	struct vol_extent extents[16];
	struct uuid id = an_id(layer), since_id = an_id(since);
	size_t count = 0;
	int err = replica_run(r, call_layer_extents(layer ? &id : NULL, since ? &since_id : NULL,
						    offset_bytes, len_bytes, extents, max, &count));
	tell("extents %u %u: %s", layer, since, err_name(err));
	for (size_t i = 0; !err && i < count; i++)
		tell(" %llu+%llu:%x", (unsigned long long)extents[i].offset_bytes,
		     (unsigned long long)extents[i].len_bytes, extents[i].flags);
	tell("\n");
}

static void tell_checksums(struct replica *r, unsigned layer, uint64_t offset_bytes, uint64_t len_bytes)
{
	uint32_t crcs[VOLUME_BYTES / REPLICA_CHECKSUM_BYTES * 2] = {0};
	struct uuid id = an_id(layer);
	int err = replica_run(r, call_layer_checksums(layer ? &id : NULL, offset_bytes, len_bytes, crcs));
	tell("checksums %u: %s %08x\n", layer, err_name(err), err ? 0 : crc32c(0, crcs, sizeof(crcs)));
	struct block_hash *hashes = mem_zalloc(ARRAY_COUNT(crcs) * sizeof(*hashes));
	err = replica_run(
		r, call_layer_hashes(layer ? &id : NULL, UINT64_MAX - 7, offset_bytes, len_bytes, hashes));
	tell("hashes: %s %08x\n", err_name(err),
	     err ? 0 : crc32c(0, hashes, ARRAY_COUNT(crcs) * sizeof(*hashes)));
	free(hashes);
	uint8_t block[POOL_BLOCK_BYTES];
	err = replica_run(r, call_raw_read(layer ? &id : NULL, block, offset_bytes));
	tell("raw: %s %08x\n", err_name(err), err ? 0 : crc32c(0, block, sizeof(block)));
}

static int seal(struct replica *r, uint64_t epoch, unsigned layer, const char *name)
{
	struct uuid id = an_id(layer);
	return replica_run(r, call_seal(epoch, &id, name, 1000 + layer));
}

static int layer_delete(struct replica *r, unsigned layer)
{
	struct uuid id = an_id(layer);
	return replica_run(r, call_layer_delete(&id));
}

static int rename_layer(struct replica *r, unsigned layer, const char *name)
{
	struct uuid id = an_id(layer);
	return replica_run(r, call_layer_rename(&id, name));
}

static int revert(struct replica *r, unsigned layer, unsigned head)
{
	struct uuid id = an_id(layer), head_id = an_id(head);
	return replica_run(r, call_revert(&id, &head_id));
}

static int join_begin(struct replica *r, unsigned join, uint64_t size_bytes)
{
	struct uuid id = an_id(join);
	return replica_run(r, call_join_begin(&id, size_bytes));
}

static int fill_seal(struct replica *r, unsigned layer, const char *name)
{
	struct uuid id = an_id(layer);
	return replica_run(r, call_fill_seal(&id, name, 2000 + layer));
}

static int create(struct replica *r, unsigned id, const char *name, uint64_t size_bytes)
{
	struct volume_spec spec = {.id = an_id(id), .size_bytes = size_bytes};
	snprintf(spec.name, sizeof(spec.name), "%s", name);
	return replica_run(r, call_create(&spec));
}

static int clone(struct replica *r, unsigned id, const char *name, unsigned layer)
{
	struct volume_spec spec = {.id = an_id(id), .size_bytes = VOLUME_BYTES, .lba_bytes = 512};
	struct uuid layer_id = an_id(layer);
	snprintf(spec.name, sizeof(spec.name), "%s", name);
	return replica_run(r, call_clone(&spec, &layer_id));
}

static int intents(struct replica *r, unsigned first, unsigned count)
{
	struct replica_regions regions = {{0}};
	for (unsigned i = first; i < first + count; i++)
		regions.bits[i / 8] |= (uint8_t)(1 << i % 8);
	return replica_run(r, call_intents_set(&regions));
}

static void tell_births(struct replica *r)
{
	TELL(replica_run(r, call_ping(0)));
	TELL(write_pattern(r, 0, 4096, 1, 0));
	tell_layers(r, 4);
	tell_open(r, 3, ENGINE);
	TELL(replica_run(r, call_ping(0)));
	tell_read(r, 0, 4096);
	TELL(replica_run(r, call_flush()));
	TELL(create(r, VOLUME_ID + 7, "~copy", VOLUME_BYTES));
	TELL(clone(r, VOLUME_ID, "~copy", LAYER));
	TELL(create(r, VOLUME_ID, "..", VOLUME_BYTES));
	TELL(create(r, VOLUME_ID, "~copy", VOLUME_BYTES + 1));
	TELL(create(r, VOLUME_ID, "~copy", GiB * GiB));
	TELL(create(r, VOLUME_ID, "~copy", VOLUME_BYTES));
	TELL(create(r, VOLUME_ID, "~copy", VOLUME_BYTES));
	TELL(create(r, VOLUME_ID, "~copy", 2 * VOLUME_BYTES));
	tell_read(r, 0, 4096);
	tell_open(r, 3, ENGINE);
	tell_open(r, 5, ENGINE);
	tell_open(r, 4, ENGINE);
	tell_open(r, 5, ENGINE + 1);
	tell_open(r, 5, ENGINE);
}

static void tell_head(struct replica *r)
{
	TELL(write_pattern(r, 0, 512, 1, 0));
	TELL(write_pattern(r, 4096, 4096, 2, VOL_FUA));
	TELL(write_pattern(r, 65536 + 512, 70 * KiB, 3, 0));
	TELL(write_pattern(r, MiB - 4096, 2 * MiB + 8192, 4, 0)); /* in pieces */
	TELL(write_pattern(r, 512 * KiB, 8192, 5, VOL_FUA));
	TELL(write_pattern(r, 100, 512, 6, 0));
	TELL(write_pattern(r, VOLUME_BYTES - 512, 1024, 7, 0));
	TELL(write_pattern(r, VOLUME_BYTES, 512, 7, 0));
	tell_read(r, 0, 512);
	tell_read(r, 0, VOLUME_BYTES);
	tell_read(r, 3 * 512, 5 * 512);
	tell_read(r, VOLUME_BYTES - 512, 1024);
	tell_read(r, 1, 512);
	TELL(replica_run(r, call_zero(8192, 4096, 0)));
	TELL(replica_run(r, call_zero(65536, 65536, VOL_FUA | VOL_NO_HOLE)));
	TELL(replica_run(r, call_zero(VOLUME_BYTES, 512, 0)));
	TELL(replica_run(r, call_zero(100, 512, 0)));
	TELL(replica_run(r, call_trim(MiB, 64 * KiB)));
	TELL(replica_run(r, call_trim(MiB + 512, 512)));
	TELL(replica_run(r, call_trim(VOLUME_BYTES, 4096)));
	TELL(replica_run(r, call_flush()));
	TELL(replica_run(r, call_ping(0)));
	tell_read(r, 0, VOLUME_BYTES);
	TELL(replica_run(r, call_lose(12288, 512, false)));
	TELL(replica_run(r, call_lose(12288, 4096, false)));
	TELL(replica_run(r, call_lose(VOLUME_BYTES, 4096, false)));
	TELL(replica_run(r, call_lose(12288, 4096, true))); /* it does not join */
	tell_read(r, 0, VOLUME_BYTES);
	tell_read(r, 16384, 4096);
	TELL(write_pattern(r, 12288, 4096, 8, 0));
	TELL(intents(r, 0, 3));
	tell_open(r, 5, ENGINE);
	TELL(intents(r, 1, 1));
	tell_open(r, 6, ENGINE);
	TELL(intents(r, 0, 0));
	TELL(replica_run(r, call_made_good()));
}

static void tell_chain(struct replica *r)
{
	tell_layers(r, 4);
	TELL(seal(r, 6, LAYER, "monday"));
	TELL(seal(r, 6, LAYER, "monday"));
	TELL(seal(r, 7, LAYER + 1, ""));
	TELL(seal(r, 7, LAYER + 1, "-x"));
	TELL(seal(r, 7, LAYER + 1, "monday"));
	TELL(seal(r, 7, LAYER + 1, "~1"));
	TELL(write_pattern(r, 16384, 8192, 9, 0));
	TELL(seal(r, 7, LAYER + 2, "tuesday"));
	tell_layers(r, 4);
	tell_layers(r, 1);
	tell_layers(r, 0);
	TELL(rename_layer(r, LAYER, "sunday"));
	TELL(rename_layer(r, LAYER, "tuesday"));
	TELL(rename_layer(r, LAYER + 9, "x"));
	TELL(rename_layer(r, LAYER, "a/b"));
	tell_layer_read(r, LAYER, 0, VOLUME_BYTES);
	tell_layer_read(r, LAYER + 2, 16384, 4096);
	tell_layer_read(r, 0, 16384, 4096);
	tell_layer_read(r, LAYER + 9, 0, 4096);
	tell_layer_read(r, LAYER, VOLUME_BYTES, 4096);
	tell_extents(r, 0, 0, 0, VOLUME_BYTES, 16);
	tell_extents(r, LAYER + 2, LAYER, 0, VOLUME_BYTES, 16);
	tell_extents(r, LAYER + 2, LAYER, 0, VOLUME_BYTES, 2);
	tell_extents(r, LAYER + 2, LAYER + 9, 0, VOLUME_BYTES, 16);
	tell_extents(r, LAYER, 0, VOLUME_BYTES, 4096, 16);
	tell_checksums(r, LAYER, 0, VOLUME_BYTES);
	tell_checksums(r, 0, 8192, 65536);
	tell_checksums(r, 0, 512, 4096);
	tell_checksums(r, LAYER, 0, VOLUME_BYTES * 2);
	TELL(replica_run(r, call_grow(VOLUME_BYTES * 2)));
	TELL(replica_run(r, call_grow(VOLUME_BYTES)));
	TELL(write_pattern(r, VOLUME_BYTES, 4096, 11, 0));
	tell_read(r, 0, 2 * VOLUME_BYTES);
	TELL(revert(r, LAYER + 9, 300));
	TELL(revert(r, LAYER, 300));
	TELL(revert(r, LAYER, 300));
	tell_read(r, 0, VOLUME_BYTES);
	tell_layers(r, 8);
	TELL(layer_delete(r, LAYER + 1));
	TELL(layer_delete(r, LAYER + 9));
	tell_layers(r, 8);
	tell_usage(r, LAYER);
	tell_usage(r, LAYER + 9);
	TELL(replica_run(r, call_keep(POOL_NOTE_LIMITS, "kept!", 5)));
	TELL(replica_run(r, call_keep(POOL_NOTE_REPLICA, "kept!", 5)));
	TELL(replica_run(r, call_keep(POOL_NOTE_LIMITS, NULL, 0)));
	TELL(replica_run(r, call_flatten(true)));
	TELL(replica_run(r, call_flatten(false)));
	tell_open(r, 7, ENGINE);
}

static void tell_joining(struct replica *r)
{
	TELL(join_begin(r, LAYER + 20, VOLUME_BYTES * 2));
	TELL(join_begin(r, LAYER + 20, VOLUME_BYTES * 2));
	tell_open(r, 7, ENGINE);
	tell_read(r, 0, 4096);
	TELL(write_pattern(r, 4096, 8192, 12, 0));
	TELL(write_pattern(r, 4096, 512, 12, 0));
	TELL(replica_run(r, call_zero(65536, 8192, 0)));
	TELL(replica_run(r, call_trim(131072, 8192)));
	TELL(revert(r, LAYER, 301));
	TELL(replica_run(r, call_join_end()));
	TELL(replica_run(r, call_fill_grow(VOLUME_BYTES * 2)));
	TELL(fill_pattern(r, 0, 4096, 13));
	TELL(fill_pattern(r, MiB, 2 * MiB + 4096, 14));
	TELL(replica_run(r, call_fill(NULL, 65536, 3 * MiB)));
	TELL(replica_run(r, call_fill(NULL, VOLUME_BYTES * 2, 4096)));
	TELL(fill_pattern(r, VOLUME_BYTES * 2 - 4096, 8192, 14));
	TELL(replica_run(r, call_lose(0, 4096, true)));
	TELL(fill_pattern(r, 0, 4096, 13));
	TELL(intents(r, 2, 4));
	TELL(fill_seal(r, LAYER + 10, "wednesday"));
	TELL(layer_delete(r, LAYER + 20));
	TELL(fill_pattern(r, 4096, 4096, 15));
	TELL(replica_run(r, call_join_end()));
	tell_layers(r, 16);
	TELL(seal(r, 8, LAYER + 11, "thursday"));
	TELL(fill_seal(r, LAYER + 20, "~join"));
	tell_layers(r, 16);
	tell_checksums(r, 0, 0, VOLUME_BYTES);
	TELL(replica_run(r, call_join_end()));
	TELL(replica_run(r, call_join_end()));
	tell_layers(r, 16);
	tell_read(r, 0, VOLUME_BYTES * 2);
	tell_open(r, 8, ENGINE);
	tell_open(r, 9, ENGINE);
}

static void tell_erased(struct replica *r)
{
	TELL(replica_run(r, call_erase()));
	TELL(replica_run(r, call_erase()));
	TELL(write_pattern(r, 0, 4096, 16, 0));
	TELL(create(r, VOLUME_ID, "~copy", VOLUME_BYTES));
	tell_open(r, 9, ENGINE);
	tell_layers(r, 8);
	tell_read(r, 0, 4096);
}

static void tell_all(struct replica *r)
{
	tell_births(r);
	tell_head(r);
	tell_chain(r);
	tell_joining(r);
	tell_erased(r);
}

static void contract_local(void)
{
	struct replica *r = local_new();
	tell_all(r);
	r->ops->close(r);
}

static void contract_remote(void)
{
	struct replica *r = remote_new();
	tell_all(r);
	r->ops->close(r);
}

static char *story_of(uint64_t seed, bool is_local, const char *secret)
{
	world_start(seed, secret, secret != NULL);
	run_body(is_local ? w.there : w.here, is_local ? contract_local : contract_remote);
	world_end();
	char *story = w.story;
	w.story = NULL;
	return story;
}

static void check_same(const char *a, const char *b)
{
	while (*a) {
		const char *end_a = strchr(a, '\n'), *end_b = strchr(b, '\n');
		CHECK(end_a && end_b);
		if (end_a - a != end_b - b || memcmp(a, b, (size_t)(end_a - a)) != 0)
			test_fail(__FILE__, __LINE__, "here:  %.*s\n  there: %.*s", (int)(end_a - a), a,
				  (int)(end_b - b), b);
		a = end_a + 1;
		b = end_b + 1;
	}
	CHECK(!*b);
}

static void checksums_cross(void)
{
	struct replica *r = remote_new();
	uint8_t *data = pattern(4096, 5), *other = pattern(4096, 6);
	uint32_t sums[2] = {0, crc32c(0, data, 4096)}, stored[2];
	tell_open(r, 3, ENGINE);
	CHECK_OK(create(r, VOLUME_ID, "~copy", VOLUME_BYTES));
	CHECK_ERR(replica_run(r, call_lose_with_checksums(sums, 4096, 8192, true)),
		  OXE_INVAL); /* it is not rebuilding */
	CHECK_ERR(replica_run(r, call_lose_with_checksums(sums, VOLUME_BYTES - 4096, 8192, false)),
		  OXE_RANGE);
	CHECK_OK(replica_run(r, call_lose_with_checksums(sums, 4096, 8192, false)));
	CHECK_OK(replica_run(r, call_stored_checksums(NULL, 4096, 8192, stored)));
	CHECK(stored[0] == 0 && stored[1] == sums[1]);
	CHECK_ERR(replica_run(r, call_replace(NULL, other, 8192, 4096)), OXE_DIFFERS);
	CHECK_ERR(replica_run(r, call_read(other, 8192, 4096)), OXE_IO);
	CHECK_OK(replica_run(r, call_replace(NULL, data, 8192, 4096)));
	CHECK_OK(replica_run(r, call_read(other, 8192, 4096)));
	CHECK(memcmp(data, other, 4096) == 0);
	free(data);
	free(other);
	r->ops->close(r);
}

TEST(the_checksum_of_a_lost_block_crosses_the_network)
{
	world_start(1, NULL, false);
	run_body(w.here, checksums_cross);
	world_end();
	free(w.story);
	w.story = NULL;
}

TEST(a_copy_behind_the_network_answers_every_verb_as_one_in_this_process_does)
{
	for (uint64_t seed = 1; seed <= 4; seed++) {
		char *here = story_of(seed, true, NULL);
		char *there = story_of(seed, false, seed % 2 ? NULL : SECRET); /* and through TLS */
		if (seed == 1 && getenv("TELL"))
			fputs(here, stdout);
		check_same(here, there);
		free(here);
		free(there);
	}
}

/* ---- cuts ---------------------------------------------------------------------------------------------------------------------- */

static bool is_broken(int err)
{
	return err == OXE_INDOUBT || err == OXE_CLOSED || err == OXE_NOTREADY;
}

static uint64_t the_epoch;

/* Open until it is open. */
static void reopen(struct replica *r)
{
	struct replica_state state;
	int err;
	CHECK_ERR(replica_run(r, call_ping(0)), OXE_CLOSED);
	CHECK_ERR(write_pattern(r, 0, 4096, 77, 0), OXE_CLOSED);
	while (is_broken(err = open_as(r, the_epoch, ENGINE, &state)))
		fiber_sleep(NS_PER_MS);
	CHECK_OK(err);
}

/* Asked again and again it is done once. */
#define DO(call)                                                                                             \
	do {                                                                                                 \
		int do_err_;                                                                                 \
		while (is_broken(do_err_ = (call)))                                                          \
			reopen(r);                                                                           \
		if (do_err_)                                                                                 \
			test_fail(__FILE__, __LINE__, "%s: %s", #call, err_name(do_err_));                   \
	} while (0)

static int layers_count(struct replica *r, size_t wanted)
{
	struct replica_layer *layers = mem_zalloc(REPLICA_LAYERS_MAX * sizeof(*layers));
	size_t count = 0, filled;
	int err = replica_run(r, call_layers(layers, REPLICA_LAYERS_MAX, &count, &filled));
	free(layers);
	return err ? err : count == wanted ? 0 : OXE_DIFFERS;
}

static int extents_all(struct replica *r, unsigned layer)
{
	struct vol_extent extents[16];
	struct uuid id = an_id(layer);
	size_t count;
	return replica_run(r, call_layer_extents(&id, NULL, 0, VOLUME_BYTES, extents, 16, &count));
}

static int checksums_all(struct replica *r, unsigned layer)
{
	uint32_t crcs[VOLUME_BYTES / REPLICA_CHECKSUM_BYTES];
	struct uuid id = an_id(layer);
	return replica_run(r, call_layer_checksums(&id, 0, VOLUME_BYTES, crcs));
}

static int read_some(struct replica *r, unsigned layer, uint64_t len_bytes)
{
	struct uuid id = an_id(layer);
	uint8_t *data = pattern(len_bytes, 0);
	int err = layer ? replica_run(r, call_layer_read(&id, data, 0, len_bytes))
			: replica_run(r, call_read(data, 0, len_bytes));
	free(data);
	return err;
}

static void every_verb_once(void)
{
	struct replica *r = remote_new();
	the_epoch = 3;
	reopen(r);
	DO(create(r, VOLUME_ID, "~copy", VOLUME_BYTES));
	DO(write_pattern(r, 0, 4096, 1, 0));
	DO(write_pattern(r, MiB - 4096, 2 * MiB + 8192, 2, VOL_FUA));
	DO(replica_run(r, call_zero(2 * MiB, 65536, 0)));
	DO(replica_run(r, call_trim(2 * MiB + 65536, 65536)));
	DO(replica_run(r, call_flush()));
	DO(intents(r, 0, 2));
	DO(replica_run(r, call_made_good()));
	DO(read_some(r, 0, 2 * MiB));
	DO(replica_run(r, call_ping(0)));
	DO(seal(r, 3, LAYER, "monday"));
	DO(write_pattern(r, 8192, 4096, 3, 0));
	DO(seal(r, 3, LAYER + 1, "tuesday"));
	DO(rename_layer(r, LAYER, "sunday"));
	DO(layers_count(r, 2));
	DO(extents_all(r, LAYER));
	DO(checksums_all(r, LAYER));
	DO(read_some(r, LAYER, 2 * MiB));
	DO(write_pattern(r, 0, 8192, 4, 0));
	DO(replica_run(r, call_grow(VOLUME_BYTES * 2)));
	DO(revert(r, LAYER + 1, 300));
	DO(layer_delete(r, LAYER));
	DO(join_begin(r, LAYER + 20, VOLUME_BYTES * 2));
	DO(write_pattern(r, 4096, 8192, 5, 0));
	DO(replica_run(r, call_fill_grow(VOLUME_BYTES * 2)));
	DO(fill_pattern(r, 65536, MiB + 65536, 6));
	DO(replica_run(r, call_fill(NULL, 3 * MiB, 65536)));
	DO(fill_seal(r, LAYER + 20, "~join"));
	DO(replica_run(r, call_join_end()));
	DO(replica_run(r, call_flush()));
	r->ops->close(r);
}

static void tell_end(void)
{
	struct replica *r = local_new();
	tell_open(r, 4, ENGINE);
	tell_layers(r, 8);
	tell_read(r, 0, VOLUME_BYTES * 2);
	tell_layer_read(r, LAYER + 1, 0, VOLUME_BYTES);
	tell_layer_read(r, LAYER + 20, 0, VOLUME_BYTES * 2);
	r->ops->close(r);
}

/* False: it was over before so many segments had passed. */
static bool cut_at(uint64_t nth, char **story)
{
	world_start(nth, NULL, false);
	sim_net_faults(w.sim)->reset_nth = nth;
	run_body(w.here, every_verb_once);
	bool was_cut = nth > 0 && sim_net_faults(w.sim)->reset_nth == 0;
	sim_net_faults(w.sim)->reset_nth = 0;
	run_body(w.there, tell_end);
	world_end();
	*story = w.story;
	w.story = NULL;
	return was_cut;
}

TEST(a_connection_that_breaks_at_any_message_of_any_verb_loses_nothing_and_does_nothing_twice)
{
	char *whole, *story;
	uint64_t nth = 1;
	CHECK(!cut_at(0, &whole));
	for (; cut_at(nth, &story); nth += test_sweep_step()) {
		check_same(whole, story);
		free(story);
	}
	free(story);
	free(whole);
	CHECK(nth > 100);
}

/* ---- silence and death ------------------------------------------------------------------------------------------------------------ */

static struct {
	struct replica *r, *other;
	int err;
	uint64_t ended_ns;
	bool is_done;
	struct waitq done;
} bg;

static void bg_write(void *arg)
{
	(void)arg;
	bg.err = write_pattern(bg.r, 0, 4096, 9, 0);
	bg.ended_ns = rt_now_ns(rt_current());
	bg.is_done = true;
	waitq_wake_all(&bg.done);
}

static void bg_start(void (*fn)(void *arg))
{
	bg.is_done = false;
	waitq_init(&bg.done);
	fiber_spawn(rt_current(), "background", fn, NULL);
}

static void bg_wait(void)
{
	while (!bg.is_done)
		waitq_wait(&bg.done);
}

static struct replica *opened(uint64_t epoch, unsigned engine)
{
	struct replica *r = remote_new();
	struct replica_state state;
	CHECK_OK(open_as(r, epoch, engine, &state));
	if (!state.exists)
		CHECK_OK(create(r, VOLUME_ID, "~copy", VOLUME_BYTES));
	return r;
}

static void net_cut(bool both)
{
	sim_net_cut(w.sim, w.here, w.there);
	if (both)
		sim_net_cut(w.sim, w.there, w.here);
}

static void silent_peer(void)
{
	struct replica *r = bg.r = opened(3, ENGINE);
	for (unsigned way = 0; way < 2; way++) {
		uint64_t began_ns = rt_now_ns(rt_current());
		net_cut(way);
		bg_start(bg_write);
		fiber_sleep(NS_PER_MS);
		CHECK_ERR(replica_run(r, call_ping(0)), OXE_CLOSED);
		bg_wait();
		CHECK_ERR(bg.err, OXE_INDOUBT);
		CHECK(bg.ended_ns - began_ns < 5 * NS_PER_S);
		CHECK_ERR(replica_run(r, call_flush()), OXE_CLOSED);
		CHECK_ERR(open_as(r, 3, ENGINE, NULL), OXE_CLOSED);
		CHECK(strlen(replica_remote_why(r)) > 0);
		sim_net_heal_all(w.sim);
		int err;
		while (is_broken(err = open_as(r, 3, ENGINE, NULL)))
			fiber_sleep(100 * NS_PER_MS);
		CHECK_OK(err);
	}
	net_cut(true);
	uint64_t began_ns = rt_now_ns(rt_current()); /* nobody asks whether it is there */
	bg_start(bg_write);
	bg_wait();
	CHECK_ERR(bg.err, OXE_INDOUBT);
	CHECK(bg.ended_ns - began_ns < 40 * NS_PER_S);
	sim_net_heal_all(w.sim);
	r->ops->close(r);
}

TEST(a_peer_that_is_silent_is_noticed_within_five_seconds_of_a_question_and_else_by_what_it_does_not_do)
{
	world_start(1, NULL, false);
	run_body(w.here, silent_peer);
	world_end();
}

static void kill_it(void *arg)
{
	(void)arg;
	sim_node_kill(w.there);
}

static void dead_peer(void)
{
	struct replica *r = bg.r = opened(3, ENGINE);
	sim_disk_faults(sim_disk_find(w.there, DISK))->latency_min_ns = NS_PER_S;
	sim_disk_faults(sim_disk_find(w.there, DISK))->latency_max_ns = NS_PER_S;
	uint64_t began_ns = rt_now_ns(rt_current());
	bg_start(bg_write);
	sim_at(w.sim, began_ns + 50 * NS_PER_MS, kill_it, NULL);
	bg_wait();
	CHECK_ERR(bg.err, OXE_INDOUBT);
	CHECK(bg.ended_ns - began_ns < 200 * NS_PER_MS);
	CHECK_ERR(replica_run(r, call_ping(0)), OXE_CLOSED);
	began_ns = rt_now_ns(rt_current());
	CHECK_ERR(open_as(r, 3, ENGINE, NULL), OXE_CLOSED); /* nobody listens there */
	CHECK(rt_now_ns(rt_current()) - began_ns < 200 * NS_PER_MS);
	r->ops->close(r);
}

TEST(a_peer_that_died_is_noticed_at_once)
{
	world_start(1, NULL, false);
	run_body(w.here, dead_peer);
	sim_node_stop(w.here);
	sim_free(w.sim); /* what the other process had is gone with it */
}

static void slow_disk(void)
{
	struct uuid layer_id = an_id(LAYER);
	w.options.command_timeout_ns = NS_PER_S;
	struct replica *r = opened(3, ENGINE);
	sim_disk_faults(sim_disk_find(w.there, DISK))->flush_ns = 3 * NS_PER_S;
	CHECK_OK(replica_run(r, call_seal(3, &layer_id, "s", 0)));
	r->ops->close(r);
}

TEST(a_control_operation_may_take_longer_than_a_read_or_a_write)
{
	world_start(1, NULL, false);
	run_body(w.here, slow_disk);
	world_end();
}

static void open_fails(void)
{
	static struct replica_state state;
	struct replica *r = remote_new();
	memset(&state, 1, sizeof(state));
	w.pool_is_away = true;
	CHECK_ERR(open_as(r, 3, ENGINE, &state), OXE_NOTREADY);
	CHECK(!state.exists && state.epoch_before == 0 && !state.keepsake_is_known);
	r->ops->close(r);
}

TEST(an_open_that_fails_reports_no_state)
{
	world_start(1, NULL, false);
	run_body(w.here, open_fails);
	world_end();
}

static void long_ranges(void)
{
	uint8_t *data = room(4096);
	struct replica *r = opened(3, ENGINE);
	struct vol_extent extent;
	size_t count;
	CHECK_ERR(replica_run(r, call_layer_extents(NULL, NULL, (uint64_t)1 << 62, 4096, &extent, 1, &count)),
		  OXE_RANGE);
	CHECK_OK(replica_run(r, call_grow(8 * GiB)));
	for (unsigned is_trim = 0; is_trim < 2; is_trim++) {
		CHECK_OK(write_pattern(r, 6 * GiB - 4096, 8192, 1, 0));
		CHECK_OK(is_trim ? replica_run(r, call_trim(0, 6 * GiB))
				 : replica_run(r, call_zero(0, 6 * GiB, 0)));
		CHECK_OK(replica_run(r, call_read(data, 6 * GiB - 4096, 4096)));
		CHECK(bytes_are_zero(data, 4096));
		CHECK_OK(replica_run(r, call_read(data, 6 * GiB, 4096)));
		CHECK(!bytes_are_zero(data, 4096));
	}
	r->ops->close(r);
	free(data);
}

TEST(a_trim_or_zero_of_more_than_4_gib_is_done_whole)
{
	world_start(1, NULL, false);
	run_body(w.here, long_ranges);
	world_end();
}

static void pool_fails(void)
{
	struct replica *r = opened(3, ENGINE);
	struct sim_disk *disk = sim_disk_find(w.there, DISK);
	sim_disk_faults(disk)->flush_error_one_in = 1;
	CHECK_ERR(write_pattern(r, 0, 4096, 1, VOL_FUA), OXE_INDOUBT);
	uint64_t began_ns = rt_now_ns(rt_current());
	sim_net_cut(w.sim, w.here, w.there);
	CHECK_ERR(replica_run(r, call_flush()), OXE_CLOSED); /* not in doubt: it was never sent */
	CHECK_EQ(rt_now_ns(rt_current()), began_ns);
	r->ops->close(r);
	sim_at(w.sim, sim_now_ns(w.sim), kill_it, NULL);
	fiber_sleep(NS_PER_MS);
}

TEST(nothing_is_sent_in_a_session_that_the_replica_has_ended)
{
	world_start(1, NULL, false);
	run_body(w.here, pool_fails);
	sim_node_stop(w.here);
	sim_free(w.sim);
}

/* ---- fences ------------------------------------------------------------------------------------------------------------------------- */

static void two_engines(void)
{
	struct replica *r = opened(3, ENGINE), *newer = opened(4, ENGINE + 1);
	CHECK_ERR(write_pattern(r, 0, 4096, 1, 0), OXE_FENCED);
	CHECK_ERR(replica_run(r, call_ping(0)), OXE_FENCED);
	CHECK_ERR(open_as(r, 3, ENGINE, NULL), OXE_FENCED);
	CHECK_OK(write_pattern(newer, 0, 4096, 2, 0));
	CHECK_OK(open_as(r, 5, ENGINE + 2, NULL));
	CHECK_ERR(replica_run(newer, call_ping(0)), OXE_FENCED);
	newer->ops->close(newer);
	CHECK_OK(replica_run(r, call_ping(0)));
	r->ops->close(r);
}

TEST(an_engine_of_a_newer_epoch_ends_the_session_of_an_older_one)
{
	world_start(1, NULL, false);
	run_body(w.here, two_engines);
	world_end();
}

static void keepsake_is_reported(void)
{
	static struct replica_state state;
	struct replica *r = opened(3, ENGINE), *other = opened(3, ENGINE);
	CHECK_OK(open_as(r, 4, ENGINE, &state));
	CHECK(state.keepsake_is_known && state.keepsake_bytes == 0);
	CHECK_OK(replica_run(r, call_keep(REPLICA_KEEPSAKE_NOTE, "marks", 5)));

	CHECK_OK(replica_run(other, call_open(0, &(struct uuid){0}, &state)));
	CHECK(state.exists && state.epoch_before == 4 && state.keepsake_is_known);
	CHECK(state.keepsake_bytes == 5 && memcmp(state.keepsake, "marks", 5) == 0);
	CHECK(write_pattern(other, 0, 4096, 1, 0) != 0); /* it has no session, */
	CHECK_OK(write_pattern(r, 0, 4096, 2, 0));	 /* and has ended none */
	other->ops->close(other);

	CHECK_OK(open_as(r, 4, ENGINE, &state));
	CHECK(state.epoch_before == 4 && state.keepsake_bytes == 5);
	r->ops->close(r);
}

TEST(an_open_reports_the_keepsake_and_one_of_epoch_zero_does_nothing_else)
{
	world_start(1, NULL, false);
	run_body(w.here, keepsake_is_reported);
	world_end();
}

/* The bytes of the first write wait in the network until long after its session is over. */
static void ghosts(void)
{
	struct replica *r = bg.r = opened(3, ENGINE);
	uint8_t *wanted = pattern(4096, 10), *data = room(4096);
	int err;
	sim_net_faults(w.sim)->retransmit_ns = 3 * NS_PER_S;
	for (unsigned i = 0; i < 20; i++) {
		net_cut(false);
		bg_start(bg_write);
		fiber_sleep(rt_random_u64(rt_current()) % NS_PER_S);
		(void)!replica_run(r, call_ping(0));
		bg_wait();
		CHECK_ERR(bg.err, OXE_INDOUBT);
		sim_net_heal_all(w.sim);
		while (is_broken(err = open_as(r, 3, ENGINE, NULL)))
			fiber_sleep(10 * NS_PER_MS);
		CHECK_OK(err); /* nor is it fenced by an open of its own that comes late */
		CHECK_OK(replica_run(r, call_write(wanted, 0, 4096, 0)));
		fiber_sleep(rt_random_u64(rt_current()) % (8 * NS_PER_S));
		err = replica_run(r, call_read(data, 0, 4096));
		if (is_broken(err))
			continue;
		CHECK_OK(err);
		CHECK(memcmp(data, wanted, 4096) == 0);
		CHECK_OK(replica_run(r, call_ping(0)));
	}
	free(wanted);
	free(data);
	r->ops->close(r);
}

TEST(what_was_sent_before_an_open_changes_nothing_after_it)
{
	for (uint64_t seed = 1; seed <= 6; seed++) {
		world_start(seed, NULL, false);
		run_body(w.here, ghosts);
		world_end();
	}
}

/* ---- pools that come and go --------------------------------------------------------------------------------------------------------- */

static void evict(void)
{
	struct uuid pool_id = an_id(POOL_ID);
	w.pool_is_away = true;
	replica_server_evict(w.server, &pool_id);
	replica_door_free(w.door); /* nobody has it any more */
	struct uuid boot_id = an_id(3);
	w.door = replica_door_new(w.pool, &boot_id);
}

static void before_eviction(void)
{
	bg.r = opened(3, ENGINE);
	bg.other = remote_new();
	CHECK_OK(write_pattern(bg.r, 0, 4096, 1, 0));
	w.is_done = true;
}

static void after_eviction(void)
{
	struct replica *r = bg.r;
	CHECK_ERR(write_pattern(r, 0, 4096, 2, 0), OXE_CLOSED);
	CHECK_ERR(open_as(r, 3, ENGINE, NULL), OXE_NOTREADY);
	CHECK_ERR(replica_run(r, call_ping(0)), OXE_CLOSED);
	CHECK_ERR(open_as(bg.other, 3, ENGINE, NULL), OXE_NOTREADY);
	w.pool_is_away = false;
	CHECK_OK(open_as(r, 3, ENGINE, NULL));
	CHECK_OK(write_pattern(r, 0, 4096, 3, 0));
	r->ops->close(r);
	bg.other->ops->close(bg.other);
}

TEST(a_pool_that_is_about_to_be_closed_ends_its_sessions_and_is_opened_again)
{
	world_start(1, NULL, false);
	run_body(w.here, before_eviction);
	run_body(w.there, evict);
	run_body(w.here, after_eviction);
	world_end();
}

/* ---- who may connect ------------------------------------------------------------------------------------------------------------------ */

#define OTHER_SECRET "DHHC-1:00:MDc+RUxTWmFob3Z9hIuSmaCnrrW8w8rR2N/m7fT7AgkQFx4lLDM6QUhPVl1ka3J51wkKvA==:"

static void may_connect(void)
{
	struct replica *r = opened(3, ENGINE);
	CHECK_OK(write_pattern(r, 0, 4096, 1, 0));
	r->ops->close(r);
}

static void may_not_connect(void)
{
	struct replica *r = remote_new();
	CHECK_ERR(open_as(r, 3, ENGINE, NULL), OXE_CLOSED);
	CHECK(strlen(replica_remote_why(r)) > 0);
	if (getenv("TELL"))
		puts(replica_remote_why(r));
	CHECK_ERR(replica_run(r, call_ping(0)), OXE_CLOSED);
	r->ops->close(r);
}

/* The server has one secret, and wants TLS or not; the client has another, and comes by it or not. */
static void meet(const char *secret, bool is_required, const char *its_secret, bool its_tls, bool may)
{
	world_start(1, secret, is_required);
	w.options.secret = its_secret;
	w.options.tls = its_tls;
	run_body(w.here, may ? may_connect : may_not_connect);
	world_end();
}

TEST(who_has_the_clusters_secret_may_connect_and_nobody_else)
{
	meet(SECRET, false, SECRET, false, true);
	meet(SECRET, false, OTHER_SECRET, false, false);
	meet(SECRET, false, NULL, false, false);
	meet(NULL, false, SECRET, false, false); /* nor is a server believed that does not have it */
}

TEST(the_clusters_secret_is_good_for_tls_too_which_may_be_required)
{
	meet(SECRET, false, SECRET, true, true);
	meet(SECRET, true, SECRET, true, true);
	meet(SECRET, true, SECRET, false, false);
	meet(SECRET, false, OTHER_SECRET, true, false);
	meet(NULL, false, SECRET, true, false);
}

TEST(without_a_secret_nobody_comes_from_another_machine)
{
	is_strict = true;
	meet(NULL, false, NULL, false, false);
	is_strict = false;
}

/* ---- nonsense --------------------------------------------------------------------------------------------------------------------- */

static const struct replica_wire_version our_version = {{{REPLICA_WIRE_MAJOR}}, {{REPLICA_WIRE_MINOR}}};

/* Straight to the server, so on its node: a client would not send all that these tests do. */
static struct replica_session *session_new(void)
{
	return replica_session_new(w.server, replica_server_shard(w.server, &w.options.pool_id),
				   &w.options.pool_id, &w.options.volume_id, &w.server->secret);
}

static int ask(struct replica_session *s, const struct replica_wire_sqe *e, void *data, uint64_t len_bytes,
	       uint64_t *value)
{
	struct replica_wire_sqe sqe = *e;
	uint32_t answer_bytes;
	sqe.nsid = le32_of(1);
	const uint16_t status =
		replica_session_command(s, (void *)&sqe, data, (uint32_t)len_bytes, &answer_bytes, value);
	return !status							   ? 0
	       : replica_wire_status_is_ours(status)			   ? replica_wire_error_of(status)
	       : (status & ~NVME_STATUS_DNR) == NVME_STATUS_INVALID_OPCODE ? OXE_UNSUPPORTED
									   : OXE_INVAL;
}

static void names_a_lease(void)
{
	struct replica_session *s = session_new();
	struct replica_wire_sqe open = {
		.opcode = REPLICA_WIRE_OPEN, .value = le64_of(3), .id = {1}, .version = our_version};
	struct replica_wire_state state;
	uint64_t value;
	CHECK_OK(ask(s, &open, &state, sizeof(state), &value));
	for (uint64_t lease_ns = NS_PER_S; lease_ns <= 10 * NS_PER_S; lease_ns *= 10) {
		const struct replica_wire_sqe ping = {.opcode = REPLICA_WIRE_PING,
						      .value = le64_of(lease_ns)};
		fiber_sleep(3 * NS_PER_S);
		CHECK_ERR(ask(s, &ping, NULL, 0, &value), OXE_NOENT);
		CHECK_OK(ask(s, &open, &state, sizeof(state), &value));
		CHECK_EQ((le32_get(state.lease_wait_us) + 10000) / 50000, lease_ns == NS_PER_S ? 25 : 50);
	}
	replica_session_end(s);
}

TEST(a_ping_is_granted_the_lease_that_it_names_up_to_the_longest)
{
	world_start(1, NULL, false);
	run_body(w.there, names_a_lease);
	world_end();
}

static void earlier_primary(void)
{
	struct replica *r = opened(3, ENGINE);
	struct replica_session *s = session_new();
	struct replica_wire_sqe open = {
		.opcode = REPLICA_WIRE_OPEN, .value = le64_of(4), .id = {1}, .version = our_version};
	struct replica_wire_state state;
	uint64_t value;
	open.version.minor = le16_of(WIRE_MINOR_OLDEST_PEER - 1);
	CHECK_ERR(ask(s, &open, &state, sizeof(state), &value), OXE_VERSION);
	CHECK_EQ(value, REPLICA_WIRE_MAJOR | REPLICA_WIRE_MINOR << 16);
	CHECK_OK(write_pattern(r, 0, 4096, 1, 0));
	replica_session_end(s);
	r->ops->close(r);
}

TEST(a_primary_of_an_unsupported_minor_is_refused_and_fences_nobody)
{
	world_start(1, NULL, false);
	run_body(w.there, earlier_primary);
	world_end();
}

static void nonsense_client(void)
{
	struct replica *r = opened(3, ENGINE);
	struct replica_session *h = session_new();
	uint8_t *data = room(64 * KiB);
	uint64_t value, random = 1;
	struct replica_wire_sqe other = {.opcode = REPLICA_WIRE_OPEN, .version = {.major = le16_of(7)}};
	CHECK_ERR(ask(h, &other, data, 64, &value), OXE_VERSION); /* whatever it has room for */
	CHECK_EQ(value, REPLICA_WIRE_MAJOR | REPLICA_WIRE_MINOR << 16);
	CHECK_ERR(ask(h, &(struct replica_wire_sqe){.opcode = 0xf0}, NULL, 0, &value), OXE_UNSUPPORTED);
	CHECK_ERR(ask(h, &(struct replica_wire_sqe){.opcode = REPLICA_WIRE_INTENTS_SET + 2}, data, 8, &value),
		  OXE_UNSUPPORTED); /* both ways at once */
	CHECK_ERR(ask(h, &(struct replica_wire_sqe){.opcode = REPLICA_WIRE_CREATE}, data, 92, &value),
		  OXE_INVAL);
	CHECK_ERR(ask(h, &(struct replica_wire_sqe){.opcode = REPLICA_WIRE_PING}, NULL, 0, &value),
		  OXE_CLOSED);
	CHECK_ERR(ask(h, &(struct replica_wire_sqe){.opcode = REPLICA_WIRE_SEAL}, data, 64, &value),
		  OXE_CLOSED);
	for (unsigned i = 0; i < 3000; i++) {
		struct replica_wire_sqe e;
		random = hash_u64(random);
		for (size_t at = 0; at < sizeof(e); at++)
			((uint8_t *)&e)[at] = (uint8_t)(hash_u64(random + at));
		e.opcode = random % 3 ? (uint8_t)(0x80 + random / 3 % 0x20) : (uint8_t)random;
		if (e.opcode == NVME_FABRICS || e.opcode == REPLICA_WIRE_OPEN)
			continue;
		uint64_t len_bytes = (e.opcode & 3) && (e.opcode & 3) != 3 ? random / 1024 % (64 * KiB) : 0;
		int err = ask(h, &e, data, len_bytes, &value);
		if (!err || err == OXE_INDOUBT || err == OXE_NOTREADY) /* it never opened the copy */
			test_fail(__FILE__, __LINE__, "command %02x with %llu bytes: %s", e.opcode,
				  (unsigned long long)len_bytes, err_name(err));
	}
	CHECK_OK(replica_run(r, call_ping(0))); /* nobody noticed */
	CHECK_OK(write_pattern(r, 0, 4096, 1, 0));
	replica_session_end(h);
	r->ops->close(r);
	free(data);
}

TEST(a_client_that_talks_nonsense_is_refused_and_others_do_not_notice)
{
	world_start(1, NULL, false);
	run_body(w.there, nonsense_client);
	world_end();
}

static void malformed_commands(void)
{
	static const struct {
		uint8_t opcode;
		uint32_t data_bytes;
		uint64_t value;
	} commands[] = {
		{NVME_IO_READ, 1024}, /* of one sector */
		{NVME_IO_WRITE, 1024},
		{REPLICA_WIRE_CREATE, sizeof(struct replica_wire_spec)}, /* names without an end */
		{REPLICA_WIRE_SEAL, sizeof(struct replica_wire_name)},
		{REPLICA_WIRE_LAYER_RENAME, sizeof(struct replica_wire_name)},
		{REPLICA_WIRE_FILL_SEAL, sizeof(struct replica_wire_name)},
		{REPLICA_WIRE_CHECKSUMS, 6},
		{REPLICA_WIRE_HASHES, 20},
		{REPLICA_WIRE_RAW_READ, 512},
		{REPLICA_WIRE_KEEP, 4, POOL_NOTE_KINDS},
		{REPLICA_WIRE_KEEP, 4, (uint64_t)5 << 32},
		{REPLICA_WIRE_KEEP, 4096, (uint64_t)(POOL_NOTE_BYTES_MAX + 1) << 32},
	};
	struct replica_session *s = session_new();
	union {
		struct nvme_sqe sqe;
		struct replica_wire_sqe wire;
	} e = {.wire = {.opcode = REPLICA_WIRE_OPEN, .value = le64_of(3), .id = {1}}};
	uint8_t *data = room(64 * KiB);
	uint32_t answer_bytes;
	uint64_t result;
	e.wire.version = our_version;
	e.sqe.nsid = le32_of(1);
	CHECK_EQ(replica_session_command(s, &e.sqe, data, 64 * KiB, &answer_bytes, &result), 0);
	for (size_t i = 0; i < ARRAY_COUNT(commands); i++) {
		e.wire = (struct replica_wire_sqe){.opcode = commands[i].opcode,
						   .value = le64_of(commands[i].value)};
		e.sqe.nsid = le32_of(1);
		memset(data, 'x', 4096);
		CHECK_EQ(replica_session_command(s, &e.sqe, data, commands[i].data_bytes, &answer_bytes,
						 &result),
			 NVME_STATUS_INVALID_FIELD | NVME_STATUS_DNR);
		CHECK_EQ(answer_bytes, 0);
	}
	e.sqe = (struct nvme_sqe){.opcode = NVME_IO_READ, .nsid = le32_of(1)};
	CHECK_EQ(replica_session_command(s, &e.sqe, data, 512, &answer_bytes, &result),
		 replica_wire_status_of(OXE_NOENT));
	CHECK_EQ(answer_bytes, 0); /* what lay in the buffer is not sent */

	struct replica_wire_spec spec = {.size_bytes = le64_of(5 * GiB), .name = {"v"}};
	memcpy(spec.id, w.options.volume_id.b, sizeof(spec.id));
	e.sqe = (struct nvme_sqe){.opcode = REPLICA_WIRE_CREATE, .nsid = le32_of(1)};
	CHECK_EQ(replica_session_command(s, &e.sqe, &spec, sizeof(spec), &answer_bytes, &result), 0);
	replica_session_end(s);
	free(data);
}

TEST(malformed_commands_are_refused_and_leave_their_session_usable)
{
	world_start(1, NULL, false);
	run_body(w.there, malformed_commands);
	world_end();
}

/* A server of our own making, in place of the real one. */
static struct {
	uint64_t random;
	uint32_t commands;
	bool opens_well;
	uint16_t minor;
	bool has_old_pool;
} liar;

static uint16_t lie(const struct nvme_sqe *sqe, void *data, uint32_t data_bytes, uint32_t *answer_bytes,
		    uint64_t *result)
{
	liar.commands++;
	liar.random = hash_u64(liar.random);
	if (sqe->opcode == REPLICA_WIRE_OPEN && liar.opens_well) {
		struct replica_wire_state state = {
			.major = le16_of(1), .minor = le16_of(liar.minor), .flags = REPLICA_WIRE_EXISTS};
		state.list_flags = liar.has_old_pool ? 0 : REPLICA_WIRE_CAN_LIST;
		state.size_bytes = le64_of(VOLUME_BYTES);
		state.lba_bytes = le32_of(512);
		memcpy(data, &state, sizeof(state));
		*answer_bytes = sizeof(state);
		return 0;
	}
	for (uint32_t i = 0; i < data_bytes; i++)
		((uint8_t *)data)[i] = (uint8_t)hash_u64(liar.random + i);
	*answer_bytes = data_bytes ? (uint32_t)(liar.random % (data_bytes + 1)) : 0;
	*result = liar.random % 3 ? liar.random % 40 : liar.random;
	return liar.random % 4 ? 0 : (uint16_t)(liar.random >> 17);
}

static void liar_serve(void *arg)
{
	struct nvmf_foreign foreign = channel_double_service(lie);
	(void)arg;
	w.engines = engines_new(rt_current());
	w.nvmf = nvmf_server_new(w.engines, &(struct nvmf_options){.foreign = &foreign});
	CHECK_OK(nvmf_server_listen(w.nvmf, "tcp:0.0.0.0:4420", NULL));
	w.is_up = true;
}

static void liar_unserve(void *arg)
{
	(void)arg;
	nvmf_server_close(w.nvmf);
	engines_free(w.engines);
	w.is_down = true;
}

/* Whatever it says, no more than what there is room for is taken, and what is not an answer ends the session. */
static void believe_nothing(void)
{
	struct replica *r = remote_new();
	struct replica_layer layers[8];
	struct vol_extent extents[8];
	uint32_t crcs[8];
	size_t count, filled;
	for (unsigned i = 0; i < 800; i++) {
		liar.opens_well = i % 4;
		int err = open_as(r, 3, ENGINE, NULL);
		CHECK(err || liar.opens_well);
		if (err)
			continue;
		err = replica_run(r, call_layers(layers, 8, &count, &filled));
		CHECK(err || (count <= 8 && filled <= count));
		err = replica_run(r, call_layer_extents(NULL, NULL, 4096, MiB, extents, 8, &count));
		CHECK(err || (count > 0 && count <= 8 && extents[0].offset_bytes == 4096));
		(void)!replica_run(r, call_layer_checksums(NULL, 0, 8 * 4096, crcs));
		(void)!read_some(r, LAYER, 65536);
		(void)!read_some(r, 0, 65536);
		(void)!replica_run(r, call_ping(0));
		(void)!replica_run(r, call_flush());
		(void)!write_pattern(r, 0, 65536, 1, 0);
	}
	r->ops->close(r);
}

static void liar_meet(void (*client)(void), uint16_t minor)
{
	free(w.story);
	memset(&w, 0, sizeof(w));
	liar = (typeof(liar)){.random = 1, .opens_well = true, .minor = minor};
	channel_peers_init(&w.channels);
	w.sim = sim_new(1);
	w.there = sim_node_new(w.sim, "there");
	w.here = sim_node_new(w.sim, "here");
	w.options = (struct replica_remote_options){.address = ADDRESS,
						    .pool_id = an_id(POOL_ID),
						    .volume_id = an_id(VOLUME_ID),
						    .channels = &w.channels};
	fiber_spawn_big(sim_node_start(w.there), "serve", liar_serve, NULL);
	CHECK_EQ(sim_run(w.sim, &w.is_up, UINT64_MAX), SIM_DONE);
	sim_node_start(w.here);
	run_body(w.here, client);
	fiber_spawn_big(sim_node_rt(w.there), "unserve", liar_unserve, NULL);
	CHECK_EQ(sim_run(w.sim, &w.is_down, UINT64_MAX), SIM_DONE);
	CHECK_EQ(sim_run(w.sim, NULL, UINT64_MAX), SIM_DONE);
	sim_node_stop(w.here);
	sim_node_stop(w.there);
	sim_free(w.sim);
}

TEST(a_server_that_talks_nonsense_is_not_believed)
{
	liar_meet(believe_nothing, REPLICA_WIRE_MINOR);
	CHECK(liar.commands > 800);
}

static void old_pool_refuse(void)
{
	struct replica *r = remote_new();
	liar.has_old_pool = true;
	CHECK_ERR(open_as(r, 3, ENGINE, NULL), OXE_VERSION);
	CHECK(strstr(replica_remote_why(r), "its pool has format 3"));
	CHECK_ERR(write_pattern(r, 0, 4096, 1, 0), OXE_CLOSED);
	liar.has_old_pool = false;
	CHECK_OK(open_as(r, 3, ENGINE, NULL));
	r->ops->close(r);
}

TEST(a_replica_that_cannot_keep_a_list_is_refused)
{
	liar_meet(old_pool_refuse, REPLICA_WIRE_MINOR);
}

static void earlier_server_refuse(void)
{
	struct replica *r = remote_new();
	CHECK_ERR(open_as(r, 3, ENGINE, NULL), OXE_VERSION);
	CHECK(strstr(replica_remote_why(r), "uses replication protocol 1.10;"));
	CHECK_ERR(write_pattern(r, 0, 4096, 1, 0), OXE_CLOSED);
	r->ops->close(r);
}

TEST(a_server_of_an_unsupported_minor_gets_nothing_but_an_open)
{
	liar_meet(earlier_server_refuse, 10);
	CHECK_EQ(liar.commands, 1);
}

/* ---- order ------------------------------------------------------------------------------------------------------------------------ */

static void late_intents(void)
{
	struct replica_session *s = session_new();
	struct replica_wire_sqe e = {.opcode = REPLICA_WIRE_OPEN, .nsid = le32_of(1), .value = le64_of(3)};
	struct replica_wire_state state;
	struct replica_wire_spec spec = {.size_bytes = le64_of(VOLUME_BYTES), .name = {"~copy"}};
	struct replica_regions regions = {{0}};
	uint32_t answer_bytes;
	uint64_t result;
	e.version = our_version;
	e.id[0] = 1;
	CHECK_EQ(replica_session_command(s, (void *)&e, &state, sizeof(state), &answer_bytes, &result), 0);
	e.opcode = REPLICA_WIRE_CREATE;
	memcpy(spec.id, w.options.volume_id.b, sizeof(spec.id));
	CHECK_EQ(replica_session_command(s, (void *)&e, &spec, sizeof(spec), &answer_bytes, &result), 0);
	e.opcode = REPLICA_WIRE_INTENTS_SET;
	for (unsigned number = 2; number > 0; number--) { /* the second came first */
		e.value = le64_of(number);
		regions.bits[0] = (uint8_t)number;
		CHECK_EQ(replica_session_command(s, (void *)&e, &regions, sizeof(regions), &answer_bytes,
						 &result),
			 0);
	}
	e.opcode = REPLICA_WIRE_OPEN;
	e.value = le64_of(4);
	CHECK_EQ(replica_session_command(s, (void *)&e, &state, sizeof(state), &answer_bytes, &result), 0);
	CHECK_EQ(state.intents.bits[0], 2);
	replica_session_end(s);
}

TEST(of_sets_of_intents_that_overtake_each_other_the_one_made_last_decides)
{
	world_start(1, NULL, false);
	run_body(w.there, late_intents);
	world_end();
}
