# expect: spec.results.path: must not have a part ..
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: results-path-outside}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: clients, replicas: 5}
  results: {claimName: out, path: a/../..}
