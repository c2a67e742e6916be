/* path_keeper.h: keeps this node's records of the hosts that have a path to it (record/host_paths.h). On the control reactor. */
#ifndef OXBOW_CONTROL_PRIMARIES_PATH_KEEPER_H
#define OXBOW_CONTROL_PRIMARIES_PATH_KEEPER_H

#include "control/node/node.h"

/* It ends with the node. Does not suspend. */
void path_keeper_start(struct node *n);

/* The node that an NVMe/TCP host runs on: by its lease, or else by its address if exactly one node has that. Nil: not known. */
struct uuid nvme_host_node(const struct facts *facts, const struct nvmf_association *a);

#endif
