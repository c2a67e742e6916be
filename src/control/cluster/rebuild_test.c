/* rebuild_test.c: the table of rebuild.h, row by row. */
#include "base/test.h"
#include "control/cluster/rebuild.h"

#define VOLUME ((struct uuid){{7}})

static struct keepsake kept[4];
static struct rebuild_claim claims[4];
static size_t claim_count;

static struct uuid pool(unsigned n)
{
	return (struct uuid){{1, (uint8_t)n}};
}

/* A copy in pool `n` that knows a view with these members of pools 0 to 2, by bit. */
static void found(unsigned n, uint64_t epoch, uint32_t members)
{
	struct keepsake *k = &kept[claim_count];
	*k = (struct keepsake){.view = {.volume_id = VOLUME, .epoch = epoch, .replica_count = 3}};
	for (unsigned i = 0; i < 3; i++)
		k->view.replicas[i] = (struct view_replica){
			.pool_id = pool(i), .role = members >> i & 1 ? VIEW_MEMBER : VIEW_ABSENT};
	claims[claim_count++] =
		(struct rebuild_claim){.pool_id = pool(n), .volume_id = VOLUME, .keepsake = k};
}

static struct rebuild_plan look(void)
{
	static struct rebuild_plan plan;
	struct uuid id = VOLUME;
	rebuild_plan(claims, claim_count, &id, &plan);
	return plan;
}

TEST(when_all_members_are_found_they_are_the_members_again_under_a_higher_epoch)
{
	claim_count = 0;
	for (unsigned i = 0; i < 3; i++)
		found(i, 5, 7);
	struct rebuild_plan plan = look();
	CHECK_EQ(plan.verdict, REBUILD_CAN);
	CHECK_EQ(plan.view.epoch, 6);
	CHECK_EQ(view_count(&plan.view, VIEW_MEMBER), 3);
	CHECK_OK(view_check(&plan.view));
}

TEST(a_copy_that_was_put_out_is_absent_though_it_believes_itself_a_member)
{
	claim_count = 0;
	found(2, 5, 7);
	found(0, 8, 3);
	found(1, 8, 3);
	struct rebuild_plan plan = look();
	CHECK_EQ(plan.verdict, REBUILD_CAN);
	CHECK_EQ(plan.view.replicas[2].role, VIEW_ABSENT);
	CHECK_EQ(view_count(&plan.view, VIEW_MEMBER), 2);
}

TEST(when_a_member_is_not_found_nothing_is_made_for_it_may_have_what_none_of_these_has)
{
	claim_count = 0;
	found(1, 5, 7);
	found(2, 5, 7);
	struct rebuild_plan plan = look();
	CHECK_EQ(plan.verdict, REBUILD_MISSING);
	CHECK_EQ(plan.missing, 1);
}

TEST(a_member_that_keeps_nothing_does_not_count_as_found)
{
	claim_count = 0;
	found(0, 5, 3);
	found(1, 5, 3);
	claims[1].keepsake = NULL;
	CHECK_EQ(look().verdict, REBUILD_MISSING);
	claims[0].keepsake = NULL;
	CHECK_EQ(look().verdict, REBUILD_UNKNOWN);
	CHECK_EQ(look().copies_found, 2);
}
