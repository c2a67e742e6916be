/* quorum_sim_test.c: the majority rule (V22) and the minimum of in-sync replicas (V23), on whole nodes. Node a is the first primary of v. */
#include "doubles/scenario.h"

#define BLOCKS	  256u
#define OUTAGE_NS (60 * NS_PER_S)
#define WHY	  VOLUME "/why?all=true"

static struct machine *const a = &w.machines[0], *const b = &w.machines[1], *const c = &w.machines[2];
static struct content content;

static int block_write(struct engine *e, void *ctx)
{
	(void)ctx;
	uint8_t *block = memset(mem_alloc_aligned(RT_IO_ALIGN, POOL_BLOCK_BYTES), 0, POOL_BLOCK_BYTES);
	int err = engine_write(e, block, 0, POOL_BLOCK_BYTES, 0);
	free(block);
	return err;
}

static void writer_main(void *has_ended)
{
	*(bool *)has_ended = client_run(a, "v", block_write, NULL) == 0;
}

/* False: it still waits. */
static bool a_write_ends(void)
{
	static bool has_ended;
	has_ended = false;
	fiber_spawn_big(rt_current(), "writer", writer_main, &has_ended);
	for (uint64_t until_ns = sim_now_ns(w.sim) + OUTAGE_NS / 4;
	     !has_ended && sim_now_ns(w.sim) < until_ns;)
		fiber_sleep(10 * NS_PER_MS);
	return has_ended;
}

/* The first block stays zero, whatever becomes of a_write_ends(). */
static void version_write(uint32_t version)
{
	content_set(&content, 1, BLOCKS - 1, version);
	content_write("v", &content);
}

static void begin(const char *settings)
{
	content = (struct content){0};
	AWAIT(call(a, "POST", "/v1/volumes", "{\"name\":\"v\",\"id\":\"" ID(1) "\",\"size_bytes\":%u,%s}",
		   BLOCKS * POOL_BLOCK_BYTES, settings) /
		      100 ==
	      2);
	version_write(1);
}

static uint32_t recorded_on(const struct machine *m)
{
	const struct facts *facts = node_facts(m->node);
	const struct fact_view *view = facts_view(facts, &facts_volume_named(facts, "v")->id);
	uint32_t count = 0;
	for (uint32_t i = 0; i < view->count; i++)
		count += view->roles[i] == VIEW_MEMBER;
	return count;
}

static bool says(struct machine *m, const char *path, const char *text)
{
	return call(m, "GET", path, "%s", "") == 200 && strstr(scenario.reply, text);
}

/* ---- the majority rule ---- */

static void c_is_left_behind(const char *settings)
{
	begin(settings);
	EXPECT(says(a, VOLUME, "\"quorum\":\"majority\""));
	meta_memory_outage(w.store, OUTAGE_NS);
	const uint64_t began_ns = sim_now_ns(w.sim);
	machine_kill(c, 0); /* it keeps its cache, so nothing but the rule speaks against it later */
	version_write(2);
	EXPECT(sim_now_ns(w.sim) - began_ns < OUTAGE_NS / 2 && recorded_on(a) == 3);
}

static void power_loss(void)
{
	begin("\"replicas\":3");
	fiber_sleep(scenario.variant * 700 * NS_PER_MS); /* some meet the swap of the progress mark */
	meta_memory_outage(w.store, OUTAGE_NS);
	machine_power_cut(c, 0);
	const uint64_t began_ns = sim_now_ns(w.sim);
	EXPECT(a_write_ends() && sim_now_ns(w.sim) - began_ns <= 5 * NS_PER_S);
	version_write(2);
	AWAIT(recorded_on(a) == 2);
	machine_start(c);
	AWAIT(recorded_on(a) == 3);
	EXPECT(export_holds("v", &content));
}

TEST(writes_go_on_within_five_simulated_seconds_of_losing_the_metastore_and_a_replica)
{
	scenario_play(power_loss, 3);
}

static void successor(void)
{
	c_is_left_behind("\"replicas\":3");
	machine_kill(a, 0);
	machine_kill(b, 0);
	machine_start(c);
	AWAIT(says(c, WHY, "NoMajority"));
	fiber_sleep(OUTAGE_NS);
	EXPECT(says(c, WHY, "NoMajority") && strstr(scenario.reply, "oxbow volume salvage v --pool c"));
	if (scenario.variant == 0) {
		machine_start(b);
	} else {
		must("POST", VOLUME "/salvage", "{\"pool\":\"c\",\"accept_loss\":true}");
		content_set(&content, 1, BLOCKS - 1, 1);
	}
	EXPECT(export_holds("v", &content));
}

TEST(a_replica_that_was_left_behind_waits_for_a_majority_or_a_salvage)
{
	scenario_play(successor, 2);
}

/* From variant 1 on, the disk hangs for longer than the request waits for the volume. From variant 2 on, the daemon restarts
 * meanwhile. In variant 3 the volume was once reverted. */
static void salvage_after_growth(void)
{
	begin("\"replicas\":3");
	if (scenario.variant == 3) {
		must("POST", VOLUME "/snapshots", "{\"name\":\"s\"}");
		must("POST", VOLUME "/revert", "{\"snapshot\":\"s\"}");
	}
	machine_kill(c, 0);
	must("PATCH", VOLUME, "{\"size_bytes\":%u}", 2 * BLOCKS * POOL_BLOCK_BYTES);
	machine_kill(a, 0);
	machine_kill(b, 0);
	machine_start(c);
	AWAIT(says(c, WHY, "oxbow volume move"));
	must("POST", VOLUME "/move", "{\"node\":\"c\"}");
	AWAIT(says(c, WHY, "oxbow volume salvage v --pool c"));
	struct sim_disk_faults *disk = sim_disk_faults(sim_disk_find(c->sim_node, WORLD_DISK_PATH));
	disk->stall_one_in = scenario.variant > 0;
	disk->stall_ns = OUTAGE_NS;
	must("POST", VOLUME "/salvage", "{\"pool\":\"c\",\"accept_loss\":true}");
	disk->stall_one_in = 0;
	if (scenario.variant >= 2) {
		machine_kill(c, 0);
		machine_start(c);
	}
	struct content found;
	AWAIT(client_run(c, "v", content_read, &found) == 0 && found.block_count == 2 * BLOCKS);
	EXPECT(content_matches(&found, &content));
}

TEST(a_salvaged_replica_that_missed_a_growth_is_grown_however_late_it_serves)
{
	scenario_play(salvage_after_growth, 4);
}

/* The restored record is from before the revert. In variant 1 only the replicas remember the revert. */
static void revert_after_growth(void)
{
	begin("\"replicas\":3");
	must("POST", VOLUME "/snapshots", "{\"name\":\"s\"}");
	must("PATCH", VOLUME, "{\"size_bytes\":%u}", 2 * BLOCKS * POOL_BLOCK_BYTES);
	const uint64_t revision = meta_memory_revision(w.store);
	must("POST", VOLUME "/revert", "{\"snapshot\":\"s\"}");
	version_write(2);
	for (uint32_t i = 0; scenario.variant && i < w.machine_count; i++)
		machine_kill(&w.machines[i], 0);
	meta_memory_outage(w.store, NS_PER_S);
	meta_memory_restore(w.store, revision);
	for (uint32_t i = 0; scenario.variant && i < w.machine_count; i++)
		machine_start(&w.machines[i]);
	fiber_sleep(OUTAGE_NS);
	struct content found;
	client_insist("v", content_read, &found);
	EXPECT(found.block_count == 2 * BLOCKS);
}

TEST(a_reverted_volume_keeps_its_size_through_a_restore_of_the_metastore)
{
	scenario_play(revert_after_growth, 2);
}

static void minority(void)
{
	c_is_left_behind("\"replicas\":3,\"min_in_sync\":1");
	machine_kill(b, 0);
	EXPECT(!a_write_ends());
	AWAIT(recorded_on(a) == 1);
	AWAIT(says(a, "/v1/health/cluster", "\"writes_to_one_replica\":true"));
	EXPECT(export_holds("v", &content));
}

TEST(going_below_a_majority_needs_the_metastore)
{
	scenario_play(minority, 1);
}

static void override(void)
{
	begin("\"replicas\":3,\"min_in_sync\":1");
	must("PATCH", VOLUME "/wish", "{\"quorum\":\"metastore\"}");
	AWAIT(says(c, VOLUME, "\"quorum\":\"metastore\""));
	machine_kill(a, 0);
	machine_kill(b, 0);
	EXPECT(export_holds("v", &content));
}

TEST(without_the_rule_the_last_replica_takes_over)
{
	scenario_play(override, 1);
}

/* ---- the minimum ---- */

static void minimum(void)
{
	begin("\"replicas\":3,\"min_in_sync\":2");
	machine_kill(b, 0);
	version_write(2);
	machine_kill(c, 0);
	EXPECT(!a_write_ends() && recorded_on(a) == 2);
	AWAIT(says(a, WHY, "oxbow volume set v --min-in-sync 1"));
	switch (scenario.variant) {
	case 0:
		machine_start(c);
		break;
	case 1: /* b is rebuilt while c stays in the set */
		machine_start(b);
		break;
	case 2: /* the same under another primary */
		machine_kill(a, 0);
		machine_start(b);
		machine_start(c);
		break;
	case 3: /* the rebuild is cut short, and c has to take over */
	case 4: /* c returns during a long rebuild */
		EXPECT(call(a, "PUT", "/v1/jobs/rate", "{\"bytes_per_s\":65536}") / 100 == 2);
		machine_start(b);
		AWAIT(says(a, VOLUME, "\"joining\""));
		EXPECT(recorded_on(a) == 2);
		if (scenario.variant == 3)
			EXPECT(!a_write_ends() && says(a, WHY, "when the rebuild ends"));
		if (scenario.variant == 3)
			machine_kill(a, 0);
		machine_start(c);
		break;
	default:
		must("PATCH", VOLUME "/wish", "{\"min_in_sync\":1}");
	}
	EXPECT(export_holds("v", &content));
	version_write(3);
}

TEST(writes_wait_for_the_minimum_until_a_replica_returns_or_is_rebuilt_or_it_is_lowered)
{
	scenario_play(minimum, 6);
}

static void replacement(void)
{
	begin("\"copies\":\"a,b\",\"min_in_sync\":2");
	EXPECT(call(a, "DELETE", VOLUME "/copies/b", "%s", "") == 409 &&
	       strstr(scenario.reply, "minimum of 2"));
	const bool is_manual = scenario.variant >= 2;
	if (!is_manual)
		must("PATCH", VOLUME "/wish", "{\"replicas\":2}");
	machine_kill(scenario.variant % 2 ? a : b, 0);
	fiber_sleep(8 * OUTAGE_NS); /* most of --replace-after */
	if (is_manual)
		must("PUT", VOLUME "/copies/c", "%s", "");
	version_write(2);
	EXPECT(recorded_on(c) == 2 && export_holds("v", &content));
}

TEST(a_dead_replica_that_the_minimum_keeps_in_the_set_is_replaced)
{
	scenario_play(replacement, 4);
}
