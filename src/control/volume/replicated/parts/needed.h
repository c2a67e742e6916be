/*
 * needed.h: replicas that the manager may not remove, because they may have what the others lack. For a volume whose engine runs here.
 *
 * While blocks are lost, a replica that is not in sync may have them, and a damaged one has the checksums that prove it. So the manager then removes
 * none until all are in sync. That blocks are lost is stored, in the volume's scrub record.
 *
 * While replicas differ, any of them may be the only right one. So an in-sync one then leaves only if a user has named it.
 */
#ifndef OXBOW_CONTROL_VOLUME_REPLICATED_PARTS_NEEDED_H
#define OXBOW_CONTROL_VOLUME_REPLICATED_PARTS_NEEDED_H

#include "control/volume/replicated/parts/state.h"

/* Tells a new engine of lost blocks, and stores what the engine knows of them. */
enum stored needed_loss_record(const struct replicated *v);
/* A replica that is not in sync and may have lost blocks, so that the manager may remove none. nullptr: there is none. */
const struct mirror_copy_status *needed_for_loss(const struct replicated *v, const struct mirror_status *s);
/* The replicas hold several versions there, and none is known to be better. One that was rebuilt meanwhile cannot read the blocks. */
bool finding_is_tie(const struct mirror_finding *f, uint32_t members);
/* Sets is_needed in `s` for the replicas that stay only because the replicas differ. Returns one of them, or nullptr. */
const struct mirror_copy_status *needed_for_differences(const struct replicated *v,
							const struct fact_volume *f, struct mirror_status *s);
/* Stores whether there is one, if no stored scrub shows the difference: the manager's rebalancing would wait for that removal. */
enum stored needed_differences_record(const struct replicated *v, const struct fact_volume *f,
				      const struct mirror_status *engine);

#endif
