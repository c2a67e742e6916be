/* admissions.h: the NVMe hosts that wait to be admitted to a volume. Nothing here suspends. */
#ifndef OXBOW_CONTROL_VOLUME_REPLICATED_PARTS_ADMISSIONS_H
#define OXBOW_CONTROL_VOLUME_REPLICATED_PARTS_ADMISSIONS_H

#include "control/volume/replicated/parts/state.h"

/* For free(). */
struct admissions *admissions_new();
/* Around the read of the metastore that admits a host. */
void admission_begin(const struct replicated *v);
void admission_end(const struct replicated *v, bool is_answered);
/* A host was kept out for lack of something else from the metastore. */
void admission_refused(const struct replicated *v);
/* Does the metastore keep hosts out? */
bool admissions_wait(const struct replicated *v);
/* A host without a lease waits to connect; and the address of the last that did so within that time, or nullptr. */
void admission_unleased_note(const struct replicated *v, const char *peer);
const char *admission_unleased_peer(const struct replicated *v, uint64_t within_ns);

#endif
