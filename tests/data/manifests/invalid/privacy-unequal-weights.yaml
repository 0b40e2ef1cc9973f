# expect: spec.strategy.weighting: Examples, but differential privacy for clients
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: privacy-unequal-weights}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: clients, replicas: 5}
  strategy: {weighting: Examples}
  privacy: {differential: {unit: Client, noiseMultiplier: 1, maxEpsilon: 8}}
