sim_sources = files('../src/data/replica/service/copy_service.c', '../src/sim/run/sim_options.c', '../src/sim/run/sim_heap.c',
  '../src/sim/run/sim_hints.c', '../src/sim/run/sim_mutants.c', '../src/sim/run/sim_seeds.c', '../src/sim/run/sim_wire.c')
wire_deps = [nvmf_dep, replica_remote_dep, replica_server_dep]
oxbow_sim = executable('oxbow-sim', sim_sources, dependencies: [sim_pool_dep, sim_cluster_dep, wire_deps],
  build_by_default: products, install: true)
oxbow_sim_mutants = executable('oxbow-sim-mutants', sim_sources, c_args: '-DOXBOW_MUTANTS', build_by_default: false,
  dependencies: [sim_pool_dep, sim_cluster_mutants_dep, wire_deps])

if products
  test('sim-seeds', oxbow_sim, args: ['--seeds', '1..40'], suite: 'sim', timeout: 300)
endif
oxbowd = executable('oxbowd',
  '../src/daemon/oxbowd_run.c', '../src/daemon/oxbowd_api.c', '../src/daemon/oxbowd_check.c', '../src/daemon/oxbowd_cluster.c',
  '../src/daemon/oxbowd_copies.c', '../src/daemon/oxbowd_events.c',
  '../src/daemon/oxbowd_files.c', '../src/daemon/oxbowd_listen.c', '../src/daemon/oxbowd_log.c', '../src/daemon/oxbowd_meta.c',
  '../src/daemon/oxbowd_nbd.c', '../src/daemon/oxbowd_nvmf.c',
  '../src/daemon/oxbowd_options.c', '../src/daemon/oxbowd_ublk.c',
  include_directories: inc,
  dependencies: [http_dep, ticket_dep, nbd_dep, replica_service_dep, host_dep, host_text_dep], build_by_default:
  products, install: true)

oxbow = executable('oxbow',
  '../src/cli/oxbow_help.c', '../src/cli/command_line.c', '../src/cli/command_names.c', '../src/cli/remarks.c',
  '../src/cli/terminal.c', '../src/cli/values.c',
  '../src/cli/host/oxbow_archive.c', '../src/cli/oxbow_ask.c', '../src/cli/host/oxbow_attach.c',
  '../src/cli/host/oxbow_attach_lease.c', '../src/cli/host/oxbow_attach_on.c', '../src/cli/oxbow_lease.c',
  '../src/client/oxbow_client.c', '../src/cli/oxbow_daemon.c', '../src/cli/oxbow_generate.c',
  '../src/cli/oxbow_job.c', '../src/cli/host/oxbow_keep.c', '../src/cli/oxbow_metrics.c', '../src/cli/oxbow_mirror.c',
  '../src/cli/oxbow_replica.c',
  '../src/cli/oxbow_nvme.c', '../src/cli/oxbow_pool.c', '../src/cli/host/oxbow_run.c', '../src/cli/oxbow_show.c',
  '../src/cli/oxbow_snapshot.c', '../src/cli/oxbow_status.c', '../src/cli/host/oxbow_support.c',
  '../src/cli/oxbow_cluster.c', '../src/cli/oxbow_token.c', '../src/cli/top/oxbow_top.c', '../src/cli/top/oxbow_top_draw.c',
  '../src/cli/top/oxbow_top_read.c', '../src/cli/oxbow_wish.c',
  '../src/cli/oxbow_ublk.c', '../src/cli/oxbow_verbs.c', '../src/cli/oxbow_volume.c', '../src/cli/oxbow_volume_show.c',
  include_directories: inc, dependencies: [js_dep, ticket_dep, nvme_dep, attach_dep, dependency('libcurl'), cc.find_library('m')],
  build_by_default: products, install: true)

executable('oxbow-bench', '../src/bench/bench_command.c', '../src/bench/bench_load.c', '../src/client/oxbow_client.c',
  include_directories: inc, dependencies: [nvme_host_dep, host_dep, host_text_dep, js_dep, dependency('libcurl')], build_by_default: products,
  install: true)

if products
  executable('oxbow-csi', '../src/csi_server/csi_server.c', '../src/client/oxbow_client.c', include_directories: inc,
    dependencies: [csi_dep, host_text_dep, dependency('libcurl'), dependency('threads'), cc.find_library('grpc'), cc.find_library('gpr')],
    install: true)
endif

# dist/oxbow.1 and dist/oxbow.bash are made by `oxbow generate`; tests/cli_test.py holds them against it.
install_man('../dist/oxbow.1', '../dist/oxbow-bench.1', '../dist/oxbow-csi.1', '../dist/oxbow-sim.1', '../dist/oxbowd.8')
install_data('../dist/oxbow.bash', rename: 'oxbow',
  install_dir: get_option('datadir') / 'bash-completion' / 'completions')
foreach unit : ['oxbowd.service', 'oxbow-attach.service', 'oxbow-attachments.service', 'oxbow-csi.service',
  'oxbow-metrics.socket', 'oxbow-metrics@.service']
  configure_file(input: '../dist' / unit, output: unit,
    configuration: {'bindir': get_option('prefix') / get_option('bindir')},
    install: true, install_dir: get_option('prefix') / 'lib' / 'systemd' / 'system')
endforeach
install_data('../dist/oxbow-alerts.yml', '../dist/kubernetes.yaml', '../dist/oxbow-grafana.json', install_dir:
  get_option('datadir') / 'oxbow')
configure_file(input: '../dist/60-oxbow.rules', output: '60-oxbow.rules',
  configuration: {'bindir': get_option('prefix') / get_option('bindir')},
  install: true, install_dir: get_option('prefix') / 'lib' / 'udev' / 'rules.d')
