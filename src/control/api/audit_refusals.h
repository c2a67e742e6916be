/* audit_refusals.h: the refusals that the audit trail counts, because an entry for each would push others out. */
#ifndef OXBOW_CONTROL_API_AUDIT_REFUSALS_H
#define OXBOW_CONTROL_API_AUDIT_REFUSALS_H

#include "control/api/api.h"

struct refusals;
struct refusals *refusals_new(void); /* to be free()d */
/* From now on the counts become entries. Does not suspend. */
void refusals_start(struct api *api);
/* Makes entries of all counts now. Suspends briefly. */
void refusals_flush(struct api *api);

/* Is this refusal to have an event and an entry of its own? If not, it has been counted. Does not suspend. */
bool refusal_is_told(struct api *api, const struct api_caller *caller);
/* Counts a request whose sender has proved no name. From any thread. */
void refusal_of_stranger(struct api *api);

#endif
