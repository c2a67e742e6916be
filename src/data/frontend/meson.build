# What the network frontends share.
frontend_lib = static_library('frontend', 'listener.c', 'shard.c', 'where.c', include_directories: inc, c_args: lto, dependencies: [engine_dep,
  tls_dep])
frontend_dep = declare_dependency(link_with: frontend_lib, dependencies: [engine_dep, tls_dep])

frame_test_dep = declare_dependency(
  link_with: static_library('frame_double', '../../../tests/doubles/frame_double.c',
    include_directories: inc, dependencies: [engine_dep, engine_test_dep, test_dep]),
  dependencies: [engine_dep, engine_test_dep, test_dep])

test('listener', executable('listener_test', 'listener_test.c',
  dependencies: [frontend_dep, engine_test_dep, test_dep]), suite: 'unit', timeout: 60)

# Here because its connections are the engine room's double.
test('tls', executable('tls_test', '../tls/tls_test.c',
  dependencies: [tls_dep, engine_test_dep, test_dep]), suite: 'unit', timeout: 60)

test('tls_record', executable('tls_record_test', '../tls/tls_record_test.c', dependencies: [tls_dep, test_dep]), suite: 'unit', timeout: 60)

nbd_lib = static_library('nbd',
  'nbd/nbd_command.c', 'nbd/nbd_handshake.c', 'nbd/nbd_linger.c', 'nbd/nbd_meta.c', 'nbd/nbd_reply.c',
  'nbd/nbd_server.c', 'nbd/nbd_tls.c', 'nbd/nbd_transmission.c',
  include_directories: inc, c_args: lto, dependencies: frontend_dep)
nbd_dep = declare_dependency(link_with: nbd_lib, dependencies: frontend_dep)

nbd_test_dep = declare_dependency(
  link_with: static_library('nbd_client_double', '../../../tests/doubles/nbd_client_double.c',
    include_directories: inc, dependencies: [rt_dep, test_dep]),
  dependencies: [rt_dep, test_dep])

test('nbd', executable('nbd_test', 'nbd/nbd_test.c',
  dependencies: [nbd_dep, nbd_test_dep, frame_test_dep]), suite: 'unit', timeout: 120)

test('nbd_tls', executable('nbd_tls_test', 'nbd/nbd_tls_test.c',
  dependencies: [nbd_dep, nbd_test_dep, frame_test_dep, gnutls_dep]), suite: 'unit', timeout: 120)

# The same over the real store.
test('nbd_store', executable('nbd_store_test', 'nbd/nbd_store_test.c', '../../../tests/doubles/engine_testrt.c',
  dependencies: [nbd_dep, nbd_test_dep, store_dep]), suite: 'unit', timeout: 120)

if fuzzing
  executable('nbd_fuzz', 'nbd/nbd_fuzz.c',
    dependencies: [nbd_dep, engine_test_dep],
    link_args: '-fsanitize=fuzzer')
endif

nvmf_lib = static_library('nvmf',
  'nvmf/nvmf_access.c', 'nvmf/nvmf_admin.c', 'nvmf/nvmf_admission.c', 'nvmf/nvmf_auth.c', 'nvmf/nvmf_auth_run.c', 'nvmf/nvmf_command.c',
  'nvmf/nvmf_controller.c', 'nvmf/nvmf_fabrics.c',
  'nvmf/nvmf_fence.c', 'nvmf/nvmf_foreign.c', 'nvmf/nvmf_gate.c', 'nvmf/nvmf_lease.c',
  'nvmf/nvmf_identify.c', 'nvmf/nvmf_io.c', 'nvmf/nvmf_log.c', 'nvmf/nvmf_path.c', 'nvmf/nvmf_receive.c', 'nvmf/nvmf_reply.c',
  'nvmf/nvmf_request.c',
  'nvmf/nvmf_relay.c', 'nvmf/nvmf_reservation.c', 'nvmf/nvmf_server.c', 'nvmf/nvmf_status.c', 'nvmf/nvmf_tls.c',
  include_directories: inc, c_args: lto, dependencies: [frontend_dep, nvme_dep])
nvmf_dep = declare_dependency(link_with: nvmf_lib, dependencies: [frontend_dep, nvme_dep])

nvmf_test_dep = declare_dependency(
  link_with: static_library('nvmf_double', '../../../tests/doubles/nvmf_frame_double.c', '../../../tests/doubles/nvmf_host_double.c',
    include_directories: inc, dependencies: [nvmf_dep, frame_test_dep]),
  dependencies: [nvmf_dep, frame_test_dep])

test('nvmf', executable('nvmf_test', 'nvmf/nvmf_test.c',
  dependencies: nvmf_test_dep), suite: 'unit', timeout: 120)

test('nvmf_fence', executable('nvmf_fence_test', 'nvmf/nvmf_fence_test.c',
  dependencies: nvmf_test_dep), suite: 'unit', timeout: 120)

test('nvmf_access', executable('nvmf_access_test', 'nvmf/nvmf_access_test.c',
  dependencies: [nvmf_dep, test_dep]), suite: 'unit', timeout: 60)

test('nvmf_admission', executable('nvmf_admission_test', 'nvmf/nvmf_admission_test.c',
  dependencies: nvmf_test_dep), suite: 'unit', timeout: 120)

test('nvmf_auth', executable('nvmf_auth_test', 'nvmf/nvmf_auth_test.c',
  dependencies: nvmf_test_dep), suite: 'unit', timeout: 120)

test('nvmf_gate', executable('nvmf_gate_test', 'nvmf/nvmf_gate_test.c',
  dependencies: nvmf_test_dep), suite: 'unit', timeout: 120)

test('nvmf_tls', executable('nvmf_tls_test', 'nvmf/nvmf_tls_test.c',
  dependencies: [nvmf_test_dep, nvme_host_dep]), suite: 'unit', timeout: 120)

test('nvmf_reservation', executable('nvmf_reservation_test', 'nvmf/nvmf_reservation_test.c',
  dependencies: [nvmf_dep, test_dep]), suite: ['unit', 'heavy'], timeout: 120)

test('nvmf_hostile', executable('nvmf_hostile_test', 'nvmf/nvmf_hostile_test.c',
  dependencies: [nvmf_dep, nvmf_test_dep, engine_test_dep]), suite: 'unit', timeout: 120)

test('nvmf_snapshot', executable('nvmf_snapshot_test', 'nvmf/nvmf_snapshot_test.c',
  dependencies: [nvmf_dep, nvmf_test_dep, engine_test_dep]), suite: 'unit', timeout: 60)

test('nvmf_status', executable('nvmf_status_test', 'nvmf/nvmf_status_test.c',
  dependencies: [nvmf_dep, nvmf_test_dep, engine_test_dep]), suite: 'unit', timeout: 60)

if fuzzing
  foreach name : ['nvmf_access_fuzz', 'nvmf_auth_fuzz', 'nvmf_command_fuzz', 'nvmf_fuzz', 'nvmf_reservation_fuzz']
    executable(name, 'nvmf' / name + '.c',
      dependencies: [nvmf_dep, engine_test_dep],
      link_args: '-fsanitize=fuzzer')
  endforeach
endif

ublk_lib = static_library('ublk',
  'ublk/ublk_device.c', 'ublk/ublk_record.c', 'ublk/ublk_server.c',
  include_directories: inc, c_args: lto, dependencies: frontend_dep)
ublk_dep = declare_dependency(link_with: ublk_lib, dependencies: frontend_dep)

test('ublk', executable('ublk_test', 'ublk/ublk_test.c', '../../../tests/doubles/ublk_blk_double.c',
  dependencies: [ublk_dep, engine_test_dep, test_dep]), suite: 'unit', timeout: 60)

if fuzzing
  executable('ublk_fuzz', 'ublk/ublk_fuzz.c', dependencies: [ublk_dep, engine_test_dep],
    link_args: '-fsanitize=fuzzer')
endif
