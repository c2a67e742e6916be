/* placement_test.c: each reason against a pool, and the order among those that there is none against. */
#include "control/manager/placement.h"

#include "base/test.h"

#define POOLS 6u

static struct placement_pool pools[POOLS];
static const struct placement_pool *copies[POOLS];
static struct volume_wish wish;
static struct placement_need need;

static struct uuid id_of(unsigned n)
{
	return (struct uuid){{(uint8_t)n}};
}

/* Six pools of 10 GiB on three nodes, two each, in two zones: 0, 1 on node 1 in a; 2, 3 on node 2 in a; 4, 5 on node 3 in b. */
static void begin(void)
{
	wish = (struct volume_wish){.replicas = 3};
	need = (struct placement_need){
		.wish = &wish, .size_bytes = GiB, .copies = copies, .overcommit_percent = 200};
	for (unsigned i = 0; i < POOLS; i++)
		pools[i] = (struct placement_pool){.id = id_of(10 + i),
						   .node_id = id_of(1 + i / 2),
						   .zone = i < 4 ? "a" : "b",
						   .tags = "",
						   .size_bytes = 10 * GiB,
						   .free_bytes = 10 * GiB};
}

static void copy_in(unsigned i)
{
	copies[need.copy_count++] = &pools[i];
}

/* Which one is it; POOLS: none. */
static unsigned pick(struct placement_tally *tally)
{
	const struct placement_pool *p = placement_pick(pools, POOLS, &need, tally);
	return p ? (unsigned)(p - pools) : POOLS;
}

TEST(a_pool_that_could_hold_the_whole_volume_comes_before_one_with_more_room)
{
	begin();
	pools[3].promised_bytes = 5 * GiB;
	pools[3].usable_bytes = need.size_bytes;
	CHECK_EQ(pick(NULL), 3);
	pools[3].usable_bytes--;
	CHECK_EQ(pick(NULL), 0);
}

TEST(of_equals_the_first_by_id_is_taken_and_else_the_one_with_the_most_room)
{
	begin();
	CHECK_EQ(pick(NULL), 0);
	for (unsigned i = 0; i < POOLS; i++)
		pools[i].promised_bytes = GiB;
	pools[3].promised_bytes = 0;
	CHECK_EQ(pick(NULL), 3);
	pools[3].free_bytes = 5 * GiB; /* half of it was written by volumes that nobody else knows of */
	CHECK_EQ(pick(NULL), 0);
}

TEST(another_zone_comes_before_another_node_and_that_before_room)
{
	begin();
	copy_in(0);
	pools[4].promised_bytes = 12 * GiB;
	pools[5].promised_bytes = 11 * GiB;
	CHECK_EQ(pick(NULL), 5);
	copy_in(5);
	CHECK_EQ(pick(NULL), 2);
}

TEST(an_outdated_node_is_taken_only_for_its_zone_or_when_no_other_is_left)
{
	begin();
	pools[0].is_outdated = pools[1].is_outdated = pools[4].is_outdated = pools[5].is_outdated = true;
	pools[2].promised_bytes = pools[3].promised_bytes = 10 * GiB;
	CHECK_EQ(pick(NULL), 2);
	copy_in(0);
	CHECK_EQ(pick(NULL), 4);
	begin();
	pools[0].is_outdated = pools[1].is_outdated = true;
	copy_in(2);
	copy_in(4);
	CHECK_EQ(pick(NULL), 0);
}

TEST(copies_are_apart_as_it_was_asked)
{
	struct placement_tally tally;
	begin();
	copy_in(0);
	copy_in(2);
	copy_in(4);
	CHECK_EQ(pick(&tally), POOLS);
	CHECK(tally.pools == POOLS && tally.near == POOLS);
	wish.spread = SPREAD_POOL;
	CHECK_EQ(pick(NULL), 5);
	need.copy_count = 1;
	wish.spread = SPREAD_ZONE;
	CHECK_EQ(pick(NULL), 4);
	copy_in(4);
	CHECK_EQ(pick(NULL), POOLS);
	pools[2].zone = ""; /* a node without one is apart from all others */
	CHECK_EQ(pick(NULL), 2);
}

TEST(each_reason_against_a_pool_is_counted)
{
	struct placement_tally tally;
	begin();
	memcpy(wish.tags, "ssd", 4);
	for (unsigned i = 1; i < POOLS; i++)
		pools[i].tags = "ssd,new";
	pools[1].is_away = true;
	pools[2].is_closed = true;
	pools[3].promised_bytes = 19 * GiB + 1;
	pools[4].free_bytes = GiB / 2; /* nearly full */
	pools[4].node_id = id_of(4);
	copy_in(5);
	CHECK_EQ(pick(&tally), POOLS);
	CHECK(tally.untagged == 1 && tally.away == 1 && tally.closed == 1 && tally.full == 2 &&
	      tally.near == 1);
	pools[3].promised_bytes -= GiB / 2;
	CHECK_EQ(pick(NULL), 3);
}

TEST(a_pool_that_gave_the_copy_up_lately_is_taken_last_and_one_node_alone_if_told_so)
{
	struct uuid shunned = id_of(10), node = id_of(3);
	begin();
	need.shunned = &shunned;
	need.shunned_count = 1;
	CHECK_EQ(pick(NULL), 1);
	need.only_node_id = &node;
	CHECK_EQ(pick(NULL), 4);
}

TEST(the_data_must_fit_beside_the_rebuilds_that_are_under_way)
{
	struct placement_tally tally;
	begin();
	need.size_bytes = 8 * GiB;
	need.used_bytes = 6 * GiB;
	for (unsigned i = 0; i < POOLS; i++)
		pools[i].free_bytes = 6 * GiB;
	CHECK_EQ(pick(&tally), POOLS);
	CHECK_EQ(tally.full, POOLS);
	pools[3].free_bytes = 7 * GiB;
	CHECK_EQ(pick(NULL), 3);
	need.is_optional = true;
	CHECK_EQ(pick(NULL), POOLS);
	need.is_optional = false;
	pools[3].incoming_bytes = GiB;
	CHECK_EQ(pick(NULL), POOLS);
}

TEST(a_clone_follows_its_origin_beyond_the_overcommit_limit_and_needs_its_data_elsewhere)
{
	begin();
	need.origin_pools = &pools[4].id;
	need.origin_pool_count = 1;
	need.origin_bytes = 5 * GiB;
	pools[4].promised_bytes = 30 * GiB;
	pools[4].free_bytes = 2 * GiB;
	CHECK_EQ(pick(NULL), 4);
	pools[4].is_away = true;
	for (unsigned i = 0; i < 5; i++)
		pools[i].free_bytes = 4 * GiB;
	pools[5].promised_bytes = 15 * GiB;
	CHECK_EQ(pick(NULL), 5);
}
