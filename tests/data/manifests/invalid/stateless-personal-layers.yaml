# expect: spec.model.exclude: keeps layers
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: stateless-personal-layers}
spec:
  rounds: 3
  model: {name: mlp, exclude: [w2]}
  data: {name: digits}
  clientGroups:
  - {name: clients, replicas: 6, clientsPerPod: 2, stateless: true}
