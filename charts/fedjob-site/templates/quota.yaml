{{- if and .Values.gpuQuota .Values.maxGpus -}}
apiVersion: v1
kind: ResourceQuota
metadata:
  {{- include "site.metadata" (list "training" .) | nindent 2 }}
spec:
  hard:
    requests.nvidia.com/gpu: {{ int .Values.maxGpus | quote }}
{{- end }}
