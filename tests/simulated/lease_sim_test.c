/*
 * lease_sim_test.c: scenarios in which hosts compete for a replicated volume on whole simulated nodes (V13). Its primary is node a.
 *
 * The first holder never gives up its device: it keeps writing, through every node that it reaches. `oxbow-sim --nodes` mixes revocations with
 * random faults, but there no holder is displaced.
 */
#include "doubles/scenario.h"

#include "control/access/node_lease.h"
#include "control/context/node_impl.h"
#include "data/export/engine_route.h"

#define WORDS (POOL_BLOCK_BYTES / sizeof(uint64_t))

static struct machine *const a = &w.machines[0], *const b = &w.machines[1], *const c = &w.machines[2];

static struct story {
	struct uuid first, successor; /* tokens */
	struct machine *host;	      /* of the first holder */
	bool is_isolated;	      /* it reaches only its own node */
	bool is_idle;		      /* it makes no connection */
	bool is_succeeded;	      /* a request of its successor has completed */
	uint64_t writes, refusals;
} story;

static bool reaches(const struct machine *m)
{
	return !story.is_idle && (m == story.host || !story.is_isolated);
}

static int first_write(struct engine *e, void *machine)
{
	int err = engine_admit(e, &(struct engine_client){.token = story.first});
	while (!err && reaches(machine)) {
		_Alignas(RT_IO_ALIGN) uint64_t block[WORDS] = {story.writes + 1};
		const bool was_succeeded = story.is_succeeded;
		err = engine_write(e, block, 0, sizeof(block), VOL_FUA);
		EXPECT(err || !was_succeeded);
		story.writes += !err;
		fiber_sleep(50 * NS_PER_MS);
	}
	return err;
}

static void device_main(void *machine)
{
	for (;; fiber_sleep(NS_PER_S / 4))
		if (reaches(machine) && client_run(machine, "v", first_write, machine) == OXE_REVOKED)
			story.refusals++;
}

/* It writes another block, so as to hide no late write. */
static int successor_use(struct engine *e, void *found)
{
	_Alignas(RT_IO_ALIGN) uint64_t block[WORDS] = {0};
	int err = engine_admit(e, &(struct engine_client){.token = story.successor});
	if (!err)
		err = engine_read(e, block, 0, sizeof(block));
	story.is_succeeded |= !err;
	*(uint64_t *)found = block[0];
	return err ? err : engine_write(e, block, sizeof(block), sizeof(block), VOL_FUA);
}

/* Each host has one claim. `more` has further fields. */
static int lease_ask_with(struct machine *m, const struct machine *host, const char *more, struct uuid *token)
{
	int status = call(m, "POST", VOLUME "/lease",
			  "{\"node\":\"%s\",\"claim\":\"0%s000000-0000-4000-8000-000000000000\"%s}",
			  host->name, host->name, more);
	EXPECT(status / 100 != 2 || uuid_parse(replied("token"), token) == 0);
	return status;
}

static int lease_ask(struct machine *m, const struct machine *host, struct uuid *token)
{
	return lease_ask_with(m, host, "", token);
}

static void story_begin(struct machine *host)
{
	story = (struct story){.host = host};
	volume_make(MiB);
	AWAIT(lease_ask(a, host, &story.first) / 100 == 2);
	machines_for_each (m) {
		/* So that a write is nearly always in flight, and a read can overtake it. */
		sim_disk_faults(sim_disk_find(m->sim_node, WORLD_DISK_PATH))->latency_max_ns =
			100 * NS_PER_MS;
		fiber_spawn_big(rt_current(), "device", device_main, m);
	}
	AWAIT(story.writes);
}

static void successor_check(void)
{
	uint64_t before, after;
	EXPECT(lease_token_generation(&story.successor) == lease_token_generation(&story.first) + 1);
	client_insist("v", successor_use, &before);
	EXPECT(before >= story.writes);
	story.is_isolated = false;
	fault_await_end();
	story.refusals = 0;
	fault_inject(KILL, a); /* the next primary knows it too */
	fault_await_end();
	AWAIT(story.refusals);
	client_insist("v", successor_use, &after);
	EXPECT(after == before);
}

/* The holder's node is the primary, or another. */
static void displacement_plot(void)
{
	static const enum fault faults[] = {KILL, POWER_CUT, PAUSE, CUT};
	story_begin(scenario.variant % 2 ? b : a);
	story.is_isolated = true;
	fault_inject(faults[scenario.variant / 2], story.host);
	AWAIT(lease_ask(c, c, &story.successor) / 100 == 2);
	successor_check();
}

TEST(a_holder_whose_node_fails_is_displaced_and_never_writes_again)
{
	scenario_play(displacement_plot, 8);
}

/* It is connected, or idle. */
static void protection_plot(void)
{
	static const enum fault faults[] = {RESTART, KILL, POWER_CUT, PAUSE, CUT, NO_METASTORE, MOVE};
	story_begin(b);
	story.is_idle = scenario.variant % 2;
	fault_inject(faults[scenario.variant / 2], a);
	for (uint64_t end_ns = sim_now_ns(w.sim) + FAULT_NS + 2 * FAIL_OVER_NS; sim_now_ns(w.sim) < end_ns;
	     fiber_sleep(NS_PER_S / 2))
		machines_for_each (m)
			EXPECT(lease_ask(m, c, &story.successor) / 100 != 2);
	EXPECT(lease_ask(c, c, &story.successor) == 409);
	story.is_idle = false;
	const uint64_t writes = story.writes;
	AWAIT(story.writes > writes);
}

TEST(a_holder_whose_node_stays_up_is_not_displaced_whatever_happens_to_the_primary)
{
	scenario_play(protection_plot, 14);
}

/* Two hosts then ask in turn, through the primary and another node. Only one can have it. */
static void revocation_plot(void)
{
	struct uuid tokens[3] = {0};
	story_begin(b);
	moments_begin(AT_RECORDS, a);
	must("DELETE", VOLUME "/lease?node=b", "%s", "");
	for (uint32_t turn = 0; uuid_is_nil(&story.successor); turn++, fiber_sleep(NS_PER_S / 8)) {
		struct machine *host = turn % 4 < 2 ? c : b;
		EXPECT(turn < 1000);
		if (lease_ask(turn % 2 ? c : a, host, &tokens[0]) / 100 == 2) {
			story.successor = tokens[0];
			story.host = host;
		}
	}
	moments_end();
	successor_check();
	AWAIT(lease_ask(a, story.host, &tokens[1]) / 100 == 2);
	EXPECT(uuid_equal(&tokens[1], &story.successor));
	EXPECT(lease_ask(a, story.host == c ? b : c, &tokens[2]) == 409);
}

TEST(a_revocation_and_a_grant_that_meet_a_fault_at_any_step_leave_one_writer)
{
	scenario_sweep(revocation_plot, NO_FAULT | RESTART | KILL | POWER_CUT | PAUSE | CUT | NO_METASTORE |
						FLAKY_METASTORE | MOVE);
}

/* ---- the hand-over ---- */

static void incoming_grant(const struct machine *host, struct uuid *token)
{
	unsigned turn = 0;
	AWAIT(lease_ask_with(&w.machines[turn++ % 3], host, ",\"incoming\":true", token) / 100 == 2);
}

static int incoming_look(struct engine *e, void *token)
{
	_Alignas(RT_IO_ALIGN) uint64_t block[WORDS];
	const uint64_t writes = story.writes;
	int err = engine_admit(e, &(struct engine_client){.token = *(struct uuid *)token});
	if (!err)
		err = engine_read(e, block, 0, sizeof(block));
	EXPECT(err || block[0] >= writes);
	return err ? err : engine_flush(e);
}

/* Of the block that the holder does not write. */
static int incoming_write(struct engine *e, void *token)
{
	_Alignas(RT_IO_ALIGN) uint64_t block[WORDS] = {0};
	int err = engine_admit(e, &(struct engine_client){.token = *(struct uuid *)token});
	return err ? err : engine_write(e, block, sizeof(block), sizeof(block), VOL_FUA);
}

static void holder_goes_on(void)
{
	const uint64_t writes = story.writes;
	AWAIT(story.writes > writes);
}

static void hand_over_plot(void)
{
	story_begin(b);
	moments_begin(AT_RECORDS, a);
	incoming_grant(c, &story.successor);
	client_insist("v", incoming_look, &story.successor);
	holder_goes_on();
	client_insist("v", incoming_write, &story.successor);
	story.is_succeeded = true;
	moments_end();
	successor_check();
}

TEST(a_hand_over_that_meets_a_fault_at_any_step_leaves_one_writer)
{
	scenario_sweep(hand_over_plot, NO_FAULT | RESTART | KILL | POWER_CUT | PAUSE | CUT | NO_METASTORE |
					       FLAKY_METASTORE | MOVE);
}

/* The incoming host releases its lease, or another takes its place. */
static void cancellation_plot(void)
{
	struct uuid cancelled;
	story_begin(b);
	incoming_grant(c, &cancelled);
	client_insist("v", incoming_look, &cancelled);
	if (scenario.variant % 2)
		must("POST", VOLUME "/lease/release", "{\"claim\":\"0c000000-0000-4000-8000-000000000000\"}");
	else
		incoming_grant(a, &story.successor);
	if (scenario.variant / 2)
		fault_inject(KILL, a);
	struct machine *m = NULL;
	AWAIT((m = m == a   ? b
		   : m == b ? c
			    : a) &&
	      client_run(m, "v", incoming_write, &cancelled) == OXE_REVOKED);
	holder_goes_on();
}

TEST(an_incoming_host_that_has_left_or_was_replaced_does_not_disturb_the_holder)
{
	scenario_play(cancellation_plot, 4);
}

/* The source is idle, as a guest is at the end of its migration, so no other request shows that a disk hangs. */
static void hung_disk_plot(void)
{
	story = (struct story){0};
	volume_make(MiB);
	AWAIT(lease_ask(a, b, &story.first) / 100 == 2);
	incoming_grant(c, &story.successor);
	fiber_sleep(2 * NS_PER_S);
	struct sim_disk_faults *disk =
		sim_disk_faults(sim_disk_find(w.machines[scenario.variant].sim_node, WORLD_DISK_PATH));
	disk->stall_one_in = 1;
	disk->stall_ns = 100 * NS_PER_S;
	const uint64_t began_ns = sim_now_ns(w.sim);
	client_insist("v", incoming_write, &story.successor);
	EXPECT(sim_now_ns(w.sim) - began_ns <= 10 * NS_PER_S); /* Progress */
	disk->stall_one_in = 0;
}

TEST(a_hand_over_waits_no_longer_for_a_hung_disk_than_any_write)
{
	scenario_play(hung_disk_plot, 3);
}

/* The first holder's guest runs on, whatever has become of its daemon. */
static void outdated_guest_plot(void)
{
	static const enum fault faults[] = {KILL, PAUSE, CUT};
	struct uuid token;
	story = (struct story){0};
	volume_make(MiB);
	AWAIT(lease_ask_with(a, b, ",\"until_reboot\":true", &story.first) / 100 == 2);
	fault_inject(faults[scenario.variant], b);
	AWAIT(lease_ask(a, c, &story.successor) / 100 == 2);
	EXPECT(lease_ask_with(a, a, ",\"incoming\":true", &token) == 409);
	fault_await_end();
	EXPECT(lease_ask_with(a, a, ",\"incoming\":true", &token) / 100 != 2);
	fault_inject(POWER_CUT, b);
	fault_await_end();
	incoming_grant(a, &token);
}

TEST(no_migration_begins_until_a_host_that_was_cut_off_has_rebooted)
{
	scenario_play(outdated_guest_plot, 3);
}

static void forgetting_plot(void)
{
	struct uuid token;
	volume_make(MiB);
	AWAIT(lease_ask(a, b, &token) / 100 == 2);
	must("POST", VOLUME "/lease/release",
	     "{\"claim\":\"0b000000-0000-4000-8000-000000000000\",\"only_cut_off\":true}");
	EXPECT(lease_ask(a, c, &token) == 409);
}

TEST(forgetting_a_host_that_has_a_lease_again_leaves_it_that_lease)
{
	scenario_play(forgetting_plot, 1);
}

static void first_ask_main(void *unused)
{
	(void)unused;
	lease_ask(a, b, &story.first);
}

static void overtaken_grant_plot(void)
{
	char token[UUID_TEXT_LEN + 1];
	story = (struct story){0};
	volume_make(MiB);
	must("POST", VOLUME "/snapshots", "{\"name\":\"s\"}"); /* from now on it serves */
	struct sim_disk_faults *disk = sim_disk_faults(sim_disk_find(b->sim_node, WORLD_DISK_PATH));
	disk->stall_one_in = 1;
	disk->stall_ns = NS_PER_S;
	fiber_spawn_big(rt_current(), "first", first_ask_main, NULL);
	AWAIT(call(c, "GET", VOLUME "/lease", "%s", "") == 200 && strcmp(replied("mode"), "exclusive") == 0);
	EXPECT(uuid_is_nil(&story.first)); /* it waits for the slow replica */
	sim_node_pause(a->sim_node);
	meta_memory_faults(a->meta)->is_deaf = true; /* its request ends before it hears of the fail-over */
	disk->stall_one_in = 0;
	machine_kill(b, 0); /* so that replica never answers */
	fiber_sleep(NS_PER_S);
	machine_start(b);
	fiber_sleep(FAULT_NS);
	AWAIT(lease_ask(c, b, &story.successor) / 100 == 2);
	sim_node_resume(a->sim_node);
	fiber_sleep(100 * NS_PER_MS);
	machine_faults_set(a);
	fiber_sleep(FAULT_NS); /* for whatever the first request still does */
	EXPECT(shows(VOLUME "/lease", uuid_format(&story.successor, token)));
}

TEST(a_request_that_fails_late_does_not_release_the_lease_that_its_repeat_has_got)
{
	scenario_play(overtaken_grant_plot, 1);
}

static void refused_ask_main(void *status)
{
	*(int *)status = lease_ask(a, a, &story.first);
}

/* The grant waits for disks that hang, and the volume gets a limit meanwhile. */
static void changed_record_plot(void)
{
	int status = 0;
	story = (struct story){0};
	volume_make(MiB);
	must("POST", VOLUME "/snapshots", "{\"name\":\"s\"}"); /* from now on it serves */
	machines_for_each (m) {
		struct sim_disk_faults *disk = sim_disk_faults(sim_disk_find(m->sim_node, WORLD_DISK_PATH));
		disk->stall_one_in = 1;
		disk->stall_ns = 60 * NS_PER_S;
	}
	fiber_spawn_big(rt_current(), "first", refused_ask_main, &status);
	AWAIT(call(a, "GET", VOLUME "/lease", "%s", "") == 200 && strcmp(replied("mode"), "exclusive") == 0);
	EXPECT(call(a, "PUT", VOLUME "/limits", "{\"iops\":1000}") == 200 && !status);
	AWAIT(*(volatile int *)&status); /* another fiber sets it */
	EXPECT(status == 503);
	EXPECT(call(a, "GET", VOLUME "/lease", "%s", "") == 200 && strcmp(replied("mode"), "none") == 0);
}

TEST(a_refused_host_has_no_lease_even_if_the_volume_was_changed_during_the_grant)
{
	scenario_play(changed_record_plot, 1);
}

static void unserved_revert_plot(void)
{
	struct uuid token;
	volume_make(MiB);
	AWAIT(lease_ask(a, a, &token) / 100 == 2);
	machines_for_each (m)
		machine_kill(m, 0);
	machine_start(a);
	AWAIT(call(a, "GET", VOLUME, "%s", "") == 200);
	EXPECT(call(a, "POST", VOLUME "/revert", "{\"snapshot\":\"typo\"}") == 503);
	EXPECT(call(a, "GET", VOLUME "/lease", "%s", "") == 200 && strcmp(replied("mode"), "exclusive") == 0);
}

TEST(a_mistyped_revert_of_an_unavailable_volume_revokes_no_lease)
{
	scenario_play(unserved_revert_plot, 1);
}

static void former_primary_plot(void)
{
	story_begin(a);
	must("POST", VOLUME "/snapshots", "{\"name\":\"older\"}");
	must("POST", VOLUME "/snapshots", "{\"name\":\"later\"}");
	AWAIT(a->attached && *a->attached);
	fault_inject(KILL, a);
	fault_await_end();
	must("DELETE", VOLUME "/lease", "%s", "");
	const uint64_t back_ns = sim_now_ns(w.sim);
	AWAIT(!*a->attached);
	must("POST", VOLUME "/move", "{\"node\":\"a\"}");
	must("POST", VOLUME "/revert", "{\"snapshot\":\"older\"}");
	EXPECT(sim_now_ns(w.sim) < back_ns + 30 * NS_PER_S);
}

TEST(a_former_primary_awaits_no_client_of_a_volume_that_has_failed_over)
{
	scenario_play(former_primary_plot, 1);
}

/* ---- a device without a lease ---- */

static void unleased_device_main(void *machine)
{
	const struct machine *m = machine;
	_Alignas(RT_IO_ALIGN) uint64_t block[WORDS] = {0};
	struct engine *e;
	EXPECT(engine_connect(m->engines, &(struct engine_ref){.name = "v"}, &(struct engine_client){0},
			      &e) == 0);
	EXPECT(engine_wait(e, UINT64_MAX) == 0);
	for (int err = 0; !err; fiber_sleep(50 * NS_PER_MS)) {
		const bool was_succeeded = story.is_succeeded;
		err = engine_write(e, block, 0, sizeof(block), VOL_FUA);
		EXPECT(err || !was_succeeded);
		story.writes += !err;
	}
	engine_close(e);
	story.refusals++;
}

/* Its node sees nothing of the lease, which comes and goes while that is away. */
static void unleased_plot(void)
{
	story = (struct story){0};
	volume_make(MiB);
	fiber_spawn_big(b->rt, "device", unleased_device_main, b);
	AWAIT(story.writes);
	fault_inject(scenario.variant ? PAUSE : CUT, b);
	AWAIT(lease_ask(a, c, &story.successor) / 100 == 2);
	story.is_succeeded = true;
	EXPECT(call(a, "POST", VOLUME "/lease/release",
		    "{\"claim\":\"0c000000-0000-4000-8000-000000000000\"}") == 204);
	fault_await_end();
	AWAIT(story.refusals);
}

TEST(a_device_without_a_lease_never_writes_after_a_lease_that_it_has_missed)
{
	scenario_play(unleased_plot, 2);
}

/* ---- a restored metastore ---- */

/* Does not wait for the engine to serve, so that its write is the first that the engine gets. */
static void eager_device_main(void *machine)
{
	const struct machine *m = machine;
	struct uuid id;
	EXPECT(uuid_parse(ID(1), &id) == 0);
	for (struct engine *e;; fiber_sleep(NS_PER_MS)) {
		if (engine_open_volume(m->engines, &id, &e))
			continue;
		(void)first_write(e, machine);
		engine_close(e);
	}
}

static int cached_write(struct engine *e, void *token)
{
	_Alignas(RT_IO_ALIGN) uint64_t block[WORDS] = {0};
	int err = engine_admit(e, &(struct engine_client){.token = *(struct uuid *)token, .is_near = true});
	return err ? err : engine_write(e, block, sizeof(block), sizeof(block), 0);
}

/* The primary dies as soon as generation 2 is the holder's: by a grant, by its first write, or by a release and its first write. In odd
 * variants the metastore forgets generation 1 too. */
static void restore_plot(void)
{
	struct uuid third;
	uint64_t found;
	story = (struct story){.host = b};
	volume_make(MiB);
	uint64_t revision = meta_memory_revision(w.store);
	AWAIT(lease_ask(a, b, &story.first) / 100 == 2);
	revision = scenario.variant % 2 ? revision : meta_memory_revision(w.store);
	if (scenario.variant < 4) {
		must("DELETE", VOLUME "/lease", "%s", "");
		AWAIT(lease_ask(a, c, &story.successor) / 100 == 2);
	} else {
		incoming_grant(c, &story.successor);
		machines_for_each (m) /* so that a write can overtake the replicas' copy of the lease */
			sim_disk_faults(sim_disk_find(m->sim_node, WORLD_DISK_PATH))->flush_ns =
				100 * NS_PER_MS;
		if (scenario.variant >= 8)
			must("POST", VOLUME "/lease/release",
			     "{\"claim\":\"0b000000-0000-4000-8000-000000000000\"}");
		EXPECT(client_run(a, "v", cached_write, &story.successor) == 0);
		for (struct machine *m = b; m <= c; m++) {
			machine_power_cut(m, 1);
			machine_start(m);
		}
	}
	story.is_succeeded = true;
	machine_power_cut(a, 1);
	meta_memory_outage(w.store, NS_PER_S);
	meta_memory_restore(w.store, revision);
	fiber_spawn_big(b->rt, "device", eager_device_main, b);
	fiber_spawn_big(c->rt, "device", eager_device_main, c);
	fiber_sleep(scenario.variant % 4 < 2 ? NS_PER_S : 2 * FAIL_OVER_NS);
	free(a->leases); /* its own copy must not help */
	a->leases = NULL;
	machine_start(a);
	fiber_spawn_big(a->rt, "device", eager_device_main, a);
	client_insist("v", successor_use, &found);
	EXPECT(found == 0);
	must("DELETE", VOLUME "/lease", "%s", "");
	AWAIT(lease_ask(b, b, &third) / 100 == 2);
	EXPECT(lease_token_generation(&third) == 3);
}

/* The restored records name a, which is gone, and an older lease. Node b gets the volume again before its engine has stopped. */
static void same_engine_plot(void)
{
	story = (struct story){.host = c};
	volume_make(MiB);
	AWAIT(lease_ask(a, a, &story.successor) / 100 == 2);
	const uint64_t revision = meta_memory_revision(w.store);
	must("DELETE", VOLUME "/lease", "%s", "");
	AWAIT(call(b, "POST", VOLUME "/move", "{\"node\":\"b\"}") == 200);
	AWAIT(lease_ask(b, c, &story.first) / 100 == 2);
	fiber_spawn_big(rt_current(), "device", device_main, b);
	AWAIT(story.writes);
	machine_power_cut(a, 1);
	fiber_sleep(2 * FAIL_OVER_NS);
	meta_memory_outage(w.store, NS_PER_S);
	meta_memory_restore(w.store, revision);
	struct uuid id;
	EXPECT(uuid_parse(ID(1), &id) == 0);
	while (uuid_equal(&facts_volume(node_facts(b->node), &id)->home_id, node_id(b->node)))
		fiber_sleep(NS_PER_MS);
	AWAIT(call(b, "POST", VOLUME "/move", "{\"node\":\"b\"}") == 200);
	EXPECT(node_lease(b->node, &id)->generation == lease_token_generation(&story.first));
	const uint64_t writes = story.writes;
	AWAIT(story.writes > writes);
}

TEST(a_holder_keeps_its_lease_when_a_restored_metastore_names_another_primary_for_a_while)
{
	scenario_play(same_engine_plot, 1);
}

TEST(a_restored_metastore_and_a_new_primary_do_not_admit_a_revoked_host_again)
{
	scenario_play(restore_plot, 12);
}

/* The holders are the same before and after. */
static void cut_off_list_plot(void)
{
	struct uuid token;
	volume_make(MiB);
	AWAIT(lease_ask(a, b, &token) / 100 == 2);
	must("DELETE", VOLUME "/lease", "%s", "");
	const uint64_t revision = meta_memory_revision(w.store);
	EXPECT(shows(VOLUME "/lease", "0b000000"));
	must("POST", VOLUME "/lease/release", "{\"claim\":\"0b000000-0000-4000-8000-000000000000\"}");
	fiber_sleep(NS_PER_S);
	machine_power_cut(a, 0);
	meta_memory_outage(w.store, NS_PER_S);
	meta_memory_restore(w.store, revision);
	fiber_sleep(FAULT_NS);
	AWAIT(call(b, "GET", VOLUME "/lease", "%s", "") == 200 && !strstr(scenario.reply, "0b000000"));
}

TEST(the_replicas_correct_a_restored_list_of_hosts_that_were_cut_off)
{
	scenario_play(cut_off_list_plot, 1);
}
