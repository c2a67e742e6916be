/*
 * scenario.h: directed scenarios on whole simulated nodes. A plot is a function that acts as the user, in a world of its own.
 *
 *     scenario_play(plot, 3);                    with scenario.variant 0, 1 and 2
 *     scenario_sweep(plot, NODE_FAULTS);         with each of those faults at each moment between moments_begin() and moments_end()
 *
 * With OXBOW_SWEEP_STEP above 1, as in `make test`, a sweep tries each fault at one moment only.
 * A failure names its seed: OXBOW_SEED=N and the test's name replay it. OXBOW_SEEDS=N plays every case with that many seeds.
 */
#ifndef OXBOW_TESTS_SCENARIO_H
#define OXBOW_TESTS_SCENARIO_H

#include "backup/objects/objects_memory.h"
#include "base/test.h"
#include "control/record/document.h"
#include "doubles/nodes_double.h"

#define FAULT_NS (4 * FAIL_OVER_NS) /* long enough for other nodes to take over */
#define ID(n)	 "0" #n "000000-0000-4000-8000-000000000000"
#define VOLUME	 "/v1/volumes/" ID(1) /* its name is v */

enum fault {
	NO_FAULT = 1 << 0,
	RESTART = 1 << 1, /* killed, and back before a fail-over */
	KILL = 1 << 2,
	POWER_CUT = 1 << 3,
	BLACKOUT = 1 << 4, /* all machines lose power */
	PAUSE = 1 << 5,
	CUT = 1 << 6, /* from the other nodes and the metastore */
	NO_METASTORE = 1 << 7,
	MOVE = 1 << 8, /* v goes to the next node */
	/* Of a request to the backup target. */
	REFUSED = 1 << 9,
	REPLY_LOST = 1 << 10,
	LATE = 1 << 11,
	FLAKY_METASTORE = 1 << 12, /* it loses and delays some calls of every node */

	CRASHES = RESTART | POWER_CUT | BLACKOUT,
	NODE_FAULTS = CRASHES | KILL | PAUSE | CUT | NO_METASTORE | FLAKY_METASTORE,
	TARGET_FAULTS = REFUSED | REPLY_LOST | LATE,
};

/* What counts as a moment, besides each call of moment_pass(). */
enum moments {
	AT_RECORDS = 1,	       /* the metastore has changed */
	AT_FLUSHES = 2,	       /* the victim's disk has been flushed */
	AT_TARGET_READS = 4,   /* the victim is about to read from the backup target */
	AT_TARGET_CHANGES = 8, /* or to change it */
};

extern struct scenario {
	/* A test may set all but the seed and the objects. machine_count [3], fail_over_ns [FAIL_OVER_NS] */
	struct world_options options;
	bool is_local; /* a test may set it: v is a local volume of node a */
	uint32_t variant;
	enum fault fault;
	bool has_struck; /* the moment has come */
	struct objects_memory *store;
	char reply[8192]; /* to the last call; any fiber's next one replaces it */
	struct js *json;  /* the same; may be NULL */
} scenario;

void scenario_play(void (*plot)(void), uint32_t variants);
void scenario_sweep(void (*plot)(void), enum fault faults);
/* The plot must fail with that planted bug (sim/mutant.h), at a check whose text has `check`. `faults` is 0 to play one variant. */
void scenario_catch(unsigned mutant, void (*plot)(void), uint32_t variant, enum fault faults,
		    const char *check);

/* ---- checks, from any fiber ---- */

void scenario_fail(const char *file, int line, const char *check);

#define EXPECT(condition) ((condition) ? (void)0 : scenario_fail(__FILE__, __LINE__, #condition))
#define AWAIT(condition)                                                                                     \
	for (uint64_t until_ns = sim_now_ns(w.sim) + 300 * NS_PER_S; !(condition);                           \
	     fiber_sleep(NS_PER_S / 8))                                                                      \
		if (sim_now_ns(w.sim) > until_ns)                                                            \
	scenario_fail(__FILE__, __LINE__, "never " #condition)

/* ---- faults ---- */

/* It begins when the caller suspends, and ends by itself. One at a time. */
void fault_inject(enum fault fault, struct machine *victim);
/* Returns once it has ended, and every node runs. */
void fault_await_end(void);
void moments_begin(enum moments moments, struct machine *victim);
void moment_pass(void);
void moments_end(void);

/* ---- the user ---- */

/* The HTTP status; 0 without an answer. */
OX_PRINTF(4, 5) int call(struct machine *m, const char *method, const char *path, const char *format, ...);
/* Repeats the request, on one node after another, until it succeeds. A refusal that is final fails the scenario. */
OX_PRINTF(3, 4) int must(const char *method, const char *path, const char *format, ...);
/* Whether a node answers a GET with that text. */
bool shows(const char *path, const char *wanted);
/* Of the last reply; "" if it has none. */
const char *replied(const char *field);
/* The field of a request that puts a new volume in pool a: alone if scenario.is_local, else with replicas in b and c. */
const char *placement(void);
void volume_make(uint64_t size_bytes);
/* Fails unless the job is done in the end. It is the last reply then. */
void job_await_done(const char *id);

/* ---- clients ---- */

/* Runs `fn` in the machine's process, once that serves the export. Returns its result, or why it did not run or end. */
int client_run(struct machine *m, const char *export, int (*fn)(struct engine *e, void *ctx), void *ctx);
/* On one node after another, until it succeeds. */
void client_insist(const char *export, int (*fn)(struct engine *e, void *ctx), void *ctx);

/* Every word of a block holds the same number. */
#define CONTENT_BLOCKS_MAX 1024u
struct content {
	uint32_t block_count, blocks[CONTENT_BLOCKS_MAX];
};

/* Gives each block of the range a number of its own within `version`, or zeroes if that is 0. The content grows if need be. */
void content_set(struct content *c, uint32_t first, uint32_t count, uint32_t version);
/* Zeroes beyond the end of `wanted` are no difference: a restore does not shrink a volume. */
bool content_matches(const struct content *found, const struct content *wanted);
void content_parse(struct content *c, const uint64_t *data, uint64_t size_bytes);
/* For client_run(). */
int content_read(struct engine *e, void *content);
/* Grows the volume if need be, writes or zeroes the blocks that differ, and flushes. */
void content_write(const char *volume, struct content *c);
bool export_holds(const char *export, const struct content *wanted);

#endif
