# The repository's tests. Its sources are part of the backup archive.
test('repo', executable('repo_test', 'repo_test.c', 'repo_double.c', dependencies: [backup_dep, sim_dep, test_dep]),
  suite: ['unit', 'solo'], timeout: 240, env: {'OXBOW_FIXTURES': meson.project_source_root() / 'tests/backup/format1'})

test('repo_point', executable('repo_point_test', 'repo_point_test.c', 'repo_double.c', dependencies: [backup_dep, sim_dep, test_dep]),
  suite: ['unit', 'solo'], timeout: 240)

# Its own copy of the sources has the planted bugs.
if products
  test('repo_sim', executable('repo_sim_test', 'repo_sim_test.c', 'repo_double.c', '../../sim/mutant_choice.c', plant.process(backup_sources),
    c_args: '-DOXBOW_MUTANTS', dependencies: [backup_needs, sim_dep, test_dep]), suite: ['unit', 'solo', 'planted', 'sweep'], timeout: 240)
endif

if fuzzing
  executable('point_format_fuzz', 'point_format_fuzz.c', dependencies: backup_dep, link_args: '-fsanitize=fuzzer')
  executable('repo_format_fuzz', 'repo_format_fuzz.c', dependencies: backup_dep, link_args: '-fsanitize=fuzzer')
endif
