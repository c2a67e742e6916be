# Restores, standby volumes, forward reverts, imports and exports.
restore_sources = files('restore.c', 'restore_copy.c', 'restore_instant.c', 'restore_job.c', 'restore_memory.c', 'restore_repeat.c', 'restore_show.c', 'restore_standby.c', 'restore_undo.c', 'transfer.c')
restore_sources += files('restore_claim.c', 'restore_plan.c', 'restore_points.c', 'restore_standby_points.c', 'revert_trash.c')
restore_sources += files('restore_demote.c', 'restore_group.c', 'restore_promotion.c', 'restore_promotion_facts.c', 'restore_stage.c',
  'restore_standby_promote.c', 'restore_take_over.c')
restore_dep = declare_dependency(dependencies: [control_backup_dep, scrub_dep],
  link_with: static_library('restore', restore_sources, include_directories: inc, dependencies: [control_backup_dep, scrub_dep]))
if fuzzing
  executable('restore_stage_fuzz', 'restore_stage_fuzz.c', dependencies: restore_dep, link_args: '-fsanitize=fuzzer')
endif
