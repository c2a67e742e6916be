/*
 * scene.c: a full, busy volume with a day of snapshots on three simulated nodes, and the events that happen to it.
 *
 *     terabytes_scene SCALE EVENT...      SCALE is the JSON of scale.py. Prints a line of JSON for each event
 *
 * The scene is built once. Each event happens in a fork of it, so none depends on another. daemons.py does the same with real daemons.
 */
#include "database.h"
#include "meters.h"

#include "backup/objects/objects_memory.h"
#include "base/log.h"
#include "control/context/node_impl.h"
#include "control/pool/pools.h"
#include "control/record/document.h"
#include "control/volume/replicated/replicated.h"
#include "sim/nodes/nodes_world.h"

#include <err.h>
#include <inttypes.h>
#include <malloc.h>
#include <stdarg.h>
#include <sys/wait.h>
#include <unistd.h>

#define VOLUME	  "/v1/volumes/db"
#define REPLICAS  3u
#define SAMPLE_NS (5 * NS_PER_MS)
#define POLL_NS	  (100 * NS_PER_MS)
#define CALL_NS	  (3600 * NS_PER_S)

#define POINT_EVERY_S	   10u
#define TARGET_DISTANCE_NS (30 * NS_PER_MS)

static struct {
	struct js *scale;
	struct objects_memory *target;
	struct uuid volume_id;
	uint64_t snapshots, backups_due, backups_done;
	bool skips_backups;
} scene;

struct counts {
	uint64_t ns, pages, read_bytes, written_bytes, sent_bytes;
};

/* Of the event of this process. */
static struct {
	struct js *report;
	struct counts before;
	uint64_t deadline_ns, degraded_ns, offline_ns, space_bytes, memory_bytes, layers, backed_up_bytes;
} event;

static uint64_t scale(const char *field)
{
	assert(js_get(scene.scale, field));
	return document_u64(scene.scale, field);
}

static uint64_t now_ns(void)
{
	return sim_now_ns(w.sim);
}

/* ---- looking on ---- */

static struct machine *primary_find(struct mirror_status *status)
{
	machines_for_each (m) {
		const struct replicated *volume = m->rt ? replicated_find(m->node, &scene.volume_id) : NULL;
		if (!volume || !volume->mirror)
			continue;
		mirror_status(volume->mirror, status);
		if (status->has_served && !status->was_fenced)
			return m;
	}
	return NULL;
}

static bool has_in_sync(uint32_t count)
{
	struct mirror_status s;
	if (!primary_find(&s))
		return false;
	for (uint32_t i = 0; i < s.copy_count; i++)
		count -= s.copies[i].role == VIEW_MEMBER && s.copies[i].session == MIRROR_OPEN;
	return count == 0 && s.unsettled_count == 0;
}

static bool is_recovering(void)
{
	struct mirror_status s;
	if (!primary_find(&s))
		return false;
	for (uint32_t i = 0; i < s.copy_count; i++)
		if (s.copies[i].role == VIEW_JOINING)
			return true;
	return s.unsettled_count > 0;
}

static struct counts counts_now(void)
{
	struct counts c = {.ns = now_ns(), .pages = database.pages};
	machines_for_each (m) {
		const struct sim_disk_counts *disk =
			sim_disk_counts(sim_disk_find(m->sim_node, w.options.pool_path));
		c.read_bytes += disk->read_bytes;
		c.written_bytes += disk->written_bytes;
		c.sent_bytes += sim_net_sent_bytes(m->sim_node);
	}
	return c;
}

static void peaks_note(void)
{
	for (size_t i = 0, len_bytes;
	     scene.backups_done < scene.backups_due && i < objects_memory_count(scene.target); i++)
		meters_heap_disown(
			objects_memory_peek(scene.target, objects_memory_name(scene.target, i), &len_bytes));
	event.memory_bytes = u64_max(event.memory_bytes, meters_heap_bytes());
	machines_for_each (m) {
		struct pool_stats stats;
		if (!m->rt || !m->is_ready)
			continue;
		const struct node_pool *own = list_first(&m->node->pools->list, struct node_pool, link);
		if (!own->pool)
			continue;
		pool_stats(own->pool, &stats);
		event.space_bytes = u64_max(event.space_bytes, stats.total_bytes - stats.free_bytes);
		event.layers = u64_max(event.layers, stats.layer_count);
	}
}

static void report_print(bool has_ended)
{
	const struct counts now = counts_now();
	js_set_bool(event.report, "has_ended", has_ended);
	js_set_u64(event.report, "took_ns", now.ns - event.before.ns);
	js_set_u64(event.report, "wait_ns", database_longest_wait_ns());
	js_set_u64(event.report, "degraded_ns", event.degraded_ns);
	js_set_u64(event.report, "offline_ns", event.offline_ns);
	js_set_u64(event.report, "pages", now.pages - event.before.pages);
	js_set_u64(event.report, "refusals", database.refusals);
	js_set_u64(event.report, "read_bytes", now.read_bytes - event.before.read_bytes);
	js_set_u64(event.report, "written_bytes", now.written_bytes - event.before.written_bytes);
	js_set_u64(event.report, "sent_bytes", now.sent_bytes - event.before.sent_bytes);
	js_set_u64(event.report, "space_bytes", event.space_bytes);
	js_set_u64(event.report, "memory_bytes", event.memory_bytes);
	js_set_u64(event.report, "backed_up_bytes", event.backed_up_bytes);
	js_set_u64(event.report, "layers", event.layers);
	js_set(event.report, "fibers", meters_fibers_take());
	char *text = js_print(event.report, false);
	puts(text);
	fflush(stdout);
	free(text);
}

static void sampler_main(void *arg)
{
	(void)arg;
	for (; now_ns() < event.deadline_ns; fiber_sleep(SAMPLE_NS)) {
		peaks_note();
		if (has_in_sync(REPLICAS))
			continue;
		event.degraded_ns += SAMPLE_NS;
		event.offline_ns += is_recovering() ? 0 : SAMPLE_NS;
	}
	report_print(false);
	exit(0);
}

static void log_print(void *ctx, const struct log_event *e)
{
	char line[600];
	const char *name = "-";
	(void)ctx;
	machines_for_each (m)
		if (rt_current() && m->rt == rt_control(rt_current()))
			name = m->name;
	log_format_text(e, line, sizeof(line));
	fprintf(stderr, "%10.3f %s %s\n", (double)now_ns() / NS_PER_S, name, line);
}

/* ---- the operator ---- */

/* Asks the primary until it succeeds. The caller frees the reply. */
OX_PRINTF(3, 4) static struct js *call(const char *method, const char *path, const char *format, ...)
{
	char body[200], *text;
	struct mirror_status ignored;
	va_list args;
	va_start(args, format);
	vsnprintf(body, sizeof(body), format, args);
	va_end(args);
	for (bool is_repeat = false;; is_repeat = true, fiber_sleep(POLL_NS)) {
		struct machine *m = uuid_is_nil(&scene.volume_id) ? w.machines : primary_find(&ignored);
		if (!m)
			continue;
		const int status =
			world_call_end(world_call_begin(m, method, path, body), now_ns() + CALL_NS, &text);
		const bool is_done =
			status / 100 == 2 || (is_repeat && status == 404 && strcmp(method, "DELETE") == 0);
		if (!is_done && status && status != 503 && status != 507)
			errx(1, "%s %s: %d %s", method, path, status, text);
		struct js *reply = is_done ? js_load(text, strlen(text)) : NULL;
		free(text);
		if (is_done)
			return reply;
	}
}

static void hour_begin(void)
{
	char path[64];
	const uint64_t hour = scene.snapshots++, day_hours = scale("day_hours");
	js_free(call("POST", VOLUME "/snapshots",
		     "{\"name\":\"h%" PRIu64 "\",\"id\":\"%08" PRIx64 "-0000-4000-8000-000000000001\"}", hour,
		     hour));
	scene.backups_due += hour % day_hours == day_hours / 2 && !scene.skips_backups;
	if (hour < day_hours)
		return;
	snprintf(path, sizeof(path), "/v1/snapshots/db@h%" PRIu64, hour - day_hours);
	js_free(call("DELETE", path, "%s", ""));
}

static void pages_await(uint64_t total)
{
	while (database.pages < total)
		fiber_sleep(NS_PER_MS);
}

static void hours_main(void *arg)
{
	(void)arg;
	for (const uint64_t hour_pages = scale("hour_pages");;) {
		hour_begin();
		pages_await((database.pages / hour_pages + 1) * hour_pages);
	}
}

static void backups_main(void *arg)
{
	(void)arg;
	for (char id[UUID_TEXT_LEN + 1], path[64];; scene.backups_done++) {
		while (scene.backups_done == scene.backups_due)
			fiber_sleep(SAMPLE_NS);
		snprintf(id, sizeof(id), "%08x-0000-4000-8000-000000000002", (unsigned)scene.backups_done);
		snprintf(path, sizeof(path), "/v1/jobs/%s", id);
		js_free(call("POST", VOLUME "/backups", "{\"name\":\"n%" PRIu64 "\",\"id\":\"%s\"}",
			     scene.backups_done, id));
		uint64_t done_bytes = 0;
		for (bool is_done = false; !is_done; fiber_sleep(POLL_NS)) {
			struct js *job = call("GET", path, "%s", "");
			const uint64_t before_bytes = done_bytes;
			done_bytes = u64_max(done_bytes, document_u64(job, "done_bytes"));
			event.backed_up_bytes += done_bytes - before_bytes;
			is_done = document_is(job, "state", "done");
			if (!is_done && document_text(job, "ended")[0])
				errx(1, "a backup failed: %s", js_print(job, false));
			js_free(job);
		}
		peaks_note();
	}
}

static void backups_await(void)
{
	while (scene.backups_done < scene.backups_due)
		fiber_sleep(SAMPLE_NS);
}

static void in_sync_await(uint32_t count)
{
	while (!has_in_sync(count))
		fiber_sleep(SAMPLE_NS);
}

/* ---- the events. Node a is the primary, and has the database ---- */

static void day(void)
{
	pages_await(database.pages + scale("day_hours") * scale("hour_pages"));
	backups_await();
}

static void power_cut(void)
{
	machines_for_each (m)
		machine_power_cut(m, 0);
	machines_for_each (m)
		machine_start(m);
	pages_await(database.pages + 1);
	js_set_u64(event.report, "first_commit_ns", now_ns() - event.before.ns);
}

static void lost_disk(void)
{
	machine_kill(&w.machines[2], 0);
	in_sync_await(REPLICAS - 1);
	js_free(call("DELETE", VOLUME "/copies/c?force=true", "%s", ""));
	js_free(call("PUT", VOLUME "/copies/d", "%s", ""));
}

static void scrub(void)
{
	js_free(call("POST", VOLUME "/scrub", "{}"));
	for (bool is_running = true; is_running;) {
		fiber_sleep(POLL_NS);
		struct js *volume = call("GET", VOLUME, "%s", "");
		const struct js *run = js_get(volume, "scrub");
		is_running = js_true(js_get(run, "is_running"));
		if (!is_running && !document_is(run, "last_result", "clean"))
			errx(1, "the scrub did not end clean: %s", js_print(run, false));
		js_free(volume);
	}
}

/* It returns once another node has taken over. */
static void primary_killed(void)
{
	machine_kill(&w.machines[0], 0);
	pages_await(database.pages + 1);
	machine_start(&w.machines[0]);
}

static void node_away(void)
{
	machine_kill(&w.machines[2], 0);
	pages_await(database.pages + scale("away_pages"));
	in_sync_await(REPLICAS - 1);
	machine_start(&w.machines[2]);
	while (!is_recovering() && !has_in_sync(REPLICAS)) /* it misses writes until its rebuild begins */
		fiber_sleep(SAMPLE_NS);
	js_set_u64(event.report, "missed_bytes", (database.pages - event.before.pages) * DATABASE_PAGE_BYTES);
}

static struct js *window_get(void)
{
	struct js *list = call("GET", "/v1/backups?volume=db", "%s", "");
	const struct js *windows = js_get(list, "windows");
	if (js_length(windows) > 1)
		errx(1, "the points have a gap: %s", js_print(windows, false));
	struct js *window = js_length(windows) ? js_copy(js_at(windows, 0)) : NULL;
	js_free(list);
	return window;
}

/* Onto the fourth node. Returns how long it took. */
static uint64_t restore(const char *name, const char *at)
{
	char path[64];
	const uint64_t began_ns = now_ns();
	struct js *job = call("POST", "/v1/backups/db/restore",
			      "{\"name\":\"%s\",\"copies\":\"d\",\"at\":\"%s\"}", name, at);
	snprintf(path, sizeof(path), "/v1/jobs/%s", document_text(job, "id"));
	for (; !document_text(job, "ended")[0]; fiber_sleep(POLL_NS)) {
		js_free(job);
		job = call("GET", path, "%s", "");
	}
	if (!document_is(job, "state", "done"))
		errx(1, "a restore failed: %s", js_print(job, false));
	js_free(job);
	return now_ns() - began_ns;
}

static void schedules_main(void *machine)
{
	api_schedules_start(((struct machine *)machine)->api, NULL);
}

/* The worst case of a restore: the last moment of a day of points, with no backup in between. */
static void points(void)
{
	struct js *window;
	scene.skips_backups = true;
	backups_await();
	machines_for_each (m)
		fiber_spawn_big(m->rt, "schedules", schedules_main, m);
	objects_memory_faults(scene.target)->latency_max_ns = TARGET_DISTANCE_NS;
	js_free(call("POST", "/v1/schedules",
		     "{\"name\":\"s\",\"cron\":\"0 0 29 2 "
		     "*\",\"action\":\"backup\",\"target\":\"t\",\"volumes\":[\"db\"],\"every_s\":%u}",
		     POINT_EVERY_S));
	while (!(window = window_get()))
		fiber_sleep(NS_PER_S);
	js_free(window);
	day();
	database_stop();
	fiber_sleep(3 * POINT_EVERY_S * NS_PER_S); /* the last page has to be in a point by then */
	window = window_get();
	js_set_u64(event.report, "points", document_u64(window, "point_count"));
	js_set_u64(event.report, "base_restore_ns", restore("base", document_text(window, "first")));
	js_free(window);
	js_free(call("DELETE", "/v1/volumes/base?purge=true", "%s", ""));
	js_set_u64(event.report, "restore_ns", restore("last", "latest"));
	database_verify("last");
}

static const struct plot {
	const char *name;
	void (*play)(void);
} plots[] = {{"day", day},	{"power-cut", power_cut},	    {"lost-disk", lost_disk},
	     {"scrub", scrub},	{"primary-killed", primary_killed}, {"node-away", node_away},
	     {"points", points}};

static void event_main(void *name)
{
	const struct plot *plot = plots;
	while (strcmp(plot->name, name) != 0)
		if (++plot == plots + ARRAY_COUNT(plots))
			errx(2, "there is no event %s", (char *)name);
	event = (typeof(event)){.report = js_object(),
				.before = counts_now(),
				.deadline_ns = now_ns() + scale("patience_s") * NS_PER_S};
	js_set_text(event.report, "event", name);
	js_free(meters_fibers_take());
	database_longest_wait_ns();
	fiber_spawn_big(rt_current(), "sampler", sampler_main, NULL);
	plot->play();
	in_sync_await(REPLICAS);
	event.deadline_ns = UINT64_MAX;
	report_print(true);
	database_stop();
	database_verify("db");
	exit(0);
}

/* ---- the scene ---- */

static void build_main(void *arg)
{
	struct mirror_status ignored;
	(void)arg;
	fiber_sleep(10 * NS_PER_S);
	js_free(call("POST", "/v1/targets",
		     "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"encrypt\":false}"));
	/* Shared, because the database goes on from another machine as soon as its own is killed. */
	struct js *volume = call("POST", "/v1/volumes",
				 "{\"name\":\"db\",\"size_bytes\":%" PRIu64 ",\"copies\":\"a,b,c\","
				 "\"labels\":{\"writers/shared\":\"true\"}}",
				 scale("size_bytes"));
	scene.volume_id = document_uuid(volume, "id");
	js_free(volume);
	in_sync_await(REPLICAS);
	database_fill(scale("size_bytes"));
	fiber_spawn_big(rt_current(), "backups", backups_main, NULL);
	while (scene.snapshots < scale("day_hours")) {
		hour_begin();
		backups_await();
		database_scatter(scale("hour_pages"));
	}
	fiber_spawn_big(rt_current(), "hours", hours_main, NULL);
	database_start(scale("pages_per_s"));
	pages_await(database.pages + scale("warm_up_pages"));
	backups_await();
	if (primary_find(&ignored) != w.machines || !has_in_sync(REPLICAS))
		errx(1, "the volume lost its primary or a replica before any event");
	w.is_done = true;
}

static void run(void (*fn)(void *arg), void *arg)
{
	w.is_done = false;
	fiber_spawn_big(sim_node_rt(w.host), "director", fn, arg);
	if (sim_run(w.sim, &w.is_done, now_ns() + 2 * scale("patience_s") * NS_PER_S) != SIM_DONE)
		errx(1, "the scene hangs");
}

int main(int argc, char **argv)
{
	scene.scale = argc > 1 ? js_load(argv[1], strlen(argv[1])) : NULL;
	if (!js_is_object(scene.scale))
		errx(2, "run tests/terabytes/run, which starts this program");
	mallopt(M_MMAP_THRESHOLD, 32 * MiB); /* large buffers come and go, and fresh pages are slow */
	mallopt(M_TRIM_THRESHOLD, GiB);
	mallopt(M_MXFAST, 0);
	scene.target = objects_memory_new(scale("seed"));
	world_new(&(struct world_options){.seed = scale("seed"),
					  .machine_count = REPLICAS + 1,
					  .disk_bytes = scale("pool_bytes"),
					  .cache_bytes = scale("cache_bytes"),
					  .pool_path =
						  js_true(js_get(scene.scale, "has_files")) ? "/pool" : NULL,
					  .is_plain = true,
					  .objects = objects_memory_factory(scene.target)});
	if (js_true(js_get(scene.scale, "tells")))
		log_sink_set(log_print, NULL, LOG_LEVEL_INFO);
	sim_net_faults(w.sim)->split_one_in = 0;
	machines_for_each (m)
		sim_disk_faults(sim_disk_find(m->sim_node, w.options.pool_path))->bytes_per_s =
			scale("disk_bytes_per_s");
	run(build_main, NULL);

	bool has_failed = false;
	for (int i = 2, status; i < argc; i++) {
		const pid_t child = fork();
		if (child == 0)
			run(event_main, argv[i]);
		if (child < 0 || waitpid(child, &status, 0) != child || status != 0) {
			warnx("the event %s failed", argv[i]);
			has_failed = true;
		}
	}
	return has_failed;
}
