/* api_test.c: the routes as functions: what they take, what they refuse and how they say so. */
#include "doubles/api_double.h"

#include "base/test.h"
#include "control/api/metrics/metrics.h"
#include "control/api/route.h"
#include "control/peer/peer.h"
#include "data/nvme/nvme_format.h"

#include <stdio.h>

#define ID_A "11111111-1111-4111-8111-111111111111"
#define ID_B "22222222-2222-4222-8222-222222222222"
#define ID_C "33333333-3333-4333-8333-333333333333"

static struct world *world;

static void in_world(void (*fn)(struct world *w))
{
	world = world_new();
	world_run(world, fn);
	world_free(world);
}

/* The status alone. */
static int status_of(const char *method, const char *target, const char *body)
{
	struct world_answer a = world_call(world, method, target, body);
	world_answer_free(&a);
	return a.status;
}

static void expect_refused(const char *method, const char *target, const char *body, int status,
			   const char *error, const char *in_message)
{
	struct world_answer a = world_call(world, method, target, body);
	CHECK_EQ(a.status, status);
	CHECK_STR(js_text(js_get(a.body, "error")), error);
	CHECK(strstr(js_text(js_get(a.body, "message")), in_message) != NULL);
	CHECK(js_text(js_get(a.body, "hint")) != NULL);
	world_answer_free(&a);
}

static uint64_t number(const struct world_answer *a, const char *key)
{
	uint64_t n;
	CHECK(js_u64(js_get(a->body, key), &n));
	return n;
}

/* ---- the form of calls ----------------------------------------------------------------------------------------------- */

static void forms(struct world *w)
{
	(void)w;
	expect_refused("GET", "/v1/nothing", NULL, 404, "NOENT", "/v1/nothing");
	expect_refused("GET", "", NULL, 404, "NOENT", "");
	expect_refused("GET", "/v1/volumes/", NULL, 400, "INVAL", "path");
	expect_refused("GET", "/v1/volumes/a%2", NULL, 400, "INVAL", "path");
	expect_refused("GET", "/v1/volumes/a%00b", NULL, 400, "INVAL", "path");
	expect_refused("GET", "/v1/volumes/%ff", NULL, 400, "INVAL", "path");
	expect_refused("GET", "/v1/events?after=x", NULL, 400, "INVAL", "after");
	expect_refused("GET", "/v1/events?after=99999999999999999999", NULL, 400, "INVAL", "after");
	expect_refused("GET", "/v1/events?after=1&after=2", NULL, 400, "INVAL", "twice");
	expect_refused("GET", "/v1/events?before=1", NULL, 400, "INVAL", "before");
	expect_refused("GET", "/v1/events?wait=301", NULL, 400, "INVAL", "wait");
	expect_refused("POST", "/v1/volumes", "{", 400, "INVAL", "JSON");
	expect_refused("POST", "/v1/volumes", "[]", 400, "INVAL", "object");
	expect_refused("POST", "/v1/volumes", "{}", 400, "INVAL", "name");
	expect_refused("POST", "/v1/volumes", "{\"name\":1}", 400, "INVAL", "string");
	expect_refused("POST", "/v1/volumes", "{\"name\":\"a\",\"size_bytes\":\"1\"}", 400, "INVAL",
		       "size_bytes");
	expect_refused("POST", "/v1/volumes", "{\"name\":\"a\",\"size_bytes\":-1}", 400, "INVAL",
		       "size_bytes");
	expect_refused("POST", "/v1/volumes", "{\"name\":\"a\",\"size\":1}", 400, "INVAL", "size");
	expect_refused("POST", "/v1/volumes", "{\"name\":\"../a\",\"size_bytes\":1}", 400, "INVAL", "name");
	expect_refused("POST", "/v1/volumes", "{\"name\":\"a\",\"size_bytes\":1,\"id\":\"x\"}", 400, "INVAL",
		       "id");
	expect_refused("GET", "/v1/version", "{\"a\":1}", 400, "INVAL", "a");
}

TEST(a_malformed_call_is_refused_and_told_where)
{
	in_world(forms);
}

static void methods(struct world *w)
{
	struct world_answer a = world_call(w, "PUT", "/v1/volumes/x", NULL);
	CHECK_EQ(a.status, 405);
	CHECK_STR(a.allow, "GET, PATCH, DELETE");
	world_answer_free(&a);
}

TEST(a_wrong_method_is_told_the_right_ones)
{
	in_world(methods);
}

/* ---- pools ----------------------------------------------------------------------------------------------------------- */

static void pools(struct world *w)
{
	CHECK_EQ(status_of("GET", "/v1/ready", NULL), 200);
	expect_refused("POST", "/v1/volumes", "{\"name\":\"a\",\"size_bytes\":4096}", 404, "NOENT",
		       "no pool yet");
	expect_refused("POST", "/v1/pools", "{\"name\":\"a\",\"path\":\"relative\"}", 400, "INVAL",
		       "absolute");
	expect_refused("POST", "/v1/pools", "{\"name\":\"a\",\"path\":\"/nowhere/to/be/found\"}", 404,
		       "NOENT", "does not exist");
	expect_refused("POST", "/v1/pools", "{\"name\":\"a\",\"path\":\"mem:67108864:x\",\"force\":\"/y\"}",
		       400, "INVAL", "force");
	static const char create[] = "{\"name\":\"one\",\"path\":\"mem:67108864:one\",\"id\":\"" ID_A "\"}";
	CHECK_EQ(status_of("POST", "/v1/pools", create), 201);
	CHECK_EQ(status_of("POST", "/v1/pools", create), 200);
	expect_refused("POST", "/v1/pools", "{\"name\":\"one\",\"path\":\"mem:67108864:two\"}", 409, "EXISTS",
		       "one");
	expect_refused("POST", "/v1/pools", "{\"name\":\"two\",\"path\":\"mem:67108864:one\"}", 409, "EXISTS",
		       "one");
	CHECK_EQ(status_of("GET", "/v1/pools/one", NULL), 200);
	CHECK_EQ(status_of("GET", "/v1/pools/" ID_A, NULL), 200);
	CHECK_EQ(status_of("POST", "/v1/pools/one/check", NULL), 200);
	CHECK_EQ(status_of("POST", "/v1/pools/one/export", NULL), 204);
	CHECK_EQ(status_of("GET", "/v1/pools/one", NULL), 404);
	expect_refused("POST", "/v1/pools", "{\"name\":\"two\",\"path\":\"mem:67108864:one\"}", 409,
		       "OCCUPIED", "one");
	CHECK_EQ(status_of("POST", "/v1/pools/import", "{\"path\":\"mem:67108864:one\"}"), 201);
	CHECK_EQ(status_of("POST", "/v1/pools/import", "{\"path\":\"mem:67108864:one\"}"), 200);
	expect_refused("POST", "/v1/pools/import", "{\"path\":\"mem:67108864:empty\"}", 409, "NOTPOOL",
		       "import");
	(void)w;
}

TEST(pools_are_made_once_and_never_over_something)
{
	in_world(pools);
}

static void save_fails(struct world *w)
{
	w->save_err = OXE_NOSPC;
	CHECK_EQ(status_of("POST", "/v1/pools", "{\"name\":\"one\",\"path\":\"mem:67108864:unsaved\"}"), 507);
	CHECK_EQ(status_of("GET", "/v1/pools/one", NULL), 404);
	w->save_err = 0;
	CHECK_EQ(status_of("POST", "/v1/pools/import", "{\"path\":\"mem:67108864:unsaved\"}"), 201);
}

TEST(a_pool_that_could_not_be_remembered_is_not_shown_and_its_disk_is_released)
{
	in_world(save_fails);
}

/* ---- volumes and snapshots ------------------------------------------------------------------------------------------- */

static void volumes(struct world *w)
{
	world_pool(w);
	static const char create[] = "{\"name\":\"db\",\"size_bytes\":1048576,\"id\":\"" ID_A "\"}";
	CHECK_EQ(status_of("POST", "/v1/volumes", create), 201);
	CHECK_EQ(status_of("POST", "/v1/volumes", create), 200);
	expect_refused("POST", "/v1/volumes", "{\"name\":\"db\",\"size_bytes\":1048576}", 409, "EXISTS",
		       "db");
	expect_refused("POST", "/v1/volumes", "{\"name\":\"odd\",\"size_bytes\":1000}", 400, "INVAL", "4096");
	static const char *const refs[] = {"/v1/volumes/db", "/v1/volumes/fast%2Fdb", ("/v1/volumes/" ID_A)};
	for (size_t i = 0; i < ARRAY_COUNT(refs); i++)
		CHECK_EQ(status_of("GET", refs[i], NULL), 200);
	CHECK_EQ(status_of("GET", "/v1/volumes/slow%2Fdb", NULL), 404);
	CHECK_EQ(status_of("GET", "/v1/volumes?pool=slow", NULL), 404);
	struct world_answer a =
		world_call(w, "PATCH", "/v1/volumes/db", "{\"name\":\"db2\",\"size_bytes\":2097152}");
	CHECK_EQ(a.status, 200);
	CHECK_EQ(number(&a, "size_bytes"), 2097152);
	CHECK_STR(js_text(js_get(a.body, "name")), "db2");
	world_answer_free(&a);
	expect_refused("PATCH", "/v1/volumes/db2", "{\"size_bytes\":4096}", 400, "INVAL", "cannot shrink");
	CHECK_EQ(status_of("GET", "/v1/volumes/db", NULL), 404);
	CHECK_EQ(status_of("DELETE", "/v1/volumes/db", NULL), 404);
	CHECK_EQ(status_of("DELETE", "/v1/volumes/" ID_A, NULL), 204);
	CHECK_EQ(status_of("DELETE", "/v1/volumes/" ID_A, NULL), 204);
}

TEST(volumes_are_created_shown_changed_and_deleted_and_doing_it_twice_is_doing_it_once)
{
	in_world(volumes);
}

static void snapshots(struct world *w)
{
	world_pool(w);
	CHECK_EQ(status_of("POST", "/v1/volumes", "{\"name\":\"db\",\"size_bytes\":1048576}"), 201);
	static const char create[] = "{\"name\":\"monday\",\"id\":\"" ID_B "\"}";
	CHECK_EQ(status_of("POST", "/v1/volumes/db/snapshots", create), 201);
	CHECK_EQ(status_of("POST", "/v1/volumes/db/snapshots", create), 200);
	expect_refused("POST", "/v1/volumes/db/snapshots", "{\"name\":\"monday\"}", 409, "EXISTS", "monday");
	static const char *const refs[] = {"/v1/snapshots/db@monday", "/v1/snapshots/fast%2Fdb@monday",
					   ("/v1/snapshots/" ID_B), "/v1/snapshots/db%40monday"};
	for (size_t i = 0; i < ARRAY_COUNT(refs); i++)
		CHECK_EQ(status_of("GET", refs[i], NULL), 200);
	expect_refused("GET", "/v1/snapshots/db", NULL, 404, "NOENT", "not a snapshot");
	expect_refused("GET", "/v1/volumes/db@monday", NULL, 404, "NOENT", "not a volume");
	expect_refused("GET", "/v1/snapshots/db@", NULL, 400, "INVAL", "not a valid volume or snapshot name");
	CHECK_EQ(status_of("GET", "/v1/snapshots/db@monday/usage", NULL), 200);
	CHECK_EQ(status_of("GET", "/v1/volumes/db/extents?since=monday&limit=1", NULL), 200);
	CHECK_EQ(status_of("GET", "/v1/volumes/db/extents?since=tuesday", NULL), 404);
	CHECK_EQ(status_of("GET", "/v1/volumes/db@monday/extents", NULL), 200);
	expect_refused("GET", "/v1/volumes/db/extents?offset_bytes=1048577", NULL, 400, "RANGE", "offset");
	CHECK_EQ(status_of("POST", "/v1/snapshots/db@monday/clone",
			   "{\"name\":\"copy\",\"size_bytes\":2097152}"),
		 201);
	CHECK_EQ(status_of("POST", "/v1/volumes/db/revert", "{\"snapshot\":\"monday\"}"), 200);
	CHECK_EQ(status_of("POST", "/v1/volumes/db/revert", "{\"snapshot\":\"sunday\"}"), 404);
	CHECK_EQ(status_of("PATCH", "/v1/snapshots/db@monday", "{\"name\":\"mon\"}"), 200);
	CHECK_EQ(status_of("GET", "/v1/snapshots", NULL), 200);
	CHECK_EQ(status_of("DELETE", "/v1/snapshots/db@mon", NULL), 204);
	CHECK_EQ(status_of("DELETE", "/v1/snapshots/" ID_B, NULL), 204);
	CHECK_EQ(status_of("DELETE", "/v1/snapshots/db@mon", NULL), 404);
}

TEST(snapshots_are_taken_found_by_every_name_cloned_reverted_to_and_deleted)
{
	in_world(snapshots);
}

/* ---- the rest -------------------------------------------------------------------------------------------------------- */

static void jobs(struct world *w)
{
	(void)w;
	CHECK_EQ(status_of("GET", "/v1/jobs", NULL), 200);
	CHECK_EQ(status_of("GET", "/v1/jobs/" ID_A, NULL), 404);
	CHECK_EQ(status_of("GET", "/v1/jobs/x", NULL), 400);
	CHECK_EQ(status_of("DELETE", "/v1/jobs/" ID_A, NULL), 404);
	CHECK_EQ(status_of("PUT", "/v1/jobs/rate", "{\"bytes_per_s\":1000000}"), 200);
	CHECK(strstr(w->state, "1000000") != NULL);
}

/* ---- who may connect, who has reserved: notes that nobody can read ------------------------------------------------------- */

static void note_spoil(struct world *w, enum pool_note_kind kind)
{
	struct engine *e;
	CHECK_OK(engine_open(w->engines, "disk", &e));
	CHECK_OK(engine_note_set(e, kind, "rubbish", 7));
	engine_close(e);
}

static void unreadable(struct world *w)
{
	world_pool(w);
	CHECK_EQ(status_of("POST", "/v1/volumes", "{\"name\":\"disk\",\"size_bytes\":1048576}"), 201);
	note_spoil(w, POOL_NOTE_ACCESS);
	note_spoil(w, POOL_NOTE_RESERVATION);
	expect_refused("GET", "/v1/volumes/disk/hosts", NULL, 500, "CORRUPT", "access list");
	expect_refused("DELETE", "/v1/volumes/disk/hosts/nqn.x:a", NULL, 500, "CORRUPT", "access list");
	expect_refused("DELETE", "/v1/volumes/disk/hosts", NULL, 409, "BUSY",
		       "hosts are refused until they are listed");
	struct world_answer a = world_call(w, "GET", "/v1/volumes/disk/reservation", NULL);
	CHECK_EQ(a.status, 200);
	CHECK(js_true(js_get(a.body, "is_unreadable")));
	world_answer_free(&a);
	for (int i = 0; i < 2; i++) {
		CHECK_EQ(status_of("DELETE", "/v1/volumes/disk/hosts?to_anyone=true", NULL), 204);
		CHECK_EQ(status_of("DELETE", "/v1/volumes/disk/reservation", NULL), 204);
	}
	CHECK_EQ(status_of("GET", "/v1/volumes/disk/hosts", NULL), 200);
	a = world_call(w, "GET", "/v1/volumes/disk/reservation", NULL);
	CHECK(!js_true(js_get(a.body, "is_unreadable")));
	CHECK_STR(js_text(js_get(a.body, "type")), "none");
	world_answer_free(&a);
}

TEST(a_list_and_a_reservation_that_cannot_be_read_are_said_so_and_taken_away_on_request)
{
	in_world(unreadable);
}

TEST(the_limit_on_jobs_is_remembered)
{
	in_world(jobs);
}

/* A clone ID_C that is being flattened, at a byte a second. */
static void begin_flattening(struct world *w)
{
	static char data[256 * KiB] = {1};
	struct engine *e;
	world_pool(w);
	CHECK_EQ(status_of("POST", "/v1/volumes", "{\"name\":\"jobs-of\",\"size_bytes\":1048576}"), 201);
	CHECK_OK(engine_open(w->engines, "fast/jobs-of", &e));
	CHECK_OK(engine_write(e, data, 0, sizeof(data), 0));
	engine_close(e);
	CHECK_EQ(status_of("POST", "/v1/volumes/jobs-of/snapshots", "{\"name\":\"s\"}"), 201);
	CHECK_EQ(status_of("PUT", "/v1/jobs/rate", "{\"bytes_per_s\":1}"), 200);
	CHECK_EQ(status_of("POST", "/v1/snapshots/jobs-of@s/clone",
			   "{\"name\":\"jobs-copy\",\"id\":\"" ID_C "\",\"full_copy\":true}"),
		 201);
}

struct job_waiter {
	struct rt_group ended;
	char state[16];
	bool whole;
};

static void wait_for_job(void *arg)
{
	struct job_waiter *waiter = arg;
	struct world_answer a = world_call(world, "GET", "/v1/jobs/" ID_C "?wait=300", NULL);
	CHECK_EQ(a.status, 200);
	snprintf(waiter->state, sizeof(waiter->state), "%s", js_text(js_get(a.body, "state")));
	waiter->whole = number(&a, "done_bytes") == number(&a, "total_bytes");
	world_answer_free(&a);
	group_done(&waiter->ended);
}

/* Somebody waits for the job already when the call is made. */
static struct job_waiter job_ended_by(struct world *w, const char *method, const char *target,
				      const char *body)
{
	struct job_waiter waiter = {.whole = false};
	group_init(&waiter.ended);
	group_add(&waiter.ended, 1);
	begin_flattening(w);
	fiber_spawn_big(w->rt, "waiter", wait_for_job, &waiter);
	fiber_yield();
	CHECK_EQ(status_of(method, target, body) / 100, 2);
	group_wait(&waiter.ended);
	CHECK_EQ(status_of("DELETE", "/v1/volumes/jobs-copy", NULL), 204);
	CHECK_EQ(status_of("DELETE", "/v1/volumes/jobs-of", NULL), 204); /* memory outlives a world */
	return waiter;
}

static void cancelled(struct world *w)
{
	struct job_waiter waiter = job_ended_by(w, "DELETE", "/v1/jobs/" ID_C, NULL);
	CHECK_STR(waiter.state, "cancelled");
	CHECK(!waiter.whole);
}

TEST(who_waits_for_a_job_that_is_cancelled_is_not_told_that_it_is_done)
{
	in_world(cancelled);
}

static void set_free(struct world *w)
{
	struct job_waiter waiter = job_ended_by(w, "PUT", "/v1/jobs/rate", "{\"bytes_per_s\":0}");
	CHECK_STR(waiter.state, "done");
	CHECK(waiter.whole);
}

TEST(who_waits_for_a_job_is_told_when_it_is_done)
{
	in_world(set_free);
}

static void events(struct world *w)
{
	struct log_field fields[] = {F_STR("bad", "a\xff\"")};
	struct log_event event = {LOG_LEVEL_INFO, "test.event", "it happened", fields, 1};
	for (unsigned i = 0; i < WORLD_EVENTS + 50; i++)
		events_add(w->events, 1, &event);
	struct world_answer a = world_call(w, "GET", "/v1/events", NULL);
	CHECK_EQ(js_length(js_get(a.body, "events")), WORLD_EVENTS);
	CHECK_STR(js_text(js_get(js_at(js_get(a.body, "events"), 0), "bad")), "a\\xff\"");
	char target[80];
	snprintf(target, sizeof(target), "/v1/events?after=%llu", (unsigned long long)number(&a, "next") - 3);
	world_answer_free(&a);
	a = world_call(w, "GET", target, NULL);
	CHECK_EQ(js_length(js_get(a.body, "events")), 3);
	snprintf(target, sizeof(target), "/v1/events?after=%llu&wait=0",
		 (unsigned long long)number(&a, "next"));
	world_answer_free(&a);
	a = world_call(w, "GET", target, NULL);
	CHECK_EQ(js_length(js_get(a.body, "events")), 0);
	world_answer_free(&a);
}

TEST(events_are_kept_up_to_a_bound_and_paged_by_id)
{
	in_world(events);
}

static void daemon_routes(struct world *w)
{
	world_pool(w);
	static const char *const targets[] = {"/v1/version", "/v1/health", "/v1/stats", "/metrics",
					      "/v1/pools"};
	for (size_t i = 0; i < ARRAY_COUNT(targets); i++)
		CHECK_EQ(status_of("GET", targets[i], NULL), 200);
	node_hold(w->node, "test", "Testing", "held by a test", "release it");
	struct world_answer a = world_call(w, "GET", "/v1/ready", NULL);
	CHECK_EQ(a.status, 503);
	CHECK_STR(js_text(js_get(js_at(js_get(a.body, "reasons"), 0), "reason")), "Testing");
	world_answer_free(&a);
	node_release(w->node, "test");
	CHECK_EQ(status_of("GET", "/v1/ready?wait=1", NULL), 200);
}

TEST(readiness_is_held_back_and_says_by_what)
{
	in_world(daemon_routes);
}

static void events_happen(struct world *w, unsigned from, unsigned to)
{
	char json[32];
	for (unsigned i = from; i < to; i++) {
		snprintf(json, sizeof(json), "\"number\":%u", i);
		events_add_json(w->events, 0, json);
	}
}

static void event_count(void *ctx, const struct event *event)
{
	(void)event;
	++*(unsigned *)ctx;
}

static unsigned events_between(struct world *w, uint64_t after)
{
	unsigned count = 0;
	events_walk(w->events, after, UINT32_MAX, event_count, &count);
	return count;
}

static void earlier_events(struct world *w)
{
	struct event earlier = {.id = events_last_id(w->events) - 10, .json = "\"number\":100"};
	uint64_t now_id = events_last_id(w->events);
	events_happen(w, 0, 2);
	for (; earlier.id > now_id - 20; earlier.id -= 3)
		events_add_earlier(w->events, &earlier);
	earlier.id += 3;
	events_add_earlier(w->events, &earlier); /* it is there */
	CHECK_EQ(events_lost(w->events, earlier.id - 5), 0);
	CHECK_EQ(events_between(w, earlier.id - 1), 6);
	CHECK_EQ(events_between(w, earlier.id + 1), 5);
	CHECK_EQ(events_between(w, now_id), 2);
	events_happen(w, 2, WORLD_EVENTS);
	CHECK_EQ(events_between(w, 0), WORLD_EVENTS);
	CHECK_EQ(events_between(w, now_id), WORLD_EVENTS);
	earlier.id -= 3;
	events_add_earlier(w->events, &earlier); /* there is no room */
	CHECK_EQ(events_between(w, 0), WORLD_EVENTS);
}

TEST(events_of_an_earlier_process_come_before_all_others_and_go_first)
{
	in_world(earlier_events);
}

/* ---- following events ----------------------------------------------------------------------------------------------------- */

static unsigned count_of(const struct text *text, const char *word)
{
	unsigned count = 0;
	for (const char *p = text_get(text); (p = strstr(p, word)); p++)
		count++;
	return count;
}

static void no_events(struct world *w)
{
	struct world_answer a = world_call(w, "GET", "/v1/events?after=1&limit=3", NULL);
	CHECK_EQ(js_length(js_get(a.body, "events")), 0);
	world_answer_free(&a);
}

TEST(events_are_asked_for_before_there_are_any)
{
	in_world(no_events);
}

static void slow_reader(struct world *w)
{
	struct api_reply reply;
	struct text first = {0}, second = {0};
	char last[24];
	snprintf(last, sizeof(last), "%llu", (unsigned long long)events_last_id(w->events));
	const struct api_request request = {.caller = &w->caller,
					    .method = "GET",
					    .target = "/v1/events/stream",
					    .body = "",
					    .last_event_id = last};
	api_handle(w->api, &request, &reply);
	CHECK_EQ(reply.status, 200);
	events_happen(w, 0, 70);
	api_stream_next(reply.stream, &first);
	CHECK_EQ(count_of(&first, "\ndata: "), 64);
	events_happen(w, 70, 70 + 2 * WORLD_EVENTS);
	api_stream_next(reply.stream, &second);
	CHECK(strstr(text_get(&second), "event: lost\ndata: {\"lost\":1006}\n\n") == text_get(&second));
	CHECK(strstr(text_get(&second), "\"number\":1070}") != NULL);
	CHECK_EQ(count_of(&second, "\nid: "), 64);
	text_free(&first);
	text_free(&second);
	api_reply_free(&reply);
}

TEST(a_reader_of_events_who_is_too_slow_costs_a_page_and_is_told_how_many_he_missed)
{
	in_world(slow_reader);
}

/* ---- long lists ------------------------------------------------------------------------------------------------------------ */

struct counting {
	unsigned turns;
	bool is_over, has_ended;
};

static void counting_main(void *arg)
{
	struct counting *c = arg;
	for (; !c->is_over; c->turns++)
		fiber_yield();
	c->has_ended = true;
}

/* How often others had their turn during a call. */
static unsigned turns_during(struct world *w, const char *target)
{
	struct counting c = {0};
	fiber_spawn(w->rt, "counting", counting_main, &c);
	fiber_yield();
	CHECK_EQ(status_of("GET", target, NULL), 200);
	c.is_over = true;
	unsigned turns = c.turns;
	while (!c.has_ended)
		fiber_yield();
	return turns;
}

/* The double's disk stays from test to test, and what is on it. */
static void volumes_make(unsigned from, unsigned to)
{
	char body[64];
	for (unsigned i = from; i < to; i++) {
		snprintf(body, sizeof(body), "{\"name\":\"v%u\",\"size_bytes\":4096}", i);
		CHECK_EQ(status_of("POST", "/v1/volumes", body), 201);
	}
}

static void list_turns(struct world *w)
{
	world_pool(w);
	volumes_make(
		0,
		2 * API_TURN_OBJECTS); /* few enough that no worker prints them, which would be turns as well */
	events_happen(w, 0, WORLD_EVENTS);
	CHECK(turns_during(w, "/v1/volumes") >= 2);
	CHECK(turns_during(w, "/v1/events?about=nobody") >= 6);
	CHECK_EQ(turns_during(w, "/v1/version"), 0);
}

TEST(while_a_long_list_is_read_others_have_their_turn)
{
	in_world(list_turns);
}

/* ---- reading metrics ------------------------------------------------------------------------------------------------------ */

struct bystander {
	const struct metrics *m;
	size_t seen, most; /* samples taken between two of its turns */
	bool is_over, has_ended;
};

/* Stands for the requests of clients: how much is done between its turns? */
static void bystander_main(void *arg)
{
	struct bystander *b = arg;
	while (!b->is_over) {
		b->most = u64_max(b->most, b->m->sample_count - b->seen);
		b->seen = b->m->sample_count;
		fiber_yield();
	}
	b->has_ended = true;
}

static size_t most_in_a_turn(struct world *w)
{
	struct metrics m = {0};
	struct text text = {0};
	struct bystander b = {.m = &m};
	fiber_spawn(w->rt, "bystander", bystander_main, &b);
	fiber_yield();
	metrics_collect(w->api, &m);
	b.is_over = true;
	while (!b.has_ended)
		fiber_yield();
	metrics_format(&m, &text);
	CHECK(strstr(text_get(&text), "\noxbow_volume_size_bytes{volume=\"fast/v64\"} 4096\n") != NULL);
	text_free(&text);
	return b.most;
}

static void metrics_turns(struct world *w)
{
	world_pool(w);
	volumes_make(4 * API_TURN_OBJECTS, 8 * API_TURN_OBJECTS);
	size_t few = most_in_a_turn(w);
	volumes_make(8 * API_TURN_OBJECTS, 16 * API_TURN_OBJECTS);
	CHECK_EQ(most_in_a_turn(w), few);
}

TEST(reading_metrics_of_more_volumes_takes_more_turns_and_no_longer_ones)
{
	in_world(metrics_turns);
}

/* ---- who may do what ------------------------------------------------------------------------------------------------ */

/* "/v1/volumes/{volume}/copies/{pool}" -> "/v1/volumes/none/copies/none" */
static void target_of(const char *path, char *out)
{
	while (*path) {
		size_t plain = strcspn(path, "{");
		memcpy(out, path, plain);
		out += plain;
		path += plain;
		if (*path == '{') {
			out += sprintf(out, "none");
			path = strchr(path, '}') + 1;
		}
	}
	*out = '\0';
}

static void every_route_with_every_role(struct world *w)
{
	char target[200];
	for (size_t i = 0; i < api_route_count; i++) {
		const struct route *r = &api_routes[i];
		CHECK_EQ(r->is_public, strncmp(r->path, "/v1/sso/", strlen("/v1/sso/")) == 0);
		CHECK(r->is_public || (r->role >= API_READ && r->role <= API_ADMIN));
		CHECK(r->is_public || r->role >= API_OPERATE || strcmp(r->method, "GET") == 0);
		target_of(r->path, target);
		for (enum api_role role = API_NOBODY; role < r->role; role++) {
			w->caller.role = role;
			if (role == API_ATTACH && strcmp(r->path, "/v1/host/paths") == 0)
				CHECK(status_of(r->method, target, NULL) != 403); /* it names no volume */
			else
				expect_refused(r->method, target, NULL, 403, "PERM",
					       role == API_ATTACH ? "may only attach"
								  : api_role_name(r->role));
		}
		w->caller.role = r->role;
		if (!strstr(r->path, "/stream"))
			CHECK(status_of(r->method, target, "{\"none\":1}") != 403);
	}
}

TEST(each_route_says_which_role_it_needs_and_no_lesser_one_gets_past)
{
	in_world(every_route_with_every_role);
}

/* The text of a new token. */
static char *token_new(const char *target, const char *body, int status)
{
	struct world_answer a = world_call(world, "PUT", target, body);
	CHECK_EQ(a.status, status);
	char *text = mem_strdup(js_text(js_get(a.body, "token")));
	world_answer_free(&a);
	return text;
}

static void find_text(void *ctx, const struct event *event)
{
	CHECK(!strstr(event->json, ctx));
}

static uint32_t asked_by_a_node(struct world *w, const char *question, struct text *answer)
{
	text_free(answer);
	return question_answer(w->api, question, strlen(question), answer);
}

static void outdated_peer(struct world *w)
{
	const struct peer_server server = {.ctx = w->api, .answer = api_answer};
	const struct nvme_sqe ask = {.opcode = PEER_WIRE_ASK}, read = {.opcode = PEER_WIRE_ANSWER};
	struct peer_session *s = peer_session_new(&server);
	char data[4] = "{} ";
	uint32_t answer_bytes = 0;
	uint64_t result;
	CHECK_EQ(0, peer_session_command(s, &ask, data, sizeof(data), &answer_bytes, &result));
	peer_session_set_outdated(s);
	CHECK_EQ(0, peer_session_command(s, &read, data, sizeof(data), &answer_bytes, &result));
	CHECK_EQ(sizeof(data), answer_bytes);
	CHECK(peer_session_command(s, &ask, data, sizeof(data), &answer_bytes, &result) != 0);
	peer_session_end(s);
}

TEST(a_node_that_proved_an_earlier_secret_gets_its_answer_and_asks_no_more)
{
	in_world(outdated_peer);
}

static void another_node(struct world *w)
{
	struct text said = {0};
	world_pool(w);
	CHECK_EQ(403, api_answer(w->api, "{}", 2, &said)); /* who does not show the key is no node */
	CHECK_EQ(400, asked_by_a_node(w, "{\"method\"", &said));
	CHECK_EQ(400, asked_by_a_node(w, "{\"method\":\"GET\",\"target\":\"/v1/volumes\"}", &said));
	CHECK_EQ(200,
		 asked_by_a_node(w, "{\"method\":\"GET\",\"target\":\"/v1/volumes\",\"role\":\"read\"}  ",
				 &said));
	CHECK(strstr(text_get(&said), "\n{\"volumes\":["));
	CHECK_EQ(403,
		 asked_by_a_node(w, "{\"method\":\"GET\",\"target\":\"/v1/tokens\",\"role\":\"operate\"}",
				 &said));
	CHECK_EQ(200, asked_by_a_node(w, "{\"method\":\"GET\",\"target\":\"/v1/tokens\",\"role\":\"admin\"}",
				      &said));
	CHECK_EQ(404,
		 asked_by_a_node(w, "{\"method\":\"DELETE\",\"target\":\"/v1/volumes/x\",\"role\":\"admin\"}",
				 &said));
	text_free(&said);
}

TEST(a_call_that_another_node_passes_on_has_its_callers_role)
{
	in_world(another_node);
}

static void tokens_live(struct world *w)
{
	char *first = token_new("/v1/tokens/ci", "{\"role\":\"operate\",\"expires_s\":3600}", 201);
	char *second = token_new("/v1/tokens/ci", "{\"role\":\"read\"}", 200);
	CHECK(!tokens_find(&w->api->tokens, first, rt_wall_ns(w->rt)));
	CHECK_EQ(tokens_find(&w->api->tokens, second, rt_wall_ns(w->rt))->role, API_READ);
	CHECK(!strstr(w->tokens, strchr(second, '.')));
	struct world_answer a = world_call(w, "GET", "/v1/tokens", NULL);
	const struct js *one = js_at(js_get(a.body, "tokens"), 0);
	CHECK_STR(js_text(js_get(one, "role")), "read");
	CHECK(!js_get(one, "token") && js_is_null(js_get(one, "expires")));
	world_answer_free(&a);
	events_walk(w->events, 0, 1000, find_text, strchr(second, '.'));
	expect_refused("PUT", "/v1/tokens/ci", "{\"role\":\"root\"}", 400, "INVAL", "role");
	expect_refused("PUT", "/v1/tokens/..", "{\"role\":\"read\"}", 400, "INVAL", "name");
	w->save_err = OXE_NOSPC;
	expect_refused("DELETE", "/v1/tokens/ci", NULL, 507, "NOSPC", "token list");
	CHECK(tokens_find(&w->api->tokens, second, rt_wall_ns(w->rt)));
	w->save_err = 0;
	CHECK_EQ(status_of("DELETE", "/v1/tokens/ci", NULL), 204);
	CHECK_EQ(status_of("DELETE", "/v1/tokens/ci", NULL), 404);
	CHECK(!tokens_find(&w->api->tokens, second, rt_wall_ns(w->rt)));
	free(first);
	free(second);
}

TEST(a_token_is_told_once_kept_as_a_digest_and_good_for_nothing_when_it_was_replaced_or_revoked)
{
	in_world(tokens_live);
}

static void asked_again(struct world *w)
{
	world_pool(w);
	w->request_id = "one";
	CHECK_EQ(status_of("POST", "/v1/volumes", "{\"name\":\"v\",\"size_bytes\":4096}"), 201);
	CHECK_EQ(status_of("POST", "/v1/volumes", "{\"name\":\"v\",\"size_bytes\":4096}"), 201);
	expect_refused("POST", "/v1/volumes", "{\"name\":\"w\",\"size_bytes\":4096}", 409, "EXISTS",
		       "Idempotency-Key");
	w->request_id = "two";
	CHECK_EQ(status_of("DELETE", "/v1/volumes/v", NULL), 204);
	CHECK_EQ(status_of("DELETE", "/v1/volumes/v", NULL), 204);
	w->request_id = "three";
	CHECK_EQ(status_of("DELETE", "/v1/volumes/v", NULL), 404);
	w->request_id = "";
	CHECK_EQ(status_of("DELETE", "/v1/volumes/v", NULL), 400);
	w->request_id = "four"; /* a secret is not kept: another one is made */
	char *first = token_new("/v1/tokens/a", "{\"role\":\"read\"}", 201);
	char *second = token_new("/v1/tokens/a", "{\"role\":\"read\"}", 200);
	CHECK(strcmp(first, second) != 0);
	free(first);
	free(second);
}

TEST(a_change_asked_for_again_under_its_key_is_made_once_and_answered_the_same)
{
	in_world(asked_again);
}

static void asked_again_after_a_restart(struct world *w)
{
	world_pool(w);
	w->request_id = "one";
	CHECK_EQ(status_of("POST", "/v1/volumes", "{\"name\":\"v\",\"size_bytes\":4096}"), 201);
	w->request_id = "two";
	CHECK_EQ(status_of("POST", "/v1/volumes/v/snapshots", "{\"name\":\"s\"}"), 201);
	repeats_free(&w->api->repeats); /* what a restart forgets */
	CHECK_EQ(status_of("POST", "/v1/volumes/v/snapshots", "{\"name\":\"s\"}"), 200);
	w->request_id = "one";
	CHECK_EQ(status_of("POST", "/v1/volumes", "{\"name\":\"v\",\"size_bytes\":4096}"), 200);
	w->request_id = NULL;
	CHECK_EQ(status_of("POST", "/v1/volumes", "{\"name\":\"v\",\"size_bytes\":4096}"), 409);
	CHECK_EQ(status_of("DELETE", "/v1/volumes/v", NULL), 204);
}

TEST(a_change_asked_for_again_under_its_key_after_a_restart_finds_what_it_made)
{
	in_world(asked_again_after_a_restart);
}

static struct rt_group askers;

static void ask_late(void *arg)
{
	CHECK_EQ(status_of("POST", "/v1/volumes/v/snapshots", arg), 201);
	group_done(&askers);
}

static void asked_at_once(struct world *w)
{
	world_pool(w);
	CHECK_EQ(status_of("POST", "/v1/volumes", "{\"name\":\"v\",\"size_bytes\":4096}"), 201);
	w->request_id = "same";
	group_init(&askers);
	group_add(&askers, 20);
	for (unsigned i = 0; i < 20; i++)
		fiber_spawn_big(w->rt, "asker", ask_late, (void *)(uintptr_t) "{\"name\":\"s\"}");
	group_wait(&askers);
	struct world_answer a = world_call(w, "GET", "/v1/snapshots", NULL);
	CHECK_EQ(js_length(js_get(a.body, "snapshots")), 1);
	world_answer_free(&a);
}

TEST(changes_asked_for_at_once_under_one_key_wait_for_the_first)
{
	in_world(asked_at_once);
}

static void many_keys(struct world *w)
{
	char key[16];
	for (unsigned i = 0; i < 3 * REPEATS_MAX; i++) {
		snprintf(key, sizeof(key), "key %u", i);
		w->request_id = key;
		CHECK_EQ(status_of("DELETE", "/v1/volumes/none", NULL), 404);
	}
	CHECK_EQ(w->api->repeats.count, REPEATS_MAX);
}

TEST(answers_kept_for_who_asks_again_are_bounded)
{
	in_world(many_keys);
}

struct audited {
	const char *wanted;
	unsigned count;
};

static void audit_count(void *ctx, const struct event *event)
{
	struct audited *a = ctx;
	a->count += strstr(event->json, a->wanted) != NULL;
}

static unsigned events_with(struct world *w, const char *text)
{
	struct audited a = {.wanted = text};
	events_walk(w->events, 0, 1000, audit_count, &a);
	return a.count;
}

static void audited(struct world *w)
{
	world_pool(w);
	CHECK_EQ(status_of("POST", "/v1/volumes", "{\"name\":\"seen\",\"size_bytes\":4096}"), 201);
	CHECK_EQ(status_of("PUT", "/v1/volumes/seen/hosts/nqn.2014-08.org.nvmexpress:uuid:" ID_A,
			   "{\"secret\":\"DHHC-1:00:ICcuNTxDSlFYX2ZtdHuCiZCXnqWss7rByM/W3eTr8vmMpzdS:\"}"),
		 201);
	CHECK_EQ(status_of("GET", "/v1/volumes/seen", NULL), 200);
	w->caller = (struct api_caller){API_READ, "token \"ci\""};
	CHECK_EQ(status_of("DELETE", "/v1/volumes/seen?x=y", NULL), 403);
	CHECK_EQ(events_with(w, "\"event\":\"api.change\""), 2);
	CHECK_EQ(events_with(w, "\"who\":\"a test\",\"method\":\"POST\",\"what\":\"/v1/volumes: "
				"seen\",\"status\":201"),
		 1);
	CHECK_EQ(events_with(
			 w,
			 "\"who\":\"token \\\"ci\\\"\",\"method\":\"DELETE\",\"what\":\"/v1/volumes/seen\""),
		 1);
	CHECK_EQ(events_with(w, "ICcuNTxDSlFYX2Z"), 0);
	for (unsigned i = 0; i < 200; i++)
		CHECK_EQ(status_of("GET", "/v1/tokens", NULL), 403);
	CHECK(events_with(w, "api.forbidden") <= 25);
	CHECK_EQ(events_with(w, "api.change"), 2);
}

static void log_to_ring(void *ctx, const struct log_event *event)
{
	struct world *w = ctx;
	events_add(w->events, rt_wall_ns(w->rt), event);
}

TEST(a_change_is_logged_with_who_asked_for_it_and_what_came_of_it_and_no_secret)
{
	world = world_new();
	log_sink_set(log_to_ring, world, LOG_LEVEL_INFO);
	world_run(world, audited);
	log_sink_set(NULL, NULL, LOG_LEVEL_INFO);
	world_free(world);
}

/* ---- the list of pools ------------------------------------------------------------------------------------------------ */

static void list_is_kept(struct world *w)
{
	char *before = mem_strdup(w->state);
	CHECK_EQ(status_of("GET", "/v1/ready", NULL), 503);
	CHECK_EQ(status_of("PUT", "/v1/jobs/rate", "{\"bytes_per_s\":1}"), 503);
	CHECK_EQ(status_of("GET", "/v1/volumes/db", NULL), 503);
	CHECK_STR(w->state, before);
	free(before);
}

TEST(a_list_of_pools_that_makes_no_sense_is_never_written_over)
{
	static const char *const bad[] = {"",
					  "{",
					  "[]",
					  "{\"format\":1}",
					  "{\"format\":2,\"pools\":[]}",
					  "{\"format\":1,\"pools\":[{\"id\":\"x\"}]}"};
	for (size_t i = 0; i < ARRAY_COUNT(bad); i++) {
		world = world_new_with(bad[i]);
		world_run(world, list_is_kept);
		world_free(world);
	}
}

static void absent_pool(struct world *w)
{
	expect_refused("GET", "/v1/volumes/db", NULL, 503, "NOTREADY", "not open");
	CHECK_EQ(status_of("GET", "/v1/ready", NULL), 503);
	struct world_answer a = world_call(w, "GET", "/v1/pools/gone", NULL);
	while (number(&a, "attempts") == 0) {
		world_answer_free(&a);
		fiber_sleep(NS_PER_MS);
		a = world_call(w, "GET", "/v1/pools/gone", NULL);
	}
	const struct js *condition = js_at(js_get(a.body, "conditions"), 0);
	CHECK_STR(js_text(js_get(a.body, "state")), "waiting");
	CHECK_STR(js_text(js_get(condition, "reason")), "PoolAbsent");
	world_answer_free(&a);
	CHECK_EQ(status_of("POST", "/v1/pools/gone/check", NULL), 503);
	CHECK_EQ(status_of("POST", "/v1/pools/gone/export", NULL), 204);
	CHECK_EQ(status_of("GET", "/v1/ready", NULL), 200);
}

TEST(a_known_pool_whose_disk_is_gone_is_a_condition_and_its_volumes_are_not_ready_rather_than_unknown)
{
	world = world_new_with("{\"format\":1,\"pools\":[{\"id\":\"" ID_A
			       "\",\"name\":\"gone\",\"path\":\"/nowhere/to/be/found\"}]}");
	world_run(world, absent_pool);
	world_free(world);
}

static void flooded(struct world *w)
{
	struct events *ring = events_new(w->rt, 100);
	struct audited others = {.wanted = "pool.opened"}, refusals = {.wanted = "nvmf.refused"};
	for (unsigned i = 0; i < 950; i++)
		events_add_json(ring, 0, i % 10 ? "\"event\":\"nvmf.refused\"" : "\"event\":\"pool.opened\"");
	events_walk(ring, 0, 1000, audit_count, &others);
	events_walk(ring, 0, 1000, audit_count, &refusals);
	CHECK_EQ(others.count, 95);
	CHECK_EQ(refusals.count, 5);
	events_free(ring);
}

TEST(a_flood_of_refusals_takes_only_its_share_of_the_events)
{
	world = world_new();
	world_run(world, flooded);
	world_free(world);
}
