/* csi_claim.h: claims that restore themselves. A new claim without a data source is filled from the latest backup of its namespace and name. */
#ifndef OXBOW_CONTROL_CSI_CLAIM_H
#define OXBOW_CONTROL_CSI_CLAIM_H

#include "control/csi/csi_request.h"

/* Set before the first call, and constant from then on. */
extern struct csi_restore_settings {
	const char *target; /* NULL: no claim restores itself */
	uint64_t before_s;  /* since 1970; 0: the latest backup */
	const char *except; /* NAMESPACE/NAME or PREFIX*, between commas; may be NULL */
	bool is_standby;    /* the target's volumes get standbys here, so none is downloaded */
} csi_restore_settings;

/* NAMESPACE/NAME, if the request is of a claim that may get back what it had. NULL: it is not, or the call has failed. A claim that another
 * program has made up to fill it has no past, and must not wait for a target. */
const char *csi_claim_of(struct csi_call *c, const Csi__CreateVolumeRequest *q);
/* The "backup" and the "point" to fill it from, as the daemon shows them. NULL: it starts empty, or the call has failed. The code is then a final one, so that the
 * provisioner drops a pending claim that is deleted. So nothing of the volume may exist yet. */
const struct js *csi_claim_backup(struct csi_call *c, const char *claim, const Csi__CreateVolumeRequest *q,
				  const struct csi_class *class);

#endif
