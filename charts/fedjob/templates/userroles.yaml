{{- if and .Values.rbac.userRoles (not .Values.namespaced) }}
# Users who may view, edit or administer a namespace may do the same with its FederatedJobs and Federations. Users who can create
# one can run pods in that namespace, as with a Job.
{{- $read := list "get" "list" "watch" }}
{{- $write := concat $read (list "create" "update" "patch" "delete" "deletecollection") }}
{{- range $role, $verbs := dict "view" $read "edit" $write "admin" $write }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "fedjob.fullname" $ }}-{{ $role }}
  labels:
    {{- include "fedjob.labels" $ | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-{{ $role }}: "true"
rules:
{{- range list "federatedjobs" "federations" }}
- apiGroups: [fedjob.dev]
  resources: [{{ . }}]
  verbs: {{ toJson $verbs }}
- apiGroups: [fedjob.dev]
  resources: [{{ . }}/status]
  verbs: [get]
{{- end }}
{{- end }}
{{- end }}
