/* routes_freezes.c: see routes_freezes.h. Across a suspension, requests and freezes are known only by id and serial. */
#include "control/api/routes_freezes.h"

#include "control/record/record.h"

#include <stdio.h>

#define REPORT_NS    (10 * NS_PER_S) /* for a host to write its dirty pages and freeze */
#define FREEZE_NS    (15 * NS_PER_S)
#define SEND_NS	     (2 * NS_PER_S) /* for another node, on top of its own wait */
#define POLL_GAP_NS  (2 * NS_PER_S) /* a driver that has not asked for longer is not running */
#define REQUESTS_MAX 64u
#define FREEZES_MAX  128u

/* Of one volume on this node's host. Requests that overlap share it, so that they cannot wait for each other. */
struct freeze {
	struct list link;
	struct uuid volume_id;
	uint64_t serial, until_ns;
	uint32_t requests;
	const char *state; /* NULL until the host reports */
	char message[240];
};

struct request {
	struct list link;
	struct uuid id;
	uint64_t until_ns;
	uint32_t count;
	struct request_volume {
		struct uuid volume_id, node_id;
		uint64_t serial; /* of its freeze; 0: on another node, or there is none */
	} volumes[FIELD_REFS_MAX];
};

struct freezes {
	struct rt *rt;
	struct list requests, freezes;
	uint32_t request_count, freeze_count;
	uint64_t serial; /* the latest */
	uint32_t pollers;
	uint64_t polled_until_ns;
	struct waitq changed;
};

struct freezes *freezes_new(struct rt *rt)
{
	struct freezes *fs = mem_zalloc(sizeof(*fs));
	fs->rt = rt;
	fs->serial = rt_wall_ns(rt) / NS_PER_US; /* so that a report to an earlier daemon matches nothing */
	list_init(&fs->requests);
	list_init(&fs->freezes);
	waitq_init(&fs->changed);
	return fs;
}

static struct freeze *freeze_find(const struct freezes *fs, uint64_t serial)
{
	struct freeze *f;
	list_for_each (f, &fs->freezes, link)
		if (f->serial == serial)
			return f;
	return NULL;
}

static struct request *request_find(const struct freezes *fs, const struct uuid *id)
{
	struct request *r;
	list_for_each (r, &fs->requests, link)
		if (uuid_equal(&r->id, id))
			return r;
	return NULL;
}

static void request_end(struct freezes *fs, struct request *r)
{
	for (uint32_t i = 0; i < r->count; i++) {
		struct freeze *f = freeze_find(fs, r->volumes[i].serial);
		if (!f || --f->requests)
			continue;
		list_del(&f->link);
		fs->freeze_count--;
		free(f);
	}
	list_del(&r->link);
	fs->request_count--;
	free(r);
	waitq_wake_all(&fs->changed);
}

static void requests_expire(struct freezes *fs, uint64_t now_ns)
{
	struct request *r, *next;
	list_for_each_safe (r, next, &fs->requests, link)
		if (r->until_ns <= now_ns)
			request_end(fs, r);
}

void freezes_free(struct freezes *fs)
{
	requests_expire(fs, UINT64_MAX);
	assert(list_empty(&fs->freezes));
	free(fs);
}

/* Returns its serial, or 0 if no driver runs on this host or there are too many. */
static uint64_t freeze_begin(struct freezes *fs, const struct uuid *volume_id)
{
	uint64_t now_ns = rt_now_ns(fs->rt);
	struct freeze *f;
	list_for_each (f, &fs->freezes, link) {
		if (uuid_equal(&f->volume_id, volume_id) && f->until_ns - FREEZE_NS + REPORT_NS > now_ns) {
			f->requests++;
			return f->serial;
		}
	}
	if ((!fs->pollers && now_ns >= fs->polled_until_ns) || fs->freeze_count == FREEZES_MAX)
		return 0;
	f = mem_zalloc(sizeof(*f));
	*f = (struct freeze){.volume_id = *volume_id,
			     .serial = ++fs->serial,
			     .until_ns = now_ns + FREEZE_NS,
			     .requests = 1};
	list_add_tail(&fs->freezes, &f->link);
	fs->freeze_count++;
	waitq_wake_all(&fs->changed);
	return f->serial;
}

/* ---- other nodes ---- */

struct relay {
	struct api *api;
	const char *method, *target;
	struct uuid node_id;
	struct js *body, *answer;
	int status;
	struct node_why why;
	struct rt_group *all;
};

static void relay_main(void *arg)
{
	struct relay *r = arg;
	r->status = elsewhere_send(r->api, &r->node_id, r->method, r->target, r->body,
				   r->body ? REPORT_NS + SEND_NS : SEND_NS, &r->answer, &r->why);
	group_done(r->all);
}

/* Passes the call on to each other node of the request, with that node's volumes if it is a PUT. Returns how many; `all` tells when they end. */
static uint32_t relays_start(struct call *c, const struct request *r, struct relay *relays,
			     struct rt_group *all)
{
	struct node *n = c->api->node;
	char text[UUID_TEXT_LEN + 1];
	uint32_t count = 0;
	group_init(all);
	for (const struct request_volume *v = r->volumes; v < r->volumes + r->count; v++) {
		uint32_t i = 0;
		if (uuid_equal(&v->node_id, node_id(n)) || !node_is_alive(n, &v->node_id))
			continue;
		while (i < count && !uuid_equal(&relays[i].node_id, &v->node_id))
			i++;
		if (i == count)
			relays[count++] = (struct relay){.api = c->api,
							 .method = c->route->method,
							 .target = c->request->target,
							 .node_id = v->node_id,
							 .all = all};
		if (strcmp(c->route->method, "PUT") != 0)
			continue;
		if (!relays[i].body) {
			relays[i].body = js_object();
			js_set(relays[i].body, "volumes", js_array());
		}
		js_push_text(js_get(relays[i].body, "volumes"), uuid_format(&v->volume_id, text));
	}
	group_add(all, count);
	for (uint32_t i = 0; i < count; i++)
		fiber_spawn_big(node_rt(n), "freeze-relay", relay_main, &relays[i]);
	return count;
}

static void relays_free(struct relay *relays, uint32_t count)
{
	for (uint32_t i = 0; i < count; i++)
		js_free(relays[i].answer);
	free(relays);
}

/* ---- for the caller ---- */

static int request_id_of(struct call *c, struct uuid *id)
{
	return uuid_parse(param(c, 0), id) == 0
		       ? 0
		       : why_set(&c->why, OXE_INVAL, "a freeze request must be specified by a UUID");
}

/* A file system is mounted for writing only under an exclusive lease. NULL: no node has one, or another node has chosen this one. */
static const struct uuid *lease_holder(const struct call *c, const struct uuid *volume_id)
{
	const struct facts *facts = c->request->is_passed_on ? NULL : node_facts(c->api->node);
	const struct fact_lease *f = facts ? facts_lease(facts, volume_id) : NULL;
	bool is_held = f && f->lease.count && lease_is_exclusive(&f->lease) &&
		       !uuid_is_nil(&f->lease.holders[0].node_id);
	return is_held ? &f->lease.holders[0].node_id : NULL;
}

static int request_begin(struct call *c, struct request *r)
{
	struct freezes *fs = c->api->freezes;
	for (; r->count < js_length(c->refs); r->count++) {
		struct request_volume *v = &r->volumes[r->count];
		if (uuid_parse(js_text(js_at(c->refs, r->count)), &v->volume_id) != 0)
			return why_set(&c->why, OXE_INVAL, "the volumes must be specified by their UUIDs");
		const struct uuid *holder = lease_holder(c, &v->volume_id);
		v->node_id = *(holder ? holder : node_id(c->api->node));
	}
	if (fs->request_count == REQUESTS_MAX)
		return why_set(&c->why, OXE_NOTREADY, "%u freeze requests are already in progress",
			       REQUESTS_MAX);
	for (struct request_volume *v = r->volumes; v < r->volumes + r->count; v++)
		if (uuid_equal(&v->node_id, node_id(c->api->node)))
			v->serial = freeze_begin(fs, &v->volume_id);
	r->until_ns = rt_now_ns(fs->rt) + FREEZE_NS;
	struct request *kept = mem_alloc(sizeof(*kept));
	*kept = *r;
	list_add_tail(&fs->requests, &kept->link);
	fs->request_count++;
	return 0;
}

static struct js *show_outcome(const struct call *c, const struct request_volume *v,
			       const struct relay *relay)
{
	char text[NODE_NAME_SIZE];
	const char *state = "failed", *message = "the node is offline";
	if (uuid_equal(&v->node_id, node_id(c->api->node))) {
		const struct freeze *f = freeze_find(c->api->freezes, v->serial);
		bool is_unused = !v->serial && !c->request->is_passed_on && !lease_holder(c, &v->volume_id);
		state = f && f->state ? f->state : is_unused ? "not-mounted" : "failed";
		message = is_unused	  ? ""
			  : !v->serial	  ? "no CSI driver on that node takes freeze requests"
			  : f && f->state ? f->message
					  : "the file system was not frozen within 10 s";
	} else if (relay) {
		const struct js *theirs = js_get(relay->answer, "freezes");
		for (size_t i = 0; i < js_length(theirs); i++) {
			const char *id = js_text(js_get(js_at(theirs, i), "volume_id"));
			if (id && strcmp(id, uuid_format(&v->volume_id, text)) == 0)
				return js_copy(js_at(theirs, i));
		}
		message = !relay->status	 ? "the node is unreachable"
			  : relay->status == 404 ? "the node runs a version of Oxbow that cannot freeze"
						 : js_text(js_get(relay->answer, "message"));
	}
	struct js *o = js_object();
	js_set_uuid(o, "volume_id", &v->volume_id);
	js_set_text(o, "node", node_call(c->api->node, &v->node_id, text));
	js_set_text(o, "state", state);
	js_set_text(o, "message", message ? message : "");
	return o;
}

int freeze_put(struct call *c)
{
	struct freezes *fs = c->api->freezes;
	struct request r = {0};
	struct rt_group all;
	int err = request_id_of(c, &r.id);
	if (err)
		return err;
	requests_expire(fs, rt_now_ns(fs->rt));
	const struct request *earlier = request_find(fs, &r.id);
	if (earlier)
		r = *earlier;
	else if ((err = request_begin(c, &r)))
		return err;

	struct relay *relays = mem_zalloc(r.count * sizeof(*relays));
	uint32_t relay_count = relays_start(c, &r, relays, &all);
	for (uint32_t i = 0; i < r.count; i++) {
		const struct freeze *f;
		while ((f = freeze_find(fs, r.volumes[i].serial)) && !f->state &&
		       waitq_wait_until(&fs->changed, r.until_ns - FREEZE_NS + REPORT_NS))
			continue;
	}
	group_wait(&all);

	struct js *list = js_array();
	for (uint32_t i = 0; i < r.count; i++) {
		const struct relay *relay = NULL;
		for (uint32_t k = 0; k < relay_count; k++)
			if (uuid_equal(&relays[k].node_id, &r.volumes[i].node_id))
				relay = &relays[k];
		js_push(list, show_outcome(c, &r.volumes[i], relay));
	}
	relays_free(relays, relay_count);
	result_list(c, "freezes", list);
	return 0;
}

int freeze_delete(struct call *c)
{
	struct rt_group all;
	struct uuid id;
	int err = request_id_of(c, &id);
	struct request *r = err ? NULL : request_find(c->api->freezes, &id);
	if (r) {
		struct relay *relays = mem_zalloc(r->count * sizeof(*relays));
		uint32_t relay_count = relays_start(c, r, relays, &all);
		request_end(c->api->freezes, r);
		group_wait(&all);
		relays_free(relays, relay_count);
	}
	return result_none(c, err);
}

/* ---- for the host ---- */

int host_freezes_get(struct call *c)
{
	struct freezes *fs = c->api->freezes;
	uint64_t after = arg_number(c, "after", 0), deadline_ns = arg_deadline_ns(c);
	const struct freeze *f;
	fs->pollers++;
	while (fs->serial == after && waitq_wait_until(&fs->changed, deadline_ns))
		continue;
	fs->pollers--;
	fs->polled_until_ns = rt_now_ns(fs->rt) + POLL_GAP_NS;
	requests_expire(fs, rt_now_ns(fs->rt));
	struct js *list = js_array();
	list_for_each (f, &fs->freezes, link) {
		if (f->state || (f->serial <= after && after <= fs->serial))
			continue;
		struct js *o = js_object();
		js_set_u64(o, "serial", f->serial);
		js_set_uuid(o, "volume_id", &f->volume_id);
		js_push(list, o);
	}
	result_list(c, "freezes", list);
	js_set_u64(c->result, "serial", fs->serial);
	return 0;
}

int host_freeze_post(struct call *c)
{
	static const char *const states[] = {"frozen", "not-mounted", "failed"};
	struct freezes *fs = c->api->freezes;
	uint64_t serial = arg_number(c, "serial", 0);
	size_t state = 0;
	while (state < ARRAY_COUNT(states) && strcmp(states[state], arg_text(c, "state")) != 0)
		state++;
	if (state == ARRAY_COUNT(states))
		return why_set(&c->why, OXE_INVAL, "\"state\" must be frozen, not-mounted or failed");
	struct freeze *f = freeze_find(fs, serial);
	if (f) {
		f->state = states[state];
		snprintf(f->message, sizeof(f->message), "%.*s", (int)sizeof(f->message) - 1,
			 arg_text(c, "message"));
		waitq_wake_all(&fs->changed);
	}
	while (state == 0 && (f = freeze_find(fs, serial)) && waitq_wait_until(&fs->changed, f->until_ns))
		continue;
	return result_none(c, 0);
}
