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

{{/* Takes (list $ KEY), a key of the value `sidecars`. A mirror may lack the older images, so only the public registry's are exchanged. */}}
{{- define "oxbow.sidecarImage" -}}
{{- $sidecars := (first .).Values.sidecars }}
{{- $image := get $sidecars (last .) }}
{{- $older := dict "csi-provisioner:v6.3.0" "csi-provisioner:v5.3.0" "csi-resizer:v2.2.1" "csi-resizer:v1.14.0" }}
{{- if and (include "oxbow.hasBetaAttributes" (first .)) (eq $sidecars.registry "registry.k8s.io/sig-storage") }}
{{- $image = get $older $image | default $image }}
{{- end }}
{{- printf "%s/%s" (trimSuffix "/" $sidecars.registry) $image }}
{{- end }}

{{/* Takes the same. The end of the arguments of the provisioner or the resizer: those that know the beta API leave it off by default. */}}
{{- define "oxbow.attributesGate" -}}
{{- if and (include "oxbow.hasBetaAttributes" (first .)) (regexMatch "(provisioner:v5\\.[1-9]|resizer:v1\\.1[2-9])" (include "oxbow.sidecarImage" .)) -}}
, --feature-gates=VolumeAttributesClass=true
{{- end }}
{{- end }}

{{/* Takes the same. Root owns the CSI socket. */}}
{{- define "oxbow.sidecar" -}}
name: {{ last . | kebabcase }}
image: {{ include "oxbow.sidecarImage" . | quote }}
{{ include "oxbow.confined" (list (first .) "sidecars") }}
{{- end }}

{{/* Takes (list $ KEY), a key of the value `resources`. A container without privileges. */}}
{{- define "oxbow.confined" -}}
resources: {{ dig "resources" (last .) dict (first .).Values.AsMap | toJson }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
{{- end }}

{{/* The labels of the nodes that run the daemon, but for their operating system. */}}
{{- define "oxbow.nodeSelector" -}}
{{- $labels := deepCopy (.Values.nodeSelector | default dict) }}
{{- with .Values.image.architecture }}{{ $_ := set $labels "kubernetes.io/arch" . }}{{ end }}
{{- include "oxbow.strings" $labels }}
{{- end }}

{{/* Takes (list $ MORE-NODE-LABELS). Puts a pod on the nodes that run the daemon. */}}
{{- define "oxbow.placement" -}}
{{- $values := (first .).Values -}}
nodeSelector: {{ include "oxbow.strings" (merge (dict "kubernetes.io/os" "linux") (include "oxbow.nodeSelector" (first .) | fromJson) (last . | default dict)) }}
imagePullSecrets: {{ $values.imagePullSecrets | default list | toJson }}
{{- end }}

{{/* The namespace of the master keys. Empty if the daemons read none. */}}
{{- define "oxbow.keyNamespace" -}}
{{- $namespace := dig "encryption" "namespace" "" .Values.AsMap }}
{{- if or $namespace (dig "encryption" "enabled" false .Values.AsMap) (.Values.storageClass.parameters | default dict).master_key_secret }}
{{- $namespace | default .Release.Namespace }}
{{- end }}
{{- end }}

{{- define "oxbow.daemonArgs" -}}
- --metastore=kubernetes
- --cluster-key-file=/etc/oxbow/secret
- --cluster-tls={{ include "oxbow.onOff" .Values.network.tls }}
- --nvme-listed-hosts
{{- with dig "console" "port" 0 .Values.AsMap }}
{{- if dig "console" "tlsSecret" "" $.Values.AsMap }}
- --api=tcp:{{ ternary "[::]" "0.0.0.0" (dig "console" "ipv6" false $.Values.AsMap) }}:{{ . }}
- --api-cert=/etc/oxbow-console/tls.crt
- --api-key=/etc/oxbow-console/tls.key
{{- else }}
- --api=tcp:127.0.0.1:{{ . }}
{{- end }}
- --api-optional
{{- end }}
{{- with include "oxbow.keyNamespace" . }}
- --master-key-secrets
{{- if ne . $.Release.Namespace }}
- --master-key-namespace={{ . }}
{{- end }}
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

{{/* The host folder that has nothing but the socket on which the storage pod serves its metrics. */}}
{{- define "oxbow.metricsFolder" -}}
{name: metrics, hostPath: {path: {{ printf "%s/metrics-socket" (clean .Values.dataDir) | quote }}, type: DirectoryOrCreate}}
{{- end }}

{{/* OpenShift assigns the user, and refuses any other. */}}
{{- define "oxbow.nonRoot" -}}
securityContext: {runAsNonRoot: true, {{ if not (include "oxbow.isOpenShift" .) }}runAsUser: 65534, runAsGroup: 65534, fsGroup: 65534, {{ end }}seccompProfile: {type: RuntimeDefault}}
{{- end }}

{{- define "oxbow.nobody" -}}
automountServiceAccountToken: false
{{ include "oxbow.nonRoot" . }}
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
