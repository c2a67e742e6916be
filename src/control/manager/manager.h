/*
 * manager.h: makes what is match what was asked, for all mirrored volumes: where their homes and copies are.
 *
 *     facts (control/node/facts.h) -> picture.h -> manager_plan.h, placement.h -> one swap of the volume's record
 *                                                                                 -> the volume's home carries it out
 *
 * Every node has one, which looks at whatever changes on record; that of the node that leads (control/node/node_alive.c) acts. Two that lead for a
 * moment do no harm: each action is a swap against the revision its plan saw. Nothing is remembered that matters: after a crash, or by another
 * leader, it is all found again on record. A volume that cannot be helped has a condition, is looked at again when something changes, and
 * keeps no other waiting.
 *
 *   which reactor     the node's; calls suspend unless they say otherwise
 *   who owns memory   manager_free() frees it, once the node has stopped
 */
#ifndef OXBOW_CONTROL_MANAGER_MANAGER_H
#define OXBOW_CONTROL_MANAGER_MANAGER_H

#include "control/node/node.h"
#include "control/record/wish.h"

struct manager;

struct manager_options {
	struct node *node;
	uint64_t replace_ns;	     /* how long a copy may be away until another one is made [10 min] */
	uint32_t overcommit_percent; /* of a pool's size that may be promised to volumes [200] */
};

struct manager *manager_new(const struct manager_options *options);
void manager_start(struct manager *m); /* Does not suspend. */
void manager_free(struct manager *m);
/* Before node_shutdown: announces the stop, and waits up to 3 s until other nodes have this node's primaries and do without its replicas, wherever
 * they can. `get` asks another node's API, and returns the answer, for js_free(), or NULL. */
void manager_hand_over(struct manager *m,
		       struct js *(*get)(void *ctx, const struct uuid *node_id, const char *target),
		       void *ctx);

/* A mirrored volume with as many copies as are wanted, where they are best. Else as node_volume_create_mirrored. OXE_NOSPC: there are not enough
 * pools for them, and `why` says what is wrong with the others; its reason is MANAGER_CANNOT_PLACE. */
#define MANAGER_CANNOT_PLACE "CannotPlace"
OX_CHECKED int manager_volume_create(struct manager *m, const struct volume_wish *wish,
				     const struct volume_spec *spec, bool *created, struct node_volume *out,
				     struct node_why *why);

/* The same, but its minimum of in-sync replicas is enough to begin with. The manager adds the others once there are pools for them. */
OX_CHECKED int manager_volume_create_degraded(struct manager *m, const struct volume_wish *wish,
					      const struct volume_spec *spec, bool *created,
					      struct node_volume *out, struct node_why *why);

/* Could a new volume of this size be placed under this policy now? Changes nothing. Errors as manager_volume_create. Does not suspend. */
OX_CHECKED int manager_placement_check(const struct manager *m, const struct volume_wish *wish,
				       const struct uuid *primary_id, uint64_t size_bytes,
				       struct node_why *why);

/* True, and what is wrong with the pools: none could take one more replica of this volume. The facts must be known. Does not suspend. */
bool manager_placement_obstacle(const struct manager *m, const struct fact_volume *v, char *text,
				size_t size_bytes);
/* The automatic count that the cluster has nodes for, whether or not they work or have space. Does not suspend. */
uint32_t manager_automatic_replicas(const struct facts *facts);

/* What can still be created under this policy, within the overcommit limit. Does not suspend. */
struct manager_capacity {
	uint64_t available_bytes; /* the sizes of many volumes together */
	uint64_t largest_volume_bytes;
};
OX_CHECKED int manager_capacity(const struct manager *m, const struct volume_wish *wish,
				const struct uuid *primary_id, struct manager_capacity *out,
				struct node_why *why);

struct pool_free_space {
	struct uuid id;
	uint64_t bytes; /* that data can take */
};
struct manager_default_capacity {
	uint32_t replicas;	 /* that a new volume gets now by default; 0: it is local */
	uint64_t storable_bytes; /* the data that such volumes could store in that free space */
	uint64_t
		provisionable_bytes; /* their sizes together, within the overcommit limit; 0 if they are local */
};
/* The facts must be known. Does not suspend. */
struct manager_default_capacity manager_default_capacity(const struct manager *m,
							 const struct pool_free_space *pools, size_t count);

/* OXE_NOSPC: at that size more would be promised of a pool than may be. 0 for whatever is no volume with replicas. Suspends. */
OX_CHECKED int manager_growth_check(const struct manager *m, const char *volume_ref, uint64_t size_bytes,
				    struct node_why *why);

/* node_volume_change, but a growth has to pass that check, and reserves its space first. */
OX_CHECKED int manager_volume_change(struct manager *m, const char *volume_ref, const char *name,
				     uint64_t size_bytes, struct node_volume *out, struct node_why *why);

/* Clones, undeleted volumes and manual placement are not held to the overcommit limit. True, and a warning: a pool of this replicated volume is beyond it. Does not suspend. */
bool manager_overcommit_warning(const struct manager *m, const struct uuid *volume_id, char *text,
				size_t size_bytes);

/* One of the copies that the manager has placed is to be in another pool; it is filled there first. 0 also if it is so already. OXE_INVAL: copies are
 * placed by hand, or it could not stay there. to_pool_ref NULL: the best pool; OXE_NOSPC if none is eligible. Suspends. */
OX_CHECKED int manager_copy_move(struct manager *m, const char *volume_ref, const char *from_pool_ref,
				 const char *to_pool_ref, struct node_volume *out, struct node_why *why);

/* A replica in this pool. If the manager places the volume's replicas, the new one stands in for one that is missing, offline or has to go; if
 * there is none such, the replica count rises by one. Other volumes: as node_copy_add. 0 also if it is so already. Suspends. */
OX_CHECKED int manager_copy_add(struct manager *m, const char *volume_ref, const char *pool_ref,
				struct node_volume *out, struct node_why *why);

/* Why a volume is not as it was asked to be. False: it is. Does not suspend. */
bool manager_condition(const struct manager *m, const struct uuid *volume_id, struct node_condition *out);

/* What was decided for a volume lately, the oldest first. Does not suspend, nor may fn. */
void manager_deeds_walk(const struct manager *m, const struct uuid *volume_id,
			void (*fn)(void *ctx, uint64_t wall_ns, const char *text), void *ctx);

struct manager_stats {
	bool leads;
	uint64_t looks, volumes;    /* volumes: that were decided for, each look's together */
	uint64_t changes, refusals; /* changes of records; and those that were not taken */
	uint32_t unmet;		    /* volumes with a condition */
};
void manager_stats(const struct manager *m, struct manager_stats *out); /* Does not suspend. */

#endif
