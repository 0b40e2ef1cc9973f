# expect: spec.clientGroups[0].external: each member
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: stateless-external}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: clients, external: {minClients: 2}, stateless: true}
