/* log_objects_double.c: see log_objects_double.h. */
#include "doubles/log_objects_double.h"

#include <stdio.h>

#define LIMIT_NS (LOG_REQUEST_LIMIT_MS * NS_PER_MS)
#define LATE_NS	 (3 * LIMIT_NS)

enum verb { PUT, RENEW, REMOVE };

static void *bytes_copy(const struct log_object *object)
{
	return object->len_bytes ? memcpy(mem_alloc(object->len_bytes), object->data, object->len_bytes)
				 : NULL;
}

static struct log_object *find(const struct objects *store, const struct log_object *object)
{
	for (size_t i = 0; i < store->count; i++)
		if (store->all[i].kind == object->kind && strcmp(store->all[i].name, object->name) == 0)
			return &store->all[i];
	return NULL;
}

static bool has_fault(const struct objects_link *link)
{
	return link->fault_one_in && prng_one_in(&link->store->rng, link->fault_one_in);
}

/* ---- watches: they lag, and may end with or without a word ---------------------------------------------------------------------- */

struct event {
	struct list link;
	uint64_t due_ns;
	bool is_end;
	struct log_object object;
};

static void event_free(struct event *e)
{
	list_del(&e->link);
	free(e->object.data);
	free(e);
}

static void events_deliver(struct rt_timer *timer)
{
	struct objects_link *link = container_of(timer, struct objects_link, delivery);
	struct event *e, *next;
	list_for_each_safe (e, next, &link->events_due, link) {
		if (e->due_ns > rt_now_exact_ns(rt_current())) {
			timer_arm(rt_current(), timer, e->due_ns);
			return;
		}
		link->events++;
		meta_log_hear(link->meta, e->object.kind, e->is_end ? NULL : &e->object);
		event_free(e);
	}
}

static void event_send(struct objects_link *link, const struct log_object *object, bool is_end)
{
	struct event *e = mem_alloc(sizeof(*e));
	uint64_t lag_ns = has_fault(link) ? LIMIT_NS : link->delay_max_ns;
	*e = (struct event){.due_ns =
				    rt_now_exact_ns(rt_current()) + prng_below(&link->store->rng, lag_ns + 1),
			    .is_end = is_end,
			    .object = *object};
	e->object.data = bytes_copy(object);
	if (list_empty(&link->events_due))
		timer_arm(rt_current(), &link->delivery, e->due_ns);
	list_add_tail(&link->events_due, &e->link);
}

static void watch_tell(struct objects_link *link, const struct log_object *object)
{
	struct objects_watch *watch = &link->watches[object->kind];
	if (!watch->is_open || (*watch->name && strcmp(watch->name, object->name) != 0))
		return;
	watch->is_open = !link->is_cut && !has_fault(link);
	if (watch->is_open || prng_one_in(&link->store->rng, 2))
		event_send(link, object, !watch->is_open);
}

/* ---- the store ---------------------------------------------------------------------------------------------------------------- */

static void watches_tell(struct objects *store, const struct log_object *object)
{
	store->writes[object->kind]++;
	for (size_t i = 0; i < OBJECTS_CLIENTS_MAX; i++)
		if (store->links[i])
			watch_tell(store->links[i], object);
}

static void changed(struct objects *store, struct log_object *object)
{
	snprintf(object->version, sizeof(object->version), "%llu", (unsigned long long)++store->version);
	watches_tell(store, object);
}

void objects_add(struct objects *store, const struct log_object *object)
{
	store->all = mem_realloc(store->all, (store->count + 1) * sizeof(*object));
	struct log_object *added = &store->all[store->count++];
	*added = *object;
	added->data = bytes_copy(object);
	changed(store, added);
}

void objects_delete(struct objects *store, size_t index)
{
	store->all[index].version[0] = '\0';
	watches_tell(store, &store->all[index]);
	free(store->all[index].data);
	memmove(&store->all[index], &store->all[index + 1], (--store->count - index) * sizeof(*store->all));
}

static int apply(struct objects *store, enum verb verb, struct log_object *object)
{
	struct log_object *found = find(store, object);
	bool is_blind = verb == PUT ? store->swaps_blindly : store->deletes_blindly;
	if (verb == PUT && !*object->version) {
		if (found)
			return OXE_EXISTS;
		objects_add(store, object);
		memcpy(object->version, store->all[store->count - 1].version, sizeof(object->version));
		return 0;
	}
	if (!found)
		return OXE_NOENT;
	if (*object->version && strcmp(object->version, found->version) != 0 && !is_blind)
		return OXE_DIFFERS;
	if (verb == REMOVE) {
		objects_delete(store, (size_t)(found - store->all));
		return 0;
	}
	if (verb == PUT) {
		free(found->data);
		found->data = bytes_copy(object);
		found->len_bytes = object->len_bytes;
	}
	found->position = object->position;
	changed(store, found);
	memcpy(object->version, found->version, sizeof(object->version));
	return 0;
}

/* ---- the network -------------------------------------------------------------------------------------------------------------- */

/* One way. False: nothing arrived. */
static bool travel(struct objects_link *link)
{
	fiber_sleep(1 + prng_below(&link->store->rng, link->delay_max_ns + 1));
	if (!link->is_cut && !link->store->is_down && !has_fault(link))
		return true;
	fiber_sleep(prng_below(&link->store->rng, LIMIT_NS / 2));
	return false;
}

/* Until the request reaches the store. OXE_TIMEOUT: its sender has given up, and it is still on its way. */
static int request_send(struct objects_link *link, uint32_t limit_ms)
{
	struct objects *store = link->store;
	link->requests++;
	if (store->throttle_percent && prng_below(&store->rng, 100) < store->throttle_percent) {
		fiber_sleep(NS_PER_S);
		return OXE_BUSY;
	}
	if (store->slow_ns) {
		uint64_t slow_ns = store->slow_ns + prng_below(&store->rng, store->slow_ns / 4);
		fiber_sleep(u64_min(slow_ns, limit_ms * NS_PER_MS));
		if (slow_ns > limit_ms * NS_PER_MS)
			return OXE_TIMEOUT;
	}
	return travel(link) ? 0 : OXE_NOTREADY;
}

struct late {
	struct objects *store;
	enum verb verb;
	struct log_object object;
};

static void late_main(void *arg)
{
	struct late *late = arg;
	fiber_sleep(prng_below(&late->store->rng, LATE_NS));
	(void)apply(late->store, late->verb, &late->object);
	group_done(&late->store->late);
	free(late->object.data);
	free(late);
}

static int change(struct objects_link *link, enum verb verb, const struct log_object *object, char *version,
		  uint32_t limit_ms)
{
	struct log_object sent = *object, twice = *object;
	int err = request_send(link, limit_ms);
	if (err == OXE_BUSY)
		return err;
	if (err == OXE_NOTREADY)
		return prng_one_in(&link->store->rng, 2) ? OXE_NOTREADY : OXE_INDOUBT;
	if (err || has_fault(link)) {
		struct late *late = mem_alloc(sizeof(*late));
		*late = (struct late){link->store, verb, sent};
		late->object.data = bytes_copy(object);
		group_add(&link->store->late, 1);
		fiber_spawn(rt_current(), "late", late_main, late);
		return OXE_INDOUBT;
	}
	if (has_fault(link))
		(void)apply(link->store, verb, &twice);
	err = apply(link->store, verb, &sent);
	if (!travel(link))
		return OXE_INDOUBT;
	if (!err && version)
		memcpy(version, sent.version, sizeof(sent.version));
	return err;
}

static int double_put(void *ctx, struct log_object *object, uint32_t limit_ms)
{
	return change(ctx, PUT, object, object->version, limit_ms);
}

static int double_renew(void *ctx, const struct log_object *lease, uint32_t limit_ms)
{
	return change(ctx, RENEW, lease, NULL, limit_ms);
}

static int double_remove(void *ctx, const struct log_object *object, uint32_t limit_ms)
{
	return change(ctx, REMOVE, object, NULL, limit_ms);
}

static int double_get(void *ctx, struct log_object *object, uint32_t limit_ms)
{
	struct objects_link *link = ctx;
	int err = request_send(link, limit_ms);
	if (err)
		return err == OXE_BUSY ? err : OXE_NOTREADY;
	const struct log_object *found = find(link->store, object);
	struct log_object read = found ? *found : *object;
	err = found ? 0 : OXE_NOENT;
	read.data = found ? bytes_copy(found) : NULL;
	if (!travel(link)) {
		free(read.data);
		return OXE_NOTREADY;
	}
	*object = read;
	return err;
}

static int double_list(void *ctx, enum log_object_kind kind, struct log_object **out, size_t *count,
		       uint32_t limit_ms)
{
	struct objects_link *link = ctx;
	int err = request_send(link, limit_ms);
	if (err)
		return err == OXE_BUSY ? err : OXE_NOTREADY;
	struct log_object *listed = mem_alloc((link->store->count + 1) * sizeof(*listed));
	size_t used = 0;
	for (size_t i = 0; i < link->store->count; i++) {
		listed[used] = link->store->all[i];
		listed[used].data = NULL;
		listed[used].len_bytes = 0;
		used += listed[used].kind == kind;
	}
	if (!travel(link)) {
		free(listed);
		return OXE_NOTREADY;
	}
	*out = listed;
	*count = used;
	return 0;
}

static void double_watch(void *ctx, struct meta *m, const struct log_object *which)
{
	struct objects_link *link = ctx;
	struct objects_watch *watch = &link->watches[which->kind];
	struct event *e, *next;
	assert(m == link->meta);
	link->requests++;
	list_for_each_safe (e, next, &link->events_due, link) {
		if (e->object.kind == which->kind)
			event_free(e);
	}
	memcpy(watch->name, which->name, sizeof(watch->name));
	watch->is_open = !link->is_cut && !link->store->is_down &&
			 !(which->kind == LOG_LEASE && link->store->refuses_lease_watches);
	if (!watch->is_open)
		event_send(link, which, true);
	for (size_t i = 0; i < link->store->count; i++)
		if (link->store->all[i].kind == which->kind)
			watch_tell(link, &link->store->all[i]);
}

/* Its requests end within their limit. */
static void double_abandon(void *ctx)
{
	(void)ctx;
}

static struct meta_fault double_fault(void *ctx)
{
	(void)ctx;
	return meta_fault_of(META_FAULT_NONE, "");
}

static void double_close(void *ctx)
{
	struct objects_link *link = ctx;
	for (size_t i = 0; i < OBJECTS_CLIENTS_MAX; i++)
		if (link->store->links[i] == link)
			link->store->links[i] = NULL;
	timer_cancel(rt_current(), &link->delivery);
	struct event *e, *next;
	list_for_each_safe (e, next, &link->events_due, link)
		event_free(e);
	free(link);
}

static const struct log_objects_ops double_ops = {double_get,	  double_put,	double_renew,
						  double_remove,  double_list,	double_watch,
						  double_abandon, double_fault, double_close};

struct objects_link *objects_client(struct objects *store, const struct meta_log_options *options)
{
	size_t slot = 0;
	while (slot < OBJECTS_CLIENTS_MAX && store->links[slot])
		slot++;
	assert(slot < OBJECTS_CLIENTS_MAX);
	struct objects_link *link = store->links[slot] = mem_alloc(sizeof(*link));
	*link = (struct objects_link){.store = store, .delay_max_ns = 2 * NS_PER_MS};
	list_init(&link->events_due);
	timer_init(&link->delivery, events_deliver);
	link->meta = meta_log_open(rt_current(), &double_ops, link, options);
	return link;
}

void objects_init(struct objects *store, uint64_t seed)
{
	*store = (struct objects){0};
	prng_seed(&store->rng, seed);
	group_init(&store->late);
}

void objects_free(struct objects *store)
{
	group_wait(&store->late);
	for (size_t i = 0; i < store->count; i++)
		free(store->all[i].data);
	free(store->all);
}
