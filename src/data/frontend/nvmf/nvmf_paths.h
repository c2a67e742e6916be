/*
 * nvmf_paths.h: volumes for which several nodes answer: what whoever runs the target knows of them, and of the other nodes. One node serves
 * such a volume, its home; the others say the same of it, and that the way to its data leads over another one (nvmf_path.c).
 *
 *   who owns memory   what is filled is the caller's; texts that are passed are good for the call
 *   which reactor     the target's; only unleased_token and note_get suspend
 */
#ifndef OXBOW_DATA_FRONTEND_NVMF_NVMF_PATHS_H
#define OXBOW_DATA_FRONTEND_NVMF_NVMF_PATHS_H

#include "data/export/engine.h"

#define NVMF_NODES_MAX 254 /* their numbers begin with 1 */

struct nvmf_path_volume {
	struct vol_info info;  /* as it is on record; it follows the volume a moment later */
	struct uuid volume_id; /* set only for a snapshot: whose it is */
	char name[POOL_NAME_MAX + 1];
	bool is_home;	       /* an engine of it runs here, or will in a moment */
	bool is_write_through; /* no replica's disk has a volatile cache */
};

typedef void (*nvmf_node_fn)(void *ctx, const struct uuid *id, const char *address, bool is_alive,
			     bool is_this);

struct nvmf_paths {
	void *ctx;
	/* This node's, which no other has: a volume's controllers have ids that tell where they are. 0: it is not known yet, and the host that wants this volume is refused. */
	uint32_t (*number)(void *ctx, const struct uuid *volume_id);
	/* False: there is no such volume, or it is one of a pool's. */
	bool (*find)(void *ctx, const struct uuid *volume_id, struct nvmf_path_volume *out);
	/* The same for a snapshot of such a volume; `name` is the volume's. May be NULL. */
	bool (*find_snapshot)(void *ctx, const struct uuid *snapshot_id, struct nvmf_path_volume *out);
	void (*volumes_walk)(void *ctx, void (*fn)(void *fn_ctx, const struct uuid *volume_id), void *fn_ctx);
	/* Where other nodes that are alive serve NVMe: tcp:HOST:PORT. */
	void (*addresses_walk)(void *ctx, void (*fn)(void *fn_ctx, const char *address), void *fn_ctx);
	/* Every node of the cluster, this one too. `address` is NULL if none could be told to a host. May be NULL. */
	/* With `snapshots_of`, only those that have the snapshots of that volume. */
	void (*nodes_walk)(void *ctx, const struct uuid *snapshots_of, nvmf_node_fn fn, void *fn_ctx);
	/* The nodes that this machine's kernel reaches through a relay: each one's loopback address here, and its own; both tcp:HOST:PORT. May be NULL. */
	void (*relays_walk)(void *ctx, void (*fn)(void *fn_ctx, const char *relay, const char *address),
			    void *fn_ctx);
	/* The address of the node through which alone this one reaches that address; NULL: it needs none. May be NULL. */
	const char *(*detour)(void *ctx, const char *address);
	/* How many connections this node's replicas need once all are connected. May be NULL. */
	uint32_t (*replication_connections)(void *ctx);
	/* This host's Connect waits for an unavailable volume, so it has no controller. Called again while that lasts. May be NULL. */
	void (*host_waits)(void *ctx, const struct uuid *volume_id, const char *hostnqn, const char *peer);
	/* For a new device of any volume, without a lease (base/lease_token.h). Nil: it must do without. May be NULL. */
	struct uuid (*unleased_token)(void *ctx, const struct uuid *volume_id);
	/* NVME_VOLUME_IS_SERVED_HERE and the flags after it, for the host with this engine_host_id. May be NULL. */
	uint8_t (*writer_flags)(void *ctx, const struct uuid *volume_id, uint32_t host_id);
	/* Of any volume here; 0: not known. May be NULL. */
	uint64_t (*created_wall_ns)(void *ctx, const struct uuid *volume_id);
	/* As engine_note_get, of a volume that is served elsewhere. */
	int (*note_get)(void *ctx, const struct uuid *volume_id, enum pool_note_kind kind, void *data,
			uint32_t *len_bytes);
};

#endif
