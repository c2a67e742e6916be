{{- if .Values.monitoring.enabled }}
{{- $labels := include "oxbow.strings" .Values.monitoring.labels -}}
# Apart from the storage pods, so that the port is not on the hosts' network, and switching this on pauses no volume.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: oxbow-metrics
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ include "oxbow.labels" "metrics" }}
spec:
  selector:
    matchLabels: {{ include "oxbow.labels" "metrics" }}
  template:
    metadata:
      labels: {{ include "oxbow.labels" "metrics" }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- include "oxbow.placement" (list . dict) | nindent 6 }}
      affinity: {{ .Values.affinity | default dict | toJson }}
      tolerations: {{ .Values.tolerations | default list | toJson }}
      {{- include "oxbow.hostSockets" . | nindent 6 }}
      containers:
        - name: metrics
          {{- include "oxbow.image" . | nindent 10 }}
          command: [oxbow-pod, metrics]
          env: [{name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}]
          ports: [{name: metrics, containerPort: 9467}]
          {{- include "oxbow.confined" (list . "sidecars") | nindent 10 }}
          volumeMounts: [{name: data, mountPath: /var/lib/oxbow, readOnly: true}]
      volumes:
        - {name: data, hostPath: {path: {{ clean .Values.dataDir | quote }}, type: DirectoryOrCreate}}
---
apiVersion: v1
kind: Service
metadata:
  name: oxbow-metrics
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ include "oxbow.labels" "metrics" }}
spec:
  clusterIP: None
  selector: {{ include "oxbow.labels" "metrics" }}
  ports: [{name: metrics, port: 9467}]
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {name: oxbow, namespace: {{ .Release.Namespace | quote }}, labels: {{ $labels }}}
spec:
  selector:
    matchLabels: {{ include "oxbow.labels" "metrics" }}
  # The alerts expect job="oxbow", and name the node by `instance`.
  jobLabel: app.kubernetes.io/name
  endpoints:
    - port: metrics
      interval: {{ .Values.monitoring.interval }}
      relabelings: [{action: replace, sourceLabels: [__meta_kubernetes_pod_node_name], targetLabel: instance}]
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {name: oxbow, namespace: {{ .Release.Namespace | quote }}, labels: {{ $labels }}}
spec:
  {{- .Files.Get "files/oxbow-alerts.yml" | nindent 2 }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: oxbow-dashboard
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ include "oxbow.strings" .Values.monitoring.dashboardLabels }}
data:
  oxbow.json: {{ .Files.Get "files/oxbow-grafana.json" | toJson }}
{{- end }}
