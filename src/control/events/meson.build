events_deps = [base_dep, rt_dep]
events_sources = files(
  'events.c',
)
events_dep = declare_dependency(dependencies: events_deps,
  link_with: static_library('events', events_sources, include_directories: inc, dependencies: events_deps))
