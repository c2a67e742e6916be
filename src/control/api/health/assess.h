/*
 * assess.h: joins a survey with this node's own state and the metastore's records, lets control/health decide, and shows the result as JSON.
 *
 * Nothing here suspends unless it says so.
 */
#ifndef OXBOW_CONTROL_API_HEALTH_ASSESS_H
#define OXBOW_CONTROL_API_HEALTH_ASSESS_H

#include "control/api/health/survey.h"

/* ---- assess_volume.c ---- */

/* A replicated volume as another node that serves it describes it; NULL: this node is its primary, or none has said. The survey's. */
const struct volume_report *volume_by_primary(const struct survey *s, const struct volume_report *volume);
/* That, or else `volume`. */
const struct volume_report *volume_as_served(const struct survey *s, const struct volume_report *volume);
/* The id of the master key that the node which should serve it lacks; else NULL. */
const char *volume_missing_key(const struct survey *s, const struct volume_report *volume);
/* The health without its explanation. */
struct volume_state {
	struct volume_health health;
	struct uuid primary_id; /* or the node of a local volume */
	uint32_t replica_count;
	struct uuid pool_ids[HEALTH_REPLICAS_MAX];
	bool instant_restore_is_stalled, has_instant_restore;
};
struct volume_state volume_state(const struct survey *s, const struct volume_report *volume);

struct volume_verdict {
	enum health health;
	bool needs_attention, is_verifying, is_only_taken_over;
	struct shared_cause shared[SHARED_CAUSES_MAX];
	size_t shared_count;
	bool is_from_peer;			   /* the report was another node's reply */
	struct uuid pool_ids[HEALTH_REPLICAS_MAX]; /* of its replicas, and then nil */
};
/* Adds "health", "status", "node" and "node_id" to `shown`, unless that is NULL. */
struct volume_verdict volume_assess(const struct survey *s, const struct volume_report *volume,
				    struct js *shown);

/* ---- assess_nodes.c ---- */

struct pool_verdict {
	struct pool_report report; /* from its record, if its node gave none */
	struct health_summary summary;
	bool is_own, has_record;
	struct node_pool_info own;
	struct node_pool_record record;
};
struct pool_verdicts {
	struct pool_verdict *of; /* to be free()d */
	size_t count;
};
/* This node's pools. With `all`, those of the other nodes too, each with its record. */
struct pool_verdicts pools_assess(const struct survey *s, bool all);
struct js *show_pools_assessed(const struct survey *s, const struct pool_verdicts *pools);
struct js *show_record_assessed(const struct pool_verdict *pool);

/* `pools` is from pools_assess with `all`. Adds the health to `shown`, which is from show_node(), or NULL. */
enum health node_assess(const struct survey *s, const struct pool_verdicts *pools,
			const struct node_info *node, struct js *shown);
/* All of them, shown. */
struct js *nodes_assess(const struct survey *s, const struct pool_verdicts *pools);

/* ---- other_volumes.c: local volumes that are not in an open pool of this node ---- */

typedef void volume_report_fn(void *ctx, const struct volume_report *volume);
/* Each as its node describes it, or else as the inventory does. Suspends; `fn` must not. */
void other_volumes_walk(const struct survey *s, volume_report_fn *fn, void *ctx);
/* The same for every volume of the cluster. */
void all_volumes_walk(const struct survey *s, volume_report_fn *fn, void *ctx);
/* One of them as JSON, without its health. NULL: it has left the inventory since. */
struct js *other_volume_show(const struct survey *s, const struct volume_report *volume);
/* The same with its health; NULL: there is none. */
struct js *other_volume_by_id(const struct survey *s, const struct uuid *id);
/* "NODE/POOL" of each pool whose local volumes these walks cannot list. */
struct js *other_volumes_left_out(const struct survey *s);
/* The one that `ref` means. `s` has asked nobody yet. *out needs no clearing. On OXE_NOENT c->why is unchanged. Suspends. */
OX_CHECKED int other_volume_find(struct call *c, struct survey *s, const char *ref,
				 struct volume_report *out);

/* ---- routes_health.c ---- */

/* A volume that this node knows, with its health. With `prefer_primary`, as the primary describes it if that has responded. */
struct js *show_volume_assessed(const struct call *c, const struct survey *s, const struct node_volume *v,
				bool prefer_primary, struct volume_verdict *verdict);
/* Only a node with an in-sync replica knows what a volume uses, and the primary may have none. Asks such nodes for the usage that the shown
 * `volumes` lack, and leaves null what it has not learnt within a second, and within the survey's SURVEY_PROMPT_NS. Suspends. */
void volumes_usage_complete(struct call *c, const struct survey *s, const struct js *volumes);
/* The volume in the path with its health, by what all nodes say of it and of their pools within 4 s. With "all" in the query it may
 * be a local volume of another node. `s` has asked nobody yet. Suspends. */
OX_CHECKED int volume_diagnose(struct call *c, struct survey *s, struct uuid *id, struct js **out);

#endif
