# The store on disks with large sectors.
test('pool_alignment', executable('pool_alignment_test', 'pool_alignment_test.c', dependencies: [sim_dep, store_dep, test_dep]),
  suite: 'unit', timeout: 300)

# Preloaded into a daemon by tests/platform/sectors_kernel_test.py and machine_test.py.
shared_module('other_clock', 'other_clock.c', build_by_default: products, override_options: ['b_sanitize=none', 'b_coverage=false'])
shared_module('other_statx', 'other_statx.c', build_by_default: products, override_options: ['b_sanitize=none', 'b_coverage=false'])
