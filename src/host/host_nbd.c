/*
 * host_nbd.c: block devices that we serve, by Linux's NBD driver over a socket pair. There is no handshake: netlink tells the driver all.
 *
 *     receiver   a command and a write's payload, from the socket -> ready
 *     taker      rt_blk_next: the next piece of a ready command; rt_blk_done: ready again, or answered
 *     sender     the answered ones' replies, to the socket
 *
 * The driver repeats on the next socket whatever had no reply on the last. So the device ends, and gets another socket, only when
 * every command that was received is done: a write is never carried out after its repetition was answered.
 *
 * Unlike ublk, the driver does not give a payload twice, so it is kept here until its command is answered. A device holds at most
 * HELD_BYTES, or one larger command; then the rest waits in the socket. Buffers are kept for the next command: the allocator would give
 * large ones back to the system, and each page would be faulted in again.
 */
#include "host/host_nbd.h"

#include "base/log.h"

#include <endian.h>
#include <linux/nbd.h>

#define HELD_BYTES	  (4 * MiB)
#define COMMAND_MAX_BYTES (32 * MiB) /* the driver's max_hw_sectors */
#define RANGE_PIECE_BYTES GiB	     /* of a discard or a zeroing */
#define INPUT_BYTES	  (32 * KiB)
#define REPLIES_AT_ONCE	  32
#define PAUSE_NS	  (2 * NS_PER_MS)
#define FLOWING_NS	  (250 * NS_PER_MS) /* if nothing was done for so long, the volume is paused */
#define RESIZE_TRIES	  300		    /* a second apart */
#define GROW_WAIT_NS	  (3 * NS_PER_S)

/* Not in the headers of Linux 6.1. */
#define COMMAND_WRITE_ZEROES 6
#define COMMAND_FLAG_NO_HOLE (1u << 17)
#define COMMAND_TYPE_MASK    0xffffu

struct command {
	struct list link; /* in unused, ready or answered; in none while a piece is carried out */
	struct rt_blk_request whole;
	uint64_t done_bytes;
	uint8_t *data;
	struct nbd_reply reply;
};

struct host_nbd {
	struct rt_blk blk;
	struct uuid id;
	struct rt_conn *conn; /* NULL until a new device is started */

	/* The control reactor's. */
	uint64_t driver_size_bytes, recovered_ns;
	uint32_t grower_count; /* fibers that wait for the resizer */
	bool is_resizing, is_stopping;

	/* Of blk.rt. */
	bool is_receiving, has_ended;
	uint32_t command_count;
	uint64_t held_bytes, done_ns; /* done_ns: of the latest piece */
	struct rt_bufpool *payloads;  /* from the start until it has ended */
	struct list unused, ready, answered;
	struct waitq receiver, taker, sender;
	struct command commands[RT_BLK_DEPTH];
	size_t input_at, input_end;
	uint8_t input[INPUT_BYTES];
};

static struct host_nbd *nbd_of(struct rt_blk *blk)
{
	return container_of(blk, struct host_nbd, blk);
}

static uint64_t payload_bytes(const struct rt_blk_request *r)
{
	return r->op == RT_BLK_READ || r->op == RT_BLK_WRITE ? r->len_bytes : 0;
}

static bool is_pooled(uint64_t bytes)
{
	return bytes > 0 && bytes <= HELD_BYTES;
}

/* ---- the socket -------------------------------------------------------------------------------------------------------- */

/* False: the socket has ended. */
static bool receive(struct host_nbd *b, void *data, size_t len_bytes)
{
	for (uint8_t *to = data; len_bytes;) {
		size_t n = u64_min(len_bytes, b->input_end - b->input_at);
		if (n) {
			memcpy(to, b->input + b->input_at, n);
			b->input_at += n;
		} else if (len_bytes >= INPUT_BYTES) {
			if (host_recv(b->conn, to, len_bytes, &n) != 0 || n == 0)
				return false;
		} else {
			b->input_at = b->input_end = 0;
			if (host_recv(b->conn, b->input, INPUT_BYTES, &b->input_end) != 0 ||
			    b->input_end == 0)
				return false;
		}
		to += n;
		len_bytes -= n;
	}
	return true;
}

/* False: it is a disconnect, or the stream makes no sense any more. */
static bool request_read(const struct nbd_request *wire, struct rt_blk_request *out)
{
	static const enum rt_blk_op ops[] = {
		[NBD_CMD_READ] = RT_BLK_READ,	     [NBD_CMD_WRITE] = RT_BLK_WRITE,
		[NBD_CMD_DISC] = RT_BLK_UNKNOWN,     [NBD_CMD_FLUSH] = RT_BLK_FLUSH,
		[NBD_CMD_TRIM] = RT_BLK_DISCARD,     [NBD_CMD_TRIM + 1] = RT_BLK_UNKNOWN,
		[COMMAND_WRITE_ZEROES] = RT_BLK_ZERO};
	const uint32_t word = be32toh(wire->type), type = word & COMMAND_TYPE_MASK;
	*out = (struct rt_blk_request){.op = type < ARRAY_COUNT(ops) ? ops[type] : RT_BLK_UNKNOWN,
				       .flags = (word & NBD_CMD_FLAG_FUA ? RT_BLK_FUA : 0u) |
						(word & COMMAND_FLAG_NO_HOLE ? RT_BLK_NO_HOLE : 0u),
				       .offset_bytes = be64toh(wire->from),
				       .len_bytes = be32toh(wire->len)};
	return be32toh(wire->magic) == NBD_REQUEST_MAGIC && type != NBD_CMD_DISC &&
	       payload_bytes(out) <= COMMAND_MAX_BYTES;
}

static void command_free(struct host_nbd *b, struct command *c)
{
	const uint64_t bytes = payload_bytes(&c->whole);
	if (is_pooled(bytes))
		rt_buf_put(b->payloads, c->data, bytes);
	else
		free(c->data);
	c->data = NULL;
	b->held_bytes -= bytes;
	b->command_count--;
	list_add_tail(&b->unused, &c->link);
	waitq_wake_one(&b->receiver);
}

static void receiver_main(void *arg)
{
	struct host_nbd *b = arg;
	struct nbd_request wire;
	struct rt_blk_request r;
	while (receive(b, &wire, sizeof(wire)) && request_read(&wire, &r)) {
		const uint64_t bytes = payload_bytes(&r);
		while (list_empty(&b->unused) || (b->held_bytes && b->held_bytes + bytes > HELD_BYTES))
			waitq_wait(&b->receiver);
		struct command *c = list_pop(&b->unused, struct command, link);
		b->held_bytes += bytes;
		b->command_count++;
		c->whole = r;
		c->whole.tag = (uint32_t)(c - b->commands);
		c->done_bytes = 0;
		c->data = is_pooled(bytes) ? rt_buf_get(b->payloads, bytes) : bytes ? mem_alloc(bytes) : NULL;
		c->reply = (struct nbd_reply){.magic = htobe32(NBD_REPLY_MAGIC)};
		memcpy(c->reply.handle, wire.handle, sizeof(wire.handle));
		if (r.op == RT_BLK_WRITE && !receive(b, c->data, bytes)) {
			command_free(b, c);
			break;
		}
		list_add_tail(&b->ready, &c->link);
		waitq_wake_one(&b->taker);
	}
	host_conn_shutdown(b->conn);
	b->is_receiving = false;
	waitq_wake_one(&b->sender);
}

static void sender_main(void *arg)
{
	struct host_nbd *b = arg;
	while (b->is_receiving || b->command_count) {
		struct command *batch[REPLIES_AT_ONCE], *c;
		struct rt_iovec parts[2 * REPLIES_AT_ONCE];
		size_t count = 0, part_count = 0;
		while (count < REPLIES_AT_ONCE && (c = list_pop(&b->answered, struct command, link))) {
			batch[count++] = c;
			parts[part_count++] = (struct rt_iovec){&c->reply, sizeof(c->reply)};
			if (c->whole.op == RT_BLK_READ && !c->reply.error)
				parts[part_count++] = (struct rt_iovec){c->data, c->whole.len_bytes};
		}
		if (!count)
			waitq_wait(&b->sender);
		else if (host_send(b->conn, parts, part_count) != 0)
			host_conn_shutdown(b->conn);
		for (size_t i = 0; i < count; i++)
			command_free(b, batch[i]);
	}
	rt_bufpool_free(b->payloads);
	b->payloads = NULL;
	b->has_ended = true;
	waitq_wake_one(&b->taker);
}

/* ---- requests ---------------------------------------------------------------------------------------------------------- */

static int blk_next(struct rt_blk *blk, struct rt_blk_request *out)
{
	struct host_nbd *b = nbd_of(blk);
	struct command *c;
	while (!(c = list_pop(&b->ready, struct command, link))) {
		if (b->has_ended)
			return OXE_SHUTDOWN;
		waitq_wait(&b->taker);
	}
	*out = c->whole;
	out->offset_bytes += c->done_bytes;
	out->len_bytes =
		u64_min(out->len_bytes - c->done_bytes, c->data ? RT_BLK_IO_BYTES : RANGE_PIECE_BYTES);
	return 0;
}

static int blk_payload_get(struct rt_blk *blk, const struct rt_blk_request *r, void *data)
{
	const struct command *c = &nbd_of(blk)->commands[r->tag];
	assert(c->done_bytes + r->len_bytes <= payload_bytes(&c->whole));
	memcpy(data, c->data + c->done_bytes, r->len_bytes);
	return 0;
}

static int blk_payload_put(struct rt_blk *blk, const struct rt_blk_request *r, const void *data)
{
	const struct command *c = &nbd_of(blk)->commands[r->tag];
	assert(c->done_bytes + r->len_bytes <= payload_bytes(&c->whole));
	memcpy(c->data + c->done_bytes, data, r->len_bytes);
	return 0;
}

/* The driver makes EIO of every error, but logs its number. */
static void blk_done(struct rt_blk *blk, const struct rt_blk_request *r, int err)
{
	struct host_nbd *b = nbd_of(blk);
	struct command *c = &b->commands[r->tag];
	b->done_ns = rt_now_ns(blk->rt);
	c->done_bytes += r->len_bytes;
	c->reply.error = htobe32(err == OXE_NOSPC ? ENOSPC : err ? EIO : 0);
	const bool is_answered = err || c->done_bytes == c->whole.len_bytes;
	list_add_tail(is_answered ? &b->answered : &b->ready, &c->link);
	waitq_wake_one(is_answered ? &b->sender : &b->taker);
}

/* ---- growing ----------------------------------------------------------------------------------------------------------- */

static bool is_flowing(struct host_nbd *b)
{
	RT_CLAIM(b->blk.rt);
	const uint64_t now_ns = rt_now_ns(rt_current());
	return b->is_receiving && (b->command_count == 0 || now_ns < b->done_ns + FLOWING_NS) &&
	       (!b->recovered_ns || now_ns > b->recovered_ns + NBD_REPEATED_BY_NS);
}

/*
 * The driver waits for the device's requests while it holds the lock that a new socket needs. So this runs beside whoever brings the
 * engine back, and never begins during a pause.
 */
static void resizer_main(void *arg)
{
	struct host_nbd *b = arg;
	unsigned failures = 0;
	while (!b->is_stopping && b->driver_size_bytes < b->blk.spec.size_bytes) {
		if (!is_flowing(b)) {
			fiber_sleep(10 * PAUSE_NS);
			continue;
		}
		const struct nbd_device d = {b->blk.spec, b->id};
		const int err = nbd_driver_resize(rt_current(), &d);
		if (!err) {
			b->driver_size_bytes = d.spec.size_bytes;
			continue;
		}
		if (err == OXE_SHUTDOWN)
			break; /* the next daemon finds the device too small */
		if (++failures == RESIZE_TRIES) {
			LOG_ERROR("ublk.resize_failed",
				  "the NBD driver keeps refusing the device's new size; attach the volume "
				  "again",
				  F_UUID("volume", &b->id), F_ERR(err));
			break;
		}
		LOG_WARN("ublk.resize_failed", "the NBD driver refused the device's new size; retrying",
			 F_UUID("volume", &b->id), F_ERR(err));
		fiber_sleep(NS_PER_S);
	}
	b->is_resizing = false;
}

static void size_set(struct rt_blk *blk, uint64_t size_bytes)
{
	RT_CLAIM(blk->rt);
	blk->spec.size_bytes = u64_max(blk->spec.size_bytes, size_bytes);
}

static int blk_grow(struct rt_blk *blk, uint64_t size_bytes)
{
	struct host_nbd *b = nbd_of(blk);
	struct rt *rt = rt_current();
	const uint64_t until_ns = rt_now_ns(rt) + GROW_WAIT_NS;
	if (b->is_stopping)
		return OXE_SHUTDOWN;
	b->grower_count++;
	size_set(blk, size_bytes);
	if (!b->is_resizing)
		fiber_spawn(rt, "nbd-resizer", resizer_main, b);
	b->is_resizing = true;
	while (b->is_resizing && rt_now_ns(rt) < until_ns)
		fiber_sleep(PAUSE_NS);
	b->grower_count--;
	return 0;
}

static void resizing_end(struct host_nbd *b)
{
	b->is_stopping = true;
	while (b->is_resizing || b->grower_count)
		fiber_sleep(PAUSE_NS);
}

/* ---- devices ----------------------------------------------------------------------------------------------------------- */

static struct host_nbd *nbd_new(struct rt *rt, const struct nbd_device *d)
{
	struct host_nbd *b = mem_zalloc(sizeof(*b));
	b->blk = (struct rt_blk){.rt = rt, .spec = d->spec};
	b->id = d->id;
	b->driver_size_bytes = d->spec.size_bytes;
	list_init(&b->unused);
	list_init(&b->ready);
	list_init(&b->answered);
	waitq_init(&b->receiver);
	waitq_init(&b->taker);
	waitq_init(&b->sender);
	for (size_t i = 0; i < RT_BLK_DEPTH; i++) {
		list_init(&b->commands[i].link);
		list_add_tail(&b->unused, &b->commands[i].link);
	}
	return b;
}

static int blk_make(struct rt *rt, const struct rt_blk_spec *spec, const struct uuid *id, struct rt_blk **out)
{
	struct nbd_device d = {*spec, *id};
	const int err = nbd_driver_make(rt, &d);
	if (!err)
		*out = &nbd_new(rt, &d)->blk;
	return err;
}

static int blk_recover(struct rt *rt, uint32_t number, uint64_t deadline_ns, struct rt_blk **out)
{
	struct nbd_device d = {.spec.number = number};
	int fd, err;
	while ((err = nbd_driver_reconnect(rt, &d, &fd)) == OXE_BUSY && rt_now_ns(rt) < deadline_ns)
		fiber_sleep(PAUSE_NS);
	if (err)
		return err;
	struct host_nbd *b = nbd_new(rt, &d);
	b->conn = host_conn_adopt(rt, fd);
	b->recovered_ns = rt_now_ns(rt);
	*out = &b->blk;
	return 0;
}

static int blk_start(struct rt_blk *blk)
{
	struct host_nbd *b = nbd_of(blk);
	if (!b->conn) {
		int fd, err = nbd_driver_connect(rt_current(), &(struct nbd_device){blk->spec, b->id}, &fd);
		if (err)
			return err;
		b->conn = host_conn_adopt(rt_current(), fd);
	}
	RT_CLAIM(blk->rt);
	b->payloads = rt_bufpool_new(blk->rt, 2 * HELD_BYTES); /* it rounds up to powers of two */
	b->is_receiving = true;
	fiber_spawn(blk->rt, "nbd-receiver", receiver_main, b);
	fiber_spawn(blk->rt, "nbd-sender", sender_main, b);
	return 0;
}

static int blk_stop(struct rt_blk *blk)
{
	struct host_nbd *b = nbd_of(blk);
	resizing_end(b);
	RT_CLAIM(blk->rt);
	if (b->conn) {
		host_conn_shutdown(b->conn);
	} else {
		b->has_ended = true;
		waitq_wake_one(&b->taker);
	}
	return 0;
}

static void blk_close(struct rt_blk *blk)
{
	struct host_nbd *b = nbd_of(blk);
	resizing_end(b);
	assert(!b->is_receiving && b->command_count == 0 && b->held_bytes == 0);
	if (b->conn)
		host_conn_close(b->conn);
	free(b);
}

const struct rt_blk_ops host_nbd_ops = {
	.probe = nbd_driver_probe,
	.list = nbd_driver_list,
	.make_for = blk_make,
	.recover = blk_recover,
	.start = blk_start,
	.grow = blk_grow,
	.next = blk_next,
	.payload_get = blk_payload_get,
	.payload_put = blk_payload_put,
	.done = blk_done,
	.held = host_blk_held,
	.stop = blk_stop,
	.close = blk_close,
	.remove = nbd_driver_remove,
};
