/*
 * peer_ask.c: who asks (peer.h). An association is made for the question and ends with it, unless the caller keeps it. Its host
 * identifier is its own, or a second question would end the first.
 */
#include "base/liveness.h"
#include "data/nvme/nvme_nqn.h"
#include "data/nvme/host/nvme_host.h"
#include "control/peer/peer.h"
#include "data/replica/replica_wire.h"

#include <stdio.h>

#define CONNECT_NS	 (3 * NS_PER_S)
#define ANSWER_MAX_BYTES (64 * MiB)
#define PADDING_BYTES	 (16 * KiB)
#define PIECE_BYTES	 MiB

static int command_run(struct nvme_host *h, uint8_t opcode, uint64_t value, void *data, size_t len_bytes,
		       uint64_t timeout_ns, struct nvme_host_io *io)
{
	const struct replica_wire_sqe entry = {.opcode = opcode, .value = le64_of(value)};
	*io = (struct nvme_host_io){.op = NVME_HOST_OTHER,
				    .entry = (const struct nvme_sqe *)&entry,
				    .data = data,
				    .len_bytes = len_bytes,
				    .timeout_ns = timeout_ns};
	return nvme_host_do(h, io);
}

/* In pieces; each says how much there is of it. */
static int answer_take(struct nvme_host *h, size_t len_bytes, struct text *answer)
{
	if (len_bytes > ANSWER_MAX_BYTES)
		return OXE_TOOBIG;
	if (!u64_is_aligned(len_bytes, 4))
		return OXE_PROTO;
	text_reserve(answer, len_bytes);
	struct nvme_host_io io;
	int err = 0;
	for (size_t at = 0; !err && at < len_bytes; at += io.got_bytes) {
		const size_t piece_bytes = u64_min(len_bytes - at, PIECE_BYTES);
		err = command_run(h, PEER_WIRE_ANSWER, at, answer->data + answer->len_bytes, piece_bytes, 0,
				  &io);
		if (!err && (!io.got_bytes || io.got_bytes > piece_bytes))
			err = OXE_PROTO;
		answer->len_bytes += err ? 0 : io.got_bytes;
	}
	answer->data[answer->len_bytes] = '\0';
	return err;
}

static int question_put(struct nvme_host *h, const struct peer_options *o, const char *question,
			size_t len_bytes, struct text *answer, uint32_t *status)
{
	size_t padded = u64_align_up(len_bytes + o->data_bytes, 4);
	char *data = mem_alloc(padded);
	struct nvme_host_io io;
	memcpy(data, question, len_bytes);
	if (o->data_bytes)
		memcpy(data + len_bytes, o->data, o->data_bytes);
	memset(data + len_bytes + o->data_bytes, ' ', padded - len_bytes - o->data_bytes);
	int err = command_run(h, PEER_WIRE_ASK, 0, data, padded, o->timeout_ns, &io);
	free(data);
	if (err)
		return err == OXE_CLOSED ? err : OXE_INDOUBT;
	*status = (uint32_t)(io.value >> 32);
	return answer_take(h, (uint32_t)io.value, answer) ? OXE_INDOUBT : 0;
}

static int host_new(struct rt *rt, const struct peer_options *o, uint64_t connect_ns, struct nvme_host **out)
{
	char name[NVME_NQN_FIELD];
	const struct nvme_host_options options = {.address = o->address,
						  .subsystem_nqn = nvme_nqn_of_node(&o->node_id, name),
						  .secret = o->secret,
						  .controller_secret = o->secret,
						  .tls_by_secret = o->tls,
						  .lost = NVME_HOST_REPORT,
						  .is_copy = true,
						  .connect_timeout_ns = connect_ns};
	return nvme_host_new(rt, &options, out);
}

struct deadline {
	struct rt_timer timer;
	struct nvme_host *host;
};

static void deadline_passed(struct rt_timer *timer)
{
	nvme_host_drop(container_of(timer, struct deadline, timer)->host, "it has not answered in time");
}

int peer_probe(struct rt *rt, const struct peer_options *o, bool large_frames)
{
	struct nvme_host *h;
	int err = host_new(rt, o, o->connect_ns, &h);
	if (err)
		return err;
	struct nvme_host_status status;
	const uint64_t began_ns = rt_now_exact_ns(rt);
	err = nvme_host_wait(h, began_ns + o->connect_ns);
	nvme_host_status(h, &status);
	/* The handshake itself fetches 4 KiB from the other node. */
	if (err && large_frames && status.page_asked_ns && status.page_asked_ns < began_ns + TCP_RESEND_NS &&
	    rt_now_exact_ns(rt) + TCP_RESEND_NS >= began_ns + o->connect_ns)
		err = OXE_TOOBIG;
	if (!err && large_frames) {
		struct nvme_host_io io;
		struct deadline deadline = {.host = h};
		void *padding = mem_zalloc(PADDING_BYTES);
		const uint64_t deadline_ns = rt_now_exact_ns(rt) + o->connect_ns;
		timer_init(&deadline.timer, deadline_passed);
		timer_arm(rt, &deadline.timer, deadline_ns);
		(void)!command_run(h, PEER_WIRE_PADDING, 0, padding, PADDING_BYTES, 0, &io);
		timer_cancel(rt, &deadline.timer);
		free(padding);
		err = rt_now_exact_ns(rt) >= deadline_ns ? OXE_TOOBIG : 0;
	}
	nvme_host_close(h);
	return err;
}

int peer_ask(struct rt *rt, const struct peer_options *o, const char *question, size_t len_bytes,
	     struct text *answer, uint32_t *status, char why[static 160])
{
	struct nvme_host_status said;
	struct nvme_host *h = o->kept ? *o->kept : NULL;
	uint64_t connect_ns = o->connect_ns ? o->connect_ns : CONNECT_NS;
	uint64_t deadline_ns = o->deadline_ns ? o->deadline_ns : UINT64_MAX;
	assert(o->data_bytes <= PEER_DATA_MAX_BYTES);
	int err = len_bytes > PEER_QUESTION_MAX_BYTES ? OXE_TOOBIG
		  : rt_now_ns(rt) >= deadline_ns      ? OXE_TIMEOUT
						      : 0;
	if (!err && !h)
		err = host_new(rt, o, u64_min(connect_ns, deadline_ns - rt_now_ns(rt)), &h);
	else if (err && h)
		nvme_host_close(h);
	if (o->kept)
		*o->kept = NULL;
	if (err) {
		snprintf(why, 160, "cannot connect: %s", err_text(err));
		return OXE_CLOSED;
	}
	struct deadline deadline = {.host = h};
	timer_init(&deadline.timer, deadline_passed);
	err = nvme_host_wait(h, u64_min(rt_now_ns(rt) + connect_ns + NS_PER_S, deadline_ns)) ? OXE_CLOSED : 0;
	if (!err && o->deadline_ns)
		timer_arm(rt, &deadline.timer, o->deadline_ns);
	if (!err)
		err = question_put(h, o, question, len_bytes, answer, status);
	timer_cancel(rt, &deadline.timer);
	nvme_host_status(h, &said);
	snprintf(why, 160, "%s", *said.why ? said.why : err_text(err));
	if (!err && o->kept)
		*o->kept = h;
	else
		nvme_host_close(h);
	return err;
}
