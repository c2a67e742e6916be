# Scrubs, and what follows from them for pools.
scrub_deps = [runner_dep]
scrub_dep = declare_dependency(dependencies: scrub_deps,
  link_with: static_library('scrub', 'scrub_job.c', 'scrub_local.c', 'scrub_pools.c', 'scrub_record.c', 'scrub_run.c', 'scrubber.c',
    include_directories: inc, dependencies: scrub_deps))

test('scrub_record', executable('scrub_record_test', 'scrub_record_test.c', dependencies: [test_dep, scrub_dep]), suite: 'unit')
if fuzzing
  executable('scrub_record_fuzz', 'scrub_record_fuzz.c', dependencies: scrub_dep, link_args: '-fsanitize=fuzzer')
endif
