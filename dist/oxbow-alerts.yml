# Alert rules for Prometheus: "rule_files: [/usr/share/oxbow/oxbow-alerts.yml]". tests/api/alerts.yml has an example of each, and of peace.
#
# `runbook` is a heading of docs/operations.md, which the package has in /usr/share/doc/oxbow. All metrics are in docs/monitoring.md.
groups:
  - name: oxbow
    rules:
      - alert: OxbowDaemonDown
        expr: up{job="oxbow"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "oxbowd on {{ $labels.instance }} does not answer"
          action: "Look at 'systemctl status oxbowd' and 'journalctl -u oxbowd' there. Starting it is all the recovery there is."
          runbook: "operations.md#a-daemon-that-is-gone"

      - alert: OxbowRestartsOften
        expr: changes(process_start_time_seconds{job="oxbow"}[30m]) > 4
        labels: {severity: warning}
        annotations:
          summary: "oxbowd on {{ $labels.instance }} was started {{ $value }} times in half an hour"
          action: "'journalctl -u oxbowd' has what it said last each time. Clients saw a pause for each."
          runbook: "operations.md#a-daemon-that-is-gone"

      - alert: OxbowNotReady
        expr: oxbow_ready == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not serve everything it has"
          action: "'oxbow ready' says what is missing, and what can be done."
          runbook: "operations.md#is-it-well"

      - alert: OxbowNodeGone
        expr: max by (node) (oxbow_node_up) == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The node {{ $labels.node }} gives no sign of life"
          action: "Bring it back: its copies are brought up to date by themselves. If it was the home of volumes, they can be moved: 'oxbow volume move'."
          runbook: "operations.md#a-node-that-is-gone"

      - alert: OxbowMetastoreAway
        expr: oxbow_metastore_up == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use the metastore"
          action: "What is served goes on, but no copy can come or go. 'oxbow ready' and the log say why."
          runbook: "operations.md#what-fails-and-what-a-client-sees-of-it"

      - alert: OxbowPoolDown
        expr: oxbow_pool_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The pool {{ $labels.pool }} on {{ $labels.instance }} is not served"
          action: "'oxbow pool show {{ $labels.pool }}' says what is wrong with its disk. It is opened by itself when that is over."
          runbook: "operations.md#is-it-well"

      - alert: OxbowPoolNearlyFull
        expr: (oxbow_pool_free_bytes - oxbow_pool_reserve_bytes) / oxbow_pool_size_bytes < 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The pool {{ $labels.pool }} on {{ $labels.instance }} has {{ $value | humanizePercentage }} left"
          action: "Delete snapshots or volumes, trim inside the clients, or make the pool larger, before writes get ENOSPC."
          runbook: "operations.md#a-full-pool"

      - alert: OxbowPoolFull
        expr: (oxbow_pool_free_bytes - oxbow_pool_reserve_bytes) / oxbow_pool_size_bytes < 0.02
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The pool {{ $labels.pool }} on {{ $labels.instance }} is full, or is about to be"
          action: "Writes that need new space get ENOSPC; nothing else does. Delete snapshots or volumes, or make the pool larger."
          runbook: "operations.md#a-full-pool"

      - alert: OxbowMetadataDamaged
        expr: oxbow_pool_list_damaged == 1 or oxbow_pool_metadata_pages_lost > 0
        labels: {severity: critical}
        annotations:
          summary: "The pool {{ $labels.pool }} on {{ $labels.instance }} lost part of its metadata"
          action: "Copy what still reads to another pool; 'oxbow pool check {{ $labels.pool }}' names what is lost."
          runbook: "operations.md#a-corrupt-disk"

      - alert: OxbowVolumeWaits
        expr: oxbow_mirror_serves == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The volume {{ $labels.volume }} waits, and its clients with it"
          action: "'oxbow volume show {{ $labels.volume }}' says for which copies. Bring one of them back."
          runbook: "operations.md#a-volume-that-waits"

      - alert: OxbowVolumeUnmet
        expr: oxbow_manager_unmet_volumes > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} volumes cannot be as they were asked to be"
          action: "'oxbow volume list' has them, and 'oxbow volume why' says what each lacks: mostly a pool that may take another copy."
          runbook: "operations.md#a-volume-that-cannot-be-as-it-was-asked-to-be"

      - alert: OxbowLastCopy
        expr: (sum by (volume) (oxbow_copy_member * oxbow_copy_answers) == 1) and (count by (volume) (oxbow_copy_member) > 1)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "One copy of the volume {{ $labels.volume }} is all that is left"
          action: "Bring the others back ('oxbow volume show {{ $labels.volume }}' says where they are), or add one: 'oxbow copy add'."
          runbook: "operations.md#a-copy-that-is-away"

      - alert: OxbowCopyAway
        expr: oxbow_copy_role{role="absent"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The copy of {{ $labels.volume }} in the pool {{ $labels.pool }} on {{ $labels.node }} is away"
          action: "When its node and pool are back it is brought up to date by itself. If they never return: 'oxbow copy add', then 'oxbow copy forget'."
          runbook: "operations.md#a-copy-that-is-away"

      - alert: OxbowFillingStands
        expr: (oxbow_copy_role{role="joining"} == 1) and on (volume, pool, node) (changes(oxbow_copy_fill_done_bytes[15m]) == 0)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The copy of {{ $labels.volume }} in the pool {{ $labels.pool }} is not being filled"
          action: "'oxbow volume show {{ $labels.volume }}' says what its last attempt ended with. Two copies are filled at once, others wait for their turn."
          runbook: "operations.md#a-copy-that-is-away"

      - alert: OxbowViewChangesOften
        expr: delta(oxbow_mirror_epoch[10m]) > 12
        labels: {severity: warning}
        annotations:
          summary: "Copies of the volume {{ $labels.volume }} come and go: {{ $value | humanize }} changes in ten minutes"
          action: "'oxbow events --about {{ $labels.volume }}' says which. Usually a link or a disk fails now and then; take that copy away until it is mended."
          runbook: "operations.md#something-is-tried-in-vain"

      - alert: OxbowTriedInVain
        expr: oxbow_failed_attempts > 10
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has tried the same {{ $value }} times in a row for the {{ $labels.kind }} {{ $labels.name }}"
          action: "It goes on trying, ever more seldom, and harms nothing. The object's condition says what stands in the way."
          runbook: "operations.md#something-is-tried-in-vain"

      - alert: OxbowCopiesDiffer
        expr: oxbow_scrub_differed_bytes > oxbow_scrub_repaired_bytes
        labels: {severity: critical}
        annotations:
          summary: "Copies of the volume {{ $labels.volume }} differ, and nobody knows which is right"
          action: "The log has layer, place and pools ('oxbow events --about {{ $labels.volume }}'). Look at the disks, and at the data there."
          runbook: "operations.md#copies-that-differ"

      - alert: OxbowNotAttached
        expr: oxbow_attachment_up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The host of {{ $labels.node }} has not got the volume {{ $labels.volume }}, which it is to have as a disk"
          action: "'oxbow attachment list --all' says what it waits for. It is tried again by itself."
          runbook: "operations.md#a-host-that-is-to-have-a-volume"

      - alert: OxbowVolumeErrors
        expr: increase(oxbow_volume_errors_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Clients of {{ $labels.volume }} got errors for {{ $labels.op }}"
          action: "Is the pool full? Else a disk cannot read or write a place, and no other copy has it: see the log and 'dmesg'."
          runbook: "operations.md#what-fails-and-what-a-client-sees-of-it"

      - alert: OxbowVolumeSlow
        expr: histogram_quantile(0.99, sum by (instance, volume, op, le) (rate(oxbow_volume_latency_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One in a hundred requests ({{ $labels.op }}) to {{ $labels.volume }} takes {{ $value | humanizeDuration }} or longer"
          action: "'oxbow top' shows who is busy. A mirrored volume writes as fast as its slowest copy."
          runbook: "operations.md#a-slow-volume"

      - alert: OxbowSecretsGuessed
        expr: increase(oxbow_nvme_authentications_failed_total[10m]) > 20
        labels: {severity: warning}
        annotations:
          summary: "Hosts prove wrong secrets to {{ $labels.instance }}"
          action: "'oxbow events' has their names and addresses: a host with an old secret, or a stranger."
          runbook: "nvmf.md#who-may-connect"
