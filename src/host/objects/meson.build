host_objects_deps = [objects_dep, host_dep, host_text_dep, openssl_dep, dependency('expat'), dependency('jansson'), dependency('libcurl'), dependency('threads')]
host_objects_lib = static_library('host_objects',
  'blocking.c', 'folder.c', 'host_objects.c', 's3.c', 's3_http.c', 's3_settings.c', 's3_sign.c', 's3_temporary.c', 's3_xml.c',
  include_directories: inc, dependencies: host_objects_deps)
host_objects_dep = declare_dependency(link_with: host_objects_lib, dependencies: host_objects_deps)

# tests/backup/objects_test.py runs the same program against S3.
test('objects_contract', executable('objects_contract_test', 'objects_contract_test.c',
  dependencies: [host_objects_dep, host_dep, test_dep]), suite: 'unit', timeout: 120)
test('folder', executable('folder_test', 'folder_test.c', dependencies: [host_objects_dep, host_dep, test_dep],
  link_args: ['-Wl,--wrap=fsync', '-Wl,--wrap=linkat', '-Wl,--wrap=setmntent']), suite: 'unit', timeout: 120)
test('s3', executable('s3_test', 's3_test.c', dependencies: [host_objects_dep, host_dep, test_dep]), suite: 'unit')
executable('objects_client', '../../../tests/backup/objects_client.c', dependencies: [host_objects_dep, host_dep], build_by_default: products)
if fuzzing
  executable('s3_xml_fuzz', 's3_xml_fuzz.c', dependencies: host_objects_dep, link_args: '-fsanitize=fuzzer')
endif
