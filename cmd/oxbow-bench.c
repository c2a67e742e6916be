/* oxbow-bench.c: the load generator; see src/bench. */
#include "bench/bench_command.h"

int main(int argc, char **argv)
{
	return bench_command_run(argc, argv);
}
