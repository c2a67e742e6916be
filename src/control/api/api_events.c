/*
 * api_events.c: GET /v1/events, a page at a time; and GET /v1/events/stream, a reply that goes on (server-sent events).
 *
 * The ring of events.h is the only queue there is. A reader has one page of text, and gets the next when he has taken that. One who is so slow that the
 * ring has gone on meanwhile misses events, and is told how many. So a thousand events that nobody reads cost what one costs.
 */
#include "base/host_mask.h"
#include "control/api/cluster_events.h"
#include "control/record/document.h"

#include <stdio.h>

#define LOOK_EVENTS	  128u /* looked at in one turn of the reactor */
#define STREAM_EVENTS	  64u  /* in one page of a stream */
#define STREAM_STREAMS	  64u
#define STREAM_SILENCE_NS (15 * NS_PER_S) /* then it says that it is there */
#define ABOUT_MAX	  4u

struct reader {
	struct events *ring;
	uint64_t after, lost;
	uint32_t found, limit;
	void (*print)(struct text *out, const struct event *event, const char *time);
	struct text *out;
	/* Texts of which an event has to have one, as a field's value in JSON; none: all events are wanted. */
	char about[ABOUT_MAX][REF_TEXT_MAX + 8];
	size_t about_count;
};

/* ---- what it is about ------------------------------------------------------------------------------------------------------ */

static void about_add(struct reader *r, const char *word)
{
	if (r->about_count < ABOUT_MAX)
		snprintf(r->about[r->about_count++], sizeof(r->about[0]), ":\"%s\"", word);
}

struct node_search {
	struct reader *r;
	const char *name;
};

static bool about_node(void *ctx, const struct node_info *i)
{
	struct node_search *s = ctx;
	char id[UUID_TEXT_LEN + 1];
	if (strcmp(i->name, s->name) == 0)
		about_add(s->r, uuid_format(&i->id, id));
	return true;
}

/* Events name things by id, and most also by name. So it is the word as it was given, and what it is the name of now. */
static void about_set(struct reader *r, struct node *n, const char *word)
{
	struct node_search search = {r, word};
	struct node_pool_info pool;
	struct node_why unknown;
	struct uuid id;
	char text[UUID_TEXT_LEN + 1];
	about_add(r, word);
	const struct fact_volume *record = node_facts(n) ? facts_volume_named(node_facts(n), word) : NULL;
	if (node_export_id(n, word, &id, &unknown) == 0)
		about_add(r, uuid_format(&id, text));
	else if (record) /* this node may have been its primary, under another name */
		about_add(r, uuid_format(&record->id, text));
	if (node_pool_get(n, word, &pool, &unknown) == 0)
		about_add(r, uuid_format(&pool.id, text));
	node_walk(n, about_node, &search);
}

static bool is_wanted(const struct reader *r, const struct event *event)
{
	for (size_t i = 0; i < r->about_count; i++) {
		if (strstr(event->json, r->about[i]))
			return true;
	}
	return r->about_count == 0;
}

/* ---- reading ----------------------------------------------------------------------------------------------------------------- */

static void event_look(void *ctx, const struct event *event)
{
	struct reader *r = ctx;
	char time[JS_TIME_MAX];
	if (r->found == r->limit)
		return;
	r->after = event->id;
	if (!is_wanted(r, event))
		return;
	r->found++;
	r->print(r->out, event, js_time_format(event->wall_ns, time));
}

/* Up to `limit` wanted events of those there are. Returns how many. */
static uint32_t reader_take(struct reader *r)
{
	uint64_t before;
	r->found = 0;
	do {
		before = r->after;
		r->lost += events_lost(r->ring, before);
		events_walk(r->ring, before, LOOK_EVENTS, event_look, r);
		fiber_yield();
	} while (r->found < r->limit && r->after != before);
	return r->found;
}

/* The same; until the deadline it waits for one. */
static uint32_t reader_wait(struct reader *r, uint64_t deadline_ns)
{
	uint32_t found;
	while ((found = reader_take(r)) == 0 && rt_now_ns(rt_current()) < deadline_ns)
		events_wait(r->ring, r->after, deadline_ns);
	return found;
}

/* An `after` from the future (the clock was set back over a restart) means all. */
static void reader_init(struct reader *r, struct call *c, uint64_t after)
{
	r->ring = c->api->events;
	r->after = after > events_last_id(r->ring) ? 0 : after;
	if (arg_is_set(c, "about"))
		about_set(r, c->api->node, arg_text(c, "about"));
}

/* ---- a page ---------------------------------------------------------------------------------------------------------------------- */

/* Events are kept as JSON text, so the list is put together as text. */
static void page_print(struct text *out, const struct event *event, const char *time)
{
	text_printf(out, "%s{\"id\":%llu,\"time\":\"%s\",%s}",
		    out->data[out->len_bytes - 1] == '[' ? "" : ",", (unsigned long long)event->id, time,
		    event->json);
}

struct tail {
	uint64_t *ids, seen, size;
};

static void tail_note(void *ctx, const struct event *event)
{
	struct tail *t = ctx;
	t->ids[t->seen++ % t->size] = event->id;
}

/* The id after which only the last `count` events follow. Ids are consecutive only within one run of the daemon. */
static uint64_t before_last(struct events *ring, uint64_t after, uint64_t count)
{
	struct tail t = {mem_alloc((count + 1) * sizeof(uint64_t)), 0, count + 1};
	events_walk(ring, after, UINT32_MAX, tail_note, &t);
	after = t.seen > count ? t.ids[t.seen % t.size] : after;
	free(t.ids);
	return after;
}

static int cluster_page_get(struct call *c)
{
	struct event_feed *feed;
	const uint64_t deadline_ns = arg_deadline_ns(c);
	int err = event_feed_new(c, c->cursor, &feed);
	while (!err) {
		c->result = event_feed_read(feed, (uint32_t)arg_number(c, "limit", 1000),
					    (uint32_t)arg_number(c, "last", 0), NULL);
		c->shown = (unsigned)js_length(js_get(c->result, "events"));
		const uint64_t now_ns = rt_now_ns(rt_current());
		if (c->shown || now_ns >= deadline_ns)
			break;
		js_free(c->result);
		fiber_sleep(u64_min(EVENT_POLL_NS, deadline_ns - now_ns));
	}
	event_feed_free(feed);
	return err;
}

int events_get(struct call *c)
{
	if (arg_bool(c, "all"))
		return cluster_page_get(c);
	if (c->cursor)
		return why_set(&c->why, OXE_INVAL, "\"cursor\" needs all=true");
	struct uuid asked_id;
	int err = node_argument(c, &asked_id);
	if (!err && !uuid_equal(&asked_id, node_id(c->api->node)))
		err = call_forward(c, &asked_id);
	if (err)
		return err;
	struct reader r = {
		.print = page_print, .out = &c->text, .limit = (uint32_t)arg_number(c, "limit", 1000)};
	reader_init(&r, c, arg_number(c, "after", 0));
	if (arg_is_set(c, "last"))
		r.after = before_last(r.ring, r.after, arg_number(c, "last", 0));
	c->content_type = "application/json";
	text_add(&c->text, "{\"events\":[");
	reader_wait(&r, arg_deadline_ns(c));
	text_printf(&c->text, "],\"next\":%llu,\"lost\":%llu}", (unsigned long long)r.after,
		    (unsigned long long)r.lost);
	return 0;
}

/* ---- a stream -------------------------------------------------------------------------------------------------------------------- */

struct api_stream {
	struct api *api;
	struct api_caller caller;
	uint64_t sso_change; /* of the settings under which its JWT was accepted */
	struct reader reader;
	struct event_feed *feed; /* in place of the reader, for all nodes; or NULL */
	struct js *left_out;	 /* the nodes that the client knows to be missing from it */
	bool is_behind;		 /* the feed may have more at once */
};

static void stream_print(struct text *out, const struct event *event, const char *time)
{
	text_printf(out, "id: %llu\ndata: {\"id\":%llu,\"time\":\"%s\",%s}\n\n",
		    (unsigned long long)event->id, (unsigned long long)event->id, time, event->json);
}

/* From a client that comes back: the last event it has seen. */
static int after_of(struct call *c, uint64_t *after)
{
	const char *header = c->request->last_event_id;
	*after = arg_number(c, "after", 0);
	if (!header || !*header)
		return 0;
	size_t digits = strspn(header, "0123456789");
	if (header[digits] || digits > 18) {
		snprintf(c->why.message, sizeof(c->why.message), "Last-Event-ID is not a valid event id");
		return OXE_INVAL;
	}
	*after = strtoull(header, NULL, 10);
	return 0;
}

int events_stream_get(struct call *c)
{
	const char *header = c->request->last_event_id;
	struct event_feed *feed = NULL;
	uint64_t after = 0;
	if (c->api->stream_count == STREAM_STREAMS) {
		c->why = (struct node_why){"too many event streams are open", "poll /v1/events instead"};
		return OXE_NOTREADY;
	}
	if (!arg_bool(c, "all") && (c->cursor || arg_is_set(c, "node")))
		return why_set(&c->why, OXE_INVAL, "\"cursor\" and \"node\" need all=true");
	int err = arg_bool(c, "all") ? event_feed_new(c, header && *header ? header : c->cursor, &feed)
				     : after_of(c, &after);
	if (err)
		return err;
	struct api_stream *s = mem_zalloc(sizeof(*s));
	s->api = c->api;
	s->caller = *c->request->caller;
	s->sso_change = document_changes(node_facts(c->api->node), DOCUMENT_SSO);
	s->feed = feed;
	s->is_behind = true;
	s->left_out = js_array();
	s->reader.print = stream_print;
	s->reader.limit = STREAM_EVENTS;
	reader_init(&s->reader, c, after);
	c->api->stream_count++;
	c->content_type = "text/event-stream";
	text_add(&c->text, "retry: 1000\n\n"); /* and whoever asks knows that it is open */
	c->stream = s;
	return 0;
}

static bool caller_has_ended(const struct api_stream *s)
{
	const uint64_t wall_ns = rt_wall_ns(rt_current());
	return (s->caller.token_id && !tokens_by_id(&s->api->tokens, s->caller.token_id, wall_ns)) ||
	       (s->caller.expires_wall_ns &&
		(wall_ns >= s->caller.expires_wall_ns ||
		 s->sso_change != document_changes(node_facts(s->api->node), DOCUMENT_SSO)));
}

static void feed_wait(struct api_stream *s, uint64_t deadline_ns, struct text *out)
{
	for (bool is_first = true;
	     !out->len_bytes && !caller_has_ended(s) && rt_now_ns(rt_current()) < deadline_ns;
	     is_first = false) {
		if (!is_first || !s->is_behind)
			fiber_sleep(EVENT_POLL_NS);
		struct js *page = event_feed_read(s->feed, STREAM_EVENTS, 0, out);
		s->is_behind = js_length(js_get(page, "events")) == STREAM_EVENTS;
		if (!js_equal(s->left_out, js_get(page, "left_out"))) {
			js_free(s->left_out);
			s->left_out = js_copy(js_get(page, "left_out"));
			char *names = js_print(s->left_out, false);
			text_printf(out, "event: left_out\ndata: {\"left_out\":%s}\n\n", names);
			free(names);
		}
		js_free(page);
	}
}

bool api_stream_next(struct api_stream *s, struct text *out)
{
	struct reader *r = &s->reader;
	struct text page = {0};
	r->out = &page;
	const uint64_t deadline_ns = rt_now_ns(rt_current()) + STREAM_SILENCE_NS;
	if (s->feed)
		feed_wait(s, deadline_ns, &page);
	else
		reader_wait(r, deadline_ns);
	if (caller_has_ended(s)) {
		text_free(&page);
		return false;
	}
	if (r->lost)
		text_printf(out, "event: lost\ndata: {\"lost\":%llu}\n\n", (unsigned long long)r->lost);
	s->api->events_lost += r->lost;
	r->lost = 0;
	host_mask(page.data, page.len_bytes); /* the log may have them unmasked */
	text_add(out, page.len_bytes ? text_get(&page) : ": nothing new\n\n");
	text_free(&page);
	return true;
}

void api_stream_free(struct api_stream *s)
{
	s->api->stream_count--;
	event_feed_free(s->feed);
	js_free(s->left_out);
	free(s);
}
