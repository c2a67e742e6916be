/* plan_test.c: the operator's decisions. Volumes are written as one letter for each node: P primary, s in sync, o offline, - no replica. */
#include "operator/plan.h"

#include "base/test.h"
#include "control/health/reboot.h"

#define NODES	4u
#define VOLUMES 6u

struct world {
	struct plan_facts facts;
	struct plan_node nodes[NODES];
	struct plan_volume volumes[VOLUMES];
	struct node_plan plans[NODES];
	bool has_device[NODES], has_deleted_file[NODES], is_being_deleted[VOLUMES], daemon_is_silent;
};

static struct world w;

static void volume_add(const char *replicas)
{
	struct plan_volume *v = &w.volumes[w.facts.volume_count++];
	*v = (struct plan_volume){.primary = PLAN_NONE, .enforces_lease = true, .was_leased = true};
	for (uint32_t i = 0; replicas[i]; i++) {
		if (replicas[i] != '-')
			v->replicas[v->replica_count++] = (struct plan_replica){i, replicas[i] != 'o'};
		if (replicas[i] == 'P')
			v->primary = i;
	}
	v->is_served = v->primary != PLAN_NONE;
}

/* What the daemon would answer. */
static struct plan_verdict check(void *ctx, uint32_t node, const bool *may_go_down)
{
	static struct reboot_verdict verdict;
	struct reboot_node nodes[NODES];
	struct reboot_volume volumes[VOLUMES];
	struct reboot_facts f = {.node_count = w.facts.node_count, .nodes = nodes, .volumes = volumes};
	(void)ctx;
	if (w.daemon_is_silent)
		return (struct plan_verdict){0};
	for (uint32_t i = 0; i < f.node_count; i++)
		nodes[i] = (struct reboot_node){w.nodes[i].name, w.nodes[i].is_reachable, may_go_down[i],
						w.nodes[i].duty == PLAN_MAINTENANCE};
	for (const struct plan_volume *v = w.volumes; v < w.volumes + w.facts.volume_count; v++) {
		if (w.is_being_deleted[v - w.volumes])
			continue;
		struct reboot_volume *to = &volumes[f.volume_count++];
		*to = (struct reboot_volume){.name = "db",
					     .primary = v->primary,
					     .former_primary = REBOOT_NONE,
					     .is_served = v->is_served,
					     .wanted = v->replica_count,
					     .replica_count = v->replica_count};
		for (uint32_t i = 0; i < v->replica_count; i++)
			to->replicas[i] = (struct reboot_replica){
				v->replicas[i].node,
				v->replicas[i].is_in_sync ? REPLICA_IN_SYNC : REPLICA_OFFLINE,
				.pool_file_is_deleted = v->replicas[i].node != PLAN_NONE &&
							w.has_deleted_file[v->replicas[i].node]};
	}
	reboot_check(&f, node, &verdict);
	return (struct plan_verdict){.is_known = true,
				     .is_held = verdict.state >= REBOOT_WAITING,
				     .is_unprepared = verdict.obstacles[REBOOT_PRIMARY].count > 0,
				     .has_device = w.has_device[node],
				     .loses_pool = verdict.obstacles[REBOOT_FILE_DELETED].count > 0,
				     .volume = PLAN_NONE};
}

static void world_start(uint32_t node_count, const char *volume)
{
	static const char *const names[NODES] = {"a", "b", "c", "d"};
	w = (struct world){.facts = {.check = check,
				     .fail_over_ns = 25 * NS_PER_S,
				     .remove_after_ns = 60 * NS_PER_S,
				     .node_count = node_count,
				     .nodes = w.nodes,
				     .volumes = w.volumes}};
	for (uint32_t i = 0; i < NODES; i++)
		w.nodes[i] = (struct plan_node){.name = names[i],
						.has_heartbeat = true,
						.is_reachable = true,
						.has_pool = true,
						.is_in_kubernetes = true,
						.kubelet_renewed = true};
	if (volume)
		volume_add(volume);
}

/* One pass. Each node's duty is changed only if its bit in `arrives` is set. */
static void pass(uint32_t arrives)
{
	plan_nodes(&w.facts, w.plans);
	for (uint32_t i = 0; i < w.facts.node_count; i++) {
		w.nodes[i].memory = w.plans[i].memory;
		if (arrives >> i & 1)
			w.nodes[i].duty = w.plans[i].duty;
	}
}

/* Passes, between which the manager moves primaries off the nodes in maintenance. */
static void settle(void)
{
	for (unsigned round = 0; round < 6; round++) {
		pass(UINT32_MAX);
		for (struct plan_volume *v = w.volumes; v < w.volumes + w.facts.volume_count; v++)
			for (uint32_t k = 0; v->is_served && k < v->replica_count; k++)
				if (w.nodes[v->primary].duty >= PLAN_DRAINING && v->replicas[k].is_in_sync &&
				    w.nodes[v->replicas[k].node].duty == PLAN_SERVES)
					v->primary = v->replicas[k].node;
	}
}

static void daemon_stop(uint32_t node)
{
	w.nodes[node].has_heartbeat = w.nodes[node].is_reachable = false;
}

TEST(a_drain_ends_only_after_the_primaries_have_moved_and_uncordoning_undoes_it)
{
	world_start(3, "Pss");
	w.nodes[0].is_cordoned = true;
	pass(UINT32_MAX);
	pass(UINT32_MAX);
	CHECK_EQ(w.plans[0].state, PLAN_MOVING);
	CHECK_EQ(w.nodes[0].duty, PLAN_MAINTENANCE);
	w.volumes[0].primary = 1;
	w.volumes[0].is_served = false;
	pass(UINT32_MAX);
	CHECK_EQ(w.plans[0].state, PLAN_MOVING);
	w.volumes[0].is_served = true;
	pass(UINT32_MAX);
	CHECK_EQ(w.plans[0].state, PLAN_DRAINED);
	w.nodes[0].is_cordoned = false;
	pass(0);
	settle();
	CHECK_EQ(w.plans[0].state, PLAN_IN_SERVICE);
	CHECK_EQ(w.nodes[0].duty, PLAN_SERVES);
}

TEST(the_last_in_sync_replica_holds_a_drain_also_while_its_daemon_restarts)
{
	world_start(3, "Po-");
	w.nodes[0].is_cordoned = true;
	settle();
	CHECK_EQ(w.plans[0].state, PLAN_LAST_REPLICA);
	daemon_stop(0);
	w.volumes[0].replicas[0].is_in_sync = w.volumes[0].is_served = false;
	settle();
	CHECK_EQ(w.plans[0].state, PLAN_LAST_REPLICA);
	w.nodes[0].allows_outage = true;
	settle();
	CHECK_EQ(w.plans[0].state, PLAN_DRAINED);
}

TEST(a_deleted_pool_file_holds_a_drain_even_if_an_outage_is_accepted)
{
	world_start(3, "P--");
	w.nodes[0].is_cordoned = w.nodes[0].allows_outage = w.has_deleted_file[0] = true;
	settle();
	CHECK(w.plans[0].state == PLAN_LAST_REPLICA && w.plans[0].is_guarded);
	w.has_deleted_file[0] = false;
	settle();
	CHECK(w.plans[0].state == PLAN_DRAINED && !w.plans[0].is_guarded);
}

TEST(a_deleted_pool_file_guards_the_last_schedulable_node_before_its_drain)
{
	world_start(1, "P");
	w.nodes[0].allows_outage = true;
	settle();
	CHECK(!w.plans[0].is_guarded);
	w.has_deleted_file[0] = true;
	settle();
	CHECK(w.plans[0].is_guarded);
}

TEST(of_two_nodes_that_count_on_each_other_one_is_drained_and_it_stays_that_one)
{
	world_start(3, "Ps-");
	volume_add("sP-");
	w.nodes[1].is_cordoned = true;
	settle();
	w.nodes[0].is_cordoned = true;
	settle();
	CHECK(w.plans[0].state == PLAN_LAST_REPLICA && w.plans[1].state == PLAN_DRAINED);

	world_start(3, "Ps-");
	volume_add("sP-");
	w.nodes[0].is_cordoned = w.nodes[1].is_cordoned = true;
	settle();
	CHECK(w.plans[0].state == PLAN_DRAINED && w.plans[1].state == PLAN_LAST_REPLICA);
}

TEST(a_drained_node_is_held_again_when_it_becomes_the_last)
{
	world_start(2, "sP");
	w.nodes[0].is_cordoned = true;
	settle();
	daemon_stop(1);
	settle();
	CHECK_EQ(w.plans[0].state, PLAN_LAST_REPLICA);
}

TEST(a_volume_that_is_being_deleted_holds_no_drain)
{
	world_start(3, "Po-");
	w.nodes[0].is_cordoned = w.is_being_deleted[0] = true;
	settle();
	CHECK_EQ(w.plans[0].state, PLAN_DRAINED);
}

TEST(a_ublk_or_nbd_device_keeps_its_primary_until_it_is_detached)
{
	world_start(3, "Pss");
	w.nodes[0].is_cordoned = w.has_device[0] = true;
	settle();
	CHECK(w.plans[0].state == PLAN_DEVICE_ATTACHED && w.volumes[0].primary == 0);
	w.has_device[0] = false;
	settle();
	CHECK_EQ(w.plans[0].state, PLAN_DRAINED);
}

TEST(without_an_answer_of_the_daemon_only_a_person_ends_a_drain)
{
	world_start(3, "sPs");
	w.nodes[0].is_cordoned = w.daemon_is_silent = true;
	settle();
	CHECK_EQ(w.plans[0].state, PLAN_MOVING);
	w.nodes[0].allows_outage = true;
	settle();
	CHECK_EQ(w.plans[0].state, PLAN_DRAINED);
}

TEST(a_duty_that_a_person_set_outlasts_a_drain)
{
	for (enum plan_duty duty = PLAN_CORDONED; duty < PLAN_DUTIES; duty++) {
		world_start(3, "Pss");
		w.nodes[0].duty = duty;
		w.nodes[0].is_cordoned = true;
		settle();
		CHECK_EQ(w.plans[0].state, PLAN_DRAINED);
		w.nodes[0].is_cordoned = false;
		settle();
		CHECK_EQ(w.nodes[0].duty, duty);
	}
}

TEST(whatever_is_cordoned_and_whichever_change_is_lost_a_replica_stays_and_all_is_undone)
{
	uint64_t state = 1;
	for (unsigned run = 0; run < 3000; run++) {
		world_start(NODES, NULL);
		for (unsigned i = 0; i < VOLUMES / 2; i++) {
			char replicas[NODES + 1] = "";
			state = state * 6364136223846793005u + 1442695040888963407u;
			for (unsigned k = 0; k < NODES; k++)
				replicas[k] = "sso-"[state >> (40 + 2 * k) & 3];
			replicas[state >> 62] = 'P';
			volume_add(replicas);
		}
		for (unsigned step = 0; step < 12; step++) {
			state = state * 6364136223846793005u + 1442695040888963407u;
			w.nodes[state >> 62].is_cordoned ^= true;
			if (state >> 50 & 1)
				settle();
			pass((uint32_t)(state >> 40));
			for (const struct plan_volume *v = w.volumes; v < w.volumes + w.facts.volume_count;
			     v++) {
				bool has_replica = false;
				for (uint32_t k = 0; k < v->replica_count; k++)
					has_replica |= v->replicas[k].is_in_sync &&
						       w.plans[v->replicas[k].node].state != PLAN_DRAINED;
				CHECK(has_replica);
				CHECK(w.plans[v->primary].state != PLAN_DRAINED);
			}
		}
		settle();
		for (unsigned i = 0; i < NODES; i++) {
			CHECK(w.plans[i].state != PLAN_MOVING);
			w.nodes[i].is_cordoned = false;
		}
		settle();
		for (unsigned i = 0; i < NODES; i++)
			CHECK_EQ(w.nodes[i].duty, PLAN_SERVES);
	}
}

TEST(only_a_node_with_data_is_guarded_and_an_nfs_server_moves_before_its_drain_ends)
{
	world_start(4, "Po--");
	w.nodes[2].has_local_volumes = true;
	settle();
	CHECK(w.plans[0].is_guarded && w.plans[1].is_guarded && w.plans[2].is_guarded &&
	      !w.plans[3].is_guarded);
	w.volumes[0].has_nfs_server = w.nodes[3].is_cordoned = true;
	w.volumes[0].nfs_server = 3;
	settle();
	CHECK(w.plans[3].is_guarded && w.plans[3].state == PLAN_MOVING &&
	      w.nodes[3].duty == PLAN_MAINTENANCE);
	w.volumes[0].nfs_server = 2;
	settle();
	CHECK(!w.plans[3].is_guarded && w.plans[3].state == PLAN_DRAINED);
}

TEST(the_only_schedulable_node_is_not_guarded_if_its_outage_is_accepted)
{
	world_start(1, "P");
	settle();
	CHECK(w.plans[0].is_guarded);
	w.nodes[0].allows_outage = true;
	settle();
	CHECK(!w.plans[0].is_guarded);
}

/* ---- nodes that are being replaced ---- */

static void mark(uint32_t node, enum plan_mark mark)
{
	w.nodes[node].mark = mark;
	w.nodes[node].is_cordoned = mark != PLAN_UNMARKED;
}

TEST(a_marked_node_is_guarded_until_it_is_empty_even_if_its_outage_is_accepted)
{
	world_start(4, "sPs-");
	mark(0, PLAN_REPLACE);
	w.nodes[0].allows_outage = true;
	settle();
	CHECK(w.plans[0].state == PLAN_EMPTYING && w.plans[0].is_guarded && w.nodes[0].duty == PLAN_DRAINING);
	w.volumes[0].replicas[0].node = 3;
	settle();
	CHECK(w.plans[0].state == PLAN_DRAINED && !w.plans[0].is_guarded && w.plans[3].is_guarded);
	mark(0, PLAN_UNMARKED);
	settle();
	CHECK(w.plans[0].state == PLAN_IN_SERVICE && w.nodes[0].duty == PLAN_SERVES);
}

TEST(a_marked_node_that_is_dead_holds_its_drain_only_with_a_last_replica)
{
	world_start(3, "oPs");
	mark(0, PLAN_REPLACE);
	daemon_stop(0);
	settle();
	CHECK(w.plans[0].is_guarded); /* only its storage pod is down */
	w.nodes[0].is_not_ready = true;
	settle();
	CHECK(!w.plans[0].is_guarded && w.nodes[0].duty == PLAN_DRAINING);
	volume_add("o--");
	settle();
	CHECK(w.plans[0].state == PLAN_LAST_REPLICA && w.plans[0].is_guarded);
}

TEST(a_queued_node_leaves_the_new_nodes_to_the_one_whose_turn_it_is)
{
	world_start(3, "Ps-");
	mark(0, PLAN_REPLACE_LATER);
	mark(1, PLAN_REPLACE_LATER);
	settle();
	CHECK(w.plans[0].state == PLAN_QUEUED && w.nodes[0].duty == PLAN_CORDONED && w.plans[0].is_guarded);
	mark(1, PLAN_REPLACE);
	settle();
	CHECK(w.nodes[0].duty == PLAN_CORDONED && w.nodes[1].duty == PLAN_DRAINING);
	w.facts.node_count = 4;
	settle();
	CHECK_EQ(w.nodes[0].duty, PLAN_DRAINING);
}

TEST(whatever_is_marked_and_whichever_change_is_lost_no_replica_can_move_to_a_marked_node_and_all_is_undone)
{
	uint64_t state = 1;
	for (unsigned run = 0; run < 3000; run++) {
		world_start(NODES, "Pss-");
		volume_add("-sPs");
		const enum plan_duty own = (enum plan_duty)(run % 2);
		w.nodes[0].duty = own;
		for (unsigned step = 0; step < 20; step++) {
			state = state * 6364136223846793005u + 1442695040888963407u;
			if (state >> 50 & 1) {
				mark((uint32_t)(state >> 62), (enum plan_mark)((state >> 52 & 255) % 3));
				w.nodes[state >> 62].is_cordoned |= state >> 51 & 1;
			}
			plan_nodes(&w.facts, w.plans);
			for (unsigned i = 0; i < NODES; i++) {
				const bool begins =
					w.plans[i].duty == PLAN_DRAINING && w.nodes[i].duty != PLAN_DRAINING;
				for (unsigned k = 0; k < NODES; k++)
					CHECK(!begins || !w.nodes[k].mark || w.nodes[k].duty != PLAN_SERVES);
				CHECK(!w.nodes[i].mark ||
				      (w.plans[i].is_guarded && w.plans[i].duty != PLAN_SERVES));
			}
			pass((uint32_t)(state >> 40));
		}
		for (unsigned i = 0; i < NODES; i++)
			mark(i, PLAN_UNMARKED);
		settle();
		for (unsigned i = 0; i < NODES; i++)
			CHECK_EQ(w.nodes[i].duty, i ? PLAN_SERVES : own);
	}
}

/* ---- deleted nodes ---- */

TEST(a_node_is_lost_only_while_it_is_deleted_and_offline_and_after_the_whole_wait)
{
	world_start(2, "s-");
	mark(0, PLAN_REPLACE);
	settle();
	daemon_stop(0);
	mark(0, PLAN_UNMARKED);
	w.nodes[0].is_in_kubernetes = false;
	settle();
	CHECK(w.plans[0].state == PLAN_REMOVING && !w.plans[0].is_lost);
	w.nodes[0].gone_ns = w.facts.remove_after_ns;
	settle();
	CHECK(w.plans[0].is_lost);
	w.nodes[0].is_reachable = true;
	settle();
	CHECK(!w.plans[0].is_lost);
	daemon_stop(0);
	w.nodes[0].is_in_kubernetes = w.nodes[0].is_lost = true;
	settle();
	CHECK(!w.plans[0].is_lost);
}

TEST(a_deleted_node_loses_its_replicas_but_never_a_last_one)
{
	world_start(3, "oPs");
	volume_add("o--");
	settle();
	daemon_stop(0);
	w.nodes[0].is_in_kubernetes = false;
	settle();
	CHECK(w.plans[0].is_gone && w.nodes[0].duty == PLAN_SERVES);
	CHECK(!plan_discards_replica(&w.facts, w.plans, 0, 0));
	w.nodes[0].gone_ns = w.facts.remove_after_ns;
	settle();
	CHECK(w.plans[0].state == PLAN_REMOVING && w.nodes[0].duty == PLAN_DRAINING);
	CHECK(plan_discards_replica(&w.facts, w.plans, 0, 0));
	CHECK(!plan_discards_replica(&w.facts, w.plans, 0, 1));
	CHECK(!plan_discards_replica(&w.facts, w.plans, 1, 0));
	w.facts.volume_count = 0;
	w.nodes[0].has_local_volumes = true;
	settle();
	CHECK_EQ(w.plans[0].state, PLAN_REMOVING);
	w.nodes[0].has_local_volumes = false;
	settle();
	CHECK_EQ(w.plans[0].state, PLAN_REMOVABLE);
}

TEST(a_node_that_was_drained_and_deleted_serves_again_if_it_returns)
{
	world_start(3, "sPs");
	w.nodes[0].is_cordoned = true;
	settle();
	w.nodes[0].is_in_kubernetes = w.nodes[0].is_cordoned = false;
	w.nodes[0].gone_ns = w.facts.remove_after_ns;
	settle();
	CHECK_EQ(w.nodes[0].duty, PLAN_DRAINING);
	w.nodes[0].is_in_kubernetes = true;
	settle();
	CHECK_EQ(w.nodes[0].duty, PLAN_SERVES);
}

TEST(a_host_that_was_never_in_kubernetes_is_left_alone)
{
	world_start(3, NULL);
	w.nodes[0].is_in_kubernetes = false;
	w.nodes[0].gone_ns = UINT64_MAX;
	daemon_stop(0);
	settle();
	CHECK(w.plans[0].state == PLAN_IN_SERVICE && !w.plans[0].is_gone && !w.plans[0].is_dead);
}

TEST(a_replaced_node_is_removed_and_its_successor_is_not_even_while_it_restarts)
{
	world_start(3, NULL);
	w.nodes[2].name = "a";
	daemon_stop(0);
	w.nodes[0].gone_ns = w.nodes[2].gone_ns = w.facts.remove_after_ns;
	settle();
	daemon_stop(2);
	settle();
	CHECK(w.plans[0].state == PLAN_REMOVABLE && w.plans[2].state == PLAN_IN_SERVICE);
}

/* ---- dead nodes ---- */

static bool first_is_dead(void)
{
	pass(0);
	return w.plans[0].is_dead;
}

static void first_dies(void)
{
	world_start(3, "oPs");
	daemon_stop(0);
	w.nodes[0].kubelet_silent_ns = w.facts.fail_over_ns;
	CHECK(first_is_dead());
}

TEST(a_node_is_dead_only_if_every_witness_says_so)
{
	first_dies();
	w.nodes[0].kubelet_silent_ns--; /* only the storage pod is down */
	CHECK(!first_is_dead());
	first_dies();
	w.nodes[0].is_reachable = true; /* it has only lost the API server */
	CHECK(!first_is_dead());
	first_dies();
	w.nodes[0].has_heartbeat = true; /* only the operator's node cannot reach it */
	CHECK(!first_is_dead());
	first_dies();
	w.nodes[1].kubelet_silent_ns = 15 * NS_PER_S; /* most kubelets do not get through */
	CHECK(!first_is_dead());
	first_dies();
	w.nodes[1].kubelet_renewed = false; /* not since an outage */
	CHECK(!first_is_dead());
	first_dies();
	w.facts.fail_over_ns = 0;
	CHECK(!first_is_dead());
}

TEST(a_new_leader_does_not_take_a_dead_node_for_alive)
{
	first_dies();
	w.nodes[0].kubelet_silent_ns = 0;
	w.nodes[0].kubelet_renewed = false;
	CHECK(!first_is_dead() && !w.plans[0].is_alive);
}

static enum pod_verdict verdict_of(struct plan_pod pod)
{
	bool may_detach[VOLUMES];
	pod.volumes = (uint32_t[]){0};
	pod.volume_count = 1;
	plan_pods(&w.facts, 0, &pod, 1, may_detach);
	CHECK_EQ(may_detach[0], pod.verdict == POD_MOVES);
	return pod.verdict;
}

TEST(a_pod_moves_only_if_it_is_replaced_and_all_its_storage_is_fenced_and_served)
{
	const struct plan_pod running = {.is_replaced_if_deleted = true, .has_started = true};
	first_dies();
	CHECK_EQ(verdict_of(running), POD_MOVES);
	CHECK_EQ(verdict_of((struct plan_pod){0}), POD_NOT_REPLACED);
	CHECK_EQ(verdict_of((struct plan_pod){.is_replaced_if_deleted = true, .opts_out = true}),
		 POD_OPTED_OUT);
	CHECK_EQ(verdict_of((struct plan_pod){.is_replaced_if_deleted = true, .has_other_storage = true}),
		 POD_OTHER_STORAGE);
	w.volumes[0].was_leased = false;
	CHECK_EQ(verdict_of(running), POD_UNFENCED);
	CHECK_EQ(verdict_of((struct plan_pod){.is_replaced_if_deleted = true}), POD_MOVES);
	first_dies();
	w.volumes[0].enforces_lease = false;
	CHECK_EQ(verdict_of(running), POD_UNFENCED);
	first_dies();
	w.volumes[0].primary = 0;
	CHECK_EQ(verdict_of(running), POD_UNAVAILABLE);
}

TEST(a_pod_that_stays_keeps_every_pod_that_shares_a_volume_with_it)
{
	bool may_detach[VOLUMES];
	first_dies();
	volume_add("oPs");
	volume_add("oPs");
	struct plan_pod pods[] = {
		{.is_replaced_if_deleted = true, .volume_count = 1, .volumes = (uint32_t[]){1}},
		{.is_replaced_if_deleted = true, .volume_count = 2, .volumes = (uint32_t[]){1, 0}},
		{.volume_count = 1, .volumes = (uint32_t[]){0}},
		{.is_replaced_if_deleted = true, .volume_count = 1, .volumes = (uint32_t[]){2}}};
	plan_pods(&w.facts, 0, pods, ARRAY_COUNT(pods), may_detach);
	CHECK(pods[0].verdict == POD_SHARES_VOLUME && pods[1].verdict == POD_SHARES_VOLUME);
	CHECK(pods[3].verdict == POD_MOVES && !may_detach[0] && !may_detach[1] && may_detach[2]);
}
