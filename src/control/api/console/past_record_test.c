/* past_record_test.c: what the cluster remembers of a history of conditions, messages and capacity. */
#include "control/api/console/past_record.h"

#include "base/test.h"
#include "control/record/document.h"

#include <stdio.h>

#define DAY_S	86400ull
#define START_S 1800000000ull

/* Takes `changes`. Returns their number. */
static size_t apply(struct js **list, struct js *changes)
{
	const size_t count = js_length(changes);
	struct js *next = past_merge(*list, changes);
	js_free(*list);
	js_free(changes);
	*list = next;
	return count;
}

static void condition_add(struct js *conditions, const char *cause, const char *severity, const char *message)
{
	struct js *c = js_object();
	js_set_text(c, "cause", cause);
	js_set_text(c, "severity", severity);
	js_set_text(c, "message", message);
	js_push(conditions, c);
}

/* `severity` NULL: all is well. */
static size_t look(struct js **list, const char *severity, const char *message, uint64_t after_s)
{
	struct js *conditions = js_array();
	if (severity)
		condition_add(conditions, "node/a", severity, message);
	const size_t count = apply(list, past_problems_observe(*list, conditions, START_S + after_s));
	js_free(conditions);
	return count;
}

TEST(another_condition_of_the_same_node_is_another_problem)
{
	static const char *const looks[][2] = {{"NodeInMaintenance", "planned"},
					       {NULL},
					       {"NodeUnreachable", "error"},
					       {"CrashesRepeat", "warning"}};
	struct js *list = NULL;
	for (size_t i = 0; i < ARRAY_COUNT(looks); i++) {
		struct js *conditions = js_array();
		if (looks[i][0]) {
			condition_add(conditions, "node/a", looks[i][1], "");
			js_set_text(js_at(conditions, 0), "name", looks[i][0]);
		}
		apply(&list, past_problems_observe(list, conditions, START_S + 10 * i));
		js_free(conditions);
	}
	CHECK(js_length(list) == 3 && document_u64(js_at(list, 1), "ended_s") == START_S + 30);
	CHECK(document_is(js_at(list, 2), "name", "CrashesRepeat") &&
	      !document_u64(js_at(list, 2), "ended_s"));
	js_free(list);
}

TEST(a_problem_changes_the_list_when_it_begins_worsens_and_ends)
{
	struct js *list = NULL;
	CHECK(look(&list, "advice", "no channel", 0) == 0);
	CHECK(look(&list, "warning", "14% free", 10) == 1);
	CHECK(look(&list, "warning", "13% free", 20) == 0);
	CHECK(look(&list, "critical", "full", 30) == 1);
	CHECK(look(&list, "warning", "9% free", 40) == 0);
	CHECK(look(&list, NULL, NULL, 50) == 1);
	CHECK(look(&list, NULL, NULL, 60) == 0);
	const struct js *entry = js_at(list, 0);
	CHECK(js_length(list) == 1 && document_is(entry, "message", "full"));
	CHECK(document_u64(entry, "began_s") == START_S + 10 &&
	      document_u64(entry, "ended_s") == START_S + 50);
	js_free(list);
}

TEST(a_problem_that_flaps_is_one_entry_and_one_that_returns_later_is_another)
{
	struct js *list = NULL;
	for (uint64_t s = 0; s < 1000; s += 2) {
		look(&list, "error", "down", s);
		look(&list, NULL, NULL, s + 1);
	}
	CHECK(js_length(list) == 1 && document_u64(js_at(list, 0), "times") == 500);
	look(&list, "error", "down", 1000 + PAST_RETURN_S);
	CHECK(js_length(list) == 2 && document_u64(js_at(list, 0), "ended_s") == START_S + 999);
	js_free(list);
}

TEST(a_former_leaders_late_change_does_not_reopen_a_problem)
{
	struct js *list = NULL;
	look(&list, "error", "down", 0);
	struct js *late = js_copy(list);
	look(&list, NULL, NULL, 10);
	apply(&list, late);
	CHECK(js_length(list) == 1 && document_u64(js_at(list, 0), "ended_s") == START_S + 10);
	js_free(list);
}

TEST(a_full_list_keeps_what_lasts_and_the_latest_and_a_surplus_changes_nothing)
{
	struct js *list = NULL;
	char cause[32];
	for (unsigned i = 0; i < 3 * PAST_ENTRIES_MAX; i++) {
		struct js *conditions = js_array();
		snprintf(cause, sizeof(cause), "volume/%u", i);
		condition_add(conditions, "node/a", "error", "down");
		condition_add(conditions, cause, "error", "m");
		apply(&list, past_problems_observe(list, conditions, START_S + i));
		js_free(conditions);
	}
	CHECK(js_length(list) == PAST_ENTRIES_MAX && document_is(js_at(list, 0), "cause", "node/a"));
	CHECK(document_is(js_at(list, 1), "cause", "volume/241"));

	struct js *conditions = js_array();
	char quotes[400] = "";
	memset(quotes, '"', sizeof(quotes) - 1);
	for (unsigned i = 0; i < 2 * PAST_ENTRIES_MAX; i++) {
		snprintf(cause, sizeof(cause), "pool/%u", i);
		condition_add(conditions, cause, "error", quotes);
	}
	apply(&list, past_problems_observe(list, conditions, START_S + 1000));
	struct js *before = js_copy(list);
	apply(&list, past_problems_observe(list, conditions, START_S + 1001));
	char *text = js_print(list, false);
	CHECK(js_equal(before, list) && strlen(text) <= PAST_LIST_MAX_BYTES);
	free(text);
	js_free(before);
	js_free(conditions);
	js_free(list);
}

TEST(an_outage_that_several_nodes_saw_is_one_entry_from_the_earliest_start)
{
	struct js *list = NULL;
	CHECK(apply(&list, past_problems_outage(list, "a", "f", START_S + 500, START_S + 600)) == 1);
	CHECK(apply(&list, past_problems_outage(list, "b", "f", START_S + 495, START_S + 605)) == 0);
	CHECK(apply(&list, past_problems_outage(list, "c", "f", START_S, START_S + 605)) == 1);
	CHECK(js_length(list) == 1 && document_u64(js_at(list, 0), "began_s") == START_S);
	CHECK(document_u64(js_at(list, 0), "times") == 1);
	apply(&list, past_problems_outage(list, "a", "f", START_S + DAY_S, START_S + DAY_S + 30));
	CHECK(js_length(list) == 2);
	js_free(list);
}

TEST(retries_of_a_message_are_listed_once_and_so_is_its_delivery)
{
	struct js *list = NULL;
	for (uint64_t s = 0; s < 100; s++)
		apply(&list,
		      past_messages_add(list, "chat", "a is down", "refused", (START_S + s) * NS_PER_S));
	apply(&list, past_messages_add(list, "chat", "a is down", "", (START_S + 100) * NS_PER_S));
	apply(&list, past_messages_add(list, "mail", "a is down", "", (START_S + 100) * NS_PER_S));
	CHECK(js_length(list) == 3 && document_is(js_at(list, 0), "error", "refused"));
	js_free(list);
}

static struct sample sample_add(struct js **samples, uint64_t time_s, uint64_t total_bytes,
				uint64_t used_bytes)
{
	const struct sample s = {{time_s, 3, total_bytes, total_bytes - used_bytes, PAST_SAMPLE_S, 1}};
	struct js *next = past_samples_add(*samples, &s);
	js_free(*samples);
	*samples = next;
	return s;
}

TEST(samples_cover_two_years_and_lose_no_io_as_they_thin_out)
{
	struct js *samples = NULL;
	uint64_t count = 0, read_ops = 0, now_s = START_S;
	for (; now_s < START_S + 730 * DAY_S; now_s += PAST_SAMPLE_S, count++) {
		CHECK(past_sample_is_due(samples, now_s, PAST_SAMPLE_S));
		sample_add(&samples, now_s, TiB, 0);
		CHECK(!past_sample_is_due(samples, now_s + PAST_SAMPLE_S - 1, PAST_SAMPLE_S));
	}
	for (size_t i = 0; i < js_length(samples); i++)
		read_ops += past_sample_at(samples, i).of[SAMPLE_READ_OPS];
	CHECK(read_ops == count && past_sample_at(samples, 0).of[SAMPLE_TIME_S] < START_S + 7 * DAY_S);
	for (; now_s < START_S + 1500 * DAY_S; now_s += PAST_SAMPLE_S) {
		sample_add(&samples, now_s, TiB, 0);
		CHECK(js_length(samples) <= PAST_SAMPLES_MAX);
		CHECK(past_sample_at(samples, 0).of[SAMPLE_TIME_S] < now_s - 700 * DAY_S);
	}
	js_free(samples);
}

TEST(a_wrong_clock_erases_no_samples_and_stops_none)
{
	struct js *samples = NULL;
	for (uint64_t week = 0; week < 20; week++)
		sample_add(&samples, START_S + week * 7 * DAY_S, TiB, 0);
	sample_add(&samples, 100, TiB, 0);
	sample_add(&samples, 2 * START_S, TiB, 0);
	CHECK(js_length(samples) == 22 && past_sample_is_due(samples, START_S + 140 * DAY_S, PAST_SAMPLE_S));
	js_free(samples);
}

TEST(the_forecast_follows_growth_and_not_a_new_pool_or_one_that_was_offline)
{
	struct js *samples = NULL;
	struct sample now = sample_add(&samples, START_S, 100 * GiB, 0);
	now.of[SAMPLE_TIME_S] += DAY_S / 2;
	CHECK(past_forecast(samples, &now).window_s == 0);
	for (uint64_t day = 1; day <= 20; day++)
		now = day == 5 ? sample_add(&samples, START_S + day * DAY_S, 0, 0)
			       : sample_add(&samples, START_S + day * DAY_S, (day < 10 ? 100 : 200) * GiB,
					    (day + (day < 10 ? 0 : 30)) * GiB);
	struct forecast f = past_forecast(samples, &now);
	CHECK(f.window_s == 17 * DAY_S && (f.growth_bytes_per_day + MiB) / GiB == 1);
	CHECK((f.full_in_s + 1) / DAY_S == 150);
	now = sample_add(&samples, START_S + 21 * DAY_S, 200 * GiB, 0);
	f = past_forecast(samples, &now);
	CHECK(f.window_s && !f.growth_bytes_per_day);
	js_free(samples);
}
