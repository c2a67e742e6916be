attach_lib = static_library('attach',
  'attach.c', 'attach_directory.c', 'attach_hold.c', 'attach_knbd.c', 'attach_nbd.c', 'attach_nvme.c', 'attach_paths.c', 'attach_record.c', 'attach_state.c', 'attach_tls.c',
  'attach_cluster.c', 'attach_guest.c', 'attach_route.c',
  include_directories: inc, dependencies: [nvme_dep, host_dep, host_text_dep])
attach_dep = declare_dependency(link_with: attach_lib, include_directories: inc,
  dependencies: [nvme_dep, host_dep, host_text_dep])

test('attach', executable('attach_test', 'attach_test.c', dependencies: [attach_dep, test_dep]), suite: 'unit')
if fuzzing
  executable('attach_record_fuzz', 'attach_record_fuzz.c', dependencies: attach_dep, link_args: '-fsanitize=fuzzer')
endif
