{{- if or .Values.metrics.service .Values.metrics.serviceMonitor.enabled }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "fedjob.operator" . }}-metrics
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "fedjob.labels" . | nindent 4 }}
    app.kubernetes.io/component: metrics
spec:
  # One address family, the primary one: with two, Prometheus could scrape each operator twice.
  selector:
    {{- include "fedjob.selector" . | nindent 4 }}
  ports:
  - {name: metrics, port: 9090, targetPort: metrics, protocol: TCP}
{{- end }}
{{- with .Values.metrics.serviceMonitor }}
{{- if .enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "fedjob.operator" $ }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "fedjob.labels" $ | nindent 4 }}
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "fedjob.selector" $ | nindent 6 }}
      app.kubernetes.io/component: metrics
  endpoints:
  - port: metrics
    scheme: https
    # The operator makes its own certificate. A scrape sends no credential.
    tlsConfig: {insecureSkipVerify: true}
    interval: {{ .interval }}
    honorLabels: true  # the namespace is that of the job
{{- end }}
{{- end }}
{{- with .Values.metrics.podMonitor }}
{{- if .enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "fedjob.fullname" $ }}-jobs
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "fedjob.labels" $ | nindent 4 }}
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- with include "fedjob.namespaces" $ | fromJsonArray }}
  namespaceSelector: {matchNames: {{ toJson . }}}
  {{- else }}
  namespaceSelector: {any: true}
  {{- end }}
  selector:
    matchLabels: {app.kubernetes.io/managed-by: fedjob-operator}
  podMetricsEndpoints:
  - port: metrics
    scheme: https
    # Each job has its own authority. A scrape sends no credential.
    tlsConfig: {insecureSkipVerify: true}
    interval: {{ .interval }}
    relabelings:
    - {sourceLabels: [__meta_kubernetes_pod_label_fedjob_dev_job], targetLabel: job_name}
    - {sourceLabels: [__meta_kubernetes_pod_label_fedjob_dev_role], targetLabel: role}
    - {sourceLabels: [__meta_kubernetes_pod_label_fedjob_dev_index], targetLabel: index}
{{- end }}
{{- end }}
{{- with .Values.metrics.rules }}
{{- if .enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "fedjob.fullname" $ }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "fedjob.labels" $ | nindent 4 }}
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- $.Files.Get "alerts.yaml" | replace "DOCS/" (printf "%s/" .docs) | nindent 2 }}
{{- end }}
{{- end }}
{{- with .Values.metrics.board }}
{{- if .enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "fedjob.fullname" $ }}-board
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "fedjob.labels" $ | nindent 4 }}
    {{- toYaml .labels | nindent 4 }}
data:
  fedjob.json: {{ $.Files.Get "files/board.json" | toJson }}
{{- end }}
{{- end }}
