# js.c is the one file that knows jansson, api/http_server.c the one that knows libmicrohttpd.
jansson_dep = dependency('jansson')
js_lib = static_library('js', 'js.c', include_directories: inc, dependencies: jansson_dep)
js_dep = declare_dependency(link_with: js_lib, dependencies: [base_dep, jansson_dep])
ticket_lib = static_library('ticket', 'cluster/ticket.c', include_directories: inc, dependencies: js_dep)
ticket_dep = declare_dependency(link_with: ticket_lib, dependencies: js_dep)
test('ticket', executable('ticket_test', 'cluster/ticket_test.c', dependencies: [test_dep, ticket_dep]), suite: 'unit')
if fuzzing
  executable('ticket_fuzz', 'cluster/ticket_fuzz.c', dependencies: ticket_dep, link_args: '-fsanitize=fuzzer')
endif
test('js', executable('js_test', 'js_test.c', dependencies: [test_dep, js_dep]), suite: 'unit')

subdir('meta')

peer_dep = declare_dependency(dependencies: nvme_host_dep,
  link_with: static_library('peer', 'peer/peer_answer.c', 'peer/peer_ask.c', include_directories: inc, dependencies: nvme_dep))

node_lib = static_library('node',
  'access/node_access.c', 'access/node_attached.c', 'access/node_attachments.c', 'access/node_clients.c', 'access/node_lease.c',
  'access/node_lease_table.c', 'access/node_nvme.c', 'access/node_paths.c', 'access/node_ublk.c',
  'cluster/identity_record.c', 'cluster/node_alive.c', 'cluster/node_cluster.c', 'cluster/node_forget.c',
  'cluster/node_identity.c', 'cluster/node_identity_list.c', 'pool/node_identity_pools.c', 'cluster/node_meta.c',
  'cluster/node_nodes.c', 'cluster/node_rebuild.c', 'cluster/rebuild.c',
  'events/events.c', 'volume/node_watch.c',
  'node/node.c',
  'peer/node_elsewhere.c',
  'pool/keeper.c', 'pool/node_keeper.c', 'pool/node_orphan.c', 'pool/node_pool.c', 'pool/node_reap.c', 'pool/node_state.c',
  'pool/reap_order.c',
  'record/facts.c', 'record/facts_key.c', 'record/facts_value.c', 'record/lease.c', 'record/limits.c', 'record/views.c',
  'record/wish.c',
  'volume/mirrored/mirrored_adopt.c', 'volume/mirrored/mirrored_change.c', 'volume/mirrored/mirrored_clone.c',
  'volume/mirrored/mirrored_copies.c', 'volume/mirrored/mirrored_create.c', 'volume/mirrored/mirrored_erase.c',
  'volume/mirrored/mirrored_notes.c', 'volume/mirrored/mirrored_place.c', 'volume/mirrored/mirrored_show.c',
  'volume/mirrored/mirrored_snapshot.c', 'volume/mirrored/mirrored_start.c', 'volume/mirrored/mirrored_wish.c',
  'volume/mirrored/node_mirror.c', 'volume/mirrored/node_mirrored.c', 'volume/mirrored/node_salvage.c',
  'volume/local/node_find.c', 'volume/node_job.c', 'volume/node_limits.c', 'volume/node_snapshot.c', 'volume/node_volume.c',
  'context/node_why.c',
  include_directories: inc, dependencies: [js_dep, peer_dep, meta_dep, engine_dep, mirror_dep, replica_dep, replica_remote_dep,
  nbd_dep, nvmf_dep, ublk_dep])
node_dep = declare_dependency(link_with: node_lib,
  dependencies: [js_dep, peer_dep, meta_dep, engine_dep, mirror_dep, replica_dep, replica_remote_dep, nbd_dep, nvmf_dep, ublk_dep,
  store_dep])
facts_double_dep = declare_dependency(link_with: static_library('facts_double', '../../tests/doubles/facts_double.c',
  include_directories: inc, dependencies: node_dep))
test('facts', executable('facts_test', 'record/facts_test.c', dependencies: [test_dep, facts_double_dep, node_dep]), suite: 'unit')
test('lease', executable('lease_test', 'record/lease_test.c', dependencies: [test_dep, node_dep]), suite: 'unit')
test('limits', executable('limits_test', 'record/limits_test.c', dependencies: [test_dep, node_dep]), suite: 'unit')
test('rebuild', executable('rebuild_test', 'cluster/rebuild_test.c', dependencies: [test_dep, node_dep]), suite: 'unit')
test('views', executable('views_test', 'record/views_test.c', dependencies: [test_dep, node_dep, sim_dep]), suite: 'unit')
test('way', executable('way_test', '../data/replica/way_test.c', dependencies: [test_dep, node_dep, sim_dep]), suite: 'unit')
if fuzzing
  executable('peer_fuzz', 'peer/peer_fuzz.c', '../../tests/doubles/engine_testrt.c',
    dependencies: [peer_dep, replica_server_dep], link_args: '-fsanitize=fuzzer')
  executable('facts_fuzz', 'record/facts_fuzz.c', dependencies: node_dep, link_args: '-fsanitize=fuzzer')
  executable('identity_fuzz', 'cluster/identity_fuzz.c', dependencies: node_dep, link_args: '-fsanitize=fuzzer')
  executable('limits_fuzz', 'record/limits_fuzz.c', dependencies: node_dep, link_args: '-fsanitize=fuzzer')
endif
test('keeper', executable('keeper_test', 'pool/keeper_test.c', dependencies: [test_dep, node_dep]), suite: 'unit')

subdir('manager')
subdir('api')
subdir('csi')
