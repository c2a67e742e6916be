/*
 * channel_sender.h: the sending half of one of a channel's connections, on either side. Frames that are queued in one turn of the reactor go out
 * in one send, whichever replicas they belong to.
 *
 * Frames are the caller's, and stay untouched from channel_sender_push until `done`. One that is not begun may be taken back with list_del.
 */
#ifndef OXBOW_DATA_REPLICA_CHANNEL_SENDER_H
#define OXBOW_DATA_REPLICA_CHANNEL_SENDER_H

#include "data/replica/channel_wire.h"
#include "data/tls/link.h"

#define CHANNEL_HEAD_MAX_BYTES (sizeof(struct channel_request) + sizeof(struct nvme_sqe))
#define CHANNEL_RECEIVE_BYTES  (256 * KiB)

struct channel_frame {
	struct list link;
	uint8_t head[CHANNEL_HEAD_MAX_BYTES];
	uint32_t head_bytes, data_bytes;
	void *data;
	bool is_begun;	 /* the peer may have seen it */
	bool is_sending; /* the kernel is reading `data` */
	/* It was sent, or never will be. Does not suspend. May be NULL. */
	void (*done)(struct channel_frame *frame);
};

/* LIGHT and HEAVY frames are taken in turns, so a replica with a deep queue does not hold up one with a single request. Each class keeps its order. */
enum channel_priority { CHANNEL_URGENT, CHANNEL_LIGHT, CHANNEL_HEAVY };

struct channel_sender {
	struct link *link;
	struct list light, heavy;
	struct waitq work;
	bool is_stopped;
};

void channel_sender_init(struct channel_sender *s, struct link *link);
/* The sender must not be stopped. Does not suspend. */
void channel_sender_push(struct channel_sender *s, struct channel_frame *frame,
			 enum channel_priority priority);
/* Shuts the connection down in both directions. Idempotent; a timer may call it. */
void channel_sender_stop(struct channel_sender *s);
/* Sends until channel_sender_stop, and is then done with every frame. A failed send shuts the connection down, which the receiver notices.
 * Needs a big stack with TLS. Suspends. */
void channel_sender_run(struct channel_sender *s);

#endif
