/* rt.c: the door itself: each verb to the platform's form of it, and the suspending forms of what the platform completes. */
#include "rt/bulk.h"
#include "rt/rt_internal.h"
#include "rt/rt_scratch.h"
#include "rt/rt_space.h"

#include <stdio.h>

/* Another reactor of the node may have slept for long. */
uint64_t rt_now_ns(struct rt *rt)
{
	const struct rt *here = rt_current();
	return here && here->control == rt->control ? here->now_ns : rt->now_ns;
}

uint64_t rt_now_exact_ns(struct rt *rt)
{
	return rt->ops->now_exact_ns(rt);
}

uint64_t rt_wall_ns(struct rt *rt)
{
	return rt->ops->wall_ns(rt);
}

void rt_random(struct rt *rt, void *data, size_t len_bytes)
{
	rt->ops->random(rt, data, len_bytes);
}

uint64_t rt_random_u64(struct rt *rt)
{
	uint64_t x;
	rt_random(rt, &x, sizeof(x));
	return x;
}

uint64_t rt_backoff_ns(struct rt *rt, uint64_t min_ns, uint64_t max_ns, uint32_t failures)
{
	uint64_t ns = u64_min(min_ns << u64_min(failures, 20), max_ns);
	return ns / 2 + rt_random_u64(rt) % (ns / 2 + 1);
}

struct uuid rt_random_uuid(struct rt *rt)
{
	uint8_t bytes[16];
	rt_random(rt, bytes, sizeof(bytes));
	return uuid_from_random(bytes);
}

/* ---- between reactors -------------------------------------------------------------------------------------------- */

void rt_post(struct rt *target, void (*fn)(void *arg), void *arg)
{
	target->ops->post(target, fn, arg);
}

struct call {
	void (*fn)(void *arg);
	void *arg;
	struct rt *home;
	struct fiber *fiber; /* once parked */
	bool done;
};

/* Back on the caller's reactor. `c` is on the caller's stack: it is gone once the caller runs. */
static void call_return(void *arg)
{
	struct call *c = arg;
	c->done = true;
	if (c->fiber)
		fiber_ready(c->fiber);
}

static void call_run(void *arg)
{
	struct call *c = arg;
	struct rt *home = c->home;
	c->fn(c->arg);
	rt_post(home, call_return, c);
}

void rt_call(struct rt *target, void (*fn)(void *arg), void *arg)
{
	struct call c = {.fn = fn, .arg = arg, .home = rt_current()};
	assert(c.home && fiber_current());
	if (target == c.home) {
		fn(arg);
		return;
	}
	rt_post(target, call_run, &c);
	if (c.done)
		return;
	c.fiber = fiber_current();
	fiber_park();
}

void rt_offload(void (*fn)(void *arg), void *arg)
{
	struct rt *rt = rt_current();
	assert(rt);
	rt->ops->offload(rt, fn, arg);
}

void rt_offload_request(void (*fn)(void *arg), void *arg)
{
	struct rt *rt = rt_current();
	assert(rt);
	(rt->ops->offload_request ? rt->ops->offload_request : rt->ops->offload)(rt, fn, arg);
}

void rt_offload_bulk(void (*fn)(void *arg), void *arg)
{
	struct rt *rt = rt_current();
	assert(rt);
	(rt->ops->offload_bulk ? rt->ops->offload_bulk : rt->ops->offload)(rt, fn, arg);
}

/* ---- disks ------------------------------------------------------------------------------------------------------- */

int rt_disk_open(struct rt *rt, const char *path, unsigned flags, uint64_t size_bytes, struct rt_disk **out)
{
	return rt->ops->disk_open(rt, path, flags, size_bytes, out);
}

void rt_disk_close(struct rt_disk *disk)
{
	rt_disk_readers_free(disk);
	disk->rt->ops->disk_close(disk);
}

const struct rt_disk_info *rt_disk_info(const struct rt_disk *disk)
{
	return &disk->info;
}

bool rt_disk_is_deleted(struct rt_disk *disk)
{
	return disk->rt->ops->disk_is_deleted && disk->rt->ops->disk_is_deleted(disk);
}

bool rt_disk_space(struct rt_disk *disk, struct rt_disk_space *out)
{
	return disk->rt->ops->disk_space && disk->rt->ops->disk_space(disk, out);
}

uint64_t rt_disk_refused_ns(const struct rt_disk *disk)
{
	return disk->refused_ns;
}

int rt_disk_allocate(struct rt_disk *disk, uint64_t len_bytes, uint64_t offset_bytes)
{
	return disk->rt->ops->disk_allocate(disk, len_bytes, offset_bytes);
}

void rt_disk_expect(struct rt_disk *disk, uint64_t len_bytes, uint64_t offset_bytes)
{
	if (disk->rt->ops->disk_expect)
		disk->rt->ops->disk_expect(disk, len_bytes, offset_bytes);
}

void *rt_scratch_attach(struct rt_disk *disk, size_t *len_bytes)
{
	return disk->rt->ops->scratch_attach ? disk->rt->ops->scratch_attach(disk, len_bytes) : NULL;
}

void rt_scratch_remove(struct rt_disk *disk)
{
	disk->rt->ops->scratch_remove(disk);
}

int rt_disk_grow(struct rt_disk *disk, uint64_t size_bytes)
{
	RT_VISIT(disk->rt);
	return disk->rt->ops->disk_grow(disk, size_bytes);
}

int rt_disk_probe(struct rt *rt, const char *path, char *what, size_t what_size_bytes)
{
	return rt->ops->disk_probe(rt, path, what, what_size_bytes);
}

/* What direct I/O demands is demanded of everybody, so that the simulator finds what a real disk would refuse. */
static void io_check(const struct rt_io *io)
{
	uint32_t lba_bytes = io->disk->info.lba_bytes;
	assert(u64_is_aligned(io->offset_bytes, lba_bytes) && u64_is_aligned(io->len_bytes, lba_bytes));
	if (io->op == RT_IO_READ || io->op == RT_IO_WRITE)
		assert(io->len_bytes && u64_is_aligned((uintptr_t)io->data, lba_bytes));
}

void rt_io_submit(struct rt_io *io)
{
	io_check(io);
	assert(io->done && rt_may_change(io->disk->rt));
	struct rt_disk_queue *queue = &io->disk->queues[io->op];
	if (queue->pending++ == 0)
		queue->since_ns = rt_now_ns(io->disk->rt);
	io->disk->rt->ops->io_submit(io);
}

#define FAILING_ERRORS 3u /* in a row; fewer may be one bad sector */
#define TRIAL_AFTER_NS NS_PER_S

static void trial_done(struct rt_io *io)
{
	struct rt_disk *disk = io->disk;
	struct rt_io *failed = disk->trial.failed;
	disk->trial.failed = NULL;
	if (io->result == OXE_IO)
		disk->queues[RT_IO_READ].errors = FAILING_ERRORS;
	failed->done(failed);
}

/* Candour: all clients may be stuck at one metadata page, and then nothing else would show whether that page or the whole disk has failed. */
static void trial_begin(struct rt_io *failed)
{
	struct rt_disk *disk = failed->disk;
	struct rt_disk_trial *t = &disk->trial;
	uint64_t lba_bytes = disk->info.lba_bytes;
	uint64_t last_bytes = u64_align_down(disk->info.size_bytes, lba_bytes) - lba_bytes;
	t->failed = failed;
	t->io = (struct rt_io){.disk = disk,
			       .op = RT_IO_READ,
			       .data = t->room + -(uintptr_t)t->room % RT_IO_ALIGN,
			       .offset_bytes = failed->offset_bytes < RT_IO_ALIGN ? last_bytes : 0,
			       .len_bytes = lba_bytes,
			       .done = trial_done};
	rt_io_submit(&t->io);
}

void rt_io_complete(struct rt_io *io)
{
	struct rt_disk_queue *queue = &io->disk->queues[io->op];
	assert(queue->pending > 0);
	queue->pending--;
	queue->since_ns = rt_now_ns(io->disk->rt);
	if (unlikely(io->result == OXE_NOSPC))
		io->disk->refused_ns = queue->since_ns;
	/* One bad sector fails every retry, which says nothing about the rest of the disk. */
	const bool is_retry = io->op == RT_IO_READ && queue->errors &&
			      io->offset_bytes < queue->error_to_bytes &&
			      queue->error_from_bytes < io->offset_bytes + io->len_bytes;
	if (!queue->errors)
		queue->first_error_ns = queue->since_ns;
	queue->errors = io->result == OXE_IO ? queue->errors + !is_retry : 0;
	if (queue->errors) {
		queue->error_ns = queue->since_ns;
		queue->error_from_bytes = io->offset_bytes;
		queue->error_to_bytes = io->offset_bytes + io->len_bytes;
	}
	if (is_retry && queue->errors && queue->errors < FAILING_ERRORS && !io->disk->trial.failed &&
	    queue->error_ns - queue->first_error_ns >= TRIAL_AFTER_NS)
		trial_begin(io);
	else
		io->done(io);
}

bool rt_disk_is_failing(const struct rt_disk *disk)
{
	const uint64_t recent_ns = 10 * NS_PER_S;
	for (unsigned op = 0; op < ARRAY_COUNT(disk->queues); op++)
		if (op != RT_IO_DISCARD && disk->queues[op].errors >= FAILING_ERRORS &&
		    rt_now_ns(disk->rt) - disk->queues[op].error_ns < recent_ns)
			return true;
	return false;
}

/* Each kind by itself, because a frozen file system still reads. Discards may take long on a healthy disk. */
uint64_t rt_disk_stalled_ns(const struct rt_disk *disk)
{
	uint64_t now_ns = rt_now_ns(disk->rt), since_ns = now_ns;
	for (unsigned op = 0; op < ARRAY_COUNT(disk->queues); op++)
		if (op != RT_IO_DISCARD && disk->queues[op].pending)
			since_ns = u64_min(since_ns, disk->queues[op].since_ns);
	return now_ns - since_ns;
}

bool rt_io_try(struct rt_io *io)
{
	struct rt *rt = io->disk->rt;
	assert(fiber_current() && (io->op == RT_IO_READ || io->op == RT_IO_WRITE));
	if (!rt->ops->io_try || rt != rt_current() || rt->tried_switches == rt->switches)
		return false;
	io_check(io);
	rt->tried_switches = rt->switches;
	const bool is_done = rt->ops->io_try(io);
	if (is_done && unlikely(io->result == OXE_NOSPC))
		io->disk->refused_ns = rt_now_ns(rt);
	return is_done;
}

struct io_wait {
	struct rt_io io;
	struct fiber *fiber; /* once parked */
	bool done;
};

static void io_wait_done(struct rt_io *io)
{
	struct io_wait *w = container_of(io, struct io_wait, io);
	w->done = true;
	if (w->fiber)
		fiber_ready(w->fiber);
}

static int io_run(struct io_wait *w)
{
	RT_VISIT(w->io.disk->rt);
	w->io.done = io_wait_done;
	rt_io_submit(&w->io);
	if (!w->done) {
		w->fiber = fiber_current();
		fiber_park();
	}
	return w->io.result;
}

int rt_disk_read(struct rt_disk *disk, void *data, uint64_t len_bytes, uint64_t offset_bytes)
{
	struct io_wait w = {.io = {.disk = disk,
				   .op = RT_IO_READ,
				   .data = data,
				   .offset_bytes = offset_bytes,
				   .len_bytes = len_bytes}};
	return io_run(&w);
}

int rt_disk_write(struct rt_disk *disk, const void *data, uint64_t len_bytes, uint64_t offset_bytes,
		  unsigned flags)
{
	struct io_wait w = {.io = {.disk = disk,
				   .op = RT_IO_WRITE,
				   .flags = flags,
				   .data = (void *)(uintptr_t)data,
				   .offset_bytes = offset_bytes,
				   .len_bytes = len_bytes}};
	return io_run(&w);
}

int rt_disk_flush(struct rt_disk *disk)
{
	struct io_wait w = {.io = {.disk = disk, .op = RT_IO_FLUSH}};
	return io_run(&w);
}

int rt_disk_discard(struct rt_disk *disk, uint64_t len_bytes, uint64_t offset_bytes)
{
	struct io_wait w = {.io = {.disk = disk,
				   .op = RT_IO_DISCARD,
				   .offset_bytes = offset_bytes,
				   .len_bytes = len_bytes}};
	return io_run(&w);
}

/* ---- network ------------------------------------------------------------------------------------------------------ */

int rt_listen(struct rt *rt, const char *address, struct rt_listener **out)
{
	return rt->ops->listen(rt, address, out);
}

const char *rt_listener_address(const struct rt_listener *l)
{
	return l->rt->ops->listener_address(l);
}

int rt_accept(struct rt_listener *l, struct rt_conn **out)
{
	return l->rt->ops->accept(l, out);
}

void rt_listener_close(struct rt_listener *l)
{
	l->rt->ops->listener_close(l);
}

int rt_connect(struct rt *rt, const char *address, uint64_t deadline_ns, struct rt_conn **out)
{
	return rt->ops->connect(rt, address, deadline_ns, out);
}

int rt_recv(struct rt_conn *c, void *data, size_t len_bytes, size_t *got_bytes)
{
	rt_conn_step(c);
	return c->rt->ops->recv(c, data, len_bytes, got_bytes);
}

int rt_send(struct rt_conn *c, const struct rt_iovec *parts, size_t part_count)
{
	rt_conn_step(c);
	return c->rt->ops->send(c, parts, part_count);
}

uint64_t rt_conn_steps(const struct rt_conn *c)
{
	return atomic_load_explicit(&c->steps, memory_order_relaxed);
}

bool rt_conn_is_behind(const struct rt_conn *c)
{
	return c->rt->ops->conn_is_behind(c);
}

void rt_conn_shutdown(struct rt_conn *c)
{
	c->rt->ops->conn_shutdown(c);
}

void rt_conn_close(struct rt_conn *c)
{
	c->rt->ops->conn_close(c);
}

const char *rt_conn_peer(const struct rt_conn *c)
{
	return c->rt->ops->conn_peer(c);
}

const char *rt_conn_local(const struct rt_conn *c)
{
	return c->rt->ops->conn_local(c);
}

/* ---- block devices that we serve ---------------------------------------------------------------------------------- */

static const struct rt_blk_ops *driver_of(const struct rt *rt, uint32_t number)
{
	return rt_blk_is_nbd(number) ? rt->ops->nbd : rt->ops->blk;
}

const char *rt_blk_path(uint32_t number, char path[RT_BLK_PATH_SIZE])
{
	if (rt_blk_is_nbd(number))
		snprintf(path, RT_BLK_PATH_SIZE, "/dev/nbd%u", number - RT_NBD_FIRST);
	else
		snprintf(path, RT_BLK_PATH_SIZE, "/dev/ublkb%u", number);
	return path;
}

const char *rt_blk_name(uint32_t number, char path[RT_BLK_PATH_SIZE])
{
	return rt_blk_path(number, path) + strlen("/dev/");
}

int rt_nbd_probe(struct rt *rt)
{
	bool can_grow;
	return rt->ops->nbd ? rt->ops->nbd->probe(rt, &can_grow) : OXE_UNSUPPORTED;
}

int rt_nbd_list(struct rt *rt, struct rt_blk_info **infos, size_t *count)
{
	*infos = NULL;
	*count = 0;
	return rt->ops->nbd ? rt->ops->nbd->list(rt, infos, count) : OXE_UNSUPPORTED;
}

int rt_nbd_make(struct rt *rt, const struct rt_blk_spec *spec, const struct uuid *id, struct rt_blk **out)
{
	assert(rt_blk_is_nbd(spec->number));
	return rt->ops->nbd ? rt->ops->nbd->make_for(rt, spec, id, out) : OXE_UNSUPPORTED;
}

int rt_blk_probe(struct rt *rt, bool *can_grow)
{
	return rt->ops->blk ? rt->ops->blk->probe(rt, can_grow) : OXE_UNSUPPORTED;
}

int rt_blk_list(struct rt *rt, struct rt_blk_info **infos, size_t *count)
{
	*infos = NULL;
	*count = 0;
	return rt->ops->blk ? rt->ops->blk->list(rt, infos, count) : OXE_UNSUPPORTED;
}

int rt_blk_make(struct rt *rt, const struct rt_blk_spec *spec, struct rt_blk **out)
{
	return rt->ops->blk ? rt->ops->blk->make(rt, spec, out) : OXE_UNSUPPORTED;
}

int rt_blk_recover(struct rt *rt, uint32_t number, uint64_t deadline_ns, struct rt_blk **out)
{
	const struct rt_blk_ops *driver = driver_of(rt, number);
	return driver ? driver->recover(rt, number, deadline_ns, out) : OXE_UNSUPPORTED;
}

int rt_blk_held(struct rt *rt, uint32_t number)
{
	const struct rt_blk_ops *driver = driver_of(rt, number);
	return driver ? driver->held(rt, number) : OXE_UNSUPPORTED;
}

int rt_blk_remove(struct rt *rt, uint32_t number)
{
	const struct rt_blk_ops *driver = driver_of(rt, number);
	return driver ? driver->remove(rt, number) : OXE_UNSUPPORTED;
}

int rt_blk_start(struct rt_blk *blk)
{
	return driver_of(blk->rt, blk->spec.number)->start(blk);
}

const struct rt_blk_spec *rt_blk_spec(const struct rt_blk *blk)
{
	return &blk->spec;
}

int rt_blk_grow(struct rt_blk *blk, uint64_t size_bytes)
{
	return driver_of(blk->rt, blk->spec.number)->grow(blk, size_bytes);
}

int rt_blk_next(struct rt_blk *blk, struct rt_blk_request *out)
{
	return driver_of(blk->rt, blk->spec.number)->next(blk, out);
}

int rt_blk_payload_get(struct rt_blk *blk, const struct rt_blk_request *r, void *data)
{
	return driver_of(blk->rt, blk->spec.number)->payload_get(blk, r, data);
}

int rt_blk_payload_put(struct rt_blk *blk, const struct rt_blk_request *r, const void *data)
{
	return driver_of(blk->rt, blk->spec.number)->payload_put(blk, r, data);
}

void rt_blk_done(struct rt_blk *blk, const struct rt_blk_request *r, int err)
{
	driver_of(blk->rt, blk->spec.number)->done(blk, r, err);
}

int rt_blk_stop(struct rt_blk *blk)
{
	return driver_of(blk->rt, blk->spec.number)->stop(blk);
}

void rt_blk_close(struct rt_blk *blk)
{
	driver_of(blk->rt, blk->spec.number)->close(blk);
}
