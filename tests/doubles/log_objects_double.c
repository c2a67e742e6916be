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

/* ---- the store ---------------------------------------------------------------------------------------------------------------- */

static void changed(struct objects *store, struct log_object *object)
{
	snprintf(object->version, sizeof(object->version), "%llu", (unsigned long long)++store->version);
	store->writes[object->kind]++;
	for (size_t i = 0; i < OBJECTS_CLIENTS_MAX && object->kind == LOG_HEAD; i++) {
		struct objects_link *link = store->links[i];
		if (!link || !link->is_watching)
			continue;
		link->is_watching = !link->is_cut && !has_fault(link);
		if (link->is_watching || prng_one_in(&store->rng, 2)) /* else it ends silently */
			meta_log_hear(link->meta, link->is_watching ? object->version : NULL);
	}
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
	changed(store, &store->all[index]);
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

static int change(struct objects_link *link, enum verb verb, const struct log_object *object, char *version)
{
	struct log_object sent = *object, twice = *object;
	if (!travel(link))
		return prng_one_in(&link->store->rng, 2) ? OXE_NOTREADY : OXE_INDOUBT;
	if (has_fault(link)) {
		struct late *late = mem_alloc(sizeof(*late));
		*late = (struct late){link->store, verb, sent};
		late->object.data = bytes_copy(object);
		group_add(&link->store->late, 1);
		fiber_spawn(rt_current(), "late", late_main, late);
		return OXE_INDOUBT;
	}
	if (has_fault(link))
		(void)apply(link->store, verb, &twice);
	int err = apply(link->store, verb, &sent);
	if (!travel(link))
		return OXE_INDOUBT;
	if (!err && version)
		memcpy(version, sent.version, sizeof(sent.version));
	return err;
}

static int double_put(void *ctx, struct log_object *object)
{
	return change(ctx, PUT, object, object->version);
}

static int double_renew(void *ctx, const struct log_object *lease, uint32_t limit_ms)
{
	(void)limit_ms;
	return change(ctx, RENEW, lease, NULL);
}

static int double_remove(void *ctx, const struct log_object *object)
{
	return change(ctx, REMOVE, object, NULL);
}

static int double_get(void *ctx, struct log_object *object)
{
	struct objects_link *link = ctx;
	if (!travel(link))
		return OXE_NOTREADY;
	const struct log_object *found = find(link->store, object);
	struct log_object read = found ? *found : *object;
	int err = found ? 0 : OXE_NOENT;
	read.data = found ? bytes_copy(found) : NULL;
	if (!travel(link)) {
		free(read.data);
		return OXE_NOTREADY;
	}
	*object = read;
	return err;
}

static int double_list(void *ctx, enum log_object_kind kind, struct log_object **out, size_t *count)
{
	struct objects_link *link = ctx;
	if (!travel(link))
		return OXE_NOTREADY;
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

static void double_watch(void *ctx, struct meta *m)
{
	struct objects_link *link = ctx;
	const struct log_object *head = find(link->store, &(struct log_object){.kind = LOG_HEAD});
	link->is_watching = !link->is_cut && !link->store->is_down;
	if (!link->is_watching || head)
		meta_log_hear(m, link->is_watching ? head->version : NULL);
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
	free(link);
}

static const struct log_objects_ops double_ops = {double_get,  double_put,   double_renew, double_remove,
						  double_list, double_watch, double_fault, double_close};

struct objects_link *objects_client(struct objects *store, const struct meta_log_options *options)
{
	size_t slot = 0;
	while (slot < OBJECTS_CLIENTS_MAX && store->links[slot])
		slot++;
	assert(slot < OBJECTS_CLIENTS_MAX);
	struct objects_link *link = store->links[slot] = mem_alloc(sizeof(*link));
	*link = (struct objects_link){.store = store, .delay_max_ns = 2 * NS_PER_MS};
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
