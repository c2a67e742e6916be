/*
 * wish.h: what people want of copies, pools and nodes, said once and kept on record (facts.h); the manager makes it so (control/manager).
 *
 *     replicas    how many copies a volume is to have; 0: its copies are placed by hand
 *                 An automatic count follows the nodes, up to three (manager/manager_automatic.c)
 *     spread      no two of them: on one node (the usual), in one zone, in one pool
 *     locality    a copy on the volume's home: none (no matter), best-effort (when there is a pool for it), strict (it is a wish that is not met)
 *     tags        of a volume: what its copies' pools must have, all of them. "ssd,fast"
 *     min_in_sync no write is acknowledged by fewer replicas (V23); 0 is the same as 1. Unless a person has chosen it, it follows the count
 *     quorum      who must agree before a replica leaves the in-sync set: the metastore, or else a majority of the set (V22); auto: by the layout (quorum.h)
 *     duty        of a node: it serves; cordoned: what it has it keeps, and it is given nothing new; draining: it is to have nothing at all;
 *                 maintenance: cordoned, its primaries move away, and its replicas are not replaced however long they are offline
 */
#ifndef OXBOW_CONTROL_NODE_WISH_H
#define OXBOW_CONTROL_NODE_WISH_H

#include "base/base.h"
#include "base/err.h"
#include "base/uuid.h"

enum wish_spread { SPREAD_NODE, SPREAD_ZONE, SPREAD_POOL };
enum wish_locality { LOCALITY_NONE, LOCALITY_BEST_EFFORT, LOCALITY_STRICT };
enum wish_quorum { QUORUM_AUTO, QUORUM_MAJORITY, QUORUM_METASTORE };
enum node_duty { DUTY_SERVES, DUTY_CORDONED, DUTY_DRAINING, DUTY_MAINTENANCE };

const char *wish_spread_name(enum wish_spread spread);	     /* "node" ... */
const char *wish_locality_name(enum wish_locality locality); /* "none" ... */
const char *wish_quorum_name(enum wish_quorum quorum);	     /* "auto" ... */
const char *node_duty_name(enum node_duty duty);	     /* "serves" ... */
/* The opposite; OXE_INVAL: nothing is called so. */
OX_CHECKED int wish_spread_parse(const char *name, enum wish_spread *out);
OX_CHECKED int wish_locality_parse(const char *name, enum wish_locality *out);
OX_CHECKED int wish_quorum_parse(const char *name, enum wish_quorum *out);
OX_CHECKED int node_duty_parse(const char *name, enum node_duty *out);

#define TAGS_SIZE 64 /* with the NUL */

/* Names of [A-Za-z0-9._-] with commas between, or "". OXE_INVAL. */
OX_CHECKED int tags_check(const char *tags);
/* Is each that is wanted among those there are? */
bool tags_cover(const char *have, const char *want);

#define AUTOMATIC_REPLICAS_MAX 3u

struct volume_wish {
	uint32_t replicas;
	enum wish_spread spread;
	enum wish_locality locality;
	char tags[TAGS_SIZE];
	/* These also hold for copies that are placed by hand. */
	uint32_t min_in_sync;
	enum wish_quorum quorum;
	uint32_t
		automatic_from; /* the count that it began with, and never falls below; 0: the count is fixed */
	bool has_chosen_minimum; /* a person has set min_in_sync, so nothing else changes it */
};

#define WISH_AUTOMATIC ((struct volume_wish){.replicas = 1, .automatic_from = 1})

/* The minimum that a volume is to have: the chosen one, or else 2 from three replicas on. `placed` counts if they are placed by hand. */
uint32_t wish_minimum(const struct volume_wish *wish, uint32_t placed);
/* Sets min_in_sync to that. It rises only while so many replicas are in sync, so that no write pauses for it. */
void wish_minimum_follow(struct volume_wish *wish, uint32_t placed, uint32_t in_sync);

#endif
