/*
 * csi_lost.h: volumes whose in-sync replicas are all on lost nodes. The operator marks a node as lost some time after Kubernetes has deleted it.
 *
 * Nobody can list such a volume's snapshots, so deleting it takes them along. A node that is merely offline is therefore waited for.
 * If a lost node does return, it deletes its replicas of the volumes that were deleted meanwhile.
 */
#ifndef OXBOW_CONTROL_CSI_LOST_H
#define OXBOW_CONTROL_CSI_LOST_H

#include "control/csi/csi.h"

/* The volume, if it is such a one. It then has a primary that is online, which can revoke its lease and delete it. NULL: it is not, or the call
 * has failed. */
const struct js *csi_lost_take_over(struct csi_call *c, const char *volume_id);

#endif
