/*
 * engine_route.h: handles that follow a replicated volume's primary, for clients that have only one path to it (NBD and ublk).
 *
 * Such a handle is a *route*. It passes each request to an ordinary handle on the primary: in this process, or on another node through an
 * engine_remote. If that handle is lost, the request waits for the next one and is repeated there. So the client sees a pause, and no error.
 * A local volume has nowhere else to go: when its handle is lost, so is the route.
 *
 *   which reactor     the control reactor, but for requests (engine.h). Calls do not suspend unless they say so
 *   what is durable   on the primary's node, as engine.h says. From another node, every change that was acknowledged (V11)
 */
#ifndef OXBOW_DATA_EXPORT_ENGINE_ROUTE_H
#define OXBOW_DATA_EXPORT_ENGINE_ROUTE_H

#include "base/incarnation.h"
#include "data/export/engine.h"

#define ENGINE_WHY_SIZE 200

/* ---- for frontends ---- */

/* A volume or a snapshot: by `id`, or by export name if that is nil. A snapshot on another node is found through `volume_id`, or else `name`. */
struct engine_ref {
	struct uuid id, volume_id;
	const char *name;
};

/*
 * A route for this client, which is admitted wherever the volume is served. OXE_NOENT, OXE_INVAL: as engine_open. OXE_NOTREADY: the node's own
 * lease is not known. Suspends.
 *
 * Nothing may be asked of it before engine_wait has returned 0. That can also fail as engine_open does, and with an error of the router's `locate`.
 * Of engine.h, it takes the requests, the calls that only look, engine_refuse, engine_abandon and engine_close. Its engine_snapshot_walk suspends.
 * After engine_abandon no request is repeated: it ends with OXE_SHUTDOWN instead.
 */
OX_CHECKED int engine_connect(struct engines *set, const struct engine_ref *ref,
			      const struct engine_client *client, struct engine **out);
/* Tells the lease policy of a process that brought no token of its own: ENGINE_USE_BEGINS before its first request, one of the others after its last.
 * Does nothing for other routes. Suspends. */
void engine_use_note(struct engine *e, enum engine_use use);
/* After ENGINE_USE_BEGINS, for a process that reconnects by itself. If it has not closed a connection to content that was replaced since, the
 * route is refused with ENGINE_OUTDATED. Suspends. */
void engine_process_content_check(struct engine *e);
/* A route's refusal once its volume was reverted, restored or salvaged under it. Its client is told as of a revocation. */
#define ENGINE_OUTDATED OXE_IO
/* That or the lease's refusal, with which every request fails; 0: there is none. Also of an ordinary handle. */
int engine_refusal(const struct engine *e);
/* Why the route has had no primary for a second or more, or has failed to get its first; NULL: nothing is wrong. Valid until the caller suspends. */
const char *engine_trouble(const struct engine *e);
/* As engines_walk, followed by the replicated volumes of other primaries, without their snapshots. */
void engines_walk_cluster(struct engines *set, bool (*fn)(void *ctx, const struct engine_export *e),
			  void *ctx);

/* ---- for both ends of a route ---- */

enum engine_request_kind {
	ENGINE_REQUEST_READ,
	ENGINE_REQUEST_WRITE,
	ENGINE_REQUEST_ZERO,
	ENGINE_REQUEST_TRIM,
	ENGINE_REQUEST_FLUSH,
	ENGINE_REQUEST_EXTENTS,
	ENGINE_REQUEST_SNAPSHOTS,
};

/* The arguments of one call of engine.h. */
struct engine_request {
	enum engine_request_kind kind;
	unsigned vol_flags;
	void *data;
	uint64_t offset_bytes, len_bytes;
	const char *since_snapshot;
	struct vol_extent *extents;
	size_t max_extents, *extent_count;
	bool (*each_snapshot)(void *ctx, const char *snapshot); /* gets `data` */
};
/* Makes that call. Suspends. */
OX_CHECKED int engine_request_run(struct engine *e, const struct engine_request *q);

/* What a route asks the primary for. */
struct engine_wanted {
	struct uuid volume_id;
	struct uuid id; /* nil: the snapshot of this name */
	char snapshot[POOL_NAME_MAX + 1];
	struct engine_client client;
	/* Changes when the client's node restarts, or leaves writes unanswered: those may still be on their way to the primary. */
	struct uuid generation;
};

/* Tells whether the content of a replicated volume or its snapshot was replaced between two handles. */
struct engine_content {
	struct uuid revert_id; /* mirror_last_revert */
	uint64_t replaced_ns;  /* as in struct engine_primary */
	uint32_t stamp;	       /* incarnation_stamp of the volume or snapshot; 0: not known */
};

bool engine_content_was_replaced(const struct engine_content *first, const struct engine_content *now);
/* As it was when the handle from engine_connect was first served. */
const struct engine_content *engine_content(const struct engine *e);

/* Under which the handle from engine_connect is admitted: the client's own, or the unleased one that its first primary gave it. May be nil. */
const struct uuid *engine_token(const struct engine *e);

/* What the primary says of the handle. */
struct engine_grant {
	struct vol_info info;
	struct engine_content content;
	char snapshot[POOL_NAME_MAX + 1];
	struct uuid unleased_token; /* for a client without a lease to show from now on; nil: none */
	bool is_read_only;	    /* also because another host has the lease */
	int refusal;
};

/* Until an engine on this node serves the replicated volume, however many come and go. OXE_TIMEOUT. Suspends. */
OX_CHECKED int engines_mirror_wait(struct engines *set, const struct uuid *volume_id, uint64_t deadline_ns);
/* Opens an ordinary handle once it is served, and admits the client, or has the lease refuse it. Errors of engine_open and engine_wait. Suspends. */
OX_CHECKED int engine_open_wanted(struct engines *set, const struct engine_wanted *wanted,
				  uint64_t deadline_ns, struct engine **out);
/* These two take an ordinary handle, on the control reactor or its own. The second is only for replicated volumes; `fn` is as in mirror_snapshot_walk. */
void engine_grant_get(const struct engine *e, struct engine_grant *out);
void engine_layers_walk(const struct engine *e, bool (*fn)(void *ctx, const struct replica_layer *layer),
			void *ctx);

/* Keeps a volume's connections and its engine on one reactor, even if the connections came first. The struct is the caller's. */
struct engine_pin {
	struct list link;
	struct uuid volume_id;
	struct rt *rt;
};
/* Chooses pin->rt. */
void engines_pin(struct engines *set, const struct uuid *volume_id, struct engine_pin *pin);
void engines_unpin(struct engine_pin *pin);
/* NULL: the volume has no pin. */
struct rt *engines_pinned_reactor(const struct engines *set, const struct uuid *volume_id);

/* ---- for the node ---- */

/* One connection to a primary on another node. It belongs to the reactor that it was made for. All but `abort` suspend. */
struct engine_remote {
	/* As engine_open_wanted. After OXE_TIMEOUT it may be called again. `why` is set if the node cannot be reached: OXE_CLOSED. */
	int (*open)(struct engine_remote *remote, const struct engine_wanted *wanted,
		    struct engine_grant *out, char why[ENGINE_WHY_SIZE]);
	/* These two return OXE_SHUTDOWN if the connection is lost. The second also passes engine_abandon on. */
	int (*request)(struct engine_remote *remote, const struct engine_request *q);
	int (*status)(struct engine_remote *remote, bool is_abandoned, struct engine_grant *out);
	/* Every call ends soon. */
	void (*abort)(struct engine_remote *remote);
	/* Frees it. No other call is running. */
	void (*close)(struct engine_remote *remote);
	bool has_left; /* `close` passes engine_sign_off on */
};

struct engine_primary {
	struct uuid node_id, this_node_id;
	struct uuid via_id; /* the node that passes the route's requests on to it; nil: none */
	char volume[POOL_NAME_MAX + 1], node[2 * (POOL_NAME_MAX + 1)]; /* their names */
	struct incarnation incarnation;				       /* of the volume */
	uint64_t news; /* changes with the records of the volume, its lease and that node */
	uint64_t
		replaced_ns; /* grows before a restore, a salvage or the like changes the volume; 0: not known */
};

/* What the metastore says of replicated volumes. */
struct engine_router {
	void *ctx;
	/* Just after a start: until the records are known, for a few seconds at most. Suspends. */
	void (*records_wait)(void *ctx);
	/* By "VOLUME" or "POOL/VOLUME". */
	bool (*find)(void *ctx, const char *name, struct uuid *volume_id);
	/* OXE_NOENT: no such replicated volume. Any other error, with `out` and `why` filled in: that primary cannot be used. New clients are then
	 * refused, unless it is OXE_NOTREADY, and connected ones wait. */
	int (*locate)(void *ctx, const struct uuid *volume_id, struct engine_primary *out,
		      char why[ENGINE_WHY_SIZE]);
	/* To the primary that `locate` has just named. A newer connection with the same `route_id` ends the older ones there, and waits for their requests. */
	struct engine_remote *(*remote_new)(void *ctx, struct rt *rt, const struct uuid *volume_id,
					    const struct uuid *route_id);
	/* The reactor of this node's replica; NULL: it has none. */
	struct rt *(*reactor)(void *ctx, const struct uuid *volume_id);
	/* A client waits for the engine of a volume whose primary may be this node. May be NULL. */
	void (*awaited)(void *ctx, const struct uuid *volume_id);
	/* A route has begun to have trouble. May be NULL. */
	void (*troubled)(void *ctx);
	/* The content with which a process began to use this token, also under an earlier daemon: `now`, if it has just begun. Suspends. May be NULL. */
	struct engine_content (*first_content)(void *ctx, const struct uuid *volume_id, uint32_t pid,
					       const struct uuid *token, const struct engine_content *now);
	/* As engines_walk, of all replicated volumes. */
	void (*walk)(void *ctx, bool (*fn)(void *fn_ctx, const struct engine_export *e), void *fn_ctx);
};
/* It is copied. NULL: every volume is treated as a local one. */
void engines_router_set(struct engines *set, const struct engine_router *router);
/* As the router's `records_wait` and `awaited`, if there is one. Only the first suspends. */
void engines_records_wait(struct engines *set);
void engines_await(struct engines *set, const struct uuid *volume_id);
/* Each route that has had no primary for a second or more. `is_reported`: it reaches the primary, which counts it as a client that waits. */
struct engine_route_trouble {
	const struct uuid *volume_id;
	const struct engine_primary *primary;
	const char *why;
	uint64_t since_ns;
	bool is_reported;
};
void engines_troubles_walk(const struct engines *set,
			   void (*fn)(void *ctx, const struct engine_route_trouble *t), void *ctx);
/* Each route, and since when it has had no primary, or a request that another node has not answered; UINT64_MAX: neither. */
void engines_routes_walk(const struct engines *set,
			 void (*fn)(void *ctx, const struct uuid *volume_id, uint64_t waits_ns), void *ctx);
/* The records have changed, or a way has. */
void engines_routes_review(struct engines *set);

#endif
