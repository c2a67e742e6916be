volume_local_deps = [volume_common_dep]
volume_local_sources = files(
  'local_note.c',
  'local_ops.c',
  'local_points.c',
  'node_find.c',
)
volume_local_dep = declare_dependency(dependencies: volume_local_deps,
  link_with: static_library('volume_local', volume_local_sources, include_directories: inc, dependencies: volume_local_deps))
