{{- $kubelet := clean .Values.kubeletDir }}
{{- $consoleSecret := and .Values.console.port (dig "console" "tlsSecret" "" .Values.AsMap) }}
{{- $hostRules := dig "hostRules" true .Values.AsMap }}
{{- /* A node that is being replaced needs its pod to the end. Karpenter evicts it unless it tolerates the taint. */}}
{{- $tolerations := .Values.tolerations | default list }}
{{- range concat (list "oxbow.storage/unreachable" "karpenter.sh/disrupted" "karpenter.sh/disruption" "ToBeDeletedByClusterAutoscaler" "eks.amazonaws.com/nodegroup" "oxbow.storage/replace") (dig "replacement" "markers" list .Values.AsMap | default list) }}
  {{- $tolerations = append $tolerations (dict "key" (splitList "=" . | first) "operator" "Exists") }}
{{- end }}
{{- $folders := list }}
{{- $targets := list }}
{{- $targetUrls := list }}
{{- range .Values.backups.targets }}
  {{- if hasPrefix "file://" .url }}{{ $targets = append $targets (trimPrefix "file://" .url | clean) | uniq }}{{ $targetUrls = append $targetUrls .url }}{{ end }}
{{- end }}
{{- range .Values.pools }}
  {{- if and .folder (not (hasPrefix "/var/lib/oxbow/" (printf "%s/" (clean .folder)))) }}{{ $folders = append $folders (clean .folder) | uniq }}{{ end }}
{{- end -}}
# Not in the pod's template, so that a new disk or node restarts nothing. oxbow-setup describes the format.
apiVersion: v1
kind: ConfigMap
metadata: {name: oxbow-node, namespace: {{ .Release.Namespace | quote }}}
data:
  pools: |
    {{- range .Values.pools }}
    {{- $labels := list }}
    {{- range $key, $value := include "oxbow.strings" .nodeSelector | fromJson }}{{ $labels = append $labels (printf "%s=%s" $key $value) }}{{ end }}
    {{- $where := printf "%s/%s.pool %s" (.folder | default "/var/lib/oxbow" | clean) .name (.size | default "50%" | nospace) }}
    {{- if .disk }}{{ $where = printf "%s -" .disk }}{{ end }}
    {{- if .blankDisks }}{{ $where = printf "%s +%s" .blankDisks (.minSize | default "1Gi") }}{{ end }}
    {{ .name }} {{ $where }} {{ .nodes | default (list "-") | join "," }} {{ $labels | default (list "-") | join "," }}
    {{- end }}
  zones: |
    {{- range $zone, $nodes := .Values.zones }}
    {{ $zone }} {{ join "," $nodes }}
    {{- end }}
  tolerations: |
    node.kubernetes.io/not-ready=*
    node.kubernetes.io/unreachable=*
    {{- range $tolerations }}
    {{- if eq (.effect | default "NoExecute") "NoExecute" }}
    {{ .key | default "*" }}={{ ternary "*" (.value | default "") (eq (.operator | default "") "Exists") }}
    {{- end }}
    {{- end }}
  zone-label: {{ include "oxbow.zoneLabel" . | quote }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: oxbow-node
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ include "oxbow.labels" "node" }}
spec:
  selector:
    matchLabels: {{ include "oxbow.labels" "node" }}
  # The startup probe holds each step until the node's replicas are in sync again.
  updateStrategy: {type: RollingUpdate, rollingUpdate: {maxUnavailable: 1, maxSurge: 0}}
  template:
    metadata:
      labels: {{ include "oxbow.labels" "node" }}
      annotations:
        kubectl.kubernetes.io/default-container: daemon
        # The cluster autoscaler would stop it while the node's replicas are still moving.
        cluster-autoscaler.kubernetes.io/enable-ds-eviction: "false"
    spec:
      serviceAccountName: oxbow-node
      priorityClassName: {{ .Values.priorityClassName | default "" | quote }}
      # The kernel reconnects to the address that it was given, from the network namespace in which the driver attached the volume.
      # Both must outlive the pod.
      hostNetwork: true
      {{- $clusterDns := dig "network" "clusterDns" true .Values.AsMap }}
      {{- if $clusterDns }}
      # For backup targets in the cluster. oxbow-pod adds the host's name servers, which are asked after a second if the cluster's are silent.
      dnsPolicy: ClusterFirstWithHostNet
      dnsConfig: {options: [{name: ndots, value: "2"}, {name: timeout, value: "1"}, {name: attempts, value: "3"}]}
      {{- else }}
      dnsPolicy: Default
      {{- end }}
      enableServiceLinks: false
      terminationGracePeriodSeconds: 10
      {{- include "oxbow.placement" (list . dict) | nindent 6 }}
      affinity: {{ .Values.affinity | default dict | toJson }}
      # The pods that a taint evicts need this one to unmount their claims. oxbow-setup keeps pools off a node that it runs on only for this.
      tolerations: {{ append $tolerations (dict "operator" "Exists" "effect" "NoExecute") | toJson }}
      securityContext: {runAsUser: 0, seLinuxOptions: {type: spc_t}}
      # Volumes pause until the daemon runs, so it starts first, and there is no init container.
      containers:
        - name: daemon
          {{- include "oxbow.image" . | nindent 10 }}
          command: [oxbow-pod, daemon]
          args:
            {{- include "oxbow.daemonArgs" . | nindent 12 }}
          env:
            {{- include "oxbow.identity" . | nindent 12 }}
            - {name: NODE_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
            - {name: OXBOW_NETWORK, value: {{ .Values.network.cidr | default "" | quote }}}
            - {name: OXBOW_PORT, value: {{ quote .Values.network.port }}}
            - {name: OXBOW_FOLDERS, value: {{ prepend $folders "/var/lib/oxbow" | join " " | quote }}}
            - {name: OXBOW_MOUNTED_TARGETS, value: {{ $targetUrls | uniq | sortAlpha | join " " | quote }}}
            - {name: POD_UID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}
            {{- range dig "daemon" "extraEnv" list .Values.AsMap }}
            - {{ toJson . }}
            {{- end }}
          ports: [{name: nvme, containerPort: {{ .Values.network.port }}}]
          # Not a readiness probe: a rolling update replaces all pods that are not ready at once, so a fault that every node sees,
          # such as a slow API server, must not make them so. A rebuild takes as long as it takes, and a restart would not help it.
          startupProbe:
            exec: {command: [oxbow, ready, --in-sync, --wait, "15"]}
            periodSeconds: 1
            timeoutSeconds: 120
            failureThreshold: 1000000000
          # Only a daemon that has not responded for minutes is restarted.
          livenessProbe:
            exec: {command: [oxbow, version]}
            periodSeconds: 60
            timeoutSeconds: 45
            failureThreshold: 3
          resources: {{ dig "resources" "daemon" dict .Values.AsMap | toJson }}
          terminationMessagePolicy: FallbackToLogsOnError
          terminationMessagePath: /run/termination-log # the default is in the host's /dev
          # It opens disks, and is faster with io_uring, which the default seccomp profiles deny.
          securityContext: {privileged: true}
          volumeMounts:
            - {name: data, mountPath: /var/lib/oxbow}
            - {name: dev, mountPath: /dev}
            - {name: secret, mountPath: /etc/oxbow, readOnly: true}
            {{- if $clusterDns }}
            - {name: resolver, mountPath: /run/host/resolv.conf, readOnly: true}
            {{- end }}
            - {name: config, mountPath: /etc/oxbow-node, readOnly: true}
            {{- if $consoleSecret }}
            - {name: console, mountPath: /etc/oxbow-console, readOnly: true}
            {{- end }}
            {{- range $i, $folder := $folders }}
            - {name: folder-{{ $i }}, mountPath: {{ quote $folder }}}
            {{- end }}
            {{- range $i, $folder := $targets }}
            {{- if has $folder $folders }}{{ fail (printf "The folder %s holds a pool, so it cannot be a backup target." $folder) }}{{ end }}
            # The host may mount the share after this pod has started.
            - {name: target-{{ $i }}, mountPath: {{ quote $folder }}, mountPropagation: HostToContainer}
            {{- end }}
        - name: driver
          {{- include "oxbow.image" . | nindent 10 }}
          command: [oxbow-pod, driver]
          {{- $sharePort := .Values.network.sharePort | default 4421 | int }}
          {{- $trim := hasKey .Values "trimEvery" | ternary (include "oxbow.onOff" .Values.trimEvery) "24h" }}
          args: [--endpoint=unix:///csi/csi.sock, --topology, --keep-attachments{{ if ne $sharePort 4421 }}, --share-listen={{ $sharePort }}{{ end }}{{ if ne $trim "24h" }}, --trim-every={{ $trim }}{{ end }}]
          env:
            {{- include "oxbow.identity" . | nindent 12 }}
            - {name: OXBOW_REQUIRE_NVME, value: {{ quote .Values.preflight.requireNvme }}}
          # It listens once the node's ReadWriteMany file systems work again, so the pauses of an upgrade do not add up.
          startupProbe:
            exec: {command: [socat, -u, /dev/null, "UNIX-CONNECT:/csi/csi.sock"]}
            periodSeconds: 1
            timeoutSeconds: 30
            failureThreshold: 1000000000
          resources: {{ dig "resources" "driver" dict .Values.AsMap | toJson }}
          terminationMessagePolicy: FallbackToLogsOnError
          terminationMessagePath: /run/termination-log # the default is in the host's /dev
          securityContext: {privileged: true}
          volumeMounts:
            - {name: data, mountPath: /var/lib/oxbow}
            - {name: dev, mountPath: /dev}
            - {name: socket, mountPath: /csi}
            - {name: kubelet, mountPath: {{ quote $kubelet }}, mountPropagation: Bidirectional}
            {{- if $hostRules }}
            - {name: udev-rules, mountPath: /run/host/udev-rules}
            - {name: etc, mountPath: /run/host/etc}
            {{- end }}
            {{- if .Values.modulesDir }}
            - {name: modules, mountPath: /lib/modules, readOnly: true}
            {{- end }}
        # Gives the metrics pod a socket that answers nothing else. It always runs, so that switching monitoring on pauses no volume.
        - name: metrics
          {{- include "oxbow.image" . | nindent 10 }}
          command: [socat, -t, "10", "UNIX-LISTEN:/metrics/metrics.sock,unlink-early,mode=666,fork,max-children=8", "EXEC:oxbow metrics --http"]
          {{- include "oxbow.confined" (list . "sidecars") | nindent 10 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/oxbow, readOnly: true}
            - {name: metrics, mountPath: /metrics}
        - {{ include "oxbow.sidecar" (list . "registrar") | indent 10 | trim }}
          args: [--csi-address=/csi/csi.sock, --timeout=30s, {{ printf "--kubelet-registration-path=%s/plugins/csi.oxbow.storage/csi.sock" $kubelet | quote }}]
          volumeMounts:
            - {name: socket, mountPath: /csi}
            - {name: registration, mountPath: /registration}
      volumes:
        - {name: data, hostPath: {path: {{ clean .Values.dataDir | quote }}, type: DirectoryOrCreate}}
        - {{ include "oxbow.metricsFolder" . }}
        - {name: dev, hostPath: {path: /dev, type: Directory}}
        - {name: secret, secret: {secretName: {{ .Values.network.existingSecret | default "oxbow-cluster-secret" | quote }}, defaultMode: 0400}}
        - {name: config, configMap: {name: oxbow-node}}
        {{- with $consoleSecret }}
        # Optional, so that volumes are served without it. The daemon then says why it is not ready.
        - {name: console, secret: {secretName: {{ quote . }}, defaultMode: 0400, optional: true}}
        {{- end }}
        - {name: kubelet, hostPath: {path: {{ quote $kubelet }}, type: Directory}}
        # The kubelet makes this folder, so a wrong kubeletDir fails here, with an event on the pod.
        - {name: registration, hostPath: {path: {{ printf "%s/plugins_registry" $kubelet | quote }}, type: Directory}}
        - {name: socket, hostPath: {path: {{ printf "%s/plugins/csi.oxbow.storage" $kubelet | quote }}, type: DirectoryOrCreate}}
        {{- if $clusterDns }}
        - {name: resolver, hostPath: {path: /etc/resolv.conf, type: FileOrCreate}}
        {{- end }}
        {{- if $hostRules }}
        - {name: udev-rules, hostPath: {path: /run/udev/rules.d, type: DirectoryOrCreate}}
        - {name: etc, hostPath: {path: /etc, type: Directory}}
        {{- end }}
        {{- with .Values.modulesDir }}
        - {name: modules, hostPath: {path: {{ quote . }}}}
        {{- end }}
        {{- range $i, $folder := $folders }}
        - {name: folder-{{ $i }}, hostPath: {path: {{ quote $folder }}, type: DirectoryOrCreate}}
        {{- end }}
        {{- range $i, $folder := $targets }}
        - {name: target-{{ $i }}, hostPath: {path: {{ quote $folder }}, type: DirectoryOrCreate}}
        {{- end }}
{{- if $consoleSecret }}
---
apiVersion: v1
kind: Service
metadata: {name: oxbow-console, namespace: {{ .Release.Namespace | quote }}}
spec:
  selector: {{ include "oxbow.labels" "node" }}
  ports: [{name: https, port: 443, targetPort: {{ .Values.console.port }}, appProtocol: https}]
{{- end }}
{{- if and (hasPrefix "system-" (.Values.priorityClassName | default "")) (contains "gke" .Capabilities.KubeVersion.Version) }}
---
# GKE admits system priorities outside kube-system only under a quota.
apiVersion: v1
kind: ResourceQuota
metadata: {name: oxbow, namespace: {{ .Release.Namespace | quote }}}
spec:
  hard: {pods: "1000"}
  scopeSelector:
    matchExpressions: [{scopeName: PriorityClass, operator: In, values: [{{ .Values.priorityClassName }}]}]
{{- end }}
