/*
 * group_sim_test.c: scenarios of group snapshots on whole simulated nodes (V15), with delays and faults aimed at the coordinator's orders.
 *
 * An application writes to all volumes in turn, each write only once the one before is acknowledged. Node d has no replicas.
 * `oxbow-sim --nodes` mixes group snapshots with random writes and faults.
 */
#include "control/group/group.h"
#include "data/export/engine_hold.h"
#include "doubles/scenario.h"
#include "sim/mutant.h"

#define VOLUMES	    5u
#define WORDS	    (POOL_BLOCK_BYTES / sizeof(uint64_t))
#define HELD_MAX_NS (ENGINE_HOLD_NS + NS_PER_S / 2)
#define GROUPS	    "/v1/snapshot-groups"

/* In the application's order. Nodes b and c have the replicas. Requests name local2 before local1, whose snapshot then waits for the pool. */
static const struct {
	const char *name;
	uint32_t node;
	bool is_replicated;
} volumes[VOLUMES] = {{"first", 2, true}, {"v", 1, true}, {"local1", 0}, {"local2", 0}, {"last", 1}};

static struct machine *const a = &w.machines[0], *const b = &w.machines[1], *const c = &w.machines[2],
			     *const d = &w.machines[3];

static struct story {
	void (*at_order)(struct machine *m, enum group_step step, bool is_done);
	uint64_t rounds, rounds_wanted; /* of the application; round n writes n */
	uint64_t longest_write_ns;
	struct request {
		uint64_t rounds_before;
		int status;
		bool has_ended, is_in_doubt;
		char first_snapshot[UUID_TEXT_LEN + 1]; /* once it is confirmed */
	} requests[2];
} story;

/* ---- the application ---- */

static int round_write(struct engine *e, void *ctx)
{
	_Alignas(RT_IO_ALIGN) uint64_t block[WORDS] = {story.rounds + 1};
	const uint64_t began_ns = sim_now_ns(w.sim);
	(void)ctx;
	int err = engine_write(e, block, 0, sizeof(block), VOL_FUA);
	story.longest_write_ns = u64_max(story.longest_write_ns, sim_now_ns(w.sim) - began_ns);
	return err;
}

static int round_read(struct engine *e, void *round)
{
	_Alignas(RT_IO_ALIGN) uint64_t block[WORDS] = {0};
	int err = engine_read(e, block, 0, sizeof(block));
	*(uint64_t *)round = block[0];
	return err;
}

static void application_main(void *arg)
{
	(void)arg;
	for (;; story.rounds++) {
		while (story.rounds == story.rounds_wanted)
			fiber_sleep(20 * NS_PER_MS);
		for (uint32_t v = 0; v < VOLUMES; v++)
			client_insist(volumes[v].name, round_write, NULL);
	}
}

static void application_wake(void)
{
	story.rounds_wanted = story.rounds + 2;
}

/* ---- orders and requests ---- */

static uint32_t order_answer(void *api, const char *question, size_t len_bytes, struct text *answer)
{
	struct machine *m = w.machines;
	while (m->api != api || !m->rt)
		m++;
	enum group_step step =
		memmem(question, len_bytes, "group-orders", strlen("group-orders")) ? 0 : GROUP_STEPS;
	for (char name[16]; step < GROUP_STEPS; step++)
		if (memmem(question, len_bytes, name,
			   (size_t)snprintf(name, sizeof(name), "\\\"%s\\\"", group_step_name(step))))
			break;
	if (step < GROUP_STEPS && story.at_order)
		story.at_order(m, step, false);
	uint32_t status = api_answer(api, question, len_bytes, answer);
	if (step < GROUP_STEPS && story.at_order)
		story.at_order(m, step, true);
	return status;
}

static void story_begin(void (*at_order)(struct machine *m, enum group_step step, bool is_done))
{
	story = (struct story){.at_order = at_order};
	for (uint32_t v = 0; v < VOLUMES; v++)
		EXPECT(call(&w.machines[volumes[v].node], "POST", "/v1/volumes",
			    "{\"name\":\"%s\",\"id\":\"0%u000000-0000-4000-8000-000000000000\",\"size_"
			    "bytes\":1048576%s}",
			    volumes[v].name, v ? v : VOLUMES,
			    volumes[v].is_replicated ? ",\"copies\":\"b,c\"" : ",\"replicas\":0") == 201);
	machines_for_each (m)
		m->peers.answer = order_answer;
	fiber_spawn_big(rt_current(), "application", application_main, NULL);
	application_wake();
	AWAIT(story.rounds == story.rounds_wanted);
	story.longest_write_ns = 0;
}

static const char *snapshot_replied(void)
{
	return document_text(js_at(js_get(scenario.json, "snapshots"), 0), "id");
}

static bool request_send(struct request *r, struct machine *coordinator)
{
	const int number = (int)(r - story.requests);
	r->status =
		call(coordinator, "POST", GROUPS,
		     "{\"name\":\"g%d\",\"id\":\"1%d000000-0000-4000-8000-000000000000\",\"volumes\":[\"" ID(
			     5) "\",\"" ID(1) "\",\"" ID(3) "\",\"" ID(2) "\",\"" ID(4) "\"]}",
		     number, number);
	EXPECT(r->status / 100 == 2 || r->status == 503 || r->status == 0);
	r->is_in_doubt = !r->status || strcmp(replied("error"), "INDOUBT") == 0;
	r->has_ended = true;
	if (r->status / 100 != 2)
		return false;
	EXPECT(!*r->first_snapshot ||
	       (r->status == 200 && strcmp(r->first_snapshot, snapshot_replied()) == 0));
	snprintf(r->first_snapshot, sizeof(r->first_snapshot), "%s", snapshot_replied());
	return true;
}

static void request_main(void *request)
{
	struct request *r = request;
	r->rounds_before = story.rounds;
	request_send(r, d);
}

/* ---- the verdict ---- */

static bool is_of_one_moment(const struct request *r)
{
	uint64_t rounds[VOLUMES];
	bool is_in_order = true;
	for (uint32_t v = 0; v < VOLUMES; v++) {
		char export[32];
		snprintf(export, sizeof(export), "%s@g%d", volumes[v].name, (int)(r - story.requests));
		client_insist(export, round_read, &rounds[v]);
		is_in_order &= v == 0 || rounds[v] <= rounds[v - 1];
	}
	EXPECT(rounds[VOLUMES - 1] >= r->rounds_before);
	return is_in_order && rounds[0] <= rounds[VOLUMES - 1] + 1;
}

/* Returns how many groups there are, once the cleanup is over and every late order has arrived. */
static size_t leftovers_check(void)
{
	fault_await_end();
	fiber_sleep(40 * NS_PER_S);
	EXPECT(shows(GROUPS, "[") && !strstr(scenario.reply, "creating") &&
	       !strstr(scenario.reply, "deleting"));
	size_t group_count = 0;
	for (const char *at = scenario.reply; (at = strstr(at, "\"state\":\"ready\"")); at++)
		group_count++;
	for (uint32_t v = 0; v < VOLUMES; v++) {
		char path[80];
		snprintf(path, sizeof(path), "/v1/volumes/0%u000000-0000-4000-8000-000000000000/snapshots",
			 v ? v : VOLUMES);
		AWAIT(call(&w.machines[volumes[v].node], "GET", path, "%s", "") == 200);
		EXPECT(js_length(js_get(scenario.json, "snapshots")) == group_count);
	}
	return group_count;
}

/* Whatever became of the requests, a repeat on another node gives the same group or a first one. */
static void story_end(void)
{
	size_t confirmed_count = 0, doubtful_count = 0;
	moments_end();
	story.at_order = NULL;
	for (const struct request *r = story.requests; r < story.requests + 2; r++) {
		confirmed_count += *r->first_snapshot != '\0';
		doubtful_count += r->is_in_doubt;
	}
	const size_t group_count = leftovers_check();
	EXPECT(group_count >= confirmed_count && group_count <= confirmed_count + doubtful_count);
	for (struct request *r = story.requests; r < story.requests + 2 && r->has_ended; r++) {
		EXPECT(request_send(r, c));
		EXPECT(is_of_one_moment(r));
	}
}

/* ---- orders that are late, or whose replies are ---- */

static const struct lateness {
	enum group_step step;
	bool is_of_reply;
	uint64_t s;
	int status;
} delays[] = {
	{GROUP_SEAL, false, 1, 201},	{GROUP_SEAL, false, 5, 503}, /* the hold has run out */
	{GROUP_SEAL, false, 30, 503},				     /* the group has been discarded */
	{GROUP_SEAL, true, 5, 201},	{GROUP_SEAL, true, 30, 503}, {GROUP_HOLD, false, 1, 201},
	{GROUP_HOLD, false, 5, 503},	{GROUP_HOLD, true, 5, 503},  {GROUP_PREPARE, false, 30, 503},
	{GROUP_PREPARE, true, 30, 503},
};

static void order_delay(struct machine *m, enum group_step step, bool is_done)
{
	const struct lateness *delay = &delays[scenario.variant];
	if (m != b || step != delay->step || is_done != delay->is_of_reply)
		return;
	application_wake();
	fiber_sleep(delay->s * NS_PER_S);
}

static void delay_plot(void)
{
	story_begin(order_delay);
	request_main(story.requests);
	const int status = story.requests[0].status;
	story_end();
	EXPECT(story.longest_write_ns <= HELD_MAX_NS);
	EXPECT(status == delays[scenario.variant].status);
}

TEST(a_late_order_or_reply_splits_no_write_holds_none_for_long_and_leaves_nothing)
{
	scenario_play(delay_plot, ARRAY_COUNT(delays));
}

/* The second group comes and goes while the first holds node b. Or both hold it, one after the other, for as long as they can. */
static void overlap_delay(struct machine *m, enum group_step step, bool is_done)
{
	if (m != b || step != GROUP_SEAL || is_done)
		return;
	const bool is_first = story.rounds_wanted == story.rounds;
	application_wake();
	fiber_sleep(scenario.variant ? 5 * NS_PER_S : is_first ? 5 * NS_PER_S / 2 : 0);
}

static void overlap_plot(void)
{
	story_begin(overlap_delay);
	fiber_spawn_big(rt_current(), "request", request_main, &story.requests[0]);
	fiber_sleep(3 * NS_PER_S / 2);
	request_main(&story.requests[1]);
	AWAIT(story.requests[0].has_ended);
	EXPECT(scenario.variant || (story.requests[0].status == 201 && story.requests[1].status == 201));
	story_end();
	EXPECT(story.longest_write_ns <= HELD_MAX_NS);
}

TEST(groups_that_overlap_neither_end_nor_prolong_each_others_holds)
{
	scenario_play(overlap_plot, 2);
}

/* ---- members that are slow, or move ---- */

static void bystander_main(void *arg)
{
	(void)arg;
	EXPECT(call(a, "POST", "/v1/volumes",
		    "{\"name\":\"bystander\",\"size_bytes\":4096,\"pool\":\"a\"}") == 201);
}

static void disk_stall(struct machine *m, enum group_step step, bool is_done)
{
	struct sim_disk_faults *faults = sim_disk_faults(sim_disk_find(m->sim_node, WORLD_DISK_PATH));
	if (m != a || step != GROUP_SEAL || is_done)
		return;
	faults->stall_one_in = 1;
	faults->stall_ns = (scenario.variant ? 20 : 5) * NS_PER_S;
	application_wake();
	if (scenario.variant == 2) {
		fiber_spawn_big(sim_node_rt(w.host), "bystander", bystander_main, NULL);
		fiber_sleep(NS_PER_S / 2);
	}
}

/* Beyond the hold; or beyond the coordinator's patience too, so that the discard arrives while the snapshots are being taken, or while they
 * still wait for another change of the pool. */
static void stall_plot(void)
{
	struct sim_disk_faults *faults = sim_disk_faults(sim_disk_find(a->sim_node, WORLD_DISK_PATH));
	story_begin(disk_stall);
	fiber_spawn_big(rt_current(), "request", request_main, story.requests);
	AWAIT(faults->stall_one_in);
	faults->stall_one_in = 0;
	AWAIT(story.requests[0].has_ended);
	const int status = story.requests[0].status;
	story_end();
	EXPECT(status == 503);
}

TEST(a_snapshot_that_outlasts_its_hold_fails_the_group_and_is_discarded)
{
	scenario_play(stall_plot, 3);
}

/* Between hold and seal, v leaves node b, is written on c, and returns. No write to it comes by b meanwhile. */
static void round_trip_main(void *is_over)
{
	must("POST", VOLUME "/move", "{\"node\":\"c\"}");
	AWAIT(client_run(c, "v", round_read, &(uint64_t){0}) == 0);
	client_insist("first", round_write, NULL);
	client_insist("v", round_write, NULL);
	must("POST", VOLUME "/move", "{\"node\":\"b\"}");
	AWAIT(client_run(b, "v", round_read, &(uint64_t){0}) == 0);
	*(bool *)is_over = true;
}

static void round_trip(struct machine *m, enum group_step step, bool is_done)
{
	bool is_over = m != b || step != GROUP_SEAL || is_done;
	if (!is_over)
		fiber_spawn_big(sim_node_rt(w.host), "round-trip", round_trip_main, &is_over);
	AWAIT(is_over);
}

static void round_trip_plot(void)
{
	story_begin(round_trip);
	request_main(story.requests);
	const bool is_noticed = strstr(scenario.reply, "could not be held");
	story_end();
	EXPECT(is_noticed);
}

TEST(a_hold_does_not_survive_a_change_of_primary)
{
	scenario_play(round_trip_plot, 1);
}

/* ---- faults at each order, each reply and each change of the record ---- */

static void order_count(struct machine *m, enum group_step step, bool is_done)
{
	if (m == b && step == GROUP_HOLD && !is_done)
		application_wake();
	if (m == b)
		moment_pass();
}

static void creation_play(struct machine *coordinator, struct machine *victim)
{
	story_begin(order_count);
	moments_begin(AT_RECORDS | AT_FLUSHES, victim);
	story.requests[0].rounds_before = story.rounds;
	request_send(story.requests, coordinator);
	story_end();
}

static void coordinator_plot(void)
{
	creation_play(d, d);
	EXPECT(story.longest_write_ns <= HELD_MAX_NS);
}

static void member_plot(void)
{
	creation_play(d, b);
}

static void coordinating_member_plot(void)
{
	creation_play(a, a);
}

TEST(a_coordinator_that_fails_at_any_step_holds_no_write_for_long_and_leaves_a_whole_group_or_nothing)
{
	scenario_sweep(coordinator_plot, NODE_FAULTS & ~BLACKOUT);
}

TEST(a_member_that_fails_or_moves_at_any_step_leaves_a_whole_group_or_nothing)
{
	scenario_sweep(member_plot, NODE_FAULTS | MOVE);
	scenario_sweep(coordinating_member_plot, RESTART | POWER_CUT | PAUSE | CUT);
}

static void deletion_play(struct machine *victim)
{
	story_begin(order_count);
	EXPECT(request_send(story.requests, d));
	moments_begin(AT_RECORDS, victim);
	const int status = call(d, "DELETE", GROUPS "/g0", "%s", "");
	moments_end();
	EXPECT(status == 204 || status == 503 || status == 0);
	EXPECT(leftovers_check() == 0 || (status != 204 && is_of_one_moment(story.requests)));
}

static void deleting_coordinator_plot(void)
{
	deletion_play(d);
}

static void deleting_member_plot(void)
{
	deletion_play(b);
}

TEST(a_deletion_removes_the_whole_group_or_nothing_whichever_node_fails)
{
	scenario_sweep(deleting_coordinator_plot, RESTART | KILL | PAUSE);
	scenario_sweep(deleting_member_plot, POWER_CUT | PAUSE | CUT | MOVE);
}

TEST(each_planted_bug_is_caught_by_the_check_that_is_there_for_it)
{
	scenario_catch(GROUP_MUTANT_NO_BARRIER, delay_plot, 0, 0, "is_of_one_moment");
	scenario_catch(HOLD_MUTANT_EXPIRY_UNNOTICED, delay_plot, 1, 0, "is_of_one_moment");
	scenario_catch(HOLD_MUTANT_NEVER_ENDS, delay_plot, 1, 0, "HELD_MAX_NS");
	scenario_catch(HOLD_MUTANT_ENDS_ALL, overlap_plot, 0, 0, "is_of_one_moment");
	scenario_catch(HOLD_MUTANT_WAITS_FOR_LATER, overlap_plot, 1, 0, "HELD_MAX_NS");
	scenario_catch(HOLD_MUTANT_SURVIVES_MOVE, round_trip_plot, 0, 0, "is_of_one_moment");
	scenario_catch(GROUP_MUTANT_NO_CLEANUP, coordinator_plot, 0, KILL, "creating");
	scenario_catch(GROUP_MUTANT_DISCARD_OVERTAKES_SEAL, stall_plot, 2, 0, "== group_count");
	scenario_catch(GROUP_MUTANT_INTACT_ONLY_BEFORE, stall_plot, 0, 0, "is_of_one_moment");
}

__attribute__((constructor)) static void options_set(void)
{
	scenario.options.machine_count = 4;
}
