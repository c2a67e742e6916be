{{/* What the chart learns from the cluster. Without one, as under `helm template`, every lookup is empty. */}}

{{- define "oxbow.seesCluster" -}}
{{- if lookup "v1" "Namespace" "" "kube-system" }}true{{ end }}
{{- end }}

{{/* The Secret with the token that a scrape needs. Empty if it needs none. */}}
{{- define "oxbow.metricsSecret" -}}
{{- if dig "monitoring" "authentication" true .Values.AsMap }}{{ .Values.monitoring.existingSecret | default "oxbow-metrics-token" }}{{ end }}
{{- end }}

{{/* Takes (list $ MORE-TOLERATION ...). The names of the nodes that nodeSelector and the tolerations admit. Node affinity is not evaluated. */}}
{{- define "oxbow.nodes" -}}
{{- $root := first . }}
{{- $tolerations := concat ($root.Values.tolerations | default list) (rest .) }}
{{- $names := list }}
{{- range $node := (lookup "v1" "Node" "" "").items }}
  {{- $fits := true }}
  {{- range $key, $value := include "oxbow.nodeSelector" $root | fromJson }}
    {{- $labels := $node.metadata.labels | default dict }}
    {{- $fits = and $fits (hasKey $labels $key) (eq (get $labels $key) $value) }}
  {{- end }}
  {{- range $taint := dig "spec" "taints" list $node }}
    {{- /* Kubernetes' own taints, such as not-ready, pass. */}}
    {{- $passes := or (eq $taint.effect "PreferNoSchedule") (regexMatch "^(node\\.(cloudprovider\\.)?kubernetes\\.io|oxbow\\.storage)/" $taint.key) }}
    {{- range $tolerations }}
      {{- $matches := and (has (.key | default "") (list "" $taint.key)) (has (.effect | default "") (list "" $taint.effect)) }}
      {{- $passes = or $passes (and $matches (or (eq (.operator | default "") "Exists") (eq (.value | default "") ($taint.value | default "")))) }}
    {{- end }}
    {{- $fits = and $fits $passes }}
  {{- end }}
  {{- if $fits }}{{ $names = append $names $node.metadata.name }}{{ end }}
{{- end }}
{{- toJson $names }}
{{- end }}

{{/* How many nodes will store data. */}}
{{- define "oxbow.nodeCount" -}}
{{- include "oxbow.nodes" (list .) | fromJsonArray | len }}
{{- end }}

{{/* The StorageClass's replica count. Empty: the cluster's default. A class's parameters cannot change, so `auto` keeps what an existing one has. */}}
{{- define "oxbow.replicas" -}}
{{- $class := .Values.storageClass }}
{{- if ne (toString $class.replicas) "auto" }}
{{- $class.replicas }}
{{- else }}
{{- dig "parameters" "replicas" "" (lookup "storage.k8s.io/v1" "StorageClass" "" $class.name) }}
{{- end }}
{{- end }}

{{/* allow_degraded: a claim does not wait for a node that is down. Its replica is built when the node returns. */}}
{{- define "oxbow.classParameters" -}}
{{- $own := dict "allow_degraded" "true" }}
{{- with include "oxbow.replicas" . }}{{ $_ := set $own "replicas" . }}{{ end }}
{{- merge (include "oxbow.strings" .Values.storageClass.parameters | fromJson) $own | toJson }}
{{- end }}

{{/* Takes (list $ PLURAL GROUP/VERSION). "true" if the chart provides this CRD: the cluster lacks it, or has the chart's own. */}}
{{- define "oxbow.providesDefinition" -}}
{{- $name := printf "%s.%s" (index . 1) (dir (last .)) }}
{{- $found := lookup "apiextensions.k8s.io/v1" "CustomResourceDefinition" "" $name }}
{{- if $found }}
{{- /* Applying the original over the chart's own replaces this annotation, and hands the CRD over. */}}
{{- if contains "Oxbow" (dig "metadata" "annotations" "api-approved.kubernetes.io" "" $found) }}true{{ end }}
{{- else if not ((first .).Capabilities.APIVersions.Has (last .)) }}true{{ end }}
{{- end }}

{{- define "oxbow.providesSnapshotApi" -}}
{{- if and .Values.snapshots.enabled (ne (toString .Values.snapshots.controller) "false") }}
{{- include "oxbow.providesDefinition" (list . "volumesnapshots" "snapshot.storage.k8s.io/v1") }}
{{- end }}
{{- end }}

{{- define "oxbow.runsSnapshotController" -}}
{{- if or (include "oxbow.providesSnapshotApi" .) (and .Values.snapshots.enabled (eq (toString .Values.snapshots.controller) "true")) }}true{{ end }}
{{- end }}

{{/* Group snapshots need a controller that knows them, so their CRDs come only with the chart's own. */}}
{{- define "oxbow.providesGroupApi" -}}
{{- if include "oxbow.runsSnapshotController" . }}
{{- include "oxbow.providesDefinition" (list . "volumegroupsnapshots" "groupsnapshot.storage.k8s.io/v1") }}
{{- end }}
{{- end }}

{{- define "oxbow.hasGroupSnapshots" -}}
{{- if and .Values.snapshots.enabled (or (include "oxbow.providesGroupApi" .) (.Capabilities.APIVersions.Has "groupsnapshot.storage.k8s.io/v1")) }}true{{ end }}
{{- end }}

{{- define "oxbow.isOpenShift" -}}
{{- if .Capabilities.APIVersions.Has "security.openshift.io/v1" }}true{{ end }}
{{- end }}

{{/* "true" if VolumeAttributesClass is served, but not in its stable version. */}}
{{- define "oxbow.hasBetaAttributes" -}}
{{- $versions := .Capabilities.APIVersions }}
{{- if and ($versions.Has "storage.k8s.io/v1beta1/VolumeAttributesClass") (not ($versions.Has "storage.k8s.io/v1/VolumeAttributesClass")) }}true{{ end }}
{{- end }}
