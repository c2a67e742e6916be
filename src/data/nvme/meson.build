nvme_lib = static_library('nvme',
  'nvme_auth_crypto.c', 'nvme_auth_proof.c', 'nvme_directory.c', 'nvme_nqn.c', 'nvme_psk.c', 'nvme_secret.c', 'nvme_status.c', 'nvme_wrap.c', 'nvmetcp_pdu.c',
  include_directories: inc, c_args: lto, dependencies: tls_dep)
nvme_dep = declare_dependency(link_with: nvme_lib, dependencies: tls_dep)

test('nvmetcp_pdu', executable('nvmetcp_pdu_test', 'nvmetcp_pdu_test.c',
  dependencies: [nvme_dep, test_dep]), suite: 'unit', timeout: 60)

test('nvme_secret', executable('nvme_secret_test', 'nvme_secret_test.c',
  dependencies: [nvme_dep, test_dep]), suite: 'unit', timeout: 60)

test('nvme_auth_crypto', executable('nvme_auth_crypto_test', 'nvme_auth_crypto_test.c',
  dependencies: [nvme_dep, gnutls_dep, test_dep]), suite: 'unit', timeout: 60)

test('nvme_wrap', executable('nvme_wrap_test', 'nvme_wrap_test.c',
  dependencies: [nvme_dep, test_dep]), suite: 'unit', timeout: 60)

test('nvme_psk', executable('nvme_psk_test', 'nvme_psk_test.c',
  dependencies: [nvme_dep, test_dep]), suite: 'unit', timeout: 60)

if fuzzing
  foreach name : ['nvme_directory_fuzz', 'nvme_psk_fuzz', 'nvme_secret_fuzz', 'nvmetcp_pdu_fuzz']
    executable(name, name + '.c', dependencies: nvme_dep, link_args: '-fsanitize=fuzzer')
  endforeach
endif
