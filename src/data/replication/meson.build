# The replication engine, part by part (docs/internals/replication.md).
mirror_sources = files(
  'core.c', 'incomplete.c', 'mirror_range.c', 'scrub_order.c',
  'record/keepsake.c', 'record/view.c',
  'plan/mirror_plan.c', 'plan/mirror_verdict.c',
  'set/set.c',
  'gate/gate.c', 'gate/turn.c',
  'session/calls.c', 'session/evidence.c', 'session/lease.c', 'session/mirror_window.c', 'session/probe.c', 'session/session.c',
  'trust/extent_list.c', 'trust/trust.c',
  'request/extents.c', 'request/hashes.c', 'request/request.c',
  'marks/marks.c', 'marks/notes.c', 'marks/stored.c',
  'changes/departure.c', 'changes/lists.c', 'changes/regions.c', 'changes/sources.c', 'changes/unsettled.c',
  'repair/interrupted.c', 'repair/lost.c', 'repair/read.c', 'repair/repair.c', 'repair/rescue.c', 'repair/torn_block.c',
  'rebuild/bookmark.c', 'rebuild/compare.c', 'rebuild/copier.c', 'rebuild/estimate.c', 'rebuild/join.c', 'rebuild/kept.c',
  'rebuild/layer.c', 'rebuild/offline.c', 'rebuild/scatter.c', 'rebuild/source.c', 'rebuild/space.c', 'rebuild/verify.c', 'rebuild/window.c',
  'resync/resync.c', 'resync/window.c',
  'io/change.c', 'io/drain.c', 'io/full.c', 'io/io.c',
  'scrub/batch.c',
  'scrub/scrub.c', 'scrub/window.c',
  'stall/stall.c',
  'layers/chains.c', 'layers/seal.c', 'layers/snapshot.c',
  'rollback/judge.c', 'rollback/metastore.c', 'rollback/witness.c',
  'membership/facts.c', 'membership/install.c', 'membership/majority.c', 'membership/orders.c', 'membership/replica.c',
  'membership/salvage.c', 'membership/steps.c', 'membership/swap.c',
  'loop/check.c', 'loop/loop.c', 'loop/status.c')
mirror_lib = static_library('mirror', mirror_sources, include_directories: inc, c_args: lto, dependencies: rt_dep, override_options: busy)
mirror_dep = declare_dependency(link_with: mirror_lib, dependencies: [rt_dep, placeholder_dep])
# With bugs to plant (oxbow-sim-mutants): never part of a product.
mirror_mutants_dep = declare_dependency(
  link_with: static_library('mirror_mutants', plant.process(mirror_sources, preserve_path_from: meson.current_source_dir()), c_args: '-DOXBOW_MUTANTS', build_by_default: false,
    include_directories: inc, dependencies: rt_dep),
  dependencies: rt_dep)

test('mirror_plan', executable('mirror_plan_test', 'plan/mirror_plan_test.c', dependencies: [mirror_dep, test_dep]), suite: 'unit')
test('mirror_verdict', executable('mirror_verdict_test', 'plan/mirror_verdict_test.c', dependencies: [mirror_dep, test_dep]), suite: 'unit')
test('torn_block', executable('torn_block_test', 'repair/torn_block_test.c', dependencies: [mirror_dep, test_dep]), suite: 'unit')
test('scrub_order', executable('scrub_order_test', 'scrub_order_test.c', dependencies: [mirror_dep, test_dep]), suite: 'unit')
test('view', executable('view_test', 'record/view_test.c', dependencies: [mirror_dep, test_dep]), suite: 'unit')

if fuzzing
  executable('incomplete_fuzz', 'incomplete_fuzz.c', dependencies: mirror_dep, link_args: '-fsanitize=fuzzer')
  executable('keepsake_fuzz', 'record/keepsake_fuzz.c', dependencies: mirror_dep, link_args: '-fsanitize=fuzzer')
  executable('view_fuzz', 'record/view_fuzz.c', dependencies: mirror_dep, link_args: '-fsanitize=fuzzer')
endif
