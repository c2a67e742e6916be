# Background work, and durable jobs.
runner_sources = files('job_pace.c', 'job_record.c', 'job_run.c', 'owned.c', 'paced_io.c', 'runner.c')
runner_dep = declare_dependency(dependencies: node_dep,
  link_with: static_library('runner', runner_sources, include_directories: inc, dependencies: node_dep))
if fuzzing
  executable('job_fuzz', 'job_fuzz.c', dependencies: runner_dep, link_args: '-fsanitize=fuzzer')
endif
