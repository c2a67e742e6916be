{{- if .Values.snapshots.metadata }}
{{- $host := printf "oxbow-snapshot-metadata.%s.svc" .Release.Namespace }}
{{- $tls := (lookup "v1" "Secret" .Release.Namespace "oxbow-snapshot-metadata").data }}
{{- if not $tls }}
  {{- $ca := genCA "oxbow-snapshot-metadata" 3650 }}
  {{- $certificate := genSignedCert $host nil (list $host) 3650 $ca }}
  {{- $tls = dict "ca.crt" (b64enc $ca.Cert) "tls.crt" (b64enc $certificate.Cert) "tls.key" (b64enc $certificate.Key) }}
{{- end -}}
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
---
# A hook, because its CRD may come in the same release.
apiVersion: cbt.storage.k8s.io/v1beta1
kind: SnapshotMetadataService
metadata:
  name: csi.oxbow.storage
  annotations: {helm.sh/hook: "post-install,post-upgrade"}
spec:
  address: {{ $host }}:6443
  audience: {{ $host }}
  caCert: {{ get $tls "ca.crt" }}
{{- end }}
