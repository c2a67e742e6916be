volume_mirrored_deps = [volume_local_dep, nvmf_dep, peer_dep]
volume_mirrored_sources = files(
  'mirrored_adopt.c',
  'mirrored_change.c',
  'mirrored_claim.c',
  'mirrored_clone.c',
  'mirrored_copies.c',
  'mirrored_create.c',
  'mirrored_cut_off.c',
  'mirrored_decisions.c',
  'mirrored_erase.c',
  'mirrored_key.c',
  'mirrored_lease.c',
  'mirrored_make.c',
  'mirrored_notes.c',
  'mirrored_ops.c',
  'mirrored_place.c',
  'mirrored_show.c',
  'mirrored_snapshot.c',
  'mirrored_space.c',
  'mirrored_start.c',
  'mirrored_verify.c',
  'mirrored_wish.c',
  'mirrored_callbacks.c',
  'node_mirror.c',
  'node_mirrored.c',
  'node_salvage.c',
)
volume_mirrored_dep = declare_dependency(dependencies: volume_mirrored_deps,
  link_with: static_library('volume_mirrored', volume_mirrored_sources, include_directories: inc, dependencies: volume_mirrored_deps))

test('mirrored_verify', executable('mirrored_verify_test', 'mirrored_verify_test.c', dependencies: [test_dep, volume_mirrored_dep]), suite: 'unit')
