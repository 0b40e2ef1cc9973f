# expect: spec.clientGroups[0].clientsPerPod: is not allowed for external groups
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: group-external-with-clients-per-pod}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: clients, clientsPerPod: 5, external: {}}
