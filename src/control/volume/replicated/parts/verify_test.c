/* verify_test.c: which replicas the findings of a scrub show to be complete. */
#include "control/volume/replicated/parts/verify.h"

#include "base/test.h"

static const struct uuid a = {{1}}, b = {{2}};

/* A scrub of two replicas with this one finding, in one block. */
static struct mirror_scrub_status scrub_with(struct mirror_finding f)
{
	f.len_bytes = 4096;
	return (struct mirror_scrub_status){.differed_bytes = f.len_bytes,
					    .repaired_bytes = f.is_rewritten ? f.len_bytes : 0,
					    .lost_bytes = f.is_lost ? f.len_bytes : 0,
					    .finding_count = 1,
					    .findings = {f}};
}

TEST(a_replica_that_was_not_repaired_is_not_verified)
{
	struct mirror_finding f = {.is_unreadable = true, .pool_count = 1, .pool_ids = {a}};
	struct mirror_scrub_status s = scrub_with(f);
	CHECK(!verify_scrub_covers(&s, &a, 2) && verify_scrub_covers(&s, &b, 2));

	f.layer_id = b; /* in a snapshot, for which it is still to be rebuilt */
	f.is_repaired = true;
	s = scrub_with(f);
	CHECK(!verify_scrub_covers(&s, &a, 2));

	f.is_rewritten = true;
	s = scrub_with(f);
	CHECK(verify_scrub_covers(&s, &a, 2));
}

TEST(a_block_in_which_no_replica_is_better_holds_nothing_up)
{
	struct mirror_finding f = {.pool_count = 2, .pool_ids = {a, b}};
	struct mirror_scrub_status s = scrub_with(f);
	CHECK(verify_scrub_covers(&s, &a, 2));

	s = scrub_with(
		(struct mirror_finding){.is_unreadable = true, .pool_count = 3, .pool_ids = {a, b, {{3}}}});
	CHECK(verify_scrub_covers(&s, &a, 3)); /* the third was built from two that differ */

	f.is_unreadable = f.is_lost = true;
	s = scrub_with(f);
	s.differed_bytes = s.lost_bytes = GiB; /* more than the findings can list */
	CHECK(verify_scrub_covers(&s, &a, 2));
}

TEST(damage_that_the_findings_do_not_list_may_be_on_any_replica)
{
	struct mirror_scrub_status s =
		scrub_with((struct mirror_finding){.is_unreadable = true, .pool_count = 1, .pool_ids = {a}});
	s.differed_bytes += 4096;
	CHECK(!verify_scrub_covers(&s, &b, 2));
}
