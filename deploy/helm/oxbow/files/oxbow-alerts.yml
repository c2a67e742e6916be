# Alert rules for Prometheus: "rule_files: [/usr/share/oxbow/oxbow-alerts.yml]". tests/api/alerts.yml tests each rule, and that a healthy cluster raises none.
#
# `runbook` is a heading of docs/troubleshooting.md, which the package has in /usr/share/doc/oxbow. All metrics are in docs/metrics.md.
groups:
  - name: oxbow
    rules:
      - alert: OxbowDaemonDown
        expr: up{job="oxbow"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "oxbowd on {{ $labels.instance }} is unreachable"
          action: "Check 'systemctl status oxbowd' and 'journalctl -u oxbowd' on that node. The daemon recovers automatically when it starts."
          runbook: "troubleshooting.md#oxbowdaemondown"

      - alert: OxbowRestartsOften
        expr: changes(process_start_time_seconds{job="oxbow"}[30m]) > 4
        labels: {severity: warning}
        annotations:
          summary: "oxbowd on {{ $labels.instance }} restarted {{ $value }} times in 30 minutes"
          action: "See 'journalctl -u oxbowd' for the messages before each exit. Each restart paused client I/O."
          runbook: "troubleshooting.md#oxbowrestartsoften"

      - alert: OxbowNotReady
        expr: oxbow_ready == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not ready"
          action: "Run 'oxbow ready' on that node to see the cause and the fix."
          runbook: "troubleshooting.md#oxbownotready"

      - alert: OxbowNodeGone
        expr: max by (node) (oxbow_node_up) == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} is offline (missed heartbeats)"
          action: "Bring the node back; its replicas resync automatically. To move a volume whose primary it was, use 'oxbow volume move'."
          runbook: "troubleshooting.md#oxbownodegone"

      - alert: OxbowMetastoreAway
        expr: oxbow_metastore_up == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use the metastore"
          action: "Volumes keep serving I/O, but no replica can be added or marked failed. See 'oxbow ready' and the log for the cause."
          runbook: "troubleshooting.md#oxbowmetastoreaway"

      - alert: OxbowEtcdMemberDown
        expr: max by (endpoint) (oxbow_metastore_member_up) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The etcd member {{ $labels.endpoint }} is unreachable from every node"
          action: "Start or replace it before you reboot another node. 'oxbow cluster status' shows the cause."
          runbook: "troubleshooting.md#oxbowetcdmemberdown"

      - alert: OxbowMetastoreUnusable
        expr: oxbow_metastore_fault{reason!="MetastoreAway"} == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot use the metastore: {{ $labels.reason }}"
          action: "No volume can fail over or drop a replica. 'oxbow cluster status' on that node shows the cause and the fix."
          runbook: "troubleshooting.md#oxbowmetastoreunusable"

      - alert: OxbowNodeLacksAddress
        expr: max by (name) (oxbow_condition{kind="node",reason="NodeLacksAddress"}) == 1
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.name }} has no address that other nodes can reach"
          action: "Start its oxbowd with --advertise IP."
          runbook: "troubleshooting.md#oxbownodelacksaddress"

      - alert: OxbowCertificateExpires
        expr: oxbow_certificate_expiry_time_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.use }} certificate on {{ $labels.instance }} expires within 14 days, or has expired"
          action: "Replace it; no restart is needed. 'oxbow status' on that node shows the date and how."
          runbook: "troubleshooting.md#oxbowcertificateexpires"

      - alert: OxbowCertificateNotReloaded
        expr: oxbow_certificate_reload_failed == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The changed {{ $labels.use }} TLS files on {{ $labels.instance }} are unusable"
          action: "The old certificate is in use until oxbowd restarts. Check that the key belongs to the certificate."
          runbook: "troubleshooting.md#oxbowcertificatenotreloaded"

      - alert: OxbowPoolDown
        expr: oxbow_pool_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Pool {{ $labels.pool }} on {{ $labels.instance }} is offline"
          action: "'oxbow pool show {{ $labels.pool }}' shows what is wrong with its disk. The pool reopens automatically once that is fixed."
          runbook: "troubleshooting.md#oxbowpooldown"

      - alert: OxbowPoolNearlyFull
        expr: (oxbow_pool_free_bytes - oxbow_pool_reserve_bytes) / oxbow_pool_size_bytes < 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Pool {{ $labels.pool }} on {{ $labels.instance }} has {{ $value | humanizePercentage }} free"
          action: "Delete snapshots or volumes, run fstrim on the clients, or grow the pool before writes fail with ENOSPC."
          runbook: "troubleshooting.md#oxbowpoolnearlyfull"

      - alert: OxbowPoolFull
        expr: (oxbow_pool_free_bytes - oxbow_pool_reserve_bytes) / oxbow_pool_size_bytes < 0.02
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Pool {{ $labels.pool }} on {{ $labels.instance }} is full or almost full"
          action: "Writes that need new space fail with ENOSPC; other I/O continues. Delete snapshots or volumes, or grow the pool."
          runbook: "troubleshooting.md#oxbowpoolfull"

      - alert: OxbowPoolNearProvisionLimit
        expr: oxbow_pool_provisionable_bytes / oxbow_pool_provision_limit_bytes < 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Pool {{ $labels.pool }} on {{ $labels.instance }} has {{ $value | humanizePercentage }} of its overcommit limit left"
          action: "At the limit, new volumes, growth and rebuilds are refused there. Add or grow a pool, delete volumes, or raise 'oxbowd --overcommit'."
          runbook: "troubleshooting.md#oxbowpoolnearprovisionlimit"

      - alert: OxbowPoolFileSystemFull
        expr: oxbow_pool_file_system_full == 1
        labels: {severity: critical}
        annotations:
          summary: "The file system that holds pool {{ $labels.pool }} on {{ $labels.instance }} is full"
          action: "Volumes lose their replica there, or get ENOSPC unless two others have space. Free space in that file system."
          runbook: "troubleshooting.md#oxbowpoolfilesystemfull"

      - alert: OxbowDiskStalled
        expr: oxbow_pool_disk_stalled_seconds >= 8
        labels: {severity: critical}
        annotations:
          summary: "The disk of pool {{ $labels.pool }} on {{ $labels.instance }} completes no requests"
          action: "Its local volumes wait; replicated ones continue on their other replicas. Check the disk and the kernel log."
          runbook: "troubleshooting.md#oxbowdiskstalled"

      - alert: OxbowDiskUnhealthy
        expr: oxbow_condition{kind="pool",reason=~"DiskPredictsFailure|DiskWorn|DiskReportsErrors|DiskHot"} == 1
        labels: {severity: warning}
        annotations:
          summary: "The disk of pool {{ $labels.name }} on {{ $labels.instance }} reports wear, errors or heat: {{ $labels.reason }}"
          action: "'oxbow status' names the disk. Unless it is only hot, move its data with 'oxbow pool replace' before it fails."
          runbook: "troubleshooting.md#oxbowdiskunhealthy"

      - alert: OxbowSystemDiskNearlyFull
        expr: oxbow_system_disk_nearly_full == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The file system of the data directory on {{ $labels.instance }} is nearly full"
          action: "Delete files there, or enlarge it. A metastore on that node stops when it is full."
          runbook: "troubleshooting.md#oxbowsystemdisknearlyfull"

      - alert: OxbowClockSkew
        expr: max by (node) (abs(oxbow_node_clock_skew_seconds)) > 5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The clock of node {{ $labels.node }} differs from the other nodes' by {{ $value | humanizeDuration }}"
          action: "Check each node's time with 'timedatectl', and turn on NTP."
          runbook: "troubleshooting.md#oxbowclockskew"

      - alert: OxbowPoolFileDeleted
        expr: oxbow_condition{kind="pool",reason="PoolFileDeleted"} == 1
        labels: {severity: critical}
        annotations:
          summary: "The file of pool {{ $labels.name }} on {{ $labels.instance }} was deleted"
          action: "Its data is lost when oxbowd stops. Run 'oxbow pool replace' first."
          runbook: "troubleshooting.md#oxbowpoolfiledeleted"

      - alert: OxbowOrphanedReplicas
        expr: oxbow_condition{kind="pool",reason="CopiesUnknown"} == 1
        labels: {severity: warning}
        annotations:
          summary: "Pool {{ $labels.name }} on {{ $labels.instance }} has replicas that the metastore lacks"
          action: "Their volumes cannot be served. 'oxbow cluster rebuild-meta' shows what can be recovered."
          runbook: "troubleshooting.md#oxboworphanedreplicas"

      - alert: OxbowMetadataDamaged
        expr: oxbow_pool_list_damaged == 1 or oxbow_pool_metadata_pages_lost > 0
        labels: {severity: critical}
        annotations:
          summary: "Pool {{ $labels.pool }} on {{ $labels.instance }} lost part of its metadata"
          action: "Copy the readable data to another pool. 'oxbow pool check {{ $labels.pool }}' lists what is lost."
          runbook: "troubleshooting.md#oxbowmetadatadamaged"

      - alert: OxbowChecksumErrors
        expr: oxbow_pool_uncleared_errors > 0
        labels: {severity: warning}
        annotations:
          summary: "The disk of pool {{ $labels.pool }} on {{ $labels.instance }} returned wrong data"
          action: "Replace the disk if the errors go on. To keep it, run 'oxbow pool clear-errors {{ $labels.pool }}'."
          runbook: "troubleshooting.md#oxbowchecksumerrors"

      - alert: OxbowBlocksDamaged
        expr: oxbow_scrub_unreadable_bytes > 0
        labels: {severity: critical}
        annotations:
          summary: "Volume {{ $labels.volume }} has blocks that no replica can read"
          action: "'oxbow volume why {{ $labels.volume }}' lists them. Overwrite them, or restore a backup."
          runbook: "troubleshooting.md#oxbowblocksdamaged"

      - alert: OxbowVolumeUnavailable
        expr: max by (volume) (oxbow_volume_health{health=~"unavailable|unknown"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Volume {{ $labels.volume }} is unavailable, or its health cannot be determined"
          action: "'oxbow volume why {{ $labels.volume }}' on any node shows the cause and what to do."
          runbook: "troubleshooting.md#oxbowvolumeunavailable"

      - alert: OxbowMasterKeyMissing
        expr: max by (volume, node) (oxbow_volume_master_key_missing) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.node }} lacks the master key of the encrypted volume {{ $labels.volume }}"
          action: "'oxbow key list' shows the key's id and which nodes have it. Give it to this node."
          runbook: "troubleshooting.md#oxbowmasterkeymissing"

      - alert: OxbowMasterKeyUnreadable
        expr: oxbow_master_key_load_failed == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot read its master keys, and may lack them after a restart"
          action: "'oxbow key list' on that node shows the error."
          runbook: "troubleshooting.md#oxbowmasterkeyunreadable"

      - alert: OxbowVolumeFaulted
        expr: max by (volume) (oxbow_volume_health{health="faulted"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "Volume {{ $labels.volume }} has lost data or needs a salvage"
          action: "'oxbow volume why {{ $labels.volume }}' shows what is lost and how to continue."
          runbook: "troubleshooting.md#oxbowvolumefaulted"

      - alert: OxbowVolumeDegraded
        expr: max by (volume) (oxbow_volume_health{health="degraded"}) == 1 unless on (volume) oxbow_volume_in_maintenance
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Volume {{ $labels.volume }} has been degraded for 15 minutes and is not being rebuilt"
          action: "'oxbow volume why {{ $labels.volume }}' names the replica or pool, and the command that repairs it."
          runbook: "troubleshooting.md#oxbowvolumedegraded"

      - alert: OxbowMaintenanceLasts
        expr: count(max by (volume) (oxbow_volume_in_maintenance)) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A node has been in maintenance for 15 minutes, and {{ $value }} volumes lack its replicas"
          action: "Finish the reboot, and run 'oxbow node uncordon NODE'. 'oxbow cluster status' shows the node."
          runbook: "troubleshooting.md#oxbowmaintenancelasts"

      - alert: OxbowVolumeWaits
        expr: oxbow_mirror_serves == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Volume {{ $labels.volume }} is unavailable; client I/O is paused"
          action: "'oxbow volume why {{ $labels.volume }}' shows which replicas it needs. Bring one of them back."
          runbook: "troubleshooting.md#oxbowvolumewaits"

      - alert: OxbowVolumeUnmet
        expr: oxbow_manager_unmet_volumes > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} volumes do not meet their placement policy"
          action: "Find them with 'oxbow volume list', then run 'oxbow volume why'. The usual cause is that no pool is eligible for another replica."
          runbook: "troubleshooting.md#oxbowvolumeunmet"

      - alert: OxbowLastCopy
        expr: (sum by (volume) (oxbow_copy_member * oxbow_copy_answers) == 1) and (count by (volume) (oxbow_copy_member) > 1)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Volume {{ $labels.volume }} has only one in-sync replica left"
          action: "Bring the other replicas back ('oxbow replica list {{ $labels.volume }}' shows where they are), or rebuild them elsewhere with 'oxbow replica replace'."
          runbook: "troubleshooting.md#oxbowlastcopy"

      - alert: OxbowCopyAway
        expr: oxbow_copy_role{role="absent"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The replica of {{ $labels.volume }} in pool {{ $labels.pool }} on {{ $labels.node }} is offline"
          action: "It resyncs automatically when its node and pool return. If they will not return, run 'oxbow replica remove {{ $labels.volume }} {{ $labels.node }}/{{ $labels.pool }}'."
          runbook: "troubleshooting.md#oxbowcopyaway"

      - alert: OxbowReplicaStalled
        expr: oxbow_replica_trouble{trouble!="slow"} == 1
        labels: {severity: warning}
        annotations:
          summary: "The replica of {{ $labels.volume }} in pool {{ $labels.pool }} on {{ $labels.node }} is {{ $labels.trouble }}"
          action: "Check that disk and the node's network. 'oxbow volume why {{ $labels.volume }}' shows whether requests wait for it."
          runbook: "troubleshooting.md#oxbowreplicastalled"

      - alert: OxbowReplicaSlow
        expr: oxbow_replica_trouble{trouble="slow"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The replica of {{ $labels.volume }} in pool {{ $labels.pool }} on {{ $labels.node }} is much slower than the others"
          action: "Check that disk and the node's network, or run 'oxbow replica remove {{ $labels.volume }} {{ $labels.node }}/{{ $labels.pool }}'."
          runbook: "troubleshooting.md#oxbowreplicaslow"

      - alert: OxbowFillingStands
        expr: (oxbow_copy_role{role="joining"} == 1) and on (volume, pool, node) (changes(oxbow_copy_fill_done_bytes[15m]) == 0) unless on (volume, pool, node) (changes(oxbow_copy_compared_bytes[15m]) > 0)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The rebuild of {{ $labels.volume }} in pool {{ $labels.pool }} is making no progress"
          action: "'oxbow volume show {{ $labels.volume }}' shows the last error. Two replicas are rebuilt at a time; others are queued."
          runbook: "troubleshooting.md#oxbowfillingstands"

      - alert: OxbowViewChangesOften
        expr: delta(oxbow_mirror_epoch[10m]) > 12
        labels: {severity: warning}
        annotations:
          summary: "Replicas of volume {{ $labels.volume }} are flapping: {{ $value | humanize }} changes in ten minutes"
          action: "'oxbow events --about {{ $labels.volume }}' shows which. The usual cause is an unreliable link or disk; replace that replica with 'oxbow replica replace'."
          runbook: "troubleshooting.md#oxbowviewchangesoften"

      - alert: OxbowTriedInVain
        expr: oxbow_failed_attempts > 10
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has failed {{ $value }} attempts in a row for {{ $labels.kind }} {{ $labels.name }}"
          action: "Oxbow keeps retrying with backoff, which is harmless. The object's condition shows the cause."
          runbook: "troubleshooting.md#oxbowtriedinvain"

      - alert: OxbowCopiesDiffer
        expr: oxbow_scrub_differed_bytes > oxbow_scrub_repaired_bytes
        labels: {severity: critical}
        annotations:
          summary: "Replicas of volume {{ $labels.volume }} differ, and the scrub cannot tell which is correct"
          action: "'oxbow events --about {{ $labels.volume }}' shows the layer, offset and pools. Check the disks and the data at that offset."
          runbook: "troubleshooting.md#oxbowcopiesdiffer"

      - alert: OxbowNotAttached
        expr: oxbow_attachment_up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Volume {{ $labels.volume }} should be attached on {{ $labels.node }}, but is not"
          action: "'oxbow attachment list --all' shows the cause. Oxbow retries automatically."
          runbook: "troubleshooting.md#oxbownotattached"

      - alert: OxbowVolumeErrors
        expr: increase(oxbow_volume_errors_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Clients of {{ $labels.volume }} got errors for {{ $labels.op }}"
          action: "Check whether the pool is full. If not, a disk has bad blocks that no other replica can supply: see the log and 'dmesg'."
          runbook: "troubleshooting.md#oxbowvolumeerrors"

      - alert: OxbowVolumeSlow
        expr: histogram_quantile(0.99, sum by (instance, volume, op, le) (rate(oxbow_volume_latency_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The 99th percentile {{ $labels.op }} latency of {{ $labels.volume }} is {{ $value | humanizeDuration }}"
          action: "'oxbow top' shows which volumes are busy. A replicated volume writes only as fast as its slowest replica."
          runbook: "troubleshooting.md#oxbowvolumeslow"

      - alert: OxbowScheduleFailing
        expr: max by (schedule) (oxbow_schedule_volumes{state="failing"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Schedule {{ $labels.schedule }} is failing on {{ $value }} volumes"
          action: "'oxbow schedule show {{ $labels.schedule }}' gives the reason for each volume."
          runbook: "troubleshooting.md#oxbowschedulefailing"

      - alert: OxbowBackupFailed
        expr: max by (volume, node, target) (oxbow_backup_last_failed) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The last backup of {{ $labels.volume }} to {{ $labels.target }} failed"
          action: "'oxbow job list --all' shows why, and 'oxbow target check {{ $labels.target }}' tests the target from every node."
          runbook: "troubleshooting.md#oxbowbackupfailed"

      - alert: OxbowBackupDamaged
        expr: max by (volume, target) (oxbow_backup_damaged) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Backups of {{ $labels.volume }} in {{ $labels.target }} are damaged"
          action: "'oxbow backup list --target {{ $labels.target }}' shows which. Back the volume up again, and delete those that stay damaged."
          runbook: "troubleshooting.md#oxbowbackupdamaged"

      - alert: OxbowBackupMissing
        expr: max by (volume, node, target) (oxbow_backup_missing) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The last backup of {{ $labels.volume }} has vanished from {{ $labels.target }}"
          action: "'oxbow backup list {{ $labels.volume }}' shows what is left. Back the volume up again."
          runbook: "troubleshooting.md#oxbowbackupmissing"

      - alert: OxbowBackupForeign
        expr: max by (volume, node, target) (oxbow_backup_foreign) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Another cluster backs up {{ $labels.volume }} to {{ $labels.target }}"
          action: "'oxbow status' names its backup. Stop the backups of the copy of this cluster."
          runbook: "troubleshooting.md#oxbowbackupforeign"

      - alert: OxbowBackupUnchecked
        expr: time() - min by (target) (max by (volume, node, target) (oxbow_backup_last_check_timestamp_seconds)) > 24 * 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Backups in {{ $labels.target }} have not been checked for {{ $value | humanizeDuration }}"
          action: "'oxbow job list --all' shows why, and 'oxbow target check {{ $labels.target }}' tests the target from every node."
          runbook: "troubleshooting.md#oxbowbackupunchecked"

      - alert: OxbowBackupUnreadable
        expr: max by (target) (oxbow_backup_unreadable) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Backups in {{ $labels.target }} cannot be read"
          action: "'oxbow status' names the volumes and the cause."
          runbook: "troubleshooting.md#oxbowbackupunreadable"

      - alert: OxbowBackupUnlocked
        expr: max by (target) (oxbow_backup_unlocked) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The locks of the backups in {{ $labels.target }} have not been renewed"
          action: "'oxbow job list --all' shows what its check job waits for, or why it failed."
          runbook: "troubleshooting.md#oxbowbackupunlocked"

      - alert: OxbowBackupOverdue
        expr: time() - max by (schedule, volume, node) (oxbow_schedule_due_timestamp_seconds{action="backup"}) > 6 * 3600
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Volume {{ $labels.volume }} has had no good backup from schedule {{ $labels.schedule }}, which was due {{ $value | humanizeDuration }} ago"
          action: "'oxbow schedule show {{ $labels.schedule }}' says whether it is failing, queued or still running."
          runbook: "troubleshooting.md#oxbowbackupoverdue"

      - alert: OxbowPointsBehind
        expr: max by (volume, node, target) (oxbow_points_behind) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Volume {{ $labels.volume }} sends no restore points to target {{ $labels.target }}"
          action: "'oxbow status' says why."
          runbook: "troubleshooting.md#oxbowpointsbehind"

      - alert: OxbowPointsCut
        expr: max by (volume, node, target) (oxbow_points_cut) == 1
        labels: {severity: warning}
        annotations:
          summary: "A restore point of volume {{ $labels.volume }} is missing or damaged in target {{ $labels.target }}"
          action: "Oxbow makes a backup, from which the points go on. 'oxbow backup list {{ $labels.volume }}' shows which times can be restored."
          runbook: "troubleshooting.md#oxbowpointscut"

      - alert: OxbowStandbyBehind
        expr: max by (volume, node) (oxbow_standby_behind) == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Standby {{ $labels.volume }} is behind its target, or cannot follow it"
          action: "'oxbow volume why {{ $labels.volume }}' says which backup it has, and what it waits for."
          runbook: "troubleshooting.md#oxbowstandbybehind"

      - alert: OxbowBackupOld
        expr: time() - max by (volume, node) (oxbow_backup_last_success_timestamp_seconds != 0) > 35 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The last good backup of {{ $labels.volume }} is {{ $value | humanizeDuration }} old"
          action: "Back it up with 'oxbow backup create', or put it under a schedule that is not paused."
          runbook: "troubleshooting.md#oxbowbackupold"

      - alert: OxbowConnectionLimit
        expr: oxbow_resource_used{resource=~".*connections"} > 0.9 * oxbow_resource_limit or increase(oxbow_resource_limit_hits_total{resource=~".*connections"}[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is at or near its limit on {{ $labels.resource }}"
          action: "Raise LimitNOFILE or the memory of its oxbowd, or add nodes."
          runbook: "troubleshooting.md#oxbowconnectionlimit"

      - alert: OxbowVolumeLimit
        expr: oxbow_resource_used{resource=~"volumes|replicas"} > 0.9 * oxbow_resource_limit
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is at or near its limit on {{ $labels.resource }}"
          action: "Add nodes, move volumes away, or raise LimitNOFILE or the memory of its oxbowd."
          runbook: "troubleshooting.md#oxbowvolumelimit"

      - alert: OxbowRequestsDelayed
        expr: oxbow_resource_delay_seconds > 5
        labels: {severity: warning}
        annotations:
          summary: "Requests on {{ $labels.instance }} have been waiting at its limit on {{ $labels.resource }} for {{ $value | humanizeDuration }}"
          action: "'oxbow top' shows the busy volumes. Lower their clients' queue depth, or move some with 'oxbow volume move'."
          runbook: "troubleshooting.md#oxbowrequestsdelayed"

      - alert: OxbowSecretsGuessed
        expr: increase(oxbow_nvme_authentications_failed_total[10m]) > 20
        labels: {severity: warning}
        annotations:
          summary: "Hosts are failing NVMe authentication on {{ $labels.instance }}"
          action: "'oxbow events' shows their NQNs and addresses. The cause is an outdated secret or an unauthorised host."
          runbook: "troubleshooting.md#oxbowsecretsguessed"
