apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: leave-out}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: clients, replicas: 3, maxReplicas: 4}
  roundPolicy: {minReports: 3, onSilence: LeaveOut}
  strategy: {weighting: Uniform}
  privacy: {secureAggregation: {}}
