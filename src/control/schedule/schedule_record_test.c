/* schedule_record_test.c: what is due after many missed runs, and the ids by which retention knows its own. */
#include "control/schedule/schedule_record.h"

#include "base/prng.h"
#include "base/test.h"

#include <stdio.h>

#define START_S 1800000000 /* a whole minute */

static struct schedule s = {.id = {{1}}, .name = "nightly", .since_s = START_S};

/* Runs what is due at that minute, through the stored form of the record. */
static bool runs_at(int64_t minute, struct schedule_run *run)
{
	struct schedule_clock clock = {0};
	schedule_clock_set(&clock, &s, START_S + minute * S_PER_MINUTE + 1);
	enum run_due due = schedule_run_due(&s, &clock, 0, run);
	if (due == DUE_NOTHING)
		return false;
	schedule_run_begin(&s, &clock, due, run);
	run->state = RUN_SUCCEEDED;
	struct js *value = schedule_run_encode(run);
	schedule_run_decode(value, 1, run);
	js_free(value);
	return true;
}

TEST(with_more_outages_than_spans_no_slot_runs_twice_and_a_corrected_clock_runs_on)
{
	char message[CRON_MESSAGE_SIZE];
	struct schedule_run run = {0};
	struct prng rng;
	int64_t minutes[200];
	prng_seed(&rng, 1);
	CHECK_OK(cron_parse("* * * * *", &s.cron, message));
	CHECK(!runs_at(0, &run));
	for (size_t i = 0; i < ARRAY_COUNT(minutes); i++) {
		minutes[i] = (i ? minutes[i - 1] : 0) + 1 + (int64_t)prng_below(&rng, 50);
		CHECK(runs_at(minutes[i], &run));
		CHECK(!runs_at(minutes[prng_below(&rng, i + 1)], &run));
		if (i % 50 == 10)
			CHECK(runs_at(1000000 + (int64_t)i, &run));
	}
}

TEST(the_names_of_listed_volumes_are_stored_and_a_record_without_them_opens)
{
	static struct schedule read;
	char message[CRON_MESSAGE_SIZE];
	CHECK_OK(cron_parse("* * * * *", &s.cron, message));
	s.parallel = 1;
	s.volume_count = 2;
	s.volumes[0] = (struct schedule_volume){{{2}}, 5, "p/db", "db-old"};
	s.volumes[1] = (struct schedule_volume){{{3}}, 6};
	snprintf(s.zone.name, sizeof(s.zone.name), "UTC");
	struct js *value = schedule_encode(&s);
	CHECK_EQ(js_length(js_at(js_get(value, "volumes"), 1)), 2);
	CHECK_OK(schedule_decode("nightly", value, 1, &read));
	CHECK(memcmp(read.volumes, s.volumes, sizeof(s.volumes)) == 0);
	js_free(value);
}

/* Another id would orphan every snapshot that is stored. */
TEST(the_id_of_a_run_never_changes_and_holds_only_under_its_name)
{
	char name[POOL_NAME_MAX + 1], text[UUID_TEXT_LEN + 1];
	const struct uuid id = schedule_item_id(&s, &(struct uuid){{2}}, START_S, 0);
	CHECK_STR(schedule_item_name(&s, START_S, name), "nightly-20270115T080000Z");
	CHECK_STR(uuid_format(&id, text), "4ea788c9-89de-495c-92ee-db8f6373798c");
	CHECK_EQ(schedule_item_slot(name), START_S);
	CHECK_EQ(schedule_item_slot("nightly-20270230T080000Z"), 0);
	CHECK(schedule_item_is_scheduled(&id, name));
	CHECK(!schedule_item_is_scheduled(&id, "weekly-20270115T080000Z"));
}
