/*
 * usage.h: what a volume's primary records for the manager: how much a replica holds, which replica's pool refuses writes, and whether a client
 * relies on the local replica.
 */
#ifndef OXBOW_CONTROL_VOLUME_REPLICATED_PARTS_USAGE_H
#define OXBOW_CONTROL_VOLUME_REPLICATED_PARTS_USAGE_H

#include "control/volume/replicated/parts/state.h"

/* For free(). */
struct usage *usage_new();
/* Nothing is stored before then. */
uint64_t usage_retry_ns(const struct replicated *v);
/* Should the keeper look again, because the record disagrees about a client on this node? Does not suspend. */
bool usage_client_is_behind(const struct replicated *v, bool has_near_client);
enum stored usage_record(const struct replicated *v, const struct fact_volume *f,
			 const struct mirror_status *s);

#endif
