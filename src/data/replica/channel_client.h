/*
 * channel_client.h: the primary's side of channels (docs/internals/protocol.md). All replicas that one reactor opens in one pool of another node
 * share two connections. An idle replica has no fiber, timer or buffer of its own.
 *
 *     channel_peer      a pool at an address, reached with one secret. It has at most one live channel, made by the first attach that needs it
 *     channel_session   one replica's, from an attach until the detach
 *
 * A session ends alone when one of its commands is late or it is aborted. All of a channel's end when a connection breaks, or stays silent for
 * silence_ns although commands are in flight. Commands then end with OXE_INDOUBT, or OXE_CLOSED if they were never sent.
 *
 * Everything belongs to one reactor, and nothing suspends unless it says so.
 */
#ifndef OXBOW_DATA_REPLICA_CHANNEL_CLIENT_H
#define OXBOW_DATA_REPLICA_CHANNEL_CLIENT_H

#include "data/nvme/host/nvme_host.h"
#include "data/replica/channel_peers.h"

#define CHANNEL_WHY_SIZE 160

struct channel_peer;
struct channel_session;

/* `options` say how to connect: the address, the host NQN, the secret, TLS and the timeouts for connecting and for commands. They are copied. */
struct channel_peer *channel_peer_get(struct channel_peers *peers, struct rt *rt, const struct uuid *pool_id,
				      const struct nvme_host_options *options, uint64_t silence_ns);
/* The caller has detached its session. The last user closes the connections, and suspends. */
void channel_peer_put(struct channel_peer *peer);
/* Tries to make the channel ahead of an attach. Suspends as that does. */
void channel_peer_connect(struct channel_peer *peer);

struct channel_user {
	struct uuid volume_id;
	struct uuid client_id;
	void (*on_lost)(
		void *ctx); /* the session ended, and not by a detach. Must not call into this module */
	void *ctx;
};

/* A new session, whose first command must be an open. OXE_CLOSED: the node cannot be reached,
 * and `why` says why. Suspends, for about the connect timeout at most. */
OX_CHECKED int channel_attach(struct channel_peer *peer, const struct channel_user *user,
			      struct channel_session **out, char why[CHANNEL_WHY_SIZE]);
/* Did the node refuse or close the last connection, rather than leave it unanswered? */
bool channel_peer_refused(const struct channel_peer *peer);
/* Ends the session and gives it up. Commands in flight end soon. */
void channel_detach(struct channel_session *s);
/* Ends the session, for this reason. Commands in flight end soon. A timer may call it. */
void channel_abort(struct channel_session *s, const char *why);
/* Why it ended; NULL if it has not. */
const char *channel_why(const struct channel_session *s);

/* As nvme_host_submit for a replica, except that a command that cannot be queued returns its error, and `done` is not called. `done` may also run
 * inside a detach or an abort, or from a timer. It must not call into this module. */
OX_CHECKED int channel_submit(struct channel_session *s, struct nvme_host_io *io);
/* As nvme_host_max_bytes. */
uint64_t channel_max_bytes(enum nvme_host_op op);

#endif
