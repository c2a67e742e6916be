/*
 * node.h: performs actions on this host: knows its pools, keeps them open, and carries out what the API asks of them.
 * This folder starts and stops the others and says whether the node is ready. Each of them owns its state and calls only those
 * listed before it (tests/check_includes.py); this header includes theirs:
 *
 *     context/  record/  pool/ and peer/  volume/common/  volume/local/  volume/replicated/  volume/  access/  cluster/  node/
 *
 *     known pool        {uuid, name, path hint} in a small file, rewritten whole and atomically. What is in the pools is
 *                       never repeated there: the disk is the only truth. A pool is known by the UUID on its disk; if the
 *                       hint's path holds another, every other place is tried and a condition says so
 *     keeper            one fiber a known pool: open (recover), watch, close when a device error stopped it, open again with
 *                       backoff (keeper.h). One stuck pool never delays another
 *     condition         what is wrong with a pool and what a person can do; there is one exactly while it is not serving
 *     reference         how people name things: POOL, VOLUME, POOL/VOLUME, [POOL/]VOLUME@SNAPSHOT, or a uuid anywhere
 *     mirrored volume   lies in several pools, here or on other nodes, and in none of them for people to see: "VOLUME". What there is of
 *                       nodes, pools and mirrored volumes is on record in the metastore (facts.h); the volume's engine runs on the
 *                       node that is its home
 *
 *   who owns memory   infos are copies; `struct node_why` is the caller's and is filled when a call fails
 *   which reactor     the one in node_options; every call is made from its fibers and Suspends unless it says otherwise
 *   errors            those of data/store/pool.h. OXE_NOTREADY: the thing may be in a pool that is not open (yet)
 *   idempotence       as in data/store/pool.h, by the caller's id; `created` tells the first time from the later ones
 */
#ifndef OXBOW_CONTROL_NODE_NODE_H
#define OXBOW_CONTROL_NODE_NODE_H

#include "control/cluster/cluster.h"
#include "control/peer/peer.h"

struct node *node_new(const struct node_options *options);
/* Loads the list and starts a keeper for each known pool; does not wait for them. If the list cannot be read nothing is
 * opened and the node says why it is not ready: it never overwrites a list it could not read. */
void node_start(struct node *n);
/* Before the process exits on request: holds the requests of replicated volumes, and records a clean shutdown of every replica here, so that the volumes
 * need not wait for all their replicas after a reboot. The node serves no replica afterwards. Exiting without it, or during it, is safe. It waits
 * for disks without a limit. */
void node_shutdown(struct node *n);
/* Ends the keepers and closes the pools. For tests: a daemon just ends. */
void node_stop(struct node *n);
void node_free(struct node *n);

/* ---- readiness ----------------------------------------------------------------------------------------------------- */

/* Ready: the list was read, every known pool serves, and whatever was held (below) was released. Does not suspend. */
bool node_is_ready(const struct node *n);
/* Each reason why not; `pool_name` is "" for the node's own. Does not suspend, nor may fn. */
void node_reasons_walk(const struct node *n,
		       void (*fn)(void *ctx, const char *pool_name, const struct node_condition *c),
		       void *ctx);
/* Suspends until the node is ready or the deadline passes; returns node_is_ready. */
bool node_ready_wait(struct node *n, uint64_t deadline_ns);

/* ---- names of things, so that rooms above need not enter data/ ------------------------------------------------------- */

bool node_name_is_valid(const char *name); /* as pool_name_check */
const char *node_op_name(enum engine_op op);

#endif
