replica_service_deps = [nvmf_dep, replica_server_dep]
replica_service_dep = declare_dependency(dependencies: replica_service_deps,
  link_with: static_library('replica_service', 'copy_service.c', 'service_pair.c', include_directories: inc,
    dependencies: replica_service_deps))
