sim_sources = files('copy_service.c', 'oxbow-sim.c', 'sim_heap.c', 'sim_hints.c', 'sim_mutants.c', 'sim_seeds.c', 'sim_wire.c')
wire_deps = [nvmf_dep, replica_remote_dep, replica_server_dep]
oxbow_sim = executable('oxbow-sim', sim_sources, dependencies: [sim_pool_dep, sim_cluster_dep, wire_deps],
  build_by_default: products, install: true)
oxbow_sim_mutants = executable('oxbow-sim-mutants', sim_sources, c_args: '-DOXBOW_MUTANTS', build_by_default: false,
  dependencies: [sim_pool_dep, sim_cluster_mutants_dep, wire_deps])

if products
  test('sim-seeds', oxbow_sim, args: ['--seeds', '1..40'], suite: 'sim', timeout: 300)
endif
oxbowd = executable('oxbowd',
  'oxbowd.c', 'oxbowd_api.c', 'oxbowd_check.c', 'oxbowd_cluster.c', 'oxbowd_copies.c', 'copy_service.c', 'oxbowd_events.c', 'oxbowd_files.c', 'oxbowd_listen.c', 'oxbowd_log.c', 'oxbowd_meta.c', 'oxbowd_nbd.c', 'oxbowd_nvmf.c',
  'oxbowd_options.c', 'oxbowd_ublk.c',
  include_directories: inc,
  dependencies: [http_dep, ticket_dep, nbd_dep, nvmf_dep, replica_server_dep, host_dep, host_text_dep], build_by_default: products, install: true)

oxbow = executable('oxbow',
  'oxbow.c', 'oxbow_archive.c', 'oxbow_ask.c', 'oxbow_attach.c', 'oxbow_attach_lease.c', 'oxbow_attach_on.c', 'oxbow_lease.c', 'oxbow_client.c', 'oxbow_daemon.c', 'oxbow_generate.c',
  'oxbow_job.c', 'oxbow_keep.c', 'oxbow_metrics.c', 'oxbow_mirror.c', 'oxbow_nvme.c', 'oxbow_pool.c', 'oxbow_run.c', 'oxbow_show.c', 'oxbow_snapshot.c', 'oxbow_status.c', 'oxbow_support.c',
  'oxbow_cluster.c', 'oxbow_token.c', 'oxbow_top.c', 'oxbow_top_draw.c', 'oxbow_top_read.c', 'oxbow_wish.c',
  'oxbow_ublk.c', 'oxbow_verbs.c', 'oxbow_volume.c', 'oxbow_volume_show.c',
  include_directories: inc, dependencies: [js_dep, ticket_dep, nvme_dep, attach_dep, dependency('libcurl'), cc.find_library('m')],
  build_by_default: products, install: true)

executable('oxbow-bench', 'oxbow-bench.c', 'bench_load.c', 'oxbow_client.c',
  include_directories: inc, dependencies: [nvme_host_dep, host_dep, js_dep, dependency('libcurl')], build_by_default: products, install: true)

if products
  executable('oxbow-csi', 'oxbow-csi.c', 'oxbow_client.c', include_directories: inc,
    dependencies: [csi_dep, dependency('libcurl'), dependency('threads'), cc.find_library('grpc'), cc.find_library('gpr')],
    install: true)
endif

# dist/oxbow.1 and dist/oxbow.bash are made by `oxbow generate`; tests/cli_test.py holds them against it.
install_man('../dist/oxbow.1', '../dist/oxbow-bench.1', '../dist/oxbow-csi.1', '../dist/oxbow-sim.1', '../dist/oxbowd.8')
install_data('../dist/oxbow.bash', rename: 'oxbow',
  install_dir: get_option('datadir') / 'bash-completion' / 'completions')
foreach unit : ['oxbowd.service', 'oxbow-attach.service', 'oxbow-attachments.service', 'oxbow-csi.service', 'oxbow-metrics.socket', 'oxbow-metrics@.service']
  configure_file(input: '../dist' / unit, output: unit,
    configuration: {'bindir': get_option('prefix') / get_option('bindir')},
    install: true, install_dir: get_option('prefix') / 'lib' / 'systemd' / 'system')
endforeach
install_data('../dist/oxbow-alerts.yml', '../dist/kubernetes.yaml', '../dist/oxbow-grafana.json', install_dir: get_option('datadir') / 'oxbow')
configure_file(input: '../dist/60-oxbow.rules', output: '60-oxbow.rules',
  configuration: {'bindir': get_option('prefix') / get_option('bindir')},
  install: true, install_dir: get_option('prefix') / 'lib' / 'udev' / 'rules.d')
