sim_sources = [files('oxbow-sim.c'), sim_run_sources]
wire_deps = [replica_service_dep, replica_remote_dep]
oxbow_sim = executable('oxbow-sim', sim_sources, dependencies: [sim_pool_dep, sim_cluster_dep, wire_deps, sim_sites_dep],
  build_by_default: products, install: true)
oxbow_sim_mutants = executable('oxbow-sim-mutants', sim_sources, plant.process(control_mutant_sources, sites_mutant_sources), c_args: '-DOXBOW_MUTANTS', build_by_default: false,
  dependencies: [sim_pool_dep, sim_cluster_mutants_dep, wire_deps, sim_sites_dep])

if products
  test('sim-seeds', oxbow_sim, args: ['--seeds', '1..40'], suite: 'sim', timeout: 300)
endif
oxbowd = executable('oxbowd', 'oxbowd.c', daemon_sources,
  include_directories: inc,
  dependencies: [http_dep, host_objects_dep, ticket_dep, nbd_dep, replica_service_dep, host_dep, host_text_dep, openssl_dep,
    dependency('cjose'), dependency('libcurl'), dependency('sqlite3')],
  build_by_default: products, install: true)

# The NBD server without the archives under it: src/cli/offline/image_nbd.c takes their place.
oxbow = executable('oxbow', 'oxbow.c', cli_sources, client_sources,
  objects: [nbd_lib.extract_all_objects(recursive: false), frontend_lib.extract_all_objects(recursive: false)],
  include_directories: inc, dependencies: [js_dep, ticket_dep, zone_dep, nvme_dep, attach_dep, backup_dep, host_objects_dep, host_dep, tls_dep,
    dependency('libcurl'), cc.find_library('m')],
  build_by_default: products, install: true)

executable('oxbow-bench', 'oxbow-bench.c', bench_sources, client_sources,
  include_directories: inc, dependencies: [nvme_host_dep, host_dep, host_text_dep, js_dep, dependency('libcurl')], build_by_default: products,
  install: true)

if products and get_option('csi')
  # It runs inside nfs-ganesha, which has no sanitizer's library.
  ganesha_preload = shared_module('oxbow-ganesha', '../src/csi_server/ganesha_preload.c', '../src/csi_server/fs_reserve.c',
    include_directories: inc, name_prefix: '', override_options: ['b_sanitize=none'],
    c_args: '-fno-sanitize=all', dependencies: dependency('threads'), install: true, install_dir: 'lib/oxbow')
  executable('oxbow-csi', 'oxbow-csi.c', csi_server_sources, operator_sources, client_sources, include_directories: inc,
    dependencies: [csi_dep, nvme_dep, meta_dep, host_dep, host_text_dep, openssl_dep, dependency('libcurl'), dependency('threads'), cc.find_library('grpc'), cc.find_library('gpr')],
    link_depends: ganesha_preload, install: true)
endif

plugin_modules = []
foreach module : ['adopt', 'adoption', 'cluster', 'console', 'copier', 'hold', 'main', 'reclaim', 'rollback', 'rollback_plan', 'sharing']
  plugin_modules += files('../deploy/kubectl/kubectl_oxbow' / module + '.py')
endforeach
custom_target(output: 'kubectl-oxbow', command: [find_program('../deploy/kubectl/pack'), '@OUTPUT@'], depend_files: plugin_modules,
  install: true, install_dir: get_option('bindir'), install_mode: 'rwxr-xr-x')

# dist/oxbow.1 is made by `oxbow generate`; tests/api/cli_test.py holds it against it.
install_man('../dist/oxbow.1', '../dist/oxbow-bench.1', '../dist/oxbow-csi.1', '../dist/oxbow-sim.1', '../dist/oxbowd.8')
install_data('../dist/oxbow.bash', rename: 'oxbow',
  install_dir: get_option('datadir') / 'bash-completion' / 'completions')
install_data('../dist/oxbow.zsh', rename: '_oxbow', install_dir: get_option('datadir') / 'zsh' / 'site-functions')
install_data('../dist/oxbow.fish', install_dir: get_option('datadir') / 'fish' / 'vendor_completions.d')
foreach unit : ['oxbowd.service', 'oxbow-attach.service', 'oxbow-attachments.service', 'oxbow-csi.service',
  'oxbow-paths.service', 'oxbow-shutdown.service', 'oxbow-metrics.socket', 'oxbow-metrics@.service']
  configure_file(input: '../dist' / unit, output: unit,
    configuration: {'bindir': get_option('prefix') / get_option('bindir')},
    install: true, install_dir: get_option('prefix') / 'lib' / 'systemd' / 'system')
endforeach
install_data('../dist/kubernetes.yaml', '../deploy/helm/oxbow/files/oxbow-alerts.yml', '../deploy/helm/oxbow/files/oxbow-grafana.json',
  install_dir: get_option('datadir') / 'oxbow')
configure_file(input: '../dist/libvirt-hook', output: 'libvirt-hook', configuration: {'bindir': get_option('prefix') / get_option('bindir')})
install_data(meson.current_build_dir() / 'libvirt-hook', rename: 'oxbow', install_mode: 'rwxr-xr-x',
  install_dir: get_option('sysconfdir') / 'libvirt' / 'hooks' / 'qemu.d')
configure_file(input: '../dist/60-oxbow.rules', output: '60-oxbow.rules',
  configuration: {'bindir': get_option('prefix') / get_option('bindir')},
  install: true, install_dir: get_option('prefix') / 'lib' / 'udev' / 'rules.d')
install_data('../dist/55-oxbow-guests.rules', '../dist/61-oxbow-lvm.rules', install_dir: get_option('prefix') / 'lib' / 'udev' / 'rules.d')
install_data('../dist/oxbow-host-filters', install_mode: 'rwxr-xr-x', install_dir: get_option('prefix') / 'libexec' / 'oxbow')
