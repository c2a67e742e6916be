/*
 * points_sim_test.c: restore points on whole simulated nodes. A client writes all the time, while one thing after another happens to its volume.
 * In the end every point that is offered is restored, and compared with what the volume held at that instant.
 *
 *     is_as_written      a point has all that was acknowledged before its time, and nothing that was begun after it
 *     keeps_its_place    the window has no gap, and no backup was made for it, unless the volume lost writes or space
 *     hidden_count       never more than two hidden snapshots (P4)
 *     is_prompt          without a fault of a node, no write waits or fails (P5)
 *     is_hidden          no list, count or event tells of them
 */
#include "backup/repo/point_format.h"
#include "base/array.h"
#include "base/log.h"
#include "control/api/route.h"
#include "control/backup/point_sender.h"
#include "doubles/scenario.h"
#include "sim/mutant.h"
#include "sim/sim_wall.h"

#include <stdio.h>

#define BLOCKS	     128u
#define EVERY_NS     (5 * NS_PER_S)
#define BUSY_NS	     (200 * NS_PER_MS) /* around each point, in which the client does not pause */
#define PROMPT_NS    (100 * NS_PER_MS)
#define FILL_BYTES   (256 * KiB)
#define MACHINES_ALL 4u
#define SCHEDULE                                                                                             \
	"{\"name\":\"s\",\"action\":\"backup\",\"cron\":\"0 0 29 2 *\",\"volumes\":[\"v\"],\"every_s\":5,"   \
	"\"keep_points_s\":1296000}"

/* The volume may have had it from begun_ns on, and had it at reached_ns. These are wall times. */
struct state {
	uint64_t digest, begun_ns, reached_ns;
};

static struct story {
	struct content content; /* of the last state */
	struct state *states;
	size_t state_count, state_capacity;
	uint32_t block; /* that the last state changes */
	uint32_t names; /* given so far */
	uint64_t backup_count, window_count;
	bool should_write, is_writing, has_fault;
	uint32_t hidden_count;
	bool has_told, was_copied, was_interrupted; /* by the log */
} story;

static uint64_t restored_count;

static uint64_t wall_ns(void)
{
	return rt_wall_ns(rt_current());
}

static struct uuid volume_id(void)
{
	struct uuid id;
	CHECK_OK(uuid_parse(ID(1), &id));
	return id;
}

/* ---- the model ---- */

static uint64_t digest_of(const struct content *c)
{
	return hash_bytes(c->blocks, c->block_count * sizeof(*c->blocks));
}

static struct state *state_last(void)
{
	return &story.states[story.state_count - 1];
}

/* After story.content was changed. */
static void state_begin(uint64_t begun_ns)
{
	ARRAY_MAKE_SPACE(story.states, story.state_count, story.state_capacity);
	story.states[story.state_count++] = (struct state){digest_of(&story.content), begun_ns, UINT64_MAX};
}

static void state_reach(void)
{
	state_last()->reached_ns = wall_ns();
}

/* A point's time is rounded up to the millisecond. */
static bool is_as_written(const struct content *found, uint64_t point_ms)
{
	const uint64_t digest = digest_of(found), point_ns = point_ms * NS_PER_MS;
	for (const struct state *s = story.states; s <= state_last(); s++)
		if (s->digest == digest && s->begun_ns <= point_ns &&
		    (s == state_last() || s[1].reached_ns >= point_ns - NS_PER_MS))
			return true;
	for (const struct state *s = story.states; s <= state_last(); s++)
		if (s->digest == digest)
			printf("the point has what was written from %+lld us to %+lld us\n",
			       (long long)(s->begun_ns - point_ns) / 1000,
			       (long long)(s->reached_ns - point_ns) / 1000);
	return false;
}

/* ---- the client ---- */

static bool is_prompt(int err, uint64_t took_ns)
{
	return story.has_fault || (!err && took_ns < PROMPT_NS);
}

/* One block at a time, and each again until it is acknowledged. */
static int blocks_write(struct engine *e, void *unused)
{
	static _Alignas(RT_IO_ALIGN) uint64_t words[POOL_BLOCK_BYTES / sizeof(uint64_t)];
	(void)unused;
	while (story.should_write || state_last()->reached_ns == UINT64_MAX) {
		if (state_last()->reached_ns != UINT64_MAX) {
			story.block = (uint32_t)world_chance(story.content.block_count);
			story.content.blocks[story.block] =
				world_chance(6) ? (uint32_t)story.state_count << 10 : 0;
			state_begin(wall_ns());
		}
		for (size_t i = 0; i < ARRAY_COUNT(words); i++)
			words[i] = story.content.blocks[story.block];
		const uint64_t at = (uint64_t)story.block * POOL_BLOCK_BYTES, begun_ns = sim_now_ns(w.sim);
		const int err = *words ? engine_write(e, words, at, POOL_BLOCK_BYTES, VOL_FUA)
				       : engine_zero(e, at, POOL_BLOCK_BYTES, VOL_FUA);
		EXPECT(is_prompt(err, sim_now_ns(w.sim) - begun_ns));
		if (err)
			return err;
		state_reach();
		const uint64_t phase_ns = (wall_ns() + BUSY_NS / 4) % EVERY_NS;
		if (phase_ns > BUSY_NS)
			fiber_sleep(u64_min(world_chance(NS_PER_S), EVERY_NS - phase_ns));
	}
	return 0;
}

static void writer_main(void *unused)
{
	for (uint32_t turn = 0; client_run(&w.machines[turn % MACHINES_ALL], "v", blocks_write, unused);
	     turn++)
		fiber_sleep(20 * NS_PER_MS);
	story.is_writing = false;
}

static void writer_start(void)
{
	story.should_write = story.is_writing = true;
	fiber_spawn_big(rt_current(), "writer", writer_main, NULL);
}

static void writer_stop(void)
{
	story.should_write = false;
	AWAIT(!story.is_writing);
}

/* ---- what is watched all the time ---- */

static bool hidden_add(void *count, const struct node_snapshot *s)
{
	*(uint32_t *)count += point_snapshot_name_is(s->info.name);
	return true;
}

static void process_main(void *machine)
{
	struct machine *m = machine;
	const struct uuid id = volume_id();
	while (!m->is_ready)
		fiber_sleep(10 * NS_PER_MS);
	api_schedules_start(m->api, NULL);
	for (;; fiber_sleep(NS_PER_S / 16)) {
		uint32_t hidden_count = 0;
		struct volume_io io;
		struct node_why why;
		if (volume_io_open(m->node, &id, &io, &why) == 0 &&
		    point_snapshots_walk(&io, hidden_add, &hidden_count, &why) == 0)
			story.hidden_count = hidden_count;
		EXPECT(hidden_count <= 2);
	}
}

static void process_begin(struct machine *m)
{
	fiber_spawn_big(m->rt, "watch", process_main, m);
}

static void log_take(void *unused, const struct log_event *event)
{
	(void)unused;
	if (getenv("OXBOW_TELL"))
		printf("%9.3f %s: %s\n", (double)sim_now_ns(w.sim) / NS_PER_S, event->event, event->message);
	story.was_interrupted |= strcmp(event->event, "points.interrupted") == 0;
	story.was_copied |= strcmp(event->event, "revert.started") == 0;
	for (const struct log_field *f = event->fields; f < event->fields + event->field_count; f++)
		story.has_told |= f->type == LOG_FIELD_STR && f->str && strstr(f->str, POINT_SNAPSHOT_PREFIX);
}

static const struct js *listed(const char *path, const char *member)
{
	must("GET", path, "%s", "");
	return js_get(scenario.json, member);
}

static bool is_hidden(void)
{
	const size_t count = js_length(listed(VOLUME "/snapshots", "snapshots"));
	if (story.has_told || strstr(scenario.reply, POINT_SNAPSHOT_PREFIX))
		return false;
	must("GET", VOLUME "?home=true", "%s", "");
	return document_u64(scenario.json, "snapshot_count") == count;
}

/* ---- the target ---- */

static uint64_t time_ms(const struct js *o, const char *member)
{
	uint64_t ns = 0;
	js_time(js_get(o, member), &ns);
	return ns / NS_PER_MS;
}

static const struct js *windows(void)
{
	return listed("/v1/backups?volume=v", "windows");
}

static uint64_t window_end_ms(void)
{
	const struct js *all = windows();
	return js_length(all) ? time_ms(js_at(all, js_length(all) - 1), "last") : 0;
}

static void point_await(void)
{
	const uint64_t now_ms = wall_ns() / NS_PER_MS;
	for (unsigned i = 0; window_end_ms() <= now_ms; i++) {
		EXPECT(i < 200 && "points go on");
		fiber_sleep(NS_PER_S);
	}
}

static bool keeps_its_place(void)
{
	return js_length(windows()) == story.window_count &&
	       js_length(js_get(scenario.json, "backups")) == story.backup_count;
}

/* One backup may begin a new window. */
static void place_may_be_lost(void)
{
	point_await();
	const size_t count = js_length(windows()), backup_count = js_length(js_get(scenario.json, "backups"));
	story.window_count += count > story.window_count;
	story.backup_count += backup_count > story.backup_count;
}

static void job_follow(void)
{
	char id[UUID_TEXT_LEN + 1];
	snprintf(id, sizeof(id), "%s", replied("id"));
	job_await_done(id);
}

static const char *time_text(uint64_t ms)
{
	static char text[40];
	struct js *o = js_object();
	js_set_time(o, "at", ms * NS_PER_MS);
	snprintf(text, sizeof(text), "%s", document_text(o, "at"));
	js_free(o);
	return text;
}

/* Returns the time of the point that was chosen. */
static uint64_t point_restore(uint64_t at_ms, struct content *found)
{
	AWAIT(call(w.machines, "POST", "/v1/backups/v/restore",
		   "{\"name\":\"r\",\"pool\":\"a\",\"at\":\"%s\"}", time_text(at_ms)) != 503);
	EXPECT(*replied("id") && "it is restored");
	job_follow();
	const uint64_t point_ms = time_ms(js_get(scenario.json, "spec"), "point");
	AWAIT(client_run(w.machines, "r", content_read, found) == 0);
	EXPECT(call(w.machines, "DELETE", "/v1/volumes/r?purge=true", "%s", "") < 300);
	return point_ms;
}

static void point_check(uint64_t at_ms)
{
	struct content found;
	const uint64_t point_ms = point_restore(at_ms, &found);
	EXPECT(point_ms && point_ms <= at_ms);
	EXPECT(is_as_written(&found, point_ms));
	restored_count++;
}

/* By the names in the target, so that it also tries the times of points that no chain reaches. */
static void points_check(void)
{
	struct js *all = js_copy(windows());
	uint64_t *times_ms = NULL;
	size_t count = 0, capacity = 0, checked = 0, offered = 0;
	for (size_t i = 0; i < objects_memory_count(scenario.store); i++) {
		const char *name = strstr(objects_memory_name(scenario.store, i), "/points/");
		struct point_name parsed;
		ARRAY_MAKE_SPACE(times_ms, count, capacity);
		if (name && point_name_parse(name + strlen("/points/"), &parsed))
			times_ms[count++] = parsed.place;
	}
	for (size_t k = 0; k < js_length(all); k++) {
		const uint64_t first_ms = time_ms(js_at(all, k), "first");
		offered += document_u64(js_at(all, k), "point_count");
		point_check(first_ms);
		for (size_t i = 0; i < count; i++) {
			if (times_ms[i] < first_ms || times_ms[i] > time_ms(js_at(all, k), "last"))
				continue;
			point_check(times_ms[i]);
			checked++;
		}
	}
	EXPECT(offered && checked >= offered);
	free(times_ms);
	js_free(all);
}

/* ---- what happens ---- */

static struct machine *primary(void)
{
	const struct uuid id = volume_id();
	const struct fact_volume *f = facts_volume(node_facts(w.machines->node), &id);
	machines_for_each (m)
		if (f && uuid_equal(&f->home_id, node_id(m->node)))
			return m;
	return w.machines;
}

/* Of v's replicas, with that role. NULL: any. */
static uint32_t replica_count(const char *role, const struct machine *on)
{
	const struct js *copies = js_get(listed(VOLUME "?home=true", "mirror"), "copies");
	uint32_t count = 0;
	for (size_t i = 0; i < js_length(copies); i++)
		count += (!role || document_is(js_at(copies, i), "role", role)) &&
			 (!on || document_is(js_at(copies, i), "pool", on->name));
	return count;
}

static void health_await(void)
{
	AWAIT(scenario.is_local || (replica_count("member", NULL) == 3 && replica_count(NULL, NULL) == 3));
}

/* Mostly while a point is being made. */
static void moment_await(void)
{
	fiber_sleep(EVERY_NS - wall_ns() % EVERY_NS +
		    world_chance(world_chance(4) ? (NS_PER_MS << world_chance(10)) : EVERY_NS));
}

static void node_fails(void)
{
	static const enum fault faults[] = {RESTART, KILL,	   POWER_CUT, BLACKOUT,
					    PAUSE,   NO_METASTORE, CUT,	      FLAKY_METASTORE};
	struct machine *victim = world_chance(3) ? primary() : &w.machines[world_chance(MACHINES_ALL)];
	moment_await();
	story.has_fault = true;
	fault_inject(faults[world_chance(ARRAY_COUNT(faults))], victim);
	fault_await_end();
	fiber_sleep(2 * FAIL_OVER_NS); /* heartbeats that were lost can still cause one */
}

static void primary_moves(void)
{
	point_await(); /* so that it stands on a hidden snapshot */
	story.has_fault = true;
	moment_await();
	must("POST", VOLUME "/move", "{\"node\":\"%s\"}",
	     w.machines[(primary() - w.machines + 1) % MACHINES_ALL].name);
}

/* So slowly that its snapshots are replaced several times meanwhile. */
static void replica_is_rebuilt(void)
{
	struct machine *from = NULL, *to = NULL;
	char path[100];
	machines_for_each (m) {
		EXPECT(call(m, "PUT", "/v1/jobs/rate", "{\"bytes_per_s\":32768}") < 300);
		if (!replica_count(NULL, m))
			to = m;
		else if (!from || world_chance(2))
			from = m;
	}
	story.has_fault = true;
	snprintf(path, sizeof(path), VOLUME "/copies/%s", to->name);
	must("PUT", path, "%s", "");
	AWAIT(replica_count("member", to));
	snprintf(path, sizeof(path), VOLUME "/copies/%s", from->name);
	must("DELETE", path, "%s", "");
	machines_for_each (m)
		EXPECT(call(m, "PUT", "/v1/jobs/rate", "{\"bytes_per_s\":0}") < 300);
}

static void volume_grows(void)
{
	writer_stop();
	story.content.block_count += 16;
	state_begin(wall_ns());
	must("PATCH", VOLUME, "{\"size_bytes\":%u}", story.content.block_count * POOL_BLOCK_BYTES);
	state_reach();
	writer_start();
}

static void target_falters(void)
{
	struct objects_faults *faults = objects_memory_faults(scenario.store);
	faults->refuse_one_in = faults->lose_reply_one_in = faults->late_one_in = 12;
	fiber_sleep(6 * EVERY_NS);
	faults->refuse_one_in = faults->lose_reply_one_in = faults->late_one_in = 0;
}

/* Nodes cannot be simulated for so long in every seed, so the clocks jump over most of it. */
static void target_is_gone_for_a_day(void)
{
	struct objects_faults *faults = objects_memory_faults(scenario.store);
	moment_await();
	*(world_chance(2) ? &faults->is_down : &faults->is_silent) = true;
	fiber_sleep(60 * NS_PER_S);
	const uint64_t later_ns = wall_ns() + 86400 * NS_PER_S;
	sim_node_set_wall(w.host, later_ns);
	machines_for_each (m)
		sim_node_set_wall(m->sim_node, later_ns);
	fiber_sleep(30 * NS_PER_S);
	if (world_chance(2))
		node_fails();
	faults->is_down = faults->is_silent = false;
	/* The chain goes on without a backup. But a window is by one clock, so a step that the sender has seen begins another. */
	point_await();
	story.window_count += js_length(windows()) > story.window_count;
}

static void user_backs_up(void)
{
	moment_await();
	must("POST", VOLUME "/backups", "{\"name\":\"b%u\"}", ++story.names);
	job_follow();
	story.backup_count++;
}

/* Without the writer. */
static void snapshot_take(const char *name)
{
	must("POST", VOLUME "/snapshots", "{\"name\":\"%s\"}", name);
}

static void snapshot_drop(const char *name)
{
	char path[100];
	snprintf(path, sizeof(path), "/v1/snapshots/v@%s", name);
	must("DELETE", path, "%s", "");
}

static void snapshot_is_cloned_and_deleted(void)
{
	snapshot_take("neighbour");
	moment_await();
	must("POST", "/v1/snapshots/v@neighbour/clone", "{\"name\":\"clone\"}");
	point_await();
	must("DELETE", "/v1/volumes/clone?purge=true", "%s", "");
	moment_await();
	AWAIT(!shows("/v1/volumes", "\"clone\""));
	snapshot_drop("neighbour");
}

static void revert(bool is_latest)
{
	writer_stop();
	const struct content before = story.content;
	snapshot_take("before");
	writer_start();
	point_await();
	if (!is_latest)
		snapshot_take("later");
	point_await();
	moment_await();
	writer_stop();
	story.content = before;
	state_begin(wall_ns());
	story.was_copied = false;
	must("POST", world_chance(2) ? VOLUME "/revert" : VOLUME "/revert?purge=true",
	     "{\"snapshot\":\"before\"}");
	const bool is_instant = !story.was_copied;
	EXPECT(is_instant == (is_latest || scenario.is_local));
	AWAIT(shows(VOLUME "?home=true", "\"open_count\":0") && !shows("/v1/jobs", "\"revert\""));
	state_reach();
	EXPECT(export_holds("v", &before));
	writer_start();
	point_await();
	snapshot_drop("before");
	if (!is_latest)
		snapshot_drop("later");
}

static void volume_is_reverted(void)
{
	revert(true);
}

static void volume_is_reverted_further(void)
{
	revert(false);
}

static void volume_is_restored_in_place(void)
{
	struct content found;
	point_await();
	const uint64_t at_ms = window_end_ms();
	point_restore(at_ms, &found);
	moment_await();
	writer_stop();
	story.content = found;
	state_begin(wall_ns());
	must("POST", VOLUME "/restore", "{\"backup\":\"v\",\"at\":\"%s\"}", time_text(at_ms));
	job_follow();
	state_reach();
	writer_start();
}

/* One replica misses some points, and is then made the only one. */
static void volume_is_salvaged(void)
{
	struct machine *stale = NULL, *without = NULL;
	machines_for_each (m)
		*(replica_count(NULL, m) ? &stale : &without) = m;
	story.has_fault = true;
	must("POST", VOLUME "/move", "{\"node\":\"%s\"}", without->name);
	machine_kill(stale, 0);
	fiber_sleep(3 * EVERY_NS);
	writer_stop();
	const uint64_t begun_ns = wall_ns();
	machines_for_each (m)
		if (m != without)
			machine_kill(m, 0);
	machine_start(stale);
	AWAIT(call(without, "POST", VOLUME "/salvage", "{\"pool\":\"%s\",\"accept_loss\":true}",
		   stale->name) == 200);
	client_insist("v", content_read, &story.content);
	state_begin(begun_ns);
	state_reach();
	machines_for_each (m)
		if (!m->rt)
			machine_start(m);
	fault_await_end();
	writer_start();
	place_may_be_lost();
}

static int filler_extend(struct engine *e, void *offset_bytes)
{
	static _Alignas(RT_IO_ALIGN) uint8_t data[FILL_BYTES];
	memset(data, 1, sizeof(data));
	*(uint64_t *)offset_bytes += FILL_BYTES;
	return engine_write(e, data, *(uint64_t *)offset_bytes - FILL_BYTES, FILL_BYTES, VOL_FUA);
}

static bool is_low(struct machine *m)
{
	char path[32];
	snprintf(path, sizeof(path), "/v1/pools/%s", m->name);
	EXPECT(call(m, "GET", path, "%s", "") == 200);
	const struct js *space = js_get(scenario.json, "space");
	return document_u64(space, "free_bytes") < document_u64(space, "total_bytes") / 17;
}

/* Also while the sender waits for the target. */
static void pool_runs_low(void)
{
	struct machine *m = w.machines;
	uint64_t offset_bytes = 0;
	while (!scenario.is_local && (!replica_count("member", m) || world_chance(2)))
		m = &w.machines[world_chance(MACHINES_ALL)];
	AWAIT(call(m, "POST", "/v1/volumes", "{\"name\":\"filler\",\"pool\":\"%s\",\"size_bytes\":%llu}",
		   m->name, (unsigned long long)DISK_BYTES) /
		      100 ==
	      2);
	objects_memory_faults(scenario.store)->is_silent = world_chance(2);
	fiber_sleep(EVERY_NS);
	while (!is_low(m))
		EXPECT(client_run(m, "filler", filler_extend, &offset_bytes) == 0);
	fiber_sleep(EVERY_NS);
	for (int i = 0; i < 80; i++, fiber_sleep(NS_PER_S / 4))
		EXPECT(story.hidden_count == 0);
	objects_memory_faults(scenario.store)->is_silent = false;
	fiber_sleep(4 * EVERY_NS);
	EXPECT(story.hidden_count == 0 && keeps_its_place());
	EXPECT(call(m, "DELETE", "/v1/volumes/filler?purge=true", "%s", "") < 300);
	place_may_be_lost();
}

#define ACT(name) #name, name
static const struct act {
	const char *name;
	void (*run)(void);
	bool needs_replicas;
} acts[] = {{ACT(node_fails)},
	    {ACT(node_fails)},
	    {ACT(node_fails)},
	    {ACT(primary_moves), true},
	    {ACT(replica_is_rebuilt), true},
	    {ACT(volume_grows)},
	    {ACT(target_falters)},
	    {ACT(target_is_gone_for_a_day)},
	    {ACT(user_backs_up)},
	    {ACT(snapshot_is_cloned_and_deleted)},
	    {ACT(volume_is_reverted)},
	    {ACT(volume_is_reverted_further)},
	    {ACT(volume_is_restored_in_place)},
	    {ACT(volume_is_salvaged), true},
	    {ACT(pool_runs_low)}};

/* ---- the plots ---- */

static void story_begin(void)
{
	free(story.states);
	story = (struct story){.backup_count = 1, .window_count = 1};
	log_sink_set(log_take, NULL, LOG_LEVEL_INFO);
	sim_net_faults(w.sim)->latency_max_ns = NS_PER_MS;
	machines_for_each (m)
		sim_disk_faults(sim_disk_find(m->sim_node, WORLD_DISK_PATH))->latency_max_ns = NS_PER_MS;
	volume_make(BLOCKS * POOL_BLOCK_BYTES);
	content_set(&story.content, 0, BLOCKS, 1000);
	content_write("v", &story.content);
	state_begin(0);
	state_reach();
	must("POST", "/v1/targets", "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"encrypt\":false}");
	must("POST", "/v1/schedules", SCHEDULE);
	writer_start();
	point_await();
}

static void act_play(const struct act *act)
{
	if (act->needs_replicas && scenario.is_local)
		return;
	if (getenv("OXBOW_TELL"))
		printf("---- %s\n", act->name);
	act->run();
	health_await();
	point_await();
	const size_t count = story.state_count;
	AWAIT(story.state_count > count + 1);
	story.has_fault = false;
	EXPECT(keeps_its_place());
	EXPECT(is_hidden());
}

static void life_plot(void)
{
	const struct act *order[ARRAY_COUNT(acts)];
	story_begin();
	for (size_t i = 0; i < ARRAY_COUNT(acts); i++) {
		const size_t k = world_chance(i + 1);
		order[i] = k < i ? order[k] : NULL;
		order[k] = &acts[i];
	}
	for (size_t i = 0; i < ARRAY_COUNT(acts); i++)
		act_play(order[i]);
	writer_stop();
	points_check();
}

/* ---- the hidden snapshots among the other features ---- */

static bool export_add(void *count, const struct engine_export *e)
{
	*(uint32_t *)count += strstr(e->name, "@" POINT_SNAPSHOT_PREFIX) != NULL;
	return true;
}

struct hidden_look {
	struct machine *m;
	struct snapshot_info found;
	uint32_t export_count;
};

static bool hidden_note(void *found, const struct node_snapshot *s)
{
	if (point_snapshot_name_is(s->info.name))
		*(struct snapshot_info *)found = s->info;
	return true;
}

static int hidden_find(struct engine *e, void *ctx)
{
	struct hidden_look *look = ctx;
	const struct uuid id = volume_id();
	struct volume_io io;
	struct node_why why;
	(void)e;
	engines_walk(look->m->engines, export_add, &look->export_count);
	return volume_io_open(look->m->node, &id, &io, &why)
		       ?: point_snapshots_walk(&io, hidden_note, &look->found, &why);
}

/* Leaves two, which stay. */
static void target_stop(void)
{
	objects_memory_faults(scenario.store)->is_down = true;
	fiber_sleep(3 * EVERY_NS);
	EXPECT(story.hidden_count == 2);
}

static void names_plot(void)
{
	struct hidden_look look = {w.machines};
	char path[160], id[UUID_TEXT_LEN + 1], kept_id[UUID_TEXT_LEN + 1];
	story_begin();
	point_await();
	target_stop();
	EXPECT(client_run(look.m, "v", hidden_find, &look) == 0 && *look.found.name && !look.export_count);
	const char *const refs[] = {look.found.name, uuid_format(&look.found.id, id)};
	for (size_t i = 0; i < ARRAY_COUNT(refs); i++) {
		snprintf(path, sizeof(path), "/v1/snapshots/v@%s", refs[i]);
		EXPECT(call(look.m, "GET", path, "%s", "") == 404);
		EXPECT(call(look.m, "PATCH", path, "{\"name\":\"mine\"}") == 404);
		EXPECT(call(look.m, "DELETE", path, "%s", "") == 404);
		snprintf(path, sizeof(path), "/v1/snapshots/v@%s/clone", refs[i]);
		EXPECT(call(look.m, "POST", path, "{\"name\":\"mine\"}") == 404);
		snprintf(path, sizeof(path), "v@%s", refs[i]);
		EXPECT(client_run(look.m, path, hidden_find, &look) == OXE_NOENT);
	}
	EXPECT(call(look.m, "POST", VOLUME "/snapshots", "{\"name\":\"%s\"}", look.found.name) == 400);

	/* Only the backup's snapshot counts. A person's may have the prefix. */
	EXPECT(call(look.m, "GET", "/v1/pools/a", "%s", "") == 200 &&
	       strstr(scenario.reply, "\"snapshot_count\":1"));
	snprintf(kept_id, sizeof(kept_id), "%s",
		 document_text(js_at(listed(VOLUME "/snapshots", "snapshots"), 0), "id"));
	must("PATCH", VOLUME "/snapshot-cap", "{\"max_count\":2}");
	snapshot_take(POINT_SNAPSHOT_PREFIX "0123456789abcdef.0123456789abcdef");
	EXPECT(strcmp(replied("parent_id"), kept_id) == 0);
	EXPECT(call(look.m, "PATCH",
		    "/v1/snapshots/v@" POINT_SNAPSHOT_PREFIX "0123456789abcdef.0123456789abcdef",
		    "{\"name\":\"%s\"}", look.found.name) == 400);
	must("DELETE", "/v1/schedules/s", "%s", "");
	AWAIT(story.hidden_count == 0);
	EXPECT(js_length(listed(VOLUME "/snapshots", "snapshots")) == 2);
	writer_stop();
}

/* Without other snapshots, nearly all of the volume lies in a hidden one, which is merged again and again. */
static void space_plot(void)
{
	char name[POOL_NAME_MAX + 1];
	story_begin();
	point_await();
	point_await();
	snprintf(name, sizeof(name), "%s",
		 document_text(js_at(listed(VOLUME "/snapshots", "snapshots"), 0), "name"));
	snapshot_drop(name);
	AWAIT(js_length(listed("/v1/jobs", "jobs")) == 0);
	must("POST", VOLUME "/scrub", "%s", "");
	AWAIT(js_length(listed("/v1/jobs", "jobs")) == 0);
	for (const uint64_t until_ns = wall_ns() + 2 * EVERY_NS; wall_ns() < until_ns;
	     fiber_sleep(wall_ns() % EVERY_NS < NS_PER_S / 2 ? NS_PER_MS : NS_PER_S / 16)) {
		EXPECT(js_length(listed("/v1/jobs", "jobs")) == 0);
		EXPECT(call(w.machines, "GET", VOLUME, "%s", "") == 200);
		EXPECT(document_u64(scenario.json, "head_bytes") == document_u64(scenario.json, "own_bytes"));
	}
	EXPECT(keeps_its_place());
	writer_stop();
}

static void unwanted_plot(void)
{
	story_begin();
	point_await();
	writer_stop();
	target_stop();
	machine_kill(w.machines, 0);
	AWAIT(call(&w.machines[1], "DELETE", "/v1/schedules/s", "%s", "") / 100 == 2);
	fiber_sleep(scenario.variant ? FAULT_NS : 0);
	machine_start(w.machines);
	AWAIT(story.hidden_count == 0);
}

/* The sender is reading a slow disk at that moment. */
static void deletion_plot(void)
{
	story_begin();
	must("PATCH", "/v1/cluster/settings", "{\"trash_s\":3600}");
	for (uint64_t delay_ms = 0; delay_ms < 400; delay_ms += 40) {
		point_await();
		writer_stop();
		sim_disk_faults(sim_disk_find(w.machines->sim_node, WORLD_DISK_PATH))->latency_max_ns =
			30 * NS_PER_MS;
		story.has_fault = true;
		fiber_sleep(EVERY_NS - wall_ns() % EVERY_NS + delay_ms * NS_PER_MS);
		EXPECT(call(primary(), "DELETE", VOLUME, "%s", "") / 100 == 2);
		AWAIT(shows("/v1/trash", "\"snapshot_count\":1"));
		char path[80];
		snprintf(path, sizeof(path), "/v1/trash/%s/undelete",
			 document_text(js_at(js_get(scenario.json, "entries"), 0), "id"));
		must("POST", path, "%s", "");
		writer_start();
	}
	point_await();
	writer_stop();
	points_check();
}

/* The hidden snapshot that the rebuild is copying has nearly all the data, and is deleted again and again. */
static void slow_rebuild_plot(void)
{
	const uint32_t rate_bytes = 32 * KiB;
	char name[POOL_NAME_MAX + 1];
	story_begin();
	writer_stop();
	content_set(&story.content, 0, CONTENT_BLOCKS_MAX, 2000);
	must("PATCH", "/v1/schedules/s", "{\"is_paused\":true}");
	AWAIT(story.hidden_count == 0);
	state_begin(wall_ns());
	content_write("v", &story.content);
	state_reach();
	must("PATCH", "/v1/schedules/s", "{\"is_paused\":false}");
	writer_start();
	place_may_be_lost();
	point_await();
	snprintf(name, sizeof(name), "%s",
		 document_text(js_at(listed(VOLUME "/snapshots", "snapshots"), 0), "name"));
	snapshot_drop(name);
	machines_for_each (m)
		EXPECT(call(m, "PUT", "/v1/jobs/rate", "{\"bytes_per_s\":%u}", rate_bytes) < 300);
	const uint64_t begun_ns = wall_ns();
	story.has_fault = true;
	must("PUT", VOLUME "/copies/d", "%s", "");
	AWAIT(replica_count("member", NULL) == 4);
	printf("rebuilt in %llu s\n", (unsigned long long)((wall_ns() - begun_ns) / NS_PER_S));
	EXPECT((wall_ns() - begun_ns) / NS_PER_S < 2 * CONTENT_BLOCKS_MAX * POOL_BLOCK_BYTES / rate_bytes);
	machines_for_each (m)
		EXPECT(call(m, "PUT", "/v1/jobs/rate", "{\"bytes_per_s\":0}") < 300);
	for (const char *pool = "abc"; *pool; pool++) {
		char path[100];
		snprintf(path, sizeof(path), VOLUME "/copies/%c", *pool);
		must("DELETE", path, "%s", "");
	}
	point_await();
	writer_stop();
	EXPECT(keeps_its_place() && is_hidden() && export_holds("v", &story.content));
	point_check(window_end_ms());
}

static void adoption_plot(void)
{
	story_begin();
	moment_await();
	story.has_fault = true;
	must("PUT", VOLUME "/copies/b", "%s", "");
	AWAIT(replica_count("member", NULL) == 2);
	point_await();
	writer_stop();
	EXPECT(keeps_its_place() && is_hidden());
	points_check();
}

static int volume_overwrite(struct engine *e, void *unused)
{
	(void)unused;
	for (uint64_t at = 0; at < engine_info(e)->size_bytes;)
		EXPECT(filler_extend(e, &at) == 0 && "no write fails");
	return 0;
}

/* In variant 1 the pool that fills is not the primary's. */
static void no_metastore_plot(void)
{
	story_begin();
	writer_stop();
	must("PATCH", VOLUME, "{\"size_bytes\":%llu}", (scenario.variant ? 30ull : 50ull) * MiB);
	if (scenario.variant) {
		struct machine *m = &w.machines[!scenario.is_local];
		EXPECT(call(m, "POST", "/v1/volumes",
			    "{\"name\":\"other\",\"size_bytes\":%llu,\"pool\":\"%s\"}", 40ull * MiB,
			    m->name) < 300);
		EXPECT(client_run(m, "other", volume_overwrite, NULL) == 0);
	}
	client_insist("v", volume_overwrite, NULL);
	point_await();
	machines_for_each (m) {
		m->is_cut_from_metastore = true;
		machine_faults_set(m);
	}
	AWAIT(!node_meta_is_usable(w.machines->node));
	EXPECT(story.hidden_count > 0);
	EXPECT(client_run(w.machines, "v", volume_overwrite, NULL) == 0 && story.hidden_count == 0);
}

/* The pool has no space for both. The client, of v or of a local or a replicated neighbour, is faster than the pool's record. */
static void overwrite_plot(void)
{
	struct objects_faults *faults = objects_memory_faults(scenario.store);
	story_begin();
	writer_stop();
	must("PATCH", VOLUME, "{\"size_bytes\":%llu}", (scenario.variant ? 30ull : 50ull) * MiB);
	client_insist("v", volume_overwrite, NULL);
	point_await();
	faults->is_silent = true;
	client_insist("v", filler_extend, &(uint64_t){0});
	fiber_sleep(EVERY_NS + NS_PER_S / 2 - wall_ns() % EVERY_NS); /* the sender waits for the target */
	client_insist("v", volume_overwrite, NULL);
	if (scenario.variant) {
		must("POST", "/v1/volumes", "{\"name\":\"other\",\"size_bytes\":%llu,%s}", 40ull * MiB,
		     scenario.variant == 1 ? "\"pool\":\"a\"" : "\"copies\":\"a,b,c\"");
		EXPECT(story.hidden_count > 0);
		client_insist("other", volume_overwrite, NULL);
	}
	EXPECT(story.hidden_count == 0);
}

/* ---- the tests ---- */

static void options_set(bool is_local)
{
	scenario.options =
		(struct world_options){.machine_count = MACHINES_ALL, .process_begin = process_begin};
	scenario.is_local = is_local;
}

TEST(each_point_of_a_replicated_volume_is_what_it_held_then)
{
	options_set(false);
	scenario_play(life_plot, 1);
	printf("%llu points restored\n", (unsigned long long)restored_count);
}

TEST(each_point_of_a_local_volume_is_what_it_held_then)
{
	options_set(true);
	scenario_play(life_plot, 1);
	printf("%llu points restored\n", (unsigned long long)restored_count);
}

static void both_kinds_play(void (*plot)(void), uint32_t variants)
{
	for (int is_local = 0; is_local < 2; is_local++) {
		options_set(is_local);
		scenario_play(plot, variants);
	}
}

TEST(no_name_or_id_reaches_a_hidden_snapshot_and_one_that_only_looks_like_it_stays)
{
	both_kinds_play(names_plot, 1);
}

TEST(hidden_snapshots_show_no_job_and_their_space_is_the_volumes_own)
{
	both_kinds_play(space_plot, 1);
}

TEST(those_of_a_schedule_that_was_deleted_while_the_node_was_down_are_removed)
{
	both_kinds_play(unwanted_plot, 2);
}

TEST(a_volume_goes_to_the_trash_at_any_moment_of_a_point)
{
	both_kinds_play(deletion_plot, 1);
}

TEST(a_local_volume_keeps_its_place_when_it_gets_replicas)
{
	options_set(true);
	scenario_play(adoption_plot, 1);
}

TEST(a_slow_rebuild_ends_although_the_snapshots_are_replaced_all_the_time)
{
	options_set(false);
	scenario_play(slow_rebuild_plot, 1);
}

TEST(a_write_that_needs_the_space_of_hidden_snapshots_gets_it)
{
	both_kinds_play(overwrite_plot, 3);
}

TEST(a_write_gets_that_space_without_the_metastore_too)
{
	both_kinds_play(no_metastore_plot, 2);
}

static void moves_plot(void)
{
	story_begin();
	for (int i = 0; i < 30; i++)
		primary_moves();
	point_await();
	EXPECT(!story.was_interrupted);
	target_stop();
	AWAIT(story.was_interrupted);
	writer_stop();
}

TEST(a_move_of_the_primary_is_no_interruption_to_warn_of)
{
	options_set(false);
	scenario_play(moves_plot, 1);
}

static void act_plot(void)
{
	story_begin();
	act_play(&acts[scenario.variant]);
	writer_stop();
	points_check();
}

static uint32_t act_index(void (*run)(void))
{
	uint32_t i = 0;
	while (acts[i].run != run)
		i++;
	return i;
}

TEST(each_planted_bug_is_caught_by_the_check_that_is_there_for_it)
{
	options_set(false);
	scenario_catch(POINT_MUTANT_ZEROES_LEFT_OUT, act_plot, act_index(snapshot_is_cloned_and_deleted), 0,
		       "is_as_written");
	scenario_catch(POINT_MUTANT_DATED_EARLY, act_plot, act_index(snapshot_is_cloned_and_deleted), 0,
		       "is_as_written");
	scenario_catch(POINT_MUTANT_REVERT_UNDOES_NOTHING, act_plot, act_index(volume_is_reverted), 0,
		       "is_as_written");
	scenario_catch(POINT_MUTANT_POSITION_NOT_SOUGHT, act_plot, act_index(primary_moves), 0,
		       "keeps_its_place");
	scenario_catch(POINT_MUTANT_SNAPSHOTS_PILE_UP, act_plot, act_index(target_is_gone_for_a_day), 0,
		       "hidden_count <= 2");
	scenario_catch(POINT_MUTANT_LOW_POOL_UNNOTICED, overwrite_plot, 0, 0, "no write fails");
}
