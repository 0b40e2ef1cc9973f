# expect: spec.results.secretName: is only for url
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: results-claim-with-secret}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: clients, replicas: 5}
  results: {claimName: out, secretName: store}
