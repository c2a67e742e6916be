/* stop_sim_test.c: announced stops (V12) on whole nodes. v has its replicas on a, b and c, or on a and b; d only watches. */
#include "control/meta/meta_form.h"
#include "data/nvme/host/nvme_host.h"
#include "doubles/scenario.h"

#include <stdio.h>

#define BLOCKS	  256u
#define PAUSE_NS  (250 * NS_PER_MS)
#define OUTAGE_NS (60 * NS_PER_S)

static struct machine *const a = &w.machines[0], *const b = &w.machines[1], *const c = &w.machines[2],
			     *const d = &w.machines[3];
static struct content content;

static const struct fact_volume *record(void)
{
	return facts_volume_named(node_facts(d->node), "v");
}

static struct machine *primary(void)
{
	return &w.machines[facts_node(node_facts(d->node), &record()->home_id)->name[0] - 'a'];
}

/* On that machine, or with NULL on all. */
static uint32_t in_sync(const struct machine *m)
{
	const struct facts *facts = node_facts(d->node);
	const struct fact_view *view = facts_view(facts, &record()->id);
	uint32_t count = 0;
	for (uint32_t i = 0; i < view->count; i++)
		count += view->roles[i] == VIEW_MEMBER &&
			 (!m || strcmp(facts_pool(facts, &view->pools[i])->name, m->name) == 0);
	return count;
}

static void begin(const char *pools, uint32_t min_in_sync)
{
	content = (struct content){0};
	AWAIT(call(a, "POST", "/v1/volumes",
		   "{\"name\":\"v\",\"id\":\"" ID(1) "\",\"size_bytes\":%u,\"copies\":\"%s\"}",
		   BLOCKS * POOL_BLOCK_BYTES, pools) /
		      100 ==
	      2);
	if (min_in_sync > 1)
		must("PATCH", VOLUME "/wish?all=true", "{\"min_in_sync\":%u}", min_in_sync);
	content_set(&content, 0, BLOCKS, 1);
	content_write("v", &content);
	fiber_sleep(2 * NS_PER_S);
}

static void duty_set(const struct machine *m, const char *duty)
{
	char path[40];
	snprintf(path, sizeof(path), "/v1/nodes/%s", m->name);
	EXPECT(call(d, "PATCH", path, "{\"duty\":\"%s\"}", duty) == 200);
}

static void shut_down(struct machine *m)
{
	machine_shut_down(m);
	AWAIT(!m->rt);
	EXPECT(m->was_shut_down);
}

/* ---- a writer that follows the primary ---- */

static struct {
	bool is_wanted, runs;
	uint32_t count, fewest_in_sync;
	uint64_t longest_ns;
} writer;

static int block_write(struct engine *e, void *ctx)
{
	const uint32_t index = *(uint32_t *)ctx;
	uint64_t *block = mem_alloc_aligned(RT_IO_ALIGN, POOL_BLOCK_BYTES);
	for (size_t i = 0; i < POOL_BLOCK_BYTES / sizeof(*block); i++)
		block[i] = content.blocks[index];
	int err = engine_write(e, block, (uint64_t)index * POOL_BLOCK_BYTES, POOL_BLOCK_BYTES, VOL_FUA);
	free(block);
	return err;
}

static void write_once(void)
{
	uint32_t index = writer.count % BLOCKS;
	const uint64_t began_ns = sim_now_ns(w.sim);
	content_set(&content, index, 1, 2 + writer.count++ / BLOCKS);
	while (client_run(primary(), "v", block_write, &index) != 0)
		fiber_sleep(NS_PER_MS);
	writer.longest_ns = u64_max(writer.longest_ns, sim_now_ns(w.sim) - began_ns);
	writer.fewest_in_sync = (uint32_t)u64_min(writer.fewest_in_sync, in_sync(NULL));
}

static void writer_main(void *arg)
{
	(void)arg;
	for (; writer.is_wanted; fiber_sleep(20 * NS_PER_MS))
		write_once();
	writer.runs = false;
}

static void writer_start(void)
{
	writer = (typeof(writer)){.is_wanted = true, .runs = true, .fewest_in_sync = UINT32_MAX};
	fiber_spawn_big(rt_current(), "writer", writer_main, NULL);
}

static void writer_end(void)
{
	writer.is_wanted = false;
	AWAIT(!writer.runs);
	EXPECT(export_holds("v", &content));
}

static void play(void (*plot)(void), uint32_t variants)
{
	scenario.options.machine_count = 4;
	scenario_play(plot, variants);
}

/* ---- one node at a time ---- */

static void round_of_reboots(void)
{
	const uint32_t replicas = scenario.variant % 3 == 2 ? 2 : 3;
	const bool has_maintenance = scenario.variant / 3;
	begin(replicas == 2 ? "a,b" : "a,b,c", scenario.variant % 3 == 1 ? 2 : 1);
	writer_start();
	for (struct machine *m = a; m < a + replicas; m++) {
		if (has_maintenance) {
			duty_set(m, "maintenance");
			AWAIT(primary() != m && !in_sync(m));
			fiber_sleep(5 * NS_PER_S);
			EXPECT(!in_sync(m));
		}
		shut_down(m);
		EXPECT(primary() != m && (replicas == 2 || !in_sync(m)));
		fiber_sleep(world_chance(8 * NS_PER_S));
		machine_start(m);
		AWAIT(in_sync(NULL) == replicas && m->is_ready);
		fiber_sleep(2 * NS_PER_S);
		EXPECT(in_sync(NULL) == replicas);
		duty_set(m, "serves");
	}
	writer_end();
	EXPECT(writer.longest_ns < PAUSE_NS && writer.fewest_in_sync == replicas - 1);
}

TEST(no_write_waits_a_quarter_of_a_simulated_second_while_every_node_is_rebooted)
{
	play(round_of_reboots, 6);
}

/* Handshakes of channels that have ended before and after any node heard that v leaves a. Its clients wait from then on. */
static struct {
	bool are_counted;
	uint32_t ahead, in_pause;
} handshakes;

/* NOLINTBEGIN(bugprone-reserved-identifier): the linker's names */
int __real_nvme_host_upgrade(struct nvme_host *h, struct nvme_host_stream streams[2]);
int __wrap_nvme_host_upgrade(struct nvme_host *h, struct nvme_host_stream streams[2]);

int __wrap_nvme_host_upgrade(struct nvme_host *h, struct nvme_host_stream streams[2])
{
	const int err = __real_nvme_host_upgrade(h, streams);
	if (!handshakes.are_counted)
		return err;
	bool has_moved = false;
	machines_for_each (m) {
		const struct facts *facts = m->rt ? node_facts(m->node) : NULL;
		has_moved |=
			facts &&
			strcmp(facts_node(facts, &facts_volume_named(facts, "v")->home_id)->name, "a") != 0;
	}
	handshakes.ahead += !has_moved;
	handshakes.in_pause += has_moved;
	return err;
}
/* NOLINTEND(bugprone-reserved-identifier) */

static void planned_move(void)
{
	begin("a,b,c", 1);
	duty_set(d, "maintenance"); /* so that a drain adds no replica there */
	EXPECT(primary() == a);
	handshakes = (typeof(handshakes)){.are_counted = true};
	if (scenario.variant == 0)
		shut_down(a);
	else if (scenario.variant <= 2)
		duty_set(a, scenario.variant == 1 ? "maintenance" : "draining");
	else /* asked of the primary, of its successor, and of a third node */
		EXPECT(call(a + scenario.variant - 3, "POST", VOLUME "/move", "{\"node\":\"b\"}") / 100 == 2);
	AWAIT(primary() != a);
	write_once();
	fiber_sleep(20 * NS_PER_S); /* the engine keeps the connections when their hold ends */
	write_once();
	handshakes.are_counted = false;
	EXPECT(handshakes.in_pause == 0);
	EXPECT(handshakes.ahead >= 2 && export_holds("v", &content));
}

TEST(the_next_primary_has_connected_before_a_stop_maintenance_a_drain_or_a_move_pauses_clients)
{
	play(planned_move, 6);
}

static void cancelled(void)
{
	begin("a,b,c", 1);
	duty_set(c, "maintenance");
	AWAIT(!in_sync(c));
	if (scenario.variant) {
		machine_kill(b, 0);
		content_set(&content, 0, BLOCKS, 2);
		content_write("v", &content);
	} else {
		duty_set(c, "serves");
	}
	AWAIT(in_sync(c));
	EXPECT(export_holds("v", &content));
}

TEST(a_replica_rejoins_when_the_maintenance_is_cancelled_or_another_replica_fails)
{
	play(cancelled, 2);
}

static void needed(void)
{
	begin("a,b,c", scenario.variant ? 2 : 3);
	if (scenario.variant)
		machine_kill(b, 0);
	writer_start();
	AWAIT(in_sync(NULL) == (scenario.variant ? 2 : 3));
	duty_set(c, "maintenance");
	fiber_sleep(10 * NS_PER_S);
	writer_end();
	shut_down(c);
	fiber_sleep(10 * NS_PER_S);
	EXPECT(in_sync(c));
}

TEST(a_replica_that_the_minimum_needs_stays_in_sync)
{
	play(needed, 2);
}

static void last_one(void)
{
	begin("a,b", 1);
	must("POST", VOLUME "/move", "{\"node\":\"c\"}");
	machine_kill(b, 0);
	writer_start();
	AWAIT(!in_sync(b));
	duty_set(a, "maintenance");
	fiber_sleep(10 * NS_PER_S);
	writer_end();
	shut_down(a);
	fiber_sleep(10 * NS_PER_S);
	EXPECT(in_sync(a));
}

TEST(the_last_in_sync_replica_stays_in_sync)
{
	play(last_one, 1);
}

/* ---- without the metastore ---- */

static void idle_pair(void)
{
	begin("a,b", 1);
	duty_set(b, "maintenance");
	fiber_sleep(5 * NS_PER_S);
	EXPECT(in_sync(b));
	meta_memory_outage(w.store, OUTAGE_NS);
	writer_start();
	fiber_sleep(OUTAGE_NS / 2);
	EXPECT(writer.count > 100 && writer.longest_ns < PAUSE_NS);
	writer_end();
}

TEST(writes_do_not_wait_for_the_metastore_to_remove_a_replica_that_works)
{
	play(idle_pair, 1);
}

static void outage(void)
{
	begin("a,b,c", 1);
	machine_shut_down(a);
	fiber_sleep(scenario.variant * 4 * NS_PER_MS);
	meta_memory_outage(w.store, OUTAGE_NS);
	fiber_sleep(5 * NS_PER_S);
	EXPECT(!a->rt && a->was_shut_down);
	EXPECT(export_holds("v", &content));
}

TEST(a_daemon_stops_in_time_whenever_the_metastore_fails)
{
	play(outage, 12);
}

static void frozen_neighbour(void)
{
	struct machine *frozen = scenario.variant ? b : c, *other = scenario.variant ? c : b;
	begin("a,b,c", 1);
	sim_node_pause(frozen->sim_node);
	shut_down(a);
	EXPECT(primary() == other);
	for (const struct fact_deed *deed = record()->deeds; deed < record()->deeds + record()->deed_count;
	     deed++)
		EXPECT(deed->kind != DEED_HOME_SILENT);
	sim_node_resume(frozen->sim_node);
	EXPECT(export_holds("v", &content));
}

TEST(no_primary_is_handed_to_a_node_that_has_just_frozen)
{
	play(frozen_neighbour, 2);
}

static void move_after_stop(void)
{
	begin("a,b,c", 1);
	shut_down(b);
	EXPECT(call(a, "POST", VOLUME "/move", "{\"node\":\"b\"}") == 409);
	EXPECT(primary() == a);
}

TEST(no_primary_is_moved_to_a_node_that_has_just_stopped)
{
	play(move_after_stop, 1);
}

/* ---- all nodes ---- */

static void cluster_shutdown(void)
{
	static const uint64_t gaps_ns[] = {0, 5 * NS_PER_MS, 20 * NS_PER_MS, 100 * NS_PER_MS, 10 * NS_PER_S};
	const uint32_t first = scenario.variant % 3, missing = scenario.variant / 3 % 3;
	begin("a,b,c", 1);
	for (uint32_t i = 0; i < 3; i++) {
		machine_shut_down(a + (first + i) % 3);
		fiber_sleep(gaps_ns[scenario.variant / 9]);
	}
	AWAIT(!a->rt && !b->rt && !c->rt);
	fiber_sleep(10 * NS_PER_S);
	EXPECT(in_sync(NULL) >= 2);
	for (uint32_t i = 0; i < 3; i++)
		if (i != missing)
			machine_start(a + i);
	EXPECT(export_holds("v", &content));
}

TEST(any_two_of_three_nodes_serve_after_a_shutdown_of_the_whole_cluster)
{
	play(cluster_shutdown, 45);
}

/* ---- an engine that is slow to stop ---- */

static const struct meta_ops *usual_ops;
static bool view_read_hangs;

static int view_read_hang(struct meta *m, const struct meta_query *query, struct meta_list *out)
{
	if (strncmp(query->prefix, "view/", 5) == 0)
		for (view_read_hangs = true; view_read_hangs;)
			fiber_sleep(100 * NS_PER_MS);
	return usual_ops->read(m, query, out);
}

/* The volume returns to b while b's former engine is still in a call of the metastore. */
static void return_during_metastore_call(void)
{
	static struct meta_ops hanging;
	volume_make(MiB);
	usual_ops = b->meta->ops;
	hanging = *usual_ops;
	hanging.read = view_read_hang;
	b->meta->ops = &hanging;
	must("POST", VOLUME "/move", "{\"node\":\"b\"}");
	AWAIT(view_read_hangs);
	must("POST", VOLUME "/move", "{\"node\":\"a\"}");
	AWAIT(shows(VOLUME, "\"serves\":true"));
	must("POST", VOLUME "/move", "{\"node\":\"b\"}");
	AWAIT(call(b, "GET", VOLUME "/why?all=true", "%s", "") == 200 &&
	      strstr(scenario.reply, "b, is starting it"));
	EXPECT(strstr(scenario.reply, "waits for the metastore"));
	b->meta->ops = usual_ops;
	view_read_hangs = false;
	AWAIT(call(b, "GET", VOLUME, "%s", "") == 200 && strstr(scenario.reply, "\"serves\":true"));
}

TEST(no_disk_is_blamed_while_a_stopping_engine_waits_for_the_metastore)
{
	scenario_play(return_during_metastore_call, 1);
}
