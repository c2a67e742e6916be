if not get_option('csi')
  subdir_done()
endif
csi_proto = custom_target('csi-proto', input: 'csi.proto', output: ['csi.pb-c.c', 'csi.pb-c.h'],
  command: [find_program('protoc-c'), '--proto_path=@CURRENT_SOURCE_DIR@', '--c_out=@OUTDIR@', '@INPUT@'])
protobuf_dep = dependency('libprotobuf-c')
csi_lib = static_library('csi', 'csi.c', 'csi_admit.c', 'csi_backup.c', 'csi_claim.c', 'csi_codes.c', 'csi_controller.c', 'csi_create.c', 'csi_format.c', 'csi_freeze.c', 'csi_group.c', 'csi_group_backup.c', 'csi_host.c', 'csi_luks.c',
  'csi_lease.c', 'csi_list.c', 'csi_lost.c', 'csi_metadata.c', 'csi_node.c', 'csi_reclaim.c', 'csi_request.c', 'csi_share.c', 'csi_snapshot.c', csi_proto,
  include_directories: inc, dependencies: [js_dep, protobuf_dep])
csi_dep = declare_dependency(link_with: csi_lib, sources: csi_proto[1], dependencies: [js_dep, protobuf_dep])
test('csi_codes', executable('csi_codes_test', 'csi_codes_test.c', dependencies: [test_dep, csi_dep]), suite: 'unit')
if fuzzing
  executable('csi_fuzz', 'csi_fuzz.c', dependencies: csi_dep, link_args: '-fsanitize=fuzzer')
endif
