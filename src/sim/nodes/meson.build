# Whole nodes in the simulator: oxbow-sim --nodes, and the world that tests/simulated shares with it.
sim_nodes_deps = [api_dep, nbd_dep, nvme_host_dep, replica_service_dep, sim_dep]
sim_nodes_dep = declare_dependency(dependencies: sim_nodes_deps,
  link_with: static_library('sim_nodes',
    'nodes_backups.c', 'nodes_balance.c', 'nodes_blame.c', 'nodes_candour.c', 'nodes_clients.c', 'nodes_damage.c', 'nodes_errors.c', 'nodes_faults.c', 'nodes_groups.c', 'nodes_ids.c',
    'nodes_hosts.c', 'nodes_links.c', 'nodes_points.c', 'nodes_space.c', 'nodes_trash.c',
    'nodes_keys.c', 'nodes_leases.c', 'nodes_model.c', 'nodes_mutants.c', 'nodes_operator.c', 'nodes_path.c', 'nodes_primaries.c',
    'nodes_clocks.c', 'nodes_progress.c', 'nodes_quorum.c', 'nodes_recovery.c', 'nodes_restores.c', 'nodes_run.c', 'nodes_tokens.c', 'nodes_viewer.c', 'nodes_witness.c',
    'nodes_world.c',
    include_directories: inc, c_args: untraced, dependencies: sim_nodes_deps))

# The files of the control plane that have planted bugs. oxbow-sim-mutants compiles them again.
control_mutant_sources = files('../../control/api/metrics/metrics_health.c', '../../control/health/health.c',
  '../../control/manager/manager_plan.c', '../../control/peer/primary_fitness.c',
  '../../control/access/detours/detour_plan.c', '../../control/access/detours/take_over.c',
  '../../control/volume/replicated/keeper/keeper_plan.c',
  '../../control/volume/replicated/parts/suspects.c')
