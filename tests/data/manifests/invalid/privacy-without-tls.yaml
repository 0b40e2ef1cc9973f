# expect: spec.privacy.tls: false, but a job with secure aggregation
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: privacy-without-tls}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: clients, replicas: 5}
  privacy: {tls: false, secureAggregation: {}}
