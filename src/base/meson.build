# Every block of every test goes through these loops.
loops_lib = static_library('loops', 'crc32c.c', 'prng.c',
  include_directories: inc, c_args: untraced + lto, override_options: fuzzing ? ['optimization=2'] : [])
base_lib = static_library('base',
  'address.c', 'base64.c', 'block_hash.c', 'budget.c', 'err.c', 'hist.c', 'host_mask.c', 'htab.c', 'log.c', 'master_key_id.c', 'mem.c', 'narrow.c',
  'quantity.c', 'redact.c', 'secret_text.c', 'size.c', 'spelling.c', 'text.c', 'text_input.c', 'timestamp.c', 'u32map.c', 'uuid.c', 'wording.c',
  dependencies: dependency('libxxhash', version: '>= 0.8'),
  objects: loops_lib.extract_all_objects(recursive: false), include_directories: inc, c_args: lto, override_options: busy)
base_dep = declare_dependency(link_with: base_lib, include_directories: inc)

# Every *_test.c links this: main() and the CHECK macros' other half. Tests themselves are compiled in half the time, and run but once.
test_dep = declare_dependency(
  link_with: static_library('test_main', 'test_main.c', include_directories: inc),
  compile_args: {'1': ['-O0'], '3': ['-O1']}.get(get_option('optimization'), []) + untraced,
  dependencies: base_dep)

test('address', executable('address_test', 'address_test.c', dependencies: test_dep), suite: 'unit')
test('base', executable('base_test', 'base_test.c', dependencies: test_dep), suite: 'unit')
test('host_mask', executable('host_mask_test', 'host_mask_test.c', dependencies: test_dep), suite: 'unit')
test('quantity', executable('quantity_test', 'quantity_test.c', dependencies: test_dep), suite: 'unit')
test('redact', executable('redact_test', 'redact_test.c', dependencies: test_dep), suite: 'unit')
test('secret_text', executable('secret_text_test', 'secret_text_test.c', dependencies: test_dep), suite: 'unit')
test('size', executable('size_test', 'size_test.c', dependencies: test_dep), suite: 'unit')
test('text', executable('text_test', 'text_test.c', dependencies: test_dep), suite: 'unit')
test('timestamp', executable('timestamp_test', 'timestamp_test.c', dependencies: test_dep), suite: 'unit')
test('wording', executable('wording_test', 'wording_test.c', dependencies: test_dep), suite: 'unit')

if fuzzing
  foreach name : ['address_fuzz', 'quantity_fuzz', 'redact_fuzz', 'secret_text_fuzz']
    executable(name, name + '.c', dependencies: base_dep, link_args: '-fsanitize=fuzzer')
  endforeach
endif
