/*
 * forward_server.h: the primary's end of forwarding. Each association is one client of another node, with an ordinary handle (engine.h), so
 * leases, limits, encryption and statistics apply to it as to any client. Only replicated volumes are served.
 *
 *   which reactor     the control reactor; nothing here suspends
 *   what is durable   every write, zero and trim that was answered (V11)
 */
#ifndef OXBOW_DATA_FORWARD_FORWARD_SERVER_H
#define OXBOW_DATA_FORWARD_FORWARD_SERVER_H

#include "data/export/engine_route.h"
#include "data/frontend/nvmf/nvmf_foreign.h"

struct forward_server;

/* `is_key` says whether a key is this node's, which only those know who can read the metastore. */
struct forward_server *forward_server_new(struct engines *engines, struct rt *rt,
					  bool (*is_key)(void *ctx, const struct uuid *key), void *ctx);
/* No association may be left. */
void forward_server_free(struct forward_server *server);
struct nvmf_foreign forward_service(struct forward_server *server);

#endif
