# The metastore. meta_sqlite_db.c is the one file that knows SQLite, meta_etcd_http.c the one that knows libcurl.
sqlite_dep = dependency('sqlite3')
meta_sources = files('meta.c', 'etcd/meta_etcd.c', 'etcd/meta_etcd_codec.c', 'etcd/meta_etcd_http.c',
  'etcd/meta_etcd_resolver.c', 'meta_fault.c', 'meta_guard.c', 'sqlite/meta_sqlite_lock.c',
  'meta_memory.c', 'meta_move.c', 'meta_pace.c', 'sqlite/meta_sqlite.c', 'sqlite/meta_sqlite_db.c',
  'meta_state.c', 'kubernetes/kube_client.c', 'kubernetes/meta_kube.c', 'log/meta_log.c', 'log/meta_log_format.c',
  'log/meta_log_leases.c', 'log/meta_log_observer.c', 'log/meta_log_requests.c', 'log/meta_log_sync.c', 'log/meta_log_turn.c',
  'log/meta_log_upkeep.c')
meta_needs = [rt_dep, js_dep, sqlite_dep, dependency('libcurl'), dependency('threads')]
meta_lib = static_library('meta', meta_sources, include_directories: inc, dependencies: meta_needs)
meta_dep = declare_dependency(link_with: meta_lib, dependencies: meta_needs)

# What every form must keep, and what the memory form must under a seed.
meta_contract_sources = files('../../../tests/meta/meta_chaos_contract.c', '../../../tests/meta/meta_contract.c',
  '../../../tests/meta/meta_linear_contract.c', '../../../tests/meta/meta_memory_contract.c')
meta_contract_dep = declare_dependency(
  link_with: static_library('meta_contract', meta_contract_sources,
    include_directories: inc, dependencies: [meta_dep, sim_dep, test_dep]),
  dependencies: [meta_dep, sim_dep, test_dep])

test('meta_memory', executable('meta_memory_test', 'meta_memory_test.c', dependencies: meta_contract_dep),
  suite: ['unit', 'solo'], timeout: 120)

test('meta_move', executable('meta_move_test', 'meta_move_test.c', dependencies: meta_contract_dep),
  suite: ['unit', 'solo'], timeout: 120)

test('meta_log', executable('meta_log_test', 'log/meta_log_test.c', '../../../tests/doubles/log_objects_double.c',
    dependencies: meta_contract_dep),
  suite: ['unit', 'solo'], timeout: 120)

sqlite_contract_sources = files('../../../tests/meta/meta_sqlite_contract.c', '../../../tests/doubles/sqlite_disk_double.c')
test('meta_sqlite_db', executable('meta_sqlite_db_test', 'sqlite/meta_sqlite_db_test.c', sqlite_contract_sources,
    dependencies: [meta_contract_dep, host_dep]),
  suite: ['unit', 'solo'], timeout: 120)
test('meta_sqlite', executable('meta_sqlite_test', 'sqlite/meta_sqlite_test.c', sqlite_contract_sources,
    dependencies: [meta_contract_dep, host_dep]),
  suite: 'unit', timeout: 120)

test('meta_etcd_call', executable('meta_etcd_call_test', 'etcd/meta_etcd_call_test.c', '../../../tests/meta/meta_etcd_contract.c',
    dependencies: [meta_dep, host_dep, test_dep]),
  suite: 'unit', timeout: 120)
if products
  # Against etcd itself, which tests/etcd_test.py starts; with bugs to plant, too.
  executable('meta_etcd_test', 'etcd/meta_etcd_test.c', dependencies: [meta_contract_dep, host_dep])
  executable('meta_etcd_mutants_test', 'etcd/meta_etcd_test.c', plant.process(meta_sources), meta_contract_sources,
    c_args: '-DOXBOW_MUTANTS', dependencies: [meta_needs, sim_dep, host_dep, test_dep])

  # Against kube-apiserver, which tests/kubernetes/metastore_test.py starts.
  executable('meta_kube_test', 'kubernetes/meta_kube_test.c', dependencies: [meta_contract_dep, host_dep])

  # The same with bugs to plant: never part of a product.
  test('meta_mutants', executable('meta_mutants_test', 'meta_mutants_test.c', plant.process(meta_sources), meta_contract_sources,
      '../../../tests/meta/meta_etcd_contract.c', sqlite_contract_sources,
      c_args: '-DOXBOW_MUTANTS', dependencies: [meta_needs, sim_dep, host_dep, test_dep]),
    suite: ['unit', 'solo', 'planted'], timeout: 240)
endif

if fuzzing
  executable('meta_log_fuzz', 'log/meta_log_fuzz.c', dependencies: meta_dep, link_args: '-fsanitize=fuzzer')
  executable('meta_etcd_fuzz', 'etcd/meta_etcd_fuzz.c', dependencies: meta_dep, link_args: '-fsanitize=fuzzer')
  executable('meta_sqlite_fuzz', 'sqlite/meta_sqlite_fuzz.c', dependencies: meta_dep, link_args: '-fsanitize=fuzzer')
endif
