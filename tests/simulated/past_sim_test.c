/* past_sim_test.c: how often whole simulated nodes store their past, and what is left of it when one dies. The test makes the conditions up. */
#include "control/api/console/past.h"
#include "control/api/console/past_record.h"
#include "doubles/scenario.h"

#define HOUR_NS (3600 * NS_PER_S)
#define PAST	"/v1/history/cluster"

static enum { WELL, FLAPPING, TROUBLED } state;
static uint64_t flaps;

/* In place of the notifier. */
static void looker_main(void *arg)
{
#define HEALTH(conditions)                                                                                   \
	"{\"capacity\":{\"usable_bytes\":1},\"pools\":[{\"space\":{}}],\"conditions\":[" conditions "]}"
	static const char well[] = HEALTH(""), ill[] = HEALTH("{\"cause\":\"x\",\"severity\":\"error\"}");
	struct machine *m = arg;
	while (!m->is_ready)
		fiber_sleep(10 * NS_PER_MS);
	api_history_start(m->api);
	api_past_start(m->api);
	for (bool is_ill = false;; fiber_sleep(5 * NS_PER_S)) {
		if (!node_leads(m->node))
			continue;
		is_ill = state == TROUBLED || (state == FLAPPING && !is_ill);
		flaps += is_ill && state == FLAPPING;
		struct js *health = js_load(is_ill ? ill : well, strlen(is_ill ? ill : well));
		past_note_health(m->api, health);
		js_free(health);
	}
}

static uint64_t writes_within(uint64_t ns)
{
	uint64_t count = 0;
	for (const uint64_t until_ns = sim_now_ns(w.sim) + ns; sim_now_ns(w.sim) < until_ns;) {
		const uint64_t before = document_changes(node_facts(w.machines[0].node), DOCUMENT_PAST);
		fiber_sleep(NS_PER_S / 2);
		count += document_changes(node_facts(w.machines[0].node), DOCUMENT_PAST) != before;
	}
	return count;
}

static const struct js *listed(struct machine *m, const char *list, size_t index)
{
	return call(m, "GET", PAST, "%s", "") == 200 ? js_at(js_get(scenario.json, list), index) : NULL;
}

static struct machine *node_that(bool leads)
{
	machines_for_each (m)
		if (m->rt && node_leads(m->node) == leads)
			return m;
	return NULL;
}

static void writes_plot(void)
{
	state = TROUBLED;
	flaps = 0;
	repairs_start(looker_main);
	AWAIT(listed(node_that(false), "problems", 0) && listed(node_that(false), "samples", 0));
	fiber_sleep(5 * NS_PER_S);
	EXPECT(writes_within(HOUR_NS / 4) == 0);
	state = FLAPPING;
	const uint64_t writes = writes_within(HOUR_NS / 2);
	EXPECT(writes >= 10 && writes <= 10 + 3);
	state = WELL;
	EXPECT(writes_within(HOUR_NS / 4) <= 2);
	const struct js *problem = listed(node_that(false), "problems", 0);
	EXPECT(flaps > 150 && document_u64(problem, "times") == flaps + 1 &&
	       !js_is_null(js_get(problem, "ended")));
}

TEST(a_lasting_problem_is_written_once_and_a_flapping_one_seldom_but_in_full)
{
	world_limit_ns = 2 * HOUR_NS;
	scenario_play(writes_plot, 1);
}

static void io_plot(void)
{
	static struct content content;
	state = WELL;
	content = (struct content){0};
	repairs_start(looker_main);
	volume_make(MiB);
	content_set(&content, 0, 100, 1);
	content_write("v", &content);
	AWAIT(listed(node_that(false), "samples", 0));
	EXPECT(writes_within(PAST_SAMPLE_S * NS_PER_S + 60 * NS_PER_S) <= 2);
	struct machine *survivor = node_that(false);
	machines_for_each (m)
		if (m != survivor && (node_leads(m->node) || m == w.machines))
			machine_kill(m, 60 * NS_PER_S);
	EXPECT(listed(survivor, "samples", 1) && js_length(js_get(scenario.json, "samples")) == 2);
	const struct js *samples = js_get(scenario.json, "samples");
	EXPECT(document_u64(js_at(samples, 0), "write_bytes") +
		       document_u64(js_at(samples, 1), "write_bytes") ==
	       100 * 4096ull);
	EXPECT(document_u64(js_at(samples, 1), "io_s") > PAST_SAMPLE_S - 600);
}

TEST(the_io_of_hours_ago_outlives_the_nodes_that_served_and_sampled_it)
{
	world_limit_ns = 4 * HOUR_NS;
	scenario_play(io_plot, 1);
}
