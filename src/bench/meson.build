bench_sources = files(
  'bench_command.c',
  'bench_load.c',
)
