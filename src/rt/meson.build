rt_lib = static_library('rt',
  'bufpool.c', 'bulk.c', 'fairness.c', 'fiber.c', 'fiber_switch.c', 'pacer.c', 'reactors.c', 'rt.c', 'timer.c', 'wait.c',
  include_directories: inc, dependencies: base_dep, override_options: busy)
rt_dep = declare_dependency(link_with: rt_lib, dependencies: base_dep, include_directories: inc)

test('rt', executable('rt_test', 'rt_test.c', 
  dependencies: [rt_dep, test_dep, cc.find_library('m')]), suite: 'unit')
