/* rt_internal.h: what the core's own files share. */
#ifndef OXBOW_RT_RT_INTERNAL_H
#define OXBOW_RT_RT_INTERNAL_H

#include "rt/rt_platform.h"

enum fiber_state { FIBER_IDLE, FIBER_READY, FIBER_RUNNING, FIBER_PARKED, FIBER_MOVING };

/*
 * A fiber lives at the high end of its own stack and stays there when its function has returned: the pool keeps whole
 * idle fibers, and the next spawn hands one a new function.
 */
struct fiber {
	struct list link;  /* run queue, a waitq, or the pool */
	struct list alive; /* rt->fibers, or rt->trimmed */
	struct rt *rt;
	struct rt *destination; /* while it is moving */
	struct rt_transfer transfer;
	uint64_t claims; /* lifted; they are taken again when it next runs on the control reactor */
	void *sp;	 /* while not running */
	void (*fn)(void *arg);
	void *arg;
	const char *name;
	enum fiber_state state;
	bool entered; /* has a frame to return to; false for a new or abandoned stack */
	bool is_trimmed;
	uint8_t trims, trims_to_skip;
	uint8_t guest; /* on a helper, and on its way there: 1 + the index of its own reactor. Else 0 */
	unsigned kind;
	uint32_t unguarded_bytes; /* below stack_low */
	void *stack_low;
	void *asan_state, *tsan_thread;
	unsigned valgrind_id;
};

/* Slots of rt->loop_context. */
enum { LOOP_SP, LOOP_ASAN_STATE, LOOP_STACK_LOW, LOOP_STACK_BYTES, LOOP_TSAN_THREAD };

/* Says what went wrong and stops: for misuse of the door that would otherwise hang or corrupt. */
_Noreturn void rt_panic(const char *what);

static inline uint64_t claim_bit(const struct rt *rt)
{
	return UINT64_C(1) << rt->index;
}

/* Takes and releases claims until the control reactor holds exactly these. */
void claims_set(struct rt *control, uint64_t claims);

/* Measures the reactor's load, chooses its helpers, and sets the time of the next review. */
void helpers_review(struct rt *rt);

/* Run the timers that were due when the turn began. */
void timers_fire(struct rt *rt);

#endif
