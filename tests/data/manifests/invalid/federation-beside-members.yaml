# expect: spec.clientGroups: have 2 external groups, but that of a federation must be the only one; invite the other clients to the federation
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: federation-beside-members}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: sites, external: {federation: heart}}
  - {name: others, external: {}}
