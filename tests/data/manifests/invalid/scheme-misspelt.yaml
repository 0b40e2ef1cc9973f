# expect: spec.data.partition.scheme: "Diriclet" is not one of IID, Dirichlet, Shards, ByLabel, QuantitySkew, ByUser; did you mean "Dirichlet"?
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: scheme-misspelt}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits, partition: {scheme: Diriclet, alpha: 1}}
  clientGroups:
  - {name: clients, replicas: 5}
