/*
 * forward_server.h: the primary's end of forwarding. Each association is one client of another node, with an ordinary handle (engine.h), so
 * leases, limits, encryption and statistics apply to it as to any client. Only replicated volumes are served.
 * A node that is asked for a detour opens no handle, and passes each command on to the primary.
 *
 *   which reactor     the control reactor; nothing here suspends
 *   what is durable   every write, zero and trim that was answered (V11)
 */
#ifndef OXBOW_DATA_FORWARD_FORWARD_SERVER_H
#define OXBOW_DATA_FORWARD_FORWARD_SERVER_H

#include "data/export/engine_route.h"
#include "data/frontend/nvmf/nvmf_foreign.h"

struct forward_server;

struct forward_server_options {
	void *ctx;
	/* Is that key this node's, which only those know who can read the metastore? */
	bool (*is_key)(void *ctx, const struct uuid *key);
	/* A forward_client to that node; NULL: there can be none. */
	struct engine_remote *(*onward_new)(void *ctx, struct rt *rt, const struct uuid *volume_id,
					    const struct uuid *node_id, const struct uuid *route_id);
};

struct forward_server *forward_server_new(struct engines *engines, struct rt *rt,
					  const struct forward_server_options *options);
/* No association may be left. */
void forward_server_free(struct forward_server *server);
struct nvmf_foreign forward_service(struct forward_server *server);

#endif
