context_deps = [base_dep, rt_dep]
context_sources = files(
  'node_context.c',
  'node_signals.c',
  'node_why.c',
)
context_dep = declare_dependency(dependencies: context_deps,
  link_with: static_library('context', context_sources, include_directories: inc, dependencies: context_deps))
