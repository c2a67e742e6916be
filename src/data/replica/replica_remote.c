/*
 * replica_remote.c: the verbs of call.h as NVMe commands. A session is on a channel, which other replicas share.
 *
 *     open ---> the session before ends -----> a new one ---------> OPEN ---> is_open
 *                 what was in flight ends                                        |
 *                                                                               | said INDOUBT, CLOSED or NOTREADY, or broke
 *                                                                               v
 *                                                       OXE_CLOSED to everybody, until the next open
 *
 * A session has a number. Who was asking in an earlier one touches nothing of the next: what it still wanted to send it does not send.
 */
#include "data/replica/replica_remote.h"

#include "base/log.h"
#include "data/nvme/nvme_nqn.h"
#include "data/nvme/nvme_secret.h"
#include "data/nvme/host/nvme_host.h"
#include "data/replica/call.h"
#include "data/replica/channel_client.h"
#include "data/replica/replica_wire.h"
#include "rt/pacer.h"

#include <stdarg.h>
#include <stdio.h>

#define PIECES 8u /* of one call, in flight at once */
/* An engine asks often enough while it matters. This is for the target, which must learn some time that a host is gone for good. */
#define KEEP_ALIVES 40u

struct remote {
	struct replica base;
	struct rt *rt;
	struct replica_remote_options options; /* defaults filled in; texts owned */
	char *address, *secret;
	struct nvme_secret key; /* the same secret */
	char hostnqn[NVME_NQN_FIELD];
	struct uuid user_id; /* of this struct, as the target knows it */
	struct channel_peer *peer;
	struct channel_session *shared; /* NULL: there is no session */
	struct fmutex opening;
	uint64_t session; /* its number */
	bool is_open;
	bool wraps;    /* REPLICA_WIRE_WRAPS */
	bool was_told; /* that it cannot be reached, since it was the last time */
	uint64_t intents_count;
	char why[200];
};

static struct remote *remote_of(struct replica *r)
{
	return container_of(r, struct remote, base);
}

OX_PRINTF(2, 3) static void say_why(struct remote *m, const char *format, ...)
{
	va_list args;
	va_start(args, format);
	vsnprintf(m->why, sizeof(m->why), format, args);
	va_end(args);
}

/* ---- what is said ------------------------------------------------------------------------------------------------------------ */

/* Why the session ended, if it has. */
static void note_why(struct remote *m, int err)
{
	const char *why = m->shared ? channel_why(m->shared) : NULL;
	if (why)
		say_why(m, "%s", why);
	else
		say_why(m, "the replica reported: %s", err_text(err));
}

static void session_over(struct remote *m, int err)
{
	m->is_open = false;
	note_why(m, err);
	LOG_INFO("replica.remote_lost", "lost the session with a remote replica",
		 F_UUID("pool", &m->base.pool_id), F_UUID("volume", &m->base.volume_id),
		 F_STR("address", m->address), F_STR("why", m->why), F_ERR(err));
}

/* The host's word, as replica.h has it. `session`: in which it was asked. */
static int said(struct remote *m, uint64_t session, int err, bool changes)
{
	if (err == OXE_TIMEOUT || err == OXE_CANCELLED || err == OXE_INDOUBT)
		err = changes ? OXE_INDOUBT : OXE_CLOSED;
	bool is_over = err == OXE_INDOUBT || err == OXE_CLOSED || err == OXE_NOTREADY || err == OXE_PROTO;
	if (is_over && session == m->session && m->is_open)
		session_over(m, err);
	return err;
}

/* ---- commands ---------------------------------------------------------------------------------------------------------------- */

/* False: it has its result already, and `done` will not be called. */
static bool io_submit(struct remote *m, struct nvme_host_io *io)
{
	io->result = channel_submit(m->shared, io);
	return io->result == 0;
}

struct awaited {
	struct nvme_host_io io;
	struct waitq done;
	bool is_done;
};

static void awaited_done(struct nvme_host_io *io)
{
	struct awaited *a = container_of(io, struct awaited, io);
	a->is_done = true;
	waitq_wake_all(&a->done);
}

static void awaited_start(struct remote *m, struct awaited *a, const struct nvme_host_io *io)
{
	*a = (struct awaited){.io = *io};
	a->io.done = awaited_done;
	waitq_init(&a->done);
	a->is_done = !io_submit(m, &a->io);
}

static int io_run(struct remote *m, struct nvme_host_io *io)
{
	struct awaited a;
	awaited_start(m, &a, io);
	while (!a.is_done)
		waitq_wait(&a.done);
	*io = a.io;
	return io->result;
}

static int do_io(struct remote *m, struct nvme_host_io *io, bool changes)
{
	uint64_t session = m->session;
	if (!m->is_open)
		return OXE_CLOSED;
	return said(m, session, io_run(m, io), changes);
}

static struct replica_wire_sqe entry_of(enum replica_wire_opcode opcode, const struct uuid *id,
					uint64_t value)
{
	struct replica_wire_sqe w = {.opcode = (uint8_t)opcode, .value = le64_of(value)};
	if (id)
		memcpy(w.id, id->b, sizeof(w.id));
	return w;
}

static struct nvme_host_io io_of(const struct replica_wire_sqe *w, const void *data, uint64_t len_bytes)
{
	return (struct nvme_host_io){.op = NVME_HOST_OTHER,
				     .entry = (const struct nvme_sqe *)w,
				     .data = (void *)data,
				     .len_bytes = len_bytes};
}

/* A verb that changes something, and is answered by a status. */
static int do_control(struct remote *m, const struct replica_wire_sqe *w, const void *data,
		      uint64_t len_bytes)
{
	struct nvme_host_io io = io_of(w, data, len_bytes);
	io.timeout_ns = m->options.control_timeout_ns;
	return do_io(m, &io, true);
}

/* Of a verb whose encoder serves several. */
static uint8_t opcode_of(const struct replica_call *call);

/* A command without data: at most two ids and a size. */
static int remote_plain(struct replica *r, const struct replica_call *call)
{
	struct replica_wire_sqe w = entry_of(opcode_of(call), call->id, call->len_bytes);
	if (call->other_id)
		memcpy(w.other_id, call->other_id->b, sizeof(w.other_id));
	return do_control(remote_of(r), &w, NULL, 0);
}

/* A command whose data is a layer's name. */
static int remote_named(struct replica *r, const struct replica_call *call)
{
	struct replica_wire_sqe w = entry_of(opcode_of(call), call->id, call->number);
	struct replica_wire_name named = {{0}};
	size_t len_bytes = strlen(call->name);
	if (len_bytes >= sizeof(named.name))
		return OXE_INVAL;
	w.created_wall_ns = le64_of(call->created_wall_ns);
	memcpy(named.name, call->name, len_bytes);
	return do_control(remote_of(r), &w, &named, sizeof(named));
}

/* ---- pieces ------------------------------------------------------------------------------------------------------------------- */

/* A call on a range. It may be several commands: PIECES of them at a time. */
struct ranged {
	enum nvme_host_op op;
	struct replica_wire_sqe entry; /* OTHER: but for where */
	uint32_t flags, tag;
	uint8_t *data; /* NULL: none goes with it */
	uint64_t offset_bytes, len_bytes;
	bool changes;
};

struct piece {
	struct nvme_host_io io;
	struct replica_wire_sqe entry;
	struct pieces *all;
};

struct pieces {
	struct piece each[PIECES];
	struct fiber *fiber;
	uint32_t pending;
};

static void piece_done(struct nvme_host_io *io)
{
	struct pieces *all = container_of(io, struct piece, io)->all;
	if (--all->pending == 0)
		fiber_ready(all->fiber);
}

static void piece_start(struct remote *m, struct pieces *all, struct piece *p, const struct ranged *c,
			uint64_t at_bytes, uint64_t len_bytes)
{
	p->all = all;
	p->entry = c->entry;
	p->entry.value = le64_of(c->offset_bytes + at_bytes);
	p->io = (struct nvme_host_io){
		.op = c->op,
		.entry = (const struct nvme_sqe *)&p->entry,
		.flags = c->flags,
		.tag = c->tag,
		.data = c->data ? c->data + at_bytes : NULL,
		.offset_bytes = c->offset_bytes + at_bytes,
		.len_bytes = len_bytes,
		.done = piece_done,
	};
	all->pending += io_submit(m, &p->io); /* none is done before the submit returns */
}

/* From *at_bytes of the call on, and it is moved. */
static int pieces_run(struct remote *m, const struct ranged *c, uint64_t *at_bytes)
{
	struct pieces all; /* large: each piece is filled in when it is used */
	uint64_t session = m->session;
	uint64_t max_bytes = channel_max_bytes(c->op);
	uint32_t count = 0;
	int err = 0;
	all.fiber = fiber_current();
	all.pending = 0;
	for (; count < PIECES && *at_bytes < c->len_bytes; count++) {
		uint64_t n = u64_min(c->len_bytes - *at_bytes, max_bytes);
		piece_start(m, &all, &all.each[count], c, *at_bytes, n);
		*at_bytes += n;
	}
	while (all.pending > 0)
		fiber_park();
	for (uint32_t i = 0; i < count; i++) {
		int one = said(m, session, all.each[i].io.result, c->changes);
		if (!one && c->op == NVME_HOST_OTHER && !c->changes &&
		    all.each[i].io.got_bytes != all.each[i].io.len_bytes)
			one = said(m, session, OXE_PROTO, false);
		if (!one && c->op == NVME_HOST_OTHER && replica_wire_is_background(c->entry.opcode))
			pacer_rest(all.each[i].io.value);
		err = err ? err : one;
	}
	return err;
}

static int do_ranged(struct remote *m, const struct ranged *c)
{
	uint64_t session = m->session, at_bytes = 0, end_bytes;
	int err = 0;
	if (!m->is_open)
		return OXE_CLOSED;
	if (!u64_add_checked(c->offset_bytes, c->len_bytes, &end_bytes))
		return OXE_RANGE;
	while (!err && at_bytes < c->len_bytes)
		err = m->is_open && session == m->session ? pieces_run(m, c, &at_bytes) : OXE_CLOSED;
	return err;
}

/* ---- the head ------------------------------------------------------------------------------------------------------------------ */

static int remote_read(struct replica *r, const struct replica_call *call)
{
	struct ranged c = {.op = NVME_HOST_READ,
			   .data = call->out,
			   .offset_bytes = call->offset_bytes,
			   .len_bytes = call->len_bytes};
	return do_ranged(remote_of(r), &c);
}

static int remote_write(struct replica *r, const struct replica_call *call)
{
	struct ranged c = {.op = NVME_HOST_WRITE,
			   .flags = call->flags & VOL_FUA ? NVME_HOST_FUA : 0,
			   .tag = (call->flags & REPLICA_TAG_FLAGS) >> REPLICA_TAG_SHIFT,
			   .data = (uint8_t *)call->in,
			   .offset_bytes = call->offset_bytes,
			   .len_bytes = call->len_bytes,
			   .changes = true};
	return do_ranged(remote_of(r), &c);
}

static int remote_zero(struct replica *r, const struct replica_call *call)
{
	struct ranged c = {.op = NVME_HOST_ZERO,
			   .flags = (call->flags & VOL_FUA ? NVME_HOST_FUA : 0) |
				    (call->flags & VOL_NO_HOLE ? NVME_HOST_NO_HOLE : 0),
			   .tag = (call->flags & REPLICA_TAG_FLAGS) >> REPLICA_TAG_SHIFT,
			   .offset_bytes = call->offset_bytes,
			   .len_bytes = call->len_bytes,
			   .changes = true};
	return do_ranged(remote_of(r), &c);
}

static int remote_trim(struct replica *r, const struct replica_call *call)
{
	struct ranged c = {.op = NVME_HOST_TRIM,
			   .offset_bytes = call->offset_bytes,
			   .len_bytes = call->len_bytes,
			   .changes = true};
	return do_ranged(remote_of(r), &c);
}

static int remote_lose(struct replica *r, const struct replica_call *call)
{
	struct uuid old_head = {.b = {call->flags != 0}};
	struct replica_wire_sqe w = entry_of(REPLICA_WIRE_LOSE, &old_head, call->offset_bytes);
	w.len_bytes = le64_of(call->len_bytes);
	return do_control(remote_of(r), &w, NULL, 0);
}

static int remote_flush(struct replica *r, const struct replica_call *call)
{
	(void)call;
	struct nvme_host_io io = {.op = NVME_HOST_FLUSH};
	return do_io(remote_of(r), &io, true);
}

static int remote_intents_set(struct replica *r, const struct replica_call *call)
{
	const struct replica_regions *regions = call->in;
	struct remote *m = remote_of(r);
	struct replica_wire_sqe w = entry_of(REPLICA_WIRE_INTENTS_SET, NULL, ++m->intents_count);
	return do_control(m, &w, regions, sizeof(*regions));
}

static int remote_list_cut(struct replica *r, const struct replica_call *call)
{
	const struct replica_cut *cut = call->in;
	struct replica_wire_sqe w = entry_of(REPLICA_WIRE_LIST_CUT, NULL, 0);
	return do_control(remote_of(r), &w, cut, sizeof(*cut));
}

static int remote_list_read(struct replica *r, const struct replica_call *call)
{
	struct recent_entry *entries = call->out;
	struct remote *m = remote_of(r);
	struct replica_wire_sqe w = entry_of(REPLICA_WIRE_LIST_READ, call->id, call->number);
	struct nvme_host_io io = io_of(&w, entries, REPLICA_LIST_PIECE * sizeof(*entries));
	const uint64_t session = m->session;
	int err = do_io(m, &io, false);
	if (!err && (io.value > REPLICA_LIST_PIECE || io.got_bytes != io.value * sizeof(*entries)))
		err = said(m, session, OXE_PROTO, false);
	*call->count = err ? 0 : io.value;
	return err;
}

/* Data is whole words, padded with zeroes: how long it is goes with the kind. */
static int remote_keep(struct replica *r, const struct replica_call *call)
{
	uint32_t len_bytes = (uint32_t)call->len_bytes;
	struct remote *m = remote_of(r);
	uint8_t words[POOL_NOTE_BYTES_MAX + sizeof(struct nvme_wrap)] = {0};
	struct replica_wire_sqe w = entry_of(REPLICA_WIRE_KEEP, NULL,
					     (uint64_t)len_bytes << 32 | call->flags |
						     (m->wraps ? REPLICA_WIRE_KEEP_WRAPPED : 0));
	if (len_bytes > POOL_NOTE_BYTES_MAX)
		return OXE_INVAL;
	if (len_bytes)
		memcpy(words, call->in, len_bytes);
	if (m->wraps) {
		nvme_wrap(m->rt, &m->key, words, len_bytes, (struct nvme_wrap *)(words + len_bytes));
		len_bytes += sizeof(struct nvme_wrap);
	}
	return do_control(m, &w, words, u64_align_up(len_bytes, sizeof(le32)));
}

/* ---- layers --------------------------------------------------------------------------------------------------------------------- */

/* What came in place of the list becomes the list. */
static int layers_take(struct replica_layer *layers, size_t count)
{
	static_assert(sizeof(struct replica_layer) == sizeof(struct replica_wire_layer),
		      "a list of one kind has room for the other");
	for (size_t i = 0; i < count; i++) {
		struct replica_wire_layer w;
		memcpy(&w, &layers[i], sizeof(w));
		if (!memchr(w.name.name, 0, sizeof(w.name.name)))
			return OXE_PROTO;
		layers[i] = (struct replica_layer){.size_bytes = le64_get(w.size_bytes),
						   .created_wall_ns = le64_get(w.created_wall_ns)};
		memcpy(layers[i].id.b, w.id, sizeof(w.id));
		memcpy(layers[i].name, w.name.name, strlen(w.name.name));
	}
	return 0;
}

static int remote_layers(struct replica *r, const struct replica_call *call)
{
	struct replica_layer *layers = call->out;
	size_t max = call->max;
	size_t *count = call->count;
	struct remote *m = remote_of(r);
	struct replica_wire_sqe w = entry_of(REPLICA_WIRE_LAYERS, NULL, 0);
	uint64_t session = m->session;
	max = u64_min(max, REPLICA_LAYERS_MAX);
	struct nvme_host_io io = io_of(&w, layers, max * sizeof(*layers));
	io.timeout_ns = m->options.control_timeout_ns;
	int err = do_io(m, &io, false);
	if (err)
		return err;
	*count = (uint32_t)io.value;
	size_t filled = io.value >> 32;
	err = *count > max || filled > *count || io.got_bytes != *count * sizeof(*layers) ? OXE_PROTO : 0;
	if (!err)
		err = layers_take(layers, *count);
	if (call->filled_count)
		*call->filled_count = filled;
	return said(m, session, err, false);
}

static int remote_layer_read(struct replica *r, const struct replica_call *call)
{
	struct ranged c = {.op = NVME_HOST_OTHER,
			   .entry = entry_of(REPLICA_WIRE_LAYER_READ, call->id, 0),
			   .data = call->out,
			   .offset_bytes = call->offset_bytes,
			   .len_bytes = call->len_bytes};
	return do_ranged(remote_of(r), &c);
}

/* One after the other from `offset_bytes` on, and none beyond the end. */
static int extents_take(struct vol_extent *extents, size_t count, uint64_t offset_bytes, uint64_t end_bytes)
{
	static_assert(sizeof(struct vol_extent) == sizeof(struct replica_wire_extent),
		      "a list of one kind has room for the other");
	for (size_t i = 0; i < count; i++) {
		struct replica_wire_extent w;
		memcpy(&w, &extents[i], sizeof(w));
		struct vol_extent e = {le64_get(w.offset_bytes), le64_get(w.len_bytes), le32_get(w.flags)};
		if (e.offset_bytes != offset_bytes || e.len_bytes == 0 ||
		    e.len_bytes > end_bytes - offset_bytes)
			return OXE_PROTO;
		offset_bytes += e.len_bytes;
		extents[i] = e;
	}
	return 0;
}

static int extents_some(struct remote *m, struct replica_wire_sqe *w, uint64_t offset_bytes,
			uint64_t len_bytes, struct vol_extent *extents, size_t max, size_t *count)
{
	uint64_t session = m->session;
	w->value = le64_of(replica_wire_range(offset_bytes, len_bytes));
	struct nvme_host_io io = io_of(w, extents, max * sizeof(*extents));
	int err = do_io(m, &io, false);
	if (err)
		return err;
	*count = io.value;
	if (io.value == 0 || io.value > max || io.got_bytes != io.value * sizeof(*extents))
		return said(m, session, OXE_PROTO, false);
	return said(m, session, extents_take(extents, *count, offset_bytes, offset_bytes + len_bytes), false);
}

static int remote_extents(struct replica *r, const struct replica_call *call)
{
	uint64_t offset_bytes = call->offset_bytes;
	struct vol_extent *extents = call->out;
	size_t *extent_count = call->count;
	struct replica_wire_sqe w = entry_of(opcode_of(call), call->id, 0);
	uint64_t end_bytes;
	size_t count = 0;
	int err = 0;
	*extent_count = 0;
	if ((offset_bytes | call->len_bytes) % REPLICA_WIRE_LBA)
		return OXE_ALIGN;
	if (!u64_add_checked(offset_bytes, call->len_bytes, &end_bytes) || end_bytes > VOLUME_SIZE_MAX)
		return OXE_RANGE;
	if (call->other_id)
		memcpy(w.other_id, call->other_id->b, sizeof(w.other_id));
	while (!err && offset_bytes < end_bytes && *extent_count < call->max) {
		uint64_t n = u64_min(end_bytes - offset_bytes, REPLICA_WIRE_RANGE_MAX);
		size_t max = u64_min(call->max - *extent_count, REPLICA_WIRE_EXTENTS_MAX);
		err = extents_some(remote_of(r), &w, offset_bytes, n, extents + *extent_count, max, &count);
		if (err)
			break;
		*extent_count += count;
		offset_bytes = extents[*extent_count - 1].offset_bytes + extents[*extent_count - 1].len_bytes;
	}
	return err;
}

static int checksums_some(struct remote *m, struct replica_wire_sqe *w, uint64_t offset_bytes, void *answer,
			  uint64_t answer_bytes)
{
	uint64_t session = m->session;
	w->value = le64_of(offset_bytes);
	struct nvme_host_io io = io_of(w, answer, answer_bytes);
	int err = do_io(m, &io, false);
	if (!err && io.got_bytes != io.len_bytes)
		err = said(m, session, OXE_PROTO, false);
	if (!err && replica_wire_is_background(w->opcode))
		pacer_rest(io.value);
	return err;
}

/* A verb that answers with an item for each block. */
static int remote_blocks(struct replica *r, const struct replica_call *call)
{
	struct remote *m = remote_of(r);
	struct replica_wire_sqe w = entry_of(opcode_of(call), call->id, 0);
	const size_t item_bytes =
		call->verb == VERB_RAW_READ ? POOL_BLOCK_BYTES : verb_data(call->verb).item_bytes;
	int err = 0;
	if (!u64_is_aligned(call->offset_bytes | call->len_bytes, REPLICA_CHECKSUM_BYTES))
		return OXE_ALIGN;
	w.seed = le64_of(call->number);
	for (uint64_t at = 0; !err && at < call->len_bytes; at += REPLICA_WIRE_CHECKED_MAX) {
		uint64_t n = u64_min(call->len_bytes - at, REPLICA_WIRE_CHECKED_MAX);
		err = checksums_some(m, &w, call->offset_bytes + at,
				     (uint8_t *)call->out + at / REPLICA_CHECKSUM_BYTES * item_bytes,
				     n / REPLICA_CHECKSUM_BYTES * item_bytes);
	}
	return err;
}

static int remote_space(struct replica *r, const struct replica_call *call)
{
	enum replica_space *out = call->out;
	struct replica_wire_sqe w = entry_of(REPLICA_WIRE_SPACE, NULL, 0);
	struct nvme_host_io io = io_of(&w, NULL, 0);
	int err = do_io(remote_of(r), &io, false);
	if (!err)
		*out = io.value <= REPLICA_POOL_STAYS_FULL ? (enum replica_space)io.value : REPLICA_POOL_FULL;
	return err;
}

static int remote_layer_usage(struct replica *r, const struct replica_call *call)
{
	struct snapshot_usage *out = call->out;
	struct remote *m = remote_of(r);
	struct replica_wire_sqe w = entry_of(REPLICA_WIRE_USAGE, call->id, 0);
	struct replica_wire_usage usage = {0};
	uint64_t session = m->session;
	struct nvme_host_io io = io_of(&w, &usage, sizeof(usage));
	io.timeout_ns = m->options.control_timeout_ns;
	int err = do_io(m, &io, false);
	if (!err && io.got_bytes != sizeof(usage))
		err = said(m, session, OXE_PROTO, false);
	if (!err)
		*out = (struct snapshot_usage){.referenced_bytes = le64_get(usage.referenced_bytes),
					       .exclusive_bytes = le64_get(usage.exclusive_bytes),
					       .shared_bytes = le64_get(usage.shared_bytes)};
	return err;
}

/* ---- joining -------------------------------------------------------------------------------------------------------------------- */

/* With data it is sent in pieces under `opcode`; without, the whole range is one command, `bare_opcode`. */
static int do_range_change(struct replica *r, const struct replica_call *call, uint8_t opcode,
			   uint8_t bare_opcode)
{
	struct ranged c = {.op = NVME_HOST_OTHER,
			   .entry = entry_of(opcode, call->id, 0),
			   .data = (uint8_t *)call->in,
			   .offset_bytes = call->offset_bytes,
			   .len_bytes = call->len_bytes,
			   .changes = true};
	if (call->in)
		return do_ranged(remote_of(r), &c);
	struct replica_wire_sqe w = entry_of(bare_opcode, call->id, call->offset_bytes);
	w.len_bytes = le64_of(call->len_bytes);
	return do_control(remote_of(r), &w, NULL, 0);
}

static int remote_fill(struct replica *r, const struct replica_call *call)
{
	return do_range_change(r, call, REPLICA_WIRE_FILL, REPLICA_WIRE_FILL_ZEROES);
}

static int remote_repair(struct replica *r, const struct replica_call *call)
{
	return do_range_change(r, call, REPLICA_WIRE_REPAIR, REPLICA_WIRE_ACCEPT);
}

static int remote_replace(struct replica *r, const struct replica_call *call)
{
	assert(call->in);
	return do_range_change(r, call, REPLICA_WIRE_REPLACE, 0);
}

static int remote_lose_with_checksums(struct replica *r, const struct replica_call *call)
{
	const uint32_t *sums = call->in;
	struct uuid old_head = {.b = {call->flags != 0}};
	struct replica_wire_sqe w = entry_of(REPLICA_WIRE_LOSE_WITH_CHECKSUMS, &old_head, call->offset_bytes);
	assert(call->len_bytes > 0 && call->len_bytes <= REPLICA_WIRE_CHECKED_MAX);
	if (!u64_is_aligned(call->len_bytes, REPLICA_CHECKSUM_BYTES))
		return OXE_ALIGN;
	return do_control(remote_of(r), &w, sums, call->len_bytes / REPLICA_CHECKSUM_BYTES * sizeof(*sums));
}

/* ---- sessions --------------------------------------------------------------------------------------------------------------------- */

static int remote_ping(struct replica *r, const struct replica_call *call)
{
	struct remote *m = remote_of(r);
	struct replica_wire_sqe w = entry_of(REPLICA_WIRE_PING, NULL, u64_max(call->number, 1));
	struct nvme_host_io io = io_of(&w, NULL, 0);
	io.timeout_ns = m->options.ping_timeout_ns;
	io.is_urgent = true;
	return do_io(m, &io, false);
}

static int remote_create(struct replica *r, const struct replica_call *call)
{
	const struct volume_spec *spec = call->in;
	struct replica_wire_sqe w = entry_of(opcode_of(call), call->id, 0);
	struct replica_wire_spec wire = {.size_bytes = le64_of(spec->size_bytes),
					 .lba_bytes = le32_of(spec->lba_bytes)};
	memcpy(wire.id, spec->id.b, sizeof(wire.id));
	memcpy(wire.name.name, spec->name, sizeof(wire.name.name));
	return do_control(remote_of(r), &w, &wire, sizeof(wire));
}

static int remote_flatten(struct replica *r, const struct replica_call *call)
{
	struct replica_wire_sqe w = entry_of(REPLICA_WIRE_FLATTEN, NULL, call->flags);
	return do_control(remote_of(r), &w, NULL, 0);
}

/* Whatever is under way ends with it. */
static void session_end(struct remote *m)
{
	m->is_open = false;
	m->session++;
	if (m->shared)
		channel_detach(m->shared);
	m->shared = NULL;
}

static void session_lost(void *ctx)
{
	const struct remote *m = ctx;
	replica_tell_lost(&m->base);
}

static struct nvme_host_options host_options(struct remote *m)
{
	const struct replica_remote_options *o = &m->options;
	return (struct nvme_host_options){
		.address = m->address,
		.host_nqn = m->hostnqn,
		.tls_by_secret = o->tls,
		.secret = m->secret,
		.controller_secret = m->secret,
		.connect_timeout_ns = o->connect_timeout_ns,
		.command_timeout_ns = o->command_timeout_ns,
		.keep_alive_ns = KEEP_ALIVES * o->ping_timeout_ns,
	};
}

static int session_start(struct remote *m)
{
	struct channel_user user = {
		.volume_id = m->base.volume_id, .client_id = m->user_id, .on_lost = session_lost, .ctx = m};
	char why[CHANNEL_WHY_SIZE];
	int err = channel_attach(m->peer, &user, &m->shared, why);
	if (err)
		say_why(m, "%s", why);
	return err;
}

static bool state_take(const struct replica_wire_state *w, struct replica_state *out)
{
	*out = (struct replica_state){
		.epoch_before = le64_get(w->epoch_before),
		.size_bytes = le64_get(w->size_bytes),
		.lease_wait_ns = le32_get(w->lease_wait_us) * NS_PER_US,
		.lba_bytes = le32_get(w->lba_bytes),
		.exists = w->flags & REPLICA_WIRE_EXISTS,
		.is_joining = w->flags & REPLICA_WIRE_JOINING,
		.fill_begun = w->flags & REPLICA_WIRE_FILL_BEGUN,
		.lacks_the_last = w->flags & REPLICA_WIRE_LACKS_THE_LAST,
		.has_list = w->list_flags & REPLICA_WIRE_HAS_LIST,
		.has_rejections = w->list_flags & REPLICA_WIRE_HAS_REJECTIONS,
		.intents = w->intents,
		.may_lack = w->may_lack,
	};
	memcpy(out->boot_id.b, w->boot_id, sizeof(w->boot_id));
	memcpy(out->join_id.b, w->join_id, sizeof(w->join_id));
	return !out->exists || ((out->lba_bytes == 512 || out->lba_bytes == 4096) && out->size_bytes > 0 &&
				out->size_bytes <= VOLUME_SIZE_MAX && out->size_bytes % out->lba_bytes == 0);
}

static bool answer_take(struct remote *m, struct replica_wire_open_wrapped *answer, uint64_t got_bytes,
			struct replica_state *out)
{
	struct replica_wire_open *w = &answer->open;
	m->wraps = m->secret && (w->state.flags & REPLICA_WIRE_WRAPS);
	if (got_bytes == sizeof(w->state))
		return state_take(&w->state, out);
	if (got_bytes != (m->wraps ? sizeof(*answer) : sizeof(*w)) ||
	    (m->wraps && nvme_unwrap(&m->key, &w->keepsake, sizeof(w->keepsake), &answer->wrap)))
		return false;
	uint32_t len_bytes = le32_get(w->keepsake.len_bytes);
	if (len_bytes > sizeof(out->keepsake) || !state_take(&w->state, out))
		return false;
	out->keepsake_is_known = true;
	out->keepsake_bytes = len_bytes;
	memcpy(out->keepsake, w->keepsake.bytes, len_bytes);
	return true;
}

static int ask_open(struct remote *m, uint64_t epoch, const struct uuid *engine_id, struct replica_state *out)
{
	struct replica_wire_sqe w = entry_of(REPLICA_WIRE_OPEN, engine_id, epoch);
	struct replica_wire_open_wrapped *state = mem_zalloc(sizeof(*state));
	w.version = (struct replica_wire_version){.major = le16_of(REPLICA_WIRE_MAJOR),
						  .minor = le16_of(REPLICA_WIRE_MINOR)};
	struct nvme_host_io io = io_of(&w, state, m->secret ? sizeof(*state) : sizeof(state->open));
	io.timeout_ns = m->options.control_timeout_ns;
	int err = io_run(m, &io);
	uint64_t version = io.value; /* of a server that refuses */
	if (!err && io.got_bytes >= sizeof(state->open.state) &&
	    !wire_is_supported(le16_get(state->open.state.minor))) {
		version = REPLICA_WIRE_MAJOR | (uint64_t)le16_get(state->open.state.minor) << 16;
		err = OXE_VERSION;
	}
	bool is_whole = answer_take(m, state, io.got_bytes, out);
	const bool is_too_old = !err && is_whole && !(state->open.state.list_flags & REPLICA_WIRE_CAN_LIST);
	free(state);
	err = said(m, m->session, is_too_old ? OXE_VERSION : err ? err : is_whole ? 0 : OXE_PROTO, true);
	if (is_too_old)
		say_why(m, "its pool has format 3, to which an upgraded primary does not write. Upgrade that "
			   "pool's node");
	else if (err == OXE_VERSION)
		say_why(m,
			"the node uses replication protocol %u.%u; this node uses %u.%u. Upgrade the older "
			"one",
			(uint16_t)version, (uint16_t)(version >> 16), REPLICA_WIRE_MAJOR, REPLICA_WIRE_MINOR);
	else if (err)
		note_why(m, err);
	return err;
}

static void tell(struct remote *m, int err)
{
	bool is_news = err ? !m->was_told : m->was_told;
	m->was_told = err != 0;
	if (!is_news)
		return;
	if (err)
		LOG_WARN("replica.unreachable", "cannot open a remote replica; retrying",
			 F_UUID("pool", &m->base.pool_id), F_UUID("volume", &m->base.volume_id),
			 F_STR("address", m->address), F_STR("why", m->why), F_ERR(err));
	else
		LOG_INFO("replica.reached", "reconnected to the remote replica",
			 F_UUID("pool", &m->base.pool_id), F_UUID("volume", &m->base.volume_id),
			 F_STR("address", m->address));
}

static int remote_open(struct replica *r, const struct replica_call *call)
{
	struct replica_state *out = call->out;
	struct remote *m = remote_of(r);
	*out = (struct replica_state){0};
	fmutex_lock(&m->opening);
	session_end(m);
	int err = session_start(m);
	out->is_refused = err && channel_peer_refused(m->peer);
	if (!err)
		err = ask_open(m, call->number, call->id, out);
	tell(m, err);
	if (err) {
		session_end(m);
	} else {
		m->is_open = true;
		m->why[0] = 0;
	}
	fmutex_unlock(&m->opening);
	return err;
}

static void remote_abort(struct replica *r)
{
	struct remote *m = remote_of(r);
	const char *why = "the replica did not complete its requests in time";
	if (m->shared)
		channel_abort(m->shared, why);
}

static void remote_close(struct replica *r)
{
	struct remote *m = remote_of(r);
	session_end(m);
	channel_peer_put(m->peer);
	if (m->secret)
		explicit_bzero(m->secret, strlen(m->secret));
	explicit_bzero(&m->key, sizeof(m->key));
	free(m->secret);
	free(m->address);
	free(m);
}

/* The protocol has no such verb, so nothing is skipped. */
static int remote_unchanged_skip(struct replica *, const struct replica_call *call)
{
	*(uint64_t *)call->out = call->offset_bytes;
	return 0;
}

static const struct {
	int (*run)(struct replica *r, const struct replica_call *call);
	uint8_t opcode; /* only where `run` serves several verbs */
} encoders[VERBS] = {
	[VERB_OPEN] = {.run = remote_open},
	[VERB_PING] = {.run = remote_ping},
	[VERB_CREATE] = {remote_create, REPLICA_WIRE_CREATE},
	[VERB_CLONE] = {remote_create, REPLICA_WIRE_CLONE},
	[VERB_FLATTEN] = {.run = remote_flatten},
	[VERB_ERASE] = {remote_plain, REPLICA_WIRE_ERASE},
	[VERB_READ] = {.run = remote_read},
	[VERB_WRITE] = {.run = remote_write},
	[VERB_ZERO] = {.run = remote_zero},
	[VERB_TRIM] = {.run = remote_trim},
	[VERB_FLUSH] = {.run = remote_flush},
	[VERB_LOSE] = {.run = remote_lose},
	[VERB_INTENTS_SET] = {.run = remote_intents_set},
	[VERB_MADE_GOOD] = {remote_plain, REPLICA_WIRE_MADE_GOOD},
	[VERB_LIST_CUT] = {.run = remote_list_cut},
	[VERB_LIST_KEEP] = {remote_plain, REPLICA_WIRE_LIST_KEEP},
	[VERB_LIST_READ] = {.run = remote_list_read},
	[VERB_KEEP] = {.run = remote_keep},
	[VERB_SEAL] = {remote_named, REPLICA_WIRE_SEAL},
	[VERB_LAYER_DELETE] = {remote_plain, REPLICA_WIRE_LAYER_DELETE},
	[VERB_LAYER_RENAME] = {remote_named, REPLICA_WIRE_LAYER_RENAME},
	[VERB_REVERT] = {remote_plain, REPLICA_WIRE_REVERT},
	[VERB_GROW] = {remote_plain, REPLICA_WIRE_GROW},
	[VERB_LAYERS] = {.run = remote_layers},
	[VERB_LAYER_READ] = {.run = remote_layer_read},
	[VERB_LAYER_EXTENTS] = {remote_extents, REPLICA_WIRE_EXTENTS},
	[VERB_LAYER_CHANGES] = {remote_extents, REPLICA_WIRE_CHANGES},
	[VERB_UNCHANGED_SKIP] = {.run = remote_unchanged_skip},
	[VERB_LAYER_CHECKSUMS] = {remote_blocks, REPLICA_WIRE_CHECKSUMS},
	[VERB_LAYER_HASHES] = {remote_blocks, REPLICA_WIRE_HASHES},
	[VERB_REPAIR] = {.run = remote_repair},
	[VERB_UNVERIFIED] = {remote_blocks, REPLICA_WIRE_UNVERIFIED},
	[VERB_RAW_READ] = {remote_blocks, REPLICA_WIRE_RAW_READ},
	[VERB_REPLACE] = {.run = remote_replace},
	[VERB_STORED_CHECKSUMS] = {remote_blocks, REPLICA_WIRE_STORED_CHECKSUMS},
	[VERB_LOSE_WITH_CHECKSUMS] = {.run = remote_lose_with_checksums},
	[VERB_SPACE] = {.run = remote_space},
	[VERB_LAYER_USAGE] = {.run = remote_layer_usage},
	[VERB_JOIN_BEGIN] = {remote_plain, REPLICA_WIRE_JOIN_BEGIN},
	[VERB_FILL] = {.run = remote_fill},
	[VERB_FILL_GROW] = {remote_plain, REPLICA_WIRE_FILL_GROW},
	[VERB_FILL_SEAL] = {remote_named, REPLICA_WIRE_FILL_SEAL},
	[VERB_JOIN_END] = {remote_plain, REPLICA_WIRE_JOIN_END},
};

static uint8_t opcode_of(const struct replica_call *call)
{
	return encoders[call->verb].opcode;
}

static int remote_call(struct replica *r, const struct replica_call *call)
{
	return encoders[call->verb].run(r, call);
}

static const struct replica_ops remote_ops = {
	.call = remote_call, .abort = remote_abort, .close = remote_close};

/* ---- birth ---------------------------------------------------------------------------------------------------------------------- */

static bool options_are_good(const struct replica_remote_options *o)
{
	struct nvme_secret parsed;
	bool good = o->address && strncmp(o->address, "tcp:", 4) == 0 &&
		    (o->secret ? nvme_secret_parse(o->secret, &parsed) == 0 : !o->tls);
	explicit_bzero(&parsed, sizeof(parsed));
	return good;
}

static void names_put(struct remote *m, const struct uuid *host_id)
{
	char text[UUID_TEXT_LEN + 1];
	snprintf(m->hostnqn, sizeof(m->hostnqn), "%s%s", NVME_NQN_HOST_PREFIX, uuid_format(host_id, text));
}

struct replica *replica_remote_new(struct rt *rt, const struct replica_remote_options *options)
{
	if (!options_are_good(options))
		return NULL;
	struct remote *m = mem_zalloc(sizeof(*m));
	m->base = (struct replica){
		.ops = &remote_ops, .pool_id = options->pool_id, .volume_id = options->volume_id};
	m->rt = rt;
	m->options = *options;
	m->options.connect_timeout_ns = u64_or(options->connect_timeout_ns, 3 * NS_PER_S);
	m->options.ping_timeout_ns = u64_or(options->ping_timeout_ns, REPLICA_TIMEOUT_NS);
	m->options.command_timeout_ns = u64_or(options->command_timeout_ns, 30 * NS_PER_S);
	m->options.control_timeout_ns = u64_or(options->control_timeout_ns, 60 * NS_PER_S);
	m->options.address = m->options.secret = NULL; /* the texts are the caller's */
	m->address = mem_strdup(options->address);
	m->secret = options->secret ? mem_strdup(options->secret) : NULL;
	int err = m->secret ? nvme_secret_parse(m->secret, &m->key) : 0;
	assert(!err);
	m->user_id = rt_random_uuid(rt);
	fmutex_init(&m->opening);
	names_put(m, &options->host_id);
	const struct nvme_host_options host = host_options(m);
	m->peer =
		channel_peer_get(options->channels, rt, &options->pool_id, &host, m->options.ping_timeout_ns);
	return &m->base;
}

void replica_remote_connect(struct replica *r)
{
	channel_peer_connect(remote_of(r)->peer);
}

const char *replica_remote_why(const struct replica *r)
{
	return container_of(r, struct remote, base)->why;
}
