/*
 * replica_server.h: the copies of this process's pools, for engines elsewhere: commands of NVMe (replica_wire.h) become verbs of
 * replica.h. Knows of no connection: a channel (channel_server.h) makes a session for each attach, hands it the
 * commands one by one, and ends it.
 *
 *     server     all of them; asks door_find which pools are open
 *     session    one client's with one copy. A local replica, from the first open on
 *
 *   who owns memory   the caller ends every session before it frees the server
 *   which reactor     a session's commands run on its pool's. Calls suspend unless they say otherwise
 *   errors            statuses of NVMe: 0, REPLICA_WIRE_STATUS, or one of NVMe's own for what cannot be understood
 */
#ifndef OXBOW_DATA_REPLICA_REPLICA_SERVER_H
#define OXBOW_DATA_REPLICA_REPLICA_SERVER_H

#include "data/replica/replica.h"

struct nvme_secret;
struct nvme_sqe;
struct replica_server;
struct replica_session;

/* The door of a pool that is open in this process; NULL: it is not, or is about to be closed. Does not suspend. */
struct replica_server *replica_server_new(struct replica_door *(*door_find)(void *ctx,
									    const struct uuid *pool_id),
					  void *ctx);
/* The reactor of a pool, open or not; for one that is unknown, any. Does not suspend. Without this, a session stays where it was made. */
void replica_server_set_reactors(struct replica_server *server,
				 struct rt *(*reactor_find)(void *ctx, const struct uuid *pool_id));
/* `primary_lost` is called on the control reactor when a channel ends under its sessions, with the volume of one of them. It must not suspend. */
void replica_server_watch_primaries(struct replica_server *server,
				    void (*primary_lost)(void *ctx, const struct uuid *volume_id));
/* The memory for payloads that its channels divide among them; 256 MiB unless this is called, before the first one. */
void replica_server_set_payload_budget(struct replica_server *server, uint64_t bytes);
/* The secret that sessions and channels have proved if they are made from now on; it may be none. Notes cross wrapped with it. A channel that
 * proved another keeps its sessions, and gets no new one. On the reactor that makes them. Does not suspend. */
void replica_server_set_secret(struct replica_server *server, const struct nvme_secret *secret);
void replica_server_free(struct replica_server *server);
/* Ends what every session has of this pool, and waits for what is under way: when it returns no replica of the pool's door is
 * left here, and none will be made while door_find says NULL. Commands that come are OXE_CLOSED, and an open is OXE_NOTREADY. */
void replica_server_evict(struct replica_server *server, const struct uuid *pool_id);

/* Nothing is under way. */
void replica_session_end(struct replica_session *s);

/* Carry out one I/O command, any number at once. `data` holds the data_bytes that came with it, or has room for as many; *answer_bytes
 * of them are its answer. Returns a status. */
OX_CHECKED uint16_t replica_session_command(struct replica_session *s, const struct nvme_sqe *sqe, void *data,
					    uint32_t data_bytes, uint32_t *answer_bytes, uint64_t *result);

#endif
