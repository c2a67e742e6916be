/* past.c: the fiber that stores the cluster's past, and GET /v1/history/cluster. See past.h. */
#include "control/api/console/past.h"

#include "control/api/console/past_record.h"
#include "control/api/console/routes_console.h"
#include "control/api/health/census.h"
#include "control/record/document.h"

#include <stdio.h>

#define TICK_NS	       NS_PER_S
#define WRITE_BURST    10u
#define WRITE_EVERY_NS (600 * NS_PER_S)
#define OUTAGE_MIN_NS  (15 * NS_PER_S) /* a start or an election takes less */
#define IO_EVERY_NS    (300 * NS_PER_S)
#define REBOOT_MAX_S   3600u /* for which a sample waits for a pool that is offline */

struct stored_list {
	const char *name;
	struct js *changes; /* that are not stored yet */
	uint64_t paid_ns;   /* when the writes so far will have been earned */
};

struct past {
	struct api *api;
	struct stored_list problems, messages, samples;
	struct sample next;  /* the latest capacity, and the I/O since the last sample */
	bool is_fresh;	     /* `next` has a capacity from this tick */
	bool is_whole;	     /* which counts every pool */
	uint64_t io_until_s; /* of the wall clock: what is summed in `next` */
	uint64_t io_due_ns;
	uint64_t outage_ns; /* since when the metastore cannot be used; 0: it can */
	char fault[META_FAULT_MESSAGE_SIZE];
};

static uint64_t wall_s(const struct api *api)
{
	return rt_wall_ns(node_rt(api->node)) / NS_PER_S;
}

static const struct js *stored(const struct api *api, const char *name)
{
	const struct document *d = document_find(node_facts(api->node), DOCUMENT_PAST, name);
	return d ? js_get(d->value, "list") : NULL;
}

/* As it will be stored. For js_free(). */
static struct js *list_now(const struct api *api, const struct stored_list *l)
{
	return past_merge(stored(api, l->name), l->changes);
}

/* Takes `changes`. */
static void list_change(struct stored_list *l, struct js *changes)
{
	struct js *all = past_merge(l->changes, changes);
	js_free(l->changes);
	js_free(changes);
	l->changes = all;
}

/* Takes `list`. Returns whether the metastore has it now. Suspends. */
static bool list_write(struct api *api, struct stored_list *l, struct js *list)
{
	const uint64_t now_ns = rt_now_ns(node_rt(api->node));
	const struct document *d = document_find(node_facts(api->node), DOCUMENT_PAST, l->name);
	const bool is_stored = js_equal(list, stored(api, l->name));
	struct node_why why;
	if (is_stored || l->paid_ns >= now_ns + WRITE_BURST * WRITE_EVERY_NS) {
		js_free(list);
		return is_stored;
	}
	l->paid_ns = u64_max(l->paid_ns, now_ns) + WRITE_EVERY_NS;
	struct js *record = d ? js_copy(d->value) : js_object();
	js_set(record, "list", list);
	return document_put(api->node, DOCUMENT_PAST, l->name, record, d ? d->revision : 0, &why) == 0;
}

/* Suspends. */
static void list_flush(struct api *api, struct stored_list *l)
{
	if (!js_length(l->changes) || !node_meta_is_usable(api->node))
		return;
	struct js *written = js_copy(l->changes);
	if (list_write(api, l, list_now(api, l)) && js_equal(written, l->changes)) {
		js_free(l->changes);
		l->changes = NULL;
	}
	js_free(written);
}

/* ---- what is noted ---- */

static void capacity_take(struct sample *s, const struct js *health, uint64_t now_s)
{
	const struct js *capacity = js_get(health, "capacity");
	s->of[SAMPLE_TIME_S] = now_s;
	s->of[SAMPLE_REPLICAS] = u64_or(document_u64(capacity, "default_replicas"), 1);
	s->of[SAMPLE_FREE_BYTES] = document_u64(capacity, "storable_bytes");
	s->of[SAMPLE_TOTAL_BYTES] = document_u64(capacity, "usable_bytes");
}

void past_note_health(struct api *api, const struct js *health)
{
	struct past *p = api->past;
	const struct js *pools = js_get(health, "pools");
	if (!p || !health || !node_meta_is_usable(api->node))
		return;
	struct js *problems = list_now(api, &p->problems);
	list_change(&p->problems, past_problems_observe(problems, js_get(health, "conditions"), wall_s(api)));
	js_free(problems);

	capacity_take(&p->next, health, wall_s(api));
	p->is_fresh = p->next.of[SAMPLE_TOTAL_BYTES] > 0; /* it is 0 while too few pools take replicas */
	p->is_whole = true;
	for (size_t i = 0; i < js_length(pools); i++)
		p->is_whole &= js_is_object(js_get(js_at(pools, i), "space"));
}

void past_note_message(struct api *api, const char *channel, const char *title, const char *error)
{
	struct past *p = api->past;
	if (!p)
		return;
	struct js *messages = list_now(api, &p->messages);
	list_change(&p->messages, past_messages_add(messages, channel, title, error ? error : "",
						    rt_wall_ns(node_rt(api->node))));
	js_free(messages);
}

/* No leader sees an outage of the metastore, so each node watches for it. */
static void outage_watch(struct past *p)
{
	struct node *n = p->api->node;
	const uint64_t now_ns = rt_now_ns(node_rt(n));
	struct meta_fault fault;
	char name[NODE_NAME_SIZE];
	if (!node_meta_is_usable(n) || !node_facts(n)) {
		p->outage_ns = u64_or(p->outage_ns, now_ns);
		snprintf(p->fault, sizeof(p->fault), "%s",
			 node_meta_fault(n, &fault) ? fault.message : "it had not been read");
		return;
	}
	if (p->outage_ns && now_ns - p->outage_ns >= OUTAGE_MIN_NS) {
		const uint64_t now_s = wall_s(p->api), took_s = (now_ns - p->outage_ns) / NS_PER_S;
		struct js *problems = list_now(p->api, &p->problems);
		list_change(&p->problems,
			    past_problems_outage(problems, node_call(n, node_id(n), name), p->fault,
						 now_s - u64_min(took_s, now_s), now_s));
		js_free(problems);
	}
	p->outage_ns = 0;
}

/* Fetches the nodes' recent I/O while they still have it. Suspends. */
static void io_collect(struct past *p)
{
	static const struct api_caller caller = {API_READ, "oxbowd"};
	const struct js *samples = stored(p->api, p->samples.name);
	const uint64_t sampled_s = past_sample_at(samples, js_length(samples) - 1).of[SAMPLE_TIME_S];
	struct api_reply reply = {0};
	char target[64];
	if (sampled_s > p->io_until_s + PAST_SAMPLE_S / 2 && sampled_s <= wall_s(p->api)) {
		/* Another node has sampled since, so these sums would count twice. */
		memset(&p->next.of[SAMPLE_IO_S], 0, (SAMPLE_FIELDS - SAMPLE_IO_S) * sizeof(p->next.of[0]));
		p->io_until_s = sampled_s;
	}
	/* Before this daemon's start, a slot without I/O may be one that nobody remembers. */
	snprintf(target, sizeof(target), "/v1/history?since_s=%llu",
		 (unsigned long long)u64_max(p->io_until_s, p->api->started_wall_ns / NS_PER_S));
	api_handle(p->api, &(struct api_request){&caller, "GET", target}, &reply);
	struct js *answer = reply.status == 200 ? js_load(reply.body, reply.body_len_bytes) : NULL;
	api_reply_free(&reply);
	if (!answer)
		return;
	const uint64_t covered_s = js_length(js_get(answer, "read_ops")) * document_u64(answer, "interval_s");
	p->next.of[SAMPLE_IO_S] += covered_s;
	p->io_until_s = document_u64(answer, "start_s") + covered_s;
	for (size_t k = SAMPLE_READ_OPS; k < SAMPLE_FIELDS; k++) {
		const struct js *sums = js_get(answer, sample_field_names[k]);
		uint64_t sum;
		for (size_t i = 0; js_u64(js_at(sums, i), &sum); i++)
			p->next.of[k] += sum;
	}
	js_free(answer);
}

/* Suspends. */
static void sample_take(struct past *p)
{
	struct api *api = p->api;
	const uint64_t now_ns = rt_now_ns(node_rt(api->node));
	if (now_ns >= p->io_due_ns) {
		p->io_due_ns = now_ns + IO_EVERY_NS;
		io_collect(p);
	}
	const struct js *samples = stored(api, p->samples.name);
	if (node_meta_is_usable(api->node) &&
	    past_sample_is_due(samples, p->next.of[SAMPLE_TIME_S],
			       PAST_SAMPLE_S + (p->is_whole ? 0 : REBOOT_MAX_S)) &&
	    list_write(api, &p->samples, past_samples_add(samples, &p->next)))
		p->next = (struct sample){0};
	p->is_fresh = false;
}

static void past_main(void *arg)
{
	struct past *p = arg;
	while (!node_is_stopping(p->api->node)) {
		outage_watch(p);
		list_flush(p->api, &p->problems);
		list_flush(p->api, &p->messages);
		if (p->is_fresh)
			sample_take(p);
		fiber_sleep(TICK_NS);
	}
}

void api_past_start(struct api *api)
{
	api->past = mem_alloc(sizeof(*api->past));
	*api->past = (struct past){api, {"problems"}, {"messages"}, {"samples"}};
	fiber_spawn_big(node_rt(api->node), "past", past_main, api->past);
}

/* ---- GET /v1/history/cluster ---- */

static struct js *show_entries(const struct api *api, const struct stored_list *l,
			       struct js *(*show)(const struct js *entry))
{
	struct js *list = list_now(api, l), *shown = js_array();
	for (size_t i = js_length(list); i-- > 0;)
		js_push(shown, show(js_at(list, i)));
	js_free(list);
	return shown;
}

static struct js *show_problem(const struct js *entry)
{
	static const char *const texts[] = {"name", "cause", "severity", "message"};
	struct js *o = js_object();
	for (size_t i = 0; i < ARRAY_COUNT(texts); i++)
		js_set_text(o, texts[i], document_text(entry, texts[i]));
	js_set_time(o, "began", document_u64(entry, "began_s") * NS_PER_S);
	js_set_time(o, "ended", document_u64(entry, "ended_s") * NS_PER_S);
	js_set_u64(o, "times", document_u64(entry, "times"));
	js_set_u64(o, "stopped_count", document_u64(entry, "stopped_count"));
	return o;
}

static struct js *show_message(const struct js *entry)
{
	struct js *o = js_object();
	js_set_time(o, "time", document_u64(entry, "changed_s") * NS_PER_S);
	js_set_text(o, "channel", document_text(entry, "channel"));
	js_set_text(o, "title", document_text(entry, "title"));
	js_set_text(o, "error", document_text(entry, "error"));
	return o;
}

int cluster_history_get(struct call *c)
{
	struct api *api = c->api;
	struct sample now = {0};
	capacity_take(&now, census_recent(c)->result, wall_s(api));
	if (!node_facts(api->node))
		return node_meta_away(api->node, &c->why);
	const struct past none = {api, {"problems"}, {"messages"}, {"samples"}},
			  *p = api->past ? api->past : &none;
	const struct js *samples = stored(api, p->samples.name);
	struct js *shown = js_array(), *forecast = js_object();
	for (size_t i = 0; js_at(samples, i); i++) {
		const struct sample s = past_sample_at(samples, i);
		if (s.of[SAMPLE_TIME_S] > now.of[SAMPLE_TIME_S] + PAST_SAMPLE_S)
			continue; /* from a wrong clock */
		struct js *o = js_object();
		for (size_t k = 0; k < SAMPLE_FIELDS; k++)
			js_set_u64(o, sample_field_names[k], s.of[k]);
		js_push(shown, o);
	}
	const struct forecast f = past_forecast(samples, &now);
	for (size_t k = 0; k < SAMPLE_IO_S; k++)
		js_set_u64(forecast, sample_field_names[k], now.of[k]);
	js_set_u64(forecast, "window_s", f.window_s);
	js_set_u64(forecast, "growth_bytes_per_day", f.growth_bytes_per_day);
	js_set(forecast, "full_in_s",
	       f.growth_bytes_per_day && now.of[SAMPLE_TOTAL_BYTES] ? js_number(f.full_in_s) : js_null());
	c->result = js_object();
	js_set(c->result, "problems", show_entries(api, &p->problems, show_problem));
	js_set(c->result, "messages", show_entries(api, &p->messages, show_message));
	js_set(c->result, "samples", shown);
	js_set(c->result, "forecast", forecast);
	return 0;
}
