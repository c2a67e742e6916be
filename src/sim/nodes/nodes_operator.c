/* nodes_operator.c: what people ask of the cluster, through the API of any running node. A refusal is fine: the checkers judge what follows. */
#include "sim/nodes/nodes_private.h"

#include <stdarg.h>

#define CALL_NS	  (30 * NS_PER_S)
#define INSIST_NS (300 * NS_PER_S)

const char *json_text(const struct js *object, const char *key)
{
	const char *text = js_text(js_get(object, key));
	return text ? text : "";
}

int api_on(struct machine *m, struct js **reply, const char *method, const char *body, const char *target)
{
	char *text = NULL;
	int status = 0;
	if (m && m->rt) {
		run.report->api_calls++;
		LOG_INFO("world.call", method, F_STR("node", m->name), F_STR("target", target),
			 F_STR("body", body));
		status = world_call_end(world_call_begin(m, method, target, body), now_ns() + CALL_NS, &text);
		LOG_INFO("world.reply", method, F_STR("target", target), F_I64("status", status),
			 F_STR("error", status >= 400 ? text : ""));
	}
	if (reply)
		*reply = text ? js_load(text, strlen(text)) : NULL;
	free(text);
	return status;
}

static struct machine *machine_running(void)
{
	uint64_t first = world_chance(w.machine_count);
	for (uint32_t i = 0; i < w.machine_count; i++) {
		struct machine *m = &w.machines[(first + i) % w.machine_count];
		if (m->rt && m->is_ready && !sim_node_is_paused(m->sim_node))
			return m;
	}
	return NULL;
}

int api(struct js **reply, const char *method, const char *body, const char *target, ...)
{
	char text[200];
	va_list args;
	va_start(args, target);
	vsnprintf(text, sizeof(text), target, args);
	va_end(args);
	return api_on(machine_running(), reply, method, body, text);
}

int api_for(const struct volume *v, struct js **reply, const char *method, const char *body, const char *rest)
{
	char target[200], id[UUID_TEXT_LEN + 1];
	snprintf(target, sizeof(target), "/v1/volumes/%s%s", uuid_format(&v->id, id), rest);
	bool is_local = !records() || !facts_volume(records(), &v->id);
	return api_on(is_local ? primary_of(v) : machine_running(), reply, method, body, target);
}

void api_insist(const char *method, const char *body, const char *target, ...)
{
	char text[200];
	va_list args;
	va_start(args, target);
	vsnprintf(text, sizeof(text), target, args);
	va_end(args);
	for (uint64_t until_ns = now_ns() + INSIST_NS;; fiber_sleep(NS_PER_S)) {
		struct js *reply;
		int status = api_on(machine_running(), &reply, method, body, text);
		if (status / 100 != 2 && now_ns() > until_ns)
			nodes_fail("recovery: %s %s still gives status %d: %s", method, text, status,
				   json_text(reply, "message"));
		js_free(reply);
		if (status / 100 == 2)
			return;
	}
}

/* ---- nodes and pools ---- */

static void order_duty(struct volume *v)
{
	static const char *const bodies[] = {"{\"duty\":\"serves\"}", "{\"duty\":\"cordoned\"}",
					     "{\"duty\":\"draining\"}", "{\"duty\":\"draining\"}"};
	const char *body = bodies[world_chance(ARRAY_COUNT(bodies))];
	(void)v;
	api(NULL, "PATCH", body, "/v1/nodes/%s", machine_random()->name);
}

static void order_maintenance(struct volume *v)
{
	struct machine *m = machine_random();
	(void)v;
	if (api(NULL, "PATCH", "{\"duty\":\"maintenance\"}", "/v1/nodes/%s", m->name) != 200)
		return;
	fiber_sleep(world_chance(2 * NS_PER_S));
	fault_begin(m, FAULT_SHUTDOWN, fault_duration_ns());
	while (fault_of(m)->kind)
		fiber_sleep(NS_PER_S);
	api(NULL, "PATCH", "{\"duty\":\"serves\"}", "/v1/nodes/%s", m->name);
}

/* As the Kubernetes operator follows a rollout: several nodes are marked, change zones, and are closed before they are drained. */
static void order_replacement(struct volume *v)
{
	static const char *const steps[] = {"{\"is_outdated\":true}", "{\"duty\":\"cordoned\"}",
					    "{\"duty\":\"draining\"}",
					    "{\"duty\":\"serves\",\"is_outdated\":false}"};
	const struct machine *old[] = {machine_random(), machine_random()};
	(void)v;
	api(NULL, "PATCH", world_chance(2) ? "{\"zone\":\"a\"}" : "{\"zone\":\"b\"}", "/v1/nodes/%s",
	    machine_random()->name);
	for (size_t step = 0; step < ARRAY_COUNT(steps); step++) {
		for (size_t i = 0; i < ARRAY_COUNT(old); i++)
			api(NULL, "PATCH", steps[step], "/v1/nodes/%s", old[i]->name);
		fiber_sleep(world_chance(5 * NS_PER_S));
	}
}

static void order_evacuation(struct volume *v)
{
	const char *body = world_chance(3) ? "{\"is_evacuating\":true}" : "{\"is_evacuating\":false}";
	(void)v;
	api(NULL, "PATCH", body, "/v1/pool-records/%s", machine_random()->name);
}

/* So that rebuilds last long enough to be hit by a fault. */
static void order_job_rate(struct volume *v)
{
	run.is_rate_limited = true;
	api_on(primary_of(v), NULL, "PUT", "{\"bytes_per_s\":65536}", "/v1/jobs/rate");
}

/* ---- replicas ---- */

static void order_policy(struct volume *v)
{
	static const char *const localities[] = {"none", "best-effort", "strict"};
	char body[80];
	const char *locality = localities[world_chance(ARRAY_COUNT(localities))];
	snprintf(body, sizeof(body), "{\"replicas\":%u,\"locality\":\"%s\"}", 1 + (unsigned)world_chance(3),
		 locality);
	api(NULL, "PATCH", body, "/v1/volumes/%s/wish?all=true", v->name);
}

static void order_move(struct volume *v)
{
	char body[40];
	snprintf(body, sizeof(body), "{\"node\":\"%.11s\"}", machine_random()->name);
	api(NULL, "POST", body, "/v1/volumes/%s/move", v->name);
}

static void order_replica(struct volume *v)
{
	const char *pool = machine_random()->name;
	switch (world_chance(3)) {
	case 0:
		api(NULL, "PUT", NULL, "/v1/volumes/%s/copies/%s", v->name, pool);
		break;
	case 1:
		v->had_user_removal = true;
		api(NULL, "DELETE", NULL, "/v1/volumes/%s/copies/%s", v->name, pool);
		break;
	default:
		api(NULL, "POST", "{}", "/v1/volumes/%s/copies/%s/move", v->name, pool);
	}
}

static void order_scrub(struct volume *v)
{
	api(NULL, "POST", "{}", "/v1/volumes/%s/scrub", v->name);
}

/* ---- volumes, snapshots and clones ---- */

static void order_growth(struct volume *v)
{
	char body[60];
	uint64_t size_bytes = v->size_bytes + CELL_BYTES;
	snprintf(body, sizeof(body), "{\"size_bytes\":%llu}", (unsigned long long)size_bytes);
	if (api(NULL, "PATCH", body, "/v1/volumes/%s?all=true", v->name) == 200)
		v->size_bytes = u64_max(v->size_bytes, size_bytes);
}

/* A volume without clients, which may have to begin with fewer replicas. */
static void order_creation(struct volume *v)
{
	char body[120];
	snprintf(body, sizeof(body),
		 "{\"name\":\"extra-%s\",\"size_bytes\":1048576,\"replicas\":3,\"%s\":%s}", v->name,
		 v->wanted == 2 ? "automatic_replicas" : "allow_degraded",
		 world_chance(2) ? "true" : "false");
	if (api(NULL, "POST", body, "/v1/volumes") == 409)
		api(NULL, "DELETE", NULL, "/v1/volumes/extra-%s", v->name);
}

static void snapshot_replace(struct volume *v)
{
	char body[120], text[UUID_TEXT_LEN + 1];
	struct versions versions = versions_begin(v);
	const struct uuid id = rt_random_uuid(rt_current()), old_id = v->snapshot_id;
	uuid_format(&id, text);
	snprintf(body, sizeof(body), "{\"name\":\"s%.8s\",\"id\":\"%s\"}", text, text);
	if (api(NULL, "POST", body, "/v1/volumes/%s/snapshots?all=true", v->name) != 201)
		return;
	versions_end(v, &versions);
	v->snapshot = versions;
	v->snapshot_id = id;
	if (!uuid_is_nil(&old_id))
		api(NULL, "DELETE", NULL, "/v1/snapshots/%s?all=true", uuid_format(&old_id, text));
}

static void clone_replace(struct volume *v)
{
	char body[140], text[UUID_TEXT_LEN + 1];
	const struct uuid id = rt_random_uuid(rt_current());
	snprintf(body, sizeof(body), "{\"name\":\"clone-%s\",\"id\":\"%s\",\"full_copy\":%s}", v->name,
		 uuid_format(&id, text), world_chance(4) ? "false" : "true");
	api(NULL, "DELETE", NULL, "/v1/volumes/clone-%s?all=true", v->name);
	if (api(NULL, "POST", body, "/v1/snapshots/%s/clone?all=true", uuid_format(&v->snapshot_id, text)) ==
	    201)
		content_check(v, &(struct content){"clone", id}, &v->snapshot, 2);
}

static void order_snapshot(struct volume *v)
{
	if (v->is_snapshot_busy)
		return;
	v->is_snapshot_busy = true;
	if (uuid_is_nil(&v->snapshot_id) || world_chance(2))
		snapshot_replace(v);
	if (!uuid_is_nil(&v->snapshot_id) && world_chance(2))
		snapshot_check(v, 2);
	if (!uuid_is_nil(&v->snapshot_id) && world_chance(3) == 0)
		clone_replace(v);
	v->is_snapshot_busy = false;
}

static void order_main(void *arg)
{
	static void (*const orders[])(struct volume *) = {
		order_duty,	order_maintenance, order_evacuation, order_job_rate, order_policy,
		order_policy,	order_move,	   order_move,	     order_replica,  order_replica,
		order_scrub,	order_growth,	   order_creation,   order_snapshot, order_snapshot,
		order_snapshot, order_replacement};
	orders[world_chance(ARRAY_COUNT(orders))](arg);
	group_done(&run.orders);
}

static void feature_order_main(void *arg)
{
	uint64_t skipped = world_chance((uint64_t)__builtin_popcount(run.features));
	features_for_each(f) if (skipped-- == 0)(*f)->order(arg);
	group_done(&run.orders);
}

static void order_spawn(void (*fn)(void *volume))
{
	run.disturbances++;
	group_add(&run.orders, 1);
	fiber_spawn_big(rt_current(), "order", fn, &run.volumes[world_chance(run.volume_count)]);
}

void order_give(void)
{
	order_spawn(order_main);
}

void feature_order_give(void)
{
	if (run.features)
		order_spawn(feature_order_main);
}
