/* csi_names.h: how the names of the CSI driver's hidden volumes begin. A uuid follows. */
#ifndef OXBOW_CONTROL_CSI_NAMES_H
#define OXBOW_CONTROL_CSI_NAMES_H

#define CSI_UNFINISHED "csi-creating-" /* a volume that CreateVolume has not finished */
#define CSI_DELETED    "csi-deleted-"  /* a deleted volume that still holds snapshots */

#endif
