# expect: spec.privacy.columns: are only for secureAggregation or differential
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: privacy-columns-alone}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: clients, replicas: 5}
  privacy: {tls: true, columns: [{name: age}]}
