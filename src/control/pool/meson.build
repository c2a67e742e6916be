pools_deps = [peer_dep, record_dep, replica_remote_dep]
pools_sources = files(
  'keeper.c',
  'node_identity_pools.c',
  'node_keeper.c',
  'node_orphan.c',
  'node_pool.c',
  'node_reap.c',
  'node_state.c',
  'pool_limits.c',
  'pool_resolve.c',
  'pool_table.c',
  'pool_ways.c',
  'reap_order.c',
  'successor.c',
)
pools_dep = declare_dependency(dependencies: pools_deps,
  link_with: static_library('pools', pools_sources, include_directories: inc, dependencies: pools_deps))

test('keeper', executable('keeper_test', 'keeper_test.c', dependencies: [test_dep, pools_dep]), suite: 'unit')
test('way', executable('way_test', '../../data/replica/way_test.c', dependencies: [test_dep, pools_dep, sim_dep]), suite: 'unit')
