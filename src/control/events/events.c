/* events.c: see events.h. */
#include "control/events/events.h"

#include "base/text.h"

#define EVENT_JSON_MAX 4096

struct event_slot {
	uint64_t id, wall_ns;
	char *json;
	bool is_refusal;
};

struct events {
	struct waitq arrivals;
	uint64_t first_id;   /* of this process */
	uint64_t begin, end; /* events by number, from first to last; this process's begin at `capacity` */
	uint32_t capacity, refusal_count;
	struct event_slot slots[]; /* by number % capacity */
};

static struct event_slot *slot_of(struct events *ring, uint64_t number)
{
	return &ring->slots[number % ring->capacity];
}

struct events *events_new(struct rt *rt, uint32_t capacity)
{
	struct events *ring = mem_zalloc(sizeof(*ring) + capacity * sizeof(ring->slots[0]));
	ring->capacity = capacity;
	ring->begin = ring->end = capacity;
	ring->first_id = rt_wall_ns(rt) / NS_PER_US + 1;
	waitq_init(&ring->arrivals);
	return ring;
}

void events_follow(struct events *ring, uint64_t stored_id)
{
	assert(!events_count(ring));
	if (ring->first_id <= stored_id) /* clients may have seen events that were never saved */
		ring->first_id = stored_id + 1 + ring->capacity;
}

void events_free(struct events *ring)
{
	for (uint32_t i = 0; i < ring->capacity; i++)
		free(ring->slots[i].json);
	free(ring);
}

char *event_format(const struct log_event *event)
{
	char raw[EVENT_JSON_MAX];
	if (log_format_json(event, raw, sizeof(raw)) >= sizeof(raw) - 1) {
		struct log_event bare = *event;
		bare.field_count = 0;
		log_format_json(&bare, raw, sizeof(raw));
	}
	size_t size_bytes = strlen(raw) + 1;
	char *json = mem_alloc(size_bytes);
	text_utf8(json, size_bytes, raw);
	return json;
}

bool event_is_refusal(const char *json)
{
	static const char key[] = "\"event\":\"";
	static const char *const names[] = {
		"api.forbidden", "api.refused",		 "api.connections_dropped",
		"nbd.dropped",	 "nvmf.connect_refused", "nvmf.dropped",
		"nvmf.refused",	 "nvmf.terminated"};
	const char *name = strstr(json, key);
	name = name ? name + strlen(key) : "";
	for (size_t i = 0; i < ARRAY_COUNT(names); i++)
		if (strncmp(name, names[i], strlen(names[i])) == 0 && name[strlen(names[i])] == '"')
			return true;
	return false;
}

static void slot_fill(struct events *ring, uint64_t number, struct event_slot slot)
{
	slot.is_refusal = event_is_refusal(slot.json);
	ring->refusal_count += slot.is_refusal;
	*slot_of(ring, number) = slot;
}

/* Frees the first slot. The events before the one that goes move up. */
static void one_drop(struct events *ring, bool is_for_refusal)
{
	const bool is_flooded = ring->refusal_count &&
				ring->refusal_count + is_for_refusal > ring->capacity / EVENTS_PER_REFUSAL;
	struct event_slot *slot = slot_of(ring, ring->begin++), dropped = *slot;
	*slot = (struct event_slot){0};
	while (is_flooded && !dropped.is_refusal) {
		slot = slot + 1 == ring->slots + ring->capacity ? ring->slots : slot + 1;
		const struct event_slot next = *slot;
		assert(next.json);
		*slot = dropped;
		dropped = next;
	}
	ring->refusal_count -= dropped.is_refusal;
	free(dropped.json);
}

static void events_take(struct events *ring, uint64_t wall_ns, char *json)
{
	if (ring->end - ring->begin == ring->capacity)
		one_drop(ring, event_is_refusal(json));
	slot_fill(ring, ring->end, (struct event_slot){events_last_id(ring) + 1, wall_ns, json});
	ring->end++;
	waitq_wake_all(&ring->arrivals);
}

void events_add_earlier(struct events *ring, const struct event *event)
{
	uint64_t next_id = ring->begin < ring->end ? slot_of(ring, ring->begin)->id : ring->first_id;
	if (ring->end - ring->begin == ring->capacity || event->id >= next_id)
		return;
	slot_fill(ring, --ring->begin,
		  (struct event_slot){event->id, event->wall_ns, mem_strdup(event->json)});
}

void events_add_json(struct events *ring, uint64_t wall_ns, const char *json)
{
	events_take(ring, wall_ns, mem_strdup(json));
}

void events_add(struct events *ring, uint64_t wall_ns, const struct log_event *event)
{
	events_take(ring, wall_ns, event_format(event));
}

uint64_t events_last_id(const struct events *ring)
{
	return ring->first_id + events_count(ring) - 1;
}

uint64_t events_count(const struct events *ring)
{
	return ring->end - ring->capacity;
}

/* The number of the first event with a larger id. */
static uint64_t number_after(struct events *ring, uint64_t after)
{
	uint64_t low = ring->begin, high = ring->end;
	while (low < high) {
		uint64_t middle = low + (high - low) / 2;
		if (slot_of(ring, middle)->id <= after)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

uint64_t events_lost(struct events *ring, uint64_t after)
{
	uint64_t oldest_id = ring->begin < ring->end ? slot_of(ring, ring->begin)->id : 0;
	return after >= ring->first_id && oldest_id > after + 1 ? oldest_id - after - 1 : 0;
}

void events_walk(struct events *ring, uint64_t after, uint32_t limit,
		 void (*fn)(void *ctx, const struct event *event), void *ctx)
{
	uint64_t at = number_after(ring, after), end = u64_min(ring->end, at + limit);
	for (; at < end; at++) {
		const struct event_slot *slot = slot_of(ring, at);
		struct event event = {slot->id, slot->wall_ns, slot->json};
		fn(ctx, &event);
	}
}

void events_wait(struct events *ring, uint64_t after, uint64_t deadline_ns)
{
	while (number_after(ring, after) == ring->end) {
		if (!waitq_wait_until(&ring->arrivals, deadline_ns))
			return;
	}
}
