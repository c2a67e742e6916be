/*
 * xstate.c: lets user-mode Linux run on processors with more registers than its processes use.
 *
 * Its kernel keeps the registers of its processes by ptrace, and gives back as many bytes as it was given. On a processor with AMX
 * the host says 2,696 and takes no less than all 11,008 (EFAULT), and the guest panics with its first process. Loaded before libc
 * (LD_PRELOAD), this fills up what is missing: zeroes, in parts that the header of the state says are not in use.
 *
 * It also spares the host what it is told for nothing: between two steps of a process its registers are read and written back as they
 * are. That, and asking the processor anew each time, was a third of what a guest costs.
 */
#if defined(__x86_64__)

#include <cpuid.h>
#include <dlfcn.h>
#include <elf.h>
#include <stdarg.h>
#include <string.h>
#include <sys/ptrace.h>
#include <sys/uio.h>

#define STATE_BYTES_MAX 16384
#define SEEN_COUNT	64
#define CPUID_XSTATE	0xd

typedef long ptrace_fn(enum __ptrace_request request, ...);

/* What processes that stand still have in their registers, as far as that is known; by pid, of those that share a place the last. */
static struct seen {
	pid_t pid; /* 0: nothing is */
	size_t len_bytes;
	unsigned char bytes[STATE_BYTES_MAX];
} all_seen[SEEN_COUNT];

static ptrace_fn *real;
static unsigned all_bytes; /* of everything the host has enabled */

__attribute__((constructor)) static void look(void)
{
	unsigned a, c, d;
	real = (ptrace_fn *)dlsym(RTLD_NEXT, "ptrace");
	if (!__get_cpuid_count(CPUID_XSTATE, 0, &a, &all_bytes, &c, &d) || all_bytes > STATE_BYTES_MAX)
		all_bytes = 0;
}

static struct seen *place_of(pid_t pid)
{
	return &all_seen[(unsigned)pid % SEEN_COUNT];
}

static void forget(pid_t pid)
{
	if (place_of(pid)->pid == pid)
		place_of(pid)->pid = 0;
}

static long state_get(pid_t pid, struct iovec *state)
{
	struct seen *seen = place_of(pid);
	long result = real(PTRACE_GETREGSET, pid, (void *)NT_X86_XSTATE, state);
	seen->pid = result == 0 && state->iov_len <= STATE_BYTES_MAX ? pid : 0;
	if (seen->pid) {
		seen->len_bytes = state->iov_len;
		memcpy(seen->bytes, state->iov_base, state->iov_len);
	}
	return result;
}

static long state_set(pid_t pid, struct iovec *state)
{
	static unsigned char whole[STATE_BYTES_MAX] __attribute__((aligned(64)));
	const struct seen *seen = place_of(pid);
	if (seen->pid == pid &&
	    seen->len_bytes <= state->iov_len && /* the kernel says more than it was told */
	    memcmp(seen->bytes, state->iov_base, seen->len_bytes) == 0)
		return 0;
	forget(pid);
	if (state->iov_len >= all_bytes)
		return real(PTRACE_SETREGSET, pid, (void *)NT_X86_XSTATE, state);
	memcpy(whole, state->iov_base, state->iov_len);
	memset(whole + state->iov_len, 0, all_bytes - state->iov_len);
	return real(PTRACE_SETREGSET, pid, (void *)NT_X86_XSTATE, &(struct iovec){whole, all_bytes});
}

long ptrace(enum __ptrace_request request, ...)
{
	va_list arguments;
	va_start(arguments, request);
	pid_t pid = va_arg(arguments, pid_t);
	void *address = va_arg(arguments, void *), *data = va_arg(arguments, void *);
	va_end(arguments);
	bool is_state = address == (void *)NT_X86_XSTATE;
	if (request == PTRACE_GETREGSET && is_state)
		return state_get(pid, data);
	if (request == PTRACE_SETREGSET && is_state)
		return state_set(pid, data);
	if (request != PTRACE_GETREGS && request != PTRACE_SETREGS)
		forget(pid); /* it may run now */
	return real(request, pid, address, data);
}

#endif
