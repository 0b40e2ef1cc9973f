{{- if not .Values.waiveIsolation -}}
# A job's code starts only once its pod cannot reach this one.
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "site.metadata" (list "listener" .) | nindent 2 }}
spec:
  replicas: 1
  selector:
    matchLabels: {fedjob.dev/site-role: listener}
  template:
    metadata:
      labels:
        fedjob.dev/site-role: listener
        # A mesh's proxy could turn a training pod away although that pod has a network.
        sidecar.istio.io/inject: "false"
        istio.io/dataplane-mode: none
        {{- include "site.labels" . | nindent 8 }}
      annotations: {linkerd.io/inject: disabled}
    spec:
      {{- include "site.ownPod" . | nindent 6 }}
      automountServiceAccountToken: false
      containers:
      - name: listener
        {{- include "site.ownContainer" . | nindent 8 }}
        command: [python, -m, fedjob_client._pods.kubernetes.listener]
        env:
        - {name: FEDJOB_LINK_HOST, valueFrom: {fieldRef: {fieldPath: status.podIPs}}}
        - {name: NVIDIA_VISIBLE_DEVICES, value: void}
        resources:
          requests: {cpu: 10m, memory: 32Mi}
          limits: {cpu: 500m, memory: 64Mi}
{{- end }}
