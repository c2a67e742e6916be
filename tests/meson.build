# Tests that need the real platform link it here, above the rooms: src/ rooms below never see host/.
test('frees', executable('frees_test', '../src/data/store/frees_test.c', dependencies: [store_dep, host_dep, test_dep]),
  suite: 'unit', timeout: 300)
test('backing', executable('backing_test', '../src/data/store/backing_test.c', dependencies: [store_dep, host_dep, test_dep],
  link_args: '-Wl,--wrap=rt_disk_space,--wrap=rt_disk_expect'), suite: ['unit', 'heavy'], timeout: 120)
test('store', executable('store_test', '../src/data/store/store_test.c', dependencies: [store_dep, host_dep, test_dep]),
  suite: 'unit', timeout: 300)

# The clients the whole-process tests steer (tests/*/*_test.py). They share nothing with the daemon but base/.
verify_client = executable('verify_client',
  'verify/verify_client.c', 'verify/ledger.c', 'verify/nbd_client.c',
  include_directories: include_directories('verify'), dependencies: base_dep, build_by_default: products)

# What a mirror costs beside the store alone.
executable('engine_cost', 'bench/engine_cost.c', dependencies: [engine_dep, replica_dep, store_dep, host_dep], build_by_default: products)
executable('reactor_cost', 'bench/reactor_cost.c', dependencies: [engine_dep, replica_dep, store_dep, host_dep], build_by_default: products)
# What intents cost it: the same with a bug planted that does without.
executable('intents_cost', 'bench/engine_cost.c', engine_sources, c_args: '-DOXBOW_MUTANTS', build_by_default: false,
  include_directories: inc, dependencies: [mirror_mutants_dep, crypto_dep, replica_dep, store_dep, host_dep])
# And the way to a copy in another process.
executable('copy_cost', 'bench/copy_cost.c',
  dependencies: [replica_service_dep, replica_remote_dep, store_dep, host_dep], build_by_default: products)

# What loopback TCP allows by itself, to hold the figures of oxbow-bench against.
executable('pingpong', 'bench/pingpong.c', dependencies: [base_dep, dependency('liburing')], build_by_default: products)

# The NVMe/TCP host and target against each other, on a simulated network.
test('nvme_sim', executable('nvme_sim_test', 'simulated/nvme_sim_test.c', '../src/bench/bench_load.c',
  dependencies: [nvmf_dep, nvme_host_dep, engine_dep, engine_test_dep, sim_dep, test_dep]), suite: ['unit', 'heavy'], timeout: 240)

# The same over a mirror.
test('nvme_mirror', executable('nvme_mirror_test', 'simulated/nvme_mirror_test.c', '../src/bench/bench_load.c',
  dependencies: [nvmf_dep, nvme_host_dep, mirror_double_dep]), suite: ['unit', 'heavy'], timeout: 240)

test('large_volume', executable('large_volume_test', 'simulated/large_volume_test.c', dependencies: mirror_double_dep), suite: 'unit', timeout: 60)

# A copy on another node: client, network, target, server, pool.
replica_wire_deps = [replica_service_dep, replica_remote_dep, store_dep, sim_dep, test_dep]
test('replica_wire', executable('replica_wire_test', 'simulated/replica_wire_test.c', 'doubles/channel_double.c',
  dependencies: replica_wire_deps),
  suite: ['unit', 'heavy', 'sweep'], timeout: 240, env: killed_processes)
test('channel', executable('channel_test', 'simulated/channel_test.c', 'doubles/replica_double.c', dependencies: replica_wire_deps),
  suite: 'unit', timeout: 120)

# With bugs to plant, which it must notice (oxbow-sim-mutants --by).
executable('channel_mutants_test', 'simulated/channel_test.c', 'doubles/replica_double.c', plant.process('../src/data/replica/channel_server.c'),
  '../src/sim/mutant_choice.c', c_args: '-DOXBOW_MUTANTS', build_by_default: false, dependencies: replica_wire_deps)

if products
  test('plant', find_program('planted/plant_test.py'), suite: ['unit', 'solo', 'planted'])
endif

# Whole nodes with their managers, on simulated machines; and one among many that are only on record.
nodes_double_dep = declare_dependency(dependencies: [sim_nodes_dep, facts_double_dep, test_dep],
  link_with: static_library('nodes_double', 'doubles/nodes_double.c', 'doubles/scenario.c',
    dependencies: [sim_nodes_dep, test_dep]))
test('attached_sim', executable('attached_sim_test', 'simulated/attached_sim_test.c', dependencies: nodes_double_dep), suite: 'unit', env: killed_processes)
lease_sim = executable('lease_sim_test', 'simulated/lease_sim_test.c', '../src/sim/mutant_choice.c', dependencies: nodes_double_dep)
test('lease_sim', lease_sim, suite: ['unit', 'heavy', 'sweep'], timeout: 240, env: killed_processes)
test('decisions_sim', executable('decisions_sim_test', 'simulated/decisions_sim_test.c', '../src/sim/mutant_choice.c', dependencies: nodes_double_dep),
  suite: ['unit', 'heavy', 'sweep'], timeout: 240, env: killed_processes)
test('writers_sim', executable('writers_sim_test', 'simulated/writers_sim_test.c', 'doubles/watched.c', '../src/sim/mutant_choice.c', dependencies: nodes_double_dep),
  suite: ['unit', 'heavy', 'sweep'], timeout: 240, env: killed_processes)
test('lease_sim_revocations', lease_sim, args: 'a_revocation', suite: 'unit', timeout: 240, env: killed_processes) # also under ASan
if products
  # Its own copies of these sources have the planted bugs.
  test('group_sim', executable('group_sim_test', 'simulated/group_sim_test.c', '../src/sim/mutant_choice.c',
    plant.process('../src/data/export/engine_hold.c', group_sources),
    c_args: '-DOXBOW_MUTANTS', dependencies: nodes_double_dep), suite: ['unit', 'heavy', 'sweep'], timeout: 600, env: killed_processes)
  test('hard_disk_sim', executable('hard_disk_sim_test', 'simulated/hard_disk_sim_test.c', '../src/sim/mutant_choice.c',
    plant.process('../src/data/store/cow/cow_defrag.c'),
    c_args: '-DOXBOW_MUTANTS', dependencies: nodes_double_dep), suite: ['unit', 'heavy'], timeout: 300, env: killed_processes)
endif
test('reads_sim', executable('reads_sim_test', 'simulated/reads_sim_test.c', '../src/sim/mutant_choice.c', dependencies: nodes_double_dep), suite: ['unit', 'heavy'], env: killed_processes)
test('lookup_sim', executable('lookup_sim_test', 'simulated/lookup_sim_test.c', '../src/sim/mutant_choice.c', dependencies: nodes_double_dep), suite: ['unit', 'heavy'], env: killed_processes)
test('adopt_sim', executable('adopt_sim_test', 'simulated/adopt_sim_test.c', dependencies: nodes_double_dep), suite: ['unit', 'heavy'], timeout: 120, env: killed_processes)
test('encryption_sim', executable('encryption_sim_test', 'simulated/encryption_sim_test.c', '../src/sim/mutant_choice.c', dependencies: nodes_double_dep),
  suite: ['unit', 'heavy', 'sweep'], timeout: 120, env: killed_processes)
test('resume_sim', executable('resume_sim_test', 'simulated/resume_sim_test.c', '../src/sim/mutant_choice.c', dependencies: nodes_double_dep), suite: ['unit', 'heavy'], timeout: 120, env: killed_processes)
test('change_sim', executable('change_sim_test', 'simulated/change_sim_test.c', dependencies: nodes_double_dep), suite: ['unit', 'heavy'], timeout: 120, env: killed_processes)
test('past_sim', executable('past_sim_test', 'simulated/past_sim_test.c', '../src/sim/mutant_choice.c', dependencies: nodes_double_dep), suite: ['unit', 'heavy'], timeout: 240, env: killed_processes)
test('candour_sim', executable('candour_sim_test', 'simulated/candour_sim_test.c', dependencies: nodes_double_dep), suite: ['unit', 'heavy'], timeout: 120, env: killed_processes)
test('conditions_sim', executable('conditions_sim_test', 'simulated/conditions_nodes_test.c', 'simulated/conditions_pools_test.c',
  'simulated/conditions_volumes_test.c', 'simulated/conditions_backups_test.c', 'simulated/quiet_month_test.c', 'doubles/watched.c', '../src/sim/mutant_choice.c',
  dependencies: nodes_double_dep), suite: ['unit', 'heavy'], timeout: 300, env: killed_processes)
test('point_upkeep', executable('point_upkeep_test', 'simulated/point_upkeep_test.c', 'doubles/watched.c', '../src/sim/mutant_choice.c',
  dependencies: nodes_double_dep), suite: ['unit', 'heavy', 'sweep'], timeout: 300, env: killed_processes)
test('start_sim', executable('start_sim_test', 'simulated/start_sim_test.c', dependencies: [nodes_double_dep, api_dep]), suite: ['unit', 'heavy', 'long'], timeout: 120, env: killed_processes)
test('nodes_story', executable('nodes_story_test', 'simulated/nodes_story_test.c', dependencies: [nodes_double_dep, api_dep]), suite: ['unit', 'heavy'], env: killed_processes)
test('failover_sim', executable('failover_sim_test', 'simulated/failover_sim_test.c', dependencies: nodes_double_dep), suite: ['unit', 'heavy'], timeout: 120, env: killed_processes)
test('placement_sim', executable('placement_sim_test', 'simulated/placement_sim_test.c', dependencies: nodes_double_dep), suite: ['unit', 'heavy'], timeout: 120, env: killed_processes)
test('balance_sim', executable('balance_sim_test', 'simulated/balance_sim_test.c', dependencies: nodes_double_dep), suite: ['unit', 'heavy'], timeout: 120, env: killed_processes)
test('quorum_sim', executable('quorum_sim_test', 'simulated/quorum_sim_test.c', '../src/sim/mutant_choice.c', dependencies: nodes_double_dep), suite: ['unit', 'heavy'], timeout: 120, env: killed_processes)
test('stop_sim', executable('stop_sim_test', 'simulated/stop_sim_test.c', '../src/sim/mutant_choice.c', dependencies: nodes_double_dep, link_args: '-Wl,--wrap=nvme_host_upgrade'), suite: ['unit', 'heavy'], timeout: 120, env: killed_processes)
test('primaries_sim', executable('primaries_sim_test', 'simulated/primaries_sim_test.c', 'doubles/nvmf_host_double.c', '../src/sim/mutant_choice.c', dependencies: nodes_double_dep), suite: ['unit', 'heavy'], timeout: 120, env: killed_processes)
test('blame_sim', executable('blame_sim_test', 'simulated/blame_sim_test.c', 'doubles/nvmf_host_double.c', dependencies: nodes_double_dep), suite: ['unit', 'heavy'], timeout: 120, env: killed_processes)
test('wishes_sim', executable('wishes_sim_test', 'simulated/wishes_sim_test.c', dependencies: nodes_double_dep), suite: ['unit', 'heavy', 'sweep'], timeout: 120, env: killed_processes)
test('manager_sim', executable('manager_sim_test', 'simulated/manager_sim_test.c', dependencies: nodes_double_dep),
  suite: 'unit', timeout: 240, env: killed_processes)

# The scene of `make terabytes`. It has a malloc of its own, so no sanitizer can have one.
if products and get_option('b_sanitize') == 'none'
  executable('terabytes_scene', 'terabytes/scene.c', 'terabytes/database.c', 'terabytes/meters.c', dependencies: sim_nodes_dep,
    link_args: ['-Wl,--wrap=sim_page_new', '-Wl,--wrap=disk_op_submit'])
endif

if fuzzing
  executable('replica_remote_fuzz', '../src/data/replica/replica_remote_fuzz.c', 'doubles/channel_double.c',
    dependencies: [nvmf_dep, replica_remote_dep, engine_test_dep], link_args: '-fsanitize=fuzzer')
  executable('channel_fuzz', '../src/data/replica/service/channel_fuzz.c', 'doubles/replica_double.c', 'doubles/engine_testrt.c',
    dependencies: [replica_service_dep, replica_remote_dep, store_dep], link_args: '-fsanitize=fuzzer')
endif

# Holds a disk through the same door as the daemon, to be killed at it.
test('nvme_auth', executable('nvme_auth_test', 'simulated/nvme_auth_test.c',
  dependencies: [nvmf_dep, nvme_host_dep, engine_test_dep, test_dep]), suite: 'unit', timeout: 120)

disk_holder = executable('disk_holder', 'verify/disk_holder.c', dependencies: host_dep)

# Runs a command under a seccomp filter. The runtime's tests once more: where neither io_uring nor Linux AIO is to be had.
refuse_calls = executable('refuse_calls', 'verify/refuse_calls.c', include_directories: inc, override_options: ['b_sanitize=none', 'b_coverage=false'],
  c_args: fuzzing ? ['-fno-sanitize=fuzzer-no-link'] : [])
test('host_retry', refuse_calls, args: ['io_setup=EAGAIN', host_retry_test], suite: 'unit', timeout: 120)
test('host_threads', refuse_calls, args: ['io_uring_setup=EPERM', 'io_setup=EAGAIN', host_test, 'request'], suite: 'unit', timeout: 120)

# What the copies of a mirrored volume hold, side by side.
executable('copy_print', 'verify/copy_print.c', dependencies: [store_dep, host_dep, crypto_dep])

# So that a guest runs on any processor (tests/guest.py). Loaded into a program that knows nothing of sanitizers.
shared_module('xstate', 'uml/xstate.c', override_options: ['b_sanitize=none', 'b_coverage=false', 'b_lundef=true'])

# A handler of a real daemon spins (tests/daemon/wall_test.py).
shared_module('spinning_handler', 'verify/spinning_handler.c', build_by_default: products, override_options: ['b_sanitize=none', 'b_coverage=false'])

# What a real daemon copies is counted (tests/cluster/cost_test.py).
shared_module('copy_counter', 'verify/copy_counter.c', build_by_default: products, override_options: ['b_sanitize=none', 'b_coverage=false'])

# One allocation of a real daemon fails (tests/daemon/memory_test.py).
shared_module('no_memory', 'verify/no_memory.c', build_by_default: products, override_options: ['b_sanitize=none', 'b_coverage=false'])
