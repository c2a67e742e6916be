/* sim_mutants.c: bugs planted in the store and in the mirror, one at a time, each to be caught by a seed. See sim/mutant.h. */
#include "oxbow-sim.h"

#include "base/narrow.h"
#include "sim/cluster/cluster_mutants.h"
#include "sim/nodes/nodes_run.h"
#include "sim/pool/pool_mutants.h"
#include "sim/pool/pool_run.h"
#include "sim_hints.h"

#include <errno.h>
#include <stdio.h>

#ifdef OXBOW_MUTANTS
const bool mutants_are_built = true;
#else
const bool mutants_are_built = false;
#endif

/* Most bugs show in any run; some only at a moment that is rarely looked at, some only in a run that is rarely drawn. */
static const struct {
	uint64_t seeds;
	uint32_t states;
} mutant_passes[] = {{300, 100}, {1500, 3}, {150, 800}};

#define CLUSTER_MUTANT_SEEDS 300u
#define SITES_MUTANT_SEEDS   100u
#define NODES_MUTANT_SEEDS   2000u

static bool has_found_real_bug;

static const struct pool_mutant *mutant_list(void)
{
	if (options.sites)
		return sites_mutants;
	return options.nodes ? nodes_mutants : options.cluster ? cluster_mutants : pool_mutants;
}

/* ---- by a test ------------------------------------------------------------------------------------------------------------ */

/* A bug may make a test run for ever, which is noticed, too. In CPU time: a busy machine must neither fail a test nor catch a bug. */
#define TEST_LIMIT_S 20

/* Does a test fail, of those whose names have `only` in them? `name` is "" if the program ended without saying which. */
static bool program_fails(const char *program, int len, uint32_t mutant, const char *only,
			  char name[SIM_TEST_NAME_SIZE])
{
	char command[600], line[400];
	bool is_named = false, lacks_test = false;
	snprintf(command, sizeof(command), "exec 2>&1; ulimit -t %u; OXBOW_MUTANT=%u '%.*s' %s", TEST_LIMIT_S,
		 mutant, len, program, only);
	FILE *out = popen(command, "r");
	while (out && fgets(line, sizeof(line), out)) {
		is_named = is_named || sscanf(line, "FAILED " SIM_TEST_NAME_SCAN, name) == 1;
		lacks_test |= strstr(line, "no test has") != NULL; /* it is another program's */
	}
	return out && pclose(out) != 0 && !lacks_test;
}

static bool test_fails(uint32_t mutant, const char *only, char name[SIM_TEST_NAME_SIZE])
{
	*name = '\0';
	for (const char *at = options.by; at;) {
		size_t len = strcspn(at, ",");
		if (program_fails(at, (int)len, mutant, only, name))
			return true;
		at = at[len] ? at + len + 1 : NULL;
	}
	return false;
}

static bool test_notices(uint32_t mutant)
{
	const struct sim_hint *hint = sim_hint_find(mutant);
	struct sim_hint found = {.mutant = mutant};
	bool as_before = hint && *hint->test && test_fails(mutant, hint->test, found.test);
	if (!as_before && !test_fails(mutant, "", found.test))
		return false;
	printf("caught %3u  by %s\n", mutant, *found.test ? found.test : "a test that crashed or timed out");
	if (*found.test)
		(void)sim_hint_set(&found);
	return true;
}

/* ---- by a seed ------------------------------------------------------------------------------------------------------------- */

static bool seed_fails(uint64_t seed)
{
	uint64_t first_seed = options.first_seed;
	options.first_seed = options.last_seed = seed;
	bool fails = !seeds_run(false);
	options.first_seed = first_seed;
	return fails;
}

/* By the seed that caught it the last time. */
static bool hint_holds(uint32_t mutant)
{
	const struct sim_hint *hint = sim_hint_find(mutant);
	if (!hint || !hint->seed)
		return false;
	options.states = hint->states;
	return seed_fails(hint->seed);
}

static bool search_finds(void)
{
	if (options.cluster || options.nodes || options.sites) {
		options.last_seed = options.first_seed +
				    (options.nodes   ? NODES_MUTANT_SEEDS
				     : options.sites ? SITES_MUTANT_SEEDS
						     : CLUSTER_MUTANT_SEEDS) -
				    1;
		return !seeds_run(false);
	}
	for (size_t i = 0; i < ARRAY_COUNT(mutant_passes); i++) {
		options.last_seed = options.first_seed + mutant_passes[i].seeds - 1;
		options.states = mutant_passes[i].states;
		if (!seeds_run(false))
			return true;
	}
	return false;
}

/* A rare one is searched for only where that is asked for; its hint is tried always. */
static bool mutant_try(const struct pool_mutant *m, bool may_search)
{
	uint64_t start_s = clock_s();
	mutant_active = m->number;
	narrow_active = m->narrow;
	options.checker = options.nodes || options.sites ? m->text : NULL;
	bool caught = hint_holds(m->number);
	if (!caught && test_notices(m->number))
		return true;
	caught = caught || (may_search && search_finds());
	const struct sim_hint found = {
		.mutant = m->number, .seed = shared->failed_seed, .states = options.states};
	if (!caught && !may_search)
		return false;
	printf("%s %3u  seed %-5llu %7llu states %4llu s  %s\n", caught ? "caught" : "MISSED", m->number,
	       (unsigned long long)shared->failed_seed, (unsigned long long)shared->states,
	       (unsigned long long)(clock_s() - start_s), m->text);
	if (caught)
		printf("            %s\n", shared->failure);
	fflush(stdout);
	/* A search of thousands of seeds also finds real bugs, which must not pass for the planted one. */
	mutant_active = 0;
	options.checker = NULL;
	if (caught && seed_fails(found.seed)) {
		printf("FAILED seed %llu, also with no bug planted: %s\n",
		       (unsigned long long)shared->failed_seed, shared->failure);
		fflush(stdout);
		has_found_real_bug = true;
	} else if (caught) {
		(void)sim_hint_set(&found);
	}
	return caught;
}

/* In src/sim or src/data/engine, which tells the story in which the bug shows, and is run by itself. */
static bool has_test(const struct pool_mutant *m)
{
	return strstr(m->text, "_test)") != NULL;
}

/* Each planted bug must be caught. Those that take long to find have a run of their own. */
static int run_mutants(bool rare)
{
	uint32_t caught = 0, total = 0, left = 0;
	run_is_quiet = true;
	for (const struct pool_mutant *m = mutant_list(); m->number; m++) {
		if (rare && !m->rare)
			continue;
		bool may_search = m->rare == rare, is_caught = mutant_try(m, may_search);
		caught += is_caught ? 1 : 0;
		left += !is_caught && !may_search && !has_test(m) ? 1 : 0;
		total += is_caught || may_search ? 1 : 0;
	}
	printf("%u of %u mutants caught\n", caught, total);
	if (left)
		printf("SKIP %u rare mutants that no seed is known for: minutes each; oxbow-sim-mutants "
		       "%s--mutants --rare\n",
		       left, options.cluster ? "--cluster " : "");
	return caught == total && !has_found_real_bug ? EXIT_FINE : EXIT_FAILED;
}

static int hints_bad(int err, uint32_t line)
{
	fprintf(stderr, "oxbow-sim: %s: %s (line %u)\n", options.hints,
		err == -EINVAL ? "neither MUTANT SEED STATES nor MUTANT TEST" : strerror(-err), line);
	return EXIT_USAGE;
}

int mutants_run(void)
{
	uint32_t line = 0;
	char name[SIM_TEST_NAME_SIZE];
	if (test_fails(0, "", name)) {
		fprintf(stderr, "oxbow-sim: %s: fails with no bug planted: %s\n", options.by, name);
		return EXIT_USAGE;
	}
	int err = options.hints ? sim_hints_load(options.hints, &line) : 0;
	if (err)
		return hints_bad(err, line);
	int status = run_mutants(options.rare);
	err = options.hints && options.learn ? sim_hints_save(options.hints) : 0;
	return err ? hints_bad(err, 0) : status;
}

void mutants_list(void)
{
	for (const struct pool_mutant *m = mutant_list(); m->number; m++)
		printf("%3u  %s\n", m->number, m->text);
}
