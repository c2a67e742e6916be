/*
 * mirror_catalogue_test.c: failures that users of other stores have reported, where the moment decides: told here in virtual time. The numbers are
 * issues of longhorn/longhorn unless another project is named; docs/internals/testing.md lists them all.
 */
#include "doubles/mirror_double.h"

#define BLOCK 4096u
#define GRACE (2 * NS_PER_S) /* of a mirror that was not told another */

static struct engine *opened(void)
{
	struct engine *e;
	CHECK_OK(engine_open(mirrored.engines, "disk", &e));
	CHECK_OK(engine_wait(e, UINT64_MAX / 2));
	return e;
}

static uint64_t now_ns(void)
{
	return rt_now_ns(mirrored.rt);
}

static void writes(struct engine *e, uint64_t offset_bytes, uint64_t len_bytes, int value)
{
	uint8_t *data = mem_alloc(len_bytes);
	memset(data, value, len_bytes);
	CHECK_OK(engine_write(e, data, offset_bytes, len_bytes, 0));
	free(data);
}

static int value_at(struct engine *e, uint64_t offset_bytes)
{
	uint8_t block[BLOCK];
	CHECK_OK(engine_read(e, block, offset_bytes, sizeof(block)));
	for (uint32_t i = 1; i < sizeof(block); i++)
		CHECK_EQ(block[i], block[0]);
	return block[0];
}

/* While no mirror has it open. */
static int value_on_disk(uint32_t copy)
{
	uint8_t byte[512];
	struct vol *vol;
	CHECK_OK(vol_open(mirrored.pools[copy], &mirrored.volume, &vol));
	CHECK_OK(vol_read(vol, byte, 0, sizeof(byte)));
	vol_close(vol);
	return byte[0];
}

/* The others being gone, one after the other. */
static void each_copy_has(struct engine *e, uint64_t offset_bytes, int value)
{
	uint32_t copies = mirrored.view.replica_count;
	for (uint32_t i = 0; i < copies; i++) {
		for (uint32_t k = 0; k < copies; k++)
			mirrored.is_cut[k] = k != i;
		fiber_sleep(2 * GRACE);
		CHECK_EQ(value_at(e, offset_bytes), value);
		memset(mirrored.is_cut, 0, sizeof(mirrored.is_cut));
		mirror_double_whole();
	}
}

/* ---- a write that nobody was told of ---------------------------------------------------------------------------------------- */

static struct {
	bool has_ended;
	int err;
} last_write;

static void write_main(void *arg)
{
	uint8_t block[BLOCK];
	memset(block, 2, sizeof(block));
	last_write.err = engine_write(arg, block, 0, sizeof(block), 0);
	last_write.has_ended = true;
}

/* Of 2, where 1 was. */
static void write_begins(struct engine *e)
{
	last_write.has_ended = false;
	fiber_spawn_big(mirrored.rt, "write", write_main, e);
}

/* Whoever still waits for it is told that the outcome is unknown. */
static void engine_dies(struct engine *e)
{
	mirror_stop(mirrored.mirror);
	while (!last_write.has_ended)
		fiber_sleep(NS_PER_MS);
	CHECK(!last_write.err || engine_is_lost(last_write.err));
	engine_close(e);
	mirror_double_down(NULL);
}

/* The first copy has 2, the second still 1, and the engine that wrote it is gone. */
static void engine_dies_between_two_copies(void)
{
	struct engine *e = opened();
	writes(e, 0, BLOCK, 1);
	mirrored.is_cut[1] = true;
	write_begins(e);
	fiber_sleep(GRACE / 4);
	CHECK(!last_write.has_ended);
	engine_dies(e);
	CHECK(value_on_disk(0) == 2 && value_on_disk(1) == 1);
}

WITH_COPIES(issue_6290_a_write_that_was_never_acknowledged_does_not_come_back_after_an_older_value_was_read,
	    2)
{
	engine_dies_between_two_copies();
	mirrored.is_cut[0] = true;
	mirrored.is_cut[1] = false;
	mirror_double_up();
	struct engine *e = opened();
	CHECK_EQ(value_at(e, 0), 1); /* it is settled now */
	mirrored.is_cut[0] = false;
	mirror_double_whole();
	each_copy_has(e, 0, 1);
	engine_close(e);
}

WITH_COPIES(issue_6290_with_both_copies_there_whichever_value_is_read_first_is_the_one_that_stays, 2)
{
	engine_dies_between_two_copies();
	mirrored.is_cut[1] = false;
	mirror_double_up();
	struct engine *e = opened();
	int value = value_at(e, 0);
	mirror_double_whole();
	each_copy_has(e, 0, value);
	engine_close(e);
}

/* ---- a quorum that goes and comes ------------------------------------------------------------------------------------------- */

static struct mirror_status status(void)
{
	struct mirror_status s;
	mirror_status(mirrored.mirror, &s);
	return s;
}

/* Neither can the other copy be written, nor can it be put out. */
static void quorum(bool is_there)
{
	mirrored.is_cut[1] = mirrored.views_away = !is_there;
}

/* It goes with a write under way, comes back for so long, and goes again; then the engine dies, too. */
static void quorum_comes_for(uint64_t ns)
{
	struct engine *e = opened();
	writes(e, 0, BLOCK, 1);
	quorum(false);
	write_begins(e);
	fiber_sleep(60 * NS_PER_S); /* far longer than an idle region keeps its intent */
	CHECK(!last_write.has_ended && status().intent_count > 0);
	quorum(true);
	fiber_sleep(ns);
	quorum(false);
	fiber_sleep(20 * NS_PER_S);
	bool is_acknowledged = last_write.has_ended;
	engine_dies(e);
	quorum(true);
	mirror_double_up();
	e = opened();
	int value = value_at(e, 0);
	CHECK(value == 2 || !is_acknowledged);
	each_copy_has(e, 0, value);
	engine_close(e);
}

WITH_COPIES(issue_drbd_145_a_quorum_that_comes_and_goes_with_a_write_under_way_leaves_no_copies_that_differ,
	    2)
{
	for (uint64_t ms = 1; ms <= 2048;
	     ms *= 2) /* too short for what is to be done then, just enough, and long */
		quorum_comes_for(ms * NS_PER_MS);
}

/* ---- a copy that is lost, and one that is made -------------------------------------------------------------------------------- */

WITH_COPIES(issue_13309_a_lost_copy_holds_a_write_up_for_its_grace_and_less_than_a_second_more, 3)
{
	struct engine *e = opened();
	writes(e, 0, BLOCK, 1);
	for (uint32_t i = 0; i < 3; i++) {
		mirrored.is_cut[i] = true;
		uint64_t began_ns = now_ns();
		writes(e, i * 64 * KiB, BLOCK, 2);
		CHECK(now_ns() - began_ns < GRACE + NS_PER_S);
		mirrored.is_cut[i] = false;
		mirror_double_whole();
	}
	engine_close(e);
}

static void filled_up_to(uint64_t bytes)
{
	while (status().copies[2].filled_bytes < bytes)
		fiber_sleep(100 * NS_PER_US);
	CHECK(status().copies[2].role == VIEW_JOINING);
}

WITH_COPIES(issue_13315_a_copy_whose_filling_was_interrupted_half_way_moves_the_other_half_alone, 2)
{
	const uint64_t half = MIRROR_DOUBLE_BYTES / 2;
	struct engine *e = opened();
	writes(e, 0, MIRROR_DOUBLE_BYTES, 5);
	CHECK_OK(mirror_copy_add(mirrored.mirror, &mirrored.pool_ids[2]));
	filled_up_to(half);
	mirrored.is_cut[2] = true;
	fiber_sleep(10 * NS_PER_S);
	mirrored.is_cut[2] = false;
	mirror_double_whole();
	CHECK(status().copies[2].filled_bytes <= half);
	each_copy_has(e, half - BLOCK, 5);
	engine_close(e);
}
