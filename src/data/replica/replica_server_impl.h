/* replica_server_impl.h: the server's inside, for itself and for tests that put another copy behind it. */
#ifndef OXBOW_DATA_REPLICA_REPLICA_SERVER_IMPL_H
#define OXBOW_DATA_REPLICA_REPLICA_SERVER_IMPL_H

#include "base/htab.h"
#include "base/list.h"
#include "data/nvme/nvme_secret.h"
#include "data/replica/replica_server.h"

/* What belongs to one reactor: the sessions and channels of its pools. */
struct replica_shard {
	_Alignas(RT_CACHE_LINE_BYTES) struct rt *rt; /* NULL until it is first used */
	struct list sessions;

	/* What its channels share (channel_server.c). */
	uint32_t channel_count;
	struct rt_bufpool *payloads; /* while there are channels */
	uint64_t held_bytes;
	struct list intakes;
	struct htab sessions_by_client;
	struct waitq drained; /* opens, until older sessions have no commands */
};

struct replica_server {
	struct replica_door *(*door_find)(void *ctx, const struct uuid *pool_id);
	struct rt *(*reactor_find)(void *ctx, const struct uuid *pool_id); /* NULL: the caller's */
	void (*primary_lost)(void *ctx, const struct uuid *volume_id);	   /* NULL: nobody is told */
	void *ctx;
	/* A copy that is here, not opened yet; NULL: its pool is not open on this reactor. May suspend. */
	struct replica *(*replica_new)(struct replica_server *server, const struct uuid *pool_id,
				       const struct uuid *volume_id);
	uint64_t payload_budget_bytes;
	struct nvme_secret secret;
	_Atomic uint64_t secret_hash; /* for other reactors to see that it has changed */
	struct replica_shard shards[RT_REACTORS_MAX];
};

/* Of the reactor that has this pool now. They suspend, except on the control reactor. */
struct replica_shard *replica_server_shard(struct replica_server *server, const struct uuid *pool_id);
struct replica_session *replica_session_new(struct replica_server *server, struct replica_shard *shard,
					    const struct uuid *pool_id, const struct uuid *volume_id,
					    const struct nvme_secret *secret);
/* Its last open failed because the pool came later, and is on another reactor. The primary has to connect again. */
bool replica_session_is_misplaced(const struct replica_session *s);

#endif
