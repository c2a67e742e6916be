/* cache.c: Kubernetes objects that are listed once and then watched. A cache may be behind, so each write compares a resourceVersion or uid. */
#include "operator/operator_impl.h"

#define WATCH_S 600u

void caches_init(struct kube_operator *op)
{
	const char *namespace = op->options.kube.namespace, *template = op->options.guard_template;
	struct cache *c = op->caches;
	c[KIND_NODE].path = mem_strdup("/api/v1/nodes");
	c[KIND_PV].path = mem_strdup("/api/v1/persistentvolumes");
	c[KIND_CLAIM].path = mem_strdup("/api/v1/persistentvolumeclaims");
	c[KIND_OXBOW_NODE].path = mem_strdup("/apis/" GROUP "/v1alpha1/oxbownodes");
	c[KIND_OXBOW_POOL].path = mem_strdup("/apis/" GROUP "/v1alpha1/oxbowpools");
	c[KIND_OXBOW_VOLUME].path = mem_strdup("/apis/" GROUP "/v1alpha1/oxbowvolumes");
	c[KIND_OXBOW_REPLICA].path = mem_strdup("/apis/" GROUP "/v1alpha1/oxbowreplicas");
	if (template) {
		c[KIND_GUARD_TEMPLATE].path = mem_printf("/api/v1/namespaces/%s/podtemplates", namespace);
		c[KIND_GUARD_TEMPLATE].selector = mem_printf("fieldSelector=metadata.name%%3D%s", template);
		c[KIND_GUARD_POD].path = mem_printf("/api/v1/namespaces/%s/pods", namespace);
		c[KIND_GUARD_POD].selector = mem_strdup("labelSelector=" GUARD_LABEL);
		c[KIND_GUARD_BUDGET].path =
			mem_printf("/apis/policy/v1/namespaces/%s/poddisruptionbudgets", namespace);
		c[KIND_GUARD_BUDGET].selector = mem_strdup("labelSelector=" GUARD_LABEL);
	}
	for (enum kind kind = 0; kind < KINDS; kind++) {
		c[kind].op = op;
		c[kind].wakes = kind < KIND_OXBOW_NODE || kind >= KIND_GUARD_TEMPLATE;
	}
}

static const char *key_of(const struct cache *c, const struct js *object)
{
	return kube_metadata(object, c == &c->op->caches[KIND_CLAIM] ? "uid" : "name");
}

/* Drops the large parts that nothing reads. */
static void object_store(struct cache *c, struct js *object)
{
	if (js_is_object(js_get(object, "metadata")))
		js_set(js_get(object, "metadata"), "managedFields", js_null());
	if (field(object, "status.images"))
		js_set(js_get(object, "status"), "images", js_null());
	js_set_also(c->objects, key_of(c, object), object);
}

static void on_event(void *ctx, const struct js *event)
{
	struct cache *c = ctx;
	struct js *object = js_get(event, "object");
	if (field_is(event, "type", "ADDED") || field_is(event, "type", "MODIFIED"))
		object_store(c, object);
	else if (field_is(event, "type", "DELETED"))
		js_set(c->objects, key_of(c, object), js_null());
	else if (!field_is(event, "type", "BOOKMARK"))
		c->is_current = false;
	if (c == &c->op->caches[KIND_PV] && field_is(event, "type", "ADDED"))
		affinity_pv_added(c->op, object);
	if (c->wakes) {
		c->op->has_news = true;
		waitq_wake_all(&c->op->wake);
	}
}

void cache_drop(struct cache *c)
{
	if (c->watch)
		kube_watch_close(c->watch);
	js_free(c->objects);
	c->watch = NULL;
	c->objects = NULL;
	c->is_current = false;
}

static void cache_fill(struct cache *c)
{
	cache_drop(c);
	char *path = mem_printf("%s%s%s", c->path, c->selector ? "?" : "", c->selector ? c->selector : "");
	struct js *list = kube_read_list(c->op, path);
	if (list) {
		const struct js *items = js_get(list, "items");
		c->objects = js_object();
		for (size_t i = 0; i < js_length(items); i++)
			object_store(c, js_at(items, i));
		char *watch =
			mem_printf("%s%cwatch=true&timeoutSeconds=%u&resourceVersion=%s", path,
				   c->selector ? '&' : '?', WATCH_S, kube_metadata(list, "resourceVersion"));
		const struct kube_request request = {
			.method = "GET", .path = watch, .limit_ms = (WATCH_S + 10) * 1000};
		c->is_current = true;
		c->watch = kube_watch_open(c->op->kube, &request, on_event, c);
		free(watch);
	}
	js_free(list);
	free(path);
}

static bool present_copy(void *to, const char *name, struct js *object)
{
	if (!js_is_null(object))
		js_set_also(to, name, object);
	return true;
}

struct js *cache_snapshot(struct cache *c)
{
	if (!c->path)
		return js_object();
	if (!c->is_current)
		cache_fill(c);
	if (!c->objects)
		return NULL;
	struct js *present = js_object();
	js_walk(c->objects, present_copy, present);
	js_free(c->objects);
	c->objects = present;
	return js_copy(present);
}
