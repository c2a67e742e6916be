{{- /*
A StorageClass's parameters cannot change, so a rollback to this revision would fail halfway if a later one has others. This hook then deletes
the class, which leaves volumes alone, and Helm creates it again. A class that fits stays, with whatever people have annotated it with.
*/}}
{{- $class := .Values.storageClass }}
{{- if and $class.create (include "oxbow.seesCluster" .) }}
{{- $hook := dict "helm.sh/hook" "pre-rollback" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $patch := list
  (dict "op" "add" "path" "/parameters" "value" (include "oxbow.classParameters" . | fromJson))
  (dict "op" "add" "path" "/reclaimPolicy" "value" $class.reclaimPolicy) }}
apiVersion: v1
kind: ServiceAccount
metadata: {name: oxbow-rollback, namespace: {{ .Release.Namespace | quote }}, annotations: {{ toJson $hook }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: oxbow-rollback, annotations: {{ toJson $hook }}}
rules: [{apiGroups: [storage.k8s.io], resources: [storageclasses], resourceNames: [{{ quote $class.name }}], verbs: [patch, delete]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: oxbow-rollback, annotations: {{ toJson $hook }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: oxbow-rollback}
subjects: [{kind: ServiceAccount, name: oxbow-rollback, namespace: {{ .Release.Namespace | quote }}}]
---
apiVersion: batch/v1
kind: Job
metadata:
  name: oxbow-rollback
  namespace: {{ .Release.Namespace | quote }}
  annotations: {{ merge (dict "helm.sh/hook-weight" "1") $hook | toJson }}
spec:
  # Helm waits 5 minutes. After that, nobody would create the class again.
  activeDeadlineSeconds: 240
  template:
    metadata:
      labels: {{ include "oxbow.labels" "classes" }}
    spec:
      restartPolicy: Never
      serviceAccountName: oxbow-rollback
      {{- include "oxbow.placement" (list . dict) | nindent 6 }}
      tolerations: {{ append (.Values.tolerations | default list) (dict "key" "node.kubernetes.io/unschedulable" "operator" "Exists") | toJson }}
      {{- include "oxbow.nonRoot" . | nindent 6 }}
      containers:
        - name: class
          {{- include "oxbow.image" . | nindent 10 }}
          # Not a verb of oxbow-pod, because image.tag may name an older image than the chart's.
          command: [sh, -euc]
          args:
            - |
              account=${OXBOW_ROOT:-}/var/run/secrets/kubernetes.io/serviceaccount host=$KUBERNETES_SERVICE_HOST
              case $host in *:*) host="[$host]" ;; esac
              url=https://$host:$KUBERNETES_SERVICE_PORT/apis/storage.k8s.io/v1/storageclasses/$0
              call() {
                sed 's/^/Authorization: Bearer /' "$account/token" |
                  curl --silent --show-error --max-time 30 --noproxy '*' --cacert "$account/ca.crt" --header @- --output /dev/null --write-out '%{http_code}' "$@"
              }
              status=$(call --request PATCH --header 'Content-Type: application/json-patch+json' --data-raw "$1" "$url?dryRun=All")
              [ "$status" != 422 ] || status=$(call --request DELETE "$url")
              case $status in 200 | 404) ;; *) echo "StorageClass $0: the API server answered with status $status." >&2; exit 1 ;; esac
            - {{ quote $class.name }}
            - {{ toJson $patch | quote }}
          {{- include "oxbow.confined" (list . "sidecars") | nindent 10 }}
{{- end }}
