/* flush.c: see flush.h for the rules. */
#include "data/store/flush.h"

#include "data/store/journal.h"
#include "data/store/space.h"

#define SETTLE_AFTER_NS NS_PER_S	  /* from the first, and from when some were settled last */
#define GATHER_MIN_NS	(500 * NS_PER_US) /* a faster flush is not worth waiting for */
#define NEXT_WRITE_NS	(500 * NS_PER_US) /* a flush waits so long for the next write at the disk to end */
#define ALL_WRITES_NS	(4 * NS_PER_MS)

#define FLUSH_WORK     NARROW(40960u, 200u) /* 8,192 overwrites of 4 KiB, or 128 MiB of large ones */
#define UNSETTLED_WORK (3 * FLUSH_WORK)
#define PORTION_MIN    (FLUSH_WORK / 16)
/* How long a flush of cached writes should take: many disks hold all writes back meanwhile. */
#define PORTION_NS    (20 * NS_PER_MS)
#define MARK_AFTER_NS (2 * NS_PER_MS)	/* then a commit's mark stops waiting for a record to ride with */
#define PROMISE_NS    (150 * NS_PER_MS) /* then it stops waiting for a flush */

/* Records that a client was told are durable, and when they are to be settled. 0: none. */
struct promise {
	uint64_t seq, due_ns;
};

struct flush {
	struct pool *pool;
	uint64_t damaged_seq;	  /* changed_seq when a read last met a damaged block */
	uint64_t begun, finished; /* flushes, counted */
	bool running, is_gathering;
	uint32_t askers,
		expected_askers; /* of the next flush: so far, and if all come back who were there at the last */
	uint64_t took_ns;	 /* by a device flush, smoothed */
	struct waitq done, defined, asked_for;

	struct list defines; /* in flight, by seq */
	uint64_t flushed_seq, settled_seq, changed_seq;
	uint64_t durable_seq; /* records, whether or not they have their data */
	struct fmutex settle_lock;

	uint64_t settle_at_ns;
	uint64_t work_added, work_flushed, work_settled; /* sums of flush_work_add */
	uint64_t portion_work;				 /* after so much, the pool flushes by itself */
	uint64_t sample_seq, sample_work;		 /* what one flush covered, until that is settled */
	struct promise promises[2];			 /* the oldest, and all since */
	uint64_t mark_at_ns;				 /* 0: none is due */
	bool asked, stopping, stopped;
	struct waitq work, ended;
};

struct flush *flush_new(struct pool *pool)
{
	struct flush *f = mem_zalloc(sizeof(*f));
	f->pool = pool;
	f->stopped = true;
	f->portion_work = FLUSH_WORK;
	list_init(&f->defines);
	fmutex_init(&f->settle_lock);
	waitq_init(&f->done);
	waitq_init(&f->defined);
	waitq_init(&f->asked_for);
	waitq_init(&f->work);
	waitq_init(&f->ended);
	return f;
}

static void settle_later(struct flush *f)
{
	f->settle_at_ns = rt_now_ns(f->pool->rt) + SETTLE_AFTER_NS;
}

static void settled_advance(struct flush *f, uint64_t seq)
{
	if (seq <= f->settled_seq)
		return;
	f->settled_seq = seq;
	settle_later(f);
	while (f->promises[0].seq && f->promises[0].seq <= seq) {
		f->promises[0] = f->promises[1];
		f->promises[1].seq = 0;
	}
}

void flush_free(struct flush *f)
{
	assert(f->stopped && list_empty(&f->defines));
	free(f);
}

/* ---- flushes ---------------------------------------------------------------------------------------------------------- */

/* Every record up to here is written and has its data. */
static uint64_t complete_seq(const struct flush *f)
{
	uint64_t written = journal_written_seq(f->pool->journal);
	if (list_empty(&f->defines))
		return written;
	return u64_min(written, list_first(&f->defines, struct define_op, link)->seq - 1);
}

void flush_define_begin(struct flush *f, struct define_op *op, uint64_t seq)
{
	assert(list_empty(&f->defines) || list_last(&f->defines, struct define_op, link)->seq <= seq);
	op->seq = seq;
	list_add_tail(&f->defines, &op->link);
}

void flush_define_end(struct flush *f, struct define_op *op)
{
	list_del(&op->link);
	waitq_wake_all(&f->defined);
}

static bool awaits_data(const struct flush *f, uint64_t seq)
{
	return !f->pool->failed && !list_empty(&f->defines) &&
	       list_first(&f->defines, struct define_op, link)->seq <= seq;
}

int flush_defines_wait(struct flush *f, uint64_t seq)
{
	while (awaits_data(f, seq))
		waitq_wait(&f->defined);
	return f->pool->failed ? OXE_FAILED : 0;
}

int flush_throttle(struct flush *f)
{
	while (!f->pool->failed && f->work_added - f->work_settled >= UNSETTLED_WORK) {
		flush_ask(f);
		waitq_wait(&f->done);
	}
	return f->pool->failed ? OXE_FAILED : 0;
}

/* Group commit. Whoever just misses a slow flush waits for two, and on a disk that holds writes back meanwhile, for three. So the flush waits for
 * the others for as long as they keep coming, but for half of its own time at most. A lone client never waits. */
static void flush_gather(struct flush *f)
{
	struct rt *rt = rt_current();
	const uint64_t seq = journal_open_seq(f->pool->journal), begin_ns = rt_now_ns(rt);
	const uint64_t until_ns = begin_ns + f->took_ns / 2;
	f->is_gathering = true;
	/* Writes that are at the disk already would just miss it, and a commit waits for their end anyway. One may be the caller's own. */
	while (awaits_data(f, seq) && waitq_wait_until(&f->defined, u64_min(begin_ns + ALL_WRITES_NS,
									    rt_now_ns(rt) + NEXT_WRITE_NS)))
		continue;
	while (f->took_ns >= GATHER_MIN_NS && f->askers < f->expected_askers && !f->pool->failed &&
	       waitq_wait_until(&f->asked_for, u64_min(until_ns, rt_now_ns(rt) + f->took_ns / 8)))
		continue;
	f->is_gathering = false;
}

/* Only a flush of many cached writes shows how fast the disk takes them. */
static void portion_learn(struct flush *f, uint64_t work, uint64_t took_ns)
{
	if (took_ns > PORTION_NS && work >= PORTION_MIN)
		f->portion_work = u64_max(u64_min(work * PORTION_NS / took_ns, f->portion_work), PORTION_MIN);
	else if (took_ns < PORTION_NS / 2 && work >= f->portion_work / 2)
		f->portion_work = u64_min(2 * f->portion_work, FLUSH_WORK);
}

/* One device flush. What it covers is noted before it is sent. */
static void flush_run(struct flush *f)
{
	struct pool *pool = f->pool;
	flush_gather(f);
	f->running = true;
	uint64_t number = ++f->begun;
	const uint32_t askers = f->askers;
	const uint64_t work = f->work_added - f->work_flushed;
	f->askers = 0;
	f->work_flushed = f->work_added;
	uint64_t complete = complete_seq(f), written = journal_written_seq(pool->journal);
	uint64_t mark = journal_written_mark(pool->journal);
	const uint64_t begin_ns = rt_now_ns(pool->rt);
	int err = pool->failed ? OXE_FAILED : rt_disk_flush(pool->disk);
	/* One stall does not make a slow disk. */
	f->took_ns =
		(7 * f->took_ns + u64_min(rt_now_ns(pool->rt) - begin_ns, 2 * f->took_ns + GATHER_MIN_NS)) /
		8;
	portion_learn(f, work, rt_now_ns(pool->rt) - begin_ns);
	f->expected_askers = askers + f->askers;
	f->running = false;
	if (err) {
		pool_fail(pool, err, "a device flush failed");
	} else {
		f->finished = number;
		f->flushed_seq = u64_max(f->flushed_seq, complete);
		journal_set_mark(pool->journal, f->flushed_seq);
		settled_advance(f, mark);
		f->durable_seq = u64_max(f->durable_seq, written);
		space_durable(pool->space, f->settled_seq); /* W2 */
		if (f->settled_seq >= u64_min(f->sample_seq, f->changed_seq)) {
			f->work_settled = f->settled_seq >= f->changed_seq ? f->work_added : f->sample_work;
			f->sample_seq = complete;
			f->sample_work = f->work_flushed;
		}
	}
	waitq_wake_all(&f->done);
}

uint64_t flush_next(struct flush *f)
{
	f->askers++;
	waitq_wake_one(&f->asked_for);
	return f->begun + 1;
}

static int flush_wait_for(struct flush *f, uint64_t wanted)
{
	while (f->finished < wanted && !f->pool->failed) {
		if (f->running || f->is_gathering)
			waitq_wait(&f->done);
		else
			flush_run(f);
	}
	return f->finished >= wanted ? 0 : OXE_FAILED;
}

int flush_wait(struct flush *f)
{
	return flush_wait_for(f, flush_next(f));
}

int flush_wait_first(struct flush *f)
{
	return flush_wait_for(f, 1);
}

static bool has_changes(const struct flush *f)
{
	return f->changed_seq > f->settled_seq;
}

void flush_changed(struct flush *f, uint64_t seq)
{
	if (!has_changes(f)) {
		settle_later(f);
		waitq_wake_one(&f->work);
	}
	f->changed_seq = seq;
}

void flush_work_add(struct flush *f, uint32_t work)
{
	f->work_added += work;
	if (f->work_added - f->work_flushed >= f->portion_work)
		waitq_wake_one(&f->work);
}

int flush_settle_changes(struct flush *f)
{
	return flush_settle(f, f->changed_seq);
}

static void promise_add(struct flush *f, uint64_t seq)
{
	struct promise *p = &f->promises[f->promises[0].seq != 0];
	const uint64_t now_ns = rt_now_ns(f->pool->rt);
	if (seq <= f->settled_seq || seq <= f->promises[0].seq || seq <= p->seq)
		return;
	*p = (struct promise){seq, p->seq ? p->due_ns : now_ns + PROMISE_NS};
	if (!f->mark_at_ns)
		waitq_wake_one(&f->work);
	/* On a slow disk the next commit comes later, and would have to wait for the mark's block. While commits follow each other,
 * a near deadline only makes the kernel set a hardware timer at each of the reactor's waits. */
	const uint64_t least_ns = f->mark_at_ns ? 10 * MARK_AFTER_NS : MARK_AFTER_NS;
	f->mark_at_ns = now_ns + u64_min(u64_max(least_ns, 8 * f->took_ns), PROMISE_NS / 3);
}

void flush_damage_found(struct flush *f)
{
	f->damaged_seq = f->changed_seq;
}

int flush_promise(struct flush *f, uint64_t wanted)
{
	const uint64_t seq = u64_min(f->changed_seq, journal_written_seq(f->pool->journal));
	/* V19: the mark passes no unfinished write, of any volume. */
	int err = flush_wait_for(f, wanted) ?: flush_defines_wait(f, seq);
	if (err)
		return err;
	promise_add(f, seq);
	return flush_settle(f, u64_min(seq, f->damaged_seq));
}

int flush_records(struct flush *f, uint64_t seq)
{
	int err = journal_wait(f->pool->journal, seq);
	return err || f->durable_seq >= seq ? err : flush_wait(f);
}

void flush_ask(struct flush *f)
{
	f->asked = true;
	waitq_wake_one(&f->work);
}

/* Flush the data, get a block with the mark written, flush that. Each step may have happened by itself already. */
static int settle_locked(struct flush *f, uint64_t seq)
{
	uint64_t block;
	int err = 0;
	while (!err && f->settled_seq < seq) {
		err = flush_defines_wait(f, seq);
		if (!err)
			err = journal_wait(f->pool->journal, seq);
		if (!err && f->flushed_seq < seq)
			err = flush_wait(f);
		if (!err && f->settled_seq < seq && journal_written_mark(f->pool->journal) < seq) {
			err = journal_force(f->pool->journal, &block);
			if (!err)
				err = journal_wait(f->pool->journal, block);
		}
		if (!err && f->settled_seq < seq)
			err = flush_wait(f);
	}
	return err;
}

int flush_settle(struct flush *f, uint64_t seq)
{
	if (f->settled_seq >= seq)
		return 0;
	/* Under the lock, a write that stalls would hold up earlier promises. None joins a block that is written. */
	int err = journal_wait(f->pool->journal, seq) ?: flush_defines_wait(f, seq);
	if (err)
		return err;
	fmutex_lock(&f->settle_lock);
	err = settle_locked(f, seq);
	fmutex_unlock(&f->settle_lock);
	return err;
}

uint64_t flush_count(const struct flush *f)
{
	return f->begun;
}

/* ---- the background settler ------------------------------------------------------------------------------------------- */

/*
 * While writes go on, a flush now and then is all it takes: the journal blocks after it carry its mark, and the next flush
 * makes that durable. What is left when they end is settled when its time has come, by a block and a flush of its own.
 */
enum due { DUE_NOTHING, DUE_MARK, DUE_FLUSH, DUE_SETTLE };

static uint64_t settle_due_ns(const struct flush *f)
{
	return f->promises[0].seq ? u64_min(f->promises[0].due_ns, f->settle_at_ns) : f->settle_at_ns;
}

static enum due settler_look(const struct flush *f)
{
	if (f->asked)
		return DUE_SETTLE;
	if (f->work_added - f->work_flushed >= f->portion_work)
		return DUE_FLUSH;
	if (f->mark_at_ns && rt_now_ns(f->pool->rt) >= f->mark_at_ns)
		return DUE_MARK;
	bool is_time = rt_now_ns(f->pool->rt) >= settle_due_ns(f);
	return is_time && has_changes(f) ? DUE_SETTLE : DUE_NOTHING;
}

/* Woken by the first unsettled block, by enough of them, by flush_ask, or when it is time. */
static enum due settler_wait(struct flush *f)
{
	enum due due;
	while (!f->stopping && !f->pool->failed && (due = settler_look(f)) == DUE_NOTHING) {
		if (!has_changes(f) && !f->mark_at_ns)
			waitq_wait(&f->work); /* idle is idle */
		else
			(void)waitq_wait_until(&f->work, u64_or(f->mark_at_ns, settle_due_ns(f)));
	}
	return f->stopping || f->pool->failed ? DUE_NOTHING : due;
}

/* Promises that fall due are kept meanwhile, since the disk may hold back a later write. */
static int settle_punctually(struct flush *f, bool is_asked)
{
	const uint64_t seq = u64_or(is_asked ? 0 : f->promises[0].seq, f->changed_seq);
	int err = journal_wait(f->pool->journal, seq);
	while (!err && awaits_data(f, seq)) {
		const uint64_t now_ns = rt_now_ns(f->pool->rt);
		const struct promise p = f->promises[0];
		if (p.seq && now_ns >= p.due_ns)
			err = flush_settle(f, p.seq);
		else
			(void)waitq_wait_until(&f->defined, p.seq ? p.due_ns : now_ns + PROMISE_NS);
	}
	return err ?: flush_settle(f, seq);
}

static void settler(void *arg)
{
	struct flush *f = arg;
	enum due due;
	while ((due = settler_wait(f)) != DUE_NOTHING) {
		if (due == DUE_MARK) {
			const uint64_t promised = u64_max(f->promises[0].seq, f->promises[1].seq);
			uint64_t block;
			f->mark_at_ns = 0;
			if (journal_written_mark(f->pool->journal) < u64_min(promised, f->flushed_seq))
				(void)!journal_force(f->pool->journal,
						     &block); /* it fails only with the pool */
			continue;
		}
		bool asked = f->asked;
		f->asked = false;
		settle_later(f); /* also when there is nothing yet that could be */
		int err = 0;
		if (due == DUE_SETTLE && has_changes(f))
			err = settle_punctually(f, asked);
		if (!err && (asked || due == DUE_FLUSH))
			err = flush_wait(f);
		(void)err; /* a failed flush has already failed the pool, which logged it */
	}
	f->stopped = true;
	waitq_wake_all(&f->ended);
}

void flush_start(struct flush *f, uint64_t settled_seq)
{
	f->settled_seq = f->flushed_seq = settled_seq;
	f->stopped = false;
	fiber_spawn(f->pool->rt, "settler", settler, f);
}

void flush_fail(struct flush *f)
{
	waitq_wake_all(&f->done);
	waitq_wake_all(&f->defined);
	waitq_wake_all(&f->work);
}

void flush_stop(struct flush *f)
{
	f->stopping = true;
	waitq_wake_all(&f->work);
	waitq_wake_all(&f->defined);
	while (!f->stopped)
		waitq_wait(&f->ended);
}
