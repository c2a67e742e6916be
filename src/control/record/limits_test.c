/* limits_test.c: limits that are kept come back as they were, and what is not understood is none. */
#include "control/record/limits.h"

#include "base/test.h"

TEST(limits_come_back_from_their_note)
{
	struct engine_limits l = {.burst_ms = 250}, found;
	for (unsigned i = 0; i + 1 < LIMIT_MEMBERS; i++)
		limit_put(&l, &limit_members[i], (i + 1) * MiB);
	char *note = limits_note_encode(&l, &(struct volume_requests){0});
	CHECK_OK(limits_note_decode(note, strlen(note), &found));
	CHECK(memcmp(&l, &found, sizeof(l)) == 0);
	CHECK_EQ(found.iops[ENGINE_WRITES], 3 * MiB);
	free(note);
}

TEST(a_note_that_cannot_be_is_refused)
{
	static const struct {
		const char *note;
		int err;
	} notes[] = {
		{"", OXE_CORRUPT},
		{"{}", OXE_CORRUPT},
		{"{\"format\":2,\"iops\":100}", OXE_VERSION},
		{"{\"format\":1,\"iops\":9}", OXE_CORRUPT},
		{"{\"format\":1,\"iops\":-1}", OXE_CORRUPT},
		{"{\"format\":1,\"iops\":\"100\"}", OXE_CORRUPT},
		{"{\"format\":1,\"burst_ms\":3600001}", OXE_CORRUPT},
		{"{\"format\":1,\"iops\":100,\"later\":true}", 0},
	};
	struct engine_limits l;
	for (size_t i = 0; i < ARRAY_COUNT(notes); i++)
		CHECK_ERR(limits_note_decode(notes[i].note, strlen(notes[i].note), &l), notes[i].err);
	CHECK(engine_limits_any(&l));
}
