# A copy of a volume in a pool of this process.
replica_sources = files('replica_copy.c', 'replica_join.c', 'replica_list.c', 'replica_local.c', 'replica_note.c', 'replica_shutdown.c')
replica_lib = static_library('replica', replica_sources, include_directories: inc, c_args: lto, dependencies: [base_dep, rt_dep],
  override_options: busy)
replica_dep = declare_dependency(link_with: replica_lib, dependencies: [base_dep, rt_dep])
# With bugs to plant (oxbow-sim-mutants): never part of a product.
replica_mutants_dep = declare_dependency(
  link_with: static_library('replica_mutants', plant.process(replica_sources), c_args: '-DOXBOW_MUTANTS', build_by_default: false,
    include_directories: inc, dependencies: [base_dep, rt_dep]),
  dependencies: [base_dep, rt_dep])

if fuzzing
  executable('replica_note_fuzz', 'replica_note_fuzz.c', dependencies: replica_dep, link_args: '-fsanitize=fuzzer')
endif

# Replicas on other nodes, and the server that answers for them.
channel_dep = declare_dependency(dependencies: nvme_dep,
  link_with: static_library('channel', 'channel_sender.c', include_directories: inc, c_args: lto, dependencies: nvme_dep))
replica_remote_lib = static_library('replica_remote', 'channel_client.c', 'replica_remote.c', 'way.c', include_directories: inc, c_args: lto,
  dependencies: nvme_dep)
replica_remote_dep = declare_dependency(link_with: replica_remote_lib, dependencies: [channel_dep, nvme_host_dep])
replica_server_lib = static_library('replica_server', 'channel_server.c', 'replica_server.c',
  include_directories: inc, c_args: lto, dependencies: nvme_dep)
replica_server_dep = declare_dependency(link_with: replica_server_lib, dependencies: [channel_dep, replica_dep, nvme_dep])

test('regions', executable('regions_test', 'regions_test.c', dependencies: [rt_dep, test_dep]), suite: 'unit')

if fuzzing
  executable('replica_server_fuzz', 'replica_server_fuzz.c', '../../../tests/doubles/replica_double.c',
  '../../../tests/doubles/engine_testrt.c',
    dependencies: [replica_server_dep, store_dep], link_args: '-fsanitize=fuzzer')
endif
