/*
 * schedule_sim_test.c: snapshot, backup and scrub schedules on whole simulated nodes, through the night in which Berlin's clocks change.
 *
 * The wall clocks are set to just before each half hour, and differ by seconds. As the run begins, a node is killed, loses power, pauses or hands
 * its volumes over, or all are down. Between runs the clocks go back to an earlier run, or years ahead and return. Only node a has zone data.
 * The times that are expected are written out here, not computed by the code under test. The checks:
 *
 *     doubled    a snapshot or backup exists that no slot accounts for, or one that had expired was made again
 *     skipped    the run of a slot is missing once the faults have ended
 *     deleted    one is gone that retention must keep, or that the schedule did not make
 *     left       after a run without faults, one that has expired is still there
 *
 * OXBOW_SEED=N runs one seed; OXBOW_SEEDS=N runs more than `make test` does.
 */
#include "backup/objects/objects_memory.h"
#include "base/test.h"
#include "control/api/route.h"
#include "control/schedule/schedule.h"
#include "doubles/nodes_double.h"
#include "sim/mutant.h"
#include "sim/sim_wall.h"

#include <stdarg.h>
#include <stdio.h>
#include <time.h>

#define NODES	    3u
#define VOLUMES	    3u
#define REPLICATED  2u /* the first ones; volume i starts on node i */
#define VISITS	    7u
#define SEEDS	    8u
#define ITEMS_MAX   (VISITS + 2)
#define KEPT	    2u
#define HALF_HOUR_S 1800
#define AHEAD_S	    1894708800 /* 2030-01-15 12:00 UTC */
#define FOREIGN_S   1577836800 /* 2020-01-01, in the names of what the user makes */

static const struct night {
	int64_t first_s;		 /* 23:30 UTC */
	int64_t nightly_s;		 /* when "30 2 * * *" must run */
} nights[] = {{1774740600, 1774746000},	 /* 02:30 is skipped: 2026-03-29 01:00 UTC */
	      {1792884600, 1792888200}}; /* 02:30 comes twice: 2026-10-25 00:30 UTC */

enum { NIGHTLY, HALF, COPY, CHECKED, SCHEDULES };
static const struct {
	const char *name, *fields;
} schedules[SCHEDULES] = {
	{"nightly", "\"action\": \"snapshot\", \"cron\": \"30 2 * * *\", \"all_volumes\": true"},
	{"half",
	 "\"action\": \"snapshot\", \"cron\": \"*/30 * * * *\", \"selector\": \"tier=db\", \"keep_last\": 2"},
	{"copy",
	 "\"action\": \"backup\", \"cron\": \"0,30 * * * *\", \"all_volumes\": true, \"keep_last\": 2"},
	{"checked", "\"action\": \"scrub\", \"cron\": \"*/30 * * * *\", \"all_volumes\": true"}};

static struct story {
	struct objects_memory *store;
	struct made {
		uint32_t count;
		struct item {
			int64_t slot_s;
			bool is_foreign, has_expired, is_gone[VOLUMES];
		} items[ITEMS_MAX];
	} made[CHECKED];
	int64_t scrubbed_s; /* at the last check */
	int64_t skew_ms[NODES];
	const char *violation;
	char detail[400];
} story;

static struct totals {
	uint64_t runs, faults, interrupted, jumps;
} totals;

OX_PRINTF(2, 3) static void violated(const char *check, const char *format, ...)
{
	va_list args;
	va_start(args, format);
	story.violation = check;
	vsnprintf(story.detail, sizeof(story.detail), format, args);
	va_end(args);
	w.is_done = true;
	fiber_park();
}

static uint64_t now_ns(void)
{
	return sim_now_ns(w.sim);
}

static const char *volume_ref(uint32_t volume)
{
	static const char *const ids[VOLUMES] = {"01010000-0000-4000-8000-000000000000",
						 "01020000-0000-4000-8000-000000000000",
						 "01030000-0000-4000-8000-000000000000"};
	return ids[volume];
}

/* Takes target and body. NULL unless the request succeeds. */
static struct js *call(struct machine *m, const char *method, char *target, char *body)
{
	char *text = NULL;
	int status =
		world_call_end(world_call_begin(m, method, target, body), now_ns() + 60 * NS_PER_S, &text);
	struct js *answer = status / 100 == 2 ? js_load(text, strlen(text)) : NULL;
	free(text);
	free(target);
	free(body);
	return answer;
}

static void must(struct js *answer)
{
	CHECK(answer);
	js_free(answer);
}

/* ---- nodes and their clocks ---- */

static int zone_read(char *name, void **data, size_t *len_bytes)
{
	char *path = mem_printf("/usr/share/zoneinfo/%s", name);
	FILE *file = fopen(path, "rbe");
	CHECK(file);
	*data = mem_alloc(ZONE_FILE_MAX_BYTES);
	*len_bytes = fread(*data, 1, ZONE_FILE_MAX_BYTES, file);
	fclose(file);
	free(path);
	return 0;
}

static void join_main(void *arg)
{
	struct machine *m = arg;
	while (!m->is_ready)
		fiber_sleep(10 * NS_PER_MS);
	api_backups_start(m->api, objects_memory_factory(story.store));
	api_schedules_start(m->api, m == w.machines ? zone_read : NULL);
}

static void clocks_set(int64_t wall_s)
{
	for (uint32_t i = 0; i < w.machine_count; i++)
		sim_node_set_wall(w.machines[i].sim_node,
				  (uint64_t)(wall_s * 1000 + story.skew_ms[i]) * NS_PER_MS);
}

static void move_main(void *arg)
{
	struct machine *m = arg;
	struct node_volume *out = mem_alloc(sizeof(*out));
	struct node_why why;
	for (uint32_t v = 0; v < REPLICATED; v++)
		(void)!node_volume_move(m->node, volume_ref(v), w.machines[world_chance(NODES)].name, true,
					out, &why);
	free(out);
}

static void fault_now(void *arg)
{
	struct machine *m = arg;
	uint64_t kind = world_chance(5);
	if (!m->rt)
		return;
	totals.faults++;
	totals.interrupted += schedules_stats(m->api->schedules).workers;
	if (kind < 4)
		(kind < 2 ? kill_now : kind == 2 ? power_cut_now : pause_now)(m);
	else
		fiber_spawn_big(m->rt, "move", move_main, m);
}

static void kill_all_now(void *arg)
{
	(void)arg;
	machines_for_each (m)
		machine_kill(m, 8 * NS_PER_S + world_chance(2 * NS_PER_S));
}

/* ---- the model ---- */

static void expect(uint32_t schedule, int64_t slot_s)
{
	struct made *made = &story.made[schedule];
	CHECK(made->count < ITEMS_MAX);
	made->items[made->count++] = (struct item){.slot_s = slot_s};
	for (struct item *item = made->items; schedule != NIGHTLY && item < made->items + made->count;
	     item++) {
		uint32_t newer = 0;
		for (uint32_t k = 0; k < made->count; k++)
			newer += made->items[k].slot_s > item->slot_s && made->items[k].slot_s <= slot_s &&
				 !made->items[k].has_expired;
		item->has_expired |= newer >= KEPT && !item->is_foreign;
	}
	totals.runs += VOLUMES;
}

static const char *item_name(uint32_t schedule, int64_t slot_s)
{
	static char name[64];
	struct tm t;
	size_t len = (size_t)snprintf(name, sizeof(name), "%s-", schedules[schedule].name);
	strftime(name + len, sizeof(name) - len, "%Y%m%dT%H%M%SZ", gmtime_r(&(time_t){slot_s}, &t));
	return name;
}

static bool all_are_idle(void)
{
	bool is_idle = true;
	machines_for_each (m) {
		if (!m->rt || !m->is_ready || sim_node_is_paused(m->sim_node))
			return false;
	}
	struct js *answer = call(w.machines, "GET", mem_strdup("/v1/schedules"), NULL);
	for (uint32_t i = 0; i < SCHEDULES; i++) {
		const char *state = document_text(js_at(js_get(answer, "schedules"), i), "state");
		is_idle &= strcmp(state, "ok") == 0 || strcmp(state, "new") == 0;
	}
	js_free(answer);
	return is_idle;
}

static struct js *list_get(uint32_t schedule, uint32_t volume)
{
	struct js *answer = NULL;
	for (unsigned i = 0; !answer; i++) {
		CHECK(i < 60);
		fiber_sleep(i ? NS_PER_S : 0);
		answer = call(
			&w.machines[volume], "GET",
			mem_printf(schedule == COPY ? "/v1/backups?volume=%s" : "/v1/volumes/%s/snapshots",
				   volume_ref(volume)),
			NULL);
	}
	return answer;
}

static void volume_check(uint32_t schedule, uint32_t volume, bool was_calm)
{
	struct made *made = &story.made[schedule];
	struct js *answer = list_get(schedule, volume);
	const struct js *list = js_get(answer, schedule == COPY ? "backups" : "snapshots");
	bool exists[ITEMS_MAX] = {0};
	for (size_t i = 0; i < js_length(list); i++) {
		const char *name = document_text(js_at(list, i), "name");
		uint32_t k = 0;
		if (!text_has_prefix_any_case(name, schedules[schedule].name))
			continue;
		while (k < made->count && strcmp(name, item_name(schedule, made->items[k].slot_s)) != 0)
			k++;
		if (k == made->count || exists[k] || made->items[k].is_gone[volume])
			violated("doubled", "volume %u has %s", volume, name);
		exists[k] = strcmp(document_text(js_at(list, i), "state"), "unfinished") != 0;
	}
	js_free(answer);
	struct js *shown =
		call(w.machines, "GET", mem_printf("/v1/schedules/%s", schedules[schedule].name), NULL);
	const struct js *results = js_get(shown, "results");
	for (uint32_t k = 0; k < made->count; k++) {
		struct item *item = &made->items[k];
		const char *name = item_name(schedule, item->slot_s);
		bool was_made = k + 1 < made->count;
		for (size_t i = 0; i < js_length(results); i++)
			was_made |= strcmp(document_text(js_at(results, i), "volume_id"),
					   volume_ref(volume)) == 0 &&
				    strcmp(document_text(js_at(results, i), "last_made"), name) == 0;
		if (!exists[k] && !item->has_expired)
			violated(was_made ? "deleted" : "skipped", "volume %u lacks %s", volume, name);
		if (exists[k] && item->has_expired && was_calm)
			violated("left", "volume %u still has %s", volume, name);
		item->is_gone[volume] = !exists[k];
	}
	js_free(shown);
}

/* scrubbed_s: the slot of the last scrub. */
static void settle_and_check(int64_t scrubbed_s, bool was_calm)
{
	for (unsigned i = 0; i < 60 && !all_are_idle(); i++)
		fiber_sleep(2 * NS_PER_S);
	for (uint32_t schedule = 0; schedule < CHECKED; schedule++)
		for (uint32_t volume = 0; volume < VOLUMES; volume++)
			volume_check(schedule, volume, was_calm);
	struct js *answer = call(w.machines, "GET", mem_strdup("/v1/schedules/checked"), NULL);
	CHECK_EQ(js_length(js_get(answer, "results")), REPLICATED);
	for (uint32_t volume = 0; volume < REPLICATED; volume++) {
		uint64_t wall_ns = 0;
		js_time(js_get(js_at(js_get(answer, "results"), volume), "last_success"), &wall_ns);
		if (wall_ns != (uint64_t)scrubbed_s * NS_PER_S)
			violated(wall_ns == (uint64_t)story.scrubbed_s * NS_PER_S ? "skipped" : "doubled",
				 "volume %u was last scrubbed for %llu", volume,
				 (unsigned long long)(wall_ns / NS_PER_S));
	}
	js_free(answer);
	story.scrubbed_s = scrubbed_s;
}

/* ---- the director ---- */

static void cluster_prepare(void)
{
	must(call(w.machines, "POST", mem_strdup("/v1/targets"),
		  mem_strdup("{\"name\": \"t\", \"url\": \"s3://bucket/sim\",\"encrypt\":false}")));
	for (uint32_t v = 0; v < VOLUMES; v++) {
		struct machine *m = &w.machines[v];
		must(call(m, "POST", mem_strdup("/v1/volumes"),
			  mem_printf("{\"name\": \"v%u\", \"id\": \"%s\", \"size_bytes\": 1048576, "
				     "\"labels\": {\"tier\": \"db\"}%s}",
				     v, volume_ref(v),
				     v < REPLICATED ? ", \"copies\": \"a,b,c\"" : ", \"replicas\": 0")));
		must(call(m, "POST", mem_printf("/v1/volumes/v%u/snapshots", v),
			  mem_printf("{\"name\": \"%s\"}", item_name(HALF, FOREIGN_S))));
		must(call(m, "POST", mem_printf("/v1/volumes/v%u/backups", v),
			  mem_printf("{\"name\": \"%s\"}", item_name(COPY, FOREIGN_S))));
	}
	story.made[HALF] = story.made[COPY] = (struct made){1, {{.slot_s = FOREIGN_S, .is_foreign = true}}};
	for (uint32_t i = 0; i < SCHEDULES; i++)
		must(call(w.machines, "POST", mem_strdup("/v1/schedules"),
			  mem_printf("{\"name\": \"%s\", \"time_zone\": \"Europe/Berlin\", %s}",
				     schedules[i].name, schedules[i].fields)));
	fiber_sleep(5 * NS_PER_S);
}

static void slot_visit(int64_t slot_s, bool has_faults)
{
	const int64_t lead_s = 15; /* in which the loop notices the new time */
	uint64_t slot_ns = now_ns() + lead_s * NS_PER_S;
	clocks_set(slot_s - lead_s);
	w.has_faults = has_faults && world_chance(3) == 0;
	if (has_faults && world_chance(6) == 0) {
		sim_at(w.sim, slot_ns - 5 * NS_PER_S, kill_all_now, NULL);
		fiber_sleep(lead_s * NS_PER_S);
		clocks_set(slot_s + 10 * S_PER_MINUTE);
		totals.faults++;
	} else if (has_faults) {
		uint64_t i = world_chance(NODES),
			 spread_ns = world_chance(2) ? 60 * NS_PER_MS : 600 * NS_PER_MS;
		uint64_t begin_ns = slot_ns - (uint64_t)story.skew_ms[i] * NS_PER_MS;
		sim_at(w.sim, begin_ns - spread_ns / 8 + world_chance(spread_ns), fault_now, &w.machines[i]);
	}
	fiber_sleep((lead_s + 5) * NS_PER_S);
	w.has_faults = false;
}

static void director_main(void *arg)
{
	const struct night *night = &nights[w.seed % 2];
	uint64_t ahead_after = 1 + world_chance(VISITS - 2);
	(void)arg;
	for (uint32_t i = 0; i < NODES; i++)
		story.skew_ms[i] = (int64_t)world_chance(3000);
	clocks_set(night->first_s - 10 * S_PER_MINUTE);
	sim_net_faults(w.sim)->latency_max_ns = 2 * NS_PER_MS;
	objects_memory_faults(story.store)->latency_max_ns = 20 * NS_PER_MS;
	machines_for_each (m) {
		sim_disk_faults(sim_disk_find(m->sim_node, WORLD_DISK_PATH))->latency_max_ns = 2 * NS_PER_MS;
	}
	repairs_start(join_main);
	fiber_sleep(10 * NS_PER_S);
	cluster_prepare();

	for (uint32_t visit = 0; visit < VISITS; visit++) {
		int64_t slot_s = night->first_s + (int64_t)visit * HALF_HOUR_S;
		bool is_calm = visit + 1 == VISITS;
		slot_visit(slot_s, !is_calm);
		expect(HALF, slot_s);
		expect(COPY, slot_s);
		if (slot_s == night->nightly_s)
			expect(NIGHTLY, slot_s);
		settle_and_check(slot_s, is_calm);

		if (visit && world_chance(3) == 0) {
			clocks_set(night->first_s + (int64_t)world_chance(visit + 1) * HALF_HOUR_S + 1);
			fiber_spawn_big(w.machines->rt, "move", move_main, w.machines);
			fiber_sleep(15 * NS_PER_S);
			settle_and_check(slot_s, false);
			totals.jumps++;
		}
		if (visit == ahead_after && w.seed % 4 < 2) {
			clocks_set(AHEAD_S + 1);
			expect(NIGHTLY, AHEAD_S - 21 * HALF_HOUR_S);
			expect(HALF, AHEAD_S);
			expect(COPY, AHEAD_S);
			fiber_sleep(15 * NS_PER_S);
			settle_and_check(AHEAD_S, false);
			totals.jumps++;
		}
	}
	w.is_done = true;
}

/* Returns the check that failed, or NULL. */
static const char *seed_run(uint64_t seed, uint32_t nodes, void (*director)(void *arg))
{
	story = (struct story){.store = objects_memory_new(seed)};
	struct sim_node *host = world_begin(seed, nodes);
	fiber_spawn_big(sim_node_rt(host), "director", director, NULL);
	world_end(host);
	objects_memory_free(story.store);
	return story.violation;
}

TEST(no_fault_and_no_change_of_the_clock_doubles_or_skips_a_run)
{
	const char *one = getenv("OXBOW_SEED"), *many = getenv("OXBOW_SEEDS");
	uint64_t first = one ? strtoull(one, NULL, 10) : 1;
	uint64_t last = one ? first : many ? strtoull(many, NULL, 10) : SEEDS;
	for (uint64_t seed = first; seed <= last; seed += test_sweep_step())
		if (seed_run(seed, NODES, director_main))
			test_fail(__FILE__, __LINE__, "OXBOW_SEED=%llu: %s: %s", (unsigned long long)seed,
				  story.violation, story.detail);
	printf("%llu runs; %llu faults, which met %llu runs under way; %llu wrong clocks\n",
	       (unsigned long long)totals.runs, (unsigned long long)totals.faults,
	       (unsigned long long)totals.interrupted, (unsigned long long)totals.jumps);
	CHECK(totals.runs && totals.faults);
}

TEST(each_planted_bug_is_caught_by_the_check_that_is_there_for_it)
{
	static const struct {
		const char *name, *check;
		unsigned mutant;
	} bugs[] = {
		{"a repeated hour runs twice", "doubled", SCHEDULE_MUTANT_REPEATED_HOUR_RUNS_TWICE},
		{"a skipped hour never runs", "skipped", SCHEDULE_MUTANT_SKIPPED_HOUR_NEVER_RUNS},
		{"only the last run is remembered", "doubled", SCHEDULE_MUTANT_REMEMBERS_ONE_RUN},
		{"a run in the future blocks earlier ones", "skipped", SCHEDULE_MUTANT_TRUSTS_FUTURE_RUN},
		{"downtime is not made up for", "skipped", SCHEDULE_MUTANT_NO_CATCH_UP},
		{"an interrupted run is not resumed", "skipped", SCHEDULE_MUTANT_CLAIM_NOT_RESUMED},
		{"an interrupted run starts as a new one", "doubled", SCHEDULE_MUTANT_RESUMES_AS_NEW_RUN},
		{"a new primary does not look for due runs", "skipped", SCHEDULE_MUTANT_FAIL_OVER_UNNOTICED},
		{"retention goes by names", "deleted", SCHEDULE_MUTANT_OWNS_BY_NAME},
		{"what a wrong clock dated ahead counts as newest", "deleted",
		 SCHEDULE_MUTANT_FUTURE_COUNTS_AS_NEWEST},
	};
	for (size_t i = 0; i < ARRAY_COUNT(bugs); i += test_sweep_step()) {
		uint64_t seed = 1;
		mutant_active = bugs[i].mutant;
		while (seed < 100 && !seed_run(seed, NODES, director_main))
			seed++;
		mutant_active = 0;
		if (!story.violation || strcmp(story.violation, bugs[i].check) != 0)
			test_fail(__FILE__, __LINE__, "not caught as %s: %s. %s", bugs[i].check, bugs[i].name,
				  story.detail);
		printf("%s: seed %llu: %s\n", bugs[i].name, (unsigned long long)seed, story.detail);
	}
}

/* ---- many volumes ---- */

static uint32_t many_count;

static void many_main(void *arg)
{
	struct machine *m = w.machines;
	const int64_t slot_s = nights[0].first_s + HALF_HOUR_S;
	(void)arg;
	clocks_set(slot_s - S_PER_HOUR);
	fiber_spawn_big(m->rt, "join", join_main, m);
	fiber_sleep(10 * NS_PER_S);
	for (uint32_t v = 0; v < many_count; v++)
		must(call(m, "POST", mem_strdup("/v1/volumes"),
			  mem_printf("{\"name\": \"v%u\", \"size_bytes\": 65536, \"replicas\": 0}", v)));
	must(call(m, "POST", mem_strdup("/v1/schedules"),
		  mem_strdup("{\"name\": \"s\", \"action\": \"snapshot\", \"cron\": \"@daily\", "
			     "\"all_volumes\": true, \"parallel\": 3}")));
	clocks_set(slot_s);
	fiber_sleep(200 * NS_PER_S);
	struct js *answer = call(m, "GET", mem_strdup("/v1/snapshots"), NULL);
	CHECK_EQ(js_length(js_get(answer, "snapshots")), many_count);
	js_free(answer);
	const struct schedules_stats before = schedules_stats(m->api->schedules);
	if (before.workers_peak != 3)
		violated("unbounded", "%u runs at once", before.workers_peak);

	uint64_t revision = node_facts_revision(m->node);
	fiber_sleep(600 * NS_PER_S);
	CHECK_EQ(schedules_stats(m->api->schedules).scans, before.scans);
	CHECK_EQ(node_facts_revision(m->node), revision);

	CHECK_EQ(204,
		 world_call_end(world_call_begin(m, "DELETE", "/v1/schedules/s", NULL), UINT64_MAX, NULL));
	fiber_sleep(60 * NS_PER_S);
	CHECK_EQ(document_count(node_facts(m->node), DOCUMENT_SCHEDULE_RUN), 0);
	w.is_done = true;
}

TEST(thousands_of_volumes_are_run_a_few_at_a_time_and_between_runs_nothing_is_scanned_or_written)
{
	many_count = 2000;
	CHECK(!seed_run(1, 1, many_main));
	many_count = 20;
	mutant_active = SCHEDULE_MUTANT_UNBOUNDED;
	CHECK(seed_run(1, 1, many_main));
	mutant_active = 0;
}
