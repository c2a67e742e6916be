/* nodes_double.c: see nodes_double.h. */
#include "nodes_double.h"

#include "base/test.h"

const char *const machine_names[MACHINES] = {"a", "b", "c", "d", "e"};

static struct {
	uint64_t paused_until_ns[MACHINES];
	void (*join)(void *machine);
} faults;

bool world_stores_crcs;

struct sim_node *world_begin(uint64_t seed, uint32_t machines)
{
	memset(&faults, 0, sizeof(faults));
	world_new(&(struct world_options){.seed = seed,
					  .machine_count = machines,
					  .disk_bytes = DISK_BYTES,
					  .stores_crcs = world_stores_crcs,
					  .fail_over_ns = FAIL_OVER_NS,
					  .replace_ns = REPLACE_NS});
	return w.host;
}

uint64_t world_limit_ns = 3600 * NS_PER_S;

void world_end(struct sim_node *director)
{
	assert(director == w.host);
	if (sim_run(w.sim, &w.is_done, world_limit_ns) != SIM_DONE)
		test_fail(__FILE__, __LINE__, "seed %llu: it did not end", (unsigned long long)w.seed);
	world_free();
}

/* ---- faults ---- */

void kill_now(void *machine)
{
	machine_kill(machine, world_chance(3 * FAIL_OVER_NS));
}

void power_cut_now(void *machine)
{
	machine_power_cut(machine, world_chance(3 * FAIL_OVER_NS));
}

void pause_now(void *machine)
{
	struct machine *m = machine;
	if (m->rt)
		sim_node_pause(m->sim_node);
	faults.paused_until_ns[m - w.machines] = sim_now_ns(w.sim) + world_chance(3 * FAIL_OVER_NS);
}

static void resume_now(void *sim_node)
{
	sim_node_resume(sim_node);
}

static void repair_main(void *arg)
{
	(void)arg;
	for (;; fiber_sleep(NS_PER_S / 4)) {
		const uint64_t now_ns = sim_now_ns(w.sim);
		machines_for_each (m) {
			if (!m->rt && m->restart_ns <= now_ns) {
				machine_start(m);
				fiber_spawn_big(m->rt, "join", faults.join, m);
			}
			if (sim_node_is_paused(m->sim_node) &&
			    faults.paused_until_ns[m - w.machines] <= now_ns)
				sim_at(w.sim, now_ns, resume_now, m->sim_node);
			machine_faults_set(m);
		}
	}
}

void repairs_start(void (*join)(void *machine))
{
	assert(w.machine_count <= MACHINES);
	faults.join = join;
	machines_for_each (m)
		fiber_spawn_big(m->rt, "join", join, m);
	fiber_spawn(rt_current(), "repair", repair_main, NULL);
}
