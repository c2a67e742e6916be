{{- /* The snapshot classes and the SnapshotMetadata service. */}}
{{- $snapshots := .Values.snapshots }}
{{- $objects := dict }}
{{- $class := dict "driver" "csi.oxbow.storage" "deletionPolicy" $snapshots.deletionPolicy }}
{{- if $snapshots.enabled }}
  {{- $metadata := dict "name" $snapshots.className "annotations" (dict "snapshot.storage.kubernetes.io/is-default-class" "true") }}
  {{- $_ := set $objects "volumesnapshotclasses" (merge (dict "apiVersion" "snapshot.storage.k8s.io/v1" "kind" "VolumeSnapshotClass" "metadata" $metadata) $class) }}
{{- end }}
{{- with .Values.backups.snapshotClass }}
  {{- if .target }}
    {{- if eq .name $snapshots.className }}{{ fail "backups.snapshotClass.name and snapshots.className must differ." }}{{ end }}
    {{- $metadata := dict "name" .name "labels" (ternary (dict "velero.io/csi-volumesnapshot-class" "true") dict .velero) }}
    {{- $_ := set $objects "volumesnapshotclasses/backup" (dict "apiVersion" "snapshot.storage.k8s.io/v1" "kind" "VolumeSnapshotClass" "metadata" $metadata "driver" "csi.oxbow.storage" "deletionPolicy" .deletionPolicy "parameters" (dict "target" .target)) }}
  {{- end }}
{{- end }}
{{- if include "oxbow.hasGroupSnapshots" . }}
  {{- $api := "groupsnapshot.storage.k8s.io/v1" }}
  {{- $backup := .Values.backups.snapshotClass }}
  {{- /* Velero needs exactly one group class with its label, and has no default. It gets the one that matches its class of single snapshots. */}}
  {{- $label := "velero.io/csi-volumegroupsnapshot-class" }}
  {{- $velero := ternary $backup.name $snapshots.className (not (empty (and $backup.target $backup.velero))) }}
  {{- if .Capabilities.APIVersions.Has $api }}
    {{- range (lookup $api "VolumeGroupSnapshotClass" "" "").items }}
      {{- if and (eq .driver "csi.oxbow.storage") (eq (dig "metadata" "labels" $label "" .) "true") (not (has .metadata.name (list $backup.name $snapshots.className))) }}
        {{- $velero = "" }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- $metadata := dict "name" $snapshots.className "annotations" (dict "groupsnapshot.storage.kubernetes.io/is-default-class" "true") }}
  {{- if eq $velero $snapshots.className }}{{ $_ := set $metadata "labels" (dict $label "true") }}{{ end }}
  {{- $_ := set $objects "volumegroupsnapshotclasses" (merge (dict "apiVersion" $api "kind" "VolumeGroupSnapshotClass" "metadata" $metadata) $class) }}
  {{- if $backup.target }}
    {{- $metadata := dict "name" $backup.name "labels" (ternary (dict $label "true") dict (eq $velero $backup.name)) }}
    {{- $_ := set $objects "volumegroupsnapshotclasses/backup" (dict "apiVersion" $api "kind" "VolumeGroupSnapshotClass" "metadata" $metadata "driver" "csi.oxbow.storage" "deletionPolicy" $backup.deletionPolicy "parameters" (dict "target" $backup.target)) }}
  {{- end }}
{{- end }}

{{- if $snapshots.metadata }}
{{- $host := printf "oxbow-snapshot-metadata.%s.svc" .Release.Namespace }}
{{- $tls := (lookup "v1" "Secret" .Release.Namespace "oxbow-snapshot-metadata").data }}
{{- if not $tls }}
  {{- $ca := genCA "oxbow-snapshot-metadata" 3650 }}
  {{- $certificate := genSignedCert $host nil (list $host) 3650 $ca }}
  {{- $tls = dict "ca.crt" (b64enc $ca.Cert) "tls.crt" (b64enc $certificate.Cert) "tls.key" (b64enc $certificate.Key) }}
{{- end }}
{{- $spec := dict "address" (printf "%s:6443" $host) "audience" $host "caCert" (get $tls "ca.crt") }}
{{- $_ := set $objects "snapshotmetadataservices" (dict "apiVersion" "cbt.storage.k8s.io/v1beta1" "kind" "SnapshotMetadataService" "metadata" (dict "name" "csi.oxbow.storage") "spec" $spec) }}
---
apiVersion: v1
kind: Secret
metadata: {name: oxbow-snapshot-metadata, namespace: {{ .Release.Namespace | quote }}}
type: kubernetes.io/tls
data: {{ toJson $tls }}
---
apiVersion: v1
kind: Service
metadata: {name: oxbow-snapshot-metadata, namespace: {{ .Release.Namespace | quote }}}
spec:
  selector: {{ include "oxbow.labels" "controller" }}
  ports: [{name: grpc, port: 6443, targetPort: metadata}]
{{- end }}

{{- /*
Helm cannot wait for a CRD of the same release, not even in a hook. So a Job creates the objects of kinds that the cluster
does not have yet. It marks them as Helm's, and the next upgrade takes them over.
*/}}
{{- $arguments := list }}
{{- $owner := dict "meta.helm.sh/release-name" .Release.Name "meta.helm.sh/release-namespace" .Release.Namespace }}
{{- range $plural, $object := $objects }}
{{- if $.Capabilities.APIVersions.Has .apiVersion }}
---
{{ toYaml $object }}
{{- else }}
  {{- $_ := merge .metadata (dict "labels" (dict "app.kubernetes.io/managed-by" "Helm") "annotations" $owner) }}
  {{- $arguments = concat $arguments (list (printf "/apis/%s/%s/%s" .apiVersion (splitList "/" $plural | first) .metadata.name) (toJson $object)) }}
{{- end }}
{{- end }}

{{- define "oxbow.rules.classes" -}}
- apiGroups: [snapshot.storage.k8s.io, groupsnapshot.storage.k8s.io, cbt.storage.k8s.io]
  resources: [volumesnapshotclasses, volumegroupsnapshotclasses, snapshotmetadataservices]
  resourceNames: [{{ quote .Values.snapshots.className }}, {{ quote .Values.backups.snapshotClass.name }}, csi.oxbow.storage]
  verbs: [create, patch]
{{- end }}

{{- if $arguments }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: oxbow-classes, namespace: {{ .Release.Namespace | quote }}}
{{- include "oxbow.role" (list . "oxbow-classes" "ClusterRole" "oxbow.rules.classes") }}
---
apiVersion: batch/v1
kind: Job
metadata:
  # A Job cannot change.
  name: oxbow-classes-{{ toJson (list $arguments .Values .Chart.Version) | sha256sum | trunc 8 }}
  namespace: {{ .Release.Namespace | quote }}
spec:
  template:
    metadata:
      labels: {{ include "oxbow.labels" "classes" }}
    spec:
      restartPolicy: OnFailure
      serviceAccountName: oxbow-classes
      {{- include "oxbow.placement" (list . .Values.controller.nodeSelector) | nindent 6 }}
      tolerations: {{ .Values.tolerations | default list | toJson }}
      {{- include "oxbow.nonRoot" . | nindent 6 }}
      containers:
        - name: apply
          {{- include "oxbow.image" . | nindent 10 }}
          command: [oxbow-pod, apply]
          args: {{ toJson $arguments }}
          {{- include "oxbow.confined" (list . "sidecars") | nindent 10 }}
{{- end }}
