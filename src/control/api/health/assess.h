/*
 * assess.h: joins a survey with this node's own state and the metastore's records, lets control/health decide, and shows the result as JSON.
 * Volumes are passed as JSON, this node's too, so that one reader serves all and every node comes to the same result.
 *
 * Nothing here suspends unless it says so.
 */
#ifndef OXBOW_CONTROL_API_HEALTH_ASSESS_H
#define OXBOW_CONTROL_API_HEALTH_ASSESS_H

#include "control/api/health/survey.h"

/* ---- assess_volume.c ---- */

/* The few fields that the functions below need. */
struct js *volume_brief(struct api *api, const struct node_volume *v);
/* A replicated volume as another node that serves it describes it; NULL: this node is its primary, or none has said. The survey's. */
struct js *volume_by_primary(const struct survey *s, const struct js *volume);
/* The id of the master key that the node which should serve it lacks; else NULL. */
const char *volume_missing_key(const struct survey *s, const struct js *volume);
/* Only the health, and the name of the node that serves it. */
enum health volume_health(const struct survey *s, const struct js *volume, char node[NODE_NAME_SIZE]);
/* Adds "health", "status", "node" and "node_id" to the volume. */
enum health volume_assess(const struct survey *s, struct js *volume);

/* ---- assess_nodes.c ---- */

/* This node's pools with their health. With `all`, the pools of the other nodes too, each with its metastore "record". */
struct js *pools_assess(const struct survey *s, bool all);
/* Adds the health to one of show_node(). `pools` is from pools_assess with `all`. */
void node_assess(const struct survey *s, const struct js *pools, struct js *node);

/* ---- other_volumes.c: local volumes that are not in an open pool of this node ---- */

/* Each as its node describes it, or else as the inventory does. `fn` may change the volume, keep it with js_push_also, and suspend. Suspends. */
void other_volumes_walk(const struct survey *s, void (*fn)(void *ctx, struct js *volume), void *ctx);
/* The same for every volume of the cluster; those that this node knows itself are brief. */
void all_volumes_walk(const struct survey *s, void (*fn)(void *ctx, struct js *volume), void *ctx);
/* One of them, for the caller to free; NULL: there is none. */
struct js *other_volume_by_id(const struct survey *s, const struct uuid *id);
/* "NODE/POOL" of each pool whose local volumes these walks cannot list. */
struct js *other_volumes_left_out(const struct survey *s);
/* The one that `ref` means. `s` has asked nobody yet. The caller frees *out. On OXE_NOENT c->why is unchanged. Suspends. */
OX_CHECKED int other_volume_find(struct call *c, struct survey *s, const char *ref, struct js **out);

/* ---- routes_health.c ---- */

/* The volume in the path with its health, by what all nodes say of it and of their pools within 4 s. With "all" in the query it may
 * be a local volume of another node. `s` has asked nobody yet. Suspends. */
OX_CHECKED int volume_diagnose(struct call *c, struct survey *s, struct js **out);

#endif
