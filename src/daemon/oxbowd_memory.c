/* oxbowd_memory.c: see oxbowd_memory.h. */
#include "daemon/oxbowd_memory.h"

#include "base/budget.h"
#include "base/log.h"
#include "control/node/node.h"

#include <fcntl.h>
#include <malloc.h>
#include <time.h>
#include <unistd.h>

#define SMALL_LIMIT_BYTES   (2 * GiB)
#define GROWTH_BYTES_PER_MS (256 * KiB) /* assumed at most, to choose when to measure again */
#define MEASURE_MIN_MS	    50u
#define MEASURE_MAX_MS	    10000u
#define TRIM_REST_NS	    (250 * NS_PER_MS)
#define TRIM_REST_FACTOR                                                                                     \
	50 /* a trim holds the allocator's locks, so it may take only a small part of the time */
#define LOG_REST_NS (600 * NS_PER_S)

static uint64_t shortages;

void memory_limit_set(uint64_t limit_bytes)
{
	budget_limit_set(limit_bytes);
	if (limit_bytes >= SMALL_LIMIT_BYTES)
		return;
	/* By itself, glibc comes to keep up to 64 MiB of free memory for each thread. */
	mallopt(M_MMAP_THRESHOLD, (int)budget_fit(4 * MiB, 256));
	mallopt(M_TRIM_THRESHOLD, (int)budget_fit(4 * MiB, 256));
}

uint64_t memory_shortages(void)
{
	return shortages;
}

/* Without /proc, only what is counted is known. */
static void measure(int statm_fd)
{
	char text[128] = "";
	const char *resident = pread(statm_fd, text, sizeof(text) - 1, 0) > 0 ? strchr(text, ' ') : NULL;
	budget_measured(resident ? strtoull(resident, NULL, 10) * (uint64_t)sysconf(_SC_PAGESIZE) : 0);
}

static void heap_trim(void *arg)
{
	uint64_t *cpu_ns = arg;
	struct timespec from, to;
	clock_gettime(CLOCK_THREAD_CPUTIME_ID, &from);
	malloc_trim(0);
	clock_gettime(CLOCK_THREAD_CPUTIME_ID, &to);
	*cpu_ns = (uint64_t)((to.tv_sec - from.tv_sec) * (long)NS_PER_S + to.tv_nsec - from.tv_nsec);
}

static void watch_main(void *arg)
{
	struct node *n = arg;
	const int statm_fd = open("/proc/self/statm", O_RDONLY | O_CLOEXEC);
	uint64_t trim_due_ns = 0, log_due_ns = 0, trim_ns;
	for (bool was_short = false;;) {
		const uint64_t now_ns = rt_now_ns(node_rt(n));
		measure(statm_fd);
		if (budget_is_tight() && now_ns >= trim_due_ns) {
			rt_offload(heap_trim, &trim_ns);
			trim_due_ns = now_ns + u64_max(TRIM_REST_NS, TRIM_REST_FACTOR * trim_ns);
			measure(statm_fd);
		}
		if (budget_is_tight())
			node_caches_shrink(n);

		const bool is_short = budget_is_short();
		shortages += is_short && !was_short;
		was_short = is_short;
		if (is_short && now_ns >= log_due_ns) {
			log_due_ns = now_ns + LOG_REST_NS;
			LOG_WARN("daemon.memory_short",
				 "the daemon is near its memory limit: requests and jobs wait for each other",
				 F_U64("memory_bytes", budget_limit_bytes()),
				 F_U64("cache_bytes", budget_used_by(BUDGET_CACHES)),
				 F_U64("payload_bytes", budget_used_by(BUDGET_PAYLOADS)),
				 F_U64("job_bytes", budget_used_by(BUDGET_JOBS)),
				 F_U64("restore_bytes", budget_used_by(BUDGET_RESTORES)),
				 F_U64("reply_bytes", budget_used_by(BUDGET_REPLIES)),
				 F_U64("other_bytes", budget_used_by(BUDGET_OTHER)));
		}
		const uint64_t free_bytes =
			budget_usable_bytes() - u64_min(budget_usable_bytes(), budget_used_bytes());
		fiber_sleep(
			u64_min(u64_max(free_bytes / GROWTH_BYTES_PER_MS, MEASURE_MIN_MS), MEASURE_MAX_MS) *
			NS_PER_MS);
	}
}

void memory_watch_start(struct node *n)
{
	fiber_spawn(node_rt(n), "memory", watch_main, n);
}
