{{- /* Refuses values that the schema cannot judge, before anything in the cluster changes. */}}
{{- $nodes := list }}
{{- range (lookup "v1" "Node" "" "").items }}{{ $nodes = append $nodes .metadata.name }}{{ end }}
{{- if and $nodes (eq (include "oxbow.nodeCount" .) "0") }}
  {{- fail (printf "None of the %d nodes matches nodeSelector %s and has only tolerated taints. See `kubectl describe nodes`, and set nodeSelector or tolerations." (len $nodes) (include "oxbow.nodeSelector" .)) }}
{{- end }}

{{- range $i, $pool := .Values.pools }}
  {{- if and .disk .blankDisks }}
    {{- fail (printf "Pool %s: give either disk or blankDisks." .name) }}
  {{- else if and .minSize (not .blankDisks) }}
    {{- fail (printf "Pool %s: minSize needs blankDisks." .name) }}
  {{- end }}
  {{- if and (or .disk .blankDisks) (or .folder .size) }}
    {{- fail (printf "Pool %s: a disk is used whole, so it takes neither folder nor size." .name) }}
  {{- end }}
  {{- if regexMatch "^/(dev|proc|sys|etc|usr|bin|sbin|lib|lib64)(/|$)" (.folder | default "" | clean) }}
    {{- fail (printf "Pool %s: the folder %s belongs to the system. For a disk, write `disk:` instead of `folder:`." .name .folder) }}
  {{- end }}
  {{- if and (hasPrefix "/var/lib/oxbow/" (printf "%s/" (.folder | default "" | clean))) (ne (clean $.Values.dataDir) "/var/lib/oxbow") }}
    {{- fail (printf "Pool %s: the containers see dataDir at /var/lib/oxbow, so choose another folder than %s." .name .folder) }}
  {{- end }}
  {{- /* A node may be deleted later, and that must not block upgrades. NOTES.txt warns then. */}}
  {{- range .nodes }}
    {{- if and $.Release.IsInstall $nodes (not (has . $nodes)) }}
      {{- fail (printf "Pool %s: there is no node %s. See `kubectl get nodes`." $pool.name .) }}
    {{- end }}
  {{- end }}
  {{- range $other := slice $.Values.pools 0 $i }}
    {{- $shared := or (not $pool.nodes) (not $other.nodes) }}
    {{- range $pool.nodes }}{{ $shared = or $shared (has . ($other.nodes | default list)) }}{{ end }}
    {{- $labels := include "oxbow.strings" $other.nodeSelector | fromJson }}
    {{- range $key, $value := include "oxbow.strings" $pool.nodeSelector | fromJson }}
      {{- if and (hasKey $labels $key) (ne (get $labels $key) $value) }}{{ $shared = false }}{{ end }}
    {{- end }}
    {{- if and $shared (eq $pool.name $other.name) }}
      {{- fail (printf "Two pools named %s are on one node. Rename one, or give each its own nodes." $pool.name) }}
    {{- else if and $shared $pool.disk (eq $pool.disk ($other.disk | default "")) }}
      {{- fail (printf "Pools %s and %s use the same disk, %s." $other.name $pool.name $pool.disk) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* These pools become options of the daemon at its next start, which may come long after the upgrade. "" stands for every node. */}}
{{- $counts := dict }}
{{- range $pool := .Values.pools }}
  {{- if not (or .nodeSelector .blankDisks) }}
    {{- $unit := regexFind "[MGTP]" (upper (.size | default "")) }}
    {{- if and $unit (lt (mulf (regexFind "^[0-9.]+" .size) (get (dict "M" 1 "G" 1024 "T" 1048576 "P" 1073741824) $unit)) 16.0) }}
      {{- fail (printf "Pool %s: the size %s is too small. A pool needs at least 16Mi." .name .size) }}
    {{- end }}
    {{- range .nodes | default (list "") | uniq }}{{ $_ := set $counts . (add1 (get $counts .)) }}{{ end }}
  {{- end }}
{{- end }}
{{- range $node, $count := $counts }}
  {{- if gt (add $count (ternary 0 (get $counts "") (eq $node ""))) 16 }}
    {{- fail (printf "pools: more than 16 are on %s. Choose the others by nodeSelector or blankDisks." ($node | default "every node")) }}
  {{- end }}
{{- end }}

{{- $zoned := list }}
{{- range .Values.zones }}
  {{- range . }}
    {{- if has . $zoned }}{{ fail (printf "zones: node %s is listed twice." .) }}{{ end }}
    {{- $zoned = append $zoned . }}
  {{- end }}
{{- end }}

{{- range dig "spec" "template" "spec" "volumes" list (lookup "apps/v1" "DaemonSet" .Release.Namespace "oxbow-node") }}
  {{- if and (eq .name "data") (ne .hostPath.path (clean $.Values.dataDir)) }}
    {{- fail (printf "dataDir cannot change from %s: the nodes' identities and pools are there." .hostPath.path) }}
  {{- end }}
{{- end }}

{{- /* Pods are replaced one at a time, and a node with another secret cannot reach the rest. The daemon ignores white space in it. */}}
{{- $storagePods := lookup "apps/v1" "DaemonSet" .Release.Namespace "oxbow-node" }}
{{- range dig "spec" "template" "spec" "volumes" list $storagePods }}
  {{- if and (eq .name "secret") (ne (dig "status" "desiredNumberScheduled" 0 $storagePods | int) 1) }}
    {{- $old := .secret.secretName }}
    {{- $new := $.Values.network.existingSecret | default "oxbow-cluster-secret" }}
    {{- $secrets := dict }}
    {{- range list $old $new }}
      {{- $_ := set $secrets . (dig "data" "secret" "" (lookup "v1" "Secret" $.Release.Namespace .) | b64dec | nospace) }}
    {{- end }}
    {{- if not (get $secrets $old) }}
      {{- fail (printf "The Secret %s with the cluster secret is gone, and a node with another secret cannot reach the rest. Restore it from a storage pod: kubectl -n %s exec daemonset/oxbow-node -- cat /etc/oxbow/secret | kubectl -n %s create secret generic %s --from-file=secret=/dev/stdin" $old $.Release.Namespace $.Release.Namespace $old) }}
    {{- else if ne (get $secrets $old) (get $secrets $new) }}
      {{- fail (printf "network.existingSecret: an upgrade cannot change the cluster secret, because restarted nodes could not reach the rest. Keep the Secret %s, or name a copy of it. To change the secret, stop the pods that use volumes, run `helm uninstall`, and install again." $old) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- with .Values.network.existingSecret }}
  {{- if and $nodes (lt (dig "data" "secret" "" (lookup "v1" "Secret" $.Release.Namespace .) | b64dec | trim | len) 32) }}
    {{- fail (printf "network.existingSecret: no Secret %s has a key `secret` of 32 or more characters. Create it: kubectl -n %s create secret generic %s --from-literal=secret=$(openssl rand -hex 32)" . $.Release.Namespace .) }}
  {{- end }}
{{- end }}

{{- /* Values that name only the other two stay valid. The driver then reports the conflict at the first shared claim. */}}
{{- $sharePort := .Values.network.sharePort | default 4421 | int }}
{{- if and (ne $sharePort 4421) (has $sharePort (list (int .Values.network.port) (int .Values.console.port))) }}
  {{- fail (printf "network.sharePort is %d, which network.port or console.port uses too. Choose another." $sharePort) }}
{{- end }}

{{- $keys := include "oxbow.keyNamespace" . }}
{{- if and $nodes $keys (ne $keys .Release.Namespace) }}
  {{- if not (lookup "v1" "Namespace" "" $keys) }}
    {{- fail (printf "encryption.namespace: there is no namespace %s. Create it: kubectl create namespace %s" $keys $keys) }}
  {{- end }}
{{- end }}

{{- /* A key that stays behind would make its volumes unavailable. */}}
{{- $formerly := ternary (list .Release.Namespace) list (ne $keys "") }}
{{- $hadOwnKeys := false }}
{{- range dig "spec" "template" "spec" "containers" list (lookup "apps/v1" "DaemonSet" .Release.Namespace "oxbow-node") }}
  {{- range .args }}
    {{- if eq . "--master-key-secrets" }}{{ $formerly = append $formerly $.Release.Namespace }}{{ $hadOwnKeys = true }}{{ end }}
    {{- if hasPrefix "--master-key-namespace=" . }}{{ $formerly = append $formerly (trimPrefix "--master-key-namespace=" .) }}{{ end }}
  {{- end }}
{{- end }}
{{- range $former := without (uniq $formerly) $keys }}
  {{- range (lookup "v1" "Secret" $former "").items }}
    {{- if hasKey (.metadata.labels | default dict) "oxbow.storage/master-key" }}
      {{- if not $keys }}
        {{- fail (printf "The master key %s/%s would no longer be read. Set encryption.enabled or encryption.namespace again, or delete the Secret if it is out of use." $former .metadata.name) }}
      {{- end }}
      {{- $copy := lookup "v1" "Secret" $keys .metadata.name }}
      {{- $held := list (dig "data" "key" "" $copy) (dig "data" "previous-key" "" $copy) }}
      {{- if not (and (hasKey (dig "metadata" "labels" dict $copy) "oxbow.storage/master-key") (has (dig "data" "key" "" .) $held) (has (dig "data" "previous-key" (first $held) .) $held)) }}
        {{- fail (printf "encryption.namespace: the master key %s/%s would no longer be read. Copy that Secret to the namespace %s, with its label, or delete it if it is out of use." $former .metadata.name $keys) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if and $keys (not $hadOwnKeys) (not (dig "encryption" "namespace" "" .Values.AsMap)) }}
  {{- fail (printf "Encryption needs encryption.namespace, an existing namespace for the master keys alone. In %s they would be deleted with Oxbow, and the data lost." .Release.Namespace) }}
{{- end }}

{{- if hasKey (.Values.storageClass.parameters | default dict) "replicas" }}
  {{- fail "Set storageClass.replicas, not storageClass.parameters.replicas." }}
{{- end }}
{{- if and .Values.snapshots.metadata (not .Values.snapshots.enabled) }}
  {{- fail "snapshots.metadata needs snapshots.enabled." }}
{{- end }}
{{- if and $nodes .Values.snapshots.enabled (not (include "oxbow.providesSnapshotApi" .)) (not (.Capabilities.APIVersions.Has "snapshot.storage.k8s.io/v1")) }}
  {{- fail "The cluster has no snapshot.storage.k8s.io/v1. Set snapshots.controller=auto to install it, or snapshots.enabled=false." }}
{{- end }}
{{- if and $nodes .Values.monitoring.enabled (not (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1")) }}
  {{- fail "monitoring.enabled needs the Prometheus operator, and the cluster has no monitoring.coreos.com/v1." }}
{{- end }}
