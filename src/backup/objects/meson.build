objects_lib = static_library('objects', 'objects.c', 'objects_credentials.c', 'objects_memory.c', 'objects_url.c', 'objects_versions.c',
  include_directories: inc, dependencies: rt_dep)
objects_dep = declare_dependency(link_with: objects_lib, dependencies: rt_dep)

test('objects', executable('objects_test', 'objects_test.c', dependencies: [objects_dep, engine_test_dep, test_dep]), suite: 'unit')
if fuzzing
  executable('objects_fuzz', 'objects_fuzz.c', dependencies: objects_dep, link_args: '-fsanitize=fuzzer')
endif
