/*
 * bufpool.c: payload buffers under one budget.
 *
 * Buffers come in powers of two and are kept for the next asker. The budget covers all memory held, lent or kept: when it
 * is used up by kept buffers of other sizes, those are given back to the system; when it is lent out, askers queue. The
 * first in the queue is served first, even if a later one would fit already, so a large request cannot starve.
 *
 * Buffers that lay unused give the memory behind them back: once a second the pool looks how few were ever kept at a time since
 * the last look. So many were not needed, and they are the ones at the bottom: the last one put away is the next to be given
 * out. When nothing is left to give back the pool looks no more: idle is idle.
 *
 * Every buffer with memory behind it also counts against the budget of the process (base/budget.h).
 */
#include "rt/rt_internal.h"

#include "base/array.h"
#include "base/budget.h"
#include "rt/read_loan.h"
#include "rt/rt_sanitize.h"

#define CLASS_MIN_SHIFT 12
#define CLASS_COUNT	28 /* up to 512 GiB */

#define LOOK_NS	       NS_PER_S
#define LOOK_AGAIN_NS  NS_PER_MS
#define LOOK_BYTES_MAX (4 * MiB) /* given back at a time: others wait for the reactor */

/* The kept buffers of one size, poisoned. The first `cold` have no memory behind them. */
struct shelf {
	void **bufs;
	size_t count, capacity, cold;
	size_t least; /* count at its lowest since the last look */
};

struct rt_bufpool {
	struct rt *rt;
	uint64_t budget_bytes, held_bytes, lent_bytes;
	struct shelf shelves[CLASS_COUNT];
	struct rt_timer look;
	bool looking; /* the timer is armed */
	struct list waiters;
};

struct buf_waiter {
	struct list link;
	struct fiber *fiber;
	size_t len_bytes;
	void *buf;
};

static unsigned class_of(size_t len_bytes)
{
	size_t pages = u64_div_up(len_bytes, RT_IO_ALIGN);
	return pages <= 1 ? 0 : 64 - (unsigned)__builtin_clzll(pages - 1);
}

static uint64_t class_bytes(unsigned class)
{
	return (uint64_t)1 << (CLASS_MIN_SHIFT + class);
}

/* A request whose class would not fit the whole budget gets exactly what it asks for, and is not kept. */
static uint64_t charge_bytes(const struct rt_bufpool *p, size_t len_bytes)
{
	uint64_t bytes = class_bytes(class_of(len_bytes));
	return bytes <= p->budget_bytes ? bytes : u64_align_up(len_bytes, RT_IO_ALIGN);
}

static bool is_large(const struct rt_bufpool *p, uint64_t bytes)
{
	return p->rt->ops->large_buffer_new && bytes >= RT_LARGE_BUFFER_MIN && bytes <= RT_LARGE_BUFFER_MAX &&
	       bytes == class_bytes(class_of(bytes));
}

static void buf_free(struct rt_bufpool *p, void *buf, uint64_t bytes)
{
	p->held_bytes -= bytes;
	budget_return(BUDGET_PAYLOADS, bytes);
	if (is_large(p, bytes))
		p->rt->ops->large_buffer_free(buf, bytes);
	else
		free(buf);
}

/* ---- keeping --------------------------------------------------------------------------------------------------------- */

static void *kept_take(struct rt_bufpool *p, unsigned class)
{
	struct shelf *s = &p->shelves[class];
	if (s->count == 0)
		return NULL;
	void *buf = s->bufs[--s->count];
	s->least = u64_min(s->least, s->count);
	if (s->cold > s->count)
		budget_take(BUDGET_PAYLOADS, class_bytes(class));
	s->cold = u64_min(s->cold, s->count);
	san_unpoison(buf, class_bytes(class));
	return buf;
}

static void look_in(struct rt_bufpool *p, uint64_t delay_ns)
{
	p->looking = true;
	timer_arm(p->rt, &p->look, rt_now_ns(p->rt) + delay_ns);
}

static void kept_add(struct rt_bufpool *p, unsigned class, void *buf)
{
	struct shelf *s = &p->shelves[class];
	ARRAY_MAKE_SPACE(s->bufs, s->count, s->capacity);
	s->bufs[s->count++] = buf;
	san_poison(buf, class_bytes(class));
	if (!p->looking && p->rt->ops->memory_unneeded)
		look_in(p, LOOK_NS);
}

/* What nobody needed since the last look, up to *bytes of it. True if that was all. */
static bool shelf_cool(struct rt_bufpool *p, unsigned class, uint64_t *bytes)
{
	struct shelf *s = &p->shelves[class];
	/* Releasing only the memory behind a large buffer would break up its huge page for good. */
	while (is_large(p, class_bytes(class)) && s->least > 0 && *bytes > 0) {
		san_unpoison(s->bufs[0], class_bytes(class));
		buf_free(p, s->bufs[0], class_bytes(class));
		memmove(s->bufs, s->bufs + 1, --s->count * sizeof(*s->bufs));
		s->least--;
		*bytes -= u64_min(*bytes, class_bytes(class));
	}
	for (; s->cold<s->least && * bytes> 0; s->cold++) {
		p->rt->ops->memory_unneeded(p->rt, s->bufs[s->cold], class_bytes(class));
		budget_return(BUDGET_PAYLOADS, class_bytes(class));
		*bytes -= u64_min(*bytes, class_bytes(class));
	}
	if (s->cold < s->least)
		return false;
	s->least = s->count;
	return true;
}

static void look(struct rt_timer *timer)
{
	struct rt_bufpool *p = container_of(timer, struct rt_bufpool, look);
	uint64_t bytes = LOOK_BYTES_MAX;
	bool all = true, is_warm = false;
	for (unsigned class = 0; class < CLASS_COUNT; class ++) {
		all = shelf_cool(p, class, &bytes) && all;
		is_warm = is_warm || p->shelves[class].cold < p->shelves[class].count;
	}
	p->looking = false;
	if (is_warm)
		look_in(p, all ? LOOK_NS : LOOK_AGAIN_NS);
}

/* ---- lending --------------------------------------------------------------------------------------------------------- */

/* Give kept buffers back, the largest first, until `bytes` more fit the budget. */
static void kept_release(struct rt_bufpool *p, uint64_t bytes)
{
	for (unsigned class = CLASS_COUNT; class -- > 0 && p->held_bytes + bytes > p->budget_bytes;) {
		void *buf;
		while (p->held_bytes + bytes > p->budget_bytes && (buf = kept_take(p, class)))
			buf_free(p, buf, class_bytes(class));
	}
}

static void *buf_alloc(struct rt_bufpool *p, uint64_t bytes)
{
	kept_release(p, bytes);
	void *buf = is_large(p, bytes) ? p->rt->ops->large_buffer_new(bytes)
				       : mem_alloc_aligned(RT_IO_ALIGN, bytes);
	p->held_bytes += bytes;
	budget_take(BUDGET_PAYLOADS, bytes);
	return buf;
}

/* A buffer if the budget has room for it, whoever waits. */
static void *buf_take(struct rt_bufpool *p, size_t len_bytes)
{
	uint64_t bytes = charge_bytes(p, len_bytes);
	if (p->lent_bytes + bytes > p->budget_bytes)
		return NULL;
	unsigned class = class_of(len_bytes);
	void *buf = bytes == class_bytes(class) ? kept_take(p, class) : NULL;
	if (!buf)
		buf = buf_alloc(p, bytes);
	p->lent_bytes += bytes;
	return buf;
}

static void waiters_serve(struct rt_bufpool *p)
{
	while (!list_empty(&p->waiters)) {
		struct buf_waiter *w = list_first(&p->waiters, struct buf_waiter, link);
		w->buf = buf_take(p, w->len_bytes);
		if (!w->buf)
			return;
		list_del(&w->link);
		fiber_ready(w->fiber);
	}
}

struct rt_bufpool *rt_bufpool_new(struct rt *rt, uint64_t budget_bytes)
{
	struct rt_bufpool *p = mem_zalloc(sizeof(*p));
	p->rt = rt;
	timer_init(&p->look, look);
	p->budget_bytes = u64_align_up(budget_bytes, RT_IO_ALIGN);
	list_init(&p->waiters);
	return p;
}

void rt_bufpool_free(struct rt_bufpool *p)
{
	if (!p)
		return;
	RT_CLAIM(p->rt);
	assert(p->lent_bytes == 0 && list_empty(&p->waiters));
	kept_release(p, p->budget_bytes);
	assert(p->held_bytes == 0);
	timer_cancel(p->rt, &p->look);
	for (unsigned class = 0; class < CLASS_COUNT; class ++)
		free(p->shelves[class].bufs);
	free(p);
}

void *rt_buf_try(struct rt_bufpool *p, size_t len_bytes)
{
	assert(len_bytes <= p->budget_bytes);
	return list_empty(&p->waiters) ? buf_take(p, len_bytes) : NULL;
}

void *rt_buf_get(struct rt_bufpool *p, size_t len_bytes)
{
	void *buf = rt_buf_try(p, len_bytes);
	if (buf)
		return buf;
	struct buf_waiter w = {.fiber = fiber_current(), .len_bytes = len_bytes};
	list_add_tail(&p->waiters, &w.link);
	fiber_park();
	return w.buf;
}

void rt_buf_put(struct rt_bufpool *p, void *buf, size_t len_bytes)
{
	uint64_t bytes = charge_bytes(p, len_bytes);
	unsigned class = class_of(len_bytes);
	assert(p->lent_bytes >= bytes && rt_may_change(p->rt));
	p->lent_bytes -= bytes;
	if (bytes == class_bytes(class) && !budget_is_short())
		kept_add(p, class, buf);
	else
		buf_free(p, buf, bytes);
	waiters_serve(p);
}

/* ---- loans ---- */

struct rt_loan {
	struct list link; /* in its reactor, until its owner ends it */
	struct rt *rt;
	/* NULL once its owner has another buffer, and this one goes with the last borrower. */
	struct rt_bufpool *pool;
	uint8_t *buf;
	uint64_t bytes;
	uint32_t borrowers;
	bool is_large, is_spoiled;
};

static struct rt_loan *loan_begin(struct list *loans, struct rt_bufpool *p, void *buf, size_t len_bytes)
{
	if (!rt_may_change(p->rt))
		return NULL;
	struct rt_loan *loan = mem_alloc(sizeof(*loan));
	*loan = (struct rt_loan){.rt = p->rt, .pool = p, .buf = buf, .bytes = charge_bytes(p, len_bytes)};
	list_add_tail(loans, &loan->link);
	return loan;
}

struct rt_loan *rt_loan_begin(struct rt_bufpool *p, void *buf, size_t len_bytes)
{
	return loan_begin(&p->rt->loans, p, buf, len_bytes);
}

struct rt_loan *rt_read_loan_begin(struct rt_bufpool *p, void *buf, size_t len_bytes)
{
	return loan_begin(&p->rt->read_loans, p, buf, len_bytes);
}

void *rt_loan_end(struct rt_loan *loan)
{
	struct rt_bufpool *p = loan->pool;
	void *buf = loan->buf;
	assert(rt_may_change(p->rt));
	list_del(&loan->link);
	if (likely(!loan->borrowers)) {
		free(loan);
		return buf;
	}
	loan->pool = NULL;
	loan->is_large = is_large(p, loan->bytes);
	p->held_bytes -= loan->bytes;
	void *other = buf_alloc(p, loan->bytes);
	return loan->is_spoiled ? other : memcpy(other, buf, loan->bytes);
}

static struct rt_loan *loan_find(struct list *loans, const void *data, size_t len_bytes)
{
	struct rt_loan *loan;
	list_for_each (loan, loans, link) {
		const uintptr_t at = (uintptr_t)data - (uintptr_t)loan->buf;
		if (at < loan->bytes && len_bytes <= loan->bytes - at)
			return loan;
	}
	return NULL;
}

static struct rt_loan *loan_borrow(struct list *loans, const void *data, size_t len_bytes)
{
	struct rt_loan *loan = loan_find(loans, data, len_bytes);
	if (loan)
		loan->borrowers++;
	return loan;
}

struct rt_loan *rt_loan_borrow(struct rt *rt, const void *data, size_t len_bytes)
{
	return loan_borrow(&rt->loans, data, len_bytes);
}

struct rt_loan *rt_read_loan_borrow(struct rt *rt, void *data, size_t len_bytes)
{
	return loan_borrow(&rt->read_loans, data, len_bytes);
}

void rt_read_loan_spoil(struct rt_loan *loan)
{
	assert(loan->borrowers > 0 && loan->pool && rt_may_change(loan->rt));
	loan->is_spoiled = true;
	list_del(&loan->link);
	list_add_tail(&loan->rt->spoiled_loans, &loan->link);
}

bool rt_read_loan_is_spoiled(struct rt *rt, const void *data)
{
	return loan_find(&rt->spoiled_loans, data, 1) != NULL;
}

void rt_loan_return(struct rt_loan *loan)
{
	assert(loan->borrowers > 0 && rt_may_change(loan->rt));
	if (--loan->borrowers || loan->pool)
		return;
	budget_return(BUDGET_PAYLOADS, loan->bytes);
	if (loan->is_large)
		loan->rt->ops->large_buffer_free(loan->buf, loan->bytes);
	else
		free(loan->buf);
	free(loan);
}
