/* objects.c: writes status objects and events, and only what has changed. */
#include "operator/operator_impl.h"

#include "base/crc32c.h"

#include <ctype.h>
#include <stdio.h>

#define NAME_STEM_MAX 200
#define REPEAT_NS     (NS_PER_S * 50 * 60) /* Kubernetes keeps an event for an hour */

static const char *const kind_names[KINDS] = {[KIND_OXBOW_NODE] = "OxbowNode",
					      [KIND_OXBOW_POOL] = "OxbowPool",
					      [KIND_OXBOW_VOLUME] = "OxbowVolume",
					      [KIND_OXBOW_REPLICA] = "OxbowReplica"};

const char *object_name(struct pass *p, enum kind kind, const char *wanted, const char *id)
{
	/* A DNS subdomain: lower case, and a letter or digit on both sides of each dot. */
	char stem[NAME_STEM_MAX + 1];
	size_t len_bytes = u64_min(strlen(wanted), NAME_STEM_MAX);
	for (size_t i = 0; i < len_bytes; i++) {
		bool is_inner = i > 0 && i + 1 < len_bytes;
		if (isalnum((unsigned char)wanted[i]))
			stem[i] = (char)tolower((unsigned char)wanted[i]);
		else if (is_inner && wanted[i] == '.' && isalnum((unsigned char)wanted[i - 1]) &&
			 isalnum((unsigned char)wanted[i + 1]))
			stem[i] = '.';
		else
			stem[i] = is_inner ? '-' : 'x';
	}
	stem[len_bytes] = '\0';
	const char *name = pass_text(p, "%s", stem);
	if (!len_bytes || strcmp(stem, wanted) != 0 || js_get(p->names[kind], name))
		name = pass_text(p, "%s-%08x", len_bytes ? stem : "x", crc32c(0, id, strlen(id)));
	js_set_bool(p->names[kind], name, true);
	return name;
}

void condition_add(struct js *status, const char *type, const char *value, const char *reason,
		   const char *message)
{
	struct js *condition = js_object();
	js_set_text(condition, "type", type);
	js_set_text(condition, "status", value);
	js_set_text(condition, "reason", reason);
	js_set_text(condition, "message", message);
	if (!js_get(status, "conditions"))
		js_set(status, "conditions", js_array());
	js_push(js_get(status, "conditions"), condition);
}

static void conditions_date(struct pass *p, struct js *conditions, const struct js *before)
{
	for (size_t i = 0; i < js_length(conditions); i++) {
		struct js *condition = js_at(conditions, i);
		js_set_time(condition, "lastTransitionTime", rt_wall_ns(p->op->rt));
		for (size_t k = 0; k < js_length(before); k++) {
			const struct js *old = js_at(before, k);
			if (field_is(old, "type", field_text(condition, "type")) &&
			    field_is(old, "status", field_text(condition, "status")) &&
			    js_get(old, "lastTransitionTime"))
				js_set_also(condition, "lastTransitionTime",
					    js_get(old, "lastTransitionTime"));
		}
	}
}

bool pass_has_time(struct pass *p)
{
	p->is_unfinished |= rt_now_exact_ns(p->op->rt) >= p->publish_until_ns;
	return !p->is_unfinished;
}

bool object_put(struct pass *p, enum kind kind, const char *name, struct js *status)
{
	const struct js *old = js_get(p->kube[kind], name);
	conditions_date(p, js_get(status, "conditions"), field(old, "status.conditions"));
	bool is_same = js_equal(status, js_get(old, "status"));
	if (is_same || !pass_has_time(p)) {
		js_free(status);
		return is_same;
	}
	struct js *object = js_object();
	js_set_text(object, "apiVersion", GROUP "/v1alpha1");
	js_set_text(object, "kind", kind_names[kind]);
	if (old)
		js_set_also(object, "metadata", js_get(old, "metadata"));
	else
		js_set_text(child_add(object, "metadata"), "name", name);
	js_set(object, "status", status);
	const char *path = p->op->caches[kind].path;
	return old ? kube_write(p->op, "PUT", pass_text(p, "%s/%s", path, name), object)
		   : kube_write(p->op, "POST", path, object);
}

void objects_prune(struct pass *p, enum kind kind)
{
	const struct js *objects = pass_keep(p, values_of(p->kube[kind]));
	for (size_t i = 0; i < js_length(objects); i++) {
		const struct js *object = js_at(objects, i);
		bool is_finalizing = kind != KIND_GUARD_POD && *kube_metadata(object, "deletionTimestamp");
		if (!js_get(p->names[kind], kube_metadata(object, "name")) && !is_finalizing &&
		    pass_has_time(p))
			kube_delete(p, p->op->caches[kind].path, object);
	}
}

/* ---- events ---- */

const struct js *node_reference(struct pass *p, const char *name)
{
	struct js *reference = pass_keep(p, js_object());
	js_set_text(reference, "kind", "Node");
	js_set_text(reference, "name", name);
	js_set_text(reference, "uid", name); /* as the kubelet does, and `kubectl describe node` expects */
	return reference;
}

static bool event_post(struct pass *p, const struct notice *n)
{
	const char *namespace = field_text(n->about, "namespace");
	struct js *event = js_object();
	js_set_text(child_add(event, "metadata"), "generateName", "oxbow-");
	js_set(event, "involvedObject", js_copy(n->about));
	js_set_text(event, "type", n->is_warning ? "Warning" : "Normal");
	js_set_text(event, "reason", n->reason);
	js_set_text(event, "message", n->message);
	js_set_text(child_add(event, "source"), "component", "oxbow");
	js_set_time(event, "firstTimestamp", rt_wall_ns(p->op->rt));
	js_set_time(event, "lastTimestamp", rt_wall_ns(p->op->rt));
	js_set_u64(event, "count", 1);
	return kube_write(p->op, "POST",
			  pass_text(p, "/api/v1/namespaces/%s/events", *namespace ? namespace : "default"),
			  event);
}

const struct js *pod_reference(struct pass *p, const struct js *pod)
{
	struct js *about = pass_keep(p, js_object());
	js_set_text(about, "apiVersion", "v1");
	js_set_text(about, "kind", "Pod");
	js_set_text(about, "namespace", kube_metadata(pod, "namespace"));
	js_set_text(about, "name", kube_metadata(pod, "name"));
	js_set_text(about, "uid", kube_metadata(pod, "uid"));
	return about;
}

void notice_send(struct pass *p, const struct notice *n)
{
	struct js *last = js_get(p->op->notices, n->subject);
	const char *key = pass_text(p, "%s %s", n->reason, n->cause ? n->cause : "");
	uint64_t now_ns = rt_now_exact_ns(p->op->rt);
	bool is_due = n->is_warning || n->is_news;
	if (last)
		is_due = !field_is(last, "key", key) ||
			 (n->is_warning && now_ns - field_u64(last, "sent_ns") >= REPEAT_NS);
	bool is_sent = is_due && pass_has_time(p) && event_post(p, n);
	if (is_sent || (!last && !is_due)) {
		struct js *now = child_add(p->notices, n->subject);
		js_set_text(now, "key", key);
		js_set_u64(now, "sent_ns", now_ns);
	} else if (last) {
		js_set_also(p->notices, n->subject, last);
	}
}
