/* rpc_drain.c: see rpc_drain.h. */
#include "csi_server/rpc_drain.h"

#define LAST_FRAGMENT	 (1u << 31)
#define CALLBACK_PROGRAM 0x40000000u
/* The same for both relays of a connection: if they drain at once, either's probe ends both drains. */
#define PROBE_ID 0x6f78626fu

enum { CALL, REPLY, NO_MESSAGE };

struct message {
	uint32_t id, kind;
};

/* Advances *at to the end of a message, and returns that; or to len_bytes. */
static struct message stream_read(struct rpc_stream *s, const uint8_t *data, size_t len_bytes, size_t *at)
{
	while (*at < len_bytes) {
		s->is_in_message = true;
		if (s->mark_bytes < sizeof(s->mark)) {
			s->mark = s->mark << 8 | data[(*at)++];
			s->mark_bytes++;
		} else if (s->head_bytes < sizeof(s->head)) {
			s->head = s->head << 8 | data[(*at)++];
			s->head_bytes++;
			s->mark--;
		} else {
			const size_t skipped = u64_min(s->mark & ~LAST_FRAGMENT, len_bytes - *at);
			*at += skipped;
			s->mark -= (uint32_t)skipped;
		}
		if (s->mark_bytes < sizeof(s->mark) || (s->mark & ~LAST_FRAGMENT))
			continue;
		s->mark_bytes = 0;
		if (s->mark == LAST_FRAGMENT) {
			const bool has_head = s->head_bytes == sizeof(s->head);
			const uint64_t head = s->head;
			*s = (struct rpc_stream){0};
			return (struct message){(uint32_t)(head >> 32),
						has_head ? (uint32_t)head : NO_MESSAGE};
		}
	}
	return (struct message){.kind = NO_MESSAGE};
}

void rpc_drain_begin(struct rpc_drain *d)
{
	if (d->phase == RPC_FLOWING)
		d->phase = d->from_client.is_in_message ? RPC_FINISHING : RPC_DROPPING;
}

size_t rpc_drain_from_client(struct rpc_drain *d, const uint8_t *data, size_t len_bytes)
{
	size_t passed_bytes = 0;
	for (size_t at = 0; at < len_bytes;) {
		const struct message m = stream_read(&d->from_client, data, len_bytes, &at);
		if (d->phase < RPC_DROPPING) {
			passed_bytes = at;
			d->open_calls += m.kind == CALL;
		} else if (m.kind == REPLY && m.id == PROBE_ID) {
			d->phase = RPC_DRAINED;
		}
		if (d->phase == RPC_FINISHING && !d->from_client.is_in_message)
			d->phase = RPC_DROPPING;
	}
	return passed_bytes;
}

void rpc_drain_from_server(struct rpc_drain *d, const uint8_t *data, size_t len_bytes)
{
	for (size_t at = 0; at < len_bytes;)
		if (stream_read(&d->from_server, data, len_bytes, &at).kind == REPLY && d->open_calls)
			d->open_calls--;
}

bool rpc_drain_probe(struct rpc_drain *d, uint8_t probe[RPC_PROBE_BYTES])
{
	/* RPC version 2, and version 1 of the program. The zeroes that follow mean CB_NULL, without credentials. */
	static const uint32_t words[RPC_PROBE_BYTES / 4] = {
		LAST_FRAGMENT | (RPC_PROBE_BYTES - 4), PROBE_ID, CALL, 2, CALLBACK_PROGRAM, 1};
	if (d->phase != RPC_DROPPING || d->open_calls || d->from_server.is_in_message)
		return false;
	for (size_t i = 0; i < ARRAY_COUNT(words); i++)
		memcpy(probe + 4 * i, be32_of(words[i]).b, 4);
	d->phase = RPC_PROBED;
	return true;
}
