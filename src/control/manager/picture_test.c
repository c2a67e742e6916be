/* picture_test.c: what is on record becomes the facts of a volume: who lives, what has to go from where it is, what counts as on its way. */
#include "control/manager/picture.h"

#include "base/test.h"
#include "doubles/facts_double.h"

#define NOW_NS (1000 * NS_PER_S)

static const struct picture_options options = {.fail_over_ns = 20 * NS_PER_S,
					       .replace_ns = 600 * NS_PER_S,
					       .overcommit_percent = 200,
					       .fills_max = 1};
static struct facts facts;
static struct picture picture;

static void apply(void *ctx, const char *key, const void *value, size_t len_bytes)
{
	struct meta_entry e = {.key = (char *)(uintptr_t)key,
			       .value = (void *)(uintptr_t)value,
			       .value_len_bytes = len_bytes,
			       .mod_revision = 1,
			       .deleted = !value};
	CHECK_OK(facts_apply(ctx, &e, NOW_NS));
}

static const struct facts_double records = {.put = apply, .ctx = &facts};

/* Served by node 1, with a member in each of these pools. */
static void put_volume(const struct volume_wish *wish, unsigned first_pool, unsigned count)
{
	struct facts_double_volume v = {.number = 21, .home = 1, .wish = *wish, .placed_count = count};
	for (unsigned i = 0; i < count; i++) {
		v.placed[i] = first_pool + i;
		v.roles[i] = VIEW_MEMBER;
	}
	facts_double_volume(&records, &v);
}

/* Pools 11 and 12 on node 1, 13 on node 2, and volume 21 in the first two. */
static void begin(const struct volume_wish *wish)
{
	facts_init(&facts);
	facts_double_node(&records, 1, DUTY_SERVES);
	facts_double_node(&records, 2, DUTY_SERVES);
	facts_double_pool(&records, 11, 1, "", false, false);
	facts_double_pool(&records, 12, 1, "ssd", false, false);
	facts_double_pool(&records, 13, 2, "ssd", false, false);
	put_volume(wish, 11, 2);
}

static void look(struct manager_facts *out)
{
	const struct uuid self = facts_double_id(1), volume = facts_double_id(21);
	picture_make(&picture, &options, &facts, &self, NOW_NS);
	picture_ask(&picture, facts_volume(&facts, &volume), out);
}

static void end(void)
{
	picture_free(&picture);
	facts_clear(&facts);
}

static const struct uuid *place(const struct manager_facts *f)
{
	const struct uuid volume = facts_double_id(21);
	const struct placement_pool *pool =
		picture_place(&picture, facts_volume(&facts, &volume), f, NULL, NULL);
	return pool ? &pool->id : NULL;
}

TEST(of_two_copies_on_one_node_the_second_has_to_go_and_a_pool_of_another_node_takes_it)
{
	struct manager_facts f;
	const struct uuid other = facts_double_id(13);
	begin(&(struct volume_wish){.replicas = 2});
	look(&f);
	CHECK(f.copy_count == 2 && !f.copies[0].must_go && f.copies[1].must_go);
	CHECK(place(&f) && uuid_equal(place(&f), &other));
	end();
}

TEST(a_surplus_replica_is_taken_from_the_zone_that_has_two)
{
	for (uint32_t alone = 1; alone <= 3; alone++) {
		struct manager_facts f;
		facts_init(&facts);
		for (uint32_t i = 1; i <= 3; i++) {
			struct fact_node node = {0};
			node.zone[0] = i == alone ? 'b' : 'a';
			facts_double_node_as(&records, i, &node);
			facts_double_pool(&records, 10 + i, i, "", false, false);
		}
		put_volume(&(struct volume_wish){.replicas = 2}, 11, 3);
		look(&f);
		const struct manager_step step = manager_plan(&f);
		CHECK(step.todo == MANAGER_DROP && step.copy != alone - 1);
		end();
	}
}

TEST(a_copy_without_its_tag_has_to_go)
{
	struct manager_facts f;
	begin(&(struct volume_wish){.replicas = 2, .spread = SPREAD_POOL, .tags = "ssd"});
	look(&f);
	CHECK(f.copies[0].must_go && !f.copies[1].must_go);
	end();
}

static void is_left(bool is_evacuating, bool is_damaged)
{
	struct manager_facts f;
	const struct uuid beside = facts_double_id(12);
	begin(&(struct volume_wish){.replicas = 1});
	put_volume(&(struct volume_wish){.replicas = 1}, 11, 1);
	facts_double_pool(&records, 11, 1, "", is_evacuating, is_damaged);
	facts_double_node(&records, 2, DUTY_CORDONED);
	look(&f);
	CHECK(f.copies[0].must_go && !primary_refusals(MOVE_PLANNED, f.copies[0].obstacles));
	CHECK(place(&f) && uuid_equal(place(&f), &beside));
	end();
}

TEST(a_pool_is_evacuated_into_another_one_of_the_same_node)
{
	is_left(true, false);
}

TEST(a_pool_whose_list_of_volumes_is_damaged_is_left_like_one_that_is_evacuated)
{
	is_left(false, true);
}

TEST(a_node_that_is_drained_has_to_lose_its_home_and_its_copies)
{
	struct manager_facts f;
	begin(&(struct volume_wish){.replicas = 2, .spread = SPREAD_POOL});
	facts_double_node(&records, 1, DUTY_DRAINING);
	look(&f);
	CHECK(f.home_lives && f.home_must_go);
	CHECK(f.copies[0].must_go && f.copies[1].must_go &&
	      primary_refusals(MOVE_PLANNED, f.copies[0].obstacles));
	end();
}

TEST(of_two_replicas_that_must_go_the_one_beside_its_replacement_goes_first)
{
	struct manager_facts f;
	const struct volume_wish wish = {.replicas = 2};
	const struct uuid evacuated = facts_double_id(11);
	begin(&wish);
	facts_double_pool(&records, 11, 1, "", true, false);
	facts_double_node(&records, 2, DUTY_DRAINING);
	put_volume(&wish, 11, 3);
	look(&f);
	struct manager_step step = manager_plan(&f);
	CHECK_EQ(step.todo, MANAGER_DROP);
	CHECK(uuid_equal(&f.copies[step.copy].pool_id, &evacuated));
	end();
}

TEST(a_volume_that_is_given_a_copy_keeps_the_next_one_waiting_and_one_that_does_not_get_on_none)
{
	struct manager_facts f;
	const struct facts_double_volume given = {.number = 21,
						  .home = 1,
						  .wish = {.replicas = 3, .spread = SPREAD_POOL},
						  .placed = {11, 12, 13},
						  .placed_count = 3,
						  .roles = {VIEW_MEMBER, VIEW_MEMBER}};
	begin(&given.wish);
	look(&f);
	CHECK(f.may_fill);
	picture_free(&picture);
	facts_double_volume(&records, &given);
	look(&f);
	CHECK(!f.may_fill && f.copies[2].role == COPY_NOT_YET);
	picture_free(&picture);
	const struct uuid self = facts_double_id(1);
	picture_make(&picture, &options, &facts, &self, NOW_NS + options.replace_ns);
	CHECK_EQ(picture.filling, 0);
	end();
}

TEST(a_rebuild_of_terabytes_keeps_its_turn_for_hours_but_not_for_ever)
{
	const struct facts_double_volume large = {.number = 21,
						  .home = 1,
						  .used_bytes = 2048 * GiB,
						  .wish = {.replicas = 3, .spread = SPREAD_POOL},
						  .placed = {11, 12, 13},
						  .placed_count = 3,
						  .roles = {VIEW_MEMBER, VIEW_MEMBER, VIEW_JOINING}};
	const struct uuid self = facts_double_id(1);
	const uint64_t hour_ns = 3600 * NS_PER_S;
	begin(&large.wish);
	facts_double_volume(&records, &large);
	picture_make(&picture, &options, &facts, &self, NOW_NS + 4 * hour_ns);
	CHECK(!picture_has_turn(&picture, DANGER_DEGRADED) && picture_has_turn(&picture, DANGER_CRITICAL));
	picture_free(&picture);
	picture_make(&picture, &options, &facts, &self, NOW_NS + 24 * hour_ns);
	CHECK(picture_has_turn(&picture, DANGER_DEGRADED));
	end();
}
