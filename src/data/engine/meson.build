# A volume on several copies.
mirror_sources = files(
  'mirror.c', 'mirror_anew.c', 'mirror_change.c', 'mirror_order.c', 'mirror_seal.c', 'mirror_compare.c', 'mirror_copy.c', 'mirror_fill.c', 'mirror_intent.c', 'mirror_janitor.c', 'mirror_io.c', 'mirror_layers.c',
  'mirror_plan.c', 'mirror_progress.c', 'mirror_rollback.c',
  'mirror_range.c', 'mirror_request.c', 'mirror_settle.c', 'mirror_salvage.c', 'mirror_scrub.c', 'mirror_skip.c', 'mirror_snapshot.c',
  'mirror_tell.c', 'mirror_work.c', 'keepsake.c', 'view.c')
mirror_lib = static_library('mirror', mirror_sources, include_directories: inc, dependencies: rt_dep, override_options: busy)
mirror_dep = declare_dependency(link_with: mirror_lib, dependencies: rt_dep)
# With bugs to plant (oxbow-sim-mutants): never part of a product.
mirror_mutants_dep = declare_dependency(
  link_with: static_library('mirror_mutants', mirror_sources, c_args: '-DOXBOW_MUTANTS', build_by_default: false,
    include_directories: inc, dependencies: rt_dep),
  dependencies: rt_dep)

engine_sources = files('engine.c', 'engine_adopt.c', 'engine_lease.c', 'engine_limit.c', 'engine_mirror.c', 'engine_names.c', 'engine_stats.c', 'engine_store.c')
engine_lib = static_library('engine', engine_sources,
  include_directories: inc, dependencies: mirror_dep)
engine_dep = declare_dependency(link_with: engine_lib, dependencies: mirror_dep)

# For tests here and above: arrays behind the store's interface, and a reactor of virtual time.
engine_test_dep = declare_dependency(
  link_with: static_library('engine_double', 'pool_double.c', 'engine_testrt.c',
    include_directories: inc, dependencies: rt_dep),
  dependencies: rt_dep)

test('engine', executable('engine_test', 'engine_test.c',
  dependencies: [engine_dep, engine_test_dep, test_dep]), suite: 'unit', timeout: 60)

test('engine_limit', executable('engine_limit_test', 'engine_limit_test.c',
  dependencies: [engine_dep, engine_test_dep, test_dep]), suite: 'unit', timeout: 60)

test('mirror_plan', executable('mirror_plan_test', 'mirror_plan_test.c', dependencies: [mirror_dep, test_dep]), suite: 'unit')
test('view', executable('view_test', 'view_test.c', dependencies: [mirror_dep, test_dep]), suite: 'unit')

if fuzzing
  executable('keepsake_fuzz', 'keepsake_fuzz.c', dependencies: mirror_dep, link_args: '-fsanitize=fuzzer')
  executable('view_fuzz', 'view_fuzz.c', dependencies: mirror_dep, link_args: '-fsanitize=fuzzer')
endif
