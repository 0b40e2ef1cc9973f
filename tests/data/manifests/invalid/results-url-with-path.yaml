# expect: spec.results.path: is only for claimName; a url includes its folder
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: results-url-with-path}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: clients, replicas: 5}
  results: {url: 's3://bucket', path: runs}
