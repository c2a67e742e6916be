# Apart, because the command line tool links nothing else of a node.
ticket_dep = declare_dependency(dependencies: js_dep,
  link_with: static_library('ticket', 'ticket.c', include_directories: inc, dependencies: js_dep))

cluster_deps = [access_dep, health_dep, ticket_dep]
cluster_sources = files(
  'identity_record.c',
  'inventory.c',
  'node_alive.c',
  'node_cluster.c',
  'node_forget.c',
  'node_identity.c',
  'node_identity_list.c',
  'node_meta.c',
  'node_nodes.c',
  'node_rebuild.c',
  'node_recovery.c',
  'rebuild.c',
  'upgrade_check.c',
)
cluster_dep = declare_dependency(dependencies: cluster_deps,
  link_with: static_library('cluster', cluster_sources, include_directories: inc, dependencies: cluster_deps))

test('rebuild', executable('rebuild_test', 'rebuild_test.c', dependencies: [test_dep, cluster_dep]), suite: 'unit')
test('ticket', executable('ticket_test', 'ticket_test.c', dependencies: [test_dep, ticket_dep]), suite: 'unit')
if fuzzing
  executable('identity_fuzz', 'identity_fuzz.c', dependencies: cluster_dep, link_args: '-fsanitize=fuzzer')
  executable('ticket_fuzz', 'ticket_fuzz.c', dependencies: ticket_dep, link_args: '-fsanitize=fuzzer')
endif
