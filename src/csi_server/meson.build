csi_server_sources = files(
  'csi_process.c',
  'csi_server.c',
  'freezer.c',
  'give_way.c',
)
