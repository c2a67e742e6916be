# Routes without HTTP; http_server.c makes the threads around them.
openapi = custom_target('openapi', input: '../../../docs/openapi.json', output: 'openapi.c',
  command: [find_program('../../../scripts/embed'), '@INPUT@', 'api_openapi', '@OUTPUT@'])
api_lib = static_library('api', openapi,
  'api.c', 'api_attach_role.c', 'api_audit.c', 'api_elsewhere.c', 'api_events.c',
  'api_repeat.c', 'api_tidy.c', 'api_tokens.c', 'api_turns.c', 'audit_trail.c', 'cluster_events.c', 'routes_jobs.c', 'token_sharing.c',
  'notify/causes.c', 'notify/compose.c', 'notify/notifier.c', 'notify/outage.c', 'notify/outbox.c', 'notify/routes_notify.c',
  'notify/refusal.c', 'notify/settings.c', 'notify/wording.c',
  'sso/jwt.c', 'sso/login.c', 'sso/provider.c', 'sso/routes_sso.c',
  'health/assess_nodes.c', 'health/assess_volume.c', 'health/backup_problems.c', 'health/exposure.c', 'health/machine.c',
  'health/other_volumes.c', 'health/routes_health.c', 'health/standby_health.c', 'health/survey.c',
  'health/census.c', 'health/census_take.c', 'health/crashes.c', 'health/schedule_findings.c', 'health/watch.c',
  'health/report.c', 'health/routes_reboot.c', 'health/volume_entries.c', 'health/volume_pages.c',
  'console/history.c', 'console/past.c', 'console/past_record.c', 'console/sessions.c', 'console/support.c', 'console/what_if.c',
  'api_memory.c', 'metrics/metrics_health.c', 'routes_balance.c', 'routes_settings.c',
  'digest.c', 'guard.c', 'metrics/metrics.c', 'metrics/metrics_collect.c', 'resources.c', 'routes.c', 'routes_attachments.c', 'routes_cluster.c',
  'restored_settings.c', 'routes_backups.c', 'routes_durable_jobs.c', 'routes_restore.c', 'routes_targets.c', 'routes_transfer.c', 'volume_requests.c',
  'audit_refusals.c',
  'routes_forget.c',
  'restored_cluster.c', 'standby_follower.c', 'routes_recovery.c', 'routes_restore_plan.c', 'routes_standby.c',
  'api_conceal.c', 'masked_hosts.c', 'object_ids.c', 'routes_writers.c',
  'routes_caps.c', 'routes_usage.c',
  'routes_trash.c',
  'placement_warnings.c',
  'routes_freezes.c', 'routes_mounts.c', 'routes_readers.c', 'routes_groups.c', 'routes_keys.c', 'routes_labels.c', 'routes_schedules.c', 'routes_share.c', 'metrics/metrics_backups.c',
  'routes_hosts.c', 'routes_lease.c', 'routes_lists.c', 'routes_volumes.c', 'routes_why.c', 'routes_wish.c', 'salvage_hosts.c', 'selection.c', 'show.c', 'tokens.c',
  include_directories: inc, dependencies: [conditions_dep, manager_dep, group_dep, schedule_dep, control_backup_dep, primaries_dep, restore_dep, ticket_dep, openssl_dep])
api_dep = declare_dependency(link_with: api_lib, dependencies: [conditions_dep, manager_dep, group_dep, schedule_dep, control_backup_dep, primaries_dep, restore_dep, ticket_dep])
# Only the daemon has the web console.
console_files = custom_target('console', output: 'console_files.c', depfile: 'console_files.d', build_by_default: false,
  command: [find_program('../../../scripts/console'), 'embed', '@OUTPUT@', '@DEPFILE@'])
microhttpd_dep = dependency('libmicrohttpd')
http_dep = declare_dependency(
  link_with: static_library('http', console_files, 'http/http_server.c', 'http/http_socket.c', 'http/http_tls.c', include_directories: inc,
    build_by_default: products,
    dependencies: [api_dep, microhttpd_dep, gnutls_dep, dependency('threads')]),
  dependencies: [api_dep, microhttpd_dep, gnutls_dep, dependency('threads')])

# A node on memory disks, for the test and the fuzzer.
api_double_dep = declare_dependency(
  link_with: static_library('api_double', '../../../tests/doubles/api_double.c', include_directories: inc, dependencies: [api_dep,
  host_dep]),
  dependencies: [api_dep, host_dep])
test('api', executable('api_test', 'api_test.c', dependencies: [test_dep, api_double_dep]), suite: 'unit')
test('guard', executable('guard_test', 'guard_test.c', dependencies: [test_dep, api_dep]), suite: 'unit')
test('messages', executable('messages_test', 'notify/messages_test.c', dependencies: [test_dep, api_dep]), suite: 'unit')
test('news', executable('news_test', 'notify/news_test.c', dependencies: [test_dep, api_dep]), suite: 'unit')
test('past_record', executable('past_record_test', 'console/past_record_test.c', dependencies: [test_dep, api_dep]), suite: ['unit', 'heavy'])
if fuzzing
  executable('tokens_fuzz', 'tokens_fuzz.c', dependencies: api_dep, link_args: '-fsanitize=fuzzer')
  executable('messages_fuzz', 'notify/messages_fuzz.c', dependencies: api_dep, link_args: '-fsanitize=fuzzer')
  executable('past_record_fuzz', 'console/past_record_fuzz.c', dependencies: api_dep, link_args: '-fsanitize=fuzzer')
  executable('jwt_fuzz', 'sso/jwt_fuzz.c', dependencies: api_dep, link_args: '-fsanitize=fuzzer')
  executable('report_fuzz', 'health/report_fuzz.c', dependencies: api_dep, link_args: '-fsanitize=fuzzer')
  executable('api_fuzz', 'api_fuzz.c', dependencies: api_double_dep, link_args: '-fsanitize=fuzzer')
endif
