/*
 * nvme_nqn.h: names over Fabrics. A volume is the subsystem nqn.2026-11.dev.oxbow:volume:UUID, for ever: it keeps the name when it
 * is renamed, grown or served by another node. A snapshot is nqn.2026-11.dev.oxbow:snapshot:UUID, and a copy of a volume
 * nqn.2026-11.dev.oxbow:copy:POOL:VOLUME. What other nodes ask a node itself goes to nqn.2026-11.dev.oxbow:node:UUID. Pure functions over text.
 */
#ifndef OXBOW_DATA_NVME_NVME_NQN_H
#define OXBOW_DATA_NVME_NVME_NQN_H

#include "base/log.h"
#include "base/uuid.h"
#include "data/nvme/nvme_format.h"

#define NVME_NQN_VOLUME_PREFIX	 "nqn.2026-11.dev.oxbow:volume:"
#define NVME_NQN_SNAPSHOT_PREFIX "nqn.2026-11.dev.oxbow:snapshot:"
#define NVME_NQN_COPY_PREFIX	 "nqn.2026-11.dev.oxbow:copy:"
#define NVME_NQN_NODE_PREFIX	 "nqn.2026-11.dev.oxbow:node:"
#define NVME_NQN_FORWARD_PREFIX	 "nqn.2026-11.dev.oxbow:forward:"
#define NVME_NQN_ATTACH_PREFIX	 "nqn.2026-11.dev.oxbow:attach:"
#define NVME_NQN_CSI_PREFIX	 "nqn.2026-11.dev.oxbow:csi:" /* hosts of the CSI driver */
#define NVME_NQN_RELAY		 "nqn.2026-11.dev.oxbow:relay" /* only in the name of a TLS key (nvmf_relay.c) */
#define NVME_NQN_HOST_PREFIX	 "nqn.2014-08.org.nvmexpress:uuid:"

/* A field from outside: true if it is terminated, not empty, at most NVME_NQN_MAX bytes, printable, and begins as an NQN. */
OX_CHECKED bool nvme_nqn_is_valid(const char field[NVME_NQN_FIELD]);
/* Zero-pads the field, as it goes on the wire. `name` is at most NVME_NQN_MAX bytes. */
void nvme_nqn_put(char field[NVME_NQN_FIELD], const char *name);
/* Writes the volume's name, padded as above; returns `field`. */
char *nvme_nqn_of_volume(const struct uuid *volume_id, char field[NVME_NQN_FIELD]);
/* OXE_NOENT unless it is the name of a volume of ours. */
OX_CHECKED int nvme_nqn_to_volume(const char *name, struct uuid *volume_id);
/* The same of a snapshot. */
char *nvme_nqn_of_snapshot(const struct uuid *snapshot_id, char field[NVME_NQN_FIELD]);
OX_CHECKED int nvme_nqn_to_snapshot(const char *name, struct uuid *snapshot_id);
/* The same of the copy of a volume in a pool. */
char *nvme_nqn_of_copy(const struct uuid *pool_id, const struct uuid *volume_id, char field[NVME_NQN_FIELD]);
OX_CHECKED int nvme_nqn_to_copy(const char *name, struct uuid *pool_id, struct uuid *volume_id);
/* The same of a node. */
char *nvme_nqn_of_node(const struct uuid *node_id, char field[NVME_NQN_FIELD]);
OX_CHECKED int nvme_nqn_to_node(const char *name, struct uuid *node_id);
/* The same of a volume, for clients that another node forwards. */
char *nvme_nqn_of_forward(const struct uuid *volume_id, char field[NVME_NQN_FIELD]);
OX_CHECKED int nvme_nqn_to_forward(const char *name, struct uuid *volume_id);
/* The entry on a volume's access list that 'oxbow attach' makes for a node's host: PREFIX NODE ":" TAG ":" HOSTNQN. The tag stands for the
 * volume or snapshot, so that each attachment has its own entry. OXE_TOOBIG. */
OX_CHECKED int nvme_nqn_of_attachment(const struct uuid *node_id, const struct uuid *id, const char *hostnqn,
				      char field[NVME_NQN_FIELD]);
/* The host that it admits, inside `name`; NULL: it is no such entry. `node_id` may be NULL. */
const char *nvme_nqn_to_attachment(const char *name, struct uuid *node_id);
/* Has a node made this entry for its own host: is it an attachment's, or the CSI driver's? */
bool nvme_nqn_is_automatic(const char *name);
/* Nodes connect to each other for every question, also for each metrics scrape, so those connections are logged only for debugging. */
enum log_level nvme_nqn_log_level(const char *name);

#endif
