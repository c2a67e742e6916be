/* balance_sim_test.c: whole nodes at their default settings, and a fourth that joins. OXBOW_TELL=1 prints their logs. */
#include "base/log.h"
#include "base/test.h"
#include "control/context/node_impl.h"
#include "data/export/engine.h"
#include "doubles/nodes_double.h"

#include <stdio.h>

#define VOLUMES	     8u
#define VOLUME_BYTES (3 * MiB)
#define LONG_NS	     (600 * NS_PER_S)

static struct machine *const a = &w.machines[0];
static uint32_t moves;

#define AWAIT(condition)                                                                                     \
	for (uint64_t until_ns = sim_now_ns(w.sim) + LONG_NS; !(condition); fiber_sleep(100 * NS_PER_MS))    \
	CHECK(sim_now_ns(w.sim) < until_ns)

static bool call(const char *method, const char *target, const char *body)
{
	const int status = world_call_end(world_call_begin(a, method, target, body), UINT64_MAX, NULL);
	return status >= 200 && status < 300;
}

static const struct fact_volume *volume_of(uint32_t index)
{
	char name[16];
	snprintf(name, sizeof(name), "v%u", index);
	return facts_volume_named(node_facts(a->node), name);
}

static const struct node_pool *pool_of(const struct machine *m)
{
	return list_first(&m->node->pools->list, struct node_pool, link);
}

/* Fails if a volume has fewer than three replicas in sync, or two volumes are between pools. Returns how many are. */
static uint32_t moving_count(void)
{
	uint32_t moving = 0;
	for (uint32_t i = 0; i < VOLUMES; i++) {
		const struct fact_view *view = facts_view(node_facts(a->node), &volume_of(i)->id);
		uint32_t in_sync = 0;
		for (uint32_t k = 0; k < view->count; k++)
			in_sync += view->roles[k] == VIEW_MEMBER;
		CHECK(in_sync >= 3);
		moving += view->count > 3;
	}
	CHECK(moving <= 1);
	return moving;
}

/* As the pools count. */
static uint64_t spread_points(void)
{
	uint64_t most = 0, least = 100;
	machines_for_each (m) {
		struct pool_stats stats;
		pool_stats(pool_of(m)->pool, &stats);
		most = u64_max(most, 100 - 100 * stats.free_bytes / stats.total_bytes);
		least = u64_min(least, 100 - 100 * stats.free_bytes / stats.total_bytes);
	}
	return most - least;
}

static void log_take(void *ctx, const struct log_event *event)
{
	char text[700];
	(void)ctx;
	moves += strcmp(event->event, "volume.placed") == 0 && strstr(event->message, "rebalancing");
	if (!getenv("OXBOW_TELL"))
		return;
	log_format_text(event, text, sizeof(text));
	printf("%10.3f %s\n", (double)sim_now_ns(w.sim) / NS_PER_S, text);
}

static void volume_fill(void *id)
{
	struct engine *e;
	void *data = memset(mem_alloc_aligned(RT_IO_ALIGN, MiB), 1, MiB);
	AWAIT(engine_open_volume(a->engines, id, &e) == 0);
	CHECK_OK(engine_wait(e, UINT64_MAX));
	for (uint64_t at = 0; at < VOLUME_BYTES; at += MiB)
		CHECK_OK(engine_write(e, data, at, MiB, VOL_FUA));
	engine_close(e);
	free(data);
}

/* Three pools are more than half full, and a fourth is empty. */
static void fourth_node_joins(void)
{
	fiber_sleep(NS_PER_S);
	for (uint32_t i = 0; i < VOLUMES; i++) {
		char body[100];
		snprintf(body, sizeof(body), "{\"name\":\"v%u\",\"size_bytes\":%u,\"replicas\":3}", i,
			 (unsigned)VOLUME_BYTES);
		CHECK(call("POST", "/v1/volumes", body));
		struct uuid id = volume_of(i)->id;
		rt_call(a->rt, volume_fill, &id);
	}
	const struct machine *m = world_machine_add();
	AWAIT(m->is_ready);
	CHECK(spread_points() > 40);
}

static void balance_await(void)
{
	AWAIT(moving_count() == 0 && spread_points() <= 10);
	fiber_sleep(LONG_NS);
	CHECK(spread_points() <= 10);
	CHECK_EQ(moves, VOLUMES * 3 / 4);
}

static void story_main(void *story)
{
	((void (*)(void))story)();
	w.is_done = true;
}

static void story_run(void (*story)(void))
{
	moves = 0;
	world_new(&(struct world_options){.seed = 1, .machine_count = 3, .disk_bytes = 48 * MiB});
	log_sink_set(log_take, NULL, LOG_LEVEL_INFO);
	fiber_spawn_big(sim_node_rt(w.host), "story", story_main, (void *)story);
	world_end(w.host);
	log_sink_set(NULL, NULL, LOG_LEVEL_ERROR);
}

static void by_itself(void)
{
	fourth_node_joins();
	AWAIT(moves == 2 && moving_count() == 0);
	CHECK(call("PATCH", "/v1/nodes/b", "{\"duty\":\"maintenance\"}"));
	fiber_sleep(LONG_NS);
	CHECK_EQ(moves, 2);
	CHECK(call("PATCH", "/v1/nodes/b", "{\"duty\":\"serves\"}"));
	AWAIT(moves > 2);
	balance_await();
}

TEST(a_new_node_takes_its_share_one_move_at_a_time_and_not_during_maintenance)
{
	story_run(by_itself);
}

static void on_request(void)
{
	fiber_sleep(NS_PER_S);
	CHECK(call("PATCH", "/v1/cluster/settings", "{\"rebalance\":false}"));
	fourth_node_joins();
	fiber_sleep(LONG_NS);
	CHECK_EQ(moves, 0);
	CHECK(call("POST", "/v1/cluster/rebalance", "{}"));
	AWAIT(moves == 1);
	machines_for_each (m)
		machine_kill(m, 0);
	machines_for_each (m)
		machine_start(m);
	AWAIT(moves == 2);
	balance_await();
}

TEST(with_the_setting_off_only_a_request_moves_replicas_and_it_outlasts_its_leader)
{
	story_run(on_request);
}

static void moved_by_a_user(void)
{
	fourth_node_joins();
	for (uint32_t i = 0; i < VOLUMES; i++) {
		char target[60];
		snprintf(target, sizeof(target), "/v1/volumes/v%u/copies/c/move", i);
		AWAIT(call("POST", target, "{\"to\":\"d\"}"));
		AWAIT(!mirrored_has_copy(a->node, &volume_of(i)->id, &pool_of(&w.machines[2])->id));
	}
	/* Enough other decisions to push those out of the records. */
	for (uint32_t i = 0; i < VOLUMES * FACT_DEEDS_MAX; i++) {
		char target[60];
		snprintf(target, sizeof(target), "/v1/volumes/v%u/move", i % VOLUMES);
		AWAIT(call("POST", target, i / VOLUMES % 2 ? "{\"node\":\"a\"}" : "{\"node\":\"b\"}"));
	}
	fiber_sleep(LONG_NS);
	CHECK(moves > 0);
	for (uint32_t i = 0; i < VOLUMES; i++)
		CHECK(fact_is_placed(volume_of(i), &pool_of(&w.machines[3])->id));
}

TEST(replicas_that_a_user_moved_stay_in_the_fullest_pool)
{
	story_run(moved_by_a_user);
}
