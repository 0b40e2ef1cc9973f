# expect: spec.objective.mode: Max
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: objective-reversed}
spec:
  rounds: 3
  data: {name: digits, partition: {scheme: IID}}
  clientGroups:
  - {name: clients, replicas: 2}
  model: {name: mlp}
  objective: {metric: accuracy, mode: Min}
