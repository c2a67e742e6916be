sim_run_sources = files(
  'sim_heap.c',
  'sim_hints.c',
  'sim_mutants.c',
  'sim_options.c',
  'sim_seeds.c',
  'sim_wire.c',
)
