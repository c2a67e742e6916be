# What frontends open: names, limits, leases and statistics.
engine_sources = files('engine.c', 'engine_adopt.c', 'engine_hold.c', 'engine_incomplete.c', 'engine_instant.c',
  'engine_instant_fetch.c', 'engine_lease.c', 'engine_limit.c', 'engine_mirror.c', 'engine_names.c',
  'engine_route.c', 'engine_wanted.c',
  'engine_stats.c', 'engine_store.c', 'engine_waits.c', 'engine_encryption.c', 'keyring.c', 'secret_wrap.c', 'volume_cipher.c')
crypto_dep = [dependency('libcrypto', version: '>=3.0'), dependency('libgcrypt', version: '>=1.10')]
engine_lib = static_library('engine', engine_sources,
  include_directories: inc, c_args: lto, dependencies: [mirror_dep, crypto_dep])
engine_dep = declare_dependency(link_with: engine_lib, dependencies: [mirror_dep, crypto_dep])

# For tests here and above: arrays behind the store's interface, and a reactor of virtual time.
engine_test_dep = declare_dependency(
  link_with: static_library('engine_double', '../../../tests/doubles/pool_double.c', '../../../tests/doubles/engine_testrt.c',
    include_directories: inc, dependencies: rt_dep),
  dependencies: rt_dep)

test('engine', executable('engine_test', 'engine_test.c',
  dependencies: [engine_dep, engine_test_dep, test_dep]), suite: 'unit', timeout: 60)

test('engine_limit', executable('engine_limit_test', 'engine_limit_test.c',
  dependencies: [engine_dep, engine_test_dep, test_dep]), suite: 'unit', timeout: 60)

test('fairness', executable('fairness_test', '../../rt/fairness_test.c',
  dependencies: [engine_test_dep, test_dep]), suite: 'unit', timeout: 60)

test('keyring', executable('keyring_test', 'keyring_test.c', dependencies: [engine_dep, test_dep]), suite: 'unit')
if fuzzing
  executable('keyring_fuzz', 'keyring_fuzz.c', dependencies: engine_dep, link_args: '-fsanitize=fuzzer')
endif

test('volume_cipher', executable('volume_cipher_test', 'volume_cipher_test.c',
  dependencies: [engine_dep, engine_test_dep, test_dep]), suite: 'unit')
