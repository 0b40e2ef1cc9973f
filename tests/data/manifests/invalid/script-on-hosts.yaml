# expect: spec.clientGroups[0].clientsPerPod: must be 1
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: script-on-hosts}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: clients, replicas: 5, trainer: train.py, clientsPerPod: 2}
