project('oxbow', 'c',
  version: '0.6.0-dev', # after a change, run `make docs`
  license: 'Apache-2.0',
  meson_version: '>=1.0.0',
  default_options: [
    'c_std=gnu2x', 'warning_level=3', 'werror=true',
    'buildtype=debugoptimized', 'b_ndebug=false', 'b_pie=true', 'b_staticpic=false',
  ])

# The language is C23, which Debian 12's meson knows only by its draft's name.
cc = meson.get_compiler('c')
if not cc.version().version_compare(cc.get_id() == 'clang' ? '>=22' : '>=16')
  error('Oxbow needs GCC 16 or later, and this is @0@ @1@. To get it, see Packages in docs/hosts.md.'.format(cc.get_id(), cc.version()))
endif
add_project_arguments(
  cc.get_supported_arguments([
    '-Wshadow', '-Wvla', '-Wstrict-prototypes', '-Wmissing-prototypes', '-Wpointer-arith',
    '-Wundef', '-Wwrite-strings', '-Wimplicit-fallthrough', '-Wformat=2', '-Wformat-nonliteral',
    # The house style uses these three of GNU C: statement expressions, ##__VA_ARGS__, empty initialisers.
    '-Wno-gnu-statement-expression', '-Wno-gnu-zero-variadic-macro-arguments', '-Wno-pedantic',
    '-Wno-missing-field-initializers', '-fno-omit-frame-pointer', '-fno-strict-aliasing',
    '-mstringop-strategy=libcall', # gcc's own `rep movs` and `rep stos` are slower than libc's
  ]) + ['-D_GNU_SOURCE', '-DOXBOW_VERSION="' + meson.project_version() + '"'],
  language: 'c')
# Plain char is unsigned on arm64. Text must be parsed and compared the same way on every node of a cluster.
if host_machine.cpu_family() != 'x86_64'
  add_project_arguments('-fsigned-char', language: 'c')
endif
if get_option('buildtype') == 'release'
  add_project_arguments('-U_FORTIFY_SOURCE', '-D_FORTIFY_SOURCE=2', '-fstack-protector-strong', language: 'c')
endif

# scripts/optimise sets these options. A fiber can move to another thread, and the compiler takes the address of errno, or of another
# thread-local variable, for a constant. So only the libraries that name `lto` are optimised across files (tests/check_symbols.py).
lto = get_option('lto') ? ['-flto'] : []
add_project_link_arguments(get_option('lto') ? ['-flto=auto'] : [], language: 'c')
if get_option('b_pgo') == 'generate'
  add_project_link_arguments('-Wl,--undefined=__gcov_dump', language: 'c') # for cmd/oxbowd.c
elif get_option('b_pgo') == 'use' # what the training has not run is still compiled for speed
  add_project_arguments('-fprofile-partial-training', '-Wno-missing-profile', language: 'c')
endif

inc = include_directories('src', 'tests') # tests/ for the doubles; tests/check_includes.py keeps the product out of them
fuzzing = get_option('fuzz')
if fuzzing # every room is watched for new paths, not only the target's own file
  add_project_arguments('-fsanitize=fuzzer-no-link', language: 'c')
endif
products = not fuzzing # with the fuzz targets come unit tests, and nothing that has planted bugs or is run by hand
busy = fuzzing ? ['optimization=1'] : [] # of what tests spend their time in; it takes twice as long to compile
untraced = fuzzing ? ['-fno-sanitize=fuzzer-no-link'] : [] # for what decodes no input: its paths tell a fuzzer nothing, and tracing them is slow
# A process that is killed in the simulator leaves its memory behind.
killed_processes = environment({'ASAN_OPTIONS': 'detect_leaks=0'}, method: 'append', separator: ':')
# plant.process(sources) makes copies of them with the planted bugs. A target has its own copies, or links a *_mutants archive.
plant = generator(find_program('tests/planted/plant.py'), output: '@PLAINNAME@', depfile: '@PLAINNAME@.d',
  arguments: ['@INPUT@', '@OUTPUT@', '@DEPFILE@'])

# Rooms, bottom up: a room links only what the design lets it include.
subdir('src/base')
subdir('src/rt')
subdir('src/data/tls')
subdir('src/data/nvme')
subdir('src/data/store')
subdir('src/data/replication')
subdir('src/data/export')
subdir('src/data/nvme/host')
subdir('src/data/replica')
subdir('src/data/frontend')
subdir('src/data/replica/service')
subdir('src/data/forward')
subdir('src/host')
subdir('src/host/attach')
subdir('src/sim')
subdir('src/backup/objects')
subdir('src/backup')
subdir('src/host/objects')
subdir('src/control')
subdir('src/sim/nodes')
subdir('src/sim/sites')
subdir('src/client')
subdir('src/cli')
subdir('src/daemon')
subdir('src/bench')
subdir('src/csi_server')
subdir('src/operator')
subdir('src/sim/run')
subdir('cmd')
subdir('tests')
subdir('tests/backup')
subdir('tests/platform')
subdir('tests/mutation')
