migrate_deps = [js_dep, meta_dep]
migrate_dep = declare_dependency(dependencies: migrate_deps,
  link_with: static_library('migrate_records', 'metastore.c', 'records.c', include_directories: inc, dependencies: migrate_deps))

test('migrate_records', executable('migrate_test', 'migrate_test.c', dependencies: [test_dep, migrate_dep, sim_dep]), suite: 'unit')
if fuzzing
  executable('migrate_fuzz', 'migrate_fuzz.c', dependencies: migrate_dep, link_args: '-fsanitize=fuzzer')
endif
