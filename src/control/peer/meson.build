peer_deps = [record_dep, nvme_dep, nvme_host_dep]
peer_sources = files(
  'node_elsewhere.c',
  'peer_answer.c',
  'peer_ask.c',
  'peer_service.c',
  'primary_fitness.c',
  'reach.c',
  'reach_report.c',
)
peer_dep = declare_dependency(dependencies: peer_deps,
  link_with: static_library('peer', peer_sources, include_directories: inc, dependencies: peer_deps))

if fuzzing
  executable('reach_report_fuzz', 'reach_report_fuzz.c', dependencies: peer_dep, link_args: '-fsanitize=fuzzer')
  executable('peer_fuzz', 'peer_fuzz.c', '../../../tests/doubles/engine_testrt.c',
    dependencies: [peer_dep, replica_server_dep], link_args: '-fsanitize=fuzzer')
endif
