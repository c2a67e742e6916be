# docs/kubernetes.md explains the setup. values.schema.json refuses unknown keys and wrong types.

image:
  # Required: where you pushed the image of `make image`, such as registry.example.com/oxbow.
  repository: ""
  # The default is the chart's appVersion. A tag or digest in `repository` works too.
  tag: ""
  pullPolicy: IfNotPresent
  # amd64 or arm64, if the image is for only one and the cluster has both. Oxbow then runs on the nodes of that one.
  architecture: ""
# As in a pod: [{name: SECRET}]
imagePullSecrets: []

# Where the data goes. Each pool is on every node, or on those that its `nodes` or `nodeSelector` choose.
#   - {name: ssd, disk: /dev/disk/by-id/nvme-EXAMPLE, nodes: [node-a]}
#   - {name: nvme, blankDisks: /dev/disk/by-id/nvme-SAMSUNG_*, minSize: 100Gi, nodeSelector: {example.com/storage: "true"}}
#   - {name: bulk, folder: /mnt/bulk, size: 500Gi}
# A disk must be blank or hold an Oxbow pool. A folder (by default dataDir) gets the sparse file NAME.pool.
# Its size counts when it is created, and may be a share of the file system; the default is 50%.
# blankDisks makes a pool on each unused local disk that matches, but on no cloud volume, virtual disk or LUN.
# The node annotation oxbow.storage/disks names more disks.
pools:
  - name: default

# Host folders. dataDir keeps each node's identity and its list of pools: never change it after the first install.
dataDir: /var/lib/oxbow
# k0s: /var/lib/k0s/kubelet. MicroK8s: /var/snap/microk8s/common/var/lib/kubelet.
kubeletDir: /var/lib/kubelet
# For loading nvme-tcp or nbd. "" if the hosts have no such folder.
modulesDir: /lib/modules
# Keeps the hosts' udev, LVM and multipathd away from claims, by a rule in /run/udev and two filters in /etc (docs/kubernetes-platform.md).
hostRules: true

# The nodes that run Oxbow. Pods can use volumes only on these.
nodeSelector: {}
# The storage pod outlasts every NoExecute taint. A new node gets pools only if these tolerate its taints.
tolerations: []
affinity: {}
# Replicas spread across the zones that this node label names. A node without it is a zone of its own.
zoneLabel: topology.kubernetes.io/zone
# Instead of the label: {rack-1: [node-a, node-b], rack-2: [node-c]}. Other nodes are each a zone of their own.
zones: {}

network:
  # The storage network, such as 10.1.0.0/24. The default is each node's address in Kubernetes.
  cidr: ""
  port: 4420
  # For ReadWriteMany file systems, between nodes. It is opened once a node uses one, and is always encrypted.
  sharePort: 4421
  # Encrypts the traffic between nodes: required or off. One rollout changes it.
  tls: required
  # A Secret with the key `secret`, of at least 32 random characters, with which nodes authenticate each other.
  # By default one is generated and kept. Name your own if you deploy with `helm template` or Argo CD.
  # Its content must not change while nodes run.
  existingSecret: ""
  # The daemon asks the cluster's DNS first, so that a backup target can be a Service. false: only the host's name servers.
  clusterDns: true

preflight:
  # false lets a node with neither NVMe/TCP multipath nor the NBD driver become ready, to store replicas. Keep pods that use volumes off it.
  requireNvme: true

storageClass:
  create: true
  name: oxbow
  isDefault: false
  # auto: the cluster's default, which is one for each node, up to 3, also as nodes join. An existing class keeps its count.
  replicas: auto
  reclaimPolicy: Delete
  # More parameters (docs/csi.md).
  parameters: {}
  # If the cluster has KubeVirt's CDI, fills in the empty StorageProfile of each of Oxbow's classes, so that virtual machines can migrate.
  storageProfile: true

encryption:
  # Nodes read master keys from the Secrets that have the label oxbow.storage/master-key (docs/encryption.md).
  # A StorageClass names one in master_key_secret. It is on if the chart's own class does, or if `namespace` is set.
  enabled: false
  # An existing namespace for those Secrets alone. Encryption needs it, since deleting Oxbow's own would delete the keys.
  namespace: ""

snapshots:
  enabled: true
  className: oxbow
  deletionPolicy: Delete
  # Runs Kubernetes' snapshot controller. auto: if the cluster had no snapshot CRDs, which the chart then installs too.
  controller: auto
  # Serves changed blocks to backup programs (the SnapshotMetadata service).
  metadata: false

# docs/kubernetes-backups.md explains these two.
backups:
  #   - {name: offsite, url: "s3://bucket/prefix", endpoint: "https://s3.example.com", credentialsSecret: s3-keys, passphraseSecret: backup-passphrase}
  #   - {name: nas, url: "file:///mnt/nas/oxbow", encrypt: false}
  # A new target needs passphraseSecret, or encrypt: false. Also region, addressing and proxy. A folder must be mounted on every host.
  # A target with another cluster's backups is read-only until a promotion, or until you set readOnly: false.
  targets: []
  # With a target: a VolumeSnapshotClass and a VolumeGroupSnapshotClass whose snapshots are backups in it.
  snapshotClass:
    target: ""
    name: oxbow-backup
    deletionPolicy: Retain
    # Labels them as the classes that Velero uses. Set it to false for Velero's data mover.
    velero: true
#   - {name: nightly, action: backup, target: offsite, cron: "0 2 * * *", timeZone: Europe/Berlin, allVolumes: true, keep: {daily: 7, weekly: 4}}
# A backup schedule with `every: 10s` also stores restore points, for as long as `keep: {points: 2d}` says.
# Also selector, group, parallel, bytesPerSecond and paused. A schedule covers the volumes whose StorageClass names it in `schedules` too,
# and the claims with the label schedule.oxbow.storage/NAME=true.
schedules: []
restore:
  # A target's name. Each new claim is filled with the newest data of its namespace and name there (docs/kubernetes-backups.md),
  # unless its volume has survived (docs/kubernetes-reinstall.md).
  fromTarget: ""
  # Only from backups and restore points before this time, as "2026-01-31T08:00:00Z".
  before: ""
  # Claims that start empty although a volume or a backup of their name exists, as shop/cache or "ci/*".
  except: []
standby:
  # One of backups.targets. Each volume that another cluster backs up there gets a standby here, also later ones (docs/kubernetes-backups.md).
  fromTarget: ""

# Where problems are reported (docs/notifications.md). Each Secret has the key url, and may have password and ca.crt.
#   - {name: chat, secret: slack-hook}
#   - {name: mail, secret: mail-server, from: oxbow@example.com, to: [ops@example.com], user: oxbow}
# Also kind, delay, urgentOnly and consoleUrl.
notifications: []

# Holds back `kubectl drain` while a node has the last in-sync replica of a volume.
drainProtection: true
# A node that is being replaced gives its replicas away before its drain ends; one that is rebooted keeps them.
# Oxbow knows the marks of Cluster API, EKS, Karpenter and the cluster autoscaler (docs/kubernetes-operations.md).
replacement:
  # More taints, labels or annotations that mean a replacement, as KEY or KEY=VALUE.
  markers: []
  # Every cordon means one. Set this if your nodes are never rebooted in place.
  onCordon: false
# When the pods of a dead node are started elsewhere, and when a deleted node is removed from Oxbow. Both may be "off".
podFailOver: 25s
removeNodesAfter: 5m
# How often the space of deleted files is given back to the pools. With "off", not even when a pool runs low.
trimEvery: 24h

console:
  # The web console, on each node's loopback address, for `kubectl port-forward`. 0 turns it off.
  port: 9468
  # A TLS Secret in this namespace. The console then listens on all addresses of the nodes, behind the Service oxbow-console.
  tlsSecret: ""
  # Set this too if the nodes have IPv6 addresses only.
  ipv6: false

monitoring:
  # A ServiceMonitor, a PrometheusRule with the alerts, and the Grafana dashboard. Needs the Prometheus operator.
  enabled: false
  # What your Prometheus selects by, such as {release: kube-prometheus-stack}.
  labels: {}
  dashboardLabels: {grafana_dashboard: "1"}
  interval: 30s
  # Scrapes need a bearer token, which the ServiceMonitor sends.
  authentication: true
  # A Secret with that token under the key `token`. By default one is generated. Name your own with `helm template` or Argo CD.
  existingSecret: ""

# Denies all traffic to and from the pods that are not on the host's network, except what they need.
networkPolicy:
  enabled: true
  # Who may connect, as in a NetworkPolicy's `from`. Empty: anybody, who must still authenticate.
  #   - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}
  metricsFrom: []
  snapshotMetadataFrom: []

# ValidatingAdmissionPolicies that narrow the controller's rights further than RBAC can.
admissionPolicy:
  enabled: true

daemon:
  # More options for oxbowd, such as ["--reactors=4"].
  extraArgs: []
  # More variables for oxbowd, as in a pod. A proxy for S3, STS and single sign-on:
  #   [{name: HTTPS_PROXY, value: "http://proxy.example.com:3128"}, {name: NO_PROXY, value: .svc}]
  extraEnv: []

# Provisioning, attaching, resizing and snapshots. These pods call the daemon of their node, so they run on Oxbow's nodes.
controller:
  replicas: 2
  # Narrows nodeSelector.
  nodeSelector: {}

priorityClassName: system-node-critical

# A CPU limit on the daemon delays I/O, and exceeding a memory limit pauses the node's volumes.
resources:
  daemon: {requests: {cpu: 100m, memory: 128Mi}}
  driver: {requests: {cpu: 10m, memory: 32Mi}}
  sidecars: {requests: {cpu: 5m, memory: 24Mi}}

# Where Kubernetes 1.31 to 1.33 serves the beta VolumeAttributesClass, the default provisioner and resizer are replaced
# by v5.3.0 and v1.14.0, the last that know it. With your own registry, name those two yourself.
sidecars:
  registry: registry.k8s.io/sig-storage
  registrar: csi-node-driver-registrar:v2.17.0
  provisioner: csi-provisioner:v6.3.0
  attacher: csi-attacher:v4.12.0
  resizer: csi-resizer:v2.2.1
  snapshotter: csi-snapshotter:v8.6.0
  snapshotController: snapshot-controller:v8.6.0
  snapshotMetadata: csi-snapshot-metadata:v1.1.0
