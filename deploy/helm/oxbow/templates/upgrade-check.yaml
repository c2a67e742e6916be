{{- /*
A storage pod is deleted before its successor's image is pulled, and the node's volumes pause in between. So the nodes pull
the image first. An image that does not exist, or an option that the daemon refuses, fails the upgrade before any pod is touched.
*/}}
{{- $nodes := list }}
{{- $image := include "oxbow.imageName" . }}
{{- $changes := false }}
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
  name: oxbow-upgrade-check
  namespace: {{ .Release.Namespace | quote }}
  annotations: {helm.sh/hook: pre-upgrade, helm.sh/hook-delete-policy: "before-hook-creation,hook-succeeded"}
spec:
  completions: {{ len $nodes }}
  parallelism: {{ len $nodes }}
  activeDeadlineSeconds: 1800
  ttlSecondsAfterFinished: 3600
  # Keeps every pod, so that the one that failed can be read.
  completionMode: Indexed
  backoffLimitPerIndex: 0
  template:
    metadata:
      labels: {{ include "oxbow.labels" "upgrade-check" }}
    spec:
      restartPolicy: Never
      imagePullSecrets: {{ .Values.imagePullSecrets | default list | toJson }}
      tolerations: [{operator: Exists}]
      enableServiceLinks: false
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
