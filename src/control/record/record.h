/*
 * record.h: the metastore as this node sees it: the client, the table of facts that follows it (facts.h), and changes by
 * compare-and-swap. control/cluster opens the client and keeps the table current; everybody else only reads the table.
 *
 * Facts are good until the caller suspends (facts.h).
 */
#ifndef OXBOW_CONTROL_RECORD_RECORD_H
#define OXBOW_CONTROL_RECORD_RECORD_H

#include "control/context/context.h"
#include "control/meta/meta_fault.h"
#include "control/record/facts.h"
#include "control/record/views.h"

#define NODE_META_WHY 256

struct node_meta {
	struct meta *client; /* NULL: away */
	struct meta_watch *watch;
	uint32_t users;
	bool must_close, leaving, is_known; /* known: the facts are those of some moment */
	struct facts facts;
	uint64_t revision, opens; /* of the facts; how often it was opened */
	uint64_t shift;		  /* by which `revision` exceeds the store's own (meta_guard.h) */
	uint64_t rewinds;	  /* how often `revision` went back */
	uint64_t read_ns;	  /* when all records were last read, as they are after a restore */
	struct uuid cluster_id;	  /* whose store was opened last; nil: a file, or what --metastore names */
	uint64_t moved_ns;	  /* when it last became another cluster's; 0: never */
	struct meta_fault fault;  /* the last that was logged; it outlives a client */
	uint32_t failures;	  /* in a row */
	struct waitq changed, facts_changed;
	char why[NODE_META_WHY]; /* what was wrong last; "" nothing */
	bool is_silent;		 /* the lease ran out, and the last try for one failed */
	bool is_always_shared;	 /* --metastore names it, so the node never has one of its own */
	bool is_admitted;	 /* this daemon may act as the node in the metastore that is open */
	struct views views;
};

void node_meta_init(struct node *n);
void node_meta_free(struct node *n);

/* NULL: nothing is known yet. At a start the table is filled before that, while the pools are compared with it, so a walk that calls others
 * must ask here and not take a row as proof. Once it is not NULL, it stays so. */
const struct facts *node_facts(const struct node *n);
/* Of the table: it grows, unless the store is restored from a backup. */
uint64_t node_facts_revision(const struct node *n);
/* The same as the store counts it, for comparing with other nodes; and waiting for such a one. */
uint64_t node_store_revision(const struct node *n);
void node_store_revision_wait(struct node *n, uint64_t revision, uint64_t deadline_ns);
/* Until the table is past that revision or went back, the node stops, or it is deadline_ns. Suspends. */
void node_facts_wait(struct node *n, uint64_t revision, uint64_t deadline_ns);
/* After a restart, callers come before the metastore is open. Waits briefly for its first reading, unless it is known to be away.
 * False: there is a metastore, and it has not been read. Suspends. */
bool node_records_wait(struct node *n);
/* Waits, briefly, until the table has all that the metastore holds now. After an error the table is as it was, which most callers accept. Suspends. */
int node_facts_catch_up(struct node *n);
/* The same. Returns whether the table changed. */
bool node_facts_have_news(struct node *n);
/* The same. Returns whether the table is known to have every record that the metastore held at the call. It may still have deleted ones. */
bool node_facts_are_current(struct node *n);
/* The same. Returns whether other nodes may have made records that the table still lacks. */
bool node_facts_may_lack_records(struct node *n);
/* At which revision the metastore itself has this key; 0: it has none. OXE_NOTREADY, at once if it is known not to answer. Suspends. */
OX_CHECKED int node_meta_key_revision(struct node *n, const char *key, uint64_t *revision,
				      struct node_why *why);
/* Reads the records under a prefix from the metastore itself, at that revision or (0) the latest. Suspends. */
OX_CHECKED int node_meta_walk(struct node *n, const char *prefix, uint64_t revision,
			      void (*fn)(void *ctx, const struct meta_entry *entry), void *ctx);
bool node_is_stopping(const struct node *n);
/* How long after the sign of a node has gone its volumes are served by others. */
uint64_t node_silence_ns(const struct node *n);
/* This one always does. */
bool node_is_alive(const struct node *n, const struct uuid *id);
/* Its name, or what there is instead. */
const char *node_call(const struct node *n, const struct uuid *id, char out[NODE_NAME_SIZE]);
/* In place of the one of next->revision. Returns as node_meta_commit does. OXE_DIFFERS: it was changed meanwhile. Suspends. */
OX_CHECKED int node_volume_record_swap(struct node *n, const struct fact_volume *next, struct node_why *why);
OX_CHECKED int node_pool_record_swap(struct node *n, const struct fact_pool *next, struct node_why *why);

/* ---- the client (record_client.c) ---------------------------------------------------------------------- */

/* The client, held until left; NULL: there is none now. `ctx` is the node. */
struct meta *node_meta_enter(void *ctx);
void node_meta_leave(void *ctx, int err);
/* A client of etcd stays open while no member answers: only the lease tells. */
bool node_meta_answers(const struct node *n);
/* Why the metastore cannot be used: it is unreachable, or responds and refuses. False: nothing is wrong, or this daemon has none. */
bool node_meta_fault(const struct node *n, struct meta_fault *out);
/* It responds, and is not known to refuse changes. */
bool node_meta_is_usable(const struct node *n);
/* Logs a fault that has begun or ended since the last call. */
void node_meta_fault_log(struct node *n);
/* For waits that depend on the metastore: `deadline_ns`, or a moment from now while a slow one holds this node up, for at most 5 minutes more. */
uint64_t node_meta_deadline_ns(const struct node *n, uint64_t deadline_ns);
/* If the metastore is not usable but may only be slow, waits until that is known. Returns whether it has waited and can be used now. Suspends. */
bool node_meta_return_wait(struct node *n);
/* Of the open client (meta/meta_pace.h); NULL: there is none. */
struct meta_pace *node_meta_pace(const struct node *n);
/* Says why there is none. OXE_NOTREADY. */
int node_meta_away(struct node *n, struct node_why *why);
/* Says that it had no space for `what`, where why_failed() would blame a pool. OXE_NOSPC. */
int node_meta_full(const struct node *n, const char *what, struct node_why *why);
/* The store is closed and opened again, wherever it is then. */
void node_meta_reopen(struct node *n);
/* meta_commit_settled; after 0 the facts have it, unless the node was cut off or is stopping. `what` begins the sentence of a failure. */
OX_CHECKED int node_meta_commit(struct node *n, const struct meta_txn *txn, const char *what,
				struct node_why *why);
/* One key, which was of this revision. Frees the value; NULL deletes. */
OX_CHECKED int node_meta_put(struct node *n, const char *key, char *value, uint64_t revision,
			     const char *what, struct node_why *why);
/* What is on record now, and not what was heard last; the latter if the metastore cannot be asked. `room` is to be cleared after use. Suspends. */
const struct facts *node_facts_now(struct node *n, struct facts *room);
/* What the client says is wrong with the metastore; "" if nothing. */
void node_meta_words(const struct node *n, char words[NODE_META_WHY]);
/* Reads all records as of one revision. OXE_VERSION: the store has another format. Suspends. */
OX_CHECKED int node_facts_read(struct node *n, struct meta *m, struct facts *out, uint64_t *revision);
/* As facts_apply, but a record that is not understood is logged and skipped. */
void node_facts_apply(struct node *n, struct facts *f, const struct meta_entry *e);

/* ---- lookups in the table (record_lookup.c) ------------------------------------------------------------ */

/* By name or uuid. OXE_NOENT, OXE_INVAL: several are called so. */
OX_CHECKED int node_resolve(const struct node *n, const char *ref, struct uuid *id, struct node_why *why);
/* OXE_INVAL, and `why` says how they are written. */
OX_CHECKED int node_tags_check(const char *tags, struct node_why *why);
/* Its record, if that names another node; and whether the node that a record names lives and has it open. */
const struct fact_pool *pool_of_another(const struct node *n, const struct facts *facts,
					const struct uuid *pool_id);
bool pool_is_served(const struct node *n, const struct fact_pool *f);
/* "": it is not known. Does not suspend. */
const char *node_pool_name(const struct node *n, const struct uuid *id);
/* Has the view, as it is known here, a copy of it in this pool, whatever that one's role? */
bool mirrored_has_copy(const struct node *n, const struct uuid *volume_id, const struct uuid *pool_id);
/* Is that other node registered under a wildcard address, which from here leads to this machine or this daemon and not to it? */
bool node_lacks_address(const struct node *n, const struct fact_node *other);
/* Unless a fail-over time was given, a node that has no heartbeat and does not answer is not waited for. */
bool node_fails_over_early(const struct node *n);
/* The cluster whose metastore was opened last; nil: a file, or what --metastore names. */
const struct uuid *node_meta_cluster_id(const struct node *n);
/* When this node followed its records to a cluster's etcd; 0: not since it started. */
uint64_t node_meta_moved_ns(const struct node *n);
/* The lifetime of a heartbeat: 3 s, or half of a given fail-over time. */
uint32_t node_heartbeat_ttl_s(const struct node *n);
/* By how much the heartbeat of a node that answers probes outlasts that. It is part of that node's fail-over time. */
uint64_t node_heartbeat_overtime_ns(const struct node *n);

#endif
