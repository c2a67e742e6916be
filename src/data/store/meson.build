# The mirror uses it too, also in tests that have no store.
placeholder_dep = declare_dependency(dependencies: base_dep,
  link_with: static_library('placeholder', 'placeholder.c', dependencies: base_dep, include_directories: inc))

store_sources = files(
  'accounts.c', 'backing.c', 'cache.c', 'cache_quota.c', 'catalog.c', 'check.c', 'checkpoint.c', 'discard.c', 'flatten.c', 'flush.c', 'flush_early.c',
  'frees.c', 'job.c', 'journal.c', 'layer_masks.c', 'metapage.c', 'pool.c', 'pool_checksums.c', 'readahead.c', 'record.c', 'record_check.c', 'recover.c',
  'space.c', 'super.c', 'sweep.c', 'trash.c', 'usage.c', 'vol.c', 'vol_repair.c', 'vol_write.c', 'volume.c')
store_sources += files(
  'cow/cow_alloc.c', 'cow/cow_change.c', 'cow/cow_copy.c', 'cow/cow_defrag.c', 'cow/cow_fetch.c', 'cow/cow_filter.c', 'cow/cow_holes.c', 'cow/cow_leaf.c',
  'cow/cow_lookup.c', 'cow/cow_map.c', 'cow/cow_merge.c', 'cow/cow_near.c', 'cow/cow_pool.c', 'cow/cow_read.c', 'cow/cow_repair.c', 'cow/cow_replay.c', 'cow/cow_scatter.c', 'cow/cow_write.c', 'cow/cow_zero.c')
store_sources += files('cow/cow_journal_end.c', 'cow/cow_recent.c', 'cow/cow_rejections.c')
store_sources += files('migrate/first_writes.c', 'migrate/import.c', 'migrate/old_checksums.c', 'migrate/old_map.c', 'migrate/old_record.c')
store_lib = static_library('store', store_sources,
  dependencies: [base_dep, rt_dep], include_directories: inc, c_args: lto, override_options: busy)
store_dep = declare_dependency(link_with: store_lib, dependencies: [base_dep, rt_dep, placeholder_dep])

# The store with bugs to plant (oxbow-sim-mutants): never part of a product.
store_mutants_lib = static_library('store_mutants', plant.process(store_sources),
  c_args: '-DOXBOW_MUTANTS', build_by_default: false,
  dependencies: [base_dep, rt_dep], include_directories: inc)
store_mutants_dep = declare_dependency(link_with: store_mutants_lib, dependencies: [base_dep, rt_dep, placeholder_dep])

test('cow_leaf', executable('cow_leaf_test', 'cow/cow_leaf_test.c', dependencies: [store_dep, test_dep]), suite: ['unit', 'solo', 'heavy'])

if fuzzing
  executable('cow_fuzz', 'cow/cow_fuzz.c', dependencies: store_dep, link_args: '-fsanitize=fuzzer')
  executable('store_fuzz', 'store_fuzz.c', dependencies: store_dep, link_args: '-fsanitize=fuzzer')
endif
