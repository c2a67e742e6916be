/*
 * channel_server.h: the replica's side of a channel (docs/internals/protocol.md): frames from two authenticated connections become the sessions
 * and commands of replica_server.h. Each command runs in its own fiber, and the receivers wait only for their sockets and, near the memory limit,
 * for earlier commands to the same pool.
 */
#ifndef OXBOW_DATA_REPLICA_CHANNEL_SERVER_H
#define OXBOW_DATA_REPLICA_CHANNEL_SERVER_H

#include "data/replica/replica_server.h"

struct channel_server;
struct link;

struct channel_session_info {
	struct uuid volume_id, client_id;
	uint64_t since_wall_ns, commands, errors;
};

/* Does not suspend. */
struct channel_server *channel_server_new(struct replica_server *server, const struct uuid *pool_id);
/* Where its lanes are to be served. */
struct rt *channel_server_reactor(const struct channel_server *ch);
/* Serves one of its connections, until either ends. Each lane (enum channel_lane) is served at most once. Suspends. */
void channel_server_serve(struct channel_server *ch, unsigned lane, struct link *link);
/* The session after `s`, or the first; NULL at the end. Valid until the caller suspends. */
const struct channel_session_info *channel_server_next(const struct channel_server *ch,
						       const struct channel_session_info *s);
/* No lane is being served. Waits for the commands that are still running. */
void channel_server_free(struct channel_server *ch);

#endif
