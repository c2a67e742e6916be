# Primaries follow their clients, and are spread.
primaries_dep = declare_dependency(dependencies: runner_dep,
  link_with: static_library('primaries', 'path_keeper.c', 'primaries.c', 'primary_plan.c', include_directories: inc, dependencies: runner_dep))

test('primary_plan', executable('primary_plan_test', 'primary_plan_test.c', dependencies: [test_dep, primaries_dep]), suite: 'unit')
