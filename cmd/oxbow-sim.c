/* oxbow-sim: pools under a seed, crashed after every write, and clusters of them. See src/sim/pool/pool_run.h and cluster_run.h for what a run is. */
#include "sim/run/oxbow-sim.h"

int main(int argc, char **argv)
{
	options_parse(argc, argv);
	if (!seeds_prepare())
		return EXIT_DIED;
	if (options.mutants)
		return mutants_run();
	return seeds_run(true) ? EXIT_FINE : EXIT_FAILED;
}
