# expect: spec.clientGroups[0].clientsPerPod: 1
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: clients-per-pod-zero}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: clients, replicas: 5, clientsPerPod: 0}
