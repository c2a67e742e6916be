/* bench_command.h: oxbow-bench around its load (bench_load.h): the options, finding the volumes, the report. */
#ifndef OXBOW_BENCH_BENCH_COMMAND_H
#define OXBOW_BENCH_BENCH_COMMAND_H

/* Returns the exit status. */
int bench_command_run(int argc, char **argv);

#endif
