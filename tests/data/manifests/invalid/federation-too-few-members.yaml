# expect: spec.minClients: 3 is more than the number of clients (2)
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: federation-too-few-members}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: sites, external: {federation: heart, members: [north, south]}}
  minClients: 3
