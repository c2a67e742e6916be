{{- if not .Values.network.existingSecret }}
{{- $found := lookup "v1" "Secret" .Release.Namespace "oxbow-cluster-secret" -}}
apiVersion: v1
kind: Secret
metadata:
  name: oxbow-cluster-secret
  namespace: {{ .Release.Namespace | quote }}
  annotations: {helm.sh/resource-policy: keep}
# A tool that renders the chart without a cluster generates another secret each time. Applying that must fail:
# each restarted node would be unable to reach the others.
immutable: true
data:
  secret: {{ dig "data" "secret" (randAlphaNum 48 | b64enc) $found | quote }}
{{- end }}
