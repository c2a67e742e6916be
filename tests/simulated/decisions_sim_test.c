/*
 * decisions_sim_test.c: a metastore that is restored, or rebuilt from the pools, undoes no salvage and admits no host that was cut off (V25). The
 * volume's first primary is node a. lease_sim_test.c has the same for leases.
 */
#include "doubles/scenario.h"

#include "control/context/node_impl.h"
#include "data/export/engine_route.h"
#include "data/frontend/nvmf/nvmf_access.h"
#include "data/frontend/nvmf/nvmf_reservation.h"
#include "data/nvme/host/nvme_host.h"

#define WHY	  VOLUME "/why"
#define HOSTS	  VOLUME "/hosts"
#define NAME_ONLY "{\"name_only\": true}"
#define FRIEND	  "nqn.2026-11.test:friend"
#define ROGUE	  "nqn.2026-11.test:rogue"
#define LATER	  "nqn.2026-11.test:late"
#define BLOCKS	  8u

static struct machine *const a = &w.machines[0], *const b = &w.machines[1], *const c = &w.machines[2],
			     *const d = &w.machines[3];

static struct story {
	struct content content;
	bool is_connected, has_ended; /* the client from before the salvage */
	bool is_salvaged;
} story;

static bool says(struct machine *m, const char *path, const char *text)
{
	return call(m, "GET", path, "%s", "") == 200 && strstr(scenario.reply, text);
}

static void restore(uint64_t revision)
{
	meta_memory_outage(w.store, NS_PER_S);
	meta_memory_restore(w.store, revision);
}

static void all_stop(void)
{
	machines_for_each (m)
		machine_power_cut(m, 0);
}

static void all_start(void)
{
	machines_for_each (m)
		if (!m->rt)
			machine_start(m);
}

/* ---- hosts ---- */

static bool writes_through(const struct machine *m, const char *host_nqn)
{
	_Alignas(RT_IO_ALIGN) uint8_t block[POOL_BLOCK_BYTES] = {0};
	char nqn[NVMF_NQN_SIZE];
	struct uuid id;
	struct nvme_host *host;
	EXPECT(uuid_parse(ID(1), &id) == 0);
	nvmf_volume_nqn(&id, nqn);
	const struct nvme_host_options options = {.address = m->address,
						  .subsystem_nqn = nqn,
						  .host_nqn = host_nqn,
						  .queue_depth = 4,
						  .lost = NVME_HOST_REPORT,
						  .connect_timeout_ns = NS_PER_S,
						  .reconnect_min_ns = 2 * NS_PER_S};
	EXPECT(nvme_host_new(rt_current(), &options, &host) == 0);
	const bool has_written = nvme_host_wait(host, sim_now_ns(w.sim) + NS_PER_S / 4) == 0 &&
				 nvme_host_write(host, block, 0, sizeof(block), NVME_HOST_FUA) == 0;
	nvme_host_close(host);
	return has_written;
}

static bool writes(const char *host_nqn)
{
	machines_for_each (m)
		if (m->rt && writes_through(m, host_nqn))
			return true;
	return false;
}

static void rogue_main(void *machine)
{
	for (;; fiber_sleep(5 * NS_PER_MS))
		EXPECT(!writes_through(machine, ROGUE));
}

static void rogues_start(void)
{
	machines_for_each (m)
		fiber_spawn_big(rt_current(), "rogue", rogue_main, m);
}

/* Returns a revision at which the rogue was admitted: by its name, or because there was no list. */
static uint64_t rogue_cut_off(bool had_list)
{
	uint64_t revision = meta_memory_revision(w.store);
	must("PUT", HOSTS "/" FRIEND, "%s", NAME_ONLY);
	must("PUT", HOSTS "/" ROGUE, "%s", NAME_ONLY);
	AWAIT(writes(ROGUE));
	fiber_sleep(NS_PER_S);
	revision = had_list ? meta_memory_revision(w.store) : revision;
	must("PUT", HOSTS "/" LATER, "%s", NAME_ONLY);
	EXPECT(call(b, "DELETE", HOSTS "/" ROGUE, "%s", "") == 204);
	return revision;
}

static void list_expect_later(void)
{
	AWAIT(writes(LATER));
	AWAIT(says(c, HOSTS, LATER));
	EXPECT(strstr(scenario.reply, FRIEND) && !strstr(scenario.reply, ROGUE) &&
	       !strstr(scenario.reply, NVMF_UNDECIDED_NQN));
}

/* Three versions of the list: the restored one, a later one on a replica that went offline, and the latest on the others. The primary's own
 * replica has the latest, or is the one that went offline. */
static void three_lists_plot(void)
{
	struct machine *away = scenario.variant ? a : b;
	volume_make(MiB);
	must("PUT", HOSTS "/" FRIEND, "%s", NAME_ONLY);
	must("PUT", HOSTS "/" ROGUE, "%s", NAME_ONLY);
	AWAIT(writes(ROGUE));
	fiber_sleep(NS_PER_S);
	const uint64_t revision = meta_memory_revision(w.store);
	must("PUT", HOSTS "/" LATER, "%s", NAME_ONLY);
	fiber_sleep(NS_PER_S);
	machine_power_cut(away, 0);
	AWAIT(writes(LATER));
	must("DELETE", HOSTS "/" ROGUE, "%s", "");
	all_stop();
	restore(revision);
	sim_disk_faults(sim_disk_find(a->sim_node, WORLD_DISK_PATH))->latency_min_ns = 20 * NS_PER_MS;
	sim_disk_faults(sim_disk_find(a->sim_node, WORLD_DISK_PATH))->latency_max_ns = 20 * NS_PER_MS;
	all_start();
	rogues_start();
	list_expect_later();
}

TEST(the_latest_of_three_lists_wins_whichever_replica_answers_first)
{
	scenario_play(three_lists_plot, 2);
}

/* The primary runs on, or loses power as soon as the command has returned: alone, or with all others. */
static void disallow_plot(void)
{
	volume_make(MiB);
	const uint64_t revision = rogue_cut_off(scenario.variant % 2);
	if (scenario.variant / 2 == 1)
		machine_power_cut(a, 0);
	if (scenario.variant / 2 == 2)
		all_stop();
	restore(revision);
	if (scenario.variant / 2 == 2)
		all_start();
	rogues_start();
	list_expect_later();
	all_start();
	fiber_sleep(FAULT_NS);
	list_expect_later();
}

TEST(a_restored_metastore_does_not_admit_a_disallowed_host_again)
{
	scenario_play(disallow_plot, 6);
}

static void correction_plot(void)
{
	volume_make(MiB);
	const uint64_t revision = rogue_cut_off(true);
	machine_kill(a, 0);
	restore(revision);
	machine_start(a);
	rogues_start();
	moments_begin(AT_RECORDS, a);
	AWAIT(says(c, HOSTS, LATER));
	moments_end();
	fault_await_end();
	list_expect_later();
}

TEST(a_correction_of_the_access_list_that_meets_a_fault_at_any_step_is_finished)
{
	scenario_sweep(correction_plot, RESTART | POWER_CUT | FLAKY_METASTORE);
}

static void no_replica_plot(void)
{
	volume_make(MiB);
	must("POST", VOLUME "/move", "{\"node\":\"d\"}");
	const uint64_t revision = rogue_cut_off(true);
	machine_kill(d, 0);
	restore(revision);
	machine_start(d);
	rogues_start();
	list_expect_later();
}

TEST(a_primary_without_a_replica_leaves_the_correction_to_one_that_has_the_list)
{
	scenario.options.machine_count = 4;
	scenario_play(no_replica_plot, 1);
	scenario.options.machine_count = 0;
}

/* The restored list is changed before any primary has seen it. */
static void undecided_plot(void)
{
	volume_make(MiB);
	must("PUT", HOSTS "/nqn.2026-11.test:other", "%s", NAME_ONLY);
	const uint64_t revision = rogue_cut_off(true);
	all_stop();
	restore(revision);
	machine_start(c);
	AWAIT(call(c, "DELETE", HOSTS "/nqn.2026-11.test:other", "%s", "") == 409 &&
	      strstr(scenario.reply, "RemovalUnconfirmed"));
	all_start();
	rogues_start();
	AWAIT(says(b, WHY, "AccessListUndecided"));
	EXPECT(strstr(scenario.reply, "oxbow volume disallow v " NVMF_UNDECIDED_NQN));
	AWAIT(writes(FRIEND));
	EXPECT(!writes(LATER) && !writes("nqn.2026-11.test:other") && !writes(NVMF_UNDECIDED_NQN));
	must("PUT", HOSTS "/" LATER, "%s", NAME_ONLY);
	must("DELETE", HOSTS "/" NVMF_UNDECIDED_NQN, "%s", "");
	list_expect_later();
	EXPECT(!says(b, WHY, "AccessListUndecided"));
}

TEST(two_access_lists_that_have_both_changed_admit_only_their_common_hosts_until_a_person_confirms)
{
	scenario_play(undecided_plot, 1);
}

static int reservation_take(struct engine *e, void *unused)
{
	uint8_t note[POOL_NOTE_BYTES_MAX];
	const struct nvmf_reservation r = {.type = NVME_RESERVATION_WRITE_EXCLUSIVE,
					   .persists = true,
					   .holder = {1},
					   .count = 1,
					   .registrants = {{.hostid = {1}, .key = 7}}};
	(void)unused;
	return engine_note_set(e, POOL_NOTE_RESERVATION, note,
			       nvmf_reservation_encode(&r, &(struct uuid){0}, note));
}

static void reservation_plot(void)
{
	volume_make(MiB);
	const uint64_t revision = meta_memory_revision(w.store);
	AWAIT(client_run(a, "v", reservation_take, NULL) == 0);
	fiber_sleep(NS_PER_S);
	all_stop();
	restore(revision);
	all_start();
	rogues_start();
	AWAIT(export_holds("v", &(struct content){.block_count = MiB / POOL_BLOCK_BYTES}));
	fiber_sleep(NS_PER_S);
	must("GET", VOLUME "/reservation", "%s", "");
	EXPECT(js_length(js_get(scenario.json, "registrants")) == 1);
}

TEST(a_restored_metastore_does_not_end_a_reservation)
{
	scenario_play(reservation_plot, 1);
}

/* ---- salvages ---- */

static void version_write(uint32_t version)
{
	content_set(&story.content, 0, BLOCKS, version);
	content_write("v", &story.content);
}

/* For stories in which one replica takes writes alone. */
static void volume_make_without_minimum(void)
{
	volume_make(BLOCKS * POOL_BLOCK_BYTES);
	must("PATCH", VOLUME "/wish", "{\"min_in_sync\":1}");
}

/* Replica c has version 1, and the others version 2. Returns the revision of that moment. */
static uint64_t c_falls_behind(void)
{
	story = (struct story){0};
	volume_make_without_minimum();
	version_write(1);
	machine_power_cut(c, 0);
	version_write(2);
	fiber_sleep(FAULT_NS);
	return meta_memory_revision(w.store);
}

static void c_is_salvaged(void)
{
	machine_power_cut(a, 0);
	machine_power_cut(b, 0);
	machine_start(c);
	AWAIT(says(c, WHY, "oxbow volume move"));
	must("POST", VOLUME "/move", "{\"node\":\"c\"}");
	AWAIT(says(c, WHY, "oxbow volume salvage v --pool c"));
	must("POST", VOLUME "/salvage", "{\"pool\":\"c\",\"accept_loss\":true}");
	version_write(3);
	story.is_salvaged = true;
}

static void reader_main(void *machine)
{
	for (struct content found;; fiber_sleep(NS_PER_MS))
		EXPECT(client_run(machine, "v", content_read, &found) ||
		       content_matches(&found, &story.content));
}

static void readers_start(void)
{
	machines_for_each (m)
		fiber_spawn_big(rt_current(), "reader", reader_main, m);
}

/* The replicas that were given up return. In variant 1 the salvaged one is slow to answer. */
static void salvage_plot(void)
{
	const uint64_t revision = c_falls_behind();
	c_is_salvaged();
	machine_kill(c, 0);
	restore(revision);
	machine_start(c);
	AWAIT(says(c, "/v1/pools/c", "\"name\":\"c\""));
	if (scenario.variant)
		sim_disk_faults(sim_disk_find(c->sim_node, WORLD_DISK_PATH))->flush_ns = 400 * NS_PER_MS;
	all_start();
	readers_start();
	AWAIT(export_holds("v", &story.content));
	AWAIT(says(a, WHY, "\"health\":\"healthy\""));
}

TEST(a_restored_metastore_follows_a_salvage_when_the_replicas_that_were_given_up_return)
{
	scenario_play(salvage_plot, 2);
}

/* Nothing within reach knows of the salvage, so those replicas serve. Then neither side may be thrown away. */
static void both_served_plot(void)
{
	const uint64_t revision = c_falls_behind();
	c_is_salvaged();
	machine_kill(c, 0);
	restore(revision);
	machine_start(a);
	machine_start(b);
	version_write(4);
	machine_kill(a, 0);
	machine_kill(b, 0);
	all_start();
	AWAIT(says(a, WHY, "ReplicasDiverged"));
	fiber_sleep(FAULT_NS);
	EXPECT(says(a, WHY, "ReplicasDiverged"));
}

TEST(a_person_chooses_if_the_replicas_that_a_salvage_gave_up_have_served_since)
{
	scenario_play(both_served_plot, 1);
}

/* The first primary after the restore finds c ahead, and records that. Only the next learns that the in-sync replicas were deleted. */
static void deleted_members_plot(void)
{
	const uint64_t revision = c_falls_behind();
	machine_start(c);
	AWAIT(says(a, WHY, "\"health\":\"healthy\""));
	must("POST", VOLUME "/move", "{\"node\":\"c\"}");
	must("DELETE", VOLUME "/copies/a", "%s", "");
	must("DELETE", VOLUME "/copies/b", "%s", "");
	version_write(3);
	fiber_sleep(FAULT_NS); /* until their data is deleted */
	all_stop();
	restore(revision);
	for (unsigned i = 0; i < 2; i++) {
		machine_kill(c, 0);
		machine_start(c);
		must("POST", VOLUME "/move", "{\"node\":\"c\"}");
		fiber_sleep(FAULT_NS);
	}
	all_start();
	AWAIT(export_holds("v", &story.content));
}

TEST(a_replica_that_is_ahead_is_followed_by_whichever_primary_finds_the_others_deleted)
{
	scenario_play(deleted_members_plot, 1);
}

/* The restored set has a's replica, which is deleted, and b's, which went offline. One engine has since moved the volume to c. */
static void unlisted_plot(void)
{
	story = (struct story){0};
	must("POST", "/v1/volumes",
	     "{\"name\":\"v\",\"id\":\"" ID(1) "\",\"size_bytes\":%u,\"copies\":\"a,b\"}",
	     BLOCKS * POOL_BLOCK_BYTES);
	version_write(1);
	const uint64_t revision = meta_memory_revision(w.store);
	machine_power_cut(b, 0);
	version_write(2);
	must("PUT", VOLUME "/copies/c", "%s", "");
	AWAIT(says(a, WHY, "\"in_sync\":2"));
	must("DELETE", VOLUME "/copies/b?force=true", "%s", "");
	must("DELETE", VOLUME "/copies/a", "%s", "");
	version_write(3);
	fiber_sleep(FAULT_NS); /* until its data is deleted */
	all_stop();
	restore(revision);
	for (unsigned i = 0; i < 2; i++) { /* each start uses up an epoch */
		machine_start(a);
		fiber_sleep(FAULT_NS);
		machine_kill(a, 0);
	}
	all_start();
	AWAIT(export_holds("v", &story.content));
}

TEST(a_replica_that_the_restored_set_does_not_name_is_followed_if_the_others_only_fell_behind)
{
	scenario_play(unlisted_plot, 1);
}

/* Replica d takes the place of the salvaged one, whose data is deleted, or whose node dies. In variant 2 the restored set has all three in sync. */
static void replaced_plot(void)
{
	uint64_t revision;
	if (scenario.variant == 2) {
		story = (struct story){0};
		volume_make_without_minimum();
		version_write(1);
		fiber_sleep(FAULT_NS);
		revision = meta_memory_revision(w.store);
		machine_power_cut(c, 0);
	} else {
		revision = c_falls_behind();
	}
	c_is_salvaged();
	must("PUT", VOLUME "/copies/d", "%s", "");
	AWAIT(says(c, WHY, "\"in_sync\":2"));
	must("POST", VOLUME "/move", "{\"node\":\"d\"}");
	if (scenario.variant)
		machine_power_cut(c, 0);
	AWAIT(call(d, "DELETE", VOLUME "/copies/c?force=true", "%s", "") / 100 == 2);
	version_write(4);
	fiber_sleep(FAULT_NS);
	machine_kill(d, 0);
	restore(revision);
	machine_start(d);
	AWAIT(says(d, "/v1/pools/d", "\"name\":\"d\""));
	machine_start(a);
	machine_start(b);
	readers_start();
	if (scenario.variant == 2) { /* c may have writes that d lacks */
		AWAIT(says(a, WHY, "oxbow volume salvage v --pool d"));
		EXPECT(strstr(scenario.reply, "MetastoreRestored"));
		must("POST", VOLUME "/salvage", "{\"pool\":\"d\",\"accept_loss\":true}");
	}
	AWAIT(export_holds("v", &story.content));
}

TEST(a_restored_metastore_follows_a_salvage_whose_replica_was_replaced_by_one_that_it_does_not_list)
{
	scenario.options.machine_count = 4;
	scenario_play(replaced_plot, 3);
	scenario.options.machine_count = 0;
}

/* Node d, which has no replica, claims the restored set again and again before the others return. */
static void restore_and_use_epochs_up(uint64_t revision)
{
	const struct uuid id = facts_volume_named(node_facts(d->node), "v")->id;
	const uint64_t last_epoch = facts_view(node_facts(d->node), &id)->epoch;
	all_stop();
	restore(revision);
	machine_start(d);
	AWAIT(says(d, WHY, "unavailable"));
	(void)call(d, "POST", VOLUME "/move", "{\"node\":\"d\"}");
	for (unsigned starts = 0; facts_view(node_facts(d->node), &id)->epoch <= last_epoch; starts++) {
		EXPECT(starts < 40);
		machine_kill(d, 0);
		machine_start(d);
		fiber_sleep(FAULT_NS);
	}
	machine_start(c);
	fiber_sleep(FAULT_NS);
	all_start();
	readers_start();
}

static void used_up_salvage_plot(void)
{
	const uint64_t revision = c_falls_behind();
	c_is_salvaged();
	restore_and_use_epochs_up(revision);
	AWAIT(export_holds("v", &story.content));
}

TEST(a_salvage_is_followed_although_later_claims_have_used_its_epochs_up)
{
	scenario.options.machine_count = 4;
	scenario_play(used_up_salvage_plot, 1);
	scenario.options.machine_count = 0;
}

static uint64_t reverting_revision;

/* Notes a revision at which the stored set names a revert. */
static void revert_watch_main(void *unused)
{
	struct view_store *store = &d->node->meta->views.store;
	const struct uuid id = facts_volume_named(node_facts(d->node), "v")->id;
	struct view view = {0};
	uint64_t revision = 0;
	(void)unused;
	while (!view_is_reverting(&view))
		EXPECT(store->get(store, &id, &view, &revision) == 0);
	reverting_revision = revision;
}

enum { REVERT_WITHOUT_C, REVERT_WITH_C_ALONE, REVERT_TWICE, REVERT_VARIANTS };

/* The restored set has c offline. With REVERT_TWICE it also names the first of two reverts as under way. */
static void used_up_revert_plot(void)
{
	story = (struct story){0};
	volume_make_without_minimum();
	version_write(1);
	const struct content first = story.content;
	must("POST", VOLUME "/snapshots", "{\"name\":\"s\"}");
	version_write(2);
	fiber_sleep(FAULT_NS);
	machine_power_cut(c, 0);
	content_set(&story.content, 0, 1, 3);
	content_write("v", &story.content);
	fiber_sleep(FAULT_NS);
	uint64_t revision = meta_memory_revision(w.store);
	if (scenario.variant == REVERT_WITH_C_ALONE) {
		machine_start(c);
		AWAIT(says(a, WHY, "\"health\":\"healthy\""));
		must("POST", VOLUME "/move", "{\"node\":\"c\"}");
		machine_shut_down(a);
		AWAIT(!a->rt);
		machine_shut_down(b);
		AWAIT(!b->rt);
		version_write(4);
	}
	reverting_revision = 0;
	if (scenario.variant == REVERT_TWICE)
		fiber_spawn_big(d->rt, "watch", revert_watch_main, NULL);
	must("POST", VOLUME "/revert", "{\"snapshot\":\"s\"}");
	if (scenario.variant == REVERT_TWICE) {
		AWAIT(reverting_revision);
		revision = reverting_revision;
		version_write(4);
		must("POST", VOLUME "/revert", "{\"snapshot\":\"s\"}");
	}
	story.content = first;
	content_set(&story.content, 1, 1, 5);
	content_write("v", &story.content);
	fiber_sleep(NS_PER_S);
	restore_and_use_epochs_up(revision);
	AWAIT(says(d, WHY, "\"health\":\"healthy\"") || strstr(scenario.reply, "ReplicasDiverged"));
	if (strstr(scenario.reply, "ReplicasDiverged")) {
		EXPECT(scenario.variant == REVERT_WITH_C_ALONE);
		EXPECT(strstr(scenario.reply, "oxbow volume salvage v --pool c"));
		must("POST", VOLUME "/salvage", "{\"pool\":\"c\",\"accept_loss\":true}");
		AWAIT(says(d, WHY, "\"health\":\"healthy\""));
	}
	AWAIT(export_holds("v", &story.content));
	must("DELETE", VOLUME "/copies/a?force=true", "%s", "");
	must("DELETE", VOLUME "/copies/b?force=true", "%s", "");
	AWAIT(export_holds("v", &story.content));
}

TEST(a_revert_is_not_undone_although_later_claims_have_used_its_epochs_up)
{
	scenario.options.machine_count = 4;
	scenario_play(used_up_revert_plot, REVERT_VARIANTS);
	scenario.options.machine_count = 0;
}

static void never_written_plot(void)
{
	volume_make_without_minimum();
	AWAIT(export_holds("v", &(struct content){.block_count = BLOCKS}));
	machine_power_cut(c, 0);
	AWAIT(says(a, WHY, "\"in_sync\":2") && export_holds("v", &(struct content){.block_count = BLOCKS}));
	fiber_sleep(FAULT_NS);
	story = (struct story){0};
	c_is_salvaged();
	EXPECT(export_holds("v", &story.content));
}

TEST(a_replica_that_went_offline_before_the_first_write_can_be_salvaged)
{
	scenario_play(never_written_plot, 1);
}

static void old_client_main(void *machine)
{
	const struct machine *m = machine;
	_Alignas(RT_IO_ALIGN) uint8_t block[POOL_BLOCK_BYTES];
	struct engine *e;
	EXPECT(engine_connect(m->engines, &(struct engine_ref){.name = "v"}, &(struct engine_client){0},
			      &e) == 0);
	EXPECT(engine_wait(e, UINT64_MAX) == 0);
	story.is_connected = true;
	for (int err = 0; !err; fiber_sleep(50 * NS_PER_MS)) {
		const bool was_salvaged = story.is_salvaged;
		err = engine_read(e, block, 0, sizeof(block));
		EXPECT(err || !was_salvaged);
	}
	engine_close(e);
	story.has_ended = true;
}

/* Its node, d, is paused during the salvage and the restore. The primary runs on, or restarts. */
static void old_client_plot(void)
{
	const uint64_t revision = c_falls_behind();
	fiber_spawn_big(d->rt, "client", old_client_main, d);
	AWAIT(story.is_connected);
	sim_node_pause(d->sim_node);
	c_is_salvaged();
	if (scenario.variant)
		machine_kill(c, 0);
	restore(revision);
	all_start();
	AWAIT(export_holds("v", &story.content));
	sim_node_resume(d->sim_node);
	AWAIT(story.has_ended);
}

TEST(a_client_from_before_a_salvage_stays_cut_off_after_a_metastore_restore)
{
	scenario.options.machine_count = 4;
	scenario_play(old_client_plot, 2);
	scenario.options.machine_count = 0;
}

/* ---- a metastore that is rebuilt ---- */

static bool rebuild_is_done(const char *more)
{
	return call(a, "POST", "/v1/metastore/rebuild", "{\"accept\":true%s}", more) == 200 &&
	       call(a, "GET", VOLUME, "%s", "") == 200;
}

/* The salvaged replica returns, or a person does without it. */
static void rebuild_plot(void)
{
	const uint64_t empty = meta_memory_revision(w.store);
	c_falls_behind();
	const struct content before = story.content;
	c_is_salvaged();
	machine_kill(c, 0);
	restore(empty);
	machine_start(a);
	machine_start(b);
	fiber_sleep(FAULT_NS);
	EXPECT(!rebuild_is_done(""));
	EXPECT(call(a, "POST", "/v1/metastore/rebuild", "{}") == 200 &&
	       strstr(scenario.reply, "it may have been salvaged"));
	if (scenario.variant) {
		EXPECT(rebuild_is_done(",\"incomplete\":true"));
		story.content = before;
	} else {
		machine_start(c);
		AWAIT(rebuild_is_done(""));
	}
	readers_start();
	AWAIT(export_holds("v", &story.content));
}

TEST(a_rebuild_of_the_metastore_waits_for_an_offline_replica_that_may_have_been_salvaged)
{
	scenario_play(rebuild_plot, 2);
}

static void rebuilt_list_plot(void)
{
	const uint64_t empty = meta_memory_revision(w.store);
	volume_make(MiB);
	rogue_cut_off(true);
	all_stop();
	restore(empty);
	all_start();
	rogues_start();
	AWAIT(rebuild_is_done(""));
	list_expect_later();
}

TEST(a_rebuilt_metastore_does_not_admit_a_host_that_was_disallowed_a_moment_before_the_loss)
{
	scenario_play(rebuilt_list_plot, 1);
}

/* The nodes are shut down at once, or one by one from either end. */
static void renamed_plot(void)
{
	const uint64_t empty = meta_memory_revision(w.store);
	struct machine *const order[][3] = {{a, b, c}, {a, b, c}, {c, b, a}};
	story = (struct story){0};
	volume_make_without_minimum();
	version_write(1);
	for (unsigned i = 0; i < 3; i++) {
		if (i == (scenario.variant ? 2 : 0)) {
			AWAIT(call(order[scenario.variant][i], "PATCH", VOLUME, "{\"name\":\"before\"}") ==
			      200);
			fiber_sleep(100 * NS_PER_MS);
			EXPECT(call(order[scenario.variant][i], "PATCH", VOLUME, "{\"name\":\"renamed\"}") ==
			       200);
			fiber_sleep(scenario.variant ? 0 : 50 * NS_PER_MS);
		}
		machine_shut_down(order[scenario.variant][i]);
		AWAIT(!scenario.variant || !order[scenario.variant][i]->rt);
		if (scenario.variant && i < 2) {
			version_write(2 + i);
			fiber_sleep(FAULT_NS);
		}
	}
	AWAIT(!a->rt && !b->rt && !c->rt);
	restore(empty);
	all_start();
	AWAIT(rebuild_is_done(""));
	EXPECT(strcmp(replied("name"), "renamed") == 0);
}

TEST(an_orderly_stop_gives_the_replicas_a_name_that_was_changed_a_moment_before)
{
	scenario_play(renamed_plot, 3);
}
