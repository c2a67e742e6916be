/*
 * sim_seeds.c: seeds run by processes of their own.
 *
 * The parent forks workers, which take seed after seed from a shared counter and note in shared memory what they are at, so
 * that a worker that dies of an assert still tells which seed and crash state it was.
 */
#include "oxbow-sim.h"

#include "base/narrow.h"
#include "sim/cluster/cluster_run.h"
#include "sim/nodes/nodes_run.h"
#include "sim/pool/pool_run.h"
#include "sim/sim.h"
#include "sim_heap.h"
#include "sim_wire.h"

#include <execinfo.h>
#include <signal.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define STATE_LIMIT_S                                                                                        \
	60u /* a crash state that takes longer than this of CPU time hangs without waiting for anything */

#define CLUSTER_LIMIT_S 30u /* the same of a cluster's whole life */
#define LARGEST_LIMIT_S                                                                                      \
	240u /* a volume of 128 TiB takes a second for each pass over a layer. A planted bug is given less */
#define WIRED_A_PROCESS 8u /* clusters: what processes that are killed there leave is some 45 MiB a seed */

struct shared *shared;
static struct worker *self;

uint64_t clock_s(void)
{
	struct timespec now;
	clock_gettime(CLOCK_MONOTONIC, &now);
	return (uint64_t)now.tv_sec;
}

/* ---- workers ------------------------------------------------------------------------------------------------------------ */

/* In CPU time, so that a busy machine fails no seed. 0: none. */
static void limit_set(unsigned seconds)
{
	setitimer(ITIMER_PROF, &(struct itimerval){.it_value.tv_sec = seconds}, NULL);
}

static void note_progress(uint64_t seed, uint64_t state_id)
{
	self->seed = seed;
	self->state_id = state_id;
	limit_set(STATE_LIMIT_S);
}

static void print_replay(FILE *out, uint64_t seed, uint64_t state_id)
{
	fprintf(out, "replay: oxbow-sim%s%s --seed %llu", mutants_are_built ? "-mutants" : "",
		narrow_active ? " --narrow" : "", (unsigned long long)seed);
	if (options.decay)
		fprintf(out, " --decay");
	if (options.import)
		fprintf(out, " --import %s", options.import);
	if (run_breaks_links)
		fprintf(out, " --links");
	if (run_has_points)
		fprintf(out, " --points");
	if (run_fills)
		fprintf(out, " --fill");
	if (options.node_count)
		fprintf(out, " --node-count %u", options.node_count);
	if (options.volume_count)
		fprintf(out, " --volumes %u", options.volume_count);
	if (options.nodes || options.sites)
		fprintf(out, " --%s%s --tell", options.sites ? "sites" : "nodes",
			options.twice ? " --twice" : "");
	else if (options.cluster)
		fprintf(out, " --cluster%s --tell", options.wire ? " --wire" : "");
	else
		fprintf(out, " --states %u", options.states);
	if (state_id)
		fprintf(out, " --state %llu", (unsigned long long)state_id);
	if (options.mutant)
		fprintf(out, " --mutant %u", options.mutant);
	fprintf(out, "\n");
}

static void tell(const char *line)
{
	puts(line);
}

static void complain(const char *line)
{
	fprintf(stderr, "%s\n", line);
}

/* The process is lost anyway: say where it was. */
static void dying(int signo)
{
	char where[200];
	void *frames[40];
	signal(signo, SIG_DFL);
	fflush(stdout);
	if (!run_is_quiet)
		backtrace_symbols_fd(frames, backtrace(frames, (int)ARRAY_COUNT(frames)), 2);
	run_dying(where, sizeof(where));
	if (!run_is_quiet)
		cluster_story_tell(complain, run_event_lines);
	snprintf(shared->failure, sizeof(shared->failure), "%s (%s)",
		 signo == SIGPROF ? "endless loop" : strsignal(signo), where);
	if (!run_is_quiet) {
		fprintf(stderr, "FAILED seed %llu: %s\n", (unsigned long long)self->seed, shared->failure);
		print_replay(stderr, self->seed, self->state_id);
	}
	_exit(EXIT_DIED);
}

static void catch_signals(void)
{
	static uint8_t stack[256 * 1024];
	stack_t alternative = {.ss_sp = stack, .ss_size = sizeof(stack)};
	struct sigaction action = {.sa_handler = dying, .sa_flags = SA_ONSTACK};
	static const int signals[] = {SIGABRT, SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGPROF};
	sigaltstack(&alternative, NULL);
	for (size_t i = 0; i < ARRAY_COUNT(signals); i++)
		sigaction(signals[i], &action, NULL);
}

static void count_report(const struct run_report *report)
{
	shared->seeds++;
	shared->states += report->states;
	shared->points += report->points;
	shared->writes += report->device_writes;
	shared->steps += report->steps;
}

static void print_hash(uint64_t seed, uint64_t hash)
{
	if (options.print_hash)
		printf("seed %llu hash %016llx\n", (unsigned long long)seed, (unsigned long long)hash);
}

/* `where` (NULL: nowhere in particular) and `state_id` (0: none) are of the crash state. */
static void seed_failed(uint64_t seed, const char *what, const char *where, uint64_t state_id)
{
	snprintf(shared->failure, sizeof(shared->failure), "%.300s", what);
	fflush(stdout);
	if (!run_is_quiet) {
		fprintf(stderr, "FAILED seed %llu: %s\n", (unsigned long long)seed, what);
		if (where)
			fprintf(stderr, "crash state: %s\n", where);
		print_replay(stderr, seed, state_id);
	}
	self->seed = seed;
	self->state_id = state_id;
}

static bool cluster_seed_run(uint64_t seed)
{
	struct cluster_report report;
	struct cluster_spec spec = {.seed = seed,
				    .wire = options.wire ? &sim_wire : NULL,
				    .tell = options.tell ? tell : NULL,
				    .tell_end = run_is_quiet ? NULL : complain,
				    .end_lines = run_event_lines,
				    .prefers_decay = options.decay};
	note_progress(seed, 0);
	limit_set(mutants_are_built ? CLUSTER_LIMIT_S : LARGEST_LIMIT_S);
	bool ok = cluster_run(&spec, &report);
	limit_set(0);
	shared->seeds++;
	shared->requests += report.requests;
	shared->kills += report.kills + report.power_cuts;
	shared->rollbacks += report.rollbacks;
	shared->grants += report.grants;
	shared->helps += report.helps;
	shared->engines += report.engines;
	shared->virtual_ms += report.virtual_ns / NS_PER_MS;
	print_hash(seed, report.hash);
	if (!ok)
		seed_failed(seed, report.what, NULL, 0);
	return ok;
}

static bool nodes_seed_run(uint64_t seed)
{
	struct nodes_report report, again;
	const struct nodes_spec spec = {.seed = seed,
					.node_count = options.node_count,
					.volume_count = options.volume_count,
					.tell = options.tell ? tell : NULL};
	note_progress(seed, 0);
	limit_set(options.node_count || options.volume_count ? 0 : CLUSTER_LIMIT_S);
	bool ok = nodes_run(&spec, &report);
	if (ok && options.twice && (!nodes_run(&spec, &again) || again.hash != report.hash)) {
		snprintf(report.what, sizeof(report.what), "a second run of the seed differs from the first");
		ok = false;
	}
	if (options.checker && strncmp(report.what, options.checker, strcspn(options.checker, ":")) != 0)
		ok = true;
	limit_set(0);
	shared->seeds++;
	shared->requests += report.requests;
	shared->api_calls += report.api_calls;
	shared->faults += report.faults;
	shared->causes_named += report.causes_named;
	shared->undetectable += report.is_undetectable;
	shared->virtual_ms += report.virtual_ns / NS_PER_MS;
	print_hash(seed, report.hash);
	if (!ok)
		seed_failed(seed, report.what, NULL, 0);
	return ok;
}

static bool sites_seed_run(uint64_t seed)
{
	struct sites_report report, again;
	const struct sites_spec spec = {seed, options.tell ? tell : nullptr};
	note_progress(seed, 0);
	bool ok = sites_run(&spec, &report);
	if (ok && options.twice && (!sites_run(&spec, &again) || again.hash != report.hash)) {
		snprintf(report.what, sizeof(report.what), "a second run of the seed differs from the first");
		ok = false;
	}
	if (options.checker && strncmp(report.what, options.checker, strcspn(options.checker, ":") + 1) != 0)
		ok = true;
	limit_set(0);
	shared->seeds++;
	shared->writes += report.writes;
	shared->api_calls += report.api_calls;
	shared->faults += report.faults;
	shared->promotions += report.promotions;
	shared->restores += report.restores;
	shared->virtual_ms += report.virtual_ns / NS_PER_MS;
	print_hash(seed, report.hash);
	if (!ok)
		seed_failed(seed, report.what, nullptr, 0);
	return ok;
}

static bool pool_seed_run(uint64_t seed)
{
	struct run_report report;
	struct run_spec spec = {.seed = seed, .states = options.states, .only_state = options.only_state};
	bool ok = pool_run(&spec, &report);
	limit_set(0);
	count_report(&report);
	print_hash(seed, report.hash);
	if (!ok)
		seed_failed(seed, report.what, report.where, report.state_id);
	return ok;
}

static bool seed_run(uint64_t seed)
{
	if (options.sites)
		return sites_seed_run(seed);
	if (options.nodes)
		return nodes_seed_run(seed);
	return options.cluster ? cluster_seed_run(seed) : pool_seed_run(seed);
}

/* With the real protocol there is TLS, whose library has memory of its own. */
static void seed_forget(void)
{
	if (options.wire)
		return;
	sim_forget_spares();
	sim_heap_forget();
}

static void worker_main(void)
{
	static char lines[BUFSIZ];
	catch_signals();
	setvbuf(stdout, lines, _IOFBF, sizeof(lines));
	sim_heap_keep();
	for (unsigned i = 0; !shared->stop; i++) {
		/* Killed nodes leave their ciphers in OpenSSL's heap. */
		if ((options.wire && i == WIRED_A_PROCESS) ||
		    ((options.nodes || options.sites) && i == 1000)) {
			fflush(stdout);
			_exit(EXIT_MORE);
		}
		uint64_t seed = shared->next_seed++;
		if (seed > options.last_seed)
			break;
		if (!seed_run(seed)) {
			fflush(stdout);
			_exit(EXIT_FAILED);
		}
		seed_forget();
	}
	fflush(stdout);
	_exit(EXIT_FINE);
}

static void worker_start(struct worker *w)
{
	fflush(stdout);
	fflush(stderr);
	pid_t pid = fork();
	if (pid == 0) {
		self = w;
		worker_main();
	}
	w->pid = pid; /* by the parent: the memory is shared */
}

/* ---- the parent -------------------------------------------------------------------------------------------------------------- */

static void cluster_progress_print(uint64_t elapsed_s, bool final)
{
	fprintf(stdout,
		"%s%llu clusters, %llu requests, %llu processes killed or machines cut off, %llu engines, "
		"%llu rollbacks, %llu hosts revoked, %llu visits to helpers, %llu s of their time, "
		"%llu failures, %llu s%s",
		final ? "" : "\r", (unsigned long long)shared->seeds, (unsigned long long)shared->requests,
		(unsigned long long)shared->kills, (unsigned long long)shared->engines,
		(unsigned long long)shared->rollbacks, (unsigned long long)shared->grants,
		(unsigned long long)shared->helps, (unsigned long long)shared->virtual_ms / 1000,
		(unsigned long long)shared->failures, (unsigned long long)elapsed_s, final ? "\n" : "");
	fflush(stdout);
}

static void nodes_progress_print(uint64_t elapsed_s, bool final)
{
	fprintf(stdout,
		"%s%llu seeds, %llu requests, %llu API calls, %llu faults, %llu causes named, %llu ended at "
		"an undetectable restore, "
		"%llu simulated s, %llu failures, %llu s%s",
		final ? "" : "\r", (unsigned long long)shared->seeds, (unsigned long long)shared->requests,
		(unsigned long long)shared->api_calls, (unsigned long long)shared->faults,
		(unsigned long long)shared->causes_named, (unsigned long long)shared->undetectable,
		(unsigned long long)shared->virtual_ms / 1000, (unsigned long long)shared->failures,
		(unsigned long long)elapsed_s, final ? "\n" : "");
	fflush(stdout);
}

static void sites_progress_print(uint64_t elapsed_s, bool final)
{
	printf("%s%llu seeds, %llu writes, %llu API calls, %llu faults, %llu promotions, %llu restores, "
	       "%llu simulated s, %llu failures, %llu s%s",
	       final ? "" : "\r", (unsigned long long)shared->seeds, (unsigned long long)shared->writes,
	       (unsigned long long)shared->api_calls, (unsigned long long)shared->faults,
	       (unsigned long long)shared->promotions, (unsigned long long)shared->restores,
	       (unsigned long long)shared->virtual_ms / 1000, (unsigned long long)shared->failures,
	       (unsigned long long)elapsed_s, final ? "\n" : "");
	fflush(stdout);
}

static void progress_print(uint64_t start_s, bool final)
{
	uint64_t elapsed = clock_s() - start_s;
	if (options.sites) {
		sites_progress_print(elapsed, final);
		return;
	}
	if (options.cluster || options.nodes) {
		(options.nodes ? nodes_progress_print : cluster_progress_print)(elapsed, final);
		return;
	}
	fprintf(stdout,
		"%s%llu seeds, %llu crash states, %llu crash points, %llu device writes, %llu steps, "
		"%llu failures, %llu s%s",
		final ? "" : "\r", (unsigned long long)shared->seeds, (unsigned long long)shared->states,
		(unsigned long long)shared->points, (unsigned long long)shared->writes,
		(unsigned long long)shared->steps, (unsigned long long)shared->failures,
		(unsigned long long)elapsed, final ? "\n" : "");
	fflush(stdout);
}

static struct worker *worker_of(pid_t pid)
{
	for (uint32_t i = 0; i < options.workers; i++) {
		if (shared->workers[i].pid == pid)
			return &shared->workers[i];
	}
	return NULL;
}

/* A worker has ended. True if another takes its place. */
static bool worker_ended(struct worker *w, int status)
{
	if (WIFEXITED(status) && WEXITSTATUS(status) == EXIT_FINE)
		return false;
	if (WIFEXITED(status) && WEXITSTATUS(status) == EXIT_MORE)
		return true;
	shared->failures++;
	shared->failed_seed = w->seed;
	if (WIFSIGNALED(status)) {
		fprintf(stderr, "FAILED seed %llu: %s\n", (unsigned long long)w->seed,
			strsignal(WTERMSIG(status)));
		print_replay(stderr, w->seed, w->state_id);
	}
	if (!options.keep_going)
		shared->stop = true;
	return options.keep_going;
}

static void time_check(uint64_t start_s, bool show)
{
	if (options.for_s && clock_s() - start_s >= options.for_s)
		shared->stop = true;
	if (show && isatty(1))
		progress_print(start_s, false);
}

/* A seed without a verdict proves nothing, so a change that makes them common must not pass. */
static void verdicts_check(void)
{
	const uint64_t most = 4 + shared->seeds / 40;
	if (shared->undetectable <= most)
		return;
	shared->failures++;
	fprintf(stderr, "FAILED: %llu of %llu seeds ended without a verdict, and at most %llu may\n",
		(unsigned long long)shared->undetectable, (unsigned long long)shared->seeds,
		(unsigned long long)most);
}

bool seeds_run(bool show)
{
	uint64_t start_s = clock_s();
	uint32_t alive = options.workers;
	memset(shared, 0, sizeof(*shared));
	shared->next_seed = options.first_seed;
	for (uint32_t i = 0; i < options.workers; i++)
		worker_start(&shared->workers[i]);
	while (alive > 0) {
		int status;
		pid_t pid = waitpid(-1, &status, options.for_s || show ? WNOHANG : 0);
		struct worker *w = pid > 0 ? worker_of(pid) : NULL;
		if (pid == 0) {
			usleep(100000);
			time_check(start_s, show);
		} else if (w && worker_ended(w, status)) {
			worker_start(w);
		} else if (w) {
			alive--;
		}
	}
	if (show) { /* a search for a planted bug must not take this for its find */
		verdicts_check();
		progress_print(start_s, true);
	}
	return shared->failures == 0;
}

bool seeds_prepare(void)
{
	shared = mmap(NULL, sizeof(*shared), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	if (shared == MAP_FAILED)
		return false;
	run_progress = note_progress;
	return true;
}
