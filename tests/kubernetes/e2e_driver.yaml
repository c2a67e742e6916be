# Oxbow as Kubernetes' external storage suite sees it, for .github/workflows/kubernetes.yml. The suite ignores a key that it does not know.
# The keys are those of driverDefinition and DriverInfo, in Kubernetes' test/e2e/storage.
StorageClass: {FromExistingClassName: oxbow}
SnapshotClass: {FromExistingClassName: oxbow}
DriverInfo:
  Name: csi.oxbow.storage
  SupportedSizeRange: {Min: 1Gi, Max: 4Gi}
  SupportedFsType: {"": {}, ext4: {}, xfs: {}}
  SupportedMountOption: {noatime: {}}
  # Not RWX or topology: their tests need several nodes.
  Capabilities:
    persistence: true
    block: true
    fsGroup: true
    exec: true
    multipods: true
    readWriteOncePod: true
    snapshotDataSource: true
    pvcDataSource: true
    controllerExpansion: true
    nodeExpansion: true
    capacity: true
