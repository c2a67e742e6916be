# By itself, for commands that need no ring.
host_text_lib = static_library('host_text', 'host_command.c', 'host_links.c', 'host_secret.c', 'host_text.c', 'host_zone.c',
  include_directories: inc, dependencies: base_dep)
host_text_dep = declare_dependency(link_with: host_text_lib, include_directories: inc, dependencies: base_dep)

host_lib = static_library('host',
  'host_addr.c', 'host_aio.c', 'host_backend.c', 'host_buffers.c', 'host_cache_watch.c', 'host_disk.c', 'host_epoll.c',
  'host_loop.c', 'host_mem.c', 'host_nbd.c', 'host_nbd_control.c', 'host_net.c', 'host_pages.c', 'host_peer.c', 'host_probe.c', 'host_reactors.c', 'host_scratch.c',
  'host_stacks.c', 'host_survivor.c', 'host_ublk.c', 'host_ublk_control.c', 'host_worker.c', 'write_cache.c',
  include_directories: inc,
  dependencies: [rt_dep, dependency('liburing'), dependency('blkid'), dependency('threads')])
host_dep = declare_dependency(link_with: host_lib, include_directories: inc,
  dependencies: [rt_dep, dependency('liburing'), dependency('blkid'), dependency('threads')])

host_test = executable('host_test', 'host_test.c', dependencies: [host_dep, test_dep])
test('host', host_test, suite: 'unit', timeout: 120)
test('host_epoll', host_test, env: ['OXBOW_IO_BACKEND=epoll'], suite: 'unit', timeout: 120)
host_reactors_test = executable('host_reactors_test', 'host_reactors_test.c', dependencies: [host_dep, test_dep])
test('host_reactors', host_reactors_test, suite: 'unit', timeout: 120)
test('host_reactors_epoll', host_reactors_test, env: ['OXBOW_IO_BACKEND=epoll'], suite: 'unit', timeout: 120)
test('host_buffers', executable('host_buffers_test', 'host_buffers_test.c', dependencies: [host_dep, test_dep]), suite: 'unit', timeout: 120)
test('host_pages', executable('host_pages_test', 'host_pages_test.c', dependencies: [host_dep, test_dep],
  link_args: ['-Wl,--wrap=sysconf', '-Wl,--wrap=madvise']), suite: 'unit', timeout: 120)
test('host_stacks', executable('host_stacks_test', 'host_stacks_test.c', dependencies: [host_dep, test_dep],
  link_args: ['-Wl,--wrap=fopen64', '-Wl,--wrap=madvise']), suite: 'unit', timeout: 120)
host_retry_test = executable('host_retry_test', 'host_retry_test.c', dependencies: [host_dep, test_dep],
  link_args: ['-Wl,--wrap=preadv64v2', '-Wl,--wrap=fallocate64', '-Wl,--wrap=recv', '-Wl,--wrap=sendmsg',
    '-Wl,--wrap=accept4', '-Wl,--wrap=fiber_sleep'])
test('write_cache', executable('write_cache_test', 'write_cache_test.c', dependencies: [host_dep, test_dep]), suite: 'unit')
executable('host_bench', 'host_bench.c', dependencies: host_dep)
