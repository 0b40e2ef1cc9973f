# The number of sites is unknown until the hub has listed them.
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: federation}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: sites, external: {federation: heart}}
  minClients: 3
  roundPolicy: {clientsPerRound: 4, minReports: 3}
