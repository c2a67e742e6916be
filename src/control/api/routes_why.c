/*
 * routes_why.c: why a volume is not as it was asked to be: what it waits for, what was decided, and what happened to it, on all nodes in the order of time.
 *
 * Each node keeps its own events. Those that responded when they were asked about the volume are asked for theirs, all at once.
 */
#include "control/api/health/assess.h"
#include "control/record/document.h"

#include <stdio.h>

#define WHY_EVENTS 20u /* the last ones about a volume, of each node */

static void push_deed(void *ctx, uint64_t wall_ns, const char *text)
{
	struct js *o = js_object();
	js_set_time(o, "time", wall_ns);
	js_set_text(o, "text", text);
	js_push(ctx, o);
}

/* The last events that name a volume. Connections to its copies are not among them: what they are for says so itself. */
struct about {
	char id[UUID_TEXT_LEN + 1];
	struct event events[WHY_EVENTS]; /* the ring's own text: good until the next suspension */
	size_t count;
};

/* Events know pools by their ids, and people by their names. */
static void pool_name_add(const struct node *n, struct js *event)
{
	struct uuid id;
	const char *pool = js_text(js_get(event, "pool"));
	if (pool && !js_get(event, "pool_name") && uuid_parse(pool, &id) == 0)
		js_set_text(event, "pool_name", node_pool_name(n, &id));
}

static void note_event(void *ctx, const struct event *event)
{
	struct about *about = ctx;
	if (strstr(event->json, about->id) && !strstr(event->json, ":copy:"))
		about->events[about->count++ % WHY_EVENTS] = *event;
}

static void push_event(struct js *list, const struct node *n, const char *node_name,
		       const struct event *event)
{
	struct text text = {0};
	char time[JS_TIME_MAX];
	text_printf(&text, "{\"id\":%llu,\"time\":\"%s\",%s}", (unsigned long long)event->id,
		    js_time_format(event->wall_ns, time), event->json);
	struct js *o = js_load(text_get(&text), text.len_bytes);
	text_free(&text);
	if (!o)
		return;
	pool_name_add(n, o);
	js_set_text(o, "on_node", node_name);
	js_push(list, o);
}

static struct js *events_about(const struct api *api, const char *node_name, const struct uuid *volume_id)
{
	struct about about = {0};
	struct js *list = js_array();
	uuid_format(volume_id, about.id);
	events_walk(api->events, 0, UINT32_MAX, note_event, &about);
	for (size_t i = about.count > WHY_EVENTS ? about.count - WHY_EVENTS : 0; i < about.count; i++)
		push_event(list, api->node, node_name, &about.events[i % WHY_EVENTS]);
	return list;
}

/* ---- devices that wait ---- */

struct device_search {
	struct js *list;
	const struct uuid *volume_id;
	const char *node;
};

static bool push_waiting_device(void *ctx, const struct ublk_info *a)
{
	const struct device_search *s = ctx;
	char device[32];
	if (a->state != UBLK_WAITING || a->number == UBLK_NO_NUMBER ||
	    !(uuid_equal(&a->volume_id, s->volume_id) || uuid_equal(&a->id, s->volume_id)))
		return true;
	struct js *o = js_object();
	rt_blk_path(a->number, device);
	js_set_text(o, "node", s->node);
	js_set_text(o, "device", device);
	js_set_text(o, "message", a->message);
	js_push(s->list, o);
	return true;
}

/* ---- the answer ------------------------------------------------------------------------------------------------------------------ */

/* Of one moment: by node, and there in their own order. */
static int by_time(const void *a, const void *b)
{
	const struct js *x = *(struct js *const *)a, *y = *(struct js *const *)b;
	const uint64_t x_id = document_u64(x, "id"), y_id = document_u64(y, "id");
	int order = strcmp(document_text(x, "time"), document_text(y, "time"));
	if (order == 0)
		order = strcmp(document_text(x, "on_node"), document_text(y, "on_node"));
	return order ? order : (x_id > y_id) - (x_id < y_id);
}

/* The others keep theirs; `own` is taken. */
static struct js *events_merge(struct js *own, const struct elsewhere *others)
{
	struct js *sorted = js_array();
	for (uint32_t i = 0; i < others->count; i++)
		js_push_all(own, js_get(others->of[i].answer, "events"));
	size_t count = js_length(own);
	struct js **each = mem_alloc((count + 1) * sizeof(struct js *));
	for (size_t i = 0; i < count; i++)
		each[i] = js_at(own, i);
	qsort(each, count, sizeof(struct js *), by_time);
	for (size_t i = 0; i < count; i++)
		js_push_also(sorted, each[i]);
	free(each);
	js_free(own);
	return sorted;
}

int volume_why_get(struct call *c)
{
	char here[NODE_NAME_SIZE], id_text[UUID_TEXT_LEN + 1], target[64];
	struct js *volume, *deeds;
	struct survey s = survey_new(c->api);
	uint64_t deadline_ns = rt_now_ns(node_rt(c->api->node)) + SURVEY_PROMPT_NS;
	struct uuid id;
	int err = volume_diagnose(c, &s, &id, &volume);
	if (err) {
		survey_free(&s);
		return err;
	}
	struct elsewhere *others = mem_zalloc(sizeof(*others));
	others->deadline_ns = deadline_ns;
	for (uint32_t i = 0; i < s.nodes->count; i++)
		if (js_length(js_get(s.nodes->of[i].answer, "volumes")))
			elsewhere_put(others, &s.nodes->of[i].id);
	survey_free(&s);
	snprintf(target, sizeof(target), "/v1/volumes/%.36s/why", uuid_format(&id, id_text));
	elsewhere_get(c, others, target);

	deeds = js_array();
	manager_deeds_walk(c->api->manager, &id, push_deed, deeds);
	node_call(c->api->node, node_id(c->api->node), here);
	c->result = js_object();
	js_set(c->result, "volume", volume);
	js_set(c->result, "decisions", deeds);
	js_set(c->result, "events", events_merge(events_about(c->api, here, &id), others));
	struct device_search devices = {js_array(), &id, here};
	node_ublk_walk(c->api->node, push_waiting_device, &devices);
	for (uint32_t i = 0; i < others->count; i++)
		js_push_all(devices.list, js_get(others->of[i].answer, "waiting_devices"));
	js_set(c->result, "waiting_devices", devices.list);
	struct js *delays = api_delays(c->api, &id);
	for (uint32_t i = 0; i < others->count; i++)
		js_push_all(delays, js_get(others->of[i].answer, "delays"));
	js_set(c->result, "delays", delays);
	elsewhere_free(others);
	return 0;
}
