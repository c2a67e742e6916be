/* engine_traffic.h: what volumes have served since it was last collected, at a cost that does not grow with the number of idle ones. */
#ifndef OXBOW_DATA_EXPORT_ENGINE_TRAFFIC_H
#define OXBOW_DATA_EXPORT_ENGINE_TRAFFIC_H

#include "data/export/engine.h"

struct engine_traffic {
	uint64_t ops[ENGINE_OPS], bytes[ENGINE_OPS], took_ns[ENGINE_OPS];
};

typedef void engine_traffic_fn(void *ctx, const struct uuid *volume_id, const struct engine_traffic *traffic);
/* For one collector, on the control reactor. Snapshots are left out. Does not suspend, nor may `fn`. */
void engines_traffic_collect(struct engines *set, engine_traffic_fn *fn, void *ctx);

#endif
