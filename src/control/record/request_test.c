/* request_test.c: the rule for repeated requests, and its stored form. tests/simulated/request_sim_test.c has each kind of object. */
#include "control/record/request.h"

#include "base/test.h"

static const struct incarnation nothing, first = {.id.b = {1}, .created_wall_ns = 1767225611430336878},
					 second = {.id.b = {1}, .created_wall_ns = 5};

/* The volume is called w by now, and has 2 replicas. `origin` NULL: its words name nothing. */
static struct request_match clone_of(const char *name, uint64_t replicas, const char *words,
				     const struct incarnation *origin)
{
	struct request_match r = REQUEST_EMPTY;
	request_text(&r, REQUEST_IDENTITY, "name", name, NULL, "w");
	request_number(&r, REQUEST_SETTINGS, "replicas", replicas, 0, 2);
	request_reference(&r, words, origin != NULL);
	if (origin)
		request_origin(&r, REQUEST_SOURCE, *origin, nothing);
	return r;
}

static bool passes(struct request_match r, struct request_digest made)
{
	return request_is_repeat(&r, &made);
}

TEST(each_part_is_as_first_asked_or_as_it_is_now)
{
	const struct request_digest made = clone_of("v", 1, "s", &first).digest;
	CHECK(passes(clone_of("v", 1, "s", &first), made) && passes(clone_of("w", 2, "s", &first), made));
	CHECK(passes(clone_of("v", 2, "s", &first), made) && passes(clone_of("w", 1, "s", &first), made));
	CHECK(!passes(clone_of("x", 1, "s", &first), made) && !passes(clone_of("v", 3, "s", &first), made));
}

TEST(an_origin_counts_by_its_incarnation_and_by_its_words_only_once_it_is_gone)
{
	const struct request_digest made = clone_of("v", 1, "s", &first).digest;
	CHECK(passes(clone_of("v", 1, "other words", &first), made));
	CHECK(!passes(clone_of("v", 1, "s", &second), made));
	CHECK(passes(clone_of("v", 1, "s", NULL), made));
	CHECK(!passes(clone_of("v", 1, "other words", NULL), made));
}

TEST(without_a_digest_only_the_present_identity_refuses)
{
	CHECK(passes(clone_of("w", 3, "s", &first), (struct request_digest){0}));
	CHECK(!passes(clone_of("v", 2, "s", &first), (struct request_digest){0}));
}

/* The fixture: digests are stored, so their functions must not change. */
TEST(a_digest_of_release_0_5_0_is_still_computed)
{
	static const char stored[] = "41cd66f43136bbfd30b5f4a800000000ffefeef5";
	const struct request_digest made = clone_of("v", 1, "s", &first).digest,
				    read = request_digest_parse(stored);
	CHECK_STR(request_digest_format(&made, (char[REQUEST_TEXT_SIZE]){0}), stored);
	CHECK(memcmp(&made, &read, sizeof(made)) == 0);
	const struct request_digest cut = request_digest_parse(stored + 8);
	CHECK(!request_digest_is_known(&cut));
}

TEST(a_volume_keeps_the_first_names_of_its_latest_renamed_snapshots)
{
	struct volume_requests kept = {0}, read;
	for (uint64_t i = 1; i <= FORMER_NAMES_MAX + 1; i++) {
		former_name_add(&kept, &(struct incarnation){.created_wall_ns = i}, "first");
		former_name_add(&kept, &(struct incarnation){.created_wall_ns = i}, "second");
	}
	struct js *record = js_object();
	volume_requests_encode(record, &kept);
	volume_requests_decode(record, &read);
	js_free(record);
	CHECK(!former_name_is(&read, &(struct incarnation){.created_wall_ns = 1}, "first"));
	CHECK(former_name_is(&read, &(struct incarnation){.created_wall_ns = 2}, "first"));
	CHECK(!former_name_is(&read, &(struct incarnation){.created_wall_ns = 2}, "second"));
	CHECK(!former_name_is(&read, NULL, "first"));
}
