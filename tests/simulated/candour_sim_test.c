/* candour_sim_test.c: what whole nodes report about one fault at a time (the Candour invariant). Node a serves the volume, and node c is asked. */
#include "base/test.h"
#include "control/context/node_impl.h"
#include "control/peer/reach.h"
#include "control/volume/replicated/replicated.h"
#include "data/export/engine_waits.h"
#include "data/nvme/host/nvme_host.h"
#include "data/store/page_format.h"
#include "doubles/nodes_double.h"

#define CANDOUR_NS    (5 * NS_PER_S)
#define BLOCK_BYTES   4096u
#define CLUSTER_BYTES (64 * KiB)
#define VOLUME_ID     "01010000-0000-4000-8000-000000000000"
#define WHY	      "/v1/volumes/v/why?all=true"
#define SHOW	      "/v1/volumes/v?all=true"
#define STATUS	      "/v1/health/cluster"

static struct machine *const a = &w.machines[0], *const b = &w.machines[1], *const c = &w.machines[2];

static void scenario_run(void (*scenario)(void *arg))
{
	world_new(&(struct world_options){.seed = 1, .machine_count = 3, .disk_bytes = 32 * MiB});
	fiber_spawn_big(sim_node_rt(w.host), "scenario", scenario, NULL);
	world_end(w.host);
}

static struct sim_disk_faults *disk_of(const struct machine *m)
{
	return sim_disk_faults(sim_disk_find(m->sim_node, WORLD_DISK_PATH));
}

/* The reply must come within CANDOUR_NS. */
static bool says(struct machine *m, const char *target, const char *text)
{
	char *reply;
	CHECK_EQ(world_call_end(world_call_begin(m, "GET", target, NULL), sim_now_ns(w.sim) + CANDOUR_NS,
				&reply),
		 200);
	bool has_text = strstr(reply, text) != NULL;
	free(reply);
	return has_text;
}

static void says_within(uint64_t limit_ns, const char *target, const char *text)
{
	for (uint64_t until_ns = sim_now_ns(w.sim) + limit_ns; !says(c, target, text);
	     fiber_sleep(100 * NS_PER_MS))
		if (sim_now_ns(w.sim) >= until_ns)
			test_fail(__FILE__, __LINE__, "%s does not say: %s", target, text);
}

/* `placement` is a JSON member. */
static void volume_create_on_a(const char *placement)
{
	char body[200];
	fiber_sleep(NS_PER_S);
	snprintf(body, sizeof(body), "{\"name\":\"v\",\"id\":\"" VOLUME_ID "\",\"size_bytes\":67108864,%s}",
		 placement);
	CHECK_EQ(world_call_end(world_call_begin(a, "POST", "/v1/volumes", body), UINT64_MAX, NULL), 201);
}

/* ---- a client on the primary ---- */

static struct {
	bool fills, stops;
	int err; /* that ended it */
	uint64_t pause_ns;
} writer;

/* Durable writes, each to a new cluster, until one fails. */
static void writer_main(void *arg)
{
	struct machine *m = arg;
	struct engine *e;
	static _Alignas(RT_IO_ALIGN) uint8_t data[CLUSTER_BYTES] = {1};
	CHECK_OK(engine_open(m->engines, "v", &e));
	CHECK_OK(engine_admit(e, &(struct engine_client){.is_near = true}));
	for (uint64_t at = 0; !writer.stops && !writer.err; at += CLUSTER_BYTES) {
		writer.err = engine_write(e, data, at, writer.fills ? sizeof(data) : BLOCK_BYTES, VOL_FUA);
		fiber_sleep(writer.pause_ns);
	}
	engine_close(e);
}

static void writer_start(struct machine *m, uint64_t pause_ns)
{
	memset(&writer, 0, sizeof(writer));
	writer.pause_ns = pause_ns;
	fiber_spawn_big(m->rt, "writer", writer_main, m);
}

static void writer_await_error(void)
{
	while (!writer.err)
		fiber_sleep(NS_PER_MS);
}

static void written_blocks_damage(struct machine *m)
{
	struct sim_disk *disk = sim_disk_find(m->sim_node, WORLD_DISK_PATH);
	uint8_t block[BLOCK_BYTES], written[BLOCK_BYTES] = {1};
	for (uint64_t at = 0; at < w.options.disk_bytes; at += BLOCK_BYTES) {
		sim_disk_peek(disk, block, sizeof(block), at);
		if (memcmp(block, written, sizeof(block)) == 0)
			sim_disk_flip_bit(disk, at, 7);
	}
}

/* ---- the scenarios ---- */

static void slow_disk_main(void *arg)
{
	(void)arg;
	volume_create_on_a("\"pool\":\"a\"");
	writer_start(a, 100 * NS_PER_MS);
	fiber_sleep(10 * NS_PER_S);
	CHECK(says(c, STATUS, "\"problem_count\":0"));
	disk_of(a)->stall_one_in = 1;
	disk_of(a)->stall_ns = 3 * NS_PER_S;
	fiber_sleep(10 * NS_PER_S);
	says_within(CANDOUR_NS, WHY, "requests wait for a/a (its disk is too slow)");
	says_within(CANDOUR_NS, STATUS, "requests wait for a/a (its disk is too slow)");
	says_within(CANDOUR_NS, "/metrics", "volume=\"a/v\",node=\"a\",health=\"unavailable\"} 1");
	disk_of(a)->stall_one_in = 0;
	says_within(2 * CANDOUR_NS, WHY, "\"health\":\"healthy\"");
	w.is_done = true;
}

TEST(a_local_volume_whose_disk_takes_seconds_for_each_request_is_unavailable)
{
	scenario_run(slow_disk_main);
}

static void slow_adoption_main(void *arg)
{
	(void)arg;
	volume_create_on_a("\"pool\":\"a\"");
	writer_start(a, 100 * NS_PER_MS);
	disk_of(a)->stall_one_in = 1;
	disk_of(a)->stall_ns = 3 * NS_PER_S;
	(void)world_call_end(world_call_begin(a, "PUT", "/v1/volumes/v/copies/b", NULL), UINT64_MAX, NULL);
	fiber_sleep(10 * NS_PER_S);
	CHECK(says(c, SHOW, "\"state\":\"adopting\""));
	says_within(CANDOUR_NS, WHY, "requests wait for a/a (its disk is too slow)");
	disk_of(a)->stall_one_in = 0;
	says_within(6 * CANDOUR_NS, WHY, "\"health\":\"healthy\"");
	w.is_done = true;
}

TEST(a_slow_disk_is_named_while_a_local_volume_becomes_replicated)
{
	scenario_run(slow_adoption_main);
}

/* As if the link had broken just after the name was checked. */
static void unrecorded_create_main(void *)
{
	struct volume_spec spec = {.name = "v", .size_bytes = 64 * MiB, .lba_bytes = 512};
	CHECK_OK(uuid_parse(VOLUME_ID, &spec.id));
	CHECK_OK(volume_create(list_first(&a->node->pools->list, struct node_pool, link)->pool, &spec));
}

static void unrecorded_main(void *arg)
{
	(void)arg;
	fiber_sleep(5 * NS_PER_S);
	a->is_cut_from_metastore = true;
	machine_faults_set(a);
	fiber_spawn_big(a->rt, "create", unrecorded_create_main, NULL);
	fiber_sleep(NS_PER_S);
	CHECK(says(c, "/metrics", "oxbow_volume_health{volume=\"a/v\""));
	w.is_done = true;
}

TEST(a_scrape_does_not_go_by_records_that_the_volumes_node_does_not_bear_out)
{
	scenario_run(unrecorded_main);
}

static void no_records_main(void *arg)
{
	(void)arg;
	volume_create_on_a("\"pool\":\"a\"");
	fiber_sleep(5 * NS_PER_S);
	machine_kill(a, 0);
	a->is_cut_from_metastore = true;
	machine_start(a);
	fiber_sleep(10 * NS_PER_S);
	says_within(CANDOUR_NS, WHY, "answers no other node until it reaches the metastore");
	says_within(CANDOUR_NS, STATUS, "answers no other node until it reaches the metastore");
	w.is_done = true;
}

TEST(the_pool_of_a_node_that_started_without_the_metastore_is_not_called_closed)
{
	scenario_run(no_records_main);
}

/* As a frontend connects a client: it reads which hosts are allowed, and then opens the volume. */
static void late_client_main(void *has_written)
{
	struct uuid id;
	struct engine *e;
	uint32_t len_bytes;
	_Alignas(RT_IO_ALIGN) uint8_t block[BLOCK_BYTES] = {1};
	CHECK_OK(uuid_parse(VOLUME_ID, &id));
	CHECK_EQ(engines_note_get(a->engines, &id, POOL_NOTE_ACCESS, block, &len_bytes), OXE_NOENT);
	CHECK_OK(engine_open(a->engines, "v", &e));
	CHECK_OK(engine_write(e, block, 0, sizeof(block), VOL_FUA));
	engine_close(e);
	*(bool *)has_written = true;
}

static void slow_connection_main(void *arg)
{
	bool has_written = false;
	(void)arg;
	volume_create_on_a("\"pool\":\"a\"");
	writer_start(a, 600 * NS_PER_S);
	fiber_sleep(NS_PER_S);
	disk_of(a)->stall_one_in = 1;
	disk_of(a)->stall_ns = 6 * NS_PER_S;
	struct world_call *snapshot =
		world_call_begin(a, "POST", "/v1/volumes/v/snapshots", "{\"name\":\"s\"}");
	fiber_sleep(100 * NS_PER_MS);
	fiber_spawn_big(a->rt, "client", late_client_main, &has_written);
	fiber_sleep(9 * NS_PER_S);
	CHECK(says(c, WHY, "requests wait for a/a (its disk is too slow)"));
	CHECK_EQ(world_call_end(snapshot, UINT64_MAX, NULL), 201);
	fiber_sleep(2 * NS_PER_S);
	CHECK(!has_written && says(c, WHY, "requests wait for a/a (its disk is too slow)"));
	while (!has_written)
		fiber_sleep(NS_PER_S);
	w.is_done = true;
}

TEST(the_time_that_a_slow_disk_keeps_a_client_from_connecting_counts_as_its_wait)
{
	scenario_run(slow_connection_main);
}

static void admission_main(void *arg)
{
	char nqn[NVMF_NQN_SIZE];
	struct uuid id;
	struct nvme_host *host;
	(void)arg;
	volume_create_on_a("\"copies\":\"a,b\"");
	meta_memory_outage(w.store, 30 * NS_PER_S);
	fiber_sleep(10 * NS_PER_S);
	CHECK(says(c, WHY, "\"health\":\"healthy\""));
	CHECK_OK(uuid_parse(VOLUME_ID, &id));
	nvmf_volume_nqn(&id, nqn);
	CHECK_OK(nvme_host_new(rt_current(),
			       &(struct nvme_host_options){.address = a->address, .subsystem_nqn = nqn},
			       &host));
	says_within(CANDOUR_NS, WHY, "so NVMe hosts cannot connect");
	says_within(CANDOUR_NS, STATUS, "so NVMe hosts cannot connect");
	CHECK_OK(nvme_host_wait(host, sim_now_ns(w.sim) + 60 * NS_PER_S));
	says_within(CANDOUR_NS, WHY, "\"health\":\"healthy\"");
	nvme_host_close(host);
	w.is_done = true;
}

TEST(a_host_that_cannot_be_admitted_without_the_metastore_is_reported)
{
	scenario_run(admission_main);
}

static void outage_after_restore_main(void *arg)
{
	const uint64_t revision = meta_memory_revision(w.store);
	(void)arg;
	volume_create_on_a("\"copies\":\"a,b\"");
	sim_node_pause(c->sim_node);
	meta_memory_outage(w.store, NS_PER_MS);
	meta_memory_restore(w.store, revision);
	fiber_sleep(5 * NS_PER_S);
	sim_node_resume(c->sim_node);
	fiber_sleep(3 * NS_PER_MS); /* c has closed its client, and is about to open another */
	meta_memory_outage(w.store, 60 * NS_PER_S);
	fiber_sleep(CANDOUR_NS);
	for (unsigned i = 0; i < 40; i++, fiber_sleep(NS_PER_S / 2))
		CHECK(says(c, STATUS, "\"has_metastore\":false"));
	w.is_done = true;
}

TEST(a_metastore_that_fails_while_a_node_reconnects_to_it_is_reported)
{
	scenario_run(outage_after_restore_main);
}

static void scrubs_begin(void *machine)
{
	api_scrubs_start(((struct machine *)machine)->api);
}

static void forgotten_scrub_main(void *arg)
{
	(void)arg;
	volume_create_on_a("\"copies\":\"a\"");
	writer_start(a, 600 * NS_PER_S);
	fiber_sleep(NS_PER_S);
	rt_call(a->rt, scrubs_begin, a);
	const uint64_t revision = meta_memory_revision(w.store);
	written_blocks_damage(a);
	CHECK_EQ(world_call_end(world_call_begin(a, "POST", "/v1/volumes/v/scrub", "{}"), UINT64_MAX, NULL),
		 200);
	says_within(2 * CANDOUR_NS, WHY, "BlocksDamaged");
	meta_memory_outage(w.store, NS_PER_MS);
	meta_memory_restore(w.store, revision);
	fiber_sleep(4 * CANDOUR_NS);
	CHECK(says(c, WHY, "BlocksDamaged"));
	w.is_done = true;
}

TEST(damaged_blocks_are_not_called_differences_when_the_metastore_forgets_the_scrub)
{
	scenario_run(forgotten_scrub_main);
}

static void deleted_volume_main(void *arg)
{
	(void)arg;
	volume_create_on_a("\"copies\":\"b\"");
	fiber_sleep(NS_PER_S);
	const uint64_t revision = meta_memory_revision(w.store);
	CHECK_EQ(world_call_end(world_call_begin(a, "DELETE", "/v1/volumes/v", NULL), UINT64_MAX, NULL), 204);
	/* Its engine holds the name for a moment after the restore, so the first start of the old volume fails. */
	const char *namesake = "{\"name\":\"v\",\"size_bytes\":1048576,\"copies\":\"b\"}";
	CHECK_EQ(world_call_end(world_call_begin(a, "POST", "/v1/volumes", namesake), UINT64_MAX, NULL), 201);
	fiber_sleep(NS_PER_S);
	meta_memory_outage(w.store, NS_PER_MS);
	meta_memory_restore(w.store, revision);
	says_within(4 * CANDOUR_NS, WHY, "ReplicasMissing");
	w.is_done = true;
}

TEST(a_deleted_volume_that_a_restore_brings_back_says_that_its_replicas_are_missing)
{
	scenario_run(deleted_volume_main);
}

static void fail_over_main(void *arg)
{
	(void)arg;
	volume_create_on_a("\"copies\":\"a,b\"");
	machine_power_cut(a, 0);
	says_within(4 * CANDOUR_NS, WHY, "its primary, b, is starting it, and a/a has not answered yet");
	says_within(CANDOUR_NS, WHY, "1 of 2 replicas is in sync");
	/* Its client may have been waiting since the power cut, which b cannot know. */
	disk_of(b)->stall_one_in = 1;
	disk_of(b)->stall_ns = 3 * NS_PER_S;
	writer_start(b, 0);
	says_within(2 * NS_PER_S, WHY, "requests wait for b/b (it is too slow)");
	w.is_done = true;
}

TEST(a_new_primary_says_at_once_what_its_clients_wait_for)
{
	scenario_run(fail_over_main);
}

static void connect_main(void *arg)
{
	struct machine *m = arg;
	struct engine *e;
	while (engine_open(m->engines, "v", &e) != 0)
		fiber_sleep(NS_PER_MS);
	CHECK_ERR(engine_wait(e, rt_now_ns(m->rt) + NS_PER_S), OXE_TIMEOUT);
	writer.err = OXE_TIMEOUT;
	engine_close(e);
}

/* c gets only small messages, so it can be opened and then holds up the start. */
static void held_up_start_main(void *arg)
{
	(void)arg;
	volume_create_on_a("\"copies\":\"a,b,c\"");
	writer_start(a, 100 * NS_PER_MS);
	fiber_sleep(NS_PER_S);
	sim_net_degrade(c->sim_node, 1200, 0); /* NVMe's Connect fits, and the volume's record does not */
	machine_kill(a, 0);
	machine_start(a);
	struct world_call *move = world_call_begin(b, "POST", "/v1/volumes/v/move", "{\"node\":\"b\"}");
	fiber_spawn_big(b->rt, "connect", connect_main, b);
	writer_await_error();
	CHECK(says(b, WHY, "requests wait for c/c"));
	(void)world_call_end(move, UINT64_MAX, NULL);
	w.is_done = true;
}

TEST(a_new_primary_says_after_a_second_what_keeps_a_client_from_connecting)
{
	scenario_run(held_up_start_main);
}

static void old_requests_main(void *)
{
	volume_create_on_a("\"copies\":\"a,b,c\"");
	writer_start(a, 100 * NS_PER_MS);
	fiber_sleep(NS_PER_S);
	disk_of(a)->stall_one_in = 1;
	disk_of(a)->stall_ns = 4 * CANDOUR_NS;
	fiber_sleep(NS_PER_S / 2);
	(void)world_call_end(world_call_begin(b, "POST", "/v1/volumes/v/move", "{\"node\":\"b\"}"),
			     sim_now_ns(w.sim) + 2 * NS_PER_S, NULL);
	(void)world_call_end(world_call_begin(b, "POST", "/v1/volumes/v/move", "{\"node\":\"a\"}"),
			     sim_now_ns(w.sim) + 2 * NS_PER_S, NULL);
	says_within(CANDOUR_NS, WHY, "a/a has not finished earlier requests");
	w.is_done = true;
}

TEST(a_primary_that_gets_a_volume_back_names_the_disk_that_holds_its_earlier_requests)
{
	scenario_run(old_requests_main);
}

static void held_up_adoption_main(void *)
{
	struct uuid id;
	CHECK_OK(uuid_parse(VOLUME_ID, &id));
	volume_create_on_a("\"pool\":\"a\"");
	writer_start(a, 100 * NS_PER_MS);
	struct world_call *add =
		world_call_begin(a, "PATCH", "/v1/volumes/v/wish", "{\"replicas\":3,\"min_in_sync\":2}");
	while (!replicated_find(a->node, &id) || !replicated_find(a->node, &id)->mirror)
		fiber_sleep(10 * NS_PER_US);
	a->is_cut_from_metastore = true;
	machine_faults_set(a);
	fiber_sleep(2 * CANDOUR_NS);
	CHECK(engines_waited_ns(a->engines, &id) > CANDOUR_NS);
	CHECK(says(c, WHY, "needs the metastore and cannot reach it"));
	(void)world_call_end(add, 0, NULL);
	w.is_done = true;
}

TEST(a_volume_that_is_becoming_replicated_says_what_its_clients_wait_for)
{
	scenario_run(held_up_adoption_main);
}

static void many_calls_main(void *arg)
{
	struct uuid id;
	unsigned asked = 0;
	(void)arg;
	CHECK_OK(uuid_parse(VOLUME_ID, &id));
	volume_create_on_a("\"copies\":\"a,b\"");
	CHECK_EQ(world_call_end(world_call_begin(a, "POST", "/v1/volumes/v/move", "{\"node\":\"b\"}"),
				UINT64_MAX, NULL),
		 200);
	fiber_sleep(NS_PER_S);
	disk_of(a)->stall_one_in = 1;
	disk_of(a)->stall_ns = 3 * NS_PER_S / 2;
	writer_start(b, 0);
	for (uint64_t until_ns = sim_now_ns(w.sim) + CANDOUR_NS; sim_now_ns(w.sim) < until_ns;
	     fiber_sleep(10 * NS_PER_MS)) {
		bool was_overdue = engines_waited_ns(b->engines, &id) >= NS_PER_S;
		bool is_named = was_overdue && says(c, WHY, "requests wait for a/a");
		CHECK(is_named || !was_overdue || engines_waited_ns(b->engines, &id) < NS_PER_S);
		asked += is_named;
	}
	CHECK(asked > 0);
	w.is_done = true;
}

TEST(a_slow_replica_is_named_also_just_after_one_of_its_calls_has_ended)
{
	scenario_run(many_calls_main);
}

static void crash_loop_main(void *arg)
{
	(void)arg;
	volume_create_on_a("\"pool\":\"a\"");
	for (unsigned i = 0; i < 20; i++) { /* a few quick restarts are no loop yet */
		machine_kill(a, 0);
		machine_start(a);
		fiber_sleep(300 * NS_PER_MS);
	}
	CHECK(says(c, WHY, "the daemon of its node, a, keeps restarting"));
	CHECK(says(c, "/v1/health/cluster", "its daemon keeps restarting"));
	says_within(CANDOUR_NS, WHY, "\"health\":\"healthy\"");
	w.is_done = true;
}

TEST(a_volume_is_not_healthy_between_the_crashes_of_its_node)
{
	scenario_run(crash_loop_main);
}

static bool b_crashes;

static void crashes_main(void *arg)
{
	(void)arg;
	for (; b_crashes; fiber_sleep(300 * NS_PER_MS)) {
		machine_kill(b, 0);
		machine_start(b);
	}
}

static int move_to_b(struct machine *asked, char **reply)
{
	return world_call_end(world_call_begin(asked, "POST", "/v1/volumes/v/move", "{\"node\":\"b\"}"),
			      UINT64_MAX, reply);
}

static void move_into_crash_loop_main(void *arg)
{
	char *reply;
	struct uuid id;
	(void)arg;
	CHECK_OK(uuid_parse(VOLUME_ID, &id));
	volume_create_on_a("\"copies\":\"a,b,c\"");
	const struct uuid b_id = b->node->id;
	const struct facts *facts = &a->node->meta->facts;
	b_crashes = true;
	fiber_spawn_big(rt_current(), "crashes", crashes_main, NULL);
	while (!facts_keeps_restarting(facts, &b_id))
		fiber_sleep(100 * NS_PER_MS);
	CHECK_EQ(move_to_b(a, &reply), 409);
	CHECK(strstr(reply, "the daemon of node b keeps restarting"));
	free(reply);

	/* Its last start has yet to count as a success, which the move waits for. */
	b_crashes = false;
	CHECK(facts_keeps_restarting(facts, &b_id));
	CHECK_EQ(move_to_b(a, NULL), 200);
	says_within(6 * CANDOUR_NS, WHY, "\"health\":\"healthy\"");
	const struct fact_volume *volume = facts_volume(facts, &id);
	CHECK(uuid_equal(&volume->home_id, &b_id));
	CHECK_EQ(volume->homes_lost, 0);
	w.is_done = true;
}

TEST(a_move_to_a_node_in_a_crash_loop_waits_for_its_end_or_is_refused)
{
	scenario_run(move_into_crash_loop_main);
}

static void rescue_into_crash_loop_main(void *arg)
{
	(void)arg;
	volume_create_on_a("\"copies\":\"a,b\"");
	const struct uuid a_id = a->node->id, b_id = b->node->id;
	b_crashes = true;
	fiber_spawn_big(rt_current(), "crashes", crashes_main, NULL);
	while (!facts_keeps_restarting(&c->node->meta->facts, &b_id))
		fiber_sleep(100 * NS_PER_MS);
	machine_kill(a, 0);
	while (node_is_alive(c->node, &a_id))
		fiber_sleep(10 * NS_PER_MS);
	CHECK_EQ(move_to_b(c, NULL), 200);
	b_crashes = false;
	machine_start(a);
	w.is_done = true;
}

TEST(a_crash_loop_does_not_hold_up_a_move_from_a_primary_that_is_gone)
{
	scenario_run(rescue_into_crash_loop_main);
}

static void move_to_the_dead_main(void *arg)
{
	char *reply;
	(void)arg;
	volume_create_on_a("\"copies\":\"a,b,c\"");
	const struct uuid b_id = b->node->id;
	fiber_sleep(CANDOUR_NS);
	machine_kill(b, 0);
	reach_ask(a->node, &b_id);
	reach_ask(c->node, &b_id);
	while (!reach_is_dead(a->node, &b_id)) {
		CHECK(node_is_alive(a->node, &b_id));
		fiber_sleep(10 * NS_PER_MS);
	}
	CHECK_EQ(move_to_b(a, &reply), 409);
	CHECK(strstr(reply, "node b is offline"));
	free(reply);
	w.is_done = true;
}

TEST(a_move_to_a_dead_daemon_is_refused_before_its_heartbeat_ends)
{
	scenario_run(move_to_the_dead_main);
}

static void half_dead_main(void *arg)
{
	(void)arg;
	volume_create_on_a("\"copies\":\"a,b\"");
	sim_net_degrade(c->sim_node, 1500, 0); /* it connects, and no reply gets through */
	CHECK(says(c, WHY, "its primary, a, is unreachable"));
	sim_net_degrade(c->sim_node, 0, 0);
	sim_net_degrade(a->sim_node, 0, 35);
	for (unsigned i = 0; i < 40; i++) {
		CHECK(says(c, WHY, "\"health\""));
		CHECK(says(c, STATUS, "\"health\""));
		CHECK(says(c, "/metrics", "oxbow_volume_health{"));
		fiber_sleep(40 * NS_PER_S); /* a node that was just unreachable is given less time */
	}
	w.is_done = true;
}

TEST(reports_come_within_five_seconds_while_a_node_loses_packets)
{
	scenario_run(half_dead_main);
}

static void full_pool_main(void *arg)
{
	(void)arg;
	volume_create_on_a("\"pool\":\"a\"");
	writer_start(a, 0);
	writer.fills = true;
	writer_await_error();
	CHECK_EQ(writer.err, OXE_NOSPC);
	CHECK(says(c, SHOW, "pool a/a is full"));
	w.is_done = true;
}

TEST(volume_show_names_a_full_pool_at_once)
{
	scenario_run(full_pool_main);
}

static void full_pool_in_outage_main(void *arg)
{
	(void)arg;
	volume_create_on_a("\"copies\":\"b\"");
	fiber_sleep(NS_PER_S);
	meta_memory_outage(w.store, 600 * NS_PER_S);
	machine_kill(b, 0);
	machine_start(b); /* without the records, it answers no question about its pool */
	writer_start(a, 0);
	writer.fills = true;
	writer_await_error();
	CHECK_EQ(writer.err, OXE_NOSPC);
	CHECK(says(c, WHY, "pool b/b is full"));
	w.is_done = true;
}

TEST(a_full_pool_is_named_although_its_node_started_without_the_metastore)
{
	scenario_run(full_pool_in_outage_main);
}

static void disk_returns_main(void *arg)
{
	(void)arg;
	volume_create_on_a("\"pool\":\"a\"");
	for (uint32_t reads_fail = 0; reads_fail <= 1; reads_fail++) {
		/* The first write to a checksum page would fail before it reaches the journal, and leave the pool open. */
		writer_start(a, 100 * NS_PER_MS);
		fiber_sleep((1 + reads_fail) * NS_PER_S);
		*disk_of(a) = (struct sim_disk_faults){
			.read_error_one_in = reads_fail, .write_error_one_in = 1, .flush_error_one_in = 1};
		writer_await_error();
		fiber_sleep(200 * NS_PER_S);
		CHECK(says(c, WHY, "PoolNotOpen"));
		*disk_of(a) = (struct sim_disk_faults){0};
		says_within(CANDOUR_NS, WHY, "\"health\":\"healthy\"");
	}
	w.is_done = true;
}

TEST(a_disk_that_works_again_after_minutes_serves_within_seconds)
{
	scenario_run(disk_returns_main);
}

/* The reply must come within the Progress bound. */
static void create_says(struct machine *m, const char *members, int status, const char *text)
{
	char body[200], *reply;
	snprintf(body, sizeof(body), "{\"size_bytes\":1048576,%s}", members);
	int got = world_call_end(world_call_begin(m, "POST", "/v1/volumes", body),
				 sim_now_ns(w.sim) + 10 * NS_PER_S, &reply);
	if (got != status || !strstr(reply, text))
		test_fail(__FILE__, __LINE__, "%s: %d %s", members, got, got > 0 ? reply : "");
	free(reply);
}

/* The disk is idle when it hangs, so only the first creation finds that out. */
static void hung_disk_check(struct machine *hung)
{
	fiber_sleep(NS_PER_S);
	disk_of(hung)->stall_one_in = 1;
	disk_of(hung)->stall_ns = 60 * NS_PER_S;
	create_says(a, "\"name\":\"v\",\"replicas\":3", 503, "its disk completes no requests");
	CHECK(!says(a, "/v1/volumes", "\"name\":\"v\""));
	create_says(a, "\"name\":\"v\",\"replicas\":3", 507, "1 is on a disk that completes no requests");
	create_says(a, "\"name\":\"two\",\"replicas\":2", 201, "");
	create_says(a, "\"name\":\"v\",\"replicas\":3,\"allow_degraded\":true", 201, "");
	create_says(hung, hung == a ? "\"name\":\"l\",\"pool\":\"a\"" : "\"name\":\"l\",\"pool\":\"b\"", 503,
		    "its disk completes no requests");
	disk_of(hung)->stall_one_in = 0;
	says_within(90 * NS_PER_S, WHY, "3 of 3 replicas are in sync");
	fiber_sleep(60 * NS_PER_S);
	CHECK(!says(hung, "/v1/pools", "CopiesUnknown"));
	CHECK(says(c, STATUS, "\"needs_attention\":false"));
	w.is_done = true;
}

static void hung_local_disk_main(void *arg)
{
	(void)arg;
	hung_disk_check(a);
}

static void hung_remote_disk_main(void *arg)
{
	(void)arg;
	hung_disk_check(b);
}

TEST(a_hung_disk_gets_no_new_replica_and_leaves_no_half_made_volume)
{
	scenario_run(hung_local_disk_main);
	scenario_run(hung_remote_disk_main);
}

static struct machine *hung_machine;

static void degraded_creation_main(void *arg)
{
	(void)arg;
	fiber_sleep(NS_PER_S);
	disk_of(hung_machine)->stall_one_in = 1;
	disk_of(hung_machine)->stall_ns = 60 * NS_PER_S;
	create_says(a, "\"name\":\"v\",\"replicas\":3,\"allow_degraded\":true", 201,
		    "2 of 3 replicas are in sync");
	disk_of(hung_machine)->stall_one_in = 0;
	says_within(90 * NS_PER_S, WHY, "3 of 3 replicas are in sync");
	says_within(60 * NS_PER_S, STATUS, "\"needs_attention\":false");
	w.is_done = true;
}

TEST(a_volume_that_may_start_degraded_does_so_if_it_is_the_first_to_find_a_disk_hung)
{
	for (hung_machine = a; hung_machine <= c; hung_machine++)
		scenario_run(degraded_creation_main);
}

static void firewalled_primary_main(void *arg)
{
	(void)arg;
	volume_create_on_a("\"copies\":\"a,b\"");
	writer_start(a, NS_PER_S);
	for (struct machine *m = b; m <= c; m++) {
		sim_net_cut(w.sim, a->sim_node, m->sim_node);
		sim_net_cut(w.sim, m->sim_node, a->sim_node);
	}
	fiber_sleep(30 * NS_PER_S);
	CHECK(says(c, WHY, "heartbeat has not ended"));
	CHECK(!says(c, WHY, "salvage"));
	machine_power_cut(a, 0);
	says_within(2 * CANDOUR_NS, WHY, "salvage");
	CHECK(!says(c, WHY, "heartbeat has not ended"));
	w.is_done = true;
}

TEST(no_salvage_is_advised_while_an_unreachable_primary_has_a_heartbeat)
{
	scenario_run(firewalled_primary_main);
}

/* Overwrites two thirds of the pool's size, again and again. */
static void cut_off_asker_main(void *arg)
{
	(void)arg;
	volume_create_on_a("\"pool\":\"a\"");
	says_within(CANDOUR_NS, WHY, "\"health\":\"healthy\"");
	/* Only a node with replicas elsewhere probes the others. */
	const char *body = "{\"name\":\"other\",\"size_bytes\":1048576,\"copies\":\"a,b,c\"}";
	CHECK_EQ(world_call_end(world_call_begin(c, "POST", "/v1/volumes", body), UINT64_MAX, NULL), 201);
	for (struct machine *m = a; m <= b; m++) {
		sim_net_cut(w.sim, c->sim_node, m->sim_node);
		sim_net_cut(w.sim, m->sim_node, c->sim_node);
	}
	bool was_cut_off = false;
	for (unsigned i = 0; i < 20; i++, fiber_sleep(NS_PER_S)) {
		was_cut_off |= reach_self(c->node).verdict == REACH_CUT_OFF;
		CHECK(!says(c, WHY, "is not replicated"));
	}
	CHECK(was_cut_off);
	w.is_done = true;
}

TEST(a_node_that_takes_itself_for_cut_off_does_not_vouch_for_a_local_volume_elsewhere)
{
	scenario_run(cut_off_asker_main);
}

static void overwriter_main(void *arg)
{
	struct engine *e;
	static _Alignas(RT_IO_ALIGN) uint8_t data[CLUSTER_BYTES] = {1};
	(void)arg;
	CHECK_OK(engine_open(a->engines, "v", &e));
	for (uint64_t at = 0;; at += CLUSTER_BYTES, fiber_sleep(10 * NS_PER_MS))
		CHECK_OK(engine_write(e, data, at % (18 * MiB), sizeof(data), 0));
}

static void rebuild_gives_way_main(void *arg)
{
	(void)arg;
	volume_create_on_a("\"copies\":\"a,b\"");
	CHECK_EQ(world_call_end(world_call_begin(a, "PUT", "/v1/jobs/rate", "{\"bytes_per_s\":65536}"),
				UINT64_MAX, NULL),
		 200);
	machine_kill(b, 0);
	fiber_spawn_big(a->rt, "overwriter", overwriter_main, NULL);
	fiber_sleep(8 * NS_PER_S);
	machine_start(b);
	says_within(4 * CANDOUR_NS, WHY, "its rebuild was stopped: an in-sync replica's pool is too full");
	says_within(CANDOUR_NS, WHY, "keeps what it has copied, and goes on by itself");
	CHECK(!says(c, WHY, "\"state\":\"failed\""));
	w.is_done = true;
}

TEST(a_rebuild_that_gave_way_does_not_blame_its_own_pool)
{
	scenario_run(rebuild_gives_way_main);
}

static void much_write(void *arg)
{
	struct engine *e;
	uint8_t *data = memset(mem_alloc_aligned(RT_IO_ALIGN, MiB), 2, MiB);
	(void)arg;
	CHECK_OK(engine_open(a->engines, "v", &e));
	for (uint64_t at = 8 * MiB; at < 12 * MiB; at += MiB)
		CHECK_OK(engine_write(e, data, at, MiB, VOL_FUA));
	engine_close(e);
	free(data);
}

static void first_block_check(void *arg)
{
	struct engine *e;
	_Alignas(RT_IO_ALIGN) uint8_t block[BLOCK_BYTES];
	(void)arg;
	CHECK_OK(engine_open(a->engines, "v", &e));
	CHECK_OK(engine_read(e, block, 0, sizeof(block)));
	CHECK_EQ(block[0], 1);
	engine_close(e);
}

static void rebuilding_removal_main(void *arg)
{
	(void)arg;
	volume_create_on_a("\"copies\":\"a,b\"");
	writer_start(a, 600 * NS_PER_S);
	fiber_sleep(30 * NS_PER_S); /* its write intent is cleared, so the rebuild will not look at it */
	machine_kill(b, 0);
	rt_call(a->rt, much_write, NULL);
	written_blocks_damage(a);
	disk_of(b)->stall_one_in = 1;
	disk_of(b)->stall_ns = 300 * NS_PER_MS;
	machine_start(b);
	says_within(8 * CANDOUR_NS, WHY, "\"health\":\"rebuilding\"");
	CHECK_EQ(world_call_end(world_call_begin(a, "DELETE", "/v1/volumes/v/copies/b", NULL), UINT64_MAX,
				NULL),
		 200);
	rt_call(a->rt, first_block_check, NULL);
	w.is_done = true;
}

TEST(a_rebuilding_replica_that_is_removed_first_supplies_the_blocks_that_only_it_has)
{
	scenario_run(rebuilding_removal_main);
}

static void first_block_fails(void *arg)
{
	struct engine *e;
	_Alignas(RT_IO_ALIGN) uint8_t block[BLOCK_BYTES];
	(void)arg;
	CHECK_OK(engine_open(a->engines, "v", &e));
	CHECK_ERR(engine_read(e, block, 0, sizeof(block)), OXE_IO);
	engine_close(e);
}

static void damaged_read_main(void *arg)
{
	(void)arg;
	volume_create_on_a("\"copies\":\"a\"");
	writer_start(a, 600 * NS_PER_S);
	fiber_sleep(30 * NS_PER_S);
	written_blocks_damage(a);
	CHECK(says(c, WHY, "\"health\":\"healthy\""));
	rt_call(a->rt, first_block_fails, NULL);
	says_within(CANDOUR_NS, WHY, "it has damaged blocks");
	w.is_done = true;
}

TEST(a_volume_is_not_healthy_once_a_read_has_met_a_lost_block)
{
	scenario_run(damaged_read_main);
}

/* A second call undoes it. */
static void map_pages_flip(struct machine *m)
{
	struct sim_disk *disk = sim_disk_find(m->sim_node, WORLD_DISK_PATH);
	struct page_header_disk header;
	for (uint64_t at = PAGE_BYTES; at < w.options.disk_bytes; at += PAGE_BYTES) {
		sim_disk_peek(disk, &header, sizeof(header), at);
		if (header.kind == PAGE_BLOCKS && le64_get(header.page) == at / PAGE_BYTES)
			sim_disk_flip_bit(disk, at + PAGE_HEADER_BYTES, 0);
	}
}

static void first_block_read(void *err)
{
	struct engine *e;
	_Alignas(RT_IO_ALIGN) uint8_t block[BLOCK_BYTES];
	CHECK_OK(engine_open(a->engines, "v", &e));
	*(int *)err = engine_read(e, block, 0, sizeof(block));
	engine_close(e);
}

static void damaged_map_main(void *arg)
{
	int err;
	(void)arg;
	volume_create_on_a("\"pool\":\"a\"");
	writer_start(a, NS_PER_S);
	fiber_sleep(NS_PER_S);
	writer.stops = true;
	fiber_sleep(2 * NS_PER_S);
	/* Each begins with a checkpoint. After these, the journal cannot make the map again. */
	for (unsigned i = 0; i < 3; i++)
		CHECK_EQ(world_call_end(world_call_begin(a, "POST", "/v1/pools/a/check", NULL), UINT64_MAX,
					NULL),
			 200);
	machine_kill(a, 0);
	map_pages_flip(a);
	machine_start(a);
	fiber_sleep(30 * NS_PER_S);
	rt_call(a->rt, first_block_read, &err);
	CHECK_ERR(err, OXE_CORRUPT);
	says_within(CANDOUR_NS, WHY, "\"health\":\"faulted\"");
	CHECK(says(c, WHY, "oxbow pool check ") && says(c, STATUS, "DataLost"));
	CHECK(says(a, "/v1/volumes/v", "\"is_damaged\":true"));

	map_pages_flip(a); /* the disk had only misread it */
	rt_call(a->rt, first_block_read, &err);
	CHECK_OK(err);
	says_within(CANDOUR_NS, WHY, "\"health\":\"healthy\"");
	w.is_done = true;
}

TEST(a_local_volume_is_faulted_while_a_page_of_its_block_map_is_damaged)
{
	scenario_run(damaged_map_main);
}

static void stuck_reader_main(void *arg)
{
	(void)arg;
	volume_create_on_a("\"pool\":\"a\"");
	writer_start(a, 600 * NS_PER_S);
	fiber_sleep(30 * NS_PER_S);
	disk_of(a)->read_error_one_in = 1;
	for (unsigned i = 0; i < 4; i++, fiber_sleep(NS_PER_S))
		rt_call(a->rt, first_block_fails, NULL);
	CHECK(says(c, WHY, "the disk of a/a returns I/O errors"));
	w.is_done = true;
}

TEST(a_failing_disk_is_named_although_its_client_repeats_a_single_read)
{
	scenario_run(stuck_reader_main);
}

/* Returns a minute after the scrub has ended, if the request had to give up. */
static int slow_removal_ask(void)
{
	struct world_call *call = world_call_begin(a, "DELETE", "/v1/volumes/v/copies/b", NULL);
	fiber_sleep(NS_PER_MS);
	world_call_end(world_call_begin(a, "POST", "/v1/volumes/v/scrub", "{\"bytes_per_s\":1}"), UINT64_MAX,
		       NULL);
	char *reply;
	int status = world_call_end(call, UINT64_MAX, &reply);
	CHECK(status != 503 || strstr(reply, "\"reason\":\"VerifyingReplicas\""));
	free(reply);
	if (status != 503)
		return status;
	world_call_end(world_call_begin(a, "POST", "/v1/volumes/v/scrub", "{\"bytes_per_s\":0}"), UINT64_MAX,
		       NULL);
	fiber_sleep(60 * NS_PER_S);
	return status;
}

static void late_removal_main(void *arg)
{
	(void)arg;
	volume_create_on_a("\"copies\":\"a,b\"");
	writer_start(a, 600 * NS_PER_S);
	rt_call(a->rt, much_write, NULL);
	fiber_sleep(30 * NS_PER_S);
	disk_of(a)->bytes_per_s = 20 * MiB; /* so that the scrub cannot end before it is throttled */
	CHECK_EQ(slow_removal_ask(), 503);
	written_blocks_damage(a);
	CHECK_EQ(slow_removal_ask(), 503); /* the first result has expired */
	CHECK_EQ(slow_removal_ask(), 200); /* the second has not */
	rt_call(a->rt, first_block_check, NULL);
	w.is_done = true;
}

TEST(a_removal_that_is_repeated_late_verifies_again_but_not_for_ever)
{
	scenario_run(late_removal_main);
}
