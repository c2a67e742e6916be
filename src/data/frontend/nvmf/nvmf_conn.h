/*
 * nvmf_conn.h: subsystems, controllers, connections and commands, and what the files of the target share about them. Private
 * to this directory.
 *
 *     nvmf_server.c       listens, accepts, counts, ends
 *     nvmf_admission.c    which connections and commands there is capacity for
 *     nvmf_receive.c      PDUs received, and what they do to the commands of their connection
 *     nvmf_request.c      a command's memory, its data, its fiber
 *     nvmf_reply.c        PDUs built, queued, gathered, sent
 *     nvmf_controller.c   subsystems and controllers: made, found, ended; keep alive; asynchronous events
 *     nvmf_fabrics.c      Connect, properties, Disconnect
 *     nvmf_admin.c        admin commands but those two:
 *     nvmf_identify.c     Identify
 *     nvmf_log.c          Get Log Page
 *     nvmf_io.c           I/O commands
 *     nvmf_foreign.c      subsystems that are somebody else's
 *     nvmf_path.c         volumes that another node serves
 *     nvmf_relay.c        this machine's connections to other nodes, passed on through TLS
 *     nvmf_auth_run.c     authentication, on a queue
 *     nvmf_auth.c         the messages and states of that, and what proves a secret (pure; proofs: data/nvme/nvme_auth_proof.h)
 *     nvmf_gate.c         who may connect, by the volume's list
 *     nvmf_lease.c        who may connect, by the volume's lease
 *     nvmf_fence.c        reservations: who may pass, made durable, told
 *     nvmf_command.c      what an entry says (pure)
 *     nvmf_access.c       what such a list is, and its note (pure)
 *     nvmf_reservation.c  what a reservation is, and becomes (pure)
 *     nvmf_status.c       who is here, for people
 */
#ifndef OXBOW_DATA_FRONTEND_NVMF_NVMF_CONN_H
#define OXBOW_DATA_FRONTEND_NVMF_NVMF_CONN_H

#include "base/htab.h"
#include "data/tls/link.h"
#include "data/frontend/listener.h"
#include "data/frontend/shard.h"
#include "data/frontend/where.h"
#include "data/frontend/nvmf/nvmf.h"
#include "data/frontend/nvmf/nvmf_access.h"
#include "data/frontend/nvmf/nvmf_command.h"
#include "data/frontend/nvmf/nvmf_reservation.h"
#include "data/nvme/nvme_nqn.h"
#include "data/nvme/nvmetcp_pdu.h"

#define NVMF_BATCH_PARTS   128 /* of one send, */
#define NVMF_BATCH_ANSWERS 128 /* and what they are the parts of */
#define NVMF_OUT_PARTS	   4
#define NVMF_SLOTS_MAX                                                                                       \
	(NVMF_ENTRIES_MAX + NVMF_BATCH_ANSWERS) /* a queue of commands, and answers on their way */
#define NVMF_EVENTS_MAX	    4 /* requests for asynchronous events a host may leave with us */
#define NVMF_ABORTS_MAX	    4
#define NVMF_ERRORS_KEPT    16
#define NVMF_NOTICES_KEPT   16
#define NVMF_KATO_UNIT_MS   100	      /* KAS: keep alive time-outs are rounded up to it */
#define NVMF_RECEIVE_MIN    (2 * KiB) /* of a connection's buffer; it grows for hosts that send much */
#define NVMF_RESERVE_PARTS  4 /* so much more payload memory than the budget is there for other nodes */
#define NVMF_MODEL	    "Oxbow volume"
#define NVMF_MODEL_SNAPSHOT "Oxbow snapshot"

/* By an address, as a host, at a volume: authentications that failed since the last that did not. */
#define NVMF_AUTH_FAILURES_KEPT 64
struct nvmf_auth_failures {
	uint64_t key;
	uint32_t count;
	uint64_t next_ns; /* no challenge before */
};

struct nvmf_auth;

/* Where a connection comes from. */
enum nvmf_origin {
	NVMF_FROM_AFAR,	 /* another machine */
	NVMF_FROM_ROOT,	 /* this machine's root, who can read the pools anyway, or the daemon's own user */
	NVMF_FROM_RELAY, /* another node's root, through TLS by the cluster's key (nvmf_relay.c) */
	NVMF_FROM_OTHER_USER /* of this machine */
};

/* A refused Connect that was logged. */
struct nvmf_refusal {
	uint32_t key;
	uint64_t quiet_until_ns;
};

struct nvmf_server {
	struct rt *rt;
	struct engines *engines;
	struct nvmf_options options; /* defaults filled in */
	struct shard *shards;	 /* their extra_bytes: data in capsules, of connections that are not broken */
	struct waitq changes;	 /* of volumes */
	struct waitq departures; /* hosts that connect anew, until what they left has ended */
	struct list connections, controllers;
	struct htab subsystems;		 /* by id */
	struct htab controllers_by_name; /* of their subsystem */
	struct listeners listeners;
	uint32_t node_connections;    /* of other nodes; the listeners do not count them */
	uint64_t full_quiet_until_ns; /* a refusal for lack of connections is not logged before */
	struct nvmf_refusal refusals[64];
	char refused_hosts[NVMF_REFUSED_HOSTS_MAX][NVME_NQN_FIELD]; /* a ring; "": not used yet */
	uint64_t refused_host_count;
	uint8_t forgotten_hosts[1024]; /* a bit for the masked name of each host that has left the ring */
	uint16_t last_cntlid;
	uint64_t discovery_generation, discovery_hash;
	struct nvmf_auth_failures auth_failures[NVMF_AUTH_FAILURES_KEPT]; /* by key; a newcomer displaces */
	struct nvmf_foreign foreign;					  /* run is NULL: there is none */
	struct nvme_secret foreign_secret, foreign_tls_key;
	struct rt_timer outdated; /* for the earliest ends_ns of a controller */
	struct nvmf_paths paths;  /* find is NULL: there are none */
	uint64_t access_changes;  /* of all lists: what hosts discover may be another */
	struct listeners relay_listeners;
	struct list relays;  /* their connections */
	uint32_t relay_turn; /* of the data reactors */
	bool is_adding_relays;
	struct rt_group fibers;
	struct nvmf_stats stats; /* but what the listeners and the shards count */
};

/* Reservations of a volume. */
struct nvmf_fence {
	struct nvmf_reservation reservation;
	bool is_read;	    /* from the volume's note */
	struct fmutex turn; /* to change it */
	struct list inside; /* commands that touch data, by fence_link */
	struct waitq left;  /* who waits for some of them to end */
};

/* Of reservations, for one controller. */
struct nvmf_notices {
	uint64_t count; /* ever */
	uint8_t masked; /* feature 82h */
	uint8_t kept;
	struct nvme_log_reservation pages[NVMF_NOTICES_KEPT]; /* the oldest first */
};

/* A volume or a snapshot that some host holds. */
struct nvmf_subsystem {
	struct hnode by_id;
	struct list controllers;
	struct nvmf_server *server;
	uint32_t users;		   /* beside the controllers */
	bool is_awaited;	   /* a fiber waits for it to be served here */
	uint64_t lent_bytes;	   /* of the server's payloads, to commands of all its controllers */
	struct uuid id, volume_id; /* the latter: whose list says who may */
	struct list writes, fused; /* ranges, see nvmf_io.c */
	struct waitq ranges;
	struct nvmf_fence fence;
};

enum nvmf_event {
	NVMF_EVENT_NAMESPACE,
	NVMF_EVENT_ANA,
	NVMF_EVENT_DISCOVERY,
	NVMF_EVENT_RESERVATION,
	NVMF_EVENTS
};

struct nvmf_conn;

/*
 * A controller's queues, the admin queue too, run on the reactor of its volume, so neither I/O nor Keep Alive needs the control reactor.
 * Other commands visit that, and claim `rt`. So does whatever else touches a queue, the timer, the counters or the requests for events.
 */
struct nvmf_controller {
	struct rt *rt; /* the control reactor while it has no volume here */
	struct list link_in_server, link_in_subsystem;
	struct hnode by_name;
	char address[sizeof((struct engine_host){0}.address)]; /* of the host, without a port */
	struct nvmf_server *server;
	struct nvmf_subsystem *subsystem; /* NULL: of the discovery subsystem, or foreign */
	struct engine *engine;		  /* NULL: the same, or the volume is served by another node: */
	struct nvmf_path_volume away;	  /* then this is what is on record of it */
	void *foreign;			  /* the session; NULL: it is not foreign */
	struct uuid foreign_id;
	uint64_t ends_ns;  /* it is foreign, and was admitted on terms that have changed; 0: it is not */
	bool is_forwarded; /* it is foreign, but carries a client's requests and gets a client's share */
	uint16_t cntlid;
	bool has_lease_checked;
	bool is_tls;		 /* its connections came through TLS, by the host's key */
	enum nvmf_origin origin; /* of each of them */
	bool must_prove;	 /* itself, on every queue: the list has a secret for it */
	bool is_near;		 /* the connection comes from this machine, perhaps from a proxy */
	bool has_cache; /* it reports a volatile write cache. That is decided once, and binds its writes (V11) */
	bool knows_cache;		/* the host is known to flush it */
	uint64_t ana_changes, ana_seen; /* of its state as a way; the host has read the log as of then, */
	bool follows_paths;		/* if it ever has */
	uint8_t hostid[16];
	char hostnqn[NVME_NQN_FIELD], subnqn[NVME_NQN_FIELD];
	struct nvmf_conn *queues[NVMF_QUEUES_MAX + 1]; /* by qid; [0] is the admin queue */
	uint32_t conn_count;			       /* which hold it; the last one frees it */
	uint16_t queues_granted;		       /* I/O queues that Set Features offers */
	bool is_ending;
	_Atomic bool is_upgraded; /* a connection of it has left NVMe */
	uint32_t cc, csts;

	uint32_t kato_ms; /* 0: none */
	struct rt_timer keep_alive;
	bool was_heard;	  /* since the timer was armed */
	bool has_expired; /* no command begins any more */

	uint32_t events_wanted;		  /* feature 0Bh */
	struct list event_requests;	  /* waiting */
	uint32_t events_due, events_told; /* bits by enum nvmf_event; told: until its log is read */
	bool namespace_changed;
	uint64_t size_told;
	struct nvmf_notices notices;

	void *shown; /* discovery: what the host may have, as of this hash. Reading all lists for each part of a log takes long */
	size_t shown_count;
	uint64_t shown_hash, shown_ns;

	uint64_t since_wall_ns, command_count;
	uint64_t error_count;
	struct nvme_log_error errors[NVMF_ERRORS_KEPT]; /* error n at n % NVMF_ERRORS_KEPT */
};

/* RECEIVING: the receiver is writing into its payload, and alone may end that. */
enum nvmf_request_state { NVMF_FREE, NVMF_RUNNING, NVMF_AWAITING_DATA, NVMF_RECEIVING };

/* What goes to the host about a command: an R2T, or its answer. */
struct nvmf_out {
	struct list link;
	struct nvmf_request *request;
	bool is_answer;
	struct rt_iovec parts[NVMF_OUT_PARTS];
	size_t part_count;
};

/* A command from its capsule to the end of its answer. Pooled by its connection. */
struct nvmf_request {
	struct list link;
	struct nvmf_conn *conn;
	uint16_t slot; /* in conn->slots: the transfer tag */
	enum nvmf_request_state state;
	uint16_t status; /* found before it ran */
	struct nvme_sqe sqe;
	struct nvmf_command command;
	void *payload; /* of the server's pool; NULL: none */
	uint64_t payload_bytes;
	bool payload_is_extra;		   /* allocated beyond the pool */
	struct nvmf_subsystem *payload_of; /* on whose account it is; NULL: on none */
	uint32_t received_bytes;	   /* of the data asked for */
	uint32_t answer_bytes;		   /* of the payload, that go to the host */
	uint64_t result;
	bool may_wait;		    /* there was no capacity to run it when it came */
	bool data_is_bad;	    /* by its digest */
	struct fiber *waiter;	    /* for data */
	struct nvmf_request *fused; /* the command before this one: they are one */
	struct list range_link, fence_link;
	struct nvmf_out r2t, answer;
	le32 data_digest;
	uint8_t r2t_head[sizeof(struct nvmetcp_r2t) + NVMETCP_DIGEST_BYTES];
	uint8_t data_head[NVMETCP_HEAD_MAX];
	uint8_t answer_head[sizeof(struct nvmetcp_response) + NVMETCP_DIGEST_BYTES];
};

struct nvmf_tls_peer {
	char hostnqn[NVME_NQN_FIELD], subnqn[NVME_NQN_FIELD];
};

struct nvmf_conn {
	struct nvmf_server *server;
	struct shard *shard; /* of the reactor that it runs on */
	struct list link_in_server, link_in_shard;
	struct listener_guest
		guest; /* until it has a volume, or a copy: who only asks for the list stays one */
	struct link link;
	struct nvmetcp_terms terms;
	const char *dropped_because; /* static text; NULL: the host left in order */
	bool tls_required;
	enum nvmf_origin origin;
	struct nvmf_tls_peer *tls_peer; /* whose key it came with; NULL: in the clear */

	/* What Connect agreed upon. */
	struct nvmf_controller *controller; /* NULL: not connected */
	uint16_t qid, entries, sq_head;	    /* before Connect one entry, for that */
	bool no_flow_control;
	struct nvmf_auth *auth; /* NULL: nobody spoke of authentication */

	struct nvmf_request *slots[NVMF_SLOTS_MAX];
	uint32_t slot_count;
	uint32_t outstanding; /* commands whose answer the host cannot have seen */
	uint64_t in_flight_bytes, extra_bytes;
	uint32_t awaiting;	 /* commands whose data was asked for */
	uint32_t awaiting_large; /* of these, so large that it should land where it is wanted */
	struct nvmf_request *fused_first;
	struct nvmf_request
		*large_extra; /* its large capsule has extra memory, so the next one waits for it */
	bool is_paused;	      /* the receiver waits for that */
	struct fmutex memory_turn;
	struct delay delays[DELAY_LIMITS];
	struct list free_requests, out;
	struct list waiting;  /* commands that have no fiber yet, oldest first */
	uint32_t running;     /* commands that have one */
	bool is_admitted;     /* it is no guest any more */
	bool is_initialized;  /* ICReq was answered */
	bool is_past_opening; /* its buffer may grow */
	bool is_sending;
	_Atomic bool is_broken;	  /* nothing can be sent any more */
	bool is_leaving;	  /* Disconnect was answered */
	struct rt_group requests; /* request and sender fibers */
};

/* ---- nvmf_server.c ---------------------------------------------------------------------------------------------------- */

/* Note why the host is dropped (the first reason stays); returns OXE_PROTO. */
int nvmf_drop(struct nvmf_conn *c, const char *because);
/* End the connection: nothing more is sent, what waits for the host gives up. Does not suspend; a timer may call it. */
void nvmf_conn_break(struct nvmf_conn *c);
/* By the receiver, between two commands: goes to the reactor of the volume or pool, if it is not there yet and can. Suspends. */
void nvmf_conn_hand_over(struct nvmf_conn *c);

/* ---- nvmf_admission.c: nothing here suspends ---- */

/* Is it another node's? */
static inline bool nvmf_is_of_node(const struct nvmf_conn *c)
{
	return c->is_admitted && c->controller && c->controller->foreign && !c->controller->is_forwarded;
}

/* For Connect: is there capacity for this queue? A refusal is logged. */
bool nvmf_connection_fits(struct nvmf_conn *c, const struct nvme_connect_data *data, uint16_t qid);
/* Is there too little for another host? */
bool nvmf_is_full(const struct nvmf_server *server);
uint16_t nvmf_queues_to_grant(const struct nvmf_server *server);
/* It is connected, and has authenticated if it must. Harmless if repeated. */
void nvmf_connection_admit(struct nvmf_conn *c);
/* It is over, admitted or not. Before it leaves its controller. */
void nvmf_connection_release(struct nvmf_conn *c);
/* May one more of its commands get a fiber? */
bool nvmf_command_fits(const struct nvmf_conn *c);
/* How far the payload memory that is lent in all may rise for this connection. */
uint64_t nvmf_payload_budget(const struct nvmf_conn *c);

/* ---- nvmf_receive.c ------------------------------------------------------------------------------------------------------ */

/* Suspends until the host leaves or is dropped. Commands may still be under way. */
void nvmf_receive(struct nvmf_conn *c);

/* ---- nvmf_request.c ------------------------------------------------------------------------------------------------------ */

/* Counted as outstanding; the caller has seen that there is room. */
struct nvmf_request *nvmf_request_new(struct nvmf_conn *c, const struct nvme_sqe *sqe);
/* Returns all it holds. */
void nvmf_request_free(struct nvmf_request *r);
/* Memory for the payload, from the connection's share. Suspends. OXE_CLOSED if the connection broke meanwhile. */
OX_CHECKED int nvmf_payload_get(struct nvmf_request *r, uint64_t bytes);
/* The same without waiting: from beyond the budget if need be. */
void nvmf_payload_get_now(struct nvmf_request *r, uint64_t bytes);
/* By the receiver, for the data that follows in the capsule. A large one may suspend, and fail as nvmf_payload_get does. */
OX_CHECKED int nvmf_payload_get_capsule(struct nvmf_request *r, uint32_t capsule_bytes);
/* Start its fiber, now or when there is capacity: data, then nvmf_io_run() or nvmf_admin_run(), then the answer. Suspends: an I/O command is begun at once, and may be gone. */
void nvmf_request_start(struct nvmf_request *r);
/* Data came for a request in state NVMF_AWAITING_DATA: all of it. */
void nvmf_request_data_done(struct nvmf_request *r);
/* A broken connection's commands that wait for data or memory need not. */
void nvmf_requests_give_up(struct nvmf_conn *c);
/* Receive what a write or a compare asks for (R2T), if it did not come with it. OXE_CLOSED if the connection broke. */
OX_CHECKED int nvmf_fetch_data(struct nvmf_request *r);
/* Of a buffer for a command: what is compared is read beside what came. */
uint64_t nvmf_payload_need(const struct nvmf_request *r);

/* ---- nvmf_reply.c -------------------------------------------------------------------------------------------------------- */

/* Complete a request: with the first answer_bytes of its payload, if the status is 0. */
void nvmf_answer(struct nvmf_request *r, uint16_t status);
void nvmf_ask_data(struct nvmf_request *r);
/* ICResp or a TermReq. Suspends. OXE_BUSY: the sender is at it. */
OX_CHECKED int nvmf_send_now(struct nvmf_conn *c, const void *data, size_t len_bytes);

/* ---- nvmf_controller.c --------------------------------------------------------------------------------------------------- */

/* A new association, as Connect on queue 0 asks for it. Suspends, until what the same host left behind has ended. Returns 0 or a
 * status, with *result where that has one. */
OX_CHECKED uint16_t nvmf_controller_new(struct nvmf_conn *c, const struct nvme_connect *sqe,
					const struct nvme_connect_data *data, uint64_t *result);
/* Connect on another queue: joins the controller. */
OX_CHECKED uint16_t nvmf_controller_join(struct nvmf_conn *c, const struct nvme_connect *sqe,
					 const struct nvme_connect_data *data, uint64_t *result);
/* Those of a subsystem, one after the other; the first comes after NULL. */
struct nvmf_controller *nvmf_controller_next(const struct nvmf_server *server, const char *subnqn,
					     struct nvmf_controller *after);
bool nvmf_is_of_host(const struct nvmf_controller *ctrl, const struct nvme_connect_data *data);
/* The connection receives nothing any more; without its admin queue a controller ends. Does not suspend. */
void nvmf_controller_part(struct nvmf_conn *c);
/* The connection is gone. Suspends. */
void nvmf_controller_leave(struct nvmf_conn *c);
/* End all its connections. Does not suspend. */
void nvmf_controller_end(struct nvmf_controller *ctrl, const char *because);
void nvmf_keep_alive_set(struct nvmf_controller *ctrl, uint32_t kato_ms);
/* Before a PDU is acted on: has the host been silent for too long? Does not suspend. */
bool nvmf_keep_alive_has_expired(struct nvmf_controller *ctrl);
/* It has its engine or its session now. Its queues follow by nvmf_conn_hand_over. Does not suspend. */
void nvmf_controller_place(struct nvmf_controller *ctrl);

/* Something happened that a host may have asked to be told. */
void nvmf_event_raise(struct nvmf_controller *ctrl, enum nvmf_event event);
/* A request for events, to be kept until there is one. */
void nvmf_event_wait(struct nvmf_request *r);
/* Those that wait are not answered any more. */
void nvmf_events_forget(struct nvmf_controller *ctrl);
/* The log that goes with it was read. */
void nvmf_event_seen(struct nvmf_controller *ctrl, enum nvmf_event event);
/* Keep a failed command for the error log. */
void nvmf_error_note(struct nvmf_request *r, uint16_t status);

/* If its volume has another size than the host was told. Does not suspend. */
void nvmf_tell_size(struct nvmf_controller *ctrl);

/* The subsystem of what this engine serves, made if there is none; given back, it goes with its last controller and user. */
struct nvmf_subsystem *nvmf_subsystem_get(struct nvmf_server *server, const struct engine *engine);
void nvmf_subsystem_put(struct nvmf_subsystem *s);
/* That of a volume or snapshot, if some host holds it; NULL. */
struct nvmf_subsystem *nvmf_subsystem_find(struct nvmf_server *server, const struct uuid *id);

static inline bool nvmf_is_discovery(const struct nvmf_controller *ctrl)
{
	return !ctrl->subsystem && !ctrl->foreign;
}

static inline bool nvmf_is_volume(const struct nvmf_controller *ctrl)
{
	return ctrl->subsystem != NULL;
}

/* Of a controller of a volume, or a snapshot. Do not suspend. */
static inline const struct vol_info *nvmf_info(const struct nvmf_controller *ctrl)
{
	return ctrl->engine ? engine_info(ctrl->engine) : &ctrl->away.info;
}

static inline const char *nvmf_name(const struct nvmf_controller *ctrl)
{
	return ctrl->engine ? engine_name(ctrl->engine) : ctrl->away.name;
}

/* ---- nvmf_path.c -------------------------------------------------------------------------------------------------------------- */

/* Does more than one node answer for the volume? Then also what is on record of it. Does not suspend. */
bool nvmf_path_find(const struct nvmf_server *server, const struct uuid *volume_id,
		    struct nvmf_path_volume *out);
bool nvmf_path_find_snapshot(const struct nvmf_server *server, const struct uuid *snapshot_id,
			     struct nvmf_path_volume *out);
/* A note of any volume that may be asked for here (engines_note_get). Suspends. */
OX_CHECKED int nvmf_note_get(struct nvmf_server *server, const struct uuid *volume_id,
			     enum pool_note_kind kind, void *data, uint32_t *len_bytes);
/* The run of the machine's kernel that a reservation of this volume may end with; nil: it does not. Does not suspend. */
struct uuid nvmf_boot_of(const struct nvmf_server *server, const struct uuid *volume_id);
/* See what has become of a volume that this controller has no engine of: it gets one once it serves here. Does not suspend. */
void nvmf_path_look(struct nvmf_controller *ctrl);

/* ---- nvmf_foreign.c ---------------------------------------------------------------------------------------------------------- */

void nvmf_foreign_init(struct nvmf_server *server, const struct nvmf_foreign *foreign);
bool nvmf_is_forwarded(const char *subnqn);
bool nvmf_foreign_knows(const struct nvmf_server *server, const char *subnqn);
/* End what this host has of the subsystem, and wait until it has ended. False: that takes too long. Suspends. */
OX_CHECKED bool nvmf_foreign_end_older(struct nvmf_conn *c, const struct nvme_connect_data *data,
				       uint64_t until_ns);
/* May this host have it? 0, or a status; a refusal is logged. */
OX_CHECKED uint16_t nvmf_foreign_check(struct nvmf_controller *ctrl, const char *peer);
/* Identify; an I/O command. They suspend. */
OX_CHECKED uint16_t nvmf_foreign_identify(struct nvmf_request *r);
OX_CHECKED uint16_t nvmf_foreign_run(struct nvmf_request *r);
/* Is it an upgrade that can be granted? Then the receiver answers it, and serves the connection to its end, by nvmf_foreign_upgrade. */
bool nvmf_foreign_is_upgrade(const struct nvmf_request *r);
void nvmf_foreign_upgrade(struct nvmf_request *r);

/* ---- nvmf_gate.c ----------------------------------------------------------------------------------------------------------- */

/* The volume's list, to be wiped and freed (nvmf_gate_free). Suspends. Any error, and nobody may connect. */
OX_CHECKED int nvmf_gate_read(struct nvmf_server *server, const struct uuid *volume_id,
			      struct nvmf_access **out);
void nvmf_gate_free(struct nvmf_access *access);
/* Does not suspend. */
enum nvmf_origin nvmf_origin_of(const struct nvmf_server *server, const struct rt_conn *conn);
/* May this host have the volume? 0, or a status; a refusal is logged. Suspends. */
OX_CHECKED uint16_t nvmf_gate_check(struct nvmf_controller *ctrl, const char *peer);
/* Is the volume there for the host of this discovery controller; and only through TLS? Suspends. */
bool nvmf_gate_shows(const struct nvmf_controller *ctrl, const struct uuid *volume_id, bool *by_tls);

/* ---- nvmf_relay.c: none of these suspends ------------------------------------------------------------------------------------ */

void nvmf_relays_init(struct nvmf_server *server);
/* Nodes may have come. */
void nvmf_relays_update(struct nvmf_server *server);
/* May a host be half-way through connecting? */
bool nvmf_relays_are_connecting(const struct nvmf_server *server);
static constexpr uint8_t NVMF_RELAY_ONWARD = 0xff; /* the type of no PDU */
/* Passes the connection of another node's relay on, which begins with that byte, until it ends. Suspends. */
int nvmf_relay_onward(struct nvmf_conn *c);
/* Their fibers end soon. */
void nvmf_relays_close(struct nvmf_server *server);

/* ---- nvmf_lease.c ----------------------------------------------------------------------------------------------------------- */

/* For Connect: 0, or a status; a refusal is logged. Suspends. */
OX_CHECKED uint16_t nvmf_lease_check(struct nvmf_controller *ctrl, const char *peer);
/* Admits a controller that had no engine to the one it has now, or checks one that still has none. Ends it if it is refused. Does not suspend. */
void nvmf_lease_review(struct nvmf_controller *ctrl);

/* ---- nvmf_tls.c ------------------------------------------------------------------------------------------------------------- */

/* May nobody come in the clear there? */
bool nvmf_tls_is_required(const struct nvmf_server *server, const char *address);
/* The first byte is waited for, and the TLS handshake done if that is what it begins. *is_refused: it does not, and it must.
 * Suspends. */
OX_CHECKED int nvmf_tls_begin(struct nvmf_conn *c, bool *is_refused);
/* Does Connect say what was said by the name of the key, if there was one? A refusal is logged. */
bool nvmf_tls_admits(const struct nvmf_conn *c, const struct nvme_connect_data *data);

/* ---- nvmf_auth_run.c ------------------------------------------------------------------------------------------------------- */

/* A connected queue has to authenticate before anything else. */
void nvmf_auth_require(struct nvmf_conn *c);
/* May this command be carried out yet? */
bool nvmf_auth_admits(const struct nvmf_conn *c, const struct nvme_sqe *sqe);
/* Has the host proved itself on this queue? */
bool nvmf_auth_has_proved(const struct nvmf_conn *c);
/* Authentication Send or Receive. Suspends, for seconds if need be, and wants a big stack. */
OX_CHECKED uint16_t nvmf_auth_run(struct nvmf_request *r);
void nvmf_auth_free(struct nvmf_conn *c);

/* ---- nvmf_fence.c --------------------------------------------------------------------------------------------------------- */

struct nvmf_page; /* of a log, see nvmf_page_add */

void nvmf_fence_init(struct nvmf_fence *f);
/* Read the note, the first time. Suspends. Any error, and the volume may not be used: nobody knows who may. */
OX_CHECKED int nvmf_fence_read(struct nvmf_subsystem *s, struct engine *engine);
/* If nobody has an engine of it here: another node may change the reservation from now on. Does not suspend. */
void nvmf_fence_forget(struct nvmf_subsystem *s);
/* May this command, which touches data, be carried out? Then it is inside until nvmf_fence_leave. Do not suspend. */
OX_CHECKED bool nvmf_fence_enter(struct nvmf_request *r);
void nvmf_fence_leave(struct nvmf_request *r);
/* A reservation command: 0 with *status, or OXE_. Durable when it returns, and no command that it shuts out is under way. Suspends. */
OX_CHECKED int nvmf_fence_run(struct nvmf_request *r, uint16_t *status);
/* Feature 83h. The first suspends, and is durable when it returns 0. */
OX_CHECKED int nvmf_fence_set_persists(struct nvmf_controller *ctrl, bool persists);
bool nvmf_fence_persists(const struct nvmf_controller *ctrl);
/* The log page of the oldest notice; it was read. */
void nvmf_fence_put_log(struct nvmf_controller *ctrl, struct nvmf_page *out);
void nvmf_fence_log_seen(struct nvmf_controller *ctrl);

/* ---- nvmf_fabrics.c, nvmf_admin.c, nvmf_identify.c, nvmf_log.c, nvmf_io.c --------------------------------------------------- */

/* Each carries out a command whose data, if it takes any, is in r->payload; returns its status, and leaves what it gives in
 * r->payload (answer_bytes) and r->result. All suspend. */
OX_CHECKED uint16_t nvmf_fabrics_run(struct nvmf_request *r);
OX_CHECKED uint16_t nvmf_admin_run(struct nvmf_request *r);
OX_CHECKED uint16_t nvmf_identify_run(struct nvmf_request *r);
/* What every controller with a namespace says of itself. */
void nvmf_identify_common(const struct nvmf_controller *ctrl, const char *model, const struct uuid *id,
			  struct nvme_id_ctrl *w);
/* An identifier of the namespace; where the next one goes. */
uint8_t *nvmf_identify_descriptor(uint8_t *out, uint8_t type, const void *id, uint8_t id_bytes);
OX_CHECKED uint16_t nvmf_log_run(struct nvmf_request *r);
OX_CHECKED uint16_t nvmf_io_run(struct nvmf_request *r);
/* Two fused commands, to the end of both answers. Suspends. */
void nvmf_pair_run(struct nvmf_request *second);
/* Connect, by the receiver itself. */
void nvmf_connect_run(struct nvmf_request *r);
struct nvmf_bounds nvmf_bounds_of(const struct nvmf_conn *c, uint32_t capsule_bytes);
/* Append to a log page that is being written; only what was asked for of it is kept. */
void nvmf_page_add(struct nvmf_page *p, const void *data, uint64_t len_bytes);
/* A number that changes when volumes or listeners come or go. */
uint64_t nvmf_discovery_hash(struct nvmf_server *server);

#endif
