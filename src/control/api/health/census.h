/*
 * census.h: the health of the whole cluster, shared by the clients that poll for it.
 *
 * A census asks every node about every volume, so its cost grows with their number, and so does the time for which it is reused: 3 s plus 9 ms
 * a volume, or a fifteenth of that once the metastore has changed. However many consoles are open, they then take a small, fixed share of a node.
 */
#ifndef OXBOW_CONTROL_API_HEALTH_CENSUS_H
#define OXBOW_CONTROL_API_HEALTH_CENSUS_H

#include "control/api/health/assess.h"
#include "control/conditions/conditions.h"

struct census_entry {
	struct uuid id;
	enum health health;
};

struct census_cache {
	struct fmutex taking;
	struct js *result;	      /* of GET /v1/health/cluster; NULL: none was taken yet */
	struct census_entry *entries; /* sorted by id */
	size_t count, capacity;
	uint64_t taken_ns, changes; /* facts.changes when it began */
};

/* census_take.c. `s` has asked all nodes for REPORT_BRIEF. Appends each volume to `entries_to`, unless that is NULL. Suspends. */
struct js *census_of(const struct survey *s, struct census_cache *entries_to);
/* schedule_findings.c. Suspends. */
void schedule_findings(const struct survey *survey, struct findings *all);
/* routes_health.c. With a survey of its own. Suspends. */
struct js *census_take(struct call *c, struct census_cache *entries_to);
void census_entry_add(struct census_cache *cache, const struct uuid *id, enum health health);

/* One that is recent enough. Good until the caller suspends. Suspends. */
const struct census_cache *census_recent(struct call *c);
/* HEALTH_UNKNOWN if the volume is newer than the census. */
enum health census_health(const struct census_cache *cache, const struct uuid *volume_id);
void census_cache_free(struct census_cache *cache);

#endif
