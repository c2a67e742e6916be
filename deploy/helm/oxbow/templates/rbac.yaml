{{- /* Outside their namespace, the storage pods may only read a Node and the master keys. All else that concerns the whole cluster is the controller's. */}}

{{- define "oxbow.rules.node" -}}
# The metastore, and the nodes' heartbeats.
- {apiGroups: [""], resources: [secrets], verbs: [get, list, watch, create, update, delete]}
- {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [list, watch, create, patch, delete]}
# A disk that was refused.
- {apiGroups: [""], resources: [events], verbs: [create]}
{{- end }}

{{- define "oxbow.rules.nodeLabels" -}}
# A Node's labels and annotations choose its disks.
- {apiGroups: [""], resources: [nodes], verbs: [get]}
{{- end }}

{{- define "oxbow.rules.controller" -}}
# Leader elections.
- {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, create, update]}
# The provisioner publishes free space, in objects that its Deployment owns.
- {apiGroups: [storage.k8s.io], resources: [csistoragecapacities], verbs: [get, list, watch, create, update, patch, delete]}
- {apiGroups: [""], resources: [pods], verbs: [get]}
- {apiGroups: [apps], resources: [replicasets], verbs: [get]}
# The operator deletes the chart's last schedules.
- {apiGroups: [""], resources: [configmaps], resourceNames: [oxbow-schedules], verbs: [list]}
# The operator's guard pods. It also removes them once drainProtection is off.
- {apiGroups: [""], resources: [podtemplates], verbs: [list, watch]}
{{- if .Values.drainProtection }}
- {apiGroups: [""], resources: [pods], verbs: [list, watch, create, delete]}
- {apiGroups: [policy], resources: [poddisruptionbudgets], verbs: [list, watch, create, delete]}
{{- end }}
{{- end }}

{{- define "oxbow.rules.cluster" -}}
# The provisioner, the attacher and the resizer.
- {apiGroups: [""], resources: [persistentvolumes], verbs: [get, list, watch, create, patch, delete]}
- {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get, list, watch, update]}
- {apiGroups: [""], resources: [persistentvolumeclaims/status], verbs: [patch]}
- {apiGroups: [""], resources: [nodes], verbs: [get, list, watch]}
- {apiGroups: [""], resources: [events], verbs: [create, patch]}
- {apiGroups: [storage.k8s.io], resources: [storageclasses, csinodes, volumeattributesclasses], verbs: [get, list, watch]}
- {apiGroups: [storage.k8s.io], resources: [volumeattachments], verbs: [get, list, watch, patch]}
- {apiGroups: [storage.k8s.io], resources: [volumeattachments/status], verbs: [patch]}
- {apiGroups: [snapshot.storage.k8s.io], resources: [volumesnapshots], verbs: [get, list, watch, update]}
- {apiGroups: [snapshot.storage.k8s.io], resources: [volumesnapshotcontents], verbs: [get, list]}
# The operator.
- {apiGroups: [oxbow.storage], resources: [oxbowvolumes, oxbowreplicas, oxbownodes, oxbowpools], verbs: [list, watch, create, update, delete]}
{{- if dig "storageProfile" true .Values.storageClass }}
- {apiGroups: [cdi.kubevirt.io], resources: [storageprofiles], verbs: [list, patch]}
{{- end }}
{{- if ne (include "oxbow.onOff" .Values.podFailOver) "off" }}
# It taints a dead node, deletes its pods, and detaches the volumes of a deleted one.
- {apiGroups: [storage.k8s.io], resources: [volumeattachments], verbs: [delete]}
- {apiGroups: [""], resources: [nodes, nodes/status], verbs: [patch]}
- {apiGroups: [""], resources: [pods], verbs: [list, delete]}
- {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [list]}
{{- else }}
# It still removes the taints that it set while podFailOver was on.
{{- range $node := (lookup "v1" "Node" "" "").items }}
{{- range dig "spec" "taints" list $node }}
{{- if eq .key "oxbow.storage/unreachable" }}
- {apiGroups: [""], resources: [nodes], resourceNames: [{{ quote $node.metadata.name }}], verbs: [patch]}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- if .Values.snapshots.enabled }}
# The snapshotter.
- apiGroups: [snapshot.storage.k8s.io, groupsnapshot.storage.k8s.io]
  resources: [volumesnapshotclasses, volumegroupsnapshotclasses]
  verbs: [get, list, watch]
- apiGroups: [snapshot.storage.k8s.io, groupsnapshot.storage.k8s.io]
  resources: [volumesnapshotcontents, volumegroupsnapshotcontents]
  verbs: [get, list, watch, update, patch]
- apiGroups: [snapshot.storage.k8s.io, groupsnapshot.storage.k8s.io]
  resources: [volumesnapshotcontents/status, volumegroupsnapshotcontents/status]
  verbs: [update, patch]
{{- end }}
{{- if include "oxbow.runsSnapshotController" . }}
# The snapshot controller.
- {apiGroups: [snapshot.storage.k8s.io], resources: [volumesnapshots], verbs: [create, patch, delete]}
- {apiGroups: [groupsnapshot.storage.k8s.io], resources: [volumegroupsnapshots], verbs: [get, list, watch, update, patch]}
- apiGroups: [snapshot.storage.k8s.io, groupsnapshot.storage.k8s.io]
  resources: [volumesnapshotcontents, volumegroupsnapshotcontents]
  verbs: [create, delete]
- apiGroups: [snapshot.storage.k8s.io, groupsnapshot.storage.k8s.io]
  resources: [volumesnapshots/status, volumegroupsnapshots/status]
  verbs: [update, patch]
{{- end }}
{{- if .Values.snapshots.metadata }}
# The SnapshotMetadata service checks who calls it.
- {apiGroups: [cbt.storage.k8s.io], resources: [snapshotmetadataservices], verbs: [get, list]}
- {apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create]}
- {apiGroups: [authorization.k8s.io], resources: [subjectaccessreviews], verbs: [create]}
{{- end }}
{{- end -}}

apiVersion: v1
kind: ServiceAccount
metadata: {name: oxbow-node, namespace: {{ .Release.Namespace | quote }}}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: oxbow-controller, namespace: {{ .Release.Namespace | quote }}}
{{- include "oxbow.role" (list . "oxbow-node" "Role" "oxbow.rules.node") }}
{{- include "oxbow.role" (list . "oxbow-node" "ClusterRole" "oxbow.rules.nodeLabels") }}
{{- include "oxbow.role" (list . "oxbow-controller" "Role" "oxbow.rules.controller") }}
{{- include "oxbow.role" (list . "oxbow-controller" "ClusterRole" "oxbow.rules.cluster") }}
{{- $keys := include "oxbow.keyNamespace" . }}
{{- if and $keys (ne $keys .Release.Namespace) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: oxbow-master-keys, namespace: {{ quote $keys }}}
rules: [{apiGroups: [""], resources: [secrets], verbs: [list]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: oxbow-master-keys, namespace: {{ quote $keys }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: oxbow-master-keys}
subjects: [{kind: ServiceAccount, name: oxbow-node, namespace: {{ .Release.Namespace | quote }}}]
{{- end }}
