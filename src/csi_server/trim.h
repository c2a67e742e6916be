/* trim.h: discards the free space of one staged file system, in short ranges, so that an unmount or a freeze never waits long. */
#ifndef OXBOW_CSI_SERVER_TRIM_H
#define OXBOW_CSI_SERVER_TRIM_H

#include "control/csi/csi.h"

/* Blocks. Returns by how many bytes one replica shrank, also if the call fails: with CSI_PRECONDITION if the volume is in no state to be trimmed.
 * `is_urgent`: somebody waits for the space, so recent deletions are committed first, and there is no rest between ranges. */
uint64_t trim_run(struct csi_call *c, const char *volume_id, bool is_urgent);

#endif
