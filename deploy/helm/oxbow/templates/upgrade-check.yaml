{{- /*
A storage pod is deleted before its successor's image is pulled, and the node's volumes pause in between. So the nodes pull
the image first. An image that does not exist, an option that the daemon refuses, a new network in which a node has no
address, or a cluster that this release cannot join one node at a time fails the upgrade before any pod is touched.
Argo CD renders the chart without a cluster, and runs this hook before every sync. The nodes are unknown then, so one pulls the image.
*/}}
{{- $nodes := list }}
{{- $image := include "oxbow.imageName" . }}
{{- $isBlind := not (include "oxbow.seesCluster" .) }}
{{- $changes := $isBlind }}
{{- $arguments := include "oxbow.daemonArgs" . | fromYamlArray }}
{{- $network := .Values.network.cidr | default "" }}
{{- $checksNetwork := false }}
{{- /* On OpenShift that takes an account which the first sync has yet to create. */}}
{{- $checksCluster := and $isBlind (not (include "oxbow.isOpenShift" .)) }}
{{- range (lookup "v1" "Pod" .Release.Namespace "").items }}
  {{- if eq (dig "metadata" "labels" "app.kubernetes.io/component" "" .) "node" }}
    {{- $pod := . }}
    {{- $daemon := first .spec.containers }}
    {{- /* Kubernetes clears this condition on a node that does not respond, which must not hold up the upgrade. */}}
    {{- range dig "status" "conditions" list . }}
      {{- if and (eq .type "Ready") (eq .status "True") }}
        {{- $nodes = append $nodes $pod.spec.nodeName }}
        {{- range $daemon.env }}
          {{- if and $network (eq .name "OXBOW_NETWORK") (ne (.value | default "") $network) }}{{ $checksNetwork = true }}{{ end }}
        {{- end }}
        {{- $checksCluster = or $checksCluster (ne $daemon.image $image) }}
        {{- $changes = or $changes $checksNetwork $checksCluster (ne (toJson $daemon.args) (toJson $arguments)) }}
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
      {{- if $checksCluster }}
      volumes: [{name: data, hostPath: {path: {{ clean .Values.dataDir | quote }}, type: DirectoryOrCreate}}]
      {{- end }}
      {{- if $checksNetwork }}
      hostNetwork: true
      {{- end }}
      {{- if or $checksNetwork (and $checksCluster (not $isBlind)) }}
      # OpenShift lets only this account use the host's network and folders. Its token is not mounted.
      serviceAccountName: oxbow-node
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 65534, runAsGroup: 65534, seccompProfile: {type: RuntimeDefault}}
      {{- else }}
      {{- include "oxbow.nobody" . | nindent 6 }}
      {{- end }}
      containers:
        - name: check
          {{- include "oxbow.image" . | nindent 10 }}
          # With --routes the daemon checks its options, also against each other, and exits. This container gets no secret and no token.
          command: [oxbowd]
          args:
            - --routes
            - --nvme=tcp:192.0.2.1:{{ .Values.network.port }} # for the address that oxbow-pod adds
            {{- range without $arguments "--cluster-key-file=/etc/oxbow/secret" }}
            - {{ quote . }}
            {{- end }}
            {{- $usesKubernetes := true }}
            {{- range regexFindAll " --metastore[= ]\\S+" (printf " %s" (join " " $arguments)) -1 }}
              {{- $usesKubernetes = regexMatch "(?i)[= ](kubernetes|k8s)$" . }}
            {{- end }}
            {{- if or $usesKubernetes (has "--master-key-secrets" $arguments) }}
            - --kube-token-file=/dev/null
            - --kube-ca=/dev/null
            - --kube-namespace={{ .Release.Namespace }}
            {{- end }}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
        {{- if $checksCluster }}
        - name: cluster
          {{- include "oxbow.image" . | nindent 10 }}
          # It asks the node's running daemon, whose socket belongs to root.
          command: [oxbow-upgrade-check, --all]
          volumeMounts: [{name: data, mountPath: /var/lib/oxbow, readOnly: true}]
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            {runAsNonRoot: false, runAsUser: 0, seLinuxOptions: {type: spc_t}, allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
        {{- end }}
        {{- if $checksNetwork }}
        - name: network
          {{- include "oxbow.image" . | nindent 10 }}
          # As oxbow-pod finds the daemon's address.
          command: [sh, -c]
          args:
            - ip -o address show up primary to "$0" | grep . || { echo "This node has no address in $0 (the value network.cidr)." >&2; exit 1; }
            - {{ quote $network }}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
        {{- end }}
{{- end }}
