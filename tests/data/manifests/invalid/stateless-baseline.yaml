# expect: spec.training.localBaseline: keeps a model
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: stateless-baseline}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  training: {localBaseline: true}
  clientGroups:
  - {name: clients, replicas: 6, clientsPerPod: 2, stateless: true}
