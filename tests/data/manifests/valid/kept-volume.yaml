apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: kept-volume}
spec:
  rounds: 3
  model: {name: softmax}
  data: {name: digits}
  clientGroups: [{name: clients, replicas: 2}]
  aggregator:
    storage: {continueFrom: digits-0c5f3d1e-aggregator-0, readOnly: true}
