node_deps = [cluster_dep, peer_dep, events_dep]
node_sources = files(
  'node.c',
  'node_shutdown.c',
)
node_dep = declare_dependency(dependencies: node_deps,
  link_with: static_library('node', node_sources, include_directories: inc, dependencies: node_deps))
