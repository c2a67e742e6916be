/*
 * nodes_private.h: the state of one seed of whole nodes, and its parts. All fibers but the pool filler run on w.host, which never fails.
 *
 *     nodes_run.c        the director: sets up, then injects faults and gives orders
 *     nodes_faults.c     what goes wrong, and the truth about it for the checkers
 *     nodes_operator.c   orders through the API
 *     nodes_viewer.c     requests that only read, at any moment
 *     nodes_path.c       a connection to a volume, by NBD or NVMe/TCP
 *     nodes_clients.c    reads and writes
 *     nodes_model.c      what was written and when: the data checker
 *     nodes_errors.c     which errors a fault explains
 *     nodes_progress.c   the Progress checker
 *     nodes_candour.c    the Candour checker
 *     nodes_blame.c      the checker of removals, and a busy writer
 *     nodes_witness.c    restores that cannot be detected
 *     nodes_recovery.c   what must hold once the faults have stopped, and the crash-loop detector
 *
 * Each other file is a `struct feature`, with its own orders, state and checker.
 */
#ifndef OXBOW_SIM_NODES_PRIVATE_H
#define OXBOW_SIM_NODES_PRIVATE_H

#include "base/liveness.h"
#include "base/log.h"
#include "control/js.h"
#include "data/replication/mirror.h"
#include "sim/nodes/nodes_run.h"
#include "sim/nodes/nodes_world.h"

#define NOTICE_NS    (4 * NS_PER_S) /* until a primary misses a machine: the next ping, and its timeout */
#define CANDOUR_NS   (5 * NS_PER_S)
#define AFTERMATH_NS (12 * NS_PER_S) /* for which a fault that has ended may still have effects */
#define TICK_NS	     (250 * NS_PER_MS)

/* A cell is a block that one client writes. Two share a cluster of the pool. */
#define CELLS	     64u
#define CELL_BYTES   4096u
#define CELL_STRIDE  (32 * KiB)
#define VOLUME_BYTES (CELLS * CELL_STRIDE)
#define CELL_WORDS   (CELL_BYTES / sizeof(uint64_t))
#define SECTOR_BYTES 512u
#define CELL_SECTORS (CELL_BYTES / SECTOR_BYTES)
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
	FAULT_STORAGE_CUT, /* from all other machines, and not from the metastore or the clients */
	FAULT_FIREWALL,	   /* nobody reaches its ports, and its own connections work */
	FAULT_SLOW_LINK,
	FAULT_SMALL_MESSAGES,
	FAULT_PACKET_LOSS,
	FAULT_HUNG_DISK,
	FAULT_SLOW_DISK,
	FAULT_FAILING_DISK,
	FAULT_FULL_POOL,
	FAULT_LINKS, /* only nodes_links.c begins it */
	FAULT_KINDS
};

/* From one machine to others, by bit. */
struct broken_links {
	uint64_t dropped, filtered; /* as by sim_net_cut and sim_net_filter */
	bool lacks_metastore;
};

/* The truth about one machine. It has at most one fault at a time. */
struct fault {
	enum fault_kind kind;
	struct machine *other;	   /* of FAULT_CUT */
	struct broken_links links; /* of FAULT_LINKS; else all zero */
	struct uuid pool_id;	   /* as last seen open */
	uint64_t since_ns, until_ns;
	uint64_t next_ns;	     /* of FAULT_CRASH_LOOP: the next kill or start */
	uint64_t sound_since_ns;     /* the last fault's effects had ended */
	uint64_t metastore_since_ns; /* the same for its link to the metastore */
	uint64_t reachable_since_ns; /* the same for those that keep other nodes from its pool, */
	uint64_t links_since_ns;     /* and those that impair its links and leave it the metastore */
	uint64_t cache_lost_ns;	     /* last; 0: never. Its replicas may rightly be thought to lack writes */
	uint64_t disk_failed_ns,
		filled_ns; /* when awaits_pool and pool_may_be_full() were last true; 0: never */
	uint64_t
		unhealthy_ns; /* when it last had a fault other than FAULT_CUT and FAULT_SLOW_LINK; 0: never */
	uint64_t cut_ns[WORLD_MACHINES_MAX]; /* the same for FAULT_CUT, by the other machine */
	bool awaits_pool;		     /* its disk failed, and the pool has not been open since */
	bool has_filler;		     /* its pool may be full */
	uint32_t fillers;		     /* created so far */
};

#define PATH_HOST_NQN "nqn.2026-11.dev.oxbow:host"

struct path {
	const char *host_nqn; /* [PATH_HOST_NQN] */
	struct machine *m;    /* NULL: closed */
	uint64_t starts, size_bytes;
	struct rt_conn *nbd;
	struct nvme_host *nvme;
	const struct volume *follows; /* a request is given up once that has another primary */
	bool stays; /* or, by NBD, only once this machine has a fault that keeps it from forwarding */
	uint64_t deadline_ns; /* or at this time, if it follows none */
	struct uuid token;    /* of the lease that it shows; nil: none */
	struct rt_timer timer;
};

struct client {
	struct volume *v;
	struct path path;
	uint64_t began_ns;	/* the request that has not succeeded yet; 0: there is none */
	uint64_t waiting_ns;	/* since then it has had no answer at all */
	uint64_t unadmitted_ns; /* when it last waited for a node that had no metastore to admit it */
	uint64_t counted_ns;	/* the waiting_ns to which the next belongs */
	uint64_t servable_ns;	/* how much of that wait its volume was servable, on whichever primary */
	uint64_t failed_ns;	/* its last error; 0: none */
	uint64_t wrote_ns;	/* when its last successful write began */
	int err;		/* its last answer */
	bool has_tried_other;	/* its last connection was to a node that is not the primary */
};

/* Moments are counted, not timed. */
struct period {
	uint64_t from, to;
};

/* A state of a volume: the version of each cell lies between these, and all of them are of one moment of the period. */
struct versions {
	uint32_t least[CELLS], most[CELLS];
	uint64_t found[CELLS]; /* stands for what a read has found there; 0: none has */
	struct period period;
};

/* Something to read that must hold a state of a volume. */
struct content {
	const char *what;
	struct uuid id;
	const char *snapshot; /* its name, if it is a snapshot of that volume */
};

/* The in-sync replicas under which a volume last served. */
struct latest_set {
	uint64_t epoch;
	uint32_t count;
	struct uuid pools[VIEW_REPLICAS_MAX];
	bool is_forgotten; /* the metastore has been restored, and may not know it */
	bool are_witnesses_removed, is_witness_ignored;
};

/* A volume's latest scrub before a removal, or rebuild of a new replica. */
struct verification {
	bool is_scrub;
	const struct machine *built;
	uint64_t ended_ns;	       /* 0: it goes on */
	const struct machine *leaving; /* its replica's removal was ordered in time */
};

struct volume {
	uint32_t index, wanted;
	struct uuid id;
	char name[16];
	struct machine *birthplace; /* of one that was created as a local volume */
	struct machine *last_primary;
	bool was_replicated;   /* a record of it has been seen */
	bool had_user_removal; /* the operator has asked for the removal of a replica */
	bool is_snapshot_busy;
	bool is_encrypted;
	/* Without a lease, clients by NBD and by NVMe count as two hosts. So only a shared volume is used by both. */
	enum { USED_BY_BOTH, USED_BY_NBD, USED_BY_NVME, USES } use;
	uint32_t lba_bytes;
	struct uuid token;	     /* of the lease that its clients show; nil: none */
	uint32_t written_generation; /* the latest of a token under which one of them has written */
	bool awaits_lease;     /* that token may have been revoked, and their host is asking for a new one */
	uint64_t size_bytes;   /* at least */
	struct versions head;  /* acknowledged, and sent */
	bool is_frozen[CELLS]; /* a write to it may still be under way on an old connection */
	struct period *writes
		[CELLS]; /* by version less one: from when it was first sent to when it was acknowledged */
	uint64_t acknowledged_ns[CELLS]; /* of the latest write */
	uint32_t last_cell;
	struct client clients[CLIENTS];
	struct waitq pausing;
	struct waitq overwritten; /* woken when a client begins an overwrite */
	uint64_t hurry_until_ns;

	struct uuid snapshot_id; /* nil: none is sure to exist */
	struct versions snapshot;

	/* nodes_progress.c */
	const struct machine *primary;
	uint64_t primary_starts, servable_since_ns;
	uint64_t served_ns; /* when a primary last served with no replica that may lack writes */
	bool is_failing_over;

	/* nodes_links.c */
	uint64_t way_since_ns;
	uint32_t link_moves;

	bool is_probed; /* nodes_candour.c */

	struct latest_set latest; /* nodes_witness.c */
	struct verification verification;
};

struct nodes_state {
	const struct nodes_spec *spec;
	struct nodes_report *report;
	struct volume *volumes;
	uint32_t volume_count;
	uint64_t disk_bytes;
	struct fault *faults;	/* by machine */
	uint64_t fault_changes; /* beginnings and ends */
	uint64_t disturbances;	/* faults, orders and restarts: the reasons that anything has to change */
	uint64_t engine_starts;
	uint64_t moves_at_will; /* of primaries, to a client or to spread them */
	uint64_t outage_since_ns, outage_until_ns, flaky_until_ns; /* of the metastore */
	uint64_t metastore_since_ns; /* it works, and calls that it lost have timed out */
	struct exposure *exposures;  /* nodes_errors.c */
	size_t exposure_count;
	uint64_t backup_revision;
	uint64_t moment;
	uint32_t features; /* that the seed has drawn, by bit */
	struct objects_memory *objects;
	bool was_restored, is_rate_limited;
	uint64_t bulk_until_ns; /* the busy writer has begun, and is done by then; else 0 */
	char wrong_blame[200];	/* nodes_blame.c: what it has seen in a fiber of a node */
	bool has_episode;	/* nodes_links.c: links are broken, or about to be */
	bool is_calm;		/* no more faults or orders */
	bool clients_stop, is_metastore_probed, has_failed;
	struct rt_group orders, clients;
};
extern struct nodes_state run;

/* NULL if all is well, or else what is not. It is asked again and again, and the seed fails if the answer stays. */
typedef const char *complaint_fn(void);

/* A part of the product that a seed may use. Add one to `features` in nodes_run.c. Only `order` is required. */
struct feature {
	const char *name;
	/* In every seed, before the nodes start. Resets its state. */
	void (*reset)(bool is_drawn);
	/* The volumes exist, and no client or fault has begun. */
	void (*begin)(void);
	/* Clients have begun, and no fault has. */
	void (*first_order)(void);
	/* In a fiber of its own, among faults and other orders. */
	void (*order)(struct volume *v);
	/* After the last step, for what needs a quiet cluster. It may still begin faults. */
	void (*last_order)(void);
	/* A node has logged this. Does not suspend. */
	void (*logged)(const struct log_event *event);
	/* The metastore has gone back to this revision. Does not suspend. */
	void (*metastore_restored)(uint64_t revision);
	/* The faults have stopped, and clients go on. Brings its work to an end. */
	complaint_fn *finish;
	/* The cluster has settled, and clients have stopped. Checks what it has made, and removes what would keep a volume from being deleted. */
	complaint_fn *verify;
};
extern const struct feature *const features[]; /* ends with NULL */
extern const struct feature feature_backups, feature_balance, feature_bulk, feature_clocks, feature_damage,
	feature_groups, feature_hosts, feature_ids, feature_keys, feature_leases, feature_links,
	feature_points, feature_primaries, feature_quorum, feature_restores, feature_space, feature_tokens,
	feature_trash;

/* Those that the seed has drawn. */
/* NOLINTBEGIN(bugprone-macro-parentheses): the argument is a name to declare */
#define features_for_each(f)                                                                                 \
	for (const struct feature *const *f = features; *f; f++)                                             \
		if (run.features >> (f - features) & 1)
/* NOLINTEND(bugprone-macro-parentheses) */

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
/* For a complaint_fn. Valid until the next call. */
OX_PRINTF(1, 2) const char *complaint(const char *format, ...);
/* The event must have it. */
const struct log_field *event_field(const struct log_event *event, const char *key);
/* The latest records that a running node has. NULL: none has any. Valid until the caller suspends. */
const struct facts *records(void);
struct machine *machine_of_pool(const struct uuid *pool_id);
struct machine *machine_named(const char *name);
/* As last recorded; of a local volume, its node. */
struct machine *primary_of(const struct volume *v);
/* The same of any volume. NULL: it is not on record. */
struct machine *machine_serving(const struct uuid *volume_id);
/* False: it runs no process, or its pool is not open. */
bool pool_works(const struct machine *m);
/* False: it runs no engine for that volume. */
bool engine_status(const struct machine *m, const struct uuid *volume_id, struct mirror_status *out);

/* ---- nodes_faults.c ---- */

/* Sets how power cuts tear the writes of a new machine. */
void fault_tears_set(const struct machine *m);
/* May suspend, to aim at a write. */
void fault_inject(void);
void metastore_outage(const char *what, uint64_t for_ns);
/* Does nothing if it has a fault already. */
void fault_begin(struct machine *m, enum fault_kind kind, uint64_t for_ns);
void fault_links_begin(struct machine *m, const struct broken_links *links, uint64_t for_ns);
uint64_t fault_duration_ns(void);
/* Cuts every link that a present fault covers, also to a machine that has joined since. */
void fault_links_cut(void);
/* Keeps faults up, and ends those whose time is over. */
void faults_tick(void);
bool faults_are_over(void);
const char *fault_name(enum fault_kind kind);
/* It has one, or had one within AFTERMATH_NS. */
bool has_had_fault(const struct machine *m);
/* Has its disk failed, or its pool been full, since then or shortly before? */
bool disk_has_failed_since(const struct machine *m, uint64_t since_ns);
bool pool_was_full_since(const struct machine *m, uint64_t since_ns);
/* Is the network between these two impaired? */
bool link_is_impaired(const struct machine *a, const struct machine *b);

/* ---- nodes_links.c ---- */

bool links_are_broken(void);
bool links_are_only_fault(void);
void links_check(struct volume *v);

/* ---- nodes_balance.c: in every seed ---- */

void balance_logged(const struct log_event *event);
/* Once the faults have stopped: asks for rebalancing, which must come to an end. */
complaint_fn balance_goes_on;

/* ---- nodes_space.c: in every seed ---- */

bool pools_are_being_filled(void);
bool pool_may_be_full(const struct machine *m);
/* A primary has logged "replica.offline". Does not suspend. */
void space_removed(const struct log_event *event);

/* ---- nodes_points.c ---- */

void points_process_begin(struct machine *m);
/* Once the target exists, and before any feature begins a fault. */
void points_begin(void);
/* What the target has at that point after a backup; 0: in the backup. False: that is gone or damaged. It ends the target's faults. */
bool points_state_get(const struct volume *v, const struct uuid *backup_id, uint64_t point_ms,
		      struct versions *out);

/* ---- nodes_tokens.c ---- */

void tokens_process_begin(struct machine *m);
void tokens_world_end(void);

/* ---- nodes_trash.c ---- */

void trash_empty(void);

/* ---- nodes_viewer.c ---- */

void viewer_main(void *arg);

/* ---- nodes_operator.c ---- */

/* On any running node. Returns the HTTP status, or 0. `reply` may be NULL; else it gets JSON to free, or NULL. */
OX_PRINTF(4, 5) int api(struct js **reply, const char *method, const char *body, const char *target, ...);
int api_on(struct machine *m, struct js **reply, const char *method, const char *body, const char *target);
/* The same for a route below the volume's, on its own node if it is local. */
int api_for(const struct volume *v, struct js **reply, const char *method, const char *body,
	    const char *rest);
/* Repeats it until it succeeds. The seed fails if that takes minutes. */
OX_PRINTF(3, 4) void api_insist(const char *method, const char *body, const char *target, ...);
const char *json_text(const struct js *object, const char *key); /* "" if it is missing */
/* One random order, in a fiber of its own. */
void order_give(void);
/* The same for one of the seed's features, if it has any. */
void feature_order_give(void);

/* ---- nodes_path.c ---- */

enum path_op { PATH_READ, PATH_WRITE, PATH_WRITE_FUA, PATH_FLUSH, PATH_TRIM };

/* Where a client looks for the volume. */
struct machine *path_target(const struct volume *v);
/* To a volume or snapshot. Set `token`, and `follows` or `deadline_ns`, first. Without an NBD export name, NVMe is used. False: it stays closed. */
bool path_open(struct path *p, struct machine *m, const struct uuid *id, const char *export_name);
/* One cell. OXE_CLOSED: the outcome is unknown, and the path is closed. */
int path_io(struct path *p, enum path_op op, uint32_t cell, void *block);
/* Only these sectors of the cell, and of `block`. */
int path_sectors_io(struct path *p, enum path_op op, uint32_t cell, void *block, uint32_t first,
		    uint32_t count);
/* Any range of the volume. */
int path_bytes_io(struct path *p, enum path_op op, uint64_t offset_bytes, void *data, uint32_t len_bytes);
void path_close(struct path *p);

/* ---- nodes_clients.c ---- */

void clients_start(struct volume *v);
/* Its clients write every few milliseconds, so that whatever is to capture one moment has writes to tell apart. */
void clients_hurry(struct volume *v, uint64_t for_ns);
/* Reads one in `stride` cells where `c` is served, and checks them with block_check(). False: it could not be read. */
bool content_check(const struct volume *v, const struct content *c, struct versions *expected,
		   uint32_t stride);
/* That for the volume's own snapshot_id. */
bool snapshot_check(struct volume *v, uint32_t stride);

/* ---- nodes_model.c ---- */

/* Which cell that client of a volume uses next. */
uint32_t cell_draw(uint32_t client);
/* Each of its versions has bytes of its own in every sector. */
bool cell_has_distinct_versions(uint32_t cell);
/* The sector that the cell's latest version appends to a log block. 0: it changes more. */
uint32_t cell_appended_sector(const struct volume *v, uint32_t cell);
void block_fill(uint64_t *block, const struct volume *v, uint32_t cell, uint32_t version);
/* The version of that cell whose first sector this is. 0: none. */
uint32_t sector_version(const uint64_t *sector, const struct volume *v, uint32_t cell);
/* Fills the block with the cell's next version. */
void write_begin(struct volume *v, uint32_t cell, uint64_t *block);
void write_acknowledged(struct volume *v, uint32_t cell);
/* What a snapshot that is asked for now may hold. It stays open to later writes until versions_end(), which may be repeated. */
struct versions versions_begin(const struct volume *v);
void versions_end(const struct volume *v, struct versions *versions);
/* A block that a client read from the head, having begun when `least` was acknowledged. */
void head_block_check(const uint64_t *block, const struct volume *v, uint32_t cell, uint32_t least);
/* A block of something that no longer changes. Narrows `expected` to what was found. */
void block_check(const uint64_t *block, const struct volume *v, const char *what, uint32_t cell,
		 struct versions *expected);

/* ---- what features ask of each other ---- */

/* nodes_keys.c: as in struct world_options. */
void key_file_load(void *machine, bool is_urgent, struct keyring *out, char *words);

/* nodes_damage.c: may a read of that cell fail, in the volume or its snapshots (`is_own`), or in a clone or restore of it? */
bool damage_explains_error(const struct volume *v, uint32_t cell, uint32_t least, uint32_t most, bool is_own);
/* Did that version rot on every replica, after a crash within V19's 200 ms of its commit, and did the product report that? */
bool damage_has_reverted(const struct volume *v, uint32_t cell, uint32_t version);
/* Has any block of it been damaged? */
bool damage_has_hit(const struct volume *v);
/* An entry of the problems that `oxbow status` lists. */
bool damage_explains_problem(const struct js *problem);

/* nodes_blame.c: is the busy writer at work, with a replica in that pool? */
bool bulk_writes_to(const struct uuid *pool_id);
bool is_bulk(const struct uuid *volume_id);

/* nodes_backups.c */
struct backup {
	const struct volume *v;
	struct uuid id;
	struct versions versions;
	uint64_t asked_ns;
	bool may_be_damaged;  /* the target has lost a pack of its volume since then */
	uint64_t done_moment; /* when its job was seen to be done; 0: it was not */
};
/* The checker's own handle of the target, until backups_close(). */
struct target *backups_target(void);
void backups_close(void);
/* Makes one, and waits a while for it. NULL: it is not done yet. */
struct backup *backup_make(struct volume *v);
/* NULL: there is none. */
struct backup *backup_by_id(const struct uuid *id);
struct backup *backup_latest_done(const struct volume *v);
enum job_state { JOB_IS_UNKNOWN, JOB_IS_ABSENT, JOB_IS_ACTIVE, JOB_IS_DONE, JOB_HAS_FAILED };
/* Asks until the job that makes or restores `b` has ended, for at most `for_ns`. The seed fails if the job has failed, and no fault since `asked_ns` explains that.
 * `job` may be NULL; else it gets JSON to free, or NULL. */
enum job_state job_await(const struct uuid *id, const struct backup *b, uint64_t asked_ns, uint64_t for_ns,
			 struct js **job);

/* ---- nodes_witness.c: none suspends ---- */

/* Could that primary not reach the pool on `m` just now, or not have noticed yet that it can? */
bool was_unreachable(const struct machine *primary, const struct machine *m);
/* Whenever the set may have changed. */
void witnesses_note(struct volume *v);
/* That primary has removed the replica in this pool from its set. */
void witnesses_removed(struct volume *v, const struct machine *primary, const struct uuid *pool_id);
/* Ends the seed if a restore could not be detected. */
void witnesses_check(void);

/* nodes_primaries.c: ends the client that it keeps on the volume of that name, if there is one. */
void roamer_client_disconnect(const char *name);

/* ---- the checkers ---- */

/* At every tick, for the next function. */
void errors_note(void);
/* May a request to this volume, or a job on it, that began then fail so? */
bool fault_explains_error(const struct uuid *volume_id, int err, uint64_t since_ns);
void progress_check(struct volume *v);
/* Does an invariant, or back-pressure, make the requests of this engine wait? */
bool progress_is_excused(const struct mirror_status *s);
/* Is that in-sync replica of the recorded set known to have every write? `s` is the primary's, or all zero. */
bool replica_is_usable(const struct volume *v, const struct fact_view *view, const struct mirror_status *s,
		       uint32_t index);
/* Its replicas work. */
bool machine_is_sound(const struct machine *m);
/* V22, V23 (nodes_quorum.c): do enough in-sync replicas work for `server` to serve the volume? `s` is its present primary's, or all zero. */
bool quorum_is_met(const struct volume *v, const struct machine *server, const struct mirror_status *s,
		   bool has_metastore);
/* Fails the seed unless each stopped volume in that answer to GET /v1/health/cluster is in a critical condition. */
void conditions_check_stopped(const struct js *status);
void candour_check(struct volume *v);
void candour_check_metastore(void);
/* That primary has logged "replica.offline". Does not suspend. */
void blame_removed(const struct machine *primary, const struct log_event *event);
/* That node has given a volume another primary. Does not suspend. */
void blame_moved(const struct machine *mover, const struct log_event *event);
void blame_check(void);
/* Ends the faults, and returns when everything is verified and deleted. */
void recovery_check(void);

#endif
