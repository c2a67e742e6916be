/*
 * facts_double.h: records of a cluster that is not there, for tests: nodes that live, pools, and volumes with members in them, by number.
 *
 * They go wherever `put` takes them: into a table (facts_apply), or a metastore.
 */
#ifndef OXBOW_CONTROL_NODE_FACTS_DOUBLE_H
#define OXBOW_CONTROL_NODE_FACTS_DOUBLE_H

#include "control/record/facts.h"

struct facts_double {
	void (*put)(void *ctx, const char *key, const void *value, size_t len_bytes); /* NULL: it is gone */
	void *ctx;
};

struct uuid facts_double_id(uint32_t number); /* 0: nil */

void facts_double_node(const struct facts_double *d, uint32_t number, enum node_duty duty);
/* 1 GiB, all of it free. */
void facts_double_pool(const struct facts_double *d, uint32_t number, uint32_t node, const char *tags,
		       bool is_evacuating, bool is_damaged);
/* The same with whatever else there is to say; names and sizes are filled in. */
void facts_double_node_as(const struct facts_double *d, uint32_t number, struct fact_node *node);
void facts_double_pool_as(const struct facts_double *d, uint32_t number, struct fact_pool *pool);

/* Called "v" and its number. */
struct facts_double_volume {
	uint32_t number, home;
	uint64_t size_bytes; /* 0: 1 MiB */
	uint64_t used_bytes;
	struct volume_wish wish;
	uint32_t placed[VIEW_REPLICAS_MAX], placed_count; /* pools */
	enum view_role roles[VIEW_REPLICAS_MAX]; /* in its view, with a member at least; 0: it is not in it */
};
void facts_double_volume(const struct facts_double *d, const struct facts_double_volume *volume);
/* Its view alone. */
void facts_double_view(const struct facts_double *d, const struct facts_double_volume *volume);
void facts_double_volume_gone(const struct facts_double *d, uint32_t number);

#endif
