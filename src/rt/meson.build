# Without `lto`: one has the thread-local reactor, and the other top-level assembly, whose symbols the linker's plugin does not see.
fiber_lib = static_library('fiber', 'fiber.c', 'fiber_switch.c', include_directories: inc, override_options: busy)
rt_lib = static_library('rt',
  'bufpool.c', 'bulk.c', 'fairness.c', 'helpers.c', 'pacer.c', 'reactors.c', 'rt.c', 'timer.c', 'wait.c',
  include_directories: inc, c_args: lto, dependencies: base_dep, objects: fiber_lib.extract_all_objects(recursive: false),
  override_options: busy)
rt_dep = declare_dependency(link_with: rt_lib, dependencies: base_dep, include_directories: inc)

test('rt', executable('rt_test', 'rt_test.c', 
  dependencies: [rt_dep, test_dep, cc.find_library('m')]), suite: 'unit')
