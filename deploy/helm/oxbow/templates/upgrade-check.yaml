{{- /*
A storage pod is deleted before its successor's image is pulled, and the node's volumes pause in between. So the nodes pull
the image first. An image that does not exist, or an option that the daemon refuses, fails the upgrade before any pod is touched.
Argo CD renders the chart without a cluster, and runs this hook before every sync. The nodes are unknown then, so one pulls the image.
*/}}
{{- $nodes := list }}
{{- $image := include "oxbow.imageName" . }}
{{- $isBlind := not (lookup "v1" "Namespace" "" "kube-system") }}
{{- $changes := $isBlind }}
{{- $arguments := include "oxbow.daemonArgs" . | fromYamlArray }}
{{- range (lookup "v1" "Pod" .Release.Namespace "").items }}
  {{- if eq (dig "metadata" "labels" "app.kubernetes.io/component" "" .) "node" }}
    {{- $pod := . }}
    {{- $daemon := first .spec.containers }}
    {{- /* Kubernetes clears this condition on a node that does not respond, which must not hold up the upgrade. */}}
    {{- range dig "status" "conditions" list . }}
      {{- if and (eq .type "Ready") (eq .status "True") }}
        {{- $nodes = append $nodes $pod.spec.nodeName }}
        {{- $changes = or $changes (ne $daemon.image $image) (ne (toJson $daemon.args) (toJson $arguments)) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if $changes }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- /* `kubectl apply` knows no hooks, and cannot change a Job. */}}
  name: oxbow-upgrade-check{{ if $isBlind }}-{{ toJson (list .Values .Chart.Version) | sha256sum | trunc 8 }}{{ end }}
  namespace: {{ .Release.Namespace | quote }}
  annotations: {helm.sh/hook: pre-upgrade, helm.sh/hook-delete-policy: "before-hook-creation,hook-succeeded"}
spec:
  completions: {{ len $nodes | max 1 }}
  parallelism: {{ len $nodes | max 1 }}
  activeDeadlineSeconds: {{ ternary 600 1800 $isBlind }}
  ttlSecondsAfterFinished: 3600
  # Keeps every pod, so that the one that failed can be read.
  completionMode: Indexed
  backoffLimitPerIndex: 0
  template:
    metadata:
      labels: {{ include "oxbow.labels" "upgrade-check" }}
    spec:
      restartPolicy: Never
      enableServiceLinks: false
      {{- if $isBlind }}
      {{- include "oxbow.placement" (list . dict) | nindent 6 }}
      tolerations: {{ .Values.tolerations | default list | toJson }}
      affinity: {{ .Values.affinity | default dict | toJson }}
      {{- else }}
      imagePullSecrets: {{ .Values.imagePullSecrets | default list | toJson }}
      tolerations: [{operator: Exists}]
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              {{- range $nodes }}
              - matchFields: [{key: metadata.name, operator: In, values: [{{ quote . }}]}]
              {{- end }}
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{ include "oxbow.labels" "upgrade-check" }}
      {{- end }}
      {{- include "oxbow.nobody" . | nindent 6 }}
      containers:
        - name: check
          {{- include "oxbow.image" . | nindent 10 }}
          # The daemon reads its options in order, and exits at --version.
          command: [oxbowd]
          args: {{ append (.Values.daemon.extraArgs | default list | toStrings) "--version" | toJson }}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
{{- end }}
