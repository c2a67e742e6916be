/*
 * channel_wire.h: the frames of a channel, which carries the sessions of all replicas that one reactor has open in one pool of another
 * (docs/internals/protocol.md). Little-endian. The commands inside the frames are those of replica_wire.h.
 */
#ifndef OXBOW_DATA_REPLICA_CHANNEL_WIRE_H
#define OXBOW_DATA_REPLICA_CHANNEL_WIRE_H

#include "data/replica/replica_wire.h"

/* A channel's two connections, by the queue that each began as. Long transfers have their own, so that nothing short waits behind them in TCP. */
enum channel_lane { CHANNEL_LANE_SHORT, CHANNEL_LANE_BULK, CHANNEL_LANES };

#define CHANNEL_DATA_MAX_BYTES	 (1 * MiB) /* of one command */
#define CHANNEL_WINDOW_MIN_BYTES (4 * MiB) /* which a client may assume until the first reply */
#define CHANNEL_WINDOW_MAX_BYTES (32 * MiB)
#define CHANNEL_COMMANDS_MAX	 1024u	/* in flight, not counting pings */
#define CHANNEL_TAGS		 16384u /* in flight, with pings */
#define CHANNEL_SESSIONS_MAX	 65536u

enum channel_frame_type {
	CHANNEL_ATTACH = 1, /* begins a session; no reply */
	CHANNEL_DETACH,	    /* ends it; no reply */
	CHANNEL_COMMAND,
	CHANNEL_ECHO,
};

#define CHANNEL_CONGESTED 0x01u /* in the flags of a command or a reply: the signal of rt/fairness.h */

/* Followed by a channel_attach, or by a command's struct nvme_sqe and the data that it sends. */
struct channel_request {
	uint8_t type, flags;
	le16 tag;
	le32 data_bytes; /* that the command sends, or has space for */
	le64 session;	 /* a client counts them up, across all its channels */
};

struct channel_attach {
	uint8_t volume_id[16];
	uint8_t client_id[16]; /* of the struct replica: its newer session ends its older one */
};

/* Followed by data_bytes of data. */
struct channel_reply {
	uint8_t type, flags;
	le16 tag;
	le32 data_bytes;
	le64 result;
	le16 status;
	uint8_t reserved_18[2];
	le32 window_bytes; /* bounds the sum of channel_cost_bytes() over the commands in flight */
};

static_assert(sizeof(struct channel_request) == 16 && sizeof(struct channel_attach) == 32 &&
		      sizeof(struct channel_reply) == 24,
	      "layout");

/* The memory that a command takes on the server, whose buffers come in powers of two. */
static inline uint32_t channel_cost_bytes(uint32_t data_bytes)
{
	assert(data_bytes <= CHANNEL_DATA_MAX_BYTES);
	if (data_bytes <= RT_IO_ALIGN)
		return data_bytes ? RT_IO_ALIGN : 0;
	return 1u << (32 - __builtin_clz(data_bytes - 1));
}

#endif
