csi_server_sources = files(
  'call_slots.c',
  'csi_files.c',
  'csi_process.c',
  'csi_server.c',
  'freezer.c',
  'fs_reserve.c',
  'give_way.c',
  'mount_use.c',
  'nfs_server.c',
  'rpc_drain.c',
  'share_keeper.c',
  'share_relay.c',
  'shares.c',
  'trim.c',
  'upkeep.c',
)
test('rpc_drain', executable('rpc_drain_test', 'rpc_drain_test.c', 'rpc_drain.c', dependencies: test_dep), suite: 'unit')
if fuzzing
  executable('rpc_drain_fuzz', 'rpc_drain_fuzz.c', 'rpc_drain.c', dependencies: base_dep, link_args: '-fsanitize=fuzzer')
endif
