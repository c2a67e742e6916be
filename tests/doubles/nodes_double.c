/* nodes_double.c: see nodes_double.h. */
#include "nodes_double.h"

#include "base/test.h"

const char *const machine_names[MACHINES] = {"a", "b", "c", "d", "e"};

struct sim_node *world_begin(uint64_t seed, uint32_t machines)
{
	world_new(&(struct world_options){.seed = seed,
					  .machine_count = machines,
					  .disk_bytes = DISK_BYTES,
					  .fail_over_ns = FAIL_OVER_NS,
					  .replace_ns = REPLACE_NS});
	return w.host;
}

void world_end(struct sim_node *director)
{
	assert(director == w.host);
	if (sim_run(w.sim, &w.is_done, 3600 * NS_PER_S) != SIM_DONE)
		test_fail(__FILE__, __LINE__, "seed %llu: it did not end", (unsigned long long)w.seed);
	world_free();
}
