{{- if .Values.rbac.create }}
{{- $subjects := list (dict "kind" "ServiceAccount" "name" (include "fedjob.serviceAccount" .) "namespace" .Release.Namespace) }}
# In the operator's namespace: the Lease, and the Secret with the key for the credentials of jobs.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "fedjob.operator" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "fedjob.labels" . | nindent 4 }}
rules:
- apiGroups: [""]
  resources: [secrets]
  verbs: [create]
- apiGroups: [""]
  resources: [secrets]
  resourceNames: [fedjob-operator-key]
  verbs: [get]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [create]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [fedjob-operator]
  verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "fedjob.operator" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "fedjob.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ include "fedjob.operator" . }}}
subjects:
{{ toYaml $subjects }}
{{- range include "fedjob.namespaces" . | fromJsonArray }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "fedjob.operator" $ }}-jobs
  namespace: {{ . }}
  labels:
    {{- include "fedjob.labels" $ | nindent 4 }}
rules:
{{ include "fedjob.jobRules" $ }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "fedjob.operator" $ }}-jobs
  namespace: {{ . }}
  labels:
    {{- include "fedjob.labels" $ | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ include "fedjob.operator" $ }}-jobs}
subjects:
{{ toYaml $subjects }}
{{- else }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "fedjob.operator" . }}-jobs
  labels:
    {{- include "fedjob.labels" . | nindent 4 }}
rules:
{{ include "fedjob.jobRules" . }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "fedjob.operator" . }}-jobs
  labels:
    {{- include "fedjob.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ include "fedjob.operator" . }}-jobs}
subjects:
{{ toYaml $subjects }}
{{- end }}
{{- end }}
