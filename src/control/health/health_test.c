/* health_test.c: each row of the table in health.h, and the commands that go with it. */
#include "control/health/health.h"

#include "base/test.h"

/* Three replicas in sync, served by n0. */
static struct volume_health_facts whole(void)
{
	static const char *const nodes[] = {"n0", "n1", "n2"}, *const pools[] = {"p0", "p1", "p2"};
	struct volume_health_facts f = {.ref = "db",
					.primary = "n0",
					.error = "",
					.is_replicated = true,
					.serves = true,
					.wanted = 3,
					.replica_count = 3};
	for (unsigned i = 0; i < 3; i++)
		f.replicas[i] = (struct replica_health_facts){.node = nodes[i],
							      .pool = pools[i],
							      .pool_ref = pools[i],
							      .error = "",
							      .link = LINK_OPEN,
							      .pool_is_open = true};
	return f;
}

static struct volume_health_facts local(void)
{
	struct volume_health_facts f = whole();
	f.is_replicated = false;
	f.wanted = 0;
	f.replica_count = 1;
	f.replicas[0].link = LINK_NOT_REPORTED;
	return f;
}

static void lose(struct volume_health_facts *f, unsigned i, enum replica_set_role role)
{
	f->replicas[i].role = role;
	f->replicas[i].link = LINK_LOST;
	f->replicas[i].contact = CONTACT_UNREACHABLE;
}

static bool is(const struct volume_health_facts *f, enum health health, enum health_cause cause)
{
	struct volume_health h = health_of_volume(f);
	return h.health == health && h.cause == cause;
}

static struct health_explanation explained(const struct volume_health_facts *f, enum health_next next)
{
	struct health_explanation e;
	struct volume_health h = health_of_volume(f);
	health_explain(f, &h, next, "n1", &e);
	return e;
}

static bool advises(const struct volume_health_facts *f, enum health_next next, const char *command)
{
	struct health_explanation e = explained(f, next);
	return strcmp(e.command, command) == 0;
}

TEST(replicas_beyond_the_replica_count_are_not_counted_as_a_part_of_it)
{
	struct volume_health_facts f = whole();
	CHECK_STR(explained(&f, NEXT_NOTHING).message, "3 of 3 replicas are in sync");
	f.wanted = 1;
	CHECK_STR(explained(&f, NEXT_NOTHING).message, "3 replicas are in sync, and the replica count is 1");
	f.replicas[1].pool_is_full = true;
	CHECK(!strstr(explained(&f, NEXT_NOTHING).message, "3 of 1"));
}

TEST(a_replica_that_is_slow_or_stalls_is_named)
{
	struct volume_health_facts f = whole();
	f.replicas[2].has_trouble = true;
	f.replicas[2].error = "its writes take 400 ms";
	CHECK(is(&f, HEALTH_HEALTHY, WHY_NONE) && explained(&f, NEXT_NOTHING).needs_attention);
	CHECK(strstr(explained(&f, NEXT_NOTHING).message, "n2/p2 is slow: its writes take 400 ms"));
	CHECK(advises(&f, NEXT_NOTHING, "oxbow replica remove db p2"));
	f.replicas[2].blocks_requests = true;
	CHECK(is(&f, HEALTH_UNAVAILABLE, WHY_REPLICA_STALLED) &&
	      advises(&f, NEXT_NOTHING, "oxbow pool show p2"));
	f.replicas[2].contact = CONTACT_UNREACHABLE; /* and the primary still has a session with it */
	CHECK(is(&f, HEALTH_UNAVAILABLE, WHY_REPLICA_STALLED));
	f.replicas[2].contact = CONTACT_RESPONDS;
	f.replicas[2].blocks_requests = false;
	f.replicas[2].role = ROLE_OUT_OF_SET;
	CHECK(is(&f, HEALTH_DEGRADED, WHY_TOO_FEW_REPLICAS));
	CHECK_EQ(health_of_volume(&f).states[2], REPLICA_FAILED);
	lose(&f, 2, ROLE_OUT_OF_SET); /* a dead node is the better explanation */
	CHECK_EQ(health_of_volume(&f).states[2], REPLICA_OFFLINE);
}

TEST(a_volume_whose_client_waits_is_never_healthy)
{
	struct volume_health_facts f = whole();
	f.waited_ms = HEALTH_WAIT_MS - 1;
	CHECK(is(&f, HEALTH_HEALTHY, WHY_NONE));
	f.waited_ms++;
	CHECK(is(&f, HEALTH_UNAVAILABLE, WHY_REQUESTS_WAIT));
	f.replicas[1].pool_is_full = true;
	CHECK(is(&f, HEALTH_UNAVAILABLE, WHY_POOL_FULL));
	lose(&f, 2, ROLE_IN_SET);
	f.replicas[2].blocks_requests = true;
	f.replicas[2].error = "it hangs";
	CHECK_STR(explained(&f, NEXT_NOTHING).message, "requests wait for n2/p2 (it hangs)");
}

TEST(a_start_says_what_it_waits_for)
{
	static const char *const texts[] = {[WAIT_NEWS] = "has not heard",
					    [WAIT_CLAIM] = "waits for the metastore",
					    [WAIT_REPLICAS] = "n0/p0 has not answered",
					    [WAIT_PREVIOUS_PRIMARY] = "the previous primary",
					    [WAIT_OLD_REQUESTS] = "earlier requests",
					    [WAIT_NEW_EPOCH] = "fenced by a newer epoch"};
	struct volume_health_facts f = whole();
	f.serves = false;
	f.replica_count = 1;
	f.replicas[0].link = LINK_NOT_REPORTED;
	for (f.wait = WAIT_NEWS; f.wait <= WAIT_NEW_EPOCH; f.wait++)
		CHECK(is(&f, HEALTH_UNAVAILABLE, WHY_STARTING) &&
		      strstr(explained(&f, NEXT_NOTHING).message, texts[f.wait]));
	f.keeps_restarting = true;
	CHECK(is(&f, HEALTH_UNAVAILABLE, WHY_PRIMARY_RESTARTING));
}

TEST(a_volume_degrades_rebuilds_and_heals)
{
	struct volume_health_facts f = whole();
	CHECK(is(&f, HEALTH_HEALTHY, WHY_NONE));
	CHECK(!explained(&f, NEXT_NOTHING).needs_attention);
	lose(&f, 2, ROLE_IN_SET); /* before the primary has taken it out of the set */
	CHECK(is(&f, HEALTH_DEGRADED, WHY_TOO_FEW_REPLICAS));
	lose(&f, 2, ROLE_OUT_OF_SET);
	CHECK_EQ(health_of_volume(&f).in_sync, 2);
	CHECK(explained(&f, NEXT_REBUILD).needs_attention);
	CHECK(advises(&f, NEXT_REBUILD, "oxbow replica remove db p2"));
	CHECK(advises(&f, NEXT_NO_POOL, "oxbow volume set db --replicas 2"));
	CHECK(advises(&f, NEXT_NEEDS_METASTORE, "oxbow cluster status"));
	f.replicas[2].link = LINK_OPEN;
	f.replicas[2].role = ROLE_JOINING;
	f.replicas[2].done_bytes = 41;
	f.replicas[2].total_bytes = 100;
	CHECK(is(&f, HEALTH_REBUILDING, WHY_TOO_FEW_REPLICAS));
	CHECK_EQ(health_of_volume(&f).rebuild_percent, 41);
	CHECK(!explained(&f, NEXT_NOTHING).needs_attention);
	f.wanted = 2; /* the third is a replica on the move */
	CHECK(is(&f, HEALTH_HEALTHY, WHY_NONE));
}

TEST(the_wanted_count_decides_and_not_the_size_of_the_set)
{
	struct volume_health_facts f = whole();
	f.replica_count = 2;
	CHECK(is(&f, HEALTH_DEGRADED, WHY_TOO_FEW_REPLICAS));
	CHECK(!explained(&f, NEXT_REBUILD).needs_attention);
	CHECK(explained(&f, NEXT_NO_POOL).needs_attention);
	f.wanted = 0;
	CHECK(is(&f, HEALTH_HEALTHY, WHY_NONE));
}

TEST(without_its_primary_a_volume_is_unavailable_whatever_the_records_say)
{
	struct volume_health_facts f = whole();
	f.contact = f.replicas[0].contact = CONTACT_UNREACHABLE;
	for (unsigned i = 0; i < 3; i++)
		f.replicas[i].link = LINK_NOT_REPORTED;
	CHECK(is(&f, HEALTH_UNAVAILABLE, WHY_PRIMARY_UNREACHABLE));
	CHECK_EQ(health_of_volume(&f).in_sync, 2);
	CHECK(advises(&f, NEXT_FAIL_OVER, "oxbow volume move db --to n1"));
	f.replicas[1].role = ROLE_JOINING;
	f.replicas[2].role = ROLE_OUT_OF_SET;
	CHECK(advises(&f, NEXT_NOTHING, "oxbow volume move db --to n2"));
	f.replicas[1].role = ROLE_OUT_OF_SET;
	for (unsigned later = 1; later <= 2; later++) { /* the one that left last has lost the least */
		f.replicas[later].since_ns = later;
		CHECK(advises(&f, NEXT_NOTHING,
			      later == 1 ? "oxbow volume move db --to n1" : "oxbow volume move db --to n2"));
	}
	f.replica_count = 1;
	CHECK(advises(&f, NEXT_NOTHING, "oxbow node list"));
}

TEST(old_data_is_unavailable_while_a_replica_may_return_and_faulted_otherwise)
{
	struct volume_health_facts f = whole();
	f.serves = false;
	f.replica_count = 2;
	CHECK(is(&f, HEALTH_UNAVAILABLE, WHY_STARTING));
	f.replicas[1].link = LINK_NOT_REPORTED;
	CHECK(strstr(explained(&f, NEXT_NOTHING).message, "n1/p1 has not answered yet"));
	f.replicas[0].link = LINK_NOT_REPORTED; /* the primary may not have asked any */
	CHECK(!strstr(explained(&f, NEXT_NOTHING).message, "answered"));
	f.replicas[0].link = LINK_OPEN;
	lose(&f, 1, ROLE_IN_SET);
	CHECK(is(&f, HEALTH_UNAVAILABLE, WHY_STARTING) && advises(&f, NEXT_NOTHING, ""));
	CHECK(strstr(explained(&f, NEXT_NOTHING).message, "n1/p1 has not answered yet"));
	f.wait = WAIT_CHANGE;
	CHECK(is(&f, HEALTH_DEGRADED, WHY_TOO_FEW_REPLICAS));
	f.wait = WAIT_POWER_LOSS;
	CHECK(is(&f, HEALTH_UNAVAILABLE, WHY_REPLICAS_OFFLINE));
	f.replicas[0].link = LINK_STALE;
	CHECK(is(&f, HEALTH_UNAVAILABLE, WHY_STALE));
	CHECK(advises(&f, NEXT_NOTHING, "oxbow volume salvage db --pool p0 --accept-loss"));
	f.replicas[1].link = LINK_STALE;
	CHECK(is(&f, HEALTH_FAULTED, WHY_STALE));
	f.replicas[1].link = LINK_AHEAD;
	f.replicas[1].role = ROLE_OUT_OF_SET;
	CHECK(is(&f, HEALTH_FAULTED, WHY_DIVERGED));
	CHECK(advises(&f, NEXT_NOTHING, "oxbow volume salvage db --pool p1 --accept-loss"));
	/* After a metastore restore, an offline in-sync replica may know a set that has both. */
	lose(&f, 2, ROLE_IN_SET);
	f.wait = WAIT_CONFIRMATION;
	CHECK(is(&f, HEALTH_UNAVAILABLE, WHY_CONFIRMATION));
}

TEST(a_salvage_keeps_the_replica_that_lost_power_rather_than_one_that_was_rolled_back)
{
	for (unsigned stale = 0; stale < 2; stale++) {
		struct volume_health_facts f = whole();
		f.serves = false;
		f.wait = WAIT_POWER_LOSS;
		f.replicas[stale].link = LINK_STALE;
		f.replicas[stale].since_ns = 1;
		lose(&f, 2, ROLE_IN_SET);
		CHECK(advises(&f, NEXT_NOTHING,
			      stale ? "oxbow volume salvage db --pool p0 --accept-loss"
				    : "oxbow volume salvage db --pool p1 --accept-loss"));
	}
}

TEST(after_a_metastore_restore_no_salvage_is_advised_while_the_awaited_replicas_nodes_run)
{
	struct volume_health_facts f = whole();
	f.serves = false;
	f.wait = WAIT_CONFIRMATION;
	CHECK(strstr(explained(&f, NEXT_NOTHING).message, "rolled back"));
	f.replicas[2].link = LINK_NOT_REPORTED;
	CHECK(advises(&f, NEXT_NOTHING, "oxbow node list"));
	f.replicas[2].link = LINK_LOST;
	CHECK(strstr(explained(&f, NEXT_NOTHING).advice, "Wait: n2 is running"));
	lose(&f, 1, ROLE_IN_SET);
	CHECK(advises(&f, NEXT_NOTHING, "oxbow volume salvage db --pool p0 --accept-loss"));
}

TEST(nobody_is_told_to_bring_back_a_pool_that_is_online)
{
	for (unsigned i = 0; i < 4; i++) {
		struct volume_health_facts f = whole();
		const bool is_below_minimum = i & 1;
		f.replicas[2].role = ROLE_OUT_OF_SET;
		f.replicas[2].link = i & 2 ? LINK_LOST : LINK_FAILED;
		f.min_in_sync = is_below_minimum ? 3 : 1;
		f.wait = is_below_minimum ? WAIT_MINIMUM : WAIT_OTHER;
		f.serves = !is_below_minimum;
		CHECK_EQ(health_of_volume(&f).cause,
			 is_below_minimum ? WHY_BELOW_MINIMUM : WHY_TOO_FEW_REPLICAS);
		CHECK(strstr(explained(&f, NEXT_NO_POOL).advice, "Oxbow keeps retrying n2/p2"));
		f.replicas[2].pool_is_full = true;
		CHECK(strstr(explained(&f, NEXT_NO_POOL).advice, "Free some"));
		lose(&f, 2, ROLE_OUT_OF_SET);
		CHECK(strstr(explained(&f, NEXT_NO_POOL).advice, "Bring n2/p2 back"));
	}
}

TEST(a_primary_that_has_heard_from_every_replica_does_not_claim_to_wait_for_one)
{
	struct volume_health_facts f = whole();
	f.serves = false;
	f.wait = WAIT_MAJORITY;
	f.replicas[1].link = f.replicas[2].link = LINK_FAILED;
	CHECK(is(&f, HEALTH_UNAVAILABLE, WHY_NO_MAJORITY));
	CHECK(strstr(explained(&f, NEXT_NOTHING).message, "no longer in their pools"));
	lose(&f, 2, ROLE_IN_SET);
	CHECK(strstr(explained(&f, NEXT_NOTHING).message, "must hear from most"));
}

TEST(damage_degrades_while_another_replica_is_whole_and_faults_otherwise)
{
	struct volume_health_facts f = whole();
	f.replicas[2].link = LINK_DAMAGED;
	f.replicas[2].role = ROLE_OUT_OF_SET;
	CHECK(is(&f, HEALTH_DEGRADED, WHY_TOO_FEW_REPLICAS));
	f.replicas[2].is_needed = true;
	CHECK(is(&f, HEALTH_FAULTED, WHY_DATA_LOST));
	f = whole();
	f.replicas_differ = true;
	CHECK(is(&f, HEALTH_DEGRADED, WHY_REPLICAS_DIFFER));
	f.replica_count = f.wanted = 1;
	f.replicas[0].link = LINK_DAMAGED;
	CHECK(is(&f, HEALTH_FAULTED, WHY_DATA_LOST));
}

TEST(a_local_volume_follows_its_node_and_pool)
{
	struct volume_health_facts f = local();
	CHECK(is(&f, HEALTH_HEALTHY, WHY_NONE));
	f.replicas[0].pool_is_full = true;
	CHECK(is(&f, HEALTH_DEGRADED, WHY_POOL_FULL));
	f.is_damaged = true;
	CHECK(is(&f, HEALTH_FAULTED, WHY_DATA_LOST));
	f.replicas[0].pool_is_open = false;
	CHECK(is(&f, HEALTH_UNAVAILABLE, WHY_POOL_NOT_OPEN));
	CHECK(advises(&f, NEXT_NOTHING, "oxbow pool show p0"));
	f.contact = f.replicas[0].contact = CONTACT_UNREACHABLE;
	CHECK(is(&f, HEALTH_UNAVAILABLE, WHY_PRIMARY_UNREACHABLE));
	CHECK_EQ(health_of_volume(&f).in_sync, 0);
}

TEST(an_in_sync_replica_in_a_deleted_pool_file_degrades_its_volume)
{
	const char *const replace = "oxbow pool replace p0 NEW_PATH --size SIZE";
	struct volume_health_facts f = local();
	f.replicas[0].pool_file_is_deleted = f.replicas[0].pool_is_full = true;
	CHECK(is(&f, HEALTH_DEGRADED, WHY_POOL_FILE_DELETED) && advises(&f, NEXT_NOTHING, replace));
	CHECK_STR(explained(&f, NEXT_NOTHING).message,
		  "the file of pool n0/p0 was deleted, so the volume's data is lost when oxbowd stops on n0");
	CHECK(strstr(explained(&f, NEXT_NOTHING).advice, "oxbow volume set db --replicas 1"));

	f = whole();
	f.replicas[0].pool_file_is_deleted = true;
	CHECK(is(&f, HEALTH_DEGRADED, WHY_POOL_FILE_DELETED) && advises(&f, NEXT_NOTHING, replace));
	CHECK(strstr(explained(&f, NEXT_NOTHING).message, "the replica in it is lost"));
	CHECK(!strstr(explained(&f, NEXT_NOTHING).advice, "volume set"));

	lose(&f, 2, ROLE_OUT_OF_SET);
	f.replicas[2].in_maintenance = true;
	CHECK(is(&f, HEALTH_DEGRADED, WHY_TOO_FEW_REPLICAS) && advises(&f, NEXT_NOTHING, replace));
	CHECK(strstr(explained(&f, NEXT_NOTHING).message, "in sync, and the file of pool n0/p0 was deleted"));
	CHECK(!health_of_volume(&f).is_due_to_maintenance);

	f = whole();
	f.wanted = 2;
	f.replicas[0].pool_file_is_deleted = true;
	f.replicas[0].role = ROLE_OUT_OF_SET;
	CHECK(is(&f, HEALTH_HEALTHY, WHY_NONE));
}

TEST(over_all_inputs_nothing_is_healthy_without_evidence_and_all_else_is_explained)
{
	for (unsigned n = 0; n < 4 * 2 * 3 * 7 * 3 * 7; n++) {
		struct volume_health_facts f = whole();
		unsigned rest = n / 8;
		f.contact = (enum contact)(n % 4);
		f.serves = n / 4 % 2;
		f.replica_count = f.wanted = 2;
		for (unsigned i = 0; i < 2; i++, rest /= 21) {
			f.replicas[i].role = (enum replica_set_role)(rest % 3);
			f.replicas[i].link = (enum replica_link)(rest / 3 % 7);
		}
		bool is_whole = f.contact == CONTACT_RESPONDS && f.serves;
		for (unsigned i = 0; i < 2; i++)
			is_whole &= f.replicas[i].role == ROLE_IN_SET && f.replicas[i].link <= LINK_OPEN;
		CHECK_EQ(health_of_volume(&f).health == HEALTH_HEALTHY, is_whole);
		struct health_explanation e = explained(&f, NEXT_NOTHING);
		CHECK(*e.message && !*e.advice == !*e.command);
	}
}

TEST(a_node_that_reaches_nobody_does_not_call_the_others_dead_or_healthy)
{
	struct contact_facts f = {.failed = true, .has_heartbeat = true};
	CHECK_EQ(health_contact(&f), CONTACT_UNKNOWN);
	f.any_other_responded = true;
	CHECK_EQ(health_contact(&f), CONTACT_UNREACHABLE);
	f = (struct contact_facts){.has_heartbeat = true};
	CHECK_EQ(health_contact(&f), CONTACT_UNKNOWN);
	f.metastore_reachable = true;
	CHECK_EQ(health_contact(&f), CONTACT_HEARTBEAT);
	f.failed = true; /* killed a moment ago */
	CHECK_EQ(health_contact(&f), CONTACT_UNREACHABLE);
	f = (struct contact_facts){.responded = true, .metastore_reachable = true};
	CHECK_EQ(health_contact(&f), CONTACT_RESPONDS);
}

TEST(a_pool_is_no_healthier_than_the_contact_with_its_node)
{
	struct pool_health_facts p = {.is_open = true};
	CHECK_EQ(health_of_pool(&p).health, HEALTH_HEALTHY);
	p.is_full = true;
	CHECK_EQ(health_of_pool(&p).health, HEALTH_DEGRADED);
	p.lost_volumes = true;
	CHECK_EQ(health_of_pool(&p).health, HEALTH_FAULTED);
	p = (struct pool_health_facts){.is_open = true, .contact = CONTACT_UNREACHABLE};
	CHECK_EQ(health_of_pool(&p).health, HEALTH_UNAVAILABLE);
	p.contact = CONTACT_UNKNOWN;
	CHECK_EQ(health_of_pool(&p).health, HEALTH_UNKNOWN);
	CHECK_EQ(health_of_node(&(struct node_health_facts){.contact = CONTACT_UNKNOWN}).health,
		 HEALTH_UNKNOWN);
	CHECK_EQ(health_of_node(&(struct node_health_facts){.keeps_restarting = true}).health,
		 HEALTH_DEGRADED);
	CHECK_EQ(health_of_node(&(struct node_health_facts){.has_unhealthy_pool = true}).health,
		 HEALTH_DEGRADED);
}

TEST(progress_stays_below_100_until_the_replica_is_in_sync)
{
	CHECK_EQ(health_percent(0, 0), 0);
	CHECK_EQ(health_percent(UINT64_MAX, UINT64_MAX), 99);
	CHECK_EQ(health_percent(2000, 1000), 99);
}
