{{- /* CRDs are templates, because Helm never upgrades those in crds/. Deleting one deletes its objects, so all are kept. */}}
{{- $keep := dict "helm.sh/resource-policy" "keep" "argocd.argoproj.io/sync-options" "Prune=false,Delete=false" }}
{{- range $path, $_ := .Files.Glob "definitions/*.yaml" }}
  {{- range regexSplit "(?m)^---$" ($.Files.Get $path) -1 }}
    {{- with fromYaml . }}
---
{{ merge . (dict "metadata" (dict "annotations" $keep)) | toYaml }}
    {{- end }}
  {{- end }}
{{- end }}

{{- $groups := dict "snapshot.storage.k8s.io" (include "oxbow.providesSnapshotApi" .) "groupsnapshot.storage.k8s.io" (include "oxbow.providesGroupApi" .) }}
{{- if .Values.snapshots.metadata }}
  {{- $_ := set $groups "cbt.storage.k8s.io" (include "oxbow.providesDefinition" (list . "snapshotmetadataservices" "cbt.storage.k8s.io/v1beta1")) }}
{{- end }}
{{- range (.Files.Get "files/snapshot-api.yaml" | fromYaml).kinds }}
{{- if get $groups .group }}
{{- $plural := printf "%s%s" (lower .kind) (ternary "es" "s" (hasSuffix "s" .kind)) }}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: {{ $plural }}.{{ .group }}
  annotations:
    {{- toYaml $keep | nindent 4 }}
    api-approved.kubernetes.io: "unapproved, Oxbow's short form of the Kubernetes CSI project's definition"
spec:
  group: {{ .group }}
  scope: {{ .scope }}
  names: {kind: {{ .kind }}, plural: {{ $plural }}, shortNames: {{ toJson .shortNames }}}
  versions:
    {{- $kind := . }}
    {{- range .versions }}
    - name: {{ . }}
      served: true
      storage: {{ eq . (first $kind.versions) }}
      {{- if $kind.schema.properties.status }}
      subresources: {status: {}}
      {{- end }}
      additionalPrinterColumns: {{ append $kind.columns (dict "name" "Age" "type" "date" "jsonPath" ".metadata.creationTimestamp") | toJson }}
      schema:
        openAPIV3Schema: {{ toJson $kind.schema }}
    {{- end }}
{{- end }}
{{- end }}
