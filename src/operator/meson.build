operator_sources = files(
  'cache.c',
  'calls.c',
  'facts.c',
  'fail_over.c',
  'forecast.c',
  'guards.c',
  'leader.c',
  'marks.c',
  'nodes.c',
  'objects.c',
  'operator.c',
  'options.c',
  'plan.c',
  'restart.c',
  'schedules.c',
  'status.c',
)
test('operator_plan', executable('operator_plan_test', 'plan_test.c', 'plan.c', dependencies: [test_dep, health_dep]), suite: 'unit')
