/* cluster_events.c: see cluster_events.h. */
#include "control/api/cluster_events.h"

#include "control/record/document.h"

#include <stdio.h>

#define ASK_NS		 (3 * NS_PER_S)
#define FETCH_EVENTS_MAX 20000u /* from all nodes together */
#define PAGE_EVENTS_MAX	 10000u /* what is fetched beyond a page is fetched again for the next */
#define NODE_BYTES	 4u
#define ID_BYTES	 7u
#define PLACE_BYTES	 (NODE_BYTES + ID_BYTES) /* so that a cursor for all nodes fits into a request line */

struct event_feed {
	struct api *api;
	struct api_caller caller;
	struct uuid only_id; /* nil: all nodes */
	char about[REF_TEXT_MAX];
	struct text places; /* the cursor as bytes: for each node, a hash of its id and an event id */
};

int event_feed_new(struct call *c, const char *cursor, struct event_feed **out)
{
	struct event_feed *f = mem_zalloc(sizeof(*f));
	*f = (struct event_feed){.api = c->api, .caller = *c->request->caller};
	memcpy(f->about, arg_text(c, "about"), sizeof(f->about));
	int err = arg_is_set(c, "node") ? node_argument(c, &f->only_id) : 0;
	if (!err && arg_is_set(c, "after"))
		err = why_set(&c->why, OXE_INVAL, "with all=true, use \"cursor\" instead of \"after\"");
	if (!err && cursor &&
	    (!base64url_decode(cursor, strlen(cursor), &f->places) || f->places.len_bytes % PLACE_BYTES ||
	     f->places.len_bytes > (size_t)ELSEWHERE_MAX * PLACE_BYTES))
		err = why_set(&c->why, OXE_INVAL, "the cursor is not one that an earlier response returned");
	if (err)
		event_feed_free(f);
	*out = err ? NULL : f;
	return err;
}

void event_feed_free(struct event_feed *f)
{
	if (f)
		text_free(&f->places);
	free(f);
}

static void place_encode(const struct uuid *node_id, uint64_t after, uint8_t out[PLACE_BYTES])
{
	uint8_t hash[DIGEST_BYTES];
	digest(node_id, sizeof(*node_id), hash);
	memcpy(out, hash, NODE_BYTES);
	for (unsigned i = 0; i < ID_BYTES; i++)
		out[NODE_BYTES + i] = (uint8_t)(after >> 8 * i);
}

/* 0: the cursor does not know that node. */
static uint64_t place_find(const struct text *places, const struct uuid *node_id)
{
	uint8_t wanted[PLACE_BYTES];
	uint64_t after = 0;
	place_encode(node_id, 0, wanted);
	for (size_t at = 0; at < places->len_bytes; at += PLACE_BYTES) {
		const uint8_t *place = (const uint8_t *)places->data + at;
		for (unsigned i = 0; i < ID_BYTES && memcmp(place, wanted, NODE_BYTES) == 0; i++)
			after |= (uint64_t)place[NODE_BYTES + i] << 8 * i;
	}
	return after;
}

static void place_set(struct event_feed *f, uint32_t index, const struct uuid *node_id, uint64_t after)
{
	assert((index + 1) * PLACE_BYTES <= f->places.len_bytes);
	place_encode(node_id, after, (uint8_t *)f->places.data + (size_t)index * PLACE_BYTES);
}

/* Appends the places of `from` whose nodes `to` lacks. */
static void places_carry_over(const struct text *from, struct text *to)
{
	for (size_t at = 0; at < from->len_bytes && to->len_bytes < (size_t)ELSEWHERE_MAX * PLACE_BYTES;
	     at += PLACE_BYTES) {
		bool is_there = false;
		for (size_t k = 0; k < to->len_bytes; k += PLACE_BYTES)
			is_there |= memcmp(from->data + at, to->data + k, NODE_BYTES) == 0;
		if (!is_there)
			text_add_bytes(to, from->data + at, PLACE_BYTES);
	}
}

/* Also puts the cursor in the order of the nodes that it returns. Only a node that is known to be gone loses its place. */
static struct elsewhere *pages_fetch(struct event_feed *f, uint32_t *limit, uint32_t last)
{
	struct elsewhere *nodes =
		elsewhere_every(f->api->node, uuid_is_nil(&f->only_id) ? NULL : &f->only_id);
	struct text places = {0};
	*limit = (uint32_t)u64_min(*limit, (last ? FETCH_EVENTS_MAX : PAGE_EVENTS_MAX) / nodes->count);
	for (uint32_t i = 0; i < nodes->count; i++) {
		const uint64_t after = place_find(&f->places, &nodes->of[i].id);
		uint8_t place[PLACE_BYTES];
		struct text target = {0};
		place_encode(&nodes->of[i].id, after, place);
		text_add_bytes(&places, place, sizeof(place));
		text_printf(&target, "/v1/events?after=%llu&limit=%u", (unsigned long long)after, *limit);
		if (last)
			text_printf(&target, "&last=%u", (unsigned)u64_min(last, *limit));
		if (*f->about)
			query_add(&target, "&about=", f->about);
		nodes->of[i].target = target.data;
	}
	if (!node_facts(f->api->node) || !uuid_is_nil(&f->only_id))
		places_carry_over(&f->places, &places);
	text_free(&f->places);
	f->places = places;
	nodes->deadline_ns = rt_now_ns(node_rt(f->api->node)) + ASK_NS;
	elsewhere_fetch(f->api, &f->caller, nodes, NULL, 0);
	return nodes;
}

static const struct js *events_of(const struct elsewhere *nodes, uint32_t index)
{
	return js_get(nodes->of[index].answer, "events");
}

/* The node whose next event is the oldest; nodes->count if there is none. */
static uint32_t oldest_of(const struct elsewhere *nodes, const size_t *taken)
{
	uint32_t oldest = nodes->count;
	const char *oldest_time = NULL;
	for (uint32_t i = 0; i < nodes->count; i++) {
		const struct js *event = js_at(events_of(nodes, i), taken[i]);
		if (js_is_object(event) &&
		    (!oldest_time || strcmp(document_text(event, "time"), oldest_time) < 0)) {
			oldest = i;
			oldest_time = document_text(event, "time");
		}
	}
	return oldest;
}

struct js *event_feed_read(struct event_feed *f, uint32_t limit, uint32_t last, struct text *stream)
{
	char name[NODE_NAME_SIZE];
	uint32_t each = last ? last : limit;
	struct elsewhere *nodes = pages_fetch(f, &each, last);
	size_t *taken = mem_zalloc(nodes->count * sizeof(*taken)), fetched = 0;
	uint64_t lost = 0;
	unsigned shown = 0;
	for (uint32_t i = 0; i < nodes->count; i++) {
		fetched += js_length(events_of(nodes, i));
		lost += document_u64(nodes->of[i].answer, "lost");
	}
	if (stream && lost)
		text_printf(stream, "event: lost\ndata: {\"lost\":%llu}\n\n", (unsigned long long)lost);

	struct js *list = js_array();
	size_t skipped = last && fetched > last ? fetched - last : 0;
	for (uint32_t i; js_length(list) < limit && (i = oldest_of(nodes, taken)) < nodes->count;) {
		struct js *event = js_at(events_of(nodes, i), taken[i]++);
		place_set(f, i, &nodes->of[i].id, document_u64(event, "id"));
		turn_take(&shown, taken[i] % API_TURN_OBJECTS == 0);
		if (skipped) {
			skipped--;
			continue;
		}
		js_set_text(event, "reported_by", node_call(f->api->node, &nodes->of[i].id, name));
		js_push_also(list, event);
		if (stream) {
			char *json = js_print(event, false);
			text_add(stream, "id: ");
			base64url_add(stream, f->places.data, f->places.len_bytes);
			text_printf(stream, "\ndata: %s\n\n", json);
			free(json);
		}
		if (!last && taken[i] == each) /* that node may have more, and older than the others' next */
			break;
	}
	for (uint32_t i = 0; i < nodes->count; i++)
		if (nodes->of[i].answer && taken[i] == js_length(events_of(nodes, i)))
			place_set(f, i, &nodes->of[i].id, document_u64(nodes->of[i].answer, "next"));

	struct js *page = js_object();
	struct text cursor = {0};
	base64url_add(&cursor, f->places.data, f->places.len_bytes);
	js_set(page, "events", list);
	js_set_u64(page, "next", place_find(&f->places, node_id(f->api->node)));
	js_set_text(page, "cursor", text_get(&cursor));
	js_set_u64(page, "lost", lost);
	js_set_u64(page, "node_count", nodes->count);
	js_set(page, "left_out", elsewhere_left_out(f->api, nodes));
	if (uuid_is_nil(&f->only_id))
		elsewhere_unknown_add(f->api, js_get(page, "left_out"));
	text_free(&cursor);
	free(taken);
	elsewhere_free(nodes);
	return page;
}
