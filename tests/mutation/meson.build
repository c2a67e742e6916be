# Behaviour of the mirror and of replicas that no other test noticed when it was mutated (docs/internals/testing.md).
test('mirror_edges', executable('mirror_edges_test', 'mirror_edges_test.c', dependencies: mirror_double_dep), suite: 'unit', timeout: 60)
test('replica_note', executable('replica_note_test', 'replica_note_test.c', dependencies: [replica_dep, test_dep]), suite: 'unit')
