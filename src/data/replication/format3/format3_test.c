/* format3_test.c: the write-intent bitmap (V6), and blocks that a power cut leaves torn or unverified (V19). */
#include "doubles/mirror_world.h"

/* ---- the write-intent bitmap ---- */

/* Else the next engine would not know that it may differ there. */
FORMAT_3_TEST(3, an_intent_that_a_lost_copy_has_not_noted_is_still_noted_in_the_others_when_it_is_put_out)
{
	uint64_t offset_bytes = VOLUME_BYTES / 2;
	uint32_t region = (uint32_t)(offset_bytes >> replica_region_shift(VOLUME_BYTES));
	writes(w, 0, BLOCK, 1);
	w->places[2].away = true;
	writes(w, offset_bytes, BLOCK, 2);
	CHECK(w->view.replicas[2].role == VIEW_ABSENT);
	CHECK(regions_has(&w->places[0].noted, region) && regions_has(&w->places[1].noted, region));
}

FORMAT_3_TEST(2, a_growth_that_makes_regions_larger_leaves_no_write_intent_of_the_old_size)
{
	struct mirror_status status;
	writes(w, 3 * MiB, BLOCK, 1);
	CHECK_OK(mirror_grow(w->m, 64 * GiB));
	mirror_status(w->m, &status);
	CHECK_EQ(status.intent_count, 0);
}

static void grow_far_and_count(void *arg)
{
	struct world *w = arg;
	CHECK_OK(mirror_grow(w->m, 64 * GiB));
	w->alone++;
}

FORMAT_3_TEST(2, write_intents_that_an_interrupted_growth_cleared_are_back_before_the_next_write)
{
	writes(w, 0, BLOCK, 1);
	w->checks_first_intent = true;
	w->places[1].answer[INTENTS] = OXE_CLOSED;
	fiber_spawn(rt_current(), "grow", grow_far_and_count, w);
	fiber_sleep(100 * NS_PER_MS);
	CHECK(w->places[1].away && !regions_has(&w->places[0].noted, 0));
	fiber_spawn(rt_current(), "write", write_and_count, w);
	fiber_sleep(100 * NS_PER_MS);
	w->places[1].answer[INTENTS] = 0;
	loses_power(w, 1, 0, 1); /* so the growth waits for a resync, and writes go on meanwhile */
	w->places[1].away = false;
	while (w->alone < 2)
		fiber_sleep(NS_PER_MS);
}

FORMAT_3_TEST(2, write_intents_that_one_replica_missed_are_sent_again_only_to_that_one)
{
	uint64_t calls = w->places[0].calls[INTENTS];
	w->places[1].answer[INTENTS] = OXE_CLOSED;
	fiber_spawn(rt_current(), "write", write_and_count, w);
	fiber_sleep(200 * NS_PER_MS);
	w->places[1].answer[INTENTS] = w->places[1].away = false;
	waits_for(w, one_alone_is_done);
	CHECK_EQ(w->places[0].calls[INTENTS], calls + 1);
	CHECK(regions_has(&w->places[1].noted, 0));
}

FORMAT_3_TEST(2, a_write_whose_intent_no_replica_has_room_for_gets_that_error)
{
	_Alignas(BLOCK) static const uint8_t data[BLOCK] = {1};
	w->places[0].answer[INTENTS] = w->places[1].answer[INTENTS] = OXE_NOSPC;
	CHECK_ERR(mirror_write(w->m, data, 0, BLOCK, 0), OXE_NOSPC);
	w->places[0].answer[INTENTS] = w->places[1].answer[INTENTS] = 0;
	CHECK(reads_as(w, 0, BLOCK, 0));
}

static bool no_intent_is_stored(struct world *w)
{
	static struct replica_state state;
	const struct uuid volume_id = an_id(VOLUME_ID);
	bool none = true;
	for (uint32_t i = 0; i < w->copies; i++) {
		struct replica *r = replica_local_new(w->places[i].door, &volume_id);
		CHECK_OK(replica_run(r, call_open(0, &(struct uuid){0}, &state)));
		r->ops->close(r);
		none &= regions_empty(&state.intents);
	}
	return none;
}

MIRROR_TEST(2, a_revert_that_a_power_cut_interrupted_leaves_no_write_intent)
{
	snapshot(w, LAYER, "s");
	writes(w, 0, CHUNK, 2);
	w->places[1].answer[REVERT] = OXE_BUSY;
	fiber_spawn(rt_current(), "revert", revert_alone, w);
	waits_for(w, view_goes_back);
	power_goes(w, 0, 0);
	w->places[1].answer[REVERT] = 0;
	serves(w);
	waits_for(w, no_intent_is_stored);
}

FORMAT_3_TEST(2, a_write_intent_that_one_replica_refused_is_cleared_on_the_other)
{
	_Alignas(BLOCK) static const uint8_t data[BLOCK] = {1};
	w->places[1].answer[INTENTS] = OXE_NOSPC;
	CHECK_ERR(mirror_write(w->m, data, 0, BLOCK, 0), OXE_NOSPC);
	w->places[1].answer[INTENTS] = 0;
	waits_for(w, no_intent_is_stored);
}

MIRROR_TEST(2, an_idle_volume_tries_again_to_clear_its_last_write_intent)
{
	writes(w, 0, BLOCK, 1);
	w->places[0].answer[FLUSH] = w->places[1].answer[FLUSH] = OXE_IO;
	fiber_sleep(60 * NS_PER_S);
	w->places[0].answer[FLUSH] = w->places[1].answer[FLUSH] = 0;
	fiber_sleep(5 * NS_PER_S);
	CHECK(no_intent_is_stored(w));
}

MIRROR_TEST(2, a_region_keeps_its_write_intent_while_it_cannot_be_flushed)
{
	struct mirror_status status;
	writes(w, 0, BLOCK, 1);
	w->places[0].answer[FLUSH] = w->places[1].answer[FLUSH] = OXE_IO;
	fiber_sleep(10 * NS_PER_S);
	mirror_status(w->m, &status);
	CHECK(w->places[0].calls[FLUSH] > 0 && status.intent_count == 1);
}

FORMAT_3_TEST(2, a_stream_has_its_intents_marked_ahead_and_scattered_writes_have_not)
{
	CHECK_OK(mirror_grow(w->m, 1024 * MiB));
	fiber_sleep(10 * NS_PER_S);
	for (uint64_t at = 512 * MiB; at < 552 * MiB; at += 2 * MiB)
		writes(w, at, BLOCK, 1);
	CHECK_EQ(regions_count(&w->places[0].noted), 20);
	fiber_sleep(10 * NS_PER_S);
	const uint64_t updates = w->places[0].calls[INTENTS];
	for (uint64_t at = 0; at < 256 * MiB; at += MiB)
		writes(w, at, BLOCK, 1);
	CHECK(w->places[0].calls[INTENTS] - updates <= 12);
	CHECK(regions_count(&w->places[0].noted) <= 256 + 64);
}

/* A disk may keep a younger write and lose an older one. */
FORMAT_3_TEST(2, what_was_written_is_flushed_before_a_copy_forgets_that_it_may_lack_it)
{
	char path[20];
	writes(w, 0, BLOCK, 1);
	CHECK_OK(mirror_flush(w->m));
	writes(w, 0, BLOCK, 2);
	disk_path(0, path);
	sim_disk_faults(sim_disk_find(w->node, path))->flush_ns = NS_PER_S;
	uint64_t noted = w->places[0].calls[INTENTS];
	while (w->places[0].calls[INTENTS] == noted)
		fiber_sleep(10 * NS_PER_MS);
	fiber_sleep(100 * NS_PER_MS); /* the note is written, and its flush under way */
	power_goes(w, 1, SIZE_MAX);
	waits_for(w, nobody_may_lack);
	CHECK(copy_reads_as(w, 0, 0, 2) && copy_reads_as(w, 1, 0, 2));
}

/* Regions noted once: an overwrite of what was written lately is one call and one device write a copy, as if nothing were noted. */
FORMAT_3_TEST(2, an_overwrite_of_what_is_warm_costs_each_copy_one_device_write_and_nothing_else)
{
	char path[20];
	uint64_t writes_before[2], calls_before[2][TOLD_VERBS], count = 200;
	writes(w, 0, MiB, 1);
	CHECK_OK(mirror_flush(w->m));
	for (uint32_t i = 0; i < 2; i++) {
		disk_path(i, path);
		CHECK_OK(pool_checkpoint(w->places[i].pool));
		writes_before[i] = sim_disk_counts(sim_disk_find(w->node, path))->writes;
		memcpy(calls_before[i], w->places[i].calls, sizeof(calls_before[i]));
	}
	for (uint64_t i = 0; i < count; i++)
		writes(w, i * BLOCK % MiB, BLOCK, 2);
	for (uint32_t i = 0; i < 2; i++) {
		disk_path(i, path);
		uint64_t made = sim_disk_counts(sim_disk_find(w->node, path))->writes - writes_before[i];
		CHECK(made >= count && made <= count + 1); /* the pool's own, after its checkpoint */
		CHECK_EQ(w->places[i].calls[WRITE] - calls_before[i][WRITE], count);
		CHECK_EQ(w->places[i].calls[INTENTS], calls_before[i][INTENTS]);
		CHECK_EQ(w->places[i].calls[FLUSH], calls_before[i][FLUSH]);
	}
}

/* ---- unverified and torn blocks ---- */

/* As a power cut leaves a block that matches nothing, or as the loss of its page of checksums does. */
static void rots_and_loses_its_checksum(struct world *w, uint32_t index, int value, uint32_t sum)
{
	uint64_t at = 0;
	char path[20];
	disk_path(index, path);
	struct sim_disk *disk = sim_disk_find(w->node, path);
	struct pool *pool = w->places[index].pool;
	CHECK_OK(mirror_flush(w->m));
	for (uint8_t found[BLOCK] = {0}; !all_are(found, BLOCK, value);)
		sim_disk_peek(disk, found, BLOCK, at += BLOCK);
	bit_flips(disk, at);
	const uint32_t cluster = (uint32_t)(at / POOL_CLUSTER_BYTES);
	struct checksum_page *p = checksum_page_get(pool->checksums, cluster / CHECKSUM_PAGE_CLUSTERS);
	checksum_page_set(p, cluster, at / BLOCK % CHECKSUM_BLOCKS, sum);
	checksum_page_unpin(p);
	CHECK_OK(pool_checksums_settle(pool));
}

static void each_has_an_unverified_block_in_a_snapshot(struct world *w)
{
	checksums_enable(w, 0);
	snapshot_of_two_marked(w);
	rots_and_loses_its_checksum(w, 0, 0xa7, CHECKSUM_INTERRUPTED);
	rots_and_loses_its_checksum(w, 1, 0xa8, CHECKSUM_INTERRUPTED);
}

FORMAT_3_TEST(2, two_replicas_with_different_unverified_blocks_in_a_snapshot_repair_each_other)
{
	each_has_an_unverified_block_in_a_snapshot(w);
	power_goes(w, SIZE_MAX, SIZE_MAX);
	serves(w);
	uint64_t epoch = w->view.epoch;
	scrubs(w);
	CHECK(scrubbed.repaired_bytes == 2 * BLOCK && scrubbed.left_bytes == 0);
	CHECK_EQ(w->view.epoch, epoch);
	power_goes(w, 0, 0);
	serves(w);
	CHECK(copy_snapshot_reads_as(w, 0, LAYER, 0, 0xa7) &&
	      copy_snapshot_reads_as(w, 1, LAYER, 5 * BLOCK, 0xa8));
}

FORMAT_3_TEST(2, an_older_release_neither_verifies_nor_takes_a_replacement)
{
	each_has_an_unverified_block_in_a_snapshot(w);
	w->places[1].answer[STORED_SUMS] = w->places[1].answer[REPLACE] = OXE_UNSUPPORTED;
	scrubs(w);
	CHECK_EQ(scrubbed.left_bytes, 2 * BLOCK);
	CHECK_EQ(w->places[0].calls[REPLACE], 0);
}

FORMAT_3_TEST(2, a_read_of_a_clone_replaces_a_shared_block_that_has_lost_its_checksum)
{
	checksums_enable(w, 0);
	snapshot_of_two_marked(w);
	becomes_a_clone(w, 2);
	waits_for(w, all_are_members);
	rots_and_loses_its_checksum(w, 0, 0xa7, CHECKSUM_UNKNOWN);
	CHECK(reads_as(w, 0, BLOCK, 0xa7));
	CHECK(copy_snapshot_reads_as(w, 0, LAYER, 0, 0xa7) && copy_reads_as(w, 0, 0, 3));
}

/* The first replica has lost a write, so its head still shows the snapshot's block. */
FORMAT_3_TEST(2, a_newer_write_does_not_replace_the_snapshot_block_of_a_replica_that_lost_it)
{
	uint8_t data[BLOCK];
	struct range range;
	struct vol *vol;
	const struct uuid id = an_id(VOLUME_ID);
	checksums_enable(w, 0);
	writes_two_marked(w);
	snapshot(w, LAYER, "one");
	rots_and_loses_its_checksum(w, 0, 0xa7, CHECKSUM_INTERRUPTED);
	writes(w, 9 * BLOCK, BLOCK, 2); /* the region has an intent */
	resync_blocks_lock(w->m, &range, 0, BLOCK, false);
	CHECK_OK(vol_open(w->places[1].pool, &id, &vol));
	CHECK_OK(vol_write(vol, memset(data, 0xa9, BLOCK), 0, BLOCK, 0));
	vol_close(vol);
	w->places[0].lost_power = w->places[0].was_lost = true;
	w->places[0].losses++;
	session_reopen(w->m->set->replicas[0]);
	fiber_sleep(NS_PER_S);
	CHECK(replicas_lacking(w->m));
	CHECK_OK(mirror_gate_enter(w->m));
	CHECK_EQ(repair_verified(w->m, 1, NULL, data, 0, BLOCK), 0);
	mirror_gate_leave(w->m);
	gate_range_unlock(w->m, &range);
	scrubs(w);
	CHECK(copy_snapshot_reads_as(w, 0, LAYER, 0, 0xa7) && copy_reads_as(w, 0, 0, 0xa9));
}

FORMAT_3_TEST(2, a_returning_replica_does_not_replace_a_block_that_has_lost_its_checksum)
{
	checksums_enable(w, 0);
	writes(w, 0, BLOCK, 0xa6);
	w->places[1].away = true;
	writes(w, 0, BLOCK, 0xa7);
	waits_for(w, one_is_out);
	rots_and_loses_its_checksum(w, 0, 0xa7, CHECKSUM_UNKNOWN);
	comes_back(w, 1);
	CHECK_ERR(read_err(w, 0), OXE_IO);
}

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

/* In its own half: the same few sectors and blocks again and again, and runs of more clusters than a page of checksums can mark. */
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
	checksums_enable(w, 0);
	for (uint32_t i = 0; i < w->copies; i++)
		CHECK_OK(pool_checksums_settle(w->places[i].pool));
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
	power_cut_trials(BLOCKS_ROT, 3);
	CHECK(overwrites.errors > 0);
}

FORMAT_3_TEST(2, a_stale_replica_does_not_confirm_what_a_lost_write_has_left)
{
	uint8_t old[BLOCK];
	uint64_t at = 0;
	struct sim_disk *disk = sim_disk_find(w->node, "/dev/sda");
	checksums_enable(w, 0);
	writes(w, 0, BLOCK, 0xa6);
	w->places[1].away = true;
	writes(w, 0, BLOCK, 0xa7);
	waits_for(w, one_is_out);
	writes(w, 0, BLOCK, 0xa8);
	CHECK_OK(mirror_flush(w->m));
	for (uint8_t found[BLOCK] = {0}; !all_are(found, BLOCK, 0xa8);)
		sim_disk_peek(disk, found, BLOCK, at += BLOCK);
	sim_disk_poke(disk, memset(old, 0xa7, BLOCK), BLOCK, at);
	power_goes(w, SIZE_MAX, SIZE_MAX);
	serves(w);
	comes_back(w, 1);
	waits_for(w, all_are_members);
	CHECK_EQ(w->m->repair->unverified_accepted, 1); /* so it was reported */
}

static uint64_t flushes_for(struct world *w, void (*change)(struct world *w))
{
	CHECK_OK(mirror_flush(w->m));
	writes(w, 0, BLOCK, 2);
	const uint64_t flushes = w->places[0].calls[FLUSH];
	change(w);
	return w->places[0].calls[FLUSH] - flushes;
}

static void writes_next_block(struct world *w)
{
	writes(w, BLOCK, BLOCK, 3);
}

static void stores_zeroes(struct world *w)
{
	CHECK_OK(mirror_zero(w->m, 0, BLOCK, VOL_NO_HOLE));
}

FORMAT_3_TEST(2, stored_zeroes_count_as_an_overwrite_also_in_pools_that_have_just_gained_checksums)
{
	w->expects_checksums = true;
	mirror_again(w);
	for (uint32_t i = 0; i < w->copies; i++)
		CHECK_OK(pool_checksums_enable(w->places[i].pool));
	CHECK_EQ(flushes_for(w, writes_next_block), 0);
	CHECK_EQ(flushes_for(w, stores_zeroes), 1);
}

/* Block 0 is flushed, and after a power cut both disks return the same wrong bytes. Only another region was being written. */
MIRROR_TEST(2, equal_damage_on_two_disks_is_no_write_where_none_was_under_way)
{
	checksums_enable(w, 0);
	writes_two_marked(w);
	CHECK_OK(mirror_flush(w->m));
	fiber_sleep(60 * NS_PER_S);
	writes(w, VOLUME_BYTES - BLOCK, BLOCK, 2);
	disk_rots(w, 0, 0xa7);
	disk_rots(w, 1, 0xa7);
	power_goes(w, SIZE_MAX, SIZE_MAX);
	serves(w);
	uint32_t sum;
	struct vol *vol;
	const struct uuid id = an_id(VOLUME_ID);
	CHECK_OK(vol_open(w->places[0].pool, &id, &vol));
	CHECK_OK(vol_unverified(vol, 0, BLOCK, &sum));
	vol_close(vol);
	CHECK_EQ(sum, 0);
	CHECK_ERR(read_err(w, 0), OXE_IO);
}

static void first_loses_its_log_and_second_its_power(struct world *w)
{
	checksums_enable(w, 0);
	for (uint32_t i = 0; i < w->copies; i++)
		CHECK_OK(pool_checksums_settle(w->places[i].pool));
	writes(w, 0, BLOCK, 0xa6);
	CHECK_OK(mirror_flush(w->m));
	writes(w, 0, BLOCK, 0xa7);
	w->places[0].stays_up = true;
	power_goes(w, SIZE_MAX, 0);
	serves(w);
	CHECK(reads_as(w, 0, BLOCK, 0xa7));
	CHECK_EQ(w->m->repair->unverified_accepted, 0); /* the checksum journal has it */
	both_have_it(w, 0xa7);
}

MIRROR_TEST(2, an_acknowledged_write_whose_log_is_lost_does_not_give_way_to_the_version_before)
{
	first_loses_its_log_and_second_its_power(w);
}

MIRROR_TEST(2, an_earlier_power_cut_does_not_let_an_acknowledged_write_give_way_either)
{
	checksums_enable(w, 0);
	writes(w, MiB, BLOCK, 1);
	power_goes(w, SIZE_MAX, SIZE_MAX);
	waits_for(w, nobody_may_lack);
	first_loses_its_log_and_second_its_power(w);
}

FORMAT_3_TEST(2,
	      rot_that_a_power_cut_left_unverified_is_repaired_after_a_restart_from_a_replica_that_lost_power)
{
	checksums_enable(w, 0);
	writes(w, 0, BLOCK, 0xa7);
	CHECK_OK(mirror_flush(w->m));
	fiber_sleep(20 * NS_PER_S);
	writes(w, 2 * MiB, BLOCK, 1); /* near it in the pool, but in another region of the volume */
	disk_rots(w, 0, 0xa7);
	power_goes(w, SIZE_MAX, SIZE_MAX);
	waits_for(w, nobody_may_lack);
	fiber_sleep(20 * NS_PER_S);

	writes(w, 9 * BLOCK, BLOCK, 2);
	mirror_close(w->m);
	place_down(w, 0);
	place_up(w, 0);
	loses_power(w, 1, 9 * BLOCK, 0);
	w->places[1].away = false;
	mirror_up(w);
	both_have_it(w, 0xa7);
}

/* The resync waits until the caller unlocks `held`. */
static void power_goes_and_third_is_filled_before_the_resync(struct world *w, struct range *held)
{
	w->places[2].away = true;
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	w->places[0].away = true; /* the one that answers first becomes the source */
	power_goes(w, SIZE_MAX, SIZE_MAX);
	gate_range_lock(w->m, held, 0, BLOCK, true);
	mirror_policy_set(w->m, (struct mirror_policy){.min_in_sync = 3}); /* or the rebuild would wait */
	while (!(replicas_open(w->m) & 1u << 1))
		fiber_sleep(NS_PER_MS);
	w->places[0].away = w->places[2].away = false;
	serves(w);
	while (!w->m->set->replicas[2]->rebuild || w->m->set->replicas[2]->rebuild->stage != REBUILD_COPIED)
		fiber_sleep(NS_PER_MS);
	mirror_policy_set(w->m, (struct mirror_policy){0});
}

FORMAT_3_TEST(2, a_block_is_not_undecided_while_the_next_source_of_its_resync_can_read_it)
{
	struct range held;
	checksums_enable(w, 0);
	writes_two_marked(w);
	loses_power(w, 1, 0, 0xa6);
	w->places[1].away = false;
	CHECK_OK(mirror_flush(w->m));
	disk_rots(w, 1, 0xa6); /* as an interrupted write would leave it */
	power_goes_and_third_is_filled_before_the_resync(w, &held);
	CHECK_EQ(sources_next(w->m, 0, 0), 1u << 1);
	CHECK(verify_all(w->m->set->replicas[2]));
	CHECK(mirror_lost_blocks(w->m) != LOST_BLOCKS_FOUND);
	CHECK(rescue_for_all(w->m, NULL, 0)); /* as if the first had only just accepted it */
	gate_range_unlock(w->m, &held);
	CHECK(reads_as(w, 0, BLOCK, 0xa7));
}

MIRROR_TEST(2, a_rebuild_leaves_an_unverified_block_to_the_resync_that_is_still_to_come)
{
	struct range held;
	checksums_enable(w, 0);
	writes_two_marked(w);
	CHECK_OK(mirror_flush(w->m));
	disk_rots(w, 0, 0xa7); /* as the same interrupted write would leave both */
	disk_rots(w, 1, 0xa7);
	power_goes_and_third_is_filled_before_the_resync(w, &held);
	gate_range_unlock(w->m, &held);
	waits_for(w, all_are_members);
	CHECK(mirror_lost_blocks(w->m) != LOST_BLOCKS_FOUND);
	CHECK_OK(mirror_copy_forget(w->m, &w->places[0].pool_id, 0));
	CHECK_OK(mirror_copy_forget(w->m, &w->places[1].pool_id, 0));
	CHECK_OK(read_err(w, 0));
}

static void reads_first_block_later(void *arg)
{
	fiber_sleep((uintptr_t)arg * 20 * NS_PER_US);
	CHECK_OK(read_err(the_world, 0));
	the_world->alone++;
}

MIRROR_TEST(1, reads_succeed_while_another_has_their_unverified_block_accepted)
{
	checksums_enable(w, 0);
	writes_two_marked(w);
	CHECK_OK(mirror_flush(w->m));
	disk_rots(w, 0, 0xa7); /* as an interrupted write would leave it */
	power_goes(w, SIZE_MAX, SIZE_MAX);
	serves(w);
	waits_for(w, nobody_may_lack);
	for (uintptr_t i = 0; i < 100; i++)
		fiber_spawn_big(rt_current(), "reader", reads_first_block_later, (void *)i);
	while (w->alone < 100)
		fiber_sleep(NS_PER_MS);
}

/* Another request has had the block accepted, so there is nothing to decide. Then a power cut undoes that. */
MIRROR_TEST(1, a_read_that_fails_in_a_new_session_has_its_block_decided_again)
{
	writes(w, 0, BLOCK, 1);
	w->places[0].read_errors = (const int[]){OXE_IO, OXE_IO, OXE_CLOSED, OXE_IO, 0};
	CHECK(reads_as(w, 0, BLOCK, 1));
	CHECK_EQ(*w->places[0].read_errors, 0);
}

FORMAT_3_TEST(2, a_replica_that_goes_away_while_its_block_is_decided_is_asked_again)
{
	checksums_enable(w, 0);
	goes_away(w, 1);
	writes_two_marked(w);
	CHECK_OK(mirror_flush(w->m));
	disk_rots(w, 0, 0xa7); /* as an interrupted write would leave it */
	power_goes(w, SIZE_MAX, SIZE_MAX);
	serves(w);
	waits_for(w, nothing_is_unsettled);
	w->places[0].answer[EXTENTS] = OXE_CLOSED;
	fiber_spawn_big(rt_current(), "reader", reads_first_block_later, NULL);
	fiber_sleep(200 * NS_PER_MS);
	CHECK(w->places[0].away && !w->alone);
	w->places[0].answer[EXTENTS] = w->places[0].away = false;
	waits_for(w, one_alone_is_done);
}

static void power_goes_after_the_first_rots(struct world *w)
{
	checksums_enable(w, 0);
	writes_two_marked(w);
	w->places[1].away = true;
	writes(w, 9 * BLOCK, BLOCK, 2);
	waits_for(w, one_is_out);
	CHECK_OK(mirror_flush(w->m));
	disk_rots(w, 0, 0xa7);
	power_goes(w, SIZE_MAX, SIZE_MAX);
	serves(w);
}

MIRROR_TEST(2, damage_from_before_a_power_cut_is_not_copied_over_a_returning_replica)
{
	power_goes_after_the_first_rots(w);
	comes_back(w, 1);
	both_have_it(w, 0xa7);
}

MIRROR_TEST(2, an_engine_that_knows_of_no_power_cut_asks_a_returning_replica_before_it_accepts_a_block)
{
	power_goes_after_the_first_rots(w);
	mirror_again(w);
	comes_back(w, 1);
	both_have_it(w, 0xa7);
}

/* The engine no longer knows where the second replica left, as after a rebuild that had to start again. */
MIRROR_TEST(2, a_replica_remembers_its_power_cut_for_later_engines_that_decide_a_block)
{
	power_goes_after_the_first_rots(w);
	waits_for(w, nothing_is_unsettled);
	mirror_close(w->m);
	view_replica_unknown(&w->view.replicas[1]);
	mirror_up(w);
	serves(w);
	comes_back(w, 1);
	both_have_it(w, 0xa7);
}

FORMAT_3_TEST(2, a_search_that_was_put_off_still_precedes_a_snapshot_after_a_restart)
{
	power_goes_after_the_first_rots(w);
	fiber_sleep(20 * NS_PER_S);
	CHECK_EQ(w->m->repair->unverified_accepted, 0);
	mirror_close(w->m);
	place_down(w, 0);
	place_up(w, 0);
	mirror_up(w);
	snapshot(w, LAYER, "one");
	CHECK_EQ(w->m->repair->unverified_accepted, 1);
}

static void first_is_left_alone_without_its_log(struct world *w)
{
	uint8_t data[BLOCK];
	checksums_enable(w, 0);
	for (uint32_t i = 0; i < w->copies; i++)
		CHECK_OK(pool_checksums_settle(w->places[i].pool));
	memset(data, 0xa7, BLOCK);
	data[0] ^= 1; /* so the write looks like rot, as one to a file system's bitmap does */
	CHECK_OK(mirror_write(w->m, data, 0, BLOCK, VOL_FUA));
	w->places[1].away = true;
	for (int i = 0; i < 3; i++) /* it leaves, the new head gets the block, and that is settled */
		CHECK_OK(mirror_write(w->m, data, 0, BLOCK, VOL_FUA));
	writes(w, 0, BLOCK, 0xa7);
	w->places[0].stays_up = true;
	power_goes(w, SIZE_MAX, 0);
}

MIRROR_TEST(2, a_write_that_is_flushed_after_its_checksum_was_lost_survives_a_power_cut_and_a_stale_replica)
{
	first_is_left_alone_without_its_log(w);
	CHECK_OK(mirror_flush(w->m));
	CHECK_EQ(w->m->repair->unverified_accepted, 0);
	writes(w, BLOCK, BLOCK, 2);
	w->places[0].stays_up = false;
	power_goes(w, 0, 0);
	serves(w);
	comes_back(w, 1);
	both_have_it(w, 0xa7);
}

MIRROR_TEST(2, a_clone_reads_a_write_whose_checksum_was_lost_before_its_snapshot)
{
	first_is_left_alone_without_its_log(w);
	snapshot(w, LAYER, "one");
	CHECK_EQ(w->m->repair->unverified_accepted, 0);
	becomes_a_clone(w, 1);
	CHECK(reads_as(w, 0, BLOCK, 0xa7));
}
