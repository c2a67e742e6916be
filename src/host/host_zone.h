/* host_zone.h: the files of time zones, in $TZDIR or /usr/share/zoneinfo. */
#ifndef OXBOW_HOST_HOST_ZONE_H
#define OXBOW_HOST_HOST_ZONE_H

#include "base/base.h"

/* As zone_read_fn in control/schedule/zone.h. Blocks. */
OX_CHECKED int host_zone_read(char *name, void **data, size_t *len_bytes);

#endif
