/* conditions_nodes_test.c: the rows of the table of conditions about the metastore, nodes and channels begin and end in all outputs. */
#include "control/api/resources.h"
#include "data/export/keyring.h"
#include "data/frontend/nvmf/nvmf.h"
#include "data/nvme/host/nvme_host.h"
#include "doubles/watched.h"
#include "sim/sim_wall.h"

#include <stdio.h>

#define ON_ALL "\"copies\":\"a,b,c\""

static void nine_volumes_add(void)
{
	for (char name[] = "v1"; name[1] <= '9'; name[1]++)
		volume_add(name, MiB, "\"copies\":\"a,b,c\",\"min_in_sync\":2");
}

static void metastore_cut(struct machine *m, bool is_cut)
{
	m->is_cut_from_metastore = is_cut;
	machine_faults_set(m);
}

static struct nvme_host *host_connect(const char *host_nqn, const char *secret)
{
	static char nqn[NVMF_NQN_SIZE];
	struct uuid id;
	struct nvme_host *host;
	CHECK_OK(uuid_parse(ID(1), &id));
	nvmf_volume_nqn(&id, nqn);
	CHECK_OK(nvme_host_new(
		rt_current(),
		&(struct nvme_host_options){
			.address = A->address, .subsystem_nqn = nqn, .host_nqn = host_nqn, .secret = secret},
		&host));
	return host;
}

/* ---- the metastore ---- */

WATCHED(an_outage_of_the_metastore_is_one_condition)
{
	volume_add("v", MiB, ON_ALL);
	fiber_sleep(5 * NS_PER_S);
	meta_memory_outage(w.store, 180 * NS_PER_S);
	condition_begins("MetastoreUnreachable");
	conditions_become("MetastoreUnreachable metastore");
	EXPECT(heard.messages == 1);
	condition_ends("MetastoreUnreachable");
}

WATCHED(a_node_that_alone_lacks_the_metastore_is_told)
{
	metastore_cut(A, true);
	condition_begins("NodeNotReady");
	metastore_cut(A, false);
	condition_ends("NodeNotReady");
}

WATCHED(a_primary_that_cannot_admit_a_host_without_the_metastore_is_told)
{
	volume_add("v", MiB, "\"id\":\"" ID(1) "\",\"copies\":\"a\"");
	metastore_cut(A, true);
	fiber_sleep(10 * NS_PER_S);
	struct nvme_host *host = host_connect(NULL, NULL);
	condition_begins("PrimariesLackMetastore");
	metastore_cut(A, false);
	condition_ends("PrimariesLackMetastore");
	nvme_host_close(host);
}

/* ---- nodes that are away ---- */

WATCHED(a_dead_node_with_nine_volumes_is_one_message_within_a_minute, .fail_over_ns = 20 * NS_PER_S)
{
	nine_volumes_add();
	channels_add(0);
	load_start(&(struct load){A, "v1", .writes = true});
	fiber_sleep(5 * NS_PER_S);
	machine_power_cut(B, 0);
	fiber_sleep(60 * NS_PER_S);
	messages_were(1, 1);
	conditions_become("NodeUnreachable node/b");
	const struct js *c = replied_condition("NodeUnreachable");
	EXPECT(document_u64(c, "volume_count") == 9 && document_u64(js_get(c, "stopped"), "count") == 0);
	EXPECT(!strstr(document_text(c, "hint"), "forget") && !strstr(document_text(c, "hint"), "salvage"));
	fiber_sleep(HOUR_S * NS_PER_S);
	conditions_become("NodeUnreachable node/b");
	EXPECT(strstr(document_text(replied_condition("NodeUnreachable"), "command"), "node forget b"));
	messages_were(1, 1);
}

WATCHED(a_dead_primary_is_one_condition_and_one_message)
{
	nine_volumes_add();
	channels_add(30);
	machine_power_cut(A, 0);
	conditions_become("NodeUnreachable node/a");
	fiber_sleep(60 * NS_PER_S);
	messages_were(1, 1);
	channels_add(8);
	condition_begins("NodeUnreachable");
	machine_start(A);
	condition_ends("NodeUnreachable");
}

WATCHED(two_dead_nodes_of_three_are_one_message_that_counts_all_stopped_volumes)
{
	nine_volumes_add();
	channels_add(30);
	machine_power_cut(A, 0);
	machine_power_cut(B, 0);
	conditions_become("NodeUnreachable node/a, NodeUnreachable node/b");
	EXPECT(document_u64(js_get(scenario.json, "stopped"), "count") == 9);
	EXPECT(document_is(replied_condition("NodeUnreachable"), "severity", "critical"));
	messages_were(1, 2);
}

/* As where each node has a member of etcd. */
WATCHED(two_dead_nodes_that_take_the_metastore_along_are_one_condition_that_says_to_start_them)
{
	nine_volumes_add();
	channels_add(30);
	fiber_sleep(5 * NS_PER_S);
	machine_power_cut(A, 0);
	machine_power_cut(B, 0);
	meta_memory_outage(w.store, 3600 * NS_PER_S);
	conditions_become("MetastoreUnreachable metastore");
	const struct js *c = replied_condition("MetastoreUnreachable");
	EXPECT(strstr(document_text(c, "hint"), "Start a or b") ||
	       strstr(document_text(c, "hint"), "Start b or a"));
	EXPECT(document_u64(js_get(c, "stopped"), "count") == 9);
	messages_were(1, 1);
}

WATCHED(a_node_that_is_cut_off_is_told_and_blames_no_other_although_it_leads)
{
	lead_give(B);
	channels_add(30);
	volume_add("v", MiB, ON_ALL);
	load_start(&(struct load){A, "v", .writes = true});
	machines_for_each (m) {
		if (m != B) {
			sim_net_cut(w.sim, m->sim_node, B->sim_node);
			sim_net_cut(w.sim, B->sim_node, m->sim_node);
		}
	}
	conditions_become("NodeCutOff node/b");
	messages_were(1, 1);
	channels_add(8);
	condition_begins("NodeCutOff");
	sim_net_heal_all(w.sim);
	condition_ends("NodeCutOff");
}

WATCHED(a_reboot_in_maintenance_is_planned_until_it_takes_too_long)
{
	volume_add("v", MiB, ON_ALL);
	must("PATCH", "/v1/nodes/b", "{\"duty\":\"maintenance\"}");
	machine_shut_down(B);
	condition_begins("NodeInMaintenance");
	fiber_sleep(25 * MINUTE_S * NS_PER_S);
	messages_were(0, 0);
	condition_begins("NodeUnreachable");
	machine_start(B);
	condition_ends("NodeUnreachable");
	clocks_advance(2 * HOUR_S);
	condition_begins("MaintenanceLasts");
	must("PATCH", "/v1/nodes/b", "{\"duty\":\"serves\"}");
	condition_ends("MaintenanceLasts");
	condition_ends("NodeInMaintenance");
}

/* ---- daemons that crash ---- */

static bool b_crashes;

static void crashes_main(void *arg)
{
	(void)arg;
	for (; b_crashes; fiber_sleep(NS_PER_S)) {
		machine_kill(B, 0);
		machine_start(B);
	}
}

WATCHED(a_crash_loop_is_told_also_of_the_node_that_sends_the_messages)
{
	lead_give(B);
	b_crashes = true;
	fiber_spawn_big(rt_current(), "crashes", crashes_main, NULL);
	condition_begins("NodeRestarting");
	b_crashes = false;
	condition_ends("NodeRestarting");
}

WATCHED(crashes_of_the_node_that_sends_the_messages_are_told_although_they_come_within_the_delay)
{
	lead_give(B);
	channels_add(60);
	for (int i = 0; i < 20; i++, fiber_sleep(8 * NS_PER_S)) {
		machine_kill(B, 0);
		machine_start(B);
	}
	messages_were(1, 1);
	EXPECT(document_is(js_at(heard.events, 0), "cause", "node/b"));
}

WATCHED(five_crashes_are_told_and_orderly_restarts_are_not)
{
	for (int i = 0; i < 6; i++, fiber_sleep(20 * NS_PER_S)) {
		machine_shut_down(B);
		AWAIT(!B->rt);
		machine_start(B);
	}
	all_stays_quiet();
	for (int i = 0; i < 5; i++) {
		fiber_sleep(20 * NS_PER_S);
		machine_kill(B, 0);
		machine_start(B);
	}
	condition_begins("CrashesRepeat");
	condition_ends("CrashesRepeat");
}

/* ---- a node's own troubles ---- */

static void restart_with_address(struct machine *m, const char *address)
{
	machine_kill(m, 0);
	snprintf(m->address, sizeof(m->address), "tcp:%s:4420", address);
	machine_start(m);
}

WATCHED(a_node_without_an_address_is_told)
{
	restart_with_address(B, "0.0.0.0");
	condition_begins("NodeLacksAddress");
	restart_with_address(B, sim_node_address(B->sim_node));
	condition_ends("NodeLacksAddress");
}

static uint64_t connections;

static size_t resources_fill(struct node *n, struct api_resource *out)
{
	(void)n;
	*out = (struct api_resource){"nbd_connections", connections, 100, .is_refusing = connections == 100};
	return 1;
}

WATCHED(a_node_near_its_limit_and_then_at_it_is_told)
{
	api_resources_set(B->api, resources_fill);
	connections = 95;
	all_stays_quiet();
	clocks_advance(5 * MINUTE_S);
	condition_begins("NodeNearLimit");
	connections = 100;
	condition_begins("NodeRefusesConnections");
	conditions_become("NodeRefusesConnections node/b");
	connections = 10;
	condition_ends("NodeRefusesConnections");
	condition_ends("NodeNearLimit");
}

WATCHED(a_wrong_clock_is_told)
{
	sim_node_set_wall(B->sim_node, rt_wall_ns(rt_current()) + HOUR_S * NS_PER_S);
	condition_begins("ClockSkew");
	clocks_advance(0);
	condition_ends("ClockSkew");
}

static enum { KEY_IS_THERE, KEY_IS_UNREADABLE, KEY_IS_GONE } key_of_a;

static void keys_load(void *machine, bool is_urgent, struct keyring *out, char *words)
{
	const uint8_t key[MASTER_KEY_BYTES] = {0xff};
	(void)is_urgent;
	snprintf(words, NODE_WORDS_SIZE, "%s",
		 machine == A && key_of_a == KEY_IS_UNREADABLE ? "its key file cannot be read" : "");
	if (machine != A || key_of_a == KEY_IS_THERE)
		CHECK(!keyring_parse(out, MASTER_KEY_DEFAULT_NAME, key, sizeof(key)));
}

WATCHED(a_master_key_that_is_unreadable_or_gone_is_told, .master_keys_load = keys_load)
{
	volume_add("v", MiB, "\"pool\":\"a\",\"encrypted\":true");
	key_of_a = KEY_IS_UNREADABLE;
	condition_begins("MasterKeyUnreadable");
	key_of_a = KEY_IS_THERE;
	condition_ends("MasterKeyUnreadable");
	key_of_a = KEY_IS_GONE;
	machine_kill(A, 0);
	machine_start(A);
	condition_begins("MasterKeyMissing");
	key_of_a = KEY_IS_THERE;
	condition_ends("MasterKeyMissing");
}

/* Several, because the target delays each host's repeated failures. */
WATCHED(hosts_with_an_outdated_secret_are_told, .machine_count = 1)
{
	volume_make(MiB);
	for (unsigned i = 0; i < 24; i++) {
		char nqn[32], path[100];
		snprintf(nqn, sizeof(nqn), "nqn.2026-11.test:host%u", i % 12);
		snprintf(path, sizeof(path), VOLUME "/hosts/%s", nqn);
		must("PUT", path,
		     "{\"secret\":\"DHHC-1:00:ICcuNTxDSlFYX2ZtdHuCiZCXnqWss7rByM/W3eTr8vmMpzdS:\"}");
		struct nvme_host *host =
			host_connect(nqn, "DHHC-1:01:tOVlODJmo6wvuXBE40yX8W05nDfezspkES7I+UI0HaULVs0T:");
		fiber_sleep(NS_PER_S);
		nvme_host_close(host);
	}
	condition_begins("AuthenticationsFail");
	condition_ends("AuthenticationsFail");
}

/* ---- channels ---- */

WATCHED(a_failing_channel_is_told_through_the_others, .machine_count = 1)
{
	must("PUT", "/v1/channels/other", "{\"url\":\"http://broken/\",\"kind\":\"ping\",\"delay_s\":8}");
	condition_begins("ChannelFailing");
	must("DELETE", "/v1/channels/other", "%s", "");
	condition_ends("ChannelFailing");
}

WATCHED(a_channel_whose_test_has_failed_is_named_before_a_message_needs_it, .machine_count = 1)
{
	must("PUT", "/v1/channels/other", "{\"url\":\"http://broken/\"}");
	condition_begins("ChannelUnproven");
	must("PATCH", "/v1/channels/other", "{\"url\":\"http://hook/\"}");
	condition_ends("ChannelUnproven");
}

WATCHED(a_cluster_without_a_channel_is_advised_to_add_one, .machine_count = 1)
{
	must("DELETE", "/v1/channels/hook", "%s", "");
	must("DELETE", "/v1/channels/ping", "%s", "");
	condition_begins("NoChannel");
	channels_add(8);
	condition_ends("NoChannel");
}

WATCHED(a_volume_is_listed_under_each_of_its_dead_nodes, .machine_count = 4)
{
	volume_add("v", MiB, "\"copies\":\"a,b,c,d\",\"quorum\":\"metastore\"");
	machine_kill(B, 0);
	machine_kill(C, 0);
	conditions_become("NodeUnreachable node/b, NodeUnreachable node/c");
	EXPECT(call(A, "GET", "/v1/health/cluster", "%s", "") == 200);
	const struct js *causes = js_get(scenario.json, "causes");
	EXPECT(js_length(causes) == 2);
	for (size_t i = 0; i < js_length(causes); i++)
		EXPECT(document_u64(js_at(causes, i), "volume_count") == 1);
}
