/*
 * nodes_double.h: whole nodes on simulated machines, for tests: each with a pool on a disk, copies that others reach over the simulated network, a
 * client of one metastore in memory, and a manager.
 *
 *     struct sim_node *director = world_begin(seed, 3);
 *     fiber_spawn_big(sim_node_rt(director), "director", fn, NULL);     fn sets w.is_done
 *     world_end(director);
 *
 * Give clients aligned buffers: the store takes another way with others, and a seed's story would depend on addresses.
 *
 * One world at a time. What a killed process had in memory is left behind.
 */
#ifndef OXBOW_TESTS_NODES_DOUBLE_H
#define OXBOW_TESTS_NODES_DOUBLE_H

#include "control/manager/manager.h"
#include "control/meta/meta_memory.h"
#include "control/record/record.h"
#include "sim/sim.h"

#define MACHINES     5u
#define DISK_BYTES   (96 * MiB)
#define FAIL_OVER_NS (6 * NS_PER_S)
#define REPLACE_NS   (20 * NS_PER_S)

extern const char *const machine_names[MACHINES]; /* and those of their pools */

struct machine {
	struct sim_node *sim_node;
	struct rt *rt; /* NULL: no process runs */
	struct node *node;
	struct manager *manager;
	struct engines *engines;
	struct replica_server *copies;
	struct meta *meta; /* the process's client, or NULL */
	char *state;	   /* the list of pools, as saved */
	char *attached;	   /* which volumes clients have, as saved */
	char address[64];
	struct uuid boot_id;
	uint64_t restart_ns; /* 0: it runs */
	uint64_t changes;    /* by managers of processes that are gone */
	bool is_ready;
};

extern struct world {
	struct sim *sim;
	struct sim_node *server; /* of the metastore */
	struct meta_memory *store;
	struct machine machines[MACHINES];
	uint32_t machine_count;
	uint64_t seed, hash; /* hash: of all that happened, once it has ended */
	bool is_done, has_faults, disks_fail;
} w;

/* With this many machines, which run. Returns one more, which no daemon runs on. */
struct sim_node *world_begin(uint64_t seed, uint32_t machines);
/* Once w.is_done. */
void world_end(struct sim_node *director);
uint64_t world_chance(uint64_t below);

void machine_start(struct machine *m);
void machine_kill(struct machine *m, uint64_t for_ns);
void machine_power_cut(struct machine *m, uint64_t for_ns);
/* Those of the way to the metastore, as w.has_faults says. */
void machine_faults_set(struct machine *m);

#endif
