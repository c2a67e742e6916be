/*
 * nodes_world.h: whole nodes on simulated machines. Each runs what oxbowd runs, but for HTTP, TLS and ublk: the API, a manager, keepers, the NVMe/TCP
 * target, the NBD server, mirrors, and a pool on /dev/sda. They share one metastore in memory.
 *
 *     world_new(&(struct world_options){.seed = 1, .machine_count = 3});
 *     fiber_spawn_big(sim_node_rt(w.host), "director", fn, NULL);     fn sets w.is_done
 *     sim_run(w.sim, &w.is_done, deadline_ns);
 *     world_free();
 *
 * There is one world at a time. A killed process leaves its memory behind. Give engines aligned buffers: the store takes another path with
 * others, and a run would depend on addresses.
 */
#ifndef OXBOW_SIM_NODES_WORLD_H
#define OXBOW_SIM_NODES_WORLD_H

#include "control/api/api.h"
#include "control/meta/meta_memory.h"
#include "control/peer/peer.h"
#include "control/record/record.h"
#include "data/replica/service/service_pair.h"
#include "sim/sim.h"

#define WORLD_MACHINES_MAX 250u
#define WORLD_DISK_PATH	   "/dev/sda"
#define WORLD_NBD_PORT	   10809

struct machine;

struct world_options { /* 0 means the product's default */
	uint64_t seed;
	uint32_t machine_count;
	uint64_t disk_bytes; /* [96 MiB] */
	const char
		*pool_path; /* [WORLD_DISK_PATH, which the faults need]; outside /dev it is a sparse file */
	uint64_t fail_over_ns, replace_ns, cache_bytes;
	bool stores_crcs; /* as in struct pool_options */
	uint64_t seek_ns; /* that a node measures, as on a hard disk. It makes no disk slow */
	bool is_plain;	  /* each process has one data reactor and the usual queues, instead of varied ones */
	/* With it, nodes also run backup jobs, scrubs and the cleanup of group snapshots, and move primaries at will. */
	struct objects_factory *objects;
	/* As in struct node_platform; `ctx` is the machine. */
	void (*master_keys_load)(void *ctx, bool is_urgent, struct keyring *out, char *words);
	void (*process_begin)(struct machine *m); /* in each new process, once its node has started */
};

struct machine {
	char name[12]; /* "a" to "z", then "n26" and so on; also its pool's */
	char address[64];
	struct sim_node *sim_node;
	struct uuid boot_id;
	struct meta_memory *own_store;	 /* NULL: it uses the world's */
	char *state, *attached, *leases; /* the files in its data directory */
	uint64_t starts;		 /* of its process */
	uint64_t ended_ns;		 /* of its last process */
	uint64_t restart_ns;		 /* as given when its process was ended; 0: it runs */
	uint64_t changes;		 /* by the managers of earlier processes */
	bool was_shut_down;		 /* its last process recorded a clean shutdown */

	struct rt *rt; /* NULL: no process runs, and what follows is invalid */
	struct events *events;
	struct engines *engines;
	struct node *node;
	struct manager *manager;
	struct api *api;
	struct nbd_server *nbd;
	struct nvmf_server *nvmf;
	struct replica_server *copies;
	struct peer_server peers;
	struct service_pair services, node_services;
	struct meta *meta; /* the client without its guard, or NULL */
	uint64_t revision_told;
	bool is_ready;

	bool is_cut_from_metastore; /* takes effect with machine_faults_set() */
};

struct world {
	struct world_options options;
	struct sim *sim;
	struct sim_node *server; /* of the metastore */
	struct sim_node *host;	 /* for clients and operators; it runs no daemon */
	struct meta_memory *store;
	struct machine machines[WORLD_MACHINES_MAX];
	uint32_t machine_count;
	struct machine other; /* see world_other_start() */
	uint64_t seed;
	bool is_done;
	bool has_faults; /* calls to the metastore are sometimes refused, lost or late */
};
extern struct world w;

/* NOLINTNEXTLINE(bugprone-macro-parentheses): the argument is a name to declare */
#define machines_for_each(m) for (struct machine *m = w.machines; m < w.machines + w.machine_count; m++)

/* Starts every machine. */
void world_new(const struct world_options *options);
/* Starts one more machine, which joins the cluster. Not together with w.other. */
struct machine *world_machine_add(void);
/* Starts w.other, a second cluster of one machine. It has a metastore of its own and the same backup targets, and machines_for_each leaves it out. */
void world_other_start(void);
void world_free(void);
uint64_t world_chance(uint64_t below);

void machine_start(struct machine *m);
/* These do nothing if no process runs. `for_ns` only sets restart_ns: the caller starts the machine again. Not from a fiber of that machine. */
void machine_kill(struct machine *m, uint64_t for_ns);
void machine_power_cut(struct machine *m, uint64_t for_ns);
/* SIGTERM, then power off. Returns at once; the process ends within seconds. */
void machine_shut_down(struct machine *m);
/* Applies w.has_faults and is_cut_from_metastore. */
void machine_faults_set(struct machine *m);

/* ---- the API, from a fiber of w.host ---- */

struct world_call;

/* As an administrator, on a machine whose process runs. `body` may be NULL. Does not suspend. */
struct world_call *world_call_begin(struct machine *m, const char *method, const char *target,
				    const char *body);
/* Frees the call, and returns the HTTP status: 0 if the process ended or the deadline passed. `reply` may be NULL; else it gets text to free(). */
int world_call_end(struct world_call *call, uint64_t deadline_ns, char **reply);

#endif
