apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "fedjob.operator" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "fedjob.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.operator.replicas }}
  {{- if eq (int .Values.operator.replicas) 1 }}
  # A second one would only wait for the Lease.
  strategy: {type: Recreate}
  {{- end }}
  selector:
    matchLabels:
      {{- include "fedjob.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "fedjob.labels" . | nindent 8 }}
        {{- with .Values.operator.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        kubectl.kubernetes.io/default-container: operator
        {{- with .Values.operator.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "fedjob.serviceAccount" . }}
      automountServiceAccountToken: true
      enableServiceLinks: false
      terminationGracePeriodSeconds: 10
      {{- with .Values.operator.imagePullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ . }}
        {{- end }}
      {{- end }}
      {{- with .Values.operator.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      securityContext:
        {{- include "fedjob.podSecurityContext" . | nindent 8 }}
      containers:
      - name: operator
        image: {{ include "fedjob.image" (dict "image" .Values.operator.image "root" $) }}
        imagePullPolicy: {{ .Values.operator.image.pullPolicy }}
        args:
        - {{ printf "--jobs=%s" (include "fedjob.jobs" . | replace "$" "$$") | quote }}
        {{- with include "fedjob.namespaces" . | fromJsonArray }}
        - --namespaces={{ join "," . }}
        {{- end }}
        - --log-level={{ .Values.operator.logLevel }}
        - --log-format={{ .Values.logFormat }}
        {{- with .Values.operator.extraArgs }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        env:
        - name: FEDJOB_OPERATOR_IDENTITY
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        - name: FEDJOB_POD_IPS
          valueFrom: {fieldRef: {fieldPath: status.podIPs}}
        {{- with .Values.operator.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        ports:
        - {name: health, containerPort: 8080, protocol: TCP}
        - {name: metrics, containerPort: 9090, protocol: TCP}
        startupProbe:
          httpGet: {path: /healthz, port: health}
          periodSeconds: 1
          timeoutSeconds: 3
          failureThreshold: 180
        livenessProbe:
          httpGet: {path: /healthz, port: health}
          periodSeconds: 10
          timeoutSeconds: 10
          failureThreshold: 3
        readinessProbe:
          httpGet: {path: /readyz, port: health}
          periodSeconds: 2
          timeoutSeconds: 3
          failureThreshold: 3
        resources:
          {{- toYaml .Values.operator.resources | nindent 10 }}
        securityContext:
          {{- include "fedjob.securityContext" . | nindent 10 }}
        volumeMounts:
        - {name: tmp, mountPath: /tmp}
        - {name: home, mountPath: /home/fedjob}
        {{- with .Values.operator.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
      - name: tmp
        emptyDir: {sizeLimit: 64Mi}
      - name: home
        emptyDir: {sizeLimit: 64Mi}
      {{- with .Values.operator.extraVolumes }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      {{- if gt (int .Values.operator.replicas) 1 }}
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
        matchLabelKeys: [pod-template-hash]
        labelSelector:
          matchLabels:
            {{- include "fedjob.selector" . | nindent 12 }}
      {{- end }}
      {{- with .Values.operator.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.operator.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.operator.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
{{- if gt (int .Values.operator.replicas) 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "fedjob.operator" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "fedjob.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "fedjob.selector" . | nindent 6 }}
{{- end }}
