/* primary_plan_test.c: each row of the table in primary_plan.h, and that the moves end. */
#include "control/primaries/primary_plan.h"

#include "base/test.h"

#define START_NS  (100000 * NS_PER_S)
#define MINUTE_NS (60 * NS_PER_S)

static struct fact_volume volume;

static struct uuid id_of(unsigned n)
{
	return (struct uuid){{(uint8_t)n}};
}

/* Of three nodes, the two that are not the primary. */
static void candidates_set(struct primary_facts *f)
{
	f->candidate_count = 0;
	for (unsigned n = 1; n <= 3; n++)
		if (n != volume.home_id.b[0])
			f->candidates[f->candidate_count++] = (struct primary_candidate){id_of(n), 5 - n};
}

/* Node 1 is the primary of this idle volume and of four others. Nodes 2 and 3 have three and two. */
static struct primary_facts idle(void)
{
	volume = (struct fact_volume){.home_id = id_of(1)};
	struct primary_facts f = {.volume = &volume,
				  .now_ns = START_NS,
				  .wall_ns = START_NS,
				  .are_all_stable = true,
				  .primaries = 5};
	candidates_set(&f);
	return f;
}

static void pass(struct primary_facts *f, uint64_t ns)
{
	f->now_ns += ns;
	f->wall_ns += ns;
}

static void moved(struct primary_facts *f, enum fact_deed_kind kind, unsigned to)
{
	fact_deed_add(&volume, &(struct fact_deed){f->wall_ns, kind, id_of(to), volume.home_id});
	volume.home_id = id_of(to);
	volume.home_ns = f->now_ns;
	candidates_set(f);
}

static void client_on(struct primary_facts *f, unsigned node)
{
	const bool is_remote = node != volume.home_id.b[0];
	f->clients = is_remote ? CLIENTS_ON_ONE_NODE : CLIENTS_OTHER;
	f->client_node_id = id_of(is_remote ? node : 0);
	f->clients_since_ns = f->now_ns;
}

static bool stays(const struct primary_facts *f)
{
	struct fact_deed move;
	return !primary_plan(f, &move);
}

static bool goes(const struct primary_facts *f, enum fact_deed_kind kind, unsigned to)
{
	struct fact_deed move;
	return primary_plan(f, &move) && move.kind == kind && move.id.b[0] == to &&
	       uuid_equal(&move.from_id, &volume.home_id);
}

TEST(a_volume_that_was_never_forced_off_its_node_is_not_spread)
{
	struct primary_facts f = idle();
	CHECK(stays(&f));
	const enum fact_deed_kind kinds[] = {DEED_COPY_MOVED, DEED_HOME_ASKED, DEED_HOME_CLIENT,
					     DEED_HOME_SPREAD};
	for (size_t i = 0; i < ARRAY_COUNT(kinds); i++) {
		moved(&f, kinds[i], 1);
		pass(&f, 1000 * MINUTE_NS);
		CHECK(stays(&f));
	}
}

TEST(after_a_reboot_an_idle_primary_goes_to_the_node_with_the_fewest_if_that_narrows_the_gap)
{
	struct primary_facts f = idle();
	moved(&f, DEED_HOME_MAINTENANCE, 1);
	CHECK(stays(&f));
	pass(&f, PRIMARY_STABLE_NS);
	CHECK(goes(&f, DEED_HOME_SPREAD, 3));
	f.replicas_differ = true;
	CHECK(!primary_plan(&f, &(struct fact_deed){0}));
	f.replicas_differ = false;
	f.primaries = 3;
	CHECK(stays(&f));
	f.primaries = 4;
	CHECK(goes(&f, DEED_HOME_SPREAD, 3));
	f.are_all_stable = false;
	CHECK(stays(&f));
	f.are_all_stable = true;
	f.clients_since_ns = f.now_ns; /* a client has just left */
	CHECK(stays(&f));
	f.clients_since_ns = 0;
	f.clients = CLIENTS_OTHER;
	CHECK(stays(&f));
}

TEST(the_primary_follows_a_client_that_stays_if_its_node_can_take_over)
{
	struct primary_facts f = idle();
	client_on(&f, 2);
	pass(&f, PRIMARY_CLIENTS_NS - 1);
	CHECK(stays(&f));
	pass(&f, 1);
	CHECK(goes(&f, DEED_HOME_CLIENT, 2));
	f.client_node_id = id_of(4);
	CHECK(stays(&f));
}

TEST(a_pinned_primary_goes_nowhere_but_back_to_its_node)
{
	struct primary_facts f = idle();
	f.pinned_id = id_of(1);
	client_on(&f, 3);
	pass(&f, MINUTE_NS);
	CHECK(stays(&f));
	moved(&f, DEED_HOME_STOPPING, 2);
	pass(&f, MINUTE_NS);
	CHECK(stays(&f));
	f.client_node_id = id_of(1);
	CHECK(goes(&f, DEED_HOME_PINNED, 1));
	f.clients = CLIENTS_NONE;
	f.client_node_id = id_of(0);
	CHECK(goes(&f, DEED_HOME_PINNED, 1));
}

TEST(a_node_that_gave_up_a_volume_for_a_fault_gets_it_back_late_even_from_a_new_daemon)
{
	struct primary_facts f = idle();
	moved(&f, DEED_HOME_NO_NETWORK, 2);
	client_on(&f, 1);
	pass(&f, 7 * MINUTE_NS);
	volume.home_ns = f.now_ns; /* the record was just read for the first time */
	pass(&f, MINUTE_NS - 1);
	CHECK(stays(&f));
	pass(&f, 1);
	CHECK(goes(&f, DEED_HOME_CLIENT, 1));
}

TEST(a_move_dated_by_a_wrong_clock_neither_holds_for_ever_nor_is_undone_at_once)
{
	struct primary_facts f = idle();
	moved(&f, DEED_HOME_SILENT, 1);
	volume.deeds[0].wall_ns = 0;
	CHECK(stays(&f));
	volume.deeds[0].wall_ns = UINT64_MAX;
	pass(&f, primary_cool_down_ns(&volume) - 1);
	CHECK(stays(&f));
	pass(&f, 1);
	CHECK(goes(&f, DEED_HOME_SPREAD, 3));
}

TEST(a_client_that_changes_its_node_every_minute_moves_the_primary_a_few_times_a_day)
{
	struct primary_facts f = idle();
	struct fact_deed move;
	unsigned moves = 0;
	for (unsigned minute = 0; minute < 24 * 60; minute++) {
		client_on(&f, 2 + minute % 2);
		pass(&f, MINUTE_NS);
		if (primary_plan(&f, &move)) {
			moved(&f, move.kind, move.id.b[0]);
			moves++;
		}
	}
	CHECK_EQ(moves, 8);
	moved(&f, DEED_HOME_MAINTENANCE, 1);
	CHECK_EQ(primary_cool_down_ns(&volume), PRIMARY_STABLE_NS);
}
