# Backup targets and backups.
control_backup_sources = files(
  'backup.c', 'backup_catalog.c', 'backup_create.c', 'backup_damage.c', 'backup_last.c', 'backup_protection.c', 'backup_source.c', 'backup_target.c',
  'backup_check.c', 'backup_claim.c', 'backup_history.c', 'backup_inventory.c', 'backup_lock.c', 'backup_settings.c', 'backup_target_change.c', 'backup_upkeep.c',
  'backup_read.c', 'backup_roster.c', 'backup_run.c', 'backup_schedules.c', 'backup_term.c', 'point_beats.c', 'point_revert.c', 'point_sender.c',
  'point_upkeep.c', 'recovery_plan.c', 'recovery_read.c',
)
control_backup_dep = declare_dependency(dependencies: [runner_dep, backup_dep],
  link_with: static_library('control_backup', control_backup_sources, include_directories: inc, dependencies: [runner_dep, backup_dep]))
test('recovery_plan', executable('recovery_plan_test', 'recovery_plan_test.c', 'recovery_plan.c', include_directories: inc, dependencies: test_dep), suite: 'unit')
if fuzzing
  executable('backup_inventory_fuzz', 'backup_inventory_fuzz.c', dependencies: control_backup_dep, link_args: '-fsanitize=fuzzer')
  executable('backup_settings_fuzz', 'backup_settings_fuzz.c', dependencies: control_backup_dep, link_args: '-fsanitize=fuzzer')
endif
