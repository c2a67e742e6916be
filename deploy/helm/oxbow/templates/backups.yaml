{{- /*
Backup targets, schedules and notification channels live in the metastore. This pod puts them there, and again when a Secret changes. It is ready once
all are stored. A revision that has none has no such pod, and the operator deletes the schedules and channels that another revision left.
*/}}
{{- $targets := .Values.backups.targets | default list }}
{{- $schedules := .Values.schedules | default list }}
{{- $channels := .Values.notifications | default list }}
{{- $channelNames := dict }}
{{- range $channels }}
  {{- if hasKey $channelNames .name }}{{ fail (printf "notifications: two channels are named %s." .name) }}{{ end }}
  {{- $_ := set $channelNames .name . }}
{{- end }}
{{- $names := dict }}
{{- range $targets }}
  {{- if hasKey $names .name }}{{ fail (printf "backups.targets: two targets are named %s." .name) }}{{ end }}
  {{- $_ := set $names .name . }}
  {{- if and (hasKey . "encrypt") (eq .encrypt (not .passphraseSecret)) }}
    {{- fail (printf "Target %s: give it either a passphraseSecret or encrypt: false." .name) }}
  {{- end }}
  {{- if regexMatch "^file:///(dev|proc|sys|etc|usr|bin|sbin|lib|lib64|var/lib/oxbow|\\.\\.?)(/|$)" .url }}
    {{- fail (printf "Target %s: the folder of %s belongs to the system or to Oxbow." .name .url) }}
  {{- end }}
{{- end }}
{{- $standby := get (.Values.standby | default dict) "fromTarget" }}
{{- if and $standby (not (hasKey $names $standby)) }}
  {{- fail (printf "standby.fromTarget names %s, which is not among backups.targets." $standby) }}
{{- end }}
{{- $requests := dict }}
{{- range $schedules }}
  {{- if hasKey $requests .name }}{{ fail (printf "schedules: two schedules are named %s." .name) }}{{ end }}
  {{- if and (eq .action "backup") (not .target) (ne (len $targets) 1) }}
    {{- fail (printf "Schedule %s: name its target, since backups.targets has %d." .name (len $targets)) }}
  {{- else if and .target (ne .action "backup") }}
    {{- fail (printf "Schedule %s: only a backup schedule has a target." .name) }}
  {{- else if and .group (eq .action "scrub") }}
    {{- fail (printf "Schedule %s: a scrub takes no group." .name) }}
  {{- else if and .every (ne .action "backup") }}
    {{- fail (printf "Schedule %s: only a backup schedule makes restore points, so it takes no every." .name) }}
  {{- else if and (get (.keep | default dict) "points") (not .every) }}
    {{- fail (printf "Schedule %s: keep.points needs every." .name) }}
  {{- else if and .allVolumes .selector }}
    {{- fail (printf "Schedule %s: set allVolumes or selector, not both." .name) }}
  {{- end }}
  {{- $body := dict "owner" "chart" "cron" .cron "action" .action "time_zone" (.timeZone | default "UTC") }}
  {{- if eq .action "backup" }}{{ $_ := set $body "target" (.target | default (get (first $targets | default dict) "name")) }}{{ end }}
  {{- with .selector }}{{ $_ := set $body "selector" . }}{{ end }}
  {{- with .allVolumes }}{{ $_ := set $body "all_volumes" . }}{{ end }}
  {{- with .group }}{{ $_ := set $body "is_group" . }}{{ end }}
  {{- with .parallel }}{{ $_ := set $body "parallel" . }}{{ end }}
  {{- with .bytesPerSecond }}{{ $_ := set $body "limit_bytes_per_s" (int64 .) }}{{ end }}
  {{- if hasKey . "paused" }}{{ $_ := set $body "is_paused" .paused }}{{ end }}
  {{- $units := dict "s" 1 "m" 60 "h" 3600 "d" 86400 "w" 604800 }}
  {{- if .every }}
    {{- $seconds := mul (regexFind "^[0-9]+" .every | atoi) (get $units (regexFind "[smh]$" .every)) }}
    {{- $least := ternary 30 5 (.group | default false) }}
    {{- if or (lt $seconds $least) (gt $seconds 3600) }}{{ fail (printf "Schedule %s: every must be between %ds and 1h." .name $least) }}{{ end }}
    {{- $_ := set $body "every_s" $seconds }}
  {{- end }}
  {{- range $rule, $value := .keep }}
    {{- if has $rule (list "within" "points") }}
      {{- $_ := set $body (printf "keep_%s_s" $rule) (mul (regexFind "^[0-9]+" $value | atoi) (get $units (regexFind "[hdw]$" $value))) }}
    {{- else }}
      {{- $_ := set $body (printf "keep_%s" $rule) $value }}
    {{- end }}
  {{- end }}
  {{- $_ := set $requests .name $body }}
{{- end }}
{{- range regexFindAll "[^, ]+" (get (.Values.storageClass.parameters | default dict) "schedules" | toString) -1 }}
  {{- if and $schedules (not (hasKey $requests .)) }}
    {{- fail (printf "storageClass.parameters.schedules names %s, which is not among the schedules: %s." . (keys $requests | sortAlpha | join ", ")) }}
  {{- end }}
{{- end }}
{{- if and .Values.backups.snapshotClass.target (not .Values.snapshots.enabled) }}
  {{- fail "backups.snapshotClass needs snapshots.enabled." }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata: {name: oxbow-schedules, namespace: {{ .Release.Namespace | quote }}}
data: {count: {{ len $schedules | quote }}, channels: {{ len $channels | quote }}}
{{- if or $targets $schedules $channels }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: oxbow-backups, namespace: {{ .Release.Namespace | quote }}}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: oxbow-backups
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ include "oxbow.labels" "backups" }}
spec:
  # Two revisions at once would undo each other's changes.
  strategy: {type: Recreate}
  selector:
    matchLabels: {{ include "oxbow.labels" "backups" }}
  template:
    metadata:
      labels: {{ include "oxbow.labels" "backups" }}
      annotations: {cluster-autoscaler.kubernetes.io/safe-to-evict: "true"}
    spec:
      serviceAccountName: oxbow-backups
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 1
      {{- include "oxbow.placement" (list . .Values.controller.nodeSelector) | nindent 6 }}
      tolerations: {{ .Values.tolerations | default list | toJson }}
      affinity: {{ .Values.affinity | default dict | toJson }}
      {{- include "oxbow.hostSockets" . | nindent 6 }}
      containers:
        - name: apply
          {{- include "oxbow.image" . | nindent 10 }}
          command: [oxbow-backups]
          env:
            - name: OXBOW_TARGETS
              value: |
                {{- range $targets }}
                {{ .name }} {{ .url }} --endpoint={{ .endpoint }} --region={{ .region }} --addressing={{ .addressing }} --proxy={{ .proxy }} {{ if hasKey . "readOnly" }}{{ ternary "--read-only" "--read-write" .readOnly }}{{ end }}{{ if eq (toString .encrypt) "false" }} --no-encrypt{{ end }}
                {{- end }}
            - name: OXBOW_SCHEDULES
              value: |
                {{- range $name, $body := $requests }}
                {{ $name }} {{ toJson $body }}
                {{- end }}
            - name: OXBOW_CHANNELS
              value: |
                {{- range $channels }}
                {{ .name }} --kind={{ .kind }} --from={{ .from }} --user={{ .user }} --delay={{ .delay | default "60s" }}{{ range .to }} --to={{ . }}{{ end }}{{ if .urgentOnly }} --urgent-only{{ end }}{{ with .consoleUrl }} --console-url={{ . }}{{ end }}
                {{- end }}
            {{- with $standby }}
            - {name: OXBOW_STANDBY, value: {{ quote . }}}
            {{- end }}
          readinessProbe:
            exec: {command: [test, -e, /run/oxbow-backups/applied]}
            periodSeconds: 5
          {{- include "oxbow.confined" (list . "sidecars") | nindent 10 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/oxbow, readOnly: true}
            - {name: state, mountPath: /run/oxbow-backups}
            {{- range $i, $channel := $channels }}
            - {name: channel-{{ $i }}, mountPath: /etc/oxbow-backups/.channels/{{ $channel.name }}, readOnly: true}
            {{- end }}
            {{- range $i, $target := $targets }}
            {{- range $kind := list "credentials" "passphrase" }}
            {{- if get $target (printf "%sSecret" $kind) }}
            - {name: {{ $kind }}-{{ $i }}, mountPath: /etc/oxbow-backups/{{ $target.name }}/{{ $kind }}, readOnly: true}
            {{- end }}
            {{- end }}
            {{- end }}
      volumes:
        - {name: data, hostPath: {path: {{ clean .Values.dataDir | quote }}, type: DirectoryOrCreate}}
        - {name: state, emptyDir: {medium: Memory}}
        {{- range $i, $channel := $channels }}
        - {name: channel-{{ $i }}, secret: {secretName: {{ quote $channel.secret }}, defaultMode: 0400}}
        {{- end }}
        {{- range $i, $target := $targets }}
        {{- range $kind := list "credentials" "passphrase" }}
        {{- with get $target (printf "%sSecret" $kind) }}
        - {name: {{ $kind }}-{{ $i }}, secret: {secretName: {{ quote . }}, defaultMode: 0400}}
        {{- end }}
        {{- end }}
        {{- end }}
{{- end }}
