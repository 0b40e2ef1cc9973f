# A site that takes part in a job of others, on a Kubernetes cluster of its own (docs/consortium/joining.md).
# Change the address, the token and the policy. Put the data on a volume, here the claim "patients".
#   kubectl apply -f examples/33-site/deployment.yaml
apiVersion: v1
kind: ConfigMap
metadata: {name: site}
data:
  site.yaml: |
    data: {patients: {path: /data/patients.csv, label: outcome}}
    trainers: [builtin:logistic]
    limits: {maxModelBytes: 64Mi, epochsPerRound: 5}
    report: {metrics: [loss, accuracy]}
---
apiVersion: v1
kind: Secret
metadata: {name: federation}
stringData: {token: let-me-in}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: site-state}          # the audit log, and the identity after a restart
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 100Mi}}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: site}                # accepts no connections
spec:
  podSelector: {matchLabels: {app: site}}
  policyTypes: [Ingress]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: site}
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector: {matchLabels: {app: site}}
  template:
    metadata: {labels: {app: site}}
    spec:
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, fsGroup: 10001, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: client
        image: fedjob.invalid/client:0.7.0
        env:
        - {name: SERVER_URL, value: "https://federation.example.org"}
        - {name: FEDJOB_HOST, value: 127.0.0.1}       # nothing outside the pod can connect to it
        - {name: FEDJOB_SITE, value: /site/site.yaml}
        - {name: FEDJOB_STATE_DIR, value: /state}
        - name: FEDJOB_REGISTRATION_TOKEN
          valueFrom: {secretKeyRef: {name: federation, key: token}}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        volumeMounts:
        - {name: site, mountPath: /site}
        - {name: state, mountPath: /state}
        - {name: data, mountPath: /data, readOnly: true}
        - {name: scratch, mountPath: /tmp}
      volumes:
      - {name: site, configMap: {name: site}}
      - {name: state, persistentVolumeClaim: {claimName: site-state}}
      - {name: data, persistentVolumeClaim: {claimName: patients, readOnly: true}}
      - {name: scratch, emptyDir: {}}
