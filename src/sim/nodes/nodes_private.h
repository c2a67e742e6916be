/*
 * nodes_private.h: the state of one seed of whole nodes, and its parts. All fibers but the pool filler run on w.host, which never fails.
 *
 *     nodes_run.c        the director: sets up, then injects faults and gives orders
 *     nodes_faults.c     what goes wrong, and the truth about it for the checkers
 *     nodes_operator.c   orders through the API
 *     nodes_viewer.c     requests that only read, at any moment
 *     nodes_path.c       a connection to a volume, by NBD or NVMe/TCP
 *     nodes_clients.c    reads and writes, and the data checker
 *     nodes_progress.c   the Progress checker
 *     nodes_candour.c    the Candour checker
 *     nodes_witness.c    restores that cannot be detected
 *     nodes_recovery.c   what must hold once the faults have stopped, and the crash-loop detector
 */
#ifndef OXBOW_SIM_NODES_PRIVATE_H
#define OXBOW_SIM_NODES_PRIVATE_H

#include "base/log.h"
#include "control/js.h"
#include "data/mirror/mirror.h"
#include "sim/nodes/nodes_run.h"
#include "sim/nodes/nodes_world.h"

#define PROGRESS_NS (10 * NS_PER_S)
#define CANDOUR_NS  (5 * NS_PER_S)
#define TICK_NS	    (250 * NS_PER_MS)

/* A cell is a block that one client writes. Two share a cluster of the pool. */
#define CELLS	     64u
#define CELL_BYTES   4096u
#define CELL_STRIDE  (32 * KiB)
#define VOLUME_BYTES (CELLS * CELL_STRIDE)
#define CLIENTS	     2u /* of each volume */

enum fault_kind {
	FAULT_NONE,
	FAULT_KILL,
	FAULT_POWER_LOSS,
	FAULT_SHUTDOWN,
	FAULT_PAUSE,
	FAULT_CRASH_LOOP,
	FAULT_CUT,	 /* from one other machine */
	FAULT_ISOLATION, /* from all other machines and the metastore */
	FAULT_METASTORE_CUT,
	FAULT_SMALL_MESSAGES,
	FAULT_PACKET_LOSS,
	FAULT_HUNG_DISK,
	FAULT_SLOW_DISK,
	FAULT_FAILING_DISK,
	FAULT_FULL_POOL,
	FAULT_KINDS
};

/* The truth about one machine. It has at most one fault at a time. */
struct fault {
	enum fault_kind kind;
	struct machine *other; /* of FAULT_CUT */
	uint64_t since_ns, until_ns;
	uint64_t next_ns;	     /* of FAULT_CRASH_LOOP: the next kill or start */
	uint64_t sound_since_ns;     /* the last fault's effects had ended */
	uint64_t metastore_since_ns; /* the same for its link to the metastore */
	uint64_t reachable_since_ns; /* the same for those that keep other nodes from its pool, */
	uint64_t links_since_ns;     /* and those that impair its links and leave it the metastore */
	uint64_t cache_lost_ns;	     /* last; 0: never. Its replicas may rightly be thought to lack writes */
	bool awaits_pool;	     /* its disk failed, and the pool has not been open since */
	bool has_filler;	     /* its pool may be full */
	uint32_t fillers;	     /* created so far */
};

struct path {
	struct machine *m; /* NULL: closed */
	uint64_t starts, size_bytes;
	struct rt_conn *nbd;
	struct nvme_host *nvme;
	const struct volume *follows; /* a request is given up once that has another primary */
	uint64_t deadline_ns;	      /* or at this time, if it follows none */
	struct rt_timer timer;
};

struct client {
	struct volume *v;
	struct path path;
	uint64_t began_ns;    /* the request that has not succeeded yet; 0: there is none */
	uint64_t waiting_ns;  /* since then it has had no answer at all */
	uint64_t failed_ns;   /* its first error; 0: none */
	int err;	      /* its last answer */
	bool has_tried_other; /* its last connection was to a node that is not the primary */
};

/* The version of each cell lies between these. */
struct versions {
	uint32_t least[CELLS], most[CELLS];
};

/* The in-sync replicas under which a volume last served. */
struct latest_set {
	uint64_t epoch;
	uint32_t count;
	struct uuid pools[VIEW_REPLICAS_MAX];
	bool is_forgotten; /* the metastore has been restored, and may not know it */
	bool are_witnesses_removed, is_witness_ignored;
};

struct volume {
	uint32_t index, wanted;
	struct uuid id;
	char name[16];
	struct machine *birthplace; /* of one that was created as a local volume */
	struct machine *last_primary;
	bool was_replicated; /* a record of it has been seen */
	bool is_snapshot_busy;
	uint64_t size_bytes;   /* at least */
	struct versions head;  /* acknowledged, and sent */
	bool is_frozen[CELLS]; /* a write to it may still be under way on an old connection */
	uint32_t last_cell;
	struct client clients[CLIENTS];

	struct uuid snapshot_id; /* nil: none is sure to exist */
	struct versions snapshot;

	/* nodes_progress.c */
	const struct machine *primary;
	uint64_t primary_starts, servable_since_ns;
	uint64_t served_ns; /* when a primary last served with no replica that may lack writes */
	bool is_failing_over;

	bool is_probed; /* nodes_candour.c */

	struct latest_set latest; /* nodes_witness.c */
};

struct nodes_state {
	const struct nodes_spec *spec;
	struct nodes_report *report;
	struct volume *volumes;
	uint32_t volume_count;
	struct fault *faults;	/* by machine */
	uint64_t fault_changes; /* beginnings and ends */
	uint64_t disturbances;	/* faults, orders and restarts: the reasons that anything has to change */
	uint64_t engine_starts;
	uint64_t outage_since_ns, outage_until_ns, flaky_until_ns; /* of the metastore */
	uint64_t metastore_since_ns; /* it works, and calls that it lost have timed out */
	uint64_t backup_revision;
	bool was_restored, has_failed_disk, has_filled_pool, is_rate_limited;
	bool is_calm; /* no more faults or orders */
	bool clients_stop, is_metastore_probed, has_failed;
	struct rt_group orders, clients;
};
extern struct nodes_state run;

/* NOLINTNEXTLINE(bugprone-macro-parentheses): the argument is a name to declare */
#define volumes_for_each(v) for (struct volume *v = run.volumes; v < run.volumes + run.volume_count; v++)

static inline uint64_t now_ns(void)
{
	return sim_now_ns(w.sim);
}

static inline struct fault *fault_of(const struct machine *m)
{
	return &run.faults[m - w.machines];
}

static inline struct machine *machine_random(void)
{
	return &w.machines[world_chance(w.machine_count)];
}

/* ---- nodes_run.c ---- */

/* Ends the seed. The calling fiber never continues. */
OX_PRINTF(1, 2) _Noreturn void nodes_fail(const char *format, ...);
/* The latest records that a running node has. NULL: none has any. Valid until the caller suspends. */
const struct facts *records(void);
struct machine *machine_of_pool(const struct uuid *pool_id);
struct machine *machine_named(const char *name);
/* As last recorded; of a local volume, its node. */
struct machine *primary_of(const struct volume *v);
/* False: it runs no process, or its pool is not open. */
bool pool_works(const struct machine *m);
/* False: it runs no engine for that volume. */
bool engine_status(const struct machine *m, const struct uuid *volume_id, struct mirror_status *out);

/* ---- nodes_faults.c ---- */

void fault_inject(void);
/* Does nothing if it has a fault already. */
void fault_begin(struct machine *m, enum fault_kind kind, uint64_t for_ns);
uint64_t fault_duration_ns(void);
/* Keeps faults up, and ends those whose time is over. */
void faults_tick(void);
bool faults_are_over(void);
const char *fault_name(enum fault_kind kind);
/* Is the network between these two impaired? */
bool link_is_impaired(const struct machine *a, const struct machine *b);

/* ---- nodes_viewer.c ---- */

void viewer_main(void *arg);

/* ---- nodes_operator.c ---- */

/* On any running node. Returns the HTTP status, or 0. `reply` may be NULL; else it gets JSON to free, or NULL. */
OX_PRINTF(4, 5) int api(struct js **reply, const char *method, const char *body, const char *target, ...);
int api_on(struct machine *m, struct js **reply, const char *method, const char *body, const char *target);
/* Repeats it until it succeeds. The seed fails if that takes minutes. */
OX_PRINTF(3, 4) void api_insist(const char *method, const char *body, const char *target, ...);
const char *json_text(const struct js *object, const char *key); /* "" if it is missing */
/* One random order, in a fiber of its own. */
void order_give(void);

/* ---- nodes_path.c ---- */

enum path_op { PATH_READ, PATH_WRITE, PATH_WRITE_FUA, PATH_FLUSH };

/* To a volume or snapshot. Set `follows` or `deadline_ns` first. Without an NBD export name, NVMe is used. False: it stays closed. */
bool path_open(struct path *p, struct machine *m, const struct uuid *id, const char *export_name);
/* One cell. OXE_CLOSED: the outcome is unknown, and the path is closed. */
int path_io(struct path *p, enum path_op op, uint32_t cell, void *block);
void path_close(struct path *p);

/* ---- nodes_clients.c ---- */

void clients_start(struct volume *v);
/* Reads the cells of `v`'s head, snapshot or clone on its primary, and checks them against `expected`, which it narrows. One in `stride` cells is
 * read. False: it could not be read. */
bool image_check(const struct volume *v, const char *what, const struct uuid *id, struct versions *expected,
		 uint32_t stride);

/* ---- nodes_witness.c: none suspends ---- */

/* Whenever the set may have changed. */
void witnesses_note(struct volume *v);
/* That primary has removed the replica in this pool from its set. */
void witnesses_removed(struct volume *v, const struct machine *primary, const struct uuid *pool_id);
/* Ends the seed if a restore could not be detected. */
void witnesses_check(void);

/* ---- the checkers ---- */

void progress_check(struct volume *v);
void candour_check(struct volume *v);
void candour_check_metastore(void);
/* Ends the faults, and returns when everything is verified and deleted. */
void recovery_check(void);

#endif
