/* view_test.c: a view is what its bytes say, and bytes that are no view are refused. */
#include "base/crc32c.h"
#include "base/test.h"
#include "data/replication/record/view.h"
#include "data/replication/record/view_format.h"

static struct view view, again;
static uint8_t bytes[VIEW_BYTES_MAX];

static void view_make(void)
{
	view = (struct view){.volume_id = {{1}},
			     .engine_id = {{2}},
			     .epoch = 7,
			     .must_wait = true,
			     .seal_count = 2,
			     .replica_count = 3};
	view.seals[0] = (struct uuid){{0x61}};
	view.seals[1] = (struct uuid){{0x62}};
	view.replicas[0] = (struct view_replica){.pool_id = {{10}}, .role = VIEW_MEMBER};
	view.replicas[1] = (struct view_replica){.pool_id = {{11}},
						 .role = VIEW_JOINING,
						 .join_id = {{0x62}},
						 .seal_id = {{0x63}},
						 .missed_shift = 20};
	view.replicas[2] = (struct view_replica){
		.pool_id = {{12}}, .role = VIEW_ABSENT, .seal_id = {{0x61}}, .missed_shift = 22};
	regions_add(&view.replicas[2].missed, 0);
	regions_add(&view.replicas[2].missed, REPLICA_REGIONS - 1);
}

TEST(a_view_comes_back_from_its_bytes_as_it_was)
{
	view_make();
	size_t len_bytes = view_encode(&view, bytes);
	CHECK_OK(view_decode(bytes, len_bytes, &again));
	CHECK_EQ(again.epoch, 7);
	CHECK(again.must_wait);
	CHECK_EQ(view_count(&again, VIEW_MEMBER), 1);
	CHECK_EQ(view_count(&again, VIEW_JOINING), 1);
	CHECK_EQ(regions_count(&view_find(&again, &view.replicas[2].pool_id)->missed), 2);
	CHECK_EQ(view_encode(&again, bytes + len_bytes), len_bytes);
	CHECK(memcmp(bytes, bytes + len_bytes, len_bytes) == 0);
}

TEST(bookmarks_take_no_more_bytes_and_give_way_to_seals)
{
	view_make();
	const size_t len_bytes = view_encode(&view, bytes);
	view.progress.floor = 5;
	view.replicas[1].bookmark = (struct bookmark){7, 8, {{9}}, VOLUME_SIZE_MAX, true, false};
	view.replicas[2].bookmark = (struct bookmark){3, 4, {{5}}, MiB, false, true};
	for (uint8_t count = 2; count <= VIEW_PROGRESS_SLOT; count++) {
		view.seals[count - 1] = (struct uuid){{count}};
		view.seal_count = count;
		CHECK_EQ(view_encode(&view, bytes), len_bytes);
		CHECK_OK(view_decode(bytes, len_bytes, &again));
		CHECK(again.progress.floor == 5 && memcmp(again.seals, view.seals, sizeof(view.seals)) == 0);
		for (uint32_t i = 1; i <= 2; i++)
			CHECK(bookmark_equal(&again.replicas[i].bookmark, count + 2 * i <= VIEW_PROGRESS_SLOT
										  ? &view.replicas[i].bookmark
										  : &(struct bookmark){0}));
	}
}

TEST(the_bookmarks_that_0_4_0_stored_are_read)
{
	/* clang-format off */
	static const uint8_t stored[360] = {
		[0] = 0x31, 0xb8, 0xee, 0x95, 0x4f, 0x58, 0x42, 0x56, 0x01, [12] = 0x14, [16] = 0x01,
		[32] = 0x02, [48] = 0x07, [56] = 0x01, [60] = 0x03, [64] = 0x62, [80] = 0x09,
		[96] = 0x06, [100] = 0x08, [104] = 0x30, [108] = 0x01, 0x01, [112] = 0x05, [128] = 0x03,
		[132] = 0x04, [136] = 0x10, [140] = 0x02, 0x02, [160] = 0x05, [192] = 0x0a, [240] = 0x01,
		[248] = 0x0b, [280] = 0x62, [296] = 0x02, [304] = 0x0c, [352] = 0x03,
	};
	/* clang-format on */
	CHECK_OK(view_decode(stored, sizeof(stored), &view));
	CHECK(bookmark_equal(&view.replicas[0].bookmark, &(struct bookmark){0}));
	CHECK(bookmark_equal(&view.replicas[1].bookmark,
			     &(struct bookmark){6, 8, {{9}}, 3 * MiB, true, false}));
	CHECK(bookmark_equal(&view.replicas[2].bookmark, &(struct bookmark){3, 4, {{5}}, MiB, false, true}));
	CHECK(view_encode(&view, bytes) == sizeof(stored) && memcmp(bytes, stored, sizeof(stored)) == 0);
}

TEST(the_owner_of_cached_writes_that_0_4_0_stored_is_read)
{
	/* clang-format off */
	static const uint8_t stored[248] = {
		[0] = 0x7a, 0x78, 0xba, 0xea, 0x4f, 0x58, 0x42, 0x56, 0x01, [12] = 0x24, [16] = 0x01,
		[32] = 0x02, [48] = 0x07, [60] = 0x01, [64] = 0x0a, [80] = 0xb0, [160] = 0x05,
		[192] = 0x0a, [240] = 0x01,
	};
	/* clang-format on */
	CHECK_OK(view_decode(stored, sizeof(stored), &view));
	CHECK(view.progress.cache.is_known);
	CHECK(uuid_equal(&view.progress.cache.pool_id, &(struct uuid){{10}}));
	CHECK(uuid_equal(&view.progress.cache.boot_id, &(struct uuid){{0xb0}}));
	CHECK(view_encode(&view, bytes) == sizeof(stored) && memcmp(bytes, stored, sizeof(stored)) == 0);
}

/* Release 0.1.0 refuses a longer view, or another version. */
TEST(progress_marks_take_no_more_bytes_and_give_way_to_seals)
{
	view_make();
	size_t len_bytes = view_encode(&view, bytes);
	view.progress =
		(struct view_progress){.floor = 5ull << 32, .restored_epoch = 6, .mark = 7, .whole_mark = 8};
	CHECK_EQ(view_encode(&view, bytes + len_bytes), len_bytes);
	CHECK(memcmp(bytes + 4, bytes + len_bytes + 4, 8) == 0); /* magic and version */
	CHECK_OK(view_decode(bytes + len_bytes, len_bytes, &again));
	CHECK(memcmp(&again.progress, &view.progress, offsetof(struct view_progress, cache)) == 0);
	CHECK(!again.progress.cache.is_known);

	for (uint8_t count = 1; count <= VIEW_SEALS_MAX; count++) {
		view.seals[count - 1] = (struct uuid){{count}};
		view.seal_count = count;
		CHECK_OK(view_decode(bytes, view_encode(&view, bytes), &again));
		CHECK(memcmp(again.seals, view.seals, count * sizeof(view.seals[0])) == 0);
		CHECK_EQ(again.progress.floor, count <= 6 ? view.progress.floor : 0);
	}
}

TEST(a_view_keeps_a_revert_under_way_and_the_name_of_the_last_one)
{
	view_make();
	view.replicas[1].role = VIEW_ABSENT;
	memset(&view.replicas[1].join_id, 0, sizeof(view.replicas[1].join_id));
	view.revert_layer_id = (struct uuid){{0x71}};
	CHECK_ERR(view_check(&view), OXE_INVAL);
	view.revert_head_id = (struct uuid){{0x72}};
	size_t len_bytes = view_encode(&view, bytes);
	CHECK_OK(view_decode(bytes, len_bytes, &again));
	CHECK(uuid_equal(&again.revert_layer_id, &view.revert_layer_id));
	CHECK(uuid_equal(&again.revert_head_id, &view.revert_head_id));
	view.revert_layer_id = (struct uuid){0};
	len_bytes = view_encode(&view, bytes);
	CHECK_OK(view_decode(bytes, len_bytes, &again));
	CHECK(!view_is_reverting(&again));
	CHECK(uuid_equal(&again.revert_head_id, &view.revert_head_id));
}

TEST(a_view_without_a_revert_is_one_that_the_first_version_reads)
{
	view_make();
	(void)view_encode(&view, bytes);
	CHECK_EQ(le32_get(((struct view_head_disk *)bytes)->version), VIEW_VERSION_FIRST);
	view.replicas[1] = (struct view_replica){.pool_id = {{11}}, .role = VIEW_MEMBER};
	view.revert_head_id = (struct uuid){{0x72}};
	(void)view_encode(&view, bytes);
	CHECK_EQ(le32_get(((struct view_head_disk *)bytes)->version), VIEW_VERSION_REVERT);
}

TEST(nobody_joins_while_a_view_goes_back)
{
	view_make();
	view.revert_head_id = (struct uuid){{0x72}};
	CHECK_OK(view_check(&view));
	view.revert_layer_id = (struct uuid){{0x71}};
	CHECK_ERR(view_check(&view), OXE_INVAL);
}

TEST(a_flipped_bit_anywhere_in_a_view_is_noticed)
{
	view_make();
	size_t len_bytes = view_encode(&view, bytes);
	for (size_t bit = 0; bit < len_bytes * 8; bit++) {
		bytes[bit / 8] ^= (uint8_t)(1u << bit % 8);
		CHECK(view_decode(bytes, len_bytes, &again) != 0);
		bytes[bit / 8] ^= (uint8_t)(1u << bit % 8);
	}
}

TEST(a_view_that_is_cut_short_or_goes_on_is_refused)
{
	view_make();
	size_t len_bytes = view_encode(&view, bytes);
	for (size_t cut = 0; cut < len_bytes; cut++)
		CHECK_ERR(view_decode(bytes, cut, &again), OXE_CORRUPT);
	CHECK_ERR(view_decode(bytes, len_bytes + 1, &again), OXE_CORRUPT);
}

TEST(a_view_of_a_newer_program_is_named_as_such)
{
	view_make();
	size_t len_bytes = view_encode(&view, bytes);
	struct view_head_disk *head = (struct view_head_disk *)bytes;
	head->version = le32_of(VIEW_VERSION + 1);
	head->crc = le32_of(crc32c_around(bytes, len_bytes, offsetof(struct view_head_disk, crc)));
	CHECK_ERR(view_decode(bytes, len_bytes, &again), OXE_VERSION);
}

TEST(a_record_without_a_member_or_with_two_copies_in_one_pool_is_no_view)
{
	view_make();
	CHECK_OK(view_check(&view));
	view.replicas[0].role = VIEW_ABSENT;
	CHECK_ERR(view_check(&view), OXE_INVAL);
	view_make();
	view.replicas[2].pool_id = view.replicas[0].pool_id;
	CHECK_ERR(view_check(&view), OXE_INVAL);
	view_make();
	view.seals[1] = view.seals[0];
	CHECK_ERR(view_check(&view), OXE_INVAL);
	view_make();
	memset(&view.replicas[1].join_id, 0, sizeof(view.replicas[1].join_id));
	CHECK_ERR(view_check(&view), OXE_INVAL);
	view_make();
	regions_add(&view.replicas[0].missed, 3);
	CHECK_ERR(view_check(&view), OXE_INVAL);
}

TEST(regions_grow_so_that_there_are_never_more_than_fit)
{
	CHECK_EQ(replica_region_shift(4 * KiB), 20);
	CHECK_EQ(replica_region_shift(16 * GiB), 20);
	CHECK_EQ(replica_region_shift(16 * GiB + 1), 21);
	CHECK_EQ(replica_region_shift(128 * TiB), 33);
}

TEST(a_stored_view_of_version_3_has_the_rule_and_its_dropped_and_reserved_replicas)
{
	static const uint8_t stored[360] = {
		0x2f,	    0x81,      0x2d,	  0xd2,	      0x4f,	 0x58,	   0x42,       0x56,
		0x3,	    [12] = 8,  [16] = 1,  [32] = 2,   [48] = 7,	 [60] = 3, [192] = 10, [240] = 1,
		[248] = 11, [296] = 1, [302] = 2, [304] = 12, [352] = 3, [358] = 1};
	CHECK_OK(view_decode(stored, sizeof(stored), &view));
	CHECK(view.has_majority_rule && view.dropped == 2 && view_reserved(&view) == 4);
	CHECK(view_encode(&view, bytes) == sizeof(stored) && memcmp(bytes, stored, sizeof(stored)) == 0);
	view_dropped_remove(&view);
	view_reserved_restore(&view);
	CHECK(view.replicas[1].role == VIEW_ABSENT && view.replicas[2].role == VIEW_MEMBER);
	view.has_majority_rule = false;
	(void)view_encode(&view, bytes);
	CHECK_EQ(le32_get(((struct view_head_disk *)bytes)->version), VIEW_VERSION_FIRST);
}
