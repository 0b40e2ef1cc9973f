# expect: spec.clientGroups[0].external.minClients: is not for a federation, which has a slot for each site; to go on without some sites, set spec.minClients and spec.roundPolicy.minReports
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: federation-with-slots}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: sites, external: {federation: heart, minClients: 3}}
