csi_server_sources = files(
  'csi_files.c',
  'csi_process.c',
  'csi_server.c',
  'freezer.c',
  'give_way.c',
  'mount_use.c',
  'nfs_server.c',
  'share_keeper.c',
  'share_relay.c',
  'shares.c',
  'trim.c',
  'upkeep.c',
)
