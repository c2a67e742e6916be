# Two clusters and their backup target in the simulator: oxbow-sim --sites.
sim_sites_dep = declare_dependency(dependencies: sim_nodes_dep,
  link_with: static_library('sim_sites',
    'sites_calls.c', 'sites_clients.c', 'sites_edits.c', 'sites_faults.c', 'sites_model.c', 'sites_moves.c', 'sites_mutants.c',
    'sites_previews.c', 'sites_recovery.c', 'sites_restores.c', 'sites_run.c',
    include_directories: inc, c_args: untraced, dependencies: sim_nodes_deps))

# The files that have this mode's planted bugs. oxbow-sim-mutants compiles them again.
sites_mutant_sources = files('../../backup/repo/repo_point_choose.c', '../../backup/target.c', '../../control/api/standby_follower.c',
  '../../control/backup/recovery_plan.c', '../../control/restore/restore_standby_promote.c',
  '../../control/backup/point_sender.c', '../../control/runner/job_run.c', '../../control/schedule/schedule_record.c',
  '../../control/volume/node_snapshot.c', '../../control/volume/volume_io.c', '../../data/export/engine_incomplete.c',
  '../../data/export/engine_lease.c', '../../control/api/routes_recovery.c', '../../control/restore/restore_demote.c',
  '../../control/restore/restore_promotion.c')
