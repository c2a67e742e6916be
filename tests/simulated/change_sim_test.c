/*
 * change_sim_test.c: a change finishes, or leaves things as they were (V21), on whole simulated nodes. Reverts meet full pools, damage,
 * cancellations and crashes, and commands are repeated on every node. OXBOW_SEED=N runs one seed.
 */
#include "backup/objects/objects_memory.h"
#include "base/log.h"
#include "base/test.h"
#include "data/replication/incomplete.h"
#include "doubles/nodes_double.h"

#include <stdarg.h>
#include <stdio.h>

#define NODES	     3u
#define POOL_BYTES   (24 * MiB)
#define SETTLE_NS    (300 * NS_PER_S)
#define WORDS	     (POOL_BLOCK_BYTES / sizeof(uint64_t))
#define DAMAGED	     100u /* a block */
#define ID(n)	     "0" #n "000000-0000-4000-8000-000000000000"
#define VOLUME	     "/v1/volumes/" ID(1)
#define JOB	     "/v1/jobs/" ID(2)
#define REVERT	     "{\"snapshot\":\"monday\",\"head_id\":\"" ID(2) "\"}"
#define RESTORE	     "{\"backup\":\"v@first\",\"limit_bytes_per_s\":8192,\"job_id\":\"" ID(2) "\"}"
#define ON_ALL_POOLS "\"copies\":\"a,b,c\""

#define AWAIT(condition)                                                                                     \
	for (uint64_t until_ns = sim_now_ns(w.sim) + SETTLE_NS; !(condition); fiber_sleep(250 * NS_PER_MS))  \
		if (sim_now_ns(w.sim) > until_ns)                                                            \
	test_fail(__FILE__, __LINE__, "seed %llu: never %s; last reply: %s", (unsigned long long)w.seed,     \
		  #condition, story.reply)

enum version { MONDAY = 1, TUESDAY, TODAY };

static struct story {
	void (*plot)(void);
	struct objects_memory *store;
	char reply[8192];		   /* the last */
	unsigned undo_count, revert_count; /* in the log */
} story;

/* ---- the user ---- */

OX_PRINTF(4, 5)
static int call(struct machine *m, const char *method, const char *path, const char *format, ...)
{
	char body[400], *reply = NULL;
	va_list args;
	va_start(args, format);
	vsnprintf(body, sizeof(body), format, args);
	va_end(args);
	if (!m->rt || !m->is_ready)
		return 0;
	int status = world_call_end(world_call_begin(m, method, path, *body ? body : NULL),
				    sim_now_ns(w.sim) + 60 * NS_PER_S, &reply);
	snprintf(story.reply, sizeof(story.reply), "%s", reply ? reply : "");
	free(reply);
	return status;
}

static bool succeeds(struct machine *m, const char *method, const char *path, const char *body)
{
	return call(m, method, path, "%s", body) / 100 == 2;
}

static bool shows(const char *path, const char *wanted)
{
	return succeeds(&w.machines[0], "GET", path, "") && strstr(story.reply, wanted);
}

static void must(const char *method, const char *path, const char *body)
{
	AWAIT(succeeds(&w.machines[0], method, path, body));
}

/* ---- clients. Each word of a block says which version and block it is ---- */

struct chore {
	struct machine *m;
	const char *export;
	enum version version;
	bool writes;
	int err;
	uint64_t wrong_count, unreadable_count, size_bytes;
};

static void block_fill(uint64_t block[WORDS], enum version version, uint64_t index)
{
	for (size_t i = 0; i < WORDS; i++)
		block[i] = (uint64_t)version << 56 | index;
}

static void chore_main(void *arg)
{
	struct chore *e = arg;
	struct engine *engine;
	e->err = engine_open(e->m->engines, e->export, &engine);
	if (e->err)
		return;
	uint64_t *block = mem_alloc_aligned(RT_IO_ALIGN, POOL_BLOCK_BYTES), wanted[WORDS];
	e->err = engine_wait(engine, rt_now_ns(e->m->rt) + NS_PER_S);
	e->size_bytes = engine_info(engine)->size_bytes;
	for (uint64_t i = 0; !e->err && i < e->size_bytes / POOL_BLOCK_BYTES; i++) {
		block_fill(wanted, e->version, i);
		memcpy(block, wanted, POOL_BLOCK_BYTES);
		e->err = e->writes ? engine_write(engine, block, i * POOL_BLOCK_BYTES, POOL_BLOCK_BYTES, 0)
				   : engine_read(engine, block, i * POOL_BLOCK_BYTES, POOL_BLOCK_BYTES);
		e->wrong_count += !e->err && memcmp(block, wanted, POOL_BLOCK_BYTES) != 0;
		if (e->err == OXE_IO && !e->writes && i == DAMAGED) {
			e->unreadable_count++;
			e->err = 0;
		}
	}
	if (!e->err && e->writes)
		e->err = engine_flush(engine);
	free(block);
	engine_close(engine);
}

static bool chore_run(struct chore *e)
{
	machines_for_each (m) {
		*e = (struct chore){.m = m, .export = e->export, .version = e->version, .writes = e->writes};
		if (m->rt && m->is_ready && (rt_call(m->rt, chore_main, e), !e->err))
			return true;
	}
	return false;
}

static void fill(const char *export, enum version version)
{
	struct chore e = {.export = export, .version = version, .writes = true};
	AWAIT(chore_run(&e));
}

/* Waits until the export is served. Returns its size. */
static uint64_t content_check(const char *export, enum version version, bool is_damaged)
{
	struct chore e = {.export = export, .version = version};
	AWAIT(chore_run(&e));
	CHECK_EQ(e.wrong_count, 0);
	CHECK_EQ(e.unreadable_count, is_damaged);
	return e.size_bytes;
}

/* With the snapshots monday and tuesday. */
static void volume_make(uint64_t size_bytes, const char *placement)
{
	AWAIT(call(&w.machines[0], "POST", "/v1/volumes",
		   "{\"name\":\"v\",\"id\":\"" ID(1) "\",\"size_bytes\":%llu,%s}",
		   (unsigned long long)size_bytes, placement) /
		      100 ==
	      2);
	fill("v", MONDAY);
	must("POST", VOLUME "/snapshots", "{\"name\":\"monday\",\"id\":\"" ID(3) "\"}");
	fill("v", TUESDAY);
	must("POST", VOLUME "/snapshots", "{\"name\":\"tuesday\"}");
}

static void nothing_is_left_check(void)
{
	CHECK(shows(VOLUME "/snapshots", "tuesday") && !strstr(story.reply, INCOMPLETE_PREFIX));
	AWAIT(shows(VOLUME, "\"restore\":null") && strstr(story.reply, "\"health\":\"healthy\""));
}

/* ---- machines ---- */

static void join_main(void *machine)
{
	struct machine *m = machine;
	while (!m->is_ready)
		fiber_sleep(10 * NS_PER_MS);
	api_backups_start(m->api, objects_memory_factory(story.store));
}

static void start(struct machine *m)
{
	machine_start(m);
	fiber_spawn_big(m->rt, "join", join_main, m);
}

static void snapshot_damage(struct machine *m)
{
	struct sim_disk *disk = sim_disk_find(m->sim_node, WORLD_DISK_PATH);
	uint64_t wanted[WORDS], found[WORDS], count = 0;
	block_fill(wanted, MONDAY, DAMAGED);
	for (uint64_t at = 0; at < POOL_BYTES; at += POOL_BLOCK_BYTES) {
		sim_disk_peek(disk, found, sizeof(found), at);
		if (memcmp(found, wanted, sizeof(found)) == 0) {
			sim_disk_flip_bit(disk, at, 0);
			count++;
		}
	}
	CHECK(count > 0);
}

static void director_main(void *arg)
{
	(void)arg;
	machines_for_each (m)
		fiber_spawn_big(m->rt, "join", join_main, m);
	fiber_sleep(10 * NS_PER_S);
	story.plot();
	w.is_done = true;
}

static void play(void (*plot)(void), uint64_t seed_count)
{
	const char *only = getenv("OXBOW_SEED");
	uint64_t first = only ? strtoull(only, NULL, 10) : 1;
	for (uint64_t seed = first; seed < first + (only ? 1 : seed_count); seed++) {
		story = (struct story){.plot = plot, .store = objects_memory_new(seed)};
		world_new(&(struct world_options){
			.seed = seed, .machine_count = NODES, .disk_bytes = POOL_BYTES});
		fiber_spawn_big(sim_node_rt(w.host), "director", director_main, NULL);
		world_end(w.host);
		objects_memory_free(story.store);
	}
}

/* ---- reverts and restores ---- */

static void reverts_count(void *ctx, const struct log_event *event)
{
	(void)ctx;
	story.undo_count += strcmp(event->event, "restore.undone") == 0;
	story.revert_count +=
		strstr(event->message, "volume reverted") || strstr(event->message, "reverting the volume");
}

/* In odd seeds, the full pool is another node's. */
static void no_space_plot(void)
{
	const bool is_remote = w.seed % 2;
	AWAIT(call(&w.machines[is_remote], "POST", "/v1/volumes",
		   "{\"name\":\"neighbour\",\"size_bytes\":2097152,\"replicas\":0}") == 201);
	volume_make(8 * MiB, is_remote ? "\"copies\":\"b\"" : "\"copies\":\"a\"");
	log_sink_set(reverts_count, NULL, LOG_LEVEL_INFO);
	(void)call(&w.machines[0], "POST", VOLUME "/revert", REVERT);
	AWAIT(shows(JOB, "\"state\":\"failed\""));
	CHECK(strstr(story.reply, "v keeps its previous content; free some space"));
	CHECK(strstr(story.reply, "not with the same --id"));
	machines_for_each (m) {
		AWAIT(succeeds(m, "GET", JOB, "") && strstr(story.reply, "\"state\":\"failed\""));
		if (succeeds(m, "POST", VOLUME "/revert", REVERT) || !strstr(story.reply, "failed earlier"))
			test_fail(__FILE__, __LINE__, "on %s: %s", m->name, story.reply);
	}
	CHECK(shows(VOLUME, "\"restore\":null"));
	log_sink_set(NULL, NULL, LOG_LEVEL_INFO);
	CHECK(story.undo_count == 1 && story.revert_count == 0);
	content_check("v", TUESDAY, false);
	nothing_is_left_check();
	fill("neighbour", TODAY);
}

TEST(a_revert_that_lacks_space_is_undone_and_gives_the_space_back)
{
	play(no_space_plot, 2);
}

static void damage_plot(void)
{
	volume_make(MiB, ON_ALL_POOLS);
	machines_for_each (m)
		snapshot_damage(m);
	AWAIT(call(&w.machines[0], "POST", VOLUME "/revert", REVERT) == 200);
	CHECK(strstr(story.reply, "4 KiB of the snapshot is damaged"));
	content_check("v", MONDAY, true);
	fill("v", TODAY);
	content_check("v", TODAY, false);
}

TEST(a_revert_goes_past_a_block_that_no_replica_has_and_says_so)
{
	play(damage_plot, 1);
}

static void good_copy_away_plot(void)
{
	volume_make(MiB, ON_ALL_POOLS);
	fiber_sleep(60 * NS_PER_S);
	machine_kill(&w.machines[2], 1);
	fill("v", TODAY);
	snapshot_damage(&w.machines[0]);
	snapshot_damage(&w.machines[1]);
	(void)call(&w.machines[0], "POST", VOLUME "/revert", REVERT);
	AWAIT(shows(JOB, "\"state\":\"failed\""));
	CHECK(strstr(story.reply, "another replica may have that block"));
	CHECK(shows(VOLUME, "\"restore\":null"));
	content_check("v", TODAY, false);
}

TEST(a_revert_calls_no_block_lost_that_an_offline_replica_may_have)
{
	play(good_copy_away_plot, 1);
}

/* A revert, a restore into a replicated volume, or one into a local volume, by seed. The primary crashes around the undo. */
static void cancel_plot(void)
{
	struct machine *primary = &w.machines[0];
	const bool is_revert = w.seed % 3 == 0;
	volume_make(MiB, w.seed % 3 == 2 ? "\"pool\":\"a\"" : ON_ALL_POOLS);
	must("POST", "/v1/targets", "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"encrypt\":false}");
	must("POST", VOLUME "/backups", "{\"name\":\"first\",\"id\":\"" ID(4) "\"}");
	AWAIT(shows("/v1/jobs/" ID(4), "\"state\":\"done\""));
	fill("v", TODAY);
	must("PUT", "/v1/jobs/rate", "{\"bytes_per_s\":8192}");
	must("POST", is_revert ? VOLUME "/revert" : VOLUME "/restore", is_revert ? REVERT : RESTORE);
	fiber_sleep(world_chance(4 * NS_PER_S));
	AWAIT(shows(JOB, "\"state\":\"running\""));
	CHECK(succeeds(primary, "DELETE", JOB, ""));
	fiber_sleep(world_chance(world_chance(2) ? 30 * NS_PER_MS : NS_PER_S));
	(world_chance(2) ? machine_kill : machine_power_cut)(primary, 1);
	fiber_sleep(world_chance(10 * NS_PER_S));
	start(primary);
	AWAIT(shows(JOB, "\"state\":\"cancelled\""));
	content_check("v", TODAY, false);
	content_check("v@monday", MONDAY, false);
	nothing_is_left_check();
}

TEST(a_cancelled_revert_or_restore_is_undone_through_a_crash)
{
	play(cancel_plot, 18);
}

/* The metastore forgets the job of a revert that is half done. */
static void lost_job_plot(void)
{
	volume_make(MiB, ON_ALL_POOLS);
	fill("v", TODAY);
	must("PUT", "/v1/jobs/rate", "{\"bytes_per_s\":8192}");
	uint64_t revision = meta_memory_revision(w.store);
	CHECK_EQ(call(&w.machines[0], "POST", VOLUME "/revert", REVERT), 202);
	meta_memory_outage(w.store, NS_PER_S);
	meta_memory_restore(w.store, revision);
	AWAIT(shows(VOLUME "/why", "gets its previous content back"));
	CHECK(!strstr(story.reply, "@SNAPSHOT"));
	content_check("v", TODAY, false);
	nothing_is_left_check();
}

TEST(a_revert_whose_job_is_lost_is_undone)
{
	play(lost_job_plot, 2);
}

/* ---- undoing a revert ---- */

#define UNDO(n) "{\"head_id\":\"" ID(n) "\"}"

static void revert_to(const char *snapshot)
{
	AWAIT(call(&w.machines[0], "POST", VOLUME "/revert",
		   "{\"snapshot\":\"%s\",\"head_id\":\"" ID(2) "\"}", snapshot) == 200);
}

static void undoable_make(uint64_t size_bytes, const char *placement)
{
	volume_make(size_bytes, placement);
	fill("v", TODAY);
}

/* A local volume, an instant revert or one that copied, by seed. The primary crashes at any step, and its caller repeats the request. */
static void undo_crash_plot(void)
{
	struct machine *primary = &w.machines[0], *asked = &w.machines[w.seed % 3 != 0];
	const enum version reverted = w.seed % 3 == 1 ? TUESDAY : MONDAY;
	undoable_make(MiB, w.seed % 3 ? ON_ALL_POOLS : "\"pool\":\"a\"");
	revert_to(reverted == TUESDAY ? "tuesday" : "monday");
	content_check("v", reverted, false);
	must("PUT", "/v1/jobs/rate", "{\"bytes_per_s\":262144}");
	(void)world_call_end(world_call_begin(primary, "POST", VOLUME "/undo-revert", UNDO(5)),
			     sim_now_ns(w.sim) + world_chance(NS_PER_MS << world_chance(13)), NULL);
	(world_chance(2) ? machine_kill : machine_power_cut)(primary, 1);
	fiber_sleep(world_chance(20 * NS_PER_S));
	start(primary);
	for (int i = 0; i < 2; i++) {
		AWAIT(call(asked, "POST", VOLUME "/undo-revert", UNDO(5)) == 200);
		content_check("v", TODAY, false);
	}
	AWAIT(call(asked, "POST", VOLUME "/undo-revert", UNDO(6)) == 200);
	content_check("v", reverted, false);
	content_check("v@monday", MONDAY, false);
	content_check("v@tuesday", TUESDAY, false);
	nothing_is_left_check();
}

TEST(an_undo_happens_once_through_a_crash_and_can_be_undone)
{
	play(undo_crash_plot, 18);
}

static void undo_after_absence_plot(void)
{
	undoable_make(MiB, ON_ALL_POOLS);
	machine_kill(&w.machines[2], 1);
	fill("v", TODAY);
	revert_to(w.seed % 2 ? "tuesday" : "monday");
	start(&w.machines[2]);
	nothing_is_left_check();
	AWAIT(call(&w.machines[0], "POST", VOLUME "/move", "{\"node\":\"%s\"}", w.machines[2].name) == 200);
	AWAIT(call(&w.machines[2], "POST", VOLUME "/undo-revert", UNDO(5)) == 409);
	CHECK(strstr(story.reply, "pinned"));
	must("DELETE", VOLUME "/pin", "");
	AWAIT(call(&w.machines[2], "POST", VOLUME "/undo-revert", UNDO(5)) == 200);
	content_check("v", TODAY, false);
	nothing_is_left_check();
}

TEST(an_undo_moves_a_primary_that_was_down_during_the_revert)
{
	play(undo_after_absence_plot, 2);
}

/* The pool holds three contents, and has no space for a fourth. */
static void undo_no_space_plot(void)
{
	undoable_make(4 * MiB + 512 * KiB, w.seed % 2 ? "\"copies\":\"a\"" : "\"pool\":\"a\"");
	revert_to("tuesday");
	for (int id = 5; id < 7; id++) {
		AWAIT(call(&w.machines[0], "POST", VOLUME "/undo-revert", "%s", id == 5 ? UNDO(5) : UNDO(6)) /
			      100 !=
		      2);
		if (!strstr(story.reply, "too little space"))
			test_fail(__FILE__, __LINE__, "%s", story.reply);
		content_check("v", TUESDAY, false);
	}
	must("DELETE", "/v1/snapshots/v@monday", "");
	fiber_sleep(60 * NS_PER_S);
	AWAIT(call(&w.machines[0], "POST", VOLUME "/undo-revert", UNDO(7)) == 200);
	content_check("v", TODAY, false);
}

TEST(an_undo_that_lacks_space_keeps_both_contents_and_can_be_tried_again)
{
	play(undo_no_space_plot, 2);
}

/* The metastore brings back a finished backup's job, from before it had a snapshot. */
static void repeated_backup_plot(void)
{
	volume_make(MiB, ON_ALL_POOLS);
	must("POST", "/v1/targets", "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"encrypt\":false}");
	fiber_sleep(30 * NS_PER_S); /* so that the job is the next change */
	const uint64_t revision = meta_memory_revision(w.store) + 1;
	must("POST", VOLUME "/backups", "{\"name\":\"first\",\"id\":\"" ID(4) "\"}");
	AWAIT(shows("/v1/jobs/" ID(4), "\"state\":\"done\""));
	must("POST", VOLUME "/backups", "{\"name\":\"second\",\"id\":\"" ID(5) "\"}");
	AWAIT(shows("/v1/jobs/" ID(5), "\"state\":\"done\""));
	fill("v", TODAY);
	meta_memory_outage(w.store, NS_PER_S);
	meta_memory_restore(w.store, revision);
	fiber_sleep(30 * NS_PER_S);
	CHECK(shows("/v1/jobs/" ID(4), "\"state\":\"done\""));
	must("POST", VOLUME "/backups", "{\"name\":\"third\",\"id\":\"" ID(6) "\"}");
	AWAIT(shows("/v1/jobs/" ID(6), "\"state\":\"done\""));
	must("POST", VOLUME "/restore", "{\"backup\":\"v@third\",\"job_id\":\"" ID(2) "\"}");
	AWAIT(shows(JOB, "\"state\":\"done\""));
	content_check("v", TODAY, false);
}

TEST(a_snapshot_that_a_backup_took_again_is_not_the_base_of_the_next_backup)
{
	play(repeated_backup_plot, 1);
}

static void rename_and_grow_plot(void)
{
	volume_make(MiB, w.seed % 2 ? "\"pool\":\"a\"" : ON_ALL_POOLS);
	CHECK_EQ(call(&w.machines[0], "PATCH", VOLUME, "{\"name\":\"new\",\"size_bytes\":4096}"), 400);
	CHECK_EQ(content_check("v", TUESDAY, false), MiB);
}

TEST(a_refused_change_of_size_renames_nothing)
{
	play(rename_and_grow_plot, 2);
}

/* ---- repeats ---- */

static const struct command {
	const char *path, *body;
} commands[] = {
	{"/v1/volumes",
	 "{\"name\":\"v\",\"id\":\"" ID(1) "\",\"size_bytes\":1048576,\"node\":\"a\"," ON_ALL_POOLS "}"},
	{"/v1/volumes", "{\"name\":\"local\",\"id\":\"" ID(2) "\",\"size_bytes\":1048576}"},
	{VOLUME "/snapshots", "{\"name\":\"kept\",\"id\":\"" ID(3) "\"}"},
	{VOLUME "/snapshots", "{\"name\":\"gone\",\"id\":\"" ID(4) "\"}"},
	{VOLUME "/revert", "{\"snapshot\":\"gone\",\"head_id\":\"" ID(5) "\"}"},
	{"/v1/snapshots/v@kept/clone", "{\"name\":\"copy\",\"id\":\"" ID(6) "\"}"},
	{"/v1/snapshots/v@gone/clone", "{\"name\":\"orphan\",\"id\":\"" ID(7) "\"}"},
	{"/v1/volumes/local/snapshots", "{\"name\":\"s\"}"},
	{"/v1/snapshots/local@s/clone", "{\"name\":\"local-copy\",\"id\":\"" ID(8) "\"}"},
	{"/v1/snapshot-groups", "{\"name\":\"g\",\"volumes\":[\"v\",\"copy\"],\"id\":\"" ID(9) "\"}"},
	{"/v1/targets",
	 "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"encrypt\":false,\"id\":\"" ID(a) "\"}"},
	{VOLUME "/backups", "{\"name\":\"first\",\"id\":\"" ID(b) "\"}"},
	{"/v1/backups/v@first/restore", "{\"name\":\"restored\",\"id\":\"" ID(c) "\",\"job_id\":\"" ID(
						d) "\",\"node\":\"a\"," ON_ALL_POOLS "}"},
	/* As the command line sends them: the job's id differs every time. */
	{"/v1/backups/v@first/restore", "{\"name\":\"r1\",\"id\":\"" ID(f) "\",\"replicas\":2}"},
	{"/v1/backups/v/restore", "{\"name\":\"r2\",\"id\":\"10000000-0000-4000-8000-000000000000\"}"},
	{"/v1/backups/v@first/restore",
	 "{\"name\":\"r3\",\"id\":\"11000000-0000-4000-8000-000000000000\",\"pool\":\"a\"}"},
	{"/v1/schedules",
	 "{\"name\":\"nightly\",\"cron\":\"0 3 * * *\",\"action\":\"snapshot\",\"volumes\":[\"v\"],"
	 "\"id\":\"" ID(e) "\"}"},
};

static void repeats_plot(void)
{
	const struct command *end = commands + ARRAY_COUNT(commands);
	for (const struct command *c = commands; c < end; c++) {
		must("POST", c->path, c->body);
		fiber_sleep(2 * NS_PER_S);
	}
	must("DELETE", "/v1/snapshots/v@gone", "");
	must("DELETE", "/v1/snapshots/local@s", "");
	fill("v", TODAY);
	must("POST", VOLUME "/move", "{\"node\":\"b\"}");
	must("POST", "/v1/volumes/restored/move", "{\"node\":\"c\"}");
	fiber_sleep(10 * NS_PER_S);
	machines_for_each (m) {
		for (const struct command *c = commands; c < end; c++) {
			bool is_repeatable = strstr(c->body, "id\"") && !strstr(c->body, "\"name\":\"gone\"");
			if (is_repeatable && call(m, "POST", c->path, "%s", c->body) != 200)
				test_fail(__FILE__, __LINE__, "on %s, %s %s: %s", m->name, c->path, c->body,
					  story.reply);
		}
		/* The id alone does not make a request the same. */
		CHECK_EQ(call(m, "POST", "/v1/snapshots/v@g/clone", "%s", commands[5].body), 409);
		CHECK_EQ(call(m, "POST", "/v1/snapshots/restored@none/clone", "%s", commands[5].body), 404);
		CHECK_EQ(call(m, "POST", "/v1/backups/v@none/restore", "%s", commands[13].body), 404);
	}
	content_check("v", TODAY, false);
}

/* No time passes in which the other nodes could learn of the volumes in the background. */
static void prompt_repeat_plot(void)
{
	must("PATCH", "/v1/cluster/settings", "{\"default_replicas\":0}");
	fiber_sleep(NS_PER_S); /* for every node to hear of it */
	volume_make(MiB, ON_ALL_POOLS);
	must("POST", "/v1/targets", "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"encrypt\":false}");
	must("POST", VOLUME "/backups", "{\"name\":\"first\",\"id\":\"" ID(4) "\"}");
	AWAIT(shows("/v1/jobs/" ID(4), "\"state\":\"done\""));
	for (unsigned i = 5; i < 8; i++)
		machines_for_each (m)
			CHECK_EQ(
				call(m, "POST", "/v1/backups/v@first/restore",
				     "{\"name\":\"r%u\",\"id\":\"%u0000000-0000-4000-8000-000000000000\","
				     "\"content_only\":%s}",
				     i, i,
				     w.seed % 2 ? "true" : "false"), /* a local volume, or a replicated one */
				m == w.machines ? 201 : 200);
}

TEST(a_restore_that_is_repeated_at_once_on_another_node_makes_no_second_volume)
{
	play(prompt_repeat_plot, 2);
}

/* Every node has a snapshot by the name that the clones are asked of. */
static void prompt_local_repeat_plot(void)
{
	must("PATCH", "/v1/cluster/settings", "{\"default_replicas\":0}");
	fiber_sleep(NS_PER_S); /* for every node to hear of it */
	machines_for_each (m) {
		CHECK(succeeds(m, "POST", "/v1/volumes", "{\"name\":\"own\",\"size_bytes\":1048576}"));
		CHECK(succeeds(m, "POST", "/v1/volumes/own/snapshots", "{\"name\":\"s\"}"));
	}
	const uint64_t began_ns = sim_now_ns(w.sim);
	for (unsigned i = 1; i < 9; i++)
		machines_for_each (m)
			CHECK_EQ(call(m, "POST", w.seed % 2 ? "/v1/volumes" : "/v1/snapshots/own@s/clone",
				      "{\"name\":\"n%u\",\"size_bytes\":1048576,"
				      "\"id\":\"%u0000000-0000-4000-8000-000000000000\"}",
				      i, i),
				 m == w.machines ? 201 : 200);
	printf("8 volumes and 16 repeats took %llu ms\n",
	       (unsigned long long)((sim_now_ns(w.sim) - began_ns) / NS_PER_MS));
	meta_memory_outage(w.store, 60 * NS_PER_S);
	CHECK_EQ(call(w.machines, "POST", "/v1/volumes",
		      "{\"name\":\"unchecked\",\"size_bytes\":1048576,\"id\":\"" ID(1) "\"}"),
		 503);
}

TEST(a_local_volume_or_clone_that_is_repeated_at_once_on_another_node_is_made_once)
{
	play(prompt_local_repeat_plot, 4);
}

TEST(a_command_that_is_repeated_with_its_id_succeeds_on_every_node_and_changes_nothing)
{
	play(repeats_plot, 1);
}
