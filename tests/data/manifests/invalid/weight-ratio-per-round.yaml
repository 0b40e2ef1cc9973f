# expect: spec.strategy.maxWeightRatio: needs the numbers of examples before a round
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: weight-ratio-per-round}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: clients, replicas: 5}
  strategy: {maxWeightRatio: 4}
  clientPods: PerRound
