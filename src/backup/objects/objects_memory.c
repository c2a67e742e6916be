/* objects_memory.c: object stores in memory, with seeded faults. */
#include "backup/objects/objects_impl.h"

#include "base/array.h"
#include "base/prng.h"

#include <stdio.h>

#define SILENT_POLL_NS (100 * NS_PER_MS)

struct object {
	char *name;
	uint8_t *data;
	size_t len_bytes;
	uint64_t modified_wall_ns;
};

/* A change that is still on its way. */
struct late {
	struct list link;
	enum objects_op op;
	struct object object;
	uint64_t due_request;
};

struct objects_memory {
	struct objects_factory factory;
	struct objects_faults faults;
	struct prng rng;
	struct object *objects; /* sorted by name */
	size_t count, capacity;
	struct list late, handles;
	uint64_t requests, wall_ns;
};

struct handle {
	struct objects store;
	struct objects_memory *memory;
	struct list link;
};

/* The first object whose name is not below this one. */
static size_t position_of(const struct objects_memory *m, const char *name)
{
	size_t low = 0, high = m->count;
	while (low < high) {
		size_t middle = low + (high - low) / 2;
		if (strcmp(m->objects[middle].name, name) < 0)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

static struct object *object_find(struct objects_memory *m, const char *name)
{
	size_t at = position_of(m, name);
	return at < m->count && strcmp(m->objects[at].name, name) == 0 ? &m->objects[at] : NULL;
}

static uint8_t *bytes_copy(const void *data, size_t len_bytes)
{
	uint8_t *copy = mem_alloc(len_bytes + 1);
	if (len_bytes > 0)
		memcpy(copy, data, len_bytes);
	copy[len_bytes] = 0;
	return copy;
}

void objects_memory_set(struct objects_memory *m, const char *name, const void *data, size_t len_bytes)
{
	struct object *object = object_find(m, name);
	if (!object) {
		ARRAY_MAKE_SPACE(m->objects, m->count, m->capacity);
		size_t at = position_of(m, name);
		object = &m->objects[at];
		memmove(object + 1, object, (m->count++ - at) * sizeof(*object));
		*object = (struct object){.name = mem_strdup(name)};
	}
	uint8_t *old = object->data; /* `data` may point into it */
	object->data = bytes_copy(data, len_bytes);
	object->len_bytes = len_bytes;
	object->modified_wall_ns = m->wall_ns;
	free(old);
}

static int change_apply(struct objects_memory *m, enum objects_op op, const char *name, const void *data,
			size_t len_bytes)
{
	struct object *object = object_find(m, name);
	if (op == OBJECTS_CREATE && object && !m->faults.ignores_conditions)
		return OXE_EXISTS;
	if (op != OBJECTS_DELETE) {
		objects_memory_set(m, name, data, len_bytes);
	} else if (object) {
		free(object->name);
		free(object->data);
		memmove(object, object + 1, (size_t)(&m->objects[--m->count] - object) * sizeof(*object));
	}
	return 0;
}

static void late_deliver(struct objects_memory *m, uint64_t request)
{
	struct late *late, *next;
	list_for_each_safe (late, next, &m->late, link) {
		if (late->due_request > request)
			continue;
		change_apply(m, late->op, late->object.name, late->object.data, late->object.len_bytes);
		list_del(&late->link);
		free(late->object.name);
		free(late->object.data);
		free(late);
	}
}

static bool chance(struct objects_memory *m, uint32_t one_in)
{
	return one_in > 0 && prng_one_in(&m->rng, one_in);
}

static void page_fill(struct objects_memory *m, const char *prefix, struct objects_request *r)
{
	struct objects_listing *listing = r->listing;
	size_t prefix_length = strlen(prefix), url_length = prefix_length - strlen(r->key);
	size_t room = u64_min(r->page_max, u64_or(m->faults.page_max, r->page_max));
	bool is_empty = chance(m, m->faults.empty_listing_one_in);
	bool is_partial = chance(m, m->faults.partial_listing_one_in);

	size_t first = position_of(m, prefix);
	if (listing->cursor || listing->after) {
		char *after =
			mem_printf("%.*s%s", (int)url_length, prefix, listing->cursor ?: listing->after);
		first = u64_max(first, position_of(m, after));
		free(after);
	}

	listing->is_complete = true;
	for (size_t i = first; !is_empty && i < m->count; i++) {
		const struct object *object = &m->objects[i];
		if (strncmp(object->name, prefix, prefix_length) != 0)
			break;
		const char *key = object->name + url_length;
		const char *slash = listing->is_delimited ? strchr(object->name + prefix_length, '/') : NULL;
		size_t length = slash ? (size_t)(slash + 1 - key) : strlen(key);
		if (listing->after && strcmp(key, listing->after) <= 0)
			continue;
		if (listing->cursor && strncmp(key, listing->cursor, slash ? length : OBJECTS_KEY_MAX) <= 0)
			continue;
		if (room-- == 0) {
			listing->is_complete = false;
			break;
		}
		free(listing->cursor);
		listing->cursor = (char *)bytes_copy(key, length);
		if (is_partial && prng_one_in(&m->rng, 2))
			continue;
		objects_listing_add(
			listing,
			(struct objects_entry){.key = mem_strdup(listing->cursor),
					       .size_bytes = slash ? 0 : object->len_bytes,
					       .modified_wall_ns = slash ? 0 : object->modified_wall_ns});
	}
}

static void bit_flip(struct objects_memory *m, uint8_t *data, size_t len_bytes)
{
	uint64_t bit = prng_below(&m->rng, 8 * (uint64_t)len_bytes);
	data[bit / 8] ^= (uint8_t)(1U << bit % 8);
}

static int object_read(struct objects_memory *m, const char *name, struct objects_request *r)
{
	const struct object *object = object_find(m, name);
	if (!object)
		return OXE_NOENT;
	r->size_bytes = object->len_bytes;
	if (r->op == OBJECTS_STAT)
		return 0;
	size_t len_bytes = r->buffer ? r->len_bytes : object->len_bytes;
	if (!r->buffer && object->len_bytes > r->len_bytes)
		return OXE_TOOBIG;
	if (r->offset_bytes + len_bytes > object->len_bytes)
		return OXE_RANGE;
	if (r->buffer)
		memcpy(r->buffer, object->data + r->offset_bytes, len_bytes);
	else
		r->buffer = bytes_copy(object->data, len_bytes);
	if (len_bytes > 0 && chance(m, m->faults.garble_one_in))
		bit_flip(m, r->buffer, len_bytes);
	return 0;
}

static void travel(struct handle *h)
{
	struct objects_memory *m = h->memory;
	if (m->faults.latency_max_ns > 0)
		objects_sleep(&h->store, 1 + prng_below(&m->rng, m->faults.latency_max_ns));
	else
		fiber_yield();
}

static enum objects_fate fate_choose(struct handle *h, enum objects_op op, const char *name, uint64_t number)
{
	static const enum objects_fate unseen[] = {OBJECTS_REPLY_LOST, OBJECTS_LOST, OBJECTS_LATE};
	struct objects_memory *m = h->memory;
	const struct objects_faults *faults = &m->faults;
	enum objects_fate fate = faults->hook ? faults->hook(faults->hook_ctx, op, name) : OBJECTS_SERVED;
	if (number == faults->crash_at)
		objects_cancel(&h->store);
	if (fate != OBJECTS_SERVED)
		return fate;
	if (faults->is_silent)
		return OBJECTS_LOST;
	if (faults->is_down)
		return OBJECTS_REFUSED;
	if (h->store.is_cancelled)
		return unseen[prng_below(&m->rng, ARRAY_COUNT(unseen))];
	if (chance(m, faults->refuse_one_in))
		return OBJECTS_REFUSED;
	if (chance(m, faults->lose_reply_one_in))
		return prng_one_in(&m->rng, 4) ? OBJECTS_LOST : OBJECTS_REPLY_LOST;
	return chance(m, faults->late_one_in) ? OBJECTS_LATE : OBJECTS_SERVED;
}

static int memory_request(struct objects *store, struct objects_request *r)
{
	struct handle *h = container_of(store, struct handle, store);
	struct objects_memory *m = h->memory;
	/* On the stack, because a simulated process may be killed while it waits here. */
	char name[OBJECTS_URL_MAX + OBJECTS_KEY_MAX];
	snprintf(name, sizeof(name), "%s/%s", store->url.canonical, r->key);
	uint64_t number = ++m->requests;
	objects_count(store, r->op);

	travel(h);
	for (uint64_t waited_ns = 0; m->faults.is_silent && waited_ns < store->patience_ns;
	     waited_ns += SILENT_POLL_NS)
		if (!objects_sleep(store, SILENT_POLL_NS))
			break;
	enum objects_fate fate = fate_choose(h, r->op, name, number);
	m->wall_ns = rt_wall_ns(m->faults.clock ?: store->rt);
	if (m->faults.clock && fate == OBJECTS_SERVED)
		objects_clock_note(store, m->wall_ns);
	late_deliver(m, number);

	bool is_change = r->op == OBJECTS_PUT || r->op == OBJECTS_CREATE || r->op == OBJECTS_DELETE;
	int err = 0;
	if (is_change && (fate == OBJECTS_SERVED || fate == OBJECTS_REPLY_LOST)) {
		err = change_apply(m, r->op, name, r->body, r->len_bytes);
	} else if (is_change && fate == OBJECTS_LATE) {
		struct late *late = mem_alloc(sizeof(*late));
		*late = (struct late){
			.op = r->op,
			.object = {.name = mem_strdup(name),
				   .data = bytes_copy(r->body, r->len_bytes),
				   .len_bytes = r->len_bytes},
			.due_request = m->requests + 1 +
				       prng_below(&m->rng, u64_or(m->faults.late_requests_max, 32)),
		};
		list_add_tail(&m->late, &late->link);
	} else if (fate == OBJECTS_SERVED && r->op == OBJECTS_LIST) {
		page_fill(m, name, r);
	} else if (fate == OBJECTS_SERVED) {
		err = object_read(m, name, r);
	}
	travel(h);

	if (fate == OBJECTS_SERVED)
		return err;
	if (store->is_cancelled)
		return OXE_CANCELLED;
	if (fate == OBJECTS_REFUSED)
		return objects_fail(&r->cause, OXE_NOTREADY, "the server refused the connection");
	return objects_fail(&r->cause, r->op == OBJECTS_CREATE ? OXE_INDOUBT : OXE_NOTREADY,
			    "the server did not reply");
}

static void memory_close(struct objects *store)
{
	struct handle *h = container_of(store, struct handle, store);
	list_del(&h->link);
	free(h);
}

static int memory_open(struct objects_factory *factory, struct rt *rt,
		       const struct objects_location *location, struct objects **out, struct objects_why *why)
{
	static const struct objects_ops ops = {.request = memory_request, .close = memory_close};
	struct handle *h = mem_alloc(sizeof(*h));
	int err = objects_init(&h->store, &ops, rt, location, why);
	if (err) {
		free(h);
		return err;
	}
	h->memory = container_of(factory, struct objects_memory, factory);
	list_add_tail(&h->memory->handles, &h->link);
	*out = &h->store;
	return 0;
}

struct objects_memory *objects_memory_new(uint64_t seed)
{
	struct objects_memory *m = mem_zalloc(sizeof(*m));
	m->factory.open = memory_open;
	prng_seed(&m->rng, seed);
	list_init(&m->late);
	list_init(&m->handles);
	return m;
}

void objects_memory_free(struct objects_memory *m)
{
	objects_memory_deliver_late(m);
	struct handle *h, *next;
	list_for_each_safe (h, next, &m->handles, link)
		free(h);
	for (size_t i = 0; i < m->count; i++) {
		free(m->objects[i].name);
		free(m->objects[i].data);
	}
	free(m->objects);
	free(m);
}

struct objects_factory *objects_memory_factory(struct objects_memory *m)
{
	return &m->factory;
}

struct objects_faults *objects_memory_faults(struct objects_memory *m)
{
	return &m->faults;
}

uint64_t objects_memory_requests(const struct objects_memory *m)
{
	return m->requests;
}

void objects_memory_deliver_late(struct objects_memory *m)
{
	late_deliver(m, UINT64_MAX);
}

size_t objects_memory_count(const struct objects_memory *m)
{
	return m->count;
}

const char *objects_memory_name(const struct objects_memory *m, size_t index)
{
	assert(index < m->count);
	return m->objects[index].name;
}

uint8_t *objects_memory_peek(struct objects_memory *m, const char *name, size_t *len_bytes)
{
	struct object *object = object_find(m, name);
	*len_bytes = object ? object->len_bytes : 0;
	return object ? object->data : NULL;
}

bool objects_memory_damage(struct objects_memory *m, const char *name, enum objects_damage damage)
{
	struct object *object = object_find(m, name);
	if (!object || (damage != OBJECTS_REMOVE && object->len_bytes == 0))
		return false;
	if (damage == OBJECTS_FLIP_BIT)
		bit_flip(m, object->data, object->len_bytes);
	else if (damage == OBJECTS_TRUNCATE)
		object->len_bytes = prng_below(&m->rng, object->len_bytes);
	else
		change_apply(m, OBJECTS_DELETE, name, NULL, 0);
	return true;
}
