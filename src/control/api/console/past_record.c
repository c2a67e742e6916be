/* past_record.c: see past_record.h. */
#include "control/api/console/past_record.h"

#include "base/prng.h"
#include "base/text.h"
#include "control/record/document.h"

#include <stdio.h>

#define DAY_S		  86400u
#define TEXT_MAX_BYTES	  240
#define OUTAGE_SLACK_S	  60u /* nodes notice an outage, and its end, at different times */
#define FORECAST_WINDOW_S (30 * DAY_S)
#define FORECAST_MIN_S	  DAY_S
#define FULL_IN_MAX_S	  (100 * 365.0 * DAY_S)

/* ---- problems and messages ---- */

static bool entry_is_open(const struct js *entry)
{
	return js_get(entry, "began_s") && !document_u64(entry, "ended_s");
}

static size_t printed_bytes(const struct js *value)
{
	char *text = js_print(value, false);
	const size_t len_bytes = strlen(text);
	free(text);
	return len_bytes;
}

struct js *past_merge(const struct js *list, const struct js *changes)
{
	struct js *all = js_array();
	for (size_t i = 0; js_at(list, i); i++) {
		struct js *entry = js_at(list, i);
		struct js *change = document_element(changes, "id", document_text(entry, "id"));
		if (change && document_u64(change, "changed_s") >= document_u64(entry, "changed_s"))
			entry = change;
		if (js_is_object(entry))
			js_push_also(all, entry);
	}
	for (size_t i = 0; js_at(changes, i); i++)
		if (js_is_object(js_at(changes, i)) &&
		    !document_element(list, "id", document_text(js_at(changes, i), "id")))
			js_push_also(all, js_at(changes, i));

	/* Open problems have the first claim, the earliest first, so that a surplus of them does not displace each other for ever. */
	const size_t count = js_length(all);
	bool *is_kept = mem_zalloc(count + 1);
	size_t kept = 0, bytes = 2;
	for (int pass = 0; pass < 2; pass++) {
		for (size_t k = 0; k < count && kept < PAST_ENTRIES_MAX; k++) {
			const size_t i = pass ? count - 1 - k : k;
			if (entry_is_open(js_at(all, i)) == (pass == 1))
				continue;
			const size_t more_bytes = printed_bytes(js_at(all, i)) + 1;
			if (bytes + more_bytes > PAST_LIST_MAX_BYTES)
				break;
			is_kept[i] = true;
			bytes += more_bytes;
			kept++;
		}
	}
	struct js *next = js_array();
	for (size_t i = 0; i < count; i++)
		if (is_kept[i])
			js_push_also(next, js_at(all, i));
	free(is_kept);
	js_free(all);
	return next;
}

static void text_set_brief(struct js *entry, const char *field, const char *text)
{
	char brief[TEXT_MAX_BYTES];
	text_utf8(brief, sizeof(brief), text);
	js_set_text(entry, field, brief);
}

/* Adds a copy of `entry`, or else a new entry, to `changes`, for the caller to fill. */
static struct js *change_add(struct js *changes, const struct js *entry, const char *subject, uint64_t now_ns)
{
	struct js *change = entry ? js_copy(entry) : js_object();
	if (!entry) {
		char id[40];
		snprintf(id, sizeof(id), "%llx-%x", (unsigned long long)now_ns,
			 (unsigned)hash_bytes(subject, strlen(subject)));
		js_set_text(change, "id", id);
	}
	/* Never earlier than before, or a clock that was set back would lose the change in past_merge. */
	js_set_u64(change, "changed_s", u64_max(now_ns / NS_PER_S, document_u64(entry, "changed_s")));
	js_push(changes, change);
	return change;
}

/* 0: it is not worth remembering. */
static unsigned severity_rank(const struct js *condition)
{
	static const char *const names[] = {"planned", "warning", "error", "critical"};
	for (unsigned i = 0; i < ARRAY_COUNT(names); i++)
		if (document_is(condition, "severity", names[i]))
			return i + 1;
	return 0;
}

static const struct js *latest_with(const struct js *list, const char *field, const char *text)
{
	char brief[TEXT_MAX_BYTES];
	text_utf8(brief, sizeof(brief), text);
	for (size_t i = js_length(list); i-- > 0;)
		if (document_is(js_at(list, i), field, brief))
			return js_at(list, i);
	return NULL;
}

/* The numbers in a message change all the time, so an entry keeps the text of its worst moment. */
static void condition_observe(struct js *changes, const struct js *problems, const struct js *condition,
			      uint64_t now_s)
{
	const char *cause = document_text(condition, "cause");
	const struct js *entry = latest_with(problems, "cause", cause);
	const uint64_t ended_s = document_u64(entry, "ended_s");
	const uint64_t stopped = document_u64(js_get(condition, "stopped"), "count");
	/* Another condition of that node or pool is another problem, unless it is this one that has got worse. */
	const bool is_other = entry && !document_is(entry, "name", document_text(condition, "name")) &&
			      (ended_s || severity_rank(condition) < severity_rank(entry));
	if (is_other && !ended_s)
		js_set_u64(change_add(changes, entry, "", now_s * NS_PER_S), "ended_s",
			   u64_max(now_s, document_u64(entry, "began_s")));
	if (is_other || (ended_s && ended_s + PAST_RETURN_S < now_s))
		entry = NULL;
	const bool is_worse = severity_rank(condition) > severity_rank(entry) ||
			      stopped > document_u64(entry, "stopped_count");
	if (entry && !ended_s && !is_worse)
		return;
	struct js *change = change_add(changes, entry, cause, now_s * NS_PER_S);
	if (!entry) {
		uint64_t since_ns;
		const bool has_since = js_time(js_get(condition, "since"), &since_ns);
		text_set_brief(change, "cause", cause);
		js_set_u64(change, "began_s",
			   has_since ? u64_min(u64_max(since_ns / NS_PER_S, ended_s), now_s) : now_s);
	}
	js_set_u64(change, "ended_s", 0);
	js_set_u64(change, "times", document_u64(entry, "times") + (!entry || ended_s));
	js_set_u64(change, "stopped_count", u64_max(stopped, document_u64(entry, "stopped_count")));
	if (is_worse && severity_rank(condition) >= severity_rank(entry)) {
		text_set_brief(change, "name", document_text(condition, "name"));
		text_set_brief(change, "severity", document_text(condition, "severity"));
		text_set_brief(change, "message", document_text(condition, "message"));
	}
}

struct js *past_problems_observe(const struct js *problems, const struct js *conditions, uint64_t now_s)
{
	struct js *changes = js_array(), *lasting = js_object();
	for (size_t i = 0; js_at(conditions, i); i++) {
		const struct js *condition = js_at(conditions, i);
		char cause[TEXT_MAX_BYTES];
		text_utf8(cause, sizeof(cause), document_text(condition, "cause"));
		if (!severity_rank(condition) || js_get(lasting, cause))
			continue;
		js_set_bool(lasting, cause, true);
		condition_observe(changes, problems, condition, now_s);
	}
	for (size_t i = 0; js_at(problems, i); i++) {
		const struct js *entry = js_at(problems, i);
		if (entry_is_open(entry) && !js_get(lasting, document_text(entry, "cause")))
			js_set_u64(change_add(changes, entry, "", now_s * NS_PER_S), "ended_s",
				   u64_max(now_s, document_u64(entry, "began_s")));
	}
	js_free(lasting);
	return changes;
}

struct js *past_problems_outage(const struct js *problems, const char *node, const char *fault,
				uint64_t began_s, uint64_t now_s)
{
	struct js *changes = js_array();
	const struct js *entry = latest_with(problems, "cause", "metastore");
	const uint64_t known_began_s = document_u64(entry, "began_s");
	const uint64_t known_ended_s = entry_is_open(entry) ? now_s : document_u64(entry, "ended_s");
	if (known_ended_s + PAST_RETURN_S < began_s)
		entry = NULL;
	const bool is_again = known_ended_s < began_s;
	if (entry && !is_again && known_began_s <= began_s + OUTAGE_SLACK_S &&
	    now_s <= known_ended_s + OUTAGE_SLACK_S)
		return changes;
	struct js *change = change_add(changes, entry, "metastore", now_s * NS_PER_S);
	char *message = mem_printf("node %s could not use the metastore: %s", node, fault);
	js_set_text(change, "name", "MetastoreUnreachable");
	js_set_text(change, "cause", "metastore");
	js_set_text(change, "severity", "critical");
	text_set_brief(change, "message", message);
	js_set_u64(change, "began_s", entry ? u64_min(began_s, known_began_s) : began_s);
	js_set_u64(change, "ended_s", u64_max(now_s, known_ended_s));
	js_set_u64(change, "times", document_u64(entry, "times") + (!entry || is_again));
	free(message);
	return changes;
}

struct js *past_messages_add(const struct js *messages, const char *channel, const char *title,
			     const char *error, uint64_t now_ns)
{
	struct js *changes = js_array();
	const struct js *last = latest_with(messages, "channel", channel);
	/* An error's text may differ from one try to the next. */
	char brief[TEXT_MAX_BYTES];
	text_utf8(brief, sizeof(brief), title);
	if (*error && *document_text(last, "error") && document_is(last, "title", brief))
		return changes;
	struct js *change = change_add(changes, NULL, channel, now_ns);
	text_set_brief(change, "channel", channel);
	js_set_text(change, "title", brief);
	text_set_brief(change, "error", error);
	return changes;
}

/* ---- samples ---- */

const char *const sample_field_names[SAMPLE_FIELDS] = {"time_s",      "replicas", "total_bytes", "free_bytes",
						       "io_s",	      "read_ops", "write_ops",	 "read_bytes",
						       "write_bytes", "read_us",  "write_us"};

struct sample past_sample_at(const struct js *samples, size_t index)
{
	struct sample s = {0};
	for (size_t i = 0; i < SAMPLE_FIELDS; i++)
		if (!js_u64(js_at(js_at(samples, index), i), &s.of[i]))
			s.of[i] = 0;
	return s;
}

bool past_sample_is_due(const struct js *samples, uint64_t now_s, uint64_t within_s)
{
	for (size_t i = js_length(samples); i-- > 0;) {
		const uint64_t time_s = past_sample_at(samples, i).of[SAMPLE_TIME_S];
		if (u64_max(time_s, now_s) - u64_min(time_s, now_s) < within_s)
			return false;
	}
	return true;
}

static bool share_a_period(uint64_t earlier_s, uint64_t later_s, uint64_t now_s)
{
	const uint64_t age_s = now_s - u64_min(later_s, now_s);
	const uint64_t period_s = age_s > 90 * DAY_S ? 7 * DAY_S : age_s > 7 * DAY_S ? DAY_S : 1;
	return earlier_s / period_s == later_s / period_s;
}

/* Samples make way by their number, not by their age, and the new one is put in order. So a clock that was wrong erases nothing. */
struct js *past_samples_add(const struct js *samples, const struct sample *sample)
{
	const uint64_t now_s = sample->of[SAMPLE_TIME_S];
	const size_t old_count = js_length(samples);
	struct sample *all = mem_alloc((old_count + 1) * sizeof(*all));
	size_t place = 0, count = 0;
	while (place < old_count && past_sample_at(samples, place).of[SAMPLE_TIME_S] <= now_s)
		place++;
	for (size_t i = 0; i <= old_count; i++) {
		struct sample s = i == place ? *sample : past_sample_at(samples, i - (i > place));
		if (count && share_a_period(all[count - 1].of[SAMPLE_TIME_S], s.of[SAMPLE_TIME_S], now_s)) {
			count--;
			for (size_t k = SAMPLE_IO_S; k < SAMPLE_FIELDS; k++)
				s.of[k] += all[count].of[k];
		}
		all[count++] = s;
	}
	struct js *next = js_array();
	for (size_t i = count - u64_min(count, PAST_SAMPLES_MAX); i < count; i++) {
		struct js *row = js_array();
		for (size_t k = 0; k < SAMPLE_FIELDS; k++)
			js_push(row, js_number(all[i].of[k]));
		js_push(next, row);
	}
	free(all);
	return next;
}

struct forecast past_forecast(const struct js *samples, const struct sample *now)
{
	const uint64_t now_s = now->of[SAMPLE_TIME_S];
	struct sample later = *now;
	uint64_t window_s = 0;
	double grown_bytes = 0;
	for (size_t i = js_length(samples); i-- > 0;) {
		const struct sample s = past_sample_at(samples, i);
		const uint64_t time_s = s.of[SAMPLE_TIME_S], total_bytes = s.of[SAMPLE_TOTAL_BYTES];
		if (time_s >= later.of[SAMPLE_TIME_S])
			continue;
		if (now_s - time_s > FORECAST_WINDOW_S)
			break;
		const double resized_bytes = (double)later.of[SAMPLE_TOTAL_BYTES] - (double)total_bytes;
		const double slack_bytes = (double)total_bytes / 100; /* a pool's reserve varies */
		if (resized_bytes < slack_bytes && -resized_bytes < slack_bytes &&
		    s.of[SAMPLE_REPLICAS] == later.of[SAMPLE_REPLICAS]) {
			window_s += later.of[SAMPLE_TIME_S] - time_s;
			grown_bytes += resized_bytes + (double)s.of[SAMPLE_FREE_BYTES] -
				       (double)later.of[SAMPLE_FREE_BYTES];
		}
		later = s;
	}
	if (window_s < FORECAST_MIN_S)
		return (struct forecast){0};
	const double per_s = grown_bytes / (double)window_s, free_bytes = (double)now->of[SAMPLE_FREE_BYTES];
	if (per_s * DAY_S < 1 || per_s * DAY_S > (double)INT64_MAX || free_bytes / per_s > FULL_IN_MAX_S)
		return (struct forecast){window_s};
	return (struct forecast){window_s, (uint64_t)(per_s * DAY_S), (uint64_t)(free_bytes / per_s)};
}
