/*
 * start_sim_test.c: the API answers from the first moment of a start, so every route has to cope with every stage of it: no pool open, no
 * records read, and records read but not yet compared with the pools.
 */
#include "base/test.h"
#include "control/api/route.h"
#include "control/context/node_impl.h"
#include "control/pool/pools.h"
#include "doubles/nodes_double.h"

#define STAGE_NS      NS_PER_S
#define CALL_EVERY_NS (250 * NS_PER_MS)
#define CALLS_MAX     40u
#define SOME_ID	      "01010000-0000-4000-8000-000000000000"

static struct machine *const a = &w.machines[0], *const b = &w.machines[1];

struct scenario {
	const struct route *route;
	const char *volume;
};

static void create(struct machine *m, const char *target, const char *body)
{
	CHECK_EQ(world_call_end(world_call_begin(m, "POST", target, body), UINT64_MAX, NULL), 201);
}

/* For a parameter or field whose name begins `name`: an object that exists, where the scenario has one. */
static const char *value_of(const struct scenario *s, const char *name)
{
	if (strncmp(name, "volume", strlen("volume")) == 0)
		return s->volume;
	if (strncmp(name, "snapshot", strlen("snapshot")) == 0)
		return "here@s";
	if (strncmp(name, "node", strlen("node")) == 0 || strncmp(name, "pool", strlen("pool")) == 0)
		return "b";
	return SOME_ID;
}

static void target_make(const struct scenario *s, struct text *out)
{
	for (const char *at = s->route->path; *at; at++) {
		if (*at == '{') {
			text_add(out, value_of(s, at + 1));
			at = strchr(at, '}');
		} else {
			text_add_bytes(out, at, 1);
		}
	}
	const char *separator = "?";
	for (const struct field *f = s->route->query; f->name; f++) {
		if (!f->required && strcmp(f->name, "all") != 0)
			continue;
		text_printf(out, "%s%s=%s", separator, f->name, f->type == FIELD_BOOL ? "true" : "4096");
		separator = "&";
	}
}

static void body_make(const struct scenario *s, struct text *out)
{
	for (const struct field *f = s->route->body; f->name; f++) {
		if (!f->required)
			continue;
		text_printf(out, "%s\"%s\":", out->len_bytes ? "," : "{", f->name);
		if (f->type == FIELD_BYTES || f->type == FIELD_BOOL)
			text_add(out, f->type == FIELD_BYTES ? "1048576" : "true");
		else if (f->type == FIELD_LABELS)
			text_add(out, "{\"tier\":\"gold\"}");
		else if (f->type == FIELD_NAME)
			text_add(out, "\"new\"");
		else
			text_printf(out, f->type == FIELD_REFS ? "[\"%s\"]" : "\"%s\"", value_of(s, f->name));
	}
	if (out->len_bytes)
		text_add(out, "}");
}

/* The comparison waits for this lock as it would for a slow disk. */
static void comparison_delay_main(void *arg)
{
	struct node *n = arg;
	fmutex_lock(&n->pools->review_lock);
	while (list_empty(&n->meta->facts.nodes))
		fiber_sleep(NS_PER_MS);
	fiber_sleep(STAGE_NS);
	CHECK(!node_facts(n));
	fmutex_unlock(&n->pools->review_lock);
}

static void scenario_main(void *arg)
{
	const struct scenario *s = arg;
	fiber_sleep(NS_PER_S);
	create(a, "/v1/volumes", "{\"name\":\"here\",\"size_bytes\":1048576,\"copies\":\"a,b,c\"}");
	create(b, "/v1/volumes", "{\"name\":\"there\",\"size_bytes\":1048576,\"copies\":\"b,a\"}");
	create(a, "/v1/volumes", "{\"name\":\"local\",\"size_bytes\":1048576,\"pool\":\"a\"}");
	create(a, "/v1/volumes/here/snapshots", "{\"name\":\"s\"}");

	machine_kill(a, 0);
	meta_memory_outage(w.store, STAGE_NS);
	machine_start(a);
	fiber_spawn(a->rt, "comparison-delay", comparison_delay_main, a->node);

	struct text target = {0}, body = {0};
	struct world_call *calls[CALLS_MAX];
	size_t count = 0;
	target_make(s, &target);
	body_make(s, &body);
	for (; !node_facts(a->node); fiber_sleep(CALL_EVERY_NS)) {
		CHECK(count < CALLS_MAX);
		calls[count++] = world_call_begin(a, s->route->method, text_get(&target), body.data);
	}
	uint64_t deadline_ns = sim_now_ns(w.sim) + 120 * NS_PER_S;
	for (size_t i = 0; i < count; i++) {
		int status = world_call_end(calls[i], deadline_ns, NULL);
		if (status == 0 || status == 500)
			test_fail(__FILE__, __LINE__, "%s %s: status %d", s->route->method, text_get(&target),
				  status);
	}
	text_free(&target);
	text_free(&body);
	w.is_done = true;
}

TEST(every_route_answers_at_every_stage_of_a_start)
{
	static const char *const volumes[] = {"here", "there", "local"};
	for (const struct route *r = api_routes; r < api_routes + api_route_count; r++) {
		for (size_t i = 0; i < (strstr(r->path, "{volume}") ? ARRAY_COUNT(volumes) : 1); i++) {
			struct scenario s = {r, volumes[i]};
			world_new(&(struct world_options){
				.seed = 1, .machine_count = 3, .disk_bytes = 32 * MiB});
			fiber_spawn_big(sim_node_rt(w.host), "scenario", scenario_main, &s);
			world_end(w.host);
		}
	}
}
