{{- if .Values.storageClass.create -}}
# `helm test`: a pod gets a new volume, writes to it, and reads the data back past the page cache. The claim goes with the pod.
apiVersion: v1
kind: Pod
metadata:
  name: oxbow-test
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ include "oxbow.labels" "test" }}
  annotations: {helm.sh/hook: test, helm.sh/hook-delete-policy: "before-hook-creation,hook-succeeded", openshift.io/required-scc: restricted-v2}
spec:
  restartPolicy: Never
  {{- include "oxbow.placement" (list . dict) | nindent 2 }}
  affinity: {{ .Values.affinity | default dict | toJson }}
  tolerations: {{ .Values.tolerations | default list | toJson }}
  {{- include "oxbow.nobody" . | nindent 2 }}
  containers:
    - name: write
      {{- include "oxbow.image" . | nindent 6 }}
      command: [sh, -exc]
      args:
        - |
          dd if=/usr/bin/oxbowd of=/data/copy bs=1M conv=fsync
          dd if=/data/copy bs=1M iflag=direct | cmp - /usr/bin/oxbowd
      {{- include "oxbow.confined" (list . "sidecars") | nindent 6 }}
      volumeMounts: [{name: data, mountPath: /data}]
  volumes:
    - name: data
      ephemeral:
        volumeClaimTemplate:
          spec:
            storageClassName: {{ quote .Values.storageClass.name }}
            accessModes: [ReadWriteOnce]
            resources: {requests: {storage: 320Mi}}
{{- end }}
