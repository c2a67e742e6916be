/*
 * reactor_cost.c: two volumes in two pools, on one reactor and on two, with the load made in the process, so that two cores are enough.
 *
 *     reactor_cost ROUNDS MILLISECONDS
 *
 * The pools are in memory and have checksums. Prints a line for each round of each operation: its name, and requests a second on one and on two.
 */
#include "base/prng.h"
#include "data/export/engine.h"
#include "data/store/pool_checksums.h"
#include "host/host.h"

#include <stdio.h>
#include <unistd.h>

#define POOL_BYTES   (256 * MiB)
#define VOLUME_BYTES (64 * MiB)
#define BLOCK_BYTES  4096u
#define DEPTH	     32u

static unsigned rounds;
static uint64_t round_ns;

struct client {
	_Alignas(RT_CACHE_LINE_BYTES) struct engine *engine;
	bool writes;
	uint64_t end_ns, requests;
	struct rt_group *running;
};

static void must(int err, const char *what)
{
	if (!err)
		return;
	fprintf(stderr, "reactor_cost: %s: %s\n", what, err_text(err));
	_exit(1);
}

static struct engine *volume_make(struct engines *set, struct rt *rt, const char *name)
{
	struct rt *control = rt_control(rt);
	struct pool_format_spec format = {.id = rt_random_uuid(control)};
	struct volume_spec spec = {
		.id = rt_random_uuid(control), .name = "volume", .size_bytes = VOLUME_BYTES};
	char path[64];
	struct rt_disk *disk;
	struct pool *pool;
	struct engine *e;
	snprintf(format.name, sizeof(format.name), "%s", name);
	snprintf(path, sizeof(path), "mem:%llu:%s", (unsigned long long)POOL_BYTES, name);
	must(rt_disk_open(control, path, 0, 0, &disk), path);
	must(pool_format(disk, &format, false), "format");
	rt_disk_move(disk, rt);
	must(pool_open(disk, NULL, &pool), "open");
	must(volume_create(pool, &spec), "create");
	engines_add_pool(set, pool);
	must(engine_open_volume(set, &spec.id, &e), "export");
	void *data = memset(mem_alloc_aligned(RT_IO_ALIGN, MiB), 1, MiB);
	for (uint64_t at = 0; at < VOLUME_BYTES; at += MiB)
		must(engine_write(e, data, at, MiB, 0), "fill");
	free(data);
	return e;
}

static void client_main(void *arg)
{
	struct client *c = arg;
	struct rt *rt = rt_current();
	struct prng rng;
	void *data = memset(mem_alloc_aligned(RT_IO_ALIGN, BLOCK_BYTES), 2, BLOCK_BYTES);
	prng_seed(&rng, rt_random_u64(rt));
	for (; rt_now_ns(rt) < c->end_ns; c->requests++) {
		uint64_t at = prng_below(&rng, VOLUME_BYTES / BLOCK_BYTES) * BLOCK_BYTES;
		must(c->writes ? engine_write(c->engine, data, at, BLOCK_BYTES, 0)
			       : engine_read(c->engine, data, at, BLOCK_BYTES),
		     "request");
	}
	free(data);
	fiber_move(rt_control(rt));
	group_done(c->running);
}

/* Requests a second, of both together. */
static double round_run(struct engine *a, struct engine *b, bool writes)
{
	struct rt_group running;
	uint64_t begin_ns = rt_now_exact_ns(rt_current());
	struct client clients[] = {{a, writes, begin_ns + round_ns, 0, &running},
				   {b, writes, begin_ns + round_ns, 0, &running}};
	group_init(&running);
	group_add(&running, 2 * DEPTH);
	for (unsigned i = 0; i < 2 * DEPTH; i++)
		rt_post(engine_reactor(clients[i % 2].engine), client_main, &clients[i % 2]);
	group_wait(&running);
	return (double)(clients[0].requests + clients[1].requests) * NS_PER_S /
	       (double)(rt_now_exact_ns(rt_current()) - begin_ns);
}

static void bench_main(void *control)
{
	struct engines *set = engines_new(control);
	struct engine *first = volume_make(set, rt_reactor(control, 1), "first");
	struct engine *beside = volume_make(set, rt_reactor(control, 1), "beside");
	struct engine *apart = volume_make(set, rt_reactor(control, 2), "apart");
	for (unsigned i = 0; i < 2 * rounds; i++) {
		bool writes = i % 2;
		double one = round_run(first, beside, writes), two = round_run(first, apart, writes);
		printf("%s %.0f %.0f\n", writes ? "write" : "read", one, two);
	}
	fflush(stdout);
	_exit(0);
}

int main(int argc, char **argv)
{
	if (argc != 3) {
		fprintf(stderr, "usage: reactor_cost ROUNDS MILLISECONDS\n");
		return 2;
	}
	rounds = (unsigned)strtoul(argv[1], NULL, 10);
	round_ns = strtoull(argv[2], NULL, 10) * NS_PER_MS;
	struct rt *control = host_rt_new(&(struct host_options){.data_reactors = 2});
	if (!control)
		return 1;
	fiber_spawn_big(control, "bench", bench_main, control);
	host_rt_run(control);
	return 0;
}
