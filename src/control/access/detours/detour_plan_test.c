/* detour_plan_test.c: which primary a node believes in, and which way it takes to it. */
#include "control/access/detours/detour_plan.h"

#include "base/test.h"

static constexpr struct uuid HERE = {{1}};
static constexpr struct uuid A = {{2}};
static constexpr struct uuid B = {{3}};
static constexpr struct uuid C = {{4}};
static constexpr struct sighting INFORMED = {HERE, .revision = 9, .primary_id = A, .recorded_epoch = 5};
static constexpr struct sighting UNINFORMED = {HERE, .primary_id = A, .recorded_epoch = 5};

#define PLAN(via, ...)                                                                                       \
	detour_plan(&(struct detour_facts){(struct sighting[]){__VA_ARGS__},                                 \
					   ARRAY_COUNT(((struct sighting[]){__VA_ARGS__})),                  \
					   {A, via}})

static constexpr struct uuid DIRECTLY = {};

static bool leads(struct detour_decision d, struct uuid primary_id, struct uuid via_id)
{
	return !d.is_stranded && uuid_equal(&d.way.primary_id, &primary_id) &&
	       uuid_equal(&d.way.via_id, &via_id);
}

TEST(the_direct_way_is_taken_unless_the_primary_answers_only_over_another)
{
	CHECK(leads(PLAN(B, INFORMED, {A, B, SERVER_SERVES, 5}, {A, DIRECTLY, SERVER_SERVES, 5}), A,
		    DIRECTLY));
	CHECK(leads(PLAN(DIRECTLY, INFORMED, {A, DIRECTLY, SERVER_SILENT}, {A, B, SERVER_SERVES, 5}), A, B));
}

TEST(a_detour_that_works_is_kept)
{
	CHECK(leads(PLAN(C, INFORMED, {A, B, SERVER_SERVES, 5}, {A, C, SERVER_SERVES, 5}), A, C));
}

TEST(a_node_without_the_metastore_believes_the_latest_records_of_another)
{
	const struct sighting older = {B, .revision = 7, .primary_id = B},
			      newer = {C, .revision = 8, .primary_id = C};
	CHECK(leads(PLAN(DIRECTLY, UNINFORMED, older, newer), C, DIRECTLY));
	CHECK(leads(PLAN(DIRECTLY, INFORMED, older, newer, {A, DIRECTLY, SERVER_WAITS}), A, DIRECTLY));
}

TEST(an_engine_is_believed_over_the_records_only_with_a_later_epoch)
{
	CHECK(leads(PLAN(DIRECTLY, UNINFORMED, {B, DIRECTLY, SERVER_SERVES, 6}), B, DIRECTLY));
	CHECK(PLAN(DIRECTLY, UNINFORMED, {B, DIRECTLY, SERVER_SERVES, 4}).is_stranded);
}

TEST(only_another_primary_helps_if_this_one_is_stuck_or_a_host_has_no_path_to_it)
{
	CHECK(PLAN(DIRECTLY, INFORMED, {A, DIRECTLY, SERVER_STUCK}).is_stranded);
	const struct sighting seen[] = {INFORMED, {A, B, SERVER_SERVES, 5}};
	CHECK(!detour_plan(&(struct detour_facts){seen, 2}).is_stranded);
	CHECK(detour_plan(&(struct detour_facts){seen, 2, .needs_direct = true}).is_stranded);
}
