/* group_record_test.c: the stored form of a group snapshot, which later versions must keep reading. */
#include "base/test.h"
#include "control/record/group_record.h"

#define ID(last) "\"6b2b5d05-3a7c-4a39-9c5f-0f2b6a0b7f" last "\""
#define RECORD(format, attempt, state, members)                                                              \
	"{\"format\":" format                                                                                \
	",\"id\":" ID("11") ",\"attempt\":" ID(attempt) ",\"state\":\"" state "\",\"coordinator\":" ID(      \
		"22") ",\"created_wall_ns\":1790000000000000000,\"members\":[" members "]}"
#define MEMBER(volume) "{\"volume\":" ID(volume) ",\"node\":" ID("22") "}"
#define FIXTURE	       RECORD("1", "00", "ready", MEMBER("33") "," MEMBER("44"))

static int apply(struct facts *f, const char *key, const char *value)
{
	struct meta_entry e = {.key = mem_strdup(key),
			       .value = value ? mem_strdup(value) : NULL,
			       .value_len_bytes = value ? strlen(value) : 0,
			       .mod_revision = 7,
			       .deleted = !value};
	int err = facts_apply(f, &e, 0);
	free(e.key);
	free(e.value);
	return err;
}

TEST(a_record_is_read_written_back_and_found_by_its_snapshots)
{
	char text[UUID_TEXT_LEN + 1];
	struct facts f;
	facts_init(&f);
	CHECK_OK(apply(&f, "group/monday", FIXTURE));
	const struct fact_group *g = facts_group_named(&f, "monday");
	CHECK(g && g->state == GROUP_READY && g->count == 2 && g->revision == 7);
	char *value = group_value(g);
	CHECK_STR(value, FIXTURE);
	free(value);
	struct uuid id = group_snapshot_id(g, 1);
	CHECK_STR(uuid_format(&id, text), "6b2b5d05-3a7c-4a39-9c5f-0f2b6a0b7f02");
	CHECK(facts_group_of_snapshot(&f, &id) == g && !facts_group_of_snapshot(&f, &g->attempt) &&
	      !facts_group_of_snapshot(&f, &g->id));
	CHECK_OK(apply(&f, "group/monday", NULL));
	CHECK(!facts_group_named(&f, "monday") && !facts_group_of_snapshot(&f, &id));
	facts_clear(&f);
}

TEST(the_stamp_that_0_4_0_added_is_read)
{
	struct facts f;
	facts_init(&f);
	/* clang-format off */
	CHECK_OK(apply(&f, "group/monday",
		       "{\"format\":1,\"id\":" ID("11") ",\"attempt\":" ID("00") ",\"state\":\"ready\",\"coordinator\":" ID("22")
		       ",\"created_wall_ns\":1,\"volumes_stamp\":4000000000,\"request_digest\":\"0000000100000002000000030000000400000005\",\"members\":[" MEMBER("33") "]}"));
	/* clang-format on */
	CHECK_EQ(facts_group_named(&f, "monday")->request.parts[REQUEST_VOLUME], 4);
	facts_clear(&f);
}

TEST(a_record_that_is_not_understood_is_refused)
{
	struct facts f;
	facts_init(&f);
	CHECK_ERR(apply(&f, "group/g", RECORD("2", "00", "ready", MEMBER("33"))), OXE_VERSION);
	CHECK_ERR(apply(&f, "group/g", RECORD("1", "01", "ready", MEMBER("33"))), OXE_CORRUPT);
	CHECK_ERR(apply(&f, "group/g", RECORD("1", "00", "paused", MEMBER("33"))), OXE_CORRUPT);
	CHECK_ERR(apply(&f, "group/g", RECORD("1", "00", "ready", "")), OXE_CORRUPT);
	CHECK_ERR(apply(&f, "group/g", RECORD("1", "00", "ready", "{}")), OXE_CORRUPT);
	CHECK_ERR(apply(&f, "group/a/b", FIXTURE), OXE_CORRUPT);
	CHECK(list_empty(&f.groups));
	facts_clear(&f);
}
