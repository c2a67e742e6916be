/*
 * pool_crash_test.c: short stories with a power cut before every write of the disk, which loses any one of the writes that were not flushed, or all of them.
 * Each is told once as it is, and once with the rule left out that prevents a loss: the simulator's own workload meets that by rare seeds only.
 *
 *     undone      a failed write is taken back: not before the version that returns is durable
 *     flattened   a clone copies what it sees of its origin, and lets go of it: not before the copies are durable
 *     moved       a merge moves a cluster, and a durable write follows into it
 *
 * And two without a power cut: a cluster is given back while a slow read of it is under way, and nobody else writes there until that has ended; and
 * a record in which a bit has flipped is not believed.
 */
#include "sim/machine.h"
#include "sim/pool/pool_mutants.h"
#include "sim/pool/pool_story_test.h"

#define MOMENTS_MAX 100u

static const struct uuid volume_id = {{0x0b, 0x10, 1, 0, 0, 0, 0x40, 0, 0x80}};
static const struct uuid clone_id = {{0x0b, 0x10, 2, 0, 0, 0, 0x40, 0, 0x80}};
static const struct uuid snapshot_id = {{0x0b, 0x10, 4, 0, 0, 0, 0x40, 0, 0x80}};

enum { OLD = 1, NEW, LATER };

struct life {
	struct machine m;
	struct sim_disk *disk;
	struct pool *pool;
	const struct story *story;
	uint64_t promised; /* the tag that a block has to have from now on; 0: nothing was said */
	bool is_harmed;
	unsigned moment_count;
	struct moment {
		struct sim_frozen *disk;
		uint64_t promised;
	} moments[MOMENTS_MAX];
};

struct story {
	void (*before)(struct life *l), (*meanwhile)(struct life *l);
	bool (*is_harmed)(struct life *l);
};

static void moment_keep(void *ctx, struct sim_disk *disk)
{
	struct life *l = ctx;
	CHECK(l->moment_count < MOMENTS_MAX);
	l->moments[l->moment_count++] = (struct moment){sim_disk_freeze(disk), l->promised};
}

static void story_main(void *arg)
{
	struct life *l = arg;
	format();
	CHECK_OK(pool_try_open(&l->pool));
	l->story->before(l);
	settle(l->pool);
	sim_disk_watch(l->disk, moment_keep, l);
	l->story->meanwhile(l);
	sim_disk_watch(l->disk, NULL, NULL);
	CHECK_OK(pool_close(l->pool));
}

static void look_main(void *arg)
{
	struct life *l = arg;
	CHECK_OK(pool_try_open(&l->pool));
	l->is_harmed = l->story->is_harmed(l);
	CHECK_OK(pool_close(l->pool));
}

/* lost: which of the writes that were not flushed; as many as there are: all. */
static bool does_harm(const struct story *story, const struct moment *at, size_t lost)
{
	size_t count = sim_frozen_unflushed(at->disk);
	uint8_t *fates = mem_alloc(count + 1);
	for (size_t i = 0; i < count; i++)
		fates[i] = i == lost || lost == count ? SIM_LOST : SIM_KEPT;
	struct life l = {.m = machine_begin(1), .story = story, .promised = at->promised};
	l.disk = sim_disk_fork_power_cut(l.m.node, DISK, at->disk, fates);
	machine_run(&l.m, look_main, &l);
	machine_end(&l.m);
	free(fates);
	return l.is_harmed;
}

static unsigned harm_of_power_cuts(const struct story *story, unsigned mutant)
{
	unsigned cuts = 0, harm = 0;
	mutant_active = mutant;
	struct life l = {.m = machine_begin(1), .story = story};
	l.disk = sim_disk_new(l.m.node, DISK, DISK_BYTES, 4096);
	machine_run(&l.m, story_main, &l);
	machine_end(&l.m);
	for (unsigned m = 0; m < l.moment_count; m++) {
		for (size_t lost = 0; lost <= sim_frozen_unflushed(l.moments[m].disk); lost++, cuts++)
			harm += does_harm(story, &l.moments[m], lost);
		sim_frozen_free(l.moments[m].disk);
	}
	mutant_active = 0;
	printf("   %u power cuts, %u did harm\n", cuts, harm);
	return harm;
}

/* ---- a failed write that is taken back ---- */

static void old_write(struct life *l)
{
	volume_make(l->pool, &volume_id, "v");
	block_write(l->pool, &volume_id, 0, OLD);
}

static void write_fails_over_a_cached_one(struct life *l)
{
	alignas(POOL_BLOCK_BYTES) static uint8_t data[POOL_BLOCK_BYTES];
	struct vol *vol;
	CHECK_OK(vol_open(l->pool, &volume_id, &vol));
	value_fill(data, 0, BLOCK_SECTORS, NEW);
	CHECK_OK(vol_write(vol, data, 0, sizeof(data), 0));
	sim_disk_faults(l->disk)->fail_write_nth = 1;
	value_fill(data, 0, BLOCK_SECTORS, LATER);
	CHECK_ERR(vol_write(vol, data, 0, sizeof(data), 0), OXE_IO);
	CHECK_OK(vol_flush(vol));
	vol_close(vol);
}

static bool block_has_no_version(struct life *l)
{
	for (uint64_t tag = OLD; tag <= LATER; tag++)
		if (block_is(l->pool, &volume_id, 0, tag) == IS_RIGHT)
			return false;
	return true;
}

TEST(a_failed_write_leaves_a_version_of_its_block_whenever_the_power_goes)
{
	static const struct story undone = {old_write, write_fails_over_a_cached_one, block_has_no_version};
	CHECK_EQ(harm_of_power_cuts(&undone, 0), 0);
	CHECK(harm_of_power_cuts(&undone, 2704) > 0);
}

/* ---- a clone that is flattened ----------------------------------------------------------------------------------------------- */

#define FLAT_CLUSTERS 4u

static void clone_make(struct life *l)
{
	struct volume_spec clone = {.id = clone_id, .name = "c"};
	volume_make(l->pool, &volume_id, "v");
	for (unsigned i = 0; i < FLAT_CLUSTERS; i++)
		block_write(l->pool, &volume_id, i * CLUSTER_BLOCKS, OLD);
	CHECK_OK(snapshot_create(l->pool, &volume_id, &snapshot_id, "s", NULL));
	CHECK_OK(volume_clone(l->pool, &clone, &snapshot_id, false));
}

static void clone_flatten(struct life *l)
{
	CHECK_OK(volume_flatten(l->pool, &clone_id, true));
	CHECK_OK(pool_jobs_wait(l->pool));
}

static bool clone_lacks_something(struct life *l)
{
	bool lacks = false;
	for (unsigned i = 0; i < FLAT_CLUSTERS; i++)
		lacks |= block_is(l->pool, &clone_id, i * CLUSTER_BLOCKS, OLD) != IS_RIGHT;
	return lacks;
}

static const struct story flattened = {clone_make, clone_flatten, clone_lacks_something};

TEST(a_clone_that_is_flattened_has_everything_whenever_the_power_goes)
{
	CHECK_EQ(harm_of_power_cuts(&flattened, 0), 0);
}

TEST(it_is_seen_when_it_lets_go_of_its_origin_before_the_copies_are_durable)
{
	CHECK(harm_of_power_cuts(&flattened, 13) > 0);
}

/* ---- a durable write where a merge has moved a cluster ------------------------------------------------------------------------ */

#define ABOVE 10u /* one block of the head, beside seven below: it is copied down, and the cluster moves up */

static void cluster_share(struct life *l)
{
	volume_make(l->pool, &volume_id, "v");
	for (unsigned i = 0; i < 7; i++)
		block_write(l->pool, &volume_id, i, OLD);
	CHECK_OK(snapshot_create(l->pool, &volume_id, &snapshot_id, "s", NULL));
	block_write(l->pool, &volume_id, ABOVE, NEW);
}

static void cluster_move(struct life *l)
{
	CHECK_OK(snapshot_delete(l->pool, &snapshot_id));
	CHECK_OK(pool_jobs_wait(l->pool));
	block_write(l->pool, &volume_id, ABOVE, LATER);
	l->promised = LATER;
	CHECK_OK(pool_checkpoint(l->pool));
}

static bool durable_write_is_lost(struct life *l)
{
	return l->promised && block_is(l->pool, &volume_id, ABOVE, l->promised) != IS_RIGHT;
}

static const struct story moved = {cluster_share, cluster_move, durable_write_is_lost};

TEST(a_durable_write_into_a_cluster_that_a_merge_has_just_moved_is_there_whenever_the_power_goes)
{
	CHECK_EQ(harm_of_power_cuts(&moved, 0), 0);
}

/* ---- a cluster that is given back under a slow read ---------------------------------------------------------------------------- */

#define SLOW_NS (30 * NS_PER_S)
#define SEEDS	4u /* by its seed a device looks at the data when the read comes, or when it is answered */

static void slow_read(void *arg)
{
	struct life *l = arg;
	l->is_harmed = block_is(l->pool, &volume_id, 0, OLD) != IS_RIGHT;
	l->promised = 0;
}

/* Until there is no more. Twice, and the second time every cluster that is free has its turn. */
static void rest_write(struct life *l)
{
	static _Alignas(4096) uint8_t data[POOL_BLOCK_BYTES];
	struct vol *vol;
	CHECK_OK(vol_open(l->pool, &clone_id, &vol));
	CHECK_OK(vol_zero(vol, 0, vol_info(vol)->size_bytes, 0));
	CHECK_OK(vol_flush(vol));
	value_fill(data, 0, BLOCK_SECTORS, LATER);
	for (uint64_t i = 0; vol_write(vol, data, i * POOL_CLUSTER_BYTES, sizeof(data), 0) == 0; i++)
		;
	vol_close(vol);
}

static void given_back_main(void *arg)
{
	struct life *l = arg;
	struct volume_spec other = {.id = clone_id, .name = "c", .size_bytes = 256 * MiB};
	struct vol *vol;
	format();
	CHECK_OK(pool_try_open(&l->pool));
	volume_make(l->pool, &volume_id, "v");
	block_write(l->pool, &volume_id, 0, OLD);
	CHECK_OK(volume_create(l->pool, &other));
	CHECK_OK(vol_open(l->pool, &volume_id, &vol));
	rest_write(l);
	sim_disk_faults(l->disk)->stall_ns = SLOW_NS;
	sim_disk_faults(l->disk)->stall_one_in = 1;
	l->promised = OLD;
	fiber_spawn_big(rt_current(), "read", slow_read, l);
	fiber_yield();
	sim_disk_faults(l->disk)->stall_one_in = 0;
	CHECK_OK(vol_zero(vol, 0, POOL_CLUSTER_BYTES, 0));
	rest_write(l);
	while (l->promised)
		fiber_sleep(NS_PER_MS);
	vol_close(vol);
	CHECK_OK(pool_close(l->pool));
}

static unsigned slow_reads_harmed(unsigned mutant)
{
	unsigned harmed = 0;
	mutant_active = mutant;
	for (uint64_t seed = 1; seed <= SEEDS; seed++) {
		struct life l = {.m = machine_begin(seed)};
		l.disk = sim_disk_new(l.m.node, DISK, DISK_BYTES, 4096);
		machine_run(&l.m, given_back_main, &l);
		machine_end(&l.m);
		harmed += l.is_harmed;
	}
	mutant_active = 0;
	return harmed;
}

TEST(a_slow_read_never_finds_what_another_volume_writes_where_its_cluster_was)
{
	CHECK_EQ(slow_reads_harmed(0), 0);
}

TEST(it_is_seen_when_a_cluster_is_used_again_under_a_read)
{
	CHECK(slow_reads_harmed(33) > 0);
}

/* ---- a bit that flips in a record ---------------------------------------------------------------------------------------------- */

#define NAME "wwwwwwww"

static void renamed_main(void *arg)
{
	struct life *l = arg;
	format();
	CHECK_OK(pool_try_open(&l->pool));
	volume_make(l->pool, &volume_id, "v");
	settle(l->pool);
	CHECK_OK(volume_rename(l->pool, &volume_id, NAME));
	l->moments[l->moment_count++].disk = sim_disk_freeze(l->disk);
	CHECK_OK(pool_close(l->pool));
}

/* In the only place that has it. */
static void name_damage(struct sim_disk *disk)
{
	uint8_t block[POOL_BLOCK_BYTES];
	for (uint64_t at = 0; at < DISK_BYTES; at += sizeof(block)) {
		sim_disk_peek(disk, block, sizeof(block), at);
		const uint8_t *name = memmem(block, sizeof(block), NAME, strlen(NAME));
		if (name)
			sim_disk_flip_bit(disk, at + (uint64_t)(name - block), 0);
	}
}

static void name_look(void *arg)
{
	struct life *l = arg;
	struct volume_info info;
	CHECK_OK(pool_try_open(&l->pool));
	CHECK_OK(volume_get(l->pool, &volume_id, &info));
	l->is_harmed = strcmp(info.name, "v") != 0 && strcmp(info.name, NAME) != 0;
	CHECK_OK(pool_close(l->pool));
}

static bool flipped_name_is_believed(unsigned mutant)
{
	struct life first = {.m = machine_begin(1)}, second = {.m = machine_begin(1)};
	first.disk = sim_disk_new(first.m.node, DISK, DISK_BYTES, 4096);
	machine_run(&first.m, renamed_main, &first);
	machine_end(&first.m);
	mutant_active = mutant;
	second.disk = sim_disk_fork_kill(second.m.node, DISK, first.moments[0].disk);
	name_damage(second.disk);
	machine_run(&second.m, name_look, &second);
	machine_end(&second.m);
	mutant_active = 0;
	sim_frozen_free(first.moments[0].disk);
	return second.is_harmed;
}

TEST(a_record_in_which_a_bit_has_flipped_is_not_believed)
{
	CHECK(!flipped_name_is_believed(0));
}

TEST(it_is_seen_when_the_journal_is_believed_without_its_checksums)
{
	CHECK(flipped_name_is_believed(23));
}
