health_lib = static_library('health', 'health.c', 'health_explain.c', 'health_shared.c', 'reboot.c', include_directories: inc, dependencies: base_dep)
health_dep = declare_dependency(link_with: health_lib, dependencies: base_dep)
test('health', executable('health_test', 'health_test.c', dependencies: [test_dep, health_dep]), suite: 'unit')
test('reboot', executable('reboot_test', 'reboot_test.c', dependencies: [test_dep, health_dep]), suite: 'unit')
