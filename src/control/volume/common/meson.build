volume_common_deps = [pools_dep]
volume_common_sources = files(
  'volume_check.c', 'volume_incomplete.c', 'volume_status.c',
)
volume_common_dep = declare_dependency(dependencies: volume_common_deps,
  link_with: static_library('volume_common', volume_common_sources, include_directories: inc, dependencies: volume_common_deps))
