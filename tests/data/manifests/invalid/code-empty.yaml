# expect: spec.code: needs git, requirements or configMap
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: code-empty}
spec:
  rounds: 3
  model: {name: net}
  code: {}
  clientGroups:
  - {name: clients, replicas: 1, trainer: train.py}
  evaluation: {modes: [Clients]}
