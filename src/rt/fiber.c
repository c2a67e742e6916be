/* fiber.c: fibers: their stacks, the run queue, and the turn of the loop that runs them. */
#include "rt/rt_internal.h"

#include "base/prng.h"
#include "rt/fiber_switch.h"
#include "rt/rt_sanitize.h"

#include <stdio.h>

static _Thread_local struct rt *current_rt;

/* Idle stacks kept; more are unmapped. An idle 64 KiB stack holds a page or two of real memory. */
static const struct {
	size_t stack_bytes;
	uint32_t idle_max;
} kinds[] = {{RT_STACK_BYTES, 1024}, {RT_BIG_STACK_BYTES, 32}};

_Noreturn void rt_panic(const char *what)
{
	fprintf(stderr, "oxbow: %s\n", what);
	abort();
}

struct rt *rt_current(void)
{
	return current_rt;
}

struct fiber *fiber_current(void)
{
	return current_rt ? current_rt->current : NULL;
}

void rt_core_enter(struct rt *rt)
{
	current_rt = rt;
}

/* ---- switching --------------------------------------------------------------------------------------------------- */

static void fiber_to_loop(struct fiber *f)
{
	void **loop = f->rt->loop_context;
	san_switch_start(&f->asan_state, loop[LOOP_STACK_LOW], (size_t)loop[LOOP_STACK_BYTES]);
	san_thread_enter(loop[LOOP_TSAN_THREAD]);
	fiber_switch(&f->sp, loop[LOOP_SP]);
	loop = f->rt->loop_context; /* it may have moved */
	san_switch_finish(f->asan_state, &loop[LOOP_STACK_LOW], &loop[LOOP_STACK_BYTES]);
}

/* The body of every fiber: one function after another, with a rest in the pool between them. */
static void fiber_main(void *arg)
{
	struct fiber *f = arg;
	void **loop = f->rt->loop_context;
	san_switch_finish(NULL, &loop[LOOP_STACK_LOW], &loop[LOOP_STACK_BYTES]);
	for (;;) {
		f->fn(f->arg);
		f->state = FIBER_IDLE;
		fiber_to_loop(f);
	}
}

static void loop_to_fiber(struct rt *rt, struct fiber *f)
{
	void **loop = rt->loop_context;
	loop[LOOP_TSAN_THREAD] = san_thread_current();
	san_switch_start(&loop[LOOP_ASAN_STATE], f->stack_low, kinds[f->kind].stack_bytes);
	san_thread_enter(f->tsan_thread);
	fiber_switch(&loop[LOOP_SP], f->sp);
	san_switch_finish(loop[LOOP_ASAN_STATE], NULL, NULL);
}

/* ---- stacks ------------------------------------------------------------------------------------------------------ */

static struct fiber *fiber_map(struct rt *rt, unsigned kind)
{
	size_t stack_bytes = kinds[kind].stack_bytes;
	char *low = rt->ops->stack_map(rt, stack_bytes);
	if (!low)
		rt_panic("out of memory for a fiber's stack");
	/* Stacks lie a multiple of a page apart. Without a stagger the hot words of all of them share one cache set. */
	size_t stagger = (hash_u64((uintptr_t)low) & 15) * 128;
	struct fiber *f = (struct fiber *)(low + stack_bytes - stagger - u64_align_up(sizeof(*f), 64));
	*f = (struct fiber){.rt = rt, .kind = kind, .stack_low = low};
	if (rt->ops->stack_unguarded_bytes)
		f->unguarded_bytes = (uint32_t)rt->ops->stack_unguarded_bytes(low);
	list_init(&f->link);
	list_init(&f->alive);
	f->valgrind_id = VALGRIND_STACK_REGISTER(low, low + stack_bytes);
	san_stack_add(low, stack_bytes);
	return f;
}

static void fiber_unmap(struct fiber *f)
{
	struct rt *rt = f->rt;
	void *low = f->stack_low;
	size_t stack_bytes = kinds[f->kind].stack_bytes;
	san_thread_free(f->tsan_thread);
	san_stack_remove(low, stack_bytes);
	VALGRIND_STACK_DEREGISTER(f->valgrind_id);
	rt->ops->stack_unmap(rt, low, stack_bytes);
}

/* Give a stack that holds no suspended fiber_main() a first frame. */
static void fiber_prepare(struct fiber *f)
{
	san_unpoison(f->stack_low, (size_t)((char *)f - (char *)f->stack_low));
	san_thread_free(f->tsan_thread);
	f->tsan_thread = san_thread_new();
	f->asan_state = NULL;
	f->sp = fiber_frame_make(f, fiber_main, f);
	f->entered = true;
}

static struct fiber *fiber_take(struct rt *rt, unsigned kind)
{
	struct fiber *f = list_pop(&rt->free_stacks[kind], struct fiber, link);
	if (f)
		rt->free_stack_count[kind]--;
	else
		f = fiber_map(rt, kind);
	if (!f->entered)
		fiber_prepare(f);
	return f;
}

/* The last used stack is the warmest: it is used next. */
static void fiber_recycle(struct rt *rt, struct fiber *f)
{
	list_del(&f->alive);
	rt->fibers_live--;
	if (rt->free_stack_count[f->kind] >= kinds[f->kind].idle_max) {
		fiber_unmap(f);
		return;
	}
	rt->free_stack_count[f->kind]++;
	list_add_head(&rt->free_stacks[f->kind], &f->link);
}

/* ---- the door's verbs --------------------------------------------------------------------------------------------- */

static struct fiber *fiber_new(struct rt *rt, unsigned kind, const char *name, void (*fn)(void *arg),
			       void *arg)
{
	assert(rt_may_change(rt));
	struct fiber *f = fiber_take(rt, kind);
	f->name = name;
	f->fn = fn;
	f->arg = arg;
	f->state = FIBER_READY;
	f->trims = f->trims_to_skip = 0;
	f->claims = 0;
	f->guest = 0;
	rt->fibers_live++;
	list_add_tail(&rt->fibers, &f->alive);
	return f;
}

void fiber_spawn(struct rt *rt, const char *name, void (*fn)(void *arg), void *arg)
{
	list_add_tail(&rt->run_queue, &fiber_new(rt, 0, name, fn, arg)->link);
}

void fiber_spawn_big(struct rt *rt, const char *name, void (*fn)(void *arg), void *arg)
{
	list_add_tail(&rt->run_queue, &fiber_new(rt, 1, name, fn, arg)->link);
}

void fiber_begin(const char *name, void (*fn)(void *arg), void *arg)
{
	struct fiber *self = fiber_current();
	if (!self)
		rt_panic("fiber_begin() on the loop's stack");
	struct rt *rt = self->rt;
	self->state = FIBER_READY;
	list_add_head(&rt->run_queue, &self->link);
	list_add_head(&rt->run_queue, &fiber_new(rt, 0, name, fn, arg)->link);
	fiber_to_loop(self);
}

void fiber_park(void)
{
	struct fiber *f = fiber_current();
	if (!f)
		rt_panic("a blocking call was made on the loop's stack (from a `done` or a timer), where no "
			 "fiber runs");
	f->state = FIBER_PARKED;
	fiber_to_loop(f);
}

void fiber_ready(struct fiber *f)
{
	if (f->state != FIBER_PARKED)
		rt_panic(
			"fiber_ready() of a fiber that is not parked: it was made ready twice, or has ended");
	f->state = FIBER_READY;
	if (likely(f->rt == current_rt) || rt_may_change(f->rt)) {
		list_add_tail(&f->rt->run_queue, &f->link);
		return;
	}
	if (f->rt != f->rt->control || !(f->claims & claim_bit(current_rt))) {
		fprintf(stderr, "oxbow: waking fiber %s:\n", f->name);
		rt_panic("two reactors share a wait queue without a claim");
	}
	f->rt->ops->transfer(f->rt, &f->transfer);
}

struct rt *fiber_move(struct rt *to)
{
	struct rt *from = current_rt;
	if (likely(from == to))
		return from;
	struct fiber *f = fiber_current();
	assert(f && from->control == to->control);
	f->state = FIBER_MOVING;
	f->destination = to;
	fiber_to_loop(f);
	return from;
}

void fiber_yield(void)
{
	struct fiber *f = fiber_current();
	if (!f)
		rt_panic("fiber_yield() on the loop's stack");
	f->state = FIBER_READY;
	list_add_tail(&f->rt->run_queue, &f->link);
	fiber_to_loop(f);
}

/* ---- the loop's side ------------------------------------------------------------------------------------------------ */

void rt_core_init(struct rt *rt, const struct rt_ops *ops)
{
	*rt = (struct rt){.ops = ops, .control = rt, .reactor_count = 1, .reactors = {rt}};
	rt->pacer.share_percent = PACER_SHARE_PERCENT;
	rt->load.cost_min_bytes = RT_HELP_COST_MIN_BYTES;
	list_init(&rt->run_queue);
	list_init(&rt->fibers);
	list_init(&rt->trimmed);
	list_init(&rt->loans);
	list_init(&rt->read_loans);
	list_init(&rt->spoiled_loans);
	list_init(&rt->invariants);
	list_init(&rt->free_stacks[0]);
	list_init(&rt->free_stacks[1]);
}

void rt_core_receive(struct rt_transfer *transfer)
{
	struct fiber *f = container_of(transfer, struct fiber, transfer);
	if (f->state == FIBER_MOVING) {
		f->state = FIBER_READY;
		f->rt->fibers_live++;
		list_add_tail(&f->rt->fibers, &f->alive);
	}
	list_add_tail(&f->rt->run_queue, &f->link);
}

void rt_core_fini(struct rt *rt)
{
	assert(rt->fibers_live == 0);
	for (unsigned kind = 0; kind < ARRAY_COUNT(kinds); kind++) {
		struct fiber *f;
		while ((f = list_pop(&rt->free_stacks[kind], struct fiber, link)))
			fiber_unmap(f);
		rt->free_stack_count[kind] = 0;
	}
	free(rt->timers);
	rt->timers = NULL;
	rt->timer_count = rt->timer_capacity = 0;
}

void rt_core_abandon(struct rt *rt)
{
	assert(!rt->current);
	struct fiber *f, *tmp;
	list_splice_tail(&rt->fibers, &rt->trimmed);
	rt->trimmed_count = 0;
	list_for_each_safe (f, tmp, &rt->fibers, alive) {
		list_init(&f->link); /* whatever queue it was on is forgotten too */
		f->state = FIBER_IDLE;
		f->entered = f->is_trimmed = false;
		fiber_recycle(rt, f);
	}
	list_init(&rt->run_queue);
	list_init(&rt->invariants);
	rt->timer_count = 0;
}

void rt_invariant_add(struct rt *rt, struct rt_invariant *invariant,
		      void (*check)(const struct rt_invariant *))
{
	invariant->check = check;
	list_init(&invariant->link);
	if (rt->ops->checks_invariants)
		list_add_tail(&rt->invariants, &invariant->link);
}

void rt_invariant_remove(struct rt_invariant *invariant)
{
	list_del(&invariant->link);
}

#define TRIM_BACKOFF_MAX 6u /* then every 64th round */

void rt_core_trim(struct rt *rt, uint64_t count)
{
	for (count = u64_min(count, rt->fibers_live - rt->trimmed_count); count > 0; count--) {
		struct fiber *f = list_pop(&rt->fibers, struct fiber, alive);
		if (f->trims_to_skip) {
			f->trims_to_skip--;
		} else if (!f->claims && f->state == FIBER_PARKED) {
			/* It is inside fiber_switch(), which keeps nothing below its stack pointer. */
			rt->ops->memory_unneeded(rt, f->stack_low,
						 (size_t)((char *)f->sp - (char *)f->stack_low));
			f->is_trimmed = true;
			rt->trimmed_count++;
			f->trims_to_skip = (uint8_t)((1u << f->trims) - 1);
			f->trims += f->trims < TRIM_BACKOFF_MAX;
		}
		list_add_tail(f->is_trimmed ? &rt->trimmed : &rt->fibers, &f->alive);
	}
}

/* Runs before any other fiber does, and before the turn's requests go to the kernel. */
static void stack_check(const struct fiber *f)
{
	const char *gap = (const char *)f->stack_low - f->unguarded_bytes;
	if (gap[0] == 0 && memcmp(gap, gap + 1, f->unguarded_bytes - 1) == 0)
		return;
	fprintf(stderr, "oxbow: in fiber %s:\n", f->name);
	rt_panic("stack overflow");
}

static void fiber_run(struct rt *rt, struct fiber *f)
{
	if (unlikely(f->claims) && rt == rt->control) {
		claims_set(rt, f->claims);
		f->claims = 0;
	}
	f->state = FIBER_RUNNING;
	if (unlikely(f->is_trimmed)) {
		f->is_trimmed = false;
		rt->trimmed_count--;
		list_del(&f->alive);
		list_add_tail(&rt->fibers, &f->alive);
	}
	rt->current = f;
	rt->switches++;
	rt->load.runs[f->guest]++;
	loop_to_fiber(rt, f);
	rt->current = NULL;
	if (unlikely(f->unguarded_bytes))
		stack_check(f);
	const enum fiber_state state = f->state; /* a released reactor may wake it at once */
	if (unlikely(rt->claims)) {
		f->claims = rt->claims;
		claims_set(rt, 0);
	}
	if (state == FIBER_IDLE) {
		fiber_recycle(rt, f);
	} else if (unlikely(state == FIBER_MOVING)) { /* only now is its stack not in use */
		list_del(&f->alive);
		rt->fibers_live--;
		f->rt = f->destination;
		rt->ops->transfer(f->rt, &f->transfer);
	}
}

bool rt_core_run(struct rt *rt, uint64_t max_switches)
{
	assert(!rt->current);
	struct rt *outer = current_rt;
	current_rt = rt;
	if (unlikely(rt->now_ns >= rt->load.review_ns))
		helpers_review(rt);
	timers_fire(rt);
	uint64_t end = max_switches ? rt->switches + max_switches : UINT64_MAX;
	while (rt->switches < end) {
		struct fiber *f = list_pop(&rt->run_queue, struct fiber, link);
		if (!f)
			break;
		fiber_run(rt, f);
		const struct rt_invariant *invariant;
		list_for_each (invariant, &rt->invariants, link)
			invariant->check(invariant);
		if (unlikely(rt->is_wanted))
			break;
	}
	current_rt = outer;
	return !list_empty(&rt->run_queue);
}
