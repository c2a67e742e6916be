# What people want of volumes, pools and nodes is made so, by whoever leads.
manager_lib = static_library('manager',
  'balance.c', 'balance_full.c', 'manager_automatic.c', 'manager_balance.c',
  'manager.c', 'manager_create.c', 'manager_forecast.c', 'manager_hand_over.c',
  'manager_look.c', 'manager_move.c', 'manager_plan.c', 'manager_probe.c', 'manager_say.c', 'manager_what_if.c', 'picture.c', 'placement.c',
  'placement_lock.c',
  include_directories: inc, dependencies: node_dep)
manager_dep = declare_dependency(link_with: manager_lib, dependencies: node_dep)
test('manager_plan', executable('manager_plan_test', 'manager_plan_test.c', dependencies: [test_dep, manager_dep]), suite: 'unit')
test('placement', executable('placement_test', 'placement_test.c', dependencies: [test_dep, manager_dep]), suite: 'unit')
test('picture', executable('picture_test', 'picture_test.c', dependencies: [test_dep, facts_double_dep, manager_dep]), suite: 'unit')
test('balance', executable('balance_test', 'balance_test.c', dependencies: [test_dep, facts_double_dep, manager_dep]), suite: ['unit', 'heavy'])
