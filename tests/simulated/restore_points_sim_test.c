/* restore_points_sim_test.c: a restore to a time meets a fault at each step, and still gives the content of that time. */
#include "control/api/api.h"
#include "doubles/scenario.h"

#define JOB    ID(7)
#define POINTS 6u

static struct content wanted;
static char wanted_time[JS_TIME_MAX];

static void schedules_begin(void *machine)
{
	const struct machine *m = machine;
	while (!m->is_ready)
		fiber_sleep(10 * NS_PER_MS);
	api_schedules_start(m->api, NULL);
}

static void process_begin(struct machine *m)
{
	if (m != &w.other)
		fiber_spawn_big(m->rt, "schedules", schedules_begin, m);
}

/* Each point overwrites half of what the one before has written, so one that is skipped or applied out of order shows. */
static void history_make(void)
{
	struct content model = {0};
	volume_make(MiB);
	content_set(&model, 0, 256, 1);
	content_write("v", &model);
	must("POST", "/v1/targets", "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"encrypt\":false}");
	must("POST", "/v1/schedules",
	     "{\"name\":\"s\",\"action\":\"backup\",\"cron\":\"0 0 29 2 "
	     "*\",\"volumes\":[\"v\"],\"every_s\":5}");
	AWAIT(shows("/v1/backups?volume=" ID(1), "point_count"));
	for (uint32_t i = 0; i <= POINTS; i++) {
		wanted = model;
		js_time_format(rt_wall_ns(rt_current()), wanted_time);
		fiber_sleep(NS_PER_S);
		content_set(&model, 16 * i, 32, i == 2 ? 0 : i + 2);
		if (i == 3)
			content_set(&model, 256, 256, 99);
		content_write("v", &model);
		fiber_sleep(12 * NS_PER_S);
	}
	must("DELETE", "/v1/schedules/s", "%s", "");
}

/* The target is slow, so that the job stores positions between the points. */
static void replay_plot(bool is_into)
{
	history_make();
	objects_memory_faults(scenario.store)->latency_max_ns = 2 * NS_PER_S;
	if (is_into)
		must("POST", VOLUME "/restore", "{\"backup\":\"v\",\"at\":\"%s\",\"job_id\":\"" JOB "\"}",
		     wanted_time);
	else
		must("POST", "/v1/backups/v/restore",
		     "{\"name\":\"new\",\"at\":\"%s\",\"job_id\":\"" JOB "\",%s}", wanted_time, placement());
	moments_begin(AT_TARGET_READS | AT_FLUSHES, w.machines);
	job_await_done(JOB);
	moments_end();
	fault_await_end();
	EXPECT(export_holds(is_into ? "v" : "new", &wanted));
}

static void new_volume_plot(void)
{
	replay_plot(false);
}

static void into_plot(void)
{
	replay_plot(true);
}

TEST(a_restore_to_a_time_that_meets_a_fault_at_any_step_gives_that_content)
{
	scenario.options.process_begin = process_begin;
	scenario_sweep(new_volume_plot, KILL | BLACKOUT | REFUSED);
}

TEST(a_restore_into_a_volume_that_meets_a_fault_at_any_step_gives_the_content_of_its_time)
{
	scenario.options.process_begin = process_begin;
	scenario_sweep(into_plot, BLACKOUT | MOVE);
	scenario.is_local = true;
	scenario_sweep(into_plot, POWER_CUT);
	scenario.is_local = false;
}
