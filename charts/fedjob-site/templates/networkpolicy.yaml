# A training pod connects to nothing, except that Kubernetes leaves its own node open.
# Only the agent connects to its trainer and its probe.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "site.metadata" (list "training" .) | nindent 2 }}
  annotations:
    # A training pod outlives an uninstallation by some seconds, in which it must not get a network.
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Delete=false
spec:
  podSelector:
    matchLabels: {fedjob.dev/site-role: training}
  policyTypes: [Ingress, Egress]
  ingress:
  - from:
    - podSelector:
        matchLabels: {fedjob.dev/site-role: agent}
    ports: [{port: 8470}, {port: 8471}]
{{- if gt (include "site.maxNodes" . | int) 1 }}
{{- range $slot := until (include "site.multiNodeJobs" . | int) }}
---
# The pods of one job with several nodes reach each other. The agent gives each such job a slot that no other pod has.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "site.metadata" (list (printf "training-slot-%d" $slot) $) | nindent 2 }}
spec:
  {{- $peers := dict "matchLabels" (dict "fedjob.dev/site-role" "training" "fedjob.dev/site-slot" (toString $slot)) }}
  podSelector: {{ toJson $peers }}
  policyTypes: [Ingress, Egress]
  ingress:
  - from:
    - podSelector: {{ toJson $peers }}
  egress:
  - to:
    - podSelector: {{ toJson $peers }}
{{- end }}
{{- end }}
---
# The agent accepts no connections.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "site.metadata" (list "agent" .) | nindent 2 }}
spec:
  podSelector:
    matchLabels: {fedjob.dev/site-role: agent}
  policyTypes: [Ingress]
{{- if not .Values.waiveIsolation }}
---
# The listener accepts training pods too, so that only their own policy can stop them.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "site.metadata" (list "listener" .) | nindent 2 }}
spec:
  podSelector:
    matchLabels: {fedjob.dev/site-role: listener}
  policyTypes: [Ingress, Egress]
  ingress:
  - ports: [{port: 8472}]
{{- end }}
