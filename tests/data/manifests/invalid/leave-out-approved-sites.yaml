# expect: spec.roundPolicy.onSilence: is LeaveOut, but each round needs all 3 clients; set spec.minClients to fewer, or remove it
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: leave-out-approved-sites}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: sites, external: {federation: heart, members: [north, south, lake]}}
  roundPolicy: {minReports: 2, onSilence: LeaveOut}
