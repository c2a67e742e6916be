/* resources.h: what the daemon has a bound on, and how much of it is in use: for metrics and for the node's health. */
#ifndef OXBOW_CONTROL_API_RESOURCES_H
#define OXBOW_CONTROL_API_RESOURCES_H

#include "base/base.h"

struct api;
struct js;
struct node;
struct uuid;

#define API_RESOURCES_FILLED_MAX 12
#define API_RESOURCES_MAX	 (API_RESOURCES_FILLED_MAX + 2) /* with those of instant restores */

struct api_resource {
	const char *name; /* static */
	uint64_t used, limit;
	uint64_t hits;	  /* ever: connections that were refused, or requests that were delayed */
	bool is_refusing; /* the next connection would be refused */
};

/* `fill` returns how many it filled, and does not suspend. Without it there are none. */
void api_resources_set(struct api *api, size_t (*fill)(struct node *n, struct api_resource *out));
size_t api_resources(const struct api *api, struct api_resource out[API_RESOURCES_MAX]);
/* The name of the first that is refusing; "" if none is. */
const char *api_limit_reached(const struct api *api);
/* The limits of this node at which requests wait, as a JSON array: those of one volume, or with NULL of any. */
struct js *api_delays(const struct api *api, const struct uuid *volume_id);

#endif
