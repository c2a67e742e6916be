{{- $groups := ternary "--feature-gates=CSIVolumeGroupSnapshot=true" "--feature-gates=CSIVolumeGroupSnapshot=false" (not (empty (include "oxbow.hasGroupSnapshots" .))) -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: oxbow-controller
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ include "oxbow.labels" "controller" }}
spec:
  replicas: {{ .Values.controller.replicas }}
  selector:
    matchLabels: {{ include "oxbow.labels" "controller" }}
  template:
    metadata:
      labels: {{ include "oxbow.labels" "controller" }}
      annotations:
        kubectl.kubernetes.io/default-container: driver
        # Its host folder and emptyDir hold only sockets.
        cluster-autoscaler.kubernetes.io/safe-to-evict: "true"
    spec:
      serviceAccountName: oxbow-controller
      priorityClassName: {{ .Values.priorityClassName | default "" | quote }}
      enableServiceLinks: false
      terminationGracePeriodSeconds: 10
      {{- include "oxbow.placement" (list . .Values.controller.nodeSelector) | nindent 6 }}
      tolerations: {{ .Values.tolerations | default list | toJson }}
      affinity: {{ .Values.affinity | default dict | toJson }}
      # One must survive the node that dies, to detach its volumes. Only the pods of one revision count, or an update could leave both on one node.
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels: {{ include "oxbow.labels" "controller" }}
      {{- include "oxbow.hostSockets" . | nindent 6 }}
      containers:
        # The sidecars exit when their driver does. With one of their own, a restart of the storage pod does not send them into back-off.
        - name: driver
          {{- include "oxbow.image" . | nindent 10 }}
          command: [oxbow-csi, --endpoint=unix:///csi/csi.sock, --topology]
          {{- $restore := .Values.restore | default dict }}
          {{- $standby := get (.Values.standby | default dict) "fromTarget" }}
          {{- $source := $restore.fromTarget | default $standby }}
          {{- if and $restore.before (not $source) }}{{ fail "restore.before needs restore.fromTarget." }}{{ end }}
          {{- if or $source $restore.except }}
          args:
            {{- if $source }}
            - {{ printf "--%s-from=%s" (ternary "standby" "restore" (eq $source $standby)) $source | quote }}
            {{- end }}
            {{- with $restore.before }}
            {{- $_ := mustToDate "2006-01-02T15:04:05Z07:00" . }}
            - {{ printf "--restore-before=%s" . | quote }}
            {{- end }}
            {{- with $restore.except }}
            - {{ printf "--restore-except=%s" (join "," .) | quote }}
            {{- end }}
          {{- end }}
          {{- include "oxbow.confined" (list . "driver") | nindent 10 }}
          volumeMounts:
            - {name: socket, mountPath: /csi}
            - {name: data, mountPath: /var/lib/oxbow, readOnly: true}
        - name: operator
          {{- include "oxbow.image" . | nindent 10 }}
          command: [oxbow-csi, --operator]
          args:
            - --pod-fail-over={{ include "oxbow.onOff" .Values.podFailOver }}
            - --remove-nodes-after={{ include "oxbow.onOff" .Values.removeNodesAfter }}
            - --zone-label={{ include "oxbow.zoneLabel" . | default "off" }}
            {{- if dig "replacement" "onCordon" false .Values.AsMap }}
            - --replace-cordoned
            {{- end }}
            {{- range dig "replacement" "markers" list .Values.AsMap }}
            - {{ printf "--replace-marker=%s" . | quote }}
            {{- end }}
            {{- if .Values.drainProtection }}
            - --guard-template=oxbow-guard
            {{- end }}
          env:
            {{- include "oxbow.identity" . | nindent 12 }}
          resources: {{ dig "resources" "driver" dict .Values.AsMap | toJson }}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: data, mountPath: /var/lib/oxbow, readOnly: true}]
        - {{ include "oxbow.sidecar" (list . "provisioner") | indent 10 | trim }}
          args: [--csi-address=/csi/csi.sock, --leader-election, --timeout=120s, --retry-interval-max=30s, --kube-api-qps=50, --kube-api-burst=100,
                 --default-fstype=ext4, --extra-create-metadata, --strict-topology, --immediate-topology=false,
                 --enable-capacity, --capacity-poll-interval=10s, --capacity-ownerref-level=2{{ include "oxbow.attributesGate" (list . "provisioner") }}]
          env:
            {{- include "oxbow.identity" . | nindent 12 }}
          volumeMounts: [{name: socket, mountPath: /csi}]
        - {{ include "oxbow.sidecar" (list . "attacher") | indent 10 | trim }}
          args: [--csi-address=/csi/csi.sock, --leader-election, --timeout=120s, --retry-interval-max=5s, --kube-api-qps=50, --kube-api-burst=100]
          volumeMounts: [{name: socket, mountPath: /csi}]
        - {{ include "oxbow.sidecar" (list . "resizer") | indent 10 | trim }}
          args: [--csi-address=/csi/csi.sock, --leader-election, --timeout=120s, --retry-interval-max=30s, --handle-volume-inuse-error=false{{ include "oxbow.attributesGate" (list . "resizer") }}]
          volumeMounts: [{name: socket, mountPath: /csi}]
        {{- if .Values.snapshots.enabled }}
        - {{ include "oxbow.sidecar" (list . "snapshotter") | indent 10 | trim }}
          args: [--csi-address=/csi/csi.sock, --leader-election, --timeout=60s, --retry-interval-max=30s, {{ $groups }}]
          volumeMounts: [{name: socket, mountPath: /csi}]
        {{- end }}
        {{- if include "oxbow.runsSnapshotController" . }}
        - {{ include "oxbow.sidecar" (list . "snapshotController") | indent 10 | trim }}
          args: [--leader-election, {{ $groups }}]
        {{- end }}
        {{- if .Values.snapshots.metadata }}
        - {{ include "oxbow.sidecar" (list . "snapshotMetadata") | indent 10 | trim }}
          args: [--csi-address=/csi/csi.sock, --port=50051, --tls-cert=/tls/tls.crt, --tls-key=/tls/tls.key]
          ports: [{name: metadata, containerPort: 50051}]
          volumeMounts:
            - {name: socket, mountPath: /csi}
            - {name: tls, mountPath: /tls, readOnly: true}
        {{- end }}
      volumes:
        - {name: socket, emptyDir: {}}
        - {name: data, hostPath: {path: {{ clean .Values.dataDir | quote }}, type: DirectoryOrCreate}}
        {{- if .Values.snapshots.metadata }}
        - {name: tls, secret: {secretName: oxbow-snapshot-metadata, defaultMode: 0400}}
        {{- end }}
{{- if .Values.drainProtection }}
---
# The operator runs one such pod on each node with data. `kubectl drain` ignores a DaemonSet's pods, but must evict this one.
apiVersion: v1
kind: PodTemplate
metadata: {name: oxbow-guard, namespace: {{ .Release.Namespace | quote }}}
template:
  metadata:
    labels: {{ include "oxbow.labels" "guard" }}
  spec:
    priorityClassName: {{ .Values.priorityClassName | default "" | quote }}
    # Autoscalers look for another node for this pod, and that must be one of Oxbow's.
    {{- include "oxbow.placement" (list . dict) | nindent 4 }}
    affinity: {{ .Values.affinity | default dict | toJson }}
    # Karpenter does not wait for a pod that tolerates its NoSchedule taint.
    {{- $tolerations := list (dict "operator" "Exists" "effect" "NoExecute") }}
    {{- range .Values.tolerations }}
      {{- if and .key (not (hasPrefix "karpenter.sh/disrupt" .key)) }}{{ $tolerations = append $tolerations . }}{{ end }}
    {{- end }}
    tolerations: {{ toJson $tolerations }}
    enableServiceLinks: false
    terminationGracePeriodSeconds: 1
    {{- include "oxbow.nobody" . | nindent 4 }}
    containers:
      - name: guard
        {{- include "oxbow.image" . | nindent 8 }}
        command: [oxbow-csi, --guard]
        resources: {requests: {cpu: 1m, memory: 8Mi}}
        securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
{{- end }}
