# A copy of a volume in a pool of this process.
replica_sources = files('replica_copy.c', 'replica_join.c', 'replica_local.c', 'replica_note.c')
replica_lib = static_library('replica', replica_sources, include_directories: inc, dependencies: [base_dep, rt_dep],
  override_options: busy)
replica_dep = declare_dependency(link_with: replica_lib, dependencies: [base_dep, rt_dep])
# With bugs to plant (oxbow-sim-mutants): never part of a product.
replica_mutants_dep = declare_dependency(
  link_with: static_library('replica_mutants', replica_sources, c_args: '-DOXBOW_MUTANTS', build_by_default: false,
    include_directories: inc, dependencies: [base_dep, rt_dep]),
  dependencies: [base_dep, rt_dep])

if fuzzing
  executable('replica_note_fuzz', 'replica_note_fuzz.c', dependencies: replica_dep, link_args: '-fsanitize=fuzzer')
endif

# The NVMe/TCP host.
nvme_host_lib = static_library('nvme_host',
  'nvme_host.c', 'nvme_host_auth.c', 'nvme_host_make.c', 'nvme_host_prove.c', 'nvme_host_queue.c', 'nvme_host_receive.c', 'nvme_host_state.c',
  include_directories: inc, dependencies: nvme_dep)
nvme_host_dep = declare_dependency(link_with: nvme_host_lib, dependencies: nvme_dep)

# Copies behind it, and what answers for them.
replica_remote_lib = static_library('replica_remote', 'peer_ask.c', 'replica_remote.c', include_directories: inc, dependencies: nvme_dep)
replica_remote_dep = declare_dependency(link_with: replica_remote_lib, dependencies: [nvme_host_dep])
replica_server_lib = static_library('replica_server', 'peer_answer.c', 'replica_server.c',
  include_directories: inc, dependencies: nvme_dep)
replica_server_dep = declare_dependency(link_with: replica_server_lib, dependencies: [replica_dep, nvme_dep])

nvme_target_double_dep = declare_dependency(
  link_with: static_library('nvme_target_double', 'nvme_target_double.c',
    include_directories: inc, dependencies: [nvme_dep, test_dep]),
  dependencies: [nvme_dep, test_dep])

test('regions', executable('regions_test', 'regions_test.c', dependencies: [rt_dep, test_dep]), suite: 'unit')
test('nvme_host', executable('nvme_host_test', 'nvme_host_test.c',
  dependencies: [nvme_host_dep, nvme_target_double_dep, engine_test_dep]), suite: 'unit', timeout: 120)

if fuzzing
  executable('nvme_host_auth_fuzz', 'nvme_host_auth_fuzz.c',
    dependencies: nvme_host_dep, link_args: '-fsanitize=fuzzer')
  executable('nvme_host_fuzz', 'nvme_host_fuzz.c',
    dependencies: [nvme_host_dep, engine_test_dep], link_args: '-fsanitize=fuzzer')
  executable('peer_fuzz', 'peer_fuzz.c', '../engine/engine_testrt.c',
    dependencies: replica_server_dep, link_args: '-fsanitize=fuzzer')
  executable('replica_server_fuzz', 'replica_server_fuzz.c', 'replica_double.c', '../engine/engine_testrt.c',
    dependencies: [replica_server_dep, store_dep], link_args: '-fsanitize=fuzzer')
endif
