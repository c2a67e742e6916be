/*
 * host_paths.h: which NVMe/TCP hosts outside the cluster have a path to which node. A fail-over needs that when the primary can no longer be asked.
 *
 *     path/NODE/VOLUME    {"format": 1, "hosts": [{"id", "address"}, ...], "stranded": ADDRESS}
 *
 * Each node stores its own, under its heartbeat's lease (primaries/path_keeper.h). "id" is a hash, because a host's name may hold its lease token.
 * Only the primary sets "stranded": a host that has had paths to other nodes, and none to it, for some seconds.
 * A node that has more volumes with such hosts than it records says so with a record for the nil volume. Nothing here suspends.
 */
#ifndef OXBOW_CONTROL_RECORD_HOST_PATHS_H
#define OXBOW_CONTROL_RECORD_HOST_PATHS_H

#include "control/record/document.h"

#define HOST_PATHS_NAME_SIZE (2 * UUID_TEXT_LEN + 2)
#define HOST_PATHS_HOSTS_MAX 32u /* in one record; a node that lists so many may have more */

const char *host_paths_name(const struct uuid *node_id, const struct uuid *volume_id,
			    char name[HOST_PATHS_NAME_SIZE]);
/* False: it is no such name. */
bool host_paths_name_parse(const char *name, struct uuid *node_id, struct uuid *volume_id);
/* Has a host a path to the primary or to a replica's node, and none to this one? Never for a node that does not say. */
bool host_path_is_missing(const struct facts *facts, const struct fact_volume *volume,
			  const struct uuid *node_id);
/* The array "hosts" of that node's record; NULL: it has none. Valid until the caller suspends. */
const struct js *host_paths_to(const struct facts *facts, const struct uuid *node_id,
			       const struct uuid *volume_id);
/* The address of a host that cannot reach the primary; "": none is known. Valid until the caller suspends. */
const char *host_stranded(const struct facts *facts, const struct fact_volume *volume);

#endif
