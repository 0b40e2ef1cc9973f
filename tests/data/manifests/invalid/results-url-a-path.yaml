# expect: spec.results.url: must start with s3://, gs:// or az://
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: results-url-a-path}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: clients, replicas: 5}
  results: {url: /results}
