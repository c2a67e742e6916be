/* calls.c: requests to the daemon and the API server, and reading their JSON. */
#include "operator/operator_impl.h"

#include "base/log.h"
#include "client/oxbow_client.h"

#include <stdarg.h>
#include <stdio.h>

#define COMPLAINT_NS   (60 * NS_PER_S)
#define COMPLAINTS_MAX 256u

struct js *field(const struct js *object, const char *path)
{
	char key[64];
	size_t len_bytes = strcspn(path, ".");
	assert(len_bytes < sizeof(key));
	snprintf(key, sizeof(key), "%.*s", (int)len_bytes, path);
	struct js *value = js_get(object, key);
	return path[len_bytes] ? field(value, path + len_bytes + 1) : value;
}

const char *field_text(const struct js *object, const char *path)
{
	const char *text = js_text(field(object, path));
	return text ? text : "";
}

uint64_t field_u64(const struct js *object, const char *path)
{
	uint64_t number;
	return js_u64(field(object, path), &number) ? number : 0;
}

bool field_is(const struct js *object, const char *path, const char *text)
{
	return strcmp(field_text(object, path), text) == 0;
}

const char *note_of(const struct js *object, const char *map, const char *key)
{
	const char *text = js_text(js_get(js_get(js_get(object, "metadata"), map), key));
	return text ? text : "";
}

struct js *child_add(struct js *object, const char *key)
{
	struct js *child = js_object();
	js_set(object, key, child);
	return child;
}

static bool value_push(void *array, const char *key, struct js *value)
{
	(void)key;
	js_push_also(array, value);
	return true;
}

struct js *values_of(const struct js *object)
{
	struct js *array = js_array();
	js_walk(object, value_push, array);
	return array;
}

struct js *pass_keep(struct pass *p, struct js *value)
{
	if (value)
		js_push(p->garbage, value);
	return value;
}

const char *pass_text(struct pass *p, const char *format, ...)
{
	char text[2048];
	va_list args;
	va_start(args, format);
	vsnprintf(text, sizeof(text), format, args);
	va_end(args);
	js_push_text(p->garbage, text);
	return js_text(js_at(p->garbage, js_length(p->garbage) - 1));
}

void complain(struct kube_operator *op, const char *what, const char *why)
{
	char key[KUBE_MESSAGE_SIZE];
	uint64_t now_ns = rt_now_ns(op->rt), last_ns;
	text_utf8(key, sizeof(key), why);
	if (js_u64(js_get(op->complaints, key), &last_ns) && now_ns - last_ns < COMPLAINT_NS)
		return;
	if (js_length(op->complaints) >= COMPLAINTS_MAX) {
		js_free(op->complaints);
		op->complaints = js_object();
	}
	js_set_u64(op->complaints, key, now_ns);
	LOG_WARN("operator.failed", why, F_STR("request", what));
}

static bool may_write(const struct kube_operator *op)
{
	return leader_is_here(op) && op->term == op->pass_term;
}

/* ---- the daemon ---- */

struct daemon_request {
	struct client *client;
	const char *method, *target;
	const struct js *body;
	struct answer answer;
};

/* On a worker, because the client blocks. */
static void daemon_request_run(void *arg)
{
	struct daemon_request *r = arg;
	client_call(r->client, r->method, r->target, r->body, CLIENT_ONCE, &r->answer);
}

static struct js *daemon_call(struct kube_operator *op, const char *method, const char *target,
			      const struct js *body)
{
	struct daemon_request r = {.client = op->daemon, .method = method, .target = target, .body = body};
	struct js *result = NULL;
	rt_offload(daemon_request_run, &r);
	op->failure[0] = '\0';
	if (r.answer.status / 100 == 2) {
		result = r.answer.body ? js_copy(r.answer.body) : js_object();
	} else {
		const char *why = r.answer.status ? field_text(r.answer.body, "message") : r.answer.why;
		complain(op, target, why);
		text_utf8(op->failure, sizeof(op->failure), why);
	}
	answer_free(&r.answer);
	return result;
}

struct js *daemon_read(struct kube_operator *op, const char *target)
{
	return daemon_call(op, "GET", target, NULL);
}

struct js *daemon_read_with(struct kube_operator *op, struct client *daemon, const char *target)
{
	struct daemon_request r = {.client = daemon, .method = "GET", .target = target};
	rt_offload(daemon_request_run, &r);
	struct js *result = r.answer.status == 200 && r.answer.body ? js_copy(r.answer.body) : NULL;
	if (!result)
		complain(op, target, r.answer.status ? field_text(r.answer.body, "message") : r.answer.why);
	answer_free(&r.answer);
	return result;
}

bool daemon_write(struct kube_operator *op, const char *method, const char *target, struct js *body)
{
	struct js *result = may_write(op) ? daemon_call(op, method, target, body) : NULL;
	bool is_done = result != NULL;
	js_free(result);
	js_free(body);
	return is_done;
}

/* ---- Kubernetes ---- */

struct js *kube_read_list(struct kube_operator *op, const char *path)
{
	struct kube_reply reply;
	if (kube_list(op->kube, &(struct kube_request){.method = "GET", .path = path}, &reply))
		complain(op, path, reply.message);
	return reply.body;
}

bool kube_write(struct kube_operator *op, const char *method, const char *path, struct js *body)
{
	const struct kube_request request = {.method = method,
					     .path = path,
					     .body = body,
					     .content_type =
						     strcmp(method, "PATCH") == 0 ? KUBE_MERGE_PATCH : NULL};
	struct kube_reply reply = {0};
	bool leads = may_write(op);
	int err = leads ? kube_call(op->kube, &request, &reply) : OXE_NOTREADY;
	js_free(reply.body);
	js_free(body);
	op->failure[0] = '\0';
	if (err == OXE_NOENT && strcmp(method, "DELETE") == 0)
		return true;
	if (err == OXE_DIFFERS || err == OXE_EXISTS) { /* the cache was behind */
		op->has_news = true;
	} else if (err && leads) {
		complain(op, path, reply.message);
		memcpy(op->failure, reply.message, sizeof(op->failure));
	}
	return !err;
}

bool kube_delete(struct pass *p, const char *collection, const struct js *object)
{
	struct js *options = js_object();
	js_set_u64(options, "gracePeriodSeconds", 0);
	js_set_text(child_add(options, "preconditions"), "uid", kube_metadata(object, "uid"));
	return kube_write(p->op, "DELETE", pass_text(p, "%s/%s", collection, kube_metadata(object, "name")),
			  options);
}
