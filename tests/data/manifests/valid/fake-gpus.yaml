apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: fake-gpus}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: clients, replicas: 5, device: CPU, gpus: 1}
