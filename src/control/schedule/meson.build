# Snapshots, backups and scrubs at set times.
schedule_sources = files('cron.c', 'retention.c', 'schedule_action.c', 'schedule_change.c', 'schedule_record.c', 'schedule_volumes.c',
  'schedule_group.c', 'schedule_names.c', 'schedule_points.c', 'schedule_point_share.c', 'schedule_point_tidy.c',
  'schedule_restored.c', 'scheduler.c')
# By itself, for the command.
zone_dep = declare_dependency(dependencies: js_dep, link_with: static_library('zone', 'zone.c', dependencies: js_dep))
schedule_deps = [control_backup_dep, group_dep, scrub_dep, zone_dep]
schedule_dep = declare_dependency(dependencies: schedule_deps,
  link_with: static_library('schedule', schedule_sources, include_directories: inc, dependencies: schedule_deps))

foreach name : ['cron', 'retention', 'schedule_record', 'zone']
  test(name, executable(name + '_test', name + '_test.c', dependencies: [test_dep, schedule_dep]), suite: 'unit')
endforeach
if fuzzing
  foreach name : ['cron', 'schedule_record', 'zone']
    executable(name + '_fuzz', name + '_fuzz.c', dependencies: schedule_dep, link_args: '-fsanitize=fuzzer')
  endforeach
endif
