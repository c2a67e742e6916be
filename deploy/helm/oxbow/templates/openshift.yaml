{{- /* The other pods run under OpenShift's own restricted-v2. */}}
{{- if include "oxbow.isOpenShift" . }}
{{- range $name, $accounts := dict "oxbow-node" (list "node") "oxbow-host-folders" (list "controller" "backups" "metrics") }}
{{- $isNode := eq $name "oxbow-node" }}
---
apiVersion: security.openshift.io/v1
kind: SecurityContextConstraints
metadata: {name: {{ $name }}}
allowPrivilegedContainer: {{ $isNode }}
allowPrivilegeEscalation: {{ $isNode }}
allowHostNetwork: {{ $isNode }}
allowHostPorts: {{ $isNode }}
allowHostPID: false
allowHostIPC: false
allowHostDirVolumePlugin: true
readOnlyRootFilesystem: {{ not $isNode }}
allowedCapabilities: []
defaultAddCapabilities: []
requiredDropCapabilities: [{{ if not $isNode }}ALL{{ end }}]
priority: 0
runAsUser: {type: RunAsAny}
seLinuxContext: {type: RunAsAny}
fsGroup: {type: RunAsAny}
supplementalGroups: {type: RunAsAny}
# A list would make its first profile the default, and that of the runtime denies io_uring.
seccompProfiles: ["*"]
volumes: [configMap, downwardAPI, emptyDir, hostPath, projected, secret]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: {{ $name }}-scc, namespace: {{ $.Release.Namespace | quote }}}
rules: [{apiGroups: [security.openshift.io], resources: [securitycontextconstraints], resourceNames: [{{ $name }}], verbs: [use]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: {{ $name }}-scc, namespace: {{ $.Release.Namespace | quote }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-scc}
subjects:
  {{- range $accounts }}
  - {kind: ServiceAccount, name: oxbow-{{ . }}, namespace: {{ $.Release.Namespace | quote }}}
  {{- end }}
{{- end }}
{{- end }}
