conditions_lib = static_library('conditions', 'conditions.c', 'health_findings.c', 'table.c', include_directories: inc, dependencies: js_dep)
conditions_dep = declare_dependency(link_with: conditions_lib, dependencies: js_dep)
