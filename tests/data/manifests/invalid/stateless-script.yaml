# expect: spec.clientGroups[0].trainer: a script has
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: stateless-script}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: clients, replicas: 6, trainer: train.py, stateless: true}
