/*
 * link.c: see link.h.
 *
 * Deadlines cost a store on the fast path: each direction keeps the time by which its present wait must end, and one timer
 * looks at them. It is armed when a wait with a deadline begins and finds it idle; when it fires early (the wait it was armed
 * for is long over), it goes to the earliest deadline there is now, or rests.
 */
#include "data/tls/link.h"

#include "rt/helpers.h"

#define SLOWEST_BYTES_PER_S 17476ull   /* a MiB a minute: slower peers hold memory others wait for */
#define DIRECT_MIN_BYTES    (16 * KiB) /* a rest of a payload worth a receive of its own */
#define SEND_PATIENCE	    4
#define LARGE_BYTES	    (64 * KiB)
#define HEAD_FILLS	    3 /* that a message's head may take */

static uint64_t earliest_deadline(const struct link *l)
{
	const uint64_t deadlines[] = {l->overall_deadline_ns, l->rx_deadline_ns, l->tx_deadline_ns};
	uint64_t earliest = UINT64_MAX;
	for (size_t i = 0; i < ARRAY_COUNT(deadlines); i++)
		if (deadlines[i] != 0)
			earliest = u64_min(earliest, deadlines[i]);
	return earliest;
}

static void timer_fired(struct rt_timer *timer)
{
	struct link *l = container_of(timer, struct link, timer);
	uint64_t deadline_ns = earliest_deadline(l);
	if (deadline_ns <= rt_now_ns(l->rt)) {
		l->timed_out = true;
		rt_conn_shutdown(l->conn);
	} else if (deadline_ns != UINT64_MAX) {
		timer_arm(l->rt, timer, deadline_ns);
	}
}

static void watch(struct link *l, uint64_t deadline_ns)
{
	if (l->timer.heap_index == 0 || deadline_ns < l->timer.deadline_ns)
		timer_arm(l->rt, &l->timer, deadline_ns);
}

/* By when `bytes` must have passed. */
static uint64_t pace_deadline_ns(const struct link *l, uint64_t bytes, unsigned patience)
{
	uint64_t ns = l->stall_ns + bytes / SLOWEST_BYTES_PER_S * NS_PER_S;
	return rt_now_ns(l->rt) + patience * ns;
}

static void rx_watch(struct link *l, uint64_t bytes)
{
	l->rx_deadline_ns = pace_deadline_ns(l, bytes, 1);
	watch(l, l->rx_deadline_ns);
}

void link_init(struct link *l, struct rt *rt, struct rt_conn *conn, size_t capacity, uint64_t stall_ns)
{
	*l = (struct link){.rt = rt, .conn = conn, .stall_ns = stall_ns};
	timer_init(&l->timer, timer_fired);
	link_resize(l, capacity);
}

void link_fini(struct link *l)
{
	timer_cancel(l->rt, &l->timer);
	if (l->tls)
		tls_free(l->tls);
	rt_conn_close(l->conn);
	free(l->buffer);
}

void link_move(struct link *l, struct rt *to)
{
	RT_CLAIM(l->rt);
	RT_CLAIM(to);
	timer_cancel(l->rt, &l->timer);
	l->rt = to;
	link_deadline(l, l->overall_deadline_ns);
}

void link_resize(struct link *l, size_t capacity)
{
	uint8_t *larger = mem_alloc(capacity);
	size_t kept = link_buffered(l);
	assert(kept <= capacity);
	if (kept > 0)
		memcpy(larger, link_bytes(l), kept);
	free(l->buffer);
	l->buffer = larger;
	l->capacity = capacity;
	l->start = 0;
	l->end = kept;
}

void link_deadline(struct link *l, uint64_t deadline_ns)
{
	l->overall_deadline_ns = deadline_ns;
	if (deadline_ns != 0)
		watch(l, deadline_ns);
}

void link_bye(struct link *l)
{
	if (!l->tls)
		return;
	link_deadline(l, rt_now_ns(l->rt) + l->stall_ns);
	tls_bye(l->tls);
}

void link_shutdown(struct link *l)
{
	rt_conn_shutdown(l->conn);
}

static struct rt *helper_for(const struct link *l, uint64_t cost_bytes, uint8_t *chosen)
{
	struct rt *helper = rt_helper(cost_bytes, chosen);
	return helper && (!l->tls || tls_is_duplex(l->tls)) ? helper : nullptr;
}

/* From least_bytes to len_bytes; expected_bytes is a guess. */
static int receive(struct link *l, uint8_t *data, size_t least_bytes, size_t len_bytes, size_t expected_bytes,
		   size_t *got_bytes)
{
	int err = 0;
	*got_bytes = 0;
	{
		RT_HELP(helper_for(l, expected_bytes, &l->rx_helper));
		for (size_t got = 0; !err && *got_bytes < least_bytes; *got_bytes += got) {
			uint8_t *to = data + *got_bytes;
			const size_t left_bytes = len_bytes - *got_bytes;
			err = l->tls ? tls_recv(l->tls, to, left_bytes, &got)
				     : rt_recv(l->conn, to, left_bytes, &got);
			if (!err && got == 0)
				err = OXE_CLOSED;
		}
	}
	return l->timed_out ? OXE_TIMEOUT : err;
}

/* At least a byte more into the buffer, and at most len_bytes. */
static int buffer_receive(struct link *l, size_t len_bytes)
{
	const int err = receive(l, l->buffer + l->end, 1, len_bytes, u64_min(l->received_bytes, len_bytes),
				&l->received_bytes);
	if (!err)
		l->end += l->received_bytes;
	return err;
}

/* Make room for `need` bytes from start on, and for a good receive. */
static void compact(struct link *l, size_t need)
{
	size_t kept = link_buffered(l);
	if (kept == 0) {
		l->start = l->end = 0;
	} else if (l->capacity - l->start < need || l->end > l->capacity / 2) {
		memmove(l->buffer, link_bytes(l), kept);
		l->start = 0;
		l->end = kept;
	}
}

static int fill_slowly(struct link *l, size_t need, bool exactly)
{
	compact(l, need);
	if (l->exact_fills) {
		l->exact_fills--;
		exactly = true;
	}
	bool watched = false;
	int err = 0;
	while (err == 0 && link_buffered(l) < need) {
		size_t room = exactly ? need - link_buffered(l) : l->capacity - l->end;
		if (!watched && link_buffered(l) > 0) {
			rx_watch(l, need);
			watched = true;
		}
		err = buffer_receive(l, room);
	}
	l->rx_deadline_ns = 0;
	return err;
}

int link_fill(struct link *l, size_t need, bool exactly)
{
	assert(need <= l->capacity);
	return likely(link_buffered(l) >= need) ? 0 : fill_slowly(l, need, exactly);
}

static size_t copy_buffered(struct link *l, void *data, size_t n)
{
	size_t copied = u64_min(n, link_buffered(l));
	memcpy(data, link_bytes(l), copied);
	l->start += copied;
	return copied;
}

static int receive_directly(struct link *l, uint8_t *data, size_t n)
{
	size_t got;
	rx_watch(l, n);
	const int err = receive(l, data, n, n, n, &got);
	l->rx_deadline_ns = 0;
	return err;
}

int link_read(struct link *l, void *data, size_t n)
{
	size_t done = copy_buffered(l, data, n);
	size_t rest = n - done;
	/* A large payload is likely to follow another, and should not pass through the buffer. TLS has its own, so a short fill costs no receive. */
	if (n >= LARGE_BYTES && l->tls)
		l->exact_fills = HEAD_FILLS;
	if (rest == 0)
		return 0;
	if (rest >= DIRECT_MIN_BYTES || rest > l->capacity)
		return receive_directly(l, (uint8_t *)data + done, rest);
	rx_watch(l, rest);
	int err = link_fill(l, rest, false);
	if (err == 0)
		copy_buffered(l, (uint8_t *)data + done, rest);
	return err;
}

int link_skip(struct link *l, uint64_t n)
{
	rx_watch(l, n);
	int err = 0;
	while (err == 0 && n > 0) {
		size_t step = u64_min(n, link_buffered(l));
		link_take(l, step);
		n -= step;
		if (n == 0)
			break;
		l->start = l->end = 0;
		err = buffer_receive(l, l->capacity);
	}
	l->rx_deadline_ns = 0;
	return err;
}

int link_send(struct link *l, const struct rt_iovec *parts, size_t part_count)
{
	uint64_t bytes = 0, largest_bytes = 0;
	for (size_t i = 0; i < part_count; i++) {
		bytes += parts[i].len_bytes;
		largest_bytes = u64_max(largest_bytes, parts[i].len_bytes);
	}
	int err;
	l->tx_deadline_ns = pace_deadline_ns(l, bytes, SEND_PATIENCE);
	watch(l, l->tx_deadline_ns);
	{
		/* Many small messages are not worth it: their senders wait longer than the helper saves. */
		RT_HELP(helper_for(l, largest_bytes, &l->tx_helper));
		err = l->tls ? tls_send(l->tls, parts, part_count) : rt_send(l->conn, parts, part_count);
	}
	l->tx_deadline_ns = 0;
	return l->timed_out ? OXE_TIMEOUT : err;
}
