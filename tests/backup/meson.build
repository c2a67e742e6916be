if not products
  subdir_done()
endif

# Its own copies of these sources have the planted bugs.
test('backup_sim', executable('backup_sim_test', '../simulated/backup_sim_test.c', '../../src/sim/mutant_choice.c',
  plant.process(control_backup_sources, runner_sources),
  c_args: '-DOXBOW_MUTANTS', include_directories: include_directories('..'), dependencies: nodes_double_dep),
  suite: ['unit', 'heavy', 'sweep'], timeout: 600, env: killed_processes)
test('schedule_sim', executable('schedule_sim_test', '../simulated/schedule_sim_test.c', '../../src/sim/mutant_choice.c', plant.process(schedule_sources),
  c_args: '-DOXBOW_MUTANTS', include_directories: include_directories('..'), dependencies: nodes_double_dep),
  suite: ['unit', 'heavy'], timeout: 600, env: killed_processes)
test('years_sim', executable('years_sim_test', '../simulated/years_sim_test.c', '../../src/sim/mutant_choice.c', plant.process(control_backup_sources),
  c_args: '-DOXBOW_MUTANTS', include_directories: include_directories('..'), dependencies: nodes_double_dep),
  suite: ['unit', 'heavy', 'long'], timeout: 600, env: killed_processes)
test('restore_sim', executable('restore_sim_test', '../simulated/restore_sim_test.c', '../simulated/restore_repeat_sim_test.c',
  '../simulated/request_sim_test.c', '../doubles/restore_story.c', '../../src/sim/mutant_choice.c',
  plant.process(restore_sources, '../../src/data/export/engine_incomplete.c'),
  c_args: '-DOXBOW_MUTANTS', include_directories: include_directories('..'), dependencies: nodes_double_dep),
  suite: ['unit', 'heavy', 'sweep'], timeout: 600, env: killed_processes)
test('restore_points_sim', executable('restore_points_sim_test', '../simulated/restore_points_sim_test.c', '../../src/sim/mutant_choice.c',
  include_directories: include_directories('..'), dependencies: nodes_double_dep),
  suite: ['unit', 'heavy', 'sweep'], timeout: 600, env: killed_processes)
test('instant_sim', executable('instant_sim_test', '../simulated/instant_sim_test.c', '../../src/sim/mutant_choice.c',
  plant.process('../../src/data/export/engine_instant.c', '../../src/data/export/engine_instant_fetch.c'),
  c_args: '-DOXBOW_MUTANTS', include_directories: include_directories('..'), dependencies: nodes_double_dep),
  suite: ['unit', 'heavy'], timeout: 600, env: killed_processes)
test('runner_sim', executable('runner_sim_test', '../simulated/runner_sim_test.c', '../../src/sim/mutant_choice.c',
  c_args: '-DOXBOW_MUTANTS', include_directories: include_directories('..'), dependencies: nodes_double_dep),
  suite: ['unit', 'heavy'], timeout: 600, env: killed_processes)
test('site_sim', executable('site_sim_test', '../simulated/site_sim_test.c', '../../src/sim/mutant_choice.c',
  plant.process(files('../../src/control/restore/restore_standby_promote.c', '../../src/control/restore/restore_promotion.c')),
  c_args: '-DOXBOW_MUTANTS', include_directories: include_directories('..'), dependencies: nodes_double_dep),
  suite: ['unit', 'heavy', 'sweep'], timeout: 600, env: killed_processes)
test('points_sim', executable('points_sim_test', '../simulated/points_sim_test.c', '../../src/sim/mutant_choice.c',
  plant.process(control_backup_sources, schedule_sources),
  c_args: '-DOXBOW_MUTANTS', include_directories: include_directories('..'), dependencies: nodes_double_dep),
  suite: ['unit', 'heavy'], timeout: 600, env: killed_processes)
