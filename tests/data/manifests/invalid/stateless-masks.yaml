# expect: spec.privacy.secureAggregation: a party with fixed clients
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: stateless-masks}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  strategy: {weighting: Uniform}
  privacy: {secureAggregation: {}}
  clientGroups:
  - {name: clients, replicas: 6, clientsPerPod: 2, stateless: true}
