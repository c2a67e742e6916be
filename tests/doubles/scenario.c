/* scenario.c: see scenario.h. */
#include "scenario.h"

#include "sim/mutant.h"

#include <stdarg.h>
#include <stdio.h>
#include <sys/wait.h>
#include <unistd.h>

#define WORDS	    (POOL_BLOCK_BYTES / sizeof(uint64_t))
#define FAULT_BITS  16u
#define MOMENTS_MAX 600u
#define ROUND_SEEDS 10000u /* a seed is a round and a case; a sweep's case is a moment and a fault */

struct scenario scenario;
static bool is_catching; /* a check is meant to fail */

static struct play {
	void (*plot)(void);
	enum moments moments;
	struct machine *victim; /* NULL: no moment counts */
	uint32_t moment, moments_passed;
	enum fault fault; /* 0: none lasts */
	struct machine *faulty;
	const char *failed_check;
} play;

/* ---- faults ---- */

static void fault_end(void *arg)
{
	(void)arg;
	sim_net_heal_all(w.sim);
	w.has_faults = false;
	machines_for_each (m) {
		if (!m->rt)
			machine_start(m);
		if (sim_node_is_paused(m->sim_node))
			sim_node_resume(m->sim_node);
		m->is_cut_from_metastore = false;
		machine_faults_set(m);
	}
	play.fault = 0;
}

static void move_main(void *to)
{
	struct machine *m = to;
	AWAIT(call(m, "POST", VOLUME "/move", "{\"node\":\"%s\"}", m->name) == 200);
	play.fault = 0;
}

static void fault_begin(void *arg)
{
	struct machine *victim = play.faulty;
	(void)arg;
	if (play.fault == MOVE) {
		fiber_spawn_big(sim_node_rt(w.host), "move", move_main,
				&w.machines[(victim - w.machines + 1) % 3]);
		return;
	}
	if (play.fault & (RESTART | KILL))
		machine_kill(victim, 0);
	if (play.fault == PAUSE)
		sim_node_pause(victim->sim_node);
	victim->is_cut_from_metastore = play.fault & (CUT | NO_METASTORE);
	w.has_faults = play.fault == FLAKY_METASTORE;
	machines_for_each (m) {
		machine_faults_set(m);
		if (play.fault == BLACKOUT || (play.fault == POWER_CUT && m == victim))
			machine_power_cut(m, 0);
		if (play.fault == CUT && m != victim) {
			sim_net_cut(w.sim, m->sim_node, victim->sim_node);
			sim_net_cut(w.sim, victim->sim_node, m->sim_node);
		}
	}
	sim_at(w.sim, sim_now_ns(w.sim) + (play.fault & (RESTART | BLACKOUT) ? NS_PER_S : FAULT_NS),
	       fault_end, NULL);
}

void fault_inject(enum fault fault, struct machine *victim)
{
	assert(!play.fault);
	if (!(fault & (NODE_FAULTS | MOVE)))
		return;
	play.fault = fault;
	play.faulty = victim;
	sim_at(w.sim, sim_now_ns(w.sim), fault_begin, NULL);
}

void fault_await_end(void)
{
	AWAIT(!play.fault);
	machines_for_each (m)
		AWAIT(m->is_ready);
}

void moment_pass(void)
{
	if (!play.victim || scenario.has_struck || play.moments_passed++ < play.moment)
		return;
	scenario.has_struck = true;
	fault_inject(scenario.fault, play.victim);
}

static enum objects_fate target_request_see(void *ctx, enum objects_op op, const char *name)
{
	const bool is_read = op == OBJECTS_GET || op == OBJECTS_STAT || op == OBJECTS_LIST;
	(void)ctx;
	(void)name;
	if (!play.victim || play.victim->rt != rt_current() || scenario.has_struck ||
	    !(play.moments & (is_read ? AT_TARGET_READS : AT_TARGET_CHANGES)))
		return OBJECTS_SERVED;
	moment_pass();
	return !scenario.has_struck	      ? OBJECTS_SERVED
	       : scenario.fault == REFUSED    ? OBJECTS_REFUSED
	       : scenario.fault == REPLY_LOST ? OBJECTS_REPLY_LOST
	       : scenario.fault == LATE	      ? OBJECTS_LATE
					      : OBJECTS_SERVED;
}

static void moments_main(void *victim)
{
	const struct sim_disk *disk = sim_disk_find(((struct machine *)victim)->sim_node, WORLD_DISK_PATH);
	for (uint64_t seen = 0; play.victim && !scenario.has_struck; fiber_sleep(NS_PER_MS / 2)) {
		uint64_t count = (play.moments & AT_RECORDS ? meta_memory_revision(w.store) : 0) +
				 (play.moments & AT_FLUSHES ? sim_disk_counts(disk)->flushes : 0);
		if (seen && count != seen)
			moment_pass();
		seen = count;
	}
}

void moments_begin(enum moments moments, struct machine *victim)
{
	play.moments = moments;
	play.victim = victim;
	if (moments & (AT_RECORDS | AT_FLUSHES))
		fiber_spawn(rt_current(), "moments", moments_main, victim);
}

void moments_end(void)
{
	play.victim = NULL;
}

/* ---- playing ---- */

void scenario_fail(const char *file, int line, const char *check)
{
	if (!is_catching)
		test_fail(file, line, "OXBOW_SEED=%llu (fault %#x): %s; last reply: %s",
			  (unsigned long long)w.seed, scenario.fault, check, scenario.reply);
	if (!play.failed_check)
		play.failed_check = check;
	w.is_done = true;
	fiber_park();
}

static void plot_main(void *arg)
{
	(void)arg;
	fiber_sleep(10 * NS_PER_S);
	play.plot();
	w.is_done = true;
}

static void seed_play(void (*plot)(void), uint64_t seed, bool is_sweep)
{
	const uint32_t number = seed % ROUND_SEEDS;
	play = (struct play){.plot = plot, .moment = number / FAULT_BITS};
	scenario = (struct scenario){.options = scenario.options,
				     .is_local = scenario.is_local,
				     .variant = is_sweep ? 0 : number,
				     .fault = is_sweep ? 1 << number % FAULT_BITS : NO_FAULT,
				     .store = objects_memory_new(seed)};
	*objects_memory_faults(scenario.store) =
		(struct objects_faults){.latency_max_ns = 60 * NS_PER_MS, .hook = target_request_see};
	struct world_options options = scenario.options;
	options.seed = seed;
	options.machine_count = (uint32_t)u64_or(options.machine_count, 3);
	options.fail_over_ns = u64_or(options.fail_over_ns, FAIL_OVER_NS);
	options.objects = objects_memory_factory(scenario.store);
	world_new(&options);
	fiber_spawn_big(sim_node_rt(w.host), "plot", plot_main, NULL);
	world_end(w.host);
	objects_memory_free(scenario.store);
	js_free(scenario.json);
}

/* A simulated process that is killed frees nothing, so the thousands of seeds of a full sweep would exhaust the memory of one real process. */
static void seed_play_apart(void (*plot)(void), uint64_t seed)
{
	int status;
	fflush(NULL);
	const pid_t child = fork();
	if (child == 0) {
		seed_play(plot, seed, true);
		exit(0);
	}
	CHECK(child > 0 && waitpid(child, &status, 0) == child);
	if (status != 0)
		test_fail(__FILE__, __LINE__, "OXBOW_SEED=%llu: wait status %#x", (unsigned long long)seed,
			  (unsigned)status);
}

/* A run without a fault counts the moments. A sample has each fault once, and spreads those over the moments. Ends if a planted bug is caught. */
static void moments_sweep(void (*plot)(void), uint64_t first_seed, enum fault faults, bool is_sample)
{
	seed_play(plot, first_seed + MOMENTS_MAX * FAULT_BITS, true);
	const uint32_t count = play.moments_passed, fault_count = (uint32_t)__builtin_popcount(faults);
	CHECK(play.failed_check || (count > 0 && count < MOMENTS_MAX));

	for (uint32_t bit = 0, turn = 0; bit < FAULT_BITS; turn += faults >> bit++ & 1)
		for (uint32_t moment = 0; (faults >> bit & 1) && moment < count && !play.failed_check;
		     moment++)
			if (!is_sample && !is_catching)
				seed_play_apart(plot, first_seed + moment * FAULT_BITS + bit);
			else if (!is_sample || moment == (2 * turn + 1) * count / (2 * fault_count))
				seed_play(plot, first_seed + moment * FAULT_BITS + bit, true);
}

static void rounds_play(void (*plot)(void), uint32_t variants, enum fault faults)
{
	const char *one = getenv("OXBOW_SEED"), *many = getenv("OXBOW_SEEDS");
	if (one)
		seed_play(plot, strtoull(one, NULL, 10), faults);
	for (uint64_t round = 1; !one && round <= (many ? strtoull(many, NULL, 10) : 1); round++) {
		for (uint32_t variant = 0; variant < variants; variant++)
			seed_play(plot, round * ROUND_SEEDS + variant, false);
		if (faults)
			moments_sweep(plot, round * ROUND_SEEDS, faults, test_sweep_step() > 1);
	}
}

void scenario_play(void (*plot)(void), uint32_t variants)
{
	rounds_play(plot, variants, 0);
}

void scenario_sweep(void (*plot)(void), enum fault faults)
{
	rounds_play(plot, 0, faults);
}

void scenario_catch(unsigned mutant, void (*plot)(void), uint32_t variant, enum fault faults,
		    const char *check)
{
	const char *many = getenv("OXBOW_SEEDS");
	mutant_active = mutant;
	is_catching = true;
	for (uint64_t round = 1; round <= (many ? strtoull(many, NULL, 10) : 1); round++) {
		if (faults)
			moments_sweep(plot, round * ROUND_SEEDS, faults, false);
		else
			seed_play(plot, round * ROUND_SEEDS + variant, false);
		if (!play.failed_check || !strstr(play.failed_check, check))
			test_fail(__FILE__, __LINE__,
				  "seed %llu: planted bug %u is not caught by %s, but by %s",
				  (unsigned long long)w.seed, mutant, check,
				  play.failed_check ? play.failed_check : "nothing");
	}
	mutant_active = 0;
	is_catching = false;
}

/* ---- the user ---- */

static bool is_running(const struct machine *m)
{
	return m->rt && !sim_node_is_paused(m->sim_node);
}

int call(struct machine *m, const char *method, const char *path, const char *format, ...)
{
	char body[400], *reply;
	va_list args;
	va_start(args, format);
	vsnprintf(body, sizeof(body), format, args);
	va_end(args);
	if (!is_running(m))
		return 0;
	int status = world_call_end(world_call_begin(m, method, path, body), UINT64_MAX, &reply);
	snprintf(scenario.reply, sizeof(scenario.reply), "%s", reply);
	js_free(scenario.json);
	scenario.json = js_load(reply, strlen(reply));
	free(reply);
	return status;
}

/* 403 comes from a node that has not yet heard of the one that passes the request on. After a crash, a volume is kept for its client. */
static bool succeeds(int status)
{
	EXPECT(status < 300 || status == 503 || status == 403 ||
	       strstr(scenario.reply, "its client may reconnect"));
	return status / 100 == 2;
}

int must(const char *method, const char *path, const char *format, ...)
{
	char body[400];
	int status = 0;
	uint32_t turn = 0;
	va_list args;
	va_start(args, format);
	vsnprintf(body, sizeof(body), format, args);
	va_end(args);
	AWAIT(succeeds(
		status = call(&w.machines[scenario.is_local ? 0 : turn++ % 3], method, path, "%s", body)));
	return status;
}

bool shows(const char *path, const char *wanted)
{
	machines_for_each (m)
		if (!m->is_cut_from_metastore && call(m, "GET", path, "%s", "") == 200)
			return strstr(scenario.reply, wanted);
	return false;
}

const char *replied(const char *field)
{
	return document_text(scenario.json, field);
}

const char *placement(void)
{
	return scenario.is_local ? "\"pool\":\"a\"" : "\"copies\":\"a,b,c\"";
}

void volume_make(uint64_t size_bytes)
{
	must("POST", "/v1/volumes", "{\"name\":\"v\",\"id\":\"" ID(1) "\",\"size_bytes\":%llu,%s}",
	     (unsigned long long)size_bytes, placement());
}

void job_await_done(const char *id)
{
	char path[64];
	snprintf(path, sizeof(path), "/v1/jobs/%s", id);
	AWAIT(shows(path, "\"ended\":\""));
	EXPECT(strcmp(replied("state"), "done") == 0);
}

/* ---- clients ---- */

struct client {
	struct machine *m;
	const char *export;
	int (*fn)(struct engine *e, void *ctx);
	void *ctx;
	int err;
	bool is_done;
};

static void client_main(void *arg)
{
	struct client *c = arg;
	struct engine *e;
	c->err = engine_open(c->m->engines, c->export, &e);
	if (!c->err) {
		c->err = engine_wait(e, rt_now_ns(c->m->rt) + NS_PER_S);
		if (!c->err)
			c->err = c->fn(e, c->ctx);
		engine_close(e);
	}
	c->is_done = true;
}

int client_run(struct machine *m, const char *export, int (*fn)(struct engine *e, void *ctx), void *ctx)
{
	struct client c = {.m = m, .export = export, .fn = fn, .ctx = ctx};
	const uint64_t starts = m->starts;
	if (!is_running(m))
		return OXE_NOTREADY;
	fiber_spawn_big(m->rt, "client", client_main, &c);
	while (!c.is_done && m->rt && m->starts == starts)
		fiber_sleep(5 * NS_PER_MS);
	return c.is_done ? c.err : OXE_CLOSED;
}

static bool is_served(const char *export, int (*fn)(struct engine *e, void *ctx), void *ctx)
{
	machines_for_each (m)
		if (client_run(m, export, fn, ctx) == 0)
			return true;
	return false;
}

void client_insist(const char *export, int (*fn)(struct engine *e, void *ctx), void *ctx)
{
	AWAIT(is_served(export, fn, ctx));
}

void content_set(struct content *c, uint32_t first, uint32_t count, uint32_t version)
{
	assert(first + count <= CONTENT_BLOCKS_MAX);
	c->block_count = (uint32_t)u64_max(c->block_count, first + count);
	for (uint32_t b = first; b < first + count; b++)
		c->blocks[b] = version ? version << 16 | b : 0;
}

bool content_matches(const struct content *found, const struct content *wanted)
{
	return found->block_count >= wanted->block_count &&
	       memcmp(found->blocks, wanted->blocks, sizeof(found->blocks)) == 0;
}

void content_parse(struct content *c, const uint64_t *data, uint64_t size_bytes)
{
	*c = (struct content){.block_count = (uint32_t)(size_bytes / POOL_BLOCK_BYTES)};
	assert(c->block_count <= CONTENT_BLOCKS_MAX);
	for (uint32_t b = 0; b < c->block_count; b++, data += WORDS) {
		bool is_whole =
			*data <= UINT32_MAX && memcmp(data, data + 1, POOL_BLOCK_BYTES - sizeof(*data)) == 0;
		c->blocks[b] = is_whole ? (uint32_t)*data : UINT32_MAX;
	}
}

static _Alignas(RT_IO_ALIGN) uint64_t written[CONTENT_BLOCKS_MAX][WORDS];

int content_read(struct engine *e, void *content)
{
	const uint64_t size_bytes = engine_info(e)->size_bytes;
	uint64_t *data = mem_alloc_aligned(RT_IO_ALIGN, size_bytes);
	int err = engine_read(e, data, 0, size_bytes);
	if (!err)
		content_parse(content, data, size_bytes);
	free(data);
	return err;
}

static int differences_write(struct engine *e, void *content)
{
	const uint32_t *wanted = ((struct content *)content)->blocks;
	struct content found;
	int err = content_read(e, &found);
	for (uint64_t first = 0, end; !err && first < found.block_count; first = end + (end == first)) {
		for (end = first; end < found.block_count && found.blocks[end] != wanted[end] &&
				  !wanted[end] == !wanted[first];
		     end++)
			for (size_t i = 0; i < WORDS; i++)
				written[end][i] = wanted[end];
		const uint64_t at = first * POOL_BLOCK_BYTES, len_bytes = (end - first) * POOL_BLOCK_BYTES;
		if (len_bytes)
			err = wanted[first] ? engine_write(e, written[first], at, len_bytes, 0)
					    : engine_zero(e, at, len_bytes, 0);
	}
	return err ? err : engine_flush(e);
}

void content_write(const char *volume, struct content *c)
{
	const unsigned long long size_bytes = (uint64_t)c->block_count * POOL_BLOCK_BYTES;
	char path[80];
	snprintf(path, sizeof(path), "/v1/volumes/%s", volume);
	AWAIT(shows(path, "size_bytes"));
	if (document_u64(scenario.json, "size_bytes") < size_bytes)
		must("PATCH", path, "{\"size_bytes\":%llu}", size_bytes);
	client_insist(volume, differences_write, c);
}

bool export_holds(const char *export, const struct content *wanted)
{
	struct content found;
	client_insist(export, content_read, &found);
	return content_matches(&found, wanted);
}
