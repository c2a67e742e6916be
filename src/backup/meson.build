# Backups: the formats, as images and targets on an object store.
backup_sources = files('history.c', 'image.c', 'parallel.c', 'target.c', 'target_open.c', 'term.c',
  'longhorn/longhorn_blocks.c', 'longhorn/longhorn_cfg.c', 'longhorn/longhorn_codec.c', 'longhorn/longhorn_image.c', 'longhorn/longhorn_target.c',
  'longhorn/qcow2.c', 'longhorn/qcow2_cut.c',
  'repo/repo_backup.c', 'repo/repo_blob.c', 'repo/repo_collect.c', 'repo/repo_compress.c', 'repo/repo_config.c', 'repo/repo_crypto.c',
  'repo/repo_format.c', 'repo/repo_image.c', 'repo/repo_index.c', 'repo/repo_key_cache.c', 'repo/repo_list.c', 'repo/repo_log.c',
  'repo/repo_immutable.c', 'repo/repo_owner.c', 'repo/repo_pack.c', 'repo/repo_resume.c', 'repo/repo_schedules.c',
  'repo/point_format.c', 'repo/repo_point_changes.c', 'repo/repo_point_choose.c', 'repo/repo_point_list.c',
  'repo/repo_point_read.c', 'repo/repo_point_send.c',
  'repo/repo_target.c', 'repo/repo_task.c', 'repo/repo_term.c', 'repo/repo_verify.c', 'repo/repo_walk.c', 'repo/repo_writer.c')
backup_needs = [objects_dep, openssl_dep, dependency('jansson'), dependency('liblz4'), dependency('libzstd'), dependency('zlib')]
backup_lib = static_library('backup', backup_sources, include_directories: inc, dependencies: backup_needs, override_options: busy)
backup_dep = declare_dependency(link_with: backup_lib, include_directories: inc, dependencies: backup_needs)

subdir('longhorn')
subdir('repo')
