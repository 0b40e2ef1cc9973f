apiVersion: v1
kind: ServiceAccount
metadata: {name: weekly}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: weekly}
rules:
- {apiGroups: [fedjob.dev], resources: [federatedjobs], verbs: [list, create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: weekly}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: weekly}
subjects: [{kind: ServiceAccount, name: weekly}]
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: weekly}
spec:
  schedule: 0 2 * * 1                # Mondays at 02:00
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      activeDeadlineSeconds: 600
      template:
        spec:
          serviceAccountName: weekly
          restartPolicy: Never
          securityContext:
            runAsNonRoot: true
            seccompProfile: {type: RuntimeDefault}
          containers:
          - name: next-job
            image: fedjob.invalid/operator:0.7.0   # the image of your operator, which has Python and PyYAML
            command: [python, /weekly/next_job.py, /weekly/job.yaml, $(NAME)]
            env:
            - name: NAME                           # the same if the pod is repeated
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['batch.kubernetes.io/job-name']"}}
            resources:
              requests: {cpu: 50m, memory: 64Mi}
            securityContext:
              allowPrivilegeEscalation: false
              readOnlyRootFilesystem: true
              capabilities: {drop: [ALL]}
            volumeMounts: [{name: weekly, mountPath: /weekly, readOnly: true}]
          volumes: [{name: weekly, configMap: {name: weekly}}]
