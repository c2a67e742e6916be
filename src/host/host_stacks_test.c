/*
 * host_stacks_test.c: many fibers need few mappings, and an overflow stops the process, with and without guard markers.
 *
 * Stacks belong to the process, so each case runs in a child. madvise() and vm.max_map_count are wrapped to imitate an older kernel.
 */
#include "base/test.h"
#include "host/host.h"
#include "rt/rt_platform.h"

#include <signal.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#define GUARD_INSTALL 102
#define MAP_COUNT     1024
#define FIBERS	      2048 /* which would take four times MAP_COUNT with a protected page each */

/* The sanitizers map memory for each fiber, and handle faults themselves. */
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
#define IS_SANITIZED 1
#elif defined(__has_feature)
#define IS_SANITIZED (__has_feature(address_sanitizer) || __has_feature(thread_sanitizer))
#else
#define IS_SANITIZED 0
#endif

static bool is_old_kernel;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
int __real_madvise(void *start, size_t len_bytes, int advice);
int __wrap_madvise(void *start, size_t len_bytes, int advice);
FILE *__real_fopen64(const char *path, const char *mode);
FILE *__wrap_fopen64(const char *path, const char *mode);

int __wrap_madvise(void *start, size_t len_bytes, int advice)
{
	if (!is_old_kernel || advice != GUARD_INSTALL)
		return __real_madvise(start, len_bytes, advice);
	errno = EINVAL;
	return -1;
}

FILE *__wrap_fopen64(const char *path, const char *mode)
{
	static char count[16];
	if (strcmp(path, "/proc/sys/vm/max_map_count") != 0)
		return __real_fopen64(path, mode);
	return fmemopen(count, (size_t)snprintf(count, sizeof(count), "%d\n", MAP_COUNT), "r");
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

static int mappings_count(void)
{
	int count = 0;
	FILE *maps = fopen("/proc/self/maps", "re");
	CHECK(maps);
	for (int c; (c = fgetc(maps)) != EOF;)
		count += c == '\n';
	fclose(maps);
	return count;
}

static void wait_for_ever(void *arg)
{
	(void)arg;
	fiber_park();
}

static void check_mappings(void *arg)
{
	CHECK(mappings_count() - *(int *)arg < MAP_COUNT * 3 / 4);
	_exit(0);
}

static void exit_unnoticed(void *arg)
{
	(void)arg;
	_exit(0);
}

/* Writes one byte a little below the stack, as the first call of an oversized frame would. */
static void overflow(void *arg)
{
	(void)arg;
	volatile char *below = (char *)__builtin_frame_address(0) - RT_STACK_BYTES - 4 * KiB;
	fiber_spawn(rt_current(), "next", exit_unnoticed, NULL);
	*below = 1;
	fiber_park();
}

/* The wait status of a process that runs `last` behind `waiting` other fibers. */
static int child_run(bool on_old_kernel, unsigned waiting, void (*last)(void *arg))
{
	int status;
	fflush(NULL);
	pid_t child = fork();
	CHECK(child >= 0);
	if (child == 0) {
		prctl(PR_SET_DUMPABLE, 0);
		signal(SIGSEGV, SIG_DFL);
		signal(SIGABRT, SIG_DFL);
		is_old_kernel = on_old_kernel;
		struct rt *rt = host_rt_new(&(struct host_options){0});
		CHECK(rt);
		int before = mappings_count();
		for (unsigned i = 0; i < waiting; i++)
			fiber_spawn(rt, "waiting", wait_for_ever, NULL);
		fiber_spawn(rt, "last", last, &before);
		host_rt_run(rt);
		_exit(1);
	}
	CHECK_EQ(waitpid(child, &status, 0), child);
	return status;
}

static char *deep;

static __attribute__((noinline)) void stack_touch(void)
{
	volatile char bytes[12 * KiB];
	for (size_t i = 0; i < sizeof(bytes); i++)
		bytes[i] = 1;
	deep = (char *)__builtin_frame_address(0) - sizeof(bytes);
}

static void touch_and_wait(void *arg)
{
	volatile int kept = 7;
	*(struct fiber **)arg = fiber_current();
	for (int i = 0; i < 2; i++) {
		stack_touch();
		fiber_park();
	}
	_exit(kept == 7 ? 0 : 1);
}

static bool deep_is_resident(void)
{
	unsigned char is;
	CHECK_EQ(mincore(deep - (uintptr_t)deep % (4 * KiB), 1, &is), 0);
	return is & 1;
}

static void trim(void *arg)
{
	(void)arg;
	struct fiber *waiting;
	fiber_spawn(rt_current(), "deep", touch_and_wait, &waiting);
	fiber_yield();
	CHECK(deep_is_resident());
	host_rt_trim(rt_current());
	CHECK(!deep_is_resident());
	CHECK_EQ(rt_current()->fibers_live - rt_current()->trimmed_count,
		 1); /* all that the next trim visits */
	fiber_ready(waiting);
	fiber_yield();
	CHECK(deep_is_resident());
	host_rt_trim(rt_current());
	CHECK(!deep_is_resident());
	fiber_ready(waiting);
}

TEST(a_waiting_fiber_gives_back_the_stack_below_it_and_keeps_its_own_frames)
{
	if (!IS_SANITIZED && sysconf(_SC_PAGESIZE) == 4 * KiB)
		CHECK_EQ(child_run(false, 200, trim), 0);
}

static int signal_of(int status)
{
	return WIFSIGNALED(status) ? WTERMSIG(status) : 0;
}

TEST(stacks_leave_mappings_for_the_rest_of_the_process)
{
	if (IS_SANITIZED)
		return;
	CHECK_EQ(child_run(false, FIBERS, check_mappings), 0);
	CHECK_EQ(child_run(true, FIBERS, check_mappings), 0);
}

TEST(an_overflow_of_a_guarded_stack_faults)
{
	CHECK_EQ(signal_of(child_run(false, 1, overflow)), SIGSEGV);
	CHECK_EQ(signal_of(child_run(true, 1, overflow)), SIGSEGV);
}

TEST(an_overflow_of_an_unguarded_stack_is_found_before_another_fiber_runs)
{
	CHECK_EQ(signal_of(child_run(true, MAP_COUNT / 4, overflow)), SIGABRT);
	CHECK_EQ(child_run(true, MAP_COUNT / 4, exit_unnoticed), 0);
}
