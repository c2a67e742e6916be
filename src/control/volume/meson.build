subdir('common')
subdir('local')
subdir('replicated')

volume_deps = [volume_replicated_dep]
volume_sources = files(
  'master_keys.c',
  'node_job.c',
  'node_limits.c',
  'node_snapshot.c',
  'node_volume.c',
  'node_watch.c',
  'point_snapshot.c',
  'snapshot_cap.c', 'volume_space.c',
  'target_secrets.c',
  'trash.c',
  'volume_io.c',
  'volume_requests.c',
  'volume_resolve.c',
)
volume_dep = declare_dependency(dependencies: volume_deps,
  link_with: static_library('volume', volume_sources, include_directories: inc, dependencies: volume_deps))
