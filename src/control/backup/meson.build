# Backup targets, backups, and the durable jobs that restores use too.
control_backup_sources = files(
  'backup.c', 'backup_catalog.c', 'backup_create.c', 'backup_damage.c', 'backup_last.c', 'backup_protection.c', 'backup_source.c', 'backup_target.c',
  'backup_check.c', 'backup_lock.c', 'backup_settings.c', 'backup_target_change.c', 'backup_upkeep.c',
  'job_pace.c', 'job_record.c', 'job_run.c',
)
control_backup_dep = declare_dependency(dependencies: [node_dep, backup_dep],
  link_with: static_library('control_backup', control_backup_sources, include_directories: inc, dependencies: [node_dep, backup_dep]))
if fuzzing
  executable('job_fuzz', 'job_fuzz.c', dependencies: control_backup_dep, link_args: '-fsanitize=fuzzer')
  executable('backup_settings_fuzz', 'backup_settings_fuzz.c', dependencies: control_backup_dep, link_args: '-fsanitize=fuzzer')
endif
