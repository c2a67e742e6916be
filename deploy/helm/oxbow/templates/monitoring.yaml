{{- if .Values.monitoring.enabled }}
{{- $labels := include "oxbow.strings" .Values.monitoring.labels }}
{{- $token := include "oxbow.metricsSecret" . }}
{{- if and $token (not .Values.monitoring.existingSecret) }}
apiVersion: v1
kind: Secret
metadata: {name: {{ $token }}, namespace: {{ .Release.Namespace | quote }}}
data:
  token: {{ dig "data" "token" (randAlphaNum 48 | b64enc) (lookup "v1" "Secret" .Release.Namespace $token) | quote }}
{{- end }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: oxbow-metrics, namespace: {{ .Release.Namespace | quote }}}
---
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
      serviceAccountName: oxbow-metrics
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- include "oxbow.placement" (list . dict) | nindent 6 }}
      affinity: {{ .Values.affinity | default dict | toJson }}
      tolerations: {{ .Values.tolerations | default list | toJson }}
      # SELinux keeps a socket in a host folder from ordinary containers.
      securityContext: {runAsNonRoot: true, runAsUser: 65534, runAsGroup: 65534, seLinuxOptions: {type: spc_t}, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: metrics
          {{- include "oxbow.image" . | nindent 10 }}
          command: [oxbow-pod, metrics]
          env:
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: OXBOW_SOCKET, value: /metrics/metrics.sock}
            {{- if $token }}
            - {name: OXBOW_METRICS_TOKEN_FILE, value: /etc/oxbow-metrics/token}
            {{- end }}
          ports: [{name: metrics, containerPort: 9467}]
          {{- include "oxbow.confined" (list . "sidecars") | nindent 10 }}
          volumeMounts:
            - {name: metrics, mountPath: /metrics, readOnly: true}
            {{- if $token }}
            - {name: token, mountPath: /etc/oxbow-metrics, readOnly: true}
            {{- end }}
      volumes:
        - {{ include "oxbow.metricsFolder" . }}
        {{- with $token }}
        - {name: token, secret: {secretName: {{ quote . }}, items: [{key: token, path: token}]}}
        {{- end }}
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
      {{- with $token }}
      authorization: {credentials: {name: {{ quote . }}, key: token}}
      {{- end }}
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
