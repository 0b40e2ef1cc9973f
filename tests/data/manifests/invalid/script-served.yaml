# expect: spec.serve.replicas: must be 0
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: script-served}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: clients, replicas: 5, trainer: train.py}
  serve: {replicas: 1}
