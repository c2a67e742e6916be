/* mirror_edges_test.c: a replicated volume beyond 4 GiB, and what a mirror reports and stores besides data. */
#include "doubles/mirror_double.h"

#define BLOCK (4 * KiB)
#define FAR   (8 * GiB) /* 0 if it is cut to 32 bits */

static _Alignas(RT_IO_ALIGN) uint8_t data[4 * BLOCK];

static void write_bytes(uint64_t offset_bytes, uint64_t len_bytes, int value)
{
	memset(data, value, len_bytes);
	CHECK_OK(mirror_write(mirrored.mirror, data, offset_bytes, len_bytes, 0));
}

static bool reads_as(uint64_t offset_bytes, uint64_t len_bytes, int value)
{
	CHECK_OK(mirror_read(mirrored.mirror, data, offset_bytes, len_bytes));
	return data[0] == value && memcmp(data, data + 1, len_bytes - 1) == 0;
}

static struct mirror_status status(void)
{
	struct mirror_status s;
	mirror_status(mirrored.mirror, &s);
	return s;
}

WITH_COPIES(zeroes_and_trims_beyond_4_gib_change_only_their_range, 2)
{
	CHECK_OK(mirror_grow(mirrored.mirror, FAR + 3 * GiB));
	write_bytes(0, 4 * BLOCK, 1);
	write_bytes(FAR, 4 * BLOCK, 2);
	CHECK_OK(mirror_zero(mirrored.mirror, FAR + 512, 2 * BLOCK, 0));
	CHECK(reads_as(FAR, 512, 2) && reads_as(FAR + 512, 2 * BLOCK, 0));
	CHECK(reads_as(FAR + 2 * BLOCK + 512, 2 * BLOCK - 512, 2));
	write_bytes(FAR + 2 * GiB, 2 * BLOCK, 3);
	CHECK_OK(mirror_trim(mirrored.mirror, FAR + BLOCK, 2 * GiB));
	CHECK(reads_as(FAR, 512, 2) && reads_as(FAR + BLOCK, 3 * BLOCK, 0));
	CHECK(reads_as(FAR + 2 * GiB, BLOCK, 0) && reads_as(FAR + 2 * GiB + BLOCK, BLOCK, 3));
	CHECK(reads_as(0, 4 * BLOCK, 1));
	/* Write intents only where something was changed: the trim's regions, and the first. */
	CHECK(status().intent_count <= (2 * GiB >> replica_region_shift(FAR + 3 * GiB)) + 2);
}

WITH_COPIES(a_volume_beyond_4_gib_does_not_shrink, 2)
{
	CHECK_OK(mirror_grow(mirrored.mirror, FAR));
	CHECK_OK(mirror_grow(mirrored.mirror, FAR));
	CHECK_ERR(mirror_grow(mirrored.mirror, FAR - BLOCK), OXE_INVAL);
	CHECK_EQ(mirror_size_bytes(mirrored.mirror), FAR);
	CHECK_EQ(view_count(&mirrored.view, VIEW_MEMBER), 2);
}

static bool replica_reads_as(unsigned index, uint64_t offset_bytes, uint64_t len_bytes, int value)
{
	struct vol *vol;
	CHECK_OK(vol_open(mirrored.pools[index], &mirrored.volume, &vol));
	CHECK_OK(vol_read(vol, data, offset_bytes, len_bytes));
	vol_close(vol);
	return data[0] == value && memcmp(data, data + 1, len_bytes - 1) == 0;
}

/* The first place is the volume's size cut to 32 bits. */
WITH_COPIES(part_of_a_block_written_during_a_rebuild_keeps_the_rest_of_it, 2)
{
	static const uint64_t places[] = {MiB, FAR, FAR + MiB - BLOCK};
	CHECK_OK(mirror_grow(mirrored.mirror, FAR + MiB));
	mirrored.is_cut[1] = true;
	for (size_t i = 0; i < ARRAY_COUNT(places); i++)
		write_bytes(places[i], BLOCK, 10 + (int)i);
	mirror_fill_limit(mirrored.mirror, 1);
	mirrored.is_cut[1] = false;
	while (view_count(&mirrored.view, VIEW_JOINING) == 0 || !status().serves)
		fiber_sleep(NS_PER_MS);
	for (size_t i = 0; i < ARRAY_COUNT(places); i++)
		write_bytes(places[i] + 512, 512, 20);
	CHECK_EQ(view_count(&mirrored.view, VIEW_JOINING), 1);
	mirror_fill_limit(mirrored.mirror, 0);
	mirror_double_whole();
	for (size_t i = 0; i < 2 * ARRAY_COUNT(places); i++) {
		uint64_t place = places[i / 2];
		int before = 10 + (int)(i / 2);
		CHECK(replica_reads_as(i % 2, place, 512, before) &&
		      replica_reads_as(i % 2, place + 512, 512, 20));
		CHECK(replica_reads_as(i % 2, place + 1024, BLOCK - 1024, before));
	}
}

WITH_COPIES(a_scrub_repairs_a_block_beyond_4_gib, 3)
{
	struct mirror_scrub_status scrub;
	struct vol *vol;
	CHECK_OK(mirror_grow(mirrored.mirror, FAR + MiB));
	write_bytes(FAR - BLOCK, 2 * BLOCK, 1);
	memset(data, 2, BLOCK);
	CHECK_OK(vol_open(mirrored.pools[2], &mirrored.volume, &vol));
	CHECK_OK(vol_write(vol, data, FAR, BLOCK, 0));
	CHECK_OK(vol_write(vol, data, FAR + MiB - BLOCK, BLOCK, 0)); /* the others have a hole there */
	vol_close(vol);
	mirror_scrub_start(mirrored.mirror, 0);
	do {
		fiber_sleep(NS_PER_MS);
		mirror_scrub_status(mirrored.mirror, &scrub);
	} while (scrub.runs_done == 0);
	CHECK_EQ(scrub.finding_count, 2);
	CHECK(replica_reads_as(2, FAR, BLOCK, 1) && replica_reads_as(2, FAR + MiB - BLOCK, BLOCK, 0));
}

WITH_COPIES(a_revert_leaves_no_internal_snapshot_above_the_one_it_goes_back_to, 2)
{
	const struct uuid snapshot_id = {{0x51}}, head_id = {{0x52}};
	struct volume_info info;
	write_bytes(0, BLOCK, 1);
	CHECK_OK(mirror_snapshot(mirrored.mirror, &snapshot_id, "s", NULL));
	mirrored.is_cut[1] = true;
	write_bytes(0, BLOCK, 2); /* seals an internal snapshot, for the replica that is offline */
	CHECK_OK(mirror_revert(mirrored.mirror, &snapshot_id, &head_id, NULL));
	CHECK_OK(volume_get_any(mirrored.pools[0], &mirrored.volume, &info));
	CHECK_EQ(info.snapshot_count, 1);
	CHECK(reads_as(0, BLOCK, 1));
}

static void keep_and_check(enum pool_note_kind kind, const char *text)
{
	char note[POOL_NOTE_BYTES_MAX];
	uint32_t len_bytes;
	mirror_keep(mirrored.mirror, kind, text, (uint32_t)strlen(text));
	fiber_sleep(10 * NS_PER_S); /* of virtual time */
	for (unsigned i = 0; i < 2; i++) {
		CHECK_OK(pool_note_get(mirrored.pools[i], &mirrored.volume, kind, note, &len_bytes));
		CHECK(len_bytes == strlen(text) && memcmp(note, text, len_bytes) == 0);
	}
}

WITH_COPIES(a_note_that_changes_only_in_length_or_only_in_content_reaches_every_replica, 2)
{
	enum pool_note_kind kind = POOL_NOTE_ACCESS;
	keep_and_check(kind, "abcd");
	keep_and_check(kind, "abc");
	keep_and_check(kind, "abd");
}

WITH_COPIES(a_look_before_a_salvage_names_the_role_of_the_replica, 2)
{
	struct mirror_loss loss;
	write_bytes(0, BLOCK, 1); /* both are open */
	CHECK_ERR(mirror_salvage_look(mirrored.mirror, &mirrored.pool_ids[0], &loss), OXE_EXISTS);
	CHECK(loss.role == VIEW_MEMBER && !loss.is_alone);
	CHECK_ERR(mirror_salvage_look(mirrored.mirror, &mirrored.pool_ids[2], &loss), OXE_NOENT);
	CHECK(loss.role == VIEW_ABSENT);
}

WITH_COPIES(a_volume_is_reported_as_waiting_while_no_replica_answers, 1)
{
	write_bytes(BLOCK, BLOCK, 1);
	CHECK(!status().waits);
	mirrored.is_cut[0] = true;
	fiber_sleep(120 * NS_PER_S);
	CHECK(status().waits);
	mirrored.is_cut[0] = false;
	CHECK(reads_as(0, BLOCK, 0));
	CHECK(!status().waits);
}

TEST(a_stale_replica_is_marked_failed_at_once_and_never_waited_for)
{
	struct view view = {.volume_id = {{1}}, .engine_id = {{2}}, .epoch = 7, .replica_count = 2};
	struct mirror_facts facts = {.now_ns = 100 * NS_PER_S,
				     .engine_id = {{2}},
				     .view_is_known = true,
				     .view = &view,
				     .seals_done = true};
	for (uint8_t i = 0; i < 2; i++)
		view.replicas[i] =
			(struct view_replica){.pool_id = {{(uint8_t)(10 + i)}}, .role = VIEW_MEMBER};
	facts.copies[0].session = MIRROR_OPEN;
	facts.copies[1].session = MIRROR_STALE;
	const struct replica_times times = replica_times_of(0, 0, REPLICA_LEASE_NS);
	for (unsigned i = 0; i < 2; i++) {
		const struct replica_evidence evidence = {.role = VIEW_MEMBER,
							  .session = facts.copies[i].session,
							  .silent_since_ns = i ? facts.now_ns : 0,
							  .fallback_age_ns = UINT64_MAX};
		facts.copies[i].verdict = replica_verdict(&evidence, &times, facts.now_ns);
	}
	for (unsigned lost_power = 0; lost_power < 2; lost_power++) {
		facts.copies[0].may_lack = lost_power;
		struct mirror_step step = mirror_plan(&facts);
		CHECK(step.todo == MIRROR_PUT_OUT && step.copies == 2);
	}
}
