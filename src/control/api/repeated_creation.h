/*
 * repeated_creation.h: a request to create, restore or import a volume that exists already, with other settings than the volume has (V21).
 *
 * If the volume's placement has not changed since its creation, this is not the request that made it, and is refused. Otherwise it may be,
 * so it succeeds, changes nothing, and says what differs.
 */
#ifndef OXBOW_CONTROL_API_REPEATED_CREATION_H
#define OXBOW_CONTROL_API_REPEATED_CREATION_H

#include "control/api/route.h"

/* Passes a repeat on to the node that has the local volume with this id, instead of making a second one. OXE_NOTREADY. */
OX_CHECKED int local_repeat_route(struct call *c, const struct volume_spec *spec);

struct differences {
	char volume[POOL_NAME_MAX + 1];
	char text[300]; /* "replicas is 1, not 3"; "": there are none */
};

/* Before anything is changed. Of the placement, only the fields that the call gives count. `is_empty`: it asks for an empty volume, which a clone is not.
 * OXE_EXISTS. */
OX_CHECKED int repeated_creation_check(struct call *c, const struct volume_spec *spec, bool is_empty,
				       struct differences *out);
/* Adds them to the call's result. */
void repeated_creation_warn(struct call *c, const struct differences *d);
/* The same for CREATION_DIFFERS of a "schedule" or a "target". */
void repeated_creation_warn_of(struct call *c, const char *kind, const char *name);

#endif
