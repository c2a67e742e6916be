/*
 * gate.h: who may use the replicas now, and who waits.
 *
 *     request    a call of a client or an operator, from its arrival to its answer
 *     the gate   whoever calls replicas for a request, or in the background, is *inside* it meanwhile. Nobody
 *                stays inside to wait for a replica that has gone
 *     hold       the gate is closed and nobody is inside, so the replicas stand still. Only the loop holds it
 *     order      a request that needs a hold, such as a snapshot. Orders queue here, and the loop runs them
 *     drain      new requests wait, so that those under way can end
 *     over       the engine was fenced or stopped. That is final, and ends every wait
 *     turn       a place in a queue that the engines of one reactor share
 *
 * Work that no client waits for takes turns: the removal of an idle volume's unreachable replica, the start
 * of a rebuild, rebuilds and resyncs. Volumes in use go first, and a turn lapses after 10 s without progress.
 * Moves, degraded volumes and volumes with one replica left each have their own queue for rebuilds. While a
 * replica's node has a heartbeat but drops all packets, each batch of queued work takes 2 s.
 *
 * Invariants: the set changes only in a hold (V2). Overlapping requests, of which one is a change, take the
 * range lock in the order of their arrival (V7). At most MIRROR_REQUESTS_MAX requests of clients are admitted.
 */
#ifndef OXBOW_DATA_REPLICATION_GATE_H
#define OXBOW_DATA_REPLICATION_GATE_H

#include "data/replication/mirror_range.h"
#include "data/replication/set/set.h"

struct gate {
	bool is_open, has_served;
	bool is_fenced, is_stopped;
	uint32_t inside, requests;
	uint64_t holds, hold_ns_max;

	bool is_draining, is_handing_over; /* the second: it drains for good */
	uint64_t drains;

	struct list waits;	   /* struct client_wait, the oldest first */
	uint64_t connect_since_ns; /* a client has been trying to connect since then; 0: none is */
	uint64_t wake_ups;	   /* requests that arrived while the plan was waiting for one */

	struct list orders;
	uint32_t orders_put_off; /* these wait outside the list */
};

void gate_init(struct mirror *m);
/* Suspends until the last request has left. */
void gate_requests_await(struct mirror *m);

/* ---- the end ---- */

/* OXE_FENCED or OXE_SHUTDOWN; 0 while the engine goes on. */
static inline int mirror_over(const struct mirror *m)
{
	return m->gate->is_fenced ? OXE_FENCED : m->gate->is_stopped ? OXE_SHUTDOWN : 0;
}

/* A newer engine has the volume. Logs where that was seen, unless this one makes way by itself (NULL). */
void gate_fence(struct mirror *m, const char *seen_at);
void gate_stop(struct mirror *m);
/* Suspends until that time whatever else happens, or until the engine is over. */
void mirror_rest(struct mirror *m, uint64_t until_ns);

/* ---- the gate ---- */

/* Suspends until it is open. OXE_FENCED, OXE_SHUTDOWN. */
OX_CHECKED int mirror_gate_enter(struct mirror *m);
void mirror_gate_leave(struct mirror *m);
void mirror_gate_open(struct mirror *m);
void mirror_gate_close(struct mirror *m);
/* Closes it, and suspends until nobody is inside. */
void mirror_gate_hold(struct mirror *m);

static inline bool gate_is_held(const struct mirror *m)
{
	return !m->gate->is_open && m->gate->inside == 0;
}

/* Suspends for its turn. Readers share a range. */
void gate_range_lock(struct mirror *m, struct range *range, uint64_t begin_bytes, uint64_t end_bytes,
		     bool changes);
void gate_range_unlock(struct mirror *m, struct range *range);

/* ---- requests ---- */

/* On the requester's stack. */
struct client_wait {
	struct list link;
	uint64_t since_ns;
};

void gate_wait_begin(struct mirror *m, struct client_wait *wait);
/* Suspends until there is room for a client's request, and no drain. OXE_FENCED, OXE_SHUTDOWN. */
OX_CHECKED int gate_request_begin(struct mirror *m);
void gate_request_end(struct mirror *m);
/* V23: suspends while a replica is reserved, because no answer may be given then. OXE_FENCED, OXE_SHUTDOWN. */
int gate_reserved_wait(struct mirror *m);

/* By clients, now or a moment ago. */
bool gate_is_used(const struct mirror *m);
/* Does a client or an operator wait for the engine? */
bool gate_is_awaited(const struct mirror *m);
/* Somebody waits for it without a request, so it counts as awaited for a moment. */
void gate_wake(struct mirror *m, bool is_queued);

/* ---- how long clients have waited (Progress) ---- */

/* Begins the wait of the clients that cannot connect, or ends it. */
void gate_connect_wait(struct mirror *m, bool is_waiting);
/* While this is repeated, it counts as a request: an incoming host's first write waits so for its lease (V13). */
void gate_record_wait(struct mirror *m);
/* No replica is to blame for the waits so far. */
void gate_waits_restart(struct mirror *m);
/* The longest, with a wait to connect that has just ended. */
uint64_t gate_waited_ns(const struct mirror *m);

/* ---- drains ---- */

void gate_drain_begin(struct mirror *m, bool is_for_good);
/* Suspends until a request ends. False: the time has come. */
bool gate_drain_wait(struct mirror *m, uint64_t until_ns);
/* Of a drain that was not for good. The gate is closed afterwards. */
void gate_drain_end(struct mirror *m);

/* ---- orders ---- */

enum order_kind {
	ORDER_SNAPSHOT,
	ORDER_GROW,
	ORDER_ADD,
	ORDER_REMOVE,
	ORDER_RENAME,
	ORDER_REVERT,
	ORDER_SALVAGE
};

/* Results besides 0 and errors. */
#define ORDER_AGAIN 1 /* it stays first, and is run again when the plan says so */
#define ORDER_LATER 2 /* it waits outside the queue, and is given again */

/* On the requester's stack. */
struct order {
	struct list link;
	enum order_kind kind;
	const struct uuid *id, *head_id;
	const char *name;
	uint64_t size_bytes, created_wall_ns;
	uint32_t in_sync_min; /* REMOVE: how many must stay */
	bool stops_engine;    /* SALVAGE: whatever its result */
	bool has_begun;	      /* SNAPSHOT: some active replicas have it, and not all */
	bool is_running;      /* the loop uses it, so its requester must not return */
	bool is_done;
	int result;
	uint64_t pause_ns;
};

/* Queues it as a request, and suspends until it has its result. gate_request_end is due afterwards. */
void gate_order_wait(struct mirror *m, struct order *o);
/* NULL: there is none. */
struct order *gate_order_first(const struct mirror *m);
void gate_order_end(struct order *o, int result);
/* Around the wait of an order that was put off. */
void gate_order_put_off(struct mirror *m, bool begins);

/* ---- turns ---- */

/*
 * When a node fails or returns, thousands of volumes have the same steps to take. All at once, each of their
 * calls would wait behind all the others until it timed out. So work that no client waits for takes turns.
 * A turn lapses without progress, so that a hung disk cannot stop the queue. Its holder is not interrupted.
 */
struct turn {
	struct mirror *m;
	struct mirror_queue *queue; /* NULL: there is no limit */
	struct list link;
	bool is_held;
	uint64_t progress_ns;
	struct rt_timer timer;
};

void turn_init(struct turn *t, struct mirror *m);
/* In that one of options.queues. False: it is queued, and the engine is kicked when its turn has come. */
bool turn_request(struct turn *t, unsigned queue);
/* Passes the turn on, or leaves the queue. Idempotent. */
void turn_end(struct turn *t);

static inline void turn_renew(struct turn *t)
{
	t->progress_ns = mirror_now_ns(t->m);
}

#endif
