# expect: spec.clientGroups[0].volumeClaimTemplates: each pod has files
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: stateless-own-volumes}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: clients, replicas: 6, clientsPerPod: 2, stateless: true, volumeClaimTemplates: [{metadata: {name: data}}]}
