/*
 * background.h: the cluster's settings for background work.
 *
 *     background/cluster    {"format", "background_share_percent", "rebuilds_max"}
 */
#ifndef OXBOW_CONTROL_RECORD_BACKGROUND_H
#define OXBOW_CONTROL_RECORD_BACKGROUND_H

#include "control/record/document.h"

#define BACKGROUND_REBUILDS_MAX 256u

struct background_settings {
	uint64_t revision;
	uint32_t share_percent; /* 0 to 100 (rt/pacer.h) */
	uint32_t rebuilds_max;	/* volumes that get a new replica at a time; at least 1 */
};

/* A value that is missing or out of range reads as its default. `facts` may be NULL. Does not suspend. */
struct background_settings background_settings_load(const struct facts *facts);
/* Adds the fields to an object, as the record and the API have them. */
void background_settings_encode(const struct background_settings *s, struct js *object);
/* As document_put. */
OX_CHECKED int background_settings_store(struct node *n, const struct background_settings *s,
					 struct node_why *why);

#endif
