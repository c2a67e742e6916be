# node/ enters data/ and no other room of control/ does.
node_lib = static_library('node',
  'events.c', 'facts.c', 'facts_key.c', 'facts_value.c', 'keeper.c', 'limits.c',
  'mirrored_adopt.c', 'mirrored_change.c', 'mirrored_clone.c', 'mirrored_copies.c', 'mirrored_create.c', 'mirrored_erase.c', 'mirrored_notes.c', 'mirrored_place.c', 'mirrored_show.c', 'mirrored_snapshot.c', 'mirrored_start.c', 'mirrored_wish.c',
  'node.c', 'node_access.c', 'node_alive.c', 'node_clients.c', 'node_find.c', 'node_job.c', 'node_keeper.c', 'node_limits.c', 'node_meta.c', 'node_mirror.c', 'node_mirrored.c', 'node_nodes.c', 'node_nvme.c',
  'node_attached.c', 'node_attachments.c', 'node_elsewhere.c', 'node_orphan.c', 'node_paths.c', 'node_pool.c', 'node_reap.c', 'node_rebuild.c', 'node_salvage.c', 'node_snapshot.c', 'node_state.c', 'node_ublk.c', 'node_volume.c', 'node_watch.c', 'node_why.c',
  'node_cluster.c',
  'node_forget.c',
  'lease.c', 'node_lease.c', 'node_lease_table.c',
  'identity_record.c', 'node_identity.c', 'node_identity_list.c', 'node_identity_pools.c', 'reap_order.c',
  'rebuild.c', 'views.c', 'way.c', 'wish.c',
  include_directories: inc, dependencies: [js_dep, meta_dep, engine_dep, mirror_dep, replica_dep, replica_remote_dep, nbd_dep, nvmf_dep, ublk_dep])
node_dep = declare_dependency(link_with: node_lib,
  dependencies: [js_dep, meta_dep, engine_dep, mirror_dep, replica_dep, replica_remote_dep, nbd_dep, nvmf_dep, ublk_dep, store_dep])
facts_double_dep = declare_dependency(link_with: static_library('facts_double', 'facts_double.c', include_directories: inc, dependencies: node_dep))
test('facts', executable('facts_test', 'facts_test.c', dependencies: [test_dep, facts_double_dep, node_dep]), suite: 'unit')
test('lease', executable('lease_test', 'lease_test.c', dependencies: [test_dep, node_dep]), suite: 'unit')
test('limits', executable('limits_test', 'limits_test.c', dependencies: [test_dep, node_dep]), suite: 'unit')
test('rebuild', executable('rebuild_test', 'rebuild_test.c', dependencies: [test_dep, node_dep]), suite: 'unit')
test('views', executable('views_test', 'views_test.c', dependencies: [test_dep, node_dep, sim_dep]), suite: 'unit')
test('way', executable('way_test', 'way_test.c', dependencies: [test_dep, node_dep, sim_dep]), suite: 'unit')
if fuzzing
  executable('facts_fuzz', 'facts_fuzz.c', dependencies: node_dep, link_args: '-fsanitize=fuzzer')
  executable('identity_fuzz', 'identity_fuzz.c', dependencies: node_dep, link_args: '-fsanitize=fuzzer')
  executable('limits_fuzz', 'limits_fuzz.c', dependencies: node_dep, link_args: '-fsanitize=fuzzer')
endif
test('keeper', executable('keeper_test', 'keeper_test.c', dependencies: [test_dep, node_dep]), suite: 'unit')
