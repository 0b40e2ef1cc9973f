apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata:
  name: sealed
spec:
  clientGroups:
  - name: sites
    replicas: 3
    trainer: fickle:Fickle
  evaluation:
    modes: []
  model:
    name: own
  privacy:
    secureAggregation: {}
  rounds: 3
  strategy:
    weighting: Uniform
