daemon_sources = files(
  'etcd/etcd_address.c',
  'etcd/etcd_admin.c',
  'etcd/etcd_host.c',
  'etcd/etcd_pki.c',
  'etcd/etcd_plan.c',
  'etcd/etcd_state.c',
  'etcd/managed.c',
  'etcd/managed_address.c',
  'etcd/managed_commands.c',
  'etcd/managed_members.c',
  'etcd/managed_recover.c',
  'etcd/managed_show.c',
  'etcd/managed_survey.c',
  'oxbowd_api.c',
  'oxbowd_audit.c',
  'oxbowd_certificates.c',
  'oxbowd_cgroup.c', 'oxbowd_check.c',
  'oxbowd_cluster.c',
  'oxbowd_copies.c',
  'oxbowd_disk_watch.c',
  'oxbowd_disks.c',
  'oxbowd_events.c',
  'oxbowd_files.c',
  'oxbowd_keys.c',
  'oxbowd_kube.c',
  'oxbowd_limits.c', 'oxbowd_memory.c', 'oxbowd_listen.c',
  'oxbowd_load.c',
  'oxbowd_log.c',
  'oxbowd_loopback.c',
  'oxbowd_meta.c',
  'oxbowd_nbd.c',
  'oxbowd_curl.c',
  'oxbowd_notify.c',
  'oxbowd_nvmf.c',
  'oxbowd_options.c',
  'oxbowd_pools.c',
  'oxbowd_run.c', 'oxbowd_seek.c',
  'oxbowd_sso.c',
  'oxbowd_ublk.c',
  'oxbowd_zones.c',
  'smart_report.c',
)

test('etcd_plan', executable('etcd_plan_test', 'etcd/etcd_plan_test.c', 'etcd/etcd_plan.c', dependencies: test_dep), suite: 'unit')
test('etcd_state', executable('etcd_state_test', 'etcd/etcd_state_test.c', 'etcd/etcd_state.c', dependencies: [test_dep, js_dep]), suite: 'unit')
test('oxbowd_seek', executable('oxbowd_seek_test', 'oxbowd_seek_test.c', 'oxbowd_seek.c', 'oxbowd_disks.c', dependencies: [test_dep, host_dep],
  link_args: ['-Wl,--wrap=pread64', '-Wl,--wrap=clock_gettime']), suite: 'unit')
test('smart_report', executable('smart_report_test', 'smart_report_test.c', 'smart_report.c', dependencies: [test_dep, js_dep]), suite: 'unit')
if fuzzing
  executable('smart_report_fuzz', 'smart_report_fuzz.c', 'smart_report.c', dependencies: js_dep, link_args: '-fsanitize=fuzzer')
  executable('etcd_state_fuzz', 'etcd/etcd_state_fuzz.c', 'etcd/etcd_state.c', dependencies: js_dep, link_args: '-fsanitize=fuzzer')
endif
