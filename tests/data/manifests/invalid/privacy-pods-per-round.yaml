# expect: spec.clientPods: PerRound, but parties must stay
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: privacy-pods-per-round}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: clients, replicas: 5}
  clientPods: PerRound
  strategy: {weighting: Uniform}
  privacy: {secureAggregation: {}}
