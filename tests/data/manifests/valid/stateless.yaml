apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: stateless}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: clients, replicas: 6, clientsPerPod: 2, stateless: true, trainer: "net:Net"}
  - {name: fixed, replicas: 4, clientsPerPod: 2, stateless: false}
