/*
 * record.h: what the manager (control/manager) may see and change: the node's table of facts, and volumes' records, by compare-and-swap.
 *
 * Facts are good until the caller suspends (facts.h).
 */
#ifndef OXBOW_CONTROL_NODE_RECORD_H
#define OXBOW_CONTROL_NODE_RECORD_H

#include "control/record/facts.h"
#include "control/node/node.h"

/* NULL: nothing is known yet. */
const struct facts *node_facts(const struct node *n);
/* Of the table: it only grows. */
uint64_t node_facts_revision(const struct node *n);
/* Until the table is past that revision, the node stops, or it is deadline_ns. Suspends. */
void node_facts_wait(struct node *n, uint64_t revision, uint64_t deadline_ns);
bool node_is_stopping(const struct node *n);
/* How long after the sign of a node has gone its volumes are served by others. */
uint64_t node_silence_ns(const struct node *n);
/* Is it this node whose manager acts? */
bool node_leads(const struct node *n);
const struct uuid *node_id(const struct node *n);
/* This one always does. */
bool node_is_alive(const struct node *n, const struct uuid *id);
/* Its name, or what there is instead. */
const char *node_call(const struct node *n, const struct uuid *id, char out[NODE_NAME_SIZE]);
/* A pool that is open here or on record, by name or uuid. OXE_NOENT, OXE_INVAL: several are called so. */
OX_CHECKED int node_pool_resolve(struct node *n, const char *ref, struct uuid *id, struct node_why *why);
/* Fill `why` and return `err`. The hint is the general one for the error (may be ""). */
int why_set(struct node_why *why, int err, const char *format, ...) OX_PRINTF(3, 4);
/* Another one, in its place. */
void why_hint(struct node_why *why, const char *format, ...) OX_PRINTF(2, 3);
/* In place of the one of next->revision. When it returns 0 the table has it. OXE_DIFFERS: it was changed meanwhile. Suspends. */
OX_CHECKED int node_volume_record_swap(struct node *n, const struct fact_volume *next, struct node_why *why);

#endif
