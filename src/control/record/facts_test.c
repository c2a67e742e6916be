/* facts_test.c: records go in and out of the metastore's values, and what is not understood is not believed. */
#include "base/test.h"
#include "base/prng.h"
#include "doubles/facts_double.h"

static const struct uuid an_id = {{1, 2, 3, 4, 5, 6, 0x47, 8, 0x89, 10, 11, 12, 13, 14, 15, 16}};
static const struct uuid another_id = {{9, 2, 3, 4, 5, 6, 0x47, 8, 0x89, 10, 11, 12, 13, 14, 15, 16}};

static uint64_t now_ns;

static int apply(struct facts *f, const char *key, const char *value, uint64_t revision)
{
	struct meta_entry e = {.key = (char *)(uintptr_t)key,
			       .value = (void *)(uintptr_t)value,
			       .value_len_bytes = value ? strlen(value) : 0,
			       .mod_revision = revision,
			       .deleted = !value};
	return facts_apply(f, &e, now_ns);
}

static struct fact_volume a_volume(void)
{
	return (struct fact_volume){.id = an_id,
				    .home_id = another_id,
				    .size_bytes = GiB,
				    .lba_bytes = 512,
				    .state = FACT_LIVE,
				    .created_wall_ns = 77,
				    .name = "db"};
}

TEST(a_volume_comes_back_as_it_was_written_and_goes_when_its_key_is_deleted)
{
	struct facts f;
	struct fact_volume v = a_volume();
	char key[FACT_KEY_SIZE], *value = fact_volume_value(&v);
	facts_init(&f);
	fact_key(key, "volume", &an_id);
	CHECK(apply(&f, key, value, 5) == 0);
	const struct fact_volume *seen = facts_volume(&f, &an_id);
	CHECK(seen && seen == facts_volume_named(&f, "db"));
	CHECK(seen->revision == 5 && seen->size_bytes == GiB && seen->lba_bytes == 512);
	CHECK(seen->state == FACT_LIVE && uuid_equal(&seen->home_id, &another_id));
	CHECK(seen->created_wall_ns == 77);
	CHECK(apply(&f, key, value, 6) == 0 && facts_volume(&f, &an_id)->revision == 6);
	CHECK(apply(&f, key, NULL, 7) == 0 && !facts_volume(&f, &an_id));
	free(value);
	facts_clear(&f);
}

TEST(nodes_pools_and_copies_to_be_reaped_come_back_as_they_were_written)
{
	struct facts f;
	struct fact_node n = {.name = "a",
			      .zone = "hall 2",
			      .addresses = {"tcp:127.0.0.1:4420"},
			      .address_count = 1,
			      .duty = DUTY_DRAINING,
			      .ask_key = another_id};
	struct fact_pool p = {.node_id = another_id,
			      .name = "fast",
			      .tags = "ssd,new",
			      .is_open = true,
			      .is_evacuating = true,
			      .is_damaged = true,
			      .size_bytes = 7,
			      .free_bytes = 5};
	char key[FACT_KEY_SIZE],
		*values[] = {fact_node_value(&n), fact_pool_value(&p),
			     mem_strdup("{\"format\":1,\"begun\":true}"), fact_format_value(STORE_FORMAT)};
	facts_init(&f);
	fact_key(key, "node", &an_id);
	CHECK(apply(&f, key, values[0], 1) == 0);
	CHECK_STR(facts_node(&f, &an_id)->addresses[0], "tcp:127.0.0.1:4420");
	CHECK_STR(facts_node(&f, &an_id)->zone, "hall 2");
	CHECK(facts_node(&f, &an_id)->duty == DUTY_DRAINING);
	CHECK(uuid_equal(&facts_node(&f, &an_id)->ask_key, &another_id));
	fact_key(key, "pool", &an_id);
	CHECK(apply(&f, key, values[1], 2) == 0);
	const struct fact_pool *pool = facts_pool(&f, &an_id);
	CHECK(uuid_equal(&pool->node_id, &another_id) && pool->is_open && pool->is_evacuating &&
	      pool->is_damaged);
	CHECK(pool->size_bytes == 7 && pool->free_bytes == 5);
	CHECK(!pool->has_volumes);
	CHECK_STR(pool->tags, "ssd,new");
	fact_reap_key(key, &an_id, &another_id);
	CHECK(apply(&f, key, values[2], 3) == 0);
	CHECK(facts_reap(&f, &an_id, &another_id)->begun && !facts_reap(&f, &another_id, &an_id));
	CHECK(apply(&f, key, NULL, 4) == 0 && !facts_reap(&f, &an_id, &another_id));
	CHECK(!f.store_format && apply(&f, "format", "{\"format\":1}", 5) == 0 &&
	      f.store_format == STORE_FORMAT_OF_PEERS);
	CHECK(apply(&f, "format", values[3], 6) == 0 && f.store_format == STORE_FORMAT &&
	      f.store_format_revision == 6);
	for (size_t i = 0; i < ARRAY_COUNT(values); i++)
		free(values[i]);
	facts_clear(&f);
}

#define AN_ID	   "01020304-0506-4708-890a-0b0c0d0e0f10"
#define ANOTHER_ID "09020304-0506-4708-890a-0b0c0d0e0f10"

TEST(the_fields_that_0_4_0_added_to_nodes_and_pools_are_read)
{
	static const char node[] =
		"{\"format\":1,\"name\":\"a\",\"addresses\":[],\"zone\":\"\",\"duty\":\"serves\","
		"\"enforces_leases\":true,\"release\":3,\"upgraded_ms\":1800000000000}";
	static const char pool[] =
		"{\"format\":1,\"name\":\"fast\",\"node\":\"" AN_ID "\",\"tags\":\"\","
		"\"size_bytes\":900,\"free_bytes\":50,\"unbacked_bytes\":200,"
		"\"is_file_system_full\":true,\"disk_errors\":7,\"disk_errors_cleared\":4}";
	struct facts f;
	facts_init(&f);
	CHECK_OK(apply(&f, "node/" AN_ID, node, 1));
	CHECK(facts_node(&f, &an_id)->release == 3);
	CHECK_OK(apply(&f, "pool/" AN_ID, pool, 2));
	const struct fact_pool *p = facts_pool(&f, &an_id);
	CHECK(fact_pool_capacity_bytes(p) == 700 && p->is_file_system_full);
	CHECK(p->disk_errors == 7 && p->disk_errors_cleared == 4);
	facts_clear(&f);
}

TEST(the_fields_that_0_4_0_added_to_volumes_are_read)
{
	static const char volume[] =
		"{\"format\":1,\"name\":\"db\",\"home\":\"" ANOTHER_ID "\",\"state\":\"deleting\","
		"\"size_bytes\":1073741824,\"block_size_bytes\":512,\"created_wall_ns\":77,"
		"\"trash\":{\"entry\":\"" ANOTHER_ID "\",\"keep_s\":86400,\"reverted\":\"" AN_ID "\"},"
		"\"size_revert\":\"" ANOTHER_ID "\",\"origin_stamp\":4000000000}";
	struct facts f;
	facts_init(&f);
	CHECK_OK(apply(&f, "volume/" AN_ID, volume, 1));
	const struct fact_volume *v = facts_volume(&f, &an_id);
	CHECK(uuid_equal(&v->disposal.entry_id, &another_id) && v->disposal.keep_s == 86400);
	CHECK(uuid_equal(&v->disposal.reverted_id, &an_id));
	CHECK(uuid_equal(&v->size_revert_id, &another_id));
	facts_clear(&f);
}

TEST(the_fields_that_0_5_0_added_to_nodes_and_volumes_are_read)
{
	static const char node[] =
		"{\"format\":1,\"name\":\"a\",\"addresses\":[],\"zone\":\"\",\"duty\":\"serves\","
		"\"enforces_leases\":true,\"release\":4,\"left_0_4_ms\":1800000000000,"
		"\"maintenance_ms\":1800000000001}";
	static const char volume[] =
		"{\"format\":1,\"name\":\"db\",\"home\":\"" ANOTHER_ID "\",\"state\":\"deleting\","
		"\"size_bytes\":1073741824,\"block_size_bytes\":512,\"created_wall_ns\":77,"
		"\"growing_to_bytes\":2147483648,\"replaced_wall_ns\":88,\"overruled\":5,"
		"\"overruled_epoch\":9,\"former_claim\":\"shop/data\"}";
	struct facts f;
	facts_init(&f);
	CHECK_OK(apply(&f, "node/" AN_ID, node, 1));
	const struct fact_node *n = facts_node(&f, &an_id);
	CHECK(n->release == RELEASE_0_5);
	CHECK(n->maintenance_ms == 1800000000001);
	CHECK_OK(apply(&f, "volume/" AN_ID, volume, 2));
	const struct fact_volume *v = facts_volume(&f, &an_id);
	CHECK(v->growing_to_bytes == 2 * GiB && v->replaced_wall_ns == 88);
	CHECK(v->overruled.members == 5 && v->overruled.epoch == 9);
	CHECK_STR(v->former_claim, "shop/data");
	facts_clear(&f);
}

TEST(the_fields_that_0_6_0_added_are_read)
{
	static const char node[] =
		"{\"format\":1,\"name\":\"a\",\"addresses\":[],\"zone\":\"\",\"duty\":\"serves\","
		"\"enforces_leases\":true,\"release\":5,\"is_upgrading\":true,\"has_tls_off\":true}";
	static const char volume[] =
		"{\"format\":1,\"name\":\"db\",\"home\":\"" ANOTHER_ID "\",\"state\":\"deleting\","
		"\"size_bytes\":1073741824,\"block_size_bytes\":512,\"created_wall_ns\":77,"
		"\"chosen_minimum\":true}";
	static const char settings[] =
		"{\"format\":1,\"default_replicas\":0,\"is_local_chosen\":true,\"is_trash_off\":true}";
	struct facts f;
	facts_init(&f);
	CHECK_OK(apply(&f, "node/" AN_ID, node, 1));
	const struct fact_node *n = facts_node(&f, &an_id);
	CHECK(n->release == RELEASE_0_6 && n->is_upgrading && n->has_tls_off);
	CHECK_OK(apply(&f, "volume/" AN_ID, volume, 2));
	CHECK(facts_volume(&f, &an_id)->wish.has_chosen_minimum);
	CHECK_OK(apply(&f, "settings", settings, 3));
	CHECK(f.settings.is_local_chosen && f.settings.is_trash_off);
	facts_clear(&f);
}

TEST(an_attachment_is_one_of_a_volume_and_a_node)
{
	struct facts f;
	struct fact_attachment a = {.volume = "fast/db"};
	char key[FACT_KEY_SIZE], other[FACT_KEY_SIZE], *value = fact_attachment_value(&a);
	struct uuid volume_id;
	facts_init(&f);
	fact_attachment_key(key, &an_id, &another_id);
	fact_attachment_key(other, &an_id, &an_id);
	CHECK(fact_is_attachment(key) && fact_scope(key, &volume_id) == FACT_OF_NOBODY);
	CHECK(apply(&f, key, value, 1) == 0 && apply(&f, key, value, 2) == 0 &&
	      apply(&f, other, value, 3) == 0);
	CHECK_STR(facts_attachment(&f, &an_id, &another_id)->volume, "fast/db");
	CHECK_EQ(facts_attachment(&f, &an_id, &another_id)->revision, 2);
	CHECK(!facts_attachment(&f, &another_id, NULL) && !facts_attachment(&f, &another_id, &another_id));
	CHECK(apply(&f, key, NULL, 4) == 0 && !facts_attachment(&f, &an_id, &another_id));
	CHECK_EQ(facts_attachment(&f, &an_id, NULL)->revision, 3);
	CHECK(apply(&f, other, "{\"format\":1}", 5) == OXE_CORRUPT && !facts_attachment(&f, &an_id, NULL));
	CHECK(apply(&f, "attachment/x", value, 5) == OXE_CORRUPT);
	free(value);
	facts_clear(&f);
}

TEST(a_pool_whose_record_does_not_say_if_it_has_volumes_of_its_own_may_have_some)
{
	struct facts f;
	char key[FACT_KEY_SIZE];
	facts_init(&f);
	fact_key(key, "pool", &an_id);
	CHECK(apply(&f, key,
		    "{\"format\":1,\"name\":\"old\",\"node\":\"00000000-0000-0000-0000-000000000001\","
		    "\"is_open\":true,\"size_bytes\":7,\"free_bytes\":5,\"tags\":\"\"}",
		    1) == 0);
	CHECK(facts_pool(&f, &an_id)->has_volumes);
	facts_clear(&f);
}

TEST(a_view_is_known_by_its_epoch_and_who_has_which_role)
{
	struct facts f;
	struct view *v = mem_zalloc(sizeof(*v));
	uint8_t *bytes = mem_zalloc(VIEW_BYTES_MAX);
	char key[FACT_KEY_SIZE];
	*v = (struct view){.volume_id = an_id, .epoch = 9, .replica_count = 2};
	v->replicas[0] = (struct view_replica){.pool_id = an_id, .role = VIEW_MEMBER};
	v->replicas[1] = (struct view_replica){.pool_id = another_id, .role = VIEW_ABSENT};
	fact_key(key, "view", &an_id);
	facts_init(&f);
	struct meta_entry e = {
		.key = key, .value = bytes, .value_len_bytes = view_encode(v, bytes), .mod_revision = 4};
	CHECK(facts_apply(&f, &e, 0) == 0);
	const struct fact_view *seen = facts_view(&f, &an_id);
	CHECK(seen && seen->epoch == 9 && seen->count == 2 && seen->roles[1] == VIEW_ABSENT);
	fact_key(key, "view", &another_id); /* it says that it is another volume's */
	CHECK(facts_apply(&f, &e, 0) == OXE_CORRUPT && !facts_view(&f, &another_id));
	free(bytes);
	free(v);
	facts_clear(&f);
}

TEST(a_record_that_is_not_understood_is_refused_and_what_was_known_is_forgotten)
{
	struct facts f;
	struct fact_volume v = a_volume();
	char key[FACT_KEY_SIZE], *value = fact_volume_value(&v);
	static const char *const wrong[] = {
		"",
		"[]",
		"{}",
		"{\"format\":1}",
		"{\"format\":1,\"name\":\"db\"}",
		"{\"format\":1,\"name\":\"../db\",\"size_bytes\":4096,\"block_size_bytes\":512,\"home\":"
		"\"09020304-0506-4708-890a-0b0c0d0e0f10\",\"state\":\"live\",\"created_wall_ns\":1}",
		"{\"format\":1,\"name\":\"db\",\"size_bytes\":4097,\"block_size_bytes\":512,\"home\":"
		"\"09020304-0506-4708-890a-0b0c0d0e0f10\",\"state\":\"live\",\"created_wall_ns\":1}",
		"{\"format\":1,\"name\":\"db\",\"size_bytes\":4096,\"block_size_bytes\":512,\"home\":"
		"\"09020304-0506-4708-890a-0b0c0d0e0f10\",\"state\":\"asleep\",\"created_wall_ns\":1}"};
	facts_init(&f);
	fact_key(key, "volume", &an_id);
	for (size_t i = 0; i < ARRAY_COUNT(wrong); i++) {
		CHECK(apply(&f, key, value, 1) == 0);
		CHECK(apply(&f, key, wrong[i], 2) == OXE_CORRUPT);
		CHECK(!facts_volume(&f, &an_id));
	}
	CHECK(apply(&f, key, "{\"format\":2,\"name\":\"db\"}", 3) == OXE_VERSION);
	CHECK(apply(&f, "format", "{\"format\":3}", 3) == OXE_VERSION);
	CHECK(apply(&f, "reap/x", "{\"format\":1}", 3) == OXE_CORRUPT);
	CHECK(apply(&f, "stranger/x", "anything", 3) == 0 && apply(&f, "alone", "x", 3) == 0);
	free(value);
	facts_clear(&f);
}

TEST(a_list_takes_the_place_of_all_that_was_known)
{
	struct facts f, from;
	struct fact_volume v = a_volume();
	char key[FACT_KEY_SIZE], *value = fact_volume_value(&v);
	facts_init(&f);
	facts_init(&from);
	fact_key(key, "volume", &an_id);
	CHECK(apply(&f, key, value, 1) == 0);
	fact_key(key, "volume", &another_id);
	CHECK(apply(&from, key, value, 2) == 0);
	facts_take(&f, &from, 9);
	CHECK(!facts_volume(&f, &an_id) && facts_volume(&f, &another_id));
	CHECK(list_empty(&from.volumes));
	free(value);
	facts_clear(&f);
	facts_clear(&from);
}

static void volume_apply(struct facts *f, const struct fact_volume *v)
{
	char key[FACT_KEY_SIZE], *value = fact_volume_value(v);
	fact_key(key, "volume", &v->id);
	CHECK_OK(apply(f, key, value, now_ns));
	free(value);
}

TEST(a_move_by_hand_is_a_pin_in_a_record_that_an_older_release_has_written)
{
	char key[FACT_KEY_SIZE];
	struct facts f;
	struct fact_volume v = a_volume();
	facts_init(&f);
	fact_deed_add(&v, &(struct fact_deed){.kind = DEED_HOME_ASKED, .id = another_id});
	volume_apply(&f, &v);
	CHECK(uuid_is_nil(&facts_volume(&f, &v.id)->pinned_home_id));
	v.pinned_home_id = an_id;
	volume_apply(&f, &v);
	CHECK(uuid_equal(&facts_volume(&f, &v.id)->pinned_home_id, &an_id));
	char *value = fact_volume_value(&v);
	*strstr(value, "pinned_home") = 'x';
	fact_key(key, "volume", &v.id);
	CHECK_OK(apply(&f, key, value, now_ns));
	CHECK(uuid_equal(&facts_volume(&f, &v.id)->pinned_home_id, &another_id));
	free(value);
	facts_clear(&f);
}

TEST(a_wish_is_kept_with_where_copies_are_placed_and_what_was_done)
{
	struct facts f;
	struct fact_volume v = a_volume();
	facts_init(&f);
	v.wish = (struct volume_wish){.replicas = 2, SPREAD_ZONE, LOCALITY_STRICT, .tags = "ssd"};
	v.homes_lost = 3;
	v.placed[v.placed_count++] = an_id;
	v.placed[v.placed_count++] = another_id;
	for (unsigned i = 0; i <= FACT_DEEDS_MAX; i++)
		fact_deed_add(&v, &(struct fact_deed){.wall_ns = i, .kind = DEED_COPY_MOVED, .id = an_id});
	now_ns = 5;
	volume_apply(&f, &v);
	const struct fact_volume *seen = facts_volume(&f, &an_id);
	CHECK(memcmp(&seen->wish, &v.wish, sizeof(v.wish)) == 0);
	CHECK(seen->placed_count == 2 && fact_is_placed(seen, &another_id) && seen->placed_ns[1] == 5);
	CHECK(seen->homes_lost == 3);
	CHECK(seen->deed_count == FACT_DEEDS_MAX && seen->deeds[0].wall_ns == 1);
	CHECK(seen->deeds[0].kind == DEED_COPY_MOVED && uuid_is_nil(&seen->deeds[0].from_id));
	now_ns = 8; /* one of them is elsewhere now */
	v.placed[0] = (struct uuid){{7}};
	volume_apply(&f, &v);
	seen = facts_volume(&f, &an_id);
	CHECK(seen->placed_ns[0] == 8 && seen->placed_ns[1] == 5);
	facts_clear(&f);
	now_ns = 0;
}

TEST(a_node_is_silent_since_its_sign_went_also_when_the_table_is_read_anew)
{
	struct facts f, fresh;
	char key[FACT_KEY_SIZE], *value = fact_sign_value(&an_id, 3, 0, 0, false);
	uint64_t since_ns;
	facts_init(&f);
	fact_key(key, "alive", &an_id);
	now_ns = 10;
	CHECK_OK(apply(&f, key, value, 1));
	CHECK(!facts_is_silent(&f, &an_id, &since_ns));
	now_ns = 20;
	CHECK_OK(apply(&f, key, NULL, 2));
	CHECK(facts_is_silent(&f, &an_id, &since_ns) && since_ns == 20);
	facts_init(&fresh);
	facts_take(&f, &fresh, 30);
	CHECK(facts_is_silent(&f, &an_id, &since_ns) && since_ns == 20);
	CHECK(facts_is_silent(&f, &another_id, &since_ns) &&
	      since_ns == 30); /* of which nothing was ever heard */
	CHECK_OK(apply(&f, key, value, 3));
	facts_init(&fresh);
	facts_take(&f, &fresh, 40); /* it went while nobody looked */
	CHECK(facts_is_silent(&f, &an_id, &since_ns) && since_ns == 40);
	free(value);
	facts_clear(&f);
	now_ns = 0;
}

TEST(tags_are_names_with_commas_and_cover_those_that_are_wanted)
{
	static const char *const wrong[] = {",", "a,", ",a", "a,,b", "a b", "\xc3\xa4"};
	CHECK_OK(tags_check(""));
	CHECK_OK(tags_check("ssd,hall-2"));
	for (size_t i = 0; i < ARRAY_COUNT(wrong); i++)
		CHECK_ERR(tags_check(wrong[i]), OXE_INVAL);
	CHECK(tags_cover("ssd,new", "") && tags_cover("ssd,new", "new") && tags_cover("ssd,new", "new,ssd"));
	CHECK(!tags_cover("", "ssd") && !tags_cover("ssds", "ssd") && !tags_cover("ssd", "ssd,new"));
}

static int number_decode(const char *key, const char *value, uint32_t *number, struct uuid *node_id)
{
	struct meta_entry e = {.key = (char *)(uintptr_t)key,
			       .value = (void *)(uintptr_t)value,
			       .value_len_bytes = strlen(value)};
	return fact_number_decode(&e, number, node_id);
}

TEST(a_nodes_number_comes_back_and_another_way_to_write_it_is_none)
{
	char key[FACT_KEY_SIZE], *value = fact_number_value(&an_id);
	uint32_t number;
	struct uuid node_id;
	fact_number_key(key, 254);
	CHECK(number_decode(key, value, &number, &node_id) == 0);
	CHECK(number == 254 && uuid_equal(&node_id, &an_id));
	CHECK(number_decode("number/0254", value, &number, &node_id) == OXE_CORRUPT);
	CHECK(number_decode("number/2x", value, &number, &node_id) == OXE_CORRUPT);
	CHECK(number_decode("number/", value, &number, &node_id) == OXE_CORRUPT);
	CHECK(number_decode("number/7", "{\"format\":2}", &number, &node_id) == OXE_VERSION && number == 7);
	CHECK(number_decode("number/7", "{\"format\":1}", &number, &node_id) == OXE_CORRUPT);
	free(value);
}

TEST(a_record_is_the_affair_of_one_volume_of_all_or_of_nobody)
{
	char key[FACT_KEY_SIZE];
	struct uuid id = {{7}}, said;
	id.b[6] = 0x40;
	id.b[8] = 0x80;
	static const char *const kinds[] = {"volume", "view"};
	for (size_t i = 0; i < ARRAY_COUNT(kinds); i++) {
		fact_key(key, kinds[i], &id);
		CHECK_EQ(fact_scope(key, &said), FACT_OF_VOLUME);
		CHECK(uuid_equal(&said, &id));
	}
	fact_note_key(key, &id, POOL_NOTE_ACCESS);
	CHECK(fact_scope(key, &said) == FACT_OF_VOLUME && uuid_equal(&said, &id));
	fact_reap_key(key, &(struct uuid){{9}}, &id);
	CHECK(fact_scope(key, &said) == FACT_OF_VOLUME && uuid_equal(&said, &id));
	fact_key(key, "pool", &id);
	CHECK_EQ(fact_scope(key, &said), FACT_OF_ALL);
	fact_key(key, "alive", &id);
	CHECK_EQ(fact_scope(key, &said), FACT_OF_NOBODY);
	CHECK_EQ(fact_scope("leader", &said), FACT_OF_NOBODY);
	CHECK_EQ(fact_scope("volume/nonsense", &said), FACT_OF_ALL);
}

/* ---- what volumes take of others ------------------------------------------------------------------------------------------------ */

#define TAKERS	    8u	/* volumes */
#define TAKEN	    20u /* the first of the pools, which are as many as nodes */
#define TAKEN_COUNT 4u

static void put(void *ctx, const char *key, const void *value, size_t len_bytes)
{
	struct meta_entry e = {.key = (char *)(uintptr_t)key,
			       .value = (void *)(uintptr_t)value,
			       .value_len_bytes = len_bytes,
			       .deleted = !value};
	CHECK_OK(facts_apply(ctx, &e, now_ns));
}

static bool is_new[TAKERS][TAKEN_COUNT]; /* absent ever since it was added to a view that was known */

static void news_note(const struct facts_double_volume *was, const struct facts_double_volume *v, bool *news)
{
	for (uint32_t i = 0; i < TAKEN_COUNT; i++)
		news[i] = was->placed_count && v->roles[i] == VIEW_ABSENT && (!was->roles[i] || news[i]);
}

static void any_volume(struct prng *prng, struct facts_double_volume *v)
{
	uint32_t number = v->number;
	*v = (struct facts_double_volume){.number = number,
					  .home = 1 + (uint32_t)prng_below(prng, TAKEN_COUNT),
					  .wish = {.replicas = 1},
					  .placed_count = 1 + (uint32_t)prng_below(prng, TAKEN_COUNT)};
	for (uint32_t i = 0; i < v->placed_count; i++) {
		v->placed[i] = TAKEN + i;
		v->roles[i] = i ? (enum view_role)prng_below(prng, VIEW_ABSENT + 1) : VIEW_MEMBER;
	}
}

/* volumes[i].placed_count 0: there is none. */
static void loads_check(const struct facts *f, const struct facts_double_volume volumes[TAKERS])
{
	uint32_t homes[TAKEN_COUNT] = {0}, copies[TAKEN_COUNT] = {0}, arriving = 0, found = 0;
	const struct fact_volume *v;
	for (uint32_t i = 0; i < TAKERS; i++) {
		bool is_arriving = false;
		for (uint32_t k = 0; k < volumes[i].placed_count; k++) {
			copies[k]++;
			is_arriving |=
				!volumes[i].roles[k] || volumes[i].roles[k] == VIEW_JOINING || is_new[i][k];
		}
		arriving += is_arriving;
		if (volumes[i].placed_count)
			homes[volumes[i].home - 1]++;
	}
	for (uint32_t i = 0; i < TAKEN_COUNT; i++) {
		const struct uuid node = facts_double_id(i + 1), pool = facts_double_id(TAKEN + i);
		const struct fact_load *of_node = facts_load(f, &node), *of_pool = facts_load(f, &pool);
		CHECK_EQ(of_node ? of_node->homes : 0, homes[i]);
		CHECK_EQ(of_pool ? of_pool->promised_bytes : 0, copies[i] * MiB);
	}
	list_for_each (v, &f->arriving, arriving)
		found++;
	CHECK_EQ(found, arriving);
}

TEST(what_volumes_take_of_nodes_and_pools_is_right_whatever_changes_in_whatever_order)
{
	struct facts f, anew;
	struct facts_double_volume volumes[TAKERS] = {{0}};
	const struct facts_double d = {.put = put, .ctx = &f}, fresh = {.put = put, .ctx = &anew};
	struct prng prng;
	prng_seed(&prng, 1);
	facts_init(&f);
	for (uint32_t step = 0; step < 2000; step++) {
		struct facts_double_volume *v = &volumes[prng_below(&prng, TAKERS)];
		v->number = 100 + (uint32_t)(v - volumes);
		if (prng_below(&prng, 4)) {
			const struct facts_double_volume was = *v;
			any_volume(&prng, v);
			news_note(&was, v, is_new[v - volumes]);
			facts_double_volume(&d, v);
		} else {
			v->placed_count = 0;
			facts_double_volume_gone(&d, v->number);
		}
		loads_check(&f, volumes);
	}
	facts_init(&anew);
	for (uint32_t i = 0; i < TAKERS; i++) {
		if (volumes[i].placed_count)
			facts_double_volume(&fresh, &volumes[i]);
	}
	facts_take(&f, &anew, now_ns);
	memset(is_new, 0, sizeof(is_new)); /* that table has seen none added */
	loads_check(&f, volumes);
	facts_clear(&f);
}

static uint32_t changed_count(const struct facts *f, uint64_t since)
{
	uint32_t count = 0;
	const struct fact_volume *first = facts_volume_changed(f, since);
	for (const struct list *l = first ? &first->link : &f->volumes; l != &f->volumes; l = l->next)
		count++;
	return count;
}

TEST(who_has_seen_the_table_finds_the_volumes_that_changed_since_and_whether_all_are_concerned)
{
	struct facts f, anew;
	const struct facts_double d = {.put = put, .ctx = &f};
	struct facts_double_volume v = {
		.home = 1, .placed = {20, 21}, .placed_count = 2, .roles = {VIEW_MEMBER, VIEW_MEMBER}};
	facts_init(&f);
	facts_double_node(&d, 1, DUTY_SERVES);
	facts_double_pool(&d, 20, 1, "", false, false);
	for (v.number = 100; v.number < 110; v.number++)
		facts_double_volume(&d, &v);
	uint64_t seen = f.changes;
	CHECK_EQ(changed_count(&f, 0), 10);
	CHECK_EQ(changed_count(&f, seen), 0);
	v.number = 103;
	facts_double_volume(&d, &v);
	CHECK_EQ(changed_count(&f, seen), 1);
	CHECK(f.change_of_all <= seen && f.change_of_room <= seen);
	v.placed_count = 1;
	facts_double_volume(&d, &v);
	CHECK(changed_count(&f, seen) == 1 && f.change_of_all <= seen && f.change_of_room > seen);
	facts_double_node(&d, 1, DUTY_DRAINING);
	CHECK(f.change_of_all > seen);
	seen = f.changes;
	facts_double_volume_gone(&d, 104);
	CHECK(changed_count(&f, seen) == 0 && f.change_of_room > seen);
	facts_init(&anew);
	seen = f.changes;
	facts_take(&f, &anew, now_ns);
	CHECK(f.change_of_all > seen && f.changes > seen);
	facts_clear(&f);
}

static uint32_t remote_replicas(const struct facts *f, uint32_t node)
{
	const struct uuid id = facts_double_id(node);
	const struct fact_load *load = facts_load(f, &id);
	return load ? load->remote_replicas : 0;
}

TEST(a_change_of_a_node_or_pool_is_one_of_the_volumes_that_use_it_and_of_no_others)
{
	struct facts f;
	const struct facts_double d = {.put = put, .ctx = &f};
	struct facts_double_volume v = {
		.home = 1, .placed = {21}, .placed_count = 2, .roles = {VIEW_MEMBER, VIEW_MEMBER}};
	facts_init(&f);
	for (v.number = 100; v.number < 110; v.number++) {
		v.placed[1] = v.number < 103 ? 22 : 23;
		facts_double_volume(&d, &v);
	}
	for (uint32_t node = 1; node <= 4; node++) /* pools may be heard of after their volumes */
		facts_double_pool(&d, 20 + node, node, "", false, false);
	const uint32_t users[] = {0, 10, 3, 7, 0};
	for (uint32_t node = 1; node <= 4; node++) {
		uint64_t seen = f.changes;
		facts_double_node(&d, node, DUTY_DRAINING);
		CHECK_EQ(changed_count(&f, seen), users[node]);
		seen = f.changes;
		facts_double_pool(&d, 20 + node, node, "ssd", false, false);
		CHECK_EQ(changed_count(&f, seen), users[node]);
		CHECK_EQ(remote_replicas(&f, node), users[node]);
	}
	facts_double_pool(&d, 22, 4, "", false, false); /* its disk was moved */
	uint64_t seen = f.changes;
	facts_double_node(&d, 2, DUTY_SERVES);
	CHECK_EQ(changed_count(&f, seen), 0);
	facts_double_node(&d, 4, DUTY_SERVES);
	CHECK_EQ(changed_count(&f, seen), 3);
	facts_double_pool(&d, 23, 1, "", false, false);
	CHECK(remote_replicas(&f, 1) == 3 && remote_replicas(&f, 3) == 0 && remote_replicas(&f, 4) == 3);
	facts_clear(&f);
}
