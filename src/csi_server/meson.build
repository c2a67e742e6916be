csi_server_sources = files(
  'csi_server.c',
)
