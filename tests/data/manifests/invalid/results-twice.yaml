# expect: spec.results: needs exactly one of url and claimName
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: results-twice}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: clients, replicas: 5}
  results: {url: 's3://bucket', claimName: out}
