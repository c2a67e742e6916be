/*
 * context.h: what every folder of a node starts from: its options, errors as sentences, and the signals by which a lower
 * folder wakes a higher one without calling it. control/node/node.h has the order of the folders.
 */
#ifndef OXBOW_CONTROL_CONTEXT_CONTEXT_H
#define OXBOW_CONTROL_CONTEXT_CONTEXT_H

#include "base/uuid.h"
#include "rt/rt.h"

#define NODE_PATH_MAX	   256 /* with the NUL, as in struct rt_disk_info */
#define NODE_ADDRESSES_MAX 16
#define NODE_NQN_SIZE	   256 /* with the NUL */

#define NODE_NAME_SIZE 128

struct engines;
struct keyring;
struct meta;
struct node_cluster_platform;
struct node_managed_etcd;
struct node;
struct replica_door;
struct text;

/* Why a call failed, for a person: what happened, and what to do next. */
struct node_why {
	char message[480];
	char hint[256];		  /* "" if there is no advice */
	struct uuid elsewhere_id; /* the node that can do it, if it is another; else nil */
	bool is_conflict; /* a record was changed between reading and writing it, so the call can be made again */
	bool advises_repeat; /* the hint tells the user to repeat the command */
	const char
		*reason; /* static, CamelCase: what programs decide by, often a node_condition's; or NULL */
};

struct node_process {
	uint64_t resident_bytes, virtual_bytes, cpu_ns, start_wall_ns;
	uint32_t open_files, threads;
	const char *io_backend, *io_backend_reason; /* live as long as the node; NULL in the simulator */
};

#define NODE_CERTIFICATES_MAX 8

/* A certificate that this daemon depends on. */
struct node_certificate {
	const char *use;	  /* static: "api", "etcd-client" ... */
	uint64_t expires_wall_ns; /* the earliest, if there are several */
	bool reload_failed; /* its files have changed and cannot be used, so the old one is still in use */
};

/* What the host knows of a path without opening it. */
struct node_disk {
	bool exists;		  /* as a block device */
	bool has_kernel_name;	  /* as /dev/sdb, which may be another disk after the next boot */
	bool is_volume;		  /* an attached volume, or built on one: reading it may hang */
	bool is_write_through;	  /* it has no volatile cache */
	char link[NODE_PATH_MAX]; /* a name that follows the disk; "": it has none */
};

/* The file system of the data directory. */
struct node_system_disk {
	uint64_t total_bytes, free_bytes;   /* total 0: not known */
	uint64_t total_inodes, free_inodes; /* total 0: it has no limit */
};

/* The whole machine's, over the last seconds. Zeroed memory: nothing is known. */
struct node_load {
	bool has_cpu_percent, has_network;
	uint64_t cpu_count, cpu_percent; /* 100: all CPUs are busy */
	uint64_t memory_bytes, memory_available_bytes;
	uint64_t received_bytes_per_s, sent_bytes_per_s;
};

/* What the node needs of the host beside rt: a place for its list, and a look around. Supplied by cmd/, or by a test. All
 * may suspend. */
struct node_platform {
	void *ctx;
	/* The saved text, to be free()d. OXE_NOENT if nothing was ever saved. */
	int (*state_load)(void *ctx, char **text);
	/* Replace it atomically and durably. */
	int (*state_save)(void *ctx, const char *text);
	/* Paths that may hold pools, beside the known ones, to be free()d each and as a whole. */
	size_t (*paths_scan)(void *ctx, char ***paths);
	/* NULL: disks keep their names. */
	void (*disk_look)(const char *path, struct node_disk *out);
	/* As paths_scan: the disks that may have had this kernel name before. None is a volume. */
	size_t (*disks_like)(const char *path, char ***paths);
	/* Measures how long a read at a random place takes, if that is as slow as on a hard disk. 0: it is not, or cannot be told. May be NULL. */
	uint64_t (*disk_slow_seek_ns)(const char *path);
	/* As it was a moment ago. Does not suspend. NULL: it is not known. */
	struct node_system_disk (*system_disk)(void);
	struct node_load (*load)(void); /* likewise */
	void (*process_stats)(void *ctx, struct node_process *out);
	/* Make clients that hold this pool's volumes go away, so that a failed pool can be closed; NULL: nobody can. */
	void (*pool_evict)(void *ctx, const char *pool_name);
	/* Volumes came, went, or changed; NULL: nobody wants to know. Must not suspend. */
	void (*volumes_changed)(void *ctx);
	/* Who may connect to this volume changed; NULL: nobody wants to know. May suspend. */
	void (*access_changed)(void *ctx, const struct uuid *volume_id);
	/* Clients of this volume are to go away: it is served elsewhere, or not at all, from now on. NULL: nobody can. */
	void (*volume_evict)(void *ctx, const struct uuid *volume_id);
	/* Nobody elsewhere uses this pool's copies any more when it returns; NULL: nobody ever does. May suspend. */
	void (*copies_evict)(void *ctx, const struct uuid *pool_id);
	/* The metastore; `words`, of NODE_WORDS_SIZE bytes, say what is wrong with it. NULL: there is none, and no mirrored volume. */
	int (*meta_open)(void *ctx, struct meta **out, char *words);
	void (*meta_close)(void *ctx, struct meta *m);
	/* While it is closed: has another node finished the move in which the last meta_open failed? May be NULL. Suspends. */
	bool (*meta_move_has_ended)(void *ctx);
	/* What is wrong with it now, in NODE_WORDS_SIZE bytes; "": nothing that is known. NULL: it never says. Does not suspend. */
	void (*meta_say)(void *ctx, const struct meta *m, char *words);
	/* As state_load and state_save, for which volumes clients have (node_attached.c); it need not survive a power cut. NULL: it is not kept. */
	int (*attached_load)(void *ctx, char **text);
	int (*attached_save)(void *ctx, const char *text);
	/* As state_load and state_save, for the leases of the volumes served here. NULL: only the metastore has them. */
	int (*leases_load)(void *ctx, char **text);
	int (*leases_save)(void *ctx, const char *text);
	/* A number that tells this process from earlier ones with its pid in this boot; 0: there is no such process. Suspends. NULL: none is known. */
#define NODE_PROCESS_UNKNOWN ((uint64_t)INT64_MAX) /* the most that JSON holds */
	uint64_t (*process_started)(void *ctx, uint32_t pid);
	/* Returns how many. NULL: there are none. Does not suspend, and needs a big stack. */
	size_t (*certificates)(struct node_certificate out[NODE_CERTIFICATES_MAX]);
	/* Adds the master keys to `out`; `words`, of NODE_WORDS_SIZE bytes, say which source cannot be read. Unless it is urgent, slow sources need not
	 * be asked each time. NULL: there are none. */
	void (*master_keys_load)(void *ctx, bool is_urgent, struct keyring *out, char *words);
	const struct node_cluster_platform *cluster; /* NULL: there is none to be in */
	/* Names the lock that this process holds on its data directory, uniquely within one boot. NULL: unknown. */
	const char *data_dir_lock;
	/* The data directory was copied or restored since the last start. Then `neighbours_scan` is called: as paths_scan, with
	 * the files in the data directory and beside the `known` paths added. */
	bool data_dir_was_copied;
	size_t (*neighbours_scan)(void *ctx, char *const *known, size_t known_count, char ***paths);
};
#define NODE_WORDS_SIZE 256

struct node_options {
	struct rt *rt;
	struct engines *engines;
	struct node_platform platform;
	uint64_t cache_bytes;	      /* for each pool's metadata; 0: the store's default */
	uint64_t cache_reserve_bytes; /* that all pools share beyond it (pool_cache.h) */
	bool no_discard;	      /* as in struct pool_options */
	bool stores_crcs;	      /* likewise, for the simulator */
	/* The wait for a replacement is short. It begins when a replica leaves the set, so no dormant engine may put that off. */
	bool replaces_soon;
	const char *name;    /* of this node, for people; NULL: its id */
	struct uuid boot_id; /* of this machine since it was switched on: replica.h */
	bool meta_is_shared; /* by several nodes: each shows the others that it lives */
	const char *
		zone; /* where it stands, for copies to be spread; NULL: apart from all others. Stays the caller's */
	const char *default_zone; /* without `zone`, until another is assigned. Stays the caller's */
	/* How long a node may give no sign of life until others serve its volumes, the same on all [20 s]; from 2 s. */
	uint64_t fail_over_ns;
	const char *
		cluster_secret; /* what nodes prove to each other for copies; NULL: none. Stays the caller's */
	const char *
		advertised_address; /* "tcp:IP:PORT" for other nodes and hosts; NULL: the first NVMe listener's */
	bool cluster_tls;	    /* other nodes are asked through TLS, where there is a secret */
	/* For how long a copy elsewhere may be silent until it counts as lost, and one that is lost is then waited for. 0: as
	 * replica_remote.h and mirror.h have it. */
	uint64_t copy_timeout_ns, copy_grace_ns;
	uint32_t turns_max; /* [64] volumes that run at once in each of the engines' queues (mirror.h) */
	uint32_t
		engines_skew_max; /* [8] more engines than on another reactor, before new ones leave their pool's */
	uint32_t volumes_max, replicas_max, connections_max; /* record/node_bounds.h; 0: no bound */
};

struct node_condition {
	const char *reason; /* static, CamelCase: what programs match */
	char message[480], hint[256];
	uint64_t since_wall_ns;
	size_t command_at; /* of a hint that condition_advise() has made, where its command begins; else 0 */
};
/* Sets the hint to "ADVICE: COMMAND". It is empty if that does not fit: a command that is cut off could name another object. */
void condition_advise(struct node_condition *c, const char *advice, const char *command_format, ...)
	OX_PRINTF(3, 4);

/* ---- node_context.c ------------------------------------------------------------------------------------ */

/* A node with none of the folders' state yet. */
struct node *node_context_new(const struct node_options *options);
void node_context_free(struct node *n);
struct rt *node_rt(const struct node *n);
const struct uuid *node_id(const struct node *n);
size_t node_certificates(const struct node *n, struct node_certificate out[NODE_CERTIFICATES_MAX]);
void node_process_stats(struct node *n, struct node_process *out);
struct node_system_disk node_system_disk(const struct node *n);
struct node_load node_load(const struct node *n);
/* How far that time is from now. It stands for an age, because a time in the future came from a wrong clock, and must not be waited for. */
uint64_t node_wall_distance_ns(const struct node *n, uint64_t wall_ns);

/* What is found in a walk, to be looked at after it. The ids are the caller's to free. */
struct id_list {
	struct uuid *ids;
	size_t count, room;
};
void id_push(struct id_list *l, const struct uuid *id);

/* The field of an event that 'oxbow status' repeats until the daemon restarts. */
#define F_NOTICE F_STR("kind", "status-notice")

/* ---- the cluster, as the daemon knows it --------------------------------------------------------------- */

#define NODE_CLUSTER_MEMBERS_MAX 9

struct node_cluster_member { /* of the etcd */
	const char *endpoint;
	bool answers, is_leader;
	const char *words; /* why it does not */
	bool is_local;	   /* it ran on this machine when it last answered */
};

struct node_cluster {
	struct uuid id;	     /* nil: none, or an etcd that --metastore names */
	const char *name;    /* "" */
	const char *refusal; /* why it did not come to the last one it was told to; "" */
	bool has_etcd, is_kubernetes;
	struct node_cluster_member members[NODE_CLUSTER_MEMBERS_MAX];
	size_t member_count;
};

/* What the daemon does for this; `words` are of NODE_WORDS_SIZE bytes. */
struct node_cluster_platform {
	/* Has the store behind `m` go to the cluster of a ticket, which happens when the store is opened next. *id becomes the cluster's. */
	int (*join)(struct meta *m, const char *ticket, bool is_new, struct uuid *id, char *words);
	/* For a node that is in a cluster: takes the etcd endpoints and certificates of a ticket, from the next opening of the store on. */
	int (*renew)(const char *ticket, bool is_new, bool *has_changed, char *words);
	/* The next store is this node's own again, and empty. */
	int (*leave)(char *words);
	void (*look)(struct node_cluster *out);
	void (*confirm)(void);
	char *(*ticket)(void);	     /* NULL: there is none */
	const char *(*secret)(void); /* that nodes prove to each other for copies; NULL: none */
	const struct node_managed_etcd
		*managed; /* control/cluster/cluster.h; NULL: it cannot manage an etcd */
};

/* False: this daemon can be in none. */
bool node_cluster_look(const struct node *n, struct node_cluster *out);
/* Afterwards, each member that node_cluster_look shows as answering has done so during this call. Suspends. */
void node_cluster_confirm(const struct node *n);
/* What nodes prove to each other for copies; NULL: nothing. */
const char *node_cluster_secret(const struct node *n);

/* ---- node_signals.c ------------------------------------------------------------------------------------ */

struct node_hold {
	struct list link;
	char name[32];
	struct node_condition condition;
};

struct lease;

/* Adds a change that no API call has made to the audit trail. Suspends briefly. */
typedef void node_audit_fn(void *ctx, const struct uuid *volume_id, const char *volume_name, const char *who,
			   const char *what);
void node_audit_set(struct node *n, node_audit_fn *fn, void *ctx);

struct node_signals {
	struct list holds; /* of node_hold */
	struct waitq ready_changed;
	struct waitq register_kick; /* wakes the registrar (control/cluster) */
	uint64_t register_kicks;
	uint64_t
		local_changes; /* of pools, volumes and keys: whoever has seen this count need not walk them again */
	struct waitq reap_changed; /* wakes the reaper (control/pool) */
	uint64_t reap_kicks;
	uint64_t volume_changes; /* news for control/runner */
	/* Set by control/access once it has block devices to resize; else NULL. */
	void (*volume_grown)(struct node *n, const struct uuid *volume_id);
	bool (*has_block_device)(struct node *n, const struct uuid *volume_id);
	/* Set by control/access: the lease that this node enforces, and one that a replica has kept. Neither suspends, and the first changes nothing. */
	void (*lease_get)(const struct node *n, const struct uuid *volume_id, struct lease *out);
	void (*lease_learn)(struct node *n, const struct uuid *volume_id, const struct lease *kept);
	node_audit_fn *audit; /* NULL: there is no audit trail */
	void *audit_ctx;
};

/* A part of the daemon that is not up (a listener, the pool asked for at start) holds back readiness under its own name
 * until released. Set again to change the reason. Does not suspend. */
void node_hold(struct node *n, const char *name, const char *reason, const char *message, const char *hint);
void node_release(struct node *n, const char *name);
void node_ready_check(struct node *n);	   /* something changed: wake who waits for readiness */
void node_volumes_changed(struct node *n); /* tell the platform */
void node_register_kick(struct node *n);   /* a pool was opened, or an address stands */
void reaper_kick(struct node *n);
/* May suspend. */
void node_volume_grown(struct node *n, const struct uuid *volume_id);
/* Keeps the time at which the condition began while the reason stays the same. */
void condition_fill(struct node *n, struct node_condition *c, const char *reason, const char *message,
		    const char *hint);

/* ---- node_why.c ---------------------------------------------------------------------------------------- */

/* Fill `why` and return `err`. The hint is the general one for the error (may be ""). */
int why_set(struct node_why *why, int err, const char *format, ...) OX_PRINTF(3, 4);
/* Another one, in its place. */
void why_hint(struct node_why *why, const char *format, ...) OX_PRINTF(2, 3);
/* As why_set: "<what>: <sentence of err>". */
int why_failed(struct node_why *why, int err, const char *format, ...) OX_PRINTF(3, 4);
/* The same of a file on the host, where no space is not the pool's. */
int why_file_failed(struct node_why *why, int err, const char *format, ...) OX_PRINTF(3, 4);

#endif
