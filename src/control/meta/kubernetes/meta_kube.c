/* meta_kube.c: see meta_kube.h. */
#include "control/meta/kubernetes/meta_kube.h"

#include "base/base64.h"
#include "base/log.h"
#include "base/text.h"

#include <stdio.h>

#define REFUSAL_NS (10 * NS_PER_S) /* for which a refusal is reported, although other requests succeed */

#define POSITION	   "oxbow.storage/position"
#define RETRY_AFTER_MAX_NS (30 * NS_PER_S)

struct watcher {
	struct kube_store *store;
	enum log_object_kind kind;
	struct kube_watch *watch;
};

struct kube_store {
	struct rt *rt;
	struct kube_client *client;
	char *name, *holder, *secrets_path, *leases_path;
	struct watcher head, leases;
	bool is_abandoned;
	struct meta *meta;
	struct meta_fault fault;
	uint64_t fault_until_ns;
};

/* ---- requests, and what their failures say ------------------------------------------------------------------------------------ */

static void fault_note(struct kube_store *s, int err, const struct kube_reply *reply)
{
	const char *server = kube_client_config(s->client)->server, *what, *hint;
	enum meta_fault_kind kind = META_FAULT_UNREACHABLE;
	uint64_t now_ns = rt_now_ns(s->rt);
	if (!err || err == OXE_NOENT || err == OXE_EXISTS || err == OXE_DIFFERS || err == OXE_COMPACTED) {
		if (s->fault.kind == META_FAULT_NONE || now_ns < s->fault_until_ns)
			return;
		LOG_INFO("metastore.server_back", "the Kubernetes API server responds again",
			 F_STR("server", server));
		s->fault = meta_fault_of(META_FAULT_NONE, "");
		return;
	}
	if (reply->is_tls_failure) {
		kind = META_FAULT_TLS;
		what = "fails TLS";
		hint = "check the CA in the pod's service account, or in --kube-ca";
	} else if (err == OXE_PERM || err == OXE_INVAL) {
		kind = META_FAULT_DENIED;
		what = "refuses this node";
		hint = "check that the namespace exists, that the token is valid, and that its Role and the "
		       "namespace's quota allow Secrets and Leases";
	} else if (reply->status == 429) {
		what = "throttles this node";
		hint = "the API server is overloaded: give Oxbow's service account a FlowSchema with a "
		       "higher "
		       "priority";
	} else {
		what = reply->status ? "fails" : "is unreachable";
		hint = "volumes keep serving, and changes wait; see 'kubectl get --raw /readyz?verbose'";
	}
	char *message = mem_printf("the Kubernetes API server %s: %s (%s)", what, reply->message, server);
	bool is_new = s->fault.kind == META_FAULT_NONE;
	s->fault = meta_fault_of(kind, "");
	s->fault.hint = hint;
	text_utf8(s->fault.message, sizeof(s->fault.message), message);
	s->fault_until_ns = kind == META_FAULT_DENIED && reply->status != 401 ? now_ns + REFUSAL_NS : 0;
	if (is_new)
		LOG_WARN("metastore.server_unreachable", message, F_STR("server", server));
	free(message);
}

/* Notes what a request came to, and returns the error for the log. */
static int request_end(struct kube_store *s, int err, const struct kube_reply *reply, uint64_t began_ns,
		       uint32_t limit_ms)
{
	/* The server may only be slow: the next request has the time to find out. */
	bool has_timed_out = !reply->status && rt_now_exact_ns(s->rt) - began_ns >= limit_ms * NS_PER_MS;
	bool was_impatient = has_timed_out ? limit_ms < LOG_PATIENT_LIMIT_MS
					   : reply->status == 429 && limit_ms < LOG_REQUEST_LIMIT_MS;
	if (!was_impatient && !s->is_abandoned)
		fault_note(s, err, reply);
	if (reply->status != 429)
		return err;
	kube_client_pause(s->client, u64_min(reply->retry_after_ns, RETRY_AFTER_MAX_NS));
	return OXE_BUSY;
}

static const char *collection(const struct kube_store *s, enum log_object_kind kind)
{
	return kind == LOG_LEASE ? s->leases_path : s->secrets_path;
}

static char *object_name(const struct kube_store *s, const struct log_object *object)
{
	return mem_printf("%s%s%s", s->name, *object->name ? "-" : "", object->name);
}

/* Frees `body`. Reads the reply into `result`, unless that is NULL. */
static int object_call(struct kube_store *s, const char *method, const struct log_object *object,
		       struct js *body, uint32_t limit_ms, struct log_object *result)
{
	struct kube_reply reply;
	bool is_read = strcmp(method, "GET") == 0, creates = strcmp(method, "POST") == 0;
	char *name = object_name(s, object);
	char *path =
		mem_printf("%s%s%s", collection(s, object->kind), creates ? "" : "/", creates ? "" : name);
	const struct kube_request request = {.method = method,
					     .path = path,
					     .body = body,
					     .content_type =
						     strcmp(method, "PATCH") == 0 ? KUBE_MERGE_PATCH : NULL,
					     .metadata_only = result && !is_read,
					     .limit_ms = limit_ms};
	uint64_t began_ns = rt_now_exact_ns(s->rt);
	int err = kube_call(s->client, &request, &reply);
	if (creates && err == OXE_NOENT) /* the namespace */
		err = OXE_INVAL;
	if (!err && result && meta_kube_object_read(reply.body, s->name, result) != 0) {
		snprintf(reply.message, sizeof(reply.message), "its reply is not the object %s", name);
		err = is_read ? OXE_PROTO : OXE_INDOUBT;
	}
	err = request_end(s, err, &reply, began_ns, limit_ms);
	js_free(reply.body);
	js_free(body);
	free(path);
	free(name);
	return err;
}

/* ---- objects ------------------------------------------------------------------------------------------------------------------ */

int meta_kube_object_read(const struct js *json, const char *prefix, struct log_object *object)
{
	const char *name = kube_metadata(json, "name"), *version = kube_metadata(json, "resourceVersion");
	const char *data = js_text(js_get(js_get(json, "data"), "log"));
	size_t length = strlen(prefix);
	uint64_t ttl_s = 0;
	if (strncmp(name, prefix, length) != 0 || (name[length] && name[length] != '-') ||
	    strlen(name + length) >= LOG_NAME_SIZE || !*version || strlen(version) >= LOG_VERSION_SIZE)
		return OXE_PROTO;
	*object = (struct log_object){.kind = object->kind};
	snprintf(object->name, sizeof(object->name), "%s", name + length + (name[length] == '-'));
	snprintf(object->version, sizeof(object->version), "%s", version);
	if (js_u64(js_get(js_get(json, "spec"), "leaseDurationSeconds"), &ttl_s))
		object->ttl_s = (uint32_t)u64_min(ttl_s, META_LEASE_MAX_S);
	const char *position = js_text(js_get(js_get(js_get(json, "metadata"), "annotations"), POSITION));
	object->position = position ? strtoull(position, NULL, 10) : 0;
	if (!data)
		return 0;
	object->data = mem_alloc(BASE64_BYTES_MAX(strlen(data)) + 1);
	if (base64_decode(data, strlen(data), object->data, &object->len_bytes) == 0)
		return 0;
	free(object->data);
	object->data = NULL;
	return OXE_PROTO;
}

static struct js *one_text(const char *key, const char *text)
{
	struct js *object = js_object();
	js_set_text(object, key, text);
	return object;
}

/* For people: no decision reads it. */
static struct js *lease_spec(const struct kube_store *s)
{
	char time[JS_TIME_MAX];
	js_time_format(rt_wall_ns(s->rt), time);
	char *micro_time = mem_printf("%.*s000Z", (int)strlen(time) - 1, time);
	struct js *spec = one_text("renewTime", micro_time);
	free(micro_time);
	return spec;
}

static int kube_get(void *ctx, struct log_object *object, uint32_t limit_ms)
{
	return object_call(ctx, "GET", object, NULL, limit_ms, object);
}

static int kube_put(void *ctx, struct log_object *object, uint32_t limit_ms)
{
	struct kube_store *s = ctx;
	char *name = object_name(s, object);
	struct js *body = js_object(), *metadata = one_text("name", name);
	free(name);
	js_set(body, "metadata", metadata);
	js_set(metadata, "labels", one_text(META_KUBE_LABEL, s->name));
	if (*object->version)
		js_set_text(metadata, "resourceVersion", object->version);
	if (object->kind == LOG_LEASE) {
		struct js *spec = lease_spec(s);
		js_set_text(spec, "holderIdentity", s->holder);
		js_set_u64(spec, "leaseDurationSeconds", object->ttl_s);
		js_set(body, "spec", spec);
	} else {
		char *text = mem_alloc(BASE64_TEXT_SIZE(object->len_bytes));
		js_set(body, "data", one_text("log", base64_encode(object->data, object->len_bytes, text)));
		js_set_text(body, "type", META_KUBE_LABEL);
		js_set_bool(body, "immutable", object->kind == LOG_PART);
		free(text);
	}
	struct log_object result = {0};
	int err = object_call(s, *object->version ? "PUT" : "POST", object, body, limit_ms, &result);
	if (!err)
		memcpy(object->version, result.version, sizeof(object->version));
	free(result.data);
	return err;
}

/* A PUT would create a Lease that is gone. The annotation makes each patch a change, even if the clock stands still. */
static int kube_renew(void *ctx, const struct log_object *lease, uint32_t limit_ms)
{
	struct kube_store *s = ctx;
	struct js *body = js_object(), *metadata = js_object();
	char nonce[17], position[21];
	snprintf(nonce, sizeof(nonce), "%016llx", (unsigned long long)rt_random_u64(s->rt));
	snprintf(position, sizeof(position), "%llu", (unsigned long long)lease->position);
	struct js *annotations = one_text("oxbow.storage/renewal", nonce);
	js_set_text(annotations, POSITION, position);
	js_set(metadata, "annotations", annotations);
	js_set(body, "metadata", metadata);
	js_set(body, "spec", lease_spec(s));
	return object_call(s, "PATCH", lease, body, limit_ms, NULL);
}

static int kube_remove(void *ctx, const struct log_object *object, uint32_t limit_ms)
{
	struct js *body = js_object();
	if (*object->version)
		js_set(body, "preconditions", one_text("resourceVersion", object->version));
	return object_call(ctx, "DELETE", object, body, limit_ms, NULL);
}

static int kube_objects_list(void *ctx, enum log_object_kind kind, struct log_object **out, size_t *count,
			     uint32_t limit_ms)
{
	struct kube_store *s = ctx;
	struct kube_reply reply;
	char *path = mem_printf("%s?labelSelector=%s%%3D%s", collection(s, kind), META_KUBE_LABEL, s->name);
	const struct kube_request request = {
		.path = path, .metadata_only = kind == LOG_PART, .limit_ms = limit_ms};
	uint64_t began_ns = rt_now_exact_ns(s->rt);
	int err = kube_list(s->client, &request, &reply);
	free(path);
	err = request_end(s, err, &reply, began_ns, limit_ms);
	if (err)
		return err;
	const struct js *items = js_get(reply.body, "items");
	*out = mem_zalloc((js_length(items) + 1) * sizeof(**out));
	*count = 0;
	for (size_t i = 0; i < js_length(items); i++) {
		struct log_object object = {.kind = kind};
		if (meta_kube_object_read(js_at(items, i), s->name, &object) != 0)
			continue;
		free(object.data);
		object.data = NULL;
		(*out)[(*count)++] = object;
	}
	js_free(reply.body);
	return 0;
}

/* ---- the watch and the store -------------------------------------------------------------------------------------------------- */

static void watch_event(void *ctx, const struct js *event)
{
	const struct watcher *w = ctx;
	struct log_object object = {.kind = w->kind};
	if (!event) {
		meta_log_hear(w->store->meta, w->kind, NULL);
	} else if (meta_kube_object_read(js_get(event, "object"), w->store->name, &object) == 0) {
		if (strcmp(js_text(js_get(event, "type")), "DELETED") == 0)
			object.version[0] = '\0';
		meta_log_hear(w->store->meta, w->kind, &object);
		free(object.data);
	}
}

/* It names no resourceVersion, so it starts with the present objects, and needs no history that could have expired. */
static void kube_objects_watch(void *ctx, struct meta *m, const struct log_object *which)
{
	struct kube_store *s = ctx;
	struct watcher *w = which->kind == LOG_HEAD ? &s->head : &s->leases;
	if (w->watch)
		kube_watch_close(w->watch);
	char *name = object_name(s, which);
	char *path = mem_printf("%s?watch=true&%s%%3D%s", collection(s, which->kind),
				which->kind == LOG_HEAD || *which->name ? "fieldSelector=metadata.name"
									: "labelSelector=" META_KUBE_LABEL,
				name);
	s->meta = m;
	*w = (struct watcher){.store = s, .kind = which->kind};
	w->watch = kube_watch_open(s->client, &(struct kube_request){.path = path}, watch_event, w);
	free(path);
	free(name);
}

static void kube_abandon(void *ctx)
{
	struct kube_store *s = ctx;
	s->is_abandoned = true;
	kube_client_abandon(s->client);
}

static struct meta_fault kube_fault(void *ctx)
{
	return ((const struct kube_store *)ctx)->fault;
}

static void kube_close(void *ctx)
{
	struct kube_store *s = ctx;
	if (s->head.watch)
		kube_watch_close(s->head.watch);
	if (s->leases.watch)
		kube_watch_close(s->leases.watch);
	kube_client_free(s->client);
	free(s->name);
	free(s->holder);
	free(s->secrets_path);
	free(s->leases_path);
	free(s);
}

static const struct log_objects_ops kube_ops = {
	.get = kube_get,
	.put = kube_put,
	.renew = kube_renew,
	.remove = kube_remove,
	.list = kube_objects_list,
	.watch = kube_objects_watch,
	.abandon = kube_abandon,
	.fault = kube_fault,
	.close = kube_close,
};

struct meta *meta_kube_open(const struct meta_kube_options *options)
{
	struct kube_store *s = mem_alloc(sizeof(*s));
	const char *namespace = options->config.namespace;
	*s = (struct kube_store){
		.rt = rt_current(),
		.client = kube_client_new(&options->config),
		.name = mem_strdup(options->name ? options->name : META_KUBE_NAME),
		.holder = mem_strdup(options->holder),
		.secrets_path = mem_printf("/api/v1/namespaces/%s/secrets", namespace),
		.leases_path = mem_printf("/apis/coordination.k8s.io/v1/namespaces/%s/leases", namespace),
		.fault = meta_fault_of(META_FAULT_NONE, "")};
	return meta_log_open(s->rt, &kube_ops, s, &options->log);
}
