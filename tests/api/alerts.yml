# Examples for deploy/helm/oxbow/files/oxbow-alerts.yml, for `promtool test rules`: what a node says for half an hour, and which alerts fire then.
rule_files: [../../deploy/helm/oxbow/files/oxbow-alerts.yml]
evaluation_interval: 1m
tests:
  - name: peace
    interval: 1m
    input_series:
      - {series: 'up{job="oxbow",instance="a"}', values: '1x30'}
      - {series: 'process_start_time_seconds{job="oxbow",instance="a"}', values: '1000x30'}
      - {series: 'oxbow_ready{instance="a"}', values: '1x30'}
      - {series: 'oxbow_node_up{node="b",instance="a"}', values: '1x30'}
      - {series: 'oxbow_metastore_up{instance="a"}', values: '1x30'}
      - {series: 'oxbow_certificate_expiry_time_seconds{use="api"}', values: '1296000x30'}
      - {series: 'oxbow_certificate_reload_failed{use="api"}', values: '0x30'}
      - {series: 'oxbow_pool_up{pool="fast"}', values: '1x30'}
      - {series: 'oxbow_pool_free_bytes{pool="fast"}', values: '50x30'}
      - {series: 'oxbow_pool_reserve_bytes{pool="fast"}', values: '1x30'}
      - {series: 'oxbow_pool_size_bytes{pool="fast"}', values: '100x30'}
      - {series: 'oxbow_pool_list_damaged{pool="fast"}', values: '0x30'}
      - {series: 'oxbow_pool_metadata_pages_lost{pool="fast"}', values: '0x30'}
      - {series: 'oxbow_mirror_serves{volume="db"}', values: '1x30'}
      - {series: 'oxbow_volume_health{volume="db",node="a",health="healthy"}', values: '1x30'}
      - {series: 'oxbow_volume_health{volume="logs",node="a",health="rebuilding"}', values: '1x30'}
      - {series: 'oxbow_copy_member{volume="db",pool="fast",node="a"}', values: '1x30'}
      - {series: 'oxbow_copy_answers{volume="db",pool="fast",node="a"}', values: '1x30'}
      - {series: 'oxbow_copy_member{volume="db",pool="slow",node="b"}', values: '1x30'}
      - {series: 'oxbow_copy_answers{volume="db",pool="slow",node="b"}', values: '1x30'}
      - {series: 'oxbow_copy_role{volume="db",pool="fast",node="a",role="member"}', values: '1x30'}
      - {series: 'oxbow_mirror_epoch{volume="db"}', values: '7x30'}
      - {series: 'oxbow_attachment_up{volume="db",node="a"}', values: '1x30'}
      - {series: 'oxbow_failed_attempts{kind="pool",name="fast"}', values: '0x30'}
      - {series: 'oxbow_scrub_differed_bytes{volume="db"}', values: '4096x30'}
      - {series: 'oxbow_scrub_repaired_bytes{volume="db"}', values: '4096x30'}
      - {series: 'oxbow_volume_errors_total{volume="db",op="write"}', values: '3x30'}
      - {series: 'oxbow_volume_latency_seconds_bucket{volume="db",op="read",le="0.000262144"}', values: '0+990x30'}
      - {series: 'oxbow_volume_latency_seconds_bucket{volume="db",op="read",le="+Inf"}', values: '0+991x30'}
      - {series: 'oxbow_nvme_authentications_failed_total{instance="a"}', values: '0+1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples: []
  - name: a daemon is gone
    interval: 1m
    input_series:
      - {series: 'up{job="oxbow",instance="a"}', values: '0x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowDaemonDown"}', value: 1}
  - name: a daemon starts again and again
    interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{job="oxbow",instance="a"}', values: '1000+60x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowRestartsOften"}', value: 1}
  - name: not everything is served
    interval: 1m
    input_series:
      - {series: 'oxbow_ready{instance="a"}', values: '0x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowNotReady"}', value: 1}
  - name: a node is gone in the eyes of all
    interval: 1m
    input_series:
      - {series: 'oxbow_node_up{node="c",instance="a"}', values: '0x30'}
      - {series: 'oxbow_node_up{node="c",instance="b"}', values: '0x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowNodeGone"}', value: 1}
  - name: a node is cut off and says that it lives
    interval: 1m
    input_series:
      - {series: 'oxbow_node_up{node="c",instance="a"}', values: '0x30'}
      - {series: 'oxbow_node_up{node="c",instance="c"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples: []
  - name: the metastore is away
    interval: 1m
    input_series:
      - {series: 'oxbow_metastore_up{instance="a"}', values: '0x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowMetastoreAway"}', value: 1}
  - name: one member of etcd is dead, and another is unreachable from only one node
    interval: 1m
    input_series:
      - {series: 'oxbow_metastore_member_up{endpoint="https://c:2379",instance="a"}', values: '0x30'}
      - {series: 'oxbow_metastore_member_up{endpoint="https://c:2379",instance="b"}', values: '0x30'}
      - {series: 'oxbow_metastore_member_up{endpoint="https://d:2379",instance="a"}', values: '0x30'}
      - {series: 'oxbow_metastore_member_up{endpoint="https://d:2379",instance="b"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowEtcdMemberDown"}', value: 1}
  - name: etcd is out of space
    interval: 1m
    input_series:
      - {series: 'oxbow_metastore_fault{reason="MetastoreFull"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowMetastoreUnusable"}', value: 1}
  - name: a node listens on every interface
    interval: 1m
    input_series:
      - {series: 'oxbow_condition{kind="node",name="b",reason="NodeLacksAddress"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowNodeLacksAddress"}', value: 1}
  - name: a certificate has 13 days left
    interval: 1m
    input_series:
      - {series: 'oxbow_certificate_expiry_time_seconds{use="api"}', values: '1123200x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowCertificateExpires"}', value: 1}
  - name: a new certificate lacks its key
    interval: 1m
    input_series:
      - {series: 'oxbow_certificate_reload_failed{use="api"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowCertificateNotReloaded"}', value: 1}
  - name: a pool is closed
    interval: 1m
    input_series:
      - {series: 'oxbow_pool_up{pool="fast"}', values: '0x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowPoolDown"}', value: 1}
  - name: a pool fills up
    interval: 1m
    input_series:
      - {series: 'oxbow_pool_free_bytes{pool="fast"}', values: '10x30'}
      - {series: 'oxbow_pool_reserve_bytes{pool="fast"}', values: '1x30'}
      - {series: 'oxbow_pool_size_bytes{pool="fast"}', values: '100x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowPoolNearlyFull"}', value: 1}
  - name: a pool is full
    interval: 1m
    input_series:
      - {series: 'oxbow_pool_free_bytes{pool="fast"}', values: '2x30'}
      - {series: 'oxbow_pool_reserve_bytes{pool="fast"}', values: '1x30'}
      - {series: 'oxbow_pool_size_bytes{pool="fast"}', values: '100x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowPoolNearlyFull"}', value: 1}
          - {labels: '{alertname="OxbowPoolFull"}', value: 1}
  - name: one pool is near its overcommit limit, and another is not
    interval: 1m
    input_series:
      - {series: 'oxbow_pool_provisionable_bytes{pool="thin"}', values: '25x30'}
      - {series: 'oxbow_pool_provision_limit_bytes{pool="thin"}', values: '200x30'}
      - {series: 'oxbow_pool_provisionable_bytes{pool="fast"}', values: '35x30'}
      - {series: 'oxbow_pool_provision_limit_bytes{pool="fast"}', values: '200x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowPoolNearProvisionLimit"}', value: 1}
  - name: the file system under a pool is full
    interval: 1m
    input_series:
      - {series: 'oxbow_pool_file_system_full{pool="fast"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowPoolFileSystemFull"}', value: 1}
  - name: a disk completes no requests
    interval: 1m
    input_series:
      - {series: 'oxbow_pool_disk_stalled_seconds{pool="fast"}', values: '0+60x30'}
      - {series: 'oxbow_pool_disk_stalled_seconds{pool="busy"}', values: '2x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowDiskStalled"}', value: 1}
  - name: a pool's file was deleted
    interval: 1m
    input_series:
      - {series: 'oxbow_condition{kind="pool",name="fast",reason="PoolFileDeleted"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowPoolFileDeleted"}', value: 1}
  - name: the metastore lacks a pool's replicas
    interval: 1m
    input_series:
      - {series: 'oxbow_condition{kind="pool",name="fast",reason="CopiesUnknown"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowOrphanedReplicas"}', value: 1}
  - name: metadata is lost
    interval: 1m
    input_series:
      - {series: 'oxbow_pool_list_damaged{pool="fast"}', values: '0x30'}
      - {series: 'oxbow_pool_metadata_pages_lost{pool="fast"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowMetadataDamaged"}', value: 1}
  - name: a disk returns wrong data
    interval: 1m
    input_series:
      - {series: 'oxbow_pool_uncleared_errors{pool="fast"}', values: '3x30'}
      - {series: 'oxbow_pool_uncleared_errors{pool="slow"}', values: '0x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowChecksumErrors"}', value: 1}
  - name: a scrub finds blocks that no replica can read
    interval: 1m
    input_series:
      - {series: 'oxbow_scrub_unreadable_bytes{volume="db"}', values: '4096x30'}
      - {series: 'oxbow_scrub_unreadable_bytes{volume="logs"}', values: '0x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowBlocksDamaged"}', value: 1}
  - name: a volume waits
    interval: 1m
    input_series:
      - {series: 'oxbow_mirror_serves{volume="db"}', values: '0x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowVolumeWaits"}', value: 1}
  - name: there is no pool for another copy
    interval: 1m
    input_series:
      - {series: 'oxbow_manager_unmet_volumes{instance="a"}', values: '2x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowVolumeUnmet"}', value: 1}
  - name: one of two copies does not answer
    interval: 1m
    input_series:
      - {series: 'oxbow_copy_member{volume="db",pool="fast",node="a"}', values: '1x30'}
      - {series: 'oxbow_copy_answers{volume="db",pool="fast",node="a"}', values: '1x30'}
      - {series: 'oxbow_copy_member{volume="db",pool="slow",node="b"}', values: '1x30'}
      - {series: 'oxbow_copy_answers{volume="db",pool="slow",node="b"}', values: '0x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowLastCopy"}', value: 1}
  - name: a copy is absent
    interval: 1m
    input_series:
      - {series: 'oxbow_copy_role{volume="db",pool="slow",node="b",role="absent"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowCopyAway"}', value: 1}
  - name: a replica is hung
    interval: 1m
    input_series:
      - {series: 'oxbow_replica_trouble{volume="db",pool="slow",node="b",trouble="hung"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="OxbowReplicaStalled"}', value: 1}
  - name: a replica is slow
    interval: 1m
    input_series:
      - {series: 'oxbow_replica_trouble{volume="db",pool="slow",node="b",trouble="slow"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowReplicaSlow"}', value: 1}
  - name: a copy is filled
    interval: 1m
    input_series:
      - {series: 'oxbow_copy_role{volume="db",pool="slow",node="b",role="joining"}', values: '1x30'}
      - {series: 'oxbow_copy_fill_done_bytes{volume="db",pool="slow",node="b"}', values: '0+65536x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples: []
  - name: a resync compares for long and finds nothing to copy
    interval: 1m
    input_series:
      - {series: 'oxbow_copy_role{volume="db",pool="slow",node="b",role="joining"}', values: '1x31'}
      - {series: 'oxbow_copy_fill_done_bytes{volume="db",pool="slow",node="b"}', values: '0x31'}
      - {series: 'oxbow_copy_compared_bytes{volume="db",pool="slow",node="b"}', values: '0+65536x31'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 31m
        exp_samples: []
  - name: a copy should be filled and is not
    interval: 1m
    input_series:
      - {series: 'oxbow_copy_role{volume="db",pool="slow",node="b",role="joining"}', values: '1x31'}
      - {series: 'oxbow_copy_fill_done_bytes{volume="db",pool="slow",node="b"}', values: '65536x31'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 31m
        exp_samples:
          - {labels: '{alertname="OxbowFillingStands"}', value: 1}
  - name: a copy comes and goes now and then
    interval: 1m
    input_series:
      - {series: 'oxbow_mirror_epoch{volume="db"}', values: '7+1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples: []
  - name: copies come and go all the time
    interval: 1m
    input_series:
      - {series: 'oxbow_mirror_epoch{volume="db"}', values: '7+2x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowViewChangesOften"}', value: 1}
  - name: something is tried in vain
    interval: 1m
    input_series:
      - {series: 'oxbow_failed_attempts{kind="pool",name="fast"}', values: '1+1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowTriedInVain"}', value: 1}
  - name: copies differ
    interval: 1m
    input_series:
      - {series: 'oxbow_scrub_differed_bytes{volume="db"}', values: '8192x30'}
      - {series: 'oxbow_scrub_repaired_bytes{volume="db"}', values: '4096x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowCopiesDiffer"}', value: 1}
  - name: a host has not got its disk
    interval: 1m
    input_series:
      - {series: 'oxbow_attachment_up{volume="db",node="a"}', values: '0x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowNotAttached"}', value: 1}
  - name: clients get errors
    interval: 1m
    input_series:
      - {series: 'oxbow_volume_errors_total{volume="db",op="write"}', values: '0+1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowVolumeErrors"}', value: 1}
  - name: a volume is slow
    interval: 1m
    input_series:
      - {series: 'oxbow_volume_latency_seconds_bucket{volume="db",op="read",le="0.000262144"}', values: '0+90x30'}
      - {series: 'oxbow_volume_latency_seconds_bucket{volume="db",op="read",le="1.07374182"}', values: '0+100x30'}
      - {series: 'oxbow_volume_latency_seconds_bucket{volume="db",op="read",le="+Inf"}', values: '0+100x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowVolumeSlow"}', value: 1}
  - name: secrets are guessed
    interval: 1m
    input_series:
      - {series: 'oxbow_nvme_authentications_failed_total{instance="a"}', values: '0+5x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowSecretsGuessed"}', value: 1}
  - name: one node is near a connection limit, one refuses connections, and one only delays requests
    interval: 1m
    input_series:
      - {series: 'oxbow_resource_used{resource="connections",instance="a"}', values: '95x30'}
      - {series: 'oxbow_resource_limit{resource="connections",instance="a"}', values: '100x30'}
      - {series: 'oxbow_resource_limit_hits_total{resource="nvme_connections",instance="b"}', values: '0+1x30'}
      - {series: 'oxbow_resource_used{resource="nvme_requests",instance="c"}', values: '100x30'}
      - {series: 'oxbow_resource_limit{resource="nvme_requests",instance="c"}', values: '100x30'}
      - {series: 'oxbow_resource_limit_hits_total{resource="nvme_requests",instance="c"}', values: '0+1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowConnectionLimit"}', value: 2}
  - name: one node is near its limit on replicas, and one has volumes to spare
    interval: 1m
    input_series:
      - {series: 'oxbow_resource_used{resource="replicas",instance="a"}', values: '95x30'}
      - {series: 'oxbow_resource_limit{resource="replicas",instance="a"}', values: '100x30'}
      - {series: 'oxbow_resource_used{resource="volumes",instance="b"}', values: '80x30'}
      - {series: 'oxbow_resource_limit{resource="volumes",instance="b"}', values: '100x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowVolumeLimit"}', value: 1}
  - name: requests have long been waiting at a limit on one node, and briefly on another
    interval: 1m
    input_series:
      - {series: 'oxbow_resource_delay_seconds{resource="nvme_payload_bytes",instance="a"}', values: '6+60x30'}
      - {series: 'oxbow_resource_delay_seconds{resource="nbd_requests",instance="b"}', values: '4x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowRequestsDelayed"}', value: 1}
  - name: two nodes report that a schedule is failing
    interval: 1m
    input_series:
      - {series: 'oxbow_schedule_volumes{schedule="nightly",state="failing",instance="a"}', values: '2x30'}
      - {series: 'oxbow_schedule_volumes{schedule="nightly",state="failing",instance="b"}', values: '2x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowScheduleFailing"}', value: 1}
  - name: the last backup failed
    interval: 1m
    input_series:
      - {series: 'oxbow_backup_last_failed{volume="db",target="t"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowBackupFailed"}', value: 1}
  - name: a verification found damaged backups
    interval: 1m
    input_series:
      - {series: 'oxbow_backup_damaged{volume="db",target="t"}', values: '2x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowBackupDamaged"}', value: 1}
  - name: a last backup has vanished, another cluster writes, and a check is overdue
    interval: 1m
    input_series:
      - {series: 'oxbow_backup_missing{volume="db",target="t"}', values: '1x30'}
      - {series: 'oxbow_backup_unreadable{volume="db",target="t"}', values: '1x30'}
      - {series: 'oxbow_backup_unlocked{target="t"}', values: '1x30'}
      - {series: 'oxbow_backup_foreign{volume="db",target="t"}', values: '1x30'}
      - {series: 'oxbow_backup_last_check_timestamp_seconds{volume="db",target="t"}', values: '-90000x30'}
      - {series: 'oxbow_backup_last_check_timestamp_seconds{volume="db",target="u"}', values: '-9000x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowBackupMissing"}', value: 1}
          - {labels: '{alertname="OxbowBackupUnreadable"}', value: 1}
          - {labels: '{alertname="OxbowBackupUnlocked"}', value: 1}
          - {labels: '{alertname="OxbowBackupForeign"}', value: 1}
          - {labels: '{alertname="OxbowBackupUnchecked"}', value: 1}
  - name: one volume sends no restore points, one has lost a point, and one is well
    interval: 1m
    input_series:
      - {series: 'oxbow_points_behind{volume="db",target="t"}', values: '1x10'}
      - {series: 'oxbow_points_behind{volume="logs",target="t"}', values: '0x10'}
      - {series: 'oxbow_points_cut{volume="web",target="t"}', values: '1x10'}
      - {series: 'oxbow_points_cut{volume="logs",target="t"}', values: '0x10'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="OxbowPointsBehind"}', value: 1}
          - {labels: '{alertname="OxbowPointsCut"}', value: 1}
  - name: one standby has been behind for half an hour, and one has caught up
    interval: 1m
    input_series:
      - {series: 'oxbow_standby_behind{volume="db"}', values: '1x40'}
      - {series: 'oxbow_standby_behind{volume="logs"}', values: '1x20 0x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="OxbowStandbyBehind"}', value: 1}
  - name: a backup failed and its retry succeeded, and the next is due in an hour
    interval: 1m
    input_series:
      - {series: 'oxbow_backup_last_failed{volume="db",target="t"}', values: '0x20 1x3 0x7'}
      - {series: 'oxbow_schedule_due_timestamp_seconds{schedule="nightly",action="backup",volume="db"}', values: '5400x30'}
      - {series: 'oxbow_backup_last_success_timestamp_seconds{volume="db",target="t"}', values: '1x30'}
      - {series: 'oxbow_schedule_volumes{schedule="nightly",state="failing"}', values: '0x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples: []
  - name: a volume's first backup was due seven hours ago
    interval: 1m
    input_series:
      - {series: 'oxbow_schedule_due_timestamp_seconds{schedule="nightly",action="backup",volume="db"}', values: '-23400x30'}
      - {series: 'oxbow_backup_last_success_timestamp_seconds{volume="db",target="t"}', values: '0x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowBackupOverdue"}', value: 1}
  - name: the last good backup is 36 days old
    interval: 1m
    input_series:
      - {series: 'oxbow_backup_last_success_timestamp_seconds{volume="db",target="t"}', values: '-3110400x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowBackupOld"}', value: 1}
  - name: two nodes report that a volume is unavailable
    interval: 1m
    input_series:
      - {series: 'oxbow_volume_health{volume="db",node="c",health="unavailable",instance="a"}', values: '1x30'}
      - {series: 'oxbow_volume_health{volume="db",node="c",health="unavailable",instance="b"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowVolumeUnavailable"}', value: 1}
  - name: two nodes report that a volume is faulted
    interval: 1m
    input_series:
      - {series: 'oxbow_volume_health{volume="db",node="c",health="faulted",instance="a"}', values: '1x30'}
      - {series: 'oxbow_volume_health{volume="db",node="c",health="faulted",instance="b"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowVolumeFaulted"}', value: 1}
  - name: a node lacks a volume's master key
    interval: 1m
    input_series:
      - {series: 'oxbow_volume_master_key_missing{volume="db",node="c",instance="a"}', values: '1x30'}
      - {series: 'oxbow_volume_master_key_missing{volume="db",node="c",instance="b"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowMasterKeyMissing"}', value: 1}
  - name: a pool's disk is worn
    interval: 1m
    input_series:
      - {series: 'oxbow_condition{kind="pool",name="ssd",reason="DiskWorn",instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowDiskUnhealthy"}', value: 1}
  - name: one of two system disks is nearly full
    interval: 1m
    input_series:
      - {series: 'oxbow_system_disk_nearly_full{instance="a"}', values: '1x30'}
      - {series: 'oxbow_system_disk_nearly_full{instance="b"}', values: '0x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowSystemDiskNearlyFull"}', value: 1}
  - name: two nodes see that a third one's clock is behind
    interval: 1m
    input_series:
      - {series: 'oxbow_node_clock_skew_seconds{node="c",instance="a"}', values: '-90+0x30'}
      - {series: 'oxbow_node_clock_skew_seconds{node="c",instance="b"}', values: '-90+0x30'}
      - {series: 'oxbow_node_clock_skew_seconds{node="b",instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowClockSkew"}', value: 1}
  - name: one of two nodes cannot read its master keys
    interval: 1m
    input_series:
      - {series: 'oxbow_master_key_load_failed{instance="a"}', values: '1x30'}
      - {series: 'oxbow_master_key_load_failed{instance="b"}', values: '0x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowMasterKeyUnreadable"}', value: 1}
  - name: a volume is degraded because a node is in maintenance
    interval: 1m
    input_series:
      - {series: 'oxbow_volume_health{volume="db",node="c",health="degraded",instance="a"}', values: '1x30'}
      - {series: 'oxbow_volume_in_maintenance{volume="db",instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowMaintenanceLasts"}', value: 1}
  - name: two nodes report that a volume is degraded
    interval: 1m
    input_series:
      - {series: 'oxbow_volume_health{volume="db",node="c",health="degraded",instance="a"}', values: '1x30'}
      - {series: 'oxbow_volume_health{volume="db",node="c",health="degraded",instance="b"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="OxbowVolumeDegraded"}', value: 1}
