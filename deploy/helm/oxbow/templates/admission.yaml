{{- /*
RBAC grants a verb on every object of a kind. With only that, the controller could create a pod that mounts the Secrets, delete or evict
any pod, or bind a claim to a host folder. These policies apply to its service account alone, and allow only what it does.
They have no parameters, because a policy that waits for those refuses everybody's requests.
*/}}

{{- define "oxbow.policy.pods" -}}
matchConstraints:
  resourceRules: [{apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [CREATE, DELETE]}]
variables:
  - {name: pod, expression: "dyn(request.operation == 'CREATE' ? object : oldObject)"}
  - {name: spec, expression: variables.pod.spec}
  - name: isGuard
    expression: >-
      request.namespace == {{ squote .Release.Namespace }} && variables.pod.metadata.?labels[?'app.kubernetes.io/component'].orValue('') == 'guard'
validations:
  - message: Oxbow's controller may create only guard pods, without volumes, variables from Secrets, a token or privileges.
    expression: >-
      request.operation != 'CREATE' || (variables.isGuard &&
      !variables.spec.exists(k, k in ['volumes', 'initContainers', 'ephemeralContainers', 'resourceClaims', 'hostNetwork', 'hostPID', 'hostIPC']) &&
      variables.spec.?serviceAccountName.orValue('default') == 'default' && !variables.spec.?automountServiceAccountToken.orValue(true) &&
      variables.spec.?securityContext.?runAsNonRoot.orValue(false) &&
      variables.spec.?securityContext.?seccompProfile.?type.orValue('') == 'RuntimeDefault' &&
      !variables.spec.?securityContext.?seLinuxOptions.?type.hasValue() &&
      variables.spec.containers.all(c,
        !has(c.envFrom) && c.?env.orValue([]).all(e, !e.?valueFrom.?secretKeyRef.hasValue()) && !has(c.ports) &&
        !c.?securityContext.?allowPrivilegeEscalation.orValue(true) && !c.?securityContext.?capabilities.?add.hasValue() &&
        c.?securityContext.?runAsNonRoot.orValue(true) &&
        c.securityContext.all(k, k in ['allowPrivilegeEscalation', 'readOnlyRootFilesystem', 'capabilities', 'runAsUser', 'runAsGroup', 'runAsNonRoot'])))
  - message: Oxbow's controller may delete only its guards, and pods that have a claim and would be started elsewhere.
    expression: >-
      request.operation != 'DELETE' || variables.isGuard || (
      variables.spec.?volumes.orValue([]).exists(v, has(v.persistentVolumeClaim) || has(v.ephemeral)) &&
      variables.pod.metadata.?annotations[?'oxbow.storage/fail-over'].orValue('') != 'false' &&
      (has(variables.pod.metadata.deletionTimestamp) ||
       variables.pod.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false) && !(o.kind in ['DaemonSet', 'Node']))))
{{- end }}

{{- define "oxbow.policy.nodes" -}}
matchConstraints:
  resourceRules: [{apiGroups: [""], apiVersions: [v1], resources: [nodes, nodes/status], operations: [UPDATE]}]
variables:
  - {name: now, expression: dyn(object)}
  - {name: was, expression: dyn(oldObject)}
  - {name: free, expression: "{'metadata': ['managedFields', 'resourceVersion', 'generation'], 'spec': ['taints'], 'status': ['volumesInUse']}"}
validations:
  - message: Oxbow's controller may change only a node's oxbow.storage taints, and which of Oxbow's volumes it uses.
    expression: >-
      variables.free.all(part,
        variables.now[part].all(k, k in variables.free[part] || (k in variables.was[part] && variables.now[part][k] == variables.was[part][k])) &&
        variables.was[part].all(k, k in variables.free[part] || k in variables.now[part])) &&
      variables.now.spec.?taints.orValue([]).filter(t, !t.key.startsWith('oxbow.storage/') || t.effect == 'NoExecute') ==
        variables.was.spec.?taints.orValue([]).filter(t, !t.key.startsWith('oxbow.storage/') || t.effect == 'NoExecute') &&
      variables.now.status.?volumesInUse.orValue([]).filter(v, !v.startsWith('kubernetes.io/csi/csi.oxbow.storage^')) ==
        variables.was.status.?volumesInUse.orValue([]).filter(v, !v.startsWith('kubernetes.io/csi/csi.oxbow.storage^'))
{{- end }}

{{- define "oxbow.policy.volumes" -}}
matchConstraints:
  resourceRules:
    - {apiGroups: [""], apiVersions: [v1], resources: [persistentvolumes], operations: [CREATE, UPDATE, DELETE]}
    - {apiGroups: [storage.k8s.io], apiVersions: [v1], resources: [volumeattachments, volumeattachments/status], operations: [UPDATE, DELETE]}
variables:
  - {name: spec, expression: "dyn(request.operation == 'CREATE' ? object : oldObject).spec"}
validations:
  - message: Oxbow's controller may change only the volumes of csi.oxbow.storage.
    expression: variables.spec.?csi.?driver.orValue(variables.spec.?attacher.orValue('')) == 'csi.oxbow.storage'
{{- end }}

{{- define "oxbow.policy.leases" -}}
matchConstraints:
  namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: {{ .Release.Namespace | quote }}}}
  resourceRules: [{apiGroups: [coordination.k8s.io], apiVersions: [v1], resources: [leases], operations: [CREATE, UPDATE]}]
validations:
  - message: Oxbow's controller may not change the nodes' heartbeats.
    expression: "!object.metadata.name.startsWith('oxbow-meta')"
{{- end }}

{{- if dig "admissionPolicy" "enabled" true .Values.AsMap }}
{{- range list "pods" "nodes" "volumes" "leases" }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: oxbow-controller-{{ . }}}
spec:
  failurePolicy: Fail
  matchConditions:
    - {name: controller, expression: "request.userInfo.username == 'system:serviceaccount:{{ $.Release.Namespace }}:oxbow-controller'"}
  {{- include (printf "oxbow.policy.%s" .) $ | nindent 2 }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: oxbow-controller-{{ . }}}
spec: {policyName: oxbow-controller-{{ . }}, validationActions: [Deny]}
{{- end }}
{{- end }}
