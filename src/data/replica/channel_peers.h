/* channel_peers.h: the pools of other nodes to which this node's replicas share connections (channel_client.h). */
#ifndef OXBOW_DATA_REPLICA_CHANNEL_PEERS_H
#define OXBOW_DATA_REPLICA_CHANNEL_PEERS_H

#include "base/list.h"

/* It has nothing to free once its replicas are closed. */
struct channel_peers {
	struct list all;
	uint64_t last_session;
};

static inline void channel_peers_init(struct channel_peers *peers)
{
	*peers = (struct channel_peers){0};
	list_init(&peers->all);
}

#endif
