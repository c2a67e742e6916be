/* meta_log_test.c: the log form in the simulator: the contract, its invariants L1 to L6 under faults, and its stored form. */
#include "control/meta/log/meta_log_format.h"

#include "base/base64.h"
#include "base/test.h"
#include "doubles/log_objects_double.h"
#include "meta/meta_chaos_contract.h"
#include "meta/meta_contract.h"
#include "sim/sim.h"

#include <stdio.h>

#define CLIENTS 5u
#define CROWD	50u
#define TTL_S	3u
#define KEEP_NS (2250 * NS_PER_MS) /* how often a node renews */

/* ---- the world ---------------------------------------------------------------------------------------------------------------- */

static struct world {
	struct objects store;
	struct objects_link *links[CROWD]; /* a world begins with CLIENTS */
	struct meta_log_options options;
	struct rt_group fibers;
	uint64_t seed;
	void (*scenario)(void);
	bool is_done, is_over;
	unsigned violations;
	/* For the counter. */
	unsigned done, in_doubt;
	/* For leases: until when each holder is sure of its key. */
	uint64_t sure_until_ns[CROWD];
} w;

static uint64_t now_ns(void)
{
	return rt_now_exact_ns(rt_current());
}

static uint64_t draw(uint64_t bound)
{
	return prng_below(&w.store.rng, bound);
}

static struct meta *client(unsigned i)
{
	return w.links[i]->meta;
}

static void client_reopen(unsigned i)
{
	uint32_t fault_one_in = w.links[i]->fault_one_in;
	meta_close(client(i));
	w.links[i] = objects_client(&w.store, &w.options);
	w.links[i]->fault_one_in = fault_one_in;
}

static void world_main(void *arg)
{
	(void)arg;
	for (unsigned i = 0; i < CLIENTS; i++)
		w.links[i] = objects_client(&w.store, &w.options);
	w.scenario();
	for (unsigned i = 0; i < CROWD; i++)
		if (w.links[i])
			meta_close(client(i));
	objects_free(&w.store);
	w.is_done = true;
}

/* Tiny parts and frequent snapshots. Returns how many promises were broken. */
static unsigned run(uint64_t seed, void (*scenario)(void))
{
	struct sim *sim = sim_new(seed);
	sim_shuffle(sim, seed & 1);
	w = (struct world){.seed = seed,
			   .scenario = scenario,
			   .options = {META_CONTRACT_KEEP, 64u << seed % 4, 4u << seed % 3}};
	objects_init(&w.store, seed);
	group_init(&w.fibers);
	fiber_spawn(sim_node_start(sim_node_new(sim, "all")), "test", world_main, NULL);
	CHECK(sim_run(sim, &w.is_done, 36000 * NS_PER_S) == SIM_DONE);
	sim_free(sim);
	return w.violations;
}

static void sweep(uint64_t seeds, void (*scenario)(void))
{
	for (uint64_t seed = 1; seed <= seeds; seed += seeds > 20 ? test_sweep_step() : 1)
		if (run(seed, scenario))
			test_fail(__FILE__, __LINE__, "seed %llu", (unsigned long long)seed);
}

/* `fn` gets a client's index, and ends with group_done(&w.fibers). */
static void spawn(unsigned count, void (*fn)(void *arg))
{
	static unsigned indexes[CROWD];
	group_add(&w.fibers, count);
	for (unsigned i = 0; i < count; i++) {
		indexes[i] = i;
		fiber_spawn(rt_current(), "client", fn, &indexes[i]);
	}
}

static void faults_set(bool are_on)
{
	for (unsigned i = 0; i < CLIENTS; i++) {
		w.links[i]->fault_one_in = are_on && draw(4) ? 8 + (uint32_t)draw(40) : 0;
		w.links[i]->delay_max_ns = (1 + draw(20)) * NS_PER_MS;
	}
}

static size_t objects_count(enum log_object_kind kind)
{
	size_t count = 0;
	for (size_t i = 0; i < w.store.count; i++)
		count += w.store.all[i].kind == kind;
	return count;
}

static void objects_delete_all(enum log_object_kind kind)
{
	for (size_t i = w.store.count; i-- > 0;)
		if (w.store.all[i].kind == kind)
			objects_delete(&w.store, i);
}

static uint64_t put(struct meta *m, const char *key, uint64_t lease)
{
	uint64_t revision;
	CHECK_OK(meta_put(m, key, key, strlen(key), META_ANY, lease, &revision));
	return revision;
}

/* 0: absent. */
static uint64_t mod_of(struct meta *m, const char *key)
{
	struct meta_list found;
	CHECK_OK(meta_get(m, key, &found));
	uint64_t revision = found.count ? found.entries[0].mod_revision : 0;
	meta_list_free(&found);
	return revision;
}

/* ---- the contract ------------------------------------------------------------------------------------------------------------- */

static const struct meta_contract *contract;

static void contract_run(void)
{
	contract->run(client(0), client(1));
}

TEST(the_log_form_keeps_the_contract)
{
	for (contract = meta_contracts; contract->name; contract++)
		sweep(3, contract_run);
}

static void largest_run(void)
{
	struct meta_write writes[16];
	char keys[ARRAY_COUNT(writes)][2] = {""}, *value = mem_zalloc(META_VALUE_MAX_BYTES);
	uint64_t revision;
	for (size_t i = 0; i < ARRAY_COUNT(writes); i++) {
		keys[i][0] = (char)('a' + i);
		writes[i] = (struct meta_write){keys[i], value, META_VALUE_MAX_BYTES - 1};
	}
	put(client(0), "before", 0);
	CHECK_OK(meta_commit(client(0), &(struct meta_txn){NULL, 0, writes, ARRAY_COUNT(writes)}, &revision));
	client_reopen(1);
	CHECK_EQ(mod_of(client(1), "p"), revision);
	for (size_t i = 0; i < w.store.count; i++)
		CHECK(w.store.all[i].len_bytes <= LOG_PART_MAX_BYTES);
	free(value);
}

TEST(the_largest_transaction_is_split_over_objects)
{
	sweep(3, largest_run);
}

/* ---- L1 to L4: faults, restarts and snapshots ----------------------------------------------------------------------------------- */

static struct registers *registers;

static void registers_main(void *arg)
{
	unsigned i = *(unsigned *)arg;
	registers_use(registers, client(i), 6);
	if (draw(2))
		client_reopen(i);
	registers_use(registers, client(i), 6);
	group_done(&w.fibers);
}

static void registers_run(void)
{
	registers = registers_new(&w.store.rng, w.seed, "r/");
	faults_set(true);
	spawn(CLIENTS, registers_main);
	group_wait(&w.fibers);
	faults_set(false);
	fiber_sleep(20 * NS_PER_S);
	client_reopen(0);
	registers_read(registers, client(0));
	registers_check(registers);
	registers_free(registers);
}

TEST(under_every_fault_a_key_is_one_register)
{
	sweep(400, registers_run);
}

/* Writes that compare nothing, so that one applied twice, or lost, shows in the revision. */
static void counter_main(void *arg)
{
	unsigned i = *(unsigned *)arg;
	for (unsigned round = 0; round < 30; round++) {
		uint64_t revision;
		const struct meta_write writes[] = {{"a", "x", 1}, {"b", "x", 1}};
		int err = meta_commit(client(i), &(struct meta_txn){NULL, 0, writes, 2}, &revision);
		CHECK(!err || err == OXE_INDOUBT || err == OXE_NOTREADY);
		w.done += !err;
		w.in_doubt += err == OXE_INDOUBT;
		if (!draw(15))
			client_reopen(i);
	}
	group_done(&w.fibers);
}

static void counter_run(void)
{
	faults_set(true);
	spawn(CLIENTS, counter_main);
	group_wait(&w.fibers);
	faults_set(false);
	fiber_sleep(20 * NS_PER_S);
	client_reopen(0);
	struct meta_list list;
	w.violations += meta_range(client(0), &(struct meta_range){.prefix = ""}, &list) != 0;
	w.violations += list.count != 2 || list.revision < w.done || list.revision > w.done + w.in_doubt;
	for (size_t i = 0; i < list.count; i++)
		w.violations += list.entries[i].mod_revision != list.revision;
	meta_list_free(&list);
}

TEST(under_every_fault_a_transaction_is_applied_once_and_whole)
{
	sweep(200, counter_run);
}

static void counter_without_swaps_run(void)
{
	w.store.swaps_blindly = true;
	counter_run();
}

TEST(that_check_notices_a_store_that_does_not_compare)
{
	CHECK(run(3, counter_without_swaps_run) > 0);
}

static void bounded_run(void)
{
	struct meta_watch *watch;
	struct meta_list changes;
	CHECK_OK(meta_watch_open(client(1), "", put(client(1), "first", 0) + 1, &watch));
	w.links[1]->is_cut = true;
	for (unsigned i = 0; i < 1000; i++)
		put(client(0), "busy", 0);
	CHECK(objects_count(LOG_PART) < 4 * w.options.snapshot_segments);
	w.links[1]->is_cut = false;
	CHECK_ERR(meta_watch_next(watch, UINT64_MAX, &changes), OXE_COMPACTED);
	meta_watch_close(watch);
	CHECK_EQ(mod_of(client(1), "busy"), 1001);
	CHECK_EQ(mod_of(client(1), "first"), 1);
	/* A new client has no history before its snapshot, also after more changes. */
	client_reopen(2);
	put(client(2), "last", 0);
	CHECK_OK(meta_watch_open(client(2), "", 1002 - META_CONTRACT_KEEP + 1, &watch));
	CHECK_ERR(meta_watch_next(watch, UINT64_MAX, &changes), OXE_COMPACTED);
	meta_watch_close(watch);
}

TEST(old_parts_are_deleted_and_a_client_that_missed_them_is_told)
{
	sweep(4, bounded_run);
}

/* ---- L5: leases ----------------------------------------------------------------------------------------------------------------- */

/* Renews late, so that renewals race with observers. */
static void holder_main(void *arg)
{
	unsigned i = *(unsigned *)arg;
	char key[] = {'l', (char)('0' + i), '\0'};
	while (!w.is_over) {
		uint64_t until_ns, revision, lease = 1 + draw(META_LEASE_MAX_ID);
		w.sure_until_ns[i] = 0;
		int err = meta_lease_grant(client(i), lease, TTL_S, &until_ns);
		if (!err)
			err = meta_put(client(i), key, "", 0, META_ANY, lease, &revision);
		while (!err && !w.is_over) {
			w.sure_until_ns[i] = until_ns;
			fiber_sleep(draw(TTL_S * 1300) * NS_PER_MS);
			err = meta_lease_keep(client(i), lease, &until_ns);
		}
	}
	group_done(&w.fibers);
}

/* What is said of a holder may prolong its lease, and never shortens it. */
static enum meta_holder holder_guess(void *ctx, uint64_t lease, uint64_t timeout_ns)
{
	(void)ctx;
	(void)lease;
	fiber_sleep(draw(2) ? draw(timeout_ns) : 0);
	return draw(2) ? META_HOLDER_SILENT : draw(2) ? META_HOLDER_RUNS : META_HOLDER_UNKNOWN;
}

static void holders_run(void)
{
	faults_set(true);
	w.store.refuses_lease_watches = w.seed % 5 == 0;
	for (unsigned i = 0; i < CLIENTS; i++) {
		meta_pace_of(client(i))->holder_ask = w.seed % 4 ? holder_guess : NULL;
		w.links[i]->fault_one_in *= 10;
		w.links[i]->delay_max_ns = 150 * NS_PER_MS;
	}
	w.links[CLIENTS - 1]->fault_one_in = 0;
	spawn(CLIENTS - 1, holder_main);
	for (uint64_t end_ns = now_ns() + 60 * NS_PER_S; now_ns() < end_ns;) {
		unsigned i = (unsigned)draw(CLIENTS - 1);
		uint64_t sure_until_ns = w.sure_until_ns[i];
		struct meta_list found;
		if (meta_get(client(CLIENTS - 1), (char[]){'l', (char)('0' + i), '\0'}, &found) != 0)
			continue;
		w.violations += !found.count && now_ns() < sure_until_ns;
		w.done += sure_until_ns && !found.count;
		meta_list_free(&found);
	}
	w.is_over = true;
	group_wait(&w.fibers);
	faults_set(false);
	fiber_sleep(60 * NS_PER_S);
	w.violations += objects_count(LOG_LEASE) != 0 || mod_of(client(0), "l0") != 0;
}

TEST(no_key_vanishes_while_its_holder_is_sure_and_every_lease_ends)
{
	sweep(60, holders_run);
}

static void holders_with_blind_deletes_run(void)
{
	w.store.deletes_blindly = true;
	holders_run();
}

TEST(that_check_notices_a_deletion_that_overtakes_a_renewal)
{
	uint64_t seed = 1;
	while (!run(seed, holders_with_blind_deletes_run))
		CHECK(++seed <= 60);
}

/* As a node does, but it never replaces its lease. */
static void heartbeat_main(void *arg)
{
	unsigned i = *(unsigned *)arg;
	uint64_t until_ns;
	while (!w.is_over && w.sure_until_ns[i]) {
		w.violations += meta_lease_keep(client(i), i + 1, &until_ns) == OXE_NOENT;
		fiber_sleep(TTL_S * NS_PER_S / 4);
	}
	group_done(&w.fibers);
}

static void heartbeats_start(void)
{
	for (unsigned i = 0; i < CLIENTS; i++) {
		CHECK_OK(meta_lease_grant(client(i), i + 1, TTL_S, &w.sure_until_ns[i]));
		put(client(i), (char[]){'l', (char)('0' + i), '\0'}, i + 1);
	}
	spawn(CLIENTS, heartbeat_main);
}

static void outage_run(void)
{
	heartbeats_start();
	fiber_sleep(NS_PER_S); /* a snapshot may be under way */
	uint64_t writes = w.store.writes[LOG_HEAD] + w.store.writes[LOG_PART];
	for (unsigned i = 0; i < 10; i++) {
		fiber_sleep((4000 + draw(8000)) * NS_PER_MS);
		w.store.is_down = true;
		fiber_sleep(draw(i % 2 ? 30000 : 3000) * NS_PER_MS);
		w.store.is_down = false;
	}
	fiber_sleep(20 * NS_PER_S);
	w.violations += w.store.writes[LOG_HEAD] + w.store.writes[LOG_PART] != writes;
	w.is_over = true;
	group_wait(&w.fibers);
}

TEST(an_outage_ends_no_lease_and_an_idle_store_writes_only_leases)
{
	sweep(100, outage_run);
}

static void observers_die_run(void)
{
	heartbeats_start();
	fiber_sleep(10 * NS_PER_S);
	for (unsigned i = 0; i < CLIENTS - 1; i++) {
		w.links[i]->is_cut = true;
		w.sure_until_ns[i] = 0;
	}
	fiber_sleep(15 * NS_PER_S);
	CHECK(!mod_of(client(4), "l0") && !mod_of(client(4), "l3") && mod_of(client(4), "l4"));
	w.is_over = true;
	group_wait(&w.fibers);
}

TEST(leases_end_although_those_who_observe_often_are_gone)
{
	sweep(5, observers_die_run);
}

static void lease_deleted_run(void)
{
	uint64_t until_ns;
	CHECK_OK(meta_lease_grant(client(0), 1, TTL_S, &until_ns));
	put(client(0), "l", 1);
	objects_delete_all(LOG_LEASE);
	while (mod_of(client(1), "l"))
		fiber_sleep(50 * NS_PER_MS);
	CHECK(now_ns() >= until_ns);
}

TEST(a_lease_whose_object_was_deleted_lasts_as_long_as_its_holder_is_sure)
{
	sweep(5, lease_deleted_run);
}

/* ---- what a cluster costs, and a slow store ------------------------------------------------------------------------------------- */

static enum meta_holder holder_ask(void *ctx, uint64_t lease, uint64_t timeout_ns)
{
	(void)ctx;
	if (w.sure_until_ns[lease - 1])
		return META_HOLDER_RUNS;
	fiber_sleep(timeout_ns);
	return META_HOLDER_SILENT;
}

static const char *key_of(char key[static 8], char kind, unsigned i)
{
	snprintf(key, 8, "%c%u", kind, i % CROWD);
	return key;
}

/* As a node does. It dies when its sure_until_ns is set to 0. */
static void node_main(void *arg)
{
	unsigned i = *(unsigned *)arg;
	fiber_sleep(draw(KEEP_NS));
	while (!w.is_over && w.sure_until_ns[i]) {
		uint64_t until_ns, began_ns = now_ns();
		int err = meta_lease_keep(client(i), i + 1, &until_ns);
		w.violations += err == OXE_NOENT && w.sure_until_ns[i] && !w.links[i]->is_cut;
		uint64_t next_ns = began_ns + (err ? KEEP_NS / 3 : KEEP_NS);
		fiber_sleep(next_ns - u64_min(next_ns, now_ns()));
	}
	group_done(&w.fibers);
}

/* With the product's sizes. */
static void nodes_start(unsigned count)
{
	w.options = (struct meta_log_options){0};
	for (unsigned i = 0; i < count; i++) {
		if (w.links[i])
			meta_close(client(i));
		w.links[i] = objects_client(&w.store, &w.options);
		*meta_pace_of(client(i)) = (struct meta_pace){holder_ask, NULL, 10 * NS_PER_S};
		CHECK_OK(meta_lease_grant(client(i), i + 1, TTL_S, &w.sure_until_ns[i]));
		put(client(i), key_of((char[8]){0}, 'l', i), i + 1);
	}
	spawn(count, node_main);
	fiber_sleep(10 * NS_PER_S);
}

static void nodes_stop(void)
{
	w.is_over = true;
	group_wait(&w.fibers);
}

static void node_kill(unsigned i)
{
	w.links[i]->is_cut = true;
	w.sure_until_ns[i] = 0;
}

/* All but renewals. */
static uint64_t requests_count(void)
{
	uint64_t count = 0;
	for (unsigned i = 0; i < CROWD && w.links[i]; i++)
		count += w.links[i]->requests;
	return count - w.store.writes[LOG_LEASE];
}

/* As a command does: it reads, and then swaps. */
static void change_main(void *arg)
{
	char key[8];
	uint64_t revision;
	unsigned i = *(unsigned *)arg;
	key_of(key, 'c', i);
	CHECK_OK(meta_put(client(i), key, "x", 1, mod_of(client(i), key), 0, &revision));
	w.done++;
	group_done(&w.fibers);
}

static void all_change(unsigned count)
{
	w.done = 0;
	spawn(count, change_main);
	while (w.done < count)
		fiber_sleep(NS_PER_MS);
}

static unsigned crowd;

static void crowd_run(void)
{
	nodes_start(crowd);
	for (unsigned i = 0; i < crowd; i++)
		w.links[i]->delay_max_ns = (2 + w.seed % 4 * 10) * NS_PER_MS;
	uint64_t before = requests_count();
	all_change(crowd);
	CHECK(requests_count() - before <= 5 * crowd);
	nodes_stop();
}

TEST(one_change_from_each_node_at_once_costs_at_most_five_requests_for_each)
{
	crowd = 16;
	sweep(20, crowd_run);
	crowd = CROWD;
	sweep(4, crowd_run);
}

static void follow_run(void)
{
	struct meta_watch *watch;
	struct meta_list changes;
	char value[1000] = "";
	nodes_start(CLIENTS);
	CHECK_OK(meta_watch_open(client(1), "", put(client(1), "first", 0) + 1, &watch));
	uint64_t revision, before = requests_count(), parts = w.store.writes[LOG_PART];
	for (unsigned i = 0; i < 100; i++) {
		fiber_sleep(10 * NS_PER_MS);
		CHECK_OK(meta_put(client(0), "k", value, sizeof(value), META_ANY, 0, &revision));
		CHECK_OK(meta_watch_next(watch, UINT64_MAX, &changes));
		CHECK_EQ(changes.revision, revision);
		meta_list_free(&changes);
	}
	CHECK(w.store.writes[LOG_PART] > parts);
	CHECK_EQ(requests_count() - before, 100 + w.store.writes[LOG_PART] - parts);
	meta_watch_close(watch);
	nodes_stop();
}

TEST(following_the_changes_of_others_takes_no_request)
{
	sweep(4, follow_run);
}

static void silent_watch_run(void)
{
	struct meta_watch *watch;
	struct meta_list changes;
	unsigned deaf = (unsigned)w.seed % CLIENTS;
	nodes_start(CLIENTS);
	CHECK_OK(meta_watch_open(client(deaf), "", put(client(deaf), "first", 0) + 1, &watch));
	fiber_sleep(NS_PER_S);
	w.links[deaf]->watches[LOG_HEAD].is_open = false;
	w.links[deaf]->watches[LOG_LEASE].is_open = w.seed > CLIENTS;
	put(client((deaf + 1) % CLIENTS), "k", 0);
	CHECK_OK(meta_watch_next(watch, now_ns() + (w.seed > CLIENTS ? 5 : 8) * NS_PER_S, &changes));
	meta_list_free(&changes);
	meta_watch_close(watch);
	fiber_sleep(30 * NS_PER_S);
	CHECK(w.links[deaf]->watches[LOG_HEAD].is_open && w.links[deaf]->watches[LOG_LEASE].is_open);
	nodes_stop();
}

TEST(a_watch_that_has_fallen_silent_is_noticed_and_opened_again)
{
	sweep(2 * CLIENTS, silent_watch_run);
}

static void busy_main(void *arg)
{
	while (!w.is_over)
		put(client(*(unsigned *)arg), "busy", 0);
	group_done(&w.fibers);
}

static void fair_run(void)
{
	nodes_start(CLIENTS);
	w.links[1]->delay_max_ns = 2 * w.links[0]->delay_max_ns;
	spawn(1, busy_main);
	uint64_t first = put(client(1), "k", 0), last = first;
	for (unsigned i = 0; i < 20; i++)
		last = put(client(1), "k", 0);
	CHECK(last - first < 20 * 15);
	nodes_stop();
}

TEST(a_near_writer_that_never_rests_lets_others_write)
{
	sweep(10, fair_run);
}

static void idle_run(void)
{
	nodes_start(CROWD);
	for (unsigned i = 0; i < CROWD; i++)
		w.links[i]->requests = w.links[i]->events = 0;
	fiber_sleep(240 * NS_PER_S);
	uint64_t events = 0;
	for (unsigned i = 0; i < CROWD; i++) {
		CHECK(w.links[i]->requests <= 120);
		events += w.links[i]->events;
	}
	CHECK(events <= 4 * 120 * CROWD);
	nodes_stop();
}

TEST(an_idle_node_sends_at_most_one_request_in_two_seconds)
{
	sweep(2, idle_run);
}

/* In simulated time. */
static void lease_end_expect(unsigned i, uint64_t least_ms, uint64_t most_ms)
{
	struct meta_watch *watch;
	struct meta_list changes;
	char key[8];
	uint64_t began_ns = now_ns();
	struct meta *m = client(CLIENTS - 1);
	CHECK_OK(meta_watch_open(m, key_of(key, 'l', i), mod_of(m, key_of(key, 'l', i)) + 1, &watch));
	CHECK_OK(meta_watch_next(watch, began_ns + most_ms * NS_PER_MS, &changes));
	CHECK(changes.entries[0].deleted && now_ns() >= began_ns + least_ms * NS_PER_MS);
	meta_list_free(&changes);
	meta_watch_close(watch);
}

static void death_run(void)
{
	w.store.refuses_lease_watches = w.seed % 2;
	nodes_start(CLIENTS);
	node_kill((unsigned)w.seed % 4);
	lease_end_expect((unsigned)w.seed % 4, 0, w.store.refuses_lease_watches ? 4000 : 3500);
	unsigned cut = (unsigned)(w.seed + 1) % 4;
	w.links[cut]->is_cut = true;
	lease_end_expect(cut, 7500, 11000);
	nodes_stop();
}

TEST(a_lease_ends_on_time_if_its_holder_is_silent_and_later_if_it_runs)
{
	sweep(16, death_run);
}

static void slow_run(void)
{
	nodes_start(16);
	w.store.slow_ns = w.seed % 6 * NS_PER_S;
	w.store.throttle_percent = w.seed % 6 == 0 ? 60 : w.seed % 4 == 0 ? 20 : 0;
	all_change(16);
	all_change(16);
	w.store.slow_ns = w.store.throttle_percent = 0;
	for (unsigned i = 0; i < 16; i++)
		CHECK(mod_of(client(0), key_of((char[8]){0}, 'l', i)));
	nodes_stop();
}

TEST(a_slow_or_throttling_store_fails_no_call_and_ends_no_lease)
{
	sweep(24, slow_run);
}

static void late_main(void *arg)
{
	fiber_sleep(*(uint64_t *)arg);
	w.store.slow_ns = 0;
	group_done(&w.fibers);
}

static void recovery_run(void)
{
	nodes_start(16);
	w.store.slow_ns = 5 * NS_PER_S;
	all_change(16);
	uint64_t slow_for_ns = 15 * NS_PER_S, began_ns = now_ns();
	group_add(&w.fibers, 1);
	fiber_spawn(rt_current(), "late", late_main, &slow_for_ns);
	all_change(16);
	CHECK(now_ns() - began_ns < slow_for_ns + 10 * NS_PER_S);
	nodes_stop();
}

TEST(writers_that_queued_while_the_store_was_slow_hurry_once_it_is_fast)
{
	sweep(4, recovery_run);
}

static void slow_death_run(void)
{
	nodes_start(CLIENTS);
	w.store.slow_ns = 3 * NS_PER_S;
	fiber_sleep(20 * NS_PER_S);
	node_kill(0);
	lease_end_expect(0, 0, 40000);
	nodes_stop();
}

TEST(a_dead_holder_loses_its_lease_although_the_store_is_slow)
{
	sweep(4, slow_death_run);
}

static void hurry_run(void)
{
	uint64_t revision, began_ns = now_ns();
	w.store.throttle_percent = 100;
	CHECK_ERR(meta_put(client(0), "k", "", 0, META_ANY, 0, &revision), OXE_NOTREADY);
	CHECK(now_ns() - began_ns > 20 * NS_PER_S && now_ns() - began_ns < 60 * NS_PER_S);
	client_reopen(0);
	began_ns = now_ns();
	meta_hurry(client(0));
	CHECK_ERR(meta_put(client(0), "k", "", 0, META_ANY, 0, &revision), OXE_NOTREADY);
	CHECK(now_ns() - began_ns < META_CALL_LIMIT_NS);
}

TEST(a_store_that_lets_nothing_through_is_not_waited_for_without_end)
{
	sweep(2, hurry_run);
}

/* ---- L6: deleted and restored objects --------------------------------------------------------------------------------------------- */

static void expect_stop(unsigned i, uint64_t revision)
{
	struct meta_watch *watch;
	struct meta_list changes;
	CHECK_OK(meta_watch_open(client(i), "", revision + 1, &watch));
	CHECK_ERR(meta_watch_next(watch, now_ns() + 10 * NS_PER_S, &changes), OXE_RANGE);
	meta_watch_close(watch);
	CHECK_ERR(meta_put(client(i), "k", "", 0, META_ANY, 0, &revision), OXE_NOTREADY);
}

static void head_deleted_run(void)
{
	for (unsigned i = 0; i < 50; i++)
		put(client(0), "k", 0);
	uint64_t revision = mod_of(client(1), "k");
	w.links[1]->is_cut = true;
	objects_delete_all(LOG_HEAD);
	expect_stop(0, revision);
	client_reopen(0);
	CHECK_EQ(put(client(0), "new", 0), 1);
	w.links[1]->is_cut = false;
	expect_stop(1, revision);
	CHECK(objects_count(LOG_PART) > 0);
	fiber_sleep(70 * NS_PER_S);
	CHECK_EQ(objects_count(LOG_PART), 0);
}

TEST(clients_of_a_deleted_store_stop_and_a_new_one_begins_empty)
{
	sweep(4, head_deleted_run);
}

static void restored_run(void)
{
	w.options.tail_bytes = 64 * KiB;
	for (unsigned i = 0; i < CLIENTS; i++)
		client_reopen(i);
	put(client(0), "old", 0);
	struct log_object backup = w.store.all[0];
	backup.data = memcpy(mem_alloc(backup.len_bytes), backup.data, backup.len_bytes);
	uint64_t revision = put(client(1), "lost", 0);
	CHECK_EQ(mod_of(client(0), "lost"), revision);
	w.links[1]->is_cut = true;
	objects_delete_all(LOG_HEAD);
	objects_add(&w.store, &backup);
	expect_stop(0, revision);
	client_reopen(0);
	for (unsigned i = 0; i < 3; i++) /* the other history becomes the longer one */
		put(client(0), "else", 0);
	w.links[1]->is_cut = false;
	expect_stop(1, revision);
	free(backup.data);
}

TEST(clients_of_a_restored_store_stop)
{
	sweep(4, restored_run);
}

static void parts_deleted_run(void)
{
	struct meta_list found;
	struct meta_fault fault;
	for (unsigned i = 0; i < 50; i++)
		put(client(0), "k", 0);
	fiber_sleep(5 * NS_PER_S);
	objects_delete_all(LOG_PART);
	client_reopen(1);
	CHECK_ERR(meta_get(client(1), "k", &found), OXE_NOTREADY);
	CHECK(meta_fault_get(client(1), &fault) && strstr(fault.message, "missing part"));
	fiber_sleep(70 * NS_PER_S);
	CHECK_EQ(mod_of(client(1), "k"), 50);
	CHECK(!meta_fault_get(client(1), &fault));
}

TEST(a_running_client_replaces_deleted_parts)
{
	sweep(4, parts_deleted_run);
}

/* ---- the stored form ------------------------------------------------------------------------------------------------------------ */

/* Format 1, as it was first written: a head with a tail, a snapshot and segments. Never change it. */
static const struct {
	const char *name, *base64;
} format_1[] = {
	{"",
	 "T1hMRwEAAABF3LxSSCibz6gslC7b6SC9AQAAAAAAAADDAAAAAAAAAL4BAAAAAAAAfCz4OYsKbzsBAAAABQAAAMoYU2/WAHfb"
	 "AAAAAAAAAADzAAAAby6q5O+JJzQ+PbEGAAAAAAAAAABoAAAA+hqkRNQF93lu4C7eAAAAAAAAAABiAAAAE+1OJXROedPwNxt1"
	 "AAAAAAAAAABiAAAAfKj59BSulN5uuIVxAQAAAAAAAABSAAAAEYUMNkkAAAACAAAAxlTbxPEVyRsJAAAAAAAAADwAAAABAAAA"
	 "nUTzeSffpPYAAAAAAQAAAAUAAABsYXN0AAAAAAAJAAAAAAAAAAQAAABsYXN0gHPPJQ=="},
	{"cf9b284852bcdc45-0-06b13d3e342789ef",
	 "AQAAAJ1C/+Py/ECTAAAAAAEAAAAIAAAAcmV2b2tlZAAAAAAACAAAAAAAAAAHAAAAcmV2b2tlZAEAAABg9IJ3n5zGegAAAAAB"
	 "AAAABQAAAGJ1c3kAAAAAAAAAAAAAAAAABAAAAGJ1c3k="},
	{"cf9b284852bcdc45-0-de2ee06e79f705d4",
	 "AQAAAL+vPfM5OlMXAAAAAAEAAAAFAAAAYnVzeQAAAAAAAAAAAAAAAAAEAAAAYnVzeQEAAAChr8HJ0THxrAAAAAABAAAABQAA"
	 "AGJ1c3kAAAAAAAAAAAAAAAAABAAAAGJ1c3k="},
	{"cf9b284852bcdc45-0-db7700d66f5318ca",
	 "CAAAAAAAAAACAAAAo9b3DpLs8e4HAAAAAAAAADwAAACnAUletQ0iuwgAAAAAAAAAPAAAAAgAAAAAAAAABQAAAGJ1c3kAAAAA"
	 "AAAAAAAAAAAABAAAAGJ1c3kDAAAAAAAAAAUAAABnb25lAAAAAAAAAAAAAAAAAAQAAABnb25lAQAAAAAAAAAFAAAAaGVsZAAA"
	 "AAAABwAAAAAAAAAEAAAAaGVsZAIAAAAAAAAABQAAAGtlcHQAAAAAAAAAAAAAAAAABAAAAGtlcHQEAAAAAAAAAAgAAAByZXZv"
	 "a2VkAAAAAAAIAAAAAAAAAAcAAAByZXZva2Vk"},
	{"cf9b284852bcdc45-0-751b37f0d3794e74",
	 "AQAAAEKgsKngM2/EAAAAAAEAAAAFAAAAYnVzeQAAAAAAAAAAAAAAAAAEAAAAYnVzeQEAAAB9jJA/rlKe5wAAAAABAAAABQAA"
	 "AGJ1c3kAAAAAAAAAAAAAAAAABAAAAGJ1c3k="},
	{"cf9b284852bcdc45-1-7185b86ede94ae14",
	 "AQAAAMLGm1CYmIUAAQAAAAEAAAAFAAAAZ29uZQADAAAAAAAAAAUAAABnb25lAAEAAAAAAAAAAAAAAAAAAAADAAAAZ8W+HYL6"
	 "0NSnAUletQ0iuw=="},
};

static void fixture_run(void)
{
	for (size_t i = 0; i < ARRAY_COUNT(format_1); i++) {
		char bytes[1024];
		struct log_object object = {.kind = *format_1[i].name ? LOG_PART : LOG_HEAD, .data = bytes};
		snprintf(object.name, sizeof(object.name), "%s", format_1[i].name);
		CHECK_OK(base64_decode(format_1[i].base64, strlen(format_1[i].base64), bytes,
				       &object.len_bytes));
		objects_add(&w.store, &object);
	}
	struct meta_list list;
	struct text seen = {0};
	CHECK_OK(meta_range(client(0), &(struct meta_range){.prefix = ""}, &list));
	for (const struct meta_entry *e = list.entries; e < list.entries + list.count; e++)
		text_printf(&seen, "%s=%s@%u/%u ", e->key, (char *)e->value, (unsigned)e->mod_revision,
			    (unsigned)e->lease);
	CHECK(strcmp(text_get(&seen), "busy=busy@9/0 held=held@1/7 kept=kept@2/0 last=last@12/9 ") == 0);
	CHECK_EQ(put(client(0), "new", 7), 13);
	text_free(&seen);
	meta_list_free(&list);
}

TEST(format_1_is_read)
{
	run(12, fixture_run);
}
