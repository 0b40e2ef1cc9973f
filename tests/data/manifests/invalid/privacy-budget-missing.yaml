# expect: spec.privacy.differential.maxEpsilon: missing
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: privacy-budget-missing}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: clients, replicas: 5}
  privacy: {differential: {unit: Record, noiseMultiplier: 1}}
