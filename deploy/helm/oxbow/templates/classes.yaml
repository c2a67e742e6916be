apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: csi.oxbow.storage}
spec:
  attachRequired: true
  podInfoOnMount: false
  fsGroupPolicy: File
  storageCapacity: true
  volumeLifecycleModes: [Persistent]
{{- $class := .Values.storageClass }}
{{- if $class.create }}
{{- $parameters := include "oxbow.classParameters" . | fromJson }}
{{- with lookup "storage.k8s.io/v1" "StorageClass" "" $class.name }}
  {{- if or (ne (toJson .parameters) (toJson $parameters)) (ne .reclaimPolicy $class.reclaimPolicy) }}
    {{- fail (printf "StorageClass %s has the parameters %s and reclaimPolicy %s, and Kubernetes does not let them change. Run `kubectl delete storageclass %s`, which leaves volumes alone, and repeat this command." $class.name (toJson .parameters) .reclaimPolicy $class.name) }}
  {{- end }}
{{- end }}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: {{ quote $class.name }}
  {{- if $class.isDefault }}
  annotations: {storageclass.kubernetes.io/is-default-class: "true"}
  {{- end }}
provisioner: csi.oxbow.storage
allowVolumeExpansion: true
reclaimPolicy: {{ $class.reclaimPolicy }}
volumeBindingMode: WaitForFirstConsumer
parameters: {{ toJson $parameters }}
{{- end }}
