client_sources = files(
  'oxbow_client.c',
)
