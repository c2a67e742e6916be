sim_lib = static_library('sim',
  'sim_disk.c', 'sim_image.c', 'sim_loop.c', 'sim_medium.c', 'sim_net.c', 'sim_own_crc.c', 'sim_reactors.c', 'sim_trace.c',
  include_directories: inc, dependencies: rt_dep, c_args: untraced, override_options: busy)
sim_dep = declare_dependency(link_with: sim_lib, dependencies: rt_dep, include_directories: inc)

test('sim', executable('sim_test', 'sim_test.c', dependencies: [sim_dep, test_dep]), suite: 'unit')
test('pacer', executable('pacer_test', '../rt/pacer_test.c', dependencies: [sim_dep, test_dep]), suite: 'unit')
test('sim_image', executable('sim_image_test', 'sim_image_test.c', dependencies: [sim_dep, test_dep]), suite: ['unit', 'solo'])
test('sim_reactors', executable('sim_reactors_test', 'sim_reactors_test.c', dependencies: [sim_dep, test_dep]), suite: ['unit', 'solo'])

# The pool checker: clients, model, crash states. Linked with the store, or with the store that has bugs planted.
sim_pool_lib = static_library('sim_pool',
  'pool/pool_content.c', 'pool/pool_damage.c', 'pool/pool_kept.c', 'pool/pool_model.c', 'pool/pool_mutants.c', 'pool/pool_run.c',
  'pool/pool_spread.c', 'pool/pool_value.c', 'pool/pool_work.c',
  c_args: ['-DOXBOW_MUTANTS'] + untraced, # it reads pools that are narrow, too
  include_directories: inc, dependencies: sim_dep, override_options: busy)
sim_pool_dep = declare_dependency(link_with: sim_pool_lib, dependencies: sim_dep, include_directories: inc)

sim_stories_dep = declare_dependency(dependencies: sim_pool_dep,
  link_with: static_library('sim_stories', 'pool/pool_stories.c', include_directories: inc, dependencies: sim_dep,
    c_args: '-DSTORIES_PATH="@0@"'.format(meson.project_source_root() / 'tests/released/format-3/stories.xz')))

test('pool_content', executable('pool_content_test', 'pool/pool_content_test.c', dependencies: [sim_pool_dep, test_dep]),
  suite: 'unit')
test('pool_discard', executable('pool_discard_test', 'pool/pool_discard_test.c', dependencies: [sim_dep, store_dep, test_dep]),
  suite: 'unit', timeout: 120)
test('pool_upkeep',
  executable('pool_upkeep_test', 'pool/pool_upkeep_test.c', dependencies: [sim_dep, store_dep, test_dep]),
  suite: 'unit')
test('pool_meanwhile', executable('pool_meanwhile_test', 'pool/pool_meanwhile_test.c', dependencies: [sim_pool_dep, store_dep, test_dep]),
  suite: ['unit', 'solo', 'heavy'], timeout: 120)
test('pool_format',
  executable('pool_format_test', 'pool/pool_format_test.c', dependencies: [sim_dep, store_dep, test_dep]),
  suite: 'unit')
test('pool_model',
  executable('pool_model_test', 'pool/pool_model_test.c', dependencies: [sim_pool_dep, store_dep, test_dep]),
  suite: 'unit')
foreach name : ['pool_cow_cost', 'pool_cow_layout', 'pool_cow_full', 'pool_cow_hurt']
  test(name, executable(name + '_test', 'pool' / name + '_test.c', dependencies: [sim_dep, store_dep, test_dep]),
    suite: ['unit', 'solo'] + (name == 'pool_cow_hurt' ? [] : ['heavy']), timeout: 120)
endforeach
# solo: one thread under a seed, where TSan sees nothing and takes a hundred times as long.
test('pool_nth', executable('pool_nth_test', 'pool/pool_nth_test.c', dependencies: [sim_pool_dep, store_dep, test_dep],
  link_args: ['-Wl,--wrap=aligned_alloc', '-Wl,--wrap=mem_try_realloc']),
  suite: ['unit', 'solo', 'heavy'], timeout: 120)
# heavy: minutes under ASan, where it is left to `make asan`. sweep: `make test` runs a sample of its cases (OXBOW_SWEEP_STEP).
test('pool_rot', executable('pool_rot_test', 'pool/pool_rot_test.c', dependencies: [sim_pool_dep, store_dep, test_dep]),
  suite: ['unit', 'solo', 'heavy', 'sweep'], timeout: 120)
test('pool_forge', executable('pool_forge_test', 'pool/pool_forge_test.c', 'pool/pool_forge.c', dependencies: [sim_stories_dep, store_dep, test_dep]),
  suite: ['unit', 'solo', 'heavy', 'sweep'], timeout: 120)
if fuzzing
  executable('pool_fuzz', 'pool/pool_fuzz.c', 'pool/pool_forge.c', dependencies: [sim_stories_dep, store_dep], link_args: '-fsanitize=fuzzer')
endif
# With the planted bugs, to show that the loss would be seen.
if products
  foreach name : ['pool_checksum', 'pool_crash', 'pool_decay', 'pool_hurt', 'pool_import', 'pool_large', 'pool_note', 'pool_ring', 'pool_slow_read', 'pool_sweep', 'pool_unsettled',
  'pool_readahead', 'pool_rules', 'pool_runs']
    test(name, executable(name + '_test', 'pool' / name + '_test.c', dependencies: [sim_stories_dep, store_mutants_dep, test_dep]),
      suite: ['unit', 'solo', 'planted'], timeout: 120,
      env: name in ['pool_checksum', 'pool_decay', 'pool_note'] ? killed_processes : environment())
  endforeach
endif

# Whole nodes: engines, copies, pools, and the ways between them.
sim_cluster_lib = static_library('sim_cluster',
  'cluster/cluster_catalog.c', 'cluster/cluster_clients.c', 'cluster/cluster_director.c', 'cluster/cluster_history.c',
  'cluster/cluster_hosts.c', 'cluster/cluster_link.c', 'cluster/cluster_lost.c', 'cluster/cluster_mutants.c',
  'cluster/cluster_peace.c', 'cluster/cluster_plan.c', 'cluster/cluster_probe.c', 'cluster/cluster_process.c',
  'cluster/cluster_progress.c', 'cluster/cluster_quorum.c', 'cluster/cluster_refuse.c', 'cluster/cluster_repair.c', 'cluster/cluster_rest.c', 'cluster/cluster_rollback.c',
  'cluster/cluster_decay.c', 'cluster/cluster_rot.c', 'cluster/cluster_run.c', 'cluster/cluster_shape.c', 'cluster/cluster_space.c', 'cluster/cluster_status.c',
  'cluster/cluster_story.c', 'cluster/cluster_views.c',
  c_args: ['-DOXBOW_MUTANTS'] + untraced, # it aims at the regions and map pages of narrow pools, too
  include_directories: inc, dependencies: sim_dep, override_options: busy)
sim_cluster_dep = declare_dependency(link_with: sim_cluster_lib, dependencies: [sim_dep, engine_dep, mirror_dep, replica_dep, store_dep],
  include_directories: inc)
# Whoever links this adds engine_dep after it: that brings the mirror without planted bugs, and the first one on the command line wins.
sim_cluster_mutants_dep = declare_dependency(link_with: sim_cluster_lib, include_directories: inc,
  dependencies: [sim_dep, mirror_mutants_dep, replica_mutants_dep, store_mutants_dep])
# A copy in a pool of this process, on a disk where an I/O takes time.
test('replica_local',
  executable('replica_local_test', '../data/replica/replica_local_test.c',
    dependencies: [replica_dep, store_dep, sim_dep, test_dep]),
  suite: 'unit')
test('mirror_range',
  executable('mirror_range_test', '../data/replication/mirror_range_test.c', dependencies: [mirror_dep, sim_dep, test_dep]),
  suite: 'unit')
test('mirror_window',
  executable('mirror_window_test', '../data/replication/session/mirror_window_test.c', dependencies: [mirror_dep, sim_dep, test_dep]),
  suite: 'unit')
# A volume on several copies, each of which does as a test says.
mirror_tests = files(
  '../../tests/doubles/checksum_plant.c',
  '../../tests/doubles/mirror_world.c',
  '../data/replication/set/set_test.c',
  '../data/replication/gate/gate_test.c',
  '../data/replication/session/session_test.c',
  '../data/replication/trust/mirror_power_test.c',
  '../data/replication/request/request_test.c',
  '../data/replication/marks/marks_test.c',
  '../data/replication/repair/mirror_damage_test.c',
  '../data/replication/repair/interrupted_test.c',
  '../data/replication/changes/bitmap_test.c',
  '../data/replication/trust/torn_writes_test.c',
  '../data/replication/rebuild/mirror_rebuild_test.c',
  '../data/replication/rebuild/mirror_space_test.c',
  '../data/replication/resync/resync_test.c',
  '../data/replication/io/mirror_test.c',
  '../data/replication/scrub/scrub_test.c',
  '../data/replication/layers/mirror_snapshot_test.c',
  '../data/replication/rollback/mirror_rollback_test.c',
  '../data/replication/membership/mirror_second_fault_test.c')
test('mirror', executable('mirror_test', mirror_tests, dependencies: [mirror_dep, replica_dep, store_dep, sim_dep, test_dep]),
  suite: ['unit', 'heavy'], timeout: 120)
# Two tests with bugs to plant, which they must notice (oxbow-sim-mutants --by).
executable('mirror_mutants_test', mirror_tests, 'mutant_choice.c', c_args: '-DOXBOW_MUTANTS', build_by_default: false,
  dependencies: [mirror_mutants_dep, replica_mutants_dep, store_mutants_dep, sim_dep, test_dep])
executable('replica_mutants_test', '../data/replica/replica_local_test.c', 'mutant_choice.c', c_args: '-DOXBOW_MUTANTS',
  build_by_default: false,
  dependencies: [replica_mutants_dep, store_mutants_dep, sim_dep, test_dep])
# The rules of recent lists. The second program also plants a bug in each rule.
lists_tests = files('../../tests/doubles/checksum_plant.c', '../../tests/doubles/mirror_world.c', '../../tests/doubles/replica_restart.c',
  '../data/replication/changes/mirror_lists_test.c')
test('mirror_lists', executable('mirror_lists_test', lists_tests, dependencies: [mirror_dep, replica_dep, store_dep, sim_dep, test_dep]),
  suite: ['unit', 'solo', 'heavy'], timeout: 120)
if products
  test('mirror_lists_mutants', executable('mirror_lists_mutants_test', lists_tests, 'mutant_choice.c', c_args: '-DOXBOW_MUTANTS',
    dependencies: [mirror_mutants_dep, replica_mutants_dep, store_mutants_dep, sim_dep, test_dep]),
    suite: ['unit', 'solo', 'planted', 'long'], timeout: 120)
endif
if products
  test('helpers', executable('helpers_test', 'helpers_test.c', '../../tests/doubles/checksum_plant.c', '../../tests/doubles/mirror_world.c',
    'mutant_choice.c', plant.process('../rt/helpers.c', '../data/tls/link.c'), c_args: '-DOXBOW_MUTANTS',
    dependencies: [mirror_mutants_dep, replica_mutants_dep, store_mutants_dep, tls_dep, sim_dep, test_dep]),
    suite: ['unit', 'solo', 'planted'])
endif
test('replica_run',
  executable('replica_run_test', 'replica_run_test.c', dependencies: [replica_dep, store_dep, sim_dep, test_dep]),
  suite: ['unit', 'solo'], timeout: 120)

test('cluster_history', executable('cluster_history_test', 'cluster/cluster_history_test.c', dependencies: [sim_cluster_dep,
  test_dep]),
  suite: 'unit')

# A mirrored volume, and who serves it.
mirror_double_dep = declare_dependency(
  link_with: static_library('mirror_double', '../../tests/doubles/mirror_double.c',
    include_directories: inc, dependencies: [engine_dep, replica_dep, sim_dep, test_dep]),
  dependencies: [engine_dep, replica_dep, store_dep, sim_dep, test_dep])

test('mirror_stall', executable('mirror_stall_test', '../data/replication/stall/mirror_stall_test.c',
  dependencies: mirror_double_dep), suite: 'unit', timeout: 60)
test('engine_mirror', executable('engine_mirror_test', '../data/export/engine_mirror_test.c',
  dependencies: mirror_double_dep), suite: 'unit', timeout: 60)
test('mirror_catalogue', executable('mirror_catalogue_test', '../data/replication/loop/mirror_catalogue_test.c',
  dependencies: mirror_double_dep), suite: 'unit', timeout: 60)
test('nbd_mirror', executable('nbd_mirror_test', '../data/frontend/nbd/nbd_mirror_test.c',
  dependencies: [mirror_double_dep, nbd_dep, nbd_test_dep]), suite: ['unit', 'heavy'], timeout: 120)
test('nvmf_mirror', executable('nvmf_mirror_test',
  '../data/frontend/nvmf/nvmf_mirror_test.c', '../../tests/doubles/nvmf_host_double.c',
  dependencies: [mirror_double_dep, nvmf_dep]), suite: 'unit', timeout: 120)
test('nvmf_path', executable('nvmf_path_test',
  '../data/frontend/nvmf/nvmf_path_test.c', '../../tests/doubles/nvmf_host_double.c',
  dependencies: [mirror_double_dep, nvmf_dep]), suite: 'unit', timeout: 120)
test('ublk_mirror', executable('ublk_mirror_test',
  '../data/frontend/ublk/ublk_mirror_test.c', '../../tests/doubles/ublk_blk_double.c',
  dependencies: [mirror_double_dep, ublk_dep]), suite: ['unit', 'heavy'], timeout: 60)
