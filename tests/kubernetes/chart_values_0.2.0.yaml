# The default values of the chart of 0.2.0, which `helm upgrade --reuse-values` takes instead of the present ones.
image:
  repository: ""
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []
pools:
  - name: default
dataDir: /var/lib/oxbow
kubeletDir: /var/lib/kubelet
modulesDir: /lib/modules
nodeSelector: {}
tolerations: []
affinity: {}
zones: {}
network:
  cidr: ""
  port: 4420
  tls: "off"
  existingSecret: ""
preflight:
  requireNvme: true
storageClass:
  create: true
  name: oxbow
  isDefault: false
  replicas: auto
  reclaimPolicy: Delete
  parameters: {}
encryption:
  enabled: false
snapshots:
  enabled: true
  className: oxbow
  deletionPolicy: Delete
  controller: auto
  metadata: false
backups:
  targets: []
  snapshotClass:
    target: ""
    name: oxbow-backup
    deletionPolicy: Retain
    velero: true
schedules: []
drainProtection: true
podFailOver: 25s
removeNodesAfter: 5m
console:
  port: 9468
monitoring:
  enabled: false
  labels: {}
  dashboardLabels: {grafana_dashboard: "1"}
  interval: 30s
daemon:
  extraArgs: []
controller:
  replicas: 2
  nodeSelector: {}
priorityClassName: system-node-critical
resources:
  daemon: {requests: {cpu: 100m, memory: 128Mi}}
  driver: {requests: {cpu: 10m, memory: 32Mi}}
  sidecars: {requests: {cpu: 5m, memory: 24Mi}}
sidecars:
  registry: registry.k8s.io/sig-storage
  registrar: csi-node-driver-registrar:v2.17.0
  provisioner: csi-provisioner:v6.3.0
  attacher: csi-attacher:v4.12.0
  resizer: csi-resizer:v2.2.1
  snapshotter: csi-snapshotter:v8.6.0
  snapshotController: snapshot-controller:v8.6.0
  snapshotMetadata: csi-snapshot-metadata:v1.1.0
