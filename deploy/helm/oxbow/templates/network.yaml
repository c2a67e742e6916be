{{- /* The storage pods are on the host's network, where no NetworkPolicy applies. */}}
{{- if dig "networkPolicy" "enabled" true .Values.AsMap }}
{{- $metrics := dict "ports" (list (dict "port" 9467)) "from" (dig "networkPolicy" "metricsFrom" list .Values.AsMap) }}
{{- $metadata := dict "ports" (list (dict "port" 50051)) "from" (dig "networkPolicy" "snapshotMetadataFrom" list .Values.AsMap) }}
{{- /* The API server's address differs from one network plugin to the next, so the pods that call it may call anybody. */}}
{{- $policies := dict
  "isolated" (dict "components" (list "backups" "guard" "test" "upgrade-check"))
  "classes" (dict "egress" (list dict))
  "controller" (dict "egress" (list dict) "ingress" (ternary $metadata dict (not (empty .Values.snapshots.metadata)))) }}
{{- if .Values.monitoring.enabled }}{{ $_ := set $policies "metrics" (dict "ingress" $metrics) }}{{ end }}
{{- range $name, $policy := $policies }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: oxbow-{{ $name }}, namespace: {{ $.Release.Namespace | quote }}}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: oxbow}
    matchExpressions: [{key: app.kubernetes.io/component, operator: In, values: {{ .components | default (list $name) | toJson }}}]
  policyTypes: [Ingress, Egress]
  {{- with .ingress }}
  ingress: [{{ ternary . (omit . "from") (not (empty .from)) | toJson }}]
  {{- end }}
  {{- with .egress }}
  egress: {{ toJson . }}
  {{- end }}
{{- end }}
{{- end }}
