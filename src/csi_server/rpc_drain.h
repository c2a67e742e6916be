/*
 * rpc_drain.h: finds the moment at which an NFS connection can end without any call being carried out twice.
 *
 * A client repeats every call that it has no answer to, and a new server does not know what the old one did: a repeated rename fails. So a
 * drain drops new calls, and waits for the answers to the others. Closing a socket can still discard those on their way. So the drain then sends
 * the client a callback that does nothing. The client reads in order, and its reply proves that it has every answer.
 *
 * This follows the record marking of RFC 5531, in pieces of any size, and does no I/O. A connection starts with a zeroed struct.
 */
#ifndef OXBOW_CSI_SERVER_RPC_DRAIN_H
#define OXBOW_CSI_SERVER_RPC_DRAIN_H

#include "base/bytes.h"

#define RPC_PROBE_BYTES 44u

/* One direction. All zero between two messages. */
struct rpc_stream {
	bool is_in_message;
	uint8_t mark_bytes, head_bytes; /* read so far, of the next two */
	uint32_t mark;			/* of the fragment; its length counts down */
	uint64_t head;			/* the message's id and kind */
};

struct rpc_drain {
	/* Only moves down this list. */
	enum {
		RPC_FLOWING,
		RPC_FINISHING, /* the message that the client has begun still passes */
		RPC_DROPPING,
		RPC_PROBED,
		RPC_DRAINED,
	} phase;
	uint64_t open_calls;
	struct rpc_stream from_client, from_server;
};

/* May be repeated. */
void rpc_drain_begin(struct rpc_drain *d);
/* Returns how many of these bytes, from their start, go to the server. */
size_t rpc_drain_from_client(struct rpc_drain *d, const uint8_t *data, size_t len_bytes);
/* All of them go to the client. */
void rpc_drain_from_server(struct rpc_drain *d, const uint8_t *data, size_t len_bytes);
/* True, once: `probe` is what the client is to get next. */
bool rpc_drain_probe(struct rpc_drain *d, uint8_t probe[RPC_PROBE_BYTES]);

#endif
