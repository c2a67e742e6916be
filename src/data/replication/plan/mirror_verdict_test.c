/* mirror_verdict_test.c: each row of mirror_verdict.h's table, and the times at which a verdict changes. */
#include "base/test.h"
#include "data/replication/plan/mirror_verdict.h"

#define NOW_NS (1000 * NS_PER_S)

static struct replica_verdict judged(const struct replica_evidence *e)
{
	const struct replica_times times = replica_times_of(0, 0, REPLICA_LEASE_NS);
	return replica_verdict(e, &times, NOW_NS);
}

static struct replica_evidence connected(void)
{
	return (struct replica_evidence){.role = VIEW_MEMBER,
					 .session = MIRROR_OPEN,
					 .is_remote = true,
					 .heard_ns = NOW_NS,
					 .answered_ns = NOW_NS};
}

static struct replica_evidence just_lost(void)
{
	struct replica_evidence e = connected();
	e.session = MIRROR_LOST;
	e.silent_since_ns = e.lost_ns[0] = NOW_NS;
	return e;
}

static struct replica_evidence holding_a_request(void)
{
	struct replica_evidence e = connected();
	e.call_age_ns = e.own_wait_ns = e.wait_ns = DEFAULT_STALL_NS;
	e.answered_ns = NOW_NS - DEFAULT_STALL_NS;
	e.behind = UINT32_MAX;
	return e;
}

TEST(a_replica_that_keeps_up_works_for_as_long_as_it_has_a_session)
{
	const struct replica_evidence e = connected();
	const struct replica_verdict v = judged(&e);
	CHECK(v.kind == VERDICT_WORKING && v.until_ns == UINT64_MAX);
	CHECK(!v.trouble && !v.is_behind && !v.needs_referee);
}

TEST(a_silent_replica_is_a_suspect_until_its_grace_ends)
{
	struct replica_evidence e = just_lost();
	CHECK(judged(&e).kind == VERDICT_SUSPECT && judged(&e).needs_referee);
	CHECK(judged(&e).until_ns == NOW_NS + REPLICA_GRACE_NS);
	e.request_since_ns = NOW_NS - REPLICA_TIMEOUT_NS;
	CHECK(judged(&e).until_ns == NOW_NS + REPLICA_GRACE_NS / 2);
}

TEST(a_busy_node_puts_the_grace_off_but_not_for_ever)
{
	struct replica_evidence e = just_lost();
	e.is_opening = true;
	e.node_heard_ns = NOW_NS;
	e.silent_since_ns = NOW_NS - 5 * NS_PER_S;
	CHECK(judged(&e).until_ns == NOW_NS + REPLICA_GRACE_NS);
	e.silent_since_ns = NOW_NS - 60 * NS_PER_S;
	CHECK(judged(&e).until_ns < NOW_NS);
}

TEST(a_replica_that_others_reach_is_spared_until_a_request_has_waited_too_long)
{
	struct replica_evidence e = just_lost();
	e.silent_since_ns = NOW_NS - 60 * NS_PER_S;
	e.testimony.is_vouched_for = e.is_refused = true;
	e.spare_wait_ns = PRIMARY_SPARE_NS;
	CHECK(judged(&e).kind == VERDICT_SUSPECT && judged(&e).is_spared && judged(&e).until_ns > NOW_NS);
	e.wait_ns = PRIMARY_SPARE_NS;
	CHECK(judged(&e).kind == VERDICT_DEAD && !judged(&e).is_confirmed && judged(&e).until_ns < NOW_NS);
	e.testimony.is_dead = true;
	CHECK(judged(&e).is_confirmed);
}

TEST(a_replica_that_answers_with_an_error_is_not_spared)
{
	struct replica_evidence e = just_lost();
	e.testimony.is_vouched_for = e.is_idle = true;
	e.last_err = OXE_IO;
	CHECK(!judged(&e).is_spared && !judged(&e).needs_referee);
}

TEST(a_stopping_replica_has_no_grace_unless_it_was_never_opened)
{
	struct replica_evidence e = just_lost();
	e.testimony.is_stopping = true;
	CHECK(judged(&e).kind == VERDICT_STOPPING && judged(&e).until_ns <= NOW_NS);
	e.session = MIRROR_NEVER;
	CHECK(judged(&e).kind == VERDICT_SUSPECT && judged(&e).until_ns > NOW_NS);
}

TEST(a_replica_is_overdue_only_beside_a_quicker_one)
{
	struct replica_evidence e = holding_a_request();
	CHECK(judged(&e).kind == VERDICT_SUSPECT && judged(&e).trouble == MIRROR_TROUBLE_HUNG);
	CHECK_EQ(judged(&e).overdue_samples, REPLICA_SAMPLES);
	e.fallback_age_ns = e.call_age_ns / 2;
	CHECK(!judged(&e).is_behind && !judged(&e).overdue_samples);
	e.fallback_age_ns = UINT64_MAX;
	CHECK(!judged(&e).overdue_samples && judged(&e).blocks);
}

TEST(a_stalled_replica_has_no_grace_and_is_tried_again_once_it_is_the_last)
{
	struct replica_evidence e = just_lost();
	e.stalled_until_ns = NOW_NS + 1;
	CHECK(judged(&e).kind == VERDICT_STALLED && judged(&e).until_ns <= NOW_NS && !judged(&e).stall_ends);
	e.fallback_age_ns = UINT64_MAX;
	CHECK(judged(&e).stall_ends);
}

TEST(a_stalled_replica_is_tried_again_if_the_metastore_is_silent_too_unless_its_disk_is_to_blame)
{
	struct replica_evidence e = just_lost();
	e.stalled_until_ns = NOW_NS + 1;
	e.metastore_since_ns = NOW_NS;
	CHECK(!judged(&e).stall_ends);
	e.metastore_since_ns = NOW_NS - REPLICA_GRACE_NS;
	CHECK(judged(&e).stall_ends);
	e.stalled_for = MIRROR_TROUBLE_HUNG;
	CHECK(!judged(&e).stall_ends);
}

TEST(the_relations_of_the_times_hold_for_every_value_of_the_options)
{
	for (uint64_t grace_ns = 100 * NS_PER_MS; grace_ns <= 3600 * NS_PER_S; grace_ns *= 2)
		for (uint64_t timeout_ns = NS_PER_S; timeout_ns <= 3600 * NS_PER_S; timeout_ns *= 2)
			CHECK(replica_times_of(grace_ns, timeout_ns, REPLICA_LEASE_NS).stall_ns > grace_ns);
}
