/*
 * manager_sim_test.c: a whole node, simulated, whose manager leads a cluster that is only on record: nodes, pools and volumes that others would serve. So
 * there may be ten thousand, and each step of those others is the test's.
 *
 * OXBOW_NODES=N OXBOW_VOLUMES=N: what a change costs among so many.
 */
#include "base/test.h"
#include "doubles/facts_double.h"
#include "doubles/nodes_double.h"

#include <malloc.h>
#include <stdio.h>
#include <time.h>

#define NODE	     2u	 /* the first of three; 1 is nobody */
#define POOL	     12u /* and of theirs */
#define FIRST_VOLUME 100u
#define FILLS	     8u /* at a time, in the whole cluster */
#define SOON_NS	     (2 * NS_PER_S)

/* The way of the test to the record. */
static struct meta *meta;
static uint64_t revision;

static void record_put(void *ctx, const char *key, const void *value, size_t len_bytes)
{
	(void)ctx;
	CHECK_OK(value ? meta_put(meta, key, value, len_bytes, META_ANY, 0, &revision)
		       : meta_delete(meta, key, META_ANY, &revision));
}

static const struct facts_double records = {.put = record_put};

/* With copies in the first so many pools: members, but for the third. */
static void volume_put_with(uint32_t number, uint32_t copies, enum view_role third, uint64_t size_bytes)
{
	facts_double_volume(&records,
			    &(struct facts_double_volume){.number = FIRST_VOLUME + number,
							  .home = NODE + number % 2,
							  .size_bytes = size_bytes,
							  .wish = {.replicas = 3, .tags = "ssd"},
							  .placed = {POOL, POOL + 1, POOL + 2},
							  .placed_count = copies,
							  .roles = {VIEW_MEMBER, VIEW_MEMBER, third}});
}

static void volume_put(uint32_t number, uint32_t copies)
{
	volume_put_with(number, copies, VIEW_MEMBER, 0);
}

/* Until the node's manager has seen what was put last. */
static void catch_up(void)
{
	while (node_facts_revision(w.machines[0].node) < revision)
		fiber_sleep(NS_PER_MS);
	fiber_sleep(NS_PER_MS);
}

/* Three nodes with a pool each, and one that runs, whose pool nobody wants. */
static void cluster_begin(void *rt)
{
	meta = meta_memory_client(w.store, rt);
	for (uint32_t i = 0; i < 3; i++) {
		facts_double_node(&records, NODE + i, DUTY_SERVES);
		facts_double_pool(&records, POOL + i, NODE + i, "ssd", false, false);
	}
	fiber_sleep(60 * NS_PER_S);
	catch_up();
}

static void run(void (*fn)(void *rt))
{
	struct sim_node *director = world_begin(1, 1);
	fiber_spawn_big(sim_node_rt(director), "test", fn, sim_node_rt(director));
	world_end(director);
}

/* ---- who waited is seen to ------------------------------------------------------------------------------------------------------- */

/* How many copies a volume is to have by what the manager decided. */
static uint32_t placed(uint32_t number)
{
	const struct uuid id = facts_double_id(FIRST_VOLUME + number);
	return facts_volume(node_facts(w.machines[0].node), &id)->placed_count;
}

static uint32_t given(uint32_t count)
{
	uint32_t found = 0;
	for (uint32_t i = 0; i < count; i++)
		found += placed(i) == 3;
	return found;
}

static const char *reason(uint32_t number)
{
	static struct node_condition c;
	const struct uuid id = facts_double_id(FIRST_VOLUME + number);
	return manager_condition(w.machines[0].manager, &id, &c) ? c.reason : "";
}

static void room_main(void *rt)
{
	cluster_begin(rt);
	volume_put_with(0, 3, VIEW_MEMBER, 2 * GiB - 100 * MiB);
	volume_put_with(1, 2, VIEW_MEMBER, 64 * MiB);
	volume_put_with(2, 2, VIEW_MEMBER, 64 * MiB);
	fiber_sleep(SOON_NS);
	CHECK(placed(1) + placed(2) == 5);
	uint32_t poor = placed(1) == 2 ? 1 : 2;
	CHECK_STR(reason(poor), "NoPool");
	facts_double_volume_gone(&records, FIRST_VOLUME);
	fiber_sleep(SOON_NS);
	CHECK(placed(poor) == 3 && !*reason(poor));
	w.is_done = true;
}

TEST(a_volume_that_found_no_room_is_given_its_copy_when_another_one_has_gone)
{
	run(room_main);
}

static void turn_main(void *rt)
{
	cluster_begin(rt);
	for (uint32_t i = 0; i < FILLS + 2; i++)
		volume_put(i, 2);
	fiber_sleep(SOON_NS);
	CHECK_EQ(given(FILLS + 2), FILLS);
	CHECK_STR(reason(FILLS), "FillQueued");
	volume_put(0, 3); /* it is filled */
	fiber_sleep(SOON_NS);
	CHECK_EQ(given(FILLS + 2), FILLS + 1);
	CHECK(placed(FILLS) == 3 && placed(FILLS + 1) == 2);
	for (uint32_t i = 1; i <= FILLS; i++)
		volume_put_with(i, 3, VIEW_JOINING, 0); /* and the others are not, for ever */
	fiber_sleep(SOON_NS);
	CHECK_EQ(placed(FILLS + 1), 2);
	fiber_sleep(REPLACE_NS);
	CHECK_EQ(given(FILLS + 2), FILLS + 2);
	w.is_done = true;
}

TEST(the_next_in_the_queue_is_given_its_copy_when_one_has_come_or_has_not_for_too_long)
{
	run(turn_main);
}

static void rebuilds_max_put(unsigned count)
{
	char value[64];
	const int len = snprintf(value, sizeof(value), "{\"format\":1,\"rebuilds_max\":%u}", count);
	record_put(NULL, "background/cluster", value, (size_t)len);
	fiber_sleep(SOON_NS);
}

static void danger_main(void *rt)
{
	cluster_begin(rt);
	rebuilds_max_put(1);
	for (uint32_t i = 0; i < 4; i++)
		volume_put(i, 2);
	fiber_sleep(SOON_NS);
	volume_put(4, 1);
	volume_put(6, 1);
	fiber_sleep(SOON_NS);
	CHECK(given(4) == 1 && placed(4) == 1 && placed(6) == 1);
	volume_put(0, 3);
	fiber_sleep(SOON_NS);
	CHECK(given(4) == 1 && placed(4) == 2 && placed(6) == 1);
	volume_put(4, 3);
	fiber_sleep(SOON_NS);
	CHECK(given(4) == 1 && placed(6) == 2);
	rebuilds_max_put(3);
	CHECK_EQ(given(4), 3);
	w.is_done = true;
}

TEST(as_many_volumes_are_rebuilt_as_is_set_and_the_most_endangered_go_first)
{
	run(danger_main);
}

static void one_look_main(void *rt)
{
	cluster_begin(rt);
	rebuilds_max_put(1);
	facts_double_pool(&records, POOL + 1, NODE + 1, "hdd", false, false);
	facts_double_pool(&records, POOL + 2, NODE + 2, "hdd", false, false);
	volume_put(0, 2);
	volume_put(2, 1);
	fiber_sleep(SOON_NS);
	CHECK(placed(0) == 2 && placed(2) == 1);
	facts_double_pool(&records, POOL + 2, NODE + 2, "ssd", false, false);
	fiber_sleep(SOON_NS);
	CHECK(placed(0) == 2 && placed(2) == 2);
	CHECK_STR(reason(0), "FillQueued");
	w.is_done = true;
}

TEST(a_new_pool_goes_to_the_most_endangered_volume_first)
{
	run(one_look_main);
}

static void in_vain_main(void *rt)
{
	struct facts_double_volume v = {.number = FIRST_VOLUME,
					.home = NODE,
					.wish = {.replicas = 2, .tags = "ssd"},
					.placed = {POOL, POOL + 1},
					.placed_count = 2,
					.roles = {VIEW_MEMBER, VIEW_JOINING}};
	cluster_begin(rt);
	facts_double_volume(&records, &v);
	fiber_sleep(2 * REPLACE_NS); /* a long filling is no absence */
	for (uint32_t i = 0; i < 5; i++) {
		CHECK_EQ(placed(0), 2);
		v.roles[1] = i % 2 ? VIEW_JOINING : VIEW_ABSENT;
		facts_double_view(&records, &v);
		fiber_sleep(REPLACE_NS * 2 / 5);
	}
	CHECK_EQ(placed(0), 3);
	w.is_done = true;
}

TEST(a_copy_that_begins_to_join_again_and_again_is_replaced_like_one_that_stays_away)
{
	run(in_vain_main);
}

static void lingers_main(void *rt)
{
	struct manager_stats stats;
	cluster_begin(rt);
	facts_double_volume(&records,
			    &(struct facts_double_volume){
				    .number = FIRST_VOLUME,
				    .home = NODE,
				    .wish = {.replicas = 1, .locality = LOCALITY_STRICT, .tags = "ssd"},
				    .placed = {POOL + 1, POOL},
				    .placed_count = 2,
				    .roles = {VIEW_MEMBER, VIEW_ABSENT}});
	fiber_sleep(REPLACE_NS + SOON_NS);
	manager_stats(w.machines[0].manager, &stats);
	CHECK_EQ(stats.changes, 1);
	w.is_done = true;
}

TEST(a_copy_that_was_given_up_is_not_placed_again_while_it_lingers_in_the_view)
{
	run(lingers_main);
}

static uint64_t volume_revision(uint32_t number)
{
	const struct uuid id = facts_double_id(FIRST_VOLUME + number);
	return facts_volume(node_facts(w.machines[0].node), &id)->revision;
}

static void recent_first_main(void *rt)
{
	enum { COUNT = 200, USED = COUNT / 2 };
	struct facts_double_volume v = {.home = NODE,
					.wish = {.replicas = 3, .tags = "ssd"},
					.placed = {POOL, POOL + 1, POOL + 2},
					.placed_count = 3,
					.roles = {VIEW_MEMBER, VIEW_MEMBER, VIEW_MEMBER}};
	const struct uuid node_id = facts_double_id(NODE);
	char key[FACT_KEY_SIZE];
	cluster_begin(rt);
	for (v.number = FIRST_VOLUME; v.number < FIRST_VOLUME + COUNT; v.number++)
		facts_double_volume(&records, &v);
	v.number = FIRST_VOLUME + USED;
	facts_double_view(&records, &v);
	fact_key(key, "alive", &node_id);
	record_put(NULL, key, NULL, 0);
	fiber_sleep(2 * FAIL_OVER_NS);
	CHECK_EQ(facts_load(node_facts(w.machines[0].node), &node_id)->homes, 0);
	uint32_t earlier = 0;
	for (uint32_t i = 0; i < COUNT; i++)
		earlier += volume_revision(i) < volume_revision(USED);
	CHECK(earlier < COUNT / 5); /* several are changed at once */
	w.is_done = true;
}

TEST(the_volumes_that_were_written_last_fail_over_first)
{
	run(recent_first_main);
}

/* ---- what a change costs ---------------------------------------------------------------------------------------------------------------- */

#define CHANGES	    200u
#define LARGE_NODES 1000000u /* the number of the first; its pool's is twice that */

static struct {
	uint32_t nodes, volumes;
} large;

static double cpu_us(void)
{
	struct timespec t;
	clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &t);
	return (double)t.tv_sec * 1e6 + (double)t.tv_nsec / 1e3;
}

static struct manager_stats stats_now(void)
{
	struct manager_stats s;
	manager_stats(w.machines[0].manager, &s);
	CHECK(s.leads);
	return s;
}

/* Every node is the primary of as many, and shares them with all the others. */
static void large_volume_put(uint32_t number)
{
	uint32_t first = number % large.nodes, step = 1 + number / large.nodes % ((large.nodes - 1) / 2);
	struct facts_double_volume v = {.number = FIRST_VOLUME + number,
					.home = LARGE_NODES + first,
					.size_bytes = 4 * KiB,
					.wish = {.replicas = 3, .tags = "ssd"},
					.placed_count = 3,
					.roles = {VIEW_MEMBER, VIEW_MEMBER, VIEW_MEMBER}};
	for (uint32_t i = 0; i < 3; i++)
		v.placed[i] = 2 * LARGE_NODES + (first + i * step) % large.nodes;
	facts_double_volume(&records, &v);
}

/* What a node does at every start. */
static void table_measure(void)
{
	struct facts table;
	uint64_t read_revision;
	size_t before_bytes = mallinfo2().uordblks;
	double began_us = cpu_us();
	facts_init(&table);
	CHECK_OK(node_facts_read(w.machines[0].node, meta, &table, &read_revision));
	printf("   table = %.1f MiB\n", (double)(mallinfo2().uordblks - before_bytes) / MiB);
	printf("   reading it = %.0f ms\n", (cpu_us() - began_us) / 1000);
	facts_clear(&table);
}

/* A manager that is behind examines several changes at once, and the counts below are for one at a time. */
static void examination_await(uint64_t volumes_before)
{
	catch_up();
	for (unsigned ms = 0; stats_now().volumes == volumes_before; ms++) {
		CHECK(ms < 5000);
		fiber_sleep(NS_PER_MS);
	}
}

static void large_main(void *rt)
{
	const struct uuid node_id = facts_double_id(LARGE_NODES);
	cluster_begin(rt);
	for (uint32_t i = 0; i < large.nodes; i++) {
		facts_double_node(&records, LARGE_NODES + i, DUTY_SERVES);
		facts_double_pool(&records, 2 * LARGE_NODES + i, LARGE_NODES + i, "ssd", false, false);
	}
	for (uint32_t i = 0; i < large.volumes; i++) {
		large_volume_put(i);
		/* A node that is behind the store's history starts anew, and stops leading. */
		if (i % 100 == 99)
			catch_up();
	}
	catch_up();
	table_measure();

	uint64_t before = stats_now().volumes;
	double began_us = cpu_us();
	for (uint32_t i = 0; i < CHANGES; i++) {
		uint64_t volumes = stats_now().volumes;
		large_volume_put(i * 7919 % large.volumes);
		examination_await(volumes);
	}
	printf("   a change of a volume = %.0f us\n", (cpu_us() - began_us) / CHANGES);
	uint64_t examined = stats_now().volumes - before;
	CHECK(examined >= CHANGES && examined <= 2 * CHANGES); /* its record, and its view */

	const struct fact_load load = *facts_load(node_facts(w.machines[0].node), &node_id);
	CHECK(load.use_count <= 4 * large.volumes / large.nodes);
	before = stats_now().volumes;
	began_us = cpu_us();
	for (uint32_t i = 0; i < CHANGES; i++) {
		uint64_t volumes = stats_now().volumes;
		facts_double_node(&records, LARGE_NODES, i % 2 ? DUTY_SERVES : DUTY_CORDONED);
		examination_await(volumes);
	}
	printf("   a change of a node = %.0f us\n", (cpu_us() - began_us) / CHANGES);
	printf("   it concerns = %u volumes\n", load.use_count);
	CHECK_EQ(stats_now().volumes - before, CHANGES * load.use_count);
	CHECK_EQ(stats_now().changes, 0);

	char key[FACT_KEY_SIZE];
	fact_key(key, "alive", &node_id);
	began_us = cpu_us();
	record_put(NULL, key, NULL, 0);
	fiber_sleep(2 * FAIL_OVER_NS);
	printf("   its death = %.0f ms\n", (cpu_us() - began_us) / 1000);
	CHECK_EQ(stats_now().changes, load.homes);
	CHECK_EQ(facts_load(node_facts(w.machines[0].node), &node_id)->homes, 0);
	w.is_done = true;
}

TEST(in_a_large_cluster_only_the_volumes_that_a_change_concerns_are_examined)
{
	const char *nodes = getenv("OXBOW_NODES"), *volumes = getenv("OXBOW_VOLUMES");
	large.nodes = nodes ? (uint32_t)strtoul(nodes, NULL, 10) : 20;
	large.volumes = volumes ? (uint32_t)strtoul(volumes, NULL, 10) : 1000;
	CHECK(large.nodes >= 3 && large.volumes >= large.nodes && large.volumes < LARGE_NODES - FIRST_VOLUME);
	run(large_main);
}
