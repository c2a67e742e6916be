/* sim_load.h: how busy a simulated node's reactors are, which decides whether they have helpers (rt/helpers.h). */
#ifndef OXBOW_SIM_SIM_LOAD_H
#define OXBOW_SIM_SIM_LOAD_H

#include "sim/sim.h"

/* The tests keep smaller seeds, and some of those dates, for what they do without helpers. */
static inline bool sim_seed_has_helpers(uint64_t seed)
{
	return seed >= 10'000'000 && !(seed >= 20270104'000000 && seed < 20270109'100000);
}

/* Before the node's start. Its reactors that run fibers are busy most of the time, as the seed says. In most of its processes, no work is
 * too small for a helper. */
void sim_node_make_busy(struct sim_node *node);
/* How often fibers of any node have gone to a helper. */
uint64_t sim_helps(const struct sim *sim);

#endif
