access_deps = [volume_dep, nbd_dep, nvmf_dep, ublk_dep, forward_dep]
access_sources = files(
  'access.c',
  'forgotten_hosts.c',
  'node_access.c',
  'node_attached.c',
  'node_attachments.c',
  'node_clients.c',
  'node_delete.c',
  'node_forward.c',
  'node_lease.c',
  'node_lease_table.c',
  'node_lease_users.c',
  'node_nvme.c',
  'node_paths.c',
  'node_superseded.c',
  'node_ublk.c',
  'node_writers.c',
  'node_writers_upgrade.c',
  'detours/search.c',
  'detours/question.c',
  'detours/take_over.c',
  'detours/detour_plan.c',
)
access_dep = declare_dependency(dependencies: access_deps,
  link_with: static_library('access', access_sources, include_directories: inc, dependencies: access_deps))

test('detour_plan', executable('detour_plan_test', 'detours/detour_plan_test.c', dependencies: [test_dep, access_dep]), suite: 'unit')
if fuzzing
  executable('detour_plan_fuzz', 'detours/detour_plan_fuzz.c', dependencies: access_dep, link_args: '-fsanitize=fuzzer')
endif
