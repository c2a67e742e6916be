/* oxbow_attach_listing.h: the daemon's lists of allowed hosts, as host/attach needs them (struct attach_listing). */
#ifndef OXBOW_CLI_HOST_OXBOW_ATTACH_LISTING_H
#define OXBOW_CLI_HOST_OXBOW_ATTACH_LISTING_H

#include "host/attach/attach.h"

extern const struct attach_listing attach_listing_by_api;

#endif
