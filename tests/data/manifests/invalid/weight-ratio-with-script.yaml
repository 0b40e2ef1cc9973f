# expect: spec.strategy.maxWeightRatio: needs the numbers of examples before a round
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: weight-ratio-with-script}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: clients, replicas: 5, trainer: train.py}
  strategy: {maxWeightRatio: 4}
