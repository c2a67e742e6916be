# A volume on several copies.
mirror_sources = files(
  'mirror.c', 'mirror_anew.c', 'mirror_announced.c', 'mirror_calls.c', 'mirror_change.c', 'mirror_order.c', 'mirror_seal.c', 'mirror_compare.c', 'mirror_copy.c',
  'mirror_candidate.c', 'mirror_estimate.c', 'mirror_fill.c', 'mirror_hash.c', 'mirror_owed.c', 'mirror_read_ahead.c', 'mirror_resync.c',
  'mirror_doubt.c', 'mirror_stale.c', 'torn_block.c', 'mirror_intent.c', 'mirror_janitor.c', 'mirror_io.c', 'mirror_layers.c', 'mirror_lease.c',
  'mirror_majority.c', 'mirror_minimum.c', 'mirror_plan.c', 'mirror_progress.c', 'mirror_repair.c', 'mirror_rescue.c', 'mirror_rewrite.c', 'mirror_rollback.c',
  'mirror_range.c', 'mirror_recent.c', 'mirror_request.c', 'mirror_settle.c', 'mirror_salvage.c', 'mirror_scrub.c', 'mirror_skip.c', 'mirror_snapshot.c',
  'mirror_space.c', 'mirror_evidence.c', 'mirror_verdict.c', 'mirror_waits.c', 'mirror_stall.c', 'mirror_tell.c', 'mirror_turn.c', 'mirror_unverified.c', 'mirror_window.c', 'mirror_witness.c',
  'mirror_bookmark.c', 'mirror_gather.c', 'mirror_hold.c', 'mirror_lists.c', 'mirror_scatter.c', 'mirror_drain.c', 'mirror_join.c', 'mirror_unsettled.c',
  'scrub_order.c', 'incomplete.c', 'keepsake.c', 'view.c')
mirror_lib = static_library('mirror', mirror_sources, include_directories: inc, c_args: lto, dependencies: rt_dep, override_options: busy)
mirror_dep = declare_dependency(link_with: mirror_lib, dependencies: [rt_dep, placeholder_dep])
# With bugs to plant (oxbow-sim-mutants): never part of a product.
mirror_mutants_dep = declare_dependency(
  link_with: static_library('mirror_mutants', plant.process(mirror_sources), c_args: '-DOXBOW_MUTANTS', build_by_default: false,
    include_directories: inc, dependencies: rt_dep),
  dependencies: rt_dep)

test('mirror_plan', executable('mirror_plan_test', 'mirror_plan_test.c', dependencies: [mirror_dep, test_dep]), suite: 'unit')
test('mirror_verdict', executable('mirror_verdict_test', 'mirror_verdict_test.c', dependencies: [mirror_dep, test_dep]), suite: 'unit')
test('torn_block', executable('torn_block_test', 'torn_block_test.c', dependencies: [mirror_dep, test_dep]), suite: 'unit')
test('scrub_order', executable('scrub_order_test', 'scrub_order_test.c', dependencies: [mirror_dep, test_dep]), suite: 'unit')
test('view', executable('view_test', 'view_test.c', dependencies: [mirror_dep, test_dep]), suite: 'unit')

if fuzzing
  executable('incomplete_fuzz', 'incomplete_fuzz.c', dependencies: mirror_dep, link_args: '-fsanitize=fuzzer')
  executable('keepsake_fuzz', 'keepsake_fuzz.c', dependencies: mirror_dep, link_args: '-fsanitize=fuzzer')
  executable('view_fuzz', 'view_fuzz.c', dependencies: mirror_dep, link_args: '-fsanitize=fuzzer')
endif
