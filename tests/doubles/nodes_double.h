/*
 * nodes_double.h: whole nodes on simulated machines (sim/nodes/nodes_world.h), with the settings that the tests share.
 *
 *     struct sim_node *director = world_begin(seed, 3);
 *     fiber_spawn_big(sim_node_rt(director), "director", fn, NULL);     fn sets w.is_done
 *     world_end(director);
 */
#ifndef OXBOW_TESTS_NODES_DOUBLE_H
#define OXBOW_TESTS_NODES_DOUBLE_H

#include "sim/nodes/nodes_world.h"

#define MACHINES     5u
#define DISK_BYTES   (96 * MiB)
#define FAIL_OVER_NS (6 * NS_PER_S)
#define REPLACE_NS   (20 * NS_PER_S)

extern const char *const machine_names[MACHINES]; /* and those of their pools */

/* With this many machines, which run. Returns one more, which no daemon runs on. */
struct sim_node *world_begin(uint64_t seed, uint32_t machines);
extern uint64_t world_limit_ns; /* of simulated time */
extern bool world_stores_crcs;	/* set before world_begin */
/* Runs until w.is_done. */
void world_end(struct sim_node *director);

/* ---- faults, as functions for sim_at(). Each takes a machine, and lasts for up to three times FAIL_OVER_NS ---- */

void kill_now(void *machine);
void power_cut_now(void *machine);
void pause_now(void *machine);
/* Runs `join` with the machine on every process, present and future, and from now on ends the faults whose time is up. */
void repairs_start(void (*join)(void *machine));

#endif
