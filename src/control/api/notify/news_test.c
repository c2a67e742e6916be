/* news_test.c: when a channel is told of a cause, in which words, and what is kept of a server's refusal. */
#include "control/api/notify/messages.h"

#include "base/test.h"
#include "control/api/notify/parsed_test.h"

#define DAY_S	   86400u
#define START_NS   (1800000000 * NS_PER_S) /* 2027-01-15T08:00:00Z */
#define NONE	   "[]"
#define DEAD(more) "[{'cause':'node/a','name':'NodeUnreachable','message':'node a is unreachable'," more "}]"
#define DEGRADED   DEAD("'severity':'error','weight':65,'since':'2027-01-15T08:00:00.000Z'")
#define STOPPED                                                                                              \
	DEAD("'severity':'critical','weight':129,'since':'2027-01-15T08:00:00.000Z','impact':'writes wait'," \
	     "'hint':'start it','doc':'oxbownodegone','stopped':{'count':2,'names':['db','wal']}")

struct channel {
	struct js *outbox, *timers;
	uint64_t at_s, silence_end_s;
	bool is_urgent_only;
};

/* Looks as the sender does with the default delay: every 15 s, and when a cause is due. Returns the number of events so far. */
static uint64_t live_until(struct channel *c, const char *causes_text, uint64_t end_s)
{
	struct js *causes = parsed(causes_text);
	while (c->at_s <= end_s) {
		const uint64_t now_ns = START_NS + c->at_s * NS_PER_S;
		uint64_t due_ns = now_ns + 15 * NS_PER_S;
		const struct outbox_look look = {
			.causes = causes,
			.channel = "c",
			.delay_ns = CHANNEL_DELAY_S * NS_PER_S,
			.now_ns = now_ns,
			.wall_ns = now_ns,
			.is_urgent_only = c->is_urgent_only,
			.silence_end_wall_ns = c->silence_end_s ? START_NS + c->silence_end_s * NS_PER_S : 0,
			.due_ns = &due_ns};
		struct js *next = outbox_plan(c->outbox, &c->timers, &look);
		js_free(c->outbox);
		c->outbox = next;
		c->at_s = (due_ns - START_NS) / NS_PER_S;
	}
	js_free(causes);
	return document_u64(c->outbox, "serial");
}

static const struct js *last_event(const struct channel *c)
{
	return js_at(js_get(c->outbox, "queue"), js_length(js_get(c->outbox, "queue")) - 1);
}

static void channel_end(struct channel *c)
{
	js_free(c->outbox);
	js_free(c->timers);
}

TEST(a_milder_condition_with_the_same_cause_ends_the_worse_one_and_is_told)
{
	struct channel c = {0};
	CHECK(live_until(&c, DEGRADED, 100) == 1);
	CHECK(live_until(&c, "[{'cause':'node/a','name':'CrashesRepeat','severity':'warning','weight':1}]",
			 1000) == 3);
	CHECK(document_is(js_at(js_get(c.outbox, "queue"), 1), "state", "resolved"));
	CHECK(document_is(last_event(&c), "state", "problem") &&
	      document_is(last_event(&c), "condition", "CrashesRepeat"));
	CHECK(live_until(&c, NONE, 2000) == 4);
	channel_end(&c);
}

TEST(the_delay_counts_from_the_start_of_a_cause_and_ends_early)
{
	struct channel c = {.at_s = 23};
	CHECK(live_until(&c, DEGRADED, 44) == 0);
	CHECK(live_until(&c, DEGRADED, 45) == 1);
	CHECK(document_u64(last_event(&c), "duration_s") == 45);
	channel_end(&c);
}

TEST(a_cause_with_an_old_date_that_shows_for_a_moment_is_not_told)
{
	struct channel c = {.at_s = 3600};
	CHECK(live_until(&c, DEGRADED, 3600) == 0);
	CHECK(live_until(&c, NONE, 4000) == 0);
	CHECK(live_until(&c, DEGRADED, 4030) == 1);
	channel_end(&c);
}

TEST(a_problem_is_repeated_daily_also_by_another_sender_and_its_end_gives_the_duration)
{
	struct channel c = {0};
	CHECK(live_until(&c, DEGRADED, DAY_S) == 1);
	js_free(c.timers);
	c.timers = NULL;
	CHECK(live_until(&c, DEGRADED, DAY_S + 60) == 2);
	CHECK(document_is(last_event(&c), "state", "problem") &&
	      js_true(js_get(last_event(&c), "is_reminder")));
	CHECK(live_until(&c, DEGRADED, 2 * DAY_S + 7200) == 3);
	CHECK(live_until(&c, NONE, 4 * DAY_S) == 4);
	CHECK(document_is(
		last_event(&c), "message",
		"NodeUnreachable ended after 2 days 2 hours. It was reported as \"node a is unreachable\""));
	channel_end(&c);
}

TEST(a_problem_that_the_last_release_told_is_repeated_a_day_later_and_ends_without_a_duration)
{
	struct channel c = {parsed("{'open':[{'cause':'node/a','weight':65,'message':'down'}]}")};
	struct channel ended = {js_copy(c.outbox)};
	CHECK(live_until(&c, DEGRADED, DAY_S - 1) == 0);
	CHECK(live_until(&c, DEGRADED, DAY_S) == 1);
	CHECK(live_until(&ended, NONE, 100) == 1);
	CHECK(document_is(last_event(&ended), "message", "it ended. It was reported as \"down\""));
	channel_end(&c);
	channel_end(&ended);
}

TEST(only_what_outlasts_a_silence_is_told_and_then_at_once)
{
	struct channel lasts = {.silence_end_s = 600}, ends = {.silence_end_s = 600}, earlier = {0};
	CHECK(live_until(&lasts, DEGRADED, 599) == 0);
	CHECK(live_until(&lasts, DEGRADED, 600) == 1);
	CHECK(live_until(&lasts, DEGRADED, 9000) == 1);
	live_until(&ends, DEGRADED, 300);
	CHECK(live_until(&ends, NONE, 9000) == 0);
	CHECK(live_until(&earlier, DEGRADED, 100) == 1);
	earlier.silence_end_s = 600;
	CHECK(live_until(&earlier, DEGRADED, 599) == 1);
	CHECK(live_until(&earlier, DEGRADED, 9000) == 2);
	channel_end(&lasts);
	channel_end(&ends);
	channel_end(&earlier);
}

TEST(an_urgent_channel_hears_of_a_cause_once_it_is_critical_and_of_its_end_once_it_is_gone)
{
	struct channel c = {.is_urgent_only = true};
	CHECK(live_until(&c, DEGRADED, 600) == 0);
	CHECK(live_until(&c, STOPPED, 660) == 1);
	CHECK(live_until(&c, DEGRADED, 2 * DAY_S) == 1);
	CHECK(live_until(&c, NONE, 2 * DAY_S + 100) == 2);
	channel_end(&c);
}

TEST(a_message_names_the_stopped_volumes_first)
{
	struct channel c = {0};
	struct js *mail = parsed("{'kind':'smtp'}"), *none = parsed("{'count':0}");
	live_until(&c, STOPPED, 60);
	struct news news = {"oxbow", "https://a:4422/", c.outbox, js_get(last_event(&c), "stopped")};
	struct text title = news_title(&news), text = news_text(&news, channel_kind_find(mail));
	CHECK(strcmp(title.data,
		     "[Oxbow] 2 volumes have stopped (db, wal); critical: node a is unreachable") == 0);
	CHECK(strcmp(text.data, "2 volumes have stopped (db, wal).\n\n"
				"critical: node a is unreachable\n"
				"Impact: writes wait\n"
				"Since: 2027-01-15 08:00:00 UTC (45 seconds)\n"
				"What to do: start it\n"
				"Condition: NodeUnreachable\n"
				"Manual: troubleshooting.md#oxbownodegone\n\n"
				"Console: https://a:4422/\n") == 0);
	text_free(&text);
	news.stopped = none;
	text = news_text(&news, channel_kind_find(mail));
	CHECK(strstr(text.data, "No volume has stopped.") == text.data);
	text_free(&text);
	news.stopped = NULL;
	text = news_text(&news, channel_kind_find(mail));
	CHECK(strstr(text.data, "This node cannot tell") == text.data);
	text_free(&title);
	text_free(&text);
	js_free(mail);
	js_free(none);
	channel_end(&c);
}

TEST(long_news_fits_each_service_and_keeps_the_worst_event_and_the_link)
{
	static const struct {
		const char *kind;
		size_t text_max_bytes, body_max_bytes;
	} services[] = {{"slack", 2000, SIZE_MAX},
			{"discord", 2000, SIZE_MAX},
			{"telegram", 4096, SIZE_MAX},
			{"ntfy", 4096, 4096},
			{"teams", SIZE_MAX, 28000}};
	static const char *const words[] = {"", "word ", "<&> ", "\"\\ "};
	for (size_t w = 0; w < ARRAY_COUNT(words); w++) {
		struct js *outbox = parsed("{'queue':[]}");
		struct text line = {0};
		for (int i = 0; i < 200; i++)
			text_add(&line, words[w]);
		for (unsigned i = 0; i < OUTBOX_QUEUE_MAX; i++) {
			const bool is_last = i + 1 == OUTBOX_QUEUE_MAX;
			struct js *e =
				parsed(is_last ? "{'state':'problem','cause':'z','severity':'critical'}"
					       : "{'state':'problem','cause':'a','severity':'warning'}");
			js_set_text(e, "message", text_get(&line));
			js_set_text(e, "impact", text_get(&line));
			js_set_text(e, "hint", text_get(&line));
			js_push(js_get(outbox, "queue"), e);
		}
		for (size_t i = 0; i < ARRAY_COUNT(services); i++) {
			const struct news news = {"c", "https://a/", outbox};
			struct js *channel = js_object();
			js_set_text(channel, "kind", services[i].kind);
			struct text text = news_text(&news, channel_kind_find(channel));
			struct message m = message_compose(channel, &news);
			CHECK(text.len_bytes <= services[i].text_max_bytes &&
			      m.body.len_bytes <= services[i].body_max_bytes);
			CHECK(strstr(text.data, "\ncritical") &&
			      strstr(text.data, "\nConsole: https://a/\n"));
			CHECK(!w || strstr(text.data, " more: see 'oxbow status'"));
			CHECK(w != 1 || strcmp(m.title.data + m.title.len_bytes - 8, " word...") == 0);
			message_free(&m);
			text_free(&text);
			js_free(channel);
		}
		text_free(&line);
		js_free(outbox);
	}
}

TEST(a_refusal_keeps_its_reason_and_loses_each_form_of_a_secret)
{
	static const char *const pairs[][2] = {
		{"invalid_token\n", "invalid_token"},
		{"{\"message\": \"Unknown Webhook\", \"code\": 10015}", "Unknown Webhook"},
		{"{\"ok\":false,\"description\":\"Bad Request: chat not found\"}",
		 "Bad Request: chat not found"},
		{"{\"error\":{\"code\":\"X\",\"message\":\"it is off\"}}", "it is off"},
		{"<html><title>502 Bad Gateway</title>/T0K3N", "502 Bad Gateway"},
		{"<html>/T0K3N", ""},
		{"Cannot POST /api/webhooks/T0K3N", "Cannot POST [removed]"},
		{"no %2Ft0k3n%3F here", "no [removed] here"},
		{"bad 0123456789abc...", "bad [removed]"},
		{"unknown chat.example.org", "unknown [removed]"},
		{"wrong a b c for joe", "wrong [removed] [removed] [removed] for [removed]"},
		{"got am9lOmEgYiBj", "got [removed]"},
		{"got AGpvZQBhIGIgYw==", "got [removed]"},
		{"a\x1b[2J", "a\\u001b[2J"},
	};
	struct js *channel =
		parsed("{'credentials':'https://chat.example.org/api/webhooks/T0K3N?token=0123456789abcdef',"
		       "'user':'joe','passphrase':'a b c'}");
	for (size_t i = 0; i < ARRAY_COUNT(pairs); i++) {
		struct text reason = {0};
		refusal_reason_add(&reason, pairs[i][0], channel);
		CHECK(strcmp(text_get(&reason), pairs[i][1]) == 0);
		text_free(&reason);
	}
	js_free(channel);
}

TEST(a_message_about_a_full_pool_does_not_open_with_good_news)
{
	struct channel c = {0};
	struct js *mail = parsed("{'kind':'smtp'}"), *none = parsed("{'count':0}");
	CHECK(live_until(&c, "[{'cause':'pool/a/a','name':'PoolFull','severity':'error','weight':65}]",
			 100) == 1);
	const struct news news = {"oxbow", "https://a:4422/", c.outbox, none};
	struct text title = news_title(&news), text = news_text(&news, channel_kind_find(mail));
	CHECK(strstr(title.data, "[Oxbow] Writes may fail; ") == title.data);
	CHECK(strstr(text.data, "Writes that need new space fail.") == text.data);
	text_free(&title);
	text_free(&text);
	js_free(mail);
	js_free(none);
	channel_end(&c);
}
