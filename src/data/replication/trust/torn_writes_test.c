/* torn_writes_test.c: all replicas lose power under overwrites (V19). */
#include "doubles/mirror_world.h"

#define SECTORS	     (VOLUME_BYTES / 512)
#define VERSIONS_MAX 60

/* Each write fills its sectors with the next version. */
static struct overwrites {
	uint64_t trial, errors;
	enum { BLOCKS_STAY_WHOLE, BLOCKS_TEAR, BLOCKS_ROT } fault;
	uint8_t version, acknowledged[SECTORS], flushed[SECTORS];
	uint64_t written[SECTORS]; /* a bit for each version */
	bool is_over;
	struct rt_group fibers;
} overwrites;

/* In its own half: the same few sectors and blocks again and again, and long runs. */
static void overwriter(void *arg)
{
	struct world *w = the_world;
	struct overwrites *o = &overwrites;
	while (!o->is_over && o->version < VERSIONS_MAX) {
		const uint64_t kind = prng_below(&w->rng, 4), count = kind == 0	  ? 1
								      : kind == 1 ? SECTORS / 3
										  : 8;
		const uint64_t first = (uintptr_t)arg * SECTORS / 2 + prng_below(&w->rng, 3) * (kind ? 8 : 1);
		const uint8_t version = ++o->version;
		for (uint64_t s = first; s < first + count; s++)
			o->written[s] |= (uint64_t)1 << version;
		writes(w, first * 512, count * 512, version);
		memset(o->acknowledged + first, version, count);
	}
	group_done(&o->fibers);
}

static void overwrites_flusher(void *arg)
{
	struct world *w = arg;
	struct overwrites *o = &overwrites;
	uint8_t *covered = mem_alloc(SECTORS);
	for (fiber_sleep(prng_below(&w->rng, 20 * NS_PER_MS)); !o->is_over;
	     fiber_sleep(prng_below(&w->rng, 20 * NS_PER_MS))) {
		memcpy(covered, o->acknowledged, SECTORS);
		CHECK_OK(mirror_flush(w->m));
		if (!o->is_over)
			memcpy(o->flushed, covered, SECTORS);
	}
	free(covered);
	group_done(&o->fibers);
}

/* A quarter of the blocks with a writer's bytes, and on each disk another bit of them. */
static void data_rots_everywhere(struct world *w, uint32_t index)
{
	char path[20];
	disk_path(index, path);
	struct sim_disk *disk = sim_disk_find(w->node, path);
	for (uint64_t at = 0; at < DISK_BYTES; at += BLOCK) {
		uint8_t sector[512];
		sim_disk_peek(disk, sector, sizeof(sector), at);
		if (*sector && all_are(sector, sizeof(sector), *sector) && *sector <= VERSIONS_MAX &&
		    prng_one_in(&w->rng, 4))
			sim_disk_flip_bit(disk, at + 100, index);
	}
}

static void power_goes_under_overwrites(struct world *w)
{
	struct overwrites *o = &overwrites;
	struct sim_frozen *frozen[PLACES];
	*o = (struct overwrites){.trial = o->trial, .errors = o->errors, .fault = o->fault, .version = 1};
	prng_seed(&w->rng, o->trial);

	w->has_keepsakes = o->trial % 2;
	mirror_again(w);
	writes(w, 0, VOLUME_BYTES, 1);
	CHECK_OK(mirror_flush(w->m));
	memset(o->acknowledged, 1, SECTORS);
	memset(o->flushed, 1, SECTORS);
	group_init(&o->fibers);
	group_add(&o->fibers, 3);
	fiber_spawn_big(rt_current(), "first half", overwriter, (void *)0);
	fiber_spawn_big(rt_current(), "second half", overwriter, (void *)1);
	fiber_spawn_big(rt_current(), "flusher", overwrites_flusher, w);
	w->power_cut_tears = o->fault == BLOCKS_TEAR;
	fiber_sleep(prng_below(&w->rng, 40 * NS_PER_MS));
	disks_freeze(w, frozen);
	o->is_over = true;
	w->swaps_are_in_doubt = true; /* the metastore must not hear of what follows */
	group_wait(&o->fibers);
	const size_t kept[] = {KEPT_BY_CHANCE, KEPT_BY_CHANCE, SIZE_MAX, 1};
	power_went(w, frozen, kept[prng_below(&w->rng, ARRAY_COUNT(kept))], KEPT_BY_CHANCE);

	for (uint32_t i = 0; o->fault == BLOCKS_ROT && i < w->copies; i++)
		data_rots_everywhere(w, i);

	uint8_t *data = aligned_alloc(BLOCK, BLOCK);
	w->swaps_are_in_doubt = false;
	serves(w);
	for (uint64_t first = 0; first < SECTORS; first += BLOCK / 512) {
		int err = mirror_read(w->m, data, first * 512, BLOCK);
		o->errors += err != 0;
		CHECK(!err || o->fault == BLOCKS_ROT);
		for (uint64_t s = first; !err && s < first + BLOCK / 512; s++) {
			const uint8_t *sector = data + (s - first) * 512;
			CHECK(all_are(sector, 512, *sector) && *sector >= o->flushed[s] &&
			      *sector <= VERSIONS_MAX);
			CHECK(*sector == 1 || o->written[s] >> *sector & 1);
		}
	}
	free(data);
}

static void power_cut_trials(int fault, uint64_t count)
{
	overwrites = (struct overwrites){.fault = fault};
	if (getenv("OXBOW_MUTANT")) /* the whole program is run for each planted bug, and none needs these */
		count = 1;
	for (; overwrites.trial < count; overwrites.trial += test_sweep_step())
		world_run(overwrites.trial % 3 ? 2 : 3, power_goes_under_overwrites);
}

TEST(a_power_cut_of_all_replicas_under_overwrites_leaves_no_block_undecided)
{
	power_cut_trials(BLOCKS_STAY_WHOLE, 90);
}

TEST(a_block_that_a_power_cut_tears_keeps_its_flushed_sectors)
{
	power_cut_trials(BLOCKS_TEAR, 20);
}

TEST(damage_on_all_replicas_does_not_pass_for_writes_that_a_power_cut_interrupted)
{
	crc_places = ~0u; /* under hashes the disks' parts would be put together */
	power_cut_trials(BLOCKS_ROT, 3);
	crc_places = 0;
	CHECK(overwrites.errors > 0);
}
