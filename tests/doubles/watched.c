/* watched.c: see watched.h. */
#include "watched.h"

#include "control/api/notify/notify.h"
#include "sim/sim_wall.h"

#include <stdio.h>

#define HEALTH	    "/v1/health/cluster"
#define DELAY_S	    8u
#define PATIENCE_NS (1300 * NS_PER_S) /* two windows of the watch */
#define BLOCK_BYTES 4096u
#define FILL_SEEDS  (1ull << 40)

struct heard heard;

static struct watched {
	void (*plot)(void);
	void (*process_begin)(struct machine *m);
	struct js *files; /* by "MACHINE/NAME" */
	struct js *begun; /* conditions, by row */
	struct load load;
} watched;

/* ---- what the daemon gives its watch and its notifier ---- */

static const char *file_key(const char *name)
{
	static char key[100];
	machines_for_each (m)
		if (m->rt == rt_current())
			snprintf(key, sizeof(key), "%.11s/%s", m->name, name);
	return key;
}

static int file_load(const char *name, char **text)
{
	const char *saved = js_text(js_get(watched.files, file_key(name)));
	*text = saved ? mem_strdup(saved) : NULL;
	return saved ? 0 : OXE_NOENT;
}

static int file_save(const char *name, const char *text)
{
	js_set_text(watched.files, file_key(name), text);
	return 0;
}

static void deliver(struct delivery *d)
{
	const uint64_t now_ns = sim_now_ns(w.sim);
	if (strstr(d->url, "broken")) {
		snprintf(d->error, sizeof(d->error), "the server answered with status 500");
	} else if (strstr(d->url, "ping")) {
		heard.ping_gap_ns = u64_max(heard.ping_gap_ns, heard.pings++ ? now_ns - heard.ping_ns : 0);
		heard.ping_ns = now_ns;
	} else {
		struct js *body = js_load(text_get(&d->message.body), d->message.body.len_bytes);
		const struct js *events = js_get(body, "events");
		CHECK(js_length(events) > 0);
		if (!document_is(js_at(events, 0), "state", "test")) {
			js_push_all(heard.events, events);
			heard.messages++;
		}
		js_free(body);
	}
}

static void services_main(void *machine)
{
	static const struct api_files files = {.load = file_load, .save = file_save};
	static const struct notify_platform platform = {
		.deliver = deliver, .load = file_load, .save = file_save};
	struct machine *m = machine;
	while (!m->is_ready)
		fiber_sleep(10 * NS_PER_MS);
	api_history_start(m->api);
	api_schedules_start(m->api, NULL);
	api_watch_start(m->api, &files);
	notifier_start(m->api, &platform);
}

static void world_begins(void)
{
	js_free(watched.files);
	js_free(watched.begun);
	js_free(heard.events);
	watched = (struct watched){watched.plot, watched.process_begin, js_object(), js_object()};
	heard = (struct heard){js_array()};
}

static void process_begin(struct machine *m)
{
	if (m == A && m->starts == 1)
		world_begins();
	if (watched.process_begin)
		watched.process_begin(m);
	if (m != &w.other)
		fiber_spawn_big(m->rt, "services", services_main, m);
}

/* As must(), in a cluster of any size. */
static void request(const char *method, const char *path, const char *body)
{
	AWAIT(call(&w.machines[w.machine_count - 1], method, path, "%s", body) / 100 == 2);
}

void channels_add(uint32_t delay_s)
{
	char body[200], delay[32] = "";
	if (delay_s)
		snprintf(delay, sizeof(delay), ",\"delay_s\":%u", delay_s);
	snprintf(body, sizeof(body), "{\"url\":\"http://hook/\",\"kind\":\"webhook\",\"replace\":true%s}",
		 delay);
	request("PUT", "/v1/channels/hook", body);
	snprintf(body, sizeof(body), "{\"url\":\"http://ping/\",\"kind\":\"ping\",\"replace\":true%s}",
		 delay);
	request("PUT", "/v1/channels/ping", body);
}

void watched_prepare(const struct world_options *options, void (*plot)(void))
{
	watched.plot = plot;
	watched.process_begin = options->process_begin;
	scenario.options = *options;
	scenario.options.process_begin = process_begin;
	scenario.is_local = options->machine_count && options->machine_count < 3;
	world_limit_ns = 2ull * DAY_S * NS_PER_S;
}

void lead_give(struct machine *to)
{
	machines_for_each (m) {
		if (m == to || node_leads(to->node))
			continue;
		machine_shut_down(m);
		AWAIT(!m->rt);
	}
	AWAIT(node_leads(to->node));
	machines_for_each (m)
		if (!m->rt)
			machine_start(m);
	fiber_sleep(30 * NS_PER_S);
}

void watched_plot(void)
{
	lead_give(&w.machines[w.machine_count - 1]);
	channels_add(DELAY_S);
	watched.plot();
}

/* ---- the outputs ---- */

static struct machine *observer(void)
{
	return &w.machines[w.machine_count - 1];
}

static const struct js *conditions_get(void)
{
	EXPECT(call(observer(), "GET", HEALTH, "%s", "") == 200);
	return js_get(scenario.json, "conditions");
}

const struct js *replied_condition(const char *row)
{
	return document_element(js_get(scenario.json, "conditions"), "name", row);
}

static bool health_has(const char *row)
{
	return document_element(conditions_get(), "name", row);
}

static bool needs_person(void)
{
	conditions_get();
	return js_true(js_get(scenario.json, "needs_person"));
}

static bool metric_has(const char *row, const struct js *condition)
{
	char *metrics, *sample = condition ? mem_printf("\noxbow_cluster_condition{condition=\"%s\",severity="
							"\"%s\",cause=\"%s\"} 1\n",
							row, document_text(condition, "severity"),
							document_text(condition, "cause"))
					   : mem_printf("\noxbow_cluster_condition{condition=\"%s\"", row);
	EXPECT(world_call_end(world_call_begin(observer(), "GET", "/metrics", NULL), UINT64_MAX, &metrics) ==
	       200);
	const bool has = strstr(metrics, sample);
	free(metrics);
	free(sample);
	return has;
}

/* The last event about the condition's cause says that it lasts, and is as bad as that. */
static bool hook_knows(const struct js *condition)
{
	for (size_t i = js_length(heard.events); i-- > 0;) {
		const struct js *e = js_at(heard.events, i);
		if (document_is(e, "cause", document_text(condition, "cause")))
			return !document_is(e, "state", "resolved") && *document_text(e, "message");
	}
	return false;
}

static bool is_told(const struct js *condition)
{
	return !document_is(condition, "severity", "advice") &&
	       !document_is(condition, "severity", "planned");
}

static void outputs_fail(const char *row, const char *what)
{
	const struct js *lists[] = {conditions_get(), heard.events};
	for (size_t l = 0; l < ARRAY_COUNT(lists); l++)
		for (size_t i = 0; i < js_length(lists[l]); i++) {
			const struct js *o = js_at(lists[l], i);
			fprintf(stderr, "    %s %s (%s, %s): %s\n", l ? "sent" : "has",
				document_text(o, l ? "state" : "name"), document_text(o, "cause"),
				document_text(o, "severity"), document_text(o, "message"));
		}
	scenario.reply[0] = '\0';
	scenario_fail(__FILE__, __LINE__, mem_printf("%s: %s", row, what));
}

#define SEE(row, check) ((check) ? (void)0 : outputs_fail(row, #check))
/* It looks less often as time passes. */
#define SEE_SOON(row, check)                                                                                 \
	for (uint64_t began_ns = sim_now_ns(w.sim); !(check);                                                \
	     fiber_sleep(NS_PER_S / 2 + (sim_now_ns(w.sim) - began_ns) / 16))                                \
		if (sim_now_ns(w.sim) > began_ns + PATIENCE_NS)                                              \
	outputs_fail(row, "never " #check)

static bool ping_comes(void)
{
	const uint64_t before = heard.pings;
	fiber_sleep(2 * DELAY_S * NS_PER_S);
	return heard.pings > before;
}

void condition_begins(const char *row)
{
	const size_t before = js_length(heard.events);
	SEE_SOON(row, health_has(row));
	/* It may still get worse, or be one of several that the fault passes through. */
	SEE_SOON(row,
		 health_has(row) &&
			 js_true(js_get(scenario.json, "needs_person")) == is_told(replied_condition(row)) &&
			 metric_has(row, replied_condition(row)));
	struct js *c = js_copy(replied_condition(row));
	js_set(watched.begun, row, c);
	SEE(row, js_true(js_get(scenario.json, "needs_attention")) || document_is(c, "severity", "advice"));
	SEE(row, *document_text(c, "impact") && *document_text(c, "hint") && *document_text(c, "doc"));
	if (getenv("OXBOW_VERBOSE"))
		printf("%s (%s): %s\n    %s\n", row, document_text(c, "cause"), document_text(c, "message"),
		       document_text(c, "hint"));
	if (is_told(c)) {
		SEE_SOON(row, hook_knows(c));
		fiber_sleep(DELAY_S * NS_PER_S);
		SEE(row, !ping_comes());
	} else if (strcmp(row, "NoChannel") != 0) {
		SEE(row, ping_comes() && ping_comes() && js_length(heard.events) == before);
	}
	SEE(row, health_has(row) || is_told(c));
}

void condition_ends(const char *row)
{
	const struct js *c = js_get(watched.begun, row);
	SEE(row, c);
	SEE_SOON(row, !health_has(row) && !metric_has(row, NULL));
	SEE_SOON(row, !hook_knows(c));
	SEE_SOON(row, !needs_person() && ping_comes());
}

void all_stays_quiet(void)
{
	const size_t before = js_length(heard.events);
	for (int i = 0; i < 3; i++)
		SEE("quiet", ping_comes() && !needs_person() && js_length(heard.events) == before);
}

void messages_were(uint32_t messages, size_t events)
{
	SEE("one cause", heard.messages == messages && js_length(heard.events) == events);
}

static int line_compare(const void *a, const void *b)
{
	return strcmp(a, b);
}

static bool conditions_are(const char *wanted)
{
	const struct js *all = conditions_get();
	char lines[16][100];
	size_t count = 0;
	struct text found = {0};
	for (size_t i = 0; i < js_length(all) && count < ARRAY_COUNT(lines); i++)
		if (!document_is(js_at(all, i), "severity", "advice"))
			snprintf(lines[count++], sizeof(*lines), "%s %s",
				 document_text(js_at(all, i), "name"), document_text(js_at(all, i), "cause"));
	qsort(lines, count, sizeof(*lines), line_compare);
	for (size_t i = 0; i < count; i++)
		text_printf(&found, "%s%s", i ? ", " : "", lines[i]);
	const bool are = strcmp(text_get(&found), wanted) == 0;
	text_free(&found);
	return are;
}

static bool conditions_stay(const char *wanted)
{
	for (int i = 0; i < 12; i++, fiber_sleep(5 * NS_PER_S))
		if (!conditions_are(wanted))
			return false;
	return conditions_are(wanted);
}

void conditions_become(const char *wanted)
{
	SEE_SOON(wanted, conditions_stay(wanted));
}

/* ---- what plots do ---- */

void clocks_advance(int64_t seconds)
{
	const uint64_t wall_ns = rt_wall_ns(rt_current()) + (uint64_t)seconds * NS_PER_S;
	sim_node_set_wall(w.host, wall_ns);
	machines_for_each (m)
		sim_node_set_wall(m->sim_node, wall_ns);
}

struct sim_disk *disk_of(const struct machine *m)
{
	return sim_disk_find(m->sim_node, w.options.pool_path);
}

struct sim_disk_faults *disk_faults(const struct machine *m)
{
	return sim_disk_faults(disk_of(m));
}

void volume_add(const char *name, uint64_t size_bytes, const char *more)
{
	AWAIT(call(A, "POST", "/v1/volumes", "{\"name\":\"%s\",\"size_bytes\":%llu,%s}", name,
		   (unsigned long long)size_bytes, more) == 201);
}

void volume_remove(const char *name)
{
	char path[100];
	snprintf(path, sizeof(path), "/v1/volumes/%s?all=true&purge=true", name);
	request("DELETE", path, "");
}

void target_add(void)
{
	request("POST", "/v1/targets", "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"encrypt\":false}");
}

static _Alignas(RT_IO_ALIGN) uint8_t written[16][BLOCK_BYTES];

static int range_write(struct engine *e, void *range)
{
	const uint64_t *r = range;
	int err = 0;
	for (uint64_t done = 0; !err && done < r[1]; done += sizeof(written)) {
		for (size_t i = 0; i < ARRAY_COUNT(written); i++)
			sim_block_generate(written[i], FILL_SEEDS + world_chance(FILL_SEEDS));
		err = engine_write(e, written, r[0] + done, u64_min(sizeof(written), r[1] - done), 0);
	}
	return err ?: engine_flush(e);
}

int volume_fill(struct machine *m, const char *name, uint64_t offset_bytes, uint64_t len_bytes)
{
	return client_run(m, name, range_write, (uint64_t[]){offset_bytes, len_bytes});
}

void blocks_damage(const struct machine *m, uint32_t count)
{
	uint8_t block[BLOCK_BYTES];
	for (uint64_t at = 0, seed; count; at += BLOCK_BYTES) {
		EXPECT(at < u64_or(w.options.disk_bytes, DISK_BYTES));
		sim_disk_peek(disk_of(m), block, sizeof(block), at);
		if (sim_block_seed(block, &seed) && seed >= FILL_SEEDS) {
			sim_disk_flip_bit(disk_of(m), at, 7);
			count--;
		}
	}
}

static void load_main(void *arg)
{
	static _Alignas(RT_IO_ALIGN) uint8_t block[BLOCK_BYTES];
	struct load *l = &watched.load;
	struct engine *e;
	(void)arg;
	while (engine_open(l->m->engines, l->volume, &e) != 0)
		fiber_sleep(NS_PER_S);
	for (uint64_t at = 0; l->volume; at = (at + l->step_bytes) % u64_or(l->span_bytes, UINT64_MAX)) {
		block[0] = 1;
		const int err = l->writes
					? engine_write(e, block, l->offset_bytes + at, sizeof(block), VOL_FUA)
					: engine_read(e, block, l->offset_bytes + at, sizeof(block));
		fiber_sleep(err ? NS_PER_S / 2 : l->pause_ns);
	}
	engine_close(e);
	l->m = NULL;
}

void load_start(const struct load *load)
{
	EXPECT(!watched.load.m);
	watched.load = *load;
	watched.load.pause_ns = u64_or(load->pause_ns, NS_PER_S / 2);
	fiber_spawn_big(load->m->rt, "load", load_main, NULL);
}

void load_stop(void)
{
	watched.load.volume = NULL;
	AWAIT(!watched.load.m);
}
