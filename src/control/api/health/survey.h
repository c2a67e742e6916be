/*
 * survey.h: what the other nodes say about themselves right now. A request that shows health makes one survey: one question to each node
 * concerned, all at once, however many volumes there are. Nothing is cached, and a node that accepts no connection delays it by 2 s at most.
 *
 * A node's report (GET /v1/health/report) has its pools and the volumes that it serves. Its volumes have the fields of GET /v1/volumes, or
 * some of them.
 *
 * For REPORT_BRIEF a node lists only the exceptions, and gives one hash of its plain volumes (report.h). Their accounts are made here, from the
 * metastore's records. If those give another hash, the node is asked for all its volumes.
 *
 * A survey belongs to one fiber. Only the survey_ask functions suspend.
 */
#ifndef OXBOW_CONTROL_API_HEALTH_SURVEY_H
#define OXBOW_CONTROL_API_HEALTH_SURVEY_H

#include "control/api/health/report.h"
#include "control/api/selection.h"
#include "control/record/record.h"

enum report_detail { REPORT_NO_VOLUMES, REPORT_BRIEF, REPORT_FULL };

struct survey {
	struct api *api;
	uint64_t begun_ns;
	const char *limit_reached; /* by this node */
	const char *
		selection; /* of each volume's members (selection.h): others may be missing. Set it before asking */
	struct elsewhere *nodes;
	bool metastore_reachable, any_responded;
	struct volume_report *accounts; /* each by the node that serves the volume; sorted by id */
	size_t account_count, account_capacity;
	struct pool_report *pools;
	size_t pool_count;
};

/* A survey that has asked nobody. */
struct survey survey_new(struct api *api);
void survey_free(struct survey *s);
/* Nodes that have not replied within this time from now count as unreachable. For reports that the Candour invariant wants within 5 s. */
#define SURVEY_PROMPT_NS (4500 * NS_PER_MS)
void survey_limit(struct survey *s, uint64_t within_ns);
/* Choose whom to ask, then ask once. This node is never asked. */
void survey_include(struct survey *s, const struct uuid *id);
void survey_include_all(struct survey *s);
void survey_ask(struct survey *s, enum report_detail detail);
/* REPORT_FULL, but only of these volumes: at most FIELD_IDS_MAX. */
void survey_ask_for(struct survey *s, const struct uuid *volume_ids, size_t count);
/* For one object: `collection` is "/v1/volumes/" or "/v1/snapshots/". */
void survey_ask_about(struct survey *s, const char *collection, const char *ref);
/* After that: also asks the nodes that answered for the state of their pools, until that monotonic time. Suspends. */
void survey_add_pools(struct survey *s, uint64_t deadline_ns);

struct node_report survey_node(const struct survey *s, const struct uuid *id);
enum contact survey_contact(const struct survey *s, const struct uuid *id);
/* Wall-clock time of the first sign that a node was unreachable; 0: there is none. */
uint64_t survey_unreachable_since(const struct survey *s, const struct uuid *id);
bool survey_pool_is_open(const struct survey *s, const struct uuid *pool_id);
/* What a pool's own node says of it now, which needs no metastore. */
struct pool_trouble {
	bool disk_is_failing, is_full, file_is_deleted;
};
struct pool_trouble survey_pool_trouble(const struct survey *s, const struct uuid *pool_id);
bool survey_disk_is_stalled(const struct survey *s, const struct uuid *pool_id);
/* The first account of a volume; NULL: there is none. Further ones follow it in s->accounts. */
const struct volume_report *survey_account(const struct survey *s, const struct uuid *volume_id);

#endif
