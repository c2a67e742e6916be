# Oxbow without Helm: docs/kubernetes.md. Here the driver does not run in a container: oxbow-csi.service runs on each node.
# This file installs the CSI sidecars that call it, their permissions, and a StorageClass.
#
#   kubectl apply -f kubernetes.yaml
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: csi.oxbow.storage
spec:
  attachRequired: false # staging takes the volume's lease, which keeps other nodes out; no attacher is needed
  podInfoOnMount: false
  fsGroupPolicy: File
  volumeLifecycleModes: [Persistent]
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: oxbow
provisioner: csi.oxbow.storage
allowVolumeExpansion: true
reclaimPolicy: Delete
volumeBindingMode: Immediate
---
apiVersion: v1
kind: Namespace
metadata:
  name: oxbow
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: oxbow-csi
  namespace: oxbow
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: oxbow-csi
rules:
  - {apiGroups: [""], resources: [persistentvolumes], verbs: [get, list, watch, create, patch, delete]}
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get, list, watch, update]}
  - {apiGroups: [""], resources: [persistentvolumeclaims/status], verbs: [patch]}
  - {apiGroups: [""], resources: [pods, nodes], verbs: [get, list, watch]}
  - {apiGroups: [""], resources: [events], verbs: [get, list, watch, create, update, patch]}
  - {apiGroups: [storage.k8s.io], resources: [storageclasses, csinodes, volumeattachments], verbs: [get, list, watch]}
  - {apiGroups: [snapshot.storage.k8s.io], resources: [volumesnapshots, volumesnapshotclasses], verbs: [get, list, watch]}
  - {apiGroups: [snapshot.storage.k8s.io], resources: [volumesnapshotcontents], verbs: [get, list, watch, update, patch]}
  - {apiGroups: [snapshot.storage.k8s.io], resources: [volumesnapshotcontents/status], verbs: [update, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: oxbow-csi
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: oxbow-csi}
subjects:
  - {kind: ServiceAccount, name: oxbow-csi, namespace: oxbow}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: oxbow-csi-leader
  namespace: oxbow
rules:
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, list, watch, create, update, patch, delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: oxbow-csi-leader
  namespace: oxbow
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: oxbow-csi-leader}
subjects:
  - {kind: ServiceAccount, name: oxbow-csi, namespace: oxbow}
---
# The registrar registers the driver with the kubelet on each node. The other sidecars elect a leader, which can be on any node.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: oxbow-csi
  namespace: oxbow
spec:
  selector:
    matchLabels: {app: oxbow-csi}
  template:
    metadata:
      labels: {app: oxbow-csi}
    spec:
      serviceAccountName: oxbow-csi
      priorityClassName: system-node-critical
      containers:
        - name: registrar
          image: registry.k8s.io/sig-storage/csi-node-driver-registrar:v2.13.0
          args: [--csi-address=/csi/csi.sock, --kubelet-registration-path=/var/lib/kubelet/plugins/csi.oxbow.storage/csi.sock]
          volumeMounts:
            - {name: socket, mountPath: /csi}
            - {name: registration, mountPath: /registration}
        - name: provisioner
          image: registry.k8s.io/sig-storage/csi-provisioner:v5.2.0
          args: [--csi-address=/csi/csi.sock, --leader-election, --default-fstype=ext4, --timeout=120s]
          volumeMounts:
            - {name: socket, mountPath: /csi}
        - name: resizer
          image: registry.k8s.io/sig-storage/csi-resizer:v1.13.2
          args: [--csi-address=/csi/csi.sock, --leader-election, --timeout=120s]
          volumeMounts:
            - {name: socket, mountPath: /csi}
        # Needs the snapshot controller and its CRDs. Remove this container if the cluster does not have them.
        - name: snapshotter
          image: registry.k8s.io/sig-storage/csi-snapshotter:v8.2.1
          args: [--csi-address=/csi/csi.sock, --leader-election, --timeout=120s]
          volumeMounts:
            - {name: socket, mountPath: /csi}
      volumes:
        - name: socket
          hostPath: {path: /var/lib/kubelet/plugins/csi.oxbow.storage, type: DirectoryOrCreate}
        - name: registration
          hostPath: {path: /var/lib/kubelet/plugins_registry, type: Directory}
