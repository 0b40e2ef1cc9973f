apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: hosts}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  roundPolicy: {clientsPerRound: 10}
  clientGroups:
  - {name: phones, replicas: 1000, clientsPerPod: 250}
  - {name: fewer-than-fit, replicas: 3, clientsPerPod: 7}
