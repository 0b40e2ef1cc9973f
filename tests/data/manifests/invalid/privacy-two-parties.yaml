# expect: spec.privacy.secureAggregation.minParties: 2 is less than 3
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: privacy-two-parties}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: clients, replicas: 5}
  strategy: {weighting: Uniform}
  privacy: {secureAggregation: {minParties: 2}}
