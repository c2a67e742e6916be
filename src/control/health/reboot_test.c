/* reboot_test.c: the reboot check. Volumes have one letter for each node: P primary, s in sync, r rebuilding, o offline, f failed, - no replica. */
#include "control/health/reboot.h"

#include "base/test.h"

#define NODES	5u
#define VOLUMES 12u

static struct world {
	struct reboot_facts facts;
	struct reboot_node nodes[NODES];
	struct reboot_volume volumes[VOLUMES];
	struct reboot_verdict verdict;
} w;

static struct reboot_volume *volume_add(const char *replicas)
{
	struct reboot_volume *v = &w.volumes[w.facts.volume_count++];
	*v = (struct reboot_volume){.name = "db", .primary = REBOOT_NONE, .former_primary = REBOOT_NONE};
	for (uint32_t i = 0; replicas[i]; i++) {
		const char c = replicas[i];
		if (c == 'P')
			v->primary = i;
		if (c != '-')
			v->replicas[v->replica_count++] =
				(struct reboot_replica){.node = i,
							.state = c == 'r'   ? REPLICA_REBUILDING
								 : c == 'o' ? REPLICA_OFFLINE
								 : c == 'f' ? REPLICA_FAILED
									    : REPLICA_IN_SYNC,
							.is_in_set = c == 'P' || c == 's',
							.pool_is_open = true};
	}
	v->wanted = v->replica_count;
	v->is_served = v->primary != REBOOT_NONE;
	return v;
}

/* `members` has the node of each member of etcd as a digit, or ? if it is not known. */
static void world_start(const char *members)
{
	static const char *const names[NODES] = {"a", "b", "c", "d", "e"};
	w = (struct world){.facts = {.node_count = NODES, .nodes = w.nodes, .volumes = w.volumes}};
	for (uint32_t i = 0; i < NODES; i++)
		w.nodes[i] = (struct reboot_node){.name = names[i], .is_up = true};
	for (const char *m = members; *m; m++)
		w.facts.members[w.facts.member_count++] = (struct reboot_member){
			"https://etcd", *m == '?' ? REBOOT_NONE : (uint32_t)(*m - '0'), true};
}

static void maintain(uint32_t node)
{
	w.nodes[node].in_maintenance = w.nodes[node].may_go_down = true;
}

static enum reboot_state check(uint32_t node)
{
	reboot_check(&w.facts, node, &w.verdict);
	return w.verdict.state;
}

static bool says(enum reboot_reason reason, const char *text)
{
	const struct reboot_obstacle *o = &w.verdict.obstacles[reason];
	return o->count && (strstr(o->message, text) || strstr(o->hint, text));
}

TEST(no_node_may_go_while_most_members_of_etcd_do_not_answer)
{
	world_start("012");
	w.facts.members[0].answers = w.facts.members[1].answers = false;
	CHECK(check(1) == REBOOT_BLOCKED && says(REBOOT_NO_METASTORE, "unusable"));
}

TEST(a_node_may_not_stop_while_it_holds_a_replica_in_a_deleted_pool_file)
{
	world_start("012");
	struct reboot_volume *v = volume_add("Pss");
	v->replicas[1].pool_file_is_deleted = true;
	CHECK(check(1) == REBOOT_BLOCKED && says(REBOOT_FILE_DELETED, "volumes: db"));
	CHECK_EQ(check(2), REBOOT_READY);
	maintain(1);
	v->replicas[1].state = REPLICA_OFFLINE;
	CHECK_EQ(check(1), REBOOT_BLOCKED);
	w.nodes[1].is_up = false; /* the file is gone already */
	CHECK_EQ(check(1), REBOOT_READY);

	world_start("012");
	volume_add("Ps")->replicas[0].pool_file_is_deleted = true;
	CHECK(check(0) == REBOOT_BLOCKED && says(REBOOT_PRIMARY, "db"));
	CHECK(check(1) == REBOOT_BLOCKED && says(REBOOT_LAST_REPLICA, "db"));
}

TEST(a_master_key_on_a_node_that_is_away_does_not_count)
{
	world_start("");
	volume_add("Pss")->replicas[2].lacks_key = true;
	CHECK(check(0) == REBOOT_UNPREPARED);
	maintain(1);
	CHECK(check(0) == REBOOT_BLOCKED && says(REBOOT_KEY_MISSING, "b is in maintenance"));
	CHECK(says(REBOOT_KEY_MISSING, "oxbow node uncordon b"));
}

TEST(a_node_is_ready_once_it_is_no_primary_and_its_replica_has_left)
{
	world_start("012");
	struct reboot_volume *v = volume_add("Pss");
	maintain(0);
	CHECK(check(0) == REBOOT_UNPREPARED && says(REBOOT_PRIMARY, "db"));
	v->primary = 1;
	v->former_primary = 0;
	CHECK_EQ(check(0), REBOOT_UNPREPARED);
	v->former_primary = REBOOT_NONE;
	v->is_served = false;
	CHECK_EQ(check(0), REBOOT_UNPREPARED);
	v->is_served = v->replicas[0].should_leave = true;
	CHECK(check(0) == REBOOT_UNPREPARED && says(REBOOT_REPLICA_LEAVING, "db"));
	v->replicas[0] = (struct reboot_replica){.state = REPLICA_OFFLINE};
	CHECK_EQ(check(0), REBOOT_READY);
}

TEST(a_volume_that_waits_for_a_new_replica_is_not_told_to_ask_for_one)
{
	world_start("");
	struct reboot_volume *v = volume_add("sP");
	v->min_in_sync = 2;
	CHECK(check(0) == REBOOT_BLOCKED && says(REBOOT_LAST_REPLICA, "add a replica"));
	v->wanted = 3;
	CHECK(check(0) == REBOOT_BLOCKED && says(REBOOT_LAST_REPLICA, "oxbow volume why db"));
	v->wanted = 2;
	v->min_in_sync = 1;
	v->replicas[1].node = v->primary = 0;
	CHECK(check(0) == REBOOT_BLOCKED && says(REBOOT_LAST_REPLICA, "add a replica"));
}

TEST(a_replica_counts_only_on_a_node_that_stays)
{
	world_start("");
	volume_add("sP");
	CHECK(check(0) == REBOOT_READY && says(REBOOT_ONE_REPLICA, "db"));
	w.nodes[1].may_go_down = true;
	CHECK(check(0) == REBOOT_BLOCKED && says(REBOOT_LAST_REPLICA, "db (b is about to stop)"));
	maintain(1);
	CHECK(check(0) == REBOOT_BLOCKED && says(REBOOT_LAST_REPLICA, "oxbow node uncordon b"));
	w.nodes[1] = (struct reboot_node){.name = "b"};
	CHECK(check(0) == REBOOT_BLOCKED && says(REBOOT_LAST_REPLICA, "bring b back"));
	CHECK_EQ(check(2), REBOOT_READY);
}

TEST(the_minimum_and_a_volume_without_any_replica_in_sync_block)
{
	world_start("");
	volume_add("sPf")->min_in_sync = 2;
	CHECK_EQ(check(0), REBOOT_BLOCKED);
	CHECK_EQ(check(2), REBOOT_READY);
	world_start("");
	volume_add("oo");
	CHECK_EQ(check(0), REBOOT_BLOCKED);
}

TEST(the_previous_node_catches_up_first_unless_a_majority_stays_in_sync)
{
	world_start("");
	volume_add("sPr");
	CHECK(check(0) == REBOOT_WAITING && says(REBOOT_REBUILDING, "db (on c)"));
	CHECK_EQ(check(2), REBOOT_READY);
	w.volumes[0].replicas[2].state = REPLICA_OFFLINE;
	CHECK(check(0) == REBOOT_WAITING && says(REBOOT_CATCHING_UP, "db (on c)"));
	w.volumes[0].replicas[2].pool_is_open = false;
	CHECK_EQ(check(0), REBOOT_READY);
	world_start("");
	volume_add("sPssr");
	volume_add("sPsr")->wanted = 3; /* a replica that is being moved */
	CHECK_EQ(check(0), REBOOT_READY);
}

TEST(under_the_majority_rule_half_of_the_set_must_stay)
{
	world_start("");
	struct reboot_volume *v = volume_add("ssP");
	maintain(1);
	CHECK_EQ(check(0), REBOOT_READY);
	v->has_majority_rule = true;
	CHECK(check(0) == REBOOT_BLOCKED && says(REBOOT_NO_MAJORITY, "b is in maintenance"));
	v->replicas[1] = (struct reboot_replica){.node = 1, .state = REPLICA_OFFLINE};
	CHECK_EQ(check(0), REBOOT_READY);
}

TEST(etcd_must_keep_its_majority)
{
	world_start("012");
	CHECK_EQ(check(0), REBOOT_READY);
	w.facts.members[2].answers = false;
	CHECK(check(0) == REBOOT_BLOCKED && says(REBOOT_ETCD_MAJORITY, "1 of 3"));
	CHECK(check(2) == REBOOT_READY && check(3) == REBOOT_READY);
	world_start("012");
	maintain(1);
	CHECK(check(0) == REBOOT_BLOCKED && says(REBOOT_ETCD_MAJORITY, "oxbow node uncordon b"));
	world_start("01234");
	maintain(1);
	CHECK_EQ(check(0), REBOOT_READY);
	w.facts.lacks_metastore = true;
	CHECK_EQ(check(0), REBOOT_BLOCKED);
}

TEST(a_member_whose_machine_is_not_known_may_be_on_any_node_that_cannot_deny_it)
{
	world_start("???");
	maintain(1);
	w.nodes[1].has_unknown_members = true;
	CHECK_EQ(check(0), REBOOT_READY);
	w.nodes[0].has_unknown_members = true;
	CHECK(check(0) == REBOOT_BLOCKED && says(REBOOT_ETCD_MAJORITY, "if it runs a member"));
	CHECK_EQ(check(1), REBOOT_READY);
	world_start("?????"); /* a dead member and a node that is off are counted once */
	maintain(1);
	w.nodes[0].has_unknown_members = w.nodes[1].has_unknown_members = true;
	w.nodes[1].is_up = w.facts.members[0].answers = false;
	CHECK_EQ(check(0), REBOOT_READY);
}

TEST(the_only_member_of_etcd_may_go_if_every_volume_goes_on_without_it)
{
	world_start("0");
	struct reboot_volume *v = volume_add("sPs");
	CHECK(check(0) == REBOOT_READY && says(REBOOT_ETCD_PAUSES, "1 of 1"));
	v->primary = REBOOT_NONE; /* nobody takes the replica out beforehand */
	CHECK(check(0) == REBOOT_BLOCKED && says(REBOOT_NEEDS_METASTORE, "db"));
	v->has_majority_rule = true;
	CHECK_EQ(check(0), REBOOT_READY);
	volume_add("-Ps")->has_instant_restore = true;
	CHECK(check(0) == REBOOT_BLOCKED && w.verdict.obstacles[REBOOT_NEEDS_METASTORE].volume == 1);
	world_start("0");
	volume_add("sP");
	CHECK_EQ(check(0), REBOOT_BLOCKED);
}

TEST(clients_restores_and_a_metastore_file_are_named)
{
	static const struct reboot_client clients[] = {
		{0, "vm", "nbd", false}, {0, "fs", "ublk", true}, {1, "other", "nbd", false}};
	world_start("");
	w.facts.clients = clients;
	w.facts.client_count = ARRAY_COUNT(clients);
	w.facts.metastore_is_file = true;
	CHECK(check(0) == REBOOT_READY && says(REBOOT_CLIENT, "vm (nbd)") &&
	      says(REBOOT_DEVICE, "fs (ublk)"));
	CHECK(!says(REBOOT_CLIENT, "other (") && says(REBOOT_METASTORE_FILE, "all 5 nodes"));
	volume_add("Pss")->is_being_restored = true;
	CHECK(check(0) == REBOOT_UNPREPARED && says(REBOOT_RESTORE, "db"));
	w.volumes[0].instant_restore_is_stalled = true;
	CHECK(check(1) == REBOOT_WAITING && check(3) == REBOOT_READY);
}

TEST(a_long_list_is_cut_and_the_worst_obstacle_is_first)
{
	world_start("");
	for (unsigned i = 0; i < VOLUMES - 1; i++)
		volume_add("P");
	volume_add("Ps")->move_obstacle = "no key";
	CHECK(check(0) == REBOOT_BLOCKED && says(REBOOT_LAST_REPLICA, "db and 1 more") &&
	      says(REBOOT_KEY_MISSING, "no key"));
	enum reboot_state before = REBOOT_BLOCKED;
	for (const struct reboot_obstacle *o = w.verdict.obstacles; o < w.verdict.obstacles + REBOOT_REASONS;
	     o++) {
		CHECK(!o->count || o->state <= before);
		before = o->count ? o->state : before;
	}
}
