/*
 * quiet_month_test.c: a healthy, busy cluster sends no message and misses no ping for a month, with the product's own delays.
 *
 * It begins with a first load. Each day has writes, snapshots that come and go, a backup at night and a check at noon. Each week has a scrub, a
 * replica and a primary that move, and a reboot of every node in maintenance. The wall clock jumps over the idle hours.
 */
#include "doubles/watched.h"

#include <stdio.h>

#define DAYS	     30u
#define VOLUMES	     3u
#define VOLUME_BYTES (4 * MiB)
#define OFF_NS	     (150 * NS_PER_S) /* a server's reboot, and several delays of a channel */
#define PING_GAP_NS                                                                                          \
	(120 * NS_PER_S) /* its period is a minute at most, and another node may have to take over */

static const char *const names[VOLUMES] = {"db", "wal", "web"};

static enum { NO_MISHAP, REBOOT_WITHOUT_MAINTENANCE, TARGET_IS_DOWN } mishap;

static const char *path_of(const char *before, const char *name, const char *after)
{
	static char path[160];
	snprintf(path, sizeof(path), "%s%s%s", before, name, after);
	return path;
}

static void clocks_advance_to(uint32_t hour)
{
	const int64_t now_s = (int64_t)(rt_wall_ns(rt_current()) / NS_PER_S);
	clocks_advance(DAY_S - (now_s - (int64_t)hour * HOUR_S) % DAY_S);
}

static bool is_written(const char *name, uint64_t offset_bytes, uint64_t len_bytes)
{
	machines_for_each (m)
		if (volume_fill(m, name, offset_bytes, len_bytes) == 0)
			return true;
	return false;
}

static void volumes_write(void)
{
	for (size_t i = 0; i < VOLUMES; i++)
		AWAIT(is_written(names[i], world_chance(VOLUME_BYTES / (64 * KiB)) * 64 * KiB, 64 * KiB));
}

static bool all_is_healthy(void)
{
	fiber_sleep(NS_PER_S);
	return shows("/v1/health/cluster", "") && strcmp(replied("health"), "healthy") == 0;
}

static void node_reboot(struct machine *m)
{
	if (mishap != REBOOT_WITHOUT_MAINTENANCE)
		must("PATCH", path_of("/v1/nodes/", m->name, ""), "{\"duty\":\"maintenance\"}");
	fiber_sleep(10 * NS_PER_S);
	machine_shut_down(m);
	AWAIT(!m->rt);
	volumes_write();
	fiber_sleep(OFF_NS);
	machine_start(m);
	AWAIT(m->is_ready);
	must("PATCH", path_of("/v1/nodes/", m->name, ""), "{\"duty\":\"serves\"}");
	AWAIT(all_is_healthy());
}

/* To the pool that has none. */
static void replica_move(const char *name)
{
	char from[32], to[2] = "a";
	must("GET", path_of("/v1/volumes/", name, ""), "%s", "");
	const struct js *replicas = js_get(js_get(scenario.json, "status"), "replicas");
	while (document_element(replicas, "pool", to))
		to[0]++;
	snprintf(from, sizeof(from), "/copies/%s/move", document_text(js_at(replicas, 1), "pool"));
	must("POST", path_of("/v1/volumes/", name, from), "{\"to\":\"%s\"}", to);
	AWAIT(shows(path_of("/v1/volumes/", name, ""), "") &&
	      document_is(document_element(js_get(js_get(scenario.json, "status"), "replicas"), "pool", to),
			  "state", "in-sync"));
}

static void day_pass(uint32_t day)
{
	const char *name = names[day % VOLUMES];
	clocks_advance_to(12);
	must("POST", path_of("/v1/volumes/", name, "/snapshots"), "{\"name\":\"before\"}");
	volumes_write();
	must("DELETE", path_of("/v1/snapshots/", name, "@before"), "%s", "");
	if (day % 7 == 1)
		must("POST", path_of("/v1/volumes/", name, "/scrub"), "{}");
	if (day % 7 == 2) {
		must("POST", path_of("/v1/volumes/", name, "/move"), "{\"node\":\"%s\"}",
		     w.machines[day % 4].name);
		replica_move("web");
	}
	if (day % 7 == 3)
		node_reboot(&w.machines[day / 7]);
	/* Longer than a channel's delay, so that nothing hides behind a jump of the clock. */
	fiber_sleep(80 * NS_PER_S);

	clocks_advance_to(2);
	objects_memory_faults(scenario.store)->is_down = mishap == TARGET_IS_DOWN && day == 1;
	fiber_sleep(80 * NS_PER_S);
}

static void silence_check(void)
{
	if (js_length(heard.events) && mishap == NO_MISHAP)
		fprintf(stderr, "sent: %s\n", js_print(heard.events, true));
	EXPECT(heard.messages == 0);
	EXPECT(heard.ping_gap_ns <= PING_GAP_NS && sim_now_ns(w.sim) <= heard.ping_ns + PING_GAP_NS);
}

static void month_plot(void)
{
	uint64_t starts[4];
	machines_for_each (m)
		starts[m - w.machines] = m->starts;
	channels_add(0);
	target_add();
	for (size_t i = 0; i < VOLUMES; i++) {
		volume_add(names[i], VOLUME_BYTES, "\"replicas\":3,\"min_in_sync\":2");
		AWAIT(is_written(names[i], 0, VOLUME_BYTES));
	}
	must("POST", "/v1/schedules",
	     "{\"name\":\"nightly\",\"action\":\"backup\",\"cron\":\"0 2 * * "
	     "*\",\"all_volumes\":true,\"keep_daily\":7}");
	must("POST", "/v1/schedules",
	     "{\"name\":\"hourly\",\"action\":\"snapshot\",\"cron\":\"0 * * * "
	     "*\",\"all_volumes\":true,\"keep_last\":3}");
	for (uint32_t day = 0; day < DAYS; day++) {
		day_pass(day);
		silence_check();
	}
	/* The month has done its work. */
	must("GET", "/v1/backups?volume=db", "%s", "");
	EXPECT(js_length(js_get(scenario.json, "backups")) == 7);
	machines_for_each (m)
		EXPECT(m->starts > starts[m - w.machines]);
}

static void month_prepare(int what)
{
	mishap = what;
	watched_prepare(
		&(struct world_options){.machine_count = 4, .fail_over_ns = 20 * NS_PER_S, .is_plain = true},
		month_plot);
}

TEST(a_healthy_busy_month_sends_no_message_and_misses_no_ping)
{
	month_prepare(NO_MISHAP);
	scenario_play(watched_plot, 1);
}

TEST(a_month_with_one_mishap_is_not_quiet)
{
	month_prepare(REBOOT_WITHOUT_MAINTENANCE);
	scenario_catch(0, watched_plot, 0, 0, "heard.messages == 0");
	month_prepare(TARGET_IS_DOWN);
	scenario_catch(0, watched_plot, 0, 0, "heard.messages == 0");
}
