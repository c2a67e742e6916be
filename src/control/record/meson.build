record_deps = [context_dep, js_dep, meta_dep, migrate_dep, engine_dep, mirror_dep, replica_dep, store_dep]
record_sources = files(
  'background.c',
  'decisions.c',
  'document.c',
  'facts.c',
  'facts_key.c',
  'facts_value.c',
  'group_record.c',
  'host_paths.c',
  'key_record.c',
  'labels.c',
  'lease.c',
  'lease_user.c',
  'limits.c',
  'node_bounds.c', 'pool_ref.c',
  'record_client.c',
  'record_lookup.c',
  'request.c',
  'shape.c',
  'share.c',
  'settings.c', 'trash_record.c', 'views.c',
  'planned_stop.c',
  'quorum.c',
  'wish.c',
)
record_dep = declare_dependency(dependencies: record_deps,
  link_with: static_library('record', record_sources, include_directories: inc, dependencies: record_deps))

facts_double_dep = declare_dependency(link_with: static_library('facts_double', '../../../tests/doubles/facts_double.c',
  include_directories: inc, dependencies: record_dep))
test('facts', executable('facts_test', 'facts_test.c', dependencies: [test_dep, facts_double_dep, record_dep]), suite: 'unit')
test('group_record', executable('group_record_test', 'group_record_test.c', dependencies: [test_dep, record_dep]), suite: 'unit')
test('lease', executable('lease_test', 'lease_test.c', dependencies: [test_dep, record_dep]), suite: 'unit')
test('limits', executable('limits_test', 'limits_test.c', dependencies: [test_dep, record_dep]), suite: 'unit')
test('quorum', executable('quorum_test', 'quorum_test.c', dependencies: [test_dep, record_dep]), suite: 'unit')
test('request', executable('request_test', 'request_test.c', dependencies: [test_dep, record_dep]), suite: 'unit')
test('views', executable('views_test', 'views_test.c', dependencies: [test_dep, record_dep, sim_dep]), suite: 'unit')
if fuzzing
  executable('labels_fuzz', 'labels_fuzz.c', dependencies: record_dep, link_args: '-fsanitize=fuzzer')
  executable('facts_fuzz', 'facts_fuzz.c', dependencies: record_dep, link_args: '-fsanitize=fuzzer')
  executable('limits_fuzz', 'limits_fuzz.c', dependencies: record_dep, link_args: '-fsanitize=fuzzer')
endif
