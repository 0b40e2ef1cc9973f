# expect: spec.clientPods: only the workers of selected
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: stateless-pods-per-round}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientPods: PerRound
  clientGroups:
  - {name: clients, replicas: 6, clientsPerPod: 2, stateless: true}
