{{/* Parts that several pods share. Object names do not contain the release's, because a cluster has one csi.oxbow.storage. */}}

{{/* Takes the component. No version is among the labels, so an upgrade restarts only the pods that it changes. */}}
{{- define "oxbow.labels" -}}
{app.kubernetes.io/name: oxbow, app.kubernetes.io/component: {{ . }}}
{{- end }}

{{/* A map whose values are all text, as labels and parameters must be. YAML reads `true` and `5000000` as other types. */}}
{{- define "oxbow.strings" -}}
{{- $strings := dict }}
{{- range $key, $value := . }}
{{- $_ := set $strings $key (ternary $value (toJson $value) (kindIs "string" $value)) }}
{{- end }}
{{- toJson $strings }}
{{- end }}

{{- define "oxbow.imageName" -}}
{{- $image := .Values.image }}
{{- $name := required "Name the image: --set image.repository=REGISTRY/oxbow. `make image` builds it." $image.repository }}
{{- if not (regexMatch "[:@][^/]*$" $name) }}
{{- $tag := $image.tag | default .Chart.AppVersion | toJson | trimAll "\"" }}
{{- $name }}{{ ternary "@" ":" (hasPrefix "sha256:" $tag) }}{{ $tag }}
{{- else if $image.tag }}
{{- fail (printf "image.repository (%s) has a tag, and image.tag (%v) is set too. Use one of them." $name $image.tag) }}
{{- else }}
{{- $name }}
{{- end }}
{{- end }}

{{- define "oxbow.image" -}}
image: {{ include "oxbow.imageName" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end }}

{{/* Takes (list $ KEY), a key of the value `sidecars`. Root owns the CSI socket. */}}
{{- define "oxbow.sidecar" -}}
{{- $values := (first .).Values -}}
name: {{ last . | kebabcase }}
image: {{ printf "%s/%s" (trimSuffix "/" $values.sidecars.registry) (get $values.sidecars (last .)) | quote }}
{{ include "oxbow.confined" (list (first .) "sidecars") }}
{{- end }}

{{/* Takes (list $ KEY), a key of the value `resources`. A container without privileges. */}}
{{- define "oxbow.confined" -}}
resources: {{ dig "resources" (last .) dict (first .).Values.AsMap | toJson }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
{{- end }}

{{/* Takes (list $ MORE-NODE-LABELS). Puts a pod on the nodes that run the daemon. */}}
{{- define "oxbow.placement" -}}
{{- $values := (first .).Values -}}
nodeSelector: {{ include "oxbow.strings" (merge (dict "kubernetes.io/os" "linux") ($values.nodeSelector | default dict) (last . | default dict)) }}
imagePullSecrets: {{ $values.imagePullSecrets | default list | toJson }}
{{- end }}

{{- define "oxbow.daemonArgs" -}}
- --metastore=kubernetes
- --cluster-key-file=/etc/oxbow/secret
- --cluster-tls={{ include "oxbow.onOff" .Values.network.tls }}
- --nvme-listed-hosts
{{- with dig "console" "port" 0 .Values.AsMap }}
- --api=tcp:127.0.0.1:{{ . }}
- --api-optional
{{- end }}
{{- if or (dig "encryption" "enabled" false .Values.AsMap) (.Values.storageClass.parameters | default dict).master_key_secret }}
- --master-key-secrets
{{- end }}
{{- range .Values.daemon.extraArgs }}
- {{ quote . }}
{{- end }}
{{- end }}

{{/* Empty if the value `zones` says where the nodes are. */}}
{{- define "oxbow.zoneLabel" -}}
{{- if not .Values.zones }}{{ dig "zoneLabel" "topology.kubernetes.io/zone" .Values.AsMap }}{{ end }}
{{- end }}

{{- define "oxbow.identity" -}}
- {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
- {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
- {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
{{- end }}

{{/* For pods that use root's sockets in host folders, which SELinux keeps from ordinary containers. */}}
{{- define "oxbow.hostSockets" -}}
securityContext: {runAsUser: 0, seLinuxOptions: {type: spc_t}, seccompProfile: {type: RuntimeDefault}}
{{- end }}

{{- define "oxbow.nobody" -}}
automountServiceAccountToken: false
securityContext: {runAsNonRoot: true, runAsUser: 65534, runAsGroup: 65534, fsGroup: 65534, seccompProfile: {type: RuntimeDefault}}
{{- end }}

{{/* YAML reads a bare off as false. */}}
{{- define "oxbow.onOff" -}}
{{- if kindIs "bool" . }}{{ ternary "on" "off" . }}{{ else }}{{ . }}{{ end }}
{{- end }}

{{/* Takes (list $ ACCOUNT KIND RULES-TEMPLATE). A Role or ClusterRole, and its binding. */}}
{{- define "oxbow.role" -}}
{{- $namespace := (first .).Release.Namespace }}
{{- $name := index . 1 }}
{{- $kind := index . 2 }}
{{- $metadata := ternary (dict "name" $name "namespace" $namespace) (dict "name" $name) (eq $kind "Role") }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}
metadata: {{ toJson $metadata }}
rules:
  {{- include (last .) (first .) | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}Binding
metadata: {{ toJson $metadata }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: {{ $kind }}, name: {{ $name }}}
subjects: [{kind: ServiceAccount, name: {{ $name }}, namespace: {{ $namespace | quote }}}]
{{- end }}
