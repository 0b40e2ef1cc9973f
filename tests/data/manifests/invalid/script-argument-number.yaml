# expect: spec.clientGroups[0].args[1]: 0.1
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: script-argument-number}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: clients, replicas: 5, trainer: train.py, args: [--lr, 0.1]}
