/* scrub_record_test.c: when a volume is due, and where an interrupted scrub goes on. */
#include "control/scrub/scrub_record.h"

#include "base/test.h"

#define DAY_MS (SCRUB_DAY_S * 1000)

static struct scrub_settings settings;
static struct scrub_subject volume;
static struct scrub_record record;

static void reset(void)
{
	settings = scrub_settings_decode(NULL);
	volume = (struct scrub_subject){.created_ms = 100 * DAY_MS};
	record = (struct scrub_record){0};
}

static enum scrub_reason on_day(uint64_t day)
{
	uint64_t due_ms;
	return scrub_due(&settings, &volume, &record, day * DAY_MS, &due_ms);
}

TEST(a_volume_is_due_30_days_after_its_creation_or_its_last_scrub)
{
	reset();
	CHECK(on_day(129) == SCRUB_NOT_DUE && on_day(130) == SCRUB_PERIODIC);
	record.finished_ms = 131 * DAY_MS;
	CHECK(on_day(160) == SCRUB_NOT_DUE && on_day(161) == SCRUB_PERIODIC);
	record.finished_ms = 9000 * DAY_MS;
	CHECK(on_day(140) == SCRUB_PERIODIC);
}

TEST(with_scrubs_turned_off_only_requests_and_interrupted_ones_run)
{
	reset();
	settings.interval_s = 0;
	CHECK(on_day(5000) == SCRUB_NOT_DUE);
	volume.request_ms = 101 * DAY_MS;
	CHECK(on_day(101) == SCRUB_REQUESTED);
	record.last.request_ms = volume.request_ms;
	CHECK(on_day(101) == SCRUB_NOT_DUE);
	record.progress.is_running = true;
	CHECK(on_day(101) == SCRUB_INTERRUPTED);
}

TEST(damage_is_looked_at_again_after_a_day_or_with_other_replicas)
{
	reset();
	record = (struct scrub_record){.finished_ms = 110 * DAY_MS, .last.differing_bytes = 4096};
	CHECK(on_day(110) == SCRUB_NOT_DUE && on_day(111) == SCRUB_PERIODIC);
	volume.replicas = 7;
	CHECK(on_day(110) == SCRUB_REQUESTED);
	volume.is_out_of_sync = true; /* the replica that differs may be that one */
	CHECK(on_day(110) == SCRUB_NOT_DUE);
}

TEST(a_cancelled_scrub_is_left_alone_for_a_day)
{
	reset();
	record.cancelled_ms = 140 * DAY_MS;
	CHECK(on_day(140) == SCRUB_NOT_DUE && on_day(141) == SCRUB_PERIODIC);
}
