# Snapshots of several volumes at one instant.
group_sources = files('group.c', 'group_lookup.c', 'group_member.c', 'group_round.c')
group_dep = declare_dependency(dependencies: runner_dep,
  link_with: static_library('group', group_sources, include_directories: inc, dependencies: runner_dep))
