/* csi_reclaim.h: the driver's part in giving a volume that has outlived its PersistentVolume to a new claim of its name (operator/reclaim.c). */
#ifndef OXBOW_CONTROL_CSI_RECLAIM_H
#define OXBOW_CONTROL_CSI_RECLAIM_H

#include "control/csi/csi_request.h"

/* Before a volume is created under `name`. If the claim is to have an existing one instead, this asks the operator for it, and fails the call
 * with a final code. */
void csi_reclaim_ask(struct csi_call *c, const char *claim, const char *name, const struct csi_class *class);
/* Once the operator has agreed. Returns the volume, grown to the range if it was smaller. */
const struct js *csi_reclaim_finish(struct csi_call *c, const struct js *volume,
				    const Csi__CapacityRange *range);
/* No pod of this Kubernetes has had the volume since it was handed over. `volume` may be NULL. */
bool csi_is_reserved(const struct js *volume);
/* DeleteVolume spares a standby, which belongs to the site and not to its PersistentVolume. This keeps it for a later claim. */
void csi_reserve(struct csi_call *c, const struct js *volume);
bool csi_is_standby(const struct js *volume);
/* Fails the call if it is one. Only a person promotes (F3). `volume` may be NULL. */
void csi_standby_refuse(struct csi_call *c, const struct js *volume);
/* Before the first attachment of a reserved volume. Returns it as it is afterwards; NULL: the call has failed. */
const struct js *csi_reservation_end(struct csi_call *c, const struct js *volume);

#endif
