# expect: spec.clientGroups[0].trainer: relative path
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: script-outside-folder}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: clients, replicas: 5, trainer: src/../../train.py}
