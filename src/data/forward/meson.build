# Clients of a volume whose primary is another node.
forward_deps = [engine_dep, nvme_dep, nvme_host_dep]
forward_dep = declare_dependency(dependencies: forward_deps,
  link_with: static_library('forward', 'forward_client.c', 'forward_server.c', 'forward_wire.c',
    include_directories: inc, c_args: lto, dependencies: forward_deps))

if fuzzing
  executable('forward_wire_fuzz', 'forward_wire_fuzz.c', dependencies: [forward_dep, store_dep], link_args: '-fsanitize=fuzzer')
endif
