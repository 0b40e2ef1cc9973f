# The agent of one site, on the site's own cluster. See docs/consortium/joining.md.
# It needs the claim "patients" with the data, and the invitation:
#   kubectl create secret generic invitation --from-file=invitation=north.invitation
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: agent-state}         # key, policy, approvals, audit log and results
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 1Gi}}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: agent}               # accepts no connections
spec:
  podSelector: {matchLabels: {app: agent}}
  policyTypes: [Ingress]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: agent}
spec:
  replicas: 1
  strategy: {type: Recreate}          # a site has one agent at a time
  selector: {matchLabels: {app: agent}}
  template:
    metadata: {labels: {app: agent}}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch         # keeps the key private to its owner
        seccompProfile: {type: RuntimeDefault}
      containers:
      - name: client
        image: fedjob.invalid/client-cuda:0.7.0     # without a GPU: client, and no limit below
        # The site joins once you have run: kubectl exec -it deployment/agent -- fedjob-client consent
        args: [join, /invitation/invitation, --data, patients=/data/patients.csv, --await-consent]
        env:
        - {name: FEDJOB_STATE_DIR, value: /state/site}      # also for the commands of `kubectl exec`
        resources:
          requests: {cpu: 50m, memory: 256Mi}
          limits: {nvidia.com/gpu: 1}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        volumeMounts:
        - {name: invitation, mountPath: /invitation, readOnly: true}
        - {name: state, mountPath: /state}
        - {name: data, mountPath: /data, readOnly: true}
        - {name: scratch, mountPath: /tmp}
        - {name: home, mountPath: /home/fedjob}
      volumes:
      - {name: invitation, secret: {secretName: invitation}}
      - {name: state, persistentVolumeClaim: {claimName: agent-state}}
      - {name: data, persistentVolumeClaim: {claimName: patients, readOnly: true}}
      - {name: scratch, emptyDir: {}}
      - {name: home, emptyDir: {}}
