# The NVMe/TCP host.
nvme_host_lib = static_library('nvme_host',
  'nvme_host.c', 'nvme_host_auth.c', 'nvme_host_make.c', 'nvme_host_prove.c', 'nvme_host_queue.c', 'nvme_host_receive.c',
  'nvme_host_state.c',
  include_directories: inc, c_args: lto, dependencies: nvme_dep)
nvme_host_dep = declare_dependency(link_with: nvme_host_lib, dependencies: nvme_dep)

nvme_target_double_dep = declare_dependency(
  link_with: static_library('nvme_target_double', '../../../../tests/doubles/nvme_target_double.c',
    include_directories: inc, dependencies: [nvme_dep, test_dep]),
  dependencies: [nvme_dep, test_dep])

test('nvme_host', executable('nvme_host_test', 'nvme_host_test.c',
  dependencies: [nvme_host_dep, nvme_target_double_dep, engine_test_dep]), suite: 'unit', timeout: 120)

if fuzzing
  executable('nvme_host_auth_fuzz', 'nvme_host_auth_fuzz.c',
    dependencies: nvme_host_dep, link_args: '-fsanitize=fuzzer')
  executable('nvme_host_fuzz', 'nvme_host_fuzz.c',
    dependencies: [nvme_host_dep, engine_test_dep], link_args: '-fsanitize=fuzzer')
endif
